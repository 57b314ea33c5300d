#include "tests/live/support/at_world.h"

#include "tests/live/support/native.h"
#include "tests/live/support/sql.h"

#include <treaty/mysql.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <pthread.h>

/*
 * INSERT with a conflict clause on MariaDB and MySQL, in cases where the server's count fits
 * images that are wrong. With SERVERS_MARIADB=mysql this runs on MySQL.
 */

#define UPDATE_N " ON DUPLICATE KEY UPDATE n = VALUES(n)"

static struct at_world w;

static void assert_rows(const char *expected)
{
	char *rows = world_look(&w, "SELECT id, n FROM t ORDER BY 1");

	assert_string_equal(rows, expected);
	free(rows);
}

static void roll_back(struct treaty_tx *tx)
{
	if (at_desk_rollback(&w.desk, tx) != 0)
		fail_msg("%s %s", w.desk.error, w.desk.detail);
}

static void run_statement(const char *sql)
{
	if (treaty_mysql_query(w.native, sql))
		fail_msg("%s: %s", sql, treaty_mysql_error(w.native));
	mysql_free_result(treaty_mysql_store_result(w.native));
}

static void run_failing(const char *sql, int code)
{
	if (treaty_mysql_query(w.native, sql) == 0)
		fail_msg("it succeeded: %s", sql);
	if (treaty_at_error(w.at)->code != code)
		fail_msg("%s: %s", sql, treaty_mysql_error(w.native));
}

static const char *const copies[] = {
	"INSERT INTO t SELECT * FROM source ON DUPLICATE KEY UPDATE t.n = VALUES(n)",
	"REPLACE INTO t SELECT * FROM source",
	"REPLACE INTO t SELECT * FROM (SELECT DISTINCT * FROM source) d",
	"REPLACE INTO t SELECT * FROM source UNION SELECT 1, 10, 'a'",
};

static void open_with_source(void)
{
	world_open_on(&w, 1, NULL);
	world_sql(&w, "DROP TABLE IF EXISTS source;\n"
		      "CREATE TABLE source LIKE t;\n"
		      "INSERT INTO source SELECT * FROM t");
}

/* The statement reads the row that the snapshot lacks, and two unchanged rows hide its count. */
static void test_the_source_is_newer_than_the_snapshot(void **state)
{
	(void)state;
	open_with_source();
	for (size_t i = 0; i < ARRAY_LEN(copies); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		run_statement("BEGIN");
		run_statement("SELECT * FROM source");
		world_sql(&w, "INSERT INTO source VALUES (3, 30, 'c')");
		run_failing(copies[i], E_CONFLICT);
		run_statement("COMMIT");
		assert_rows("1|10\n2|20\n");
		run_statement(copies[i]);
		assert_rows("1|10\n2|20\n3|30\n");
		roll_back(tx);
		assert_rows("1|10\n2|20\n");
		world_sql(&w, "DELETE FROM source WHERE id = 3");
	}
	world_close(&w);
}

static void test_read_committed_copies_a_quiet_source(void **state)
{
	const struct treaty_value least = treaty_int(0);
	struct treaty_tx *tx;

	(void)state;
	open_with_source();
	world_sql(&w, "INSERT INTO source VALUES (3, 30, 'c')");
	run_statement("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED");
	tx = at_desk_begin(&w.desk);
	run_statement("BEGIN");
	for (size_t i = 0; i < ARRAY_LEN(copies); i++) {
		run_statement("DELETE FROM t WHERE id > 1");
		run_statement(copies[i]);
	}
	assert_int_equal(
		treaty_at_exec(
			w.at,
			"REPLACE INTO t WITH c AS (SELECT * FROM source WHERE id > ?) SELECT * FROM c",
			&least, 1, NULL),
		OK);
	run_statement("COMMIT");
	assert_rows("1|10\n2|20\n3|30\n");
	roll_back(tx);
	assert_rows("1|10\n2|20\n");
	world_close(&w);
}

/* Evaluates to 10 when the other session opens the gate. */
#define GATE "9 + GET_LOCK('gate', 120) * RELEASE_LOCK('gate')"

/* Inserts a row once the application's statement waits at the gate, after its before image. */
static void *insert_and_open_the_gate(void *arg)
{
	(void)arg;
	while (world_count(
		       &w,
		       "SELECT count(*) FROM information_schema.PROCESSLIST "
		       "WHERE STATE = 'User lock'") == 0)
		world_sql(&w, "DO SLEEP(0.01)");
	world_sql(
		&w,
		"INSERT INTO t VALUES (3, 99, 'c');\nDO RELEASE_LOCK('gate')");
	return NULL;
}

