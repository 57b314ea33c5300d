-- Phase one in one round trip, for a single statement in autocommit. The hook sends this pipeline:
--
--   BEGIN
--   SELECT treaty_at.enter(xid)
--   the application's statement
--   SET CONSTRAINTS ALL IMMEDIATE
--   SELECT treaty_at.seal_wrapped(xid)
--
-- Then it registers the branch, and commits. The application cannot send a COMMIT in between, so
-- the cursor with which join() catches one is not needed.

-- Returns the body to register before the COMMIT, or NULL if the statement has changed no row.
CREATE OR REPLACE FUNCTION treaty_at.seal_wrapped(me text) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN treaty_at.close_and_describe(me);
END $$;
