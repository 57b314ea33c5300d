-- section: Other statements

-- group: The state of the previous statement
-- docs: no
-- case: previous state: ROW_COUNT() decides whether the credit follows the debit
-- on: mariadb
-- steps: yes
-- expect: protected
BEGIN;
UPDATE account SET balance = balance - 5 WHERE id = 1;
UPDATE account SET balance = balance + 5 WHERE id = 2 AND ROW_COUNT() = 1;
SELECT ROW_COUNT(), row_count( ) + 1, 'row_count()';
DELETE FROM pair WHERE ROW_COUNT() = 1;
COMMIT;
SELECT ROW_COUNT();
-- case: previous state: ROW_COUNT() in autocommit
-- on: mariadb
-- steps: yes
-- expect: protected
INSERT INTO item (code, n) VALUES ('d', 4), ('e', 5);
INSERT INTO item (code, n) VALUES ('f', ROW_COUNT());
SELECT ROW_COUNT(), LAST_INSERT_ID();
UPDATE account SET note = 'all';
SET @n = ROW_COUNT();
SELECT @n, ROW_COUNT();
-- case: previous state: FOUND_ROWS() of locking reads
-- on: mariadb
-- steps: yes
-- expect: protected
BEGIN;
SELECT SQL_CALC_FOUND_ROWS id FROM account ORDER BY id LIMIT 1 FOR UPDATE;
SELECT FOUND_ROWS();
SELECT id FROM account WHERE id < 3 ORDER BY id FOR UPDATE;
UPDATE account SET balance = FOUND_ROWS() WHERE id = 1;
COMMIT;
-- case: previous state: FOUND_ROWS() in and after writes
-- on: mariadb
-- steps: yes
-- expect: protected
SELECT SQL_CALC_FOUND_ROWS id FROM account ORDER BY id LIMIT 1;
INSERT INTO item (code, n) VALUES ('d', 4);
UPDATE account SET balance = FOUND_ROWS() WHERE id < FOUND_ROWS();
SELECT FOUND_ROWS();
SELECT FOUND_ROWS();
SELECT id FROM account ORDER BY id LIMIT 1, 1;
UPDATE account SET note = 'y' WHERE id = 2;
SELECT FOUND_ROWS();
-- case: previous state: FOUND_ROWS() beside a function that is looked up
-- on: mariadb
-- steps: yes
-- expect: passed
SELECT SQL_CALC_FOUND_ROWS id FROM account ORDER BY id LIMIT 1;
SELECT FOUND_ROWS(), bit_length(name) FROM account WHERE id = 1;
-- case: previous state: changes()
-- on: sqlite
-- steps: yes
-- expect: protected
UPDATE account SET note = 'all';
SELECT changes();
UPDATE account SET balance = changes() WHERE id < changes();
UPDATE account SET note = 'none' WHERE id = 77;
UPDATE account SET balance = 9 WHERE changes() = 1;
BEGIN;
INSERT INTO item (code, n) VALUES ('d', 4), ('e', 5);
COMMIT;
SELECT changes(), last_insert_rowid();
-- case: previous state: lastval()
-- on: postgresql
-- steps: yes
-- expect: protected
INSERT INTO item (code, n) VALUES ('d', 4);
UPDATE item SET n = 9 WHERE id = lastval();
SELECT lastval();
