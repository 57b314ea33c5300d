#include "base/os/clock.h"
#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/* Descriptions that connections share, and the privileges and settings on which they depend. */

enum { PG, MY };

#define UPDATE_ONE "UPDATE t SET n = n + 1 WHERE id = 1"
#define DELETE_ONE "DELETE FROM t WHERE id = 1"

static const struct treaty_at_options options = { .no_thread = true };

static int start_servers(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(),
				SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

/* Runs it on `c` in a local transaction. The global rollback must restore t. */
static void write_and_undo(struct at_world *w, struct at_world *c,
			   const char *sql, int expected)
{
	char *before = world_look(w, "SELECT * FROM t ORDER BY id"), *after;
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_exec(c, "BEGIN", OK);
	world_exec(c, sql, expected);
	world_exec(c, expected == OK ? "COMMIT" : "ROLLBACK", OK);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
	after = world_look(w, "SELECT * FROM t ORDER BY id");
	assert_string_equal(after, before);
	free(before);
	free(after);
}

static void on_new_connection(struct at_world *w, const char *setting,
			      const char *sql, int expected)
{
	struct at_world c;

	world_open_second(&c, w, &options);
	if (setting)
		world_exec(&c, setting, OK);
	write_and_undo(w, &c, sql, expected);
	world_close_second(&c);
}

static void let_caches_expire(void)
{
	clock_sleep_ms(CACHE_EXPIRY_MS + 50);
}

static bool count_catalog_query(void *count, const struct db_stmt *stmt,
				struct arena *arena, struct db_result *out)
{
	(void)stmt;
	(void)arena;
	(void)out;
	++*(int *)count;
	return false;
}

static void test_a_new_connection_only_compares_the_description(void **state)
{
	struct at_world w, c;

	(void)state;
	EACH_WORLD(w, 2, &options) {
		int queries[2] = { 0 };

		if (which == PG)
			world_sql(
				&w,
				"CREATE TYPE mood AS ENUM ('calm');\nALTER TABLE t ADD m mood[] DEFAULT '{calm}'");
		for (int i = 0; i < 2; i++) {
			world_open_second(&c, &w, &options);
			db_set_catalog_reader(c.at->db, count_catalog_query,
					      &queries[i]);
			write_and_undo(&w, &c, DELETE_ONE, OK);
			world_close_second(&c);
		}
		assert_true(queries[0] > 5);
		assert_true(queries[1] <= 2);
	}
}

static void test_a_new_connection_sees_a_migration_at_once(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &options) {
		on_new_connection(&w, NULL, DELETE_ONE, OK);
		world_sql(
			&w,
			"ALTER TABLE t DROP COLUMN s, ADD x int;\nUPDATE t SET x = 7");
		on_new_connection(&w, NULL, DELETE_ONE, OK);
		world_sql(
			&w,
			"CREATE TABLE line (id int PRIMARY KEY, t int, FOREIGN KEY (t) REFERENCES t (id) ON DELETE CASCADE);\n"
			"INSERT INTO line VALUES (1, 1)");
		on_new_connection(&w, NULL, DELETE_ONE, OK);
		world_sql(&w, "ALTER TABLE line RENAME TO item");
		on_new_connection(&w, NULL, DELETE_ONE, OK);
		assert_int_equal(world_count(&w, "SELECT count(*) FROM item"),
				 1);
		on_new_connection(&w,
				  "CREATE TEMPORARY TABLE t (id int, n int)",
				  "INSERT INTO t VALUES (1, 1)", OK);
		on_new_connection(&w, NULL, UPDATE_ONE, OK);
		world_sql(
			&w,
			which == MY
				? "CREATE TRIGGER b AFTER UPDATE ON t FOR EACH ROW DELETE FROM item"
				: "CREATE RULE b AS ON UPDATE TO t DO ALSO DELETE FROM item");
		on_new_connection(&w, NULL, UPDATE_ONE, E_UNSUPPORTED);
		world_sql(&w, "DROP TABLE item CASCADE");
	}
}

