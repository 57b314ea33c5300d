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

-- group: `SELECT count(*) … FOR UPDATE`, and other grouping
-- case: a locked count
-- on: mariadb
-- expect: protected, select for update
-- param: int 1
SELECT count(*) FROM account WHERE id > ? FOR UPDATE
-- case: locked groups of a join
-- on: mariadb
-- expect: protected, select for update
SELECT a.id, sum(x) FROM account a LEFT JOIN other o ON o.acc = a.id GROUP BY a.id HAVING count(*) > 0 ORDER BY 1 LIMIT 2 FOR UPDATE
-- case: a locked count of random rows
-- on: mariadb
-- expect: refused
-- because: refused: a volatile condition chooses the rows that a subquery or aggregate locks; lock them in a separate SELECT
SELECT count(*) FROM account WHERE rand() < 0.5 FOR UPDATE

-- group: `FOR UPDATE` in `EXISTS`, another subquery or `WITH`
-- case: locked in EXISTS
-- on: postgresql mariadb
-- expect: protected, select for update
select exists(select * from account where balance > 0 for update) as found
-- case: locked in a correlated EXISTS
-- on: postgresql mariadb
-- expect: protected, select for update
SELECT id FROM account a WHERE EXISTS (SELECT 1 FROM other WHERE acc = a.id FOR UPDATE) ORDER BY id
-- case: locked in EXISTS with an unknown column
-- on: postgresql mariadb
-- expect: failed
SELECT EXISTS (SELECT 1 FROM account WHERE nothing_here FOR UPDATE)
-- case: locked in a derived table
-- on: postgresql mariadb
-- expect: protected, select for update
SELECT count(*) FROM (SELECT * FROM account FOR UPDATE) x
-- case: locked in WITH, under the name of the table
-- on: postgresql mariadb
-- expect: protected, select for update
WITH o AS (SELECT acc FROM other), account AS (SELECT name FROM account WHERE id IN (SELECT acc FROM o) FOR UPDATE) SELECT * FROM account ORDER BY 1
-- case: locked in a derived table with LIMIT
-- on: postgresql mariadb
-- expect: protected, select for update
SELECT * FROM (SELECT * FROM account ORDER BY id DESC LIMIT 1 FOR UPDATE) x
-- case: locked in a derived table with LIMIT, and again beside a join
-- on: postgresql mariadb
-- expect: protected, select for update
SELECT x.id, o.acc FROM (SELECT id FROM account WHERE id > 0 ORDER BY id LIMIT 2 FOR UPDATE) x JOIN other o ON o.acc = x.id ORDER BY 1, 2 FOR UPDATE
-- case: locked in a derived table with parameters
-- on: mariadb
-- expect: protected, select for update
-- param: int 0
-- param: int 2
-- param: int 1
SELECT x.id, o.acc FROM (SELECT id FROM account WHERE id > ? ORDER BY id LIMIT ? FOR UPDATE) x LEFT JOIN other o ON o.acc = x.id AND o.acc > ? ORDER BY 1, 2 FOR UPDATE
-- case: locked in a derived table, and again in its count
-- on: mariadb
-- expect: protected, select for update
SELECT count(*) FROM (SELECT id FROM account FOR UPDATE) x FOR UPDATE
-- case: locked in a subquery with OFFSET
-- on: postgresql mariadb
-- expect: refused
-- because: refused: LIMIT or SKIP LOCKED chooses the rows that a subquery or aggregate locks; lock them in a separate SELECT
SELECT * FROM (SELECT * FROM account LIMIT 1 OFFSET 1 FOR UPDATE) x
-- case: locked in a correlated scalar subquery
-- on: postgresql mariadb
-- expect: refused
-- because: refused: the locking subquery does not work without its outer query; lock its rows in a separate SELECT
SELECT (SELECT name FROM account WHERE id = acc FOR UPDATE) FROM other
-- case: a locked sub-query beside the table
-- on: postgresql mariadb
-- expect: refused, select for update
-- because: refused: the locking clause covers a derived table or a set operation; lock the rows in a separate SELECT, or, except on MariaDB, name the tables with FOR UPDATE OF
SELECT a.id FROM account a JOIN (SELECT acc FROM other) o ON o.acc = a.id FOR UPDATE

-- group: `SELECT … FOR UPDATE` of a table without a key
-- case: no key
-- on: postgresql mariadb
-- expect: refused, select for update, nokey
-- because: refused: table public.nokey has no primary key and no unique key over NOT NULL columns, so a changed row could not be found again; add one
-- because: mariadb: refused: table test.nokey has no primary key and no unique key over NOT NULL columns, so a changed row could not be found again; add one
SELECT * FROM nokey FOR UPDATE

