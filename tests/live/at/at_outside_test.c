#include "tests/fakes/treatyd_proc.h"
#include "tests/live/support/native.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

#include "base/os/clock.h"

#include <treaty/at.h>
#include <treaty/barrier.h>
#include <treaty/tcc.h>

#include <pthread.h>
#include <setjmp.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>

#include <cmocka.h>

/*
 * libtreaty's wrapped calls without a global transaction, beside one that rolls back: in
 * treaty_outside(), and behind a barrier. The expected rows are those of one database in which the
 * holder has never run.
 */

enum kind { PG, MY, LITE, KINDS };

#define LONG_MS    60000
#define HOLDING_MS 300
#define SLOW_MS    1500 /* beyond a wait with row locks */
#define CREDIT     "UPDATE pen SET n = 1000 WHERE id = 1"
#define READ       "SELECT n FROM pen WHERE id = 1"

struct connection {
	void *native;
	struct treaty_at *at;
};

static struct treatyd daemon_;
static struct treaty *handle;
static enum kind kind;
static struct connection app, other;
static struct db *eye;

static int run(const struct connection *c, const char *sql)
{
	return treaty_at_exec(c->at, sql, NULL, 0, NULL);
}

static void must_run(const struct connection *c, const char *sql)
{
	if (run(c, sql) != TREATY_OK)
		fail_msg("%s: %s", sql, treaty_last_error());
}

/* The first value, or -1 after an error. */
static int64_t read_number(const struct connection *c, const char *sql)
{
	struct treaty_result *r;
	int64_t n;

	if (treaty_at_exec(c->at, sql, NULL, 0, &r) != TREATY_OK)
		return -1;
	n = treaty_result_int(r, 0, 0);
	treaty_result_free(r);
	return n;
}

static struct connection connect_and_wrap(void)
{
	const struct treaty_at_options o = { .lock_wait_ms = LONG_MS };
	struct connection c;
	sqlite3 *lite;
	int rc;

	if (kind == PG) {
		c.native = native_pg(servers.postgresql);
		rc = treaty_at_wrap_pg(handle, c.native, &o, &c.at);
	} else if (kind == MY) {
		c.native = native_my(servers.mariadb);
		rc = treaty_at_wrap_mysql(handle, c.native, &o, &c.at);
	} else {
		assert_int_equal(
			sqlite3_open(servers.sqlite + strlen("sqlite:"), &lite),
			SQLITE_OK);
		sqlite3_busy_timeout(lite, LONG_MS);
		c.native = lite;
		rc = treaty_at_wrap_sqlite(handle, lite, &o, &c.at);
	}
	assert_int_equal(rc, TREATY_OK);
	return c;
}

static void disconnect(const struct connection *c)
{
	treaty_at_unwrap(c->at);
	if (kind == PG)
		PQfinish(c->native);
	else if (kind == MY)
		mysql_close(c->native);
	else
		assert_int_equal(sqlite3_close(c->native), SQLITE_OK);
}

static void open_database(void)
{
	const char *dsns[] = { servers.postgresql, servers.mariadb,
			       servers.sqlite };

	app = connect_and_wrap();
	eye = sql_open(dsns[kind]);
	sql_do(eye, "CREATE TABLE pen (id int NOT NULL PRIMARY KEY, n int)");
	sql_do(eye, "INSERT INTO pen VALUES (1, 100), (2, 100)");
	other = connect_and_wrap();
	assert_int_equal(
		kind == PG   ? treaty_barrier_create_pg(app.native, NULL)
		: kind == MY ? treaty_barrier_create_mysql(app.native, NULL)
			     : treaty_barrier_create_sqlite(app.native, NULL),
		TREATY_OK);
}

static void close_database(void)
{
	disconnect(&app);
	disconnect(&other);
	sql_do(eye, "DROP TABLE pen");
	sql_do(eye, "DROP TABLE barrier");
	db_free(eye);
}

static struct treaty_tx *hold(const char *change)
{
	struct treaty_tx *tx;

