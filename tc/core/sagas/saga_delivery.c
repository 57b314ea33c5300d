#include "tc/core/sagas/saga_delivery.h"

#include "base/json.h"
#include "base/tagged.h"
#include "tc/core/answer.h"
#include "tc/core/dispatch.h"
#include "tc/core/operation.h"
#include "tc/core/parts/saga_target.h"
#include "tc/core/request.h"
#include "tc/core/sagas/saga_wait.h"

/* The sender of the core's own requests. No listener's peer has this number. */
#define PEER_SELF (PEER_URL - 1)

/* ---- the sender ---- */

/* It is stored as the branch's participant. */
struct saga_sender {
	struct bytes application;
	struct bytes caller; /* empty if 0.9.0 has stored it for an agent */
	struct bytes participant; /* for the calls of a run that it starts */
	bool gives_no_receipt;    /* likewise */
	enum reach reach;
};

enum sender_tag {
	SENDER_APPLICATION = 1,
	SENDER_CALLER = 2,
	SENDER_PARTICIPANT = 3,
	SENDER_REACHES_ALL = 4,
	SENDER_NO_RECEIPT = 5,
	SENDER_REACHES_OWN = 6,
};

static struct bytes encode_sender(struct fx *fx, const struct saga_sender *s)
{
	struct buf out;

	buf_init(&out, &fx->arena.as_mem);
	tagged_begin(&out, 1);
	tagged_put_bytes(&out, SENDER_APPLICATION, s->application);
	tagged_put_bytes(&out, SENDER_CALLER, s->caller);
	tagged_put_bytes(&out, SENDER_PARTICIPANT, s->participant);
	tagged_put_number(&out, SENDER_REACHES_ALL, s->reach == REACH_ALL);
	tagged_put_number(&out, SENDER_REACHES_OWN, s->reach == REACH_OWN);
	tagged_put_number(&out, SENDER_NO_RECEIPT, s->gives_no_receipt);
	return fx_take(fx, &out);
}

/* False if an older coordinator has registered the delivery, and so has not checked it. */
static bool decode_sender(struct saga_sender *out, struct bytes stored)
{
	struct tagged t;
	struct reader in;

	*out = (struct saga_sender){ .reach = REACH_XID };
	if (stored.len == 0 || tagged_open(&in, stored, 1) != OK)
		return false;
	while (tagged_next(&in, &t)) {
		if (t.tag == SENDER_APPLICATION)
			out->application = t.bytes;
		else if (t.tag == SENDER_CALLER)
			out->caller = t.bytes;
		else if (t.tag == SENDER_PARTICIPANT)
			out->participant = t.bytes;
		else if (t.tag == SENDER_REACHES_ALL)
			out->reach = REACH_ALL;
		else if (t.tag == SENDER_REACHES_OWN)
			out->reach = REACH_OWN;
		else if (t.tag == SENDER_NO_RECEIPT)
			out->gives_no_receipt = true;
	}
	return !in.failed;
}

static struct bytes sender_name(const struct saga_sender *s)
{
	return s->caller.len > 0 ? s->caller : s->application;
}

/* ---- the request ---- */

