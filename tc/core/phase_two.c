#include "tc/core/phase_two.h"

#include "base/hash.h"
#include "base/xid.h"
#include "tc/core/answer.h"
#include "tc/core/database_waits.h"
#include "tc/core/operation.h"
#include "tc/core/parts/footprint.h"
#include "tc/core/queue.h"
#include "tc/core/rows.h"
#include "tc/core/target.h"

#include <inttypes.h>

/*
 * Commands to branches, and what becomes of them.
 *
 * The job (job.h) tells the participant; here is what its answers mean.
 *
 *   start: BLOCKED behind another branch, or QUEUED
 *   done: NONE, and the branches whose turn is next are let go
 *   failed, or no answer: DUE; too often, or never to be done: HUNG
 *   an operator: QUEUED again
 *
 * A command whose peer went away is due again at once and does not count as a
 * failure: a peer that comes and goes must not use up the attempts.
 */

/* ---- order ---- */

static bool rolls_back(const struct gtx *g)
{
	return gtx_deciding_rollback(g->status);
}

/* The next in the order of this decision; NULL at the end. */
static struct branch *next_in_order(const struct gtx *g, struct list *node)
{
	node = rolls_back(g) ? node->prev : node->next;
	return node == &g->branches ? NULL : branch_at(node);
}

/*
 * A rollback runs newest first wherever the order can change its result. Resource
 * names cannot tell where that is, because one database may have several names. So the
 * order depends on the kind of branch, and only lock keys can prove that two AT branches
 * are independent. docs/concepts/guarantees.md argues why an undo may overtake a cancel.
 */
enum turn {
	TURN_NONE,   /* waits for no branch, and none waits for it */
	TURN_SHARED, /* waits for exclusive ones; see waits_for_cancels() */
	TURN_EXCLUSIVE, /* runs alone, or with neighbours that join_undos() admits */
};

static enum turn turn_of(const struct branch *b)
{
	/* The commit of an AT branch changes no data, but under capture it releases locks
	 * that an earlier branch's handler may need. */
	if (b->gtx->ordered && (b->mode != MODE_AT || rolls_back(b->gtx)))
		return TURN_EXCLUSIVE;
	/* A prepared XA branch changed nothing that others have seen. It must not wait
	 * either, because it may hold a row lock that a newer branch's undo needs. */
	if (!rolls_back(b->gtx) || b->mode == MODE_XA || b->mode == MODE_MSG)
		return TURN_NONE;
	/* An AT undo compares and restores whole values. Seata's clients rely on the
	 * order of Seata's server, and cannot ask for an ordered transaction. */
	return b->mode == MODE_AT || branch_is_seata(b) ? TURN_EXCLUSIVE
							: TURN_SHARED;
}

/* Whether an exclusive branch also waits for the newer branches of TURN_SHARED. */
static bool waits_for_cancels(const struct branch *b)
{
	return branch_is_seata(b);
}

/* Whether `b` is independent of the branches in `undos`, to which it is added. Seata's
 * clients lock no referenced rows, and a key that an operator released is missing. */
static bool join_undos(struct footprint *undos, const struct branch *b)
{
	return b->mode == MODE_AT && !b->gtx->ordered && !branch_is_seata(b) &&
	       branch_trouble(b)->n_released == 0 &&
	       footprint_add(undos, b->job.lane->resource->name, b->locks);
}

/* Nothing is to be done on this side of the decision: a saga's step is
 * committed already, a message's delivery is dropped. */
static bool is_silent(const struct branch *b)
{
	if (rolls_back(b->gtx))
		return b->mode == MODE_MSG;
	return b->mode == MODE_SAGA || b->mode == MODE_SAGA_ANNOTATION;
}

bool phase_two_skipped(const struct core *c, const struct branch *b)
{
	return b->delivery && branch_hung(b->status) &&
	       target_listed(c->config.skip_dead_letters,
			     b->job.lane->resource->name);
}

/* Deliveries with a key stand in a line from when they are due until they are
 * taken, also while one of them hangs, unless it is skipped. True: b may leave. */
