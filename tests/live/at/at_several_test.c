#include "tests/live/support/at_world.h"
#include "tests/live/support/native.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/*
 * Several statements in one text, as PQexec() takes them: one transaction unless
 * the text says otherwise, and the last result.
 */

struct step {
	const char *sql;
	const char *says; /* the command's tag, or a part of the error */
	int64_t sum;      /* of t.n, as others see it then */
};

static void play(struct at_world *w, const struct step *steps, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		PGresult *r = treaty_PQexec(w->native, steps[i].sql);
		bool failed = PQresultStatus(r) == PGRES_FATAL_ERROR;
		const char *said =
			failed ? PQresultErrorMessage(r) : PQcmdStatus(r);

		if (!strstr(said, steps[i].says))
			fail_msg("%s: '%s', not '%s'", steps[i].sql, said,
				 steps[i].says);
		PQclear(r);
		if (world_sum(w) != steps[i].sum)
			fail_msg("%s: the sum is %lld", steps[i].sql,
				 (long long)world_sum(w));
	}
}

static void test_several_statements_are_one_transaction(void **state)
{
	static const struct step steps[] = {
		{ "UPDATE t SET n = 11 WHERE id = 1; UPDATE t SET n = 21 "
		  "WHERE id = 2; SELECT n FROM t WHERE id < 3",
		  "SELECT 2", 32 },
		{ "UPDATE t SET n = 12 WHERE id = 1;"
		  "INSERT INTO t VALUES (2, 5, 'twice'); DELETE FROM t",
		  "t_pkey", 32 },
		{ "UPDATE t SET n = 13 WHERE id = 1; TRUNCATE t", "refused",
		  32 },
		{ "BEGIN; UPDATE t SET n = 14 WHERE id = 1; COMMIT", "COMMIT",
		  35 },
		{ "BEGIN; UPDATE t SET n = 15 WHERE id = 1; SAVEPOINT s",
		  "SAVEPOINT", 35 },
		{ "UPDATE t SET n = 16 WHERE id = 1; ROLLBACK TO s", "ROLLBACK",
		  35 },
		{ "UPDATE t SET s = 'c\\'; COMMIT", "COMMIT", 36 },
		{ "UPDATE t SET n = 17 WHERE id = 1; COMMIT; SELECT 1",
		  "BEGIN first and COMMIT last", 36 },
		{ "SET standard_conforming_strings = off;"
		  "UPDATE t SET s = 'a'",
		  "send it alone", 36 },
	};
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	tx = at_desk_begin(&w.desk);
	play(&w, steps, ARRAY_LEN(steps));
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

/* Sends `unread`, takes `taken` of its results, then runs `sql` by one of libpq's three calls. */
static PGresult *run_after(PGconn *conn, const char *unread, size_t taken,
			   size_t call, const char *sql)
{
	if (unread)
		assert_true(PQsendQuery(conn, unread));
	while (unread && taken-- > 0)
		PQclear(PQgetResult(conn));
	if (call == 2)
		return treaty_PQexecPrepared(conn, sql, 0, NULL, NULL, NULL, 0);
	return call ? treaty_PQexecParams(conn, sql, 0, NULL, NULL, NULL, NULL,
					  0)
		    : treaty_PQexec(conn, sql);
}

/* The twin is not wrapped, and has a temporary t. */
static void test_unread_results_are_discarded(void **state)
{
	static const char *const unread[] = { "",
					      "SELECT 1",
					      "SELECT 1; SELECT 2",
					      "SELECT 1; SELECT 1 / 0",
					      "COPY t TO STDOUT",
					      "COPY t FROM STDIN" };
	static const char *const script[] = { "UPDATE t SET n = n + 1",
					      "BEGIN",
					      "SELECT n FROM t FOR UPDATE",
					      "DELETE FROM t WHERE id = 1",
					      "COMMIT",
					      "DELETE FROM t" };
	const size_t steps = ARRAY_LEN(script);
	struct at_world w;
	PGconn *twin;

	(void)state;
	world_open_on(&w, 0, NULL);
	twin = native_pg(w.dsn);
	PQclear(PQexec(twin, "CREATE TEMP TABLE t (LIKE public.t)"));
	for (size_t s = 0; s < 2 * steps; s++)
		PQclear(treaty_PQprepare(s % 2 ? twin : w.native, script[s / 2],
					 script[s / 2], 0, NULL));
	for (size_t i = 0; i < ARRAY_LEN(unread) * steps * 6; i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);

		PQclear(PQexec(twin, "INSERT INTO t TABLE public.t"));
		for (size_t s = 0; s < steps; s++) {
			const char *sent = s == i / 6 % steps
						   ? unread[i / 6 / steps]
						   : NULL;
			PGresult *got = run_after(w.native, sent, i % 2, i % 3,
						  script[s]);
			PGresult *wanted =
				run_after(twin, sent, i % 2, i % 3, script[s]);

			if (strcmp(PQcmdStatus(got), PQcmdStatus(wanted)) != 0)
				fail_msg("case %zu, %s: '%s%s', not '%s'", i,
					 script[s], PQcmdStatus(got),
					 PQresultErrorMessage(got),
					 PQcmdStatus(wanted));
			PQclear(got);
			PQclear(wanted);
		}
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 30);
	}
	PQfinish(twin);
	world_close(&w);
}

