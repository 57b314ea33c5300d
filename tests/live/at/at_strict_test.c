#include "tests/live/support/live.h"
#include "tests/live/support/native.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

#include <treaty/call.h>
#include <treaty/msg.h>
#include <treaty/mysql.h>
#include <treaty/pq.h>
#include <treaty/sqlite.h>
#include <treaty/tcc.h>
#include <treaty/xa.h>

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <strings.h>

#include <cmocka.h>

/*
 * Wrapped connections with the default options, above all on a thread without a transaction.
 * Each balance is read on another connection, past Treaty.
 */

#define DEBIT "UPDATE wallet SET balance = balance - 30 WHERE id = 1"
#define READ  "SELECT balance FROM wallet WHERE id = 1"

enum kind { PG, MY, LITE, KINDS };
enum call { EXEC, NATIVE, PREPARED, CALLS };

struct client {
	enum kind kind;
	const char *dsn;
	void *conn;
	struct treaty_at *at;
};

static struct treatyd daemon_;
static struct treaty *strict;

static void must(int rc)
{
	if (rc != TREATY_OK)
		fail_msg("%s: %s", treaty_error_text(rc), treaty_last_error());
}

static struct treaty *open_by(int (*open)(struct treaty **,
					  const struct treaty_options *))
{
	struct treaty_options o;
	struct treaty *t;

	treaty_options_init(&o, sizeof o);
	o.address = daemon_.agents;
	o.application = "wallet";
	o.rollback_wait_ms = PATIENCE_MS;
	must(open(&t, &o));
	return t;
}

/* With a balance of 100. */
static struct client client_open(struct treaty *t, enum kind kind)
{
	const char *const dsns[] = { servers.postgresql, servers.mariadb,
				     servers.sqlite };
	struct client c = { .kind = kind, .dsn = dsns[kind] };
	struct db *db = sql_open(c.dsn);
	sqlite3 *lite;

	sql_do(db, "UPDATE wallet SET balance = 100");
	db_free(db);
	if (kind == PG) {
		c.conn = native_pg(c.dsn);
		must(treaty_at_wrap_pg(t, c.conn, NULL, &c.at));
	} else if (kind == MY) {
		c.conn = native_my(c.dsn);
		must(treaty_at_wrap_mysql(t, c.conn, NULL, &c.at));
	} else {
		must(sqlite3_open(c.dsn + strlen("sqlite:"), &lite));
		must(sqlite3_busy_timeout(lite, PATIENCE_MS));
		c.conn = lite;
		must(treaty_at_wrap_sqlite(t, lite, NULL, &c.at));
	}
	return c;
}

/* Returns the balance. */
static int64_t client_close(struct client *c)
{
	if (c->kind == PG)
		treaty_PQfinish(c->conn);
	else if (c->kind == MY)
		treaty_mysql_close(c->conn);
	else
		must(treaty_sqlite3_close(c->conn));
	return sql_ask(c->dsn, READ);
}

static bool run_pg(PGconn *conn, enum call call, const char *sql)
{
	PGresult *r;
	bool ran;

	if (call == PREPARED) {
		PQclear(treaty_PQprepare(conn, "", sql, 0, NULL));
		r = treaty_PQexecPrepared(conn, "", 0, NULL, NULL, NULL, 0);
	} else {
		r = treaty_PQexec(conn, sql);
	}
	ran = PQresultStatus(r) != PGRES_FATAL_ERROR;
	PQclear(r);
	return ran;
}

static bool run_my(MYSQL *conn, enum call call, const char *sql)
{
	MYSQL_STMT *stmt;
	bool ran;

	if (call == NATIVE) {
		ran = treaty_mysql_query(conn, sql) == 0;
		mysql_free_result(treaty_mysql_store_result(conn));
		return ran;
	}
	stmt = mysql_stmt_init(conn);
	must(treaty_mysql_stmt_prepare(stmt, sql, strlen(sql)));
	ran = treaty_mysql_stmt_execute(stmt) == 0;
	assert_int_equal(treaty_mysql_stmt_errno(stmt) == 0, ran);
	must(treaty_mysql_stmt_close(stmt));
	return ran;
}

static bool run(struct client *c, enum call call, const char *sql)
{
	if (call == EXEC)
		return treaty_at_exec(c->at, sql, NULL, 0, NULL) == TREATY_OK;
	if (c->kind == LITE)
		return treaty_sqlite3_exec(c->conn, sql, NULL, NULL, NULL) ==
		       SQLITE_OK;
	return c->kind == PG ? run_pg(c->conn, call, sql)
			     : run_my(c->conn, call, sql);
}

static void passes(struct client *c, enum call call, const char *sql)
{
	if (!run(c, call, sql))
		fail_msg("database %d, call %d: %s: %s", c->kind, call, sql,
			 c->kind == MY && call == NATIVE
				 ? treaty_mysql_error(c->conn)
				 : treaty_last_error());
}

