#include "tc/cli/doctor/service_url.h"

#include <libpq-fe.h>
#include <stdlib.h>
#include <strings.h>

#define LOCALHOST  "localhost"
#define MY_PORT    3306
#define MY_ENCRYPT "ssl=1"
#define MY_VERIFY  "ssl_verify_server_cert=1"

struct url_translation {
	struct doctor *doctor;
	bool is_pg, is_jdbc, plus_is_blank, sets_tls;
	const char *user, *password; /* of MySQL's parameters, or NULL */
	bool verifies;               /* JDBC's ssl=true for PostgreSQL */
	bool names_socket, encrypts, checks_certificate; /* of MySQL */
	struct buf query; /* with & before each parameter */
	struct buf ignored;
};

/* MySQL's parameter that is at least as strict; "" if none is needed, NULL if none is known. */
static const char *translate_mysql_tls(const char *parameter)
{
	static const char *const pairs[][2] = {
		{ "useSSL=false", "" },
		{ "requireSSL=false", "" },
		{ "verifyServerCertificate=false", "" },
		{ "sslMode=DISABLED", "" },
		{ "ssl-mode=DISABLED", "" },
		{ "useSSL=true", MY_VERIFY }, /* as MariaDB's driver does */
		{ "requireSSL=true", MY_ENCRYPT },
		{ "sslMode=REQUIRED", MY_ENCRYPT },
		{ "ssl-mode=REQUIRED", MY_ENCRYPT },
		{ "verifyServerCertificate=true", MY_VERIFY },
		{ "sslMode=VERIFY_IDENTITY", MY_VERIFY },
		{ "ssl-mode=VERIFY_IDENTITY", MY_VERIFY },
	};

	for (size_t i = 0; i < ARRAY_LEN(pairs); i++)
		if (strcasecmp(parameter, pairs[i][0]) == 0)
			return pairs[i][1];
	return NULL;
}

static bool is_libpq_keyword(const char *name)
{
	PQconninfoOption *all = PQconninfoParse("", NULL);
	bool found = !all; /* without memory, nothing is dropped */

	for (const PQconninfoOption *o = all; o && o->keyword; o++)
		found |= strcmp(o->keyword, name) == 0;
	PQconninfoFree(all);
	return found;
}

static bool must_keep(const struct url_translation *t, const char *name)
{
	static const char *const words[] = { "ssl",     "tls",    "cert",
					     "store",   "gss",    "binding",
					     "options", "treaty", "%" };

	for (size_t i = 0; i < ARRAY_LEN(words); i++)
		if (strcasestr(name, words[i]))
			return true;
	return t->is_pg ? is_libpq_keyword(name) : strcmp(name, "socket") == 0;
}

/* Drivers accept these characters in a value without an escape. */
static const char *escape_value(const struct url_translation *t,
				const char *value)
{
	struct buf out;

	buf_init(&out, &t->doctor->cli->arena.as_mem);
	for (; *value; value++) {
		if (*value == '+' && t->plus_is_blank)
			buf_put_text(&out, "%20");
		else if (strchr("=@/?: ", *value))
			buf_printf(&out, "%%%02X", (unsigned)*value);
		else
			buf_put_char(&out, *value);
	}
	return buf_text(&out);
}

static void translate_parameter(struct url_translation *t,
				const char *parameter)
{
	struct doctor *d = t->doctor;
	const size_t n = strcspn(parameter, "=");
	const char *name = cli_format(d->cli, "%.*s", (int)n, parameter);
	const char *value =
		parameter[n] ? escape_value(t, parameter + n + 1) : NULL;
	const char *tls = t->is_pg ? NULL : translate_mysql_tls(parameter);

	t->names_socket |= strcmp(name, "socket") == 0;
	if (!value) {
		buf_printf(&t->query, "&%s", parameter);
	} else if (tls) {
		t->sets_tls |= *tls || strcasecmp(name, "useSSL") == 0 ||
			       strcasestr(name, "mode");
		t->encrypts |= strcmp(tls, MY_ENCRYPT) == 0;
		t->checks_certificate |= strcmp(tls, MY_VERIFY) == 0;
	} else if (t->is_pg && t->is_jdbc &&
		   strcmp(parameter, "ssl=true") == 0) {
		t->verifies = true;
	} else if (!t->is_pg && strcmp(name, "user") == 0) {
		t->user = value;
	} else if (!t->is_pg && strcmp(name, "password") == 0) {
		t->password = value;
	} else if (strcmp(name, "unix_socket") == 0 ||
		   strcmp(name, "socketPath") == 0) {
		t->names_socket = true;
		buf_printf(&t->query, "&socket=%s", value);
	} else if ((must_keep(t, name) &&
		    strcmp(parameter, "ssl=false") != 0) ||
		   strchr(parameter, '@')) { /* which may end a password */
		buf_printf(&t->query, "&%s=%s", name, value);
	} else {
		buf_printf(&t->ignored, "%s%s", t->ignored.len ? ", " : "",
			   name);
	}
}

