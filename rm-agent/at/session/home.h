#ifndef RM_AGENT_AT_SESSION_HOME_H
#define RM_AGENT_AT_SESSION_HOME_H

/*
 * What a wrapped connection does about the home of its database; what that is
 * stands in rm-agent/at/resource/owner.c.
 *
 * Rules
 * -----
 *  - `tx` NULL: no global transaction, but its locks are respected.
 *  - If the home is another's in the midst of a statement, the code is E_AGAIN in
 *    autocommit, where the engine tries again; else E_CONFLICT.
 */

#include "rm-agent/agent.h"
#include "rm-agent/db/db.h"

struct treaty_at;

/* Of all servers of a Seata cluster: they know the same row locks. */
#define HOME_SEATA "seata"

/* Before anything is written or locked. E_DENIED: the coordinator is not the
 * home. */
MUST_CHECK int home_enter(struct treaty_at *at, struct treaty_tx *tx);

/* The same before a write. E_CONFLICT: a drain has paused those of global transactions. */
MUST_CHECK int home_enter_to_write(struct treaty_at *at, struct treaty_tx *tx);

/* The part of that which refuses a copy of the database (rm-agent/identity). */
MUST_CHECK int home_admit_server(struct treaty_at *at);

/*
 * A look behind rows that were read and locked. Had another coordinator's
 * undecided transaction written one of them, the home would be that one's until
 * they are undone, which the lock prevents, or decided. Empty .sql: there is
 * nothing to look at. E_NOMEM
 */
MUST_CHECK int home_look(struct treaty_at *at, struct treaty_tx *tx,
			 struct arena *arena, struct db_stmt *out);
/* What it gave. */
MUST_CHECK int home_seen(struct treaty_at *at, const struct db_result *r);

/*
 * MariaDB: the look of the undo row's INSERT, as a part of a read that comes before
 * it; there it costs a quarter. For image_read_one(). Empty .sql: not in this
 * transaction. E_NOMEM
 */
MUST_CHECK int home_join(struct treaty_at *at, struct treaty_tx *tx,
			 struct db_stmt *out);
/* That read gave a row: the home stays until the local transaction ends. */
void home_joined(struct treaty_at *at, const struct db_stmt *join);

/* Writing an undo row, or a look, has failed. OK: not because of the home. */
MUST_CHECK int home_failed(struct treaty_at *at);

/* Runs the query of home_look(), and judges its result. */
MUST_CHECK int home_check(struct treaty_at *at, const struct db_stmt *look,
			  struct arena *arena);

#endif
