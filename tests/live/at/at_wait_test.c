#include "tests/fakes/treatyd_proc.h"
#include "tests/live/support/native.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

#include "base/os/clock.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>
#include <treaty/sqlite.h>

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * What a driver sees when another global transaction holds a row, with a real
 * treatyd and the native calls. The expected errors are the server's own: a
 * connection without Treaty provokes them.
 */

enum kind { PG, MY, LITE, KINDS };

struct error {
	char text[600]; /* the code and the message; "" if there was no error */
};

/* A wrapped connection, and a transaction that holds row 1 of its table. */
struct app {
	enum kind kind;
	void *conn;
	struct treaty_at *at;
	struct db *eye;
	struct treaty_tx *holder, *tx;
	atomic_bool done;
};

#define WANT_HELD_ROW "UPDATE pen SET n = 2 WHERE id = 1"
#define LOCK_HELD_ROW "SELECT * FROM pen WHERE id = 1 FOR UPDATE"
#define LONG_MS       60000

static struct treatyd daemon_;
static struct treaty *handle;

static struct error error_of_pg(PGresult *r)
{
	const char *state = PQresultErrorField(r, PG_DIAG_SQLSTATE);
	const char *hint = PQresultErrorField(r, PG_DIAG_MESSAGE_HINT);
	const char *constraint = PQresultErrorField(r, PG_DIAG_CONSTRAINT_NAME);
	struct error e = { "" };

	if (state)
		(void)snprintf(e.text, sizeof e.text, "%s %s%s%s", state,
			       PQresultErrorField(r, PG_DIAG_MESSAGE_PRIMARY),
			       hint ? hint : "", constraint ? constraint : "");
	PQclear(r);
	return e;
}

/* A connection that is not wrapped gets the native call. */
static struct error run_on(enum kind kind, void *conn, const char *sql)
{
	struct error e = { "" };

	if (kind == PG)
		return error_of_pg(treaty_PQexec(conn, sql));
	if (kind == LITE) {
		if (treaty_sqlite3_exec(conn, sql, NULL, NULL, NULL))
			(void)snprintf(e.text, sizeof e.text, "%d %s",
				       sqlite3_errcode(conn),
				       sqlite3_errmsg(conn));
	} else if (treaty_mysql_query(conn, sql) != 0) {
		(void)snprintf(e.text, sizeof e.text, "%s %u %s",
			       mysql_sqlstate(conn), mysql_errno(conn),
			       mysql_error(conn));
	} else {
		mysql_free_result(treaty_mysql_store_result(conn));
	}
	return e;
}

static void expect(struct app *a, const char *sql, const char *start)
{
	struct error e = run_on(a->kind, a->conn, sql);

	if (strncmp(e.text, start, strlen(start)) != 0 || !*e.text != !*start)
		fail_msg("%s\n  gave \"%s\", not \"%s\"", sql, e.text, start);
}

static void *connect_to(enum kind kind)
{
	sqlite3 *lite;

	if (kind == PG)
		return native_pg(servers.postgresql);
	if (kind == MY)
		return native_my(servers.mariadb);
	assert_int_equal(
		sqlite3_open(servers.sqlite + strlen("sqlite:"), &lite),
		SQLITE_OK);
	sqlite3_busy_timeout(lite, LONG_MS);
	return lite;
}

static void disconnect(enum kind kind, void *conn)
{
	if (kind == PG)
		treaty_PQfinish(conn);
	else if (kind == MY)
		treaty_mysql_close(conn);
	else
		assert_int_equal(treaty_sqlite3_close(conn), SQLITE_OK);
}

static void app_open(struct app *a, enum kind kind, uint32_t lock_wait_ms)
{
	const struct treaty_at_options o = { .lock_wait_ms = lock_wait_ms,
					     .retry_for_ms = LONG_MS };
	const char *dsns[] = { servers.postgresql, servers.mariadb,
			       servers.sqlite };

	*a = (struct app){ .kind = kind, .conn = connect_to(kind) };
	assert_int_equal(
		kind == PG ? treaty_at_wrap_pg(handle, a->conn, &o, &a->at)
		: kind == MY
			? treaty_at_wrap_mysql(handle, a->conn, &o, &a->at)
			: treaty_at_wrap_sqlite(handle, a->conn, &o, &a->at),
		TREATY_OK);
	a->eye = sql_open(dsns[kind]);
	expect(a, "CREATE TABLE pen (id int NOT NULL PRIMARY KEY, n int)", "");
	expect(a, "INSERT INTO pen VALUES (1, 0), (2, 0), (3, 0)", "");
	assert_int_equal(
		treaty_begin(handle, "holder", 10 * LONG_MS, &a->holder),
		TREATY_OK);
	expect(a, "UPDATE pen SET n = 1 WHERE id = 1", "");
	treaty_unbind(handle);
	assert_int_equal(treaty_begin(handle, "waiter", 10 * LONG_MS, &a->tx),
			 TREATY_OK);
}

