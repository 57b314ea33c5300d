/* The store on PostgreSQL: the contracts, and what is PostgreSQL's own. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <poll.h>

#include "tc/store/remote/remote_kind.h"
#include "tc/store/remote/remote_sql.h"
#include "tests/live/support/remote_contract.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

/* A schema of its own. */
void make_place(char *url, size_t size, int n)
{
	live_print(url, size, "%s?schema=t%d", servers.postgresql, n);
}

/* A leader that was stopped with half a turn on the way holds the row. It may be the
 * first turn of its session, which nobody can read of yet. */
static void test_a_half_sent_turn_keeps_nobody_out(void **state)
{
	struct fixture *f = *state;
	struct store_group *g = open_group(f);
	struct db *half = sql_open(servers.postgresql);
	struct group_view view;
	uint64_t epoch;
	char sql[160];

	assert_int_equal(reopen(&f->life), OK);
	store_close(f->life.s);
	f->life.s = NULL;
	assert_int_equal(store_group_query(g, &view), OK);
	sql_do(half, "BEGIN");
	live_print(sql, sizeof sql,
		   "UPDATE %s.treaty_group SET leader_pid = pg_backend_pid()",
		   strchr(f->url, '=') + 1);
	sql_do(half, sql);
	assert_int_equal(
		store_group_take(g, view.epoch, view.batch, BYTES("b"), &epoch),
		OK);
	store_group_close(g);
	db_free(half);
}

/* ---- what a server and its network do ---- */

/* As a server does it that is restarted, or ends sessions without work. */
void end_sessions(void)
{
	(void)sql_ask(servers.postgresql,
		      "SELECT count(pg_terminate_backend(pid)) FROM "
		      "pg_stat_activity WHERE application_name = 'treatyd'");
}

void let_a_week_pass(const char *url)
{
	char sql[160];

	live_print(sql, sizeof sql,
		   "UPDATE %s.treaty_node SET told = told - interval '7 days'",
		   strchr(url, '=') + 1);
	(void)sql_ask(servers.postgresql, sql);
}

static bool is_readable(const struct store *s)
{
	struct pollfd fd = { store_fd(s), POLLIN, 0 };

	return poll(&fd, 1, 0) > 0;
}

/* Who has waited for a replica, and was given up, holds the row. Those who come behind
 * must not use up the server's connections. */
static void test_few_sessions_wait_for_a_lost_replica(void **state)
{
	struct fixture *f = *state;
	struct db *db = sql_open(servers.postgresql);

	f->options.place.timeout_ms = 200;
	assert_int_equal(reopen(&f->life), OK);
	sql_do(db, "ALTER SYSTEM SET synchronous_standby_names = 'nobody'");
	sql_do(db, "SELECT pg_reload_conf()");
	assert_int_equal(store_begin(f->life.s, NULL, 0, f->life.epoch), OK);
	live_nap(2000);
	assert_in_range(sql_number(db, "SELECT count(*) FROM pg_stat_activity "
				       "WHERE application_name = 'treatyd' "
				       "AND state = 'active'"),
			0, 2);
	sql_do(db, "ALTER SYSTEM RESET synchronous_standby_names");
	sql_do(db, "SELECT pg_reload_conf()");
	db_free(db);
	while (!is_readable(f->life.s))
		live_nap(10);
	assert_int_equal(store_end(f->life.s), OK);
}

#define MOVES "UPDATE treaty_moved SET turn"
#define WAITS "UPDATE treaty_moved SET pid"
#define OTHERS                                                                 \
	"SELECT count(*) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND "

/* Moving them takes longer than the time-out, and whoever tries again waits for the end
 * before anything else is sent. */
static void test_turns_are_not_sent_beside_themselves(void **state)
{
	struct fixture *f = *state;
	struct effect fx = put(ROW_GTX, 1, 0, "x");
	struct db *db = sql_open(servers.postgresql);
	uint64_t end = live_now_ms() + PATIENCE_MS;
	char sql[200];

	f->options.place.timeout_ms = 1000;
	assert_int_equal(reopen(&f->life), OK);
	sql_do(db, "CREATE TABLE public.slow AS SELECT 1");
	sql_do(db,
	       "CREATE FUNCTION public.wait() RETURNS trigger LANGUAGE plpgsql "
	       "AS $$ BEGIN WHILE EXISTS(SELECT 1 FROM public.slow) LOOP "
	       "PERFORM pg_sleep(0.01); END LOOP; RETURN NULL; END $$");
	live_print(sql, sizeof sql,
		   "CREATE TRIGGER wait AFTER INSERT ON %s.treaty_row "
		   "EXECUTE FUNCTION public.wait()",
		   strchr(f->url, '=') + 1);
	sql_do(db, sql);
	assert_int_equal(store_apply(f->life.s, &fx, 1, f->life.epoch, true),
			 OK);
	while (sql_number(db, OTHERS "wait_event = 'PgSleep'") == 0)
		(void)store_idle(f->life.s, 1);
	while (sql_number(db, OTHERS "query LIKE '%" WAITS "%'") == 0) {
		assert_int_equal(
			sql_number(db, OTHERS "query LIKE '%" MOVES "%'"), 0);
		assert_true(live_now_ms() < end);
		live_nap(5);
	}
	sql_do(db, "DELETE FROM public.slow");
	settle(f->life.s);
	live_print(sql, sizeof sql, "SELECT count(*) FROM %s.treaty_row",
		   strchr(f->url, '=') + 1);
	assert_int_equal(sql_number(db, sql), 1);
	db_free(db);
}

