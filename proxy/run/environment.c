#include "proxy/run/environment.h"

#include "base/url.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/* libpq names a socket by a port. Upstream i gets PG_PORT + i. */
#define PG_PORT 5432u

static const struct listener *listener_of(const struct proxy *p,
					  const struct proxy_database *db)
{
	return &p->listeners[db->upstream - p->upstreams];
}

static const struct proxy_database *first_database(const struct proxy *p,
						   enum dialect dialect)
{
	for (size_t i = 0; i < p->n_databases; i++)
		if (p->databases[i].upstream->dialect == dialect)
			return &p->databases[i];
	return NULL;
}

/* ---- files ---- */

int run_directory_write(const struct run_directory *d, const char *name,
			struct buf *text, struct buf *why)
{
	char path[PATH_MAX], staged[PATH_MAX];
	int fd, rc = buf_error(text);

	(void)snprintf(path, sizeof path, "%s/%s", d->path, name);
	(void)snprintf(staged, sizeof staged, "%s/.%s-XXXXXX", d->path, name);
	fd = mkostemp(staged, O_CLOEXEC);
	if (fd < 0 || write(fd, text->data, text->len) != (ssize_t)text->len ||
	    rename(staged, path) != 0) {
		buf_printf(why, "cannot write %s: %s", path, strerror(errno));
		rc = E_IO;
	}
	if (fd >= 0)
		(void)close(fd);
	buf_clear(text);
	return rc;
}

static void put_backslashed(struct buf *out, const char *text,
			    const char *special)
{
	for (; *text != '\0'; text++) {
		if (strchr(special, *text))
			buf_put_char(out, '\\');
		buf_put_char(out, *text);
	}
}

static void put_mysql_option(struct buf *out, const char *name,
			     const char *value)
{
	if (!value)
		return;
	buf_printf(out, "%s=\"", name);
	put_backslashed(out, value, "\\\"");
	buf_put_text(out, "\"\n");
}

/* Distributions set `socket` in /etc/mysql, which overrides MYSQL_UNIX_PORT; an
 * option file in MYSQL_HOME overrides that in turn. */
static void put_mysql_options(struct buf *out, const struct proxy *p,
			      const struct proxy_database *db)
{
	const struct listener *l = listener_of(p, db);

	if (l->path)
		buf_put_text(out,
			     "[client]\nhost=localhost\nprotocol=socket\n");
	else
		buf_printf(out, "[client]\nhost=%s\nprotocol=tcp\nport=%u\n",
			   l->host, l->port);
	put_mysql_option(out, "socket", l->path);
	put_mysql_option(out, "user", db->url.user);
	put_mysql_option(out, "password", db->url.password);
	buf_put_text(out, "[mysql]\n");
	put_mysql_option(out, "database", db->url.name);
}

static void put_pgpass_line(struct buf *out, const struct proxy *p,
			    const struct proxy_database *db)
{
	if (db->upstream->dialect != DIALECT_POSTGRES || !db->url.password)
		return;
	buf_printf(out, "*:%u:*:", listener_of(p, db)->port);
	put_backslashed(out, db->url.user ? db->url.user : "*", "\\:");
	buf_put_char(out, ':');
	put_backslashed(out, db->url.password, "\\:");
	buf_put_char(out, '\n');
}

static int write_client_files(const struct run_directory *d,
			      const struct proxy *p, struct buf *why)
{
	const struct proxy_database *mysql = first_database(p, DIALECT_MYSQL);
	struct buf text;
	char name[32];
	int rc = OK;

	buf_init(&text,
		 &p->config->arena.as_mem); /* which is wiped at the end */
	for (size_t i = 0; i < p->n_databases; i++)
		put_pgpass_line(&text, p, &p->databases[i]);
	if (text.len > 0)
		rc = run_directory_write(d, "pgpass", &text, why);
	if (rc == OK && mysql) {
		put_mysql_options(&text, p, mysql);
		rc = run_directory_write(d, "my.cnf", &text, why);
	}
	for (size_t i = 0; i < p->n_databases && rc == OK; i++) {
		if (p->databases[i].upstream->dialect != DIALECT_MYSQL)
			continue;
		(void)snprintf(name, sizeof name, "%zu.cnf", i + 1);
		put_mysql_options(&text, p, &p->databases[i]);
		rc = run_directory_write(d, name, &text, why);
	}
	return rc;
}

int run_directory_make(struct run_directory *d, struct proxy *p,
		       const char *path, struct buf *why)
{
	/* Not in $TMPDIR, because a socket's path must be short. */
	char *name =
		arena_text(&p->config->arena,
			   bytes_of(path ? path : "/tmp/treaty-run-XXXXXX"));

	if (!name)
		return E_NOMEM;
	run_directory_remove(&(struct run_directory){ path });
	if (path ? mkdir(name, 0700) != 0 : !mkdtemp(name)) {
		buf_printf(why, "cannot make the directory %s: %s", name,
			   strerror(errno));
		return E_IO;
	}
	d->path = name;
	return OK;
}

int run_directory_listen(const struct run_directory *d, struct proxy *p,
			 struct buf *why)
{
	struct proxy_config *c = p->config;
	int rc = OK;

