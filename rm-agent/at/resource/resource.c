#include "rm-agent/at/resource/resource_impl.h"

#include "base/os/clock.h"
#include "rm-agent/db/wait_source.h"
#include "undo/quote.h"

#include <sqlite3.h>
#include <stdio.h>

const char *at_resource_database(const struct at_resource *r)
{
	return r->database;
}

const char *at_resource_id(const struct at_resource *r)
{
	return r->id;
}

bool at_resource_delegates(const struct at_resource *r)
{
	return r->delegates;
}

struct identity *at_resource_identity(const struct at_resource *r)
{
	return r->identity;
}

const struct at_undo_sql *at_resource_sql(const struct at_resource *r)
{
	return &r->sql;
}

struct bytes at_resource_undo_table(const struct at_resource *r)
{
	return r->log.name;
}

uint64_t at_resource_deleted(const struct at_resource *r)
{
	struct at_resource *mine = (struct at_resource *)(uintptr_t)r;
	uint64_t n;

	pthread_mutex_lock(&mine->lock);
	n = mine->deleted;
	pthread_mutex_unlock(&mine->lock);
	return n;
}

/* ---- connections of our own ---- */

static struct db *idle(struct at_resource *r)
{
	struct db *db = NULL;

	pthread_mutex_lock(&r->lock);
	if (r->n_pool)
		db = r->pool[--r->n_pool].db;
	pthread_mutex_unlock(&r->lock);
	return db;
}

/* Under REPEATABLE READ, an undo would lock the gaps of the undo table, in which every other
 * branch commits. The rollback fence needs only that table's primary key. A binary log of
 * statements allows no write at a lower level. */
static int avoid_gap_locks(struct db *db)
{
	const struct db_stmt stmt = {
		.sql = BYTES("SHOW VARIABLES LIKE 'binlog_format'")
	};
	struct db_result r;
	struct arena arena;
	int rc;

	if (db_dialect(db) != DIALECT_MYSQL)
		return OK;
	arena_init(&arena, &mem_heap, 0);
	rc = db_exec(db, &stmt, &arena, &r);
	if (rc == OK && (r.n_rows == 0 || !bytes_equal(db_value(&r, 0, 1).data,
						       BYTES("STATEMENT"))))
		rc = db_command(
			db,
			"SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED");
	arena_fini(&arena);
	return rc;
}

struct db *resource_take_unchecked(struct at_resource *r,
				   struct db_error *error, int *rc)
{
	struct db *db;

	while ((db = idle(r)) && identity_is_outdated(r->identity, db))
		db_free(db);
	*rc = OK;
	if (db)
		return db;
	*error = (struct db_error){ 0 };
	*rc = instance_connect(&db, r->logins, error);
	if (*rc == OK && (*rc = avoid_gap_locks(db)) != OK) {
		*error = *db_error(db);
		db_free(db);
	}
	return *rc == OK ? db : NULL;
}

struct db *resource_take(struct at_resource *r, struct db_error *error, int *rc)
{
	/* Idle connections may be lost, and only a new one can reach the successor of a
	 * fenced server. */
	for (int attempt = 0; attempt < 2; attempt++) {
		struct db *db = resource_take_unchecked(r, error, rc);

		if (!db)
			return NULL;
		*rc = db_check_writable(db);
		if (*rc == OK) {
			db_guard_commits(db, true);
			return db;
		}
		instance_explain_unwritable(db, error);
		db_free(db);
		while ((db = idle(r)))
			db_free(db);
	}
	return NULL;
}

void resource_trim_pool(struct at_resource *r, size_t keep, uint64_t idle_ms)
{
	struct db *surplus[POOL_BURST_MAX];
	size_t n = 0;

	pthread_mutex_lock(&r->lock);
	for (; r->n_pool - n > keep &&
	       clock_ms() - r->pool[n].idle_since_ms >= idle_ms;
	     n++)
		surplus[n] = r->pool[n].db;
	r->n_pool -= n;
	memmove(r->pool, r->pool + n, r->n_pool * sizeof *r->pool);
	pthread_mutex_unlock(&r->lock);
	while (n > 0)
		db_free(surplus[--n]);
}

