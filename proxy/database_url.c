#include "proxy/database_url.h"

#include "base/conf/mysql_url.h"
#include "base/hex.h"
#include "base/sidecar/secret.h"
#include "base/url.h"

#include <libpq-fe.h>
#include <pg_config_manual.h>
#include <pwd.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define HOSTS_MAX 16

static const char no_memory[] = "out of memory";
static const char too_many_hosts[] = "it lists more than 16 hosts";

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

/* ---- lists that are separated by commas ---- */

static size_t count_items(const char *list)
{
	size_t n = list ? 1 : 0;

	for (; list && *list != '\0'; list++)
		n += *list == ',';
	return n;
}

/* A list of one item has it at every index. */
static struct bytes list_item(const char *list, size_t i)
{
	if (!list)
		return BYTES("");
	for (; i > 0 && strchr(list, ','); i--)
		list = strchr(list, ',') + 1;
	return (struct bytes){ (const uint8_t *)list, strcspn(list, ",") };
}

/* ---- PostgreSQL ---- */

struct pg_url_options {
	PQconninfoOption *given,
		*defaults; /* the latter from a service, PGHOST etc. */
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

			if (strcmp(p->keyword, keyword) != 0 || !p->val)
				continue;
			/* In libpq an empty value hides the default. Here it never
			 * turns off the default's TLS verification. */
			if (!*p->val && strncmp(keyword, "ssl", 3) == 0)
				continue;
			if (!*p->val)
				return NULL;
			copy = arena_text(o->arena, bytes_of(p->val));
			o->failed |= !copy;
			return copy;
		}
	}
	return NULL;
}

/* PQconndefaults() for a service of pg_service.conf; without values if libpq cannot
 * read it. Only a connection resolves a service, and the invalid option ends this one
 * before it opens a socket. */
static PQconninfoOption *pg_service_defaults(const char *service)
{
	const char *const keywords[] = { "service", "target_session_attrs",
					 NULL };
	const char *const values[] = { service, "invalid", NULL };
	PGconn *conn = PQconnectStartParams(keywords, values, 0);
	PQconninfoOption *defaults = PQconninfo(conn);

	PQfinish(conn);
	return defaults;
}

/* The caller frees .given and .defaults. */
static struct pg_url_options pg_url_options_of(const char *url,
					       struct arena *arena)
{
	struct pg_url_options o = { .given = PQconninfoParse(url, NULL),
				    .arena = arena };
	const char *service = pg_url_option(&o, "service");

	o.defaults = service ? pg_service_defaults(service) : PQconndefaults();
	o.failed |= !o.defaults;
	return o;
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

static const char *read_pg_tls(struct database_url *u, struct upstream_host *h,
			       struct pg_url_options *o)
{
	const char *mode = pg_url_option(o, "sslmode");
	const char *root = pg_url_option(o, "sslrootcert");
	bool system = is_text(root, "system");

	if (h->socket || is_text(mode, "disable"))
		return NULL;
	h->tls_mode = UPSTREAM_TLS_REQUIRE;
	if (!root)
		root = pg_home_file(o, "root.crt");
	/* With a root certificate libpq verifies the chain in every mode. */
	u->trust.verify = root ? TLS_VERIFY_CHAIN : TLS_VERIFY_NONE;
	if (system || is_text(mode, "verify-full"))
		u->trust.verify = TLS_VERIFY_HOST;
	else if (!mode || is_text(mode, "prefer") || is_text(mode, "allow"))
		h->tls_mode = UPSTREAM_TLS_PREFER;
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
				   struct upstream_host *h,
				   struct pg_url_options *o)
{
	const char *host = pg_url_option(o, "host");
	const char *address = pg_url_option(o, "hostaddr");
	const char *port = pg_url_option(o, "port");
	struct pg_url_options in_url = { .given = o->given, .arena = o->arena };
	struct pg_url_options defaults = { .defaults = o->defaults,
					   .arena = o->arena };
	const char *wrong;
	char *end = NULL;
	unsigned long number = port ? strtoul(port, &end, 10) : 5432;

