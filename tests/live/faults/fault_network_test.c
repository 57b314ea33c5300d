/*
 * Tellers behind a bad network, and processes that stand still without being
 * dead. Money moves on as soon as it can, and is neither made nor lost.
 */
#include "base/hash.h"
#include "tests/live/support/bank.h"
#include "tests/live/support/wire.h"

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include <cmocka.h>

static struct bank bank;
static struct wire wire;

static int start(void **state)
{
	const struct teller_job job = { .transfers = 3, .timeout_ms = 5000 };

	(void)state;
	bank_open(&bank);
	wire_start(&wire, bank.d.agents);
	assert_int_equal(bank_wait(bank_hire(&bank, &job)), 0);
	return 0;
}

static int stop(void **state)
{
	(void)state;
	wire_stop(&wire);
	bank_close(&bank);
	return 0;
}

static pid_t hire_behind_wire(void)
{
	const struct teller_job job = { .transfers = -1,
					.rollbacks = 20,
					.timeout_ms = 2000,
					.agents = wire.address };

	return bank_hire(&bank, &job);
}

static void await_some_more(void)
{
	bank_await_more(&bank, 3);
}

/* ---- partitions ---- */

static void test_work_goes_on_after_each_partition(void **state)
{
	pid_t teller = hire_behind_wire();

	(void)state;
	await_some_more();
	for (int way = 1; way <= 3; way++) { /* up, down, both */
		atomic_store(&wire.c->hold_up, way & 1);
		atomic_store(&wire.c->hold_down, way >> 1);
		live_nap(400);
		/* short: what was held arrives late; long: it is lost */
		if (way == 3)
			live_nap(1700);
		atomic_store(&wire.c->hold_up, 0);
		atomic_store(&wire.c->hold_down, 0);
		await_some_more();
	}
	bank_fire(teller);
	bank_heal(&bank);
}

/* treatyd has done what it was asked, the answer never arrives. */
static void test_a_lost_answer_is_asked_for_again(void **state)
{
	pid_t teller = hire_behind_wire();

	(void)state;
	await_some_more();
	for (int i = 0; i < 12; i++) {
		atomic_store(&wire.c->hold_down, 1);
		live_nap(30);
		wire_cut(&wire);
		atomic_store(&wire.c->hold_down, 0);
		if (i % 4 == 3)
			await_some_more();
	}
	bank_fire(teller);
	bank_heal(&bank);
}

/* The connection looks healthy and passes nothing, for ever. */
static void test_a_half_open_connection_is_replaced(void **state)
{
	pid_t teller = hire_behind_wire();
	unsigned links;

	(void)state;
	await_some_more();
	links = atomic_load(&wire.c->links);
	wire_freeze(&wire);
	await_some_more();
	assert_true(atomic_load(&wire.c->links) > links);
	bank_fire(teller);
	wire_cut(&wire);
	bank_heal(&bank);
}

static void do_harm(uint64_t *random)
{
	switch (random_next(random) % 5) {
	case 0:
		wire_cut(&wire);
		break;
	case 1:
		atomic_store(&wire.c->hold_up, 1);
		break;
	case 2:
		atomic_store(&wire.c->hold_down, 1);
		break;
	case 3:
		atomic_store(&wire.c->refuse, 1);
		wire_cut(&wire);
		break;
	default:
		atomic_store(&wire.c->chop, 7);
		break;
	}
}

static void be_good(void)
{
	atomic_store(&wire.c->hold_up, 0);
	atomic_store(&wire.c->hold_down, 0);
	atomic_store(&wire.c->refuse, 0);
	atomic_store(&wire.c->chop, 0);
}

