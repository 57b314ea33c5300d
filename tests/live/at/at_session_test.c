#include "tests/live/support/at_world.h"

#include <treaty/pq.h>

#include <mysql.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * What Treaty reads and writes for itself depends on nothing that a session, a
 * role or a server may have set, and disturbs nothing that the application has
 * prepared.
 */

/* ---- settings ---- */

static const char pg_table[] =
	"DROP TABLE IF EXISTS odd;\n"
	"DROP TYPE IF EXISTS \"Mood x\";\n"
	"CREATE TYPE \"Mood x\" AS ENUM ('glad', 'NULL');\n"
	"CREATE TABLE odd (id text PRIMARY KEY, n int, a text[], m \"Mood x\","
	" d timestamptz, i interval, p money, f float8, b bytea, k date[],"
	" s text, c \"char\", v varchar(9) DEFAULT 'v');\n"
	"INSERT INTO odd (id, n, a, m, d, i, p, f, b, k, s, c)"
	" VALUES ('a', 1, ARRAY[NULL, 'NULL', '\\'], 'glad',"
	" '2024-10-27 00:30:00.123456+00', '1 mon -3 days 04:05:06.7', 12.34,"
	" 0.1::float8 + 0.2, '\\x005c27ff', '{2024-02-29,infinity}', '\\ '' x',"
	" 'x'), ('b''\\c', 2, NULL, 'NULL', NULL, NULL, NULL, 'NaN', NULL, NULL,"
	" '', NULL), ('', 3, NULL, NULL, NULL, NULL, NULL, NULL, NULL,"
	" NULL, NULL, NULL)";

static const char my_table[] =
	"DROP TABLE IF EXISTS odd;\n"
	"CREATE TABLE odd (id varchar(20) PRIMARY KEY, n int, s char(20),"
	" t timestamp(3) NULL, d date, f float, b varbinary(9), j json,"
	" e enum('x', 'y'), x text, m datetime(6));\n"
	"INSERT INTO odd VALUES ('', 1, '', '2024-10-27 00:30:00.5',"
	" '2024-02-29', 1.1, X'', '{\"a\": 1.0}', 'x', '', NULL),"
	" ('a', 2, 'x', '2024-10-27 01:30:00', NULL, 16777217, X'00ff27', '[]',"
	" 'y', '\\\\''', '2024-01-01 00:00:00.5'),"
	" ('b', 3, NULL, NULL, '1000-01-01', 0, NULL, NULL, NULL, NULL, NULL),"
	" ('\xc3\xb6', 4, '\xc3\xa4', NULL, NULL, NULL, NULL, NULL, NULL,"
	" '\xe2\x82\xac', NULL)";

static const char lite_table[] =
	"CREATE TABLE odd (id TEXT PRIMARY KEY NOT NULL, n INTEGER, s TEXT,"
	" f REAL, b BLOB, x);\n"
	"INSERT INTO odd VALUES ('', 1, '', 1.5, X'00ff27', 1.0),"
	" ('a', 2, 'x', -0.1, X'', '1'), ('B', 3, NULL, NULL, NULL, 2)";

/* Change, delete and add rows under a setting, and take it back. */
static void changes_are_undone(struct at_world *w, const char *setting)
{
	static const char look[] = "SELECT * FROM odd ORDER BY n";
	static const char *const tables[] = { [DIALECT_POSTGRES] = pg_table,
					      [DIALECT_MYSQL] = my_table,
					      [DIALECT_SQLITE] = lite_table };
	char *before, *after;
	struct treaty_tx *tx;

	world_sql(w, tables[w->dialect]);
	before = world_look(w, look);
	tx = at_desk_begin(&w->desk);
	world_exec(w, "UPDATE odd SET n = n + 10, s = 'new', f = 5", OK);
	world_exec(w, "UPDATE odd SET n = 50 WHERE id = ''", OK);
	world_exec(w,
		   w->dialect == DIALECT_MYSQL
			   ? "REPLACE INTO odd (id, n) VALUES ('a', 7), "
			     "('b', 8), ('c', 9)"
			   : "INSERT INTO odd (id, n) VALUES ('a', 7), "
			     "('b', 8), ('c', 9) ON CONFLICT (id) DO UPDATE "
			     "SET n = excluded.n",
		   OK);
	world_exec(w, "DELETE FROM odd WHERE n > 8", OK);
	world_exec(w, "INSERT INTO odd (id, n) VALUES ('new', 5)", OK);
	if (at_desk_rollback(&w->desk, tx) != 0)
		fail_msg("%s: not undone: %s", setting, w->desk.error);
	after = world_look(w, look);
	if (strcmp(before, after) != 0)
		fail_msg("%s: was\n%sand is\n%s", setting, before, after);
	/* Nothing is left open behind single statements. */
	assert_int_equal(db_state(w->hand), DB_IDLE);
	free(before);
	free(after);
}