static void is_refused(struct client *c, enum call call, const char *sql)
{
	if (run(c, call, sql))
		fail_msg("database %d, call %d: %s has run", c->kind, call,
			 sql);
	assert_int_equal(treaty_at_error(c->at)->code, TREATY_E_STATE);
	assert_non_null(
		strstr(treaty_at_error(c->at)->message, "treaty_outside()"));
}

static void run_past_treaty(struct client *c, const char *sql)
{
	if (c->kind == PG)
		PQclear(PQexec(c->conn, sql));
	else if (c->kind == MY)
		must(mysql_query(c->conn, sql));
	else
		must(sqlite3_exec(c->conn, sql, NULL, NULL, NULL));
}

static void call_barrier(struct client *c)
{
	static unsigned count;
	const struct treaty_barrier b = { "tcc", "a:1:1", "1",
					  "try", ++count, NULL };
	enum treaty_barrier_verdict verdict;

	must(c->kind == PG ? treaty_barrier_call_pg(c->conn, &b, &verdict)
	     : c->kind == MY
		     ? treaty_barrier_call_mysql(c->conn, &b, &verdict)
		     : treaty_barrier_call_sqlite(c->conn, &b, &verdict));
	assert_int_equal(verdict, TREATY_BARRIER_RUN);
}

static void test_a_write_is_refused_unless_it_is_outside(void **state)
{
	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++)
		for (enum call call = EXEC; call < CALLS; call++) {
			struct client c = client_open(strict, kind);
			struct treaty_tx *outside;

			passes(&c, call, READ);
			passes(&c, call, "CREATE TABLE other (id int)");
			passes(&c, call, "DROP TABLE other");
			is_refused(&c, call, DEBIT);
			must(treaty_at_begin(c.at));
			is_refused(&c, call, "/* a */ " DEBIT);
			(void)treaty_at_commit(c.at);
			is_refused(&c, EXEC, READ "; " DEBIT);
			assert_int_equal(sql_ask(c.dsn, READ), 100);
			must(treaty_outside(strict, &outside));
			passes(&c, call, DEBIT);
			must(treaty_release(outside));
			is_refused(&c, call, DEBIT);
			assert_int_equal(client_close(&c), 70);
		}
}

static void *debit_on_this_thread(void *arg)
{
	return run(arg, EXEC, DEBIT) ? arg : NULL;
}

static void test_a_worker_thread_cannot_escape_the_rollback(void **state)
{
	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++) {
		struct client c = client_open(strict, kind);
		struct treaty_tx *tx;
		pthread_t worker;
		void *ran;

		must(treaty_begin(strict, "pay", 30000, &tx));
		passes(&c, EXEC, DEBIT);
		must(pthread_create(&worker, NULL, debit_on_this_thread, &c));
		must(pthread_join(worker, &ran));
		assert_null(ran);
		must(treaty_rollback(tx, "declined"));
		must(treaty_release(tx));
		assert_int_equal(client_close(&c), 100);
	}
}

static void test_a_statement_without_a_known_text_is_refused(void **state)
{
	struct client pg = client_open(strict, PG);
	struct client my = client_open(strict, MY);
	MYSQL_STMT *stmt = mysql_stmt_init(my.conn);

	(void)state;
	PQclear(PQprepare(pg.conn, "p", DEBIT, 0, NULL));
	PQclear(treaty_PQexecPrepared(pg.conn, "p", 0, NULL, NULL, NULL, 0));
	assert_non_null(strstr(treaty_last_error(), "treaty_PQprepare()"));
	assert_int_equal(client_close(&pg), 100);
	must(mysql_stmt_prepare(stmt, DEBIT, strlen(DEBIT)));
	assert_true(treaty_mysql_stmt_execute(stmt));
	must(mysql_stmt_close(stmt));
	assert_int_equal(client_close(&my), 100);
}

static void test_a_refusal_drops_the_long_data(void **state)
{
	static const char sql[] = "UPDATE wallet SET balance = LENGTH(?)";
	MYSQL_BIND bind = { .buffer_type = MYSQL_TYPE_BLOB };
	struct client c = client_open(strict, MY);
	MYSQL_STMT *stmt = mysql_stmt_init(c.conn);
	struct treaty_tx *outside;

	(void)state;
	must(treaty_mysql_stmt_prepare(stmt, sql, strlen(sql)));
	must(treaty_mysql_stmt_bind_param(stmt, &bind));
	must(treaty_mysql_stmt_send_long_data(stmt, 0, "abc", 3));
	assert_true(treaty_mysql_stmt_execute(stmt));
	assert_non_null(
		strstr(treaty_mysql_stmt_error(stmt), "treaty_outside"));
	must(treaty_outside(strict, &outside));
	must(treaty_mysql_stmt_send_long_data(stmt, 0, "abc", 3));
	must(treaty_mysql_stmt_execute(stmt));
	must(treaty_release(outside));
	must(treaty_mysql_stmt_close(stmt));
	assert_int_equal(client_close(&c), 3);
}

/* ---- barriers ---- */