/* Both transactions commit; `sum` is what the rows must then add up to. */
static void app_close(struct app *a, int64_t sum)
{
	treaty_bind(a->tx);
	assert_int_equal(treaty_commit(a->tx), TREATY_OK);
	treaty_release(a->tx);
	if (a->holder) {
		treaty_bind(a->holder);
		assert_int_equal(treaty_commit(a->holder), TREATY_OK);
		treaty_release(a->holder);
	}
	assert_int_equal(sql_number(a->eye, "SELECT SUM(n) FROM pen"), sum);
	expect(a, "DROP TABLE pen", "");
	db_free(a->eye);
	disconnect(a->kind, a->conn);
}

/* ---- after a conflict ---- */

static void conflict_in_transaction(struct app *a)
{
	expect(a, "BEGIN", "");
	expect(a, "UPDATE pen SET n = 10 WHERE id = 2", "");
	expect(a, LOCK_HELD_ROW, "40001");
	if (a->kind == PG)
		assert_int_equal(PQtransactionStatus(a->conn), PQTRANS_INERROR);
	else
		assert_true(((MYSQL *)a->conn)->server_status &
			    SERVER_STATUS_IN_TRANS);
}

static void test_the_second_half_cannot_commit_alone(void **state)
{
	struct app a;

	(void)state;
	for (enum kind kind = PG; kind <= MY; kind++) {
		app_open(&a, kind, 1);
		conflict_in_transaction(&a);
		expect(&a, "BEGIN", "25P02");
		expect(&a, "UPDATE pen SET n = 100 WHERE id = 3", "25P02");
		treaty_unbind(handle);
		expect(&a, "UPDATE pen SET n = 100 WHERE id = 3", "25P02");
		expect(&a, "COMMIT", "25P02");
		treaty_bind(a.tx);
		conflict_in_transaction(&a);
		assert_int_equal(treaty_at_begin(a.at), TREATY_E_STATE);
		assert_int_equal(treaty_at_commit(a.at), TREATY_E_STATE);
		expect(&a, "UPDATE pen SET n = 1000 WHERE id = 3", "");
		app_close(&a, 1001);
	}
}

static void test_rollback_ends_a_failed_transaction(void **state)
{
	struct app a;

	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++) {
		app_open(&a, kind, 1);
		expect(&a, "BEGIN", "");
		expect(&a, WANT_HELD_ROW, "");
		expect(&a, "COMMIT", kind == LITE ? "5 " : "40001");
		expect(&a, "ROLLBACK", "");
		if (kind != LITE) {
			conflict_in_transaction(&a);
			treaty_unbind(handle);
			expect(&a, "ROLLBACK", "");
			treaty_bind(a.tx);
			/* A pool may end it with a native call. */
			conflict_in_transaction(&a);
			if (kind == PG)
				PQclear(PQexec(a.conn, "ROLLBACK"));
			else
				assert_false(mysql_rollback(a.conn));
		}
		expect(&a, "UPDATE pen SET n = 1000 WHERE id = 3", "");
		app_close(&a, 1001);
	}
}

static void test_what_follows_a_rollback_is_protected(void **state)
{
	struct app a;

	(void)state;
	app_open(&a, PG, 1);
	conflict_in_transaction(&a);
	expect(&a, "ROLLBACK; " WANT_HELD_ROW, "40001");
	app_close(&a, 1);
}

