-- Writes the rows of a rollback, without firing the application's triggers.

-- Runs statements that last only until the rollback is done, and returns those that reverse them.
-- No other session ever sees the state in between.
CREATE OR REPLACE FUNCTION treaty_at.suspend(pairs text[]) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  resume text := '';
BEGIN
  FOR i IN 1..coalesce(array_length(pairs, 1), 0) LOOP
    PERFORM treaty_at.run_ddl(pairs[i][1]);
    resume := pairs[i][2] || ';' || resume;
  END LOOP;
  RETURN resume;
END $$;

-- Lets the owners reach all their rows, in spite of forced row-level security and revoked privileges.
-- ALTER TABLE blocks readers, and waits for a dump. So a superuser changes the flag in the catalog, as GRANT
-- changes privileges there, under a lock that keeps only DDL and VACUUM from the same catalog row.
CREATE OR REPLACE FUNCTION treaty_at.open_tables(tables regclass[]) RETURNS text LANGUAGE sql AS $$
  SELECT treaty_at.suspend(ARRAY(
    SELECT pair FROM pg_catalog.pg_class c JOIN pg_catalog.pg_roles r ON r.oid = c.relowner, LATERAL (
      SELECT ARRAY[format(template, c.oid::regclass, 'NO', c.oid, 'false'), format(template, c.oid::regclass, '', c.oid, 'true')]
      FROM (SELECT CASE WHEN rolsuper
              THEN 'LOCK TABLE ONLY %1$s IN SHARE UPDATE EXCLUSIVE MODE; UPDATE pg_catalog.pg_class SET relforcerowsecurity = %4$s WHERE oid = %3$s::oid'
              ELSE 'ALTER TABLE ONLY %1$s %2$s FORCE ROW LEVEL SECURITY' END
            FROM pg_catalog.pg_roles WHERE rolname = current_user) admin (template)
      WHERE c.relrowsecurity AND c.relforcerowsecurity AND NOT r.rolsuper AND NOT r.rolbypassrls
      UNION ALL
      SELECT ARRAY[format('GRANT %s ON %s TO %I', privilege, c.oid::regclass, r.rolname),
                   format('REVOKE %s ON %s FROM %I', privilege, c.oid::regclass, r.rolname)]
      FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) privilege WHERE NOT has_table_privilege(r.oid, c.oid, privilege)
    ) p (pair) WHERE c.oid = ANY (tables) ORDER BY c.oid))
$$;

-- The replica role turns triggers off without a table lock, but foreign keys and deferrable
-- constraints too. It is used only where the guard alone keeps those true.
CREATE OR REPLACE FUNCTION treaty_at.enter_replica_role(tables regclass[]) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF EXISTS (SELECT FROM pg_index WHERE indrelid = ANY (tables) AND NOT indimmediate) OR EXISTS (
       SELECT FROM pg_constraint k JOIN pg_class child ON child.oid = k.conrelid JOIN pg_class parent ON parent.oid = k.confrelid
       WHERE k.contype = 'f' AND (k.conrelid = ANY (tables) OR k.confrelid = ANY (tables))
         AND (child.relkind = 'r' AND NOT treaty_at.is_captured(child.oid)
              OR parent.relkind = 'r' AND NOT treaty_at.is_captured(parent.oid)
              -- lock_parents() could not run.
              OR k.conrelid = ANY (tables)
                 AND (parent.relowner <> child.relowner OR parent.relforcerowsecurity
                      OR NOT has_table_privilege(parent.relowner, parent.oid, 'UPDATE')))) THEN
    RETURN false;
  END IF;
  SET LOCAL session_replication_role = replica;
  RETURN true;
EXCEPTION WHEN insufficient_privilege THEN
  RETURN false;
END $$;

