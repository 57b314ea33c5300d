-- Phase one: a local transaction joins a global one, its changes are recorded, and it is sealed.
--
-- Two settings last as long as the local transaction, and follow its savepoints:
--   treaty.xid     the global transaction
--   treaty.branch  '', 'written', 'sealed', or 'undoing' in a rollback

-- An image must not depend on the session's settings.
CREATE OR REPLACE FUNCTION treaty_at.image(value record) RETURNS text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET DateStyle = 'ISO, YMD' SET IntervalStyle = postgres SET TimeZone = UTC
SET extra_float_digits = 3 SET bytea_output = hex SET lc_monetary = 'C' SET quote_all_identifiers = off AS $$
BEGIN
  RETURN format('%s', value); -- a cast could be the application's function
END $$;

-- Stores one change with its locks. It has the settings of image(), to pay for them only once.
CREATE OR REPLACE FUNCTION treaty_at.record(me text, rel regclass, op text, place tid, row_lock bigint, holds bigint[],
                                            old_row record, new_row record, old_columns record, new_columns record)
RETURNS void LANGUAGE plpgsql
SET DateStyle = 'ISO, YMD' SET IntervalStyle = postgres SET TimeZone = UTC
SET extra_float_digits = 3 SET bytea_output = hex SET lc_monetary = 'C' SET quote_all_identifiers = off AS $$
DECLARE
  branch text := coalesce(current_setting('treaty.branch', true), '');
  old_key text := CASE WHEN op <> 'INSERT' THEN nullif(format('%s', old_columns), '()') END;
  new_key text := CASE WHEN op <> 'DELETE' THEN nullif(format('%s', new_columns), '()') END;
  hold bigint;
BEGIN
  IF branch = 'sealed' THEN
    RAISE 'refused: % was written after the branch of % was registered, as by a cursor WITH HOLD; write before the COMMIT',
      rel, me USING ERRCODE = 'feature_not_supported';
  ELSIF branch = '' THEN
    branch := set_config('treaty.branch', 'written', true);
  END IF;
  INSERT INTO treaty_at.change
  VALUES (me, pg_current_xact_id(), clock_timestamp(), rel, row_lock, old_key, new_key,
          CASE WHEN op <> 'INSERT' THEN format('%s', old_row) END,
          CASE WHEN op <> 'DELETE' THEN format('%s', new_row) END, place);
  FOREACH hold IN ARRAY holds LOOP
    CONTINUE WHEN hold IS NULL OR branch = 'undoing';
    INSERT INTO treaty_at.change VALUES (me, pg_current_xact_id(), clock_timestamp(), rel, hold, old_key, new_key);
    IF hold & 1 = 1 THEN
      PERFORM treaty_at.add_claim(me, hold);
    END IF;
  END LOOP;
END $$;

-- Refuses a local transaction that may have written something without images. A writer keeps its
-- table lock until it ends, so no trigger can have been off in the meantime.
CREATE OR REPLACE FUNCTION treaty_at.check_coverage() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  missed record;
BEGIN
  -- Only a write to a foreign table needs no transaction id.
  IF pg_current_xact_id_if_assigned() IS NULL AND NOT EXISTS (SELECT FROM pg_foreign_table) THEN
    RETURN;
  END IF;
  IF NOT treaty_at.watches_ddl() THEN
    RAISE 'refused: the event triggers of capture are missing or disabled; run "treaty at install" again'
      USING ERRCODE = 'feature_not_supported';
  END IF;
  FOR missed IN
    SELECT c.oid::regclass AS rel, c.relkind, c.relisshared
    FROM pg_lock_status() l,
         LATERAL (SELECT * FROM pg_class
                  WHERE oid = CASE WHEN l.classid = 'pg_largeobject'::regclass AND l.locktype = 'object'
                                   THEN l.classid ELSE l.relation END OFFSET 0) c
    WHERE l.pid = pg_backend_pid() AND l.mode IN ('RowExclusiveLock', 'AccessExclusiveLock')
      AND c.relkind IN ('r', 'f') AND c.relpersistence <> 't' AND c.relnamespace <> 'treaty_at'::regnamespace
      AND (c.relnamespace <> 'pg_catalog'::regnamespace OR c.relisshared OR c.relname = 'pg_largeobject')
      AND c.oid <> 'pg_shdepend'::regclass AND NOT treaty_at.is_captured(c.oid)
  LOOP
    CONTINUE WHEN treaty_at.treatment(missed.rel) = 'excluded';
    RAISE 'refused: %', CASE
      WHEN missed.rel = 'pg_largeobject'::regclass THEN
        'a change to a large object cannot be undone; make it outside the global transaction, or use bytea'
      WHEN missed.relisshared THEN
        'a change to a role or database cannot be undone; make it outside the global transaction'
      WHEN missed.relkind = 'f' THEN
        format('a write to the foreign table %s cannot be undone; write to its own database in the global transaction', missed.rel)
      WHEN treaty_at.treatment(missed.rel) IN ('internal', 'undo log') THEN
        format('%s is one of Treaty''s own tables; work behind a barrier must not join a global transaction', missed.rel)
      ELSE
        format('capture does not cover the table %s, so its write cannot be undone; "treaty at check" says why', missed.rel)
      END USING ERRCODE = 'feature_not_supported';
  END LOOP;
END $$;

