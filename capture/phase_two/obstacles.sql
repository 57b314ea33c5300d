-- Removes what would keep a rollback from writing the old rows: triggers, rules, policies, missing
-- privileges, and constraints that those rows never satisfied.

-- Each of the `pairs` has a statement that removes an obstacle, and one that puts it back. This
-- runs the former, and returns the latter, which the caller must pass to run_ddl() before the
-- commit. So no other session ever sees the state in between.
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

-- Turns FORCE ROW LEVEL SECURITY on or off. ALTER TABLE blocks readers, and waits for a dump. So a
-- superuser changes the flag in the catalog, as GRANT changes privileges there, under a lock that
-- keeps only DDL and VACUUM from the same catalog row.
CREATE OR REPLACE FUNCTION treaty_at.force_policies_sql(rel regclass, forced boolean) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
    RETURN treaty_at.fill($sql$
      LOCK TABLE ONLY {table} IN SHARE UPDATE EXCLUSIVE MODE;
      UPDATE pg_catalog.pg_class SET relforcerowsecurity = {forced} WHERE oid = {oid}::oid$sql$,
      'table', rel::text, 'forced', forced::text, 'oid', rel::oid::text);
  END IF;
  RETURN format('ALTER TABLE ONLY %s %s ROW LEVEL SECURITY',
                rel, CASE WHEN forced THEN 'FORCE' ELSE 'NO FORCE' END);
END $$;

-- Lets the owners reach all their rows, in spite of forced row-level security and revoked
-- privileges. Returns the result of suspend().
CREATE OR REPLACE FUNCTION treaty_at.open_tables(tables regclass[]) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  t record;
  privilege text;
  pairs text[];
BEGIN
  FOR t IN
    SELECT oid::regclass AS rel, relowner::regrole AS owner,
           relrowsecurity AND relforcerowsecurity AS forces_policies
    FROM pg_class WHERE oid = ANY (tables::oid[]) ORDER BY oid
  LOOP
    IF t.forces_policies THEN
      IF NOT (SELECT rolsuper OR rolbypassrls FROM pg_roles WHERE oid = t.owner) THEN
        pairs := pairs || ARRAY[[treaty_at.force_policies_sql(t.rel, false),
                                 treaty_at.force_policies_sql(t.rel, true)]];
      END IF;
    END IF;
    FOREACH privilege IN ARRAY ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE'] LOOP
      IF NOT has_table_privilege(t.owner, t.rel, privilege) THEN
        pairs := pairs || ARRAY[[format('GRANT %s ON %s TO %s', privilege, t.rel, t.owner),
                                 format('REVOKE %s ON %s FROM %s', privilege, t.rel, t.owner)]];
      END IF;
    END LOOP;
  END LOOP;
  RETURN treaty_at.suspend(pairs);
END $$;

-- The application's triggers and rules that a write to these tables can fire. `enabled` is
-- O (in the origin role), R (in the replica role) or A (always).
CREATE OR REPLACE FUNCTION treaty_at.application_triggers(tables regclass[])
RETURNS TABLE (rel regclass, object text, enabled "char") LANGUAGE sql STABLE AS $$
  SELECT g.tgrelid::regclass, format('TRIGGER %I', g.tgname), g.tgenabled
  FROM pg_catalog.pg_trigger g
  WHERE g.tgrelid = ANY (tables::oid[]) AND g.tgenabled <> 'D'
    AND g.tgtype & 28 <> 0 -- on INSERT, DELETE or UPDATE
    -- pg_repack must copy the rollback too.
    AND (SELECT pronamespace::regnamespace::text NOT IN ('treaty_at', 'repack')
         FROM pg_catalog.pg_proc WHERE oid = g.tgfoid)
    -- Of the triggers with a constraint, only a CONSTRAINT TRIGGER is not the server's own.
    AND (g.tgconstraint = 0
         OR (SELECT contype = 't' FROM pg_catalog.pg_constraint WHERE oid = g.tgconstraint))
  UNION ALL
  SELECT r.ev_class::regclass, format('RULE %I', r.rulename), r.ev_enabled
  FROM pg_catalog.pg_rewrite r WHERE r.ev_class = ANY (tables::oid[]) AND r.ev_enabled <> 'D'
