#ifndef TC_CORE_DECIDE_H
#define TC_CORE_DECIDE_H

/*
 * The decision of a transaction: commit, rollback, or rollback after its time.
 * In the same step a commit gives up every row lock of the transaction; after a
 * rollback each branch keeps its own until it is undone (phase_two.h).
 */

#include "tc/core/model.h"

extern const struct kind_hooks plain_kind;

/* Commit, roll back or time out. With a request it is answered, else NULL. */
MUST_CHECK int decide(struct core *c, struct gtx *g, enum gtx_event event,
		      const struct request *rq);

/* The answer to a commit that cannot be: E_STATE, and it is rolled back. */
MUST_CHECK int decide_against(struct core *c, struct gtx *g,
			      const struct request *rq, const char *refusal,
			      struct bytes why);
/* The same without a request; `why` is for the history. */
MUST_CHECK int decide_because(struct core *c, struct gtx *g,
			      enum gtx_event event, struct bytes why);

/*
 * Open work is announced by an agent and not finished: local transactions that have
 * written, and TCC tries. A commit request waits for it.
 *
 * Rules
 * -----
 *  - Only the agent ends its work. If the agent dies, the work stays open.
 *  - A commit rolls back if work has failed, is still open after OPEN_WORK_WAIT_MS, or
 *    is withdrawn during that wait. Work that was withdrawn before does not count.
 *  - Work that .needs_receipt is finished if the commit presents its key. Otherwise the
 *    commit rolls back at once, because its sender has received all that it will.
 *  - The list is part of the transaction's row, and is written asynchronously, except
 *    for the start or failure of work that is .sent_once. A transaction without a row does
 *    not survive a restart anyway.
 */
#define OPEN_WORK_WAIT_MS 3000

/* One unit each: OK or E_NOMEM. */
MUST_CHECK int handle_work(struct core *c, const struct request *rq);
/* A commit request for an undecided transaction whose .work is not empty. */
MUST_CHECK int open_work_commit(struct core *c, struct gtx *g,
				const struct request *rq);

#endif
