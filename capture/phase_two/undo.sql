-- The rollback of a global transaction. undo(), at the end, is its entry point.

-- The targets of some steps as a trigger would record them, whatever their spelling. With
-- `count_on`, each version goes on from the table's value.
CREATE OR REPLACE FUNCTION treaty_at.spell(steps treaty_at.step[], count_on boolean)
RETURNS TABLE (n int, key text, image text) LANGUAGE plpgsql AS $$
DECLARE
  template CONSTANT text := $sql$
    SELECT s.n, NULL::tid, treaty_at.image({output})
    FROM (SELECT n, (SELECT treaty_at.in_full(target)::{table}) AS target,
                 (SELECT treaty_at.in_full(found)::{table}) AS found
          FROM pg_catalog.unnest($1) OFFSET 0) s,
         LATERAL (SELECT {columns}) r$sql$;
  t record;
  versions name[];
  columns text;
  keys_sql text;
  images_sql text;
BEGIN
  FOR t IN
    SELECT rel, array_agg(s) AS own, max(changed) AS written FROM unnest(steps) s WHERE target IS NOT NULL GROUP BY rel
  LOOP
    versions := CASE WHEN count_on THEN treaty_at.version_columns(t.rel) END;
    CONTINUE WHEN versions = '{}';
    SELECT string_agg(format('%s AS %I', CASE WHEN attname = ANY (versions)
      THEN treaty_at.advanced_sql(treaty_at.times_sql(t.written), a, '(s.target)', '(s.found)')
      ELSE format('(s.target).%I', attname) END,
      attname), ', ' ORDER BY attnum)
    INTO columns FROM pg_attribute a WHERE attrelid = t.rel AND attnum > 0 AND NOT attisdropped;

    keys_sql := treaty_at.fill(template, 'table', t.rel::text, 'columns', columns,
      'output', format('ROW(%s)', treaty_at.list_sql('r', treaty_at.key_columns(t.rel))));
    images_sql := treaty_at.fill(template, 'table', t.rel::text, 'columns', columns,
      'output', treaty_at.row_sql(t.rel, 'r'));
    RETURN QUERY SELECT k.n, nullif(k.image, '()'), treaty_at.abbreviate(r.image)
    FROM treaty_at.as_owner(t.rel, keys_sql, t.own) k
    JOIN treaty_at.as_owner(t.rel, images_sql, t.own) r ON r.n = k.n;
  END LOOP;
END $$;

-- Turns located steps into those that start from the rows as they are. A dirty step gets the
-- operator's target. A row that is undone, also as one of `by_columns`, gets its next version.
-- So does one that was updated and then deleted, whose versions go on from its last image.
CREATE OR REPLACE FUNCTION treaty_at.retarget(me text, steps treaty_at.step[], resolved int[],
                                              targets text[], by_columns int[])
RETURNS treaty_at.step[] LANGUAGE plpgsql AS $$
BEGIN
  RETURN ARRAY(
    WITH chosen AS (
      SELECT * FROM treaty_at.spell(count_on => false, steps => ARRAY(
        SELECT treaty_at.new_step(n, rel, target => r.target, found => s.found)
        FROM unnest(steps) s JOIN unnest(resolved, targets) r (n, target) USING (n) WHERE dirty))
    ), deleted AS MATERIALIZED (
      SELECT DISTINCT ON (rel, old_key) rel, old_key AS target_key, treaty_at.abbreviate(old_image) AS last_image
      FROM treaty_at.change WHERE xid = me AND new_image IS NULL AND old_image IS NOT NULL
      ORDER BY rel, old_key, changed DESC
    ), counted AS (
      SELECT * FROM treaty_at.spell(count_on => true, steps => ARRAY(
        SELECT treaty_at.new_step(n, rel, changed, target => coalesce(chosen.image, s.target),
                                  found => coalesce(s.found, last_image))
        FROM unnest(steps) s LEFT JOIN chosen USING (n) LEFT JOIN deleted USING (rel, target_key)
        WHERE CASE WHEN s.found IS NULL THEN last_image <> s.target ELSE target_key = s.expected_key END
          AND (NOT dirty OR chosen.image = s.target OR n = ANY (by_columns)))))
    SELECT treaty_at.new_step(n, rel, changed, place => place,
      target_key => coalesce(counted.key, chosen.key, target_key),
      target => coalesce(counted.image, CASE WHEN dirty THEN chosen.image ELSE target END),
      expected_key => coalesce(expected_key, target_key), expected => s.found)
    FROM unnest(steps) s LEFT JOIN chosen USING (n) LEFT JOIN counted USING (n));
