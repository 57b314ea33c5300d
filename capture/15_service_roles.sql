-- `treaty at install --service-role`: gives a login role its two settings in this database.
--
-- The setting `service_roles` has a member for each such role:
--
--   replaced   each setting that the option has changed or asked for, with its former value here, or null
--   since      when an install made the settings, or found those that it had asked for
--   asked      until then, when an install last found one missing and could not make it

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

-- The statements that the role still needs.
CREATE OR REPLACE FUNCTION treaty_at.missing_settings(login name) RETURNS SETOF text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT treaty_at.alter_role_sql(login, setting, wanted) FROM treaty_at.service_settings(login)
  WHERE treaty_at.login_setting(login, setting) IS DISTINCT FROM wanted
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
      RAISE WARNING 'this admin lacks a right; ask a superuser to run: %',
        treaty_at.alter_role_sql(login, s.setting, s.wanted);
    END;
  END LOOP;
  IF entry ? 'asked' AND NOT EXISTS (SELECT FROM treaty_at.missing_settings(login)) THEN
    entry := (entry - 'asked') || jsonb_build_object('since', clock_timestamp());
  END IF;
  PERFORM treaty_at.configure(
    jsonb_build_object('service_roles', roles || jsonb_build_object(login, entry)));
  IF has_table_privilege('pg_stat_activity', 'SELECT') THEN
    detail := treaty_at.old_sessions(login, pg_backend_pid());
  END IF;
  IF detail IS NOT NULL THEN
    RAISE WARNING 'older sessions of % may lack its settings: %; restart its services, and run'
      ' RECONNECT in PgBouncer; or give the services a new role', quote_ident(login), detail;
  END IF;
END $$;

-- The statements that undo add_service_role(). A setting that was changed since then stays.
CREATE OR REPLACE FUNCTION treaty_at.service_role_resets() RETURNS SETOF text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT treaty_at.alter_role_sql(r.key::name, s.setting, r.value -> 'replaced' ->> s.setting)
  FROM jsonb_each(treaty_at.settings() -> 'service_roles') r, treaty_at.service_settings(r.key::name) s
  WHERE r.value -> 'replaced' ? s.setting AND s.stored = s.wanted
$$;

-- For a join of a service role without treaty.reads, whose reads would silently not wait.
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
