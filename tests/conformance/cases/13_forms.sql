-- section: Statements that ORMs send

-- group: `INSERT` and `REPLACE` without a column list, on a table with invisible columns
-- case: the second value is no key
-- on: mariadb
-- expect: protected, insert
INSERT INTO hidden_first VALUES (3, 2, 5)
-- case: a row is replaced
-- on: mariadb
-- expect: protected, replace
REPLACE INTO hidden_first VALUES (1, 2, 5)
-- case: an upsert
-- on: mariadb
-- expect: protected, insert
INSERT INTO hidden_first VALUES (1, 2, 5), (7, 1, 1) ON DUPLICATE KEY UPDATE n = 9
-- case: rows of a query
-- on: mariadb
-- expect: protected, insert
INSERT INTO hidden_first SELECT id, n, n FROM src
-- case: rows of a query replace others
-- on: mariadb
-- expect: protected, replace
REPLACE INTO hidden_first SELECT n, id, id FROM src
-- case: SET names the invisible column
-- on: mariadb
-- expect: protected, replace
REPLACE INTO hidden_first SET note = 2, id = 1, n = 8
-- case: RETURNING * leaves it out
-- on: mariadb
-- expect: protected, insert
-- except: mysql
INSERT INTO hidden_first VALUES (3, 2, 5) RETURNING *

-- group: Upserts of rows with generated keys
-- case: new children
-- on: mariadb
-- expect: protected, insert
INSERT INTO `sharded` (`tenant`,`n`) VALUES (7,1),(7,2) ON DUPLICATE KEY UPDATE `n`=VALUES(`n`)
-- case: new children return their keys
-- on: mariadb
-- expect: protected, insert
-- except: mysql
INSERT INTO `sharded` (`tenant`,`n`) VALUES (7,1),(7,2) ON DUPLICATE KEY UPDATE `n`=VALUES(`n`) RETURNING `id`
-- case: old and new children
-- on: mariadb
-- expect: protected, insert
INSERT INTO item (id, n) VALUES (2, 7), (DEFAULT, 8), (3, 3), (DEFAULT, 9) ON DUPLICATE KEY UPDATE n = VALUES(n)
-- case: some are met by another unique key
-- on: mariadb
-- expect: protected, insert
INSERT INTO item (code, n) VALUES ('a', 7), (NULL, 8), ('z', 1), ('b', 2), (NULL, 9) ON DUPLICATE KEY UPDATE n = VALUES(n)
-- case: IGNORE
-- on: mariadb
-- expect: protected, insert
INSERT IGNORE INTO item (code, n) VALUES ('a', 7), (NULL, 8), (NULL, 9)
-- case: REPLACE
-- on: mariadb
-- expect: protected, replace
REPLACE INTO item (id, n) VALUES (1, 7), (NULL, 8)
-- case: a given key moves the counter
-- on: mariadb
-- expect: refused
-- because: refused: the server did not number the new rows consecutively; insert rows with given and with generated keys by separate statements
INSERT INTO item (id, n) VALUES (NULL, 7), (100, 8), (NULL, 9) ON DUPLICATE KEY UPDATE n = VALUES(n)
-- case: a random UUID by default
-- on: postgresql
-- expect: protected, insert
-- volatile: yes
INSERT INTO doc (body) VALUES ('{}') ON CONFLICT DO NOTHING
-- case: a time-ordered UUID
-- on: postgresql18
-- expect: protected, insert
-- volatile: yes
INSERT INTO doc (uid, body) VALUES (uuidv7(), '{}') ON CONFLICT (uid) DO UPDATE SET body = excluded.body

