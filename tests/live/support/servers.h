#ifndef TESTS_LIVE_SUPPORT_SERVERS_H
#define TESTS_LIVE_SUPPORT_SERVERS_H

/*
 * Real database servers for a test program: thrown away afterwards, also when
 * the program dies. Start them once, in a group setup.
 *
 * A server that is missing or does not start fails the test.
 */

#include <stdbool.h>
#include <stddef.h>

struct servers {
	char dir[128];        /* also room for SQLite files */
	char postgresql[160]; /* DSN; "" if not asked for */
	char mariadb[160];
	char mysql[160];
	char sqlite[160]; /* the same for a file in .dir, if you make it */
	int which;        /* what was asked for */
	int supervisor;   /* pid of scripts/servers run */
};

enum {
	SERVERS_POSTGRESQL = 1,
	SERVERS_MARIADB = 2,
	/* These two need `scripts/setup mysql postgresql18`, so a test that asks
	 * for one belongs in TREATY_SLOW. */
	SERVERS_MYSQL = 4,
	SERVERS_POSTGRESQL_18 = 8, /* in .postgresql, instead of the default */
};

/* Start what is asked for (0: only the folder). 0, or -1 with a word on
 * stderr. */
int servers_start(struct servers *s, int which);
/* The same with .dir in another folder than /tmp, e.g. one in memory. */
int servers_start_in(struct servers *s, const char *folder, int which);
/* Such a folder in memory if there is room, else /tmp: for tests that end no
 * server. What reaches the disk costs them ten times as much. */
const char *servers_memory(void);
void servers_stop(struct servers *s);

/* kill -9 of one server ("postgresql", "mariadb", "mysql"), and start it again with its
 * data on its port. 0 or -1. */
int servers_kill(struct servers *s, const char *name);
int servers_again(struct servers *s, const char *name);

/* A hot standby of the PostgreSQL, for as long as that lives, and its DSN; and make
 * it a primary. 0 or -1. */
int servers_replica(struct servers *s, char *dsn, size_t size);
int servers_promote(struct servers *s);

/* Creates the postgres_fdw server `loopback`, which leads back to the current database. */
#define SERVERS_LOOPBACK_SQL                                                         \
	"CREATE EXTENSION IF NOT EXISTS postgres_fdw; DO $$ BEGIN EXECUTE format("   \
	"'CREATE SERVER IF NOT EXISTS loopback FOREIGN DATA WRAPPER postgres_fdw "   \
	"OPTIONS (host %L, port %L, dbname %L)', "                                   \
	"host(inet_server_addr()), inet_server_port(), current_database()); END $$;" \
	"CREATE USER MAPPING IF NOT EXISTS FOR PUBLIC SERVER loopback "              \
	"OPTIONS (user 'treaty', password_required 'false');"

/*
 * What most programs want, one set for all of their tests:
 *
 *   return cmocka_run_group_tests(tests, servers_up, servers_down);
 */
extern struct servers servers;
int servers_up(void **state); /* PostgreSQL and MariaDB */
int servers_down(void **state);

#endif
