-- Finds the scans of a plan, as EXPLAIN (VERBOSE, FORMAT JSON) prints it, and their conditions.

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

-- For an Append over the partitions of one table: its `members`, which are their scans' aliases, the
-- table `rel`, and its `alias`. Otherwise NULL. A plan shows that alias only in conditions, but the
-- server names the members ALIAS_1, ALIAS_2 and so on. Any other such name in the plan leaves a doubt.
CREATE OR REPLACE FUNCTION treaty_at.partitioned_scan(node jsonb, aliases jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
    WITH member AS MATERIALIZED (
      SELECT scan ->> 'Alias' AS alias, substring(scan ->> 'Alias', '^(.+)_[0-9]+$') AS parent,
             pg_partition_root(treaty_at.scanned_table(scan))::oid AS root
      FROM jsonb_array_elements(node -> 'Plans') child,
           LATERAL (SELECT CASE child ->> 'Node Type' WHEN 'Sort' THEN child #> '{Plans,0}'
                           ELSE child END) s (scan)
      WHERE child ->> 'Parent Relationship' = 'Member')
    SELECT jsonb_build_object('alias', parent, 'rel', root, 'members', jsonb_agg(alias))
    FROM member WHERE root IS NOT NULL GROUP BY parent, root
    HAVING CASE WHEN count(*) = (SELECT count(*) FROM member) THEN count(*) = (
      SELECT count(*) FROM jsonb_array_elements_text(aliases) other
      WHERE parent IN (other, substring(other, '^(.+)_[0-9]+$'))) END);
END $$;

-- The scans below a node, by their aliases:
--   own     the scan's conditions
--   joins   those of the joins above it that drop its rows without a partner. A join's condition
--           passes only through nodes that hand on each row by itself, so not through a LIMIT
--   named   whether the alias means only this scan. Above a UNION, the first arm's stands for all
--   parent  for a partition, the alias by which the joins name it. That has partitioned_scan()'s entry
--   within  if present, the only scans that can narrow this one
-- `aliases` are those of the whole plan.
CREATE OR REPLACE FUNCTION treaty_at.scans_of(node jsonb, joins text[], named boolean, aliases jsonb)
RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
DECLARE
  kind text := node ->> 'Node Type';
  rel oid := treaty_at.scanned_table(node);
  scans jsonb := '{}';
  child jsonb;
  side text;
  passed text[];
  parent jsonb;
  below jsonb;
  member text;
  parts jsonb[]; -- to append to an array copies nothing
BEGIN
  IF rel IS NOT NULL THEN
    scans := jsonb_build_object(node ->> 'Alias', jsonb_build_object(
      'rel', rel, 'named', named, 'rows', node -> 'Plan Rows',
      'joins', array_to_string(joins, ' AND '),
      'own', concat_ws(' AND ', node ->> 'Index Cond', node ->> 'Recheck Cond', node ->> 'Filter')));
  END IF;
  IF NOT node ? 'Plans' THEN
    RETURN scans;
  ELSIF kind IN ('Append', 'Merge Append') THEN
    parent := treaty_at.partitioned_scan(node, aliases);
  END IF;
  IF parent IS NOT NULL THEN
    scans := jsonb_build_object(parent ->> 'alias', parent || jsonb_build_object('named', named));
    named := false;
  ELSIF kind NOT IN ('Nested Loop', 'Hash Join', 'Merge Join', 'Hash', 'Sort', 'Incremental Sort',
                     'Materialize', 'Memoize', 'Gather', 'Gather Merge') THEN
    joins := '{}';
    named := named AND (rel IS NOT NULL OR kind IN (
      'Limit', 'LockRows', 'ModifyTable', 'Aggregate', 'Group', 'Unique', 'Result', 'WindowAgg',
      'Subquery Scan'));
  END IF;
  FOR child IN SELECT jsonb_array_elements(node -> 'Plans') LOOP
    side := child ->> 'Parent Relationship';
    passed := CASE WHEN side IN ('Outer', 'Inner', 'Member') THEN joins ELSE '{}' END;
    IF side = 'Inner' AND node ->> 'Join Type' IN ('Inner', 'Semi', 'Right Semi', 'Left', 'Anti')
       OR side = 'Outer'
          AND node ->> 'Join Type' IN ('Inner', 'Semi', 'Right Semi', 'Right', 'Right Anti') THEN
      passed := passed || ARRAY[node ->> 'Hash Cond', node ->> 'Merge Cond', node ->> 'Join Filter'];
    END IF;
    below := treaty_at.scans_of(child, passed, named, aliases);
    IF side = 'Member' AND parent IS NOT NULL THEN
      member := coalesce(child ->> 'Alias', child #>> '{Plans,0,Alias}');
      below := jsonb_set(below, ARRAY[member, 'parent'], parent -> 'alias');
    ELSIF kind = 'ModifyTable' AND side = 'SubPlan' THEN
      -- Here the target's alias means the new row, which need not pass the target's scan.
      SELECT jsonb_object_agg(key, value || jsonb_build_object(
               'within', ARRAY(SELECT jsonb_object_keys(below))))
      INTO below FROM jsonb_each(below);
    END IF;
    parts := array_append(parts, below);
  END LOOP;
  IF cardinality(parts) = 1 THEN
    RETURN scans || coalesce(below, '{}');
  END IF;
  RETURN (SELECT coalesce(jsonb_object_agg(key, value), '{}')
          FROM unnest(parts || scans) part, jsonb_each(part));
END $$;

CREATE OR REPLACE FUNCTION treaty_at.scans_in(plan jsonb) RETURNS jsonb LANGUAGE sql STABLE AS $$
  SELECT treaty_at.scans_of(coalesce(plan -> 0 -> 'Plan', '{}'), '{}', true,
    pg_catalog.jsonb_path_query_array(plan,
      'strict $.** ? (@."Node Type" != "ModifyTable" && exists (@.Alias)).Alias'))
$$;

-- Conditions with AND between them, or none, as one operand for read_condition(). The last AND makes
-- it a conjunction even then, and its empty operand counts as true.
CREATE OR REPLACE FUNCTION treaty_at.as_conjunction(conditions text) RETURNS text
LANGUAGE sql STABLE AS $$ SELECT pg_catalog.format('(%s AND )', conditions) $$;

-- A scan's entry, with what read_condition() says. `aliases` gives its rows their names in a FROM.
CREATE OR REPLACE FUNCTION treaty_at.read_scan(alias text, scans jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
  scan jsonb := scans -> alias;
  own record := treaty_at.read_condition(treaty_at.as_conjunction(scan ->> 'own'), alias, scans);
  joins record;
BEGIN
  IF scan ->> 'joins' <> '' THEN
    joins := treaty_at.read_condition(treaty_at.as_conjunction(scan ->> 'joins'),
                                      coalesce(scan ->> 'parent', alias), scans);
    own.ties := own.ties || joins.ties;
  END IF;
  RETURN scan || to_jsonb(own) || jsonb_build_object('alias', alias, 'aliases', concat(
    quote_ident(alias), format(', LATERAL (SELECT %I.*) ', alias) || quote_ident(scan ->> 'parent')));
END $$;