-- group: `INSERT` with a generated part of a composite key, or a key from a deterministic function
-- case: a composite key
-- on: mariadb
-- expect: protected, insert
INSERT INTO sharded (tenant) VALUES (3), (4)
-- case: a composite key, from a query
-- on: mariadb
-- expect: protected, insert
INSERT INTO sharded (tenant) SELECT n FROM src ORDER BY id
-- case: UUID_TO_BIN
-- on: mysql
-- expect: protected, insert
-- param: text 6ccd780c-baba-1026-9564-5b8c656024db
INSERT INTO token VALUES (UUID_TO_BIN(?, TRUE), 1), (UUID_TO_BIN('00000000-0000-4000-8000-000000000001'), 2)
-- case: a literal with a character set
-- on: mariadb
-- expect: protected, insert
INSERT INTO token VALUES (_binary'0123456789abcdef', 1), (CAST('0123456789abcdeg' AS BINARY), 2)
-- case: another unique key finds the row
-- on: mysql
-- expect: protected, insert
-- volatile: yes
INSERT INTO ticket (code) VALUES ('a'), ('b')

-- group: `INSERT … SELECT` where the server has no `RETURNING`
-- docs: no
-- case: the query leaves some keys to the server
-- on: mariadb
-- expect: protected, insert
INSERT INTO item (id, n) SELECT IF(id = 12, 20, NULL), n FROM src ORDER BY id
-- case: zero asks for a key
-- on: mariadb
-- expect: protected, insert
INSERT INTO item (id, n) SELECT 0, n FROM src ORDER BY id
-- case: the next free key
-- on: mariadb
-- expect: protected, insert
INSERT INTO other SELECT max(id) + 1, 1, 1 FROM other
-- case: a union with parameters
-- on: mariadb
-- expect: protected, insert
-- param: text p
-- param: text q
INSERT INTO pair SELECT id, ?, n FROM src UNION ALL SELECT 9, ?, 1
-- case: rows that the transaction has deleted come back
-- on: mariadb
-- expect: protected, insert
-- steps: yes
BEGIN;
DELETE FROM other WHERE id < 3;
INSERT INTO other VALUES (30, 0, 0);
INSERT INTO other SELECT n, 0, 0 FROM src WHERE n < 3;
COMMIT;
-- case: random keys
-- on: mysql
-- expect: refused
-- because: refused: MySQL does not report the keys that INSERT … SELECT writes to tag, and the query gave other keys when it ran again; run the query first and insert its rows with VALUES
INSERT INTO tag SELECT left(uuid(), 20), code FROM src

-- group: Keys that differ only by case
-- docs: no
-- case: UPDATE of a composite key's rows
-- on: mariadb
-- expect: protected, update
UPDATE cased SET n = 0
-- case: a pinned UPDATE
-- on: mariadb
-- expect: protected, update
UPDATE cased SET n = 0 ORDER BY n LIMIT 5
-- case: DELETE
-- on: mariadb
-- expect: protected, delete
DELETE FROM cased WHERE n IN (SELECT id FROM other)
-- case: a locking read
-- on: mariadb
-- expect: protected, select for update
SELECT n FROM cased ORDER BY n LIMIT 5 FOR UPDATE
-- case: an upsert with computed keys
-- on: mariadb
-- expect: protected, insert
INSERT INTO cased VALUES (1, concat('a', 'B'), 5), (1, concat('A', 'b'), 6) ON DUPLICATE KEY UPDATE n = VALUES(n)
-- case: a key of one column
-- on: mariadb
-- expect: protected, update
-- steps: yes
INSERT INTO tag VALUES (concat('xY'), 'one'), (concat('Xy'), 'two');
UPDATE tag SET label = 'both' WHERE lower(code) = 'xy';

-- group: `UPDATE` over a join with unqualified columns in `SET`
-- case: the first table has the column
-- on: mariadb
-- expect: protected, update
update other o1_0 join account a1_0 on a1_0.id=o1_0.acc set x=(o1_0.x+1) where a1_0.name='ann'
-- case: the second table has it
-- on: mariadb
-- expect: protected, update
UPDATE other o JOIN account a ON a.id = o.acc SET NOTE = 'seen', a.balance = 0 WHERE o.x = 9
-- case: beside a derived table
-- on: mariadb
-- expect: protected, update
UPDATE (SELECT 1 AS one) d JOIN other ON other.id = d.one SET x = 0
-- case: columns of two tables
-- on: mariadb
-- expect: refused
-- because: refused: the statement updates several tables; use one UPDATE per table
UPDATE other o JOIN account a ON a.id = o.acc SET x = 0, note = 'seen'
-- case: both tables have it
-- on: mariadb
-- expect: refused
-- because: refused: the column n in SET is in none or in several of the joined tables; qualify it with its table's alias
UPDATE item JOIN src USING (n) SET n = 0

