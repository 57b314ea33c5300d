-- Phase one: a local transaction joins a global one, its changes are recorded, and it is sealed.
--
-- Two settings last as long as the local transaction, and follow its savepoints:
--   treaty.xid     the global transaction
--   treaty.branch  '', 'written', 'sealed', or 'undoing' in a rollback
--
-- Every write runs this code. PL/pgSQL evaluates a condition or an assignment several times faster
-- than a query or a PERFORM, so there are few of those.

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
RETURNS boolean LANGUAGE plpgsql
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
  END IF;
  INSERT INTO treaty_at.change
  VALUES (me, pg_current_xact_id(), clock_timestamp(), rel, row_lock, old_key, new_key,
          CASE WHEN op <> 'INSERT' THEN format('%s', old_row) END,
          CASE WHEN op <> 'DELETE' THEN format('%s', new_row) END, place);
  IF branch = '' THEN
    -- After the INSERT; see treaty_at.drain_blockers().
    IF treaty_at.settings() ->> 'drains' IS NOT NULL THEN
      PERFORM treaty_at.check_pause(me);
    END IF;
    branch := set_config('treaty.branch', 'written', true);
  END IF;
  FOREACH hold IN ARRAY CASE WHEN holds IS NULL OR branch = 'undoing' THEN '{}' ELSE array_remove(holds, NULL) END LOOP
    INSERT INTO treaty_at.change VALUES (me, pg_current_xact_id(), clock_timestamp(), rel, hold, old_key, new_key);
    IF hold & 1 = 1 THEN
      PERFORM treaty_at.add_claim(me, hold);
    END IF;
  END LOOP;
  RETURN true;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.has_written() RETURNS boolean LANGUAGE sql AS $$
  SELECT coalesce(pg_catalog.current_setting('treaty.branch', true) OPERATOR(pg_catalog.<>) '', false)
$$;

