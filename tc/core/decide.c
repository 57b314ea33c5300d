#include "tc/core/decide.h"

#include "base/credential.h"
#include "tc/core/answer.h"
#include "tc/core/database_waits.h"
#include "tc/core/operation.h"
#include "tc/core/parts/lock_denial.h"
#include "tc/core/queue.h"
#include "tc/core/register.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"

#include <inttypes.h>

/*
 * The decision.
 *
 * Why locks may go in the step that decides to commit, before the decision is
 * durable: rows reach the disk in the order of steps, each step all or none.
 * Who takes the key afterwards does so in a row of this step or a later one.
 * So whenever that row survives a crash the decision does too, and until that
 * row is durable nobody has been told anything (I1: a row that rests on a freed
 * lock never survives the row that freed it). A look (RQ_LOCK_CHECK) leaves no
 * row; its answer rests on the last decision that freed locks (.commit_seq).
 *
 * The same order makes lazy rows safe on the way back: an undone branch's
 * removal is in front of the row of whoever got its lock next.
 */

/* Nobody has to wait for its phase two: the work is committed already, or
 * will be done at some time by others. */
static bool commits_later(enum branch_mode mode)
{
	return mode == MODE_AT || mode == MODE_MSG || mode == MODE_SAGA ||
	       mode == MODE_SAGA_ANNOTATION;
}

static bool all_commit_later(const struct gtx *g)
{
	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);

		if (!commits_later(b->mode))
			return false;
	}
	return g->n_open > 0;
}

struct decision {
	enum gtx_status status; /* after it */
	bool commit;
	bool ends;                /* nothing is left to do: status is final */
	const struct request *rq; /* to be answered, or NULL */
	const char *refused;      /* the answer is no, because */
	struct bytes why;         /* for the history */
	struct ending ending;
	struct ask *ask;
};

static struct decision plan(const struct gtx *g, enum gtx_event event)
{
	struct decision d = { .commit = event == GTX_EV_COMMIT };
	struct gtx_rule rule;

	if (d.commit && all_commit_later(g))
		event = GTX_EV_COMMIT_ASYNC;
	rule = gtx_rule(g->status, event);
	REQUIRE(rule.verdict == VERDICT_MOVE);
	d.status = rule.next;
	d.ends = g->n_open == 0 ||
		 g->hooks->by_engine; /* which has done the work */
	if (d.ends)
		d.status = gtx_rule(d.status, GTX_EV_DONE).next;
	return d;
}

static void say_decision(struct core *c, const struct gtx *g,
			 const struct decision *d)
{
	enum sentence says = d->commit ? SAYS_COMMIT
			     : d->status == GTX_TIMEOUT_ROLLBACKING ||
					     d->status == GTX_TIMEOUT_ROLLBACKED
				     ? SAYS_TIMED_OUT
				     : SAYS_ROLLBACK;

	row_history(c, &(struct history){
			       .gtx = g->party.number,
			       .kind = HISTORY_DECIDED,
			       .says = says,
			       .number = (uint32_t)g->n_open,
			       .text = fx_copy(
				       &c->fx,
				       model_cut(d->why, c->config.text_max)),
		       });
}

static void say_lock_denial(struct core *c, const struct gtx *g)
{
	struct buf text;

	buf_init(&text, &c->fx.arena.as_mem);
	lock_denial_print(&text, g->denial, &c->peers, c->config.coordinator);
	row_history(c, &(struct history){ .gtx = g->party.number,
					  .kind = HISTORY_NOTE,
					  .text = fx_take(&c->fx, &text) });
}

static int stage_rows(struct core *c, struct gtx *g, struct decision *d)
{
	struct gtx_record r = gtx_record(g);

	if (d->ends)
		return ending_stage(c, g, d->status, g->stored, NULL,
				    &d->ending);
	r.status = d->status;
	r.decided_wall_ms = c->wall_ms;
	r.turn = g->has_keys ? c->turns + 1 : 0;
	row_put_gtx(c, g, &r, true);
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}

static int stage_answer(struct core *c, struct gtx *g, struct decision *d)
{
	struct answer a = answer_about(d->rq, d->refused ? E_STATE : OK, g);
	bool waits = !d->ends && !d->refused;

	a.status = d->status;
	a.what = d->refused;
	return answer_stage(c, &a, g->stored ? row_seq(c) : 0,
			    waits ? answer_until(c, d->rq) : 0, &d->ask);
}

