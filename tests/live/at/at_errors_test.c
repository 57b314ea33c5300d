#include "tests/live/support/at_world.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>
#include <treaty/sqlite.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/resource.h>

#include <cmocka.h>

/*
 * What a program reads after a failure, in the places where it looks without
 * Treaty: the result, the codes, the connection.
 */

/* ---- PostgreSQL ---- */

struct pg_step {
	const char *sql;
	const char *sqlstate; /* NULL: no error */
	const char *says;     /* a piece of the text, or the command tag */
};

static void play_pg(PGconn *conn, const struct pg_step *steps, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		const struct pg_step *s = &steps[i];
		PGresult *r = treaty_PQexec(conn, s->sql);
		const char *state = PQresultErrorField(r, PG_DIAG_SQLSTATE);
		const char *text =
			s->sqlstate ? PQresultErrorMessage(r) : PQcmdStatus(r);

		if (strcmp(state ? state : "none",
			   s->sqlstate ? s->sqlstate : "none") != 0 ||
		    PQresultStatus(r) != (s->sqlstate ? PGRES_FATAL_ERROR
						      : PGRES_COMMAND_OK) ||
		    !strstr(text, s->says))
			fail_msg("%s: %s %s '%s', not %s '%s'", s->sql,
				 PQresStatus(PQresultStatus(r)), state, text,
				 s->sqlstate, s->says);
		if (s->sqlstate)
			assert_string_equal(
				PQresultErrorField(
					r, PG_DIAG_SEVERITY_NONLOCALIZED),
				"ERROR");
		PQclear(r);
	}
}

static void test_a_pg_result_says_what_is_wrong(void **state)
{
	static const struct pg_step steps[] = {
		{ "INSERT INTO t VALUES (1, 5, 'twice')", "23505", "t_pkey" },
		{ "UPDATE nothing SET n = 1", "42P01", "nothing" },
		{ "TRUNCATE t", "0A000", "refused" },
		{ "UPDATE t SET n = 11 WHERE id = 1", NULL, "UPDATE 1" },
	};
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 0, NULL);
	tx = at_desk_begin(&w.desk);
	play_pg(w.native, steps, ARRAY_LEN(steps));
	assert_int_equal(world_sum(&w), 31);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

static void test_pg_commit_after_an_error_is_a_rollback(void **state)
{
	static const struct pg_step steps[] = {
		{ "BEGIN", NULL, "BEGIN" },
		{ "UPDATE t SET n = 11 WHERE id = 1", NULL, "UPDATE 1" },
		{ "INSERT INTO t VALUES (1, 5, 'twice')", "23505", "t_pkey" },
		{ "UPDATE t SET n = 12 WHERE id = 1", "25P02",
		  "current transaction is aborted" },
		{ "SELECT 1", "25P02", "current transaction is aborted" },
		{ "COMMIT", NULL, "ROLLBACK" },
		{ "UPDATE t SET n = 21 WHERE id = 2", NULL, "UPDATE 1" },
	};
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 0, NULL);
	tx = at_desk_begin(&w.desk);
	play_pg(w.native, steps, ARRAY_LEN(steps));
	assert_int_equal(world_sum(&w), 31);
	assert_int_equal(at_desk_commit(&w.desk, tx), 0);
	world_close(&w);
}

