#include "tests/fakes/treatyd_proc.h"
#include "tests/live/support/native.h"
#include "tests/live/support/servers.h"

#include "base/hash.h"
#include "rm-agent/at/resource/resource_impl.h"
#include "rm-agent/at/wrap.h"
#include "tests/live/support/sql.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>
#include <treaty/sqlite.h>
#include <treaty/tcc.h>

#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

/* The whole way: an application, the agent, treatyd, three databases. */

static struct treatyd daemon_ = { 0 };

struct app {
	struct treaty *t;
	PGconn *pg;
	MYSQL *my;
	sqlite3 *lite;
	struct treaty_at *at[3];
};

static void must(int rc, const char *what)
{
	if (rc != TREATY_OK)
		fail_msg("%s: %s: %s", what, treaty_error_text(rc),
			 treaty_last_error());
}

static const char *lite_path(void)
{
	return servers.sqlite + strlen("sqlite:");
}

static struct treaty *open_handle(const char *application)
{
	struct treaty_options o;
	struct treaty *t;

	treaty_options_init(&o, sizeof o);
	o.address = daemon_.agents;
	o.application = application;
	o.rollback_wait_ms = 5000;
	o.commit_wait_ms = 2000;
	must(treaty_open(&t, &o), "treaty_open");
	return t;
}

static void app_connect(struct app *a, struct treaty *t)
{
	a->t = t;
	a->pg = native_pg(servers.postgresql);
	a->my = native_my(servers.mariadb);
	assert_int_equal(sqlite3_open(lite_path(), &a->lite), SQLITE_OK);
	sqlite3_busy_timeout(a->lite, 20000);
	must(treaty_at_wrap_pg(t, a->pg, NULL, &a->at[0]), "wrap_pg");
	must(treaty_at_wrap_mysql(t, a->my, NULL, &a->at[1]), "wrap_mysql");
	must(treaty_at_wrap_sqlite(t, a->lite, NULL, &a->at[2]), "wrap_sqlite");
}

static void app_leave(struct app *a)
{
	treaty_PQfinish(a->pg);
	treaty_mysql_close(a->my);
	assert_int_equal(treaty_sqlite3_close(a->lite), SQLITE_OK);
}

static void exec(struct treaty_at *at, const char *sql)
{
	must(treaty_at_exec(at, sql, NULL, 0, NULL), sql);
}

static int64_t number(struct treaty_at *at, const char *sql)
{
	struct treaty_result *r;
	int64_t n;

	must(treaty_at_exec(at, sql, NULL, 0, &r), sql);
	n = strtoll(treaty_result_text(r, 0, 0), NULL, 10);
	treaty_result_free(r);
	return n;
}

static void fill(struct app *a)
{
	struct treaty_tx *outside;

	must(treaty_outside(a->t, &outside), "outside");
	for (int i = 0; i < 3; i++) {
		exec(a->at[i], "DROP TABLE IF EXISTS acc");
		exec(a->at[i], "CREATE TABLE acc (id int NOT NULL PRIMARY KEY, "
			       "n int NOT NULL)");
		exec(a->at[i], "INSERT INTO acc VALUES (1, 100), (2, 100)");
	}
	must(treaty_release(outside), "release");
}

static int64_t total(struct app *a)
{
	int64_t n = 0;

	for (int i = 0; i < 3; i++)
		n += number(a->at[i], "SELECT SUM(n) FROM acc");
	return n;
}

/* Phase two may still run; undo rows of commits go a little later. */
static int64_t left_over(struct app *a)
{
	int64_t n = 0;

	for (int try = 0; try < PATIENCE_MS / 50; try++) {
		n = 0;
		for (int i = 0; i < 3; i++)
			n += number(a->at[i], "SELECT COUNT(*) FROM undo_log "
					      "WHERE log_status = 0");
		if (n == 0)
			return 0;
		usleep(50000);
	}
	return n;
}

