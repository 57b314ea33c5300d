#include "rm-agent/at/protect/protect.h"

#include "base/os/clock.h"
#include "rm-agent/at/cascade/cascade.h"
#include "rm-agent/at/image/image_read.h"
#include "rm-agent/at/image/value_key.h"
#include "rm-agent/at/read/lock_rows.h"
#include "rm-agent/at/session/home.h"
#include "rm-agent/at/session/kept_locks.h"
#include "rm-agent/at/session/wait.h"
#include "rm-agent/at/write/insert.h"
#include "rm-agent/at/write/merge.h"

/*
 * Locking reads (see lock_rows.h), and outside a global transaction writes that
 * respect its locks. For a write: lock the rows, ask the coordinator whether
 * they are free, then run the statement. The keys of an INSERT are known when
 * it has run: ask then, and roll it back if one is held. Last, check the rows that it has missed.
 */

/* One look at the rows: locks them in the database. */
static int look(struct work *w, struct agent_conflict *c)
{
	struct lock_keys k = { 0 };
	int rc;

	c->holder[0] = '\0';
	rc = local_lock_keys(w->at, w->arena, &k);
	if (rc != OK)
		return at_fail(w->at, rc, "out of memory for lock keys");
	rc = work_read_before(w);
	if (rc == OK) {
		rc = lock_keys_add(&k, &w->before);
		if (rc != OK)
			rc = at_fail(w->at, rc, "no lock keys of the rows: %s",
				     err_name(rc));
	}
	if (rc == OK)
		rc = cascade_lock_keys(w, &k);
	if (rc == OK)
		rc = local_check_keys(w->at, w->tx, &k, c);
	lock_keys_fini(&k);
	return rc;
}

/* Adds the parents that the rows of w->after have got. */
static int add_new_parents(struct work *w, struct lock_keys *k)
{
	const struct row **before =
		w->target->table->n_key > 0
			? image_pair(&w->after, &w->before, w->arena)
			: NULL;
	int rc = value_keys_load(w->target);

	for (size_t i = 0; rc == OK && i < w->after.n_rows; i++)
		rc = value_keys_add(k, w->target, &w->after.rows[i],
				    before ? before[i] : NULL, ROLE_REFERS);
	return rc;
}

/* The rows that a write has made, those that were in its way, and their new parents. */
static int look_back(struct work *w, struct agent_conflict *c)
{
	struct lock_keys k = { 0 };
	int rc = local_lock_keys(w->at, w->arena, &k);

	c->holder[0] = '\0';
	if (rc == OK)
		rc = lock_keys_add(&k, &w->before);
	if (rc == OK)
		rc = lock_keys_add_after(&k, &w->after);
	if (rc == OK && !w->at->link.seata && w->after.n_rows > 0 &&
	    at_checks_foreign_keys(w->at))
		rc = add_new_parents(w, &k);
	if (rc != OK)
		rc = at_fail(w->at, rc, "no lock keys of the rows: %s",
			     err_name(rc));
	else
		rc = local_check_keys(w->at, w->tx, &k, c);
	lock_keys_fini(&k);
	return rc;
}

static bool inserts(const struct work *w)
{
	return w->st->kind == SQL_INSERT || w->st->kind == SQL_REPLACE;
}

/* The undo record is only there because insert_run() fills one. */
static int insert_and_look(struct work *w, struct agent_conflict *c)
{
	int rc = record_init(&w->at->local.record, w->arena, BYTES("none"), 1);

	if (rc != OK)
		return at_fail(w->at, rc, "out of memory for an image");
	rc = insert_run(w);
	if (rc == OK)
		rc = look_back(w, c);
	return rc == OK && w->look.sql.len
		       ? home_check(w->at, &w->look, w->arena)
		       : rc;
}

/* How long this local transaction may wait for others: briefly if it holds rows
 * that their undo may need. */
static uint64_t patience_ms(const struct treaty_at *at)
{
	const struct local *l = &at->local;
	uint64_t ms = at_lock_wait_ms(at);
	bool holds = l->wrote || (l->images && l->record.n_items > 0) ||
		     at->server->keeps_row_locks;

	if (at->is_guarded && !at->server->single_writer)
		return (at_holds_other_locks(at) || at_keeps_own_locks(at)) &&
				       ms > at_holding_limit_ms(at)
			       ? at_holding_limit_ms(at)
			       : ms;
	if (local_is_open(at) && holds && ms > EXPLICIT_WAIT_MS)
		ms = EXPLICIT_WAIT_MS;
	return ms;
}

/*
 * Another global transaction holds the rows, and the time to wait is over. A
 * local transaction of a global one may hold what others need: it ends. Who said
 * NOWAIT expects that, and goes on.
 */
