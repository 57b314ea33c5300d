#include "tests/fakes/asserts.h"
#include "tests/live/support/example.h"
#include "tests/live/support/live.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

#include <treaty/xa.h>

#include <pthread.h>
#include <stdio.h>

/* The example of docs/reference/c.md, which must be this very text, and a heap of
 * transfers by several threads whose sum must stay what it was. */

/* example { */
/* Moves an amount from an account in PostgreSQL to one in MariaDB. */
static int transfer(struct treaty *t, struct treaty_xa *from,
		    struct treaty_xa *to, int amount)
{
	struct treaty_tx *tx;
	char sql[128];
	int rc = treaty_begin(t, "transfer", 30000, &tx);

	if (rc != TREATY_OK)
		return rc;
	rc = treaty_xa_start(from);
	if (rc == TREATY_OK) {
		snprintf(sql, sizeof sql,
			 "UPDATE account SET balance = balance - %d", amount);
		rc = treaty_xa_run(from, sql);
		/* The branch is ended in any case; it says why it failed. */
		if (treaty_xa_end(from) != TREATY_OK && rc == TREATY_OK)
			rc = TREATY_E_ROLLED_BACK;
	}
	if (rc == TREATY_OK)
		rc = treaty_xa_start(to);
	if (rc == TREATY_OK) {
		snprintf(sql, sizeof sql,
			 "UPDATE account SET balance = balance + %d", amount);
		rc = treaty_xa_run(to, sql);
		if (treaty_xa_end(to) != TREATY_OK && rc == TREATY_OK)
			rc = TREATY_E_ROLLED_BACK;
	}
	if (rc == TREATY_OK)
		rc = treaty_commit(tx);
	else
		(void)treaty_rollback(tx, treaty_last_error());
	treaty_release(tx);
	return rc;
}
/* } example */

static struct treatyd d;
static struct treaty *t;

static int set_up(void **state)
{
	if (servers_up(state) != 0)
		return -1;
	assert_true(treatyd_start(&d, NULL, NULL));
	t = live_open(d.agents, "bank", 4);
	return 0;
}

static int tear_down(void **state)
{
	if (t)
		OKAY(treaty_close(t));
	treatyd_remove(&d);
	return servers_down(state);
}

static int64_t balance(const char *dsn)
{
	return sql_ask(dsn, "SELECT balance FROM account");
}

static void make_account(const char *dsn, const char *check)
{
	char create[100];

	live_print(create, sizeof create,
		   "CREATE TABLE account (id int PRIMARY KEY, balance int NOT "
		   "NULL %s)",
		   check);
	(void)sql_ask(dsn, "DROP TABLE IF EXISTS account");
	(void)sql_ask(dsn, create);
	(void)sql_ask(dsn, "INSERT INTO account VALUES (1, 100)");
}

static void until(int64_t pg, int64_t my)
{
	for (int i = 0; i < PATIENCE_MS / 20; i++) {
		if (balance(servers.postgresql) == pg &&
		    balance(servers.mariadb) == my)
			return;
		live_nap(20);
	}
	fail_msg("%lld and %lld", (long long)balance(servers.postgresql),
		 (long long)balance(servers.mariadb));
}

static void test_the_example_moves_money_between_two_kinds_of_databases(
	void **state)
{
	struct treaty_xa *pg, *my;

	(void)state;
	make_account(servers.postgresql, "CHECK (balance >= 0)");
	make_account(servers.mariadb, "CHECK (balance <= 150)");
	OKAY(treaty_xa_connect(t, servers.postgresql, NULL, &pg));
	OKAY(treaty_xa_connect(t, servers.mariadb, NULL, &my));
	OKAY(transfer(t, pg, my, 30));
	until(70, 130);
	/* refused by the first, then by the second */
	assert_int_equal(transfer(t, pg, my, 71), TREATY_E_INVALID);
	assert_int_equal(transfer(t, pg, my, 21), TREATY_E_INVALID);
	until(70, 130);
	OKAY(transfer(t, pg, my, 20));
	until(50, 150);
	treaty_xa_close(pg);
	treaty_xa_close(my);
}

/* ---- many at once, with a server that is killed meanwhile ---- */

#define TELLERS 4
#define EACH    25

static void *teller(void *arg)
{
	_Atomic int *moved = arg;
	struct treaty_xa *pg = NULL, *my = NULL;

	for (int i = 0; i < EACH; i++) {
		int rc;

		while (!pg &&
		       treaty_xa_connect(t, servers.postgresql, NULL, &pg))
			live_nap(50);
		while (!my && treaty_xa_connect(t, servers.mariadb, NULL, &my))
			live_nap(50);
		rc = transfer(t, pg, my, 1);
		if (rc == TREATY_OK) {
			(*moved)++;
			continue;
		}
		treaty_xa_close(pg);
		treaty_xa_close(my);
		pg = my = NULL;
	}
	treaty_xa_close(pg);
	treaty_xa_close(my);
	return NULL;
}

static void test_no_money_is_lost_when_servers_are_killed_meanwhile(
	void **state)
{
	static _Atomic int moved;
	pthread_t tellers[TELLERS];

	(void)state;
	make_account(servers.postgresql, "");
	make_account(servers.mariadb, "");
	for (int i = 0; i < TELLERS; i++)
		assert_int_equal(
			pthread_create(&tellers[i], NULL, teller, &moved), 0);
	live_nap(300);
	assert_int_equal(servers_kill(&servers, "mariadb"), 0);
	assert_int_equal(servers_again(&servers, "mariadb"), 0);
	live_nap(300);
	assert_int_equal(servers_kill(&servers, "postgresql"), 0);
	assert_int_equal(servers_again(&servers, "postgresql"), 0);
	for (int i = 0; i < TELLERS; i++)
		assert_int_equal(pthread_join(tellers[i], NULL), 0);
	assert_true(moved > 0);
	until(100 - moved, 100 + moved);
}

/* ---- the text of the page ---- */

static void test_the_page_shows_what_is_compiled_here(void **state)
{
	(void)state;
	example_is_on_page(SOURCE, XA_PAGE);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_the_example_moves_money_between_two_kinds_of_databases),
		cmocka_unit_test(
			test_no_money_is_lost_when_servers_are_killed_meanwhile),
		cmocka_unit_test(test_the_page_shows_what_is_compiled_here),
	};

	return cmocka_run_group_tests(tests, set_up, tear_down);
}
