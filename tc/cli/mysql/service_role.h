#ifndef TC_CLI_MYSQL_SERVICE_ROLE_H
#define TC_CLI_MYSQL_SERVICE_ROLE_H

/*
 * `treaty at install` and `treaty at uninstall` on MySQL and MariaDB. They move a login's write
 * privileges in one database into a role that only Treaty's connections activate
 * (rm-agent/db/my/my_role.c), and back.
 *
 * Grants are not transactional. So a privilege is always granted before it is revoked, and the
 * statements follow from what the grant tables hold: a second run finishes an interrupted one.
 *
 * Both print their result, and return an exit code.
 */

#include "tc/cli/mysql/table_list.h"

/* `logins` ends with NULL. `list` is printed with the result, unless it is NULL. */
MUST_CHECK int service_role_install(struct admin *a, const char *const *logins,
				    const struct table_list_result *list);
MUST_CHECK int service_role_uninstall(struct admin *a);

#endif
