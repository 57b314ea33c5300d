#include "rm-agent/at/read/wait_keys.h"

#include "base/os/clock.h"
#include "rm-agent/at/read/effects.h"
#include "rm-agent/at/read/lock_rows.h"
#include "rm-agent/at/read/named_rows.h"
#include "rm-agent/at/session/behind_barrier.h"
#include "rm-agent/at/session/home.h"
#include "rm-agent/at/session/wait.h"
#include "rm-agent/at/text/glance.h"
#include "rm-agent/at/text/scan.h"
#include "sqlparse/traits.h"

#define BUSY_TABLE_MS 10000
/* With work.holding_ms: a wide scan that gave its rows back would meet new holders. */
#define WIDE_HOLDING_MS 1000
#define BACKOFF_MS      10

int treaty_at_wait_keys(struct treaty_at *at, bool on)
{
	if (!at)
		return agent_fail(E_INVALID,
				  "treaty_at_wait_keys: no connection");
	if (on && at->link.seata)
		return at_fail(
			at, E_UNSUPPORTED,
			"treaty_at_wait_keys() needs treatyd, because Seata's server cannot tell whether a row was rolled back");
	at->wait_keys = on;
	at->names_keys = false;
	return OK;
}

/* ---- which statements ---- */

/* The transaction that stands for the statement's in .opted_out; NULL if it never waits. */
static const struct treaty_tx *waiter_of_text(const struct treaty_at *at,
					      const struct treaty_tx *tx)
{
	if (at->is_guarded)
		return at->nobody;
	return tx == at->nobody ? NULL : tx;
}

static bool keys_must_wait(const struct treaty_at *at,
			   const struct treaty_tx *tx,
			   const struct sql_statement *st)
{
	if (at->is_guarded && !at->behind_barrier)
		return st->verdict == SQL_PROTECT;
	tx = waiter_of_text(at, tx);
	return tx && (!local_is_open(at) ||
		      at->waits.opted_out != at->link.serial(tx));
}

/* SET @treaty_reads = 'undecided', or on PostgreSQL SET LOCAL treaty.reads = 'undecided'. Both are
 * harmless without the option. */
static void note_opt_out(struct treaty_at *at, const struct treaty_tx *tx,
			 struct bytes sql)
{
	struct read_waits *state = &at->waits;
	struct scan scan;

	if (scan_init_as(&scan, at->scripts.dialect, &at->scripts.options,
			 sql) == OK &&
	    scan_next(&scan)) {
		const size_t name = 1 + scan_is(&scan, 1, "LOCAL");
		const bool is_mysql = at->dialect == DIALECT_MYSQL;
		const size_t value = name + (is_mysql ? 2 : 4);
		const bool opts_out = scan.n == value + 1 &&
				      scan_is(&scan, value, "'undecided'");

		if (is_mysql ? scan_is(&scan, name, "@treaty_reads")
			     : scan_is(&scan, name, "treaty") &&
				       scan_is(&scan, name + 2, "reads")) {
			state->opt_out_is_new = opts_out && is_mysql;
			state->opted_out = opts_out ? at->link.serial(tx) : 0;
		}
	}
	scan_fini(&scan);
}

/* Whether the coordinator has begun it. */
static bool has_begun(const struct treaty_at *at, const struct treaty_tx *tx)
{
	return tx && tx != at->nobody && at->link.xid(tx)[0];
}

uint64_t wait_keys_begun_serial(const struct treaty_at *at)
{
	const struct treaty_tx *tx = at->link.current(at->link.ctx);

	return has_begun(at, tx) ? at->link.serial(tx) : 0;
}

void wait_keys_note_no_snapshot(struct treaty_at *at)
{
	at->waits.snapshot_us = clock_us();
	at->waits.snapshot_serial = wait_keys_begun_serial(at);
}

void wait_keys_note(struct treaty_at *at, enum backend_note note)
{
	struct read_waits *state = &at->waits;
	const bool has_ended = note == NOTE_TRANSACTION_ENDED;

	state->has_row_locks &= !has_ended;
	state->had_row_locks &= !has_ended;
	if (note == NOTE_BEGINNING || note == NOTE_COMMITTING ||
	    (has_ended && !state->opt_out_is_new))
		state->opted_out = 0;
}

static bool may_lock_rows(const struct treaty_at *at,
			  const struct sql_script *script)
{
	const struct sql_statement *st = script->statements;

	if (!at->is_guarded)
		return st->verdict == SQL_PROTECT &&
		       !behind_barrier_is_own_sql(at, script->text);
	/* The text of an EXECUTE comes here too. */
	return st->verdict != SQL_PASS && st->kind != SQL_TXN &&
	       !(st->kind == SQL_CALL && st->n_calls == 0);
}

