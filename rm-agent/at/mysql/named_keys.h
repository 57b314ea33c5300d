#ifndef RM_AGENT_AT_MYSQL_NAMED_KEYS_H
#define RM_AGENT_AT_MYSQL_NAMED_KEYS_H

/*
 * The rows that a statement names by a primary or unique key, and the lock keys that their
 * writers take. A row need not exist. Its other tables get scans (scans.h). Failures set the connection's error.
 */

#include "rm-agent/at/image/work.h"

/* Sets *is_read if the statement reads a table in a database that is served; else leaves it alone.
 * It may read the catalog. */
MUST_CHECK int named_keys_detect(struct treaty_at *at,
				 const struct sql_statement *st, bool *is_read);

/* What a statement's check covers. All zero before it runs. */
struct statement_check {
	struct bytes *early_keys; /* in at->call_arena */
	size_t n_early_keys;
	bool has_scan, is_wide, is_hidden; /* as in struct scans */
	/* A write has failed for a duplicate key, and neither it nor the error tells the value. */
	bool is_unnamed;
};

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
 */
MUST_CHECK int named_keys_collect(const struct work *statement,
				  uint64_t n_locked,
				  struct statement_check *check);

#endif
