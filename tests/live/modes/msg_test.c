#include "base/buf.h"
#include "base/hash.h"
#include "tests/fakes/asserts.h"
#include "tests/live/support/child.h"
#include "tests/live/support/example.h"
#include "tests/live/support/live.h"
#include "tests/live/support/post.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"
#include "tests/live/support/wire.h"

#include <stdio.h>
#include <stdlib.h>

#include <sqlite3.h>

#include <treaty/at.h>
#include <treaty/sqlite.h>

/*
 * Messages with a real treatyd and three real databases: what has left wallet 0
 * in a local transaction arrives in wallet 1, once, whoever dies.
 *
 * The program also is the producer and consumer that gets killed; see serve().
 * SEED=n repeats the random choices.
 */

static uint64_t seed = 20261121;

/* ---- the world ---- */

struct world {
	struct treatyd d;
	struct treaty *t;
	struct post p[CASHIER_KINDS];
};

static void start_daemon(struct world *w)
{
	assert_true(treatyd_start(&w->d, "--retry-first=20ms",
				  "--retry-max=100ms", "--command-timeout=20s",
				  "--timeout=5s", NULL));
}

/* Everything fresh; an agent that produces, and nobody who consumes yet. */
static void world_prepare(struct world *w)
{
	memset(w, 0, sizeof *w);
	EACH_KIND(kind)
		post_init(&w->p[kind], kind, cashier_dsn(kind));
	cashier_tables_all();
	start_daemon(w);
	w->t = live_open(w->d.agents, "shop", 4);
}

static void world_open(struct world *w)
{
	world_prepare(w);
	EACH_KIND(kind) {
		post_consume(&w->p[kind], w->t);
		post_produce(&w->p[kind], w->t);
	}
}

static void world_close(struct world *w)
{
	OKAY(treaty_close(w->t));
	treatyd_remove(&w->d);
}

/* ---- looking ---- */

static int status_of(struct world *w, const char *xid)
{
	int status = 0;

	assert_int_equal(treaty_status(w->t, xid, &status), TREATY_OK);
	return status;
}

/* So much has left, and arrived, in each database. */
static void want_moved(int64_t sum)
{
	EACH_KIND(kind) {
		assert_int_equal(cashier_left(kind), sum);
		assert_int_equal(cashier_arrived(kind), sum);
	}
}

static void copy_xid(char out[TREATY_XID_MAX + 1], const struct treaty_msg *m)
{
	memcpy(out, treaty_msg_xid(m), strlen(treaty_msg_xid(m)) + 1);
}

/* A local transaction that has paid, and is still open. */
static struct cashier paid(enum cashier_kind kind, struct treaty_msg *m)
{
	struct cashier c;

	assert_int_equal(cashier_enter(&c, kind, cashier_dsn(kind)), OK);
	OKAY(post_barrier(m, &c));
	assert_int_equal(post_pay(&c, 10), OK);
	return c;
}

/* The same of a message that is asked about after so many ms; if the question
 * was there before it had paid, the next one has more time. */
static struct cashier paid_in_time(struct world *w, enum cashier_kind kind,
				   uint32_t ms, struct treaty_msg **m)
{
	struct cashier c;

	for (; ms < PATIENCE_MS; ms *= 2) {
		*m = post_prepare(&w->p[kind], w->t, ms, 10);
		assert_non_null(*m);
		assert_int_equal(cashier_enter(&c, kind, cashier_dsn(kind)),
				 OK);
		if (post_barrier(*m, &c) == TREATY_OK)
			break;
		(void)cashier_leave(&c, E_ROLLED_BACK);
		treaty_msg_free(*m);
	}
	assert_int_equal(post_pay(&c, 10), OK);
	return c;
}

/* ---- the plain ways ---- */

static void test_a_message_goes_with_its_local_transaction(void **state)
{
	struct world *w = *state;
	struct treaty_msg *m;

	EACH_KIND(kind) {
		m = post_prepare(&w->p[kind], w->t, 60000, 10);
		assert_non_null(m);
		assert_int_equal(status_of(w, treaty_msg_xid(m)),
				 TREATY_STATUS_BEGIN);
		assert_int_equal(post_local(&w->p[kind], m, 10, false),
				 TREATY_OK);
		assert_int_equal(live_settled(w->t, treaty_msg_xid(m)),
				 TREATY_STATUS_COMMITTED);
		treaty_msg_free(m);

		m = post_prepare(&w->p[kind], w->t, 60000, 10);
		assert_int_equal(post_local(&w->p[kind], m, 10, true),
				 TREATY_E_DENIED);
		assert_int_equal(live_settled(w->t, treaty_msg_xid(m)),
				 TREATY_STATUS_ROLLBACKED);
		treaty_msg_free(m);
		assert_int_equal(w->p[kind].calls, 1);
	}
	want_moved(10);
}

/* The same by hand, on each database. */
static void test_the_barrier_and_submit_may_be_called_apart(void **state)
{
	struct world *w = *state;

	EACH_KIND(kind) {
		struct treaty_msg *m =
			post_prepare(&w->p[kind], w->t, 60000, 10);
		struct cashier c;

		c = paid(kind, m);
		assert_int_equal(w->p[kind].calls, 0);
		assert_int_equal(cashier_commit(&c), OK);
		assert_int_equal(treaty_msg_submit(m), TREATY_OK);
		assert_int_equal(treaty_msg_abort(m, "late"), TREATY_E_STATE);
		assert_int_equal(live_settled(w->t, treaty_msg_xid(m)),
				 TREATY_STATUS_COMMITTED);
		cashier_close(&c);
		treaty_msg_free(m);
	}
	want_moved(10);
}

