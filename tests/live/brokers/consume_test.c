#include "tests/fakes/asserts.h"
#include "tests/fakes/free_port.h"
#include "tests/live/support/broker_proc.h"
#include "tests/live/support/child.h"
#include "tests/live/support/live.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

#include <hiredis/hiredis.h>
#include <libpq-fe.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <treaty/consume.h>

/*
 * Events from Redis streams, with a real treatyd, redis-server and treaty-relay:
 * whoever dies, each has its effect in the consumer's database once.
 *
 * The program also is the consumer that gets killed; see serve().
 */

#define EVENTS      2000
#define PER_MESSAGE 50

struct world {
	struct treatyd d;
	struct treaty *t;
	struct proc redis, relay;
	int port;
	char dir[160], config[180];
};

static void start_daemon(struct world *w)
{
	assert_true(treatyd_start(&w->d, "--retry-first=20ms",
				  "--retry-max=200ms", NULL));
}

static int up(void **state)
{
	struct world *w = calloc(1, sizeof *w);
	FILE *f;

	assert_non_null(w);
	assert_int_equal(servers_start(&servers, SERVERS_POSTGRESQL), 0);
	live_print(w->dir, sizeof w->dir, "%s", servers.dir);
	live_print(w->config, sizeof w->config, "%s/relay.conf", w->dir);
	w->port = free_port();
	redis_start(&w->redis, w->dir, w->port);
	start_daemon(w);
	w->t = live_open(w->d.agents, "shop", 2);
	f = fopen(w->config, "we");
	assert_non_null(f);
	(void)fprintf(f,
		      "address = %s\n[redis://cache]\naddress = 127.0.0.1:%d\n"
		      "topics = orders payments\n",
		      w->d.agents, w->port);
	assert_int_equal(fclose(f), 0);
	relay_proc_start(&w->relay, w->config);
	*state = w;
	return 0;
}

static int down(void **state)
{
	struct world *w = *state;

	assert_int_equal(proc_stop(&w->relay), 0);
	proc_kill(&w->redis);
	assert_int_equal(treaty_close(w->t), TREATY_OK);
	treatyd_remove(&w->d);
	servers_stop(&servers);
	free(w);
	return 0;
}

/* ---- the consumer that is killed ---- */

static const uint64_t soon[] = { 100, 100, 100 };

static struct treaty_consume_options from(const char *name, const char *stream,
					  int port)
{
	static char url[100];

	live_print(url, sizeof url, "redis://127.0.0.1:%d/%s", port, stream);
	return (struct treaty_consume_options){
		.size = sizeof(struct treaty_consume_options),
		.name = name,
		.from = url,
		.pause_first_ms = 5,
		.pause_max_ms = 20,
		.attempts_max = 3,
		.schedule_ms = soon,
		.n_schedule = ARRAY_LEN(soon),
	};
}

static long number_of(const struct treaty_event *e)
{
	return strtol(treaty_event_payload(e, NULL) + strlen("{\"n\":"), NULL,
		      10);
}

/* Some fail at first, and some so often that Treaty has them for a while. */
static bool is_too_early(const struct treaty_event *e)
{
	long n = number_of(e);

	return (n % 100 == 7 && treaty_event_attempt(e) < 3) ||
	       (n % 250 == 3 && treaty_event_attempt(e) < 5);
}

static bool on_sqlite(sqlite3 *db, const char *sql)
{
	return sqlite3_exec(db, sql, NULL, NULL, NULL) == SQLITE_OK;
}

static enum treaty_msg_answer to_sqlite(void *db, struct treaty_event *e)
{
	enum treaty_barrier_verdict verdict;
	char sql[80];

	live_print(sql, sizeof sql, "INSERT INTO effect VALUES (%ld)",
		   number_of(e));
	if (is_too_early(e))
		return TREATY_MSG_RETRY;
	if (on_sqlite(db, "BEGIN IMMEDIATE") &&
	    treaty_event_barrier_sqlite(e, db, &verdict) == TREATY_OK &&
	    (verdict == TREATY_BARRIER_DUPLICATE || on_sqlite(db, sql)) &&
	    on_sqlite(db, "COMMIT"))
		return TREATY_MSG_DONE;
	(void)on_sqlite(db, "ROLLBACK");
	return TREATY_MSG_RETRY;
}

