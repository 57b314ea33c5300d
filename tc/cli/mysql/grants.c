#include "tc/cli/mysql/grants.h"

#include "rm-agent/at/capture/agent/state.h"

/* Ends a CAST. The grant tables have several collations, and names are case-sensitive. */
#define AS_TEXT " AS CHAR(255)) COLLATE utf8mb4_bin"
/* Takes a name, and then ") = 1". */
#define FIND_SERVICE_ROLE "LOCATE('" DB_SERVICE_ROLE "', "

/* Both define `account`, and `edge`: the roles that a login or a role has. */
#define MARIADB_ROLES                                                                    \
	"WITH RECURSIVE account (name, host, state, defaults) AS ("                      \
	" SELECT CAST(User" AS_TEXT ", CAST(Host" AS_TEXT ","                            \
	"  IF(JSON_VALUE(Priv, '$.account_locked') IN ('true', '1'), 'locked', 'open')," \
	"  COALESCE(JSON_VALUE(Priv, '$.default_role'), '')"                             \
	" FROM mysql.global_priv"                                                        \
	" WHERE COALESCE(JSON_VALUE(Priv, '$.is_role'), '') NOT IN ('true', '1')),"      \
	"edge (name, host, role, role_host, is_admin) AS ("                              \
	" SELECT CAST(User" AS_TEXT ", CAST(Host" AS_TEXT ","                            \
	"  CAST(Role" AS_TEXT ", CAST(''" AS_TEXT ", Admin_option = 'Y'"                 \
	" FROM mysql.roles_mapping"                                                      \
	" UNION ALL SELECT name, host, 'PUBLIC', '', 0 FROM account)"

#define MYSQL_ROLES                                                                         \
	"WITH RECURSIVE account (name, host, state, defaults) AS ("                         \
	" SELECT CAST(User" AS_TEXT ", CAST(Host" AS_TEXT ","                               \
	"  IF(account_locked = 'Y', 'locked', 'open'),"                                     \
	"  (SELECT GROUP_CONCAT(DEFAULT_ROLE_USER) FROM mysql.default_roles d"              \
	"   WHERE d.USER = u.User AND d.HOST = u.Host)"                                     \
	" FROM mysql.user u),"                                                              \
	"edge (name, host, role, role_host, is_admin) AS ("                                 \
	" SELECT CAST(TO_USER" AS_TEXT ", CAST(TO_HOST" AS_TEXT ","                         \
	"  CAST(FROM_USER" AS_TEXT ", CAST(FROM_HOST" AS_TEXT ","                           \
	"  WITH_ADMIN_OPTION = 'Y'"                                                         \
	" FROM mysql.role_edges"                                                            \
	" UNION ALL SELECT a.name, a.host, r.name, r.host, 0 FROM account r JOIN account a" \
	" WHERE FIND_IN_SET(r.name, REGEXP_REPLACE(@@mandatory_roles, '@[^,]*|[`\"'' ]', '')))"

#define ACCOUNTS                                                                    \
	" SELECT name, host, state,"                                                \
	"  (SELECT MIN(role) FROM edge e WHERE e.name = a.name AND e.host = a.host" \
	"   AND NOT is_admin AND " FIND_SERVICE_ROLE "role) = 1), defaults"         \
	" FROM account a ORDER BY name, host"

#define HAS_PRIVILEGE                                                          \
	"ELT(n, Select_priv, Insert_priv, Update_priv, Delete_priv, Drop_priv, Alter_priv) = 'Y'"

