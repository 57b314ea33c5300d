#ifndef RM_AGENT_AT_PROTECT_OUTSIDE_H
#define RM_AGENT_AT_PROTECT_OUTSIDE_H

/*
 * Runs a strict proxy's statements outside global transactions, so that they commit
 * no change that a global rollback would run into.
 *
 * Rules
 * -----
 *  - A write takes images like a branch, and so has the same lock keys. The keys are
 *    checked while the database locks the rows, and the images are dropped.
 *  - If the engine cannot image a write, any row may be affected. The write then waits
 *    for every holder of a global lock in the database, before and after it runs.
 *  - A wait with row or table locks is short, and ends at once if the holder rolls back.
 */

#include "rm-agent/at/image/work.h"

enum outside_check {
	OUTSIDE_NONE,     /* reads, settings, DDL, transaction control */
	OUTSIDE_ROWS,     /* the engine can probably tell its rows */
	OUTSIDE_DATABASE, /* it may change any row */
	/* Likewise, but the engine cannot run it or take it back. The caller runs it
	 * after outside_await_database(). */
	OUTSIDE_BEFORE,
};

/* Whether a statement has failed with rc only because the engine cannot tell its rows. */
bool outside_is_beyond_engine(const struct treaty_at *at, int rc);

/* All others return the codes of at_run_statement(), and need treaty_at.outside. */

MUST_CHECK int outside_classify(struct treaty_at *at,
				const struct sql_script *script,
				const struct sql_statement *st,
				enum outside_check *out);
/* Waits for the transactions that hold a global lock in the database now. */
MUST_CHECK int outside_await_database(struct treaty_at *at);
/* One statement, for OUTSIDE_ROWS and OUTSIDE_DATABASE. */
MUST_CHECK int outside_run(struct treaty_at *at, struct at_run *run,
			   const struct sql_script *script,
			   enum outside_check check);

#endif
