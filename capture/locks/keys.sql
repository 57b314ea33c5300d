-- Writes the SQL that computes a table's locks. A lock is a hash of a name and some values.
-- Equal values must get the same lock; different values that share one only cause a needless wait.
-- So a value that cannot be hashed safely is left out. `side` is 'OLD' or 'NEW'.
--
-- DDL runs these generators. They are PL/pgSQL, because a function in SQL is planned at each call.

-- The columns of the primary key, in its order.
CREATE OR REPLACE FUNCTION treaty_at.key_columns(rel regclass) RETURNS name[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(
    SELECT a.attname FROM pg_constraint c, unnest(c.conkey) WITH ORDINALITY k (attnum, n)
    JOIN pg_attribute a ON a.attrelid = rel AND a.attnum = k.attnum
    WHERE c.conrelid = rel AND c.contype = 'p' ORDER BY k.n);
END $$;

-- For example: OLD.id, OLD.name
CREATE OR REPLACE FUNCTION treaty_at.list_sql(side text, columns name[]) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN array_to_string(ARRAY(SELECT format('%s.%I', side, c) FROM unnest(columns) c), ', ');
END $$;

-- A condition: an UPDATE has changed the bytes of one of these columns.
-- native/rules.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.changed_sql(columns name[]) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN format('record_image_ne(ROW(%s), ROW(%s))',
                treaty_at.list_sql('OLD', columns), treaty_at.list_sql('NEW', columns));
END $$;

-- The row as its image has it. Generated columns are NULL, unless the row needs them to be read
-- back.
CREATE OR REPLACE FUNCTION treaty_at.row_sql(rel regclass, side text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
  columns text;
BEGIN
  IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = rel AND attgenerated <> '') THEN
    RETURN side || '.*';
  END IF;
  SELECT string_agg(CASE WHEN a.attgenerated = ''
                           OR t.typtype = 'd' -- a domain may reject NULL
                           OR a.attname = ANY (treaty_at.key_columns(rel))
                         THEN format('%s.%I', side, a.attname) ELSE 'NULL::text' END,
                    ', ' ORDER BY a.attnum)
  INTO columns FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
  WHERE a.attrelid = rel AND a.attnum > 0 AND NOT a.attisdropped;
  RETURN format('ROW(%s)', columns);
END $$;

CREATE OR REPLACE FUNCTION treaty_at.base_type(type oid) RETURNS regtype
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (SELECT CASE typtype WHEN 'd' THEN treaty_at.base_type(typbasetype) ELSE type::regtype END
          FROM pg_type WHERE oid = type);
END $$;

CREATE OR REPLACE FUNCTION treaty_at.operator_sql(operator oid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
    SELECT pg_catalog.format('OPERATOR(%s.%s)', oprnamespace::regnamespace, oprname)
    FROM pg_catalog.pg_operator WHERE oid = operator);
END $$;

-- The operator by which the k-th column of a unique index or exclusion constraint finds a conflict.
CREATE OR REPLACE FUNCTION treaty_at.index_operator(i pg_index, k int) RETURNS oid
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN coalesce(
    (SELECT conexclop[k] FROM pg_catalog.pg_constraint
     WHERE conrelid = i.indrelid AND conindid = i.indexrelid AND contype <> 'f'),
    (SELECT o.amopopr FROM pg_catalog.pg_opclass p
     JOIN pg_catalog.pg_amop o ON o.amopfamily = p.opcfamily
     WHERE p.oid = i.indclass[k - 1] AND o.amopstrategy = 3 -- a B-tree's equality
       AND o.amoplefttype = p.opcintype AND o.amoprighttype = p.opcintype));
END $$;

-- `value` if its type has a hash function, which knows that 1.0 equals 1.00. Otherwise `fallback`.
CREATE OR REPLACE FUNCTION treaty_at.hashable_sql(rel regclass, side text, value text,
                                                  fallback text)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  type regtype;
  ignored bigint;
BEGIN
  -- This hashes a NULL of the value's type, without evaluating the value.
  EXECUTE treaty_at.fill($sql$
    SELECT pg_typeof(v), hash_record_extended(ROW(v), 0)
    FROM (SELECT (SELECT {value} FROM (SELECT (NULL::{table}).* LIMIT 0) {side})) typed (v)$sql$,
    'value', value, 'table', rel::text, 'side', side) INTO type, ignored;
  -- The hash of an enum is that of an oid, which a dump does not keep.
  IF (SELECT typtype FROM pg_type WHERE oid = treaty_at.base_type(type)) = 'e' THEN
    RETURN format('format(''%%s'', %s)', value);
  END IF;
  RETURN value;
EXCEPTION WHEN undefined_function THEN
  RETURN fallback;
END $$;

-- The lock of some values. Its name is the purpose, the table or its partition root, and the
-- columns' `names`. A lock is `odd` if an old snapshot could miss it; see has_claim().
-- native/rules.c computes the same hash in C. Change both; tests/live/capture/twins.py compares them.
CREATE OR REPLACE FUNCTION treaty_at.lock_sql(purpose text, rel regclass, names text,
                                              "values" text[], odd boolean)
RETURNS text LANGUAGE plpgsql STABLE SET quote_all_identifiers = off AS $$
DECLARE
  name text := concat_ws(' ', purpose, coalesce(pg_partition_root(rel), rel), names);
  seed text := quote_literal(hashtextextended(name, 0));
BEGIN
  RETURN treaty_at.fill('hash_record_extended(ROW({fields}), {seed}) {set_last_bit}',
    'fields', array_to_string(('int8 ' || seed) || "values", ', '), -- skips a NULL
    'seed', seed,
    'set_last_bit', CASE WHEN odd THEN '| 1' ELSE '& -2' END);
END $$;

-- Locks a row by its primary key, or else by all its values.
CREATE OR REPLACE FUNCTION treaty_at.row_lock_sql(rel regclass, side text) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  key name[] := treaty_at.key_columns(rel);
  hashed text[];
  value text;
BEGIN
  FOR value IN
    SELECT format('%s.%I', side, attname) FROM pg_attribute
    WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped
      AND (attname = ANY (key) OR key = '{}' AND attgenerated = '')
    ORDER BY attname
  LOOP
    hashed := hashed || treaty_at.hashable_sql(rel, side, value,
      fallback => CASE WHEN key <> '{}' THEN format('treaty_at.image(ROW(%s))', value) END);
  END LOOP;
  RETURN treaty_at.lock_sql('row', rel, NULL, hashed, odd => false);
END $$;

-- Whether an object's expressions run only compiled code. The triggers have the admin's rights,
-- so they must never call a function that a table's owner could have written.
CREATE OR REPLACE FUNCTION treaty_at.runs_compiled_code(catalog regclass, object oid, part int)
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  -- pg_depend leaves out the server's own functions, operators and types.
  RETURN NOT EXISTS (
    SELECT FROM pg_depend d
    LEFT JOIN pg_operator o ON d.refclassid = 'pg_operator'::regclass AND o.oid = d.refobjid
    LEFT JOIN pg_proc p
      ON p.oid = CASE d.refclassid WHEN 'pg_proc'::regclass THEN d.refobjid ELSE o.oprcode END
    LEFT JOIN pg_language l ON l.oid = p.prolang
    LEFT JOIN pg_type t ON d.refclassid = 'pg_type'::regclass AND t.oid = d.refobjid
    WHERE d.classid = catalog AND d.objid = object AND d.objsubid = part
      AND (l.lanname NOT IN ('c', 'internal')
           -- Only a base type or an enum cannot contain a domain, which has checks.
           OR t.typtype NOT IN ('b', 'e') OR t.typelem <> 0));
END $$;

CREATE OR REPLACE FUNCTION treaty_at.is_safe_to_evaluate(index regclass) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT treaty_at.runs_compiled_code('pg_catalog.pg_class', index, 0)
$$;

-- The `freed` lock of a row's value in a unique index or exclusion constraint. The lock is NULL if
-- the row cannot conflict there.
CREATE OR REPLACE FUNCTION treaty_at.index_lock_sql(index regclass, side text) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  i pg_index := (SELECT x FROM pg_index x WHERE x.indexrelid = index);
  exclusion_operators oid[] := (SELECT conexclop FROM pg_constraint
                                WHERE conrelid = i.indrelid AND conindid = index
                                  AND contype <> 'f');
  nulls_conflict boolean := to_jsonb(i) ->> 'indnullsnotdistinct'; -- NULL in PostgreSQL 14
  is_safe boolean := treaty_at.is_safe_to_evaluate(index);
  evaluates boolean := is_safe AND num_nonnulls(i.indexprs, i.indpred) > 0;
  alias text := side;
  conditions text[] := '{true}';
  hashed text[] := '{}';
  names text := '';
  is_expression boolean;
  value text;
  lock text;
BEGIN
  IF evaluates THEN
    SELECT quote_ident(relname) INTO alias FROM pg_class WHERE oid = i.indrelid;
  END IF;
  FOR k IN 1..i.indnkeyatts LOOP
    value := pg_get_indexdef(index, k, false);
    names := names || value || ',';
    is_expression := i.indkey[k - 1] = 0;
    CONTINUE WHEN is_expression AND NOT is_safe;
    value := CASE WHEN is_expression THEN '(' || value || ')' ELSE alias || '.' || value END;
    IF nulls_conflict IS NOT TRUE THEN
      conditions := conditions || format('num_nulls(%s) = 0', value);
    END IF;
    -- A hash knows only the type's own equality, not an overlap or another operator class.
    CONTINUE WHEN (SELECT oprname <> '=' FROM pg_operator WHERE oid = exclusion_operators[k]);
    CONTINUE WHEN (SELECT NOT opcdefault AND opcnamespace <> 'pg_catalog'::regnamespace
                   FROM pg_opclass WHERE oid = i.indclass[k - 1]);
    IF i.indcollation[k - 1] <> 0 THEN
      value := value || ' COLLATE ' || i.indcollation[k - 1]::regcollation;
    END IF;
    hashed := hashed || treaty_at.hashable_sql(i.indrelid, alias, value,
                                               format('treaty_at.image(ROW(%s))', value));
  END LOOP;
  lock := format('CASE WHEN %s THEN %s END', array_to_string(conditions, ' AND '),
                 treaty_at.lock_sql('freed', i.indrelid, names, hashed, odd => true));
  IF NOT evaluates THEN
    RETURN lock;
  END IF;
  -- An expression may fail for rows outside the predicate, so OFFSET keeps it from the planner.
  RETURN treaty_at.fill('(SELECT {lock} FROM (SELECT {side}.* OFFSET 0) {alias} WHERE {predicate})',
    'lock', lock, 'side', side, 'alias', alias,
    'predicate', coalesce(pg_get_expr(i.indpred, i.indrelid), 'true'));
END $$;

-- The `new parent` or `lost child` lock of a foreign key's value. Both ends get the same lock,
-- because both use the parent's name, column names and collations.
CREATE OR REPLACE FUNCTION treaty_at.reference_lock_sql(fk pg_constraint, of_parent boolean,
                                                        side text, purpose text)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  rel regclass := CASE WHEN of_parent THEN fk.confrelid ELSE fk.conrelid END;
  -- The server itself refuses a parent that is newer than the snapshot, unless it is partitioned.
  needs_claim boolean := purpose = 'lost child' OR pg_partition_root(fk.confrelid) IS NOT NULL;
  pair record;
  value text;
  all_values text[];
  names text[];
  hashed text[];
BEGIN
  FOR pair IN
    SELECT p.attname AS parent, c.attname AS child, o.oprname,
           ARRAY[treaty_at.base_type(c.atttypid), treaty_at.base_type(p.atttypid)] AS types,
           CASE WHEN 0 IN (p.attcollation, c.attcollation) THEN ''
                ELSE ' COLLATE ' || p.attcollation::regcollation END AS collation_sql
    FROM unnest(fk.conkey, fk.confkey, fk.conpfeqop) k (child, parent, operator)
    JOIN pg_attribute c ON c.attrelid = fk.conrelid AND c.attnum = k.child
    JOIN pg_attribute p ON p.attrelid = fk.confrelid AND p.attnum = k.parent
    JOIN pg_operator o ON o.oid = k.operator
    ORDER BY p.attname
  LOOP
    value := format('%s.%I', side, CASE WHEN of_parent THEN pair.parent ELSE pair.child END);
    all_values := all_values || value;
    -- Only these pairs of types give equal values the same hash.
    IF pair.oprname = '=' AND (pair.types[1] = pair.types[2] OR pair.types <@ '{int2,int4,int8}'
                               OR pair.types <@ '{text,varchar}') THEN
      names := names || pair.parent::text;
      hashed := hashed || treaty_at.hashable_sql(rel, side, value || pair.collation_sql,
                                                 format('treaty_at.image(ROW(%s))', value));
    END IF;
  END LOOP;
  RETURN format('CASE WHEN num_nulls(%s) = 0 THEN %s END', array_to_string(all_values, ', '),
    treaty_at.lock_sql(purpose, fk.confrelid, array_to_string(names, ','), hashed, needs_claim));
END $$;

-- The unique indexes and exclusion constraints that the server enforces.
CREATE OR REPLACE FUNCTION treaty_at.unique_indexes(rel regclass) RETURNS SETOF pg_index
LANGUAGE sql STABLE AS $$
  SELECT * FROM pg_catalog.pg_index
  WHERE indrelid = rel AND (indisunique OR indisexclusion) AND indisready
$$;

-- The columns that an index's key and predicate use.
CREATE OR REPLACE FUNCTION treaty_at.index_columns(i pg_index) RETURNS name[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(
    SELECT attname FROM pg_catalog.pg_attribute
    WHERE attrelid = i.indrelid AND attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1] || ARRAY(
      SELECT refobjsubid::int2 FROM pg_catalog.pg_depend
      WHERE classid = 'pg_class'::regclass AND objid = i.indexrelid AND refobjid = i.indrelid))
    ORDER BY attname);
