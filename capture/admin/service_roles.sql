-- `treaty at install --service-role`: gives a login role its two settings in this database.
--
-- The setting `service_roles` has a member for each such role:
--
--   replaced   each setting that the option has changed or asked for, with its former value here, or null
--   since      when an install made the settings, or found those that it had asked for
--   asked      until then, when an install last found one missing and could not make it
--
-- An admin that is no superuser can rarely make them. The role then also enters `enforced_roles`,
-- and capture assumes the wanted value in each of its sessions that has none: is_enforced() for
-- treaty.strict, and waits_by_default() for treaty.reads.

-- A setting of a role or of all roles (0), in a database or in all of them (0).
CREATE OR REPLACE FUNCTION treaty_at.stored_setting(login oid, db oid, setting text) RETURNS text
LANGUAGE sql STABLE AS $$
  SELECT split_part(entry, '=', 2) FROM pg_catalog.pg_db_role_setting, unnest(setconfig) entry
  WHERE setrole = login AND setdatabase = db AND split_part(entry, '=', 1) = setting
$$;

-- The value with which a new session of the role starts here. A group's settings never apply.
CREATE OR REPLACE FUNCTION treaty_at.login_setting(login name, setting text) RETURNS text
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT coalesce(treaty_at.stored_setting(r.oid, d.oid, setting),
                  treaty_at.stored_setting(r.oid, 0, setting),
                  treaty_at.stored_setting(0, d.oid, setting),
                  treaty_at.stored_setting(0, 0, setting))
  FROM pg_roles r, pg_database d
  WHERE r.rolname = login AND d.datname = current_database()
    AND setting IN ('treaty.strict', 'treaty.reads')
$$;

CREATE OR REPLACE FUNCTION treaty_at.service_settings(login name)
RETURNS TABLE (setting text, wanted text, stored text) LANGUAGE sql STABLE AS $$
  SELECT s.*, treaty_at.stored_setting(r.oid, d.oid, s.name)
  FROM (VALUES ('treaty.strict', 'on'), ('treaty.reads', 'wait')) s (name, value),
       pg_catalog.pg_roles r, pg_catalog.pg_database d
  WHERE r.rolname = login AND d.datname = pg_catalog.current_database()
$$;

-- A NULL value resets the setting.
CREATE OR REPLACE FUNCTION treaty_at.alter_role_sql(login name, setting text, value text)
RETURNS text LANGUAGE sql STABLE AS $$
  SELECT format('ALTER ROLE %I IN DATABASE %I ', login, current_database())
         || CASE WHEN value IS NULL THEN format('RESET %s;', setting)
                 ELSE format('SET %s = %L;', setting, value) END
$$;

-- The statements that the role still needs. An enforced role needs one only against another value.
CREATE OR REPLACE FUNCTION treaty_at.missing_settings(login name) RETURNS SETOF text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT treaty_at.alter_role_sql(login, setting, wanted) FROM treaty_at.service_settings(login)
  WHERE coalesce(nullif(treaty_at.login_setting(login, setting), '') <> wanted,
                 NOT treaty_at.is_enforced(login))
$$;

-- Whether the session's reads wait while it has no treaty.reads. A client that can probe `inherits`
-- the database's choice, and sets treaty.inherits before it joins. A client in plain SQL does not.
-- native/join.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.waits_by_default(inherits boolean) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT treaty_at.keeps_former_rows() AND (inherits IS TRUE OR treaty_at.is_enforced())
$$;

-- The role's sessions from before its settings, and those whose start the caller may not see.
CREATE OR REPLACE FUNCTION treaty_at.old_sessions(login name, except_pid int DEFAULT 0) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  entry jsonb := treaty_at.settings() -> 'service_roles' -> login::text;
  since timestamptz := coalesce(entry ->> 'since', entry ->> 'asked');
  sessions text[];
BEGIN
  sessions := ARRAY(
    SELECT concat('pid ', pid, ' from ' || host(client_addr),
                  ' (' || nullif(application_name, '') || ')')
    FROM pg_stat_activity
    WHERE usename = login AND datname = current_database() AND pid <> except_pid
      AND coalesce(backend_start, '-infinity') < since ORDER BY pid);
  RETURN nullif(concat(array_to_string(sessions[:10], ', '),
    CASE WHEN cardinality(sessions) > 10 THEN format(' and %s more', cardinality(sessions) - 10) END), '');
END $$;

CREATE OR REPLACE FUNCTION treaty_at.require_login_role(login name) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = login AND rolcanlogin) THEN
    RAISE 'there is no login role %; give --service-role the user in the service''s URL,'
      ' because the settings of a group do not apply to its members', quote_ident(login)
      USING ERRCODE = 'object_not_in_prerequisite_state';
  END IF;
END $$;

-- An install calls this after set_wait_reads(). Its warnings are for the script of --sql.
CREATE OR REPLACE FUNCTION treaty_at.add_service_role(login name) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  roles jsonb;
  entry jsonb;
  s record;
  is_denied boolean := false;
  detail text;