	if (pg_url_option(&in_url, "service") &&
	    !pg_url_option(&defaults, "target_session_attrs"))
		return "libpq cannot read its service; check the name and pg_service.conf";
	u->user = pg_url_option(o, "user");
	u->name = pg_url_option(o, "dbname");
	if (!host)
		host = address ? address : DEFAULT_PGSOCKET_DIR;
	if ((end && *end != '\0') || number < 1 || number > UINT16_MAX)
		return "the port is not a number from 1 to 65535";
	h->port = (uint16_t)number;
	h->host = host;
	h->address = address ? address : host;
	if (*h->address == '/') {
		h->socket =
			format_text(o->arena, "%s/.s.PGSQL.%lu", host, number);
		o->failed |= !h->socket;
	}
	/* $PGPASSWORD must not hide password_file; libpq still uses it otherwise. */
	u->password = pg_url_option(&in_url, "password");
	/* A wrapped command inherits $PGOPTIONS, but not the service. */
	u->options = pg_url_option(pg_url_option(o, "service") ? o : &in_url,
				   "options");
	o->failed |= in_url.failed;
	wrong = read_pg_tls(u, h, o);
	if (!h->socket && h->tls_mode != UPSTREAM_TLS_REQUIRE &&
	    is_text(pg_url_option(o, "gssencmode"), "require"))
		u->gss_without_tls = true;
	return wrong;
}

static const char *read_pg_url(struct database_url *u, struct upstream_host *h,
			       const char *dsn, struct arena *arena)
{
	struct pg_url_options o = pg_url_options_of(dsn, arena);
	/* libpq's own message would quote the URL. */
	const char *wrong =
		o.given ? read_pg_options(u, h, &o)
			: "libpq cannot read it; check its parameters and its %XX escapes";

	PQconninfoFree(o.given);
	PQconninfoFree(o.defaults);
	return o.failed ? no_memory : wrong;
}

/* Makes a DSN for each host. In libpq, a later parameter overrides an earlier one. */
static const char *split_pg_hosts(struct database_url *u, const char *url,
				  struct arena *arena)
{
	struct pg_url_options o = pg_url_options_of(url, arena);
	const char *hosts = pg_url_option(&o, "host");
	const char *addresses = pg_url_option(&o, "hostaddr");
	const char *ports = pg_url_option(&o, "port");
	size_t n = count_items(addresses ? addresses : hosts);

	PQconninfoFree(o.given);
	PQconninfoFree(o.defaults);
	if (n > HOSTS_MAX)
		return too_many_hosts;
	if ((hosts && count_items(hosts) != n) ||
	    (count_items(ports) > 1 && count_items(ports) != n))
		return "its lists of hosts, addresses and ports differ in length";
	u->host_dsns[0] = url;
	u->server.n_hosts = n > 1 ? n : 1;
	for (size_t i = 0; n > 1 && i < n; i++) {
		struct bytes port = list_item(ports, i);
		struct buf dsn;

		buf_init(&dsn, &arena->as_mem);
		buf_printf(&dsn, "%s%chost=", url,
			   strchr(url, '?') ? '&' : '?');
		url_put_escaped(&dsn, list_item(hosts, i));
		buf_put_text(&dsn, "&hostaddr=");
		url_put_escaped(&dsn, list_item(addresses, i));
		buf_put_text(&dsn, "&port=");
		url_put_escaped(&dsn, port.len > 0 ? port : BYTES("5432"));
		u->host_dsns[i] = buf_text(&dsn);
		o.failed |= buf_error(&dsn) != OK;
	}
	return o.failed ? no_memory : NULL;
}

/* ---- MySQL ---- */

/* Makes a DSN for each host. Their list starts at `hosts`, within the URL. */
static const char *split_mysql_hosts(struct database_url *u, const char *url,
				     const char *hosts, struct arena *arena)
{
	int len = (int)strcspn(hosts, "/?");
	const char *list = format_text(arena, "%.*s", len, hosts);

	u->server.n_hosts = count_items(list);
	if (u->server.n_hosts > HOSTS_MAX)
		return too_many_hosts;
	for (size_t i = 0; i < u->server.n_hosts; i++) {
		struct bytes host = list_item(list, i);

		u->host_dsns[i] =
			format_text(arena, "%.*s%.*s%s", (int)(hosts - url),
				    url, (int)host.len, host.data, hosts + len);
		if (!u->host_dsns[i])
			return no_memory;
	}
	return list ? NULL : no_memory;
}

static const char *read_mysql_url(struct database_url *u,
				  struct upstream_host *h, const char *dsn,
				  struct arena *arena)
{
	const char *wrong = no_memory, *host, *versions;
	struct mysql_url m;

