#include "rm-agent/at/wrap.h"

#include "base/os/library_call.h"
#include "rm-agent/at/session/behind_barrier.h"
#include "rm-agent/at/unprotected.h"
#include "rm-agent/db/dsn.h"

#define SCRIPTS_MAX 2000

static const struct backend *const backends[] = {
	[DIALECT_POSTGRES] = &postgres_backend,
	[DIALECT_MYSQL] = &mysql_backend,
	[DIALECT_SQLITE] = &sqlite_backend,
};

static struct registry wrapped = { .lock = PTHREAD_RWLOCK_INITIALIZER,
				   .unique = true };

struct treaty_at *at_find(const void *native)
{
	struct registry_entry *k = registry_find(&wrapped, native);

	return k ? CONTAINER_OF(k, struct treaty_at, known) : NULL;
}

void at_note_barrier(const void *native, const char *gid, uint64_t began_us)
{
	struct treaty_at *at = at_find(native);

	if (at && gid)
		behind_barrier_enter(at, bytes_of(gid), began_us);
	else if (at)
		at->behind_barrier = false;
}

/* ---- wrapping ---- */

static void at_fini(struct treaty_at *at)
{
	scripts_fini(&at->scripts);
	targets_fini(&at->targets);
	changes_fini(at);
	mem_free(at->mem, at->backend_state);
	mem_free(at->mem, at->guarded.routines);
	mem_free(at->mem, at->guarded.shapes);
	trust_fini(&at->trust);
	arena_fini(&at->call_arena);
	local_fini(&at->local, at->mem);
	buf_fini(&at->error.text);
	buf_fini(&at->error.fields);
	buf_fini(&at->error.row);
	buf_fini(&at->returning);
	at_options_fini(&at->opt);
	watched_session_fini(&at->activity.watched);
	at_resource_release(at->resource);
	agent_tx_free(at->nobody);
	mem_free(at->mem, at);
}

static struct treaty_at *at_new(const struct at_link *link, struct db *db,
				const void *native,
				const struct treaty_at_options *options)
{
	struct treaty_at *at = mem_alloc(&mem_heap, sizeof *at);
	int rc;

	if (!at)
		return NULL;
	at->mem = &mem_heap;
	at->link = *link;
	at->db = db;
	at->known.native = native;
	at->dialect = db_dialect(db);
	at->server = &server_facts[at->dialect];
	at->stale = true;
	at->changes = -1;
	at->backend = backends[at->dialect];
	at->backend_state = mem_alloc(at->mem, at->backend->state_size);
	arena_init(&at->call_arena, at->mem, 0);
	local_init(&at->local, at->mem);
	watched_session_init(&at->activity.watched);
	buf_init(&at->error.text, at->mem);
	buf_init(&at->error.fields, at->mem);
	buf_init(&at->error.row, at->mem);
	buf_init(&at->returning, at->mem);
	at_error_clear(at);
	rc = at->backend_state ? scripts_init(&at->scripts, at->mem,
					      at->server->parser, SCRIPTS_MAX)
			       : E_NOMEM;
	if (rc == OK)
		rc = targets_init(&at->targets, at->mem);
	at->targets.version_columns = link->version_columns;
	at->targets.data_columns = link->data_columns;
	if (rc == OK)
		rc = trust_init(&at->trust, at->mem);
	at->trust.used = &at->local.waived;
	if (rc == OK && db_sqlite(db))
		rc = changes_init(at);
	if (rc == OK)
		rc = at_options_init(&at->opt, options);
	if (rc == OK && link->handle) {
		at->nobody = agent_tx_outside(link->handle);
		rc = at->nobody ? OK : E_NOMEM;
	}
	if (rc == OK)
		return at;
	at_fini(at);
	return NULL;
}

