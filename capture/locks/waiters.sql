-- Lets agents see who waits in treaty_at.await_row(), and report that to the coordinator.
--
-- A waiter that fails takes its writes with it, and an agent may not see other roles' queries.
-- So a waiter uses only what is outside transactions and visible to all. For as long as it waits,
-- it has awaited_holder_lock(), awaited_table_lock() and awaited_row_lock().
--
-- Three sequences also remember the waits that end between two polls:
--   waits         counts the waits, once they have lasted 8 ms
--   conflicts     counts those that ended with await_row()'s error
--   last_blocker  the low 32 bits are the hash of the last holder that was waited for when it was
--                 over a second old; the high bits differ with each such wait
DO $$
DECLARE
  counter text;
BEGIN
  FOREACH counter IN ARRAY '{treaty_at.waits,treaty_at.conflicts,treaty_at.last_blocker}'::text[]
  LOOP
    IF pg_catalog.to_regclass(counter) IS NULL THEN
      EXECUTE pg_catalog.format('CREATE SEQUENCE %s MINVALUE 0', counter);
    END IF;
  END LOOP;
END $$;

-- Adds one. Two sessions that do so at the same instant may count as one, but nextval() would
-- change the application's lastval().
CREATE OR REPLACE FUNCTION treaty_at.count_one(counter regclass) RETURNS bigint
LANGUAGE plpgsql AS $$
BEGIN
  IF current_setting('transaction_read_only')::boolean THEN
    RETURN NULL;
  END IF;
  RETURN setval(counter, coalesce(pg_sequence_last_value(counter), 0) + 1);
END $$;

-- Call it in a subtransaction, whose rollback ends the announcement.
CREATE OR REPLACE FUNCTION treaty_at.announce_wait(holder text, rel regclass) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  number bigint;
BEGIN
  -- The locks come first, because an agent lists them only after the count has changed.
  PERFORM pg_try_advisory_xact_lock_shared(treaty_at.awaited_holder_lock(), hashtext(holder));
  PERFORM pg_try_advisory_xact_lock_shared(treaty_at.awaited_table_lock(), rel::oid::int);
  number := treaty_at.count_one('treaty_at.waits');
  -- The many brief holders of a busy database must not hide a forgotten one.
  IF number IS NOT NULL AND (SELECT c.changed < clock_timestamp() - interval '1s'
                             FROM treaty_at.change c WHERE c.xid = holder LIMIT 1) THEN
    PERFORM setval('treaty_at.last_blocker',
                   ((number & 2147483647) << 32) | hashtext(holder)::oid::bigint);
  END IF;
END $$;

-- Call it before announce_wait(). If `need` is NULL, it takes no lock.
CREATE OR REPLACE FUNCTION treaty_at.announce_row(need bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  PERFORM pg_try_advisory_xact_lock_shared(treaty_at.awaited_row_lock(0), need::bit(32)::int);
  PERFORM pg_try_advisory_xact_lock_shared(treaty_at.awaited_row_lock(1), (need >> 32)::int);
END $$;

-- The end of a waiter's error message if no agent seems to run, or ''. Each agent renews
-- treaty_at.uncovered every five seconds.
CREATE OR REPLACE FUNCTION treaty_at.missing_agent() RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  silence interval;
BEGIN
  IF pg_is_in_recovery() THEN
    RETURN '';
  END IF;
  -- An old snapshot hides later renewals.
  SELECT CASE WHEN treaty_at.has_old_snapshot() THEN now() ELSE clock_timestamp() END
         - max(u.listed)
  INTO silence FROM treaty_at.uncovered u;
  IF silence < interval '7s' THEN
    RETURN '';
  END IF;
  RETURN format('; no agent has checked this database %s, and the row stays locked until one does,'
                ' so make sure that "treaty agent" runs',
                coalesce('for ' || floor(extract(epoch FROM silence)) || ' s', 'yet'));
END $$;

-- An agent's poll. `marked` is the holder that `mark` names, unless that is the `known_mark` or has
-- ended.
CREATE OR REPLACE FUNCTION treaty_at.wait_counts(known_mark bigint, OUT waits bigint,
    OUT conflicts bigint, OUT mark bigint, OUT marked text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.require_phase_two();
  PERFORM treaty_at.end_renames(); -- sooner than publish() would
  waits := coalesce(pg_sequence_last_value('treaty_at.waits'), 0);
  conflicts := coalesce(pg_sequence_last_value('treaty_at.conflicts'), 0);
  mark := coalesce(pg_sequence_last_value('treaty_at.last_blocker'), 0);
  IF mark <> known_mark THEN
    SELECT b.xid INTO marked FROM treaty_at.branch b
    WHERE hashtext(b.xid)::oid::bigint = mark & 4294967295 LIMIT 1;
  END IF;
END $$;

-- The sessions that wait for a holder. Only the first waiter for a row is in await_row(); the
-- others wait for that one's row lock. The last three columns name the holder's row as
-- close_branch() does, and are NULL if it is unknown.
CREATE OR REPLACE FUNCTION treaty_at.row_waiters()
RETURNS TABLE (holder text, local_xact text, pid int, user_name text, application text,
               table_name text, is_global boolean, row_schema text, row_table text, row_key text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
BEGIN
  PERFORM treaty_at.require_phase_two();
  RETURN QUERY
  WITH RECURSIVE lock AS MATERIALIZED (
    SELECT l.*, a.usename, a.application_name FROM pg_lock_status() l
    JOIN pg_stat_activity a ON a.pid = l.pid
    WHERE a.datname = current_database()
      AND (l.locktype IN ('advisory', 'virtualxid') OR NOT l.granted)
  ), announced AS MATERIALIZED (
    SELECT l.pid, l.classid, l.objid FROM lock l WHERE l.locktype = 'advisory' AND l.objsubid = 2
  ), queued AS MATERIALIZED (
    SELECT l.pid, unnest(pg_blocking_pids(l.pid)) AS behind FROM lock l WHERE NOT l.granted
  ), waiter (pid, xid, rel, need) AS (
    SELECT h.pid, b.xid, t.objid, (high.objid::bigint << 32) | low.objid::bigint FROM announced h
    LEFT JOIN announced low ON low.pid = h.pid AND low.classid = treaty_at.awaited_row_lock(0)
    LEFT JOIN announced high ON high.pid = h.pid AND high.classid = treaty_at.awaited_row_lock(1)
    JOIN announced t ON t.pid = h.pid AND t.classid = treaty_at.awaited_table_lock()
    JOIN treaty_at.branch b ON hashtext(b.xid)::oid = h.objid
    WHERE h.classid = treaty_at.awaited_holder_lock()
    UNION SELECT q.pid, w.xid, w.rel, w.need FROM waiter w JOIN queued q ON q.behind = w.pid
  )
  SELECT DISTINCT ON (w.pid) w.xid COLLATE "default", l.virtualtransaction, w.pid,
         l.usename::text COLLATE "default", l.application_name, w.rel::regclass::text,
         EXISTS (SELECT FROM announced g WHERE g.pid = w.pid AND g.classid = treaty_at.join_lock()),
         held.names[1], held.names[2], held.key COLLATE "default"
  FROM waiter w JOIN lock l ON l.pid = w.pid
  LEFT JOIN LATERAL (
    SELECT treaty_at.names_of(c.rel) AS names, coalesce(c.new_key, c.old_key) AS key
    FROM treaty_at.change c WHERE c.lock = w.need AND c.xid = w.xid LIMIT 1) held ON true
  ORDER BY w.pid, w.xid;
END $$;
