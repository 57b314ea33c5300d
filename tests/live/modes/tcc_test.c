#include "base/hash.h"
#include "tests/fakes/asserts.h"
#include "tests/live/support/child.h"
#include "tests/live/support/example.h"
#include "tests/live/support/live.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/wallet.h"

/*
 * TCC with a real treatyd and three real databases. One global transaction
 * moves the same sum in each of them, so afterwards all three agree or the
 * transaction was not one.
 *
 * The program also is the participant that gets killed; see serve(). SEED=n
 * repeats the random choices.
 */

static uint64_t seed = 20240602;

/* ---- the world ---- */

struct world {
	struct treatyd d;
	struct treaty *t;
	struct wallet wallet[CASHIER_KINDS];
};

static void start_daemon(struct world *w)
{
	assert_true(treatyd_start(&w->d, "--retry-first=20ms",
				  "--retry-max=100ms", "--command-timeout=20s",
				  NULL));
}

/* Everything fresh; no agent yet. */
static void world_prepare(struct world *w)
{
	memset(w, 0, sizeof *w);
	EACH_KIND(kind)
		wallet_init(&w->wallet[kind], kind, cashier_dsn(kind));
	cashier_tables_all();
	start_daemon(w);
}

static void world_open(struct world *w, uint32_t attempts_max)
{
	world_prepare(w);
	w->t = live_open(w->d.agents, "wallet", 3);
	EACH_KIND(kind)
		wallet_offer(&w->wallet[kind], w->t, attempts_max);
}

static void world_close(struct world *w)
{
	if (w->t)
		assert_int_equal(treaty_close(w->t), TREATY_OK);
	treatyd_remove(&w->d);
}

static struct treaty_tx *begin(struct world *w)
{
	struct treaty_tx *tx;

	OKAY(treaty_begin(w->t, "tcc", 60000, &tx));
	return tx;
}

static int try_all(struct world *w, const char *context)
{
	int rc = TREATY_OK;

	for (int k = 0; k < CASHIER_KINDS && rc == TREATY_OK; k++)
		rc = treaty_tcc_try(w->t, w->wallet[k].action, context, NULL);
	return rc;
}

/* Waits for it, as one may be done while another is still at work. */
static void want_arrived(int64_t sum)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;

	EACH_KIND(kind) {
		while ((!cashier_conserved(kind) ||
			cashier_arrived(kind) != sum) &&
		       live_now_ms() < end)
			live_nap(20);
		assert_true(cashier_conserved(kind));
		assert_int_equal(cashier_arrived(kind), sum);
	}
}

/* Tried, and neither confirmed nor cancelled. */
static void want_frozen(int64_t sum)
{
	EACH_KIND(kind) {
		struct cashier c;

		cashier_open(&c, kind, cashier_dsn(kind));
		assert_int_equal(cashier_frozen(&c, 0), sum);
		cashier_close(&c);
	}
}

/* ---- the plain ways ---- */

static void test_commit_confirms_every_branch(void **state)
{
	struct world *w = *state;
	struct treaty_tx *tx = begin(w);

	assert_int_equal(try_all(w, "{\"sum\":\"10\"}"), TREATY_OK);
	want_frozen(10);
	assert_int_equal(live_end(w->t, tx, true), TREATY_STATUS_COMMITTED);
	want_arrived(10);
	EACH_KIND(kind) {
		assert_int_equal(w->wallet[kind].cancels, 0);
		assert_string_equal(w->wallet[kind].context,
				    "{\"sum\":\"10\"}");
	}
}

static void test_rollback_cancels_every_branch(void **state)
{
	struct world *w = *state;
	struct treaty_tx *tx = begin(w);

	assert_int_equal(try_all(w, "{\"sum\":\"10\"}"), TREATY_OK);
	assert_int_equal(live_end(w->t, tx, false), TREATY_STATUS_ROLLBACKED);
	want_arrived(0);
	EACH_KIND(kind)
		assert_int_equal(
			w->wallet[kind].verdicts[2][TREATY_BARRIER_RUN], 1);
}

