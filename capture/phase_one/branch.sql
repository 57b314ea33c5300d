-- Phase one: a local transaction joins a global one, and its changes are recorded.
--
-- Every write runs this code. PL/pgSQL evaluates a condition or an assignment several times faster
-- than a query or a PERFORM, so a result that nobody needs is assigned to `ignored`.
--
-- A session compiles a trigger, and a function with a `record` argument, once for each table, and
-- keeps about 15 kB for each of their expressions. So those only compute values from the rows, and
-- pass them to functions that all tables share.

-- An image must not depend on the session's settings.
-- native/literal.c makes the same text in C, under the same settings. Change both.
CREATE OR REPLACE FUNCTION treaty_at.image(value record) RETURNS text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET DateStyle = 'ISO, YMD' SET IntervalStyle = postgres
SET TimeZone = UTC SET extra_float_digits = 3 SET bytea_output = hex SET lc_monetary = 'C'
SET quote_all_identifiers = off AS $$
BEGIN
  RETURN format('%s', value); -- a cast could be the application's function
END $$;

-- store_change() for rows. `old_columns` and `new_columns` are the primary key. It has the settings
-- of image(), to pay for them only once.
CREATE OR REPLACE FUNCTION treaty_at.record(
  me text, rel regclass, op text, place tid, row_lock bigint, holds bigint[],
  old_row record, new_row record, old_columns record, new_columns record, tags bigint[])
RETURNS boolean LANGUAGE plpgsql
SET DateStyle = 'ISO, YMD' SET IntervalStyle = postgres SET TimeZone = UTC
SET extra_float_digits = 3 SET bytea_output = hex SET lc_monetary = 'C'
SET quote_all_identifiers = off AS $$
BEGIN
  RETURN treaty_at.store_change(me, rel, place, row_lock, holds,
    CASE WHEN op <> 'INSERT' THEN nullif(format('%s', old_columns), '()') END,
    CASE WHEN op <> 'DELETE' THEN nullif(format('%s', new_columns), '()') END,
    CASE WHEN op <> 'INSERT' THEN format('%s', old_row) END,
    CASE WHEN op <> 'DELETE' THEN format('%s', new_row) END, tags);
END $$;