int wait_keys_admit(struct treaty_at *at, const struct sql_script *script)
{
	const struct treaty_tx *tx =
		waiter_of_text(at, at->link.current(at->link.ctx));
	struct read_waits *state = &at->waits;
	const struct sql_statement *first = script->statements;
	int rc = OK;

	state->had_row_locks = state->has_row_locks;
	state->has_row_locks |= local_is_open(at) && may_lock_rows(at, script);
	if (!at->wait_keys)
		return OK;
	if (first->kind != SQL_SESSION)
		state->opt_out_is_new = false;
	else if (tx && local_is_open(at))
		note_opt_out(at, tx, sql_text(script, first->span));
	at->names_keys = false;
	for (size_t i = 0;
	     rc == OK && !at->names_keys && i < script->n_statements; i++) {
		const struct sql_statement *st = &first[i];

		if (keys_must_wait(at, tx, st) && st->verdict != SQL_REFUSE &&
		    (st->kind == SQL_READ ||
		     (st->kind == SQL_SESSION && !st->prepared.text.len) ||
		     (st->kind == SQL_SELECT_LOCK && !lock_rows_skips(st))))
			rc = named_rows_detect(at, st, &at->names_keys);
	}
	/* The connection is in none of the proxy's databases. */
	if (rc == E_UNSUPPORTED && at->is_guarded) {
		at_error_clear(at);
		return OK;
	}
	return rc;
}

/* ---- the check ---- */

/* Row locks may be in the way of the holder, so an unwatched wait for a key is short with them, and inside
 * `retry`, which then queues for the row. That does not help a scan, whose next attempt would meet
 * new holders. It waits briefly only if a changed row is held, because an undo may need that one. */
static uint64_t wait_limit_ms(struct at_wait *wait, bool has_row_locks,
			      bool has_scan)
{
	struct treaty_at *at = wait->at;
	const uint64_t ms = at_lock_wait_ms(at);

	has_row_locks &= !(at->is_guarded && at_wait_is_watched(at));
	if (has_scan && (!has_row_locks || local_rows_are_free(at, wait->tx)))
		return at->opt.lock_wait_ms;
	return has_row_locks && ms > EXPLICIT_WAIT_MS ? EXPLICIT_WAIT_MS : ms;
}

/* How long a statement waits for its keys. */
struct key_wait {
	bool may_wait, has_row_locks, has_scan;
	uint64_t until_ms; /* 0 until it first meets a holder */
};

static uint64_t wait_left_ms(struct at_wait *wait, struct key_wait *k)
{
	const uint64_t now_ms = clock_ms();

	if (!k->until_ms && k->may_wait)
		k->until_ms = now_ms + wait_limit_ms(wait, k->has_row_locks,
						     k->has_scan);
	return k->until_ms > now_ms ? k->until_ms - now_ms : 0;
}

static int check_kept_keys(struct at_wait *wait, uint64_t max_ms,
			   struct agent_conflict *c)
{
	struct treaty_at *at = wait->at;
	const struct local *l = &at->local;
	const int rc = at_check_keys(at, wait->tx, OWN_LOCKS_PASS, l->keys,
				     l->n_keys, l->n_shared, max_ms, c);

	wait->has_ended = rc == E_STATE && !c->holder[0];
	wait->undo_age_us = c->undo_age_us;
	wait->undo_precedes_begin = c->undo_precedes_begin;
	return rc;
}

/* PostgreSQL runs no sleep in a failed transaction, or during a COPY. */
static int await_without_session(struct at_wait *wait, uint64_t max_ms,
				 struct agent_conflict *c)
{
	const int rc = check_kept_keys(wait, max_ms, c);

	return rc == OK ? OK
			: at_fail_conflict(wait->at,
					   rc == E_CONFLICT ? E_AGAIN : rc, c);
}

/* The answer to a wait may have lain unread while the session slept, and then makes an undo look
 * younger than it is. Each age that treatyd has reported since the keys were free is a lower bound.
 * A global transaction does not ask again, which would open the gate that guards its next attempt. */
static void refresh_undo_age(struct at_wait *wait)
{
	struct at_wait again = *wait;
	struct agent_conflict c = { 0 };

	if (wait->at->is_guarded && wait->has_slept &&
	    check_kept_keys(&again, 0, &c) == OK &&
	    again.undo_age_us > wait->undo_age_us)
		wait->undo_age_us = again.undo_age_us;
}

