-- The settings of the installation, and who may do what.

-- Waits for another change of the settings, and makes it visible. It blocks no reader or writer.
--
-- COMMENT locks its object against itself, and this one changes nothing. A table's lock would wait
-- for a migration's ANALYZE, and any role could take an advisory lock.
CREATE OR REPLACE FUNCTION treaty_at.lock_settings() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  was_internal boolean := treaty_at.set_internal(true);
BEGIN
  PERFORM treaty_at.run_ddl('COMMENT ON FUNCTION treaty_at.lock_settings() IS NULL');
  PERFORM treaty_at.set_internal(was_internal);
END $$;

CREATE OR REPLACE FUNCTION treaty_at.configure(changes jsonb) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.lock_settings();
  EXECUTE format(
    'CREATE OR REPLACE FUNCTION treaty_at.settings() RETURNS jsonb LANGUAGE sql STABLE AS %L',
    format('SELECT %L::pg_catalog.jsonb', treaty_at.settings() || changes));
  INSERT INTO treaty_at.uncovered DEFAULT VALUES;
END $$;

-- The stored format. An agent refuses one that it does not know.
CREATE OR REPLACE FUNCTION treaty_at.stored_format() RETURNS text LANGUAGE sql STABLE AS $$
  SELECT pg_catalog.split_part(treaty_at.settings() ->> 'format', '.', 1)
$$;

-- The version of these functions. Every agent of the stored format works with every version.
-- NATIVE_VERSION in native/session.h must equal it, or the extension does nothing.
CREATE OR REPLACE FUNCTION treaty_at.version() RETURNS int LANGUAGE sql STABLE AS 'SELECT 7';

-- The parser serves the database in the modes 'off' and 'starting', and capture in 'on' and
-- 'stopping'. A switch that was interrupted ends by itself.
CREATE OR REPLACE FUNCTION treaty_at.mode() RETURNS text LANGUAGE sql AS $$
  SELECT CASE WHEN pg_catalog.clock_timestamp() < (treaty_at.settings() ->> 'until')::timestamptz
                THEN treaty_at.settings() ->> 'mode'
              WHEN treaty_at.settings() ->> 'mode' IN ('on', 'stopping') THEN 'on' ELSE 'off' END
$$;

CREATE OR REPLACE FUNCTION treaty_at.is_in_use() RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT treaty_at.settings() ->> 'mode' IN ('on', 'stopping')
$$;

-- Whether capture itself gives this login the settings of a service role; see admin/service_roles.sql.
-- Without such roles the planner reduces this to a constant.
CREATE OR REPLACE FUNCTION treaty_at.is_enforced(login name DEFAULT session_user) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT coalesce(treaty_at.settings() -> 'enforced_roles' ? login::text, false)
$$;

-- Whether a list in the settings names a table or its column. A partition has its root's name too.
CREATE OR REPLACE FUNCTION treaty_at.is_listed(list text, rel regclass, suffix text) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT EXISTS (
    SELECT FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    WHERE c.oid IN (rel, pg_catalog.pg_partition_root(rel))
      AND treaty_at.settings() -> list ?| ARRAY[c.relname || suffix, '*' || suffix,
            n.nspname || '.' || c.relname || suffix, n.nspname || '.*' || suffix])
$$;

-- The session's role. Inside a SECURITY DEFINER function, current_user is the admin.
CREATE OR REPLACE FUNCTION treaty_at.caller() RETURNS name LANGUAGE sql STABLE AS $$
  SELECT coalesce(nullif(pg_catalog.current_setting('role'), 'none')::name, session_user)
$$;

