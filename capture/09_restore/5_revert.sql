-- The short path of a rollback, for rows that were each updated once, and hold no further lock.
-- Their changes are their own net effect, so one UPDATE for each table reverses them.

-- Lets revert_table() read images as the table's owner. An array would copy each large value.
CREATE OR REPLACE FUNCTION treaty_at.updates_of(me text, rel regclass)
RETURNS TABLE (place tid, old_image text, new_image text)
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM treaty_at.require_phase_two();
  RETURN QUERY SELECT c.place, c.old_image, c.new_image FROM treaty_at.changes_by(me) c
  WHERE c.rel = updates_of.rel AND c.new_image IS NOT NULL;
END $$;

-- Writes the old image to each row that is still in its place, and equals its new image byte for
-- byte. Returns how many rows then equal their old image, or 0 if any other row was updated too.
CREATE OR REPLACE FUNCTION treaty_at.revert_table(me text, rel regclass) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
  template CONSTANT text := $sql$
    WITH reverted AS (
      UPDATE ONLY {table} t SET {assignments}
      FROM (SELECT place, (SELECT old_image::{table}) AS r, (SELECT new_image::{table}) AS expected
            FROM treaty_at.updates_of({xid}, {oid}::oid) OFFSET 0) s
      WHERE t.ctid = s.place AND pg_catalog.record_image_eq(ROW({present}), ROW({expected}))
      RETURNING pg_catalog.record_image_eq(ROW({present}), ROW({target})) AS is_exact)
    SELECT pg_catalog.count(*)::int, NULL::tid, NULL::text FROM reverted WHERE is_exact$sql$;
  columns name[] := treaty_at.plain_columns(rel);
  assignments text := treaty_at.assignments_sql(rel);
  updated_before bigint := pg_stat_get_xact_tuples_updated(rel);
  statement text;
  reverted bigint;
BEGIN
  IF assignments IS NULL THEN
    RETURN 0;
  END IF;
  statement := treaty_at.fill(template,
    'table', rel::text, 'oid', rel::oid::text, 'xid', quote_literal(me),
    'assignments', assignments,
    'present', treaty_at.list_sql('t', columns),
    'expected', treaty_at.list_sql('(s.expected)', columns),
    'target', treaty_at.list_sql('(s.r)', columns));
  -- The row trigger's short path now skips this table, so the server's counter must agree.
  PERFORM set_config('treaty.branch', 'reverting ' || rel::oid, true);
  SELECT n INTO reverted FROM treaty_at.as_owner(rel, statement, NULL);
  IF pg_stat_get_xact_tuples_updated(rel) <> updated_before + reverted THEN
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
  n_updated_rows bigint;
  n_reverted bigint := 0;
  one_table regclass;
  resume text;
BEGIN
  -- An updated row counts once, by its lock. A second UPDATE of it, an INSERT, a DELETE and a
  -- further lock each count only as a change.
  SELECT coalesce(array_agg(DISTINCT rel ORDER BY rel), '{}'), count(*),
         count(DISTINCT lock) FILTER (WHERE old_key = new_key AND old_image IS NOT NULL)
  INTO tables, n_changes, n_updated_rows FROM treaty_at.change
  WHERE xid = me AND NOT treaty_at.is_kept(old_key);
  -- A transaction without further locks has freed no unique value, and removed no reference.
  IF n_updated_rows <> n_changes THEN
    RETURN false;
  END IF;

  resume := treaty_at.open_tables(tables);
  IF EXISTS (SELECT FROM treaty_at.application_triggers(tables)) THEN
    resume := treaty_at.silence(tables, treaty_at.enter_replica_role(me, tables)) || resume;
  END IF;
  SET CONSTRAINTS ALL IMMEDIATE; -- so that they run as the owner
  PERFORM set_config('treaty.xid', me, true);
  FOREACH one_table IN ARRAY tables LOOP
    n_reverted := n_reverted + treaty_at.revert_table(me, one_table);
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
