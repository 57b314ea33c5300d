#include "tc/door/http/server/rate.h"

#include "base/hash.h"
#include "tests/fakes/flaky.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

static struct http_rate *rate;
static uint64_t now_ms, wait_ms;

static void open_rate(uint64_t per_s, uint64_t burst, size_t places)
{
	const struct http_rate_config config = {
		.of = { [RATE_STRANGER] = { per_s, burst },
			[RATE_KNOWN] = { per_s * 10, burst * 10 } },
		.places = places,
		.seed = 42,
	};

	assert_int_equal(http_rate_new(&rate, &mem_heap, &config), OK);
	now_ms = 1000000;
}

static int teardown(void **state)
{
	(void)state;
	http_rate_free(rate);
	rate = NULL;
	return 0;
}

static bool stranger(const char *address)
{
	return http_rate_take(rate, RATE_STRANGER, bytes_of(address), now_ms,
			      &wait_ms);
}

static size_t how_many(const char *address)
{
	size_t n = 0;

	while (stranger(address))
		n++;
	return n;
}

static void test_a_burst_is_let_in_and_then_so_many_a_second(void **state)
{
	(void)state;
	open_rate(10, 50, 64);
	assert_int_equal(how_many("a"), 50);
	assert_int_equal(wait_ms, 100);
	now_ms += 99;
	assert_false(stranger("a"));
	assert_int_equal(wait_ms, 1);
	now_ms += 1;
	assert_true(stranger("a"));
	assert_false(stranger("a"));
	now_ms += 1000;
	assert_int_equal(how_many("a"), 10);
	now_ms += 4999;
	assert_int_equal(how_many("a"), 49);
	now_ms += UINT64_C(1) << 60;
	assert_int_equal(how_many("a"), 50);
}

/* Many small steps bring what one large one does. */
static void test_asking_in_vain_costs_nothing(void **state)
{
	size_t n = 0;

	(void)state;
	open_rate(7, 1, 64);
	assert_true(stranger("a"));
	for (int ms = 0; ms < 100000; ms++) {
		now_ms++;
		n += stranger("a");
	}
	assert_int_equal(n, 700 - 1); /* 142.86 ms each: the last is due soon */
}

static void test_addresses_do_not_share(void **state)
{
	(void)state;
	open_rate(10, 5, 64);
	assert_int_equal(how_many("a"), 5);
	assert_int_equal(how_many("b"), 5);
}

static void test_who_is_known_does_not_suffer_from_strangers(void **state)
{
	(void)state;
	open_rate(10, 5, 64);
	assert_int_equal(how_many("a"), 5);
	for (int i = 0; i < 50; i++)
		assert_true(http_rate_take(rate, RATE_KNOWN, BYTES("a"), now_ms,
					   &wait_ms));
	assert_false(
		http_rate_take(rate, RATE_KNOWN, BYTES("a"), now_ms, &wait_ms));
	assert_int_equal(wait_ms, 10);
}

static void test_what_is_given_back_can_be_taken_again(void **state)
{
	(void)state;
	open_rate(10, 5, 64);
	http_rate_give_back(rate, RATE_STRANGER, BYTES("a"));
	assert_int_equal(how_many("a"), 5);
	http_rate_give_back(rate, RATE_STRANGER, BYTES("a"));
	assert_int_equal(how_many("a"), 1);
	for (int i = 0; i < 100; i++)
		http_rate_give_back(rate, RATE_STRANGER, BYTES("a"));
	assert_int_equal(how_many("a"), 5); /* no more than fits in */
}

static void test_zero_is_no_limit(void **state)
{
	(void)state;
	open_rate(0, 5, 64);
	for (int i = 0; i < 10000; i++)
		assert_true(stranger("a"));
	http_rate_give_back(rate, RATE_STRANGER, BYTES("a"));
}

static void test_a_flood_of_addresses_frees_nobody_who_is_empty(void **state)
{
	size_t n = 0;

	(void)state;
	open_rate(1, 100, 8); /* one set */
	assert_int_equal(how_many("bad"), 100);
	for (uint64_t i = 1; i < 10000; i++) {
		char name[9] = { 0 };

		memcpy(name, &i, sizeof i);
		n += http_rate_take(rate, RATE_STRANGER,
				    (struct bytes){ (uint8_t *)name, 8 },
				    now_ms, &wait_ms);
	}
	assert_int_equal(n, 9999);     /* all of them are let in, */
	assert_false(stranger("bad")); /* and it is not forgotten */
}

/* Against the plainest model: units of each address in a table. */
static void test_it_does_what_a_plain_table_does(void **state)
{
	uint64_t seed = 7, units[5], at[5];

	(void)state;
	open_rate(30, 20, 1024);
	for (size_t i = 0; i < 5; i++) {
		units[i] = 20000;
		at[i] = now_ms;
	}
	for (int step = 0; step < 200000; step++) {
		size_t who = random_next(&seed) % 5;
		const char name[2] = { (char)('a' + who), '\0' };
		bool let_in;

		now_ms += random_next(&seed) % 10;
		units[who] += (now_ms - at[who]) * 30;
		if (units[who] > 20000)
			units[who] = 20000;
		at[who] = now_ms;
		let_in = units[who] >= 1000;
		if (let_in)
			units[who] -= 1000;
		assert_int_equal(stranger(name), let_in);
		if (!let_in)
			assert_int_equal(wait_ms,
					 (1000 - units[who] + 29) / 30);
	}
}

static void test_no_memory_is_said(void **state)
{
	struct http_rate_config config;
	struct flaky f;

	(void)state;
	http_rate_default(&config);
	flaky_init(&f, 0);
	assert_int_equal(http_rate_new(&rate, &f.mem, &config), E_NOMEM);
	assert_int_equal(f.live, 0);
	http_rate_free(NULL);
}

#define RATE_TEST(f) cmocka_unit_test_teardown(f, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		RATE_TEST(test_a_burst_is_let_in_and_then_so_many_a_second),
		RATE_TEST(test_asking_in_vain_costs_nothing),
		RATE_TEST(test_addresses_do_not_share),
		RATE_TEST(test_who_is_known_does_not_suffer_from_strangers),
		RATE_TEST(test_what_is_given_back_can_be_taken_again),
		RATE_TEST(test_zero_is_no_limit),
		RATE_TEST(test_a_flood_of_addresses_frees_nobody_who_is_empty),
		RATE_TEST(test_it_does_what_a_plain_table_does),
		RATE_TEST(test_no_memory_is_said),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
