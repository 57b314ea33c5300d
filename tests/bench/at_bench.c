#include "tests/bench/distance.h"
#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <cmocka.h>

/*
 * What AT costs: the time of a one-row statement by key with Treaty, divided by
 * the time without, and the round trips to the database that each takes. The
 * coordinator is in the process, so its own round trip is not in the figures;
 * phase two is not either.
 */

#define DELAY_US 500 /* of each round trip, as to another machine */

/* Starts the relay, and writes the DSN that goes through it. */
static void move_away(struct distance *far, const char *dsn, char *out,
		      size_t room)
{
	const char *host = strstr(dsn, "127.0.0.1:"), *port;
	char *end;

	REQUIRE(host);
	port = host + strlen("127.0.0.1:");
	far->target_port = (int)strtol(port, &end, 10);
	far->delay_us = DELAY_US;
	distance_start(far);
	snprintf(out, room, "%.*s%d%s", (int)(port - dsn), dsn, far->port, end);
}

/* ---- measuring ---- */

static double now_us(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return (double)t.tv_sec * 1e6 + (double)t.tv_nsec / 1e3;
}

struct work_kind {
	const char *name;
	const char *sql[2]; /* with $1 and with ? */
	bool by_key;
};

static const struct work_kind kinds[] = {
	{ "UPDATE by key",
	  { "UPDATE bench SET n = n + 1 WHERE id = $1",
	    "UPDATE bench SET n = n + 1 WHERE id = ?" },
	  true },
	{ "INSERT with key",
	  { "INSERT INTO bench VALUES ($1, 1, 'new')",
	    "INSERT INTO bench VALUES (?, 1, 'new')" },
	  false },
	{ "DELETE by key",
	  { "DELETE FROM bench WHERE id = $1",
	    "DELETE FROM bench WHERE id = ?" },
	  false },
};

static int64_t next_id = 1000;

/* One statement, with Treaty in a global transaction of its own. */
static double run_one(struct at_world *w, const struct work_kind *k, int64_t id,
		      bool protected)
{
	const char *sql = k->sql[w->dialect != DIALECT_POSTGRES];
	struct treaty_value v = treaty_int(k->by_key ? id % 100 : id);
	struct treaty_tx *tx = protected ? at_desk_begin(&w->desk) : NULL;
	double start = now_us(), spent;
	int rc = treaty_at_exec(w->at, sql, &v, 1, NULL);

	spent = now_us() - start;
	if (rc != OK) {
		fprintf(stderr, "%s\n", treaty_last_error());
		exit(1);
	}
	if (tx)
		(void)at_desk_commit(&w->desk, tx);
	return spent;
}

static int compare(const void *a, const void *b)
{
	double x = *(const double *)a, y = *(const double *)b;

	return (x > y) - (x < y);
}

static double median(double *v, size_t n)
{
	qsort(v, n, sizeof *v, compare);
	return v[n / 2];
}

/* Some seconds' worth: the machine's speed changes within one. */
#define TIMES_MAX 5000
#define TIMES_FAR 500

/* Both in turns, so that whatever else the machine does meets both, and the
 * median of each. */
static void measure(struct at_world *w, const char *name,
		    const struct work_kind *k, const struct distance *far,
		    int n)
{
	static double spent[2][TIMES_MAX];
	unsigned long turns[2] = { 0 };
	int64_t first = next_id;
	double plain, protected;

	/* DELETE takes what INSERT has left. */
	if (strncmp(k->name, "DELETE", 6) == 0)
		first -= 3 * TIMES_MAX;
	else
		next_id += 3 * TIMES_MAX;
	for (int i = 0; i < 20; i++)
		(void)run_one(w, k, first++, i % 2);
	for (int i = 0; i < 2 * n; i++) {
		unsigned long before = far ? far->round_trips : 0;

		spent[i % 2][i / 2] = run_one(w, k, first++, i % 2);
		turns[i % 2] += far ? far->round_trips - before : 0;
	}
	plain = median(spent[0], (size_t)n);
	protected = median(spent[1], (size_t)n);
	printf("| %s | %s | %.0f | %.0f | %.2f |", name, k->name, plain,
	       protected, protected / plain);
	if (far)
		printf(" %.2f | %.2f |\n", (double)turns[0] / n,
		       (double)turns[1] / n);
	else
		printf(" - | - |\n");
	fflush(stdout);
}

static void bench(const char *name, const char *dsn, const char *own,
		  struct distance *far)
{
	/* Undo rows are deleted between the measured statements: a thread that
	 * does it meanwhile would be measured as well. */
	struct treaty_at_options options = { .no_thread = true, .dsn = own };
	int n = far ? TIMES_FAR : TIMES_MAX;
	struct at_world w;

	world_open(&w, dsn, &options);
	if (w.dialect == DIALECT_SQLITE)
		world_sql(&w, "PRAGMA journal_mode = WAL");
	else
		world_sql(&w, "DROP TABLE IF EXISTS bench");
	world_sql(&w, "CREATE TABLE bench (id int NOT NULL PRIMARY KEY, n int, "
		      "s varchar(200))");
	for (int i = 0; i < 100; i++) {
		char sql[100];

		snprintf(sql, sizeof sql,
			 "INSERT INTO bench VALUES (%d, 0, 'some text')", i);
		world_sql(&w, sql);
	}
	for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
		measure(&w, name, &kinds[i], far, n);
	if (treaty_at_one_trip(w.at, true) == OK) {
		struct work_kind update = kinds[0];

		update.name = "UPDATE by key, one trip";
		measure(&w, name, &update, far, n);
	}
	world_close(&w);
}

int main(void)
{
	char pg[300], my[300];
	struct distance pg_far = { 0 }, my_far = { 0 };

	if (servers_up(NULL))
		return 1;
	printf("| database | statement | plain us | Treaty us | ratio | "
	       "round trips plain | round trips Treaty |\n"
	       "|---|---|---:|---:|---:|---:|---:|\n");
	bench("PostgreSQL", servers.postgresql, NULL, NULL);
	bench("MariaDB", servers.mariadb, NULL, NULL);
	bench("SQLite", world_dsn(2), NULL, NULL);
	move_away(&pg_far, servers.postgresql, pg, sizeof pg);
	move_away(&my_far, servers.mariadb, my, sizeof my);
	bench("PostgreSQL, 0.5 ms away", pg, servers.postgresql, &pg_far);
	bench("MariaDB, 0.5 ms away", my, servers.mariadb, &my_far);
	return servers_down(NULL);
}