static void test_rollback_works_outside_a_global_transaction(void **state)
{
	static const char *const steps[] = {
		"BEGIN",
		"SAVEPOINT s",
		"!",
		"ROLLBACK TO SAVEPOINT s",
		"UPDATE pen SET n = 10 WHERE id = 2",
		"COMMIT",
		"BEGIN",
		"!",
		"ROLLBACK",
		"SELECT 1",
	};
	struct app a;

	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++) {
		app_open(&a, kind, 1);
		treaty_unbind(handle);
		for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
			bool fails = *steps[i] == '!';

			if (treaty_at_exec(
				    a.at,
				    fails ? "INSERT INTO pen VALUES (3, 0)"
					  : steps[i],
				    NULL, 0, NULL) !=
			    (fails ? TREATY_E_INVALID : TREATY_OK))
				fail_msg("step %zu: %s", i,
					 treaty_last_error());
		}
		app_close(&a, 11);
	}
}

/* ---- ending a wait ---- */

/* What the statement gives without Treaty while the database locks the row. */
static struct error own_error(struct app *a, const char *setting,
			      const char *sql)
{
	void *locker = connect_to(a->kind), *waiter = connect_to(a->kind);
	struct error e;

	treaty_unbind(handle); /* or the unwrapped writes are refused */
	assert_string_equal(run_on(a->kind, locker, "BEGIN").text, "");
	assert_string_equal(run_on(a->kind, locker, WANT_HELD_ROW).text, "");
	assert_string_equal(run_on(a->kind, waiter, setting).text, "");
	e = run_on(a->kind, waiter, sql);
	assert_string_not_equal(e.text, "");
	disconnect(a->kind, waiter);
	assert_string_equal(run_on(a->kind, locker, "ROLLBACK").text, "");
	disconnect(a->kind, locker);
	treaty_bind(a->tx);
	return e;
}

static void check_timeout(enum kind kind, const char *setting, const char *sql,
			  const char *reset)
{
	struct error e;
	struct app a;

	app_open(&a, kind, LONG_MS);
	e = own_error(&a, setting, sql);
	expect(&a, setting, "");
	expect(&a, sql, e.text);
	expect(&a, reset, "");
	app_close(&a, 1);
}

static void test_the_sessions_timeouts_end_a_wait(void **state)
{
	struct db *my = sql_open(servers.mariadb);

	(void)state;
	check_timeout(PG, "SET lock_timeout = 150", WANT_HELD_ROW, "RESET ALL");
	check_timeout(PG, "SET statement_timeout = 400", LOCK_HELD_ROW,
		      "RESET ALL");
	check_timeout(MY, "SET innodb_lock_wait_timeout = 1", WANT_HELD_ROW,
		      "SELECT 1");
	if (db_is_mariadb(my))
		check_timeout(MY, "SET max_statement_time = 0.4", WANT_HELD_ROW,
			      "SET max_statement_time = 0");
	else
		check_timeout(MY, "SET max_execution_time = 400", LOCK_HELD_ROW,
			      "SET max_execution_time = 0");
	db_free(my);
}

static void test_the_busy_timeout_does_not_end_a_wait(void **state)
{
	uint64_t began_ms;
	struct app a;

	(void)state;
	app_open(&a, LITE, 200);
	expect(&a, "PRAGMA busy_timeout = 20", "");
	began_ms = clock_ms();
	expect(&a, WANT_HELD_ROW, "5 ");
	assert_true(clock_ms() - began_ms >= 150);
	expect(&a, "PRAGMA busy_timeout = 60000", "");
	app_close(&a, 1);
}

static bool is_waiting(struct app *a)
{
	if (a->kind == LITE)
		return true;
	return sql_number(
		       a->eye,
		       a->kind == PG
			       ? "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
			       : "SELECT count(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'") >
	       0;
}

/* A cancel is lost if it meets the session between two statements. */
static void *keep_cancelling(void *arg)
{
	struct app *a = arg;
	PGcancel *cancel = a->kind == PG ? PQgetCancel(a->conn) : NULL;
	char text[256] = "";

	if (a->kind == MY)
		(void)snprintf(text, sizeof text, "KILL QUERY %lu",
			       mysql_thread_id(a->conn));
	for (clock_sleep_ms(200); !a->done; clock_sleep_ms(50)) {
		if (a->kind == LITE && !a->done)
			sqlite3_interrupt(a->conn);
		else if (a->kind == PG && is_waiting(a))
			(void)PQcancel(cancel, text, sizeof text);
		else if (a->kind == MY && is_waiting(a))
			REQUIRE(db_command(a->eye, text) == OK);
	}
	PQfreeCancel(cancel);
	return NULL;
}

