/* treaty_retry(): runs a function as a transaction, and repeats it after a lock conflict. */

#include "base/backoff.h"
#include "base/hash.h"
#include "base/log.h"
#include "rm-agent/call.h"
#include "rm-agent/calls/scope.h"
#include "rm-agent/pending.h"
#include "rm-agent/tx.h"

#include <stdio.h>

/* These three are the packages' figures. */
#define DEFAULT_ATTEMPTS 10
#define BACKOFF_MIN_MS   50
#define BACKOFF_MAX_MS   2000

#define DEFAULT_TIMEOUT_MS 60000 /* treatyd's, unless it is configured */
#define COMMIT_TRIES       3
#define UNDO_WAIT_MS       500

struct attempt {
	struct treaty_tx *tx;
	uint64_t deadline_ms;
	int rc;
	bool has_returned; /* its function */
	bool has_conflict;
	char why[1024];
};

static bool rollback_has_ended(int status)
{
	return status == GTX_ROLLBACKED || status == GTX_TIMEOUT_ROLLBACKED ||
	       status == GTX_FINISHED;
}

static bool rollback_is_running(int status)
{
	return status == GTX_BEGIN || status == GTX_ROLLBACKING ||
	       status == GTX_ROLLBACK_RETRYING ||
	       status == GTX_TIMEOUT_ROLLBACKING ||
	       status == GTX_TIMEOUT_ROLLBACK_RETRYING;
}

/* An attempt that started sooner would see rows that the undo then takes away. The request
 * is a rollback, not a question: it waits, and a handle without threads undoes meanwhile. */
static void await_undo(struct attempt *a)
{
	struct treaty_tx *tx = a->tx;
	const struct msg m = { .type = MSG_ROLLBACK,
			       .xid = bytes_of(tx->xid),
			       .wait_ms = UNDO_WAIT_MS };

	while (rollback_is_running(tx->status) && !tx->other_life &&
	       clock_ms() < a->deadline_ms && handle_enter(tx->t) == OK) {
		struct call c = { .handlers = true };
		const int rc = call_wait(
			tx->t, &m,
			tx->t->agent->options.request_timeout_ms + m.wait_ms,
			"rollback", &c);

		if (rc == OK && c.reply.status != GTX_UNKNOWN)
			tx->status = (int)c.reply.status;
		else if (rc == OK && c.reply.err == (uint64_t)-E_NOTFOUND)
			tx->status = GTX_ROLLBACKED; /* no undo is to come */
		call_fini(&c);
		handle_leave(tx->t);
		if (rollback_is_running(tx->status))
			clock_sleep_ms(10);
	}
}

static void keep_failure(struct attempt *a, int rc)
{
	const struct scope *s = a->tx->scope;

	a->has_conflict =
		s->has_conflict || rc == E_CONFLICT || rc == E_DEADLOCK;
	a->rc = rc == E_UNKNOWN || rc == E_DIRTY ? E_ROLLED_BACK : rc;
	if (a->has_conflict && rc < 0)
		a->rc = E_CONFLICT;
	if (treaty_last_error()[0])
		(void)snprintf(a->why, sizeof a->why, "%s",
			       treaty_last_error());
	else
		(void)snprintf(a->why, sizeof a->why,
			       "its function returned %d", rc);
}

static int commit_attempt(struct treaty_tx *tx)
{
	int rc = treaty_commit(tx);

	for (int i = 1; i < COMMIT_TRIES && tx->state == TX_COMMIT_UNKNOWN &&
			!tx->other_life;
	     i++)
		rc = treaty_commit(tx);
	return rc == E_STATE ? E_ROLLED_BACK : rc;
}

/* Returns true if the work may run again. */
static bool end_attempt(struct attempt *a, int rc, bool is_last)
{
	LIBRARY_CALL;
	struct treaty_tx *tx = a->tx;
	/* The undo may need that local transaction's rows, so nothing waits for it. */
	const bool is_open = pending_is_open(tx->pending) || tx->open > 0;

	if (rc < 0 && tx->scope->was_busy)
		scope_conflict(tx->scope, 0, treaty_last_error());
	if (rc == OK && tx->state != TX_COMMITTED)
		rc = commit_attempt(tx);
	if (tx->state == TX_COMMITTED && rc == OK) {
		a->rc = OK;
		return false;
	}
	keep_failure(a, rc);
	if (tx->state == TX_COMMIT_UNKNOWN) {
		a->rc = E_UNKNOWN;
		return false;
	}
	tx->no_wait = is_open;
	if (tx->state == TX_ACTIVE)
		(void)treaty_rollback(tx, a->why);
	if (tx->scope->has_stray_write) {
		(void)agent_fail(E_DIRTY, "%s", tx->scope->why);
		keep_failure(a, E_DIRTY);
		a->rc = E_DIRTY;
		return false;
	}
	if (a->has_conflict && is_open) {
		(void)agent_fail(
			a->rc,
			"%s is not repeated, because its function left a local transaction or branch open; end it on every path. It failed with: %s",
			tx->xid, a->why);
		keep_failure(a, a->rc);
		return false;
	}
	if (a->has_conflict && !is_last)
		await_undo(a);
	if (rollback_has_ended(tx->status))
		return a->has_conflict && !is_last;
	if (!tx->other_life && rollback_is_running(tx->status) &&
	    (!a->has_conflict || is_last))
		return false;
	(void)agent_fail(
		E_DIRTY,
		"%s is %s, so some of its changes may remain; see `treaty tx show %s`. It failed with: %s",
		tx->xid, tx->other_life ? "lost" : gtx_status_name(tx->status),
		tx->xid, a->why);
	keep_failure(a, E_DIRTY);
	a->rc = E_DIRTY;
	return false;
}

