#include "rm-agent/at/protect/outside.h"

#include "base/bytes.h"
#include "base/os/clock.h"
#include "rm-agent/at/protect/protect.h"
#include "rm-agent/at/read/lock_rows.h"
#include "rm-agent/at/read/wait_keys.h"
#include "rm-agent/at/session/home.h"
#include "rm-agent/at/session/kept_locks.h"
#include "rm-agent/at/session/outside_save.h"
#include "rm-agent/at/session/wait.h"
#include "rm-agent/at/text/glance.h"
#include "rm-agent/at/text/intent.h"
#include "rm-agent/at/write/selection.h"

#define SAVEPOINT "treaty_outside"

#define BACKOFF_MS 10

/* MariaDB's SET STATEMENT ... FOR runs any statement. */
static bool is_set_statement(struct bytes text)
{
	static const char *const set[] = { "SET", NULL };
	static const char *const statement[] = { "STATEMENT", NULL };

	return glance_starts(text, set) &&
	       glance_starts(glance_skip(DIALECT_MYSQL, bytes_from(text, 3)),
			     statement);
}

bool outside_writes_or_locks(enum dialect dialect, struct bytes sql)
{
	if (intent_of(dialect, sql, INTENT_WRITES))
		return true;
	if (dialect == DIALECT_SQLITE)
		return false;
	if (intent_of(dialect, sql, INTENT_RUNS_CODE))
		return true;
	return (glance_row_locks(sql) != ROW_LOCKS_NONE ||
		(dialect == DIALECT_MYSQL &&
		 glance_mentions(sql, BYTES("SHARE")) &&
		 glance_mentions(sql, BYTES("LOCK")))) &&
	       intent_of(dialect, sql, INTENT_READS);
}

static int classify_statement(struct treaty_at *at,
			      const struct sql_script *script,
			      const struct sql_statement *st,
			      enum outside_check *out)
{
	static const char *const lock[] = { "LOCK", NULL };
	const bool mysql = at->dialect == DIALECT_MYSQL;
	const enum outside_check unknown =
		at->is_lenient ? OUTSIDE_BEFORE : OUTSIDE_DATABASE;
	int rc;

	*out = OUTSIDE_NONE;
	switch (st->kind) {
	case SQL_LOCK_TABLES:
		if (mysql && !at->is_lenient &&
		    glance_starts(sql_text(script, st->span), lock))
			return at_fail(
				at, E_UNSUPPORTED,
				"refused: a strict proxy runs each write in a transaction, which would release the locks of LOCK TABLES; use SELECT ... FOR UPDATE, or connect to the server directly");
		return OK;
	case SQL_DDL:
	case SQL_ADMIN:
	case SQL_TXN:
		return OK;
	default:
		break;
	}
	if (st->verdict == SQL_REFUSE) {
		if (st->kind == SQL_BULK || (mysql && st->kind == SQL_TRUNCATE))
			*out = OUTSIDE_BEFORE;
		else if (st->kind != SQL_SESSION ||
			 (mysql &&
			  is_set_statement(sql_text(script, st->span))))
			*out = unknown;
		return OK;
	}
	rc = trust_check_calls(at, st);
	if (rc == E_UNSUPPORTED) {
		at_error_clear(at);
		*out = unknown;
		return OK;
	}
	if (st->verdict == SQL_PROTECT)
		*out = OUTSIDE_ROWS;
	return rc;
}

int outside_classify(struct treaty_at *at, const struct sql_script *script,
		     const struct sql_statement *st, enum outside_check *out)
{
	int rc = classify_statement(at, script, st, out);

	if (rc != OK || !at->is_lenient || *out == OUTSIDE_NONE)
		return rc;
	rc = at_attach(at);
	if (rc != E_UNSUPPORTED)
		return rc;
	at_error_clear(at); /* the proxy does not serve this database */
	*out = OUTSIDE_NONE;
	return OK;
}

/* ---- waiting ---- */

static struct at_wait wait_from_now(struct treaty_at *at)
{
	return (struct at_wait){ .at = at,
				 .tx = at->nobody,
				 .began_ms = clock_ms() };
}

