#include "rm-agent/at/dispatch/control.h"

#include "base/os/clock.h"
#include "rm-agent/at/capture/statement.h"
#include "rm-agent/at/dispatch/engine.h"

bool control_has_failed(struct treaty_at *at)
{
	if (local_is_failed(at))
		return db_state(at->db) != DB_IDLE;
	return !at->server->error_fails_transaction &&
	       db_state(at->db) == DB_FAILED;
}

/* The undo record says once for all its rows whether constraints were checked,
 * and the undo does as the branch did. */
int control_check_setting(struct treaty_at *at, const struct sql_statement *st)
{
	struct local *l = &at->local;

	if ((!st->changes_checks && !st->txn.together) || !l->images)
		return OK;
	if (l->record.n_items == 0 && l->n_kept == 0) {
		local_leave(at); /* begins anew with the next write */
		return OK;
	}
	if (l->record.n_items == 0)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: this SET would lose the locks that the local transaction keeps until the decision; send it before the locking read, or after COMMIT");
	return at_fail(
		at, E_UNSUPPORTED,
		st->txn.together
			? "refused: autocommit is set together with other variables after the local transaction changed rows; set it alone"
			: "refused: constraint checking cannot change after the local transaction changed rows; set it before the first write, or after COMMIT");
}

static int txn_begin(struct treaty_at *at, struct at_run *run)
{
	int rc;

	if (local_is_open(at) && at->local.images && at->server->begin_commits)
		return at_fail(at, E_STATE,
			       "a local transaction is open, BEGIN would "
			       "commit it; commit it first");
	rc = at_run_plain(at, run, "beginning");
	if (rc != OK)
		return rc;
	local_move(at, LOCAL_EV_BEGIN);
	BACKEND_DO(at, begun, at, run->sql);
	return OK;
}

/* Refused because of what happened before. */
static int fail_aborted(struct treaty_at *at, const char *message)
{
	int rc = at_fail(at, E_STATE, "%s", message);

	at->error.class = DB_ABORTED;
	return rc;
}

static int txn_commit(struct treaty_at *at, struct at_run *run)
{
	struct agent_conflict c = { 0 };
	int rc;

	if (!local_is_failed(at) && db_state(at->db) != DB_FAILED) {
		const bool was_guarded = at->local.capture.was_guarded;
		const uint64_t sent_us = clock_us();

		if (at->local.capture.has_joined)
			return capture_commit(at, run);
		rc = local_finish(at, EXPLICIT_WAIT_MS, run, &c);
		return was_guarded ? capture_after_guarded_commit(at, run,
								  sent_us, rc)
				   : rc;
	}
	if (!local_is_failed(at) && run && run->shape.says_rollback) {
		rc = at_run_plain(at, run, "committing");
		local_reset(at);
		return rc;
	}
	local_abandon(at);
	return fail_aborted(
		at,
		"a statement of the local transaction failed; it is rolled back, not committed");
}

/* On SQLite, an interrupted ROLLBACK leaves the transaction open. */
static void reset_after_rollback(struct treaty_at *at)
{
	if (at->server->interrupt_is_unclear && db_state(at->db) == DB_IN_TX)
		local_abandon(at);
	else
		local_reset(at);
}

/* The application's own words, so that it hears what the database says of them;
 * then the layer below is told, which knows more of a failed transaction than
 * the client library. */
static int txn_rollback(struct treaty_at *at, struct at_run *run)
{
	int rc;

	run->request.even_failed = true;
	local_expect_rollback(at);
	rc = at_run_plain(at, run, "rolling back");
	if (db_state(at->db) == DB_FAILED && db_rollback(at->db) == OK &&
	    !run->result.native)
		rc = OK;
	if (at->local.seal)
		local_unseal(at);
	/* The server rejected it: the changes must not outlive their images. */
	if (rc != OK && at->dialect == DIALECT_MYSQL &&
	    db_state(at->db) == DB_IN_TX &&
	    (at->local.images || local_is_failed(at)))
		local_fail(at);
	else
		reset_after_rollback(at);
	return rc;
}

/* SQLite may report an interrupt for a statement that took effect, so the savepoints are
 * then unknown, and only a full rollback is safe. */
static int run_savepoint(struct treaty_at *at, struct at_run *run,
			 const char *what)
{
	int rc = at_run_plain(at, run, what);

	if (rc != OK && at->server->interrupt_is_unclear &&
	    db_error(at->db)->class == DB_CANCELLED &&
	    db_state(at->db) == DB_IN_TX)
		local_move(at, LOCAL_EV_REPLACE);
	return rc;
}

static int txn_savepoint(struct treaty_at *at, struct at_run *run,
			 const struct sql_txn *txn)
{
	struct bytes name = txn->savepoint.text;
	int rc;

	if (txn->sort == SQL_TXN_SAVEPOINT) {
		rc = local_savepoint(at, name);
		if (rc != OK)
			return rc;
		rc = run_savepoint(at, run, "setting a savepoint");
		if (rc != OK)
			local_released(at, name);
		else /* SQLite begins by it */
			local_move(at, LOCAL_EV_BEGIN);
		return rc;
	}
	rc = local_resolve_savepoint(at, &name);
	if (rc != OK)
		return rc;
	run->request.even_failed = txn->sort == SQL_TXN_ROLLBACK_TO;
	BACKEND_DO(at, note, at, NOTE_REWINDING);
	rc = run_savepoint(at, run, "going back to a savepoint");
	if (rc == OK && txn->sort == SQL_TXN_ROLLBACK_TO)
		local_rolled_back_to(at, name);
	if (rc == OK && txn->sort == SQL_TXN_RELEASE)
		local_released(at, name);
	return rc;
}

