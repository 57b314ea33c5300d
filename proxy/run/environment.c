#include "proxy/run/environment.h"

#include "base/url.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* libpq names a socket by a port. Upstream i gets PG_PORT + i. */
#define PG_PORT 5432u
/* A path in the directory. It is under /tmp, since a socket's path is short. */
#define PATH_SIZE 96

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

/* Empties `text`. */
static int write_private_file(const struct run_directory *d, const char *name,
			      struct buf *text, struct buf *why)
{
	char path[PATH_SIZE];
	int fd, rc = buf_error(text);

	(void)snprintf(path, sizeof path, "%s/%s", d->path, name);
	fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0 || write(fd, text->data, text->len) != (ssize_t)text->len) {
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
	buf_put_text(out, "[client]\nhost=localhost\nprotocol=socket\n");
	put_mysql_option(out, "socket", listener_of(p, db)->path);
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
		rc = write_private_file(d, "pgpass", &text, why);
	if (rc == OK && mysql) {
		put_mysql_options(&text, p, mysql);
		rc = write_private_file(d, "my.cnf", &text, why);
	}
	for (size_t i = 0; i < p->n_databases && rc == OK; i++) {
		if (p->databases[i].upstream->dialect != DIALECT_MYSQL)
			continue;
		(void)snprintf(name, sizeof name, "%zu.cnf", i + 1);
		put_mysql_options(&text, p, &p->databases[i]);
		rc = write_private_file(d, name, &text, why);
	}
	return rc;
}

int run_directory_make(struct run_directory *d, struct proxy *p,
		       struct buf *why)
{
	(void)snprintf(d->path, sizeof d->path, "/tmp/treaty-run-XXXXXX");
	if (!mkdtemp(d->path)) {
		buf_printf(why, "cannot make a directory in /tmp: %s",
			   strerror(errno));
		d->path[0] = '\0';
		return E_IO;
	}
	for (unsigned i = 0; i < p->n_upstreams; i++) {
		enum dialect dialect = p->upstreams[i].dialect;
		char *path = arena_alloc(&p->config->arena, PATH_SIZE);

		if (!path)
			return E_NOMEM;
		if (dialect == DIALECT_POSTGRES)
			(void)snprintf(path, PATH_SIZE, "%s/.s.PGSQL.%u",
				       d->path, PG_PORT + i);
		else
			(void)snprintf(path, PATH_SIZE, "%s/mysql%u.sock",
				       d->path, i + 1);
		p->listeners[p->n_listeners++] = (struct listener){
			.url = path,
			.dialect = dialect,
			.path = path,
			.port = (uint16_t)(PG_PORT + i),
			.upstream = &p->upstreams[i],
			.fd = -1,
		};
	}
	return write_client_files(d, p, why);
}

void run_directory_remove(struct run_directory *d)
{
	DIR *dir = *d->path ? opendir(d->path) : NULL;
	const struct dirent *entry;

	if (!dir)
		return;
	while ((entry = readdir(dir)))
		(void)unlinkat(dirfd(dir), entry->d_name, 0);
	(void)closedir(dir);
	(void)rmdir(d->path);
	d->path[0] = '\0';
}

/* ---- variables ---- */

static bool set_variable(const char *name, const char *format, ...)
	PRINTF_LIKE(2, 3);
static bool set_variable(const char *name, const char *format, ...)
{
	struct buf value;
	va_list args;
	bool done;

	buf_init(&value, &mem_heap);
	va_start(args, format);
	buf_vprintf(&value, format, args);
	va_end(args);
	done = buf_error(&value) == OK &&
	       setenv(name, buf_text(&value), 1) == 0;
	buf_fini(&value);
	return done;
}

/* TREATY_DATABASE_n is a URL without the password. */
static bool set_database_variables(const struct run_directory *d,
				   const struct proxy *p, size_t i)
{
	const struct proxy_database *db = &p->databases[i];
	const struct listener *l = listener_of(p, db);
	bool mysql = l->dialect == DIALECT_MYSQL, done;
	struct buf url;
	char name[48];

	buf_init(&url, &mem_heap);
	buf_printf(&url, "%s://", database_url_scheme_name(l->dialect));
	url_put_escaped(&url, bytes_of(db->url.user));
	buf_printf(&url, "%s%s/", db->url.user ? "@" : "",
		   mysql ? "localhost" : "");
	url_put_escaped(&url, bytes_of(db->url.name));
	if (mysql)
		buf_printf(&url, "?socket=%s", l->path);
	else
		buf_printf(&url, "?host=%s&port=%u", d->path, l->port);
	(void)snprintf(name, sizeof name, "TREATY_DATABASE_%zu", i + 1);
	done = buf_error(&url) == OK &&
	       set_variable(name, "%s", buf_text(&url));
	buf_fini(&url);
	(void)snprintf(name, sizeof name, "TREATY_MYSQL_CNF_%zu", i + 1);
	return done &&
	       (!mysql || set_variable(name, "%s/%zu.cnf", d->path, i + 1));
}

static bool set_postgres_variables(const struct run_directory *d,
				   const struct proxy *p, const char *xid)
{
	const struct proxy_database *db = first_database(p, DIALECT_POSTGRES);
	const char *options = getenv("PGOPTIONS");
	char pgpass[PATH_SIZE];

	/* A real server refuses the option, so libpq cannot bypass the proxy. */
	if (!set_variable("PGOPTIONS", "%s%s-c treaty_xid=%s",
			  options ? options : "", options ? " " : "", xid))
		return false;
	if (!db)
		return true;
	(void)unsetenv("PGHOSTADDR");
	(void)unsetenv("PGSERVICE");
	(void)snprintf(pgpass, sizeof pgpass, "%s/pgpass", d->path);
	if (access(pgpass, F_OK) == 0) {
		(void)unsetenv("PGPASSWORD");
		if (!set_variable("PGPASSFILE", "%s", pgpass))
			return false;
	}
	return set_variable("PGHOST", "%s", d->path) &&
	       set_variable("PGPORT", "%u", listener_of(p, db)->port) &&
	       set_variable("PGDATABASE", "%s", db->url.name) &&
	       (!db->url.user || set_variable("PGUSER", "%s", db->url.user));
}

int run_environment_set(const struct run_directory *d, const struct proxy *p,
			const char *xid)
{
	const struct proxy_database *mysql = first_database(p, DIALECT_MYSQL);
	bool done = set_variable("TREATY_XID", "%s", xid) &&
		    set_postgres_variables(d, p, xid);

	for (size_t i = 0; i < p->n_databases && done; i++)
		done = set_database_variables(d, p, i);
	if (done && mysql) {
		(void)unsetenv("MYSQL_TCP_PORT");
		done = set_variable("MYSQL_UNIX_PORT", "%s",
				    listener_of(p, mysql)->path) &&
		       set_variable("MYSQL_HOST", "localhost") &&
		       set_variable("MYSQL_HOME", "%s", d->path) &&
		       set_variable("MARIADB_HOME", "%s", d->path);
	}
	return done ? OK : E_NOMEM;
}
