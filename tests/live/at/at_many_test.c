#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/* Statements that touch many rows: their undo goes in batches, and must be what
 * it would be row by row. */

static const char *const made[] = {
	"CREATE TABLE many (id bigint PRIMARY KEY, i int, d numeric(12,3),"
	" f float8, s varchar(40), b bytea, t timestamptz,"
	" twice int GENERATED ALWAYS AS (i * 2) STORED);\n"
	"INSERT INTO many SELECT g - 1200,"
	" CASE WHEN g % 3 = 0 THEN NULL ELSE g - 1000 END, g / 7.0, g / 7.0,"
	" CASE WHEN g % 5 = 0 THEN NULL ELSE 'é' || g END,"
	" CASE WHEN g % 4 = 0 THEN NULL ELSE decode('00ff', 'hex') END,"
	" now() - g * interval '1 hour' FROM generate_series(1, 2500) g",
	"CREATE TABLE many (id bigint PRIMARY KEY, i int, d decimal(12,3),"
	" f double, s varchar(40) CHARACTER SET utf8mb4, b varbinary(9),"
	" t timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP"
	" ON UPDATE CURRENT_TIMESTAMP, twice int AS (i * 2) STORED);\n"
	"INSERT INTO many (id, i, d, f, s, b, t) SELECT CAST(seq AS SIGNED) - 1200,"
	" IF(seq % 3 = 0, NULL, CAST(seq AS SIGNED) - 1000), seq / 7, seq / 7,"
	" IF(seq % 5 = 0, NULL, CONCAT('é', seq)),"
	" IF(seq % 4 = 0, NULL, x'00ff'), NOW() - INTERVAL seq HOUR"
	" FROM seq_1_to_2500",
	"CREATE TABLE many (id integer PRIMARY KEY, i int, d numeric, f real,"
	" s text, b blob, t text, twice int AS (i * 2) STORED);\n"
	"WITH RECURSIVE g(g) AS (SELECT 1 UNION ALL SELECT g + 1 FROM g"
	" WHERE g < 2500) INSERT INTO many (id, i, d, f, s, b, t)"
	" SELECT g - 1200, iif(g % 3 = 0, NULL, g - 1000), g / 7.0, g / 7.0,"
	" iif(g % 5 = 0, NULL, 'é' || g), iif(g % 4 = 0, NULL, x'00ff'),"
	" datetime('now', -g || ' hours') FROM g",
};

static void make_many(struct at_world *w, int which)
{
	if (which != 2)
		world_sql(w, "DROP TABLE IF EXISTS many");
	world_sql(w, made[which]);
	w->desk.lockless = true;
}

static const char *const changes[] = {
	"UPDATE many SET i = -i",
	"UPDATE many SET i = 7, d = d * -1, f = NULL, s = 'x', b = NULL",
	("UPDATE many SET s = CASE WHEN id < 0 THEN 'n' ELSE s END,"
	 " i = CASE WHEN id < 0 THEN i ELSE 1 END"),
	"DELETE FROM many",
};

static void test_many_rows_come_back_as_they_were(void **state)
{
	/* A zero byte would end the compared text. ON UPDATE makes MariaDB's time a version. */
	static const char *const queries[] = {
		"SELECT id, i, d, f, s, encode(b, 'hex'), t, twice FROM many ORDER BY id",
		"SELECT id, i, d, f, s, HEX(b), twice FROM many ORDER BY id",
		"SELECT id, i, d, f, s, hex(b), t, twice FROM many ORDER BY id",
	};
	struct treaty_tx *tx;
	struct at_world w;
	char *was, *is;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		const char *all = queries[which];

		make_many(&w, which);
		was = world_look(&w, all);
		for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
			tx = at_desk_begin(&w.desk);
			world_exec(&w, changes[i], OK);
			if (at_desk_rollback(&w.desk, tx) != 0)
				fail_msg("%s: %s", changes[i], w.desk.error);
			is = world_look(&w, all);
			assert_string_equal(is, was);
			free(is);
		}
		if (which == 1)
			assert_int_equal(
				world_count(
					&w,
					"SELECT count(*) FROM many WHERE t > NOW() - INTERVAL 30 MINUTE"),
				2500);
		free(was);
	}
}

/* The first try may meet a value that another row has yet. */
static void test_many_rows_hand_on_a_unique_value(void **state)
{
	static const char *const up[] = {
		"UPDATE pos SET pos = -pos",
		"UPDATE pos SET pos = pos + 1 ORDER BY pos DESC",
		"UPDATE pos SET pos = -pos",
	};
	struct treaty_tx *tx;
	struct at_world w;
	char *was, *is;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		if (which != 2)
			world_sql(&w, "DROP TABLE IF EXISTS pos");
		world_sql(
			&w,
			"CREATE TABLE pos (id int PRIMARY KEY, pos int UNIQUE);\n"
			"INSERT INTO pos WITH RECURSIVE g(g) AS (SELECT 1"
			" UNION ALL SELECT g + 1 FROM g WHERE g < 900)"
			" SELECT g, g FROM g");
		w.desk.lockless = true;
		was = world_look(&w, "SELECT * FROM pos ORDER BY id");
		tx = at_desk_begin(&w.desk);
		world_exec(&w, up[which], OK);
		if (at_desk_rollback(&w.desk, tx) != 0)
			fail_msg("%s: %s", up[which], w.desk.error);
		is = world_look(&w, "SELECT * FROM pos ORDER BY id");
		assert_string_equal(is, was);
		free(is);
		free(was);
	}
}

