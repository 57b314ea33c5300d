-- The wait: a session waits until another global transaction has released its locks, or gives way.
-- `me` is the waiter's xid, or ''.

-- Whether a row with this xmax still exists. An old snapshot shows a lock that phase two has
-- deleted since, so the deleter's present status decides.
CREATE OR REPLACE FUNCTION treaty_at.is_live(deleter xid) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  recent bigint;
  distance int;
BEGIN
  IF deleter = 0 THEN
    RETURN true;
  END IF;
  -- pg_xact_status() needs all 64 bits of the id, which is within 2^31 of any recent one.
  recent := pg_snapshot_xmax(pg_current_snapshot())::text;
  distance := (deleter::text::bigint - recent)::bit(32)::int;
  RETURN pg_xact_status((recent + distance)::text::xid8) IS DISTINCT FROM 'committed';
END $$;

CREATE OR REPLACE FUNCTION treaty_at.is_hung(holder text) RETURNS boolean LANGUAGE sql AS $$
  SELECT EXISTS (SELECT FROM treaty_at.bypassed WHERE xid = holder AND rel::oid = 0)
$$;

-- The holder's lock `need`, and since when it has it. If the caller knows only the table, one of
-- the holder's rows there stands for it. base/wire/row_name.h has the format of the name.
-- For a client of kind 2, the name says if the holder has inserted the row, which is then no hot row.
CREATE OR REPLACE FUNCTION treaty_at.held_row(holder text, rel regclass, need bigint, OUT name text,
                                              OUT since timestamptz)
LANGUAGE plpgsql STABLE AS $$
DECLARE
  is_new boolean;
BEGIN
  IF need IS NULL THEN
    SELECT c.lock INTO need FROM treaty_at.changes_by(holder) c
    WHERE c.rel = held_row.rel AND c.lock IS NOT NULL
    ORDER BY c.old_image IS NULL, c.changed LIMIT 1;
  END IF;
  SELECT min(c.changed), bool_or(c.old_image IS NULL AND c.new_image IS NOT NULL) INTO since, is_new
  FROM treaty_at.change c WHERE c.lock = need AND c.xid = holder;
  name := regexp_replace((treaty_at.names_of(rel))[2] COLLATE "C", '^.*[.]|[^A-Za-z0-9_]', '', 'g')
          || CASE WHEN is_new AND treaty_at.client_kind() = 2 THEN '/new_' ELSE '/' END
          || to_hex(hashtextextended(current_database(), need)) || '@' || holder;
END $$;

-- Whether a waiter is in somebody's way, directly or through other sessions. `blocks_other` counts
-- the rollbacks of other global transactions, and with `any_session` all their sessions.
CREATE OR REPLACE FUNCTION treaty_at.reasons_to_give_way(
  holder text, any_session boolean,
  OUT holder_rolls_back boolean, OUT blocks_holder boolean, OUT blocks_other boolean)
LANGUAGE plpgsql AS $$
BEGIN
  WITH RECURSIVE global_session AS (
    SELECT l.pid, l.classid = treaty_at.undo_lock() AS undoes,
           l.objid = hashtext(holder)::oid AS of_holder
    FROM pg_lock_status() l
    WHERE l.locktype = 'advisory' AND l.objsubid = 2 -- a lock with two keys
      AND l.classid IN (treaty_at.join_lock(), treaty_at.undo_lock())
      AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
  ), blocker (pid, of_holder) AS (
    SELECT unnest(pg_blocking_pids(pid)), of_holder FROM global_session
    WHERE of_holder OR undoes OR any_session
    UNION
    SELECT unnest(pg_blocking_pids(pid)), of_holder FROM blocker
  )
  SELECT EXISTS (SELECT FROM global_session WHERE of_holder AND undoes),
         EXISTS (SELECT FROM blocker WHERE pid = pg_backend_pid() AND of_holder),
         EXISTS (SELECT FROM blocker WHERE pid = pg_backend_pid() AND NOT of_holder)
  INTO holder_rolls_back, blocks_holder, blocks_other;
END $$;

