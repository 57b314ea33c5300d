#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * PostgreSQL: somebody else changes a table that a connection has used for a while.
 * Its very next statement must know.
 */

static const struct treaty_at_options at_once = { .no_thread = true };

static int up(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(), SERVERS_POSTGRESQL);
}

static void change(struct at_world *w, const char *sql, int expected)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_exec(w, sql, expected);
	assert_int_equal(at_desk_commit(&w->desk, tx), 0);
}

/* Until a glance at the table is enough. */
static void use(struct at_world *w)
{
	for (int i = 0; i < 5; i++)
		change(w, "UPDATE t SET n = n + 1 WHERE id = 1", OK);
}

static void open_used(struct at_world *w)
{
	world_open_on(w, 0, &at_once);
	use(w);
}

static void expect(struct at_world *w, const char *sql, const char *rows)
{
	char *found = world_look(w, sql);

	assert_string_equal(found, rows);
	free(found);
}

/* The undo must bring back what `look` gives. */
static void check_undone(struct at_world *w, const char *sql, const char *look)
{
	char *before = world_look(w, look);
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_exec(w, sql, OK);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	expect(w, look, before);
	free(before);
}

static void test_a_new_column_is_undone(void **state)
{
	struct at_world w;

	(void)state;
	open_used(&w);
	world_sql(&w, "ALTER TABLE t ADD c int DEFAULT 7");
	check_undone(&w, "UPDATE t SET c = 8, n = 0",
		     "SELECT * FROM t ORDER BY 1");
	use(&w);
	world_sql(&w, "ALTER TABLE t DROP s, ALTER n TYPE numeric(9, 3)");
	check_undone(&w, "UPDATE t SET n = 0.125",
		     "SELECT * FROM t ORDER BY 1");
	world_close(&w);
}

static void test_what_goes_past_the_images_is_refused_at_once(void **state)
{
	struct at_world w;

	(void)state;
	open_used(&w);
	world_sql(&w, "CREATE TABLE log (n int);\n"
		      "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql "
		      "AS 'BEGIN INSERT INTO log VALUES (1); RETURN NEW; END'");
	world_sql(&w, "CREATE TRIGGER note AFTER UPDATE ON t "
		      "FOR EACH ROW EXECUTE FUNCTION note()");
	change(&w, "UPDATE t SET n = 1 WHERE id = 1", E_UNSUPPORTED);
	world_sql(&w, "ALTER TABLE t DISABLE TRIGGER note");
	use(&w);
	world_sql(&w, "ALTER TABLE t ENABLE TRIGGER note");
	change(&w, "UPDATE t SET n = 1 WHERE id = 1", E_UNSUPPORTED);
	world_sql(&w, "DROP TRIGGER note ON t");
	use(&w);
	world_sql(&w, "CREATE TABLE part (id int REFERENCES t "
		      "ON DELETE CASCADE);\nINSERT INTO part VALUES (1)");
	check_undone(&w, "DELETE FROM t WHERE id = 1", "SELECT * FROM part");
	expect(&w, "SELECT COUNT(*) FROM log", "0\n");
	world_sql(&w, "DROP TABLE part, log;\nDROP FUNCTION note()");
	world_close(&w);
}

/* The function behind a trigger is no part of the table. */
static void test_another_body_of_a_trigger_shows(void **state)
{
	static const char body[] =
		"CREATE OR REPLACE FUNCTION low() RETURNS trigger LANGUAGE "
		"plpgsql AS 'BEGIN %s; RETURN NEW; END'";
	struct at_world w;
	struct buf sql;

	(void)state;
	world_open_on(&w, 0, &at_once);
	buf_init(&sql, &mem_heap);
	buf_printf(&sql, body, "NEW.s := lower(NEW.s)");
	world_sql(&w, buf_text(&sql));
	world_sql(&w, "CREATE TRIGGER low BEFORE UPDATE ON t "
		      "FOR EACH ROW EXECUTE FUNCTION low()");
	use(&w);
	buf_clear(&sql);
	buf_printf(&sql, body, "DELETE FROM t WHERE id = 2");
	world_sql(&w, buf_text(&sql));
	change(&w, "UPDATE t SET n = 1 WHERE id = 1", E_UNSUPPORTED);
	expect(&w, "SELECT COUNT(*) FROM t", "2\n");
	buf_fini(&sql);
	world_sql(&w, "DROP TABLE t;\nDROP FUNCTION low()");
	world_close(&w);
}

static void test_another_table_of_that_name_is_meant(void **state)
{
	struct at_world w;

	(void)state;
	open_used(&w);
	world_sql(&w, "ALTER TABLE t RENAME TO was;\n"
		      "CREATE TABLE t (k int PRIMARY KEY, n int, id int);\n"
		      "INSERT INTO t VALUES (5, 50, 1)");
	check_undone(&w, "UPDATE t SET n = 0 WHERE id = 1",
		     "SELECT * FROM t ORDER BY 1");
	world_sql(&w, "CREATE SCHEMA front");
	world_exec(&w, "SET search_path = front, public", OK);
	use(&w);
	world_sql(&w, "CREATE TABLE front.t (id int PRIMARY KEY, n text);\n"
		      "INSERT INTO front.t VALUES (1, 'one')");
	check_undone(&w, "UPDATE t SET n = 'two' WHERE id = 1",
		     "SELECT * FROM front.t");
	world_sql(&w, "DROP SCHEMA front CASCADE;\nDROP TABLE was");
	world_close(&w);
}

/* ANALYZE makes a second look necessary; a statement that fails by itself still
 * fails as the database has it. */
static void test_statistics_change_nothing(void **state)
{
	struct treaty_at_stats stats;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, &at_once);
	world_sql(&w, "ALTER TABLE t ADD CHECK (n > 0)");
	for (int i = 0; i < 3; i++) {
		use(&w);
		world_sql(&w, "ANALYZE t");
		if (i == 0)
			change(&w, "UPDATE t SET n = 5 WHERE id = 1", OK);
		if (i == 1)
			change(&w, "UPDATE t SET n = -5 WHERE id = 1",
			       E_INVALID);
		if (i == 2)
			check_undone(&w, "UPDATE t SET n = 9",
				     "SELECT * FROM t ORDER BY 1");
	}
	treaty_at_stats(w.at, &stats);
	assert_int_equal(stats.retries, 0);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_new_column_is_undone),
		cmocka_unit_test(
			test_what_goes_past_the_images_is_refused_at_once),
		cmocka_unit_test(test_another_body_of_a_trigger_shows),
		cmocka_unit_test(test_another_table_of_that_name_is_meant),
		cmocka_unit_test(test_statistics_change_nothing),
	};

	return cmocka_run_group_tests(tests, up, servers_down);
}
