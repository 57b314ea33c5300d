-- Makes a statement's error wait for the undecided changes that may have caused it. A constraint has no plan, and
-- a holder can come after the first probe. The error has aborted the local transaction, so the client sends:
--
--   ROLLBACK TO its innermost savepoint, or else ROLLBACK AND CHAIN
--   the join
--   SELECT treaty_at.after_error(the error)
--   the statement's first probe again (reads/wait.sql), if it has a plan or is a CALL or DO
--   SELECT treaty_at.fail_again()
--
-- One of the last three fails, which aborts the local transaction again. If that is a conflict, it takes the place
-- of the statement's error. Until then, the setting treaty.error has the error, and what the steps have found out.

-- The present snapshot, without the rollbacks that count_rollback() has listed since that time.
CREATE OR REPLACE FUNCTION treaty_at.snapshot_at(started timestamptz) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
  now pg_snapshot := pg_current_snapshot();
  since numeric := EXTRACT(epoch FROM started);
  -- A rollback can end after one that began later, but hardly after a hundred.
  older xid8 := (SELECT writer FROM treaty_at.former WHERE rel = 2 AND CASE WHEN rel = 2 THEN image::numeric < since END
                 ORDER BY writer DESC OFFSET 100 LIMIT 1);
  unseen xid8[] := ARRAY(
    SELECT pg_snapshot_xip(now)
    UNION
    SELECT writer FROM treaty_at.former
    WHERE rel = 2 AND writer > coalesce(older, '0') AND writer < pg_snapshot_xmax(now)
      AND CASE WHEN rel = 2 THEN image::numeric >= since END
    ORDER BY 1);
BEGIN
  RETURN format('%s:%s:%s', coalesce(unseen[1], pg_snapshot_xmax(now)), pg_snapshot_xmax(now),
                array_to_string(unseen, ','));
END $$;

-- The `n` values of a key in an error's detail, or NULL if they cannot be told apart. In each language, the detail
-- has "(columns)=(values)". That of an exclusion constraint has the existing key last.
CREATE OR REPLACE FUNCTION treaty_at.reported_key(detail text, n int) RETURNS text[] LANGUAGE sql IMMUTABLE AS $$
  SELECT CASE WHEN n = 1 AND key IS NOT NULL THEN ARRAY[key] WHEN cardinality(parts) = n THEN parts END
  FROM substring(detail, '^.*[)]=[(](.*)[)]') key, string_to_array(key, ', ') parts
$$;

-- The primary key of the row that has failed a check, or NULL. Of some columns, the detail has "(…) = (…)".
CREATE OR REPLACE FUNCTION treaty_at.reported_row_key(detail text, rel regclass) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
  parts text[] := string_to_array(substring(detail, '[(](.*)[)]'), ', ');
  columns name[] := treaty_at.column_names(rel);
  key name[] := treaty_at.key_columns(rel);
BEGIN
  IF strpos(detail, ') = (') = 0 AND key <> '{}' AND (cardinality(parts) = cardinality(columns)
       OR key = ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = rel AND attname = columns[1] AND attcollation = 0)) THEN
    RETURN ARRAY(SELECT parts[array_position(columns, k)] FROM unnest(key) k);
  END IF;
  RETURN NULL;
END $$;

-- A query for the rows in which each of `tests`, an expression and an operator, holds for its value. NULL without
-- values. A detail shows NULL as the text "null".
CREATE OR REPLACE FUNCTION treaty_at.lookup_sql(rel regclass, tests text[], key text[], predicate text DEFAULT NULL)
RETURNS text LANGUAGE sql STABLE AS $$
  SELECT format('SELECT FROM %s WHERE %s', coalesce(pg_partition_root(rel), rel),
                concat_ws(' AND ', coalesce(string_agg(format('%s %L', test, value), ' AND '), 'true'), predicate))
  FROM unnest(tests, key) t (test, value) WHERE value <> 'null' HAVING key IS NOT NULL
$$;

CREATE OR REPLACE FUNCTION treaty_at.equality_tests(columns name[]) RETURNS text[] LANGUAGE sql IMMUTABLE AS $$
  SELECT ARRAY(SELECT format('%I =', c) FROM unnest(columns) c)
$$;

