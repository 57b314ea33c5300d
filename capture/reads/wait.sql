-- Makes a statement wait for the undecided changes that fit its conditions. The client sends:
--
--   EXPLAIN (VERBOSE, FORMAT JSON) the statement, with its parameters, or reads/explain.sql if it has literals
--   SELECT treaty_at.before_read(that plan)
--   the statement
--   SELECT treaty_at.after_read(), if before_read() has returned true
--
-- These settings last as long as the local transaction:
--   treaty.probes   'on' if the client does that; it says so before it joins
--   treaty.plans    an entry for each before_read() or before_text() since the last after_read()
--   treaty.seen     a snapshot from before the statement, and treaty.seen_at its time

-- Whether this local transaction's statements wait. Fails if they should, and cannot.
-- native/hook.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.reads_wait() RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  wanted text := treaty_at.reads_setting();
  obstacle text;
BEGIN
  IF treaty_at.current_xid() = '' THEN
    RETURN wanted = 'wait' AND treaty_at.is_outside() AND treaty_at.keeps_former_rows() AND NOT pg_is_in_recovery()
      AND NOT treaty_at.bypasses();
  ELSIF wanted IN ('', 'undecided') THEN
    RETURN false;
  END IF;
  obstacle := CASE
    WHEN wanted <> 'wait' THEN 'which is unknown; set it to ''wait'' or ''undecided'''
    WHEN NOT treaty_at.keeps_former_rows()
      THEN 'which this database is not set up for; run "treaty at install --wait-reads"'
    WHEN pg_is_in_recovery() THEN 'which a standby cannot do; read on the primary'
    WHEN current_setting('treaty.probes', true) IS DISTINCT FROM 'on'
      THEN 'but this client does not wait; use a package, libtreaty or treaty-proxy,'
           ' and give the setting to the role before the client connects' END;
  IF obstacle IS NOT NULL AND coalesce(current_setting('treaty.reads', true), '') = ''
    AND treaty_at.keeps_former_rows() AND NOT pg_is_in_recovery() THEN
    PERFORM treaty_at.refuse_unaware_client();
  ELSIF obstacle IS NOT NULL THEN
    RAISE 'refused: a session of % has treaty.reads = %, %', treaty_at.current_xid(),
      quote_literal(wanted), obstacle USING ERRCODE = 'feature_not_supported';
  END IF;
  RETURN true;
END $$;

-- The tables that a plan scans. Without a plan, all that the local transaction has touched.
CREATE OR REPLACE FUNCTION treaty_at.tables_of(plan jsonb) RETURNS oid[]
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  nodes jsonb := jsonb_path_query_array(plan, 'strict $.** ? (exists (@."Relation Name"))');
  tables oid[] := '{}';
BEGIN
  IF plan IS NULL THEN
    RETURN ARRAY(SELECT DISTINCT l.relation FROM pg_lock_status() l
                 WHERE l.pid = pg_backend_pid() AND treaty_at.is_user_object(l.relation));
  END IF;
  FOR n IN 0..jsonb_array_length(nodes) - 1 LOOP
    tables := tables || treaty_at.scanned_table(nodes -> n);
  END LOOP;
  RETURN array_remove(tables, NULL);
END $$;