	for (unsigned i = 0; i < p->n_upstreams && rc == OK; i++) {
		const struct upstream *u = &p->upstreams[i];
		struct listener *l = &p->listeners[p->n_listeners++];
		unsigned port = c->port ? (unsigned)c->port + 2 + i : 0;
		bool tcp = c->action == ACTION_DEV;
		struct buf url;

		/* With peer authentication, a port would lend our login to every local user. */
		for (size_t h = 0; h < u->n_hosts; h++)
			tcp &= !u->hosts[h].socket;
		buf_init(&url, &c->arena.as_mem);
		if (tcp) {
			buf_printf(&url, "127.0.0.1:%u", port);
			*l = (struct listener){ .url = buf_text(&url),
						.dialect = u->dialect,
						.host = "127.0.0.1",
						.fd = -1 };
		} else {
			port = PG_PORT + i;
			if (u->dialect == DIALECT_POSTGRES)
				buf_printf(&url, "postgresql://%s/.s.PGSQL.%u",
					   d->path, port);
			else
				buf_printf(&url, "mysql://%s/mysql%u.sock",
					   d->path, i + 1);
			rc = listener_parse(l, &c->arena, buf_text(&url), why);
		}
		l->port = (uint16_t)port;
		l->upstream = u;
	}
	if (rc == OK)
		rc = proxy_listen(p, why);
	return rc == OK ? write_client_files(d, p, why) : rc;
}

void run_directory_remove(struct run_directory *d)
{
	DIR *dir = d->path ? opendir(d->path) : NULL;
	const struct dirent *entry;

	if (!dir)
		return;
	while ((entry = readdir(dir)))
		(void)unlinkat(dirfd(dir), entry->d_name, 0);
	(void)closedir(dir);
	(void)rmdir(d->path);
	d->path = NULL;
}

/* ---- variables ---- */

void run_put_variable(struct buf *list, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	buf_vprintf(list, format, args);
	va_end(args);
	buf_put_char(list, '\0');
}

void run_put_url(struct buf *out, const struct run_directory *d,
		 const struct proxy *p, size_t database, bool with_password)
{
	const struct database_url *url = &p->databases[database].url;
	const struct listener *l = listener_of(p, &p->databases[database]);
	bool mysql = l->dialect == DIALECT_MYSQL;

	buf_printf(out, "%s://", database_url_scheme_name(l->dialect));
	url_put_escaped(out, bytes_of(url->user));
	if (with_password && url->user && url->password) {
		buf_put_char(out, ':');
		url_put_escaped(out, bytes_of(url->password));
	}
	buf_put_text(out, url->user ? "@" : "");
	if (l->path)
		buf_put_text(out, mysql ? "localhost/" : "/");
	else
		buf_printf(out, "%s:%u/", l->host, l->port);
	url_put_escaped(out, bytes_of(url->name));
	if (!l->path)
		return;
	buf_put_text(out, mysql ? "?socket=" : "?host=");
	for (const char *c = mysql ? l->path : d->path; *c; c++) {
		if (*c == '/')
			buf_put_char(out, '/');
		else
			url_put_escaped(
				out, (struct bytes){ (const uint8_t *)c, 1 });
	}
	if (!mysql)
		buf_printf(out, "&port=%u", l->port);
}

static void put_postgres_variables(struct buf *list,
				   const struct run_directory *d,
				   const struct proxy_database *db,
				   const struct listener *l)
{
	char pgpass[PATH_MAX];

	run_put_variable(list, "PGHOSTADDR");
	run_put_variable(list, "PGSERVICE");
	(void)snprintf(pgpass, sizeof pgpass, "%s/pgpass", d->path);
	if (access(pgpass, F_OK) == 0) {
		run_put_variable(list, "PGPASSWORD");
		run_put_variable(list, "PGPASSFILE=%s", pgpass);
	}
	run_put_variable(list, "PGHOST=%s", l->path ? d->path : l->host);
	run_put_variable(list, "PGPORT=%u", l->port);
	run_put_variable(list, "PGDATABASE=%s", db->url.name);
	if (db->url.user)
		run_put_variable(list, "PGUSER=%s", db->url.user);
}

void run_environment_put(struct buf *list, const struct run_directory *d,
			 const struct proxy *p)
{
	const struct proxy_database *postgres =
		first_database(p, DIALECT_POSTGRES);
	const struct proxy_database *mysql = first_database(p, DIALECT_MYSQL);
	const char *options = getenv("PGOPTIONS");

	if (p->pinned_xid) {
		run_put_variable(list, "TREATY_XID=%s", p->pinned_xid);
		/* A real server refuses the option, so libpq cannot bypass the proxy. */
		run_put_variable(list, "PGOPTIONS=%s%s-c treaty_xid=%s",
				 options ? options : "", options ? " " : "",
				 p->pinned_xid);
	}
	for (size_t i = 0; i < p->n_databases; i++) {
		buf_printf(list, "TREATY_DATABASE_%zu=", i + 1);
		/* The drivers of services read no option files. */
		run_put_url(list, d, p, i, p->config->action == ACTION_DEV);
		buf_put_char(list, '\0');
		if (p->databases[i].upstream->dialect == DIALECT_MYSQL)
			run_put_variable(list,
					 "TREATY_MYSQL_CNF_%zu=%s/%zu.cnf",
					 i + 1, d->path, i + 1);
	}
	if (postgres)
		put_postgres_variables(list, d, postgres,
				       listener_of(p, postgres));
	if (mysql) {
		const struct listener *l = listener_of(p, mysql);

		if (l->path) {
			run_put_variable(list, "MYSQL_TCP_PORT");
			run_put_variable(list, "MYSQL_UNIX_PORT=%s", l->path);
		} else {
			run_put_variable(list, "MYSQL_TCP_PORT=%u", l->port);
		}
		run_put_variable(list, "MYSQL_HOST=%s",
				 l->path ? "localhost" : l->host);
		run_put_variable(list, "MYSQL_HOME=%s", d->path);
		run_put_variable(list, "MARIADB_HOME=%s", d->path);
	}
	buf_put_char(list, '\0');
}
