#include "rm-agent/xa/resource.h"

#include "rm-agent/handle.h"
#include "rm-agent/xa/connections.h"

#include <libpq-fe.h>
#include <mysql.h>
#include <time.h>
#include <unistd.h>

bool xa_wait_until(struct xa_resource *r, uint64_t until_ms)
{
	const struct timespec t = { (time_t)(until_ms / 1000),
				    (long)(until_ms % 1000) * 1000000 };

	return pthread_cond_timedwait(&r->changed, &r->lock, &t) == 0 ||
	       clock_ms() < until_ms;
}

/* ---- connections of our own ---- */

struct db *xa_take(struct xa_resource *r, struct db_error *error, int *rc)
{
	struct db *db = NULL;

	*rc = OK;
	*error = (struct db_error){ 0 };
	pthread_mutex_lock(&r->lock);
	while (r->n_pool &&
	       identity_is_outdated(r->identity, r->pool[r->n_pool - 1]))
		db_free(r->pool[--r->n_pool]);
	if (r->n_pool)
		db = r->pool[--r->n_pool];
	pthread_mutex_unlock(&r->lock);
	if (db)
		return db;
	*rc = instance_connect(&db, r->logins, error);
	if (*rc == OK) {
		*rc = r->server->set_up(db);
		if (*rc != OK)
			*error = *db_error(db);
	} else {
		db = NULL;
	}
	if (*rc == OK)
		return db;
	db_free(db);
	return NULL;
}

struct db *xa_take_writable(struct xa_resource *r, struct db_error *error,
			    int *rc)
{
	/* Idle connections may be lost, and only a new one can reach the successor of a
	 * fenced server. */
	for (int attempt = 0; attempt < 2; attempt++) {
		struct db *db = xa_take(r, error, rc);

		if (!db)
			return NULL;
		*rc = db_check_writable(db);
		if (*rc == OK)
			return db;
		instance_explain_unwritable(db, error);
		db_free(db);
		pthread_mutex_lock(&r->lock);
		while (r->n_pool)
			db_free(r->pool[--r->n_pool]);
		pthread_mutex_unlock(&r->lock);
	}
	return NULL;
}

void xa_give(struct xa_resource *r, struct db *db)
{
	bool good = db_state(db) == DB_IDLE;

	pthread_mutex_lock(&r->lock);
	if (good && r->n_pool < XA_POOL_MAX && !r->stopping) {
		r->pool[r->n_pool++] = db;
		db = NULL;
	}
	pthread_mutex_unlock(&r->lock);
	db_free(db);
}

/* ---- the application's connections ---- */

static void close_duplicate(struct treaty_xa *xa)
{
	if (xa->socket >= 0)
		(void)close(xa->socket);
	xa->socket = -1;
}

void xa_free(struct treaty_xa *xa)
{
	const bool is_pg = db_dialect(xa->db) == DIALECT_POSTGRES;

	xa_connection_forget(xa);
	close_duplicate(xa);
	db_free(xa->db);
	if (xa->native && is_pg)
		PQfinish(xa->native);
	else if (xa->native)
		mysql_close(xa->native);
	mem_free(&mem_heap, xa);
}

bool xa_move(struct treaty_xa *xa, enum xa_state state)
{
	struct xa_resource *r = xa->r;

	if (state == XA_PINNED && xa->state == XA_ENDING)
		r->stats.pinned++;
	if (state == XA_IDLE &&
	    (xa->state == XA_FINISHING || xa->state == XA_PINNED))
		r->stats.pinned--;
	if (state != XA_ACTIVE && state != XA_ENDING)
		close_duplicate(xa);
	xa->state = state;
	pthread_cond_broadcast(&r->changed);
	if (state != XA_IDLE || !xa->abandoned)
		return true;
	list_remove(&xa->link);
	r->refs--;
	xa_free(xa);
	return false;
}

/* ---- making and freeing ---- */