/* Adds the sender, and an answer's xid. E_NOTFOUND or E_CONFLICT with *why. */
static int address_request(struct core *c, struct saga_payload *p,
			   const struct saga_sender *s, const char **why)
{
	struct request *rq = &p->request;
	const struct saga_search search = { .business_key = rq->business_key,
					    .machine = p->machine,
					    .own_only = s->reach != REACH_ALL,
					    .owner = sender_name(s),
					    .answer = rq };
	uint64_t number;
	int rc;

	rq->caller = sender_name(s);
	rq->reach = s->reach;
	if (rq->type == RQ_SAGA_START) {
		rq->application = s->application;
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
	if (p->machine.len > 0)
		rq->business_key = (struct bytes){ 0 };
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}

/* ---- open deliveries ---- */

/* A search among the open deliveries that name one saga. */
struct open_search {
	struct core *core;
	/* 1: this is the one. 0, or E_NOMEM. `scratch` lasts for the call. */
	int (*matches)(struct open_search *s, const struct branch *b,
		       struct saga_payload *p, struct arena *scratch);
	const struct request *rq;
	struct bytes machine;  /* may be empty */
	const struct gtx *own; /* registers `rq`; or NULL */
	/* Where the answer `rq` would arrive. */
	struct gtx *run;
	struct bytes step;
	uint32_t task;
	bool has_tried; /* another answer, which replaced core.sagas.turn */
};

/* Will it be delivered if its transaction commits, with no operator's replay? */
static bool is_open_delivery(const struct branch *b)
{
	return !branch_finished(b->status) && !branch_hung(b->status) &&
	       !gtx_deciding_rollback(b->gtx->status);
}

/* *found is the transaction of the first match, or NULL. OK or E_NOMEM. */
static int find_open_delivery(struct open_search *s, uint64_t subject,
			      const struct gtx **found)
{
	struct map_node *node = map_find(&s->core->saga_deliveries, subject);

	*found = NULL;
	for (; node && !*found; node = map_find_next(node)) {
		const struct branch *b =
			CONTAINER_OF(node, struct delivery, by_saga)->branch;
		struct saga_payload p;
		struct arena scratch;
		struct buf why;
		int rc;

		if (!is_open_delivery(b))
			continue;
		arena_init(&scratch, s->core->mem, 0);
		buf_init(&why, &scratch.as_mem);
		rc = saga_payload_read(&p, &scratch,
				       b->job.lane->resource->name,
				       b->application_data, &why);
		if (rc == OK)
			rc = s->matches(s, b, &p, &scratch);
		arena_fini(&scratch);
		if (rc == E_NOMEM)
			return rc;
		if (rc == 1)
			*found = b->gtx;
	}
	return OK;
}

static int find_by_business_key(struct open_search *s, const struct gtx **found)
{
	*found = NULL;
	if (s->rq->business_key.len == 0)
		return OK;
	return find_open_delivery(
		s,
		saga_subject_of_key(s->core->config.seed, s->rq->business_key),
		found);
}

/* An empty machine matches any. */
static bool names_same_saga(const struct open_search *s,
			    const struct saga_payload *p)
{
	return bytes_equal(p->request.business_key, s->rq->business_key) &&
	       (s->machine.len == 0 || p->machine.len == 0 ||
		bytes_equal(p->machine, s->machine));
}

/* Compares JSON values; an empty one stands for `absent`. 1, 0 or E_NOMEM. */
static int values_differ(struct bytes a, struct bytes b, struct bytes absent,
			 struct arena *scratch)
{
	uint64_t digests[2];
	int rc;

	if (bytes_equal(a, b))
		return 0;
	rc = saga_digest(a.len > 0 ? a : absent, scratch, &digests[0]);
	if (rc == OK)
		rc = saga_digest(b.len > 0 ? b : absent, scratch, &digests[1]);
	return rc == E_NOMEM ? rc : rc != OK || digests[0] != digests[1];
}

static int answers_differ(const struct request *a, const struct request *b,
			  struct arena *scratch)
{
	if (a->move != b->move)
		return 1;
	if (a->move == MOVE_REFUSE)
		return !bytes_equal(a->text, b->text);
	return values_differ(a->input, b->input, BYTES("null"), scratch);
}

/* Is this a start of the search's saga? Sets p->machine also for an inline definition:
 * a graph has a "name", and a state machine a "Name". 1, 0 or E_NOMEM. */
static int starts_same_saga(const struct open_search *s, struct saga_payload *p,
			    struct arena *scratch)
{
	struct bytes key, value;
	struct json_walk walk;
	struct buf name;

	if (p->request.type != RQ_SAGA_START)
		return 0;
	if (p->request.text.len == 0)
		return names_same_saga(s, p);
	buf_init(&name, &scratch->as_mem);
	json_walk_init(&walk, p->request.text);
	while (name.len == 0 && json_walk(&walk, &key, &value))
		if (json_type(value) == JSON_TEXT &&
		    (bytes_equal(key, BYTES("\"name\"")) ||
		     bytes_equal(key, BYTES("\"Name\""))))
			json_get_text(&name, value);
	p->machine = buf_bytes(&name);
	return buf_error(&name) == OK ? names_same_saga(s, p) : E_NOMEM;
}

static int is_pending_start(struct open_search *s, const struct branch *b,
			    struct saga_payload *p, struct arena *scratch)
{
	int rc;

	if (b->gtx != s->own && !gtx_deciding_commit(b->gtx->status))
		return 0;
	rc = starts_same_saga(s, p, scratch);
	/* At a registration, a run that exists has just judged the answer itself. */
	if (rc == 1 && s->own &&
	    saga_keys_find(&s->core->keys, p->machine, p->request.business_key))
		return 0;
	return rc;
}

/* Is the saga of this answer about to start, by a committed transaction or by `own`?
 * Check fx_ok(). */
static bool start_is_pending(struct core *c, const struct gtx *own,
			     const struct saga_payload *answer)
{
	struct open_search s = { .core = c,
				 .matches = is_pending_start,
				 .rq = &answer->request,
				 .machine = answer->machine,
				 .own = own };
	const struct gtx *starter;

	c->fx.failed |= find_by_business_key(&s, &starter) != OK;
	return starter != NULL;
}

/* Either start may run first, so one without input is no look-up here. */
static int is_rival_start(struct open_search *s, const struct branch *b,
			  struct saga_payload *p, struct arena *scratch)
{
	const struct request *held = &p->request;
	int rc;

	(void)b;
	rc = starts_same_saga(s, p, scratch);
	if (rc != 1)
		return rc;
	rc = values_differ(held->text, s->rq->text, BYTES("null"), scratch);
	return rc != 0 ? rc
		       : values_differ(held->input, s->rq->input, BYTES("{}"),
				       scratch);
}

/* The saga has yet to start, so steps are compared as they are spelled. */
static int is_rival_early_answer(struct open_search *s, const struct branch *b,
				 struct saga_payload *p, struct arena *scratch)
{
	const struct request *held = &p->request;

	(void)b;
	if (!saga_is_answer(held) || !names_same_saga(s, p) ||
	    held->task != s->rq->task || !bytes_equal(held->name, s->rq->name))
		return 0;
	return answers_differ(held, s->rq, scratch);
}

/* Trying an answer rereads the whole run, so this rules out most other steps first. */
static bool may_name_step(const struct open_search *s,
			  const struct request *held)
{
	if (held->task != TASK_ALL)
		return s->task == SAGA_NO_TASK || s->task == held->task;
	if (bytes_equal(held->name, s->rq->name))
		return true;
	for (size_t at = 0; at + held->name.len <= s->step.len; at++)
		if (memcmp(s->step.data + at, held->name.data,
			   held->name.len) == 0)
			return true;
	return false;
}

/* A step has a name, a path and a task number, so the run says which step is meant.
 * An answer that the run already has, or would refuse, holds nothing. */
static int is_rival_answer(struct open_search *s, const struct branch *b,
			   struct saga_payload *p, struct arena *scratch)
{
	struct core *c = s->core;
	const struct saga_turn *turn = &c->sagas->turn;
	struct saga_sender sender;
	const char *why;
	int rc;

	if (!saga_is_answer(&p->request) || !may_name_step(s, &p->request) ||
	    !decode_sender(&sender, b->participant))
		return 0;
	rc = answers_differ(&p->request, s->rq, scratch);
	if (rc != 1)
		return rc;
	rc = address_request(c, p, &sender, &why);
	if (rc != OK || gtx_of_xid(c, p->request.xid) != s->run)
		return rc == E_NOMEM ? rc : 0;
	s->has_tried = true;
	rc = saga_try_answer(c, &p->request, s->run);
	if (rc == E_NOMEM)
		return rc;
	return rc == OK && !turn->repeated &&
	       bytes_equal(turn->answered_step, s->step);
}

int saga_start_holder(struct core *c, const struct request *rq,
		      struct bytes name, const struct gtx **holder)
{
	struct open_search s = {
		.core = c, .matches = is_rival_start, .rq = rq, .machine = name
	};

	*holder = NULL;
	return rq->peer == PEER_SELF ? OK : find_by_business_key(&s, holder);
}

int saga_answer_holder(struct core *c, const struct request *rq,
		       struct gtx *run, const struct gtx **holder)
{
	const struct saga_key *key = run->saga->key;
	const uint64_t seed = c->config.seed;
	struct open_search s = { .core = c,
				 .matches = is_rival_answer,
				 .rq = rq,
				 .run = run,
				 .task = c->sagas->turn.answered };
	int rc;

	*holder = NULL;
	if (rq->peer == PEER_SELF)
		return OK;
	s.step = fx_copy(&c->fx, c->sagas->turn.answered_step);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	rc = find_open_delivery(
		&s, saga_subject_of_run(seed, run->party.number), holder);
	if (rc == OK && !*holder && key)
		rc = find_open_delivery(&s, saga_subject_of_key(seed, key->key),
					holder);
	return rc == OK && !*holder && s.has_tried ? saga_try_answer(c, rq, run)
						   : rc;
}

static const char *describe_hold(struct core *c, const struct request *rq,
				 const struct gtx *holder)
{
	const struct bytes xid =
		fx_xid(&c->fx, c->config.coordinator, holder->party.number);

	return (const char *)fx_printf(
		       &c->fx,
		       "transaction %.*s %s with its commit; retry when it has completed, or roll it back if it is abandoned",
		       (int)xid.len, (const char *)xid.data,
		       rq->type == RQ_SAGA_START
			       ? "starts this saga and business key with different input or another definition"
			       : "gives this step a different answer")
		.data;
}

int saga_refuse_held(struct core *c, const struct request *rq,
		     const struct gtx *run, const struct gtx *holder)
{
	struct answer a = run ? answer_about(rq, E_STATE, run)
			      : answer_to(rq, E_CONFLICT);

	a.holder = holder->party.number;
	a.what = describe_hold(c, rq, holder);
	return fx_ok(&c->fx)
		       ? answer_give(c, &a, run ? answer_rests_on(c, run) : 0)
		       : E_NOMEM;
}

/* ---- registration ---- */

static int refuse_registration(struct core *c, struct gtx *g,
			       const struct request *rq, const struct answer *a)
{
	const bool contradicts_itself = a->holder == g->party.number;
	const struct bytes why = fx_printf(
		&c->fx, "%.*s is refused: %s", (int)rq->resource.len,
		(const char *)rq->resource.data,
		contradicts_itself
			? "this transaction already has a different start or answer for it; send only one"
		: a->what ? a->what
			  : "there is no such saga");
	const char *text = (const char *)why.data;

	if (!fx_ok(&c->fx))
		return E_NOMEM;
	if (a->is_full)
		return request_refuse_full(c, rq, g, text);
	if (a->holder && !contradicts_itself)
		return request_refuse(c, rq, g, E_CONFLICT, text);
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
				      .caller = request_caller(c, rq),
				      .participant = rq->participant,
				      .gives_no_receipt = rq->gives_no_receipt,
				      .reach = rq->reach };
	struct answer verdict = { .err = E_INVALID };
	struct saga_payload p, as_sent;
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
	as_sent = p;
	p.request.peer = rq->peer;
	p.request.own_only = rq->own_only;
	rc = address_request(c, &p, &sender, &verdict.what);
	if (rc == OK)
		rc = operation_try(c, &p.request, c->wiring->sagas->request,
				   &verdict);
	if (rc == E_NOMEM || rc == E_AGAIN)
		return rc;
	if (verdict.err != OK && !verdict.holder &&
	    saga_is_answer(&p.request) && start_is_pending(c, g, &as_sent)) {
		struct open_search s = { .core = c,
					 .matches = is_rival_early_answer,
					 .rq = &as_sent.request,
					 .machine = p.machine };
		const struct gtx *holder;

		if (find_by_business_key(&s, &holder) != OK)
			return E_NOMEM;
		verdict = (struct answer){ .err = OK };
		if (holder)
			verdict = (struct answer){
				.err = E_CONFLICT,
				.holder = holder->party.number,
				.what = describe_hold(c, &p.request, holder)
			};
	}
	if (verdict.err != OK)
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
		may_pass = start_is_pending(c, NULL, &p);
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
