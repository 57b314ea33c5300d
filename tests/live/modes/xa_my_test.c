#include "tests/live/support/xa_both.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/* XA on a real MariaDB. M1 … M13 are the facts of this server that a resource
 * manager has to live with; rm-agent/xa/README.md lists them. */

static int start_servers(void **state)
{
	(void)state;
	return servers_start(&servers, SERVERS_MARIADB);
}

static struct db *raw_open(struct xa_world *w)
{
	struct db *db;

	assert_int_equal(db_open(&db, &mem_heap, w->dsn, NULL), OK);
	assert_int_equal(xa_my.set_up(db), OK);
	return db;
}

/* Prepared on a connection that the agent knows nothing of. */
static void raw_prepared(struct xa_world *w, struct db *raw, const char *xid,
			 struct xa_gid *gid, struct xa_mark *mark,
			 const char *sql)
{
	uint64_t session;
	bool wrote;

	(void)w;
	*mark = (struct xa_mark){ .table = "test.treaty_xa" };
	assert_int_equal(xa_my.session(raw, &session, &(uint32_t){ 0 }), OK);
	assert_int_equal(xa_gid_make(gid, bytes_of(xid), 9, session), OK);
	assert_int_equal(xa_my.begin(raw, gid, false), OK);
	assert_int_equal(mysql_query(db_mysql(raw), sql), 0);
	assert_int_equal(xa_my.mark(raw, gid, mark, &wrote), OK);
	assert_int_equal(xa_my.prepare(raw, gid), OK);
}

static void test_a_branch_is_committed_or_leaves_no_trace(void **state)
{
	struct xa_world *w = *state;
	struct treaty_xa_stats stats;

	xa_prepared(w);
	assert_null(treaty_xa_mysql(w->xa)); /* hands off */
	treaty_xa_stats(w->xa, &stats);
	assert_int_equal(stats.pinned, 1);
	xa_commits(w);
	OKAY(treaty_xa_wait(w->xa, PATIENCE_MS));
	assert_ptr_equal(treaty_xa_mysql(w->xa), w->my);
	xa_both_leave_no_trace(w);
}

static void test_M1_a_commit_that_a_reset_has_lost_is_not_called_done(
	void **state)
{
	struct xa_world *w = *state;
	struct treaty_xa_stats stats;

	xa_prepared(w);
	/* What a pool would do, and what docs/guides/xa.md forbids. */
	assert_int_equal(mysql_reset_connection(w->my), 0);
	OKAY(treaty_commit(w->tx));
	for (int ms = 0; ms <= PATIENCE_MS; ms += 20) {
		treaty_xa_stats(w->xa, &stats);
		if (stats.alarms > 0)
			break;
		live_nap(20);
	}
	assert_true(stats.alarms > 0);
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
	/* Only a restart brings it back; then it is committed. */
	xa_crash(w);
	xa_until(w, XA_CHANGED, 5);
	xa_until_listed(w, 0);
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMITTED);
	xa_release(w);
}

static void test_M2_the_branch_of_a_dead_agent_is_committed_and_looked_at(
	void **state)
{
	xa_both_killed_decided(*state);
}

static void test_M2_a_session_lost_after_the_prepare_is_waited_for(void **state)
{
	struct xa_world *w = *state;
	struct buf sql;

	for (int i = 0; i < 5; i++) {
		xa_prepared(w);
		buf_init(&sql, &mem_heap);
		buf_printf(&sql, "KILL %lu", mysql_thread_id(w->my));
		xa_sql(w, buf_text(&sql));
		buf_fini(&sql);
		xa_commits(w); /* races the end of the session */
		treaty_xa_close(w->xa);
		xa_sql(w, "UPDATE t SET v = 0");
		w->my = native_my(w->dsn);
		OKAY(treaty_xa_wrap_mysql(w->t, w->my, &xa_world_options,
					  &w->xa));
	}
}