static void test_what_is_published_arrives(void **state)
{
	struct world *w = *state;
	char xid[TREATY_XID_MAX + 1];

	EACH_KIND(kind) {
		struct treaty_msg_delivery d = post_delivery(&w->p[kind]);

		assert_int_equal(treaty_msg_publish(w->t, "gift", &d, xid),
				 TREATY_OK);
		assert_int_equal(live_settled(w->t, xid),
				 TREATY_STATUS_COMMITTED);
		assert_int_equal(cashier_arrived(kind), 10);
		assert_non_null(strstr(w->p[kind].key, xid));
	}
}

/* Without a thread of its own the agent runs consumers and answers for
 * producers in treaty_process(). */
static void test_a_program_with_its_own_loop_needs_no_thread(void **state)
{
	struct world *w = *state;
	struct treaty_options o;
	struct treaty_msg *m;
	struct cashier c;
	struct treaty *t;

	treaty_options_init(&o, sizeof o);
	o.address = w->d.agents;
	o.application = "loop";
	o.threads = 0;
	assert_int_equal(treaty_open(&t, &o), TREATY_OK);
	post_consume(&w->p[CASHIER_SQLITE], t);
	post_produce(&w->p[CASHIER_SQLITE], t);
	m = post_prepare(&w->p[CASHIER_SQLITE], t, 300, 10);
	assert_non_null(m);
	c = paid(CASHIER_SQLITE, m);
	assert_int_equal(cashier_leave(&c, OK), OK);
	treaty_msg_free(m);
	for (int i = 0; i < 20000 && w->p[CASHIER_SQLITE].calls == 0; i++) {
		(void)!treaty_process(t, 20);
		live_nap(5);
	}
	assert_int_equal(cashier_arrived(CASHIER_SQLITE), 10);
	assert_int_equal(treaty_close(t), TREATY_OK);
}

/* ---- a producer that is silent ---- */

static void test_who_never_submits_is_asked(void **state)
{
	struct world *w = *state;

	EACH_KIND(kind) {
		struct treaty_msg *sent, *never;
		char xids[2][TREATY_XID_MAX + 1];
		struct cashier c = paid_in_time(w, kind, 300, &sent);

		never = post_prepare(&w->p[kind], w->t, 300, 10);
		assert_non_null(never);
		copy_xid(xids[0], sent);
		copy_xid(xids[1], never);
		assert_int_equal(cashier_commit(&c), OK);
		treaty_msg_free(sent); /* forgotten, not aborted */
		assert_int_equal(live_settled(w->t, xids[0]),
				 TREATY_STATUS_COMMITTED);
		assert_int_equal(live_settled(w->t, xids[1]),
				 TREATY_STATUS_ROLLBACKED);
		/* Too late now, and it is told before anything is done. */
		assert_int_equal(cashier_begin(&c), OK);
		assert_int_equal(post_barrier(never, &c), TREATY_E_ROLLED_BACK);
		cashier_rollback(&c);
		assert_int_equal(treaty_msg_submit(never),
				 TREATY_E_ROLLED_BACK);
		treaty_msg_free(never);
		cashier_close(&c);
	}
	want_moved(10);
}

/* The question comes while the local transaction is open: no answer is given
 * before its end, and then the true one. */
static void open_while_asked(struct world *w, enum cashier_kind kind,
			     bool commit)
{
	struct treaty_msg *m;
	struct cashier c = paid_in_time(w, kind, 200, &m);
	const uint64_t checks = live_stat(&w->d, "checks");
	const uint64_t end = live_now_ms() + PATIENCE_MS;

	/* A second question follows only an answer to the first. */
	while (live_stat(&w->d, "checks") < checks + 2) {
		assert_true(live_now_ms() < end);
		live_nap(20);
	}
	assert_int_equal(status_of(w, treaty_msg_xid(m)), TREATY_STATUS_BEGIN);
	if (commit)
		assert_int_equal(cashier_commit(&c), OK);
	else
		cashier_rollback(&c);
	cashier_close(&c);
	assert_int_equal(live_settled(w->t, treaty_msg_xid(m)),
			 commit ? TREATY_STATUS_COMMITTED
				: TREATY_STATUS_ROLLBACKED);
	treaty_msg_free(m);
}

static void test_a_check_back_follows_a_rotated_password(void **state)
{
	struct world *w = *state;
	struct post *p = &w->p[CASHIER_MYSQL];
	const char *server = strchr(servers.mariadb, '@');
	char xid[TREATY_XID_MAX + 1];
	struct treaty_msg *m;
	struct cashier c;

	(void)sql_ask(servers.mariadb,
		      "CREATE USER rotated IDENTIFIED BY 'second'");
	(void)sql_ask(servers.mariadb, "GRANT ALL ON test.* TO rotated");
	post_consume(p, w->t);
	live_print(p->dsn, sizeof p->dsn, "mysql://rotated:first%s", server);
	post_produce(p, w->t);
	live_print(p->dsn, sizeof p->dsn, "mysql://rotated:second%s", server);
	m = post_prepare(p, w->t, 60000, 10);
	OKAY(post_local(p, m, 10, false));
	treaty_msg_free(m);

	c = paid_in_time(w, CASHIER_MYSQL, 200, &m);
	assert_int_equal(cashier_commit(&c), OK);
	cashier_close(&c);
	copy_xid(xid, m);
	treaty_msg_free(m);
	assert_int_equal(live_settled(w->t, xid), TREATY_STATUS_COMMITTED);
	assert_int_equal(cashier_left(CASHIER_MYSQL), 20);
}

static void test_an_open_local_transaction_is_waited_for(void **state)
{
	struct world *w = *state;

	EACH_KIND(kind) {
		open_while_asked(w, kind, true);
		open_while_asked(w, kind, false);
	}
	want_moved(10);
}

