-- A gate is a condition inside the client's own statement, which takes the place of its probes. It has that
-- statement's snapshot, never waits, and parses no image. reads/gate_text.sql writes it:
--
--   SELECT * FROM (the text) WHERE CASE WHEN its meaning is unchanged AND terms THEN true ELSE shut() END
--   UPDATE … WHERE (the text's condition) AND (SELECT open_write(…, terms))
--
-- Each scan has a term, which is true only if no undecided image can pass that scan. Behind a shut gate the
-- statement returns and changes no row. The client then asks was_shut() or after_gate(), and repeats the text
-- with its probes.
--
-- A read's functions are PARALLEL RESTRICTED, so that its plan can stay parallel.

-- Whether a text means what it meant in that epoch, with those schemas.
CREATE OR REPLACE FUNCTION treaty_at.has_meaning(epoch bigint, schemas text) RETURNS boolean
LANGUAGE plpgsql STABLE PARALLEL RESTRICTED AS $$
BEGIN
  RETURN coalesce(NOT treaty_at.has_old_snapshot() AND pg_catalog.current_schemas(true)::text = schemas
                  AND pg_catalog.current_setting('standard_conforming_strings') = 'on'
                  AND pg_catalog.current_setting('treaty.compiled_probes', true) IS DISTINCT FROM 'off'
                  AND treaty_at.epoch() = epoch, false);
END $$;

-- The same with a new snapshot, which shows all DDL from before the text's locks.
CREATE OR REPLACE FUNCTION treaty_at.has_meaning_now(epoch bigint, schemas text) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
  RETURN treaty_at.has_meaning(epoch, schemas);
END $$;

-- It claims to be IMMUTABLE, so it runs only when the statement is planned. A plan keeps its meaning, and the
-- server plans again after DDL on its tables, or under another search_path.
CREATE OR REPLACE FUNCTION treaty_at.planned_meaning(epoch bigint, schemas text) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE PARALLEL RESTRICTED AS $$
BEGIN
  RETURN treaty_at.has_meaning_now(epoch, schemas);
END $$;

-- Shuts a read's gate, unless reads are opted out. Its mark is a cursor, because a parallel plan can change no setting.
CREATE OR REPLACE FUNCTION treaty_at.shut() RETURNS boolean LANGUAGE plpgsql STABLE PARALLEL RESTRICTED AS $$
DECLARE
  mark refcursor := 'treaty_at_shut';
BEGIN
  IF pg_catalog.current_setting('treaty.reads', true) = 'undecided' AND NOT treaty_at.has_routines() THEN
    RETURN true;
  ELSIF NOT EXISTS (SELECT FROM pg_catalog.pg_cursor() WHERE name = 'treaty_at_shut') THEN
    OPEN mark FOR SELECT;
  END IF;
  RETURN false;
END $$;

-- Follows a gated read that has returned no row.
CREATE OR REPLACE FUNCTION treaty_at.was_shut() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  mark refcursor := 'treaty_at_shut';
BEGIN
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_cursor() WHERE name = 'treaty_at_shut') THEN
    RETURN false;
  END IF;
  CLOSE mark;
  RETURN treaty_at.renew_since() IS NOT NULL;
END $$;

-- How many rows of a table this session has lately updated or deleted. It only grows within a local transaction.
CREATE OR REPLACE FUNCTION treaty_at.count_written(rel oid) RETURNS bigint LANGUAGE sql AS $$
  SELECT pg_catalog.pg_stat_get_xact_tuples_updated(rel) + pg_catalog.pg_stat_get_xact_tuples_deleted(rel)
$$;

-- A write's gate. `seen` is the statement's snapshot, and `by_key` its table if it names one row. It leaves
-- these in the setting treaty.gate, for after_gate().
--
-- After DDL even a run without rows may have an effect, such as a statement trigger's. So the gate then opens,
-- and a notice asks for the second probe. client_min_messages cannot hide an INFO. A client that calls
-- after_gate() after every write may set treaty.gate_notice to 'off'.
CREATE OR REPLACE FUNCTION treaty_at.open_write(epoch bigint, schemas text, by_key oid, seen pg_snapshot,
                                                is_clear boolean) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  state text := CASE WHEN NOT treaty_at.has_meaning(epoch, schemas) THEN 'stale'
                     WHEN is_clear OR pg_catalog.current_setting('treaty.reads', true) = 'undecided' THEN 'open'
                     ELSE 'shut' END;
  ignored text := pg_catalog.set_config('treaty.gate', pg_catalog.concat_ws(' ', state, seen,
    pg_catalog.date_part('epoch', pg_catalog.statement_timestamp()), by_key, treaty_at.count_written(by_key)), true);
