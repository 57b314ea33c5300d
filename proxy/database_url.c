#include "proxy/database_url.h"

#include "base/hex.h"
#include "base/mysql_url.h"
#include "base/url.h"
#include "daemon/secret.h"

#include <libpq-fe.h>
#include <pwd.h>
#include <stdlib.h>
#include <unistd.h>

#define PASSWORD_FILE "password_file="

static const char no_memory[] = "out of memory";

const char *database_url_scheme(const char *url, enum dialect *dialect)
{
	static const struct {
		const char *prefix;
		enum dialect dialect;
	} schemes[] = {
		{ "postgresql://", DIALECT_POSTGRES },
		{ "postgres://", DIALECT_POSTGRES },
		{ "mysql://", DIALECT_MYSQL },
		{ "mariadb://", DIALECT_MYSQL },
	};

	for (size_t i = 0; i < ARRAY_LEN(schemes); i++) {
		if (bytes_has_prefix(bytes_of(url),
				     bytes_of(schemes[i].prefix))) {
			*dialect = schemes[i].dialect;
			return url + strlen(schemes[i].prefix);
		}
	}
	return NULL;
}

const char *database_url_scheme_name(enum dialect dialect)
{
	return dialect == DIALECT_POSTGRES ? "postgresql" : "mysql";
}

static const char *format_text(struct arena *arena, const char *format, ...)
	PRINTF_LIKE(2, 3);
static const char *format_text(struct arena *arena, const char *format, ...)
{
	struct buf text;
	va_list args;

	buf_init(&text, &arena->as_mem);
	va_start(args, format);
	buf_vprintf(&text, format, args);
	va_end(args);
	return buf_error(&text) == OK ? buf_text(&text) : NULL;
}

/* ---- PostgreSQL ---- */

struct pg_url_options {
	PQconninfoOption *given, *defaults; /* the latter from PGHOST etc. */
	struct arena *arena;
	bool failed;
};

static const char *pg_url_option(struct pg_url_options *o, const char *keyword)
{
	const PQconninfoOption *const lists[] = { o->given, o->defaults };

	for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
		for (const PQconninfoOption *p = lists[i]; p && p->keyword;
		     p++) {
			const char *copy;

			if (strcmp(p->keyword, keyword) != 0 || !p->val ||
			    !*p->val)
				continue;
			copy = arena_text(o->arena, bytes_of(p->val));
			o->failed |= !copy;
			return copy;
		}
	}
	return NULL;
}

static bool is_text(const char *text, const char *expected)
{
	return text && strcmp(text, expected) == 0;
}

/* libpq's default for a file: ~/.postgresql/NAME, if it exists. */
static const char *pg_home_file(struct pg_url_options *o, const char *name)
{
	const char *home = getenv("HOME"), *path;
	const struct passwd *user = home && *home ? NULL : getpwuid(geteuid());

	if (user)
		home = user->pw_dir;
	if (!home)
		return NULL;
	path = format_text(o->arena, "%s/.postgresql/%s", home, name);
	o->failed |= !path;
	return path && access(path, F_OK) == 0 ? path : NULL;
}

static const char *read_pg_tls(struct database_url *u, struct pg_url_options *o)
{
	const char *mode = pg_url_option(o, "sslmode");
	const char *root = pg_url_option(o, "sslrootcert");
	bool system = is_text(root, "system");

	if (u->server.socket || is_text(mode, "disable"))
		return NULL;
	u->server.tls_mode = UPSTREAM_TLS_REQUIRE;
	if (!root)
		root = pg_home_file(o, "root.crt");
	/* With a root certificate libpq verifies the chain in every mode. */
	u->trust.verify = root ? TLS_VERIFY_CHAIN : TLS_VERIFY_NONE;
	if (system || is_text(mode, "verify-full"))
		u->trust.verify = TLS_VERIFY_HOST;
	else if (!mode || is_text(mode, "prefer") || is_text(mode, "allow"))
		u->server.tls_mode = UPSTREAM_TLS_PREFER;
	else if (!is_text(mode, "require") && !is_text(mode, "verify-ca"))
		return "sslmode must be disable, allow, prefer, require, verify-ca or verify-full";
	if (!root &&
	    (is_text(mode, "verify-ca") || is_text(mode, "verify-full")))
		return "this sslmode needs sslrootcert=PATH";
	if (pg_url_option(o, "sslcrldir"))
		return "sslcrldir is not supported; use sslcrl";
	u->trust.ca_file = system ? NULL : root;
	u->trust.crl_file = pg_url_option(o, "sslcrl");
	if (!u->trust.crl_file)
		u->trust.crl_file = pg_home_file(o, "root.crl");
	u->trust.only_1_3 = is_text(
		pg_url_option(o, "ssl_min_protocol_version"), "TLSv1.3");
	return NULL;
}

