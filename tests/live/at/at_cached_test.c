#include "base/os/clock.h"
#include "tests/live/support/at_world.h"

#include <treaty/pq.h>

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/* What a warm connection has cached becomes untrue. A second session makes the change, and
 * reads the rows before and after the global rollback. */

enum { PG, MY };

#define UPDATE_ONE "UPDATE t SET n = n + 1 WHERE id = 1"
#define ALL_OF_T   "SELECT * FROM t ORDER BY 1"
#define NEW_CASCADE                                                            \
	"ALTER TABLE line ADD FOREIGN KEY (t) REFERENCES t ON DELETE CASCADE NOT VALID"

static const struct treaty_at_options options = { .no_thread = true };

static int start_servers(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(),
				SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

static void expect_rows(struct at_world *w, const char *query, const char *rows)
{
	char *found = world_look(w, query);

	assert_string_equal(found, rows);
	free(found);
}

static void roll_back(struct at_world *w, struct treaty_tx *tx)
{
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
}

static void run_and_roll_back(struct at_world *w, const char *sql, int expected)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_exec(w, sql, expected);
	roll_back(w, tx);
}

static void warm_up(struct at_world *w, const char *sql)
{
	for (int i = 0; i < 4; i++)
		run_and_roll_back(w, sql, OK);
}

/* ---- constants ---- */

enum call_shape { NEUTRAL, TEXT, PREPARED, SHAPES };

/* The statement must affect one row. */
static void run_as(struct at_world *w, int shape, const char *sql)
{
	PGresult *r;

	if (shape == NEUTRAL) {
		world_exec(w, sql, OK);
		return;
	}
	r = shape == TEXT ? treaty_PQexec(w->native, sql)
			  : treaty_PQexecPrepared(w->native, "s", 0, NULL, NULL,
						  NULL, 0);
	assert_string_equal(PQresultErrorMessage(r), "");
	assert_string_equal(PQcmdTuples(r), "1");
	PQclear(r);
}

/* The zones are 24 hours apart, so each statement means a later row in the second. */
static void test_constants_follow_the_time_zone(void **state)
{
	static const char *const texts[] = {
		"UPDATE quota SET n = 0 WHERE day = 'today'",
		"DELETE FROM quota WHERE day = 'Today'",
		"DELETE FROM quota WHERE at = '2026-03-01'",
	};
	static const char written_row[] = "SELECT 15 - sum(n) FROM quota";

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(texts) * SHAPES; i++) {
		const char *sql = texts[i / SHAPES];
		int64_t row[4];
		struct at_world w;

		world_open_on(&w, PG, &options);
		world_sql(
			&w,
			"CREATE TABLE quota (day date PRIMARY KEY, at timestamptz, n int);\n"
			"INSERT INTO quota SELECT current_date + i, timestamptz '2026-03-01 12:00+00'"
			" - i * interval '24h', i + 3 FROM generate_series(-2, 2) i");
		world_exec(&w, "SET TIME ZONE 'Etc/GMT+12'", OK);
		PQclear(treaty_PQprepare(w.native, "s", sql, 0, NULL));
		for (size_t run = 0; run < ARRAY_LEN(row); run++) {
			struct treaty_tx *tx = at_desk_begin(&w.desk);

			if (run == 3)
				world_exec(&w, "SET TIME ZONE 'Etc/GMT-12'",
					   OK);
			run_as(&w, (int)(i % SHAPES), sql);
			row[run] = world_count(&w, written_row);
			roll_back(&w, tx);
			expect_rows(&w, "SELECT n FROM quota ORDER BY day",
				    "1\n2\n3\n4\n5\n");
		}
		assert_true(row[2] > 0 && row[3] > row[2]);
		world_sql(&w, "DROP TABLE quota");
		world_close(&w);
	}
}

static void test_now_moves_on(void **state)
{
	static const char sweep[] = "DELETE FROM hold WHERE until <= 'now'";
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, &options);
	world_sql(
		&w,
		"CREATE TABLE hold (id serial PRIMARY KEY, until timestamptz)");
	PQclear(treaty_PQprepare(w.native, "s", sweep, 0, NULL));
	for (int i = 0; i < 3 * SHAPES; i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		world_sql(&w, "INSERT INTO hold (until) VALUES (now())");
		run_as(&w, i % SHAPES, sweep);
		assert_int_equal(at_desk_commit(&w.desk, tx), 0);
		expect_rows(&w, "SELECT count(*) FROM hold", "0\n");
	}
	world_close(&w);
}

/* ---- tables ---- */

