-- Decides and waits for the extension's hook, once that has found a rival's change (native/reads.c and
-- native/locks.c). These functions have the rights of the statement.

-- The hook calls this under the statement's snapshot, which is from `started`. It names one of:
--   plan      the statement, whose probe decides
--   rel       a table that is read whole
--   holder    with `rel` and `need`, a change that is known to matter
-- That snapshot shows each change and each partner that a scan can see, so the probe needs no former rows.
-- With `has_run`, the statement may have followed newer versions of rows, and gets a second probe.
-- With `is_shared`, a stable function may read other tables under the same snapshot.
--
-- Returns NULL if the statement may go on, 'probe' if a holder's wait needs the plan after all, and with
-- `may_repeat`, 'repeat' instead of the conflict for a snapshot between two branches. Outside code has
-- no retry, so it also gets that after a rollback, unless it writes values that it may have read before.
CREATE OR REPLACE FUNCTION treaty_at.decide_for_hook(plan text, rel oid, holder text, need bigint,
                                                     has_run boolean, is_shared boolean, may_repeat boolean,
                                                     started timestamptz)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
  seen pg_snapshot := pg_catalog.pg_current_snapshot();
  entry jsonb;
  verdict text;
  ignored text;
BEGIN
  IF holder IS NULL THEN
    entry := CASE WHEN plan IS NULL THEN pg_catalog.jsonb_build_object('tables', ARRAY[rel]::text)
                  ELSE treaty_at.entry_of(plan::jsonb) END;
  END IF;
  IF holder IS NULL AND NOT has_run THEN
    entry := treaty_at.find_fitting(entry);
    IF NOT entry ? 'fitting' THEN
      RETURN NULL;
    END IF;
  END IF;
  ignored := pg_catalog.set_config('treaty.seen', seen::text, true);
  IF may_repeat AND treaty_at.is_outside() AND NOT treaty_at.has_old_snapshot() AND EXISTS (
       SELECT FROM pg_catalog.jsonb_array_elements(coalesce(
         entry -> 'fitting', pg_catalog.jsonb_build_array(pg_catalog.jsonb_build_array(holder, rel, need)))) f
       WHERE treaty_at.await_rollback(f ->> 0, (f ->> 1)::oid, (f ->> 2)::bigint)) THEN
    verdict := 'repeat';
  ELSIF holder IS NOT NULL THEN
    ignored := treaty_at.await_commit(holder, rel, need);
    verdict := CASE WHEN treaty_at.may_be_half_done(ARRAY[CASE WHEN is_shared THEN 0 ELSE rel END],
                                                    CASE WHEN NOT has_run THEN seen END)
                    THEN 'probe' END;
  ELSIF has_run THEN
    ignored := treaty_at.await_whole(entry);
  ELSE
    ignored := treaty_at.await_found(entry);
    holder := CASE WHEN is_shared THEN treaty_at.half_done_anywhere(
      ARRAY(SELECT f ->> 0 FROM pg_catalog.jsonb_array_elements(entry -> 'fitting') f), seen)
      ELSE treaty_at.half_done(entry, seen) END;
    verdict := CASE WHEN holder IS NOT NULL AND may_repeat THEN 'repeat' END;
    ignored := CASE WHEN verdict IS NULL THEN treaty_at.refuse_half_done(holder) END;
  END IF;
  ignored := pg_catalog.set_config('treaty.seen', '', true);
  ignored := treaty_at.check_read_time(started);
  RETURN verdict;
END $$;

-- The result of lock_searches() for one row, or NULL if the table's locks are not kept.
CREATE OR REPLACE FUNCTION treaty_at.search_for_row(rel regclass, place tid) RETURNS jsonb
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
  query text := treaty_at.candidates_sql(rel, 't', 't', format('t.ctid = %L', place), NULL, lists_all => false);
BEGIN
  RETURN CASE WHEN query IS NOT NULL THEN jsonb_build_object('rel', rel::oid, 'query', query) END;
END $$;

-- Keeps the lock of a row that the statement has just locked.
CREATE OR REPLACE FUNCTION treaty_at.keep_for_hook(rel oid, place tid, key_share boolean) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  search jsonb := treaty_at.search_for_row(rel, place);
BEGIN
  IF search IS NOT NULL AND treaty_at.is_on('treaty.keep_locks') THEN
    PERFORM treaty_at.keep_found(search, NULL, key_share);
  END IF;
  RETURN true;
END $$;

-- For native/advisory.c. With `has_snapshot`, a statement is about to run under the caller's snapshot.
CREATE OR REPLACE FUNCTION treaty_at.keep_advisory_for_hook(has_snapshot boolean) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN treaty_at.keep_advisory_locks(CASE WHEN has_snapshot THEN pg_catalog.pg_current_snapshot() END);
END $$;

-- For native/seal.c, which runs as the admin: the kept locks of a branch that has written all their tables.
CREATE OR REPLACE FUNCTION treaty_at.claim_for_seal(me text) RETURNS boolean
LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
SET jit = off AS $$
BEGIN
  PERFORM FROM treaty_at.seal_kept_locks(me);
  RETURN true;
END $$;
