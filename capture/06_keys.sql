-- Writes the SQL that computes a table's locks. A lock is a hash of a name and some values.
-- Equal values must get the same lock; different values that share one only cause a needless wait.
-- So a value that cannot be hashed safely is left out. `side` is 'OLD' or 'NEW'.
--
-- DDL runs these generators. They are PL/pgSQL, because a function in SQL is planned at each call.

-- The columns of the primary key, in its order.
CREATE OR REPLACE FUNCTION treaty_at.key_columns(rel regclass) RETURNS name[] LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
  SELECT coalesce(array_agg(a.attname ORDER BY k.n), '{}')
  FROM pg_catalog.pg_constraint c, pg_catalog.unnest(c.conkey) WITH ORDINALITY k (attnum, n), pg_catalog.pg_attribute a
  WHERE c.conrelid = rel AND c.contype = 'p' AND a.attrelid = rel AND a.attnum = k.attnum);
END $$;

CREATE OR REPLACE FUNCTION treaty_at.list_sql(side text, columns name[]) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN (
  SELECT coalesce(pg_catalog.string_agg(pg_catalog.format('%s.%I', side, c), ', '), '') FROM pg_catalog.unnest(columns) c);
END $$;

-- The row as its image has it. Generated columns are NULL, unless the row needs them to be read back.
CREATE OR REPLACE FUNCTION treaty_at.row_sql(rel regclass, side text) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
  SELECT CASE WHEN bool_or(a.attgenerated <> '') THEN 'ROW(' || string_agg(
           CASE WHEN a.attgenerated = '' OR t.typtype = 'd' OR a.attname = ANY (treaty_at.key_columns(rel))
                THEN format('%s.%I', side, a.attname) ELSE 'NULL::text' END, ', ' ORDER BY a.attnum) || ')'
         ELSE side || '.*' END
  FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
  WHERE a.attrelid = rel AND a.attnum > 0 AND NOT a.attisdropped);
END $$;

CREATE OR REPLACE FUNCTION treaty_at.base_type(type oid) RETURNS regtype LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (SELECT CASE typtype WHEN 'd' THEN treaty_at.base_type(typbasetype) ELSE type::regtype END FROM pg_type WHERE oid = type);
END $$;

CREATE OR REPLACE FUNCTION treaty_at.operator_sql(operator oid) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
  SELECT pg_catalog.format('OPERATOR(%s.%s)', oprnamespace::regnamespace, oprname) FROM pg_catalog.pg_operator WHERE oid = operator);
END $$;

-- The operator by which the k-th column of a unique index or exclusion constraint finds a conflict.
CREATE OR REPLACE FUNCTION treaty_at.index_operator(i pg_index, k int) RETURNS oid LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN coalesce(
    (SELECT conexclop[k] FROM pg_catalog.pg_constraint WHERE conrelid = i.indrelid AND conindid = i.indexrelid AND contype <> 'f'),
    (SELECT o.amopopr FROM pg_catalog.pg_opclass p JOIN pg_catalog.pg_amop o ON o.amopfamily = p.opcfamily
     WHERE p.oid = i.indclass[k - 1] AND o.amopstrategy = 3 AND o.amoplefttype = p.opcintype AND o.amoprighttype = p.opcintype));
END $$;

-- `value` if its type has a hash function, which knows that 1.0 equals 1.00. Otherwise `fallback`.
CREATE OR REPLACE FUNCTION treaty_at.hashable_sql(rel regclass, side text, value text, fallback text) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  type regtype;
  hash bigint;
BEGIN
  EXECUTE format('SELECT pg_typeof(v), hash_record_extended(ROW(v), 0)'
                 ' FROM (SELECT (SELECT %s FROM (SELECT (NULL::%s).* LIMIT 0) %s) AS v) typed_null', value, rel, side) INTO type, hash;
  -- The hash of an enum is that of an oid, which a dump does not keep.
  RETURN CASE WHEN (SELECT typtype FROM pg_type WHERE oid = treaty_at.base_type(type)) = 'e'
              THEN format('format(''%%s'', %s)', value) ELSE value END;
EXCEPTION WHEN undefined_function THEN
  RETURN fallback;
END $$;

-- A lock is odd if an old snapshot could miss it.
CREATE OR REPLACE FUNCTION treaty_at.lock_sql(purpose text, rel regclass, names text, "values" text[], odd boolean)
RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
  SELECT format('hash_record_extended(ROW(%s), %L) %s', array_to_string(format('int8 %L', seed) || "values", ', '), seed,
                CASE WHEN odd THEN '| 1' ELSE '& -2' END)
  FROM pg_catalog.hashtextextended(pg_catalog.concat_ws(' ', purpose, coalesce(pg_catalog.pg_partition_root(rel), rel), names), 0) seed);
