#include "tc/core/sagas/saga_delivery.h"

#include "base/tagged.h"
#include "tc/core/dispatch.h"
#include "tc/core/operation.h"
#include "tc/core/parts/saga_target.h"
#include "tc/core/request.h"

/* The sender of the core's own requests. No listener's peer has this number. */
#define PEER_SELF (PEER_URL - 1)

/* ---- the sender ---- */

/* It is stored as the branch's participant. */
struct saga_sender {
	struct bytes application;
	struct bytes starter;     /* as request.starter */
	struct bytes participant; /* for the calls of a run that it starts */
	bool gives_no_receipt;    /* likewise */
	bool reaches_all;         /* by business key, also the runs of others */
};

enum sender_tag {
	SENDER_APPLICATION = 1,
	SENDER_STARTER = 2,
	SENDER_PARTICIPANT = 3,
	SENDER_REACHES_ALL = 4,
	SENDER_NO_RECEIPT = 5,
};

static struct bytes encode_sender(struct fx *fx, const struct saga_sender *s)
{
	struct buf out;

	buf_init(&out, &fx->arena.as_mem);
	tagged_begin(&out, 1);
	tagged_put_bytes(&out, SENDER_APPLICATION, s->application);
	tagged_put_bytes(&out, SENDER_STARTER, s->starter);
	tagged_put_bytes(&out, SENDER_PARTICIPANT, s->participant);
	tagged_put_number(&out, SENDER_REACHES_ALL, s->reaches_all);
	tagged_put_number(&out, SENDER_NO_RECEIPT, s->gives_no_receipt);
	return fx_take(fx, &out);
}

/* False if an older coordinator has registered the delivery, and so has not checked it. */
static bool decode_sender(struct saga_sender *out, struct bytes stored)
{
	struct tagged t;
	struct reader in;

	*out = (struct saga_sender){ .reaches_all = false };
	if (stored.len == 0 || tagged_open(&in, stored, 1) != OK)
		return false;
	while (tagged_next(&in, &t)) {
		if (t.tag == SENDER_APPLICATION)
			out->application = t.bytes;
		else if (t.tag == SENDER_STARTER)
			out->starter = t.bytes;
		else if (t.tag == SENDER_PARTICIPANT)
			out->participant = t.bytes;
		else if (t.tag == SENDER_REACHES_ALL)
			out->reaches_all = true;
		else if (t.tag == SENDER_NO_RECEIPT)
			out->gives_no_receipt = true;
	}
	return !in.failed;
}

static struct bytes sender_name(const struct saga_sender *s)
{
	return s->starter.len > 0 ? s->starter : s->application;
}

/* ---- the request ---- */

/* Adds the sender, and an answer's xid. E_NOTFOUND or E_CONFLICT with *why. */
static int address_request(struct core *c, struct saga_payload *p,
			   const struct saga_sender *s, const char **why)
{
	struct request *rq = &p->request;
	const struct saga_search search = { .business_key = rq->business_key,
					    .machine = p->machine,
					    .own_only = !s->reaches_all,
					    .owner = sender_name(s),
					    .answer = rq };
	uint64_t number;
	int rc;

	if (rq->type == RQ_SAGA_START) {
		rq->application = s->application;
		rq->starter = s->starter;
		rq->participant = s->participant;
		rq->gives_no_receipt = s->gives_no_receipt;
		return OK;
	}
	if (rq->xid.len > 0)
		return OK;
	rc = core_saga_by_key(c, &search, &number, why);
	if (rc != OK)
		return rc;
	rq->xid = fx_xid(&c->fx, c->config.coordinator, number);
	rq->own_only = search.own_only;
	rq->starter = search.owner;
	if (p->machine.len > 0)
		rq->business_key = (struct bytes){ 0 };
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}

static bool is_open_start(struct core *c, const struct branch *b,
			  struct bytes business_key, struct bytes machine)
{
	const struct bytes target = BYTES(SAGA_TARGET_START);
	struct saga_payload start;
	struct arena arena;
	struct buf why;
	bool matches;
	int rc;

