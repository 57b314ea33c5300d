-- Makes a statement wait for what its routines have read, and keeps what they have locked. The extension's
-- hook sees those statements itself.
--
-- These settings last as long as the local transaction:
--   treaty.uses    the uses (reads/routines.sql) since the last settle_uses(). Its members `seen` and `seen_at` are
--                  a snapshot from before their first statement, and that statement's time. With a handler,
--                  `lost` and `scans` are lost_writes() and scan_counts() from that time
--   treaty.waited  for each table's oid, the keys of the rows that treaty_at.wait() has passed since then
--   treaty.multi   the next multixact at the join. No earlier one can have this transaction's row lock
--   treaty.noted   the last INSERT that note_insert() has seen

CREATE OR REPLACE FUNCTION treaty_at.used_tables(uses jsonb, VARIADIC words text[]) RETURNS oid[]
LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN ARRAY(SELECT DISTINCT split_part(u, ' ', 2)::oid FROM jsonb_object_keys(uses) u
               WHERE split_part(u, ' ', 1) = ANY (words));
END $$;

-- An entry of treaty.plans that waits for these whole tables.
CREATE OR REPLACE FUNCTION treaty_at.routine_entry(tables oid[]) RETURNS jsonb LANGUAGE sql STABLE AS $$
  SELECT pg_catalog.jsonb_build_object('tables', tables::text, 'routine', 'reads')
$$;