END $$;

-- Locks a row by its primary key, or else by all its values.
CREATE OR REPLACE FUNCTION treaty_at.row_lock_sql(rel regclass, side text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  RETURN (
  SELECT treaty_at.lock_sql('row', rel, NULL, array_agg(
           treaty_at.hashable_sql(rel, side, value, CASE WHEN key <> '{}' THEN format('treaty_at.image(ROW(%s))', value) END)
           ORDER BY a.attname), false)
  FROM treaty_at.key_columns(rel) key, pg_catalog.pg_attribute a, pg_catalog.format('%s.%I', side, a.attname) value
  WHERE a.attrelid = rel AND a.attnum > 0 AND NOT a.attisdropped
    AND (a.attname = ANY (key) OR key = '{}' AND a.attgenerated = ''));
END $$;

-- Whether an object's expressions run only compiled code. The triggers have the admin's rights,
-- so they must never call a function that a table's owner could have written.
CREATE OR REPLACE FUNCTION treaty_at.runs_compiled_code(catalog regclass, object oid, part int) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN NOT EXISTS (
    SELECT FROM pg_catalog.pg_depend d
    LEFT JOIN pg_catalog.pg_operator o ON d.refclassid = 'pg_operator'::regclass AND o.oid = d.refobjid
    LEFT JOIN pg_catalog.pg_proc p ON p.oid = CASE d.refclassid WHEN 'pg_proc'::regclass THEN d.refobjid ELSE o.oprcode END
    LEFT JOIN pg_catalog.pg_language l ON l.oid = p.prolang
    LEFT JOIN pg_catalog.pg_type t ON d.refclassid = 'pg_type'::regclass AND t.oid = d.refobjid
    WHERE d.classid = catalog AND d.objid = object AND d.objsubid = part
      AND (l.lanname NOT IN ('c', 'internal') OR t.typtype NOT IN ('b', 'e') OR t.typelem <> 0));
END $$;

CREATE OR REPLACE FUNCTION treaty_at.is_safe_to_evaluate(index regclass) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT treaty_at.runs_compiled_code('pg_catalog.pg_class', index, 0)
$$;

-- The value that a row has in a unique index or exclusion constraint; NULL if it cannot conflict.
CREATE OR REPLACE FUNCTION treaty_at.index_lock_sql(index regclass, side text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  i pg_index := (SELECT x FROM pg_index x WHERE x.indexrelid = index);
  operators oid[] := (SELECT conexclop FROM pg_constraint WHERE conrelid = i.indrelid AND conindid = index AND contype <> 'f');
  safe boolean := treaty_at.is_safe_to_evaluate(index);
  evaluates boolean := safe AND num_nonnulls(i.indexprs, i.indpred) > 0;
  alias text := CASE WHEN evaluates THEN (SELECT quote_ident(relname) FROM pg_class WHERE oid = i.indrelid) ELSE side END;
  conditions text[] := '{true}';
  hashed text[] := '{}';
  names text := '';
  value text;
BEGIN
  FOR k IN 1..i.indnkeyatts LOOP
    value := pg_get_indexdef(index, k, false);
    names := names || value || ',';
    CONTINUE WHEN i.indkey[k - 1] = 0 AND NOT safe;
    value := CASE i.indkey[k - 1] WHEN 0 THEN '(' || value || ')' ELSE alias || '.' || value END;
    IF NOT coalesce((to_jsonb(i) ->> 'indnullsnotdistinct')::boolean, false) THEN
      conditions := conditions || format('num_nulls(%s) = 0', value);
    END IF;
    CONTINUE WHEN (SELECT oprname <> '=' FROM pg_operator WHERE oid = operators[k])
      OR (SELECT NOT opcdefault AND opcnamespace <> 'pg_catalog'::regnamespace FROM pg_opclass WHERE oid = i.indclass[k - 1]);
    value := value || CASE i.indcollation[k - 1] WHEN 0 THEN '' ELSE ' COLLATE ' || i.indcollation[k - 1]::regcollation END;
    hashed := hashed || treaty_at.hashable_sql(i.indrelid, alias, value, format('treaty_at.image(ROW(%s))', value));
  END LOOP;
  value := format('CASE WHEN %s THEN %s END', array_to_string(conditions, ' AND '),
                  treaty_at.lock_sql('freed', i.indrelid, names, hashed, true));
  -- An expression may fail for rows outside the predicate. OFFSET keeps the planner from evaluating it.
  RETURN CASE WHEN evaluates THEN format('(SELECT %s FROM (SELECT %s.* OFFSET 0) %s WHERE %s)', value, side, alias,
                                         coalesce(pg_get_expr(i.indpred, i.indrelid), 'true'))
         ELSE value END;
END $$;

-- The referenced value of a foreign key. Both ends get the same lock.
CREATE OR REPLACE FUNCTION treaty_at.reference_lock_sql(fk pg_constraint, of_parent boolean, side text, purpose text)
RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  RETURN (
  SELECT format('CASE WHEN num_nulls(%s) = 0 THEN %s END', string_agg(value, ', ' ORDER BY p.attname),
           treaty_at.lock_sql(purpose, fk.confrelid, string_agg(p.attname, ',' ORDER BY p.attname) FILTER (WHERE comparable),
             array_agg(treaty_at.hashable_sql(CASE WHEN of_parent THEN fk.confrelid ELSE fk.conrelid END, side,
                                              collated, format('treaty_at.image(ROW(%s))', value))
                       ORDER BY p.attname) FILTER (WHERE comparable),
             -- The server's own check sees a parent that is newer than the snapshot only if it is partitioned.
             purpose = 'lost child' OR pg_partition_root(fk.confrelid) IS NOT NULL))
  FROM unnest(fk.conkey, fk.confkey, fk.conpfeqop) k (child, parent, operator)
  JOIN pg_catalog.pg_attribute c ON c.attrelid = fk.conrelid AND c.attnum = k.child
  JOIN pg_catalog.pg_attribute p ON p.attrelid = fk.confrelid AND p.attnum = k.parent
  JOIN pg_catalog.pg_operator o ON o.oid = k.operator,
  LATERAL (SELECT format('%s.%I', side, CASE WHEN of_parent THEN p.attname ELSE c.attname END) AS value,
                  ARRAY[treaty_at.base_type(c.atttypid), treaty_at.base_type(p.atttypid)] AS types) v,
  LATERAL (SELECT value || CASE WHEN 0 IN (p.attcollation, c.attcollation) THEN ''
                                ELSE ' COLLATE ' || p.attcollation::regcollation END AS collated,
                  o.oprname = '=' AND (types[1] = types[2] OR types <@ '{int2,int4,int8}' OR types <@ '{text,varchar}')
                    AS comparable) w);
END $$;

-- The unique indexes and exclusion constraints that the server enforces.
CREATE OR REPLACE FUNCTION treaty_at.unique_indexes(rel regclass) RETURNS SETOF pg_index LANGUAGE sql STABLE AS $$
  SELECT * FROM pg_catalog.pg_index WHERE indrelid = rel AND (indisunique OR indisexclusion) AND indisready
$$;

-- The columns that an index's key and predicate use.
CREATE OR REPLACE FUNCTION treaty_at.index_columns(i pg_index) RETURNS name[] LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(
    SELECT attname FROM pg_catalog.pg_attribute
    WHERE attrelid = i.indrelid AND attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1] || ARRAY(
      SELECT refobjsubid::int2 FROM pg_catalog.pg_depend
      WHERE classid = 'pg_class'::regclass AND objid = i.indexrelid AND refobjid = i.indrelid))
    ORDER BY attname);
