-- Makes an INSERT wait for an undecided duplicate, in a global transaction or as reads/outside.sql has it.
--
-- A row that ON CONFLICT skips fires no AFTER trigger. So a BEFORE trigger waits for the duplicates
-- that it can see, and leaves a note. The next row, or the end of the statement, reads that note.
-- If the row was skipped for a duplicate that was not committed yet, it waits then.
--
-- Without ON CONFLICT, such a duplicate is an error, and no trigger follows. So the BEFORE trigger also waits
-- for a rival's local commit, by an advisory lock on each new value.

-- Reads a value of a base type from its text. NULL if that could run the application's code, as a
-- domain's check or a cast to the application's own type would.
CREATE OR REPLACE FUNCTION treaty_at.parse_sql(type regtype, value text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
    SELECT CASE
      WHEN t.typtype = 'e'
        THEN format('(SELECT e FROM unnest(enum_range(NULL::%s)) e WHERE format(''%%s'', e) = %s)',
                    type, value)
      WHEN t.typnamespace = 'pg_catalog'::regnamespace OR t.typtype = 'b' AND t.typelem = 0
        THEN format('%s::%s', value, format_type(type, -1)) END
    FROM pg_catalog.pg_type t WHERE t.oid = type);
END $$;

-- A select list of these columns, whose texts are in the array `texts`. NULL as parse_sql().
CREATE OR REPLACE FUNCTION treaty_at.parse_columns_sql(rel regclass, columns name[], texts text)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
  a record;
  parsed text;
  items text[] := '{}';
BEGIN
  FOR a IN
    SELECT n, attname, atttypid,
           ' COLLATE ' || nullif(attcollation, 0)::regcollation AS collation_sql
    FROM unnest(columns) WITH ORDINALITY c (name, n)
    JOIN pg_attribute ON attrelid = rel AND attname = c.name ORDER BY n
  LOOP
    parsed := treaty_at.parse_sql(treaty_at.base_type(a.atttypid), format('%s[%s]', texts, a.n));
    IF parsed IS NULL THEN
      RETURN NULL;
    END IF;
    items := items || format('%s AS %I', concat(parsed, a.collation_sql), a.attname);
  END LOOP;
  RETURN array_to_string(items, ', ');
END $$;

-- The generated columns of an index, which a BEFORE trigger must compute itself from their
-- `inputs`. PostgreSQL 14 records an expression's functions with the column, and later versions
-- with its default.
CREATE OR REPLACE FUNCTION treaty_at.generated_columns(i pg_index)
RETURNS TABLE (name name, definition text, inputs name[], is_safe boolean) LANGUAGE sql STABLE AS $$
  SELECT a.attname, format('(%s)::%s AS %I', pg_get_expr(d.adbin, d.adrelid),
                           format_type(a.atttypid, a.atttypmod), a.attname),
         ARRAY(SELECT attname FROM pg_catalog.pg_attribute
               WHERE attrelid = a.attrelid
                 AND d.adbin::text LIKE format('%%:varattno %s %%', attnum)),
         treaty_at.runs_compiled_code('pg_catalog.pg_attrdef', d.oid, 0)
           AND treaty_at.runs_compiled_code('pg_catalog.pg_class', a.attrelid, a.attnum)
  FROM pg_catalog.pg_attribute a
  JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
  WHERE a.attrelid = i.indrelid AND a.attname = ANY (treaty_at.index_columns(i))
    AND a.attgenerated <> ''
$$;

