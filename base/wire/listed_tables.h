#ifndef WIRE_LISTED_TABLES_H
#define WIRE_LISTED_TABLES_H

/*
 * The list of the tables that global transactions may lock in one MySQL or MariaDB database.
 * treatyd refuses a branch on any other table, so the proxy forwards their outside statements
 * without a lock check.
 *
 * The one row of LISTED_TABLE has the list, its version and its state:
 *
 *     install             install               an agent
 *    ---------> changing ---------> pending <-------------> enforced
 *
 * Why a forwarded statement meets no undecided row
 * ------------------------------------------------
 *  - A proxy forwards only by a list that it has read as `enforced` in the last LISTED_VALID_MS.
 *  - Agents set that state once treatyd has stored this version, and no branch holds or awaits
 *    a lock on an unlisted table. They take it back when a treatyd does not confirm that.
 *  - treatyd never returns to a lower version, and no agent reports a list that is `changing`.
 *  - The install keeps the old names in that state for longer than LISTED_VALID_MS, and until
 *    the statements that are running then have ended. A branch on a newly listed table waits
 *    for the row locks that those have left.
 *  - After a restore or with another store, treatyd lacks the list. So a connected proxy also
 *    needs the confirmation on its own present connection.
 *
 * The report is a MSG_WAITERS with the version in .count, the database's name in .name and the
 * list in .input. The reply has treatyd's version in .count, and .existed if it confirms that
 * version.
 *
 * Pure.
 */

#include "base/base.h"

#define LISTED_TABLE "undo_log_tables"

#define LISTED_CHANGING "changing"
#define LISTED_PENDING  "pending"
#define LISTED_ENFORCED "enforced"

/* In place of the names, which are separated by commas: every table is listed. */
#define LISTED_ALL "*"

#define LISTED_BYTES_MAX 65535
#define LISTED_VALID_MS  2000

struct listed_tables {
	struct bytes database, names;
};

/* Case does not count. A name with a dot, a backtick or more than ASCII is always listed, because
 * lock keys may spell it in other ways. */
bool listed_tables_have(struct bytes names, struct bytes table);

/* Whether the list forbids a branch to hold this key of its resource; then *table is the name.
 * A shared key of a constraint is allowed: a child row takes it for its parent. */
bool listed_tables_forbid(const struct listed_tables *list, struct bytes key,
			  bool is_shared, struct bytes *table);

#endif
