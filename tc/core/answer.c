#include "tc/core/answer.h"

#include "tc/core/operation.h"
#include "tc/core/parts/prepared.h"

#include <inttypes.h>

/*
 * Replies: now if what they say is durable, else when it is.
 *
 * A promise stands in one queue with the number of the row that it rests on.
 * The queue is in order of coming, not of numbers; that can delay a promise
 * behind a later row, never let it out early. Every number in it is that of a
 * step with a forced row, so EV_STORED for it is sure to come.
 */

#define FIRST_ATTEMPT_POLL_MS 100

struct answer answer_to(const struct request *rq, int err)
{
	return (struct answer){ .peer = rq->peer,
				.id = rq->id,
				.type = rq->type,
				.err = err,
				.skip_retries = rq->skip_retries };
}

struct answer answer_about(const struct request *rq, int err,
			   const struct gtx *g)
{
	struct answer a = answer_to(rq, err);

	a.gtx = g->party.number;
	a.status = gtx_shown(g);
	return a;
}

/* ---- what a reply says to people ---- */

static struct bytes say_conflict(struct fx *fx, const struct answer *a,
				 struct bytes holder)
{
	const char *why =
		a->holder_hung
			? "; it is hung, and keeps the row until an operator resolves it"
		: a->err == E_DEADLOCK
			? "; waiting would deadlock: roll back and retry"
		: a->err == E_TIMEOUT ? "; the lock wait timed out"
				      : "; retry when it has completed";

	if (holder.len == 0)
		return fx_printf(fx, "the lock wait timed out, but the row is "
				     "free now: retry");
	return fx_printf(fx,
			 "row locked by transaction %.*s for %" PRIu64 " ms%s",
			 (int)holder.len, (const char *)holder.data,
			 a->holder_age_ms, why);
}

/* The status is the decision; that is not all there is to say. */
static struct bytes say_mark(struct fx *fx, const struct answer *a)
{
	if (a->type != RQ_STATUS || a->mark == END_CONFIRMED)
		return (struct bytes){ 0 };
	return fx_printf(fx,
			 "this is the decision, but the transaction was %s "
			 "before every participant had confirmed it",
			 a->mark == END_DELETED ? "deleted"
						: "force-completed");
}

static struct bytes say(struct fx *fx, const struct answer *a,
			const struct reply *r)
{
	const char *xid = (const char *)r->xid.data;
	int len = (int)r->xid.len;

	switch (a->err) {
	case OK:
		return say_mark(fx, a);
	case E_NOTFOUND:
		if (a->what)
			return fx_printf(fx, "%s", a->what);
		if (a->branch)
			return fx_printf(fx,
					 "transaction %.*s has no branch "
					 "%" PRIu64,
					 len, xid, a->branch);
		return fx_printf(
			fx,
			"no record of transaction %.*s: it is not active, "
			"and its outcome is no longer known",
			len, xid);
	case E_UNKNOWN:
		return fx_printf(
			fx,
			"the outcome of transaction %.*s is unknown: it is not "
			"recorded, and began before treatyd restarted or its "
			"store was replaced or restored (see "
			"docs/operate/backup.md)",
			len, xid);
	case E_STATE:
		if (!a->gtx)
			return fx_printf(fx, "%s", a->what);
		return fx_printf(fx, "transaction %.*s is %s%s%s", len, xid,
				 gtx_status_name((int)a->status),
				 a->what ? ": " : "", a->what ? a->what : "");
	case E_CONFLICT:
		if (a->what)
			return fx_printf(fx, "%s", a->what);
		return say_conflict(fx, a, r->holder);
	case E_DEADLOCK:
	case E_TIMEOUT:
		return say_conflict(fx, a, r->holder);
	default:
		return fx_printf(fx, "%s",
				 a->what ? a->what : err_name(a->err));
	}
}

