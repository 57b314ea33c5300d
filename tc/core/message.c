#include "tc/core/message.h"

#include "tc/core/answer.h"
#include "tc/core/decide.h"
#include "tc/core/operation.h"
#include "tc/core/phase_two.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"

#include <inttypes.h>

/*
 * The back-check of a message.
 *
 *   Begin --timeout_ms--> asked --COMMITTED--> the decision is commit
 *                        ^    |---ROLLBACKED-> the decision is rollback
 *                        |    v
 *                        +- open, in progress, not known, no answer
 *
 * What the producer's side says is final: "committed" is a fact, and who says
 * "rolled back" has made sure that it stays so (the barrier). So such an answer
 * counts whichever attempt it answers. Anything else is no answer; nobody gives
 * up, as neither outcome may be guessed.
 */

#define REFUSED_GRACE_MS 1000

static int message_init(struct core *c, struct gtx *g,
			const struct gtx_record *r)
{
	if (r->check.len == 0)
		return OK;
	if (inquiry_new(c, g, JOB_CHECK, r->check) != OK)
		return E_NOMEM;
	g->inquiry->job.timeout_ms = r->call_timeout_ms;
	g->inquiry->job.needs_receipt = r->needs_receipt;
	return model_dup(&g->inquiry->participant, c->mem, r->participant);
}

static void message_record(const struct gtx *g, struct gtx_record *r)
{
	if (!g->inquiry)
		return;
	r->check = g->inquiry->job.lane->resource->name;
	r->participant = g->inquiry->participant;
	r->needs_receipt = g->inquiry->job.needs_receipt;
	r->call_timeout_ms = g->inquiry->job.timeout_ms;
}

static void message_describe(const struct gtx *g, struct gtx_facts *f)
{
	if (g->key)
		f->key = g->key->key;
	if (!g->inquiry)
		return;
	f->next = NEXT_CHECK;
	if (g->inquiry->job.place == PLACE_DUE)
		f->timer = &g->inquiry->job.timer;
}

/* ---- asking ---- */

/* One unit: ask at once. It has not been decided. */
static int check_ask(struct core *c, struct gtx *g)
{
	struct inquiry *ch = g->inquiry;
	struct bytes who = ch->job.lane->resource->name;

	row_history(c, &(struct history){
			       .gtx = g->party.number,
			       .kind = HISTORY_SENT,
			       .text = fx_printf(&c->fx,
						 "undecided after %" PRIu64
						 " ms: checking back with %.*s",
						 gtx_age_ms(g, c->now_ms),
						 (int)who.len,
						 (const char *)who.data),
		       });
	if (!fx_ok(&c->fx))
		return E_NOMEM;
	timer_stop(c, &g->timer);
	job_queue(c, &ch->job);
	return OK;
}

/*
 * Senders often abandon such a message without an abort. If each stayed until its
 * timeout, refused sends would use up transactions_max. So an empty message gets
 * only a moment for another delivery, and none when transactions are scarce.
 */
void message_refused(struct core *c, struct gtx *g)
{
	const size_t max = c->config.gtx_max;
	uint64_t due_ms =
		c->now_ms +
		(c->roll.count > max - max / 4 ? 0 : REFUSED_GRACE_MS);

	if (g->n_open > 0 || g->deadline_ms != 0 || g->timer.node.due <= due_ms)
		return;
	g->deadline_ms = g->timer.node.due;
	timer_set(c, &g->timer, due_ms);
}

/* Who has deliveries is in doubt, the others have nothing to lose. */
static int message_timeout(struct core *c, struct gtx *g)
{
	if (g->deadline_ms != 0 && g->n_open == 0)
		return decide_because(
			c, g, GTX_EV_ROLLBACK,
			BYTES("there was no room for its delivery"));
	if (g->deadline_ms != 0) {
		timer_set(c, &g->timer, g->deadline_ms);
		g->deadline_ms = 0;
		return OK;
	}
	if (g->inquiry && g->n_open > 0)
		return check_ask(c, g);
	return decide(c, g, GTX_EV_TIMEOUT, NULL);
}

