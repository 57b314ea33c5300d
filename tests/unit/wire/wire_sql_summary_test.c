#include "base/wire/sql_summary.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void malformed_summaries_are_rejected(void **state)
{
	static const char *const texts[] = {
		"",
		"db\tuser\t",
		"db\tuser\tapp\tUPDATE",
		"db\tuser\tapp\tUPDATE\t",
		"db\tuser\tapp\tUPDATE\tt\t1\t",
		"db\tuser\tapp\tUPDATE\tt\t-1\t1\t",
		"db\tuser\tapp\tUPDATE\tt\t18446744073709551617\t1\t",
	};
	struct sql_summary s;
	struct buf text;

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(texts); i++)
		assert_false(sql_summary_read(&s, bytes_of(texts[i])));
	buf_init(&text, &mem_heap);
	buf_put_text(&text, "\t\t\t");
	for (size_t i = 0; i <= SQL_SUMMARY_LINES; i++) {
		assert_true(sql_summary_read(&s, buf_bytes(&text)));
		assert_int_equal(s.n_lines, i);
		buf_put_text(&text, "UPDATE\tt\t1\t1\t");
	}
	assert_false(sql_summary_read(&s, buf_bytes(&text)));
	buf_fini(&text);
}

static void a_name_cannot_forge_a_field(void **state)
{
	const struct sql_summary s = {
		.database = BYTES("h:1/d"),
		.application = BYTES("a\tDELETE\n"),
		.omitted = 7,
		.n_lines = 1,
		.lines = { { BYTES("UPDATE"), BYTES("s"), BYTES("t"), 3, 2 } },
	};
	struct buf text;

	(void)state;
	buf_init(&text, &mem_heap);
	sql_summary_put(&text, &s);
	assert_string_equal(buf_text(&text),
			    "h:1/d\t\ta?DELETE?\tUPDATE\ts.t\t3\t2\t7\t");
	buf_fini(&text);
}

static void an_omitted_line_counts_once_for_all_its_rows(void **state)
{
	static const uint8_t tables[] = "abcdefghijklmnopqrst";
	struct sql_summary s = { 0 };

	(void)state;
	for (size_t row = 0; row < 100; row++)
		sql_summary_add_rows(&s,
				     (struct sql_summary_line){
					     .verb = BYTES("INSERT"),
					     .table = { &tables[row % 20], 1 },
					     .rows = 1 });
	assert_int_equal(s.n_lines, 16);
	assert_int_equal(s.lines[15].rows, 5);
	assert_int_equal(s.omitted, 4);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(malformed_summaries_are_rejected),
		cmocka_unit_test(a_name_cannot_forge_a_field),
		cmocka_unit_test(an_omitted_line_counts_once_for_all_its_rows),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