static bool has_open_xa(const struct gtx *g)
{
	if (!g)
		return false;
	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);

		if (b->mode == MODE_XA && !branch_finished(b->status))
			return true;
	}
	return false;
}

static int emit(struct core *c, const struct answer *a)
{
	struct fx *fx = &c->fx;
	struct reply r = {
		.peer = a->peer,
		.id = a->id,
		.type = a->type,
		.err = a->err,
		.status = a->status,
		.branch = a->branch,
		.first_id = a->first_id,
		.count = a->count,
		.holder_age_ms = a->holder_age_ms,
		.holder_hung = a->holder_hung,
		.has_sibling = a->has_sibling,
		.undo_age_us = a->undo_age_us,
		.undo_precedes_begin = a->undo_precedes_begin,
		.detail = a->detail,
		.existed = a->existed,
		.maybe_crash = a->maybe_crash,
		.is_fixed_limit = a->err == E_LIMIT && !a->is_full,
		.change = a->change,
		.mark = a->mark,
	};
	const struct gtx *g = a->operated ? gtx_find(c, a->gtx) : NULL;

	if (g)
		r.revision = gtx_revision(g);
	if (a->gtx)
		r.xid = fx_xid(fx, c->config.coordinator, a->gtx);
	if (a->holder)
		r.holder = fx_xid(fx, c->config.coordinator, a->holder);
	r.key = fx_copy(fx, a->key);
	r.name = fx_copy(fx, a->name);
	r.version = fx_copy(fx, a->version);
	r.text =
		a->awaits_xa && has_open_xa(gtx_find(c, a->gtx))
			? BYTES("phase two goes on, so reads do not see the rows of an XA branch yet")
			: say(fx, a, &r);
	fx_add(fx, FX_REPLY)->reply = r;
	return fx_ok(fx) ? OK : E_NOMEM;
}

/* ---- now or later ---- */

/* What it points at may be of this step, whose memory is used again. */
static int own_texts(struct core *c, struct ask *ask, const struct answer *a)
{
	ask->answer = *a;
	ask->answer.key = (struct bytes){ 0 };
	ask->answer.what = ask->what = NULL;
	ask->answer.detail = ask->answer.name = ask->answer.version =
		ask->answer.change = (struct bytes){ 0 };
	if (a->what) {
		ask->what = mem_text(c->mem, bytes_of(a->what));
		if (!ask->what)
			return E_NOMEM;
		ask->answer.what = ask->what;
	}
	if (model_dup(&ask->answer.detail, c->mem, a->detail) != OK ||
	    model_dup(&ask->answer.name, c->mem, a->name) != OK ||
	    model_dup(&ask->answer.version, c->mem, a->version) != OK ||
	    model_dup(&ask->answer.change, c->mem, a->change) != OK)
		return E_NOMEM;
	return OK;
}

static int stage(struct core *c, const struct answer *a, uint64_t rests_on,
		 uint64_t until_ms, struct ask **out)
{
	struct ask *ask;

	*out = NULL;
	if (rests_on <= c->stored && until_ms == 0)
		return emit(c, a);
	if (timer_reserve(c) != OK)
		return E_NOMEM;
	ask = mem_alloc(c->mem, sizeof *ask);
	if (!ask)
		return E_NOMEM;
	c->n_timers++;
	if (own_texts(c, ask, a) != OK) {
		answer_discard(c, ask);
		return E_NOMEM;
	}
	ask->promise.seq = rests_on;
	list_init(&ask->promise.node);
	list_init(&ask->of_gtx);
	ask->timer.node.kind = TIMER_ASK;
	ask->until_ms = until_ms;
	*out = ask;
	return OK;
}

/* A prepared branch is invisible, so its program would read the rows from before its own
 * commit. The time counts from the decision, so that a repeated commit gets its answer. */