static bool has_turn(struct core *c, const struct branch *b)
{
	struct delivery *d = b->delivery;

	return !d || d->key.len == 0 || is_silent(b) ||
	       phase_two_skipped(c, b) || key_lines_join(&c->lines, &d->line);
}

static bool in_line(const struct branch *b)
{
	return b->delivery && b->delivery->line.stands;
}

/* A consumer must see the rows of its message's transaction, and those of an XA branch
 * appear only with phase two. An ordered transaction keeps its own order. */
static bool precedes_deliveries(const struct branch *b)
{
	return b->mode == MODE_XA && !b->gtx->ordered && !rolls_back(b->gtx);
}

/* Neither its turn nor its key is in its way any more. */
static void let_go(struct core *c, struct branch *b)
{
	if (branch_hung(b->status)) {
		job_place(c, &b->job, PLACE_HUNG);
	} else if (b->job.stopped) {
		job_place(c, &b->job, PLACE_STOPPED);
	} else if (is_silent(b)) {
		job_place(c, &b->job, PLACE_SILENT);
		list_append(&c->silent, &b->job.at);
	} else if (b->mode == MODE_MSG && b->gtx->n_committing_xa > 0) {
		job_place(c, &b->job, PLACE_BLOCKED);
	} else if (delivery_rest_ms(c, b) > 0 && !in_line(b)) {
		job_due(c, &b->job, delivery_rest_ms(c, b));
	} else {
		job_queue(c, &b->job);
	}
}

/* Of its own transaction nothing is in its way; of others with its key there may
 * be. A dead letter waits for an operator, wherever it stands. */
static void go_or_wait(struct core *c, struct branch *b)
{
	if (delivery_rest_ms(c, b) == 0)
		target_backlog_add(c, b);
	if ((in_line(b) || delivery_rest_ms(c, b) == 0) && !has_turn(c, b) &&
	    !branch_hung(b->status))
		job_place(c, &b->job, PLACE_BLOCKED);
	else
		let_go(c, b);
}

void phase_two_leave(struct core *c, struct branch *b)
{
	struct key_place *next =
		b->delivery ? key_lines_leave(&c->lines, &b->delivery->line)
			    : NULL;

	while (next) {
		b = CONTAINER_OF(next, struct delivery, line)->branch;
		if (b->job.place == PLACE_BLOCKED)
			let_go(c, b);
		next = phase_two_skipped(c, b)
			       ? key_lines_leave(&c->lines, next)
			       : NULL;
	}
}

void phase_two_skip(struct core *c)
{
	for (struct gtx *g = roll_after(&c->roll, 0); g;
	     g = roll_after(&c->roll, g->party.number))
		LIST_EACH(node, &g->branches) {
			struct branch *b = branch_at(node);

			if (in_line(b) && phase_two_skipped(c, b))
				phase_two_leave(c, b);
		}
	c->retry_ms = c->now_ms; /* they leave with the next step */
}

void phase_two_again(struct core *c, struct branch *b)
{
	target_backlog_add(c, b);
	if (has_turn(c, b))
		job_queue(c, &b->job);
	else
		job_place(c, &b->job, PLACE_BLOCKED);
}

/* Starts the cancels behind `node`, and the next exclusive branches that may run together. */
static void start_next_turn(struct core *c, struct gtx *g, struct list *node)
{
	struct footprint undos = { 0 };
	const struct branch *first = NULL;

	REQUIRE(g->n_in_turn == 0);
	for (struct branch *b = next_in_order(g, node); b;
	     b = next_in_order(g, &b->of_gtx)) {
		enum turn turn = turn_of(b);

		if (turn == TURN_NONE || branch_finished(b->status))
			continue;
		if (turn == TURN_SHARED && !first) {
			g->n_cancels++;
			go_or_wait(c, b);
			continue;
		}
		if (g->n_cancels > 0 && waits_for_cancels(b))
			return;
		if (first && !((undos.n > 0 || join_undos(&undos, first)) &&
			       join_undos(&undos, b)))
			return;
		first = first ? first : b;
		g->n_in_turn++;
		go_or_wait(c, b);
	}
}

