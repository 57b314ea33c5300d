-- Refuses what a global transaction may do only after a declaration: an insert into an outbox or a job table and a
-- NOTIFY, whose readers act before the decision, and adding 1 to a bare `version`, which may be a counter or data.
-- rm-agent/at/image/undeclared.c has the same rules for the parser.
--
-- Only a table that needs a check has one in its row trigger. That text is among its facts, so DDL renews it.

CREATE OR REPLACE FUNCTION treaty_at.has_queue_word(list text, names name[]) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN EXISTS (SELECT FROM unnest(names) n
                 WHERE translate(lower(n), '_', '') LIKE ANY (treaty_at.queue_words(list)));
END $$;

-- Why a table looks like an outbox or a job table, or NULL.
CREATE OR REPLACE FUNCTION treaty_at.queue_sign(table_name name, columns name[]) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN CASE
    WHEN treaty_at.has_queue_word('finished', ARRAY[table_name]) THEN NULL
    WHEN treaty_at.has_queue_word('tables', ARRAY[table_name]) THEN 'its name'
    WHEN NOT treaty_at.has_queue_word('content', columns) THEN NULL
    WHEN treaty_at.has_queue_word('worker', columns)
      OR treaty_at.has_queue_word('sent', columns) AND treaty_at.has_queue_word('address', columns) THEN 'its columns' END;
END $$;

-- queue_sign(), unless the table is declared safe. A partition counts as its root.
CREATE OR REPLACE FUNCTION treaty_at.undeclared_queue(rel regclass) RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
  sign text := treaty_at.queue_sign((treaty_at.names_of(rel))[2],
    ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped));
BEGIN
  IF sign IS NULL THEN
    RETURN NULL;
  END IF;
  RETURN CASE WHEN NOT treaty_at.is_listed('safe_tables', rel, '') THEN sign END;
END $$;

-- The numbers named `version` or `version_id` that neither list has, and that find_versions() could advance.
CREATE OR REPLACE FUNCTION treaty_at.undeclared_versions(rel regclass) RETURNS name[] LANGUAGE plpgsql STABLE AS $$
DECLARE
  bare name[] := ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = rel AND attnum > 0
                         AND translate(lower(attname), '_', '') IN ('version', 'versionid'));
BEGIN
  IF bare = '{}' THEN
    RETURN bare;
  END IF;
  RETURN ARRAY(
    SELECT attname FROM pg_attribute a
    WHERE attrelid = rel AND attname = ANY (bare) AND attgenerated = '' AND attidentity <> 'a'
      AND treaty_at.base_type(atttypid) = ANY ('{int2,int4,int8,numeric}'::regtype[])
      AND treaty_at.key_columns(rel) <> '{}' AND NOT treaty_at.places_rows(a)
      AND NOT treaty_at.is_listed('version_columns', rel, '.' || attname)
      AND NOT treaty_at.is_data(rel, attname)
    ORDER BY 1);
END $$;

-- What is refused in a table, and the remedy. `version` is NULL for an insert into a queue.
CREATE OR REPLACE FUNCTION treaty_at.table_refusal(rel regclass, version name, OUT problem text, OUT remedy text)
LANGUAGE plpgsql STABLE AS $$
DECLARE
  entry text := concat_ws('.', (treaty_at.names_of(rel))[2], version);
BEGIN
  IF version IS NULL THEN
    problem := format('%s is an outbox or a job table by %s, so its readers would act on an insert that may be rolled back',
                      entry, coalesce(treaty_at.undeclared_queue(rel), 'its definition'));
    remedy := format('send a message whose consumer inserts the row, or if no reader acts before the decision,'
                     ' add %s to --safe-tables of "treaty at install"', entry);
  ELSE
    problem := format('a rollback cannot tell whether a write that adds 1 to %s counts an optimistic lock or changes data',
                      entry);
    remedy := format('add %s to --version-columns of "treaty at install", so that a rollback advances it,'
                     ' or to --data-columns, so that a rollback restores it', entry);
  END IF;