-- Where a constraint's error can come from: a table, the columns whose change matters, or NULL for any, and a
-- query for the rows, or NULL for all. With `is_duplicate`, one of them has existed. The caller runs the query.
CREATE OR REPLACE FUNCTION treaty_at.sources_of(error jsonb)
RETURNS TABLE (rel regclass, columns name[], lookup text, is_duplicate boolean)
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
  named regclass := (SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
                     WHERE relname = (error ->> 'table')::name AND nspname = (error ->> 'schema')::name);
  detail text := error ->> 'detail';
BEGIN
  IF error ->> 'state' IN ('23505', '23P01') THEN
    RETURN QUERY
    SELECT named, CASE WHEN treaty_at.index_positions(x) IS NOT NULL THEN treaty_at.input_columns(x) END,
      treaty_at.lookup_sql(named,
        ARRAY(SELECT format('(%s) %s', pg_get_indexdef(x.indexrelid, k, false),
                            treaty_at.operator_sql(treaty_at.index_operator(x, k)))
              FROM generate_series(1, x.indnkeyatts) k),
        treaty_at.reported_key(detail, x.indnkeyatts), pg_get_expr(x.indpred, named)), true
    FROM treaty_at.unique_indexes(named) x JOIN pg_class c ON c.oid = x.indexrelid
    WHERE c.relname = (error ->> 'constraint')::name;
  ELSIF error ->> 'state' IN ('23503', '23001') THEN -- the child may go, or the parent may come back
    RETURN QUERY
    SELECT side.rel::regclass, names, treaty_at.lookup_sql(side.rel, treaty_at.equality_tests(names),
                                                           treaty_at.reported_key(detail, cardinality(names))), false
    FROM pg_constraint c, LATERAL (VALUES (c.conrelid, c.conkey), (c.confrelid, c.confkey)) side (rel, numbers),
      LATERAL (SELECT array_agg(attname ORDER BY array_position(numbers, attnum)) FROM pg_attribute
               WHERE attrelid = side.rel AND attnum = ANY (numbers)) a (names)
    WHERE c.conrelid = named AND c.conname = (error ->> 'constraint')::name AND c.contype = 'f';
  ELSIF named IS NOT NULL THEN -- a check; no plan shows its row in an upsert, a cascade or a routine
    RETURN QUERY
    SELECT named, NULL::name[], treaty_at.lookup_sql(named, treaty_at.equality_tests(treaty_at.key_columns(named)),
                                                     treaty_at.reported_row_key(detail, named)), false;
  END IF;
END $$;

-- The tables of which an unknown row may have failed a routine in an error's context: a trigger's old row, unless the
-- statement's plan has shown it, and a row whose error an EXCEPTION clause may have turned into another.
CREATE OR REPLACE FUNCTION treaty_at.failed_routine_tables(context text, is_row_shown boolean) RETURNS SETOF regclass
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
BEGIN
  RETURN QUERY
  SELECT DISTINCT rel::regclass FROM treaty_at.routines_in(context) p, LATERAL (
    SELECT tgrelid FROM pg_trigger
    WHERE tgfoid = p.oid AND tgtype & 3 = 3 AND tgtype & 24 <> 0 -- BEFORE each row of a DELETE or an UPDATE
      AND NOT (is_row_shown AND strpos(context, E'\n') = 0)
    UNION ALL
    SELECT named FROM treaty_at.routine_code(p) code,
      treaty_at.names_in(code, treaty_at.write_pattern()) n, treaty_at.tables_named(n.schema, n.name) named
    WHERE code ~* $re$\mexception\s+when\M$re$) found (rel);
END $$;

-- The tables that a failed statement names, as far as no plan can show their rows. Without `is_planned`, that is all
-- which it reads. No plan shows the row of a DO UPDATE, and the error has dropped a SET LOCAL of the search_path.
CREATE OR REPLACE FUNCTION treaty_at.unplanned_tables(error jsonb, is_planned boolean, path name[]) RETURNS SETOF regclass
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
  code text := treaty_at.without_strings(error ->> 'statement');
  names_row boolean := error ->> 'table' IS NOT NULL;
