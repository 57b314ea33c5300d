#include "tc/core/request.h"

#include "base/xid.h"
#include "tc/core/answer.h"
#include "tc/core/branch_count.h"
#include "tc/core/recall.h"
#include "tc/core/request_key.h"
#include "tc/core/rows.h"

/* ---- numbers, and waiting for them ---- */

int request_park(struct core *c, const struct request *rq)
{
	struct parked *p = mem_alloc(c->mem, sizeof *p);

	if (!p)
		return E_NOMEM;
	p->rq = request_dup(c->mem, rq, true);
	if (!p->rq) {
		mem_free(c->mem, p);
		return E_NOMEM;
	}
	list_init(&p->node);
	list_append(&c->parked, &p->node);
	return OK;
}

/* ---- finding what is asked about ---- */

int request_deny(struct core *c, const struct request *rq, int err,
		 const char *what)
{
	struct answer a = answer_to(rq, err);

	a.what = what;
	return answer_give(c, &a, 0);
}

/* ---- owners (core_request.h) ---- */

struct bytes request_caller(const struct core *c, const struct request *rq)
{
	const struct peer *p =
		rq->caller.len > 0 ? NULL : peers_find(&c->peers, rq->peer);

	return p ? p->application : rq->caller;
}

bool request_is_excluded(struct core *c, const struct request *rq,
			 uint64_t number)
{
	const struct tomb *tomb;
	const struct gtx *g;

	if (rq->reach != REACH_OWN)
		return false;
	g = gtx_find(c, number);
	tomb = g ? NULL : recall_tomb(c, number);
	return owner_excludes(g      ? owner_hash(g->owner)
			      : tomb ? tomb->owner
				     : 0,
			      request_caller(c, rq), rq->reach);
}

int request_deny_key(struct core *c, const struct request *rq)
{
	return request_deny(
		c, rq, E_DENIED,
		"another service's work has this key; nothing was begun, so choose another key, or " OWNER_REMEDY);
}

/* A package whose joined block fails rolls the transaction back, and says why. Any participant has
 * that veto anyway, by reporting failed work. Were it refused, the owner would commit half a block. */
static bool is_veto(const struct request *rq, const struct gtx *g)
{
	return rq->type == RQ_ROLLBACK && rq->peer == 0 && rq->text.len > 0 &&
	       g->kind == KIND_PLAIN;
}

/* Whether every caller may ask this. `g` is NULL if the work has completed. A type that is not
 * listed is its owner's alone. */
static bool is_open_to_all(const struct request *rq, const struct gtx *g)
{
	if (request_is_deferred(rq))
		return false;
	switch (rq->type) {
	case RQ_REGISTER:
	case RQ_REPORT:
	case RQ_WORK:
	case RQ_LOCK_CHECK:
	case RQ_VICTIM:
	case RQ_STATUS:
		return true;
	case RQ_COMMIT:
	case RQ_ROLLBACK:
		/* A saga's rollback retries its compensation, and its reply has the run. */
		return !g || ((g->status != GTX_BEGIN || is_veto(rq, g)) &&
			      g->kind != KIND_SAGA && !g->hooks->by_engine);
	case RQ_CANCEL:
		return !g || gtx_deciding_rollback(g->status) ||
		       (rq->remaining && g->rest_cancelled);
	default:
		return false;
	}
}

static int answer_excluded(struct core *c, const struct request *rq,
			   uint64_t number, const struct gtx *g)
{
	const struct bytes xid = fx_xid(&c->fx, c->config.coordinator, number);
	const struct bytes caller = request_caller(c, rq);
	struct answer a;

	if (g && rq->type == RQ_ROLLBACK && !request_is_deferred(rq) &&
	    gtx_deciding_rollback(gtx_way(g))) {
		a = answer_about(rq, OK, g);
		return answer_give(c, &a, answer_rests_on(c, g));
	}
	a = answer_to(rq, E_DENIED);
	a.gtx = request_is_deferred(rq) ? 0 : number;
	a.what =
		(const char *)fx_printf(
			&c->fx,
			"%.*s belongs to another service, so %.*s can only take part in it and read its status; " OWNER_REMEDY,
			(int)xid.len, (const char *)xid.data, (int)caller.len,
			(const char *)caller.data)
			.data;
	return fx_ok(&c->fx) ? answer_give(c, &a, 0) : E_NOMEM;
}

/* ---- completed transactions ---- */

/* A saga's end is not forced by itself. As soon as somebody asks it is. */
static int answer_forced(struct core *c, const struct answer *a,
			 struct tomb *tomb)
{
	uint64_t seq = tomb->seq;
	int rc;

	if (tomb->lazy && seq > c->stored) {
		if (tomb->leaving) /* its row must not come back */
			row_delete_tombstone(c, tomb->number, true);
		else
			row_put_tombstone(c, tomb, true);
		seq = row_seq(c);
	}
	rc = fx_ok(&c->fx) ? answer_give(c, a, seq) : E_NOMEM;
	if (rc == OK) {
		tomb->seq = seq;
		tomb->lazy = false;
	}
	return rc;
}

/* Finished: is this what was asked for? */
int answer_from_tomb(struct core *c, const struct request *rq,
		     struct tomb *tomb)
{
	struct answer a = answer_to(rq, OK);
	bool committed = tomb->status == GTX_COMMITTED;
	int known = c->wiring->sagas->repeats(c, rq, tomb);

