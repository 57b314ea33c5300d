-- section: Other statements

-- group: `SELECT`
-- case: all rows
-- expect: passed, read
SELECT * FROM account ORDER BY id
-- case: a join, grouped
-- expect: passed, read
SELECT a.name, count(*), sum(o.x) FROM account a LEFT JOIN other o ON o.acc = a.id GROUP BY a.name ORDER BY 1
-- case: WITH
-- expect: passed, read
WITH q AS (SELECT id FROM account WHERE id < 3) SELECT * FROM q ORDER BY id
-- case: UNION
-- expect: passed, read
SELECT id FROM account UNION SELECT id FROM other ORDER BY 1
-- case: no table
-- expect: passed, read
SELECT 1 + 1 AS two, 'x'
-- case: a window
-- expect: passed, read
SELECT id, row_number() OVER (ORDER BY balance DESC) AS r FROM account ORDER BY id
-- case: VALUES
-- except: mysql
-- expect: passed, read
VALUES (1, 'a'), (2, 'b')
-- case: TABLE
-- on: postgresql
-- expect: passed, read
TABLE pair ORDER BY 1, 2
-- case: every type
-- on: postgresql
-- expect: passed, read
SELECT * FROM types_number ORDER BY id
-- case: EXPLAIN
-- on: postgresql
-- expect: passed, read
-- volatile: yes
EXPLAIN SELECT * FROM account
-- case: EXPLAIN, MySQL
-- on: mariadb
-- expect: passed, read
-- volatile: yes
EXPLAIN SELECT * FROM account
-- case: EXPLAIN QUERY PLAN
-- on: sqlite
-- expect: passed, read
-- volatile: yes
EXPLAIN QUERY PLAN SELECT * FROM account
-- case: parameters, PostgreSQL
-- on: postgresql
-- expect: passed, read
-- param: int 2
SELECT name FROM account WHERE id = $1
-- case: parameters
-- on: mariadb sqlite
-- expect: passed, read
-- param: int 2
SELECT name FROM account WHERE id = ?
-- case: into a variable
-- on: mariadb
-- expect: passed, read
SELECT balance INTO @b FROM account WHERE id = 1

-- group: `SHOW`, `DESCRIBE`, `PRAGMA`
-- case: SHOW
-- on: postgresql
-- expect: passed, read
SHOW server_encoding
-- case: SHOW, MySQL
-- on: mariadb
-- expect: passed, read
SHOW TABLES LIKE 'account'
-- case: DESCRIBE
-- on: mariadb
-- expect: passed, read
DESCRIBE account
-- case: a pragma that only asks
-- on: sqlite
-- expect: passed, read
PRAGMA table_info(account)

-- group: Session settings
-- case: SET
-- on: postgresql
-- after: RESET ALL
-- expect: passed, session
SET statement_timeout = 60000
-- case: RESET
-- on: postgresql
-- expect: passed, session
RESET ALL
-- case: SET, MySQL
-- on: mariadb
-- expect: passed, session
SET @x = 5
-- case: a pragma
-- on: sqlite
-- expect: passed, session
PRAGMA cache_size = 4000

-- case: a pragma that changes nothing in a transaction
-- on: sqlite
-- steps: yes
-- expect: protected
BEGIN;
PRAGMA foreign_keys = OFF;
UPDATE account SET balance = 7 WHERE id = 1;
PRAGMA foreign_keys = ON;
COMMIT;

