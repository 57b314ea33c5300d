/* The server of the store is gone for good, and its replica takes over: with all turns,
 * or without the last ones. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "tests/live/support/load.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

static struct load l;
static char replica[160];

/* `store` names both; the one that takes writes is found. */
static void use_both(const char *schema)
{
	char url[256];
	const char *first = strchr(servers.postgresql, '@') + 1;
	const char *second = strchr(replica, '@') + 1;

	live_print(url, sizeof url,
		   "postgresql://treaty@%.*s,%.*s/postgres?schema=%s",
		   (int)strcspn(first, "/"), first, (int)strcspn(second, "/"),
		   second, schema);
	assert_int_equal(setenv("TREATY_STORE", url, 1), 0);
	assert_int_equal(setenv("TREATY_COORDINATOR", "tc:1", 1), 0);
}

static int set_up(void **state)
{
	(void)state;
	if (servers_start_in(&servers, servers_memory(), SERVERS_POSTGRESQL) ||
	    servers_replica(&servers, replica, sizeof replica))
		return -1;
	l = (struct load){ 0 };
	load_init(&l);
	return 0;
}

static int tear_down(void **state)
{
	load_fini(&l);
	return servers_down(state);
}

static void on_primary(const char *sql)
{
	struct db *db = sql_open(servers.postgresql);

	sql_do(db, sql);
	sql_do(db, "SELECT pg_reload_conf()");
	db_free(db);
}

static void await(const char *dsn, const char *sql)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;

	while (sql_ask(dsn, sql) != 1) {
		assert_true(live_now_ms() < end);
		live_nap(20);
	}
}

static void run_for(uint64_t ms)
{
	load_run(&l, live_now_ms() + ms);
}

static void test_a_synchronous_replica_has_everything(void **state)
{
	(void)state;
	on_primary("ALTER SYSTEM SET synchronous_standby_names = '*'");
	await(servers.postgresql, "SELECT count(*) FROM pg_stat_replication "
				  "WHERE sync_state = 'sync'");
	use_both("whole");
	assert_true(treatyd_start(&l.d, "--store-timeout=3s", NULL));
	load_connect(&l);
	run_for(300);
	assert_int_equal(servers_kill(&servers, "postgresql"), 0);
	assert_int_equal(servers_promote(&servers), 0);
	while (l.acked <= 120)
		run_for(100);
	treatyd_kill(&l.d);
	load_give_up(&l);
	load_judge(&l);
}

/* treatyd notices it at once, and does not start with it either. */
static void test_a_replica_without_the_last_turns_is_refused(void **state)
{
	struct db *db = sql_open(replica);
	struct treatyd other = { 0 };

	(void)state;
	use_both("part");
	assert_true(treatyd_start(&l.d, "--store-timeout=3s", NULL));
	assert_true(treatyd_says(&l.d, "replication is asynchronous"));
	load_connect(&l);
	run_for(100);
	sql_do(db, "ALTER SYSTEM SET primary_conninfo = ''");
	sql_do(db, "SELECT pg_reload_conf()");
	await(servers.postgresql,
	      "SELECT (count(*) = 0)::int FROM pg_stat_replication");
	run_for(200);
	assert_int_equal(servers_kill(&servers, "postgresql"), 0);
	assert_int_equal(servers_promote(&servers), 0);
	load_run_out(&l);
	assert_int_equal(treatyd_wait(&l.d), 1);
	assert_true(treatyd_said(&l.d, "batches are missing"));
	assert_false(treatyd_start(&l.d, NULL));
	assert_int_equal(treatyd_wait(&l.d), 1);
	/* Nor does a node that never saw them. */
	(void)treatyd_start(&other, "--node=other", NULL); /* it stands by */
	assert_int_equal(treatyd_wait(&other), 1);
	assert_true(treatyd_said(&other, "batches are missing"));
	assert_false(treatyd_said(&other, "this node saw"));
	treatyd_remove(&other);
	db_free(db);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_a_synchronous_replica_has_everything),
		T(test_a_replica_without_the_last_turns_is_refused),
	};

	return cmocka_run_group_tests_name("store_pg_replica", tests, NULL,
					   NULL);
}
