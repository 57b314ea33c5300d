#include "tests/live/support/at_world.h"
#include "tests/live/support/live.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/* Tables without a key, on PostgreSQL and MariaDB or MySQL. SQLite has its rowid. */

static const struct treaty_at_options quick = { .lock_wait_ms = 300,
						.retry_for_ms = 3000 };

static void make(struct at_world *w)
{
	world_sql(w, "DROP TABLE IF EXISTS l;\nDROP TABLE IF EXISTS lp;\n"
		     "CREATE TABLE lp (id int PRIMARY KEY);\n"
		     "CREATE TABLE l (lp int, s varchar(9),"
		     " FOREIGN KEY (lp) REFERENCES lp (id));\n"
		     "INSERT INTO lp VALUES (1);\n"
		     "INSERT INTO l VALUES (1, 'a'), (1, 'A'), (NULL, 'a')");
}

static int64_t count(struct at_world *w, const char *where)
{
	char sql[200];

	(void)snprintf(sql, sizeof sql, "SELECT count(*) FROM l WHERE %s",
		       where);
	return world_count(w, sql);
}

static void test_equal_rows_of_others_stay(void **state)
{
	struct at_world w, other;
	struct treaty_tx *one, *two;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		make(&w);
		world_open_second(&other, &w, &quick);
		one = at_desk_begin(&w.desk);
		world_exec(&w, "INSERT INTO l VALUES (1, 'a'), (1, 'a')", OK);
		two = at_desk_begin(&w.desk);
		world_exec(&other, "INSERT INTO l VALUES (1, 'a')", OK);
		assert_int_equal(count(&w, "lp = 1"), 5);
		assert_int_equal(at_desk_rollback(&w.desk, one), 0);
		assert_int_equal(count(&w, "lp = 1"), 3);
		assert_int_equal(at_desk_commit(&w.desk, two), 0);
		assert_int_equal(count(&w, "lp = 1"), 3);
		assert_int_equal(count(&w, "lp IS NULL"), 1);
		world_close_second(&other);
	}
}

static void test_a_row_goes_before_what_it_refers_to(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		make(&w);
		tx = at_desk_begin(&w.desk);
		assert_int_equal(treaty_at_begin(w.at), OK);
		world_exec(&w, "INSERT INTO lp VALUES (2)", OK);
		world_exec(&w, "INSERT INTO l VALUES (2, 'b'), (2, NULL)", OK);
		assert_int_equal(treaty_at_commit(w.at), OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(count(&w, "1 = 1"), 3);
		assert_int_equal(world_count(&w, "SELECT count(*) FROM lp"), 1);
	}
}

static void test_one_that_was_changed_is_dirty(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		make(&w);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "INSERT INTO l VALUES (1, 'x'), (1, 'y')", OK);
		world_sql(&w, "UPDATE l SET s = 'X' WHERE s = 'x'");
		assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
		assert_non_null(strstr(w.desk.detail, "\"dirty\":\"1\""));
		assert_non_null(strstr(w.desk.detail, "\"after\":\"x\""));
		assert_int_equal(count(&w, "s = 'y'"), 1);
		assert_int_equal(
			at_desk_again(&w.desk, tx, RESOLVE_KEEP_CURRENT, ""),
			0);
		assert_int_equal(count(&w, "s = 'y'"), 0);
		assert_int_equal(count(&w, "s = 'X'"), 1);
	}
}

/* The application's result must be its own. */
static void test_the_databases_own_calls_insert_too(void **state)
{
	static const char sql[] = "INSERT INTO l VALUES (1, 'a'), (NULL, 'q')";
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		make(&w);
		tx = at_desk_begin(&w.desk);
		if (w.dialect == DIALECT_POSTGRES) {
			PGresult *r = treaty_PQexec(w.native, sql);

			assert_string_equal(PQcmdStatus(r), "INSERT 0 2");
			PQclear(r);
		} else {
			assert_int_equal(treaty_mysql_query(w.native, sql), 0);
			assert_int_equal(treaty_mysql_affected_rows(w.native),
					 2);
		}
		assert_int_equal(count(&w, "1 = 1"), 5);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(count(&w, "1 = 1"), 3);
		assert_int_equal(count(&w, "s = 'q'"), 0);
	}
}

