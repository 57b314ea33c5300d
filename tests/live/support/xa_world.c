#include "tests/live/support/xa_world.h"

#include <errno.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

const struct treaty_xa_options xa_world_options = {
	.recover_every_ms = 100,
	.recover_after_ms = 300,
	.pinned_wait_ms = 10000,
};

/* ---- looking ---- */

static struct db *open_eye(const char *dsn)
{
	struct db_error error = { 0 };
	struct db *db;

	/* A server that was killed needs a moment. */
	for (int i = 0; db_open(&db, &mem_heap, dsn, &error) != OK; i++) {
		if (i == PATIENCE_MS / 100)
			fail_msg("%s", error.message);
		live_nap(100);
	}
	return db;
}

static struct db *eye(struct xa_world *w)
{
	if (db_state(w->eye) == DB_GONE) {
		db_free(w->eye);
		w->eye = open_eye(w->dsn);
	}
	return w->eye;
}

void xa_sql(struct xa_world *w, const char *sql)
{
	struct db *db = eye(w);

	if (db_command(db, sql) == E_CLOSED)
		assert_int_equal(db_command(eye(w), sql), OK);
	else if (db_error(db)->message[0] && db_state(db) != DB_IDLE &&
		 db_state(db) != DB_IN_TX)
		fail_msg("%s: %s", sql, db_error(db)->message);
}

int64_t xa_count(struct xa_world *w, const char *sql)
{
	const char *value[1];
	struct arena arena;
	int64_t n;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = xa_row(eye(w), sql, &arena, value, 1);
	if (rc == E_CLOSED)
		rc = xa_row(eye(w), sql, &arena, value, 1);
	if (rc != OK)
		fail_msg("%s: %s", sql, db_error(w->eye)->message);
	n = strtoll(value[0], NULL, 10);
	arena_fini(&arena);
	return n;
}

void xa_until(struct xa_world *w, const char *sql, int64_t n)
{
	int64_t have = xa_count(w, sql);

	for (int ms = 0; have != n; ms += 20) {
		if (ms > PATIENCE_MS)
			fail_msg("%s gives %lld, not %lld", sql,
				 (long long)have, (long long)n);
		live_nap(20);
		have = xa_count(w, sql);
	}
}

size_t xa_listed(struct xa_world *w)
{
	const struct xa_server *s = xa_server_of(db_dialect(eye(w)));
	struct arena arena;
	struct xa_gid *all;
	size_t n = 0;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = s->list(eye(w), &arena, &all, &n);
	if (rc == E_UNKNOWN || rc == E_CLOSED)
		rc = s->list(eye(w), &arena, &all, &n);
	assert_int_equal(rc, OK);
	arena_fini(&arena);
	return n;
}

void xa_until_listed(struct xa_world *w, size_t n)
{
	for (int ms = 0; xa_listed(w) != n; ms += 20) {
		if (ms > PATIENCE_MS)
			fail_msg("%zu are listed, not %zu", xa_listed(w), n);
		live_nap(20);
	}
}

void xa_until_status(struct xa_world *w, const char *xid, int status)
{
	int have = -1;

	for (int ms = 0; ms <= PATIENCE_MS; ms += 20) {
		if (treaty_status(w->t, xid, &have) == OK && have == status)
			return;
		live_nap(20);
	}
	fail_msg("%s is %s, not %s", xid, treaty_status_name(have),
		 treaty_status_name(status));
}

void xa_until_recovered(struct xa_world *w, uint64_t n)
{
	struct treaty_xa_stats stats;

	/* The counter follows the database by a moment. */
	for (int ms = 0; ms <= PATIENCE_MS; ms += 20) {
		treaty_xa_stats(w->xa, &stats);
		if (stats.recovered >= n)
			break;
		live_nap(20);
	}
	assert_int_equal(stats.recovered, n);
}

void xa_by_hand(struct xa_world *w, bool commit)
{
	const char *verb = commit ? "COMMIT" : "ROLLBACK";
	char sql[300];

	if (w->pg)
		live_print(sql, sizeof sql, "%s PREPARED '%s'", verb,
			   treaty_xa_gid(w->xa));
	else
		live_print(sql, sizeof sql, "XA %s %s", verb,
			   treaty_xa_gid(w->xa));
	xa_sql(w, sql);
	assert_int_equal(xa_listed(w), 0);
}

void xa_crash(struct xa_world *w)
{
	const char *name =
		w->dsn == servers.postgresql ? "postgresql" : "mariadb";

	assert_int_equal(servers_kill(&servers, name), 0);
	assert_int_equal(servers_again(&servers, name), 0);
}

/* ---- the program ---- */

void xa_work(struct xa_world *w, const char *sql)
{
	if (w->pg) {
		PGresult *r = PQexec(w->pg, sql);
		ExecStatusType s = PQresultStatus(r);

		if (s != PGRES_COMMAND_OK && s != PGRES_TUPLES_OK)
			fail_msg("%s: %s", sql, PQerrorMessage(w->pg));
		PQclear(r);
		return;
	}
	if (mysql_query(w->my, sql))
		fail_msg("%s: %s", sql, mysql_error(w->my));
	mysql_free_result(mysql_store_result(w->my));
}

void xa_begin(struct xa_world *w)
{
	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	OKAY(treaty_xa_start(w->xa));
}

