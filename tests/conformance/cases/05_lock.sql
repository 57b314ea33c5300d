-- section: Locking reads

-- group: `SELECT … FOR UPDATE`
-- case: one row
-- on: postgresql mariadb
-- expect: protected, select for update, account
SELECT * FROM account WHERE id = 1 FOR UPDATE
-- case: several rows, in order
-- on: postgresql mariadb
-- expect: protected, select for update, account
SELECT id, balance FROM account WHERE id < 3 ORDER BY id DESC FOR UPDATE
-- case: no row
-- on: postgresql mariadb
-- expect: protected, select for update, account
SELECT * FROM account WHERE id = 99 FOR UPDATE
-- case: an alias, and expressions
-- on: postgresql mariadb
-- expect: protected, select for update, account
SELECT a.balance * 2 AS twice FROM account a WHERE a.name = 'bob' FOR UPDATE
-- case: LIMIT
-- on: postgresql mariadb
-- expect: protected, select for update, account
SELECT id FROM account ORDER BY id LIMIT 2 FOR UPDATE
-- case: a sub-query in the condition
-- on: postgresql mariadb
-- expect: protected, select for update, account
SELECT id FROM account WHERE id IN (SELECT acc FROM other) ORDER BY id FOR UPDATE
-- case: NOWAIT
-- on: postgresql mariadb
-- expect: protected, select for update, account
SELECT id FROM account WHERE id = 2 FOR UPDATE NOWAIT
-- case: SKIP LOCKED in a sub-query of an UPDATE
-- except: mysql
-- on: postgresql mariadb
-- expect: protected, update, account, note
UPDATE account SET note = 'taken' WHERE id = (SELECT id FROM account WHERE balance < 60 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
-- case: SKIP LOCKED
-- on: postgresql mariadb
-- expect: protected, select for update, account
SELECT id FROM account ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED
-- case: WAIT
-- except: mysql
-- on: mariadb
-- expect: protected, select for update, account
SELECT id FROM account WHERE id = 2 FOR UPDATE WAIT 5
-- case: OF
-- on: postgresql
-- expect: protected, select for update, account
SELECT id FROM account a WHERE id = 2 FOR UPDATE OF a
-- case: a composite key
-- on: postgresql mariadb
-- expect: protected, select for update, pair
SELECT * FROM pair WHERE a = 1 ORDER BY b FOR UPDATE

-- case: ordered by a place in the list
-- on: postgresql mariadb
-- expect: protected, select for update, account
SELECT balance, id FROM account ORDER BY 1 LIMIT 1 FOR UPDATE
-- case: ordered by a name in the list
-- on: postgresql mariadb
-- expect: protected, select for update, account
SELECT id, 0 - balance AS debt FROM account ORDER BY debt LIMIT 2 FOR UPDATE

-- group: `SELECT … FOR SHARE` and other lock modes
-- case: FOR SHARE
-- on: postgresql
-- expect: protected, select for update, account
SELECT * FROM account WHERE id = 1 FOR SHARE
-- case: FOR NO KEY UPDATE
-- on: postgresql
-- expect: protected, select for update, account
SELECT * FROM account WHERE id = 1 FOR NO KEY UPDATE
-- case: FOR KEY SHARE
-- on: postgresql
-- expect: protected, select for update, account
SELECT * FROM account WHERE id = 1 FOR KEY SHARE
-- case: LOCK IN SHARE MODE
-- on: mariadb
-- expect: protected, select for update, account
SELECT * FROM account WHERE id = 1 LOCK IN SHARE MODE

-- group: `SELECT … FOR UPDATE` of a join
-- case: of one table
-- on: postgresql
-- expect: protected, select for update
SELECT a.id, o.x FROM account a JOIN other o ON o.acc = a.id ORDER BY o.id FOR UPDATE OF a
-- case: of one table, with LIMIT
-- on: postgresql
-- expect: protected, select for update
SELECT o.id, a.name FROM account a JOIN other o ON o.acc = a.id ORDER BY o.id DESC LIMIT 2 FOR UPDATE OF o SKIP LOCKED
-- case: of both tables
-- on: postgresql mariadb
-- expect: protected, select for update
SELECT a.id, o.x FROM account a JOIN other o ON o.acc = a.id WHERE a.id < 3 OR o.x > 4 ORDER BY o.id FOR UPDATE
-- case: a table that may have no row
-- on: postgresql
-- expect: protected, select for update
SELECT a.id, o.x FROM account a LEFT JOIN other o ON o.acc = a.id ORDER BY a.id, o.id FOR UPDATE OF a
-- case: a table that may have no row, locked as well
-- on: mariadb
-- expect: protected, select for update
SELECT a.id, o.x FROM account a LEFT JOIN other o ON o.acc = a.id ORDER BY a.id, o.id FOR UPDATE
-- case: beside a query of WITH
-- on: postgresql
-- expect: protected, select for update
WITH rich AS (SELECT acc FROM other WHERE x > 4) SELECT a.id FROM account a, rich WHERE rich.acc = a.id ORDER BY a.id FOR UPDATE

-- group: `SELECT … FOR UPDATE` with grouping or in a subquery
-- case: a sub-query beside the table
-- on: postgresql mariadb
-- expect: refused, select for update
-- because: refused: the statement locks grouped rows or the rows of a subquery; lock them in a separate SELECT, or name the tables with FOR UPDATE OF
SELECT a.id FROM account a JOIN (SELECT acc FROM other) o ON o.acc = a.id FOR UPDATE
-- case: in a sub-query
-- on: postgresql mariadb
-- expect: refused
-- because: refused, cannot be undone: global locks cannot be checked for rows locked in a subquery: lock them in the outermost SELECT
SELECT * FROM (SELECT * FROM account FOR UPDATE) x

-- group: `SELECT … FOR UPDATE` of a table without a key
-- case: no key
-- on: postgresql mariadb
-- expect: refused, select for update, nokey
-- because: refused: table public.nokey has no primary key and no unique key over NOT NULL columns, so a changed row could not be found again; add one
-- because: mariadb: refused: table test.nokey has no primary key and no unique key over NOT NULL columns, so a changed row could not be found again; add one
SELECT * FROM nokey FOR UPDATE
