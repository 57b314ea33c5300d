-- Makes an error that a routine's handler has caught wait as the client's own does (reads/errors.sql). The handler
-- may have turned it into a result, such as "paid already".
--
-- The extension sees each such error. Without it, only the server's row counters show that a write was taken
-- back, and not why. An error that comes before the write, such as a CHECK's, is left to uses_of().

-- For native/caught.c, at the end of the client's statement. `error` is as for after_error(). `written` is the
-- failed statement's table if that may have met a row which the hook has not tested, and otherwise NULL.
CREATE OR REPLACE FUNCTION treaty_at.await_caught_error(error text, written oid) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  started timestamptz := pg_catalog.statement_timestamp();
BEGIN
  IF NOT treaty_at.reads_wait() THEN
    RETURN false;
  END IF;
  PERFORM treaty_at.await_source(s.rel, s.columns, s.lookup, s.is_duplicate, started)
  FROM treaty_at.sources_of(error::jsonb) s;
  IF NOT FOUND AND written IS NOT NULL THEN
    PERFORM treaty_at.await_source(written, NULL, NULL, false, started);
  END IF;
  PERFORM pg_catalog.set_config('treaty.seen', '', true);
  RETURN treaty_at.check_read_time(started);
END $$;

-- How often the session has scanned each table that these uses may read, although their source does not show it
-- for certain. A rollback releases the table's lock, but leaves the server's counters. Those may also include the
-- local transactions of the last second. Without counters, each table has a new number.
CREATE OR REPLACE FUNCTION treaty_at.scan_counts(uses jsonb) RETURNS jsonb
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
BEGIN
  RETURN CASE WHEN uses ? 'dynamic' OR strpos(uses::text, 'may_read') > 0 THEN (
    SELECT jsonb_object_agg(t, n) FROM (
      SELECT treaty_at.tables_behind_handler(uses) WHERE uses ? 'dynamic'
      UNION SELECT unnest(treaty_at.used_tables(uses, 'may_read'))) tables (t),
      LATERAL (SELECT CASE WHEN current_setting('track_counts')::boolean
                 THEN pg_stat_get_xact_numscans(t) + coalesce(sum(pg_stat_get_xact_numscans(indexrelid)), 0)
                 ELSE EXTRACT(epoch FROM clock_timestamp()) END
               FROM pg_index WHERE indrelid = t) scans (n)
    WHERE n > 0) END;
END $$;

-- The tables whose scan_counts() differ from those in the member `scans` of these uses.
CREATE OR REPLACE FUNCTION treaty_at.scanned_since(uses jsonb) RETURNS oid[] LANGUAGE sql AS $$
  SELECT ARRAY(SELECT key::oid FROM pg_catalog.jsonb_each(treaty_at.scan_counts(uses))
               WHERE value IS DISTINCT FROM uses -> 'scans' -> key)
$$;

-- The tables that code with a handler may write.
CREATE OR REPLACE FUNCTION treaty_at.tables_behind_handler(uses jsonb) RETURNS SETOF oid
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF uses ? 'dynamic' THEN
    RETURN QUERY SELECT oid FROM pg_class
    WHERE treaty_at.is_user_object(oid) AND relkind = 'r' AND relpersistence <> 't'
      AND relnamespace <> 'treaty_at'::regnamespace;
  ELSE
    RETURN QUERY SELECT unnest(treaty_at.used_tables(uses, 'writes'));
  END IF;
END $$;

-- For each of those tables, a pair: how many inserts, and how many other writes, have left no image. The server's
-- counters outlive a handler's rollback, and the images do not. The counters may also include earlier local
-- transactions, so only a difference between two results means something.
CREATE OR REPLACE FUNCTION treaty_at.lost_writes(uses jsonb) RETURNS jsonb
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
BEGIN
  RETURN (
    SELECT coalesce(jsonb_object_agg(t, ARRAY[tried.inserts - coalesce(own.inserts, 0),
                                              tried.others - coalesce(own.others, 0)]), '{}')
    FROM treaty_at.tables_behind_handler(uses) t
    CROSS JOIN LATERAL (SELECT pg_stat_get_xact_tuples_inserted(t),
                               pg_stat_get_xact_tuples_updated(t) + pg_stat_get_xact_tuples_deleted(t))
      tried (inserts, others)
    LEFT JOIN (SELECT rel, count(*) FILTER (WHERE verb = 'INSERT'), count(*) FILTER (WHERE verb <> 'INSERT')
               FROM treaty_at.own_changes(treaty_at.current_xid()) GROUP BY rel) own (rel, inserts, others)
      ON own.rel = t
    WHERE tried.inserts + tried.others > 0);
