-- Phase two. It ends all of a global transaction's branches in this database at once.

-- Waits for a branch that is registered and has not committed yet.
CREATE OR REPLACE FUNCTION treaty_at.begin_phase_two(me text, keep boolean) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  PERFORM treaty_at.require_phase_two();
  IF NOT keep THEN
    PERFORM pg_advisory_xact_lock(7091, hashtext(me));
  END IF;
  PERFORM pg_advisory_xact_lock(7092, hashtext(me));
  IF EXISTS (SELECT FROM treaty_at.overruled WHERE xid = me AND kept <> keep)
     AND current_setting('treaty.internal', true) IS DISTINCT FROM 'true' THEN
    RAISE 'an operator has % the rows of % with "treaty at resolve", against its outcome; correct them by hand, then run "treaty tx give-up --branch"',
      CASE WHEN keep THEN 'undone' ELSE 'kept' END, me USING ERRCODE = 'integrity_constraint_violation';
  END IF;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.release(me text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
BEGIN
  PERFORM treaty_at.begin_phase_two(me, true);
  WITH changes AS (DELETE FROM treaty_at.change WHERE xid = me),
       claims AS (DELETE FROM treaty_at.claim WHERE xid = me),
       marks AS (DELETE FROM treaty_at.bypassed WHERE xid = me)
  DELETE FROM treaty_at.branch WHERE xid = me;
END $$;

-- The net changes of a transaction, for people.
CREATE OR REPLACE FUNCTION treaty_at.images(me text) RETURNS SETOF treaty_at.step
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.require_phase_two();
  RETURN QUERY SELECT * FROM unnest(treaty_at.steps_of(me));
END $$;

-- Gives some steps other targets, which may have any spelling. `columns` makes one from the row
-- as the target (t) and the table (f) have it.
CREATE OR REPLACE FUNCTION treaty_at.retarget(rel regclass, steps treaty_at.step[], count_on boolean)
RETURNS TABLE (n int, image text) LANGUAGE sql AS $$
  SELECT r.n, r.image FROM treaty_at.as_owner(rel, format(
    'SELECT s.n, NULL::tid, treaty_at.image(%2$s) FROM (SELECT n, target::%1$s AS t, found::%1$s AS f'
    ' FROM pg_catalog.unnest($1) OFFSET 0) s, LATERAL (SELECT %3$s) r', rel, treaty_at.row_sql(rel, 'r'),
    (SELECT string_agg(format(CASE WHEN count_on AND treaty_at.is_listed('version_columns', rel, '.' || attname)
                                        AND treaty_at.base_type(atttypid) = ANY ('{int2,int4,int8,numeric}'::regtype[])
                                   THEN '((s.f).%1$I + 1)::%2$s AS %1$I' ELSE '(s.t).%1$I' END,
                              attname, format_type(atttypid, atttypmod)), ', ' ORDER BY attnum)
     FROM pg_catalog.pg_attribute WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped)), steps) r
$$;

-- Rolls the transaction back, and returns no row. If a row is dirty, it writes nothing and returns
-- all steps. The caller may then repeat the call in the same local transaction, with the numbers of
-- the dirty steps and the image that each row shall have.
CREATE OR REPLACE FUNCTION treaty_at.undo(me text, resolved int[] DEFAULT '{}', targets text[] DEFAULT '{}')
RETURNS SETOF treaty_at.step
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
  steps treaty_at.step[];
  tables regclass[];
  as_replica boolean;
  resume text;
BEGIN
  PERFORM treaty_at.begin_phase_two(me, false), treaty_at.set_internal(true);
  steps := treaty_at.steps_of(me);
  tables := ARRAY(SELECT DISTINCT rel FROM unnest(steps) ORDER BY 1);
  resume := treaty_at.open_tables(tables);
  as_replica := cardinality(resolved) = 0 AND NOT EXISTS (SELECT FROM treaty_at.bypassed WHERE xid = me)
                AND treaty_at.enter_replica_role(tables);
  resume := treaty_at.silence(tables, as_replica) || resume;

  steps := ARRAY(
    WITH mark AS MATERIALIZED (SELECT rel, key FROM treaty_at.bypassed WHERE xid = me AND key IS NOT NULL)
    SELECT ROW(n, rel, changed, target_key, target, expected_key, expected, place, s.found,
               dirty OR (rel, coalesce(target_key, '')) IN (TABLE mark) OR (rel, coalesce(expected_key, '')) IN (TABLE mark))::treaty_at.step
    FROM unnest(treaty_at.locate(steps)) s);
  IF EXISTS (SELECT n FROM unnest(steps) WHERE dirty EXCEPT SELECT unnest(resolved)) THEN
    EXECUTE resume;
    PERFORM treaty_at.set_internal(false);
    RETURN QUERY SELECT * FROM unnest(steps);
    RETURN;
  END IF;

  IF cardinality(resolved) > 0 OR treaty_at.settings() -> 'version_columns' <> '[]' THEN
    steps := treaty_at.locate(treaty_at.net(ARRAY(
      WITH chosen AS (
        SELECT ROW(s.n, rel, changed, CASE WHEN r.n IS NULL OR r.target = s.target THEN target_key ELSE coalesce(expected_key, target_key) END,
                   CASE WHEN r.n IS NULL THEN s.target ELSE r.target END,
                   coalesce(expected_key, target_key), s.found, place, s.found, false)::treaty_at.step AS step,
               r.n IS NULL OR r.target = s.target AS is_undone
        FROM unnest(steps) s LEFT JOIN unnest(resolved, targets) r (n, target) ON r.n = s.n AND s.dirty
      ), spelled AS (
        SELECT r.* FROM (SELECT (step).rel, is_undone AND (step).found IS NOT NULL AS count_on, array_agg(step) AS own
                         FROM chosen WHERE (step).target IS NOT NULL GROUP BY 1, 2) t, treaty_at.retarget(t.rel, t.own, t.count_on) r
      )
      SELECT ROW(s.n, s.rel, s.changed, s.target_key, spelled.image, s.expected_key, s.expected, s.place, NULL, false)::treaty_at.step
      FROM chosen, LATERAL (SELECT (step).*) s LEFT JOIN spelled USING (n))));
  END IF;

  resume := treaty_at.lift_unvalidated(steps, as_replica) || resume;
  SET CONSTRAINTS ALL DEFERRED;
  PERFORM treaty_at.restore(me, steps, as_replica);
  SET CONSTRAINTS ALL IMMEDIATE;
  EXECUTE resume;
  PERFORM treaty_at.release(me), treaty_at.set_internal(false);
END $$;

-- An operator's decision. It is remembered, so that a later command for the other outcome fails
-- instead of finding nothing to do. Returns the number of dirty rows that have prevented an undo.
CREATE OR REPLACE FUNCTION treaty_at.overrule(me text, keep boolean, overwrite boolean) RETURNS int
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  numbers int[];
  targets text[];
BEGIN
  IF keep THEN
    PERFORM treaty_at.release(me);
  ELSE
    SELECT array_agg(n), array_agg(target) INTO numbers, targets FROM treaty_at.undo(me) WHERE dirty;
    IF numbers IS NOT NULL AND (NOT overwrite OR EXISTS (SELECT FROM treaty_at.undo(me, numbers, targets))) THEN
      RETURN cardinality(numbers);
    END IF;
  END IF;
  INSERT INTO treaty_at.overruled VALUES (me, keep) ON CONFLICT DO NOTHING;
  RETURN 0;
END $$;

-- The transactions that hold locks. `sealed` is false if one joined and committed without an
-- agent, so that no branch is known to have been registered.
CREATE OR REPLACE FUNCTION treaty_at.holders()
RETURNS TABLE (xid text, row_count bigint, idle_ms bigint, sealed boolean)
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT c.xid, sum(c.n)::bigint, (extract(epoch FROM clock_timestamp() - max(c.changed)) * 1000)::bigint,
         bool_and(EXISTS (SELECT FROM treaty_at.branch b WHERE b.xid = c.xid AND b.local_xact = c.local_xact))
  FROM (SELECT xid, local_xact, count(coalesce(old_image, new_image)) AS n, max(changed) AS changed
        FROM treaty_at.change GROUP BY 1, 2) c
  GROUP BY c.xid ORDER BY min(c.changed)
$$;
