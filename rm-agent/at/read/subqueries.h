#ifndef RM_AGENT_AT_READ_SUBQUERIES_H
#define RM_AGENT_AT_READ_SUBQUERIES_H

/*
 * Makes the subqueries of a MySQL query read current rows, as those of a write do. The
 * query's own FOR UPDATE does not reach them, so they would read the transaction's snapshot.
 *
 * Pure.
 */

#include "base/buf.h"
#include "sqlparse/sql.h"

/* Adds LOCK IN SHARE MODE to each nested SELECT that has no locking clause, in derived
 * tables and WITH queries too. OK or E_NOMEM. */
MUST_CHECK int subqueries_lock(struct buf *sql,
			       const struct sql_options *options);

#endif