-- Whether the waiting statement has NOWAIT. No plan shows that, so a client that probes says so.
CREATE OR REPLACE FUNCTION treaty_at.has_nowait() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  callers text; -- with the text of a function's statement
BEGIN
  GET DIAGNOSTICS callers = PG_CONTEXT;
  RETURN current_setting('treaty.nowait', true) IS NOT DISTINCT FROM 'on' OR treaty_at.is_hooked()
    AND concat(treaty_at.without_strings(current_query()), ';', callers)
        ~* (treaty_at.locking_clause_pattern() || $re$[\w\s,"]*\mnowait\M$re$);
END $$;

-- The error of a wait that has given up; `reasons` are those of reasons_to_give_way(). Agents read
-- the holder from the detail, and the row from the schema, table and column fields; the last has
-- its key, if the caller may see that. The client packages compare the hints, and queue for the row
-- whose name is in the constraint field.
CREATE OR REPLACE FUNCTION treaty_at.raise_row_conflict(
  holder text, rel regclass, need bigint, row_name text, why text, advice text, is_job boolean,
  timed_out boolean, reasons record)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  is_hung boolean := NOT reasons.holder_rolls_back AND treaty_at.is_hung(holder);
  missing_agent text := treaty_at.missing_agent();
  names text[];
  key text;
BEGIN
  PERFORM treaty_at.count_one('treaty_at.conflicts');
  PERFORM treaty_at.note_conflict();
  SELECT treaty_at.names_of(c.rel), coalesce(c.new_key, c.old_key) INTO names, key
  FROM treaty_at.change c
  WHERE c.lock = need AND c.xid = holder AND treaty_at.may_see_keys(c.rel) LIMIT 1;
  RAISE 'a row of % is locked by the global transaction %, %', rel, holder,
    CASE WHEN is_hung
      THEN format('which is hung; no retry can succeed until an operator resolves it'
                  ' (see "treaty tx show %s")', holder)
      ELSE why || '; roll back and try again' || missing_agent
           || CASE WHEN is_job OR missing_agent = '' THEN advice ELSE '' END
    END || coalesce('; the row is ' || names[2] || left(key, 200), '')
    USING ERRCODE = CASE WHEN timed_out THEN 'lock_not_available' ELSE 'serialization_failure' END,
      DETAIL = 'Holder: ' || holder,
      SCHEMA = coalesce(names[1], ''), TABLE = coalesce(names[2], ''), COLUMN = coalesce(key, ''),
      CONSTRAINT = CASE WHEN is_hung THEN '' ELSE coalesce(row_name, '') END,
      HINT = CASE WHEN treaty_at.has_nowait() THEN 'NOWAIT does not wait for the holder.'
                  WHEN NOT is_hung
                       AND (reasons.holder_rolls_back OR reasons.blocks_holder OR reasons.blocks_other)
                  THEN treaty_at.retry_hint()
                  ELSE 'The holder must end first.' END;
END $$;

-- Returns when the holder has released its locks. The waiter may hold row locks that the holder
-- needs, so it gives way as soon as it blocks the holder or a rollback, or the holder rolls back.
-- Longer cycles, and those across databases, are invisible here, so a wait that could be part of
-- one lasts a second, unless the coordinator will detect them (locks/detector.sql).
--
-- With treaty.queue, the client would rather queue for the row at the coordinator than hold a
-- connection. It waits only for a holder that has had the row for under 100 ms, so a slow holder
-- dismisses all such waiters at once.
--
-- A job outside global transactions may have no retry. So its write by default outlasts the
-- holder's default timeout and an agent's restart, unless the holder is hung. It also outlasts a
-- rollback that it does not block. A participant's call is repeated, and waits no longer than a block.
CREATE OR REPLACE FUNCTION treaty_at.await_row(me text, holder text, rel regclass, need bigint)
RETURNS void LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  -- Most holders end within this time, and listing the server's locks is expensive.
  quiet_wait CONSTANT interval := '8ms';
  cycle_wait CONSTANT interval := '1s';
  own_wait CONSTANT interval := '500ms'; -- a task that the holder does not wait for may still succeed
  queue_after CONSTANT interval := '100ms';
  started timestamptz := clock_timestamp();
  is_outside boolean := me = '' AND treaty_at.is_outside();
  is_job boolean := me = '' AND need IS NOT NULL OR is_outside; -- DDL needs no single lock
  chosen_wait interval := nullif(current_setting('treaty.lock_wait', true), '');
  lock_wait interval := coalesce(chosen_wait, '10s');
  lock_timeout interval := nullif(current_setting('lock_timeout'), '0');
  -- Time in the queue for the row counts, or each waiter would add its own wait to the next one's.
  deadline timestamptz := greatest(statement_timestamp() + lock_wait,
                                   started + least(lock_wait, cycle_wait));
  job_deadline timestamptz := CASE WHEN is_job AND chosen_wait IS NULL AND NOT treaty_at.is_behind_barrier()
    THEN statement_timestamp() + interval '2min' END;
  queues boolean := me <> '' AND current_setting('treaty.queue', true) IS NOT DISTINCT FROM 'on';
  row_name text;
  held_since timestamptz;
  is_announced boolean := false;
  is_nowait boolean;
  has_checked_own boolean := false;
  backoff_s float := 0.002;
  reasons record;
  may_be_cycle boolean;
  verdict int;
  timed_out boolean;
  why text;
  advice text := '';
BEGIN
  -- Phase two deletes all of a holder's rows at once, so any one of them tells.
  WHILE (SELECT treaty_at.is_live(c.xmax) FROM treaty_at.change c WHERE c.xid = holder LIMIT 1) LOOP
    IF clock_timestamp() < least(started + quiet_wait, started + lock_timeout, deadline) THEN
      PERFORM pg_sleep(0.001);
      CONTINUE;
    END IF;
    IF NOT is_announced THEN
      PERFORM treaty_at.announce_row(need);
      PERFORM treaty_at.announce_wait(holder, rel);
      is_announced := true;
      is_nowait := (me <> '' OR is_outside) AND treaty_at.has_nowait();
      queues := queues AND NOT treaty_at.may_be_caught(); -- a handler could hide the row's name
    END IF;
    IF row_name IS NULL AND me <> '' THEN
      SELECT * INTO row_name, held_since FROM treaty_at.held_row(holder, rel, need);
    END IF;

    may_be_cycle := clock_timestamp() > started + cycle_wait;
    reasons := treaty_at.reasons_to_give_way(holder, any_session => may_be_cycle);
    -- Its rollback may have finished since the loop's test.
    IF reasons.holder_rolls_back AND (is_outside AND NOT reasons.blocks_holder OR treaty_at.only_keeps(holder, rel, need)
                                      OR NOT EXISTS (SELECT FROM treaty_at.change c WHERE c.xid = holder)) THEN
      reasons.holder_rolls_back := false;
    END IF;
    IF is_job AND NOT has_checked_own AND clock_timestamp() > started + own_wait THEN
      PERFORM treaty_at.refuse_own_holder(holder, rel, need);
      has_checked_own := true;
    END IF;
    timed_out := is_nowait OR clock_timestamp() > started + lock_timeout;
    IF me <> '' AND clock_timestamp() > statement_timestamp() + interval '200ms' THEN
      verdict := treaty_at.own_verdict();
    END IF;
    IF verdict = treaty_at.victim_lock(has_ended => true) THEN
      RAISE 'the global transaction % has ended, by a decision, its timeout or a restart of treatyd,'
        ' while this statement waited for a lock; roll back', me USING ERRCODE = 'invalid_transaction_state';
    END IF;
    why := CASE
      WHEN is_nowait THEN 'and the statement has NOWAIT'
      WHEN reasons.holder_rolls_back THEN 'which is rolling back'
      WHEN reasons.blocks_holder THEN 'which in turn waits for this session'
      WHEN reasons.blocks_other THEN 'and another global transaction waits for this session'
      WHEN timed_out THEN 'and lock_timeout has passed'
      WHEN verdict IS NOT NULL THEN 'which in turn waits for this one: a deadlock'
      WHEN queues AND clock_timestamp() > least(held_since + queue_after, deadline)
        THEN 'so this one must queue for the row'
      WHEN clock_timestamp() > greatest(deadline, job_deadline)
           OR clock_timestamp() > deadline AND treaty_at.is_hung(holder)
        THEN format('which did not end in time (see "treaty tx show %s")', holder)
      -- Each cycle of global transactions has an older one that waits for a younger one.
      WHEN may_be_cycle AND me <> '' AND (length(me), me COLLATE "C") < (length(holder), holder)
           AND NOT treaty_at.relies_on_detector()
        THEN 'which began later and may be waiting for this one in another database'
    END;
    EXIT WHEN why IS NOT NULL;
    PERFORM pg_sleep(backoff_s);
    backoff_s := least(backoff_s * 2, 0.02);
  END LOOP;

  IF why IS NULL THEN
    IF is_announced THEN
      RAISE no_data_found; -- only a rollback of this block releases the announcement's locks
    END IF;
    RETURN;
  END IF;

  IF me <> '' AND NOT queues AND (may_be_cycle OR clock_timestamp() > deadline) THEN
    advice := '; retry queues for a hot row without holding a connection';
  ELSIF is_job AND clock_timestamp() > greatest(deadline, job_deadline) THEN
    advice := '; a worker that does not repeat its jobs needs a longer treaty.lock_wait';
  ELSIF is_job THEN
    advice := '; repeat the reads too, as a job in the package''s retry does';
  END IF;
  IF is_job AND clock_timestamp() > deadline THEN
    advice := advice || '; if this write comes from the holder''s own cancel handler or outside'
                        ' block, it can never have the row';
  END IF;
  PERFORM treaty_at.raise_row_conflict(holder, rel, need, row_name, why, advice, is_job, timed_out,
                                       reasons);
EXCEPTION WHEN no_data_found THEN
  RETURN;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.await(me text, holder text, rel regclass) RETURNS void
LANGUAGE sql AS $$
  SELECT treaty_at.await_row(me, holder, rel, NULL)
$$;
