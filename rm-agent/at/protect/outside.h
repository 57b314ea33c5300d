#ifndef RM_AGENT_AT_PROTECT_OUTSIDE_H
#define RM_AGENT_AT_PROTECT_OUTSIDE_H

/*
 * Runs a proxy's statements outside global transactions, so that they commit no change that a
 * global rollback would run into, and give no answer that rests on an undecided row.
 *
 * Rules
 * -----
 *  - A statement that unlisted.h covers runs as it is.
 *  - Any other write takes images like a branch, and so has the same lock keys. The keys are
 *    checked while the database locks the rows, and the images are dropped.
 *  - The rows that a write or locking read has missed get the check of read/wait_keys.h.
 *  - If the engine cannot image a write, any row may be affected. The write then waits
 *    for every holder of a global lock in the database, before and after it runs.
 *  - A write that has waited for a rollback fails; see session/outside_save.h.
 *  - A wait with row or table locks ends at once if the holder rolls back. The deadlock detector
 *    ends it if those locks block the holder or an undo; without the detector it is short.
 *  - libtreaty and a proxy that is not strict are lenient (treaty_at.is_lenient). They wrap and
 *    refuse no statement that the parser does not know; it waits for those holders once, and runs.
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

/* Whether its keywords say that a text writes or locks rows, or runs code that may. */
bool outside_writes_or_locks(enum dialect dialect, struct bytes sql);

/* All others return the codes of at_run_statement(). */

MUST_CHECK int outside_classify(struct treaty_at *at,
				const struct sql_script *script,
				const struct sql_statement *st,
				enum outside_check *out);
/* Waits for the transactions that hold a global lock in the database now. */
MUST_CHECK int outside_await_database(struct treaty_at *at);
/* One statement, for OUTSIDE_ROWS and OUTSIDE_DATABASE. It needs treaty_at.outside. */
MUST_CHECK int outside_run(struct treaty_at *at, struct at_run *run,
			   const struct sql_script *script,
			   enum outside_check check);

#endif