-- group: Locking reads return what they return without Treaty
-- docs: no
-- case: a locking read with OFFSET
-- on: postgresql mariadb
-- expect: protected, select for update
SELECT id FROM account ORDER BY id LIMIT 2 OFFSET 2 FOR UPDATE
-- case: a locking read with OFFSET and SKIP LOCKED
-- on: postgresql mariadb
-- expect: protected, select for update
SELECT id FROM account ORDER BY id LIMIT 3 OFFSET 1 FOR UPDATE SKIP LOCKED
-- case: a locking read with OFFSET behind FOR SHARE
-- on: postgresql
-- expect: protected, select for update
SELECT id FROM account ORDER BY id FOR SHARE LIMIT 2 OFFSET 1
-- case: a locking read with LIMIT with two numbers
-- on: mariadb
-- expect: protected, select for update
SELECT id FROM account ORDER BY id LIMIT 1, 2 LOCK IN SHARE MODE
-- case: a locking read with parameters on PostgreSQL
-- on: postgresql
-- expect: protected, select for update
-- param: int 2
-- param: int 1
SELECT id FROM account ORDER BY id LIMIT $1 OFFSET $2 FOR UPDATE
-- case: a locking read with parameters on MariaDB
-- on: mariadb
-- expect: protected, select for update
-- param: int 2
-- param: int 1
SELECT id FROM account ORDER BY id LIMIT ? OFFSET ? FOR UPDATE
-- case: a locking read with WITH TIES
-- on: postgresql mariadb
-- expect: protected, select for update
-- except: mysql
SELECT acc FROM other ORDER BY acc FETCH FIRST 1 ROW WITH TIES FOR UPDATE
-- case: a locking read with a position within a star
-- on: postgresql
-- expect: protected, select for update
SELECT * FROM account a JOIN other o ON o.acc = a.id ORDER BY 3 LIMIT 1 FOR UPDATE OF o
-- case: a locking read with the last position of a join
-- on: postgresql mariadb
-- expect: protected, select for update
SELECT * FROM account a JOIN other o ON o.acc = a.id ORDER BY 7 DESC FOR UPDATE
-- case: a locking read with a position beyond the list
-- on: postgresql mariadb
-- expect: failed
SELECT id FROM account ORDER BY 2 FOR UPDATE
-- case: a locking read with an unknown column
-- on: postgresql mariadb
-- expect: failed
SELECT id FROM account ORDER BY nothing_here FOR UPDATE
-- case: a locking read with ORDER BY in parentheses
-- on: postgresql
-- expect: protected, select for update
(SELECT id FROM account ORDER BY id DESC) LIMIT 2 FOR UPDATE
-- case: a locking read with the lock in parentheses
-- on: mariadb
-- expect: protected, select for update
(SELECT id FROM account ORDER BY id DESC LIMIT 3 FOR UPDATE) ORDER BY id LIMIT 2
-- case: a locking read with an alias with the name of a column
-- on: postgresql mariadb
-- expect: protected, select for update
SELECT id, -balance AS balance FROM account ORDER BY balance LIMIT 1 FOR UPDATE
-- case: a locking read with a sequence
-- on: postgresql
-- expect: protected, select for update
SELECT id, nextval('item_id_seq') FROM account WHERE id = 1 ORDER BY id FOR UPDATE
-- case: an advisory lock
-- on: postgresql
-- expect: refused
-- because: refused: pg_advisory_xact_lock takes a lock that would end before the decision of the global transaction; install capture (treaty at install), or lock a row with SELECT ... FOR UPDATE. If the lock guards no data, pass the function to treaty_at_trust_function() (unprotected writes then stay after a rollback)
SELECT pg_advisory_xact_lock(7)
-- case: a locking read with TABLE
-- on: postgresql
-- expect: protected, select for update
TABLE account ORDER BY id OFFSET 1 FOR UPDATE
-- case: a locking read with no column
-- on: postgresql
-- expect: protected, select for update
SELECT FROM account ORDER BY id OFFSET 1 FOR UPDATE
-- case: a locking read with six columns, which fill a byte of the NULL bitmap
-- on: postgresql mariadb
-- expect: protected, select for update
SELECT *, '#', NULL FROM account ORDER BY id FOR UPDATE
-- case: a locking read with a window function
-- on: mariadb
-- expect: protected, select for update
SELECT id, row_number() OVER (ORDER BY balance) FROM account ORDER BY id LIMIT 2 FOR UPDATE
-- case: a locking read with a counter in a variable
-- on: mariadb
-- expect: protected
-- nothing: yes
-- steps: yes
SET @n = 0;
SELECT id, @n := @n + 1 FROM account ORDER BY id LIMIT 2 FOR UPDATE;
SELECT @n;
-- case: a locking read with INTO
-- on: mariadb
-- expect: protected
-- nothing: yes
-- steps: yes
SELECT id, name INTO @a, @b FROM account ORDER BY id LIMIT 2, 1 FOR UPDATE;
SELECT id FROM account ORDER BY id LIMIT 1, 1 FOR UPDATE INTO @c;
SELECT id INTO @c FROM account ORDER BY id LIMIT 9, 1 FOR UPDATE;
SELECT balance INTO @d FROM account WHERE id = 2 FOR UPDATE;
SELECT @a, @b, @c, @d;
-- case: a locking read with SQL_CALC_FOUND_ROWS
-- on: mariadb
-- expect: protected
-- nothing: yes
-- steps: yes
SELECT FOUND_ROWS() * 0;
SELECT SQL_CALC_FOUND_ROWS id FROM account ORDER BY id LIMIT 1 FOR UPDATE;
SELECT FOUND_ROWS();
-- case: a locking read with renamed columns
-- on: postgresql
-- expect: refused, select for update
-- because: refused: an alias renames the columns of a locked table; rename them in the select list
SELECT * FROM other o (acc, id) FOR UPDATE
-- case: a locking read with INTO in a subquery
-- on: mariadb
-- expect: failed
SELECT (SELECT 1 INTO @a), id FROM account ORDER BY id FOR UPDATE