static int attach(struct treaty_at *at, const struct treaty_at_options *options,
		  const char *dsn)
{
	struct treaty_at_options o =
		options ? *options : (struct treaty_at_options){ 0 };
	struct at_options mine;
	int rc;

	if (!o.dsn)
		o.dsn = dsn;
	rc = at_options_init(&mine, &o);
	if (rc != OK)
		return agent_fail(rc, "out of memory");
	mine.may_delegate = true;
	rc = at_resource_get(&at->link, at->db, &mine, &at->resource);
	if (rc == OK)
		at_resource_hold(at->resource);
	else
		at->resource = NULL;
	at_options_fini(&mine); /* empty if it was taken over */
	return rc;
}

int at_wrap(const struct at_link *link, struct db *db, const void *native,
	    const struct treaty_at_options *options, const char *dsn,
	    struct treaty_at **out)
{
	struct treaty_at *at;
	int rc;

	if (db_state(db) != DB_IDLE)
		return agent_fail(E_STATE, "a transaction is open on the "
					   "connection, or it is in use");
	rc = db_activate_role(db);
	if (rc != OK)
		return agent_fail(rc, "activating the login's role: %s",
				  db_error(db)->message);
	at = at_new(link, db, native, options);
	if (!at)
		return agent_fail(E_NOMEM, "out of memory");
	rc = link->handle && db_mysql(db) ? unprotected_watch(at) : OK;
	if (rc == OK)
		rc = attach(at, options, dsn);
	if (rc == OK) {
		rc = registry_keep(&wrapped, &at->known);
		if (rc == E_STATE)
			(void)agent_fail(rc, "the connection is wrapped "
					     "already");
	}
	if (rc != OK) {
		at_fini(at);
		return rc;
	}
	at->targets.shared = at_resource_catalog(at->resource);
	at->is_lenient = true;
	at->wait_keys = link->treatyd && !agent_no_wait_reads(link->treatyd);
	BACKEND_DO(at, attach, at);
	*out = at;
	return OK;
}

struct treaty_at *at_wrap_proxied(const struct at_link *link, struct db *db,
				  const struct treaty_at_options *options,
				  const struct at_proxy *proxy)
{
	struct treaty_at *at = at_new(link, db, NULL, options);

	if (!at)
		return NULL;
	at->proxy = proxy;
	BACKEND_DO(at, attach, at);
	return at;
}

void treaty_at_unwrap(struct treaty_at *at)
{
	LIBRARY_CALL;
	if (!at)
		return;
	if (!at->proxy)
		registry_forget(&wrapped, &at->known);
	if (at_check_fork(at) != OK)
		return;
	local_end_pending(at, PENDING_FAILED);
	if (at->local.images || at->local.state == LOCAL_OWN_UNFINISHED)
		local_abandon(at);
	if (at->shape_free)
		at->shape_free(at);
	db_free(at->db);
	at_fini(at);
}

/* ---- the public calls ---- */

static int finish_wrap(struct treaty *t, struct db *db, const void *native,
		       const struct treaty_at_options *options, struct buf *dsn,
		       int dsn_rc, struct treaty_at **out)
{
	LIBRARY_CALL;
	struct at_link link = at_link_to(t);
	bool given = options && options->dsn;
	int rc;

	if (link.seata && !agent_no_wait_reads(t))
		rc = agent_fail(
			E_UNSUPPORTED,
			"Seata's server cannot tell whether a row was rolled back, so reads cannot wait for undecided rows; use treatyd, or accept such reads with treaty_options.no_wait_reads");
	else if (dsn_rc != OK && !given)
		rc = agent_fail(dsn_rc,
				dsn_rc == E_NOMEM
					? "out of memory"
					: "a SQLite database in memory or in "
					  "a temporary file cannot be "
					  "protected");
	else
		rc = at_wrap(&link, db, native, options,
			     given ? NULL : buf_text(dsn), out);
	if (rc != OK)
		db_free(db);
	buf_fini(dsn);
	return rc;
}

static int not_protectable(int rc, const struct db_error *error)
{
	return agent_fail(rc, "this connection cannot be protected: %s",
			  error->message);
}