BEGIN
  PERFORM treaty_at.lock_settings();
  roles := coalesce(treaty_at.settings() -> 'service_roles', '{}');
  entry := coalesce(roles -> login::text, '{"replaced": {}}');
  FOR s IN SELECT * FROM treaty_at.service_settings(login)
           WHERE treaty_at.login_setting(login, setting) IS DISTINCT FROM wanted LOOP
    entry := jsonb_build_object('asked', clock_timestamp(),
      'replaced', entry -> 'replaced' || jsonb_build_object(s.setting, s.stored));
    BEGIN
      EXECUTE treaty_at.alter_role_sql(login, s.setting, s.wanted);
    EXCEPTION WHEN insufficient_privilege THEN
      is_denied := true;
    END;
  END LOOP;
  IF entry ? 'asked' AND NOT is_denied THEN
    entry := (entry - 'asked') || jsonb_build_object('since', clock_timestamp());
  END IF;
  PERFORM treaty_at.configure(
    jsonb_build_object('service_roles', roles || jsonb_build_object(login, entry)));
  IF is_denied AND NOT treaty_at.is_enforced(login) THEN
    PERFORM treaty_at.configure(jsonb_build_object('enforced_roles',
      coalesce(treaty_at.settings() -> 'enforced_roles', '[]') || to_jsonb(login)));
  END IF;
  FOR s IN SELECT * FROM treaty_at.missing_settings(login) statement LOOP
    RAISE WARNING 'this admin lacks a right; ask a superuser to run: %', s.statement;
  END LOOP;
  IF treaty_at.is_enforced(login) THEN
    RAISE NOTICE 'every session of % is strict from now on, and its reads wait; restart its services',
      quote_ident(login);
  ELSIF has_table_privilege('pg_stat_activity', 'SELECT') THEN
    detail := treaty_at.old_sessions(login, pg_backend_pid());
  END IF;
  IF detail IS NOT NULL THEN
    RAISE WARNING 'older sessions of % may lack its settings: %; restart its services, and run'
      ' RECONNECT in PgBouncer; or give the services a new role', quote_ident(login), detail;
  END IF;
END $$;

-- For the admin, as a RESET of both settings would be for another service role.
CREATE OR REPLACE FUNCTION treaty_at.stop_enforcing(login name) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.lock_settings();
  IF NOT treaty_at.is_enforced(login) THEN
    RAISE 'capture does not enforce the settings of %; use ALTER ROLE to reset them', quote_ident(login)
      USING ERRCODE = 'undefined_object';
  END IF;
  PERFORM treaty_at.configure(jsonb_build_object(
    'enforced_roles', (treaty_at.settings() -> 'enforced_roles') - login::text,
    'service_roles', (treaty_at.settings() -> 'service_roles') - login::text));
END $$;

-- The statements that undo add_service_role(). A setting that was changed since then stays.
CREATE OR REPLACE FUNCTION treaty_at.service_role_resets() RETURNS SETOF text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT treaty_at.alter_role_sql(r.key::name, s.setting, r.value -> 'replaced' ->> s.setting)
  FROM jsonb_each(treaty_at.settings() -> 'service_roles') r, treaty_at.service_settings(r.key::name) s
  WHERE r.value -> 'replaced' ? s.setting AND s.stored = s.wanted
$$;

-- For a join of a service role with neither treaty.reads nor treaty.inherits, whose reads would
-- silently not wait.
CREATE OR REPLACE FUNCTION treaty_at.refuse_old_session(me text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF treaty_at.keeps_former_rows() THEN
    RAISE 'refused: a session of % lacks treaty.reads, although % is a service role; %reconnect,'
      ' and behind PgBouncer run RECONNECT there', me, quote_ident(session_user),
      CASE WHEN treaty_at.login_setting(session_user, 'treaty.reads') IS NULL
        THEN 'run "treaty at install" with --service-role again, then ' ELSE '' END
      USING ERRCODE = 'feature_not_supported';
  END IF;
END $$;

-- Whether a direct session is neither strict nor declared otherwise, in a database with service roles.
CREATE OR REPLACE FUNCTION treaty_at.may_be_lax_member() RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT NOT treaty_at.settings() -> 'service_roles' ? session_user::text
     AND coalesce(pg_catalog.current_setting('treaty.strict', true), '') = ''
     AND pg_catalog.current_setting('treaty.inherits', true) = 'on'
$$;

-- A role's settings do not reach its members, such as the logins that rotate a password. A superuser is a
-- member only if it was made one.
CREATE OR REPLACE FUNCTION treaty_at.refuse_lax_member(me text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  service text;
BEGIN
  SELECT s INTO service FROM pg_auth_members m, jsonb_object_keys(treaty_at.settings() -> 'service_roles') s
  WHERE m.member = to_regrole(quote_ident(session_user))
    AND pg_has_role(m.roleid, to_regrole(quote_ident(s)), 'MEMBER');
  IF FOUND THEN
    RAISE 'refused: % cannot join %, because it is a member of the service role %, and is not strict itself;'
      ' run "treaty at install" with --service-role %, and reconnect',
      quote_ident(session_user), me, quote_ident(service), session_user USING ERRCODE = 'feature_not_supported';
  END IF;
END $$;

-- For a join whose reads wait by default, from a client that has not promised the probes.
CREATE OR REPLACE FUNCTION treaty_at.refuse_unaware_client() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF treaty_at.client_kind() = 0 THEN
    RAISE 'refused: the reads of % must wait, because % is a service role, but this client does not'
      ' wait; use a package, libtreaty or treaty-proxy, or SET LOCAL treaty.reads = ''undecided''',
      treaty_at.current_xid(), quote_ident(session_user) USING ERRCODE = 'feature_not_supported';
  END IF;
  RAISE 'refused: the reads of % must wait, because "treaty at install" has turned that on since its'
    ' client connected; try again', treaty_at.current_xid()
    USING ERRCODE = 'feature_not_supported';
END $$;