static void check_command(struct core *c, const struct job *j,
			  struct command *out)
{
	const struct inquiry *ch = inquiry_of(j);

	(void)c;
	out->type = COMMAND_CHECK;
	out->mode = MODE_MSG;
	out->participant = ch->participant;
	out->needs_receipt = j->needs_receipt;
}

static void check_sent(struct core *c, struct job *j)
{
	(void)j;
	c->stats.checks++;
}

/* ---- answers ---- */

/* Not known. The history hears it once, until something else is said. */
static int ask_again(struct core *c, struct inquiry *ch, struct bytes text,
		     const struct branch_done *done)
{
	struct bytes error;

	text = model_cut(text, c->config.text_max);
	if (!bytes_equal(text, ch->error))
		row_history(c, &(struct history){
				       .gtx = ch->gtx->party.number,
				       .kind = HISTORY_FAILED,
				       .attempt = ch->job.attempts,
				       .text = fx_printf(
					       &c->fx,
					       "check-back %" PRIu32
					       ": outcome not known yet, will "
					       "retry: %.*s",
					       ch->job.attempts, (int)text.len,
					       (const char *)text.data),
			       });
	if (!fx_ok(&c->fx) || model_dup(&error, c->mem, text) != OK)
		return E_NOMEM;
	model_free_bytes(c->mem, ch->error);
	ch->error = error;
	ch->job.failures++;
	job_retry(c, &ch->job, job_back_off(c, ch->job.failures), done);
	return OK;
}

static int check_lost(struct core *c, struct job *j, struct bytes error)
{
	return ask_again(c, inquiry_of(j), error, NULL);
}

static struct bytes what_it_said(const struct branch_done *done)
{
	if (done->error.len > 0)
		return done->error;
	if (done->in_progress || done->status == BRANCH_COMMIT_RETRYABLE ||
	    done->status == BRANCH_ROLLBACK_RETRYABLE)
		return BYTES("the local transaction is still open");
	return BYTES("the response gave no outcome");
}

static int settle(struct core *c, struct inquiry *ch, bool committed)
{
	struct bytes who = ch->job.lane->resource->name;
	struct bytes why = fx_printf(
		&c->fx, "%.*s reported that the local transaction was %s",
		(int)who.len, (const char *)who.data,
		committed ? "committed" : "rolled back");

	if (!fx_ok(&c->fx))
		return E_NOMEM;
	return decide_because(c, ch->gtx,
			      committed ? GTX_EV_COMMIT : GTX_EV_ROLLBACK, why);
}

static int check_answered(struct core *c, const struct branch_done *done)
{
	struct inquiry *ch = inquiry_answered(c, JOB_CHECK, done);

	if (!ch)
		return OK;
	if (!done->in_progress && done->status == BRANCH_COMMITTED)
		return settle(c, ch, true);
	if (!done->in_progress && done->status == BRANCH_ROLLBACKED)
		return settle(c, ch, false);
	if (!job_answered_by(&ch->job, done))
		return OK;
	return ask_again(c, ch, what_it_said(done), done);
}

/* ---- reserving a place in the order of its keys ---- */

static uint64_t last_branch(const struct gtx *g)
{
	return branch_at(g->branches.prev)->id;
}

/*
 * Deliveries behind the old place may leave before the new row is durable. That
 * is safe: the sender commits only after the answer, so it commits after them.
 */
static int reserve(struct core *c, struct gtx *g, const struct request *rq)
{
	const struct reservation next = { .number = rq->count,
					  .turn = c->turns + 1,
					  .last_branch = last_branch(g),
					  .seq = row_seq(c) };
	const struct answer a = answer_about(rq, OK, g);
	struct gtx_record r = gtx_record(g);
	struct ask *ask;

	r.reserved_number = next.number;
	r.reserved_turn = next.turn;
	r.reserved_branch = next.last_branch;
	row_put_gtx(c, g, &r, true);
	if (!fx_ok(&c->fx) || answer_stage(c, &a, next.seq, 0, &ask) != OK)
		return E_NOMEM;
	g->reservation = next;
	c->turns = next.turn;
	LIST_EACH(node, &g->branches)
		phase_two_leave(c, branch_at(node));
	gtx_join_lines(c, g);
	answer_commit(c, ask);
	return OK;
}

