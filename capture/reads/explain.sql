-- Gets a statement's plan without leaving its values in pg_stat_statements.
--
-- That view keeps the text of an EXPLAIN whole up to PostgreSQL 15, and the arguments of an EXPLAIN EXECUTE
-- in every release, with track = all even inside a function. It replaces the constants of a PREPARE, and
-- ignores a plain EXECUTE. So only those two commands ever get a value.
--
--   treaty.arguments  the values of the statement that is being explained

-- Replaces a prepared statement that an error has left.
CREATE OR REPLACE FUNCTION treaty_at.prepare_anew(name text, definition text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  EXECUTE 'PREPARE ' || name || ' ' || definition;
  RETURN true;
EXCEPTION WHEN duplicate_prepared_statement THEN
  EXECUTE 'DEALLOCATE ' || name;
  EXECUTE 'PREPARE ' || name || ' ' || definition;
  RETURN true;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.prepared_types(prepared text) RETURNS oid[] LANGUAGE plpgsql AS $$
BEGIN
  RETURN (SELECT parameter_types FROM pg_catalog.pg_prepared_statements WHERE name = prepared::pg_catalog.name);
END $$;

-- What follows the name in a PREPARE: "(integer, pg_catalog.unknown) AS ". A type of 0 is inferred.
CREATE OR REPLACE FUNCTION treaty_at.signature_sql(declared oid[]) RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
  names text[];
BEGIN
  FOR n IN 1..pg_catalog.cardinality(declared) LOOP
    names[n] := CASE declared[n] WHEN 0 THEN 'pg_catalog.unknown' ELSE pg_catalog.format_type(declared[n], -1) END;
  END LOOP;
  RETURN pg_catalog.concat('(' || pg_catalog.array_to_string(names, ', ') || ') ', 'AS ');
END $$;

-- The plan of a prepared statement for these values. Each one's text is read as its parameter's type.
CREATE OR REPLACE FUNCTION treaty_at.explain_prepared(prepared text, texts text[]) RETURNS text
LANGUAGE plpgsql SET plan_cache_mode = force_custom_plan AS $$
DECLARE
  types oid[];
  arguments text[];
  plan text;
  ignored text;
BEGIN
  IF texts <> '{}' THEN
    types := treaty_at.prepared_types(prepared);
    ignored := pg_catalog.set_config('treaty.arguments', texts::text, true);
    FOR n IN 1..pg_catalog.cardinality(texts) LOOP
      arguments[n] := pg_catalog.format('(pg_catalog.current_setting(''treaty.arguments'')::pg_catalog.text[])[%s]::%s',
                                        n, pg_catalog.format_type(types[n], -1));
    END LOOP;
  END IF;
  EXECUTE pg_catalog.format('EXPLAIN (VERBOSE, FORMAT JSON) EXECUTE %I%s', prepared,
                            '(' || pg_catalog.array_to_string(arguments, ', ') || ')') INTO plan;
  RETURN plan;
END $$;

-- The values of an EXECUTE's arguments, "(…)" or '', as texts.
CREATE OR REPLACE FUNCTION treaty_at.evaluate_arguments(prepared text, arguments text) RETURNS text[]
LANGUAGE plpgsql SET extra_float_digits = 3 AS $$
DECLARE
  types oid[] := treaty_at.prepared_types(prepared);
  texts text[] := '{}';
  ignored boolean;
BEGIN
  IF types <> '{}' THEN
    FOR n IN 1..pg_catalog.cardinality(types) LOOP
      texts[n] := pg_catalog.format('CASE WHEN pg_catalog.num_nulls($%s) = 0 THEN pg_catalog.concat($%1$s) END', n);
    END LOOP;
    ignored := treaty_at.prepare_anew('treaty_at_arguments',
      treaty_at.signature_sql(types) || 'SELECT ARRAY[' || pg_catalog.array_to_string(texts, ', ') || ']');
    EXECUTE 'EXECUTE treaty_at_arguments' || arguments INTO texts;
    DEALLOCATE treaty_at_arguments;
  END IF;
  RETURN texts;
END $$;

-- Prepares a client's text as treaty_at_plan, and returns NULL. For an EXECUTE, it returns the name of that
-- statement and its arguments instead. A DECLARE has the plan of its query.
CREATE OR REPLACE FUNCTION treaty_at.prepare_text(statement text, declared oid[]) RETURNS text[]
LANGUAGE plpgsql AS $$
DECLARE
  blank CONSTANT text := $re$(?:\s|--[^\n]*\n|/[*](?:[^*]|[*]+[^*/])*[*]+/)$re$;
  name CONSTANT text := $re$("(?:[^"]|"")+"|[^\s"(;/-]+)$re$;
  is_plain boolean := pg_catalog.lower(pg_catalog.left(statement, 6) COLLATE "C") IN ('select', 'update', 'delete', 'insert');
  parser refcursor;
  ignored boolean;