/* The parameters, with & before each. Of two with one name, libpq takes the later. */
static const char *translated_query(struct url_translation *t)
{
	/* libpq would not verify. JDBC does not read PGOPTIONS. */
	return cli_format(t->doctor->cli, "%s%s%s%s%s",
			  t->verifies ? "&sslmode=verify-full" : "",
			  t->is_pg && t->is_jdbc ? "&options=" : "",
			  buf_text(&t->query),
			  t->encrypts ? "&" MY_ENCRYPT : "",
			  t->checks_certificate ? "&" MY_VERIFY : "");
}

/* `place` is the URL between its scheme and its query. */
static const char *mysql_host(const char *place)
{
	const char *at = memrchr(place, '@', strcspn(place, "/"));

	return at ? at + 1 : place;
}

static const char *translate_mysql_place(const struct url_translation *t,
					 const char *place, bool uses_tcp)
{
	const char *host = mysql_host(place);
	const char *login =
		cli_format(t->doctor->cli, "%.*s",
			   host > place ? (int)(host - 1 - place) : 0, place);
	const size_t n_user = strcspn(login, ":");
	const bool has_login = host > place || t->user || t->password;

	if (uses_tcp)
		host = cli_format(t->doctor->cli, "127.0.0.1%s",
				  host + strlen(LOCALHOST));
	if (!has_login)
		return host;
	return cli_format(t->doctor->cli, "%.*s%s%s@%s",
			  (int)(t->user ? strlen(t->user) : n_user),
			  t->user ? t->user : login, t->password ? ":" : "",
			  t->password ? t->password : login + n_user, host);
}

static void add_dsn(struct doctor *d, struct service_url *out,
		    const char *scheme, const char *place, const char *query)
{
	REQUIRE(out->n_dsns < ARRAY_LEN(out->dsns));
	out->dsns[out->n_dsns++] =
		cli_format(d->cli, "%s://%s%s%s", scheme, place,
			   *query ? "?" : "", *query ? query + 1 : "");
}

/* For MySQL's client library, localhost is the server's Unix socket, which bypasses a proxy. Only the
 * drivers on that library take it so. `driver` follows the scheme, as in +pymysql://. */
static void add_mysql_dsns(struct url_translation *t, struct service_url *out,
			   const char *scheme, const char *driver,
			   const char *place)
{
	struct doctor *d = t->doctor;
	const char *host = mysql_host(place), *query = translated_query(t);
	const size_t n_host = strcspn(host, ":/");
	const bool uses_tcp =
		n_host == strlen(LOCALHOST) &&
		strncasecmp(host, LOCALHOST, n_host) == 0 && !t->names_socket &&
		!bytes_has_prefix(bytes_of(driver), BYTES("+mysqldb:")) &&
		!bytes_has_prefix(bytes_of(driver),
				  BYTES("+mariadbconnector:"));
	const char *translated = translate_mysql_place(t, place, uses_tcp);

	out->drops_tls =
		t->is_jdbc && strcmp(scheme, "mysql") == 0 && !t->sets_tls;
	if (out->drops_tls)
		add_dsn(d, out, scheme, translated,
			cli_format(d->cli, "&" MY_ENCRYPT "%s", query));
	add_dsn(d, out, scheme, translated, query);
	/* A URL without a driver may be libtreaty's. Another port than the server's may be a proxy that is down. */
	if (uses_tcp && !t->is_jdbc && *driver == ':' &&
	    (host[n_host] != ':' ||
	     strtoul(host + n_host + 1, NULL, 10) == MY_PORT))
		add_dsn(d, out, scheme, translate_mysql_place(t, place, false),
			query);
}

struct service_url service_url_read(struct doctor *d, const char *url)
{
	struct url_translation t = { .doctor = d,
				     .is_jdbc = bytes_has_prefix(
					     bytes_of(url), BYTES("jdbc:")) };
	struct service_url out = { .ignored = "" };
	const char *start = t.is_jdbc ? url + strlen("jdbc:") : url;
	const char *scheme =
		cli_format(d->cli, "%.*s", (int)strcspn(start, "+:"), start);
	const bool is_mysql = strcmp(scheme, "mysql") == 0;
	const char *place = strstr(start, "://"), *p;

	t.is_pg = strcmp(scheme, "postgresql") == 0 ||
		  strcmp(scheme, "postgres") == 0;
	if (!place || !(t.is_pg || is_mysql || strcmp(scheme, "mariadb") == 0))
		return (struct service_url){ .dsns = { url },
					     .n_dsns = 1,
					     .ignored = "" };
	t.plus_is_blank =
		t.is_jdbc ? t.is_pg || is_mysql : start[strlen(scheme)] == '+';
	buf_init(&t.query, &d->cli->arena.as_mem);
	buf_init(&t.ignored, &d->cli->arena.as_mem);
	place += strlen("://");
	/* libpq allows a ? in a password. */
	p = place + strcspn(place, "@/");
	p = strchrnul(t.is_pg && *p == '@' ? p : place, '?');
	place = cli_format(d->cli, "%.*s", (int)(p - place), place);
	while (*p++) {
		const size_t n = strcspn(p, "&");

		if (n > 0)
			translate_parameter(
				&t, cli_format(d->cli, "%.*s", (int)n, p));
		p += n;
	}
	if (t.is_pg)
		add_dsn(d, &out, scheme, place, translated_query(&t));
	else
		add_mysql_dsns(&t, &out, scheme, start + strlen(scheme), place);
	out.ignored = buf_text(&t.ignored);
	return out;
}
