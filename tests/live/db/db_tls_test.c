#include "rm-agent/db/dsn.h"
#include "rm-agent/db/my/my.h"
#include "tests/live/support/servers.h"
#include "tests/live/support/sql.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * TLS to MariaDB: as a DSN asks for it, and as the application's connection has
 * it. The server is started without, then again with a certificate that is its
 * own CA; a client has one, too, and there is one of nobody.
 */

static char certs[160]; /* the folder */

static void make_cert(const char *name)
{
	static const char make[] =
		"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256"
		" -nodes -days 2 -subj /CN=%s -addext subjectAltName=IP:127.0.0.1"
		" -keyout %s/%s.key -out %s/%s.pem 2>%s/openssl.log"
		" && chmod 644 %s/%s.key";
	struct buf order;

	buf_init(&order, &mem_heap);
	buf_printf(&order, make, name, certs, name, certs, name, certs, certs,
		   name);
	assert_int_equal(system(buf_text(&order)), 0);
	buf_fini(&order);
}

static void restart_with_tls(void)
{
	char path[200];
	FILE *f;

	(void)snprintf(path, sizeof path, "%s/mariadb/more.cnf", servers.dir);
	f = fopen(path, "we");
	assert_non_null(f);
	(void)fprintf(f,
		      "[mariadbd]\nssl-cert=%s/server.pem\n"
		      "ssl-key=%s/server.key\nssl-ca=%s/client.pem\n",
		      certs, certs, certs);
	assert_int_equal(fclose(f), 0);
	assert_int_equal(servers_kill(&servers, "mariadb"), 0);
	assert_int_equal(servers_again(&servers, "mariadb"), 0);
}

/* The DSN of that user with these options. %C is the folder of certificates. */
static const char *dsn_of(const char *user, const char *options)
{
	static char text[900];
	const char *at = strchr(servers.mariadb, '@');
	struct buf out;

	buf_init(&out, &mem_heap);
	buf_printf(&out, "mysql://%s:treaty%s?", user, at);
	for (const char *p = options; *p; p++) {
		if (p[0] == '%' && p[1] == 'C') {
			buf_put_text(&out, certs);
			p++;
		} else {
			buf_put_char(&out, *p);
		}
	}
	assert_true(out.len < sizeof text);
	memcpy(text, buf_text(&out), out.len + 1);
	buf_fini(&out);
	return text;
}

static void refused(const char *options, int code, const char *says)
{
	struct db_error error = { 0 };
	struct db *db;

	assert_int_equal(
		db_open(&db, &mem_heap, dsn_of("treaty", options), &error),
		code);
	if (!strstr(error.message, says))
		fail_msg("%s: \"%s\" does not say \"%s\"", options,
			 error.message, says);
}

static void encrypted(const char *options)
{
	struct db *db = sql_open(dsn_of("treaty", options));

	assert_non_null(mysql_get_ssl_cipher(db_mysql(db)));
	sql_do(db, "SELECT 1");
	db_free(db);
}

static void test_tls_that_was_asked_for_is_there_or_nothing(void **state)
{
	(void)state;
	refused("ssl=1", E_IO,
		TREATY_LIBMYSQLCLIENT ? "server doesn't support it"
				      : "offers no TLS");
	restart_with_tls();
	encrypted("ssl=1");
	encrypted("ssl_ca=%C/server.pem");
	encrypted("ssl_ca=%C/server.pem&ssl_verify_server_cert=1");
	refused("ssl_ca=%C/client.pem&ssl_verify_server_cert=1", E_IO,
		"ssl_ca");
	refused("ssl_ca=%C/none.pem", E_IO, "ssl_ca");
}

#if TREATY_LIBMYSQLCLIENT
static const enum mysql_option verify_option = MYSQL_OPT_SSL_MODE;
static const unsigned verify_on = SSL_MODE_VERIFY_IDENTITY;
#else
static const enum mysql_option verify_option = MYSQL_OPT_SSL_VERIFY_SERVER_CERT;
static const my_bool verify_on = 1;
#endif

/* How an application connects; NULL for what it does not give. */
static MYSQL *connect_as(const char *user, const char *ca, const char *name)
{
	const char *dsn = dsn_of(user, "ssl=1");
	MYSQL *conn = mysql_init(NULL);
	char path[3][200] = { "" };
	struct arena arena;
	struct mysql_url d;

	arena_init(&arena, &mem_heap, 0);
	assert_int_equal(
		mysql_url_parse(&d, &arena, dsn, MYSQL_URL_AGENT, NULL), OK);
	(void)snprintf(path[0], sizeof path[0], "%s/%s.pem", certs, ca);
	(void)mysql_options(conn, MYSQL_OPT_SSL_CA, path[0]);
	(void)mysql_options(conn, verify_option, &verify_on);
	if (name) {
		(void)snprintf(path[1], sizeof path[1], "%s/%s.pem", certs,
			       name);
		(void)snprintf(path[2], sizeof path[2], "%s/%s.key", certs,
			       name);
		(void)mysql_options(conn, MYSQL_OPT_SSL_CERT, path[1]);
		(void)mysql_options(conn, MYSQL_OPT_SSL_KEY, path[2]);
	}
	if (!mysql_real_connect(conn, d.hosts[0].name, d.user, d.password,
				d.database, d.hosts[0].port, NULL, 0))
		fail_msg("%s: %s", user, mysql_error(conn));
	arena_fini(&arena);
	return conn;
}

/* The agent's own connection, made from the application's. */
static void follows(MYSQL *conn)
{
	struct db_error error = { 0 };
	struct db *db;
	unsigned verify = 0;
	struct buf dsn;

	buf_init(&dsn, &mem_heap);
	assert_int_equal(dsn_of_mysql(&dsn, conn), OK);
	if (db_open(&db, &mem_heap, buf_text(&dsn), &error) != OK)
		fail_msg("%s", error.message);
	assert_non_null(mysql_get_ssl_cipher(db_mysql(db)));
	(void)mysql_get_option(db_mysql(db), verify_option, &verify);
	assert_memory_equal(&verify, &verify_on, sizeof verify_on);
	db_free(db);
	buf_fini(&dsn);
	mysql_close(conn);
}

static void test_the_agents_connection_has_the_applications_tls(void **state)
{
	struct db *db = sql_open(servers.mariadb);

	(void)state;
	sql_do(db,
	       "CREATE USER careful@'%' IDENTIFIED BY 'treaty' REQUIRE SSL");
	sql_do(db, "CREATE USER known@'%' IDENTIFIED BY 'treaty' REQUIRE X509");
	sql_do(db, "GRANT ALL ON test.* TO careful@'%', known@'%'");
	db_free(db);
	follows(connect_as("careful", "server", NULL));
	follows(connect_as("known", "server", "client"));
}

static int up(void **state)
{
	if (sql_up(state) != 0)
		return -1;
	(void)snprintf(certs, sizeof certs, "%s", servers.dir);
	make_cert("server");
	make_cert("client");
	return 0;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_tls_that_was_asked_for_is_there_or_nothing),
		cmocka_unit_test(
			test_the_agents_connection_has_the_applications_tls),
	};

	return cmocka_run_group_tests_name("db_tls", tests, up, sql_down);
}
