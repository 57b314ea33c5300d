/*
 * The decisions of rm-agent/at/gate, as a client of treaty-proxy meets them, on
 * PostgreSQL and MariaDB. A connection that bypasses the proxy checks the rows.
 */

#include "tests/live/support/proxied.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

#include <libpq-fe.h>
#include <mysql.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <treaty/treaty.h>

#include <cmocka.h>

struct gate_world {
	enum dialect dialect;
	const char *dsn;
	struct proxied proxy;
	struct proxied lax; /* with --strict=no and --require-xid */
	struct db *direct;
	void *client, *rival;
};

static struct treatyd treatyd;
static struct treaty *treaty;
static struct gate_world on_pg, on_my;

/* The SQLSTATE, or "" on success. */
static const char *sqlstate_of(struct gate_world *w, void *conn,
			       const char *sql)
{
	static char sqlstate[6];
	const char *field;
	PGresult *r;

	if (w->dialect == DIALECT_MYSQL) {
		if (mysql_query(conn, sql) == 0)
			mysql_free_result(mysql_store_result(conn));
		return mysql_errno(conn) ? mysql_sqlstate(conn) : "";
	}
	r = PQexec(conn, sql);
	field = PQresultErrorField(r, PG_DIAG_SQLSTATE);
	assert_int_equal(PQstatus(conn), CONNECTION_OK);
	(void)snprintf(sqlstate, sizeof sqlstate, "%s", field ? field : "");
	PQclear(r);
	return sqlstate;
}

#define EXPECT(w, sql, state)                                                  \
	assert_string_equal(sqlstate_of(w, (w)->client, sql), state)
#define RUN(w, sql) EXPECT(w, sql, "")

static void set_xid(struct gate_world *w, void *conn, struct treaty_tx *tx)
{
	assert_true(proxied_set(w->dialect, conn, "treaty_xid",
				tx ? treaty_xid(tx) : ""));
}

static struct treaty_tx *begin_global(void)
{
	struct treaty_tx *tx;

	assert_int_equal(treaty_begin(treaty, "gate", 60000, &tx), TREATY_OK);
	return treaty_unbind(treaty);
}

static void roll_back_global(struct treaty_tx *tx)
{
	assert_int_equal(treaty_rollback(tx, NULL), TREATY_OK);
	assert_int_equal(treaty_tx_status(tx), TREATY_STATUS_ROLLBACKED);
	(void)treaty_release(tx);
}

static int64_t sum(struct gate_world *w)
{
	return sql_number(w->direct, "SELECT sum(n) FROM pen");
}

static void *connect_to(struct gate_world *w, const struct proxied *proxy,
			const char *database)
{
	char dsn[400];

	(void)snprintf(dsn, sizeof dsn, "%.*s/%s",
		       (int)(strrchr(w->dsn, '/') - w->dsn), w->dsn, database);
	return proxied_connect(proxy, w->dialect, dsn);
}

static void disconnect(struct gate_world *w, void *conn)
{
	if (w->dialect == DIALECT_MYSQL)
		mysql_close(conn);
	else
		PQfinish(conn);
}

static void test_a_query_that_writes_needs_an_xid(void **state)
{
	struct gate_world *w = *state;

	RUN(w, "SELECT abs(n) FROM pen");
	RUN(w, "SELECT n FROM pen FOR UPDATE");
	EXPECT(w, "SELECT bump()", "25000");
	EXPECT(w, "SELECT * FROM bumping", "25000");
	EXPECT(w, "/* SELECT */ UPDATE pen SET n = 1", "25000");
	assert_int_equal(sum(w), 0);
	set_xid(w, w->client, NULL);
	RUN(w, "SELECT bump()");
	assert_int_equal(sum(w), 1);
}

