-- Gives each table its triggers.

-- What capture does with a table: 'captured', 'excluded', 'undo log' (the parser's or Seata's),
-- 'internal' (another table of Treaty), 'extension', 'partitioned' (its partitions have the rows),
-- or NULL if it stores no rows of an application.
CREATE OR REPLACE FUNCTION treaty_at.treatment(rel regclass) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN (
  SELECT CASE
    WHEN c.relkind NOT IN ('r', 'f', 'p') OR c.relpersistence = 't' OR n.nspname IN ('pg_catalog', 'information_schema', 'treaty_at')
      THEN NULL
    WHEN c.relkind = 'p' THEN CASE WHEN NOT treaty_at.is_listed('exclude', rel, '') THEN 'partitioned' END
    -- Users can rename these two, so their columns identify them.
    WHEN columns @> '{xid,branch_id,rollback_info,log_status}' THEN 'undo log'
    WHEN columns @> '{gid,branch_id,op,barrier_id}' OR c.relname = 'undo_log_identity'
      OR c.relname LIKE '%\_home' AND columns @> '{id,coordinator}' AND cardinality(columns) = 2
      OR c.relname ~ '^treaty_(archive|audit|epoch|group|history|identity|key|moved|node|row|segment|turn)$'
         AND (c.relname = 'treaty_group' OR to_regclass(format('%I.treaty_group', n.nspname)) IS NOT NULL)
      THEN 'internal'
    WHEN treaty_at.settings() -> 'exclude' <> '[]' AND treaty_at.is_listed('exclude', rel, '')
      OR n.nspname = 'repack' AND EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_repack') THEN 'excluded'
    WHEN EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = rel AND deptype = 'e') THEN 'extension'
    WHEN c.relkind = 'r' THEN 'captured'
  END
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,
       LATERAL (SELECT array_agg(attname) AS columns FROM pg_attribute WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped) a
  WHERE c.oid = rel);
END $$;

-- Whether the table's row trigger is there, and fires in every session.
CREATE OR REPLACE FUNCTION treaty_at.is_captured(rel regclass) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN EXISTS (
    SELECT FROM pg_trigger g
    WHERE g.tgrelid = rel AND g.tgname = 'treaty_capture_needs_0_5' AND g.tgenabled = 'A' AND g.tgtype = 29 AND g.tgqual IS NULL
      AND (SELECT pronamespace FROM pg_proc WHERE oid = g.tgfoid) = 'treaty_at'::regnamespace);
END $$;