/* SQLite: releasing the outermost savepoint is a commit. A RELEASE that may be one runs
 * with the undo rows. */
static int txn_release(struct treaty_at *at, struct at_run *run,
		       const struct sql_txn *txn)
{
	struct agent_conflict c = { 0 };
	int rc;

	if (!local_release_may_commit(at, txn->savepoint.text))
		return txn_savepoint(at, run, txn);
	rc = local_finish(at, EXPLICIT_WAIT_MS, run, &c);
	if (rc == OK)
		local_released(at, txn->savepoint.text);
	return rc;
}

static int read_default_autocommit(struct treaty_at *at, bool *on)
{
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT 1 FROM DUAL WHERE @@global.autocommit LIMIT 1")
	};
	struct db_result r;
	int rc = db_exec(at->db, &stmt, &at->local.arena, &r);

	if (rc != OK)
		return at_fail_db(at, rc, "reading the default of autocommit");
	*on = r.n_rows > 0;
	return OK;
}

static int set_autocommit(struct treaty_at *at, struct at_run *run,
			  const struct sql_statement *st)
{
	struct agent_conflict c = { 0 };
	int rc = control_check_setting(at, st);
	/* The server commits only if the setting changes. */
	bool commits = st->txn.autocommit && at->local.images &&
		       !db_autocommit(at->db);

	if (rc == OK && commits && st->txn.to_default)
		rc = read_default_autocommit(at, &commits);
	if (rc != OK)
		return rc;
	at->stale |= st->txn.together;
	if (commits)
		return local_finish(at, EXPLICIT_WAIT_MS, run, &c);
	return at_run_plain(at, run, "setting autocommit");
}

int control_run(struct treaty_at *at, struct at_run *run,
		const struct sql_statement *st)
{
	switch (st->txn.sort) {
	case SQL_TXN_BEGIN:
		return txn_begin(at, run);
	case SQL_TXN_COMMIT:
		return txn_commit(at, run);
	case SQL_TXN_ROLLBACK:
		return txn_rollback(at, run);
	case SQL_TXN_SAVEPOINT:
		if (!local_is_open(at) && at->server->savepoint_begins)
			local_begin_by_savepoint(at);
		return txn_savepoint(at, run, &st->txn);
	case SQL_TXN_ROLLBACK_TO:
		return txn_savepoint(at, run, &st->txn);
	case SQL_TXN_RELEASE:
		return txn_release(at, run, &st->txn);
	case SQL_TXN_AUTOCOMMIT:
		return set_autocommit(at, run, st);
	case SQL_TXN_SET:
	case SQL_TXN_SET_LATER:
		return at_run_plain(at, run, "setting the transaction");
	default:
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: two-phase commit by hand inside of a global transaction; use XA mode");
	}
}

/* A statement in a transaction that can only be rolled back, wholly or, if the
 * database still has it, to a savepoint. */
int control_after_failure(struct treaty_at *at, struct at_run *run,
			  const struct sql_statement *st)
{
	enum sql_txn_sort sort =
		st->kind == SQL_TXN ? st->txn.sort : SQL_TXN_NONE;
	/* The database still has the application's transaction. */
	const bool stand_in = at->local.state == LOCAL_STAND_IN;
	bool there = !stand_in && (at->server->error_fails_transaction ||
				   db_state(at->db) == DB_IN_TX);
	int rc;

	if (sort == SQL_TXN_ROLLBACK || sort == SQL_TXN_COMMIT)
		return control_run(at, run, st);
	if (sort == SQL_TXN_ROLLBACK_TO && there) {
		rc = control_run(at, run, st);
		if (rc == OK)
			local_recover(at);
		return rc;
	}
	/* What the database has rolled back is over with the next BEGIN. */
	if (sort == SQL_TXN_BEGIN && !there && !stand_in &&
	    db_rollback(at->db) == OK) {
		local_reset(at);
		return control_run(at, run, st);
	}
	rc = fail_aborted(
		at,
		"refused: an earlier statement of the local transaction failed and left it unable to go on; roll it back");
	if (at->server->error_fails_transaction) /* as the server would say */
		memcpy(at->error.sqlstate, "25P02", 6);
	return rc;
}

/* ---- without SQL ---- */

int at_commit(struct treaty_at *at)
{
	int rc;

	at_error_clear(at);
	rc = local_sync(at);
	if (rc != OK)
		return rc;
	if (!local_is_open(at))
		return at_fail(at, E_STATE, "no local transaction is open");
	if (db_state(at->db) == DB_IDLE) { /* autocommit is off */
		local_reset(at);
		return OK;
	}
	BACKEND_DO(at, note, at, NOTE_COMMITTING);
	return txn_commit(at, NULL);
}

int at_rollback(struct treaty_at *at)
{
	int rc;

	at_error_clear(at);
	rc = db_rollback(at->db);
	reset_after_rollback(at);
	return rc == OK ? OK : at_fail_db(at, rc, "rolling back");
}

int at_end_batch(struct treaty_at *at)
{
	if (!local_is_batch(at))
		return OK;
	if (db_state(at->db) != DB_FAILED)
		return at_commit(at);
	local_abandon(at);
	return OK;
}
