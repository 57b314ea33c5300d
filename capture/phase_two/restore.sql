-- Writes the rows of any rollback, and proves that they equal their old images.

-- A statement that waits for a row cannot follow it to another place, and would pass over it. So
-- no writer may be under way in a table where that happens. undo() catches this error, and begins
-- again with the locks.
CREATE OR REPLACE FUNCTION treaty_at.require_exclusive(tables regclass[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  IF tables <> '{}' AND NOT tables::oid[] <@ ARRAY(
       SELECT relation FROM pg_lock_status()
       WHERE pid = pg_backend_pid() AND mode = 'ExclusiveLock') THEN
    RAISE 'the rollback must lock its tables first' USING ERRCODE = '55T01', DETAIL = tables::oid[];
  END IF;
END $$;

-- The SET list that gives a row the values of the record `s.r`. NULL if no column can be updated.
CREATE OR REPLACE FUNCTION treaty_at.assignments_sql(rel regclass) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (SELECT string_agg(format('%I = (s.r).%I', attname, attname), ', ') FROM pg_attribute
          WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped
            AND attgenerated = '' AND attidentity <> 'a'); -- not GENERATED ALWAYS
END $$;

-- The columns that are not generated from others.
CREATE OR REPLACE FUNCTION treaty_at.plain_columns(rel regclass) RETURNS name[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(SELECT attname FROM pg_attribute
               WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped AND attgenerated = '');
END $$;

-- One statement for the steps of all tables, so that foreign keys are checked after the last row.
-- It deletes first and inserts last, which frees unique values before they are needed.
CREATE OR REPLACE FUNCTION treaty_at.write_sql(tables regclass[]) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
  delete_rows CONSTANT text := $sql$
    DELETE FROM ONLY {table} t
    USING (SELECT place FROM pg_catalog.unnest($1)
           WHERE rel = {oid}::oid AND target IS NULL OFFSET 0) s
    WHERE t.ctid = s.place$sql$;
  update_rows CONSTANT text := $sql$
    UPDATE ONLY {table} t SET {assignments}
    FROM (SELECT place, (SELECT treaty_at.in_full(target)::{table}) AS r FROM pg_catalog.unnest($1)
          WHERE rel = {oid}::oid AND target IS NOT NULL AND place IS NOT NULL OFFSET 0) s
    WHERE t.ctid = s.place$sql$;
  insert_rows CONSTANT text := $sql$
    INSERT INTO {table} {columns} SELECT {values}
    FROM (SELECT (SELECT treaty_at.in_full(target)::{table}) AS r FROM pg_catalog.unnest($1)
          WHERE rel = {oid}::oid AND target IS NOT NULL AND place IS NULL OFFSET 0) s$sql$;
  rel regclass;
  columns name[];
  assignments text;
  holes text[];
  deletes text[];
  updates text[];
  inserts text[];
BEGIN
  FOREACH rel IN ARRAY tables LOOP
    columns := treaty_at.plain_columns(rel);
    assignments := treaty_at.assignments_sql(rel);
    holes := ARRAY[
      'table', rel::text, 'oid', rel::oid::text, 'assignments', assignments,
      'columns', (SELECT '(' || string_agg(quote_ident(c), ', ') || ') OVERRIDING SYSTEM VALUE'
                  FROM unnest(columns) c),
      'values', treaty_at.list_sql('(s.r)', columns)];
    deletes := deletes || treaty_at.fill(delete_rows, VARIADIC holes);
    IF assignments IS NOT NULL THEN
      updates := updates || treaty_at.fill(update_rows, VARIADIC holes);
    END IF;
    inserts := inserts || treaty_at.fill(insert_rows, VARIADIC holes);
  END LOOP;
  -- The server runs each write when its count is read, so the sum fixes their order.
  RETURN (
    SELECT treaty_at.fill('WITH {writes} SELECT ({sum})::int, NULL::tid, NULL::text',
      'writes', string_agg(format('w%s AS (%s RETURNING 1)', n, statement), ', '),
      'sum', string_agg(format('(SELECT pg_catalog.count(*) FROM w%s)', n), ' + ' ORDER BY n))
    FROM unnest(deletes || updates || inserts) WITH ORDINALITY w (statement, n));
END $$;

-- Writes all the steps, whose tables have one owner, and returns NULL. If a constraint fails, it
-- writes nothing, returns the error, and leaves the constraint's name in treaty.violated.
CREATE OR REPLACE FUNCTION treaty_at.try_write(steps treaty_at.step[]) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  tables regclass[] := ARRAY(SELECT DISTINCT rel FROM unnest(steps));
  statement text := treaty_at.write_sql(tables);
  schema_name text;
  violated text;
BEGIN
  PERFORM FROM treaty_at.as_owner(tables[1], statement, steps);
  RETURN NULL;
EXCEPTION WHEN integrity_constraint_violation THEN
  GET STACKED DIAGNOSTICS schema_name = SCHEMA_NAME, violated = CONSTRAINT_NAME;
  IF SQLSTATE = '23514' THEN -- check_violation
    IF EXISTS (SELECT FROM treaty_at.unproven_checks(tables) k WHERE violated IN (k.name, '')) THEN
      RAISE; -- undo() lifts the check
    END IF;
  END IF;
  PERFORM set_config('treaty.violated', format('%I.%I', schema_name, violated), true);
  RETURN SQLERRM;
END $$;

-- Does for restored rows what a foreign key's check does: locks their parents. A writer that is
-- deleting a parent then still finds the transaction's lock, or else finds the child.
--
-- A row without a parent may come back while its key is NOT VALID. A running validation has not
-- seen that row, so the rollback queues behind it, which makes it give way.
CREATE OR REPLACE FUNCTION treaty_at.lock_parents(written treaty_at.step[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  lock_and_list_orphans CONSTANT text := $sql$
    SELECT 0, NULL::tid, NULL::text FROM ONLY {child} c
    LEFT JOIN LATERAL (SELECT true AS found FROM {only} {parent} p WHERE {matches}
                       FOR KEY SHARE) locked ON true
    WHERE c.ctid = ANY (ARRAY(SELECT place FROM pg_catalog.unnest($1)))
      AND locked.found IS NULL AND pg_catalog.num_nulls({child_columns}) = 0$sql$;
  link record;
  statement text;
  orphans bigint;
BEGIN
  FOR link IN
    SELECT t.rel, t.places, k.*
    FROM (SELECT rel, array_agg(treaty_at.new_step(n, rel, place => place)) AS places
          FROM unnest(written) WHERE place IS NOT NULL GROUP BY rel) t
    JOIN pg_constraint k ON k.conrelid = rel AND k.contype = 'f'
    -- A partitioned parent has one more constraint for each partition.
    WHERE k.conrelid IS DISTINCT FROM (SELECT conrelid FROM pg_constraint WHERE oid = k.conparentid)
  LOOP
    SELECT treaty_at.fill(lock_and_list_orphans,
      'child', link.rel::text,
      'only', (SELECT 'ONLY' FROM pg_class WHERE oid = link.confrelid AND relkind = 'r'),
      'parent', link.confrelid::regclass::text,
      'matches', string_agg(
        format('p.%I %s c.%I', p.attname, treaty_at.operator_sql(u.operator), c.attname), ' AND '),
      'child_columns', string_agg(format('c.%I', c.attname), ', '))
    INTO statement
    FROM unnest(link.confkey, link.conkey, link.conpfeqop) u (parent, child, operator)
    JOIN pg_attribute p ON p.attrelid = link.confrelid AND p.attnum = u.parent
    JOIN pg_attribute c ON c.attrelid = link.conrelid AND c.attnum = u.child;

    SELECT count(*) INTO orphans FROM treaty_at.as_owner(link.rel, statement, link.places);
    -- Under a valid key, the `lost child` lock has kept each parent.
    IF orphans > 0 AND NOT link.convalidated THEN
      EXECUTE format('LOCK TABLE ONLY %s IN SHARE UPDATE EXCLUSIVE MODE', link.rel);
    END IF;
  END LOOP;
END $$;

-- How many rows this session has changed in the tables without capture that a foreign key's action
-- can reach from these.
CREATE OR REPLACE FUNCTION treaty_at.uncaptured_writes(tables regclass[]) RETURNS bigint
LANGUAGE plpgsql AS $$
BEGIN
  RETURN (SELECT sum(pg_stat_get_xact_tuples_deleted(rel) + pg_stat_get_xact_tuples_updated(rel))
          FROM unnest(treaty_at.reached_by_actions(tables)) rel
          WHERE NOT treaty_at.is_captured(rel));
END $$;

-- Tries each step once, by a method of restore(). Returns the last error of a constraint, if any.
CREATE OR REPLACE FUNCTION treaty_at.write_round(steps treaty_at.step[], method text,
                                                 oldest_first boolean)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  batch treaty_at.step[];
  error text;
  tables regclass[];
  uncaptured_before bigint;
BEGIN
  IF method = 'delete and insert' THEN
    tables := ARRAY(SELECT DISTINCT rel FROM unnest(steps));
    uncaptured_before := treaty_at.uncaptured_writes(tables);
    steps := ARRAY(SELECT treaty_at.new_step(n, rel, place => place) FROM unnest(steps)
                   UNION ALL
                   SELECT treaty_at.new_step(n, rel, target => target) FROM unnest(steps));
  END IF;
  FOR batch IN
    SELECT array_agg(treaty_at.new_step(n, rel, target => target, place => place))
    FROM unnest(steps) JOIN pg_class c ON c.oid = rel
    GROUP BY c.relowner, CASE WHEN method = 'row by row' THEN n END
    ORDER BY CASE WHEN oldest_first THEN min(n) ELSE -min(n) END
  LOOP
    error := coalesce(treaty_at.try_write(batch), error);
  END LOOP;
  -- Children that the DELETE has taken along come back only if they have images.
  IF uncaptured_before IS NOT NULL AND treaty_at.uncaptured_writes(tables) > uncaptured_before THEN
    RAISE 'rows of % cannot be restored, and nothing is undone: a foreign key''s action would'
      ' change a table that capture does not cover; include that table in "treaty at install",'
      ' and retry', tables[1] USING ERRCODE = 'integrity_constraint_violation';
  END IF;
  RETURN error;
END $$;

-- Brings the located rows to their targets. Capture records these writes too, including what a
-- foreign key's action adds. The function returns only if they cancel the steps exactly, so neither
-- the method nor the number of rounds can make a rollback wrong.
--
-- Each method takes over when the one before makes no progress:
--
--   all at once        Nearly every rollback ends here, in one round. A foreign key's action, or
--                      tables of several owners, can add rounds.
--   row by row         The transaction has shifted unique values, as from 1, 2 to 2, 3. The server
--                      checks each row at once, so only one order works. The next method would lock
--                      the table, and fail under a foreign key with ON DELETE RESTRICT.
--   delete and insert  No order of UPDATEs works: two rows have swapped a unique value, or a column
--                      that is GENERATED ALWAYS AS IDENTITY has changed.
CREATE OR REPLACE FUNCTION treaty_at.restore(me text, steps treaty_at.step[], as_replica boolean)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  methods CONSTANT text[] := ARRAY['all at once', 'row by row', 'delete and insert'];
  -- Newest first usually retraces the transaction. But a step has the time of its row's first
  -- change, so rows that changed twice may need the opposite order.
  oldest_first_every CONSTANT int := 3;
  -- In a bad order, each round restores only one row. This ends such a quadratic run.
  slow_method_round CONSTANT int := 20;
  -- This leaves the next method ten rounds, one for each level of cascading foreign keys.
  rounds_max CONSTANT int := 30;
  methods_left text[] := methods;
  -- These two list a table once for each row.
  missing regclass[] := ARRAY(SELECT rel FROM unnest(steps)
                              WHERE place IS NULL AND target IS NOT NULL);
  inserted regclass[] := '{}';
  written treaty_at.step[];
  digest numeric;
  earlier_digests numeric[] := '{}';
  error text;
BEGIN
  PERFORM set_config('treaty.xid', me, true);
  PERFORM set_config('treaty.branch', 'undoing', true);
  FOR round IN 1..rounds_max LOOP
    error := coalesce(
      treaty_at.write_round(steps, methods_left[1], round % oldest_first_every = 0), error);

    -- The row triggers have recorded what this round really did.
    written := ARRAY(SELECT treaty_at.as_step(c) FROM treaty_at.change c
                     WHERE c.xid = me AND c.local_xact = pg_current_xact_id());
    DELETE FROM treaty_at.change c WHERE c.xid = me AND c.local_xact = pg_current_xact_id();
    IF as_replica THEN
      PERFORM treaty_at.lock_parents(written);
    END IF;
    -- A step reverses its write, so one without a target stands for an INSERT.
    inserted := inserted || ARRAY(SELECT rel FROM unnest(written) WHERE target IS NULL);
    steps := treaty_at.net(steps || written);
    EXIT WHEN cardinality(steps) = 0;

    -- A method is stuck if it writes nothing, or leaves the same steps as in an earlier round.
    SELECT sum(hashtextextended(concat(rel, target, '>', expected), 0)) INTO digest
    FROM unnest(steps);
    IF cardinality(written) = 0 OR digest = ANY (earlier_digests) OR round = slow_method_round THEN
      methods_left := methods_left[2:];
      earlier_digests := '{}';
    ELSE
      earlier_digests := earlier_digests || digest;
    END IF;
    steps := treaty_at.locate(steps);
    EXIT WHEN EXISTS (SELECT FROM unnest(steps) WHERE dirty);
    IF methods_left = '{}' THEN
      EXIT WHEN NOT treaty_at.drop_unfinished_index(ARRAY(SELECT rel FROM unnest(steps)));
      methods_left := methods;
    END IF;
  END LOOP;

  IF cardinality(steps) > 0 THEN
    RAISE 'rows of % cannot be restored, and nothing is undone: %; remove the obstacle and retry',
      (steps[1]).rel, coalesce(error, 'the database would store other values')
      USING ERRCODE = 'integrity_constraint_violation';
  END IF;
  -- Each insert beyond the missing rows is of a row that this rollback has deleted, and so moved.
  PERFORM treaty_at.require_exclusive(ARRAY(
    SELECT DISTINCT rel
    FROM (SELECT unnest(inserted) EXCEPT ALL SELECT unnest(missing)) moved (rel)));
  PERFORM set_config('treaty.xid', '', true);
END $$;
