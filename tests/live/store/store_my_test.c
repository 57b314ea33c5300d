/* The store on MariaDB: the contracts, and what is MariaDB's own. */
#include <treaty/build.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "tests/live/support/remote_contract.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

static const char *address(void)
{
	static char text[64];
	const char *at = strchr(servers.mariadb, '@') + 1;

	live_print(text, sizeof text, "%.*s", (int)strcspn(at, "/"), at);
	return text;
}

/* A database of its own. */
void make_place(char *url, size_t size, int n)
{
	char sql[80];

	live_print(sql, sizeof sql, "CREATE DATABASE t%d", n);
	(void)sql_ask(servers.mariadb, sql);
	live_print(url, size, "mysql://treaty@%s/t%d", address(), n);
}

/* ---- who holds the row ---- */

/* A leader that was stopped with half a turn on the way holds the row. */
static void test_a_half_sent_turn_keeps_nobody_out(void **state)
{
	struct fixture *f = *state;
	struct store_group *g = open_group(f);
	struct db *half = sql_open(servers.mariadb);
	struct group_view view;
	uint64_t epoch;
	char sql[200];

	assert_int_equal(reopen(&f->life), OK);
	store_close(f->life.s);
	f->life.s = NULL;
	live_print(sql, sizeof sql,
		   "UPDATE %s.treaty_group SET leader_pid = CONNECTION_ID(), "
		   "done = done + 1",
		   strrchr(f->url, '/') + 1);
	sql_do(half, sql);
	sql_do(half, "BEGIN");
	sql_do(half, sql);
	assert_int_equal(store_group_query(g, &view), OK);
	assert_true(view.session);
	assert_int_equal(
		store_group_take(g, view.epoch, view.batch, BYTES("b"), &epoch),
		OK);
	store_group_close(g);
	db_free(half);
}

/* ---- what a server does ---- */

/* Those that sleep for a second. */
void end_sessions(void)
{
	struct db *db = sql_open(servers.mariadb);
	int64_t id;

	live_nap(1100);
	while ((id = sql_number(db, "SELECT MIN(id) FROM "
				    "information_schema.processlist WHERE "
				    "db <> 'test' AND command = 'Sleep'"))) {
		char sql[64];

		live_print(sql, sizeof sql, "KILL %lld", (long long)id);
		sql_do(db, sql);
		live_nap(10);
	}
	db_free(db);
}

void let_a_week_pass(const char *url)
{
	char sql[160];

	live_print(sql, sizeof sql,
		   "UPDATE %s.treaty_node SET told = told - INTERVAL 7 DAY",
		   strrchr(url, '/') + 1);
	(void)sql_ask(servers.mariadb, sql);
}

/* ---- max_allowed_packet ---- */

static void set_packet(const char *size)
{
	char sql[80];

	live_print(sql, sizeof sql, "SET GLOBAL max_allowed_packet = %s", size);
	(void)sql_ask(servers.mariadb, sql);
}

static int64_t query_number(const struct fixture *f, const char *what,
			    const char *table)
{
	char sql[160];

	live_print(sql, sizeof sql, "SELECT %s FROM %s.%s", what,
		   strrchr(f->url, '/') + 1, table);
	return sql_ask(servers.mariadb, sql);
}

/* It has 16 MB. */
static void test_a_turn_longer_than_a_packet_goes_in_parts(void **state)
{
	enum { ROWS = 200, LEN = 100000 };
	struct fixture *f = *state;
	struct effect fx[ROWS];

	for (int i = 0; i < ROWS; i++) {
		fx[i] = put(ROW_GTX, (uint64_t)i + 1, 0, "");
		fx[i].row.body = long_text(LEN);
	}
	assert_int_equal(reopen(&f->life), OK);
	apply(f, fx, ROWS);
	assert_true(query_number(f, "MAX(part)", "treaty_turn") > 10);
	assert_loads(f, ROWS, (size_t)ROWS * LEN);
	settle(f->life.s);
	assert_int_equal(query_number(f, "COUNT(*)", "treaty_row"), ROWS);
	assert_loads(f, ROWS, (size_t)ROWS * LEN);
}