-- Disables the triggers and rules that would still fire. That locks their tables against writers.
CREATE OR REPLACE FUNCTION treaty_at.silence(tables regclass[], as_replica boolean) RETURNS text LANGUAGE sql AS $$
  WITH RECURSIVE reached (rel) AS (
    SELECT unnest(tables)::oid
    UNION
    SELECT coalesce(part.relid, k.conrelid) FROM reached JOIN pg_catalog.pg_constraint k ON k.confrelid = rel
    LEFT JOIN pg_catalog.pg_partition_tree(k.conrelid) part ON true
    WHERE NOT as_replica AND (k.confdeltype IN ('c', 'n', 'd') OR k.confupdtype IN ('c', 'n', 'd'))
  ), firing (rel, object, enabled) AS (
    SELECT rel, format('TRIGGER %I', g.tgname), g.tgenabled
    FROM reached JOIN pg_catalog.pg_trigger g ON g.tgrelid = rel JOIN pg_catalog.pg_proc p ON p.oid = g.tgfoid
    -- pg_repack must copy the rollback too.
    WHERE p.pronamespace::regnamespace::text NOT IN ('treaty_at', 'repack') AND g.tgtype & 28 <> 0
      AND NOT EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE oid = g.tgconstraint AND contype <> 't')
    UNION ALL
    SELECT rel, format('RULE %I', r.rulename), r.ev_enabled FROM reached JOIN pg_catalog.pg_rewrite r ON r.ev_class = rel
  )
  SELECT treaty_at.suspend(ARRAY(
    SELECT ARRAY[format('ALTER TABLE ONLY %s DISABLE %s', rel::regclass, object),
                 format('ALTER TABLE ONLY %s ENABLE %s %s', rel::regclass,
                        CASE enabled WHEN 'A' THEN 'ALWAYS' WHEN 'R' THEN 'REPLICA' END, object)]
    FROM firing WHERE enabled IN ('A', CASE WHEN as_replica THEN 'R' ELSE 'O' END::"char") ORDER BY rel))
$$;

-- An old row may break a constraint that is NOT VALID, and must come back all the same.
CREATE OR REPLACE FUNCTION treaty_at.lift_unvalidated(steps treaty_at.step[], as_replica boolean) RETURNS text LANGUAGE sql AS $$
  SELECT treaty_at.suspend(ARRAY(
    SELECT ARRAY[format('ALTER TABLE %s DROP CONSTRAINT %I', rel, k.conname),
                 format('ALTER TABLE %1$s ADD CONSTRAINT %2$I %3$s; COMMENT ON CONSTRAINT %2$I ON %1$s IS %4$L',
                        rel, k.conname, pg_get_constraintdef(k.oid), obj_description(k.oid, 'pg_constraint'))]
    FROM (SELECT rel, array_agg(s) AS own FROM pg_catalog.unnest(steps) s WHERE target IS NOT NULL GROUP BY rel) t
    JOIN pg_catalog.pg_constraint k ON k.conrelid = rel AND NOT k.convalidated AND k.coninhcount = 0
    WHERE CASE k.contype
      WHEN 'c' THEN EXISTS (SELECT FROM treaty_at.as_owner(rel, format(
        'SELECT 0, NULL::tid, NULL::text FROM (SELECT (target::%s).* FROM pg_catalog.unnest($1)) t WHERE NOT (%s)',
        rel, pg_get_expr(k.conbin, rel)), own))
      WHEN 'f' THEN NOT as_replica
      ELSE true END
    ORDER BY rel))
$$;