END $$;

-- Marks the steps whose lock an admin has bypassed, even if the row looks as expected.
CREATE OR REPLACE FUNCTION treaty_at.mark_bypassed(me text, steps treaty_at.step[])
RETURNS treaty_at.step[] LANGUAGE plpgsql AS $$
BEGIN
  RETURN ARRAY(
    WITH mark AS MATERIALIZED (
      SELECT rel, key FROM treaty_at.bypassed WHERE xid = me AND key IS NOT NULL)
    SELECT treaty_at.new_step(
      n, rel, changed, target_key, target, expected_key, expected, place, s.found,
      dirty => dirty OR (rel, coalesce(target_key, '')) IN (TABLE mark)
                     OR (rel, coalesce(expected_key, '')) IN (TABLE mark))
    FROM unnest(steps) s);
END $$;

-- One attempt of undo(). Returns NULL if it is done, or all steps if one is dirty.
CREATE OR REPLACE FUNCTION treaty_at.try_undo(me text, resolved int[], targets text[],
                                              by_columns int[])
RETURNS treaty_at.step[] LANGUAGE plpgsql AS $$
DECLARE
  is_untouched boolean := cardinality(resolved) = 0
                          AND NOT EXISTS (SELECT FROM treaty_at.bypassed WHERE xid = me);
  steps treaty_at.step[];
  tables regclass[];
  as_replica boolean := false;
  resume text;
BEGIN
  IF is_untouched THEN
    IF treaty_at.revert_updates(me) THEN
      PERFORM treaty_at.keep_undone(me);
      PERFORM treaty_at.release(me);
      PERFORM treaty_at.count_rollback();
      RETURN NULL;
    END IF;
  END IF;

  -- 1. Find the net effect, and clear the way for its tables.
  steps := treaty_at.steps_of(me);
  tables := ARRAY(SELECT DISTINCT rel FROM unnest(steps) ORDER BY 1);
  resume := treaty_at.open_tables(tables);
  IF cardinality(steps) > 1 THEN
    PERFORM treaty_at.require_exclusive(treaty_at.tables_with_moves(me, steps));
  END IF;
  IF is_untouched THEN
    as_replica := treaty_at.enter_replica_role(me, tables);
  END IF;
  resume := treaty_at.silence(tables, as_replica) || resume;

  -- 2. Lock the rows, and compare them with their last images.
  steps := treaty_at.locate(steps);
  IF EXISTS (SELECT FROM treaty_at.bypassed WHERE xid = me) THEN
    steps := treaty_at.mark_bypassed(me, steps);
  END IF;
  IF EXISTS (SELECT n FROM unnest(steps) WHERE dirty EXCEPT SELECT unnest(resolved)) THEN
    PERFORM treaty_at.run_ddl(resume);
    RETURN steps;
  END IF;
  IF cardinality(resolved) > 0 OR EXISTS (SELECT FROM unnest(tables) t WHERE treaty_at.version_columns(t) <> '{}') THEN
    steps := treaty_at.retarget(me, steps, resolved, targets, by_columns);
    steps := treaty_at.locate(treaty_at.net(steps));
  END IF;

  -- 3. Write them, and put back what was in the way.
  PERFORM treaty_at.keep_undone(me);
  resume := treaty_at.lift_unvalidated(steps, as_replica) || resume;
  PERFORM treaty_at.defer_foreign_keys(as_replica);
  PERFORM treaty_at.restore(me, steps, as_replica);
  SET CONSTRAINTS ALL IMMEDIATE;
  PERFORM treaty_at.run_ddl(resume);
  PERFORM treaty_at.release(me);
  PERFORM treaty_at.count_rollback();
  RETURN NULL;
