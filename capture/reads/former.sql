-- Keeps the rows that a running statement may have seen, and that are gone when its probe looks.
-- A database that has only had installs with --no-wait-reads lacks the two tables.

CREATE OR REPLACE FUNCTION treaty_at.keeps_former_rows() RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT coalesce(treaty_at.settings() ->> 'wait_reads' = 'true', false)
$$;

-- A former row stays at least this long after its writer's commit.
CREATE OR REPLACE FUNCTION treaty_at.former_rows_time() RETURNS interval
LANGUAGE sql IMMUTABLE AS $$ SELECT interval '1min' $$;

-- An install calls this last, when every table has its current trigger.
CREATE OR REPLACE FUNCTION treaty_at.set_wait_reads(wanted boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  was_internal boolean := treaty_at.set_internal(true);
  role text;
BEGIN
  SELECT coalesce(nullif(setrole, 0)::regrole::text, 'each role') INTO role FROM pg_db_role_setting
  WHERE NOT wanted AND treaty_at.keeps_former_rows() AND 'treaty.reads=wait' = ANY (setconfig)
    AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()));
  IF FOUND THEN
    RAISE '% has treaty.reads = ''wait'', so its global transactions would fail; first reset that'
      ' setting, and restart its services', role USING ERRCODE = 'object_in_use';
  END IF;
  PERFORM treaty_at.configure(jsonb_build_object('wait_reads', wanted));
  IF wanted AND to_regclass('treaty_at.former') IS NULL THEN
    -- With an xid as its holder, an image of a change that `writer` has undone; with a branch, one that
    -- it has released (keep_branches()). Without a holder, a row that `writer` has updated or deleted.
    -- A NULL image stands for any row of the table.
    CREATE UNLOGGED TABLE treaty_at.former (
      rel regclass NOT NULL, writer xid8 NOT NULL, holder text COLLATE "C", image text COLLATE "C");
    CREATE INDEX ON treaty_at.former (rel, writer);
    CREATE UNLOGGED TABLE treaty_at.next_purge (seen pg_snapshot NOT NULL, taken timestamptz NOT NULL);
    FOR role IN SELECT treaty_at.grantees(relacl, relowner) FROM pg_class
                WHERE oid = to_regclass('treaty_at.former') LOOP
      EXECUTE 'REVOKE ALL ON treaty_at.former, treaty_at.next_purge FROM ' || role;
    END LOOP;
    -- Whoever could dump the images still can.
    FOR role IN SELECT a.grantee::regrole FROM pg_class, aclexplode(relacl) a
                WHERE oid = 'treaty_at.change'::regclass AND a.privilege_type = 'SELECT'
                  AND a.grantee NOT IN (0, relowner) LOOP
      EXECUTE 'GRANT SELECT ON treaty_at.former, treaty_at.next_purge TO ' || role;
    END LOOP;
    PERFORM treaty_at.give_to_admin();
    PERFORM treaty_at.turn_truncation_off();
    PERFORM treaty_at.protect_images();
  END IF;
  IF NOT wanted THEN
    DROP INDEX IF EXISTS treaty_at.change_key_idx, treaty_at.change_old_key_idx, treaty_at.change_layout_idx,
      treaty_at.change_tag1_idx, treaty_at.change_tag2_idx, treaty_at.change_tag3_idx;
  ELSIF to_regclass('treaty_at.change_key_idx') IS NULL THEN
    CREATE INDEX change_key_idx ON treaty_at.change (hashtext(coalesce(new_key, old_key)));
    CREATE INDEX change_old_key_idx ON treaty_at.change (hashtext(old_key)) WHERE old_key <> new_key;
  END IF;
  IF wanted AND to_regclass('treaty_at.change_layout_idx') IS NULL THEN
    -- Their conditions also keep the planner from using them for any other search.
    CREATE INDEX change_layout_idx ON treaty_at.change (rel, layout)
      WHERE layout IS NOT NULL AND (old_image IS NOT NULL OR new_image IS NOT NULL);
    CREATE INDEX change_tag1_idx ON treaty_at.change (tag1, local_xact) WHERE tag1 IS NOT NULL;
    CREATE INDEX change_tag2_idx ON treaty_at.change (tag2, local_xact) WHERE tag2 IS NOT NULL;
    CREATE INDEX change_tag3_idx ON treaty_at.change (tag3, local_xact) WHERE tag3 IS NOT NULL;
  END IF;
  PERFORM treaty_at.set_internal(was_internal);
END $$;

-- Stores a row's image, or with NULL a mark for the rest of the table's rows.
CREATE OR REPLACE FUNCTION treaty_at.store_former(rel regclass, image text) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  ignored text;
BEGIN
  IF image IS NULL THEN
    ignored := set_config('treaty.former_marks', (treaty_at.former_marks() || rel::oid)::text, true);
  ELSE
    ignored := set_config('treaty.former_rows', (treaty_at.former_count() + 1)::text, true);
  END IF;
  INSERT INTO treaty_at.former VALUES (rel, pg_current_xact_id(), NULL, image);
  RETURN true;
END $$;

-- How many images this local transaction has stored, and for which tables a mark.
CREATE OR REPLACE FUNCTION treaty_at.former_count() RETURNS int LANGUAGE sql STABLE AS $$
  SELECT coalesce(nullif(pg_catalog.current_setting('treaty.former_rows', true), ''), '0')::int
$$;

CREATE OR REPLACE FUNCTION treaty_at.former_marks() RETURNS oid[] LANGUAGE sql STABLE AS $$
  SELECT coalesce(nullif(pg_catalog.current_setting('treaty.former_marks', true), ''), '{}')::oid[]
$$;

