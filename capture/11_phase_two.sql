-- Phase two. It ends all of a global transaction's branches in this database at once.

-- Waits for a branch that is registered and has not committed yet.
CREATE OR REPLACE FUNCTION treaty_at.await_branches(me text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF NOT pg_try_advisory_xact_lock(7092, hashtext(me)) THEN
    PERFORM treaty_at.await_seal_lock(me, shared => false);
  END IF;
  LOCK TABLE treaty_at.overruled IN ROW EXCLUSIVE MODE;
  RETURN true;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.begin_phase_two(me text, keep boolean) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  PERFORM treaty_at.require_phase_two();
  IF NOT keep THEN
    PERFORM pg_try_advisory_xact_lock_shared(7091, hashtext(me)); -- it only tells waiters to give way
  END IF;
  PERFORM treaty_at.await_branches(me);
  IF EXISTS (SELECT FROM treaty_at.overruled WHERE xid = me AND kept <> keep)
     AND current_setting('treaty.internal', true) IS DISTINCT FROM 'true' THEN
    RAISE 'an operator has % the rows of % with "treaty at resolve", against its outcome; correct them by hand, then run "treaty tx give-up --branch"',
      CASE WHEN keep THEN 'undone' ELSE 'kept' END, me USING ERRCODE = 'integrity_constraint_violation';
  END IF;
END $$;

-- The sweep would release sealed rows again after a crash, so with `lazily` their release is not
-- flushed. The next writer's commit flushes it.
CREATE OR REPLACE FUNCTION treaty_at.release(me text, lazily boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off AS $$
DECLARE
  ignored text;
  sealed boolean;
  is_special boolean;
BEGIN
  IF NOT treaty_at.may_run_phase_two() THEN
    PERFORM treaty_at.require_phase_two();
  END IF;
  ignored := treaty_at.await_branches(me);
  WITH changes AS (DELETE FROM treaty_at.change WHERE xid = me RETURNING lock),
       branches AS (DELETE FROM treaty_at.branch b WHERE xid = me RETURNING b.sealed)
  SELECT true = ALL (TABLE branches),
         EXISTS (SELECT FROM changes WHERE lock & 1 = 1 UNION ALL SELECT FROM treaty_at.bypassed WHERE xid = me
                 UNION ALL SELECT FROM treaty_at.overruled WHERE xid = me)
  INTO sealed, is_special;
  IF is_special THEN
    PERFORM treaty_at.begin_phase_two(me, true);
    DELETE FROM treaty_at.claim WHERE xid = me;
    DELETE FROM treaty_at.bypassed WHERE xid = me;
  END IF;
  IF lazily AND sealed THEN
    ignored := set_config('synchronous_commit', 'off', true);
  END IF;
END $$;

-- The net changes of a transaction, for people.
CREATE OR REPLACE FUNCTION treaty_at.images(me text) RETURNS SETOF treaty_at.step
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.require_phase_two();
  RETURN QUERY SELECT * FROM unnest(treaty_at.steps_of(me));
END $$;

-- The targets of some steps as a trigger would record them, whatever their spelling. With
-- `count_on`, each version column gets the table's value plus one.
CREATE OR REPLACE FUNCTION treaty_at.spell(steps treaty_at.step[], count_on boolean)
RETURNS TABLE (n int, key text, image text) LANGUAGE sql AS $$
  SELECT spelled.*
  FROM (SELECT rel, array_agg(s) AS own FROM pg_catalog.unnest(steps) s WHERE target IS NOT NULL GROUP BY rel) t,
  LATERAL (SELECT string_agg(format(CASE WHEN count_on AND treaty_at.is_listed('version_columns', rel, '.' || attname)
                                              AND treaty_at.base_type(atttypid) = ANY ('{int2,int4,int8,numeric}'::regtype[])
                                         THEN '((s.f).%1$I + 1)::%2$s AS %1$I' ELSE '(s.t).%1$I' END,
                                    attname, format_type(atttypid, atttypmod)), ', ' ORDER BY attnum) AS columns
           FROM pg_catalog.pg_attribute WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped) a,
  pg_catalog.format('FROM (SELECT n, target::%1$s AS t, found::%1$s AS f FROM pg_catalog.unnest($1) OFFSET 0) s,'
                    ' LATERAL (SELECT %2$s) r', rel, columns) source,
  LATERAL (SELECT k.n, nullif(k.image, '()'), r.image
           FROM treaty_at.as_owner(rel, format('SELECT s.n, NULL::tid, treaty_at.image(ROW(%s)) %s',
                                               treaty_at.list_sql('r', treaty_at.key_columns(rel)), source), own) k
           JOIN treaty_at.as_owner(rel, format('SELECT s.n, NULL::tid, treaty_at.image(%s) %s',
                                               treaty_at.row_sql(rel, 'r'), source), own) r ON r.n = k.n) spelled
$$;

-- Turns located steps into those that start from the rows as they are. A dirty step gets the
-- operator's target. A row that is undone, also as one of `by_columns`, gets its next version.
CREATE OR REPLACE FUNCTION treaty_at.retarget(steps treaty_at.step[], resolved int[], targets text[], by_columns int[])
RETURNS treaty_at.step[] LANGUAGE sql AS $$
  WITH chosen AS (
    SELECT * FROM treaty_at.spell(ARRAY(
      SELECT ROW(n, rel, NULL, NULL, r.target, NULL, NULL, NULL, s.found, false)::treaty_at.step
      FROM pg_catalog.unnest(steps) s JOIN unnest(resolved, targets) r (n, target) USING (n) WHERE dirty), false)
  ), counted AS (
    SELECT * FROM treaty_at.spell(ARRAY(
      SELECT ROW(n, rel, NULL, NULL, coalesce(chosen.image, s.target), NULL, NULL, NULL, s.found, false)::treaty_at.step
      FROM pg_catalog.unnest(steps) s LEFT JOIN chosen USING (n)
      WHERE s.found IS NOT NULL AND (NOT dirty OR chosen.image = s.target OR n = ANY (by_columns))), true)
  )
  SELECT ARRAY(
    SELECT ROW(n, rel, changed, coalesce(counted.key, chosen.key, target_key),
               coalesce(counted.image, CASE WHEN dirty THEN chosen.image ELSE target END),
               coalesce(expected_key, target_key), s.found, place, NULL, false)::treaty_at.step
    FROM pg_catalog.unnest(steps) s LEFT JOIN chosen USING (n) LEFT JOIN counted USING (n))
$$;

-- One attempt of undo(). Returns NULL if it is done.
CREATE OR REPLACE FUNCTION treaty_at.try_undo(me text, resolved int[], targets text[], by_columns int[]) RETURNS treaty_at.step[]
LANGUAGE plpgsql AS $$
DECLARE
  steps treaty_at.step[] := treaty_at.steps_of(me);
  tables regclass[] := ARRAY(SELECT DISTINCT rel FROM unnest(steps) ORDER BY 1);
  resume text := treaty_at.open_tables(tables);
  as_replica boolean;
BEGIN
  IF cardinality(steps) > 1 THEN
    PERFORM treaty_at.require_exclusive(treaty_at.tables_with_moves(me, steps));
  END IF;
  as_replica := cardinality(resolved) = 0 AND NOT EXISTS (SELECT FROM treaty_at.bypassed WHERE xid = me)
                AND treaty_at.enter_replica_role(tables);
  resume := treaty_at.silence(tables, as_replica) || resume;

  steps := ARRAY(
    WITH mark AS MATERIALIZED (SELECT rel, key FROM treaty_at.bypassed WHERE xid = me AND key IS NOT NULL)
    SELECT ROW(n, rel, changed, target_key, target, expected_key, expected, place, s.found,
               dirty OR (rel, coalesce(target_key, '')) IN (TABLE mark) OR (rel, coalesce(expected_key, '')) IN (TABLE mark))::treaty_at.step
    FROM unnest(treaty_at.locate(steps)) s);
  IF EXISTS (SELECT n FROM unnest(steps) WHERE dirty EXCEPT SELECT unnest(resolved)) THEN
    PERFORM treaty_at.run_ddl(resume);
    RETURN steps;
  END IF;

  IF cardinality(resolved) > 0 OR treaty_at.settings() -> 'version_columns' <> '[]' THEN
    steps := treaty_at.locate(treaty_at.net(treaty_at.retarget(steps, resolved, targets, by_columns)));
  END IF;

  resume := treaty_at.lift_unvalidated(steps, as_replica) || resume;
  PERFORM treaty_at.defer_foreign_keys(as_replica);
  PERFORM treaty_at.restore(me, steps, as_replica);
  SET CONSTRAINTS ALL IMMEDIATE;
  PERFORM treaty_at.run_ddl(resume);
  PERFORM treaty_at.release(me), nextval('treaty_at.rollbacks');
  RETURN NULL;
END $$;

-- Rolls the transaction back, and returns no row. If a row is dirty, it writes nothing and returns
-- all steps. The caller may then repeat the call in the same local transaction, with the numbers of
-- the dirty steps and the image that each row shall have. `by_columns` are those among them whose
-- image comes from the agent's setting undo_columns, and not from an operator.
--
-- Holding one lock while waiting for another could make a writer the victim of a deadlock. So all
-- attempts but the last give up their locks long before the server would look for one.
CREATE OR REPLACE FUNCTION treaty_at.undo(me text, resolved int[] DEFAULT '{}', targets text[] DEFAULT '{}', by_columns int[] DEFAULT '{}')
RETURNS SETOF treaty_at.step
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
  lock_timeout text := current_setting('lock_timeout');
  brief_ms int := greatest(1, extract(epoch FROM current_setting('deadlock_timeout')::interval) * 1000 / 8);
  attempts_left int := 15;
  exclusive regclass[] := '{}';
  needed text;
  rel regclass;
  steps treaty_at.step[];
BEGIN
  PERFORM treaty_at.begin_phase_two(me, false), treaty_at.set_internal(true);
  LOOP
    BEGIN
      PERFORM set_config('lock_timeout', CASE attempts_left WHEN 0 THEN lock_timeout ELSE brief_ms::text END, true);
      FOREACH rel IN ARRAY exclusive LOOP
        EXECUTE format('LOCK TABLE ONLY %s IN EXCLUSIVE MODE', rel);
      END LOOP;
      steps := treaty_at.try_undo(me, resolved, targets, by_columns);
      EXIT;
    EXCEPTION
      WHEN SQLSTATE '55T01' THEN -- from require_exclusive()
        GET STACKED DIAGNOSTICS needed = PG_EXCEPTION_DETAIL;
        IF needed::regclass[] <@ exclusive THEN
          RAISE;
        END IF;
        exclusive := ARRAY(SELECT DISTINCT unnest(exclusive || needed::regclass[]) ORDER BY 1);
      WHEN lock_not_available THEN
        IF attempts_left = 0 THEN
          RAISE;
        END IF;
        attempts_left := attempts_left - 1;
        PERFORM pg_sleep(brief_ms / 4000.0);
    END;
  END LOOP;
  PERFORM set_config('lock_timeout', lock_timeout, true), treaty_at.set_internal(false);
  RETURN QUERY SELECT * FROM unnest(steps);
END $$;

-- Lets the guard tell waiting writers that the rollback needs an operator.
CREATE OR REPLACE FUNCTION treaty_at.mark_hung(me text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.require_phase_two(), treaty_at.await_branches(me);
  INSERT INTO treaty_at.bypassed SELECT me, 0, NULL
  WHERE EXISTS (SELECT FROM treaty_at.change WHERE xid = me) AND NOT treaty_at.is_hung(me);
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

-- Whether this server has, or had, rows of the transaction. After a failover that is the only
-- evidence that an undo here counts, so it must outlive the rows for the other branches.
CREATE OR REPLACE FUNCTION treaty_at.witness(me text) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.begin_phase_two(me, false);
  INSERT INTO treaty_at.overruled SELECT me, false FROM treaty_at.change WHERE xid = me LIMIT 1 ON CONFLICT DO NOTHING;
  RETURN EXISTS (SELECT FROM treaty_at.overruled WHERE xid = me);
END $$;

-- The transactions that hold locks. `sealed` is false if one committed without a seal, so that no
-- branch is known to have been registered.
CREATE OR REPLACE FUNCTION treaty_at.holders()
RETURNS TABLE (xid text, row_count bigint, idle_ms bigint, sealed boolean)
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT c.xid, sum(c.n)::bigint, (extract(epoch FROM clock_timestamp() - max(c.changed)) * 1000)::bigint,
         bool_and(EXISTS (SELECT FROM treaty_at.branch b WHERE b.xid = c.xid AND b.local_xact = c.local_xact AND b.sealed))
  FROM (SELECT xid, local_xact, count(coalesce(old_image, new_image)) AS n, max(changed) AS changed
        FROM treaty_at.change GROUP BY 1, 2) c
  GROUP BY c.xid ORDER BY min(c.changed)
$$;
