#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "sqlparse/sql.h"

/* Which functions the database must be asked about. */

static const struct {
	enum sql_dialect dialect;
	const char *sql;
	const char *calls; /* "schema.name name …" */
} cases[] = {
	{ SQL_POSTGRES, "SELECT pay(1)", "pay" },
	{ SQL_POSTGRES, "SELECT Shop.\"Pay\"(1), pay(2), PAY(3)",
	  "shop.Pay pay" },
	{ SQL_POSTGRES, "SELECT count(*), lower(a), coalesce(b, 1) FROM t",
	  "count lower" },
	{ SQL_POSTGRES,
	  "INSERT INTO t VALUES (left(1, 2)) ON CONFLICT (a) DO NOTHING",
	  "left" },
	{ SQL_MYSQL, "SELECT COUNT(*), sum (a), lower(a), iif(a, 1, 2) FROM t",
	  "sum iif" },
	{ SQL_POSTGRES, "UPDATE t SET n = take(1) WHERE id IN (SELECT pick())",
	  "take pick" },
	{ SQL_POSTGRES, "INSERT INTO t (a, b) VALUES (f(1), (2))", "f" },
	{ SQL_POSTGRES, "SELECT pg_notify('a', 'b')", "pg_notify" },
	{ SQL_POSTGRES, "SELECT * FROM take(3) AS x", "take" },
	{ SQL_MYSQL, "SELECT f_take(1), `my f`(2)", "f_take my f" },
	{ SQL_MYSQL, "SELECT id FROM t WHERE shop.f_take(1) > 0",
	  "shop.f_take" },
	{ SQL_SQLITE, "SELECT 1", "" },
	/* Column lists, as MySQL prints them in a view. */
	{ SQL_MYSQL,
	  "with `c` (`x`,`y`) as (select `f`(`a`) AS `x`, 1) select * from `c` join (select 1) `d` (`z`)",
	  "f" },
	{ SQL_POSTGRES, "SELECT DISTINCT ON (a) f(a) FROM g(b) AS (a int)",
	  "f g" },
};

static void put_calls(struct buf *out, const struct sql_statement *st)
{
	for (size_t i = 0; i < st->n_calls; i++) {
		buf_put_text(out, i ? " " : "");
		buf_put(out, st->calls[i].schema.text);
		if (st->calls[i].schema.text.len)
			buf_put_char(out, '.');
		buf_put(out, st->calls[i].name.text);
	}
}

static void test_names_what_may_be_the_applications_own(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct sql_script *script;
		struct buf calls;

		assert_int_equal(sql_parse(&mem_heap, cases[i].dialect, NULL,
					   bytes_of(cases[i].sql), &script),
				 OK);
		buf_init(&calls, &mem_heap);
		put_calls(&calls, &script->statements[0]);
		assert_string_equal(buf_text(&calls), cases[i].calls);
		buf_fini(&calls);
		sql_script_free(script);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_names_what_may_be_the_applications_own),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
