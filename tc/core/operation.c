#include "tc/core/operation.h"

#include "base/hash.h"
#include "base/json.h"
#include "tc/core/answer.h"
#include "tc/core/database_waits.h"
#include "tc/core/hold.h"
#include "tc/core/model.h"
#include "tc/core/parts/sentence.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"
#include "tc/core/warning.h"

#include <inttypes.h>

#define CHANGES_MAX 100 /* sentences in one answer */

/* ---- what it is about ---- */

uint64_t gtx_revision(const struct gtx *g)
{
	uint64_t h = hash_u64(g->party.number, (uint64_t)g->status);

	if (g->stopped.len > 0)
		h = hash_u64(h, (uint64_t)gtx_shown(g));

	LIST_EACH(node, &g->branches) {
		const struct branch *b =
			CONTAINER_OF(node, struct branch, of_gtx);
		const struct trouble *t = branch_trouble(b);

		if (branch_finished(b->status) && !b->stored)
			continue; /* a restart would not know it any more */
		h = hash_u64(h, b->id);
		h = hash_u64(h, (uint64_t)b->status);
		h = hash_u64(h, (uint64_t)b->resolution);
		if (t->stopped.len > 0 || t->given_up.len > 0)
			h = hash_u64(h, (uint64_t)branch_shown(b));
		if (t->n_released > 0)
			h = hash_u64(h, t->n_released);
		if (t->detail.len > 0)
			h = hash_bytes(h, t->detail);
		if (t->values.len > 0)
			h = hash_bytes(h, t->values);
	}
	if (g->hooks->revision)
		h = g->hooks->revision(g, h);
	if (inquiry_is_open(g))
		h = hash_u64(h, (uint64_t)g->inquiry->way);
	return h ? h : 1;
}

/* Nobody else has a use for it. */
static bool operators_only(enum request_type type)
{
	return (type >= RQ_STOP && type <= RQ_RELEASE) || type == RQ_END_HOLD;
}

bool saga_is_answer(const struct request *rq)
{
	return rq->type == RQ_SAGA_MOVE &&
	       (rq->move == MOVE_COMPLETE || rq->move == MOVE_REFUSE);
}

bool is_operated(const struct request *rq)
{
	switch (rq->type) {
	case RQ_COMMIT:
	case RQ_ROLLBACK:
	case RQ_CANCEL:
	case RQ_RETRY:
	case RQ_RESOLVE:
	case RQ_SAGA_MOVE:
		return rq->actor.len > 0 || rq->revision || rq->dry_run;
	case RQ_MACHINE_PUT:
	case RQ_MACHINE_DROP:
	case RQ_SUBSCRIBE:
	case RQ_UNSUBSCRIBE:
		return rq->actor.len > 0 || rq->dry_run;
	default:
		return operators_only(rq->type);
	}
}

/* Of a commit, rollback or retry .text is the reason, too, and older. */
static struct bytes reason_of(const struct request *rq)
{
	if (rq->reason.len > 0)
		return rq->reason;
	if (rq->type == RQ_ROLLBACK || rq->type == RQ_RETRY ||
	    rq->type == RQ_COMMIT || rq->type == RQ_CANCEL)
		return rq->text;
	return (struct bytes){ 0 };
}

static struct bytes author_of(const struct request *rq)
{
	return rq->actor.len > 0 ? rq->actor : rq->person;
}

struct bytes request_why(struct core *c, const struct request *rq)
{
	struct bytes why = model_cut(reason_of(rq), c->config.text_max);
	struct bytes author = author_of(rq);

	/* A preview often has no reason yet, and the author alone would read as one. */
	if (author.len == 0 || (rq->dry_run && why.len == 0))
		return why;
	return fx_printf(&c->fx, "%.*s%s(%.*s)", (int)why.len,
			 (const char *)why.data, why.len ? " " : "",
			 (int)author.len, (const char *)author.data);
}

/* ---- what it would do ---- */

const char *resolution_words(enum resolution r)
{
	return r == RESOLVE_USE_UNDO       ? "restore the before image"
	       : r == RESOLVE_KEEP_CURRENT ? "keep the current rows"
					   : "write the given values";
}

struct sentences {
	struct core *c;
	struct json json;
	size_t n;
	bool retries; /* the request is RQ_RETRY */
};

static void say(struct sentences *s, struct bytes text)
{
	if (s->n++ < CHANGES_MAX)
		json_text(&s->json, NULL, text);
}

