#include "tc/door/http/value.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void test_an_integer_has_many_spellings(void **state)
{
	static const struct {
		const char *text;
		uint64_t value;
	} good[] = {
		{ "30000", 30000 },
		{ "30000.0", 30000 },
		{ "3e4", 30000 },
		{ "3.0E+4", 30000 },
		{ "0.03e6", 30000 },
		{ "3000000e-2", 30000 },
		{ "0", 0 },
		{ "0.000", 0 },
		{ "0e99999999999999999999999", 0 },
		{ "1.8446744073709551615e19", UINT64_MAX },
	};
	uint64_t n;

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(good); i++) {
		assert_true(http_json_integer(bytes_of(good[i].text),
					      UINT64_MAX, &n));
		assert_int_equal(n, good[i].value);
	}
}

static void test_nothing_is_rounded(void **state)
{
	static const char *const bad[] = {
		"0.5",
		"30000.00000000000000000001",
		"3e-1",
		"-1",
		"18446744073709551616",
		"2e19",
		"1e99999999999999999999999",
		"1e-99999999999999999999999",
		"\"3\"",
		"true",
	};
	uint64_t n;

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(bad); i++)
		assert_false(
			http_json_integer(bytes_of(bad[i]), UINT64_MAX, &n));
	assert_true(http_json_integer(BYTES("6e4"), 60000, &n));
	assert_false(http_json_integer(BYTES("6.0001e4"), 60000, &n));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_an_integer_has_many_spellings),
		cmocka_unit_test(test_nothing_is_rounded),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
