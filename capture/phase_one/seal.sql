-- The seal: the last step of a local transaction before its branch is registered and it commits.

CREATE OR REPLACE FUNCTION treaty_at.may_read(rel regclass) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN has_table_privilege(treaty_at.caller(), rel, 'SELECT')
     AND (SELECT NOT relrowsecurity AND has_schema_privilege(treaty_at.caller(), relnamespace, 'USAGE')
          FROM pg_class WHERE oid = rel);
END $$;

-- Refuses a branch for its size or its moment.
-- native/seal.c has these limits in C, with the same 256 MiB. Change both.
CREATE OR REPLACE FUNCTION treaty_at.check_branch(me text, n_rows bigint, rows_max bigint,
                                                  n_bytes bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  -- An uninstall admits new transactions until `since`, and then only those with a branch.
  IF NOT (treaty_at.mode() = 'on' OR treaty_at.mode() = 'stopping'
          AND (clock_timestamp() < (treaty_at.settings() ->> 'since')::timestamptz
               OR EXISTS (SELECT FROM treaty_at.branch b WHERE b.xid = me))) THEN
    RAISE 'capture is being uninstalled, so the local transaction of % is rolled back; try again',
      me USING ERRCODE = 'serialization_failure';
  END IF;
  IF treaty_at.reads_setting() <> '' THEN
    PERFORM treaty_at.reads_wait(); -- it may have been set after the join
  END IF;
  IF n_rows > rows_max THEN
    RAISE 'refused: the local transaction of % has changed % rows, and rows_max is %; split it,'
      ' or raise rows_max',
      me, n_rows, rows_max USING ERRCODE = 'program_limit_exceeded';
  END IF;
  -- A rollback holds all images in arrays, which the server limits to 1 GB.
  IF n_bytes + (SELECT coalesce(sum(b.image_bytes), 0) FROM treaty_at.branch b
                WHERE b.xid = me) > 256 * 1024 * 1024 THEN
    RAISE 'refused: the images of % would exceed 256 MiB in this database;'
      ' split the global transaction', me
      USING ERRCODE = 'program_limit_exceeded';
  END IF;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.own_changes(me text)
RETURNS TABLE (rel regclass, verb text, key text, image text, bytes int) LANGUAGE sql STABLE AS $$
  SELECT c.rel,
         CASE WHEN c.old_image IS NULL THEN 'INSERT'
              WHEN c.new_image IS NULL THEN 'DELETE' ELSE 'UPDATE' END,
         coalesce(c.new_key, c.old_key), coalesce(c.new_image, c.old_image),
         coalesce(octet_length(c.old_image), 0) + coalesce(octet_length(c.new_image), 0)
  FROM treaty_at.change c
  WHERE c.xid = me AND c.local_xact = pg_current_xact_id_if_assigned()
    AND num_nonnulls(c.old_image, c.new_image) > 0
  ORDER BY c.changed
$$;

-- The schema and name of a table, or of its partition root.
CREATE OR REPLACE FUNCTION treaty_at.names_of(rel regclass) RETURNS text[] LANGUAGE sql STABLE AS $$
  SELECT (pg_catalog.pg_identify_object_as_address('pg_catalog.pg_class'::regclass,
      coalesce(pg_catalog.pg_partition_root(rel), rel), 0)).object_names
$$;

CREATE OR REPLACE FUNCTION treaty_at.take_seal_lock(me text, shared boolean) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  IF shared THEN
    PERFORM pg_advisory_xact_lock_shared(treaty_at.seal_lock(), hashtext(me));
  ELSE
    PERFORM pg_advisory_xact_lock(treaty_at.seal_lock(), hashtext(me));
  END IF;
END $$;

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
CREATE OR REPLACE FUNCTION treaty_at.await_seal_lock(me text, shared boolean) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  has_bystander boolean;
  has_writer boolean;
  reasons record;
BEGIN
  IF treaty_at.take_seal_lock_soon(me, shared) THEN
    RETURN;
  END IF;
  WITH lock AS (SELECT * FROM pg_lock_status() WHERE pid IS DISTINCT FROM pg_backend_pid()),
  rival AS (
    SELECT l.granted AND (l.mode = 'ExclusiveLock' OR NOT shared) AS conflicts,
           l.pid IN (SELECT pid FROM lock WHERE relation = 'treaty_at.change'::regclass
                       AND mode = 'RowExclusiveLock')
           OR a.usesysid IS NULL OR treaty_at.may_write(a.usesysid) AS writes
    FROM lock l LEFT JOIN pg_stat_activity a USING (pid)
    WHERE (l.locktype, l.classid, l.objid, l.objsubid)
          = ('advisory', treaty_at.seal_lock(), hashtext(me)::oid, 2)
      AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database()))
  SELECT bool_or(NOT writes), bool_or(writes AND conflicts) INTO has_bystander, has_writer
  FROM rival;

  IF has_bystander IS NOT TRUE THEN
    -- The rollback may need a row of this late branch. A deadlock's error would make clients retry.
    WHILE shared LOOP
      reasons := treaty_at.reasons_to_give_way(me, any_session => false);
      EXIT WHEN NOT reasons.holder_rolls_back;
      IF reasons.blocks_holder THEN
        RAISE 'the global transaction % is rolling back, as after its timeout, so this local'
          ' transaction cannot commit (see "treaty tx show %")', me, me
          USING ERRCODE = 'invalid_transaction_state';
      END IF;
      EXIT WHEN treaty_at.take_seal_lock_soon(me, shared);
    END LOOP;
    PERFORM treaty_at.take_seal_lock(me, shared);
  ELSIF has_writer THEN
    RAISE 'another local transaction of % has not ended; try again', me
      USING ERRCODE = 'lock_not_available';
  ELSIF shared THEN
    LOCK TABLE treaty_at.overruled IN SHARE MODE;
  ELSE
    LOCK TABLE treaty_at.overruled IN EXCLUSIVE MODE;
  END IF;