static void test_three_databases_commit_and_roll_back_as_one(void **state)
{
	struct treaty *t = open_handle("at-test");
	struct treaty_tx *tx;
	struct app a;

	(void)state;
	app_connect(&a, t);
	fill(&a);
	must(treaty_begin(t, "one", 30000, &tx), "begin");
	exec(a.at[0], "UPDATE acc SET n = n - 30 WHERE id = 1");
	exec(a.at[1], "UPDATE acc SET n = n + 20 WHERE id = 2");
	exec(a.at[2], "INSERT INTO acc VALUES (3, 10)");
	must(treaty_rollback(tx, "because"), "rollback");
	must(treaty_release(tx), "release");
	assert_int_equal(total(&a), 600);
	assert_int_equal(left_over(&a), 0);
	assert_int_equal(number(a.at[0], "SELECT n FROM acc WHERE id = 1"),
			 100);
	must(treaty_begin(t, "two", 30000, &tx), "begin");
	exec(a.at[0], "UPDATE acc SET n = n - 30 WHERE id = 1");
	exec(a.at[1], "UPDATE acc SET n = n + 20 WHERE id = 2");
	exec(a.at[2], "INSERT INTO acc VALUES (3, 10)");
	must(treaty_commit(tx), "commit");
	must(treaty_release(tx), "release");
	assert_int_equal(total(&a), 600);
	assert_int_equal(number(a.at[0], "SELECT n FROM acc WHERE id = 1"), 70);
	assert_int_equal(left_over(&a), 0);
	app_leave(&a);
	must(treaty_close(t), "close");
}

static void test_an_open_local_transaction_prevents_the_commit(void **state)
{
	struct treaty *t = open_handle("at-test");
	struct treaty_tx *tx;
	struct app a;

	(void)state;
	app_connect(&a, t);
	fill(&a);
	for (int i = 0; i < 3; i++) {
		must(treaty_begin(t, "half", 30000, &tx), "begin");
		exec(a.at[(i + 1) % 3],
		     "UPDATE acc SET n = n - 30 WHERE id = 1");
		exec(a.at[i], "BEGIN");
		exec(a.at[i], "UPDATE acc SET n = n + 30 WHERE id = 2");
		assert_int_equal(treaty_commit(tx), TREATY_E_ROLLED_BACK);
		assert_non_null(
			strstr(treaty_last_error(), "had not finished"));
		must(treaty_release(tx), "release");
		exec(a.at[i], "ROLLBACK");
		assert_int_equal(left_over(&a), 0);
		assert_int_equal(total(&a), 600);
	}
	app_leave(&a);
	must(treaty_close(t), "close");
}

static int refuse_try(void *ctx, struct treaty_tcc *op, void *arg)
{
	(void)ctx;
	(void)op;
	(void)arg;
	return TREATY_E_AGAIN;
}

static enum treaty_tcc_outcome accept_phase_two(void *ctx,
						struct treaty_tcc *op)
{
	(void)ctx;
	(void)op;
	return TREATY_TCC_DONE;
}

static void test_a_callees_refused_try_prevents_the_commit(void **state)
{
	const struct treaty_tcc_action action = { .size = sizeof action,
						  .on_try = refuse_try,
						  .on_confirm =
							  accept_phase_two,
						  .on_cancel =
							  accept_phase_two };
	struct treaty *caller = open_handle("caller"),
		      *callee = open_handle("callee");
	struct treaty_tx *tx, *joined;

	(void)state;
	must(treaty_tcc_register(callee, "pay", &action, NULL), "register");
	must(treaty_begin(caller, "half", 30000, &tx), "begin");
	must(treaty_join(callee, treaty_xid(tx), &joined), "join");
	assert_int_equal(treaty_tcc_try(callee, "pay", NULL, NULL),
			 TREATY_E_AGAIN);
	assert_int_equal(treaty_commit(tx), TREATY_E_ROLLED_BACK);
	assert_non_null(strstr(treaty_last_error(), "the try of pay"));
	must(treaty_release(joined), "release");
	must(treaty_release(tx), "release");
	must(treaty_close(callee), "close");
	must(treaty_close(caller), "close");
}

/* ---- reads beside an undecided transaction, on PostgreSQL and SQLite ---- */

enum { ON_PG = 0, ON_LITE = 2 };

struct holder {
	struct treaty_at *at;
	struct treaty_tx *tx;
	const char *last; /* runs before a commit; NULL: it rolls back */
	int rc;
	pthread_t thread;
};

