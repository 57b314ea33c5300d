#include "tc/core/operate.h"

#include "base/command.h"
#include "tc/core/answer.h"
#include "tc/core/operation.h"
#include "tc/core/phase_two.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"

#include <inttypes.h>

/*
 * Try again, and what to do about a dirty branch.
 */

static bool undecided(const struct gtx *g)
{
	return g->status == GTX_BEGIN;
}

static enum branch_status taken_up(const struct gtx *g, const struct branch *b)
{
	enum branch_event e = gtx_deciding_rollback(g->status)
				      ? BRANCH_EV_ROLLBACK_TAKEN_UP
				      : BRANCH_EV_COMMIT_TAKEN_UP;

	return branch_hung(b->status) ? branch_rule(b->status, e).next
				      : b->status;
}

/* ---- retry ---- */

static bool is_meant(const struct request *rq, const struct branch *b)
{
	return (rq->branch == 0 || rq->branch == b->id) &&
	       !branch_finished(b->status) &&
	       (rq->type != RQ_RETRY || !branch_is_stopped(b));
}

/* What the transaction's status will be. */
static enum gtx_status after_retry(const struct gtx *g,
				   const struct request *rq)
{
	size_t hung = g->n_hung;

	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);

		hung -= is_meant(rq, b) && branch_hung(b->status);
	}
	return hung == 0 ? gtx_rule(g->status, GTX_EV_TAKEN_UP).next
			 : g->status;
}

static void say_retry(struct core *c, const struct gtx *g,
		      const struct request *rq)
{
	struct bytes why = request_why(c, rq);

	row_history(c,
		    &(struct history){
			    .gtx = g->party.number,
			    .kind = HISTORY_OPERATOR,
			    .branch = rq->branch,
			    .text = fx_printf(&c->fx, "retry requested%s%.*s",
					      why.len ? ": " : "", (int)why.len,
					      (const char *)why.data),
		    });
}

static int stage_retry(struct core *c, struct gtx *g, const struct request *rq,
		       enum gtx_status next)
{
	struct gtx_record gr = gtx_record(g);

	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);
		struct branch_record r = branch_record(b);

		if (!is_meant(rq, b) || !branch_hung(b->status))
			continue;
		r.status = taken_up(g, b);
		r.failures = 0;
		row_put_branch(c, b, g, &r, false);
	}
	gr.status = next;
	if (next != g->status)
		row_put_gtx(c, g, &gr, false);
	say_retry(c, g, rq);
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}

/* A delivery that only waits for its time is not meant by "all". */
static bool too_early(const struct core *c, const struct request *rq,
		      const struct branch *b)
{
	return rq->branch == 0 && b->job.place == PLACE_DUE &&
	       delivery_rest_ms(c, b) > 0;
}

static void take_up(struct core *c, struct branch *b)
{
	branch_becomes(c, b, taken_up(b->gtx, b));
	b->job.failures = 0;
	if (b->job.place == PLACE_HUNG || b->job.place == PLACE_DUE)
		phase_two_again(c, b);
}

/* A message in doubt, or a saga whose engine got stuck: ask for its outcome again,
 * without a pause. */
static int ask_now(struct core *c, struct gtx *g, struct job *j,
		   const struct request *rq)
{
	struct answer a = answer_about(rq, OK, g);
	int rc;

	say_retry(c, g, rq);
	rc = fx_ok(&c->fx) ? answer_give(c, &a, answer_rests_on(c, g))
			   : E_NOMEM;
	if (rc == OK && j->place == PLACE_DUE)
		job_queue(c, j);
	return rc;
}

int handle_retry(struct core *c, const struct request *rq)
{
	enum gtx_status next;
	struct answer a;
	struct branch *b;
	struct gtx *g;
	int rc = request_gtx(c, rq, &g);

	if (rc != OK || !g)
		return rc;
	if (inquiry_is_open(g) && g->stopped.len == 0)
		return ask_now(c, g, &g->inquiry->job, rq);
	if (undecided(g) && g->stopped.len == 0)
		return operate_refuse(c, rq, g, E_STATE,
				      "there is nothing to retry before it is "
				      "committed or rolled back");
	b = rq->branch ? branch_find(c, rq->branch) : NULL;
	if (rq->branch && (!b || b->gtx != g))
		return operate_refuse(c, rq, g, E_NOTFOUND, NULL);
	if (rq->replay && b && branch_finished(b->status))
		return operate_refuse(
			c, rq, g, E_STATE,
			"this delivery was force-completed, and cannot be replayed");
	if (g->stopped.len > 0 || (b && branch_is_stopped(b)))
		return operate_refuse(c, rq, g, E_STATE,
				      "it is paused: resume it first");
	next = after_retry(g, rq);
	rc = stage_retry(c, g, rq, next);
	a = answer_about(rq, OK, g);
	a.status = next;
	a.branch = rq->branch;
	if (rc == OK)
		rc = answer_give(c, &a, answer_rests_on(c, g));
	if (rc != OK)
		return rc;
	LIST_EACH(node, &g->branches) {
		b = CONTAINER_OF(node, struct branch, of_gtx);
		if (!is_meant(rq, b) || too_early(c, rq, b))
			continue;
		if (b->mode == MODE_AT && branch_hung(b->status) &&
		    branch_trouble(b)->detail.len > 0)
			b->trouble->intervention = INTERVENTION_RETRY;
		take_up(c, b);
	}
	gtx_becomes(c, g, next);
	return OK;
}

/* ---- resolve ---- */

