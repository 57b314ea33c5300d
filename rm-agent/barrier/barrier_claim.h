#ifndef RM_AGENT_BARRIER_BARRIER_CLAIM_H
#define RM_AGENT_BARRIER_BARRIER_CLAIM_H

/*
 * Limits a callback's wait for the barrier row of an earlier call that still runs in
 * another process. Without the limit, one hung call would hold a worker and a connection
 * in every process that gets a repeat. The packages take the same lock on PostgreSQL.
 */

#include "rm-agent/db/db.h"

#include <treaty/barrier.h>

/* As barrier_call() or barrier_call_tried(), but E_TIMEOUT after about a second. */
MUST_CHECK int barrier_claim(struct db *db, const struct treaty_barrier *b,
			     bool require_try,
			     enum treaty_barrier_verdict *verdict);

/* The same on a native connection, with the argument checks of the public calls. */
MUST_CHECK int barrier_claim_pg(struct pg_conn *conn,
				const struct treaty_barrier *b,
				bool require_try,
				enum treaty_barrier_verdict *verdict);
MUST_CHECK int barrier_claim_mysql(struct st_mysql *conn,
				   const struct treaty_barrier *b,
				   bool require_try,
				   enum treaty_barrier_verdict *verdict);

#endif
