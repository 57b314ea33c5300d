#ifndef RM_AGENT_AT_MYSQL_NAMED_KEYS_H
#define RM_AGENT_AT_MYSQL_NAMED_KEYS_H

/*
 * The rows that a statement names by a primary or unique key, and the lock keys that their
 * writers take. A row need not exist. Its other tables get scans (scans.h). Failures set the connection's error.
 */

#include "rm-agent/at/read/wait_keys.h"

/* Before a read runs: keeps the scans of its joins in *check, if scans.h needs them. */
MUST_CHECK int named_keys_collect_early(const struct work *statement,
					struct statement_check *check);

/*
 * Puts the lock keys and scans of a statement that has run into at->local.keys, all shared. There are
 * none if it has one table, and names no more rows than the `n_locked` that have a check of
 * their own. E_AGAIN: waiting DDL prevents the lookup.
 *
 * A write that has failed for a duplicate key also names the value that the error shows.
 * One that has broken a foreign key also names the referenced values; a DELETE's are exclusive.
 * Where such values are unknown, it sets check->is_unnamed.
 */
MUST_CHECK int named_keys_collect(const struct work *statement,
				  uint64_t n_locked,
				  struct statement_check *check);

#endif
