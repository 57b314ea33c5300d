#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * Scalars in MySQL's JSON keep their SQL types through a rollback. The oracle is
 * what the server says of each document before and after: its text, and the type
 * at a known path.
 */

#define PATH "'$.\"a \\\\\"ü\".\"\"[1]'"

static const char *const scalars[] = {
	"19.90",
	"12345678901234567.89",
	"-0.000000000000000000000000000001",
	"CAST(5 AS DECIMAL(9))",
	"1 / 3 * 1 / 7 * 1 / 9 * 1 / 11 * 1 / 13",
	"CAST(5 AS UNSIGNED)",
	"5000000000",
	"-9223372036854775808",
	"18446744073709551615",
	"0.1e0",
	"-0e0",
	"DATE '2026-02-28'",
	"TIME '-100:00:00.5'",
	"TIMESTAMP '9999-12-31 23:59:59.999999'",
	"instant",
	"x'cafe00'",
	"REPEAT(x'ab', 500)",
	"x''",
	"bits",
	"fixed",
	"tiny",
	"small",
	"medium",
	"large",
	"'2026-02-28'",
	"'base64:type15:yv4='",
	"'\\n-- types: {}'",
	"'日本😀'",
	"NULL",
	"TRUE",
};

static const char source[] =
	"CREATE TABLE source (instant timestamp(3), bits bit(13), fixed binary(3),"
	" tiny tinyblob, small blob, medium mediumblob, large longblob, never timestamp);\n"
	"SET SESSION sql_mode = '';\n"
	"INSERT INTO source VALUES ('2026-01-01 01:02:03.5', 4097, x'ff', x'00', '',"
	" x'00ff', x'fe', 0)";

static struct at_world w;

static int open_world(void **state)
{
	(void)state;
	if (servers_start_in(&servers, servers_memory(), SERVERS_MYSQL) != 0)
		return -1;
	world_open(&w, servers.mysql, NULL);
	world_sql(&w, source);
	world_sql(
		&w,
		"CREATE TABLE sale (id int PRIMARY KEY, n int, nested json, bare json)");
	return 0;
}

static int close_world(void **state)
{
	world_close(&w);
	return servers_down(state);
}

static void add_row(size_t id, const char *scalar)
{
	char sql[400];

	(void)snprintf(
		sql, sizeof sql,
		"INSERT INTO sale SELECT %zu, 0, JSON_OBJECT('z', 1, 'a \"ü', JSON_OBJECT('', JSON_ARRAY(NULL, %s))),"
		" JSON_EXTRACT(JSON_ARRAY(%s), '$[0]') FROM source",
		id, scalar, scalar);
	world_sql(&w, sql);
}

static void fill(void)
{
	world_sql(
		&w,
		"DELETE FROM sale;\nINSERT INTO sale VALUES (0, 0, NULL, NULL)");
	for (size_t i = 0; i < ARRAY_LEN(scalars); i++)
		add_row(i + 1, scalars[i]);
}

static char *snapshot(void)
{
	return world_look(
		&w, "SELECT id, n, nested, JSON_TYPE(JSON_EXTRACT(nested, " PATH
		    ")),"
		    " bare, JSON_TYPE(bare) FROM sale ORDER BY id");
}

static void assert_restored(char *before)
{
	char *after = snapshot();

	assert_string_equal(before, after);
	free(before);
	free(after);
}

static void roll_back(struct treaty_tx *tx)
{
	if (at_desk_rollback(&w.desk, tx) != 0)
		fail_msg("%s %s", w.desk.error, w.desk.detail);
}

static void run_and_roll_back(const char *sql)
{
	char *before = snapshot();
	struct treaty_tx *tx = at_desk_begin(&w.desk);

	world_exec(&w, sql, OK);
	roll_back(tx);
	assert_restored(before);
}

static void test_every_scalar_comes_back_with_its_type(void **state)
{
	(void)state;
	fill();
	assert_int_equal(
		world_count(
			&w,
			"SELECT count(DISTINCT JSON_TYPE(JSON_EXTRACT(nested, " PATH
			"))) FROM sale"),
		13);
	run_and_roll_back("DELETE FROM sale");
	run_and_roll_back("UPDATE sale SET nested = '[]', bare = NULL");
	run_and_roll_back(
		"UPDATE sale s SET s.nested = JSON_SET(s.nested, '$.z', 2.50)");
	run_and_roll_back("UPDATE sale SET n = 1");
	run_and_roll_back(
		"REPLACE INTO sale VALUES (1, 0, JSON_ARRAY(1.0), NULL), (99, 0, JSON_ARRAY(CURDATE()), NULL)");
	/* The text stays the same, and only the type changes. */
	run_and_roll_back(
		"UPDATE sale SET n = 1, bare = CAST(CAST(bare AS CHAR) AS JSON)");
}