END $$;

-- Where the error of a key can come from, if a write to `written` has failed: a table, the fields of the key in its
-- images, and whether a holder must have removed that key, or else added it. `has_changed` is false if the write
-- was an INSERT. Its trigger has then waited for the duplicates that it could see, so `is_awaited`.
CREATE OR REPLACE FUNCTION treaty_at.key_sources(written regclass, has_changed boolean)
RETURNS TABLE (rel regclass, positions int[], is_removed boolean, is_awaited boolean) LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN QUERY
  SELECT written, treaty_at.index_positions(i), false, NOT has_changed AND treaty_at.finds_all_duplicates(written)
  FROM treaty_at.unique_indexes(written) i
  UNION ALL
  SELECT member, treaty_at.positions_of(member, ARRAY(
           SELECT attname FROM pg_attribute WHERE attrelid = other.rel AND attnum = ANY (other.key))),
         NOT k.of_parent, false
  FROM treaty_at.foreign_keys(written) k,
    LATERAL (SELECT (k.fk).conrelid, (k.fk).conkey WHERE k.of_parent AND has_changed
             UNION ALL SELECT (k.fk).confrelid, (k.fk).confkey WHERE NOT k.of_parent) other (rel, key),
    LATERAL (SELECT other.rel::regclass UNION SELECT relid FROM pg_partition_tree(other.rel)) m (member);
END $$;

-- Waits for the holders that may have failed one of those writes since treaty.seen. `uses` has lost_writes() from
-- before them as its member `lost`. Without that, or without counters, each of the writes may have failed.
CREATE OR REPLACE FUNCTION treaty_at.await_lost_writes(uses jsonb) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  seen pg_snapshot := current_setting('treaty.seen');
  before jsonb := CASE WHEN current_setting('track_counts')::boolean THEN uses -> 'lost' END;
  written oid;
  has_changed boolean;
  has_lost boolean := false;
  fitting jsonb;
BEGIN
  IF NOT treaty_at.is_on('treaty.wait_for_unknown_duplicates') THEN
    RETURN false;
  END IF;
  FOR written, has_changed IN
    SELECT t, true FROM treaty_at.tables_behind_handler(uses) t WHERE before IS NULL
    UNION ALL
    SELECT key::oid, value -> 1 <> coalesce(before -> key -> 1, '0') FROM jsonb_each(treaty_at.lost_writes(uses))
    WHERE before IS NOT NULL AND value <> coalesce(before -> key, '[0, 0]')
  LOOP
    has_lost := true;
    IF before IS NOT NULL THEN
      PERFORM treaty_at.refuse_hidden_cause(written);
    END IF;
    SELECT jsonb_agg(DISTINCT jsonb_build_array(h.holder, s.rel::oid, NULL)) INTO fitting
    FROM treaty_at.key_sources(written, has_changed) s, LATERAL (
      SELECT c.xid FROM treaty_at.changes_in(s.rel) c
      WHERE c.xid <> treaty_at.own_xid()
        AND CASE WHEN s.is_removed THEN treaty_at.adds_key(c.new_image, c.old_image, s.positions)
                 ELSE treaty_at.adds_key(c.old_image, c.new_image, s.positions) END
        AND (NOT s.is_awaited OR EXISTS (SELECT FROM treaty_at.branch b
                                         WHERE b.xid = c.xid AND NOT pg_visible_in_snapshot(b.local_xact, seen)))
      UNION ALL
      SELECT f.holder FROM treaty_at.former_since_seen(s.rel) f
      WHERE f.holder IS NOT NULL AND treaty_at.branch_in(f.holder) IS NULL) h (holder);
    IF fitting IS NOT NULL THEN
      PERFORM treaty_at.await_found(jsonb_build_object('fitting', fitting, 'routine', 'has caught an error that may come from'));
    END IF;
  END LOOP;
  RETURN has_lost;
END $$;
