#include "tests/fakes/flaky.h"
#include "tests/live/support/native.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

#include <mysql.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * Several statements in one round trip to MariaDB, whose server goes on behind
 * one that failed; see rm-agent/db/my/my_pipeline.c. The first time each is by itself,
 * because it must be prepared, so everything happens more than once.
 */

static const char *query_text(struct db *db, const char *sql)
{
	struct db_result r = sql_run(db, sql);

	return r.n_rows ? arena_text(&sql_arena, db_value(&r, 0, 0).data)
			: "none";
}

static struct db *open_with_table(void)
{
	struct db *db = sql_open(servers.mariadb);

	sql_do(db, "DROP TABLE IF EXISTS t");
	sql_do(db, "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(2000))");
	sql_do(db, "INSERT INTO t VALUES (1, 'a'), (2, 'b')");
	return db;
}

static struct value number(const char *text)
{
	return (struct value){ VALUE_INT, bytes_of(text) };
}

/* BEGIN, a row that is locked, and the definition. */
static int read_three(struct db *db, const char *id, struct db_result *r,
		      size_t *done)
{
	struct value v = number(id);
	const struct db_stmt stmts[] = {
		{ .sql = DB_BEGIN(DIALECT_MYSQL) },
		{ .sql = BYTES("SELECT * FROM t WHERE id >= ? FOR UPDATE"),
		  .params = &v,
		  .n_params = 1,
		  .keep = true },
		{ .sql = BYTES("SHOW CREATE TABLE t"), .keep = true },
	};

	return db_exec_reads(db, stmts, 3, &sql_arena, r, done);
}

static void test_each_answer_is_that_of_its_statement(void **state)
{
	struct db *db = open_with_table();
	struct db_result r[3];
	size_t done;

	(void)state;
	for (int round = 0; round < 3; round++) {
		assert_int_equal(read_three(db, "2", r, &done), OK);
		assert_int_equal(done, 3);
		assert_int_equal(db_state(db), DB_IN_TX);
		assert_int_equal(r[1].n_rows, 1);
		assert_true(
			bytes_equal(db_value(&r[1], 0, 1).data, BYTES("b")));
		assert_true(
			bytes_equal(db_value(&r[2], 0, 0).data, BYTES("t")));
		assert_int_equal(db_rollback(db), OK);
		assert_int_equal(db_state(db), DB_IDLE);
	}
	db_free(db);
}

static void test_much_that_comes_back_does_not_jam(void **state)
{
	struct db *db = open_with_table();
	struct db_result r[3];
	size_t done;

	(void)state;
	sql_do(db, "INSERT INTO t SELECT seq, REPEAT('x', 2000)"
		   " FROM seq_3_to_8000");
	for (int round = 0; round < 2; round++) {
		assert_int_equal(read_three(db, "1", r, &done), OK);
		assert_int_equal(r[1].n_rows, 8000);
		assert_int_equal(db_rollback(db), OK);
		arena_reset(&sql_arena);
	}
	db_free(db);
}

static int write_and_read(struct db *db, const char *id, struct db_result *r,
			  size_t *done)
{
	struct value v = number(id);
	const struct db_stmt stmts[] = {
		{ .sql = BYTES("INSERT INTO t VALUES (?, 'new')"),
		  .params = &v,
		  .n_params = 1,
		  .keep = true },
		{ .sql = BYTES("SELECT * FROM t ORDER BY id"), .keep = true },
	};

	return db_exec_reads(db, stmts, 2, &sql_arena, r, done);
}

static void test_what_failed_is_told_and_the_rest_is_passed_over(void **state)
{
	struct db *db = open_with_table();
	struct db_result r[2];
	size_t done;

	(void)state;
	assert_int_equal(db_begin(db), OK);
	assert_int_equal(write_and_read(db, "3", r, &done), OK);
	assert_int_equal(r[0].affected, 1);
	assert_int_equal(r[1].n_rows, 3);
	for (int round = 0; round < 2; round++) {
		assert_int_equal(write_and_read(db, "1", r, &done), E_INVALID);
		assert_int_equal(done, 0);
		assert_int_equal(db_error(db)->class, DB_CONSTRAINT);
		assert_int_equal(db_state(db), DB_IN_TX);
		assert_string_equal(query_text(db, "SELECT COUNT(*) FROM t"),
				    "3");
	}
	assert_int_equal(db_commit(db), OK);
	db_free(db);
}

