-- The guard: makes a writer wait for the locks of other global transactions.
-- `me` is the writer's xid, or ''.

-- Whether the session has asked to pass the guard. Only an admin may.
CREATE OR REPLACE FUNCTION treaty_at.bypasses() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF NOT coalesce(nullif(current_setting('treaty.bypass', true), '')::boolean, false) THEN
    RETURN false;
  END IF;
  IF NOT pg_has_role(treaty_at.caller(), current_user, 'MEMBER') THEN
    RAISE 'only the role % and its members may set treaty.bypass; reset it, and wait for the row', current_user
      USING ERRCODE = 'insufficient_privilege';
  END IF;
  RETURN true;
END $$;

-- Odd locks have claims. This range belongs to no other odd number.
CREATE OR REPLACE FUNCTION treaty_at.add_claim(me text, lock bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO treaty_at.claim
  VALUES (me, int8range(lock - 1, lock), int8multirange(int8range(hashtext(me), hashtext(me), '[]')), '(,)')
  ON CONFLICT DO NOTHING;
END $$;

-- False if another transaction has a claim that this snapshot sees. For a newer claim, the
-- server itself raises 40001, as it does for a newer version of a row.
CREATE OR REPLACE FUNCTION treaty_at.probe(me text, lock bigint) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  inserted tid;
BEGIN
  IF current_setting('transaction_isolation') LIKE 'read %' OR NOT treaty_at.is_in_use() THEN
    RETURN true;
  END IF;
  INSERT INTO treaty_at.claim
  VALUES (me, int8range(lock - 1, lock), '{(,)}' - int8multirange(int8range(hashtext(me), hashtext(me), '[]')),
          int8range(pg_backend_pid(), pg_backend_pid(), '[]'))
  ON CONFLICT DO NOTHING RETURNING ctid INTO inserted;
  DELETE FROM treaty_at.claim WHERE ctid = inserted;
  RETURN inserted IS NOT NULL;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.guard(me text, rel regclass, need bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  holder text;
BEGIN
  IF current_setting('treaty.branch', true) = 'undoing' AND treaty_at.may_run_phase_two() THEN
    RETURN;
  END IF;
  FOR attempt IN 1..1000 LOOP
    SELECT c.xid INTO holder FROM treaty_at.change c
    WHERE c.lock = need AND c.xid <> me AND treaty_at.is_live(c.xmax) LIMIT 1;
    IF holder IS NULL THEN
      IF need & 1 = 0 OR treaty_at.probe(me, need) THEN
        RETURN;
      END IF;
    ELSIF treaty_at.bypasses() THEN
      INSERT INTO treaty_at.bypassed
      SELECT c.xid, c.rel, coalesce(c.new_key, c.old_key) FROM treaty_at.change c WHERE c.lock = need AND c.xid <> me;
      RETURN;
    ELSE
      PERFORM treaty_at.await_row(me, holder, rel, need);
    END IF;
  END LOOP;
  RAISE 'global transactions keep locking a value of %; roll back and try again', rel USING ERRCODE = '40001';
END $$;

-- Whether a branch that is newer than the snapshot has written the table. The server validates a
-- constraint against the latest rows, and blocks no writer meanwhile.
CREATE OR REPLACE FUNCTION treaty_at.has_hidden_branch(target regclass) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF current_setting('transaction_isolation') LIKE 'read %' OR NOT treaty_at.is_in_use() THEN
    RETURN false;
  END IF;
  PERFORM treaty_at.set_internal(true), set_config('treaty.probe', target::oid::text, true);
  ALTER TABLE treaty_at.branch VALIDATE CONSTRAINT probe;
  RAISE no_data_found; -- undoes the above
EXCEPTION
  WHEN no_data_found THEN RETURN false;
  WHEN check_violation THEN RETURN true;
END $$;

-- For TRUNCATE and DDL. The caller's table lock keeps new holders out.
CREATE OR REPLACE FUNCTION treaty_at.guard_table(target regclass) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = on AS $$
DECLARE
  holder text;
BEGIN
  FOR holder IN SELECT DISTINCT c.xid FROM treaty_at.change c WHERE c.rel = target AND treaty_at.is_live(c.xmax) LOOP
    IF treaty_at.bypasses() THEN
      INSERT INTO treaty_at.bypassed
      SELECT c.xid, c.rel, coalesce(c.new_key, c.old_key) FROM treaty_at.change c WHERE c.rel = target;
      RETURN;
    END IF;
    PERFORM treaty_at.await('', holder, target);
  END LOOP;
  IF treaty_at.has_hidden_branch(target) THEN
    RAISE 'a global transaction has locked rows of %; roll back and try again', target USING ERRCODE = '40001';
  END IF;
END $$;

-- The guard must look after the server has checked a constraint, so for a deferrable one it looks
-- again at the end. A deferred trigger on the application's table would block ALTER TABLE.
CREATE OR REPLACE FUNCTION treaty_at.on_recheck() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
  me text := coalesce(current_setting('treaty.xid', true), '');
  need bigint;
BEGIN
  FOREACH need IN ARRAY NEW.locks LOOP
    IF current_setting('transaction_isolation') <> 'read committed'
       OR EXISTS (SELECT FROM treaty_at.change c WHERE c.lock = need AND c.xid <> me) THEN
      PERFORM treaty_at.guard(me, NEW.rel, need);
    END IF;
  END LOOP;
  DELETE FROM treaty_at.recheck WHERE ctid = NEW.ctid;
  RETURN NULL;
END $$;