-- Leaves uses for settle_uses(). Returns false for NULL.
CREATE OR REPLACE FUNCTION treaty_at.note_uses(uses jsonb, seen text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF uses ? 'notifies' THEN
    PERFORM treaty_at.refuse_notify((treaty_at.used_tables(uses, 'notifier'))[1]);
  END IF;
  RETURN CASE WHEN uses IS NULL THEN false ELSE pg_catalog.set_config('treaty.uses', (
    pg_catalog.jsonb_build_object('seen', seen, 'seen_at', EXTRACT(epoch FROM pg_catalog.statement_timestamp()))
    || CASE WHEN uses ? 'catches' THEN pg_catalog.jsonb_build_object(
         'lost', treaty_at.lost_writes(uses), 'scans', treaty_at.scan_counts(uses)) ELSE '{}' END
    || uses || coalesce(nullif(pg_catalog.current_setting('treaty.uses', true), ''), '{}')::jsonb)::text, true) <> '' END;
END $$;

-- Sets treaty.since between two statements, and returns it.
CREATE OR REPLACE FUNCTION treaty_at.renew_since() RETURNS text LANGUAGE sql AS $$
  SELECT pg_catalog.set_config('treaty.since', pg_catalog.pg_current_snapshot()::text, true)
$$;

CREATE OR REPLACE FUNCTION treaty_at.note_multi() RETURNS text LANGUAGE sql AS $$
  SELECT pg_catalog.set_config('treaty.multi', coalesce(nullif(pg_catalog.current_setting('treaty.multi', true), ''),
                               ((pg_catalog.mxid_age('1')::bigint + 1) & 4294967295)::text), true)
$$;

-- The tables whose present holders could make these routines fail.
CREATE OR REPLACE FUNCTION treaty_at.tables_to_await(uses jsonb) RETURNS oid[] LANGUAGE plpgsql AS $$
BEGIN
  RETURN treaty_at.used_tables(uses, 'reads') || ARRAY(
    SELECT t FROM pg_catalog.unnest(treaty_at.used_tables(uses, 'finds')) t WHERE treaty_at.may_lack_key(t)
    UNION ALL
    SELECT t FROM pg_catalog.unnest(treaty_at.used_tables(uses, 'may_read')) t
    WHERE pg_catalog.pg_table_is_visible(coalesce(pg_catalog.pg_partition_root(t), t)));
END $$;

-- Before a statement: waits for the present holders, so that its routines do not fail on their values.
CREATE OR REPLACE FUNCTION treaty_at.await_uses(uses jsonb) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  ignored jsonb := CASE WHEN uses IS NOT NULL AND treaty_at.reads_wait()
    THEN treaty_at.await_fitting(treaty_at.routine_entry(treaty_at.tables_to_await(uses))) END;
BEGIN
  RETURN treaty_at.note_uses(uses, pg_catalog.pg_current_snapshot()::text);
END $$;

-- The client sends no probe for an INSERT of values or a COPY, so their triggers call this: always after
-- the statement, and also before it if the table has triggers of the application's.
CREATE OR REPLACE FUNCTION treaty_at.note_insert(rel regclass, has_run boolean) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  started text := EXTRACT(epoch FROM statement_timestamp());
  noted text := coalesce(current_setting('treaty.noted', true), '');
  query text := CASE WHEN split_part(noted, ' ', 1) <> started THEN treaty_at.without_strings(current_query()) END;
  uses jsonb;
BEGIN
  IF noted = started || ' ' || rel::oid OR treaty_at.branch_state() NOT IN ('', 'written') THEN
    RETURN false;
  END IF;
  noted := set_config('treaty.noted', started || ' ' || rel::oid, true);
  -- The text may name a view, and ON CONFLICT may update.
  uses := treaty_at.uses_of_statement(query, format('insert into %s %s %s;', rel,
    substring(query COLLATE "C", $re$(?i)\minsert\s+into\s+$re$ || treaty_at.typed_name_pattern()),
    CASE WHEN query ~* $re$\mdo\s+update\M$re$ THEN 'update' END));
  RETURN CASE WHEN has_run THEN treaty_at.note_uses(uses || '{"lost": {}, "scans": {}}', current_setting('treaty.since', true))
              ELSE treaty_at.await_uses(uses) END;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.on_inserting() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
  ignored boolean := CASE WHEN treaty_at.has_routines() AND NOT treaty_at.is_hooked()
                          THEN treaty_at.note_insert(TG_RELID, has_run => false) END;
BEGIN
  RETURN NULL;
END $$;

-- For treaty_at.wait(): remembers a row that a routine is about to lock. After 100, the table is scanned.
CREATE OR REPLACE FUNCTION treaty_at.note_waited(rel oid, table_row anyelement) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  waited jsonb := coalesce(nullif(current_setting('treaty.waited', true), ''), '{}');
  keys jsonb := coalesce(waited -> rel::text, '[]');
  key text;
BEGIN
  EXECUTE format('SELECT treaty_at.image(ROW(%s))', treaty_at.list_sql('($1)', treaty_at.key_columns(rel)))
    INTO key USING table_row;
  IF jsonb_array_length(keys) <= 100 AND NOT keys ? key THEN
    PERFORM set_config('treaty.waited', (waited || jsonb_build_object(rel, keys || to_jsonb(key)))::text, true);
  END IF;
END $$;

-- Keeps the locks on a table's rows: on those that note_waited() has seen, or else on any.
CREATE OR REPLACE FUNCTION treaty_at.keep_routine_locks(rel regclass, is_noted boolean) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  key name[] := treaty_at.key_columns(rel);
  keys text[] := ARRAY(SELECT jsonb_array_elements_text(nullif(current_setting('treaty.waited', true), '')::jsonb
                                                        -> coalesce(pg_partition_root(rel), rel)::oid::text));
  query text := treaty_at.candidates_sql(rel, 't', 't', CASE WHEN is_noted AND cardinality(keys) <= 100
    THEN '(' || treaty_at.list_sql('t', key) || ') IN (SELECT ' || treaty_at.parse_columns_sql(rel, key, 'v')
         || ' FROM unnest($1) k, treaty_at.key_values(k) v)' END, NULL, lists_all => false);
BEGIN
  IF query IS NULL THEN
    RETURN;
  ELSIF NOT (treaty_at.admin_can_read(rel) AND has_any_column_privilege(rel, 'UPDATE')) THEN
    RAISE 'refused: the rows that a function has locked in % cannot stay locked until the decision, because % may'
      ' not see or update all of them; give that role BYPASSRLS and UPDATE, or lock the rows in a statement of'
      ' their own, and SET LOCAL treaty.keep_locks = off for the function', rel, current_user
      USING ERRCODE = 'feature_not_supported';
  END IF;
  PERFORM treaty_at.keep_found(jsonb_build_object('rel', rel::oid, 'query', query,
    'oldest', nullif(current_setting('treaty.multi', true), '')), keys, key_share => false);
END $$;

-- Whether a key that a statement has sought may have been missing because of an undecided change.
CREATE OR REPLACE FUNCTION treaty_at.may_lack_key(target oid) RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  key int[] := treaty_at.positions_of(target, treaty_at.key_columns(target));
BEGIN
  RETURN EXISTS (SELECT FROM treaty_at.changes_in(target) c
                 WHERE c.xid <> treaty_at.own_xid() AND treaty_at.adds_key(c.new_image, c.old_image, key))
      OR EXISTS (SELECT FROM treaty_at.former_since_seen(target) f
                 WHERE f.holder IS NOT NULL AND treaty_at.branch_in(f.holder) IS NULL);
END $$;

-- After a statement, or with `is_last` before the seal. A deferred trigger or a cursor may run their
-- routines later, so their uses stay until then.
CREATE OR REPLACE FUNCTION treaty_at.settle_uses(is_last boolean) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
  uses jsonb := current_setting('treaty.uses');
  until pg_snapshot := pg_current_snapshot();
  own_seen text := coalesce(current_setting('treaty.seen', true), '');
  waits boolean := treaty_at.reads_wait();
  keeps boolean := treaty_at.wants_kept_locks() AND treaty_at.is_on('treaty.keep_locks');
  locked oid[] := treaty_at.used_tables(uses, 'locks', 'notes');
  read oid[] := treaty_at.used_tables(uses, 'reads');
  rel oid;
  ignored text := set_config('treaty.seen', CASE WHEN waits THEN uses ->> 'seen' END, true);
BEGIN
  IF uses ? 'dynamic_locks' THEN
    locked := locked || treaty_at.row_locked_tables();
  END IF;
  IF uses ? 'advisory' THEN
    ignored := treaty_at.keep_advisory_locks(seen => NULL);
  END IF;
  IF locked <> '{}' AND pg_current_xact_id_if_assigned() IS NOT NULL THEN
    FOREACH rel IN ARRAY treaty_at.row_locked_tables() LOOP
      CONTINUE WHEN rel <> ALL (locked);
      IF keeps THEN
        PERFORM treaty_at.keep_routine_locks(rel, NOT uses ?| ARRAY['locks ' || rel, 'dynamic_locks']);
      END IF;
      PERFORM treaty_at.wait_for_holder(holder, h.rel) FROM treaty_at.holders_in(ARRAY[rel::regclass], false) h;
    END LOOP;
    ignored := treaty_at.require_free_since(locked);
  END IF;

  IF waits THEN
    IF uses ? 'dynamic' OR strpos(uses::text, 'may_read') > 0 THEN
      read := read || ARRAY(SELECT t FROM unnest(treaty_at.tables_of(NULL)) t WHERE uses ?| ARRAY['dynamic', 'may_read ' || t]);
    END IF;
    IF uses ? 'catches' THEN
      read := read || treaty_at.scanned_since(uses);
    END IF;
    read := read || ARRAY(SELECT t FROM unnest(treaty_at.used_tables(uses, 'finds')) t WHERE treaty_at.may_lack_key(t));
  END IF;
  IF waits AND read <> '{}' THEN
    ignored := treaty_at.await_whole(treaty_at.routine_entry(read));
    -- The wait for a row's holder has come after the routine's other reads.
    ignored := CASE WHEN locked <> '{}'
      THEN treaty_at.refuse_half_done(treaty_at.half_done(treaty_at.routine_entry(read || locked), until)) END;
    ignored := treaty_at.check_read_time(to_timestamp((uses ->> 'seen_at')::float8));
  END IF;
  IF waits AND uses ? 'catches' THEN
    ignored := CASE WHEN treaty_at.await_lost_writes(uses)
      THEN treaty_at.check_read_time(to_timestamp((uses ->> 'seen_at')::float8)) END;
  END IF;
  ignored := set_config('treaty.seen', own_seen, true);
  IF is_last OR NOT (uses ? 'deferred' OR EXISTS (SELECT FROM pg_cursor() WHERE name NOT IN ('', 'treaty_at_commit'))) THEN
    ignored := set_config('treaty.uses', '', true) || set_config('treaty.waited', '', true);
  END IF;
  RETURN true;
END $$;

-- No seal follows an INSERT without an xid, so its trigger settles the uses. If the statement is not the client's
-- own, they stay for after_read().
CREATE OR REPLACE FUNCTION treaty_at.settle_outside_insert() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  uses text := coalesce(current_setting('treaty.uses', true), '');
  ignored text := CASE WHEN uses <> '' THEN treaty_at.settle_routines(is_last => false) END;
BEGIN
  IF uses <> '' AND (pg_trigger_depth() > 1 OR treaty_at.without_strings(current_query()) !~* $re$^\s*(insert|copy)\M$re$) THEN
    ignored := set_config('treaty.uses', uses, true);
  ELSIF uses <> '' THEN
    ignored := treaty_at.renew_since();
  END IF;
  RETURN true;
END $$;

-- Whether a routine's handler may catch a conflict that is raised now.
CREATE OR REPLACE FUNCTION treaty_at.may_be_caught() RETURNS boolean LANGUAGE plpgsql SET jit = off AS $$
DECLARE
  catches CONSTANT text := $re$^execute; .*\m(except|catch)\M|\mexception\s+when\M.*$re$
    || $re$\m(others|sqlstate|serialization_failure|transaction_rollback|lock_not_available)\M$re$;
  stack text;
BEGIN
  GET DIAGNOSTICS stack = PG_CONTEXT;
  RETURN strpos(stack, 'inline_code_block') > 0 AND current_query() ~* catches
      OR EXISTS (SELECT FROM treaty_at.routines_in(stack) p WHERE treaty_at.routine_code(p) ~* catches);
END $$;

-- Marks the local transaction before such a conflict. Unlike a setting, a sequence's currval() outlives the
-- handler's subtransaction.
-- native/session.c exempts the same conflicts in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.note_conflict() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF (treaty_at.current_xid() <> '' OR treaty_at.is_behind_barrier())
     AND NOT current_setting('transaction_read_only')::boolean AND NOT treaty_at.has_nowait() AND treaty_at.may_be_caught() THEN
    PERFORM setval('treaty_at.caught', (EXTRACT(epoch FROM now()) * 1e6)::bigint);
  END IF;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.refuse_caught_conflict() RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF currval('treaty_at.caught') = (EXTRACT(epoch FROM now()) * 1e6)::bigint THEN
    RAISE 'a function has caught a lock conflict of %, so one of its statements has not run;'
      ' roll back and try again', treaty_at.own_xid()
      USING ERRCODE = 'serialization_failure', HINT = treaty_at.retry_hint();
  END IF;
  RETURN true;
EXCEPTION WHEN object_not_in_prerequisite_state THEN
  RETURN true; -- this session has never set it
END $$;

-- All that is due for the routines that have run. The planner inlines it, and usually it calls nothing.
CREATE OR REPLACE FUNCTION treaty_at.settle_routines(is_last boolean) RETURNS boolean LANGUAGE sql AS $$
  SELECT CASE WHEN pg_catalog.current_setting('treaty.uses', true) <> ''
                   OR pg_catalog.pg_sequence_last_value('treaty_at.caught') IS NOT NULL
    THEN CASE WHEN treaty_at.refuse_caught_conflict() AND pg_catalog.current_setting('treaty.uses', true) <> ''
      THEN treaty_at.settle_uses(is_last) END END
$$;