-- Those of these tables for which rival_images() may have a row.
CREATE OR REPLACE FUNCTION treaty_at.contested(tables oid[]) RETURNS oid[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off
SET jit = off AS $$
BEGIN
  RETURN ARRAY(
    SELECT t FROM unnest(tables) t
    WHERE EXISTS (SELECT FROM treaty_at.changes_in(t) c WHERE c.xid <> treaty_at.own_xid() OFFSET 0)
       OR EXISTS (SELECT FROM treaty_at.former_since_seen(t) f WHERE f.holder IS NOT NULL));
END $$;

-- Waits for a holder that a probe has found. Returns whether it has rolled back since treaty.seen.
CREATE OR REPLACE FUNCTION treaty_at.await_rollback(holder text, rel regclass, need bigint)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
BEGIN
  PERFORM treaty_at.await_row(treaty_at.current_xid(), holder, rel, need);
  RETURN holder <> treaty_at.own_xid()
    AND EXISTS (SELECT FROM treaty_at.former_since_seen(rel) f WHERE f.holder = await_rollback.holder);
END $$;

-- The same, but it fails if the statement may see or have seen a change that is undone.
CREATE OR REPLACE FUNCTION treaty_at.await_commit(holder text, rel regclass, need bigint)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
BEGIN
  IF treaty_at.await_rollback(holder, rel, need) OR treaty_at.has_old_snapshot() THEN
    PERFORM treaty_at.note_conflict();
    RAISE 'a row of % was changed by the global transaction %, %; roll back and try again',
      rel, holder, CASE WHEN treaty_at.has_old_snapshot()
        THEN 'whose outcome this snapshot cannot see' ELSE 'which has rolled back' END
      USING ERRCODE = 'serialization_failure', DETAIL = 'Holder: ' || holder,
        HINT = treaty_at.retry_hint();
  END IF;
  RETURN true;
END $$;

-- Probes for one entry of treaty.plans, under its caller's snapshot. Returns the entry, with the probe for
-- next time, and in `fitting` any holders, each with a table and a lock.
CREATE OR REPLACE FUNCTION treaty_at.find_fitting(entry jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE SET jit = off AS $$
DECLARE
  by_holder CONSTANT text :=
    'SELECT pg_catalog.jsonb_agg(pg_catalog.jsonb_build_array(holder, rel, lock))'
    ' FROM (SELECT DISTINCT ON (holder) * FROM (%s) fitting (holder, rel, lock)) h';
  contested oid[] := treaty_at.contested(
    coalesce((entry ->> 'tables')::oid[], treaty_at.tables_of(NULL)));
  fitting jsonb;
BEGIN
  IF contested = '{}' THEN
    RETURN entry;
  END IF;
  BEGIN
    IF (entry ->> 'contested')::oid[] IS DISTINCT FROM contested THEN
      entry := entry || pg_catalog.jsonb_build_object('contested', contested::text,
        'probe', treaty_at.probe_sql(entry -> 'plan', contested));
    END IF;
    IF entry ->> 'probe' IS NOT NULL THEN
      EXECUTE pg_catalog.format(by_holder, entry ->> 'probe') INTO fitting;
    END IF;
  EXCEPTION
    WHEN transaction_rollback THEN RAISE;
    WHEN OTHERS THEN -- such as a cast that fails for an image
      RAISE DEBUG 'the statement waits for whole tables, because its probe failed: %', SQLERRM;
      entry := entry - 'probe';
  END;
  IF entry ->> 'probe' IS NULL THEN
    EXECUTE pg_catalog.format(by_holder,
      'SELECT holder, t, lock FROM pg_catalog.unnest($1) t, treaty_at.rival_images(t, NULL)')
    INTO fitting USING contested;
  END IF;
  RETURN CASE WHEN fitting IS NULL THEN entry ELSE entry || pg_catalog.jsonb_build_object('fitting', fitting) END;
END $$;

-- Waits for the holders in a result of find_fitting().
CREATE OR REPLACE FUNCTION treaty_at.await_found(entry jsonb) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  fitting jsonb := entry -> 'fitting';
  rel oid;
  widened text;
  detail text;
  hint text;
  row_name text;
  ignored boolean;
BEGIN
  FOR n IN 0..pg_catalog.jsonb_array_length(fitting) - 1 LOOP
    rel := fitting -> n ->> 1;
    BEGIN
      ignored := treaty_at.await_commit(fitting -> n ->> 0, rel, (fitting -> n ->> 2)::bigint);
    EXCEPTION WHEN serialization_failure OR lock_not_available THEN
      GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL, hint = PG_EXCEPTION_HINT,
        row_name = CONSTRAINT_NAME;
      IF entry ? 'routine' THEN
        RAISE '%; a function or trigger % %, so the statement waits for all of its undecided rows; the extension'
          ' would narrow that, or if this statement may see them, SET LOCAL treaty.reads = ''undecided''', SQLERRM,
          entry ->> 'routine', rel::regclass USING ERRCODE = SQLSTATE, DETAIL = detail, HINT = hint, CONSTRAINT = row_name;
      END IF;
      widened := coalesce(treaty_at.widened_by(entry -> 'plan', rel),
        CASE WHEN entry ->> 'probe' IS NULL THEN 'a condition, such as a cast, has failed on an undecided row' END);
      IF widened IS NULL THEN
        RAISE;
      END IF;
      RAISE '%; the wait on % was widened, because %; add a condition on a key, or if this read may see'
        ' undecided rows, SET LOCAL treaty.reads = ''undecided''', SQLERRM,
        coalesce(pg_catalog.pg_partition_root(rel), rel), widened
        USING ERRCODE = SQLSTATE, DETAIL = detail, HINT = hint, CONSTRAINT = row_name;
    END;
  END LOOP;
  RETURN true;
END $$;

-- Probes and waits. Returns the entry, with the probe for next time.
CREATE OR REPLACE FUNCTION treaty_at.await_fitting(entry jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
  ignored boolean;
BEGIN
  entry := treaty_at.find_fitting(entry);
  ignored := CASE WHEN entry ? 'fitting' THEN treaty_at.await_found(entry) END;
  RETURN entry - 'fitting';
END $$;

-- Probes and waits after a statement's run. Fails if it may have seen only a part of a holder's changes.
CREATE OR REPLACE FUNCTION treaty_at.await_whole(entry jsonb) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  until pg_snapshot := pg_catalog.pg_current_snapshot();
BEGIN
  entry := treaty_at.find_fitting(entry);
  RETURN CASE WHEN entry ? 'fitting' THEN CASE WHEN treaty_at.await_found(entry)
    THEN treaty_at.refuse_half_done(treaty_at.half_done(entry, until)) END END;
END $$;

-- Fails a statement whose snapshot is from `started`, if the former rows since then may be gone. Outside
-- code has no timeout, so purge_former() keeps them for it.
CREATE OR REPLACE FUNCTION treaty_at.check_read_time(started timestamptz) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
  IF pg_catalog.clock_timestamp() - treaty_at.former_rows_time() > started AND NOT treaty_at.is_outside()
     AND treaty_at.reads_wait() THEN
    RAISE 'the statement has run for over %, so a change that it saw may be undone and forgotten;'
      ' split it, or run it after SET LOCAL treaty.reads = ''undecided''',
      treaty_at.former_rows_time() USING ERRCODE = 'serialization_failure';
  END IF;
  RETURN true;
END $$;

-- A plan's entry of treaty.plans. A rule makes several plans, whose aliases overlap.
CREATE OR REPLACE FUNCTION treaty_at.entry_of(plan jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
  RETURN CASE WHEN plan IS NULL THEN '{}' ELSE pg_catalog.jsonb_build_object(
    'tables', treaty_at.tables_of(plan)::text,
    'plan', CASE WHEN pg_catalog.jsonb_array_length(plan) = 1 THEN plan END) END;
END $$;

-- Leaves an entry for after_read(). `seen` is a snapshot from before the statement, and not older
-- than `seen_at`. In a batch the first one stays, because its statement may have run already.
CREATE OR REPLACE FUNCTION treaty_at.note_read(entry jsonb, seen_at timestamptz, seen pg_snapshot)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  earlier jsonb := coalesce(nullif(pg_catalog.current_setting('treaty.plans', true), ''), '[]');
  ignored text := pg_catalog.set_config('treaty.plans', (earlier || entry)::text, true);
BEGIN
  IF earlier = '[]' THEN
    ignored := pg_catalog.set_config('treaty.seen_at', EXTRACT(epoch FROM seen_at)::text, true)
            || pg_catalog.set_config('treaty.seen', seen::text, true);
  END IF;
  RETURN true;
END $$;

-- Whether a statement with this plan can run again without a trace of its first run.
CREATE OR REPLACE FUNCTION treaty_at.has_no_effect(plan jsonb) RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
BEGIN
  RETURN NOT plan @? 'strict $.** ? (@."Node Type" == "ModifyTable" || @."Node Type" == "LockRows")'
    AND NOT EXISTS (SELECT FROM treaty_at.names_in(treaty_at.calls_in_plan(plan), treaty_at.call_pattern()) n
                    JOIN pg_proc ON proname = n.name WHERE provolatile = 'v');
END $$;

-- Whether a statement with this plan must not wait, because it neither has an xid nor writes or locks.
CREATE OR REPLACE FUNCTION treaty_at.is_plain_outside_read(plan text) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT CASE WHEN treaty_at.current_xid() = '' AND NOT treaty_at.is_behind_barrier() AND plan NOT LIKE '[{"Call"%'
                   AND pg_catalog.strpos(plan, '"ModifyTable"') = 0
              THEN treaty_at.has_no_effect(plan::jsonb) ELSE false END
$$;

-- Waits for the present holders, so that the statement neither fails on their values nor needs a
-- repeat. A batch calls it once for each statement. `plan` is NULL if the client cannot get one.
CREATE OR REPLACE FUNCTION treaty_at.before_read(plan text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  entry jsonb;
  seen_at timestamptz;
  may_lock boolean := coalesce(pg_catalog.strpos(plan, '"LockRows"') > 0, true);
  has_uses boolean;
  -- Its values may come from a read that has not waited, so it must not outlast a rollback.
  is_outside_write boolean := treaty_at.is_outside() AND NOT treaty_at.is_behind_barrier()
    AND (pg_catalog.strpos(plan, '"ModifyTable"') > 0 OR NOT may_lock OR plan IS NULL)
    AND coalesce(pg_catalog.current_setting('treaty.seen', true), '') = '';
  ignored text;
BEGIN
  IF pg_catalog.current_setting('treaty.error', true) <> '' THEN
    RETURN treaty_at.await_failed_plan(plan::jsonb);
  ELSIF treaty_at.is_hooked() THEN
    RETURN false; -- the extension's executor hook waits
  ELSIF treaty_at.wants_kept_locks() THEN
    PERFORM treaty_at.note_locking(CASE WHEN may_lock AND plan IS NOT NULL
      THEN pg_catalog.jsonb_build_object('plan', plan::jsonb) END, may_lock);
  ELSIF treaty_at.is_plain_outside_read(plan) THEN -- as of an EXECUTE, whose client cannot know
    RETURN false;
  END IF;
  entry := CASE WHEN treaty_at.reads_wait() THEN treaty_at.entry_of(plan::jsonb) END;
  ignored := CASE WHEN is_outside_write
    THEN pg_catalog.set_config('treaty.seen', pg_catalog.pg_current_snapshot()::text, true) END;
  IF entry ->> 'tables' <> '{}' THEN
    entry := treaty_at.await_fitting(entry);
  END IF;
  has_uses := CASE WHEN treaty_at.may_have_uses(plan) THEN treaty_at.await_uses(treaty_at.uses_of_plan(plan::jsonb)) END;
  ignored := CASE WHEN is_outside_write THEN pg_catalog.set_config('treaty.seen', '', true) END;
  ignored := CASE WHEN treaty_at.has_routines() THEN treaty_at.renew_since() END;
  -- Under an old snapshot, the statement sees what the probe has seen.
  IF entry IS NULL OR entry ->> 'tables' = '{}' OR plan IS NOT NULL AND treaty_at.has_old_snapshot() THEN
    RETURN has_uses IS TRUE;
  END IF;
  seen_at := pg_catalog.clock_timestamp();
  RETURN treaty_at.note_read(entry, seen_at, pg_catalog.pg_current_snapshot());
END $$;

-- Waits for the holders that have come since. The application gets no row and no count before that.
CREATE OR REPLACE FUNCTION treaty_at.after_read() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  entries jsonb := nullif(pg_catalog.current_setting('treaty.plans', true), '');
  entry jsonb;
  ignored text := treaty_at.settle_routines(is_last => false);
BEGIN
  IF entries IS NULL THEN
    RETURN;
  END IF;
  FOR n IN 0..pg_catalog.jsonb_array_length(entries) - 1 LOOP
    entry := entries -> n;
    IF entry ? 'arguments' THEN -- of before_text()
      -- If no transaction has ended since then, a single statement saw what that probe saw.
      CONTINUE WHEN pg_catalog.jsonb_array_length(entries) = 1
        AND pg_catalog.pg_current_snapshot()::text = pg_catalog.current_setting('treaty.seen');
      CONTINUE WHEN treaty_at.finds_nothing(entry, entry ->> 'arguments');
      entry := treaty_at.entry_of(treaty_at.plan_with_values(entry, entry ->> 'arguments'));
    END IF;
    ignored := treaty_at.await_whole(entry);
  END LOOP;
  IF NOT entry ? 'arguments' THEN
    ignored := treaty_at.reads_wait(); -- fails after --no-wait-reads, which also outdates a compiled probe
  END IF;
  ignored := treaty_at.check_read_time(
    pg_catalog.to_timestamp(pg_catalog.current_setting('treaty.seen_at')::float8));
  ignored := pg_catalog.set_config('treaty.plans', '', true)
          || pg_catalog.set_config('treaty.seen', '', true);
  ignored := CASE WHEN treaty_at.has_routines() THEN treaty_at.renew_since() END;
END $$;

-- Gives a rollback that is under way a second to end, unless this session is in its way.
CREATE OR REPLACE FUNCTION treaty_at.await_undo(holder text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
  deadline timestamptz := clock_timestamp() + interval '1s';
BEGIN
  WHILE clock_timestamp() < deadline AND (SELECT holder_rolls_back AND NOT blocks_holder AND NOT blocks_other
                                          FROM treaty_at.reasons_to_give_way(holder, any_session => false)) LOOP
    PERFORM pg_sleep(0.002);
  END LOOP;
END $$;

-- after_read() for a client that can drop the rows and take the steps again, which it must after true.
CREATE OR REPLACE FUNCTION treaty_at.after_read_or_repeat() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  entries jsonb := nullif(pg_catalog.current_setting('treaty.plans', true), '');
  hint text;
  detail text;
BEGIN
  PERFORM treaty_at.after_read();
  RETURN false;
EXCEPTION WHEN serialization_failure THEN
  GET STACKED DIAGNOSTICS hint = PG_EXCEPTION_HINT, detail = PG_EXCEPTION_DETAIL;
  IF (hint = treaty_at.retry_hint() AND pg_catalog.jsonb_array_length(entries) = 1
      AND coalesce(pg_catalog.current_setting('treaty.uses', true), '') = ''
      AND treaty_at.has_no_effect(CASE WHEN entries -> 0 ? 'arguments'
        THEN treaty_at.plan_with_values(entries -> 0, entries #>> '{0,arguments}')
        ELSE nullif(entries #> '{0,plan}', 'null') END)) IS NOT TRUE THEN
    RAISE;
  END IF;
  PERFORM treaty_at.await_undo(substring(detail, '^Holder: (.*)')); -- or the next probe would fail for it
  PERFORM pg_catalog.set_config('treaty.plans', '', true), pg_catalog.set_config('treaty.seen', '', true);
  RETURN true;
END $$;

-- An INSERT has no scan, but its constraints look for its primary key and for those of its parents.
-- These are the table's columns for each such key.
CREATE OR REPLACE FUNCTION treaty_at.sought_keys(rel regclass) RETURNS SETOF name[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN QUERY
  SELECT DISTINCT ARRAY(
    SELECT a.attname FROM unnest(p.conkey) WITH ORDINALITY k (attnum, n)
    JOIN pg_attribute a ON a.attrelid = rel
     AND a.attnum = c.conkey[array_position(coalesce(c.confkey, c.conkey), k.attnum)]
    ORDER BY k.n)
  FROM pg_constraint c
  JOIN pg_constraint p ON p.contype = 'p' AND p.conrelid = coalesce(nullif(c.confrelid, 0), rel)
  WHERE c.conrelid = rel AND (c.contype = 'p' OR c.confkey @> p.conkey);
END $$;

-- An array of their literals, for the table's trigger.
CREATE OR REPLACE FUNCTION treaty_at.sought_keys_sql(rel regclass) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN format('ARRAY[%s]::text[]', array_to_string(ARRAY(
    SELECT treaty_at.image_sql(rel, k, format('ROW(%s)', treaty_at.list_sql('NEW', k)))
    FROM treaty_at.sought_keys(rel) k ORDER BY 1), ', '));
END $$;

-- Waits for the holders that have removed one of those keys, so that the INSERT does not fail for
-- a row that comes back.
-- native/triggers.c has the usual case in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.await_removed_keys(target regclass, keys text[]) RETURNS boolean
LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET enable_seqscan = off
SET enable_bitmapscan = off SET max_parallel_workers_per_gather = 0 AS $$
DECLARE
  c record;
  key text;
  hashes int[];
BEGIN
  -- Usually no key has been removed, which this query shows in half the time of the next.
  FOREACH key IN ARRAY keys LOOP
    hashes := hashes || hashtext(key);
  END LOOP;
  PERFORM FROM treaty_at.change WHERE hashtext(coalesce(new_key, old_key)) = ANY (hashes) AND new_key IS NULL
  UNION ALL SELECT FROM treaty_at.change WHERE hashtext(old_key) = ANY (hashes) AND old_key <> new_key;
  IF NOT FOUND THEN
    RETURN true;
  END IF;
  FOR c IN SELECT xid, rel FROM unnest(keys) k, treaty_at.changes_of_key(k)
           WHERE old_key = k AND new_key IS DISTINCT FROM k AND xid <> treaty_at.own_xid()
  LOOP
    IF c.rel = target OR coalesce(pg_partition_root(c.rel), c.rel)
                         IN (SELECT confrelid FROM pg_constraint WHERE conrelid = target) THEN
      PERFORM treaty_at.await_commit(c.xid, c.rel, NULL);
    END IF;
  END LOOP;
  RETURN true;
END $$;