static void test_M3_a_branch_of_a_living_session_is_not_taken_for_finished(
	void **state)
{
	struct xa_world *w = *state;
	enum xa_answer answer;
	enum xa_trace trace;
	struct xa_mark mark;
	struct xa_gid gid;
	struct db *owner, *other;
	bool listed = false, gone = true;

	owner = raw_open(w);
	other = raw_open(w);
	raw_prepared(w, owner, "other:1:7", &gid, &mark, XA_CHANGE);
	assert_int_equal(xa_my.finish(other, &gid, true, &answer), OK);
	assert_int_equal(answer, XA_ANSWER_NOTA);
	assert_int_equal(xa_my.listed(other, &gid, &listed), OK);
	assert_true(listed);
	assert_int_equal(xa_my.session_gone(other, gid.session, &gone), OK);
	assert_false(gone);
	assert_int_equal(xa_my.trace(other, &gid, &mark, &trace), OK);
	assert_int_equal(trace, XA_TRACE_OPEN);
	/* Ended, it can be finished by another. */
	assert_int_equal(xa_my.evict(other, gid.session), OK);
	for (int i = 0; !gone && i < PATIENCE_MS / 20; i++) {
		live_nap(20);
		assert_int_equal(xa_my.session_gone(other, gid.session, &gone),
				 OK);
	}
	assert_true(gone);
	/* A moment later its branch is nobody's. */
	for (int i = 0; answer != XA_ANSWER_DONE && i < PATIENCE_MS / 20; i++) {
		live_nap(20);
		assert_int_equal(xa_my.finish(other, &gid, true, &answer), OK);
	}
	assert_int_equal(answer, XA_ANSWER_DONE);
	assert_int_equal(xa_my.trace(other, &gid, &mark, &trace), OK);
	assert_int_equal(trace, XA_TRACE_COMMITTED);
	assert_int_equal(xa_count(w, XA_CHANGED), 5);
	db_free(owner);
	db_free(other);
}

/* Two agents of one application; the one that holds the branch has left the
 * coordinator, its session lives on. */
static void test_M3_a_session_that_nobody_can_reach_is_ended(void **state)
{
	struct xa_world *w = *state;
	struct xa_mark mark;
	struct xa_gid gid;
	enum branch_status status = BRANCH_COMMIT_NOTA;
	struct db *owner;
	struct buf why;

	owner = raw_open(w);
	raw_prepared(w, owner, "other:1:8", &gid, &mark, XA_CHANGE);
	buf_init(&why, &mem_heap);
	assert_int_equal(xa_finish(w->xa->r, &gid, &mark, true, 1, &why),
			 BRANCH_COMMIT_NOTA);
	assert_non_null(
		strstr(buf_text(&why), "attached to an open database session"));
	/* The third attempt ends the session, which takes the server a moment. */
	for (unsigned i = 3; status != BRANCH_COMMITTED && i < PATIENCE_MS / 20;
	     i++) {
		status = xa_finish(w->xa->r, &gid, &mark, true, i, &why);
		live_nap(20);
	}
	assert_int_equal(status, BRANCH_COMMITTED);
	assert_int_equal(xa_count(w, XA_CHANGED), 5);
	buf_fini(&why);
	db_free(owner);
}

static void test_M4_a_pinned_connection_waits_for_its_phase_two(void **state)
{
	struct xa_world *w = *state;
	struct treaty_xa_options o = xa_world_options;
	struct treaty_tx *first;

	o.pinned_wait_ms = 200;
	xa_world_handle(w);
	w->my = native_my(w->dsn);
	OKAY(treaty_xa_wrap_mysql(w->t, w->my, &o, &w->xa));
	xa_prepared(w);
	assert_int_not_equal(mysql_query(w->my, "SELECT * FROM t"), 0);
	assert_int_equal(mysql_errno(w->my), 1399);
	first = treaty_unbind(w->t);
	OKAY(treaty_begin(w->t, "second", 60000, &w->tx));
	assert_int_equal(treaty_xa_start(w->xa), TREATY_E_TIMEOUT);
	assert_says("waits for its second phase");
	OKAY(treaty_release(treaty_unbind(w->t)));
	w->tx = first;
	OKAY(treaty_bind(w->tx));
	xa_commits(w);
}

static void test_M4_closing_a_pinned_connection_leaves_it_to_phase_two(
	void **state)
{
	struct xa_world *w = *state;

	xa_prepared(w);
	treaty_xa_close(w->xa);
	w->xa = NULL;
	w->my = NULL;
	assert_int_equal(xa_listed(w), 1);
	xa_commits(w);
}

static void finish_listed(struct xa_world *w)
{
	enum xa_answer answer;
	struct xa_gid *all;
	struct arena arena;
	size_t n;

	arena_init(&arena, &mem_heap, 0);
	assert_int_equal(xa_my.list(w->eye, &arena, &all, &n), OK);
	assert_int_equal(n, 1);
	assert_int_equal(xa_my.finish(w->eye, &all[0], false, &answer), OK);
	assert_int_equal(answer, XA_ANSWER_DONE);
	arena_fini(&arena);
}

