#include "tc/core/dispatch.h"

#include "base/hash.h"
#include "base/wire/orphan.h"
#include "tc/core/answer.h"
#include "tc/core/branch_count.h"
#include "tc/core/database_waits.h"
#include "tc/core/decide.h"
#include "tc/core/hold.h"
#include "tc/core/listed/table_lists.h"
#include "tc/core/message.h"
#include "tc/core/operate.h"
#include "tc/core/operation.h"
#include "tc/core/recall.h"
#include "tc/core/register.h"
#include "tc/core/request.h"
#include "tc/core/request_key.h"
#include "tc/core/rows.h"
#include "tc/core/target.h"
#include "tc/core/topic_ask.h"

#include <inttypes.h>

/*
 * What agents ask for.
 */

/* ---- numbers, and waiting for them ---- */

static struct parked *first_parked(const struct core *c)
{
	struct list *first = list_first(&c->parked);

	return first ? CONTAINER_OF(first, struct parked, node) : NULL;
}

static void parked_free(struct core *c, struct parked *p)
{
	list_remove(&p->node);
	mem_free(c->mem, p->rq);
	mem_free(c->mem, p);
}

static uint64_t numbers_for(const struct core *c, const struct request *rq)
{
	return rq->type == RQ_IDS ? rq->count
	       : rq->type == RQ_REGISTER
		       ? branches_of(c, rq) + request_begins(rq)
		       : 1;
}

int unit_parked(struct core *c)
{
	struct parked *p = first_parked(c);

	if (!p || !ids_have(&c->ids, numbers_for(c, p->rq)))
		return 0;
	if (handle_request(c, p->rq) != OK)
		return E_NOMEM;
	parked_free(c, p);
	return 1;
}

void parked_of_peer(struct core *c, uint64_t peer)
{
	LIST_EACH(node, &c->parked) {
		struct parked *p = CONTAINER_OF(node, struct parked, node);

		if (p->rq->peer == peer)
			parked_free(c, p);
	}
}

int unit_ids(struct core *c)
{
	struct parked *p = first_parked(c);
	uint64_t end = ids_wanted(&c->ids, p ? numbers_for(c, p->rq) : 1);

	if (end == 0)
		return 0;
	row_put_ids(c, end);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	ids_ask(&c->ids, end);
	promise_add(c, &c->ids_promise, PROMISE_IDS, row_seq(c));
	return 1;
}

/* ---- begin ---- */

static const char *begin_limit(const struct core *c, const struct request *rq)
{
	const struct core_config *k = &c->config;

	if (rq->name.len > k->text_max)
		return "name longer than text_max";
	if (rq->application.len > k->text_max)
		return "application longer than text_max";
	if (rq->business_key.len > k->text_max || rq->label.len > k->text_max)
		return "business key longer than text_max";
	if (rq->timeout_ms > k->timeout_ms_max)
		return "timeout longer than timeout_max";
	return NULL;
}

static int check_begin(struct core *c, const struct request *rq,
		       const char **what)
{
	*what = begin_limit(c, rq);
	if (*what)
		return E_LIMIT;
	*what = "only a transaction or a message can be begun";
	if (rq->kind != KIND_PLAIN && rq->kind != KIND_MESSAGE)
		return E_INVALID;
	*what = "only a message can have a check-back";
	if (rq->check.len > 0 && rq->kind != KIND_MESSAGE)
		return E_INVALID;
	*what = "only a plain transaction can be the saga of an engine";
	if (rq->engine.len > 0 && rq->kind != KIND_PLAIN)
		return E_INVALID;
	*what = "the engine's resource is longer than text_max";
	if (rq->engine.len > c->config.text_max)
		return E_LIMIT;
	return target_check(c, rq, rq->check, what);
}

