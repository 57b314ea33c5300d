#include "rm-agent/barrier/barrier_claim.h"
#include "tests/live/support/cashier.h"
#include "tests/live/support/servers.h"

#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/* One thread drives both connections, so a wait without a limit would never end. */

static int claim(struct cashier *t, const char *gid, const char *op,
		 enum treaty_barrier_verdict *verdict)
{
	const struct treaty_barrier b = {
		.trans_type = "saga", .gid = gid, .branch_id = "7", .op = op
	};

	assert_int_equal(cashier_begin(t), OK);
	return t->kind == CASHIER_PG
		       ? barrier_claim_pg(t->native, &b, false, verdict)
		       : barrier_claim_mysql(t->native, &b, false, verdict);
}

static void check_repeats(enum cashier_kind kind)
{
	static const char *const repeats[] = { "action", "compensate" };
	enum treaty_barrier_verdict verdict;
	struct cashier hung, other;

	cashier_open(&hung, kind, cashier_dsn(kind));
	cashier_open(&other, kind, cashier_dsn(kind));
	cashier_tables(&hung);
	if (kind == CASHIER_MYSQL)
		assert_int_equal(
			cashier_sql(&other,
				    "SET innodb_lock_wait_timeout = 7777"),
			OK);
	assert_int_equal(claim(&hung, "a", "action", &verdict), OK);
	for (size_t i = 0; i < ARRAY_LEN(repeats); i++) {
		assert_int_equal(claim(&other, "a", repeats[i], &verdict),
				 E_TIMEOUT);
		assert_non_null(strstr(treaty_last_error(),
				       "branch 7 of a is still running"));
		cashier_rollback(&other);
	}
	assert_int_equal(claim(&other, "b", "action", &verdict), OK);
	assert_int_equal(verdict, TREATY_BARRIER_RUN);
	if (kind == CASHIER_MYSQL)
		assert_int_equal(
			cashier_number(&other,
				       "SELECT @@innodb_lock_wait_timeout"),
			7777);
	assert_int_equal(cashier_commit(&other), OK);

	assert_int_equal(cashier_commit(&hung), OK);
	assert_int_equal(claim(&other, "a", "action", &verdict), OK);
	assert_int_equal(verdict, TREATY_BARRIER_DUPLICATE);
	cashier_rollback(&other);
	cashier_close(&other);
	cashier_close(&hung);
}

static void test_a_repeat_does_not_wait_for_a_hung_call(void **state)
{
	(void)state;
	check_repeats(CASHIER_PG);
	check_repeats(CASHIER_MYSQL);
}

static void *commit_late(void *cashier)
{
	(void)poll(NULL, 0, 1500); /* longer than the default's wait */
	return cashier_commit(cashier) == OK ? cashier : NULL;
}

static void test_with_compat_0_4_a_repeat_waits(void **state)
{
	enum treaty_barrier_verdict verdict;
	struct cashier slow, other;
	pthread_t thread;
	void *committed;

	(void)state;
	assert_int_equal(setenv("TREATY_COMPAT", "0.4", 1), 0);
	cashier_open(&slow, CASHIER_PG, cashier_dsn(CASHIER_PG));
	cashier_open(&other, CASHIER_PG, cashier_dsn(CASHIER_PG));
	cashier_tables(&slow);
	assert_int_equal(claim(&slow, "c", "action", &verdict), OK);
	assert_int_equal(pthread_create(&thread, NULL, commit_late, &slow), 0);
	assert_int_equal(claim(&other, "c", "action", &verdict), OK);
	assert_int_equal(verdict, TREATY_BARRIER_DUPLICATE);
	assert_int_equal(pthread_join(thread, &committed), 0);
	assert_non_null(committed);
	cashier_rollback(&other);
	cashier_close(&other);
	cashier_close(&slow);
	assert_int_equal(unsetenv("TREATY_COMPAT"), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_repeat_does_not_wait_for_a_hung_call),
		cmocka_unit_test(test_with_compat_0_4_a_repeat_waits),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
