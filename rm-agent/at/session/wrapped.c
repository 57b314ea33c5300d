#include "rm-agent/at/session/wrapped.h"

#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/text/glance.h"

#include <sqlite3.h>

int at_attach(struct treaty_at *at)
{
	const struct identity_options any = { .owner = at->link.ctx,
					      .mode = MODE_AT };
	struct bytes native;
	void *served;
	int rc;

	/* A local transaction is one branch, so it keeps its resource. */
	if (!at->proxy || (at->resource && at->local.images))
		return OK;
	if (at->resource && !at->database_changed &&
	    identity_is_holder(at_resource_identity(at->resource)))
		return OK;
	rc = identity_find(&any, at->db, &served);
	if (rc == OK && !served)
		rc = db_identity(at->db, &at->call_arena, &native);
	if (rc != OK)
		return at_fail_db(at, rc, "asking which database it is");
	if (!served)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: this connection is to %.*s, for which the proxy cannot undo writes; connect to one of the proxy's databases, or add this one with --database",
			SPAN(native));
	at_resource_hold(served);
	watched_session_move(&at->activity.watched, NULL);
	at_resource_release(at->resource);
	at->resource = served;
	activity_note(at, SESSION_RUNNING);
	at->targets.shared = at_resource_catalog(served);
	at->database_changed = false;
	return OK;
}

int at_check_fork(struct treaty_at *at)
{
	if (at->link.check_fork && at->link.check_fork(at->link.ctx) != OK)
		return at_fail_agent(at, E_STATE);
	return OK;
}

/* SQLite checks them only where a program turns that on; it cannot
 * change inside of a transaction. */
bool at_checks_foreign_keys(const struct treaty_at *at)
{
	int on = 1;

	if (db_sqlite(at->db))
		(void)sqlite3_db_config(db_sqlite(at->db),
					SQLITE_DBCONFIG_ENABLE_FKEY, -1, &on);
	return on && !at->unchecked;
}

bool at_capture_has_switched(struct treaty_at *at)
{
	return at->dialect == DIALECT_POSTGRES && at->resource &&
	       at->error.class == DB_SERIALIZATION && capture_was_seen() &&
	       at->link.current(at->link.ctx) &&
	       at->captured !=
		       capture_is_in_use(
			       capture_state_of(at->resource, true).mode);
}

int at_run_plain(struct treaty_at *at, struct at_run *run, const char *what)
{
	struct at_done done = { 0 };
	struct arena arena;
	int rc;

	arena_init(&arena, at->mem, 0);
	run->request.plain = true;
	rc = run->run(run, BYTES(""), false, &arena, &done);
	arena_fini(&arena);
	if (rc != OK && !run->result.native)
		return at_fail_db(at, rc, what);
	return rc;
}

int at_last_insert_id(struct treaty_at *at, uint64_t *id)
{
	const struct db_stmt ask = {
		.sql = BYTES("SELECT LAST_INSERT_ID()" MY_ALL_ROWS)
	};
	struct db_result r;
	const int rc = db_exec(at->db, &ask, &at->call_arena, &r);

	*id = rc == OK ? value_number(db_value(&r, 0, 0)) : 0;
	return at_db_code(at, rc, "reading the insert id");
}

int at_savepoint(struct treaty_at *at, const char *name)
{
	return at_db_code(at, db_savepoint(at->db, name),
			  "setting a savepoint");
}

int at_release(struct treaty_at *at, const char *name)
{
	return at_db_code(at, db_release(at->db, name),
			  "releasing a savepoint");
}

/* ---- what the engine has cached ---- */

void at_note_bypass(struct treaty_at *at, unsigned effects)
{
	struct local *l = &at->local;
	const bool in_tx = effects & BYPASS_IN_TX;

	if (effects & BYPASS_RUNS) { /* it may end the transaction */
		effects |= l->revocable;
		local_end_waiver(at);
	}
	BACKEND_DO(at, note_bypass, at, effects);
	at->stale |= (effects & BYPASS_ALTERS) != 0;
	at->unsettled |= (effects & BYPASS_SETS) != 0;
	if (in_tx && at->server->settings_roll_back)
		l->revocable |= effects & (BYPASS_SETS | BYPASS_ALTERS);
	at->read_committed |= (effects & BYPASS_LOWERS_ISOLATION) != 0;
	at->unseen_prepares += (effects & BYPASS_PREPARES) != 0;
	if (in_tx && (effects & BYPASS_WRITES))
		local_note_write(at);
	local_bypass_savepoints(at, effects);
}

bool at_needs_refresh(const struct treaty_at *at)
{
	return (at->stale || at->unsettled) && db_state(at->db) != DB_FAILED;
}

void at_forget(struct treaty_at *at, bool tables)
{
	if (tables) {
		scripts_clear(&at->scripts);
		targets_clear(&at->targets);
	}
	trust_forget_functions(&at->trust);
	db_forget_kept(at->db);
	at->stale_plans |= at->stale && db_has_kept(at->db);
	at->stale = at->unsettled = false;
}

/* PostgreSQL does not replan a prepared statement when a new temporary table hides one
 * of its tables. The settings list the session's schemas. */
static int discard_stale_plans(struct treaty_at *at)
{
	int rc = OK;

	if (glance_contains(buf_bytes(&at->targets.settings), "pg_temp"))
		rc = db_command(at->db, "DISCARD PLANS");
	at->stale_plans = at->targets.unverified = rc != OK;
	return rc;
}

int at_verify_settings(struct treaty_at *at, bool *same)
{
	int rc = targets_verify(&at->targets, at->db, same);

	if (rc == OK && at->stale_plans)
		rc = discard_stale_plans(at);
	return at_db_code(at, rc, "reading the session's settings");
}
