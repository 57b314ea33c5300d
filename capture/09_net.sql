-- Finds out what a rollback must do. Nothing here changes a row.

-- The net effect of some changes, as steps in the order of the changes. Only the images that are
-- gone and those that are new count, so the order in which triggers fired does not matter.
CREATE OR REPLACE FUNCTION treaty_at.net(changes treaty_at.step[]) RETURNS treaty_at.step[] LANGUAGE sql AS $$
  WITH version AS (
    SELECT c.rel, c.changed, v.*, c.target IS NOT NULL AND c.expected IS NOT NULL AS updated
    FROM pg_catalog.unnest(changes) c,
         LATERAL (VALUES (c.target, c.target_key, NULL, -1), (c.expected, c.expected_key, c.place, 1)) v (image, key, place, sign)
    WHERE v.image IS NOT NULL
  ), remainder AS (
    SELECT rel, image, key, sum(sign) > 0 AS is_new, generate_series(1, abs(sum(sign))) AS copy,
           array_agg(place ORDER BY changed DESC) FILTER (WHERE sign > 0) AS places,
           min(changed) AS changed, bool_or(updated) AS updated
    FROM version GROUP BY rel, image, key HAVING sum(sign) <> 0
  ), keyed AS (
    SELECT rel, image, key, is_new, places[copy] AS place, changed, updated,
           key IS NOT NULL AND count(*) OVER (PARTITION BY rel, key) > 1 AS same_key
    FROM remainder
  ), paired AS (
    -- Any pairing restores the same rows. This one updates a row in place where the application
    -- did, so a writer that waits for the row finds it afterwards.
    SELECT *, CASE WHEN same_key THEN key
                   ELSE concat(CASE WHEN updated THEN 'u' ELSE is_new::text END,
                               row_number() OVER (PARTITION BY rel, is_new, same_key, updated ORDER BY changed, image)) END AS pair
    FROM keyed
  ), pair AS (
    -- A key has more than one image on a side only after a bypass between two changes.
    SELECT rel, min(changed) AS changed, count(*) FILTER (WHERE NOT is_new) AS n_old, count(*) FILTER (WHERE is_new) AS n_new,
           min(key) FILTER (WHERE NOT is_new) AS old_key, (array_agg(image ORDER BY changed) FILTER (WHERE NOT is_new))[1] AS old_image,
           min(key) FILTER (WHERE is_new) AS new_key, (array_agg(image ORDER BY changed DESC) FILTER (WHERE is_new))[1] AS new_image,
           (array_agg(place) FILTER (WHERE is_new))[1] AS place
    FROM paired GROUP BY rel, pair
  )
  SELECT ARRAY(
    SELECT ROW(row_number() OVER (ORDER BY changed, rel, old_image, new_image), rel, changed,
               old_key, CASE WHEN n_old >= n_new THEN old_image END, new_key, CASE WHEN n_new >= n_old THEN new_image END,
               place, NULL, greatest(n_old, n_new) > 1)::treaty_at.step
    FROM pair)
$$;

CREATE OR REPLACE FUNCTION treaty_at.as_step(c treaty_at.change) RETURNS treaty_at.step LANGUAGE sql IMMUTABLE AS $$
  SELECT 0, c.rel, c.changed, c.old_key, c.old_image, c.new_key, c.new_image, c.place, NULL::text, false
$$;

CREATE OR REPLACE FUNCTION treaty_at.steps_of(me text) RETURNS treaty_at.step[] LANGUAGE sql AS $$
  SELECT treaty_at.net(ARRAY(SELECT treaty_at.as_step(c) FROM treaty_at.change c
                             WHERE c.xid = me AND num_nonnulls(c.old_image, c.new_image) > 0))
$$;