static void test_a_row_of_another_session_is_not_taken_for_new(void **state)
{
	static const struct {
		const char *level, *sql;
	} cases[] = {
		{ "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
		  "INSERT INTO t VALUES (1, " GATE
		  ", 'a'), (3, 30, 'c')" UPDATE_N },
		{ "SET TRANSACTION ISOLATION LEVEL READ COMMITTED",
		  "REPLACE INTO t VALUES (1, " GATE ", 'a'), (3, 99, 'c')" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct treaty_tx *tx;
		pthread_t other;

		world_open_on(&w, 1, NULL);
		world_sql(&w, "DO GET_LOCK('gate', 120)");
		run_statement(cases[i].level);
		run_statement("BEGIN");
		tx = at_desk_begin(&w.desk);
		assert_int_equal(pthread_create(&other, NULL,
						insert_and_open_the_gate, NULL),
				 0);
		run_failing(cases[i].sql, E_CONFLICT);
		assert_int_equal(pthread_join(other, NULL), 0);
		run_statement("COMMIT");
		roll_back(tx);
		assert_rows("1|10\n2|20\n3|99\n");
		world_close(&w);
	}
}

/* The other session's row comes after the peek. With found rows, leaving it unchanged counts
 * as much as inserting it. */
static void test_a_row_that_appears_after_the_peek_is_restored(void **state)
{
	static const struct {
		const char *sql, *rows;
	} cases[] = {
		{ "INSERT INTO t VALUES (3, gate(), 'c')" UPDATE_N,
		  "1|10\n2|20\n3|10\n" },
		{ "INSERT INTO t VALUES (3, gate(), 'c') ON DUPLICATE KEY UPDATE n = n",
		  "1|10\n2|20\n3|99\n" },
		{ "INSERT INTO t VALUES (4, gate(), 'c') ON DUPLICATE KEY UPDATE n = 5, s = 'z'",
		  "1|10\n2|20\n3|5\n" },
		{ "INSERT INTO t VALUES (7, gate(), 'g'), (3, 99, 'c')" UPDATE_N,
		  "1|10\n2|20\n3|99\n7|10\n" },
		{ "INSERT IGNORE INTO t VALUES (7, gate(), 'g'), (4, 5, 'c')",
		  "1|10\n2|20\n3|99\n7|10\n" },
		{ "REPLACE INTO t VALUES (3, 89 + gate(), 'c')",
		  "1|10\n2|20\n3|99\n" },
		{ "REPLACE INTO t VALUES (4, gate(), 'c')",
		  "1|10\n2|20\n4|10\n" },
	};

	(void)state;
	for (size_t i = 0; i < 4 * ARRAY_LEN(cases); i++) {
		struct treaty_tx *tx;
		pthread_t other;

		native_my_flags = i % 2 ? CLIENT_FOUND_ROWS : 0;
		world_open_on(&w, 1, NULL);
		native_my_flags = 0;
		world_sql(
			&w,
			"ALTER TABLE t ADD UNIQUE (s);\nDO GET_LOCK('gate', 120);\n"
			"CREATE FUNCTION IF NOT EXISTS gate() RETURNS int NO SQL RETURN " GATE);
		assert_int_equal(treaty_at_trust_function(w.at, "gate"), OK);
		tx = at_desk_begin(&w.desk);
		if (i % 4 < 2)
			run_statement("BEGIN");
		assert_int_equal(pthread_create(&other, NULL,
						insert_and_open_the_gate, NULL),
				 0);
		run_statement(cases[i / 4].sql);
		assert_int_equal(pthread_join(other, NULL), 0);
		run_statement("COMMIT");
		assert_rows(cases[i / 4].rows);
		roll_back(tx);
		assert_rows("1|10\n2|20\n3|99\n");
		world_close(&w);
	}
}

static void test_an_upsert_locks_no_gap_with_any_usual_key(void **state)
{
	static const char *const keys[][3] = {
		{ "bigint unsigned", "18446744073709551610", "5" },
		{ "varchar(9) CHARSET utf8mb4", "'\xe4\xb8\xad'", "'a'" },
		{ "char(9) CHARSET latin1", "'\xc3\xa9 '", "'a'" },
		{ "binary(16)", "UNHEX('ff')", "x'01'" },
		{ "decimal(5,2)", "6.504", "1" },
		{ "date", "'2020-01-02'", "'2020-01-01'" },
		{ "datetime(3)", "'2020-01-02 03:04:05.678'", "'2020-01-01'" },
		{ "timestamp DEFAULT '2019-01-01'", "'2020-01-02 03:04:05'",
		  "'2020-01-01'" },
		{ "enum('a','b')", "'b'", "'a'" },
	};
	char sql[300];

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
		struct treaty_tx *tx;

		world_open_on(&w, 1, NULL);
		(void)snprintf(
			sql, sizeof sql,
			"SET innodb_lock_wait_timeout = 1;\nDROP TABLE t;\n"
			"CREATE TABLE t (id %s PRIMARY KEY, n int)",
			keys[i][0]);
		world_sql(&w, sql);
		run_statement("SET time_zone = '+05:30'");
		tx = at_desk_begin(&w.desk);
		run_statement("BEGIN");
		(void)snprintf(
			sql, sizeof sql,
			"INSERT INTO t VALUES (%s, 1) ON DUPLICATE KEY UPDATE n = n + 1",
			keys[i][1]);
		run_statement(sql);
		run_statement(sql);
		(void)snprintf(sql, sizeof sql, "INSERT INTO t VALUES (%s, 10)",
			       keys[i][2]);
		world_sql(&w, sql);
		run_statement("COMMIT");
		assert_int_equal(world_sum(&w), 12);
		roll_back(tx);
		assert_int_equal(world_sum(&w), 10);
		world_close(&w);
	}
}