$$;

-- Whether a rollback is cheap with the foreign keys on, as an admin without the replica role runs it:
-- no trigger is in the way, only INSERTs hold further locks, and indexes find their rows' children.
CREATE OR REPLACE FUNCTION treaty_at.can_keep_foreign_keys(me text, tables regclass[]) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  parents oid[];
  only_inserts boolean;
BEGIN
  SELECT array_agg(DISTINCT rel::oid), bool_and(old_key IS NULL AND new_key IS NOT NULL)
  INTO parents, only_inserts FROM treaty_at.change
  WHERE xid = me AND new_image IS NULL AND NOT treaty_at.is_kept(old_key);
  IF NOT only_inserts THEN
    RETURN false;
  END IF;
  tables := treaty_at.reached_by_actions(tables);
  RETURN NOT EXISTS (SELECT FROM treaty_at.application_triggers(tables)) AND NOT EXISTS (
    SELECT FROM unnest(parents) parent
    JOIN pg_constraint k ON k.oid = ANY (treaty_at.constraints_on(parent)) AND k.confrelid = parent
    WHERE NOT EXISTS (SELECT FROM pg_index i
                      WHERE i.indrelid = k.conrelid AND i.indisvalid AND i.indpred IS NULL
                        AND (i.indkey::int2[])[:cardinality(k.conkey) - 1] @> k.conkey));
END $$;

-- The replica role turns triggers off without a table lock, but foreign keys and deferrable
-- constraints too. It is used only where the guard alone keeps those true. Returns whether writes
-- to these tables now behave as in that role. undo() leaves the role again.
CREATE OR REPLACE FUNCTION treaty_at.enter_replica_role(me text, tables regclass[]) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  link record;
  child pg_class;
  parent pg_class;
  has_foreign_key boolean := false;
BEGIN
  IF EXISTS (SELECT FROM pg_index WHERE indrelid = ANY (tables::oid[]) AND NOT indimmediate) THEN
    RETURN false;
  END IF;
  FOR link IN
    SELECT DISTINCT k.conrelid, k.confrelid
    FROM unnest(tables) rel JOIN pg_constraint k ON k.oid = ANY (treaty_at.constraints_on(rel))
    WHERE k.contype = 'f'
  LOOP
    has_foreign_key := true;
    SELECT * INTO child FROM pg_class WHERE oid = link.conrelid;
    SELECT * INTO parent FROM pg_class WHERE oid = link.confrelid;
    -- The guard must have watched both ends.
    IF child.relkind = 'r' AND NOT treaty_at.is_captured(child.oid)
       OR parent.relkind = 'r' AND NOT treaty_at.is_captured(parent.oid) THEN
      RETURN false;
    END IF;
    -- lock_parents() must be able to lock the parent as the child's owner.
    IF child.oid = ANY (tables::oid[])
       AND (parent.relowner <> child.relowner OR parent.relforcerowsecurity
            OR NOT has_table_privilege(parent.relowner, parent.oid, 'UPDATE')) THEN
      RETURN false;
    END IF;
  END LOOP;
  -- A change of the role discards all the session's plans, so it is made only if it has an effect.
  -- A transaction that holds only its rows' own locks has added no parent and removed no reference,
  -- so its undo gives the foreign keys nothing to do.
  IF NOT EXISTS (SELECT FROM treaty_at.application_triggers(tables)) THEN
    IF NOT has_foreign_key OR NOT EXISTS (
         SELECT FROM treaty_at.change WHERE xid = me AND old_image IS NULL AND new_image IS NULL
           AND NOT treaty_at.is_kept(old_key)) THEN
      RETURN true;
    ELSIF treaty_at.can_keep_foreign_keys(me, tables) THEN
      RETURN false;
    END IF;
  END IF;
  SET LOCAL session_replication_role = replica;
  RETURN true;
