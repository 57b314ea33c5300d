-- Finds out what a rollback must do. Nothing here changes a row.

-- A step with only the named fields.
CREATE OR REPLACE FUNCTION treaty_at.new_step(
  n int, rel regclass, changed timestamptz = NULL, target_key text = NULL, target text = NULL,
  expected_key text = NULL, expected text = NULL, place tid = NULL, found text = NULL,
  dirty boolean = false)
RETURNS treaty_at.step LANGUAGE sql IMMUTABLE AS $$
  SELECT ROW(n, rel, changed, target_key, target, expected_key, expected, place, found,
             dirty)::treaty_at.step
$$;

-- Each sort and each array would copy a large image, so a step has only its digest. The setting
-- treaty.large_images maps these digests to the transaction's rows of treaty_at.change.
CREATE OR REPLACE FUNCTION treaty_at.is_large(image text) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
  SELECT pg_catalog.octet_length(image) > 100000
$$;

-- No image starts with '#'.
CREATE OR REPLACE FUNCTION treaty_at.digest(image text) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN '#' || encode(sha256(convert_to(image, getdatabaseencoding())), 'hex');
END $$;

CREATE OR REPLACE FUNCTION treaty_at.map_large_images(me text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  PERFORM set_config('treaty.large_images', jsonb_object_agg(
    treaty_at.digest(v.image), jsonb_build_object('ctid', c.ctid, 'side', v.side))::text, true)
  FROM treaty_at.change c,
       LATERAL (VALUES ('old', c.old_image), ('new', c.new_image)) v (side, image)
  WHERE c.xid = me AND treaty_at.is_large(v.image);
END $$;

-- The digest if the map has it, or else the image. Every image passes through here on its way into
-- a step, so two steps have equal texts exactly if they stand for equal images.
CREATE OR REPLACE FUNCTION treaty_at.abbreviate(image text) RETURNS text
LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
  digest text;
BEGIN
  IF treaty_at.is_large(image) THEN
    digest := treaty_at.digest(image);
    IF nullif(current_setting('treaty.large_images', true), '')::jsonb ? digest THEN
      RETURN digest;
    END IF;
  END IF;
  RETURN image;
END $$;

-- Reverses abbreviate(), before an image is parsed or shown.
CREATE OR REPLACE FUNCTION treaty_at.in_full(image text) RETURNS text
LANGUAGE plpgsql STABLE STRICT SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  entry jsonb;
BEGIN
  IF NOT starts_with(image, '#') THEN
    RETURN image;
  END IF;
  PERFORM treaty_at.require_phase_two();
  entry := current_setting('treaty.large_images')::jsonb -> image;
  SELECT CASE entry ->> 'side' WHEN 'old' THEN c.old_image ELSE c.new_image END INTO image
  FROM treaty_at.change c WHERE c.ctid = (entry ->> 'ctid')::tid;
  IF NOT FOUND THEN -- only images() can be overtaken by phase two
    RAISE 'the transaction has ended while its images were read; try again'
      USING ERRCODE = 'serialization_failure';
  END IF;
  RETURN image;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.steps_in_full(steps treaty_at.step[])
RETURNS SETOF treaty_at.step LANGUAGE sql STABLE AS $$
  SELECT n, rel, changed, target_key, treaty_at.in_full(target),
         expected_key, treaty_at.in_full(expected), place, treaty_at.in_full(found), dirty
  FROM pg_catalog.unnest(steps)
$$;

-- The net effect of some changes, as steps in the order of the changes. Only the images that are
-- gone and those that are new count, so the order in which triggers fired does not matter.
--
-- For example, the changes A to B and B to C remove A and B, and add B and C. B cancels out, which
-- leaves one step that expects C, and has the target A.
CREATE OR REPLACE FUNCTION treaty_at.net(changes treaty_at.step[]) RETURNS treaty_at.step[]
LANGUAGE plpgsql AS $$
BEGIN
  RETURN ARRAY(
    WITH version AS (
      -- 1. A change removes its old image (-1), and adds its new one (+1).
      SELECT c.rel, c.changed, v.*, c.target IS NOT NULL AND c.expected IS NOT NULL AS updated
      FROM unnest(changes) c,
           LATERAL (VALUES (c.target, c.target_key, NULL, -1),
                           (c.expected, c.expected_key, c.place, +1)) v (image, key, place, sign)
      WHERE v.image IS NOT NULL
    ), remainder AS (
      -- 2. Equal images cancel. In a table without a key, several copies of one may remain.
      SELECT rel, image, key, sum(sign) > 0 AS is_new, generate_series(1, abs(sum(sign))) AS copy,
             array_agg(place ORDER BY changed DESC) FILTER (WHERE sign > 0) AS places,
             min(changed) AS changed, bool_or(updated) AS updated
      FROM version GROUP BY rel, image, key HAVING sum(sign) <> 0
    ), keyed AS (
      SELECT rel, image, key, is_new, places[copy] AS place, changed, updated,
             key IS NOT NULL AND count(*) OVER (PARTITION BY rel, key) > 1 AS same_key
      FROM remainder
    ), labelled AS (
      -- 3. Images with one label become one step: those with the same key, and the n-th old and
      -- n-th new image of other UPDATEs. Any pairing restores the same rows. This one updates a row
      -- where the application did, so a writer that waits for the row finds it afterwards.
      SELECT *, CASE WHEN same_key THEN key
                     WHEN updated THEN 'updated ' || row_number() OVER alike
                     WHEN is_new THEN 'inserted ' || row_number() OVER alike
                     ELSE 'deleted ' || row_number() OVER alike END AS label
      FROM keyed
      WINDOW alike AS (PARTITION BY rel, is_new, same_key, updated ORDER BY changed, image)
    ), pair AS (
      SELECT rel, min(changed) AS changed,
             count(*) FILTER (WHERE NOT is_new) AS n_old,
             min(key) FILTER (WHERE NOT is_new) AS old_key,
             (array_agg(image ORDER BY changed) FILTER (WHERE NOT is_new))[1] AS old_image,
             count(*) FILTER (WHERE is_new) AS n_new,
             min(key) FILTER (WHERE is_new) AS new_key,
             (array_agg(image ORDER BY changed DESC) FILTER (WHERE is_new))[1] AS new_image,
             (array_agg(place) FILTER (WHERE is_new))[1] AS place
      FROM labelled GROUP BY rel, label
    )
    -- 4. A key has several old or new images only if a write has bypassed the guard between two
    -- changes, so its step is dirty.
    SELECT treaty_at.new_step(
      n => (row_number() OVER (ORDER BY changed, rel, old_image, new_image))::int,
      rel => rel, changed => changed, place => place,
      target_key => old_key, target => CASE WHEN n_old >= n_new THEN old_image END,
      expected_key => new_key, expected => CASE WHEN n_new >= n_old THEN new_image END,
      dirty => n_old > 1 OR n_new > 1)
    FROM pair);
END $$;

-- The step that reverses one change.
CREATE OR REPLACE FUNCTION treaty_at.as_step(c treaty_at.change) RETURNS treaty_at.step
LANGUAGE sql STABLE AS $$
  SELECT treaty_at.new_step(0, c.rel, c.changed, place => c.place,
    target_key => c.old_key, target => treaty_at.abbreviate(c.old_image),
    expected_key => c.new_key, expected => treaty_at.abbreviate(c.new_image))
$$;

CREATE OR REPLACE FUNCTION treaty_at.steps_of(me text) RETURNS treaty_at.step[]
LANGUAGE plpgsql AS $$
BEGIN
  PERFORM treaty_at.map_large_images(me);
  RETURN treaty_at.net(ARRAY(SELECT treaty_at.as_step(c) FROM treaty_at.change c
                             WHERE c.xid = me AND num_nonnulls(c.old_image, c.new_image) > 0));
END $$;

-- The tables in which these steps may restore a row without an UPDATE of that very row.
CREATE OR REPLACE FUNCTION treaty_at.tables_with_moves(me text, steps treaty_at.step[])
RETURNS regclass[] LANGUAGE plpgsql AS $$
DECLARE
  partitions regclass[];
  mispaired regclass[];
BEGIN
  -- Triggers see a move between partitions as a DELETE and an INSERT.
  partitions := ARRAY(
    WITH part AS (
      SELECT rel, pg_partition_root(rel) AS root,
             bool_or(target IS NULL) AS deletes, bool_or(expected IS NULL) AS inserts
      FROM unnest(steps) GROUP BY rel)
    SELECT DISTINCT unnest(ARRAY[a.rel, b.rel])
    FROM part a JOIN part b ON b.root = a.root AND b.rel <> a.rel WHERE a.deletes AND b.inserts);

  -- If an UPDATE has changed the key, or there is none, net() may pair the images of different
  -- rows. A pair is certain if one change has both images, or if the table has no other target.
  mispaired := ARRAY(
    WITH rekeyed AS (
      SELECT rel, coalesce(new_key, '') AS key, treaty_at.abbreviate(old_image) AS old_image,
             treaty_at.abbreviate(new_image) AS new_image
      FROM treaty_at.change
      WHERE xid = me AND num_nonnulls(old_image, new_image) = 2 AND (new_key = old_key) IS NOT TRUE
    ), guessed AS (
      SELECT rel, target, expected FROM unnest(steps)
      WHERE num_nonnulls(target, expected) = 2
        AND (rel, coalesce(expected_key, '')) IN (SELECT rel, key FROM rekeyed)
      EXCEPT SELECT rel, old_image, new_image FROM rekeyed)
    SELECT rel FROM guessed
    INTERSECT SELECT rel FROM unnest(steps) GROUP BY rel HAVING count(target) > 1);
  RETURN partitions || mispaired;
END $$;

-- Locks the rows of one table's steps, and returns where and what they are now.
CREATE OR REPLACE FUNCTION treaty_at.find_rows(rel regclass, steps treaty_at.step[])
RETURNS TABLE (n int, place tid, image text) LANGUAGE plpgsql AS $$
DECLARE
  by_key CONSTANT text := $sql$
    SELECT s.n, hit.*
    FROM (SELECT n, (SELECT treaty_at.in_full(coalesce(expected, target))::{table}) AS r
          FROM pg_catalog.unnest($1) OFFSET 0) s,
         LATERAL (SELECT t.ctid, {image} FROM ONLY {table} t WHERE {same_key}
                  LIMIT 1 FOR NO KEY UPDATE) hit$sql$;
  by_place CONSTANT text := $sql$
    SELECT 0, t.ctid, {image} FROM ONLY {table} t
    WHERE t.ctid = ANY (ARRAY(SELECT place FROM pg_catalog.unnest($1))) FOR NO KEY UPDATE OF t$sql$;
  by_image CONSTANT text := $sql$
    SELECT 0, t.ctid, {image} FROM ONLY {table} t
    WHERE {image} IN (SELECT expected FROM pg_catalog.unnest($1)) FOR NO KEY UPDATE OF t$sql$;
  image_sql text := format('treaty_at.abbreviate(treaty_at.image(%s)) COLLATE "C"',
                           treaty_at.row_sql(rel, 't'));
  same_key text;
  template text;
  statement text;
  copies treaty_at.step[];
BEGIN
  SELECT string_agg(format('t.%I %s (s.r).%I', a.attname,
                           treaty_at.operator_sql(treaty_at.index_operator(i, k)), a.attname),
                    ' AND ')
  INTO same_key FROM pg_index i, generate_series(1, i.indnkeyatts) k, pg_attribute a
  WHERE i.indrelid = rel AND i.indisprimary AND a.attrelid = rel AND a.attnum = i.indkey[k - 1];
  IF same_key IS NOT NULL THEN
    statement := treaty_at.fill(by_key,
      'table', rel::text, 'image', image_sql, 'same_key', same_key);
    RETURN QUERY SELECT * FROM treaty_at.as_owner(rel, statement, steps);
    RETURN;
  END IF;

  -- Without a key, a row is where it was written, unless the table has been rewritten since.
  -- Equal rows are interchangeable, so the n-th step with an image gets the n-th row with it.
  FOREACH template IN ARRAY ARRAY[by_place, by_image] LOOP
    statement := treaty_at.fill(template, 'table', rel::text, 'image', image_sql);
    copies := ARRAY(
      WITH wanted AS (
        SELECT s.n, s.expected, row_number() OVER (PARTITION BY s.expected ORDER BY s.n) AS copy
        FROM unnest(steps) s
      ), hit AS (
        SELECT r.place, r.image COLLATE "C",
               row_number() OVER (PARTITION BY r.image COLLATE "C") AS copy
        FROM treaty_at.as_owner(rel, statement, steps) r)
      SELECT treaty_at.new_step(wanted.n, rel, place => hit.place, found => hit.image)
      FROM wanted JOIN hit ON hit.image = wanted.expected AND hit.copy = wanted.copy);
    EXIT WHEN cardinality(copies) = (SELECT count(s.expected) FROM unnest(steps) s);
  END LOOP;
  RETURN QUERY SELECT c.n, c.place, c.found FROM unnest(copies) c;
END $$;

-- Locks the steps' rows, fills in .place and .found, and marks each step whose row is not as
-- expected. A step that inserts a row expects to find none.
CREATE OR REPLACE FUNCTION treaty_at.locate(steps treaty_at.step[]) RETURNS treaty_at.step[]
LANGUAGE plpgsql AS $$
BEGIN
  RETURN ARRAY(
    WITH hit AS (
      SELECT f.*
      FROM (SELECT rel, array_agg(s) AS own FROM unnest(steps) s GROUP BY rel ORDER BY rel) t,
           treaty_at.find_rows(t.rel, t.own) f
    ), located AS (
      -- The key of a deleted row may find the row of another step, as 'a' finds 'A' in citext.
      SELECT s.*, hit.place AS hit_place, hit.image AS hit_image,
             s.expected IS NOT NULL OR count(*) OVER (PARTITION BY s.rel, hit.place) = 1 AS is_own
      FROM unnest(steps) s LEFT JOIN hit USING (n))
    SELECT treaty_at.new_step(n, rel, changed, target_key, target, expected_key, expected,
                              place => CASE WHEN is_own THEN hit_place END,
                              found => CASE WHEN is_own THEN hit_image END,
                              dirty => dirty OR is_own AND hit_image IS DISTINCT FROM expected)
    FROM located ORDER BY n);
END $$;