/* Row 4 deletes the other session's row by the unique column s. */
static void test_replace_deletes_no_row_that_has_no_image(void **state)
{
	struct treaty_tx *tx;
	pthread_t other;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w,
		  "ALTER TABLE t ADD UNIQUE (s);\nDO GET_LOCK('gate', 120)");
	run_statement("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED");
	run_statement("BEGIN");
	tx = at_desk_begin(&w.desk);
	assert_int_equal(
		pthread_create(&other, NULL, insert_and_open_the_gate, NULL),
		0);
	run_failing("REPLACE INTO t VALUES (1, " GATE
		    ", 'a'), (2, 20, 'b'), (4, 40, 'c')",
		    E_CONFLICT);
	assert_int_equal(pthread_join(other, NULL), 0);
	if (db_is_mariadb(w.eye))
		run_failing("REPLACE INTO t VALUES (4, 40, 'd') RETURNING id",
			    E_UNSUPPORTED);
	run_statement("COMMIT");
	roll_back(tx);
	assert_rows("1|10\n2|20\n3|99\n");
	world_close(&w);
}

/* A row that came and went could have displaced row 1, whose count is ambiguous. */
static void test_read_committed_refuses_a_query_that_can_lose_rows(void **state)
{
	static const char *const queries[] = {
		"SELECT * FROM source ORDER BY id LIMIT 1",
		"SELECT MIN(id), MIN(n), MIN(s) FROM source",
		"SELECT * FROM (SELECT MIN(id), MIN(n), MIN(s) FROM source) d",
		"SELECT * FROM source a WHERE NOT EXISTS (SELECT 1 FROM source WHERE id < a.id)",
		"SELECT a.* FROM source a LEFT JOIN source b ON b.id < a.id WHERE b.id IS NULL",
	};
	struct treaty_tx *tx;
	char sql[200];

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(queries); i++) {
		(void)snprintf(sql, sizeof sql, "REPLACE INTO t %s",
			       queries[i]);
		open_with_source();
		tx = at_desk_begin(&w.desk);
		run_statement(sql);
		run_statement(
			"SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED");
		run_failing(sql, E_UNSUPPORTED);
		run_statement("DELETE FROM t WHERE id = 1");
		run_statement(sql); /* the count is exact */
		roll_back(tx);
		assert_rows("1|10\n2|20\n");
		world_close(&w);
	}
}

#define REFERENCED                                                             \
	"ALTER TABLE t ADD UNIQUE (s);\n"                                      \
	"CREATE TABLE child SELECT id, s FROM t WHERE id = 1;\n"               \
	"ALTER TABLE child ADD FOREIGN KEY (s) REFERENCES t (s)"

