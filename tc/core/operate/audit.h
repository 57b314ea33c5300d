#ifndef TC_CORE_OPERATE_AUDIT_H
#define TC_CORE_OPERATE_AUDIT_H

/*
 * Builds the audit entry of a request to the core. Its detail is the answer's .change, plus
 * what only the log needs: the business key, or the state of a machine or subscriber before
 * and after. Headers and the query of a URL may be secrets, and are left out.
 *
 * Pure.
 */

#include "tc/core/core.h"

struct answer;

/* Call it when the request's effects are staged, and not yet applied. Check fx_ok(). */
void audit_stage(struct core *c, const struct request *rq,
		 const struct answer *a, struct bytes actor,
		 struct bytes reason);

#endif