static void test_a_barrier_lets_only_its_local_transaction_write(void **state)
{
	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++)
		for (enum call call = EXEC; call < CALLS; call++) {
			struct client c = client_open(strict, kind);

			/* Treaty sees only the end, … */
			run_past_treaty(&c, "BEGIN");
			call_barrier(&c);
			must(treaty_at_savepoint(c.at, "s"));
			passes(&c, call, DEBIT);
			must(treaty_at_rollback_to(c.at, "s"));
			passes(&c, call, DEBIT);
			if (call == EXEC)
				must(treaty_at_commit(c.at));
			else
				passes(&c, call, "COMMIT");
			run_past_treaty(&c, "BEGIN");
			is_refused(&c, call, DEBIT);
			passes(&c, EXEC, "ROLLBACK");

			/* … or only the next beginning, or neither. */
			for (int begins = 0; begins < 2; begins++) {
				passes(&c, NATIVE, "BEGIN");
				call_barrier(&c);
				is_refused(&c, EXEC, "COMMIT; " DEBIT);
				passes(&c, call, DEBIT);
				run_past_treaty(&c, "COMMIT");
				if (begins)
					must(treaty_at_begin(c.at));
				is_refused(&c, call, DEBIT);
			}
			assert_int_equal(client_close(&c), 10);
		}
}

struct errand {
	struct client *client;
	_Atomic int debits;
};

static int debit_in_errand(void *ctx)
{
	struct errand *e = ctx;

	return run(e->client, NATIVE, DEBIT) ? TREATY_OK : TREATY_E_STATE;
}

static int debit_pg(void *ctx, struct pg_conn *conn)
{
	(void)conn;
	return debit_in_errand(ctx);
}

static int debit_my(void *ctx, struct st_mysql *conn)
{
	(void)conn;
	return debit_in_errand(ctx);
}

static int debit_lite(void *ctx, struct sqlite3 *conn)
{
	(void)conn;
	return debit_in_errand(ctx);
}

static enum treaty_msg_answer debit_on_delivery(void *ctx,
						struct treaty_delivery *d)
{
	struct errand *e = ctx;
	struct client *c = e->client;
	enum treaty_barrier_verdict v;
	int rc = treaty_at_begin(c->at);

	if (rc == TREATY_OK)
		rc = c->kind == PG
			     ? treaty_delivery_barrier_pg(d, c->conn, 1, &v)
		     : c->kind == MY
			     ? treaty_delivery_barrier_mysql(d, c->conn, 1, &v)
			     : treaty_delivery_barrier_sqlite(d, c->conn, 1,
							      &v);
	if (rc == TREATY_OK)
		rc = debit_in_errand(e);
	if (rc == TREATY_OK)
		rc = treaty_at_commit(c->at);
	e->debits = rc == TREATY_OK ? 1 : -1;
	return TREATY_MSG_DONE;
}

static void test_a_message_and_its_delivery_may_write(void **state)
{
	static const char *const names[] = { "pg", "my", "lite" };
	static struct errand delivered[KINDS];

	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++) {
		struct client c = client_open(strict, kind);
		struct client other = client_open(strict, kind);
		struct errand sent = { .client = &c };
		const struct treaty_msg_producer producer = {
			.size = sizeof producer, .dsn = c.dsn
		};
		const struct treaty_msg_consumer consumer = {
			.size = sizeof consumer, .on_message = debit_on_delivery
		};
		const struct treaty_msg_options o = { .size = sizeof o,
						      .name = "pay",
						      .producer = names[kind] };
		const struct treaty_msg_delivery to = { .size = sizeof to,
							.to = names[kind] };
		const uint64_t until_ms = live_now_ms() + PATIENCE_MS;
		struct treaty_msg *m;

		delivered[kind].client = &other;
		must(treaty_msg_producer_add(strict, names[kind], &producer,
					     NULL));
		must(treaty_msg_consumer_add(strict, names[kind], &consumer,
					     &delivered[kind]));
		must(treaty_msg_prepare(strict, &o, &m));
		must(treaty_msg_add(m, &to, NULL));
		must(kind == PG
			     ? treaty_msg_local_pg(m, c.conn, debit_pg, &sent)
		     : kind == MY ? treaty_msg_local_mysql(m, c.conn, debit_my,
							   &sent)
				  : treaty_msg_local_sqlite(m, c.conn,
							    debit_lite, &sent));
		treaty_msg_free(m);
		while (delivered[kind].debits == 0 && live_now_ms() < until_ms)
			live_nap(5);
		assert_int_equal(delivered[kind].debits, 1);
		run_past_treaty(&c, "BEGIN");
		is_refused(&c, NATIVE, DEBIT);
		(void)client_close(&c);
		assert_int_equal(client_close(&other), 40);
	}
}

/* ---- a route that does not join ---- */

struct headers {
	char names[8][32], values[8][TREATY_HEADER_MAX + 1];
	size_t n;
};

static void put_header(void *message, const char *name, const char *value)
{
	struct headers *h = message;

	REQUIRE(h->n < ARRAY_LEN(h->names));
	live_print(h->names[h->n], sizeof *h->names, "%s", name);
	live_print(h->values[h->n++], sizeof *h->values, "%s", value);
}