/* MariaDB and MySQL before 9.6 fail these statements themselves. */
static void test_replace_moves_no_referenced_value(void **state)
{
	static const char *const moves[] = {
		"REPLACE INTO t VALUES (3, 30, 'a')",
		"REPLACE INTO t VALUES (2, 30, 'a')",
		"REPLACE INTO t VALUES (3, 30, 'a'), (1, 10, 'z')",
	};
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w, REFERENCED);
	tx = at_desk_begin(&w.desk);
	for (size_t i = 0; i < ARRAY_LEN(moves); i++) {
		assert_int_not_equal(treaty_mysql_query(w.native, moves[i]), 0);
		assert_rows("1|10\n2|20\n");
	}
	run_statement("REPLACE INTO t VALUES (3, 30, 'b')");
	assert_rows("1|10\n3|30\n");
	roll_back(tx);
	assert_rows("1|10\n2|20\n");
	world_sql(&w, "DROP TABLE child");
	world_close(&w);
}

/* MySQL generates 127 again. MariaDB may also fail the statement itself. */
static void test_an_exhausted_counter_overwrites_no_row(void **state)
{
	static const char *const upserts[] = {
		"INSERT INTO t (id, n) VALUES (1, 10), (NULL, 5)" UPDATE_N,
		"INSERT INTO t (id, n, s) VALUES (1, 10, 'a'), (2, 20, 'b'), (NULL, 5, 'c')" UPDATE_N,
	};
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(
		&w,
		"ALTER TABLE t MODIFY id tinyint AUTO_INCREMENT, ADD UNIQUE (s)");
	tx = at_desk_begin(&w.desk);
	run_statement(upserts[0]);
	assert_int_equal(world_sum(&w), 35);
	roll_back(tx);
	world_sql(&w, "INSERT INTO t VALUES (127, 70, 'z')");
	tx = at_desk_begin(&w.desk);
	run_statement("BEGIN");
	for (size_t i = 0; i < ARRAY_LEN(upserts); i++)
		if (db_is_mariadb(w.eye))
			assert_int_not_equal(
				treaty_mysql_query(w.native, upserts[i]), 0);
		else
			run_failing(upserts[i], E_UNSUPPORTED);
	run_statement("COMMIT");
	assert_rows("1|10\n2|20\n127|70\n");
	roll_back(tx);
	assert_rows("1|10\n2|20\n127|70\n");
	world_close(&w);
}

/* With a gap lock, the other session's INSERT would time out. */
static void test_insert_ignore_locks_no_gap(void **state)
{
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w, "SET innodb_lock_wait_timeout = 1");
	tx = at_desk_begin(&w.desk);
	run_statement("BEGIN");
	run_statement("INSERT IGNORE INTO t VALUES (5, 50, 'e')");
	run_statement("INSERT IGNORE INTO t VALUES (2, 0, 'x')");
	world_sql(&w, "INSERT INTO t VALUES (4, 40, 'd'), (6, 60, 'f')");
	run_statement(
		"INSERT IGNORE INTO t VALUES (5, 0, 'x'), (6, 0, 'x'), (8, 80, 'h')");
	world_sql(&w, "INSERT INTO t VALUES (7, 70, 'g'), (9, 90, 'i')");
	run_statement("COMMIT");
	assert_int_equal(world_sum(&w), 420);
	roll_back(tx);
	assert_rows("1|10\n2|20\n4|40\n6|60\n7|70\n9|90\n");
	world_close(&w);
}

