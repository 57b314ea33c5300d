#include "base/conf/mysql_url.h"

#include "base/hex.h"

#include <stdlib.h>

#define ROW(name, option, is_switch) { name, is_switch },
const struct mysql_url_tls mysql_url_tls[] = { MYSQL_URL_TLS(ROW) };

static const char malformed[] =
	"the URL does not have the form mysql://USER@HOST:PORT/DATABASE; "
	"write special characters as %XX";
#define NAME(name, option, is_switch) ", " name
static const char bad_parameter[] =
	"the URL has an unknown parameter or an invalid value; the parameters "
	"are socket" MYSQL_URL_TLS(NAME);

/* Ends the text at the first `c` and returns what follows, or NULL. */
static char *split_at_char(char *text, char c)
{
	char *at = strchr(text, c);

	if (!at)
		return NULL;
	*at = '\0';
	return at + 1;
}

/* Decodes %XX in place. False for a broken escape and for %00. */
static bool decode(char *text)
{
	char *to = text;

	for (; *text; text++, to++) {
		*to = *text;
		if (*text != '%')
			continue;
		if (hex_digit(text[1]) < 0 || hex_digit(text[2]) < 0)
			return false;
		*to = (char)(hex_digit(text[1]) * 16 + hex_digit(text[2]));
		if (*to == '\0')
			return false;
		text += 2;
	}
	*to = '\0';
	return true;
}

/* HOST, HOST:PORT or [ADDRESS]:PORT */
static bool parse_host(struct mysql_url_host *host, char *text)
{
	char *port, *end;
	unsigned long n;

	if (*text == '[') {
		port = split_at_char(++text, ']');
		if (!port || (*port && *port++ != ':'))
			return false;
	} else {
		port = split_at_char(text, ':');
	}
	host->name = *text ? text : NULL;
	if (port && *port) {
		n = strtoul(port, &end, 10);
		if (*end || n == 0 || n > 65535)
			return false;
		host->port = (unsigned)n;
	}
	return decode(text);
}

static bool parse_parameter(struct mysql_url *u, char *name,
			    enum mysql_url_use use)
{
	char *value = split_at_char(name, '=');
	const char **to = strcmp(name, "socket") == 0 ? &u->socket : NULL;

	if (!value || !decode(value))
		return false;
	if (use == MYSQL_URL_STORE && strcmp(name, "allow_replica") == 0) {
		u->allow_replica = strcmp(value, "1") == 0;
		return u->allow_replica || strcmp(value, "0") == 0;
	}
	for (size_t i = 0; i < MYSQL_URL_TLS_COUNT; i++) {
		if (strcmp(name, mysql_url_tls[i].name) != 0)
			continue;
		if (!*value ||
		    (mysql_url_tls[i].is_switch && strcmp(value, "0") != 0 &&
		     strcmp(value, "1") != 0))
			return false;
		to = &u->tls[i];
	}
	if (!to || (*to && use == MYSQL_URL_AGENT))
		return false;
	*to = value;
	u->has_secret |= strcmp(name, "tls_passphrase") == 0;
	return true;
}

/* Splits what follows "://" in place. Returns NULL, or what is wrong. */
static const char *parse_parts(struct mysql_url *u, char *text,
			       enum mysql_url_use use)
{
	char *query = split_at_char(text, '?'),
	     *database = split_at_char(text, '/');
	char *at = strrchr(text, '@'), *next;

	if (at) {
		char *password;

		*at = '\0';
		password = split_at_char(text, ':');
		if (!decode(text) || (password && !decode(password)))
			return malformed;
		u->user = text;
		u->password = password;
		u->has_secret = password != NULL;
		text = at + 1;
	}
	for (; text; text = next) {
		next = use == MYSQL_URL_STORE ? split_at_char(text, ',') : NULL;
		if (u->n_hosts == MYSQL_URL_HOSTS_MAX ||
		    !parse_host(&u->hosts[u->n_hosts++], text))
			return malformed;
	}
	if (database && !decode(database))
		return malformed;
	u->database = database && *database ? database : NULL;
	for (; query; query = next) {
		next = split_at_char(query, '&');
		if (!parse_parameter(u, query, use))
			return bad_parameter;
	}
	for (size_t i = 0; i < MYSQL_URL_TLS_COUNT; i++)
		u->wants_tls |= u->tls[i] && strcmp(u->tls[i], "0") != 0;
	return NULL;
}

int mysql_url_parse(struct mysql_url *out, struct arena *arena,
		    const char *text, enum mysql_url_use use, const char **why)
{
	const char *scheme_end = strstr(text, "://"), *wrong = malformed;
	struct mysql_url u = { .n_hosts = 0 };

	if (scheme_end) {
		char *copy = arena_text(arena, bytes_of(scheme_end + 3));

		if (!copy)
			return E_NOMEM;
		wrong = parse_parts(&u, copy, use);
	}
	if (!wrong)
		*out = u;
	else if (why)
		*why = wrong;
	return wrong ? E_INVALID : OK;
}
