#ifndef RM_AGENT_AT_MYSQL_NAMED_KEYS_H
#define RM_AGENT_AT_MYSQL_NAMED_KEYS_H

/*
 * The rows that a statement names by a primary or unique key, and the lock keys that their
 * writers take. A row need not exist. Failures set the connection's error.
 */

#include "rm-agent/at/image/work.h"

/* Sets *names if the read names a row in a database that is served; else leaves it alone.
 * It may read the catalog. */
MUST_CHECK int named_keys_detect(struct treaty_at *at,
				 const struct sql_statement *st, bool *names);

/*
 * Puts the lock keys of a statement that has run into at->local.keys, all shared. There are
 * none if it has one table, and names no more rows than the `n_locked` that have a check of
 * their own. E_AGAIN: waiting DDL prevents the lookup.
 *
 * A write that has failed for a duplicate key also names the value that the error shows.
 * *is_unnamed, which is NULL for a read, is set if neither of them tells that value.
 * One that has broken a foreign key also names the referenced values; a DELETE's are exclusive.
 */
MUST_CHECK int named_keys_collect(const struct work *statement,
				  uint64_t n_locked, bool *is_unnamed);

#endif
