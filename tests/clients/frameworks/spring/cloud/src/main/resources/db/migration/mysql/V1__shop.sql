CREATE TABLE product (id bigint PRIMARY KEY, price int NOT NULL, stock int NOT NULL, restocked int NOT NULL);
CREATE TABLE purchase (id bigint AUTO_INCREMENT PRIMARY KEY, token varchar(64) NOT NULL UNIQUE, buyer varchar(64) NOT NULL,
  product_id bigint NOT NULL, FOREIGN KEY (product_id) REFERENCES product (id));
CREATE TABLE account (id varchar(64) PRIMARY KEY, balance int NOT NULL);
CREATE TABLE payment (id bigint AUTO_INCREMENT PRIMARY KEY, token varchar(64) NOT NULL, buyer varchar(64) NOT NULL, amount int NOT NULL);