static void *decide_soon(void *arg)
{
	struct holder *h = arg;

	usleep(30000);
	h->rc = treaty_bind(h->tx);
	if (h->rc == TREATY_OK && h->last)
		h->rc = treaty_at_exec(h->at, h->last, NULL, 0, NULL);
	if (h->rc == TREATY_OK)
		h->rc = h->last ? treaty_commit(h->tx)
				: treaty_rollback(h->tx, "declined");
	(void)treaty_release(h->tx);
	return NULL;
}

static void hold_rows(struct treaty *t, struct holder *h)
{
	must(treaty_begin(t, "holder", 30000, &h->tx), "begin");
	exec(h->at, "BEGIN");
	exec(h->at, "UPDATE loan SET n = n - 30, owner = 'eve' WHERE id = 1");
	if (!h->last) {
		exec(h->at, "DELETE FROM loan WHERE id = 3");
		exec(h->at, "INSERT INTO loan VALUES (4, 'ann', 'd', 7)");
	}
	exec(h->at, "COMMIT");
	(void)treaty_unbind(t);
}

/* A read's only value or a write's count, in a block that is then rolled back. -1: a conflict. */
static int64_t answer_in_block(struct treaty *t, struct treaty_at *at,
			       const char *begin, const char *sql)
{
	const struct treaty_value params[] = { treaty_int(1), treaty_int(2) };
	struct treaty_result *r = NULL;
	struct treaty_tx *tx;
	int64_t n = -1;
	int rc;

	must(treaty_begin(t, "reader", 30000, &tx), "begin");
	if (begin)
		exec(at, begin);
	rc = treaty_at_exec(at, sql, params, strchr(sql, '$') ? 2 : 0, &r);
	if (rc == TREATY_OK)
		n = treaty_result_rows(r) ? treaty_result_int(r, 0, 0)
					  : (int64_t)treaty_result_affected(r);
	else if (rc != TREATY_E_CONFLICT && rc != TREATY_E_TIMEOUT)
		must(rc, sql);
	treaty_result_free(r);
	if (begin)
		exec(at, "ROLLBACK");
	must(treaty_rollback(tx, "done"), "rollback");
	must(treaty_release(tx), "release");
	return n;
}

