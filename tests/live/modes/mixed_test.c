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
#include <treaty/mysql.h>
#include <treaty/pq.h>
#include <treaty/xa.h>

/*
 * Four modes in one global transaction: AT on PostgreSQL, XA on MariaDB, TCC
 * and a saga's branch on two SQLite files. Each moves the same sum from wallet
 * 0 to wallet 1, so afterwards all four agree or it was not one transaction.
 * SEED=n repeats the random choices.
 */

static uint64_t seed = 4711;
static bool swapped; /* AT on MariaDB, and XA on PostgreSQL */

enum side { SIDE_AT, SIDE_XA, SIDE_TCC, SIDE_SAGA, SIDES };

#define EACH_SIDE(side) for (int side = 0; side < SIDES; side++)

struct world {
	struct treatyd d;
	struct treaty *t;
	const char *dsn[SIDES];
	char saga_dsn[200];
	struct cashier wrapped; /* by AT */
	MYSQL_STMT *rollback;   /* prepared on it, if swapped */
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

	return kinds[swapped && side <= SIDE_XA ? SIDE_XA - side : side];
}

static void start_daemon(struct world *w)
{
	assert_true(treatyd_start(&w->d, "--retry-first=20ms",
				  "--retry-max=100ms", NULL));
}

static void world_open(struct world *w)
{
	memset(w, 0, sizeof *w);
	w->dsn[SIDE_AT] = cashier_dsn(kind_of(SIDE_AT));
	w->dsn[SIDE_XA] = cashier_dsn(kind_of(SIDE_XA));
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
	cashier_open(&w->wrapped, kind_of(SIDE_AT), w->dsn[SIDE_AT]);
	OKAY(swapped ? treaty_at_wrap_mysql(w->t, w->wrapped.native, NULL,
					    &w->at)
		     : treaty_at_wrap_pg(w->t, w->wrapped.native, NULL,
					 &w->at));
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
	cashier_close(&w->wrapped);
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

/* ---- fork ---- */

static bool driver_refuses(struct world *w, const char *sql)
{
	if (swapped)
		return treaty_mysql_query(w->wrapped.native, sql) != 0;
	return PQresultStatus(treaty_PQexec(w->wrapped.native, sql)) ==
	       PGRES_FATAL_ERROR;
}

#define REFUSED(call) REQUIRE((call) == TREATY_E_STATE)

/* A refused call has no effect, so one child can try them all. */
static _Noreturn void try_every_call(struct world *w, struct treaty_tx *tx)
{
	static const char *const sql[] = {
		TAKE,          "SELECT id FROM wallet FOR UPDATE",
		"SELECT 1",    "BEGIN",
		"SAVEPOINT a", "ROLLBACK TO a",
		"COMMIT",      "ROLLBACK"
	};
	static int (*const at_calls[])(struct treaty_at *) = {
		treaty_at_begin, treaty_at_commit, treaty_at_rollback
	};
	static int (*const xa_calls[])(struct treaty_xa *) = {
		treaty_xa_start,    treaty_xa_start_read_only,
		treaty_xa_end,      treaty_xa_end_one_phase,
		treaty_xa_rollback, treaty_xa_forgive,
		treaty_xa_recover
	};

	(void)alarm(PATIENCE_MS / 1000);
	for (size_t i = 0; i < ARRAY_LEN(sql); i++) {
		REFUSED(treaty_at_exec(w->at, sql[i], NULL, 0, NULL));
		REFUSED(treaty_xa_run(w->xa, sql[i]));
		REQUIRE(driver_refuses(w, sql[i]));
	}
	for (size_t i = 0; i < ARRAY_LEN(at_calls); i++)
		REFUSED(at_calls[i](w->at));
	for (size_t i = 0; i < ARRAY_LEN(xa_calls); i++)
		REFUSED(xa_calls[i](w->xa));
	REQUIRE(!swapped || treaty_mysql_stmt_execute(w->rollback) != 0);
	REFUSED(treaty_xa_wait(w->xa, 1));
	REFUSED(move_tcc(w));
	REFUSED(move_saga(w));
	REFUSED(treaty_commit(tx));
	REFUSED(treaty_rollback(tx, NULL));
	REFUSED(treaty_release(tx));
	REFUSED(treaty_begin(w->t, "child", 1000, &tx));
	treaty_at_unwrap(w->at);
	treaty_xa_close(w->xa);
	REFUSED(treaty_close(w->t));
	_exit(0);
}

/* `rc` is the result of the parent's last step. */
static void fork_after(struct world *w, struct treaty_tx *tx, int rc)
{
	pid_t child;
	int status;

	OKAY(rc);
	child = fork();
	assert_true(child >= 0);
	if (child == 0)
		try_every_call(w, tx);
	assert_int_equal(waitpid(child, &status, 0), child);
	assert_int_equal(status, 0);
}

static void test_no_call_of_a_child_forked_at_any_step_has_an_effect(
	void **state)
{
	static struct world w;

	(void)state;
	for (int i = 0; i < 4; i++) {
		const bool commit = i & 1;
		struct treaty_tx *tx;

		swapped = i < 2;
		world_open(&w);
		if (swapped) {
			w.rollback = mysql_stmt_init(w.wrapped.native);
			OKAY(treaty_mysql_stmt_prepare(w.rollback, "ROLLBACK",
						       strlen("ROLLBACK")));
		}
		tx = begin(&w);
		fork_after(&w, tx, TREATY_OK);
		fork_after(&w, tx, treaty_at_begin(w.at));
		fork_after(&w, tx, treaty_at_savepoint(w.at, "a"));
		fork_after(&w, tx, treaty_at_exec(w.at, TAKE, NULL, 0, NULL));
		fork_after(&w, tx, treaty_at_exec(w.at, GIVE, NULL, 0, NULL));
		fork_after(&w, tx, treaty_at_commit(w.at));
		fork_after(&w, tx, treaty_xa_start(w.xa));
		fork_after(&w, tx, treaty_xa_run(w.xa, TAKE));
		fork_after(&w, tx, treaty_xa_run(w.xa, GIVE));
		fork_after(&w, tx, treaty_xa_end(w.xa));
		fork_after(&w, tx, move_tcc(&w));
		fork_after(&w, tx, move_saga(&w));
		(void)live_end(w.t, tx, commit);
		want_arrived(&w, commit ? 10 : 0);
		if (swapped)
			OKAY(treaty_mysql_stmt_close(w.rollback));
		world_close(&w);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_no_call_of_a_child_forked_at_any_step_has_an_effect),
		cmocka_unit_test(test_each_mode_may_bring_a_deferred_begin),
		cmocka_unit_test(test_four_modes_commit_together),
		cmocka_unit_test(test_four_modes_roll_back_together),
		cmocka_unit_test(test_a_killed_coordinator_divides_nobody),
	};

	return cmocka_run_group_tests(tests, start_servers, servers_down);
}