static uint64_t await_xa(const struct core *c, struct answer *a)
{
	const struct gtx *g = a->type == RQ_COMMIT && a->err == OK
				      ? gtx_find(c, a->gtx)
				      : NULL;
	uint64_t until_ms;

	if (!has_open_xa(g))
		return 0;
	a->awaits_xa = true;
	until_ms = prepared_wait_ends_ms(
		g->status == GTX_BEGIN ? c->now_ms : g->decided_ms);
	return until_ms > c->now_ms ? until_ms : 0;
}

static int note_and_stage(struct core *c, const struct answer *a,
			  uint64_t rests_on, uint64_t until_ms,
			  struct ask **out)
{
	struct answer full = *a;
	int rc;

	*out = NULL;
	if (c->personal && operation_note_personal(c, a, &rests_on) != OK)
		return E_NOMEM;
	if (!c->operation)
		return stage(c, a, rests_on, until_ms, out);
	rc = operation_note(c, &full, &rests_on);
	return rc == OK ? stage(c, &full, rests_on, 0, out) : rc;
}

int answer_stage(struct core *c, const struct answer *a, uint64_t rests_on,
		 uint64_t until_ms, struct ask **out)
{
	struct answer full = *a;

	if (until_ms == 0 && !c->operation)
		until_ms = await_xa(c, &full);
	return note_and_stage(c, &full, rests_on, until_ms, out);
}

void answer_commit(struct core *c, struct ask *ask)
{
	if (ask)
		promise_add(c, &ask->promise, PROMISE_ASK, ask->promise.seq);
}

void answer_discard(struct core *c, struct ask *ask)
{
	model_free_bytes(c->mem, ask->answer.detail);
	model_free_bytes(c->mem, ask->answer.name);
	model_free_bytes(c->mem, ask->answer.version);
	model_free_bytes(c->mem, ask->answer.change);
	mem_free(c->mem, ask->what);
	c->n_timers--;
	mem_free(c->mem, ask);
}

int answer_give(struct core *c, const struct answer *a, uint64_t rests_on)
{
	struct ask *ask;
	int rc = note_and_stage(c, a, rests_on, 0, &ask);

	if (rc == OK)
		answer_commit(c, ask);
	return rc;
}

uint64_t answer_until(const struct core *c, const struct request *rq)
{
	uint64_t wait = rq->wait_ms;

	if (wait > c->config.reply_wait_ms_max)
		wait = c->config.reply_wait_ms_max;
	return wait ? c->now_ms + wait : 0;
}

uint64_t answer_rests_on(const struct core *c, const struct gtx *g)
{
	(void)c;
	return g->decision.seq;
}

uint64_t answer_about_rests_on(const struct core *c, uint64_t gtx)
{
	const struct gtx *g = gtx_find(c, gtx);
	const struct tomb *tomb = g ? NULL : tombs_find(&c->tombs, gtx);

	if (g)
		return answer_rests_on(c, g);
	return tomb && !tomb->lazy ? tomb->seq : 0; /* lazy: of a saga */
}

static bool is_first_attempt(const struct job *j)
{
	return j->failures == 0 &&
	       (j->place == PLACE_FLIGHT || j->place == PLACE_HELD ||
		j->place == PLACE_SILENT ||
		(j->place == PLACE_QUEUED && lane_served(j->lane)));
}

static bool has_first_attempt(const struct gtx *g)
{
	LIST_EACH(node, &g->branches)
		if (is_first_attempt(&branch_at(node)->job))
			return true;
	return g->inquiry && is_first_attempt(&g->inquiry->job);
}

/* Is there still a reason to wait for phase two? */
static bool ask_waits(const struct core *c, const struct gtx *g,
		      const struct ask *ask)
{
	return ask->until_ms > c->now_ms &&
	       (!ask->answer.awaits_xa || has_open_xa(g)) &&
	       (!ask->answer.skip_retries || has_first_attempt(g));
}

/* A first attempt can end in many ways: by an answer, a timeout, an operator, or the
 * loss of the last peer. An ask that skips retries therefore polls for that. */