static int begin_gtx(struct gtx **out, struct core *c, const struct request *rq)
{
	const struct peer *p = peers_find(&c->peers, rq->peer);
	const struct gtx_record r = {
		.status = GTX_BEGIN,
		.kind = rq->kind,
		.name = rq->name,
		.label = rq->label,
		.application = p ? p->application : rq->application,
		.owner = request_caller(c, rq),
		.trace = gtx_trace(rq),
		.ordered = rq->ordered,
		.timeout_ms = rq->timeout_ms ? rq->timeout_ms
					     : c->config.timeout_ms_default,
		.began_wall_ms = c->wall_ms,
		.check = rq->check,
		.participant = rq->participant,
		.needs_receipt = target_needs_receipt(rq, rq->check),
		.call_timeout_ms = rq->call_timeout_ms,
		.engine = rq->engine,
		.way = GTX_BEGIN,
		.generated_key = request_key_is_transient(rq),
	};
	int rc = gtx_new(out, c, c->ids.next, &r);

	if (rc != OK)
		return rc;
	rc = request_key_new(c, *out, rq->business_key, rq->content);
	if (rc != OK)
		gtx_free(c, *out);
	return rc;
}

/* An engine makes calls without telling of them, so its saga must not be forgotten;
 * of others nothing is to be undone before they have a branch. */
static int give_begun(struct core *c, struct gtx *g, const struct answer *a)
{
	struct gtx_record r = gtx_record(g);
	int rc;

	if (!g->hooks->by_engine)
		return answer_give(c, a, 0);
	row_put_gtx(c, g, &r, true);
	rc = fx_ok(&c->fx) ? answer_give(c, a, row_seq(c)) : E_NOMEM;
	g->stored = rc == OK;
	return rc;
}

/* Of a BEGIN, or of the REGISTER that stands for one. */
static int handle_begin(struct core *c, const struct request *rq)
{
	const struct saga_key *known;
	const char *what;
	struct answer a;
	struct gtx *g;
	int rc = check_begin(c, rq, &what);

	if (rc == E_NOMEM)
		return rc;
	if (rc != OK)
		return request_deny(c, rq, rc, what);
	if (c->roll.count >= c->config.gtx_max)
		return request_refuse_full(
			c, rq, NULL,
			"more active transactions than transactions_max");
	rc = request_key_known(c, rq, &known);
	if (rc != OK || known)
		return rc ? rc : request_key_answer(c, rq, known);
	if (recall_refuses_keys(c, rq))
		return request_refuse_full(c, rq, NULL, KEYS_FULL);
	if (!ids_have(&c->ids, numbers_for(c, rq)))
		return request_park(c, rq);
	rc = begin_gtx(&g, c, rq);
	if (rc != OK)
		return rc;
	a = answer_about(rq, OK, g);
	REQUIRE(ids_take(&c->ids, 1) == g->party.number);
	rc = rq->type == RQ_REGISTER ? register_in(c, g, rq)
				     : give_begun(c, g, &a);
	if (rc != OK) {
		ids_give_back(&c->ids, g->party.number);
		request_key_discard(c, g);
		gtx_free(c, g);
		return rc;
	}
	roll_add(&c->roll, g->party.number, g);
	request_key_add(c, g);
	timer_set(c, &g->timer, c->now_ms + g->timeout_ms);
	c->stats.begun++;
	c->stats.messages += g->kind == KIND_MESSAGE;
	return OK;
}

/* ---- commit, rollback, status ---- */

/* Decided already: wait for phase two if asked to. */
static int decided_before(struct core *c, struct gtx *g,
			  const struct request *rq)
{
	struct answer a = answer_about(rq, OK, g);
	struct ask *ask;
	int rc =
		answer_stage(c, &a, g->decision.seq, answer_until(c, rq), &ask);

	if (rc == OK)
		answer_commit(c, ask);
	return rc;
}

/* An XA branch that failed has been rolled back by its database: what the
 * others did cannot be committed without it. */
static bool failed_for_all(const struct gtx *g)
{
	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);

		if (b->mode == MODE_XA && b->status == BRANCH_PHASE_ONE_FAILED)
			return true;
	}
	return false;
}

static bool is_saga_to_commit(const struct gtx *g)
{
	return g->in_doubt && (g->kind == KIND_SAGA || g->hooks->by_engine) &&
	       !gtx_deciding_rollback(gtx_way(g));
}

