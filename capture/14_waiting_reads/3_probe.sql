-- Turns a statement's plan into its probe: a query for the holders whose images fit one of the
-- plan's scans. The admin only writes that query; the caller runs it, with its own rights.

CREATE OR REPLACE FUNCTION treaty_at.may_read_images(rel regclass) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT treaty_at.may_read(rel)
      OR coalesce(treaty_at.may_read(pg_catalog.pg_partition_root(rel)), false)
$$;

-- The table that a node of a plan scans, or NULL. The caller may lack the right to its schema.
CREATE OR REPLACE FUNCTION treaty_at.scanned_table(node jsonb) RETURNS oid
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF NOT node ? 'Relation Name' OR node ->> 'Node Type' = 'ModifyTable' THEN
    RETURN NULL;
  ELSIF NOT node ? 'Schema' THEN
    RAISE 'treaty_at.before_read() needs the result of EXPLAIN (VERBOSE, FORMAT JSON)'
      USING ERRCODE = 'invalid_parameter_value';
  END IF;
  RETURN (SELECT oid FROM pg_class WHERE relname = (node ->> 'Relation Name')::name
            AND relnamespace = to_regnamespace(quote_ident(node ->> 'Schema')));
END $$;

-- The scans below a node, by their aliases:
--   own     the scan's conditions
--   joins   those of the joins above it that drop its rows without a partner. A join's condition
--           passes only through nodes that hand on each row by itself, so not through a LIMIT
--   named   whether the alias means only this scan. Above a UNION, the first arm's stands for all
CREATE OR REPLACE FUNCTION treaty_at.scans_of(node jsonb, joins text[], named boolean) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
  kind text := node ->> 'Node Type';
  rel oid := treaty_at.scanned_table(node);
  scans jsonb := '{}';
  child jsonb;
  side text;
  passed text[];
BEGIN
  IF rel IS NOT NULL THEN
    scans := jsonb_build_object(node ->> 'Alias', jsonb_build_object(
      'rel', rel, 'named', named, 'rows', node -> 'Plan Rows',
      'joins', array_to_string(joins, ' AND '),
      'own', concat_ws(' AND ', node ->> 'Index Cond', node ->> 'Recheck Cond', node ->> 'Filter')));
  END IF;
  IF kind NOT IN ('Nested Loop', 'Hash Join', 'Merge Join', 'Hash', 'Sort', 'Incremental Sort',
                  'Materialize', 'Memoize', 'Gather', 'Gather Merge') THEN
    joins := '{}';
    named := named AND (rel IS NOT NULL OR kind IN (
      'Limit', 'LockRows', 'ModifyTable', 'Aggregate', 'Group', 'Unique', 'Result', 'WindowAgg',
      'Subquery Scan'));
  END IF;
  FOR n IN 0..coalesce(jsonb_array_length(node -> 'Plans'), 0) - 1 LOOP
    child := node -> 'Plans' -> n;
    side := child ->> 'Parent Relationship';
    passed := CASE WHEN side IN ('Outer', 'Inner') THEN joins ELSE '{}' END;
    IF side = 'Inner' AND node ->> 'Join Type' IN ('Inner', 'Semi', 'Right Semi', 'Left', 'Anti')
       OR side = 'Outer'
          AND node ->> 'Join Type' IN ('Inner', 'Semi', 'Right Semi', 'Right', 'Right Anti') THEN
      passed := passed || ARRAY[node ->> 'Hash Cond', node ->> 'Merge Cond', node ->> 'Join Filter'];
    END IF;
    scans := scans || treaty_at.scans_of(child, passed, named);
  END LOOP;
  RETURN scans;
END $$;

-- An array of the literals of the primary keys that read_condition() has found, or NULL.
CREATE OR REPLACE FUNCTION treaty_at.keys_sql(rel regclass, keys jsonb) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
  columns name[] := CASE WHEN keys <> '{}' THEN treaty_at.key_columns(rel) END;
  sources text[];
  fields text[];
BEGIN
  FOR n IN 1..coalesce(cardinality(columns), 0) LOOP
    IF NOT keys ? columns[n] THEN
      RETURN NULL;
    END IF;
    sources := sources || format('(%s) k%s (v)', keys ->> columns[n], n);
    fields := fields || format('k%s.v', n);
  END LOOP;
  RETURN 'ARRAY(SELECT pg_catalog.format(''%s'', ROW(' || array_to_string(fields, ', ') || ')) FROM '
         || array_to_string(sources, ', ') || ')';
END $$;

-- A condition: a row has a partner among the rows of another scan that pass `test`. The statement
-- saw that partner either as it is now, or as one of the former rows.
CREATE OR REPLACE FUNCTION treaty_at.partner_sql(rel regclass, alias text, test text) RETURNS text
LANGUAGE sql STABLE AS $$
  SELECT pg_catalog.format(
    '(EXISTS (SELECT FROM treaty_at.former_images(%1$s) i WHERE i IS NULL)'
    ' OR EXISTS (SELECT FROM (TABLE ONLY %2$s UNION ALL SELECT r.* FROM treaty_at.former_images(%1$s) i,'
    ' pg_catalog.unnest(ARRAY[i::%2$s]) r) %3$I WHERE %4$s))', rel::oid, rel, alias, test)
$$;

-- The probe of a plan's scans of these tables. NULL if every image fits.
CREATE OR REPLACE FUNCTION treaty_at.probe_sql(plan jsonb, tables oid[]) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  scans jsonb := treaty_at.scans_of(plan -> 0 -> 'Plan', '{}', true);
  waiting jsonb := '{}'; -- what the conditions say, for each scan that has not had its turn
  anchors jsonb := '{}'; -- the final test of each scan that can narrow others
  alias text;
  scan jsonb;
  own record;
  joins record;
  partner record;
  rel regclass;
  test text;
  queries text[];