void phase_two_start(struct core *c, struct gtx *g)
{
	bool any_waits = false;

	g->started = true;
	LIST_EACH(node, &g->branches)
		g->n_committing_xa += precedes_deliveries(branch_at(node)) &&
				      !branch_finished(branch_at(node)->status);
	for (struct branch *b = next_in_order(g, &g->branches); b;
	     b = next_in_order(g, &b->of_gtx)) {
		if (branch_finished(b->status))
			continue;
		if (turn_of(b) == TURN_NONE) {
			go_or_wait(c, b);
		} else {
			job_place(c, &b->job, PLACE_BLOCKED);
			any_waits = true;
		}
	}
	if (any_waits)
		start_next_turn(c, g, &g->branches);
}

/* ---- sending ---- */

static struct branch *branch_of(const struct job *j)
{
	return CONTAINER_OF((struct job *)(uintptr_t)j, struct branch, job);
}

/* A delayed delivery is sent only after its row says so. Otherwise a restart with
 * an earlier wall clock would take it for pending, and let it be cancelled. */
static int branch_before_send(struct core *c, struct job *j)
{
	struct branch *b = branch_of(j);
	struct branch_record r;

	if (!b->delivery || b->delivery->after_ms == 0 ||
	    b->delivery->dispatched)
		return 0;
	r = branch_record(b);
	r.dispatched = true;
	row_put_branch(c, b, b->gtx, &r, true);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	b->delivery->dispatched = true;
	job_hold(c, j, row_seq(c));
	job_queue(c, j);
	return 1;
}

static void branch_command(struct core *c, const struct job *j,
			   struct command *out)
{
	const struct branch *b = branch_of(j);

	(void)c;
	REQUIRE(b->gtx->started);
	out->type = rolls_back(b->gtx) ? COMMAND_ROLLBACK : COMMAND_COMMIT;
	out->branch = b->id;
	out->mode = b->mode;
	out->application_data = b->application_data;
	out->participant = b->participant;
	out->needs_receipt = j->needs_receipt;
	out->resolution = b->resolution;
	out->values = branch_trouble(b)->values;
	out->intervention = branch_trouble(b)->intervention;
	if (out->intervention == INTERVENTION_RETRY)
		out->report = branch_trouble(b)->detail;
	if (b->delivery)
		out->key = b->delivery->key;
}

static void branch_sent(struct core *c, struct job *j)
{
	struct branch *b = branch_of(j);

	(void)c;
	b->resolution_unused = false;
	b->overtakes = b->mode == MODE_AT && b->gtx->n_cancels > 0;
}

static uint64_t branch_gtx(const struct job *j)
{
	return branch_of(j)->gtx->party.number;
}

/* One unit: its pause is over. A delayed delivery takes its place in the line now,
 * and keeps it over a restart. */
static int branch_due(struct core *c, struct job *j)
{
	struct branch *b = branch_of(j);
	struct branch_record r = branch_record(b);

	if (!b->delivery || b->delivery->key.len == 0 || in_line(b)) {
		target_backlog_add(c, b);
		job_queue(c, j);
		return OK;
	}
	r.turn = c->turns + 1;
	row_put_branch(c, b, b->gtx, &r, false);
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	b->delivery->turn = ++c->turns;
	phase_two_again(c, b);
	return OK;
}

/* ---- answers ---- */

struct outcome {
	enum branch_event event;
	enum branch_status next;
	enum gtx_status gtx_next;
	uint32_t failures;
	bool done;
	bool silent;        /* nobody was told */
	bool ends;          /* the transaction, too */
	struct bytes error; /* staged copies */
	struct bytes detail;
	struct bytes unconfirmed; /* likewise: why it only counts as done */
	struct ending ending;
	const struct branch_done *answer; /* NULL: there was none */
};

static bool is_failure(enum branch_event e)
{
	return e != BRANCH_EV_COMMITTED && e != BRANCH_EV_ROLLBACKED;
}

static bool is_never(enum branch_event e)
{
	return e == BRANCH_EV_COMMIT_NEVER || e == BRANCH_EV_ROLLBACK_NEVER;
}

static bool is_later(enum branch_event e)
{
	return e == BRANCH_EV_COMMIT_LATER || e == BRANCH_EV_ROLLBACK_LATER;
}

