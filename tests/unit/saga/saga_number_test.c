/* Comparison of JSON numbers of any length, in expressions and in values. */

#include "base/hash.h"
#include "tc/saga/expr.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/* Evaluates `source` with [a] and [b] bound; returns the result or the error. */
static void expect(const char *source, const char *a, const char *b,
		   const char *expected)
{
	struct expr_scope scope = { 0 };
	struct expr_error why = { 0 };
	const struct val *value;
	const struct expr *e;
	struct arena arena;
	struct bytes out;
	struct buf root;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&root, &arena.as_mem);
	buf_printf(&root, "{\"a\":%s,\"b\":%s,\"as\":[%s],\"bs\":[%s]}", a, b,
		   a, b);
	assert_int_equal(val_parse(&arena, buf_bytes(&root), &scope.root), OK);
	assert_int_equal(expr_compile(&arena, bytes_of(source), &e, &why), OK);
	if (expr_eval(e, &scope, &arena, &value, &why) == OK)
		assert_int_equal(val_print(value, &arena, &out), OK);
	else
		out = bytes_of(why.what);
	if (!bytes_equal(out, bytes_of(expected)))
		fail_msg("%s with %.80s and %.80s gave %.*s", source, a, b,
			 (int)out.len, (const char *)out.data);
	arena_fini(&arena);
}

static void expect_order(const char *a, const char *b, int order)
{
	expect("[a] < [b]", a, b, order < 0 ? "true" : "false");
	expect("[a] > [b]", a, b, order > 0 ? "true" : "false");
	expect("-[a] > -[b]", a, b, order < 0 ? "true" : "false");
	expect("[a] == [b]", a, b, order == 0 ? "true" : "false");
	expect("[as] == [bs]", a, b, order == 0 ? "true" : "false");
}

static void test_numbers_of_any_size_are_ordered(void **state)
{
	/* Ascending; the two spellings in a row are equal. */
	static const char *const rows[][2] = {
		{ "-1e99999999999999999999999",
		  "-10E+99999999999999999999998" },
		{ "-9223372036854775808", "-9.223372036854775808e18" },
		{ "-0.30000000000000004", "-30000000000000004000000e-23" },
		{ "-0.3", "-3e-1" },
		{ "-1e-400", "-0.01e-398" },
		{ "-0", "0.000e99999999999999999999" },
		{ "1e-99999999999999999999999",
		  "0.1e-99999999999999999999998" },
		{ "5e-324", "0.5e-00000000000000000000323" },
		{ "0.00014285714285714287", "1.4285714285714287e-4" },
		{ "0.99999999999999999999999", "99999999999999999999999e-23" },
		{ "1", "100000000000000000000000e-23" },
		{ "1.00000000000000000000001", "1.000000000000000000000010" },
		{ "9223372036854775807", "9223372036854775807.0" },
		{ "9223372036854775808", "922337203685477580.8e1" },
		{ "1.7976931348623157e308", "17976931348623157E292" },
		{ "1e99999999999999999998", "0.001e100000000000000000001" },
		{ "1e99999999999999999999", "1.0e+99999999999999999999" },
	};

	(void)state;
	for (size_t i = 0; i < 2 * ARRAY_LEN(rows); i++)
		for (size_t k = 0; k < 2 * ARRAY_LEN(rows); k++)
			expect_order(rows[i / 2][i % 2], rows[k / 2][k % 2],
				     (int)(i / 2) - (int)(k / 2));
}

/* printf() writes a double exactly, so the order of the doubles is the oracle. */
static void test_doubles_keep_their_order(void **state)
{
	uint64_t seed = 1;
	char a[200], b[200];

	(void)state;
	for (int i = 0; i < 1000; i++) {
		double x = (double)(random_next(&seed) % 2000) / 7 - 100;
		double y = x * (1 + ((double)(random_next(&seed) % 3) - 1) *
					    0x1p-52);

		(void)snprintf(a, sizeof a, "%.100e", x);
		(void)snprintf(b, sizeof b, "%.100f", y);
		expect_order(a, b, (x > y) - (x < y));
	}
}

static void test_a_long_decimal_compares_with_a_fraction(void **state)
{
	(void)state;
	expect("[a] > 1 / 7000", "0.00014285714285714287", "0", "true");
	expect("[a] < 1 / 7000", "0.00014285714285714285714285", "0", "true");
	expect("-1 / 3 < [a]", "-0.33333333333333333333333333", "0", "true");
	expect("[a] >= 1 / 4 and [a] <= 1 / 4", "25000000000000000000000e-23",
	       "0", "true");
	expect("[a] > -0.00014285714285714287", "0", "0", "true");
}

static void test_a_long_mantissa_offsets_a_large_exponent(void **state)
{
	struct buf b;

	(void)state;
	buf_init(&b, &mem_heap);
	buf_printf(&b, "0.%09999d1e100000", 0);
	expect_order(buf_text(&b), "1e90000", 0);
	expect_order(buf_text(&b), "1", 1);
	buf_fini(&b);
}

static void test_arithmetic_is_exact_or_fails(void **state)
{
	(void)state;
	expect("[a] + [b]", "0.1", "0.2", "0.3");
	expect("-[a]", "1e400", "0", "-1e400");
	expect("'rate ' + [a]", "1e-400", "0", "\"rate 1e-400\"");
	expect("[b] * [a]", "0.00014285714285714287", "2",
	       "this number is too big or too precise for exact arithmetic; it can only be compared");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_numbers_of_any_size_are_ordered),
		cmocka_unit_test(test_doubles_keep_their_order),
		cmocka_unit_test(test_a_long_decimal_compares_with_a_fraction),
		cmocka_unit_test(test_a_long_mantissa_offsets_a_large_exponent),
		cmocka_unit_test(test_arithmetic_is_exact_or_fails),
	};

	return cmocka_run_group_tests_name("saga number", tests, NULL, NULL);
}
