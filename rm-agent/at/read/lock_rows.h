#ifndef RM_AGENT_AT_READ_LOCK_ROWS_H
#define RM_AGENT_AT_READ_LOCK_ROWS_H

/*
 * Locking reads (SELECT … FOR UPDATE and its relatives). The application gets the
 * result of its own statement, and only if no other global transaction holds one
 * of the rows in it.
 *
 * Rules
 * -----
 *  - The statement runs with a key column (read/key_column.h), and the keys are
 *    checked before the shape releases the result.
 *  - If a constant condition on one table alone selects the rows, a key query runs
 *    first and the statement follows unchanged, so that it stays prepared.
 *  - Grouped rows and those of subqueries are checked by read/key_query.h: before the
 *    statement, and without gap locks also after it.
 *  - A derived table with LIMIT is first restricted to the rows that a key query has chosen.
 *  - The checked rows become kept locks (session/kept_locks.h).
 *  - SKIP LOCKED runs again without the rows that other global transactions hold. Once it
 *    has met several, a query for the next rows' keys finds the others in bulk.
 *  - A statement with lasting side effects (read/effects.h) never runs twice.
 *  - The caller has set the savepoint "treaty_read", or begun a transaction.
 */

#include "rm-agent/agent.h"
#include "rm-agent/at/image/work.h"

/* If a row is held, conflict->holder is set, and *may_wait says whether the caller
 * may wait for it and call again. */
MUST_CHECK int lock_rows_run(struct work *w, struct agent_conflict *conflict,
			     bool *may_wait);

/* Checks the rows that the subqueries of a write or of a locking SELECT lock. Call it before
 * and after the statement. A subquery whose rows no key query can tell is not checked,
 * because job queues choose the rows that they write in that way. */
MUST_CHECK int lock_rows_check_subqueries(const struct work *w,
					  struct agent_conflict *conflict);

/* For a SKIP LOCKED read of one table: locks the rows that no other global
 * transaction holds and reads them into w->before, without running the statement. */
MUST_CHECK int lock_rows_choose(struct work *w);

/* Whether any of the statement's locking clauses has that option. */
bool lock_rows_skips(const struct sql_statement *st);
bool lock_rows_nowait(const struct sql_statement *st);

#endif