static void test_a_refusal_fails_a_pg_transaction(void **state)
{
	static const struct pg_step steps[] = {
		{ "BEGIN", NULL, "BEGIN" },
		{ "UPDATE t SET n = 11 WHERE id = 1", NULL, "UPDATE 1" },
		{ "SAVEPOINT s", NULL, "SAVEPOINT" },
		{ "UPDATE t SET n = 12 WHERE id = 1", NULL, "UPDATE 1" },
		{ "TRUNCATE t", "0A000", "refused" },
		{ "UPDATE t SET n = 13 WHERE id = 1", "25P02",
		  "current transaction is aborted" },
		{ "ROLLBACK TO SAVEPOINT s", NULL, "ROLLBACK" },
		{ "COMMIT", NULL, "COMMIT" },
		{ "BEGIN", NULL, "BEGIN" },
		{ "UPDATE t SET n = 14 WHERE id = 1", NULL, "UPDATE 1" },
		{ "TRUNCATE t", "0A000", "refused" },
		{ "COMMIT", NULL, "ROLLBACK" },
	};
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, 0, NULL);
	tx = at_desk_begin(&w.desk);
	play_pg(w.native, steps, ARRAY_LEN(steps));
	assert_int_equal(world_sum(&w), 31);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

static void test_a_pg_commit_refused_for_a_lock_is_an_error(void **state)
{
	static const struct pg_step steps[] = {
		{ "BEGIN", NULL, "BEGIN" },
		{ "UPDATE t SET n = 12 WHERE id = 1", NULL, "UPDATE 1" },
		{ "COMMIT", "40001", "held by the global transaction" },
		{ "UPDATE t SET n = 12 WHERE id = 1", "40001", "held by" },
		{ "BEGIN", NULL, "BEGIN" },
		{ "SELECT n FROM t WHERE id = 1 FOR UPDATE", "40001", "held" },
		{ "UPDATE t SET n = 12 WHERE id = 2", "25P02", "refused" },
		{ "COMMIT", "25P02", "not committed" },
	};
	const struct treaty_at_options o = { .lock_wait_ms = 1 };
	struct treaty_tx *holder, *mine;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, &o);
	holder = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE t SET n = 11 WHERE id = 1", OK);
	mine = at_desk_begin(&w.desk);
	play_pg(w.native, steps, ARRAY_LEN(steps));
	assert_int_equal(at_desk_rollback(&w.desk, mine), 0);
	assert_int_equal(at_desk_commit(&w.desk, holder), 0);
	assert_int_equal(world_sum(&w), 31);
	world_close(&w);
}

/* What the environment says of connections leads the text nowhere else. */
static void test_a_pg_error_needs_no_server(void **state)
{
	static const char *const settings[][2] = {
		{ "PGHOSTADDR", "no address" },
		{ "PGSSLMODE", "require" },
		{ "PGTARGETSESSIONATTRS", "read-write" },
		{ "PGREQUIREPEER", "nobody" },
		{ "PGCHANNELBINDING", "require" },
		{ "PGOPTIONS", "-c search_path=x" },
	};
	static const struct pg_step refused = { "TRUNCATE t", "0A000", "ref" };
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	tx = at_desk_begin(&w.desk);
	for (size_t i = 0; i < ARRAY_LEN(settings); i++)
		assert_int_equal(setenv(settings[i][0], settings[i][1], 1), 0);
	play_pg(w.native, &refused, 1);
	for (size_t i = 0; i < ARRAY_LEN(settings); i++)
		assert_int_equal(unsetenv(settings[i][0]), 0);
	assert_int_equal(at_desk_commit(&w.desk, tx), 0);
	world_close(&w);
}

/* No file descriptor is left to make the result by; it is an error all the same,
 * and has a text. */
static void test_a_pg_error_is_one_without_descriptors(void **state)
{
	struct rlimit usual, none;
	struct treaty_tx *tx;
	struct at_world w;
	PGresult *r;

	(void)state;
	world_open_on(&w, 0, NULL);
	tx = at_desk_begin(&w.desk);
	assert_int_equal(getrlimit(RLIMIT_NOFILE, &usual), 0);
	none = usual;
	none.rlim_cur = 0;
	assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
	r = treaty_PQexec(w.native, "TRUNCATE t");
	assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);
	assert_int_equal(PQresultStatus(r), PGRES_FATAL_ERROR);
	assert_string_not_equal(PQresultErrorMessage(r), "");
	assert_non_null(strstr(treaty_PQerrorMessage(w.native), "refused"));
	PQclear(r);
	assert_int_equal(at_desk_commit(&w.desk, tx), 0);
	world_close(&w);
}

