/*
 * transfer_load WAY COORDINATOR POSTGRESQL_DSN MARIADB_PORT|PAYER_DSN THREADS
 *               ACCOUNTS_FROM ACCOUNTS_TO text|prepared autocommit|explicit
 *
 * A payer in PostgreSQL suits the ways plain, coordinator, at and declines, with
 * text. The way 2pc needs one.
 * Each line of input is a number of milliseconds to run for. The answer is a line
 * of JSON: the transfers, the sums of their accounts' numbers, and the latency.
 */

#include "tests/bench/transfer/load.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define THREADS_MAX   64
#define LATENCIES_MAX 1000000

struct load_settings load;
struct treaty *load_agent;

struct load_thread {
	pthread_t thread;
	struct load_client client;
	unsigned seed;
};

static long accounts_from, accounts_to;
static int64_t end_us;
static _Atomic uint64_t committed, conflicts, sum_from, sum_to;
static uint32_t latencies_us[LATENCIES_MAX];

void load_fail(const char *what, const char *why)
{
	(void)fprintf(stderr, "transfer_load: %s: %s\n", what, why);
	_Exit(1);
}

static PGconn *connect_pg(const char *dsn)
{
	PGconn *pg = PQconnectdb(dsn);

	if (PQstatus(pg) != CONNECTION_OK)
		load_fail("PostgreSQL", PQerrorMessage(pg));
	return pg;
}

void load_connect(struct load_client *c)
{
	c->pg = connect_pg(load.postgresql);
	if (load.payer) {
		c->payer = connect_pg(load.payer);
		return;
	}
	c->my = mysql_init(NULL);
	if (!c->my ||
	    !mysql_real_connect(c->my, "127.0.0.1", "treaty", "treaty", "test",
				load.mariadb_port, NULL, 0))
		load_fail("MariaDB", mysql_error(c->my));
}

static int64_t now_us(void)
{
	struct timespec t;

	(void)clock_gettime(CLOCK_MONOTONIC, &t);
	return (int64_t)t.tv_sec * 1000000 + t.tv_nsec / 1000;
}

static bool transfer_once(struct load_client *c, int32_t from, int32_t to)
{
	bool done;

	if (!load.way->global) {
		if (!load.way->transfer(c, from, to))
			load_fail(load.way->name, "a lock conflict");
		return true;
	}
	if (treaty_begin(load_agent, "transfer", 60000, &c->tx))
		load_fail("begin", treaty_last_error());
	done = load.way->transfer(c, from, to);
	if (done ? treaty_commit(c->tx) : treaty_rollback(c->tx, "conflict"))
		load_fail(done ? "commit" : "rollback", treaty_last_error());
	treaty_release(c->tx);
	return done;
}

static void *run_transfers(void *arg)
{
	struct load_thread *t = arg;

	for (int64_t began = now_us(); began < end_us; began = now_us()) {
		int32_t from = (int32_t)(1 + rand_r(&t->seed) % accounts_from);
		int32_t to = (int32_t)(1 + rand_r(&t->seed) % accounts_to);

		while (!transfer_once(&t->client, from, to))
			conflicts++;
		sum_from += (uint64_t)from;
		sum_to += (uint64_t)to;
		latencies_us[committed++ % LATENCIES_MAX] =
			(uint32_t)(now_us() - began);
	}
	return NULL;
}

static int compare_latencies(const void *a, const void *b)
{
	uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

	return (x > y) - (x < y);
}

static void run_for(struct load_thread *threads, long n, long ms)
{
	int64_t began = now_us(), spent;
	size_t timed;

	committed = conflicts = sum_from = sum_to = 0;
	end_us = began + ms * 1000;
	for (long i = 0; i < n; i++)
		if (pthread_create(&threads[i].thread, NULL, run_transfers,
				   &threads[i]))
			load_fail("starting", "no thread");
	for (long i = 0; i < n; i++)
		(void)pthread_join(threads[i].thread, NULL);
	spent = now_us() - began;
	timed = committed < LATENCIES_MAX ? committed : LATENCIES_MAX;
	qsort(latencies_us, timed, sizeof *latencies_us, compare_latencies);
	printf("{\"transfers\": %" PRIu64 ", \"conflicts\": %" PRIu64
	       ", \"sum_from\": %" PRIu64 ", \"sum_to\": %" PRIu64
	       ", \"us\": %" PRId64 ", \"p50_us\": %u, \"p99_us\": %u}\n",
	       committed, conflicts, sum_from, sum_to, spent,
	       latencies_us[timed / 2], latencies_us[timed * 99 / 100]);
	(void)fflush(stdout);
}

static void open_agent(long threads)
{
	struct treaty_options o;

	treaty_options_init(&o, sizeof o);
	o.address = load.coordinator;
	o.application = "transfer";
	/* Phase two of XA and TCC is database work, and part of the transfer. */
	if (!strcmp(load.way->name, "xa") || !strcmp(load.way->name, "tcc")) {
		o.threads = (uint32_t)threads + 1;
		o.commit_wait_ms = 10000;
	}
	if (treaty_open(&load_agent, &o))
		load_fail("opening", treaty_last_error());
}

int main(int argc, char **argv)
{
	static struct load_thread threads[THREADS_MAX];
	long n = argc == 10 ? strtol(argv[5], NULL, 10) : 0;
	char line[32];

	if (n < 1 || n >= THREADS_MAX ||
	    !(load.way = transfer_way_find(argv[1])))
		load_fail("usage", "see the head of load.c");
	load.coordinator = argv[2];
	load.postgresql = argv[3];
	load.mariadb_port = (unsigned)strtoul(argv[4], NULL, 10);
	load.payer = load.mariadb_port ? NULL : argv[4];
	accounts_from = strtol(argv[6], NULL, 10);
	accounts_to = strtol(argv[7], NULL, 10);
	load.prepared = strcmp(argv[8], "prepared") == 0;
	load.explicit_tx = strcmp(argv[9], "explicit") == 0;
	if (load.way->global)
		open_agent(n);
	if (load.way->start)
		load.way->start();
	for (long i = 0; i < n; i++) {
		threads[i].client.number = (unsigned)i;
		threads[i].seed = (unsigned)(now_us() + i);
		load_connect(&threads[i].client);
		load.way->open(&threads[i].client);
	}
	while (fgets(line, sizeof line, stdin))
		run_for(threads, n, strtol(line, NULL, 10));
	for (long i = 0; i < n && load.way->close; i++)
		load.way->close(&threads[i].client);
	if (load_agent)
		treaty_close(load_agent);
	return 0;
}
