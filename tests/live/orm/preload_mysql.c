#include "tests/live/orm/preload.h"

#include <treaty/mysql.h>

/* What mysqlclient calls. */

TREATY_API MYSQL *mysql_real_connect(MYSQL *mysql, const char *host,
				     const char *user, const char *password,
				     const char *db, unsigned int port,
				     const char *socket, unsigned long flags)
{
	MYSQL *conn = REAL(mysql_real_connect)(mysql, host, user, password, db,
					       port, socket, flags);
	struct treaty_at *at;

	if (!conn || !preload_enter())
		return conn;
	preload_check(treaty_at_wrap_mysql(preload_treaty(), conn, NULL, &at));
	preload_leave();
	return conn;
}

TREATY_API void mysql_close(MYSQL *mysql)
{
	if (!preload_enter()) {
		REAL(mysql_close)(mysql);
		return;
	}
	treaty_mysql_close(mysql);
	preload_leave();
}

THROUGH_TREATY(int, mysql_real_query,
	       (MYSQL * mysql, const char *query, unsigned long length), mysql,
	       query, length)
THROUGH_TREATY(MYSQL_RES *, mysql_store_result, (MYSQL * mysql), mysql)
THROUGH_TREATY(MYSQL_RES *, mysql_use_result, (MYSQL * mysql), mysql)
THROUGH_TREATY(treaty_my_bool, mysql_more_results, (MYSQL * mysql), mysql)
THROUGH_TREATY(int, mysql_next_result, (MYSQL * mysql), mysql)
THROUGH_TREATY(unsigned int, mysql_field_count, (MYSQL * mysql), mysql)
THROUGH_TREATY(my_ulonglong, mysql_affected_rows, (MYSQL * mysql), mysql)
THROUGH_TREATY(my_ulonglong, mysql_insert_id, (MYSQL * mysql), mysql)
THROUGH_TREATY(unsigned int, mysql_errno, (MYSQL * mysql), mysql)
THROUGH_TREATY(const char *, mysql_error, (MYSQL * mysql), mysql)
THROUGH_TREATY(treaty_my_bool, mysql_autocommit,
	       (MYSQL * mysql, treaty_my_bool mode), mysql, mode)
THROUGH_TREATY(treaty_my_bool, mysql_commit, (MYSQL * mysql), mysql)
THROUGH_TREATY(treaty_my_bool, mysql_rollback, (MYSQL * mysql), mysql)