static const char *get_header(void *message, const char *name)
{
	const struct headers *h = message;

	for (size_t i = 0; i < h->n; i++)
		if (strcasecmp(h->names[i], name) == 0)
			return h->values[i];
	return NULL;
}

static void test_a_public_route_serves_a_transaction_only_behind_a_barrier(
	void **state)
{
	struct treaty *callee = open_by(treaty_open);

	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++) {
		struct headers request = { .n = 0 }, response = { .n = 0 };
		struct client c = client_open(callee, kind);
		struct treaty_tx *tx, *served;
		struct treaty_call *call;

		must(treaty_begin(strict, "pay", 30000, &tx));
		must(treaty_call_start(strict, "POST", "http://wallet/pay",
				       put_header, &request, &call));
		must(treaty_serve_start(callee, TREATY_ROUTE_PUBLIC, "POST",
					"/pay", get_header, &request, &served));
		passes(&c, NATIVE, "SELECT 1");
		passes(&c, NATIVE, "BEGIN");
		call_barrier(&c);
		passes(&c, NATIVE, READ);
		passes(&c, NATIVE, DEBIT);
		passes(&c, NATIVE, "COMMIT");
		is_refused(&c, NATIVE, READ);
		is_refused(&c, NATIVE, DEBIT);
		assert_int_equal(
			treaty_serve_end(served, 200, put_header, &response),
			500);
		(void)treaty_call_end(call, 500, get_header, &response);
		must(treaty_rollback(tx, "refused"));
		must(treaty_release(tx));
		assert_int_equal(client_close(&c), 70);
	}
	must(treaty_close(callee));
}

/* A login has swallowed the error of its failure counter. */
static void test_a_refused_write_turns_any_status_into_500(void **state)
{
	struct treaty *callee = open_by(treaty_open);
	struct client c = client_open(callee, LITE);
	struct headers request = { .n = 0 }, response = { .n = 0 };
	struct treaty_tx *served;

	(void)state;
	put_header(&request, "TX-Call", "w0123456789abcdef");
	must(treaty_serve_start(callee, TREATY_ROUTE_PUBLIC, "POST", "/login",
				get_header, &request, &served));
	is_refused(&c, EXEC, DEBIT);
	assert_int_equal(treaty_serve_end(served, 401, put_header, &response),
			 500);
	assert_non_null(get_header(&response, "TX-Refused"));
	assert_int_equal(client_close(&c), 100);
	must(treaty_close(callee));
}

/* ---- the environment ---- */

static int64_t balance_after_a_debit(int (*open)(struct treaty **,
						 const struct treaty_options *))
{
	struct treaty *t = open_by(open);
	struct client c = client_open(t, LITE);
	int64_t balance;

	(void)run(&c, EXEC, DEBIT);
	balance = client_close(&c);
	must(treaty_close(t));
	return balance;
}

static void test_both_ways_to_open_obey_the_same_variables(void **state)
{
	int (*const ways[])(struct treaty **, const struct treaty_options *) = {
		treaty_open, treaty_open_strict
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(ways); i++) {
		assert_int_equal(balance_after_a_debit(ways[i]), 100);
		must(setenv("TREATY_OUTSIDE", "yes", 1));
		assert_int_equal(balance_after_a_debit(ways[i]), 70);
		must(unsetenv("TREATY_OUTSIDE"));
	}
}

/* ---- undecided rows ---- */

static void *roll_back_soon(void *tx)
{
	live_nap(200);
	return treaty_rollback(tx, "declined") == TREATY_OK ? tx : NULL;
}

/* What a read by key returns beside a debit that is then rolled back. */
static int64_t read_beside_a_rollback(struct treaty *t, bool turns_it_off)
{
	struct client holder = client_open(strict, MY), c = client_open(t, MY);
	const bool waits = t == strict && !turns_it_off;
	struct treaty_tx *held, *tx;
	struct treaty_result *r;
	pthread_t thread;
	int64_t balance;
	void *ended;

	if (turns_it_off)
		must(treaty_at_wait_keys(c.at, false));
	must(treaty_begin(strict, "pay", 30000, &held));
	passes(&holder, EXEC, DEBIT);
	assert_ptr_equal(treaty_unbind(strict), held);
	must(treaty_begin(t, "look", 30000, &tx));
	if (!waits)
		must(treaty_at_exec(c.at, READ, NULL, 0, &r));
	must(pthread_create(&thread, NULL, roll_back_soon, held));
	if (waits)
		must(treaty_at_exec(c.at, READ, NULL, 0, &r));
	balance = treaty_result_int(r, 0, 0);
	treaty_result_free(r);
	must(pthread_join(thread, &ended));
	assert_non_null(ended);
	must(treaty_commit(tx));
	must(treaty_release(tx));
	must(treaty_release(held));
	(void)client_close(&c);
	assert_int_equal(client_close(&holder), 100);
	return balance;
}

