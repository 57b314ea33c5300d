-- Two conditions that a program adds to its own query. Their cost makes the planner test them last.

-- A query for the lock of the row $1, which has this type.
CREATE OR REPLACE FUNCTION treaty_at.row_lock_query(row_type regtype, OUT rel regclass, OUT query text)
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  SELECT c.oid INTO rel FROM pg_type t JOIN pg_class c ON c.oid = t.typrelid
  WHERE t.oid = row_type
    AND (c.relkind = 'p'
         OR c.relkind = 'r' AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid));
  IF rel IS NULL THEN
    RAISE 'treaty_at.wait() and is_free() need the row of a table without child tables, and got a %;'
      ' pass the table''s alias', row_type USING ERRCODE = 'invalid_parameter_value';
  END IF;
  query := format('SELECT %s FROM (SELECT ($1).*) OLD', treaty_at.row_lock_sql(rel, 'OLD'));
END $$;

-- For a locking read in a function or view. It waits outside global transactions too, and inside one it
-- spares the search for the locked rows:
--   SELECT … FROM account a WHERE id = 1 AND treaty_at.wait(a) FOR UPDATE
CREATE OR REPLACE FUNCTION treaty_at.wait(table_row anyelement) RETURNS boolean
LANGUAGE plpgsql STRICT SECURITY DEFINER COST 10000 SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET jit = off AS $$
DECLARE
  target record := treaty_at.row_lock_query(pg_typeof(table_row));
  need bigint;
BEGIN
  EXECUTE target.query INTO need USING table_row;
  PERFORM treaty_at.guard(treaty_at.current_xid(), target.rel, need);
  IF treaty_at.current_xid() <> '' AND NOT treaty_at.is_hooked() THEN
    PERFORM treaty_at.note_waited(target.rel, table_row);
  END IF;
  RETURN true;
END $$;

-- Whether the caller's snapshot shows another global transaction with this lock.
CREATE OR REPLACE FUNCTION treaty_at.shows_rival(need bigint) RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET jit = off AS $$
BEGIN
  RETURN EXISTS (SELECT FROM treaty_at.change WHERE lock = need AND xid <> treaty_at.own_xid());
END $$;

-- The same with a new snapshot.
CREATE OR REPLACE FUNCTION treaty_at.has_rival(need bigint) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  RETURN treaty_at.shows_rival(need);
END $$;

-- False for a row that another global transaction has changed or locked:
--   SELECT … FROM seat s WHERE buyer IS NULL AND treaty_at.is_free(s) LIMIT 1 FOR UPDATE SKIP LOCKED
--
-- The statement's own snapshot proves that the scanned version is decided, so no probe tests the scan. A new
-- snapshot spares the wait for a rival that has come since. treaty.row_lock keeps the last table's query,
-- which therefore runs with the caller's rights.
CREATE OR REPLACE FUNCTION treaty_at.is_free(table_row anyelement) RETURNS boolean
LANGUAGE plpgsql STABLE STRICT COST 10000 AS $$
DECLARE
  label text := pg_catalog.format('/* %s */ ', pg_catalog.pg_typeof(table_row)::oid);
  query text := coalesce(pg_catalog.current_setting('treaty.row_lock', true), '');
  need bigint;
BEGIN
  IF NOT pg_catalog.starts_with(query, label) THEN
    query := pg_catalog.set_config('treaty.row_lock',
      label || (treaty_at.row_lock_query(pg_catalog.pg_typeof(table_row))).query, true);
  END IF;
  EXECUTE query INTO need USING table_row;
  RETURN NOT treaty_at.shows_rival(need) AND NOT treaty_at.has_rival(need);
END $$;

-- Whether is_free() is a condition for every row of a result of read_scan().
CREATE OR REPLACE FUNCTION treaty_at.takes_only_free_rows(scan jsonb) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF strpos(scan ->> 'own', 'is_free(') = 0 THEN
    RETURN false;
  END IF;
  -- For a partition, the plan converts the row to its table's type.
  RETURN EXISTS (SELECT FROM treaty_at.conjuncts(treaty_at.as_conjunction(scan ->> 'own')) c
                 WHERE regexp_replace(c, '[(]([^()]+[.][*])[)]::[^()]+[)]$', E'\\1)')
                       = format('treaty_at.is_free(%I.*)', scan ->> 'alias'));
END $$;