END $$;

-- Rolls the transaction back, and returns no row. If a row is dirty, it writes nothing and returns
-- all steps. The caller may then repeat the call in the same local transaction, with the numbers of
-- the dirty steps and the image that each row shall have. `by_columns` are those among them whose
-- image comes from the agent's setting undo_columns, and not from an operator.
--
-- Holding one lock while waiting for another could make a writer the victim of a deadlock. So all
-- attempts but the last give up their locks long before the server would look for one.
CREATE OR REPLACE FUNCTION treaty_at.undo(me text, resolved int[] DEFAULT '{}',
                                          targets text[] DEFAULT '{}',
                                          by_columns int[] DEFAULT '{}')
RETURNS SETOF treaty_at.step LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  callers_timeout text := current_setting('lock_timeout');
  callers_role text := current_setting('session_replication_role');
  deadlock_ms int := extract(epoch FROM current_setting('deadlock_timeout')::interval) * 1000;
  brief_ms int := greatest(1, deadlock_ms / 8);
  brief_attempts_left int := 15; -- with their pauses, over twice deadlock_timeout
  -- What failed attempts have shown to be necessary.
  tables_to_lock regclass[] := '{}';
  checks_to_lift oid[] := '{}';
  rel regclass;
  resume text;
  steps treaty_at.step[];
  detail text;
  check_name text;
  context text;
  suspects oid[];
BEGIN
  PERFORM treaty_at.begin_phase_two(me, keep => false);
  PERFORM treaty_at.set_internal(true);
  LOOP
    BEGIN
      IF brief_attempts_left > 0 THEN
        PERFORM set_config('lock_timeout', brief_ms::text, true);
      END IF;
      FOREACH rel IN ARRAY tables_to_lock LOOP
        EXECUTE format('LOCK TABLE ONLY %s IN EXCLUSIVE MODE', rel);
      END LOOP;
      resume := treaty_at.lift_checks(checks_to_lift);
      steps := treaty_at.try_undo(me, resolved, targets, by_columns);
      PERFORM treaty_at.run_ddl(resume);
      EXIT;
    EXCEPTION
      WHEN SQLSTATE '55T01' THEN -- from require_exclusive(), with the tables as its detail
        GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL;
        IF detail::regclass[] <@ tables_to_lock THEN
          RAISE;
        END IF;
        tables_to_lock := ARRAY(
          SELECT DISTINCT unnest(tables_to_lock || detail::regclass[]) ORDER BY 1);
      WHEN check_violation OR data_exception OR raise_exception THEN
        GET STACKED DIAGNOSTICS check_name = CONSTRAINT_NAME, context = PG_EXCEPTION_CONTEXT;
        -- An operator's values were never stored, so they must pass a valid check.
        suspects := treaty_at.suspect_checks(me, check_name, context,
                                             also_valid => cardinality(resolved) = 0);
        IF suspects <@ checks_to_lift THEN
          RAISE;
        END IF;
        checks_to_lift := checks_to_lift || suspects;
      WHEN lock_not_available THEN
        IF brief_attempts_left = 0 THEN
          RAISE;
        END IF;
        brief_attempts_left := brief_attempts_left - 1;
        PERFORM pg_sleep(brief_ms / 1000.0 / 4);
    END;
  END LOOP;

  -- Every setting of a rollback is local to its transaction. These must not even reach a second
  -- call in it, which may rely on foreign keys.
  IF current_setting('session_replication_role') <> callers_role THEN
    PERFORM set_config('session_replication_role', callers_role, true);
  END IF;
  PERFORM set_config('lock_timeout', callers_timeout, true);
  PERFORM treaty_at.set_internal(false);
  RETURN QUERY SELECT * FROM treaty_at.steps_in_full(steps);
END $$;