BEGIN
  -- EXECUTE would run a second statement. A cursor refuses one, and runs nothing before its first fetch.
  IF pg_catalog.strpos(pg_catalog.rtrim(statement, E'; \t\r\n'), ';') > 0 THEN
    OPEN parser FOR EXECUTE 'EXPLAIN ' || pg_catalog.regexp_replace(statement COLLATE "C", $re$(?<![\w$])[$]\d+$re$, 'NULL', 'g');
    CLOSE parser;
  END IF;
  IF NOT is_plain THEN
    IF statement COLLATE "C" ~* ('^' || blank || $re$*execute\M$re$) THEN
      RETURN pg_catalog.regexp_match(statement COLLATE "C", '^' || blank || '*execute' || blank || '*' || name || '(.*)', 'i');
    END IF;
    statement := pg_catalog.regexp_replace(statement COLLATE "C", '^' || blank || '*declare' || blank || '*' || name
      || $re$(?:\s+(?:binary|asensitive|insensitive|no|scroll))*\s+cursor\s+(?:with(?:out)?\s+hold\s+)?for\M$re$, '', 'i');
  END IF;
  ignored := treaty_at.prepare_anew('treaty_at_plan', treaty_at.signature_sql(declared) || statement);
  RETURN NULL;
END $$;

-- The types of a text's parameters, as a JSON array, or NULL. Some drivers need them to render the values.
CREATE OR REPLACE FUNCTION treaty_at.parameter_types(statement text, declared oid[] DEFAULT '{}') RETURNS text
LANGUAGE plpgsql SET client_min_messages = error AS $$
DECLARE
  types bigint[];
BEGIN
  IF treaty_at.prepare_text(statement, declared) IS NULL THEN
    types := treaty_at.prepared_types('treaty_at_plan');
    DEALLOCATE treaty_at_plan;
  END IF;
  RETURN pg_catalog.to_json(types);
EXCEPTION
  WHEN transaction_rollback OR lock_not_available THEN RAISE '%', SQLERRM USING ERRCODE = SQLSTATE;
  WHEN OTHERS THEN RETURN NULL;
END $$;

-- Takes the place of the client's EXPLAIN for a text with literals. `texts` and `declared` describe its
-- parameters, as for a compiled probe. After NULL the client sends that EXPLAIN after all, so that the
-- application gets its statement's own error; the view keeps no statement that fails.
CREATE OR REPLACE FUNCTION treaty_at.explain(statement text, texts text[] DEFAULT '{}', declared oid[] DEFAULT '{}')
RETURNS text LANGUAGE plpgsql SET client_min_messages = error AS $$
DECLARE
  call text[];
  plan text;
BEGIN
  call := treaty_at.prepare_text(statement, declared);
  IF call IS NULL THEN
    plan := treaty_at.explain_prepared('treaty_at_plan', texts);
    DEALLOCATE treaty_at_plan;
  ELSIF texts = '{}' THEN
    call[1] := (pg_catalog.parse_ident(call[1]))[1];
    plan := treaty_at.explain_prepared(call[1], treaty_at.evaluate_arguments(call[1], call[2]));
  END IF;
  RETURN plan;
EXCEPTION
  WHEN transaction_rollback OR lock_not_available THEN RAISE '%', SQLERRM USING ERRCODE = SQLSTATE;
  WHEN OTHERS THEN RETURN NULL;
END $$;

-- A text that reads back as the same value, whatever the session's settings.
CREATE OR REPLACE FUNCTION treaty_at.exact_text(value anyelement) RETURNS text
LANGUAGE plpgsql STABLE SET extra_float_digits = 3 SET DateStyle = ISO AS $$
BEGIN
  RETURN CASE WHEN pg_catalog.num_nulls(value) = 0 THEN pg_catalog.concat(value) END;
END $$;

-- A query that takes the text's own parameters and calls explain(), for a client that cannot render them.
-- NULL as for explain(). The text is in hex, so that no driver finds a placeholder in it.
CREATE OR REPLACE FUNCTION treaty_at.plan_query(statement text, declared oid[] DEFAULT '{}') RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  types oid[] := pg_catalog.translate(treaty_at.parameter_types(statement, declared), '[]', '{}');
  texts text[] := '{}';
BEGIN
  IF types IS NULL THEN
    RETURN NULL;
  END IF;
  FOR n IN 1..pg_catalog.cardinality(types) LOOP
    texts[n] := pg_catalog.format('treaty_at.exact_text(CAST($%s AS %s))', n, pg_catalog.format_type(types[n], -1));
  END LOOP;
  RETURN pg_catalog.format(
    $sql$SELECT treaty_at.explain(pg_catalog.convert_from(pg_catalog.decode(%L, 'hex'), 'UTF8'), ARRAY[%s]::pg_catalog.text[], %L)$sql$,
    pg_catalog.encode(pg_catalog.convert_to(statement, 'UTF8'), 'hex'), pg_catalog.array_to_string(texts, ', '), types);
END $$;

-- explain() and before_read() in one call. NULL as for the first.
CREATE OR REPLACE FUNCTION treaty_at.before_statement(statement text, texts text[] DEFAULT '{}',
                                                      declared oid[] DEFAULT '{}')
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  plan text := treaty_at.explain(statement, texts, declared);
BEGIN
  RETURN CASE WHEN plan IS NOT NULL THEN treaty_at.before_read(plan) END;
END $$;
