#include "tc/core/sagas/saga_ask.h"

#include "base/json.h"
#include "tc/core/answer.h"
#include "tc/core/branch_ask.h"
#include "tc/core/config.h"
#include "tc/core/operation.h"
#include "tc/core/recall.h"
#include "tc/core/request.h"
#include "tc/core/request_key.h"
#include "tc/core/rows.h"
#include "tc/core/sagas/saga_delivery.h"
#include "tc/core/sagas/saga_keep.h"
#include "tc/core/sagas/saga_say.h"
#include "tc/core/sagas/saga_wait.h"

/*
 * What is asked about sagas: a start, a move of an operator, a look.
 */

/* ---- waiting for the end ---- */

static bool can_wait(const struct gtx *g)
{
	return !gtx_status_hung((int)gtx_shown(g));
}

/* The answer, or, if it is to wait, who waits. */
static int stage_answer(struct core *c, const struct request *rq,
			const struct answer *a, bool wait, uint64_t rests_on,
			struct ask **out)
{
	return answer_stage(c, a, rests_on, wait ? answer_until(c, rq) : 0,
			    out);
}

static void commit_answer(struct core *c, struct gtx *g, struct ask *ask)
{
	if (ask && ask->until_ms)
		ask_attach(c, g, ask);
	else
		answer_commit(c, ask);
}

/* Say how it stands, or wait for the end. */
static int answer_now(struct core *c, const struct request *rq, struct gtx *g,
		      struct answer a)
{
	struct ask *ask;
	int rc = stage_answer(c, rq, &a, can_wait(g), answer_rests_on(c, g),
			      &ask);

	if (rc == OK)
		commit_answer(c, g, ask);
	return rc;
}

/* ---- start ---- */

static const char *bad_texts(const struct core *c, const struct request *rq)
{
	const struct core_config *k = &c->config;

	if (rq->name.len > k->text_max || rq->version.len > k->text_max)
		return "machine name or version longer than text_max";
	if (rq->business_key.len > k->text_max)
		return "business key longer than text_max";
	if (rq->request_key.len > k->text_max)
		return "key of the request longer than text_max";
	if (rq->application.len > k->text_max)
		return "application longer than text_max";
	if (rq->participant.len > k->participant_max)
		return "participant longer than participant_max";
	if (rq->text.len > k->application_data_max)
		return "document longer than application_data_max";
	if (rq->input.len > k->saga_data_max)
		return "input longer than saga_data_max";
	if (rq->timeout_ms > LONGEST_MS)
		return "timeout longer than a thousand years";
	return NULL;
}

static const char *bad_input(const struct request *rq)
{
	if (rq->name.len == 0 && rq->text.len == 0)
		return "a saga needs the name of a machine or a document";
	if (rq->name.len > 0 && rq->text.len > 0)
		return "a saga has a machine or a document of its own, not "
		       "both";
	if (rq->input.len > 0 &&
	    (!json_valid(rq->input) || json_type(rq->input) != JSON_OBJECT))
		return "the input is not a JSON object";
	return NULL;
}

static struct machine *named_machine(const struct core *c,
				     const struct request *rq)
{
	const struct machines *ms = &c->sagas->machines;

	return rq->version.len ? machines_version(ms, rq->name, rq->version)
			       : machines_newest(ms, rq->name);
}

/* The machine that was put; *out NULL: it is answered. */
static int find_machine(struct core *c, const struct request *rq,
			struct machine **out)
{
	struct bytes what;

	*out = named_machine(c, rq);
	if (*out)
		return OK;
	what = fx_printf(&c->fx,
			 "there is no machine %.*s%s%.*s: deploy it first",
			 (int)rq->name.len, (const char *)rq->name.data,
			 rq->version.len ? " of version " : "",
			 (int)rq->version.len, (const char *)rq->version.data);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	return request_deny(c, rq, E_NOTFOUND, (const char *)what.data);
}

/* `machine` is NULL if the request names one that is not deployed. */
static int digest_start(struct core *c, const struct request *rq,
			struct machine *machine, struct start_digest *out)
{
	if (machine && machine->digest == 0 &&
	    saga_digest(machine->document, &c->fx.arena, &machine->digest) !=
		    OK)
		return E_NOMEM;
	out->definition = machine ? machine->digest : 0;
	out->deployed = rq->text.len == 0;
	return saga_digest(rq->input.len > 0 ? rq->input : BYTES("{}"),
			   &c->fx.arena, &out->input);
}