	if (branch_finished(b->status) || branch_hung(b->status) ||
	    !bytes_equal(b->job.lane->resource->name, target))
		return false;
	arena_init(&arena, c->mem, 0);
	buf_init(&why, &arena.as_mem);
	rc = saga_payload_read(&start, &arena, target, b->application_data,
			       &why);
	c->fx.failed |= rc == E_NOMEM;
	matches = rc == OK &&
		  bytes_equal(start.request.business_key, business_key) &&
		  (machine.len == 0 || start.machine.len == 0 ||
		   bytes_equal(start.machine, machine));
	arena_fini(&arena);
	return matches;
}

/* Is the saga of this answer about to start, by a committed transaction or by `own`?
 * Check fx_ok(). */
static bool start_is_pending(struct core *c, const struct gtx *own,
			     struct bytes business_key, struct bytes machine)
{
	size_t at = roll_above(&c->roll, 0);
	const struct gtx *g;

	if (business_key.len == 0 ||
	    !peers_know(&c->peers, BYTES(SAGA_TARGET_START)))
		return false;
	while ((g = roll_up(&c->roll, &at))) {
		if (g != own && !gtx_deciding_commit(g->status))
			continue;
		LIST_EACH(node, &g->branches)
			if (is_open_start(c, branch_at(node), business_key,
					  machine))
				return true;
	}
	return false;
}

/* ---- registration ---- */

static int refuse_registration(struct core *c, struct gtx *g,
			       const struct request *rq, const struct answer *a)
{
	const struct bytes why =
		fx_printf(&c->fx, "%.*s is refused: %s", (int)rq->resource.len,
			  (const char *)rq->resource.data,
			  a->what ? a->what : "there is no such saga");
	const char *text = (const char *)why.data;

	if (!fx_ok(&c->fx))
		return E_NOMEM;
	if (a->is_full)
		return request_refuse_full(c, rq, g, text);
	/* In the reply to a REGISTER, the other codes mean its transaction or its locks. */
	return request_refuse(
		c, rq, g,
		a->err == E_LIMIT || a->err == E_DENIED ? a->err : E_INVALID,
		text);
}

int saga_delivery_admit(struct core *c, struct gtx *g, const struct request *rq,
			struct bytes *participant)
{
	const struct peer *agent = peers_find(&c->peers, rq->peer);
	struct saga_sender sender = { .application = g->application,
				      .starter = rq->starter,
				      .participant = rq->participant,
				      .gives_no_receipt = rq->gives_no_receipt,
				      .reaches_all = !agent && !rq->own_only };
	struct answer verdict = { .err = E_INVALID };
	struct saga_payload p;
	struct bytes key;
	struct buf why;
	int rc;

	*participant = (struct bytes){ 0 };
	if (rq->mode != MODE_MSG) {
		verdict.what = "this resource takes only deliveries (mode MSG)";
		return refuse_registration(c, g, rq, &verdict);
	}
	buf_init(&why, &c->fx.arena.as_mem);
	rc = saga_payload_read(&p, &c->fx.arena, rq->resource,
			       rq->application_data, &why);
	if (rc == E_NOMEM || buf_error(&why) != OK)
		return E_NOMEM;
	if (rc != OK) {
		verdict.what = buf_text(&why);
		return refuse_registration(c, g, rq, &verdict);
	}
	if (agent)
		sender.application = agent->application;
	else if (p.request.application.len > 0)
		sender.application = p.request.application;
	key = p.request.business_key;
	p.request.peer = rq->peer;
	p.request.own_only = rq->own_only;
	rc = address_request(c, &p, &sender, &verdict.what);
	if (rc == OK)
		rc = operation_try(c, &p.request, c->wiring->sagas->request,
				   &verdict);
	if (rc == E_NOMEM || rc == E_AGAIN)
		return rc;
	if (verdict.err != OK && !(saga_is_answer(&p.request) &&
				   start_is_pending(c, g, key, p.machine)))
		return refuse_registration(c, g, rq, &verdict);
	*participant = encode_sender(&c->fx, &sender);
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}

/* ---- delivery ---- */

