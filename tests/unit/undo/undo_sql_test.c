#include "undo/sql.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* Are two rows asked for by IN, if the key is of this class, and perhaps a number? */
static bool lists(enum dialect dialect, enum value_type class, size_t n_key)
{
	static const size_t key[] = { 0, 1 };
	const struct column columns[] = {
		{ .name = BYTES("k"), .type = BYTES("k"), .class = class },
		{ .name = BYTES("n"),
		  .type = BYTES("int"),
		  .class = VALUE_INT },
	};
	const struct table t = { .dialect = dialect,
				 .name = BYTES("t"),
				 .columns = columns,
				 .n_columns = 2,
				 .key = key,
				 .n_key = n_key };
	const struct value values[] = { { class, BYTES("1") },
					{ VALUE_INT, BYTES("1") } };
	const struct row row = { .values = values };
	const struct row *const rows[] = { &row, &row };
	struct arena arena;
	struct sql s;
	bool listed;

	arena_init(&arena, &mem_heap, 0);
	sql_init(&s, &arena);
	assert_int_equal(sql_select(&s, &t, rows, 2), OK);
	assert_int_equal(s.n, 2 * n_key);
	listed = strstr(buf_text(&s.text), " IN (") != NULL;
	assert_int_equal(sql_delete(&s, &t, rows, 2), OK);
	assert_int_equal(strstr(buf_text(&s.text), " OR ") == NULL, listed);
	arena_fini(&arena);
	return listed;
}

/* tests/live/at/at_keys_my_test.c shows why, if it is given a MySQL. */
static void test_mysql_gets_no_list_in_which_it_misses_rows(void **state)
{
	static const struct {
		enum value_type class;
		bool alone, in_a_row;
	} cases[] = {
		{ VALUE_INT, true, true },
		{ VALUE_TEXT, true, false },
		{ VALUE_NUMBER, true, false },
		{ VALUE_DATE, true, false },
		{ VALUE_TIMESTAMP, true, false },
		{ VALUE_TIMESTAMPTZ, true, false },
		{ VALUE_TIME, false, false },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		enum value_type class = cases[i].class;

		assert_int_equal(lists(DIALECT_MYSQL, class, 1),
				 cases[i].alone);
		assert_int_equal(lists(DIALECT_MYSQL, class, 2),
				 cases[i].in_a_row);
		assert_true(lists(DIALECT_POSTGRES, class, 2));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_mysql_gets_no_list_in_which_it_misses_rows),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