EXCEPTION WHEN insufficient_privilege THEN
  RETURN false;
END $$;

-- These tables, and those that a write to them can change through foreign key actions.
CREATE OR REPLACE FUNCTION treaty_at.reached_by_actions(tables regclass[]) RETURNS regclass[]
LANGUAGE plpgsql AS $$
DECLARE
  actions CONSTANT "char"[] := '{c,n,d}'; -- CASCADE, SET NULL, SET DEFAULT
BEGIN
  -- Most tables have no such key, and the recursive query is slow to start.
  PERFORM FROM pg_constraint k WHERE k.confrelid = ANY (tables::oid[])
    AND (k.confdeltype = ANY (actions) OR k.confupdtype = ANY (actions)) LIMIT 1;
  IF NOT FOUND THEN
    RETURN tables;
  END IF;
  RETURN ARRAY(
    WITH RECURSIVE reached (rel) AS (
      SELECT unnest(tables)::oid
      UNION
      SELECT coalesce(part.relid, k.conrelid) FROM reached JOIN pg_constraint k ON k.confrelid = rel
      LEFT JOIN pg_partition_tree(k.conrelid) part ON true
      WHERE k.confdeltype = ANY (actions) OR k.confupdtype = ANY (actions))
    SELECT rel::regclass FROM reached);
END $$;

-- Disables the triggers and rules that would still fire. That locks their tables against writers.
-- Returns the result of suspend().
CREATE OR REPLACE FUNCTION treaty_at.silence(tables regclass[], as_replica boolean) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  this_role "char" := CASE WHEN as_replica THEN 'R' ELSE 'O' END;
BEGIN
  IF NOT as_replica THEN
    tables := treaty_at.reached_by_actions(tables);
  END IF;
  RETURN treaty_at.suspend(ARRAY(
    SELECT ARRAY[format('ALTER TABLE ONLY %s DISABLE %s', rel, object),
                 format('ALTER TABLE ONLY %s ENABLE %s %s', rel,
                        CASE enabled WHEN 'A' THEN 'ALWAYS' WHEN 'R' THEN 'REPLICA' END, object)]
    FROM treaty_at.application_triggers(tables) WHERE enabled IN ('A', this_role) ORDER BY rel));
END $$;

-- Whether a CHECK may reject a row that it once accepted, because it reads the clock, a setting or
-- other rows. A function is VOLATILE unless its author says otherwise, so the words of its body
-- decide. A word in a comment or string counts too, which only makes the answer true more often.
CREATE OR REPLACE FUNCTION treaty_at.can_expire(k pg_constraint) RETURNS boolean
LANGUAGE sql STABLE AS $$
  WITH RECURSIVE mutable AS NOT MATERIALIZED (
    SELECT p.oid, p.proname, p.pronargs, l.lanname,
           concat(p.prosrc, pg_get_function_sqlbody(p.oid)) AS body
    FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_language l ON l.oid = p.prolang
    WHERE p.provolatile <> 'i'
  ), called AS (
    SELECT f.* FROM regexp_matches(k.conbin::text, 'funcid ([0-9]+)', 'g') m
    JOIN mutable f ON f.oid = m[1]::oid
    UNION
    SELECT f.* FROM called, regexp_matches(called.body, '([[:alnum:]_]+)"?[[:space:]]*[(]', 'g') m
    JOIN mutable f ON f.proname IN (m[1]::name, lower(m[1])::name))
  SELECT k.conbin::text LIKE '%SQLVALUEFUNCTION%' OR EXISTS (
    SELECT FROM called WHERE CASE
      WHEN NOT treaty_at.is_user_object(oid)
        THEN pronargs = 0 OR proname IN ('age', 'current_setting')
      WHEN lanname IN ('sql', 'plpgsql')
        THEN body ~* E'\\m(from|table|execute|current_\\w+|localtime\\w*|\\w*user)\\M'
      ELSE true END)
$$;

