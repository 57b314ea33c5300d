#include "tests/live/support/at_world.h"

#include <treaty/sqlite.h>

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/*
 * SQLite: functions and collations that the program has registered. The second phase,
 * whose connections are its own, does not know them.
 */

static int up(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(), 0);
}

static void say_yes(sqlite3_context *ctx, int n, sqlite3_value **values)
{
	(void)n;
	(void)values;
	sqlite3_result_int(ctx, 1);
}

static int compare(void *ctx, int n, const void *a, int m, const void *b)
{
	(void)ctx;
	return n == m ? memcmp(a, b, (size_t)n) : n - m;
}

static void run_statement(struct at_world *w, const char *sql)
{
	if (sqlite3_exec(w->native, sql, NULL, NULL, NULL) != SQLITE_OK)
		fail_msg("%s: %s", sql, sqlite3_errmsg(w->native));
}

static void open_program(struct at_world *w, const char *table)
{
	const int flags = SQLITE_UTF8 | SQLITE_DETERMINISTIC;

	world_open_on(w, 2, NULL);
	assert_int_equal(sqlite3_create_function(w->native, "fine", 1, flags,
						 NULL, say_yes, NULL, NULL),
			 SQLITE_OK);
	assert_int_equal(sqlite3_create_collation(w->native, "ours",
						  SQLITE_UTF8, NULL, compare),
			 SQLITE_OK);
	run_statement(w, table);
	run_statement(
		w, "INSERT INTO c (id, s, n) VALUES (1, 'a', 1), (2, 'b', 2)");
}

static void test_what_the_second_phase_could_not_write_is_refused(void **state)
{
	static const char *const tables[] = {
		"CREATE TABLE c (id INTEGER PRIMARY KEY, s text, n int "
		"CHECK (fine(n)))",
		"CREATE TABLE c (id INTEGER PRIMARY KEY, s text, n int, "
		"g int AS (fine(n)))",
		"CREATE TABLE c (id INTEGER PRIMARY KEY, s text, n int);"
		"CREATE INDEX i ON c (n) WHERE fine(n)",
		"CREATE TABLE c (id int, s text COLLATE ours NOT NULL "
		"PRIMARY KEY, n int)",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(tables); i++) {
		struct treaty_tx *tx;
		struct at_world w;

		open_program(&w, tables[i]);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE c SET n = 5", TREATY_E_UNSUPPORTED);
		assert_non_null(
			strstr(treaty_last_error(), "could not write to c: "));
		world_exec(&w, "DELETE FROM c", TREATY_E_UNSUPPORTED);
		world_exec(&w, "INSERT INTO c (id, s, n) VALUES (3, 'c', 3)",
			   TREATY_E_UNSUPPORTED);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		world_close(&w);
	}
}

/* Nothing compares by it, nothing calls it but the program's own statement. */
static void test_what_it_need_not_know_is_undone(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_program(&w, "CREATE TABLE c (id INTEGER PRIMARY KEY, "
			 "s text COLLATE ours, n int)");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE c SET n = 5 WHERE fine(n) AND s >= 'b'", OK);
	assert_int_equal(world_count(&w, "SELECT sum(n) FROM c"), 6);
	world_exec(&w, "DELETE FROM c WHERE s = 'a'", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT sum(n) FROM c"), 3);
	world_close(&w);
}

/* Nobody else can look at the table meanwhile, which says nothing about it. */
static void test_a_program_may_keep_all_others_out(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_program(&w, "CREATE TABLE c (id INTEGER PRIMARY KEY, s text, "
			 "n int)");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "BEGIN EXCLUSIVE", OK);
	world_exec(&w, "UPDATE c SET n = 5", OK);
	world_exec(&w, "DELETE FROM c WHERE id = 1", OK);
	world_exec(&w, "COMMIT", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT sum(n) FROM c"), 3);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_what_the_second_phase_could_not_write_is_refused),
		cmocka_unit_test(test_what_it_need_not_know_is_undone),
		cmocka_unit_test(test_a_program_may_keep_all_others_out),
	};

	return cmocka_run_group_tests(tests, up, servers_down);
}