static void test_M4_closing_the_handle_leaves_the_branch_to_another(
	void **state)
{
	struct xa_world *w = *state;
	char xid[XID_LEN_MAX + 1] = "";

	xa_prepared(w);
	memcpy(xid, treaty_xid(w->tx), strlen(treaty_xid(w->tx)));
	treaty_xa_close(w->xa);
	OKAY(treaty_close(w->t));
	xa_release(w);
	assert_int_equal(xa_listed(w), 1);
	xa_world_handle(w);
	w->xa = NULL;
	OKAY(treaty_xa_serve(w->t, w->dsn, &xa_world_options));
	OKAY(treaty_join(w->t, xid, &w->tx));
	xa_release(w);
	/* Undecided until its time-out; an operator may do it by hand. */
	finish_listed(w);
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
}

static void kill_session(struct xa_world *w)
{
	struct buf sql;

	buf_init(&sql, &mem_heap);
	buf_printf(&sql, "KILL %lu", mysql_thread_id(w->my));
	xa_sql(w, buf_text(&sql));
	buf_clear(&sql);
	buf_printf(&sql,
		   "SELECT COUNT(*) FROM information_schema.PROCESSLIST"
		   " WHERE ID = %lu",
		   mysql_thread_id(w->my));
	xa_until(w, buf_text(&sql), 0);
	buf_fini(&sql);
	live_nap(200); /* its branch is nobody's a moment later */
}

static void test_M5_a_session_that_dies_before_the_prepare_votes_no(
	void **state)
{
	struct xa_world *w = *state;

	xa_begin(w);
	xa_work(w, XA_CHANGE);
	kill_session(w);
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_CLOSED);
	xa_voted_no(w);
}

static void test_M6_a_read_only_branch_is_ended_in_one_phase(void **state)
{
	struct xa_world *w = *state;
	struct treaty_xa_stats stats;

	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	OKAY(treaty_xa_start_read_only(w->xa));
	xa_work(w, "SELECT * FROM t");
	OKAY(treaty_xa_end(w->xa));
	assert_false(treaty_xa_pinned(w->xa));
	assert_int_equal(xa_listed(w), 0);
	OKAY(treaty_commit(w->tx));
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMITTED);
	xa_release(w);
	treaty_xa_stats(w->xa, &stats);
	assert_int_equal(stats.read_only, 1);

	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	OKAY(treaty_xa_start_read_only(w->xa));
	assert_int_not_equal(mysql_query(w->my, XA_CHANGE), 0);
	assert_int_equal(mysql_errno(w->my), 1792);
	assert_int_equal(treaty_xa_check(w->xa), TREATY_E_STATE);
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_STATE);
	xa_voted_no(w);
}

/* One that only read and did not say so: the trace makes it a writer, so it
 * survives everything that a writer survives. */
static void test_M6_an_orphan_that_only_read_is_committed_all_the_same(
	void **state)
{
	struct xa_world *w = *state;

	xa_begin(w);
	xa_work(w, "SELECT * FROM t");
	OKAY(treaty_xa_end(w->xa));
	kill_session(w);
	OKAY(treaty_commit(w->tx));
	xa_until_listed(w, 0);
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMITTED);
	xa_release(w);
}

#define LOCK_WAITS                                                             \
	"SELECT COUNT(*) FROM information_schema.INNODB_TRX"                   \
	" WHERE trx_state = 'LOCK WAIT'"

static void test_M7_a_deadlock_makes_the_branch_vote_no(void **state)
{
	struct xa_world *w = *state;
	MYSQL *other;

	other = native_my(w->dsn);
	xa_begin(w);
	xa_work(w, XA_CHANGE);
	assert_int_equal(mysql_query(other, "BEGIN"), 0);
	/* The heavier one survives. */
	assert_int_equal(mysql_query(other, "UPDATE t SET v = v + 1 WHERE id "
					    "BETWEEN 2 AND 9"),
			 0);
	assert_int_equal(
		mysql_send_query(other, XA_CHANGE, sizeof XA_CHANGE - 1), 0);
	/* InnoDB's tables are refreshed only when left alone for 100 ms. */
	for (int i = 0; i < PATIENCE_MS / 150 && xa_count(w, LOCK_WAITS) == 0;
	     i++)
		live_nap(150);
	assert_int_not_equal(
		mysql_query(w->my, "UPDATE t SET v = 3 WHERE id = 2"), 0);
	assert_int_equal(mysql_errno(w->my), 1213);
	assert_int_equal(mysql_read_query_result(other), 0);
	assert_int_equal(mysql_query(other, "ROLLBACK"), 0);
	/* Even if the program is sure that it knows better. */
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_STATE);
	assert_says("rollback-only");
	xa_voted_no(w);
	mysql_close(other);
}

