#include "tc/core/hold.h"

#include "base/tagged.h"
#include "tc/core/answer.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"

/* ---- the rows ---- */

/* Version 0.2.0 skips meta rows that it does not know, except those from META_HOLD up. It
 * reads them with a limit of version 4, so it refuses a held store. */
#define HOLD_VERSION 5

enum hold_tag { TAG_SINCE = 1, TAG_ASKED, TAG_BACKUP };

static void put_hold(struct buf *body, const struct hold *h)
{
	tagged_begin(body, HOLD_VERSION);
	tagged_put_number(body, TAG_SINCE, h->since_wall_ms);
	tagged_put_number(body, TAG_ASKED, h->asked_wall_ms);
	tagged_put_number(body, TAG_BACKUP, h->backup_wall_ms);
}

struct row core_hold_row(struct buf *body, uint64_t backup_wall_ms)
{
	put_hold(body, &(struct hold){ .backup_wall_ms = backup_wall_ms });
	return (struct row){ .table = ROW_META,
			     .id = META_HOLD,
			     .body = buf_bytes(body) };
}

void hold_put_row(struct core *c)
{
	struct buf body;

	buf_init(&body, &c->fx.arena.as_mem);
	put_hold(&body, &c->hold);
	row_put(c, ROW_META, META_HOLD, fx_take(&c->fx, &body), true);
}

int hold_load(struct core *c, const struct row *row)
{
	struct hold *h = &c->hold;
	uint64_t *const fields[] = { [TAG_SINCE] = &h->since_wall_ms,
				     [TAG_ASKED] = &h->asked_wall_ms,
				     [TAG_BACKUP] = &h->backup_wall_ms };
	struct tagged t;
	struct reader r;
	int rc;

	if (row->id == META_RELEASED)
		return record_get_number(&h->released_wall_ms, row->body);
	rc = tagged_open(&r, row->body, HOLD_VERSION);
	if (rc != OK)
		return rc;
	while (tagged_next(&r, &t))
		if (t.tag >= TAG_SINCE && t.tag <= TAG_BACKUP &&
		    !tagged_number(&t, UINT64_MAX, fields[t.tag]))
			return E_CORRUPT;
	h->on = true;
	return r.failed ? E_CORRUPT : OK;
}

/* ---- the start ---- */

void hold_start(struct core *c, const struct core_start *start)
{
	struct hold *h = &c->hold;

	h->on |= start->hold_wall_ms > h->released_wall_ms;
	if (!h->on)
		return;
	if (start->hold_wall_ms > h->asked_wall_ms)
		h->asked_wall_ms = start->hold_wall_ms;
	if (h->since_wall_ms == 0)
		h->since_wall_ms = c->wall_ms;
	ids_forget(&c->ids);
}

void gtx_await_decision(struct core *c, struct gtx *g)
{
	if (g->hooks->by_engine)
		g->inquiry->job.stopped = gtx_is_frozen(g);
	if (g->hooks->by_engine && inquiry_is_open(g)) {
		/* Its next command is scheduled as after a pause. */
		job_place(c, &g->inquiry->job, PLACE_STOPPED);
		g->hooks->pause(c, g, gtx_is_frozen(g));
		return;
	}
	if (inquiry_is_open(g))
		job_queue(c, &g->inquiry->job);
	else if (!g->in_doubt)
		timer_set(c, &g->timer, c->now_ms + g->timeout_ms);
}

/* ---- requests ---- */

bool hold_defers(const struct core *c, const struct request *rq)
{
	const struct gtx *g;

	if (request_begins(rq) || request_is_deferred(rq) ||
	    rq->type == RQ_LOCK_CHECK)
		return true;
	if (rq->type == RQ_STATUS || rq->type == RQ_SAGA_SHOW)
		return false;
	g = gtx_of_xid(c, rq->xid);
	if (!g || !g->in_doubt)
		return false;
	/* A service's answer to a step names its sender, who is no operator. */
	if (rq->type == RQ_SAGA_MOVE &&
	    (rq->move == MOVE_COMPLETE || rq->move == MOVE_REFUSE))
		return true;
	return rq->actor.len == 0 && !rq->dry_run;
}