static int handle_decision(struct core *c, const struct request *rq)
{
	enum gtx_event event =
		rq->type == RQ_COMMIT ? GTX_EV_COMMIT : GTX_EV_ROLLBACK;
	struct answer a;
	struct gtx *g = c->hold.on ? gtx_of_xid(c, rq->xid) : NULL;
	int rc;

	if (g && rq->type == RQ_COMMIT && is_saga_to_commit(g))
		return commit_saga_in_doubt(c, rq, g);
	rc = request_gtx(c, rq, &g);
	if (rc != OK || !g)
		return rc;
	switch (gtx_rule(g->status, event).verdict) {
	case VERDICT_MOVE:
		if (event == GTX_EV_COMMIT && failed_for_all(g))
			return decide_against(
				c, g, rq,
				"an XA branch failed in phase one, so it cannot be committed and is rolled back",
				BYTES("commit was asked, but an XA branch failed in phase one"));
		if (event == GTX_EV_COMMIT && g->work.len > 0)
			return open_work_commit(c, g, rq);
		return decide(c, g, event, rq);
	case VERDICT_STAY:
		return decided_before(c, g, rq);
	default:
		a = answer_about(rq, E_STATE, g);
		a.what = "the opposite decision was already made";
		return answer_give(c, &a, answer_rests_on(c, g));
	}
}

/* An agent names a resource in AT mode only to report captured rows without a live branch.
 * They have no branch id, so a hash tells the entries apart. */
static int note_captured_orphan(struct core *c, const struct request *rq)
{
	const struct orphaned_report report = {
		.branch = hash_bytes(hash_bytes(0, rq->resource), rq->xid),
		.captured = model_cut(rq->xid, XID_LEN_MAX),
		.reason = bytes_equal(rq->text, BYTES(ORPHAN_HALF_RESTORED))
				  ? ORPHAN_HALF_RESTORED
			  : bytes_equal(rq->text, BYTES(ORPHAN_NOT_UNDONE))
				  ? ORPHAN_NOT_UNDONE
				  : NULL,
		.resource = model_cut(rq->resource, ORPHANED_TEXT_MAX),
		.now_ms = c->now_ms,
		.wall_ms = c->wall_ms,
		.valid_ms = rq->timeout_ms,
	};

	if (rq->mode != MODE_AT || rq->resource.len == 0 || rq->xid.len == 0)
		return OK;
	return orphaned_note(&c->orphaned, c->mem, &report);
}

static int handle_status(struct core *c, const struct request *rq)
{
	struct answer a;
	struct gtx *g = NULL;
	int rc = note_captured_orphan(c, rq);

	if (rc == OK)
		rc = request_gtx(c, rq, &g);
	if (rc != OK || !g)
		return rc;
	a = answer_about(rq, OK, g);
	if (branch_count_is_wanted(rq))
		a.count = branch_count_active(g, rq->name);
	return answer_give(c, &a, answer_rests_on(c, g));
}

/* ---- report ---- */

static bool report_event(enum branch_status report, enum branch_event *out)
{
	switch (report) {
	case BRANCH_PHASE_ONE_DONE:
		*out = BRANCH_EV_DONE;
		return true;
	case BRANCH_PHASE_ONE_FAILED:
		*out = BRANCH_EV_FAILED;
		return true;
	case BRANCH_RDONLY:
		*out = BRANCH_EV_RDONLY;
		return true;
	default:
		return false;
	}
}

static const char *bad_report(const struct core *c, const struct request *rq,
			      int *err)
{
	enum branch_event event;

	*err = E_INVALID;
	if (rq->report != BRANCH_REGISTERED &&
	    !report_event(rq->report, &event))
		return "a report is Registered, PhaseOne_Done, _Failed or _RDONLY";
	*err = E_LIMIT;
	if (rq->application_data.len > c->config.application_data_max)
		return "application data longer than application_data_max";
	return NULL;
}

/*
 * Is a report to be forced? New application data is: phase two will need it.
 * The end of a branch is, but for AT: should it be forgotten, the branch would
 * get a command for work that was never done. AT finds no undo record then and
 * says done; a TCC confirm or an XA commit would not be so harmless.
 */
static bool forces(const struct branch *b, const struct request *rq,
		   bool finished)
{
	return rq->application_data.len > 0 || (finished && b->mode != MODE_AT);
}

