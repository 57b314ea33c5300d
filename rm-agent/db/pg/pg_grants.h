#ifndef RM_AGENT_DB_PG_PG_GRANTS_H
#define RM_AGENT_DB_PG_PG_GRANTS_H

/*
 * Finds the roles that should have no access to a table of Treaty. Undo records hold
 * rows of any table, past its privileges and row-level security.
 *
 * `table` is a quoted name. Codes are those of db_exec().
 */

#include "rm-agent/db/db.h"

/* The quoted names of the other roles that have a privilege on the table, but may not
 * read all rows of its owner's tables. Separated by ", "; empty if there is none. */
MUST_CHECK int pg_grants_find_exposed(struct db *db, struct bytes table,
				      struct arena *arena, struct bytes *roles);

/* For a table that the open transaction has created. Revokes what default privileges
 * gave to PUBLIC, to roles that no login inherits, to those under row-level security, and
 * to readers that lack another table. Other services and backups keep their access. */
MUST_CHECK int pg_grants_revoke_defaults(struct db *db, struct bytes table);

/* Gives the table row-level security once a role could read hidden rows there by
 * pg_read_all_data. Its rows are then for the roles that were granted INSERT. */
MUST_CHECK int pg_grants_follow_row_security(struct db *db, struct bytes table);

#endif
