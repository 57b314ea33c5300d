#ifndef TESTS_LIVE_SUPPORT_NATIVE_H
#define TESTS_LIVE_SUPPORT_NATIVE_H

/* Connections as applications open them. They end the program if there is no
 * server: threads of a test can't use cmocka's jumps. */

#include <libpq-fe.h>
#include <mysql.h>

PGconn *native_pg(const char *dsn);
MYSQL *native_my(const char *dsn);
/* The client flags of later native_my() connections. */
extern unsigned long native_my_flags;

#endif
