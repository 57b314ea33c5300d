-- What `treaty at check` reports.

-- Every table of the application, with the reason if capture should cover it and does not.
CREATE OR REPLACE FUNCTION treaty_at.coverage()
RETURNS TABLE (rel regclass, schema_name text, table_name text, treatment text, problem text,
               remedy text)
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  SELECT c.oid, n.nspname, c.relname, coalesce(t, 'foreign'), p.*
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace, treaty_at.treatment(c.oid) t
  LEFT JOIN LATERAL (
    SELECT format('the admin %I lacks the rights of its owner', current_user),
           format('GRANT %s TO %I, or REASSIGN OWNED BY %2$I TO a new admin,'
                  ' and run "treaty at install" again; or exclude the table',
                  c.relowner::regrole, current_user)
    WHERE t IN ('captured', 'undo log') AND NOT pg_has_role(c.relowner, 'USAGE')
    UNION ALL
    SELECT 'its trigger is missing or disabled', 'run "treaty at install" again'
    WHERE t = 'captured' AND NOT treaty_at.is_captured(c.oid)
       OR t = 'undo log' AND NOT EXISTS (SELECT FROM pg_trigger
           WHERE tgrelid = c.oid AND tgname = 'treaty_capture_only' AND tgenabled = 'A')
    LIMIT 1) p ON true
  WHERE c.relkind IN ('r', 'f') AND (t IS NOT NULL OR c.relkind = 'f')
  ORDER BY 2, 3
$$;

-- Where a global transaction waits too little or too much.
CREATE OR REPLACE FUNCTION treaty_at.weak_waits() RETURNS TABLE (problem text, remedy text)
LANGUAGE sql STABLE AS $$
  SELECT format('the view %s locks rows, and those locks end at the local commit', c.oid::regclass),
         'move its locking clause into the statements that read it'
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_rewrite r ON r.ev_class = c.oid
  WHERE treaty_at.is_user_object(c.oid) AND c.relkind = 'v' AND r.ev_type = '1'
    AND r.ev_action::text LIKE '%ROWMARKCLAUSE%' AND treaty_at.settings() ->> 'native' IS NULL
  UNION ALL
  SELECT format('the routine %s locks rows, so each call scans their table to keep them locked',
                p.oid::regprocedure),
         'add "AND treaty_at.wait(alias)" to its locking reads, or use the extension'
  FROM pg_catalog.pg_proc p
  WHERE CASE WHEN treaty_at.has_source(p) AND treaty_at.settings() ->> 'native' IS NULL THEN EXISTS (
    SELECT FROM unnest(string_to_array(treaty_at.routine_code(p), ';')) statement
    WHERE statement ~* treaty_at.locking_clause_pattern() AND statement !~* 'treaty_at[.]wait') END
  UNION ALL
  SELECT format('capture cannot search the index %s for duplicates,'
                ' so an INSERT that skips a row of %s compares all its undecided rows,'
                ' and gets 40001 if any rollback ends meanwhile',
                i.indexrelid::regclass, g.tgrelid::regclass),
         CASE WHEN NOT treaty_at.admin_can_read(g.tgrelid)
           THEN format('let the admin read the whole table, as by ALTER ROLE %I BYPASSRLS',
                       current_user)
              ELSE 'if you use ON CONFLICT there, build the index without your own functions and'
                   ' types, or retry' END
  FROM pg_catalog.pg_trigger g, treaty_at.unique_indexes(g.tgrelid) i
  WHERE g.tgname = 'treaty_capture_needs_0_5' AND i.indisvalid
    AND NOT (treaty_at.admin_can_read(g.tgrelid) AND treaty_at.is_searchable(i))
  UNION ALL
  SELECT CASE WHEN i.indisvalid
           THEN format('the trigger of %s does not know the index %s, so writes there are slower',
                       g.tgrelid::regclass, c.oid::regclass)
           ELSE format('the unique index %s of %s is invalid,'
                       ' because its build is running or has failed; writes there are slower,'
                       ' and a rollback that restores a duplicate drops the index', c.oid::regclass,
                       g.tgrelid::regclass) END,
         CASE WHEN i.indisvalid THEN 'run "treaty at install" again'
              ELSE format('let the build finish; if it has failed,'
                          ' run DROP INDEX CONCURRENTLY %s before you retry', c.oid::regclass) END
  FROM pg_catalog.pg_trigger g JOIN pg_catalog.pg_proc p ON p.oid = g.tgfoid
  JOIN pg_catalog.pg_index i ON i.indrelid = g.tgrelid
  JOIN pg_catalog.pg_class c ON c.oid = i.indexrelid
  WHERE g.tgname = 'treaty_capture_needs_0_5' AND i.indisunique
    AND (NOT i.indisvalid
         OR strpos(p.prosrc, quote_literal(c.relname)) = 0 AND NOT treaty_at.is_outdated(p.prosrc))
