-- The switch for the extension in native/, which does the usual cases in C. README.md has the argument.
--
-- Only native() names the library, and every caller can do without it. So a server that lacks the library
-- runs PL/pgSQL. The setting `native` has the library's file, or null.
--
--   treaty_native.version  the version() for which the session's library was built
--   treaty.native_error    why this session could not load it
--   treaty.hooked          the xid, or without one 'outside', if the hook serves the reads and row locks of this
--                          local transaction
--   treaty.commit_check    'callback' if the library watches the COMMIT, and 'cursor' once join() has taken over

-- The library's only entry point, which every release keeps. NULL means that it has left the action to
-- PL/pgSQL. Without a library, it is this stub.
CREATE OR REPLACE FUNCTION treaty_at.define_native(library text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  EXECUTE 'CREATE OR REPLACE FUNCTION treaty_at.native(version int, action text, xid text) RETURNS text '
    || CASE WHEN library IS NULL THEN $sql$LANGUAGE sql AS 'SELECT NULL::text'$sql$
            ELSE pg_catalog.format($sql$LANGUAGE c AS %L, 'treaty_native'$sql$, library) END;
END $$;

DO $$
BEGIN
  IF pg_catalog.to_regproc('treaty_at.native') IS NULL THEN
    PERFORM treaty_at.define_native(NULL);
  END IF;
END $$;

-- Returns the library's version, or '' if it cannot be loaded. A session tries that once.
CREATE OR REPLACE FUNCTION treaty_at.load_native() RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  built_for text;
  cause text := 'the function treaty_at.native() does not name it, as after a restore without the library';
BEGIN
  IF pg_catalog.current_setting('treaty.native_error', true) <> '' THEN
    RETURN '';
  END IF;
  BEGIN
    built_for := treaty_at.native(0, 'load', '');
  EXCEPTION WHEN OTHERS THEN
    cause := SQLERRM;
  END;
  IF built_for IS NULL THEN
    PERFORM pg_catalog.set_config('treaty.native_error', cause, false);
    RAISE LOG 'capture runs in PL/pgSQL, because its extension cannot be loaded: %; install the library,'
      ' or run "treaty at install --no-native"', cause;
  ELSIF built_for <> treaty_at.version()::text THEN
    RAISE LOG 'capture runs in PL/pgSQL, because its extension was built for version % of its functions,'
      ' and this database has version %; upgrade the older one', built_for, treaty_at.version();
  END IF;
  RETURN coalesce(built_for, '');
END $$;

-- Whether the library serves this session. Without the option, the planner reduces this to a constant.
CREATE OR REPLACE FUNCTION treaty_at.is_native() RETURNS boolean LANGUAGE sql AS $$
  SELECT CASE WHEN treaty_at.settings() ->> 'native' IS NULL THEN false
    ELSE coalesce(nullif(pg_catalog.current_setting('treaty_native.version', true), ''),
                  treaty_at.load_native()) = treaty_at.version()::text END
$$;

-- native/session.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.is_hooked() RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT coalesce(nullif(pg_catalog.current_setting('treaty.hooked', true), '')
                  = coalesce(nullif(pg_catalog.current_setting('treaty.xid', true), ''), 'outside'), false)
$$;

-- Why the library would not serve a new session, or NULL if it would or is not wanted. This session may have
-- loaded another file first.
CREATE OR REPLACE FUNCTION treaty_at.native_problem() RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  built_for text;
BEGIN
  IF treaty_at.settings() ->> 'native' IS NULL THEN
    RETURN NULL;
  END IF;
  PERFORM pg_catalog.set_config('treaty.native_error', '', false);
  built_for := treaty_at.load_native();
  IF built_for = treaty_at.version()::text THEN
    RETURN NULL;
  END IF;
  RETURN coalesce(nullif(pg_catalog.current_setting('treaty.native_error', true), ''), pg_catalog.format(
    'it was built for version %s of capture''s functions, and this database has version %s',
    built_for, treaty_at.version()));
END $$;

-- Turns the extension on, or with NULL off. It locks no table, and an open local transaction keeps its hook.
CREATE OR REPLACE FUNCTION treaty_at.set_native(library text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  was_internal boolean := treaty_at.set_internal(true);
  problem text;
BEGIN
  PERFORM treaty_at.lock_settings();
  IF library IS DISTINCT FROM (SELECT probin FROM pg_proc WHERE oid = 'treaty_at.native'::regproc) THEN
    IF library IS NOT NULL AND NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
      RAISE 'only a superuser can turn the extension on; ask one to run: SELECT treaty_at.set_native(%)',
        quote_literal(library) USING ERRCODE = 'insufficient_privilege';
    END IF;
    BEGIN
      PERFORM treaty_at.define_native(library);
    EXCEPTION WHEN undefined_file OR undefined_function OR insufficient_privilege OR internal_error THEN
      RAISE 'the server cannot load the extension: %; install it on the database''s host, with'
        ' "make extension" or the package for this PostgreSQL', SQLERRM
        USING ERRCODE = 'object_not_in_prerequisite_state';
    END;
  END IF;
  IF library IS DISTINCT FROM treaty_at.settings() ->> 'native' THEN
    PERFORM treaty_at.configure(jsonb_build_object('native', library));
  END IF;
  problem := treaty_at.native_problem();
  IF problem IS NOT NULL THEN
    RAISE 'the extension cannot serve this database, because %; install the library of this release',
      problem USING ERRCODE = 'object_not_in_prerequisite_state';
  END IF;
  PERFORM treaty_at.set_internal(was_internal);
END $$;

-- The settings that native/session.c needs: the version, the installation's id, and a word for each fact.
CREATE OR REPLACE FUNCTION treaty_at.native_facts() RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT concat_ws(' ', treaty_at.version(), s ->> 'id',
    CASE WHEN s ->> 'native' IS NOT NULL AND treaty_at.stored_format() = '1' THEN 'native' END,
    CASE WHEN s ->> 'mode' = 'on' AND s ->> 'drains' IS NULL THEN 'steady' END,
    CASE WHEN s ->> 'wait_reads' = 'true' THEN 'waits' END,
    CASE WHEN s -> 'service_roles' ? session_user::text THEN 'service' END,
    CASE WHEN treaty_at.is_enforced() THEN 'enforced' END, '')
  FROM treaty_at.settings() s
$$;