static void test_a_refused_try_is_cancelled_empty(void **state)
{
	struct world *w = *state;
	struct treaty_tx *tx;

	EACH_KIND(kind) {
		const char *action = w->wallet[kind].action;

		tx = begin(w);
		assert_int_equal(treaty_tcc_try(w->t, action,
						"{\"sum\":\"600000\"}", NULL),
				 TREATY_OK);
		assert_int_equal(treaty_tcc_try(w->t, action,
						"{\"sum\":\"600000\"}", NULL),
				 TREATY_E_DENIED);
		assert_non_null(strstr(treaty_last_error(), "not enough"));
		assert_non_null(strstr(treaty_last_error(), treaty_xid(tx)));
		assert_int_equal(live_end(w->t, tx, false),
				 TREATY_STATUS_ROLLBACKED);
		assert_int_equal(
			w->wallet[kind].verdicts[2][TREATY_BARRIER_RUN], 1);
		assert_int_equal(
			w->wallet[kind].verdicts[2][TREATY_BARRIER_EMPTY], 1);
	}
	want_arrived(0);
}

/* ---- contexts ---- */

static void test_what_try_wrote_reaches_confirm_past_a_crash(void **state)
{
	struct world *w = *state;
	struct treaty_tx *tx;

	EACH_KIND(kind)
		atomic_store(&w->wallet[kind].amend, 1);
	tx = begin(w);
	assert_int_equal(try_all(w, "{\"sum\":\"10\"}"), TREATY_OK);
	treatyd_kill(&w->d);
	start_daemon(w);
	assert_int_equal(live_end(w->t, tx, true), TREATY_STATUS_COMMITTED);
	EACH_KIND(kind)
		assert_string_equal(w->wallet[kind].context,
				    "{\"sum\":\"10\",\"ref\":\"77\"}");
	want_arrived(10);
}

static void test_what_try_saved_reaches_cancel_though_it_failed(void **state)
{
	struct world *w = *state;

	EACH_KIND(kind) {
		struct treaty_tx *tx = begin(w);

		atomic_store(&w->wallet[kind].amend, 2);
		assert_int_equal(treaty_tcc_try(w->t, w->wallet[kind].action,
						"{\"sum\":\"10\"}", NULL),
				 TREATY_E_AGAIN);
		assert_int_equal(live_end(w->t, tx, false),
				 TREATY_STATUS_ROLLBACKED);
		assert_string_equal(w->wallet[kind].context,
				    "{\"sum\":\"10\",\"ref\":\"77\"}");
		assert_int_equal(
			w->wallet[kind].verdicts[2][TREATY_BARRIER_RUN], 1);
	}
	want_arrived(0);
}

/* A transaction that times out in its try; if it does so before, the next one
 * has more time. */
static struct treaty_tx *time_out_in_try(struct world *w, struct wallet *v)
{
	int tries = atomic_load(&v->tries);
	struct treaty_tx *tx = NULL;

	for (uint32_t ms = 500; ms < PATIENCE_MS; ms *= 2) {
		assert_int_equal(treaty_begin(w->t, "slow", ms, &tx),
				 TREATY_OK);
		assert_int_equal(treaty_tcc_try(w->t, v->action,
						"{\"sum\":\"10\"}", NULL),
				 TREATY_E_STATE);
		if (atomic_load(&v->tries) > tries)
			return tx;
		assert_int_equal(treaty_release(tx), TREATY_OK);
	}
	fail_msg("always too late for a try");
	return tx;
}

/* The time-out rolls back while try still runs, before its work or after. */
static void overtaken(struct world *w, enum cashier_kind kind, bool before)
{
	struct wallet *v = &w->wallet[kind];
	struct treaty_tx *tx;
	int empty, undone;

	atomic_store(&v->overtaken, before ? 1 : 2);
	atomic_store(&v->amend, 1);
	empty = atomic_load(&v->verdicts[2][TREATY_BARRIER_EMPTY]);
	undone = atomic_load(&v->verdicts[2][TREATY_BARRIER_RUN]);
	tx = time_out_in_try(w, v);
	assert_int_equal(live_settled(w->t, treaty_xid(tx)),
			 TREATY_STATUS_TIMEOUT_ROLLBACKED);
	assert_int_equal(atomic_load(&v->verdicts[2][TREATY_BARRIER_EMPTY]),
			 empty + before);
	assert_int_equal(atomic_load(&v->verdicts[2][TREATY_BARRIER_RUN]),
			 undone + !before);
	assert_int_equal(treaty_commit(tx), TREATY_E_ROLLED_BACK);
	assert_int_equal(treaty_release(tx), TREATY_OK);
}