/* t has a foreign key's triggers already, so that another one only adds catalog rows. */
static void open_with_lines(struct at_world *w)
{
	world_open_on(w, PG, &options);
	world_sql(
		w,
		"CREATE TABLE line (id int PRIMARY KEY, t int, other int REFERENCES t);\n"
		"INSERT INTO line VALUES (7, 1)");
}

static void close_with_lines(struct at_world *w)
{
	expect_rows(w, "SELECT id, t FROM line", "7|1\n");
	world_sql(w, "DROP TABLE line");
	world_close(w);
}

static void begin_snapshot(struct at_world *w)
{
	world_exec(w, "BEGIN ISOLATION LEVEL SERIALIZABLE", OK);
	world_exec(w, "SELECT 1", OK);
}

static void test_ddl_behind_the_snapshot_asks_for_a_retry(void **state)
{
	static const char *const changes[] = { "ALTER TABLE t ADD c serial",
					       NEW_CASCADE };

	(void)state;
	for (size_t i = 0; i < 2 * ARRAY_LEN(changes); i++) {
		struct treaty_tx *tx;
		struct at_world w;
		char *before;

		open_with_lines(&w);
		if (i % 2)
			warm_up(&w, UPDATE_ONE);
		tx = at_desk_begin(&w.desk);
		begin_snapshot(&w);
		world_sql(&w, changes[i / 2]);
		before = world_look(&w, ALL_OF_T);
		world_exec(&w, "DELETE FROM t WHERE id = 1", E_CONFLICT);
		world_exec(&w, "ROLLBACK", OK);
		begin_snapshot(&w);
		world_exec(&w, "DELETE FROM t WHERE id = 1", OK);
		world_exec(&w, "COMMIT", OK);
		roll_back(&w, tx);
		expect_rows(&w, ALL_OF_T, before);
		free(before);
		close_with_lines(&w);
	}
}

static void test_maintenance_behind_the_snapshot_is_harmless(void **state)
{
	static const char *const commands[] = { "ANALYZE t", "VACUUM FREEZE t",
						"VACUUM FULL t",
						"REINDEX TABLE t",
						"GRANT SELECT ON t TO PUBLIC" };
	struct at_world w;

	(void)state;
	open_with_lines(&w);
	/* ANALYZE will clear relhassubclass. */
	world_sql(&w, "CREATE TABLE heir () INHERITS (t);\nDROP TABLE heir");
	for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
		struct treaty_tx *tx;

		warm_up(&w, UPDATE_ONE);
		tx = at_desk_begin(&w.desk);
		begin_snapshot(&w);
		assert_int_equal(db_command(w.eye, commands[i]), OK);
		world_exec(&w, UPDATE_ONE, OK);
		world_exec(&w, "COMMIT", OK);
		assert_int_equal(world_sum(&w), 31);
		roll_back(&w, tx);
		assert_int_equal(world_sum(&w), 30);
	}
	close_with_lines(&w);
}

static void *commit_once_waited_for(void *db)
{
	static const char wait[] =
		"DO 'BEGIN WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted)"
		" LOOP PERFORM pg_sleep(0.005); END LOOP; END'";

	return db_command(db, wait) == OK && db_commit(db) == OK ? db : NULL;
}

static void test_a_write_that_waited_for_ddl_knows_it(void **state)
{
	(void)state;
	for (int repeatable = 0; repeatable <= 1; repeatable++) {
		struct treaty_tx *tx;
		struct at_world w;
		pthread_t thread;
		void *committed;

		open_with_lines(&w);
		if (repeatable)
			world_exec(
				&w,
				"SET default_transaction_isolation = 'repeatable read'",
				OK);
		warm_up(&w, UPDATE_ONE);
		world_sql(&w, "BEGIN;\n" NEW_CASCADE);
		assert_int_equal(pthread_create(&thread, NULL,
						commit_once_waited_for, w.eye),
				 0);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "DELETE FROM t WHERE id = 1", OK);
		assert_int_equal(pthread_join(thread, &committed), 0);
		assert_non_null(committed);
		expect_rows(&w, "SELECT count(*) FROM line", "0\n");
		roll_back(&w, tx);
		close_with_lines(&w);
	}
}

static void test_a_locking_read_admits_a_foreign_key(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_with_lines(&w);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, "SELECT * FROM t WHERE id = 1 FOR UPDATE", OK);
	world_sql(&w, NEW_CASCADE);
	world_exec(&w, "DELETE FROM t WHERE id = 1", OK);
	world_exec(&w, "COMMIT", OK);
	roll_back(&w, tx);
	close_with_lines(&w);
}

