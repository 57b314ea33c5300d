#ifndef RM_AGENT_AT_PROTECT_PROTECT_H
#define RM_AGENT_AT_PROTECT_PROTECT_H

/*
 * A statement among others: registration, locks of other global transactions,
 * waiting, trying again. protect_write() is in protect_write.c, protect_read()
 * in protect_read.c.
 *
 * Rules
 * -----
 *  - In autocommit a statement waits for other global transactions outside of
 *    its local transaction: on a conflict it is rolled back, waits, and is tried
 *    again. So a waiter does not hold database rows (or SQLite's one write lock)
 *    that the holder's next statement or undo needs.
 *  - Before that it waits HOLDING_WAIT_MS with its rows, because most holders
 *    commit that soon. Writers of a hot row then queue in the database, and none
 *    repeats its work. The coordinator ends this wait at once if the holder
 *    rolls back.
 *  - At the commit of an explicit transaction the wait is short
 *    (EXPLICIT_WAIT_MS), for the same reason.
 *  - one_trip.h registers before it writes, and waits outside in the same way.
 */

#include "rm-agent/at/image/work.h"
#include "rm-agent/at/session/wait.h"

/* How long a write without an xid waits with its row locks, if it can be repeated. Without that
 * wait, global transactions would always be first on a hot row. */
#define OUTSIDE_HOLDING_MS 100

/* Protect a write, in whatever local transaction there is. */
MUST_CHECK int protect_write(struct work *w);
/* The same for a SELECT … FOR UPDATE or SHARE, and for a write outside of a
 * global transaction that respects the locks of others. */
MUST_CHECK int protect_read(struct work *w);
/* One attempt: runs the write and adds its images to the record. E_AGAIN: take it back
 * and repeat it. */
MUST_CHECK int protect_try_write(struct work *w);

/* A write without an xid has ended with `rc`. Checks the rows that it has met or missed, as for a
 * write in a global transaction, and returns `rc` if they are decided. Otherwise the caller takes the
 * write back, and may repeat it: after E_AGAIN, or once the holder in *c has gone. */
MUST_CHECK int protect_check_outside(struct work *w, int rc, uint64_t began_us,
				     struct at_wait *wait,
				     struct agent_conflict *c);

/* Whether a subquery of the write locks rows, other than with SKIP LOCKED. */
bool protect_has_locking_subquery(const struct work *w);
/* Before a write in an explicit local transaction: waits for the global locks on the rows
 * that its subqueries lock. */
MUST_CHECK int protect_await_subqueries(struct work *w);

/* The server has counted more writes than the images have. Drops the statement's items from
 * the record, and returns E_UNSUPPORTED. */
MUST_CHECK int protect_refuse_excess(struct work *w,
				     const struct server_counts *before);

#endif
