#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * A rollback finds its rows by a key of any type, alone or beside a number, with and
 * without partitions. An inserted row that it did not find would count as undone.
 * Nor may the server take a parameter for another type than its column's.
 * All of it is valid on MySQL, too (scripts/servers, SERVERS_MARIADB).
 */

static const struct treaty_at_options quick = { .lock_wait_ms = 300,
						.retry_for_ms = 3000 };

static const struct key {
	const char *type, *one, *two;
} keys[] = {
	{ "date", "'2026-03-01'", "'1000-01-01'" },
	{ "datetime(3)", "'2026-03-01 01:02:03.4'", "'2026-08-01 00:00:00'" },
	{ "timestamp(6)", "'2026-03-01 01:02:03.4'", "'2001-01-01 00:00:00'" },
	{ "time(2)", "'01:02:03.4'", "'-800:00:00'" },
	{ "time", "'01:02:03'", "'12:00:00'" },
	{ "year", "2026", "1901" },
	{ "bigint", "-9223372036854775807", "9007199254740993" },
	{ "bigint unsigned", "18446744073709551615", "1" },
	{ "decimal(30,2)", "1.5", "-12345678901234567890.12" },
	{ "double", "0.1e0", "1e300" },
	{ "float", "0.5", "-2.25" },
	{ "bit(9)", "1", "257" },
	{ "binary(2)", "x'00ff'", "x'ff00'" },
	{ "varbinary(4)", "x'00'", "x'ff00'" },
	{ "char(3)", "'a'", "'ü'" },
	{ "varchar(9) CHARACTER SET latin1", "'ä'", "'ß'" },
	{ "enum('sad', 'ok')", "'ok'", "'sad'" },
};

static const char *const shapes[] = {
	"PRIMARY KEY (k))",
	"PRIMARY KEY (id, k))",
	"PRIMARY KEY (k)) PARTITION BY KEY (k) PARTITIONS 3",
	"PRIMARY KEY (id, k)) PARTITION BY HASH (id) PARTITIONS 3",
};

static bool is_undone(struct at_world *w, const char *sql)
{
	static const char look[] =
		"SELECT id, HEX(CONCAT(k)), v FROM keyed ORDER BY id, 2";
	char *before = world_look(w, look), *between, *after;
	struct treaty_tx *tx = at_desk_begin(&w->desk);
	bool undone;

	world_exec(w, sql, OK);
	between = world_look(w, look);
	assert_string_not_equal(before, between);
	undone = at_desk_rollback(&w->desk, tx) == 0;
	after = world_look(w, look);
	undone = undone && strcmp(before, after) == 0;
	if (!undone)
		print_message("not undone: %s\n", sql);
	free(before);
	free(between);
	free(after);
	return undone;
}

static bool finds_rows(const struct key *k, const char *shape)
{
	char create[200], insert[200];
	struct at_world w;
	bool found;

	(void)snprintf(create, sizeof create,
		       "CREATE TABLE keyed (id int, k %s DEFAULT %s, v int, %s",
		       k->type, k->one, shape);
	(void)snprintf(insert, sizeof insert,
		       "INSERT INTO keyed VALUES (1, %s, 1), (2, %s, 2)",
		       k->one, k->two);
	world_open_on(&w, 1, &quick);
	world_sql(&w, "DROP TABLE IF EXISTS keyed");
	world_sql(&w, create);
	found = is_undone(&w, insert);
	if (found)
		world_sql(&w, insert);
	found = found && is_undone(&w, "UPDATE keyed SET v = v + 1") &&
		is_undone(&w, "DELETE FROM keyed");
	if (!found)
		print_message("  after %s\n", create);
	world_close(&w);
	return found;
}

static void test_rows_are_found_by_keys_of_every_type(void **state)
{
	int wrong = 0;

	(void)state;
	for (size_t k = 0; k < ARRAY_LEN(keys); k++)
		for (size_t s = 0; s < ARRAY_LEN(shapes); s++)
			wrong += !finds_rows(&keys[k], shapes[s]);
	assert_int_equal(wrong, 0);
}

/* The row that it replaces is known by a default alone. MariaDB does not tell bytes
 * exactly that are no UTF-8: then nothing may change. */
static void test_a_row_is_met_by_the_default_of_a_unique_key(void **state)
{
	static const char replace[] =
		"REPLACE INTO keyed (id, v) VALUES (2, 2)";
	int wrong = 0;

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
		struct at_world w;
		char sql[300];

		(void)snprintf(sql, sizeof sql,
			       "DROP TABLE IF EXISTS keyed;\n"
			       "CREATE TABLE keyed (id int PRIMARY KEY,"
			       " k %s DEFAULT %s UNIQUE, v int);\n"
			       "INSERT INTO keyed (id, v) VALUES (1, 1)",
			       keys[i].type, keys[i].one);
		world_open_on(&w, 1, &quick);
		world_sql(&w, sql);
		if (db_is_mariadb(w.eye) && strstr(keys[i].one, "x'00ff")) {
			struct treaty_tx *tx = at_desk_begin(&w.desk);

			world_exec(&w, replace, TREATY_E_UNSUPPORTED);
			assert_int_equal(
				world_count(&w, "SELECT sum(v) FROM keyed"), 1);
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		} else if (!is_undone(&w, replace)) {
			print_message("  with a default of %s\n", keys[i].type);
			wrong++;
		}
		world_close(&w);
	}
	assert_int_equal(wrong, 0);
}