static void test_a_try_that_is_overtaken_by_its_cancel_fails(void **state)
{
	struct world *w = *state;

	EACH_KIND(kind) {
		overtaken(w, kind, true);
		assert_int_equal(
			w->wallet[kind].verdicts[0][TREATY_BARRIER_SUSPENDED],
			1);
		overtaken(w, kind, false);
	}
	want_arrived(0);
}

static void test_after_the_time_out_there_is_no_try(void **state)
{
	struct world *w = *state;
	int status = TREATY_STATUS_BEGIN;
	struct treaty_tx *tx;

	atomic_store(&w->wallet[CASHIER_PG].amend, 1);
	assert_int_equal(treaty_begin(w->t, "slow", 300, &tx), TREATY_OK);
	while (status == TREATY_STATUS_BEGIN &&
	       treaty_status(w->t, treaty_xid(tx), &status) == TREATY_OK)
		live_nap(20);
	assert_int_equal(treaty_tcc_try(w->t, w->wallet[CASHIER_PG].action,
					"{\"sum\":\"10\"}", NULL),
			 TREATY_E_STATE);
	assert_int_equal(w->wallet[CASHIER_PG].tries,
			 0); /* no branch, no try */
	assert_int_equal(treaty_rollback(tx, NULL), TREATY_OK);
	assert_int_equal(treaty_release(tx), TREATY_OK);
	want_arrived(0);
}

/* ---- duplicates, late and missing tries ---- */

static void test_duplicates_move_no_more_money(void **state)
{
	struct world *w = *state;
	struct treaty_tx *tx;

	EACH_KIND(kind)
		atomic_store(&w->wallet[kind].say_retry, 3);
	for (int commit = 0; commit < 2; commit++) {
		tx = begin(w);
		assert_int_equal(try_all(w, "{\"sum\":\"10\"}"), TREATY_OK);
		assert_int_equal(live_end(w->t, tx, commit),
				 commit ? TREATY_STATUS_COMMITTED
					: TREATY_STATUS_ROLLBACKED);
		EACH_KIND(kind) {
			int what = commit ? 1 : 2;

			assert_int_equal(w->wallet[kind].verdicts[what][1], 1);
			assert_int_equal(w->wallet[kind].verdicts[what][2], 3);
			atomic_store(&w->wallet[kind].say_retry, 3);
		}
	}
	want_arrived(10);
}

/* The application registers, somebody rolls back, and the try comes then. */
static void test_a_late_try_is_kept_out(void **state)
{
	struct world *w = *state;

	EACH_KIND(kind) {
		enum treaty_barrier_verdict verdict;
		struct treaty_tcc_branch branch;
		struct treaty_tx *tx = begin(w);
		struct treaty_barrier b;
		struct cashier c;

		assert_int_equal(treaty_tcc_branch(w->t, w->wallet[kind].action,
						   "{\"sum\":\"1\"}", &branch),
				 TREATY_OK);
		assert_string_equal(branch.xid, treaty_xid(tx));
		assert_int_equal(live_end(w->t, tx, false),
				 TREATY_STATUS_ROLLBACKED);
		assert_int_equal(
			w->wallet[kind].verdicts[2][TREATY_BARRIER_EMPTY], 1);
		b = treaty_tcc_barrier_of(&branch);
		cashier_open(&c, kind, cashier_dsn(kind));
		assert_int_equal(cashier_begin(&c), OK);
		assert_int_equal(cashier_barrier(&c, &b, &verdict), OK);
		assert_int_equal(verdict, TREATY_BARRIER_SUSPENDED);
		cashier_rollback(&c);
		cashier_close(&c);
	}
	want_arrived(0);
}

static void test_a_try_of_the_applications_own_is_confirmed(void **state)
{
	struct world *w = *state;

	EACH_KIND(kind) {
		enum treaty_barrier_verdict verdict;
		struct treaty_tcc_branch branch;
		struct treaty_tx *tx = begin(w);
		struct treaty_barrier b;
		struct cashier c;

		assert_int_equal(treaty_tcc_branch(w->t, w->wallet[kind].action,
						   NULL, &branch),
				 TREATY_OK);
		b = treaty_tcc_barrier_of(&branch);
		cashier_open(&c, kind, cashier_dsn(kind));
		assert_int_equal(cashier_begin(&c), OK);
		assert_int_equal(cashier_barrier(&c, &b, &verdict), OK);
		assert_int_equal(verdict, TREATY_BARRIER_RUN);
		assert_int_equal(cashier_sql(&c, "UPDATE wallet SET balance ="
						 " balance - 5, frozen = 5"
						 " WHERE id = 0"),
				 OK);
		assert_int_equal(cashier_commit(&c), OK);
		cashier_close(&c);
		assert_int_equal(treaty_tcc_branch_save(w->t, &branch,
							"{\"sum\":\"5\"}"),
				 TREATY_OK);
		assert_int_equal(live_end(w->t, tx, true),
				 TREATY_STATUS_COMMITTED);
	}
	want_arrived(5);
}