-- The tables in which these steps may restore a row in another place than where it is now.
CREATE OR REPLACE FUNCTION treaty_at.tables_with_moves(me text, steps treaty_at.step[]) RETURNS regclass[] LANGUAGE sql AS $$
  WITH part AS (
    SELECT rel, pg_catalog.pg_partition_root(rel) AS root, bool_or(target IS NULL) AS deletes,
           bool_or(expected IS NULL) AS inserts, count(target) AS n_restored
    FROM pg_catalog.unnest(steps) GROUP BY rel
  ), rekeyed AS (
    -- No key connects the images of these updates, so net() may pair those of different rows.
    SELECT rel, coalesce(new_key, '') AS key, old_image, new_image FROM treaty_at.change
    WHERE xid = me AND num_nonnulls(old_image, new_image) = 2 AND (new_key = old_key) IS NOT TRUE
  ), guessed AS (
    SELECT rel, target, expected FROM pg_catalog.unnest(steps) s
    WHERE num_nonnulls(target, expected) = 2 AND (rel, coalesce(expected_key, '')) IN (SELECT rel, key FROM rekeyed)
    EXCEPT SELECT rel, old_image, new_image FROM rekeyed
  )
  SELECT ARRAY(
    -- Triggers see a move between partitions as a DELETE and an INSERT.
    SELECT unnest(ARRAY[a.rel, b.rel]) FROM part a JOIN part b ON b.root = a.root AND b.rel <> a.rel WHERE a.deletes AND b.inserts
    UNION SELECT rel FROM guessed JOIN part USING (rel) WHERE n_restored > 1)
$$;

-- The rollback's DDL is no change of the schema, so it hides from the application's event
-- triggers in the replica role, if the admin may set that.
CREATE OR REPLACE FUNCTION treaty_at.run_ddl(statements text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  previous text := current_setting('session_replication_role');
BEGIN
  IF statements <> '' AND previous <> 'replica' AND EXISTS (SELECT FROM pg_event_trigger WHERE evtenabled = 'O') THEN
    BEGIN
      SET LOCAL session_replication_role = replica;
    EXCEPTION WHEN insufficient_privilege THEN
      NULL;
    END;
  END IF;
  EXECUTE statements;
  IF current_setting('session_replication_role') <> previous THEN
    PERFORM set_config('session_replication_role', previous, true);
  END IF;
END $$;

-- Runs a statement, with the steps as $1, with the rights of a table's owner. Reading an image
-- or writing a row runs the application's checks, which must never get the admin's rights. Only a
-- SECURITY DEFINER function can change the role here, so each owner gets one when it is first needed.
CREATE OR REPLACE FUNCTION treaty_at.as_owner(rel regclass, statement text, steps treaty_at.step[])
RETURNS TABLE (n int, place tid, image text) LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $function$
DECLARE
  source constant text := $$BEGIN
    PERFORM pg_catalog.set_config('search_path', path, true);
    RETURN QUERY EXECUTE statement USING steps;
  END$$;
  target pg_class := (SELECT c FROM pg_class c WHERE c.oid = rel);
  routine text;
  was_internal boolean;
BEGIN
  IF target.oid IS NULL THEN
    RAISE 'a table of the transaction was dropped past the guard; end the transaction with "treaty at resolve --keep"'
      USING ERRCODE = 'undefined_table';
  END IF;
  FOR attempt IN 1..2 LOOP
    -- The owner could have altered its function.
    SELECT oid::regproc INTO routine FROM pg_proc
    WHERE pronamespace = 'treaty_at'::regnamespace AND proowner = target.relowner AND prosecdef AND prosrc = source LIMIT 1;
    EXIT WHEN FOUND;
    PERFORM treaty_at.lock_settings(); -- of two concurrent GRANTs, the server would fail one
  END LOOP;
  IF routine IS NULL THEN
    was_internal := treaty_at.set_internal(true);
    routine := 'treaty_at.run_as_' || left(md5(gen_random_uuid()::text), 16);
    PERFORM treaty_at.run_ddl(format($$CREATE FUNCTION %1$s(statement text, path text, steps treaty_at.step[])
      RETURNS TABLE (n int, place tid, image text) LANGUAGE plpgsql SECURITY DEFINER
      SET search_path = pg_catalog SET row_security = off SET DateStyle = 'ISO, YMD' SET IntervalStyle = postgres
      SET lc_monetary = 'C' SET xmloption = content SET array_nulls = on AS %2$L;
      SELECT treaty_at.make_private(to_regproc(%1$L))$$, routine, source));
    IF target.relowner::regrole::text <> quote_ident(current_user) THEN
      PERFORM treaty_at.run_ddl(format('GRANT CREATE ON SCHEMA treaty_at TO %2$s; ALTER FUNCTION %1$s OWNER TO %2$s;'
                                       'REVOKE CREATE ON SCHEMA treaty_at FROM %2$s', routine, target.relowner::regrole));
    END IF;
    PERFORM treaty_at.set_internal(was_internal);
  END IF;
  RETURN QUERY EXECUTE format('SELECT * FROM %s($1, $2, $3)', routine)
    USING statement, format('pg_catalog, %s, "$user", public, pg_temp', target.relnamespace::regnamespace), steps;
  -- A SET in the application's code outlives the call, and would decide what the admin's code calls.
  PERFORM pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true);