-- A pair for suspend(), which drops a constraint of a table or domain, and adds it as NOT VALID.
CREATE OR REPLACE FUNCTION treaty_at.lift_sql(k pg_constraint) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
  of_domain boolean := k.contypid <> 0;
  holes text[] := ARRAY[
    'kind', CASE WHEN of_domain THEN 'DOMAIN' ELSE 'TABLE' END,
    'comment_kind', CASE WHEN of_domain THEN 'DOMAIN' END,
    'object', CASE WHEN of_domain THEN k.contypid::regtype::text
                   ELSE k.conrelid::regclass::text END,
    'name', quote_ident(k.conname),
    'definition', concat(pg_get_constraintdef(k.oid),
                         CASE WHEN k.convalidated THEN ' NOT VALID' END),
    'comment', quote_nullable(obj_description(k.oid, 'pg_constraint'))];
BEGIN
  RETURN ARRAY[
    treaty_at.fill('ALTER {kind} {object} DROP CONSTRAINT {name}', VARIADIC holes),
    treaty_at.fill('ALTER {kind} {object} ADD CONSTRAINT {name} {definition};'
                   'COMMENT ON CONSTRAINT {name} ON {comment_kind} {object} IS {comment}',
                   VARIADIC holes)];
END $$;

-- The checks of these tables and their domains that a stored row need not satisfy: those that are
-- NOT VALID, and those that call `functions` of the application. The server lets a stricter body
-- replace such a function without a look at the rows. A check that can expire is left out: it may
-- count other rows, and a rival may have taken the room that the old row needs.
CREATE OR REPLACE FUNCTION treaty_at.unproven_checks(tables regclass[])
RETURNS TABLE (id oid, name name, is_valid boolean, functions name[]) LANGUAGE plpgsql AS $$
DECLARE
  -- An inherited check can be dropped only where it was defined.
  ancestors oid[] := ARRAY(
    WITH RECURSIVE lineage (rel) AS (
      SELECT unnest(tables)::oid
      UNION SELECT inhparent FROM lineage JOIN pg_inherits ON inhrelid = rel)
    SELECT rel FROM lineage);
  types oid[] := ARRAY(SELECT t.type FROM unnest(tables) rel, treaty_at.own_types(rel) t);
  k pg_constraint;
BEGIN
  FOR k IN
    SELECT * FROM pg_constraint
    WHERE (conrelid = ANY (ancestors) OR contypid = ANY (types))
      AND contype = 'c' AND coninhcount = 0
  LOOP
    functions := ARRAY(SELECT proname FROM treaty_at.functions_of(k.oid));
    IF NOT k.convalidated OR functions <> '{}' AND NOT treaty_at.can_expire(k) THEN
      RETURN QUERY SELECT k.oid, k.conname, k.convalidated, functions;
    END IF;
  END LOOP;
END $$;

-- The unproven checks that may have caused an error of the rollback. A check that is false gives
-- its name. One that raises an error itself gives at most a function in the error's context.
-- Lifting a NOT VALID check leaves no trace, so it needs no such evidence.
CREATE OR REPLACE FUNCTION treaty_at.suspect_checks(me text, check_name text, context text,
                                                    also_valid boolean)
RETURNS oid[] LANGUAGE plpgsql AS $$
DECLARE
  tables regclass[] := ARRAY(SELECT DISTINCT rel FROM treaty_at.change WHERE xid = me);
BEGIN
  RETURN ARRAY(
    SELECT k.id FROM treaty_at.unproven_checks(tables) k
    WHERE (also_valid OR NOT k.is_valid)
      AND CASE WHEN check_name <> '' THEN k.name = check_name
               WHEN k.is_valid THEN k.functions::text[] && ARRAY(
                 SELECT m[1]
                 FROM regexp_matches(context, 'function (?:[^ ]+[.])?"?([^"(]+)', 'g') m)
               ELSE true END);
END $$;