static void test_M7_a_statement_that_timed_out_makes_it_vote_no_or_is_forgiven(
	void **state)
{
	struct xa_world *w = *state;
	MYSQL *other;

	other = native_my(w->dsn);
	assert_int_equal(mysql_query(other, "BEGIN"), 0);
	assert_int_equal(mysql_query(other, "UPDATE t SET v = 3 WHERE id = 2"),
			 0);
	xa_work(w, "SET innodb_lock_wait_timeout = 1");
	for (int forgive = 0; forgive < 2; forgive++) {
		xa_begin(w);
		xa_work(w, XA_CHANGE);
		assert_int_not_equal(
			mysql_query(w->my, "UPDATE t SET v = 5 WHERE id = 2"),
			0);
		assert_int_equal(mysql_errno(w->my), 1205);
		assert_int_equal(treaty_xa_check(w->xa), TREATY_E_STATE);
		xa_work(w, "SELECT 1"); /* hides the native error */
		if (forgive == 0) {
			assert_int_equal(treaty_xa_end(w->xa), TREATY_E_STATE);
			xa_voted_no(w);
			continue;
		}
		OKAY(treaty_xa_forgive(w->xa));
		OKAY(treaty_xa_end(w->xa));
		xa_commits(w);
	}
	assert_int_equal(mysql_query(other, "ROLLBACK"), 0);
	assert_int_equal(xa_count(w, "SELECT v FROM t WHERE id = 2"), 0);
	mysql_close(other);
}

static void test_M8_states_that_xa_refuses_are_refused_early(void **state)
{
	struct xa_world *w = *state;
	struct xa_mark mark;
	struct xa_gid gid;
	struct db *a, *b;

	OKAY(treaty_begin(w->t, "xa", 60000, &w->tx));
	xa_work(w, "SET autocommit = 0");
	assert_int_equal(treaty_xa_start(w->xa), TREATY_E_STATE);
	assert_says("autocommit is off");
	xa_work(w, "SET autocommit = 1");
	xa_work(w, "BEGIN");
	assert_int_equal(treaty_xa_start(w->xa), TREATY_E_STATE);
	assert_says("local transaction is open");
	xa_work(w, "ROLLBACK");
	OKAY(treaty_xa_start(w->xa));
	xa_work(w, XA_CHANGE);
	assert_int_not_equal(
		treaty_xa_run(w->xa, "CREATE TABLE nothing (i int)"), OK);
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_STATE);
	xa_voted_no(w);
	/* A gid has one owner. */
	a = raw_open(w);
	b = raw_open(w);
	raw_prepared(w, a, "other:1:7", &gid, &mark, XA_CHANGE);
	assert_int_not_equal(xa_my.begin(b, &gid, false), OK);
	assert_int_equal(db_error(b)->native, 1440);
	assert_int_equal(db_error(b)->err, E_CONFLICT);
	assert_int_equal(xa_my.undo(a, &gid), OK);
	assert_int_equal(xa_listed(w), 0);
	db_free(a);
	db_free(b);
}

static void must(MYSQL *conn, const char *sql)
{
	if (mysql_query(conn, sql))
		fail_msg("%s: %s", sql, mysql_error(conn));
}

static void test_M9_M10_others_branches_are_read_over_and_left_alone(
	void **state)
{
	struct xa_world *w = *state;
	/* raw bytes; our format with parts that are not ours; another
	 * coordinator's */
	static const char *const foreign[] = {
		"X'00FF27',X'0A5C',7",
		"X'00',X'FF',1414681689",
		"'somebody',''",
		"'another.host:1:5','1.1',1414681689",
	};
	MYSQL *raw[ARRAY_LEN(foreign)];
	struct buf sql;

	for (size_t i = 0; i < ARRAY_LEN(foreign); i++) {
		static const char *const steps[] = { "START", "END",
						     "PREPARE" };

		raw[i] = native_my(w->dsn);
		for (size_t k = 0; k < ARRAY_LEN(steps); k++) {
			buf_init(&sql, &mem_heap);
			buf_printf(&sql, "XA %s %s", steps[k], foreign[i]);
			must(raw[i], buf_text(&sql));
			buf_fini(&sql);
		}
	}
	xa_begin(w);
	xa_work(w, XA_CHANGE);
	OKAY(treaty_xa_end(w->xa));
	assert_int_equal(xa_listed(w), 2); /* with the other coordinator's */
	live_nap(1500);                    /* scans */
	OKAY(treaty_commit(w->tx));
	xa_until(w, XA_CHANGED, 5);
	xa_release(w);
	for (size_t i = 0; i < ARRAY_LEN(foreign); i++) {
		buf_init(&sql, &mem_heap);
		buf_printf(&sql, "XA ROLLBACK %s", foreign[i]);
		must(raw[i], buf_text(&sql)); /* still there */
		buf_fini(&sql);
		mysql_close(raw[i]);
	}
}