/* Ends the attempt in flight. A reply that finds none is dropped, and the next attempt repeats it. */
static int settle_delivery(struct core *c, const struct reply *reply)
{
	const struct branch *b = branch_find(c, reply->id);
	struct branch_done done = { .type = COMMAND_COMMIT,
				    .branch = reply->id,
				    .status = BRANCH_COMMITTED };
	struct saga_payload p;
	struct buf why;
	bool may_pass;

	if (!b || b->job.place != PLACE_FLIGHT)
		return OK;
	done.peer = b->job.peer->id;
	done.command = b->job.command;
	if (reply->err == OK)
		return handle_done(c, &done);
	buf_init(&why, &c->fx.arena.as_mem);
	may_pass = reply->err == E_CLOSED ||
		   (reply->err == E_LIMIT && !reply->is_fixed_limit);
	if (!may_pass && reply->type == RQ_SAGA_MOVE) {
		if (saga_payload_read(&p, &c->fx.arena,
				      b->job.lane->resource->name,
				      b->application_data, &why) != OK)
			return E_NOMEM;
		may_pass = start_is_pending(c, NULL, p.request.business_key,
					    p.machine);
	}
	done.status =
		may_pass ? BRANCH_COMMIT_RETRYABLE : BRANCH_COMMIT_UNRETRYABLE;
	done.error = reply->text;
	return fx_ok(&c->fx) ? handle_done(c, &done) : E_NOMEM;
}

static int deliver_to_saga(struct core *c, const struct command *command)
{
	const char *why =
		"an older coordinator accepted this delivery without checking it; start or answer the saga by hand";
	struct reply refusal = { .id = command->branch, .err = E_INVALID };
	char trace[TRACE_TEXT];
	struct saga_sender sender;
	struct saga_payload p;
	struct request *rq = &p.request;
	struct buf wrong;
	int rc = E_INVALID;

	buf_init(&wrong, &c->fx.arena.as_mem);
	if (decode_sender(&sender, command->participant))
		rc = saga_payload_read(&p, &c->fx.arena, command->resource,
				       command->application_data, &wrong);
	if (rc == OK) {
		refusal.type = rq->type;
		rc = address_request(c, &p, &sender, &why);
	}
	if (rc != OK) {
		refusal.text = bytes_of(why);
		return rc == E_NOMEM ? rc : settle_delivery(c, &refusal);
	}
	rq->peer = PEER_SELF;
	rq->id = command->branch;
	if (rq->type == RQ_SAGA_MOVE) {
		rq->actor = model_cut(FX_LINE(&c->fx, sender_name(&sender),
					      BYTES(" in "), command->xid),
				      c->config.text_max);
	} else if (rq->business_key.len == 0) {
		rq->request_key = FX_LINE(&c->fx, command->xid, BYTES("/"),
					  fx_number(&c->fx, command->branch));
		rq->generated_key = true;
	}
	if (!trace_is_none(&command->trace))
		rq->traceparent = trace_format(&command->trace, trace);
	return fx_ok(&c->fx) ? handle_request(c, rq) : E_NOMEM;
}

/* Moves fx.n_outgoing to the next effect that is for the core itself. */
static bool find_own_effect(struct core *c)
{
	size_t *at = &c->fx.n_outgoing;

	for (; *at < c->fx.n; ++*at) {
		const struct effect *e = &c->fx.items[*at];

		if ((e->type == FX_REPLY && e->reply.peer == PEER_SELF) ||
		    (e->type == FX_COMMAND &&
		     is_saga_target(e->command.resource)))
			return true;
	}
	return false;
}

static void remove_own_effect(struct core *c)
{
	struct effect *e = &c->fx.items[c->fx.n_outgoing];

	memmove(e, e + 1, (--c->fx.n - c->fx.n_outgoing) * sizeof *e);
}

int unit_saga_delivery(struct core *c)
{
	struct effect e;
	int rc;

	if (!find_own_effect(c))
		return 0;
	e = c->fx.items[c->fx.n_outgoing]; /* the list may move */
	rc = e.type == FX_REPLY ? settle_delivery(c, &e.reply)
				: deliver_to_saga(c, &e.command);
	if (rc != OK)
		return rc;
	remove_own_effect(c);
	return 1;
}

void saga_deliveries_abandon(struct core *c)
{
	while (find_own_effect(c))
		remove_own_effect(c);
}