/* Sets *conflict if this start is not the one that the business key names. A start
 * without input is a look-up, and all versions of a deployed machine count as one. */
static int compare_start(struct core *c, const struct request *rq,
			 struct machine *machine,
			 const struct start_digest *first,
			 const char **conflict)
{
	bool lookup = rq->input.len == 0;
	struct start_digest now;

	if (first->definition == 0)
		return OK;
	if (digest_start(c, rq, machine, &now) != OK)
		return E_NOMEM;
	if (now.definition != first->definition &&
	    !(now.deployed && (first->deployed || lookup)))
		*conflict =
			"this business key already started a saga of this name with a different definition; nothing was started, so use another key or name";
	else if (!lookup && now.input != first->input)
		*conflict =
			"this business key already started this saga with different input; nothing was started, so use another key, or omit the input to look up the first run";
	return OK;
}

/* A run with this key, of either kind, was there before: answer about it. */
static int answer_known(struct core *c, const struct request *rq,
			struct machine *machine, const struct saga_key *key)
{
	const struct peer *p = peers_find(&c->peers, rq->peer);
	struct gtx *g = gtx_find(c, key->number);
	struct answer a = answer_to(rq, E_CONFLICT);

	if (request_is_excluded(c, rq, key->number))
		return request_deny_key(c, rq);
	if (g && rq->own_only && p &&
	    !bytes_equal(p->application, g->application))
		return request_deny(c, rq, E_DENIED,
				    "another application's run has this "
				    "business key");
	if (compare_start(c, rq, machine, &key->start, &a.what) != OK)
		return E_NOMEM;
	a.gtx = key->number;
	if (a.what)
		return answer_give(c, &a,
				   answer_about_rests_on(c, key->number));
	if (!g)
		return answer_from_tomb(c, rq, recall_tomb(c, key->number));
	a = answer_about(rq, OK, g);
	a.existed = true;
	return answer_now(c, rq, g, a);
}

/* As recall_key(). */
static int known_key(struct core *c, const struct request *rq,
		     struct bytes machine, const struct saga_key **out)
{
	*out = NULL;
	if (rq->business_key.len == 0)
		return OK;
	return recall_key(c, rq, RECALL_BUSINESS_KEY, machine, rq->business_key,
			  out);
}

struct begin { /* a run that is staged */
	struct machine *machine;
	bool own;
	struct gtx *g;
	struct saga_move_staged move;
	struct ask *ask;
};

static void discard(struct core *c, struct begin *b)
{
	if (b->g) {
		if (b->g->saga && b->g->saga->key)
			mem_free(c->mem, b->g->saga->key);
		if (b->g->saga)
			b->g->saga->key = NULL;
		request_key_discard(c, b->g);
		gtx_free(c, b->g);
	}
	if (b->own)
		machine_free(&c->sagas->machines, b->machine);
}

static int stage_objects(struct core *c, const struct request *rq,
			 struct begin *b)
{
	const struct peer *p = peers_find(&c->peers, rq->peer);
	struct bytes name = saga_def_name(b->machine->def);
	const struct gtx_record r = {
		.status = GTX_BEGIN,
		.kind = KIND_SAGA,
		.name = name,
		.application = p ? p->application : rq->application,
		.owner = request_caller(c, rq),
		.trace = gtx_trace(rq),
		.timeout_ms = rq->timeout_ms,
		.began_wall_ms = c->wall_ms,
		.generated_key = request_key_is_generated(rq),
	};
	struct gtx *g;
	int rc = gtx_new(&g, c, c->ids.next, &r);

	if (rc != OK)
		return rc;
	b->g = g;
	rc = saga_run_new(&g->saga, c, b->machine, rq->participant);
	if (rc != OK)
		return rc;
	g->saga->number = g->party.number;
	g->saga->needs_receipt = !rq->gives_no_receipt;
	rc = request_key_new(c, g, rq->request_key, rq->content);
	if (rc != OK || rq->business_key.len == 0)
		return rc;
	if (model_dup(&g->saga->starter, c->mem, g->owner) != OK)
		return E_NOMEM;
	g->saga->key =
		saga_key_new(&c->keys, g->party.number, name, rq->business_key);
	if (!g->saga->key)
		return E_NOMEM;
	return g->generated_key
		       ? OK
		       : digest_start(c, rq, b->machine, &g->saga->key->start);
}

