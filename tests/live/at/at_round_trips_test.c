#include "base/os/clock.h"
#include "tests/bench/distance.h"
#include "tests/live/support/at_world.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>

#include <limits.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/* How many round trips the drivers' own calls take in a global transaction. A relay in
 * front of the database counts them. */

enum { PG, MY };

/* A table is compared with the catalog once a second, and the first statements prepare
 * queries. So the least count of several runs is the one that is pinned. */
#define RUNS 6

static struct distance relays[2];
static char relayed_dsns[2][200];

static int start_servers(void **state)
{
	if (servers_start_in(&servers, servers_memory(),
			     SERVERS_POSTGRESQL | SERVERS_MARIADB) != 0)
		return -1;
	for (int i = PG; i <= MY; i++)
		distance_start_for(&relays[i], world_dsn(i), relayed_dsns[i],
				   sizeof relayed_dsns[i]);
	(void)state;
	return 0;
}

static void open_relayed(struct at_world *w, int which)
{
	const struct treaty_at_options options = { .dsn = world_dsn(which),
						   .no_thread = true };

	world_open(w, relayed_dsns[which], &options);
	world_fill(w);
	world_sql(
		w,
		which == PG
			? "DROP TABLE IF EXISTS g;\nCREATE TABLE g (id serial PRIMARY KEY, n int)"
			: "DROP TABLE IF EXISTS g;\nCREATE TABLE g (id int AUTO_INCREMENT PRIMARY KEY, n int)");
}

/* The index into counted.trips. Pipelining takes MariaDB's server and its client library. */
static int trips_column(const struct at_world *w)
{
	if (w->dialect == DIALECT_POSTGRES)
		return 0;
	if (!db_is_mariadb(w->eye))
		return 2;
	return TREATY_LIBMYSQLCLIENT ? 3 : 1;
}

static void run_text(struct at_world *w, const char *sql)
{
	if (w->dialect == DIALECT_POSTGRES)
		PQclear(treaty_PQexec(w->native, sql));
	else if (treaty_mysql_query(w->native, sql) == 0)
		mysql_free_result(treaty_mysql_store_result(w->native));
	if (treaty_at_error(w->at)->code != OK)
		fail_msg("%s: %s", sql, treaty_at_error(w->at)->message);
}

/* A script has a statement on each line; # stands for the number of the run. */
static void run_script(struct at_world *w, const void *script, int run)
{
	char sql[200];
	size_t n = 0;

	for (const char *p = script;; p++) {
		if (*p && *p != '\n') {
			sql[n++] = *p == '#' ? (char)('1' + run) : *p;
			continue;
		}
		sql[n] = '\0';
		run_text(w, sql);
		n = 0;
		if (!*p)
			return;
	}
}

/* On a busy machine a second may pass between any two runs. */
static void postpone_catalog_checks(struct at_world *w)
{
	struct map *tables = &w->at->targets.map;

	w->at->targets.verified_ms = clock_ms();
	for (struct map_node *n = map_next(tables, NULL); n;
	     n = map_next(tables, n)) {
		struct target *t = CONTAINER_OF(n, struct target, node);

		t->seen_ms = clock_ms();
		for (size_t i = 0; i < ARRAY_LEN(t->tallied_ms); i++)
			t->tallied_ms[i] = t->seen_ms;
		if (t->full_check_ms)
			t->full_check_ms = t->seen_ms;
	}
}

/* `outside` runs before each global transaction and is not counted. Each transaction
 * must change something, and its rollback must restore it. */
static unsigned long least_trips(struct at_world *w, const char *outside,
				 void (*work)(struct at_world *w,
					      const void *ctx, int run),
				 const void *ctx)
{
	static const char state[] =
		"SELECT (SELECT sum(n) FROM t) + (SELECT count(*) FROM g)";
	const struct distance *relay = &relays[w->dialect == DIALECT_MYSQL];
	unsigned long least = ULONG_MAX;

	for (int run = 0; run < RUNS; run++) {
		struct treaty_tx *tx;
		unsigned long trips;

		if (outside)
			run_script(w, outside, run);
		tx = at_desk_begin(&w->desk);
		/* The observer's last COM_STMT_CLOSE has no reply, so the relay might count
		 * it late. */
		if (w->dialect == DIALECT_MYSQL)
			assert_int_equal(db_command(w->eye, "DO 0"), OK);
		postpone_catalog_checks(w);
		trips = relay->round_trips;
		work(w, ctx, run);
		trips = relay->round_trips - trips;
		least = trips < least ? trips : least;
		assert_int_not_equal(world_count(w, state), 30);
		assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
		assert_int_equal(world_count(w, state), 30);
	}
	return least;
}

#define BY_KEY "UPDATE t SET n = n + # WHERE id = 1 AND n >= #"

