#include "tests/live/support/at_world.h"
#include "tests/live/support/native.h"
#include "tests/live/support/sql.h"

#include <arpa/inet.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

/*
 * Through PgBouncer in transaction mode: each transaction may get another
 * session of the server, with what others have left there. It has two for all.
 */

static pid_t pooler;
static char through[200]; /* DSN */

/* Nobody listens there now. */
static unsigned free_port(void)
{
	struct sockaddr_in here = { .sin_family = AF_INET };
	socklen_t len = sizeof here;
	int fd = socket(AF_INET, SOCK_STREAM, 0);

	here.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	REQUIRE(bind(fd, (struct sockaddr *)&here, len) == 0);
	REQUIRE(getsockname(fd, (struct sockaddr *)&here, &len) == 0);
	(void)close(fd);
	return ntohs(here.sin_port);
}

static void write_config(const char *path, unsigned port)
{
	const char *colon = strrchr(servers.postgresql, ':');
	FILE *f = fopen(path, "we");

	REQUIRE(f && colon);
	(void)fprintf(f,
		      "[databases]\npostgres = host=127.0.0.1 port=%.*s"
		      " user=treaty\n[pgbouncer]\nlisten_addr = 127.0.0.1\n"
		      "listen_port = %u\nunix_socket_dir =\nauth_type = any\n"
		      "pool_mode = transaction\ndefault_pool_size = 2\n",
		      (int)strcspn(colon + 1, "/"), colon + 1, port);
	/* It refuses to work as root. */
	if (geteuid() == 0)
		(void)fprintf(f, "user = postgres\n");
	REQUIRE(fclose(f) == 0);
}

static int up(void **state)
{
	unsigned port = free_port();
	char path[200];

	if (servers_up(state) != 0)
		return -1;
	(void)snprintf(path, sizeof path, "%s/pgbouncer.ini", servers.dir);
	(void)snprintf(through, sizeof through,
		       "postgresql://treaty@127.0.0.1:%u/postgres", port);
	write_config(path, port);
	pooler = fork();
	if (pooler == 0) {
		(void)execlp("pgbouncer", "pgbouncer", "-q", path,
			     (char *)NULL);
		perror("pgbouncer");
		_exit(127);
	}
	for (int i = 0; i < 200; i++) {
		if (PQping(through) == PQPING_OK)
			return 0;
		(void)usleep(50000);
	}
	(void)fprintf(stderr, "pgbouncer does not answer\n");
	return -1;
}

static int down(void **state)
{
	if (pooler > 0) {
		(void)kill(pooler, SIGTERM);
		(void)waitpid(pooler, NULL, 0);
	}
	return servers_down(state);
}

/* Another client, whose sessions differ, so that they change places. */
static void stir(PGconn *other)
{
	PGresult *r = PQexec(other, "BEGIN");

	PQclear(r);
	r = PQexec(other, "SELECT 1");
	assert_int_equal(PQresultStatus(r), PGRES_TUPLES_OK);
	PQclear(r);
}

static void test_rollbacks_are_whole_through_a_pooler(void **state)
{
	PGconn *other = native_pg(through);
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	world_close(&w);
	world_open(&w, through, NULL);
	for (int i = 0; i < 60; i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		if (i % 3 == 0)
			stir(other);
		if (i % 2)
			world_exec(&w, "BEGIN", OK);
		world_exec(&w, "UPDATE t SET n = n + 1", OK);
		if (i % 2)
			world_exec(&w, "COMMIT", OK);
		if (i % 3 == 0)
			PQclear(PQexec(other, "COMMIT"));
		if (at_desk_rollback(&w.desk, tx) != 0)
			fail_msg("round %d: %s", i, w.desk.error);
		assert_int_equal(
			sql_ask(servers.postgresql, "SELECT sum(n) FROM t"),
			30);
	}
	world_close(&w);
	PQfinish(other);
}

static const char *query_text(PGconn *conn, const char *sql)
{
	static char text[100];
	PGresult *r = PQexec(conn, sql);

	assert_int_equal(PQresultStatus(r), PGRES_TUPLES_OK);
	(void)snprintf(text, sizeof text, "%s", PQgetvalue(r, 0, 0));
	PQclear(r);
	return text;
}

/* Whoever gets a session next finds it as it was. */
static void test_nothing_is_left_in_the_sessions(void **state)
{
	PGconn *both[2];

	(void)state;
	for (int i = 0; i < 2; i++) {
		both[i] = native_pg(through);
		PQclear(PQexec(both[i], "BEGIN"));
		assert_string_equal(
			query_text(
				both[i],
				"SELECT count(*) FROM pg_prepared_statements"),
			"0");
		assert_string_equal(query_text(both[i], "SHOW lock_timeout"),
				    "0");
		assert_string_equal(
			query_text(both[i], "SHOW extra_float_digits"), "1");
	}
	for (int i = 0; i < 2; i++)
		PQfinish(both[i]);
}

/* Sessions that begin now have what is set for the role now. */
static void renew_sessions(struct db *db)
{
	sql_do(db, "SELECT pg_terminate_backend(pid, 5000)"
		   " FROM pg_stat_activity WHERE usename = 'treaty'"
		   " AND pid <> pg_backend_pid()");
	(void)usleep(100000); /* for the pooler to see it */
}

/* Settings hold in each transaction of our own connections all the same. */
static void test_own_connections_are_exact_there(void **state)
{
	struct db *db = sql_open(servers.postgresql);

	(void)state;
	sql_do(db, "ALTER ROLE treaty SET default_transaction_read_only = on");
	sql_do(db, "ALTER ROLE treaty SET array_nulls = off");
	renew_sessions(db);
	db_free(db);
	db = sql_open(through);
	for (int i = 0; i < 3; i++) {
		sql_do(db, "DROP TABLE IF EXISTS exact");
		sql_do(db, "CREATE TABLE exact (a text[])");
		sql_do(db, "INSERT INTO exact VALUES ('{NULL}')");
		assert_int_equal(db_begin(db), OK);
		sql_do(db, "INSERT INTO exact VALUES ('{NULL}')");
		assert_int_equal(db_commit(db), OK);
		assert_int_equal(sql_number(db, "SELECT count(*) FROM exact"
						" WHERE a[1] IS NULL"),
				 2);
	}
	db_free(db);
	db = sql_open(servers.postgresql);
	sql_do(db, "ALTER ROLE treaty RESET ALL");
	renew_sessions(db);
	db_free(db);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_rollbacks_are_whole_through_a_pooler),
		cmocka_unit_test(test_nothing_is_left_in_the_sessions),
		cmocka_unit_test(test_own_connections_are_exact_there),
	};

	return cmocka_run_group_tests_name("at_pooler", tests, up, down);
}