$$;

-- The published tables on which the server refuses UPDATE and DELETE. An application that only
-- inserts there never notices, but its rollback deletes.
CREATE OR REPLACE FUNCTION treaty_at.publication_hazards() RETURNS TABLE (problem text, remedy text)
LANGUAGE sql STABLE AS $$
  WITH published AS (
    SELECT DISTINCT p.oid, p.pubname, coalesce(part.relid, listed.relid::regclass) AS rel
    FROM pg_catalog.pg_publication p, pg_get_publication_tables(p.pubname::text) listed
    LEFT JOIN pg_partition_tree(listed.relid) part ON true -- a root stands for its partitions
    WHERE p.pubdelete OR p.pubupdate
  )
  SELECT format('the table %s is in the publication %I, and %s,'
                ' so a rollback of its rows can stall', rel, pubname, why.cause), why.remedy
  FROM published JOIN pg_catalog.pg_class c ON c.oid = rel
  LEFT JOIN pg_catalog.pg_index i ON i.indrelid = rel AND i.indimmediate AND i.indisvalid
    AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END
  LEFT JOIN pg_catalog.pg_publication_rel r ON r.prpubid = published.oid AND r.prrelid = rel,
  to_jsonb(r) entry, -- PostgreSQL 14 has neither filters nor column lists
  LATERAL (
    SELECT 'has no replica identity',
           format('ALTER TABLE %s REPLICA IDENTITY FULL, or publish only its inserts', rel)
    WHERE c.relreplident <> 'f' AND i.indexrelid IS NULL
    UNION ALL
    SELECT 'its replica identity does not fit the row filter or column list',
           'filter only by columns of the replica identity, and publish all of those'
    FROM pg_catalog.pg_attribute a WHERE a.attrelid = rel AND a.attnum > 0 AND NOT a.attisdropped
      AND CASE WHEN c.relreplident = 'f' THEN entry ->> 'prattrs' IS NOT NULL
               WHEN a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
                 THEN NOT nullif(entry -> 'prattrs', 'null') @> to_jsonb(a.attnum)
               ELSE entry ->> 'prqual' LIKE format('%%:varattno %s %%', a.attnum) END
    LIMIT 1) why (cause, remedy)
  WHERE treaty_at.is_captured(rel) ORDER BY 1
$$;

-- What can make a rollback hang although no row is dirty.
CREATE OR REPLACE FUNCTION treaty_at.rollback_hazards() RETURNS TABLE (problem text, remedy text)
LANGUAGE sql STABLE AS $$
  WITH captured AS (
    SELECT c.oid::regclass AS rel, c.relpersistence FROM pg_catalog.pg_class c
    WHERE c.oid IN (SELECT tgrelid FROM pg_catalog.pg_trigger
                    WHERE tgname = 'treaty_capture_needs_0_5')
  )
  SELECT format('the constraint %I of %s depends on more than the row,'
                ' so a rollback hangs if it rejects an old row by then', conname, rel),
         'drop it, and add it again as NOT VALID, which a rollback passes'
  FROM captured JOIN pg_catalog.pg_constraint k ON k.conrelid = rel
  WHERE k.contype = 'c' AND k.convalidated AND treaty_at.can_expire(k)
  UNION ALL
  SELECT format('the domain %s of %s.%I depends on more than the value,'
                ' so a rollback hangs if it rejects an old value by then',
                k.contypid::regtype, rel, a.attname),
         'drop its check, and add it again as NOT VALID, which a rollback passes'
  FROM captured JOIN pg_catalog.pg_attribute a ON a.attrelid = rel
  JOIN pg_catalog.pg_constraint k ON k.contypid = a.atttypid
  WHERE k.contype = 'c' AND a.attnum > 0 AND NOT a.attisdropped AND k.convalidated
    AND treaty_at.can_expire(k)
  UNION ALL
  SELECT format('the table %s is unlogged, so after a crash or failover a rollback misses its rows,'
                ' and hangs', rel),
         'ALTER TABLE … SET LOGGED, or exclude it'
  FROM captured WHERE relpersistence = 'u'
  UNION ALL
  SELECT format('the event trigger %I fires on the DDL of a rollback,'
                ' which hangs if the trigger refuses that', e.evtname),
         'let its function return at once if current_setting(''treaty.internal'', true) = ''true'''
  FROM pg_catalog.pg_event_trigger e JOIN pg_catalog.pg_proc p ON p.oid = e.evtfoid
  WHERE p.pronamespace <> 'treaty_at'::regnamespace AND p.prosrc NOT LIKE '%treaty.internal%'
    AND e.evtevent IN ('ddl_command_start', 'ddl_command_end', 'sql_drop')
    AND coalesce(e.evttags && '{ALTER TABLE,ALTER DOMAIN,CREATE FUNCTION,ALTER FUNCTION,'
                              'GRANT,REVOKE,COMMENT}', true)
    AND (e.evtenabled IN ('A', 'R')
         OR e.evtenabled = 'O'
            AND NOT (SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user))