int handle_reserve(struct core *c, const struct request *rq)
{
	struct answer a;
	struct gtx *g;
	int rc = request_gtx(c, rq, &g);

	if (rc != OK || !g)
		return rc;
	if (g->kind != KIND_MESSAGE)
		return request_refuse(
			c, rq, g, E_NOTFOUND,
			"this transaction is not a message; its deliveries take their place at its commit");
	if (rq->count == 0)
		return request_refuse(
			c, rq, g, E_INVALID,
			"the sequence number of a reservation starts at 1");
	if (g->status != GTX_BEGIN)
		return request_refuse(
			c, rq, g, E_STATE,
			"only an undecided message can reserve a place");
	if (g->has_keys && rq->count > g->reservation.number)
		return reserve(c, g, rq);
	/* A request that was delayed in the network may arrive after the local
	 * commit, and must not move the message behind later commits. */
	if (g->has_keys && (rq->count < g->reservation.number ||
			    last_branch(g) > g->reservation.last_branch))
		return request_refuse(
			c, rq, g, E_STATE,
			"this sequence number belongs to an earlier reservation; use a higher one");
	a = answer_about(rq, OK, g);
	return answer_give(c, &a, g->reservation.seq);
}

/* ---- cancelling ---- */

/* A completed delivery has no row, so after a restart only the count shows it. */
static bool nothing_is_due(const struct core *c, const struct gtx *g)
{
	LIST_EACH(node, &g->branches)
		if (delivery_rest_ms(c, branch_at(node)) == 0)
			return false;
	return g->n_open == g->n_branches;
}

enum cancellable message_cancellable(const struct core *c, const struct gtx *g)
{
	if (g->kind != KIND_MESSAGE || !gtx_deciding_commit(g->status) ||
	    g->rest_cancelled)
		return CANCELLABLE_NOTHING;
	LIST_EACH(node, &g->branches)
		if (!branch_finished(branch_at(node)->status) &&
		    delivery_rest_ms(c, branch_at(node)) > 0)
			return nothing_is_due(c, g) ? CANCELLABLE_ALL
						    : CANCELLABLE_REST;
	return CANCELLABLE_NOTHING;
}

static int cancel(struct core *c, struct gtx *g, const struct request *rq)
{
	struct bytes why = request_why(c, rq);
	struct answer a = answer_about(rq, OK, g);
	struct ending ending;
	struct ask *ask;
	int rc;

	row_history(
		c,
		&(struct history){
			.gtx = g->party.number,
			.kind = HISTORY_DECIDED,
			.text = fx_printf(
				&c->fx,
				"cancelled before any delivery was due%s%.*s",
				why.len ? ": " : "", (int)why.len,
				(const char *)why.data),
		});
	rc = ending_stage(c, g, GTX_ROLLBACKED, true, NULL, &ending);
	if (rc != OK)
		return rc;
	a.status = GTX_ROLLBACKED;
	rc = answer_stage(c, &a, row_seq(c), 0, &ask);
	if (rc != OK) {
		ending_discard(c, g, &ending);
		return rc;
	}
	g->decision.seq = row_seq(c); /* later answers wait for this row too */
	ending_commit(c, g, &ending);
	answer_commit(c, ask);
	return OK;
}

/* Marks the deliveries that are not due, and those that wait behind them. None of
 * them was ever sent: a delayed delivery leaves only after its row says so. */
static uint32_t mark_remaining(const struct core *c, const struct gtx *g)
{
	uint32_t n = 0;

	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);

		if (!b->delivery || branch_finished(b->status))
			continue;
		b->delivery->cancelled =
			delivery_rest_ms(c, b) > 0 || (g->ordered && n > 0);
		n += b->delivery->cancelled;
	}
	return n;
}

static bool is_cancelled(const struct branch *b)
{
	return b->delivery && b->delivery->cancelled;
}