static void resource_free(struct xa_resource *r)
{
	while (r->n_pool)
		db_free(r->pool[--r->n_pool]);
	xa_options_fini(&r->opt);
	identity_free(r->identity);
	logins_free(r->logins);
	mem_free(&mem_heap, r->table);
	pthread_mutex_destroy(&r->lock);
	pthread_mutex_destroy(&r->scanning);
	pthread_cond_destroy(&r->changed);
	mem_free(&mem_heap, r);
}

void xa_resource_drop(struct xa_resource *r)
{
	bool last;

	pthread_mutex_lock(&r->lock);
	last = --r->refs == 0;
	pthread_mutex_unlock(&r->lock);
	if (last)
		resource_free(r);
}

/* No phase two will come to them in this process; the database keeps what is
 * prepared for the next one. */
static void free_abandoned(struct xa_resource *r)
{
	LIST_EACH(link, &r->all) {
		struct treaty_xa *xa =
			CONTAINER_OF(link, struct treaty_xa, link);

		if (!xa->abandoned)
			continue;
		list_remove(&xa->link);
		r->refs--;
		xa_free(xa);
	}
}

/* The agent takes it away: no handler runs any more. */
static void withdraw(void *ctx)
{
	struct xa_resource *r = ctx;

	identity_stop(r->identity);
	if (identity_next(r->identity))
		withdraw(identity_next(r->identity));
	xa_recover_stop(r);
	pthread_mutex_lock(&r->lock);
	free_abandoned(r);
	pthread_mutex_unlock(&r->lock);
	xa_resource_drop(r);
}

static void init_locks(struct xa_resource *r)
{
	pthread_condattr_t attr;

	pthread_mutex_init(&r->lock, NULL);
	pthread_mutex_init(&r->scanning, NULL);
	pthread_condattr_init(&attr);
	pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
	pthread_cond_init(&r->changed, &attr);
	pthread_condattr_destroy(&attr);
}

static struct xa_resource *resource_new(struct treaty *t,
					const struct xa_server *server)
{
	struct xa_resource *r = mem_alloc(&mem_heap, sizeof *r);

	if (!r)
		return NULL;
	init_locks(r);
	list_init(&r->all);
	r->t = t;
	r->server = server;
	r->refs = 1; /* the agent's */
	return r;
}

/* ---- getting ---- */

static void serve_alias(void *resource, struct bytes id)
{
	static const struct agent_handler handler = { .run = xa_phase_two };
	struct xa_resource *r = resource;

	if (!r->stands_in && !agent_resource_find(r->t, id))
		(void)!agent_resource_add(r->t, id, MODE_XA, &handler, r);
}

static struct identity_options identity_options_of(struct treaty *t,
						   const struct xa_options *o)
{
	return (struct identity_options){
		.owner = t,
		.t = agent_joins_seata(t) ? NULL : t,
		.mode = MODE_XA,
		.dsn = o->dsn,
		.name = o->resource,
		.may_create = o->may_create,
		.no_thread = o->no_thread,
		.serve_alias = serve_alias,
	};
}

static int gate(struct xa_resource *r, struct db *app, struct db *own)
{
	int rc = app ? identity_compare(app, own) : OK;

	if (rc != OK)
		return rc;
	if (db_dialect(own) == DIALECT_POSTGRES)
		return xa_gate_pg(app, own);
	rc = xa_gate_my(own, r->opt.weak_durability);
	if (rc == OK)
		rc = xa_table_my(own, r->opt.table, r->opt.may_create,
				 &r->table);
	if (rc == E_NOTFOUND && r->stands_in)
		return agent_fail(
			rc,
			"it cannot read the branch's outcome: GRANT SELECT ON %s to its user",
			r->opt.table);
	return rc;
}

static int set_up(struct xa_resource *r, struct db *app)
{
	struct identity_options o = identity_options_of(r->t, &r->opt);
	struct db_error error;
	struct db *own;
	int rc;

	o.logins = r->logins = logins_new(r->opt.dsn);
	if (!r->logins)
		return agent_fail(E_NOMEM, "out of memory");
	own = xa_take(r, &error, &rc);
	if (!own)
		return agent_fail(rc,
				  "the agent cannot connect for the second "
				  "phase (see treaty_xa_options.dsn): %s",
				  error.message);
	rc = gate(r, app, own);
	o.resource = r;
	if (rc == OK)
		rc = identity_new(&r->identity, &o, own);
	if (rc == OK)
		r->id = identity_resource_id(r->identity);
	xa_give(r, own);
	return rc;
}

