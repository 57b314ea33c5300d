-- The short path of a rollback, for rows that were each inserted or updated once, if no UPDATE holds a
-- further lock. Their changes are their own net effect, so one statement for each table and kind reverses them.

-- Lets revert_table() read the images of a table's updates and inserts as its owner. An array would copy
-- each large value.
CREATE OR REPLACE FUNCTION treaty_at.updates_of(me text, rel regclass)
RETURNS TABLE (place tid, old_image text, new_image text)
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.require_phase_two();
  RETURN QUERY SELECT c.place, c.old_image, c.new_image FROM treaty_at.changes_by(me) c
  WHERE c.rel = updates_of.rel AND c.new_image IS NOT NULL;
END $$;

-- How many rows of a table this local transaction has updated, or deleted.
CREATE OR REPLACE FUNCTION treaty_at.rows_written(rel regclass, deletes boolean) RETURNS bigint
LANGUAGE sql AS $$
  SELECT CASE WHEN deletes THEN pg_catalog.pg_stat_get_xact_tuples_deleted(rel)
              ELSE pg_catalog.pg_stat_get_xact_tuples_updated(rel) END
$$;

-- The name of a prepared statement with this text, so that the session keeps its plan. Its parameters are
-- an xid and the result of times_sql().
--
-- Preparing runs none of the application's code, and EXECUTE has the rights and search_path of its own moment.
-- An owner's code can prepare any name in this session, so the text is compared each time.
CREATE OR REPLACE FUNCTION treaty_at.prepared_revert(query text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  kept_max CONSTANT int := 50;
  own_name text := 'treaty_at_revert_' || left(encode(sha256(textsend(query)), 'hex'), 32);
  command text := format('PREPARE %s (text, numeric, text) AS %s', own_name, query);
  stale text;
BEGIN
  PERFORM FROM pg_prepared_statement() p
  WHERE p.name = own_name AND p.statement = command AND p.parameter_types = '{text,numeric,text}';
  IF NOT FOUND THEN
    FOR stale IN (SELECT p.name FROM pg_prepared_statement() p WHERE p.name ^@ 'treaty_at_revert_'
                  ORDER BY p.prepare_time DESC OFFSET kept_max - 1)
                 UNION SELECT p.name FROM pg_prepared_statement() p WHERE p.name = own_name LOOP
      EXECUTE format('DEALLOCATE %I', stale);
    END LOOP;
    EXECUTE command;
  END IF;
  RETURN own_name;
END $$;

-- Takes back each UPDATE, or with `deletes` each INSERT, whose row is still in its place, and equals its new
-- image byte for byte. Returns how many rows are then as before, or 0 if any other row was written too.
CREATE OR REPLACE FUNCTION treaty_at.revert_table(me text, rel regclass, deletes boolean) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
  update_rows CONSTANT text := $sql$
    WITH reverted AS (
      UPDATE ONLY {table} t SET {assignments}
      FROM (SELECT place, (SELECT old_image::{table}) AS r, (SELECT new_image::{table}) AS expected
            FROM treaty_at.updates_of($1, {oid}::oid) WHERE old_image IS NOT NULL OFFSET 0) s
      WHERE t.ctid = s.place AND pg_catalog.record_image_eq(ROW({present}), ROW({expected}))
      RETURNING pg_catalog.record_image_eq(ROW({present}), ROW({target})) AS is_exact)
    SELECT pg_catalog.count(*)::int, NULL::tid, NULL::text FROM reverted WHERE is_exact$sql$;
  delete_rows CONSTANT text := $sql$
    WITH reverted AS (
      DELETE FROM ONLY {table} t
      USING (SELECT place, (SELECT new_image::{table}) AS expected
             FROM treaty_at.updates_of($1, {oid}::oid) WHERE old_image IS NULL OFFSET 0) s
      WHERE t.ctid = s.place AND pg_catalog.record_image_eq(ROW({present}), ROW({expected})) RETURNING 1)
    SELECT pg_catalog.count(*)::int, NULL::tid, NULL::text FROM reverted$sql$;
  versions name[] := CASE WHEN NOT deletes THEN treaty_at.version_columns(rel) END;
  written timestamptz;
  written_before bigint := treaty_at.rows_written(rel, deletes);
  present text;
  expected text;
  targets text;
  assignments text;
  statement text;
  reverted bigint;
BEGIN
  IF versions <> '{}' THEN
    SELECT max(c.changed) INTO written FROM treaty_at.changes_by(me) c WHERE c.rel = revert_table.rel;
  END IF;
  SELECT string_agg(format('t.%I', attname), ', '), string_agg(format('(s.expected).%I', attname), ', '),
         string_agg(target, ', '),
         string_agg(format('%I = %s', attname, target), ', ') FILTER (WHERE attidentity <> 'a') -- not GENERATED ALWAYS
  INTO present, expected, targets, assignments
  FROM (SELECT attname, attidentity, CASE WHEN attname = ANY (versions)
          THEN treaty_at.advanced_sql(ARRAY['$2', '$3'], a, '(s.r)', '(s.expected)') ELSE format('(s.r).%I', attname) END AS target
        FROM pg_attribute a WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped AND attgenerated = '' OFFSET 0) c;
  IF assignments IS NULL AND NOT deletes THEN
    RETURN 0;
  END IF;
  statement := treaty_at.fill(CASE WHEN deletes THEN delete_rows ELSE update_rows END,
    'table', rel::text, 'oid', rel::oid::text,
    'assignments', assignments, 'present', present, 'expected', expected, 'target', targets);
  statement := format('EXECUTE %s (%L, %s)', treaty_at.prepared_revert(statement), me,
                      array_to_string(treaty_at.times_sql(written), ', '));
  -- The row trigger now skips this kind of write to this table, so the server's counter must agree.
  PERFORM set_config('treaty.branch', CASE WHEN deletes THEN 'deleting ' ELSE 'reverting ' END || rel::oid, true);
  SELECT n INTO reverted FROM treaty_at.as_owner(rel, statement, NULL);
  IF treaty_at.rows_written(rel, deletes) <> written_before + reverted THEN
    RETURN 0;
  END IF;
  RETURN reverted;
END $$;

-- Restores all rows of a transaction and returns true, or changes nothing and returns false.
-- After false, try_undo() finds out what was unusual.
CREATE OR REPLACE FUNCTION treaty_at.revert_updates(me text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  tables regclass[];
  n_changes bigint;
  n_rows bigint;
  has_new_parents boolean;
  n_reverted bigint := 0;
  part record;
  resume text;
BEGIN
  -- A row counts once, by its lock. A second write of it, a DELETE, a changed key and a further lock of an
  -- UPDATE each count only as a change. A further lock has the keys of its write.
  SELECT coalesce(array_agg(DISTINCT rel ORDER BY rel), '{}'), count(*) FILTER (WHERE NOT is_of_insert),
         count(DISTINCT lock) FILTER (WHERE new_image IS NOT NULL AND (old_image IS NULL OR old_key = new_key)),
         bool_or(is_of_insert)
  INTO tables, n_changes, n_rows, has_new_parents
  FROM (SELECT *, new_image IS NULL AND old_key IS NULL AND new_key IS NOT NULL AS is_of_insert
        FROM treaty_at.change WHERE xid = me AND NOT treaty_at.is_kept(old_key)) c;
  -- Such a transaction has freed no unique value, and removed no reference.
  IF n_rows <> n_changes THEN
    RETURN false;
  END IF;

  resume := treaty_at.open_tables(tables);
  IF (CASE WHEN has_new_parents THEN NOT treaty_at.can_keep_foreign_keys(me, tables)
           ELSE EXISTS (SELECT FROM treaty_at.application_triggers(tables)) END) THEN
    resume := treaty_at.silence(tables, treaty_at.enter_replica_role(me, tables)) || resume;
  END IF;
  SET CONSTRAINTS ALL IMMEDIATE; -- so that they run as the owner
  PERFORM set_config('treaty.xid', me, true);
  -- Children are usually inserted after their parents, so the newest table's rows are deleted first.
  FOR part IN
    SELECT rel, old_image IS NULL AS deletes FROM treaty_at.change
    WHERE xid = me AND new_image IS NOT NULL GROUP BY 1, 2
    ORDER BY 2, min(changed) FILTER (WHERE old_image IS NULL) DESC, 1
  LOOP
    n_reverted := n_reverted + treaty_at.revert_table(me, part.rel, part.deletes);
  END LOOP;

  IF n_reverted <> n_changes
     -- The row triggers have recorded any other write.
     OR EXISTS (SELECT FROM treaty_at.change WHERE xid = me AND local_xact = pg_current_xact_id())
     -- An admin's bypass may have committed while the UPDATE waited.
     OR EXISTS (SELECT FROM treaty_at.bypassed WHERE xid = me) THEN
    RAISE no_data_found;
  END IF;
  PERFORM set_config('treaty.xid', '', true);
  PERFORM set_config('treaty.branch', '', true);
  PERFORM treaty_at.run_ddl(resume);
  RETURN true;
EXCEPTION WHEN no_data_found OR integrity_constraint_violation OR data_exception THEN
  RETURN false;
END $$;
