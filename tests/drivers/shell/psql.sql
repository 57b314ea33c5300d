INSERT INTO author (name) VALUES ('dan') RETURNING id \gset
INSERT INTO book (author_id, title, price) SELECT :id, 'part ' || n, n FROM generate_series(1, 5) n;
UPDATE book b SET price = price * 2 FROM author a WHERE a.id = b.author_id AND a.name = 'ann';
INSERT INTO author (name, balance) VALUES ('bob', 7), ('eve', 8)
    ON CONFLICT (name) DO UPDATE SET balance = excluded.balance RETURNING *;
DELETE FROM book WHERE author_id = 2;
UPDATE sample SET numbers = numbers || 7, doc = doc || '{"b": 1}', raw = '\x00' WHERE id = 1;
DELETE FROM sample WHERE id = 2 RETURNING *;
UPDATE tag SET name = 'one' WHERE id = 1 \; SELECT * FROM tag ORDER BY id \; DELETE FROM tag WHERE id = 2;

-- psql sets a savepoint before each statement.
\set ON_ERROR_ROLLBACK on
BEGIN;
UPDATE author SET balance = 5 WHERE id = 1;
\set ON_ERROR_STOP off
INSERT INTO author (name) VALUES ('ann');
\set ON_ERROR_STOP on
\echo :LAST_ERROR_SQLSTATE
UPDATE author SET balance = 6 WHERE id = 3;
COMMIT;
BEGIN;
DELETE FROM book;
ROLLBACK;

\copy (SELECT * FROM author ORDER BY id) TO pstdout CSV
\d book
\set FETCH_COUNT 2
SELECT a.name, b.title, b.price FROM author a JOIN book b ON b.author_id = a.id ORDER BY b.id;
