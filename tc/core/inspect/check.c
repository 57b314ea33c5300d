#include "tc/core/core.h"

#include "tc/core/model.h"
#include "tc/core/queue.h"

/*
 * The invariants of the whole, for tests and the simulator.
 *
 *   I1  a branch is on one transaction's list, in order of its id, and in the
 *       map; the transaction's counters are what the list says
 *   I2  before the decision is durable no branch has a place in phase two;
 *       after it every unfinished one has
 *   I3  a transaction that decided to commit holds no lock; a finished branch
 *       holds none
 *   I4  who waits for a lock belongs to a transaction in Begin
 *   I5  nothing that has ended is still on the roll
 *   I6  timers are there for exactly what is in flight, due, in Begin, waiting
 *   I7  who is asked about a message is asked only in Begin; a message has
 *       deliveries only, and only a delivery has what belongs to one
 *   I8  dead letters are counted, and jobs by their place
 *   I9  what is stopped waits for nothing but an answer that is under way; what
 *       was given up counts as finished
 *   I10 of deliveries with one target and one key only the first is sent; an
 *       undecided one has a place exactly if its message reserved it
 *   I11 the first open branch in the order of phase two is not blocked; each branch of
 *       an ordered transaction runs alone, and an AT undo only beside its AT neighbours
 *       and newer cancels; only a branch of a Seata client waits for such a cancel
 *   I12 during a hold, and only then, every saga and all that is undecided is in doubt
 *   I13 an open delivery counts either as backlog or as delayed, a finished one as neither
 */

static void check_place(const struct branch *b)
{
	job_check(&b->job);
	if (!b->gtx->started || branch_finished(b->status))
		REQUIRE(b->job.place == PLACE_NONE); /* I2 */
	else
		REQUIRE(b->job.place != PLACE_NONE);
	if (b->job.place == PLACE_HUNG)
		REQUIRE(branch_hung(b->status));
	if (!branch_finished(b->status)) /* I9 */
		REQUIRE(b->job.stopped == branch_is_stopped(b));
	if (branch_trouble(b)->given_up.len > 0)
		REQUIRE(branch_finished(b->status) && b->stored);
}

/* Who may leave is the first in its line. */
static void check_line(const struct branch *b)
{
	const struct delivery *d = b->delivery;
	bool leaves = b->job.place == PLACE_QUEUED ||
		      b->job.place == PLACE_HELD ||
		      b->job.place == PLACE_FLIGHT;

	if (d && d->key.len > 0 && leaves)
		REQUIRE(d->line.first); /* I10 */
	if (d && d->key.len > 0 && b->gtx->status == GTX_BEGIN)
		REQUIRE(d->line.stands ==
			(d->after_ms == 0 &&
			 b->id <= b->gtx->reservation.last_branch));
	REQUIRE(!d || !d->line.stands || !branch_finished(b->status));
}

static void check_backlog(const struct core *c)
{
	struct backlog_size sum = { 0 };
	uint64_t delayed = 0;

	for (struct gtx *g = roll_after(&c->roll, 0); g;
	     g = roll_after(&c->roll, g->party.number)) {
		uint32_t n = 0;

		LIST_EACH(node, &g->branches) {
			const struct branch *b = branch_at(node);
			const struct delivery *d = b->delivery;

			if (d) /* I13 */
				REQUIRE((d->backlog.owner != NULL) +
						d->delayed +
						branch_finished(b->status) ==
					1);
			if (d && d->delayed)
				REQUIRE(g->n_delayed > 0 &&
					(d->after_ms > 0 || g->ordered));
			if (!d || !d->backlog.owner)
				continue;
			n++;
			sum.bytes += b->application_data.len;
		}
		REQUIRE(n == g->backlog.n_counted);
		sum.transactions += n > 0;
		delayed += g->n_delayed > 0;
	}
	REQUIRE(delayed == c->delayed.transactions);
	REQUIRE(sum.transactions == c->backlogs.total.transactions &&
		sum.bytes == c->backlogs.total.bytes);
}

static void check_branch(const struct core *c, const struct branch *b)
{
	const struct gtx *g = b->gtx;

	REQUIRE(branch_find(c, b->id) == b); /* I1 */
	check_place(b);
	check_line(b);
	if (branch_finished(b->status) || gtx_deciding_commit(g->status))
		REQUIRE(!b->locks); /* I3 */
	else
		REQUIRE(!b->locks || b->locks->party == &g->party);
	if (b->unreleased)
		REQUIRE(!b->locks && !b->unreleased->party &&
			!branch_finished(b->status));
	for (size_t i = 0; b->locks && i < b->locks->n; i++)
		REQUIRE(lock_set_shares(b->locks, i) ||
			lock_set_at(b->locks, i)->owner == &g->party);
}

static void check_any(const struct core *c, const struct gtx *g)
{
	REQUIRE((g->kind == KIND_SAGA) == (g->saga != NULL));
	REQUIRE(!tombs_find(&c->tombs, g->party.number)); /* I5 */
	REQUIRE(g->in_doubt ==
		(c->hold.on &&
		 (g->status == GTX_BEGIN || g->kind == KIND_SAGA))); /* I12 */
}

