/* Statements with their values in them, as MariaDB and MySQL get them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "tc/store/remote/my/my.h"

/* All that a text becomes, one statement after another; their number in *n. */
static const char *write_all(struct buf *out, const char *sql,
			     const struct remote_args *args, size_t packet,
			     int *n)
{
	const struct remote_statement s = { .sql = sql, .args = args };
	struct my_writing w;

	buf_clear(out);
	mytext_begin(&w, &s, packet);
	for (*n = 0; mytext_next(&w, out); ++*n)
		assert_true(*n < 100000);
	return buf_text(out);
}

static void test_values_stand_where_they_belong(void **state)
{
	struct remote_args a = { 0 };
	struct buf out;
	int n;

	(void)state;
	buf_init(&out, &mem_heap);
	remote_args_number(&a, 7);
	remote_args_number(&a, UINT64_MAX);
	remote_args_bytes(&a,
			  (struct bytes){ (const uint8_t *)"a'b\\c\0d", 7 });
	remote_args_bytes(&a, BYTES(""));
	assert_string_equal(
		write_all(&out, "UPDATE t SET a = $3, b = $4; DELETE $1, $2",
			  &a, 65536, &n),
		"UPDATE t SET a = 'a\\'b\\\\c\\0d', b = ''; DELETE 7, -1;");
	assert_int_equal(n, 2);
	buf_fini(&out);
}

static void test_columns_are_lists_or_rows(void **state)
{
	struct remote_column ids, names;
	struct remote_args rows = { 0 }, list = { 0 };
	struct buf out;
	int n;

	(void)state;
	buf_init(&out, &mem_heap);
	remote_column_init(&ids, &mem_heap, true);
	remote_column_init(&names, &mem_heap, false);
	for (uint64_t i = 1; i <= 3; i++) {
		remote_column_number(&ids, i);
		remote_column_bytes(&names, BYTES("$1;"));
	}
	remote_args_column(&rows, &ids);
	remote_args_column(&rows, &names);
	assert_string_equal(
		write_all(&out, "INSERT VALUES $*", &rows, 65536, &n),
		"INSERT VALUES (1,'$1;'),(2,'$1;'),(3,'$1;');");
	/* Each row is more than a statement may have. */
	assert_string_equal(write_all(&out, "INSERT VALUES $*", &rows, 16, &n),
			    "INSERT VALUES (1,'$1;');INSERT VALUES (2,'$1;');"
			    "INSERT VALUES (3,'$1;');");
	assert_int_equal(n, 3);
	remote_args_number(&list, 9);
	remote_args_column(&list, &ids);
	assert_string_equal(
		write_all(&out, "DELETE $1 IN ($2)", &list, 65536, &n),
		"DELETE 9 IN (1,2,3);");
	remote_column_fini(&ids);
	remote_column_fini(&names);
	buf_fini(&out);
}

/* The statements around it come once. */
static void test_a_long_value_goes_in_pieces(void **state)
{
	struct remote_args a = { 0 };
	struct buf out;
	int n;

	(void)state;
	buf_init(&out, &mem_heap);
	remote_args_bytes(&a, BYTES("abcdefg"));
	assert_string_equal(
		write_all(&out, "FENCE;PUT $#, $1#;FENCE", &a, 48, &n),
		"FENCE;PUT 0, 'abc';PUT 1, 'def';PUT 2, 'g';FENCE;");
	assert_int_equal(n, 5);
	a = (struct remote_args){ 0 };
	remote_args_bytes(&a, BYTES(""));
	assert_string_equal(write_all(&out, "PUT $1#", &a, 48, &n), "PUT '';");
	buf_fini(&out);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_values_stand_where_they_belong),
		cmocka_unit_test(test_columns_are_lists_or_rows),
		cmocka_unit_test(test_a_long_value_goes_in_pieces),
	};

	return cmocka_run_group_tests_name("my_text", tests, NULL, NULL);
}
