#ifndef TC_CORE_REGISTER_H
#define TC_CORE_REGISTER_H

/*
 * Branches come in and take their row locks, at once or after waiting; a look
 * at locks waits in the same queues.
 */

#include "tc/core/model.h"

MUST_CHECK int handle_register(struct core *c, const struct request *rq);
/* The same in this transaction, which need not be on the roll yet. */
MUST_CHECK int register_in(struct core *c, struct gtx *g,
			   const struct request *rq);
/* At the timer of a registration that a gate has paused (scan.h). */
MUST_CHECK int register_resume(struct core *c, struct paused_branch *p);
MUST_CHECK int handle_lock_check(struct core *c, const struct request *rq);
MUST_CHECK int unit_grant(struct core *c);
MUST_CHECK int unit_refused(struct core *c);
void waiter_timeout(struct core *c, struct waiter *w);
void waiter_end_deadlock(struct core *c, struct waiter *w);
void waiters_of_gtx(struct core *c, struct gtx *g);   /* it left Begin */
void waiters_for_gtx(struct core *c, struct gtx *g);  /* it rolls back */
void waiters_of_peer(struct core *c, struct peer *p); /* it is gone */
/* It gave keys back, and now stands behind others who want them. */
void waiters_that_gave(struct core *c, struct gtx *g);
void waiter_free(struct core *c, struct waiter *w);

#endif
