-- Event triggers: refuse DDL in a global transaction, make other DDL wait for undecided rows,
-- and keep the tables' triggers up to date.

CREATE OR REPLACE FUNCTION treaty_at.watches_ddl() RETURNS boolean
LANGUAGE plpgsql STABLE SET enable_seqscan = on AS $$
BEGIN
  RETURN coalesce(current_setting('event_triggers', true), 'on') = 'on' AND 3 = (
    SELECT count(*) FROM pg_event_trigger
    WHERE evtname IN ('treaty_at_ddl', 'treaty_at_drop', 'treaty_at_rewrite') AND evtenabled = 'A');
END $$;

-- The tables that this transaction has locked in one of these modes.
CREATE OR REPLACE FUNCTION treaty_at.locked_tables(VARIADIC modes text[]) RETURNS oid[]
LANGUAGE plpgsql AS $$
BEGIN
  RETURN ARRAY(SELECT c.oid FROM pg_lock_status() l JOIN pg_class c ON c.oid = l.relation
               WHERE l.pid = pg_backend_pid() AND l.mode = ANY (modes) AND c.relkind IN ('r', 'p'));
END $$;

-- The tables that are among some objects, or depend on one. Each object has its catalog.
CREATE OR REPLACE FUNCTION treaty_at.dependent_tables(catalogs oid[], objects oid[])
RETURNS regclass[] LANGUAGE plpgsql AS $$
BEGIN
  RETURN ARRAY(
    WITH RECURSIVE reached (catalog, object) AS (
      SELECT * FROM unnest(catalogs, objects)
      UNION
      SELECT next.* FROM reached, LATERAL (
        -- Other tables depend on a table only through its row type; enrol_related() follows the
        -- rest.
        SELECT 'pg_type'::regclass::oid, reltype FROM pg_class
        WHERE catalog = 'pg_class'::regclass AND oid = object AND reltype <> 0
        UNION ALL
        -- A check belongs to its domain.
        SELECT 'pg_type'::regclass::oid, contypid FROM pg_constraint
        WHERE catalog = 'pg_constraint'::regclass AND oid = object AND contypid <> 0
        UNION ALL
        SELECT classid, objid FROM pg_depend
        WHERE catalog <> 'pg_class'::regclass AND refclassid = catalog AND refobjid = object
          AND classid <> 'pg_trigger'::regclass) next
    )
    SELECT oid FROM pg_class WHERE relkind IN ('r', 'p', 'f') AND oid = ANY (ARRAY(
      SELECT CASE catalog
        WHEN 'pg_class'::regclass
          THEN coalesce((SELECT indrelid FROM pg_index WHERE indexrelid = object), object)
        WHEN 'pg_trigger'::regclass THEN (SELECT tgrelid FROM pg_trigger WHERE oid = object)
        WHEN 'pg_constraint'::regclass THEN (SELECT conrelid FROM pg_constraint WHERE oid = object)
        WHEN 'pg_attrdef'::regclass THEN (SELECT adrelid FROM pg_attrdef WHERE oid = object) END
      FROM reached)));
END $$;

-- The tables, with their partitions and child tables at every level.
CREATE OR REPLACE FUNCTION treaty_at.with_descendants(tables oid[]) RETURNS oid[]
LANGUAGE plpgsql AS $$
BEGIN
  RETURN ARRAY(
    WITH RECURSIVE family (member) AS (
      SELECT unnest(tables)
      UNION SELECT inhrelid FROM pg_inherits JOIN family ON inhparent = member)
    SELECT member FROM family);
END $$;

-- Enrols the tables, and the others that may have changed with them.
CREATE OR REPLACE FUNCTION treaty_at.enrol_related(tables regclass[]) RETURNS void
LANGUAGE plpgsql SET quote_all_identifiers = off AS $$
DECLARE
  parents oid[] := ARRAY(SELECT oid FROM pg_class
                         WHERE oid = ANY (tables::oid[]) AND (relkind = 'p' OR relhassubclass));
  renamed oid[] := parents; -- a partitioned table has no facts that would tell
  visited oid[] := tables;
  rel oid;
