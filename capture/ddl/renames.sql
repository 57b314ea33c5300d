-- A rename pauses only the global writes to its tables, and no other writer.
--
-- Locks and images spell names. A local transaction that is writing a table when the rename commits
-- is stale: it may go on with the old trigger, and so take and look for the old locks. That is
-- harmless while the tables have no holder. So the seal refuses their branches from the rename's
-- start until every stale writer has ended.
DO $$
BEGIN
  IF pg_catalog.to_regclass('treaty_at.renaming') IS NULL THEN
    -- One row for each local transaction with a rename. A crash ends all stale writers.
    CREATE UNLOGGED TABLE treaty_at.renaming (
      local_xact xid8 PRIMARY KEY,
      pid int NOT NULL DEFAULT pg_catalog.pg_backend_pid(), -- this session is never stale
      tables oid[] NOT NULL,
      unlocked oid[] NOT NULL, -- those of the tables that the server has left open to writers
      writers text[] -- their virtual transaction ids, once an agent has listed them
    );
  END IF;
END $$;

-- Waits for the table's sealed branches to commit, and keeps further ones out.
CREATE OR REPLACE FUNCTION treaty_at.begin_rename(rel oid) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  is_locked boolean := EXISTS (
    SELECT FROM pg_lock_status() l
    WHERE l.pid = pg_backend_pid() AND l.relation = rel
      AND l.mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock'));
BEGIN
  INSERT INTO treaty_at.renaming AS r (local_xact, tables, unlocked)
  VALUES (pg_current_xact_id(), ARRAY[rel], CASE WHEN is_locked THEN '{}' ELSE ARRAY[rel] END)
  ON CONFLICT (local_xact) DO UPDATE
  SET tables = r.tables || rel, unlocked = r.unlocked || excluded.unlocked;
  PERFORM pg_advisory_xact_lock(treaty_at.rename_lock(), rel::int);
END $$;

-- The local transactions that may be stale, or NULL if that is not known yet.
CREATE OR REPLACE FUNCTION treaty_at.stale_writers(r treaty_at.renaming) RETURNS text[]
LANGUAGE plpgsql AS $$
BEGIN
  -- A commit becomes visible, then invalidates other sessions' caches, and then releases its locks.
  IF EXISTS (SELECT FROM pg_lock_status() l WHERE l.transactionid = r.local_xact::xid) THEN
    RETURN NULL;
  END IF;
  -- A later writer refreshes its caches when it locks the table. A prepared transaction has no pid.
  RETURN ARRAY(
    SELECT DISTINCT l.virtualtransaction FROM pg_lock_status() l
    WHERE l.relation = ANY (r.unlocked) AND l.mode = 'RowExclusiveLock' AND l.pid <> r.pid
      AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
      AND (r.writers IS NULL OR l.virtualtransaction = ANY (r.writers)));
END $$;

-- The other sessions among these, for a message.
CREATE OR REPLACE FUNCTION treaty_at.pids_of(writers text[]) RETURNS text LANGUAGE sql AS $$
  SELECT string_agg(DISTINCT l.pid::text, ', ') FROM pg_lock_status() l
  WHERE l.virtualtransaction = ANY (writers) AND l.pid <> pg_backend_pid()
$$;

-- Those of the tables whose writers can need a lock that a write to `rel` takes.
CREATE OR REPLACE FUNCTION treaty_at.sharing_locks(tables oid[], rel regclass) RETURNS oid[]
LANGUAGE sql STABLE AS $$
  SELECT ARRAY(
    SELECT t FROM unnest(tables) t
    WHERE t = rel OR coalesce(pg_partition_root(t), t) IN (
      SELECT coalesce(pg_partition_root(key_end), key_end)
      FROM treaty_at.foreign_keys(rel), unnest(ARRAY[(fk).conrelid, (fk).confrelid]) key_end))
$$;

-- Agents and drains call this. A busy table always has writers, so the row remembers which ones to
-- wait for. The time of the rename's commit is unknown, so all in the first list count.
CREATE OR REPLACE FUNCTION treaty_at.end_renames() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF current_setting('transaction_read_only')::boolean THEN
    RETURN;
  END IF;
  IF EXISTS (SELECT FROM treaty_at.renaming)
     AND pg_try_advisory_xact_lock(treaty_at.listing_lock(), 0) THEN
    UPDATE treaty_at.renaming r SET writers = treaty_at.stale_writers(r);
    DELETE FROM treaty_at.renaming WHERE writers = '{}';
  END IF;
END $$;

-- At a join, notes the renames without a stale writer, so that the seal need not wait for an agent.
CREATE OR REPLACE FUNCTION treaty_at.note_ended_renames() RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
BEGIN
  IF pg_is_in_recovery() THEN -- a standby cannot read an unlogged table
    RETURN;
  END IF;
  PERFORM FROM treaty_at.renaming;
  IF FOUND THEN
    PERFORM set_config('treaty.ended_renames', string_agg(r.local_xact::text, ' '), true)
    FROM treaty_at.renaming r WHERE treaty_at.stale_writers(r) = '{}';
  END IF;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.refuse_for_rename(me text, rel regclass, why text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  RAISE 'the global transaction % cannot write % yet, because %; roll back and try again',
    me, rel, why
    USING ERRCODE = 'serialization_failure', HINT = treaty_at.retry_hint();
END $$;

-- The seal's check of one table that the branch has written.
-- native/seal.c has the usual case in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.check_renames(me text, rel regclass) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  r treaty_at.renaming;
  stale text[];
BEGIN
  IF NOT pg_try_advisory_xact_lock_shared(treaty_at.rename_lock(), rel::oid::int) THEN
    BEGIN
      -- Any role can take an advisory lock, but only a rename has also written this table.
      LOCK TABLE treaty_at.renaming IN SHARE MODE NOWAIT;
    EXCEPTION WHEN lock_not_available THEN
      PERFORM treaty_at.refuse_for_rename(me, rel, 'a migration is renaming something that it uses');
    END;
  END IF;

  -- An old snapshot hides a newer rename, but shows that the trigger's function was replaced.
  IF treaty_at.has_old_snapshot() THEN
    IF NOT EXISTS (SELECT FROM pg_trigger g JOIN pg_proc p ON p.oid = g.tgfoid
                   WHERE g.tgrelid = rel AND g.tgname = 'treaty_capture_needs_0_5'
                     AND treaty_at.is_live(p.xmax)) THEN
      PERFORM treaty_at.refuse_for_rename(me, rel, 'a migration has changed it since the snapshot');
    END IF;
  END IF;

  FOR r IN SELECT * FROM treaty_at.renaming LOOP
    CONTINUE WHEN rel <> ALL (r.tables) OR r.local_xact::text = ANY (
      string_to_array(current_setting('treaty.ended_renames', true), ' '));
    r.unlocked := treaty_at.sharing_locks(r.unlocked, rel);
    CONTINUE WHEN r.unlocked = '{}';
    stale := treaty_at.stale_writers(r);
    CONTINUE WHEN stale = '{}';
    PERFORM treaty_at.refuse_for_rename(me, rel, coalesce(
      'writers from the time of a rename must end first (pid ' || treaty_at.pids_of(stale) || ')',
      'this local transaction is from the time of a rename') || treaty_at.missing_agent());
  END LOOP;
END $$;

-- For "treaty at check".
CREATE OR REPLACE FUNCTION treaty_at.pending_renames() RETURNS TABLE (problem text, remedy text)
LANGUAGE plpgsql AS $$
BEGIN
  IF NOT pg_is_in_recovery() THEN
    RETURN QUERY
    SELECT format('writers from the time of a rename (pid %s) keep global transactions from writing'
                  ' their tables', pids),
           'let their local transactions end, or end them with pg_terminate_backend()'
    FROM treaty_at.renaming r, treaty_at.pids_of(treaty_at.stale_writers(r)) pids
    WHERE pids IS NOT NULL;
  END IF;
END $$;