static void expect_cancelled(struct app *a, const char *sql)
{
	static const char *const errors[] = {
		"57014 canceling statement due to user request",
		"70100 1317 Query execution was interrupted",
		"9 interrupted",
	};
	pthread_t thread;
	struct error e;

	a->done = false;
	assert_int_equal(pthread_create(&thread, NULL, keep_cancelling, a), 0);
	e = run_on(a->kind, a->conn, sql);
	a->done = true;
	assert_int_equal(pthread_join(thread, NULL), 0);
	assert_string_equal(e.text, errors[a->kind]);
}

static void test_a_cancel_ends_a_wait(void **state)
{
	struct app a;

	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++) {
		app_open(&a, kind, LONG_MS);
		expect_cancelled(&a, WANT_HELD_ROW);
		if (kind == PG) { /* the statement alone has failed */
			expect(&a, "BEGIN; SAVEPOINT s", "");
			expect_cancelled(&a, LOCK_HELD_ROW);
			assert_int_equal(PQtransactionStatus(a.conn),
					 PQTRANS_INERROR);
			expect(&a, "ROLLBACK TO s; COMMIT", "");
		}
		expect(&a, "UPDATE pen SET n = 10 WHERE id = 2", "");
		app_close(&a, 11);
	}
}

static void *commit_holder(void *arg)
{
	struct app *a = arg;

	for (clock_sleep_ms(150); !is_waiting(a);)
		clock_sleep_ms(10);
	treaty_bind(a->holder);
	REQUIRE(treaty_commit(a->holder) == TREATY_OK);
	treaty_release(a->holder);
	a->holder = NULL;
	return NULL;
}

static void test_a_long_wait_ends_when_the_lock_is_free(void **state)
{
	pthread_t thread;
	struct app a;

	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++) {
		app_open(&a, kind, LONG_MS);
		assert_int_equal(
			pthread_create(&thread, NULL, commit_holder, &a), 0);
		expect(&a, WANT_HELD_ROW, "");
		assert_int_equal(pthread_join(thread, NULL), 0);
		app_close(&a, 2);
	}
}

/* ---- a repeated request ---- */

/* Inserts a request's key as docs/guides/at.md advises, and commits that locally.
 * Returns the rows inserted, or -1 after a lock conflict. */
static int insert_key(struct app *a, bool explicit)
{
	const char *sql =
		a->kind == MY
			? "INSERT IGNORE INTO pen VALUES (7, 10)"
			: "INSERT INTO pen VALUES (7, 10) ON CONFLICT DO NOTHING";
	struct treaty_result *r = NULL;
	int inserted = -1, rc = explicit ? treaty_at_begin(a->at) : TREATY_OK;

	if (rc == TREATY_OK)
		rc = treaty_at_exec(a->at, sql, NULL, 0, &r);
	if (explicit && a->kind == MY && rc != TREATY_OK) { /* by wait_keys */
		assert_int_equal(treaty_at_rollback(a->at), TREATY_OK);
	} else if (explicit) { /* only the COMMIT waits */
		assert_int_equal(rc, TREATY_OK);
		rc = treaty_at_commit(a->at);
	}
	if (rc == TREATY_OK)
		inserted = (int)treaty_result_affected(r);
	else if (rc != TREATY_E_CONFLICT && rc != TREATY_E_TIMEOUT)
		fail_msg("%s: %s", sql, treaty_last_error());
	treaty_result_free(r);
	return inserted;
}

static void *roll_back_holder(void *arg)
{
	struct app *a = arg;

	clock_sleep_ms(30);
	treaty_bind(a->holder);
	REQUIRE(treaty_rollback(a->holder, "declined") == TREATY_OK);
	treaty_release(a->holder);
	a->holder = NULL;
	return NULL;
}

static void switch_to(struct treaty_tx *tx)
{
	treaty_unbind(handle);
	assert_int_equal(treaty_bind(tx), TREATY_OK);
}