static void test_an_xid_may_come_behind_begin_and_reads(void **state)
{
	struct gate_world *w = *state;
	struct treaty_tx *tx = begin_global();

	set_xid(w, w->client, NULL);
	RUN(w, "BEGIN");
	RUN(w, "SELECT count(*) FROM pen");
	set_xid(w, w->client, tx);
	RUN(w, "UPDATE pen SET n = 5");
	RUN(w, "COMMIT");
	assert_int_equal(sum(w), 10);
	roll_back_global(tx);
	assert_int_equal(sum(w), 0);
}

static void test_an_xid_may_not_come_behind_a_query_that_wrote(void **state)
{
	struct gate_world *w = *state;
	struct treaty_tx *tx = begin_global();

	set_xid(w, w->client, NULL);
	RUN(w, "BEGIN");
	RUN(w, "SELECT bump()");
	assert_false(proxied_set(w->dialect, w->client, "treaty_xid",
				 treaty_xid(tx)));
	RUN(w, "ROLLBACK");

	/* A lax proxy looks at the query only when a write follows. */
	disconnect(w, w->client);
	w->client = proxied_connect(&w->lax, w->dialect, w->dsn);
	set_xid(w, w->client, NULL);
	RUN(w, "BEGIN");
	RUN(w, "SELECT bump()");
	set_xid(w, w->client, tx);
	EXPECT(w, "UPDATE pen SET n = 5", "25000");
	RUN(w, "ROLLBACK");
	RUN(w, "UPDATE pen SET n = 5");
	roll_back_global(tx);
	assert_int_equal(sum(w), 0);
}

static void test_a_savepoint_from_before_the_xid_drops_the_images(void **state)
{
	struct gate_world *w = *state;
	struct treaty_tx *tx = begin_global();

	set_xid(w, w->client, NULL);
	RUN(w, "BEGIN");
	RUN(w, "SAVEPOINT early");
	set_xid(w, w->client, tx);
	RUN(w, "UPDATE pen SET n = 5 WHERE id = 1");
	RUN(w, "ROLLBACK TO SAVEPOINT early");
	RUN(w, "UPDATE pen SET n = 7 WHERE id = 2");
	RUN(w, "COMMIT");
	sql_do(w->direct, "UPDATE pen SET n = 5 WHERE id = 1");
	roll_back_global(tx);
	assert_int_equal(sum(w), 5);
}

static void test_writes_in_an_xid_cannot_commit_without_it(void **state)
{
	struct gate_world *w = *state;
	struct treaty_tx *tx = begin_global();

	set_xid(w, w->client, tx);
	RUN(w, "BEGIN");
	RUN(w, "UPDATE pen SET n = 5");
	EXPECT(w, "SET treaty_xid = ''", "25000");
	EXPECT(w, "COMMIT", "25000");
	RUN(w, "ROLLBACK");
	assert_int_equal(sum(w), 0);
	roll_back_global(tx);
}

static void test_a_conflict_leaves_no_half_to_commit(void **state)
{
	struct gate_world *w = *state;
	struct treaty_tx *holder = begin_global(), *tx = begin_global();

	set_xid(w, w->rival, holder);
	assert_string_equal(
		sqlstate_of(w, w->rival, "UPDATE pen SET n = 1 WHERE id = 1"),
		"");
	set_xid(w, w->client, tx);
	RUN(w, "BEGIN");
	RUN(w, "UPDATE pen SET n = 10 WHERE id = 2");
	EXPECT(w, "SELECT n FROM pen WHERE id = 1 FOR UPDATE", "40001");
	if (w->dialect == DIALECT_MYSQL)
		assert_int_equal(mysql_errno(w->client), 1213);
	else
		assert_int_equal(PQtransactionStatus(w->client),
				 PQTRANS_INERROR);
	EXPECT(w, "UPDATE pen SET n = 20 WHERE id = 2", "25P02");
	(void)sqlstate_of(w, w->client, "COMMIT");
	assert_int_equal(sum(w), 1);
	roll_back_global(tx);
	roll_back_global(holder);
	assert_int_equal(sum(w), 0);
}