static void test_M11_prepared_work_survives_kill_9_of_the_server(void **state)
{
	struct xa_world *w = *state;

	xa_prepared(w);
	xa_crash(w);
	assert_int_equal(xa_listed(w), 1);
	xa_commits(w);
}

static void test_M11_weak_settings_are_refused_early(void **state)
{
	struct xa_world *w = *state;
	struct treaty_xa_options o = xa_world_options;
	struct treaty_xa *xa;

	xa_world_handle(w);
	xa_sql(w, "SET GLOBAL innodb_flush_log_at_trx_commit = 2");
	assert_int_equal(treaty_xa_connect(w->t, w->dsn, &o, &xa),
			 TREATY_E_UNSUPPORTED);
	assert_says("set innodb_flush_log_at_trx_commit = 1");
	o.weak_durability = true;
	OKAY(treaty_xa_connect(w->t, w->dsn, &o, &w->xa));
	xa_sql(w, "SET GLOBAL innodb_flush_log_at_trx_commit = 1");
}

static void test_missing_rights_are_named_at_registration(void **state)
{
	struct xa_world *w = *state;
	struct treaty_xa_options o = xa_world_options;
	struct buf dsn;

	xa_world_handle(w);
	xa_sql(w, "CREATE USER clerk@'%' IDENTIFIED BY 'c'");
	xa_sql(w, "GRANT ALL ON test.* TO clerk@'%'");
	buf_init(&dsn, &mem_heap);
	buf_put_text(&dsn, "mysql://clerk:c@");
	buf_put_text(&dsn, strchr(w->dsn, '@') + 1);
	assert_int_equal(treaty_xa_connect(w->t, buf_text(&dsn), &o, &w->xa),
			 TREATY_E_DENIED);
	assert_says("GRANT PROCESS");
	xa_sql(w, "GRANT PROCESS ON *.* TO clerk@'%'");
	if (xa_count(w, "SELECT @@version NOT LIKE '%MariaDB%'")) {
		assert_int_equal(
			treaty_xa_connect(w->t, buf_text(&dsn), &o, &w->xa),
			TREATY_E_DENIED);
		assert_says("GRANT XA_RECOVER_ADMIN");
		xa_sql(w, "GRANT XA_RECOVER_ADMIN ON *.* TO clerk@'%'");
	}
	o.table = "not_there";
	o.no_create_table = true;
	assert_int_equal(treaty_xa_connect(w->t, buf_text(&dsn), &o, &w->xa),
			 TREATY_E_NOTFOUND);
	assert_says("CREATE TABLE IF NOT EXISTS `test`.`not_there`");
	OKAY(treaty_xa_connect(w->t, buf_text(&dsn), &xa_world_options,
			       &w->xa));
	w->my = treaty_xa_mysql(w->xa);
	xa_prepared(w);
	xa_commits(w);
	buf_fini(&dsn);
}

static void test_M12_a_blocked_prepare_is_a_no(void **state)
{
	struct xa_world *w = *state;
	MYSQL *backup;

	backup = native_my(w->dsn);
	xa_work(w, "SET lock_wait_timeout = 1");
	xa_begin(w);
	xa_work(w, XA_CHANGE);
	/* So that only the prepare is left to be blocked. */
	assert_int_equal(xa_my.mark(w->xa->db, &w->xa->gid, &w->xa->mark,
				    &(bool){ false }),
			 OK);
	must(backup, "FLUSH TABLES WITH READ LOCK");
	assert_int_equal(xa_my.prepare(w->xa->db, &w->xa->gid), E_TIMEOUT);
	must(backup, "UNLOCK TABLES");
	assert_int_equal(treaty_xa_end(w->xa), TREATY_E_STATE);
	xa_voted_no(w);
	assert_int_equal(
		xa_count(w, "SELECT COUNT(*) FROM treaty_xa WHERE gtrid = ''"),
		0);
	mysql_close(backup);
}

static char log_text[65536];
static size_t log_len;

static void keep_log(void *ctx, struct bytes line)
{
	(void)ctx;
	if (line.len < sizeof log_text - log_len - 1) {
		memcpy(log_text + log_len, line.data, line.len);
		log_len += line.len;
	}
}

