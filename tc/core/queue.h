#ifndef TC_CORE_QUEUE_H
#define TC_CORE_QUEUE_H

/*
 * The queue for hot rows. A transaction that waits for a row in the database holds a
 * connection, and enough such waiters leave none for the row's holder. So a client gives way
 * after a short wait, begins its next attempt, and asks to be admitted before it runs that.
 *
 * The queue is made of ordinary locks in the resource QUEUE_RESOURCE. A request
 * (RQ_LOCK_CHECK with .queue) waits for these keys, and keeps them once it is admitted:
 *
 *  - One for each row that an earlier attempt has met, so that one transaction at a time tries.
 *  - The holder's key, shared. The holder did not queue, so it is given that key here.
 *  - The key of its own last attempt. Two attempts that have met each other, as when they take
 *    two rows in opposite orders, therefore do not run together again.
 *
 * Rules
 * -----
 *  - The queue only schedules. No result depends on it, and nothing of it is stored.
 *  - Transactions with more attempts go first, and then those that began earlier. A request
 *    that is repeated therefore gets its place back.
 *  - A transaction keeps these keys until its rows are free in the database, or until it hangs.
 *    Its rollback dismisses no waiter, because those hold no rows.
 *  - An admission lapses if the transaction has not written one of the rows' tables after
 *    QUEUE_LAPSE_MS, doubled for each further attempt. So attempts that write the hot row
 *    last, after slow calls, overlap. That of a deadlock's victim lasts longer, so that the
 *    next victim does not join a cycle that is still to be found.
 */

#include "tc/core/model.h"

#define QUEUE_LAPSE_MS        100
#define QUEUE_VICTIM_LAPSE_MS 5000

/* What a transaction has of the queue. */
struct queue_locks {
	struct gtx *gtx;
	struct lock_set *as_holder; /* or NULL */
	struct lock_set *admission; /* or NULL */
	struct timer lapse;
	bool was_admitted;
	uint32_t attempts; /* that have failed before it was admitted */
};

static inline uint32_t queue_attempts(const struct gtx *g)
{
	return g->queue ? g->queue->attempts : 0;
}

/* Before the request waits: makes room for g's admission, and gives the holder its key.
 * OK or E_NOMEM. */
MUST_CHECK int queue_prepare(struct core *c, struct gtx *g,
			     const struct request *rq);
/* Takes the set over. Nothing stands in its way. */
void queue_admit(struct core *c, struct gtx *g, const struct request *rq,
		 struct lock_set *set);
void queue_lapse(struct core *c, struct queue_locks *q);
/* After g was decided, or one of its branches has finished or hangs. */
void queue_review(struct core *c, struct gtx *g);
void queue_locks_free(struct core *c, struct gtx *g);

/* For operators, who see a queued request as one wait for the row that it met last. Returns how
 * many requests wait for g's keys, and sets *row to the key of the first one's row, or empties it. */
size_t queue_count_waiters(const struct gtx *g, struct bytes *row);

#endif
