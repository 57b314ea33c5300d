#ifndef RM_AGENT_AT_READ_READ_KEYS_H
#define RM_AGENT_AT_READ_READ_KEYS_H

/*
 * The keys and scans that cover a statement's reads on PostgreSQL and SQLite. Unlike
 * mysql/named_keys.h it runs no query, except for the catalog. Each table gets the first of these:
 *
 *  - the lock keys of the rows that the statement names by their primary key;
 *  - a scan that the statement's constants narrow (table_scan.h);
 *  - a scan of the table.
 *
 * A view, a partition, a policy, a function that may read, or a foreign key's error adds a scan of
 * the database.
 */

#include "rm-agent/at/read/wait_keys.h"

/* backend.collect_reads. */
MUST_CHECK int read_keys_collect(const struct work *statement,
				 uint64_t n_locked,
				 struct statement_check *check);

#endif
