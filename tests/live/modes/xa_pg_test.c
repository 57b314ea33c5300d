#include "tests/live/support/sql.h"
#include "tests/live/support/xa_both.h"

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <cmocka.h>

/* XA on a real PostgreSQL. P1 … P15 are the facts of this server that a
 * resource manager has to live with; rm-agent/xa/README.md lists them. */

static int start_servers(void **state)
{
	(void)state;
	return servers_start(&servers, SERVERS_POSTGRESQL);
}

static void test_a_branch_is_committed_or_leaves_no_trace(void **state)
{
	struct xa_world *w = *state;

	xa_prepared(w);
	assert_memory_equal(treaty_xa_gid(w->xa), "1414681689_", 11);
	xa_commits(w);
	xa_both_leave_no_trace(w);
}

static void test_misuse_is_refused_with_a_clear_error(void **state)
{
	struct xa_world *w = *state;
	struct treaty_xa *lite;

	assert_int_equal(treaty_xa_start(w->xa), TREATY_E_STATE);
	assert_says("no global transaction");
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_STATE);
	assert_int_equal(treaty_xa_wrap_sqlite(w->t, NULL, NULL, &lite),
			 TREATY_E_UNSUPPORTED);
	assert_says("SQLite does not support XA");
	assert_int_equal(treaty_xa_connect(w->t, "sqlite:/x", NULL, &lite),
			 TREATY_E_UNSUPPORTED);
	xa_begin(w);
	assert_int_equal(treaty_xa_start(w->xa), TREATY_E_STATE);
	assert_int_equal(treaty_commit(w->tx), TREATY_E_STATE);
	assert_says("still being worked on");
	xa_work(w, XA_CHANGE);
	xa_work(w, "COMMIT"); /* behind our back */
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_STATE);
	assert_says("ended the branch's transaction itself");
	assert_int_equal(treaty_commit(w->tx), TREATY_E_STATE);
	assert_says("can only be rolled back");
	xa_release(w);
	xa_work(w, "BEGIN");
	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	assert_int_equal(treaty_xa_start(w->xa), TREATY_E_STATE);
	assert_says("local transaction is open");
	xa_work(w, "ROLLBACK");
}

static void test_P1_a_failed_transaction_is_never_taken_for_prepared(
	void **state)
{
	struct xa_world *w = *state;
	struct xa_gid gid;
	struct db *raw;

	xa_begin(w);
	xa_work(w, XA_CHANGE);
	PQclear(PQexec(w->pg, "SELECT 1 / 0"));
	assert_int_equal(treaty_xa_check(w->xa), TREATY_E_STATE);
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_STATE);
	xa_voted_no(w);

	/* The same without looking first: the tag says it. */
	assert_int_equal(db_open(&raw, &mem_heap, w->dsn, NULL), OK);
	assert_int_equal(xa_gid_make(&gid, BYTES("h:1:1"), 1, 1), OK);
	PQclear(PQexec(db_pg(raw), "BEGIN; SELECT 1 / 0"));
	PQclear(PQexec(db_pg(raw), "SELECT 1 / 0"));
	PQclear(PQexec(db_pg(raw), "ROLLBACK"));
	PQclear(PQexec(db_pg(raw), "BEGIN"));
	PQclear(PQexec(db_pg(raw), "SELECT 1 / 0"));
	assert_int_equal(xa_pg.prepare(raw, &gid), E_ROLLED_BACK);
	assert_int_equal(xa_pg.prepare(raw, &gid), E_ROLLED_BACK);
	PQclear(PQexec(db_pg(raw), "BEGIN"));
	PQclear(PQexec(db_pg(raw), "SELECT 1 / 0"));
	assert_int_equal(xa_pg.commit(raw, &gid), E_ROLLED_BACK);
	db_free(raw);
}

static void kill_backends(struct xa_world *w)
{
	(void)xa_count(w, "SELECT count(pg_terminate_backend(pid)) FROM "
			  "pg_stat_activity WHERE pid <> pg_backend_pid() "
			  "AND backend_type = 'client backend'");
}

static void test_P2_a_lost_connection_is_looked_up_and_tried_again(void **state)
{
	struct xa_world *w = *state;

	xa_prepared(w);
	kill_backends(w); /* the agent's, too */
	xa_commits(w);
	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	/* The client library learns it at the first statement. */
	assert_int_equal(treaty_xa_start(w->xa), TREATY_E_CLOSED);
	assert_int_equal(treaty_xa_start(w->xa), TREATY_E_CLOSED);
	xa_release(w);
}

static void test_P2_a_connection_lost_before_the_end_votes_no(void **state)
{
	struct xa_world *w = *state;

	xa_begin(w);
	xa_work(w, XA_CHANGE);
	kill_backends(w);
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_CLOSED);
	xa_voted_no(w);
}

static void raw_prepared(PGconn *conn, const char *xid, uint64_t branch,
			 const char *sql)
{
	struct xa_gid gid;
	struct buf text;
	PGresult *r;

	assert_int_equal(xa_gid_make(&gid, bytes_of(xid), branch, 1), OK);
	buf_init(&text, &mem_heap);
	buf_printf(&text, "BEGIN; %s; PREPARE TRANSACTION '", sql);
	xa_gid_put_text(&text, &gid);
	buf_put_text(&text, "'");
	r = PQexec(conn, buf_text(&text));
	assert_string_equal(PQcmdStatus(r), "PREPARE TRANSACTION");
	PQclear(r);
	buf_fini(&text);
}