static void check_reads(struct app *a, struct app *b, int db)
{
	/* The answers are those of the rows as they are created. */
	static const struct {
		const char *sql;
		int64_t answer;
		bool waits, only_pg;
	} reads[] = {
		{ "SELECT n FROM loan WHERE id = 1", 100, true, false },
		{ "SELECT n FROM loan WHERE id = 2", 200, false, false },
		{ "SELECT n FROM loan WHERE $1 > 0 AND id = $2", 200, false,
		  false },
		{ "SELECT n FROM loan WHERE id IN ($1, $2) ORDER BY id", 100,
		  true, false },
		{ "SELECT n FROM loan WHERE code = 'b'", 200, false, false },
		{ "SELECT n FROM loan WHERE code = 'c'", 300, true, false },
		{ "SELECT sum(n) FROM loan", 600, true, false },
		{ "SELECT sum(n) FROM loan WHERE owner = 'ann'", 100, true,
		  false },
		{ "SELECT sum(n) FROM loan WHERE owner = 'bob'", 200, false,
		  false },
		{ "SELECT count(*) FROM loan WHERE id = 2 OR n > 250", 2, true,
		  false },
		{ "SELECT count(*) FROM acc", 2, false, false },
		{ "SELECT sum(l.n) FROM acc a JOIN loan l ON l.id = a.id", 300,
		  true, false },
		{ "SELECT sum(l.n) FROM acc a FULL JOIN loan l ON l.id = 2 AND a.id = l.id",
		  600, true, false },
		{ "SELECT (SELECT max(id) FROM loan) FROM acc WHERE id = 2", 3,
		  true, false },
		{ "SELECT total FROM debt", 600, true, false },
		{ "UPDATE loan SET n = 0 WHERE id = 3", 1, true, false },
		{ "UPDATE acc SET n = 0 WHERE id = 1 AND n = (SELECT n FROM loan WHERE id = 1)",
		  1, true, false },
		{ "DELETE FROM loan WHERE n > 250", 1, true, false },
		{ "INSERT INTO acc SELECT id + 10, n FROM loan WHERE n >= 100",
		  3, true, false },
		{ "INSERT INTO loan VALUES (5, 'joe', 'd', 0)", 1, true,
		  false },
		{ "INSERT INTO loan SELECT 2 + 2, 'joe', 'x', 0", 1, true,
		  false },
		{ "UPDATE loan SET code = 'd' WHERE id = 2", 1, true, false },
		{ "SELECT 60 / (n - 70) FROM loan WHERE id = 1", 2, true,
		  true },
		{ "SELECT debt_now()", 600, true, true },
		{ "SELECT sum(n) FROM loan WHERE id = ANY ('{2,3}')", 500, true,
		  true },
		{ "SELECT sum(n) FROM loan WHERE id = ANY ('{2,5}'::int[])",
		  200, false, true },
		{ "SELECT sum(n) FROM loan WHERE id = ANY (ARRAY[2::bigint, 5])",
		  200, false, true },
		{ "SELECT n FROM loan l (n, x, y, id) WHERE id = 100", 1, true,
		  true },
		{ "SELECT count(*) FROM (SELECT FROM loan WHERE n > 250 FOR UPDATE) x",
		  1, true, true },
		{ "WITH d AS (DELETE FROM loan WHERE id = 3 RETURNING n) SELECT sum(n) FROM d",
		  300, true, true },
	};
	const char *const begins[] = {
		NULL, "BEGIN",
		db == ON_PG ? "BEGIN ISOLATION LEVEL REPEATABLE READ"
			    : "BEGIN IMMEDIATE"
	};
	struct holder h = { .at = a->at[db] };

	for (size_t i = 0; i < ARRAY_LEN(reads) * ARRAY_LEN(begins); i++) {
		const char *begin = begins[i % ARRAY_LEN(begins)];
		const size_t k = i / ARRAY_LEN(begins);
		int64_t n;

		if (reads[k].only_pg && db != ON_PG)
			continue;
		hold_rows(a->t, &h);
		if (reads[k].waits)
			must(pthread_create(&h.thread, NULL, decide_soon, &h),
			     "thread");
		n = answer_in_block(b->t, b->at[db], begin, reads[k].sql);
		if (reads[k].waits)
			must(pthread_join(h.thread, NULL), "join");
		else
			(void)decide_soon(&h);
		must(h.rc, "the holder's rollback");
		if (n != reads[k].answer &&
		    (n != -1 || !begin || !reads[k].waits))
			fail_msg("%s in %s: %lld", reads[k].sql,
				 begin ? begin : "autocommit", (long long)n);
	}
	h.last = "UPDATE loan SET n = n + 30 WHERE id = 2";
	for (size_t i = 0; i < ARRAY_LEN(begins); i++) {
		int64_t n;

		hold_rows(a->t, &h);
		must(pthread_create(&h.thread, NULL, decide_soon, &h),
		     "thread");
		n = answer_in_block(b->t, b->at[db], begins[i],
				    "SELECT sum(n) FROM loan");
		must(pthread_join(h.thread, NULL), "join");
		must(h.rc, "the holder's commit");
		if (n != 600 && (n != -1 || !begins[i]))
			fail_msg("a sum between two branches: %lld",
				 (long long)n);
	}
}

/* libpq's connection is busy with the rows while the statement waits. */
static void check_copy(struct app *a, struct app *b)
{
	struct holder h = { .at = a->at[ON_PG] };
	struct treaty_tx *tx;
	PGresult *r;
	char *row;

	hold_rows(a->t, &h);
	must(pthread_create(&h.thread, NULL, decide_soon, &h), "thread");
	must(treaty_begin(b->t, "reader", 30000, &tx), "begin");
	r = treaty_PQexec(b->pg, "COPY (SELECT sum(n) FROM loan) TO STDOUT");
	assert_int_equal(PQresultStatus(r), PGRES_COPY_OUT);
	PQclear(r);
	assert_true(PQgetCopyData(b->pg, &row, 0) > 0);
	assert_string_equal(row, "600\n");
	PQfreemem(row);
	assert_int_equal(PQgetCopyData(b->pg, &row, 0), -1);
	while ((r = PQgetResult(b->pg)))
		PQclear(r);
	must(treaty_commit(tx), "commit");
	must(treaty_release(tx), "release");
	must(pthread_join(h.thread, NULL), "join");
}

