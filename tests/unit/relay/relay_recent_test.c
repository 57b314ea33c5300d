#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "brokers/relay/recent.h"

#define ALL ((size_t)RECENT_MAX)

static const char *id(size_t n)
{
	static char text[64];

	(void)snprintf(text, sizeof text, "tc:7090:%zu/%zu/action", n, n + 1);
	return text;
}

static void test_what_is_on_its_way_or_done_is_known(void **state)
{
	struct recent *r = recent_new();

	(void)state;
	assert_non_null(r);
	assert_int_equal(recent_begin(r, id(1)), RECENT_NEW);
	assert_int_equal(recent_begin(r, id(2)), RECENT_NEW);
	assert_int_equal(recent_begin(r, id(1)), RECENT_SENT);
	recent_end(r, id(1), false);
	assert_int_equal(recent_begin(r, id(1)), RECENT_NEW);
	recent_end(r, id(1), true);
	assert_int_equal(recent_begin(r, id(1)), RECENT_DONE);
	assert_int_equal(recent_begin(r, id(2)), RECENT_SENT);
	recent_end(r, id(9), true);
	assert_int_equal(recent_begin(r, id(9)), RECENT_NEW);
	recent_leave(r);
}

static void test_the_oldest_are_forgotten(void **state)
{
	struct recent *r = recent_new();

	(void)state;
	assert_non_null(r);
	for (size_t i = 0; i < 3 * ALL; i++) {
		assert_int_equal(recent_begin(r, id(i)), RECENT_NEW);
		recent_end(r, id(i), i % 2);
	}
	for (size_t i = 3 * ALL; i-- > 2 * ALL;)
		if (i % 2)
			assert_int_equal(recent_begin(r, id(i)), RECENT_DONE);
	assert_int_equal(recent_begin(r, id(2 * ALL - 1)), RECENT_NEW);
	recent_leave(r);
}

static void test_it_lives_as_long_as_one_of_its_users(void **state)
{
	struct recent *r = recent_new(), *next;

	(void)state;
	assert_non_null(r);
	assert_int_equal(recent_begin(r, id(1)), RECENT_NEW);
	next = recent_share(r);
	recent_end(r, id(1), true);
	recent_leave(r);
	assert_int_equal(recent_begin(next, id(1)), RECENT_DONE);
	recent_leave(next);
	recent_leave(NULL);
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
