#include "tests/live/support/native.h"

#include "rm-agent/db/my/my.h"

#include <stdio.h>
#include <stdlib.h>

static _Noreturn void give_up(const char *dsn, const char *why)
{
	(void)fprintf(stderr, "%s: %s\n", dsn, why);
	abort();
}

PGconn *native_pg(const char *dsn)
{
	PGconn *conn = PQconnectdb(dsn);

	if (PQstatus(conn) != CONNECTION_OK)
		give_up(dsn, PQerrorMessage(conn));
	return conn;
}

unsigned long native_my_flags;

MYSQL *native_my(const char *dsn)
{
	MYSQL *conn = mysql_init(NULL);
	struct arena arena;
	struct mysql_url d;

	arena_init(&arena, &mem_heap, 0);
	REQUIRE(mysql_url_parse(&d, &arena, dsn, MYSQL_URL_AGENT, NULL) == OK);
	(void)mysql_options(conn, MYSQL_SET_CHARSET_NAME, "utf8mb4");
	if (!mysql_real_connect(conn, d.hosts[0].name, d.user, d.password,
				d.database, d.hosts[0].port, d.socket,
				native_my_flags))
		give_up(dsn, mysql_error(conn));
	arena_fini(&arena);
	return conn;
}