static void test_no_read_acts_on_a_change_that_is_undone(void **state)
{
	struct treaty *t = open_handle("at-test");
	struct treaty_tx *outside;
	struct app a, b;

	(void)state;
	app_connect(&a, t);
	app_connect(&b, t);
	fill(&a);
	must(treaty_outside(t, &outside), "outside");
	for (int db = ON_PG; db <= ON_LITE; db += ON_LITE) {
		exec(a.at[db],
		     "CREATE TABLE loan (id int NOT NULL PRIMARY KEY, owner varchar(9), code text UNIQUE, n int)");
		exec(a.at[db],
		     "INSERT INTO loan VALUES (1, 'ann', 'a', 100), (2, 'bob', 'b', 200), (3, 'cat', 'c', 300)");
		exec(a.at[db],
		     "CREATE VIEW debt AS SELECT sum(n) AS total FROM loan");
	}
	exec(a.at[ON_PG],
	     "CREATE FUNCTION debt_now() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT sum(n) FROM loan'");
	must(treaty_release(outside), "release");
	check_reads(&a, &b, ON_PG);
	check_copy(&a, &b);
	check_reads(&a, &b, ON_LITE);
	app_leave(&a);
	app_leave(&b);
	must(treaty_close(t), "close");
}

/* ---- an agent that dies ---- */

static void child(int from_parent, int to_parent)
{
	char xid[TREATY_XID_MAX + 1] = "";
	struct treaty_tx *tx;
	struct app a;

	if (read(from_parent, xid, sizeof xid - 1) <= 0)
		_exit(1);
	app_connect(&a, open_handle("at-victim"));
	must(treaty_join(a.t, xid, &tx), "join");
	for (int i = 0; i < 3; i++)
		exec(a.at[i], "UPDATE acc SET n = n * 2");
	if (write(to_parent, "x", 1) != 1)
		_exit(1);
	pause();
	_exit(0);
}

static void prepare_tables(void)
{
	struct treaty *t = open_handle("at-test");
	struct app a;

	app_connect(&a, t);
	fill(&a);
	app_leave(&a);
	must(treaty_close(t), "close");
}

static void test_a_killed_agent_is_undone_by_its_successor(void **state)
{
	int down[2], up[2], status;
	struct treaty_tx *tx;
	struct treaty *t;
	struct app a;
	pid_t pid;
	char c;

	(void)state;
	assert_int_equal(pipe(down) | pipe(up), 0);
	pid = fork();
	if (pid == 0)
		child(down[0], up[1]);
	prepare_tables();
	t = open_handle("at-tm");
	must(treaty_begin(t, "kill", 30000, &tx), "begin");
	assert_true(write(down[1], treaty_xid(tx), strlen(treaty_xid(tx))) > 0);
	assert_int_equal(read(up[0], &c, 1), 1);
	assert_int_equal(kill(pid, SIGKILL), 0);
	assert_int_equal(waitpid(pid, &status, 0), pid);
	/* A coordinator that dies, too, forgets nothing. */
	treatyd_kill(&daemon_);
	assert_true(treatyd_start(&daemon_, NULL));
	must(treaty_rollback(tx, "the agent is dead"), "rollback");
	must(treaty_release(tx), "release");
	/* The successor: another process of that application. */
	must(treaty_at_serve(t, servers.postgresql, NULL), "serve");
	must(treaty_at_serve(t, servers.mariadb, NULL), "serve");
	must(treaty_at_serve(t, servers.sqlite, NULL), "serve");
	app_connect(&a, t);
	for (int i = 0; i < PATIENCE_MS / 50 && total(&a) != 600; i++)
		usleep(50000);
	assert_int_equal(total(&a), 600);
	assert_int_equal(left_over(&a), 0);
	app_leave(&a);
	must(treaty_close(t), "close");
}

/* ---- an agent that dies between the decision and the deletion ---- */

static const char *const dsns[] = { servers.postgresql, servers.mariadb,
				    servers.sqlite };

/* One transaction is committed, another never decided. */
static void commit_and_hang(int from_parent, int to_parent)
{
	char xid[TREATY_XID_MAX + 1] = "";
	struct treaty_tx *open, *done;
	struct app a;

	if (read(from_parent, xid, sizeof xid - 1) <= 0)
		_exit(1);
	app_connect(&a, open_handle("at-victim"));
	must(treaty_join(a.t, xid, &open), "join");
	for (int i = 0; i < 3; i++)
		exec(a.at[i], "UPDATE acc SET n = n * 2 WHERE id = 2");
	(void)treaty_unbind(a.t);
	must(treaty_begin(a.t, "done", 300000, &done), "begin");
	for (int i = 0; i < 3; i++) {
		exec(a.at[i], "UPDATE acc SET n = n + 1 WHERE id = 1");
		/* Nobody deletes what the coordinator has heard of. */
		pthread_mutex_lock(&a.at[i]->resource->flushing);
	}
	must(treaty_commit(done), "commit");
	if (write(to_parent, "x", 1) != 1)
		_exit(1);
	pause();
	_exit(0);
}

