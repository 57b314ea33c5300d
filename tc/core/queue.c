#include "tc/core/queue.h"

#include "base/lock_key.h"
#include "base/wire/row_name.h"
#include "base/wire/sql_summary.h"
#include "base/wire/wait_report.h"
#include "tc/core/database_waits.h"

#define DOUBLINGS_MAX 10

/* Under capture, the database keeps a committed branch's locks until phase two. */
static bool keeps_rows(const struct branch *b)
{
	return !branch_finished(b->status) &&
	       (b->locks || branch_is_captured(b));
}

/* A hung transaction keeps its rows, but an attempt should find that out and say so. */
static bool is_worth_waiting_for(const struct gtx *g)
{
	if (g->status == GTX_BEGIN)
		return true;
	if (gtx_status_hung((int)g->status))
		return false;
	LIST_EACH(node, &g->branches)
		if (keeps_rows(branch_at(node)))
			return true;
	return false;
}

static int reserve(struct core *c, struct gtx *g)
{
	if (g->queue)
		return OK;
	if (timer_reserve(c) != OK ||
	    !(g->queue = mem_alloc(c->mem, sizeof *g->queue)))
		return E_NOMEM;
	c->n_timers++;
	g->queue->gtx = g;
	g->queue->lapse.node.kind = TIMER_QUEUE;
	return OK;
}

int queue_prepare(struct core *c, struct gtx *g, const struct request *rq)
{
	struct gtx *holder = gtx_find(c, rq->queue.holder);
	struct lock_set *set;

	if (reserve(c, g) != OK)
		return E_NOMEM;
	if (!holder || holder == g || holder->kind == KIND_SAGA ||
	    (holder->queue && holder->queue->as_holder) ||
	    !is_worth_waiting_for(holder))
		return OK;
	if (reserve(c, holder) != OK ||
	    lock_set_new(&set, &c->locks, &rq->lock_keys[rq->n_lock_keys - 1],
			 1, 0) != OK)
		return E_NOMEM;
	if (!lock_set_free_for(set, &holder->party)) {
		lock_set_free(set, &c->locks);
		return OK;
	}
	lock_set_claim(set, &c->locks, &holder->party);
	holder->queue->as_holder = set;
	return OK;
}

static bool is_of_victim(const struct lock_set *set)
{
	struct bytes resource, table, values;

	for (size_t i = 0; i < set->n; i++)
		if (lock_key_parse(set->keys[i], &resource, &table, &values) ==
			    OK &&
		    bytes_equal(table, BYTES(WAIT_VICTIMS_TABLE)))
			return true;
	return false;
}

void queue_admit(struct core *c, struct gtx *g, const struct request *rq,
		 struct lock_set *set)
{
	const uint32_t doublings = rq->queue.attempts - 1 < DOUBLINGS_MAX
					   ? rq->queue.attempts - 1
					   : DOUBLINGS_MAX;
	uint64_t lapse_ms = (uint64_t)QUEUE_LAPSE_MS << doublings;

	if (lapse_ms < QUEUE_VICTIM_LAPSE_MS && is_of_victim(set))
		lapse_ms = QUEUE_VICTIM_LAPSE_MS;
	REQUIRE(!g->queue->was_admitted);
	lock_set_claim(set, &c->locks, &g->party);
	g->queue->admission = set;
	g->queue->was_admitted = true;
	g->queue->attempts = rq->queue.attempts;
	timer_set(c, &g->queue->lapse, c->now_ms + lapse_ms);
}

static bool has_written(const struct branch *b, const struct lock_set *set)
{
	struct bytes resource, table, values;
	struct sql_summary summary;

	if (!sql_summary_read(&summary, b->sql))
		return false;
	for (size_t i = 0; i < set->n; i++) {
		if (lock_key_parse(set->keys[i], &resource, &table, &values) !=
		    OK)
			continue;
		for (size_t line = 0; line < summary.n_lines; line++)
			if (row_name_has_table(table,
					       summary.lines[line].table))
				return true;
	}
	return false;
}

void queue_lapse(struct core *c, struct queue_locks *q)
{
	timer_stop(c, &q->lapse);
	LIST_EACH(node, &q->gtx->branches)
		if (has_written(branch_at(node), q->admission))
			return;
	lock_set_free(q->admission, &c->locks);
	q->admission = NULL;
}

void queue_review(struct core *c, struct gtx *g)
{
	if (!g->queue)
		return;
	if (!is_worth_waiting_for(g))
		queue_locks_free(c, g);
	else if (g->party.closing && g->queue->admission)
		lock_set_closing(g->queue->admission, &c->locks);
}

void queue_locks_free(struct core *c, struct gtx *g)
{
	if (!g->queue)
		return;
	timer_stop(c, &g->queue->lapse);
	lock_set_free(g->queue->as_holder, &c->locks);
	lock_set_free(g->queue->admission, &c->locks);
	mem_free(c->mem, g->queue);
	g->queue = NULL;
	c->n_timers--;
}

/* The slot of the first key for which the request waits for `holder`, or NULL. */
static const struct lock_slot *first_blocked_slot(const struct lock_wait *w,
						  const struct gtx *holder)
{
	for (size_t i = 0; i < w->set->n; i++)
		if (lock_holder(lock_set_at(w->set, i), w->party,
				lock_set_shares(w->set, i)) == &holder->party)
			return &w->slots[i];
	return NULL;
}

static size_t count_waiters_of_set(const struct gtx *g,
				   const struct lock_set *set,
				   struct bytes *row)
{
	size_t n = 0;

	for (size_t i = 0; set && i < set->n; i++) {
		const struct lock_crowd *crowd = lock_set_at(set, i)->crowd;

		if (!crowd)
			continue;
		LIST_EACH(node, &crowd->queue) {
			const struct lock_slot *slot =
				CONTAINER_OF(node, struct lock_slot, in_queue);

			if (slot != first_blocked_slot(slot->wait, g))
				continue;
			if (row->len == 0)
				*row = slot->wait->set->keys[0];
			n++;
		}
	}
	return n;
}

size_t queue_count_waiters(const struct gtx *g, struct bytes *row)
{
	size_t n;

	*row = BYTES("");
	if (!g->queue)
		return 0;
	n = count_waiters_of_set(g, g->queue->admission, row);
	return n + count_waiters_of_set(g, g->queue->as_holder, row);
}