static uint64_t wait_left_ms(const struct at_wait *wait, uint64_t max_ms)
{
	const uint64_t limit_ms = wait->at->opt.lock_wait_ms;
	const uint64_t left_ms =
		wait->waited_ms < limit_ms ? limit_ms - wait->waited_ms : 0;

	return left_ms < max_ms ? left_ms : max_ms;
}

/* OK only if the keys in at->local.keys have been free. */
static int await_with_rows(struct at_wait *wait, uint64_t max_ms,
			   struct agent_conflict *c)
{
	const struct local *l = &wait->at->local;
	const uint64_t until_ms =
		clock_ms() + wait_left_ms(wait, max_ms < LAST_HOLDING_MS
							? max_ms
							: LAST_HOLDING_MS);
	int rc = at_wait_for_keys(wait, wait_left_ms(wait, max_ms), 0, c);

	for (uint64_t now_ms; rc == OK && !wait->granted &&
			      (now_ms = clock_ms()) < until_ms &&
			      kept_locks_only_block(wait->at, wait->tx, l->keys,
						    l->n_keys, l->n_shared);)
		rc = at_wait_for_keys(wait, until_ms - now_ms,
				      KEPT_LOCKS_POLL_MS, c);
	return rc == OK && !wait->granted
		       ? at_fail_conflict(wait->at, E_CONFLICT, c)
		       : rc;
}

/* It outlasts an undo, with which another attempt could deadlock in InnoDB. */
static int await_without_rows(struct at_wait *wait, struct agent_conflict *c)
{
	int rc;

	do
		rc = at_wait_for_keys(wait, wait_left_ms(wait, UINT64_MAX),
				      BACKOFF_MS, c);
	while (rc == OK && !wait->granted);
	return rc;
}

/* After a conflict, the transaction must not keep rows that the holder's undo needs. */
static int end_conflict(const struct at_wait *wait, int rc)
{
	struct treaty_at *at = wait->at;

	if (rc == E_AGAIN)
		at->error.shown.code = rc = E_CONFLICT;
	if (local_is_open(at) && (at->error.holder[0] || rc == E_CONFLICT) &&
	    !wait->interrupted)
		local_fail(at);
	return rc;
}

static int check_database(struct treaty_at *at, struct agent_conflict *c)
{
	int rc = local_keep_whole_key(at);

	if (rc != OK)
		return rc;
	rc = at_check_keys(at, at->nobody,
			   at->is_lenient ? OWN_LOCKS_PASS : OWN_LOCKS_BLOCK,
			   at->local.keys, 1, 0, 0, c);
	if (rc == E_VERSION)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: the proxy cannot tell which rows this statement changes, and Seata's server cannot check a whole database for global locks; use treatyd, or connect to the database directly");
	return rc == OK ? OK : at_fail_conflict(at, rc, c);
}

int outside_await_database(struct treaty_at *at)
{
	struct at_wait wait = wait_from_now(at);
	struct agent_conflict c = { 0 };
	int rc = at_attach(at);

	if (rc == OK)
		rc = home_enter(at, at->outside);
	if (rc == OK)
		rc = check_database(at, &c);
	if (rc == OK || !c.holder[0])
		return rc;
	/* An attempt may have left row locks behind; the barrier has none that matter. */
	if (at_holds_other_locks(at) ||
	    (local_is_open(at) && at->outside_has_locks && !at->behind_barrier))
		rc = await_with_rows(&wait, at_holding_limit_ms(at), &c);
	else
		rc = await_without_rows(&wait, &c);
	if (rc == OK)
		rc = outside_save_check(at);
	if (rc != OK)
		return end_conflict(&wait, rc);
	at_error_clear(at);
	return OK;
}

/* ---- one attempt, in a transaction or savepoint of its own ---- */

static int begin_attempt(struct work *w)
{
	struct treaty_at *at = w->at;
	int rc = local_is_open(at) ? db_savepoint(at->db, SAVEPOINT) : OK;

	at_error_clear(at);
	if (!local_is_open(at))
		local_move(at, LOCAL_EV_DEFER);
	BACKEND_DO(at, note, at, NOTE_OUTSIDE);
	return at_db_code(at, rc, "setting a savepoint");
}

