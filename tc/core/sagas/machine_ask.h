#ifndef TC_CORE_SAGAS_MACHINE_ASK_H
#define TC_CORE_SAGAS_MACHINE_ASK_H

/*
 * State machines are put and dropped.
 */

#include "tc/core/sagas/saga_run.h"

MUST_CHECK int handle_machine_put(struct core *c, const struct request *rq);
MUST_CHECK int handle_machine_drop(struct core *c, const struct request *rq);

#endif
