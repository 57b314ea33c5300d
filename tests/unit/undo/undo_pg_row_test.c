#include "undo/pg_row.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* As PostgreSQL prints ROW(1, NULL, '', 'a "b", \c', '(x)', NULL). */
static const char printed[] = "(1,,\"\",\"a \"\"b\"\", \\\\c\",\"(x)\",)";
static const char *const meant[] = {
	"1", NULL, "", "a \"b\", \\c", "(x)", NULL
};

static void check_fields(const struct value *fields, size_t n)
{
	assert_int_equal(n, ARRAY_LEN(meant));
	for (size_t i = 0; i < n; i++) {
		assert_int_equal(fields[i].type,
				 meant[i] ? VALUE_TEXT : VALUE_NULL);
		assert_true(!meant[i] ||
			    bytes_equal(fields[i].data, bytes_of(meant[i])));
	}
}

static void test_a_row_is_read_and_written_back(void **state)
{
	struct value *fields;
	struct arena arena;
	struct buf text;
	size_t n;

	(void)state;
	arena_init(&arena, &mem_heap, 0);
	buf_init(&text, &arena.as_mem);
	assert_int_equal(pg_row_parse(bytes_of(printed), &arena, &fields, &n),
			 OK);
	check_fields(fields, n);
	pg_row_put(&text, fields, n);
	assert_int_equal(pg_row_parse(buf_bytes(&text), &arena, &fields, &n),
			 OK);
	check_fields(fields, n);
	assert_int_equal(pg_row_parse(BYTES("()"), &arena, &fields, &n), OK);
	assert_true(n == 1 && fields[0].type == VALUE_NULL);
	arena_fini(&arena);
}

static void test_a_cut_row_is_refused(void **state)
{
	struct value *fields;
	struct arena arena;
	size_t n;

	(void)state;
	arena_init(&arena, &mem_heap, 0);
	for (size_t len = 0; len < sizeof printed - 1; len++) {
		struct bytes cut = bytes_of(printed);

		cut.len = len;
		assert_int_equal(pg_row_parse(cut, &arena, &fields, &n),
				 E_CORRUPT);
	}
	arena_fini(&arena);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_row_is_read_and_written_back),
		cmocka_unit_test(test_a_cut_row_is_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
