#ifndef RM_AGENT_AT_READ_KEY_QUERY_H
#define RM_AGENT_AT_READ_KEY_QUERY_H

/*
 * Finds the locked rows of a read whose result cannot carry their keys, because it groups
 * them or locks them in a subquery. The key query repeats FROM and WHERE of the `locker`:
 * the statement itself, or one of its .lockers. For EXISTS, one row proves the answer.
 *
 * Both functions set the connection's error.
 */

#include "rm-agent/at/read/key_column.h"

/* E_UNSUPPORTED unless the key query finds the statement's rows, and has no side effect.
 * Adds the traits of the repeated clauses to *traits. */
MUST_CHECK int key_query_check(struct work *w,
			       const struct sql_statement *locker,
			       unsigned *traits);

/* Fills the .rows of the locker's n > 0 tables. Codes as db_exec() and key_column_read(). */
MUST_CHECK int key_query_run(struct work *w, const struct sql_statement *locker,
			     struct locked_table *tables, size_t n);

/* Reads the keys of up to `limit` rows (0: its own LIMIT) that the query `st` would reach under one
 * more condition, in its order. With `locks` it has the query's locking clauses. E_UNSUPPORTED,
 * which sets no error: the query's clauses cannot be evaluated apart from it. Other codes as key_query_run(). */
MUST_CHECK int key_query_next(struct work *w, const struct sql_statement *st,
			      struct bytes condition, size_t limit, bool locks,
			      struct locked_table *tables, size_t n);

#endif
