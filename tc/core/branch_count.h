#ifndef TC_CORE_BRANCH_COUNT_H
#define TC_CORE_BRANCH_COUNT_H

/*
 * Counts a transaction's AT branches in one database, for a status request. An agent compares
 * that with the local transactions that the database has, to notice a restored half.
 *
 * Branches that failed in phase one do not count, nor do those after the hundredth, which the
 * archive lacks. A database that was restored into another cluster has a new resource id. So if
 * no branch has the id, the answer is the highest count of any resource.
 *
 * Pure.
 */

#include "tc/core/model.h"

/* Whether the request asks for the count. Its .name is the resource. */
static inline bool branch_count_is_wanted(const struct request *rq)
{
	return rq->type == RQ_STATUS && rq->count > 0;
}

uint64_t branch_count_active(const struct gtx *g, struct bytes resource);
/* Of an archive record's summary, which may be empty. Without memory, fx_ok() becomes false. */
uint64_t branch_count_archived(struct core *c, struct bytes summary,
			       struct bytes resource);

#endif