-- Whether a role's privilege on the images counts for all of them. Under row-level security it does only
-- by a grant, and not through pg_read_all_data or pg_write_all_data; see treaty_at.protect_images().
-- native/seal.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.is_granted(role name, privilege text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  -- This needs no query, and is true for the admin and for a superuser.
  IF pg_catalog.has_table_privilege(role, 'treaty_at.change'::pg_catalog.regclass,
                                    privilege || ' WITH GRANT OPTION') THEN
    RETURN true;
  END IF;
  RETURN (
    SELECT NOT relrowsecurity OR EXISTS (
      SELECT FROM pg_catalog.aclexplode(relacl) WHERE privilege_type = privilege
        AND CASE WHEN grantee = 0 THEN true ELSE pg_catalog.pg_has_role(role, grantee, 'USAGE') END)
    FROM pg_catalog.pg_class WHERE oid = 'treaty_at.change'::pg_catalog.regclass);
END $$;

CREATE OR REPLACE FUNCTION treaty_at.may_run_phase_two() RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT pg_catalog.has_table_privilege(treaty_at.caller(), 'treaty_at.change'::pg_catalog.regclass,
                                        'SELECT')
     AND pg_catalog.has_table_privilege(treaty_at.caller(), 'treaty_at.change'::pg_catalog.regclass,
                                        'DELETE')
     AND (NOT pg_catalog.pg_has_role(treaty_at.caller(), 'pg_write_all_data', 'USAGE')
          OR treaty_at.is_granted(treaty_at.caller(), 'DELETE'))
$$;

-- Whether the admin can read all rows of a table, without running the application's policies.
CREATE OR REPLACE FUNCTION treaty_at.admin_can_read(rel regclass) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT pg_catalog.has_table_privilege(rel, 'SELECT') AND NOT pg_catalog.row_security_active(rel)
$$;

-- False if a session of this role cannot change a row by any route.
CREATE OR REPLACE FUNCTION treaty_at.may_write(login oid) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT EXISTS (
    SELECT FROM pg_catalog.pg_roles r
    WHERE pg_has_role(login, r.oid, 'MEMBER') AND (
      EXISTS (SELECT FROM pg_catalog.pg_class c
              WHERE c.relkind IN ('r', 'p', 'v') AND c.relpersistence <> 't'
                AND c.relnamespace <> 'pg_catalog'::regnamespace
                AND (has_any_column_privilege(r.oid, c.oid, 'INSERT, UPDATE')
                     OR has_table_privilege(r.oid, c.oid, 'DELETE')))
      OR EXISTS (SELECT FROM pg_catalog.pg_proc p
                 WHERE p.prosecdef AND p.pronamespace <> 'treaty_at'::regnamespace
                   AND has_function_privilege(r.oid, p.oid, 'EXECUTE'))))
$$;

-- What an agent must know. `missing_grant` is NULL if the caller may run phase two.
CREATE OR REPLACE FUNCTION treaty_at.state(OUT format text, OUT mode text, OUT id text,
                                           OUT missing_grant text)
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT treaty_at.stored_format(), treaty_at.mode(), s ->> 'id',
         CASE WHEN NOT treaty_at.may_run_phase_two()
              THEN format('GRANT SELECT, DELETE ON ALL TABLES IN SCHEMA treaty_at TO %I',
                          treaty_at.caller()) END
  FROM treaty_at.settings() s
$$;

CREATE OR REPLACE FUNCTION treaty_at.require_phase_two() RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF NOT treaty_at.may_run_phase_two() THEN
    RAISE 'the role % may not read images or run phase two; as the admin, run: %',
      treaty_at.caller(), (treaty_at.state()).missing_grant
        USING ERRCODE = 'insufficient_privilege';
  END IF;
END $$;

-- Takes EXECUTE from everyone but the owner. Default privileges may have given it to any role.
CREATE OR REPLACE FUNCTION treaty_at.make_private(routine regprocedure) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  EXECUTE format('REVOKE ALL ON FUNCTION %s FROM PUBLIC', routine) || coalesce((
    SELECT string_agg(', ' || a.grantee::regrole, '') FROM pg_proc p, aclexplode(p.proacl) a
    WHERE p.oid = routine AND a.grantee NOT IN (0, p.proowner)), '');
END $$;