static int stage_begin(struct core *c, const struct request *rq,
		       struct begin *b)
{
	struct answer a;
	int rc;

	saga_say_start(c, b->g);
	rc = saga_run_stage(c, b->g, true, &b->move);
	if (rc != OK)
		return rc;
	if (b->own && !b->move.ends)
		row_put_machine(c, b->machine, true);
	a = answer_about(rq, OK, b->g);
	a.status = b->move.next;
	a.detail = b->move.ending.detail;
	rc = stage_answer(c, rq, &a,
			  !b->move.ends && !gtx_status_hung((int)a.status),
			  row_seq(c), &b->ask);
	if (rc == OK && !fx_ok(&c->fx)) {
		if (b->ask)
			answer_discard(c, b->ask);
		rc = E_NOMEM;
	}
	if (rc != OK)
		saga_run_discard(c, b->g, &b->move);
	return rc;
}

static void commit_begin(struct core *c, struct begin *b)
{
	struct gtx *g = b->g;

	REQUIRE(ids_take(&c->ids, 1) == g->party.number);
	roll_add(&c->roll, g->party.number, g);
	if (b->own) {
		b->machine->seq = row_seq(c);
		machines_add(&c->sagas->machines, b->machine);
	}
	b->machine->n_runs++;
	if (g->saga->key)
		saga_keys_add(&c->keys, g->saga->key);
	request_key_add(c, g);
	c->stats.begun++;
	saga_run_commit(c, g, &b->move);
	commit_answer(c, g, b->ask);
}

static int deny_size(struct core *c, const struct request *rq, size_t steps)
{
	struct bytes what = BYTES("input longer than saga_data_max");

	if (steps > c->config.saga_tasks_max)
		what = fx_printf(
			&c->fx,
			"the graph has %zu steps, and saga_tasks_max is %zu",
			steps, c->config.saga_tasks_max);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	return request_deny(c, rq, E_LIMIT, (const char *)what.data);
}

static int begin(struct core *c, const struct request *rq, struct begin *b)
{
	size_t steps = saga_def_steps(b->machine->def);
	const struct gtx *holder;
	int rc = saga_start_holder(c, rq, saga_def_name(b->machine->def),
				   &holder);

	if (rc != OK || holder) {
		discard(c, b);
		return rc == OK ? saga_refuse_held(c, rq, NULL, holder) : rc;
	}
	if (recall_refuses_keys(c, rq)) {
		discard(c, b);
		return request_refuse_full(c, rq, NULL, KEYS_FULL);
	}
	rc = stage_objects(c, rq, b);
	if (rc == OK)
		rc = saga_run_begin(c, b->g, rq);
	if (rc == OK)
		rc = stage_begin(c, rq, b);
	if (rc == OK) {
		commit_begin(c, b);
		return OK;
	}
	discard(c, b);
	if (rc == E_LIMIT)
		return deny_size(c, rq, steps);
	if (rc == E_INVALID && c->sagas->turn.no.len > 0) {
		struct bytes no = fx_copy(&c->fx, c->sagas->turn.no);

		return fx_ok(&c->fx)
			       ? request_deny(c, rq, rc, (const char *)no.data)
			       : E_NOMEM;
	}
	if (rc == E_INVALID)
		return request_deny(c, rq, rc,
				    rq->timeout_ms
					    ? "a machine that recovers forward "
					      "has no deadline"
					    : "the input has a number or a "
					      "text that cannot be kept");
	return rc;
}