int hold_refuse(struct core *c, const struct request *rq)
{
	return request_deny(c, rq, E_CLOSED,
			    "the coordinator is on hold after a restore; retry "
			    "when an operator has released it (treaty hold)");
}

/* ---- the release ---- */

struct hold_view core_hold(const struct core *c)
{
	struct hold_view v = { .on = c->hold.on,
			       .since_wall_ms = c->hold.since_wall_ms,
			       .backup_wall_ms = c->hold.backup_wall_ms,
			       .released_wall_ms = c->hold.released_wall_ms };
	size_t at = roll_above(&c->roll, 0);
	const struct gtx *g;

	while (v.on && (g = roll_up(&c->roll, &at))) {
		if (!g->in_doubt)
			continue;
		v.in_doubt++;
		if (g->stopped.len > 0)
			v.paused++;
		else if (g->kind == KIND_SAGA || g->hooks->by_engine)
			v.sagas++;
		else if (g->inquiry && g->n_open > 0)
			v.checked_back++;
		else
			v.timing_out++;
	}
	return v;
}

size_t hold_consequences(struct core *c, struct bytes out[HOLD_SENTENCES_MAX])
{
	const struct hold_view v = core_hold(c);
	size_t n = 0;

	if (!v.on)
		return 0;
	out[n++] = BYTES("new transactions begin again, and can lock rows that "
			 "lost transactions left unresolved");
	if (v.timing_out > 0)
		out[n++] =
			fx_printf(&c->fx,
				  "undecided transactions roll back at their "
				  "timeout, unless a client decides them "
				  "first: %zu",
				  v.timing_out);
	if (v.checked_back > 0)
		out[n++] = fx_printf(&c->fx,
				     "undecided messages are checked back at "
				     "their timeout: %zu",
				     v.checked_back);
	if (v.sagas > 0)
		out[n++] =
			fx_printf(&c->fx,
				  "sagas continue from their restored state, "
				  "and compensate if their deadline has "
				  "passed: %zu",
				  v.sagas);
	return n;
}

static void resume_held_transaction(struct core *c, struct gtx *g)
{
	g->in_doubt = false;
	if (g->stopped.len > 0)
		return; /* until an operator resumes it */
	if (g->kind == KIND_SAGA) {
		g->hooks->pause(c, g, false);
		return;
	}
	if (inquiry_is_open(g))
		job_hold(c, &g->inquiry->job, row_seq(c));
	gtx_await_decision(c, g);
}

int handle_end_hold(struct core *c, const struct request *rq)
{
	const struct answer a = answer_to(rq, OK);
	uint64_t released = c->hold.asked_wall_ms;
	size_t at = roll_above(&c->roll, 0);
	struct buf body;
	struct ask *ask;
	struct gtx *g;

	if (!c->hold.on)
		return answer_give(c, &a, 0);
	if (released < c->wall_ms)
		released = c->wall_ms;
	if (released < c->hold.released_wall_ms)
		released = c->hold.released_wall_ms;
	buf_init(&body, &c->fx.arena.as_mem);
	record_put_number(&body, released);
	row_delete(c, ROW_META, META_HOLD);
	row_put(c, ROW_META, META_RELEASED, fx_take(&c->fx, &body), true);
	if (!fx_ok(&c->fx) || answer_stage(c, &a, row_seq(c), 0, &ask) != OK)
		return E_NOMEM;
	c->hold = (struct hold){ .released_wall_ms = released };
	while ((g = roll_up(&c->roll, &at)))
		if (g->in_doubt)
			resume_held_transaction(c, g);
	answer_commit(c, ask);
	return OK;
}
