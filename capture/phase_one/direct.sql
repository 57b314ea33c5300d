-- Phase one for a client that connects without an agent. The database hands it the body of the
-- HTTP request that registers the branch.

-- An agent says how the coordinator knows this server, or why it must not be written.
CREATE OR REPLACE FUNCTION treaty_at.publish(new_resource text, new_stamp text, new_label text,
                                             new_refusal text)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  -- Four fields of a stamp identify the server. Then come a time, and an LSN or 0.
  fields text[] := string_to_array(new_stamp, '.');
BEGIN
  PERFORM treaty_at.require_phase_two();
  PERFORM treaty_at.list_uncovered();
  PERFORM treaty_at.end_renames();
  PERFORM treaty_at.purge_former();
  -- Agents may reach the server by different addresses, so any label will do.
  PERFORM FROM treaty_at.this_server() s
  WHERE s.resource = new_resource AND s.refusal IS NOT DISTINCT FROM nullif(new_refusal, '');
  IF FOUND THEN
    RETURN;
  END IF;
  INSERT INTO treaty_at.server
    (single, started, database, name, resource, label, refusal, instance, tells_lsn)
  SELECT true, pg_postmaster_start_time(), d.oid, d.datname, new_resource, new_label,
         nullif(new_refusal, ''), array_to_string(fields[1:4], '.'), fields[6] <> '0'
  FROM pg_database d WHERE d.datname = current_database()
  ON CONFLICT (single) DO UPDATE
  SET (single, started, database, name, resource, label, refusal, instance, tells_lsn)
    = ROW(excluded.*);
END $$;

-- A restarted server or a copy has a row that is not its own.
-- native/seal.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.this_server() RETURNS SETOF treaty_at.server
LANGUAGE sql STABLE AS $$
  SELECT * FROM treaty_at.server
  WHERE single AND started = pg_catalog.pg_postmaster_start_time()
    AND name = pg_catalog.current_database()
    AND database = (SELECT oid FROM pg_catalog.pg_database
                    WHERE datname = pg_catalog.current_database())
$$;

CREATE OR REPLACE FUNCTION treaty_at.has_agent() RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pg_is_in_recovery() THEN
    RETURN false;
  END IF;
  RETURN EXISTS (SELECT FROM treaty_at.this_server() s WHERE s.refusal IS NULL)
    AND treaty_at.stored_format() = '1';
END $$;

-- The body of a registration. There is none until an agent has checked the server.
-- native/seal.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.registration(changes json) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  s treaty_at.server;
BEGIN
  IF treaty_at.stored_format() <> '1' THEN
    RAISE 'refused: the schema treaty_at has format %, which its agents cannot undo;'
      ' run "treaty at install" with a newer treaty, and upgrade them',
      treaty_at.stored_format() USING ERRCODE = 'object_not_in_prerequisite_state';
  END IF;
  -- After a restart, an agent gets three seconds.
  FOR attempt IN 1..60 LOOP
    SELECT * INTO s FROM treaty_at.this_server();
    EXIT WHEN FOUND;
    PERFORM pg_sleep(0.05);
  END LOOP;
  IF s.started IS NULL THEN
    RAISE 'refused: no agent has seen the database % since its server started,'
      ' so nothing would end the branch; run "treaty agent --database URL"',
      current_database() USING ERRCODE = 'object_not_in_prerequisite_state';
  ELSIF s.refusal IS NOT NULL THEN
    RAISE '%', s.refusal USING ERRCODE = 'insufficient_privilege';
  END IF;
  RETURN json_build_object('mode', 'AT', 'resource', s.resource, 'capture', json_build_object(
    'installation', treaty_at.settings() ->> 'id',
    -- The stamp of rm-agent/identity, with the current time and LSN.
    'instance', concat_ws('.', s.instance,
                          to_hex((date_part('epoch', clock_timestamp()) * 1000)::bigint),
                          CASE WHEN s.tells_lsn
                            THEN to_hex((pg_current_wal_flush_lsn() - '0/0')::bigint) ELSE '0' END,
                          to_hex(s.database::bigint)),
    'database', s.label, 'user', session_user, 'application', current_setting('application_name'),
    'changes', changes));
END $$;

CREATE OR REPLACE FUNCTION treaty_at.rows_max() RETURNS bigint LANGUAGE sql STABLE AS $$
  SELECT coalesce(nullif(pg_catalog.current_setting('treaty.rows_max', true), '')::bigint, 100000)