static const char *read_pg_options(struct database_url *u,
				   struct pg_url_options *o)
{
	const char *host = pg_url_option(o, "host");
	const char *address = pg_url_option(o, "hostaddr");
	const char *port = pg_url_option(o, "port");
	char *end = NULL;
	unsigned long number = port ? strtoul(port, &end, 10) : 5432;

	u->user = pg_url_option(o, "user");
	u->name = pg_url_option(o, "dbname");
	if (!host)
		host = address;
	if (!host)
		return "the host is missing; for a Unix socket append ?host=DIRECTORY";
	if (strchr(host, ',') || (address && strchr(address, ',')))
		return "it lists several hosts; give one, such as the address of the primary";
	if ((end && *end != '\0') || number < 1 || number > UINT16_MAX)
		return "the port is not a number from 1 to 65535";
	u->server.port = (uint16_t)number;
	u->server.host = host;
	u->server.address = address ? address : host;
	if (*u->server.address == '/') {
		u->server.socket =
			format_text(o->arena, "%s/.s.PGSQL.%lu", host, number);
		o->failed |= !u->server.socket;
	}
	/* $PGPASSWORD must not hide password_file; libpq still uses it otherwise. */
	u->password =
		pg_url_option(&(struct pg_url_options){ .given = o->given,
							.arena = o->arena },
			      "password");
	return read_pg_tls(u, o);
}

static const char *read_pg_url(struct database_url *u, struct arena *arena)
{
	struct pg_url_options o = { .given = PQconninfoParse(u->dsn, NULL),
				    .defaults = PQconndefaults(),
				    .arena = arena };
	/* libpq's own message would quote the URL. */
	const char *wrong =
		o.given ? read_pg_options(u, &o)
			: "libpq cannot read it; check its parameters and its %XX escapes";

	PQconninfoFree(o.given);
	PQconninfoFree(o.defaults);
	return o.failed ? no_memory : wrong;
}

/* ---- MySQL ---- */

static const char *read_mysql_url(struct database_url *u, struct arena *arena)
{
	const char *wrong = no_memory, *host, *versions;
	struct mysql_url m;

	if (mysql_url_parse(&m, arena, u->dsn, MYSQL_URL_AGENT, &wrong) != OK)
		return wrong;
	u->user = m.user;
	u->password = m.password;
	u->name = m.database;
	host = m.hosts[0].name;
	/* The client library takes "localhost" to mean its Unix socket. */
	if (!host || is_text(host, "localhost")) {
		if (!m.socket)
			return "MySQL takes localhost to mean a Unix socket; write 127.0.0.1, or append ?socket=PATH";
		u->server.socket = m.socket;
		host = "localhost";
	}
	u->server.host = u->server.address = host;
	u->server.port = (uint16_t)(m.hosts[0].port ? m.hosts[0].port : 3306);
	if (m.tls[MYSQL_URL_PEER_FP] || m.tls[MYSQL_URL_PEER_FP_LIST] ||
	    m.tls[MYSQL_URL_CRLPATH])
		return "tls_peer_fp, tls_peer_fp_list and ssl_crlpath are not supported; use ssl_ca and ssl_crl";
	u->server.tls_mode =
		m.wants_tls ? UPSTREAM_TLS_REQUIRE : UPSTREAM_TLS_OFF;
	u->trust.ca_file = m.tls[MYSQL_URL_CA];
	u->trust.ca_dir = m.tls[MYSQL_URL_CAPATH];
	u->trust.crl_file = m.tls[MYSQL_URL_CRL];
	if (is_text(m.tls[MYSQL_URL_VERIFY], "1"))
		u->trust.verify = TLS_VERIFY_HOST;
	else if (u->trust.ca_file || u->trust.ca_dir)
		u->trust.verify = TLS_VERIFY_CHAIN;
	versions = m.tls[MYSQL_URL_VERSION];
	u->trust.only_1_3 = versions && strcmp(versions, "TLSv1.3") == 0;
	return NULL;
}

