#include "tests/live/support/at_world.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * Rows of a table without a key can be inserted: the undo deletes one that is
 * equal. PostgreSQL and MariaDB; SQLite has its rowid.
 */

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

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_equal_rows_of_others_stay),
		cmocka_unit_test(test_a_row_goes_before_what_it_refers_to),
		cmocka_unit_test(test_one_that_was_changed_is_dirty),
		cmocka_unit_test(test_the_databases_own_calls_insert_too),
		cmocka_unit_test(
			test_outside_of_a_global_transaction_nothing_is_asked),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