/* The caller of a service registers the service's branch, of an action that it
 * offers by the same name, too, and that means something else there. */
static void test_a_branch_of_another_application_is_finished_there(void **state)
{
	struct world *w = *state;
	struct treaty_tcc_branch branch;
	struct wallet other;
	struct treaty_tx *tx;
	struct treaty *shop;

	shop = live_open(w->d.agents, "shop", 3);
	wallet_init(&other, CASHIER_PG, cashier_dsn(CASHIER_PG));
	wallet_offer(&other, shop, 0);
	assert_int_equal(treaty_begin(shop, "buy", 60000, &tx), TREATY_OK);
	EACH_KIND(kind)
		assert_int_equal(treaty_tcc_branch_of(
					 shop, "wallet", w->wallet[kind].action,
					 "{\"sum\":\"1\"}", &branch),
				 TREATY_OK);
	assert_int_equal(live_end(shop, tx, false), TREATY_STATUS_ROLLBACKED);
	EACH_KIND(kind)
		assert_int_equal(
			w->wallet[kind].verdicts[2][TREATY_BARRIER_EMPTY], 1);
	assert_int_equal(other.cancels, 0);
	assert_int_equal(treaty_close(shop), TREATY_OK);
	want_arrived(0);
}

/* ---- what will not end by itself ---- */

static void test_a_refused_confirm_hangs_and_is_not_repeated(void **state)
{
	struct world *w = *state;
	struct treaty_tx *tx;
	int status;

	tx = begin(w);
	assert_int_equal(try_all(w, "{\"sum\":\"10\"}"), TREATY_OK);
	atomic_store(&w->wallet[CASHIER_PG].say_refused, 1);
	OKAY(treaty_commit(tx));
	assert_int_equal(live_settled(w->t, treaty_xid(tx)),
			 TREATY_STATUS_COMMIT_FAILED);
	live_nap(500);
	assert_int_equal(w->wallet[CASHIER_PG].confirms, 1);
	assert_int_equal(treaty_status(w->t, treaty_xid(tx), &status),
			 TREATY_OK);
	assert_int_equal(status, TREATY_STATUS_COMMIT_FAILED);
	/* the others don't wait for it */
	for (int i = 0;
	     i < PATIENCE_MS / 20 && (cashier_arrived(CASHIER_MYSQL) != 10 ||
				      cashier_arrived(CASHIER_SQLITE) != 10);
	     i++)
		live_nap(20);
	assert_int_equal(cashier_arrived(CASHIER_MYSQL), 10);
	assert_int_equal(cashier_arrived(CASHIER_SQLITE), 10);
	assert_int_equal(cashier_arrived(CASHIER_PG), 0);
	assert_int_equal(treaty_release(tx), TREATY_OK);
}

static void test_retries_end_at_the_actions_limit(void **state)
{
	struct treaty_tx *tx;
	struct world w;

	(void)state;
	world_open(&w, 4);
	atomic_store(&w.wallet[CASHIER_MYSQL].say_retry, 1000);
	for (int commit = 0; commit < 2; commit++) {
		tx = begin(&w);
		assert_int_equal(try_all(&w, "{\"sum\":\"10\"}"), TREATY_OK);
		assert_int_equal(live_end(w.t, tx, commit),
				 commit ? TREATY_STATUS_COMMIT_FAILED
					: TREATY_STATUS_ROLLBACK_FAILED);
		live_nap(300);
	}
	assert_int_equal(w.wallet[CASHIER_MYSQL].cancels, 4);
	assert_int_equal(w.wallet[CASHIER_MYSQL].confirms, 4);
	want_arrived(10);
	world_close(&w);
}