static void test_rollback_to_a_savepoint_admits_ddl(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &options) {
		struct treaty_tx *tx;

		/* MySQL keeps the metadata lock if it has a binary log. */
		if (which == MY && !db_is_mariadb(w.eye))
			continue;
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "BEGIN", OK);
		world_exec(&w, "SAVEPOINT p", OK);
		world_exec(&w, UPDATE_ONE, OK);
		world_exec(&w, "ROLLBACK TO p", OK);
		world_sql(&w, "ALTER TABLE t ADD c int;\nUPDATE t SET c = 5");
		world_exec(&w, "DELETE FROM t WHERE id = 1", OK);
		world_exec(&w, "COMMIT", OK);
		roll_back(&w, tx);
		expect_rows(&w, ALL_OF_T, "1|10|a|5\n2|20|b|5\n");
	}
}

static void test_a_function_changes_the_search_path(void **state)
{
	static const char *const steps[] = {
		"BEGIN",
		"DELETE FROM t WHERE id = 1",
		"SELECT tenant('second')",
		"DELETE FROM t WHERE id = 2",
		"SELECT tenant('public')",
		"INSERT INTO t VALUES (3, 30, 'c')",
		"SELECT @@@ 'second'::text",
		"UPDATE t SET n = 0",
		"COMMIT",
	};
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, &options);
	world_sql(
		&w,
		"CREATE SCHEMA second;\nCREATE TABLE second.t (LIKE t INCLUDING ALL);\n"
		"INSERT INTO second.t TABLE t;\n"
		"CREATE FUNCTION tenant(text) RETURNS text LANGUAGE sql STABLE AS"
		" $$SELECT set_config('search_path', $1 || ',public', false)$$;\n"
		"CREATE OPERATOR @@@ (RIGHTARG = text, FUNCTION = tenant)");
	tx = at_desk_begin(&w.desk);
	for (size_t i = 0; i < ARRAY_LEN(steps); i++)
		world_exec(&w, steps[i], OK);
	expect_rows(&w, ALL_OF_T, "2|20|b\n3|30|c\n");
	expect_rows(&w, "TABLE second.t", "1|0|a\n");
	roll_back(&w, tx);
	expect_rows(&w, ALL_OF_T, "1|10|a\n2|20|b\n");
	expect_rows(&w, "TABLE second.t ORDER BY 1", "1|10|a\n2|20|b\n");
	world_close(&w);
}

/* The connection stays busy, so that its glances keep confirming the table. */
static void test_a_renamed_type_and_its_labels_are_noticed(void **state)
{
	static const char sql[] =
		"UPDATE t SET n = 0, e = DEFAULT WHERE e = 'open'";
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, &options);
	world_sql(
		&w,
		"CREATE TYPE stage AS ENUM ('open', 'done');\nALTER TABLE t ADD e stage;\n"
		"UPDATE t SET e = (enum_range(e))[id]");
	warm_up(&w, sql);
	world_sql(
		&w,
		"ALTER TYPE stage RENAME VALUE 'open' TO 'old';\n"
		"ALTER TYPE stage RENAME VALUE 'done' TO 'open';\nALTER TYPE stage RENAME TO phase");
	for (int i = 0; i < 3; i++) {
		run_and_roll_back(&w, "DELETE FROM t WHERE id = 9", OK);
		clock_sleep_ms(350);
	}
	tx = at_desk_begin(&w.desk);
	world_exec(&w, sql, OK);
	assert_int_equal(world_sum(&w), 10);
	roll_back(&w, tx);
	expect_rows(&w, ALL_OF_T, "1|10|a|old\n2|20|b|open\n");
	world_close(&w);
}

/* ---- functions ---- */

#define PG_WRITER                                                              \
	"(x int) RETURNS int LANGUAGE sql AS 'UPDATE t SET n = 0 RETURNING x'"
#define MY_WRITER                                                              \
	"(x int) RETURNS int DETERMINISTIC BEGIN UPDATE t SET n = 0; RETURN x; END"

/* By its name, so before it has run. */
static void expect_function_refused(struct at_world *w, const char *sql)
{
	world_exec(w, sql, E_UNSUPPORTED);
	assert_non_null(strstr(treaty_at_error(w->at)->message,
			       "refused: the function "));
	assert_int_equal(world_sum(w), 30);
}

static void run_ddl(struct at_world *w, const char *sql)
{
	if (db_command(w->eye, sql) != OK)
		fail_msg("%s: %s", sql, db_error(w->eye)->message);
}