static int open_without_waits(struct treaty **out,
			      const struct treaty_options *options)
{
	struct treaty_options o = *options;

	o.no_wait_reads = true;
	return treaty_open(out, &o);
}

static void test_a_read_by_key_waits_unless_that_is_turned_off(void **state)
{
	struct treaty *t = open_by(open_without_waits);

	(void)state;
	assert_int_equal(read_beside_a_rollback(strict, false), 100);
	assert_int_equal(read_beside_a_rollback(strict, true), 70);
	assert_int_equal(read_beside_a_rollback(t, false), 70);
	must(treaty_close(t));
}

/* The balance after a top-up of 5 beside a debit that is then rolled back. */
static int64_t top_up_beside_a_rollback(struct treaty *t, enum kind kind,
					enum call call)
{
	struct client holder = client_open(strict, kind);
	struct client c = client_open(t, kind);
	struct treaty_tx *held, *outside;
	pthread_t thread;
	void *ended;

	must(treaty_begin(strict, "pay", 30000, &held));
	passes(&holder, EXEC, DEBIT);
	assert_ptr_equal(treaty_unbind(strict), held);
	must(treaty_outside(t, &outside));
	must(pthread_create(&thread, NULL, roll_back_soon, held));
	assert_false(run(&c, call, "UPDATE wallet SET balance = balance + 5"));
	assert_int_equal(treaty_at_error(c.at)->code, TREATY_E_CONFLICT);
	passes(&c, call, "UPDATE wallet SET balance = balance + 5");
	must(treaty_release(outside));
	must(pthread_join(thread, &ended));
	assert_non_null(ended);
	must(treaty_release(held));
	(void)client_close(&c);
	return client_close(&holder);
}

static void test_an_outside_write_waits_for_an_undecided_row(void **state)
{
	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++)
		for (enum call call = EXEC; call < CALLS; call++)
			assert_int_equal(
				top_up_beside_a_rollback(strict, kind, call),
				105);
}

static void test_an_outside_write_runs_if_its_rows_are_unknown(void **state)
{
	static const char *const script[] = {
		"CREATE TABLE keyless (n int)",
		"INSERT INTO keyless VALUES (1), (2), (3)",
		"UPDATE keyless SET n = n + 10",
		"BEGIN",
		"DELETE FROM keyless WHERE n = 13",
		"UPDATE keyless SET n = n + 100 WHERE n = 11; DELETE FROM keyless WHERE n = 0",
		"COMMIT",
	};

	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++) {
		struct client c = client_open(strict, kind);
		struct treaty_tx *outside;

		if (kind == MY)
			must(mysql_set_server_option(
				c.conn, MYSQL_OPTION_MULTI_STATEMENTS_ON));
		must(treaty_outside(strict, &outside));
		for (size_t i = 0; i < ARRAY_LEN(script); i++) {
			passes(&c, NATIVE, script[i]);
			while (kind == MY && treaty_mysql_more_results(c.conn))
				must(treaty_mysql_next_result(c.conn));
		}
		must(treaty_release(outside));
		assert_int_equal(sql_ask(c.dsn, "SELECT sum(n) FROM keyless"),
				 123);
		(void)client_close(&c);
	}
}

/* ---- a try on a wrapped connection ---- */

static int debit_in_try(void *ctx, struct treaty_tcc *op, void *client)
{
	(void)ctx;
	(void)op;
	passes(client, NATIVE, "BEGIN");
	call_barrier(client);
	passes(client, NATIVE, DEBIT);
	passes(client, NATIVE, "COMMIT");
	return TREATY_OK;
}

static enum treaty_tcc_outcome do_nothing(void *ctx, struct treaty_tcc *op)
{
	(void)ctx;
	(void)op;
	return TREATY_TCC_DONE;
}

/* Its cancel does nothing, so only AT could restore the balance. */
static int64_t balance_after_a_cancelled_try(struct treaty *t, enum kind kind)
{
	static const char *const names[] = { "try-pg", "try-my", "try-lite" };
	const struct treaty_tcc_action action = { .size = sizeof action,
						  .on_try = debit_in_try,
						  .on_confirm = do_nothing,
						  .on_cancel = do_nothing };
	struct client c = client_open(t, kind);
	struct treaty_tx *tx;

	must(treaty_tcc_register(t, names[kind], &action, NULL));
	must(treaty_begin(t, "pay", 30000, &tx));
	must(treaty_tcc_try(t, names[kind], NULL, &c));
	assert_ptr_equal(treaty_current(t), tx);
	must(treaty_rollback(tx, "declined"));
	must(treaty_release(tx));
	return client_close(&c);
}

static void test_only_its_cancel_undoes_a_try(void **state)
{
	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++) {
		struct client c = client_open(strict, kind);
		struct treaty_tx *tx;

		must(treaty_begin(strict, "pay", 30000, &tx));
		passes(&c, NATIVE, "BEGIN");
		call_barrier(&c);
		passes(&c, NATIVE, READ);
		is_refused(&c, NATIVE, DEBIT);
		passes(&c, NATIVE, "ROLLBACK");
		passes(&c, NATIVE, DEBIT);
		must(treaty_rollback(tx, "declined"));
		must(treaty_release(tx));
		assert_int_equal(client_close(&c), 100);
		assert_int_equal(balance_after_a_cancelled_try(strict, kind),
				 70);
	}
}

