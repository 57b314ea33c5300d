#ifndef RM_AGENT_AT_MYSQL_NAMED_LOCK_H
#define RM_AGENT_AT_MYSQL_NAMED_LOCK_H

/*
 * Makes GET_LOCK() in a global transaction last until the decision.
 *
 * Before the statement runs, its session evaluates the arguments of each call, and a branch
 * without changes takes a global lock of that name. RELEASE_LOCK() frees only the server's lock.
 * A strict proxy's outside statement waits for the global lock, and does not take it.
 *
 * If the call's timeout passes first, the statement runs with 0 in place of the call.
 */

#include "rm-agent/at/image/work.h"

/* backend.rewrite. *text is set if a lock was not free in time. E_UNSUPPORTED: only the
 * statement itself could tell a name. */
MUST_CHECK int named_lock_take(struct treaty_at *at, const struct at_run *run,
			       const struct sql_script *script,
			       struct bytes *text);

#endif