static void test_outside_of_a_global_transaction_nothing_is_asked(void **state)
{
	static const struct treaty_at_options polite = { .lock_wait_ms = 300,
							 .respect_global_locks =
								 1 };
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &polite) {
		make(&w);
		world_exec(&w, "INSERT INTO l VALUES (1, 'a')", OK);
		assert_int_equal(count(&w, "1 = 1"), 4);
	}
}

enum { ON_PG = 1, ON_MY = 2, ON_BOTH = 3 };

static char *contents(struct at_world *w)
{
	return world_look(
		w, w->dialect == DIALECT_POSTGRES
			   ? "SELECT l::text COLLATE \"C\" FROM l ORDER BY 1"
			   : "SELECT * FROM l ORDER BY lp, HEX(s), n");
}

static void expect_contents(struct at_world *w, char *expected,
			    const char *what)
{
	char *now = contents(w);

	if (strcmp(now, expected) != 0)
		fail_msg("%s:\n%s\ninstead of\n%s", what, now, expected);
	free(now);
	free(expected);
}

/* The statements, one per line, have their usual effect, and a rollback undoes it. */
static void expect_round_trip(struct at_world *w, const char *lines,
			      bool one_branch)
{
	char *before = contents(w), *copy = strdup(lines), *plain, *rest;
	struct treaty_tx *tx;

	world_sql(w, "BEGIN");
	world_sql(w, lines);
	plain = contents(w);
	world_sql(w, "ROLLBACK");
	assert_string_not_equal(plain, before);
	tx = at_desk_begin(&w->desk);
	if (one_branch)
		assert_int_equal(treaty_at_begin(w->at), OK);
	for (char *sql = strtok_r(copy, ";\n", &rest); sql;
	     sql = strtok_r(NULL, ";\n", &rest))
		world_exec(w, sql, OK);
	if (one_branch)
		assert_int_equal(treaty_at_commit(w->at), OK);
	expect_contents(w, plain, lines);
	if (at_desk_rollback(&w->desk, tx) != 0)
		fail_msg("%s: %s %s", lines, w->desk.error, w->desk.detail);
	expect_contents(w, before, lines);
	free(copy);
}

static void make_copies(struct at_world *w)
{
	world_sql(
		w,
		"DROP TABLE IF EXISTS l;\nDROP TABLE IF EXISTS lp;\n"
		"CREATE TABLE lp (id int PRIMARY KEY);\n"
		"CREATE TABLE l (lp int, s varchar(9), n int, other int,"
		" FOREIGN KEY (lp) REFERENCES lp (id) ON DELETE CASCADE,"
		" FOREIGN KEY (other) REFERENCES lp (id) ON DELETE SET NULL);\n"
		"INSERT INTO lp VALUES (1), (2), (3);\n"
		"INSERT INTO l VALUES (1, 'a', 1, NULL), (1, 'a', 1, NULL), (1, 'a', 2, NULL),"
		" (1, 'A', 1, 1), (1, 'a ', 1, 2), (NULL, '', 5, 1), (NULL, NULL, 5, 3),"
		" (2, 'b', 7, 1), (2, 'b', 7, 1), (2, 'b', 7, 1)");
}

