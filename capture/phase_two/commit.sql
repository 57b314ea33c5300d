-- Phase two. It ends all of a global transaction's branches in this database at once.
-- This file has the commit and the operators' functions, and phase_two/undo.sql the rollback.

-- Waits for a branch that is registered and has not committed yet.
-- native/release.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.await_branches(me text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  ignored text := set_config('treaty.outside', 'off', true); -- or the extension makes the undo wait for itself
BEGIN
  IF NOT pg_try_advisory_xact_lock(treaty_at.seal_lock(), hashtext(me)) THEN
    PERFORM treaty_at.await_seal_lock(me, shared => false);
  END IF;
  LOCK TABLE treaty_at.overruled IN ROW EXCLUSIVE MODE;
  RETURN true;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.begin_phase_two(me text, keep boolean) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM treaty_at.require_phase_two();
  IF NOT keep THEN
    -- This lock only tells waiters to give way.
    PERFORM pg_try_advisory_xact_lock_shared(treaty_at.undo_lock(), hashtext(me));
  END IF;
  PERFORM treaty_at.await_branches(me);
  -- undo() sets treaty.internal, so that its own call of release() passes.
  IF EXISTS (SELECT FROM treaty_at.overruled WHERE xid = me AND kept <> keep)
     AND current_setting('treaty.internal', true) IS DISTINCT FROM 'true' THEN
    RAISE 'an operator has % the rows of % with "treaty at resolve", against its outcome;'
      ' correct them by hand, then run "treaty tx give-up --branch"',
      CASE WHEN keep THEN 'undone' ELSE 'kept' END, me
        USING ERRCODE = 'integrity_constraint_violation';
  END IF;
END $$;

-- Deletes the images and locks of transactions whose seal lock the caller has.
--
-- The sweep would release sealed rows again after a crash, so with `lazily` their release is not
-- flushed. The next writer's commit flushes it.
CREATE OR REPLACE FUNCTION treaty_at.delete_locks(xids text[], lazily boolean) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  has_claims boolean;
  all_sealed boolean;
  kept text[];
  ignored text;
BEGIN
  -- undo() sets treaty.internal, and has kept its images.
  ignored := CASE WHEN treaty_at.keeps_former_rows()
                       AND current_setting('treaty.internal', true) IS DISTINCT FROM 'true'
                  THEN treaty_at.keep_branches(xids) END;
  -- Every commit runs this, and one statement costs less than two.
  WITH changes AS (DELETE FROM treaty_at.change WHERE xid = ANY (xids) RETURNING xid, lock, old_key, place),
       branches AS (DELETE FROM treaty_at.branch WHERE xid = ANY (xids) RETURNING sealed)
  SELECT EXISTS (SELECT FROM changes WHERE treaty_at.has_claim(lock) OR treaty_at.is_kept(old_key)),
         NOT EXISTS (SELECT FROM branches WHERE NOT sealed),
         ARRAY(SELECT concat_ws(' ', xid, lock, place IS NOT NULL) FROM changes WHERE treaty_at.is_kept(old_key))
  INTO has_claims, all_sealed, kept;
  IF kept <> '{}' AND treaty_at.keeps_former_rows() THEN
    PERFORM treaty_at.note_released(kept);
  END IF;
  IF has_claims THEN
    DELETE FROM treaty_at.claim WHERE xid = ANY (xids);
  END IF;
  IF lazily AND all_sealed THEN
    ignored := set_config('synchronous_commit', 'off', true);
  END IF;
END $$;

-- The transactions among these that an operator has bypassed or ended, or that were hung.
CREATE OR REPLACE FUNCTION treaty_at.marked(xids text[]) RETURNS SETOF text
LANGUAGE sql STABLE AS $$
  SELECT xid FROM treaty_at.bypassed WHERE xid = ANY (xids)
  UNION ALL
  SELECT xid FROM treaty_at.overruled WHERE xid = ANY (xids)
$$;

-- Whether the extension has released a transaction. It takes only one whose branch is sealed.
CREATE OR REPLACE FUNCTION treaty_at.try_native_release(me text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF NOT treaty_at.is_native() THEN -- a CASE would load the library, which may be gone
    RETURN false;
  END IF;
  RETURN treaty_at.native(treaty_at.version(), 'release', me) IS NOT NULL;
END $$;

-- Commits several transactions with one call, and returns those that it has released. It waits for
-- none of them, so a slow local commit delays no other. The agent passes the rest to release().
CREATE OR REPLACE FUNCTION treaty_at.release_many(xids text[]) RETURNS text[]
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  me text;
  released text[] := '{}';
  ended text[] := '{}';
  ignored text;
BEGIN
  IF NOT treaty_at.may_run_phase_two() THEN
    PERFORM treaty_at.require_phase_two();
  END IF;
  -- These are the two locks of await_branches().
  FOREACH me IN ARRAY xids LOOP
    IF treaty_at.try_native_release(me) THEN
      released := released || me;
    ELSIF pg_try_advisory_xact_lock(treaty_at.seal_lock(), hashtext(me)) THEN
      ended := ended || me;
    END IF;
  END LOOP;
  IF ended = '{}' THEN
    ignored := set_config('synchronous_commit', 'off', true); -- as in delete_locks()
    RETURN released;
  END IF;
  LOCK TABLE treaty_at.overruled IN ROW EXCLUSIVE MODE;
  PERFORM FROM treaty_at.marked(ended);
  IF FOUND THEN
    RETURN released;
  END IF;
  ignored := treaty_at.delete_locks(ended, lazily => true);
  RETURN released || ended;
END $$;

-- Commits a transaction: its rows stay, and its images and locks go. A rollback ends with this too.
-- native/release.c has the usual case in C. Change both; tests/live/capture/twins.py compares them.
CREATE OR REPLACE FUNCTION treaty_at.release(me text, lazily boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off
SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  ignored text;
BEGIN
  IF NOT treaty_at.may_run_phase_two() THEN
    PERFORM treaty_at.require_phase_two();
  END IF;
  IF (CASE WHEN lazily THEN treaty_at.try_native_release(me) END) THEN
    ignored := set_config('synchronous_commit', 'off', true); -- as in delete_locks()
    RETURN;
  END IF;
  ignored := treaty_at.await_branches(me);
  PERFORM FROM treaty_at.marked(ARRAY[me]);
  IF FOUND THEN
    PERFORM treaty_at.begin_phase_two(me, keep => true); -- fails if an operator has undone it
    DELETE FROM treaty_at.bypassed WHERE xid = me;
  END IF;
  ignored := treaty_at.delete_locks(ARRAY[me], lazily);
END $$;

-- The net changes of a transaction, for people.
CREATE OR REPLACE FUNCTION treaty_at.images(me text) RETURNS SETOF treaty_at.step
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.require_phase_two();
  RETURN QUERY SELECT * FROM treaty_at.steps_in_full(treaty_at.steps_of(me));
END $$;

-- Lets the guard tell waiting writers that the rollback needs an operator.
CREATE OR REPLACE FUNCTION treaty_at.mark_hung(me text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.require_phase_two();
  PERFORM treaty_at.await_branches(me);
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
    SELECT array_agg(n), array_agg(target) INTO numbers, targets FROM treaty_at.undo(me)
    WHERE dirty;
    IF numbers IS NOT NULL
       AND (NOT overwrite OR EXISTS (SELECT FROM treaty_at.undo(me, numbers, targets))) THEN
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
  INSERT INTO treaty_at.overruled
  SELECT me, false FROM treaty_at.change WHERE xid = me LIMIT 1
  ON CONFLICT DO NOTHING;
  RETURN EXISTS (SELECT FROM treaty_at.overruled WHERE xid = me);
END $$;

-- The transactions that hold locks. `sealed` is false if one committed without a seal, so that no
-- branch is known to have been registered.
CREATE OR REPLACE FUNCTION treaty_at.holders()
RETURNS TABLE (xid text, row_count bigint, idle_ms bigint, sealed boolean)
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT c.xid, sum(c.n)::bigint,
         (extract(epoch FROM clock_timestamp() - max(c.changed)) * 1000)::bigint,
         bool_and(EXISTS (SELECT FROM treaty_at.branch b
                          WHERE b.xid = c.xid AND b.local_xact = c.local_xact AND b.sealed))
  FROM (SELECT xid, local_xact, count(coalesce(old_image, new_image)) AS n, max(changed) AS changed
        FROM treaty_at.change GROUP BY 1, 2) c
  GROUP BY c.xid ORDER BY min(c.changed)
$$;