static bool on_pg(PGconn *conn, const char *sql)
{
	PGresult *r = PQexec(conn, sql);
	bool good = PQresultStatus(r) == PGRES_COMMAND_OK;

	PQclear(r);
	return good;
}

static enum treaty_msg_answer to_pg(void *conn, struct treaty_event *e)
{
	enum treaty_barrier_verdict verdict;
	char sql[80];

	live_print(sql, sizeof sql, "INSERT INTO effect VALUES (%ld)",
		   number_of(e));
	if (is_too_early(e))
		return TREATY_MSG_RETRY;
	if (on_pg(conn, "BEGIN") &&
	    treaty_event_barrier_pg(e, conn, &verdict) == TREATY_OK &&
	    (verdict == TREATY_BARRIER_DUPLICATE || on_pg(conn, sql)) &&
	    on_pg(conn, "COMMIT"))
		return TREATY_MSG_DONE;
	(void)on_pg(conn, "ROLLBACK");
	return TREATY_MSG_RETRY;
}

/* The mode is "DATABASE PORT STREAM". */
static int serve(const char *mode, const char *address)
{
	struct treaty *t = live_open(address, "consumer", 2);
	struct treaty_consume_options o;
	struct treaty_consume *c;
	char database[16], stream[16];
	int port;

	REQUIRE(sscanf(mode, "%15s %d %15s", database, &port, stream) == 3);
	o = from(database, stream, port);
	if (strcmp(database, "sqlite") == 0) {
		sqlite3 *db;

		REQUIRE(sqlite3_open(strchr(servers.sqlite, ':') + 1, &db) ==
			SQLITE_OK);
		REQUIRE(on_sqlite(db, "PRAGMA synchronous = off"));
		(void)sqlite3_busy_timeout(db, PATIENCE_MS);
		REQUIRE(treaty_barrier_create_sqlite(db, NULL) == TREATY_OK);
		o.on_event = to_sqlite;
		o.ctx = db;
	} else {
		o.on_event = to_pg;
		o.ctx = PQconnectdb(servers.postgresql);
		REQUIRE(PQstatus(o.ctx) == CONNECTION_OK);
		REQUIRE(treaty_barrier_create_pg(o.ctx, NULL) == TREATY_OK);
	}
	REQUIRE(treaty_consume_open(t, &o, &c) == TREATY_OK);
	child_tell("x");
	for (;;)
		(void)pause();
}

/* ---- many, while everything dies ---- */

/* Numbers from `first` on, all or none; none means once more. */
static bool send(struct world *w, const char *to, int first)
{
	const struct treaty_msg_options o = { .size = sizeof o,
					      .name = "orders",
					      .timeout_ms = 600000 };
	struct treaty_msg_delivery d = { .size = sizeof d, .to = to };
	struct treaty_msg *m = NULL;
	int rc = treaty_msg_prepare(w->t, &o, &m);
	char payload[32];

	for (int i = 0; i < PER_MESSAGE && rc == TREATY_OK; i++) {
		live_print(payload, sizeof payload, "{\"n\":%d}", first + i);
		d.payload = payload;
		rc = treaty_msg_add(m, &d, NULL);
	}
	if (rc == TREATY_OK)
		do {
			rc = treaty_msg_submit(m);
		} while (rc == TREATY_E_UNKNOWN || rc == TREATY_E_TIMEOUT);
	else if (m)
		(void)treaty_msg_abort(m, "not all of it is there");
	treaty_msg_free(m);
	return rc == TREATY_OK;
}

struct sending {
	struct world *w;
	const char *to;
	int events;
};

static void *send_all(void *ctx)
{
	const struct sending *s = ctx;

	for (int i = 0; i < s->events; i += PER_MESSAGE)
		while (!send(s->w, s->to, i))
			;
	return NULL;
}

static void wait_effects(struct db *db, int64_t n)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;

	while (sql_number(db, "SELECT count(*) FROM effect") < n) {
		assert_true(live_now_ms() < end);
		live_nap(5);
	}
}

/* Each of the numbers is there once. */
static void want_each_once(struct db *db, int events)
{
	wait_effects(db, events);
	assert_int_equal(sql_number(db, "SELECT count(*) FROM effect"), events);
	assert_int_equal(sql_number(db, "SELECT count(DISTINCT n) FROM effect"),
			 events);
}