static void test_a_string_with_copy_runs_whole_or_not_at_all(void **state)
{
#define COPY  "/* out */ copy t TO stdout;"
#define WRITE "UPDATE t SET n = n + 1 WHERE id = 1;"
	static const struct {
		const char *before, *sql, *after;
		bool runs;
		int64_t sum;
	} cases[] = {
		{ "BEGIN", COPY WRITE, "COMMIT", false, 30 },
		{ "BEGIN", WRITE COPY "COMMIT", "COMMIT", false, 30 },
		{ "", COPY WRITE, "", false, 30 },
		{ "", WRITE COPY, "", false, 30 },
		{ "", "BEGIN;" COPY "COMMIT", "", false, 30 },
		{ "BEGIN", WRITE COPY, "COMMIT", true, 31 },
		{ "", "BEGIN;" WRITE COPY, "COMMIT", true, 31 },
		{ "", "SELECT 1;" COPY "SELECT 2", WRITE, true, 31 },
	};
	struct at_world w;

	(void)state;
	world_open_on(&w, 0, NULL);
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct treaty_tx *tx = at_desk_begin(&w.desk);
		PGresult *r;

		PQclear(treaty_PQexec(w.native, cases[i].before));
		r = treaty_PQexec(w.native, cases[i].sql);
		assert_int_equal(PQresultStatus(r),
				 cases[i].runs ? PGRES_COPY_OUT
					       : PGRES_FATAL_ERROR);
		if (!cases[i].runs)
			assert_string_equal(
				PQresultErrorField(r, PG_DIAG_SQLSTATE),
				"0A000");
		PQclear(r);
		PQclear(treaty_PQexec(w.native, cases[i].after));
		assert_int_equal(PQtransactionStatus(w.native), PQTRANS_IDLE);
		assert_int_equal(world_sum(&w), cases[i].sum);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_sum(&w), 30);
	}
	world_close(&w);
}

/* ---- MariaDB: each is on its own ---- */

static void expect_row(MYSQL *mysql, const char *want)
{
	MYSQL_RES *r = treaty_mysql_store_result(mysql);
	MYSQL_ROW row = r ? mysql_fetch_row(r) : NULL;

	if (want)
		assert_string_equal(row ? row[mysql_num_fields(r) - 1] : "",
				    want);
	else
		assert_null(row);
	mysql_free_result(r);
}

