-- Finds the writes of a local transaction that have no images.

-- Whether this transaction has granted a right on a database, a tablespace or a parameter.
-- Such a GRANT fires no event trigger and keeps no lock.
CREATE OR REPLACE FUNCTION treaty_at.has_changed_shared_rights() RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  catalog regclass;
  changed boolean;
BEGIN
  FOREACH catalog IN ARRAY ARRAY['pg_database', 'pg_tablespace',
                                 to_regclass('pg_parameter_acl')] LOOP
    -- The counters may include earlier transactions. A visible row that is not committed is our
    -- own.
    IF pg_stat_get_xact_tuples_inserted(catalog) + pg_stat_get_xact_tuples_updated(catalog) > 0 THEN
      EXECUTE format('SELECT bool_or(treaty_at.is_live(xmin)) FROM %s WHERE age(xmin) <= age($1)',
                     catalog)
        INTO changed USING pg_current_xact_id_if_assigned()::xid;
      EXIT WHEN changed;
    END IF;
  END LOOP;
  RETURN coalesce(changed, false);
END $$;

-- Refuses a local transaction that may have written something without images. A writer keeps its
-- table lock until it ends, so no trigger can have been off in the meantime.
CREATE OR REPLACE FUNCTION treaty_at.check_locked_tables() RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  written oid[];
  missed record;
BEGIN
  -- Only a write to a foreign table needs no transaction id.
  IF pg_current_xact_id_if_assigned() IS NULL AND NOT EXISTS (SELECT FROM pg_foreign_table) THEN
    RETURN;
  END IF;
  IF NOT treaty_at.watches_ddl() THEN
    RAISE 'refused: the event triggers of capture are missing or disabled;'
      ' run "treaty at install" again'
      USING ERRCODE = 'feature_not_supported';
  END IF;
  written := ARRAY(
    SELECT CASE WHEN l.classid = 'pg_largeobject'::regclass AND l.locktype = 'object'
                THEN l.classid ELSE l.relation END
    FROM pg_lock_status() l
    WHERE l.pid = pg_backend_pid() AND l.mode IN ('RowExclusiveLock', 'AccessExclusiveLock'));
  IF treaty_at.has_changed_shared_rights() THEN
    written := written || 'pg_database'::regclass::oid;
  END IF;
  -- An old snapshot shows neither a newer table nor its trigger.
  IF treaty_at.has_old_snapshot() THEN
    FOR missed IN
      SELECT w.rel::regclass FROM unnest(written) w (rel)
      WHERE CASE WHEN NOT EXISTS (SELECT FROM pg_class WHERE oid = w.rel)
                 THEN (pg_identify_object('pg_class'::regclass, w.rel, 0)).type
                        IN ('table', 'foreign table') END
        AND NOT EXISTS (SELECT FROM treaty_at.change c
                        WHERE treaty_at.table_key(c.rel) = treaty_at.table_key(w.rel))
    LOOP
      RAISE 'the table % is newer than the snapshot, so capture may not cover it;'
        ' roll back and try again', missed.rel
        USING ERRCODE = 'serialization_failure';
    END LOOP;
  END IF;
  FOR missed IN
    SELECT c.oid::regclass AS rel, c.relkind, c.relisshared
    FROM unnest(written) w (rel), LATERAL (
      SELECT * FROM pg_class p WHERE oid = w.rel AND treaty_at.has_lasting_rows(p) OFFSET 0) c
    WHERE NOT treaty_at.is_captured(c.oid)
  LOOP
    CONTINUE WHEN treaty_at.treatment(missed.rel) = 'excluded';
    RAISE 'refused: %', CASE
      WHEN missed.rel = 'pg_largeobject'::regclass THEN
        'a change to a large object cannot be undone; make it outside the global transaction,'
        ' or use bytea'
      WHEN missed.relisshared THEN
        'a change to a role or database cannot be undone; make it outside the global transaction'
      WHEN missed.relkind = 'f' THEN
        format('a write to the foreign table %s cannot be undone;'
               ' write to its own database in the global transaction', missed.rel)
      WHEN treaty_at.treatment(missed.rel) IN ('internal', 'undo log') THEN
        format('%s is one of Treaty''s own tables; work behind a barrier must not join a global'
               ' transaction', missed.rel)
      ELSE
        format('capture does not cover the table %s, so its write cannot be undone;'
               ' "treaty at check" says why', missed.rel)
      END USING ERRCODE = 'feature_not_supported';
  END LOOP;
END $$;

