-- Makes a write or locking read without an xid wait as a block's does. The client calls enter_outside() in
-- place of the join, and sends the same probes. It has no seal, and keeps no lock.
--
-- These settings last as long as the local transaction, and count while it has no xid:
--   treaty.outside     'writes', or 'reads' if plain reads wait too; 'off' while capture itself is at work
--   treaty.outside_of  the global transaction that the code belongs to, for which no read waits

-- `own` is that xid, or ''. Returns whether the extension's hook serves the statements.
-- native/join.c has the usual case in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.enter_outside(own text, plain_reads boolean) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
  ignored text;
BEGIN
  IF treaty_at.current_xid() <> '' THEN
    PERFORM treaty_at.enter('');
  END IF;
  ignored := pg_catalog.set_config('treaty.outside', CASE WHEN plain_reads THEN 'reads' ELSE 'writes' END, true)
          || pg_catalog.set_config('treaty.outside_of', coalesce(own, ''), true);
  IF treaty_at.is_native() THEN
    IF treaty_at.native(treaty_at.version(), 'outside', '') IS NOT NULL THEN
      RETURN true;
    END IF;
  END IF;
  ignored := pg_catalog.pg_advisory_xact_lock_shared(treaty_at.outside_lock(), treaty_at.minute_of(pg_catalog.now()));
  ignored := treaty_at.renew_since();
  RETURN false;
END $$;

-- A deferred constraint has failed a COMMIT without an xid. This takes the steps of reads/errors.sql
-- in a transaction of its own, and so always raises an error.
CREATE OR REPLACE FUNCTION treaty_at.after_failed_commit(own text, error text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  PERFORM treaty_at.enter_outside(own, false);
  PERFORM treaty_at.after_error(error);
  PERFORM treaty_at.fail_again();
END $$;

-- Precedes a text without an xid that ends its own transactions, or that cannot be split. No client can probe
-- inside it, so only the extension's hook, which this loads, can make its conditions wait.
CREATE OR REPLACE FUNCTION treaty_at.require_hook() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF treaty_at.is_native() THEN
    IF treaty_at.native(treaty_at.version(), 'outside', '') IS NOT NULL THEN
      RETURN true;
    END IF;
  END IF;
  IF NOT treaty_at.keeps_former_rows() OR treaty_at.reads_setting() = 'undecided' THEN
    RETURN true;
  END IF;
  RAISE 'refused: this procedure or text controls its own transactions or cannot be split, so its conditions could'
    ' miss a row that a global transaction has changed and then restores'
    USING ERRCODE = 'feature_not_supported', HINT = 'Send each statement, also BEGIN and COMMIT, by itself, install the'
      ' extension, or run it on a connection without Treaty during "treaty at drain".';
END $$;

-- The names of the routines by which a SELECT may write or lock rows, in lower case, with blanks between them.
CREATE OR REPLACE FUNCTION treaty_at.writing_routines() RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
BEGIN
  RETURN (
    WITH RECURSIVE routine AS MATERIALIZED (
      SELECT p.proname AS name, treaty_at.routine_code(p) AS code FROM pg_proc p
      WHERE treaty_at.is_user_object(p.oid) AND p.provolatile = 'v' AND treaty_at.has_source(p)
        AND p.prorettype NOT IN ('trigger'::regtype, 'event_trigger'::regtype)
    ), call AS MATERIALIZED (
      SELECT DISTINCT r.name AS caller, n.name AS callee
      FROM routine r, treaty_at.names_in(r.code, treaty_at.call_pattern()) n
    ), writer (name) AS (
      SELECT name FROM routine
      WHERE code ~* ($re$\m((insert|merge)\s+into|delete\s+from|update)\M|$re$ || treaty_at.locking_clause_pattern())
      UNION
      SELECT caller FROM call JOIN writer ON name = callee
    )
    SELECT coalesce(string_agg(DISTINCT lower(name), ' '), '') FROM writer);
END $$;

-- Whether a generic plan updates or deletes at most one row, which it finds by a unique key, and runs no code
-- that reads a table or that acts without a row.
CREATE OR REPLACE FUNCTION treaty_at.writes_by_key(plan jsonb) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
  column_sql text := '[(]?' || treaty_at.name_pattern() || '[.](' || treaty_at.name_pattern() || ')(?:[)]::text)?';
  value_sql CONSTANT text := $re$[(]?(?:[$]?[0-9]+|(?:'[^']*')+)[)]?(?:::[\w ."]+)?$re$;
  scan jsonb := plan #> '{0,Plan,Plans,0}';
  rel oid;
  fixed name[];
BEGIN
  IF (jsonb_array_length(plan) = 1 AND plan #>> '{0,Plan,Operation}' IN ('Update', 'Delete')
      AND NOT plan @? 'strict $.** ? (exists (@."Subplan Name") || exists (@."Target Tables"))'
      AND scan ->> 'Alias' = plan #>> '{0,Plan,Alias}') IS NOT TRUE THEN
    RETURN false;
  END IF;
  rel := treaty_at.scanned_table(scan);
  fixed := ARRAY(
    SELECT (parse_ident(coalesce(m[1], m[2])))[1]
    FROM treaty_at.conjuncts(treaty_at.as_conjunction(treaty_at.scans_in(plan) -> (scan ->> 'Alias') ->> 'own')) c,
      regexp_match(c COLLATE "C", format('^[(](?:%1$s = %2$s|%2$s = %1$s)[)]$', column_sql, value_sql)) m);
  RETURN EXISTS (SELECT FROM treaty_at.unique_indexes(rel) i
                 WHERE i.indisunique AND i.indisvalid AND i.indimmediate AND num_nonnulls(i.indexprs, i.indpred) = 0
                   AND treaty_at.index_columns(i) <@ fixed)
    AND NOT EXISTS (SELECT FROM pg_trigger g JOIN pg_proc p ON p.oid = g.tgfoid -- FOR EACH STATEMENT
                    WHERE g.tgrelid = rel AND g.tgtype & 1 = 0 AND p.pronamespace <> 'treaty_at'::regnamespace)
    AND CASE WHEN treaty_at.may_have_uses(plan::text) THEN treaty_at.uses_of_plan(plan) IS NULL ELSE true END;
END $$;

-- Whether a text with $1, $2… is such a write. If it finds its row, that row's lock guards it, so it needs no
-- probe. If it finds none, it has had no effect, and can run again with the probes.
CREATE OR REPLACE FUNCTION treaty_at.is_by_key(statement text) RETURNS boolean
LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET jit = off SET lock_timeout = '1ms' AS $$
DECLARE
  result boolean := false;
BEGIN
  statement := pg_catalog.rtrim(statement, E'; \t\r\n');
  IF pg_catalog.strpos(statement, ';') = 0 AND NOT treaty_at.names_parent_table(statement) THEN
    result := treaty_at.writes_by_key((treaty_at.plan_of('AS ' || statement, NULL)).plan);
  END IF;
  RAISE 'planned'; -- only a rollback releases the plan's locks
EXCEPTION WHEN OTHERS THEN
  RETURN result IS TRUE;
END $$;