-- The row trigger calls this for each UPDATE and DELETE, also outside global transactions. A large
-- row and a bulk write leave only a mark, which widens the joins that run at that moment.
-- While the parser serves the database, no read probes.
-- native/triggers.c does this in C, with lower limits, which need not agree.
CREATE OR REPLACE FUNCTION treaty_at.keep_former(rel regclass, old_row record) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
  RETURN CASE WHEN treaty_at.is_in_use() AND rel <> ALL (treaty_at.former_marks())
    THEN treaty_at.store_former(rel, CASE WHEN treaty_at.former_count() < 100
      AND pg_column_size(old_row) <= 8192 THEN treaty_at.image(old_row) END) END;
END $$;

-- A rollback calls this before it deletes its images.
CREATE OR REPLACE FUNCTION treaty_at.keep_undone(me text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF treaty_at.keeps_former_rows() THEN
    INSERT INTO treaty_at.former
    SELECT c.rel, pg_current_xact_id(), me, i.image
    FROM treaty_at.change c, LATERAL (VALUES (c.old_image), (c.new_image)) i (image)
    WHERE c.xid = me AND i.image IS NOT NULL;
  END IF;
END $$;

-- A rollback's last step. The table 2 lists their times.
CREATE OR REPLACE FUNCTION treaty_at.count_rollback() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF treaty_at.keeps_former_rows() THEN
    INSERT INTO treaty_at.former VALUES (2, pg_current_xact_id(), NULL, EXTRACT(epoch FROM clock_timestamp()));
  END IF;
  PERFORM nextval('treaty_at.rollbacks');
END $$;

-- A commit calls this before it deletes the images. A snapshot can lie between two local transactions of
-- one holder, so each of those stays, under the name "XID LOCAL_XACT" and the hash of its row's key.
-- The table 0 lists them all.
CREATE OR REPLACE FUNCTION treaty_at.keep_branches(xids text[]) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  bytes_max CONSTANT int := 65536; -- a larger branch leaves a mark for each of its tables
  several text[] := ARRAY(SELECT xid FROM treaty_at.branch WHERE xid = ANY (xids) GROUP BY xid
                          HAVING count(*) > 1);
BEGIN
  IF several <> '{}' THEN
    INSERT INTO treaty_at.former
    SELECT i.rel, pg_current_xact_id(), concat_ws(' ', b.xid, b.local_xact, hashtext(i.key)), i.image
    FROM treaty_at.branch b, LATERAL (
      SELECT c.rel, i.key, i.image
      FROM treaty_at.change c, LATERAL (VALUES (coalesce(c.old_key, c.new_key), c.old_image),
                                               (c.new_key, c.new_image)) i (key, image)
      WHERE b.image_bytes <= bytes_max AND c.xid = b.xid AND c.local_xact = b.local_xact
        AND i.image IS NOT NULL
      UNION ALL
      SELECT unnest(b.tables), NULL, NULL WHERE b.image_bytes > bytes_max
      UNION ALL
      SELECT 0::regclass, NULL, NULL) i
    WHERE b.xid = ANY (several);
  END IF;
  RETURN true;
END $$;

-- The "XID LOCAL_XACT" in a former row's holder, or NULL unless it is from keep_branches().
CREATE OR REPLACE FUNCTION treaty_at.branch_in(holder text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT pg_catalog.split_part(holder, ' ', 1) || ' ' || nullif(pg_catalog.split_part(holder, ' ', 2), '')
$$;

-- Agents call this every few seconds. A row's age counts from its writer's commit, which only a
-- snapshot can date. A writer from the future is a restored dump's.
CREATE OR REPLACE FUNCTION treaty_at.purge_former() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF to_regclass('treaty_at.next_purge') IS NULL
     OR NOT pg_try_advisory_xact_lock(treaty_at.listing_lock(), 0) THEN
    RETURN;
  END IF;
  PERFORM FROM treaty_at.next_purge WHERE taken > clock_timestamp() - treaty_at.former_rows_time();
  IF NOT FOUND AND NOT EXISTS ( -- a statement without an xid may be older than that snapshot
       SELECT FROM treaty_at.next_purge p, pg_lock_status() l
       WHERE l.locktype = 'advisory' AND l.objsubid = 2 AND l.classid = treaty_at.outside_lock()
         AND l.objid <= treaty_at.minute_of(p.taken)::oid
         AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())) THEN
    WITH due AS (DELETE FROM treaty_at.next_purge RETURNING seen)
    DELETE FROM treaty_at.former f USING due
    WHERE pg_visible_in_snapshot(f.writer, due.seen)
            AND pg_snapshot_xmax(due.seen) <= pg_snapshot_xmax(pg_current_snapshot())
       OR f.writer >= pg_snapshot_xmax(pg_current_snapshot());
    INSERT INTO treaty_at.next_purge VALUES (pg_current_snapshot(), clock_timestamp());
  END IF;
END $$;

-- A table's former rows whose writers the snapshot treaty.seen does not show, and our own.
CREATE OR REPLACE FUNCTION treaty_at.former_since_seen(target regclass)
RETURNS TABLE (holder text, image text) LANGUAGE plpgsql STABLE AS $$
DECLARE
  seen pg_snapshot := nullif(current_setting('treaty.seen', true), '');
BEGIN
  IF seen IS NOT NULL THEN
    RETURN QUERY
    SELECT f.holder COLLATE "default", f.image COLLATE "default" FROM (
      SELECT * FROM treaty_at.former WHERE rel = target AND writer >= pg_snapshot_xmax(seen)
      UNION ALL
      SELECT own.* FROM (SELECT pg_snapshot_xip(seen)
                         UNION ALL SELECT pg_current_xact_id_if_assigned()) running (id),
        LATERAL (SELECT * FROM treaty_at.former WHERE rel = target AND writer = id OFFSET 0) own) f;
  END IF;
END $$;
