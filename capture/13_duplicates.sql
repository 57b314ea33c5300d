-- Makes a global transaction's INSERT wait for an undecided duplicate.
--
-- A row that ON CONFLICT skips fires no AFTER trigger. So a BEFORE trigger waits for the duplicates
-- that it can see, and leaves a note. The next row, or the end of the statement, reads that note. If
-- the row was skipped for a duplicate that was not committed yet, it waits then.

-- Reads a value of a base type from its text. NULL if that could run the application's code, as a
-- domain's check or a cast to the application's own type would.
CREATE OR REPLACE FUNCTION treaty_at.parse_sql(type regtype, value text) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
  SELECT CASE
    WHEN t.typtype = 'e' THEN format('(SELECT e FROM unnest(enum_range(NULL::%s)) e WHERE format(''%%s'', e) = %s)', type, value)
    WHEN t.typnamespace = 'pg_catalog'::regnamespace OR t.typtype = 'b' AND t.typelem = 0
      THEN format('%s::%s', value, format_type(type, -1)) END
  FROM pg_catalog.pg_type t WHERE t.oid = type);
END $$;

-- A select list of these columns, whose texts are in the array `texts`. NULL as parse_sql().
CREATE OR REPLACE FUNCTION treaty_at.parse_columns_sql(rel regclass, columns name[], texts text) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
  SELECT CASE WHEN count(parsed) = count(*) THEN coalesce(string_agg(format('%s%s AS %I', parsed,
           ' COLLATE ' || nullif(a.attcollation, 0)::regcollation, a.attname), ', '), '') END
  FROM unnest(columns) WITH ORDINALITY c (name, n) JOIN pg_catalog.pg_attribute a ON a.attrelid = rel AND a.attname = c.name,
       treaty_at.parse_sql(treaty_at.base_type(a.atttypid), format('%s[%s]', texts, n)) parsed);
END $$;

-- The generated columns of an index, which a BEFORE trigger must compute itself from their `inputs`.
-- PostgreSQL 14 records an expression's functions with the column, and later versions with its default.
CREATE OR REPLACE FUNCTION treaty_at.generated_columns(i pg_index)
RETURNS TABLE (name name, definition text, inputs name[], is_safe boolean) LANGUAGE sql STABLE AS $$
  SELECT a.attname, format('(%s)::%s AS %I', pg_get_expr(d.adbin, d.adrelid), format_type(a.atttypid, a.atttypmod), a.attname),
         ARRAY(SELECT attname FROM pg_catalog.pg_attribute WHERE attrelid = a.attrelid AND d.adbin::text LIKE format('%%:varattno %s %%', attnum)),
         treaty_at.runs_compiled_code('pg_catalog.pg_attrdef', d.oid, 0) AND treaty_at.runs_compiled_code('pg_catalog.pg_class', a.attrelid, a.attnum)
  FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
  WHERE a.attrelid = i.indrelid AND a.attname = ANY (treaty_at.index_columns(i)) AND a.attgenerated <> ''
$$;

-- The columns whose values decide a row's place in an index.
CREATE OR REPLACE FUNCTION treaty_at.input_columns(i pg_index) RETURNS name[] LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(SELECT DISTINCT unnest(coalesce(g.inputs, ARRAY[c]))
               FROM unnest(treaty_at.index_columns(i)) c LEFT JOIN treaty_at.generated_columns(i) g ON g.name = c);
END $$;

-- Whether the admin can ask an index for the duplicates of a row that is not stored yet.
CREATE OR REPLACE FUNCTION treaty_at.is_searchable(i pg_index) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN i.indisvalid AND treaty_at.is_safe_to_evaluate(i.indexrelid)
     AND concat(i.indexprs, i.indpred) NOT LIKE '%:varattno 0 %' -- the whole row
     AND treaty_at.parse_columns_sql(i.indrelid, treaty_at.input_columns(i), '') IS NOT NULL
     AND NOT EXISTS (SELECT FROM treaty_at.generated_columns(i) WHERE NOT is_safe OR 'tableoid' = ANY (inputs));
END $$;

CREATE OR REPLACE FUNCTION treaty_at.finds_all_duplicates(rel regclass) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT coalesce(bool_and(treaty_at.admin_can_read(rel) AND treaty_at.is_searchable(i)), true) FROM treaty_at.unique_indexes(rel) i
$$;

CREATE OR REPLACE FUNCTION treaty_at.searched_columns(rel regclass) RETURNS name[] LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
  SELECT ARRAY(SELECT DISTINCT c FROM treaty_at.unique_indexes(rel) i, unnest(treaty_at.input_columns(i)) c
               WHERE treaty_at.is_searchable(i) ORDER BY 1));
END $$;

