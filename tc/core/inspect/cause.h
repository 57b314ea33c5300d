#ifndef TC_CORE_INSPECT_CAUSE_H
#define TC_CORE_INSPECT_CAUSE_H

/*
 * Classifies a transaction by the causes of core_causes.h. The list filter and
 * core_causes() share the code, so an incident's filter selects what it counts.
 *
 * Pure.
 */

#include "tc/core/model.h"
#include "tc/core/parts/gtx_filter.h"

/* Whether the transaction has the cause with this id. */
bool cause_applies(const struct core *c, const struct gtx *g, uint64_t id,
		   uint64_t now_ms);

/* Whether an incident would count the transaction for the filter's .resource. */
bool cause_names_resource(const struct core *c, const struct gtx *g,
			  const struct gtx_filter *f, uint64_t now_ms);

#endif
