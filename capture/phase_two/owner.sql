-- Runs a rollback's statements with the rights of a table's owner, and never with the admin's.

-- The rollback's DDL is no change of the schema, so it hides from the application's event
-- triggers in the replica role, if the admin may set that.
CREATE OR REPLACE FUNCTION treaty_at.run_ddl(statements text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  previous text := current_setting('session_replication_role');
BEGIN
  IF statements <> '' AND previous <> 'replica'
     AND EXISTS (SELECT FROM pg_event_trigger WHERE evtenabled = 'O') THEN
    BEGIN
      SET LOCAL session_replication_role = replica;
    EXCEPTION WHEN insufficient_privilege THEN
      NULL;
    END;
  END IF;
  EXECUTE statements;
  IF current_setting('session_replication_role') <> previous THEN
    PERFORM set_config('session_replication_role', previous, true);
  END IF;
END $$;

-- The name of a function that runs a statement as this role. Only a SECURITY DEFINER function can
-- change the role here, so each owner gets one when it is first needed.
CREATE OR REPLACE FUNCTION treaty_at.owner_function(owner regrole) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  source CONSTANT text := $sql$BEGIN
    PERFORM pg_catalog.set_config('search_path', path, true);
    RETURN QUERY EXECUTE statement USING steps;
  END$sql$;
  routine text;
  was_internal boolean;
BEGIN
  FOR attempt IN 1..2 LOOP -- before and after taking the lock
    -- The owner could have altered its function.
    SELECT oid::regproc INTO routine FROM pg_proc
    WHERE proname LIKE 'run_as_%' AND pronamespace = 'treaty_at'::regnamespace
      AND proowner = owner AND prosecdef AND prosrc = source;
    IF FOUND THEN
      RETURN routine;
    END IF;
    PERFORM treaty_at.lock_settings(); -- of two concurrent GRANTs, the server would fail one
  END LOOP;

  was_internal := treaty_at.set_internal(true);
  routine := 'treaty_at.run_as_' || left(md5(gen_random_uuid()::text), 16);
  PERFORM treaty_at.run_ddl(treaty_at.fill($sql$
    CREATE FUNCTION {routine}(statement text, path text, steps treaty_at.step[])
    RETURNS TABLE (n int, place tid, image text) LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog SET row_security = off SET DateStyle = 'ISO, YMD'
    SET IntervalStyle = postgres SET lc_monetary = 'C' SET xmloption = content SET array_nulls = on
    AS {source};
    SELECT treaty_at.make_private(to_regproc('{routine}'))$sql$,
    'routine', routine, 'source', quote_literal(source)));
  IF owner::text <> quote_ident(current_user) THEN
    PERFORM treaty_at.run_ddl(treaty_at.fill($sql$
      GRANT CREATE ON SCHEMA treaty_at TO {owner};
      ALTER FUNCTION {routine} OWNER TO {owner};
      REVOKE CREATE ON SCHEMA treaty_at FROM {owner}$sql$,
      'routine', routine, 'owner', owner::text));
  END IF;
  PERFORM treaty_at.set_internal(was_internal);
  RETURN routine;
END $$;

-- Runs a statement with the rights of a table's owner, because parsing an image or writing a row
-- runs the application's checks. The statement gets the steps as $1. It must return an int, a tid
-- and a text, and pads those that its caller does not need.
--
-- The statements parse images in a subquery with OFFSET 0, or the planner would repeat the cast for
-- each column. Around the cast, a further subquery frees the parser's copies of a large value.
CREATE OR REPLACE FUNCTION treaty_at.as_owner(rel regclass, statement text, steps treaty_at.step[])
RETURNS TABLE (n int, place tid, image text)
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  owner regrole;
  schema regnamespace;
BEGIN
  SELECT relowner, relnamespace INTO owner, schema FROM pg_class WHERE oid = rel;
  IF NOT FOUND THEN
    RAISE 'a table of the transaction was dropped past the guard; end the transaction with'
      ' "treaty at resolve --keep"' USING ERRCODE = 'undefined_table';
  END IF;
  RETURN QUERY EXECUTE format('SELECT * FROM %s($1, $2, $3)', treaty_at.owner_function(owner))
    USING statement, format('pg_catalog, %s, "$user", public, pg_temp', schema), steps;
  -- A SET in the application's code outlives the call, and would decide what the admin's code
  -- calls.
  PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
END $$;
