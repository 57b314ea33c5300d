-- The database's part in deadlock detection (tc/core/deadlock/deadlock.h). An agent lists the sessions of
-- global transactions, and ends the wait that the coordinator names.
--
-- A session's xid is a setting, which no other session can read. So enter() also puts it into
-- advisory locks, which end with the local transaction, and so survive a pooler.
--
-- A LOCK TABLE may have to precede the snapshot, which any function call would take. So before it,
-- a client that has not joined saves its application_name in treaty.application_name, and sets it
-- to 'treaty lock ' and the xid's last 51 characters, both by SET LOCAL. The join restores the name.

DO $$
BEGIN
  -- The time, in seconds since 1970, until which the agents see the waits of every database.
  IF pg_catalog.to_regclass('treaty_at.detected_until') IS NULL THEN
    CREATE SEQUENCE treaty_at.detected_until MINVALUE 0;
  END IF;
END $$;

-- The client sets treaty.deadlocks before it joins. With 'basic' it reports a victim's cancel as a
-- conflict. With 'full' it also relies on the detector. A client in plain SQL sets nothing.
-- native/join.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.client_kind() RETURNS int LANGUAGE sql STABLE AS $$
  SELECT CASE pg_catalog.current_setting('treaty.deadlocks', true)
           WHEN 'basic' THEN 1 WHEN 'full' THEN 2 ELSE 0 END
$$;

-- An xid's number, or NULL if it has none that fits.
-- native/join.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.number_of(xid text) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
  SELECT CASE
    WHEN pg_catalog.rtrim(xid, '0123456789') NOT LIKE '%:' OR xid LIKE '%:' THEN NULL
    WHEN pg_catalog.split_part(xid, ':', -1)::numeric <= 9223372036854775807
      THEN pg_catalog.split_part(xid, ':', -1)::bigint END
$$;

-- Whether a cycle through this session's wait will be detected, and its client relies on that.
CREATE OR REPLACE FUNCTION treaty_at.relies_on_detector() RETURNS boolean LANGUAGE sql AS $$
  SELECT treaty_at.client_kind() = 2 AND NOT pg_catalog.pg_is_in_recovery()
     AND coalesce(pg_catalog.pg_sequence_last_value('treaty_at.detected_until'), 0)
         > pg_catalog.date_part('epoch', pg_catalog.clock_timestamp())
$$;

-- The statement that lets the admin see and cancel other roles' statements, or NULL if it can.
CREATE OR REPLACE FUNCTION treaty_at.missing_detector_grant() RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pg_has_role('pg_read_all_stats', 'USAGE') AND pg_has_role('pg_signal_backend', 'USAGE') THEN
    RETURN NULL;
  END IF;
  RETURN format('GRANT pg_read_all_stats, pg_signal_backend TO %I', current_user);
END $$;

-- Tells one statement of a session, or one pause, from its others.
CREATE OR REPLACE FUNCTION treaty_at.statement_id(state_change timestamptz) RETURNS bigint
LANGUAGE sql STABLE AS $$
  SELECT (EXTRACT(epoch FROM state_change) * 1000000)::bigint
$$;

-- The sessions of this coordinator's transactions whose statement or pause has lasted 200 ms, if
-- any session's statement has. `holder` is the xid that one awaits in await_row(). A session that
-- has changed its xid within its local transaction is left out, because its old locks remain.
CREATE OR REPLACE FUNCTION treaty_at.joined_sessions(coordinator text, sees_all boolean)
RETURNS TABLE (pid int, xid text, statement bigint, for_ms bigint, is_idle boolean, holder text,
               may_cancel boolean, client int)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  noticed timestamptz := clock_timestamp() - interval '200ms';
  now_s bigint := date_part('epoch', noticed);
  until_s bigint := coalesce(pg_sequence_last_value('treaty_at.detected_until'), 0);
  this_database oid := (SELECT oid FROM pg_database WHERE datname = current_database());