/* Two unchanged rows leave room in the count for a third write, to an old row or a new one. */
static void test_unchanged_rows_hide_no_converted_key(void **state)
{
	static const struct {
		const char *type, *stored, *given;
		bool refused;
	} keys[] = {
		{ "varchar(3)", "abc", "'abcd'", false },
		{ "char(5)", "ab", "'ab '", false },
		{ "int", "7", "6.6", true },
		{ "tinyint", "127", "300", true },
		{ "float", "7.1", "7.1", true },
		{ "int", "0", "NULL", true },
	};
	static const char *const forms[][2] = {
		{ "INSERT INTO t VALUES (1, 1), (2, 2), (", ", 9)" UPDATE_N },
		{ "REPLACE INTO t VALUES (1, 1), (2, 2), (", ", 9)" },
		{ "REPLACE INTO t SELECT 1, 1 UNION SELECT 2, 2 UNION SELECT ",
		  ", 9" },
	};
	char sql[300];

	(void)state;
	for (size_t i = 0; i < 2 * ARRAY_LEN(keys); i++) {
		char *before;

		world_open_on(&w, 1, NULL);
		(void)snprintf(
			sql, sizeof sql,
			"DROP TABLE t;\nCREATE TABLE t (id %s PRIMARY KEY, n int);\n"
			"INSERT INTO t VALUES (1, 1), (2, 2), ('%s', 3)",
			keys[i / 2].type, i % 2 ? keys[i / 2].stored : "3");
		world_sql(&w, sql);
		before = world_look(&w, "SELECT id, n FROM t ORDER BY 1");
		run_statement("SET sql_mode = ''");
		for (size_t f = 0; f < 2 * ARRAY_LEN(forms); f++) {
			const bool repeats =
				f %
				2; /* the same count, but nothing is hidden */
			struct treaty_tx *tx = at_desk_begin(&w.desk);

			(void)snprintf(sql, sizeof sql, "%s%s%s",
				       forms[f / 2][0],
				       repeats ? "2" : keys[i / 2].given,
				       forms[f / 2][1]);
			if (keys[i / 2].refused && !repeats) {
				run_failing(sql, E_UNSUPPORTED);
			} else {
				run_statement(sql);
				assert_int_equal(
					world_count(
						&w,
						"SELECT count(*) FROM t WHERE n = 9"),
					1);
			}
			roll_back(tx);
			assert_rows(before);
		}
		free(before);
		world_close(&w);
	}
}

/* The second row updates the first, so its name is never stored. */
static void test_a_batch_repeats_one_of_two_keys(void **state)
{
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(
		&w,
		"DROP TABLE t;\n"
		"CREATE TABLE t (id int PRIMARY KEY, n int, name varchar(9) UNIQUE);\n"
		"INSERT INTO t VALUES (1, 10, 'a'), (2, 20, 'b')");
	tx = at_desk_begin(&w.desk);
	run_statement(
		"INSERT INTO t VALUES (500, 1, 'x'), (500, 2, 'y'), (1, 10, 'a'), (2, 20, 'b')" UPDATE_N);
	assert_rows("1|10\n2|20\n500|2\n");
	roll_back(tx);
	assert_rows("1|10\n2|20\n");
	world_close(&w);
}

/* The last row repeats an id. If its second key is one that the column converts, it has
 * a new id instead, and updates row 3 by that key. */
static void test_an_unstored_key_differs_from_a_converted_one(void **state)
{
	static const struct {
		const char *type, *stored, *given;
		bool refused;
	} keys[] = {
		{ "varchar(9)", "'a'", "'\xc3\xa9'", false },
		{ "char(9)", "'a'", "LOWER('B C')", false },
		{ "varbinary(2)", "'a'", "x'00ff'", false },
		{ "binary(2)", "'a'", "x'00ff'", false },
		{ "date", "'2020-01-01'", "'2020-01-02'", false },
		{ "decimal(5,2)", "1", "6.5", false },
		{ "enum('a','b')", "'a'", "'b'", false },
		{ "timestamp NULL", "'2020-01-01'", "'2020-01-02'", false },
		{ "tinyint", "1", "-128", false },
		{ "bigint", "1", "9223372036854775807", false },
		{ "int", "7", "6.6", true },
		{ "tinyint", "-128", "-129", true },
		{ "tinyint", "127", "128", true },
		{ "timestamp NULL", "'2020-01-01'", "'2020-01-01 00:00:00.2'",
		  true },
		{ "int unsigned", "0", "-1", true },
		{ "decimal(5,2) unsigned", "0", "-1", true },
		{ "varbinary(2)", "'ab'", "'abc'", true },
		{ "float", "7.1", "7.1", true },
	};
	static const char *const forms[][2] = {
		{ "VALUES (1, 1, NULL), (2, 2, NULL), (5, 5, NULL), (", ")" },
		{ "SELECT * FROM (SELECT 1 a, 1 b, NULL c UNION SELECT 2, 2, NULL"
		  " UNION SELECT 5, 5, NULL UNION SELECT ",
		  ") s" },
	};
	char sql[400];

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
		world_open_on(&w, 1, NULL);
		(void)snprintf(
			sql, sizeof sql,
			"DROP TABLE t;\nCREATE TABLE t (id int PRIMARY KEY, n int, u %s UNIQUE);\n"
			"INSERT INTO t VALUES (1, 1, NULL), (2, 2, NULL), (3, 3, %s)",
			keys[i].type, keys[i].stored);
		world_sql(&w, sql);
		run_statement("SET sql_mode = ''");
		for (size_t f = 0; f < ARRAY_LEN(forms); f++) {
			struct treaty_tx *tx = at_desk_begin(&w.desk);

			(void)snprintf(sql, sizeof sql,
				       "INSERT INTO t %s%d, 9, %s%s" UPDATE_N,
				       forms[f][0], keys[i].refused ? 6 : 5,
				       keys[i].given, forms[f][1]);
			if (keys[i].refused) {
				run_failing(sql, E_UNSUPPORTED);
			} else {
				run_statement(sql);
				assert_rows("1|1\n2|2\n3|3\n5|9\n");
			}
			roll_back(tx);
			assert_rows("1|1\n2|2\n3|3\n");
		}
		world_close(&w);
	}
}