/* ---- writes that bypass libtreaty ---- */

static struct client client_open_unwrapped(enum kind kind)
{
	struct client c = client_open(strict, kind);

	treaty_at_unwrap(c.at);
	c.at = NULL;
	return c;
}

static const char *error_of(struct client *c)
{
	return c->kind == PG   ? treaty_PQerrorMessage(c->conn)
	       : c->kind == MY ? treaty_mysql_error(c->conn)
			       : treaty_sqlite3_errmsg(c->conn);
}

/* The server keeps the text only of a statement that has a name. */
static bool run_named(struct client *c, enum call call, const char *sql)
{
	PGresult *r;
	bool ran;

	if (c->kind != PG || call != PREPARED)
		return run(c, call, sql);
	PQclear(PQexec(c->conn, "DEALLOCATE ALL"));
	PQclear(treaty_PQprepare(c->conn, "named", sql, 0, NULL));
	r = treaty_PQexecPrepared(c->conn, "named", 0, NULL, NULL, NULL, 0);
	ran = PQresultStatus(r) != PGRES_FATAL_ERROR;
	PQclear(r);
	return ran;
}

static void cannot_commit(struct treaty_tx *tx, const char *why)
{
	assert_int_equal(treaty_commit(tx), TREATY_E_ROLLED_BACK);
	if (!strstr(treaty_last_error(), why))
		fail_msg("%s", treaty_last_error());
	must(treaty_release(tx));
}

static void test_an_unwrapped_connection_only_reads_in_a_transaction(
	void **state)
{
	(void)state;
	for (enum kind kind = PG; kind < KINDS; kind++)
		for (enum call call = NATIVE; call < CALLS; call++) {
			struct client c = client_open_unwrapped(kind);
			struct treaty_tx *tx, *outside;

			assert_true(run_named(&c, call, DEBIT));
			must(treaty_begin(strict, "pay", 30000, &tx));
			assert_true(run_named(&c, call, READ));
			must(treaty_outside(strict, &outside));
			assert_true(run_named(&c, call, DEBIT));
			must(treaty_release(outside));
			assert_false(run(&c, call, DEBIT));
			assert_false(run_named(&c, call, "/* a */ " DEBIT));
			if (call == NATIVE)
				assert_non_null(strstr(error_of(&c),
						       "treaty_at_wrap_"));
			cannot_commit(tx, "not wrapped");
			assert_int_equal(client_close(&c), 40);
		}
}

static bool run_natively(MYSQL *conn, enum call call, const char *sql)
{
	MYSQL_STMT *stmt;
	bool ran;

	if (call == NATIVE) {
		ran = mysql_query(conn, sql) == 0;
		mysql_free_result(mysql_store_result(conn));
		return ran;
	}
	stmt = mysql_stmt_init(conn);
#if !TREATY_LIBMYSQLCLIENT
	if (call == EXEC)
		ran = mariadb_stmt_execute_direct(stmt, sql, strlen(sql)) == 0;
	else
#endif
		ran = mysql_stmt_prepare(stmt, sql, strlen(sql)) == 0 &&
		      mysql_stmt_execute(stmt) == 0;
	must(mysql_stmt_close(stmt));
	return ran;
}

/* Only Connector/C lets the write be refused. */
static void test_a_native_write_fails_its_transaction(void **state)
{
	(void)state;
	for (enum call call = EXEC; call < CALLS; call++) {
		struct client c = client_open(strict, MY);
		struct treaty_tx *tx, *outside;

		assert_true(run_natively(c.conn, call, DEBIT));
		must(treaty_begin(strict, "pay", 30000, &tx));
		assert_true(run_natively(c.conn, call, READ));
		must(treaty_outside(strict, &outside));
		assert_true(run_natively(c.conn, call, DEBIT));
		must(treaty_release(outside));
		passes(&c, NATIVE, DEBIT);
		must(treaty_commit(tx));
		must(treaty_release(tx));

		must(treaty_begin(strict, "pay", 30000, &tx));
		assert_int_equal(run_natively(c.conn, call, DEBIT),
				 TREATY_LIBMYSQLCLIENT);
		passes(&c, NATIVE, READ);
		cannot_commit(tx, TREATY_LIBMYSQLCLIENT ? "changed has stayed"
							: "it has not run");
		assert_int_equal(client_close(&c),
				 TREATY_LIBMYSQLCLIENT ? -20 : 10);
	}
}

static void test_a_native_write_in_a_local_transaction_does_not_stay(
	void **state)
{
	struct client c = client_open(strict, MY);
	struct treaty_tx *tx;

	(void)state;
	must(treaty_begin(strict, "pay", 30000, &tx));
	passes(&c, NATIVE, "BEGIN");
	(void)run_natively(c.conn, NATIVE, DEBIT);
	(void)run(&c, NATIVE, "COMMIT");
	cannot_commit(tx, "it has not ");
	assert_int_equal(client_close(&c), 100);
}

