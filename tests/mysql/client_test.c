#include "base/myclient/myclient.h"
#include "tests/live/support/at_world.h"

#include <treaty/barrier.h>
#include <treaty/mysql.h>

#include <dlfcn.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <cmocka.h>

/*
 * What differs between the client libraries. It runs in both builds, on MySQL.
 */

static struct at_world w;
static struct arena arena;
static struct myclient_login login;

static int start(void **state)
{
	struct mysql_url url;

	(void)state;
	arena_init(&arena, &mem_heap, 0);
	if (servers_start_in(&servers, servers_memory(), SERVERS_MYSQL) != 0 ||
	    mysql_url_parse(&url, &arena, servers.mysql, MYSQL_URL_AGENT,
			    NULL) != OK)
		return -1;
	login = (struct myclient_login){ .host = url.hosts[0].name,
					 .port = url.hosts[0].port,
					 .user = url.user,
					 .password = url.password,
					 .database = url.database };
	return 0;
}

static int stop(void **state)
{
	arena_fini(&arena);
	return servers_down(state);
}

static int open_world(void **state)
{
	(void)state;
	world_open(&w, servers.mysql, NULL);
	world_fill(&w);
	return 0;
}

static int close_world(void **state)
{
	(void)state;
	world_close(&w);
	return 0;
}

/* ---- a handle of the other library ---- */

/* In a namespace of its own, because it may need another OpenSSL. */
static void *load_other_library(void)
{
	char path[600] = "libmariadb.so.3";
	void *library;

	if (!TREATY_LIBMYSQLCLIENT) {
		char prefix[500];
		/* NOLINTNEXTLINE(cert-env33-c): the project's own script */
		FILE *script = popen(CONDA_SCRIPT " prefix mysql", "r");

		assert_true(script && fgets(prefix, sizeof prefix, script));
		assert_true(script && pclose(script) == 0);
		prefix[strcspn(prefix, "\n")] = '\0';
		(void)snprintf(path, sizeof path, "%s/lib/libmysqlclient.so",
			       prefix);
	}
	library = dlmopen(LM_ID_NEWLM, path, RTLD_NOW);
	if (!library)
		library = dlmopen(LM_ID_NEWLM, "libmysqlclient.so", RTLD_NOW);
	if (!library)
		fail_msg("cannot load %s", path);
	return library;
}

