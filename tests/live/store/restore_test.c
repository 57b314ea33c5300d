#include "tests/fakes/asserts.h"
#include "tests/live/support/live.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"
#include "tests/live/support/wallet.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * A backup of the coordinator is put back, as docs/operate/install.md says. What it
 * has never heard of is unknown, and payments go on moving money: the numbers in
 * the barrier's rows are not given a second time. A store in a database is refused
 * before that, until somebody accepts the loss.
 */

struct world {
	struct treatyd d;
	struct treaty *t;
	struct wallet wallet;
	struct cashier bank;
};

static int set_up(void **state)
{
	struct world *w = mem_alloc(&mem_heap, sizeof *w);
	char dsn[200];

	assert_true(treatyd_start(&w->d, "--retry-first=20ms", NULL));
	live_print(dsn, sizeof dsn, "sqlite:%s/bank.db", w->d.dir);
	cashier_open(&w->bank, CASHIER_SQLITE, dsn);
	cashier_tables(&w->bank);
	wallet_init(&w->wallet, CASHIER_SQLITE, dsn);
	w->t = live_open(w->d.agents, "wallet", 2);
	wallet_offer(&w->wallet, w->t, 0);
	*state = w;
	return 0;
}

static int tear_down(void **state)
{
	struct world *w = *state;

	assert_int_equal(treaty_close(w->t), TREATY_OK);
	cashier_close(&w->bank);
	treatyd_remove(&w->d);
	mem_free(&mem_heap, w);
	return 0;
}

static void pay(struct world *w, char *xid, size_t size)
{
	int64_t before = cashier_balance(&w->bank, 1);
	struct treaty_tx *tx;

	OKAY(treaty_begin(w->t, "pay", 60000, &tx));
	live_print(xid, size, "%s", treaty_xid(tx));
	OKAY(treaty_tcc_try(w->t, w->wallet.action, "{\"sum\":\"10\"}", NULL));
	assert_int_equal(live_end(w->t, tx, true), TREATY_STATUS_COMMITTED);
	assert_int_equal(cashier_balance(&w->bank, 1), before + 10);
}

static void shell(const struct world *w, const char *command)
{
	char line[600];

	live_print(line, sizeof line, "cd '%s' && store='%s' && %s", w->d.dir,
		   servers.postgresql, command);
	assert_int_equal(system(line), 0);
}

static bool in_database(void)
{
	return servers.postgresql[0] != '\0';
}

static void back_up(const struct world *w)
{
	shell(w, in_database() ? "pg_dump -n treaty -f backup $store"
			       : "cp -a data backup");
}

static void put_back(struct world *w)
{
	char flag[64];

	if (!in_database()) {
		shell(w, "rm -r data && cp -a backup data");
		assert_true(treatyd_start(&w->d, NULL));
		return;
	}
	live_print(flag, sizeof flag, "--store-accept-loss=%lld",
		   (long long)sql_ask(servers.postgresql,
				      "SELECT turn FROM treaty.treaty_group"));
	shell(w, "psql -qX -v ON_ERROR_STOP=1 -c 'DROP SCHEMA treaty CASCADE' "
		 "-f backup $store >/dev/null 2>&1");
	assert_false(treatyd_start(&w->d, NULL));
	assert_int_equal(treatyd_wait(&w->d), 1);
	assert_true(treatyd_said(&w->d, flag));
	assert_true(treatyd_start(&w->d, flag, NULL));
}

static void test_after_a_restored_backup_money_moves_and_nothing_is_presumed(
	void **state)
{
	struct world *w = *state;
	char before[160], after[160], fresh[160];
	int status;

	pay(w, before, sizeof before);
	assert_int_equal(treatyd_stop(&w->d), 0);
	back_up(w);
	assert_true(treatyd_start(&w->d, NULL));
	pay(w, after, sizeof after);
	for (int restore = 0; restore < 3; restore++) {
		assert_int_equal(treatyd_stop(&w->d), 0);
		put_back(w);
		pay(w, fresh, sizeof fresh);
		pay(w, fresh, sizeof fresh);
		OKAY(treaty_status(w->t, before, &status));
		assert_int_equal(status, TREATY_STATUS_COMMITTED);
		assert_int_equal(treaty_status(w->t, after, &status),
				 TREATY_E_UNKNOWN);
		treatyd_kill(&w->d);
		assert_true(treatyd_start(&w->d, NULL));
		assert_int_equal(treaty_status(w->t, after, &status),
				 TREATY_E_UNKNOWN);
	}
	assert_true(treatyd_said(&w->d, "numbers begin anew"));
	assert_int_equal(cashier_frozen(&w->bank, 0), 0);
}

static int use_database(void **state)
{
	(void)state;
	if (servers_start(&servers, SERVERS_POSTGRESQL) != 0 ||
	    setenv("TREATY_STORE", servers.postgresql, 1) != 0 ||
	    setenv("TREATY_COORDINATOR", "tc:1", 1) != 0)
		return -1;
	return 0;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(
			test_after_a_restored_backup_money_moves_and_nothing_is_presumed,
			set_up, tear_down),
	};

	return cmocka_run_group_tests_name("file", tests, NULL, NULL) +
	       cmocka_run_group_tests_name("database", tests, use_database,
					   servers_down);
}