/* An xid of which this coordinator knows nothing, though it is of the numbers
 * that it gives. */
static void unknown_xid(struct xa_world *w, struct buf *xid)
{
	struct bytes coordinator;
	struct treaty_tx *tx;
	uint64_t number;

	OKAY(treaty_begin(w->t, "a number", 0, &tx));
	assert_int_equal(
		xid_parse(bytes_of(treaty_xid(tx)), &coordinator, &number), OK);
	buf_init(xid, &mem_heap);
	xid_format(xid, coordinator, number + 10000);
	OKAY(treaty_rollback(tx, NULL));
	OKAY(treaty_release(tx));
}

static void test_P3_another_database_of_the_cluster_is_left_alone(void **state)
{
	struct xa_world *w = *state;
	struct buf dsn, xid, marker;
	PGconn *other, *own;

	xa_sql(w, "CREATE DATABASE other");
	buf_init(&dsn, &mem_heap);
	buf_put(&dsn,
		(struct bytes){ (const uint8_t *)w->dsn,
				(size_t)(strrchr(w->dsn, '/') - w->dsn) });
	buf_put_text(&dsn, "/other");
	other = native_pg(buf_text(&dsn));
	unknown_xid(w, &xid);
	raw_prepared(other, buf_text(&xid), 1, "CREATE TABLE x (i int)");
	assert_int_equal(xa_listed(w), 0);
	/* The scan that ends this later branch has had its chance at the first. */
	own = native_pg(w->dsn);
	unknown_xid(w, &marker);
	raw_prepared(own, buf_text(&marker), 1, "SELECT 1");
	xa_until(
		w,
		"SELECT count(*) FROM pg_prepared_xacts WHERE database <> 'other'",
		0);
	assert_int_equal(xa_count(w, "SELECT count(*) FROM pg_prepared_xacts"),
			 1);
	/* An agent of that database does it. */
	OKAY(treaty_xa_serve(w->t, buf_text(&dsn), &xa_world_options));
	xa_until(w, "SELECT count(*) FROM pg_prepared_xacts", 0);
	PQfinish(other);
	PQfinish(own);
	buf_fini(&marker);
	buf_fini(&dsn);
	buf_fini(&xid);
}

/* As an operator who has repaired the data. */
static void acknowledge(struct xa_world *w, const char *xid, uint64_t branch)
{
	struct buf order;

	buf_init(&order, &mem_heap);
	buf_printf(&order,
		   "curl -sS -f -o /dev/null -H '%s' -H 'Content-Type: "
		   "application/json' -d '{\"resolution\":\"keep_current\","
		   "\"reason\":\"repaired\"}' "
		   "http://%s/api/v1/transactions/%s/branches/%" PRIu64
		   "/resolve",
		   w->d.bearer, w->d.http, xid, branch);
	assert_int_equal(system(buf_text(&order)), 0);
	buf_fini(&order);
}

static void test_P4_an_operators_rollback_is_reported_and_not_hidden(
	void **state)
{
	struct xa_world *w = *state;
	struct treaty_xa_stats stats;

	xa_prepared(w);
	xa_by_hand(w, false);
	OKAY(treaty_commit(w->tx));
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMIT_FAILED);
	treaty_xa_stats(w->xa, &stats);
	assert_int_equal(stats.alarms, 1);
	acknowledge(w, treaty_xid(w->tx), w->xa->gid.branch);
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMITTED);
	xa_release(w);

	xa_prepared(w);
	xa_by_hand(w, true);
	OKAY(treaty_rollback(w->tx, NULL));
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_ROLLBACK_FAILED);
	acknowledge(w, treaty_xid(w->tx), w->xa->gid.branch);
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_ROLLBACKED);
	xa_release(w);
}

static void test_P4_what_was_finished_as_decided_is_done(void **state)
{
	struct xa_world *w = *state;

	xa_prepared(w);
	xa_by_hand(w, true);
	xa_commits(w);
	xa_begin(w);
	xa_work(w, "UPDATE t SET v = 6 WHERE id = 1");
	OKAY(treaty_xa_end(w->xa));
	xa_by_hand(w, false);
	OKAY(treaty_rollback(w->tx, NULL));
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_ROLLBACKED);
	xa_release(w);
}

static void test_P5_another_role_is_refused_at_registration(void **state)
{
	struct xa_world *w = *state;
	struct treaty_xa_options o = xa_world_options;
	struct buf dsn;

	xa_world_handle(w);
	xa_sql(w, "DROP ROLE IF EXISTS clerk");
	xa_sql(w, "CREATE ROLE clerk LOGIN");
	xa_sql(w, "GRANT EXECUTE ON FUNCTION pg_control_system() TO clerk");
	buf_init(&dsn, &mem_heap);
	buf_put_text(&dsn, "postgresql://clerk@");
	buf_put_text(&dsn, strchr(w->dsn, '@') + 1);
	o.dsn = buf_text(&dsn);
	w->pg = native_pg(w->dsn);
	assert_int_equal(treaty_xa_wrap_pg(w->t, w->pg, &o, &w->xa),
			 TREATY_E_INVALID);
	assert_says("would run as clerk");
	PQfinish(w->pg);
	w->xa = NULL;
	buf_fini(&dsn);
}

