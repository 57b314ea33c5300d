#ifndef RM_AGENT_LOCK_WAIT_H
#define RM_AGENT_LOCK_WAIT_H

/*
 * A wait for global locks that the caller can end early.
 */

#include "rm-agent/agent.h"

/* What a thread does while its request waits at the coordinator. */
struct agent_pause {
	/* Blocks for some milliseconds. Any code but OK ends the wait. */
	int (*run)(void *ctx);
	void *ctx;
	/* Optional, of XID_LEN_MAX + 1 bytes. A wait without a transaction gets one for its place
	 * in the queue, whose xid is stored here before the first run. */
	char *probe_xid;
};

/*
 * agent_lock_check() that runs `pause` repeatedly instead of sleeping. The
 * request keeps its place in the coordinator's queue meanwhile. Returns the
 * code of a pause that ended the wait.
 */
MUST_CHECK int agent_lock_wait(struct treaty *t, struct treaty_tx *tx,
			       struct bytes resource,
			       const struct bytes *lock_keys,
			       size_t n_lock_keys, size_t n_shared_keys,
			       uint64_t wait_ms,
			       const struct agent_pause *pause,
			       struct agent_conflict *conflict);

#endif