/* With a document of its own: its machine goes with it. */
static int begin_own(struct core *c, const struct request *rq)
{
	struct machines *ms = &c->sagas->machines;
	struct begin b = { .own = true };
	const struct saga_key *key;
	struct buf why, older_why;
	bool is_refused;
	int rc;

	buf_init(&why, &c->fx.arena.as_mem);
	buf_init(&older_why, &c->fx.arena.as_mem);
	rc = machine_new(&b.machine, ms, c->ids.next, c->ids.next, rq->text,
			 SAGA_EDITIONS - 1, &why);
	is_refused = rc == E_INVALID;
	/* It may repeat a start that an earlier edition has accepted. */
	if (is_refused && rq->business_key.len > 0)
		rc = machine_new(&b.machine, ms, c->ids.next, c->ids.next,
				 rq->text, SAGA_EDITION_2, &older_why);
	if (rc == E_INVALID && buf_error(&why) == OK)
		return request_deny(c, rq, rc, buf_text(&why));
	if (rc != OK)
		return E_NOMEM;
	b.machine->added_wall_ms = c->wall_ms;
	rc = known_key(c, rq, saga_def_name(b.machine->def), &key);
	if (rc == OK && !key && !is_refused)
		return begin(c, rq, &b);
	if (rc == OK && key)
		rc = answer_known(c, rq, b.machine, key);
	else if (rc == OK)
		rc = buf_error(&why) == OK
			     ? request_deny(c, rq, E_INVALID, buf_text(&why))
			     : E_NOMEM;
	machine_free(ms, b.machine);
	return rc;
}

int handle_saga_start(struct core *c, const struct request *rq)
{
	const char *bad = bad_texts(c, rq);
	const struct saga_key *key;
	struct begin b = { 0 };
	int rc;

	if (bad)
		return request_deny(c, rq, E_LIMIT, bad);
	bad = bad_input(rq);
	if (bad)
		return request_deny(c, rq, E_INVALID, bad);
	rc = request_key_known(c, rq, &key);
	if (rc != OK)
		return rc;
	if (key && !request_key_fits(rq, key))
		return request_key_refuse(c, rq, key);
	if (!key && rq->name.len > 0)
		rc = known_key(c, rq, rq->name, &key);
	if (rc != OK)
		return rc;
	if (key)
		return answer_known(c, rq, named_machine(c, rq), key);
	if (c->roll.count >= c->config.gtx_max)
		return request_refuse_full(
			c, rq, NULL,
			"more active transactions than transactions_max");
	/* What its steps answer is taken later: their work is done. */
	if (!branch_data_fits(c, rq->input.len))
		return request_refuse_full(c, rq, NULL, BRANCH_DATA_FULL);
	if (!ids_have(&c->ids, 1))
		return request_park(c, rq);
	if (rq->text.len > 0)
		return begin_own(c, rq);
	rc = find_machine(c, rq, &b.machine);
	if (rc != OK || !b.machine)
		return rc;
	return begin(c, rq, &b);
}

/* ---- moves ---- */

static const char *nothing_to_do(enum saga_move move)
{
	switch (move) {
	case MOVE_FORWARD:
		return "no step is failing, so there is nothing to retry";
	case MOVE_SKIP:
		return "no matching task is failing, so there is nothing to "
		       "skip; a call that is under way must end first";
	default:
		return "it is already compensating, and no compensation is "
		       "failing";
	}
}

int saga_move_and_answer(struct core *c, const struct request *rq,
			 struct gtx *g)
{
	struct saga_move_staged m;
	struct answer a = answer_about(rq, OK, g);
	struct ask *ask;
	int rc = saga_run_stage(c, g, true, &m);

	if (rc != OK)
		return rc;
	a.status = m.next;
	a.detail = m.ending.detail;
	rc = stage_answer(c, rq, &a, !m.ends && !gtx_status_hung((int)m.next),
			  row_seq(c), &ask);
	if (rc != OK) {
		saga_run_discard(c, g, &m);
		return rc;
	}
	saga_run_commit(c, g, &m);
	commit_answer(c, g, ask);
	return OK;
}

static int move(struct core *c, const struct request *rq, struct gtx *g,
		enum saga_move how)
{
	static const enum saga_event_type events[] = {
		[MOVE_FORWARD] = SAGA_EV_FORWARD,
		[MOVE_COMPENSATE] = SAGA_EV_COMPENSATE,
		[MOVE_SKIP] = SAGA_EV_SKIP,
	};
	struct saga_event e = {
		.type = events[how],
		.task = rq->type == RQ_SAGA_MOVE ? rq->task : SAGA_NO_TASK,
		.message = request_why(c, rq),
		.cancel = rq->type == RQ_ROLLBACK && rq->actor.len == 0 &&
			  !rq->dry_run,
	};
	struct bytes no;
	int rc;