-- Lifts these results of suspect_checks(), and returns the result of suspend(). Another rollback
-- may have replaced one meanwhile, whose successor then fails in its turn.
CREATE OR REPLACE FUNCTION treaty_at.lift_checks(checks oid[]) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  k pg_constraint;
  resume text := '';
BEGIN
  IF checks = '{}' THEN
    RETURN '';
  END IF;
  PERFORM treaty_at.lock_settings(); -- ALTER DOMAIN takes no lock against another rollback
  FOR k IN SELECT * FROM pg_constraint WHERE oid = ANY (checks) ORDER BY conrelid LOOP
    IF k.convalidated THEN
      RAISE WARNING 'the constraint % rejects a row that it once accepted, so a rollback marks it'
        ' as NOT VALID', k.conname;
    END IF;
    resume := treaty_at.suspend(ARRAY[treaty_at.lift_sql(k)]) || resume;
    -- After a domain's DROP CONSTRAINT, DDL in a subtransaction fails with "unprocessed inval
    -- messages" until a writing statement has run.
    DELETE FROM treaty_at.recheck WHERE false;
  END LOOP;
  RETURN resume;
END $$;

-- An old row may also break a foreign key or NOT NULL constraint that is NOT VALID, and must come
-- back all the same. Returns the result of suspend().
CREATE OR REPLACE FUNCTION treaty_at.lift_unvalidated(steps treaty_at.step[], as_replica boolean)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  tables oid[] := ARRAY(SELECT DISTINCT rel FROM unnest(steps) WHERE target IS NOT NULL);
BEGIN
  RETURN treaty_at.suspend(ARRAY(
    SELECT treaty_at.lift_sql(k) FROM pg_constraint k
    WHERE k.conrelid = ANY (tables) AND NOT k.convalidated AND k.coninhcount = 0
      AND (k.contype = 'n' OR k.contype = 'f' AND NOT as_replica)
    ORDER BY k.conrelid));
END $$;

-- Defers the foreign keys to the end of the rollback. Other constraints are checked with each
-- statement, and so as the table's owner, because their index may call the application's functions.
CREATE OR REPLACE FUNCTION treaty_at.defer_foreign_keys(as_replica boolean) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  names text;
BEGIN
  IF as_replica THEN
    RETURN; -- that role is used only where nothing is left to defer
  END IF;
  SET CONSTRAINTS ALL DEFERRED;
  SELECT string_agg(format('%s.%I', connamespace::regnamespace, conname), ', ') INTO names
  FROM pg_constraint
  WHERE condeferrable AND contype IN ('p', 'u', 'x') AND has_schema_privilege(connamespace, 'USAGE')
    AND NOT pg_is_other_temp_schema(connamespace) AND NOT treaty_at.is_safe_to_evaluate(conindid);
  IF names IS NOT NULL THEN
    EXECUTE format('SET CONSTRAINTS %s IMMEDIATE', names);
  END IF;
END $$;

-- Drops an invalid unique index if try_write() has last failed for it, and returns whether there
-- was one. The server enforces such an index, but its build has not seen the old rows, and fails if
-- it is still running.
CREATE OR REPLACE FUNCTION treaty_at.drop_unfinished_index(tables regclass[]) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  i pg_index;
BEGIN
  FOR i IN SELECT * FROM pg_index x
           WHERE x.indrelid = ANY (tables::oid[]) AND x.indisunique AND NOT x.indisvalid
             AND x.indexrelid::regclass::text = current_setting('treaty.violated', true) LOOP
    -- This waits for a running build, and blocks no reader meanwhile.
    EXECUTE format('LOCK TABLE ONLY %s IN SHARE UPDATE EXCLUSIVE MODE', i.indrelid::regclass);
    RAISE WARNING 'the invalid index % has a duplicate that a rollback restores, so it is dropped',
      i.indexrelid::regclass;
    PERFORM treaty_at.run_ddl(format('DROP INDEX %s', i.indexrelid::regclass));
    PERFORM treaty_at.enrol(i.indrelid);
    RETURN true;
  END LOOP;
  RETURN false;
END $$;