-- group: Settings that drivers send on connect
-- case: a pool discards temporary tables
-- on: postgresql
-- expect: protected
-- steps: yes
CREATE TEMP TABLE other (x int);
UPDATE other SET x = 1;
DISCARD SEQUENCES;
DISCARD TEMP;
DISCARD PLANS;
UPDATE other SET x = 1;
-- case: standard_conforming_strings
-- on: postgresql
-- steps: yes
-- after: RESET ALL
-- expect: protected
SET escape_string_warning = off;
SET standard_conforming_strings = off;
UPDATE account SET note = 'a\'b' WHERE id = 1;
BEGIN;
UPDATE account SET note = 'c\'d' WHERE id = 2;
SET LOCAL standard_conforming_strings = on;
UPDATE account SET note = 'e\' WHERE id = 3;
COMMIT;
UPDATE account SET note = concat(note, '\'') WHERE id = 3;
-- case: client_encoding, between changes
-- on: postgresql
-- steps: yes
-- after: RESET ALL
-- expect: protected
BEGIN;
UPDATE account SET note = 'first' WHERE id = 1;
SET client_encoding TO 'UTF8';
UPDATE account SET note = 'é' WHERE id = 2;
COMMIT;
-- case: search_path until the end of a transaction
-- on: postgresql
-- steps: yes
-- expect: protected
BEGIN;
SET LOCAL search_path = shop;
UPDATE account SET n = 5 WHERE id = 1;
COMMIT;
UPDATE account SET note = 'here' WHERE id = 1;
BEGIN;
SELECT set_config('search_path', 'shop', true);
UPDATE account SET n = 6 WHERE id = 1;
ROLLBACK;
UPDATE account SET note = 'and here' WHERE id = 2;
BEGIN;
SAVEPOINT s;
SET search_path = shop;
UPDATE account SET n = 7 WHERE id = 2;
ROLLBACK TO s;
UPDATE account SET note = 'and here' WHERE id = 3;
COMMIT;
-- case: sql_mode
-- on: mariadb
-- steps: yes
-- after: SET sql_mode = DEFAULT
-- expect: protected
SET sql_mode = 'ANSI_QUOTES';
UPDATE account SET "note" = 'a' WHERE id = 1;
START TRANSACTION;
UPDATE account SET "note" = 'b' WHERE id = 2;
SET sql_mode = 'NO_BACKSLASH_ESCAPES';
UPDATE account SET note = "c\" WHERE id = 3;
COMMIT;
-- case: SET NAMES and others in one
-- on: mariadb
-- steps: yes
-- after: SET NAMES utf8mb4, sql_mode = DEFAULT
-- expect: protected
SET NAMES utf8mb4 COLLATE utf8mb4_bin, @@SESSION.sql_mode = CONCAT(@@sql_mode, ',STRICT_ALL_TABLES'), @@SESSION.sql_auto_is_null = 0;
UPDATE account SET note = 'é' WHERE name = 'bob';
SET autocommit = 1, sql_mode = '';
UPDATE account SET note = 'x' WHERE name = 'cid';
-- case: sql_select_limit
-- on: mariadb
-- steps: yes
-- after: SET sql_select_limit = DEFAULT
-- expect: protected
SET sql_select_limit = 1;
UPDATE account SET note = 'all';
DELETE FROM pair;
-- case: foreign_key_checks before the first change
-- on: mariadb
-- steps: yes
-- after: SET foreign_key_checks = 1
-- expect: protected
START TRANSACTION;
SET foreign_key_checks = 0;
UPDATE account SET note = 'all';
COMMIT;
SET foreign_key_checks = 1;
-- case: foreign_key_checks behind the first change
-- on: mariadb
-- steps: yes
-- expect: refused
-- because: refused: constraint checking cannot change after the local transaction changed rows; set it before the first write, or after COMMIT
START TRANSACTION;
UPDATE account SET note = 'all';
SET foreign_key_checks = 0;
-- case: a character set that hides quotes
-- on: mariadb
-- expect: refused, session
-- because: refused, cannot be undone: Treaty cannot reliably parse SQL in this character set: use utf8mb4 (PostgreSQL: UTF8)
SET NAMES gbk

-- group: Global settings, session resets and writing `PRAGMA`s
-- case: SET GLOBAL
-- on: mariadb
-- expect: refused
-- because: refused, cannot be undone: SET GLOBAL affects all sessions: run it outside the global transaction
SET GLOBAL max_connections = 50
-- case: DISCARD
-- proxy: passed
-- on: postgresql
-- expect: refused
-- because: refused, cannot be undone: DISCARD resets session state that Treaty relies on: use RESET
DISCARD ALL
-- case: an unsafe pragma
-- on: sqlite
-- expect: refused
-- because: refused, cannot be undone: this PRAGMA changes the database or the behaviour of statements: run it before the global transaction begins
PRAGMA journal_mode = OFF