static void say_line(struct sentences *s, const struct history *line)
{
	struct fx *fx = &s->c->fx;
	struct history whole;
	struct buf words;

	buf_init(&words, &fx->arena.as_mem);
	whole = sentence_whole(line, &words);
	(void)fx_take(fx, &words);
	say(s, whole.text);
}

/* Another status; a row that only has other details says nothing here. */
static void say_row(struct sentences *s, const struct row *row,
		    const struct gtx *g)
{
	struct fx *fx = &s->c->fx;
	const struct branch *b =
		row->table == ROW_BRANCH ? branch_find(s->c, row->id) : NULL;

	/* The statuses of a retried delivery all say that a commit has failed. */
	if (s->retries && (b ? b->mode == MODE_MSG : g->kind == KIND_MESSAGE))
		return;
	if (b && branch_row_status(b) != row->status)
		say(s, fx_printf(fx, "branch %" PRIu64 ": %s -> %s", b->id,
				 branch_status_name(branch_row_status(b)),
				 branch_status_name(row->status)));
	if (row->table == ROW_GTX && (int)gtx_shown(g) != row->status)
		say(s, fx_printf(fx, "transaction: %s -> %s",
				 gtx_status_name((int)gtx_shown(g)),
				 gtx_status_name(row->status)));
	if (row->table == ROW_TOMBSTONE)
		say(s, fx_printf(fx, "transaction: %s -> %s, completed",
				 gtx_status_name((int)gtx_shown(g)),
				 gtx_status_name(row->status)));
}

/* Does the order send it on its way? */
static bool sets_off(const struct request *rq, const struct branch *b)
{
	if (branch_finished(b->status))
		return false;
	if (b->gtx->status == GTX_BEGIN)
		return true; /* it decides */
	if (rq->branch && rq->branch != b->id)
		return false;
	if (rq->type == RQ_RETRY)
		return !branch_is_stopped(b);
	return branch_is_stopped(b) && !branch_hung(b->status);
}

static void say_delivery(struct sentences *s, const struct request *rq,
			 const struct branch *b, bool commit)
{
	struct fx *fx = &s->c->fx;
	const struct bytes name = resource_label(b->job.lane->resource);
	/* A retry of this one branch does not wait for the delay. */
	const bool delayed = delivery_rest_ms(s->c, b) > 0 &&
			     !(rq->type == RQ_RETRY && rq->branch);
	struct bytes fate = !commit   ? BYTES("will be dropped")
			    : delayed ? BYTES("will be sent, after its delay")
			    : b->job.attempts > 0 || branch_hung(b->status)
				    ? BYTES("will be attempted again")
				    : BYTES("will be sent");

	if (commit && lane_lacks_agent(b->job.lane))
		fate = FX_LINE(fx, BYTES("waits for "),
			       warning_agent_of(s->c, b->job.lane),
			       BYTES(": none is connected"));
	say(s, FX_LINE(fx, BYTES("delivery "), fx_number(fx, b->id),
		       BYTES(" to "), name, BYTES(" "), fate));
}

/* What becomes of its branches, where no row of theirs says so. */
static void say_branches(struct sentences *s, const struct request *rq,
			 const struct answer *a, const struct gtx *g)
{
	bool commit = gtx_deciding_commit(a->status);
	bool decides = g->status == GTX_BEGIN && a->status != GTX_BEGIN;
	bool goes_on = rq->type == RQ_RETRY || rq->type == RQ_RESUME;

	if (gtx_status_finished((int)a->status) || a->status == GTX_BEGIN ||
	    !(decides || (goes_on && a->err == OK)))
		return;
	LIST_EACH(node, &g->branches) {
		const struct branch *b =
			CONTAINER_OF(node, struct branch, of_gtx);
		struct bytes name = resource_label(b->job.lane->resource);

		if (!sets_off(rq, b))
			continue;
		if (b->mode == MODE_MSG) {
			say_delivery(s, rq, b, commit);
			continue;
		}
		if (b->resolution != RESOLVE_NONE)
			say(s,
			    fx_printf(
				    &s->c->fx,
				    "branch %" PRIu64
				    ": the waiting resolution will be applied: %s",
				    b->id, resolution_words(b->resolution)));
		if (lane_lacks_agent(b->job.lane)) {
			struct bytes agent =
				warning_agent_of(s->c, b->job.lane);

			say(s,
			    fx_printf(
				    &s->c->fx,
				    "branch %" PRIu64
				    ", %s on %.*s, waits for %.*s to %s: none is connected",
				    b->id, branch_mode_name((int)b->mode),
				    (int)name.len, (const char *)name.data,
				    (int)agent.len, (const char *)agent.data,
				    commit ? "commit it" : "roll it back"));
			continue;
		}
		say(s, fx_printf(&s->c->fx,
				 "branch %" PRIu64 ", %s on %.*s, will be %s",
				 b->id, branch_mode_name((int)b->mode),
				 (int)name.len, (const char *)name.data,
				 commit ? "committed" : "rolled back"));
	}
}