/* Asked past Treaty: an application that wraps starts the keeper. */
#define UNDO_ROWS "SELECT COUNT(*) FROM undo_log WHERE log_status = 0"

static void make_old(void)
{
	static const char *const sql[] = {
		"UPDATE undo_log SET log_created = log_created - "
		"interval '1 hour'",
		"UPDATE undo_log SET log_created = log_created - "
		"INTERVAL 1 HOUR",
		"UPDATE undo_log SET log_created = "
		"strftime('%Y-%m-%d %H:%M:%f', log_created, '-1 hour')",
	};

	for (int i = 0; i < 3; i++)
		(void)sql_ask(dsns[i], sql[i]);
}

static void purged_by_successor(struct treaty_tx *open)
{
	struct treaty *t = open_handle("at-victim");
	struct app a;

	for (int i = 0; i < 3; i++) {
		must(treaty_at_serve(t, dsns[i], NULL), "serve");
		for (int try = 0;
		     try < PATIENCE_MS / 50 && sql_ask(dsns[i], UNDO_ROWS) > 1;
		     try++)
			usleep(50000);
		assert_int_equal(sql_ask(dsns[i], UNDO_ROWS), 1);
	}
	/* What is left is what the open one needs. */
	must(treaty_rollback(open, "the agent is dead"), "rollback");
	must(treaty_release(open), "release");
	app_connect(&a, t);
	assert_int_equal(left_over(&a), 0);
	assert_int_equal(total(&a), 603);
	app_leave(&a);
	must(treaty_close(t), "close");
}

static void test_undo_rows_of_a_killed_agent_are_purged(void **state)
{
	int down[2], up[2], status;
	struct treaty_tx *open;
	struct treaty *tm;
	pid_t pid;
	char c;

	(void)state;
	assert_int_equal(pipe(down) | pipe(up), 0);
	pid = fork();
	if (pid == 0)
		commit_and_hang(down[0], up[1]);
	prepare_tables();
	for (int i = 0; i < 3; i++)
		(void)sql_ask(dsns[i], "DELETE FROM undo_log");
	tm = open_handle("at-tm");
	must(treaty_begin(tm, "open", 300000, &open), "begin");
	assert_true(write(down[1], treaty_xid(open), strlen(treaty_xid(open))) >
		    0);
	assert_int_equal(read(up[0], &c, 1), 1);
	assert_int_equal(kill(pid, SIGKILL), 0);
	assert_int_equal(waitpid(pid, &status, 0), pid);
	for (int i = 0; i < 3; i++)
		assert_int_equal(sql_ask(dsns[i], UNDO_ROWS), 2);
	make_old();
	treatyd_kill(&daemon_);
	assert_true(treatyd_start(&daemon_, NULL));
	purged_by_successor(open);
	must(treaty_close(tm), "close");
}

/* ---- many at once ---- */

struct mover {
	struct treaty *t;
	pthread_t thread;
	uint64_t seed;
	int committed, rolled_back, refused;
};

static const char *const move_sql[2] = {
	"UPDATE acc SET n = n - 1 WHERE id = 1",
	"UPDATE acc SET n = n - 1 WHERE id = 2",
};
static const char *const back_sql[2] = {
	"UPDATE acc SET n = n + 1 WHERE id = 1",
	"UPDATE acc SET n = n + 1 WHERE id = 2",
};