static int stage(struct core *c, struct gtx *g, struct decision *d)
{
	const bool denied = !d->commit && g->denial && g->denial->holder;
	int rc;

	if (denied)
		say_lock_denial(c, g);
	/* The history is the only record of who decided it in bulk. */
	if (g->stored || denied ||
	    (d->rq && (d->rq->in_bulk || is_personal(d->rq))))
		say_decision(c, g, d);
	rc = stage_rows(c, g, d);
	if (rc != OK || !d->rq)
		return rc;
	rc = stage_answer(c, g, d);
	if (rc != OK && d->ends)
		ending_discard(c, g, &d->ending);
	return rc;
}

/* A reader's snapshot may hold the state between two branches, which never commits. */
static void note_states_between_branches(struct core *c, const struct gtx *g)
{
	const struct lock_set *previous = NULL;

	LIST_EACH(node, &g->branches) {
		const struct branch *b =
			CONTAINER_OF(node, struct branch, of_gtx);
		const struct lock_set *set = b->locks;

		/* Under capture, readers wait in the database. */
		if (!set || (set->n == set->n_shared && !set->marks) ||
		    b->mode != MODE_AT || branch_is_captured(b))
			continue;
		for (size_t i = 0; i < set->n - set->n_shared; i++) {
			const struct lock *l = lock_set_at(set, i);

			if (l->holds > 1)
				undo_times_note(&c->undo_times, l->node.hash);
		}
		if (previous)
			split_times_note(&c->split_times, previous, set,
					 c->undo_times.now_us);
		previous = set;
	}
}

static void free_locks(struct core *c, struct gtx *g)
{
	note_states_between_branches(c, g);
	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);

		if (b->locks)
			c->commit_seq = row_seq(c);
		branch_commit_locks(c, b);
	}
}

static int carry_out(struct core *c, struct gtx *g, enum gtx_event event,
		     struct decision d)
{
	struct bytes reason =
		model_cut(d.why, d.commit ? 0 : c->config.text_max);
	int rc = model_dup(&g->rollback_reason, c->mem, reason);

	if (rc == OK)
		rc = stage(c, g, &d);
	if (rc != OK) {
		model_free_bytes(c->mem, g->rollback_reason);
		g->rollback_reason = (struct bytes){ 0 };
		return rc;
	}
	gtx_becomes(c, g, d.status);
	g->in_doubt = false;
	g->decided_ms = c->now_ms;
	g->decided_wall_ms = c->wall_ms;
	if (g->has_keys)
		g->turn = ++c->turns;
	if (g->has_keys && d.commit)
		gtx_join_lines(c, g);
	g->decision.seq = g->stored ? row_seq(c) : 0;
	timer_stop(c, &g->timer);
	inquiry_stop(c, g);
	c->stats.timed_out += event == GTX_EV_TIMEOUT;
	if (d.commit || g->hooks->by_engine) {
		free_locks(c, g);
	} else {
		g->party.closing = true;
		waiters_for_gtx(c, g);
	}
	waiters_of_gtx(c, g);
	queue_review(c, g);
	held_commits_wake(c, g);
	if (d.ends)
		ending_commit(c, g, &d.ending);
	else
		promise_add(c, &g->decision, PROMISE_DECISION, g->decision.seq);
	answer_commit(c, d.ask);
	return OK;
}

int decide(struct core *c, struct gtx *g, enum gtx_event event,
	   const struct request *rq)
{
	struct decision d = plan(g, event);

	d.rq = rq;
	if (rq)
		d.why = request_why(c, rq);
	return carry_out(c, g, event, d);
}

int decide_because(struct core *c, struct gtx *g, enum gtx_event event,
		   struct bytes why)
{
	struct decision d = plan(g, event);

	d.why = why;
	return carry_out(c, g, event, d);
}

int decide_against(struct core *c, struct gtx *g, const struct request *rq,
		   const char *refusal, struct bytes why)
{
	struct decision d = plan(g, GTX_EV_ROLLBACK);

	d.rq = rq;
	d.refused = refusal;
	d.why = why;
	return carry_out(c, g, GTX_EV_ROLLBACK, d);
}