$$;

-- At most one row, about the tables of TimescaleDB and Citus that are not excluded. TimescaleDB
-- copies a table's triggers to each chunk with the owner's rights, and refuses to enable them there.
-- Citus refuses triggers, or fires them on its shards.
CREATE OR REPLACE FUNCTION treaty_at.unsupported_tables() RETURNS TABLE (problem text, remedy text)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  excluded jsonb := treaty_at.settings() -> 'exclude';
  hypertables oid[];
  distributed oid[];
BEGIN
  IF EXISTS (SELECT FROM pg_class WHERE relname = 'hypertable'
               AND relnamespace = to_regnamespace('_timescaledb_catalog')) THEN
    hypertables := ARRAY(
      SELECT c.oid FROM _timescaledb_catalog.hypertable h
      JOIN pg_namespace n ON n.nspname = h.schema_name
      JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = h.table_name);
  END IF;
  IF to_regclass('pg_catalog.pg_dist_partition') IS NOT NULL THEN
    distributed := ARRAY(SELECT logicalrelid::oid FROM pg_catalog.pg_dist_partition);
  END IF;
  RETURN QUERY
  WITH missing (product, entry) AS (
    SELECT CASE WHEN c.oid = ANY (hypertables) THEN 'TimescaleDB' ELSE 'Citus' END,
           (n.nspname || '.' || c.relname) COLLATE "default"
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE c.oid = ANY (hypertables || distributed) AND NOT c.relispartition
      AND n.nspname <> '_timescaledb_internal' AND NOT treaty_at.is_listed('exclude', c.oid, '')
    UNION ALL
    SELECT 'TimescaleDB', '_timescaledb_internal.*' -- the chunks
    WHERE hypertables <> '{}' AND NOT excluded ?| '{*,_timescaledb_internal.*}'
  )
  SELECT format('capture cannot cover the tables of %s: %s',
                string_agg(DISTINCT product, ' and '), string_agg(entry, ', ' ORDER BY entry)),
         format('run "treaty at install" with --exclude ''%s'','
                ' and write those tables outside global transactions',
                replace(array_to_string(ARRAY(SELECT jsonb_array_elements_text(excluded))
                                        || array_agg(entry ORDER BY entry), ','), '''', $q$'"'"'$q$))
  FROM missing HAVING count(*) > 0;
END $$;

-- A warning if no agent runs. Agents of every version renew treaty_at.uncovered within ten seconds.
-- A standby needs none, nor does a logical subscriber, which excludes all its tables.
CREATE OR REPLACE FUNCTION treaty_at.agent_problems() RETURNS TABLE (problem text, remedy text)
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF pg_is_in_recovery()
     OR NOT EXISTS (SELECT FROM pg_trigger WHERE tgname = 'treaty_capture_needs_0_5') THEN
    RETURN;
  END IF;
  RETURN QUERY
  SELECT format('no agent has checked this database %s, so undecided rows stay locked%s',
                coalesce('for ' || floor(extract(epoch FROM now() - max(listed))) || ' s', 'yet'),
                CASE WHEN treaty_at.keeps_former_rows()
                  THEN ', and treaty_at.former grows with every UPDATE and DELETE' END),
         'run "treaty agent --database URL"; if one runs, read its log'
  FROM treaty_at.uncovered HAVING coalesce(max(listed) < now() - interval '15s', true);
END $$;

-- The caller's tables in which at most a primary key narrows a read's wait.
CREATE OR REPLACE FUNCTION treaty_at.wide_tables() RETURNS SETOF text
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  SELECT DISTINCT root::text
  FROM pg_trigger g, coalesce(pg_partition_root(g.tgrelid), g.tgrelid::regclass) root
  WHERE g.tgname = 'treaty_capture_needs_0_5'
    AND has_any_column_privilege(treaty_at.caller(), root, 'SELECT')
    AND NOT treaty_at.can_test_images(g.tgrelid) ORDER BY 1
$$;

-- The id under which the coordinator knows this database. Every registration has it too.
CREATE OR REPLACE FUNCTION treaty_at.resource_id() RETURNS SETOF text
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT resource FROM treaty_at.this_server()
$$;

-- What is wrong with the installation as a whole. A row that is not `fatal` is a warning.
CREATE OR REPLACE FUNCTION treaty_at.problems()
RETURNS TABLE (fatal boolean, problem text, remedy text)
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
  SELECT true, 'the event triggers of capture are missing or disabled,'
               ' so global transactions cannot write',
         'run "treaty at install" again' WHERE NOT treaty_at.watches_ddl()
  UNION ALL
  SELECT true, 'a restore has left out the privileges of treaty_at, or changed its trigger',
         'run "treaty at install" again'
  WHERE NOT has_schema_privilege('public', 'treaty_at', 'USAGE')
     OR NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'treaty_at.recheck'::regclass
                      AND tgenabled = 'A')
  UNION ALL SELECT true, * FROM treaty_at.unsupported_tables()
  UNION ALL
  SELECT false, format('the role %I can write on a direct connection, but cannot run'
                       ' "treaty agent", a proxy, libtreaty''s phase two or pg_dump',
                       treaty_at.caller()),
         format('if it must, GRANT SELECT ON ALL TABLES IN SCHEMA treaty_at TO %I,'
                ' and DELETE too except for pg_dump', treaty_at.caller())
  WHERE NOT treaty_at.may_run_phase_two() AND treaty_at.has_agent()
    AND treaty_at.settings() -> 'service_roles' -> treaty_at.caller()::text IS NULL
  UNION ALL
  SELECT false, format('the publication %I sends the undo images in treaty_at to its subscribers,'
                       ' which stop unless they have capture with every table excluded', pubname),
         'publish the application''s tables or schemas instead of ALL TABLES'
  FROM treaty_at.publications_of_images() pubname
  UNION ALL
  SELECT false, format('the foreign key %I links %s and %s, of which one is excluded,'
                       ' so a write there can make a rollback hang',
                       conname, conrelid::regclass, confrelid::regclass),
         'exclude both tables or neither'
  FROM pg_constraint
  WHERE contype = 'f' AND ARRAY[treaty_at.treatment(conrelid), treaty_at.treatment(confrelid)]
                          @> '{captured,excluded}'
  UNION ALL
  SELECT false,
         format('the %s %s matches nothing',
                CASE list WHEN 'exclude' THEN 'excluded name' WHEN 'safe_tables' THEN 'safe table'
                          WHEN 'data_columns' THEN 'data column' ELSE 'version column' END,
                entry),
         'check its spelling, unless the table comes later'
  FROM unnest('{exclude,safe_tables,version_columns,data_columns}'::text[]) list,
       jsonb_array_elements_text(treaty_at.settings() -> list) entry
  WHERE NOT EXISTS (
    SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,
         LATERAL (SELECT '' WHERE list NOT LIKE '%columns' UNION ALL SELECT '.' || attname FROM pg_attribute
                  WHERE list LIKE '%columns' AND attrelid = c.oid AND attnum > 0
                    AND entry LIKE '%' || attname
                    AND treaty_at.base_type(atttypid) = ANY ('{int2,int4,int8,numeric,timestamp,timestamptz}'::regtype[])
         ) s (suffix)
    WHERE c.relkind IN ('r', 'p', 'f')
      AND entry IN (c.relname || suffix, '*' || suffix, n.nspname || '.' || c.relname || suffix,
                    n.nspname || '.*' || suffix))
  UNION ALL
  SELECT false, 'capture runs in PL/pgSQL, because its extension does not serve this database: ' || cause,
         'install the library of this release and turn it on again, with --native or --native-library,'
         ' or run "treaty at install --no-native"'
  FROM treaty_at.native_problem() cause WHERE cause IS NOT NULL
  UNION ALL SELECT false, * FROM treaty_at.weak_waits()
  UNION ALL SELECT false, * FROM treaty_at.rollback_hazards()
  UNION ALL SELECT false, * FROM treaty_at.publication_hazards()
  UNION ALL SELECT false, * FROM treaty_at.pending_renames()
  UNION ALL
  SELECT false, format('%s tables still have the triggers of an earlier version, such as %s',
                       count(*), min(tgrelid::regclass::text)),
         'run "treaty at install" again'
  FROM pg_trigger g JOIN pg_proc p ON p.oid = g.tgfoid
  WHERE g.tgname = 'treaty_capture_needs_0_5' AND treaty_at.is_outdated(p.prosrc)
  HAVING count(*) > 0
  UNION ALL
  SELECT false, format('transactions of several coordinators hold rows: %s',
                       string_agg(DISTINCT coordinator, ', ')),
         'give each coordinator an agent,'
         ' or end the transactions that none knows with "treaty at resolve"'
  FROM (SELECT DISTINCT rtrim(rtrim(xid, '0123456789'), ':') FROM treaty_at.change) c (coordinator)
  HAVING count(*) > 1
$$;
