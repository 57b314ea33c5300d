#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tc/host/telemetry/trend.h"
#include "tests/fakes/flaky.h"

/* What the last hour is said to have been like. */

static struct trend trend;
static struct metrics metrics;
static struct core_stats core;

static int setup(void **state)
{
	(void)state;
	trend = (struct trend){ 0 };
	core = (struct core_stats){ .begun = 1000 };
	return metrics_init(&metrics, &mem_heap);
}

static int teardown(void **state)
{
	(void)state;
	metrics_fini(&metrics);
	return 0;
}

static void look(uint64_t now_ms)
{
	trend_look(&trend, now_ms, &core, core.gtx_now / 2, &metrics);
}

static void expect(uint64_t now_ms, const char *part)
{
	struct buf b;

	buf_init(&b, &mem_heap);
	trend_write(&trend, now_ms, 1000000 + now_ms, &b);
	assert_non_null(strstr(buf_text(&b), part));
	buf_fini(&b);
}

static void test_a_step_has_what_came_in_it(void **state)
{
	(void)state;
	look(100);
	expect(100, "\"until\":null,\"counts\":{\"begun\":[],");
	core.begun += 7;
	look(5099);
	expect(5099, "\"begun\":[],");
	look(5100);
	core.begun += 3;
	core.hung++;
	core.gtx_now = 8;
	look(10200);
	expect(10200, "\"begun\":[7,3],\"committed\":[0,0]");
	expect(10200, "\"hung\":[0,1]");
	expect(10200, "\"levels\":{\"active\":[0,8],\"stuck\":[0,4]}");
	expect(10200, "\"until\":\"1970-01-01T00:16:50.100Z\"");
}

/* Who sleeps for long has done nothing, but for what woke him last. */
static void test_a_long_sleep_is_empty_steps(void **state)
{
	(void)state;
	look(100);
	core.begun += 7;
	look(20100);
	expect(20100, "\"begun\":[7,0,0,0]");
}

static void test_only_the_last_hour_is_kept(void **state)
{
	(void)state;
	look(0);
	look(5);
	for (uint64_t i = 1; i <= TREND_STEPS + 2; i++) {
		core.begun = 1000 + i * i;
		look(5 + i * TREND_STEP_MS);
	}
	assert_int_equal(trend.n, TREND_STEPS + 2);
	expect(5, "\"begun\":[5,7,9,");
	expect(5, ",1441,1443],"); /* 722² - 721² */
}

static void test_of_times_95_in_100_were_below(void **state)
{
	struct histogram *h = &metrics.request[ASK_BEGIN];

	(void)state;
	histogram_add(h, h->bounds[5]);
	look(100);
	look(5100);
	expect(5100, "\"p95_us\":{\"begin\":[null],\"decide\":[null]");
	for (int i = 0; i < 95; i++)
		histogram_add(h, h->bounds[0]);
	for (int i = 0; i < 5; i++)
		histogram_add(h, h->bounds[h->n_bounds - 1] + 1);
	look(10100);
	assert_int_equal(trend.steps[1].p95_us[TREND_BEGIN], h->bounds[0]);
	histogram_add(h, h->bounds[h->n_bounds - 1] + 1);
	look(15100);
	assert_int_equal(trend.steps[2].p95_us[TREND_BEGIN],
			 h->bounds[h->n_bounds - 1]);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_a_step_has_what_came_in_it,
						setup, teardown),
		cmocka_unit_test_setup_teardown(
			test_a_long_sleep_is_empty_steps, setup, teardown),
		cmocka_unit_test_setup_teardown(test_only_the_last_hour_is_kept,
						setup, teardown),
		cmocka_unit_test_setup_teardown(
			test_of_times_95_in_100_were_below, setup, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
