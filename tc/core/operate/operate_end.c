#include "tc/core/operate.h"

#include "tc/core/answer.h"
#include "tc/core/phase_two.h"
#include "tc/core/register.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"

#include <inttypes.h>

/*
 * Give up, and delete: an end without the participants' word. The decision
 * stays what it is; what nobody confirmed is named for good.
 */

#define LINES_MAX 100 /* in the history; the archive names all */

static const char *verb_of(enum end_mark mark)
{
	return mark == END_DELETED ? "deleted" : "force-completed";
}

/* As what it counts. */
static enum branch_status counted(const struct gtx *g)
{
	return gtx_deciding_rollback(g->status) ? BRANCH_ROLLBACKED
						: BRANCH_COMMITTED;
}

static void say_branch(struct core *c, const struct branch *b)
{
	struct bytes name = resource_label(b->job.lane->resource);
	struct bytes text =
		fx_printf(&c->fx,
			  "branch %" PRIu64
			  ", %s on %.*s, is left unconfirmed (last status: %s)",
			  b->id, branch_mode_name((int)b->mode), (int)name.len,
			  (const char *)name.data,
			  branch_status_name((int)branch_shown(b)));

	row_history(c, &(struct history){ .gtx = b->gtx->party.number,
					  .kind = HISTORY_OPERATOR,
					  .branch = b->id,
					  .text = text });
}

static void say(struct core *c, const struct gtx *g, struct bytes why)
{
	size_t n = 0;

	row_history(c, &(struct history){ .gtx = g->party.number,
					  .kind = HISTORY_OPERATOR,
					  .text = why });
	LIST_EACH(node, &g->branches) {
		const struct branch *b =
			CONTAINER_OF(node, struct branch, of_gtx);

		if (!branch_finished(b->status) && n++ < LINES_MAX)
			say_branch(c, b);
	}
}

/* Answers about locks rest on the row that frees these. */
static void note_locks(struct core *c, const struct branch *b)
{
	if (b->locks)
		c->commit_seq = row_seq(c);
}

/* ---- all of it ---- */

static int stage_end(struct core *c, const struct request *rq, struct gtx *g,
		     enum end_mark mark, struct ending *e, struct ask **ask)
{
	struct ender by = { mark, operate_text(c, rq, verb_of(mark)) };
	enum gtx_status status =
		rq->type == RQ_COMMIT ? GTX_COMMITTED
				      : gtx_rule(gtx_way(g), GTX_EV_DONE).next;
	struct answer a = answer_about(rq, OK, g);
	int rc;

	say(c, g, by.why);
	rc = ending_stage(c, g, status, true, &by, e);
	if (rc != OK)
		return rc;
	a.branch = rq->branch;
	a.status = status;
	a.mark = mark;
	rc = answer_stage(c, &a, row_seq(c), 0, ask);
	if (rc != OK)
		ending_discard(c, g, e);
	return rc;
}

static int end(struct core *c, const struct request *rq, struct gtx *g,
	       enum end_mark mark)
{
	struct ending e;
	struct ask *ask;
	int rc = stage_end(c, rq, g, mark, &e, &ask);

	if (rc != OK)
		return rc;
	LIST_EACH(node, &g->branches)
		note_locks(c, CONTAINER_OF(node, struct branch, of_gtx));
	g->decision.seq = row_seq(c); /* on this rests what is said of it */
	waiters_of_gtx(c, g); /* of an engine's saga: it may still register */
	ending_commit(c, g, &e);
	answer_commit(c, ask);
	return OK;
}

int commit_saga_in_doubt(struct core *c, const struct request *rq,
			 struct gtx *g)
{
	return end(c, rq, g, END_GIVEN_UP);
}

/* ---- one branch, while others are open ---- */

static int stage_give_up(struct core *c, const struct request *rq,
			 struct branch *b, enum gtx_status next,
			 struct bytes *why, struct ask **ask)
{
	struct bytes text = operate_text(c, rq, verb_of(END_GIVEN_UP));
	struct branch_record r = branch_record(b);
	struct gtx_record gr = gtx_record(b->gtx);
	struct answer a = answer_about(rq, OK, b->gtx);

	if (!fx_ok(&c->fx) || branch_trouble_reserve(c, b) != OK ||
	    model_dup(why, c->mem, text) != OK)
		return E_NOMEM;
	r.status = counted(b->gtx);
	r.given_up = text;
	r.stopped = (struct bytes){ 0 };
	r.n_lock_keys = r.n_shared_keys = 0;
	row_put_branch(c, b, b->gtx, &r, true);
	gr.status = next;
	if (next != b->gtx->status)
		row_put_gtx(c, b->gtx, &gr, true);
	row_history(c, &(struct history){ .gtx = b->gtx->party.number,
					  .kind = HISTORY_OPERATOR,
					  .branch = b->id,
					  .text = text });
	say_branch(c, b);
	a.branch = b->id;
	if (b->gtx->stopped.len == 0)
		a.status = next;
	if (fx_ok(&c->fx) && answer_stage(c, &a, row_seq(c), 0, ask) == OK)
		return OK;
	model_free_bytes(c->mem, *why);
	return E_NOMEM;
}

static int give_up_one(struct core *c, const struct request *rq,
		       struct branch *b)
{
	struct gtx *g = b->gtx;
	bool last_hung = branch_hung(b->status) && g->n_hung == 1;
	enum gtx_status next =
		last_hung ? gtx_rule(g->status, GTX_EV_TAKEN_UP).next
			  : g->status;
	struct bytes why;
	struct ask *ask;
	int rc = stage_give_up(c, rq, b, next, &why, &ask);

	if (rc != OK)
		return rc;
	note_locks(c, b);
	model_free_bytes(c->mem, b->trouble->stopped);
	b->trouble->stopped = (struct bytes){ 0 };
	b->trouble->given_up = why;
	b->seq = row_seq(c);
	branch_becomes(c, b, counted(g));
	gtx_becomes(c, g, next);
	phase_two_finish(c, b);
	answer_commit(c, ask);
	return OK;
}

int handle_give_up(struct core *c, const struct request *rq)
{
	struct branch *b;
	struct gtx *g;
	int rc = operate_find(c, rq, &g, &b);

	if (rc != OK || !g)
		return rc;
	return b && g->n_open > 1 ? give_up_one(c, rq, b)
				  : end(c, rq, g, END_GIVEN_UP);
}

int handle_delete(struct core *c, const struct request *rq)
{
	struct branch *b;
	struct gtx *g;
	int rc;

	if (rq->branch)
		return request_deny(c, rq, E_INVALID,
				    "a single branch cannot be deleted; "
				    "force-complete it instead");
	rc = operate_find(c, rq, &g, &b);
	return rc != OK || !g ? rc : end(c, rq, g, END_DELETED);
}
