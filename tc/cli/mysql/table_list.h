#ifndef TC_CLI_MYSQL_TABLE_LIST_H
#define TC_CLI_MYSQL_TABLE_LIST_H

/*
 * `treaty at install --tables`: changes a database's list of tables by the rules of
 * base/wire/listed_tables.h. A second run finishes an interrupted one; until then the proxies treat
 * every table as listed.
 *
 * The first two return an exit code, after complaining.
 */

#include "base/json.h"
#include "rm-agent/at/check/check.h"
#include "tc/cli/capture/admin.h"

#define TABLE_LIST_REMEDY                                                      \
	"run \"treaty at install --tables\" with the whole list and that table"

struct table_list_result {
	struct bytes names;
	struct bytes
		missing; /* those that are no tables of the database, or empty */
	bool is_enforced;
};

/* `tables` ends with NULL. */
MUST_CHECK int table_list_install(struct admin *a, const char *const *tables,
				  struct table_list_result *out);
/* Lists every table again, if there is a list. */
MUST_CHECK int table_list_uninstall(struct admin *a);

/* Corrects at_check()'s report by the stored list: treatyd refuses a branch on an unlisted table,
 * also by a cascade. It does nothing for another kind of database. Codes as db_exec(). */
MUST_CHECK int table_list_apply(struct db *db, struct arena *arena,
				struct check_report *report);

/* Adds members to the open object; or, without `j`, prints sentences. */
void table_list_print(struct admin *a, const struct table_list_result *r,
		      struct json *j);

#endif
