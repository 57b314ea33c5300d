#include "rm-agent/at/postgres/audit.h"
#include "rm-agent/at/postgres/duplicate.h"
#include "rm-agent/at/postgres/one_trip.h"
#include "rm-agent/at/postgres/one_trip_sql.h"
#include "rm-agent/at/postgres/orphans.h"
#include "rm-agent/at/postgres/prepared.h"
#include "rm-agent/at/protect/protect.h"
#include "rm-agent/at/read/read_keys.h"

static void note_if_idle(struct treaty_at *at)
{
	if (db_state(at->db) == DB_IDLE && !local_is_open(at))
		wait_keys_note_no_snapshot(at);
}

static void note_event(struct treaty_at *at, enum backend_note note)
{
	if (note == NOTE_BEGINNING)
		note_if_idle(at);
	wait_keys_note(at, note);
	audit_note(at, note);
}

static void note_passed(struct treaty_at *at, struct bytes sql)
{
	(void)sql;
	note_if_idle(at);
}

/* The server is asked for its settings only before a write. A query here would take
 * the transaction's snapshot, after which SET TRANSACTION fails. */
static int refresh_session(struct treaty_at *at, struct bytes sql)
{
	bool *const backslashes = &at->scripts.options.backslash_strings;

	(void)sql;
	note_if_idle(at);
	if (!at_needs_refresh(at))
		return OK;
	at_forget(at, at->stale || *backslashes ==
					   db_facts(at->db).standard_strings);
	at->targets.unverified = true;
	*backslashes = !db_facts(at->db).standard_strings;
	return OK;
}

static enum backend_watch watches(const struct treaty_at *at)
{
	return audit_of(at)->started ? WATCH_END : WATCH_NOTHING;
}

static void note_bypass(struct treaty_at *at, unsigned effects)
{
	if (effects & (BYPASS_RUNS_CODE | BYPASS_ALTERS))
		written_of(at)->complete = false;
}

static int note_outside(struct treaty_at *at, const struct sql_script *script,
			struct treaty_tx *tx)
{
	if (tx)
		return OK;
	if (written_of(at)->complete)
		note_bypass(at, bypass_classify(at->dialect, script->text));
	return audit_leave(at, script);
}

static int admit_text(struct treaty_at *at, const struct sql_script *script,
		      struct treaty_tx *tx)
{
	(void)tx;
	return wait_keys_admit(at, script);
}

/* A failed transaction, or one in the middle of a COPY, cannot tell its level. */
static int keeps_snapshot(struct work *w, bool *keeps)
{
	const struct db_stmt stmt = { .sql = BYTES(
					      "SHOW transaction_isolation") };
	struct db_result r;
	int rc;

	*keeps = local_is_open(w->at);
	if (!*keeps || db_state(w->at->db) != DB_IN_TX)
		return OK;
	rc = db_exec(w->at->db, &stmt, &w->at->call_arena, &r);
	*keeps = rc != OK ||
		 !bytes_has_prefix(db_value(&r, 0, 0).data, BYTES("read "));
	return at_db_code(w->at, rc, "reading the isolation level");
}

static int run_unchanged(struct work *w)
{
	if (w->tx && audit_covers(w->at, w->script))
		return audit_run_read(w->at, w->run, w->script);
	return at_run_plain(w->at, w->run, "running the statement");
}

static int run_as_is(struct work *w)
{
	return w->at->names_keys ? wait_keys_read(w, run_unchanged)
				 : run_unchanged(w);
}

static int run_audited_lock(struct work *w)
{
	struct audit *a = audit_of(w->at);
	const bool locks = w->st->n_locks > 0;
	int rc = w->tx && local_is_open(w->at) ? audit_start(w->at) : OK;

	if (rc == OK)
		rc = protect_read(w);
	/* The planner may drop a subquery together with its locking clause. */
	a->commands += rc == OK && a->started && locks;
	return rc;
}

static int run_locking_read(struct work *w)
{
	return w->at->names_keys ? wait_keys_read(w, run_audited_lock)
				 : run_audited_lock(w);
}

static int check_rows_read(struct work *w, uint64_t began_us,
			   struct agent_conflict *conflict)
{
	const int rc = duplicate_check(w, began_us, conflict);

	return rc == OK ? wait_keys_check_write(w, began_us, conflict) : rc;
}

static bool executes(const struct at_run *run, const struct sql_statement *st)
{
	return st->kind == SQL_CALL && st->prepared.text.len && !run->n_params;
}

static int note_target(struct work *w, struct server_counts *before)
{
	(void)before;
	if (w->tx && work_writes(w))
		audit_note_target(w);
	return OK;
}

static int confirm_write(struct work *w, size_t first, int rc)
{
	return audit_note_write(w, first,
				rc == OK ? orphans_check(w, first) : rc);
}

static int prepare_run(struct work *w, struct bytes *text)
{
	/* The application's prepared statement may have frozen another 'today' than
	 * the image query sees. PostgreSQL, too, parses it again whenever it likes. */
	if (text->len == 0 && w->script->unstable && w->run->keep &&
	    !w->run->shape.in_with)
		*text = sql_text(w->script, w->st->span);
	return audit_start_work(w);
}

/* A string that the type rejects would fail with another error than the literal. */
static bool lifts_string(const struct column *c, struct bytes text)
{
	return one_trip_is_exact(c, text, BYTES("")) && c->class != VALUE_INT;
}

const struct backend postgres_backend = {
	.state_size = sizeof(struct postgres_state),
	.refresh = refresh_session,
	.note = note_event,
	.watches = watches,
	.passed_by = note_passed,
	.note_bypass = note_bypass,
	.before_calls = note_outside,
	.after_calls = admit_text,
	.run_as_is = run_as_is,
	.run_locking_read = run_locking_read,
	.executes = executes,
	.execute = prepared_run,
	.write_in_one_trip = one_trip_write,
	.after_write = confirm_write,
	.before_statement = note_target,
	.check_named_keys = check_rows_read,
	.collect_reads = read_keys_collect,
	.keeps_snapshot = keeps_snapshot,
	.before_run = prepare_run,
	.before_locking = audit_start_work,
	.line_up = audit_line_up,
	.collect = audit_collect,
	.lifts_string = lifts_string,
	.before_commit = audit_before_commit,
	.explain_commit = audit_refusal,
};