-- section: Syntax of recent PostgreSQL versions

-- group: Numbers with underscores, and `0x`, `0o`, `0b`
-- case: in an UPDATE
-- on: postgresql18
-- expect: protected, update
UPDATE account SET balance = 1_000.2_5 + 1_0e0_1 + .0_1 WHERE id IN (0x_1, 0b1_0, 0o0_3)
-- case: as keys
-- on: postgresql18
-- expect: protected, insert
INSERT INTO other VALUES (1_000, 0xFF_FF, -0o17), (0b1, 1, 1) ON CONFLICT (id) DO UPDATE SET x = 1_1

-- group: SQL/JSON
-- case: IS JSON
-- on: postgresql18
-- expect: protected, update
UPDATE account SET balance = 1 WHERE note IS NOT JSON AND '{}' IS JSON OBJECT WITH UNIQUE KEYS AND '[]' IS JSON ARRAY WITHOUT UNIQUE AND '1' IS JSON SCALAR AND '1' IS JSON VALUE RETURNING note IS JSON
-- case: constructors
-- on: postgresql18
-- expect: protected, update
UPDATE account SET note = JSON_SERIALIZE(JSON_OBJECT('a' : id, 'b' VALUE JSON_ARRAY(1, NULL ABSENT ON NULL), 'c': JSON_SCALAR(name), 'd': JSON('{}' WITH UNIQUE KEYS) RETURNING jsonb) RETURNING text) WHERE id = 1
-- case: an array of a query
-- on: postgresql18
-- expect: protected, update
UPDATE account SET note = JSON_ARRAY(SELECT x FROM other ORDER BY id RETURNING text) || JSON_ARRAY(SELECT '1' FORMAT JSON RETURNING text) || JSON_ARRAY(SELECT '1' FROM other WHERE id = 1 FORMAT JSON RETURNING text) WHERE id = 1
-- case: aggregates
-- on: postgresql18
-- expect: passed
SELECT JSON_ARRAYAGG(x ORDER BY x NULL ON NULL RETURNING text) FILTER (WHERE x > 5), JSON_OBJECTAGG(id : x WITH UNIQUE RETURNING jsonb)::text FROM other
-- case: query functions
-- on: postgresql18
-- expect: protected, delete
DELETE FROM other WHERE id = JSON_VALUE(jsonb '[1,2]', '$[$i]' PASSING 1 AS i RETURNING int DEFAULT 0 ON EMPTY ERROR ON ERROR) AND JSON_EXISTS(jsonb '{"a":1}', '$.a' FALSE ON ERROR) AND JSON_QUERY(jsonb '[1]', '$[*]' WITH CONDITIONAL ARRAY WRAPPER) IS NOT NULL
-- case: JSON_TABLE in an UPDATE
-- on: postgresql18
-- expect: protected, update
-- param: text [{"id":1,"v":[50]},{"id":3,"v":[60]}]
UPDATE other SET x = j.x FROM JSON_TABLE($1::jsonb, '$[*]' AS p COLUMNS (n FOR ORDINALITY, id int PATH '$.id', NESTED PATH '$.v[*]' COLUMNS (x int PATH '$')) ERROR ON ERROR) AS j WHERE other.id = j.id
-- case: JSON_TABLE in an upsert
-- on: postgresql18
-- expect: protected, insert
INSERT INTO other SELECT * FROM JSON_TABLE(jsonb '[{"id":1},{"id":8}]', '$[*]' COLUMNS (id int, acc int, x int DEFAULT 4 ON EMPTY)) ON CONFLICT (id) DO UPDATE SET x = excluded.x

