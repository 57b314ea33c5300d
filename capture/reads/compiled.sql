-- Runs a result of compile_text() with the statement's parameters, which the client sends as texts.
--
-- A compiled probe never waits. If it finds an image, fails or is outdated, the statement is explained
-- with its values, and goes on as in reads/wait.sql. So a generic plan causes no new wait.
--
--   treaty.since  a snapshot from before the next statement; enter() notes the first

-- NULL if the probe is outdated. The session prepares it here, and not the driver. So a dropped column
-- or a DEALLOCATE fails nothing, and a pooler may change the session.
CREATE OR REPLACE FUNCTION treaty_at.finds_nothing(probe jsonb, arguments text) RETURNS boolean
LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  result boolean;
  oldest text;
BEGIN
  IF probe ->> 'surroundings' IS DISTINCT FROM treaty_at.surroundings() THEN
    RETURN NULL;
  ELSIF probe ->> 'constants' IS NOT NULL THEN
    arguments := coalesce(nullif(pg_catalog.left(arguments, -1), '') || ', ', '(') || (probe ->> 'constants') || ')';
  END IF;
  FOR attempt IN 1..2 LOOP
    BEGIN
      IF attempt = 2 THEN
        FOR oldest IN SELECT name FROM pg_catalog.pg_prepared_statements WHERE name ^@ 'treaty_at_probe_'
                      ORDER BY prepare_time DESC OFFSET treaty_at.compiled_probes_max() - 1 LOOP
          EXECUTE pg_catalog.format('DEALLOCATE %I', oldest);
        END LOOP;
        EXECUTE pg_catalog.format('PREPARE %I %s', probe ->> 'name', probe ->> 'query');
      END IF;
      EXECUTE pg_catalog.format('EXECUTE %I%s', probe ->> 'name', arguments) INTO result;
      RETURN result;
    EXCEPTION
      WHEN invalid_sql_statement_name THEN NULL;
      WHEN transaction_rollback OR lock_not_available OR query_canceled THEN
        RAISE '%', SQLERRM USING ERRCODE = SQLSTATE; -- its context would put the values into the log
      WHEN OTHERS THEN RETURN NULL;
    END;
  END LOOP;
  RETURN NULL;
END $$;

-- For after_read(): what the client's EXPLAIN would give, or NULL if DDL has left a doubt about the values.
CREATE OR REPLACE FUNCTION treaty_at.plan_with_values(probe jsonb, arguments text) RETURNS jsonb
LANGUAGE plpgsql SET plan_cache_mode = force_custom_plan AS $$
DECLARE
  explained record;
BEGIN
  explained := treaty_at.plan_of(probe ->> 'statement', arguments);
  PERFORM FROM ROWS FROM (pg_catalog.unnest(explained.types), pg_catalog.jsonb_array_elements_text(probe -> 'types')) t (is_now, was)
  WHERE (is_now = was::oid OR ARRAY[is_now, was::oid] <@ '{20,21,23,1700}') IS NOT TRUE; -- exact numbers keep their value
  RETURN CASE WHEN NOT FOUND THEN explained.plan END;
EXCEPTION
  WHEN transaction_rollback OR lock_not_available OR query_canceled THEN
    RAISE '%', SQLERRM USING ERRCODE = SQLSTATE;
  WHEN OTHERS THEN RETURN NULL;
END $$;

-- Takes the place of EXPLAIN and before_read() if it says 'clear'. After 'found' or 'outdated', the
-- client sends those two.
CREATE OR REPLACE FUNCTION treaty_at.before_text(compiled text, texts text[]) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  probe jsonb;
  arguments text;
  seen pg_snapshot;
  is_clear boolean;
  ignored boolean;
BEGIN
  IF treaty_at.is_hooked() THEN
    RETURN 'clear';
  END IF;
  probe := compiled::jsonb - 'gate' - 'read_gate';
  arguments := treaty_at.arguments_sql(texts);
  seen := pg_catalog.pg_current_snapshot();
  is_clear := pg_catalog.current_setting('treaty.reads', true) = 'undecided';
  IF is_clear IS NOT TRUE THEN
    is_clear := treaty_at.finds_nothing(probe, arguments);
  END IF;
  IF is_clear AND probe -> 'uses' <> 'null' THEN
    is_clear := pg_catalog.current_setting('treaty.reads', true) IS NOT DISTINCT FROM 'undecided'
                OR treaty_at.contested(treaty_at.tables_to_await(probe -> 'uses')) = '{}';
    ignored := CASE WHEN is_clear THEN treaty_at.note_uses(probe -> 'uses', seen::text) END;
  END IF;
  IF is_clear AND treaty_at.wants_kept_locks() THEN
    ignored := treaty_at.note_locking(probe - 'query' || pg_catalog.jsonb_build_object('texts', texts::text),
                                      probe -> 'searches' IS DISTINCT FROM '[]') IS NULL;
  END IF;
  IF pg_catalog.current_setting('treaty.reads', true) = 'undecided' THEN
    RETURN 'clear';
  ELSIF is_clear THEN
    -- Without its query, a probe that the session has dropped meanwhile counts as outdated.
    ignored := treaty_at.note_read(probe - 'query' - 'searches' - 'uses'
                                   || pg_catalog.jsonb_build_object('arguments', arguments),
                                   pg_catalog.statement_timestamp(), seen);
    RETURN 'clear';
  END IF;
  RETURN CASE WHEN is_clear IS NULL THEN 'outdated' ELSE 'found' END;
END $$;

-- The only probe of a plain SELECT, which follows it. Unless it says 'clear', the client drops the rows
-- and takes the four steps.
CREATE OR REPLACE FUNCTION treaty_at.after_text(compiled text, texts text[]) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  since text := coalesce(pg_catalog.current_setting('treaty.since', true), '');
  is_clear boolean;
  ignored text := treaty_at.renew_since();
BEGIN
  IF pg_catalog.current_setting('treaty.reads', true) = 'undecided' OR treaty_at.is_hooked() THEN
    RETURN 'clear';
  ELSIF since = '' OR pg_catalog.current_setting('treaty.plans', true) <> '' THEN
    RETURN 'found';
  END IF;
  ignored := pg_catalog.set_config('treaty.seen', since, true);
  is_clear := treaty_at.finds_nothing(compiled::jsonb, treaty_at.arguments_sql(texts));
  ignored := pg_catalog.set_config('treaty.seen', '', true);
  RETURN CASE
    WHEN is_clear IS NULL THEN 'outdated'
    WHEN is_clear AND pg_catalog.clock_timestamp() < pg_catalog.now() + treaty_at.former_rows_time()
      THEN 'clear' ELSE 'found' END;
END $$;
