#include "base/hash.h"
#include "tests/fakes/asserts.h"
#include "tests/live/support/live.h"
#include "tests/live/support/mover.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/wallet.h"

#include <setjmp.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>
#include <treaty/at.h>
#include <treaty/xa.h>

/*
 * Four modes in one global transaction: AT on PostgreSQL, XA on MariaDB, TCC
 * and a saga's branch on two SQLite files. Each moves the same sum from wallet
 * 0 to wallet 1, so afterwards all four agree or it was not one transaction.
 * SEED=n repeats the random choices.
 */

static uint64_t seed = 4711;

enum side { SIDE_AT, SIDE_XA, SIDE_TCC, SIDE_SAGA, SIDES };

#define EACH_SIDE(side) for (int side = 0; side < SIDES; side++)

struct world {
	struct treatyd d;
	struct treaty *t;
	const char *dsn[SIDES];
	char saga_dsn[200];
	struct cashier pg; /* what AT has wrapped */
	struct treaty_at *at;
	struct treaty_xa *xa;
	struct wallet wallet;
	struct mover mover;
};

static enum cashier_kind kind_of(int side)
{
	static const enum cashier_kind kinds[SIDES] = {
		[SIDE_AT] = CASHIER_PG,
		[SIDE_XA] = CASHIER_MYSQL,
		[SIDE_TCC] = CASHIER_SQLITE,
		[SIDE_SAGA] = CASHIER_SQLITE,
	};

	return kinds[side];
}

static void start_daemon(struct world *w)
{
	assert_true(treatyd_start(&w->d, "--retry-first=20ms",
				  "--retry-max=100ms", NULL));
}

static void world_open(struct world *w)
{
	memset(w, 0, sizeof *w);
	w->dsn[SIDE_AT] = servers.postgresql;
	w->dsn[SIDE_XA] = servers.mariadb;
	w->dsn[SIDE_TCC] = servers.sqlite;
	live_print(w->saga_dsn, sizeof w->saga_dsn, "sqlite:%s/saga.db",
		   servers.dir);
	w->dsn[SIDE_SAGA] = w->saga_dsn;
	EACH_SIDE(side) {
		struct cashier c;

		cashier_open(&c, kind_of(side), w->dsn[side]);
		cashier_tables(&c);
		cashier_close(&c);
	}
	start_daemon(w);
	w->t = live_open(w->d.agents, "mixed", 4);
	cashier_open(&w->pg, CASHIER_PG, w->dsn[SIDE_AT]);
	OKAY(treaty_at_wrap_pg(w->t, w->pg.native, NULL, &w->at));
	OKAY(treaty_xa_connect(w->t, w->dsn[SIDE_XA], NULL, &w->xa));
	wallet_init(&w->wallet, CASHIER_SQLITE, w->dsn[SIDE_TCC]);
	wallet_offer(&w->wallet, w->t, 0);
	mover_init(&w->mover, CASHIER_SQLITE, w->dsn[SIDE_SAGA]);
	mover_offer(&w->mover, w->t);
}

static void world_close(struct world *w)
{
	treaty_at_unwrap(w->at);
	treaty_xa_close(w->xa);
	cashier_close(&w->pg);
	assert_int_equal(treaty_close(w->t), TREATY_OK);
	treatyd_remove(&w->d);
}

static void want_arrived(struct world *w, int64_t sum)
{
	assert_true(live_quiet(&w->d));
	EACH_SIDE(side) {
		struct cashier c;

		cashier_open(&c, kind_of(side), w->dsn[side]);
		assert_int_equal(cashier_balance(&c, 0), WALLET_START - sum);
		assert_int_equal(cashier_balance(&c, 1), WALLET_START + sum);
		assert_int_equal(cashier_frozen(&c, 0), 0);
		cashier_close(&c);
	}
}

/* ---- the four sides ---- */

#define TAKE "UPDATE wallet SET balance = balance - 10 WHERE id = 0"
#define GIVE "UPDATE wallet SET balance = balance + 10 WHERE id = 1"

static int move_at(struct world *w)
{
	int rc = treaty_at_begin(w->at);

	if (rc == TREATY_OK)
		rc = treaty_at_exec(w->at, TAKE, NULL, 0, NULL);
	if (rc == TREATY_OK)
		rc = treaty_at_exec(w->at, GIVE, NULL, 0, NULL);
	if (rc == TREATY_OK)
		return treaty_at_commit(w->at);
	(void)treaty_at_rollback(w->at);
	return rc;
}

static int move_xa(struct world *w)
{
	int rc = treaty_xa_start(w->xa), end;

	if (rc != TREATY_OK)
		return rc;
	rc = treaty_xa_run(w->xa, TAKE);
	if (rc == TREATY_OK)
		rc = treaty_xa_run(w->xa, GIVE);
	end = treaty_xa_end(w->xa);
	return rc == TREATY_OK ? end : rc;
}

static int move_tcc(struct world *w)
{
	return treaty_tcc_try(w->t, w->wallet.action, "{\"sum\":\"10\"}", NULL);
}

static int in_barrier(struct cashier *c, const struct treaty_saga_branch *b)
{
	const struct treaty_barrier barrier = treaty_saga_barrier_of(b);
	enum treaty_barrier_verdict verdict;
	int rc = cashier_barrier(c, &barrier, &verdict);

	if (rc == OK && verdict != TREATY_BARRIER_RUN)
		return E_STATE;
	return rc == OK ? cashier_move(c, 10) : rc;
}

static int move_saga(struct world *w)
{
	struct treaty_saga_branch b;
	struct cashier c;
	int rc = treaty_saga_branch(w->t, w->mover.service, "{\"sum\":10}", &b);

	if (rc != TREATY_OK)
		return rc;
	rc = cashier_enter(&c, CASHIER_SQLITE, w->dsn[SIDE_SAGA]);
	if (rc == OK)
		rc = in_barrier(&c, &b);
	return cashier_leave(&c, rc);
}

