#include "rm-agent/at/text/intent.h"

#include "base/json.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

struct intent_example {
	unsigned dialect; /* an enum dialect, or 0 for all */
	bool has;
	const char *sql;
};

static void check(const struct intent_example *examples, size_t n,
		  unsigned intent)
{
	for (const struct intent_example *e = examples; e < examples + n; e++)
		for (enum dialect d = DIALECT_POSTGRES; d <= DIALECT_SQLITE;
		     d++) {
			const struct bytes sql = bytes_of(e->sql);

			if (e->dialect && e->dialect != d)
				continue;
			/* Asking for more must not change the answer. */
			if (!!intent_of(d, sql, intent) != e->has ||
			    !!(intent_of(d, sql, ~0u) & intent) != e->has)
				fail_msg("dialect %d: %s", d, e->sql);
		}
}

static void test_the_packages_cases_have_the_same_answers(void **state)
{
	FILE *file = fopen(SQL_CASES, "r");
	char line[1000];
	size_t n = 0;

	(void)state;
	REQUIRE(file);
	while (fgets(line, sizeof line, file)) {
		char *bar = strstr(line, " | \"");
		unsigned expected = 0, found;
		struct buf sql;

		if (!bar || (strncmp(line, "query", 5) != 0 &&
			     strncmp(line, "passive", 7) != 0))
			continue;
		*bar = '\0';
		bar[3 + strcspn(bar + 3, "\n")] = '\0';
		if (strstr(line, "states_write"))
			expected |= INTENT_WRITES;
		if (strstr(line, "changes_rows"))
			expected |= INTENT_CHANGES_ROWS;
		buf_init(&sql, &mem_heap);
		json_get_text(&sql, bytes_of(bar + 3));
		found = intent_of(DIALECT_POSTGRES, buf_bytes(&sql),
				  INTENT_WRITES | INTENT_CHANGES_ROWS);
		if (found != expected)
			fail_msg("%s: %u, not %u", bar + 3, found, expected);
		buf_fini(&sql);
		n++;
	}
	assert_int_equal(fclose(file), 0);
	assert_true(n > 50);
}

static void test_writes_are_found_in_each_dialect(void **state)
{
	static const struct intent_example examples[] = {
		{ 0, true, " /* a */ -- b\n(replace INTO t VALUES (1));" },
		{ 0, true, "SELECT 1; ;DELETE FROM t" },
		{ 0, true, "BEGIN; UPDATE t SET s = 'a\\b'; COMMIT" },
		{ 0, true, "WITH a (n) AS (SELECT 1) INSERT INTO t TABLE a" },
		{ 0, true, "CREATE TABLE t (begin int); DELETE FROM t" },
		{ 0, false, "WITH a AS (SELECT 1) SELECT (replace(s, 1, 2))" },
		{ 0, false, "SELECT ';DELETE' /* ; DELETE */ -- ; DELETE" },
		{ 0, false,
		  "CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT 1; DELETE FROM u; END" },
		{ DIALECT_SQLITE, true,
		  "CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT 1; END; DELETE FROM u" },
		{ DIALECT_POSTGRES, false,
		  "CREATE RULE r AS ON INSERT TO t DO (SELECT 1; DELETE FROM u)" },
		{ DIALECT_POSTGRES, false, "LOAD 'auto_explain'" },
		{ DIALECT_MYSQL, true,
		  "# a\nLOAD DATA INFILE 'f' INTO TABLE t" },
		{ DIALECT_MYSQL, true, "/*!50001 UPDATE t SET n = 1 */" },
		{ DIALECT_MYSQL, true,
		  "SET STATEMENT max_statement_time = 1 FOR UPDATE t SET n = 1" },
		{ DIALECT_MYSQL, false,
		  "SET STATEMENT max_statement_time = 1 FOR SELECT 1 FOR UPDATE" },
		{ DIALECT_MYSQL, false, "SELECT 'a\\'; DELETE FROM t; --'" },
		{ DIALECT_MYSQL, false,
		  "CREATE PROCEDURE p() BEGIN BEGIN DO 1; END; DELETE FROM t; END" },
	};

	(void)state;
	check(examples, ARRAY_LEN(examples), INTENT_WRITES);
}

static void test_a_connection_check_is_no_read(void **state)
{
	static const struct intent_example examples[] = {
		{ 0, true, "SELECT n FROM t" },
		{ 0, true, "SET x = 1; TABLE t" },
		{ 0, true, "SELECT balance_of(1)" },
		{ 0, true, "EXECUTE p" },
		{ 0, false, "SELECT 1" },
		{ 0, false, "SELECT 'FROM t' FROM DUAL" },
		{ 0, false, "SELECT VERSION(), now()" },
		{ 0, false, "SHOW COLUMNS FROM t" },
	};

	(void)state;
	check(examples, ARRAY_LEN(examples), INTENT_READS);
}

static void test_work_after_the_end_of_a_transaction_is_noticed(void **state)
{
	static const struct intent_example examples[] = {
		{ 0, true, "COMMIT; DELETE FROM t" },
		{ 0, true, "DELETE FROM t; ROLLBACK; BEGIN; DELETE FROM t" },
		{ 0, false, "DELETE FROM t; COMMIT" },
		{ 0, false, "ROLLBACK TRANSACTION TO a; DELETE FROM t" },
		{ DIALECT_MYSQL, true, "START TRANSACTION; DELETE FROM t" },
	};

	(void)state;
	check(examples, ARRAY_LEN(examples), INTENT_GOES_ON);
}

static void test_only_code_that_may_write_is_noticed(void **state)
{
	static const struct intent_example examples[] = {
		{ 0, true, "SELECT pay(1)" },
		{ 0, true, "SELECT n FROM t WHERE shop.count(n) > 0" },
		{ 0, true, "SELECT 1; EXECUTE w" },
		{ 0, false,
		  "SELECT count(*), max(n) FROM t WHERE n IN (1, 2)" },
		{ 0, false, "SELECT 'pay(1)'" },
		{ DIALECT_POSTGRES, true, "DO 'BEGIN END'" },
		{ DIALECT_POSTGRES, false,
		  "SELECT pg_catalog.to_regclass('t')" },
		{ DIALECT_MYSQL, true, "SET @n = `pay`(1)" },
		{ DIALECT_MYSQL, false, "DO 1" },
	};

	(void)state;
	check(examples, ARRAY_LEN(examples), INTENT_RUNS_CODE);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_packages_cases_have_the_same_answers),
		cmocka_unit_test(test_writes_are_found_in_each_dialect),
		cmocka_unit_test(test_a_connection_check_is_no_read),
		cmocka_unit_test(test_only_code_that_may_write_is_noticed),
		cmocka_unit_test(
			test_work_after_the_end_of_a_transaction_is_noticed),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
