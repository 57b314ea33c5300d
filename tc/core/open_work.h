#ifndef TC_CORE_OPEN_WORK_H
#define TC_CORE_OPEN_WORK_H

/*
 * Work that agents have announced and not finished: local transactions that have
 * written, and TCC tries. A commit request waits for it.
 *
 * Rules
 * -----
 *  - Only the agent ends its work. If the agent dies, the work stays open.
 *  - A commit rolls back if work has failed, is still open after OPEN_WORK_WAIT_MS, or
 *    is withdrawn during that wait. Work that was withdrawn before does not count.
 *  - The list is part of the transaction's row, and is written asynchronously. A
 *    transaction without a row does not survive a restart anyway.
 */

#include "tc/core/model.h"

#define OPEN_WORK_WAIT_MS 3000

/* One unit each: OK or E_NOMEM. */
MUST_CHECK int handle_work(struct core *c, const struct request *rq);
/* A commit request for an undecided transaction whose .work is not empty. */
MUST_CHECK int open_work_commit(struct core *c, struct gtx *g,
				const struct request *rq);

#endif
