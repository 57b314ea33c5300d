#ifndef TC_CORE_PARTS_LOCK_MARKS_H
#define TC_CORE_PARTS_LOCK_MARKS_H

/*
 * The marks of a branch (base/wire/marks.h), and a summary of those of all branches. The summary has a
 * fixed size, and clears most scans without a look at any branch.
 *
 * As in undo_times.h, a mark selects two slots, and a collision errs on the safe side.
 *
 * Pure. All zero, with .claimed initialised, is empty.
 */

#include "base/list.h"
#include "base/wire/marks.h"
#include "tc/core/parts/undo_times.h"

struct lock_set;

struct lock_marks {
	const struct lock_set *set;
	/* While the set is claimed: */
	struct list node;
	uint64_t serial; /* from 1, in the order of the claims */
	size_t n;
	uint64_t sorted[];
};

struct mark_summary {
	struct list claimed; /* by .serial */
	uint64_t n_claims;
	/* For each slot: the claimed sets' marks, and when a rollback last released one. */
	uint32_t n_held[UNDO_TIME_SLOTS];
	uint64_t undo_us[UNDO_TIME_SLOTS];
};

/* Whether the key is that of a row in a table without a key. */
bool lock_marks_is_keyless(struct bytes key);

/* The marks of a branch with these keys, and with those that its agent has sent, each a
 * u64. *out is NULL if it has changed no row. OK or E_NOMEM. */
MUST_CHECK int lock_marks_new(struct lock_marks **out, const struct mem *mem,
			      const struct bytes keys[], size_t n_keys,
			      size_t n_shared, struct bytes sent);

/* These accept NULL for the marks. */
void mark_summary_claim(struct mark_summary *s, struct lock_marks *m);
/* `undone_us` is 0 unless a rollback releases them. */
void mark_summary_release(struct mark_summary *s, struct lock_marks *m,
			  uint64_t undone_us);
bool lock_marks_meet(const struct lock_marks *m, struct reader groups);

/* False if no claimed set meets the scan. */
bool mark_summary_may_meet(const struct mark_summary *s, struct reader groups);
/* No branch that meets the scan has been undone after this time. */
uint64_t mark_summary_undo_us(const struct mark_summary *s,
			      struct reader groups);

#endif