static void test_P6_phase_two_does_not_need_the_programs_session(void **state)
{
	struct xa_world *w = *state;

	xa_prepared(w);
	xa_work(w, "BEGIN");
	xa_work(w, "UPDATE t SET v = 8 WHERE id = 2");
	xa_commits(w);
	xa_work(w, "COMMIT");
	assert_int_equal(xa_count(w, "SELECT v FROM t WHERE id = 2"), 8);
}

static void test_P7_an_error_at_prepare_is_a_no_with_its_class(void **state)
{
	struct xa_world *w = *state;
	PGconn *other;

	xa_sql(w, "CREATE TABLE IF NOT EXISTS late (id int UNIQUE DEFERRABLE "
		  "INITIALLY DEFERRED)");
	xa_begin(w);
	xa_work(w, XA_CHANGE);
	xa_work(w, "INSERT INTO late VALUES (1), (1)");
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_INVALID);
	xa_voted_no(w);

	other = native_pg(w->dsn);
	xa_begin(w);
	xa_work(w, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE");
	PQclear(PQexec(other, "BEGIN ISOLATION LEVEL SERIALIZABLE"));
	xa_work(w, "SELECT sum(v) FROM t");
	PQclear(PQexec(other, "SELECT sum(v) FROM t"));
	xa_work(w, XA_CHANGE);
	PQclear(PQexec(other, "UPDATE t SET v = 1 WHERE id = 2"));
	PQclear(PQexec(other, "COMMIT"));
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_CONFLICT);
	xa_voted_no(w);
	PQfinish(other);
}

static void test_P8_what_can_never_be_prepared_is_unsupported(void **state)
{
	struct xa_world *w = *state;
	static const char *const sql[] = {
		"CREATE TEMP TABLE scratch (i int)",
		"LISTEN news",
		"NOTIFY news",
		"DECLARE c CURSOR WITH HOLD FOR SELECT 1",
	};

	for (size_t i = 0; i < ARRAY_LEN(sql); i++) {
		xa_begin(w);
		xa_work(w, XA_CHANGE);
		xa_work(w, sql[i]);
		assert_int_equal(treaty_xa_end(w->xa), TREATY_E_UNSUPPORTED);
		xa_voted_no(w);
	}
}

static void test_P9_the_same_gid_twice_is_refused_by_the_server(void **state)
{
	struct xa_world *w = *state;
	struct xa_gid gid;
	struct db *raw;

	xa_prepared(w);
	assert_int_equal(xa_gid_of_text(&gid, bytes_of(treaty_xa_gid(w->xa))),
			 OK);
	assert_int_equal(db_open(&raw, &mem_heap, w->dsn, NULL), OK);
	assert_int_equal(xa_pg.begin(raw, &gid, false), OK);
	PQclear(PQexec(db_pg(raw), "UPDATE t SET v = 9 WHERE id = 9"));
	assert_int_not_equal(xa_pg.prepare(raw, &gid), OK);
	assert_string_equal(db_error(raw)->sqlstate, "42710");
	assert_int_equal(db_state(raw), DB_IDLE);
	db_free(raw);
	xa_commits(w);
	assert_int_equal(xa_count(w, "SELECT v FROM t WHERE id = 9"), 0);
}

static void restart_with(const char *slots)
{
	struct db *db;
	struct buf sql;

	assert_int_equal(db_open(&db, &mem_heap, servers.postgresql, NULL), OK);
	buf_init(&sql, &mem_heap);
	buf_printf(&sql, "ALTER SYSTEM %s", slots);
	assert_int_equal(db_command(db, buf_text(&sql)), OK);
	buf_fini(&sql);
	/* Else replaying the log would need the slots. */
	assert_int_equal(db_command(db, "CHECKPOINT"), OK);
	db_free(db);
	assert_int_equal(servers_kill(&servers, "postgresql"), 0);
	assert_int_equal(servers_again(&servers, "postgresql"), 0);
}

static void test_P10_a_server_without_slots_is_refused_early(void **state)
{
	struct treaty_xa *second;
	struct xa_world w;

	(void)state;
	restart_with("SET max_prepared_transactions = 0");
	xa_world_prepare(&w);
	xa_world_handle(&w);
	assert_int_equal(
		treaty_xa_connect(w.t, w.dsn, &xa_world_options, &w.xa),
		TREATY_E_UNSUPPORTED);
	assert_says("set max_prepared_transactions");
	w.xa = NULL;
	xa_world_close(&w);

	restart_with("SET max_prepared_transactions = 1");
	xa_world_open(&w);
	OKAY(treaty_xa_connect(w.t, w.dsn, &xa_world_options, &second));
	treaty_xa_set_disjoint(second, true);
	xa_prepared(&w);
	OKAY(treaty_xa_start(second));
	OKAY(treaty_xa_run(second, "UPDATE t SET v = 5 WHERE id = 2"));
	assert_int_equal(treaty_xa_end(second), TREATY_E_LIMIT);
	assert_int_equal(treaty_commit(w.tx), TREATY_E_STATE);
	OKAY(treaty_rollback(w.tx, NULL));
	xa_until_listed(&w, 0);
	xa_release(&w);
	treaty_xa_close(second);
	xa_world_close(&w);
	restart_with("RESET max_prepared_transactions");
}

