#ifndef RM_AGENT_AT_DISPATCH_OUTCOME_H
#define RM_AGENT_AT_DISPATCH_OUTCOME_H

/*
 * Tells a served request or an attempt of treaty_retry() how each of its statements has
 * ended (rm-agent/calls/scope.h), so that it fails even if its code ignores the error.
 * Only the application's own call counts, not the statements that the engine makes of it.
 */

#include "rm-agent/at/session/run.h"

struct outcome_watch {
	struct treaty_tx *tx; /* NULL: nobody is told */
	bool had_failed;      /* the local transaction, before the call */
};

struct outcome_watch outcome_start(struct treaty_at *at);
/* Returns activity_end()'s code. Without `run`, the call was a commit or contained one. */
int outcome_end(struct treaty_at *at, struct outcome_watch watch,
		struct at_run *run, int rc);

/* Both, around `commit`. */
MUST_CHECK int outcome_of_commit(struct treaty_at *at,
				 int (*commit)(struct treaty_at *at));

#endif
