-- section: Data-modifying WITH

-- group: `WITH … DELETE … RETURNING`, then `SELECT`
-- case: taken from a queue
-- on: postgresql
-- expect: protected, delete
WITH gone AS (DELETE FROM account WHERE id > 2 RETURNING *) SELECT id, name FROM gone ORDER BY id
-- case: the next one that is free
-- on: postgresql
-- expect: protected, delete
WITH next AS (SELECT id FROM other ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED), gone AS (DELETE FROM other USING next WHERE other.id = next.id RETURNING other.*) SELECT * FROM gone
-- case: nothing gives it back
-- on: postgresql
-- expect: protected, delete
WITH gone AS (DELETE FROM pair WHERE a = 1) SELECT count(*) FROM pair
-- case: no row
-- on: postgresql
-- expect: protected, delete
-- nothing: yes
WITH gone AS (DELETE FROM account WHERE id = 99 RETURNING *) SELECT * FROM gone
-- case: with parameters
-- on: postgresql
-- expect: protected, delete
-- param: int 20
-- param: text x
WITH gone AS (DELETE FROM pair WHERE v >= $1 AND b = $2 RETURNING *) SELECT a, $2::text, v FROM gone

-- group: `WITH … DELETE … RETURNING`, then `INSERT`
-- case: rows move
-- on: postgresql
-- expect: protected, insert, src
WITH moved AS (DELETE FROM item WHERE n < 3 RETURNING id + 100, code, n) INSERT INTO src SELECT * FROM moved
-- case: they come back
-- on: postgresql
-- expect: protected, insert, src
WITH moved AS (DELETE FROM item RETURNING id + 100, code, n) INSERT INTO src SELECT * FROM moved RETURNING *
-- case: within the table
-- on: postgresql
-- expect: protected, insert, item
WITH moved AS (DELETE FROM item WHERE id = 1 RETURNING code, n) INSERT INTO item (id, code, n) SELECT 50, code, n FROM moved
-- case: into rows that are there
-- on: postgresql
-- expect: protected, insert, src
WITH moved AS (DELETE FROM item RETURNING *) INSERT INTO src SELECT * FROM moved ON CONFLICT (id) DO UPDATE SET n = excluded.n + src.n

-- group: `WITH … UPDATE …`
-- case: then a query
-- on: postgresql
-- expect: protected, update
WITH paid AS (UPDATE account SET balance = balance - 1 WHERE balance > 10 RETURNING id, balance) SELECT * FROM paid ORDER BY id
-- case: then a copy of it
-- on: postgresql
-- expect: protected, insert, other
WITH paid AS (UPDATE account SET balance = balance - 1 WHERE id < 3 RETURNING id, balance) INSERT INTO other SELECT id + 50, id, balance FROM paid
-- case: or else an INSERT
-- on: postgresql
-- expect: protected, insert, pair
WITH up AS (UPDATE pair SET v = 1 WHERE a = 7 RETURNING *) INSERT INTO pair SELECT 7, 'n', 1 WHERE NOT EXISTS (SELECT 1 FROM up)
-- case: two tables
-- on: postgresql
-- expect: protected, update, other
WITH one AS (UPDATE account SET note = 'both' WHERE id = 1 RETURNING id) UPDATE other SET x = 0 FROM one WHERE other.acc = one.id
-- case: a job queue's claim, which joins a column named like the key
-- on: postgresql
-- expect: protected, update, other
WITH j AS (SELECT id, acc FROM other ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED), q AS (UPDATE account a SET note = 'busy' FROM j WHERE a.id = j.acc) UPDATE other SET x = 0 FROM j WHERE other.id = j.id RETURNING *
-- case: what it has changed chooses other rows
-- on: postgresql
-- expect: refused, update, other
-- because: refused: the rows written to other depend on the result of the WITH query "one"; run that write as a separate statement and pass its results as parameters
WITH one AS (UPDATE account SET balance = 2 WHERE id = 1 RETURNING balance) UPDATE other SET x = 0 FROM one WHERE other.acc = one.balance
-- case: the same row twice
-- on: postgresql
-- expect: refused, update, account
-- because: refused: the statement writes the same row of account twice, and PostgreSQL applies only one write; use separate statements
WITH one AS (UPDATE account SET note = 'a' WHERE id = 1) UPDATE account SET note = 'b' WHERE id < 3

-- group: `WITH … INSERT …`
-- case: a row and those that refer to it
-- on: postgresql
-- expect: protected, insert, orders
WITH c AS (INSERT INTO customer VALUES (70, 'new') RETURNING id) INSERT INTO orders SELECT 70 + g, c.id, g FROM c, generate_series(1, 3) g
-- case: a key that the database makes
-- on: postgresql
-- expect: protected, insert, other
WITH i AS (INSERT INTO item (code, n) VALUES ('w', 1), ('x', 2) RETURNING n, id AS made) INSERT INTO other SELECT 60 + n, n, 1 FROM i
-- case: found or made
-- on: postgresql
-- expect: protected, insert
WITH i AS (INSERT INTO src VALUES (1, 'there', 1), (80, 'new', 2) ON CONFLICT DO NOTHING RETURNING id) SELECT id FROM i
-- case: found or made, and what refers to it
-- on: postgresql
-- expect: protected, insert, orders
WITH c AS (INSERT INTO customer VALUES (70, 'new') ON CONFLICT DO NOTHING RETURNING id) INSERT INTO orders SELECT 70, id, 1 FROM c
-- case: changed or made
-- on: postgresql
-- expect: protected, insert
WITH i AS (INSERT INTO src VALUES (1, 'there', 1), (80, 'new', 2) ON CONFLICT (id) DO UPDATE SET n = 9 RETURNING *) SELECT id, n FROM i
-- case: changed or made, and what refers to it
-- on: postgresql
-- expect: protected, insert, orders
WITH c AS (INSERT INTO customer VALUES (1, 'there'), (70, 'new') ON CONFLICT (id) DO UPDATE SET name = excluded.name RETURNING id) INSERT INTO orders SELECT 70 + id, id, 1 FROM c
-- case: changed or made, or left alone
-- on: postgresql
-- expect: protected, insert, orders
WITH c AS (INSERT INTO customer AS k VALUES (1, 'there'), (2, 'not'), (70, 'new') ON CONFLICT (id) DO UPDATE SET name = excluded.name WHERE k.id = 1 -- only
RETURNING id) INSERT INTO orders SELECT 70 + id, id, 1 FROM c
-- case: without its key
-- on: postgresql
-- expect: refused
-- because: refused: the INSERT into item in the WITH clause has a RETURNING without the table's key; add the key to RETURNING
WITH i AS (INSERT INTO item (code, n) VALUES ('w', 1) RETURNING code) SELECT * FROM i
-- case: rows that refer go with theirs
-- on: postgresql
-- expect: protected, delete, customer
WITH o AS (DELETE FROM orders) DELETE FROM customer
-- case: it breaks a constraint
-- on: postgresql
-- expect: failed, insert, orders
WITH c AS (INSERT INTO customer VALUES (70, 'new') RETURNING id) INSERT INTO orders SELECT 70, 71, 1 FROM c