-- group: `RETURNING` with `OLD` and `NEW`
-- case: UPDATE
-- on: postgresql18
-- expect: protected, update
UPDATE other SET x = x + 1 WHERE id < 3 RETURNING old.x, new.*, new.x - old.x AS more
-- case: with other names
-- on: postgresql18
-- expect: protected, delete
DELETE FROM other WHERE id = 1 RETURNING WITH (OLD AS o, NEW AS n) o.*, n.id
-- case: an upsert
-- on: postgresql18
-- expect: protected, insert
INSERT INTO other VALUES (1, 1, 0), (9, 9, 9) ON CONFLICT (id) DO UPDATE SET x = 0 RETURNING WITH (OLD AS was) was.x, new.x
-- case: a DELETE in WITH
-- on: postgresql18
-- expect: protected, insert
WITH gone AS (DELETE FROM other WHERE id = 1 RETURNING old.id + 50, 'moved', old.x) INSERT INTO src SELECT * FROM gone
-- case: the key stands behind the old one
-- on: postgresql18
-- expect: protected, insert
WITH i AS (INSERT INTO other VALUES (9, 1, 2) RETURNING WITH (NEW AS n) old.id AS was, n.x, n.id) SELECT * FROM i
-- case: the key stands behind a star of unknown width
-- on: postgresql18
-- expect: refused
-- because: refused: the INSERT into other in the WITH clause has a RETURNING without the table's key; add the key to RETURNING
WITH i AS (INSERT INTO other VALUES (9, 1, 2) RETURNING old.*, id) SELECT 1 FROM i
-- case: an expression that begins with the key
-- on: postgresql
-- expect: protected, insert
WITH i AS (INSERT INTO tag VALUES ('new', 'x') RETURNING code IS NULL AS missing, code) SELECT * FROM i

-- group: Other expressions and clauses of PostgreSQL 14 to 18
-- case: AT LOCAL, SYSTEM_USER and ANY_VALUE
-- on: postgresql18
-- expect: protected, update
UPDATE other SET x = (SELECT any_value(n) FROM src WHERE id = 13) WHERE now() AT LOCAL IS NOT NULL AND SYSTEM_USER IS DISTINCT FROM 'nobody'
-- case: a subquery without an alias
-- on: postgresql18
-- expect: protected, update
UPDATE other SET x = 0 FROM (SELECT 1 AS one), (VALUES (2)) WHERE id = one
-- case: new functions
-- on: postgresql18
-- expect: protected, update
UPDATE account SET note = casefold(name) || uuid_extract_version(uuidv7()) || crc32('a') || array_reverse(array_sort(ARRAY[2, 1]))::text || to_bin(random(1, 1)) WHERE id = (array_sample(ARRAY[1], 1))[1] AND pg_input_is_valid('1', 'int')
-- case: uuidv7 as a key
-- on: postgresql18
-- expect: protected, insert
-- volatile: yes
INSERT INTO doc (uid, body) VALUES (uuidv7(), '{}'), (uuidv4(), '[]')
-- case: SEARCH and CYCLE
-- on: postgresql
-- expect: protected, delete
WITH RECURSIVE r (id) AS (SELECT 1 UNION ALL SELECT id % 2 + 1 FROM r) SEARCH DEPTH FIRST BY id SET place CYCLE id SET seen TO 'y' DEFAULT 'n' USING path DELETE FROM other WHERE id IN (SELECT id FROM r)
-- case: normal forms, SESSION_USER and COLLATION FOR
-- on: postgresql
-- expect: protected, update
UPDATE account SET note = COLLATION FOR (name) WHERE name IS NFKC NORMALIZED AND SESSION_USER <> ''
-- case: grouping sets and ROWS FROM
-- on: postgresql
-- expect: protected, insert
INSERT INTO other SELECT 10 * i, a, count(*) FROM ROWS FROM (generate_series(1, 2)) WITH ORDINALITY AS r (a, i) GROUP BY DISTINCT i, GROUPING SETS ((a))
-- case: bare labels, qualified operators and NATIONAL CHARACTER
-- on: postgresql
-- expect: protected, update
UPDATE account SET note = national character 'a' || 'b'::national char varying(3) WHERE id = (SELECT OPERATOR(pg_catalog.-) (-id) analyze FROM other ORDER BY id USING OPERATOR(pg_catalog.>) LIMIT 1) AND EXISTS (SELECT WHERE true)
-- case: VALUES begins a query
-- on: postgresql
-- expect: protected, insert
INSERT INTO other (id) VALUES (7), (1) UNION SELECT 8 ORDER BY 1 DESC LIMIT 2 ON CONFLICT DO NOTHING

