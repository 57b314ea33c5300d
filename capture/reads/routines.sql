-- Finds the tables that the application's functions, procedures and triggers may read or lock. No plan
-- shows those, so this reads the names in their source. It may find too many, and never runs that code.
--
-- A result, the *uses*, is a JSON object whose keys are a word, perhaps with a table's oid:
--   reads T     a statement may read any row of T
--   finds T     one finds a row of T by its primary key, and waits for that row before its value can matter
--   may_read T  as reads, if T is then locked: a partition, or one of several tables with that name
--   locks T     a statement locks rows of T, and `notes T` if it passes them to treaty_at.wait()
--   dynamic     its statements are unknown, and `dynamic_locks` if they may lock rows
--   advisory    it may take an advisory lock, and `locks` of pg_locks if it can go on after that
--   deferred    it may run at the commit
--   catches     it has a handler, and writes or has unknown tables; `writes T` names each that a write can reach
--   notifies    it may notify without a declaration; `notifier R` names each such routine, or 0 for any other text

-- False while no routine of the application's uses a table or an advisory lock or notifies, and the session can
-- have no temporary one. The planner inlines it, so such a database pays nothing. notice_routines() replaces it.
CREATE OR REPLACE FUNCTION treaty_at.has_routines() RETURNS boolean LANGUAGE sql STABLE AS
  'SELECT pg_catalog.pg_my_temp_schema() <> 0';