	if (mysql_url_parse(&m, arena, dsn, MYSQL_URL_AGENT, &wrong) != OK)
		return wrong;
	u->user = m.user;
	u->password = m.password;
	u->name = m.database;
	host = m.hosts[0].name;
	/* The client library takes "localhost" to mean its Unix socket. */
	if (!host || is_text(host, "localhost")) {
		if (!m.socket)
			return "MySQL takes localhost to mean a Unix socket; write 127.0.0.1, or append ?socket=PATH";
		h->socket = m.socket;
		host = "localhost";
	}
	h->host = h->address = host;
	h->port = (uint16_t)(m.hosts[0].port ? m.hosts[0].port : 3306);
	if (m.tls[MYSQL_URL_PEER_FP] || m.tls[MYSQL_URL_PEER_FP_LIST] ||
	    m.tls[MYSQL_URL_CRLPATH])
		return "tls_peer_fp, tls_peer_fp_list and ssl_crlpath are not supported; use ssl_ca and ssl_crl";
	if (m.wants_tls)
		h->tls_mode = UPSTREAM_TLS_REQUIRE;
	else if (!h->socket && !m.tls[MYSQL_URL_SSL])
		h->tls_mode = UPSTREAM_TLS_PREFER;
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

/* Removes "NAME=" from the URL's query; *out is its value, if it is there. */
static int cut_parameter(char *url, const char *prefix, struct arena *arena,
			 const char **out)
{
	for (char *p = strchr(url, '?'); p; p = strchr(p + 1, '&')) {
		size_t len = strcspn(p + 1, "&"), name = strlen(prefix);
		char *end = p + 1 + len, *value;

		if (strncmp(p + 1, prefix, name) != 0)
			continue;
		value = arena_text(
			arena,
			(struct bytes){ (uint8_t *)p + 1 + name, len - name });
		if (!value)
			return E_NOMEM;
		percent_decode(value);
		*out = value;
		if (*end == '&')
			memmove(p + 1, end + 1, strlen(end));
		else
			*p = '\0';
		break;
	}
	return OK;
}

static int read_password(const struct database_url *u, struct arena *arena,
			 const char **out, struct buf *why)
{
	struct buf password;
	int rc;

	buf_init(&password, &arena->as_mem);
	rc = secret_read_file(u->password_file, &password, why);
	if (rc == OK)
		*out = buf_text(&password);
	return rc;
}

int database_url_dsn(const struct database_url *u, size_t host,
		     struct arena *arena, const char **out, struct buf *why)
{
	const char *url = u->host_dsns[host], *password = u->password;
	const char *rest = strstr(url, "://") + strlen("://");
	const char *at = strchr(rest, '@');
	struct stat file;
	struct buf dsn;
	int rc = OK;