static void test_postgresql_privileges_and_roles_are_followed(void **state)
{
	static const char write[] = "UPDATE t SET n = 0 WHERE id = 9";
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, &options);
	world_sql(
		&w,
		"CREATE ROLE clerk BYPASSRLS;\nCREATE TABLE visit (n int);\n"
		"GRANT ALL ON ALL TABLES IN SCHEMA public TO clerk;\n"
		"CREATE FUNCTION note() RETURNS bool LANGUAGE sql AS 'INSERT INTO visit VALUES (1) RETURNING true';\n"
		"CREATE FUNCTION become() RETURNS text STABLE LANGUAGE sql AS $$SELECT set_config('role', 'clerk', false)$$;\n"
		"CREATE POLICY p ON t USING (note());\nALTER TABLE t ENABLE ROW LEVEL SECURITY");
	world_exec(&w, "SET ROLE clerk", OK);
	write_and_undo(&w, &w, write, OK);
	world_sql(&w, "ALTER ROLE clerk NOBYPASSRLS");
	on_new_connection(&w, "SET ROLE clerk", write, E_UNSUPPORTED);
	let_caches_expire();
	write_and_undo(&w, &w, write, E_UNSUPPORTED);
	world_exec(&w, "RESET ROLE", OK);
	world_exec(&w, "CREATE TEMPORARY TABLE scratch (n int)", OK);
	write_and_undo(&w, &w, write, OK);
	write_and_undo(&w, &w, "SELECT become()", OK);
	let_caches_expire();
	write_and_undo(&w, &w, write, E_UNSUPPORTED);
	world_close(&w);
}

static void test_mysql_grants_are_followed(void **state)
{
	int without_process;
	struct at_world w, c;

	(void)state;
	world_open_on(&w, MY, &options);
	write_and_undo(&w, &w, DELETE_ONE, OK);
	world_sql(
		&w,
		"CREATE USER clerk IDENTIFIED BY 'pw';\nGRANT INSERT, UPDATE, DELETE, TRIGGER ON test.* TO clerk;\n"
		"GRANT SELECT ON undo_log_home TO clerk;\nGRANT SELECT (id, n) ON t TO clerk");
	(void)snprintf(w.dsn, sizeof w.dsn, "mysql://clerk:pw%s",
		       strchr(world_dsn(MY), '@'));
	world_open_second(&c, &w, &options);
	write_and_undo(&w, &c, UPDATE_ONE, E_UNSUPPORTED);
	world_sql(&w, "GRANT SELECT ON t TO clerk");
	let_caches_expire();
	write_and_undo(&w, &c, UPDATE_ONE, OK);
	/* Only MariaDB hides its list of foreign keys. */
	without_process = db_is_mariadb(w.eye) ? E_UNSUPPORTED : OK;
	write_and_undo(&w, &c, DELETE_ONE, without_process);
	world_sql(&w, "GRANT PROCESS ON *.* TO clerk");
	on_new_connection(&w, NULL, DELETE_ONE, OK);
	world_sql(&w, "REVOKE PROCESS ON *.* FROM clerk");
	on_new_connection(&w, NULL, DELETE_ONE, without_process);
	world_close_second(&c);
	world_close(&w);
}

static void test_a_mysql_function_turns_foreign_keys_on(void **state)
{
	struct at_world w;

	(void)state;
	world_open_on(&w, MY, &options);
	world_sql(
		&w,
		"CREATE TABLE line (id int PRIMARY KEY, t int, FOREIGN KEY (t) REFERENCES t (id) ON DELETE CASCADE);\n"
		"INSERT INTO line VALUES (1, 1);\n"
		"CREATE FUNCTION enforce() RETURNS int NO SQL BEGIN SET foreign_key_checks = 1; RETURN 1; END");
	world_exec(&w, "SET foreign_key_checks = 0", OK);
	write_and_undo(&w, &w, DELETE_ONE, OK);
	on_new_connection(&w, NULL, DELETE_ONE, OK);
	world_exec(&w, "SELECT enforce()", OK);
	let_caches_expire();
	write_and_undo(&w, &w, DELETE_ONE, OK);
	assert_int_equal(world_count(&w, "SELECT count(*) FROM line"), 1);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_new_connection_only_compares_the_description),
		cmocka_unit_test(
			test_a_new_connection_sees_a_migration_at_once),
		cmocka_unit_test(
			test_postgresql_privileges_and_roles_are_followed),
		cmocka_unit_test(test_mysql_grants_are_followed),
		cmocka_unit_test(test_a_mysql_function_turns_foreign_keys_on),
	};

	return cmocka_run_group_tests(tests, start_servers, servers_down);
}
