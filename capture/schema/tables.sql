-- The stored format of capture. An existing installation keeps its tables.
--
-- The setting `format` is FORMAT.VERSION: the stored format, and the version of the functions.
-- Version 1 has only FORMAT there, and its script refuses any other text.
--
-- native/store.c lists the columns and indexes that the extension expects of capture's tables. Change both.
DO $$
DECLARE
  admin oid := (SELECT p.proowner FROM pg_catalog.pg_proc p, pg_catalog.pg_namespace n
                WHERE n.oid = p.pronamespace AND n.nspname = 'treaty_at' AND p.proname = 'state');
  installed int[];
BEGIN
  IF pg_catalog.current_setting('server_version_num')::int < 140000 THEN
    RAISE 'capture needs PostgreSQL 14 or later; keep using the parser on this server';
  END IF;
  IF NOT pg_catalog.pg_has_role(admin, 'USAGE') THEN
    RAISE 'capture belongs to the role %, whose rights % lacks', admin::regrole, current_user
      USING ERRCODE = 'insufficient_privilege';
  END IF;
  IF pg_catalog.to_regprocedure('treaty_at.settings()') IS NOT NULL THEN
    installed := pg_catalog.string_to_array(treaty_at.settings() ->> 'format', '.');
    IF installed > '{1,7}' THEN
      RAISE 'the schema treaty_at has format %, and this script installs the older 1.7;'
        ' use a newer treaty',
        treaty_at.settings() ->> 'format' USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN;
  END IF;

  CREATE SCHEMA treaty_at;

  -- One row for each changed row, and one without images for each further or kept lock. The images
  -- are row literals; a key is the literal of the primary key, or NULL if the table has none.
  -- make_room_for_tags() adds four more columns.
  CREATE TABLE treaty_at.change (
    xid text COLLATE "C" NOT NULL,
    local_xact xid8 NOT NULL,
    changed timestamptz NOT NULL, -- not a sequence, which would change the session's lastval()
    rel regclass NOT NULL,
    lock bigint,
    old_key text COLLATE "C",
    new_key text COLLATE "C",
    old_image text COLLATE "C",
    new_image text COLLATE "C",
    place tid -- of the new row; only a hint, because a rewrite or a restore moves rows
  );
  CREATE INDEX ON treaty_at.change (lock);
  CREATE INDEX ON treaty_at.change (xid, local_xact, changed);

  -- A second copy of the locks that an old snapshot could miss, because a constraint sees what
  -- a query does not. A claim has one holder and all probers; a probe has one prober and all
  -- other holders. So only a claim and a probe overlap.
  CREATE TABLE treaty_at.claim (
    xid text COLLATE "C" NOT NULL,
    lock int8range NOT NULL,
    holders int8multirange NOT NULL,
    probers int8range NOT NULL,
    EXCLUDE USING gist (lock WITH &&, holders WITH &&, probers WITH &&)
  );
  CREATE INDEX ON treaty_at.claim (xid);

  -- The local transactions that have written. Whoever seals one registers it before its commit.
  CREATE TABLE treaty_at.branch (
    xid text COLLATE "C" NOT NULL,
    local_xact xid8 NOT NULL,
    image_bytes bigint NOT NULL,
    sealed boolean NOT NULL,
    tables regclass[] NOT NULL
  );
  -- For treaty_at.has_hidden_branch(). It is never violated by a write.
  ALTER TABLE treaty_at.branch ADD CONSTRAINT probe
    CHECK (nullif(pg_catalog.current_setting('treaty.probe', true), '')::oid <> ALL (tables))
    NOT VALID;
  CREATE INDEX ON treaty_at.branch (xid);

  -- The rows whose locks an admin has bypassed. A row with rel 0 says that the holder's rollback is
  -- hung.
  CREATE TABLE treaty_at.bypassed (
    xid text COLLATE "C" NOT NULL,
    rel regclass NOT NULL,
    key text COLLATE "C"
  );
  CREATE INDEX ON treaty_at.bypassed (xid);

  -- The transactions that were ended here by an operator, or undone after an unproven failover.
  -- Its table lock also orders seals and phase two; see treaty_at.await_seal_lock().
  CREATE TABLE treaty_at.overruled (xid text COLLATE "C" PRIMARY KEY, kept boolean NOT NULL);

  -- Carries a check to the end of its transaction; see treaty_at.on_recheck().
  -- treaty_at.subxact_id() also inserts a row, to learn its xmin.
  CREATE UNLOGGED TABLE treaty_at.recheck (rel regclass NOT NULL, locks bigint[] NOT NULL);

  -- What an agent has found out about this run of the server; see treaty_at.registration().
  CREATE UNLOGGED TABLE treaty_at.server (
    single boolean PRIMARY KEY,
    started timestamptz NOT NULL,
    database oid NOT NULL,
    name name NOT NULL,
    resource text NOT NULL,
    label text NOT NULL, -- for operators
    refusal text,
    instance text NOT NULL,
    tells_lsn boolean NOT NULL
  );

  -- The relations that a global transaction must not write; see treaty_at.may_have_escaped().
  -- Each DDL adds an empty row, which voids the list until an agent has made a new one.
  CREATE UNLOGGED TABLE treaty_at.uncovered (relations oid[], watchers xid[], listed timestamptz);

  -- Without this, a publication FOR ALL TABLES would make every DELETE fail.
  ALTER TABLE treaty_at.change REPLICA IDENTITY FULL;
  ALTER TABLE treaty_at.claim REPLICA IDENTITY FULL;
  ALTER TABLE treaty_at.branch REPLICA IDENTITY FULL;
  ALTER TABLE treaty_at.bypassed REPLICA IDENTITY FULL;

  -- What a rollback does to one row: it expects one image, and writes the target. NULL is no row.
  -- `n` numbers the steps by the time of their change. locate() fills in the row's present `place`
  -- and the image `found` there, and sets `dirty` if that is not the expected one.
  CREATE TYPE treaty_at.step AS (
    n int,
    rel regclass,
    changed timestamptz,
    target_key text COLLATE "C",
    target text COLLATE "C",
    expected_key text COLLATE "C",
    expected text COLLATE "C",
    place tid,
    found text COLLATE "C",
    dirty boolean
  );

  -- The settings are a function and not a table: every snapshot sees the latest version, and a
  -- dump without data keeps them.
  EXECUTE pg_catalog.format(
    'CREATE FUNCTION treaty_at.settings() RETURNS pg_catalog.jsonb LANGUAGE sql STABLE AS %L',
    pg_catalog.format('SELECT %L::pg_catalog.jsonb', pg_catalog.jsonb_build_object(
      'format', 1, 'id', pg_catalog.gen_random_uuid(), 'mode', 'off',
      'exclude', '[]'::jsonb, 'version_columns', '[]'::jsonb)));