static int give_up(struct work *w, int rc, const struct agent_conflict *c)
{
	if (lock_rows_nowait(w->st))
		return at_fail_nowait(w->at, rc, c);
	if (local_is_open(w->at) && !w->tx)
		return at_fail_conflict_only(w->at, rc, c);
	if (local_is_open(w->at))
		local_fail(w->at);
	return at_fail_conflict(w->at, rc, c);
}

/* After a wait: the holder is rolling back, and may need a row that this transaction keeps locked. */
static bool may_block_undo(const struct at_wait *wait)
{
	struct treaty_at *at = wait->at;
	const struct local *l = &at->local;

	if (wait->granted || !at->is_guarded)
		return false;
	/* No request waits for such a holder, so the detector sees nothing. */
	if (wait->waited_ms >= LAST_HOLDING_MS && at_holds_other_locks(at))
		return true;
	return at_keeps_own_locks(at) &&
	       !kept_locks_only_block(at, at->nobody, l->keys, l->n_keys,
				      l->n_shared);
}

/* OK: try again. */
static int wait_outside(struct work *w, struct at_wait *wait, uint64_t until_ms,
			struct agent_conflict *c)
{
	int rc;

	/* A guarded statement outlasts an undo, with which another attempt could deadlock. */
	do {
		const uint64_t now = clock_ms();

		rc = at_wait_for_keys(wait, now < until_ms ? until_ms - now : 0,
				      10, c);
		if (rc == OK && may_block_undo(wait))
			rc = E_CONFLICT;
	} while (rc == OK && w->at->is_guarded && !wait->granted);
	if (wait->interrupted)
		local_fail_on_server(w->at);
	else if (rc != OK && rc != E_STATE && c->holder[0])
		return give_up(w, rc, c);
	return rc;
}

static int step_in(struct treaty_at *at)
{
	int rc = local_is_open(at) ? db_savepoint(at->db, "treaty_read")
				   : db_begin(at->db);

	if (!local_is_open(at)) {
		local_reset(at);
		if (rc == OK)
			local_move(at, LOCAL_EV_START);
	}
	return rc == OK ? activity_locate(at)
			: at_fail_db(at, rc, "locking rows");
}

/* Give the rows back. `n_kept` locks were kept before step_in(). */
static int step_back(struct treaty_at *at, size_t n_kept)
{
	int rc;

	if (!local_is_open(at)) {
		local_abandon(at);
		return OK;
	}
	at->local.n_kept = n_kept;
	rc = db_rollback_to(at->db, "treaty_read");
	if (rc == OK)
		rc = db_release(at->db, "treaty_read");
	return rc == OK ? OK : at_fail_db(at, rc, "giving locked rows back");
}

static int step_out(struct work *w)
{
	struct treaty_at *at = w->at;
	int rc;

	if (local_is_open(at) && w->st->kind != SQL_SELECT_LOCK)
		local_note_write(at);
	if (w->run->result.unfinished) {
		if (!local_is_open(at)) /* goes on in at_finish_own() */
			local_move(at, LOCAL_EV_SUSPEND);
		return OK;
	}
	if (local_is_open(at)) {
		rc = db_release(at->db, "treaty_read");
	} else if (at->local.n_kept > 0) {
		rc = at_finish_own(at);
		if (rc != OK)
			w->run->drop(w->run);
		return rc;
	} else if (BACKEND(at, watches, at) == WATCH_END) {
		return at_finish_own(at);
	} else {
		rc = db_commit(at->db);
		local_reset(at);
	}
	if (rc == E_UNKNOWN)
		return at_fail(at, rc,
			       "the connection was lost while "
			       "committing: it happened or not");
	return rc == OK ? OK : at_fail_db(at, rc, "committing");
}

static int run_unchecked(struct work *w)
{
	at_error_clear(w->at);
	return work_run(w, BYTES(""), false);
}

/* A MERGE whose written rows cannot be imaged: check the existing rows that it can reach. */
static int look_and_merge(struct work *w, struct agent_conflict *c)
{
	int rc;

	at_error_clear(w->at);
	image_init(&w->before, w->arena, w->target->table);
	image_init(&w->after, w->arena, w->target->table);
	rc = work_check_target(w);
	if (rc == OK)
		rc = merge_read_reachable(w);
	if (rc == OK)
		rc = look_back(w, c);
	return rc == OK ? work_run(w, BYTES(""), false) : rc;
}

static bool assigns_reference(const struct work *w)
{
	const struct catalog_table *c = &w->target->cat;

	for (size_t i = 0; i < c->n_links; i++)
		for (size_t k = 0; c->links[i].refers && k < c->links[i].n; k++)
			if (work_assigns(w, w->st->assigns, w->st->n_assigns,
					 c->table->columns[c->links[i].ours[k]]
						 .name))
				return true;
	return false;
}

