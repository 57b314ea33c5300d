#ifndef TC_CORE_PARTS_LOCK_WAIT_H
#define TC_CORE_PARTS_LOCK_WAIT_H

/*
 * Waiting for locks: a place in the queue of each key that is wanted, and
 * the search for cycles of parties that wait for each other.
 *
 * Rules
 * -----
 *  - Who waits holds nothing of what it waits for: all keys or none.
 *  - A wait that takes nothing (a look) has its turn in the queue like any
 *    other, but nobody waits for it.
 *  - A waits for B when B holds a key that A wants, or when B wants to take it
 *    and came first; but not if both want it, or have it, shared. Who holds a
 *    key waits for nobody in its queue, only for those who share it.
 *  - A search looks at each queue and at those who share a key once, however
 *    many wait there.
 *
 * Pure. One owner at a time.
 */

#include "tc/core/parts/lock_table.h"

struct lock_slot {
	struct list in_queue;
	struct lock_wait *wait;
	uint64_t mark; /* of the last search that passed it */
};

/* Embedded in whoever waits. */
struct lock_wait {
	struct list of_party;
	struct lock_party *party; /* NULL: it does not wait */
	bool takes;
	uint32_t rank;           /* set before it joins; see lock_wait_join() */
	struct lock_set *set;    /* borrowed */
	struct lock_slot *slots; /* one for each key of the set */
};

/* Room for the party to wait for a set; the only part that needs memory. Does not
 * wait yet. OK or E_NOMEM. */
MUST_CHECK int lock_wait_init(struct lock_wait *w, const struct mem *mem,
			      struct lock_party *party, struct lock_set *set);
/* Leaves if it waits. Does not free the set. */
void lock_wait_fini(struct lock_wait *w, struct lock_table *t);

/* Go to the end of every queue. A wait with a rank stops in front of those that it precedes. */
void lock_wait_join(struct lock_wait *w, struct lock_table *t,
		    struct lock_party *party, bool takes);
/* For waits with ranks: the higher rank goes first, and then the older party. */
bool lock_wait_precedes(uint32_t rank, const struct lock_party *party,
			const struct lock_wait *other);
/* Leave every queue; who stood behind is looked at again. */
void lock_wait_leave(struct lock_wait *w, struct lock_table *t);

/*
 * Somebody who waits and can have its whole set now; NULL if there's none. The
 * same again until it left or something else changed, so a caller that finds no
 * memory may come back later.
 */
struct lock_wait *lock_wait_grantable(struct lock_table *t);

/* Does it want its key shared? */
bool lock_slot_shared(const struct lock_slot *slot);

/*
 * A cycle of parties through `start`? Then the wait by which the youngest of
 * them waits for the next one; *next is whom it waits for. NULL if there's no
 * cycle.
 */
struct lock_wait *lock_wait_cycle(struct lock_table *t,
				  struct lock_party *start,
				  struct lock_party **next);

/* The nearest one before w in the queue of its i-th key that it waits for. NULL
 * if there's none. For holders see lock_holder(). */
struct lock_party *lock_wait_before(const struct lock_wait *w,
				    const struct lock_table *t, size_t i);

#endif