END $$;

-- An install of 0.6.0 left its new objects to the role that ran it. If this role cannot replace
-- them, it can still drop them from its schema, and the script creates them again. They store no
-- image and no lock. If the admin cannot use them either, every write fails, so the triggers that
-- 0.6.0 has added may go too, until update_triggers() runs.
DO $$
DECLARE
  admin oid := (SELECT proowner FROM pg_catalog.pg_proc
                WHERE oid = pg_catalog.to_regproc('treaty_at.state'));
  stray record;
BEGIN
  -- The event triggers may not work before set_up(). In a global transaction, they must refuse.
  IF coalesce(pg_catalog.current_setting('treaty.xid', true), '') = '' THEN
    PERFORM pg_catalog.set_config('treaty.internal', 'true', true);
  END IF;
  FOR stray IN
    SELECT * FROM (
      SELECT 'FUNCTION ' || oid::regprocedure, proowner FROM pg_catalog.pg_proc
      WHERE pronamespace = 'treaty_at'::regnamespace AND proname !~ '^(run_as_|settings$)'
      UNION ALL
      SELECT CASE relkind WHEN 'S' THEN 'SEQUENCE ' ELSE 'TABLE ' END || oid::regclass, relowner
      FROM pg_catalog.pg_class
      WHERE relnamespace = 'treaty_at'::regnamespace AND (relkind = 'S' OR relname = 'renaming')
    ) o (object, owner)
    WHERE NOT pg_catalog.pg_has_role(owner, 'USAGE') ORDER BY object -- functions use the table's type
  LOOP
    EXECUTE 'DROP ' || stray.object || CASE
      WHEN stray.object ~ '_insert(ed)?[(]'
           AND NOT pg_catalog.pg_has_role(admin, stray.owner, 'USAGE')
      THEN ' CASCADE' ELSE '' END;
  END LOOP;
EXCEPTION WHEN dependent_objects_still_exist THEN
  RAISE 'a part of capture belongs to the role %, whose rights % lacks; run the install once as'
    ' that role or a superuser', stray.owner::regrole, current_user
    USING ERRCODE = 'object_not_in_prerequisite_state';
END $$;

-- Counts the rollbacks, outside any snapshot; see treaty_at.check_insert().
DO $$
BEGIN
  IF pg_catalog.to_regclass('treaty_at.rollbacks') IS NULL THEN
    CREATE SEQUENCE treaty_at.rollbacks;
  END IF;
  IF pg_catalog.to_regclass('treaty_at.has_kept') IS NULL THEN -- see treaty_at.has_kept_any()
    CREATE SEQUENCE treaty_at.has_kept;
  END IF;
  IF pg_catalog.to_regclass('treaty_at.caught') IS NULL THEN -- see treaty_at.note_conflict()
    CREATE SEQUENCE treaty_at.caught;
  END IF;
END $$;