/* `reach` follows roles that are granted to roles. An admin of a service role is no member. */
#define HELD                                                                                     \
	", reach (name, host, holder, holder_host) AS ("                                         \
	" SELECT name, host, name, host FROM account"                                            \
	" UNION SELECT r.name, r.host, e.role, e.role_host"                                      \
	" FROM reach r JOIN edge e ON e.name = r.holder AND e.host = r.holder_host"              \
	" WHERE NOT (e.is_admin AND " FIND_SERVICE_ROLE "e.role) = 1)),"                         \
	"kind (n, privilege) AS ("                                                               \
	" SELECT 1, 'Select' UNION ALL SELECT 2, 'Insert' UNION ALL SELECT 3, 'Update'"          \
	" UNION ALL SELECT 4, 'Delete' UNION ALL SELECT 5, 'Drop' UNION ALL SELECT 6, 'Alter')," \
	"granted (name, host, privilege, db, tab, col) AS ("                                     \
	" SELECT CAST(User" AS_TEXT ", CAST(Host" AS_TEXT ", privilege,"                         \
	"  CAST('*'" AS_TEXT ", CAST(''" AS_TEXT ", CAST(''" AS_TEXT                             \
	" FROM mysql.user JOIN kind WHERE " HAS_PRIVILEGE                                        \
	" UNION ALL SELECT User, Host, privilege, Db, '', ''"                                    \
	" FROM mysql.db JOIN kind WHERE DATABASE() LIKE Db AND " HAS_PRIVILEGE                   \
	" UNION ALL SELECT User, Host, privilege, Db, Table_name, ''"                            \
	" FROM mysql.tables_priv JOIN kind WHERE Db = DATABASE()"                                \
	"  AND FIND_IN_SET(privilege, CAST(Table_priv" AS_TEXT ")"                               \
	" UNION ALL SELECT User, Host, privilege, Db, Table_name, Column_name"                   \
	" FROM mysql.columns_priv JOIN kind WHERE Db = DATABASE()"                               \
	"  AND FIND_IN_SET(privilege, CAST(Column_priv" AS_TEXT "))"                             \
	"SELECT r.name, r.host,"                                                                 \
	" CASE WHEN r.holder = r.name AND r.holder_host = r.host THEN 'login'"                   \
	"  WHEN " FIND_SERVICE_ROLE                                                              \
	"r.holder) = 1 THEN 'treaty' ELSE 'role' END,"                                           \
	" r.holder, UPPER(privilege), db, tab, col,"                                             \
	" IF(CAST(DATABASE()" AS_TEXT                                                            \
	" IN (db, REPLACE(db, '\\\\', '')), 'narrow', 'wide')"                                   \
	" FROM reach r JOIN granted g ON g.name = r.holder AND g.host = r.holder_host"           \
	" ORDER BY 1, 2, 6, 7, 8, 5"

int grants_read(struct grants *out, struct db *db, struct arena *arena)
{
	const bool mariadb = db_is_mariadb(db);
	struct grants g;
	int rc = capture_query(
		db, mariadb ? MARIADB_ROLES ACCOUNTS : MYSQL_ROLES ACCOUNTS,
		NULL, arena, &g.accounts);

	if (rc == OK)
		rc = capture_query(
			db, mariadb ? MARIADB_ROLES HELD : MYSQL_ROLES HELD,
			NULL, arena, &g.held);
	if (rc == OK)
		*out = g;
	return rc;
}

bool grants_belongs(const struct grants *g, size_t held, size_t account)
{
	return bytes_equal(
		       db_value(&g->held, held, HELD_USER).data,
		       db_value(&g->accounts, account, ACCOUNT_USER).data) &&
	       bytes_equal(db_value(&g->held, held, HELD_HOST).data,
			   db_value(&g->accounts, account, ACCOUNT_HOST).data);
}

void grants_put_writers(struct buf *out, const struct grants *g,
			const char *except)
{
	const struct db_result *accounts = &g->accounts;
	const char *separator = "";

	for (size_t i = 0; i < accounts->n_rows; i++) {
		bool writes = false;

		if (!grants_cell_is(accounts, i, ACCOUNT_STATE, "open") ||
		    (except &&
		     grants_cell_is(accounts, i, ACCOUNT_USER, except)))
			continue;
		for (size_t k = 0; !writes && k < g->held.n_rows; k++)
			writes = grants_belongs(g, k, i) &&
				 !grants_cell_is(&g->held, k, HELD_FROM,
						 "treaty") &&
				 !grants_cell_is(&g->held, k, HELD_PRIVILEGE,
						 "SELECT");
		if (!writes)
			continue;
		buf_printf(out, "%s%.*s@%.*s", separator,
			   SPAN(db_value(accounts, i, ACCOUNT_USER).data),
			   SPAN(db_value(accounts, i, ACCOUNT_HOST).data));
		separator = ", ";
	}
}

int grants_activate_all_roles(struct db *db, struct arena *arena, bool *out)
{
	struct db_result r = { 0 };
	const int rc =
		db_is_mariadb(db)
			? OK
			: capture_query(
				  db,
				  "SELECT 1 FROM DUAL WHERE @@activate_all_roles_on_login",
				  NULL, arena, &r);

	if (rc == OK)
		*out = r.n_rows > 0;
	return rc;
}
