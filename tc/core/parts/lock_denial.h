#ifndef TC_CORE_PARTS_LOCK_DENIAL_H
#define TC_CORE_PARTS_LOCK_DENIAL_H

/*
 * The last global lock that a transaction asked for and did not get. Agents retry most
 * conflicts successfully, so a denial reaches the history only if it still stands at the
 * rollback. It is kept in memory only.
 *
 * Pure.
 */

#include "base/buf.h"
#include "tc/core/parts/lock_table.h"
#include "tc/core/parts/peers.h"

struct lock_denial {
	uint64_t holder; /* 0: the lock was granted after all */
	bool deadlock;
	uint8_t shown
		[512]; /* lock_shown_to(), if that differs from .key and fits */
	size_t shown_len, len, cap;
	uint8_t key[];
};

/* Makes room for any key of the set. *d may be NULL; free it with mem_free(). E_NOMEM. */
MUST_CHECK int lock_denial_reserve(struct lock_denial **d,
				   const struct mem *mem,
				   const struct lock_set *set);
/* `l` is in `set`, for which room was reserved. */
void lock_denial_note(struct lock_denial *d, const struct lock_set *set,
		      const struct lock *l, uint64_t holder, bool deadlock);
/* Withdraws the denial if the granted set has its key. Either may be NULL. */
void lock_denial_granted(struct lock_denial *d, const struct lock_set *set);
/* Appends the line for the history. */
void lock_denial_print(struct buf *out, const struct lock_denial *d,
		       const struct peers *peers, struct bytes coordinator);

#endif