END $$;

-- For the row trigger. A rollback may write such a row back.
CREATE OR REPLACE FUNCTION treaty_at.refuse_undeclared(rel regclass, version name) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  refusal record;
BEGIN
  IF treaty_at.branch_state() IN ('', 'written') THEN
    refusal := treaty_at.table_refusal(rel, version);
    RAISE 'refused: %; %', refusal.problem, refusal.remedy USING ERRCODE = 'feature_not_supported';
  END IF;
END $$;

-- The checks of a table's row trigger, and the items of native_line() that leave those writes to it. Usually both
-- are NULL.
CREATE OR REPLACE FUNCTION treaty_at.undeclared_checks(rel regclass, OUT code text, OUT native text)
LANGUAGE plpgsql STABLE AS $$
DECLARE
  one_check CONSTANT text := $sql$
  IF me <> '' AND {condition} THEN
    PERFORM treaty_at.refuse_undeclared(TG_RELID, {version});
  END IF;$sql$;
  version name;
BEGIN
  IF treaty_at.undeclared_queue(rel) IS NOT NULL THEN
    code := treaty_at.fill(one_check, 'condition', $sql$TG_OP = 'INSERT'$sql$, 'version', 'NULL');
    native := ';H';
  END IF;
  FOREACH version IN ARRAY treaty_at.undeclared_versions(rel) LOOP
    code := concat(code, treaty_at.fill(one_check, 'version', quote_literal(version),
      'condition', format('NEW.%1$I::numeric = OLD.%1$I::numeric + 1', version)));
    native := concat(native, ';h', treaty_at.native_names(ARRAY[version]));
  END LOOP;
END $$;

-- A call of pg_notify(), or a statement NOTIFY, also in a string. A column or variable may have that name too.
CREATE OR REPLACE FUNCTION treaty_at.notify_pattern() RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT $re$\mpg_notify"?\s*[(]|(?:^|[;$']|\m(?:begin|then|else|loop|also|instead|do)\M)\s*notify\s+$re$
      || $re$(?:['%]|(?!(?:bool|boolean|end)\M)(?:"[^"]*"|\w+)\s*(?:[,;'$]|\Z))$re$
$$;

-- Whether a routine's own source has a NOTIFY or calls pg_notify().
CREATE OR REPLACE FUNCTION treaty_at.notifies(p pg_proc) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF (p.prosrc ILIKE '%notify%' OR p.prosqlbody IS NOT NULL) AND treaty_at.has_source(p) THEN
    RETURN treaty_at.routine_code(p) ~* treaty_at.notify_pattern();
  END IF;
  RETURN false;
END $$;

-- The tables that have this routine as a trigger, and are not declared safe.
CREATE OR REPLACE FUNCTION treaty_at.unsafe_tables_of(routine oid) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (SELECT string_agg(DISTINCT (treaty_at.names_of(tgrelid))[2], ',') FROM pg_trigger
          WHERE tgfoid = routine AND NOT treaty_at.is_listed('safe_tables', tgrelid, '')
            AND NOT treaty_at.is_listed('exclude', tgrelid, ''));
END $$;

-- Whether a routine may notify: it is declared safe, or is a trigger only of tables that are.
CREATE OR REPLACE FUNCTION treaty_at.is_safe_routine(p pg_proc) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
DECLARE
  schema name := (SELECT nspname FROM pg_namespace WHERE oid = p.pronamespace);
BEGIN
  IF treaty_at.settings() -> 'safe_functions' ?| ARRAY[p.proname, '*', schema || '.' || p.proname, schema || '.*'] THEN
    RETURN true;
  END IF;
  RETURN p.prorettype = 'trigger'::regtype AND treaty_at.unsafe_tables_of(p.oid) IS NULL;
END $$;