/* These actions change only the coordinator, and captured rows still follow the decision. */
static void say_captured(struct sentences *s, const struct request *rq,
			 const struct gtx *g)
{
	bool captured = false;

	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);

		captured |= branch_is_captured(b) &&
			    !branch_finished(b->status) &&
			    (!rq->branch || rq->branch == b->id);
	}
	if (captured && (rq->type == RQ_GIVE_UP || rq->type == RQ_DELETE))
		say(s,
		    BYTES("rows under capture stay locked until an agent applies the decision; if it cannot, end them with \"treaty at resolve\""));
	if (captured && rq->type == RQ_STOP && rq->branch)
		say(s,
		    BYTES("rows under capture may still follow the decision; to prevent that, pause the whole transaction"));
}

static void say_release(struct sentences *s)
{
	struct bytes texts[HOLD_SENTENCES_MAX];
	size_t n = hold_consequences(s->c, texts);

	for (size_t i = 0; i < n; i++)
		say(s, texts[i]);
}

static void put_changes(struct sentences *s, const struct operation *op,
			const struct answer *a, const struct gtx *g)
{
	struct fx *fx = &s->c->fx;

	json_array(&s->json, "changes");
	if (g && a->err == OK && op->rq->type == RQ_RESOLVE &&
	    branch_find(s->c, op->rq->branch)->mode == MODE_AT)
		say(s,
		    fx_printf(
			    fx,
			    "the rest of the transaction is still rolled back: the resolution decides only the dirty rows of branch %" PRIu64,
			    op->rq->branch));
	for (size_t i = op->mark; g && i < fx->n; i++) {
		const struct effect e = fx->items[i];

		if (e.type == FX_HISTORY)
			say_line(s, &e.history);
		else if (e.type == FX_PUT)
			say_row(s, &e.row, g);
	}
	if (g)
		say_branches(s, op->rq, a, g);
	if (g && a->err == OK)
		say_captured(s, op->rq, g);
	if (op->rq->type == RQ_END_HOLD)
		say_release(s);
	if (s->n > CHANGES_MAX)
		json_text(&s->json, NULL,
			  fx_printf(fx, "and %zu more", s->n - CHANGES_MAX));
	json_end(&s->json);
}

static void put_state(struct json *j, const char *key, enum gtx_status status,
		      const struct gtx *g)
{
	json_object(j, key);
	json_text(j, "status", bytes_of(gtx_status_name((int)status)));
	if (g)
		json_id(j, "revision", gtx_revision(g));
	json_end(j);
}

/* {"before": …, "after": …, "changes": […]} */
static struct bytes change_of(struct core *c, const struct operation *op,
			      const struct answer *a, const struct gtx *g)
{
	struct sentences s = { .c = c, .retries = op->rq->type == RQ_RETRY };
	struct buf out;

	buf_init(&out, &c->fx.arena.as_mem);
	json_init(&s.json, &out);
	json_object(&s.json, NULL);
	if (op->rq->name.len > 0)
		json_text(&s.json, "name", op->rq->name);
	if (op->rq->version.len > 0)
		json_text(&s.json, "version", op->rq->version);
	if (op->rq->subscriber.len > 0)
		json_text(&s.json, "subscriber", op->rq->subscriber);
	if (a->gtx && a->err != E_NOTFOUND && a->err != E_UNKNOWN) {
		put_state(&s.json, "before", g ? gtx_shown(g) : a->status, g);
		put_state(&s.json, "after", a->status, NULL);
	}
	put_changes(&s, op, a, g);
	warnings_put(c, &s.json, op->rq, a, g);
	json_end(&s.json);
	return fx_take(&c->fx, &out);
}

/* ---- doing it ---- */

static int end_dry(struct core *c, struct operation *op, const struct answer *a,
		   const struct gtx *g)
{
	op->answer = arena_alloc(&c->fx.arena, sizeof *op->answer);
	if (op->answer) {
		*op->answer = *a;
		if (g)
			op->answer->status = gtx_shown(g);
	}
	return E_NOMEM; /* nothing of it is to be */
}