static void test_a_replaced_function_is_noticed(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 2, &options) {
		struct treaty_tx *tx;

		run_ddl(&w,
			which == PG
				? "CREATE FUNCTION fee(x int) RETURNS int LANGUAGE sql STABLE AS 'SELECT x'"
				: "CREATE FUNCTION fee(x int) RETURNS int NO SQL RETURN x");
		if (which == PG) /* leaves an xmax behind */
			world_sql(&w, "BEGIN;\nDROP FUNCTION fee;\nROLLBACK");
		warm_up(&w, "SELECT fee(1)");
		tx = at_desk_begin(&w.desk);
		if (which == PG) {
			begin_snapshot(&w);
			run_ddl(&w, "CREATE OR REPLACE FUNCTION fee" PG_WRITER);
		} else {
			run_ddl(&w, "DROP FUNCTION fee");
			run_ddl(&w, "CREATE FUNCTION fee" MY_WRITER);
		}
		clock_sleep_ms(1050);
		expect_function_refused(&w, "SELECT fee(1) FROM t");
		world_exec(&w, "ROLLBACK", OK);
		roll_back(&w, tx);
	}
}

static void test_postgresql_overloads_builtin_names(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, PG, &options);
	world_sql(
		&w,
		"CREATE FUNCTION reverse" PG_WRITER ";\n"
		"CREATE FUNCTION left" PG_WRITER
		";\nCREATE FUNCTION total" PG_WRITER ";\n"
		"CREATE FUNCTION round(float8, int) RETURNS numeric LANGUAGE sql"
		" AS 'SELECT round($1::numeric, $2)'");
	tx = at_desk_begin(&w.desk);
	for (int explicit = 0; explicit <= 1; explicit++) {
		if (explicit)
			world_exec(&w, "BEGIN", OK);
		expect_function_refused(&w, "SELECT reverse(7)");
		expect_function_refused(
			&w, "SELECT reverse(s), REVERSE (n) FROM t");
		expect_function_refused(&w, "SELECT left(7)");
		expect_function_refused(&w, "SELECT total(7)");
		world_exec(
			&w,
			"SELECT reverse(s), lower(s), round(n::float8, 1) FROM t",
			OK);
	}
	world_exec(&w, "UPDATE t SET s = reverse(s || 'x')", OK);
	world_exec(&w, "COMMIT", OK);
	/* Only the parameter's type chooses the overload, so the server must notice. */
	PQclear(treaty_PQexecParams(w.native, "SELECT reverse($1)", 1,
				    (Oid[]){ 23 }, (const char *[]){ "7" },
				    NULL, NULL, 0));
	assert_int_equal(treaty_at_error(w.at)->code, E_UNSUPPORTED);
	expect_rows(&w, ALL_OF_T, "1|10|xa\n2|20|xb\n");
	roll_back(&w, tx);
	expect_rows(&w, ALL_OF_T, "1|10|a\n2|20|b\n");
	world_close(&w);
}

static void test_mysql_builtins_hide_stored_functions(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, MY, &options);
	/* A name that the server looks for among stored functions "does not exist". */
	for (const char *name = sql_mysql_builtins + 1; *name;
	     name = strchr(name, ' ') + 1) {
		char sql[64];

		(void)snprintf(sql, sizeof sql, "DO %.*s()",
			       (int)strcspn(name, " "), name);
		if (db_command(w.eye, sql) != OK &&
		    strstr(db_error(w.eye)->message, "does not exist"))
			fail_msg("%s", db_error(w.eye)->message);
	}
	run_ddl(&w, "CREATE FUNCTION total" MY_WRITER);
	run_ddl(&w, "CREATE FUNCTION `sum`" MY_WRITER);
	run_ddl(&w,
		"CREATE FUNCTION iif(x int) RETURNS int DETERMINISTIC RETURN x");
	tx = at_desk_begin(&w.desk);
	expect_function_refused(&w, "SELECT total(7)");
	expect_function_refused(&w, "SELECT sum (7)");
	world_exec(&w, "SELECT sum(7), iif(7)", OK);
	roll_back(&w, tx);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