static void test_mariadb_gives_a_result_for_each(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;
	MYSQL *m;

	(void)state;
	world_open_on(&w, 1, NULL);
	m = w.native;
	m->client_flag |= CLIENT_MULTI_STATEMENTS;
	tx = at_desk_begin(&w.desk);
	assert_int_equal(
		treaty_mysql_query(
			m,
			"UPDATE t SET n = 11 WHERE id = 1; SELECT n FROM t"
			" WHERE id = 1; INSERT INTO t VALUES (2, 5, 'twice');"
			" DELETE FROM t"),
		0);
	assert_int_equal(mysql_affected_rows(m), 1);
	assert_true(treaty_mysql_more_results(m));
	assert_int_equal(treaty_mysql_next_result(m), 0);
	expect_row(m, "11");
	assert_int_equal(treaty_mysql_next_result(m), 1);
	assert_int_equal(mysql_errno(m), 1062);
	assert_int_equal(treaty_mysql_next_result(m), -1);
	assert_int_equal(world_sum(&w), 31);
	/* An error is not lost if nobody asks for it. */
	assert_int_equal(
		treaty_mysql_query(m, "SELECT 1; INSERT INTO t VALUES (2, 5, "
				      "'twice')"),
		0);
	expect_row(m, "1");
	assert_int_equal(treaty_mysql_query(m, "DELETE FROM t"), 1);
	assert_int_equal(mysql_errno(m), 1062);
	assert_int_equal(
		treaty_mysql_query(m, "UPDATE t SET n = 12 WHERE id = 1"), 0);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

static void test_mariadb_executes_what_was_prepared_before(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	world_open_on(&w, 1, NULL);
	assert_int_equal(treaty_mysql_query(w.native,
					    "PREPARE Pay FROM 'UPDATE t SET n ="
					    " n - ? WHERE id = ? LIMIT ?'"),
			 0);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "EXECUTE pay USING 4, 1, 1", OK);
	assert_int_equal(world_sum(&w), 26);
	world_exec(&w, "EXECUTE pay USING 4", E_INVALID);
	world_exec(&w, "DEALLOCATE PREPARE pay", OK);
	world_exec(&w, "EXECUTE pay USING 4, 1, 1", E_UNSUPPORTED);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	world_close(&w);
}

static void test_mariadb_warns_of_the_programs_statement(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;
	MYSQL *m;

	(void)state;
	world_open_on(&w, 1, NULL);
	m = w.native;
	tx = at_desk_begin(&w.desk);
	assert_int_equal(treaty_mysql_query(m, "INSERT IGNORE INTO t VALUES"
					       " (1, 5, 'twice')"),
			 0);
	assert_int_equal(mysql_warning_count(m), 1);
	assert_int_equal(treaty_mysql_query(m, "show warnings;"), 0);
	expect_row(m, "Duplicate entry '1' for key 'PRIMARY'");
	assert_int_equal(
		treaty_mysql_query(m, "UPDATE t SET n = 12 WHERE id = 1"), 0);
	assert_int_equal(treaty_mysql_query(m, "SHOW WARNINGS"), 0);
	expect_row(m, NULL);
	assert_int_equal(treaty_mysql_query(m, "INSERT INTO t VALUES"
					       " (1, 5, 'twice')"),
			 1);
	assert_int_equal(treaty_mysql_query(m, "SHOW WARNINGS"), 0);
	expect_row(m, "Duplicate entry '1' for key 'PRIMARY'");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

int main(void)
{
	static const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_several_statements_are_one_transaction),
		cmocka_unit_test(test_unread_results_are_discarded),
		cmocka_unit_test(
			test_a_string_with_copy_runs_whole_or_not_at_all),
		cmocka_unit_test(test_mariadb_gives_a_result_for_each),
		cmocka_unit_test(
			test_mariadb_executes_what_was_prepared_before),
		cmocka_unit_test(test_mariadb_warns_of_the_programs_statement),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