static void test_without_a_producer_it_is_dropped_in_time(void **state)
{
	struct world *w = *state;
	const struct treaty_msg_options o = { .size = sizeof o,
					      .timeout_ms = 2000 };
	struct treaty_msg_delivery d;
	struct treaty_msg *m;

	d = post_delivery(&w->p[0]);
	assert_int_equal(treaty_msg_prepare(w->t, &o, &m), TREATY_OK);
	assert_int_equal(treaty_msg_add(m, &d, NULL), TREATY_OK);
	assert_int_equal(live_settled(w->t, treaty_msg_xid(m)),
			 TREATY_STATUS_TIMEOUT_ROLLBACKED);
	assert_int_equal(treaty_msg_submit(m), TREATY_E_ROLLED_BACK);
	treaty_msg_free(m);
	assert_int_equal(w->p[0].calls, 0);
}

/* ---- work that replaces the local transaction ---- */

struct restart {
	struct cashier c;
	const char *sql[3];
	bool ignores_errors;
	int rc;
};

static int restart_work(struct restart *r)
{
	assert_int_equal(post_pay(&r->c, 10), 0);
	for (size_t i = 0; i < ARRAY_LEN(r->sql) && r->sql[i]; i++)
		assert_true(db_command(r->c.db, r->sql[i]) == OK ||
			    r->ignores_errors);
	return r->rc;
}

static int restart_pg(void *ctx, struct pg_conn *conn)
{
	(void)conn;
	return restart_work(ctx);
}

static int restart_mysql(void *ctx, struct st_mysql *conn)
{
	(void)conn;
	return restart_work(ctx);
}

static int restart_sqlite(void *ctx, struct sqlite3 *conn)
{
	(void)conn;
	return restart_work(ctx);
}

static int send_restart(struct treaty_msg *m, struct restart *r)
{
	if (r->c.kind == CASHIER_PG)
		return treaty_msg_local_pg(m, r->c.native, restart_pg, r);
	if (r->c.kind == CASHIER_MYSQL)
		return treaty_msg_local_mysql(m, r->c.native, restart_mysql, r);
	return treaty_msg_local_sqlite(m, r->c.native, restart_sqlite, r);
}

static void expect_restart(struct world *w, const char *end, int returned,
			   int want, int status)
{
	struct treaty_msg *all[CASHIER_KINDS];

	EACH_KIND(kind) {
		struct restart r = { .sql = { end, "BEGIN" }, .rc = returned };
		struct treaty_msg *m;

		cashier_open(&r.c, kind, cashier_dsn(kind));
		m = all[kind] = post_prepare(&w->p[kind], w->t, 4000, 10);
		assert_non_null(m);
		assert_int_equal(send_restart(m, &r), want);
		cashier_close(&r.c);
	}
	EACH_KIND(kind) {
		assert_int_equal(live_settled(w->t, treaty_msg_xid(all[kind])),
				 status);
		treaty_msg_free(all[kind]);
	}
}

static void test_a_message_follows_its_row_if_the_work_begins_again(
	void **state)
{
	expect_restart(*state, "ROLLBACK", OK, TREATY_E_STATE,
		       TREATY_STATUS_ROLLBACKED);
	expect_restart(*state, "ROLLBACK", TREATY_E_DENIED, TREATY_E_DENIED,
		       TREATY_STATUS_ROLLBACKED);
	want_moved(0);
	expect_restart(*state, "COMMIT", OK, OK, TREATY_STATUS_COMMITTED);
	expect_restart(*state, "COMMIT", TREATY_E_DENIED, TREATY_E_STATE,
		       TREATY_STATUS_COMMITTED);
	want_moved(20);
}

/* The work pays, runs each sequence of three statements, and succeeds or fails. */
static void test_a_message_follows_its_payment_after_any_control(void **state)
{
	static const char *const sql[] = { "COMMIT", "ROLLBACK", "BEGIN",
					   "DELETE FROM missing" };
	enum { N = ARRAY_LEN(sql), CASES = 2 * N * N * N };
	struct treaty_msg *sent[CASHIER_KINDS][CASES];
	bool paid[CASHIER_KINDS][CASES];
	struct world *w = *state;

	EACH_KIND(kind) {
		struct restart r = { .ignores_errors = true };

		cashier_open(&r.c, kind, cashier_dsn(kind));
		for (size_t i = 0; i < CASES; i++) {
			const int64_t before = cashier_balance(&r.c, 0);
			int rc;

			r.rc = i % 2 ? TREATY_E_DENIED : OK;
			for (size_t k = 0, rest = i / 2; k < 3; k++, rest /= N)
				r.sql[k] = sql[rest % N];
			sent[kind][i] =
				post_prepare(&w->p[kind], w->t, 4000, 10);
			rc = send_restart(sent[kind][i], &r);
			assert_int_equal(db_state(r.c.db), DB_IDLE);
			paid[kind][i] = cashier_balance(&r.c, 0) != before;
			if (rc == (paid[kind][i] ? TREATY_E_DENIED : OK))
				fail_msg("%s: %s; %s; %s returns %d",
					 cashier_kind_name(kind), r.sql[0],
					 r.sql[1], r.sql[2], rc);
		}
		cashier_close(&r.c);
	}
	EACH_KIND(kind) {
		for (size_t i = 0; i < CASES; i++) {
			if (live_settled(w->t, treaty_msg_xid(sent[kind][i])) !=
			    (paid[kind][i] ? TREATY_STATUS_COMMITTED
					   : TREATY_STATUS_ROLLBACKED))
				fail_msg(
					"%s: message %zu differs from its payment",
					cashier_kind_name(kind), i);
			treaty_msg_free(sent[kind][i]);
		}
		assert_true(cashier_left(kind) > 0 && cashier_conserved(kind));
	}
}

/* ---- a database that dies under the local transaction ---- */