static void test_P11_a_branch_that_only_read_takes_no_slot(void **state)
{
	struct xa_world *w = *state;
	struct treaty_xa_stats stats;

	xa_begin(w);
	xa_work(w, "SELECT * FROM t");
	OKAY(treaty_xa_end(w->xa));
	assert_int_equal(xa_listed(w), 0);
	OKAY(treaty_commit(w->tx));
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMITTED);
	treaty_xa_stats(w->xa, &stats);
	assert_int_equal(stats.read_only, 1);
	assert_int_equal(stats.prepared, 0);
	xa_release(w);
	/* A lock is not nothing. */
	xa_begin(w);
	xa_work(w, "SELECT * FROM t WHERE id = 1 FOR UPDATE");
	OKAY(treaty_xa_end(w->xa));
	assert_int_equal(xa_listed(w), 1);
	OKAY(treaty_commit(w->tx));
	xa_until_listed(w, 0);
	xa_release(w);
}

static void test_P12_prepared_work_survives_kill_9_of_the_server(void **state)
{
	struct xa_world *w = *state;

	xa_prepared(w);
	xa_crash(w);
	assert_int_equal(xa_listed(w), 1);
	/* Nobody's, and still locked. */
	assert_true(xa_count(w, "SELECT count(*) FROM pg_locks WHERE "
				"virtualtransaction LIKE '-1/%'") > 0);
	xa_commits(w);
}

static void test_P12_a_commit_decided_while_the_server_is_down_arrives(
	void **state)
{
	struct xa_world *w = *state;

	xa_prepared(w);
	assert_int_equal(servers_kill(&servers, "postgresql"), 0);
	OKAY(treaty_commit(w->tx));
	live_nap(500);
	assert_int_equal(servers_again(&servers, "postgresql"), 0);
	xa_until(w, XA_CHANGED, 5);
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMITTED);
	xa_release(w);
}

static void test_P13_a_prepare_is_flushed_without_synchronous_commit(
	void **state)
{
	struct xa_world *w = *state;

	xa_work(w, "SET synchronous_commit = off");
	xa_prepared(w);
	xa_crash(w);
	assert_int_equal(xa_listed(w), 1);
	xa_commits(w);
}

static void test_P14_a_session_that_timed_out_votes_no(void **state)
{
	struct xa_world *w = *state;

	char gone[100];

	live_print(gone, sizeof gone,
		   "SELECT count(*) FROM pg_stat_activity WHERE pid = %d",
		   PQbackendPID(w->pg));
	xa_work(w, "SET idle_in_transaction_session_timeout = 2000");
	xa_begin(w);
	xa_work(w, XA_CHANGE);
	xa_until(w, gone, 0);
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_CLOSED);
	xa_voted_no(w);
}

static void test_P15_what_prepares_late_is_rolled_back_again_and_again(
	void **state)
{
	struct xa_world *w = *state;
	struct buf xid;
	PGconn *raw;

	raw = native_pg(w->dsn);
	unknown_xid(w, &xid);
	for (uint64_t i = 1; i <= 3; i++) {
		raw_prepared(raw, buf_text(&xid), i, XA_CHANGE);
		xa_until_listed(w, 0);
	}
	/* The same for one that the coordinator has rolled back. */
	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	OKAY(treaty_rollback(w->tx, NULL));
	raw_prepared(raw, treaty_xid(w->tx), 77, XA_CHANGE);
	xa_until_listed(w, 0);
	xa_release(w);
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
	xa_until_recovered(w, 4);
	PQfinish(raw);
	buf_fini(&xid);
}

/* As it happens: the client is gone, its backend waits for a row lock, goes on
 * and prepares. */
static void test_P15_an_orphan_backend_that_prepares_is_found(void **state)
{
	struct xa_world *w = *state;
	struct xa_gid gid;
	struct buf xid, sql;
	PGconn *holder, *orphan;

	unknown_xid(w, &xid);
	holder = native_pg(w->dsn);
	orphan = native_pg(w->dsn);
	PQclear(PQexec(holder, "BEGIN"));
	PQclear(PQexec(holder, XA_CHANGE));
	assert_int_equal(xa_gid_make(&gid, buf_bytes(&xid), 5, 1), OK);
	buf_init(&sql, &mem_heap);
	buf_printf(&sql, "BEGIN; %s; PREPARE TRANSACTION '", XA_CHANGE);
	xa_gid_put_text(&sql, &gid);
	buf_put_text(&sql, "'");
	assert_int_equal(PQsendQuery(orphan, buf_text(&sql)), 1);
	(void)PQflush(orphan);
	xa_until(w,
		 "SELECT count(*) FROM pg_stat_activity WHERE "
		 "wait_event_type = 'Lock'",
		 1);
	/* As if it were killed: its backend reads nothing while it waits. */
	(void)shutdown(PQsocket(orphan), SHUT_RDWR);
	PQfinish(orphan);
	live_nap(1000); /* scans that find nothing */
	assert_int_equal(xa_listed(w), 0);
	PQclear(PQexec(holder, "ROLLBACK"));
	xa_until_recovered(w, 1);
	assert_int_equal(xa_listed(w), 0);
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
	PQfinish(holder);
	buf_fini(&sql);
	buf_fini(&xid);
}