/* Nothing stays behind of a long row that was deleted. */
static void test_pieces_go_with_their_row(void **state)
{
	struct fixture *f = *state;
	struct effect fx[] = { put(ROW_GTX, 1, 0, ""), archive(5, 5),
			       audit("a", 1) };

	fx[0].row.body = fx[1].archive.detail = fx[2].audit.detail =
		long_text(3000000);
	assert_int_equal(reopen(&f->life), OK);
	apply(f, fx, 3);
	settle(f->life.s);
	assert_int_equal(query_number(f, "COUNT(*)", "treaty_long"), 9);
	fx[0].type = FX_DELETE;
	apply(f, fx, 1);
	settle(f->life.s);
	assert_int_equal(query_number(f, "COUNT(*)", "treaty_long"), 6);
}

/* ---- what is refused ---- */

static void test_bad_urls_are_refused_and_no_password_is_told(void **state)
{
	struct fixture *f = *state;

	assert_refused(f, "mysql://u:hunter2@h/d", "store_password_file");
	assert_refused(f, "mysql://u%zz@h/d", "%XX");
	assert_refused(f, "mysql://u@h:port/d", "does not have the form");
	assert_refused(f, "mysql://u@h,/d", "name each host");
	assert_refused(f, "mariadb://u@h/d?colour=hunter2",
		       "unknown parameter");
	assert_refused(f, "mysql://u@h/d?ssl=maybe", "invalid value");
	assert_refused(f, "mysql://u@h/d?tls_passphrase=hunter2", "ssl_key");
	assert_refused(f, "mysql://u@h", "name the database");
	assert_refused(f, "mysql://h/d", "name the user");
}

static void assert_says(struct fixture *f, const char *text)
{
	assert_int_equal(reopen(&f->life), E_IO);
	if (!strstr(store_error(f->life.s), text))
		fail_msg("does not say \"%s\": %s", text,
			 store_error(f->life.s));
}

/* Who and where, and what to do. */
static void test_what_is_wrong_with_a_server_is_said(void **state)
{
	struct fixture *f = *state;
	char url[256];

	f->options.place.password = "wrong";
	assert_says(f, "store_password_file");
	f->options.place.password = "treaty";
	(void)sql_ask(servers.mariadb, "SET GLOBAL read_only = 1");
	assert_says(f, "it is read-only (read_only)");
	(void)sql_ask(servers.mariadb, "SET GLOBAL read_only = 0");
	set_packet("8388608");
	assert_says(f, "SET GLOBAL max_allowed_packet = 16777216");
	set_packet("16777216");
	live_print(url, sizeof url, "mysql://treaty@%s/nowhere", address());
	f->options.place.url = url;
	assert_says(f, "database nowhere on 127.0.0.1: connecting: ");
	assert_says(f, "CREATE DATABASE");
}

/* What docs/operate/high-availability.md grants. */
static void test_rights_on_its_database_are_enough(void **state)
{
	struct fixture *f = *state;
	struct effect fx = put(ROW_GTX, 1, 0, "x");
	struct db *root = sql_open(servers.mariadb);
	char text[256];

	sql_do(root, "CREATE USER poor IDENTIFIED BY 'treaty'");
	live_print(text, sizeof text, "GRANT ALL ON %s.* TO poor",
		   strrchr(f->url, '/') + 1);
	sql_do(root, text);
	live_print(text, sizeof text, "mysql://poor@%s",
		   strchr(f->url, '@') + 1);
	f->options.place.url = text;
	for (int i = 0; i < 2; i++) {
		assert_int_equal(reopen(&f->life), OK);
		assert_int_equal(
			store_apply(f->life.s, &fx, 1, f->life.epoch, true),
			OK);
		settle(f->life.s);
	}
	assert_string_equal(buf_text(&f->life.seen), "1/1/0:x;");
	db_free(root);
}

/* Many servers have such a line in my.cnf. In gbk the second byte of a character may be a
 * backslash. It counts for whoever is no superuser. */