-- Defers the foreign keys to the end of the rollback. Other constraints are checked with each
-- statement, and so as the table's owner, because their index may call the application's functions.
CREATE OR REPLACE FUNCTION treaty_at.defer_foreign_keys(as_replica boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  names text;
BEGIN
  IF as_replica THEN
    RETURN; -- that role is used only where nothing is left to defer
  END IF;
  SET CONSTRAINTS ALL DEFERRED;
  SELECT string_agg(format('%s.%I', connamespace::regnamespace, conname), ', ') INTO names FROM pg_constraint
  WHERE condeferrable AND contype IN ('p', 'u', 'x') AND has_schema_privilege(connamespace, 'USAGE')
    AND NOT pg_is_other_temp_schema(connamespace) AND NOT treaty_at.is_safe_to_evaluate(conindid);
  IF names IS NOT NULL THEN
    EXECUTE format('SET CONSTRAINTS %s IMMEDIATE', names);
  END IF;
END $$;

-- A statement that waits for a row cannot follow it to another place, and would pass over it. So
-- no writer may be under way in a table where that happens. undo() catches this error, and begins
-- again with the locks.
CREATE OR REPLACE FUNCTION treaty_at.require_exclusive(tables regclass[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF tables <> '{}' AND NOT tables::oid[] <@ ARRAY(
       SELECT relation FROM pg_lock_status() WHERE pid = pg_backend_pid() AND mode = 'ExclusiveLock') THEN
    RAISE 'the rollback must lock its tables first' USING ERRCODE = '55T01', DETAIL = tables::oid[];
  END IF;
END $$;

-- One statement for the steps of all tables, so that foreign keys are checked after the last row.
-- It deletes first and inserts last, which frees unique values before they are needed.
CREATE OR REPLACE FUNCTION treaty_at.write_sql(tables regclass[]) RETURNS text LANGUAGE sql STABLE AS $$
  WITH part AS (
    SELECT format('w%s_%s', phase, rel::oid) AS name, phase, format(template, rel,
             format('(SELECT place, target::%s AS r FROM pg_catalog.unnest($1) WHERE rel = %s::oid AND %s OFFSET 0) s',
                    rel, rel::oid, steps), assignments, names, restored) AS statement
    FROM unnest(tables) rel,
         LATERAL (SELECT string_agg(format('%I = (s.r).%1$I', attname), ', ') FILTER (WHERE attidentity <> 'a') AS assignments,
                         '(' || string_agg(quote_ident(attname), ', ') || ') OVERRIDING SYSTEM VALUE' AS names,
                         string_agg(format('(s.r).%I', attname), ', ') AS restored
                  FROM pg_catalog.pg_attribute WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped AND attgenerated = '') a,
         (VALUES (1, 'target IS NULL', 'DELETE FROM ONLY %1$s t USING %2$s WHERE t.ctid = s.place'),
                 (2, 'target IS NOT NULL', 'UPDATE ONLY %1$s t SET %3$s FROM %2$s WHERE t.ctid = s.place'),
                 (3, 'target IS NOT NULL AND place IS NULL', 'INSERT INTO %1$s %4$s SELECT %5$s FROM %2$s')) p (phase, steps, template)
    WHERE phase <> 2 OR assignments IS NOT NULL
  )
  SELECT format('WITH %s SELECT (%s)::int, NULL::tid, NULL::text', string_agg(format('%s AS (%s RETURNING 1)', name, statement), ', '),
                string_agg(format('(SELECT pg_catalog.count(*) FROM %s)', name), ' + ' ORDER BY phase))
  FROM part
$$;

-- Writes all the steps, whose tables have one owner, or none. Returns the violated constraint's error,
-- and leaves its name in treaty.violated.
CREATE OR REPLACE FUNCTION treaty_at.try_write(steps treaty_at.step[]) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  schema_name text;
  violated text;
BEGIN
  PERFORM FROM treaty_at.as_owner((steps[1]).rel, treaty_at.write_sql(ARRAY(SELECT DISTINCT rel FROM unnest(steps))), steps);
  RETURN NULL;
EXCEPTION WHEN integrity_constraint_violation THEN
  GET STACKED DIAGNOSTICS schema_name = SCHEMA_NAME, violated = CONSTRAINT_NAME;
  PERFORM set_config('treaty.violated', format('%I.%I', schema_name, violated), true);
  RETURN SQLERRM;
END $$;

-- Does for restored rows what a foreign key's check does: locks their parents. A writer that is
-- deleting a parent then still finds the transaction's lock, or else finds the child.
--
-- A row without a parent may come back while its key is NOT VALID. A running validation has not seen that row,
-- so the rollback queues behind it, which makes it give way.
CREATE OR REPLACE FUNCTION treaty_at.lock_parents(written treaty_at.step[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  link record;
  orphans bigint;
BEGIN
  FOR link IN
    SELECT t.rel, t.own, k.convalidated, format(
      'SELECT 0, NULL::tid, NULL::text FROM ONLY %s c LEFT JOIN LATERAL (SELECT true AS found FROM %s %s p WHERE %s FOR KEY SHARE) locked ON true'
      ' WHERE c.ctid = ANY (ARRAY(SELECT place FROM pg_catalog.unnest($1))) AND locked.found IS NULL AND pg_catalog.num_nulls(%s) = 0',
      t.rel, CASE parent.relkind WHEN 'r' THEN 'ONLY' END, k.confrelid::regclass, key.matches, key.columns) AS statement
    FROM (SELECT rel, array_agg(s) AS own FROM pg_catalog.unnest(written) s WHERE place IS NOT NULL GROUP BY rel) t
    JOIN pg_catalog.pg_constraint k ON k.conrelid = rel AND k.contype = 'f'
    JOIN pg_catalog.pg_class parent ON parent.oid = k.confrelid,
    LATERAL (SELECT string_agg(format('p.%I %s c.%I', p.attname, treaty_at.operator_sql(u.operator), c.attname), ' AND '),
                    string_agg(format('c.%I', c.attname), ', ')
             FROM unnest(k.confkey, k.conkey, k.conpfeqop) u (parent, child, operator)
             JOIN pg_catalog.pg_attribute p ON p.attrelid = k.confrelid AND p.attnum = u.parent
             JOIN pg_catalog.pg_attribute c ON c.attrelid = k.conrelid AND c.attnum = u.child) key (matches, columns)
    -- A partitioned parent has one more constraint for each partition.
    WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_constraint up WHERE up.oid = k.conparentid AND up.conrelid = k.conrelid)
  LOOP
    SELECT count(*) INTO orphans FROM treaty_at.as_owner(link.rel, link.statement, link.own);
    IF orphans > 0 AND NOT link.convalidated THEN
      EXECUTE format('LOCK TABLE ONLY %s IN SHARE UPDATE EXCLUSIVE MODE', link.rel);
    END IF;
  END LOOP;
END $$;

-- Drops an invalid unique index if try_write() has last failed for it, and returns whether there was one. The server
-- enforces such an index, but its build has not seen the old rows, and fails if it is still running.
CREATE OR REPLACE FUNCTION treaty_at.drop_unfinished_index(tables regclass[]) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  i pg_index;
BEGIN
  FOR i IN SELECT * FROM pg_index x
           WHERE x.indrelid = ANY (tables::oid[]) AND x.indisunique AND NOT x.indisvalid
             AND x.indexrelid::regclass::text = current_setting('treaty.violated', true) LOOP
    -- This waits for a running build, and blocks no reader meanwhile.
    EXECUTE format('LOCK TABLE ONLY %s IN SHARE UPDATE EXCLUSIVE MODE', i.indrelid::regclass);
    RAISE WARNING 'the invalid index % has a duplicate that a rollback restores, so it is dropped', i.indexrelid::regclass;
    PERFORM treaty_at.run_ddl(format('DROP INDEX %s', i.indexrelid::regclass)), treaty_at.enrol(i.indrelid);
    RETURN true;
  END LOOP;
  RETURN false;
END $$;

-- Brings the located rows to their targets. Capture records these writes too, including what a
-- foreign key's action adds, and the loop ends only when they cancel the steps exactly.
CREATE OR REPLACE FUNCTION treaty_at.restore(me text, steps treaty_at.step[], as_replica boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  method int := 1; -- 1: all at once; 2: row by row; 3: all at once, by DELETE and INSERT
  written treaty_at.step[];
  batch treaty_at.step[];
  missing regclass[] := ARRAY(SELECT rel FROM unnest(steps) WHERE place IS NULL AND target IS NOT NULL);
  inserted regclass[] := '{}';
  seen text[] := '{}';
  state text;
  error text;
BEGIN
  PERFORM set_config('treaty.xid', me, true), set_config('treaty.branch', 'undoing', true);
  FOR round IN 1..30 LOOP
    FOR batch IN
      SELECT array_agg(ROW(s.n, s.rel, NULL, NULL, CASE half WHEN 'delete' THEN NULL ELSE s.target END, NULL, NULL,
                           CASE half WHEN 'insert' THEN NULL ELSE s.place END, NULL, false)::treaty_at.step)
      FROM unnest(steps) s JOIN pg_class c ON c.oid = s.rel,
           unnest(CASE method WHEN 3 THEN '{delete,insert}' ELSE '{both}' END::text[]) half
      GROUP BY c.relowner, CASE method WHEN 2 THEN s.n END
      ORDER BY min(s.n) * CASE WHEN round % 3 = 0 THEN 1 ELSE -1 END -- mostly newest first
    LOOP
      error := coalesce(treaty_at.try_write(batch), error);
    END LOOP;
    WITH own AS (DELETE FROM treaty_at.change c WHERE c.xid = me AND c.local_xact = pg_current_xact_id() RETURNING c)
    SELECT coalesce(array_agg(treaty_at.as_step(own.c)), '{}') INTO written FROM own;
    IF as_replica THEN
      PERFORM treaty_at.lock_parents(written);
    END IF;
    inserted := inserted || ARRAY(SELECT rel FROM unnest(written) WHERE target IS NULL);
    steps := treaty_at.net(steps || written);
    EXIT WHEN cardinality(steps) = 0;

    state := (SELECT sum(hashtextextended(concat(rel, target, '>', expected), 0)) FROM unnest(steps)) || ':' || method;
    IF cardinality(written) = 0 OR state = ANY (seen) OR round = 20 THEN
      method := method + 1;
    END IF;
    seen := seen || state;
    steps := treaty_at.locate(steps);
    IF method > 3 AND treaty_at.drop_unfinished_index(ARRAY(SELECT rel FROM unnest(steps))) THEN
      method := 1;
      seen := '{}';
    END IF;
    EXIT WHEN method > 3 OR EXISTS (SELECT FROM unnest(steps) WHERE dirty);
  END LOOP;
  IF cardinality(steps) > 0 THEN
    RAISE 'rows of % cannot be restored, and nothing is undone: %; remove the obstacle and retry', (steps[1]).rel,
      coalesce(error, 'the database would store other values') USING ERRCODE = 'integrity_constraint_violation';
  END IF;
  -- Beyond the missing rows, it has inserted only rows that it had deleted.
  PERFORM treaty_at.require_exclusive(ARRAY(
    SELECT DISTINCT rel FROM (SELECT unnest(inserted) EXCEPT ALL SELECT unnest(missing)) again (rel)));
  PERFORM set_config('treaty.xid', '', true);
END $$;
