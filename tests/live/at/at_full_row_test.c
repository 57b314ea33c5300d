#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <treaty/sqlite.h>

/*
 * A write that changes a key, or a value that an ON UPDATE action references, is
 * refused without a trace, even if only its after image shows the change.
 * So is a change of a self-referenced value whose undo InnoDB would block.
 * tests/conformance/cases/13_cascade.sql has the writes that keep these values.
 */

static void expect_rows(struct at_world *w, const char *sql, const char *want)
{
	char *rows = world_look(w, sql);

	assert_string_equal(rows, want);
	free(rows);
}

static void test_the_local_transaction_goes_on_after_a_refusal(void **state)
{
	static const char *const upsert[] = {
		"INSERT INTO a VALUES ('x', 'r', 5) ON CONFLICT (id)"
		" DO UPDATE SET sku = excluded.sku",
		"INSERT INTO a VALUES ('x', 'r', 5)"
		" ON DUPLICATE KEY UPDATE sku = 'r'",
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		struct treaty_tx *tx;

		world_sql(&w,
			  "CREATE TABLE a (id varchar(9) NOT NULL PRIMARY"
			  " KEY, sku varchar(9) UNIQUE, n int);\n"
			  "CREATE TABLE b (id int PRIMARY KEY,"
			  " a varchar(9), sku varchar(9), FOREIGN KEY (a)"
			  " REFERENCES a (id) ON UPDATE CASCADE, FOREIGN"
			  " KEY (sku) REFERENCES a (sku) ON UPDATE SET NULL);\n"
			  "INSERT INTO a VALUES ('x', 'p', 1);\n"
			  "INSERT INTO b VALUES (1, 'x', 'p')");
		tx = at_desk_begin(&w.desk);
		assert_int_equal(treaty_at_begin(w.at), OK);
		world_exec(&w, "UPDATE a SET id = 'x', sku = 'p', n = 2", OK);
		world_exec(&w, "UPDATE a SET id = 'y', n = 3", E_UNSUPPORTED);
		world_exec(&w, "UPDATE a SET id = 'X', n = 3", E_UNSUPPORTED);
		world_exec(&w, "UPDATE a SET sku = 'q', n = 4", E_UNSUPPORTED);
		world_exec(&w, upsert[which == 1], E_UNSUPPORTED);
		world_exec(&w, "UPDATE a SET n = n + 10", OK);
		assert_int_equal(treaty_at_commit(w.at), OK);
		expect_rows(&w, "SELECT * FROM a, b", "x|p|12|1|x|p\n");
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		expect_rows(&w, "SELECT * FROM a, b", "x|p|1|1|x|p\n");
	}
}

static void test_a_value_that_its_own_table_references(void **state)
{
	static const struct {
		const char *sql;
		bool mysql_only, mysql_refuses;
	} cases[] = {
		{ "UPDATE tree SET code = 'x', r = 'x' WHERE id = 1", false,
		  true },
		{ "UPDATE tree SET code = 'x', r = 'b' WHERE id = 1", false,
		  false },
		{ "UPDATE tree SET code = 'a', r = 'a' WHERE id = 1", false,
		  false },
		/* Row 2 references the new value of row 1. */
		{ "UPDATE tree SET code = CASE id WHEN 1 THEN 'x' ELSE 'y' END,"
		  " r = CASE id WHEN 2 THEN 'x' END WHERE id < 3",
		  false, false },
		/* Row 1 references the new value of row 2. */
		{ "UPDATE tree SET code = IF(id = 1, 'x', 'y'),"
		  " r = IF(id = 1, 'y', NULL) WHERE id < 3 ORDER BY id DESC",
		  true, false },
		/* Row 4 stops referencing the old value of row 3. */
		{ "UPDATE tree SET code = CONCAT(code, 'x'), r = NULL"
		  " WHERE id > 2 ORDER BY id DESC",
		  true, false },
		{ "UPDATE tree SET code = 'e', r = 'É' WHERE id = 1", true,
		  true },
		{ "INSERT INTO tree VALUES (1, 'x', NULL, 0)"
		  " ON DUPLICATE KEY UPDATE code = 'x', r = 'x'",
		  true, true },
		/* Row 1 references row 2, which the undo would restore first. */
		{ "INSERT INTO tree VALUES (2, 'y', NULL, 0), (1, 'x', 'y', 0)"
		  " ON DUPLICATE KEY UPDATE code = VALUES(code), r = VALUES(r)",
		  true, true },
		{ "REPLACE INTO tree VALUES (1, 'x', 'x', 0)", true, true },
	};
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		const char *all = "SELECT * FROM tree ORDER BY id";
		struct treaty_tx *tx;
		char *start;

		world_sql(
			&w,
			"CREATE TABLE tree (id int PRIMARY KEY, code varchar(8)"
			" UNIQUE, r varchar(8), n int,"
			" FOREIGN KEY (r) REFERENCES tree (code));\n"
			"INSERT INTO tree VALUES (1, 'a', NULL, 0), (2, 'b', NULL, 0),"
			" (3, 'c', NULL, 0), (4, 'd', 'c', 0)");
		start = world_look(&w, all);
		for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
			bool refused = which == 1 && cases[i].mysql_refuses;

			if (cases[i].mysql_only && which != 1)
				continue;
			tx = at_desk_begin(&w.desk);
			assert_int_equal(treaty_at_begin(w.at), OK);
			world_exec(&w, cases[i].sql,
				   refused ? E_UNSUPPORTED : OK);
			world_exec(&w, "UPDATE tree SET n = 1 WHERE id = 2",
				   OK);
			assert_int_equal(treaty_at_commit(w.at), OK);
			if (refused)
				expect_rows(
					&w,
					"SELECT code, n FROM tree WHERE r IS NULL ORDER BY id",
					"a|0\nb|1\nc|0\n");
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
			expect_rows(&w, all, start);
		}
		/* The refusal recommends two statements. */
		tx = at_desk_begin(&w.desk);
		assert_int_equal(treaty_at_begin(w.at), OK);
		world_exec(&w, "UPDATE tree SET code = 'x' WHERE id = 1", OK);
		world_exec(&w, "UPDATE tree SET r = 'x' WHERE id = 1", OK);
		assert_int_equal(treaty_at_commit(w.at), OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		expect_rows(&w, all, start);
		free(start);
	}
}