static void test_a_native_commit_keeps_no_write_silently(void **state)
{
	static const char *const commits[] = { NULL, "commit",
					       "START TRANSACTION",
					       "SET autocommit = 1" };

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(commits); i++) {
		struct client c = client_open(strict, MY);
		struct treaty_tx *tx;
		bool ran;

		must(treaty_mysql_autocommit(c.conn, false));
		must(treaty_begin(strict, "pay", 30000, &tx));
		passes(&c, NATIVE, DEBIT);
		ran = commits[i] ? run_natively(c.conn, NATIVE, commits[i])
				 : !mysql_commit(c.conn);
		assert_int_equal(ran, TREATY_LIBMYSQLCLIENT);
		passes(&c, NATIVE, "ROLLBACK");
		cannot_commit(tx,
			      ran ? "changed has stayed" : "it has not run");
		assert_int_equal(client_close(&c), ran ? 70 : 100);
	}
}

static int decline_after_a_native_debit(struct treaty_tx *tx, void *conn)
{
	(void)tx;
	(void)run_natively(conn, NATIVE, DEBIT);
	return 1;
}

static void test_a_decline_says_if_a_native_write_has_stayed(void **state)
{
	const struct treaty_begin_options o = { .size = sizeof o };
	struct client c = client_open(strict, MY);
	const int rc = treaty_retry(strict, &o, 0, decline_after_a_native_debit,
				    c.conn);

	(void)state;
	assert_non_null(strstr(treaty_last_error(), "native call"));
	assert_int_equal(client_close(&c), rc == TREATY_E_DIRTY ? 70 : 100);
	assert_int_equal(rc, TREATY_LIBMYSQLCLIENT ? TREATY_E_DIRTY : 1);
}

#if !TREATY_LIBMYSQLCLIENT
static void test_a_native_write_that_returns_rows_is_refused(void **state)
{
	struct client c = client_open(strict, MY);
	struct treaty_tx *tx;

	(void)state;
	must(treaty_begin(strict, "pay", 30000, &tx));
	/* MySQL has no RETURNING, and refuses it itself. */
	assert_false(run_natively(c.conn, PREPARED,
				  "DELETE FROM wallet RETURNING balance"));
	assert_true(run_natively(c.conn, PREPARED, READ));
	must(treaty_release(tx));
	assert_int_equal(client_close(&c), 100);
}
#endif

static void *debit_after_joining(void *xid)
{
	struct client c = client_open_unwrapped(MY);
	struct treaty_tx *tx;
	bool ran;

	must(treaty_join(strict, xid, &tx));
	ran = run(&c, NATIVE, DEBIT);
	must(treaty_release(tx));
	return client_close(&c) != 100 || ran ? xid : NULL;
}

static void test_a_bypass_after_a_join_fails_the_owners_commit(void **state)
{
	struct treaty_tx *tx;
	pthread_t worker;
	void *ran;

	(void)state;
	must(treaty_begin(strict, "pay", 30000, &tx));
	must(pthread_create(&worker, NULL, debit_after_joining,
			    (void *)(uintptr_t)treaty_xid(tx)));
	must(pthread_join(worker, &ran));
	assert_null(ran);
	cannot_commit(tx, "bypassed libtreaty");
}

static void test_an_xa_connection_writes_only_in_its_branch(void **state)
{
	const struct treaty_xa_options o = { .weak_durability = true };

	(void)state;
	for (enum kind kind = PG; kind <= MY; kind++) {
		struct client c = client_open(strict, kind);
		struct treaty_tx *tx;
		struct treaty_xa *xa;

		assert_int_equal(client_close(&c), 100);
		must(treaty_xa_connect(strict, c.dsn, &o, &xa));
		c.conn = kind == PG ? (void *)treaty_xa_pg(xa)
				    : (void *)treaty_xa_mysql(xa);
		must(treaty_begin(strict, "pay", 30000, &tx));
		assert_false(run(&c, NATIVE, DEBIT));
		cannot_commit(tx, "not wrapped");
		must(treaty_begin(strict, "pay", 30000, &tx));
		must(treaty_xa_start(xa));
		passes(&c, NATIVE, DEBIT);
		run_past_treaty(&c, DEBIT);
		must(treaty_xa_end_one_phase(xa));
		must(treaty_commit(tx));
		must(treaty_release(tx));
		treaty_xa_close(xa);
		assert_int_equal(sql_ask(c.dsn, READ), 40);
	}
}

static void test_a_failed_connection_is_not_wrapped(void **state)
{
	char dsn[500];
	struct treaty_at *at;
	PGconn *conn;

	(void)state;
	(void)snprintf(dsn, sizeof dsn, "%s_typo", servers.postgresql);
	conn = PQconnectdb(dsn);
	assert_int_equal(treaty_at_wrap_pg(strict, conn, NULL, &at),
			 TREATY_E_CLOSED);
	assert_non_null(strstr(treaty_last_error(), "_typo\" does not exist"));
	PQfinish(conn);
}

