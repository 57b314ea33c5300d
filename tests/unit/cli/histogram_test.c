#include "tc/cli/bench/histogram.h"

#include "tests/fakes/asserts.h"

static void test_percentiles_are_a_thirty_second_off_at_most(void **state)
{
	static struct latency_histogram s;

	(void)state;
	memset(&s, 0, sizeof s);
	assert_int_equal(latency_histogram_quantile_us(&s, 990), 0);
	for (uint64_t us = 1; us <= 1000000; us++)
		latency_histogram_add(&s, us);
	for (unsigned of_1000 = 1; of_1000 <= 1000; of_1000++) {
		uint64_t true_us = (uint64_t)of_1000 * 1000;
		uint64_t us = latency_histogram_quantile_us(&s, of_1000);

		assert_true(us >= true_us);
		assert_true(us <= true_us + true_us / 32);
	}
	assert_int_equal(latency_histogram_quantile_us(&s, 1000), 1000000);
	assert_int_equal(s.max_us, 1000000);
}

static void test_joined_ones_are_as_if_counted_together(void **state)
{
	static struct latency_histogram all, a, b;

	(void)state;
	for (uint64_t us = 0; us < 70000; us += 7) {
		latency_histogram_add(&all, us);
		latency_histogram_add(us % 2 ? &a : &b, us);
	}
	latency_histogram_merge(&a, &b);
	assert_memory_equal(&a, &all, sizeof all);
}

static void test_the_longest_times_have_a_place(void **state)
{
	static struct latency_histogram s;

	(void)state;
	latency_histogram_add(&s, 3);
	latency_histogram_add(&s, UINT64_MAX);
	assert_int_equal(latency_histogram_quantile_us(&s, 500), 3);
	assert_int_equal(latency_histogram_quantile_us(&s, 1000), UINT64_MAX);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_percentiles_are_a_thirty_second_off_at_most),
		cmocka_unit_test(test_joined_ones_are_as_if_counted_together),
		cmocka_unit_test(test_the_longest_times_have_a_place),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