static void test_the_sessions_settings_do_not_matter(void **state)
{
	(void)state;
	fill();
	world_exec(
		&w,
		"SET NAMES latin1, sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES', time_zone = '+09:00'",
		OK);
	run_and_roll_back("DELETE FROM sale");
	world_exec(&w,
		   "SET NAMES utf8mb4, sql_mode = DEFAULT, time_zone = DEFAULT",
		   OK);
}

static void test_branches_are_undone_one_after_the_other(void **state)
{
	struct treaty_tx *tx;
	char *before;

	(void)state;
	fill();
	before = snapshot();
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE sale SET nested = '{}', bare = '1.5'", OK);
	world_exec(&w, "UPDATE sale SET n = 1", OK);
	world_exec(&w, "UPDATE sale SET bare = JSON_ARRAY(1.50)", OK);
	world_exec(&w, "DELETE FROM sale", OK);
	roll_back(tx);
	assert_restored(before);
}

/* Agents before 0.3.0 refuse a record of version 3 with a rule they do not know. */
static void test_only_typed_documents_need_the_new_rule(void **state)
{
	static const char with_rule[] =
		"SELECT count(*) FROM undo_log WHERE rollback_info LIKE 'treaty-undo/3 %\"rules\":[%\"json_types\"%'";
	struct treaty_tx *tx;

	(void)state;
	fill();
	world_sql(
		&w,
		"INSERT INTO sale VALUES (99, 0, '{\"a\": [19.90, 5000000000, \"x\", null]}', '7')");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "DELETE FROM sale WHERE id = 99", OK);
	assert_int_equal(
		world_count(
			&w,
			"SELECT count(*) FROM undo_log WHERE rollback_info LIKE '%json_types%'"),
		0);
	world_exec(&w, "DELETE FROM sale WHERE id = 1", OK);
	assert_int_equal(world_count(&w, with_rule), 1);
	roll_back(tx);
}

static void test_a_large_document_comes_back(void **state)
{
	(void)state;
	world_sql(
		&w,
		"DELETE FROM sale;\nSET SESSION cte_max_recursion_depth = 10000;\n"
		"INSERT INTO sale WITH RECURSIVE s (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < 5000)"
		" SELECT 1, 0, JSON_OBJECTAGG(i, i * 1.10), JSON_ARRAYAGG(JSON_ARRAY(i * 0.10)) FROM s");
	run_and_roll_back("DELETE FROM sale");
}

/* A zero TIMESTAMP is outside the range that the undo can produce. */
static void test_a_scalar_that_cannot_be_restored_is_refused(void **state)
{
	struct treaty_tx *tx;
	char *before;

	(void)state;
	world_sql(&w, "DELETE FROM sale");
	add_row(1, "never");
	run_and_roll_back("UPDATE sale SET n = 1");
	before = snapshot();
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE sale SET bare = NULL", E_UNSUPPORTED);
	assert_string_equal(
		treaty_at_error(w.at)->message,
		"refused: JSON column bare of test.sale holds a value at $ whose type SQL cannot restore; store that value as a string");
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, "DELETE FROM sale", E_UNSUPPORTED);
	(void)treaty_at_exec(w.at, "COMMIT", NULL, 0, NULL);
	world_exec(&w, "ROLLBACK", OK);
	assert_restored(before);
	assert_int_equal(
		world_count(
			&w,
			"SELECT count(*) FROM undo_log WHERE log_status = 0"),
		0);
	roll_back(tx);
}

/* The last test: it leaves a branch that cannot be undone. */
static void test_a_change_of_type_by_somebody_else_is_dirty(void **state)
{
	struct treaty_tx *tx;

	(void)state;
	fill();
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE sale SET bare = JSON_ARRAY(1.5) WHERE id = 1",
		   OK);
	/* In two steps, because MySQL skips a write of an equal document. */
	world_sql(&w, "UPDATE sale SET bare = NULL WHERE id = 1;\n"
		      "UPDATE sale SET bare = '[1.5]' WHERE id = 1");
	assert_int_not_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_non_null(strstr(w.desk.error, "changed from outside"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_scalar_comes_back_with_its_type),
		cmocka_unit_test(test_the_sessions_settings_do_not_matter),
		cmocka_unit_test(test_branches_are_undone_one_after_the_other),
		cmocka_unit_test(test_only_typed_documents_need_the_new_rule),
		cmocka_unit_test(test_a_large_document_comes_back),
		cmocka_unit_test(
			test_a_scalar_that_cannot_be_restored_is_refused),
		cmocka_unit_test(
			test_a_change_of_type_by_somebody_else_is_dirty),
	};

	return cmocka_run_group_tests(tests, open_world, close_world);
}