static void test_a_database_without_phase_two_takes_no_write(void **state)
{
	struct gate_world *w = *state;
	struct treaty_tx *tx = begin_global();

	disconnect(w, w->client);
	w->client = connect_to(w, &w->proxy, "unserved");
	set_xid(w, w->client, NULL);
	RUN(w, "CREATE TABLE ink (id int PRIMARY KEY)");
	set_xid(w, w->client, tx);
	EXPECT(w, "INSERT INTO ink VALUES (1)", "0A000");
	set_xid(w, w->client, NULL);
	EXPECT(w, "INSERT INTO ink VALUES (1)", "0A000");

	/* A lax proxy need not know the database's global locks. */
	disconnect(w, w->client);
	w->client = connect_to(w, &w->lax, "unserved");
	set_xid(w, w->client, NULL);
	RUN(w, "INSERT INTO ink VALUES (1)");
	roll_back_global(tx);
}

/* Looking for the resource must not take the transaction's snapshot. */
static void test_the_isolation_level_can_be_set_in_an_xid(void **state)
{
	struct gate_world *w = *state;
	struct treaty_tx *tx = begin_global();

	set_xid(w, w->client, tx);
	RUN(w, "BEGIN");
	RUN(w, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE");
	RUN(w, "UPDATE pen SET n = 5");
	RUN(w, "COMMIT");
	roll_back_global(tx);
	assert_int_equal(sum(w), 0);
}

static void test_a_statement_prepared_again_unseen_is_refused(void **state)
{
	struct gate_world *w = *state;
	struct treaty_tx *tx = begin_global();

	disconnect(w, w->client);
	w->client = proxied_connect(&w->lax, w->dialect, w->dsn);
	set_xid(w, w->client, tx);
	RUN(w, "PREPARE s FROM 'UPDATE pen SET n = 1'");
	set_xid(w, w->client, NULL);
	RUN(w, "LOCK TABLES pen WRITE"); /* the engine sees nothing meanwhile */
	RUN(w, "PREPARE s FROM 'UPDATE pen SET n = 3'");
	RUN(w, "UNLOCK TABLES");
	set_xid(w, w->client, tx);
	EXPECT(w, "EXECUTE s", "0A000");
	assert_int_equal(sum(w), 0);

	/* The proxy sees this text, and can undo it. */
	set_xid(w, w->client, NULL);
	RUN(w, "PREPARE s FROM 'UPDATE pen SET n = 2 WHERE id = 1'");
	set_xid(w, w->client, tx);
	RUN(w, "EXECUTE s");
	assert_int_equal(sum(w), 2);
	roll_back_global(tx);
	assert_int_equal(sum(w), 0);
}

static void test_a_row_has_one_lock_from_every_default_database(void **state)
{
	struct gate_world *w = *state;
	struct treaty_tx *holder = begin_global(), *tx = begin_global();

	set_xid(w, w->rival, holder);
	assert_string_equal(
		sqlstate_of(w, w->rival, "UPDATE pen SET n = 1 WHERE id = 1"),
		"");
	set_xid(w, w->client, tx);
	RUN(w, "USE served");
	EXPECT(w, "UPDATE test.pen SET n = 2 WHERE id = 1", "40001");
	RUN(w, "UPDATE test.pen SET n = 2 WHERE id = 2");
	assert_int_equal(
		sql_number(w->direct, "SELECT count(*) FROM served.undo_log"),
		1);
	RUN(w, "USE unserved");
	EXPECT(w, "UPDATE test.pen SET n = 3 WHERE id = 2", "0A000");
	roll_back_global(tx);
	roll_back_global(holder);
	assert_int_equal(sum(w), 0);
}

/* ---- fixtures ---- */

static int connect_clients(void **state)
{
	struct gate_world *w = *state;

	sql_do(w->direct, "UPDATE pen SET n = 0");
	w->client = proxied_connect(&w->proxy, w->dialect, w->dsn);
	w->rival = proxied_connect(&w->proxy, w->dialect, w->dsn);
	return 0;
}

static int disconnect_clients(void **state)
{
	struct gate_world *w = *state;

	disconnect(w, w->client);
	disconnect(w, w->rival);
	return 0;
}

static bool open_world(struct gate_world *w, const char *dsn)
{
	static const char *const flags[] = { "--lock-wait=100ms", "--retries=1",
					     NULL };
	static const char *const lax[] = { "--strict=no", "--require-xid",
					   NULL };

	w->dsn = dsn;
	w->direct = sql_open(dsn);
	w->dialect = db_dialect(w->direct);
	sql_do(w->direct, "CREATE DATABASE served");
	sql_do(w->direct, "CREATE DATABASE unserved");
	sql_do(w->direct, "CREATE TABLE pen (id int PRIMARY KEY, n int)");
	sql_do(w->direct, "INSERT INTO pen VALUES (1, 0), (2, 0)");
	if (w->dialect == DIALECT_MYSQL)
		sql_do(w->direct,
		       "SET GLOBAL log_bin_trust_function_creators = 1");
	sql_do(w->direct,
	       w->dialect == DIALECT_MYSQL
		       ? "CREATE FUNCTION bump() RETURNS int BEGIN UPDATE pen SET n = n + 1 WHERE id = 1; RETURN 1; END"
		       : "CREATE FUNCTION bump() RETURNS int LANGUAGE sql AS 'UPDATE pen SET n = n + 1 WHERE id = 1 RETURNING 1'");
	sql_do(w->direct, "CREATE VIEW bumping AS SELECT bump() AS n");
	return proxied_start(&w->proxy, &treatyd, dsn, "served", flags) &&
	       proxied_start(&w->lax, &treatyd, dsn, NULL, lax);
}

static bool close_world(struct gate_world *w)
{
	const bool stopped = proxied_stop(&w->lax);

	db_free(w->direct);
	return proxied_stop(&w->proxy) && stopped;
}

#define ON(world, test)                                                        \
	{ #test " " #world, test, connect_clients, disconnect_clients,         \
	  &(world) }
#define ON_BOTH(test) ON(on_pg, test), ON(on_my, test)

int main(void)
{
	static const struct CMUnitTest tests[] = {
		ON_BOTH(test_a_query_that_writes_needs_an_xid),
		ON_BOTH(test_an_xid_may_come_behind_begin_and_reads),
		ON_BOTH(test_an_xid_may_not_come_behind_a_query_that_wrote),
		ON_BOTH(test_a_savepoint_from_before_the_xid_drops_the_images),
		ON_BOTH(test_writes_in_an_xid_cannot_commit_without_it),
		ON_BOTH(test_a_conflict_leaves_no_half_to_commit),
		ON_BOTH(test_a_database_without_phase_two_takes_no_write),
		ON(on_pg, test_the_isolation_level_can_be_set_in_an_xid),
		ON(on_my, test_a_statement_prepared_again_unseen_is_refused),
		ON(on_my, test_a_row_has_one_lock_from_every_default_database),
	};
	struct treaty_options o;
	int failed = 1;

	if (servers_start_in(&servers, servers_memory(),
			     SERVERS_POSTGRESQL | SERVERS_MARIADB) != 0)
		return 1;
	REQUIRE(treatyd_start(&treatyd, NULL));
	treaty_options_init(&o, sizeof o);
	o.address = treatyd.agents;
	o.application = "gate";
	REQUIRE(treaty_open(&treaty, &o) == TREATY_OK);
	if (open_world(&on_pg, servers.postgresql) &&
	    open_world(&on_my, servers.mariadb))
		failed = cmocka_run_group_tests(tests, NULL, NULL);
	failed += !close_world(&on_pg) + !close_world(&on_my);
	(void)treaty_close(treaty);
	treatyd_remove(&treatyd);
	servers_stop(&servers);
	return failed != 0;
}