-- Puts the open local transaction into a global one, or with '' into none.
CREATE OR REPLACE FUNCTION treaty_at.enter(xid text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  joined text := pg_catalog.current_setting('treaty.xid', true);
BEGIN
  IF joined NOT IN ('', xid) THEN
    IF treaty_at.has_written() THEN
      RAISE 'refused: the open local transaction has written in the global transaction %; commit or roll it back first',
        joined USING ERRCODE = 'invalid_transaction_state';
    END IF;
    PERFORM treaty_at.check_locked_tables();
  END IF;
  -- Before any statement, which could queue behind a migration's lock or deadlock with it.
  IF treaty_at.settings() ->> 'drains' IS NOT NULL AND xid <> '' THEN
    PERFORM treaty_at.check_pause(xid);
  END IF;
  joined := pg_catalog.set_config('treaty.xid', xid, true)
            || CASE xid WHEN '' THEN '' ELSE pg_catalog.pg_advisory_xact_lock_shared(7090, pg_catalog.hashtext(xid))::text END;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.may_read(rel regclass) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN has_table_privilege(treaty_at.caller(), rel, 'SELECT') AND NOT (SELECT relrowsecurity FROM pg_class WHERE oid = rel);
END $$;

-- Refuses a branch for its size or its moment.
CREATE OR REPLACE FUNCTION treaty_at.check_branch(me text, n_rows bigint, rows_max bigint, n_bytes bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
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
END $$;

CREATE OR REPLACE FUNCTION treaty_at.own_changes(me text)
RETURNS TABLE (rel regclass, verb text, key text, image text, bytes int) LANGUAGE sql STABLE AS $$
  SELECT c.rel, CASE WHEN c.old_image IS NULL THEN 'INSERT' WHEN c.new_image IS NULL THEN 'DELETE' ELSE 'UPDATE' END,
         coalesce(c.new_key, c.old_key), coalesce(c.new_image, c.old_image),
         coalesce(octet_length(c.old_image), 0) + coalesce(octet_length(c.new_image), 0)
  FROM treaty_at.change c
  WHERE c.xid = me AND c.local_xact = pg_current_xact_id_if_assigned() AND num_nonnulls(c.old_image, c.new_image) > 0
  ORDER BY c.changed
$$;

-- The schema and name of a table, or of its partition root.
CREATE OR REPLACE FUNCTION treaty_at.names_of(rel regclass) RETURNS text[] LANGUAGE sql STABLE AS $$
  SELECT (pg_catalog.pg_identify_object_as_address('pg_catalog.pg_class'::regclass, coalesce(pg_catalog.pg_partition_root(rel), rel), 0)).object_names
$$;

CREATE OR REPLACE FUNCTION treaty_at.take_seal_lock(me text, shared boolean) RETURNS void LANGUAGE sql AS $$
  SELECT CASE WHEN shared THEN pg_catalog.pg_advisory_xact_lock_shared(7092, pg_catalog.hashtext(me))
              ELSE pg_catalog.pg_advisory_xact_lock(7092, pg_catalog.hashtext(me)) END
$$;

CREATE OR REPLACE FUNCTION treaty_at.take_seal_lock_soon(me text, shared boolean) RETURNS boolean
LANGUAGE plpgsql SET lock_timeout = '20ms' AS $$
BEGIN
  PERFORM treaty_at.take_seal_lock(me, shared);
  RETURN true;
EXCEPTION WHEN lock_not_available THEN
  RETURN false;
END $$;

-- For a seal (`shared`) or phase two that has found the lock taken. Any role can take an advisory
-- lock, but one that cannot write has no branch to wait for. If only such roles are in the way, a
-- lock on treaty_at.overruled takes its place. Phase two always has a lock there that conflicts.
CREATE OR REPLACE FUNCTION treaty_at.await_seal_lock(me text, shared boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  has_bystander boolean;
  has_writer boolean;
BEGIN
  IF treaty_at.take_seal_lock_soon(me, shared) THEN
    RETURN;
  END IF;
  WITH lock AS (SELECT * FROM pg_lock_status() WHERE pid IS DISTINCT FROM pg_backend_pid()),
  rival AS (
    SELECT l.granted AND (l.mode = 'ExclusiveLock' OR NOT shared) AS conflicts,
           l.pid IN (SELECT pid FROM lock WHERE relation = 'treaty_at.change'::regclass AND mode = 'RowExclusiveLock')
           OR a.usesysid IS NULL OR treaty_at.may_write(a.usesysid) AS writes
    FROM lock l LEFT JOIN pg_stat_activity a USING (pid)
    WHERE (l.locktype, l.classid, l.objid, l.objsubid) = ('advisory', 7092, hashtext(me)::oid, 2)
      AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database()))
  SELECT bool_or(NOT writes), bool_or(writes AND conflicts) INTO has_bystander, has_writer FROM rival;

  IF has_bystander IS NOT TRUE THEN
    PERFORM treaty_at.take_seal_lock(me, shared);
  ELSIF has_writer THEN
    RAISE 'another local transaction of % has not ended; try again', me USING ERRCODE = 'lock_not_available';
  ELSIF shared THEN
    LOCK TABLE treaty_at.overruled IN SHARE MODE;
  ELSE
    LOCK TABLE treaty_at.overruled IN EXCLUSIVE MODE;
  END IF;
END $$;

-- The last statement before the COMMIT. If it returns rows, the caller must register a branch
-- before it commits. The first `keys_max` changes get a row each, and the rest are counted.
CREATE OR REPLACE FUNCTION treaty_at.close_branch(me text, rows_max bigint, keys_max bigint, sealed boolean)
RETURNS TABLE (schema_name text, table_name text, verb text, row_count bigint, key text)
LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  c record;
  n_rows bigint := 0;
  n_bytes bigint := 0;
  tables regclass[];
  names text[];
  readable boolean;
BEGIN
  IF current_setting('treaty.xid', true) IS DISTINCT FROM me THEN
    RAISE 'refused: treaty.xid was changed or reset in a local transaction of %, so a write may have escaped; leave that setting alone',
      me USING ERRCODE = 'feature_not_supported';
  ELSIF treaty_at.may_have_escaped() THEN
    PERFORM treaty_at.check_locked_tables();
  END IF;
  key := set_config('treaty.branch', 'sealed', true);

  FOR c IN SELECT * FROM treaty_at.own_changes(me) LOOP
    EXIT WHEN n_rows = keys_max;
    IF c.rel IS DISTINCT FROM tables[1] THEN
      tables := c.rel || array_remove(tables, c.rel);
      names := treaty_at.names_of(c.rel);
      schema_name := names[1];
      table_name := names[2];
      readable := treaty_at.may_run_phase_two() OR treaty_at.may_read(coalesce(pg_partition_root(c.rel), c.rel));
    END IF;
    -- A key is a value too, so a caller that may not read it gets a hash.
    key := coalesce(CASE WHEN readable THEN c.key END, '(' || left(md5(c.image), 16) || ')');
    verb := c.verb;
    row_count := 1;
    RETURN NEXT;
    n_rows := n_rows + 1;
    n_bytes := n_bytes + c.bytes;
  END LOOP;
  IF NOT FOUND THEN
    RETURN;
  ELSIF n_rows = keys_max THEN
    key := NULL;
    FOR c IN SELECT r.rel, treaty_at.names_of(r.rel) AS names, r.verb, count(*) AS n, sum(r.bytes) AS bytes
             FROM (SELECT o.rel, o.verb, o.bytes FROM treaty_at.own_changes(me) o OFFSET keys_max) r GROUP BY r.rel, r.verb LOOP
      SELECT c.names[1], c.names[2], c.verb, c.n, n_rows + c.n, n_bytes + c.bytes, tables || c.rel
      INTO schema_name, table_name, verb, row_count, n_rows, n_bytes, tables;
      RETURN NEXT;
    END LOOP;
  END IF;

  -- Small branches cannot add up to what a rollback cannot hold.
  IF n_rows > rows_max OR n_bytes > 2048 OR treaty_at.settings() ->> 'mode' <> 'on' THEN
    PERFORM treaty_at.check_branch(me, n_rows, rows_max, n_bytes);
  END IF;
  INSERT INTO treaty_at.branch VALUES (me, pg_current_xact_id(), n_bytes, sealed, tables);
  IF NOT pg_try_advisory_xact_lock_shared(7092, hashtext(me)) THEN
    PERFORM treaty_at.await_seal_lock(me, shared => true);
  END IF;
END $$;