static int report(struct core *c, struct branch *b, const struct request *rq,
		  enum branch_status next)
{
	struct gtx *g = b->gtx;
	struct branch_record r = branch_record(b);
	struct answer a = answer_about(rq, OK, g);
	bool finished = branch_finished(next);
	bool forced = forces(b, rq, finished);
	struct bytes data = { 0 };
	uint64_t rests_on = b->seq > g->decision.seq ? b->seq : g->decision.seq;
	struct ask *ask;

	if (model_dup(&data, c->mem, rq->application_data) != OK)
		return E_NOMEM;
	r.status = next;
	if (data.len)
		r.application_data = data;
	if (finished)
		r.n_lock_keys = r.n_shared_keys = 0;
	if (finished || data.len)
		row_put_branch(c, b, g, &r, forced);
	if (finished)
		row_history(c, &(struct history){
				       .gtx = g->party.number,
				       .kind = HISTORY_REPORTED,
				       .branch = b->id,
				       .says = SAYS_REPORTED,
				       .code = next,
			       });
	a.branch = b->id;
	if (!fx_ok(&c->fx) ||
	    answer_stage(c, &a, forced ? row_seq(c) : rests_on, 0, &ask) !=
		    OK) {
		model_free_bytes(c->mem, data);
		return E_NOMEM;
	}
	b->status = next;
	if (forced)
		b->seq = row_seq(c);
	if (data.len) {
		/* Though there may be too much in all: its work is done. */
		c->data_len += data.len - b->application_data.len;
		model_free_bytes(c->mem, b->application_data);
		b->application_data = data;
	}
	if (finished) {
		g->n_open--;
		lock_set_free(b->locks, &c->locks);
		b->locks = NULL;
		waiters_that_gave(c, g);
	}
	answer_commit(c, ask);
	return OK;
}

static int handle_report(struct core *c, const struct request *rq)
{
	int err;
	const char *bad = bad_report(c, rq, &err);
	enum branch_event event;
	struct branch_rule rule;
	struct branch *b = branch_find(c, rq->branch);
	struct answer a;
	struct gtx *g;
	int rc = request_gtx(c, rq, &g);

	if (rc != OK || !g)
		return rc;
	a = answer_about(rq, err, g);
	a.branch = rq->branch;
	a.what = bad;
	if (bad)
		return answer_give(c, &a, answer_rests_on(c, g));
	if (!b || b->gtx != g) {
		a.err = E_NOTFOUND;
		return answer_give(c, &a, answer_rests_on(c, g));
	}
	a.err = E_INVALID;
	a.what = "a delivery has no phase one to be reported";
	if (b->mode == MODE_MSG)
		return answer_give(c, &a, answer_rests_on(c, g));
	a.err = E_STATE;
	if (rq->report == BRANCH_REGISTERED) {
		if (!branch_finished(b->status))
			return report(c, b, rq, b->status);
		a.what = "the branch has ended, so its data cannot be changed";
		return answer_give(c, &a, answer_rests_on(c, g));
	}
	a.what = "it has been decided";
	if (g->status != GTX_BEGIN)
		return answer_give(c, &a, answer_rests_on(c, g));
	REQUIRE(report_event(rq->report, &event));
	rule = branch_rule(b->status, event);
	if (rule.verdict != VERDICT_REFUSE &&
	    !(rule.verdict == VERDICT_STAY && branch_finished(b->status)))
		return report(c, b, rq, rule.next);
	a.err = rule.verdict == VERDICT_STAY ? OK : E_STATE;
	a.what = "the branch was already reported with a different status";
	return answer_give(c, &a, b->seq);
}

/* ---- numbers for agents ---- */

static int handle_ids(struct core *c, const struct request *rq)
{
	struct answer a = answer_to(rq, OK);
	int rc;

	if (rq->count == 0)
		return request_deny(c, rq, E_INVALID,
				    "the count of numbers is missing");
	if (rq->count > c->config.id_block)
		return request_deny(c, rq, E_LIMIT,
				    "more numbers than id_block");
	if (!ids_have(&c->ids, rq->count))
		return request_park(c, rq);
	a.first_id = c->ids.next;
	a.count = rq->count;
	rc = answer_give(c, &a, 0);
	if (rc == OK)
		(void)ids_take(&c->ids, rq->count);
	return rc;
}