static void test_recovery_leaves_what_is_not_ours_or_not_decided(void **state)
{
	struct xa_world *w = *state;
	PGconn *raw;

	raw = native_pg(w->dsn);
	PQclear(PQexec(raw, "BEGIN; UPDATE t SET v = 1 WHERE id = 7; "
			    "PREPARE TRANSACTION 'somebody else'"));
	raw_prepared(raw, "another.coordinator:1:5", 1,
		     "UPDATE t SET v = 1 WHERE id = 8");
	xa_begin(w);
	xa_work(w, XA_CHANGE);
	OKAY(treaty_xa_end(w->xa)); /* undecided */
	live_nap(1500);
	assert_int_equal(xa_count(w, "SELECT count(*) FROM pg_prepared_xacts"),
			 3);
	OKAY(treaty_commit(w->tx));
	xa_until(w, XA_CHANGED, 5);
	xa_release(w);
	xa_sql(w, "ROLLBACK PREPARED 'somebody else'");
	PQclear(PQexec(raw, "ROLLBACK PREPARED '1414681689_YW5vdGhlci5jb29yZGlu"
			    "YXRvcjoxOjU=_MS4x'"));
	xa_until(w, "SELECT count(*) FROM pg_prepared_xacts", 0);
	PQfinish(raw);
}

static void test_an_agent_killed_before_the_decision_leaves_nothing(
	void **state)
{
	xa_both_killed_undecided(*state);
}

static void test_an_agent_killed_after_the_decision_is_committed_by_another(
	void **state)
{
	xa_both_killed_decided(*state);
}

static void test_a_coordinator_killed_after_the_prepare_still_decides(
	void **state)
{
	struct xa_world *w = *state;

	xa_prepared(w);
	treatyd_kill(&w->d);
	assert_true(treatyd_start(&w->d, NULL, NULL));
	xa_commits(w);
	xa_begin(w);
	xa_work(w, "UPDATE t SET v = 6 WHERE id = 1");
	OKAY(treaty_xa_end(w->xa));
	OKAY(treaty_commit(w->tx));
	treatyd_kill(&w->d);
	assert_true(treatyd_start(&w->d, NULL, NULL));
	xa_until(w, XA_CHANGED, 6);
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMITTED);
	xa_release(w);
}

/* A store that was wiped knows nothing, and knows that it does. */
static void test_a_replaced_store_leaves_prepared_branches_to_people(
	void **state)
{
	struct xa_world *w = *state;
	struct treaty_xa_stats stats = { .alarms = 0 };
	char wipe[200];
	int status;

	xa_prepared(w);
	treatyd_kill(&w->d);
	(void)snprintf(wipe, sizeof wipe, "rm -r '%s'", w->d.data);
	assert_int_equal(system(wipe), 0);
	assert_true(treatyd_start(&w->d, NULL, NULL));
	for (int i = 0; i < PATIENCE_MS / 50 && stats.alarms == 0; i++) {
		live_nap(50);
		treaty_xa_stats(w->xa, &stats);
	}
	live_nap(500); /* more scans change nothing and say it no more */
	treaty_xa_stats(w->xa, &stats);
	assert_int_equal(stats.alarms, 1);
	assert_int_equal(stats.recovered, 0);
	assert_int_equal(stats.listed, 1);
	assert_int_equal(treaty_status(w->t, treaty_xid(w->tx), &status),
			 TREATY_E_UNKNOWN);
	assert_says("store was replaced or restored");
	assert_int_equal(treaty_commit(w->tx), TREATY_E_UNKNOWN);
	assert_says("store was replaced or restored");
	assert_int_equal(xa_listed(w), 1);
	xa_sql(w, "UPDATE t SET v = 1 WHERE id = 2"); /* it works again */
	xa_release(w);
	/* What the handbook says a person does. */
	xa_by_hand(w, true);
	assert_int_equal(xa_count(w, XA_CHANGED), 5);
	xa_sql(w, "UPDATE t SET v = 0 WHERE id = 1");
	xa_prepared(w);
	OKAY(treaty_rollback(w->tx, NULL));
	xa_until_listed(w, 0);
	xa_release(w);
}

static bool http_says(const struct xa_world *w, const char *request,
		      const char *text)
{
	char *answer = live_http(&w->d, request, NULL);
	bool says = answer && strstr(answer, text);

	free(answer);
	return says;
}

static void until_http_says(const struct xa_world *w, const char *request,
			    const char *text)
{
	const uint64_t end = live_now_ms() + PATIENCE_MS;

	while (!http_says(w, request, text)) {
		if (live_now_ms() > end)
			fail_msg("%s never said %s", request, text);
		live_nap(20);
	}
}

static void test_a_recovery_that_keeps_failing_is_reported(void **state)
{
	struct xa_world *w = *state;

	xa_sql(w, "ALTER VIEW pg_prepared_xacts RENAME TO hidden_xacts");
	until_http_says(w, "GET /api/v1/agents",
			"looking for prepared branches keeps failing");
	assert_true(http_says(w, "GET /api/v1/agents", "does not exist"));
	xa_sql(w, "ALTER VIEW hidden_xacts RENAME TO pg_prepared_xacts");
	for (int ms = 0; http_says(w, "GET /api/v1/agents", "keeps failing");
	     ms += 20) {
		assert_true(ms < PATIENCE_MS);
		live_nap(20);
	}
}

/* Overwrites the files in place, so that device and inode stay, as with a snapshot. */
static void copy_files(const struct xa_world *w, const char *from,
		       const char *to)
{
	char line[300];

	live_print(line, sizeof line,
		   "cd '%s' && mkdir -p %s && cp -p %s/treaty.db* %s", w->d.dir,
		   to, from, to);
	assert_int_equal(system(line), 0);
}