	if (rq->type == RQ_SAGA_MOVE && how == MOVE_FORWARD)
		e.input = rq->input;
	if (rq->type == RQ_SAGA_MOVE && how == MOVE_SKIP)
		e.output = rq->input;
	if (rq->input.len > c->config.saga_data_max)
		return request_refuse(
			c, rq, g, E_LIMIT,
			"input or result longer than saga_data_max");

	if (g->stopped.len > 0)
		return request_refuse(c, rq, g, E_STATE,
				      "it is paused: resume it first");
	if (!list_empty(&g->saga->resumes))
		return E_NOMEM; /* it is not taken up yet */
	rc = saga_run_step(c, g, &e);
	if (rc == E_NOTFOUND)
		return request_refuse(c, rq, g, E_NOTFOUND,
				      "the saga has no such task");
	if ((rc == E_STATE || rc == E_INVALID) && c->sagas->turn.no.len > 0) {
		no = fx_copy(&c->fx, c->sagas->turn.no);
		return fx_ok(&c->fx) ? request_refuse(c, rq, g, rc,
						      (const char *)no.data)
				     : E_NOMEM;
	}
	if (rc == E_STATE && rq->type == RQ_ROLLBACK)
		return answer_now(c, rq, g, answer_about(rq, OK, g));
	if (rc == E_STATE)
		return request_refuse(c, rq, g, E_STATE, nothing_to_do(how));
	REQUIRE(rc == OK || rc == E_NOMEM);
	if (rc != OK)
		return rc;
	saga_say_move(c, g, how, e.message);
	if (e.input.len + e.output.len > 0)
		saga_say_given(c, g, e.task, how, rq->input);
	return saga_move_and_answer(c, rq, g);
}

int handle_saga_move(struct core *c, const struct request *rq)
{
	struct gtx *g;
	int rc = request_gtx(c, rq, &g);

	if (rc != OK || !g)
		return rc;
	if (!g->saga)
		return request_refuse(c, rq, g, E_STATE, "it is not a saga");
	if (rq->move == MOVE_COMPLETE || rq->move == MOVE_REFUSE)
		return saga_take_answer(c, rq, g);
	if ((int)rq->move < MOVE_FORWARD || rq->move > MOVE_SKIP)
		return request_refuse(c, rq, g, E_INVALID, "unknown move");
	return move(c, rq, g, rq->move);
}

static int saga_refuse(struct core *c, const struct request *rq, struct gtx *g)
{
	return request_refuse(
		c, rq, g, E_STATE,
		rq->type == RQ_COMMIT
			? "a saga cannot be committed by request: it "
			  "commits when its last step succeeds"
			: "a saga has no branches: its steps are called "
			  "by the coordinator");
}

int saga_request(struct core *c, struct gtx *g, const struct request *rq)
{
	switch (rq->type) {
	case RQ_ROLLBACK:
		return move(c, rq, g, MOVE_COMPENSATE);
	case RQ_RETRY:
		return move(c, rq, g, MOVE_FORWARD);
	case RQ_COMMIT:
	case RQ_REGISTER:
	case RQ_LOCK_CHECK:
		return saga_refuse(c, rq, g);
	default:
		return KIND_PASS;
	}
}

/* ---- looking ---- */

int handle_saga_show(struct core *c, const struct request *rq)
{
	struct saga_turn *turn = &c->sagas->turn;
	struct answer a;
	struct gtx *g;
	int rc = request_gtx(c, rq, &g);

	if (rc != OK || !g)
		return rc;
	if (!g->saga)
		return request_refuse(c, rq, g, E_STATE, "it is not a saga");
	rc = saga_run_look(c, g->saga);
	a = answer_about(rq, OK, g);
	if (rc == OK)
		rc = saga_detail(c, g, turn, true, &a.detail);
	REQUIRE(rc == OK || rc == E_NOMEM);
	return rc == OK ? answer_give(c, &a, answer_rests_on(c, g)) : rc;
}