static void test_each_effect_happens_once_whoever_dies(void **state)
{
	struct world *w = *state;
	const struct sending sending = { w, "redis://cache/orders", EVENTS };
	struct db *db = sql_open_file("bank.db");
	struct child c;
	pthread_t thread;
	char mode[60];

	live_print(servers.sqlite, sizeof servers.sqlite, "sqlite:%s/bank.db",
		   servers.dir);
	live_print(mode, sizeof mode, "sqlite %d orders", w->port);
	sql_do(db, "PRAGMA journal_mode = wal");
	sql_do(db, "CREATE TABLE effect (n INTEGER)");
	c = child_spawn(mode, w->d.agents);
	assert_int_equal(pthread_create(&thread, NULL, send_all,
					(void *)(uintptr_t)&sending),
			 0);
	for (int i = 1; i <= 9; i++) {
		wait_effects(db, (int64_t)i * EVENTS / 10);
		switch (i % 3) {
		case 0:
			treatyd_kill(&w->d);
			start_daemon(w);
			break;
		case 1:
			child_kill(&c);
			c = child_spawn(mode, w->d.agents);
			break;
		default:
			proc_kill(&w->redis);
			live_nap(50); /* what comes now finds nobody */
			redis_start(&w->redis, w->dir, w->port);
			break;
		}
	}
	assert_int_equal(pthread_join(thread, NULL), 0);
	want_each_once(db, EVENTS);
	assert_true(live_quiet(&w->d));
	child_kill(&c);
	want_each_once(db, EVENTS);
	db_free(db);
}

static void test_each_effect_happens_once_in_postgresql(void **state)
{
	struct world *w = *state;
	const struct sending sending = { w, "redis://cache/payments",
					 EVENTS / 10 };
	struct db *db = sql_open(servers.postgresql);
	struct child c;
	char mode[60];

	live_print(mode, sizeof mode, "pg %d payments", w->port);
	sql_do(db, "CREATE TABLE effect (n INTEGER)");
	c = child_spawn(mode, w->d.agents);
	(void)send_all((void *)(uintptr_t)&sending);
	for (int i = 1; i <= 3; i++) {
		wait_effects(db, (int64_t)i * sending.events / 4);
		child_kill(&c);
		c = child_spawn(mode, w->d.agents);
	}
	want_each_once(db, sending.events);
	assert_true(live_quiet(&w->d));
	child_kill(&c);
	want_each_once(db, sending.events);
	db_free(db);
}

/* ---- the example of docs/reference/c.md ---- */

static void test_the_example_counts_each_sum_once(void **state)
{
	struct world *w = *state;
	struct db *db = sql_open_file("points.db");
	char url[80], file[180];
	const char *const argv[] = { EXAMPLE_CONSUME, w->d.agents, url, file,
				     NULL };
	uint64_t end = live_now_ms() + PATIENCE_MS;
	struct proc example;

	live_print(url, sizeof url, "redis://127.0.0.1:%d/sums", w->port);
	live_print(file, sizeof file, "%s/points.db", servers.dir);
	live_print(example.log, sizeof example.log, "%s/example.log",
		   servers.dir);
	sql_do(db, "CREATE TABLE points (sum INTEGER)");
	freeReplyObject(redis_ask(w->port, "XADD sums * payload 40"));
	freeReplyObject(redis_ask(w->port, "XADD sums * payload much"));
	freeReplyObject(redis_ask(w->port, "XADD sums * payload 2"));
	proc_start(&example, argv);
	while (sql_number(db, "SELECT sum(sum) FROM points") != 42) {
		assert_true(live_now_ms() < end);
		live_nap(10);
	}
	assert_true(proc_says(&example, "the payload is no sum (refused"));
	assert_int_equal(proc_stop(&example), 0);
	assert_int_equal(sql_number(db, "SELECT count(*) FROM points"), 2);
	db_free(db);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_effect_happens_once_whoever_dies),
		cmocka_unit_test(test_each_effect_happens_once_in_postgresql),
		cmocka_unit_test(test_the_example_counts_each_sum_once),
	};

	if (child_is(argc, argv))
		return serve(argv[1], argv[2]);
	return cmocka_run_group_tests(tests, up, down);
}