BEGIN
  IF state = 'stale' AND pg_catalog.current_setting('treaty.gate_notice', true) IS DISTINCT FROM 'off' THEN
    RAISE INFO 'the schema or a setting has changed, so this write needs its second probe' USING ERRCODE = '01T01';
  END IF;
  RETURN state <> 'shut';
END $$;

-- Follows a gated write, with the arguments of before_text(). After 'shut' nothing has run. Otherwise it is the
-- second probe, because a write can follow a row to a newer version; 'stale' also outdates the compiled probe.
CREATE OR REPLACE FUNCTION treaty_at.after_gate(compiled text, texts text[]) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  gate text[] := pg_catalog.string_to_array(pg_catalog.current_setting('treaty.gate', true), ' ');
  ignored text := pg_catalog.set_config('treaty.gate', '', true);
  entry jsonb;
  plan jsonb;
BEGIN
  IF gate[1] = 'shut' THEN
    RETURN 'shut';
  ELSIF gate[1] IS NULL -- the planner has found that no row can pass
     OR gate[1] = 'open' AND (treaty_at.count_written(gate[4]::oid) > gate[5]::bigint -- the row's lock guards it
                              OR pg_catalog.pg_current_snapshot()::text = gate[2]) THEN
    RETURN 'clear';
  END IF;
  entry := compiled::jsonb - 'gate' || pg_catalog.jsonb_build_object('arguments', treaty_at.arguments_sql(texts));
  IF gate[1] = 'stale' THEN
    plan := treaty_at.plan_with_values(entry, entry ->> 'arguments');
    ignored := treaty_at.note_uses(treaty_at.uses_of_plan(coalesce(plan, pg_catalog.jsonb_build_array(
      pg_catalog.jsonb_build_object('Call', entry ->> 'statement')))) || '{"lost": {}, "scans": {}}', gate[2]);
    entry := treaty_at.entry_of(plan);
  END IF;
  IF treaty_at.reads_wait() THEN
    ignored := treaty_at.note_read(entry, pg_catalog.to_timestamp(gate[3]::float8), gate[2]::pg_snapshot);
  END IF;
  PERFORM treaty_at.after_read();
  RETURN CASE gate[1] WHEN 'stale' THEN 'stale' ELSE 'clear' END;
END $$;

-- A row if may_read(), for the planner to inline. For any other caller a term is false, or it could betray a value.
CREATE OR REPLACE FUNCTION treaty_at.if_readable(target oid) RETURNS SETOF oid LANGUAGE sql STABLE AS $$
  SELECT oid FROM pg_catalog.pg_class
  WHERE oid = target AND NOT relrowsecurity AND pg_catalog.has_table_privilege(treaty_at.caller(), oid, 'SELECT')
    AND pg_catalog.has_schema_privilege(treaty_at.caller(), relnamespace, 'USAGE')
$$;

CREATE OR REPLACE FUNCTION treaty_at.is_rival_image(xid text, old_image text, new_image text) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT xid <> treaty_at.own_xid() AND (old_image IS NOT NULL OR new_image IS NOT NULL)
$$;

-- A term: no other transaction has an undecided image with this primary key.
CREATE OR REPLACE FUNCTION treaty_at.key_is_clear(target oid, key text) RETURNS boolean
LANGUAGE plpgsql STABLE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
  PERFORM FROM treaty_at.if_readable(target) WHERE NOT EXISTS (
    SELECT FROM treaty_at.changes_of_key(key) c
    WHERE c.rel = target AND treaty_at.is_rival_image(c.xid, c.old_image, c.new_image));
  RETURN FOUND;