static void ask_set_timer(struct core *c, struct ask *ask)
{
	uint64_t poll_ms = c->now_ms + FIRST_ATTEMPT_POLL_MS;

	timer_set(c, &ask->timer,
		  ask->answer.skip_retries && poll_ms < ask->until_ms
			  ? poll_ms
			  : ask->until_ms);
}

void ask_attach(struct core *c, struct gtx *g, struct ask *ask)
{
	list_append(&g->asks, &ask->of_gtx);
	ask_set_timer(c, ask);
}

/* It waits no longer; what it says rests on the transaction's decision. */
static void ask_release(struct core *c, struct gtx *g, struct ask *ask,
			enum gtx_status status)
{
	ask->answer.status = status;
	timer_stop(c, &ask->timer);
	list_remove(&ask->of_gtx);
	if (g->decision.seq <= c->stored) {
		list_append(&c->answers, &ask->of_gtx);
		return;
	}
	ask->until_ms = 0;
	promise_add(c, &ask->promise, PROMISE_ASK, g->decision.seq);
}

void asks_release(struct core *c, struct gtx *g, enum gtx_status status)
{
	LIST_EACH(node, &g->asks)
		ask_release(c, g, CONTAINER_OF(node, struct ask, of_gtx),
			    status);
}

void asks_review(struct core *c, struct gtx *g)
{
	LIST_EACH(node, &g->asks) {
		struct ask *ask = CONTAINER_OF(node, struct ask, of_gtx);

		if (ask->answer.awaits_xa && !has_open_xa(g))
			ask_release(c, g, ask, gtx_shown(g));
	}
}

void asks_discard(struct core *c, struct gtx *g)
{
	LIST_EACH(node, &g->asks) {
		struct ask *ask = CONTAINER_OF(node, struct ask, of_gtx);

		model_free_bytes(c->mem, ask->answer.detail);
		ask->answer.detail = (struct bytes){ 0 };
	}
}

int asks_stage(struct core *c, struct gtx *g, struct bytes detail)
{
	LIST_EACH(node, &g->asks) {
		struct ask *ask = CONTAINER_OF(node, struct ask, of_gtx);

		if (model_dup(&ask->answer.detail, c->mem, detail) != OK) {
			asks_discard(c, g);
			return E_NOMEM;
		}
	}
	return OK;
}

void ask_timeout(struct core *c, struct ask *ask)
{
	struct gtx *g = gtx_find(c, ask->answer.gtx);

	REQUIRE(g); /* else it would have been released */
	if (ask_waits(c, g, ask))
		ask_set_timer(c, ask);
	else
		ask_release(c, g, ask, gtx_shown(g));
}

/* ---- promises ---- */

/* It has ended while the answer stood in line. Who started a saga is told how it
 * was then: the document of its end is gone. */
static void say_end(const struct core *c, struct answer *a)
{
	const struct tomb *tomb = tombs_find(&c->tombs, a->gtx);

	if (!tomb || tomb->seq > c->stored || a->type == RQ_SAGA_START)
		return;
	a->status = tomb->status;
	a->mark = tomb->mark;
}

void keep_ask(struct core *c, struct ask *ask)
{
	struct gtx *g = gtx_find(c, ask->answer.gtx);

	if (g && ask_waits(c, g, ask) && !gtx_status_hung((int)gtx_shown(g))) {
		ask_attach(c, g, ask);
		return;
	}
	if (ask->until_ms && g)
		ask->answer.status = gtx_shown(g);
	else if (ask->until_ms)
		say_end(c, &ask->answer);
	list_append(&c->answers, &ask->of_gtx);
}

int unit_answer(struct core *c)
{
	struct list *first = list_first(&c->answers);
	struct ask *ask;

	if (!first)
		return 0;
	ask = CONTAINER_OF(first, struct ask, of_gtx);
	if (emit(c, &ask->answer) != OK)
		return E_NOMEM;
	list_remove(first);
	list_append(&c->dead_asks, first);
	return 1;
}
