#ifndef TC_CORE_INSPECT_LATE_H
#define TC_CORE_INSPECT_LATE_H

/*
 * Decisions that are not carried out: how long they have been waiting for it,
 * and for whom (core_resources).
 *
 * Rules
 * -----
 *  - A delay is no waiting, nor is what an operator stopped, nor a step that a
 *    person has to answer.
 *  - What hangs is not late: it is known already.
 *  - The saga of an engine is late when others have to end it, and cannot.
 *  - A saga is decided when it turns round, and late only if something of its
 *    way back has failed: it may have long steps. Before that it is listed as late
 *    while a step fails or has no agent, but the counts are only of decisions.
 *
 * Pure. Ages go by the wall clock, so they go on over a restart.
 */

#include "tc/core/model.h"

/* The wall clock at that time of the core's. */
uint64_t late_wall_ms(const struct core *c, uint64_t now_ms);
/* For how long it has been waiting; 0: it is not decided, or not waiting. */
uint64_t late_waited_ms(const struct gtx *g, uint64_t wall_ms);
/* The same, or the time for which a saga's step has failed, if that is longer than
 * late_after_ms and it does not hang; else 0. */
uint64_t late_by(const struct core *c, const struct gtx *g, uint64_t wall_ms);
/* The transaction whose delivery is first in the line in which b waits, or NULL. */
const struct gtx *late_key_holder(const struct core *c, const struct branch *b);
/* Whether the branch waits for its participant in phase two; if so, for how long
 * and with which error. */
bool late_branch_waits(const struct core *c, const struct branch *b,
		       uint64_t wall_ms, uint64_t *waited_ms,
		       struct bytes *error);
/* Does work wait for this resource while no participant serves it? */
bool late_unserved(const struct resource *r);

#endif