static int plain_timeout(struct core *c, struct gtx *g)
{
	return decide(c, g, GTX_EV_TIMEOUT, NULL);
}

const struct kind_hooks plain_kind = { .timeout = plain_timeout };

/* ---- open work ---- */

/* gtx.work is a sequence of these: key u64, state u8, mode u8, resource (u32 length). */
struct work_entry {
	uint64_t key;
	uint8_t state; /* enum work_state */
	uint8_t mode;  /* enum branch_mode, or WORK_OF_CALL */
	struct bytes resource;
};

enum work_state { WORK_OPEN, WORK_FAILED, WORK_WITHDRAWN };

/* An older treatyd takes this mode for a local transaction, and so does not commit either. */
#define WORK_OF_CALL       0x80
#define RESOURCE_SHOWN_MAX 200

static bool read_entry(struct reader *r, struct work_entry *e)
{
	e->key = read_u64(r);
	e->state = read_u8(r);
	e->mode = read_u8(r);
	e->resource = read_bytes(r);
	return !r->failed;
}

static void put_entry(struct buf *out, const struct work_entry *e)
{
	buf_put_u64(out, e->key);
	buf_put_u8(out, e->state);
	buf_put_u8(out, e->mode);
	buf_put_bytes(out, e->resource);
}

/* Writes the list as it is after the request, and returns its number of entries. */
static size_t put_updated(struct buf *out, const struct gtx *g,
			  const struct request *rq)
{
	struct reader r = reader_of(g->work);
	const bool failed = rq->report == BRANCH_PHASE_ONE_FAILED;
	struct work_entry e;
	bool known = false;
	size_t n = 0;

	while (read_entry(&r, &e)) {
		known |= e.key == rq->client_key;
		if (e.key == rq->client_key && e.state == WORK_OPEN &&
		    rq->report != BRANCH_REGISTERED) {
			if (failed)
				e.state = WORK_FAILED;
			else if (rq->report == BRANCH_RDONLY && g->commit_by_ms)
				e.state = WORK_WITHDRAWN;
			else
				continue;
		}
		put_entry(out, &e);
		n++;
	}
	/* An HTTP client announces no single statement, whose COMMIT can still get lost. */
	if (known ||
	    !(rq->report == BRANCH_REGISTERED || (failed && rq->sent_once)))
		return n;
	put_entry(out, &(struct work_entry){
			       .key = rq->client_key,
			       .state = failed ? WORK_FAILED : WORK_OPEN,
			       .mode = rq->needs_receipt ? WORK_OF_CALL
							 : (uint8_t)rq->mode,
			       .resource = model_cut(rq->resource,
						     RESOURCE_SHOWN_MAX) });
	return n + 1;
}

int handle_work(struct core *c, const struct request *rq)
{
	struct bytes list = { 0 };
	uint64_t rests_on = 0;
	struct buf updated;
	struct answer a;
	struct gtx *g;
	int rc = request_gtx(c, rq, &g);

	if (rc != OK || !g)
		return rc;
	if (g->status != GTX_BEGIN || g->kind == KIND_SAGA)
		return request_refuse(c, rq, g, E_STATE,
				      "it accepts no more branches");
	if (rq->report != BRANCH_REGISTERED &&
	    rq->report != BRANCH_PHASE_ONE_DONE &&
	    rq->report != BRANCH_PHASE_ONE_FAILED &&
	    rq->report != BRANCH_RDONLY)
		return request_refuse(
			c, rq, g, E_INVALID,
			"the status of work is Registered, PhaseOne_Done, _Failed or _RDONLY");
	a = answer_about(rq, OK, g);
	/* Messages and the sagas of Seata's engine are not decided by a commit alone. */
	if (g->hooks != &plain_kind)
		return answer_give(c, &a, 0);
	buf_init(&updated, &c->fx.arena.as_mem);
	if (put_updated(&updated, g, rq) > c->config.branches_per_gtx_max &&
	    updated.len > g->work.len)
		return request_refuse(
			c, rq, g, E_LIMIT,
			"more open local transactions than branches_max");
	if (buf_error(&updated) != OK ||
	    model_dup(&list, c->mem, buf_bytes(&updated)) != OK)
		return E_NOMEM;
	if (g->stored) {
		/* A crash that loses a good end of work only prevents the commit. */
		const bool forced = rq->sent_once &&
				    (rq->report == BRANCH_REGISTERED ||
				     rq->report == BRANCH_PHASE_ONE_FAILED);
		struct gtx_record r = gtx_record(g);

		r.work = list;
		row_put_gtx(c, g, &r, forced);
		/* The agent does not wait for this reply. Until it has it, it repeats
		 * the request after a reconnect, so a crash cannot reopen the work. */
		if (rq->sent_once ? forced
				  : rq->report == BRANCH_PHASE_ONE_DONE)
			rests_on = row_seq(c);
	}
	if (!fx_ok(&c->fx) || answer_give(c, &a, rests_on) != OK) {
		model_free_bytes(c->mem, list);
		return E_NOMEM;
	}
	model_free_bytes(c->mem, g->work);
	g->work = list;
	held_commits_wake(c, g);
	return OK;
}

