/* What a program and its neighbours see of XA: settings, sibling branches, stalls and messages.
 * Every case runs on PostgreSQL and on MariaDB, or on what the environment puts in their place. */

#include "tests/bench/distance.h"
#include "tests/live/support/proxied.h"
#include "tests/live/support/xa_world.h"

#include <treaty/msg.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

static pthread_mutex_t log_lock = PTHREAD_MUTEX_INITIALIZER;
static struct buf log_text;

static void keep_log(void *ctx, struct bytes line)
{
	(void)ctx;
	pthread_mutex_lock(&log_lock);
	buf_put(&log_text, line);
	pthread_mutex_unlock(&log_lock);
}

static bool has_logged(const char *text)
{
	bool found;

	pthread_mutex_lock(&log_lock);
	found = strstr(buf_text(&log_text), text) != NULL;
	pthread_mutex_unlock(&log_lock);
	return found;
}

static void await_log(const char *text)
{
	for (int ms = 0; !has_logged(text); ms += 20) {
		if (ms > PATIENCE_MS)
			fail_msg("the log lacks \"%s\"", text);
		live_nap(20);
	}
}

static int set_up(void **state)
{
	buf_init(&log_text, &mem_heap);
	log_set_sink(keep_log, NULL);
	return xa_set_up_prepared(state);
}

static int tear_down(void **state)
{
	const int rc = xa_tear_down(state);

	log_set_sink(NULL, NULL);
	buf_fini(&log_text);
	return rc;
}

static bool is_pg(const struct xa_world *w)
{
	return db_dialect(w->eye) == DIALECT_POSTGRES;
}

static void run_branch(struct treaty_xa *xa, const char *sql)
{
	OKAY(treaty_xa_start(xa));
	OKAY(treaty_xa_run(xa, sql));
	OKAY(treaty_xa_end(xa));
}

/* ---- settings ---- */

/* Appends "\nNAME=VALUE\n" for each setting of the session. */
static void list_settings(struct buf *out, bool pg, void *conn)
{
	buf_init(out, &mem_heap);
	if (pg) {
		PGresult *r = PQexec(conn, "SHOW ALL");

		for (int i = 0; i < PQntuples(r); i++)
			buf_printf(out, "\n%s=%s\n", PQgetvalue(r, i, 0),
				   PQgetvalue(r, i, 1));
		PQclear(r);
	} else {
		MYSQL_RES *r;

		assert_int_equal(mysql_query(conn, "SHOW SESSION VARIABLES"),
				 0);
		r = mysql_store_result(conn);
		for (MYSQL_ROW row = mysql_fetch_row(r); row;
		     row = mysql_fetch_row(r))
			buf_printf(out, "\n%s=%s\n", row[0],
				   row[1] ? row[1] : "");
		mysql_free_result(r);
	}
	assert_true(out->len > 5000);
}

/* Fails for a setting that differs from a plain connection's, unless it is in `listed`. */
static void assert_plain_settings(struct xa_world *w, void *conn,
				  const char *listed)
{
	static const char always_differ[] =
		" timestamp pseudo_thread_id rand_seed1 rand_seed2 statement_id ";
	void *plain = is_pg(w) ? (void *)native_pg(w->dsn) : native_my(w->dsn);
	struct buf ours, theirs;
	char word[4096], *rest;

	list_settings(&ours, is_pg(w), conn);
	list_settings(&theirs, is_pg(w), plain);
	(void)buf_text(&ours);
	for (char *line = strtok_r((char *)ours.data, "\n", &rest); line;
	     line = strtok_r(NULL, "\n", &rest)) {
		const int len = (int)strcspn(line, "=");

		live_print(word, sizeof word, "\n%s\n", line);
		if (strstr(buf_text(&theirs), word))
			continue;
		live_print(word, sizeof word, " %.*s ", len, line);
		if (!strstr(always_differ, word) && !strstr(listed, word))
			fail_msg("%s differs", line);
	}
	buf_fini(&ours);
	buf_fini(&theirs);
	if (is_pg(w))
		PQfinish(plain);
	else
		mysql_close(plain);
}

static void test_a_connection_has_the_settings_of_a_plain_one(void **state)
{
	static const char *const no_flags[] = { NULL };
	struct xa_world *w = *state;
	struct proxied proxy = { 0 };
	void *conn;

	xa_sql(w,
	       is_pg(w)
		       ? "ALTER ROLE CURRENT_USER SET default_transaction_isolation = serializable;"
			 "ALTER ROLE CURRENT_USER SET timezone = 'Asia/Shanghai'"
		       : "SET GLOBAL sql_auto_is_null = 1");
	xa_world_handle(w);
	OKAY(treaty_xa_connect(w->t, w->dsn, &xa_world_options, &w->xa));
	conn = is_pg(w) ? (void *)treaty_xa_pg(w->xa) : treaty_xa_mysql(w->xa);
	assert_plain_settings(
		w, conn,
		" lock_timeout innodb_lock_wait_timeout lock_wait_timeout collation_connection ");
	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	run_branch(w->xa, XA_CHANGE);
	xa_commits(w);

	assert_true(proxied_start(&proxy, &w->d, w->dsn, NULL, no_flags));
	conn = proxied_connect(&proxy, db_dialect(w->eye), w->dsn);
	assert_plain_settings(w, conn, "");
	if (is_pg(w))
		PQfinish(conn);
	else
		mysql_close(conn);
	assert_true(proxied_stop(&proxy));
	xa_sql(w, is_pg(w) ? "ALTER ROLE CURRENT_USER RESET ALL"
			   : "SET GLOBAL sql_auto_is_null = 0");
}