-- group: Schema changes (DDL)
-- case: CREATE TABLE
-- expect: refused, ddl
-- because: refused, cannot be undone: schema changes are not allowed in a global transaction: run the statement outside it
CREATE TABLE made (id int PRIMARY KEY)
-- case: CREATE TABLE AS
-- expect: refused, ddl
-- because: refused, cannot be undone: schema changes are not allowed in a global transaction: run the statement outside it
CREATE TABLE made AS SELECT * FROM account
-- case: SELECT INTO
-- on: postgresql
-- expect: refused, ddl
-- because: refused, cannot be undone: schema changes are not allowed in a global transaction: run the statement outside it
SELECT * INTO made FROM account
-- case: ALTER TABLE
-- expect: refused, ddl
-- because: refused, cannot be undone: schema changes are not allowed in a global transaction: run the statement outside it
ALTER TABLE account ADD COLUMN extra int
-- case: DROP TABLE
-- expect: refused, ddl
-- because: refused, cannot be undone: schema changes are not allowed in a global transaction: run the statement outside it
DROP TABLE pair
-- case: CREATE INDEX
-- expect: refused, ddl
-- because: refused, cannot be undone: schema changes are not allowed in a global transaction: run the statement outside it
CREATE INDEX made_i ON account (balance)
-- case: CREATE VIEW
-- expect: refused, ddl
-- because: refused, cannot be undone: schema changes are not allowed in a global transaction: run the statement outside it
CREATE VIEW made_v AS SELECT 1 AS one
-- case: GRANT
-- on: postgresql mariadb
-- expect: refused, ddl
-- because: refused, cannot be undone: schema changes are not allowed in a global transaction: run the statement outside it
GRANT SELECT ON account TO PUBLIC
-- case: RENAME
-- on: mariadb
-- expect: refused, ddl
-- because: refused, cannot be undone: schema changes are not allowed in a global transaction: run the statement outside it
RENAME TABLE pair TO pairs

-- group: `TRUNCATE`
-- case: TRUNCATE
-- on: postgresql mariadb
-- expect: refused, truncate
-- because: refused, cannot be undone: TRUNCATE cannot be undone: use DELETE
TRUNCATE TABLE pair
-- case: TRUNCATE of several
-- on: postgresql
-- expect: refused, truncate
-- because: refused, cannot be undone: TRUNCATE cannot be undone: use DELETE
TRUNCATE pair, other RESTART IDENTITY CASCADE

-- group: Functions that may write
-- case: in a SELECT
-- on: postgresql mariadb
-- expect: refused, read
-- because: refused: the function take may change rows that cannot be undone; run its statements directly, declare it read-only, or pass it to treaty_at_trust_function() (unprotected writes then stay after a rollback). To enqueue a job or to notify, use an after-commit callback or a transactional message
SELECT take(5)
-- case: with its schema
-- on: postgresql
-- expect: refused, read
-- because: refused: the function shop.pay may change rows that cannot be undone; run its statements directly, declare it read-only, or pass it to treaty_at_trust_function() (unprotected writes then stay after a rollback). To enqueue a job or to notify, use an after-commit callback or a transactional message
SELECT shop.pay()
-- case: in a condition
-- on: postgresql mariadb
-- expect: refused, update
-- because: refused: the function take may change rows that cannot be undone; run its statements directly, declare it read-only, or pass it to treaty_at_trust_function() (unprotected writes then stay after a rollback). To enqueue a job or to notify, use an after-commit callback or a transactional message
UPDATE other SET x = 1 WHERE take(1) > 0
-- case: in a value
-- on: postgresql mariadb
-- expect: refused, insert
-- because: refused: the function take may change rows that cannot be undone; run its statements directly, declare it read-only, or pass it to treaty_at_trust_function() (unprotected writes then stay after a rollback). To enqueue a job or to notify, use an after-commit callback or a transactional message
INSERT INTO other VALUES (9, take(1), 1)
-- case: a notification
-- on: postgresql
-- expect: refused, read
-- because: refused: the function pg_notify may change rows that cannot be undone; run its statements directly, declare it read-only, or pass it to treaty_at_trust_function() (unprotected writes then stay after a rollback). To enqueue a job or to notify, use an after-commit callback or a transactional message
SELECT pg_notify('stock', 'low')
-- case: a large object
-- volatile: yes
-- on: postgresql
-- expect: refused, read
-- because: refused: the function lo_create may change rows that cannot be undone; run its statements directly, declare it read-only, or pass it to treaty_at_trust_function() (unprotected writes then stay after a rollback). To enqueue a job or to notify, use an after-commit callback or a transactional message
SELECT lo_create(0)

