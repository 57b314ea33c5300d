/* treatyd with its store on MariaDB: the server killed, the network cut in the middle of
 * a commit. Nothing acknowledged may be lost. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "tests/live/support/load.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"
#include "tests/live/support/wire.h"

static struct load l;
static char database[16];

static const char *server_address(void)
{
	static char address[64];
	const char *at = strchr(servers.mariadb, '@') + 1;

	live_print(address, sizeof address, "%.*s", (int)strcspn(at, "/"), at);
	return address;
}

/* What `store` says comes from the environment. */
static void use_store(const char *address)
{
	char text[256];

	live_print(text, sizeof text, "mysql://treaty@%s/%s", address,
		   database);
	assert_int_equal(setenv("TREATY_STORE", text, 1), 0);
	live_print(text, sizeof text, "%s/password", servers.dir);
	assert_int_equal(setenv("TREATY_STORE_PASSWORD_FILE", text, 1), 0);
	assert_int_equal(setenv("TREATY_COORDINATOR", "tc:1", 1), 0);
}

static int set_up(void **state)
{
	char sql[80];
	static int n;

	(void)state;
	live_print(database, sizeof database, "crash%d", ++n);
	live_print(sql, sizeof sql, "CREATE DATABASE %s", database);
	(void)sql_ask(servers.mariadb, sql);
	use_store(server_address());
	l = (struct load){ 0 };
	load_init(&l);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	load_fini(&l);
	return 0;
}

static void begin(void)
{
	assert_true(treatyd_start(&l.d, "--command-timeout=200ms",
				  "--retry-first=20ms", "--retry-max=100ms",
				  "--transactions-max=1000000", NULL));
	load_connect(&l);
}

static void run_for(uint64_t ms)
{
	load_run(&l, live_now_ms() + ms);
}

/* However slow the machine is, there has to be something to judge. */
static void kill_and_judge(void)
{
	while (l.acked <= 120)
		run_for(100);
	treatyd_kill(&l.d);
	load_give_up(&l);
	load_judge(&l);
}

/* The agent stays connected, and is answered when the server is back. */
static void test_a_killed_server_is_waited_for(void **state)
{
	(void)state;
	(void)sql_ask(servers.mariadb,
		      "SET GLOBAL innodb_flush_log_at_trx_commit = 2");
	begin();
	assert_true(treatyd_says(&l.d, "batches on a power failure"));
	run_for(200);
	assert_int_equal(servers_kill(&servers, "mariadb"), 0);
	assert_int_equal(servers_again(&servers, "mariadb"), 0);
	kill_and_judge();
}

/* Either the turn did not get there, or its answer did not get back. Each is there
 * once: a load finds turns that are missing. */
static void test_a_lost_answer_to_a_commit_is_found_out(void **state)
{
	char to[80], sql[80];
	struct wire w;

	(void)state;
	live_print(to, sizeof to, "tcp://%s", server_address());
	wire_start(&w, to);
	use_store(strstr(w.address, "//") + 2);
	begin();
	for (int round = 0; round < 30; round++) {
		run_for(10 + random_next(&l.random) % 20);
		atomic_store(&w.c->hold_down, round % 2);
		live_nap(5);
		wire_cut(&w);
		atomic_store(&w.c->hold_down, 0);
	}
	run_for(100);
	/* Some were of the second kind. */
	live_print(sql, sizeof sql, "SELECT sure FROM %s.treaty_group",
		   database);
	assert_true(sql_ask(servers.mariadb, sql) > 0);
	kill_and_judge();
	wire_stop(&w);
}

static int start(void **state)
{
	char path[160];
	FILE *file;

	(void)state;
	if (servers_start(&servers, SERVERS_MARIADB) != 0)
		return -1;
	live_print(path, sizeof path, "%s/password", servers.dir);
	file = fopen(path, "we");
	if (!file || chmod(path, 0600) != 0 || fputs("treaty\n", file) < 0 ||
	    fclose(file) != 0)
		return -1;
	return 0;
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_a_killed_server_is_waited_for),
		T(test_a_lost_answer_to_a_commit_is_found_out),
	};

	return cmocka_run_group_tests_name("store_my_crash", tests, start,
					   servers_down);
}
