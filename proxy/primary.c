#include "proxy/primary.h"

#include "base/log.h"
#include "base/os/clock.h"
#include "proxy/proxy.h"
#include "rm-agent/db/alias.h"
#include "rm-agent/db/driver.h"

#include <stdlib.h>
#include <sys/socket.h>

/* Then a client looks for another primary. */
#define SILENT_HOST_MS 3000

/* ---- a server's role ---- */

/* MySQL: each query returns a row if a writable server is not the primary. None needs a
 * privilege. */
static const struct {
	bool unless_allowed; /* by allow_replica=1 */
	const char *sql, *reason;
} replica_signs[] = {
	{ false,
	  "SHOW GLOBAL STATUS WHERE Variable_name = 'wsrep_cluster_status' "
	  "AND Value = 'non-Primary'",
	  "this Galera node has no quorum" },
	{ true,
	  "SHOW GLOBAL STATUS WHERE Variable_name IN ('Slaves_running', "
	  "'Rpl_semi_sync_slave_status', 'Rpl_semi_sync_replica_status') "
	  "AND Value NOT IN ('0', 'OFF')",
	  "it replicates from another server; promote it, or add allow_replica=1 to the URL" },
};

static int check_role(const struct proxy_database *d, struct db *db,
		      struct db_error *error)
{
	struct arena arena;
	int rc = db_check_writable(db);

	if (rc != OK)
		*error = *db_error(db);
	arena_init(&arena, &mem_heap, 0);
	for (size_t i = 0; i < ARRAY_LEN(replica_signs) && rc == OK; i++) {
		const struct db_stmt stmt = { .sql = bytes_of(
						      replica_signs[i].sql) };
		struct db_result result;

		if (db_dialect(db) != DIALECT_MYSQL ||
		    (replica_signs[i].unless_allowed && d->url.allow_replica))
			continue;
		rc = db_exec(db, &stmt, &arena, &result);
		if (rc != OK)
			*error = *db_error(db);
		else if (result.n_rows > 0)
			rc = error_set(error, E_IO, DB_READONLY, "", 0,
				       replica_signs[i].reason);
	}
	arena_fini(&arena);
	return rc;
}

/* A switchover leaves sessions open, and a privileged user can write despite read_only. */
static bool is_still_primary(void *database, struct db *db)
{
	struct db_error error;

	return check_role(database, db, &error) == OK;
}

/* Whether a failure says nothing about the host's role. libpq gives no SQLSTATE for it. */
static bool is_refused_login(const struct db_error *e)
{
	return e->err == E_DENIED || e->err == E_NOTFOUND ||
	       e->err == E_LIMIT || e->err == E_NOMEM ||
	       strstr(e->message, "too many c") ||
	       strstr(e->message, "connection slots");
}

/* ---- choosing ---- */

static int open_host(const struct proxy_database *d, size_t host,
		     struct db **out, const struct mem *mem,
		     struct db_error *error)
{
	struct db *db = NULL;
	struct arena arena;
	const char *dsn;
	struct buf why;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&why, &arena.as_mem);
	if (database_url_dsn(&d->url, host, &arena, &dsn, &why) == OK)
		rc = db_open(&db, mem, dsn, error);
	else
		rc = error_set(error, E_DENIED, DB_PERMISSION, "", 0,
			       why.len > 0 ? buf_text(&why) : "out of memory");
	arena_wipe(&arena);
	arena_fini(&arena);
	if (rc == OK && d->upstream->n_hosts > 1)
		rc = check_role(d, db, error);
	if (rc == OK)
		*out = db;
	else
		db_free(db);
	return rc;
}

const struct upstream_host *primary_host(const struct proxy *p,
					 const struct upstream *u)
{
	return &u->hosts[p->primaries[u - p->upstreams].host];
}

/* Makes `host` the primary, unless another thread has switched since `epoch`. In
 * that case `db` is lost if it leads elsewhere. */
static void adopt_host(struct proxy *p, const struct upstream *u, size_t host,
		       unsigned epoch, struct db *db)
{
	struct primary_choice *choice = &p->primaries[u - p->upstreams];
	const struct upstream_host *former = NULL;

	(void)pthread_mutex_lock(&p->lock);
	if (choice->host != host && choice->epoch == epoch) {
		former = choice->chosen ? primary_host(p, u) : NULL;
		choice->host = host;
		choice->epoch++;
	}
	if (choice->host == host) {
		choice->chosen = choice->confirmed = true;
		choice->demoted = false;
		epoch = choice->epoch;
	}
	for (struct list *l = p->sessions.next; former && l != &p->sessions;
	     l = l->next) {
		struct session *s = CONTAINER_OF(l, struct session, node);

		if (s->server_fd >= 0 && s->host == former)
			(void)shutdown(s->server_fd, SHUT_RDWR);
	}
	(void)pthread_mutex_unlock(&p->lock);
	db_expire_with(db, &choice->epoch, epoch);
	if (former)
		LOG_WARN(
			"the primary has changed; connections to the former one are closed",
			LOG_S("server", u->hosts[host].name),
			LOG_S("former", former->name));
}

