#ifndef TC_CORE_DISPATCH_H
#define TC_CORE_DISPATCH_H

/*
 * What is asked goes to its handler; transactions begin and end here, numbers
 * are handed out, and what needs one waits for it.
 */

#include "tc/core/model.h"

MUST_CHECK int handle_request(struct core *c, const struct request *rq);
MUST_CHECK int unit_ids(struct core *c);
MUST_CHECK int unit_parked(struct core *c);
void parked_of_peer(struct core *c, uint64_t peer);

#endif
