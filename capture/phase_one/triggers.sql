-- Gives each table its triggers.

-- What capture does with a table: 'captured', 'excluded', 'undo log' (the parser's or Seata's),
-- 'internal' (another table of Treaty), 'extension', 'partitioned' (its partitions have the rows),
-- or NULL if it stores no rows of an application.
CREATE OR REPLACE FUNCTION treaty_at.treatment(rel regclass) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (
    SELECT CASE
      WHEN c.relkind NOT IN ('r', 'f', 'p') OR c.relpersistence = 't'
        OR n.nspname IN ('pg_catalog', 'information_schema', 'treaty_at')
        THEN NULL
      WHEN c.relkind = 'p'
        THEN CASE WHEN NOT treaty_at.is_listed('exclude', rel, '') THEN 'partitioned' END
      -- Users can rename these two, so their columns identify them.
      WHEN columns @> '{xid,branch_id,rollback_info,log_status}' THEN 'undo log'
      WHEN columns @> '{gid,branch_id,op,barrier_id}' OR c.relname = 'undo_log_identity'
        OR c.relname LIKE '%\_home' AND columns @> '{id,coordinator}' AND cardinality(columns) = 2
        OR c.relname ~ '^treaty_(archive|audit|epoch|group|history|identity|key|moved|node|row'
                       '|segment|turn)$'
           AND (c.relname = 'treaty_group'
                OR to_regclass(format('%I.treaty_group', n.nspname)) IS NOT NULL)
        THEN 'internal'
      WHEN treaty_at.settings() -> 'exclude' <> '[]' AND treaty_at.is_listed('exclude', rel, '')
        OR n.nspname = 'repack' AND EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_repack')
        THEN 'excluded'
      WHEN EXISTS (SELECT FROM pg_depend
                   WHERE classid = 'pg_class'::regclass AND objid = rel AND deptype = 'e')
        THEN 'extension'
      WHEN c.relkind = 'r' THEN 'captured'
    END
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,
         LATERAL (SELECT array_agg(attname) AS columns FROM pg_attribute
                  WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped) a
    WHERE c.oid = rel);
END $$;

-- Whether the table's row trigger is there, and fires in every session.
CREATE OR REPLACE FUNCTION treaty_at.is_captured(rel regclass) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN EXISTS (
    SELECT FROM pg_trigger g
    WHERE g.tgrelid = rel AND g.tgname = 'treaty_capture_needs_0_5'
      AND g.tgenabled = 'A' -- ALWAYS
      AND g.tgtype = 29 -- AFTER INSERT OR UPDATE OR DELETE, FOR EACH ROW
      AND g.tgqual IS NULL -- no WHEN
      AND (SELECT pronamespace FROM pg_proc WHERE oid = g.tgfoid) = 'treaty_at'::regnamespace);
END $$;

CREATE OR REPLACE FUNCTION treaty_at.on_truncate() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('treaty.xid', true) <> '' THEN
    RAISE 'refused: TRUNCATE of % cannot be undone; use DELETE', TG_RELID::regclass
      USING ERRCODE = 'feature_not_supported';
  ELSIF current_setting('treaty.strict', true) <> '' OR treaty_at.is_enforced() THEN
    PERFORM treaty_at.require_context(TG_RELID);
  END IF;
  PERFORM treaty_at.guard_table(TG_RELID);
  RETURN NULL;
END $$;

-- Keeps the parser and Seata's client out while capture is in use. Their branches commit only with
-- an undo record, and they answer a rollback without a record by writing a fence.
CREATE OR REPLACE FUNCTION treaty_at.on_undo_log() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET row_security = off AS $$
DECLARE
  mode text := treaty_at.mode();
  me text := format('%s', NEW.xid); -- a cast or operator could be the table owner's function
  known boolean;