	assert_int_equal(treaty_begin(handle, "holder", 10 * LONG_MS, &tx),
			 TREATY_OK);
	must_run(&other, change);
	treaty_unbind(handle);
	return tx;
}

static void roll_back(struct treaty_tx *tx)
{
	const uint64_t until_ms = clock_ms() + LONG_MS;
	int status = 0;

	(void)treaty_rollback(tx, "declined");
	while (treaty_status(handle, treaty_xid(tx), &status) == TREATY_OK &&
	       status != TREATY_STATUS_ROLLBACKED && clock_ms() < until_ms)
		clock_sleep_ms(5);
	(void)treaty_release(tx);
}

static void *roll_back_later(void *tx)
{
	clock_sleep_ms(HOLDING_MS);
	roll_back(tx);
	return NULL;
}

static pthread_t hold_for_a_while(const char *change)
{
	pthread_t thread;

	assert_int_equal(
		pthread_create(&thread, NULL, roll_back_later, hold(change)),
		0);
	return thread;
}

static void test_an_outside_write_ends_as_in_one_database(void **state)
{
	static const struct {
		const char *change, *write, *on_mysql;
		int64_t sum;
	} scenes[] = {
		{ "DELETE FROM pen WHERE id = 1",
		  "DELETE FROM pen WHERE id = 1", NULL, 100 },
		{ "DELETE FROM pen WHERE id = 1", "UPDATE pen SET n = 1", NULL,
		  2 },
		{ CREDIT, "UPDATE pen SET n = 1 WHERE id = 1 AND n = 100", NULL,
		  101 },
		{ CREDIT, "DELETE FROM pen WHERE n = 100", NULL, 0 },
		{ CREDIT, "INSERT INTO pen SELECT 3, n FROM pen WHERE id = 1",
		  NULL, 300 },
		{ "INSERT INTO pen VALUES (3, 50)",
		  "INSERT INTO pen VALUES (3, 1)", NULL, 201 },
		{ "INSERT INTO pen VALUES (3, 50)",
		  "INSERT INTO pen VALUES (3, 1) ON CONFLICT DO NOTHING",
		  "INSERT IGNORE INTO pen VALUES (3, 1)", 201 },
	};

	(void)state;
	for (kind = PG; kind < KINDS; kind++) {
		open_database();
		for (size_t i = 0; i < ARRAY_LEN(scenes); i++) {
			const pthread_t holder =
				hold_for_a_while(scenes[i].change);
			const char *write = kind == MY && scenes[i].on_mysql
						    ? scenes[i].on_mysql
						    : scenes[i].write;
			struct treaty_tx *outside;

			assert_int_equal(treaty_outside(handle, &outside),
					 TREATY_OK);
			/* Treaty repeats only the wait for a duplicate. */
			if (!strstr(write, "VALUES"))
				assert_int_equal(run(&app, write),
						 TREATY_E_CONFLICT);
			must_run(&app, write);
			assert_int_equal(treaty_release(outside), TREATY_OK);
			assert_int_equal(pthread_join(holder, NULL), 0);
			assert_int_equal(
				sql_number(
					eye,
					"SELECT COALESCE(SUM(n), 0) FROM pen"),
				scenes[i].sum);
			sql_do(eye, "DELETE FROM pen");
			sql_do(eye,
			       "INSERT INTO pen VALUES (1, 100), (2, 100)");
		}
		close_database();
	}
}

static void test_a_locking_read_waits_and_a_plain_one_does_not(void **state)
{
	(void)state;
	for (kind = PG; kind < KINDS; kind++) {
		struct treaty_tx *tx;

		open_database();
		tx = hold(CREDIT);
		assert_int_equal(read_number(&app, READ), 1000);
		roll_back(tx);
		for (int misses = 0; kind != LITE && misses <= 1; misses++) {
			const pthread_t holder = hold_for_a_while(CREDIT);

			assert_int_equal(
				read_number(&app,
					    misses ? READ
						    " AND n = 100 FOR UPDATE"
						   : READ " FOR UPDATE"),
				100);
			assert_int_equal(pthread_join(holder, NULL), 0);
		}
		close_database();
	}
}

