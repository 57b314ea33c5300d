#include "rm-agent/db/logins.h"

#include "base/conf/mysql_url.h"
#include "base/url.h"
#include "rm-agent/db/driver.h"
#include "rm-agent/db/my/my.h"

#include <libpq-fe.h>
#include <pthread.h>

/* A server may lock an account after a few failed logins. */
#define LOGINS_MAX 4

struct login {
	char *user, *password; /* NULL: a free slot. Empty: none was given */
	uint64_t serial;       /* 1 for the DSN's own, higher for newer ones */
	bool refused;          /* at its last use */
};

struct logins {
	char *dsn, *user;
	enum dialect dialect; /* SQLITE for every DSN without credentials */

	pthread_mutex_t lock; /* for the rest */
	struct login all[LOGINS_MAX];
	uint64_t last_serial;
	const struct login
		*in_use; /* the last one that worked; never evicted */
};

/* ---- DSNs ---- */

static enum dialect dialect_of(const char *dsn)
{
	const struct bytes text = bytes_of(dsn);

	if (bytes_has_prefix(text, BYTES("postgresql://")) ||
	    bytes_has_prefix(text, BYTES("postgres://")))
		return DIALECT_POSTGRES;
	if (bytes_has_prefix(text, BYTES("mysql://")) ||
	    bytes_has_prefix(text, BYTES("mariadb://")))
		return DIALECT_MYSQL;
	return DIALECT_SQLITE;
}

/* What follows the credentials of a mysql:// DSN. */
static const char *mysql_target(const char *dsn)
{
	const char *rest = strstr(dsn, "://") + strlen("://");
	const char *at = memrchr(rest, '@', strcspn(rest, "/?"));

	return at ? at + 1 : rest;
}

static const char *pg_option(const PQconninfoOption *options, const char *name)
{
	for (const PQconninfoOption *o = options; o->keyword; o++)
		if (o->val && strcmp(o->keyword, name) == 0)
			return o->val;
	return "";
}

bool logins_same_target(const struct logins *l, const char *dsn)
{
	PQconninfoOption *ours, *theirs;
	bool same;

	if (l->dialect == DIALECT_SQLITE || l->dialect != dialect_of(dsn))
		return strcmp(l->dsn, dsn) == 0;
	if (l->dialect == DIALECT_MYSQL)
		return strcmp(mysql_target(l->dsn), mysql_target(dsn)) == 0;
	ours = PQconninfoParse(l->dsn, NULL);
	theirs = PQconninfoParse(dsn, NULL);
	same = ours && theirs;
	for (const PQconninfoOption *o = ours; same && o->keyword; o++)
		same = strcmp(o->keyword, "user") == 0 ||
		       strcmp(o->keyword, "password") == 0 ||
		       strcmp(o->val ? o->val : "",
			      pg_option(theirs, o->keyword)) == 0;
	PQconninfoFree(ours);
	PQconninfoFree(theirs);
	return same;
}

static void put_dsn(struct buf *out, const struct logins *l,
		    const struct login *login)
{
	if (login->serial == 1) {
		buf_put_text(out, l->dsn);
	} else if (l->dialect == DIALECT_MYSQL) {
		buf_put_text(out, "mysql://");
		url_put_escaped(out, bytes_of(login->user));
		buf_put_char(out, ':');
		url_put_escaped(out, bytes_of(login->password));
		buf_printf(out, "@%s", mysql_target(l->dsn));
	} else {
		/* For libpq the last value counts. A password may hold a '?'. */
		const char *rest = strstr(l->dsn, "://") + strlen("://");
		const char *end = rest + strcspn(rest, "@/");
		const char *query = strchr(*end == '@' ? end : rest, '?');

		buf_printf(out, "%s%suser=", l->dsn,
			   !query     ? "?"
			   : query[1] ? "&"
				      : "");
		url_put_escaped(out, bytes_of(login->user));
		buf_put_text(out, "&password=");
		url_put_escaped(out, bytes_of(login->password));
	}
}

char *logins_dsn_dup(struct logins *l)
{
	struct arena arena;
	struct buf dsn;
	char *text;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&dsn, &arena.as_mem);
	pthread_mutex_lock(&l->lock);
	put_dsn(&dsn, l, l->in_use);
	pthread_mutex_unlock(&l->lock);
	text = buf_error(&dsn) == OK ? mem_text(&mem_heap, buf_bytes(&dsn))
				     : NULL;
	arena_wipe(&arena);
	arena_fini(&arena);
	return text;
}

/* ---- learning ---- */

static void free_secret(char *text)
{
	if (text)
		explicit_bzero(text, strlen(text));
	mem_free(&mem_heap, text);
}

static void login_fini(struct login *login)
{
	mem_free(&mem_heap, login->user);
	free_secret(login->password);
	*login = (struct login){ 0 };
}

/* Higher is tried earlier; 0 for a free slot. Locked. */
static uint64_t rank_of(const struct logins *l, const struct login *login)
{
	if (!login->user)
		return 0;
	return (uint64_t)!login->refused << 63 |
	       (uint64_t)(strcmp(login->user, l->user) == 0) << 62 |
	       (uint64_t)(strcmp(login->user, l->in_use->user) == 0) << 61 |
	       login->serial;
}

