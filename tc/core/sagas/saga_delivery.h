#ifndef TC_CORE_SAGAS_SAGA_DELIVERY_H
#define TC_CORE_SAGAS_SAGA_DELIVERY_H

/*
 * Deliveries that start a saga or answer its step (parts/saga_target.h).
 *
 * They are ordinary deliveries whose consumer is the core. It takes their commands out
 * of the step's effects, handles each as a request, and settles the delivery by the reply.
 *
 * Rules
 * -----
 *  - The registration makes a dry run of that request. So a sender hears a refusal before
 *    it commits, and only what has changed since then makes a dead letter.
 *  - The reply waits until the saga's row is durable, so the delivery never ends first.
 *  - A repeat does nothing: a start has its business key, or else the delivery's id as
 *    its key, and a saga knows its answers.
 *  - The request has the rights of the delivery's sender, which the branch stores.
 */

#include "tc/core/model.h"

/* As sagas_hooks.admit. */
MUST_CHECK int saga_delivery_admit(struct core *c, struct gtx *g,
				   const struct request *rq,
				   struct bytes *participant);
/* One unit: 1 done, 0 nothing to do, or E_NOMEM. */
MUST_CHECK int unit_saga_delivery(struct core *c);
/* As sagas_hooks.abandon. */
void saga_deliveries_abandon(struct core *c);

#endif