static void test_duplicates_come_back_in_their_number(void **state)
{
	static const struct {
		int on;
		const char *sql;
	} cases[] = {
		{ ON_BOTH, "DELETE FROM l" },
		{ ON_BOTH, "DELETE FROM l WHERE s = 'a'" },
		{ ON_BOTH, "DELETE FROM l WHERE s IS NULL" },
		{ ON_BOTH,
		  "DELETE FROM l WHERE lp IN (SELECT id FROM lp WHERE id > 1)" },
		{ ON_BOTH, "UPDATE l SET n = n + 1" },
		{ ON_BOTH, "UPDATE l SET n = 1 WHERE n = 2" },
		{ ON_BOTH, "UPDATE l SET s = 'B' WHERE s = 'b'" },
		{ ON_BOTH,
		  "UPDATE l SET lp = 3, s = NULL, n = 0, other = NULL WHERE n < 7" },
		{ ON_BOTH, "DELETE FROM lp WHERE id = 1" },
		{ ON_BOTH, "DELETE FROM lp WHERE id = 3" },
		{ ON_BOTH, "DELETE FROM lp" },
		{ ON_BOTH,
		  "INSERT INTO lp VALUES (4);\nINSERT INTO l VALUES (4, 'x', 1, 4), (4, 'x', 1, 4);\nUPDATE l SET lp = 4 WHERE n = 7" },
		{ ON_BOTH,
		  "INSERT INTO l VALUES (2, 'b', 7, 1);\nDELETE FROM lp WHERE id = 2;\nINSERT INTO lp VALUES (2);\nINSERT INTO l VALUES (2, 'b', 7, 1)" },
		{ ON_MY, "DELETE FROM l WHERE n = 7 LIMIT 2" },
		{ ON_MY, "UPDATE l SET n = 8 WHERE n = 7 LIMIT 1" },
		{ ON_MY, "DELETE l FROM lp LEFT JOIN l ON lp.id = l.lp" },
		{ ON_MY, "UPDATE lp LEFT JOIN l ON lp.id = l.lp SET n = 0" },
		{ ON_MY, "DELETE l FROM l JOIN lp ON lp.id >= l.lp" },
		{ ON_MY, "UPDATE l JOIN lp ON lp.id >= l.lp SET n = n + 10" },
		{ ON_PG,
		  "DELETE FROM l WHERE ctid IN (SELECT ctid FROM l WHERE n = 7 LIMIT 2)" },
		{ ON_PG,
		  "DELETE FROM l USING l m WHERE l.ctid > m.ctid AND l.n = 7 AND m.n = 7" },
		{ ON_PG,
		  "UPDATE l SET n = n + 1 FROM lp WHERE lp.id >= l.lp RETURNING n" },
		{ ON_PG,
		  "WITH gone AS (DELETE FROM l WHERE n = 7 RETURNING n) SELECT sum(n) FROM gone" },
		{ ON_PG,
		  "WITH moved AS (UPDATE l SET n = n + 1 RETURNING n) SELECT sum(n) FROM moved" },
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		make_copies(&w);
		for (size_t i = 0; i < 2 * ARRAY_LEN(cases); i++)
			if (cases[i / 2].on & 1 << which)
				expect_round_trip(&w, cases[i / 2].sql, i % 2);
	}
}

static void test_no_type_needs_equality(void **state)
{
	static const char *const tables[] = {
		"ALTER TABLE l ADD j json DEFAULT '{\"a\":  1}', ADD p point DEFAULT '(0.1,2)',"
		" ADD x xml DEFAULT '<a/>', ADD b bytea DEFAULT '\\x005c27', ADD d numeric DEFAULT 1.10,"
		" ADD f real DEFAULT '-0', ADD v text[] DEFAULT '{\"\\\\ ''\",NULL}', ADD c char(3) DEFAULT 'c',"
		" ADD z timestamptz DEFAULT now(), ADD i interval DEFAULT '-1 day 2s', ADD m money DEFAULT 3,"
		" ADD r regclass DEFAULT 'lp', ADD g int GENERATED ALWAYS AS (2 * n) STORED",
		"ALTER TABLE l ADD j json, ADD p point INVISIBLE, ADD b binary(2) DEFAULT X'5c27',"
		" ADD d decimal(6, 2) ZEROFILL DEFAULT 0.1, ADD f float DEFAULT 0.1, ADD y year DEFAULT 0,"
		" ADD z timestamp(3) NULL DEFAULT '2020-01-02 03:04:05.6', ADD i time(1) DEFAULT '-1:02:03.4',"
		" ADD day date DEFAULT '2020-01-02', ADD dt datetime DEFAULT '2020-01-02', ADD m bit(9) DEFAULT 5,"
		" ADD e enum('x', '') DEFAULT '', ADD c char(3) CHARACTER SET utf16 DEFAULT 'c',"
		" ADD u bigint unsigned DEFAULT 18446744073709551615, ADD g int AS (2 * n);\n"
		"UPDATE l SET j = JSON_OBJECT('a', 1.10), p = POINT(0.1, 2)",
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		make_copies(&w);
		world_sql(&w, tables[which]);
		world_exec(&w,
			   which ? "SET time_zone = '+05:00'"
				 : "SET TIME ZONE 'Asia/Tokyo'",
			   OK);
		expect_round_trip(&w, "UPDATE l SET n = n + 1", false);
		expect_round_trip(&w, "UPDATE l SET f = 0.3 WHERE n = 2",
				  false);
		expect_round_trip(&w, "DELETE FROM lp WHERE id = 1", false);
		expect_round_trip(
			&w,
			"INSERT INTO lp VALUES (4);\nUPDATE l SET lp = 4 WHERE n = 7",
			true);
	}
}