/* Rows that an UPDATE without an effect reports: phase two's settings count it. */
static uint64_t rows_affected_in_xa(struct treaty *t)
{
	const struct treaty_xa_options o = { .weak_durability = true };
	struct treaty_xa *xa;
	uint64_t rows;

	must(treaty_xa_connect(t, servers.mariadb, &o, &xa));
	must(mysql_query(treaty_xa_mysql(xa),
			 "UPDATE wallet SET balance = balance"));
	rows = mysql_affected_rows(treaty_xa_mysql(xa));
	treaty_xa_close(xa);
	return rows;
}

/* Whether phase two's connection may write although the database is read-only by default. */
static bool overrides_the_fence(struct treaty *t)
{
	struct db *db = sql_open(servers.postgresql);
	char dsn[500];
	bool overrides;

	sql_do(db, "CREATE DATABASE fenced");
	sql_do(db,
	       "ALTER DATABASE fenced SET default_transaction_read_only = on");
	live_print(dsn, sizeof dsn, "%s%sdbname=fenced", servers.postgresql,
		   strchr(servers.postgresql, '?') ? "&" : "?");
	overrides = treaty_at_serve(t, dsn, NULL) == TREATY_OK;
	must(treaty_close(t));
	sql_do(db, "DROP DATABASE fenced WITH (FORCE)");
	db_free(db);
	return overrides;
}

static void test_the_servers_settings_hold(void **state)
{
	struct treaty *t = open_by(treaty_open);

	(void)state;
	assert_int_equal(rows_affected_in_xa(t), 0);
	assert_false(overrides_the_fence(t));
}

static void create_tables(const char *dsn)
{
	struct db *db = sql_open(dsn);

	if (db_sqlite(db))
		sql_script(db, "PRAGMA journal_mode = WAL");
	sql_do(db, "CREATE TABLE wallet (id int PRIMARY KEY, balance int)");
	sql_do(db, "INSERT INTO wallet VALUES (1, 100)");
	must(db_pg(db) ? treaty_barrier_create_pg(db_pg(db), NULL)
	     : db_mysql(db)
		     ? treaty_barrier_create_mysql(db_mysql(db), NULL)
		     : treaty_barrier_create_sqlite(db_sqlite(db), NULL));
	db_free(db);
}

static int start(void **state)
{
	sqlite3 *file;

	if (servers_up(state) != 0 || !treatyd_start(&daemon_, NULL))
		return -1;
	must(sqlite3_open(servers.sqlite + strlen("sqlite:"), &file));
	must(sqlite3_close(file));
	create_tables(servers.postgresql);
	create_tables(servers.mariadb);
	create_tables(servers.sqlite);
	strict = open_by(treaty_open);
	return 0;
}

static int stop(void **state)
{
	must(treaty_close(strict));
	treatyd_remove(&daemon_);
	return servers_down(state);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_write_is_refused_unless_it_is_outside),
		cmocka_unit_test(
			test_a_worker_thread_cannot_escape_the_rollback),
		cmocka_unit_test(
			test_a_statement_without_a_known_text_is_refused),
		cmocka_unit_test(test_a_refusal_drops_the_long_data),
		cmocka_unit_test(
			test_a_barrier_lets_only_its_local_transaction_write),
		cmocka_unit_test(test_a_message_and_its_delivery_may_write),
		cmocka_unit_test(
			test_a_public_route_serves_a_transaction_only_behind_a_barrier),
		cmocka_unit_test(
			test_a_refused_write_turns_any_status_into_500),
		cmocka_unit_test(
			test_both_ways_to_open_obey_the_same_variables),
		cmocka_unit_test(
			test_a_read_by_key_waits_unless_that_is_turned_off),
		cmocka_unit_test(
			test_an_outside_write_waits_for_an_undecided_row),
		cmocka_unit_test(
			test_an_outside_write_runs_if_its_rows_are_unknown),
		cmocka_unit_test(test_only_its_cancel_undoes_a_try),
		cmocka_unit_test(
			test_an_unwrapped_connection_only_reads_in_a_transaction),
		cmocka_unit_test(test_a_native_write_fails_its_transaction),
		cmocka_unit_test(
			test_a_native_write_in_a_local_transaction_does_not_stay),
		cmocka_unit_test(test_a_native_commit_keeps_no_write_silently),
		cmocka_unit_test(
			test_a_decline_says_if_a_native_write_has_stayed),
#if !TREATY_LIBMYSQLCLIENT
		cmocka_unit_test(
			test_a_native_write_that_returns_rows_is_refused),
#endif
		cmocka_unit_test(
			test_a_bypass_after_a_join_fails_the_owners_commit),
		cmocka_unit_test(
			test_an_xa_connection_writes_only_in_its_branch),
		cmocka_unit_test(test_a_failed_connection_is_not_wrapped),
		cmocka_unit_test(test_the_servers_settings_hold),
	};

	return cmocka_run_group_tests(tests, start, stop);
}