static int crash(struct cashier *c)
{
	static const char *const names[] = { "postgresql", "mariadb" };
	int rc = post_pay(c, 10);

	return rc == OK ? servers_kill(&servers, names[c->kind]) : rc;
}

static int crash_pg(void *ctx, struct pg_conn *conn)
{
	(void)conn;
	return crash(ctx);
}

static int crash_mysql(void *ctx, struct st_mysql *conn)
{
	(void)conn;
	return crash(ctx);
}

/* COMMIT is not answered: neither submitted nor aborted, but found out. */
static void test_an_unanswered_local_commit_is_found_out(void **state)
{
	struct world *w = *state;

	for (enum cashier_kind kind = CASHIER_PG; kind <= CASHIER_MYSQL;
	     kind++) {
		struct treaty_msg *m =
			post_prepare(&w->p[kind], w->t, 3000, 10);
		struct cashier c;
		int rc;

		assert_non_null(m);
		cashier_open(&c, kind, cashier_dsn(kind));
		rc = kind == CASHIER_PG
			     ? treaty_msg_local_pg(m, c.native, crash_pg, &c)
			     : treaty_msg_local_mysql(m, c.native, crash_mysql,
						      &c);
		assert_int_equal(rc, TREATY_E_UNKNOWN);
		cashier_close(&c);
		live_nap(3500); /* asked, and nothing can be known */
		assert_int_equal(status_of(w, treaty_msg_xid(m)),
				 TREATY_STATUS_BEGIN);
		assert_int_equal(servers_again(&servers, kind == CASHIER_PG
								 ? "postgresql"
								 : "mariadb"),
				 0);
		assert_int_equal(live_settled(w->t, treaty_msg_xid(m)),
				 TREATY_STATUS_ROLLBACKED);
		treaty_msg_free(m);
	}
	want_moved(0);
}

/* A crash of the coordinator while it waits for the producer. */
static void test_the_question_survives_the_coordinator(void **state)
{
	struct world *w = *state;
	char xids[CASHIER_KINDS][TREATY_XID_MAX + 1];

	EACH_KIND(kind) {
		struct treaty_msg *m = post_prepare(&w->p[kind], w->t, 300, 10);
		struct cashier c;

		copy_xid(xids[kind], m);
		c = paid(kind, m);
		assert_int_equal(cashier_leave(&c, OK), OK);
		treaty_msg_free(m);
	}
	live_nap(500); /* asked, and nobody is there who knows */
	treatyd_kill(&w->d);
	start_daemon(w);
	EACH_KIND(kind) {
		assert_int_equal(status_of(w, xids[kind]), TREATY_STATUS_BEGIN);
		post_produce(&w->p[kind], w->t);
		post_consume(&w->p[kind], w->t);
	}
	EACH_KIND(kind)
		assert_int_equal(live_settled(w->t, xids[kind]),
				 TREATY_STATUS_COMMITTED);
	want_moved(10);
}

/* ---- deliveries ---- */

static void test_duplicates_have_no_second_effect(void **state)
{
	struct world *w = *state;

	EACH_KIND(kind) {
		struct post *p = &w->p[kind];
		struct treaty_msg *m = post_prepare(p, w->t, 60000, 10);

		atomic_store(&p->say_busy, 2);
		atomic_store(&p->say_retry, 3);
		assert_int_equal(post_local(p, m, 10, false), TREATY_OK);
		assert_int_equal(live_settled(w->t, treaty_msg_xid(m)),
				 TREATY_STATUS_COMMITTED);
		treaty_msg_free(m);
		assert_int_equal(p->calls, 6);
		assert_int_equal(p->verdicts[TREATY_BARRIER_RUN], 1);
		assert_int_equal(p->verdicts[TREATY_BARRIER_DUPLICATE], 3);
	}
	want_moved(10);
}

static void order(struct world *w, const char *what, const char *xid)
{
	struct buf request;
	char *answer;

	buf_init(&request, &mem_heap);
	buf_printf(&request, "POST /api/v1/transactions/%s/%s", xid, what);
	answer = live_http(&w->d, buf_text(&request),
			   "{\"reason\":\"the test wants it\"}");
	assert_int_equal(live_http_code(answer) / 100, 2);
	free(answer);
	buf_fini(&request);
}

/* A dead letter stays until somebody sends it again. */
static void test_a_refused_delivery_is_a_dead_letter(void **state)
{
	struct world *w = *state;
	struct treaty_msg *m;

	EACH_KIND(kind) {
		struct post *p = &w->p[kind];

		atomic_store(&p->say_refused, 1);
		m = post_prepare(p, w->t, 60000, 10);
		assert_int_equal(post_local(p, m, 10, false), TREATY_OK);
		assert_int_equal(live_settled(w->t, treaty_msg_xid(m)),
				 TREATY_STATUS_COMMIT_FAILED);
		live_nap(300);
		assert_int_equal(p->calls, 1); /* not again by itself */
		treatyd_kill(&w->d);
		start_daemon(w);
		assert_int_equal(status_of(w, treaty_msg_xid(m)),
				 TREATY_STATUS_COMMIT_FAILED);
		atomic_store(&p->say_refused, 0);
		order(w, "retry", treaty_msg_xid(m));
		assert_int_equal(live_settled(w->t, treaty_msg_xid(m)),
				 TREATY_STATUS_COMMITTED);
		treaty_msg_free(m);
		assert_int_equal(p->calls, 2);
	}
	want_moved(10);
}