static size_t schedule_len(const struct branch *b)
{
	return b->delivery ? record_schedule_len(b->delivery->schedule) : 0;
}

/* Failures after which it is given up; 0: never. */
static size_t attempts_max(const struct core *c, const struct branch *b)
{
	return schedule_len(b) ? schedule_len(b) + 1 : c->config.attempts_max;
}

/* Until the next attempt. */
static uint64_t pause(struct core *c, const struct branch *b)
{
	size_t n = schedule_len(b), i = b->job.failures;

	if (n == 0)
		return job_back_off(c, b->job.failures);
	return record_schedule(b->delivery->schedule, i < n ? i - 1 : n - 1);
}

/* What a failure means after so many of them. */
static enum branch_event weigh(const struct core *c, const struct branch *b,
			       enum branch_event e)
{
	size_t max = attempts_max(c, b);
	bool back = rolls_back(b->gtx);

	if (!is_failure(e))
		return e;
	/* A resolution came after this command left, or a cancel may yet remove the obstacle. */
	if (is_never(e))
		return b->resolution_unused || b->overtakes
			       ? BRANCH_EV_ROLLBACK_LATER
			       : e;
	if (max > 0 && b->job.failures + 1 >= max)
		return back ? BRANCH_EV_ROLLBACK_GAVE_UP
			    : BRANCH_EV_COMMIT_GAVE_UP;
	return e;
}

/* What it means for the transaction; its status if it means nothing. */
static enum gtx_status gtx_next(const struct branch *b, const struct outcome *o)
{
	const struct gtx *g = b->gtx;
	enum gtx_event e = GTX_EV_RETRYING;

	if (o->ends)
		e = GTX_EV_DONE;
	else if (o->done && branch_hung(b->status) && g->n_hung == 1)
		e = GTX_EV_TAKEN_UP;
	else if (o->done)
		return g->status;
	else if (o->next == BRANCH_STOP_RETRY)
		e = GTX_EV_GAVE_UP;
	else if (branch_hung(o->next))
		e = GTX_EV_FAILED;
	return gtx_rule(g->status, e).next;
}

/* An agent says so where its undo was not the plain one. */
static bool has_note(const struct branch *b, const struct outcome *o)
{
	return b->mode == MODE_AT && !branch_is_seata(b) &&
	       rolls_back(b->gtx) && o->answer && o->answer->error.len > 0;
}

static void say_outcome(struct core *c, const struct branch *b,
			const struct outcome *o)
{
	bool delivered = b->mode == MODE_MSG;
	struct history line = {
		.gtx = b->gtx->party.number,
		.kind = HISTORY_DONE,
		.branch = b->id,
		.attempt = o->silent ? 0 : b->job.attempts,
		.code = o->next,
	};

	if (o->silent) {
		line.says = SAYS_NOTHING_TO_DO;
	} else if (o->unconfirmed.len > 0) {
		line.code = BRANCH_UNKNOWN;
		line.text = fx_printf(&c->fx, "branch %" PRIu64 ": %.*s", b->id,
				      (int)o->unconfirmed.len,
				      (const char *)o->unconfirmed.data);
	} else if (o->done && has_note(b, o)) {
		const struct bytes note =
			model_cut(o->answer->error, c->config.text_max);

		line.text = fx_printf(&c->fx,
				      "branch %" PRIu64 ": %s, attempt %" PRIu32
				      ": %.*s",
				      b->id, branch_status_name((int)o->next),
				      b->job.attempts, (int)note.len,
				      (const char *)note.data);
	} else if (o->done) {
		line.says = delivered ? SAYS_DELIVERED : SAYS_DONE;
		line.text = delivered ? b->job.lane->resource->name : BYTES("");
	} else {
		line.kind =
			branch_hung(o->next) ? HISTORY_HUNG : HISTORY_FAILED;
		line.text = fx_printf(&c->fx,
				      "branch %" PRIu64 " attempt %" PRIu32
				      " failed: %s: %.*s",
				      b->id, b->job.attempts,
				      branch_status_name((int)o->next),
				      (int)o->error.len,
				      (const char *)o->error.data);
	}
	row_history(c, &line);
	if (b->mode == MODE_AT && b->resolution != RESOLVE_NONE &&
	    (o->done || branch_hung(o->next)))
		audit_stage_result(c, b, o->done, line.text);
}

