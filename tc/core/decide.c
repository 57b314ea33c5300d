#include "tc/core/decide.h"

#include "tc/core/answer.h"
#include "tc/core/operation.h"
#include "tc/core/register.h"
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
	int rc;

	/* The history is the only record of who decided it in bulk. */
	if (g->stored || (d->rq && d->rq->in_bulk))
		say_decision(c, g, d);
	rc = stage_rows(c, g, d);
	if (rc != OK || !d->rq)
		return rc;
	rc = stage_answer(c, g, d);
	if (rc != OK && d->ends)
		ending_discard(c, g, &d->ending);
	return rc;
}

static void free_locks(struct core *c, struct gtx *g)
{
	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);

		if (b->locks)
			c->commit_seq = row_seq(c);
		lock_set_free(b->locks, &c->locks);
		b->locks = NULL;
	}
}

static int carry_out(struct core *c, struct gtx *g, enum gtx_event event,
		     struct decision d)
{
	int rc = stage(c, g, &d);

	if (rc != OK)
		return rc;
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
