/* mysql://USER@HOST:PORT,HOST/DATABASE?ssl_ca=FILE */
#include "tc/store/remote/my/my.h"

#include <stdlib.h>

/* Named as the client library's own settings, and as in the DSNs of agents. */
static const struct {
	const char *name;
	enum mysql_option option;
	bool is_switch; /* 1 or 0 */
} tls[MY_TLS_MAX] = {
	{ "ssl", MYSQL_OPT_SSL_ENFORCE, true },
	{ "ssl_verify_server_cert", MYSQL_OPT_SSL_VERIFY_SERVER_CERT, true },
	{ "ssl_ca", MYSQL_OPT_SSL_CA, false },
	{ "ssl_cert", MYSQL_OPT_SSL_CERT, false },
	{ "ssl_key", MYSQL_OPT_SSL_KEY, false },
	{ "ssl_crl", MYSQL_OPT_SSL_CRL, false },
	{ "tls_version", MARIADB_OPT_TLS_VERSION, false },
};

/* ---- parts of a text that may be written over ---- */

static int hex(char c)
{
	if (c >= '0' && c <= '9')
		return c - '0';
	if (c >= 'a' && c <= 'f')
		return c - 'a' + 10;
	return c >= 'A' && c <= 'F' ? c - 'A' + 10 : -1;
}

/* %XX undone, in place. False: that is none. */
static bool decode(char *text)
{
	char *to = text;

	for (; *text; text++, to++) {
		*to = *text;
		if (*text != '%')
			continue;
		if (hex(text[1]) < 0 || hex(text[2]) < 0)
			return false;
		*to = (char)(hex(text[1]) * 16 + hex(text[2]));
		if (*to == '\0')
			return false;
		text += 2;
	}
	*to = '\0';
	return true;
}

/* End the text at the first `c`, and give what is behind it, or NULL. */
static char *cut(char *text, char c)
{
	char *at = text ? strchr(text, c) : NULL;

	if (!at)
		return NULL;
	*at = '\0';
	return at + 1;
}

/* HOST, HOST:PORT or [ADDRESS]:PORT */
static bool read_host(struct my_url *u, char *text)
{
	char *port, *end = NULL;
	unsigned long n = 3306;

	if (*text == '[') {
		text++;
		port = cut(text, ']');
		if (!port || (*port && *port++ != ':'))
			return false;
	} else {
		port = cut(text, ':');
	}
	if (port && *port)
		n = strtoul(port, &end, 10);
	if (u->n_hosts == MY_HOSTS_MAX || !*text || !decode(text) ||
	    (end && *end) || n == 0 || n > 65535)
		return false;
	u->hosts[u->n_hosts].name = text;
	u->hosts[u->n_hosts++].port = (unsigned)n;
	return true;
}

static bool read_hosts(struct my_url *u, char *text)
{
	while (text) {
		char *next = cut(text, ',');

		if (!read_host(u, text))
			return false;
		text = next;
	}
	return true;
}

static bool read_option(struct my_url *u, char *name)
{
	char *value = cut(name, '=');
	size_t i = 0;

	while (i < MY_TLS_MAX && strcmp(tls[i].name, name) != 0)
		i++;
	if (i == MY_TLS_MAX || !value || !*value || !decode(value))
		return false;
	if (tls[i].is_switch && strcmp(value, "0") != 0 &&
	    strcmp(value, "1") != 0)
		return false;
	u->tls[i] = value;
	return true;
}

static const char *read_parts(struct my_url *u, char *text)
{
	static const char no_url[] =
		"it is no URL as mysql://USER@HOST,HOST:PORT/DATABASE; write "
		"special characters as %XX";
	char *options = cut(text, '?'), *database = cut(text, '/');
	char *at = strrchr(text, '@');

	if (!at || at == text)
		return "name the user: mysql://USER@HOST/DATABASE";
	*at = '\0';
	if (strchr(text, ':'))
		return "others can read the configuration; put the password "
		       "into a file of its own and name it in "
		       "store_password_file";
	if (!database || !*database)
		return "name the database: mysql://USER@HOST/DATABASE";
	u->user = text;
	u->database = database;
	if (!decode(text) || !decode(database) || !read_hosts(u, at + 1))
		return no_url;
	while (options) {
		char *next = cut(options, '&');

		if (!read_option(u, options))
			return "it has a parameter that is not known or has no "
			       "good value; there are ssl, "
			       "ssl_verify_server_cert, ssl_ca, ssl_cert, "
			       "ssl_key, ssl_crl and tls_version";
		options = next;
	}
	return NULL;
}

int myurl_read(struct my_url *u, const struct mem *mem, const char *url,
	       const char **wrong)
{
	const char *at = strstr(url, "://");

	*u = (struct my_url){ .n_hosts = 0 };
	*wrong = NULL;
	buf_init(&u->text, mem);
	buf_put_text(&u->text, at ? at + 3 : "");
	buf_put_char(&u->text, '\0');
	if (buf_error(&u->text) != OK)
		return E_NOMEM;
	*wrong = read_parts(u, (char *)u->text.data);
	return *wrong ? E_INVALID : OK;
}

void myurl_fini(struct my_url *u)
{
	buf_fini(&u->text);
}

/* ---- what is done with it ---- */

bool myurl_use_tls(const struct my_url *u, MYSQL *conn)
{
	const my_bool on = 1, off = 0;
	bool wanted = false;

	for (size_t i = 0; i < MY_TLS_MAX; i++) {
		if (!u->tls[i])
			continue;
		if (tls[i].is_switch)
			(void)mysql_optionsv(conn, tls[i].option,
					     u->tls[i][0] == '1' ? &on : &off);
		else
			(void)mysql_optionsv(conn, tls[i].option, u->tls[i]);
		wanted = wanted || strcmp(u->tls[i], "0") != 0;
	}
	if (wanted)
		(void)mysql_optionsv(conn, MYSQL_OPT_SSL_ENFORCE, &on);
	return wanted;
}

static char *name_of(const struct my_url *u)
{
	struct buf name;
	char *text;

	buf_init(&name, u->text.mem);
	buf_printf(&name, "database %s on ", u->database);
	for (size_t i = 0; i < u->n_hosts; i++)
		buf_printf(&name, "%s%s", i > 0 ? "," : "", u->hosts[i].name);
	text = buf_error(&name) == OK ? mem_text(name.mem, buf_bytes(&name))
				      : NULL;
	buf_fini(&name);
	return text;
}

int my_read_url(struct far_place *p, const char *url, struct buf *error)
{
	struct my_url u;
	const char *wrong;
	int rc = myurl_read(&u, p->mem, url, &wrong);

	if (rc == E_INVALID)
		buf_printf(error, "store: %s", wrong);
	if (rc == OK) {
		p->url = mem_text(p->mem, bytes_of(url));
		p->schema = mem_text(p->mem, bytes_of(u.database));
		p->name = name_of(&u);
	}
	myurl_fini(&u);
	return rc;
}