BEGIN
  PERFORM treaty_at.require_phase_two();
  IF NOT EXISTS (SELECT FROM pg_stat_get_activity(NULL) a
                 WHERE a.datid = this_database AND a.state = 'active' AND a.state_change < noticed
                   AND a.backend_type = 'client backend') THEN
    RETURN;
  END IF;
  IF sees_all AND until_s < now_s + 3 AND NOT current_setting('transaction_read_only')::boolean THEN
    PERFORM setval('treaty_at.detected_until', now_s + 5);
  END IF;
  RETURN QUERY
  WITH mark AS MATERIALIZED (
    SELECT l.pid, l.classid::bigint AS class, l.objid::bigint AS key FROM pg_lock_status() l
    WHERE l.locktype = 'advisory' AND l.objsubid = 2 AND l.database = this_database
  ), joined AS (
    SELECT j.pid, x.xid, (high.class - treaty_at.number_lock(1))::int AS client
    FROM mark j
    JOIN mark low ON low.pid = j.pid AND low.class = treaty_at.number_lock(0)
    JOIN mark high ON high.pid = j.pid AND high.class - treaty_at.number_lock(1) BETWEEN 0 AND 2,
    concat(coordinator, ':', (high.key << 32) | low.key) x (xid)
    WHERE j.class = treaty_at.join_lock() AND hashtext(x.xid)::oid::bigint = j.key
      AND NOT EXISTS (SELECT FROM mark m
                      WHERE m.pid = j.pid AND m.class = treaty_at.left_lock() AND m.key = j.key)
    UNION ALL
    SELECT a.pid, x.xid, 2 FROM pg_stat_get_activity(NULL) a,
    concat(coordinator, ':', split_part(a.application_name, ':', -1)) x (xid)
    WHERE a.datid = this_database AND a.application_name = 'treaty lock ' || right(x.xid, 51)
  )
  SELECT j.pid, j.xid COLLATE "default", treaty_at.statement_id(a.state_change),
         (date_part('epoch', noticed - a.state_change) * 1000)::bigint + 200, a.state <> 'active',
         (SELECT b.xid COLLATE "default" FROM mark m
          JOIN treaty_at.branch b ON hashtext(b.xid)::oid::bigint = m.key
          WHERE m.pid = j.pid AND m.class = treaty_at.awaited_holder_lock() LIMIT 1),
         pg_has_role(a.usesysid, 'USAGE')
           OR NOT (SELECT rolsuper FROM pg_roles WHERE oid = a.usesysid),
         j.client
  FROM joined j JOIN pg_stat_get_activity(NULL) a ON a.pid = j.pid
  WHERE a.state_change < noticed AND (a.state = 'active' OR a.state LIKE 'idle in transaction%')
    AND treaty_at.missing_detector_grant() IS NULL
  ORDER BY j.pid;
END $$;

-- The first key of the victim_lock() that an agent has for this session, or NULL.
CREATE OR REPLACE FUNCTION treaty_at.own_verdict() RETURNS int LANGUAGE plpgsql AS $$
BEGIN
  RETURN (SELECT max(l.classid::int) FROM pg_lock_status() l
          WHERE l.locktype = 'advisory' AND l.objsubid = 2 AND l.objid = pg_backend_pid()::oid
            AND l.classid IN (treaty_at.victim_lock(false), treaty_at.victim_lock(true)));
END $$;

-- Ends the wait of that statement, if it still runs, and says whether it has cancelled it.
CREATE OR REPLACE FUNCTION treaty_at.end_wait(waiter int, statement bigint, has_ended boolean)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  is_guarded boolean;
  is_blocked boolean;
BEGIN
  PERFORM treaty_at.require_phase_two();
  SELECT bool_or(l.classid = treaty_at.awaited_holder_lock()) INTO is_guarded FROM pg_lock_status() l
  WHERE l.pid = waiter AND l.locktype = 'advisory' AND l.objsubid = 2
    AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
  HAVING bool_or(l.classid = treaty_at.join_lock());
  IF is_guarded IS NULL THEN
    SELECT false INTO is_guarded FROM pg_stat_get_activity(waiter) a
    JOIN pg_database d ON d.oid = a.datid AND d.datname = current_database()
    WHERE starts_with(a.application_name, 'treaty lock ');
  END IF;
  -- await_row() looks for victim_lock() every 20 ms, and raises an error that every client knows.
  FOR attempt IN 1..CASE WHEN is_guarded THEN 20 ELSE 1 END LOOP
    PERFORM pg_stat_clear_snapshot();
    SELECT a.wait_event_type = 'Lock' INTO is_blocked FROM pg_stat_get_activity(waiter) a
    WHERE treaty_at.statement_id(a.state_change) = statement;
    IF NOT FOUND OR is_guarded IS NULL THEN
      RETURN false;
    ELSIF NOT is_guarded THEN
      RETURN CASE WHEN is_blocked THEN pg_cancel_backend(waiter) ELSE false END;
    END IF;
    PERFORM pg_try_advisory_xact_lock_shared(treaty_at.victim_lock(has_ended), waiter);
    PERFORM pg_sleep(0.01);
  END LOOP;
  RETURN false;
END $$;
