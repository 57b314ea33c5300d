#ifndef TESTS_SIM_WORLD_SCENE_H
#define TESTS_SIM_WORLD_SCENE_H

/*
 * One run of one random saga through the real core, in virtual time. For a while the
 * seed's choice of faults applies; then everything is healthy, and an operator moves a
 * hung run forward a few times. The coordinator is asked only for the run's status.
 */

#include "base/buf.h"

struct scene_counts {
	size_t committed, compensated, flagged;
	size_t undisturbed; /* runs that had to commit */
	size_t calls, crashes, cancels, answers, released_by_id;
};

/* Returns NULL, or the property that the run violated. Adds to *counts, and appends
 * the definitions, the events and the final ledger to *trace. */
const char *scene_play(uint64_t seed, struct scene_counts *counts,
		       struct buf *trace);

#endif
