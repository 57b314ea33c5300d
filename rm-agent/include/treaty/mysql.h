#ifndef TREATY_MYSQL_H
#define TREATY_MYSQL_H

/*
 * The calls of MariaDB Connector/C or of Oracle's libmysqlclient, protected; the
 * program must use the one that libtreaty was built with. It puts
 * treaty_ in front of the names below and wraps the connection after opening:
 *
 *   mysql_real_connect(mysql, …);
 *   treaty_at_wrap_mysql(t, mysql, NULL, &at);
 *   if (treaty_mysql_query(mysql, "UPDATE …"))
 *           puts(treaty_mysql_error(mysql));
 *
 * Rules
 * -----
 *  - The wrapper is found by the connection's address. A connection that was
 *    never wrapped gets the native call, and so does a thread without a global
 *    transaction; <treaty/at.h> says which writes are refused then.
 *  - In a global transaction, a write by a native call on a wrapped connection
 *    fails the transaction. With Connector/C it is refused. libmysqlclient sends
 *    it, and the transaction's error says whether it has stayed. With that
 *    library, call treaty_open() before you connect.
 *  - When Treaty refuses or fails, the call returns non-zero (or true);
 *    mysql_errno() is TREATY_MYSQL_ERRNO, mysql_error() the sentence, and
 *    mysql_sqlstate() 40001 if another global transaction is in the way (rolled
 *    back, try again), 0A000 for a statement that cannot be undone. Errors of
 *    the server have their own number, state and text.
 *  - Treaty runs statements of its own behind a protected one. Errors, affected
 *    rows, insert id, info and number of warnings are those of the application's
 *    statement all the same, on the connection and on a prepared statement, by
 *    the native calls and by those below. Only the rows of a query must be taken
 *    by treaty_mysql_store_result() or _use_result().
 *  - Several statements in one text run one after another up to the first that
 *    fails. An error that treaty_mysql_next_result() was not asked for is that of
 *    the next query, which does not run then.
 *  - Long data of a prepared statement is sent by
 *    treaty_mysql_stmt_send_long_data(); what was sent past it is refused.
 *  - Connector/C's arrays of parameters (STMT_ATTR_ARRAY_SIZE) are run row by row,
 *    all or none.
 *  - mysql_stmt_init, mysql_stmt_bind_result, mysql_stmt_fetch and so on stay
 *    as they are.
 */

#include <treaty/at.h>

#include <mysql.h>

/* Only Connector/C defines MARIADB_BASE_VERSION. */
#if TREATY_LIBMYSQLCLIENT && defined(MARIADB_BASE_VERSION)
#error "<mysql.h> is MariaDB Connector/C's, but this libtreaty was built with Oracle's libmysqlclient: use that library, or build Treaty with MYSQL_CLIENT=libmariadb"
#elif !TREATY_LIBMYSQLCLIENT && !defined(MARIADB_BASE_VERSION)
#error "<mysql.h> is Oracle's, but this libtreaty was built with MariaDB Connector/C: use that library, or build Treaty with MYSQL_CLIENT=libmysqlclient"
#endif

/* The client library's own type for truth values. */
#ifdef MARIADB_BASE_VERSION
typedef my_bool treaty_my_bool;
#else
typedef bool treaty_my_bool;
#endif

#ifdef __cplusplus
extern "C" {
#endif

#define TREATY_MYSQL_ERRNO 29999u

TREATY_API int treaty_mysql_real_query(MYSQL *mysql, const char *query,
				       unsigned long length);
TREATY_API int treaty_mysql_query(MYSQL *mysql, const char *query);

TREATY_API MYSQL_RES *treaty_mysql_store_result(MYSQL *mysql);
TREATY_API MYSQL_RES *treaty_mysql_use_result(MYSQL *mysql);
/* Of several statements in one text (CLIENT_MULTI_STATEMENTS). */
TREATY_API treaty_my_bool treaty_mysql_more_results(MYSQL *mysql);
TREATY_API int treaty_mysql_next_result(MYSQL *mysql);
TREATY_API unsigned int treaty_mysql_field_count(MYSQL *mysql);
TREATY_API my_ulonglong treaty_mysql_affected_rows(MYSQL *mysql);
TREATY_API my_ulonglong treaty_mysql_insert_id(MYSQL *mysql);
TREATY_API unsigned int treaty_mysql_errno(MYSQL *mysql);
TREATY_API const char *treaty_mysql_error(MYSQL *mysql);

TREATY_API treaty_my_bool treaty_mysql_autocommit(MYSQL *mysql,
						  treaty_my_bool mode);
TREATY_API treaty_my_bool treaty_mysql_commit(MYSQL *mysql);
TREATY_API treaty_my_bool treaty_mysql_rollback(MYSQL *mysql);

TREATY_API int treaty_mysql_stmt_prepare(MYSQL_STMT *stmt, const char *query,
					 unsigned long length);
TREATY_API treaty_my_bool treaty_mysql_stmt_bind_param(MYSQL_STMT *stmt,
						       MYSQL_BIND *bind);
TREATY_API treaty_my_bool
treaty_mysql_stmt_send_long_data(MYSQL_STMT *stmt, unsigned int param,
				 const char *data, unsigned long length);
TREATY_API int treaty_mysql_stmt_execute(MYSQL_STMT *stmt);
TREATY_API treaty_my_bool treaty_mysql_stmt_reset(MYSQL_STMT *stmt);
TREATY_API int treaty_mysql_stmt_store_result(MYSQL_STMT *stmt);
TREATY_API treaty_my_bool treaty_mysql_stmt_close(MYSQL_STMT *stmt);
TREATY_API unsigned int treaty_mysql_stmt_errno(MYSQL_STMT *stmt);
TREATY_API const char *treaty_mysql_stmt_error(MYSQL_STMT *stmt);

/* Unwraps, then mysql_close. */
TREATY_API void treaty_mysql_close(MYSQL *mysql);

#ifdef __cplusplus
}
#endif

#endif