BEGIN
  IF format('%s', NEW.log_status) <> '0' THEN
    PERFORM pg_advisory_xact_lock(treaty_at.seal_lock(), hashtext(me));
    IF EXISTS (SELECT FROM treaty_at.change c WHERE c.xid = me) THEN
      RAISE 'the rows of % were captured, and only an agent of Treaty 0.5 or later can undo them;'
        ' upgrade this service', me
        USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
  ELSIF mode = 'starting' THEN
    -- A transaction that has begun with the parser may finish with it.
    EXECUTE treaty_at.fill($sql$
      SELECT EXISTS (SELECT FROM ONLY {undo_log} u
                     WHERE format('%s', u.log_status) = '0' AND format('%s', u.xid) = $1)$sql$,
      'undo_log', TG_RELID::regclass::text) INTO known USING me;
    IF NOT known THEN
      RAISE 'capture is being installed, so the local transaction of % is rolled back; try again',
        me USING ERRCODE = 'serialization_failure';
    END IF;
  ELSIF mode <> 'off' THEN
    RAISE 'refused: this database uses capture, which needs Treaty 0.5 or later;'
      ' older agents and Seata''s client cannot write here. A current agent can try again'
      USING ERRCODE = CASE
        WHEN clock_timestamp() < (treaty_at.settings() ->> 'since')::timestamptz + interval '1min'
        THEN 'serialization_failure' ELSE 'feature_not_supported' END;
  END IF;
  RETURN NEW;
END $$;

-- ENABLE ALWAYS, because a session in the replica role must be guarded too.
CREATE OR REPLACE FUNCTION treaty_at.ensure_trigger(rel regclass, trigger_name name, events text,
                                                    level text, routine regproc)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = rel AND tgname = trigger_name
                   AND tgfoid = routine AND tgenabled = 'A'
                   AND (level NOT LIKE '%treaty.outside%' -- version 5's condition lacks that
                        OR pg_get_triggerdef(oid) LIKE '%treaty.outside%')) THEN
    EXECUTE format('CREATE OR REPLACE TRIGGER %I %s ON %s FOR EACH %s EXECUTE FUNCTION %s()',
                   trigger_name, events, rel, level, routine);
    EXECUTE format('ALTER TABLE ONLY %s ENABLE ALWAYS TRIGGER %I', rel, trigger_name);
  END IF;
END $$;

-- Drops the generated functions that no trigger uses. A …_places function has no trigger of its
-- own, and goes with the row trigger's function.
CREATE OR REPLACE FUNCTION treaty_at.drop_unused_functions() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  unused regprocedure;
BEGIN
  FOR unused IN
    SELECT p.oid FROM pg_proc p
    WHERE p.pronamespace = 'treaty_at'::regnamespace AND p.proname LIKE 'capture\_%'
      AND NOT EXISTS (
        SELECT FROM pg_depend
        WHERE refclassid = 'pg_proc'::regclass
          AND refobjid = to_regproc('treaty_at.' || replace(p.proname, '_places', '')))
  LOOP
    EXECUTE format('DROP FUNCTION %s', unused);
  END LOOP;
END $$;

-- Hides capture's own DDL from its event triggers. Returns the previous value.
CREATE OR REPLACE FUNCTION treaty_at.set_internal(internal boolean) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  previous boolean := current_setting('treaty.internal', true) IS NOT DISTINCT FROM 'true';
BEGIN
  PERFORM set_config('treaty.internal', internal::text, true);
  RETURN previous;
END $$;

-- Whether an earlier version has generated this body of a row trigger.
CREATE OR REPLACE FUNCTION treaty_at.is_outdated(source text) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT source IS NOT NULL
         AND coalesce(pg_catalog.substring(source, 'Generated by version ([0-9]+)')::int, 1)
             < treaty_at.version()
$$;

-- Creates a table's generated function, or replaces its body. That takes no lock on the table.
CREATE OR REPLACE FUNCTION treaty_at.define_function(routine text, head text, source text)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF source IS DISTINCT FROM (SELECT prosrc FROM pg_proc WHERE oid = to_regproc(routine)) THEN
    -- A cached sequential scan of the nearly empty treaty_at.change would read all its dead rows.
    EXECUTE format('CREATE OR REPLACE FUNCTION %s%s LANGUAGE plpgsql SECURITY DEFINER'
                   ' SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS %L', routine,
                   head, source);
    PERFORM treaty_at.make_private(to_regproc(routine));
  END IF;
END $$;

-- The generated function of a table's row trigger.
CREATE OR REPLACE FUNCTION treaty_at.trigger_function(rel regclass) RETURNS pg_proc
LANGUAGE plpgsql AS $$
BEGIN
  RETURN (SELECT p FROM pg_trigger g JOIN pg_proc p ON p.oid = g.tgfoid
          WHERE g.tgrelid = rel AND g.tgname = 'treaty_capture_needs_0_5'
            AND p.pronamespace = 'treaty_at'::regnamespace AND starts_with(p.proname, 'capture_'));
