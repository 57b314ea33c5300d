#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "brokers/relay/dedup.h"

#define ALL ((size_t)DEDUP_MAX)

static const char *id(size_t n)
{
	static char text[64];

	(void)snprintf(text, sizeof text, "tc:7090:%zu/%zu/action", n, n + 1);
	return text;
}

static void test_what_is_on_its_way_or_done_is_known(void **state)
{
	struct dedup *r = dedup_new();

	(void)state;
	assert_non_null(r);
	assert_int_equal(dedup_begin(r, id(1)), DEDUP_NEW);
	assert_int_equal(dedup_begin(r, id(2)), DEDUP_NEW);
	assert_int_equal(dedup_begin(r, id(1)), DEDUP_SENT);
	dedup_end(r, id(1), false);
	assert_int_equal(dedup_begin(r, id(1)), DEDUP_NEW);
	dedup_end(r, id(1), true);
	assert_int_equal(dedup_begin(r, id(1)), DEDUP_DONE);
	assert_int_equal(dedup_begin(r, id(2)), DEDUP_SENT);
	dedup_end(r, id(9), true);
	assert_int_equal(dedup_begin(r, id(9)), DEDUP_NEW);
	dedup_release(r);
}

static void test_the_oldest_are_forgotten(void **state)
{
	struct dedup *r = dedup_new();

	(void)state;
	assert_non_null(r);
	for (size_t i = 0; i < 3 * ALL; i++) {
		assert_int_equal(dedup_begin(r, id(i)), DEDUP_NEW);
		dedup_end(r, id(i), i % 2);
	}
	for (size_t i = 3 * ALL; i-- > 2 * ALL;)
		if (i % 2)
			assert_int_equal(dedup_begin(r, id(i)), DEDUP_DONE);
	assert_int_equal(dedup_begin(r, id(2 * ALL - 1)), DEDUP_NEW);
	dedup_release(r);
}

static void test_it_lives_as_long_as_one_of_its_users(void **state)
{
	struct dedup *r = dedup_new(), *next;

	(void)state;
	assert_non_null(r);
	assert_int_equal(dedup_begin(r, id(1)), DEDUP_NEW);
	next = dedup_share(r);
	dedup_end(r, id(1), true);
	dedup_release(r);
	assert_int_equal(dedup_begin(next, id(1)), DEDUP_DONE);
	dedup_release(next);
	dedup_release(NULL);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_what_is_on_its_way_or_done_is_known),
		cmocka_unit_test(test_the_oldest_are_forgotten),
		cmocka_unit_test(test_it_lives_as_long_as_one_of_its_users),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