-- A fact is a letter for its kind, and a digest of its text. No text has an oid, which a dump would change.
CREATE OR REPLACE FUNCTION treaty_at.fact(kind text, content text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT kind || pg_catalog.left(pg_catalog.md5(content), 12)
$$;

-- All that a table's functions, locks and images depend on. Its row trigger lists the facts for which it was
-- generated, and update_triggers() decides by their kinds what a difference needs:
--   n  a name that is spelled in locks or images
--   r  a rule that an older image may break
--   u  a unique `index`, which is a rule for its columns only
--   t  text that only the functions have
CREATE OR REPLACE FUNCTION treaty_at.facts(rel regclass) RETURNS TABLE (fact text, index oid) LANGUAGE plpgsql AS $$
BEGIN
  RETURN QUERY
  WITH RECURSIVE own_type (path, type) AS (
    SELECT attname::text COLLATE "C", atttypid FROM pg_attribute WHERE attrelid = rel AND attnum > 0 AND atttypid >= 16384
    UNION ALL
    SELECT path || '.' || part.name, part.type FROM own_type JOIN pg_type t ON t.oid = own_type.type, LATERAL (
      VALUES ('', t.typbasetype), ('', t.typelem)
      UNION ALL SELECT '', rngsubtype FROM pg_range WHERE t.typtype IN ('r', 'm') AND t.oid IN (rngtypid, rngmultitypid)
      UNION ALL SELECT attname::text, atttypid FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0) part (name, type)
    WHERE part.type >= 16384
  ), found (kind, content, index) AS (
    SELECT f.*, NULL::oid FROM pg_class c, LATERAL (VALUES
      ('n', coalesce(pg_partition_root(rel), rel)::text), ('t', rel::text), ('r', pg_get_expr(c.relpartbound, c.oid))) f
    WHERE c.oid = rel
    UNION ALL
    SELECT 'r', concat(treaty_at.key_columns(rel), string_agg(concat_ws(' ', attname, format_type(atttypid, atttypmod),
             attnotnull, attgenerated, attcollation::regcollation,
             (SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = rel AND adnum = attnum AND attgenerated <> '')),
             ',' ORDER BY attnum)), NULL
    FROM pg_attribute WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped
    UNION ALL
    SELECT 'r', pg_get_constraintdef(oid), NULL FROM pg_constraint WHERE conrelid = rel AND contype IN ('c', 'n', 'p', 'x')
    UNION ALL
    SELECT f.*, NULL FROM treaty_at.foreign_keys(rel), LATERAL (
      SELECT concat(of_parent, coalesce(pg_partition_root((fk).confrelid), (fk).confrelid), (fk).condeferrable, array_agg(
               ROW(p.attname, treaty_at.base_type(p.atttypid), p.attcollation::regcollation, treaty_at.base_type(c.atttypid)) ORDER BY p.attname))
      FROM unnest((fk).conkey, (fk).confkey) k (child, parent)
      JOIN pg_attribute c ON c.attrelid = (fk).conrelid AND c.attnum = k.child
      JOIN pg_attribute p ON p.attrelid = (fk).confrelid AND p.attnum = k.parent) l (locks),
      LATERAL (VALUES ('n', locks), ('r', CASE WHEN of_parent THEN locks ELSE pg_get_constraintdef((fk).oid) END)) f
    UNION ALL
    SELECT f.*, i.indexrelid FROM treaty_at.unique_indexes(rel) i, LATERAL (VALUES
      ('n', (SELECT string_agg(pg_get_indexdef(i.indexrelid, k, false), ',') FROM generate_series(1, i.indnkeyatts) k)),
      ('u', concat(substring(pg_get_indexdef(i.indexrelid), ' USING .*'), i.indisvalid, i.indimmediate)),
      ('t', concat(i.indexrelid::regclass, treaty_at.is_safe_to_evaluate(i.indexrelid)))) f
    UNION ALL
    SELECT f.kind, path || ' ' || f.content, NULL FROM own_type JOIN pg_type t ON t.oid = own_type.type, LATERAL (
      VALUES ('t', t.oid::regtype::text), ('r', CASE WHEN t.typnotnull THEN 'NOT NULL' END)
      UNION ALL SELECT 'r', pg_get_constraintdef(oid) FROM pg_constraint WHERE contypid = t.oid
      UNION ALL SELECT 'n', enumlabel::text FROM pg_enum WHERE enumtypid = t.oid
      UNION ALL SELECT 'n', string_agg(attname, ',' ORDER BY attnum) FROM pg_attribute
                WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped) f (kind, content)
  )
  SELECT treaty_at.fact(f.kind, f.content) COLLATE "default", f.index FROM found f WHERE f.content IS NOT NULL;
END $$;

-- The body of a table's row trigger.
CREATE OR REPLACE FUNCTION treaty_at.trigger_source(rel regclass) RETURNS text LANGUAGE plpgsql AS $function$
BEGIN
  RETURN (
  WITH rule AS (
    SELECT * FROM treaty_at.lock_rules(rel)
  ), line AS (
    SELECT held, format(
      E'    IF TG_OP = %L OR TG_OP = ''UPDATE'' AND record_image_ne(ROW(%s), ROW(%s)) THEN\n      %s := %4$s || (%s);%s\n    END IF;\n',
      CASE side WHEN 'OLD' THEN 'DELETE' ELSE 'INSERT' END, treaty_at.list_sql('OLD', columns), treaty_at.list_sql('NEW', columns),
      CASE WHEN held THEN 'holds' ELSE 'needs' END, lock_sql,
      CASE WHEN is_deferrable THEN E'\n      late := late || needs[cardinality(needs)];' END) COLLATE "C" AS code
    FROM rule
  )
  SELECT format($source$
-- Generated by version %12$s of treaty_at.trigger_source().
#variable_conflict use_column
DECLARE
  me text := coalesce(current_setting('treaty.xid', true), '');
  need bigint;
  needs bigint[];
  holds bigint[];
  late bigint[];
  holder text;
  recorded boolean;
  unknown_locks text := CASE WHEN TG_RELID = treaty_at.planned_table(%1$L) THEN treaty_at.planned_locks_sql(%1$L, %15$s)
                             ELSE treaty_at.unknown_locks_sql(TG_RELID, %15$s) END;
BEGIN
  IF me = '' AND current_setting('treaty.strict', true) NOT IN ('', 'off') THEN
    PERFORM treaty_at.require_context(TG_RELID);
  END IF;
  IF TG_OP <> 'INSERT' THEN
    need := %2$s;
    SELECT c.xid INTO holder FROM treaty_at.change c WHERE c.lock = need AND c.xid <> me LIMIT 1;
    IF FOUND THEN
      PERFORM treaty_at.guard(me, TG_RELID, need);
    END IF;
  END IF;
  IF unknown_locks IS NOT NULL THEN
    EXECUTE unknown_locks INTO needs, holds USING OLD, NEW, TG_OP;
  END IF;
  -- Most UPDATEs change no column of a constraint.
  IF TG_OP <> 'UPDATE' OR unknown_locks IS NOT NULL OR record_image_ne(ROW(%3$s), ROW(%4$s)) THEN
%5$s    FOREACH need IN ARRAY coalesce(array_remove(needs, NULL), '{}') LOOP
      SELECT c.xid INTO holder FROM treaty_at.change c WHERE c.lock = need AND c.xid <> me LIMIT 1;
      IF FOUND OR need & 1 = 1 AND current_setting('transaction_isolation') <> 'read committed' THEN
        PERFORM treaty_at.guard(me, TG_RELID, need);
      END IF;
    END LOOP;
    IF array_remove(late, NULL) <> '{}' AND treaty_at.is_in_use() THEN
      INSERT INTO treaty_at.recheck VALUES (TG_RELID, array_remove(late, NULL));
    END IF;
    IF me = '' THEN
      RETURN NULL;
    END IF;
%6$s    -- The row may be a duplicate for others now, as if it were new.
    IF TG_OP = 'UPDATE' AND record_image_ne(ROW(%13$s), ROW(%14$s)) THEN
      holds := holds || (%7$s);
    END IF;
  END IF;
  IF me <> '' THEN
    recorded := treaty_at.record(me, TG_RELID, TG_OP, CASE WHEN TG_OP <> 'DELETE' THEN NEW.ctid END,
      CASE WHEN TG_OP <> 'DELETE' THEN %7$s END, holds, %8$s, %9$s, ROW(%10$s), ROW(%11$s));
  END IF;
  RETURN NULL;
END $source$,
    (pg_identify_object_as_address('pg_class'::regclass, rel, 0)).object_names, treaty_at.row_lock_sql(rel, 'OLD'),
    treaty_at.list_sql('OLD', constrained), treaty_at.list_sql('NEW', constrained),
    (SELECT string_agg(code, '' ORDER BY code) FROM line WHERE NOT held),
    (SELECT string_agg(code, '' ORDER BY code) FROM line WHERE held), treaty_at.row_lock_sql(rel, 'NEW'),
    treaty_at.row_sql(rel, 'OLD'), treaty_at.row_sql(rel, 'NEW'),
    treaty_at.list_sql('OLD', treaty_at.key_columns(rel)), treaty_at.list_sql('NEW', treaty_at.key_columns(rel)),
    treaty_at.version(), treaty_at.list_sql('OLD', indexed), treaty_at.list_sql('NEW', indexed),
    (SELECT format('ARRAY[%s]::name[]', string_agg(quote_literal(relname), ', ' ORDER BY relname))
     FROM treaty_at.unique_indexes(rel) i JOIN pg_catalog.pg_class x ON x.oid = i.indexrelid))
  FROM (SELECT ARRAY(SELECT DISTINCT unnest(columns) FROM rule ORDER BY 1),
               ARRAY(SELECT DISTINCT c FROM treaty_at.unique_indexes(rel) i, unnest(treaty_at.index_columns(i)) c ORDER BY 1)
       ) c (constrained, indexed));
END $function$;

CREATE OR REPLACE FUNCTION treaty_at.on_truncate() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF current_setting('treaty.xid', true) <> '' THEN
    RAISE 'refused: TRUNCATE of % cannot be undone; use DELETE', TG_RELID::regclass USING ERRCODE = 'feature_not_supported';
  ELSIF current_setting('treaty.strict', true) <> '' THEN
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
    PERFORM pg_advisory_xact_lock(7092, hashtext(me));
    IF EXISTS (SELECT FROM treaty_at.change c WHERE c.xid = me) THEN
      RAISE 'the rows of % were captured, and only an agent of Treaty 0.5 or later can undo them; upgrade this service', me
        USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
  ELSIF mode = 'starting' THEN
    -- A transaction that has begun with the parser may finish with it.
    EXECUTE format('SELECT EXISTS (SELECT FROM ONLY %s u WHERE format(''%%s %%s'', u.log_status, u.xid) = $1)', TG_RELID::regclass)
      INTO known USING '0 ' || me;
    IF NOT known THEN
      RAISE 'capture is being installed, so the local transaction of % is rolled back; try again', me USING ERRCODE = '40001';
    END IF;
  ELSIF mode <> 'off' THEN
    RAISE 'refused: this database uses capture, which needs Treaty 0.5 or later; older agents and Seata''s client cannot write here. A current agent can try again'
      USING ERRCODE = CASE WHEN clock_timestamp() < (treaty_at.settings() ->> 'since')::timestamptz + interval '1min'
                           THEN '40001' ELSE '0A000' END;
  END IF;
  RETURN NEW;
END $$;

-- ENABLE ALWAYS, because a session in the replica role must be guarded too.
CREATE OR REPLACE FUNCTION treaty_at.ensure_trigger(rel regclass, trigger_name name, events text, level text, routine regproc)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = rel AND tgname = trigger_name AND tgfoid = routine AND tgenabled = 'A') THEN
    EXECUTE format('CREATE OR REPLACE TRIGGER %I %s ON %s FOR EACH %s EXECUTE FUNCTION %s()', trigger_name, events, rel, level, routine);
    EXECUTE format('ALTER TABLE ONLY %s ENABLE ALWAYS TRIGGER %I', rel, trigger_name);
  END IF;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.drop_unused_functions() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  unused regprocedure;