/* ---- MariaDB ---- */

struct my_step {
	const char *sql;
	unsigned number;
	const char *sqlstate;
	const char *says;
};

/* All that an application may ask, of the connection itself. */
static void want_my(MYSQL *m, const struct my_step *s, int code)
{
	if (mysql_errno(m) != s->number || (code != 0) != (s->number != 0) ||
	    strcmp(mysql_sqlstate(m), s->sqlstate) != 0 ||
	    !strstr(mysql_error(m), s->says))
		fail_msg("%s: %d, %u %s '%s'", s->sql, code, mysql_errno(m),
			 mysql_sqlstate(m), mysql_error(m));
	assert_int_equal(treaty_mysql_errno(m), s->number);
	assert_non_null(strstr(treaty_mysql_error(m), s->says));
	if (code)
		assert_true(mysql_affected_rows(m) == (my_ulonglong)-1);
}

/* The same as a query and as a prepared statement. */
static void play_my(MYSQL *m, const struct my_step *steps, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		const struct my_step *s = &steps[i];
		MYSQL_STMT *stmt = mysql_stmt_init(m);

		want_my(m, s, treaty_mysql_query(m, s->sql));
		assert_int_equal(
			treaty_mysql_stmt_prepare(stmt, s->sql, strlen(s->sql)),
			0);
		want_my(m, s, treaty_mysql_stmt_execute(stmt));
		assert_int_equal(mysql_stmt_errno(stmt), s->number);
		assert_int_equal(treaty_mysql_stmt_errno(stmt), s->number);
		assert_string_equal(mysql_stmt_sqlstate(stmt), s->sqlstate);
		assert_non_null(strstr(treaty_mysql_stmt_error(stmt), s->says));
		assert_int_equal(treaty_mysql_stmt_close(stmt), 0);
	}
}

