#include "tc/core/sagas/saga_wait.h"

#include "base/instant.h"
#include "tc/core/answer.h"
#include "tc/core/operation.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"
#include "tc/core/sagas/saga_ask.h"
#include "tc/core/sagas/saga_call.h"
#include "tc/core/sagas/saga_delivery.h"
#include "tc/core/sagas/saga_find.h"

#define RESULT_SHOWN 200 /* bytes of it in the history */

/* ---- the answer ---- */

static struct saga_event event_of(const struct request *rq)
{
	return (struct saga_event){
		.type = SAGA_EV_OUTSIDE,
		.task = rq->task,
		.step = rq->name,
		.answer = rq->move == MOVE_COMPLETE ? SAGA_DONE : SAGA_REFUSED,
		.output = rq->input,
		.error = rq->text,
		.message = rq->reason,
	};
}

static const char *bad_answer(const struct core *c, const struct request *rq)
{
	if (rq->name.len > c->config.text_max)
		return "step longer than text_max";
	if (rq->input.len > c->config.saga_data_max)
		return "result longer than saga_data_max";
	if (rq->text.len > c->config.text_max)
		return "error longer than text_max";
	if (rq->reason.len > c->config.text_max)
		return "reason longer than text_max";
	return NULL;
}

static void record_step_answer(struct core *c, const struct gtx *g,
			       const struct request *rq)
{
	struct bytes why = request_why(c, rq), name = rq->name;
	bool kept = c->sagas->turn.answered == SAGA_NO_TASK;
	struct bytes what = rq->move == MOVE_COMPLETE
				    ? model_cut(rq->input, RESULT_SHOWN)
				    : rq->text;

	if (rq->task != TASK_ALL)
		name = c->sagas->turn.answered_step;
	row_history(
		c, &(struct history){
			   .gtx = g->party.number,
			   .kind = HISTORY_OPERATOR,
			   .task = kept ? 0 : c->sagas->turn.answered + 1,
			   .text = fx_printf(
				   &c->fx, "step \"%.*s\" is %s%s%s%.*s%s%.*s",
				   (int)name.len, (const char *)name.data,
				   rq->move == MOVE_COMPLETE ? "completed"
							     : "refused",
				   kept ? " in advance" : "",
				   what.len ? ": " : "", (int)what.len,
				   (const char *)what.data, why.len ? ": " : "",
				   (int)why.len, (const char *)why.data),
		   });
}

static int refuse_step_answer(struct core *c, const struct request *rq,
			      const struct gtx *g, int err)
{
	struct bytes no = c->sagas->turn.no;
	struct bytes what =
		fx_printf(&c->fx, "%.*s", (int)no.len, (const char *)no.data);

	if (!fx_ok(&c->fx))
		return E_NOMEM;
	if (err == E_LIMIT) /* too many early answers */
		return request_refuse_full(c, rq, g, (const char *)what.data);
	return request_refuse(c, rq, g, err, (const char *)what.data);
}

int saga_try_answer(struct core *c, const struct request *rq, struct gtx *g)
{
	struct saga_event e = event_of(rq);

	return saga_run_step(c, g, &e);
}