/* ---- passwords ---- */

static void percent_decode(char *text)
{
	char *to = text;

	for (const char *p = text; *p != '\0'; p++) {
		int high = *p == '%' ? hex_digit((uint8_t)p[1]) : -1;
		int low = high >= 0 ? hex_digit((uint8_t)p[2]) : -1;

		if (low >= 0) {
			*to++ = (char)(high * 16 + low);
			p += 2;
		} else {
			*to++ = *p;
		}
	}
	*to = '\0';
}

/* Removes password_file from the URL's query; *path is its value, if it is there. */
static int cut_password_file(char *url, struct arena *arena, const char **path)
{
	for (char *p = strchr(url, '?'); p; p = strchr(p + 1, '&')) {
		size_t len = strcspn(p + 1, "&"), name = strlen(PASSWORD_FILE);
		char *end = p + 1 + len, *value;

		if (strncmp(p + 1, PASSWORD_FILE, name) != 0)
			continue;
		value = arena_text(
			arena,
			(struct bytes){ (uint8_t *)p + 1 + name, len - name });
		if (!value)
			return E_NOMEM;
		percent_decode(value);
		*path = value;
		if (*end == '&')
			memmove(p + 1, end + 1, strlen(end));
		else
			*p = '\0';
		break;
	}
	return OK;
}

/* Reads the password, and puts it into the DSN behind the user. */
static int add_password(struct database_url *u, struct arena *arena,
			const char *path, struct buf *why)
{
	const char *rest = strstr(u->dsn, "://") + strlen("://");
	const char *at = strchr(rest, '@');
	struct buf password, dsn;
	int rc;

	buf_init(&password, &arena->as_mem);
	buf_init(&dsn, &arena->as_mem);
	rc = secret_read_file(path, &password, why);
	if (rc != OK)
		return rc;
	buf_printf(&dsn, "%.*s:",
		   (int)(rest - u->dsn) + (at ? (int)strcspn(rest, ":@") : 0),
		   u->dsn);
	url_put_escaped(&dsn, buf_bytes(&password));
	buf_printf(&dsn, "@%s", at ? at + 1 : rest);
	u->password = buf_text(&password);
	u->dsn = buf_text(&dsn);
	return buf_error(&password) == OK ? buf_error(&dsn) : E_NOMEM;
}

/* ---- the whole ---- */

static const char *read_url(struct database_url *u, struct arena *arena)
{
	const char *rest = database_url_scheme(u->dsn, &u->server.dialect);
	const char *at, *wrong;

	if (!rest)
		return "it must start with postgresql:// or mysql://";
	/* Otherwise a part of the password would be shown as the host or the name. */
	at = strchr(rest, '@');
	if (at && (strchr(at + 1, '@') || at > rest + strcspn(rest, "/?")))
		return "write @, / and ? in a user, a password or a parameter as %40, %2F and %3F";
	wrong = u->server.dialect == DIALECT_POSTGRES
			? read_pg_url(u, arena)
			: read_mysql_url(u, arena);
	if (wrong)
		return wrong;
	if (!u->name || !*u->name)
		return "the name of the database is missing";
	u->trust.host = u->server.host;
	u->server.name =
		u->server.socket
			? u->server.socket
			: format_text(arena,
				      strchr(u->server.address, ':') ? "[%s]:%u"
								     : "%s:%u",
				      u->server.address, u->server.port);
	return u->server.name ? NULL : no_memory;
}

int database_url_parse(struct database_url *out, struct arena *arena,
		       const char *url, const char *password_file,
		       struct buf *why)
{
	char *dsn = arena_text(arena, bytes_of(url));
	const char *own_file = NULL, *wrong;

	if (!dsn || cut_password_file(dsn, arena, &own_file) != OK)
		return E_NOMEM;
	*out = (struct database_url){ .dsn = dsn };
	wrong = read_url(out, arena);
	if (!wrong && own_file && out->password)
		wrong = "it has both a password and a password_file";
	if (wrong) {
		buf_put_text(why, wrong);
		return E_INVALID;
	}
	if (own_file)
		return add_password(out, arena, own_file, why);
	if (!out->password && *password_file)
		return add_password(out, arena, password_file, why);
	return OK;
}
