#include "tc/cli/token.h"

#include "base/utf8.h"
#include "tc/cli/client.h"
#include "tc/cli/options.h"
#include "tc/cli/say.h"
#include "tc/cli/secret.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <sys/stat.h>

#define FILE_MAX 65536

/* ---- files ---- */

static const char *join(struct cli *c, const char *folder, const char *name)
{
	return cli_format(c, "%s/%s", folder, name);
}

/* A small file; NULL: it cannot be read, errno says why. */
static const char *read_text(struct cli *c, const char *path)
{
	struct buf text;
	uint8_t part[4096];
	ssize_t n = 0;
	int fd = open(path, O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		return NULL;
	buf_init(&text, &c->arena.as_mem);
	while (text.len < FILE_MAX && (n = read(fd, part, sizeof part)) > 0)
		buf_put(&text, (struct bytes){ part, (size_t)n });
	(void)close(fd);
	return n < 0 ? NULL : buf_text(&text);
}

const char *text_in_file(struct cli *c, const char *path)
{
	static const char blanks[] = " \t\r\n";
	const char *text = read_text(c, path);
	size_t n;

	if (!text)
		return NULL;
	text = (const char *)utf8_skip_mark(bytes_of(text)).data;
	text += strspn(text, blanks);
	n = strlen(text);
	while (n > 0 && strchr(blanks, text[n - 1]))
		n--;
	return n > 0 ? arena_text(&c->arena,
				  (struct bytes){ (const uint8_t *)text, n })
		     : NULL;
}

/* The first word of a text, copied; NULL: there is none. */
static const char *first_word(struct cli *c, const char *text)
{
	static const char blanks[] = " \t\r\n";
	size_t n;

	if (!text)
		return NULL;
	text = (const char *)utf8_skip_mark(bytes_of(text)).data;
	text += strspn(text, blanks);
	n = strcspn(text, blanks);
	return n > 0 ? arena_text(&c->arena,
				  (struct bytes){ (const uint8_t *)text, n })
		     : NULL;
}

/* What stands behind `name` in the lines of the text. */
static const char *value_of(struct cli *c, const char *text, const char *name)
{
	size_t n = strlen(name);

	while (text && *text) {
		if (strncmp(text, name, n) == 0 && text[n] == ' ')
			return first_word(c, text + n);
		text = strchr(text, '\n');
		text += text != NULL;
	}
	return NULL;
}

/* ---- data directories ---- */

/* treatyd does not accept a wildcard as its Host, so loopback stands in for it. */
static void put_local_address(struct buf *url, const char *address)
{
	static const struct {
		const char *wildcard, *loopback;
	} hosts[] = { { "0.0.0.0:", "127.0.0.1:" }, { "[::]:", "[::1]:" } };

	for (size_t i = 0; i < ARRAY_LEN(hosts); i++) {
		size_t n = strlen(hosts[i].wildcard);

		if (strncmp(address, hosts[i].wildcard, n) == 0) {
			buf_printf(url, "%s%s", hosts[i].loopback, address + n);
			return;
		}
	}
	buf_put_text(url, address);
}

/* Where the coordinator of this folder listens just now. */
static const char *server_of(struct cli *c, const char *data_dir)
{
	static const char *const schemes[] = { "http", "https" };
	const char *text = read_text(c, join(c, data_dir, "address"));
	struct buf url;

	buf_init(&url, &c->arena.as_mem);
	for (size_t i = 0; i < ARRAY_LEN(schemes); i++) {
		const char *address = value_of(c, text, schemes[i]);

		if (!address)
			continue;
		buf_printf(&url, "%s://", schemes[i]);
		put_local_address(&url, address);
		return buf_text(&url);
	}
	return NULL;
}

/* "localhost" is what the address file calls 127.0.0.1. */
static bool same_server(const char *a, const char *b)
{
	static const char name[] = "localhost:", number[] = "127.0.0.1:";
	const char *host = strstr(a, "://");
	size_t scheme = host ? (size_t)(host - a) + 3 : 0;

	if (strcmp(a, b) == 0)
		return true;
	return scheme > 0 && strncmp(a, b, scheme) == 0 &&
	       strncmp(a + scheme, name, sizeof name - 1) == 0 &&
	       strncmp(b + scheme, number, sizeof number - 1) == 0 &&
	       strcmp(a + scheme + sizeof name - 1,
		      b + scheme + sizeof number - 1) == 0;
}

/* The local token goes to nobody but the coordinator that wrote it. */
static const char *token_of(struct cli *c, const char *data_dir)
{
	const char *server = server_of(c, data_dir);

	if (!server || !same_server(c->server, server))
		return NULL;
	return first_word(c, read_text(c, join(c, data_dir, "token")));
}

bool data_dir_is_of_server(struct cli *c)
{
	const char *server = server_of(c, c->data_dir);

	return server && same_server(c->server, server);
}

static const char *env(const char *name)
{
	const char *value = getenv(name);

	return value && *value ? value : NULL;
}

static int no_server(const char *path)
{
	if (access(path, R_OK) == 0)
		complain(
			"%s: this treatyd has no HTTP API (http_listen is off)",
			path);
	else
		complain("%s: %s; this file exists only while treatyd is "
			 "running: check its log",
			 path, strerror(errno));
	return EXIT_UNREACHABLE;
}

void select_node(struct cli *c)
{
	const char *const *nodes = args_split(c, c->server);
	const bool was_quiet = c->quiet;
	int rc = EXIT_FAILED;

	if (c->server_given || !env("TREATY_COORDINATOR_URL") ||
	    !strchr(c->server, ','))
		return;
	c->quiet = true;
	for (; rc != EXIT_OK && *nodes; nodes++) {
		struct answer a;
		struct url u;

		cli_server(c, *nodes + strspn(*nodes, " "));
		url_init(&u, c, "/readyz");
		rc = ask(c, &u, NULL, &a);
		answer_free(&a);
	}
	c->quiet = was_quiet;
}

const char *server_variable(void)
{
	return !env("TREATY_COORDINATOR_URL") && env("TREATY_SERVER")
		       ? "TREATY_SERVER"
		       : "TREATY_COORDINATOR_URL";
}

const char *server_of_environment(void)
{
	return env(server_variable());
}

int find_server(struct cli *c)
{
	bool given =
		c->server_given || (!c->data_dir && server_of_environment());
	const char *dir = c->data_dir ? c->data_dir : env("TREATY_DATA_DIR");
	const char *server = dir ? server_of(c, dir) : NULL;

	if (!server && c->data_dir)
		return no_server(join(c, dir, "address"));
	if (server && !given)
		cli_server(c, server);
	return EXIT_OK;
}

static int use_data_dir(struct cli *c)
{
	const char *path = join(c, c->data_dir, "token");

	c->token = first_word(c, read_text(c, path));
	if (c->token)
		return EXIT_OK;
	complain(
		"%s: %s; only the user that runs treatyd may read it (try sudo), or log in: treaty login",
		path, strerror(errno));
	return EXIT_REFUSED;
}

/* ---- what treaty login keeps ---- */

const char *sessions_path(struct cli *c)
{
	const char *config = getenv("XDG_CONFIG_HOME");
	const char *home = getenv("HOME");

	if (config && *config)
		return join(c, config, "treaty/token");
	return home && *home ? join(c, home, ".config/treaty/token") : NULL;
}

/* "SERVER session COOKIE CSRF" or "SERVER token TOKEN". */
void use_session(struct cli *c)
{
	const char *path = sessions_path(c);
	const char *text = path ? read_text(c, path) : NULL;
	size_t n = strlen(c->server);

	for (; text && *text; text = strchr(text, '\n'), text += text != NULL) {
		char kind[16], first[128], second[128] = "";

		if (strncmp(text, c->server, n) != 0 || text[n] != ' ' ||
		    sscanf(text + n, " %15s %127s %127s", kind, first, second) <
			    2)
			continue;
		if (strcmp(kind, "session") == 0) {
			c->cookie = first_word(c, first);
			c->csrf = first_word(c, second);
		} else {
			c->token = first_word(c, first);
		}
		return;
	}
}

int replace_session(struct cli *c, const char *line)
{
	const char *path = sessions_path(c);
	const char *text = path ? read_text(c, path) : NULL;
	size_t n = strlen(c->server);
	struct buf all;

	buf_init(&all, &c->arena.as_mem);
	while (text && *text) {
		const char *end = strchr(text, '\n');
		size_t len = end ? (size_t)(end - text) + 1 : strlen(text);

		if (strncmp(text, c->server, n) != 0 || text[n] != ' ')
			buf_put(&all,
				(struct bytes){ (const uint8_t *)text, len });
		text += len;
	}
	buf_put_text(&all, line);
	return write_private(c, path, buf_bytes(&all));
}

/* ---- all of them ---- */

static int from_file(struct cli *c, const char *path)
{
	const char *text = read_text(c, path);
	bool is_utf16 = text && utf8_has_utf16_mark(bytes_of(text));

	c->token = is_utf16 ? NULL : first_word(c, text);
	if (c->token)
		return EXIT_OK;
	complain("%s: %s", path,
		 !text      ? strerror(errno)
		 : is_utf16 ? "the file " UTF8_NOT_UTF16
			    : "the file contains no token");
	return EXIT_USAGE;
}

/* Where a daemon of this machine with the defaults has its folder. */
static const char *const default_dirs[] = { "/var/lib/treaty",
					    "./treaty-data" };

static void use_default_dirs(struct cli *c)
{
	for (size_t i = 0; i < ARRAY_LEN(default_dirs) && !c->token; i++)
		c->token = token_of(c, default_dirs[i]);
}

const char *coordinator_says(struct cli *c, const char *name)
{
	const char *const dirs[] = { c->data_dir, env("TREATY_DATA_DIR"),
				     default_dirs[0], default_dirs[1] };

	for (size_t i = 0; i < ARRAY_LEN(dirs); i++) {
		const char *server = dirs[i] ? server_of(c, dirs[i]) : NULL;

		if (server && same_server(c->server, server))
			return value_of(
				c, read_text(c, join(c, dirs[i], "address")),
				name);
	}
	return NULL;
}

int find_credentials(struct cli *c)
{
	const char *dir = env("TREATY_DATA_DIR");
	int rc = find_server(c);

	if (rc != EXIT_OK)
		return rc;
	select_node(c);
	errno = 0;
	if (c->token_file)
		return from_file(c, c->token_file);
	if (c->data_dir)
		return use_data_dir(c);
	c->token = first_word(c, getenv("TREATY_TOKEN"));
	if (c->token)
		return EXIT_OK;
	if (env("TREATY_TOKEN_FILE"))
		return from_file(c, env("TREATY_TOKEN_FILE"));
	if (dir)
		c->token = token_of(c, dir);
	if (!c->token)
		use_session(c);
	if (!c->token && !c->cookie)
		use_default_dirs(c);
	return EXIT_OK;
}

void renew_credentials(struct cli *turn, struct cli *c)
{
	if (find_credentials(c) != EXIT_OK)
		return; /* the old ones are as good */
	turn->server = c->server;
	turn->token = c->token;
	turn->cookie = c->cookie;
	turn->csrf = c->csrf;
}