static void repeat_beside_holder(enum kind kind, bool explicit, bool commits)
{
	pthread_t thread;
	struct app a;
	int inserted = -1;

	app_open(&a, kind, 100);
	switch_to(a.holder);
	assert_int_equal(insert_key(&a, explicit), 1);
	switch_to(a.tx);
	assert_int_equal(insert_key(&a, explicit), -1);
	if (kind == LITE) /* a status page's substitute for a locking read */
		expect(&a, "UPDATE pen SET id = id WHERE id = 7", "5 ");
	if (commits) {
		switch_to(a.holder);
		assert_int_equal(treaty_commit(a.holder), TREATY_OK);
		treaty_release(a.holder);
		a.holder = NULL;
		switch_to(a.tx);
	} else {
		assert_int_equal(
			pthread_create(&thread, NULL, roll_back_holder, &a), 0);
	}
	for (int attempt = 0; inserted < 0 && attempt < 50; attempt++) {
		/* Backs off, because the undo needs the locks of an attempt. */
		clock_sleep_ms(10 * (uint64_t)attempt);
		inserted = insert_key(&a, explicit);
	}
	if (!commits)
		assert_int_equal(pthread_join(thread, NULL), 0);
	assert_int_equal(inserted, !commits);
	if (kind == LITE)
		expect(&a, "UPDATE pen SET id = id WHERE id = 7", "");
	app_close(&a, commits ? 11 : 10);
}

static void test_a_repeated_key_is_done_only_if_its_holder_commits(void **state)
{
	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++)
		for (int i = 0; i < 4; i++)
			repeat_beside_holder(kind, i & 1, i & 2);
}

/* ---- the server's errors, and what is kept of tables ---- */

static void check_same_error(struct app *a, void *plain, const char *sql)
{
	struct error e;

	treaty_unbind(handle);
	e = run_on(a->kind, plain, sql);
	treaty_bind(a->tx);
	expect(a, sql, e.text);
	assert_string_equal(run_on(a->kind, a->conn, sql).text, e.text);
	assert_int_not_equal(treaty_at_exec(a->at, sql, NULL, 0, NULL),
			     TREATY_OK);
	if (!strstr(e.text, treaty_at_error(a->at)->message))
		fail_msg("\"%s\" is not in \"%s\"",
			 treaty_at_error(a->at)->message, e.text);
}

static void test_the_servers_errors_are_unchanged(void **state)
{
	struct app a;

	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++) {
		void *plain = connect_to(kind);

		app_open(&a, kind, 1);
		check_same_error(&a, plain,
				 "UPDATE pen SET n = 1 WHERE nn = 1");
		check_same_error(&a, plain, "DELETE FROM pen WHERE nn = 1");
		check_same_error(&a, plain, "INSERT INTO pen VALUES (2, 0)");
		check_same_error(&a, plain, "UPDATE nothing_here SET n = 1");
		check_same_error(&a, plain,
				 "INSERT INTO pen (id, nn) VALUES (4, 1)");
		check_same_error(&a, plain,
				 "UPDATE pen SET nn = 1 WHERE id = 2");
		if (kind == PG)
			check_same_error(&a, plain, "EXECUTE nothing_here");
		if (kind == PG) { /* it fails at Treaty's own COMMIT */
			assert_int_equal(
				db_command(
					a.eye,
					"ALTER TABLE pen ADD FOREIGN KEY (n) REFERENCES pen INITIALLY DEFERRED NOT VALID"),
				OK);
			check_same_error(&a, plain,
					 "INSERT INTO pen VALUES (4, 99)");
		}
		app_close(&a, 1);
		disconnect(kind, plain);
	}
}

static size_t round_trips(struct app *a)
{
	char *log;
	size_t len, n = 0;
	FILE *f = open_memstream(&log, &len);

	assert_non_null(f);
	PQtrace(a->conn, f);
	expect(a, "UPDATE pen SET n = n WHERE id = 2", "");
	PQuntrace(a->conn);
	assert_int_equal(fclose(f), 0);
	/* An aged description is checked once a second, at a cost of one. */
	for (const char *p = log; (p = strstr(p + 1, "ReadyForQuery"));)
		n++;
	free(log);
	return n;
}

static void test_a_harmless_statement_keeps_what_is_known(void **state)
{
	static const char *const harmless[] = {
		"SET application_name = 'x'",
		"-- ping",
		"/* web */ SELECT 1",
		"SELECT set_config('app.tenant', '7', false)",
	};
	struct app a;
	size_t usual;

	(void)state;
	app_open(&a, PG, 1);
	usual = round_trips(&a) + 2;
	for (size_t i = 0; i < ARRAY_LEN(harmless); i++) {
		expect(&a, harmless[i], "");
		assert_in_range(round_trips(&a), 1, usual);
		treaty_unbind(handle);
		expect(&a, harmless[i], "");
		treaty_bind(a.tx);
		assert_in_range(round_trips(&a), 1, usual);
	}
	expect(&a, "/* web */ SET search_path = public", "");
	assert_true(round_trips(&a) > usual);
	app_close(&a, 1);
}

