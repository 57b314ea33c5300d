#include "tc/core/inspect/core_causes.h"

#include "tc/core/database_waits.h"
#include "tc/core/queue.h"

/*
 * Lock holders and the transactions that they block. register.c counts conflicts
 * as they happen; the requests that wait now are read from the queues. Under capture,
 * both also come from the agents' reports (database_waits.h).
 */

/* Appends the address of each party that waits for key i. Returns how many. */
static size_t collect_waiters(const struct lock_set *set, size_t i,
			      struct buf *waiters)
{
	const struct lock_crowd *crowd = lock_set_at(set, i)->crowd;
	size_t n = 0;

	if (!crowd)
		return 0;
	LIST_EACH(node, &crowd->queue) {
		const struct lock_slot *slot =
			CONTAINER_OF(node, struct lock_slot, in_queue);
		struct lock_party *party = slot->wait->party;

		if (party == set->party ||
		    (lock_set_shares(set, i) && lock_slot_shared(slot)))
			continue;
		buf_put(waiters, (struct bytes){ (const uint8_t *)&party,
						 sizeof(struct lock_party *) });
		n++;
	}
	return n;
}

/* `set` may be NULL. *longest is the length of the queue for v->key. */
static void search_set(const struct lock_set *set, struct bytes resource,
		       struct buf *waiters, size_t *longest,
		       struct blocker_view *v)
{
	for (size_t i = 0; set && i < set->n; i++) {
		const struct lock *l = lock_set_at(set, i);
		size_t n = collect_waiters(set, i, waiters);
		bool first = v->key.len == 0 && l->contended;

		if (n <= *longest && !first)
			continue;
		*longest = n;
		v->resource = resource;
		v->key = lock_set_shown(set)[i];
		if (n > 0)
			v->key = lock_shown_to(
				l, CONTAINER_OF(l->crowd->queue.next,
						struct lock_slot, in_queue)
					   ->wait->set);
	}
}

static void find_hottest_lock(const struct gtx *g, struct buf *waiters,
			      struct blocker_view *v)
{
	size_t longest = 0;

	LIST_EACH(node, &g->branches) {
		const struct branch *b = branch_at(node);

		search_set(b->locks, b->job.lane->resource->name, waiters,
			   &longest, v);
	}
	if (g->queue) {
		search_set(g->queue->admission, BYTES(QUEUE_RESOURCE), waiters,
			   &longest, v);
		search_set(g->queue->as_holder, BYTES(QUEUE_RESOURCE), waiters,
			   &longest, v);
	}
	if (bytes_equal(v->resource, BYTES(QUEUE_RESOURCE)) && g->queue &&
	    queue_count_waiters(g, &v->key) == 0)
		v->resource = BYTES("");
}

/* A transaction that waits for several of the holder's keys counts once. */
static void count_waiters(const struct buf *waiters, struct blocker_view *v)
{
	struct lock_party **parties = (void *)waiters->data;
	size_t n = waiters->len / sizeof(struct lock_party *);

	for (size_t i = 0; i < n; i++)
		parties[i]->blocking.counted = false;
	for (size_t i = 0; i < n; i++) {
		struct lock_blocking *b = &parties[i]->blocking;

		if (b->counted)
			continue;
		b->counted = true;
		v->n_waiting++;
		v->n_blocked += b->blocked_by != v->gtx;
	}
}

/* They are in .n_blocked already. The report does not say for which key they wait. */
static void count_database_waiters(const struct core *c, const struct gtx *g,
				   struct blocker_view *v)
{
	LIST_EACH(node, &c->databases) {
		const struct database_waits *d =
			CONTAINER_OF(node, struct database_waits, node);

		for (size_t i = 0; i < d->n_waiters; i++) {
			if (d->waiters[i].holder != g->party.number)
				continue;
			v->n_waiting++;
			if (v->resource.len == 0)
				v->resource = d->resource;
		}
	}
}

int core_blockers(const struct core *c, uint64_t only, uint64_t now_ms,
		  const struct mem *mem,
		  void (*each)(void *ctx, const struct blocker_view *),
		  void *ctx)
{
	size_t at = roll_above(&c->roll, only ? only - 1 : 0);
	const struct gtx *g;
	struct buf waiters;
	int rc = OK;

	buf_init(&waiters, mem);
	while (rc == OK && (g = roll_up(&c->roll, &at)) &&
	       (only == 0 || g->party.number == only)) {
		const struct lock_blocking *b = &g->party.blocking;
		struct blocker_view v;

		if (!b->began || (gtx_count_locks(g) == 0 && !g->queue))
			continue;
		v = (struct blocker_view){ .gtx = g->party.number,
					   .n_blocked = b->n_blocked,
					   .blocking_ms =
						   now_ms - b->first_ms };
		buf_clear(&waiters);
		find_hottest_lock(g, &waiters, &v);
		rc = buf_error(&waiters);
		if (rc == OK)
			count_waiters(&waiters, &v);
		count_database_waiters(c, g, &v);
		v.last_blocked_ms = v.n_waiting ? 0 : now_ms - b->last_ms;
		if (rc == OK && v.n_blocked > 0)
			each(ctx, &v);
	}
	buf_fini(&waiters);
	return rc;
}