static int hold_commit(struct core *c, struct gtx *g, const struct request *rq)
{
	struct held_commit *h =
		timer_reserve(c) == OK ? mem_alloc(c->mem, sizeof *h) : NULL;

	if (h)
		h->rq = request_dup(c->mem, rq, false);
	if (!h || !h->rq) {
		mem_free(c->mem, h);
		return E_NOMEM;
	}
	if (!g->commit_by_ms)
		g->commit_by_ms = c->now_ms + OPEN_WORK_WAIT_MS;
	c->n_timers++;
	c->n_held_commits++;
	h->gtx = g->party.number;
	h->timer.node.kind = TIMER_COMMIT;
	timer_set(c, &h->timer, g->commit_by_ms);
	list_init(&h->node);
	list_append(&c->held_commits, &h->node);
	return OK;
}

static const char *what_happened(const struct work_entry *e)
{
	if (e->mode == WORK_OF_CALL && e->state == WORK_OPEN)
		return "left work in it, but its caller has no receipt: the handler failed after a write, its response was lost, or the request was repeated; run the transaction again; with a package, return a decline instead of throwing it, or on HTTP put the route behind Once";
	if (e->mode == WORK_OF_CALL && e->state == WORK_FAILED)
		return "lost work, or got a success without a receipt from a service that it called; see its log";
	if (e->state == WORK_OPEN)
		return "had not finished; finish all work before the commit, and in a callee before its response";
	if (e->mode == MODE_TCC)
		return "failed";
	return e->state == WORK_FAILED
		       ? "lost its connection"
		       : "was rolled back while the commit waited for it";
}

static bool is_presented(const struct work_entry *e, struct bytes receipts)
{
	struct reader r = reader_of(receipts);

	for (size_t i = 0; i < receipts.len / sizeof e->key; i++)
		if (read_u64(&r) == e->key)
			return e->state == WORK_OPEN;
	return false;
}

static bool can_still_finish(const struct work_entry *e)
{
	return e->state == WORK_OPEN && e->mode != WORK_OF_CALL;
}

int open_work_commit(struct core *c, struct gtx *g, const struct request *rq)
{
	struct reader r = reader_of(g->work);
	struct work_entry e, worst = { 0 };
	bool unfinished = false;
	struct buf why;

	while (can_still_finish(&worst) && read_entry(&r, &e)) {
		if (is_presented(&e, rq->receipts))
			continue;
		worst = e;
		unfinished = true;
	}
	if (!unfinished)
		return decide(c, g, GTX_EV_COMMIT, rq);
	if (!c->operation && can_still_finish(&worst) &&
	    (!g->commit_by_ms || c->now_ms < g->commit_by_ms) &&
	    c->n_held_commits <= c->config.gtx_max)
		return hold_commit(c, g, rq);
	buf_init(&why, &c->fx.arena.as_mem);
	buf_printf(&why, "it cannot commit, because %s ",
		   worst.mode == WORK_OF_CALL ? "a call to"
		   : worst.mode == MODE_TCC   ? "the try of"
					      : "a local transaction on");
	credential_put(&why, worst.resource);
	buf_printf(&why, " %s", what_happened(&worst));
	if (buf_error(&why) != OK)
		return E_NOMEM;
	/* An operator who asks for a commit does not get the opposite. */
	return c->operation ? request_refuse(c, rq, g, E_STATE, buf_text(&why))
			    : decide_against(c, g, rq, buf_text(&why),
					     buf_bytes(&why));
}