/* The agent has written nothing. A retry must not repeat values that it has refused, but repeats
 * another resolution, whose obstacle the operator may have removed. */
static bool drops_resolution(const struct branch *b, const struct outcome *o)
{
	return b->resolution == RESOLVE_VALUES &&
	       o->next == BRANCH_ROLLBACK_UNRETRYABLE;
}

static int stage_rows(struct core *c, struct branch *b, struct outcome *o)
{
	struct gtx *g = b->gtx;
	struct branch_record r = branch_record(b);
	struct gtx_record gr = gtx_record(g);

	say_outcome(c, b, o);
	if (o->ends)
		return ending_stage(c, g, o->gtx_next, false, NULL, &o->ending);
	if (o->unconfirmed.len > 0) {
		/* The row stays, so that the transaction's end can list it. */
		r.status = o->next;
		r.error = r.detail = (struct bytes){ 0 };
		r.n_lock_keys = r.n_shared_keys = 0;
		row_put_branch(c, b, g, &r, false);
	} else if (o->done) {
		row_delete_branch(c, b);
	} else {
		r.status = o->next;
		r.failures = o->failures;
		r.error = o->error;
		r.detail = o->detail;
		if (drops_resolution(b, o)) {
			r.resolution = RESOLVE_NONE;
			r.values = (struct bytes){ 0 };
		}
		row_put_branch(c, b, g, &r, false);
	}
	gr.status = o->gtx_next;
	if (o->gtx_next != g->status)
		row_put_gtx(c, g, &gr, false);
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}

static int stage_texts(struct core *c, struct branch *b, struct outcome *o,
		       struct bytes error, struct bytes detail)
{
	if (error.len + detail.len > 0 && branch_trouble_reserve(c, b) != OK)
		return E_NOMEM;
	if (detail.len > c->config.application_data_max)
		detail = BYTES("\"the difference is too long to be kept\"");
	if (model_dup(&o->error, c->mem,
		      model_cut(error, c->config.text_max)) != OK)
		return E_NOMEM;
	if (model_dup(&o->detail, c->mem, detail) == OK)
		return OK;
	model_free_bytes(c->mem, o->error);
	return E_NOMEM;
}

static void take_texts(struct core *c, struct branch *b, struct outcome *o)
{
	struct trouble *t = b->trouble;

	if (!t)
		return; /* there are none */
	if (o->done)
		gtx_keep_error(c, b->gtx, t->error);
	else
		model_free_bytes(c->mem, t->error);
	model_free_bytes(c->mem, t->detail);
	t->error = o->error;
	t->detail = o->detail;
	if (branch_hung(o->next))
		t->intervention = INTERVENTION_NONE;
	if (drops_resolution(b, o)) {
		b->resolution = RESOLVE_NONE;
		model_free_bytes(c->mem, t->values);
		t->values = (struct bytes){ 0 };
	}
}

static void start_deliveries(struct core *c, struct gtx *g)
{
	LIST_EACH(node, &g->branches)
		if (branch_at(node)->job.place == PLACE_BLOCKED)
			go_or_wait(c, branch_at(node));
}

void phase_two_finish(struct core *c, struct branch *b)
{
	/* An operator can end a branch before its turn. The branches behind it then go
	 * on waiting for those in front of it. */
	const enum turn turn = b->gtx->started && b->job.place != PLACE_BLOCKED
				       ? turn_of(b)
				       : TURN_NONE;

	job_place(c, &b->job, PLACE_NONE);
	branch_free_locks(c, b);
	b->gtx->n_open--;
	queue_review(c, b->gtx);
	phase_two_leave(c, b);
	if ((turn == TURN_EXCLUSIVE && --b->gtx->n_in_turn == 0) ||
	    (turn == TURN_SHARED && --b->gtx->n_cancels == 0 &&
	     b->gtx->n_in_turn == 0))
		start_next_turn(c, b->gtx, &b->of_gtx);
	if (b->gtx->started && precedes_deliveries(b) &&
	    --b->gtx->n_committing_xa == 0)
		start_deliveries(c, b->gtx);
}