/* Much of it through a slow network. */
static void test_an_answer_may_take_long_while_it_comes(void **state)
{
	struct fixture *f = *state;
	struct store_place place = { .url = f->url, .timeout_ms = 1000 };
	struct remote_statement s = { .sql = "SELECT repeat('x', 100000), "
					     "pg_sleep(0.2) "
					     "FROM generate_series(1, 10)" };
	struct remote_place p;
	struct remote_link l;

	assert_int_equal(remote_place_init(&p, &mem_heap, &place, &f->error),
			 OK);
	remote_link_init(&l, &p, -1);
	if (remote_link_run(&l, "reading", &s, 1) != OK)
		fail_msg("%s", remote_link_error(&l));
	assert_int_equal(s.result.n, 10);
	remote_statements_clear(&s, 1);
	remote_link_fini(&l);
	remote_place_fini(&p);
}

/* A primary was lost with our epoch, and on its replica somebody else took the one with
 * the same number. */
static void test_an_epoch_of_the_same_number_is_not_ours(void **state)
{
	struct fixture *f = *state;
	struct store_group *g;
	char path[300], sql[160];

	live_print(path, sizeof path, "%s/seen", servers.dir);
	f->options.place.seen = open_file(f, path);
	g = open_group(f);
	assert_int_equal(
		store_group_take(g, 0, 0, BYTES("a"), &f->options.epoch), OK);
	live_print(sql, sizeof sql, "UPDATE %s.treaty_group SET mark = 1",
		   strchr(f->url, '=') + 1);
	(void)sql_ask(servers.postgresql, sql);
	assert_int_equal(reopen(&f->life), E_STATE);
	store_group_close(g);
	store_close(f->life.s);
	f->life.s = NULL;
	high_water_close(f->options.place.seen);
	(void)unlink(path);
}

/* ---- a load ---- */

/* Each portion of a million rows would read and sort all that is behind it. */
static void test_a_portion_is_read_by_its_key(void **state)
{
	struct fixture *f = *state;
	struct db *db = sql_open(servers.postgresql);
	char sql[512];

	assert_int_equal(reopen(&f->life), OK);
	live_print(sql, sizeof sql, "SET search_path = %s",
		   strchr(f->url, '=') + 1);
	sql_do(db, sql);
	live_print(sql, sizeof sql, "PREPARE portion AS %s", pg_kind.sql->rows);
	sql_do(db, sql);
	sql_do(db, "CREATE FUNCTION pg_temp.sorts() RETURNS int8 AS $$ "
		   "DECLARE line text; n int8 := 0; BEGIN "
		   "FOR line IN EXECUTE 'EXPLAIN EXECUTE portion(2, 0, 5000)' "
		   "LOOP n := n + (line LIKE '%Sort%')::int; END LOOP; "
		   "RETURN n; END $$ LANGUAGE plpgsql");
	sql_do(db, "BEGIN");
	sql_do(db, pg_kind.sql->by_key);
	assert_int_equal(sql_number(db, "SELECT pg_temp.sorts()"), 0);
	db_free(db);
}

static void test_bad_urls_are_refused_and_no_password_is_told(void **state)
{
	struct fixture *f = *state;

	assert_refused(f, "mongodb://h/d", "must be sqlite");
	assert_refused(f, "postgresql://u:hunter2@h/d", "store_password_file");
	assert_refused(f, "postgresql://u:hunter2%zz@h/d", "%XX");
	assert_refused(f, "postgresql://u:hunter2/x@h/d", "%XX");
	assert_refused(f, "postgresql://u@h/d?colour=hunter2", "does not know");
	assert_refused(f, "postgresql://u@h", "name the database");
	assert_refused(f, "postgresql://u@h/d?schema=a-b", "lower-case");
}

/* Who and where, and what to do. */
static void test_an_unknown_database_is_named(void **state)
{
	struct fixture *f = *state;
	char url[256];

	live_print(url, sizeof url, "%.*s/nowhere",
		   (int)(strrchr(servers.postgresql, '/') - servers.postgresql),
		   servers.postgresql);
	f->options.place.url = url;
	assert_int_equal(reopen(&f->life), E_IO);
	assert_non_null(strstr(store_error(f->life.s),
			       "database nowhere on 127.0.0.1: connecting: "));
	assert_non_null(strstr(store_error(f->life.s), "does not exist"));
}

static int start(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(), SERVERS_POSTGRESQL);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		STORE_CONTRACT(T),
		REMOTE_CONTRACT(T),
		T(test_a_half_sent_turn_keeps_nobody_out),
		T(test_few_sessions_wait_for_a_lost_replica),
		T(test_turns_are_not_sent_beside_themselves),
		T(test_an_answer_may_take_long_while_it_comes),
		T(test_an_epoch_of_the_same_number_is_not_ours),
		T(test_a_portion_is_read_by_its_key),
		T(test_bad_urls_are_refused_and_no_password_is_told),
		T(test_an_unknown_database_is_named),
	};

	return cmocka_run_group_tests_name("store_pg", tests, start,
					   servers_down);
}