static int look_and_run(struct work *w, struct agent_conflict *c)
{
	int rc = work_target(w);

	if (w->st->merge.on.span.len &&
	    (rc == E_UNSUPPORTED || (rc == OK && !merge_reports_rows(w))))
		return w->target && w->target->table->n_key > 0
			       ? look_and_merge(w, c)
			       : run_unchecked(w);
	/* What AT never protects, no global transaction can hold a row of. */
	if (rc == E_UNSUPPORTED && inserts(w))
		return run_unchecked(w);
	if (rc == OK && w->target->cat.temporary)
		return work_run(w, BYTES(""), false);
	if (rc == OK && inserts(w))
		return insert_and_look(w, c);
	if (rc == OK)
		rc = look(w, c);
	if (rc == OK)
		rc = work_run(w, BYTES(""), false);
	if (rc != OK || w->before.n_rows == 0 || w->target->table->n_key == 0 ||
	    w->run->result.unfinished || !assigns_reference(w))
		return rc;
	rc = image_read_again(w->at, w->target, &w->before, &w->after);
	return rc == OK ? look_back(w, c) : rc;
}

/* Ready for another try. */
static void drop_result(struct work *w)
{
	if (w->ran)
		w->run->drop(w->run);
	w->ran = false;
	w->run->result.unfinished = false;
}

int protect_await_subqueries(struct work *w)
{
	struct treaty_at *at = w->at;
	struct at_wait wait = {
		.at = at, .tx = w->tx, .reads = true, .began_ms = clock_ms()
	};
	const uint64_t until_ms = wait.began_ms + patience_ms(at);
	int rc;

	while ((rc = step_in(at)) == OK) {
		struct agent_conflict c = { 0 };
		const size_t n_kept = at->local.n_kept;
		const int checked = lock_rows_check_subqueries(w, &c);

		if (checked == OK)
			return at_release(at, "treaty_read");
		if (checked != E_AGAIN && !c.holder[0])
			return checked;
		rc = step_back(at, n_kept);
		if (rc == OK && c.holder[0])
			rc = lock_rows_nowait(w->st)
				     ? give_up(w, checked, &c)
				     : wait_outside(w, &wait, until_ms, &c);
		if (rc != OK)
			break;
	}
	return rc;
}

int protect_read(struct work *w)
{
	struct treaty_at *at = w->at;
	struct at_wait wait = { .at = at,
				.tx = w->tx,
				.reads = w->st->kind == SQL_SELECT_LOCK,
				.began_ms = clock_ms() };
	uint64_t until_ms = wait.began_ms + patience_ms(at);

	for (;;) {
		struct agent_conflict c = { 0 };
		int rc = home_enter(at, w->tx), back;
		struct server_counts tally = { 0 };
		bool ran, may_wait = true;
		const size_t n_kept = at->local.n_kept;
		const uint64_t began_us = clock_us();

		if (rc == OK)
			rc = step_in(at);
		if (rc != OK)
			return rc;
		w->arena = &at->local.arena;
		rc = home_look(at, w->tx, w->arena, &w->look);
		if (rc == OK)
			rc = BACKEND(at, before_statement, w, &tally);
		if (rc == OK)
			rc = wait.reads ? lock_rows_run(w, &c, &may_wait)
					: look_and_run(w, &c);
		if (rc == OK)
			rc = BACKEND(at, after_statement, w, &tally);
		w->holding_ms =
			at->server->single_writer ? 0 : OUTSIDE_HOLDING_MS;
		if (!wait.reads && (rc == OK || !c.holder[0]))
			rc = protect_check_outside(w, rc, began_us, &wait, &c);
		if (rc == OK)
			return step_out(w);
		if (w->run->result.native && local_is_open(at))
			return rc; /* the application sees and decides */
		/* PostgreSQL's transaction has failed by the application's own
		 * mistake, and must not be mended behind its back. */
		if (local_is_open(at) && rc != E_AGAIN && !c.holder[0] &&
		    db_state(at->db) == DB_FAILED)
			return rc;
		back = step_back(at, n_kept);
		if (w->run->result.native)
			return rc;
		ran = w->ran;
		drop_result(w);
		if (back != OK)
			return back;
		if (wait.interrupted) {
			local_fail_on_server(at);
			return rc;
		}
		if (rc == E_AGAIN && (!ran || clock_ms() < until_ms))
			continue;
		if (rc == E_AGAIN)
			at->error.shown.code = rc = E_CONFLICT;
		if (rc == E_CONFLICT && !c.holder[0] && ran && !wait.reads &&
		    local_is_open(at))
			local_fail(at);
		if (!c.holder[0])
			return rc;
		if (!may_wait)
			return give_up(w, rc, &c);
		back = wait_outside(w, &wait, until_ms, &c);
		if (back != OK)
			return back;
	}
}
