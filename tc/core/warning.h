#ifndef TC_CORE_WARNING_H
#define TC_CORE_WARNING_H

/*
 * Writes the warnings of an operator action: what it leaves behind in the participants, and
 * what it cannot do. No warning may advise work that an agent or treatyd would repeat.
 *
 * Pure.
 */

#include "base/json.h"
#include "tc/core/answer.h"
#include "tc/core/model.h"

/* Adds the member "warnings", if there are any. Call it while the action is only staged. */
void warnings_put(struct core *c, struct json *j, const struct request *rq,
		  const struct answer *a, const struct gtx *g);

/* "an agent of payout", or "an agent" if any application will do; in the step's arena. */
struct bytes warning_agent_of(struct core *c, const struct lane *lane);

#endif