static void test_a_read_by_key_waits_if_asked_to(void **state)
{
	static const char held[] = "SELECT n FROM pen WHERE id = ?";
	const struct treaty_value one = treaty_int(1);
	struct treaty_result *r;
	struct app a;

	(void)state;
	app_open(&a, MY, 50);
	assert_int_equal(treaty_at_wait_keys(a.at, false), TREATY_OK);
	assert_int_equal(treaty_at_exec(a.at, held, &one, 1, NULL), TREATY_OK);
	assert_int_equal(treaty_at_wait_keys(a.at, true), TREATY_OK);
	assert_int_equal(treaty_at_exec(a.at, held, &one, 1, NULL),
			 TREATY_E_TIMEOUT);
	assert_string_equal(treaty_at_error(a.at)->holder,
			    treaty_xid(a.holder));
	expect(&a, "SELECT n FROM pen WHERE id = 1", "40001");
	expect(&a, "INSERT INTO pen VALUES (1, 0)", "40001");
	expect(&a, "BEGIN", "");
	expect(&a, "INSERT INTO pen VALUES (2.0, 0)", "23000 1062");
	expect(&a, "UPDATE pen SET n = 1 WHERE id = 1 AND n = 0", "40001");
	expect(&a, "ROLLBACK", "");
	assert_int_equal(
		treaty_mysql_query(a.conn,
				   "SELECT n FROM pen WHERE id IN (2.0, 3)"),
		0);
	{
		MYSQL_RES *rows = treaty_mysql_store_result(a.conn);

		assert_int_equal(mysql_num_rows(rows), 2);
		mysql_free_result(rows);
	}
	treaty_unbind(handle);
	treaty_bind(a.holder);
	assert_int_equal(treaty_at_exec(a.at, held, &one, 1, &r), TREATY_OK);
	assert_int_equal(treaty_result_int(r, 0, 0), 1);
	treaty_result_free(r);
	treaty_unbind(handle);
	app_close(&a, 1);

	app_open(&a, PG, 50);
	expect(&a, "SELECT n FROM pen WHERE id = 1", "40001");
	assert_int_equal(treaty_at_wait_keys(a.at, false), TREATY_OK);
	expect(&a, "SELECT n FROM pen WHERE id = 1", "");
	app_close(&a, 1);
}

/* ---- locks that last until the decision; proxy_locks.py has the rules ---- */

static void test_nowait_and_a_duplicate_meet_an_undecided_row(void **state)
{
	(void)state;
	for (enum kind kind = PG; kind <= MY; kind++) {
		static const char nowait[] = LOCK_HELD_ROW " NOWAIT";
		static const char duplicate[] =
			"INSERT INTO pen SELECT 3 + 4, 0";
		void *plain = connect_to(kind);
		struct error e;
		struct app a;

		app_open(&a, kind, 50);
		assert_int_equal(db_begin(a.eye), OK);
		assert_int_equal(
			sql_number(a.eye,
				   "SELECT n FROM pen WHERE id = 1 FOR UPDATE"),
			1);
		treaty_unbind(handle);
		e = run_on(kind, plain, nowait);
		assert_int_equal(db_rollback(a.eye), OK);
		e.text[kind == PG ? strlen("55P03") : strlen("HY000 1205")] =
			'\0';
		switch_to(a.holder);
		expect(&a, "INSERT INTO pen VALUES (7, 10)", "");
		switch_to(a.tx);
		expect(&a, nowait, e.text);
		expect(&a, duplicate, "40001");
		expect(&a, "BEGIN", "");
		expect(&a, duplicate, "40001");
		expect(&a, "ROLLBACK", "");
		expect(&a, "INSERT INTO pen SELECT 1 + 1, 0", "23");
		disconnect(kind, plain);
		app_close(&a, 11);
	}
}