static void test_mysql_says_errors_on_every_handle(void **state)
{
	static const struct my_step plain[] = {
		{ "INSERT INTO t VALUES (1, 5, 'twice')", 1062, "23000",
		  "PRIMARY" },
		{ "INSERT INTO t SELECT 1, 5, 'twice'", 1062, "23000",
		  "PRIMARY" },
		/* MariaDB sends the error where the first row would be. */
		{ "INSERT INTO t VALUES (1, 5, 'twice') RETURNING n", 1062,
		  "23000", "PRIMARY" },
		{ "UPDATE t SET id = 2 WHERE id = 1", 29999, "0A000",
		  "refused" },
		{ "TRUNCATE t", 29999, "0A000", "refused" },
		{ "UPDATE t SET n = 11 WHERE id = 1", 0, "00000", "" },
	};
	static const struct my_step held = { "UPDATE t SET n = 12 WHERE id = 1",
					     29999, "40001", "held by" };
	const struct treaty_at_options o = { .lock_wait_ms = 1 };
	struct treaty_tx *holder, *mine;
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, &o);
	holder = at_desk_begin(&w.desk);
	play_my(w.native, plain, ARRAY_LEN(plain));
	mine = at_desk_begin(&w.desk);
	play_my(w.native, &held, 1);
	assert_int_equal(at_desk_rollback(&w.desk, mine), 0);
	assert_int_equal(at_desk_rollback(&w.desk, holder), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

static void test_mysql_counts_are_the_applications(void **state)
{
	static const char insert[] = "INSERT INTO a (n) VALUES (1), (2)";
	struct treaty_tx *tx;
	struct at_world w;
	MYSQL_STMT *stmt;
	MYSQL *m;

	(void)state;
	world_open_on(&w, 1, NULL);
	world_sql(&w, "DROP TABLE IF EXISTS a;\n"
		      "CREATE TABLE a (id int AUTO_INCREMENT PRIMARY KEY, "
		      "n int)");
	m = w.native;
	tx = at_desk_begin(&w.desk);
	assert_int_equal(treaty_mysql_query(m, insert), 0);
	assert_int_equal(mysql_insert_id(m), 1);
	assert_int_equal(mysql_affected_rows(m), 2);
	stmt = mysql_stmt_init(m);
	assert_int_equal(
		treaty_mysql_stmt_prepare(stmt, insert, strlen(insert)), 0);
	assert_int_equal(treaty_mysql_stmt_execute(stmt), 0);
	assert_int_equal(mysql_insert_id(m), 3);
	assert_int_equal(mysql_stmt_insert_id(stmt), 3);
	assert_int_equal(mysql_affected_rows(m), 2);
	assert_int_equal(mysql_stmt_affected_rows(stmt), 2);
	assert_int_equal(treaty_mysql_stmt_close(stmt), 0);
	assert_int_equal(treaty_mysql_query(m, "UPDATE a SET n = 2"), 0);
	assert_int_equal(mysql_affected_rows(m), 2);
	assert_string_equal(mysql_info(m),
			    "Rows matched: 4  Changed: 2  Warnings: 0");
	assert_int_equal(treaty_mysql_query(m, "INSERT IGNORE INTO a VALUES "
					       "(1, 5)"),
			 0);
	assert_int_equal(mysql_warning_count(m), 1);
	assert_int_equal(mysql_affected_rows(m), 0);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

/* ---- SQLite ---- */

/* What each call says, in the order in which programs ask. */
static void want_lite(sqlite3 *db, const char *sql, int code, const char *says)
{
	sqlite3_stmt *stmt;
	int stepped;

	assert_int_equal(treaty_sqlite3_prepare_v2(db, sql, -1, &stmt, NULL),
			 SQLITE_OK);
	stepped = treaty_sqlite3_step(stmt);
	if (stepped != code)
		fail_msg("%s: %d, not %d: %s", sql, stepped, code,
			 treaty_sqlite3_errmsg(db));
	if (code == SQLITE_DONE) {
		assert_int_equal(treaty_sqlite3_reset(stmt), SQLITE_OK);
		assert_int_equal(treaty_sqlite3_finalize(stmt), SQLITE_OK);
		return;
	}
	assert_int_equal(sqlite3_errcode(db), code);
	assert_non_null(strstr(sqlite3_errmsg(db), says));
	assert_string_equal(sqlite3_errmsg(db), treaty_sqlite3_errmsg(db));
	assert_int_equal(treaty_sqlite3_reset(stmt), code);
	assert_int_equal(sqlite3_errcode(db), code);
	assert_int_equal(treaty_sqlite3_reset(stmt), SQLITE_OK);
	assert_int_equal(treaty_sqlite3_step(stmt), code);
	assert_int_equal(treaty_sqlite3_finalize(stmt), code);
	assert_int_equal(sqlite3_errcode(db), code);
}

static void test_sqlite_says_errors_at_every_call(void **state)
{
	const struct treaty_at_options o = { .lock_wait_ms = 1 };
	struct treaty_tx *holder, *mine;
	struct at_world w;
	sqlite3 *db;

	(void)state;
	world_open_on(&w, 2, &o);
	db = w.native;
	holder = at_desk_begin(&w.desk);
	want_lite(db, "INSERT INTO t VALUES (1, 5, 'twice')", SQLITE_CONSTRAINT,
		  "UNIQUE constraint failed: t.id");
	want_lite(db, "INSERT INTO t SELECT 1, 5, 'twice'", SQLITE_CONSTRAINT,
		  "UNIQUE constraint failed: t.id");
	want_lite(db, "UPDATE t SET id = 2 WHERE id = 1", SQLITE_AUTH,
		  "refused");
	want_lite(db, "DROP TABLE t", SQLITE_AUTH, "refused");
	want_lite(db, "UPDATE t SET n = 11 WHERE id = 1", SQLITE_DONE, "");
	mine = at_desk_begin(&w.desk);
	want_lite(db, "UPDATE t SET n = 12 WHERE id = 1", SQLITE_BUSY, "held");
	assert_int_equal(at_desk_rollback(&w.desk, mine), 0);
	assert_int_equal(at_desk_rollback(&w.desk, holder), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

static void test_sqlite_reports_a_refused_commit(void **state)
{
	const struct treaty_at_options o = { .lock_wait_ms = 1 };
	struct treaty_tx *holder, *mine;
	struct at_world w;
	sqlite3_stmt *stmt;

	(void)state;
	world_open_on(&w, 2, &o);
	holder = at_desk_begin(&w.desk);
	want_lite(w.native, "UPDATE t SET n = 11 WHERE id = 1", SQLITE_DONE,
		  "");
	mine = at_desk_begin(&w.desk);
	want_lite(w.native, "BEGIN", SQLITE_DONE, "");
	want_lite(w.native, "UPDATE t SET n = 12 WHERE id = 1", SQLITE_DONE,
		  "");
	treaty_sqlite3_prepare_v2(w.native, "COMMIT", -1, &stmt, NULL);
	(void)treaty_sqlite3_step(stmt);
	assert_int_equal(treaty_sqlite3_finalize(stmt), SQLITE_BUSY);
	assert_int_equal(sqlite3_errcode(w.native), SQLITE_BUSY);
	assert_int_equal(at_desk_rollback(&w.desk, mine), 0);
	assert_int_equal(at_desk_commit(&w.desk, holder), 0);
	assert_int_equal(world_sum(&w), 31);
	world_close(&w);
}

/* As any other statement that fails. */
static void test_a_wrong_locking_read_fails_a_pg_transaction(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "BEGIN", TREATY_OK);
	world_exec(&w, "UPDATE t SET n = 11 WHERE id = 1", TREATY_OK);
	world_exec(&w, "SELECT * FROM t WHERE nosuch = 1 FOR UPDATE",
		   TREATY_E_INVALID);
	assert_int_not_equal(treaty_at_commit(w.at), TREATY_OK);
	assert_int_equal(world_sum(&w), 30);
	assert_int_equal(at_desk_commit(&w.desk, tx), 0);
	world_close(&w);
}

/* ---- all of them ---- */

/* A table that was used before is not thought to have changed. */
static void test_a_name_that_the_table_never_had_is_an_error(void **state)
{
	struct at_world w;

	(void)state;
	EACH_WORLD(w, 3, NULL) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		world_exec(&w, "UPDATE t SET n = 11 WHERE id = 1", TREATY_OK);
		world_exec(&w, "BEGIN", TREATY_OK);
		world_exec(&w, "UPDATE t SET n = 12 WHERE nosuch = 1",
			   TREATY_E_INVALID);
		assert_non_null(
			strstr(treaty_at_error(w.at)->message, "nosuch"));
		world_exec(&w, "ROLLBACK", TREATY_OK);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 30);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_pg_result_says_what_is_wrong),
		cmocka_unit_test(test_pg_commit_after_an_error_is_a_rollback),
		cmocka_unit_test(test_a_refusal_fails_a_pg_transaction),
		cmocka_unit_test(
			test_a_pg_commit_refused_for_a_lock_is_an_error),
		cmocka_unit_test(test_a_pg_error_needs_no_server),
		cmocka_unit_test(test_a_pg_error_is_one_without_descriptors),
		cmocka_unit_test(test_mysql_says_errors_on_every_handle),
		cmocka_unit_test(test_mysql_counts_are_the_applications),
		cmocka_unit_test(test_sqlite_says_errors_at_every_call),
		cmocka_unit_test(test_sqlite_reports_a_refused_commit),
		cmocka_unit_test(
			test_a_wrong_locking_read_fails_a_pg_transaction),
		cmocka_unit_test(
			test_a_name_that_the_table_never_had_is_an_error),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
