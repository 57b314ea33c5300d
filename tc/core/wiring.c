#include "tc/core/kind.h"

#include "tc/core/decide.h"
#include "tc/core/message.h"
#include "tc/core/phase_two.h"
#include "tc/core/sagas/engine.h"
#include "tc/core/sagas/saga_call.h"
#include "tc/core/sagas/saga_kind.h"

/*
 * Plugs the kinds of transactions and jobs into the generic core. No other file
 * outside sagas/ may include a header from there; tidy checks that.
 */

const struct wiring core_wiring = {
	.kinds = { [KIND_PLAIN] = &plain_kind,
		   [KIND_MESSAGE] = &message_kind,
		   [KIND_SAGA] = &saga_kind },
	.engine = &engine_kind,
	.jobs = { [JOB_BRANCH] = &branch_job,
		  [JOB_CHECK] = &message_job,
		  [JOB_CALL] = &call_job,
		  [JOB_ENGINE] = &engine_job },
	.sagas = &sagas_hooks,
};