BEGIN
  IF code IS NULL OR code !~* $re$\m(from|update|merge|table)\M$re$ OR is_planned AND names_row THEN
    RETURN;
  ELSIF code ~* $re$^[\s;]*do\M[\w\s]*[$].*[$]\s*(language\s+\w+)?[\s;]*\Z$re$ THEN -- await_failed_uses() has its tables
    RETURN;
  END IF;
  RETURN QUERY
  SELECT unnest(treaty_at.used_tables(treaty_at.uses_of(code, has_plan => false), 'reads', 'finds', 'may_read'))::regclass
  WHERE NOT is_planned
  UNION
  SELECT t::regclass FROM treaty_at.names_in(code, treaty_at.write_pattern()) n, treaty_at.tables_named(n.schema, n.name) named,
    unnest((treaty_at.calls_of_write(named, 0)).tables) t
  WHERE NOT names_row AND code ~* $re$\mdo\s+update\M$re$
  UNION
  SELECT named::regclass
  FROM treaty_at.names_in(code, $re$\m(?:from|join|using|update|into)\s+($re$ || treaty_at.typed_name_pattern() || ')') n,
    treaty_at.tables_named(NULL, n.name) named
  WHERE NOT names_row AND n.schema IS NULL
    AND NOT EXISTS (SELECT FROM unnest(path) s, treaty_at.tables_named(s, n.name));
END $$;

-- Fails if a transaction that an old snapshot hides has committed. A key's check sees its rows, and no query can.
CREATE OR REPLACE FUNCTION treaty_at.refuse_hidden_cause(rel regclass) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  seen pg_snapshot := pg_catalog.pg_current_snapshot();
  later bigint := pg_catalog.pg_snapshot_xmax(seen)::text;
BEGIN
  IF NOT (treaty_at.has_old_snapshot() AND treaty_at.is_on('treaty.wait_for_unknown_duplicates')) THEN
    RETURN;
  END IF;
  PERFORM FROM pg_catalog.pg_snapshot_xip(seen) x WHERE pg_catalog.pg_xact_status(x) = 'committed';
  WHILE NOT FOUND AND pg_catalog.pg_xact_status(later::text::xid8) IS DISTINCT FROM 'committed' LOOP
    later := later + 1;
  END LOOP;
  RAISE 'a write has failed, perhaps for a row of % that is newer than this snapshot and undecided; roll back and try'
    ' again, or use READ COMMITTED', rel USING ERRCODE = 'serialization_failure', HINT = treaty_at.retry_hint();
EXCEPTION WHEN invalid_parameter_value THEN
  RETURN; -- no transaction has that number yet
END $$;

-- False if the holder is undecided, and has left these columns of the table alone.
CREATE OR REPLACE FUNCTION treaty_at.may_have_changed(holder text, target regclass, columns name[]) RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
  positions int[] := CASE WHEN columns IS NOT NULL THEN treaty_at.positions_of(target, columns) END;
BEGIN
  RETURN (SELECT bool_or(c.rel = target AND treaty_at.key_text(c.old_image, positions)
                                            IS DISTINCT FROM treaty_at.key_text(c.new_image, positions))
          FROM treaty_at.changes_by(holder) c) IS NOT FALSE;
END $$;

-- Waits for a result of sources_of(), after a statement that was sent at `started`.
CREATE OR REPLACE FUNCTION treaty_at.await_source(rel regclass, columns name[], lookup text, is_duplicate boolean,
                                                  started timestamptz)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  -- A rollback that was about to commit counts too. Only a search for duplicates has waited for that.
  commit_time CONSTANT interval := CASE WHEN is_duplicate THEN interval '0' ELSE '100ms' END;
  tables oid[] := rel::oid || ARRAY(SELECT relid::oid FROM pg_catalog.pg_partition_tree(rel) WHERE level > 0);
  present text := pg_catalog.pg_current_snapshot();
  is_old boolean := treaty_at.has_old_snapshot() AND pg_catalog.now() <= started;
  may_be_hidden boolean := is_duplicate AND is_old;
  has_duplicate boolean;
  plan json;
  fitting jsonb;
BEGIN
  PERFORM pg_catalog.set_config('treaty.seen', treaty_at.snapshot_at(started - commit_time), true);
  IF is_old AND NOT is_duplicate AND columns IS NOT NULL THEN -- a foreign key
    PERFORM treaty_at.refuse_hidden_cause(rel);
  END IF;
  IF NOT may_be_hidden AND treaty_at.contested(tables) = '{}' THEN
    RETURN;
  END IF;
  BEGIN
    IF lookup IS NOT NULL THEN
      EXECUTE 'EXPLAIN (VERBOSE, FORMAT JSON) ' || lookup INTO plan;
    END IF;
    IF lookup IS NOT NULL AND is_duplicate THEN
      -- Under the extension's hook, this query would wait for any holder of the row.
      PERFORM pg_catalog.set_config('treaty.reads', 'undecided', true);
      EXECUTE pg_catalog.format('SELECT EXISTS (%s)', lookup) INTO has_duplicate;
    END IF;
    RAISE no_data_found; -- takes the setting back
  EXCEPTION WHEN no_data_found THEN NULL;
            WHEN data_exception OR syntax_error_or_access_rule_violation THEN plan := NULL;
  END;
  IF has_duplicate THEN -- whatever was rolled back before
    PERFORM pg_catalog.set_config('treaty.seen', present, true);
  ELSIF may_be_hidden AND NOT has_duplicate THEN
    RAISE 'the duplicate in % is newer than this snapshot, and may be undecided; roll back and try again', rel
      USING ERRCODE = 'serialization_failure', HINT = treaty_at.retry_hint();
  ELSIF plan IS NULL AND NOT treaty_at.is_on('treaty.wait_for_unknown_duplicates') THEN
    RETURN;
  ELSIF may_be_hidden THEN
    PERFORM treaty_at.refuse_hidden_cause(rel);
  END IF;
  FOR fitting IN SELECT pg_catalog.jsonb_array_elements(treaty_at.find_fitting(CASE WHEN plan IS NULL
    THEN pg_catalog.jsonb_build_object('tables', tables::text) ELSE treaty_at.entry_of(plan::jsonb) END) -> 'fitting')
  LOOP
    CONTINUE WHEN NOT treaty_at.may_have_changed(fitting ->> 0, (fitting ->> 1)::oid, columns);
    IF plan IS NULL THEN -- a busy table always has another holder to queue for
      PERFORM pg_catalog.set_config('treaty.queue', 'off', true);
    END IF;
    PERFORM treaty_at.await_commit(fitting ->> 0, (fitting ->> 1)::oid, (fitting ->> 2)::bigint);
  END LOOP;
END $$;

-- Waits for the tables of these uses. With the extension, a routine's reads have waited before it got their rows.
CREATE OR REPLACE FUNCTION treaty_at.await_failed_uses(uses jsonb) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  error jsonb := pg_catalog.current_setting('treaty.error');
BEGIN
  -- A routine that has returned by now may have caught an error, and this one may follow from its result.
  IF uses ? 'catches' AND error ->> 'table' IS NULL THEN
    PERFORM treaty_at.await_lost_writes(uses - 'dynamic');
  END IF;
  RETURN CASE WHEN uses IS NOT NULL AND NOT treaty_at.is_hooked()
    THEN treaty_at.await_whole(treaty_at.routine_entry(
      treaty_at.tables_to_await(uses) || treaty_at.scanned_since(uses)
      -- A write by key computes its values before it waits for the row, and such an error does not name that.
      || CASE WHEN error ->> 'table' IS NULL AND error ->> 'state' ~ '^2[23]' THEN treaty_at.used_tables(uses, 'finds') END)) END;
END $$;

-- Does that for the routines that a text names.
CREATE OR REPLACE FUNCTION treaty_at.await_failed_calls(calls text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  RETURN CASE WHEN calls <> '' AND treaty_at.has_routines() THEN treaty_at.await_failed_uses(
    treaty_at.uses_of_plan(pg_catalog.jsonb_build_array(pg_catalog.jsonb_build_object('Call', calls)))) END;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.add_to_error(name text, value text) RETURNS text LANGUAGE sql AS $$
  SELECT pg_catalog.set_config('treaty.error',
    (pg_catalog.current_setting('treaty.error')::jsonb || pg_catalog.jsonb_build_object(name, value))::text, true)
$$;

CREATE OR REPLACE FUNCTION treaty_at.of_xid() RETURNS text LANGUAGE sql STABLE AS $$
  SELECT coalesce(' of ' || nullif(treaty_at.current_xid(), ''), '')
$$;

-- `error` is a JSON object with the error's `state`, `schema`, `table`, `constraint`, `detail` and `context`, with the
-- `statement`, and with `age_ms`, the time since the client has sent that. With its `message`, fail_again() repeats it.
CREATE OR REPLACE FUNCTION treaty_at.after_error(error text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  fields jsonb := error::jsonb || pg_catalog.jsonb_build_object('table', nullif(error::jsonb ->> 'table', ''));
  started timestamptz := pg_catalog.statement_timestamp() - (fields ->> 'age_ms')::float8 * interval '1ms';
BEGIN
  PERFORM pg_catalog.set_config('treaty.error', fields::text, true);
  IF NOT treaty_at.reads_wait() THEN
    PERFORM treaty_at.fail_again();
  END IF;
  PERFORM treaty_at.add_to_error('started', EXTRACT(epoch FROM started)::text);
  BEGIN
    PERFORM treaty_at.await_source(s.rel, s.columns, s.lookup, s.is_duplicate, started)
    FROM treaty_at.sources_of(fields) s;
    PERFORM treaty_at.await_source(rel, NULL, NULL, false, started)
    FROM treaty_at.unplanned_tables(fields, true, pg_catalog.current_schemas(true)) rel;
    PERFORM pg_catalog.set_config('treaty.seen', treaty_at.snapshot_at(started), true);
    PERFORM treaty_at.await_failed_calls(fields ->> 'context'); -- it names the routines that were running
    PERFORM treaty_at.await_failed_calls(pg_catalog.pg_get_constraintdef(c.oid))
    FROM pg_catalog.pg_constraint c JOIN pg_catalog.pg_namespace n ON n.oid = connamespace
    WHERE contype = 'c' AND conname = (fields ->> 'constraint')::name AND nspname = (fields ->> 'schema')::name;
  EXCEPTION
    WHEN transaction_rollback OR object_not_in_prerequisite_state OR invalid_transaction_state THEN RAISE;
    WHEN OTHERS THEN -- with its own class, this would let the statement's error stand
      RAISE 'a statement% has failed with %, and it is unknown whether an undecided row has caused that, because'
        ' the check has failed too: %; roll back', treaty_at.of_xid(), fields ->> 'state', SQLERRM
        USING ERRCODE = 'object_not_in_prerequisite_state';
  END;
END $$;

-- What before_read() does after an error.
CREATE OR REPLACE FUNCTION treaty_at.await_failed_plan(plan jsonb) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF plan IS NOT NULL THEN
    PERFORM treaty_at.await_whole(treaty_at.entry_of(plan));
    PERFORM treaty_at.await_failed_uses(treaty_at.uses_of_plan(plan)) WHERE treaty_at.may_have_uses(plan::text);
  END IF;
  IF plan -> 0 ? 'Plan' THEN
    PERFORM treaty_at.add_to_error('is_planned', '');
    -- A join may need rows that the local transaction had written, and has now lost.
    PERFORM treaty_at.add_to_error('is_row_shown', '')
    WHERE NOT plan @? 'strict $.** ? (@."Conflict Resolution" == "UPDATE")' AND pg_catalog.jsonb_array_length(
      pg_catalog.jsonb_path_query_array(plan, 'strict $.** ? (exists (@."Relation Name"))')) <= 2;
  END IF;
  RETURN false;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.fail_again() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  e jsonb := nullif(pg_catalog.current_setting('treaty.error', true), '');
BEGIN
  IF e ? 'started' AND NOT e ? 'is_planned' THEN
    PERFORM treaty_at.await_failed_calls(e ->> 'statement');
    PERFORM treaty_at.await_source(rel, NULL, NULL, false, pg_catalog.to_timestamp((e ->> 'started')::float8))
    FROM treaty_at.unplanned_tables(e, false, pg_catalog.current_schemas(true)) rel;
  END IF;
  IF e ? 'started' AND e ->> 'context' <> '' THEN
    PERFORM treaty_at.await_source(rel, NULL, NULL, false, pg_catalog.to_timestamp((e ->> 'started')::float8))
    FROM treaty_at.failed_routine_tables(e ->> 'context', e ? 'is_row_shown') rel;
  END IF;
  IF e ->> 'message' IS NOT NULL AND e ->> 'detail' IS NOT NULL THEN
    RAISE USING ERRCODE = e ->> 'state', MESSAGE = e ->> 'message', DETAIL = e ->> 'detail';
  ELSIF e ->> 'message' IS NOT NULL THEN
    RAISE USING ERRCODE = e ->> 'state', MESSAGE = e ->> 'message';
  END IF;
  RAISE 'the previous error% stands, so its local transaction stays aborted', treaty_at.of_xid();
END $$;