/* The first row meets rows 1 and 2, so the images have as many rows as the statement. */
static void test_a_row_with_two_conflicts_hides_no_insert(void **state)
{
	struct db *owner, *borrowed;
	struct db_error error;
	struct treaty_at *at;
	struct treaty_tx *tx;
	struct at_link link;
	MYSQL *conn;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w,
		  "DROP TABLE t;\n"
		  "CREATE TABLE t (id int PRIMARY KEY, n int, u int UNIQUE);\n"
		  "INSERT INTO t VALUES (1, 1, 1), (2, 2, 2)");
	owner = sql_open(w.dsn);
	assert_true(db_facts(owner).found_rows);
	conn = db_mysql(owner);
	link = at_desk_link(&w.desk);
	assert_int_equal(db_of_mysql(&borrowed, &mem_heap, conn, &error), OK);
	assert_int_equal(at_wrap(&link, borrowed, conn, NULL, w.dsn, &at), OK);
	tx = at_desk_begin(&w.desk);
	assert_int_not_equal(
		treaty_mysql_query(
			conn,
			"INSERT INTO t VALUES (1, 1, 2), (6.6, 9, NULL)" UPDATE_N),
		0);
	assert_non_null(strstr(treaty_mysql_error(conn), "cannot be found"));
	assert_int_equal(
		treaty_mysql_query(
			conn,
			"INSERT INTO t VALUES (1, 1, 2), (6.6, 9, -3)" UPDATE_N),
		0);
	assert_rows("1|1\n2|2\n7|9\n");
	roll_back(tx);
	assert_rows("1|1\n2|2\n");
	treaty_at_unwrap(at);
	db_free(owner);
	world_close(&w);
}

static void open_with_found_rows(const char *table)
{
	native_my_flags = CLIENT_FOUND_ROWS;
	world_open_on(&w, 1, NULL);
	native_my_flags = 0;
	world_sql(&w, "DROP TABLE t");
	world_sql(&w, table);
	world_sql(&w, "INSERT INTO t VALUES (1, 1, 1), (2, 2, 2), (3, 3, 3)");
}

#define TWO_KEYS                                                               \
	"CREATE TABLE t (id int AUTO_INCREMENT PRIMARY KEY, n int, u int UNIQUE)"

/* 2.6 updates row 3, but the images have only the row that the other key meets. */
static void test_returning_hides_no_update(void **state)
{
	struct treaty_tx *tx;

	(void)state;
	open_with_found_rows(TWO_KEYS);
	tx = at_desk_begin(&w.desk);
	if (db_is_mariadb(w.eye)) {
		run_failing("INSERT INTO t VALUES (2.6, 9, 1)" UPDATE_N
			    " RETURNING n",
			    E_UNSUPPORTED);
		run_failing(
			"INSERT INTO t VALUES (1, 1, 2), (7, 9, 2.6)" UPDATE_N
			" RETURNING n",
			E_UNSUPPORTED);
		run_statement(
			"INSERT INTO t VALUES (NULL, 1, 1), (2, 2, -7), (3, 9, NULL)" UPDATE_N
			" RETURNING n");
		assert_rows("1|1\n2|2\n3|9\n");
	}
	roll_back(tx);
	assert_rows("1|1\n2|2\n3|3\n");
	world_close(&w);
}