static void test_a_write_inside_code_waits_and_a_read_does_not(void **state)
{
#define EMPTY "UPDATE pen SET n = 0 WHERE id = 1 AND n = 100"
	static const char *const setups[][4] = {
		[PG] = { "CREATE FUNCTION drain() RETURNS int LANGUAGE sql AS '" EMPTY
			 " RETURNING 1'",
			 "CREATE FUNCTION peek() RETURNS int LANGUAGE sql STABLE AS '" READ
			 "'",
			 "PREPARE w AS " EMPTY, "PREPARE r AS " READ },
		[MY] = { "CREATE FUNCTION drain() RETURNS int DETERMINISTIC BEGIN " EMPTY
			 "; RETURN 1; END",
			 "CREATE FUNCTION peek() RETURNS int READS SQL DATA RETURN (" READ
			 ")",
			 "PREPARE w FROM '" EMPTY "'",
			 "PREPARE r FROM '" READ "'" },
	};
	static const char *const writes[] = { "SELECT drain()", "EXECUTE w" };

	(void)state;
	for (kind = PG; kind < LITE; kind++) {
		struct treaty_tx *tx;

		open_database();
		assert_int_equal(treaty_outside(handle, &tx), TREATY_OK);
		for (size_t i = 0; i < ARRAY_LEN(setups[kind]); i++)
			must_run(&app, setups[kind][i]);
		assert_int_equal(treaty_release(tx), TREATY_OK);
		tx = hold(CREDIT);
		assert_int_equal(read_number(&app, "SELECT peek()"), 1000);
		assert_int_equal(read_number(&app, "EXECUTE r"), 1000);
		roll_back(tx);
		for (size_t i = 0; i < ARRAY_LEN(writes); i++) {
			const pthread_t holder = hold_for_a_while(CREDIT);

			assert_int_equal(treaty_outside(handle, &tx),
					 TREATY_OK);
			if (run(&app, writes[i]) == TREATY_E_CONFLICT)
				must_run(&app, writes[i]);
			assert_int_equal(treaty_release(tx), TREATY_OK);
			assert_int_equal(pthread_join(holder, NULL), 0);
			assert_int_equal(sql_number(eye, READ), 0);
			sql_do(eye, "UPDATE pen SET n = 100");
		}
		sql_do(eye, "DROP FUNCTION drain");
		sql_do(eye, "DROP FUNCTION peek");
		close_database();
	}
}

static void *commit_after_a_second_branch(void *tx)
{
	clock_sleep_ms(SLOW_MS);
	if (treaty_bind(tx) == TREATY_OK &&
	    run(&other, "UPDATE pen SET n = 2000 WHERE id = 1") == TREATY_OK)
		(void)treaty_commit(tx);
	(void)treaty_release(tx);
	return NULL;
}

static void test_a_first_lock_outwaits_a_slow_holder(void **state)
{
	static const char *const texts[] = {
		READ " FOR UPDATE", "UPDATE pen SET n = n + 1 WHERE id = 1"
	};

	(void)state;
	for (kind = PG; kind < LITE; kind++) {
		open_database();
		for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
			struct treaty_tx *outside;
			pthread_t holder;

			assert_int_equal(
				pthread_create(&holder, NULL,
					       commit_after_a_second_branch,
					       hold(CREDIT)),
				0);
			assert_int_equal(treaty_outside(handle, &outside),
					 TREATY_OK);
			must_run(&app, "BEGIN");
			assert_int_equal(read_number(&app, READ), 1000);
			must_run(&app, texts[i]);
			must_run(&app, "COMMIT");
			assert_int_equal(treaty_release(outside), TREATY_OK);
			assert_int_equal(pthread_join(holder, NULL), 0);
			assert_int_equal(sql_number(eye, READ), 2000 + i);
		}
		close_database();
	}
}

