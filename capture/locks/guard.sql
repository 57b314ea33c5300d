-- The guard: makes a writer wait for the locks of other global transactions.
-- `me` is the writer's xid, or ''.

-- Whether the session has asked to pass the guard. Only an admin may.
CREATE OR REPLACE FUNCTION treaty_at.bypasses() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF NOT coalesce(nullif(current_setting('treaty.bypass', true), '')::boolean, false) THEN
    RETURN false;
  END IF;
  IF NOT pg_has_role(treaty_at.caller(), current_user, 'MEMBER') THEN
    RAISE 'only the role % and its members may set treaty.bypass; reset it, and wait for the row',
      current_user
      USING ERRCODE = 'insufficient_privilege';
  END IF;
  RETURN true;
END $$;

-- Two rows of treaty_at.claim conflict if they overlap in all three columns:
--
--              lock    holders       probers
--   a claim    one     its xid       all
--   a probe    one     other xids    its backend
--
-- So claims of different xids pass each other, and so do probes of different backends. The columns
-- are ranges, because GiST has no equality of integers without an extension.
CREATE OR REPLACE FUNCTION treaty_at.add_claim(me text, lock bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  only_me int8multirange := int8multirange(int8range(hashtext(me), hashtext(me), '[]'));
BEGIN
  -- The lock is odd, so lock - 1 cannot overflow.
  INSERT INTO treaty_at.claim (xid, lock, holders, probers)
  VALUES (me, int8range(lock - 1, lock), only_me, '(,)')
  ON CONFLICT DO NOTHING;
END $$;

-- False if another transaction has a claim that this snapshot sees. For a newer claim, the
-- server itself raises 40001, as it does for a newer version of a row.
CREATE OR REPLACE FUNCTION treaty_at.probe(me text, lock bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  all_but_me int8multirange;
  this_backend int8range;
  inserted tid;
BEGIN
  IF NOT treaty_at.has_old_snapshot() OR NOT treaty_at.is_in_use() THEN
    RETURN true;
  END IF;
  all_but_me := '{(,)}' - int8multirange(int8range(hashtext(me), hashtext(me), '[]'));
  this_backend := int8range(pg_backend_pid(), pg_backend_pid(), '[]');
  INSERT INTO treaty_at.claim (xid, lock, holders, probers)
  VALUES (me, int8range(lock - 1, lock), all_but_me, this_backend)
  ON CONFLICT DO NOTHING RETURNING ctid INTO inserted;
  DELETE FROM treaty_at.claim WHERE ctid = inserted;
  RETURN inserted IS NOT NULL;
END $$;

-- Whether any transaction has ever kept a lock, whatever the snapshot.
CREATE OR REPLACE FUNCTION treaty_at.has_kept_any() RETURNS boolean LANGUAGE sql AS $$
  SELECT pg_catalog.pg_sequence_last_value('treaty_at.has_kept') IS NOT NULL
$$;

-- Whether the snapshot can hide a holder of this lock, without an error from the server. A kept lock
-- leaves its row unchanged.
CREATE OR REPLACE FUNCTION treaty_at.may_be_hidden(need bigint) RETURNS boolean LANGUAGE sql AS $$
  SELECT treaty_at.has_old_snapshot() AND (treaty_at.has_claim(need) OR treaty_at.has_kept_any())
$$;

-- Returns when no other global transaction holds the lock `need`. Several may hold one lock, such
-- as the `lost child` lock of one parent, so it looks again after each wait.
CREATE OR REPLACE FUNCTION treaty_at.guard(me text, rel regclass, need bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  waits_max CONSTANT int := 1000;
  holder text;
BEGIN
  -- A rollback takes back only what its own locks have reserved.
  IF treaty_at.branch_state() = 'undoing' AND treaty_at.may_run_phase_two() THEN
    RETURN;
  END IF;
  FOR attempt IN 1..waits_max LOOP
    SELECT c.xid INTO holder FROM treaty_at.change c
    WHERE c.lock = need AND c.xid <> me AND treaty_at.is_live(c.xmax) LIMIT 1;
    IF holder IS NULL THEN
      IF NOT treaty_at.may_be_hidden(need) OR treaty_at.probe(me, need | 1) THEN
        RETURN;
      END IF;
    ELSIF treaty_at.bypasses() THEN
      INSERT INTO treaty_at.bypassed (xid, rel, key)
      SELECT c.xid, c.rel, coalesce(c.new_key, c.old_key) FROM treaty_at.change c
      WHERE c.lock = need AND c.xid <> me;
      RETURN;
    ELSE
      PERFORM treaty_at.await_row(me, holder, rel, need);
    END IF;
  END LOOP;
  RAISE 'global transactions keep locking a value of %; roll back and try again', rel
    USING ERRCODE = 'serialization_failure';
END $$;

-- Whether a branch that is newer than the snapshot has written the table. The server validates a
-- constraint against the latest rows, and blocks no writer meanwhile.
CREATE OR REPLACE FUNCTION treaty_at.has_hidden_branch(target regclass) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
  IF NOT treaty_at.has_old_snapshot() OR NOT treaty_at.is_in_use() THEN
    RETURN false;
  END IF;
  PERFORM treaty_at.set_internal(true);
  PERFORM set_config('treaty.probe', target::oid::text, true);
  ALTER TABLE treaty_at.branch VALIDATE CONSTRAINT probe;
  RAISE no_data_found; -- undoes the above
EXCEPTION
  WHEN no_data_found THEN RETURN false;
  WHEN check_violation THEN RETURN true;
END $$;

-- await() for TRUNCATE and DDL. A command that is in nobody's way, such as an index build of an
-- hour, outlasts a holder's rollback, and its own run time does not count against treaty.lock_wait.
CREATE OR REPLACE FUNCTION treaty_at.await_for_ddl(holder text, target regclass, since timestamptz)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  lock_wait interval := coalesce(nullif(current_setting('treaty.lock_wait', true), ''), '10s');
  timed_out boolean;
  excludes_writers boolean;
  blocks_a_session boolean;
  detail text;
  hint text;
  outside text := coalesce(current_setting('treaty.outside', true), '');
BEGIN
  LOOP
    BEGIN
      PERFORM set_config('treaty.outside', 'off', true); -- a migration may have written rows before
      PERFORM treaty_at.await('', holder, target);
      PERFORM set_config('treaty.outside', outside, true);
      RETURN;
    EXCEPTION WHEN serialization_failure OR lock_not_available THEN
      timed_out := SQLSTATE = '55P03' OR clock_timestamp() > since + lock_wait;
      excludes_writers := EXISTS (
        SELECT FROM pg_lock_status() l
        WHERE l.pid = pg_backend_pid() AND l.relation = target AND l.mode IN (
          'ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock'));
      blocks_a_session := EXISTS (
        SELECT FROM pg_lock_status() l
        WHERE NOT l.granted AND pg_backend_pid() = ANY (pg_blocking_pids(l.pid)));
      IF timed_out OR excludes_writers OR blocks_a_session OR treaty_at.is_hung(holder) THEN
        GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL, hint = PG_EXCEPTION_HINT;
        RAISE '%; on a busy database, run the migration with "treaty at drain DSN -- COMMAND"',
          SQLERRM USING ERRCODE = SQLSTATE, DETAIL = detail, HINT = hint;
      END IF;
    END;
  END LOOP;
END $$;

-- Waits for these holders of a table's rows, and for no later ones.
CREATE OR REPLACE FUNCTION treaty_at.guard_holders(target regclass, holders text[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  started timestamptz := clock_timestamp();
  holder text;
BEGIN
  FOREACH holder IN ARRAY holders LOOP
    IF treaty_at.bypasses() THEN
      INSERT INTO treaty_at.bypassed
      SELECT c.xid, c.rel, coalesce(c.new_key, c.old_key) FROM treaty_at.change c
      WHERE c.rel = target AND c.xid = ANY (holders);
      RETURN;
    END IF;
    PERFORM treaty_at.await_for_ddl(holder, target, started);
  END LOOP;
  IF treaty_at.has_hidden_branch(target) THEN
    RAISE 'a global transaction has locked rows of %; roll back and try again; on a busy database,'
      ' run the migration with "treaty at drain DSN -- COMMAND"',
      target USING ERRCODE = 'serialization_failure';
  END IF;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.guard_table(target regclass) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = on AS $$
BEGIN
  PERFORM treaty_at.guard_holders(target, ARRAY(
    SELECT DISTINCT c.xid FROM treaty_at.change c
    WHERE treaty_at.table_key(c.rel) = treaty_at.table_key(target) AND treaty_at.is_live(c.xmax)));
END $$;

-- The holders that have deleted a row of the table, or changed one of these columns.
CREATE OR REPLACE FUNCTION treaty_at.holders_of_columns(target regclass, columns name[])
RETURNS text[] LANGUAGE plpgsql AS $$
DECLARE
  any_such_step text := treaty_at.fill($sql$
    SELECT 0, NULL::tid, NULL::text
    FROM (SELECT target::{table} AS old, expected::{table} AS new, expected IS NULL AS deleted
          FROM pg_catalog.unnest($1) OFFSET 0) s
    WHERE deleted OR pg_catalog.record_image_ne(ROW({old_columns}), ROW({new_columns}))
    LIMIT 1$sql$,
    'table', target::text,
    'old_columns', treaty_at.list_sql('(s.old)', columns),
    'new_columns', treaty_at.list_sql('(s.new)', columns));
  holders text[];
BEGIN
  holders := ARRAY(
    SELECT h.xid
    FROM (SELECT c.xid, array_agg(treaty_at.as_step(c)) AS steps FROM treaty_at.change c
          WHERE treaty_at.table_key(c.rel) = treaty_at.table_key(target)
            AND c.old_image IS NOT NULL AND treaty_at.is_live(c.xmax)
          GROUP BY c.xid) h
    WHERE EXISTS (SELECT FROM treaty_at.as_owner(target, any_such_step, h.steps)));
  -- Frees the locks of as_owner(), which a rollback may need before the migration commits.
  -- The code is our own, so that no error of the application's functions is mistaken for it.
  RAISE SQLSTATE '55T02';
EXCEPTION
  WHEN SQLSTATE '55T02' THEN
    RETURN holders;
  -- A domain's check rejects an old image, so any holder may have changed the columns.
  WHEN check_violation OR data_exception OR raise_exception THEN
    RETURN ARRAY(SELECT DISTINCT c.xid FROM treaty_at.change c WHERE c.rel = target);
END $$;

-- The guard must look after the server has checked a constraint, so for a deferrable one it looks
-- again at the end. A deferred trigger on the application's table would block ALTER TABLE.
CREATE OR REPLACE FUNCTION treaty_at.on_recheck() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off AS $$
DECLARE
  me text := treaty_at.current_xid();
  need bigint;
BEGIN
  FOREACH need IN ARRAY NEW.locks LOOP
    IF treaty_at.has_old_snapshot()
       OR EXISTS (SELECT FROM treaty_at.change c WHERE c.lock = need AND c.xid <> me) THEN
      PERFORM treaty_at.guard(me, NEW.rel, need);
    END IF;
  END LOOP;
  DELETE FROM treaty_at.recheck WHERE ctid = NEW.ctid;
  RETURN NULL;
END $$;
