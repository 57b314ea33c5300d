#ifndef TC_CORE_SAGAS_SAGA_ASK_H
#define TC_CORE_SAGAS_SAGA_ASK_H

/*
 * What is asked about sagas: a start, a move of an operator, a look.
 */

#include "tc/core/sagas/saga_run.h"

MUST_CHECK int handle_saga_start(struct core *c, const struct request *rq);
MUST_CHECK int handle_saga_move(struct core *c, const struct request *rq);
MUST_CHECK int handle_saga_show(struct core *c, const struct request *rq);
/* tc/saga has moved; what follows becomes durable before it is answered. */
MUST_CHECK int saga_move_and_answer(struct core *c, const struct request *rq,
				    struct gtx *g);
/* The same requests as of a plain transaction. */
MUST_CHECK int saga_request(struct core *c, struct gtx *g,
			    const struct request *rq);

#endif