-- As table_refusal(). The routine 0 stands for the statement's own text.
CREATE OR REPLACE FUNCTION treaty_at.notify_refusal(routine oid, OUT problem text, OUT remedy text)
LANGUAGE plpgsql STABLE AS $$
DECLARE
  routine_name name := (SELECT proname FROM pg_proc WHERE oid = routine);
  tables text := treaty_at.unsafe_tables_of(routine);
BEGIN
  problem := CASE WHEN tables IS NOT NULL THEN format('the trigger function %s of %s', routine_name, tables)
                  ELSE coalesce('the function ' || routine_name, 'the statement') END
             || ' notifies, so listeners would act on a change that may be rolled back';
  remedy := 'send a message, or if no listener acts before the decision, ' || CASE
    WHEN tables IS NOT NULL THEN format('add %s to --safe-tables', tables)
    ELSE coalesce('add ' || routine_name, 'notify in a function, and add that') || ' to --safe-functions' END
    || ' of "treaty at install"';
END $$;

-- Refuses a routine's NOTIFY, unless the local transaction is outside any global one.
CREATE OR REPLACE FUNCTION treaty_at.refuse_notify(routine oid) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  refusal record;
BEGIN
  IF current_setting('treaty.xid', true) <> '' THEN
    refusal := treaty_at.notify_refusal(routine);
    RAISE 'refused: %; %', refusal.problem, refusal.remedy USING ERRCODE = 'feature_not_supported';
  END IF;
  RETURN true;
END $$;

-- The extension calls this at each NOTIFY and pg_notify() of a global transaction.
CREATE OR REPLACE FUNCTION treaty_at.check_notify_for_hook() RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  stack text;
  p pg_proc;
  is_declared boolean := false;
BEGIN
  GET DIAGNOSTICS stack = PG_CONTEXT;
  -- The line of an SQL function has only its quoted name.
  FOR p IN SELECT * FROM treaty_at.routines_in(stack || ' ' || regexp_replace(stack, '("[^"\n]+")', E' \\1(', 'g')) r
           WHERE treaty_at.notifies(r) LOOP
    is_declared := CASE WHEN treaty_at.is_safe_routine(p) THEN true ELSE treaty_at.refuse_notify(p.oid) END;
  END LOOP;
  IF NOT is_declared THEN
    PERFORM treaty_at.refuse_notify(0);
  END IF;
END $$;

-- For the seal of a session that sends no probes, and so has not announced its triggers.
CREATE OR REPLACE FUNCTION treaty_at.check_written_notify(me text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  uses jsonb;
BEGIN
  IF treaty_at.is_hooked() THEN
    RETURN NULL;
  END IF;
  uses := treaty_at.uses_of_statement('', (
    SELECT string_agg(DISTINCT format('%s %s;', CASE verb WHEN 'INSERT' THEN 'insert into'
                                                WHEN 'DELETE' THEN 'delete from' ELSE 'update' END, rel), '')
    FROM treaty_at.own_changes(me)));
  RETURN CASE WHEN uses ? 'notifies' THEN treaty_at.refuse_notify((treaty_at.used_tables(uses, 'notifier'))[1]) END;
END $$;

-- All that these rules would refuse in this database.
CREATE OR REPLACE FUNCTION treaty_at.undeclared() RETURNS TABLE (problem text, remedy text)
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
BEGIN
  RETURN QUERY
  SELECT r.* FROM pg_class c, LATERAL (
    SELECT NULL WHERE treaty_at.undeclared_queue(c.oid) IS NOT NULL
    UNION ALL SELECT unnest(treaty_at.undeclared_versions(c.oid))) u (version), treaty_at.table_refusal(c.oid, u.version) r
  WHERE c.relkind = 'r' AND treaty_at.is_user_object(c.oid) AND treaty_at.treatment(c.oid) = 'captured'
  UNION
  SELECT r.* FROM pg_proc p, treaty_at.notify_refusal(p.oid) r
  WHERE CASE WHEN treaty_at.is_user_object(p.oid) AND treaty_at.notifies(p) THEN NOT treaty_at.is_safe_routine(p) END
  ORDER BY 1;
END $$;
