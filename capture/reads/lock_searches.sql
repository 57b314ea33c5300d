-- Turns a statement's plan into the searches for the rows that it may have locked.
--
-- A search repeats the conditions by which the statement's scan has used an index, so it reads about as many
-- rows. Where it cannot, it would read the whole table, and keep_found() refuses it.

-- The scan with this alias in a plan or in a part of one, or NULL.
CREATE OR REPLACE FUNCTION treaty_at.node_of(plan jsonb, alias text) RETURNS jsonb LANGUAGE sql IMMUTABLE AS $$
  SELECT pg_catalog.jsonb_path_query_first(plan, 'strict $.** ? (@.Alias == $a && @."Node Type" != "ModifyTable")',
                                           pg_catalog.jsonb_build_object('a', alias))
$$;

-- The operands of a condition's outermost AND.
CREATE OR REPLACE FUNCTION treaty_at.conjuncts(conditions text) RETURNS SETOF text
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
  parts text[] := treaty_at.split_bracket(conditions);
BEGIN
  IF parts[2] = 'AND' THEN
    RETURN QUERY SELECT treaty_at.conjuncts(part) FROM unnest(parts) part WHERE part NOT IN ('AND', '');
  ELSE
    RETURN NEXT conditions;
  END IF;
END $$;

-- Whether a condition without another scan's columns means the same in the transaction's next statement.
-- A stable function of the application's may read a table.
CREATE OR REPLACE FUNCTION treaty_at.is_repeatable(condition text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
  shape text := regexp_replace(condition, '("[^"]*")|''[^'']*''', E'\\1', 'g');
BEGIN
  RETURN shape !~ 'SubPlan|InitPlan|[$][0-9]' AND NOT EXISTS (
    SELECT FROM regexp_matches(shape, '(' || treaty_at.name_pattern() || ')[(]', 'g') m,
      LATERAL (SELECT oid, proname, provolatile FROM pg_proc
               WHERE proname = (parse_ident(m[1]))[1]::name OFFSET 0) p
    WHERE provolatile = 'v'
       OR provolatile = 's' AND (treaty_at.is_user_object(p.oid) OR proname = 'statement_timestamp'));
END $$;

-- Lets `id = (SELECT item FROM line …)` count as a join: the result is a value of that column, also after
-- min() or max(). A plan calls the result $0, or since PostgreSQL 17 (InitPlan 1).col1.
CREATE OR REPLACE FUNCTION treaty_at.join_subqueries(scans jsonb, plan jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
  column_pattern CONSTANT text := treaty_at.name_pattern() || '[.]' || treaty_at.name_pattern();
  subplan jsonb;
  result text;
  output text;
  alias text;
  parts text[];
BEGIN
  FOR subplan IN SELECT jsonb_path_query(plan, 'strict $.** ? (@."Parent Relationship" == "InitPlan")') LOOP
    result := coalesce(substring(subplan ->> 'Subplan Name', 'returns ([$][0-9]+)[)]'),
                       format('(%s).col1', subplan ->> 'Subplan Name'));
    output := substring(subplan #>> '{Output,0}', '^[(]?(?:m(?:in|ax)[(])?(' || column_pattern || ')[)]*$');
    CONTINUE WHEN output IS NULL;
    scans := scans || treaty_at.scans_of(subplan, '{}', true, jsonb_path_query_array(plan, 'strict $.**.Alias'));
    FOR alias, parts IN
      SELECT key, treaty_at.split_bracket(c)
      FROM jsonb_each(scans), treaty_at.conjuncts(treaty_at.as_conjunction(value ->> 'own')) c
    LOOP
      CONTINUE WHEN (parts[2] = '=' AND result IN (parts[1], parts[3])) IS NOT TRUE;
      scans := jsonb_set(scans, ARRAY[alias, 'own'], to_jsonb(format('%s AND (%s)', scans #>> ARRAY[alias, 'own'],
                         array_to_string(array_replace(parts, result, output), ' '))));
      scans := jsonb_set(scans, ARRAY[alias, 'results'], coalesce(scans #> ARRAY[alias, 'results'], '{}')
        || jsonb_build_object('(' || array_to_string(parts, ' ') || ')', (parse_ident(output))[1]));
    END LOOP;
  END LOOP;
  RETURN scans;
END $$;

-- What a scan's node knows beyond read_scan():
--   test       a condition that its rows meet. A plan omits the predicate of a partial index
--   sort       their order
--   is_narrow  whether a search with both tests, and with a partner among `narrowed`, can use the same index
-- The inner scan of a nested loop shows the outer row's values in any form, so its conditions are not copied.
CREATE OR REPLACE FUNCTION treaty_at.read_access_path(node jsonb, is_inner boolean, scans jsonb, narrowed jsonb,
                                                      OUT test text, OUT sort text, OUT is_narrow boolean)
LANGUAGE plpgsql STABLE AS $$
DECLARE
  alias text := node ->> 'Alias';
  rel oid := scans -> alias ->> 'rel';
  conditions text := coalesce(node ->> 'Index Cond', node ->> 'Recheck Cond', node ->> 'TID Cond');
  is_backward boolean := node ->> 'Scan Direction' = 'Backward';
  i pg_index;
  part text;
  read record;
  is_equality boolean;
  is_covered boolean;
  has_covered boolean := conditions IS NULL;
BEGIN
  SELECT x.* INTO i FROM pg_class c JOIN pg_index x ON x.indexrelid = c.oid
  WHERE c.relname = coalesce(node ->> 'Index Name', node #>> '{Plans,0,Index Name}')::name
    AND c.relnamespace = to_regnamespace(quote_ident(node ->> 'Schema'))
    AND (node ? 'Index Name' OR node ? 'Recheck Cond');
  test := pg_get_expr(i.indpred, i.indrelid);
  is_narrow := true;
  FOR part IN SELECT treaty_at.conjuncts(conditions) LOOP
    read := treaty_at.read_condition(part, alias, scans);
    is_equality := (treaty_at.split_bracket(part))[2] = '=';
    is_covered := read.test IS NOT NULL AND read.test NOT LIKE '%treaty_at.may_match(%'
      OR narrowed ? coalesce(read.ties #>> '{0,alias}', scans #>> ARRAY[alias, 'results', part], '');
    -- A plan does not show a column's COLLATE clause, which an index with a collation of its own serves.
    IF NOT is_covered AND NOT is_inner AND treaty_at.is_repeatable(part) AND NOT EXISTS (
         SELECT FROM pg_index x, unnest(x.indkey::int2[], x.indcollation::oid[]) k (attnum, collid)
         LEFT JOIN pg_attribute a ON a.attrelid = rel AND a.attnum = k.attnum
         JOIN pg_collation c ON c.oid = k.collid
         WHERE x.indrelid = rel AND x.indexrelid = coalesce(i.indexrelid, x.indexrelid)
           AND c.oid <> coalesce(a.attcollation, '"default"'::regcollation)
           AND NOT (is_equality AND c.collisdeterministic)) THEN
      test := concat_ws(' AND ', test, part);
      is_covered := true;
    END IF;
    has_covered := has_covered OR is_covered;
    is_narrow := is_narrow AND (is_covered OR NOT is_equality);
  END LOOP;
  is_narrow := is_narrow AND has_covered;
  IF node ->> 'Scan Direction' IN ('Forward', 'Backward') AND NOT node ? 'Order By' THEN
    SELECT string_agg(concat('(', pg_get_indexdef(i.indexrelid, k, false), ')',
      CASE WHEN pg_index_column_has_property(i.indexrelid, k, 'desc') <> is_backward THEN ' DESC' END,
      CASE WHEN pg_index_column_has_property(i.indexrelid, k, 'nulls_first') <> is_backward
           THEN ' NULLS FIRST' ELSE ' NULLS LAST' END), ', ' ORDER BY k)
    INTO sort FROM generate_series(1, i.indnkeyatts) k
    WHERE pg_index_column_has_property(i.indexrelid, k, 'orderable');
  END IF;
END $$;

-- Whether a scan compares the first column of an index with a value that no search can repeat. The server
-- reads a small table without its index. The refusal must come then too, and not when the table has grown.
CREATE OR REPLACE FUNCTION treaty_at.has_unknown_key(alias text, scans jsonb) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN EXISTS (
    SELECT FROM unnest('{own,joins}'::text[]) origin,
      treaty_at.conjuncts(treaty_at.as_conjunction(scans -> alias ->> origin)) part,
      treaty_at.split_bracket(part) parts, unnest(ARRAY[parts[1], parts[3]]) operand,
      treaty_at.column_of(operand, scans) c
    JOIN pg_attribute a ON a.attrelid = (scans -> has_unknown_key.alias ->> 'rel')::oid AND a.attname = c.name
    JOIN pg_index i ON i.indrelid = a.attrelid AND i.indkey[0] = a.attnum
    WHERE parts[2] = '=' AND c.alias = has_unknown_key.alias AND c.type IS NOT NULL
      AND (origin = 'joins' OR NOT treaty_at.is_repeatable(part))
      AND (treaty_at.read_condition(part, c.alias, scans)).ties = '[]');
END $$;

-- The equalities among read_condition()'s `keys`, which no setting of the session makes ambiguous.
CREATE OR REPLACE FUNCTION treaty_at.keys_test(alias text, keys jsonb) RETURNS text LANGUAGE sql STABLE AS $$
  SELECT string_agg(format('%I.%I = ANY (ARRAY(%s))', alias, key, value), ' AND ') FROM jsonb_each_text(keys)
$$;

-- A condition: the row has a partner in one of the `narrowed` scans, or NULL. The partner may have
-- changed since the statement, unless that has locked it too, so its former rows count.
CREATE OR REPLACE FUNCTION treaty_at.locked_partner_sql(scan jsonb, narrowed jsonb) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
  template CONSTANT text := $sql$EXISTS (
    SELECT FROM (TABLE ONLY {table} UNION ALL SELECT r.*
                 FROM treaty_at.former_images({oid}) i, pg_catalog.unnest(ARRAY[i::{table}]) r) {alias}
    WHERE {tie} AND {test})$sql$;
BEGIN
  RETURN (
    SELECT treaty_at.fill(template, 'table', (partner ->> 'rel')::oid::regclass::text,
      'oid', partner ->> 'rel', 'alias', quote_ident(alias), 'tie', tie, 'test', partner ->> 'test')
    FROM (SELECT t ->> 'alias', narrowed -> (t ->> 'alias'), string_agg(t ->> 'test', ' AND ')
          FROM jsonb_array_elements(scan -> 'ties') t GROUP BY 1) ties (alias, partner, tie)
    WHERE partner IS NOT NULL ORDER BY partner -> 'rows' LIMIT 1);
END $$;

-- A query of the place, the lock, the key and the `new parent` locks of a table's rows. The lock is NULL unless
-- this transaction may have locked the row; $2 is for may_be_locked(). NULL if the table's locks are not kept.
CREATE OR REPLACE FUNCTION treaty_at.candidates_sql(rel regclass, alias text, aliases text, test text,
                                                    sort text, lists_all boolean)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  key name[] := treaty_at.key_columns(rel);
  suspect text := format('treaty_at.may_be_locked(%s.xmax, $2)', alias);
  parents text;
BEGIN
  IF key = '{}' OR NOT treaty_at.is_captured(rel) THEN
    RETURN NULL;
  END IF;
  SELECT string_agg(DISTINCT treaty_at.reference_lock_sql(fk, of_parent, alias, 'new parent'), ', ')
  INTO parents FROM treaty_at.foreign_keys(rel) WHERE of_parent;
  RETURN treaty_at.fill(
    'SELECT {alias}.ctid, CASE WHEN {suspect} THEN {lock} END,'
    ' CASE WHEN {suspect} THEN treaty_at.image(ROW({key})) END,'
    ' CASE WHEN {suspect} THEN ARRAY[{parents}]::bigint[] END FROM ONLY {table} {aliases} WHERE {test}{sort}',
    'parents', coalesce(parents, ''),
    'alias', alias, 'suspect', suspect, 'lock', treaty_at.row_lock_sql(rel, alias),
    'key', treaty_at.list_sql(alias, key), 'table', rel::text, 'aliases', aliases,
    'test', concat_ws(' AND ', 'true', test, CASE WHEN NOT lists_all THEN suspect END),
    'sort', ' ORDER BY ' || sort);
END $$;

-- The searches for the rows that a plan locks, as an array of objects. The admin only writes them; the
-- caller runs them. Without a plan, they read each table in which the transaction has locked a row.
--   rel, query    a table, and the result of candidates_sql()
--   expected      if present, the statement has stopped at a LIMIT, after so many rows
--   needs_values  the plan of the statement's own values may give a shorter search
--   scans         if present, why the search would read the whole table: plan, settings, condition or limit
CREATE OR REPLACE FUNCTION treaty_at.lock_searches(plan jsonb) RETURNS jsonb
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  searches jsonb := '[]';
  can_test boolean := treaty_at.can_test_conditions();
  locker jsonb;
  limiter jsonb;
  subplans jsonb;
  inner_scans jsonb;
  scans jsonb;
  waiting jsonb;
  narrowed jsonb;
  alias text;
  scan jsonb;
  rel oid;
  node jsonb;
  path record;
  test text;
  partner text;
  is_partner boolean;
  is_limited boolean;
  stops_early boolean;
  has_key boolean;
  expected float8;
BEGIN
  IF plan IS NULL THEN
    RETURN (SELECT coalesce(jsonb_agg(jsonb_build_object('rel', t, 'scans', 'plan',
              'query', treaty_at.candidates_sql(t, 't', 't', NULL, NULL, false))), '[]')
            FROM unnest(treaty_at.row_locked_tables()) t);
  END IF;
  inner_scans := jsonb_path_query_array(plan, 'strict $.** ? (@."Node Type" == "Nested Loop").Plans[*]
    ? (@."Parent Relationship" == "Inner").** ? (exists (@.Alias)).Alias')
    || jsonb_path_query_array(plan, 'strict $.** ? (@."Parent Relationship" == "SubPlan").** ? (exists (@.Alias)).Alias');
  FOR locker IN SELECT jsonb_path_query(plan, 'strict $.** ? (@."Node Type" == "LockRows")') LOOP
    SELECT l INTO limiter FROM jsonb_path_query(plan, 'strict $.** ? (@."Node Type" == "Limit")') l
    WHERE l -> 'Plans' -> -1 = locker OR l -> 'Plans' -> 0 = locker;
    -- A sort has read all rows anyway.
    IF locker @? 'strict $.Plans[*] ? (@."Node Type" == "Sort")' THEN
      limiter := NULL;
    END IF;
    stops_early := (limiter -> 'Plan Rows' < locker -> 'Plan Rows') IS TRUE;
    subplans := jsonb_path_query_array(locker, 'strict $.Plans.** ? (exists (@."Subplan Name"))');
    scans := treaty_at.scans_in(jsonb_build_array(jsonb_build_object('Plan', locker)));
    -- A subquery's rows are not locked, so only their former rows prove what it has returned.
    IF plan @? 'strict $.** ? (@."Parent Relationship" == "InitPlan")' AND treaty_at.reads_wait() THEN
      scans := treaty_at.join_subqueries(scans, plan);
    END IF;
    SELECT coalesce(jsonb_object_agg(key, treaty_at.read_scan(key, scans)), '{}') INTO waiting
    FROM jsonb_each(scans) WHERE NOT value ? 'members';
    narrowed := '{}';
    WHILE waiting <> '{}' LOOP
      -- As in narrow_scans(), a scan is narrowed only by an earlier one.
      SELECT key, value INTO alias, scan FROM jsonb_each(waiting)
      ORDER BY value ? 'results',
               NOT EXISTS (SELECT FROM jsonb_array_elements(value -> 'ties') t
                           WHERE narrowed ? (t ->> 'alias')),
               value -> 'keys' = '{}', inner_scans ? key, value ->> 'test' IS NULL, value -> 'rows' LIMIT 1;
      waiting := waiting - alias;
      rel := scan ->> 'rel';
      node := treaty_at.node_of(plan, alias);
      has_key := treaty_at.keys_sql(rel, scan -> 'keys') IS NOT NULL;
      partner := CASE WHEN narrowed <> '{}' THEN treaty_at.locked_partner_sql(scan, narrowed) END;
      -- Beside a partition's second alias, an index's unqualified columns would be ambiguous.
      path := treaty_at.read_access_path(
        CASE WHEN can_test AND NOT (has_key OR scan ? 'parent' AND partner IS NOT NULL) THEN node END,
        inner_scans ? alias, scans, narrowed);
      test := CASE WHEN can_test THEN nullif(concat_ws(' AND ', scan ->> 'test', partner, path.test), '')
                   ELSE treaty_at.keys_test(alias, scan -> 'keys') END;
      -- A table that the statement has read whole is a partner for those that it has read by an index.
      is_partner := test IS NOT NULL OR node ->> 'Node Type' = 'Seq Scan' AND NOT stops_early AND EXISTS (
        SELECT FROM jsonb_each(waiting) w WHERE NOT w.value ? 'results'
          AND treaty_at.node_of(plan, w.key) ->> 'Node Type' <> 'Seq Scan');
      IF waiting <> '{}' AND is_partner AND path.is_narrow AND can_test AND (scan -> 'named')::boolean
         AND treaty_at.can_test_images(rel) THEN
        narrowed := narrowed || jsonb_build_object(alias, scan || jsonb_build_object('test', coalesce(test, 'true')));
      END IF;
      -- A subquery locks nothing, except through a LockRows node of its own.
      CONTINUE WHEN treaty_at.node_of(locker, alias) IS NULL OR treaty_at.node_of(subplans, alias) IS NOT NULL;

      -- The count is of one table, so that must have no second scan.
      is_limited := limiter IS NOT NULL AND NOT has_key
        AND (SELECT count(*) = 1 FROM jsonb_each(scans) WHERE value -> 'rel' = scan -> 'rel');
      -- A plan shows a LIMIT only as its estimate, if that is below the input's, and an OFFSET as a cost.
      expected := CASE
        WHEN NOT (is_limited AND stops_early) OR limiter -> 'Startup Cost' <> locker -> 'Startup Cost' THEN NULL
        -- It has probably written the rows, which then need no lock, and may not meet the conditions.
        WHEN plan @? format('strict $.** ? (@."Node Type" == "ModifyTable" && @."Relation Name" == %s)',
                            to_json((treaty_at.names_of(rel))[2]))::jsonpath THEN 0
        ELSE (limiter -> 'Plan Rows')::float8 END;
      searches := searches || jsonb_build_object(
        'rel', rel, 'expected', expected, 'needs_values', is_limited,
        'scans', CASE
          WHEN has_key THEN NULL
          WHEN NOT can_test THEN CASE WHEN test IS NULL AND scan ->> 'own' <> '' THEN 'settings' END
          WHEN NOT path.is_narrow THEN 'condition'
          WHEN test IS NOT NULL THEN NULL
          WHEN treaty_at.has_unknown_key(alias, scans) THEN 'condition'
          WHEN stops_early AND expected IS NULL AND scan ->> 'own' = '' THEN 'limit' END,
        'query', treaty_at.candidates_sql(rel, quote_ident(alias),
          CASE WHEN partner IS NULL THEN quote_ident(alias) ELSE scan ->> 'aliases' END,
          -- An index would give another order.
          CASE WHEN expected IS NOT NULL AND node ->> 'Node Type' = 'Seq Scan'
               THEN 'coalesce(' || test || ', false)' ELSE test END,
          CASE WHEN expected IS NOT NULL THEN path.sort END, lists_all => expected IS NOT NULL));
    END LOOP;
  END LOOP;
  RETURN searches;
END $$;

-- For compile_text(): lock_searches() of a plan with disguised parameters, which then come from the
-- array $1. NULL if each run needs its own plan.
CREATE OR REPLACE FUNCTION treaty_at.compile_lock_searches(plan jsonb, types text[]) RETURNS jsonb
LANGUAGE plpgsql AS $$
DECLARE
  searches jsonb := treaty_at.lock_searches(plan);
  query text;
  part text[];
  value text;
BEGIN
  IF searches @? '$[*] ? (@.needs_values == true || @.scans != null)' THEN
    RETURN NULL;
  END IF;
  FOR n IN 0..pg_catalog.jsonb_array_length(searches) - 1 LOOP
    query := searches -> n ->> 'query';
    CONTINUE WHEN query IS NULL;
    FOR part IN SELECT DISTINCT pg_catalog.regexp_matches(query, $re$('treaty#([^']*)')$re$, 'g') LOOP
      value := pg_catalog.regexp_replace(part[2], '[$]([0-9]+)', E'$1[\\1]', 'g');
      FOR k IN 1..pg_catalog.cardinality(types) LOOP
        value := pg_catalog.replace(value, '$1[' || k || ']', '($1[' || k || ']::' || types[k] || ')');
      END LOOP;
      query := pg_catalog.replace(query, part[1], '(' || value || ')');
    END LOOP;
    searches := pg_catalog.jsonb_set(searches, ARRAY[n::text, 'query'], pg_catalog.to_jsonb(query));
  END LOOP;
  RETURN searches;
END $$;
