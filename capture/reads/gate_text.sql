-- Writes a text with its gate (reads/gate.sql), from the disguised plan of compile_text().
--
-- The result must stay valid after any DDL that leaves the text valid. So it names no type of a parameter, and
-- no table or column that the text does not name.

-- A member of read_condition()'s `keys` as one value, or with `is_list` as an array.
CREATE OR REPLACE FUNCTION treaty_at.key_operand(query text, OUT operand text, OUT is_list boolean)
LANGUAGE sql IMMUTABLE AS $$
  SELECT pg_catalog.substr(query, CASE WHEN is_list THEN 25 ELSE 8 END), is_list
  FROM pg_catalog.starts_with(query, 'SELECT pg_catalog.unnest(') is_list
$$;

-- The term for a scan whose rows have one of the `texts`, an array, in a column.
CREATE OR REPLACE FUNCTION treaty_at.column_term_sql(rel regclass, name name, texts text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
  slot int := array_position(treaty_at.tagged_columns(rel), name);
BEGIN
  RETURN CASE WHEN slot IS NULL THEN format('treaty_at.fields_are_clear(%s, %s)', rel::oid, texts)
    ELSE format('treaty_at.tags_are_clear(%s, %L, %s, %s)', rel::oid, treaty_at.layout_of(rel), slot, texts) END;
END $$;

-- The term for a scan whose partner has constants in an indexed column, or NULL. The partner has its own term, so its
-- rows are the same with and without undecided changes. `names` maps tables' oids to their names in the text.
CREATE OR REPLACE FUNCTION treaty_at.partner_term_sql(scan jsonb, scans jsonb, names jsonb) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
  rel regclass := (scan ->> 'rel')::oid;
  anchor jsonb := treaty_at.read_scan(scan ->> 'partner', scans);
  parts text[];
  own record;
  other record;
  source text;
BEGIN
  PERFORM FROM pg_index i JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
  WHERE i.indrelid = (anchor ->> 'rel')::oid AND i.indisvalid AND i.indpred IS NULL AND anchor -> 'keys' ? a.attname;
  IF NOT (FOUND AND names ? (anchor ->> 'rel')) THEN
    RETURN NULL;
  END IF;
  -- Only these conditions mean the same under all settings.
  SELECT format(' FROM ONLY %s treaty_p WHERE %s LIMIT 101)', names ->> (anchor ->> 'rel'), string_agg(
           format('treaty_p.%I = %s%s', key, CASE WHEN o.is_list THEN 'ANY ' END, o.operand), ' AND '))
  INTO source FROM jsonb_each_text(anchor -> 'keys'), treaty_at.key_operand(value) o;
  FOR parts IN SELECT treaty_at.split_bracket(t ->> 'test') FROM jsonb_array_elements(scan -> 'ties') t
               WHERE t -> 'alias' = scan -> 'partner' LOOP
    IF cardinality(parts) = 1 THEN -- a text's test has another bracket
      parts := treaty_at.split_bracket(parts[1]);
    END IF;
    CONTINUE WHEN cardinality(parts) <> 3 OR parts[2] <> '=';
    own := treaty_at.column_of(parts[1], scans);
    other := treaty_at.column_of(parts[3], scans);
    IF own.alias <> scan ->> 'alias' THEN
      other := own;
      own := treaty_at.column_of(parts[3], scans);
    END IF;
    -- Equal values of these types have the same text.
    CONTINUE WHEN (ARRAY[own.type, other.type] <@ '{int2,int4,int8}' OR ARRAY[own.type, other.type] <@ '{uuid}'
                   OR ARRAY[own.type, other.type] <@ '{text,varchar}') IS NOT TRUE;
    IF treaty_at.key_columns(rel) = ARRAY[own.name] THEN
      RETURN format('treaty_at.keys_are_clear(%s, ARRAY(SELECT pg_catalog.format(''%%s'', ROW(treaty_p.%I))%s)',
                    rel::oid, other.name, source);
    END IF;
    RETURN treaty_at.column_term_sql(rel, own.name,
                                     format('ARRAY(SELECT treaty_p.%I::pg_catalog.text%s', other.name, source));
  END LOOP;
  RETURN NULL;
END $$;

-- The terms of a plan's scans, or NULL.
CREATE OR REPLACE FUNCTION treaty_at.terms_sql(plan jsonb, names jsonb) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  tables oid[] := treaty_at.tables_of(plan);
  scans jsonb := treaty_at.scans_in(plan);
  scan jsonb;
  rel regclass;
  key text;
  term text;
  terms text[];
BEGIN
  FOR scan IN SELECT treaty_at.narrow_scans(scans, tables) LOOP
    rel := (scan ->> 'rel')::oid;
    IF NOT treaty_at.may_read(rel) THEN
      RETURN NULL;
    END IF;
    SELECT CASE WHEN bool_and(o.is_list IS FALSE) THEN string_agg(o.operand, ', ' ORDER BY n) END INTO key
    FROM unnest(treaty_at.key_columns(rel)) WITH ORDINALITY k (c, n), treaty_at.key_operand(scan -> 'keys' ->> c) o;
    term := CASE WHEN key IS NOT NULL
      THEN format('treaty_at.key_is_clear(%s, pg_catalog.format(''%%s'', ROW(%s)))', rel::oid, key)
      ELSE 'treaty_at.keys_are_clear(' || rel::oid || ', ' || treaty_at.keys_sql(rel, scan -> 'keys') || ')' END;
    IF term IS NULL THEN -- any one of these will do, and a tagged column is the cheapest
      SELECT '(' || string_agg(one, ' OR ' ORDER BY rank) || ')' INTO term FROM (
        SELECT treaty_at.column_term_sql(rel, a.attname, format(
                 CASE WHEN o.is_list THEN '%s::pg_catalog.text[]' ELSE 'ARRAY[(%s)::pg_catalog.text]' END, o.operand)),
               coalesce(array_position(treaty_at.tagged_columns(rel), a.attname), 5)
        FROM pg_attribute a, treaty_at.key_operand(scan -> 'keys' ->> a.attname) o
        WHERE a.attrelid = rel AND scan -> 'keys' ? a.attname
        UNION ALL
        SELECT treaty_at.partner_term_sql(scan, scans, names), 4 WHERE scan ->> 'partner' IS NOT NULL) t (one, rank);
    END IF;
    terms := terms || coalesce(term, format('treaty_at.fields_are_clear(%s, NULL)', rel::oid));
  END LOOP;
  RETURN CASE WHEN cardinality(terms) = cardinality(tables) THEN array_to_string(terms, ' AND ') END;
END $$;

-- An UPDATE or DELETE with a further condition, or NULL if its words are hard to tell apart.
CREATE OR REPLACE FUNCTION treaty_at.add_condition(statement text, condition text) RETURNS text
LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  parts text[] := '{"", NULL, NULL}'; -- up to WHERE, the text's own condition, and from RETURNING on
  part int := 1;
  depth int := 0;
  token text;
  previous text := '';
BEGIN
  IF statement COLLATE "C" ~ $re$\\|[$]\D$re$ THEN
    RETURN NULL;
  END IF;
  FOR token IN SELECT (regexp_matches(statement COLLATE "C",
    $re$--[^\n\r]*|/[*](?:[^*]|[*]+[^*/])*[*]+/|'[^']*'|"[^"]*"|(?:[\w$]|[^[:ascii:]])+|\s+|.$re$, 'g'))[1]
  LOOP
    depth := depth + CASE token WHEN '(' THEN 1 WHEN ')' THEN -1 ELSE 0 END;
    IF token LIKE '/*%/*%' THEN
      RETURN NULL;
    ELSIF part < 3 AND depth = 0 AND previous <> '.' AND lower(token COLLATE "C") IN ('where', 'returning') THEN
      part := CASE lower(token COLLATE "C") WHEN 'where' THEN 2 ELSE 3 END;
      token := CASE part WHEN 2 THEN '' ELSE token END;
    END IF;
    parts[part] := concat(parts[part], token);
    previous := CASE WHEN token ~ '^(\s|--|/[*])' THEN previous ELSE token END;
  END LOOP;
  RETURN concat(parts[1], E'\nWHERE ', '(' || parts[2] || E'\n) AND ', condition, ' ' || parts[3]);
END $$;

-- The table that a text updates or deletes from, if a run without rows has no effect. Otherwise NULL.
CREATE OR REPLACE FUNCTION treaty_at.quiet_target(code text, plan jsonb) RETURNS oid LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
    SELECT c.oid FROM pg_catalog.pg_class c
    WHERE c.oid = pg_catalog.to_regclass(substring(code COLLATE "C", $re$(?i)^\s*$re$ || treaty_at.write_pattern()))
      AND c.relkind = 'r' AND NOT c.relhasrules AND plan #>> '{0,Plan,Operation}' IN ('Update', 'Delete')
      AND NOT plan @? 'strict $.** ? (exists (@."Subplan Name") || @."Node Type" == "LockRows")'
      AND NOT EXISTS (SELECT FROM pg_catalog.pg_trigger g JOIN pg_catalog.pg_proc p ON p.oid = g.tgfoid
                      WHERE g.tgrelid = c.oid AND g.tgtype & 1 = 0 -- FOR EACH STATEMENT
                        AND p.pronamespace <> 'treaty_at'::pg_catalog.regnamespace));
END $$;

-- The text with its gate, or NULL. `probe` is the rest of compile_text()'s result. It has the caller's search_path.
-- A SELECT INTO cannot be a subquery, and so fails the PREPARE.
CREATE OR REPLACE FUNCTION treaty_at.gated_text(statement text, declared oid[], plan jsonb, probe jsonb) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  meaning text := pg_catalog.format('%s, %L', probe -> 'epoch', pg_catalog.current_schemas(true));
  code text := treaty_at.without_strings(statement);
  target oid := treaty_at.quiet_target(code, plan);
  names jsonb;
  terms text;
  gated text;
BEGIN
  -- A planner's hint counts only at the start of its text.
  IF probe -> 'uses' <> 'null' OR statement LIKE '%/*+%'
     OR target IS NULL AND plan @? 'strict $.** ? (@."Node Type" == "ModifyTable" || @."Node Type" == "LockRows")' THEN
    RETURN NULL;
  END IF;
  SELECT pg_catalog.jsonb_object_agg(pg_catalog.to_regclass(m[1])::oid, m[1]) INTO names
  FROM pg_catalog.regexp_matches(code COLLATE "C",
    $re$\m(?:from|join|update|using)\s+($re$ || treaty_at.typed_name_pattern() || ')', 'gi') m
  WHERE pg_catalog.to_regclass(m[1]) IS NOT NULL;
  -- A bare parameter stays valid, whatever type DDL gives it.
  terms := pg_catalog.regexp_replace(treaty_at.terms_sql(plan, coalesce(names, '{}')),
    $re$'treaty#(?:([$]\d+)'::(?:smallint|integer|bigint|uuid|text)(?:[[][]])?$re$
    || $re$|[(]([$]\d+)[)]::character varying'::text)(?![[\w])$re$,
    E'\\1\\2', 'g');
  terms := pg_catalog.regexp_replace(terms, $re$'treaty#([^']*)'$re$, E'(\\1)', 'g');
  IF terms IS NULL THEN
    RETURN NULL;
  ELSIF target IS NULL THEN -- the OFFSET keeps the text's own plan apart from the gate
    gated := pg_catalog.format(
      E'SELECT * FROM (SELECT * FROM (%s\n) treaty_q OFFSET 0) treaty_q WHERE CASE WHEN (%s'
      'treaty_at.has_meaning(%s)) AND %s THEN true ELSE treaty_at.shut() END', statement,
      CASE WHEN probe -> 'plain' = 'true' THEN 'treaty_at.planned_meaning(' || meaning || ') OR ' END, meaning, terms);
  ELSE -- a subquery runs once, even if the server rechecks a row
    gated := treaty_at.add_condition(statement, pg_catalog.format(
      '(SELECT treaty_at.open_write(%s, %s, pg_catalog.pg_current_snapshot(), %s))',
      meaning, CASE WHEN probe -> 'by_key' = 'true' THEN target::text ELSE 'NULL' END, terms));
  END IF;
  PERFORM treaty_at.prepare_anew('treaty_at_plan', treaty_at.signature_sql(declared) || gated);
  IF pg_catalog.to_jsonb(treaty_at.prepared_types('treaty_at_plan')::bigint[]) <> probe -> 'types' THEN
    gated := NULL;
  END IF;
  DEALLOCATE treaty_at_plan;
  RETURN gated;
EXCEPTION WHEN OTHERS THEN
  RAISE DEBUG 'the statement gets no gate: %', SQLERRM;
  RETURN NULL;
END $$;
