-- Tells from a holder's images which unique values its rollback could remove.
--
-- Images are compared as text, so no function here runs the application's code as the admin.
-- `positions` selects the fields of an image that make up a key; NULL selects all.

CREATE OR REPLACE FUNCTION treaty_at.positions_of(rel regclass, columns name[]) RETURNS int[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(
    SELECT n FROM (SELECT attname, row_number() OVER (ORDER BY attnum) FROM pg_attribute
                   WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped) a (name, n)
    WHERE name = ANY (columns) ORDER BY n);
END $$;

-- The fields that decide a row's place in an index.
CREATE OR REPLACE FUNCTION treaty_at.index_positions(i pg_index) RETURNS int[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF concat(i.indexprs, i.indpred) LIKE '%:varattno 0 %' THEN -- the whole row
    RETURN NULL;
  END IF;
  RETURN treaty_at.positions_of(i.indrelid, treaty_at.input_columns(i));
END $$;

-- The fields that FOR KEY SHARE protects: those to which a foreign key could refer.
CREATE OR REPLACE FUNCTION treaty_at.key_share_positions(rel regclass) RETURNS int[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(SELECT unnest(treaty_at.index_positions(i)) FROM treaty_at.unique_indexes(rel) i
               WHERE i.indisunique AND i.indexprs IS NULL AND i.indpred IS NULL);
END $$;

-- These fields of an image, still quoted. NULL without an image.
CREATE OR REPLACE FUNCTION treaty_at.key_text(image text, positions int[]) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  fields text[];
  n int;
  key text := '';
BEGIN
  IF image IS NULL OR positions IS NULL THEN
    RETURN image;
  END IF;
  image := substr(image, 2, length(image) - 2);
  IF strpos(image, '"') = 0 THEN
    fields := string_to_array(image, ',');
  ELSE
    fields := ARRAY(SELECT left(m[1], -1)
                    FROM regexp_matches(image || ',', '(?:"[^"]*")+,|[^,"]*,', 'g') m);
  END IF;
  FOREACH n IN ARRAY positions LOOP
    key := concat(key, fields[n], ',');
  END LOOP;
  RETURN key;
END $$;

-- Whether a change has inserted its row, or given it another key.
CREATE OR REPLACE FUNCTION treaty_at.adds_key(old_image text, new_image text, positions int[])
RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
  SELECT CASE WHEN new_image IS NULL THEN false WHEN old_image IS NULL THEN true
    ELSE treaty_at.key_text(old_image, positions) <> treaty_at.key_text(new_image, positions) END
$$;

-- The locks of a holder's rows whose key it has added. A later change of such a row may have
-- another lock, but has the same key.
CREATE OR REPLACE FUNCTION treaty_at.rows_with_new_key(holder text, target regclass, positions int[])
RETURNS bigint[] LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(
    SELECT unnest(array_agg(c.lock)) FROM treaty_at.changes_by(holder) c
    WHERE c.rel = target AND c.new_image IS NOT NULL
    GROUP BY treaty_at.key_text(c.new_image, positions)
    HAVING bool_or(treaty_at.adds_key(c.old_image, c.new_image, positions)));
END $$;

-- Whether rows_with_new_key() has this lock. It is STABLE, so it has its caller's snapshot.
CREATE OR REPLACE FUNCTION treaty_at.has_new_key(holder text, target regclass, row_lock bigint,
                                                 positions int[])
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
DECLARE
  is_added boolean;
  had_other_lock boolean;
BEGIN
  SELECT bool_or(treaty_at.adds_key(c.old_image, c.new_image, positions)),
         bool_or(c.new_key IS NULL OR c.old_key <> c.new_key)
  INTO is_added, had_other_lock FROM treaty_at.change c
  WHERE c.lock = row_lock AND c.xid = holder AND c.new_image IS NOT NULL;
  IF had_other_lock AND NOT is_added THEN
    RETURN row_lock = ANY (treaty_at.rows_with_new_key(holder, target, positions));
  END IF;
  RETURN is_added IS NOT FALSE;
END $$;

-- Whether the holder has one of these `freed` locks, and the session waits for that.
CREATE OR REPLACE FUNCTION treaty_at.has_freed(holder text, locks bigint[]) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN treaty_at.is_on('treaty.wait_for_unknown_duplicates')
     AND EXISTS (SELECT FROM treaty_at.change c WHERE c.lock = ANY (locks) AND c.xid = holder);
END $$;

-- A statement for as_owner(). It returns the steps whose image conflicts in an index with that of
-- step 0. It reads no table, so row-level security hides nothing from it.
CREATE OR REPLACE FUNCTION treaty_at.conflicting_steps_sql(i pg_index) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
  indexed_rows text := treaty_at.fill($sql$
    SELECT * FROM (
      SELECT *{generated} FROM (
        SELECT s.n AS "treaty step"{inputs}
        FROM (SELECT n, (SELECT expected::{table}) AS r FROM pg_catalog.unnest($1) OFFSET 0) s) t) t
    WHERE {predicate}$sql$,
    'generated', (SELECT string_agg(', ' || definition, '') FROM treaty_at.generated_columns(i)),
    'inputs', ', ' || nullif(treaty_at.list_sql('(s.r)', treaty_at.input_columns(i)), ''),
    'table', i.indrelid::regclass::text,
    'predicate', coalesce(pg_get_expr(i.indpred, i.indrelid), 'true'));
BEGIN
  RETURN format('WITH indexed AS MATERIALIZED (%s) %s', indexed_rows, treaty_at.conflicts_in_sql(
    i, source => '(SELECT * FROM indexed WHERE "treaty step" > 0)',
    candidate => '* FROM indexed WHERE "treaty step" = 0',
    output => '"treaty step", NULL::tid, NULL::text'));
END $$;

-- The holders among others_rows() that have added a duplicate of `image`. Where that is unknown, it
-- is each holder that has added a key to the index. The settings are those of owner_function(),
-- which must read an index's constants back.
CREATE OR REPLACE FUNCTION treaty_at.holders_of_duplicates(target regclass, image text, others jsonb)
RETURNS text[] LANGUAGE plpgsql SET DateStyle = 'ISO, YMD' SET IntervalStyle = postgres
SET lc_monetary = 'C' SET extra_float_digits = 3 SET lock_timeout = '1s' AS $$
DECLARE
  changes treaty_at.change[] :=
    ARRAY(SELECT c FROM jsonb_populate_recordset(NULL::treaty_at.change, others) c);
  i pg_index;
  positions int[];
  steps treaty_at.step[];
  hits int[];
  suspects int[];
BEGIN
  FOR i IN SELECT * FROM treaty_at.unique_indexes(target) LOOP
    positions := treaty_at.index_positions(i);
    SELECT array_agg(treaty_at.new_step(c.ordinality::int, target, expected => c.new_image))
    INTO steps FROM unnest(changes) WITH ORDINALITY c
    WHERE treaty_at.adds_key(c.old_image, c.new_image, positions);
    CONTINUE WHEN steps IS NULL;

    hits := NULL;
    IF image IS NOT NULL AND positions IS NOT NULL THEN
      BEGIN
        hits := ARRAY(SELECT n FROM treaty_at.as_owner(
          target, treaty_at.conflicting_steps_sql(i),
          steps || treaty_at.new_step(0, target, expected => image)));
        RAISE no_data_found; -- takes back the locks and any DDL of as_owner()
      EXCEPTION WHEN OTHERS THEN
        NULL; -- after an error of the application's code, `hits` is still NULL
      END;
    END IF;
    IF hits IS NULL AND treaty_at.is_on('treaty.wait_for_unknown_duplicates') THEN
      hits := ARRAY(SELECT n FROM unnest(steps));
    END IF;
    suspects := suspects || hits;
  END LOOP;
  RETURN ARRAY(SELECT DISTINCT c.xid FROM unnest(changes) WITH ORDINALITY c
               WHERE c.ordinality IN (SELECT unnest(suspects)));
END $$;