BEGIN
  IF scans = '{}' OR NOT treaty_at.can_test_conditions() THEN
    RETURN NULL;
  END IF;
  FOR alias, scan IN SELECT * FROM jsonb_each(scans) LOOP
    own := treaty_at.read_condition(format('(%s AND )', scan ->> 'own'), alias, scans);
    IF scan ->> 'joins' <> '' THEN
      joins := treaty_at.read_condition(format('(%s AND )', scan ->> 'joins'), alias, scans);
      own.ties := own.ties || joins.ties;
    END IF;
    waiting := waiting || jsonb_build_object(alias, scan || to_jsonb(own));
  END LOOP;

  -- A scan is narrowed only by an earlier one, so no two rely on each other. Those that have an
  -- earlier partner come first, and otherwise the one that the statement itself narrows most.
  WHILE waiting <> '{}' LOOP
    SELECT key, value INTO alias, scan FROM jsonb_each(waiting)
    ORDER BY NOT EXISTS (SELECT FROM jsonb_array_elements(value -> 'ties') t
                         WHERE anchors ? (t ->> 'alias')),
             value -> 'keys' = '{}', value ->> 'test' IS NULL, value -> 'ties' <> '[]', value -> 'rows'
    LIMIT 1;
    waiting := waiting - alias;
    rel := (scan ->> 'rel')::oid;
    test := scan ->> 'test';
    IF anchors <> '{}' THEN
      SELECT t ->> 'alias' AS alias, string_agg(t ->> 'test', ' AND ') AS test INTO partner
      FROM jsonb_array_elements(scan -> 'ties') t WHERE anchors ? (t ->> 'alias') GROUP BY 1 LIMIT 1;
      IF FOUND THEN
        test := concat_ws(' AND ', test, treaty_at.partner_sql(
          (scans -> partner.alias ->> 'rel')::oid, partner.alias,
          partner.test || ' AND ' || (anchors ->> partner.alias)));
      END IF;
    END IF;
    IF test IS NOT NULL AND NOT treaty_at.can_test_images(rel) THEN
      test := NULL;
    END IF;
    IF test IS NOT NULL AND waiting <> '{}' AND (scan -> 'named')::boolean
       AND treaty_at.may_read(rel) AND treaty_at.is_captured(rel) THEN
      anchors := anchors || jsonb_build_object(alias, test);
    END IF;
    CONTINUE WHEN rel <> ALL (tables);
    queries := queries || concat(
      format('SELECT treaty_i.holder, %1$s::pg_catalog.oid, treaty_i.lock'
             ' FROM treaty_at.rival_images(%1$s, %2$s) treaty_i',
             rel::oid, coalesce(treaty_at.keys_sql(rel, scan -> 'keys'), 'NULL')),
      format(', pg_catalog.unnest(ARRAY[treaty_i.image::%s]) %I WHERE treaty_i.image IS NULL OR ',
             rel, alias) || test);
  END LOOP;
  RETURN array_to_string(queries, ' UNION ALL ');
END $$;

-- The changes, in any table, whose old or new primary key has this literal's hash.
CREATE OR REPLACE FUNCTION treaty_at.changes_of_key(key text)
RETURNS TABLE (xid text, rel regclass, lock bigint, old_key text, new_key text, old_image text,
               new_image text) LANGUAGE sql STABLE AS $$
  SELECT xid, rel, lock, old_key, new_key, old_image, new_image FROM (
    SELECT * FROM treaty_at.change WHERE hashtext(coalesce(new_key, old_key)) = hashtext(key)
    UNION ALL
    SELECT * FROM treaty_at.change WHERE hashtext(old_key) = hashtext(key) AND old_key <> new_key) c
  OFFSET 0
$$;

-- The images that other transactions have undecided in a table, perhaps only for these primary
-- keys, or have undone since treaty.seen. They are NULL for a caller that may not read every row.
CREATE OR REPLACE FUNCTION treaty_at.rival_images(target oid, keys text[])
RETURNS TABLE (holder text, lock bigint, image text)
LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 5 SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off
SET jit = off AS $$
DECLARE
  shows boolean := treaty_at.may_read_images(target);
BEGIN
  -- A search by key tells that such a row exists, as an INSERT of that key would.
  IF NOT shows AND NOT has_table_privilege(treaty_at.caller(), target, 'INSERT') THEN
    keys := NULL;
  END IF;
  IF treaty_at.keeps_former_rows() THEN
    RETURN QUERY
    SELECT c.xid COLLATE "default", CASE WHEN shows OR keys IS NOT NULL THEN c.lock END,
           CASE WHEN shows THEN i.image END COLLATE "default"
    FROM (SELECT a.xid, a.lock, old_image, new_image FROM treaty_at.changes_in(target) a
          WHERE keys IS NULL
          UNION ALL
          SELECT b.xid, b.lock, old_image, new_image
          FROM unnest(keys) k, treaty_at.changes_of_key(k) b WHERE rel = target) c,
         LATERAL (VALUES (c.old_image), (c.new_image)) i (image)
    WHERE c.xid <> treaty_at.current_xid() AND i.image IS NOT NULL
    UNION ALL
    SELECT f.holder, NULL, CASE WHEN shows THEN f.image END
    FROM treaty_at.former_since_seen(target) f WHERE f.holder IS NOT NULL;
  END IF;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.former_images(target oid) RETURNS SETOF text
LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 1 SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
BEGIN
  RETURN QUERY SELECT CASE WHEN (SELECT treaty_at.may_read(target)) THEN f.image END
  FROM treaty_at.former_since_seen(target) f;
END $$;
