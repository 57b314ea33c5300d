/*
 * The proxy reads a PostgreSQL URL as libpq does. Each parameter is drawn separately for
 * the URL, a service file and the environment; libpq says which value applies.
 */
#include "base/hash.h"
#include "proxy/database_url.h"

#include <libpq-fe.h>
#include <pg_config_manual.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#define PICK(seed, list) (list)[random_next(seed) % ARRAY_LEN(list)]

/* TLS parameters are never empty: the proxy then keeps the environment's verification. */
static const struct url_parameter {
	const char *name, *variable, *values[4];
} parameters[] = {
	{ "host", "PGHOST", { "a.invalid", "b.invalid", "/nonexistent", "" } },
	{ "hostaddr", "PGHOSTADDR", { "127.0.0.2", "127.0.0.3", "", "" } },
	{ "port", "PGPORT", { "1", "2", "3", "" } },
	{ "dbname", "PGDATABASE", { "a", "b", "c", "d" } },
	{ "user", "PGUSER", { "ann", "bea", "cy", "di" } },
	{ "options",
	  NULL,
	  { "-e", "-E", "-s", "" } }, /* a command inherits PGOPTIONS */
	{ "sslmode",
	  "PGSSLMODE",
	  { "disable", "require", "verify-ca", "verify-full" } },
	{ "sslrootcert",
	  "PGSSLROOTCERT",
	  { "a.crt", "b.crt", "c.crt", "d.crt" } },
	{ "sslcrl", "PGSSLCRL", { "a.crl", "b.crl", "c.crl", "d.crl" } },
	{ "ssl_min_protocol_version",
	  "PGSSLMINPROTOCOLVERSION",
	  { "TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3" } },
};

static void draw_url(struct buf *url, uint64_t *seed, const char *services)
{
	static const char *const hosts[] = {
		"", "", "c.invalid", ":4", "[::1]:5", "%2Fnonexistent"
	};
	const uint64_t naming = random_next(seed) % 4;
	FILE *file = fopen(services, "w");

	REQUIRE(file && clearenv() == 0);
	(void)setenv("HOME", "/nonexistent", 1);
	(void)setenv("PGSERVICEFILE", services, 1);
	(void)setenv("PGUSER", "eve", 1);
	(void)setenv("PGDATABASE", "e", 1);
	(void)fputs("[other]\nport=6\nsslmode=allow\n[shop]\n", file);
	buf_printf(url, "postgresql://%s",
		   random_next(seed) % 2 ? "f%40y@" : "");
	buf_put_text(url, PICK(seed, hosts));
	/* The invalid value stops libpq before it resolves a name or opens a socket. */
	buf_printf(url, "/%s?target_session_attrs=invalid%s",
		   random_next(seed) % 2 ? "f%20g" : "",
		   naming & 1 ? "&service=shop" : "");
	if (naming & 2)
		(void)setenv("PGSERVICE", naming & 1 ? "other" : "shop", 1);
	for (size_t i = 0; i < ARRAY_LEN(parameters); i++) {
		const struct url_parameter *p = &parameters[i];

		while (random_next(seed) % 3 == 0)
			buf_printf(url, "&%s=%s", p->name,
				   PICK(seed, p->values));
		if (random_next(seed) % 3 == 0)
			(void)fprintf(file, "%s=%s\n", p->name,
				      PICK(seed, p->values));
		if (random_next(seed) % 3 == 0 && p->variable)
			(void)setenv(p->variable, PICK(seed, p->values), 1);
	}
	assert_int_equal(fclose(file), 0);
}

static const char *libpq_value(const PQconninfoOption *o, const char *name,
			       const char *unset)
{
	while (strcmp(o->keyword, name) != 0)
		o++;
	return o->val && *o->val ? o->val : unset;
}

static void expect_setting(const char *url, const char *ours, const char *libpq)
{
	if (!bytes_equal(bytes_of(ours), bytes_of(libpq)))
		fail_msg("%s: '%s', but libpq uses '%s'", url, ours ? ours : "",
			 libpq);
}

static void compare_with_libpq(const char *url, const PQconninfoOption *o,
			       struct arena *arena)
{
	const char *address = libpq_value(
		o, "hostaddr", libpq_value(o, "host", DEFAULT_PGSOCKET_DIR));
	const char *mode = libpq_value(o, "sslmode", "prefer");
	const char *ca = libpq_value(o, "sslrootcert", "");
	const bool tls = *address != '/' && strcmp(mode, "disable") != 0;
	const bool lacks_ca = tls && strstr(mode, "verify") && !*ca;
	const struct upstream_host *h;
	struct database_url u;
	struct buf why;
	char port[8];

	buf_init(&why, &arena->as_mem);
	if ((database_url_parse(&u, arena, url, "", &why) != OK) != lacks_ca)
		fail_msg("%s: %s", url, lacks_ca ? "accepted" : buf_text(&why));
	if (lacks_ca)
		return;
	h = u.server.hosts;
	(void)snprintf(port, sizeof port, "%u", h->port);
	expect_setting(url, h->address, address);
	expect_setting(url, h->host, libpq_value(o, "host", address));
	expect_setting(url, port, libpq_value(o, "port", "5432"));
	expect_setting(url, u.name, libpq_value(o, "dbname", ""));
	expect_setting(url, u.user, libpq_value(o, "user", ""));
	expect_setting(url, u.options, libpq_value(o, "options", ""));
	assert_int_equal(h->tls_mode != UPSTREAM_TLS_OFF, tls);
	if (!tls)
		return;
	expect_setting(url, u.trust.ca_file, ca);
	expect_setting(url, u.trust.crl_file, libpq_value(o, "sslcrl", ""));
	assert_int_equal(h->tls_mode == UPSTREAM_TLS_PREFER,
			 strcmp(mode, "prefer") == 0);
	assert_int_equal(u.trust.verify == TLS_VERIFY_NONE, !*ca);
	assert_int_equal(u.trust.verify == TLS_VERIFY_HOST,
			 strcmp(mode, "verify-full") == 0);
	assert_int_equal(u.trust.only_1_3,
			 strcmp(libpq_value(o, "ssl_min_protocol_version", ""),
				"TLSv1.3") == 0);
}

static void test_generated_urls_mean_the_same_as_in_libpq(void **state)
{
	const int fd = memfd_create("services", 0);
	char services[32];
	uint64_t seed = 1;

	(void)state;
	REQUIRE(fd >= 0);
	(void)snprintf(services, sizeof services, "/dev/fd/%d", fd);
	for (int i = 0; i < 2000; i++) {
		PQconninfoOption *options;
		struct arena arena;
		struct buf url;
		PGconn *conn;

		arena_init(&arena, &mem_heap, 0);
		buf_init(&url, &arena.as_mem);
		draw_url(&url, &seed, services);
		conn = PQconnectStart(buf_text(&url));
		assert_non_null(
			strstr(PQerrorMessage(conn), "target_session_attrs"));
		options = PQconninfo(conn);
		compare_with_libpq(buf_text(&url), options, &arena);
		PQconninfoFree(options);
		PQfinish(conn);
		arena_fini(&arena);
	}
	(void)close(fd);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_generated_urls_mean_the_same_as_in_libpq),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
