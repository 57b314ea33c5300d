#ifndef TC_CORE_SAGAS_SAGA_FIND_H
#define TC_CORE_SAGAS_SAGA_FIND_H

/*
 * Finds runs by their business key; core_view.h has the functions for the doors.
 *
 * A search finds the runs of one owner (core_request.h), or all. A run that an agent started
 * under 0.9.0 counts for its application. Its tombstone keeps a hash of that name
 * among the hashes of its answers, so that an answer by key can be repeated after the run has ended.
 */

#include "tc/core/sagas/saga_run.h"

/* Appends those hashes for a run that ends, if it has a business key. */
void saga_put_owner(const struct gtx *g, struct buf *answers);
/* `rq` has reached g by its business key alone. E_CONFLICT: it may be meant for a
 * finished run with that key. E_NOMEM; E_AGAIN of recall_answers(). */
MUST_CHECK int saga_check_key(struct core *c, const struct request *rq,
			      const struct gtx *g);
/* RQ_SAGA_SHOW with a business key in place of the xid. */
MUST_CHECK int handle_saga_find(struct core *c, const struct request *rq);

#endif
