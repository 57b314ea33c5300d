-- Tables in which the rows of an INSERT are hard to find.

CREATE TABLE hidden_first (note int INVISIBLE, id int PRIMARY KEY, shelf int, n int);
CREATE TABLE sharded (id int AUTO_INCREMENT, tenant int, n int, PRIMARY KEY (id, tenant));
CREATE TABLE token (id binary(16) PRIMARY KEY, n int);
CREATE TABLE cased (a int, code varchar(9) COLLATE utf8mb4_bin, n int, PRIMARY KEY (a, code));
-- on: mysql
CREATE TABLE ticket (id char(36) PRIMARY KEY DEFAULT (uuid()), code varchar(9) NOT NULL UNIQUE);

-- fill: test.hidden_first
DELETE FROM hidden_first;
INSERT INTO hidden_first VALUES (1, 1, 1), (2, 2, 2);

-- fill: test.sharded
DELETE FROM sharded;
INSERT INTO sharded VALUES (1, 3, 0);

-- fill: test.token
DELETE FROM token;

-- fill: test.cased
DELETE FROM cased;
INSERT INTO cased VALUES (1, 'aB', 1), (1, 'Ab', 2);

-- fill: test.ticket
-- on: mysql
DELETE FROM ticket;

-- sequences:
INSERT INTO sequences_at_start VALUES ('sharded', 2);