BEGIN
  -- A command locks each child that it alters, attaches or detaches. Only the root's name changes
  -- without a lock.
  IF parents <> '{}' THEN
    visited := visited || treaty_at.locked_tables(
      'ShareLock', 'ShareRowExclusiveLock', 'AccessExclusiveLock', 'ShareUpdateExclusiveLock');
    visited := visited || ARRAY(
      SELECT member
      FROM unnest(treaty_at.with_descendants(parents)) member, pg_partition_root(member) root
      WHERE root IS NOT NULL AND strpos(concat((treaty_at.trigger_function(member)).prosrc),
                                        treaty_at.fact('name', root::text)) = 0);
  END IF;
  FOR rel IN SELECT DISTINCT unnest(visited) ORDER BY 1 LOOP
    IF treaty_at.update_triggers(rel, upgrading => false) THEN
      renamed := renamed || rel;
    END IF;
  END LOOP;
  -- Both ends of a foreign key must compute the same locks. A key of a partition's ancestor counts
  -- too.
  FOR rel IN
    WITH key_end (rel) AS (
      SELECT unnest(renamed) UNION SELECT pg_partition_ancestors(r)::oid FROM unnest(renamed) r)
    SELECT unnest(ARRAY[k.conrelid, k.confrelid]) FROM key_end e
    JOIN pg_constraint k ON k.oid = ANY (treaty_at.constraints_on(e.rel))
    WHERE k.contype = 'f' EXCEPT SELECT unnest(visited) ORDER BY 1
  LOOP
    PERFORM treaty_at.update_triggers(rel, upgrading => false);
  END LOOP;
END $$;