void resource_give(struct at_resource *r, struct db *db)
{
	/* PostgreSQL has refused a write, so the server is fenced. */
	const bool fenced = db_dialect(db) == DIALECT_POSTGRES &&
			    db_error(db)->class == DB_READONLY;
	const bool good = db_state(db) == DB_IDLE && !fenced;
	const uint64_t queued_ms = db_facts(db).queued_ms;
	/* Only the keeper's thread would close the surplus. */
	const size_t room = db_dialect(db) == DIALECT_MYSQL && !r->opt.no_thread
				    ? POOL_BURST_MAX
				    : POOL_MAX;

	/* The others may be lost too, and callers try only POOL_MAX more. */
	if (db_state(db) == DB_GONE)
		resource_trim_pool(r, POOL_MAX - 1, 0);
	if (queued_ms > r->queued_ms)
		r->queued_ms = queued_ms;
	db_guard_commits(db, false);
	pthread_mutex_lock(&r->lock);
	if (good && r->n_pool < room && !r->stopping) {
		r->pool[r->n_pool++] = (struct pooled_db){ db, clock_ms() };
		db = NULL;
	}
	pthread_mutex_unlock(&r->lock);
	db_free(db);
}

int at_resource_is_blind(struct at_resource *r, struct bytes schema,
			 struct bytes table, bool *blind,
			 struct db_error *error)
{
	struct value v = { VALUE_TEXT, { 0 } };
	struct db_stmt stmt = { .sql = BYTES(
					"SELECT pg_catalog.row_security_active("
					"$1::pg_catalog.text)"),
				.params = &v,
				.n_params = 1 };
	struct db_result result;
	struct arena arena;
	struct buf name;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&name, &arena.as_mem);
	quote_table(&name, DIALECT_POSTGRES, schema, table);
	v.data = buf_bytes(&name);
	rc = buf_error(&name);
	if (rc == OK)
		rc = at_resource_read_committed(r, &stmt, &arena, &result,
						error);
	if (rc == OK)
		*blind = result.n_rows != 1 ||
			 !bytes_equal(db_value(&result, 0, 0).data, BYTES("f"));
	arena_fini(&arena);
	return rc;
}

const char *at_resource_detector_lacks(struct at_resource *r, const char *user)
{
	struct db_error error;
	const char *lack;
	int rc;
	struct db *db = resource_take_unchecked(r, &error, &rc);

	if (!db)
		return "unknown";
	lack = db_dialect(db) == DIALECT_MYSQL ? my_wait_source_lacks(db, user)
					       : pg_wait_source_lacks(db, user);
	resource_give(r, db);
	return lack;
}

uint64_t at_resource_listed_tables(struct at_resource *r, struct arena *arena,
				   struct bytes *names)
{
	int rc = E_CLOSED;

	/* The server may have closed every idle connection of the pool. */
	for (int i = 0;
	     rc == E_CLOSED && i <= POOL_MAX && list_copy_is_old(&r->listed);
	     i++) {
		struct db_error error;
		struct db *db = resource_take_unchecked(r, &error, &rc);

		if (!db)
			break;
		rc = list_copy_read(&r->listed, db);
		resource_give(r, db);
	}
	return resource_may_have_list(r)
		       ? list_copy_get(&r->listed, r->link.treatyd, arena,
				       names)
		       : 0;
}

/* Every column, so that every index and check of the table is compiled. */
static void put_update(struct buf *sql, const struct table *t)
{
	const char *between = " SET ";

	buf_put_text(sql, "UPDATE ");
	quote_table(sql, t->dialect, t->schema, t->name);
	for (size_t i = 0; i < t->n_columns; i++) {
		if (t->columns[i].generated)
			continue;
		buf_put_text(sql, between);
		quote_name(sql, t->dialect, t->columns[i].name);
		buf_put_text(sql, " = ");
		quote_name(sql, t->dialect, t->columns[i].name);
		between = ", ";
	}
	for (size_t i = 0; i < t->n_key; i++) {
		buf_put_text(sql, i ? " AND " : " WHERE ");
		quote_name(sql, t->dialect, t->columns[t->key[i]].name);
		buf_put_text(sql, " = ?");
	}
}

/* Unless the program's connection keeps everybody out: then it does not wait. */
int at_resource_try(struct db *theirs, const struct table *t, struct buf *why)
{
	const char *file = sqlite3_db_filename(db_sqlite(theirs), "main");
	sqlite3 *conn = NULL;
	sqlite3_stmt *stmt = NULL;
	struct buf sql;
	int rc = E_AGAIN;

	buf_init(&sql, why->mem);
	put_update(&sql, t);
	if (buf_error(&sql) == OK &&
	    sqlite3_open_v2(file, &conn, SQLITE_OPEN_READWRITE, NULL) ==
		    SQLITE_OK) {
		bool good = sqlite3_prepare_v2(conn, buf_text(&sql), -1, &stmt,
					       NULL) == SQLITE_OK;
		const char *error = sqlite3_errmsg(conn);

		if (good)
			rc = OK;
		else if (strstr(error, "function: ") ||
			 strstr(error, "collation sequence: "))
			rc = E_INVALID;
		buf_put_text(why, error);
	}
	(void)sqlite3_finalize(stmt);
	(void)sqlite3_close(conn);
	buf_fini(&sql);
	return rc;
}

