#include "base/backoff.h"
#include "base/bytes.h"
#include "base/decimal.h"

#include <ctype.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void test_backoff_doubles_up_to_its_limit(void **state)
{
	static const uint64_t pauses[] = {
		100, 200, 400, 800, 1600, 2000, 2000
	};
	struct backoff b = { 0 };

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(pauses); i++) {
		backoff_fail(&b, 7);
		assert_int_equal(b.until_ms, 7 + pauses[i]);
	}
	backoff_reset(&b);
	backoff_fail(&b, 0);
	assert_int_equal(b.until_ms, 100);
	assert_int_equal(backoff_next(UINT64_MAX - 1, 0, UINT64_MAX),
			 UINT64_MAX);
}

static void test_digits_are_read_up_to_a_limit(void **state)
{
	static const char *const bad[] = {
		"", "-1", "+1", "1 ", "1.0", "18446744073709551616"
	};
	uint64_t n = 0;

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(bad); i++)
		assert_false(decimal_read(bytes_of(bad[i]), UINT64_MAX, &n));
	assert_false(decimal_read(BYTES("7"), 6, &n));
	assert_true(
		decimal_read(BYTES("018446744073709551615"), UINT64_MAX, &n));
	assert_int_equal(n, UINT64_MAX);
	assert_int_equal(decimal_prefix(BYTES("42 Changed: 7")), 42);
	assert_true(decimal_is_integer(BYTES("-10")));
	assert_false(decimal_is_integer(BYTES("-0")));
}

static void test_only_ascii_letters_have_a_case(void **state)
{
	struct bytes word = BYTES("SeLeCt");

	(void)state;
	for (int c = 0; c <= UINT8_MAX; c++)
		assert_int_equal(ascii_lower((uint8_t)c), tolower(c));
	assert_true(bytes_is_nocase(word, "selECT"));
	assert_false(bytes_is_nocase(word, "sel"));
	word.len--;
	assert_false(bytes_starts_nocase(word, "select"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_backoff_doubles_up_to_its_limit),
		cmocka_unit_test(test_digits_are_read_up_to_a_limit),
		cmocka_unit_test(test_only_ascii_letters_have_a_case),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