static void test_M13_tables_that_are_no_part_of_it_are_warned_of(void **state)
{
	struct xa_world *w = *state;

	xa_sql(w, "CREATE TABLE ledger (i int) ENGINE = MyISAM");
	log_set_sink(keep_log, NULL);
	xa_world_agent(w);
	log_set_sink(NULL, NULL);
	assert_non_null(strstr(log_text, "tables that are not InnoDB"));
	assert_non_null(strstr(log_text, "first=ledger"));
	for (int i = 0; i < 4; i++) {
		const bool prepared = i & 1, myisam = i & 2;

		memset(log_text, 0, sizeof log_text);
		log_len = 0;
		log_set_sink(keep_log, NULL);
		xa_begin(w);
		xa_work(w,
			myisam ? "INSERT INTO ledger VALUES (1)" : XA_CHANGE);
		OKAY(prepared ? treaty_xa_end(w->xa)
			      : treaty_xa_rollback(w->xa));
		OKAY(treaty_rollback(w->tx, NULL));
		OKAY(treaty_xa_wait(w->xa, PATIENCE_MS));
		log_set_sink(NULL, NULL);
		assert_int_equal(strstr(log_text, "left writes") != NULL,
				 myisam);
		xa_release(w);
	}
	assert_int_equal(xa_count(w, "SELECT COUNT(*) FROM ledger"), 2);
	xa_sql(w, "DROP TABLE ledger");
}

static void test_recovery_of_another_databases_branch_raises_no_alarm(
	void **state)
{
	struct xa_world *w = *state;
	struct xa_mark mark = { .table = "test.neighbour_xa" };
	struct db *owner = raw_open(w);
	struct treaty_xa_stats stats;
	struct xa_gid gid;
	uint64_t session;
	bool wrote, gone;

	xa_sql(w, "CREATE TABLE neighbour_xa LIKE treaty_xa");
	xa_prepared(w);
	assert_int_equal(xa_my.session(owner, &session, &(uint32_t){ 0 }), OK);
	assert_int_equal(
		xa_gid_make(&gid, bytes_of(treaty_xid(w->tx)), 9, session), OK);
	assert_int_equal(xa_my.begin(owner, &gid, false), OK);
	assert_int_equal(xa_my.mark(owner, &gid, &mark, &wrote), OK);
	assert_int_equal(xa_my.prepare(owner, &gid), OK);
	/* Polling must not freeze the server's snapshot of the live session. */
	live_nap(150);
	assert_int_equal(xa_my.session_gone(w->eye, session, &gone), OK);
	assert_false(gone);
	db_free(owner);
	for (int ms = 0; !gone && ms < PATIENCE_MS; ms += 20) {
		live_nap(20);
		assert_int_equal(xa_my.session_gone(w->eye, session, &gone),
				 OK);
	}
	assert_true(gone);
	xa_commits(w);
	OKAY(treaty_xa_recover(w->xa)); /* waits for a running scan */
	assert_int_equal(xa_count(w, "SELECT COUNT(*) FROM neighbour_xa"), 1);
	treaty_xa_stats(w->xa, &stats);
	assert_int_equal(stats.alarms, 0);
}

static void test_an_agent_killed_before_the_decision_leaves_nothing(
	void **state)
{
	struct xa_world *w = *state;

	xa_both_killed_undecided(w);
	xa_world_close(w);

	xa_world_prepare(w);
	xa_child(w, XA_DIES_ACTIVE);
	xa_sql(w, "UPDATE t SET v = v WHERE id = 1"); /* waits for its lock */
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
}

static void test_an_operators_rollback_is_reported_and_not_hidden(void **state)
{
	struct xa_world *w = *state;

	xa_prepared(w);
	kill_session(w);
	xa_by_hand(w, false);
	OKAY(treaty_commit(w->tx));
	xa_until_status(w, treaty_xid(w->tx), TREATY_STATUS_COMMIT_FAILED);
	xa_release(w);
}

static void test_what_was_committed_by_hand_is_done(void **state)
{
	struct xa_world *w = *state;

	xa_prepared(w);
	kill_session(w);
	xa_by_hand(w, true);
	xa_commits(w);
}

