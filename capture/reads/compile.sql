-- Compiles a text's probe, so that probe_sql() runs once for a pool, and the planner once for a
-- session. reads/compiled.sql runs the result, and clients/README.md has the client's steps.

-- Changes with each DDL, and is NULL from a DDL to an agent's next round. It is the time of the first
-- round that has found the present schema, in microseconds.
CREATE OR REPLACE FUNCTION treaty_at.epoch() RETURNS bigint
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET jit = off AS $$
BEGIN
  RETURN (SELECT f.epoch FROM treaty_at.current_floor() f
          WHERE f.writer = (SELECT u.writer FROM treaty_at.newest_list() u));
END $$;

-- The session's part in what a text, its constants and an image mean.
CREATE OR REPLACE FUNCTION treaty_at.surroundings() RETURNS text LANGUAGE sql STABLE AS $$
  SELECT pg_catalog.concat_ws(' ', pg_catalog.current_schemas(true), current_user,
    pg_catalog.current_setting('transaction_isolation'), pg_catalog.current_setting('TimeZone'),
    pg_catalog.current_setting('DateStyle'), pg_catalog.current_setting('IntervalStyle'),
    pg_catalog.current_setting('extra_float_digits'), pg_catalog.current_setting('array_nulls'),
    pg_catalog.current_setting('standard_conforming_strings'),
    treaty_at.reads_setting(),
    nullif(pg_catalog.current_setting('treaty.compiled_probes', true), ''))
$$;

-- How many prepared probes a session keeps. A value that is no number, such as off, means none.
CREATE OR REPLACE FUNCTION treaty_at.compiled_probes_max() RETURNS int LANGUAGE plpgsql STABLE AS $$
DECLARE
  wanted text := coalesce(pg_catalog.current_setting('treaty.compiled_probes', true), '');
BEGIN
  RETURN CASE WHEN wanted IN ('', 'on') THEN 100 WHEN wanted ~ '^[0-9]{1,6}$' THEN wanted::int ELSE 0 END;
END $$;

-- The arguments of an EXECUTE: ('1', NULL), or nothing.
CREATE OR REPLACE FUNCTION treaty_at.arguments_sql(texts text[]) RETURNS text LANGUAGE sql STABLE AS $$
  SELECT CASE WHEN pg_catalog.cardinality(texts) > 0 THEN pg_catalog.format(
    '(%L' || pg_catalog.repeat(', %L', pg_catalog.cardinality(texts) - 1) || ')', VARIADIC texts) ELSE '' END
$$;

-- The plan of "(types) AS text" for these arguments or for NULLs, and the types of all parameters.
CREATE OR REPLACE FUNCTION treaty_at.plan_of(statement text, arguments text, OUT plan jsonb,
                                             OUT types oid[])
LANGUAGE plpgsql SET jit = off SET client_min_messages = error AS $$
BEGIN
  PERFORM treaty_at.prepare_anew('treaty_at_plan', statement);
  types := treaty_at.prepared_types('treaty_at_plan');
  IF arguments IS NULL THEN
    EXECUTE 'EXPLAIN (VERBOSE, FORMAT JSON) EXECUTE treaty_at_plan'
      || treaty_at.arguments_sql(pg_catalog.array_fill(NULL::text, ARRAY[pg_catalog.cardinality(types)]))
    INTO plan;
  ELSE
    plan := treaty_at.explain_prepared('treaty_at_plan', treaty_at.evaluate_arguments('treaty_at_plan', arguments));
  END IF;
  DEALLOCATE treaty_at_plan;
END $$;