-- group: Read-only functions
-- case: declared so
-- on: postgresql mariadb
-- expect: passed, read
SELECT twice(4)
-- case: of the database
-- on: postgresql
-- expect: passed, read
SELECT to_tsvector('simple', 'a b'), pg_backend_pid() > 0, version() <> ''
-- case: a number of a sequence
-- on: postgresql
-- expect: passed, read
-- volatile: yes
SELECT nextval('item_id_seq')
-- case: an extension that makes up values
-- on: postgresql
-- expect: passed, read
-- volatile: yes
SELECT uuid_generate_v4()

-- group: Bulk loading
-- case: COPY FROM
-- on: postgresql
-- expect: refused, bulk
-- because: refused, cannot be undone: Treaty cannot record the rows of a bulk load: use INSERT (pg_dump: --rows-per-insert=1000)
-- stdin: 7	c	70
COPY pair FROM STDIN
-- case: LOAD DATA
-- on: mariadb
-- expect: refused, bulk
-- because: refused, cannot be undone: Treaty cannot record the rows of a bulk load: use INSERT (pg_dump: --rows-per-insert=1000)
LOAD DATA INFILE '/tmp/none' INTO TABLE pair
-- case: into a file
-- on: mariadb
-- expect: refused, bulk
-- because: refused, cannot be undone: a rollback cannot remove a file: write it outside the global transaction
SELECT * FROM pair INTO OUTFILE '/tmp/treaty-none'