/* The transaction begins before the snapshot's last write, and gets its row after it. */
static void test_a_rolled_back_snapshot_leaves_a_prepared_branch_listed(
	void **state)
{
	struct xa_world *w = *state;
	char request[200], *later;
	int stopped;

	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	later = live_http(
		&w->d, "POST /api/v1/sagas",
		"{\"definition\":{\"Name\":\"n\",\"StartState\":\"s\",\"States\":{\"s\":{\"Type\":\"Succeed\"}}},\"wait_ms\":10000}");
	assert_has(later, "Committed");
	free(later);
	treatyd_signal(&w->d, SIGSTOP);
	assert_int_equal(waitpid(w->d.pid, &stopped, WUNTRACED), w->d.pid);
	copy_files(w, "data", "snapshot");
	treatyd_signal(&w->d, SIGCONT);
	OKAY(treaty_xa_start(w->xa));
	xa_work(w, "UPDATE t SET v = 5 WHERE id = 1");
	OKAY(treaty_xa_end(w->xa));
	treatyd_kill(&w->d);
	copy_files(w, "snapshot", "data");
	assert_true(treatyd_start(&w->d, NULL, NULL));
	until_http_says(w, "GET /api/v1/unfinished", treaty_xid(w->tx));
	assert_true(
		http_says(w, "GET /metrics", "\ntreaty_orphaned_branches 1\n"));
	live_print(request, sizeof request, "GET /api/v1/transactions/%s",
		   treaty_xid(w->tx));
	assert_true(http_says(w, request, "\"other_life\""));
	assert_int_equal(treaty_rollback(w->tx, NULL), TREATY_E_UNKNOWN);
	assert_int_equal(xa_listed(w), 1);
	xa_release(w);
	xa_by_hand(w, true);
	until_http_says(w, "GET /metrics", "\ntreaty_orphaned_branches 0\n");
}

static void test_a_timeout_while_the_program_works_makes_it_vote_no(
	void **state)
{
	xa_both_time_out(*state);
}

static void test_one_phase_commits_at_once_and_the_commit_finds_it_done(
	void **state)
{
	struct xa_world *w = *state;

	xa_both_one_phase(w);
	/* Rolling back what is committed is a contradiction, and said so. */
	xa_begin(w);
	xa_work(w, "UPDATE t SET v = 6 WHERE id = 1");
	OKAY(treaty_xa_end_one_phase(w->xa));
	OKAY(treaty_rollback(w->tx, NULL));
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_ROLLBACK_FAILED);
	xa_release(w);
}

static int commit_and_lose_reply(struct db *db, const struct xa_gid *gid)
{
	assert_int_equal(xa_pg.commit(db, gid), OK);
	return E_UNKNOWN;
}

static void test_P16_an_id_that_may_be_reassigned_proves_no_commit(void **state)
{
	static struct xa_server lossy;
	struct xa_world *w = *state;

	lossy = xa_pg;
	lossy.commit = commit_and_lose_reply;
	xa_recover_stop(w->xa->r);
	w->xa->r->server = &lossy;
	xa_begin(w);
	xa_work(w, XA_CHANGE);
	assert_int_equal(treaty_xa_end_one_phase(w->xa), TREATY_E_UNKNOWN);
	xa_commits(w);

	/* After a crash, this commit looks like another transaction's with the same id. */
	xa_begin(w);
	xa_work(w, XA_CHANGE);
	assert_int_equal(treaty_xa_end_one_phase(w->xa), TREATY_E_UNKNOWN);
	xa_crash(w);
	OKAY(treaty_commit(w->tx));
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMIT_FAILED);
	xa_release(w);
}

static void test_a_transaction_that_replaced_the_branch_is_not_prepared(
	void **state)
{
	static const char *const ends[] = { "ROLLBACK; BEGIN", "COMMIT; BEGIN",
					    "ROLLBACK AND CHAIN",
					    "COMMIT AND CHAIN" };
	struct xa_world *w = *state;

	for (size_t i = 0; i < ARRAY_LEN(ends); i++) {
		xa_begin(w);
		xa_work(w, ends[i]);
		xa_work(w, XA_CHANGE);
		assert_int_equal(treaty_xa_end(w->xa), TREATY_E_STATE);
		assert_says("ended the branch's transaction itself");
		xa_voted_no(w);
	}
	xa_begin(w);
	assert_int_equal(treaty_xa_run(w->xa, "COMMIT"), TREATY_E_STATE);
	assert_int_equal(treaty_xa_run(w->xa, XA_CHANGE), TREATY_E_STATE);
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_STATE);
	xa_voted_no(w);
}

static void test_a_read_only_branch_made_writable_is_prepared(void **state)
{
	struct xa_world *w = *state;

	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	OKAY(treaty_xa_start_read_only(w->xa));
	xa_work(w, "SET TRANSACTION READ WRITE");
	xa_work(w, XA_CHANGE);
	OKAY(treaty_xa_end(w->xa));
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
	xa_commits(w);
}

static void test_a_write_to_a_foreign_table_is_not_committed_early(void **state)
{
	struct xa_world *w = *state;

	xa_work(w, SERVERS_LOOPBACK_SQL
		"CREATE FOREIGN TABLE remote (id int, v int) SERVER loopback "
		"OPTIONS (table_name 't')");
	xa_begin(w);
	xa_work(w, "SELECT * FROM remote");
	OKAY(treaty_xa_end(w->xa));
	OKAY(treaty_xa_start(w->xa));
	xa_work(w, "UPDATE remote SET v = 5 WHERE id = 1");
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_UNSUPPORTED);
	xa_voted_no(w);
}