static void test_a_locked_parent_keeps_new_children_out(void **state)
{
	static const char *const children[] = { "INSERT INTO nib VALUES (2, 2)",
						"UPDATE nib SET pen = 2" };

	(void)state;
	for (enum kind kind = PG; kind <= MY; kind++) {
		struct treaty_tx *outside;
		struct app a;

		app_open(&a, kind, 50);
		treaty_unbind(handle);
		expect(&a,
		       "CREATE TABLE nib (id int PRIMARY KEY, pen int, FOREIGN KEY (pen) REFERENCES pen (id))",
		       "");
		expect(&a, "INSERT INTO nib VALUES (1, NULL)", "");
		switch_to(a.holder);
		expect(&a, "SELECT n FROM pen WHERE id = 2 FOR UPDATE", "");
		switch_to(a.tx);
		for (size_t i = 0; i < ARRAY_LEN(children); i++)
			expect(&a, children[i], "40001");
		treaty_unbind(handle);
		assert_int_equal(treaty_outside(handle, &outside), TREATY_OK);
		for (size_t i = 0; i < ARRAY_LEN(children); i++)
			expect(&a, children[i], "40001");
		expect(&a, "UPDATE nib SET pen = 3", "");
		treaty_release(outside);
		assert_int_equal(sql_number(a.eye, "SELECT SUM(pen) FROM nib"),
				 3);
		expect(&a, "DROP TABLE nib", "");
		app_close(&a, 1);
	}
}

static int64_t try_named_lock(struct app *a)
{
	const struct treaty_value name = treaty_text("day");
	struct treaty_result *r;
	int64_t got;

	assert_int_equal(
		treaty_at_exec(a->at, "SELECT GET_LOCK(?, 0)", &name, 1, &r),
		TREATY_OK);
	got = treaty_result_int(r, 0, 0);
	treaty_result_free(r);
	expect(a, "SELECT RELEASE_LOCK('day')", "");
	return got;
}

static void test_a_named_lock_lasts_or_is_refused(void **state)
{
	struct app a;

	(void)state;
	app_open(&a, MY, 50);
	switch_to(a.holder);
	expect(&a, "SELECT GET_LOCK('day', 0), RELEASE_LOCK('day')", "");
	assert_int_equal(try_named_lock(&a), 1);
	switch_to(a.tx);
	assert_int_equal(try_named_lock(&a), 0);
	switch_to(a.holder);
	assert_int_equal(treaty_commit(a.holder), TREATY_OK);
	treaty_release(a.holder);
	a.holder = NULL;
	switch_to(a.tx);
	assert_int_equal(try_named_lock(&a), 1);
	app_close(&a, 1);

	app_open(&a, PG, 50);
	expect(&a, "SELECT pg_advisory_xact_lock(7)", "0A000");
	app_close(&a, 1);
}

/* ---- MySQL: two transactions ---- */

static void *wrap_my(void)
{
	void *conn = connect_to(MY);
	struct treaty_at *at;

	assert_int_equal(treaty_at_wrap_mysql(handle, conn, NULL, &at),
			 TREATY_OK);
	return conn;
}

static void test_no_read_shows_the_state_between_two_branches(void **state)
{
	struct app a;
	void *other = wrap_my();

	(void)state;
	app_open(&a, MY, 50);
	assert_int_equal(treaty_at_wait_keys(a.at, true), TREATY_OK);
	expect(&a, "BEGIN", "");
	expect(&a, "SELECT n FROM pen WHERE id = 3", "");
	treaty_unbind(handle);
	treaty_bind(a.holder);
	assert_string_equal(run_on(MY, other, WANT_HELD_ROW).text, "");
	assert_int_equal(treaty_commit(a.holder), TREATY_OK);
	treaty_release(a.holder);
	a.holder = NULL;
	treaty_bind(a.tx);
	expect(&a, "SELECT n FROM pen WHERE id = 1", "40001");
	expect(&a, "ROLLBACK", "");
	disconnect(MY, other);
	app_close(&a, 2);
}

/* Moves 1 from one row to another, on two connections, so the server sees no cycle. */
struct mover {
	void *from, *to;
	const char *debit, *credit;
	pthread_barrier_t *both_hold;
	unsigned attempts;
	struct error conflict;
	int rc;
};