static void test_ordered_phase_two_keeps_the_order(void **state)
{
	struct world *w = *state;
	const struct treaty_begin_options o = { .size = sizeof o,
						.name = "ordered",
						.timeout_ms = 60000,
						.ordered = true };
	static _Atomic int order;
	struct treaty_tx *tx;

	atomic_store(&order, 0);
	EACH_KIND(kind)
		w->wallet[kind].order = &order;
	atomic_store(&w->wallet[0].say_retry, 2); /* the others wait for it */
	assert_int_equal(treaty_begin_with(w->t, &o, &tx), TREATY_OK);
	assert_int_equal(try_all(w, "{\"sum\":\"10\"}"), TREATY_OK);
	assert_int_equal(live_end(w->t, tx, true), TREATY_STATUS_COMMITTED);
	assert_int_equal(w->wallet[0].clock, 2); /* 0, 1, 2: its third call */
	assert_int_equal(w->wallet[1].clock, 3);
	assert_int_equal(w->wallet[2].clock, 4);
	want_arrived(10);
}

/* ---- the participant that gets killed ---- */

/*
 * Modes: "serve" only offers the actions; "stall" makes one transaction,
 * commits it, and its confirm never comes back; "undecided" makes one that
 * nobody commits; "load" makes one after the other. Each decided commit is
 * told on stdout as a line.
 */
static int one(struct world *w, uint64_t i)
{
	struct treaty_tx *tx;
	int rc = treaty_begin(w->t, "load", 5000, &tx);

	if (rc != TREATY_OK)
		return rc;
	rc = try_all(w, "{\"sum\":\"10\"}");
	if (rc == TREATY_OK && i % 4 != 3)
		rc = treaty_commit(tx);
	else
		(void)treaty_rollback(tx, "load");
	if (rc == TREATY_OK && i % 4 != 3)
		child_tell("c");
	(void)treaty_release(tx);
	return rc;
}

static void undecided(struct world *w)
{
	struct treaty_tx *tx;

	if (treaty_begin(w->t, "undecided", 5000, &tx) == TREATY_OK &&
	    try_all(w, "{\"sum\":\"10\"}") == TREATY_OK)
		child_tell("u");
}

static _Noreturn void serve(const char *mode, const char *address)
{
	static struct world w;
	bool dies =
		strcmp(mode, "stall") == 0 || strcmp(mode, "undecided") == 0;

	w.t = live_open(address, "wallet", 3);
	EACH_KIND(kind) {
		wallet_init(&w.wallet[kind], kind, cashier_dsn(kind));
		w.wallet[kind].stall = dies;
		wallet_offer(&w.wallet[kind], w.t, 0);
	}
	if (strcmp(mode, "undecided") == 0)
		undecided(&w);
	if (strcmp(mode, "stall") == 0)
		(void)one(&w, 0);
	for (uint64_t i = 0; strcmp(mode, "load") == 0; i++)
		(void)one(&w, i);
	for (;;)
		live_nap(1000);
}

static void killed_in(struct world *w, const char *mode, int64_t arrives)
{
	struct child p = child_spawn(mode, w->d.agents), again;

	child_hear(&p, PATIENCE_MS, true);
	assert_int_equal(p.told, 1);
	live_nap(100);
	child_kill(&p);
	want_frozen(10);
	again = child_spawn("serve", w->d.agents);
	assert_true(live_quiet(&w->d));
	want_arrived(arrives);
	child_kill(&again);
}

static void test_killed_between_try_and_confirm(void **state)
{
	killed_in(*state, "stall", 10);
}

static void test_killed_between_try_and_the_decision(void **state)
{
	killed_in(*state, "undecided", 0);
}

static void test_a_killed_coordinator_remembers_the_decision(void **state)
{
	struct world *w = *state;
	struct child p, again;

	p = child_spawn("stall", w->d.agents);
	child_hear(&p, PATIENCE_MS, true);
	assert_int_equal(p.told, 1);
	treatyd_kill(&w->d);
	child_kill(&p);
	start_daemon(w);
	again = child_spawn("serve", w->d.agents);
	assert_true(live_quiet(&w->d));
	want_arrived(10);
	child_kill(&again);
}