static void test_P5_a_branch_that_set_a_role_is_finished(void **state)
{
	struct xa_world *w = *state;
	char dsn[256];

	xa_world_handle(w);
	xa_sql(w, "CREATE ROLE tenant");
	xa_sql(w, "CREATE ROLE service LOGIN IN ROLE tenant");
	xa_sql(w, "GRANT ALL ON ALL TABLES IN SCHEMA public TO tenant");
	xa_sql(w, "GRANT EXECUTE ON FUNCTION pg_control_system() TO service");
	(void)snprintf(dsn, sizeof dsn, "postgresql://service%s",
		       strchr(w->dsn, '@'));
	w->pg = native_pg(dsn);
	OKAY(treaty_xa_wrap_pg(w->t, w->pg, &xa_world_options, &w->xa));
	xa_begin(w);
	xa_work(w, "SET LOCAL ROLE tenant");
	xa_work(w, XA_CHANGE);
	OKAY(treaty_xa_end(w->xa));
	xa_commits(w);
	xa_work(w, "SET ROLE tenant");
	xa_both_leave_no_trace(w);
}

static void test_any_transaction_control_in_a_branch(void **state)
{
	xa_both_any_control(*state);
}

static void test_any_role_and_route_follows_the_decision(void **state)
{
	static const char *const settings[] = {
		"SET TRANSACTION READ WRITE",
		"SET LOCAL ROLE \"o'Hara\"",
		"SET ROLE \"o'Hara\"",
		"SET search_path = ''",
		"SET default_transaction_read_only = on",
	};
	/* All but the first two reach the foreign table, which cannot be prepared. */
	static const char *const writes[] = {
		"UPDATE public.t SET v = v + 1 WHERE id = 1",
		"SELECT route.bump('public.t')",
		"UPDATE route.remote SET v = v + 1 WHERE id = 1",
		"SELECT route.bump('route.parent')",
		"SAVEPOINT a; SELECT route.bump('route.alias'); RELEASE a",
	};
	const size_t n = ARRAY_LEN(settings);
	struct xa_world *w = *state;
	char dsn[256];

	xa_world_handle(w);
	sql_script(
		w->eye,
		"CREATE ROLE \"o'Hara\"; CREATE ROLE agent LOGIN IN ROLE \"o'Hara\";"
		"CREATE SCHEMA route AUTHORIZATION \"o'Hara\";" SERVERS_LOOPBACK_SQL
		"CREATE TABLE route.parent (LIKE t) PARTITION BY LIST (id);"
		"CREATE FOREIGN TABLE route.remote PARTITION OF route.parent DEFAULT SERVER loopback"
		" OPTIONS (schema_name 'public', table_name 't');"
		"CREATE VIEW route.alias AS TABLE route.remote;"
		"CREATE FUNCTION route.bump(name text) RETURNS void SECURITY DEFINER LANGUAGE plpgsql"
		" AS $$ BEGIN EXECUTE 'UPDATE ' || name || ' SET v = v + 1 WHERE id = 1'; END $$;"
		"GRANT ALL ON ALL TABLES IN SCHEMA public, route TO \"o'Hara\"");
	live_print(dsn, sizeof dsn, "postgresql://agent%s",
		   strchr(w->dsn, '@'));
	w->pg = native_pg(dsn);
	OKAY(treaty_xa_wrap_pg(w->t, w->pg, &xa_world_options, &w->xa));
	for (size_t i = 0; i < ARRAY_LEN(writes) * n; i++)
		for (enum xa_ending e = 0; e < XA_ENDINGS; e++) {
			const bool yes = xa_both_run_case(w, settings[i % n],
							  writes[i / n], e);

			if (e <= XA_ONE_PHASE)
				assert_int_equal(
					yes, i / n < 2 || e == XA_ONE_PHASE);
			xa_work(w, "RESET ROLE; RESET ALL");
		}
}

static enum loss { LOSS_NONE, LOSS_REPLY, LOSS_REQUEST, LOSSES } loss;

static int lossy_prepare(struct db *db, const struct xa_gid *gid)
{
	if (loss != LOSS_REQUEST)
		assert_int_equal(xa_pg.prepare(db, gid), OK);
	return loss ? E_UNKNOWN : OK;
}

static int lossy_commit(struct db *db, const struct xa_gid *gid)
{
	if (loss != LOSS_REQUEST)
		assert_int_equal(xa_pg.commit(db, gid), OK);
	return loss ? E_UNKNOWN : OK;
}

/* Case i has the decision in bit 0, one phase in bit 1, and the loss above them. Lost requests
 * come last, so that no commit flushes their WAL and a crash frees their transaction ids. */
