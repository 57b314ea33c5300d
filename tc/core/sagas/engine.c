#include "tc/core/sagas/engine.h"

#include "tc/core/answer.h"
#include "tc/core/decide.h"
#include "tc/core/operation.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"

#include <inttypes.h>

#define DONE     "the saga engine reported success"
#define UNDONE   "the saga engine reported a complete rollback"
#define DOUBTFUL "the saga engine reported success, but may be compensating"
#define RUNNING                                                                \
	"; the engine may still be running and succeed, so this waits until "  \
	"it fails or times out (if its process is gone, retry)"

/* ---- being ---- */

/* Can it stand there? For rows. */
static bool engine_way_is(enum gtx_status way)
{
	return way == GTX_BEGIN || way == GTX_COMMIT_RETRYING ||
	       way == GTX_ROLLBACKING || way == GTX_ROLLBACK_RETRYING ||
	       way == GTX_TIMEOUT_ROLLBACKING ||
	       way == GTX_TIMEOUT_ROLLBACK_RETRYING;
}

static int engine_init(struct core *c, struct gtx *g,
		       const struct gtx_record *r)
{
	if (r->status != GTX_BEGIN || r->kind != KIND_PLAIN ||
	    r->check.len > 0 || !engine_way_is(r->way))
		return E_CORRUPT;
	if (inquiry_new(c, g, JOB_ENGINE, r->engine) != OK)
		return E_NOMEM;
	g->inquiry->way = r->way;
	/* told by an earlier life */
	g->inquiry->undoing = gtx_deciding_rollback(r->way);
	return OK;
}

static void engine_record(const struct gtx *g, struct gtx_record *r)
{
	r->engine = g->inquiry->job.lane->resource->name;
	r->way = g->inquiry->way;
}

static void engine_describe(const struct gtx *g, struct gtx_facts *f)
{
	const struct job *j = &g->inquiry->job;

	f->error = g->inquiry->error;
	f->stalled = true;
	if (!inquiry_is_open(g))
		return;
	f->asked = j->lane;
	f->timer = &j->timer;
	f->next = j->place == PLACE_FLIGHT ? NEXT_ANSWER : NEXT_ATTEMPT;
}

/*
 * Only the timeout stops a running engine. Compensation before then would miss the
 * steps that the engine goes on to run.
 */
static uint64_t until_timeout_ms(const struct core *c, const struct gtx *g)
{
	uint64_t age_ms = gtx_age_ms(g, c->now_ms);

	return age_ms < g->timeout_ms ? g->timeout_ms - age_ms : 0;
}

static void engine_schedule(struct core *c, struct gtx *g)
{
	struct inquiry *e = g->inquiry;
	uint64_t in_ms = until_timeout_ms(c, g);

	if (e->way == GTX_ROLLBACKING && in_ms > 0)
		job_due(c, &e->job, in_ms);
	else
		job_queue(c, &e->job);
}

static void engine_pause(struct core *c, struct gtx *g, bool paused)
{
	struct job *j = &g->inquiry->job;

	if (paused) {
		job_stop(c, j);
		return;
	}
	job_go_on(j);
	if (j->place == PLACE_STOPPED)
		engine_schedule(c, g);
}

/* ---- which way ---- */

static bool goes_back(enum gtx_status way)
{
	return gtx_deciding_rollback(way);
}

static bool timed_out(enum gtx_status way)
{
	return way == GTX_TIMEOUT_ROLLBACKING ||
	       way == GTX_TIMEOUT_ROLLBACK_RETRYING;
}

/* It could not be undone, or nothing is known. */
static enum gtx_status back_again(enum gtx_status way)
{
	return timed_out(way) ? GTX_TIMEOUT_ROLLBACK_RETRYING
			      : GTX_ROLLBACK_RETRYING;
}

static struct bytes format_direction(struct core *c, const struct inquiry *e,
				     enum gtx_status way)
{
	struct bytes who = e->job.lane->resource->name;

	return fx_printf(&c->fx, "asking %.*s to %s", (int)who.len,
			 (const char *)who.data,
			 goes_back(way) ? "compensate the saga"
					: "continue the saga");
}

/* Forced: the engine may have been answered, and rests on it. */
static int stage_way(struct core *c, const struct inquiry *e,
		     enum gtx_status way, struct bytes why)
{
	const struct gtx *g = e->gtx;
	struct gtx_record r = gtx_record(g);

