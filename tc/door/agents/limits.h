#ifndef TC_DOOR_AGENTS_LIMITS_H
#define TC_DOOR_AGENTS_LIMITS_H

/*
 * What an application may ask for, as its key says (tc/auth/app_key.h).
 *
 * Rules
 * -----
 *  - With rules about resources: what it offers, registers, reports,
 *    subscribes, checks or locks must be allowed by one of them. A topic that
 *    it sends to is the resource "topic:NAME". It brings no state machines,
 *    since these call what they like; it may start those that are there.
 *  - The core keeps every key to its owner's work (tc/core/core_request.h). The
 *    next rule goes by the application instead, so it also covers work without an owner.
 *  - With own_only: it ends and looks into only what its application began
 *    (COMMIT, ROLLBACK, SAGA_MOVE, SAGA_SHOW; of SAGA_START the core sees to
 *    it, by request.own_only), reports only its application's branches,
 *    registers for no other application, and changes no machines. REGISTER and
 *    STATUS are free: a participant does both in transactions that others
 *    begin.
 *  - What is finished is nobody's any more; the core answers what became of it.
 *
 * Pure.
 */

#include "tc/auth/app_key.h"
#include "tc/core/core_request.h"

struct core;

/* Whose work the key reaches; the core enforces that. An agent without a key (NULL) can
 * claim any application, so a limit on its xids would protect nothing. */
static inline enum reach agents_limits_reach(const struct app_key_record *key)
{
	if (!key)
		return REACH_XID;
	return key->backoffice ? REACH_ALL : REACH_OWN;
}

/* OK; E_DENIED: *why (cleared first) names the xid or resource, and the rule.
 */
MUST_CHECK int agents_limits_request(const struct app_key_record *key,
				     const struct core *core,
				     const struct request *rq, struct buf *why);
/* The resources of a hello; as above. */
MUST_CHECK int agents_limits_offer(const struct app_key_record *key,
				   const struct bytes *resources, size_t n,
				   struct buf *why);

#endif
