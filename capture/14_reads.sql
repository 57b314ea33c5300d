-- Makes a locking read wait for the holders of the rows that it has locked.
--
-- No trigger fires for a row lock, so the client calls wait_for_locked_rows() after the statement,
-- before the application sees its rows. The row lock keeps the holder's rollback from finishing.

-- The id of the current subtransaction, which the caller must roll back.
CREATE OR REPLACE FUNCTION treaty_at.subxact_id() RETURNS xid LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  INSERT INTO treaty_at.recheck VALUES (0, '{}') RETURNING xmin
$$;

-- Whether this transaction has a row locked FOR SHARE or more, or with `key_share` in any way, as a
-- foreign key's check does. SQL cannot read a row's lock. But the server grants a lock that the
-- transaction already has, in any savepoint, without adding the subtransaction to the row's xmax.
CREATE OR REPLACE FUNCTION treaty_at.has_locked(rel regclass, place tid, key_share boolean) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  read_xmax text := pg_catalog.format('SELECT xmax FROM ONLY %s WHERE ctid = $1', rel);
  earlier xid;
  later xid;
  prober xid;
  locked boolean;
BEGIN
  EXECUTE read_xmax INTO earlier USING place;
  BEGIN
    EXECUTE pg_catalog.format('SELECT true FROM ONLY %s WHERE ctid = $1 FOR %s SHARE SKIP LOCKED', rel, CASE WHEN key_share THEN 'KEY' END)
      INTO locked USING place;
    EXECUTE read_xmax INTO later USING place;
    IF locked AND later <> earlier THEN
      prober := treaty_at.subxact_id();
      -- If it is not the prober alone, it is a multixact, which another session may have changed.
      locked := CASE WHEN later = prober THEN false
                     ELSE prober <> ALL (ARRAY(SELECT m.xid FROM pg_catalog.pg_get_multixact_members(later) m)) END;
    END IF;
    RAISE no_data_found; -- releases a new lock
  EXCEPTION
    WHEN no_data_found THEN RETURN coalesce(locked, false);
    WHEN serialization_failure THEN RETURN false; -- another transaction could update the row
  END;
END $$;

-- A condition that is false for a row `t` if no lock of this transaction can be in its xmax.
CREATE OR REPLACE FUNCTION treaty_at.may_be_locked_sql(rel regclass) RETURNS text LANGUAGE sql AS $$
  SELECT pg_catalog.format('(age(t.xmax) <= age(xid %L) OR mxid_age(t.xmax) BETWEEN 1 AND mxid_age(xid %L))',
                           pg_catalog.pg_current_xact_id()::xid, relminmxid)
  FROM pg_catalog.pg_class WHERE oid = rel
$$;

-- Whether has_locked() is true for one of these rows. FOR KEY SHARE would let a rollback change
-- the other columns, so that row is then locked FOR SHARE.
CREATE OR REPLACE FUNCTION treaty_at.has_locked_any(rel regclass, places tid[], key_share boolean) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  place tid;
  is_current boolean;
BEGIN
  FOR place IN EXECUTE pg_catalog.format('SELECT ctid FROM ONLY %s t WHERE ctid = ANY ($1) AND %s', rel, treaty_at.may_be_locked_sql(rel))
               USING places LOOP
    CONTINUE WHEN NOT treaty_at.has_locked(rel, place, key_share);
    IF key_share THEN
      EXECUTE pg_catalog.format('SELECT true FROM ONLY %s WHERE ctid = $1 FOR SHARE', rel) INTO is_current USING place;
      IF is_current IS NULL THEN
        RAISE 'an undecided row of % has changed since it was read; roll back and try again', rel
          USING ERRCODE = '40001', HINT = 'Repeating the local transaction can succeed.';
      END IF;
    END IF;
    RETURN true;
  END LOOP;
  RETURN false;
END $$;

-- A query for each holder but $2 in the table $1, with the places of those of its rows that this
-- transaction may have locked. A row that is not where it was written, as after VACUUM FULL or a
-- restore, is looked up by its key. Without one, the table is scanned.
CREATE OR REPLACE FUNCTION treaty_at.undecided_places_sql(rel regclass) RETURNS text LANGUAGE sql AS $function$
  SELECT format($query$
    WITH written AS MATERIALIZED (
      SELECT c.xid, c.lock, c.new_key, t.ctid, t.suspect FROM treaty_at.change c
      LEFT JOIN LATERAL (SELECT t.ctid, %3$s AS suspect FROM ONLY %1$s t WHERE t.ctid = c.place AND %2$s = c.lock OFFSET 0) t ON true
      WHERE c.rel = $1 AND c.xid <> $2 AND c.place IS NOT NULL
    ), moved AS MATERIALIZED (
      SELECT xid, lock, treaty_at.key_values(new_key) AS key FROM written WHERE ctid IS NULL
    )
    SELECT xid, array_agg(ctid) FROM (
      SELECT xid, ctid FROM written WHERE suspect
      UNION ALL
      SELECT moved.xid, t.ctid FROM moved JOIN LATERAL (%4$s) t (ctid, lock, suspect) USING (lock)
      WHERE t.suspect AND EXISTS (TABLE moved)
    ) suspect GROUP BY xid$query$,
    rel, row_lock, suspect,
    coalesce((SELECT treaty_at.conflicts_sql(i, key, output) FROM treaty_at.unique_indexes(rel) i WHERE i.indisprimary AND key IS NOT NULL),
             format('SELECT %s FROM ONLY %s t', output, rel)))
  FROM treaty_at.row_lock_sql(rel, 't') row_lock, treaty_at.may_be_locked_sql(rel) suspect,
       format('t.ctid, %s, %s', row_lock, suspect) output,
       treaty_at.parse_columns_sql(rel, treaty_at.key_columns(rel), 'moved.key') key