/* ---- making and freeing ---- */

void at_resource_hold(struct at_resource *r)
{
	pthread_mutex_lock(&r->lock);
	r->holders++;
	pthread_mutex_unlock(&r->lock);
}

void at_resource_release(struct at_resource *r)
{
	bool last;

	if (!r)
		return;
	pthread_mutex_lock(&r->lock);
	last = --r->holders == 0;
	pthread_mutex_unlock(&r->lock);
	if (!last)
		return;
	identity_free(r->identity);
	logins_free(r->logins);
	shared_catalog_fini(&r->catalog);
	gate_cache_fini(&r->gates);
	list_copy_fini(&r->listed);
	at_undo_sql_fini(&r->sql);
	at_undo_sql_fini(&r->guard);
	at_options_fini(&r->opt);
	mem_free(&mem_heap, r->schema);
	mem_free(&mem_heap, r->id);
	mem_free(&mem_heap, r->queue);
	pthread_mutex_destroy(&r->lock);
	pthread_mutex_destroy(&r->flushing);
	pthread_mutex_destroy(&r->watch.lock);
	pthread_mutex_destroy(&r->asking.lock);
	pthread_cond_destroy(&r->changed);
	mem_free(&mem_heap, r);
}

/* The agent serves it no longer. */
static void resource_free(void *ctx)
{
	struct at_resource *r = ctx;
	struct db *db;

	if (!r)
		return;
	identity_stop(r->identity);
	keeper_stop(r); /* first, because it walks the chain */
	resource_free(identity_next(r->identity));
	while ((db = idle(r)))
		db_free(db);
	at_resource_release(r);
}

static void init_locks(struct at_resource *r)
{
	pthread_condattr_t attr;

	pthread_mutex_init(&r->lock, NULL);
	pthread_mutex_init(&r->flushing, NULL);
	pthread_mutex_init(&r->watch.lock, NULL);
	list_init(&r->watch.sessions);
	pthread_mutex_init(&r->asking.lock, NULL);
	pthread_condattr_init(&attr);
	pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
	pthread_cond_init(&r->changed, &attr);
	pthread_condattr_destroy(&attr);
}

static struct at_resource *resource_new(const struct at_link *link,
					struct bytes id)
{
	struct at_resource *r = mem_alloc(&mem_heap, sizeof *r);

	if (!r)
		return NULL;
	init_locks(r);
	shared_catalog_init(&r->catalog);
	gate_cache_init(&r->gates);
	list_copy_init(&r->listed);
	r->holders = 1;
	r->link = *link;
	r->id = mem_text(&mem_heap, id);
	r->queue = mem_array(&mem_heap, QUEUE_MAX, sizeof *r->queue);
	if (r->id && r->queue)
		return r;
	resource_free(r);
	return NULL;
}

int resource_fail(struct db *db, int rc, const char *what)
{
	return agent_fail(rc, "%s: %s", what,
			  rc == E_NOMEM ? "out of memory"
					: db_error(db)->message);
}

/* ---- getting ---- */

static void serve_alias(void *resource, struct bytes id)
{
	static const struct agent_handler handler = {
		.run = phase_two_run,
		.commit_at_once = phase_two_commit_at_once,
		.commit_many = capture_release_many
	};
	struct at_resource *r = resource;

	if (!r->link.offered(r->link.ctx, id))
		(void)r->link.offer(r->link.ctx, id, &handler, r);
}

static int serve_renamed(void *resource)
{
	struct at_resource *r = resource, *renamed;
	struct at_options options;
	struct db *db = NULL;
	int rc = at_options_copy(&options, &r->opt);

	if (rc == OK) {
		options.had_capture = identity_had_capture(r->identity);
		mem_free(&mem_heap, options.dsn);
		options.dsn = logins_dsn_dup(r->logins);
		rc = options.dsn ? db_open(&db, &mem_heap, options.dsn, NULL)
				 : E_NOMEM;
	}
	if (rc == OK)
		rc = at_resource_get(&r->link, db, &options, &renamed);
	db_free(db);
	at_options_fini(&options);
	return rc;
}

static struct identity_options identity_options_of(const struct at_link *link,
						   const struct at_options *o)
{
	return (struct identity_options){
		.owner = link->ctx,
		.t = link->treatyd,
		.mode = MODE_AT,
		.dsn = o->dsn,
		.name = o->resource,
		.may_create = o->create_undo_table,
		.no_thread = o->no_thread,
		.had_capture = o->had_capture,
		.serve_alias = serve_alias,
		.renamed = serve_renamed,
	};
}