-- group: `PREPARE` and `EXECUTE`
-- case: a write, MySQL
-- on: mariadb
-- steps: yes
-- expect: protected
SET @amount = 2.5, @note = 'it''s ?', @id = 1;
PREPARE pay FROM 'UPDATE account SET balance = balance - ?, note = ? WHERE id = ?';
EXECUTE pay USING @amount, @note, @id;
DEALLOCATE PREPARE pay;
-- case: at once, MySQL
-- except: mysql
-- on: mariadb
-- steps: yes
-- expect: protected
EXECUTE IMMEDIATE 'UPDATE account SET balance = 0 ORDER BY id LIMIT ?' USING 2;
-- case: a change of the schema, MySQL
-- on: mariadb
-- expect: refused, call
-- because: refused, cannot be undone: schema changes are not allowed in a global transaction: run the statement outside it
EXECUTE IMMEDIATE 'DROP TABLE pair'
-- case: in another database, MySQL
-- on: mariadb
-- steps: yes
-- after: USE test
-- expect: refused
-- because: refused: the statement was prepared in the database test, which is not the current one; prepare it again, or qualify its table names
PREPARE gone FROM 'DELETE FROM account WHERE id = 1';
USE shop;
EXECUTE gone;
-- case: in another database, a read, MySQL
-- on: mariadb
-- steps: yes
-- after: USE test
-- expect: refused
-- because: refused: the statement was prepared in the database test, which is not the current one; prepare it again, or qualify its table names
PREPARE look FROM 'SELECT * FROM account';
USE shop;
EXECUTE look;
-- case: in another database, but with its name, MySQL
-- on: mariadb
-- steps: yes
-- expect: protected
PREPARE gone FROM 'DELETE FROM test.account WHERE id = 1';
USE shop;
EXECUTE gone;
USE test;
DEALLOCATE PREPARE gone;
-- case: gone, MySQL
-- on: mariadb
-- expect: refused, call
-- because: refused: the statement "nobody" was not prepared through Treaty; prepare it with a Treaty call, or run it directly
EXECUTE nobody
-- case: a write
-- on: postgresql
-- steps: yes
-- after: DEALLOCATE ALL
-- expect: protected
PREPARE pay (int, numeric, text) AS UPDATE account SET balance = balance - $2, note = $3 || $1 WHERE id = $1 RETURNING id, balance;
EXECUTE pay (1, 2.5, 'it''s ');
EXECUTE pay (2, -1, NULL);
DEALLOCATE pay;
-- case: characters and bits of any number
-- on: postgresql
-- steps: yes
-- after: DEALLOCATE ALL
-- expect: protected
PREPARE kind AS UPDATE deflt SET kind = $1 WHERE id = $2;
EXECUTE kind ('xyz', 1);
PREPARE kinds (char(3)[]) AS UPDATE deflt SET b = $1::text WHERE id = 1;
EXECUTE kinds ('{abc,de}');
PREPARE bits AS UPDATE types_odd SET bits = $1 WHERE id = 1;
EXECUTE bits ('01010');
DEALLOCATE kind;
DEALLOCATE kinds;
DEALLOCATE bits;
-- case: a read
-- on: postgresql
-- steps: yes
-- after: DEALLOCATE ALL
-- expect: passed
PREPARE twice AS SELECT $1 + 1;
EXECUTE twice (4);
DEALLOCATE twice;
-- case: a value that is not plain
-- on: postgresql
-- volatile: yes
-- steps: yes
-- before: PREPARE note (text) AS UPDATE account SET note = $1
-- after: DEALLOCATE ALL
-- expect: refused
-- because: refused: EXECUTE needs a plain value for each parameter; run the statement directly
EXECUTE note (now()::text);
-- case: what cannot be undone
-- on: postgresql
-- steps: yes
-- before: PREPARE clear AS INSERT INTO nokey VALUES (1, 1) ON CONFLICT DO NOTHING
-- after: DEALLOCATE ALL
-- expect: refused
-- because: refused: table public.nokey has no primary key and no unique key over NOT NULL columns, so a changed row could not be found again; add one
EXECUTE clear;

-- group: Procedures, anonymous blocks and locking cursors
-- case: CALL
-- on: postgresql mariadb
-- expect: refused, call
-- because: refused, cannot be undone: Treaty cannot see the changes made by a procedure or an anonymous block: run its statements directly
CALL raise_all()
-- case: DO
-- on: postgresql
-- expect: refused, call
-- because: refused, cannot be undone: Treaty cannot see the changes made by a procedure or an anonymous block: run its statements directly
DO $$ BEGIN UPDATE account SET balance = 0; END $$
-- case: a cursor that locks
-- on: postgresql
-- expect: refused
-- because: refused, cannot be undone: the rows that a cursor locks are unknown until they are fetched: use SELECT FOR UPDATE without a cursor
DECLARE c CURSOR FOR SELECT * FROM account FOR UPDATE

-- group: `LOCK TABLES`
-- case: LOCK TABLES
-- on: mariadb
-- expect: refused, lock tables
-- because: refused, cannot be undone: LOCK TABLES causes an implicit commit: use SELECT FOR UPDATE, or dump with --skip-add-locks
LOCK TABLES account WRITE

-- group: Maintenance and administration
-- case: VACUUM
-- on: postgresql sqlite
-- expect: refused, administration
-- because: refused, cannot be undone: administrative statements are not allowed in a global transaction: run the statement outside it
VACUUM
-- case: FLUSH
-- on: mariadb
-- expect: refused, administration
-- because: refused, cannot be undone: administrative statements are not allowed in a global transaction: run the statement outside it
FLUSH TABLES
-- case: NOTIFY
-- on: postgresql
-- expect: refused
-- because: refused, cannot be undone: a notification cannot be recalled: send it from an after-commit callback, or as a transactional message
NOTIFY channel, 'x'
-- case: ATTACH
-- on: sqlite
-- expect: refused
-- because: refused, cannot be undone: attach and detach databases before the global transaction begins
ATTACH ':memory:' AS more