/* Drops the n marked deliveries. g->rest_cancelled is set already, for the rows. */
static int drop_remaining(struct core *c, struct gtx *g,
			  const struct request *rq, uint32_t n)
{
	struct bytes why = request_why(c, rq);
	struct history line = { .gtx = g->party.number, .kind = HISTORY_NOTE };
	struct answer a = answer_about(rq, OK, g);
	struct gtx_record r = gtx_record(g);
	bool ends = n == g->n_open;
	struct ending ending;
	struct ask *ask;

	line.text = fx_printf(&c->fx,
			      "remaining deliveries cancelled (%" PRIu32
			      " of %" PRIu32 ")%s%.*s",
			      n, g->n_branches, why.len ? ": " : "",
			      (int)why.len, (const char *)why.data);
	row_history(c, &line);
	if (ends) {
		a.status = GTX_COMMITTED;
		if (ending_stage(c, g, a.status, true, NULL, &ending) != OK)
			return E_NOMEM;
	} else {
		LIST_EACH(node, &g->branches)
			if (is_cancelled(branch_at(node)))
				row_delete_branch(c, branch_at(node));
		row_put_gtx(c, g, &r, true);
	}
	if (!fx_ok(&c->fx) || answer_stage(c, &a, row_seq(c), 0, &ask) != OK) {
		if (ends)
			ending_discard(c, g, &ending);
		return E_NOMEM;
	}
	g->cancel_seq = row_seq(c);
	/* Last first, so that none of them gets its turn. */
	for (struct list *node = g->branches.prev; node != &g->branches;
	     node = node->prev) {
		struct branch *b = branch_at(node);

		if (!is_cancelled(b))
			continue;
		branch_becomes(c, b, BRANCH_ROLLBACKED);
		phase_two_finish(c, b);
		b->stored = false;
	}
	if (ends)
		ending_commit(c, g, &ending);
	answer_commit(c, ask);
	return OK;
}

static int cancel_remaining(struct core *c, struct gtx *g,
			    const struct request *rq)
{
	const struct answer again = answer_about(rq, OK, g);
	uint32_t n;
	int rc;

	if (g->rest_cancelled)
		return answer_give(c, &again, g->cancel_seq);
	n = mark_remaining(c, g);
	if (n == 0)
		return request_refuse(
			c, rq, g, E_STATE,
			"it is too late to cancel: every remaining delivery is due or has been sent");
	g->rest_cancelled = true;
	rc = n == g->n_branches ? cancel(c, g, rq)
				: drop_remaining(c, g, rq, n);
	if (rc == OK)
		return OK;
	g->rest_cancelled = false;
	LIST_EACH(node, &g->branches)
		if (is_cancelled(branch_at(node)))
			branch_at(node)->delivery->cancelled = false;
	return rc;
}

int handle_cancel(struct core *c, const struct request *rq)
{
	struct gtx *g;
	int rc = request_gtx(c, rq, &g);

	if (rc != OK || !g)
		return rc;
	if (g->kind != KIND_MESSAGE)
		return request_refuse(
			c, rq, g, E_NOTFOUND,
			"this transaction is not a message, so it cannot be cancelled");
	/* An abort would also drop the deliveries that the caller counts on. */
	if (g->status == GTX_BEGIN && rq->remaining)
		return request_refuse(
			c, rq, g, E_STATE,
			"the message is not submitted yet: submit it first, or cancel all of it");
	if (g->status == GTX_BEGIN)
		return decide(c, g, GTX_EV_ROLLBACK, rq);
	if (gtx_deciding_rollback(g->status)) {
		struct answer a = answer_about(rq, OK, g);

		return answer_give(c, &a, answer_rests_on(c, g));
	}
	if (rq->remaining)
		return cancel_remaining(c, g, rq);
	if (!nothing_is_due(c, g))
		return request_refuse(
			c, rq, g, E_STATE,
			"it is too late to cancel: a delivery is due or has been sent");
	return cancel(c, g, rq);
}

const struct job_hooks message_job = {
	.command = check_command,
	.sent = check_sent,
	.answered = check_answered,
	.lost = check_lost,
	.gtx = inquiry_gtx,
};

const struct kind_hooks message_kind = {
	.init = message_init,
	.record = message_record,
	.timeout = message_timeout,
	.describe = message_describe,
};