static int move(struct world *w, int side)
{
	static int (*const moves[SIDES])(struct world *) = {
		[SIDE_AT] = move_at,
		[SIDE_XA] = move_xa,
		[SIDE_TCC] = move_tcc,
		[SIDE_SAGA] = move_saga,
	};

	return moves[side](w);
}

/* ---- the tests ---- */

static struct treaty_tx *begin(struct world *w)
{
	struct treaty_tx *tx;

	OKAY(treaty_begin(w->t, "mixed", 60000, &tx));
	return tx;
}

static void test_four_modes_commit_together(void **state)
{
	struct treaty_tx *tx;
	struct world w;

	(void)state;
	world_open(&w);
	for (int i = 1; i <= 3; i++) {
		tx = begin(&w);
		EACH_SIDE(side)
			OKAY(move(&w, side));
		OKAY(treaty_commit(tx));
		OKAY(treaty_release(tx));
		want_arrived(&w, 10 * i);
	}
	assert_int_equal(w.mover.compensations, 0);
	world_close(&w);
}

/* However many of them have done their part. */
static void test_four_modes_roll_back_together(void **state)
{
	struct treaty_tx *tx;
	struct world w;

	(void)state;
	world_open(&w);
	for (int n = 0; n <= SIDES; n++) {
		tx = begin(&w);
		for (int side = 0; side < n; side++)
			OKAY(move(&w, side));
		OKAY(treaty_rollback(tx, "changed mind"));
		OKAY(treaty_release(tx));
		want_arrived(&w, 0);
	}
	assert_int_equal(w.mover.verdicts[1][TREATY_BARRIER_RUN], 1);
	world_close(&w);
}

static void test_each_mode_may_bring_a_deferred_begin(void **state)
{
	const struct treaty_begin_options o = { .size = sizeof o,
						.deferred = true };
	struct treaty_tx *tx;
	struct world w;

	(void)state;
	world_open(&w);
	OKAY(treaty_release(begin(&w))); /* it is connected now */
	for (int i = 0; i < 2 * SIDES; i++) {
		uint64_t begun = live_stat(&w.d, "begun");

		OKAY(treaty_begin_with(w.t, &o, &tx));
		assert_int_equal(live_stat(&w.d, "begun"), begun);
		for (int side = 0; side < SIDES; side++)
			OKAY(move(&w, (i / 2 + side) % SIDES));
		OKAY(i % 2 ? treaty_commit(tx) : treaty_rollback(tx, NULL));
		OKAY(treaty_release(tx));
		want_arrived(&w, 10 * ((i + 1) / 2));
	}
	world_close(&w);
}

/* Whether it committed; treatyd is killed at some moment. */
static bool one(struct world *w, uint64_t *random)
{
	uint64_t fatal = random_next(random) % (SIDES + 3);
	struct treaty_tx *tx = begin(w);
	int rc = TREATY_OK;

	for (int side = 0; side < SIDES && rc == TREATY_OK; side++) {
		if (fatal == (uint64_t)side) {
			treatyd_kill(&w->d);
			start_daemon(w);
		}
		rc = move(w, side);
	}
	if (fatal == SIDES) {
		treatyd_kill(&w->d);
		start_daemon(w);
	}
	if (rc == TREATY_OK && random_next(random) % 4 != 0)
		rc = treaty_commit(tx);
	else
		rc = treaty_rollback(tx, "test") == TREATY_OK ? E_ROLLED_BACK
							      : E_UNKNOWN;
	if (fatal == SIDES + 1) { /* the decision is known */
		treatyd_kill(&w->d);
		start_daemon(w);
	}
	if (rc != TREATY_OK && rc != TREATY_E_ROLLED_BACK)
		fail_msg("%s", treaty_last_error());
	OKAY(treaty_release(tx));
	return rc == TREATY_OK;
}

static void test_a_killed_coordinator_divides_nobody(void **state)
{
	uint64_t random = seed;
	int committed = 0;
	struct world w;

	(void)state;
	world_open(&w);
	for (int i = 0; i < 20; i++) {
		committed += one(&w, &random);
		want_arrived(&w, 10 * committed);
	}
	print_message("%d of 20 committed\n", committed);
	assert_in_range(committed, 1, 19);
	world_close(&w);
}

static int start_servers(void **state)
{
	seed = live_seed(seed);
	treaty_set_log(NULL, NULL, TREATY_LOG_ERROR);
	return servers_up(state);
}

static void test_a_forked_childs_write_does_not_escape(void **state)
{
	static struct world w;
	struct treaty_tx *tx;
	pid_t child;
	int status;

	(void)state;
	world_open(&w);
	OKAY(treaty_begin(w.t, "fork", 60000, &tx));
	child = fork();
	assert_true(child >= 0);
	if (child == 0)
		_exit(treaty_at_exec(w.at, TAKE, NULL, 0, NULL) !=
		      TREATY_E_STATE);
	assert_int_equal(waitpid(child, &status, 0), child);
	OKAY(treaty_rollback(tx, NULL));
	OKAY(treaty_release(tx));
	want_arrived(&w, 0);
	assert_int_equal(status, 0);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_forked_childs_write_does_not_escape),
		cmocka_unit_test(test_each_mode_may_bring_a_deferred_begin),
		cmocka_unit_test(test_four_modes_commit_together),
		cmocka_unit_test(test_four_modes_roll_back_together),
		cmocka_unit_test(test_a_killed_coordinator_divides_nobody),
	};

	return cmocka_run_group_tests(tests, start_servers, servers_down);
}
