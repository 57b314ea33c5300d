#include "tc/core/open_work.h"

#include "base/credential.h"
#include "tc/core/answer.h"
#include "tc/core/decide.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"

/* gtx.work is a sequence of these: key u64, state u8, mode u8, resource (u32 length). */
struct work_entry {
	uint64_t key;
	uint8_t state; /* enum work_state */
	uint8_t mode;  /* enum branch_mode */
	struct bytes resource;
};

enum work_state { WORK_OPEN, WORK_FAILED, WORK_WITHDRAWN };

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
	struct work_entry e;
	bool known = false;
	size_t n = 0;

	while (read_entry(&r, &e)) {
		known |= e.key == rq->client_key;
		if (e.key == rq->client_key && e.state == WORK_OPEN &&
		    rq->report != BRANCH_REGISTERED) {
			if (rq->report == BRANCH_PHASE_ONE_FAILED)
				e.state = WORK_FAILED;
			else if (rq->report == BRANCH_RDONLY && g->commit_by_ms)
				e.state = WORK_WITHDRAWN;
			else
				continue;
		}
		put_entry(out, &e);
		n++;
	}
	if (known || rq->report != BRANCH_REGISTERED)
		return n;
	put_entry(out, &(struct work_entry){
			       .key = rq->client_key,
			       .mode = (uint8_t)rq->mode,
			       .resource = model_cut(rq->resource,
						     RESOURCE_SHOWN_MAX) });
	return n + 1;
}

int handle_work(struct core *c, const struct request *rq)
{
	struct bytes list = { 0 };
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
		struct gtx_record r = gtx_record(g);

		r.work = list;
		row_put_gtx(c, g, &r, false);
	}
	if (!fx_ok(&c->fx) || answer_give(c, &a, 0) != OK) {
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
	if (e->state == WORK_OPEN)
		return "had not finished; finish all work before the commit, and in a callee before its response";
	if (e->mode == MODE_TCC)
		return "failed";
	return e->state == WORK_FAILED
		       ? "lost its connection"
		       : "was rolled back while the commit waited for it";
}

int open_work_commit(struct core *c, struct gtx *g, const struct request *rq)
{
	struct reader r = reader_of(g->work);
	struct work_entry e, worst = { 0 };
	struct buf why;

	while (worst.state == WORK_OPEN && read_entry(&r, &e))
		worst = e;
	if (!c->operation && worst.state == WORK_OPEN &&
	    (!g->commit_by_ms || c->now_ms < g->commit_by_ms) &&
	    c->n_held_commits <= c->config.gtx_max)
		return hold_commit(c, g, rq);
	buf_init(&why, &c->fx.arena.as_mem);
	buf_put_text(
		&why,
		worst.mode == MODE_TCC
			? "it cannot commit, because the try of "
			: "it cannot commit, because a local transaction on ");
	credential_put(&why, worst.resource);
	buf_printf(&why, " %s", what_happened(&worst));
	if (buf_error(&why) != OK)
		return E_NOMEM;
	/* An operator who asks for a commit does not get the opposite. */
	return c->operation ? request_refuse(c, rq, g, E_STATE, buf_text(&why))
			    : decide_against(c, g, rq, buf_text(&why),
					     buf_bytes(&why));
}