$function$;

-- The other global transactions with a row in these tables that this transaction has locked. If the
-- admin cannot lock a table's rows, it returns all its holders, with the places of their rows.
CREATE OR REPLACE FUNCTION treaty_at.holders_in(tables regclass[], key_share boolean)
RETURNS TABLE (rel regclass, holder text, places tid[])
LANGUAGE plpgsql SET IntervalStyle = postgres SET lc_monetary = 'C' AS $$
DECLARE
  me text := coalesce(current_setting('treaty.xid', true), '');
  suspects tid[];
BEGIN
  FOREACH rel IN ARRAY tables LOOP
    CONTINUE WHEN NOT EXISTS (SELECT FROM treaty_at.change c WHERE c.rel = holders_in.rel AND c.xid <> me);
    IF treaty_at.admin_can_read(rel) AND has_any_column_privilege(rel, 'UPDATE') THEN
      FOR holder, suspects IN EXECUTE treaty_at.undecided_places_sql(rel) USING rel, me LOOP
        IF treaty_at.has_locked_any(rel, suspects, key_share) THEN
          RETURN NEXT;
        END IF;
      END LOOP;
    ELSE
      RETURN QUERY SELECT c.rel, c.xid COLLATE "default", array_agg(c.place) FROM treaty_at.change c
                   WHERE c.rel = holders_in.rel AND c.xid <> me AND c.place IS NOT NULL GROUP BY c.rel, c.xid;
    END IF;
  END LOOP;
END $$;

-- holders_in() for the tables in which this transaction has locked rows.
CREATE OR REPLACE FUNCTION treaty_at.locked_holders(key_share boolean) RETURNS TABLE (rel regclass, holder text, places tid[])
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off SET row_security = off AS $$
BEGIN
  -- Listing the server's locks is expensive.
  IF EXISTS (SELECT FROM treaty_at.change c WHERE c.xid <> coalesce(current_setting('treaty.xid', true), '')) THEN
    RETURN QUERY SELECT * FROM treaty_at.holders_in(ARRAY(
      SELECT l.relation FROM pg_lock_status() l WHERE l.pid = pg_backend_pid() AND l.mode = 'RowShareLock'), key_share);
  END IF;
END $$;

CREATE OR REPLACE FUNCTION treaty_at.wait_for_holder(holder text, rel regclass) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
BEGIN
  PERFORM treaty_at.await(coalesce(current_setting('treaty.xid', true), ''), holder, rel);
END $$;

-- Call it after a locking read; `key_share` says that the read was FOR KEY SHARE. It runs as the
-- caller, who can see the rows that it has locked where row-level security hides them from the admin.
CREATE OR REPLACE FUNCTION treaty_at.wait_for_locked_rows(key_share boolean DEFAULT false) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  h record;
  holders text[] := '{}';
  tables regclass[] := '{}';
BEGIN
  -- A row lock needs a transaction id.
  IF pg_catalog.pg_current_xact_id_if_assigned() IS NULL THEN
    RETURN;
  END IF;
  BEGIN
    FOR h IN SELECT * FROM treaty_at.locked_holders(key_share) LOOP
      IF h.places IS NOT NULL THEN
        CONTINUE WHEN NOT (pg_catalog.has_table_privilege(h.rel, 'SELECT') AND pg_catalog.has_any_column_privilege(h.rel, 'UPDATE'));
        CONTINUE WHEN NOT treaty_at.has_locked_any(h.rel, h.places, key_share);
      END IF;
      holders := holders || h.holder;
      tables := tables || h.rel;
    END LOOP;
    PERFORM treaty_at.wait_for_holder(w.holder, w.rel) FROM unnest(holders, tables) w (holder, rel);
    RAISE no_data_found; -- releases the locks of has_locked_any()
  EXCEPTION WHEN no_data_found THEN
    RETURN;
  END;
END $$;

-- For a locking read in a function or view: … FROM account a WHERE id = 1 AND treaty_at.wait(a) FOR UPDATE.
-- Its cost makes the planner test it last.
CREATE OR REPLACE FUNCTION treaty_at.wait(table_row anyelement) RETURNS boolean
LANGUAGE plpgsql STRICT SECURITY DEFINER COST 10000 SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
  rel regclass;
  need bigint;
BEGIN
  SELECT c.oid INTO rel FROM pg_type t JOIN pg_class c ON c.oid = t.typrelid
  WHERE t.oid = pg_typeof(table_row)
    AND (c.relkind = 'p' OR c.relkind = 'r' AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid));
  IF rel IS NULL THEN
    RAISE 'treaty_at.wait() needs the row of a table without child tables, and got a %; pass the table''s alias',
      pg_typeof(table_row) USING ERRCODE = 'invalid_parameter_value';
  END IF;
  EXECUTE format('SELECT %s FROM (SELECT ($1).*) OLD', treaty_at.row_lock_sql(rel, 'OLD')) INTO need USING table_row;
  PERFORM treaty_at.guard(coalesce(current_setting('treaty.xid', true), ''), rel, need);
  RETURN true;
END $$;