static void test_a_table_with_other_columns_is_read_anew(void **state)
{
	struct db *db = open_with_table(), *other = sql_open(servers.mariadb);
	struct db_result r[3];
	size_t done;

	(void)state;
	for (int round = 0; round < 2; round++) {
		assert_int_equal(read_three(db, "1", r, &done), OK);
		assert_int_equal(db_rollback(db), OK);
	}
	sql_do(other, "ALTER TABLE t ADD COLUMN w INT DEFAULT 7");
	assert_int_equal(read_three(db, "1", r, &done), OK);
	assert_int_equal(r[1].n_columns, 3);
	assert_true(bytes_equal(db_value(&r[1], 1, 2).data, BYTES("7")));
	assert_int_equal(db_rollback(db), OK);
	sql_do(other, "DROP TABLE t");
	assert_int_equal(read_three(db, "1", r, &done), E_INVALID);
	assert_int_equal(done, 1);
	assert_int_equal(db_error(db)->class, DB_SYNTAX);
	assert_int_equal(db_rollback(db), OK);
	assert_string_equal(query_text(db, "SELECT 5"), "5");
	db_free(db);
	db_free(other);
}

static void test_a_session_that_was_reset_or_lost(void **state)
{
	MYSQL *conn = native_my(servers.mariadb);
	struct db *other = open_with_table(), *db;
	struct db_result r[3];
	char sql[50];
	size_t done;

	(void)state;
	assert_int_equal(db_of_mysql(&db, &mem_heap, conn, NULL), OK);
	for (int round = 0; round < 3; round++) {
		assert_int_equal(read_three(db, "1", r, &done), OK);
		assert_int_equal(db_rollback(db), OK);
		if (round == 1)
			assert_int_equal(mysql_reset_connection(conn), 0);
	}
	assert_int_equal(read_three(db, "1", r, &done), OK);
	assert_int_equal(db_rollback(db), OK);
	(void)snprintf(sql, sizeof sql, "KILL %lu", mysql_thread_id(conn));
	sql_do(other, sql);
	assert_int_equal(read_three(db, "1", r, &done), E_CLOSED);
	assert_int_equal(done, 0);
	assert_int_equal(db_state(db), DB_GONE);
	db_free(db);
	mysql_close(conn);
	db_free(other);
}

/* ---- a statement and COMMIT ---- */

static int insert_and_commit(struct db *db, const char *id, size_t *failed)
{
	struct value v = number(id);
	const struct db_stmt stmt = {
		.sql = BYTES("INSERT INTO t VALUES (?, 'undo')"),
		.params = &v,
		.n_params = 1,
		.keep = true,
	};

	return db_commit_after(db, &stmt, 1, &sql_arena, failed);
}

static void test_commit_only_behind_what_went_well(void **state)
{
	static const char *const modes[] = { "", "ORACLE" };
	struct db *db = open_with_table(), *other = sql_open(servers.mariadb);
	size_t failed;

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(modes); i++) {
		char sql[60];

		(void)snprintf(sql, sizeof sql, "SET sql_mode = '%s'",
			       modes[i]);
		sql_do(db, sql);
		db_forget_kept(db);
		sql_do(db, "DELETE FROM t WHERE id > 2");
		assert_int_equal(db_begin(db), OK);
		sql_do(db, "UPDATE t SET v = 'x' WHERE id = 1");
		assert_int_equal(insert_and_commit(db, "2", &failed),
				 E_INVALID);
		assert_int_equal(failed, 0);
		assert_int_equal(db_error(db)->class, DB_CONSTRAINT);
		assert_int_equal(db_state(db), DB_IN_TX);
		assert_string_equal(
			query_text(other, "SELECT v FROM t WHERE id = 1"), "a");
		assert_int_equal(insert_and_commit(db, "3", &failed), OK);
		assert_int_equal(db_state(db), DB_IDLE);
		assert_string_equal(
			query_text(other, "SELECT v FROM t WHERE id = 1"), "x");
		assert_string_equal(
			query_text(other, "SELECT v FROM t WHERE id = 3"),
			"undo");
		sql_do(db, "UPDATE t SET v = 'a' WHERE id = 1");
	}
	db_free(db);
	db_free(other);
}

static void test_completion_type_is_for_the_application(void **state)
{
	struct db *db = open_with_table();
	size_t failed;

	(void)state;
	sql_do(db, "SET completion_type = 'CHAIN'");
	for (int round = 0; round < 2; round++) {
		assert_int_equal(db_begin(db), OK);
		assert_int_equal(
			insert_and_commit(db, round ? "4" : "3", &failed), OK);
		assert_int_equal(db_state(db), DB_IDLE);
	}
	db_free(db);
}