END $$;

-- The constraints that depend on a table. This finds its children, for which pg_constraint has no
-- index.
CREATE OR REPLACE FUNCTION treaty_at.constraints_on(rel regclass) RETURNS oid[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(SELECT objid FROM pg_catalog.pg_depend
               WHERE refclassid = 'pg_class'::regclass AND refobjid = rel
                 AND classid = 'pg_constraint'::regclass);
END $$;

-- The foreign keys of which a table is the child or the parent. A key has a copy for each partition
-- at its other end, which is left out, because it has the same locks.
CREATE OR REPLACE FUNCTION treaty_at.foreign_keys(rel regclass)
RETURNS TABLE (fk pg_constraint, of_parent boolean) LANGUAGE sql STABLE AS $$
  SELECT k, false FROM pg_constraint k
  WHERE k.conrelid = rel AND k.contype = 'f'
    AND rel IS DISTINCT FROM (SELECT conrelid FROM pg_constraint WHERE oid = k.conparentid)
  UNION ALL
  SELECT k, true FROM pg_constraint k
  WHERE k.oid = ANY (treaty_at.constraints_on(rel)) AND k.confrelid = rel
    AND rel IS DISTINCT FROM (SELECT confrelid FROM pg_constraint WHERE oid = k.conparentid)
$$;

-- The locks of a table's constraints, as in section 3 of README.md. A rule applies when a write
-- removes (`side` OLD) or adds (NEW) the values of its `columns`. If it is `held`, a global
-- transaction then takes the lock. Otherwise every writer needs the lock to be free.
CREATE OR REPLACE FUNCTION treaty_at.lock_rules(rel regclass)
RETURNS TABLE (side text, held boolean, lock_sql text, columns name[], is_deferrable boolean)
LANGUAGE plpgsql AS $$
#variable_conflict use_column
BEGIN
  RETURN QUERY
  WITH index_role (side, held) AS (VALUES
    ('OLD', true), -- frees a unique value
    ('NEW', false) -- takes it
  ), reference_role (purpose, of_parent, side, held) AS (VALUES
    ('new parent', true,  'NEW', true),  -- adds a referenced value
    ('new parent', false, 'NEW', false), -- refers to it
    ('lost child', false, 'OLD', true),  -- removes a reference
    ('lost child', true,  'OLD', false)  -- removes the referenced value
  ), rule (side, held, lock_sql, columns, is_deferrable) AS (
    SELECT side, held, treaty_at.index_lock_sql(i.indexrelid, side), treaty_at.index_columns(i),
           NOT i.indimmediate
    FROM treaty_at.unique_indexes(rel) i, index_role
    UNION ALL
    SELECT side, held, treaty_at.reference_lock_sql(fk, of_parent, side, purpose),
           ARRAY(SELECT attname FROM pg_attribute
                 WHERE attrelid = rel
                   AND attnum = ANY (CASE WHEN of_parent THEN (fk).confkey ELSE (fk).conkey END)
                 ORDER BY attname),
           (fk).condeferrable
    FROM treaty_at.foreign_keys(rel) JOIN reference_role USING (of_parent)
  )
  SELECT side, held, lock_sql, columns, bool_or(is_deferrable) AND NOT held FROM rule
  GROUP BY side, held, lock_sql, columns;
END $$;

-- A query of OLD, NEW and TG_OP, as $1 to $3, for the locks that a write needs and holds in these
-- unique indexes. An index counts from the moment that the server enforces it.
CREATE OR REPLACE FUNCTION treaty_at.index_locks_sql(rel regclass, indexes oid[]) RETURNS text
LANGUAGE plpgsql SET quote_all_identifiers = off SET DateStyle = 'ISO, YMD'
SET IntervalStyle = postgres SET TimeZone = UTC SET extra_float_digits = 3
SET standard_conforming_strings = on SET jit = off AS $$
DECLARE
  i pg_index;
  applies text;
  needs text[];
  holds text[];
BEGIN
  FOR i IN SELECT * FROM pg_index WHERE indexrelid = ANY (indexes) LOOP
    applies := treaty_at.fill($sql$($3 <> 'UPDATE' OR {changed})
      AND (SELECT indisready FROM pg_index WHERE indexrelid = {index}::oid)$sql$,
      'changed', treaty_at.changed_sql(treaty_at.index_columns(i)), 'index', i.indexrelid::text);
    needs := needs || treaty_at.fill($sql$
      CASE WHEN $3 <> 'DELETE' AND {applies} THEN {new_value_lock} END$sql$,
      'applies', applies, 'new_value_lock', treaty_at.index_lock_sql(i.indexrelid, 'NEW'));
    holds := holds || treaty_at.fill($sql$
      CASE WHEN $3 <> 'INSERT' AND {applies} THEN {old_value_lock} END,
      CASE WHEN $3 = 'UPDATE' AND {applies} THEN {new_row_lock} END$sql$,
      'applies', applies, 'old_value_lock', treaty_at.index_lock_sql(i.indexrelid, 'OLD'),
      'new_row_lock', treaty_at.row_lock_sql(rel, 'NEW'));
  END LOOP;
  RETURN treaty_at.fill($sql$
    SELECT ARRAY[{needs}]::bigint[], ARRAY[{holds}]::bigint[]
    FROM (SELECT ($1).*) OLD, (SELECT ($2).*) NEW$sql$,
    'needs', array_to_string(needs, ','), 'holds', array_to_string(holds, ','));
END $$;

-- That query for the unique indexes that a row trigger does not know, or NULL if there is none.
-- CREATE INDEX CONCURRENTLY commits its index long before an event trigger fires, and may fail in
-- between.
CREATE OR REPLACE FUNCTION treaty_at.unknown_locks_sql(rel oid, known name[]) RETURNS text
LANGUAGE plpgsql STRICT AS $$
DECLARE
  -- An old snapshot may show an index that is gone, and has no definition.
  unknown oid[] := ARRAY(
    SELECT indexrelid FROM pg_catalog.pg_index WHERE indrelid = rel AND indisunique AND indislive
      AND CASE WHEN (SELECT relname FROM pg_catalog.pg_class WHERE oid = indexrelid) <> ALL (known)
               THEN pg_get_indexdef(indexrelid) IS NOT NULL END);
BEGIN
  RETURN CASE WHEN unknown <> '{}' THEN treaty_at.index_locks_sql(rel, unknown) END;
END $$;

-- The next two functions spare a row trigger that lookup. They claim to be IMMUTABLE, so they run
-- only when the trigger is planned. The plan then has the table's oid as a constant, so the server
-- plans again whenever the table gets an index. An old snapshot may hide the index, and must leave
-- nothing in the plan.
CREATE OR REPLACE FUNCTION treaty_at.planned_table(names text[]) RETURNS oid
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN (SELECT c.oid FROM pg_catalog.pg_class c
          WHERE c.relname = names[2]::name AND NOT treaty_at.has_old_snapshot()
            AND c.relnamespace = (SELECT oid FROM pg_catalog.pg_namespace
                                  WHERE nspname = names[1]::name));
END $$;

CREATE OR REPLACE FUNCTION treaty_at.planned_locks_sql(names text[], known name[]) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN treaty_at.unknown_locks_sql(treaty_at.planned_table(names), known);
END $$;