static void check_message(const struct gtx *g)
{
	const struct inquiry *q = g->inquiry;

	if (q) {
		job_check(&q->job);
		REQUIRE(q->gtx == g &&
			g->kind == (g->hooks->by_engine ? KIND_PLAIN
							: KIND_MESSAGE));
	}
	REQUIRE(!inquiry_is_open(g) || g->status == GTX_BEGIN); /* I7 */
	if (g->hooks->by_engine)
		REQUIRE(q && g->status == GTX_BEGIN && g->stored &&
			(q->way != GTX_BEGIN) == (q->job.place != PLACE_NONE));
	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);

		REQUIRE(g->kind == KIND_PLAIN || b->mode == MODE_MSG);
		REQUIRE((b->delivery != NULL) == (b->mode == MODE_MSG));
	}
}

/* I11 */
static void check_order(const struct gtx *g)
{
	bool back = gtx_deciding_rollback(g->status);
	struct list *node = back ? g->branches.prev : g->branches.next;
	bool behind_exclusive = false, only_undos = !g->ordered;
	size_t in_turn = 0, cancels = 0;

	for (; node != &g->branches; node = back ? node->prev : node->next) {
		const struct branch *b = branch_at(node);
		bool seata = branch_is_seata(b);
		bool exclusive = g->ordered || b->mode == MODE_AT || seata;
		bool blocked = b->job.place == PLACE_BLOCKED;

		if (branch_finished(b->status) ||
		    (!back && b->mode == MODE_AT) ||
		    !(g->ordered ||
		      (back && b->mode != MODE_XA && b->mode != MODE_MSG)))
			continue;
		if (exclusive || behind_exclusive)
			only_undos &= b->mode == MODE_AT && !seata && !blocked;
		if (behind_exclusive)
			REQUIRE(blocked || only_undos);
		else
			REQUIRE(blocked == (seata && cancels > 0));
		in_turn += exclusive && !blocked;
		cancels += !exclusive && !blocked;
		behind_exclusive |= exclusive;
	}
	REQUIRE(in_turn == g->n_in_turn && cancels == g->n_cancels);
}

static size_t dead_letters(const struct gtx *g)
{
	size_t n = 0;

	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);

		n += b->mode == MODE_MSG && branch_hung(b->status);
	}
	return n;
}

static void check_gtx(const struct core *c, const struct gtx *g)
{
	size_t listed = 0, open = 0, hung = 0, held = 0;
	uint64_t last = 0;

	LIST_EACH(node, &g->branches) {
		struct branch *b = CONTAINER_OF(node, struct branch, of_gtx);

		REQUIRE(b->gtx == g && b->id > last); /* I1 */
		last = b->id;
		listed++;
		open += !branch_finished(b->status);
		hung += branch_hung(b->status);
		held += b->locks ? b->locks->n : 0;
		check_branch(c, b);
	}
	if (g->queue && g->queue->as_holder)
		held += g->queue->as_holder->n;
	if (g->queue && g->queue->admission)
		held += g->queue->admission->n;
	REQUIRE(!g->queue || !gtx_status_hung((int)g->status));
	REQUIRE(listed == g->n_listed && open == g->n_open &&
		hung == g->n_hung && held == g->party.n_held);
	REQUIRE(g->n_branches >= listed);
	REQUIRE(g->status != GTX_BEGIN || g->stopped.len == 0 ||
		(g->hooks->by_engine && inquiry_is_open(g))); /* I9 */
	REQUIRE(g->status == GTX_BEGIN || open > 0);          /* I5 */
	REQUIRE(g->status != GTX_BEGIN || hung == 0);
	REQUIRE(gtx_status_hung((int)g->status) == (hung > 0));
	REQUIRE((g->timer.node.at != 0) ==
		(g->status == GTX_BEGIN && !inquiry_is_open(g) &&
		 !g->in_doubt)); /* I6 */
	check_message(g);
	if (g->started)
		check_order(g);
	REQUIRE(g->party.closing == gtx_deciding_rollback(g->status));
	LIST_EACH(node, &g->party.waits)
		REQUIRE(g->status == GTX_BEGIN); /* I4 */
}

static void count_jobs(const struct gtx *g, size_t jobs[PLACES])
{
	LIST_EACH(node, &g->branches)
		jobs[CONTAINER_OF(node, struct branch, of_gtx)->job.place]++;
	if (g->inquiry)
		jobs[g->inquiry->job.place]++;
}

void core_check(const struct core *c)
{
	size_t branches = 0, waiters = 0, dead = 0, jobs[PLACES] = { 0 };

	lock_table_check(&c->locks);
	peers_check(&c->peers);
	topics_check(&c->topics);
	for (struct gtx *g = roll_after(&c->roll, 0); g && c->ready;
	     g = roll_after(&c->roll, g->party.number)) {
		check_any(c, g);
		if (g->kind != KIND_SAGA)
			check_gtx(c, g);
		if (g->hooks->check)
			g->hooks->check(c, g, jobs);
		count_jobs(g, jobs);
		branches += g->n_listed;
		dead += dead_letters(g);
		LIST_EACH(node, &g->party.waits)
			waiters++;
	}
	if (c->ready)
		REQUIRE(branches == c->branches.count &&
			dead == c->n_dead_letters); /* I8 */
	for (int p = PLACE_NONE + 1; p < PLACES && c->ready; p++)
		REQUIRE(jobs[p] == c->n_jobs[p]); /* I8 */
	if (c->ready) {
		check_backlog(c);
		c->wiring->sagas->check(c);
	}
	REQUIRE(waiters == c->n_waiters);
	REQUIRE(c->stored <= c->seq);
	REQUIRE(c->ids.first > 0 && c->ids.first <= c->ids.next);
	REQUIRE(c->ids.next <= c->ids.end && c->ids.end <= c->ids.asked);
	REQUIRE(c->timers.count <= c->n_timers);
}