/* Waits for at->local.keys. E_AGAIN: their holder is rolling back. */
static int await_keys(struct at_wait *wait, struct key_wait *k,
		      struct agent_conflict *c)
{
	struct treaty_at *at = wait->at;
	const struct local *l = &at->local;
	int rc = check_kept_keys(wait, 0, c);

	if (rc == E_LIMIT && !c->holder[0])
		return at_fail(
			at, rc,
			"with wait_keys, the statement of %s checks %zu keys, which exceeds a limit of treatyd, such as lock_keys_max; split its list, or raise that setting",
			at_name_of(at, wait->tx), l->n_keys);
	if (rc != OK) {
		const uint64_t max_ms =
			c->holder[0] ? wait_left_ms(wait, k) : 0;

		if (max_ms == 0)
			return at_fail_conflict(at, rc, c);
		if (at->dialect == DIALECT_POSTGRES &&
		    (db_state(at->db) == DB_FAILED ||
		     db_state(at->db) == DB_BUSY))
			return await_without_session(wait, max_ms, c);
		rc = at_wait_for_keys(wait, max_ms, 0, c);
		if (rc != OK || !wait->granted)
			return rc != OK ? rc : at_fail_conflict(at, E_AGAIN, c);
		refresh_undo_age(wait);
	}
	return OK;
}

int wait_keys_before_locking(const struct work *w)
{
	struct treaty_at *at = w->at;
	struct at_wait wait = { .at = at,
				.tx = w->tx,
				.reads = !work_writes(w),
				.began_ms = clock_ms() };
	struct key_wait k = { .may_wait = true };
	struct statement_check check = { .is_before_run = true };
	struct agent_conflict c = { 0 };
	int rc;

	if (!at->is_guarded || !at->wait_keys || !local_is_open(at) ||
	    !at->server->keeps_row_locks ||
	    (at_holds_other_locks(at) && !at_wait_is_watched(at)) ||
	    lock_rows_nowait(w->st) || lock_rows_skips(w->st) ||
	    (work_writes(w) && !at_keeps_own_locks(at)))
		return OK;
	/* The statement's own run reports whatever is wrong with it. */
	if (at->backend->collect_reads(w, 0, &check) != OK ||
	    at->local.n_keys == 0) {
		at_error_clear(at);
		return OK;
	}
	rc = check_kept_keys(&wait, 0, &c);
	if (rc == OK || rc == E_LIMIT)
		return OK;
	if (!c.holder[0])
		return at_fail_conflict(at, rc, &c);
	/* An undo may need the other locks. The statement's own check then fails it. */
	do
		rc = at_wait_for_keys(&wait, wait_left_ms(&wait, &k),
				      BACKOFF_MS, &c);
	while (rc == OK && !wait.granted && !at_holds_other_locks(at));
	if (rc != OK && !wait.interrupted && at->error.holder[0])
		local_fail(at);
	return rc;
}

/* `had_begun`: the global transaction is older than that time. */
static bool undo_precedes(const struct at_wait *wait, uint64_t time_us,
			  bool had_begun)
{
	return (had_begun && wait->undo_precedes_begin) ||
	       at_undo_is_older(wait->undo_age_us, time_us);
}

static int fail_undone(const struct work *w)
{
	return at_fail(
		w->at, E_AGAIN,
		"the statement of %s may have seen a change that has since been rolled back, or the state between two branches of another transaction, or the coordinator has restarted; the local transaction is rolled back, run it again",
		at_name_of(w->at, w->tx));
}

/* Sets *is_stale if the transaction has a snapshot, and the last undo may have come after that. */
static int check_snapshot(struct work *w, const struct at_wait *wait,
			  bool is_free, bool *is_stale)
{
	const struct treaty_at *at = w->at;
	uint64_t time_us = at->waits.snapshot_us;

	if (at->proxy && at->dialect == DIALECT_POSTGRES &&
	    at->proxy->idle_us > time_us)
		time_us = at->proxy->idle_us;
	*is_stale = false;
	if ((!local_is_open(at) && !at->server->single_writer) ||
	    (is_free && undo_precedes(wait, time_us,
				      w->tx && at->waits.snapshot_serial ==
						       at->link.serial(w->tx))))
		return OK;
	return at->backend->keeps_snapshot(w, is_stale);
}