static int open_primary(struct proxy *p, struct proxy_database *d,
			struct db **out, const struct mem *mem,
			struct db_error *error)
{
	const struct upstream *u = d->upstream;
	struct primary_choice *choice = &p->primaries[u - p->upstreams];
	struct db_error failure = { 0 };
	struct buf reasons;
	unsigned epoch;
	size_t first;
	bool chosen, stays;
	int rc = E_IO;

	if (u->n_hosts == 1)
		return open_host(d, 0, out, mem, error);
	(void)pthread_mutex_lock(&p->lock);
	first = choice->host;
	chosen = choice->chosen;
	epoch = choice->epoch;
	(void)pthread_mutex_unlock(&p->lock);
	buf_init(&reasons, &mem_heap);
	buf_put_text(&reasons, "no writable host");
	for (size_t n = 0; n < u->n_hosts; n++) {
		size_t host = (first + n) % u->n_hosts;

		rc = open_host(d, host, out, mem, &failure);
		if (rc == OK) {
			adopt_host(p, u, host, epoch, *out);
			db_set_begin_check(*out, is_still_primary, d);
			db_set_host_list(*out, u->name);
			break;
		}
		buf_printf(&reasons, "; %s: %.*s", u->hosts[host].name,
			   (int)strcspn(failure.message, "\n"),
			   failure.message);
		if (n > 0)
			continue;
		/* A host that refuses our login is up, even if it has just ended one of
		 * our sessions, as a rotation does. Clients have logins of their own. */
		stays = chosen && is_refused_login(&failure);
		(void)pthread_mutex_lock(&p->lock);
		if (choice->epoch == epoch) {
			choice->demoted |= failure.class == DB_READONLY;
			choice->confirmed = stays && !choice->demoted;
		}
		(void)pthread_mutex_unlock(&p->lock);
		if (stays)
			break;
	}
	if (rc != OK)
		rc = error_set(error, E_IO, DB_LOST, "", 0, buf_text(&reasons));
	buf_fini(&reasons);
	return rc;
}

/* ---- phase two ---- */

static int resolve_alias(void *proxy, const char *name, struct db **out,
			 const struct mem *mem, struct db_error *error)
{
	struct proxy *p = proxy;
	size_t i = strtoul(name, NULL, 10);
	struct db_error unused;

	REQUIRE(i < p->n_databases);
	return open_primary(p, &p->databases[i], out, mem,
			    error ? error : &unused);
}

int primary_init(struct proxy *p)
{
	for (size_t i = 0; i < p->n_databases; i++) {
		struct buf alias;

		buf_init(&alias, &p->config->arena.as_mem);
		buf_printf(&alias, DB_ALIAS_SCHEME "%zu", i);
		p->databases[i].url.dsn = buf_text(&alias);
		if (buf_error(&alias) != OK)
			return E_NOMEM;
	}
	db_set_alias_resolver(resolve_alias, p);
	return OK;
}

/* ---- clients ---- */

/* Logs in to one of the upstream's databases, which updates the choice. */
static int find_primary(struct proxy *p, const struct upstream *u,
			uint64_t deadline_ms, struct buf *why)
{
	struct db_error error = { 0 };
	struct db *db = NULL;

	for (size_t i = 0; i < p->n_databases; i++) {
		if (p->databases[i].upstream != u)
			continue;
		if (open_primary(p, &p->databases[i], &db, &mem_heap, &error) ==
		    OK) {
			db_free(db);
			return OK;
		}
		if (clock_ms() >= deadline_ms)
			break;
	}
	buf_printf(why, "treaty-proxy cannot connect to the database at %s: %s",
		   u->name, error.message);
	return E_IO;
}

int primary_connect(struct proxy *p, const struct upstream *u,
		    uint64_t deadline_ms, const struct upstream_host **host,
		    int *fd, struct buf *why)
{
	uint64_t soon_ms = clock_ms() + SILENT_HOST_MS;
	bool confirmed;
	int rc;

	(void)pthread_mutex_lock(&p->lock);
	*host = primary_host(p, u);
	confirmed = p->primaries[u - p->upstreams].confirmed;
	(void)pthread_mutex_unlock(&p->lock);
	if (u->n_hosts == 1)
		return upstream_connect(*host, deadline_ms, fd, why);
	if (confirmed &&
	    upstream_connect(*host,
			     soon_ms < deadline_ms ? soon_ms : deadline_ms, fd,
			     why) == OK)
		return OK;
	buf_clear(why);
	rc = find_primary(p, u, deadline_ms, why);
	if (rc != OK)
		return rc;
	(void)pthread_mutex_lock(&p->lock);
	*host = primary_host(p, u);
	(void)pthread_mutex_unlock(&p->lock);
	return upstream_connect(*host, deadline_ms, fd, why);
}