int treaty_at_wrap_pg(struct treaty *t, struct pg_conn *conn,
		      const struct treaty_at_options *options,
		      struct treaty_at **out)
{
	struct db_error error = { 0 };
	struct db *db;
	struct buf dsn;
	int rc;

	if (!t || !conn || !out)
		return agent_fail(E_INVALID, "an argument is NULL");
	rc = db_of_pg(&db, &mem_heap, conn, &error);
	if (rc != OK)
		return not_protectable(rc, &error);
	buf_init(&dsn, &mem_heap);
	rc = dsn_of_pg(&dsn, conn);
	return finish_wrap(t, db, conn, options, &dsn, rc, out);
}

int treaty_at_wrap_mysql(struct treaty *t, struct st_mysql *conn,
			 const struct treaty_at_options *options,
			 struct treaty_at **out)
{
	struct db_error error = { 0 };
	struct db *db;
	struct buf dsn;
	int rc;

	if (!t || !conn || !out)
		return agent_fail(E_INVALID, "an argument is NULL");
	rc = db_of_mysql(&db, &mem_heap, conn, &error);
	if (rc != OK)
		return not_protectable(rc, &error);
	buf_init(&dsn, &mem_heap);
	rc = dsn_of_mysql(&dsn, conn);
	return finish_wrap(t, db, conn, options, &dsn, rc, out);
}

int treaty_at_wrap_sqlite(struct treaty *t, struct sqlite3 *conn,
			  const struct treaty_at_options *options,
			  struct treaty_at **out)
{
	struct db_error error = { 0 };
	struct db *db;
	struct buf dsn;
	int rc;

	if (!t || !conn || !out)
		return agent_fail(E_INVALID, "an argument is NULL");
	rc = db_of_sqlite(&db, &mem_heap, conn, &error);
	if (rc != OK)
		return not_protectable(rc, &error);
	buf_init(&dsn, &mem_heap);
	rc = dsn_of_sqlite(&dsn, conn);
	return finish_wrap(t, db, conn, options, &dsn, rc, out);
}

static int serve_database(struct treaty *t, const char *dsn,
			  const struct treaty_at_options *options,
			  bool may_delegate, bool needs_grant,
			  struct at_resource **out)
{
	LIBRARY_CALL;
	struct treaty_at_options o =
		options ? *options : (struct treaty_at_options){ 0 };
	struct at_link link = at_link_to(t);
	struct db_error error = { 0 };
	struct at_options mine;
	struct db *db;
	int rc;

	if (!t || !dsn)
		return agent_fail(E_INVALID, "an argument is NULL");
	o.dsn = dsn;
	rc = at_options_init(&mine, &o);
	if (rc != OK)
		return agent_fail(rc, "out of memory");
	mine.may_delegate = may_delegate;
	mine.needs_grant = needs_grant;
	rc = db_open(&db, &mem_heap, dsn, &error);
	if (rc != OK) {
		rc = agent_fail(rc, "cannot connect: %s", error.message);
	} else {
		rc = at_resource_get(&link, db, &mine, out);
		db_free(db);
	}
	at_options_fini(&mine);
	return rc;
}

int treaty_at_serve(struct treaty *t, const char *dsn,
		    const struct treaty_at_options *options)
{
	struct at_resource *r;

	return serve_database(t, dsn, options, true, false, &r);
}

int at_resource_serve(struct treaty *t, const char *dsn,
		      const struct treaty_at_options *options, bool needs_grant,
		      struct at_resource **out)
{
	return serve_database(t, dsn, options, false, needs_grant, out);
}

const char *treaty_at_resource(const struct treaty_at *at)
{
	return at->resource ? at_resource_id(at->resource) : "";
}

const struct treaty_at_error *treaty_at_error(const struct treaty_at *at)
{
	return &at->error.shown;
}

void treaty_at_stats(const struct treaty_at *at, struct treaty_at_stats *out)
{
	*out = at->stats;
	out->undo_rows_deleted =
		at->resource ? at_resource_deleted(at->resource) : 0;
}