	r.way = way;
	if (r.decided_wall_ms == 0)
		r.decided_wall_ms = c->wall_ms;
	row_put_gtx(c, g, &r, true);
	row_history(c, &(struct history){
			       .gtx = g->party.number,
			       .kind = HISTORY_SENT,
			       .text = FX_LINE(&c->fx, why, BYTES(": "),
					       format_direction(c, e, way)) });
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}

/* It is told so after this time, or when who is at it has answered. */
static void commit_way(struct core *c, struct inquiry *e, enum gtx_status way,
		       uint64_t in_ms)
{
	struct gtx *g = e->gtx;

	e->way = way;
	if (g->decided_wall_ms == 0) {
		g->decided_ms = c->now_ms;
		g->decided_wall_ms = c->wall_ms;
	}
	timer_stop(c, &g->timer);
	job_hold(c, &e->job, row_seq(c));
	if (e->job.place == PLACE_FLIGHT)
		return;
	if (in_ms > 0)
		job_due(c, &e->job, in_ms);
	else
		job_queue(c, &e->job);
}

static int engine_timeout(struct core *c, struct gtx *g)
{
	struct bytes why = fx_printf(&c->fx, "timed out after %" PRIu64 " ms",
				     gtx_age_ms(g, c->now_ms));
	int rc = stage_way(c, g->inquiry, GTX_TIMEOUT_ROLLBACKING, why);

	if (rc == OK)
		commit_way(c, g->inquiry, GTX_TIMEOUT_ROLLBACKING, 0);
	return rc;
}

/* ---- telling it ---- */

/* Seata's engine looks at the status: what has timed out, and has the strategy to
 * go forward, is not undone. */
static void engine_command(struct core *c, const struct job *j,
			   struct command *out)
{
	enum gtx_status way = inquiry_of(j)->way;

	(void)c;
	out->type = goes_back(way) ? COMMAND_ROLLBACK : COMMAND_COMMIT;
	out->mode = MODE_SAGA;
	out->application_data = bytes_of(gtx_status_name((int)way));
}

static void engine_sent(struct core *c, struct job *j)
{
	struct inquiry *e = inquiry_of(j);

	(void)c;
	e->undoing = e->undoing || goes_back(e->way);
}

/* ---- what it says ---- */

static enum gtx_event end_of(const struct inquiry *e, bool done)
{
	return done                ? GTX_EV_COMMIT
	       : timed_out(e->way) ? GTX_EV_TIMEOUT
				   : GTX_EV_ROLLBACK;
}

/* One unit. The history hears the same once. */
static int try_again(struct core *c, struct inquiry *e, enum gtx_status way,
		     struct bytes text)
{
	struct gtx_record r = gtx_record(e->gtx);
	struct bytes error;

	text = model_cut(text, c->config.text_max);
	r.way = way;
	if (way != e->way)
		row_put_gtx(c, e->gtx, &r, true);
	if (way != e->way || !bytes_equal(text, e->error))
		row_history(c, &(struct history){
				       .gtx = e->gtx->party.number,
				       .kind = HISTORY_FAILED,
				       .attempt = e->job.attempts,
				       .text = fx_printf(
					       &c->fx,
					       "attempt %" PRIu32
					       " to end the saga failed, will "
					       "%s next: %.*s",
					       e->job.attempts,
					       goes_back(way) ? "compensate"
							      : "continue",
					       (int)text.len,
					       (const char *)text.data),
			       });
	if (!fx_ok(&c->fx) || model_dup(&error, c->mem, text) != OK)
		return E_NOMEM;
	model_free_bytes(c->mem, e->error);
	e->error = error;
	if (way != e->way)
		job_hold(c, &e->job, row_seq(c));
	e->way = way;
	e->job.failures++;
	job_due(c, &e->job, job_back_off(c, e->job.failures));
	return OK;
}

static int engine_lost(struct core *c, struct job *j, struct bytes error)
{
	struct inquiry *e = inquiry_of(j);
	enum gtx_status way = goes_back(e->way) ? back_again(e->way) : e->way;

	return try_again(c, e, way, error);
}

/*
 * Either command may be answered with either way: it is the engine's strategy. But
 * what could not be undone, when it is not to be undone any more, says nothing.
 */