-- Puts the open local transaction into a global one, or with '' into none.
CREATE OR REPLACE FUNCTION treaty_at.enter(xid text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  joined text := coalesce(current_setting('treaty.xid', true), '');
BEGIN
  IF joined NOT IN ('', xid) THEN
    IF current_setting('treaty.branch', true) <> '' THEN
      RAISE 'refused: the open local transaction has written in the global transaction %; commit or roll it back first',
        joined USING ERRCODE = 'invalid_transaction_state';
    END IF;
    PERFORM treaty_at.check_coverage();
  END IF;
  joined := set_config('treaty.xid', xid, true);
  IF xid <> '' THEN
    PERFORM pg_advisory_xact_lock_shared(7090, hashtext(xid));
  END IF;
END $$;

-- The last statement before the COMMIT. If it returns rows, the agent must register a branch
-- before it commits. A row with a verb counts changes; one with a key names a changed row.
CREATE OR REPLACE FUNCTION treaty_at.close_branch(me text, rows_max bigint, keys_max bigint, sealed boolean)
RETURNS TABLE (schema_name text, table_name text, verb text, row_count bigint, key text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
  coordinator text := rtrim(me, '0123456789');
  n_rows bigint;
  n_bytes bigint;
  tables regclass[];
  stranger text;
BEGIN
  IF current_setting('treaty.xid', true) IS DISTINCT FROM me THEN
    RAISE 'refused: treaty.xid was changed or reset in a local transaction of %, so a write may have escaped; leave that setting alone',
      me USING ERRCODE = 'feature_not_supported';
  END IF;
  PERFORM treaty_at.check_coverage(), set_config('treaty.branch', 'sealed', true);
  SELECT count(*), sum(coalesce(octet_length(c.old_image), 0) + coalesce(octet_length(c.new_image), 0)), array_agg(DISTINCT c.rel)
  INTO n_rows, n_bytes, tables FROM treaty_at.change c
  WHERE c.xid = me AND c.local_xact = pg_current_xact_id_if_assigned() AND num_nonnulls(c.old_image, c.new_image) > 0;
  IF n_rows = 0 THEN
    RETURN;
  END IF;

  IF NOT (treaty_at.mode() = 'on' OR treaty_at.mode() = 'stopping'
          AND (clock_timestamp() < (treaty_at.settings() ->> 'since')::timestamptz
               OR EXISTS (SELECT FROM treaty_at.branch b WHERE b.xid = me))) THEN
    RAISE 'capture is being uninstalled, so the local transaction of % is rolled back; try again', me USING ERRCODE = '40001';
  END IF;
  IF n_rows > rows_max THEN
    RAISE 'refused: the local transaction of % has changed % rows, and rows_max is %; split it, or raise rows_max',
      me, n_rows, rows_max USING ERRCODE = 'program_limit_exceeded';
  END IF;
  -- A rollback holds all images in arrays, which the server limits to 1 GB.
  IF n_bytes + (SELECT coalesce(sum(b.image_bytes), 0) FROM treaty_at.branch b WHERE b.xid = me) > 256 * 1024 * 1024 THEN
    RAISE 'refused: the images of % would exceed 256 MiB in this database; split the global transaction', me
      USING ERRCODE = 'program_limit_exceeded';
  END IF;
  stranger := coalesce((SELECT b.xid FROM treaty_at.branch b WHERE b.xid < coordinator LIMIT 1),
                       (SELECT b.xid FROM treaty_at.branch b WHERE b.xid > coordinator || ':' LIMIT 1));
  IF stranger IS NOT NULL THEN
    RAISE 'refused: this database belongs to the coordinator of %, which has undecided rows here; let it finish, or on a copy run "treaty database rename"',
      stranger USING ERRCODE = 'insufficient_privilege';
  END IF;

  PERFORM pg_advisory_xact_lock_shared(7092, hashtext(me));
  PERFORM treaty_at.add_claim(me, rel::bigint * 2 + 1) FROM unnest(tables) rel;
  INSERT INTO treaty_at.branch VALUES (me, pg_current_xact_id(), n_bytes, sealed);
  RETURN QUERY
    WITH written AS (
      SELECT * FROM treaty_at.change c
      WHERE c.xid = me AND c.local_xact = pg_current_xact_id() AND num_nonnulls(c.old_image, c.new_image) > 0
    ), named AS MATERIALIZED (
      -- A key is a value too, so a caller that may not read it gets a hash.
      SELECT rel, n.nspname::text, t.relname::text,
             treaty_at.may_run_phase_two()
             OR has_table_privilege(treaty_at.caller(), t.oid, 'SELECT') AND NOT t.relrowsecurity AS readable
      FROM unnest(tables) rel,
           LATERAL (SELECT * FROM pg_class WHERE oid = coalesce(pg_partition_root(rel), rel) OFFSET 0) t,
           LATERAL (SELECT * FROM pg_namespace WHERE oid = t.relnamespace OFFSET 0) n
    )
    (SELECT nspname, relname, CASE WHEN old_image IS NULL THEN 'INSERT' WHEN new_image IS NULL THEN 'DELETE' ELSE 'UPDATE' END,
            count(*), NULL
     FROM written JOIN named USING (rel) GROUP BY 1, 2, 3 ORDER BY min(changed))
    UNION ALL
    (SELECT nspname, relname, NULL, NULL,
            coalesce(CASE WHEN readable THEN coalesce(new_key, old_key) END,
                     '(' || left(md5(coalesce(new_image, old_image)), 16) || ')')
     FROM written JOIN named USING (rel) LIMIT keys_max);
END $$;