-- A name as people type it, perhaps with its schema.
CREATE OR REPLACE FUNCTION treaty_at.typed_name_pattern() RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT $re$(?:(?:(?:[\w$]|[^[:ascii:]])+|(?:"[^"]+")+)\s*[.]\s*)?(?:(?:[\w$]|[^[:ascii:]])+|(?:"[^"]+")+)$re$
$$;

CREATE OR REPLACE FUNCTION treaty_at.call_pattern() RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT '(' || treaty_at.typed_name_pattern() || $re$)\s*[(]$re$
$$;

-- Its group is the table.
CREATE OR REPLACE FUNCTION treaty_at.write_pattern() RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT $re$\m(?:(?:insert|merge)\s+into|delete\s+from|update)\s+(?:only\s+)?($re$ || treaty_at.typed_name_pattern() || ')'
$$;

CREATE OR REPLACE FUNCTION treaty_at.locking_clause_pattern() RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT $re$\mfor\s+(?:no\s+key\s+|key\s+)?(?:update|share)\M$re$
$$;

-- The functions in C that come with the server, and that run a query from a string.
CREATE OR REPLACE FUNCTION treaty_at.query_runner_pattern() RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT $re$\m(?:crosstab[234]?|connectby|(?:query|table|schema|database)_to_xml\w*|ts_stat|ts_rewrite)\s*[(]$re$
$$;

-- The schema, or NULL, and the name of each match of the pattern's group. A number is no name.
CREATE OR REPLACE FUNCTION treaty_at.names_in(code text, pattern text) RETURNS TABLE (schema name, name name)
LANGUAGE sql IMMUTABLE AS $$
  SELECT parts[cardinality(parts) - 1]::name, parts[cardinality(parts)]::name
  FROM (SELECT parse_ident(m[1]) FROM regexp_matches(code COLLATE "C", pattern, 'gi') m
        WHERE m[1] !~ '(^|[.][[:space:]]*)[0-9$]' OFFSET 0) n (parts)
$$;

CREATE OR REPLACE FUNCTION treaty_at.tables_named(schema name, name name) RETURNS SETOF oid
LANGUAGE sql STABLE AS $$
  SELECT oid FROM pg_catalog.pg_class
  WHERE relname = name AND relkind IN ('r', 'p', 'v') AND treaty_at.is_user_object(oid)
    AND (schema IS NULL OR relnamespace = to_regnamespace(quote_ident(schema)))
$$;

-- The application's routines that have a source, and that a text may call.
CREATE OR REPLACE FUNCTION treaty_at.routines_in(code text) RETURNS SETOF pg_proc LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN QUERY
  SELECT p.* FROM (SELECT DISTINCT * FROM treaty_at.names_in(code, treaty_at.call_pattern())) n,
    LATERAL (SELECT * FROM pg_proc WHERE proname = n.name OFFSET 0) p
  WHERE treaty_at.has_source(p) AND (n.schema IS NULL OR p.pronamespace = CASE n.schema
    WHEN 'pg_temp' THEN pg_my_temp_schema() ELSE to_regnamespace(quote_ident(n.schema)) END);
END $$;

-- A text that calls the routines behind the operators, casts, domains and aggregates whose names are in this text.
CREATE OR REPLACE FUNCTION treaty_at.indirect_calls(code text) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (
    SELECT string_agg(routine::regprocedure::text, ', ') FROM (
      SELECT oprname, oprcode::oid FROM pg_operator WHERE treaty_at.is_user_object(oid)
      UNION ALL
      SELECT format_type(casttarget, NULL)::name, castfunc FROM pg_cast WHERE treaty_at.is_user_object(oid)
      UNION ALL
      SELECT format_type(contypid, NULL)::name, refobjid FROM pg_constraint c,
        LATERAL (SELECT * FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid OFFSET 0) d
      WHERE treaty_at.is_user_object(contypid) AND refclassid = 'pg_proc'::regclass
      UNION ALL
      SELECT aggfnoid::text::name, unnest(ARRAY[aggtransfn, aggfinalfn]::oid[]) FROM pg_aggregate
      WHERE treaty_at.is_user_object(aggfnoid)) used (word, routine)
    WHERE (SELECT treaty_at.has_source(p) FROM pg_proc p WHERE oid = routine)
      AND strpos(lower(code), lower(btrim(regexp_replace(word, '^[^.]*[.]', ''), '"')) COLLATE "default") > 0);
END $$;

-- Whether a routine in C may run queries, which no source shows. These extensions' read no table of the
-- application, apart from those of query_runner_pattern().
CREATE OR REPLACE FUNCTION treaty_at.may_query_in_c(p pg_proc) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN NOT 'pg_catalog.internal'::regtype = ANY (p.proargtypes::oid[] || p.prorettype)
    AND coalesce(p.probin, '') !~ ('(^|/)(amcheck|autoinc|btree_gi[a-z_]+|citext|dblink|hstore|insert_username|[a-z_]+_fdw|ltree|moddatetime'
      '|pageinspect|pg_(buffercache|cron|prewarm|repack|stat_[a-z_]+|trgm|uuidv7|visibility)|pgaudit|pgcrypto|pgstattuple'
      '|postgis[a-z_]*|tablefunc|timescaledb|unaccent|uuid-ossp|vector)(-[^/]*|[.]so)?$');
END $$;

-- The languages with the oids 12 and 13 are internal and c. Unknown code in C counts as dynamic SQL.
CREATE OR REPLACE FUNCTION treaty_at.has_source(p pg_proc) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT treaty_at.is_user_object(p.oid) AND p.prolang <> 12 AND p.pronamespace <> 'treaty_at'::regnamespace
     AND CASE WHEN p.prolang = 13 THEN p.provolatile <> 'i' AND treaty_at.may_query_in_c(p) ELSE true END
$$;

CREATE OR REPLACE FUNCTION treaty_at.without_strings(source text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT regexp_replace(source COLLATE "C",
    $re$("[^"]*")|--[^\n]*|/[*](?:[^*]|[*]+[^*/])*[*]+/|\m[eE]'(?:[^'\\]|\\.|'')*'|'[^']*'$re$, E'\\1 ', 'g')
$$;

-- The words of a source that matter. Its comments and strings go, unless it may run a string.
CREATE OR REPLACE FUNCTION treaty_at.code_of(source text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  -- An EXECUTE of one constant is as good as its statement.
  code text := treaty_at.without_strings(regexp_replace(source COLLATE "C",
    $re$\mexecute\s+'([^']*)'(?=\s*(?:;|into\M|using\M))$re$, E'\\1\n', 'gi'));
BEGIN
  IF code ~* $re$\mexecute\M|^\s*do\M[\w\s;]*\Z$re$ THEN
    RETURN 'execute; ' || source;
  END IF;
  RETURN regexp_replace(code, $re$\m(?:only|lateral|is\s+(?:not\s+)?distinct\s+from)\M$re$, ' ', 'gi');
END $$;

CREATE OR REPLACE FUNCTION treaty_at.routine_code(p pg_proc) RETURNS text LANGUAGE sql STABLE AS $$
  SELECT treaty_at.code_of(concat(
    (SELECT 'execute; ' FROM pg_catalog.pg_language WHERE oid = p.prolang AND lanname NOT IN ('sql', 'plpgsql')),
    -- Between these two calls of set_config(), a routine may see undecided rows.
    regexp_replace(coalesce(pg_get_function_sqlbody(p.oid), p.prosrc) COLLATE "C",
                   $re$'treaty[.]reads'\s*?,\s*?'undecided'.*?'treaty[.]reads'$re$, '', 'g'),
    E'\n; ', oidvectortypes(p.proargtypes))) -- a domain checks its arguments
$$;

-- An install and each DDL call this with the routines that they may have changed.
CREATE OR REPLACE FUNCTION treaty_at.notice_routines(routines oid[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  was_internal boolean;
BEGIN
  IF (SELECT prosrc = 'SELECT true' FROM pg_proc WHERE oid = 'treaty_at.has_routines'::regproc) OR NOT EXISTS (
       SELECT FROM pg_proc p WHERE oid = ANY (routines) AND CASE WHEN treaty_at.has_source(p)
         THEN treaty_at.routine_code(p) ~* ($re$\m(from|update|merge|table|execute)\M|advisory|notify|$re$
           || $re$\mexception\s+when\M|$re$ || treaty_at.query_runner_pattern()) END) THEN
    RETURN;
  END IF;
  PERFORM treaty_at.lock_settings();
  was_internal := treaty_at.set_internal(true);
  CREATE OR REPLACE FUNCTION treaty_at.has_routines() RETURNS boolean LANGUAGE sql STABLE AS 'SELECT true';
  PERFORM treaty_at.set_internal(was_internal);
END $$;

-- A text that calls what a write to a table runs: the triggers, defaults, checks and rules, also of the other
-- `tables` that the write can reach. It names their columns' types too. `events` has the bits of pg_trigger.tgtype.
CREATE OR REPLACE FUNCTION treaty_at.calls_of_write(written oid, events int,
                                                    OUT calls text, OUT is_deferred boolean, OUT tables oid[])
LANGUAGE plpgsql STABLE AS $$
BEGIN
  WITH RECURSIVE reached (rel, bits) AS (
    SELECT written, events
    UNION
    SELECT further.* FROM reached, LATERAL (
      SELECT inhrelid, bits FROM pg_inherits WHERE inhparent = rel
      UNION ALL
      SELECT conrelid, CASE WHEN confdeltype = 'c' AND bits & 8 > 0 THEN 8 | (bits & 16) ELSE 16 END
      FROM pg_constraint WHERE oid = ANY (treaty_at.constraints_on(rel)) AND confrelid = rel
        AND (bits & 8 > 0 AND confdeltype IN ('c', 'n', 'd') OR bits & 16 > 0 AND confupdtype IN ('c', 'n', 'd'))
      UNION ALL
      SELECT d.refobjid, bits FROM pg_rewrite r JOIN pg_depend d ON d.classid = r.tableoid AND d.objid = r.oid
      WHERE r.ev_class = rel AND d.refclassid = 'pg_class'::regclass) further
  )
  SELECT string_agg(DISTINCT call, ', '), bool_or(defers),
         ARRAY(SELECT DISTINCT oid FROM reached JOIN pg_class ON oid = rel WHERE relkind = 'r')
  INTO calls, is_deferred, tables FROM reached, LATERAL (
    SELECT tgfoid::regprocedure::text, tgdeferrable FROM pg_trigger
    WHERE tgrelid = rel AND tgtype & bits > 0 AND tgenabled <> 'D' AND NOT tgisinternal
    UNION ALL
    SELECT pg_get_expr(adbin, adrelid), false FROM pg_attrdef WHERE adrelid = rel AND bits & 4 > 0
    UNION ALL
    SELECT pg_get_expr(conbin, conrelid), false FROM pg_constraint
    WHERE conrelid = rel AND contype = 'c' AND bits & 20 > 0
    UNION ALL
    SELECT format_type(atttypid, NULL), false FROM pg_attribute
    WHERE attrelid = rel AND treaty_at.is_user_object(atttypid) AND bits & 20 > 0
    UNION ALL
    SELECT pg_get_ruledef(oid), false FROM pg_rewrite WHERE ev_class = rel AND ev_type <> '1' -- not a view's SELECT
    UNION ALL
    SELECT pg_get_expr(polwithcheck, polrelid), false FROM pg_policy WHERE polrelid = rel) c (call, defers);
END $$;

-- Whether a statement's only condition compares the table's primary key with a variable or a constant.
CREATE OR REPLACE FUNCTION treaty_at.finds_by_key(statement text, rel oid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
  m text[] := regexp_match(statement COLLATE "C", treaty_at.fill(
    $re$\mwhere\s+({name})\s*=\s*({name})?(?:\s*and\s+treaty_at[.]wait\s*[(]{name}[)])?\s*(?:$|(?:returning|into|for)\M)$re$,
    'name', treaty_at.typed_name_pattern()), 'i');
BEGIN
  RETURN m IS NOT NULL AND statement !~* $re$\mwhere\M.*\mwhere\M$re$
    AND treaty_at.key_columns(rel) = ARRAY(SELECT name FROM treaty_at.names_in(m[1], '^(.*)$'))
    AND NOT EXISTS (SELECT FROM treaty_at.names_in(m[2], '^(.*)$') n JOIN pg_attribute ON attname = n.name
                    WHERE attrelid = rel AND (n.schema IN ('new', 'old')) IS NOT TRUE);
END $$;

CREATE OR REPLACE FUNCTION treaty_at.has_checks(rel oid) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE conrelid = rel AND contype = 'c')
$$;

-- Whether the table has a trigger of the application's for one of these bits of pg_trigger.tgtype.
CREATE OR REPLACE FUNCTION treaty_at.has_own_triggers(rel oid, events int) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT EXISTS (SELECT FROM pg_catalog.pg_trigger g JOIN pg_catalog.pg_proc p ON p.oid = g.tgfoid
                 WHERE g.tgrelid = rel AND g.tgtype & events > 0 AND treaty_at.has_source(p))
$$;

-- The uses of one statement of a routine, and the `further` code in the views and policies that it reads.
-- `trusts T` is for a row that it finds by key, and whose value some code gets before the wait.
CREATE OR REPLACE FUNCTION treaty_at.tables_in(statement text, OUT uses text[], OUT further text[])
LANGUAGE plpgsql STABLE AS $$
DECLARE
  named CONSTANT text := $re$[\s(]*(?!(?:table|select|set|update)\M)($re$ || treaty_at.typed_name_pattern() || ')';
  locks boolean := statement ~* treaty_at.locking_clause_pattern();
  notes boolean := statement ~* $re$\mtreaty_at\s*[.]\s*wait\M$re$;
  words text := regexp_replace(statement, treaty_at.locking_clause_pattern(), ' locking() ', 'gi');
  keeps_row boolean := notes OR words ~* $re$\m(update|delete)\M$re$ OR locks AND statement !~* $re$\mfor\s+key\M$re$;
  t record;
BEGIN
  FOR t IN
    WITH RECURSIVE mention AS (
      SELECT * FROM treaty_at.names_in(words, $re$\m(?:from|join|using|update|table|merge\s+into)\M$re$ || named)
      UNION ALL -- a comma can separate tables anywhere after FROM
      SELECT * FROM treaty_at.names_in(substring(words, $re$(?i)\m(?:from|using)\M.*$re$), ',' || named)
    ), found (rel, is_certain, is_member) AS (
      SELECT rel, count(*) OVER (PARTITION BY m.name) = 1 OR m.schema IS NOT NULL, false
      FROM (SELECT DISTINCT * FROM mention) m, treaty_at.tables_named(m.schema, m.name) rel
      UNION
      SELECT inhrelid, false, true FROM found JOIN pg_inherits ON inhparent = rel
    )
    SELECT *, (SELECT count(*) = 1 FROM mention m WHERE EXISTS (SELECT FROM treaty_at.tables_named(m.schema, m.name)))
              AS is_alone
    FROM found JOIN pg_class c ON c.oid = rel
  LOOP
    IF t.relkind = 'v' THEN
      further := further || treaty_at.code_of(rtrim(pg_get_viewdef(t.rel), ';') || CASE WHEN locks THEN ' FOR UPDATE' ELSE '' END);
    ELSIF t.relkind = 'r' THEN
      uses := uses || (CASE WHEN NOT t.is_certain THEN 'may_read '
                            WHEN NOT (t.is_alone AND keeps_row AND treaty_at.finds_by_key(statement, t.rel)) THEN 'reads '
                            WHEN notes THEN 'finds '
                            WHEN locks OR treaty_at.has_own_triggers(t.rel, 24) THEN 'trusts '
                            ELSE 'finds ' END || t.rel);
      IF locks THEN
        uses := uses || (CASE WHEN notes AND t.is_alone THEN 'notes ' ELSE 'locks ' END || t.rel);
      END IF;
    END IF;
    further := further || ARRAY(SELECT treaty_at.code_of(pg_get_expr(polqual, polrelid)) FROM pg_policy
                                WHERE polrelid = t.rel AND polqual IS NOT NULL AND t.relrowsecurity);
  END LOOP;
END $$;

-- The code of each routine that a text may call. That of an undeclared notifier ends with its oid.
CREATE OR REPLACE FUNCTION treaty_at.code_behind(calls text) RETURNS text[] LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(SELECT concat(treaty_at.routine_code(p), CASE WHEN treaty_at.notifies(p) THEN
                        CASE WHEN NOT treaty_at.is_safe_routine(p) THEN ';#notifier ' || p.oid END END)
               FROM treaty_at.routines_in(concat_ws(' ', calls, treaty_at.indirect_calls(calls))) p);
END $$;

-- The uses of all the code that a text can reach. With `has_plan`, the text's own tables do not count.
CREATE OR REPLACE FUNCTION treaty_at.uses_of(root text, has_plan boolean) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
  -- These handlers catch no error that comes before a write.
  of_keys CONSTANT text := $re$\mwhen\s+(?:(?:(?:unique|exclusion|foreign_key|restrict)_violation|no_data_found$re$
    || $re$|too_many_rows|lock_not_available|serialization_failure|deadlock_detected|or)\s+)+then\M$re$;
  codes text[] := ARRAY[treaty_at.code_of(root)];
  code text;
  further text[];
  statement text;
  events int;
  part record;
  may_fail boolean := false;
  handlers text := '';
  written oid[] := '{}';
  updated oid[] := '{}';
  uses text[] := '{}';
BEGIN
  FOR n IN 1..2147483647 LOOP
    code := codes[n];
    EXIT WHEN code IS NULL;
    further := treaty_at.code_behind(code);
    handlers := concat_ws(' ', handlers, substring(code, $re$(?i)\mexception\s+(when\M.*)$re$),
                          CASE WHEN code ~* $re$^execute; .*\m(except|catch)\M$re$ THEN 'when others then' END);
    IF code ~* 'pg_(try_)?advisory_(xact_)?lock' THEN
      uses := uses || ARRAY['advisory', CASE WHEN n > 1 OR NOT has_plan THEN 'locks ' || 'pg_locks'::regclass::oid END];
    END IF;
    IF code LIKE '%;#notifier %' OR n = 1 AND code ~* treaty_at.notify_pattern() THEN
      uses := uses || ARRAY['notifies', coalesce(substring(code, ';#(notifier [0-9]+)$'), 'notifier 0')];
    END IF;
    may_fail := may_fail OR code ~* $re$\m(assert|exception|raise(?!\s+(debug|log|info|notice|warning)\M))\M$re$;
    IF code LIKE 'execute; %' THEN
      uses := uses || ARRAY['dynamic', CASE WHEN code ~* treaty_at.locking_clause_pattern() THEN 'dynamic_locks' END];
    ELSIF code ~* treaty_at.query_runner_pattern() THEN
      uses := uses || ARRAY['dynamic'];
    END IF;
    FOREACH statement IN ARRAY string_to_array(code, ';') LOOP
      CONTINUE WHEN statement !~* $re$\m(from|update|into|table)\M$re$;
      IF n > 1 OR NOT has_plan THEN
        part := treaty_at.tables_in(statement);
        uses := uses || part.uses;
        further := further || part.further;
      END IF;
      events := 4 * (statement ~* E'\\minsert\\M')::int + 8 * (statement ~* E'\\mdelete\\M')::int
                + 16 * (statement ~* E'\\mupdate\\M')::int;
      FOR part IN SELECT rel, w.* FROM treaty_at.names_in(statement, treaty_at.write_pattern()) m,
                    treaty_at.tables_named(m.schema, m.name) rel, treaty_at.calls_of_write(rel, events) w
      LOOP
        may_fail := may_fail OR treaty_at.has_checks(part.rel);
        further := further || treaty_at.code_behind(part.calls);
        uses := uses || CASE WHEN part.is_deferred THEN 'deferred' END
          || CASE WHEN part.calls ~* treaty_at.notify_pattern() THEN ARRAY['notifies', 'notifier 0'] END; -- a rule
        CONTINUE WHEN n = 1 AND has_plan;
        written := written || part.tables;
        IF events & 16 > 0 AND statement !~* $re$\mtreaty_at\s*[.]\s*wait\M$re$ THEN
          updated := updated || part.rel;
        END IF;
      END LOOP;
    END LOOP;
    codes := codes || ARRAY(SELECT unnest(further) EXCEPT SELECT unnest(codes));
  END LOOP;
  IF btrim(handlers) <> '' AND (written <> '{}' OR array_to_string(uses, ' ') ~ 'dynamic|may_read') THEN
    uses := uses || ARRAY['catches'] || ARRAY(SELECT 'writes ' || unnest(written));
  END IF;
  -- An error frees the row, and so does a handler. So such code waits for the table, before it runs.
  IF regexp_replace(handlers, of_keys, '', 'gi') ~* E'\\mwhen\\M' THEN
    uses := uses || ARRAY(SELECT 'reads ' || t FROM unnest(updated) u, treaty_at.calls_of_write(u, 0) w, unnest(w.tables) t);
  END IF;
  RETURN (SELECT nullif(jsonb_object_agg(replace(u, 'trusts', CASE WHEN may_fail THEN 'reads' ELSE 'finds' END), true),
                        '{"deferred": true}')
          FROM unnest(uses) u WHERE u IS NOT NULL);
END $$;

-- uses_of() a statement that has these calls and writes, or NULL. A session keeps the results until the
-- next DDL, in the setting treaty.known_uses: the epoch, and then a line with a hash for each.
CREATE OR REPLACE FUNCTION treaty_at.uses_of_statement(calls text, writes text) RETURNS jsonb
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  size_max CONSTANT int := 65536;
  root text := concat(writes, substring(calls, '(?i)pg_(?:try_)?advisory_(?:xact_)?lock'), ';',
    substring(calls, '(?i)' || treaty_at.query_runner_pattern()) || '), ',
    CASE WHEN calls ILIKE '%notify%' AND calls ~* treaty_at.notify_pattern() THEN 'pg_notify(), ' END,
    (SELECT string_agg(format('%I.%I()', nspname, proname), ', ' ORDER BY p.oid)
     FROM treaty_at.routines_in(concat_ws(' ', calls, treaty_at.indirect_calls(calls))) p
     JOIN pg_namespace n ON n.oid = pronamespace));
  label text := E'\n' || hashtextextended(root, 0) || ' ';
  known text := coalesce(current_setting('treaty.known_uses', true), '');
  epoch text;
  uses jsonb;
BEGIN
  IF root = ';' THEN
    RETURN NULL;
  ELSIF strpos(root, 'pg_temp') > 0 THEN -- temporary objects change without a new epoch
    RETURN treaty_at.uses_of(root, has_plan => true);
  END IF;
  epoch := treaty_at.epoch();
  IF split_part(known, E'\n', 1) IS DISTINCT FROM epoch OR octet_length(known) > size_max THEN
    known := epoch;
  ELSIF strpos(known, label) > 0 THEN
    RETURN nullif(split_part(split_part(known, label, 2), E'\n', 1), '');
  END IF;
  uses := treaty_at.uses_of(root, has_plan => true);
  PERFORM set_config('treaty.known_uses', known || label || coalesce(uses::text, ''), false);
  RETURN uses;
END $$;

-- The expressions of a plan that may call a function, also through an operator or a cast.
CREATE OR REPLACE FUNCTION treaty_at.calls_in_plan(plan jsonb) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN (SELECT string_agg(treaty_at.without_strings(e #>> '{}'), ', ')
          FROM jsonb_path_query(plan, 'strict $.** ? (@ like_regex "[(]")') e);
END $$;

-- False if uses_of_plan() would find nothing.
CREATE OR REPLACE FUNCTION treaty_at.may_have_uses(plan text) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT treaty_at.has_routines() OR plan IS NULL OR plan LIKE '%advisory%' OR plan LIKE '[{"Call"%'
         OR plan LIKE '%pg_notify%' OR plan LIKE '%"Notify"%' OR plan ~ treaty_at.query_runner_pattern()
$$;

-- uses_of() a plan. For a CALL or a DO, the client's plan is [{"Call": its text}]. Any other text without a plan
-- gets that too, and then NULL, for which it waits for all tables that it has touched.
CREATE OR REPLACE FUNCTION treaty_at.uses_of_plan(plan jsonb) RETURNS jsonb
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  call text := plan #>> '{0,Call}';
BEGIN
  IF plan IS NULL THEN
    RETURN jsonb_build_object('advisory', true, 'locks ' || 'pg_locks'::regclass::oid, true);
  ELSIF NOT treaty_at.has_routines() AND call !~* ($re$\m(do|execute)\M|advisory|notify|$re$ || treaty_at.query_runner_pattern()) THEN
    RETURN NULL; -- so a long script is read only once
  ELSIF treaty_at.code_of(call) ~* $re$^execute; |^\s*do\M[\w\s]*[$]$re$ THEN -- a block of code
    RETURN treaty_at.uses_of(call, has_plan => false);
  ELSIF call IS NOT NULL THEN
    call := treaty_at.without_strings(call);
    RETURN treaty_at.uses_of_statement(call, (
      SELECT string_agg(DISTINCT m[1] || CASE WHEN call ~* $re$\m(do\s+update|merge)\M$re$ THEN ' insert delete update;' ELSE ';' END, '')
      FROM regexp_matches(call COLLATE "C", '(' || treaty_at.write_pattern() || ')', 'gi') m));
  END IF;
  RETURN treaty_at.uses_of_statement(
    treaty_at.calls_in_plan(plan),
    (SELECT string_agg(format('%s %I.%I %s;',
              CASE n ->> 'Operation' WHEN 'Insert' THEN 'insert into' WHEN 'Delete' THEN 'delete from'
                                     WHEN 'Update' THEN 'update' ELSE 'insert delete update' END,
              n ->> 'Schema', n ->> 'Relation Name', n ->> 'Conflict Resolution'), '')
     FROM jsonb_path_query(plan, 'strict $.** ? (@."Node Type" == "ModifyTable")') n));
END $$;