-- The columns whose values decide a row's place in an index.
CREATE OR REPLACE FUNCTION treaty_at.input_columns(i pg_index) RETURNS name[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(SELECT DISTINCT unnest(coalesce(g.inputs, ARRAY[c]))
               FROM unnest(treaty_at.index_columns(i)) c
               LEFT JOIN treaty_at.generated_columns(i) g ON g.name = c);
END $$;

-- Whether the admin can ask an index for the duplicates of a row that is not stored yet.
CREATE OR REPLACE FUNCTION treaty_at.is_searchable(i pg_index) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN i.indisvalid AND treaty_at.is_safe_to_evaluate(i.indexrelid)
     AND concat(i.indexprs, i.indpred) NOT LIKE '%:varattno 0 %' -- the whole row
     AND treaty_at.parse_columns_sql(i.indrelid, treaty_at.input_columns(i), '') IS NOT NULL
     AND NOT EXISTS (SELECT FROM treaty_at.generated_columns(i)
                     WHERE NOT is_safe OR 'tableoid' = ANY (inputs));
END $$;

CREATE OR REPLACE FUNCTION treaty_at.finds_all_duplicates(rel regclass) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT coalesce(bool_and(treaty_at.admin_can_read(rel) AND treaty_at.is_searchable(i)), true)
  FROM treaty_at.unique_indexes(rel) i
$$;

CREATE OR REPLACE FUNCTION treaty_at.searched_columns(rel regclass) RETURNS name[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(
    SELECT DISTINCT c FROM treaty_at.unique_indexes(rel) i, unnest(treaty_at.input_columns(i)) c
    WHERE treaty_at.is_searchable(i) ORDER BY 1);
END $$;

-- A query for `output` of each row `t` of `source` that conflicts in an index with the row of the
-- select list `candidate`. Each OFFSET keeps the planner from a plan that is good only while the
-- table is empty.
CREATE OR REPLACE FUNCTION treaty_at.conflicts_in_sql(i pg_index, source text, candidate text,
                                                      output text)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
  comparison text := '({value} {operator} candidate.{name})';
  part record;
  value text;
  name text;
  keys text[];
  conditions text[];
BEGIN
  IF to_jsonb(i) ->> 'indnullsnotdistinct' = 'true' THEN
    comparison := '({value} {operator} candidate.{name}'
                  ' OR {value} IS NULL AND candidate.{name} IS NULL)';
  END IF;
  FOR part IN
    SELECT k, o.oid AS operator, nullif(i.indcollation[k - 1], 0)::regcollation AS key_collation,
           CASE WHEN operand.typtype = 'p' -- a pseudo-type, such as anyenum
                THEN treaty_at.base_type(a.atttypid) ELSE operand.oid END AS type
    FROM generate_series(1, i.indnkeyatts) k
    JOIN pg_operator o ON o.oid = treaty_at.index_operator(i, k)
    JOIN pg_type operand ON operand.oid = o.oprleft
    LEFT JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[k - 1]
    ORDER BY k
  LOOP
    -- Without the cast, an operator that the application has defined for a domain would be chosen.
    value := concat('(', pg_get_indexdef(i.indexrelid, part.k, false), ')',
                    '::' || format_type(part.type, -1), ' COLLATE ' || part.key_collation);
    name := quote_ident('treaty key ' || part.k);
    keys := keys || format('%s AS %s', value, name);
    conditions := conditions || treaty_at.fill(comparison,
      'value', value, 'operator', treaty_at.operator_sql(part.operator), 'name', name);
  END LOOP;
  RETURN treaty_at.fill($sql$
      SELECT hit.*
      FROM (SELECT {keys} FROM (SELECT {candidate} OFFSET 0) t
            WHERE {predicate} OFFSET 0) candidate,
      LATERAL (SELECT {output} FROM {source} t
               WHERE {predicate} AND {conflicts} OFFSET 0) hit$sql$,
    'keys', array_to_string(keys, ', '),
    'candidate', candidate,
    'predicate', coalesce('(' || pg_get_expr(i.indpred, i.indrelid) || ')', 'true'),
    'output', output,
    'source', source,
    'conflicts', array_to_string(conditions, ' AND '));
END $$;

CREATE OR REPLACE FUNCTION treaty_at.conflicts_sql(i pg_index, candidate text, output text)
RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN treaty_at.conflicts_in_sql(i, 'ONLY ' || i.indrelid::regclass, candidate, output);
END $$;

-- Whether a search has failed on the row's values, as daterange() does on reversed bounds. The
-- server checks the table's constraints first, and may skip the row, so that error is not ours to
-- raise. Casts and extensions also report a bad value with the four single codes.
CREATE OR REPLACE FUNCTION treaty_at.is_bad_value(state text) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
  SELECT state LIKE '22%' OR state IN ('0A000', '42601', '54000', 'XX000')
$$;

-- A query for the duplicates of a row. It returns NULL if there is none, or else for each one the
-- other global transaction whose rollback could remove it, or NULL.
--
-- Such a transaction has the row's lock without an old image, because it has inserted the row or
-- changed a unique column. In a table without a key, every UPDATE changes the row's lock, so any
-- holder is a suspect. has_new_key() then compares the columns of the index. One snapshot shows
-- rows and locks, so a duplicate without a holder is decided.
--
-- A suspect also counts if it has freed the row's value in another index. That index may be the
-- target of ON CONFLICT, and the duplicate would then be a violation only until the rollback.
CREATE OR REPLACE FUNCTION treaty_at.duplicates_sql(rel regclass, candidate text) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  row_lock text := treaty_at.row_lock_sql(rel, 't');
  i pg_index;
  generated text;
  completed text;
  searches text[];
  freed text[];
  has_freed text := '';
BEGIN
  FOR i IN SELECT * FROM treaty_at.unique_indexes(rel) LOOP
    CONTINUE WHEN NOT treaty_at.is_searchable(i);
    SELECT string_agg(definition, ', ' ORDER BY name) INTO generated
    FROM treaty_at.generated_columns(i);
    completed := CASE WHEN generated IS NULL THEN candidate
                      ELSE format('*, %s FROM (SELECT %s OFFSET 0) t', generated, candidate) END;
    searches := searches || treaty_at.conflicts_sql(
      i, completed, format('%s, %L::int[]', row_lock, treaty_at.index_positions(i)));
    freed := freed || format(
      'CASE WHEN duplicate.positions <> %L THEN (SELECT %s FROM (SELECT %s OFFSET 0) t) END',
      treaty_at.index_positions(i), treaty_at.index_lock_sql(i.indexrelid, 't'), completed);
  END LOOP;
  IF searches IS NULL THEN
    RETURN 'SELECT NULL::text[]';
  ELSIF cardinality(freed) > 1 THEN
    SELECT format(' OR treaty_at.has_freed(c.xid, ARRAY[%s])',
                  string_agg(f, ', ' ORDER BY f COLLATE "C"))
    INTO has_freed FROM unnest(freed) f;
  END IF;
  RETURN treaty_at.fill($sql$
    SELECT array_agg((
      SELECT c.xid FROM treaty_at.change c
      WHERE c.lock = duplicate.lock AND c.xid <> treaty_at.own_xid()
        AND (c.old_image IS NULL OR c.new_key IS NULL) AND NOT treaty_at.is_kept(c.old_key)
        AND (treaty_at.has_new_key(c.xid, c.rel, c.lock, duplicate.positions){has_freed}) LIMIT 1))
    FROM ({searches}) duplicate (lock, positions)$sql$,
    'has_freed', has_freed,
    'searches', (SELECT string_agg(s, ' UNION ALL' ORDER BY s COLLATE "C")
                 FROM unnest(searches) s));
END $$;

-- Waits for the result of that query. Returns whether the caller must look again.
CREATE OR REPLACE FUNCTION treaty_at.await_duplicates(rel regclass, holders text[]) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  holder text;
BEGIN
  FOREACH holder IN ARRAY array_remove(holders, NULL) LOOP
    PERFORM treaty_at.await(treaty_at.current_xid(), holder, rel);
  END LOOP;
  -- With an old snapshot, the server itself refuses to skip a row for a newer duplicate.
  RETURN holder IS NOT NULL AND NOT treaty_at.has_old_snapshot();
END $$;

-- An array of the `freed` locks of the new row's values in the unique indexes that can be searched.
CREATE OR REPLACE FUNCTION treaty_at.new_values_sql(rel regclass) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  RETURN format('ARRAY[%s]::bigint[]', array_to_string(ARRAY(
    SELECT CASE WHEN g.definitions IS NULL THEN treaty_at.index_lock_sql(i.indexrelid, 'NEW')
      ELSE format('(SELECT %s FROM (SELECT *, %s FROM (SELECT %s OFFSET 0) t OFFSET 0) t)',
                  treaty_at.index_lock_sql(i.indexrelid, 't'), g.definitions,
                  treaty_at.list_sql('NEW', treaty_at.input_columns(i))) END COLLATE "C"
    FROM treaty_at.unique_indexes(rel) i,
      LATERAL (SELECT string_agg(definition, ', ' ORDER BY name) FROM treaty_at.generated_columns(i)) g (definitions)
    WHERE i.indisunique AND treaty_at.is_searchable(i) ORDER BY 1), ', '));
END $$;

-- Waits until no other local transaction is inserting one of these values, and keeps later ones out. Returns
-- whether a search with the snapshot `seen` may be outdated. The server's table of locks is small, so a local
-- transaction does this only for its first values.
-- native/triggers.c takes the same locks in C, with the same limit. Change both.
CREATE OR REPLACE FUNCTION treaty_at.reserve_values(rel regclass, locks bigint[], seen text) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  reserved_max CONSTANT int := 32;
  reserved int := coalesce(nullif(current_setting('treaty.reserved', true), ''), '0');
  lock bigint;
  ignored text;
BEGIN
  IF reserved >= reserved_max THEN
    RETURN false;
  END IF;
  FOREACH lock IN ARRAY locks LOOP
    CONTINUE WHEN pg_try_advisory_xact_lock(treaty_at.new_value_lock(), (lock >> 32)::int) IS NOT FALSE;
    PERFORM pg_advisory_xact_lock(treaty_at.new_value_lock(), (lock >> 32)::int);
    IF treaty_at.has_old_snapshot() THEN
      PERFORM treaty_at.note_conflict();
      RAISE 'another transaction was inserting the same value into %, and this snapshot cannot see its'
        ' outcome; roll back and try again', rel USING ERRCODE = 'serialization_failure', HINT = treaty_at.retry_hint();
    END IF;
  END LOOP;
  ignored := set_config('treaty.reserved', (reserved + cardinality(locks))::text, true);
  RETURN pg_current_snapshot()::text <> seen;
END $$;

-- The setting that has the note. The partitions of a table share it.
CREATE OR REPLACE FUNCTION treaty_at.note_name(rel oid) RETURNS text LANGUAGE sql STABLE AS $$
  SELECT 'treaty.insert_' || coalesce(pg_catalog.pg_partition_root(rel)::oid, rel)::text
$$;

-- Grows by one with each row that this session inserts or updates. An insert that meets a
-- duplicate at the last moment counts as inserted and deleted.
CREATE OR REPLACE FUNCTION treaty_at.rows_written(rel oid) RETURNS bigint LANGUAGE sql AS $$
  SELECT pg_catalog.pg_stat_get_xact_tuples_inserted(rel)
         + pg_catalog.pg_stat_get_xact_tuples_updated(rel)
         - pg_catalog.pg_stat_get_xact_tuples_deleted(rel)
$$;

CREATE OR REPLACE FUNCTION treaty_at.rollback_count() RETURNS bigint LANGUAGE sql AS $$
  SELECT coalesce(pg_catalog.pg_sequence_last_value('treaty_at.rollbacks'::regclass), 0)
$$;

-- Settles the statement's previous row, and waits for the rows that this one lacks. Returns whether
-- the statement has skipped a row, or NULL in a rollback, which waits for nothing.
CREATE OR REPLACE FUNCTION treaty_at.begin_insert(rel oid, sought_keys text[]) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  note_name text := treaty_at.note_name(rel);
  skipped boolean := false;
  ignored boolean;
BEGIN
  IF treaty_at.branch_state() = 'undoing' THEN
    RETURN NULL;
  ELSIF current_setting(note_name, true) <> '' THEN
    skipped := treaty_at.check_insert(note_name) IS TRUE;
  END IF;
  IF sought_keys IS NOT NULL THEN
    ignored := treaty_at.await_removed_keys(rel, sought_keys);
  END IF;
  RETURN skipped;
END $$;

-- The variables of check_insert() name the note's fields. A row with a duplicate has no `texts`.
CREATE OR REPLACE FUNCTION treaty_at.leave_note(rel oid, skipped boolean, texts text[])
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  ignored text;
BEGIN
  IF skipped IS NOT NULL THEN
    ignored := set_config(treaty_at.note_name(rel), (ARRAY[
      rel, treaty_at.rows_written(rel), skipped::int, treaty_at.rollback_count()]::text[] || texts)::text,
      true);
  END IF;
  RETURN true;
END $$;

-- The body of a table's BEFORE INSERT trigger.
-- native/triggers.c has the usual case in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.insert_trigger_source(rel regclass) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  template CONSTANT text := $sql$
-- Generated by treaty_at.insert_trigger_source().
#variable_conflict use_column
DECLARE
  skipped boolean := treaty_at.begin_insert(TG_RELID,
    CASE WHEN treaty_at.keeps_former_rows() AND treaty_at.reads_setting() = 'wait'
         THEN {sought_keys} END);
  holders text[];
  seen text := pg_current_snapshot();
  locks bigint[];
  search_failed boolean;
  ignored boolean;
BEGIN
  -- Wait until this row's duplicates are visible, and decided.
  WHILE skipped IS NOT NULL AND treaty_at.admin_can_read(TG_RELID) LOOP{search}
    IF holders IS NULL AND locks IS NOT NULL AND treaty_at.reserve_values(TG_RELID, locks, seen) THEN
      seen := NULL;
      CONTINUE;
    END IF;
    EXIT WHEN holders IS NULL OR NOT treaty_at.await_duplicates(TG_RELID, holders);
  END LOOP;
  ignored := treaty_at.leave_note(TG_RELID, skipped, CASE WHEN holders IS NULL THEN ARRAY[
    CASE WHEN {searches_all} AND search_failed IS NULL AND treaty_at.admin_can_read(TG_RELID)
         THEN 'new' ELSE {image} END{column_texts}] END);
  RETURN NEW;
END $sql$;
  column_text CONSTANT text :=
    $sql$, CASE num_nulls(NEW.{name}) WHEN 0 THEN format('%s', NEW.{name}) END$sql$;
  search CONSTANT text := $sql$
    holders := ({duplicates});
    locks := CASE WHEN seen IS NOT NULL THEN {new_values} END;$sql$;
  -- This costs a subtransaction, which plain columns do not need.
  guarded_search CONSTANT text := $sql$
    BEGIN
      holders := ({duplicates});
      locks := CASE WHEN seen IS NOT NULL THEN {new_values} END;
    EXCEPTION WHEN OTHERS THEN
      IF NOT treaty_at.is_bad_value(SQLSTATE) THEN
        RAISE;
      END IF;
      holders := NULL;
      search_failed := true;
    END;$sql$;
  columns name[] := treaty_at.searched_columns(rel);
  searches_all boolean;
  can_fail boolean;
BEGIN
  SELECT coalesce(bool_and(treaty_at.is_searchable(i)), true),
         bool_or(i.indisexclusion OR num_nonnulls(i.indexprs, i.indpred) > 0
                 OR EXISTS (SELECT FROM treaty_at.generated_columns(i)))
  INTO searches_all, can_fail FROM treaty_at.unique_indexes(rel) i;
  RETURN treaty_at.fill(template,
    'searches_all', searches_all::text,
    'sought_keys', treaty_at.sought_keys_sql(rel),
    'search', treaty_at.fill(CASE WHEN can_fail THEN guarded_search ELSE search END,
      'duplicates', treaty_at.duplicates_sql(rel, treaty_at.list_sql('NEW', columns)),
      'new_values', treaty_at.new_values_sql(rel)),
    'image', format('treaty_at.image(%s)', treaty_at.row_sql(rel, 'NEW')),
    'column_texts', (SELECT string_agg(treaty_at.fill(column_text, 'name', quote_ident(c)), '')
                     FROM unnest(columns) c));
END $$;

-- The rows that other global transactions have written in a table, and whether a rollback since
-- that count may have removed some. The array of changes comes as JSON: with the table's type in a
-- signature, pg_restore --clean of an earlier version's dump could not drop the table.
CREATE OR REPLACE FUNCTION treaty_at.others_rows(
  target regclass, rollbacks_before bigint,
  OUT changes jsonb, OUT has_rolled_back boolean)
LANGUAGE plpgsql AS $$
BEGIN
  changes := to_jsonb(ARRAY(
    SELECT jsonb_build_object('xid', c.xid, 'old_image', c.old_image, 'new_image', c.new_image)
    FROM treaty_at.changes_in(target) c
    WHERE c.xid <> treaty_at.own_xid() AND c.new_image IS NOT NULL));
  has_rolled_back := treaty_at.rollback_count() <> rollbacks_before;
END $$;

-- Settles the row of a note, and returns whether the statement has skipped that or an earlier row.
-- If the row was skipped, this returns only once its duplicate is known to stay.
CREATE OR REPLACE FUNCTION treaty_at.check_insert(name text) RETURNS boolean
LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  note text[] := current_setting(name);
  target oid := note[1];
  written_before bigint := note[2];
  skipped_before boolean := note[3] = '1';
  rollbacks_before bigint;
  had_duplicate boolean;
  image text; -- of the row, if the trigger could not search every index
  column_texts text[]; -- of searched_columns()
  me text;
  columns name[];
  searches boolean;
  holders text[];
  changes jsonb;
  has_rolled_back boolean;
BEGIN
  -- A session can forge the note, and must learn nothing about another table.
  IF treaty_at.rows_written(target) = written_before + 1 OR treaty_at.note_name(target) <> name THEN
    RETURN skipped_before;
  END IF;
  rollbacks_before := note[4];
  had_duplicate := note[5] IS NULL;
  image := nullif(note[5], 'new');
  column_texts := note[6:];
  me := treaty_at.own_xid();
  IF had_duplicate THEN
    RETURN true; -- the BEFORE trigger has waited for it
  END IF;
  -- A rollback counts itself before its rows disappear, so the count is read after them.
  IF NOT EXISTS (SELECT FROM treaty_at.changes_in(target) c WHERE c.xid <> me) THEN
    IF treaty_at.rollback_count() = rollbacks_before THEN
      RETURN true;
    END IF;
  END IF;
  IF image IS NOT NULL THEN -- at once, because any rollback until then gives a conflict
    SELECT * INTO changes, has_rolled_back FROM treaty_at.others_rows(target, rollbacks_before);
  END IF;

  -- The duplicate is visible now. An index that has become valid since may need more columns.
  columns := treaty_at.searched_columns(target);
  searches := cardinality(column_texts) = cardinality(columns) AND treaty_at.admin_can_read(target);
  WHILE searches LOOP
    BEGIN
      EXECUTE treaty_at.duplicates_sql(target, treaty_at.parse_columns_sql(target, columns, '$1'))
        INTO holders USING column_texts;
    EXCEPTION WHEN OTHERS THEN
      IF NOT treaty_at.is_bad_value(SQLSTATE) THEN
        RAISE;
      END IF;
      searches := false;
    END;
    EXIT WHEN holders IS NULL OR NOT searches;
    IF NOT treaty_at.await_duplicates(target, holders) THEN
      RETURN true;
    END IF;
  END LOOP;

  -- Where the search can miss it, an undecided duplicate is among the other transactions' images.
  IF NOT (searches AND treaty_at.finds_all_duplicates(target)) THEN
    IF changes IS NULL THEN
      SELECT * INTO changes, has_rolled_back FROM treaty_at.others_rows(target, rollbacks_before);
    END IF;
    holders := treaty_at.holders_of_duplicates(target, image, changes);
    IF holders = '{}'
       AND NOT (has_rolled_back AND treaty_at.is_on('treaty.wait_for_unknown_duplicates')) THEN
      RETURN true;
    END IF;
    PERFORM treaty_at.await_duplicates(target, holders);
  END IF;
  -- The duplicate is gone, or cannot be looked up. Only a rollback makes the skip wrong.
  IF treaty_at.rollback_count() <> rollbacks_before THEN
    PERFORM treaty_at.note_conflict();
    RAISE 'a row of % was skipped for a duplicate that may have been rolled back since%;'
      ' roll back and try again', target::regclass,
      CASE WHEN treaty_at.finds_all_duplicates(target) THEN ''
           ELSE ' (capture cannot search this table; see "treaty at check")' END
      USING ERRCODE = 'serialization_failure', HINT = treaty_at.retry_hint();
  END IF;
  RETURN true;
END $$;

-- DO UPDATE locks a duplicate even if its WHERE then skips the row, so that is a locking read.
--
-- Row-level security hides such a lock from the admin, who must then wait for all holders. So these
-- tables also call this function AFTER UPDATE. DO UPDATE fires that trigger first, and DO NOTHING
-- never does.
-- native/triggers.c has the usual case in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.on_inserted() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
SET row_security = off AS $$
DECLARE
  note text := treaty_at.note_name(TG_RELID);
  skipped boolean;
  waits_blindly boolean;
  ignored text := CASE WHEN treaty_at.has_routines() AND NOT treaty_at.is_hooked()
                       THEN treaty_at.note_insert(TG_RELID, has_run => true) END;
BEGIN
  ignored := CASE WHEN treaty_at.has_routines() AND treaty_at.is_outside() THEN treaty_at.settle_outside_insert() END;
  IF coalesce(current_setting(note, true), '') = '' THEN
    RETURN NULL;
  END IF;
  skipped := treaty_at.check_insert(note);
  ignored := set_config(note, '', true);
  IF skipped AND pg_current_xact_id_if_assigned() IS NOT NULL THEN
    waits_blindly := treaty_at.is_on('treaty.wait_for_unknown_duplicates') AND (
      TG_OP = 'UPDATE' OR NOT EXISTS (
        SELECT FROM pg_trigger WHERE tgrelid = TG_RELID AND tgname = 'treaty_upserted'));
    PERFORM treaty_at.wait_for_holder(h.holder, h.rel)
    FROM treaty_at.holders_in(
      TG_RELID::regclass || ARRAY(SELECT relid FROM pg_partition_tree(TG_RELID) WHERE level > 0),
      key_share => false) h
    -- Not where the owner has given up UPDATE.
    WHERE h.places IS NULL OR waits_blindly AND row_security_active(h.rel);
  END IF;
  RETURN NULL;
END $$;