static enum gtx_status next_way(const struct inquiry *e,
				const struct branch_done *done)
{
	bool was_back = done->type == COMMAND_ROLLBACK;

	if (was_back != goes_back(e->way))
		return e->way;
	/* Not done, then: it was undone when nobody heard of it, at least in part,
	 * and an engine does not go on with such a saga. */
	if (!was_back && e->undoing && done->status == BRANCH_COMMIT_RETRYABLE)
		return GTX_ROLLBACK_RETRYING;
	/* The strategy overrides a timeout, but not a rollback requested since. */
	if (done->status == BRANCH_COMMIT_RETRYABLE &&
	    e->way != GTX_ROLLBACKING)
		return GTX_COMMIT_RETRYING;
	if (done->status == BRANCH_ROLLBACK_RETRYABLE || was_back)
		return back_again(e->way);
	return e->way;
}

/* As of one that reports its end (handle_outcome): only a look tells. */
static int mark_outcome_in_doubt(struct core *c, struct inquiry *e)
{
	int rc;

	if (!goes_back(e->way))
		return OK;
	rc = stage_way(c, e, GTX_COMMIT_RETRYING, BYTES(DOUBTFUL));
	if (rc == OK)
		commit_way(c, e, GTX_COMMIT_RETRYING, 0);
	return rc;
}

static int engine_answered(struct core *c, const struct branch_done *done)
{
	struct inquiry *e = inquiry_answered(c, JOB_ENGINE, done);
	int rc;

	if (!e)
		return OK;
	switch (done->status) {
	case BRANCH_COMMITTED:
		if (e->undoing && !job_answered_by(&e->job, done))
			return mark_outcome_in_doubt(c, e);
		return decide_because(c, e->gtx, end_of(e, true), BYTES(DONE));
	case BRANCH_ROLLBACKED:
	case BRANCH_PHASE_ONE_FAILED: /* before anything was done */
		return decide_because(c, e->gtx, end_of(e, false),
				      BYTES(UNDONE));
	default:
		break;
	}
	if (!job_answered_by(&e->job, done))
		return OK;
	rc = try_again(c, e, next_way(e, done), done->error);
	if (rc == OK)
		e->undoing = false;
	return rc;
}

/* ---- requests ---- */

static int take_way(struct core *c, struct gtx *g, const struct request *rq,
		    enum gtx_status way)
{
	struct answer a = answer_about(rq, OK, g);
	struct inquiry *e = g->inquiry;
	struct bytes why = request_why(c, rq);
	bool stuck = rq->type == RQ_OUTCOME && rq->outcome != GTX_COMMITTED;
	bool running = rq->type == RQ_ROLLBACK && rq->actor.len > 0 &&
		       e->way == GTX_BEGIN;
	uint64_t in_ms = running ? until_timeout_ms(c, g) : 0;
	struct ask *ask;
	int rc;

	if (why.len == 0)
		why = stuck ? BYTES("the saga engine could not proceed")
		      : rq->type == RQ_OUTCOME ? BYTES(DOUBTFUL)
					       : BYTES("rollback requested");
	if (running)
		why = FX_LINE(&c->fx, why, BYTES(RUNNING));
	rc = stage_way(c, e, way, why);
	if (g->stopped.len == 0)
		a.status = way;
	if (rc == OK)
		rc = answer_stage(c, &a, row_seq(c), answer_until(c, rq), &ask);
	if (rc != OK)
		return rc;
	e->job.failures += stuck;
	commit_way(c, e, way, stuck ? job_back_off(c, e->job.failures) : in_ms);
	answer_commit(c, ask);
	return OK;
}

/* It is so already. */
static int reply_unchanged(struct core *c, struct gtx *g,
			   const struct request *rq)
{
	struct answer a = answer_about(rq, OK, g);
	struct ask *ask;
	int rc = answer_stage(c, &a, g->inquiry->job.held.seq,
			      answer_until(c, rq), &ask);

	if (rc == OK)
		answer_commit(c, ask);
	return rc;
}

static int engine_decision(struct core *c, struct gtx *g,
			   const struct request *rq)
{
	if (rq->type == RQ_COMMIT)
		return request_refuse(c, rq, g, E_STATE,
				      "only the engine that runs this saga can "
				      "report its success");
	/* After a mere timeout, the engine may choose to go forward. */
	if (rq->actor.len > 0 && timed_out(g->inquiry->way))
		return take_way(c, g, rq, GTX_ROLLBACKING);
	return goes_back(g->inquiry->way) ? reply_unchanged(c, g, rq)
					  : take_way(c, g, rq, GTX_ROLLBACKING);
}

static int end_as_reported(struct core *c, struct gtx *g,
			   const struct request *rq, bool done)
{
	struct request said = *rq;

	said.reason = done ? BYTES(DONE) : BYTES(UNDONE);
	return decide(c, g, end_of(g->inquiry, done), &said);
}