/* Known when the rows are read, before one is changed. */
static void test_too_many_rows_are_refused_before_the_work(void **state)
{
	struct treaty_at_options few = { .rows_max = 1 };
	struct at_world w;
	const char *want;

	(void)state;
	for (int i = 0; i < 6; i++) {
		struct treaty_tx *tx;

		world_open_on(&w, i % 3, i < 3 ? NULL : &few);
		want = i < 3 ? "lock_keys_max allows 1 " : "rows_max allows 1";
		w.desk.lock_keys_max = i < 3;
		tx = at_desk_begin(&w.desk);
		assert_int_equal(treaty_at_begin(w.at), OK);
		world_exec(&w, "UPDATE t SET n = n + 1 WHERE id = 1", OK);
		world_exec(&w, "UPDATE t SET n = 0", E_LIMIT);
		assert_non_null(strstr(treaty_at_error(w.at)->message, want));
		assert_int_equal(w.desk.enlisted, 0);
		/* Only the statement is refused. */
		assert_int_equal(treaty_at_commit(w.at), OK);
		assert_int_equal(world_sum(&w), 31);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 30);
		/* It was raised meanwhile. */
		w.desk.raised = true;
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "UPDATE t SET n = 0", i < 3 ? OK : E_LIMIT);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		world_close(&w);
	}
}

static void step(struct at_world *w, const char *sql, int expected)
{
	world_exec(w, sql, expected);
	if (expected == E_LIMIT)
		assert_non_null(strstr(treaty_at_error(w->at)->message,
				       "lock_keys_max allows 3 "));
}

/* All statements of a branch count, each row once. */
static void test_too_many_rows_of_a_branch_are_refused(void **state)
{
	static const struct {
		const char *sql;
		int rc;
	} steps[] = {
		{ "INSERT INTO t VALUES (11, 1, 'a'), (12, 1, 'a'),"
		  " (13, 1, 'a'), (14, 1, 'a')",
		  E_LIMIT },
		{ "INSERT INTO t VALUES (11, 1, 'a'), (12, 1, 'a')", OK },
		{ "UPDATE t SET n = n + 1 WHERE id = 1", OK },
		{ "INSERT INTO t VALUES (13, 1, 'a')", E_LIMIT },
		{ "UPDATE t SET n = n + 1 WHERE id = 2", E_LIMIT },
		{ "UPDATE t SET n = n + 1 WHERE id = 1", OK },
		{ "DELETE FROM t WHERE id > 10", OK },
		{ "INSERT INTO t VALUES (11, 1, 'a'), (12, 1, 'a')", OK },
		{ "SAVEPOINT s", OK },
		{ "DELETE FROM t WHERE id = 1", OK },
		{ "ROLLBACK TO SAVEPOINT s", OK },
		{ "DELETE FROM t WHERE id = 2", E_LIMIT },
	};
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		char *was = world_look(&w, "SELECT * FROM t ORDER BY id");
		char *is;

		w.desk.lock_keys_max = 3;
		tx = at_desk_begin(&w.desk);
		assert_int_equal(treaty_at_begin(w.at), OK);
		for (size_t i = 0; i < ARRAY_LEN(steps); i++)
			step(&w, steps[i].sql, steps[i].rc);
		assert_int_equal(treaty_at_commit(w.at), OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		is = world_look(&w, "SELECT * FROM t ORDER BY id");
		assert_string_equal(is, was);
		free(is);
		free(was);
	}
}

/* How many rows a query gives is known when one too many was written. */
static void test_a_query_of_too_many_rows_stops_early(void **state)
{
	static const char *const few[] = {
		"INSERT INTO many SELECT g, 'x' FROM src WHERE g < 4",
		"INSERT INTO many SELECT g, 'x' FROM src ORDER BY g LIMIT 3",
		"INSERT INTO many SELECT 1, 'x' UNION ALL SELECT g, 'x'"
		" FROM src WHERE g > 5 LIMIT 2",
		"INSERT INTO many SELECT g, 'x' FROM src WHERE g = 3 UNION"
		" SELECT 4, 'y'",
	};
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		world_sql(&w, "DROP TABLE IF EXISTS many");
		world_sql(&w, "DROP TABLE IF EXISTS src");
		world_sql(&w, "CREATE TABLE many (g int PRIMARY KEY, s text);\n"
			      "CREATE TABLE src (g int PRIMARY KEY)");
		for (int i = 1; i < 9; i++) {
			char sql[60];

			(void)snprintf(sql, sizeof sql,
				       "INSERT INTO src VALUES (%d)", i);
			world_sql(&w, sql);
		}
		w.desk.lock_keys_max = 3;
		for (size_t i = 0; i < ARRAY_LEN(few); i++) {
			tx = at_desk_begin(&w.desk);
			step(&w, few[i], OK);
			assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		}
		tx = at_desk_begin(&w.desk);
		/* The fifth would fail. */
		step(&w,
		     "INSERT INTO many SELECT CASE WHEN g = 5 THEN 1 ELSE g"
		     " END, 'x' FROM src ORDER BY src.g",
		     E_LIMIT);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_count(&w, "SELECT count(*) FROM many"),
				 0);
	}
}