-- Lets read_condition() take each parameter of a generic plan for a constant, and also their casts and
-- arrays: ($1)::text becomes 'treaty#($1)::character varying'::text. NULL if something else looks like a
-- parameter: a quoted $, or before PostgreSQL 17 a subplan's result. It has the caller's search_path,
-- under which the names of types must be read back.
CREATE OR REPLACE FUNCTION treaty_at.disguise_parameters(plan jsonb, types text[]) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
  name CONSTANT text := E'(?:[a-z_][a-z0-9_]*|\\\\"[^"''\\\\]*\\\\")'; -- JSON escapes its quotes
  type CONSTANT text := name || '(?:[.]' || name || ')?(?: varying| precision)?(?:[(][0-9,]+[)])?'
                        '(?: with(?:out)? time zone)?(?:[[][]])?';
  -- Until the end, the characters 1 and 2 stand for the quotes. JSON has neither.
  typed CONSTANT text := E'\x01([^\x02]*)\x02::(' || type || ')';
  result text COLLATE "C" := plan;
  previous text COLLATE "C";
  list text[];
BEGIN
  IF result ~ 'returns [$0,]*[1-9]|treaty#' OR pg_catalog.concat(types) ~ '[$'']' OR EXISTS (
       SELECT FROM pg_catalog.jsonb_path_query(plan, 'strict $.** ? (@ like_regex "[$]")') e,
         pg_catalog.regexp_matches(e #>> '{}', $re$'[^']*'|"[^"]*"|\w[$]$re$, 'g') m
       WHERE m[1] LIKE '%$%') THEN
    RETURN NULL;
  END IF;
  result := pg_catalog.regexp_replace(result, '[$][1-9][0-9]*', E'\x01\\&\x02', 'g');
  FOR n IN 1..pg_catalog.cardinality(types) LOOP
    result := pg_catalog.replace(result, '$' || n || E'\x02', '$' || n || E'\x02::'
      || pg_catalog.left(pg_catalog.substr(pg_catalog.to_json(types[n])::text, 2), -1));
  END LOOP;
  WHILE result IS DISTINCT FROM previous LOOP
    previous := result;
    result := pg_catalog.regexp_replace(result, '([[( ])[(]' || typed || '[)]::',
                                        E'\\1\x01(\\2)::\\3\x02::', 'g');
    FOR list IN SELECT pg_catalog.regexp_matches(
      result, '(ARRAY[[]' || typed || E'(?:, \x01[^\x02]*\x02::' || type || ')*[]])', 'g')
    LOOP
      result := pg_catalog.replace(result, list[1],
        E'\x01' || pg_catalog.translate(list[1], E'\x01\x02', '()') || E'\x02::' || list[3] || '[]');
    END LOOP;
  END LOOP;
  RETURN pg_catalog.replace(pg_catalog.replace(result, E'\x01', $q$'treaty#$q$), E'\x02', $q$'$q$);
END $$;

-- Whether a disguised plan only compares and counts. It then has no effect, and no row can make it fail.
CREATE OR REPLACE FUNCTION treaty_at.only_compares(plan jsonb) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  harmless CONSTANT text := $re$(?:'[^']*')+(?:::)?|[)]::text|\mcount[(][*]?|\mnow[(]|[[][]]|"[^"]*"$re$;
BEGIN
  RETURN jsonb_path_query_array(plan, 'strict $.** ? (exists (@."Node Type"))."Node Type"') <@ '[
      "Seq Scan", "Index Scan", "Index Only Scan", "Bitmap Heap Scan", "Bitmap Index Scan", "BitmapAnd",
      "BitmapOr", "Nested Loop", "Hash Join", "Merge Join", "Hash", "Sort", "Incremental Sort", "Limit",
      "Materialize", "Memoize", "Aggregate", "Group", "Unique", "Result", "Append", "Merge Append",
      "Subquery Scan", "Gather", "Gather Merge"]'
    AND NOT plan @? 'strict $.** ? (exists (@."Subplan Name"))'
    AND NOT EXISTS (
      SELECT FROM jsonb_path_query(plan, 'strict $.** ? (@.type() == "string")') e
      WHERE regexp_replace(e #>> '{}', harmless, 'x', 'g') COLLATE "C" ~ $re$[^\w .,()<>=]|\w[(]$re$);
END $$;

-- Whether a word of the text names a table with partitions or children, or a view on one. It reads only
-- the catalog, so it locks none of them. A column with such a name counts too, which costs only the probe.
CREATE OR REPLACE FUNCTION treaty_at.names_parent_table(statement text) RETURNS boolean
LANGUAGE plpgsql STABLE SET enable_seqscan = off SET jit = off AS $$
DECLARE
  words name[] := ARRAY(
    SELECT pg_catalog.lower(m[1])
    FROM pg_catalog.regexp_matches(statement COLLATE "C", '(?:[[:alnum:]_$]|[^[:ascii:]])+', 'g') m
    UNION
    SELECT pg_catalog.replace(m[1], '""', '"')
    FROM pg_catalog.regexp_matches(statement COLLATE "C", '"((?:[^"]|"")+)"', 'g') m);
BEGIN
  RETURN EXISTS (
    WITH RECURSIVE reached (rel) AS (
      SELECT c.oid FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
      WHERE c.relname = ANY (words) AND c.relkind IN ('r', 'p', 'f', 'v')
        AND (n.nspname = ANY (words) OR pg_catalog.pg_table_is_visible(c.oid))
      UNION
      SELECT c.oid FROM reached
      JOIN pg_catalog.pg_rewrite r ON r.ev_class = rel
      JOIN pg_catalog.pg_depend d ON d.classid = r.tableoid AND d.objid = r.oid
      JOIN pg_catalog.pg_class c ON c.tableoid = d.refclassid AND c.oid = d.refobjid
      WHERE c.relkind IN ('r', 'p', 'f', 'v'))
    SELECT FROM reached JOIN pg_catalog.pg_inherits ON inhparent = rel);
END $$;

-- Turns a probe's constants into further parameters, and lists them for its EXECUTE. pg_stat_statements stores
-- the whole text of a prepared statement whose entry it has dropped. An oid, a type's length and an OFFSET stay.
CREATE OR REPLACE FUNCTION treaty_at.lift_constants(INOUT query text, parameters int, OUT constants text)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  kept CONSTANT text := $re$"[^"]*"|OFFSET 0|\d+::pg_catalog[.]oid|(?:\w+_images|numeric|varying|character|bit|time(?:stamp)?|interval)[(][\d,]+|[\w$]+$re$;
  token text[];
  lifted text := '';
BEGIN
  FOR token IN SELECT pg_catalog.regexp_matches(query COLLATE "C",
    $re$(E?(?:'[^']*')+)|(\d+(?:[.]\d+)?)|($re$ || kept || '|.)', 'g')
  LOOP
    IF token[3] IS NULL THEN
      parameters := parameters + 1;
      constants := pg_catalog.concat_ws(', ', constants, token[1], token[2]);
    END IF;
    lifted := lifted || coalesce(token[3], '$' || parameters || CASE WHEN token[2] IS NULL THEN ''
      WHEN token[2] LIKE '%.%' THEN '::numeric' WHEN token[2]::numeric < 2 ^ 31 THEN '::integer' ELSE '::bigint' END);
  END LOOP;
  query := lifted;
END $$;

-- A text's compiled probe, as a JSON object, or NULL if the client must use the four steps for now.
-- `declared` has the types that the driver gives the parameters, or 0. A client reads only these members:
--   types      the oids of the parameters' types
--   plain      whether after_text() alone will do
--   gate       for a plain read or a write: null, or a text that takes the place of this one and its probes (reads/gate.sql)
--   read_gate  the same for any other read
--   by_key     whether it writes at most one row, whose lock then guards it
--
-- A generic plan locks tables that the statement's own plan prunes, above all partitions and children.
-- So a text that names their parent is not planned. An inlined function can hide that name; therefore
-- no lock is waited for, none is kept, and a plan that scans a partition or a child gets no probe.
CREATE OR REPLACE FUNCTION treaty_at.compile_text(statement text, declared oid[] DEFAULT '{}')
RETURNS text LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off SET lock_timeout = '1ms'
SET enable_partition_pruning = off SET constraint_exclusion = off SET row_security = off AS $$
DECLARE
  scans_max CONSTANT int := 16;
  parameters_max CONSTANT int := 100;
  epoch bigint;
  plan jsonb;
  types oid[];
  names text[];
  tables oid[];
  query text;
  constants text;
  own_text text;
  by_key boolean;
  probe jsonb;
BEGIN
  epoch := treaty_at.epoch();
  statement := pg_catalog.rtrim(statement, E'; \t\r\n');
  -- A transaction that is older than the epoch may still see the old schema. A temporary table can
  -- hide another without a new epoch. The parser turns 'today' into a constant.
  IF (epoch < pg_catalog.date_part('epoch', pg_catalog.now()) * 1e6) IS NOT TRUE
     OR pg_catalog.pg_my_temp_schema() <> 0 OR treaty_at.compiled_probes_max() = 0
     OR statement ~* $re$;|\m(now(?![(])|today|tomorrow|yesterday)\M$re$
     OR treaty_at.has_old_snapshot() OR NOT treaty_at.reads_wait() THEN
    RETURN NULL;
  ELSIF treaty_at.names_parent_table(statement) THEN
    RETURN NULL;
  END IF;
  own_text := statement;
  statement := treaty_at.signature_sql(declared) || statement;
  SELECT * INTO plan, types FROM treaty_at.plan_of(statement, NULL);
  tables := treaty_at.tables_of(plan);
  IF pg_catalog.jsonb_array_length(plan) > 1 OR pg_catalog.cardinality(types) > parameters_max
     OR pg_catalog.cardinality(tables) > scans_max
     OR EXISTS (SELECT FROM pg_catalog.pg_inherits WHERE inhrelid = ANY (tables)) THEN
    RAISE 'it has several plans, too many scans or parameters, or a partition or child';
  END IF;

  by_key := treaty_at.writes_by_key(plan);
  names := ARRAY(SELECT pg_catalog.format_type(t, -1) FROM pg_catalog.unnest(types) t);
  plan := treaty_at.disguise_parameters(plan, names);
  query := CASE WHEN tables = '{}' THEN 'SELECT WHERE false' ELSE pg_catalog.regexp_replace(
    treaty_at.probe_sql(plan, tables), $re$'treaty#([^']*)'$re$, E'(\\1)', 'g') END;
  IF plan IS NULL OR query IS NULL THEN
    RAISE 'its conditions cannot be tested';
  END IF;
  IF statement COLLATE "C" ~ $re$'|[$]\D|(?<![\w$])\d$re$ THEN
    SELECT * INTO query, constants FROM treaty_at.lift_constants(query, pg_catalog.cardinality(types));
  END IF;
  query := pg_catalog.format('%s AS SELECT CASE WHEN treaty_at.epoch() = %s THEN NOT EXISTS (%s) END',
    '(' || nullif(pg_catalog.array_to_string(names, ', '), '') || ')', epoch, query);
  probe := pg_catalog.jsonb_build_object(
    'types', types::bigint[], 'plain', treaty_at.only_compares(plan) AND statement !~* E'\\minto\\M',
    'name', 'treaty_at_probe_'
      || pg_catalog.left(pg_catalog.encode(pg_catalog.sha256(pg_catalog.textsend(query || types::text)), 'hex'), 32),
    'query', query, 'constants', constants, 'statement', statement, 'surroundings', treaty_at.surroundings(),
    'epoch', epoch, 'by_key', by_key, 'searches', treaty_at.compile_lock_searches(plan, names),
    'uses', CASE WHEN treaty_at.may_have_uses(plan::text) THEN treaty_at.uses_of_plan(plan) END);
  probe := probe || pg_catalog.jsonb_build_object(
    CASE WHEN probe -> 'plain' = 'true' OR plan #>> '{0,Plan,Node Type}' = 'ModifyTable' THEN 'gate' ELSE 'read_gate' END,
    treaty_at.gated_text(own_text, declared, plan, probe));
  RAISE 'compiled'; -- only a rollback releases the plan's locks
EXCEPTION WHEN OTHERS THEN
  -- Also a busy table, row-level security, or the statement's own error, which the four steps report.
  IF probe IS NULL THEN
    RAISE DEBUG 'the statement gets no compiled probe: %', SQLERRM;
  END IF;
  RETURN probe;
END $$;