int handle_outcome(struct core *c, const struct request *rq)
{
	struct gtx *g;
	int rc = request_gtx(c, rq, &g);

	if (rc != OK || !g)
		return rc;
	if (!g->hooks->by_engine)
		return request_refuse(
			c, rq, g, E_STATE,
			"it is not a saga run by a service's own engine");
	/* The engine has stopped, so a requested rollback proceeds. */
	if (g->inquiry->way == GTX_ROLLBACKING &&
	    (rq->outcome == GTX_COMMIT_RETRYING ||
	     rq->outcome == GTX_ROLLBACK_RETRYING))
		return take_way(c, g, rq, GTX_ROLLBACK_RETRYING);
	switch (rq->outcome) {
	case GTX_COMMITTED:
		if (!g->inquiry->undoing)
			return end_as_reported(c, g, rq, true);
		return goes_back(g->inquiry->way)
			       ? take_way(c, g, rq, GTX_COMMIT_RETRYING)
			       : reply_unchanged(c, g, rq);
	case GTX_ROLLBACKED:
		return end_as_reported(c, g, rq, false);
	case GTX_COMMIT_RETRYING:
		/* A late report of a stuck run does not cancel a rollback. */
		return g->inquiry->way == rq->outcome ||
				       g->inquiry->way == GTX_ROLLBACK_RETRYING
			       ? reply_unchanged(c, g, rq)
			       : take_way(c, g, rq, rq->outcome);
	case GTX_ROLLBACK_RETRYING:
		return goes_back(g->inquiry->way)
			       ? reply_unchanged(c, g, rq)
			       : take_way(c, g, rq, rq->outcome);
	default:
		return request_refuse(c, rq, g, E_INVALID,
				      "an outcome is Committed, Rollbacked, "
				      "CommitRetrying or RollbackRetrying");
	}
}

/* ---- steps ---- */

/* What an engine can say of a step; its retries and compensations are the same
 * branch. None of these waits for an operator. */
static bool is_step_status(enum branch_status s)
{
	return s == BRANCH_UNKNOWN || s == BRANCH_PHASE_ONE_DONE ||
	       s == BRANCH_PHASE_ONE_FAILED || s == BRANCH_COMMITTED ||
	       s == BRANCH_COMMIT_RETRYABLE || s == BRANCH_ROLLBACKED ||
	       s == BRANCH_ROLLBACK_RETRYABLE;
}

/* For people: nothing rests on it, so nothing waits for the disk. */
static int engine_step(struct core *c, struct branch *b,
		       const struct request *rq)
{
	struct gtx *g = b->gtx;
	struct branch_record r = branch_record(b);
	struct answer a = answer_about(rq, OK, g);
	int rc;

	if (!is_step_status(rq->report))
		return request_refuse(c, rq, g, E_INVALID,
				      "invalid status for a saga step");
	a.branch = b->id;
	r.status = rq->report;
	if (r.status != b->status) {
		row_put_branch(c, b, g, &r, false);
		row_history(c, &(struct history){ .gtx = g->party.number,
						  .kind = HISTORY_REPORTED,
						  .branch = b->id,
						  .says = SAYS_STEP,
						  .code = rq->report });
	}
	rc = fx_ok(&c->fx) ? answer_give(c, &a, b->seq) : E_NOMEM;
	if (rc != OK)
		return rc;
	g->n_open += branch_finished(b->status);
	branch_becomes(c, b, r.status);
	g->n_open -= branch_finished(b->status);
	return OK;
}

static int engine_request(struct core *c, struct gtx *g,
			  const struct request *rq)
{
	struct branch *b =
		rq->type == RQ_REPORT ? branch_find(c, rq->branch) : NULL;

	if (rq->type == RQ_COMMIT || rq->type == RQ_ROLLBACK)
		return engine_decision(c, g, rq);
	if (b && b->gtx == g && b->mode == MODE_SAGA)
		return engine_step(c, b, rq);
	return KIND_PASS;
}

const struct kind_hooks engine_kind = {
	.by_engine = true,
	.init = engine_init,
	.record = engine_record,
	.request = engine_request,
	.timeout = engine_timeout,
	.pause = engine_pause,
	.describe = engine_describe,
};

const struct job_hooks engine_job = {
	.command = engine_command,
	.sent = engine_sent,
	.answered = engine_answered,
	.lost = engine_lost,
	.gtx = inquiry_gtx,
};