END $$;

-- Whether the caller may see the keys of a table's rows.
-- native/seal.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.may_see_keys(rel regclass) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT has_table_privilege(treaty_at.caller(), 'treaty_at.change'::regclass, 'SELECT')
         AND (NOT pg_has_role(treaty_at.caller(), 'pg_read_all_data', 'USAGE')
              OR treaty_at.is_granted(treaty_at.caller(), 'SELECT'))
      OR treaty_at.may_read(coalesce(pg_partition_root(rel), rel))
$$;

-- The last statement before the COMMIT. If it returns rows, the caller must register a branch
-- before it commits. The first `keys_max` changes get a row each, and the rest are counted.
-- The verb is LOCK if and only if the branch has changed nothing, and only keeps locks.
-- `sealed` is the caller's promise to register; on_commit() cannot make it.
-- native/seal.c has the usual case in C, with the same 2048 bytes. Change both;
-- tests/live/capture/twins.py compares them.
CREATE OR REPLACE FUNCTION treaty_at.close_branch(me text, rows_max bigint, keys_max bigint,
                                                  sealed boolean)
RETURNS TABLE (schema_name text, table_name text, verb text, row_count bigint, key text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  n_rows bigint := 0;
  n_bytes bigint := 0;
  tables regclass[]; -- the latest one first
  rel regclass;
  names text[];
  image text;
  bytes bigint;
  sees_keys boolean;
  ignored text;
BEGIN
  ignored := treaty_at.settle_routines(is_last => true);

  -- 1. Refuse a write without an image. From here on, record() refuses every write.
  IF current_setting('treaty.xid', true) IS DISTINCT FROM me THEN
    RAISE 'refused: treaty.xid was changed or reset in a local transaction of %, so a write may'
      ' have escaped; leave that setting alone', me USING ERRCODE = 'feature_not_supported';
  ELSIF treaty_at.may_have_escaped() THEN
    PERFORM treaty_at.check_locked_tables();
  END IF;
  IF treaty_at.has_routines() AND treaty_at.reads_setting() <> 'wait' THEN
    ignored := treaty_at.check_written_notify(me);
  END IF;
  ignored := set_config('treaty.branch', 'sealed', true);

  -- 2. List the changes, which the coordinator shows to operators.
  FOR rel, verb, key, image, bytes, row_count IN
    SELECT *, 1::bigint FROM treaty_at.own_changes(me)
  LOOP
    EXIT WHEN n_rows = keys_max;
    IF rel IS DISTINCT FROM tables[1] THEN
      tables := rel || array_remove(tables, rel);
      names := treaty_at.names_of(rel);
      schema_name := names[1];
      table_name := names[2];
      sees_keys := treaty_at.may_see_keys(rel);
    END IF;
    IF key IS NULL OR NOT sees_keys THEN
      key := '(' || left(md5(image), 16) || ')';
    END IF;
    RETURN NEXT;
    n_rows := n_rows + 1;
    n_bytes := n_bytes + bytes;
  END LOOP;
  IF FOUND AND n_rows = keys_max THEN -- the loop's query had a further row
    FOR rel, verb, row_count, bytes IN
      SELECT r.rel, r.verb, count(*), sum(r.bytes)
      FROM (SELECT o.rel, o.verb, o.bytes FROM treaty_at.own_changes(me) o OFFSET keys_max) r
      GROUP BY r.rel, r.verb
    LOOP
      tables := rel || tables;
      names := treaty_at.names_of(rel);
      RETURN QUERY SELECT names[1], names[2], verb, row_count, NULL::text;
      n_rows := n_rows + row_count;
      n_bytes := n_bytes + bytes;
    END LOOP;
  END IF;
  IF current_setting('treaty.kept', true) = 'true' THEN
    FOR rel, row_count IN SELECT * FROM treaty_at.seal_kept_locks(me) LOOP
      tables := CASE WHEN rel = ANY (tables) THEN tables ELSE rel || tables END;
      CONTINUE WHEN n_rows > 0;
      names := treaty_at.names_of(rel);
      RETURN QUERY SELECT names[1], names[2], 'LOCK', row_count, NULL::text;
    END LOOP;
  END IF;
  IF tables IS NULL THEN
    RETURN;
  END IF;

  -- 3. Check the limits. Branches of 2 KiB cannot add up to what a rollback cannot hold.
  IF n_rows > rows_max OR n_bytes > 2048 OR treaty_at.settings() ->> 'mode' <> 'on' THEN
    PERFORM treaty_at.check_branch(me, n_rows, rows_max, n_bytes);
  END IF;
  FOREACH rel IN ARRAY tables LOOP
    ignored := treaty_at.check_renames(me, rel);
  END LOOP;
  INSERT INTO treaty_at.branch (xid, local_xact, image_bytes, sealed, tables)
  VALUES (me, pg_current_xact_id(), n_bytes, sealed, tables);

  -- 4. A crash must not lose one branch of a committed transaction.
  IF current_setting('synchronous_commit') = 'off' THEN
    ignored := set_config('synchronous_commit', 'on', true);
  END IF;

  -- 5. Phase two takes this lock exclusively, so it cannot overtake our COMMIT.
  IF NOT pg_try_advisory_xact_lock_shared(treaty_at.seal_lock(), hashtext(me)) THEN
    PERFORM treaty_at.await_seal_lock(me, shared => true);
  END IF;
END $$;
