-- Describes a table's locks to the extension, in one comment of its row trigger. So C and PL/pgSQL always
-- work from the same facts, and DDL renews both at once. native/rules.c reads the line.
--
-- Each item is a letter, and lists of numbers with a slash between them. A name stands as its hashtext().
--
--   K COLUMNS         the primary key, in its order
--   U COLUMNS         the columns of the unique indexes
--   I NAMES           those indexes
--   S COLUMNS         one of sought_keys()
--   T COLUMNS / LAYOUT  the tagged columns (reads/tags.sql)
--   G                 an image lacks generated columns
--   R / LOCK          the row's lock
--   N COLUMNS / LOCK  a rule of lock_rules() that needs a lock for NEW; n for OLD. H and h hold one.
--                     Without a LOCK, a write to which the rule applies is left to PL/pgSQL
--
-- A LOCK is SEED ODD / COLUMNS, as in lock_sql().

CREATE OR REPLACE FUNCTION treaty_at.native_names(names name[]) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN array_to_string(ARRAY(SELECT ' ' || hashtext(n::text) FROM unnest(names) n), '');
END $$;

-- The names in a text such as: OLD.id, OLD."Name"
CREATE OR REPLACE FUNCTION treaty_at.columns_in(list text) RETURNS name[] LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN ARRAY(SELECT coalesce(m[1], replace(m[2], '""', '"'))
               FROM regexp_matches(list COLLATE "C", '(?:OLD|NEW)[.](?:([a-z0-9_]+)|"((?:[^"]|"")+)")', 'g') m);
END $$;

-- The LOCK for a lock's SQL, or NULL unless that only hashes plain columns. Unless it is the row's lock,
-- it must also be NULL exactly if one of them is.
CREATE OR REPLACE FUNCTION treaty_at.native_lock(lock_sql text, is_row_lock boolean) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  value CONSTANT text := '(?:OLD|NEW)[.](?:[a-z0-9_]+|"(?:[^"]|"")+")';
  not_null CONSTANT text := 'num_nulls[(]' || value || '(?:, ' || value || ')*[)] = 0';
  m text[] := regexp_match(lock_sql COLLATE "C",
    '^(?:CASE WHEN (?:true AND )?(' || not_null || '(?: AND ' || not_null || ')*) THEN )?'
    || $re$hash_record_extended[(]ROW[(]int8 '(-?[0-9]+)'((?:, $re$ || value || '(?: COLLATE "default")?)+)[)], '
    || $re$'-?[0-9]+'[)] ([|] 1|& -2)(?: END)?$re$ || '$');
  hashed name[] := treaty_at.columns_in(m[3]);
BEGIN
  IF NOT (is_row_lock OR hashed = treaty_at.columns_in(m[1])) THEN
    RETURN NULL;
  END IF;
  RETURN '/ ' || m[2] || ' ' || (m[4] = '| 1')::int || '/' || treaty_at.native_names(hashed);
END $$;

-- The item for a row of lock_rules().
CREATE OR REPLACE FUNCTION treaty_at.native_rule(side text, held boolean, lock_sql text, columns name[],
                                                 is_deferrable boolean)
RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  letter text := CASE WHEN held THEN 'h' ELSE 'n' END;
BEGIN
  RETURN concat(';', CASE side WHEN 'NEW' THEN upper(letter) ELSE letter END, treaty_at.native_names(columns),
                CASE WHEN NOT is_deferrable THEN treaty_at.native_lock(lock_sql, is_row_lock => false) END);
END $$;

-- The whole line, around those `rules`. It is empty if C cannot compute the row's lock.
CREATE OR REPLACE FUNCTION treaty_at.native_line(rel regclass, row_lock_sql text, indexed name[],
                                                 indexes name[], rules text)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  key name[] := treaty_at.key_columns(rel);
  row_lock text := treaty_at.native_lock(row_lock_sql, is_row_lock => true);
BEGIN
  IF key = '{}' OR row_lock IS NULL THEN
    RETURN '';
  END IF;
  RETURN concat(E'\n-- Native: K', treaty_at.native_names(key), ';U', treaty_at.native_names(indexed),
    ';I', treaty_at.native_names(indexes), ';R', row_lock,
    ';T', treaty_at.native_names(treaty_at.tagged_columns(rel)), '/ ', treaty_at.layout_of(rel),
    CASE WHEN treaty_at.row_sql(rel, 'NEW') <> 'NEW.*' THEN ';G' END,
    (SELECT string_agg(';S' || treaty_at.native_names(k), '' ORDER BY k) FROM treaty_at.sought_keys(rel) k),
    rules);
END $$;
