#include "rm-agent/db/pg/pg_libpq.h"

int pg_run(struct pg_db *p, const char *sql, struct arena *arena,
	   struct pg_reply *out)
{
	struct pg_request request = { .kind = PG_RUN, .sql = sql };
	size_t done;
	int rc = p->transport->exchange(p, &request, 1, arena, &done);

	if (rc == OK && out)
		*out = request.reply;
	return rc;
}

void pg_run_quietly(struct pg_db *p, const char *sql)
{
	struct db_error before = p->db.error;

	if (pg_run(p, sql, NULL, NULL) != OK)
		p->db.error = before;
}

static enum db_state session_state(struct db *db)
{
	return pg_state(pg_of(db));
}

static int pg_refresh(struct db *db)
{
	struct pg_db *p = pg_of(db);
	const char *client = p->transport->parameter(p, "client_encoding");
	const char *server = p->transport->parameter(p, "server_encoding");

	/* Without conversion text is what the server stores. */
	if (client && strcmp(client, "SQL_ASCII") == 0 && server)
		client = server;
	if (!client || charset_set(&db->charset, client) != OK)
		return driver_fail(db, E_UNSUPPORTED, DB_OTHER, "", 0,
				   "the session's client_encoding cannot be "
				   "turned into UTF-8 without loss; SET "
				   "client_encoding = 'UTF8'");
	return OK;
}

static int run_command(struct pg_db *p, const char *sql)
{
	p->ours = false;
	return pg_run(p, sql, NULL, NULL);
}

/*
 * In a transaction that is still there COMMIT has not run. An error of the server
 * means that it rolled back, but not one that ends the connection: that may come
 * after the commit record was written. With no error of the server its answer is
 * lost, or there was no memory for it.
 */
static bool pg_unclear(struct db *db)
{
	enum db_state state = session_state(db);

	if (state == DB_IN_TX || state == DB_FAILED ||
	    db->error.class == DB_IN_USE)
		return false;
	return state == DB_GONE || db->error.class == DB_LOST ||
	       !db->error.sqlstate[0];
}

/* By the command tag: a COMMIT in a failed transaction succeeds with the tag
 * ROLLBACK. */
static int pg_commit(struct db *db)
{
	struct pg_db *p = pg_of(db);
	struct pg_reply reply;
	int rc = pg_run(p, "COMMIT", NULL, &reply);

	p->ours = false;
	if (rc != OK)
		return pg_unclear(db) ? db->error.err = E_UNKNOWN : rc;
	if (strcmp(reply.tag, "COMMIT") != 0)
		return driver_fail(db, E_STATE, DB_ABORTED, "25P02", 0,
				   "the transaction had failed before; COMMIT "
				   "rolled it back");
	return OK;
}

/* ---- statements ---- */

/*
 * Behind a pooler a statement by itself gets whatever session is free, with the
 * settings of others: on a connection of our own it runs in a transaction, which
 * begins with ours.
 */
static bool needs_transaction(struct pg_db *p)
{
	return p->db.owned && p->pooled && pg_state(p) == DB_IDLE;
}

/* Commit what went well, else roll back and keep the error. */
static int end_transaction(struct pg_db *p, int rc)
{
	struct db_error why;

	if (rc == OK) {
		rc = pg_commit(&p->db);
		/* As of any single statement whose answer is lost. */
		return rc == E_UNKNOWN ? p->db.error.err = E_CLOSED : rc;
	}
	why = p->db.error;
	if (pg_state(p) != DB_IDLE)
		(void)run_command(p, "ROLLBACK");
	p->db.error = why;
	return rc;
}

static int checked_exec(struct db *db, const struct db_stmt *stmt,
			struct arena *arena, struct db_result *out)
{
	struct pg_db *p = pg_of(db);
	bool alone = needs_transaction(p);
	/* The server reports each change of the encoding. */
	int rc = pg_refresh(db);

	if (rc == OK && alone)
		rc = pg_session_begin(p);
	if (rc != OK)
		return rc;
	rc = pg_exec(db, stmt, arena, out);
	return alone ? end_transaction(p, rc) : rc;
}

static int checked_exec_all(struct db *db, const struct db_stmt *stmts,
			    size_t n, struct arena *arena,
			    struct db_result *results, size_t *done)
{
	struct pg_db *p = pg_of(db);
	bool alone = needs_transaction(p);
	int rc = pg_refresh(db);