static void back_off(struct treaty *t, uint64_t *pause_ms)
{
	uint64_t jitter = 0;

	*pause_ms = backoff_next(*pause_ms, BACKOFF_MIN_MS, BACKOFF_MAX_MS);
	if (handle_enter(t) != OK)
		return;
	handle_lock(t);
	jitter = random_next(&t->agent->random) % (*pause_ms / 2 + 1);
	handle_unlock(t);
	handle_leave(t);
	clock_sleep_ms(*pause_ms - jitter);
}

/* ---- running the function ---- */

#define UNWOUND                                                                \
	"an exception or the cancellation of its thread ended the function of treaty_retry()"

struct joined {
	struct treaty_tx *tx;
	bool was_lent, has_returned;
};

static void leave_joined(const struct joined *j)
{
	j->tx->is_lent = j->was_lent;
	if (j->has_returned)
		return;
	unbind_above(j->tx);
	scope_lose(j->tx->scope, UNWOUND);
}

/* Its writes cannot be undone alone, so after a failure the whole must not succeed. */
static int run_joined(struct treaty_tx *tx,
		      int (*work)(struct treaty_tx *tx, void *ctx), void *ctx)
{
	struct joined j ON_EXIT(leave_joined) = { tx, tx->is_lent, false };
	int rc;

	tx->is_lent = true;
	rc = work(tx, ctx);
	j.has_returned = true;
	if (rc == E_CONFLICT || rc == E_DEADLOCK ||
	    (rc < 0 && tx->scope->was_busy))
		scope_conflict(tx->scope, 0, treaty_last_error());
	else if (rc != OK)
		scope_lose(
			tx->scope,
			"the function of a joined treaty_retry() has failed");
	return rc;
}

static void release_attempt(struct attempt *const *attempt)
{
	struct attempt *a = *attempt;
	LIBRARY_CALL;

	if (!a->has_returned) {
		unbind_above(a->tx);
		(void)end_attempt(a, agent_fail(E_ROLLED_BACK, UNWOUND), true);
		/* No code can be returned, so only the log can say it. */
		if (a->rc == E_DIRTY || a->rc == E_UNKNOWN)
			LOG_ERROR(
				"a transaction that an exception has ended may have left changes",
				LOG_S("xid", a->tx->xid),
				LOG_S("error", a->why));
	}
	a->tx->is_lent = false;
	(void)treaty_release(a->tx);
}

/* Releases the attempt's transaction, however `work` ends. Returns as end_attempt(). */
static bool run_attempt(struct attempt *a,
			int (*work)(struct treaty_tx *tx, void *ctx), void *ctx,
			bool is_last)
{
	struct attempt *const running ON_EXIT(release_attempt) = a;
	int rc;

	a->tx->scope->watches = a->tx->is_lent = true;
	agent_error_clear();
	rc = work(a->tx, ctx);
	a->has_returned = true;
	return end_attempt(a, rc, is_last);
}

int treaty_retry(struct treaty *t, const struct treaty_begin_options *options,
		 unsigned attempts,
		 int (*work)(struct treaty_tx *tx, void *ctx), void *ctx)
{
	const size_t timeout_end =
		offsetof(struct treaty_begin_options, timeout_ms) +
		sizeof options->timeout_ms;
	struct treaty_tx *outer = treaty_current(t);
	uint64_t pause_ms = 0;

	if (!options || !work)
		return agent_fail(E_INVALID,
				  "treaty_retry: an argument is NULL");
	if (scope_is_watched(outer))
		return run_joined(outer, work, ctx);
	for (unsigned left = attempts ? attempts : DEFAULT_ATTEMPTS;; left--) {
		struct attempt a = { 0 };
		int rc = treaty_begin_with(t, options, &a.tx);

		if (rc != OK)
			return rc;
		if (!scope_of(a.tx)) {
			(void)treaty_release(a.tx);
			return agent_fail(E_NOMEM, "begin: out of memory");
		}
		a.deadline_ms =
			clock_ms() +
			(options->size >= timeout_end && options->timeout_ms
				 ? options->timeout_ms
				 : DEFAULT_TIMEOUT_MS);
		if (!run_attempt(&a, work, ctx, left == 1))
			return a.rc == OK ? OK : agent_fail(a.rc, "%s", a.why);
		back_off(t, &pause_ms);
	}
}