static void test_bytes_stay_what_they_are_whatever_a_server_sets(void **state)
{
	static const char body[] = "\xb5\\'\xb5'\xff\x00\xc3";
	struct fixture *f = *state;
	struct effect fx = put(ROW_GTX, 1, 0, "");
	struct db *root = sql_open(servers.mariadb);
	char text[256];

	fx.row.body = (struct bytes){ (const uint8_t *)body, sizeof body };
	sql_do(root, "CREATE USER plain IDENTIFIED BY 'treaty'");
	live_print(text, sizeof text, "GRANT ALL ON %s.* TO plain",
		   strrchr(f->url, '/') + 1);
	sql_do(root, text);
	live_print(text, sizeof text, "mysql://plain@%s",
		   strchr(f->url, '@') + 1);
	f->options.place.url = text;
	sql_do(root, "SET GLOBAL init_connect = 'SET NAMES gbk'");
	for (int i = 0; i < 2; i++) {
		if (reopen(&f->life) != OK)
			fail_msg("%s", store_error(f->life.s));
		assert_int_equal(
			store_apply(f->life.s, &fx, 1, f->life.epoch, true),
			OK);
		settle(f->life.s);
	}
	assert_int_equal(reopen(&f->life), OK);
	sql_do(root, "SET GLOBAL init_connect = ''");
	db_free(root);
}

/* The first host that takes writes is found. */
static void test_a_host_that_is_down_is_passed_over(void **state)
{
	struct fixture *f = *state;
	char url[256];

	live_print(url, sizeof url, "mariadb://treaty@127.0.0.1:1,%s",
		   strchr(f->url, '@') + 1);
	f->options.place.url = url;
	assert_int_equal(reopen(&f->life), OK);
}

/* ---- TLS ---- */

/* Again, with a certificate that is its own CA. */
static void restart_with_tls(void)
{
	char text[900];
	FILE *f;

	live_print(text, sizeof text,
		   "cd %s && openssl req -x509 -newkey ec -pkeyopt "
		   "ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=server "
		   "-addext subjectAltName=IP:127.0.0.1 -keyout server.key "
		   "-out server.pem 2>openssl.log && chmod 644 server.key",
		   servers.dir);
	assert_int_equal(system(text), 0); /* NOLINT: nobody else's words */
	live_print(text, sizeof text, "%s/mariadb/more.cnf", servers.dir);
	f = fopen(text, "we");
	assert_non_null(f);
	(void)fprintf(f,
		      "[mariadbd]\nssl-cert=%s/server.pem\n"
		      "ssl-key=%s/server.key\n",
		      servers.dir, servers.dir);
	assert_int_equal(fclose(f), 0);
	assert_int_equal(servers_kill(&servers, "mariadb"), 0);
	assert_int_equal(servers_again(&servers, "mariadb"), 0);
}

static void test_tls_that_was_asked_for_is_there_or_nothing(void **state)
{
	enum { LEN = 3000000 };
	struct fixture *f = *state;
	struct effect fx = put(ROW_GTX, 1, 0, "");
	char url[512];

	f->options.place.url = url;
	live_print(url, sizeof url, "%s?ssl=1", f->url);
	assert_says(f, TREATY_LIBMYSQLCLIENT ? "server doesn't support it"
					     : "offers no TLS");
	restart_with_tls();
	(void)sql_ask(servers.mariadb,
		      "CREATE USER safe IDENTIFIED BY 'treaty' REQUIRE SSL");
	(void)sql_ask(servers.mariadb, "GRANT ALL ON *.* TO safe");
	live_print(url, sizeof url,
		   "mysql://safe@%s?ssl_ca=%s/server.pem&"
		   "ssl_verify_server_cert=1",
		   strchr(f->url, '@') + 1, servers.dir);
	fx.row.body = long_text(LEN);
	assert_int_equal(reopen(&f->life), OK);
	assert_int_equal(store_apply(f->life.s, &fx, 1, f->life.epoch, true),
			 OK);
	assert_loads(f, 1, LEN);
	live_print(url, sizeof url, "%s?ssl_ca=%s/mariadb/more.cnf", f->url,
		   servers.dir);
	assert_says(f, "connecting: ");
}

static int start(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(), SERVERS_MARIADB);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		STORE_CONTRACT(T),
		REMOTE_CONTRACT(T),
		T(test_a_half_sent_turn_keeps_nobody_out),
		T(test_a_turn_longer_than_a_packet_goes_in_parts),
		T(test_pieces_go_with_their_row),
		T(test_bad_urls_are_refused_and_no_password_is_told),
		T(test_what_is_wrong_with_a_server_is_said),
		T(test_rights_on_its_database_are_enough),
		T(test_bytes_stay_what_they_are_whatever_a_server_sets),
		T(test_a_host_that_is_down_is_passed_over),
		T(test_tls_that_was_asked_for_is_there_or_nothing),
	};

	return cmocka_run_group_tests_name("store_my", tests, start,
					   servers_down);
}