int wait_keys_check_write(struct work *w, uint64_t began_us,
			  struct agent_conflict *conflict)
{
	struct treaty_at *at = w->at;
	struct at_wait wait = { .at = at,
				.tx = w->tx,
				.began_ms = began_us / 1000 };
	const bool had_begun = has_begun(at, w->tx);
	const uint64_t n_changed = at->dialect == DIALECT_MYSQL
					   ? w->done.changed
					   : w->done.affected;
	struct statement_check check = { 0 };
	struct key_wait k = { .has_row_locks = true };
	bool is_stale = false;
	int rc;

	if (!at->wait_keys || !keys_must_wait(at, w->tx, w->st))
		return OK;
	/* Changed rows are checked at the local commit. */
	rc = at->backend->collect_reads(w, w->ran && !w->failed ? n_changed : 0,
					&check);
	/* The failed statement keeps the row or the gap in its way locked, so no rollback has changed it yet. */
	if (rc == OK && check.is_unnamed) {
		k.until_ms = clock_ms() + at->opt.lock_wait_ms;
		return local_keep_whole_key(at) == OK
			       ? await_keys(&wait, &k, conflict)
			       : E_NOMEM;
	}
	if (rc != OK || at->local.n_keys == 0)
		return rc;
	/* In autocommit the caller gives the rows back first, and then waits. But only the locks
	 * of a wide scan keep new holders out of it. */
	k.may_wait = local_is_open(at) || check.is_wide;
	k.has_scan = check.has_scan;
	if (w->holding_ms)
		k.until_ms = clock_ms() +
			     (check.is_wide && w->holding_ms < WIDE_HOLDING_MS
				      ? WIDE_HOLDING_MS
				      : w->holding_ms);
	rc = await_keys(&wait, &k, conflict);
	/* Exclusive keys get no time of a rollback, and need none: the failed DELETE keeps its row
	 * and the child in its way locked. */
	if (rc != OK || at->local.n_shared < at->local.n_keys)
		return rc;
	if (check.is_hidden)
		rc = check_snapshot(w, &wait, true, &is_stale);
	if (rc != OK ||
	    (!is_stale && undo_precedes(&wait, began_us, had_begun)))
		return rc;
	rc = fail_undone(w);
	if (is_stale && local_is_open(at)) /* a repeat would see the same */
		at->error.shown.code = rc = E_CONFLICT;
	return rc;
}

/* One run of a read. */
struct read_attempt {
	uint64_t began_us;
	bool had_begun;
	struct statement_check check;
	bool is_stale;       /* its transaction's snapshot rules out a repeat */
	bool was_too_coarse; /* its check has decided nothing */
};

/* It waits for nobody, because the holders that it meets may have other rows. */
static int check_coarsely(struct work *w, struct at_wait *wait,
			  struct read_attempt *a)
{
	struct agent_conflict c = { 0 };
	const int rc = check_kept_keys(wait, 0, &c);
	bool is_stale = true;

	if (rc != OK && rc != E_LIMIT && !c.holder[0])
		return at_fail_conflict(w->at, rc, &c);
	if (rc == OK && c.knows_scans &&
	    undo_precedes(wait, a->began_us, a->had_begun)) {
		const int known = check_snapshot(w, wait, true, &is_stale);

		if (known != OK || !is_stale)
			return known;
	}
	for (size_t i = 0; i < BUSY_TABLE_SLOTS; i++)
		if (a->check.coarse_slots >> i & 1)
			w->at->waits.busy_until_ms[i] =
				clock_ms() + BUSY_TABLE_MS;
	a->was_too_coarse = true;
	return E_AGAIN;
}

/* SQLite's open read may keep every writer from committing, so it ends before a wait. */
static int await_read(struct work *w, struct at_wait *wait, struct key_wait *k,
		      struct agent_conflict *c)
{
	struct key_wait at_once = { .may_wait = false };
	int rc;

	if (!w->at->server->single_writer || local_is_open(w->at))
		return await_keys(wait, k, c);
	rc = await_keys(wait, &at_once, c);
	if (rc == OK || !c->holder[0])
		return rc;
	w->run->drop(w->run);
	rc = await_keys(wait, k, c);
	return rc == OK ? fail_undone(w) : rc;
}

/* Judges a read that has run. */
static int check_read(struct work *w, struct at_wait *wait, struct key_wait *k,
		      struct read_attempt *a)
{
	struct treaty_at *at = w->at;
	const bool locks = w->st->kind == SQL_SELECT_LOCK && w->st->one_table &&
			   w->st->n_reads == 1;
	struct agent_conflict c = { 0 };
	int rc = at->backend->collect_reads(w, locks ? w->done.affected : 0,
					    &a->check);

