\set author random(1, 3)
\set delta random(-50, 50)
\if :pipeline
\startpipeline
\endif
BEGIN;
UPDATE author SET balance = balance + :delta WHERE id = :author;
SELECT balance FROM author WHERE id = :author;
INSERT INTO book (author_id, title, price) VALUES (:author, 'bench', :delta);
DELETE FROM book WHERE price > 29 AND author_id = :author;
END;
UPDATE sample SET big = big + :delta WHERE id = 1;
\if :pipeline
\endpipeline
\endif