BEGIN
  FOR unused IN SELECT p.oid FROM pg_proc p
                WHERE p.pronamespace = 'treaty_at'::regnamespace AND p.proname LIKE 'capture\_%'
                  AND NOT EXISTS (SELECT FROM pg_depend WHERE refclassid = 'pg_proc'::regclass
                                    AND refobjid = to_regproc('treaty_at.' || replace(p.proname, '_places', ''))) LOOP
    EXECUTE format('DROP FUNCTION %s', unused);
  END LOOP;
END $$;

-- Hides capture's own DDL from its event triggers. Returns the previous value.
CREATE OR REPLACE FUNCTION treaty_at.set_internal(internal boolean) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  previous boolean := current_setting('treaty.internal', true) IS NOT DISTINCT FROM 'true';
BEGIN
  PERFORM set_config('treaty.internal', internal::text, true);
  RETURN previous;
END $$;

-- Whether an earlier version has generated this body of a row trigger.
CREATE OR REPLACE FUNCTION treaty_at.is_outdated(source text) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT source IS NOT NULL AND coalesce(pg_catalog.substring(source, 'Generated by version ([0-9]+)')::int, 1) < treaty_at.version()
$$;

-- Creates a table's generated function, or replaces its body. That takes no lock on the table.
CREATE OR REPLACE FUNCTION treaty_at.define_function(routine text, head text, source text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF source IS DISTINCT FROM (SELECT prosrc FROM pg_proc WHERE oid = to_regproc(routine)) THEN
    -- A cached sequential scan of the nearly empty treaty_at.change would read all its dead rows.
    EXECUTE format('CREATE OR REPLACE FUNCTION %s%s LANGUAGE plpgsql SECURITY DEFINER'
                   ' SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS %L', routine, head, source);
    PERFORM treaty_at.make_private(to_regproc(routine));
  END IF;
END $$;

-- The generated function of a table's row trigger.
CREATE OR REPLACE FUNCTION treaty_at.trigger_function(rel regclass) RETURNS pg_proc LANGUAGE plpgsql AS $$
BEGIN
  RETURN (SELECT p FROM pg_trigger g JOIN pg_proc p ON p.oid = g.tgfoid
          WHERE g.tgrelid = rel AND g.tgname = 'treaty_capture_needs_0_5'
            AND p.pronamespace = 'treaty_at'::regnamespace AND starts_with(p.proname, 'capture_'));
END $$;

CREATE OR REPLACE FUNCTION treaty_at.fact_list(rel regclass) RETURNS text[] LANGUAGE plpgsql AS $$
BEGIN
  RETURN ARRAY(SELECT DISTINCT fact COLLATE "C" FROM treaty_at.facts(rel) ORDER BY 1);
END $$;

-- The list in the first line of a row trigger's body.
CREATE OR REPLACE FUNCTION treaty_at.listed_facts(source text) RETURNS text[] LANGUAGE sql IMMUTABLE AS $$
  SELECT pg_catalog.string_to_array(pg_catalog.substring(source, '^-- Facts: ([ 0-9a-z]*)'), ' ')
$$;

-- Waits for the holders whose rollback the step from the `old` facts to the present ones could break.
--
-- A new rule needs no lock of ours. The server's own lock has kept writers out, or else its validation
-- has seen every row but those of the present holders. A rename takes no lock on the tables that spell
-- the name, so they are locked here, as they are if the old facts are unknown.
CREATE OR REPLACE FUNCTION treaty_at.guard_change(rel regclass, old text[], new text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  gained text[] := ARRAY(SELECT left(f, 1) FROM unnest(new) f WHERE f <> ALL (old));
  lost text[] := ARRAY(SELECT left(f, 1) FROM unnest(old) f WHERE f <> ALL (new));
BEGIN
  IF old IS NULL OR new IS NULL OR 'n' = ANY (gained) AND 'n' = ANY (lost) THEN
    EXECUTE format('LOCK TABLE ONLY %s IN SHARE ROW EXCLUSIVE MODE', rel);
    PERFORM treaty_at.guard_table(rel);
  ELSIF 'r' = ANY (gained) THEN
    PERFORM treaty_at.guard_table(rel);
  ELSIF 'u' = ANY (gained) THEN
    PERFORM treaty_at.guard_holders(rel, treaty_at.holders_of_columns(rel, ARRAY(
      SELECT unnest(treaty_at.input_columns(i)) FROM treaty_at.facts(rel) f JOIN pg_index i ON i.indexrelid = f.index
      WHERE f.fact LIKE 'u%' AND f.fact <> ALL (old))));
  END IF;
END $$;

-- Brings one table's triggers up to date, after guard_change(). Returns true if a name among its facts
-- has come or gone, which may concern the other ends of its foreign keys. With `upgrading`, the caller knows
-- of no DDL, so the trigger of an earlier version has the same locks and images. It leaves a table
-- alone if the admin lacks its owner's rights.
CREATE OR REPLACE FUNCTION treaty_at.update_triggers(rel regclass, upgrading boolean) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET quote_all_identifiers = off SET DateStyle = 'ISO, YMD'
SET IntervalStyle = postgres SET TimeZone = UTC SET extra_float_digits = 3 SET standard_conforming_strings = on
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  in_global constant text := $when$ WHEN (pg_catalog.current_setting('treaty.xid', true) <> '')$when$;
  kind "char" := (SELECT relkind FROM pg_class WHERE oid = rel AND relkind IN ('r', 'p') AND pg_has_role(relowner, 'USAGE'));
  treatment text;
  was_internal boolean;
  installed pg_proc;
  old text[];
  new text[];
  source text;
  routine text;
  stale name;
BEGIN
  IF kind IS NULL THEN
    RETURN false;
  END IF;
  was_internal := treaty_at.set_internal(true);
  treatment := treaty_at.treatment(rel);
  installed := treaty_at.trigger_function(rel);
  old := treaty_at.listed_facts(installed.prosrc);
  IF treatment IS DISTINCT FROM 'captured' THEN
    IF installed.oid IS NOT NULL THEN
      PERFORM treaty_at.guard_change(rel, old, NULL);
    END IF;
  ELSIF NOT upgrading AND old IS NOT NULL AND to_regproc(installed.oid::regproc || '_insert') IS NOT NULL
        AND old = treaty_at.fact_list(rel) THEN
    new := old;
  ELSE
    -- The first lock keeps the columns as they are. With the second, the later of two concurrent
    -- commands sees what both have done. Neither blocks a writer.
    IF has_table_privilege(rel, 'SELECT') THEN
      EXECUTE format('LOCK TABLE ONLY %s IN ACCESS SHARE MODE', rel);
    END IF;
    PERFORM pg_advisory_xact_lock(7099, rel::oid::int);
    installed := treaty_at.trigger_function(rel);
    old := treaty_at.listed_facts(installed.prosrc);
    new := treaty_at.fact_list(rel);
    source := '-- Facts: ' || array_to_string(new, ' ') || treaty_at.trigger_source(rel);
    IF source IS DISTINCT FROM installed.prosrc AND NOT (upgrading AND treaty_at.is_outdated(installed.prosrc)) THEN
      -- If the facts do not explain the difference, anything may have changed.
      PERFORM treaty_at.guard_change(rel, nullif(old, new), new);
    END IF;
  END IF;
  FOR stale IN SELECT g.tgname FROM pg_trigger g JOIN pg_proc p ON p.oid = g.tgfoid
               WHERE g.tgrelid = rel AND p.pronamespace = 'treaty_at'::regnamespace AND rel <> 'treaty_at.recheck'::regclass
                 AND treatment IS DISTINCT FROM CASE WHEN p.proname = 'on_undo_log' THEN 'undo log'
                                                     WHEN kind = 'p' THEN 'partitioned' ELSE 'captured' END LOOP
    EXECUTE format('DROP TRIGGER %I ON %s', stale, rel);
    PERFORM treaty_at.drop_unused_functions();
  END LOOP;

  IF treatment = 'undo log' THEN
    PERFORM treaty_at.ensure_trigger(rel, 'treaty_capture_only', 'BEFORE INSERT', 'ROW', 'treaty_at.on_undo_log');
  ELSIF treatment = 'captured' THEN
    -- The name has no oid, which a dump would change. A renamed table keeps its function.
    routine := 'treaty_at.' || coalesce(installed.proname, 'capture_' || left(md5(rel::text), 16));
    WHILE installed.oid IS NULL AND to_regproc(routine) IS NOT NULL LOOP
      routine := 'treaty_at.capture_' || left(md5(routine), 16);
    END LOOP;
    IF source IS NOT NULL THEN
      PERFORM treaty_at.define_function(routine, '() RETURNS trigger', source);
      -- The settings let texts be read back: those of a note, and those of a key.
      PERFORM treaty_at.define_function(routine || '_insert',
        '() RETURNS trigger SET jit = off SET DateStyle = ISO SET extra_float_digits = 3', treaty_at.insert_trigger_source(rel));
      PERFORM treaty_at.define_function(routine || '_places',
        '(text, regclass, xid) RETURNS TABLE (holder text, places tid[]) SET plan_cache_mode = force_generic_plan'
        ' SET IntervalStyle = postgres SET lc_monetary = ''C''', treaty_at.places_source(rel));
    END IF;
    -- Triggers fire by name, and this one must follow those of the constraints (RI_…, Unique_…).
    -- An older agent's refusal quotes the name.
    PERFORM treaty_at.ensure_trigger(rel, 'treaty_capture_needs_0_5', 'AFTER INSERT OR UPDATE OR DELETE', 'ROW', to_regproc(routine));
    PERFORM treaty_at.ensure_trigger(rel, 'treaty_truncate', 'BEFORE TRUNCATE', 'STATEMENT', 'treaty_at.on_truncate');
    -- This one must follow the application's triggers, which may change the row.
    PERFORM treaty_at.ensure_trigger(rel, 'zz_treaty_insert', 'BEFORE INSERT', 'ROW' || in_global, to_regproc(routine || '_insert'));
  END IF;
  IF treatment IN ('captured', 'partitioned') THEN
    PERFORM treaty_at.ensure_trigger(rel, 'treaty_inserted', 'AFTER INSERT', 'STATEMENT' || in_global, 'treaty_at.on_inserted');
  END IF;
  PERFORM treaty_at.set_internal(was_internal);
  RETURN ARRAY(SELECT f FROM unnest(old) f WHERE f LIKE 'n%') <> ARRAY(SELECT f FROM unnest(new) f WHERE f LIKE 'n%');
END $$;

-- After DDL.
CREATE OR REPLACE FUNCTION treaty_at.enrol(rel regclass) RETURNS boolean LANGUAGE sql AS $$
  SELECT treaty_at.update_triggers(rel, upgrading => false)
$$;
