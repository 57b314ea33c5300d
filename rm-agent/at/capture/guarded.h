#ifndef RM_AGENT_AT_CAPTURE_GUARDED_H
#define RM_AGENT_AT_CAPTURE_GUARDED_H

/*
 * Decides which statements without an xid are guarded under capture. Such a statement waits for
 * undecided rows as a block's does; see capture/reads/outside.sql and statement.h.
 *
 * Rules
 * -----
 *  - Guarded are writes, locking reads, queries that call a writing routine, and behind a barrier
 *    all queries. The engine also runs savepoints, because an error that waits rewinds to one,
 *    and the COMMIT after a guarded statement.
 *  - DDL and other reads bypass the engine, unless a statement in the same text is guarded.
 *  - No probe fits into a text that cannot be split, so its guarded statements need the extension.
 *  - What the server has said about a routine or a text holds for a minute on its connection.
 *
 * All codes are those of at_run_statement().
 */

#include "rm-agent/at/session/run.h"

struct sql_script;

enum guarded_way {
	GUARDED_NO,
	GUARDED_RUN,  /* the engine runs each statement */
	GUARDED_COPY, /* it has a COPY with the client, so it runs as a whole */
};

/* False if the text is certain to get GUARDED_NO. It does not use the session. `at` is NULL while a
 * proxy's session has no engine. */
bool guarded_may_apply(struct treaty_at *at, struct bytes sql);

/* After capture_choose(), for a text without an xid. It may query the server. */
MUST_CHECK int guarded_choose(struct treaty_at *at,
			      const struct sql_script *script,
			      enum guarded_way *way);

/* Precedes a text that runs unguarded although it may write or lock. It fails unless the extension's
 * hook makes the text wait. */
MUST_CHECK int guarded_require_hook(struct treaty_at *at);

/* Whether the only statement is an UPDATE or DELETE that needs no probe if it finds its row. */
MUST_CHECK int guarded_is_by_key(struct treaty_at *at,
				 const struct sql_script *script, bool *by_key);

#endif