void xa_release(struct xa_world *w)
{
	OKAY(treaty_release(w->tx));
	w->tx = NULL;
}

void xa_prepared(struct xa_world *w)
{
	xa_begin(w);
	xa_work(w, XA_CHANGE);
	OKAY(treaty_xa_end(w->xa));
	assert_int_equal(treaty_xa_pinned(w->xa),
			 w->my && db_is_mariadb(w->eye));
	assert_int_equal(xa_listed(w), 1);
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
}

void xa_commits(struct xa_world *w)
{
	OKAY(treaty_commit(w->tx));
	xa_until(w, XA_CHANGED, 5);
	xa_until_listed(w, 0);
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMITTED);
	xa_release(w);
}

void xa_voted_no(struct xa_world *w)
{
	assert_int_equal(xa_listed(w), 0);
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
	assert_int_equal(treaty_commit(w->tx), TREATY_E_STATE);
	OKAY(treaty_rollback(w->tx, "voted no"));
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_ROLLBACKED);
	xa_release(w);
}

/* ---- the world ---- */

static void fill(struct xa_world *w)
{
	xa_sql(w, "DROP TABLE IF EXISTS t");
	xa_sql(w, "CREATE TABLE t (id int PRIMARY KEY, v int NOT NULL)");
	xa_sql(w, "INSERT INTO t VALUES (1,0),(2,0),(3,0),(4,0),(5,0),(6,0),"
		  "(7,0),(8,0),(9,0)");
	assert_int_equal(xa_count(w, "SELECT COUNT(*) FROM t"), 9);
}

void xa_world_prepare(struct xa_world *w)
{
	*w = (struct xa_world){ .dsn = servers.postgresql[0]
					       ? servers.postgresql
					       : servers.mariadb };
	assert_true(treatyd_start(&w->d, NULL, NULL));
	w->eye = open_eye(w->dsn);
	assert_int_equal(xa_listed(w), 0); /* what a test left behind */
	fill(w);
}

void xa_world_handle(struct xa_world *w)
{
	struct treaty_options o;

	treaty_options_init(&o, sizeof o);
	o.address = w->d.agents;
	o.application = "live";
	o.rollback_wait_ms = 0;
	OKAY(treaty_open(&w->t, &o));
}

void xa_world_agent(struct xa_world *w)
{
	xa_world_handle(w);
	if (db_dialect(w->eye) == DIALECT_POSTGRES) {
		w->pg = native_pg(w->dsn);
		OKAY(treaty_xa_wrap_pg(w->t, w->pg, &xa_world_options, &w->xa));
	} else {
		w->my = native_my(w->dsn);
		OKAY(treaty_xa_wrap_mysql(w->t, w->my, &xa_world_options,
					  &w->xa));
	}
}

void xa_world_open(struct xa_world *w)
{
	xa_world_prepare(w);
	xa_world_agent(w);
}

void xa_world_close(struct xa_world *w)
{
	treaty_xa_close(w->xa);
	if (w->tx)
		OKAY(treaty_release(w->tx));
	if (w->t)
		OKAY(treaty_close(w->t));
	db_free(w->eye);
	treatyd_remove(&w->d);
}

static struct xa_world world;

int xa_set_up_open(void **state)
{
	xa_world_open(&world);
	*state = &world;
	return 0;
}

int xa_set_up_prepared(void **state)
{
	xa_world_prepare(&world);
	*state = &world;
	return 0;
}

int xa_tear_down(void **state)
{
	xa_world_close(*state);
	return 0;
}

/* ---- a process that dies ---- */

static int die_at_phase_two(void *ctx, const struct treaty_hook_event *e)
{
	(void)ctx;
	if (e->step == TREATY_STEP_PHASE_TWO_COMMIT && !e->after)
		(void)raise(SIGKILL);
	return OK;
}

/* cmocka's failures must not run on in two processes. */
#define MUST(call)                                                             \
	do {                                                                   \
		if ((call) != OK)                                              \
			_exit(1);                                              \
	} while (0)

static _Noreturn void live_and_die(struct xa_world *w, enum xa_doom doom)
{
	struct treaty_options o;
	struct treaty_tx *tx;
	struct treaty_xa *xa;

	treaty_options_init(&o, sizeof o);
	o.address = w->d.agents;
	o.application = "live";
	MUST(treaty_open(&w->t, &o));
	MUST(treaty_hook_add(w->t, die_at_phase_two, NULL));
	MUST(treaty_xa_connect(w->t, w->dsn, &xa_world_options, &xa));
	MUST(treaty_begin(w->t, "dies", 6000, &tx));
	MUST(treaty_xa_start(xa));
	MUST(treaty_xa_run(xa, XA_CHANGE));
	if (doom == XA_DIES_ACTIVE)
		(void)raise(SIGKILL);
	MUST(treaty_xa_end(xa));
	if (doom == XA_DIES_PREPARED)
		(void)raise(SIGKILL);
	MUST(treaty_commit(tx));
	(void)pause();
	_exit(1);
}

void xa_child(struct xa_world *w, enum xa_doom doom)
{
	pid_t pid = fork();
	int status = 0;

	assert_true(pid >= 0);
	if (pid == 0)
		live_and_die(w, doom);
	while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
	assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
}