static int stage_resolve(struct core *c, struct branch *b,
			 const struct request *rq, struct bytes values,
			 enum gtx_status next)
{
	struct gtx *g = b->gtx;
	struct branch_record r = branch_record(b);
	struct gtx_record gr = gtx_record(g);
	struct bytes why = request_why(c, rq);

	r.status = taken_up(g, b);
	r.failures = 0;
	r.resolution = rq->resolution;
	r.values = values;
	row_put_branch(c, b, g, &r, true);
	gr.status = next;
	if (next != g->status)
		row_put_gtx(c, g, &gr, false);
	row_history(c, &(struct history){
			       .gtx = g->party.number,
			       .kind = HISTORY_OPERATOR,
			       .branch = b->id,
			       .text = fx_printf(
				       &c->fx,
				       "branch %" PRIu64 " resolved: %s%s%.*s",
				       b->id, resolution_words(rq->resolution),
				       why.len ? ": " : "", (int)why.len,
				       (const char *)why.data),
		       });
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}

static void commit_resolve(struct core *c, struct branch *b,
			   const struct request *rq, struct bytes values)
{
	model_free_bytes(c->mem, b->trouble->values);
	b->trouble->values = values;
	b->trouble->intervention = INTERVENTION_RESOLVE;
	b->resolution = rq->resolution;
	b->resolution_unused = true;
	b->seq = row_seq(c);
	job_hold(c, &b->job, row_seq(c));
	take_up(c, b);
	if (b->job.place == PLACE_QUEUED)
		job_queue(c, &b->job); /* now held until it is durable */
}

static int resolve(struct core *c, struct branch *b, const struct request *rq)
{
	struct gtx *g = b->gtx;
	struct request only = { .branch = b->id };
	enum gtx_status next = after_retry(g, &only);
	struct answer a = answer_about(rq, OK, g);
	struct bytes values;
	struct ask *ask;

	if (branch_trouble_reserve(c, b) != OK ||
	    model_dup(&values, c->mem, rq->text) != OK)
		return E_NOMEM;
	a.branch = b->id;
	if (g->stopped.len == 0)
		a.status = next;
	if (stage_resolve(c, b, rq, values, next) != OK ||
	    answer_stage(c, &a, row_seq(c), 0, &ask) != OK) {
		model_free_bytes(c->mem, values);
		return E_NOMEM;
	}
	commit_resolve(c, b, rq, values);
	gtx_becomes(c, g, next);
	answer_commit(c, ask);
	return OK;
}

/* Somebody else ended it, against the decision. A person has looked, repaired
 * what there was to repair, and says that it may count as done. */
static int acknowledge(struct core *c, struct branch *b,
		       const struct request *rq)
{
	struct gtx *g = b->gtx;
	struct answer a = answer_about(rq, OK, g);

	if (rq->resolution != RESOLVE_KEEP_CURRENT || rq->text.len > 0)
		return operate_refuse(
			c, rq, g, E_INVALID,
			"the heuristic outcome of an XA branch can only be "
			"acknowledged: resolve it by keeping the current data");
	if (b->resolution == rq->resolution && !branch_hung(b->status)) {
		a.branch = b->id; /* once more */
		return answer_give(c, &a, b->seq);
	}
	if (!g->started || b->status == BRANCH_STOP_RETRY ||
	    !branch_hung(b->status))
		return operate_refuse(c, rq, g, E_STATE,
				      "this branch has no heuristic outcome");
	return resolve(c, b, rq);
}

int handle_resolve(struct core *c, const struct request *rq)
{
	struct branch *b;
	struct gtx *g;
	int rc = request_gtx(c, rq, &g);

	if (rc != OK || !g)
		return rc;
	b = branch_find(c, rq->branch);
	if (!b || b->gtx != g)
		return operate_refuse(c, rq, g, E_NOTFOUND, NULL);
	if ((int)rq->resolution <= RESOLVE_NONE ||
	    rq->resolution > RESOLVE_VALUES)
		return operate_refuse(c, rq, g, E_INVALID,
				      "unknown resolution");
	/* Seata's protocol cannot carry a resolution to the client. */
	if (branch_is_seata(b) && b->mode == MODE_AT)
		return operate_refuse(
			c, rq, g, E_INVALID,
			"a Seata client cannot carry out a resolution: repair the "
			"rows with treaty tx resolve XID BRANCH --undo DSN, which "
			"writes to the service's database");
	if (branch_is_seata(b))
		return operate_refuse(
			c, rq, g, E_INVALID,
			"a Seata client cannot carry out a resolution: correct the "
			"data by hand, then force-complete the branch");
	if (b->mode == MODE_XA)
		return acknowledge(c, b, rq);
	if (b->mode != MODE_AT)
		return operate_refuse(
			c, rq, g, E_INVALID,
			"only AT branches (dirty rows) and XA branches "
			"(heuristic outcomes) can be resolved");
	if (rq->text.len > c->config.application_data_max)
		return operate_refuse(
			c, rq, g, E_LIMIT,
			"values longer than application_data_max");
	if (!gtx_deciding_rollback(g->status) || branch_finished(b->status))
		return operate_refuse(c, rq, g, E_STATE,
				      "this branch is not being rolled back");
	return resolve(c, b, rq);
}

/* ---- who was told ---- */

int handle_told(struct core *c, const struct hung_told *told)
{
	struct gtx *g = gtx_find(c, told->gtx);
	struct gtx_record r;

	if (!g || g->told || !gtx_status_hung((int)g->status) ||
	    g->hung_wall_ms != told->hung_wall_ms)
		return OK;
	r = gtx_record(g);
	r.told = true;
	row_put_gtx(c, g, &r, true);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	g->told = true;
	return OK;
}