-- group: Syntax errors and hidden writes
-- case: nonsense
-- expect: refused, unknown
-- because: refused, cannot be undone: line 1, column 1: expected a supported statement, found "FROB"
FROB pair
-- case: a broken statement
-- expect: refused, unknown
-- because: refused, cannot be undone: line 1, column 20: expected a column name, found "WHERE"
UPDATE account SET WHERE id = 1
-- case: a string without end
-- expect: refused, unknown
-- because: refused, cannot be undone: line 1, column 27: unterminated string
UPDATE account SET note = 'never
-- case: EXPLAIN ANALYZE of a write
-- on: postgresql
-- expect: refused
-- because: refused, cannot be undone: EXPLAIN ANALYZE executes the statement: remove ANALYZE
EXPLAIN ANALYZE UPDATE account SET balance = 0
-- case: EXPLAIN ANALYZE of a write, the option in quotes
-- on: postgresql
-- expect: refused
-- because: refused, cannot be undone: EXPLAIN ANALYZE executes the statement: remove ANALYZE
EXPLAIN ("analyze" 'on') DELETE FROM pair
-- case: EXPLAIN ANALYZE of a prepared write
-- on: postgresql
-- before: PREPARE clear_it AS DELETE FROM pair
-- after: DEALLOCATE ALL
-- expect: refused
-- because: refused, cannot be undone: Treaty cannot see the changes made by this prepared statement: run the statement directly, or use Treaty's prepare call
EXPLAIN ANALYZE EXECUTE clear_it
-- case: ANALYZE of a write
-- on: mariadb
-- expect: refused
-- because: refused, cannot be undone: EXPLAIN ANALYZE executes the statement: remove ANALYZE
ANALYZE UPDATE account SET balance = 0
-- case: a write inside of a sub-query
-- on: postgresql
-- expect: refused
-- because: refused, cannot be undone: a write nested in a query cannot be tracked: move it to the top-level WITH, or run it as a separate statement
SELECT * FROM account WHERE id IN (WITH gone AS (DELETE FROM account RETURNING id) SELECT id FROM gone)

-- group: Multi-statement strings
-- case: two writes
-- expect: protected
-- together: yes
DELETE FROM pair WHERE a = 1;
DELETE FROM other WHERE id = 1
-- case: a read between them
-- expect: protected
-- together: yes
UPDATE account SET note = 'x' WHERE id = 1;
SELECT note FROM account ORDER BY id;
INSERT INTO other VALUES (70, 1, 1)
-- case: a read behind them
-- expect: protected
-- together: yes
UPDATE account SET note = 'x' /* ; */ ;
DELETE FROM pair;
SELECT id, note FROM account ORDER BY id
-- case: only reads
-- expect: passed
-- together: yes
SELECT 1;
SELECT count(*) FROM account
-- case: the second one fails
-- expect: failed
-- together: yes
UPDATE account SET note = 'x';
INSERT INTO account (id, name) VALUES (1, 'twice')
-- case: the second one is refused
-- proxy: refused
-- expect: refused
-- because: refused, cannot be undone: schema changes are not allowed in a global transaction: run the statement outside it
UPDATE account SET note = 'x'; DROP TABLE pair
-- case: a transaction ends in the midst
-- proxy: protected
-- expect: refused
-- because: refused: a transaction begins or ends in the middle of a multi-statement string; send BEGIN, COMMIT and ROLLBACK alone, or BEGIN first and COMMIT last
UPDATE account SET note = 'x'; COMMIT; DELETE FROM pair
-- case: a semicolon in a string is none
-- expect: protected, update, account, note
UPDATE account SET note = 'a; DELETE FROM pair' WHERE id = 1;
-- case: empty statements around one
-- on: sqlite postgresql
-- expect: protected, update, account, note
;; UPDATE account SET note = 'x' WHERE id = 1 ;; /* end */ ;

-- group: The table for the database's identity
-- docs: no
-- case: the identity is Treaty's own
-- expect: refused
-- because: refused: undo_log_identity is Treaty's own table
DELETE FROM undo_log_identity