static void run_losses(struct xa_world *w, bool crash)
{
	struct treaty_tx *tx[4 * LOSSES];
	struct treaty_xa *xa[4 * LOSSES];
	char sql[80];

	xa_sql(w, "DELETE FROM t");
	for (int i = 0; i < 4 * LOSSES; i++)
		OKAY(treaty_xa_connect(w->t, w->dsn, &xa_world_options,
				       &xa[i]));
	for (int i = 0; i < 4 * LOSSES; i++) {
		loss = (enum loss)(i / 4);
		live_print(sql, sizeof sql, "INSERT INTO t VALUES (%d, 0)", i);
		OKAY(treaty_begin(w->t, "xa", 600000, &tx[i]));
		OKAY(treaty_xa_start(xa[i]));
		OKAY(treaty_xa_run(xa[i], sql));
		assert_int_equal(i & 2 ? treaty_xa_end_one_phase(xa[i])
				       : treaty_xa_end(xa[i]),
				 loss ? TREATY_E_UNKNOWN : TREATY_OK);
		(void)treaty_unbind(w->t);
	}
	if (crash)
		xa_crash(w);
	for (int i = 0; i < 4 * LOSSES; i++) {
		treaty_xa_close(xa[i]);
		xa_sql(w, "SELECT pg_current_xact_id()");
	}
	for (int i = 0; i < 4 * LOSSES; i++) {
		const bool one_phase = i & 2,
			   commit = (i & 1) && (one_phase || i < 4);
		const bool done = live_end(w->t, tx[i], commit) ==
				  (commit ? TREATY_STATUS_COMMITTED
					  : TREATY_STATUS_ROLLBACKED);
		const bool may_hang = crash && one_phase && i >= 4;
		bool obeyed;

		live_print(sql, sizeof sql,
			   "SELECT count(*) FROM t WHERE id = %d", i);
		obeyed = xa_count(w, sql) == commit;
		if (done ? !obeyed : !one_phase || (obeyed && !may_hang))
			fail_msg("case %d, crash %d: done %d, obeyed %d", i,
				 crash, done, obeyed);
	}
	xa_until_listed(w, 0);
}

static void test_P16_no_loss_or_crash_gives_a_false_outcome(void **state)
{
	static struct xa_server lossy;
	struct xa_world *w = *state;

	lossy = xa_pg;
	lossy.prepare = lossy_prepare;
	lossy.commit = lossy_commit;
	xa_recover_stop(w->xa->r);
	w->xa->r->server = &lossy;
	run_losses(w, false);
	run_losses(w, true);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		XA_OPEN(test_a_branch_is_committed_or_leaves_no_trace),
		XA_OPEN(test_misuse_is_refused_with_a_clear_error),
		XA_OPEN(test_P1_a_failed_transaction_is_never_taken_for_prepared),
		XA_OPEN(test_P2_a_lost_connection_is_looked_up_and_tried_again),
		XA_OPEN(test_P2_a_connection_lost_before_the_end_votes_no),
		XA_OPEN(test_P3_another_database_of_the_cluster_is_left_alone),
		XA_OPEN(test_P4_an_operators_rollback_is_reported_and_not_hidden),
		XA_OPEN(test_P4_what_was_finished_as_decided_is_done),
		XA_PREPARED(test_P5_another_role_is_refused_at_registration),
		XA_PREPARED(test_P5_a_branch_that_set_a_role_is_finished),
		XA_OPEN(test_a_transaction_that_replaced_the_branch_is_not_prepared),
		XA_OPEN(test_a_read_only_branch_made_writable_is_prepared),
		XA_OPEN(test_any_transaction_control_in_a_branch),
		XA_OPEN(test_a_write_to_a_foreign_table_is_not_committed_early),
		XA_OPEN(test_P6_phase_two_does_not_need_the_programs_session),
		XA_OPEN(test_P7_an_error_at_prepare_is_a_no_with_its_class),
		XA_OPEN(test_P8_what_can_never_be_prepared_is_unsupported),
		XA_OPEN(test_P9_the_same_gid_twice_is_refused_by_the_server),
		XA_OPEN(test_P11_a_branch_that_only_read_takes_no_slot),
		XA_OPEN(test_P12_prepared_work_survives_kill_9_of_the_server),
		XA_OPEN(test_P12_a_commit_decided_while_the_server_is_down_arrives),
		XA_OPEN(test_P13_a_prepare_is_flushed_without_synchronous_commit),
		XA_OPEN(test_P14_a_session_that_timed_out_votes_no),
		XA_OPEN(test_P15_what_prepares_late_is_rolled_back_again_and_again),
		XA_OPEN(test_P15_an_orphan_backend_that_prepares_is_found),
		XA_OPEN(test_P16_an_id_that_may_be_reassigned_proves_no_commit),
		XA_OPEN(test_recovery_leaves_what_is_not_ours_or_not_decided),
		XA_OPEN(test_a_recovery_that_keeps_failing_is_reported),
		XA_OPEN(test_a_replaced_store_leaves_prepared_branches_to_people),
		XA_OPEN(test_a_rolled_back_snapshot_leaves_a_prepared_branch_listed),
		XA_PREPARED(
			test_an_agent_killed_before_the_decision_leaves_nothing),
		XA_PREPARED(
			test_an_agent_killed_after_the_decision_is_committed_by_another),
		XA_OPEN(test_a_coordinator_killed_after_the_prepare_still_decides),
		XA_OPEN(test_a_timeout_while_the_program_works_makes_it_vote_no),
		XA_OPEN(test_one_phase_commits_at_once_and_the_commit_finds_it_done),
		cmocka_unit_test(
			test_P10_a_server_without_slots_is_refused_early), /* restarts it */
		XA_PREPARED(test_any_role_and_route_follows_the_decision),
		XA_OPEN(test_P16_no_loss_or_crash_gives_a_false_outcome),
	};

	return cmocka_run_group_tests(tests, start_servers, servers_down);
}