	a->is_stale = rc == E_AGAIN;
	if (rc != OK || at->local.n_keys == 0)
		return rc;
	if (a->check.coarse_slots)
		return check_coarsely(w, wait, a);
	k->has_scan = a->check.has_scan;
	rc = await_read(w, wait, k, &c);
	if (rc == E_CONFLICT && lock_rows_nowait(w->st))
		return at_fail_nowait(at, rc, &c);
	if (rc != OK && rc != E_AGAIN)
		return rc;
	if (!locks || a->check.is_hidden) {
		const int known =
			check_snapshot(w, wait, rc == OK, &a->is_stale);

		if (known != OK)
			return known;
	}
	return rc == OK && (a->is_stale ||
			    !undo_precedes(wait, a->began_us, a->had_begun))
		       ? fail_undone(w)
		       : rc;
}

/* Whether a row's values can have caused the read's error. To libpq's shape, a COPY that has begun
 * is one too. MySQL's lookups would replace the error. */
static bool is_about_rows(const struct work *w)
{
	struct db *db = w->at->db;

	if (w->at->dialect == DIALECT_MYSQL)
		return false;
	if (!w->run->result.native)
		return w->at->error.class == DB_DATA;
	return db_error(db)->class == DB_DATA || db_state(db) == DB_BUSY;
}

bool wait_keys_may_repeat(const struct work *w)
{
	static const char *const declare[] = { "DECLARE", NULL };

	return w->st->n_into == 0 && w->st->kind != SQL_SESSION &&
	       !effects_stores_result(w->script, w->st) &&
	       !glance_starts(sql_text(w->script, w->st->span), declare) &&
	       !(work_traits(w, w->st->span) &
		 (SQL_IRREVERSIBLE | SQL_SETS_VARIABLE | SQL_WRITES));
}

int wait_keys_read(struct work *w, int (*run)(struct work *w))
{
	struct treaty_at *at = w->at;
	const struct read_waits *state = &at->waits;
	const struct work fresh = *w;
	struct at_wait wait = {
		.at = at, .tx = w->tx, .reads = true, .began_ms = clock_ms()
	};
	struct key_wait k = { .may_wait = !lock_rows_nowait(w->st),
			      .has_row_locks = local_is_open(at) &&
					       (state->has_row_locks ||
						at->server->single_writer) };
	bool may_be_coarse = w->st->kind == SQL_READ;
	int rc = home_enter(at, w->tx);

	/* PostgreSQL has locked no row that the statement has missed. */
	if (at->is_guarded && at->dialect == DIALECT_POSTGRES)
		k.has_row_locks = local_is_open(at) && state->had_row_locks;
	for (size_t i = 0; w->run->elsewhere && i < w->st->n_reads; i++)
		if (w->st->reads[i].schema.text.len == 0)
			return at_fail_elsewhere(at,
						 bytes_of(w->run->elsewhere));
	if (rc != OK)
		return rc;
	for (;;) {
		struct read_attempt a = { .had_begun = has_begun(at, w->tx),
					  .began_us = clock_us(),
					  .check.may_be_coarse =
						  may_be_coarse };
		int answer;

		at_error_clear(at);
		*w = fresh;
		w->arena = &at->call_arena;
		rc = BACKEND(at, collect_early_reads, w, &a.check);
		if (rc != OK)
			return rc;
		answer = run(w);
		if (answer != OK && !is_about_rows(w))
			return answer;
		w->failed = answer != OK;
		w->arena = &at->call_arena;
		rc = check_read(w, &wait, &k, &a);
		/* No transaction is left to act on the rows, so it is a read outside one. */
		if (wait.has_ended && answer == OK && w->st->kind == SQL_READ) {
			at_error_clear(at);
			return OK;
		}
		if (rc == OK)
			return answer;
		w->run->drop(w->run);
		w->run->result.native = false;
		may_be_coarse = false;
		if (a.was_too_coarse)
			continue;
		/* An undo that is under way may need this transaction's rows. */
		if (rc != E_AGAIN || a.is_stale ||
		    (k.has_row_locks && at->error.holder[0]) ||
		    wait_left_ms(&wait, &k) == 0 || !wait_keys_may_repeat(w))
			break;
		clock_sleep_ms(1 + (clock_ms() - wait.began_ms) / 50);
	}
	if (local_is_open(at) && !wait.interrupted &&
	    !at->error.statement_only && (rc == E_AGAIN || at->error.holder[0]))
		local_fail(at);
	if (rc == E_AGAIN)
		at->error.shown.code = rc = E_CONFLICT;
	return rc;
}
