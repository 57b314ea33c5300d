-- Turns capture on and off, and completes an install or upgrade.

-- The transactions of the mode that a switch would end: capture's while it is in use, else the
-- parser's.
CREATE OR REPLACE FUNCTION treaty_at.undecided() RETURNS SETOF text
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET row_security = off AS $$
DECLARE
  undo_log regclass;
BEGIN
  RETURN QUERY SELECT DISTINCT xid FROM treaty_at.change;
  FOR undo_log IN SELECT tgrelid FROM pg_trigger
                  WHERE tgname = 'treaty_capture_only' AND NOT treaty_at.is_in_use() LOOP
    RETURN QUERY EXECUTE treaty_at.fill($sql$
      SELECT DISTINCT format('%s', xid) FROM ONLY {undo_log}
      WHERE format('%s', log_status) = '0'$sql$, 'undo_log', undo_log::text);
  END LOOP;
END $$;

-- Changes between the parser ('off') and capture ('on'), unless a transaction of the other mode is
-- undecided. The table locks wait for local transactions that are about to commit one.
CREATE OR REPLACE FUNCTION treaty_at.switch(mode text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  ledger regclass;
  holder text;
BEGIN
  IF treaty_at.is_in_use() <> (mode = 'on') THEN
    FOR ledger IN SELECT tgrelid FROM pg_trigger
                  WHERE tgname = 'treaty_capture_only' AND mode = 'on'
                  UNION ALL SELECT 'treaty_at.change'::regclass WHERE mode = 'off' LOOP
      EXECUTE format('LOCK TABLE %s IN SHARE MODE', ledger);
    END LOOP;
    SELECT * INTO holder FROM treaty_at.undecided() LIMIT 1;
    IF holder IS NOT NULL THEN
      RAISE 'the global transaction % has undecided rows in this database; let it finish,'
        ' and try again', holder
        USING ERRCODE = 'object_in_use';
    END IF;
  END IF;
  IF treaty_at.settings() ->> 'mode' <> mode THEN
    PERFORM treaty_at.configure(jsonb_build_object('mode', mode, 'since', clock_timestamp(),
                                                   'until', NULL));
  END IF;
END $$;

-- The tables that an install passes to update_triggers().
CREATE OR REPLACE FUNCTION treaty_at.tables() RETURNS SETOF regclass
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
  SELECT oid FROM pg_class WHERE relkind = 'p' UNION ALL SELECT rel FROM treaty_at.coverage()
$$;

-- The roles that have a privilege in this list, apart from the owner.
CREATE OR REPLACE FUNCTION treaty_at.grantees(acl aclitem[], owner oid) RETURNS SETOF text
LANGUAGE sql STABLE AS $$
  SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
  FROM pg_catalog.aclexplode(acl) WHERE grantee <> owner
$$;

-- Gives the schema's objects to the admin, because its member or a superuser may have created them.
-- The admin is the role as which the oldest functions run. A run_as_ function has a table's owner.
CREATE OR REPLACE FUNCTION treaty_at.give_to_admin() RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  was_internal boolean := treaty_at.set_internal(true);
  admin regrole := (SELECT proowner FROM pg_proc WHERE oid = 'treaty_at.state'::regproc);
  object text;
BEGIN
  FOR object IN
    SELECT name FROM (
      SELECT 'FUNCTION ' || oid::regprocedure, proowner FROM pg_proc
      WHERE pronamespace = 'treaty_at'::regnamespace AND proname !~ '^run_as_'
      UNION ALL
      SELECT 'TABLE ' || oid::regclass, relowner FROM pg_class
      WHERE relnamespace = 'treaty_at'::regnamespace AND relkind IN ('r', 'S')
    ) o (name, owner) WHERE owner <> admin AND pg_has_role(owner, 'USAGE')
  LOOP
    EXECUTE format('ALTER %s OWNER TO %s', object, admin);
  END LOOP;
  -- The CLI or an agent creates this table later, under default privileges. Every role may read it, but only
  -- phase two writes it.
  FOR object IN
    SELECT treaty_at.grantees(relacl, relowner) FROM pg_class
    WHERE oid = to_regclass('treaty_at.undo_log_identity') AND relowner = admin
    EXCEPT SELECT treaty_at.grantees(relacl, relowner) FROM pg_class WHERE oid = 'treaty_at.change'::regclass
    EXCEPT SELECT 'PUBLIC'
  LOOP
    EXECUTE 'REVOKE ALL ON treaty_at.undo_log_identity FROM ' || object;
  END LOOP;
  PERFORM treaty_at.set_internal(was_internal);
END $$;

-- Vacuum locks a table exclusively to cut off its empty end, and these tables are often empty.
-- A standby replays that lock, and cancels a dump for it.
CREATE OR REPLACE FUNCTION treaty_at.turn_truncation_off() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  rel regclass;
BEGIN
  FOR rel IN SELECT oid FROM pg_class
             WHERE relnamespace = 'treaty_at'::regnamespace AND relkind = 'r'
               AND relname <> 'undo_log_identity' AND concat(reloptions) NOT LIKE '%vacuum_truncate%'
  LOOP
    EXECUTE format('ALTER TABLE %s SET (vacuum_truncate = off, toast.vacuum_truncate = off)', rel);
  END LOOP;
END $$;

-- Fails the install before its commit, unless the admin may use every part of capture, and a new
-- table's triggers accept a plain write and record a global one.
CREATE OR REPLACE FUNCTION treaty_at.test_install() RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
  missing text;
  rel regclass;
  routine text;
BEGIN
  SELECT format('EXECUTE ON FUNCTION %s', oid::regprocedure) INTO missing FROM pg_proc
  WHERE pronamespace = 'treaty_at'::regnamespace AND proname !~ '^run_as_'
    AND NOT has_function_privilege(oid, 'EXECUTE')
  UNION ALL
  SELECT format('%s ON %s', privilege, oid::regclass)
  FROM pg_class, unnest(CASE relkind WHEN 'r' THEN '{SELECT,INSERT,UPDATE,DELETE}'::text[]
                                     WHEN 'S' THEN '{SELECT,UPDATE}' END) privilege
  WHERE relnamespace = 'treaty_at'::regnamespace AND relname <> 'undo_log_identity'
    AND NOT has_table_privilege(oid, privilege);
  IF missing IS NOT NULL THEN
    RAISE 'its admin lacks a right; run GRANT % TO %, and try again',
      missing, quote_ident(current_user) USING ERRCODE = 'object_not_in_prerequisite_state';
  END IF;

  PERFORM treaty_at.state();
  CREATE UNLOGGED TABLE treaty_at.trial (id int PRIMARY KEY, n int);
  rel := to_regclass('treaty_at.trial');
  routine := treaty_at.generate_functions(rel, upgrading => true);
  PERFORM treaty_at.ensure_trigger(rel, 'capture', 'AFTER INSERT OR UPDATE', 'ROW',
                                   to_regproc(routine));
  PERFORM set_config('treaty.strict', 'off', true);
  INSERT INTO treaty_at.trial VALUES (1, 1);
  PERFORM set_config('treaty.xid', 'trial', true);
  PERFORM set_config('treaty.branch', 'written', true); -- passes the pause of a drain
  UPDATE treaty_at.trial SET n = 2;
  IF NOT EXISTS (SELECT FROM treaty_at.change c WHERE c.xid = 'trial' AND c.old_image = '(1,1)') THEN
    RAISE 'a trial write has left no image; remove your own triggers and rules from treaty_at.change';
  END IF;
  RAISE no_data_found; -- undoes the trial
EXCEPTION WHEN no_data_found THEN
  RETURN;
END $$;

-- Creates what the schema's functions need around them, and sets their privileges.
CREATE OR REPLACE FUNCTION treaty_at.set_up() RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  was_internal boolean := treaty_at.set_internal(true);
  item record;
BEGIN
  -- Up to version 2, this is the lock of lock_settings(), which other sessions still run.
  IF treaty_at.settings() ->> 'format' IN ('1', '1.2') THEN
    LOCK TABLE treaty_at.server IN SHARE UPDATE EXCLUSIVE MODE;
  END IF;
  PERFORM treaty_at.lock_settings();
  PERFORM treaty_at.give_to_admin();
  -- Only at the first install.
  IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'treaty_at.recheck'::regclass) THEN
    CREATE CONSTRAINT TRIGGER recheck AFTER INSERT ON treaty_at.recheck
      DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION treaty_at.on_recheck();
    -- Default privileges may have opened the new tables and their schema.
    FOR item IN
      SELECT oid::regclass::text AS object, treaty_at.grantees(relacl, relowner) AS role
      FROM pg_class WHERE relnamespace = 'treaty_at'::regnamespace
      UNION ALL
      SELECT 'SCHEMA treaty_at', treaty_at.grantees(nspacl, nspowner)
      FROM pg_namespace WHERE nspname = 'treaty_at'
    LOOP
      EXECUTE format('REVOKE ALL ON %s FROM %s', item.object, item.role);
    END LOOP;
  END IF;
  -- They may also have opened these tables and the sequences, which an upgrade adds. Only these functions
  -- write them.
  FOR item IN
    SELECT oid::regclass AS object, treaty_at.grantees(relacl, relowner) AS role FROM pg_class
    WHERE relnamespace = 'treaty_at'::regnamespace AND (relkind = 'S' OR relname IN ('renaming', 'floor'))
  LOOP
    EXECUTE format('REVOKE ALL ON %s FROM %s', item.object, item.role);
  END LOOP;
  -- A restore can disable this trigger for a while, or leave out all privileges.
  IF NOT EXISTS (SELECT FROM pg_trigger
                 WHERE tgrelid = 'treaty_at.recheck'::regclass AND tgenabled = 'A') THEN
    ALTER TABLE treaty_at.recheck ENABLE ALWAYS TRIGGER recheck;
  END IF;
  -- As make_private() does, but in one statement for each owner.
  FOR item IN
    SELECT string_agg(DISTINCT p.oid::regprocedure::text, ', ') AS routines,
           string_agg(DISTINCT ', ' || grantee, '') AS roles
    FROM pg_proc p LEFT JOIN treaty_at.grantees(p.proacl, p.proowner) grantee ON true
    WHERE p.pronamespace = 'treaty_at'::regnamespace
      AND (p.proname !~ '^(capture|run_as)_' OR p.proacl IS NULL)
    GROUP BY p.proowner
  LOOP
    EXECUTE format('REVOKE ALL ON FUNCTION %s FROM PUBLIC%s', item.routines, item.roles);
  END LOOP;

  GRANT USAGE ON SCHEMA treaty_at TO PUBLIC;
  GRANT SELECT ON ALL SEQUENCES IN SCHEMA treaty_at TO PUBLIC; -- for pg_dump
  GRANT SELECT ON treaty_at.renaming, treaty_at.floor TO PUBLIC; -- likewise: an upgrade adds them
  GRANT USAGE ON TYPE treaty_at.step TO PUBLIC;
  GRANT EXECUTE ON FUNCTION
    -- Phase one, for the caller's own local transaction.
    treaty_at.join, treaty_at.enter, treaty_at.join_lock, treaty_at.check_pause, treaty_at.image,
    treaty_at.has_written, treaty_at.check_locked_tables,
    treaty_at.number_of, treaty_at.number_lock, treaty_at.left_lock, treaty_at.client_kind,
    treaty_at.note_ended_renames, treaty_at.refuse_old_session,
    treaty_at.may_be_lax_member, treaty_at.refuse_lax_member,
    treaty_at.is_enforced, treaty_at.waits_by_default,
    treaty_at.reads_setting, treaty_at.keeps_former_rows,
    treaty_at.seal, treaty_at.seal_now, treaty_at.seal_wrapped, treaty_at.close_branch,
    -- Statements without an xid.
    treaty_at.enter_outside, treaty_at.is_outside, treaty_at.is_behind_barrier, treaty_at.own_xid,
    treaty_at.current_xid, treaty_at.after_failed_commit, treaty_at.require_hook,
    treaty_at.outside_lock, treaty_at.minute_of, treaty_at.is_plain_outside_read, treaty_at.of_xid,
    treaty_at.writing_routines, treaty_at.is_by_key, treaty_at.writes_by_key, treaty_at.await_rollback,
    -- Locking reads.
    treaty_at.wants_kept_locks,
    treaty_at.wait, treaty_at.wait_for_locked_rows, treaty_at.wait_for_holder,
    treaty_at.locked_holders, treaty_at.has_locked, treaty_at.has_locked_any,
    treaty_at.may_be_locked, treaty_at.subxact_id, treaty_at.is_on, treaty_at.retry_hint,
    treaty_at.has_lock, treaty_at.note_locking, treaty_at.keep_locked_rows, treaty_at.keep_found,
    treaty_at.lock_searches, treaty_at.compile_lock_searches, treaty_at.row_locked_tables,
    treaty_at.keeps_exclusively, treaty_at.keep_lock, treaty_at.drop_kept_locks,
    treaty_at.is_free, treaty_at.row_lock_query, treaty_at.shows_rival, treaty_at.has_rival,
    -- Reads that wait. They show a caller only the images of tables that it may read whole.
    treaty_at.before_read, treaty_at.after_read, treaty_at.reads_wait, treaty_at.await_fitting,
    treaty_at.await_commit, treaty_at.tables_of, treaty_at.contested, treaty_at.probe_sql,
    treaty_at.rival_images, treaty_at.former_images, treaty_at.former_rows_time,
    treaty_at.has_old_snapshot, treaty_at.may_match, treaty_at.widened_by, treaty_at.note_read,
    treaty_at.entry_of, treaty_at.compile_text, treaty_at.before_text, treaty_at.after_text,
    treaty_at.epoch, treaty_at.surroundings, treaty_at.compiled_probes_max, treaty_at.arguments_sql,
    treaty_at.before_statement, treaty_at.explain, treaty_at.parameter_types, treaty_at.prepare_text,
    treaty_at.explain_prepared, treaty_at.evaluate_arguments, treaty_at.signature_sql, treaty_at.prepared_types,
    treaty_at.prepare_anew, treaty_at.lift_constants, treaty_at.plan_query, treaty_at.exact_text,
    treaty_at.plan_of, treaty_at.plan_with_values, treaty_at.disguise_parameters, treaty_at.only_compares,
    treaty_at.finds_nothing, treaty_at.without_case, treaty_at.names_parent_table,
    treaty_at.find_fitting, treaty_at.await_found, treaty_at.check_read_time, treaty_at.await_whole,
    treaty_at.kept_branches, treaty_at.split_holder, treaty_at.may_be_half_done, treaty_at.half_done,
    treaty_at.half_done_anywhere, treaty_at.refuse_half_done, treaty_at.after_read_or_repeat,
    treaty_at.has_no_effect, treaty_at.await_undo, treaty_at.renew_since,
    treaty_at.after_error, treaty_at.fail_again, treaty_at.snapshot_at, treaty_at.sources_of,
    treaty_at.failed_routine_tables, treaty_at.add_to_error, treaty_at.unplanned_tables,
    treaty_at.refuse_hidden_cause, treaty_at.await_caught_error, treaty_at.lost_writes, treaty_at.await_lost_writes,
    treaty_at.scan_counts, treaty_at.scanned_since, treaty_at.await_failed_calls,
    treaty_at.may_have_changed, treaty_at.await_source, treaty_at.await_failed_uses, treaty_at.await_failed_plan,
    -- Gates. A term tells only a caller that may read the whole table about a value.
    treaty_at.gated_text, treaty_at.terms_sql, treaty_at.add_condition, treaty_at.quiet_target,
    treaty_at.without_strings, treaty_at.typed_name_pattern, treaty_at.write_pattern,
    treaty_at.has_meaning, treaty_at.has_meaning_now, treaty_at.planned_meaning, treaty_at.shut, treaty_at.was_shut,
    treaty_at.open_write, treaty_at.after_gate, treaty_at.count_written,
    treaty_at.key_is_clear, treaty_at.keys_are_clear, treaty_at.fields_are_clear, treaty_at.tags_are_clear,
    -- Routines. Their source is no secret in PostgreSQL.
    treaty_at.has_routines, treaty_at.may_have_uses, treaty_at.uses_of_plan, treaty_at.used_tables,
    treaty_at.routine_entry, treaty_at.note_uses, treaty_at.await_uses, treaty_at.settle_uses,
    treaty_at.settle_routines, treaty_at.refuse_caught_conflict, treaty_at.keep_advisory_locks,
    treaty_at.note_multi, treaty_at.tables_to_await, treaty_at.may_lack_key, treaty_at.query_runner_pattern,
    -- The extension does only what the functions above let the caller do.
    treaty_at.native, treaty_at.is_native, treaty_at.load_native, treaty_at.native_problem,
    treaty_at.is_hooked, treaty_at.decide_for_hook, treaty_at.keep_for_hook, treaty_at.search_for_row,
    treaty_at.await_locked_holders, treaty_at.keep_advisory_for_hook,
    -- Reports, which show no value of a row.
    treaty_at.state, treaty_at.settings, treaty_at.version, treaty_at.has_agent,
    treaty_at.holders, treaty_at.coverage, treaty_at.problems, treaty_at.agent_problems,
    treaty_at.wide_tables, treaty_at.resource_id, treaty_at.login_setting, treaty_at.old_sessions,
    treaty_at.missing_detector_grant, treaty_at.is_granted,
    -- What needs a declaration. These only list or refuse it.
    treaty_at.undeclared, treaty_at.refuse_notify, treaty_at.check_notify_for_hook,
    -- These compute a text from their argument.
    treaty_at.is_large, treaty_at.digest, treaty_at.abbreviate,
    -- Each of these reaches require_phase_two() before it does anything.
    treaty_at.release, treaty_at.release_many, treaty_at.undo, treaty_at.updates_of,
    treaty_at.overrule, treaty_at.witness, treaty_at.mark_hung, treaty_at.images, treaty_at.in_full,
    treaty_at.publish, treaty_at.pause, treaty_at.drain_blockers,
    treaty_at.wait_counts, treaty_at.row_waiters,
    treaty_at.joined_sessions, treaty_at.end_wait
  TO PUBLIC;

  FOR item IN
    SELECT * FROM (VALUES ('treaty_at_ddl', 'ddl_command_end', 'on_ddl'),
                          ('treaty_at_drop', 'sql_drop', 'on_drop'),
                          ('treaty_at_rewrite', 'table_rewrite', 'on_rewrite'),
                          ('treaty_at_schema', 'ddl_command_start', 'on_schema')
                  ) e (name, event, routine)
  LOOP
    IF NOT EXISTS (SELECT FROM pg_event_trigger WHERE evtname = item.name) THEN
      EXECUTE format('CREATE EVENT TRIGGER %s ON %s EXECUTE FUNCTION treaty_at.%s()',
                     item.name, item.event, item.routine);
    END IF;
    -- Only a superuser can be given an event trigger, so this one may be another role's.
    IF (SELECT evtenabled <> 'A' FROM pg_event_trigger WHERE evtname = item.name) THEN
      EXECUTE format('ALTER EVENT TRIGGER %s ENABLE ALWAYS', item.name);
    END IF;
  END LOOP;
  PERFORM treaty_at.configure(jsonb_build_object('format', '1.' || treaty_at.version()));
  PERFORM treaty_at.notice_routines(ARRAY(SELECT oid FROM pg_proc WHERE treaty_at.is_user_object(oid)));
  PERFORM treaty_at.make_room_for_tags();
  PERFORM treaty_at.test_install();
  PERFORM treaty_at.turn_truncation_off();
  -- Last, because in an upgrade they block DDL and the global transactions' writes until the commit.
  IF to_regclass('treaty_at.uncovered_listed_idx') IS NULL THEN
    CREATE INDEX uncovered_listed_idx ON treaty_at.uncovered (listed);
  END IF;
  PERFORM treaty_at.watch_restores();
  IF to_regclass('treaty_at.change_table_idx') IS NULL THEN -- see treaty_at.table_key()
    CREATE INDEX change_table_idx ON treaty_at.change ((rel::oid::bigint), (local_xact::text::bigint));
  END IF;
  PERFORM treaty_at.set_internal(was_internal);
END $$;

SELECT treaty_at.set_up();
SELECT treaty_at.set_internal(false); -- schema/tables.sql has set it
