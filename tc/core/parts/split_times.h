#ifndef TC_CORE_PARTS_SPLIT_TIMES_H
#define TC_CORE_PARTS_SPLIT_TIMES_H

/*
 * Tells a reader whether its snapshot may lie between two branches of a committed transaction,
 * and so hold one row's change without another's. See rm-agent/at/read/wait_keys.h.
 *
 * A commit notes a key as early if its branch has a successor, and as late if it has a
 * predecessor. Only a reader of an early key and of another, late key can see the difference,
 * and only if it checks the early key after that commit: a check before the branch has seen
 * nothing of it. The late key may have been checked at any time, so a transaction remembers the
 * keys that it has read.
 *
 * A scan (base/wire/marks.h) counts as the marks of one of its groups. A mark stands for many rows, so
 * it is a pair by itself if two branches have it.
 *
 * As in undo_times.h, a collision can make a time later, but never earlier.
 *
 * Pure. All zero is empty.
 */

#include "tc/core/parts/lock_table.h"

struct split_times {
	/* For keys, and then for marks, which are many more. */
	uint64_t early_us[2][UNDO_TIME_SLOTS], late_us[2][UNDO_TIME_SLOTS];
	uint64_t twice_us[UNDO_TIME_SLOTS]; /* of marks */
};

/* The two latest times of some keys, so that one key can be left out. */
struct latest_times {
	uint64_t hash, us; /* the latest key */
	uint64_t others_us;
};

/* The keys that one transaction has read. */
struct read_keys {
	struct latest_times early; /* as they were at each check */
	uint64_t *hashes;
	uint32_t n, capacity;
	bool is_incomplete; /* too many, or no memory: it may have read any key */
};

/* Notes the exclusive keys of two successive branches of a transaction that commits now. */
void split_times_note(struct split_times *t, const struct lock_set *early,
		      const struct lock_set *late, uint64_t now_us);

/* Adds the set to *read. Returns the last time at which one of its keys and another key of
 * *read may have been committed by different branches, or 0. */
uint64_t split_times_read(const struct split_times *t, struct read_keys *read,
			  const struct lock_set *set, const struct mem *mem);

void read_keys_fini(struct read_keys *read, const struct mem *mem);

#endif