-- A query for `output` of each row `t` that conflicts in an index with the row of the select list
-- `candidate`. Each OFFSET keeps the planner from a plan that is good only while the table is empty.
CREATE OR REPLACE FUNCTION treaty_at.conflicts_sql(i pg_index, candidate text, output text) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
  SELECT format('SELECT hit.* FROM (SELECT %1$s FROM (SELECT %2$s OFFSET 0) t WHERE %3$s OFFSET 0) candidate,'
                ' LATERAL (SELECT %6$s FROM ONLY %4$s t WHERE %3$s AND %5$s OFFSET 0) hit',
    string_agg(format('%s AS %I', value, name), ', ' ORDER BY k), candidate,
    coalesce('(' || pg_get_expr(i.indpred, i.indrelid) || ')', 'true'), i.indrelid::regclass,
    string_agg(format('(%1$s %2$s candidate.%3$I' || CASE to_jsonb(i) ->> 'indnullsnotdistinct'
                        WHEN 'true' THEN ' OR %1$s IS NULL AND candidate.%3$I IS NULL)' ELSE ')' END,
                      value, treaty_at.operator_sql(o.oid), name), ' AND ' ORDER BY k), output)
  FROM generate_series(1, i.indnkeyatts) k
  JOIN pg_catalog.pg_operator o ON o.oid = treaty_at.index_operator(i, k)
  JOIN pg_catalog.pg_type operand ON operand.oid = o.oprleft
  LEFT JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[k - 1],
  -- Without the cast, an operator that the application has defined for a domain would be chosen.
  format('(%s)%s%s', pg_get_indexdef(i.indexrelid, k, false),
         '::' || format_type(CASE operand.typtype WHEN 'p' THEN treaty_at.base_type(a.atttypid) ELSE operand.oid END, -1),
         ' COLLATE ' || nullif(i.indcollation[k - 1], 0)::regcollation) value,
  format('treaty key %s', k) name);
END $$;

-- A query for the duplicates of a row. It returns NULL if there is none, or else for each one the
-- other global transaction whose rollback could remove it, or NULL. Such a transaction has the row's
-- lock without an old image. One snapshot shows both, so a duplicate without a holder is decided.
CREATE OR REPLACE FUNCTION treaty_at.duplicates_sql(rel regclass, candidate text) RETURNS text LANGUAGE plpgsql AS $function$
BEGIN
  RETURN (
  SELECT coalesce(E'SELECT array_agg((SELECT c.xid FROM treaty_at.change c WHERE c.lock = duplicate.lock\n'
    '        AND c.xid <> current_setting(''treaty.xid'') AND (c.old_image IS NULL OR c.new_key IS NULL) LIMIT 1))\n      FROM ('
    || string_agg(branch, E'\n        UNION ALL ' ORDER BY branch COLLATE "C") || ') duplicate (lock)', 'SELECT NULL::text[]')
  FROM treaty_at.row_lock_sql(rel, 't') row_lock, treaty_at.unique_indexes(rel) i,
       LATERAL (SELECT '*, ' || string_agg(definition, ', ' ORDER BY name) || format(' FROM (SELECT %s OFFSET 0) t', candidate)
                FROM treaty_at.generated_columns(i)) g (completed),
       treaty_at.conflicts_sql(i, coalesce(completed, candidate), row_lock) branch
  WHERE treaty_at.is_searchable(i));
END $function$;

-- Waits for the result of that query. Returns whether the caller must look again.
CREATE OR REPLACE FUNCTION treaty_at.await_duplicates(rel regclass, holders text[]) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  holder text;
BEGIN
  FOREACH holder IN ARRAY array_remove(holders, NULL) LOOP
    PERFORM treaty_at.await(current_setting('treaty.xid'), holder, rel);
  END LOOP;
  -- With an old snapshot, the server itself refuses to skip a row for a newer duplicate.
  RETURN holder IS NOT NULL AND current_setting('transaction_isolation') LIKE 'read %';
END $$;

-- The setting that has the note. The partitions of a table share it.
CREATE OR REPLACE FUNCTION treaty_at.note_name(rel oid) RETURNS text LANGUAGE sql STABLE AS $$
  SELECT 'treaty.insert_' || coalesce(pg_catalog.pg_partition_root(rel)::oid, rel)::text
$$;

-- Grows by one with each row that this session inserts or updates. An insert that meets a
-- duplicate at the last moment counts as inserted and deleted.
CREATE OR REPLACE FUNCTION treaty_at.rows_written(rel oid) RETURNS bigint LANGUAGE sql AS $$
  SELECT pg_catalog.pg_stat_get_xact_tuples_inserted(rel) + pg_catalog.pg_stat_get_xact_tuples_updated(rel)
         - pg_catalog.pg_stat_get_xact_tuples_deleted(rel)
$$;

CREATE OR REPLACE FUNCTION treaty_at.rollback_count() RETURNS bigint LANGUAGE sql AS $$
  SELECT coalesce(pg_catalog.pg_sequence_last_value('treaty_at.rollbacks'::regclass), 0)
$$;