/* The converted key meets row 3, which takes the other key. A rollback would delete it. */
static void test_an_updated_row_is_not_taken_for_new(void **state)
{
	static const char *const rows[] = {
		"VALUES (2.6, 9, 7)",
		"VALUES (8, 8, 8), (2.6, 9, 7)",
		"SELECT * FROM (SELECT 2.6 a, 9 b, 7 c) s",
	};
	static const char clause[] = UPDATE_N ", u = VALUES(u)";
	struct treaty_tx *tx;
	const char *returning;
	char sql[200];

	(void)state;
	open_with_found_rows(TWO_KEYS);
	returning = db_is_mariadb(w.eye) ? " RETURNING n" : "";
	tx = at_desk_begin(&w.desk);
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		(void)snprintf(sql, sizeof sql, "INSERT INTO t %s%s%s", rows[i],
			       clause, returning);
		run_failing(sql, E_UNSUPPORTED);
	}
	(void)snprintf(sql, sizeof sql,
		       "INSERT INTO t VALUES (8, 8, 8), (3, 9, 7)%s%s", clause,
		       returning);
	run_statement(sql);
	assert_rows("1|1\n2|2\n3|9\n8|8\n");
	roll_back(tx);
	assert_rows("1|1\n2|2\n3|3\n");
	world_close(&w);
}

static void test_a_bound_decimal_finds_no_other_year(void **state)
{
	static const char *const writes[] = {
		"INSERT INTO t VALUES (?, 9)",
		"REPLACE INTO t VALUES (?, 9)",
		"REPLACE INTO t VALUES ((?), 9)",
		"REPLACE INTO t SELECT ?, 9",
		"INSERT INTO t VALUES (?, 9) ON DUPLICATE KEY UPDATE n = 9",
	};
	const struct treaty_value rounded = treaty_number("2001.6");
	const struct treaty_value whole = treaty_number("2005.0");

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w, "DROP TABLE t;\n"
		      "CREATE TABLE t (id year PRIMARY KEY, n int);\n"
		      "INSERT INTO t VALUES (2001, 1)");
	for (size_t i = 0; i < ARRAY_LEN(writes); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);
		int rc = treaty_at_exec(w.at, writes[i], &rounded, 1, NULL);

		assert_true(rc == OK || rc == E_UNSUPPORTED);
		assert_int_equal(
			treaty_at_exec(w.at, writes[i], &whole, 1, NULL), OK);
		run_statement(
			"REPLACE INTO t VALUES (2000 + 7, 9), (1 + 7, 9)");
		roll_back(tx);
		assert_rows("2001|1\n");
	}
	world_close(&w);
}

/* Row 1 stays as it is, so the second key is never stored. */
static void test_returning_accepts_an_unstored_key(void **state)
{
	static const char *const keys[][2] = {
		{ "text", "'x'" },
		{ "blob", "x'ff'" },
		{ "double", "1.5" },
		{ "year", "2020" },
		{ "inet6", "'::1'" },
		{ "int DEFAULT -5", "DEFAULT" },
		{ "char(2) DEFAULT ''", "DEFAULT" },
	};
	char sql[200];

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
		struct treaty_tx *tx;

		world_open_on(&w, 1, NULL);
		if (!db_is_mariadb(w.eye)) { /* MySQL has no RETURNING */
			world_close(&w);
			return;
		}
		(void)snprintf(
			sql, sizeof sql,
			"DROP TABLE t;\nCREATE TABLE t (id int PRIMARY KEY, n int, u %s UNIQUE);\n"
			"INSERT INTO t VALUES (1, 1, NULL)",
			keys[i][0]);
		world_sql(&w, sql);
		tx = at_desk_begin(&w.desk);
		(void)snprintf(
			sql, sizeof sql,
			"INSERT INTO t VALUES (1, 1, %s), (2, 2, NULL)" UPDATE_N
			" RETURNING n",
			keys[i][1]);
		run_statement(sql);
		assert_rows("1|1\n2|2\n");
		roll_back(tx);
		assert_rows("1|1\n");
		world_close(&w);
	}
}

/* The first row is skipped, which leaves room in the count for the update of row 3. */
static void test_a_skipped_row_hides_no_update(void **state)
{
	struct treaty_tx *tx;

	(void)state;
	open_with_found_rows(TWO_KEYS);
	world_sql(&w, "ALTER TABLE t ADD CHECK (n < 50)");
	tx = at_desk_begin(&w.desk);
	run_failing(
		"INSERT IGNORE INTO t VALUES (1, 99, 2), (7, 9, 2.6)" UPDATE_N,
		E_UNSUPPORTED);
	run_statement(
		"INSERT IGNORE INTO t VALUES (1, 99, 2), (7, 9, 3)" UPDATE_N);
	assert_rows("1|1\n2|2\n3|9\n");
	roll_back(tx);
	assert_rows("1|1\n2|2\n3|3\n");
	world_close(&w);
}