-- group: `MERGE`
-- case: before version 17
-- on: postgresql
-- expect: refused, merge
-- expect: postgresql18: protected
-- because: refused: before version 17, PostgreSQL does not report the rows that MERGE writes; use INSERT with ON CONFLICT, or UPDATE and INSERT
MERGE INTO account a USING other o ON o.id = a.id WHEN MATCHED THEN UPDATE SET note = 'm'
-- case: every action
-- on: postgresql18
-- expect: protected, merge
MERGE INTO item AS t USING src s ON t.n = s.n WHEN MATCHED AND s.n = 1 THEN DELETE WHEN MATCHED THEN UPDATE SET code = s.code WHEN NOT MATCHED BY TARGET THEN INSERT (code, n) VALUES ('new', s.n) WHEN NOT MATCHED BY SOURCE AND t.id > 5 THEN DO NOTHING
-- case: rows that the source does not have, with RETURNING
-- on: postgresql18
-- expect: protected, merge
MERGE INTO other USING (VALUES (1)) v (n) ON other.id = v.n WHEN NOT MATCHED BY SOURCE AND acc = 1 THEN UPDATE SET x = 0 WHEN NOT MATCHED BY SOURCE THEN DELETE RETURNING merge_action(), old.id, *
-- case: parameters and WITH
-- on: postgresql18
-- expect: protected, merge
-- param: int 2
-- param: int 40
-- param: int 1
WITH s AS (SELECT $1::int AS id, $2::int AS x) MERGE INTO other t USING s JOIN account a ON a.id = 1 ON t.id = s.id WHEN MATCHED THEN UPDATE SET x = s.x + $3 WHEN NOT MATCHED THEN INSERT VALUES (s.id, a.id, s.x)
-- case: no row
-- on: postgresql18
-- expect: protected, merge
-- nothing: yes
MERGE INTO other USING src ON other.id = src.id WHEN MATCHED THEN DELETE
-- case: a partitioned table
-- on: postgresql18
-- expect: protected, merge
MERGE INTO measure m USING (SELECT id, day FROM measure UNION ALL SELECT 77, date '2026-03-03') s ON (m.id, m.day) = (s.id, s.day) WHEN MATCHED THEN UPDATE SET v = -1 WHEN NOT MATCHED THEN INSERT VALUES (s.id, s.day, 5)
-- case: it changes the key
-- on: postgresql18
-- expect: refused
-- because: refused: the statement changes the key column id; delete the row and insert a new one
MERGE INTO other USING src ON other.id = src.n WHEN MATCHED THEN UPDATE SET id = src.id
-- case: it deletes and inserts one key
-- on: postgresql18
-- expect: refused
-- because: refused: the statement writes two rows with the same key; use separate statements
MERGE INTO other USING (VALUES (1, 1), (1, -1)) v (id, n) ON other.id = v.n WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT VALUES (v.id, 0, 0)
-- case: inside WITH
-- on: postgresql18
-- expect: refused
-- because: refused, cannot be undone: MERGE is not protected inside WITH: run it as a separate statement
WITH m AS (MERGE INTO other USING src ON other.id = src.n WHEN MATCHED THEN DELETE RETURNING other.id) SELECT * FROM m
