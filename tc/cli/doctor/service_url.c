#include "tc/cli/doctor/service_url.h"

#include <libpq-fe.h>
#include <strings.h>

#define MY_ENCRYPT "ssl=1"
#define MY_VERIFY  "ssl_verify_server_cert=1"

struct url_translation {
	struct doctor *doctor;
	bool is_pg, is_jdbc, plus_is_blank, sets_tls;
	const char *user, *password; /* of MySQL's parameters, or NULL */
	const char *query;           /* with & before each parameter */
	const char *ignored;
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
	return doctor_text(t->doctor, &out);
}

static void translate_parameter(struct url_translation *t,
				const char *parameter)
{
	struct doctor *d = t->doctor;
	const size_t n = strcspn(parameter, "=");
	const char *name = doctor_format(d, "%.*s", (int)n, parameter);
	const char *value =
		parameter[n] ? escape_value(t, parameter + n + 1) : NULL;
	const char *tls = t->is_pg ? NULL : translate_mysql_tls(parameter);

	if (!value) {
		t->query = doctor_format(d, "%s&%s", t->query, parameter);
	} else if (tls) {
		t->sets_tls |= *tls || strcasecmp(name, "useSSL") == 0 ||
			       strcasestr(name, "mode");
		if (*tls && !strstr(t->query, tls))
			t->query = doctor_format(d, "%s&%s", t->query, tls);
	} else if (t->is_pg && t->is_jdbc &&
		   strcmp(parameter, "ssl=true") == 0) {
		/* libpq would not verify. It goes first, so that an explicit sslmode wins. */
		t->query = doctor_format(d, "&sslmode=verify-full%s", t->query);
	} else if (!t->is_pg && strcmp(name, "user") == 0) {
		t->user = value;
	} else if (!t->is_pg && strcmp(name, "password") == 0) {
		t->password = value;
	} else if (strcmp(name, "unix_socket") == 0 ||
		   strcmp(name, "socketPath") == 0) {
		t->query = doctor_format(d, "%s&socket=%s", t->query, value);
	} else if ((must_keep(t, name) &&
		    strcmp(parameter, "ssl=false") != 0) ||
		   strchr(parameter, '@')) { /* which may end a password */
		t->query = doctor_format(d, "%s&%s=%s", t->query, name, value);
	} else {
		t->ignored = doctor_format(d, "%s%s%s", t->ignored,
					   *t->ignored ? ", " : "", name);
	}
}

/* `place` is the URL between its scheme and its query. */
static const char *translate_mysql_place(const struct url_translation *t,
					 const char *place)
{
	const char *at = memrchr(place, '@', strcspn(place, "/"));
	const char *host = at ? at + 1 : place;
	const char *login = doctor_format(t->doctor, "%.*s",
					  at ? (int)(at - place) : 0, place);
	const size_t n_user = strcspn(login, ":"), n_host = strcspn(host, ":/");

	/* For the client library, localhost is the server's Unix socket, which bypasses a proxy. */
	if (t->is_jdbc &&
	    bytes_equal((struct bytes){ (const uint8_t *)host, n_host },
			BYTES("localhost")))
		host = doctor_format(t->doctor, "127.0.0.1%s", host + n_host);
	if (!at && !t->user && !t->password)
		return host;
	return doctor_format(t->doctor, "%.*s%s%s@%s",
			     (int)(t->user ? strlen(t->user) : n_user),
			     t->user ? t->user : login, t->password ? ":" : "",
			     t->password ? t->password : login + n_user, host);
}

struct service_url service_url_read(struct doctor *d, const char *url)
{
	struct url_translation t = { .doctor = d,
				     .query = "",
				     .ignored = "",
				     .is_jdbc = bytes_has_prefix(
					     bytes_of(url), BYTES("jdbc:")) };
	struct service_url out = { .dsn = url, .ignored = "" };
	const char *start = t.is_jdbc ? url + strlen("jdbc:") : url;
	const char *scheme =
		doctor_format(d, "%.*s", (int)strcspn(start, "+:"), start);
	const bool is_mysql = strcmp(scheme, "mysql") == 0;
	const char *place = strstr(start, "://"), *p;

	t.is_pg = strcmp(scheme, "postgresql") == 0 ||
		  strcmp(scheme, "postgres") == 0;
	if (!place || !(t.is_pg || is_mysql || strcmp(scheme, "mariadb") == 0))
		return out;
	t.plus_is_blank =
		t.is_jdbc ? t.is_pg || is_mysql : start[strlen(scheme)] == '+';
	place += strlen("://");
	/* libpq allows a ? in a password. */
	p = place + strcspn(place, "@/");
	p = strchrnul(t.is_pg && *p == '@' ? p : place, '?');
	place = doctor_format(d, "%.*s", (int)(p - place), place);
	while (*p++) {
		const size_t n = strcspn(p, "&");

		if (n > 0)
			translate_parameter(
				&t, doctor_format(d, "%.*s", (int)n, p));
		p += n;
	}
	place = doctor_format(d, "%s://%s", scheme,
			      t.is_pg ? place
				      : translate_mysql_place(&t, place));
	out.dsn = *t.query ? doctor_format(d, "%s?%s", place, t.query + 1)
			   : place;
	if (t.is_jdbc && is_mysql && !t.sets_tls)
		out.tls_dsn =
			doctor_format(d, "%s?" MY_ENCRYPT "%s", place, t.query);
	out.ignored = t.ignored;
	return out;
}