static int attempt_move(struct treaty_tx *tx, void *ctx)
{
	struct mover *m = ctx;
	struct error e = run_on(MY, m->from, "BEGIN");

	(void)tx;
	if (!e.text[0])
		e = run_on(MY, m->from, m->debit);
	if (m->attempts++ == 0)
		(void)pthread_barrier_wait(m->both_hold);
	if (!e.text[0])
		e = run_on(MY, m->to, m->credit);
	if (e.text[0] && !m->conflict.text[0])
		m->conflict = e;
	if (!e.text[0])
		e = run_on(MY, m->from, "COMMIT");
	(void)run_on(MY, m->from, "ROLLBACK");
	return e.text[0] ? 1 : TREATY_OK;
}

static void *move(void *arg)
{
	const struct treaty_begin_options o = { .size = sizeof o,
						.name = "move" };
	struct mover *m = arg;

	m->rc = treaty_retry(handle, &o, 0, attempt_move, m);
	return NULL;
}

static void test_retry_repeats_the_victim_of_a_deadlock(void **state)
{
	pthread_barrier_t both_hold;
	struct mover movers[] = {
		{ wrap_my(), wrap_my(), "UPDATE pen SET n = n - 1 WHERE id = 2",
		  "UPDATE pen SET n = n + 10 WHERE id = 3",
		  .both_hold = &both_hold },
		{ wrap_my(), wrap_my(), "UPDATE pen SET n = n - 1 WHERE id = 3",
		  "UPDATE pen SET n = n + 100 WHERE id = 2",
		  .both_hold = &both_hold },
	};
	pthread_t threads[2];
	int n_victims = 0;
	struct app a;

	(void)state;
	app_open(&a, MY, 50);
	assert_int_equal(pthread_barrier_init(&both_hold, NULL, 2), 0);
	for (size_t i = 0; i < 2; i++)
		assert_int_equal(
			pthread_create(&threads[i], NULL, move, &movers[i]), 0);
	for (size_t i = 0; i < 2; i++)
		assert_int_equal(pthread_join(threads[i], NULL), 0);
	for (size_t i = 0; i < 2; i++) {
		assert_int_equal(movers[i].rc, TREATY_OK);
		n_victims +=
			strstr(movers[i].conflict.text, "40001 1213 ") != NULL;
		disconnect(MY, movers[i].from);
		disconnect(MY, movers[i].to);
	}
	assert_int_equal(n_victims, 1);
	(void)pthread_barrier_destroy(&both_hold);
	app_close(&a, 109);
}

static int start(void **state)
{
	struct treaty_options o;

	if (servers_up(state) != 0 || !treatyd_start(&daemon_, NULL))
		return -1;
	/* The cases also write between their transactions. */
	if (setenv("TREATY_OUTSIDE", "yes", 1) != 0)
		return -1;
	treaty_options_init(&o, sizeof o);
	o.address = daemon_.agents;
	o.application = "wait";
	return treaty_open(&handle, &o);
}

static int stop(void **state)
{
	treaty_close(handle);
	(void)treatyd_stop(&daemon_);
	treatyd_remove(&daemon_);
	return servers_down(state);
}

int main(void)
{
	static const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_second_half_cannot_commit_alone),
		cmocka_unit_test(test_rollback_ends_a_failed_transaction),
		cmocka_unit_test(test_what_follows_a_rollback_is_protected),
		cmocka_unit_test(
			test_rollback_works_outside_a_global_transaction),
		cmocka_unit_test(test_the_sessions_timeouts_end_a_wait),
		cmocka_unit_test(test_the_busy_timeout_does_not_end_a_wait),
		cmocka_unit_test(test_a_cancel_ends_a_wait),
		cmocka_unit_test(test_a_read_by_key_waits_if_asked_to),
		cmocka_unit_test(
			test_no_read_shows_the_state_between_two_branches),
		cmocka_unit_test(test_retry_repeats_the_victim_of_a_deadlock),
		cmocka_unit_test(test_a_long_wait_ends_when_the_lock_is_free),
		cmocka_unit_test(
			test_a_repeated_key_is_done_only_if_its_holder_commits),
		cmocka_unit_test(test_a_harmless_statement_keeps_what_is_known),
		cmocka_unit_test(test_the_servers_errors_are_unchanged),
		cmocka_unit_test(
			test_nowait_and_a_duplicate_meet_an_undecided_row),
		cmocka_unit_test(test_a_locked_parent_keeps_new_children_out),
		cmocka_unit_test(test_a_named_lock_lasts_or_is_refused),
	};

	return cmocka_run_group_tests(tests, start, stop);
}