/* ---- two branches on one database ---- */

static void test_a_second_branch_of_another_agent_is_refused(void **state)
{
	struct xa_world *w = *state;
	struct xa_world callee = *w;

	xa_world_agent(w);
	xa_world_handle(&callee);
	OKAY(treaty_xa_connect(callee.t, w->dsn, &xa_world_options,
			       &callee.xa));
	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	run_branch(w->xa, XA_CHANGE);
	OKAY(treaty_join(callee.t, treaty_xid(w->tx), &callee.tx));
	assert_int_equal(treaty_xa_start(callee.xa), TREATY_E_STATE);
	assert_says("treaty_xa_set_disjoint");
	assert_says(treaty_xid(w->tx));
	xa_release(&callee);
	assert_int_not_equal(treaty_commit(w->tx), TREATY_OK);
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_ROLLBACKED);
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
	treaty_xa_close(callee.xa);
	OKAY(treaty_close(callee.t));
}

/* Only MariaDB needs a second connection for them. */
static void test_disjoint_branches_commit(void **state)
{
	struct xa_world *w = *state;
	const bool mariadb = db_is_mariadb(w->eye);
	struct treaty_xa *second;

	xa_world_agent(w);
	second = w->xa;
	if (mariadb)
		OKAY(treaty_xa_connect(w->t, w->dsn, &xa_world_options,
				       &second));
	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	OKAY(treaty_xa_start_read_only(w->xa));
	OKAY(treaty_xa_end(w->xa));
	run_branch(w->xa, XA_CHANGE);
	assert_int_equal(treaty_xa_pinned(w->xa), mariadb);
	treaty_xa_set_disjoint(second, true);
	run_branch(second, "UPDATE t SET v = 6 WHERE id = 2");
	xa_commits(w);
	assert_int_equal(xa_count(w, "SELECT SUM(v) FROM t"), 11);
	xa_work(w, "UPDATE t SET v = 0");
	if (mariadb)
		treaty_xa_close(second);
}

/* ---- sessions that hold locks ---- */

static void test_a_stalled_branch_loses_its_locks(void **state)
{
	static const char free_rows[] =
		"SELECT COUNT(*) FROM (SELECT id FROM t FOR UPDATE SKIP LOCKED) s";
	struct xa_world *w = *state;
	char request[200];

	xa_world_agent(w);
	xa_begin(w);
	xa_work(w, XA_CHANGE);
	live_print(request, sizeof request,
		   "POST /api/v1/transactions/%s/rollback", treaty_xid(w->tx));
	free(live_http(&w->d, request, "{}"));
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_ROLLBACKED);
	xa_until(w, free_rows, 9);
	assert_true(has_logged(treaty_xid(w->tx)) && has_logged(" session="));
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_ROLLED_BACK);
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
}

/* A pooler's handshake has an id of its own, which may be a stranger's on the server. */
static void test_a_made_up_thread_id_ends_no_stranger(void **state)
{
	struct xa_world *w = *state;
	MYSQL *stranger = native_my(w->dsn);

	xa_world_handle(w);
	w->my = native_my(w->dsn);
	w->my->thread_id = mysql_thread_id(stranger);
	OKAY(treaty_xa_wrap_mysql(w->t, w->my, &xa_world_options, &w->xa));
	xa_prepared(w);
	OKAY(xa_my.evict(w->eye, w->xa->session));
	assert_int_equal(mysql_query(stranger, "DO 0"), 0);
	xa_commits(w);
	mysql_close(stranger);
}

static void test_the_guides_query_finds_a_prepared_branch(void **state)
{
	struct xa_world *w = *state;
	FILE *file = fopen(XA_GUIDE, "re");
	char guide[16384] = "", sql[2048];
	const char *query;

	assert_non_null(file);
	assert_true(fread(guide, 1, sizeof guide - 1, file) > 0);
	assert_int_equal(fclose(file), 0);
	query = strstr(guide, "```sql\n");
	assert_non_null(query);
	query += strlen("```sql\n");
	xa_world_agent(w);
	xa_prepared(w);
	live_print(
		sql, sizeof sql,
		"SELECT count(*) FROM (%.*s) q WHERE xid = '%s' AND relation = 't'::regclass",
		(int)strcspn(query, ";"), query, treaty_xid(w->tx));
	assert_int_equal(xa_count(w, sql), 1);
	xa_commits(w);
}