/* Replaces the native id with the one that the database has stored. */
static int identify(struct at_resource *r, struct db *own)
{
	struct identity_options o = identity_options_of(&r->link, &r->opt);
	int rc;

	o.resource = r;
	o.logins = r->logins;
	o.delegates = r->delegates;
	o.may_create &= !o.delegates;
	rc = identity_new(&r->identity, &o, own);
	if (rc != OK)
		return rc;
	mem_free(&mem_heap, r->id);
	r->id = mem_text(&mem_heap,
			 bytes_of(identity_resource_id(r->identity)));
	return r->id ? OK : agent_fail(E_NOMEM, "out of memory");
}

static int set_up(struct at_resource *r, struct db *db)
{
	struct db_error error;
	struct db *own;
	int rc = OK;

	r->logins = logins_new(r->opt.dsn);
	if (!r->logins)
		return agent_fail(E_NOMEM, "out of memory");
	own = resource_take_unchecked(r, &error, &rc);
	if (!own)
		return agent_fail(rc,
				  "the agent cannot connect for the second "
				  "phase (see treaty_at_options.dsn): %s",
				  error.message);
	rc = identity_compare(db, own);
	if (rc == OK)
		rc = undo_table_set_up(r, db, own);
	if (rc == OK)
		rc = guard_set_up(r, own);
	if (rc == OK)
		rc = identify(r, own);
	if (rc == OK && !r->only_capture)
		home_set_up(r, own);
	if (rc == OK)
		keeper_watch_durability(r, own);
	/* The keeper repeats it. */
	if (rc == OK && resource_may_have_list(r))
		(void)!list_copy_read(&r->listed, own);
	resource_give(r, own);
	if (rc == OK)
		(void)capture_state_of(r, true);
	return rc;
}

static int offer_database(const struct at_link *link, struct at_resource *r,
			  const struct db *db)
{
	const struct db_client client = db_client(db);
	struct agent_handler handler = { .run = phase_two_run,
					 .free = resource_free,
					 .withheld = r->delegates,
					 .commit_many = capture_release_many,
					 .commit_at_once =
						 phase_two_commit_at_once };
	struct buf name;
	int rc;

	/* On a replica it can undo nothing. The keeper offers it after a promotion. */
	r->awaits_primary = link->treatyd && !r->opt.no_thread &&
			    !r->delegates && identity_is_standby(r->identity);
	handler.withheld |= r->awaits_primary;
	buf_init(&name, &mem_heap);
	db_client_put_database(&name, &client);
	handler.database = buf_bytes(&name);
	rc = link->offer(link->ctx, bytes_of(r->id), &handler, r);
	buf_fini(&name);
	return rc;
}

static int add(const struct at_link *link, struct db *db, struct bytes id,
	       struct at_options *options, struct at_resource **out)
{
	struct at_resource *r = resource_new(link, id);
	struct at_resource *first = NULL, *used = NULL;
	struct at_options given = *options;
	int rc;

	if (!r)
		return agent_fail(E_NOMEM, "out of memory");
	r->opt = given;
	(void)snprintf(r->database, sizeof r->database, "%s",
		       db_facts(db).database);
	rc = set_up(r, db);
	if (rc == OK)
		rc = keeper_start(r);
	if (rc == OK) {
		id = bytes_of(r->id);
		first = link->offered(link->ctx, id);
		rc = first ? OK : offer_database(link, r, db);
		/* Another thread may have been quicker. */
		if (rc == E_STATE)
			first = link->offered(link->ctx, id);
	}
	if (rc == OK || first) {
		rc = OK;
		*out = used = identity_start(r->identity,
					     first ? first->identity : NULL);
	}
	if (used != r) {
		keeper_stop(r);                    /* its thread reads them */
		r->opt = (struct at_options){ 0 }; /* stays the caller's */
		r->opt.no_thread = given.no_thread;
		resource_free(r);
		return rc;
	}
	*options = (struct at_options){ 0 };
	if (r->delegates)
		LOG_INFO(
			"the role may not run phase two of capture, so that is left to \"treaty agent\"",
			LOG_S("resource", r->id));
	return OK;
}

int at_resource_get(const struct at_link *link, struct db *db,
		    struct at_options *options, struct at_resource **out)
{
	struct arena arena;
	const struct identity_options like = identity_options_of(link, options);
	struct bytes id = { 0 };
	void *found = NULL;
	int rc = identity_find(&like, db, &found);

	*out = found;
	if (rc != OK || found)
		return rc;

	arena_init(&arena, &mem_heap, 0);
	if (options->resource)
		id = bytes_of(options->resource);
	else
		rc = db_identity(db, &arena, &id);
	rc = rc == OK ? add(link, db, id, options, out)
		      : resource_fail(db, rc, "asking which database it is");
	arena_fini(&arena);
	return rc;
}