/* It must run before SQLite is opened, whose waits the detector cannot see. The first attempts may
 * precede the detector's first report. */
static void test_a_later_lock_outwaits_a_slow_holder(void **state)
{
	(void)state;
	for (kind = PG; kind < LITE; kind++) {
		int rc = TREATY_E_CONFLICT;

		open_database();
		for (int i = 0; i < 10 && rc != TREATY_OK; i++) {
			struct treaty_tx *outside;
			pthread_t holder;

			assert_int_equal(
				pthread_create(&holder, NULL,
					       commit_after_a_second_branch,
					       hold(CREDIT)),
				0);
			assert_int_equal(treaty_outside(handle, &outside),
					 TREATY_OK);
			must_run(&app, "BEGIN");
			must_run(&app, "UPDATE pen SET n = n + 1 WHERE id = 2");
			rc = run(&app, "UPDATE pen SET n = n + 1 WHERE id = 1");
			must_run(&app, rc == TREATY_OK ? "COMMIT" : "ROLLBACK");
			assert_int_equal(treaty_release(outside), TREATY_OK);
			assert_int_equal(pthread_join(holder, NULL), 0);
		}
		assert_int_equal(sql_number(eye, "SELECT sum(n) FROM pen"),
				 2001 + 101);
		close_database();
	}
}

/* ---- participants ---- */

static const char *participant_read;
static atomic_int n_calls;
static _Atomic int64_t seen;

static int run_natively(const char *sql)
{
	if (kind == PG)
		PQclear(PQexec(app.native, sql));
	else if (kind == MY)
		return mysql_query(app.native, sql);
	else
		return sqlite3_exec(app.native, sql, NULL, NULL, NULL);
	return 0;
}

/* It ignores the read's error, and ends its local transaction with a call that Treaty cannot see. */
static int work_carelessly(struct treaty_tcc *op)
{
	enum treaty_barrier_verdict verdict;
	int rc = run_natively("BEGIN");

	n_calls++;
	if (rc == 0)
		rc = kind == PG   ? treaty_tcc_barrier_pg(op, app.native, 1,
							  &verdict)
		     : kind == MY ? treaty_tcc_barrier_mysql(op, app.native, 1,
							     &verdict)
				  : treaty_tcc_barrier_sqlite(op, app.native, 1,
							      &verdict);
	if (rc == TREATY_OK && verdict == TREATY_BARRIER_RUN &&
	    (rc = run(&app, "UPDATE pen SET n = n + 1 WHERE id = 2")) ==
		    TREATY_OK)
		seen = read_number(&app, participant_read);
	(void)run_natively(rc == TREATY_OK ? "COMMIT" : "ROLLBACK");
	return rc;
}

static int on_try(void *ctx, struct treaty_tcc *op, void *arg)
{
	(void)ctx;
	(void)arg;
	return work_carelessly(op);
}

static enum treaty_tcc_outcome on_decision(void *ctx, struct treaty_tcc *op)
{
	(void)ctx;
	return work_carelessly(op) == TREATY_OK ? TREATY_TCC_DONE
						: TREATY_TCC_RETRY;
}

static struct treaty_tx *begin_buying(bool ordered)
{
	const struct treaty_begin_options o = { .size = sizeof o,
						.name = "buy",
						.timeout_ms = 10 * LONG_MS,
						.ordered = ordered };
	struct treaty_tx *tx;

	assert_int_equal(treaty_begin_with(handle, &o, &tx), TREATY_OK);
	return tx;
}

/* A try that follows a rollback by less than treatyd takes to answer gets a conflict, as for `retry`. */
static struct treaty_tx *buy(bool ordered, const char *change)
{
	const uint64_t until_ms = clock_ms() + LONG_MS;