/* MySQL's batched DELETE cannot tell these apart. */
static void test_rows_that_differ_only_in_a_float_stay(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		world_sql(
			&w,
			"DROP TABLE IF EXISTS l;\nCREATE TABLE l (lp int, s text, n float);\n"
			"INSERT INTO l VALUES (1, 'a', 1), (1, 'a', 2), (1, 'a', 3)");
		expect_round_trip(&w, "UPDATE l SET n = n * 10 WHERE n > 1",
				  false);
	}
}

/* Beside each stored value, a rollback must delete exactly the inserted one. */
static void test_values_that_compare_equal_are_other_rows(void **state)
{
	static const struct {
		const char *type[2], *exact, *values[3];
	} kinds[] = {
		{ { "real", "float" },
		  "atan2(n, -1e-30)",
		  { "0", "-0", "1e-30" } },
		{ { "float8", "double" },
		  "atan2(n, -1e-300)",
		  { "0", "-0", "1e-300" } },
		{ { "numeric", "decimal(4, 2)" }, "n", { "1", "1.0", "1.00" } },
		{ { "bpchar", "varchar(4)" }, "n", { "a", "A", "a " } },
		{ { "interval", "time" }, "n", { "24:00", "1 0:00", "-0:00" } },
		{ { "jsonb", "json" }, "n", { "[1]", "[1.0]", "[ 1]" } },
	};
	struct at_world w;
	char sql[160], dump[80];

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		for (size_t i = 0; i < 9 * ARRAY_LEN(kinds); i++) {
			const char *const *values = kinds[i / 9].values;
			struct treaty_tx *tx;
			char *before, *after;

			live_print(
				sql, sizeof sql,
				"DROP TABLE IF EXISTS l;\nCREATE TABLE l (lp int, n %s)",
				kinds[i / 9].type[which]);
			world_sql(&w, i % 9 ? "DELETE FROM l" : sql);
			live_print(sql, sizeof sql,
				   "INSERT INTO l VALUES (1, '%s')",
				   values[i % 3]);
			world_sql(&w, sql);
			live_print(dump, sizeof dump,
				   "SELECT concat(%s, '.') FROM l",
				   kinds[i / 9].exact);
			before = world_look(&w, dump);
			tx = at_desk_begin(&w.desk);
			live_print(sql, sizeof sql,
				   "INSERT INTO l VALUES (1, '%s')",
				   values[i / 3 % 3]);
			world_exec(&w, sql, OK);
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
			after = world_look(&w, dump);
			assert_string_equal(after, before);
			free(before);
			free(after);
		}
	}
}

static void test_a_row_that_vacuum_moved_is_dirty(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 2, &quick);
	world_sql(&w, "DROP TABLE IF EXISTS l;\nCREATE TABLE l (n int);\n"
		      "INSERT INTO l (rowid, n) VALUES (5, 1)");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "INSERT INTO l VALUES (2)", OK);
	world_sql(&w, "VACUUM");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
	assert_non_null(strstr(w.desk.detail, "VACUUM"));
	assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_KEEP_CURRENT, ""),
			 0);
	assert_int_equal(count(&w, "n > 0"), 2);
	world_close(&w);
}

static void test_global_locks_cover_equal_rows_only(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		struct treaty_tx *one, *two;
		char *before;

		make_copies(&w);
		before = contents(&w);
		w.desk.alone = true;
		one = at_desk_begin(&w.desk);
		world_exec(&w, "DELETE FROM l WHERE n = 7", OK);
		world_exec(&w, "UPDATE l SET n = 3 WHERE n = 2", OK);
		world_exec(&w, "INSERT INTO l VALUES (NULL, 'new', 9, NULL)",
			   OK);
		two = at_desk_begin(&w.desk);
		world_exec(&w, "INSERT INTO l VALUES (2, 'b', 7, 1)",
			   E_TIMEOUT);
		world_exec(&w, "DELETE FROM lp WHERE id = 2", E_TIMEOUT);
		world_exec(&w, "UPDATE l SET n = 3 WHERE n = 3", E_TIMEOUT);
		world_exec(&w, "DELETE FROM l WHERE n = 9", E_TIMEOUT);
		world_exec(&w, "UPDATE l SET n = 4 WHERE n = 1", OK);
		assert_int_equal(at_desk_rollback(&w.desk, one), 0);
		assert_int_equal(at_desk_rollback(&w.desk, two), 0);
		expect_contents(&w, before, "both rollbacks");
	}
}