END $$;

-- Whether a row's literal may have a field with this text. A literal doubles quotes and backslashes.
CREATE OR REPLACE FUNCTION treaty_at.may_have_field(image text, field text) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
  SELECT CASE WHEN pg_catalog.strpos(field COLLATE "C", '"') + pg_catalog.strpos(field COLLATE "C", E'\\') > 0
      THEN image IS NOT NULL
    WHEN pg_catalog.strpos(image, field COLLATE "C") > 0
      THEN pg_catalog.strpos(pg_catalog.translate(image, '()"', ',,,'),
                             ',' || pg_catalog.translate(field COLLATE "C", '()', ',,') || ',') > 0 END
$$;

-- A term: no other transaction has an undecided image with one of these fields. NULL, or a list of over 100,
-- stands for any image. Such a list may have been cut short.
CREATE OR REPLACE FUNCTION treaty_at.fields_are_clear(target oid, fields text[]) RETURNS boolean
LANGUAGE plpgsql STABLE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
  PERFORM FROM treaty_at.if_readable(target) WHERE NOT EXISTS (
    SELECT FROM treaty_at.changes_in(target) c
    WHERE treaty_at.is_rival_image(c.xid, c.old_image, c.new_image)
      AND (fields IS NULL OR cardinality(fields) > 100 OR EXISTS (
        SELECT FROM (SELECT unnest(fields)) f (field)
        WHERE treaty_at.may_have_field(c.old_image, field) OR treaty_at.may_have_field(c.new_image, field))));
  RETURN FOUND;
END $$;

-- The same for the tagged column in this slot (reads/tags.sql). It reads no image unless a tag fits.
-- native/rivals.c has this search in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.tags_are_clear(target oid, own_layout bigint, slot int, fields text[])
RETURNS boolean LANGUAGE plpgsql STABLE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
  me text := treaty_at.own_xid();
  tags bigint[] := ARRAY[own_layout];
  field text;
BEGIN
  IF (cardinality(fields) <= 100) IS NOT TRUE THEN
    RETURN treaty_at.fields_are_clear(target, NULL);
  END IF;
  FOREACH field IN ARRAY fields LOOP
    tags := tags || treaty_at.tag_of(field, own_layout);
  END LOOP;
  PERFORM FROM treaty_at.if_readable(target), treaty_at.oldest_xact(target) oldest
  WHERE NOT EXISTS (SELECT FROM treaty_at.change WHERE rel = target AND layout < own_layout
                      AND (old_image IS NOT NULL OR new_image IS NOT NULL) AND xid <> me)
    AND NOT EXISTS (SELECT FROM treaty_at.change WHERE rel = target AND layout > own_layout
                      AND (old_image IS NOT NULL OR new_image IS NOT NULL) AND xid <> me)
    AND NOT CASE slot
      WHEN 1 THEN EXISTS (SELECT FROM treaty_at.change WHERE tag1 = ANY (tags) AND local_xact >= oldest AND xid <> me)
      WHEN 2 THEN EXISTS (SELECT FROM treaty_at.change WHERE tag2 = ANY (tags) AND local_xact >= oldest AND xid <> me)
      ELSE EXISTS (SELECT FROM treaty_at.change WHERE tag3 = ANY (tags) AND local_xact >= oldest AND xid <> me) END;
  RETURN CASE WHEN FOUND THEN true ELSE treaty_at.fields_are_clear(target, fields) END;
END $$;

-- The same for primary keys.
CREATE OR REPLACE FUNCTION treaty_at.keys_are_clear(target oid, keys text[]) RETURNS boolean
LANGUAGE plpgsql STABLE PARALLEL RESTRICTED SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
  IF cardinality(keys) > 100 THEN
    RETURN treaty_at.fields_are_clear(target, NULL);
  END IF;
  PERFORM FROM treaty_at.if_readable(target) WHERE NOT EXISTS (
    SELECT FROM (SELECT unnest(keys)) k (key), treaty_at.changes_of_key(k.key) c
    WHERE c.rel = target AND treaty_at.is_rival_image(c.xid, c.old_image, c.new_image));
  RETURN FOUND;
END $$;