-- The body of a table's BEFORE INSERT trigger.
CREATE OR REPLACE FUNCTION treaty_at.insert_trigger_source(rel regclass) RETURNS text LANGUAGE plpgsql AS $function$
BEGIN
  RETURN (
  SELECT format($source$
-- Generated by treaty_at.insert_trigger_source().
#variable_conflict use_column
DECLARE
  note text := treaty_at.note_name(TG_RELID);
  skipped boolean := false;
  holders text[];
BEGIN
  IF current_setting('treaty.branch', true) = 'undoing' THEN
    RETURN NEW;
  ELSIF current_setting(note, true) <> '' THEN
    skipped := treaty_at.check_insert(note);
  END IF;
  WHILE treaty_at.admin_can_read(TG_RELID) LOOP
    holders := (%s);
    EXIT WHEN holders IS NULL OR NOT treaty_at.await_duplicates(TG_RELID, holders);
  END LOOP;
  note := set_config(note, (ARRAY[TG_RELID, treaty_at.rows_written(TG_RELID), skipped::int, treaty_at.rollback_count()]::text[]
    || CASE WHEN holders IS NULL THEN ARRAY['new'%s] END)::text, true);
  RETURN NEW;
END $source$,
    treaty_at.duplicates_sql(rel, treaty_at.list_sql('NEW', columns)),
    (SELECT string_agg(format(', CASE num_nulls(NEW.%1$I) WHEN 0 THEN format(''%%s'', NEW.%1$I) END', c), '') FROM unnest(columns) c))
  FROM treaty_at.searched_columns(rel) columns);
END $function$;

-- Settles the row of a note, and returns whether the statement has skipped that or an earlier row.
-- A note has the table, rows_written(), that result so far, and rollback_count(). If the row had no
-- duplicate then, 'new' and the texts of searched_columns() follow.
CREATE OR REPLACE FUNCTION treaty_at.check_insert(name text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  note text[] := current_setting(name);
  target oid := note[1];
  me text := current_setting('treaty.xid');
  holders text[];
  complete boolean;
BEGIN
  -- A session can forge the note, and must learn nothing about another table.
  IF treaty_at.rows_written(target) = note[2]::bigint + 1 OR treaty_at.note_name(target) <> name THEN
    RETURN note[3] = '1';
  ELSIF note[5] IS NULL THEN
    RETURN true;
  ELSIF NOT EXISTS (SELECT FROM treaty_at.change c WHERE c.rel = target AND c.xid <> me) THEN
    IF treaty_at.rollback_count() = note[4]::bigint THEN
      RETURN true;
    END IF;
  END IF;

  -- An index that has become valid since the note may need more columns.
  complete := cardinality(note) - 5 = cardinality(treaty_at.searched_columns(target));
  WHILE complete AND treaty_at.admin_can_read(target) LOOP
    EXECUTE treaty_at.duplicates_sql(target, treaty_at.parse_columns_sql(target, treaty_at.searched_columns(target), '$1'))
      INTO holders USING note[6:];
    EXIT WHEN holders IS NULL;
    IF NOT treaty_at.await_duplicates(target, holders) THEN
      RETURN true;
    END IF;
  END LOOP;
  IF NOT (complete AND treaty_at.finds_all_duplicates(target)) THEN
    PERFORM treaty_at.await_duplicates(target, ARRAY(
      SELECT DISTINCT c.xid FROM treaty_at.change c
      WHERE c.rel = target AND c.xid <> me AND (c.old_image IS NULL OR c.new_key IS NULL)));
  END IF;
  -- The duplicate is gone, or cannot be looked up. Only a rollback makes the skip wrong.
  IF treaty_at.rollback_count() <> note[4]::bigint THEN
    RAISE 'a row of % was skipped for a duplicate that may have been rolled back since%; roll back and try again', target::regclass,
      CASE WHEN treaty_at.finds_all_duplicates(target) THEN '' ELSE ' (capture cannot search this table; see "treaty at check")' END
      USING ERRCODE = '40001', HINT = 'Repeating the local transaction can succeed.';
  END IF;
  RETURN true;
END $$;

-- DO UPDATE locks a duplicate even if its WHERE then skips the row, so that is a locking read.
CREATE OR REPLACE FUNCTION treaty_at.on_inserted() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off SET row_security = off AS $$
DECLARE
  note text := treaty_at.note_name(TG_RELID);
  skipped boolean;
BEGIN
  IF coalesce(current_setting(note, true), '') = '' THEN
    RETURN NULL;
  END IF;
  skipped := treaty_at.check_insert(note);
  note := set_config(note, '', true);
  IF skipped AND pg_current_xact_id_if_assigned() IS NOT NULL THEN
    PERFORM treaty_at.wait_for_holder(h.holder, h.rel)
    FROM treaty_at.holders_in(TG_RELID::regclass || ARRAY(SELECT relid FROM pg_partition_tree(TG_RELID) WHERE level > 0), false) h
    WHERE h.places IS NULL OR row_security_active(h.rel); -- not where the owner has given up UPDATE
  END IF;
  RETURN NULL;
END $$;
