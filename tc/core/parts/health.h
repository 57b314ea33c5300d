#ifndef TC_CORE_PARTS_HEALTH_H
#define TC_CORE_PARTS_HEALTH_H

/*
 * How a participant did lately: when it last did what it was told, when it
 * last could not, and why.
 *
 * Rules
 * -----
 *  - An answer is no failure if it says what the participant wants: done, under
 *    way, or never. A failure is what has to be asked again, and silence.
 *  - A compensation must succeed, so its refusal is a failure too. Only another
 *    compensation makes up for a failed one, or the end of its transaction.
 *  - Times are for people: since 1970; 0: that has not happened yet.
 *
 * Pure.
 */

#include "tc/core/core.h"

struct health {
	uint64_t done_wall_ms;    /* the last that was no failure */
	uint64_t failed_wall_ms;  /* the last failure */
	uint64_t failing_wall_ms; /* the first one since then; 0: it is well */
	struct bytes error;       /* of the last failure; owned */
	/* Since when no compensation has succeeded, and whose failed last; 0: none did. */
	uint64_t undo_failing_wall_ms, undo_gtx;
};

/* Is this answer a failure? `undoes`: it is that of a compensation. */
bool health_failed(const struct branch_done *done, bool undoes);
/* Notes the answer to a compensation in that transaction. */
void health_undid(struct health *h, uint64_t wall_ms, uint64_t gtx,
		  bool failed);
void health_did(struct health *h, uint64_t wall_ms);
/* The error is owned from now on. */
void health_did_not(struct health *h, const struct mem *mem, uint64_t wall_ms,
		    struct bytes error);
void health_fini(struct health *h, const struct mem *mem);

#endif