void phase_two_go_on(struct core *c, struct branch *b)
{
	job_go_on(&b->job);
	if (b->job.place == PLACE_STOPPED)
		go_or_wait(c, b);
}

static void commit_outcome(struct core *c, struct branch *b, struct outcome *o)
{
	struct gtx *g = b->gtx;
	bool was_hung = gtx_status_hung((int)g->status);

	take_texts(c, b, o);
	c->stats.dead_letters += b->mode == MODE_MSG &&
				 !branch_hung(b->status) &&
				 branch_hung(o->next);
	c->stats.delivered += b->mode == MODE_MSG && o->done && !o->silent;
	branch_becomes(c, b, o->next);
	b->job.failures = o->failures;
	b->job.busy = 0;
	gtx_becomes(c, g, o->gtx_next);
	if (o->done) {
		phase_two_finish(c, b);
		b->stored = o->unconfirmed.len > 0;
	} else if (branch_hung(b->status)) {
		job_place(c, &b->job, PLACE_HUNG);
		queue_review(c, g);
		if (phase_two_skipped(c, b))
			phase_two_leave(c, b);
	} else {
		job_retry(c, &b->job, pause(c, b), o->answer);
	}
	if (o->ends) {
		ending_commit(c, g, &o->ending);
	} else if (!was_hung && gtx_status_hung((int)g->status)) {
		c->stats.hung++;
		asks_release(c, g, gtx_shown(g));
	} else if (o->done) {
		asks_review(c, g);
	}
}

/* Why a branch that counts as done was not confirmed by its database; empty if it was. */
static struct bytes why_unconfirmed(const struct branch *b,
				    const struct branch_done *answer)
{
	if (answer && answer->presumed)
		return answer->error;
	/* The agent then reports success, whatever the database did. */
	if (b->mode == MODE_XA && b->resolution == RESOLVE_KEEP_CURRENT)
		return BYTES("an operator acknowledged its heuristic outcome");
	return (struct bytes){ 0 };
}

/* Marks the branch as force-completed already, because the staged rows are made from it. */
static int stage_unconfirmed(struct core *c, struct branch *b,
			     struct outcome *o)
{
	const struct bytes why = why_unconfirmed(b, o->answer);

	if (!o->done || why.len == 0)
		return OK;
	if (branch_trouble_reserve(c, b) != OK ||
	    model_dup(&o->unconfirmed, c->mem, why) != OK)
		return E_NOMEM;
	b->trouble->given_up = o->unconfirmed;
	return OK;
}

/* One unit: an attempt ended in this way. */
static int settle(struct core *c, struct branch *b, enum branch_event event,
		  struct bytes error, struct bytes detail,
		  const struct branch_done *answer)
{
	struct outcome o = { .event = weigh(c, b, event),
			     .answer = answer,
			     .silent = b->job.place == PLACE_SILENT };
	struct branch_rule rule = branch_rule(b->status, o.event);
	int rc;

	REQUIRE(rule.verdict != VERDICT_FORBIDDEN);
	o.next = rule.next;
	o.done = branch_finished(o.next);
	o.ends = o.done && b->gtx->n_open == 1;
	o.failures = b->job.failures + is_failure(o.event);
	o.gtx_next = gtx_next(b, &o);
	rc = stage_texts(c, b, &o, o.done ? BYTES("") : error,
			 o.done ? BYTES("") : detail);
	if (rc != OK)
		return rc;
	rc = stage_unconfirmed(c, b, &o);
	if (rc == OK)
		rc = stage_rows(c, b, &o);
	if (rc == OK) {
		commit_outcome(c, b, &o);
		return OK;
	}
	if (o.unconfirmed.len > 0)
		b->trouble->given_up = (struct bytes){ 0 };
	model_free_bytes(c->mem, o.unconfirmed);
	model_free_bytes(c->mem, o.error);
	model_free_bytes(c->mem, o.detail);
	return rc;
}