-- A new partition takes values from the default one, and a detached one takes them from the tables
-- that refer to its parent. No fact of those tables changes, but the server locks them, and checks
-- their rows.
CREATE OR REPLACE FUNCTION treaty_at.guard_neighbours(tables regclass[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  neighbours oid[] := ARRAY(
    SELECT neighbour FROM pg_partitioned_table p, LATERAL (
      SELECT p.partdefid UNION SELECT conrelid FROM pg_constraint
      WHERE oid = ANY (treaty_at.constraints_on(p.partrelid))
        AND confrelid = p.partrelid) n (neighbour)
    WHERE p.partrelid = ANY (tables::oid[] || ARRAY(SELECT inhparent FROM pg_inherits
                                                    WHERE inhrelid = ANY (tables::oid[]))));
BEGIN
  IF neighbours <> '{}' THEN
    PERFORM treaty_at.guard_table(coalesce(part.relid, locked))
    FROM unnest(treaty_at.locked_tables('AccessExclusiveLock')) locked
    LEFT JOIN pg_partition_tree(locked) part ON true
    WHERE locked = ANY (neighbours);
  END IF;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.refuse_ddl(tag text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  RAISE 'refused: % cannot be undone; run it outside the global transaction', tag
    USING ERRCODE = 'feature_not_supported';
END $$;

CREATE OR REPLACE FUNCTION treaty_at.on_ddl() RETURNS event_trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  tables regclass[];
  rel regclass;
BEGIN
  IF TG_TAG IN ('CREATE PUBLICATION', 'ALTER PUBLICATION') THEN
    PERFORM treaty_at.refuse_publications();
  END IF;
  IF current_setting('treaty.internal', true) = 'true'
     OR NOT EXISTS (SELECT FROM pg_event_trigger_ddl_commands()
                    WHERE schema_name IS DISTINCT FROM 'pg_temp') THEN
    RETURN;
  END IF;
  IF current_setting('treaty.xid', true) <> '' THEN
    PERFORM treaty_at.refuse_ddl(TG_TAG);
  END IF;
  INSERT INTO treaty_at.uncovered DEFAULT VALUES;

  SELECT treaty_at.dependent_tables(array_agg(classid), array_agg(objid)) INTO tables
  FROM pg_event_trigger_ddl_commands();
  PERFORM treaty_at.enrol_related(tables);
  PERFORM treaty_at.guard_neighbours(tables);
  -- An extension's script may replace no function of ours, so its routines count when its command ends.
  PERFORM treaty_at.notice_routines(ARRAY(
    SELECT objid FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_proc'::regclass AND NOT in_extension
    UNION ALL
    SELECT d.objid FROM pg_event_trigger_ddl_commands() c
    JOIN pg_depend d ON d.refclassid = c.classid AND d.refobjid = c.objid AND d.classid = 'pg_proc'::regclass
    WHERE c.classid = 'pg_extension'::regclass AND NOT c.in_extension));

  FOR rel IN SELECT oid FROM pg_class WHERE oid = ANY (tables) AND TG_TAG LIKE 'CREATE TABLE%'
               AND treaty_at.treatment(oid) = 'captured' AND NOT treaty_at.is_captured(oid) LOOP
    RAISE WARNING 'capture cannot cover %, so global transactions cannot write it;'
      ' "treaty at check" says what to do', rel;
  END LOOP;
  IF EXISTS (SELECT FROM pg_class WHERE oid = ANY (tables) AND relrowsecurity)
     AND NOT (SELECT relrowsecurity FROM pg_class WHERE oid = 'treaty_at.change'::regclass) THEN
    PERFORM treaty_at.protect_images();
  END IF;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.on_drop() RETURNS event_trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
BEGIN
  IF current_setting('treaty.internal', true) = 'true'
     OR NOT EXISTS (SELECT FROM pg_event_trigger_dropped_objects()
                    WHERE original AND NOT is_temporary) THEN
    RETURN;
  END IF;
  IF current_setting('treaty.xid', true) <> '' THEN
    PERFORM treaty_at.refuse_ddl(TG_TAG);
  END IF;
  INSERT INTO treaty_at.uncovered DEFAULT VALUES;
  PERFORM treaty_at.guard_table(objid) FROM pg_event_trigger_dropped_objects()
  WHERE object_type = 'table';
  IF EXISTS (SELECT FROM pg_event_trigger_dropped_objects()
             WHERE address_names[3] = 'treaty_capture_needs_0_5') THEN
    PERFORM treaty_at.set_internal(true);
    PERFORM treaty_at.drop_unused_functions();
    PERFORM treaty_at.set_internal(false);
  END IF;
  -- That also puts back a trigger of capture that was dropped. The table of a dropped index is
  -- known only by its lock.
  PERFORM treaty_at.enrol_related(ARRAY(
    SELECT c.oid FROM pg_event_trigger_dropped_objects() d
    JOIN pg_namespace n ON n.nspname = d.address_names[1]::name
    JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = d.address_names[2]::name
    WHERE d.object_type IN ('trigger', 'table column', 'table constraint')
    UNION
    SELECT locked FROM pg_event_trigger_dropped_objects() d,
      unnest(treaty_at.locked_tables('AccessExclusiveLock', 'ShareUpdateExclusiveLock')) locked
    WHERE d.object_type = 'index' AND (treaty_at.trigger_function(locked)).oid IS NOT NULL));
END $$;

-- A migration tool that compares whole databases drops every schema that its model lacks. CASCADE
-- would take on_drop() along before it fires, and this earlier event knows only the query's text.
CREATE OR REPLACE FUNCTION treaty_at.on_schema() RETURNS event_trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF TG_TAG = 'DROP SCHEMA' AND current_query() ~* E'\\mdrop\\s+schema\\M[^;]*\\mtreaty_at\\M' THEN
    RAISE 'refused: the schema treaty_at holds the undo images of capture;'
      ' exclude it in your migration tool, or remove capture with "treaty at uninstall"'
      USING ERRCODE = 'dependent_objects_still_exist';
  END IF;
END $$;

-- ALTER COLUMN … TYPE … USING can change every value and keep the definition.
CREATE OR REPLACE FUNCTION treaty_at.on_rewrite() RETURNS event_trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.guard_table(pg_event_trigger_table_rewrite_oid());
END $$;
