#ifndef RM_AGENT_DB_MY_CATALOG_MY_H
#define RM_AGENT_DB_MY_CATALOG_MY_H

/*
 * MySQL and MariaDB: what changes rows that images cannot see, and whether
 * this user would see that it is there.
 *
 * Rules
 * -----
 *  - information_schema shows a foreign key only to users with some right on
 *    the table that it is of. InnoDB's own list is complete, but asks for
 *    PROCESS. An empty answer is believed only if it could not be otherwise;
 *    else what may do harm is refused with the GRANT that helps.
 */

#include "rm-agent/db/catalog_build.h"

enum my_sight {
	MY_BLIND = 0,  /* a foreign key may be there and not be shown */
	MY_LISTED = 1, /* information_schema shows all of them, slowly */
	MY_INNODB = 2, /* InnoDB's list can be read */
};

/* Append SQL with %1 and %2 replaced by schema and table, both SQL already. */
void my_put_sql(struct buf *out, const char *sql, const char *schema,
		const char *name);
/* A text as SQL, whatever sql_mode and character set are. In the arena. */
const char *my_literal(struct build *b, struct bytes text);

/* Where the foreign keys that refer to the table can be read. `engine` is the
 * table's. With MY_INNODB, *referring lists them. Codes as db_exec(). */
MUST_CHECK int my_look(struct build *b, struct value engine, enum my_sight *out,
		       struct db_result *referring);

/* An expression for the probe that changes with those foreign keys. */
const char *my_foreign_probe(const struct build *b, enum my_sight sight);
/* The text of catalog_table.foreign_scan_sql, for my_put_sql(). */
const char *my_foreign_scan(const struct build *b);

/* Columns beside the key have an index: a foreign key can refer to them. `referring`
 * is from my_look(). Codes as db_exec(). */
MUST_CHECK int my_judge_foreign_keys(struct build *b, enum my_sight sight,
				     const struct db_result *referring,
				     bool more_indexed);

/* Codes as db_exec(). */
MUST_CHECK int my_judge_triggers(struct build *b);

/* True in *may if the right TRIGGER on the table is this session's, also through a
 * role. Codes as db_exec(). */
MUST_CHECK int my_may_trigger(struct build *b, bool *may);

/* Appends a condition: this user sees all triggers, and has that sight of foreign keys.
 * Codes as db_exec(). */
MUST_CHECK int my_put_sees_all(struct build *b, struct buf *out,
			       enum my_sight sight);

#endif