static void test_money_survives_a_bad_network(void **state)
{
	uint64_t random = live_seed(4711), end = live_now_ms() + 3500;
	pid_t tellers[2] = { hire_behind_wire(), hire_behind_wire() };

	(void)state;
	await_some_more();
	while (live_now_ms() < end) {
		do_harm(&random);
		live_nap(50 + random_next(&random) % 250);
		if (random_next(&random) % 2)
			wire_cut(&wire); /* and what was held is lost */
		be_good();
		live_nap(random_next(&random) % 250);
	}
	await_some_more();
	bank_fire(tellers[0]);
	bank_fire(tellers[1]);
	bank_heal(&bank);
}

/* ---- standing still ---- */

static void test_a_coordinator_that_stood_still_goes_on(void **state)
{
	pid_t teller = hire_behind_wire();

	(void)state;
	await_some_more();
	treatyd_signal(&bank.d, SIGSTOP);
	live_nap(2000); /* transactions time out, agents give it up */
	treatyd_signal(&bank.d, SIGCONT);
	await_some_more();
	bank_fire(teller);
	bank_heal(&bank);
}

/* False: it has ended without coming to its moment. */
static bool comes_to_stop(pid_t teller)
{
	int status = 0;

	for (int ms = 0; ms < PATIENCE_MS; ms += 5) {
		if (waitpid(teller, &status, WUNTRACED | WNOHANG) == teller)
			return WIFSTOPPED(status);
		live_nap(5);
	}
	fail_msg("the teller does nothing");
	return false;
}

/* A teller that sleeps at this moment. If its transfers are all over before,
 * because the machine is busy, another one has twice the time. */
static pid_t hire_sleeper(enum moment moment)
{
	struct teller_job job = { .moment = moment,
				  .sleeps = true,
				  .transfers = 5,
				  .timeout_ms = 700 };
	pid_t teller = bank_hire(&bank, &job);

	while (!comes_to_stop(teller)) {
		job.timeout_ms *= 2;
		assert_true(job.timeout_ms < PATIENCE_MS);
		teller = bank_hire(&bank, &job);
	}
	return teller;
}

/* Nothing is undecided any more. The sleeper may still hold rows that the undo
 * of its branches needs, so these get only a moment. */
static void await_time_out(void)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;
	bool over = false;

	while (!over) {
		char *answer = live_http(
			&bank.d, "GET /api/v1/transactions?status=Begin", NULL);

		assert_int_equal(live_http_code(answer), 200);
		over = strstr(answer, "\"transactions\":[]") != NULL;
		free(answer);
		assert_true(live_now_ms() < end);
		live_nap(10);
	}
	live_nap(200);
}

/*
 * A participant sleeps between two steps until its transaction was rolled back
 * without it, then goes on as if nothing had happened: the late phase one must
 * not stay, the late commit must hear the truth.
 */
static void test_who_slept_through_the_rollback_changes_nothing(void **state)
{
	static const enum moment moments[] = { MOMENT_REGISTERING,
					       MOMENT_REGISTERED,
					       MOMENT_ONE_SIDE_DONE,
					       MOMENT_COMMITTING };
	const struct teller_job serve = { .transfers = 0 };
	pid_t other = bank_hire(&bank, &serve);

	(void)state;
	for (int i = 0; i < 4; i++) {
		pid_t teller = hire_sleeper(moments[i]);

		await_time_out();
		assert_int_equal(kill(teller, SIGCONT), 0);
		assert_int_equal(bank_wait(teller), 0);
	}
	bank_fire(other);
	bank_heal(&bank);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_work_goes_on_after_each_partition),
		cmocka_unit_test(test_a_lost_answer_is_asked_for_again),
		cmocka_unit_test(test_a_half_open_connection_is_replaced),
		cmocka_unit_test(test_money_survives_a_bad_network),
		cmocka_unit_test(test_a_coordinator_that_stood_still_goes_on),
		cmocka_unit_test(
			test_who_slept_through_the_rollback_changes_nothing),
	};

	bank_teller(argc, argv);
	return cmocka_run_group_tests_name("fault_network", tests, start, stop);
}