static void move_once(struct mover *m, struct app *a)
{
	size_t from = random_next(&m->seed) % 3, to = random_next(&m->seed) % 3;
	size_t row = random_next(&m->seed) % 2;
	const struct treaty_begin_options o = {
		.size = sizeof o,
		.name = "move",
		.timeout_ms = 30000,
		.deferred = random_next(&m->seed) % 2
	};
	struct treaty_tx *tx;
	int rc;

	must(treaty_at_one_trip(a->at[0], random_next(&m->seed) % 2),
	     "one_trip");
	must(treaty_begin_with(m->t, &o, &tx), "begin");
	rc = treaty_at_exec(a->at[from], move_sql[row], NULL, 0, NULL);
	if (rc == TREATY_OK)
		rc = treaty_at_exec(a->at[to], back_sql[1 - row], NULL, 0,
				    NULL);
	if (rc != TREATY_OK)
		m->refused++;
	if (rc == TREATY_OK && random_next(&m->seed) % 3) {
		must(treaty_commit(tx), "commit");
		m->committed++;
	} else {
		must(treaty_rollback(tx, NULL), "rollback");
		m->rolled_back++;
	}
	must(treaty_release(tx), "release");
}

static void *move(void *arg)
{
	struct mover *m = arg;
	struct app a;

	app_connect(&a, m->t);
	for (int i = 0; i < 25; i++)
		move_once(m, &a);
	app_leave(&a);
	return NULL;
}

static void test_money_is_conserved_when_many_move_it(void **state)
{
	struct treaty *t = open_handle("at-movers");
	struct mover movers[4];
	struct app a;

	(void)state;
	app_connect(&a, t);
	fill(&a);
	for (size_t i = 0; i < ARRAY_LEN(movers); i++) {
		movers[i] = (struct mover){ .t = t, .seed = 100 + i };
		pthread_create(&movers[i].thread, NULL, move, &movers[i]);
	}
	for (size_t i = 0; i < ARRAY_LEN(movers); i++) {
		pthread_join(movers[i].thread, NULL);
		print_message("mover %zu: %d committed, %d rolled back, "
			      "%d of them refused\n",
			      i, movers[i].committed, movers[i].rolled_back,
			      movers[i].refused);
		assert_true(movers[i].committed > 0);
	}
	assert_int_equal(left_over(&a), 0);
	assert_int_equal(total(&a), 600);
	app_leave(&a);
	must(treaty_close(t), "close");
}

/* Pools of connections are often closed last. */
static void test_a_connection_outlives_the_handle(void **state)
{
	struct treaty_at_stats stats;
	struct treaty_tx *tx;
	struct app a;

	(void)state;
	app_connect(&a, open_handle("last"));
	fill(&a);
	must(treaty_begin(a.t, "move", 60000, &tx), "begin");
	for (int i = 0; i < 3; i++) {
		must(treaty_at_begin(a.at[i]), "at_begin");
		exec(a.at[i], "UPDATE acc SET n = n - 1 WHERE id = 1");
	}
	must(treaty_close(a.t), "close");
	for (int i = 0; i < 3; i++) {
		assert_true(strlen(treaty_at_resource(a.at[i])) > 0);
		treaty_at_stats(a.at[i], &stats);
		assert_int_equal(treaty_at_commit(a.at[i]), TREATY_E_CLOSED);
	}
	must(treaty_release(tx), "release");
	assert_int_equal(total(&a), 600);
	app_leave(&a);
}

static int start(void **state)
{
	sqlite3 *lite;

	(void)state;
	if (servers_up(state) != 0)
		return -1;
	if (sqlite3_open(lite_path(), &lite) != SQLITE_OK ||
	    sqlite3_exec(lite, "PRAGMA journal_mode = WAL", NULL, NULL, NULL))
		return -1;
	sqlite3_close(lite);
	return treatyd_start(&daemon_, NULL) ? 0 : -1;
}

static int stop(void **state)
{
	(void)state;
	treatyd_remove(&daemon_);
	return servers_down(state);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_three_databases_commit_and_roll_back_as_one),
		cmocka_unit_test(
			test_a_killed_agent_is_undone_by_its_successor),
		cmocka_unit_test(test_undo_rows_of_a_killed_agent_are_purged),
		cmocka_unit_test(test_money_is_conserved_when_many_move_it),
		cmocka_unit_test(
			test_an_open_local_transaction_prevents_the_commit),
		cmocka_unit_test(
			test_a_callees_refused_try_prevents_the_commit),
		cmocka_unit_test(test_no_read_acts_on_a_change_that_is_undone),
		cmocka_unit_test(test_a_connection_outlives_the_handle),
	};

	return cmocka_run_group_tests(tests, start, stop);
}
