CREATE DATABASE shop;
CREATE TABLE shop.item (name varchar(64) PRIMARY KEY, price int NOT NULL, stock int NOT NULL);
CREATE TABLE shop.orders (id varchar(64) PRIMARY KEY, buyer varchar(64) NOT NULL, item varchar(64) NOT NULL,
                          total int NOT NULL DEFAULT 0, refunded boolean NOT NULL DEFAULT false);
INSERT INTO shop.item VALUES ('book', 30, 5), ('piano', 900, 1);

CREATE DATABASE wallet;
CREATE TABLE wallet.account (name varchar(64) PRIMARY KEY, balance int NOT NULL, held int NOT NULL DEFAULT 0,
                             points int NOT NULL DEFAULT 0, closed boolean NOT NULL DEFAULT false);
CREATE TABLE wallet.coupon (buyer varchar(64) PRIMARY KEY, discount int NOT NULL);
INSERT INTO wallet.account (name, balance) VALUES ('alice', 200);
INSERT INTO wallet.coupon VALUES ('alice', 10);
