-- Generates a table's row trigger, which guards every write and records those of global
-- transactions. README.md shows a result.

-- A condition: the session's settings give these columns, or with NULL all, the same text as those of image().
-- native/rules.c has these types in C, and native/literal.c the condition. Change all three.
CREATE OR REPLACE FUNCTION treaty_at.settings_fit_sql(rel regclass, columns name[]) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
  fixed_text CONSTANT regtype[] :=
    '{bool,int2,int4,int8,numeric,text,varchar,bpchar,uuid,json,jsonb}';
  times CONSTANT regtype[] := '{date,timestamp,timestamptz}';
  types regtype[] := ARRAY(SELECT treaty_at.base_type(atttypid) FROM pg_attribute
                           WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped
                             AND (columns IS NULL OR attname = ANY (columns)));
BEGIN
  IF types <@ fixed_text THEN
    RETURN 'true';
  ELSIF types <@ (fixed_text || times) THEN
    RETURN $sql$current_setting('DateStyle') LIKE 'ISO%'
          AND current_setting('TimeZone') IN ('UTC', 'Etc/UTC', 'GMT')$sql$;
  END IF;
  RETURN 'false';
END $$;

-- An expression for the image of a row with these columns. It calls image() only if it must.
CREATE OR REPLACE FUNCTION treaty_at.image_sql(rel regclass, columns name[], value text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
  fit text := treaty_at.settings_fit_sql(rel, columns);
BEGIN
  RETURN treaty_at.fill(CASE fit WHEN 'true' THEN $sql$format('%s', {value})$sql$
                                 WHEN 'false' THEN 'treaty_at.image({value})'
    ELSE $sql$CASE WHEN {fit} THEN format('%s', {value}) ELSE treaty_at.image({value}) END$sql$ END,
    'fit', fit, 'value', value);
END $$;

-- For an UPDATE that changes no column of a constraint, so that only the row's own lock matters.
-- If nobody holds it, one statement does the work of guard_all() and record(), which saves a quarter
-- of the trigger's time. `texts` has the key and both images, unless the branch is sealed or is a
-- rollback. If it returns false, it has done nothing.
CREATE OR REPLACE FUNCTION treaty_at.try_short_path(
  me text, target regclass, new_place tid, old_lock bigint, new_lock bigint, texts text[], tags bigint[])
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF treaty_at.may_be_hidden(old_lock) THEN
    RETURN false;
  ELSIF me = '' THEN
    PERFORM FROM treaty_at.change c WHERE c.lock = old_lock;
    RETURN NOT FOUND;
  ELSIF texts IS NULL THEN -- revert_table() checks its own UPDATE
    RETURN treaty_at.branch_state() = 'reverting ' || target::oid AND treaty_at.may_run_phase_two();
  END IF;
  INSERT INTO treaty_at.change
    (xid, local_xact, changed, rel, place, lock, old_key, new_key, old_image, new_image, layout, tag1, tag2, tag3)
  SELECT me, pg_current_xact_id(), clock_timestamp(), target, new_place, new_lock,
         texts[1], texts[1], texts[2], texts[3], tags[1], tags[2], tags[3], tags[4]
  WHERE NOT EXISTS (SELECT FROM treaty_at.change c WHERE c.lock = old_lock AND c.xid <> me);
  RETURN CASE WHEN NOT FOUND THEN false WHEN treaty_at.has_written() THEN true ELSE treaty_at.note_first_write(me) END;
END $$;

-- The same for an INSERT. `locks` has the row's own lock, and then those that it holds, which may be NULL.
-- `texts` has the key and the image.
CREATE OR REPLACE FUNCTION treaty_at.try_short_insert(
  me text, target regclass, new_place tid, needs bigint[], locks bigint[], texts text[], tags bigint[])
RETURNS boolean LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET enable_bitmapscan = off
SET max_parallel_workers_per_gather = 0 AS $$
DECLARE
  hold bigint;
  ignored text;
BEGIN
  IF treaty_at.has_old_snapshot() OR treaty_at.branch_state() NOT IN ('', 'written') THEN
    RETURN false;
  ELSIF me = '' THEN
    PERFORM FROM treaty_at.change c WHERE c.lock = ANY (needs);
    RETURN NOT FOUND;
  END IF;
  locks := array_remove(locks, NULL);
  INSERT INTO treaty_at.change (xid, local_xact, changed, rel, lock, new_key, place, new_image, layout, tag1, tag2, tag3)
  SELECT me, pg_current_xact_id(), clock_timestamp(), target, locks[n], texts[1],
         CASE n WHEN 1 THEN new_place END, CASE n WHEN 1 THEN texts[2] END, tags[1],
         CASE n WHEN 1 THEN tags[2] END, CASE n WHEN 1 THEN tags[3] END, CASE n WHEN 1 THEN tags[4] END
  FROM (SELECT generate_series(1, cardinality(locks))) each_lock (n)
  WHERE NOT EXISTS (SELECT FROM treaty_at.change c WHERE c.lock = ANY (needs) AND c.xid <> me);
  IF NOT FOUND THEN
    RETURN false;
  END IF;
  ignored := CASE WHEN NOT treaty_at.has_written() THEN treaty_at.note_first_write(me) END;
  FOREACH hold IN ARRAY locks[2:] LOOP
    IF treaty_at.has_claim(hold) THEN
      PERFORM treaty_at.add_claim(me, hold);
    END IF;
  END LOOP;
  RETURN true;
END $$;

-- The same for an UPDATE without an xid where reads wait: one statement does the work of keep_former() and
-- guard_all().
CREATE OR REPLACE FUNCTION treaty_at.try_other_writer(target regclass, old_lock bigint, old_image text)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF treaty_at.may_be_hidden(old_lock) OR NOT treaty_at.is_in_use() THEN
    RETURN false;
  END IF;
  INSERT INTO treaty_at.former SELECT target, pg_current_xact_id(), NULL, old_image
  WHERE NOT EXISTS (SELECT FROM treaty_at.change c WHERE c.lock = old_lock);
  RETURN CASE WHEN FOUND
    THEN set_config('treaty.former_rows', (treaty_at.former_count() + 1)::text, true) <> '' ELSE false END;
END $$;

-- Whether revert_table() is deleting rows of this table, and checks that itself.
CREATE OR REPLACE FUNCTION treaty_at.is_deleting(target regclass) RETURNS boolean LANGUAGE sql AS $$
  SELECT CASE WHEN treaty_at.branch_state() = 'deleting ' || target::oid THEN treaty_at.may_run_phase_two()
              ELSE false END
$$;

-- Waits until no other global transaction holds one of these locks. Both arrays may have NULLs.
CREATE OR REPLACE FUNCTION treaty_at.guard_all(me text, target regclass, needs bigint[],
                                               deferred_needs bigint[])
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  need bigint;
BEGIN
  FOREACH need IN ARRAY array_remove(needs || deferred_needs, NULL) LOOP
    PERFORM FROM treaty_at.change c WHERE c.lock = need AND c.xid <> me LIMIT 1;
    IF FOUND OR treaty_at.may_be_hidden(need) THEN
      PERFORM treaty_at.guard(me, target, need);
    END IF;
  END LOOP;
  IF array_remove(deferred_needs, NULL) <> '{}' AND treaty_at.is_in_use() THEN
    INSERT INTO treaty_at.recheck VALUES (target, array_remove(deferred_needs, NULL));
  END IF;
  RETURN true;
END $$;

-- The body of a table's row trigger.
-- native/triggers.c has the usual case in C. Change both; tests/live/capture/twins.py compares them.
CREATE OR REPLACE FUNCTION treaty_at.trigger_source(rel regclass) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  template CONSTANT text := $sql$
-- Generated by version {version} of treaty_at.trigger_source().{native}
#variable_conflict use_column
DECLARE
  me text := treaty_at.current_xid();
  -- NULL, unless the table has a unique index that is newer than this text.
  unknown_locks text := CASE WHEN TG_RELID = treaty_at.planned_table({table_names})
    THEN treaty_at.planned_locks_sql({table_names}, {known_indexes})
    ELSE treaty_at.unknown_locks_sql(TG_RELID, {known_indexes}) END;
  needs bigint[];
  deferred_needs bigint[];
  holds bigint[];
  tags bigint[] := CASE WHEN me <> '' THEN {tags} END;
  ignored boolean := treaty_at.is_native(); -- loads the extension for the session's next statements
BEGIN
  IF me = '' AND coalesce(nullif(current_setting('treaty.strict', true), '') <> 'off',
                          treaty_at.is_enforced()) THEN
    PERFORM treaty_at.require_context(TG_RELID);
  END IF;{undeclared}
  IF TG_OP = 'INSERT' THEN{short_insert}
  ELSIF me = '' THEN
    IF (CASE WHEN treaty_at.keeps_former_rows() AND TG_OP = 'UPDATE' AND unknown_locks IS NULL
               AND treaty_at.former_count() < 100 AND NOT {constraint_changed}
               AND pg_column_size({old_row}) <= 8192
             THEN treaty_at.try_other_writer(TG_RELID, {old_row_lock}, {old_image}) END) THEN
      RETURN NEW;
    END IF;
  END IF;
  ignored := CASE WHEN treaty_at.keeps_former_rows() AND TG_OP <> 'INSERT'
                  THEN treaty_at.keep_former(TG_RELID, {old_row}) END;

  IF TG_OP = 'UPDATE' AND unknown_locks IS NULL AND NOT {constraint_changed} THEN
    IF treaty_at.try_short_path(me, TG_RELID, NEW.ctid, {old_row_lock}, {new_row_lock},
         CASE WHEN me <> '' AND treaty_at.branch_state() IN ('', 'written')
              THEN ARRAY[{key_text}, {old_image}, {new_image}] END, tags) THEN
      RETURN NEW;
    END IF;
  ELSIF TG_OP = 'DELETE' AND treaty_at.is_deleting(TG_RELID) THEN
    RETURN NEW;
  ELSIF unknown_locks IS NOT NULL THEN
    EXECUTE unknown_locks INTO needs, holds USING OLD, NEW, TG_OP;
  END IF;{apart}

  -- Wait for the locks that this write needs.
  ignored := treaty_at.guard_all(me, TG_RELID, ARRAY[
      CASE WHEN TG_OP <> 'INSERT' THEN {old_row_lock} END{needs}
    ] || needs, deferred_needs || ARRAY[NULL::bigint{deferred_needs}]);

  -- Store the images, and the locks that it holds. The row's own lock without an image marks a
  -- possible duplicate.
  IF me <> '' THEN
    ignored := treaty_at.record(me, TG_RELID, TG_OP, holds => holds || ARRAY[
      CASE WHEN TG_OP = 'UPDATE' AND {unique_changed} THEN {new_row_lock} END{holds}],
      place => CASE WHEN TG_OP <> 'DELETE' THEN NEW.ctid END,
      row_lock => CASE WHEN TG_OP <> 'DELETE' THEN {new_row_lock} END,
      old_row => {old_row}, new_row => {new_row},
      old_columns => ROW({old_key}), new_columns => ROW({new_key}), tags => tags);
  END IF;
  RETURN NEW; -- unlike NULL, a variable needs no plan
END$sql$;
  short_insert text := $sql$
    IF (CASE WHEN unknown_locks IS NULL THEN treaty_at.try_short_insert(me, TG_RELID, NEW.ctid,
          ARRAY[{needs}]::bigint[],
          CASE WHEN me <> '' THEN ARRAY[{locks}] END,
          CASE WHEN me <> '' THEN ARRAY[{key_text}, {new_image}] END, tags) END) THEN
      RETURN NEW;
    END IF;$sql$;
  one_lock CONSTANT text := $sql$,
      CASE WHEN TG_OP = '{operation}' OR TG_OP = 'UPDATE' AND {changed}
           THEN {lock} END$sql$;
  -- For a lock that can name a collation, function or type. A writer from the time of its rename has
  -- the old name, and must not parse that unless it needs the lock.
  lock_apart CONSTANT text := $sql$
  IF {if_global}(TG_OP = '{operation}' OR TG_OP = 'UPDATE' AND {changed}) THEN
    {list} := {list} || ({lock});
  END IF;$sql$;
  key name[] := treaty_at.key_columns(rel);
  rule record;
  is_apart boolean;
  code text;
  apart text := '';
  needs text := '';
  deferred_needs text := '';
  holds text := '';
  insert_needs text[];
  insert_holds text[];
  constrained name[];
  indexed name[];
  indexes name[];
  undeclared record := treaty_at.undeclared_checks(rel);
  native_rules text := coalesce(undeclared.native, '');
  new_row_lock text := treaty_at.row_lock_sql(rel, 'NEW');
  new_image text := treaty_at.image_sql(rel, NULL, treaty_at.row_sql(rel, 'NEW'));
  key_text text := CASE WHEN key = '{}' THEN 'NULL'
    ELSE treaty_at.image_sql(rel, key, format('ROW(%s)', treaty_at.list_sql('NEW', key))) END;
BEGIN
  -- Everything is sorted, so that the same table always gets the same text.
  FOR rule IN
    SELECT * FROM treaty_at.lock_rules(rel) r
    ORDER BY r.side DESC, r.lock_sql COLLATE "C", r.columns
  LOOP
    is_apart := rule.lock_sql ~ 'SELECT |COLLATE (?!"default")';
    code := treaty_at.fill(CASE WHEN is_apart THEN lock_apart ELSE one_lock END,
      'if_global', CASE WHEN rule.held THEN $sql$me <> '' AND $sql$ END,
      'list', CASE WHEN rule.held THEN 'holds' WHEN rule.is_deferrable THEN 'deferred_needs' ELSE 'needs' END,
      'operation', CASE rule.side WHEN 'OLD' THEN 'DELETE' ELSE 'INSERT' END,
      'changed', treaty_at.changed_sql(rule.columns),
      'lock', rule.lock_sql);
    IF is_apart THEN
      apart := apart || code;
    ELSIF rule.held THEN
      holds := holds || code;
    ELSIF rule.is_deferrable THEN
      deferred_needs := deferred_needs || code;
    ELSE
      needs := needs || code;
    END IF;
    IF rule.side = 'NEW' AND (is_apart OR rule.is_deferrable) THEN
      short_insert := '';
    ELSIF rule.side = 'NEW' AND rule.held THEN
      insert_holds := insert_holds || rule.lock_sql;
    ELSIF rule.side = 'NEW' THEN
      insert_needs := insert_needs || rule.lock_sql;
    END IF;
    constrained := constrained || rule.columns;
    native_rules := native_rules
      || treaty_at.native_rule(rule.side, rule.held, rule.lock_sql, rule.columns, rule.is_deferrable);
  END LOOP;
  constrained := ARRAY(SELECT DISTINCT unnest(constrained) ORDER BY 1);
  indexed := ARRAY(SELECT DISTINCT unnest(treaty_at.index_columns(i))
                   FROM treaty_at.unique_indexes(rel) i ORDER BY 1);
  indexes := ARRAY(SELECT relname FROM treaty_at.unique_indexes(rel) i
                   JOIN pg_class x ON x.oid = i.indexrelid ORDER BY 1);

  RETURN treaty_at.fill(template,
    'version', treaty_at.version()::text,
    'table_names',
      quote_literal((pg_identify_object_as_address('pg_class'::regclass, rel, 0)).object_names),
    'known_indexes', format('ARRAY[%s]::name[]',
                            array_to_string(ARRAY(SELECT quote_literal(unnest(indexes))), ', ')),
    'native', treaty_at.native_line(rel, new_row_lock, indexed, indexes, native_rules),
    'constraint_changed', treaty_at.changed_sql(constrained),
    'unique_changed', treaty_at.changed_sql(indexed),
    'short_insert', treaty_at.fill(short_insert,
      'needs', array_to_string(insert_needs, ', '), 'locks', array_to_string(new_row_lock || insert_holds, ', '),
      'key_text', key_text, 'new_image', new_image),
    'tags', treaty_at.tags_sql(rel),
    'undeclared', undeclared.code,
    'apart', apart,
    'needs', needs,
    'deferred_needs', deferred_needs,
    'holds', holds,
    'old_row_lock', treaty_at.row_lock_sql(rel, 'OLD'),
    'new_row_lock', new_row_lock,
    'old_row', treaty_at.row_sql(rel, 'OLD'),
    'new_row', treaty_at.row_sql(rel, 'NEW'),
    'old_key', treaty_at.list_sql('OLD', key),
    'new_key', treaty_at.list_sql('NEW', key),
    'old_image', treaty_at.image_sql(rel, NULL, treaty_at.row_sql(rel, 'OLD')),
    'new_image', new_image,
    'key_text', key_text);
END $$;
