-- Turns a statement's plan into its probe: a query for the holders whose images fit one of the
-- plan's scans. The admin only writes that query; the caller runs it, with its own rights.

-- native/conditions.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.may_read_images(rel regclass) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT treaty_at.may_read(rel)
      OR coalesce(treaty_at.may_read(pg_catalog.pg_partition_root(rel)), false)
$$;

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

-- A condition: a row has a partner among the rows of an anchor that pass `test`. The statement saw
-- that partner either as it is now, or as one of the former rows of the anchor's `tables`.
CREATE OR REPLACE FUNCTION treaty_at.partner_sql(anchor jsonb, test text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
  images CONSTANT text := 'pg_catalog.unnest(%L::pg_catalog.oid[]) t, treaty_at.former_images(t) i';
  parsed CONSTANT text := ' UNION ALL SELECT %s FROM %s, pg_catalog.unnest(ARRAY[i::%s]) r';
  rel regclass := (anchor ->> 'rel')::oid;
  all_images text := format('treaty_at.former_images(%s) i', rel::oid);
  source text := format('TABLE ONLY %s' || parsed, rel, 'r.*', all_images, rel);
BEGIN
  IF anchor ? 'parent' THEN
    all_images := format(images, anchor ->> 'tables');
    -- Partitions can have their columns in different orders.
    SELECT 'TABLE ' || rel || string_agg(format(parsed,
             treaty_at.list_sql('r', treaty_at.column_names(rel)), format(images, alike),
             alike[1]::regclass), '')
    INTO source FROM (SELECT array_agg(t) FROM unnest((anchor ->> 'tables')::oid[]) t
                      GROUP BY treaty_at.column_names(t)) layouts (alike);
  END IF;
  RETURN format('(EXISTS (SELECT FROM %s WHERE i IS NULL) OR EXISTS (SELECT FROM (%s) %s WHERE %s AND %s))',
                all_images, source, anchor ->> 'aliases', test, anchor ->> 'test');
END $$;

CREATE OR REPLACE FUNCTION treaty_at.column_names(rel regclass) RETURNS name[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(SELECT attname FROM pg_attribute
               WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped ORDER BY attnum);
END $$;

-- A result of read_scan(), with its final `test`, and the anchor that is its `partner` there.
CREATE OR REPLACE FUNCTION treaty_at.narrow(scan jsonb, anchors jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
  test text := scan ->> 'test';
  partner text;
  tie text;
BEGIN
  IF anchors <> '{}' THEN
    SELECT t ->> 'alias', string_agg(t ->> 'test', ' AND ') INTO partner, tie
    FROM jsonb_array_elements(scan -> 'ties') t
    WHERE anchors ? (t ->> 'alias') AND coalesce(scan -> 'within' ? (t ->> 'alias'), true)
    GROUP BY 1 LIMIT 1;
    IF FOUND THEN
      test := concat_ws(' AND ', test, treaty_at.partner_sql(anchors -> partner, tie));
    END IF;
  END IF;
  IF test IS NOT NULL AND NOT treaty_at.can_test_images((scan ->> 'rel')::oid) THEN
    test := NULL;
  END IF;
  RETURN scan || jsonb_build_object('test', test, 'partner', anchors -> partner -> 'alias');
END $$;

-- narrow() for each scan of these tables. An anchor is a scan that can narrow others.
CREATE OR REPLACE FUNCTION treaty_at.narrow_scans(scans jsonb, tables oid[]) RETURNS SETOF jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
  waiting jsonb := '{}'; -- the possible anchors that have not had their turn
  others text[] := '{}';
  anchors jsonb := '{}';
  alias text;
  scan jsonb;
  members oid[];
BEGIN
  FOR alias, scan IN SELECT * FROM jsonb_each(scans) LOOP
    IF (scan -> 'named')::boolean THEN
      -- The partitions have their table's conditions, so the first one's stand for all.
      waiting := waiting || jsonb_build_object(alias,
        treaty_at.read_scan(coalesce(scan #>> '{members,0}', alias), scans)
        || jsonb_build_object('rel', scan -> 'rel'));
    ELSIF (scan ->> 'rel')::oid = ANY (tables) AND NOT scan ? 'members'
          AND (scans #> ARRAY[scan ->> 'parent', 'named'])::boolean IS NOT TRUE THEN
      others := array_append(others, alias);
    END IF;
  END LOOP;

  -- A scan is narrowed only by an earlier one, so no two rely on each other. Each key's comment
  -- says when a scan comes first.
  WHILE waiting <> '{}' LOOP
    SELECT key, value INTO alias, scan FROM jsonb_each(waiting)
    ORDER BY NOT EXISTS (SELECT FROM jsonb_array_elements(value -> 'ties') t
                         WHERE anchors ? (t ->> 'alias')), -- it has an earlier partner
             value -> 'keys' = '{}', -- it compares a column with constants
             value ->> 'test' IS NULL, -- it has any test of its own
             value -> 'ties' <> '[]', -- no later scan could narrow it
             value -> 'rows' -- the planner expects fewer rows
    LIMIT 1;
    waiting := waiting - alias;
    scan := treaty_at.narrow(scan, anchors);
    members := ARRAY[scan ->> 'rel'];
    IF scan ? 'parent' THEN
      members := ARRAY(SELECT scans #>> ARRAY[m, 'rel']
                       FROM jsonb_array_elements_text(scans -> alias -> 'members') m);
      RETURN QUERY SELECT treaty_at.narrow(treaty_at.read_scan(m, scans), anchors)
      FROM jsonb_array_elements_text(scans -> alias -> 'members') m
      WHERE (scans #>> ARRAY[m, 'rel'])::oid = ANY (tables);
    ELSIF members <@ tables THEN
      RETURN NEXT scan;
    END IF;
    CONTINUE WHEN scan ->> 'test' IS NULL OR waiting = '{}' AND others = '{}';
    IF treaty_at.may_read((scan ->> 'rel')::oid)
       AND (SELECT bool_and(treaty_at.is_captured(m)) FROM unnest(members) m) THEN
      anchors := anchors || jsonb_build_object(alias, scan || jsonb_build_object('tables', members::text));
    END IF;
  END LOOP;
  FOREACH alias IN ARRAY others LOOP
    RETURN NEXT treaty_at.narrow(treaty_at.read_scan(alias, scans), anchors);
  END LOOP;
END $$;

-- The probe of a plan's scans of these tables. NULL if every image fits.
CREATE OR REPLACE FUNCTION treaty_at.probe_sql(plan jsonb, tables oid[]) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  scan jsonb;
  rel regclass;
  query text;
  queries text[];
BEGIN
  IF NOT treaty_at.can_test_conditions() THEN
    RETURN NULL;
  END IF;
  FOR scan IN SELECT treaty_at.narrow_scans(treaty_at.scans_in(plan), tables) LOOP
    rel := (scan ->> 'rel')::oid;
    query := format('SELECT treaty_i.holder, %1$s::pg_catalog.oid, treaty_i.lock'
                    ' FROM treaty_at.rival_images(%1$s, %2$s) treaty_i',
                    rel::oid, coalesce(treaty_at.keys_sql(rel, scan -> 'keys'), 'NULL'));
    IF treaty_at.takes_only_free_rows(scan) THEN
      query := 'SELECT NULL::pg_catalog.text, NULL::pg_catalog.oid, NULL::bigint WHERE false';
    ELSIF scan ->> 'test' IS NOT NULL THEN -- otherwise every image fits
      query := query || format(
        ', pg_catalog.unnest(ARRAY[treaty_i.image::%s]) %s WHERE treaty_i.image IS NULL OR %s',
        rel, scan ->> 'aliases', scan ->> 'test');
    END IF;
    queries := array_append(queries, query);
  END LOOP;
  IF cardinality(queries) > 16 THEN -- planning one UNION takes quadratic time
    queries := ARRAY(SELECT format('(%s OFFSET 0)', array_to_string(queries[n:n + 15], ' UNION ALL '))
                     FROM generate_series(1, cardinality(queries), 16) n);
  END IF;
  RETURN array_to_string(queries, ' UNION ALL ');
END $$;

-- What makes that probe wait for more rows of a table than the statement uses, or NULL.
CREATE OR REPLACE FUNCTION treaty_at.widened_by(plan jsonb, rel regclass) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  scans jsonb := treaty_at.scans_in(plan);
  scan jsonb;
  kind text;
BEGIN
  IF scans = '{}' THEN
    RETURN 'it has no single plan, as for several statements in one text or a large batch';
  ELSIF NOT treaty_at.can_test_conditions() THEN
    RETURN 'a setting such as DateStyle, or a volatile cast or operator, prevents the test of conditions';
  END IF;
  FOR scan IN SELECT treaty_at.narrow_scans(scans, ARRAY[rel]) LOOP
    CONTINUE WHEN treaty_at.keys_sql(rel, scan -> 'keys') IS NOT NULL AND treaty_at.may_seek_keys(rel);
    IF NOT treaty_at.can_test_images(rel) THEN
      RETURN 'it cannot narrow ' || CASE
        WHEN treaty_at.may_read_images(rel) THEN 'beside a money column or a domain with a volatile check'
        WHEN (SELECT bool_or(relrowsecurity) FROM pg_class WHERE oid IN (rel, pg_partition_root(rel)))
          THEN 'under row-level security, except by the primary key'
        ELSE 'for a role that may not read the whole table' END;
    END IF;
    kind := coalesce(
      treaty_at.kind_left_out(treaty_at.as_conjunction(scan ->> 'own'), scan ->> 'alias', scans),
      treaty_at.kind_left_out(treaty_at.as_conjunction(scan ->> 'joins'),
                              coalesce(scan ->> 'parent', scan ->> 'alias'), scans),
      treaty_at.kind_left_out(treaty_at.as_conjunction(scans -> (scan ->> 'partner') ->> 'own'),
                              scan ->> 'partner', scans),
      CASE WHEN scan ->> 'test' IS NOT NULL THEN NULL
           WHEN scan -> 'ties' <> '[]' THEN 'a join to a table that is not narrowed itself'
           WHEN plan @? 'strict $.** ? (exists (@."Join Type"))'
             THEN 'a join outside an aggregate or subquery' END,
      CASE WHEN scan ->> 'test' IS NULL AND plan @? 'strict $.** ? (@."Node Type" == "Limit")'
           THEN 'a LIMIT' END);
    EXIT WHEN kind IS NOT NULL;
  END LOOP;
  RETURN 'it cannot narrow by ' || kind;
END $$;

-- A search by key tells that such a row exists, as an INSERT of that key would.
-- native/conditions.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.may_seek_keys(rel regclass) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT pg_catalog.has_table_privilege(treaty_at.caller(), rel, 'INSERT')
         AND pg_catalog.has_schema_privilege(treaty_at.caller(), (treaty_at.names_of(rel))[1], 'USAGE')
      OR treaty_at.may_read_images(rel)
$$;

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
-- keys, or have undone since treaty.seen. Those that keep_branches() has stored since have their branch
-- as the holder. Images are NULL for a caller that may not read every row.
-- native/rivals.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.rival_images(target oid, keys text[])
RETURNS TABLE (holder text, lock bigint, image text)
LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 5 SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off
SET jit = off AS $$
DECLARE
  by_key boolean := keys IS NOT NULL AND treaty_at.may_seek_keys(target);
BEGIN
  IF NOT treaty_at.keeps_former_rows() THEN
    RETURN;
  ELSIF by_key THEN
    RETURN QUERY
    SELECT c.xid COLLATE "default", c.lock,
           CASE WHEN (SELECT treaty_at.may_read_images(target)) THEN i.image END COLLATE "default"
    FROM unnest(keys) k, treaty_at.changes_of_key(k) c,
         LATERAL (VALUES (c.old_image), (c.new_image)) i (image)
    WHERE c.rel = target AND c.xid <> treaty_at.own_xid() AND i.image IS NOT NULL;
  ELSE
    RETURN QUERY
    SELECT c.xid COLLATE "default", CASE WHEN (SELECT treaty_at.may_read_images(target)) THEN c.lock END,
           CASE WHEN (SELECT treaty_at.may_read_images(target)) THEN i.image END COLLATE "default"
    FROM treaty_at.changes_in(target) c, LATERAL (VALUES (c.old_image), (c.new_image)) i (image)
    WHERE c.xid <> treaty_at.own_xid() AND i.image IS NOT NULL;
  END IF;
  IF current_setting('treaty.seen', true) <> '' THEN
    RETURN QUERY
    SELECT coalesce(treaty_at.branch_in(f.holder), f.holder), NULL::bigint,
           CASE WHEN (SELECT treaty_at.may_read_images(target)) THEN f.image END
    FROM treaty_at.former_since_seen(target) f
    WHERE f.holder IS NOT NULL
      AND (NOT by_key OR split_part(f.holder, ' ', 3) = ''
           OR split_part(f.holder, ' ', 3) IN (SELECT hashtext(k)::text FROM unnest(keys) k));
  END IF;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.former_images(target oid) RETURNS SETOF text
LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 1 SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
BEGIN
  RETURN QUERY SELECT CASE WHEN (SELECT treaty_at.may_read_images(target)) THEN f.image END
  FROM treaty_at.former_since_seen(target) f WHERE treaty_at.branch_in(f.holder) IS NULL;
  -- An error has taken the local transaction's own rows back, so any row may have been a partner. A constraint's
  -- error names its row, and needs no join.
  IF nullif(current_setting('treaty.error', true), '')::jsonb @> '{"table": null}' THEN
    RETURN NEXT NULL;
  END IF;
END $$;