/* ---- to whom it goes ---- */

/* A message's key is not the application's alone: others could roll it back by it. */
static int handle_deferred(struct core *c, const struct request *rq)
{
	const struct saga_key *known;

	if (rq->kind != KIND_PLAIN || rq->engine.len > 0)
		return request_deny(
			c, rq, E_INVALID,
			"only a plain transaction is named by its key");
	if (rq->type == RQ_ROLLBACK)
		return handle_decision(c, rq);
	if (request_key_known(c, rq, &known) != OK)
		return E_NOMEM;
	return known ? handle_register(c, rq) : handle_begin(c, rq);
}

/* Whoever asks. */
static int handle_plain(struct core *c, const struct request *rq)
{
	if (request_is_deferred(rq))
		return handle_deferred(c, rq);
	switch (rq->type) {
	case RQ_BEGIN:
		return handle_begin(c, rq);
	case RQ_REGISTER:
		return handle_register(c, rq);
	case RQ_REPORT:
		return handle_report(c, rq);
	case RQ_COMMIT:
	case RQ_ROLLBACK:
		return handle_decision(c, rq);
	case RQ_CANCEL:
		return handle_cancel(c, rq);
	case RQ_WORK:
		return handle_work(c, rq);
	case RQ_WAITERS:
		return handle_waiters(c, rq);
	case RQ_WAITS:
		return handle_waits(c, rq);
	case RQ_VICTIM:
		return handle_victim(c, rq);
	case RQ_TABLE_LIST:
		return handle_table_list(c, rq);
	case RQ_RESERVE:
		return handle_reserve(c, rq);
	case RQ_STATUS:
		return handle_status(c, rq);
	case RQ_LOCK_CHECK:
		return handle_lock_check(c, rq);
	case RQ_IDS:
		return handle_ids(c, rq);
	case RQ_RETRY:
		return handle_retry(c, rq);
	case RQ_RESOLVE:
		return handle_resolve(c, rq);
	case RQ_STOP:
		return handle_stop(c, rq);
	case RQ_RESUME:
		return handle_resume(c, rq);
	case RQ_GIVE_UP:
		return handle_give_up(c, rq);
	case RQ_DELETE:
		return handle_delete(c, rq);
	case RQ_RELEASE:
		return handle_release(c, rq);
	case RQ_SAGA_START:
	case RQ_SAGA_MOVE:
	case RQ_SAGA_SHOW:
	case RQ_MACHINE_PUT:
	case RQ_MACHINE_DROP:
	case RQ_OUTCOME:
		return c->wiring->sagas->request(c, rq);
	case RQ_END_HOLD:
		return handle_end_hold(c, rq);
	case RQ_SUBSCRIBE:
		return handle_subscribe(c, rq);
	case RQ_UNSUBSCRIBE:
		return handle_unsubscribe(c, rq);
	default:
		return request_deny(c, rq, E_INVALID, "unknown request");
	}
}

/* Who gave a step's answer if no actor is named, in the step's arena. */
static struct bytes saga_who_answers(struct core *c, const struct request *rq)
{
	const struct peer *p = peers_find(&c->peers, rq->peer);

	if (!p)
		return BYTES("local");
	return fx_printf(&c->fx, "application %.*s", (int)p->application.len,
			 (const char *)p->application.data);
}

static int route_request(struct core *c, const struct request *rq)
{
	struct request named;

	if (c->hold.on && hold_defers(c, rq))
		return hold_refuse(c, rq);
	if (saga_is_answer(rq) && rq->actor.len == 0) {
		named = *rq;
		named.actor = saga_who_answers(c, rq);
		return fx_ok(&c->fx) ? operate(c, &named, handle_plain)
				     : E_NOMEM;
	}
	if (is_operated(rq))
		return operate(c, rq, handle_plain);
	if (rq->dry_run)
		return request_deny(c, rq, E_INVALID,
				    "this request does not support a dry run");
	if (is_personal(rq))
		return operate_as_service(c, rq, handle_plain);
	return handle_plain(c, rq);
}

int handle_request(struct core *c, const struct request *rq)
{
	return recall_around(c, rq, route_request);
}
