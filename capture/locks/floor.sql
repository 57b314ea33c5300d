-- Lets a search by table skip the rows of treaty_at.change that phase two has deleted. Vacuum cannot
-- remove them while any old snapshot exists, such as a dump's. README.md has the argument.
DO $$
BEGIN
  IF pg_catalog.to_regclass('treaty_at.floor') IS NULL THEN
    -- The local transactions that can have rows in treaty_at.change. A row without `since` voids the
    -- floor. It is unlogged, because a crash can bring back the rows of an unflushed release.
    CREATE UNLOGGED TABLE treaty_at.floor (
      since bigint, -- all from this one on,
      running bigint[], -- the older ones that had not ended,
      holding jsonb, -- and for each table's oid, the older ones that had rows
      -- These three tell a row that a restore has copied or left behind.
      writer xid,
      started timestamptz,
      change oid,
      epoch bigint -- see treaty_at.epoch()
    );
    CREATE INDEX ON treaty_at.floor (since);
  END IF;
END $$;

-- The two keys of the index change_table_idx. They are expressions, so that the planner uses this
-- index for no other search, and no other index for this one, whatever the table's statistics say.
CREATE OR REPLACE FUNCTION treaty_at.table_key(rel oid) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$ SELECT rel::bigint $$;

CREATE OR REPLACE FUNCTION treaty_at.xact_key(local_xact xid8) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$ SELECT local_xact::text::bigint $$;

-- The floor, unless there is none that counts. With enable_seqscan off, the scan ends at the newest
-- row, before the dead ones.
-- native/rivals.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.current_floor()
RETURNS TABLE (since bigint, running bigint[], holding jsonb, writer xid, epoch bigint)
LANGUAGE sql STABLE AS $$
  SELECT since, running, holding, writer, epoch
  FROM (SELECT *, xmin AS inserter FROM treaty_at.floor ORDER BY since DESC LIMIT 1) newest
  WHERE writer = inserter AND started = pg_catalog.pg_postmaster_start_time()
    AND change = 'treaty_at.change'::pg_catalog.regclass
$$;

-- Replaces the floor. The caller has listing_lock(). It is one statement, so that one snapshot gives
-- the rows, the running transactions, and the voiding rows that it deletes.
-- native/rivals.c reads the row in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.raise_floor(new_epoch bigint) RETURNS void
LANGUAGE plpgsql SET jit = off AS $$
BEGIN
  WITH outdated AS (DELETE FROM treaty_at.floor)
  INSERT INTO treaty_at.floor (since, running, holding, writer, started, change, epoch)
  SELECT treaty_at.xact_key(pg_snapshot_xmax(seen)),
         ARRAY(SELECT treaty_at.xact_key(pg_snapshot_xip(seen))),
         (SELECT jsonb_object_agg(rel, xacts::text) FROM (
            SELECT rel::oid, array_agg(DISTINCT local_xact ORDER BY local_xact) AS xacts FROM treaty_at.change
            WHERE pg_visible_in_snapshot(local_xact, seen) GROUP BY 1) held),
         pg_current_xact_id()::xid, pg_postmaster_start_time(), 'treaty_at.change'::regclass, new_epoch
  FROM pg_current_snapshot() seen
  -- A full restore creates this trigger after it has loaded the rows.
  WHERE EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'treaty_at.change'::regclass
                  AND tgname = 'restored' AND tgenabled = 'A');
END $$;

-- A restored or replicated change names another local transaction than the one that inserts it.
CREATE OR REPLACE FUNCTION treaty_at.on_restored_change() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('treaty.voided_floor', true) IS DISTINCT FROM 'true' THEN
    INSERT INTO treaty_at.floor DEFAULT VALUES;
    PERFORM set_config('treaty.voided_floor', 'true', true);
  END IF;
  RETURN NULL;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.watch_restores() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  PERFORM treaty_at.ensure_trigger('treaty_at.change', 'restored', 'AFTER INSERT',
    'ROW WHEN (NEW.local_xact <> pg_current_xact_id())', 'treaty_at.on_restored_change');
END $$;

-- All of a table's changes. The planner inlines this and the next function.
CREATE OR REPLACE FUNCTION treaty_at.changes_in(target oid)
RETURNS TABLE (xid text, rel regclass, lock bigint, new_key text, old_image text, new_image text,
               place tid) LANGUAGE sql STABLE AS $$
  SELECT c.* FROM (
    SELECT pg_catalog.unnest(xacts), xacts[1] FROM (
      SELECT coalesce((SELECT f.since || f.running || (f.holding ->> target::text)::bigint[]
                       FROM treaty_at.current_floor() f), '{0}') OFFSET 0) f (xacts)
  ) open (xact, since), LATERAL (
    SELECT xid, rel, lock, new_key, old_image, new_image, place FROM treaty_at.change
    WHERE treaty_at.table_key(rel) = treaty_at.table_key(target)
      AND treaty_at.xact_key(local_xact)
          BETWEEN xact AND CASE xact WHEN since THEN 9223372036854775807 ELSE xact END
    -- The newest rows are the likeliest to be alive.
    ORDER BY treaty_at.xact_key(local_xact) DESC) c
$$;

-- No local transaction before this one has a change in the table. Both arrays are sorted.
-- native/rivals.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.oldest_xact(target oid) RETURNS SETOF xid8 LANGUAGE sql STABLE AS $$
  SELECT coalesce((
    SELECT least(f.since, f.running[1], pg_catalog.btrim(pg_catalog.split_part(f.holding ->> target::text, ',', 1), '{}')::bigint)
    FROM treaty_at.current_floor() f), 0)::text::xid8
$$;

-- A global transaction's changes. The OFFSET keeps a further condition from choosing another index.
CREATE OR REPLACE FUNCTION treaty_at.changes_by(holder text)
RETURNS TABLE (rel regclass, changed timestamptz, lock bigint, old_image text, new_image text,
               place tid) LANGUAGE sql STABLE AS $$
  SELECT rel, changed, lock, old_image, new_image, place FROM treaty_at.change WHERE xid = holder
  OFFSET 0
$$;