-- Follows the INSERT of a branch's first change; see drain_blockers() for that order. Returns true.
CREATE OR REPLACE FUNCTION treaty_at.note_first_write(me text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF treaty_at.settings() ->> 'drains' IS NOT NULL THEN
    PERFORM treaty_at.check_pause(me);
  END IF;
  RETURN set_config('treaty.branch', 'written', true) <> '';
END $$;

-- Stores one change with its row's lock, and the further locks in `holds`. `tags` is from tags_sql().
-- native/triggers.c has the usual case in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.store_change(
  me text, rel regclass, place tid, row_lock bigint, holds bigint[],
  old_key text, new_key text, old_image text, new_image text, tags bigint[])
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  state text := treaty_at.branch_state();
  hold bigint;
  ignored text;
BEGIN
  IF state = 'sealed' THEN
    RAISE 'refused: % was written after the branch of % was registered, as by a cursor WITH HOLD;'
      ' write before the COMMIT', rel, me USING ERRCODE = 'feature_not_supported';
  END IF;
  INSERT INTO treaty_at.change
    (xid, local_xact, changed, rel, lock, old_key, new_key, place, old_image, new_image, layout, tag1, tag2, tag3)
  VALUES (me, pg_current_xact_id(), clock_timestamp(), rel, row_lock, old_key, new_key, place,
          old_image, new_image, tags[1], tags[2], tags[3], tags[4]);
  ignored := CASE WHEN state = '' THEN treaty_at.note_first_write(me) END;
  IF holds IS NULL OR state = 'undoing' THEN
    RETURN true;
  END IF;
  FOREACH hold IN ARRAY array_remove(holds, NULL) LOOP
    INSERT INTO treaty_at.change (xid, local_xact, changed, rel, lock, old_key, new_key)
    VALUES (me, pg_current_xact_id(), clock_timestamp(), rel, hold, old_key, new_key);
    IF treaty_at.has_claim(hold) THEN
      PERFORM treaty_at.add_claim(me, hold);
    END IF;
  END LOOP;
  RETURN true;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.has_written() RETURNS boolean LANGUAGE sql AS $$
  SELECT coalesce(pg_catalog.current_setting('treaty.branch', true) OPERATOR(pg_catalog.<>) '',
                  false)
$$;

-- Puts the open local transaction into a global one, or with '' into none.
-- native/join.c has the usual case in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.enter(xid text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  number bigint;
  ignored text;
BEGIN
  IF pg_catalog.starts_with(pg_catalog.current_setting('application_name'), 'treaty lock ') THEN
    ignored := pg_catalog.set_config('application_name', -- see locks/detector.sql
      pg_catalog.current_setting('treaty.application_name', true), true);
  END IF;
  -- libtreaty sets treaty.direct. The proxy does not, because it is strict itself.
  IF pg_catalog.current_setting('treaty.direct', true) = 'on' AND xid <> ''
     AND treaty_at.may_be_lax_member() THEN
    PERFORM treaty_at.refuse_lax_member(xid);
  END IF;
  -- The extension starts its hook even if it leaves the rest to this function.
  IF treaty_at.is_native() THEN
    IF treaty_at.native(treaty_at.version(), 'enter', xid) IS NOT NULL THEN
      RETURN;
    END IF;
  END IF;
  IF nullif(pg_catalog.current_setting('treaty.xid', true), '') <> xid THEN
    IF treaty_at.has_written() THEN
      RAISE 'refused: the open local transaction has written in the global transaction %;'
        ' commit or roll it back first', pg_catalog.current_setting('treaty.xid')
        USING ERRCODE = 'invalid_transaction_state';
    END IF;
    PERFORM treaty_at.check_locked_tables();
    ignored := pg_catalog.pg_advisory_xact_lock_shared(
      treaty_at.left_lock(), pg_catalog.hashtext(pg_catalog.current_setting('treaty.xid')));
    IF pg_catalog.current_setting('treaty.kept', true) = 'true' THEN
      PERFORM treaty_at.drop_kept_locks();
    END IF;
  END IF;
  ignored := pg_catalog.set_config('treaty.xid', xid, true);
  IF xid <> '' THEN
    -- Before any statement, which could queue behind a migration's lock or deadlock with it.
    IF treaty_at.settings() ->> 'drains' IS NOT NULL THEN
      PERFORM treaty_at.check_pause(xid);
    END IF;
    IF treaty_at.waits_by_default(pg_catalog.current_setting('treaty.inherits', true) = 'on') THEN
      ignored := pg_catalog.set_config('treaty.default_reads', 'wait', true);
    END IF;
    IF treaty_at.reads_setting() <> '' THEN
      ignored := CASE WHEN treaty_at.reads_wait() THEN treaty_at.renew_since() END;
    ELSIF treaty_at.settings() -> 'service_roles' ? session_user::text THEN
      PERFORM treaty_at.refuse_old_session(xid);
    END IF;
    ignored := CASE WHEN treaty_at.has_routines() THEN treaty_at.note_multi() END;
    ignored := treaty_at.note_ended_renames();
    ignored := pg_catalog.pg_advisory_xact_lock_shared(treaty_at.join_lock(),
                                                       pg_catalog.hashtext(xid));
    -- For joined_sessions(). NULL takes no lock.
    number := treaty_at.number_of(xid);
    ignored := pg_catalog.concat(
      pg_catalog.pg_advisory_xact_lock_shared(treaty_at.number_lock(0), number::bit(32)::int),
      pg_catalog.pg_advisory_xact_lock_shared(treaty_at.number_lock(1) + treaty_at.client_kind(),
                                              (number >> 32)::int));
  END IF;
END $$;
