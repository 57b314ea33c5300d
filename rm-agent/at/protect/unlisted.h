#ifndef RM_AGENT_AT_PROTECT_UNLISTED_H
#define RM_AGENT_AT_PROTECT_UNLISTED_H

/*
 * Finds the outside statements that need no lock check, because they read, lock and write only
 * tables that the database's list leaves out (base/wire/listed_tables.h).
 *
 * Rules
 * -----
 *  - Views, stored functions and triggers are followed to the tables that they read. One that
 *    may write counts as using a listed table.
 *  - A foreign key counts if the statement can make the server check it, or run its action.
 *  - So does whatever the catalog cannot tell, every table of another database, and a
 *    write to a view or to a table that AT mode refuses altogether.
 */

#include "rm-agent/at/image/work.h"

/* For a statement that is OUTSIDE_ROWS. It leaves no error behind, because the usual path meets
 * that again. */
bool unlisted_covers(struct treaty_at *at, const struct sql_script *script,
		     const struct sql_statement *st);

#endif
