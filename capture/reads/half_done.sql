-- Finds a committed holder of whose changes a statement may have seen only a part. The statement's snapshot
-- is no older than treaty.seen, and no newer than `until`, where NULL is now.

-- The branches in these tables that keep_branches() has stored since treaty.seen.
CREATE OR REPLACE FUNCTION treaty_at.kept_branches(tables oid[]) RETURNS text[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
BEGIN
  RETURN array_remove(ARRAY(SELECT DISTINCT treaty_at.branch_in(f.holder)
                            FROM unnest(tables) t, treaty_at.former_since_seen(t) f), NULL);
END $$;

-- A holder with one of these distinct branches that the snapshot may show, and another that it may not.
CREATE OR REPLACE FUNCTION treaty_at.split_holder(branches text[], until pg_snapshot) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF cardinality(branches) < 2 THEN
    RETURN NULL;
  END IF;
  RETURN (SELECT holder
          FROM (SELECT split_part(b, ' ', 1), split_part(b, ' ', 2)::xid8 FROM unnest(branches) b
                WHERE strpos(b, ' ') > 0) b (holder, local_xact)
          GROUP BY holder
          HAVING count(*) > 1 AND bool_or(pg_visible_in_snapshot(local_xact, until)) IS NOT FALSE
            AND NOT bool_and(pg_visible_in_snapshot(local_xact, current_setting('treaty.seen')::pg_snapshot))
          LIMIT 1);
END $$;

-- False if half_done() would find nobody in these tables. It needs no plan.
CREATE OR REPLACE FUNCTION treaty_at.may_be_half_done(tables oid[], until pg_snapshot) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
  RETURN treaty_at.split_holder(treaty_at.kept_branches(tables), until) IS NOT NULL;
END $$;

-- Such a holder whose two branches both fit an entry of treaty.plans, or NULL. Call it after the wait for
-- the holders that `until` shows, because only then are their branches complete.
CREATE OR REPLACE FUNCTION treaty_at.half_done(entry jsonb, until pg_snapshot) RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
  IF NOT treaty_at.may_be_half_done(coalesce((entry ->> 'tables')::oid[], treaty_at.tables_of(NULL)), until) THEN
    RETURN NULL;
  END IF;
  entry := treaty_at.find_fitting(entry - 'fitting');
  RETURN treaty_at.split_holder(
    ARRAY(SELECT f ->> 0 FROM pg_catalog.jsonb_array_elements(entry -> 'fitting') f), until);
END $$;

-- half_done() for these holders' branches in any table, if other statements share the snapshot.
CREATE OR REPLACE FUNCTION treaty_at.half_done_anywhere(holders text[], until pg_snapshot) RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
  RETURN treaty_at.split_holder(ARRAY(SELECT b FROM pg_catalog.unnest(treaty_at.kept_branches('{0}')) b
                                      WHERE pg_catalog.split_part(b, ' ', 1) = ANY (holders)), until);
END $$;

-- Fails unless `holder`, a result of half_done(), is NULL.
CREATE OR REPLACE FUNCTION treaty_at.refuse_half_done(holder text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF holder IS NOT NULL THEN
    RAISE 'the global transaction % has changed this statement''s rows in several steps, and the statement may'
      ' have seen only some of them; roll back and try again', holder
      USING ERRCODE = 'serialization_failure', DETAIL = 'Holder: ' || holder, HINT = treaty_at.retry_hint();
  END IF;
  RETURN true;
END $$;