/* Each statement finds its row by the default, which then changes. */
static bool finds_rows_by_default(const struct key *k, const char *shape)
{
	bool found = true;
	struct at_world w;
	char sql[400];

	world_open_on(&w, 1, &quick);
	world_sql(&w, "SET sql_mode = '';\nDROP TABLE IF EXISTS keyed");
	world_exec(&w, "SET sql_mode = '', time_zone = '+03:00'", OK);
	(void)snprintf(sql, sizeof sql,
		       "CREATE TABLE keyed (id int, k %s NOT NULL, v int, %s)",
		       k->type, shape);
	world_sql(&w, sql);
	for (int i = 0; found && i < 2; i++) {
		(void)snprintf(sql, sizeof sql,
			       "ALTER TABLE keyed ALTER k SET DEFAULT %s",
			       i ? k->two : k->one);
		world_sql(&w, sql);
		found = is_undone(&w,
				  "INSERT INTO keyed (id, v) VALUES (1, 1)") &&
			is_undone(
				&w,
				"INSERT IGNORE INTO keyed (id, v) VALUES (1, 1), (2, 2)");
		world_sql(&w, "INSERT INTO keyed (id, v) VALUES (1, 1)");
		found = found &&
			is_undone(
				&w,
				"INSERT INTO keyed (id, v) VALUES (1, 1) ON DUPLICATE KEY UPDATE v = 2") &&
			is_undone(&w, "REPLACE INTO keyed (id, v) SELECT 1, 3");
	}
	if (!found)
		print_message("  with %s and %s\n", k->type, shape);
	world_close(&w);
	return found;
}

/* MariaDB's catalog cannot show bytes and every odd default; the test above has that refusal. */
static void test_rows_are_found_by_defaults_of_every_type(void **state)
{
	static const char numbered[] =
		"n int AUTO_INCREMENT PRIMARY KEY, UNIQUE (id, k)";
	static const struct key odd[] = {
		{ "date", "0", "'0001-01-01'" },
		{ "datetime", "0", "'0001-01-01'" },
		{ "timestamp", "0", "'1970-01-02 00:00:01'" },
		{ "time", "0", "'12:11:10'" },
		{ "year", "0", "2000" },
		{ "float", "0.12345678", "1e-30" },
		{ "float(5,2)", "0.1", "0.7" },
		{ "bit(64)", "0", "18446744073709551615" },
		{ "varbinary(3)", "''", "x'ff00fe'" },
		{ "varchar(9)", "''", "'😀''%C'" },
		{ "varchar(9) CHARACTER SET utf8mb3", "'?'", "'é'" },
		{ "char(9) CHARACTER SET utf16", "''", "'é'" },
		{ "enum('2', '1')", "'1'", "'2'" },
		{ "set('a', 'b')", "''", "'a,b'" },
	};
	struct at_world w;
	int wrong = 0;
	bool mysql;

	(void)state;
	world_open_on(&w, 1, &quick);
	mysql = !db_is_mariadb(w.eye);
	world_close(&w);
	for (size_t i = 0; i < ARRAY_LEN(keys); i++)
		if (mysql || !strstr(keys[i].type, "binary"))
			wrong += !finds_rows_by_default(&keys[i],
							"PRIMARY KEY (id, k)");
	for (size_t i = 0; mysql && i < ARRAY_LEN(odd); i++)
		wrong += !finds_rows_by_default(&odd[i], numbered);
	assert_int_equal(wrong, 0);
}

/* 12:11:10 could be a date, too, whose time is midnight. */
static void test_a_bound_time_is_not_taken_for_a_date(void **state)
{
	const struct treaty_value noon = treaty_text("12:11:10");
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, &quick);
	world_sql(&w, "DROP TABLE IF EXISTS keyed;\n"
		      "CREATE TABLE keyed (k time PRIMARY KEY, v int);\n"
		      "INSERT INTO keyed VALUES ('00:00:00', 1)");
	tx = at_desk_begin(&w.desk);
	assert_int_equal(treaty_at_exec(w.at, "INSERT INTO keyed VALUES (?, 2)",
					&noon, 1, NULL),
			 OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT sum(v) FROM keyed"), 1);
	world_close(&w);
}

static void test_a_value_comes_back_in_the_columns_new_type(void **state)
{
	static const char *const changes[][2] = {
		{ "datetime", "'2026-03-01 01:02:03'" },
		{ "time", "'01:02:03'" },
		{ "date", "'2026-03-01'" },
		{ "varchar(9) CHARACTER SET latin1", "'26-3-1'" },
		{ "varchar(9) CHARACTER SET utf8mb4", "'日本'" },
	};
	struct at_world w;
	int wrong = 0;

	(void)state;
	world_open_on(&w, 1, &quick);
	world_sql(&w, "DROP TABLE IF EXISTS keyed;\n"
		      "CREATE TABLE keyed (id int PRIMARY KEY, k int, v int)");
	for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
		char sql[200];

		(void)snprintf(sql, sizeof sql,
			       "DELETE FROM keyed;\n"
			       "ALTER TABLE keyed MODIFY k %s;\n"
			       "INSERT INTO keyed VALUES (1, %s, 1)",
			       changes[i][0], changes[i][1]);
		world_sql(&w, sql);
		wrong += !is_undone(&w, "UPDATE keyed SET k = NULL");
	}
	assert_int_equal(wrong, 0);
	world_close(&w);
}

static int server_up(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(), SERVERS_MARIADB);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_rows_are_found_by_keys_of_every_type),
		cmocka_unit_test(
			test_a_row_is_met_by_the_default_of_a_unique_key),
		cmocka_unit_test(test_rows_are_found_by_defaults_of_every_type),
		cmocka_unit_test(test_a_bound_time_is_not_taken_for_a_date),
		cmocka_unit_test(
			test_a_value_comes_back_in_the_columns_new_type),
	};

	return cmocka_run_group_tests(tests, server_up, servers_down);
}