END $$;

-- The constraints that depend on a table. This finds its children, for which pg_constraint has no index.
CREATE OR REPLACE FUNCTION treaty_at.constraints_on(rel regclass) RETURNS oid[] LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(SELECT objid FROM pg_catalog.pg_depend
               WHERE refclassid = 'pg_class'::regclass AND refobjid = rel AND classid = 'pg_constraint'::regclass);
END $$;

-- The foreign keys of which a table is the child or the parent. A key has a copy for each partition
-- at its other end, which is left out, because it has the same locks.
CREATE OR REPLACE FUNCTION treaty_at.foreign_keys(rel regclass) RETURNS TABLE (fk pg_constraint, of_parent boolean) LANGUAGE sql STABLE AS $$
  SELECT k, false FROM pg_catalog.pg_constraint k WHERE k.conrelid = rel AND k.contype = 'f'
    AND rel IS DISTINCT FROM (SELECT conrelid FROM pg_catalog.pg_constraint WHERE oid = k.conparentid)
  UNION ALL
  SELECT k, true FROM pg_catalog.pg_constraint k WHERE k.oid = ANY (treaty_at.constraints_on(rel)) AND k.confrelid = rel
    AND rel IS DISTINCT FROM (SELECT confrelid FROM pg_catalog.pg_constraint WHERE oid = k.conparentid)
$$;