static int keep_attempt(struct work *w)
{
	struct treaty_at *at = w->at;
	int rc;

	at_error_clear(at);
	local_drop_images(at);
	if (local_is_open(at)) {
		local_note_write(at);
		rc = db_release(at->db, SAVEPOINT);
		if (rc != OK)
			rc = at_fail_db(at, rc, "releasing a savepoint");
	} else {
		rc = at_finish_own(at);
	}
	if (rc != OK)
		w->run->drop(w->run);
	return rc;
}

/* False if the transaction has ended or failed, so that no attempt can follow. */
static bool undo_attempt(struct work *w)
{
	struct treaty_at *at = w->at;

	if (w->ran && !w->run->result.native)
		w->run->drop(w->run);
	local_drop_images(at);
	if (!local_is_open(at)) {
		local_abandon(at);
		return true;
	}
	/* The server has dealt with its own error, and MySQL with a deadlock. */
	if (w->run->result.native ||
	    (at->dialect == DIALECT_MYSQL && db_state(at->db) == DB_FAILED))
		return false;
	if (db_rollback_to(at->db, SAVEPOINT) == OK &&
	    db_release(at->db, SAVEPOINT) == OK)
		return true;
	local_fail(at);
	return false;
}

/* ---- writes ---- */

/* A MySQL procedure may end the transaction. That destroys all savepoints. */
static int run_and_notice_end(struct work *w, bool *ended)
{
	struct treaty_at *at = w->at;
	const bool may_end =
		at->dialect == DIALECT_MYSQL &&
		(w->st->kind == SQL_CALL || w->st->kind == SQL_SESSION ||
		 w->st->kind == SQL_UNKNOWN);
	int rc = local_begun(at);

	if (rc == OK && may_end)
		rc = at_savepoint(at, "treaty_call");
	if (rc == OK)
		rc = work_run(w, BYTES(""), false);
	*ended = rc == OK && may_end &&
		 (db_state(at->db) == DB_IDLE ||
		  db_release(at->db, "treaty_call") != OK) &&
		 db_state(at->db) != DB_GONE;
	return rc;
}

/* The statement runs only once, because a rollback may not undo all its effects. */
static int write_unknown_rows(struct work w)
{
	struct treaty_at *at = w.at;
	struct at_wait wait = wait_from_now(at);
	struct agent_conflict c = { 0 };
	bool ended;
	int rc = outside_await_database(at);

	if (rc == OK)
		rc = begin_attempt(&w);
	if (rc != OK)
		return rc;
	rc = run_and_notice_end(&w, &ended);
	if (ended) {
		local_drop_images(at);
		local_note_write(at);
		return OK;
	}
	if (rc == OK)
		rc = check_database(at, &c);
	if (rc != OK && c.holder[0])
		rc = await_with_rows(&wait, at_holding_limit_ms(at), &c);
	if (rc == OK)
		rc = outside_save_check(at);
	if (rc == OK)
		return keep_attempt(&w);
	(void)undo_attempt(&w);
	return end_conflict(&wait, rc);
}

bool outside_is_beyond_engine(const struct treaty_at *at, int rc)
{
	/* The table is missing, as the server has said. */
	if (strcmp(at->error.sqlstate, "42P01") == 0 ||
	    strcmp(at->error.sqlstate, "42S02") == 0)
		return false;
	return rc == E_UNSUPPORTED || rc == E_LIMIT || rc == E_INVALID ||
	       at->error.class == DB_PERMISSION;
}

/* The check stops at the first held key, so it is repeated after each wait. */
static int await_subqueries(const struct work *w, struct at_wait *wait,
			    uint64_t max_ms, struct agent_conflict *c)
{
	int rc = OK;

	while (rc == OK && protect_has_locking_subquery(w)) {
		c->holder[0] = '\0';
		rc = lock_rows_check_subqueries(w, c);
		if (rc == OK || !c->holder[0])
			break;
		rc = await_with_rows(wait, max_ms, c);
	}
	return rc;
}

