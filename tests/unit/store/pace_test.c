/* Rests are counted: the kernel says how often a thread went to sleep. Of their length
 * only the least is sure. */
#include "base/os/clock.h"
#include "tc/store/sqlite/pace.h"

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

static void test_a_wait_for_the_disk_is_followed_by_a_longer_rest(void **state)
{
	const struct timespec sync = { .tv_nsec = 1500000 };
	struct pace p = { 0 };
	uint64_t from_us;

	(void)state;
	pace_begin(&p);
	assert_int_equal(nanosleep(&sync, NULL), 0);
	from_us = clock_us();
	pace_keep(&p);
	assert_true(clock_us() - from_us >= 3000);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_work_rests_only_while_nobody_waits_for_it),
		cmocka_unit_test(test_short_steps_share_a_rest),
		cmocka_unit_test(
			test_a_wait_for_the_disk_is_followed_by_a_longer_rest),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