-- The relations whose rows a rollback would have to restore, if capture covered them: all but the
-- temporary ones, capture's own, and the catalogs whose changes the event triggers refuse.
-- pg_shdepend is left out, because a temporary table has a row there.
CREATE OR REPLACE FUNCTION treaty_at.has_lasting_rows(c pg_class) RETURNS boolean
LANGUAGE sql STABLE AS $$
  SELECT c.relkind IN ('r', 'f') AND c.relpersistence <> 't'
     AND c.relnamespace <> 'treaty_at'::regnamespace
     AND (c.relnamespace <> 'pg_catalog'::regnamespace OR c.relname = 'pg_largeobject'
          OR c.relisshared AND c.relname <> 'pg_shdepend')
$$;

-- The row of treaty_at.uncovered that counts: the empty one of any DDL, or else the list. With
-- enable_seqscan off, the scan ends before the dead lists.
CREATE OR REPLACE FUNCTION treaty_at.newest_list()
RETURNS TABLE (relations oid[], watchers xid[], listed timestamptz, writer xid)
LANGUAGE sql STABLE AS $$
  SELECT relations, watchers, listed, xmin FROM treaty_at.uncovered ORDER BY listed DESC LIMIT 1
$$;

-- Lists the relations for may_have_escaped(), and raises the floor, unless both are good for some
-- time yet. One snapshot decides both the list and which DDL it accounts for. DDL is noticed only
-- while the event triggers stay as they are, which their xmin tells.
CREATE OR REPLACE FUNCTION treaty_at.list_uncovered() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  is_fresh boolean;
  lasting_epoch bigint;
BEGIN
  SELECT count(*) = 1 AND bool_and(listed > now() - interval '4s')
         AND bool_and(watchers = ARRAY(SELECT xmin FROM pg_event_trigger))
  INTO is_fresh FROM treaty_at.uncovered;
  IF is_fresh OR NOT pg_try_advisory_xact_lock(treaty_at.listing_lock(), 0) THEN
    RETURN;
  END IF;
  -- This is one statement, so that it deletes only the rows of DDL that it has seen.
  WITH outdated AS (DELETE FROM treaty_at.uncovered)
  INSERT INTO treaty_at.uncovered (relations, watchers, listed)
  -- A foreign table has no counters, so no list can do.
  SELECT CASE WHEN treaty_at.watches_ddl() AND NOT bool_or(c.relkind = 'f')
              THEN array_agg(c.oid) END,
         ARRAY(SELECT xmin FROM pg_event_trigger), now()
  FROM pg_class c
  WHERE CASE
    -- These count a TRUNCATE, and a large object without data.
    WHEN c.oid IN ('pg_class'::regclass, 'pg_largeobject_metadata'::regclass) THEN true
    WHEN NOT treaty_at.has_lasting_rows(c) OR treaty_at.is_captured(c.oid) THEN false
    ELSE treaty_at.treatment(c.oid) IS DISTINCT FROM 'excluded' END
  RETURNING (SELECT f.epoch FROM treaty_at.newest_list() u JOIN treaty_at.current_floor() f USING (writer)
             WHERE u.watchers = uncovered.watchers) INTO lasting_epoch;
  PERFORM treaty_at.raise_floor(CASE WHEN treaty_at.watches_ddl()
    THEN coalesce(lasting_epoch, (date_part('epoch', clock_timestamp()) * 1e6)::bigint) END);
END $$;

-- False if check_locked_tables() would find nothing. That function copies the server's whole lock
-- table, so most commits ask the session's own row counters instead.
-- native/seal.c has this rule in C, with the same minute. Change both.
CREATE OR REPLACE FUNCTION treaty_at.may_have_escaped() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  -- A standby writes nothing, and cannot read an unlogged table.
  IF pg_is_in_recovery() THEN
    RETURN false;
  END IF;
  -- An old snapshot hides newer DDL.
  IF treaty_at.has_old_snapshot() OR current_setting('track_counts') = 'off'
     OR current_setting('event_triggers', true) = 'off' THEN
    RETURN true;
  END IF;
  PERFORM FROM treaty_at.newest_list() u
  WHERE u.relations IS NOT NULL AND u.listed > statement_timestamp() - interval '1min'
    AND u.watchers = ARRAY(SELECT xmin FROM pg_event_trigger)
    AND NOT EXISTS (
      SELECT FROM (SELECT unnest(u.relations)) listed (rel)
      WHERE pg_stat_get_xact_tuples_inserted(rel) + pg_stat_get_xact_tuples_updated(rel)
            + pg_stat_get_xact_tuples_deleted(rel) > 0);
  RETURN NOT FOUND;
END $$;