$$;

-- Runs during the COMMIT of a local transaction that has joined and was not sealed.
CREATE OR REPLACE FUNCTION treaty_at.on_commit(me text, seals boolean, joined timestamptz)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF seals AND NOT treaty_at.has_written() AND current_setting('treaty.kept', true) = 'true' THEN
    RAISE 'refused: a local transaction of % has locked rows, and its COMMIT bypassed the hook that'
      ' keeps them locked; commit through the hooked connection',
      me USING ERRCODE = 'feature_not_supported';
  ELSIF seals AND treaty_at.has_written() THEN
    RAISE 'refused: a local transaction of % has written, and its COMMIT bypassed the hook that'
      ' registers the branch; commit through the hooked connection',
      me USING ERRCODE = 'feature_not_supported';
  ELSIF NOT seals AND statement_timestamp() = joined THEN
    RAISE 'refused: the local transaction ends with the statement that joins %,'
      ' so later writes would escape; send BEGIN first, and register the branch before the COMMIT',
      me USING ERRCODE = 'no_active_sql_transaction';
  END IF;
  PERFORM FROM treaty_at.close_branch(me, treaty_at.rows_max(), keys_max => 0, sealed => false);
END $$;

-- Puts the open local transaction into a global one, and returns the body to register before the
-- COMMIT. With `seal`, the caller gets that from seal() instead, and only if it has written.
-- native/join.c has the usual case in C, with the same longest xid. Change both;
-- tests/live/capture/twins.py compares them.
CREATE OR REPLACE FUNCTION treaty_at.join(xid text, seal boolean DEFAULT false) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF xid <> '' AND treaty_at.may_be_lax_member() THEN
    PERFORM treaty_at.refuse_lax_member(xid);
  END IF;
  -- After a LOCK TABLE, enter() must restore the name.
  IF seal AND treaty_at.is_native()
     AND NOT starts_with(current_setting('application_name'), 'treaty lock ') THEN
    IF treaty_at.native(treaty_at.version(), 'join', xid) IS NOT NULL THEN
      RETURN NULL;
    END IF;
  END IF;
  IF xid IS NULL OR NOT (
       xid = '' AND seal
       OR xid LIKE '_%:_%' AND length(xid) <= 128 AND rtrim(xid, '0123456789') LIKE '%:') THEN
    RAISE '% is not an xid; expected host:port:number', quote_nullable(left(xid, 140))
      USING ERRCODE = 'invalid_parameter_value';
  ELSIF seal AND current_setting('treaty.xid', true) = xid THEN
    RETURN NULL; -- a new cursor would belong to the current savepoint
  ELSIF NOT seal AND current_setting('treaty.xid', true) IS DISTINCT FROM xid
    AND pg_current_xact_id_if_assigned() IS NOT NULL THEN
    RAISE 'refused: the local transaction has written or locked rows before it joins %,'
      ' and that could not be undone; join right after BEGIN',
      xid USING ERRCODE = 'active_sql_transaction';
  END IF;
  PERFORM treaty_at.enter(xid);
  -- The server reads a cursor WITH HOLD at the COMMIT, after all deferred triggers. SET CONSTRAINTS
  -- could fire a trigger of ours earlier. The session keeps the cursor until its next join.
  IF EXISTS (SELECT FROM pg_cursor() WHERE name = 'treaty_at_commit') THEN
    EXECUTE 'CLOSE treaty_at_commit';
  END IF;
  IF current_setting('treaty.commit_check', true) = 'callback' THEN
    PERFORM set_config('treaty.commit_check', 'cursor', true);
  END IF;
  IF xid <> '' THEN
    EXECUTE 'DECLARE treaty_at_commit NO SCROLL CURSOR WITH HOLD'
            ' FOR SELECT treaty_at.on_commit($1, $2, $3)' USING xid, seal, statement_timestamp();
  END IF;
  IF seal THEN
    RETURN NULL;
  END IF;
  IF NOT pg_try_advisory_xact_lock_shared(treaty_at.seal_lock(), hashtext(xid)) THEN
    PERFORM treaty_at.await_seal_lock(xid, shared => true);
  END IF;
  RETURN treaty_at.registration(NULL);
END $$;

