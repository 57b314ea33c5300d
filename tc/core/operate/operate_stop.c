#include "tc/core/operate.h"

#include "tc/core/answer.h"
#include "tc/core/phase_two.h"
#include "tc/core/rows.h"

#include <inttypes.h>

/*
 * Stop, and go on.
 */

/* Staged; the texts are owned. */
struct change {
	struct bytes text; /* of a stop */
	struct answer answer;
	struct ask *ask;
};

static void say(struct core *c, const struct gtx *g, const struct branch *b,
		struct bytes text)
{
	struct history line = { .gtx = g->party.number,
				.kind = HISTORY_OPERATOR,
				.text = text };

	if (b) {
		line.branch = b->id;
		line.text = fx_printf(&c->fx, "branch %" PRIu64 " %.*s", b->id,
				      (int)text.len, (const char *)text.data);
	}
	row_history(c, &line);
}

static void stage_gtx(struct core *c, const struct gtx *g, struct bytes stopped)
{
	struct gtx_record r = gtx_record(g);

	r.stopped = stopped;
	row_put_gtx(c, g, &r, true);
}

static void stage_branch(struct core *c, const struct branch *b,
			 struct bytes stopped)
{
	struct branch_record r = branch_record(b);

	r.stopped = stopped;
	row_put_branch(c, b, b->gtx, &r, true);
}

static void set_text(struct core *c, struct bytes *to, struct bytes text)
{
	model_free_bytes(c->mem, *to);
	*to = text;
}

/* ---- stop ---- */

static int stage_stop(struct core *c, const struct request *rq, struct gtx *g,
		      struct branch *b, struct change *s)
{
	struct bytes text = operate_text(c, rq, "paused");

	if (!fx_ok(&c->fx) || (b && branch_trouble_reserve(c, b) != OK) ||
	    model_dup(&s->text, c->mem, text) != OK)
		return E_NOMEM;
	if (b)
		stage_branch(c, b, text);
	else
		stage_gtx(c, g, text);
	say(c, g, b, text);
	s->answer = answer_about(rq, OK, g);
	s->answer.branch = rq->branch;
	if (!b)
		s->answer.status = gtx_as_stopped(gtx_way(g));
	if (fx_ok(&c->fx) &&
	    answer_stage(c, &s->answer, row_seq(c), 0, &s->ask) == OK)
		return OK;
	model_free_bytes(c->mem, s->text);
	return E_NOMEM;
}

static void stop_all(struct core *c, struct gtx *g, struct bytes text)
{
	set_text(c, &g->stopped, text);
	LIST_EACH(node, &g->branches)
		if (!branch_finished(branch_at(node)->status))
			job_stop(c, &branch_at(node)->job);
	if (g->hooks->pause)
		g->hooks->pause(c, g, true);
	asks_release(c, g, gtx_shown(g));
}

static void stop_one(struct core *c, struct branch *b, struct bytes text)
{
	set_text(c, &b->trouble->stopped, text);
	b->seq = row_seq(c);
	job_stop(c, &b->job);
}

int handle_stop(struct core *c, const struct request *rq)
{
	struct change s;
	struct branch *b;
	struct gtx *g;
	int rc = operate_find(c, rq, &g, &b);

	if (rc != OK || !g)
		return rc;
	rc = stage_stop(c, rq, g, b, &s);
	if (rc != OK)
		return rc;
	if (b)
		stop_one(c, b, s.text);
	else
		stop_all(c, g, s.text);
	answer_commit(c, s.ask);
	return OK;
}

/* ---- resume ---- */

static bool is_stopped_alone(const struct branch *b)
{
	return branch_trouble(b)->stopped.len > 0 &&
	       !branch_finished(b->status);
}

static bool nothing_is_stopped(const struct gtx *g)
{
	LIST_EACH(node, &g->branches)
		if (is_stopped_alone(branch_at(node)))
			return false;
	return g->stopped.len == 0;
}

static int stage_resume(struct core *c, const struct request *rq, struct gtx *g,
			struct branch *only, struct change *s)
{
	const struct bytes none = { 0 };

	if (g->stopped.len > 0)
		stage_gtx(c, g, none);
	LIST_EACH(node, &g->branches) {
		struct branch *b = branch_at(node);

		if ((!only || b == only) && is_stopped_alone(b))
			stage_branch(c, b, none);
	}
	say(c, g, only, operate_text(c, rq, "resumed"));
	s->answer = answer_about(rq, OK, g);
	s->answer.branch = rq->branch;
	s->answer.status = gtx_way(g);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	return answer_stage(c, &s->answer, row_seq(c), 0, &s->ask);
}

static void go_on(struct core *c, struct branch *b)
{
	if (b->trouble)
		set_text(c, &b->trouble->stopped, (struct bytes){ 0 });
	if (!branch_finished(b->status))
		phase_two_go_on(c, b);
}

int handle_resume(struct core *c, const struct request *rq)
{
	struct change s;
	struct branch *only;
	bool was_stopped;
	struct gtx *g;
	int rc = operate_find(c, rq, &g, &only);

	if (rc != OK || !g)
		return rc;
	if (nothing_is_stopped(g))
		return operate_refuse(c, rq, g, OK, NULL);
	rc = stage_resume(c, rq, g, only, &s);
	if (rc != OK)
		return rc;
	was_stopped = g->stopped.len > 0;
	set_text(c, &g->stopped, (struct bytes){ 0 });
	LIST_EACH(node, &g->branches)
		if (!only || branch_at(node) == only)
			go_on(c, branch_at(node));
	if (was_stopped && g->hooks->pause && !g->in_doubt)
		g->hooks->pause(c, g, false);
	answer_commit(c, s.ask);
	return OK;
}