static void put_audit(struct core *c, const struct request *rq,
		      const struct answer *a)
{
	audit_stage(c, rq, a, author_of(rq), reason_of(rq));
}

int operation_note(struct core *c, struct answer *a, uint64_t *rests_on)
{
	struct operation *op = c->operation;
	const struct gtx *g = a->gtx ? gtx_find(c, a->gtx) : NULL;

	if (!fx_ok(&c->fx))
		return E_NOMEM;
	a->operated = true;
	if (op->rq->in_bulk && !op->rq->dry_run) {
		*rests_on = 0;
		return OK;
	}
	a->change = change_of(c, op, a, g);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	if (op->rq->dry_run)
		return end_dry(c, op, a, g);
	if (op->rq->actor.len == 0)
		return OK;
	put_audit(c, op->rq, a);
	*rests_on = row_seq(c);
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}

static const char *bad_operation(const struct core *c, const struct request *rq,
				 int *err)
{
	bool about_gtx = (rq->type <= RQ_SAGA_MOVE && !saga_is_answer(rq)) ||
			 operators_only(rq->type);

	*err = E_LIMIT;
	if (rq->actor.len > c->config.text_max)
		return "actor longer than text_max";
	if (rq->actor.len > 0 && reason_of(rq).len > c->config.text_max)
		return "reason longer than text_max";
	*err = E_INVALID;
	if (operators_only(rq->type) && rq->actor.len == 0 && !rq->dry_run)
		return "this is an operator action, but the request names no "
		       "operator";
	if (about_gtx && rq->actor.len > 0 && !rq->dry_run &&
	    reason_of(rq).len == 0)
		return "an operator action requires a reason";
	return NULL;
}

/* The transaction, if it is there and not what the operator saw. */
static struct gtx *changed(const struct core *c, const struct request *rq)
{
	struct gtx *g = rq->revision ? gtx_of_xid(c, rq->xid) : NULL;

	return g && gtx_revision(g) != rq->revision ? g : NULL;
}

int operate(struct core *c, const struct request *rq,
	    int (*handle)(struct core *, const struct request *))
{
	struct operation op = { .rq = rq, .mark = c->fx.n };
	struct gtx *g = changed(c, rq);
	int err;
	const char *bad = bad_operation(c, rq, &err);
	int rc;

	if (bad)
		return request_deny(c, rq, err, bad);
	c->operation = &op;
	rc = g ? request_refuse(c, rq, g, E_CONFLICT,
				"the transaction has changed since that "
				"revision: review it and try again")
	       : handle(c, rq);
	c->operation = NULL;
	if (!op.answer)
		return rc;
	REQUIRE(rc == E_NOMEM);
	fx_undo(&c->fx, op.mark);
	return answer_give(
		c, op.answer,
		rq->in_bulk ? 0 : answer_about_rests_on(c, op.answer->gtx));
}

int operation_try(struct core *c, const struct request *rq,
		  int (*handle)(struct core *, const struct request *),
		  struct answer *out)
{
	struct request dry = *rq;
	struct operation op = { .rq = &dry, .mark = c->fx.n };
	int rc;

	REQUIRE(!c->operation && !c->personal);
	dry.dry_run = true;
	c->operation = &op;
	rc = handle(c, &dry);
	c->operation = NULL;
	REQUIRE(rc == E_NOMEM || rc == E_AGAIN);
	if (!op.answer)
		return rc;
	fx_undo(&c->fx, op.mark);
	*out = *op.answer;
	return OK;
}

/* ---- a service's request from a person ---- */

bool is_personal(const struct request *rq)
{
	return rq->person.len > 0 &&
	       (rq->type == RQ_COMMIT || rq->type == RQ_ROLLBACK ||
		rq->type == RQ_CANCEL || rq->type == RQ_REPORT);
}

int operate_as_service(struct core *c, const struct request *rq,
		       int (*handle)(struct core *, const struct request *))
{
	const struct operation op = { .rq = rq, .mark = c->fx.n };
	int rc;

	c->personal = &op;
	rc = handle(c, rq);
	c->personal = NULL;
	return rc;
}

int operation_note_personal(struct core *c, const struct answer *a,
			    uint64_t *rests_on)
{
	struct answer audited = *a;

	if (!fx_ok(&c->fx))
		return E_NOMEM;
	audited.change = change_of(c, c->personal, a,
				   a->gtx ? gtx_find(c, a->gtx) : NULL);
	put_audit(c, c->personal->rq, &audited);
	*rests_on = row_seq(c);
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}
