-- The databases of compose.yaml, as a psql script.
CREATE DATABASE bank_a;
CREATE DATABASE bank_b;

\connect bank_a
CREATE TABLE account (name text PRIMARY KEY, balance bigint NOT NULL);
INSERT INTO account VALUES ('alice', 100);

\connect bank_b
CREATE TABLE account (name text PRIMARY KEY, balance bigint NOT NULL);
INSERT INTO account VALUES ('bob', 0);
