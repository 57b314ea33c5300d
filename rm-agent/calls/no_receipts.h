#ifndef RM_AGENT_CALLS_NO_RECEIPTS_H
#define RM_AGENT_CALLS_NO_RECEIPTS_H

/*
 * Looks a call's target up in a list such as TREATY_NO_RECEIPTS. An entry is an origin,
 * an origin with whole segments of a path, an RPC service, or service/method.
 */

#include "rm-agent/agent.h"

/* `target` is a URL, or /package.Service/Method. E_INVALID with a text: an entry is
 * malformed, even if another one matches. */
MUST_CHECK int no_receipts_find(const char *list, const char *target,
				bool *is_listed);

/* Where the host of a URL starts, behind any user and password; else the whole target. */
const char *no_receipts_host(const char *target);

#endif