END $function$;

-- Locks the rows of one table's steps, and returns where and what they are now.
CREATE OR REPLACE FUNCTION treaty_at.find_rows(rel regclass, steps treaty_at.step[])
RETURNS TABLE (n int, place tid, image text) LANGUAGE plpgsql AS $$
DECLARE
  columns text := format('t.ctid AS place, treaty_at.image(%s) COLLATE "C" AS image', treaty_at.row_sql(rel, 't'));
  same_key text;
  condition text;
  copies treaty_at.step[];
BEGIN
  SELECT string_agg(format('t.%I %s (s.r).%1$I', a.attname, treaty_at.operator_sql(treaty_at.index_operator(i, k))), ' AND ')
  INTO same_key FROM pg_constraint c JOIN pg_index i ON i.indexrelid = c.conindid, generate_subscripts(c.conkey, 1) k, pg_attribute a
  WHERE c.conrelid = rel AND c.contype = 'p' AND a.attrelid = rel AND a.attnum = c.conkey[k];
  IF same_key IS NOT NULL THEN
    RETURN QUERY SELECT * FROM treaty_at.as_owner(rel, format(
      'SELECT s.n, f.* FROM (SELECT n, coalesce(expected, target)::%1$s AS r FROM pg_catalog.unnest($1) OFFSET 0) s,'
      ' LATERAL (SELECT %2$s FROM ONLY %1$s t WHERE %3$s LIMIT 1 FOR NO KEY UPDATE) f', rel, columns, same_key), steps);
    RETURN;
  END IF;

  -- Without a key, a row is where it was written, unless the table has been rewritten since.
  -- Equal rows are interchangeable.
  FOREACH condition IN ARRAY ARRAY[
    't.ctid = ANY (ARRAY(SELECT place FROM pg_catalog.unnest($1)))',
    format('treaty_at.image(%s) COLLATE "C" IN (SELECT expected FROM pg_catalog.unnest($1))', treaty_at.row_sql(rel, 't'))
  ] LOOP
    copies := ARRAY(
      SELECT ROW(s.n, rel, NULL, NULL, NULL, NULL, NULL, f.place, f.image, false)::treaty_at.step
      FROM (SELECT w.n, w.expected AS image, row_number() OVER (PARTITION BY w.expected ORDER BY w.n) AS copy FROM unnest(steps) w) s
      JOIN (SELECT r.place, r.image COLLATE "C", row_number() OVER (PARTITION BY r.image COLLATE "C") AS copy
            FROM treaty_at.as_owner(rel, format('SELECT 0, %s FROM ONLY %s t WHERE %s FOR NO KEY UPDATE OF t', columns, rel, condition), steps) r
           ) f ON f.image = s.image AND f.copy = s.copy);
    EXIT WHEN cardinality(copies) = (SELECT count(w.expected) FROM unnest(steps) w);
  END LOOP;
  RETURN QUERY SELECT c.n, c.place, c.found FROM unnest(copies) c;
END $$;

-- Fills in .place and .found, and marks the steps whose row is not as expected.
CREATE OR REPLACE FUNCTION treaty_at.locate(steps treaty_at.step[]) RETURNS treaty_at.step[] LANGUAGE sql AS $$
  WITH hit AS (
    SELECT f.* FROM (SELECT rel, array_agg(s) AS own FROM pg_catalog.unnest(steps) s GROUP BY rel ORDER BY rel) t,
                    treaty_at.find_rows(t.rel, t.own) f
  ), located AS (
    -- The key of a deleted row may find a row of another step, as 'a' finds 'A' in citext.
    SELECT s.*, hit.place AS at, hit.image, s.expected IS NULL AND count(*) OVER (PARTITION BY s.rel, hit.place) > 1 AS mistaken
    FROM pg_catalog.unnest(steps) s LEFT JOIN hit USING (n)
  )
  SELECT ARRAY(
    SELECT ROW(n, rel, changed, target_key, target, expected_key, expected, CASE WHEN NOT mistaken THEN at END,
               CASE WHEN NOT mistaken THEN image END, dirty OR NOT mistaken AND image IS DISTINCT FROM expected)::treaty_at.step
    FROM located ORDER BY n)
$$;