int saga_take_answer(struct core *c, const struct request *rq, struct gtx *g)
{
	const char *bad = bad_answer(c, rq);
	const struct gtx *holder = NULL;
	uint32_t task;
	int rc;

	if (bad)
		return request_refuse(c, rq, g, E_LIMIT, bad);
	if (!list_empty(&g->saga->resumes))
		return E_NOMEM; /* it is not taken up yet */
	rc = rq->business_key.len > 0 ? saga_check_key(c, rq, g) : OK;
	if (rc == E_CONFLICT)
		return request_refuse(
			c, rq, g, E_STATE,
			"this answer may be meant for a completed saga with the same business key, so it was not applied: specify the machine");
	if (rc != OK)
		return rc;
	rc = saga_try_answer(c, rq, g);
	if (rc == OK && !c->sagas->turn.repeated)
		rc = saga_answer_holder(c, rq, g, &holder);
	if (rc == OK && holder)
		return saga_refuse_held(c, rq, g, holder);
	if (rc == E_NOTFOUND || rc == E_STATE || rc == E_INVALID ||
	    rc == E_LIMIT)
		return refuse_step_answer(c, rq, g, rc);
	REQUIRE(rc == OK || rc == E_NOMEM);
	if (rc != OK)
		return rc;
	if (!c->sagas->turn.repeated)
		record_step_answer(c, g, rq);
	task = c->sagas->turn.answered;
	rc = saga_move_and_answer(c, rq, g);
	if (rc == OK && task != SAGA_NO_TASK &&
	    gtx_find(c, g->party.number) == g)
		calls_bury(c, g, task, false); /* nobody need take note */
	return rc;
}

/* ---- what people read ---- */

int saga_waits_of(struct core *c, const struct saga_turn *turn,
		  struct saga_waits *out)
{
	bool sleeps = turn->waiting.n == 0;
	const struct saga_waiting *from =
		sleeps ? &turn->sleeping : &turn->waiting;
	struct buf why;

	*out = (struct saga_waits){ .n = turn->waiting.n,
				    .task = from->task,
				    .until_wall_ms = from->until_ms };
	if (from->n == 0)
		return OK;
	buf_init(&why, c->mem);
	buf_printf(&why, "%s \"%.*s\" until ",
		   sleeps ? "sleeping in step" : "waiting for an answer to",
		   (int)from->step.len, (const char *)from->step.data);
	instant_put(&why, from->until_ms);
	if (from->n > 1)
		buf_printf(&why, ", and %s %zu more", sleeps ? "in" : "to",
			   from->n - 1);
	if (buf_error(&why) == OK &&
	    model_dup(&out->step, c->mem, from->step) == OK &&
	    model_dup(&out->why, c->mem, buf_bytes(&why)) == OK) {
		buf_fini(&why);
		return OK;
	}
	buf_fini(&why);
	saga_waits_free(c, out);
	return E_NOMEM;
}

void saga_waits_free(struct core *c, struct saga_waits *waits)
{
	model_free_bytes(c->mem, waits->step);
	model_free_bytes(c->mem, waits->why);
	*waits = (struct saga_waits){ 0 };
}

void saga_say_waits(struct core *c, const struct gtx *g,
		    const struct saga_waits *waits)
{
	const struct saga_waits *before = &g->saga->waits;

	if (before->why.len > 0 && before->task == waits->task)
		return;
	row_history(c,
		    &(struct history){ .gtx = g->party.number,
				       .kind = HISTORY_NOTE,
				       .task = waits->task + 1,
				       .text = fx_copy(&c->fx, waits->why) });
}

/* ---- after the end ---- */

int saga_keep_answers(struct core *c, const struct gtx *g, struct tomb *tomb)
{
	struct buf answers;
	int rc;

	buf_init(&answers, c->mem);
	saga_put_owner(g, &answers);
	rc = saga_live_answers(g->saga->live, &answers);
	if (rc == OK && g->saga->key)
		rc = saga_live_waits(g->saga->live, &answers);
	if (rc == OK)
		rc = model_dup(&tomb->answers, c->mem, buf_bytes(&answers));
	buf_fini(&answers);
	REQUIRE(rc == OK || rc == E_NOMEM);
	return rc;
}

int saga_answer_known(struct core *c, const struct request *rq,
		      const struct tomb *tomb)
{
	return saga_answer_among(c, rq, tomb->answers);
}

int saga_answer_among(const struct core *c, const struct request *rq,
		      struct bytes answers)
{
	struct saga_event e = event_of(rq);
	int rc;

	if (!saga_is_answer(rq) || answers.len == 0)
		return E_NOTFOUND;
	rc = saga_was_answered(answers, c->mem, &e);
	return rc == E_INVALID ? E_NOTFOUND : rc;
}