int unit_silent(struct core *c)
{
	struct list *first = list_first(&c->silent);
	struct branch *b;
	int rc;

	if (!first)
		return 0;
	b = CONTAINER_OF(first, struct branch, job.at);
	rc = settle(c, b,
		    rolls_back(b->gtx) ? BRANCH_EV_ROLLBACKED
				       : BRANCH_EV_COMMITTED,
		    BYTES(""), BYTES(""), NULL);
	return rc == OK ? 1 : rc;
}

/*
 * It is under way: no failure, whatever the limit of attempts is. People see
 * why it waits; no row is worth that.
 */
static int still_busy(struct core *c, struct branch *b,
		      const struct branch_done *done)
{
	struct bytes text = done->error;
	const char *colon = text.len ? ": " : "";
	struct bytes error = { 0 };
	struct bytes said;

	text = model_cut(text, c->config.text_max);
	said = fx_printf(&c->fx, "in progress%s%.*s", colon, (int)text.len,
			 (const char *)text.data);
	if (b->job.busy == 0)
		row_history(c, &(struct history){
				       .gtx = b->gtx->party.number,
				       .kind = HISTORY_BUSY,
				       .branch = b->id,
				       .attempt = b->job.attempts,
				       .text = fx_printf(
					       &c->fx,
					       "branch %" PRIu64
					       " attempt %" PRIu32 ": %.*s",
					       b->id, b->job.attempts,
					       (int)said.len,
					       (const char *)said.data),
			       });
	if (!fx_ok(&c->fx) || branch_trouble_reserve(c, b) != OK ||
	    model_dup(&error, c->mem, said) != OK)
		return E_NOMEM;
	model_free_bytes(c->mem, b->trouble->error);
	b->trouble->error = error;
	b->job.busy++;
	job_retry(c, &b->job, job_back_off(c, b->job.busy), done);
	return OK;
}

/* A "done" counts whichever attempt it answers; a failure only if it is that
 * of the attempt under way. */
static bool counts(const struct branch *b, const struct branch_done *done,
		   enum branch_event event)
{
	if (branch_finished(b->status))
		return false;
	if (!is_failure(event))
		return true;
	return job_answered_by(&b->job, done);
}

/* The xid of an answer, if it has one, is to be that of the branch. */
static bool names(const struct core *c, struct bytes xid, const struct gtx *g)
{
	struct bytes coordinator;
	uint64_t number;

	if (xid.len == 0)
		return true;
	return xid_parse(xid, &coordinator, &number) == OK &&
	       number == g->party.number &&
	       bytes_equal(coordinator, c->config.coordinator);
}

static int branch_answered(struct core *c, const struct branch_done *done)
{
	struct branch *b = branch_find(c, done->branch);
	enum branch_event event;

	if (!b || !b->gtx->started || !job_may_answer(c, &b->job, done))
		return OK;
	if (!names(c, done->xid, b->gtx))
		return OK;
	event = branch_answer(!rolls_back(b->gtx), done->status);
	if (!counts(b, done, event))
		return OK;
	if (done->in_progress && is_later(event))
		return still_busy(c, b, done);
	/* The next attempt still needs the report that the operator has accepted, and
	 * the operator needs it for another resolution. */
	if ((is_later(event) &&
	     branch_trouble(b)->intervention == INTERVENTION_RETRY) ||
	    (b->resolution != RESOLVE_NONE && done->detail.len == 0))
		return settle(c, b, event, done->error,
			      branch_trouble(b)->detail, done);
	return settle(c, b, event, done->error, done->detail, done);
}

static void branch_gone(struct core *c, struct job *j)
{
	job_queue(c, j);
}

static int branch_lost(struct core *c, struct job *j, struct bytes error)
{
	struct branch *b = branch_of(j);
	enum branch_event e =
		branch_answer(!rolls_back(b->gtx), BRANCH_UNKNOWN);

	return settle(c, b, e, error, branch_trouble(b)->detail, NULL);
}

const struct job_hooks branch_job = {
	.before_send = branch_before_send,
	.command = branch_command,
	.sent = branch_sent,
	.answered = branch_answered,
	.lost = branch_lost,
	.gone = branch_gone,
	.due = branch_due,
	.gtx = branch_gtx,
};