-- The values of a key's row literal.
CREATE OR REPLACE FUNCTION treaty_at.key_values(key text) RETURNS text[]
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
  IF strpos(key, '"') = 0 THEN
    RETURN string_to_array(substr(key, 2, length(key) - 2), ',');
  END IF;
  RETURN ARRAY(SELECT coalesce(m[2], regexp_replace(m[1], E'(["\\\\])\\1', E'\\1', 'g'))
               FROM regexp_matches(key, '"((?:[^"]|"")*)"|([^,()"]+)', 'g') m);
END $$;

-- Seals the local transaction. Returns the body to register, or NULL if it has changed no row.
-- CHANGES_MAX in native/seal.c must equal the keys_max here.
CREATE OR REPLACE FUNCTION treaty_at.close_and_describe(me text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  changes json[];
  change record;
  body text;
BEGIN
  IF treaty_at.is_native() THEN
    body := treaty_at.settle_routines(is_last => true);
    body := treaty_at.native(treaty_at.version(), 'seal', me);
    IF body IS NOT NULL THEN
      RETURN nullif(body, '');
    END IF;
  END IF;
  FOR change IN
    SELECT * FROM treaty_at.close_branch(me, treaty_at.rows_max(), keys_max => 100, sealed => true)
  LOOP
    changes := changes || json_build_object(
      'schema', change.schema_name, 'table', change.table_name, 'verb', change.verb,
      'rows', change.row_count, 'key', treaty_at.key_values(change.key));
  END LOOP;
  RETURN CASE WHEN FOUND THEN treaty_at.registration(to_json(changes)) END;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.seal_now(me text) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  body text := treaty_at.close_and_describe(me);
BEGIN
  IF current_setting('treaty.commit_check', true) IS DISTINCT FROM 'callback' THEN
    EXECUTE 'CLOSE treaty_at_commit'; -- so on_commit() does not run
  END IF;
  RETURN body;
END $$;

-- The last statement before the COMMIT, after join(xid, seal => true). If it returns a body, the
-- caller must register it before it commits. The application's deferred triggers may write, and
-- must have the caller's rights and search_path.
CREATE OR REPLACE FUNCTION treaty_at.seal(xid text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  SET CONSTRAINTS ALL IMMEDIATE;
  RETURN treaty_at.seal_now(xid);
END $$;

-- For a write without an xid, in a session that has set treaty.strict, or of an enforced role.
CREATE OR REPLACE FUNCTION treaty_at.require_context(rel regclass) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  setting boolean := nullif(current_setting('treaty.strict', true), '');
BEGIN
  IF NOT setting THEN
    RETURN;
  END IF;
  -- Work behind a barrier is outside on purpose, and has written the barrier's table first.
  IF NOT EXISTS (SELECT FROM pg_lock_status() l
                 WHERE l.pid = pg_backend_pid() AND l.mode = 'RowExclusiveLock'
                   AND treaty_at.treatment(l.relation) = 'internal') THEN
    RAISE 'refused: this write to % has no xid, and treaty.strict is on, so its code may have'
      ' lost its context; run it in a global transaction, or mark it as outside', rel
      USING ERRCODE = 'feature_not_supported', HINT =
        'Its connection needs Treaty''s hook.'
        ' A write that is marked as outside (libtreaty: treaty_outside()) is never undone.'
        ' See docs/guides/capture.md#strict-roles.'
        || CASE WHEN setting IS NULL THEN format(
          ' If this write is marked, its client must reconnect, because the role %I'
          ' may have become strict since.', session_user) ELSE '' END;
  END IF;
  PERFORM set_config('treaty.strict', 'off', true);
END $$;

-- Phase one in one round trip, for a single statement in autocommit. The hook sends this pipeline:
--
--   BEGIN
--   SELECT treaty_at.enter(xid)
--   the application's statement
--   SET CONSTRAINTS ALL IMMEDIATE
--   SELECT treaty_at.seal_wrapped(xid)
--
-- Then it registers the branch, and commits. The application cannot send a COMMIT in between, so
-- the cursor with which join() catches one is not needed.
--
-- Returns the body to register before the COMMIT, or NULL if the statement has changed no row.
CREATE OR REPLACE FUNCTION treaty_at.seal_wrapped(me text) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF treaty_at.may_be_lax_member() THEN
    PERFORM treaty_at.refuse_lax_member(me);
  END IF;
  RETURN treaty_at.close_and_describe(me);
END $$;
