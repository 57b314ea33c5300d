-- section: Several statements
-- group: Transaction control in a multi-statement string
-- docs: no
-- case: BEGIN behind a write
-- except: sqlite
-- proxy: protected
-- expect: refused
-- because: refused: a transaction begins or ends in the middle of a multi-statement string; send BEGIN, COMMIT and ROLLBACK alone, or BEGIN first and COMMIT last
UPDATE account SET note = 'x' WHERE id = 1; BEGIN; DELETE FROM pair; COMMIT
-- case: BEGIN behind a write, rolled back
-- except: sqlite
-- proxy: protected
-- expect: refused
-- because: refused: a transaction begins or ends in the middle of a multi-statement string; send BEGIN, COMMIT and ROLLBACK alone, or BEGIN first and COMMIT last
UPDATE account SET note = 'x' WHERE id = 1; BEGIN; DELETE FROM pair; ROLLBACK; UPDATE account SET note = 'y' WHERE id = 2
-- case: ROLLBACK without BEGIN
-- except: sqlite
-- proxy: protected
-- expect: refused
-- because: refused: a transaction begins or ends in the middle of a multi-statement string; send BEGIN, COMMIT and ROLLBACK alone, or BEGIN first and COMMIT last
UPDATE account SET note = 'x' WHERE id = 1; ROLLBACK; DELETE FROM pair
-- case: two transactions
-- except: sqlite
-- proxy: protected
-- expect: refused
-- because: refused: a transaction begins or ends in the middle of a multi-statement string; send BEGIN, COMMIT and ROLLBACK alone, or BEGIN first and COMMIT last
BEGIN; UPDATE account SET note = 'x' WHERE id = 1; COMMIT; BEGIN; DELETE FROM pair; SAVEPOINT s; UPDATE account SET note = 'y' WHERE id = 2; ROLLBACK TO SAVEPOINT s; COMMIT; SELECT note FROM account ORDER BY id
-- case: a failure behind COMMIT
-- except: sqlite
-- proxy: failed
-- expect: refused
-- because: refused: a transaction begins or ends in the middle of a multi-statement string; send BEGIN, COMMIT and ROLLBACK alone, or BEGIN first and COMMIT last
UPDATE account SET note = 'x' WHERE id = 1; COMMIT; DELETE FROM pair; INSERT INTO account (id, name) VALUES (1, 'twice'); UPDATE account SET note = 'y' WHERE id = 2
-- case: a failure behind BEGIN
-- except: sqlite
-- proxy: failed
-- expect: refused
-- because: refused: a transaction begins or ends in the middle of a multi-statement string; send BEGIN, COMMIT and ROLLBACK alone, or BEGIN first and COMMIT last
UPDATE account SET note = 'x' WHERE id = 1; BEGIN; DELETE FROM pair; INSERT INTO account (id, name) VALUES (1, 'twice'); COMMIT
-- case: a savepoint without BEGIN
-- except: sqlite
-- proxy: failed
-- expect: refused
-- because: refused: a transaction begins or ends in the middle of a multi-statement string; send BEGIN, COMMIT and ROLLBACK alone, or BEGIN first and COMMIT last
UPDATE account SET note = 'x' WHERE id = 1; SAVEPOINT s; DELETE FROM pair; ROLLBACK TO SAVEPOINT s

-- group: Statements in one string that each return rows to Treaty
-- docs: no
-- case: a generated key, then other writes
-- except: mysql
-- expect: protected
-- together: yes
INSERT INTO item (code) VALUES ('z') RETURNING id;
UPDATE account SET note = 'x' WHERE id = 1;
INSERT INTO item (code) VALUES ('y');
DELETE FROM pair WHERE a = 1 RETURNING a;
SELECT id, note FROM account ORDER BY id