/* `app` may be NULL; `any` is a connection to the same database. */
static int add(struct treaty *t, struct db *app, const struct db *any,
	       struct xa_options *options, void **out)
{
	struct agent_handler handler = { .run = xa_phase_two,
					 .free = withdraw };
	const struct xa_server *server = xa_server_of(db_dialect(any));
	struct xa_resource *r = resource_new(t, server), *first = NULL;
	int rc;

	if (!r)
		return agent_fail(E_NOMEM, "out of memory");
	r->opt = *options;
	rc = set_up(r, app);
	if (rc == OK && xa_recover_start(r) != OK)
		rc = agent_fail(E_IO, "no thread for recovery");
	if (rc == OK) {
		const struct db_client client = db_client(any);
		struct buf name;

		buf_init(&name, &mem_heap);
		db_client_put_database(&name, &client);
		handler.database = buf_bytes(&name);
		rc = agent_resource_add(t, bytes_of(r->id), MODE_XA, &handler,
					r);
		buf_fini(&name);
		if (rc == E_STATE) /* another thread, or another server */
			first = agent_resource_find(t, bytes_of(r->id));
	}
	if (rc == OK || first) {
		rc = OK;
		*out = identity_start(r->identity,
				      first ? first->identity : NULL);
	}
	if (rc != OK || *out != r) {
		xa_recover_stop(r);
		r->opt = (struct xa_options){ 0 }; /* stays the caller's */
		resource_free(r);
		return rc;
	}
	*options = (struct xa_options){ 0 };
	return OK;
}

int xa_resource_get(struct treaty *t, struct db *app,
		    struct xa_options *options, struct xa_resource **out)
{
	const struct identity_options like = identity_options_of(t, options);
	struct db_error error = { 0 };
	struct db *any = app;
	void *found = NULL;
	/* Inside the handle, the agent keeps its own reference. */
	int rc = handle_enter(t);

	if (rc != OK)
		return rc;
	if (!app)
		rc = db_open(&any, &mem_heap, options->dsn, &error);
	if (rc != OK) {
		handle_leave(t);
		return agent_fail(rc, "cannot connect: %s", error.message);
	}
	rc = identity_find(&like, any, &found);
	if (rc == OK && !found)
		rc = add(t, app, any, options, &found);
	if (found) {
		*out = found;
		pthread_mutex_lock(&(*out)->lock);
		(*out)->refs++;
		pthread_mutex_unlock(&(*out)->lock);
	}
	if (any != app)
		db_free(any);
	handle_leave(t);
	return rc;
}

int xa_resource_open_stand_in(struct treaty *t, const char *dsn,
			      struct xa_resource **out)
{
	/* It starts no branch, so the server's durability is not its concern. */
	const struct treaty_xa_options options = { .no_create_table = true,
						   .weak_durability = true,
						   .no_thread = true };
	struct db_error error = { 0 };
	struct xa_resource *r;
	struct db *db;
	int rc = db_open(&db, &mem_heap, dsn, &error);

	if (rc != OK)
		return agent_fail(rc, "cannot connect: %s", error.message);
	r = resource_new(t, xa_server_of(db_dialect(db)));
	db_free(db);
	if (!r)
		return agent_fail(E_NOMEM, "out of memory");
	r->stands_in = true;
	rc = xa_options_init(&r->opt, &options, dsn) == OK
		     ? set_up(r, NULL)
		     : agent_fail(E_NOMEM, "out of memory");
	if (rc != OK) {
		resource_free(r);
		return rc;
	}
	*out = identity_start(r->identity, NULL);
	return OK;
}

void xa_resource_close(struct xa_resource *r)
{
	withdraw(r);
}