-- The locks of a table's constraints. If one of `columns` changes, a global transaction holds the
-- lock, or else any writer needs it to be free. README.md explains the pairs.
CREATE OR REPLACE FUNCTION treaty_at.lock_rules(rel regclass)
RETURNS TABLE (side text, held boolean, lock_sql text, columns name[], is_deferrable boolean) LANGUAGE plpgsql AS $$
#variable_conflict use_column
BEGIN
  RETURN QUERY
  WITH rule AS (
    SELECT side, side = 'OLD' AS held, treaty_at.index_lock_sql(i.indexrelid, side) AS lock_sql,
           treaty_at.index_columns(i) AS columns, NOT i.indimmediate AS is_deferrable
    FROM treaty_at.unique_indexes(rel) i, unnest('{OLD,NEW}'::text[]) side
    UNION ALL
    SELECT side, held, treaty_at.reference_lock_sql(fk, of_parent, side, purpose),
           ARRAY(SELECT attname FROM pg_catalog.pg_attribute
                 WHERE attrelid = rel AND attnum = ANY (CASE WHEN of_parent THEN (fk).confkey ELSE (fk).conkey END) ORDER BY attname),
           (fk).condeferrable
    FROM treaty_at.foreign_keys(rel)
    JOIN (VALUES (true, 'NEW', true, 'new parent'), (false, 'NEW', false, 'new parent'),
                 (false, 'OLD', true, 'lost child'), (true, 'OLD', false, 'lost child')) r (of_parent, side, held, purpose)
      USING (of_parent)
  )
  SELECT side, held, lock_sql, columns, bool_or(is_deferrable) AND NOT held FROM rule GROUP BY 1, 2, 3, 4;
END $$;

-- A query of OLD, NEW and TG_OP for the locks that a write needs and holds in these unique indexes.
-- An index counts from the moment that the server enforces it.
CREATE OR REPLACE FUNCTION treaty_at.index_locks_sql(rel regclass, indexes oid[]) RETURNS text
LANGUAGE plpgsql SET quote_all_identifiers = off SET DateStyle = 'ISO, YMD' SET IntervalStyle = postgres
SET TimeZone = UTC SET extra_float_digits = 3 SET standard_conforming_strings = on SET jit = off AS $$
BEGIN
  RETURN (
  SELECT format('SELECT ARRAY[%s], ARRAY[%s] FROM (SELECT ($1).*) OLD, (SELECT ($2).*) NEW',
    string_agg(format($when$CASE WHEN $3 <> 'DELETE' AND %s THEN %s END$when$,
                      applies, treaty_at.index_lock_sql(i.indexrelid, 'NEW')), ', '),
    string_agg(format($when$CASE WHEN $3 <> 'INSERT' AND %1$s THEN %2$s END, CASE WHEN $3 = 'UPDATE' AND %1$s THEN %3$s END$when$,
                      applies, treaty_at.index_lock_sql(i.indexrelid, 'OLD'), treaty_at.row_lock_sql(rel, 'NEW')), ', '))
  FROM pg_catalog.pg_index i, treaty_at.index_columns(i) columns,
       format($when$($3 <> 'UPDATE' OR record_image_ne(ROW(%s), ROW(%s))) AND (SELECT indisready FROM pg_index WHERE indexrelid = %s::oid)$when$,
              treaty_at.list_sql('OLD', columns), treaty_at.list_sql('NEW', columns), i.indexrelid) applies
  WHERE i.indexrelid = ANY (indexes));
END $$;

-- That query for the unique indexes that a row trigger does not know, or NULL if there is none.
-- CREATE INDEX CONCURRENTLY commits its index long before an event trigger fires, and may fail in between.
CREATE OR REPLACE FUNCTION treaty_at.unknown_locks_sql(rel oid, known name[]) RETURNS text LANGUAGE plpgsql STRICT AS $$
DECLARE
  -- An old snapshot may show an index that is gone, and has no definition.
  unknown oid[] := ARRAY(
    SELECT indexrelid FROM pg_catalog.pg_index WHERE indrelid = rel AND indisunique AND indislive
      AND CASE WHEN (SELECT relname FROM pg_catalog.pg_class WHERE oid = indexrelid) <> ALL (known)
               THEN pg_get_indexdef(indexrelid) IS NOT NULL END);
BEGIN
  RETURN CASE WHEN unknown <> '{}' THEN treaty_at.index_locks_sql(rel, unknown) END;
END $$;

-- The next two functions spare a row trigger that lookup. They claim to be IMMUTABLE, so they run only when
-- the trigger is planned. The plan then has the table's oid as a constant, so the server plans again
-- whenever the table gets an index. An old snapshot may hide the index, and must leave nothing in the plan.
CREATE OR REPLACE FUNCTION treaty_at.planned_table(names text[]) RETURNS oid LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN (SELECT c.oid FROM pg_catalog.pg_class c
          WHERE c.relname = names[2]::name AND current_setting('transaction_isolation') LIKE 'read %'
            AND c.relnamespace = (SELECT oid FROM pg_catalog.pg_namespace WHERE nspname = names[1]::name));
END $$;

CREATE OR REPLACE FUNCTION treaty_at.planned_locks_sql(names text[], known name[]) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN treaty_at.unknown_locks_sql(treaty_at.planned_table(names), known);
END $$;
