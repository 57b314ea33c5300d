-- Decides whether DDL has changed a table in a way that could break a rollback.

-- A fact is the first letter of its kind, and a digest of its text. No text has an oid, which a
-- dump would change.
CREATE OR REPLACE FUNCTION treaty_at.fact(kind text, content text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
  SELECT pg_catalog.left(kind, 1) || pg_catalog.left(pg_catalog.md5(content), 12)
$$;

CREATE OR REPLACE FUNCTION treaty_at.is_kind(fact text, kind text) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
  SELECT pg_catalog.left(fact, 1) = pg_catalog.left(kind, 1)
$$;

-- The application's types in a table's columns, also inside domains, arrays, ranges and composite
-- types. `path` leads from the column to the type.
CREATE OR REPLACE FUNCTION treaty_at.own_types(rel regclass) RETURNS TABLE (path text, type oid)
LANGUAGE sql STABLE AS $$
  WITH RECURSIVE own_type (path, type) AS (
    SELECT attname::text COLLATE "C", atttypid FROM pg_attribute
    WHERE attrelid = rel AND attnum > 0 AND treaty_at.is_user_object(atttypid)
    UNION ALL
    SELECT path || '.' || part.name, part.type
    FROM own_type JOIN pg_type t ON t.oid = own_type.type, LATERAL (
      VALUES ('', t.typbasetype), ('', t.typelem)
      UNION ALL SELECT '', rngsubtype FROM pg_range
                WHERE t.typtype IN ('r', 'm') AND t.oid IN (rngtypid, rngmultitypid)
      UNION ALL SELECT attname::text, atttypid FROM pg_attribute
                WHERE attrelid = t.typrelid AND attnum > 0
    ) part (name, type) WHERE treaty_at.is_user_object(part.type)
  )
  SELECT * FROM own_type
$$;

-- The application's functions that a constraint calls.
CREATE OR REPLACE FUNCTION treaty_at.functions_of(id oid) RETURNS SETOF pg_proc
LANGUAGE sql STABLE AS $$
  SELECT p.*
  FROM pg_depend d JOIN pg_proc p ON d.refclassid = 'pg_proc'::regclass AND p.oid = d.refobjid
  WHERE d.classid = 'pg_constraint'::regclass AND d.objid = id
$$;

-- A constraint's definition, and the bodies of its functions.
CREATE OR REPLACE FUNCTION treaty_at.constraint_text(id oid) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  RETURN pg_get_constraintdef(id) || ARRAY(
    SELECT concat(p.prosrc, pg_get_function_sqlbody(p.oid)) COLLATE "C"
    FROM treaty_at.functions_of(id) p ORDER BY 1)::text;
END $$;

-- All that a table's functions, locks and images depend on. Its row trigger lists the facts for
-- which it was generated, and guard_change() decides by their kinds what a difference needs:
--   name    a name that is spelled in locks or images
--   rule    a rule that an older image may break
--   unique  a unique `index`, which is a rule for its columns only
--   text    text that only the functions have
CREATE OR REPLACE FUNCTION treaty_at.facts(rel regclass) RETURNS TABLE (fact text, index oid)
LANGUAGE plpgsql AS $$
BEGIN
  -- The table and its columns.
  RETURN QUERY
  SELECT treaty_at.fact(kind, content), NULL::oid FROM (VALUES
    ('name', coalesce(pg_partition_root(rel), rel)::text),
    ('text', rel::text),
    ('text', 'tags ' || treaty_at.tagged_columns(rel)::text),
    ('text', (treaty_at.undeclared_checks(rel)).code),
    ('rule', (SELECT pg_get_expr(relpartbound, oid) FROM pg_class WHERE oid = rel)),
    ('rule', concat(treaty_at.key_columns(rel), ARRAY(
      SELECT concat_ws(' ', attname, format_type(atttypid, atttypmod), attnotnull, attgenerated,
                       attcollation::regcollation, pg_get_expr(adbin, adrelid))
      FROM pg_attribute
      LEFT JOIN pg_attrdef ON adrelid = rel AND adnum = attnum AND attgenerated <> ''
      WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped ORDER BY attnum)))
  ) f (kind, content) WHERE content IS NOT NULL;

  -- CHECK, NOT NULL, PRIMARY KEY and EXCLUDE.
  RETURN QUERY
  SELECT treaty_at.fact('rule', content), NULL::oid
  FROM pg_constraint, treaty_at.constraint_text(oid) content
  WHERE conrelid = rel AND contype IN ('c', 'n', 'p', 'x') AND content IS NOT NULL;

  -- Foreign keys. `locks` has all that reference_lock_sql() uses.
  RETURN QUERY
  SELECT treaty_at.fact(kind, content), NULL::oid FROM treaty_at.foreign_keys(rel),
  concat(of_parent, coalesce(pg_partition_root((fk).confrelid), (fk).confrelid), (fk).condeferrable,
    ARRAY(SELECT ROW(p.attname, treaty_at.base_type(p.atttypid), p.attcollation::regcollation,
                     treaty_at.base_type(c.atttypid))
          FROM unnest((fk).conkey, (fk).confkey) k (child, parent)
          JOIN pg_attribute c ON c.attrelid = (fk).conrelid AND c.attnum = k.child
          JOIN pg_attribute p ON p.attrelid = (fk).confrelid AND p.attnum = k.parent
          ORDER BY p.attname)) locks,
  LATERAL (VALUES
    ('name', locks),
    ('rule', CASE WHEN of_parent THEN locks ELSE pg_get_constraintdef((fk).oid) END)
  ) f (kind, content) WHERE content IS NOT NULL;

  -- Unique indexes.
  RETURN QUERY
  SELECT treaty_at.fact(kind, content), i.indexrelid FROM treaty_at.unique_indexes(rel) i,
  LATERAL (VALUES
    ('name', (SELECT string_agg(pg_get_indexdef(i.indexrelid, k, false), ',')
              FROM generate_series(1, i.indnkeyatts) k)),
    ('unique', concat(substring(pg_get_indexdef(i.indexrelid), ' USING .*'),
                      i.indisvalid, i.indimmediate)),
    ('text', concat(i.indexrelid::regclass, treaty_at.is_safe_to_evaluate(i.indexrelid)))
  ) f (kind, content) WHERE content IS NOT NULL;

  -- The application's types.
  RETURN QUERY
  SELECT treaty_at.fact(kind, path || ' ' || content), NULL::oid
  FROM treaty_at.own_types(rel) own JOIN pg_type t ON t.oid = own.type, LATERAL (
    VALUES ('text', t.oid::regtype::text), ('rule', CASE WHEN t.typnotnull THEN 'NOT NULL' END)
    UNION ALL SELECT 'rule', treaty_at.constraint_text(oid) FROM pg_constraint
              WHERE contypid = t.oid
    UNION ALL SELECT 'name', enumlabel::text FROM pg_enum WHERE enumtypid = t.oid
    UNION ALL SELECT 'name', string_agg(attname, ',' ORDER BY attnum) FROM pg_attribute
              WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped
  ) f (kind, content) WHERE content IS NOT NULL;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.fact_list(rel regclass) RETURNS text[] LANGUAGE plpgsql AS $$
BEGIN
  RETURN ARRAY(SELECT DISTINCT fact COLLATE "C" FROM treaty_at.facts(rel) ORDER BY 1);
END $$;

-- The list in the first line of a row trigger's body.
CREATE OR REPLACE FUNCTION treaty_at.listed_facts(source text) RETURNS text[]
LANGUAGE sql IMMUTABLE AS $$
  SELECT pg_catalog.string_to_array(pg_catalog.substring(source, '^-- Facts: ([ 0-9a-z]*)'), ' ')
$$;

-- Whether the facts `these` have one of this kind that `those` lack.
CREATE OR REPLACE FUNCTION treaty_at.has_extra(kind text, these text[], those text[])
RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN EXISTS (SELECT FROM unnest(these) f
                 WHERE treaty_at.is_kind(f, kind) AND f <> ALL (coalesce(those, '{}')));
END $$;

-- Waits for the holders whose rollback the step from the `old` facts to the `new` ones could break.
--
-- A new rule needs no lock of ours. The server's own lock has kept writers out, or else its
-- validation has seen every row but those of the present holders.
--
-- A rename takes no lock on the tables that spell the name, so ddl/renames.sql keeps their branches
-- out. If the facts are unknown, the table is locked, also against writers outside global
-- transactions: one that is under way would go on with the old trigger, and could miss later locks.
CREATE OR REPLACE FUNCTION treaty_at.guard_change(rel regclass, old text[], new text[])
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  is_renamed boolean := treaty_at.has_extra('name', new, old)
                        AND treaty_at.has_extra('name', old, new);
  indexed name[];
BEGIN
  IF is_renamed THEN
    PERFORM treaty_at.begin_rename(rel);
    PERFORM treaty_at.guard_table(rel);
  ELSIF old IS NULL OR new IS NULL THEN
    EXECUTE format('LOCK TABLE ONLY %s IN SHARE ROW EXCLUSIVE MODE', rel);
    PERFORM treaty_at.guard_table(rel);
  ELSIF treaty_at.has_extra('rule', new, old) THEN
    PERFORM treaty_at.guard_table(rel);
  ELSIF treaty_at.has_extra('unique', new, old) THEN
    indexed := ARRAY(
      SELECT unnest(treaty_at.input_columns(i))
      FROM treaty_at.facts(rel) f JOIN pg_index i ON i.indexrelid = f.index
      WHERE treaty_at.is_kind(f.fact, 'unique') AND f.fact <> ALL (old));
    PERFORM treaty_at.guard_holders(rel, treaty_at.holders_of_columns(rel, indexed));
  END IF;
END $$;
