#ifndef TC_CORE_TARGET_H
#define TC_CORE_TARGET_H

/*
 * Targets of commands: which names are valid, and whether a target's backlog has
 * room for another delivery.
 */

#include "tc/core/model.h"

/* Whether new work for this target must be answered with a receipt. */
bool target_needs_receipt(const struct request *rq, struct bytes target);

/* Can this be told something, with the request's .participant and
 * .call_timeout_ms? OK, E_INVALID or E_LIMIT with *what, or E_NOMEM. */
MUST_CHECK int target_check(struct core *c, const struct request *rq,
			    struct bytes name, const char **what);

/* Is it one of these words, of the same origin as one that is a URL, or does it
 * begin as one that ends with '*'? */
bool target_listed(const char *words, struct bytes name);

/*
 * An open delivery is counted in one of two places. If it has a delay, or follows such
 * a delivery in an ordered transaction, it is in core.delayed until its time and its
 * turn have come. Otherwise it is in its target's backlog. These calls ignore other
 * branches, and the last two may be repeated.
 */
void target_join(struct core *c, const struct branch *b);
void target_backlog_add(struct core *c, const struct branch *b);
void target_backlog_remove(struct core *c, const struct branch *b);

/* The backlogs' capacity is what other transactions leave of the core's limits. */
struct backlog_budget target_budget(const struct core *c);

/* Refuses the REGISTER of a delivery, and sets *refused, if the share of delayed
 * messages or the backlog of one of its targets is full. OK or E_NOMEM. */
MUST_CHECK int target_admit(struct core *c, struct gtx *g,
			    const struct request *rq, bool *refused);

#endif
