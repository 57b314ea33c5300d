-- The wait: a session waits until another global transaction has released its locks, or gives way.
--
-- `me` is the writer's xid, or ''. A global transaction has three advisory locks, each on the
-- hash of its xid:
--   7090  shared, by each session that has joined it
--   7091  shared, by its rollback
--   7092  shared from a seal to the local commit, and exclusive by phase two; see treaty_at.await_seal_lock()

-- An old snapshot still shows a lock that phase two has deleted, but its xmax tells.
CREATE OR REPLACE FUNCTION treaty_at.is_live(deleter xid) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  near bigint := pg_snapshot_xmax(pg_current_snapshot())::text;
BEGIN
  RETURN deleter = 0 OR pg_xact_status(
    (near + ((deleter::text::bigint - near + 2147483648) & 4294967295) - 2147483648)::text::xid8)
    IS DISTINCT FROM 'committed';
END $$;

CREATE OR REPLACE FUNCTION treaty_at.is_hung(holder text) RETURNS boolean LANGUAGE sql AS $$
  SELECT EXISTS (SELECT FROM treaty_at.bypassed WHERE xid = holder AND rel::oid = 0)
$$;

-- The holder's lock `need`, and since when it has it. If the caller knows only the table, one of
-- the holder's rows there stands for it. base/wire/row_name.h has the format of the name.
CREATE OR REPLACE FUNCTION treaty_at.held_row(holder text, rel regclass, need bigint, OUT name text, OUT since timestamptz)
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF need IS NULL THEN
    SELECT c.lock INTO need FROM treaty_at.change c WHERE c.xid = holder AND c.rel = held_row.rel AND c.lock IS NOT NULL
    ORDER BY c.old_image IS NULL, c.changed LIMIT 1;
  END IF;
  SELECT min(c.changed) INTO since FROM treaty_at.change c WHERE c.lock = need AND c.xid = holder;
  name := regexp_replace((treaty_at.names_of(rel))[2] COLLATE "C", '^.*[.]|[^A-Za-z0-9_]', '', 'g')
          || '/' || to_hex(hashtextextended(current_database(), need)) || '@' || holder;
END $$;

-- Returns when the holder has released its locks. The waiter may hold row locks that the holder
-- needs, so it gives way as soon as it blocks the holder or a rollback, or the holder rolls back.
-- Longer cycles, and those across databases, are invisible here, so a wait that could be part of one lasts a second.
--
-- With treaty.queue, the client would rather queue for the row at the coordinator than hold a connection.
-- It waits only for a holder that has had the row for under 100 ms, so a slow holder dismisses all such waiters at once.
CREATE OR REPLACE FUNCTION treaty_at.await_row(me text, holder text, rel regclass, need bigint) RETURNS void
LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  started timestamptz := clock_timestamp();
  lock_wait interval := coalesce(nullif(current_setting('treaty.lock_wait', true), ''), '10s');
  lock_timeout interval := nullif(current_setting('lock_timeout'), '0');
  -- Time in the queue for the row counts, or each waiter would add its own wait to the next one's.
  deadline timestamptz := greatest(statement_timestamp() + lock_wait, started + least(lock_wait, '1s'));
  queues boolean := me <> '' AND current_setting('treaty.queue', true) = 'on';
  row_name text;
  held_since timestamptz;
  is_announced boolean := false;
  pause float := 0.002;
  rolls_back boolean;
  blocks_holder boolean; -- false: it blocks another global transaction; NULL: none
  overdue boolean;
  timed_out boolean;
  why text;