/* Without the server's "Records: 1", the unstored FLOAT key would be refused. */
static void test_a_warning_keeps_the_number_of_records(void **state)
{
	struct treaty_tx *tx;

	(void)state;
	open_with_found_rows(
		"CREATE TABLE t (id int PRIMARY KEY, n int, u float UNIQUE)");
	run_statement("SET sql_mode = ''");
	tx = at_desk_begin(&w.desk);
	run_statement(
		"INSERT INTO t SELECT 1, '1x', 7.5 ON DUPLICATE KEY UPDATE n = 1");
	assert_int_equal(mysql_warning_count(w.native), 1);
	roll_back(tx);
	assert_rows("1|1\n2|2\n3|3\n");
	world_close(&w);
}

static void test_replace_swaps_unique_values(void **state)
{
	(void)state;
	for (int which = 1; which <= 2; which++) { /* SQLite too */
		struct treaty_tx *tx;

		world_open_on(&w, which, NULL);
		world_sql(&w, "CREATE UNIQUE INDEX place ON t (n)");
		tx = at_desk_begin(&w.desk);
		world_exec(
			&w,
			"REPLACE INTO t VALUES (1, 20, 'a'), (2, 10, 'b'), (3, 30, 'c')",
			OK);
		world_exec(&w, "BEGIN", OK);
		world_exec(
			&w,
			"REPLACE INTO t VALUES (1, 10, 'a'), (2, 30, 'b'), (3, 20, 'c')",
			OK);
		world_exec(&w, "COMMIT", OK);
		assert_rows("1|10\n2|30\n3|20\n");
		roll_back(tx);
		assert_rows("1|10\n2|20\n");
		world_close(&w);
	}
}

static void test_replace_swaps_values_of_an_expression_key(void **state)
{
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 2,
		      NULL); /* SQLite, because MariaDB has no such index */
	world_sql(&w, "CREATE UNIQUE INDEX name ON t (lower(s))");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "REPLACE INTO t VALUES (1, 11, 'B'), (2, 22, 'A')", OK);
	assert_rows("1|11\n2|22\n");
	roll_back(tx);
	assert_rows("1|10\n2|20\n");
	world_close(&w);
}

static void test_a_hexadecimal_key_is_not_generated(void **state)
{
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w, "ALTER TABLE t MODIFY id int AUTO_INCREMENT;\n"
		      "INSERT INTO t VALUES (16, 0, 'c')");
	tx = at_desk_begin(&w.desk);
	run_statement("INSERT INTO t VALUES (0xA, 1, 'x'), (0xf, 2, 'y')");
	roll_back(tx);
	assert_rows("1|10\n2|20\n16|0\n");
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_row_that_appears_after_the_peek_is_restored),
		cmocka_unit_test(
			test_an_upsert_locks_no_gap_with_any_usual_key),
		cmocka_unit_test(test_the_source_is_newer_than_the_snapshot),
		cmocka_unit_test(test_read_committed_copies_a_quiet_source),
		cmocka_unit_test(
			test_a_row_of_another_session_is_not_taken_for_new),
		cmocka_unit_test(test_replace_deletes_no_row_that_has_no_image),
		cmocka_unit_test(
			test_read_committed_refuses_a_query_that_can_lose_rows),
		cmocka_unit_test(test_insert_ignore_locks_no_gap),
		cmocka_unit_test(test_replace_moves_no_referenced_value),
		cmocka_unit_test(test_an_exhausted_counter_overwrites_no_row),
		cmocka_unit_test(test_unchanged_rows_hide_no_converted_key),
		cmocka_unit_test(test_a_batch_repeats_one_of_two_keys),
		cmocka_unit_test(
			test_an_unstored_key_differs_from_a_converted_one),
		cmocka_unit_test(test_a_row_with_two_conflicts_hides_no_insert),
		cmocka_unit_test(test_returning_hides_no_update),
		cmocka_unit_test(test_an_updated_row_is_not_taken_for_new),
		cmocka_unit_test(test_a_bound_decimal_finds_no_other_year),
		cmocka_unit_test(test_returning_accepts_an_unstored_key),
		cmocka_unit_test(test_a_skipped_row_hides_no_update),
		cmocka_unit_test(test_a_warning_keeps_the_number_of_records),
		cmocka_unit_test(test_replace_swaps_unique_values),
		cmocka_unit_test(
			test_replace_swaps_values_of_an_expression_key),
		cmocka_unit_test(test_a_hexadecimal_key_is_not_generated),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