static void make_source(struct at_world *w, int rows)
{
	world_sql(w, "DROP TABLE IF EXISTS many");
	world_sql(w, "DROP TABLE IF EXISTS src");
	world_sql(w, "CREATE TABLE many (g int PRIMARY KEY, s text);\n"
		     "CREATE TABLE src (id int PRIMARY KEY, g int)");
	for (int i = 1; i <= rows; i++) {
		char sql[60];

		/* 1, 1, 1, 1, 1, 6, 7, … */
		(void)snprintf(sql, sizeof sql,
			       "INSERT INTO src VALUES (%d, %d)", i,
			       i <= 5 ? 1 : i);
		world_sql(w, sql);
	}
}

/* What the coordinator allows by now counts, and not what it said once. */
static void test_a_query_is_not_cut_by_a_limit_of_the_past(void **state)
{
	static const char sql[] = "INSERT INTO many SELECT id, 'x' FROM src";
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		make_source(&w, 8);
		w.desk.lock_keys_max = 3;
		tx = at_desk_begin(&w.desk);
		step(&w, sql, E_LIMIT);
		w.desk.raised = true;
		world_exec(&w, sql, OK);
		assert_int_equal(world_count(&w, "SELECT count(*) FROM many"),
				 8);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_count(&w, "SELECT count(*) FROM many"),
				 0);
	}
}

/* PostgreSQL's transaction has failed when it is found out. */
static void test_nor_in_a_local_transaction(void **state)
{
	static const char sql[] = "INSERT INTO many SELECT id, 'x' FROM src";
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		make_source(&w, 8);
		w.desk.lock_keys_max = 3;
		w.desk.raised = true;
		tx = at_desk_begin(&w.desk);
		assert_int_equal(treaty_at_begin(w.at), OK);
		if (which == 0) {
			world_exec(&w, sql, E_CONFLICT);
			assert_int_equal(treaty_at_rollback(w.at), OK);
			assert_int_equal(treaty_at_begin(w.at), OK);
		}
		world_exec(&w, sql, OK);
		assert_int_equal(treaty_at_commit(w.at), OK);
		assert_int_equal(world_count(&w, "SELECT count(*) FROM many"),
				 8);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	}
}

static void test_nor_where_a_trigger_leaves_rows_out(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 2, NULL);
	make_source(&w, 8);
	world_sql(&w, "CREATE TRIGGER skip BEFORE INSERT ON many WHEN NEW.g < 6"
		      " BEGIN SELECT RAISE(IGNORE); END");
	assert_int_equal(treaty_at_trust_table(w.at, "many"), OK);
	w.desk.lock_keys_max = 3;
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "INSERT INTO many SELECT id, 'x' FROM src", OK);
	assert_int_equal(world_count(&w, "SELECT count(*) FROM many"), 3);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

/* Many rows of a query may come to few of the table. */
static void test_a_query_that_meets_rows_again_is_whole(void **state)
{
	static const char *const texts[] = {
		"INSERT INTO many SELECT g, 'x' FROM src ON CONFLICT DO NOTHING",
		"INSERT IGNORE INTO many SELECT g, 'x' FROM src",
		"INSERT INTO many SELECT g, 'x' FROM src WHERE 1 ON CONFLICT DO NOTHING",
	};
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	for (int which = 0; which < 3; which++) {
		world_open_on(&w, which, NULL);
		make_source(&w, 7);
		w.desk.lock_keys_max = 3;
		tx = at_desk_begin(&w.desk);
		world_exec(&w, texts[which], OK);
		assert_int_equal(world_count(&w, "SELECT count(*) FROM many"),
				 3);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		world_close(&w);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_many_rows_come_back_as_they_were),
		cmocka_unit_test(test_many_rows_hand_on_a_unique_value),
		cmocka_unit_test(
			test_too_many_rows_are_refused_before_the_work),
		cmocka_unit_test(test_too_many_rows_of_a_branch_are_refused),
		cmocka_unit_test(test_a_query_of_too_many_rows_stops_early),
		cmocka_unit_test(
			test_a_query_is_not_cut_by_a_limit_of_the_past),
		cmocka_unit_test(test_nor_in_a_local_transaction),
		cmocka_unit_test(test_nor_where_a_trigger_leaves_rows_out),
		cmocka_unit_test(test_a_query_that_meets_rows_again_is_whole),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