BEGIN
  WHILE coalesce((SELECT treaty_at.is_live(c.xmax) FROM treaty_at.change c WHERE c.xid = holder LIMIT 1), false) LOOP
    -- Most holders end within milliseconds, and listing the server's locks is expensive.
    IF clock_timestamp() < least(started + interval '8ms', started + lock_timeout, deadline) THEN
      PERFORM pg_sleep(0.001);
      CONTINUE;
    END IF;
    IF NOT is_announced THEN
      PERFORM treaty_at.announce_wait(holder, rel);
      is_announced := true;
    END IF;
    IF row_name IS NULL AND me <> '' THEN
      SELECT * INTO row_name, held_since FROM treaty_at.held_row(holder, rel, need);
    END IF;
    overdue := clock_timestamp() > started + interval '1s';
    WITH RECURSIVE session AS (
      SELECT l.pid, l.classid = 7091 AS undoes, l.objid = hashtext(holder)::oid AS of_holder FROM pg_lock_status() l
      WHERE l.locktype = 'advisory' AND l.classid IN (7090, 7091) AND l.objsubid = 2
        AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
    ), blocker (pid, of_holder) AS (
      SELECT unnest(pg_blocking_pids(pid)), of_holder FROM session WHERE of_holder OR undoes OR overdue
      UNION SELECT unnest(pg_blocking_pids(pid)), of_holder FROM blocker
    )
    SELECT EXISTS (SELECT FROM session WHERE of_holder AND undoes), (SELECT bool_or(of_holder) FROM blocker WHERE pid = pg_backend_pid())
    INTO rolls_back, blocks_holder;
    timed_out := clock_timestamp() > started + lock_timeout;
    why := CASE
      WHEN rolls_back THEN 'which is rolling back'
      WHEN blocks_holder THEN 'which in turn waits for this session'
      WHEN NOT blocks_holder THEN 'and another global transaction waits for this session'
      WHEN timed_out THEN 'and lock_timeout has passed'
      WHEN queues AND clock_timestamp() > least(held_since + interval '100ms', deadline) THEN 'so this one must queue for the row'
      WHEN clock_timestamp() > deadline THEN format('which did not end in time (see "treaty tx show %s"%s)', holder,
        CASE me WHEN '' THEN '; if this write comes from its own cancel handler or outside block, it can never have the row' END)
      -- Each cycle of global transactions has an older one that waits for a younger one.
      WHEN me <> '' AND (length(me), me COLLATE "C") < (length(holder), holder) AND overdue
        THEN 'which began later and may be waiting for this one in another database'
    END;
    IF why IS NOT NULL THEN
      PERFORM treaty_at.count_one('treaty_at.conflicts');
    END IF;
    IF why IS NOT NULL AND NOT rolls_back AND treaty_at.is_hung(holder) THEN
      RAISE 'a row of % is locked by the global transaction %, which is hung; no retry can succeed until an operator resolves it (see "treaty tx show %")',
        rel, holder, holder USING ERRCODE = CASE WHEN timed_out THEN '55P03' ELSE '40001' END, DETAIL = 'Holder: ' || holder,
          HINT = 'The holder must end first.';
    ELSIF why IS NOT NULL THEN
      -- Agents read the holder from the detail. The client packages compare the hint, and queue for the row's name.
      RAISE 'a row of % is locked by the global transaction %, %; roll back and try again%', rel, holder, why,
        coalesce(nullif(treaty_at.missing_agent(), ''), CASE WHEN me <> '' AND (overdue OR clock_timestamp() > deadline) AND queues IS NOT TRUE
          THEN '; with TREATY_COMPAT=0.6, retry queues for a hot row without holding a connection' ELSE '' END)
        USING ERRCODE = CASE WHEN timed_out THEN '55P03' ELSE '40001' END, DETAIL = 'Holder: ' || holder,
          CONSTRAINT = coalesce(row_name, ''),
          HINT = CASE WHEN rolls_back OR blocks_holder IS NOT NULL THEN 'Repeating the local transaction can succeed.'
                      ELSE 'The holder must end first.' END;
    END IF;
    PERFORM pg_sleep(pause);
    pause := least(pause * 2, 0.02);
  END LOOP;
  IF is_announced THEN
    RAISE SQLSTATE 'TW001'; -- only a rollback releases the announcement's locks
  END IF;
EXCEPTION WHEN SQLSTATE 'TW001' THEN
  RETURN;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.await(me text, holder text, rel regclass) RETURNS void LANGUAGE sql AS $$
  SELECT treaty_at.await_row(me, holder, rel, NULL)
$$;