/* Runs the write, and waits for global locks while it holds its row locks. */
static int try_known_rows(struct work *w, struct at_wait *wait, uint64_t max_ms,
			  struct agent_conflict *c)
{
	int rc = await_subqueries(w, wait, max_ms, c);
	const uint64_t began_us = clock_us();

	if (rc != OK)
		return rc;
	w->holding_ms = (uint32_t)max_ms;
	rc = protect_try_write(w);
	if (rc != OK)
		return c->holder[0] ? rc
				    : protect_check_outside(w, rc, began_us,
							    wait, c);
	rc = await_subqueries(w, wait, max_ms, c);
	if (rc != OK)
		return rc;
	rc = local_check(w->at, w->tx, c);
	if (rc != OK && c->holder[0])
		rc = await_with_rows(wait, max_ms, c);
	return rc == OK ? protect_check_outside(w, rc, began_us, wait, c) : rc;
}

static int write_known_rows(const struct work *fresh)
{
	struct treaty_at *at = fresh->at;
	struct at_wait wait = wait_from_now(at);
	const bool once = selection_runs_once(fresh);
	const bool last =
		once || at_holds_other_locks(at) || at_keeps_own_locks(at);
	bool locks_gaps = false;

	for (uint32_t retries = 0;;) {
		struct agent_conflict c = { 0 };
		struct work w = *fresh;
		int rc = home_enter(at, w.tx);

		if (rc == OK)
			rc = begin_attempt(&w);
		if (rc != OK)
			return rc;
		w.locks_gaps = locks_gaps;
		rc = try_known_rows(&w, &wait,
				    last ? at_holding_limit_ms(at)
					 : OUTSIDE_HOLDING_MS,
				    &c);
		if (rc == OK)
			return keep_attempt(&w);
		/* A stale description has voided the attempt, and the server's error with it. */
		if (rc == E_AGAIN && !w.ran)
			w.run->result.native = false;
		if (!undo_attempt(&w) || w.run->result.native ||
		    wait.interrupted)
			return rc;
		if (c.holder[0] && !last) {
			rc = await_without_rows(&wait, &c);
			if (rc == OK)
				continue;
		}
		if (c.holder[0] || (once && w.ran))
			return end_conflict(&wait, rc);
		if (outside_is_beyond_engine(at, rc))
			return write_unknown_rows(*fresh);
		if (w.locks_gaps != locks_gaps)
			locks_gaps = true;
		else if (rc != E_AGAIN || retries++ >= at->opt.retries)
			return end_conflict(&wait, rc);
	}
}

/* If the engine cannot tell which rows a locking read returns, the read waits for all
 * locks: the application may write back a value that a rollback is about to undo. */
static int lock_known_rows(const struct work *fresh)
{
	struct treaty_at *at = fresh->at;
	struct work w = *fresh;
	int rc;

	BACKEND_DO(at, note, at, NOTE_OUTSIDE);
	rc = at->names_keys ? wait_keys_read(&w, protect_read)
			    : protect_read(&w);
	if ((rc == E_UNSUPPORTED || rc == E_LIMIT) && !w.run->result.native &&
	    db_state(at->db) != DB_FAILED) {
		const bool unknown_rows = outside_is_beyond_engine(at, rc);

		w = *fresh;
		at_error_clear(at);
		if (unknown_rows) {
			local_drop_images(at);
			return write_unknown_rows(w);
		}
		w.tx = NULL;
		rc = work_run(&w, BYTES(""), false);
	}
	local_drop_images(at);
	return rc;
}

int outside_run(struct treaty_at *at, struct at_run *run,
		const struct sql_script *script, enum outside_check check)
{
	const struct work w = { .at = at,
				.tx = at->outside,
				.script = script,
				.st = script->statements,
				.run = run,
				.arena = &at->local.arena };
	int rc = at_attach(at);

	if (rc != OK)
		return rc;
	if (check == OUTSIDE_DATABASE || run->elsewhere)
		return write_unknown_rows(w);
	rc = wait_keys_before_locking(&w);
	if (rc != OK)
		return rc;
	return w.st->kind == SQL_SELECT_LOCK ? lock_known_rows(&w)
					     : write_known_rows(&w);
}
