#include "tests/fakes/asserts.h"
#include "tests/live/support/cashier.h"
#include "tests/live/support/example.h"
#include "tests/live/support/live.h"
#include "tests/live/support/servers.h"

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdlib.h>

#include <cmocka.h>
#include <libpq-fe.h>
#include <mysql.h>
#include <treaty/pq.h>

/* The example of docs/reference/c.md, which must be this very text: with a sale that
 * works, ones that are refused on either side, and many at once. */

/* Sells pens: they leave the shelf in PostgreSQL and are paid from a wallet in
 * MariaDB. Both connections were wrapped once, by treaty_at_wrap_pg() and
 * treaty_at_wrap_mysql(). */
static int take_pens(PGconn *shelf, const char *pens)
{
	const char *values[] = { pens };
	PGresult *r;
	int rc;

	/* libpq's own call, with treaty_ in front. */
	r = treaty_PQexecParams(shelf,
				"UPDATE shelf SET pens = pens - $1::int "
				"WHERE id = 1 AND pens >= $1::int",
				1, NULL, values, NULL, NULL, 0);
	if (PQresultStatus(r) != PGRES_COMMAND_OK)
		rc = TREATY_E_IO;
	else
		rc = strcmp(PQcmdTuples(r), "1") == 0 ? TREATY_OK
						      : TREATY_E_DENIED;
	PQclear(r);
	return rc;
}

/* example { */
static int pay(struct treaty_at *wallet, const char *pens)
{
	/* The same for any database. */
	struct treaty_value n = treaty_int(strtoll(pens, NULL, 10));
	struct treaty_value params[] = { n, n };
	struct treaty_result *r = NULL;
	int rc = treaty_at_exec(wallet,
				"UPDATE wallet SET balance = balance - 10 * ? "
				"WHERE id = 1 AND balance >= 10 * ?",
				params, 2, &r);

	if (rc == TREATY_OK && treaty_result_affected(r) != 1)
		rc = TREATY_E_DENIED; /* not enough money */
	treaty_result_free(r);
	return rc;
}

struct sale {
	PGconn *shelf;
	struct treaty_at *wallet;
	const char *pens;
};

static int attempt_sale(struct treaty_tx *tx, void *context)
{
	const struct sale *sale = context;
	int rc = take_pens(sale->shelf, sale->pens);

	(void)tx; /* it is bound to this thread */
	return rc == TREATY_OK ? pay(sale->wallet, sale->pens) : rc;
}

static int sell(struct treaty *t, struct sale *sale)
{
	const struct treaty_begin_options options = { .size = sizeof options,
						      .name = "sell pens" };

	return treaty_retry(t, &options, 0, attempt_sale, sale);
}
/* } example */

static struct treatyd d;
static struct treaty *t;

struct shop {
	struct cashier shelf, wallet;
	struct treaty_at *at_shelf, *at_wallet;
};

static void shop_open(struct shop *s)
{
	cashier_open(&s->shelf, CASHIER_PG, servers.postgresql);
	cashier_open(&s->wallet, CASHIER_MYSQL, servers.mariadb);
	REQUIRE(treaty_at_wrap_pg(t, s->shelf.native, NULL, &s->at_shelf) ==
		TREATY_OK);
	REQUIRE(treaty_at_wrap_mysql(t, s->wallet.native, NULL,
				     &s->at_wallet) == TREATY_OK);
}

static void shop_close(struct shop *s)
{
	treaty_at_unwrap(s->at_shelf);
	treaty_at_unwrap(s->at_wallet);
	cashier_close(&s->shelf);
	cashier_close(&s->wallet);
}

static int shop_sell(struct shop *s, const char *pens)
{
	return sell(t, &(struct sale){ s->shelf.native, s->at_wallet, pens });
}

