-- Keeps the images from readers whom a table's own protection holds back: subscribers, and roles under
-- row-level security. An install calls these functions, and so does on_ddl().

-- A publication's column lists and row filters do not apply to the images.
CREATE OR REPLACE FUNCTION treaty_at.publications_of_images() RETURNS SETOF name LANGUAGE sql STABLE AS $$
  SELECT DISTINCT pubname FROM pg_catalog.pg_publication_tables
  WHERE schemaname = 'treaty_at' AND tablename IN ('change', 'bypassed')
$$;

CREATE OR REPLACE FUNCTION treaty_at.refuse_publications() RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  publication name := (SELECT min(p) FROM treaty_at.publications_of_images() p);
BEGIN
  IF publication IS NOT NULL AND treaty_at.settings() ->> 'allow_publication' IS DISTINCT FROM 'true' THEN
    RAISE 'refused: the publication % would send the undo images in treaty_at, with every column of every table;'
      ' publish the application''s tables or schemas instead (Debezium: publication.autocreate.mode = filtered),'
      ' or run "treaty at install" with --allow-publication', quote_ident(publication)
      USING ERRCODE = 'object_not_in_prerequisite_state';
  END IF;
END $$;

-- Gives the tables with images row-level security if and only if a captured table has it, because
-- pg_read_all_data passes every privilege. Without that condition, every pg_dump would need BYPASSRLS.
--
-- A role then sees the images of the tables that it can read whole, or all if it was granted phase two.
-- A `rel` below the user's objects is a mark or an advisory lock.
CREATE OR REPLACE FUNCTION treaty_at.protect_images() RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '100ms' AS $$
DECLARE
  attempts_max CONSTANT int := 50;
  was_internal boolean := treaty_at.set_internal(true);
  wanted boolean := EXISTS (SELECT FROM pg_class WHERE relrowsecurity AND CASE WHEN relrowsecurity
    THEN relkind = 'p' OR treaty_at.treatment(oid) = 'captured' END);
  tables regclass[] := ARRAY(SELECT oid FROM pg_class WHERE relnamespace = 'treaty_at'::regnamespace
    AND relname IN ('change', 'bypassed', 'former') AND relrowsecurity <> wanted ORDER BY oid);
  images regclass;
BEGIN
  -- Phase two would queue behind a long wait for these locks, and a writer that has one may wait for phase two.
  FOR attempt IN 1..attempts_max LOOP
    BEGIN
      FOREACH images IN ARRAY tables LOOP
        IF EXISTS (SELECT FROM pg_policy WHERE polrelid = images AND polname = 'whole_tables') THEN
          EXECUTE format('DROP POLICY whole_tables ON %s', images);
        END IF;
        EXECUTE format('ALTER TABLE %s %s ROW LEVEL SECURITY', images, CASE WHEN wanted THEN 'ENABLE' ELSE 'DISABLE' END);
        CONTINUE WHEN NOT wanted;
        EXECUTE format($sql$CREATE POLICY whole_tables ON %s USING (
          (SELECT treaty_at.is_granted(current_user, 'DELETE')) OR rel::oid < 16384
          OR has_table_privilege(rel::oid, 'SELECT') AND NOT row_security_active(rel::oid))$sql$, images);
      END LOOP;
      EXIT;
    EXCEPTION WHEN lock_not_available THEN
      IF attempt = attempts_max THEN
        RAISE 'the undo images must follow the row-level security of this database, but % is in use; try again when'
          ' no dump or long transaction runs, or during "treaty at drain"', images USING ERRCODE = 'lock_not_available';
      END IF;
      PERFORM pg_sleep(0.1);
    END;
  END LOOP;
  IF wanted AND 'treaty_at.change'::regclass = ANY (tables) THEN
    RAISE WARNING 'the undo images in treaty_at now have row-level security too, so the role of pg_dump needs BYPASSRLS;'
      ' the owner of all tables may give --enable-row-security instead';
  END IF;
  PERFORM treaty_at.set_internal(was_internal);
END $$;