	if (!u->password_file) {
		*out = url;
		return OK;
	}
	/* A pipe, or a file that was removed after the start, cannot be read again. */
	if (stat(u->password_file, &file) == 0 && S_ISREG(file.st_mode))
		rc = read_password(u, arena, &password, why);
	if (rc != OK)
		return rc;
	buf_init(&dsn, &arena->as_mem);
	buf_printf(&dsn, "%.*s:",
		   (int)(rest - url) + (at ? (int)strcspn(rest, ":@") : 0),
		   url);
	url_put_escaped(&dsn, bytes_of(password));
	buf_printf(&dsn, "@%s", at ? at + 1 : rest);
	*out = buf_text(&dsn);
	return buf_error(&dsn);
}

/* ---- the whole ---- */

static const char *read_host(struct database_url *u, size_t i,
			     struct arena *arena)
{
	struct upstream_host *h = &u->server.hosts[i];
	const char *wrong =
		u->server.dialect == DIALECT_POSTGRES
			? read_pg_url(u, h, u->host_dsns[i], arena)
			: read_mysql_url(u, h, u->host_dsns[i], arena);

	if (wrong)
		return wrong;
	if (!u->name || !*u->name)
		return "the name of the database is missing";
	h->name = h->socket;
	if (!h->name)
		h->name = format_text(
			arena, strchr(h->address, ':') ? "[%s]:%u" : "%s:%u",
			h->address, h->port);
	if (!h->name)
		return no_memory;
	u->server.name =
		i == 0 ? h->name
		       : format_text(arena, "%s,%s", u->server.name, h->name);
	return u->server.name ? NULL : no_memory;
}

static const char *read_url(struct database_url *u, const char *url,
			    struct arena *arena)
{
	const char *rest = database_url_scheme(url, &u->server.dialect);
	const char *at, *wrong;

	if (!rest)
		return "it must start with postgresql:// or mysql://";
	/* Otherwise a part of the password would be shown as the host or the name. */
	at = strchr(rest, '@');
	if (at && (strchr(at + 1, '@') || at > rest + strcspn(rest, "/?")))
		return "write @, / and ? in a user, a password or a parameter as %40, %2F and %3F";
	u->host_dsns = arena_array(arena, HOSTS_MAX, sizeof *u->host_dsns);
	u->server.hosts =
		arena_array(arena, HOSTS_MAX, sizeof *u->server.hosts);
	if (!u->host_dsns || !u->server.hosts)
		return no_memory;
	wrong = u->server.dialect == DIALECT_POSTGRES
			? split_pg_hosts(u, url, arena)
			: split_mysql_hosts(u, url, at ? at + 1 : rest, arena);
	for (size_t i = 0; !wrong && i < u->server.n_hosts; i++)
		wrong = read_host(u, i, arena);
	return wrong;
}

int database_url_parse(struct database_url *out, struct arena *arena,
		       const char *url, const char *password_file,
		       struct buf *why)
{
	char *dsn = arena_text(arena, bytes_of(url));
	const char *allow_replica = "0", *wrong;

	*out = (struct database_url){ .name = NULL };
	if (!dsn ||
	    cut_parameter(dsn, "password_file=", arena, &out->password_file) !=
		    OK ||
	    cut_parameter(dsn, "resource=", arena, &out->resource) != OK ||
	    cut_parameter(dsn, "allow_replica=", arena, &allow_replica) != OK)
		return E_NOMEM;
	out->allow_replica = is_text(allow_replica, "1");
	wrong = read_url(out, dsn, arena);
	if (!wrong && out->password_file && out->password)
		wrong = "it has both a password and a password_file";
	if (!wrong && out->resource && !*out->resource)
		wrong = "its resource is empty";
	if (!wrong && !out->allow_replica && !is_text(allow_replica, "0"))
		wrong = "allow_replica must be 1 or 0";
	if (wrong) {
		buf_put_text(why, wrong);
		return E_INVALID;
	}
	if (!out->password_file && !out->password && *password_file)
		out->password_file = password_file;
	return out->password_file
		       ? read_password(out, arena, &out->password, why)
		       : OK;
}