/* Fresh tables; seen past Treaty. */
static void stock(int pens, int balance)
{
	struct cashier c;

	cashier_open(&c, CASHIER_PG, servers.postgresql);
	(void)cashier_sql(&c, "DROP TABLE shelf");
	assert_int_equal(cashier_sql(&c, "CREATE TABLE shelf (id int PRIMARY "
					 "KEY, pens int NOT NULL)"),
			 OK);
	assert_int_equal(
		cashier_sql(&c, "INSERT INTO shelf VALUES (1, %d)", pens), OK);
	cashier_close(&c);
	cashier_open(&c, CASHIER_MYSQL, servers.mariadb);
	(void)cashier_sql(&c, "DROP TABLE wallet");
	assert_int_equal(cashier_sql(&c, "CREATE TABLE wallet (id int PRIMARY "
					 "KEY, balance int NOT NULL)"),
			 OK);
	assert_int_equal(
		cashier_sql(&c, "INSERT INTO wallet VALUES (1, %d)", balance),
		OK);
	cashier_close(&c);
}

static void want(int pens, int balance)
{
	struct cashier shelf, wallet;

	assert_true(live_quiet(&d));
	cashier_open(&shelf, CASHIER_PG, servers.postgresql);
	cashier_open(&wallet, CASHIER_MYSQL, servers.mariadb);
	assert_int_equal(cashier_number(&shelf, "SELECT pens FROM shelf"),
			 pens);
	assert_int_equal(cashier_number(&wallet, "SELECT balance FROM wallet"),
			 balance);
	cashier_close(&shelf);
	cashier_close(&wallet);
}

static void test_the_example_sells_or_leaves_no_trace(void **state)
{
	struct shop s;

	(void)state;
	stock(5, 30);
	shop_open(&s);
	assert_int_equal(shop_sell(&s, "2"), TREATY_OK);
	want(3, 10);
	/* the shelf is changed and then undone */
	assert_int_equal(shop_sell(&s, "2"), TREATY_E_DENIED);
	want(3, 10);
	/* the shelf itself says no */
	assert_int_equal(shop_sell(&s, "4"), TREATY_E_DENIED);
	want(3, 10);
	assert_int_equal(shop_sell(&s, "1"), TREATY_OK);
	want(2, 0);
	shop_close(&s);
}

static void *buyer(void *arg)
{
	_Atomic int *sold = arg;
	struct shop s;

	shop_open(&s);
	for (int i = 0; i < 10; i++)
		if (shop_sell(&s, "1") == TREATY_OK)
			atomic_fetch_add(sold, 1);
	shop_close(&s);
	return NULL;
}

static void test_many_buyers_never_buy_more_than_there_is(void **state)
{
	static _Atomic int sold;
	pthread_t buyers[4];

	(void)state;
	stock(100, 250); /* money for 25 of 40 */
	for (int i = 0; i < 4; i++)
		assert_int_equal(pthread_create(&buyers[i], NULL, buyer, &sold),
				 0);
	for (int i = 0; i < 4; i++)
		assert_int_equal(pthread_join(buyers[i], NULL), 0);
	assert_in_range(sold, 1, 25);
	want(100 - sold, 250 - 10 * sold);
}

/* ---- the text of the page ---- */

static void test_the_page_shows_what_is_compiled_here(void **state)
{
	(void)state;
	example_is_on_page(SOURCE, AT_PAGE);
}

static int set_up(void **state)
{
	if (servers_up(state) != 0)
		return -1;
	assert_true(treatyd_start(&d, NULL, NULL));
	t = live_open(d.agents, "shop", 4);
	return 0;
}

static int tear_down(void **state)
{
	if (t)
		OKAY(treaty_close(t));
	treatyd_remove(&d);
	return servers_down(state);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_example_sells_or_leaves_no_trace),
		cmocka_unit_test(test_many_buyers_never_buy_more_than_there_is),
		cmocka_unit_test(test_the_page_shows_what_is_compiled_here),
	};

	return cmocka_run_group_tests(tests, set_up, tear_down);
}