END $$;

-- Generates a table's three functions, after waiting for the holders that DDL has put at risk.
-- Returns the name of the row trigger's function, which is the prefix of the others.
CREATE OR REPLACE FUNCTION treaty_at.generate_functions(rel regclass, upgrading boolean)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  installed pg_proc;
  facts text[];
  heading text;
  source text;
  routine text;
BEGIN
  -- The first lock keeps the columns as they are. With the second, the later of two concurrent
  -- commands sees what both have done. Neither blocks a writer.
  IF has_table_privilege(rel, 'SELECT') THEN
    EXECUTE format('LOCK TABLE ONLY %s IN ACCESS SHARE MODE', rel);
  END IF;
  PERFORM pg_advisory_xact_lock(treaty_at.generator_lock(), rel::oid::int);
  installed := treaty_at.trigger_function(rel);
  facts := treaty_at.fact_list(rel);
  -- With this line, a trigger's body changes with the facts, so open sessions compile it anew. They
  -- would otherwise keep a plan that has the former types of NEW's columns.
  heading := '-- Facts: ' || array_to_string(facts, ' ');
  source := heading || treaty_at.trigger_source(rel);
  IF source IS DISTINCT FROM installed.prosrc
     AND NOT (upgrading AND treaty_at.is_outdated(installed.prosrc)) THEN
    -- If the facts do not explain the difference, anything may have changed.
    PERFORM treaty_at.guard_change(
      rel, old => nullif(treaty_at.listed_facts(installed.prosrc), facts), new => facts);
  END IF;

  -- The name has no oid, which a dump would change. A renamed table keeps its function.
  routine := 'treaty_at.' || coalesce(installed.proname, 'capture_' || left(md5(rel::text), 16));
  WHILE installed.oid IS NULL AND to_regproc(routine) IS NOT NULL LOOP
    routine := 'treaty_at.capture_' || left(md5(routine), 16);
  END LOOP;
  PERFORM treaty_at.define_function(routine, '() RETURNS trigger', source);
  -- The settings let texts be read back: those of a note, and those of a key.
  PERFORM treaty_at.define_function(routine || '_insert',
    '() RETURNS trigger SET jit = off SET DateStyle = ISO SET extra_float_digits = 3',
    heading || treaty_at.insert_trigger_source(rel));
  PERFORM treaty_at.define_function(routine || '_places',
    '(text, regclass, xid) RETURNS TABLE (holder text, places tid[])'
    ' SET plan_cache_mode = force_generic_plan SET IntervalStyle = postgres SET lc_monetary = "C"',
    treaty_at.places_source(rel));
  RETURN routine;
END $$;

-- Brings one table's triggers up to date, after guard_change(). Returns true if a name among its
-- facts has come or gone, which may concern the other ends of its foreign keys. With `upgrading`,
-- the caller knows of no DDL, so the trigger of an earlier version has the same locks and images.
-- It leaves a table alone if the admin lacks its owner's rights. It runs as the admin, who must
-- own the functions, whoever runs the install.
-- native/triggers.c and native/rules.h know the triggers by their names. Change all three.
CREATE OR REPLACE FUNCTION treaty_at.update_triggers(rel regclass, upgrading boolean)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET quote_all_identifiers = off SET DateStyle = 'ISO, YMD' SET IntervalStyle = postgres
SET TimeZone = UTC SET extra_float_digits = 3 SET standard_conforming_strings = on
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  if_waiting CONSTANT text := $sql$ WHEN (pg_catalog.current_setting('treaty.xid', true) <> ''
    OR pg_catalog.current_setting('treaty.outside', true) IN ('writes', 'reads'))$sql$;
  is_partitioned boolean;
  forces_security boolean;
  owner regrole;
  treatment text;
  was_internal boolean;
  installed pg_proc;
  old text[];
  new text[];
  routine text;
  stale name;