	if (known == E_NOMEM)
		return known;
	a.gtx = tomb->number;
	a.status = tomb->status;
	a.mark = tomb->mark;
	if (rq->type == RQ_REGISTER || rq->type == RQ_REPORT ||
	    rq->type == RQ_LOCK_CHECK || rq->type == RQ_RESOLVE ||
	    rq->type == RQ_SAGA_MOVE || rq->type == RQ_SAGA_SHOW ||
	    rq->type == RQ_STOP || rq->type == RQ_RESERVE ||
	    rq->type == RQ_WORK || rq->replay ||
	    (rq->type == RQ_GIVE_UP && tomb->mark != END_GIVEN_UP) ||
	    (rq->type == RQ_DELETE && tomb->mark != END_DELETED) ||
	    (rq->type == RQ_OUTCOME &&
	     rq->outcome != (committed ? GTX_COMMITTED : GTX_ROLLBACKED)) ||
	    (rq->type == RQ_COMMIT && !committed) ||
	    ((rq->type == RQ_ROLLBACK || rq->type == RQ_CANCEL) && committed)) {
		a.err = E_STATE;
		a.what =
			known == E_TIMEOUT
				? "this step's wait timed out before the answer came, and the saga has completed"
				: "it has already completed";
	}
	if (rq->type == RQ_CANCEL && rq->remaining && committed) {
		if (tomb != tombs_find(&c->tombs, tomb->number))
			return request_deny(
				c, rq, E_NOTFOUND,
				"the message has completed, and only its history still shows whether deliveries were cancelled");
		known = tomb->rest_cancelled ? OK : known;
	}
	if (known == OK) { /* it was given before */
		a.err = OK;
		a.what = NULL;
	}
	if (rq->revision) {
		a.err = E_CONFLICT;
		a.what =
			"the transaction has completed since that revision, and this action was not carried out";
	}
	a.existed = rq->type == RQ_SAGA_START || rq->type == RQ_BEGIN;
	if (branch_count_is_wanted(rq))
		a.count = branch_count_archived(
			c, recall_summary(c, tomb->number), rq->name);
	return fx_ok(&c->fx) ? answer_forced(c, &a, tomb) : E_NOMEM;
}

int request_refuse(struct core *c, const struct request *rq,
		   const struct gtx *g, int err, const char *what)
{
	struct answer a = answer_about(rq, err, g);

	a.what = what;
	return answer_give(c, &a, answer_rests_on(c, g));
}

int request_refuse_full(struct core *c, const struct request *rq,
			const struct gtx *g, const char *what)
{
	struct answer a =
		g ? answer_about(rq, E_LIMIT, g) : answer_to(rq, E_LIMIT);

	a.what = what;
	a.is_full = true;
	return answer_give(c, &a, g ? answer_rests_on(c, g) : 0);
}

/* Of a transaction without a record. A branch that comes after a restart asks for no
 * outcome, and is just refused; "unknown" would say that it may have been registered. */
static bool is_unknown(const struct core *c, const struct request *rq,
		       uint64_t number)
{
	bool of_branch = rq->type == RQ_REGISTER || rq->type == RQ_REPORT ||
			 rq->type == RQ_LOCK_CHECK || rq->type == RQ_WORK;

	/* A first branch, and the requests that precede it, may outlive several failovers. */
	if (of_branch && rq->type != RQ_REPORT && ids_within(&c->ids, number) &&
	    number < c->ids.tail.to)
		return false;
	return !ids_gave(&c->ids, number) &&
	       !(of_branch && ids_in_tail(&c->ids, number));
}

/* An agent's XA recovery names the prepared branch for which it asks. */
static int note_orphaned(struct core *c, const struct request *rq,
			 uint64_t number)
{
	const struct orphaned_report report = {
		.gtx = number,
		.branch = rq->branch,
		.resource = model_cut(rq->resource, ORPHANED_TEXT_MAX),
		.now_ms = c->now_ms,
		.wall_ms = c->wall_ms,
		.valid_ms = rq->timeout_ms,
	};

	if (rq->type != RQ_STATUS || rq->mode != MODE_XA)
		return OK;
	return orphaned_note(&c->orphaned, c->mem, &report);
}

int request_gtx(struct core *c, const struct request *rq, struct gtx **out)
{
	struct bytes coordinator;
	struct answer a = answer_to(rq, E_NOTFOUND);
	struct tomb *tomb;
	uint64_t number;
	struct gtx *g;

	*out = NULL;
	if (request_is_deferred(rq)) {
		const struct saga_key *key;

		if (request_key_known(c, rq, &key) != OK)
			return E_NOMEM;
		if (!key)
			return request_deny(c, rq, E_NOTFOUND,
					    "no transaction has this key");
		number = key->number;
	} else if (xid_parse(rq->xid, &coordinator, &number) != OK) {
		return request_deny(c, rq, E_INVALID, "malformed xid");
	} else if (!bytes_equal(coordinator, c->config.coordinator)) {
		return request_deny(c, rq, E_NOTFOUND,
				    "the xid belongs to another coordinator");
	}
	g = gtx_find(c, number);
	if (!is_open_to_all(rq, g) && request_is_excluded(c, rq, number))
		return answer_excluded(c, rq, number, g);
	if (g) {
		int rc = g->hooks->request ? g->hooks->request(c, g, rq)
					   : KIND_PASS;

		*out = rc == KIND_PASS ? g : NULL;
		return *out ? OK : rc;
	}
	tomb = recall_tomb(c, number);
	if (tomb)
		return answer_from_tomb(c, rq, tomb);
	a.gtx = number;
	if (is_unknown(c, rq, number))
		a.err = E_UNKNOWN;
	a.maybe_crash = a.err == E_UNKNOWN && ids_in_tail(&c->ids, number);
	if (a.err == E_UNKNOWN && note_orphaned(c, rq, number) != OK)
		return E_NOMEM;
	return answer_give(c, &a, 0);
}
