-- The pause of `treaty at drain`: only global transactions that already hold rows here may go on.
--
-- The setting `drains` has the end of each running drain's lease. It is null if there is none.
-- No session state is involved, so a pooler may move a drain between connections.

-- Starts or renews a drain's lease, or with an empty interval ends it.
CREATE OR REPLACE FUNCTION treaty_at.pause(drain text, lease interval) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  was_internal boolean := treaty_at.set_internal(true);
  leases jsonb;
BEGIN
  PERFORM treaty_at.require_phase_two();
  PERFORM treaty_at.lock_settings();
  SELECT jsonb_object_agg(l.key, l.until) INTO leases
  FROM (SELECT key, value::timestamptz
        FROM jsonb_each_text(nullif(treaty_at.settings() -> 'drains', 'null')) WHERE key <> drain
        UNION ALL SELECT drain, clock_timestamp() + lease) l (key, until)
  WHERE l.until > clock_timestamp();
  PERFORM treaty_at.configure(jsonb_build_object('drains', leases));
  PERFORM treaty_at.end_renames(); -- so a backfill after the drain does not count as stale
  PERFORM treaty_at.set_internal(was_internal);
END $$;

-- Refuses a new global transaction during a pause. The error has no hint, because a hook would
-- then repeat the statement, while the transaction keeps its rows in other databases.
CREATE OR REPLACE FUNCTION treaty_at.check_pause(me text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF EXISTS (SELECT FROM jsonb_each_text(nullif(treaty_at.settings() -> 'drains', 'null'))
             WHERE clock_timestamp() < value::timestamptz)
     AND current_setting('transaction_read_only') = 'off' AND NOT treaty_at.has_written()
     AND NOT EXISTS (SELECT FROM treaty_at.branch b WHERE b.xid = me) THEN
    RAISE '"treaty at drain" has paused new global transactions in the database %, such as %;'
      ' roll back and try again',
      current_database(), me USING ERRCODE = 'serialization_failure';
  END IF;
END $$;

-- What a drain waits for: the holders, and the sessions that may be about to commit an image.
--
-- A row trigger checks the pause after it has locked treaty_at.change. So a writer either sees the
-- pause, or has that lock or a committed row by now. The rows are read after the locks, which a
-- commit releases.
CREATE OR REPLACE FUNCTION treaty_at.drain_blockers() RETURNS TABLE (xid text, pid int)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  writers int[] := ARRAY(
    SELECT l.pid FROM pg_lock_status() l
    WHERE l.relation = 'treaty_at.change'::regclass AND l.mode = 'RowExclusiveLock'
      AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database()));
BEGIN
  PERFORM treaty_at.require_phase_two();
  RETURN QUERY SELECT h.xid, NULL::int FROM treaty_at.holders() h
               UNION ALL SELECT NULL, unnest(writers);
END $$;