static void test_a_schedule_ends_in_a_dead_letter(void **state)
{
	struct world *w = *state;
	static const uint64_t ms[] = { 100, 300 };
	struct treaty_msg_delivery d;
	char xid[TREATY_XID_MAX + 1];
	uint64_t begun;
	int status;

	d = post_delivery(&w->p[0]);
	d.schedule_ms = ms;
	d.n_schedule = 2;
	atomic_store(&w->p[0].say_retry, 1000);
	begun = live_now_ms();
	assert_int_equal(treaty_msg_publish(w->t, "gift", &d, xid), TREATY_OK);
	status = live_settled(w->t, xid);
	assert_true(live_now_ms() - begun >= 400);
	assert_true(status == TREATY_STATUS_COMMIT_FAILED ||
		    status == TREATY_STATUS_COMMIT_RETRY_TIMEOUT);
	assert_int_equal(w->p[0].calls, 3);
	atomic_store(&w->p[0].say_retry, 0);
	order(w, "retry", xid);
	assert_int_equal(live_settled(w->t, xid), TREATY_STATUS_COMMITTED);
	assert_int_equal(cashier_arrived(CASHIER_PG), 10);
}

static void test_ordered_deliveries_keep_the_order(void **state)
{
	struct world *w = *state;
	const struct treaty_msg_options o = { .size = sizeof o,
					      .name = "ordered",
					      .ordered = true };
	static _Atomic int order_of_all;
	struct treaty_msg *m;

	atomic_store(&order_of_all, 0);
	assert_int_equal(treaty_msg_prepare(w->t, &o, &m), TREATY_OK);
	EACH_KIND(kind) {
		struct treaty_msg_delivery d = post_delivery(&w->p[kind]);

		w->p[kind].order = &order_of_all;
		assert_int_equal(treaty_msg_add(m, &d, NULL), TREATY_OK);
	}
	atomic_store(&w->p[0].say_retry, 3); /* the others wait for it */
	assert_int_equal(treaty_msg_submit(m), TREATY_OK);
	assert_int_equal(live_settled(w->t, treaty_msg_xid(m)),
			 TREATY_STATUS_COMMITTED);
	treaty_msg_free(m);
	EACH_KIND(kind) {
		assert_int_equal(w->p[kind].clock, (int)kind);
		assert_int_equal(cashier_arrived(kind), 10);
	}
	assert_int_equal(w->p[0].calls, 4);
}

#define STEPS 60

/* What came for the first time, in that order. */
struct steps {
	_Atomic int n;
	int seen[STEPS];
	_Atomic int calls;
};

static enum treaty_msg_answer on_step(void *ctx, struct treaty_delivery *d)
{
	struct steps *s = ctx;
	int step = (int)strtol(treaty_delivery_payload(d), NULL, 10);
	int n = atomic_load(&s->n);

	if (atomic_fetch_add(&s->calls, 1) % 4 == 0)
		return TREATY_MSG_RETRY;
	for (int i = 0; i < n; i++)
		if (s->seen[i] == step)
			return TREATY_MSG_DONE;
	if (strcmp(treaty_delivery_message_key(d), "order 7") != 0 ||
	    strcmp(treaty_delivery_headers(d), "{\"type\":\"a step\"}") != 0)
		return TREATY_MSG_REFUSED;
	s->seen[n] = step;
	atomic_store(&s->n, n + 1);
	return TREATY_MSG_DONE;
}

/* Over retries and crashes. */
static void test_deliveries_with_a_key_keep_the_order(void **state)
{
	static struct steps steps;
	struct world *w = *state;
	char payload[16], xid[TREATY_XID_MAX + 1];
	const struct treaty_msg_delivery d = { .size = sizeof d,
					       .to = "steps",
					       .payload = payload,
					       .headers =
						       "{\"type\":\"a step\"}",
					       .key = "order 7" };
	const struct treaty_msg_consumer taker = { .size = sizeof taker,
						   .on_message = on_step };

	steps = (struct steps){ .n = 0 };
	assert_int_equal(treaty_msg_consumer_add(w->t, "steps", &taker, &steps),
			 TREATY_OK);
	for (int i = 0; i < STEPS; i++) {
		(void)snprintf(payload, sizeof payload, "%d", i);
		assert_int_equal(treaty_msg_publish(w->t, "step", &d, xid),
				 TREATY_OK);
		if (i % 25 == 24) {
			treatyd_kill(&w->d);
			start_daemon(w);
		}
	}
	assert_int_equal(live_settled(w->t, xid), TREATY_STATUS_COMMITTED);
	assert_int_equal(steps.n, STEPS);
	for (int i = 0; i < STEPS; i++)
		assert_int_equal(steps.seen[i], i);
}

static void test_a_delay_counts_on_over_a_crash(void **state)
{
	struct world *w = *state;
	struct treaty_msg_delivery d;
	char xid[TREATY_XID_MAX + 1];
	uint64_t begun, again;

	d = post_delivery(&w->p[0]);
	d.deliver_after_ms = 8000;
	begun = live_now_ms();
	assert_int_equal(treaty_msg_publish(w->t, "gift", &d, xid), TREATY_OK);
	live_nap(5000);
	assert_int_equal(w->p[0].calls, 0);
	treatyd_kill(&w->d);
	again = live_now_ms();
	start_daemon(w);
	assert_int_equal(live_settled(w->t, xid), TREATY_STATUS_COMMITTED);
	assert_true(w->p[0].came_ms - begun >= 7900);
	/* or it would have begun anew */
	assert_true(w->p[0].came_ms - again < 8000);
	assert_int_equal(cashier_arrived(CASHIER_PG), 10);
}