/* MySQL's catalog shows the snapshot, and MariaDB's does not. */
static void test_a_locking_read_names_no_dropped_column(void **state)
{
	static const char *const reads[] = {
		"SELECT n FROM t WHERE id = 1 FOR UPDATE",
		"SELECT n FROM t ORDER BY n LIMIT 1 OFFSET 1 FOR UPDATE",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(reads); i++) {
		struct treaty_tx *tx;
		struct at_world w;

		world_open_on(&w, MY, &options);
		/* As when phase two has another user. */
		db_set_catalog_reader(w.at->db, NULL, NULL);
		world_sql(&w, "CREATE TABLE bystander (id int PRIMARY KEY)");
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "BEGIN", OK);
		world_exec(&w, "SELECT * FROM bystander", OK);
		world_sql(&w, "ALTER TABLE t DROP COLUMN s");
		world_exec(&w, reads[i],
			   db_is_mariadb(w.eye) ? OK : E_CONFLICT);
		world_exec(&w, "ROLLBACK", OK);
		world_exec(&w, reads[i], OK);
		roll_back(&w, tx);
		world_sql(&w, "DROP TABLE bystander");
		world_close(&w);
	}
}

static void cascade_behind_snapshot(bool own_catalog)
{
	static const char delete[] = "DELETE FROM t WHERE id = 1";
	struct treaty_tx *tx;
	struct at_world w;

	world_open_on(&w, MY, &options);
	if (own_catalog) /* as when phase two has another user */
		db_set_catalog_reader(w.at->db, NULL, NULL);
	world_sql(&w, "CREATE TABLE part (id int PRIMARY KEY, t int);\n"
		      "INSERT INTO part VALUES (7, 1);\n"
		      "CREATE TABLE bystander (id int PRIMARY KEY)");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, "SELECT * FROM bystander", OK);
	world_sql(
		&w,
		"ALTER TABLE part ADD FOREIGN KEY (t) REFERENCES t (id) ON DELETE CASCADE");
	if (own_catalog && !db_is_mariadb(w.eye)) {
		world_exec(&w, delete, E_CONFLICT);
	} else { /* InnoDB cannot read the rebuilt table from this snapshot */
		world_exec(&w, delete, E_IO);
		assert_int_equal(treaty_at_error(w.at)->native, 1412);
	}
	world_exec(&w, "ROLLBACK", OK);
	world_exec(&w, "BEGIN", OK);
	world_exec(&w, delete, OK);
	world_exec(&w, "COMMIT", OK);
	roll_back(&w, tx);
	expect_rows(&w, "SELECT * FROM part", "7|1\n");
	world_sql(&w, "DROP TABLE part, bystander");
	world_close(&w);
}

static void test_a_cascade_behind_mysqls_snapshot_loses_no_row(void **state)
{
	(void)state;
	cascade_behind_snapshot(true);
	cascade_behind_snapshot(false);
}

static void test_a_lookup_that_cannot_be_repeated_follows_the_check(
	void **state)
{
	static const char *const texts[] = {
		"INSERT INTO t (id, n) VALUES (1, 0) ON CONFLICT (id) DO UPDATE SET n = 11",
		UPDATE_ONE " AND NOT pg_advisory_unlock(1)",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
		struct treaty_tx *tx;
		struct at_world w;

		world_open_on(&w, PG, &options);
		world_sql(&w, "ALTER TABLE t ADD spare int");
		warm_up(&w, UPDATE_ONE);
		world_sql(&w, "ALTER TABLE t DROP spare");
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "BEGIN", OK);
		world_exec(&w, texts[i], OK);
		world_exec(&w, "COMMIT", OK);
		assert_int_equal(world_sum(&w), 31);
		roll_back(&w, tx);
		assert_int_equal(world_sum(&w), 30);
		world_close(&w);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_constants_follow_the_time_zone),
		cmocka_unit_test(test_now_moves_on),
		cmocka_unit_test(test_a_locking_read_names_no_dropped_column),
		cmocka_unit_test(
			test_a_cascade_behind_mysqls_snapshot_loses_no_row),
		cmocka_unit_test(
			test_a_lookup_that_cannot_be_repeated_follows_the_check),
		cmocka_unit_test(test_ddl_behind_the_snapshot_asks_for_a_retry),
		cmocka_unit_test(
			test_maintenance_behind_the_snapshot_is_harmless),
		cmocka_unit_test(test_a_write_that_waited_for_ddl_knows_it),
		cmocka_unit_test(test_a_locking_read_admits_a_foreign_key),
		cmocka_unit_test(test_rollback_to_a_savepoint_admits_ddl),
		cmocka_unit_test(test_a_function_changes_the_search_path),
		cmocka_unit_test(
			test_a_renamed_type_and_its_labels_are_noticed),
		cmocka_unit_test(test_a_replaced_function_is_noticed),
		cmocka_unit_test(test_postgresql_overloads_builtin_names),
		cmocka_unit_test(test_mysql_builtins_hide_stored_functions),
	};

	return cmocka_run_group_tests(tests, start_servers, servers_down);
}