static void test_recovery_finishes_what_its_session_still_holds(void **state)
{
	struct xa_world *w = *state;
	struct buf text;

	xa_prepared(w);
	/* The coordinator has forgotten the branch, but gave its number: so it
	 * was rolled back, by its word. */
	treatyd_kill(&w->d);
	buf_init(&text, &mem_heap);
	buf_printf(&text, "rm -rf %s", w->d.data);
	assert_int_equal(system(buf_text(&text)), 0);
	buf_clear(&text);
	buf_printf(&text, "--first-id=%s", strrchr(treaty_xid(w->tx), ':') + 1);
	assert_true(treatyd_start(&w->d, buf_text(&text), NULL));
	buf_fini(&text);
	xa_until_listed(w, 0);
	OKAY(treaty_xa_wait(w->xa, PATIENCE_MS));
	assert_int_equal(xa_count(w, XA_CHANGED), 0);
	xa_until_recovered(w, 1);
	xa_release(w);
}

static void test_a_timeout_while_the_program_works_makes_it_vote_no(
	void **state)
{
	xa_both_time_out(*state);
}

static void test_one_phase_commits_at_once_and_the_commit_finds_it_done(
	void **state)
{
	xa_both_one_phase(*state);
}

static void test_a_call_that_fails_after_its_first_result_is_an_error(
	void **state)
{
	static const char *const calls[] = { "CALL late(1)", "CALL late(2)",
					     "CALL late(1)", "CALL late(2)" };
	struct xa_world *w = *state;
	struct db_stmt stmt = { .sql = BYTES("CALL late(0)") };
	struct db_result result;
	struct arena arena;

	/* 1 fails between two results, and 2 in the middle of one. */
	xa_work(w, "CREATE PROCEDURE late(n INT) BEGIN SELECT 1; "
		   "IF n = 1 THEN SIGNAL SQLSTATE '45000'; END IF; "
		   "SELECT id, (SELECT v FROM t b WHERE n = 2 AND b.id < a.id) "
		   "FROM t a; END");
	arena_init(&arena, &mem_heap, 0);
	assert_int_equal(db_exec(w->eye, &stmt, &arena, &result), OK);
	for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
		stmt.sql = bytes_of(calls[i]);
		assert_int_not_equal(db_exec(w->eye, &stmt, &arena, &result),
				     OK);
		xa_begin(w);
		OKAY(treaty_xa_run(w->xa, "CALL late(0)"));
		assert_int_not_equal(treaty_xa_run(w->xa, calls[i]), TREATY_OK);
		xa_work(w, XA_CHANGE);
		assert_int_equal(treaty_xa_end(w->xa), TREATY_E_STATE);
		xa_voted_no(w);
	}
	arena_fini(&arena);
}

static void test_sql_select_limit_raises_no_alarm(void **state)
{
	struct xa_world *w = *state;

	xa_work(w, "SET sql_select_limit = 0");
	xa_prepared(w);
	xa_commits(w);
	xa_both_leave_no_trace(w);
}

/* Stored procedures often turn autocommit off. */
static void test_phase_two_leaves_no_lock_with_autocommit_off(void **state)
{
	struct xa_world *w = *state;

	xa_begin(w);
	xa_work(w, "SET autocommit = 0, completion_type = 'CHAIN'");
	xa_work(w, XA_CHANGE);
	OKAY(treaty_xa_end(w->xa));
	OKAY(treaty_rollback(w->tx, "test"));
	OKAY(treaty_xa_wait(w->xa, 60000));
	OKAY(db_command(w->eye, "SET innodb_lock_wait_timeout = 5"));
	OKAY(db_command(
		w->eye,
		"INSERT INTO treaty_xa (gtrid, bqual) VALUES ('next', 'branch')"));
	assert_false(treaty_xa_mysql(w->xa)->server_status &
		     SERVER_STATUS_IN_TRANS);
	assert_int_equal(xa_listed(w), 0);
}

static void test_any_transaction_control_in_a_branch(void **state)
{
	xa_both_any_control(*state);
}