static void test_a_refused_key_does_not_advance_auto_increment(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w, "CREATE TABLE c (id int AUTO_INCREMENT PRIMARY KEY);\n"
		      "INSERT INTO c VALUES (1)");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE c SET id = 1", OK);
	world_exec(&w, "UPDATE c SET id = 1000", E_UNSUPPORTED);
	world_exec(&w, "UPDATE c SET id = 999 + 1", E_UNSUPPORTED);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_sql(&w, "INSERT INTO c VALUES (NULL)");
	expect_rows(&w, "SELECT id FROM c ORDER BY id", "1\n2\n");
	world_close(&w);
}

static void test_rows_that_a_save_leaves_as_they_are_may_be_skipped(
	void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	world_sql(&w, "CREATE TRIGGER lazy BEFORE UPDATE ON t FOR EACH ROW"
		      " EXECUTE FUNCTION suppress_redundant_updates_trigger()");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE t SET id = 1, n = 10, s = 'a' WHERE id = 1", OK);
	world_exec(&w, "UPDATE t SET n = 20", OK);
	assert_int_equal(world_sum(&w), 40);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect_rows(&w, "SELECT * FROM t ORDER BY id", "1|10|a\n2|20|b\n");
	world_close(&w);
}

/* SQLite's own calls leave the statement open while it returns rows. */
static void test_a_refusal_with_returning_leaves_the_transaction(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, NULL);
	world_sql(&w, "CREATE TABLE a (id text NOT NULL PRIMARY KEY, n int);\n"
		      "INSERT INTO a VALUES ('x', 1)");
	tx = at_desk_begin(&w.desk);
	assert_int_equal(
		treaty_sqlite3_exec(w.native, "BEGIN", NULL, NULL, NULL),
		SQLITE_OK);
	assert_int_equal(
		treaty_sqlite3_exec(w.native,
				    "UPDATE a SET id = 'x', n = 2 RETURNING n",
				    NULL, NULL, NULL),
		SQLITE_OK);
	assert_int_not_equal(
		treaty_sqlite3_exec(w.native,
				    "UPDATE a SET id = 'y', n = 3 RETURNING n",
				    NULL, NULL, NULL),
		SQLITE_OK);
	assert_int_equal(
		treaty_sqlite3_exec(w.native, "COMMIT", NULL, NULL, NULL),
		SQLITE_OK);
	expect_rows(&w, "SELECT * FROM a", "x|2\n");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	expect_rows(&w, "SELECT * FROM a", "x|1\n");
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_value_that_its_own_table_references),
		cmocka_unit_test(
			test_the_local_transaction_goes_on_after_a_refusal),
		cmocka_unit_test(
			test_a_refused_key_does_not_advance_auto_increment),
		cmocka_unit_test(
			test_rows_that_a_save_leaves_as_they_are_may_be_skipped),
		cmocka_unit_test(
			test_a_refusal_with_returning_leaves_the_transaction),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
