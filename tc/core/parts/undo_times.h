#ifndef TC_CORE_PARTS_UNDO_TIMES_H
#define TC_CORE_PARTS_UNDO_TIMES_H

/*
 * Remembers when a rollback last released each lock key, so that a reader can tell whether
 * its snapshot may hold a change that has been undone since. The commit of a key that two
 * branches have changed counts too, because the second has replaced the first one's change.
 *
 * It has a fixed size. A key's hash selects two slots, and the older one counts, so a
 * collision can make a time later, but never earlier.
 *
 * Pure. All zero is empty.
 */

#include "base/base.h"

#define UNDO_TIME_SLOTS 32768

struct undo_times {
	uint64_t now_us;   /* the owner sets both, and never lowers them */
	uint64_t since_us; /* any key may have been released until then */
	uint64_t slots[UNDO_TIME_SLOTS];
};

static inline void time_slots_set(uint64_t *slots, uint64_t hash, uint64_t us)
{
	slots[hash % UNDO_TIME_SLOTS] = us;
	slots[(hash >> 32) % UNDO_TIME_SLOTS] = us;
}

static inline uint64_t time_slots_get(const uint64_t *slots, uint64_t hash)
{
	const uint64_t a = slots[hash % UNDO_TIME_SLOTS];
	const uint64_t b = slots[(hash >> 32) % UNDO_TIME_SLOTS];

	return a < b ? a : b;
}

static inline void undo_times_note(struct undo_times *u, uint64_t hash)
{
	time_slots_set(u->slots, hash, u->now_us);
}

/* No change of the key has been undone after this time. */
static inline uint64_t undo_times_last_us(const struct undo_times *u,
					  uint64_t hash)
{
	const uint64_t us = time_slots_get(u->slots, hash);

	return us > u->since_us ? us : u->since_us;
}

#endif
