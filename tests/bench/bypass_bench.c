/*
 * What the check for writes that bypass libtreaty costs a read that it lets pass.
 *
 * Each way runs the same read in a global transaction, where it is checked, and in
 * treaty_outside(), where it is not. They alternate in short rounds, and the figures are the
 * medians of the rounds' ratios.
 */

#include "tests/live/support/live.h"
#include "tests/live/support/native.h"
#include "tests/live/support/servers.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define READ   "SELECT 1 + 1 AS balance"
#define ROUNDS 101
#define READS  200

static MYSQL *wrapped, *unwrapped;
static PGconn *pg;

static void read_natively(void)
{
	REQUIRE(mysql_query(wrapped, READ) == 0);
	mysql_free_result(mysql_store_result(wrapped));
}

static void read_unwrapped(void)
{
	REQUIRE(treaty_mysql_query(unwrapped, READ) == 0);
	mysql_free_result(treaty_mysql_store_result(unwrapped));
}

static void read_prepared(void)
{
	PGresult *r = treaty_PQexecPrepared(pg, "read", 0, NULL, NULL, NULL, 0);

	REQUIRE(PQresultStatus(r) == PGRES_TUPLES_OK);
	PQclear(r);
}

/* The client's CPU time for one read, in microseconds. */
static double time_reads(void (*read)(void))
{
	struct timespec from, to;

	(void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &from);
	for (int i = 0; i < READS; i++)
		read();
	(void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &to);
	return ((double)(to.tv_sec - from.tv_sec) * 1e6 +
		(double)(to.tv_nsec - from.tv_nsec) / 1e3) /
	       READS;
}

static int compare(const void *a, const void *b)
{
	return (*(const double *)a > *(const double *)b) -
	       (*(const double *)a < *(const double *)b);
}

static void measure(struct treaty *t, const char *way, void (*read)(void))
{
	double unchecked[ROUNDS], ratios[ROUNDS];
	struct treaty_tx *tx, *outside;

	REQUIRE(treaty_begin(t, "read", 600000, &tx) == TREATY_OK);
	for (int i = 0; i < ROUNDS; i++) {
		REQUIRE(treaty_outside(t, &outside) == TREATY_OK);
		unchecked[i] = time_reads(read);
		(void)treaty_release(outside);
		ratios[i] = time_reads(read) / unchecked[i];
	}
	(void)treaty_release(tx);
	qsort(unchecked, ROUNDS, sizeof *unchecked, compare);
	qsort(ratios, ROUNDS, sizeof *ratios, compare);
	printf("%-50s %5.1f us unchecked, %.3f times that if checked\n", way,
	       unchecked[ROUNDS / 2], ratios[ROUNDS / 2]);
}

int main(void)
{
	struct treatyd daemon;
	struct treaty_options o;
	struct treaty_at *at;
	struct treaty *t;

	REQUIRE(servers_up(NULL) == 0 && treatyd_start(&daemon, NULL));
	treaty_options_init(&o, sizeof o);
	o.address = daemon.agents;
	o.application = "bench";
	REQUIRE(treaty_open(&t, &o) == TREATY_OK);
	wrapped = native_my(servers.mariadb);
	unwrapped = native_my(servers.mariadb);
	pg = native_pg(servers.postgresql);
	REQUIRE(treaty_at_wrap_mysql(t, wrapped, NULL, &at) == TREATY_OK);
	PQclear(treaty_PQprepare(pg, "read", READ, 0, NULL));
	measure(t, "MySQL, native call, wrapped", read_natively);
	measure(t, "MySQL, prefixed call, unwrapped", read_unwrapped);
	measure(t, "PostgreSQL, prefixed and prepared, unwrapped",
		read_prepared);
	treaty_mysql_close(wrapped);
	treaty_mysql_close(unwrapped);
	PQfinish(pg);
	(void)treaty_close(t);
	treatyd_remove(&daemon);
	return servers_down(NULL);
}