	if (rc == OK && alone)
		rc = pg_session_begin(p);
	if (rc != OK)
		return rc;
	rc = pg_exec_all(db, stmts, n, arena, results, done);
	return alone ? end_transaction(p, rc) : rc;
}

static int pg_command(struct db *db, const char *sql)
{
	struct pg_db *p = pg_of(db);
	int rc;

	if (!needs_transaction(p))
		return run_command(p, sql);
	rc = pg_session_begin(p);
	if (rc != OK || strcmp(sql, "BEGIN") == 0)
		return rc;
	return end_transaction(p, run_command(p, sql));
}

static int pg_identity(struct db *db, struct buf *out)
{
	struct pg_db *p = pg_of(db);
	struct pg_reply r;
	struct arena arena;
	int rc;

	arena_init(&arena, db->mem, 0);
	rc = pg_run(p,
		    "SELECT s.system_identifier::text,"
		    " pg_catalog.current_database()::text"
		    " FROM pg_catalog.pg_control_system() s",
		    &arena, &r);
	if (rc == OK && r.n_rows == 1 && r.n_columns == 2)
		buf_printf(out, "postgresql:%s/%s",
			   (const char *)r.cells[0].data,
			   (const char *)r.cells[1].data);
	else if (rc == OK)
		rc = driver_fail(db, E_IO, DB_OTHER, "", 0,
				 "the server did not name its database");
	arena_fini(&arena);
	return rc;
}

static int pg_native(struct db *db, const void *result, bool was_in_tx)
{
	(void)was_in_tx;
	return pg_libpq_fail(pg_of(db), result);
}

static void pg_close(struct db *db)
{
	struct pg_db *p = pg_of(db);

	pg_kept_close(p);
	if (db->owned)
		p->transport->close(p);
	pg_types_clear(p);
	buf_fini(&p->error_fields);
	driver_fini(db);
	mem_free(db->mem, p);
}

static void pg_facts(struct db *db, struct db_facts *out)
{
	struct pg_db *p = pg_of(db);
	const char *strings =
		p->transport->parameter(p, "standard_conforming_strings");

	out->version = (unsigned long)p->transport->version(p);
	out->standard_strings = strings && strcmp(strings, "on") == 0;
	out->pooled = p->pooled;
	if (!p->pooled && p->looked_at == p->transport->backend_pid(p))
		out->session = (uint64_t)p->looked_at;
	out->queued_ms = p->queued_ms;
	out->error_fields = pg_error_fields(p);
}

static void pg_abort(struct db *db)
{
	pg_of(db)->transport->abort(pg_of(db));
}

static const struct driver pg_driver = {
	.dialect = DIALECT_POSTGRES,
	.exec = checked_exec,
	.exec_all = checked_exec_all,
	.command = pg_command,
	.commit = pg_commit,
	.state = session_state,
	.identity = pg_identity,
	.refresh = pg_refresh,
	.native = pg_native,
	.unclear = pg_unclear,
	.facts = pg_facts,
	.abort = pg_abort,
	.close = pg_close,
};

/* Out-parameter: with no connection yet. */
static int pg_new(struct pg_db **out, const struct mem *mem)
{
	struct pg_db *p = mem_alloc(mem, sizeof(*p));

	if (!p)
		return E_NOMEM;
	if (map_init(&p->types, mem) != OK) {
		mem_free(mem, p);
		return E_NOMEM;
	}
	if (driver_init(&p->db, &pg_driver, mem) != OK) {
		map_fini(&p->types);
		mem_free(mem, p);
		return E_NOMEM;
	}
	buf_init(&p->error_fields, mem);
	*out = p;
	return OK;
}

int db_of_pg_transport(struct db **out, const struct mem *mem,
		       const struct pg_transport *transport, void *link,
		       struct db_error *error)
{
	struct pg_db *p;
	int rc = pg_new(&p, mem);

	if (rc != OK)
		return error_set(error, rc, DB_OTHER, "", 0, "out of memory");
	p->transport = transport;
	p->link = link;
	rc = pg_refresh(&p->db);
	if (rc != OK) {
		if (error)
			*error = p->db.error;
		pg_close(&p->db);
		return rc;
	}
	*out = &p->db;
	return OK;
}