/* As a restored backup has it: prepared before the server's start, for a forgotten commit. */
static void test_a_restored_branch_is_not_presumed_aborted(void **state)
{
	struct xa_world *w = *state;
	const struct xa_server *server = xa_server_of(db_dialect(w->eye));
	enum xa_answer answer;
	struct xa_gid gid;
	int status;

	treatyd_kill(&w->d);
	assert_true(treatyd_start(&w->d, "--tombstones-max=1",
				  "--archive-max=1", "--archive-keep=1s",
				  NULL));
	xa_world_agent(w);
	for (int i = 0; i < 3; i++) {
		OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
		run_branch(w->xa, XA_CHANGE);
		if (i == 0)
			gid = w->xa->gid;
		xa_commits(w);
	}
	for (int ms = 0;
	     treaty_status(w->t, gid.gtrid, &status) != TREATY_E_NOTFOUND;
	     ms += 50) {
		assert_true(ms < PATIENCE_MS);
		live_nap(50);
	}
	live_nap(2000); /* MariaDB's starts are told apart by whole seconds */
	treaty_xa_close(w->xa);
	OKAY(treaty_close(w->t));
	OKAY(server->begin(w->eye, &gid, false));
	xa_sql(w, "UPDATE t SET v = 7 WHERE id = 1");
	OKAY(server->prepare(w->eye, &gid));
	xa_crash(w);
	xa_world_agent(w);
	await_log("after a restore it may have been committed");
	assert_int_equal(xa_listed(w), 1);
	OKAY(server->finish(w->eye, &gid, true, &answer));
	assert_int_equal(xa_count(w, XA_CHANGED), 7);
}

/* ---- messages ---- */

static _Atomic int64_t consumer_saw;

static enum treaty_msg_answer read_row(void *world, struct treaty_delivery *d)
{
	(void)d;
	consumer_saw = xa_count(world, XA_CHANGED);
	return TREATY_MSG_DONE;
}

static void test_a_consumer_sees_the_rows_of_its_transaction(void **state)
{
	const struct treaty_msg_consumer consumer = { .size = sizeof consumer,
						      .on_message = read_row };
	struct xa_world *w = *state;
	int stale = 0;

	xa_world_agent(w);
	OKAY(treaty_msg_consumer_add(w->t, "reader", &consumer, w));
	for (int i = 1; i <= 40; i++) {
		const struct treaty_msg_delivery mail = { .size = sizeof mail,
							  .to = "reader",
							  .key = i % 2 ? "row"
								       : NULL };

		OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
		OKAY(treaty_msg_send(w->t, &mail, NULL));
		run_branch(w->xa, "UPDATE t SET v = v + 1 WHERE id = 1");
		OKAY(treaty_commit(w->tx));
		xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMITTED);
		stale += consumer_saw != i;
		xa_release(w);
	}
	assert_int_equal(stale, 0);
}

/* ---- round trips ---- */

static void test_a_branch_takes_few_round_trips(void **state)
{
	static struct distance relays[2];
	const struct treaty_xa_options options = { .no_thread = true };
	struct xa_world *w = *state;
	struct distance *relay = &relays[is_pg(w)];
	unsigned long least = 100;
	char dsn[200];

	distance_start_for(relay, w->dsn, dsn, sizeof dsn);
	xa_world_handle(w);
	OKAY(treaty_xa_connect(w->t, dsn, &options, &w->xa));
	for (int i = 0; i < 10; i++) {
		relay->round_trips = 0;
		OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
		run_branch(w->xa, XA_CHANGE);
		xa_commits(w);
		least = relay->round_trips < least ? relay->round_trips : least;
	}
	assert_int_equal(least, is_pg(w) ? 5 : db_is_mariadb(w->eye) ? 4 : 8);
}

static int start_postgresql(void **state)
{
	(void)state;
	return servers_start(&servers, SERVERS_POSTGRESQL);
}

static int start_mariadb(void **state)
{
	(void)state;
	return servers_start(&servers, SERVERS_MARIADB);
}

#define TEST(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)
#define ON_EACH_SERVER                                                         \
	TEST(test_a_connection_has_the_settings_of_a_plain_one),               \
		TEST(test_a_second_branch_of_another_agent_is_refused),        \
		TEST(test_disjoint_branches_commit),                           \
		TEST(test_a_stalled_branch_loses_its_locks),                   \
		TEST(test_a_consumer_sees_the_rows_of_its_transaction),        \
		TEST(test_a_branch_takes_few_round_trips),                     \
		TEST(test_a_restored_branch_is_not_presumed_aborted)

int main(void)
{
	const struct CMUnitTest postgresql[] = {
		TEST(test_the_guides_query_finds_a_prepared_branch),
		ON_EACH_SERVER
	};
	const struct CMUnitTest mariadb[] = {
		TEST(test_a_made_up_thread_id_ends_no_stranger), ON_EACH_SERVER
	};
	const int failed = cmocka_run_group_tests(postgresql, start_postgresql,
						  servers_down);

	return failed +
	       cmocka_run_group_tests(mariadb, start_mariadb, servers_down);
}