/* Both are killed at random moments under load. */
static void test_kills_at_random_lose_no_money(void **state)
{
	struct world *w = *state;
	struct child p, again;
	uint64_t random = seed;
	int64_t arrived;
	int told = 0;

	for (int life = 0; life < 6; life++) {
		bool coordinator = random_next(&random) % 2 == 0;

		p = child_spawn("load", w->d.agents);
		child_hear(&p, PATIENCE_MS, true); /* it is at work */
		child_hear(&p, 600 + random_next(&random) % 300, false);
		if (coordinator) {
			treatyd_kill(&w->d);
			child_hear(&p, 100, false);
			start_daemon(w);
			child_hear(&p, 600, false);
		}
		child_kill(&p);
		told += p.told;
	}
	again = child_spawn("serve", w->d.agents);
	/* with the time-out of the last one that nobody decided */
	assert_true(live_quiet(&w->d));
	arrived = cashier_arrived(CASHIER_PG);
	print_message("%d commits were told, %d are there\n", told,
		      (int)(arrived / 10));
	want_arrived(arrived); /* all three agree */
	assert_true(arrived >= 10 * told);
	assert_true(told > 5);
	child_kill(&again);
}

/* ---- the example of the documentation ---- */

static void test_the_example_does_what_it_says(void **state)
{
	struct world *w = *state;
	char dsn[200], *file = dsn + strlen("sqlite:");
	struct cashier c;

	live_print(dsn, sizeof dsn, "sqlite:%s/example.db", servers.dir);
	cashier_open(&c, CASHIER_SQLITE, dsn);
	assert_int_equal(cashier_sql(&c, "CREATE TABLE wallet (id TEXT PRIMARY"
					 " KEY, balance INTEGER,"
					 " frozen INTEGER)"),
			 OK);
	assert_int_equal(
		cashier_sql(&c, "INSERT INTO wallet VALUES ('alice', 100, 0)"),
		OK);
	assert_int_equal(
		example_run(EXAMPLE_TCC, w->d.agents, file, "40", NULL), 0);
	assert_int_equal(cashier_number(&c, "SELECT balance FROM wallet"), 60);
	assert_int_equal(cashier_number(&c, "SELECT frozen FROM wallet"), 0);
	assert_int_equal(
		example_run(EXAMPLE_TCC, w->d.agents, file, "40", "no", NULL),
		0);
	assert_int_equal(
		example_run(EXAMPLE_TCC, w->d.agents, file, "70", NULL), 1);
	assert_int_equal(cashier_number(&c, "SELECT balance FROM wallet"), 60);
	assert_int_equal(cashier_number(&c, "SELECT frozen FROM wallet"), 0);
	cashier_close(&c);
}

static struct world world;

static int set_up_open(void **state)
{
	world_open(&world, 0);
	*state = &world;
	return 0;
}

static int set_up_prepared(void **state)
{
	world_prepare(&world);
	*state = &world;
	return 0;
}

static int tear_down(void **state)
{
	world_close(*state);
	return 0;
}

static int start(void **state)
{
	seed = live_seed(seed);
	return servers_up(state);
}

/* Tests that find the world in *state: open, or only prepared. */
#define OPEN(test) cmocka_unit_test_setup_teardown(test, set_up_open, tear_down)
#define PREPARED(test)                                                         \
	cmocka_unit_test_setup_teardown(test, set_up_prepared, tear_down)

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		OPEN(test_commit_confirms_every_branch),
		OPEN(test_rollback_cancels_every_branch),
		OPEN(test_a_refused_try_is_cancelled_empty),
		OPEN(test_what_try_wrote_reaches_confirm_past_a_crash),
		OPEN(test_what_try_saved_reaches_cancel_though_it_failed),
		OPEN(test_a_try_that_is_overtaken_by_its_cancel_fails),
		OPEN(test_after_the_time_out_there_is_no_try),
		OPEN(test_duplicates_move_no_more_money),
		OPEN(test_a_late_try_is_kept_out),
		OPEN(test_a_try_of_the_applications_own_is_confirmed),
		OPEN(test_a_refused_confirm_hangs_and_is_not_repeated),
		cmocka_unit_test(test_retries_end_at_the_actions_limit),
		OPEN(test_ordered_phase_two_keeps_the_order),
		OPEN(test_a_branch_of_another_application_is_finished_there),
		PREPARED(test_killed_between_try_and_confirm),
		PREPARED(test_killed_between_try_and_the_decision),
		PREPARED(test_a_killed_coordinator_remembers_the_decision),
		PREPARED(test_kills_at_random_lose_no_money),
		PREPARED(test_the_example_does_what_it_says),
	};

	if (child_is(argc, argv))
		serve(argv[1], argv[2]);
	return cmocka_run_group_tests(tests, start, servers_down);
}