static void test_a_row_that_is_back_is_not_doubled(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		struct treaty_tx *tx;
		const char *key;
		char json[200];

		make_copies(&w);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "DELETE FROM l WHERE n = 7", OK);
		/* An agent that does not know this rule refuses the record. */
		assert_int_equal(
			world_count(
				&w,
				"SELECT count(*) FROM undo_log WHERE rollback_info LIKE '%\"whole_rows\"%'"),
			1);
		world_sql(&w, "INSERT INTO l VALUES (2, 'b', 7, 1)");
		assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
		assert_non_null(strstr(w.desk.detail, "\"dirty\":\"1\""));
		assert_int_equal(count(&w, "n = 7"), 1);
		key = strstr(w.desk.detail, "\"table\"");
		assert_non_null(key);
		(void)snprintf(json, sizeof json,
			       "{\"rows\":[{%.*s},\"choice\":\"undo\"}]}",
			       (int)strcspn(key, "}"), key);
		assert_int_equal(
			at_desk_again(&w.desk, tx, RESOLVE_VALUES, json), 0);
		assert_int_equal(count(&w, "n = 7"), 3);
	}
}

static void test_keeping_a_changed_row_does_not_restore_it_too(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		struct treaty_tx *tx;
		char *changed;

		make_copies(&w);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE l SET n = 3 WHERE n = 2", OK);
		world_sql(&w, "UPDATE l SET n = 4 WHERE n = 3");
		changed = contents(&w);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
		assert_int_equal(
			at_desk_again(&w.desk, tx, RESOLVE_KEEP_CURRENT, ""),
			0);
		expect_contents(&w, changed, "keep");
	}
}

static void test_a_foreign_copy_keeps_its_new_parent(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		struct treaty_tx *tx;

		make_copies(&w);
		tx = at_desk_begin(&w.desk);
		assert_int_equal(treaty_at_begin(w.at), OK);
		world_exec(&w, "INSERT INTO lp VALUES (4)", OK);
		world_exec(&w, "INSERT INTO l (lp) VALUES (4)", OK);
		assert_int_equal(treaty_at_commit(w.at), OK);
		world_sql(&w, "INSERT INTO l (lp) VALUES (4)");
		assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
		assert_int_equal(
			at_desk_again(&w.desk, tx, RESOLVE_KEEP_CURRENT, ""),
			0);
		assert_int_equal(count(&w, "lp = 4"), 1);
	}
}

static void test_a_new_column_of_an_updated_row_is_not_reset(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &quick) {
		struct treaty_tx *tx;

		make_copies(&w);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE l SET n = 3 WHERE n = 2", OK);
		world_sql(&w,
			  "ALTER TABLE l ADD late int;\nUPDATE l SET late = 1");
		assert_int_equal(at_desk_rollback(&w.desk, tx), 1);
		assert_non_null(strstr(w.desk.error, "has a new column"));
		assert_int_equal(count(&w, "late = 1"), 10);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_equal_rows_of_others_stay),
		cmocka_unit_test(test_a_row_goes_before_what_it_refers_to),
		cmocka_unit_test(test_one_that_was_changed_is_dirty),
		cmocka_unit_test(test_duplicates_come_back_in_their_number),
		cmocka_unit_test(test_no_type_needs_equality),
		cmocka_unit_test(test_rows_that_differ_only_in_a_float_stay),
		cmocka_unit_test(test_values_that_compare_equal_are_other_rows),
		cmocka_unit_test(test_a_row_that_vacuum_moved_is_dirty),
		cmocka_unit_test(test_global_locks_cover_equal_rows_only),
		cmocka_unit_test(test_a_row_that_is_back_is_not_doubled),
		cmocka_unit_test(
			test_keeping_a_changed_row_does_not_restore_it_too),
		cmocka_unit_test(test_a_foreign_copy_keeps_its_new_parent),
		cmocka_unit_test(
			test_a_new_column_of_an_updated_row_is_not_reset),
		cmocka_unit_test(test_the_databases_own_calls_insert_too),
		cmocka_unit_test(
			test_outside_of_a_global_transaction_nothing_is_asked),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