	for (;;) {
		struct treaty_tx *tx = begin_buying(ordered);
		int rc;

		n_calls = 0;
		if (change)
			must_run(&other, change);
		rc = treaty_tcc_try(handle, "careless", NULL, NULL);
		if (rc == TREATY_OK)
			return tx;
		assert_int_equal(rc, TREATY_E_CONFLICT);
		assert_true(clock_ms() < until_ms);
		roll_back(tx);
		clock_sleep_ms(HOLDING_MS);
	}
}

static void test_a_try_and_a_cancel_read_a_row_of_their_own_transaction(
	void **state)
{
	(void)state;
	for (kind = PG; kind < KINDS; kind++) {
		open_database();
		for (int ordered = 0; ordered <= 1; ordered++) {
			struct treaty_tx *tx;

			participant_read =
				ordered ? "SELECT max(n) FROM pen" : READ;
			tx = buy(ordered, CREDIT);
			assert_int_equal(seen, 1000);
			seen = 0;
			roll_back(tx);
			assert_int_equal(sql_number(eye, READ), 100);
			assert_true(seen == 1000 || (!ordered && seen == 100));
			assert_true(n_calls == 2 || !ordered);
		}
		close_database();
	}
}

static void test_a_swallowed_conflict_repeats_the_call(void **state)
{
	(void)state;
	participant_read = READ;
	for (kind = PG; kind < KINDS; kind++) {
		struct treaty_tx *holder, *tx;
		uint64_t until_ms;

		open_database();
		holder = hold(CREDIT);
		tx = begin_buying(false);
		assert_int_equal(treaty_tcc_try(handle, "careless", NULL, NULL),
				 TREATY_E_CONFLICT);
		assert_int_equal(
			sql_number(eye, "SELECT n FROM pen WHERE id = 2"), 100);
		roll_back(tx);
		roll_back(holder);

		tx = buy(false, NULL);
		treaty_unbind(handle);
		holder = hold(CREDIT);
		n_calls = 0;
		assert_int_equal(treaty_bind(tx), TREATY_OK);
		assert_int_equal(treaty_commit(tx), TREATY_OK);
		for (until_ms = clock_ms() + LONG_MS;
		     n_calls < 2 && clock_ms() < until_ms;)
			clock_sleep_ms(5);
		roll_back(holder);
		for (int status = 0;
		     status != TREATY_STATUS_COMMITTED && clock_ms() < until_ms;
		     clock_sleep_ms(5))
			assert_int_equal(
				treaty_status(handle, treaty_xid(tx), &status),
				TREATY_OK);
		assert_int_equal(treaty_release(tx), TREATY_OK);
		assert_int_equal(seen, 100);
		assert_int_equal(
			sql_number(eye, "SELECT n FROM pen WHERE id = 2"), 102);
		close_database();
	}
}

static int start(void **state)
{
	const struct treaty_tcc_action action = { .size = sizeof action,
						  .on_try = on_try,
						  .on_confirm = on_decision,
						  .on_cancel = on_decision };
	struct treaty_options o;

	if (servers_up(state) != 0 || !treatyd_start(&daemon_, NULL))
		return -1;
	treaty_options_init(&o, sizeof o);
	o.address = daemon_.agents;
	o.application = "outside";
	if (treaty_open(&handle, &o) != TREATY_OK)
		return -1;
	return treaty_tcc_register(handle, "careless", &action, NULL);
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
		cmocka_unit_test(test_a_later_lock_outwaits_a_slow_holder),
		cmocka_unit_test(test_an_outside_write_ends_as_in_one_database),
		cmocka_unit_test(
			test_a_locking_read_waits_and_a_plain_one_does_not),
		cmocka_unit_test(
			test_a_write_inside_code_waits_and_a_read_does_not),
		cmocka_unit_test(test_a_first_lock_outwaits_a_slow_holder),
		cmocka_unit_test(
			test_a_try_and_a_cancel_read_a_row_of_their_own_transaction),
		cmocka_unit_test(test_a_swallowed_conflict_repeats_the_call),
	};

	return cmocka_run_group_tests(tests, start, stop);
}