static void add_login(struct logins *l, const char *user, const char *password)
{
	struct login *slot = NULL, new = { 0 };

	user = user ? user : "";
	password = password ? password : "";
	pthread_mutex_lock(&l->lock);
	for (struct login *x = l->all; x < l->all + LOGINS_MAX; x++) {
		if (x->user && strcmp(x->user, user) == 0 &&
		    strcmp(x->password, password) == 0) {
			pthread_mutex_unlock(&l->lock);
			return;
		}
		if (x != l->in_use &&
		    (!slot || rank_of(l, x) < rank_of(l, slot)))
			slot = x;
	}
	new.user = mem_text(&mem_heap, bytes_of(user));
	new.password = mem_text(&mem_heap, bytes_of(password));
	if (slot && new.user && new.password) {
		new.serial = ++l->last_serial;
		login_fini(slot);
		*slot = new;
	} else {
		login_fini(&new);
	}
	pthread_mutex_unlock(&l->lock);
}

void logins_add_dsn(struct logins *l, const char *dsn)
{
	if (!dsn || l->dialect != dialect_of(dsn))
		return;
	if (l->dialect == DIALECT_POSTGRES) {
		PQconninfoOption *options = PQconninfoParse(dsn, NULL);

		if (options)
			add_login(l, pg_option(options, "user"),
				  pg_option(options, "password"));
		PQconninfoFree(options);
	} else if (l->dialect == DIALECT_MYSQL) {
		struct mysql_url url;
		struct arena arena;

		arena_init(&arena, &mem_heap, 1024);
		if (mysql_url_parse(&url, &arena, dsn, MYSQL_URL_AGENT, NULL) ==
		    OK)
			add_login(l, url.user, url.password);
		arena_wipe(&arena);
		arena_fini(&arena);
	}
}

void logins_add_connection(struct logins *l, const struct db *db)
{
	if (l->dialect == DIALECT_POSTGRES && db_pg(db))
		add_login(l, PQuser(db_pg(db)), PQpass(db_pg(db)));
	else if (l->dialect == DIALECT_MYSQL && db_mysql(db))
		add_login(l, db_mysql(db)->user, db_mysql(db)->passwd);
}

/* ---- life cycle ---- */

struct logins *logins_new(const char *dsn)
{
	struct logins *l = mem_alloc(&mem_heap, sizeof *l);

	if (!l)
		return NULL;
	pthread_mutex_init(&l->lock, NULL);
	l->dialect = dialect_of(dsn);
	l->dsn = mem_text(&mem_heap, bytes_of(dsn));
	logins_add_dsn(l, dsn);
	/* db_open() reports a malformed DSN. */
	if (l->last_serial == 0)
		add_login(l, "", "");
	l->in_use = &l->all[0];
	if (l->all[0].user)
		l->user = mem_text(&mem_heap, bytes_of(l->all[0].user));
	if (l->dsn && l->user)
		return l;
	logins_free(l);
	return NULL;
}

void logins_free(struct logins *l)
{
	if (!l)
		return;
	for (size_t i = 0; i < LOGINS_MAX; i++)
		login_fini(&l->all[i]);
	free_secret(l->dsn);
	mem_free(&mem_heap, l->user);
	pthread_mutex_destroy(&l->lock);
	mem_free(&mem_heap, l);
}

/* ---- connecting ---- */

/* Writes the DSN of the best login whose serial is not in `tried`, and returns that
 * serial; 0 if none is left. */
static uint64_t choose_login(struct logins *l, const uint64_t tried[LOGINS_MAX],
			     struct buf *dsn)
{
	const struct login *best = NULL;
	uint64_t serial;

	pthread_mutex_lock(&l->lock);
	for (const struct login *x = l->all; x < l->all + LOGINS_MAX; x++) {
		bool left = x->user != NULL;

		for (size_t i = 0; i < LOGINS_MAX; i++)
			left &= tried[i] != x->serial;
		if (left && (!best || rank_of(l, x) > rank_of(l, best)))
			best = x;
	}
	serial = best ? best->serial : 0;
	if (best)
		put_dsn(dsn, l, best);
	pthread_mutex_unlock(&l->lock);
	return serial;
}

static void note_result(struct logins *l, uint64_t serial, bool refused)
{
	pthread_mutex_lock(&l->lock);
	for (struct login *x = l->all; x < l->all + LOGINS_MAX; x++) {
		if (x->serial != serial)
			continue;
		x->refused = refused;
		if (!refused)
			l->in_use = x;
	}
	pthread_mutex_unlock(&l->lock);
}

/* Also a user that was dropped or locked, which libpq tells only in words. */
static bool is_refused_login(const struct db_error *e)
{
	enum { MYSQL_LOCKED = 3118, MARIADB_LOCKED = 4151 };

	return e->err == E_DENIED || e->native == MYSQL_LOCKED ||
	       e->native == MARIADB_LOCKED || strstr(e->message, "role \"");
}

int logins_open(struct logins *l, struct db **out, struct db_error *error)
{
	uint64_t tried[LOGINS_MAX] = { 0 };
	struct arena arena;
	int rc = E_DENIED;

	arena_init(&arena, &mem_heap, 0);
	for (size_t n = 0; n < LOGINS_MAX; n++) {
		struct db_error why = { 0 };
		struct buf dsn;
		bool refused;

		buf_init(&dsn, &arena.as_mem);
		tried[n] = choose_login(l, tried, &dsn);
		if (!tried[n])
			break;
		rc = buf_error(&dsn) == OK
			     ? db_open(out, &mem_heap, buf_text(&dsn), &why)
			     : error_set(&why, E_NOMEM, DB_OTHER, "", 0,
					 "out of memory");
		refused = rc != OK && is_refused_login(&why);
		if (rc == OK || refused)
			note_result(l, tried[n], refused);
		if (error && rc != OK && (n == 0 || !refused))
			*error = why;
		if (!refused)
			break;
	}
	arena_wipe(&arena);
	arena_fini(&arena);
	return rc;
}