static void test_any_setting_and_engine_follows_the_decision(void **state)
{
	static const char *const settings[][2] = {
		{ "SET autocommit = 0", "SET autocommit = 1" },
		{ "SET autocommit = 0, completion_type = 'CHAIN'",
		  "SET autocommit = 1, completion_type = DEFAULT" },
		{ "SET sql_select_limit = 0",
		  "SET sql_select_limit = DEFAULT" },
		{ "SET sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES'",
		  "SET sql_mode = DEFAULT" },
		{ "SET character_set_results = utf16", "SET NAMES utf8mb4" },
		{ "SET SESSION TRANSACTION READ ONLY",
		  "SET SESSION TRANSACTION READ WRITE" },
		{ "USE information_schema", "USE test" },
	};
	static const char *const engines[] = { "InnoDB", "MyISAM" };
	static const char copies[] = "SELECT COUNT(*) FROM copies";
	const size_t cases = ARRAY_LEN(settings) * XA_ENDINGS;
	struct xa_world *w = *state;
	char sql[80];

	xa_work(w,
		"CREATE PROCEDURE bump() BEGIN INSERT INTO copies VALUES (1); UPDATE t SET v = v + 1 WHERE id = 1; END");
	for (size_t e = 0; e < ARRAY_LEN(engines); e++) {
		live_print(sql, sizeof sql,
			   "CREATE TABLE copies (n int) ENGINE = %s",
			   engines[e]);
		xa_work(w, sql);
		for (size_t i = 0; i < cases; i++) {
			const char *const *setting = settings[i / XA_ENDINGS];
			const enum xa_ending ending = i % XA_ENDINGS;
			const int64_t surplus =
				xa_count(w, copies) - xa_count(w, XA_CHANGED);
			bool left;

			memset(log_text, 0, sizeof log_text);
			log_len = 0;
			log_set_sink(keep_log, NULL);
			if (xa_both_run_case(w, setting[0], "CALL test.bump()",
					     ending) !=
			    (ending <= XA_ONE_PHASE))
				fail_msg("%s, ending %d has the wrong vote: %s",
					 setting[0], ending,
					 treaty_last_error());
			log_set_sink(NULL, NULL);
			left = xa_count(w, copies) - xa_count(w, XA_CHANGED) >
			       surplus;
			if (left != (strstr(log_text, "left writes") != NULL))
				fail_msg(
					"%s, %s, ending %d: the log is wrong about an incomplete rollback",
					engines[e], setting[0], ending);
			xa_work(w, setting[1]);
		}
		xa_work(w, "DROP TABLE copies");
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		XA_OPEN(test_a_branch_is_committed_or_leaves_no_trace),
		XA_PREPARED(
			test_M2_the_branch_of_a_dead_agent_is_committed_and_looked_at),
		XA_OPEN(test_M2_a_session_lost_after_the_prepare_is_waited_for),
		XA_OPEN(test_M3_a_branch_of_a_living_session_is_not_taken_for_finished),
		XA_OPEN(test_M3_a_session_that_nobody_can_reach_is_ended),
		XA_PREPARED(
			test_M4_a_pinned_connection_waits_for_its_phase_two),
		XA_OPEN(test_M4_closing_a_pinned_connection_leaves_it_to_phase_two),
		XA_OPEN(test_M4_closing_the_handle_leaves_the_branch_to_another),
		XA_OPEN(test_M5_a_session_that_dies_before_the_prepare_votes_no),
		XA_OPEN(test_M6_a_read_only_branch_is_ended_in_one_phase),
		XA_OPEN(test_M6_an_orphan_that_only_read_is_committed_all_the_same),
		XA_OPEN(test_M7_a_deadlock_makes_the_branch_vote_no),
		XA_OPEN(test_M7_a_statement_that_timed_out_makes_it_vote_no_or_is_forgiven),
		XA_OPEN(test_a_call_that_fails_after_its_first_result_is_an_error),
		XA_OPEN(test_sql_select_limit_raises_no_alarm),
		XA_OPEN(test_any_transaction_control_in_a_branch),
		XA_OPEN(test_phase_two_leaves_no_lock_with_autocommit_off),
		XA_OPEN(test_M8_states_that_xa_refuses_are_refused_early),
		XA_OPEN(test_M9_M10_others_branches_are_read_over_and_left_alone),
		XA_OPEN(test_M11_prepared_work_survives_kill_9_of_the_server),
		XA_PREPARED(test_M11_weak_settings_are_refused_early),
		XA_PREPARED(test_missing_rights_are_named_at_registration),
		XA_OPEN(test_M12_a_blocked_prepare_is_a_no),
		XA_PREPARED(
			test_M13_tables_that_are_no_part_of_it_are_warned_of),
		XA_PREPARED(
			test_an_agent_killed_before_the_decision_leaves_nothing),
		XA_OPEN(test_an_operators_rollback_is_reported_and_not_hidden),
		XA_OPEN(test_recovery_of_another_databases_branch_raises_no_alarm),
		XA_OPEN(test_what_was_committed_by_hand_is_done),
		XA_OPEN(test_recovery_finishes_what_its_session_still_holds),
		XA_OPEN(test_a_timeout_while_the_program_works_makes_it_vote_no),
		XA_OPEN(test_one_phase_commits_at_once_and_the_commit_finds_it_done),
		XA_OPEN(test_M1_a_commit_that_a_reset_has_lost_is_not_called_done),
		XA_OPEN(test_any_setting_and_engine_follows_the_decision),
	};

	return cmocka_run_group_tests(tests, start_servers, servers_down);
}
