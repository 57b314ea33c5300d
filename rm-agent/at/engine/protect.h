#ifndef RM_AGENT_AT_ENGINE_PROTECT_H
#define RM_AGENT_AT_ENGINE_PROTECT_H

/*
 * A statement among others: registration, locks of other global transactions,
 * waiting, trying again. protect_write() is in protect_write.c, protect_read()
 * in protect_read.c.
 *
 * Rules
 * -----
 *  - In autocommit nothing waits for other global transactions while a local
 *    transaction is open: the branch is registered without waiting, on a
 *    conflict the local transaction is rolled back, the wait is outside, then
 *    the statement is tried again. So a waiter never holds database rows (or
 *    SQLite's one write lock) that somebody else's next statement or undo
 *    needs. At the commit of an explicit transaction the wait is short
 *    (EXPLICIT_WAIT_MS), for the same reason.
 *  - one_trip.h registers before it writes, and waits outside in the same way.
 */

#include "rm-agent/at/engine/work.h"

/* Protect a write, in whatever local transaction there is. */
MUST_CHECK int protect_write(struct work *w);
/* The same for a SELECT … FOR UPDATE or SHARE, and for a write outside of a
 * global transaction that respects the locks of others. */
MUST_CHECK int protect_read(struct work *w);

#endif