static void under_each(const char *dsn, const char *const *settings, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		struct at_world w;

		world_open(&w, dsn ? dsn : world_dsn(2), NULL);
		world_exec(&w, settings[i], OK);
		changes_are_undone(&w, settings[i]);
		world_close(&w);
	}
}

static void test_postgresqls_settings_change_nothing(void **state)
{
	static const char *const settings[] = {
		"SET array_nulls = off",
		"SET quote_all_identifiers = on",
		"SET standard_conforming_strings = off",
		"SET backslash_quote = off",
		"SET transform_null_equals = on",
		"SET DateStyle = 'German'",
		"SET IntervalStyle = 'sql_standard'",
		"SET timezone = 'Europe/Berlin'",
		"SET extra_float_digits = -5",
		"SET bytea_output = 'escape'",
		"SET client_encoding = 'LATIN1'",
		"SET default_transaction_isolation = 'serializable'",
		"SET plan_cache_mode = 'force_generic_plan'",
	};

	(void)state;
	under_each(servers.postgresql, settings, ARRAY_LEN(settings));
}

static void test_mariadbs_settings_change_nothing(void **state)
{
	static const char *const settings[] = {
		"SET sql_select_limit = 0",
		"SET sql_select_limit = 2",
		"SET sql_mode = 'ORACLE'",
		"SET sql_mode = 'EMPTY_STRING_IS_NULL'",
		"SET sql_mode = 'PAD_CHAR_TO_FULL_LENGTH,HIGH_NOT_PRECEDENCE'",
		"SET sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES'",
		"SET completion_type = 1",
		"SET completion_type = 2",
		"SET big_tables = 1",
		"SET time_zone = '+05:30'",
		"SET NAMES latin1",
		"SET NAMES utf8mb4 COLLATE utf8mb4_unicode_ci",
		"SET character_set_results = NULL",
		"SET collation_connection = 'latin1_swedish_ci'",
		"SET max_sort_length = 8",
		"SET group_concat_max_len = 4",
		"SET div_precision_increment = 0",
		"SET old_mode = ''",
		"SET sql_quote_show_create = 0",
		"SET sql_auto_is_null = 1",
	};

	(void)state;
	under_each(servers.mariadb, settings, ARRAY_LEN(settings));
}

static void test_sqlites_settings_change_nothing(void **state)
{
	static const char *const settings[] = {
		"PRAGMA case_sensitive_like = ON",
		"PRAGMA reverse_unordered_selects = ON",
		"PRAGMA full_column_names = ON",
		"PRAGMA short_column_names = OFF",
		"PRAGMA count_changes = ON",
		"PRAGMA recursive_triggers = ON",
		"PRAGMA trusted_schema = OFF",
		"PRAGMA temp_store = MEMORY",
	};

	(void)state;
	under_each(NULL, settings, ARRAY_LEN(settings));
}

static void test_what_is_set_for_the_role_changes_nothing(void **state)
{
	static const char *const settings[] = {
		"array_nulls = off",
		"quote_all_identifiers = on",
		"transform_null_equals = on",
		"synchronous_commit = off",
		"default_transaction_isolation = 'serializable'",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(settings); i++) {
		char sql[200];
		struct at_world w;

		world_open(&w, servers.postgresql, NULL);
		(void)snprintf(sql, sizeof sql, "ALTER ROLE treaty SET %s",
			       settings[i]);
		world_sql(&w, sql);
		world_close(&w);
		world_open(&w, servers.postgresql, NULL);
		changes_are_undone(&w, settings[i]);
		world_sql(&w, "ALTER ROLE treaty RESET ALL");
		world_close(&w);
	}
}

static void test_what_is_set_server_wide_changes_nothing(void **state)
{
	static const char *const names[] = { "sql_select_limit",
					     "completion_type",
					     "sql_safe_updates",
					     "max_statement_time" };
	static const char *const values[] = { "1", "1", "1", "0.000001" };

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		char sql[200];
		struct at_world w;

		world_open(&w, servers.mariadb, NULL);
		(void)snprintf(sql, sizeof sql, "SET GLOBAL %s = %s", names[i],
			       values[i]);
		world_sql(&w, sql);
		world_close(&w);
		world_open(&w, servers.mariadb, NULL);
		/* For the application these may mean what they say. */
		if (i >= 2) {
			(void)snprintf(sql, sizeof sql, "SET %s = 0", names[i]);
			assert_int_equal(mysql_query(w.native, sql), 0);
		}
		changes_are_undone(&w, names[i]);
		(void)snprintf(sql, sizeof sql, "SET GLOBAL %s = DEFAULT",
			       names[i]);
		world_sql(&w, sql);
		world_close(&w);
	}
}