#define CALL(library, name)                                                    \
	(__extension__(typeof(&(name))) dlsym(library, #name))

static void test_a_handle_of_the_other_library_is_refused(void **state)
{
	void *other = load_other_library();
	MYSQL *conn = CALL(other, mysql_init)(NULL);
	struct db_error error = { 0 };
	struct db *db;

	(void)state;
	assert_int_equal(db_of_mysql(&db, &mem_heap, conn, &error), E_CLOSED);
	assert_non_null(CALL(other, mysql_real_connect)(
		conn, login.host, login.user, login.password, login.database,
		login.port, NULL, 0));
	/* Ten is also the protocol's version, which the check reads. */
	assert_int_equal(
		CALL(other, mysql_query)(
			conn,
			"INSERT INTO t (id) VALUES (3), (4), (5), (6), (7), (8), (9), (10), (11), (12)"),
		0);
	assert_int_equal(db_of_mysql(&db, &mem_heap, conn, &error),
			 E_UNSUPPORTED);
	assert_non_null(strstr(error.message,
			       "the MYSQL handle comes from " MYCLIENT_OTHER));
	assert_int_equal(treaty_barrier_create_mysql(conn, NULL),
			 TREATY_E_UNSUPPORTED);
	assert_int_equal(CALL(other, mysql_query)(conn, "DELETE FROM t"), 0);
	CALL(other, mysql_close)(conn);
}

/* ---- prepared statements ---- */

static MYSQL_STMT *prepare(const char *sql)
{
	MYSQL_STMT *stmt = mysql_stmt_init(w.native);

	assert_int_equal(treaty_mysql_stmt_prepare(stmt, sql, strlen(sql)), 0);
	return stmt;
}

static void execute(MYSQL_STMT *stmt)
{
	if (treaty_mysql_stmt_execute(stmt) != 0)
		fail_msg("%s", treaty_mysql_stmt_error(stmt));
}

static void test_a_statement_reports_its_own_counts_and_errors(void **state)
{
	MYSQL_STMT *stmt = prepare(
		"UPDATE t SET n = n + 1 WHERE id >= ? ORDER BY id LIMIT 2");
	MYSQL_STMT *insert = prepare("INSERT INTO t (id) VALUES (1)");
	struct treaty_tx *tx = at_desk_begin(&w.desk);
	int from;
	MYSQL_BIND bind = { .buffer_type = MYSQL_TYPE_LONG, .buffer = &from };

	(void)state;
#if TREATY_LIBMYSQLCLIENT && MYSQL_VERSION_ID >= 80200
	assert_false(mysql_stmt_bind_named_param(stmt, &bind, 1, NULL));
#else
	assert_false(mysql_stmt_bind_param(stmt, &bind));
#endif
	for (from = 1; from <= 3; from++) {
		execute(stmt);
		assert_int_equal(mysql_stmt_affected_rows(stmt), 3 - from);
	}
	assert_int_not_equal(treaty_mysql_stmt_execute(insert), 0);
	assert_int_equal(mysql_stmt_errno(insert), 1062);
	assert_int_equal(world_sum(&w), 33);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
	assert_false(treaty_mysql_stmt_close(stmt));
	assert_false(treaty_mysql_stmt_close(insert));
}

static void test_results_go_to_buffers_that_were_bound_before(void **state)
{
	MYSQL_STMT *stmt = prepare(
		"SELECT n FROM t WHERE id > 0 ORDER BY id DESC LIMIT 1 FOR UPDATE SKIP LOCKED");
	struct treaty_tx *tx = at_desk_begin(&w.desk);
	int n = 0;
	MYSQL_BIND bind = { .buffer_type = MYSQL_TYPE_LONG, .buffer = &n };

	(void)state;
	assert_false(mysql_stmt_bind_result(stmt, &bind));
	execute(stmt);
	assert_int_equal(mysql_stmt_fetch(stmt), 0);
	assert_int_equal(n, 20);
	assert_false(treaty_mysql_stmt_close(stmt));
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
}

static void test_a_lost_connection_fails_the_statement(void **state)
{
	MYSQL_STMT *stmt = prepare("UPDATE t SET n = 0");
	struct treaty_tx *tx = at_desk_begin(&w.desk);
	char sql[40];

	(void)state;
	(void)snprintf(sql, sizeof sql, "KILL %lu", mysql_thread_id(w.native));
	world_sql(&w, sql);
	for (int i = 0; i < 2; i++) {
		assert_int_not_equal(treaty_mysql_stmt_execute(stmt), 0);
		assert_int_not_equal(mysql_stmt_errno(stmt), 0);
	}
	(void)treaty_mysql_stmt_close(stmt);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_sum(&w), 30);
}

#if TREATY_LIBMYSQLCLIENT
static void test_a_time_with_an_offset_is_refused(void **state)
{
	MYSQL_TIME noon = { .year = 2026,
			    .month = 1,
			    .day = 1,
			    .hour = 12,
			    .time_type = MYSQL_TIMESTAMP_DATETIME_TZ,
			    .time_zone_displacement = 3600 };
	MYSQL_BIND bind = { .buffer_type = MYSQL_TYPE_DATETIME,
			    .buffer = &noon };
	MYSQL_STMT *stmt = prepare("DELETE FROM t WHERE id < hour(?)");
	struct treaty_tx *tx = at_desk_begin(&w.desk);

	(void)state;
	assert_false(treaty_mysql_stmt_bind_param(stmt, &bind));
	assert_int_not_equal(treaty_mysql_stmt_execute(stmt), 0);
	assert_string_equal(mysql_stmt_sqlstate(stmt), "0A000");
	assert_int_equal(world_sum(&w), 30);
	assert_false(treaty_mysql_stmt_close(stmt));
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
}
#endif

/* ---- the store's calls ---- */

static const struct myclient_limit patient = { 60000, -1 };

static MYSQL *connect_for_store(void)
{
	MYSQL *conn = myclient_new();

	assert_int_equal(myclient_connect(conn, patient, &login),
			 MYCLIENT_DONE);
	return conn;
}

static void test_more_than_a_socket_holds_goes_both_ways(void **state)
{
	const size_t size = (size_t)20 << 20;
	MYSQL *conn = connect_for_store();
	MYSQL_RES *rows;
	struct buf sql;

	(void)state;
	buf_init(&sql, &mem_heap);
	buf_put_text(&sql, "SELECT '");
	for (size_t i = 0; i < size / 16; i++)
		buf_put_text(&sql, "0123456789abcdef");
	buf_put_text(&sql, "' v");
	assert_int_equal(myclient_query(conn, patient, buf_bytes(&sql)),
			 MYCLIENT_DONE);
	assert_int_equal(myclient_store_result(conn, patient, &rows),
			 MYCLIENT_DONE);
	assert_memory_equal(mysql_fetch_row(rows)[0], sql.data + 8, size);
	mysql_free_result(rows);
	assert_int_equal(myclient_query(conn, patient, BYTES("DO nothing")),
			 MYCLIENT_FAILED);
	assert_int_equal(mysql_errno(conn), 1054);
	buf_fini(&sql);
	mysql_close(conn);
}

static void test_a_call_ends_at_its_time_out_or_when_stopped(void **state)
{
	const struct myclient_limit limits[] = { { 50, -1 },
						 { 60000, eventfd(1, 0) } };

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(limits); i++) {
		MYSQL *conn = connect_for_store();

		assert_int_equal(
			myclient_query(conn, limits[i], BYTES("DO SLEEP(600)")),
			i ? MYCLIENT_STOPPED : MYCLIENT_TIMED_OUT);
		mysql_close(conn);
	}
	(void)close(limits[1].stop_fd);
}

#define IN_WORLD(test)                                                         \
	cmocka_unit_test_setup_teardown(test, open_world, close_world)

int main(void)
{
	const struct CMUnitTest tests[] = {
		IN_WORLD(test_a_handle_of_the_other_library_is_refused),
		IN_WORLD(test_a_statement_reports_its_own_counts_and_errors),
		IN_WORLD(test_results_go_to_buffers_that_were_bound_before),
		IN_WORLD(test_a_lost_connection_fails_the_statement),
#if TREATY_LIBMYSQLCLIENT
		IN_WORLD(test_a_time_with_an_offset_is_refused),
#endif
		cmocka_unit_test(test_more_than_a_socket_holds_goes_both_ways),
		cmocka_unit_test(
			test_a_call_ends_at_its_time_out_or_when_stopped),
	};

	return cmocka_run_group_tests(tests, start, stop);
}
