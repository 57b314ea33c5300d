#ifndef RM_AGENT_AT_MYSQL_TALLY_H
#define RM_AGENT_AT_MYSQL_TALLY_H

/*
 * Has MariaDB or MySQL confirm that one statement wrote nothing unexpected, by comparing the
 * session's counters before and after it; see backend.before_statement.
 *
 * Rules
 * -----
 *  - The servers count statements (Com_update and so on), those of triggers and
 *    stored functions included. Their row counters would not do: MySQL's include
 *    internal temporary tables. Neither counts foreign key actions.
 *  - SHOW STATUS costs as much as five simple queries. So it is used for statements
 *    that call a stored function, and otherwise once a second for each table and
 *    kind of write. A write that fails the check does not count as that second's.
 *  - An UPDATE or DELETE whose image is empty fires no trigger, and needs no sample.
 *  - A prepared statement counts again if the server restarts it, as after DDL. For a write
 *    that calls a stored function, two more readings count its own restarts. A sample takes any
 *    new preparation for one, unless the rows show more.
 *  - For a table without triggers, a sample lasts while a stamp proves that there was no DDL
 *    since; see image/description.h. A sample that may have excused a write does not.
 *  - A local transaction that uses trusted code is not checked.
 */

#include "rm-agent/at/image/work.h"

MUST_CHECK int tally_take(struct work *w, struct server_counts *before);
/* Between those two, around the application's statement. */
MUST_CHECK int tally_before_run(struct work *w);
MUST_CHECK int tally_after_run(struct work *w);
MUST_CHECK int tally_check(struct work *w, const struct server_counts *before);

#endif