/* Memory runs out before, between and behind what is sent: nothing that was
 * committed is called a failure. */
static int commit_with_little(const char *dsn, bool together, struct flaky *f,
			      long n)
{
	const struct db_stmt stmt = {
		.sql = BYTES("INSERT INTO t VALUES (7, 'undo')"),
		.keep = true,
	};
	const struct db_stmt commit = { .sql = BYTES("COMMIT") };
	struct db *db = sql_open(dsn);
	struct db_result result;
	struct arena arena;
	size_t failed;
	int rc;

	flaky_init(f, n);
	arena_init(&arena, &f->mem, 64);
	assert_int_equal(db_begin(db), OK);
	if (together) {
		rc = db_commit_after(db, &stmt, 1, &arena, &failed);
	} else { /* as the application's own */
		assert_int_equal(db_exec(db, &stmt, &sql_arena, &result), OK);
		rc = db_exec(db, &commit, &arena, &result);
		if (rc != OK && db_commit_is_unclear(db))
			rc = E_UNKNOWN;
	}
	arena_fini(&arena);
	if (rc != OK)
		assert_int_equal(db_rollback(db), OK);
	db_free(db);
	return rc;
}

static void test_a_commit_without_memory_for_its_answer(void **state)
{
	const char *const dsns[] = { servers.postgresql, servers.mariadb };

	(void)state;
	for (size_t i = 0; i < 2 * ARRAY_LEN(dsns); i++) {
		const char *dsn = dsns[i / 2];
		struct db *other = sql_open(dsn);
		unsigned unknown = 0;
		struct flaky f;
		long n = -1;

		sql_do(other, "DROP TABLE IF EXISTS t");
		sql_do(other, "CREATE TABLE t (id INT PRIMARY KEY, v TEXT)");
		do {
			int rc = commit_with_little(dsn, i % 2, &f, ++n);
			const char *rows =
				query_text(other, "SELECT COUNT(*) FROM t");

			if (rc == E_UNKNOWN)
				unknown++;
			else
				assert_string_equal(rows, rc == OK ? "1" : "0");
			sql_do(other, "DELETE FROM t");
		} while (f.calls > n);
		/* Of MariaDB's answer to a block nothing has to be kept. */
		assert_int_equal(unknown > 0, i != 3);
		db_free(other);
	}
}

/* The subquery fails at the second row, when the first has been sent. */
static void test_a_statement_runs_again_after_an_error_among_its_rows(
	void **state)
{
	const struct db_stmt read = {
		.sql = BYTES(
			"SELECT (SELECT u.id FROM t u WHERE u.id <= t.id) FROM t"),
		.keep = true,
	};
	const struct db_stmt stmts[] = {
		read,
		{ .sql = BYTES("SELECT 1"), .keep = true },
	};
	struct db *db = open_with_table();
	struct db_result r[2];
	size_t done;

	(void)state;
	for (int round = 0; round < 3; round++) {
		assert_int_not_equal(
			db_exec_reads(db, stmts, 2, &sql_arena, r, &done), OK);
		assert_int_equal(db_error(db)->native, 1242);
		sql_do(db, "DELETE FROM t WHERE id = 2");
		assert_int_equal(
			db_exec_reads(db, stmts, 2, &sql_arena, r, &done), OK);
		assert_int_equal(r[0].n_rows, 1);
		sql_do(db, "INSERT INTO t VALUES (2, 'b')");
	}
	db_free(db);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_answer_is_that_of_its_statement),
		cmocka_unit_test(
			test_a_statement_runs_again_after_an_error_among_its_rows),
		cmocka_unit_test(test_much_that_comes_back_does_not_jam),
		cmocka_unit_test(
			test_what_failed_is_told_and_the_rest_is_passed_over),
		cmocka_unit_test(test_a_table_with_other_columns_is_read_anew),
		cmocka_unit_test(test_a_session_that_was_reset_or_lost),
		cmocka_unit_test(test_commit_only_behind_what_went_well),
		cmocka_unit_test(test_completion_type_is_for_the_application),
		cmocka_unit_test(test_a_commit_without_memory_for_its_answer),
	};

	return cmocka_run_group_tests(tests, sql_up, sql_down);
}
