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
 *  - An open delivery holds its step or business key: a different answer or start is
 *    refused, whether direct or registered. Row locks cannot do this, as they end at the
 *    decision. core.saga_deliveries finds the holders, and the load rebuilds it.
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
/* Sets *holder to the transaction whose open delivery contradicts this start of the saga
 * `name`, or to NULL. OK or E_NOMEM. */
MUST_CHECK int saga_start_holder(struct core *c, const struct request *rq,
				 struct bytes name, const struct gtx **holder);
/* Likewise for an answer that `run` has just accepted in saga_try_answer(). Without a
 * holder, core.sagas.turn is that answer's again. */
MUST_CHECK int saga_answer_holder(struct core *c, const struct request *rq,
				  struct gtx *run, const struct gtx **holder);
/* Refuses the request, and names the holder. `run` is NULL for a start. */
MUST_CHECK int saga_refuse_held(struct core *c, const struct request *rq,
				const struct gtx *run,
				const struct gtx *holder);
/* One unit: 1 done, 0 nothing to do, or E_NOMEM. */
MUST_CHECK int unit_saga_delivery(struct core *c);
/* As sagas_hooks.abandon. */
void saga_deliveries_abandon(struct core *c);

#endif