BEGIN
  SELECT relkind = 'p', relforcerowsecurity, relowner INTO is_partitioned, forces_security, owner
  FROM pg_class
  WHERE oid = rel AND relkind IN ('r', 'p') AND pg_has_role(relowner, 'USAGE');
  IF NOT FOUND THEN
    RETURN false;
  END IF;
  was_internal := treaty_at.set_internal(true);
  treatment := treaty_at.treatment(rel);
  installed := treaty_at.trigger_function(rel);
  old := treaty_at.listed_facts(installed.prosrc);

  -- 1. Drop the triggers of another treatment.
  IF installed.oid IS NOT NULL AND treatment IS DISTINCT FROM 'captured' THEN
    PERFORM treaty_at.guard_change(rel, old, NULL);
  END IF;
  FOR stale IN
    SELECT g.tgname FROM pg_trigger g JOIN pg_proc p ON p.oid = g.tgfoid
    WHERE g.tgrelid = rel AND rel NOT IN ('treaty_at.recheck'::regclass, 'treaty_at.change'::regclass)
      AND p.pronamespace = 'treaty_at'::regnamespace
      AND treatment IS DISTINCT FROM CASE WHEN p.proname = 'on_undo_log' THEN 'undo log'
                                          WHEN is_partitioned THEN 'partitioned'
                                          ELSE 'captured' END
  LOOP
    EXECUTE format('DROP TRIGGER %I ON %s', stale, rel);
    PERFORM treaty_at.drop_unused_functions();
    INSERT INTO treaty_at.uncovered DEFAULT VALUES;
  END LOOP;

  -- 2. Add those of this one.
  IF rel = 'treaty_at.change'::regclass THEN
    PERFORM treaty_at.watch_restores(); -- pg_restore --disable-triggers has turned it off
  ELSIF treatment = 'undo log' THEN
    PERFORM treaty_at.ensure_trigger(rel, 'treaty_capture_only',
      'BEFORE INSERT', 'ROW', 'treaty_at.on_undo_log');
  ELSIF treatment = 'captured' THEN
    routine := 'treaty_at.' || installed.proname;
    IF upgrading OR old IS NULL OR to_regproc(routine || '_insert') IS NULL
       OR old <> treaty_at.fact_list(rel) THEN
      routine := treaty_at.generate_functions(rel, upgrading);
    END IF;
    -- Triggers fire by name, and this one must follow those of the constraints (RI_…, Unique_…).
    -- An older agent's refusal quotes the name.
    PERFORM treaty_at.ensure_trigger(rel, 'treaty_capture_needs_0_5',
      'AFTER INSERT OR UPDATE OR DELETE', 'ROW', to_regproc(routine));
    PERFORM treaty_at.ensure_trigger(rel, 'treaty_truncate',
      'BEFORE TRUNCATE', 'STATEMENT', 'treaty_at.on_truncate');
    -- This one must follow the application's triggers, which may change the row.
    PERFORM treaty_at.ensure_trigger(rel, 'zz_treaty_insert',
      'BEFORE INSERT', 'ROW' || if_waiting, to_regproc(routine || '_insert'));
    new := treaty_at.listed_facts((treaty_at.trigger_function(rel)).prosrc);
  END IF;
  IF treatment IN ('captured', 'partitioned') THEN
    PERFORM treaty_at.ensure_trigger(rel, 'treaty_inserted',
      'AFTER INSERT', 'STATEMENT' || if_waiting, 'treaty_at.on_inserted');
    IF treaty_at.has_own_triggers(rel, 4) THEN
      PERFORM treaty_at.ensure_trigger(rel, 'treaty_inserting',
        'BEFORE INSERT', 'STATEMENT' || if_waiting, 'treaty_at.on_inserting');
    END IF;
    IF forces_security THEN
      PERFORM treaty_at.ensure_trigger(rel, 'treaty_upserted',
        'AFTER UPDATE', 'STATEMENT' || if_waiting, 'treaty_at.on_inserted');
    END IF;
  END IF;
  -- Until the first rollback, holders_of_duplicates() would create this function at each call.
  IF upgrading AND treatment = 'captured' AND NOT treaty_at.finds_all_duplicates(rel) THEN
    PERFORM treaty_at.owner_function(owner);
  END IF;
  PERFORM treaty_at.set_internal(was_internal);
  RETURN treaty_at.has_extra('name', new, old) OR treaty_at.has_extra('name', old, new);
END $$;

-- After DDL.
CREATE OR REPLACE FUNCTION treaty_at.enrol(rel regclass) RETURNS boolean LANGUAGE sql AS $$
  SELECT treaty_at.update_triggers(rel, upgrading => false)
$$;
