/* Rests are counted, not timed: the kernel says how often a thread went to sleep. */
#include "tc/store/pace.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <sys/resource.h>
#include <time.h>

#define STEPS 40

static long sleeps(void)
{
	struct rusage used;

	assert_int_equal(getrusage(RUSAGE_THREAD, &used), 0);
	return used.ru_nvcsw;
}

/* In work that has STEPS of a millisecond each. */
static long rests(struct pace *p)
{
	long before = sleeps();

	for (int i = 0; i < STEPS; i++) {
		clock_t until = clock() + CLOCKS_PER_SEC / 1000;

		while (clock() < until)
			continue;
		pace_keep(p);
	}
	return sleeps() - before;
}

static void test_work_rests_only_while_nobody_waits_for_it(void **state)
{
	struct pace p = { 0 };

	(void)state;
	assert_true(rests(&p) < STEPS / 4);
	for (int round = 0; round < 2; round++) {
		pace_begin(&p);
		assert_true(rests(&p) > STEPS / 2);
		pace_hurry(&p);
		assert_true(rests(&p) < STEPS / 4);
	}
}

static void test_short_steps_share_a_rest(void **state)
{
	const long calls = 100000, before = sleeps();
	struct pace p = { 0 };

	(void)state;
	pace_begin(&p);
	for (long i = 0; i < calls; i++)
		pace_keep(&p);
	assert_true(sleeps() - before < calls / 10);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_work_rests_only_while_nobody_waits_for_it),
		cmocka_unit_test(test_short_steps_share_a_rest),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