/* ---- prepared statements ---- */

static void pg_says(struct at_world *w, PGresult *r, const char *tag)
{
	if (strcmp(PQcmdStatus(r), tag) != 0)
		fail_msg("\"%s\", not \"%s\": %s", PQcmdStatus(r), tag,
			 treaty_PQerrorMessage(w->native));
	PQclear(r);
}

static void run_prepared(struct at_world *w, const char *name, const char *tag)
{
	pg_says(w,
		treaty_PQexecPrepared(w->native, name, 0, NULL, NULL, NULL, 0),
		tag);
}

static void prepare(struct at_world *w, const char *name, const char *sql)
{
	PGresult *r = treaty_PQprepare(w->native, name, sql, 0, NULL);

	assert_int_equal(PQresultStatus(r), PGRES_COMMAND_OK);
	PQclear(r);
}

static void test_the_unnamed_statement_stays_the_applications(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 0, NULL);
	tx = at_desk_begin(&w.desk);
	prepare(&w, "", "UPDATE t SET n = n + 1 WHERE id = 1");
	run_prepared(&w, "", "UPDATE 1");
	run_prepared(&w, "", "UPDATE 1");
	assert_int_equal(world_sum(&w), 32);
	pg_says(&w, treaty_PQexec(w.native, "BEGIN"), "BEGIN");
	prepare(&w, "", "DELETE FROM t WHERE id = 2");
	run_prepared(&w, "", "DELETE 1");
	pg_says(&w, treaty_PQexec(w.native, "COMMIT"), "COMMIT");
	assert_int_equal(world_sum(&w), 12);
	/* As libpq: another statement takes its place. */
	run_prepared(&w, "", "");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	/* What the server has under that name by now is a read of Treaty's. */
	run_prepared(&w, "", "");
	prepare(&w, "", "UPDATE t SET n = 0");
	run_prepared(&w, "", "UPDATE 2");
	world_close(&w);
}

static void test_a_name_prepared_anew_is_noticed(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 0, NULL);
	prepare(&w, "mine", "UPDATE t SET n = 0 WHERE id = 1");
	prepare(&w, "kept", "UPDATE t SET n = 5 WHERE id = 1");
	pg_says(&w, treaty_PQexec(w.native, "DEALLOCATE mine"), "DEALLOCATE");
	pg_says(&w,
		treaty_PQexec(
			w.native,
			"PREPARE mine AS UPDATE t SET n = 0 WHERE id = 2"),
		"PREPARE");
	tx = at_desk_begin(&w.desk);
	run_prepared(&w, "mine", "");
	assert_non_null(strstr(treaty_PQerrorMessage(w.native), "\"mine\""));
	assert_int_equal(world_sum(&w), 30);
	run_prepared(&w, "kept", "UPDATE 1");
	assert_int_equal(world_sum(&w), 25);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

/* Past Treaty, between BEGIN and the first statement. */
static void test_what_is_discarded_does_not_break_a_transaction(void **state)
{
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	for (int i = 0; i < 4; i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		if (i == 2)
			PQclear(PQexec(w.native, "DISCARD ALL"));
		if (i == 3)
			PQreset(w.native);
		world_exec(&w, "BEGIN", OK);
		if (i == 1)
			PQclear(PQexec(w.native, "DEALLOCATE ALL"));
		world_exec(&w, "UPDATE t SET n = n + 1", OK);
		world_exec(&w, "COMMIT", OK);
		assert_int_equal(world_sum(&w), 32);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 30);
	}
	world_close(&w);
}

static void test_a_rejected_rollback_commits_nothing(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;
	char *changed;

	(void)state;
	world_open(&w, servers.mariadb, NULL);
	world_sql(&w, my_table);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, "UPDATE odd SET n = 99", OK);
	world_exec(&w, "; ROLLBACK", E_INVALID);
	world_exec(&w, "COMMIT", E_STATE);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	changed = world_look(&w, "SELECT n FROM odd WHERE n = 99");
	assert_string_equal(changed, "");
	free(changed);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_postgresqls_settings_change_nothing),
		cmocka_unit_test(test_mariadbs_settings_change_nothing),
		cmocka_unit_test(test_sqlites_settings_change_nothing),
		cmocka_unit_test(test_what_is_set_for_the_role_changes_nothing),
		cmocka_unit_test(test_what_is_set_server_wide_changes_nothing),
		cmocka_unit_test(
			test_the_unnamed_statement_stays_the_applications),
		cmocka_unit_test(test_a_name_prepared_anew_is_noticed),
		cmocka_unit_test(test_a_rejected_rollback_commits_nothing),
		cmocka_unit_test(
			test_what_is_discarded_does_not_break_a_transaction),
	};

	return cmocka_run_group_tests_name("at_session", tests, servers_up,
					   servers_down);
}