static void test_only_the_remaining_deliveries_are_cancelled(void **state)
{
	const struct treaty_msg_options o = { .size = sizeof o,
					      .name = "gift" };
	struct world *w = *state;
	struct treaty_msg_delivery d = post_delivery(&w->p[0]);
	struct treaty_msg *m;

	assert_int_equal(treaty_msg_prepare(w->t, &o, &m), TREATY_OK);
	assert_int_equal(treaty_msg_add(m, &d, NULL), TREATY_OK);
	d.deliver_after_ms = 3600000;
	assert_int_equal(treaty_msg_add(m, &d, NULL), TREATY_OK);
	assert_int_equal(treaty_msg_submit(m), TREATY_OK);
	assert_int_equal(
		treaty_msg_cancel_remaining(w->t, treaty_msg_xid(m), "paid"),
		TREATY_OK);
	assert_int_equal(live_settled(w->t, treaty_msg_xid(m)),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(cashier_arrived(CASHIER_PG), 10);
	treaty_msg_free(m);
}

static void test_a_delayed_message_is_cancelled_only_in_time(void **state)
{
	struct world *w = *state;
	struct treaty_msg_delivery d = post_delivery(&w->p[0]);
	char early[TREATY_XID_MAX + 1], late[TREATY_XID_MAX + 1];

	d.deliver_after_ms = 3600000;
	assert_int_equal(treaty_msg_publish(w->t, "gift", &d, early),
			 TREATY_OK);
	assert_int_equal(treaty_msg_cancel(w->t, early, "paid"), TREATY_OK);
	treatyd_kill(&w->d);
	start_daemon(w);
	assert_int_equal(live_settled(w->t, early), TREATY_STATUS_ROLLBACKED);
	assert_int_equal(treaty_msg_cancel(w->t, early, NULL), TREATY_OK);
	d.deliver_after_ms = 1;
	assert_int_equal(treaty_msg_publish(w->t, "gift", &d, late), TREATY_OK);
	assert_int_equal(live_settled(w->t, late), TREATY_STATUS_COMMITTED);
	assert_int_equal(treaty_msg_cancel(w->t, late, NULL), TREATY_E_STATE);
	assert_int_equal(treaty_msg_cancel(w->t, NULL, NULL), TREATY_E_INVALID);
	assert_int_equal(cashier_arrived(CASHIER_PG), 10);
}

/* ---- topics ---- */

static int publish_to(struct world *w, const char *topic,
		      char xid[TREATY_XID_MAX + 1])
{
	const struct treaty_msg_delivery d = { .size = sizeof d,
					       .topic = topic,
					       .payload = "{\"sum\":\"10\"}" };

	return treaty_msg_publish(w->t, "topic", &d, xid);
}

static void test_every_subscriber_of_a_topic_gets_its_own(void **state)
{
	struct world *w = *state;
	char xid[TREATY_XID_MAX + 1];

	assert_int_equal(publish_to(w, "sold", xid), TREATY_E_NOTFOUND);
	EACH_KIND(kind)
		assert_int_equal(treaty_topic_subscribe(
					 w->t, "sold", w->p[kind].consumer,
					 w->p[kind].consumer, NULL),
				 TREATY_OK);
	treatyd_kill(&w->d);
	start_daemon(w);
	/* One that retries does not hold the others up. */
	atomic_store(&w->p[CASHIER_PG].say_retry, 2);
	assert_int_equal(publish_to(w, "sold", xid), TREATY_OK);
	assert_int_equal(live_settled(w->t, xid), TREATY_STATUS_COMMITTED);
	EACH_KIND(kind)
		assert_int_equal(cashier_arrived(kind), 10);

	assert_int_equal(treaty_topic_unsubscribe(w->t, "sold",
						  w->p[CASHIER_PG].consumer),
			 TREATY_OK);
	assert_int_equal(treaty_topic_unsubscribe(w->t, "sold",
						  w->p[CASHIER_PG].consumer),
			 TREATY_E_NOTFOUND);
	assert_int_equal(publish_to(w, "sold", xid), TREATY_OK);
	assert_int_equal(live_settled(w->t, xid), TREATY_STATUS_COMMITTED);
	assert_int_equal(cashier_arrived(CASHIER_PG), 10);
	assert_int_equal(cashier_arrived(CASHIER_MYSQL), 20);
	assert_int_equal(cashier_arrived(CASHIER_SQLITE), 20);
}

/* ---- with a global transaction ---- */

/* AT takes money out of wallet 0 and the same transaction sends it. */
static void outbox(struct world *w, bool commit)
{
	struct treaty_msg_delivery d = post_delivery(&w->p[CASHIER_PG]);
	struct treaty_at *at;
	struct treaty_tx *tx;
	sqlite3 *db;

	assert_int_equal(
		sqlite3_open(cashier_dsn(CASHIER_SQLITE) + strlen("sqlite:"),
			     &db),
		SQLITE_OK);
	sqlite3_busy_timeout(db, 10000);
	assert_int_equal(treaty_at_wrap_sqlite(w->t, db, NULL, &at), TREATY_OK);
	assert_int_equal(treaty_begin(w->t, "buy", 60000, &tx), TREATY_OK);
	if (treaty_at_exec(at,
			   "UPDATE wallet SET balance = balance - 10 WHERE "
			   "id = 0",
			   NULL, 0, NULL) != TREATY_OK)
		fail_msg("%s", treaty_last_error());
	assert_int_equal(treaty_msg_send(w->t, &d, NULL), TREATY_OK);
	live_nap(200);
	assert_int_equal(w->p[CASHIER_PG].calls, 0);
	assert_int_equal(live_end(w->t, tx, commit),
			 commit ? TREATY_STATUS_COMMITTED
				: TREATY_STATUS_ROLLBACKED);
	treaty_at_unwrap(at);
	sqlite3_close(db);
}

static void test_an_outbox_goes_with_its_global_transaction(void **state)
{
	struct world *w = *state;

	outbox(w, false);
	live_nap(300);
	assert_int_equal(w->p[CASHIER_PG].calls, 0);
	assert_int_equal(cashier_left(CASHIER_SQLITE), 0);
	outbox(w, true);
	assert_int_equal(cashier_left(CASHIER_SQLITE), 10);
	assert_int_equal(cashier_arrived(CASHIER_PG), 10);
}

/* ---- processes that get killed ---- */

/*
 * Modes: "serve" consumes and answers for the shop; "stall" the same, but
 * never comes back from a delivery; "before" dies before its local commits,
 * "after" between those and the submits; "load" buys one after the other and
 * consumes; "topic" publishes to a topic. Each that was told committed is a
 * line on stdout, one that is not known a line "u".
 */
static void buy_and_wait(struct world *w, bool commit)
{
	struct cashier c[CASHIER_KINDS];

	EACH_KIND(kind) {
		struct treaty_msg *m = post_prepare(&w->p[kind], w->t, 700, 10);

		REQUIRE(m);
		c[kind] = paid(kind, m);
		REQUIRE(!commit || cashier_commit(&c[kind]) == OK);
	}
	child_tell("x");
	for (;;)
		live_nap(1000);
}

static void buy(struct world *w, uint64_t i)
{
	struct post *p = &w->p[i % CASHIER_KINDS];
	struct treaty_msg *m = post_prepare(p, w->t, 1000, 10);
	int rc;

	if (!m)
		return;
	rc = post_local(p, m, 10, i % 5 == 4);
	if (rc == TREATY_OK)
		child_tell("c");
	treaty_msg_free(m);
}

static void publish(struct world *w)
{
	char xid[TREATY_XID_MAX + 1];
	int rc = publish_to(w, "sold", xid);

	if (rc == TREATY_OK)
		child_tell("c");
	if (rc == TREATY_E_UNKNOWN)
		child_tell("u");
}

static _Noreturn void serve(const char *mode, const char *address)
{
	static struct world w;
	bool buys = strcmp(mode, "before") == 0 || strcmp(mode, "after") == 0 ||
		    strcmp(mode, "topic") == 0;

	w.t = live_open(address, "points", 4);
	EACH_KIND(kind) {
		post_init(&w.p[kind], kind, cashier_dsn(kind));
		w.p[kind].stall = strcmp(mode, "stall") == 0;
		if (buys)
			continue;
		post_consume(&w.p[kind], w.t);
		post_produce(&w.p[kind], w.t);
	}
	while (strcmp(mode, "topic") == 0)
		publish(&w);
	if (buys)
		buy_and_wait(&w, strcmp(mode, "after") == 0);
	for (uint64_t i = 0; strcmp(mode, "load") == 0; i++)
		buy(&w, i);
	for (;;)
		live_nap(1000);
}

static void want_quiet(struct world *w)
{
	if (live_quiet(&w->d))
		return;
	fail_msg("%s", live_http(&w->d, "GET /api/v1/transactions", NULL));
}

static void killed_when(struct world *w, const char *mode, int64_t arrives)
{
	struct child dead, alive;

	dead = child_spawn(mode, w->d.agents);
	child_hear(&dead, PATIENCE_MS, true);
	assert_int_equal(dead.told, 1);
	child_kill(&dead);
	live_nap(1000); /* its time is over, and nobody can answer */
	assert_int_equal(live_stat(&w->d, "transactions_now"), CASHIER_KINDS);
	alive = child_spawn("serve", w->d.agents);
	want_quiet(w);
	want_moved(arrives);
	child_kill(&alive);
}

static void test_killed_before_the_local_commit(void **state)
{
	killed_when(*state, "before", 0);
}

static void test_killed_between_local_commit_and_submit(void **state)
{
	killed_when(*state, "after", 10);
}

static void test_killed_in_the_middle_of_a_delivery(void **state)
{
	struct world *w = *state;
	struct child dead, alive;

	dead = child_spawn("stall", w->d.agents);
	EACH_KIND(kind) {
		struct treaty_msg *m =
			post_prepare(&w->p[kind], w->t, 60000, 10);

		assert_int_equal(post_local(&w->p[kind], m, 10, false),
				 TREATY_OK);
		treaty_msg_free(m);
		for (int i = 0; i < 20000 && !cashier_arrived(kind); i++)
			live_nap(5);
	}
	want_moved(10); /* done, and not answered */
	assert_int_equal(live_stat(&w->d, "transactions_now"), CASHIER_KINDS);
	child_kill(&dead);
	alive = child_spawn("serve", w->d.agents);
	want_quiet(w);
	want_moved(10);
	child_kill(&alive);
}

/* Producer, consumer and coordinator are killed at random moments. */
static void test_kills_at_random_lose_and_repeat_nothing(void **state)
{
	struct world *w = *state;
	struct child a, b, alive;
	uint64_t random = seed;
	int64_t all = 0;
	int told = 0;

	for (int life = 0; life < 5; life++) {
		a = child_spawn("load", w->d.agents);
		b = child_spawn("load", w->d.agents);
		child_hear(&a, PATIENCE_MS, true); /* it is at work */
		child_hear(&a, 500 + random_next(&random) % 300, false);
		if (random_next(&random) % 2 == 0) {
			treatyd_kill(&w->d);
			child_hear(&b, random_next(&random) % 100, false);
			start_daemon(w);
		}
		child_hear(&b, 300 + random_next(&random) % 300, false);
		child_kill(&a);
		live_nap(random_next(&random) % 50);
		child_kill(&b);
		told += a.told + b.told;
	}
	alive = child_spawn("serve", w->d.agents);
	want_quiet(w);
	EACH_KIND(kind) {
		assert_int_equal(cashier_left(kind), cashier_arrived(kind));
		all += cashier_arrived(kind) / 10;
	}
	print_message("%d were told, %d are there\n", told, (int)all);
	assert_true(all >= told);
	assert_true(told > 5);
	child_kill(&alive);
}

/* Requests and answers get lost, and are asked again: also the addition of a
 * whole topic is one addition. */
static void test_a_bad_network_loses_and_repeats_nothing(void **state)
{
	struct world *w = *state;
	struct child buyer, publisher, alive;
	uint64_t random = seed;
	int64_t gifts;
	struct wire wire;

	EACH_KIND(kind)
		assert_int_equal(treaty_topic_subscribe(
					 w->t, "sold", w->p[kind].consumer,
					 w->p[kind].consumer, NULL),
				 TREATY_OK);
	wire_start(&wire, w->d.agents);
	buyer = child_spawn("load", wire.address);
	publisher = child_spawn("topic", wire.address);
	for (int i = 0; i < 25 || buyer.told <= 5 || publisher.told <= 5; i++) {
		child_hear(&buyer, 100 + random_next(&random) % 100, false);
		atomic_store(random_next(&random) % 2 ? &wire.c->hold_down
						      : &wire.c->hold_up,
			     1);
		child_hear(&publisher, random_next(&random) % 60, false);
		if (random_next(&random) % 4)
			wire_cut(&wire);
		atomic_store(&wire.c->hold_down, 0);
		atomic_store(&wire.c->hold_up, 0);
	}
	child_kill(&buyer);
	child_kill(&publisher);
	alive = child_spawn("serve", w->d.agents);
	want_quiet(w);
	gifts = cashier_arrived(CASHIER_PG) - cashier_left(CASHIER_PG);
	EACH_KIND(kind)
		assert_int_equal(cashier_arrived(kind) - cashier_left(kind),
				 gifts);
	print_message("%d bought; %d published, %d of them in doubt, %d are "
		      "there\n",
		      buyer.told, publisher.told, publisher.unknown,
		      (int)gifts / 10);
	assert_true(gifts >= 10 * (publisher.told - publisher.unknown));
	/* one more may have been killed before it told */
	assert_true(gifts <= 10 * (publisher.told + 1));
	assert_true(buyer.told > 5 && publisher.told > 5);
	child_kill(&alive);
	wire_stop(&wire);
}

/* ---- the example of the documentation ---- */

static void want_sums(const char *dsn, int64_t sale, int64_t points)
{
	struct cashier c;

	cashier_open(&c, CASHIER_SQLITE, dsn);
	assert_int_equal(cashier_number(&c, "SELECT sum(sum) FROM sale"), sale);
	assert_int_equal(
		cashier_number(&c, "SELECT coalesce(sum(sum), 0) FROM points"),
		points);
	cashier_close(&c);
}

static void test_the_example_does_what_it_says(void **state)
{
	struct world *w = *state;
	char dsn[200], *file = dsn + strlen("sqlite:");

	live_print(dsn, sizeof dsn, "sqlite:%s/example.db", servers.dir);
	assert_int_equal(
		example_run(EXAMPLE_MSG, w->d.agents, file, "40", "die", NULL),
		3);
	want_sums(dsn, 40, 0);
	assert_int_equal(example_run(EXAMPLE_MSG, w->d.agents, file, NULL), 0);
	want_sums(dsn, 40, 40);
	assert_int_equal(example_run(EXAMPLE_MSG, w->d.agents, file, "7", NULL),
			 0);
	want_sums(dsn, 47, 47);
}

static struct world world;

static int set_up_open(void **state)
{
	world_open(&world);
	*state = &world;
	return 0;
}

static int set_up_prepared(void **state)
{
	world_prepare(&world);
	*state = &world;
	return 0;
}

static int tear_down(void **state)
{
	world_close(*state);
	return 0;
}

static int start(void **state)
{
	seed = live_seed(seed);
	return servers_up(state);
}

/* Tests that find the world in *state: open, or only prepared. */
#define OPEN(test) cmocka_unit_test_setup_teardown(test, set_up_open, tear_down)
#define PREPARED(test)                                                         \
	cmocka_unit_test_setup_teardown(test, set_up_prepared, tear_down)

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		OPEN(test_a_message_goes_with_its_local_transaction),
		OPEN(test_the_barrier_and_submit_may_be_called_apart),
		OPEN(test_what_is_published_arrives),
		PREPARED(test_a_program_with_its_own_loop_needs_no_thread),
		OPEN(test_who_never_submits_is_asked),
		PREPARED(test_a_check_back_follows_a_rotated_password),
		OPEN(test_an_open_local_transaction_is_waited_for),
		OPEN(test_without_a_producer_it_is_dropped_in_time),
		PREPARED(test_the_question_survives_the_coordinator),
		OPEN(test_an_unanswered_local_commit_is_found_out),
		OPEN(test_a_message_follows_its_row_if_the_work_begins_again),
		OPEN(test_a_message_follows_its_payment_after_any_control),
		OPEN(test_duplicates_have_no_second_effect),
		OPEN(test_a_refused_delivery_is_a_dead_letter),
		OPEN(test_a_schedule_ends_in_a_dead_letter),
		OPEN(test_ordered_deliveries_keep_the_order),
		OPEN(test_deliveries_with_a_key_keep_the_order),
		OPEN(test_a_delay_counts_on_over_a_crash),
		OPEN(test_a_delayed_message_is_cancelled_only_in_time),
		OPEN(test_only_the_remaining_deliveries_are_cancelled),
		OPEN(test_every_subscriber_of_a_topic_gets_its_own),
		OPEN(test_an_outbox_goes_with_its_global_transaction),
		PREPARED(test_killed_before_the_local_commit),
		PREPARED(test_killed_between_local_commit_and_submit),
		PREPARED(test_killed_in_the_middle_of_a_delivery),
		PREPARED(test_kills_at_random_lose_and_repeat_nothing),
		PREPARED(test_a_bad_network_loses_and_repeats_nothing),
		PREPARED(test_the_example_does_what_it_says),
	};

	if (child_is(argc, argv))
		serve(argv[1], argv[2]);
	if (argc == 2)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, start, servers_down);
}