static const struct counted {
	const char *outside, *script;
	/* PostgreSQL, MariaDB, MySQL, MariaDB with libmysqlclient */
	unsigned long trips[4];
} counted[] = {
	{ NULL, BY_KEY, { 2, 3, 6, 6 } },
	{ NULL,
	  "UPDATE t SET n = 0 WHERE id = 2 AND s <> 'x#'",
	  { 2, 3, 6, 6 } },
	{ NULL, "UPDATE t SET n = 0 WHERE id IN (1, 9#)", { 2, 4, 8, 7 } },
	{ NULL, "DELETE FROM t WHERE id = 1 AND n > #", { 2, 3, 6, 6 } },
	{ NULL, "INSERT INTO t VALUES (1#, 5, 'c')", { 2, 4, 6, 5 } },
	{ NULL, "INSERT INTO g (n) VALUES (#)", { 2, 4, 6, 5 } },
	{ NULL, "BEGIN\n" BY_KEY "\nCOMMIT", { 4, 5, 6, 7 } },
	{ NULL,
	  "BEGIN\n" BY_KEY "\nINSERT INTO g (n) VALUES (#)\nCOMMIT",
	  { 6, 8, 9, 10 } },
	{ "SELECT 1 -- ping", BY_KEY, { 2, 3, 6, 6 } },
};

static void test_statements_with_literals(void **state)
{
	(void)state;
	for (int which = PG; which <= MY; which++) {
		struct at_world w;

		open_relayed(&w, which);
		for (size_t i = 0; i < ARRAY_LEN(counted); i++) {
			const struct counted *c = &counted[i];
			unsigned long trips = least_trips(
				&w, c->outside, run_script, c->script);
			int column = trips_column(&w);

			if (trips != c->trips[column])
				fail_msg("%s: %lu round trips, not %lu",
					 c->script, trips, c->trips[column]);
		}
		world_close(&w);
	}
}

/* One more round trip compares the settings. */
static void test_settings_that_stay_keep_the_tables(void **state)
{
	struct at_world w;

	(void)state;
	open_relayed(&w, PG);
	assert_int_equal(least_trips(&w, "SET application_name = 'a#'",
				     run_script, BY_KEY),
			 2);
	assert_int_equal(least_trips(&w, "RESET ALL", run_script, BY_KEY), 3);
	assert_int_equal(
		least_trips(&w, "SET search_path = public", run_script, BY_KEY),
		3);
	/* With another value each time, the table is described anew. */
	assert_true(least_trips(&w, "SET extra_float_digits = -#", run_script,
				BY_KEY) > 6);
	world_close(&w);
	open_relayed(&w, MY);
	assert_int_equal(least_trips(&w, "SET @a = #", run_script, BY_KEY),
			 counted[0].trips[trips_column(&w)]);
	assert_int_equal(
		least_trips(&w, "SET NAMES utf8mb4", run_script, BY_KEY),
		counted[0].trips[trips_column(&w)] + 1);
	world_close(&w);
}

static void run_pg_prepared(struct at_world *w, const void *name, int run)
{
	const char digit[] = { (char)('1' + run), '\0' }, *value = digit;
	PGresult *r = treaty_PQexecPrepared(w->native, name, 1, &value, NULL,
					    NULL, 0);

	assert_int_equal(PQresultStatus(r), PGRES_COMMAND_OK);
	assert_string_equal(PQcmdTuples(r), "1");
	assert_int_equal(PQnfields(r), 0);
	PQclear(r);
}

static void test_prepared_statements_of_postgresql(void **state)
{
	static const char *const texts[] = {
		"UPDATE t SET n = n + $1 WHERE id = 1",
		"INSERT INTO g (n) VALUES ($1)",
	};
	struct at_world w;
	PGresult *r;

	(void)state;
	open_relayed(&w, PG);
	for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
		const char *name = i ? "insert" : "update";

		PQclear(treaty_PQprepare(w.native, name, texts[i], 0, NULL));
		assert_int_equal(least_trips(&w, NULL, run_pg_prepared, name),
				 2);
	}
	/* What runs in their place is prepared, too. */
	r = PQexec(w.native, "SELECT FROM pg_prepared_statements"
			     " WHERE statement LIKE '%RETURNING%'"
			     " AND statement NOT LIKE '%undo_log%'");
	assert_int_equal(PQntuples(r), 2);
	PQclear(r);
	world_close(&w);
}

static void run_my_prepared(struct at_world *w, const void *ctx, int run)
{
	MYSQL_STMT *const *stmt = ctx;
	int more = run + 1;
	MYSQL_BIND bind = { .buffer_type = MYSQL_TYPE_LONG, .buffer = &more };

	(void)w;
	assert_false(treaty_mysql_stmt_bind_param(*stmt, &bind));
	assert_int_equal(treaty_mysql_stmt_execute(*stmt), 0);
	assert_int_equal(mysql_stmt_affected_rows(*stmt), 1);
}

static void test_prepared_statements_of_mariadb(void **state)
{
	static const char sql[] = "UPDATE t SET n = n + ? WHERE id = 1";
	struct at_world w;
	MYSQL_STMT *stmt;

	(void)state;
	open_relayed(&w, MY);
	stmt = mysql_stmt_init(w.native);
	assert_int_equal(treaty_mysql_stmt_prepare(stmt, sql, strlen(sql)), 0);
	assert_int_equal(least_trips(&w, NULL, run_my_prepared, &stmt),
			 counted[0].trips[trips_column(&w)]);
	assert_false(treaty_mysql_stmt_close(stmt));
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_statements_with_literals),
		cmocka_unit_test(test_settings_that_stay_keep_the_tables),
		cmocka_unit_test(test_prepared_statements_of_postgresql),
		cmocka_unit_test(test_prepared_statements_of_mariadb),
	};

	return cmocka_run_group_tests(tests, start_servers, servers_down);
}
