-- The databases of compose.yaml, as a psql script.
CREATE ROLE bank LOGIN; -- the services
CREATE ROLE agent LOGIN;
CREATE DATABASE bank_a;
CREATE DATABASE bank_b;

\connect bank_a
CREATE TABLE account (name text PRIMARY KEY, balance bigint NOT NULL);
INSERT INTO account VALUES ('alice', 100);
GRANT SELECT, UPDATE ON account TO bank;

\connect bank_b
CREATE TABLE account (name text PRIMARY KEY, balance bigint NOT NULL);
INSERT INTO account VALUES ('bob', 0);
GRANT SELECT, UPDATE ON account TO bank;
