#include "rm-agent/db/pg/pg_libpq.h"

#include <poll.h>
#include <stdio.h>

/* ---- the session ---- */

static enum db_state libpq_state(struct pg_db *p)
{
	PGconn *conn = p->link;

	if (PQstatus(conn) == CONNECTION_BAD)
		return DB_GONE;
	if (PQpipelineStatus(conn) != PQ_PIPELINE_OFF)
		return DB_BUSY;
	switch (PQtransactionStatus(conn)) {
	case PQTRANS_IDLE:
		return DB_IDLE;
	case PQTRANS_ACTIVE:
		return DB_BUSY;
	case PQTRANS_INTRANS:
		return DB_IN_TX;
	case PQTRANS_INERROR:
		return DB_FAILED;
	case PQTRANS_UNKNOWN:
		break;
	}
	return DB_GONE;
}

static const char *libpq_parameter(struct pg_db *p, const char *name)
{
	return PQparameterStatus(p->link, name);
}

static int libpq_version(struct pg_db *p)
{
	return PQserverVersion(p->link);
}

static int libpq_backend_pid(struct pg_db *p)
{
	return PQbackendPID(p->link);
}

static void libpq_abort(struct pg_db *p)
{
	PQclear(PQdescribePortal(p->link, PG_ABORT_PORTAL));
}

static void libpq_close(struct pg_db *p)
{
	PQfinish(p->link);
}

/* ---- results ---- */

bool pg_libpq_succeeded(const PGresult *result)
{
	ExecStatusType s = PQresultStatus(result);

	return s == PGRES_COMMAND_OK || s == PGRES_TUPLES_OK ||
	       s == PGRES_EMPTY_QUERY;
}

int pg_libpq_fail(struct pg_db *p, const PGresult *result)
{
	struct pg_error_report report = { 0 };

	for (int letter = 'A'; result && letter <= 'z'; letter++)
		report.field[letter] = PQresultErrorField(result, letter);
	if (!report.field['M'])
		report.field['M'] = result && *PQresultErrorMessage(result)
					    ? PQresultErrorMessage(result)
					    : PQerrorMessage(p->link);
	return pg_fail(p, &report);
}

bool pg_libpq_copy_rows(const PGresult *r, struct arena *arena,
			struct pg_reply *out)
{
	const int columns = PQnfields(r), rows = PQntuples(r);
	struct bytes *cell;

	out->columns =
		arena_array(arena, (size_t)columns, sizeof *out->columns);
	out->cells = cell = arena_array(
		arena, (size_t)columns * (size_t)rows + 1, sizeof *cell);
	if (!out->columns || !cell)
		return false;
	for (int c = 0; c < columns; c++) {
		out->columns[c].type = PQftype(r, c);
		out->columns[c].name =
			arena_text(arena, bytes_of(PQfname(r, c)));
		if (!out->columns[c].name)
			return false;
	}
	for (int row = 0; row < rows; row++)
		for (int c = 0; c < columns; c++, cell++) {
			struct bytes raw = { (uint8_t *)PQgetvalue(r, row, c),
					     (size_t)PQgetlength(r, row, c) };

			if (PQgetisnull(r, row, c))
				continue;
			*cell = arena_bytes(arena, raw);
			if (!cell->data)
				return false;
		}
	out->n_columns = (size_t)columns;
	out->n_rows = (size_t)rows;
	return true;
}

/* Clears the result. */
static int take_reply(struct pg_db *p, PGresult *r, struct arena *arena,
		      struct pg_reply *out)
{
	int rc = pg_libpq_succeeded(r) ? OK : pg_libpq_fail(p, r);

	if (rc == OK) {
		const char *tag = PQcmdStatus(r);

		memcpy(out->tag, tag, strnlen(tag, sizeof(out->tag) - 1));
		if (arena && PQnfields(r) > 0 &&
		    !pg_libpq_copy_rows(r, arena, out))
			rc = driver_nomem(&p->db);
	}
	PQclear(r);
	return rc;
}

/* ---- one statement ---- */

/* COPY begun by a statement must be ended, or the connection stays busy. */
static int refuse_copy(struct pg_db *p, PGresult *r)
{
	char *data;

	if (PQresultStatus(r) == PGRES_COPY_OUT)
		while (PQgetCopyData(p->link, &data, 0) > 0)
			PQfreemem(data);
	else
		(void)PQputCopyEnd(p->link, "COPY is not possible here");
	for (; r; r = PQgetResult(p->link))
		PQclear(r);
	return driver_fail(&p->db, E_UNSUPPORTED, DB_OTHER, "", 0,
			   "COPY is not possible here");
}

/* It may be the application's, so not in a pipeline: COPY would get stuck there. */
static int run_alone(struct pg_db *p, struct pg_request *request,
		     struct arena *arena)
{
	const struct pg_args *a = &request->args;
	PGresult *r = PQexecParams(p->link, request->sql, (int)a->n, a->types,
				   a->data, a->len, a->format, request->binary);

	switch (PQresultStatus(r)) {
	case PGRES_COPY_IN:
	case PGRES_COPY_OUT:
	case PGRES_COPY_BOTH:
		return refuse_copy(p, r);
	default:
		return take_reply(p, r, arena, &request->reply);
	}
}

/* ---- a pipeline ---- */

static bool send_request(PGconn *conn, const struct pg_request *r)
{
	const struct pg_args *a = &r->args;

	switch (r->kind) {
	case PG_RUN:
		return PQsendQueryParams(conn, r->sql, (int)a->n, a->types,
					 a->data, a->len, a->format, r->binary);
	case PG_PREPARE:
		return PQsendPrepare(conn, r->name, r->sql, 0, NULL);
	case PG_RUN_KEPT:
		return PQsendQueryPrepared(conn, r->name, (int)a->n, a->data,
					   a->len, a->format, r->binary);
	case PG_RUN_OWN:
		break;
	}
	return r->own->send(r->own);
}

/* Push everything out while taking in what comes, or both sides might wait
 * for the other to read. */
static bool pump(PGconn *conn)
{
	for (;;) {
		struct pollfd fd = { .fd = PQsocket(conn),
				     .events = POLLIN | POLLOUT };
		int left = PQflush(conn);

		if (left <= 0)
			return left == 0;
		if (poll(&fd, 1, -1) > 0 && fd.revents & (POLLIN | POLLHUP) &&
		    !PQconsumeInput(conn))
			return false;
	}
}

/* The result of one command and the NULL that ends it. */
PGresult *pg_libpq_next(PGconn *conn)
{
	PGresult *r = PQgetResult(conn), *more;

	while (r && (more = PQgetResult(conn)) != NULL) {
		PQclear(r);
		r = more;
	}
	return r;
}

/* Returns the first error up to the Sync, or NULL. */
static PGresult *drain(PGconn *conn)
{
	PGresult *error = NULL;

	/* Two NULLs in a row mean that nothing is outstanding. */
	for (int nulls = 0; nulls < 2;) {
		PGresult *r = PQgetResult(conn);

		nulls = r ? 0 : nulls + 1;
		if (r && PQresultStatus(r) == PGRES_PIPELINE_SYNC) {
			PQclear(r);
			break;
		}
		if (r && !error && PQresultStatus(r) == PGRES_FATAL_ERROR)
			error = r;
		else
			PQclear(r);
		if (PQstatus(conn) == CONNECTION_BAD)
			break;
	}
	return error;
}

static int run_pipeline(struct pg_db *p, struct pg_request *requests, size_t n,
			struct arena *arena, size_t *done)
{
	PGconn *conn = p->link;
	int nonblocking = PQisnonblocking(conn), rc = OK;
	size_t sent = 0;
	PGresult *late;

	if (!PQenterPipelineMode(conn))
		return pg_libpq_fail(p, NULL);
	(void)PQsetnonblocking(conn, 1);
	while (sent < n && send_request(conn, &requests[sent]))
		sent++;
	(void)PQpipelineSync(conn);
	(void)pump(conn);
	while (rc == OK && *done < sent) {
		struct pg_request *r = &requests[*done];

		rc = r->kind == PG_RUN_OWN ? r->own->receive(r->own)
					   : take_reply(p, pg_libpq_next(conn),
							arena, &r->reply);
		*done += rc == OK;
	}
	late = drain(conn);
	/* An implicit transaction commits at the Sync, where a deferred constraint can fail it.
	 * After an explicit COMMIT, only the connection can fail, which takes nothing back. */
	if (rc == OK && sent == n && late &&
	    PQtransactionStatus(conn) == PQTRANS_IDLE) {
		rc = pg_libpq_fail(p, late);
		/* The application's own result says success, so it must not explain this. */
		*done -= requests[n - 1].kind != PG_RUN_OWN;
	}
	PQclear(late);
	(void)PQexitPipelineMode(conn);
	(void)PQsetnonblocking(conn, nonblocking);
	return rc == OK && sent < n ? pg_libpq_fail(p, NULL) : rc;
}

static int libpq_exchange(struct pg_db *p, struct pg_request *requests,
			  size_t n, struct arena *arena, size_t *done)
{
	int rc;

	*done = 0;
	p->took_unnamed = true;
	if (n > 1 || requests->kind != PG_RUN)
		return run_pipeline(p, requests, n, arena, done);
	rc = run_alone(p, requests, arena);
	*done = rc == OK;
	return rc;
}

/* ---- connections ---- */

static const struct pg_transport libpq_transport = {
	.state = libpq_state,
	.parameter = libpq_parameter,
	.version = libpq_version,
	.backend_pid = libpq_backend_pid,
	.exchange = libpq_exchange,
	.abort = libpq_abort,
	.close = libpq_close,
};

int db_of_pg(struct db **out, const struct mem *mem, struct pg_conn *conn,
	     struct db_error *error)
{
	if (PQstatus(conn) == CONNECTION_BAD)
		return error_set(error, E_CLOSED, DB_LOST, "", 0,
				 PQerrorMessage(conn));
	return db_of_pg_transport(out, mem, &libpq_transport, conn, error);
}

struct pg_conn *db_pg(const struct db *db)
{
	const struct pg_db *p;

	if (db_dialect(db) != DIALECT_POSTGRES)
		return NULL;
	p = CONTAINER_OF(db, struct pg_db, db);
	return p->transport == &libpq_transport ? p->link : NULL;
}

/* Before there is a session, libpq gives the reason only as text. */
static int connect_failed(PGconn *conn, struct db_error *error)
{
	const char *text = conn ? PQerrorMessage(conn) : "out of memory";
	int err = E_IO;

	if (!conn)
		err = E_NOMEM;
	else if (PQconnectionNeedsPassword(conn) ||
		 PQconnectionUsedPassword(conn) ||
		 strstr(text, "authentication failed") ||
		 strstr(text, "no pg_hba.conf entry"))
		err = E_DENIED;
	else if (strstr(text, "does not exist"))
		err = E_NOTFOUND;
	else if (strstr(text, "invalid") && PQsocket(conn) < 0 &&
		 !strstr(text, "connection to server"))
		err = E_INVALID;
	return error_set(error, err, err == E_DENIED ? DB_PERMISSION : DB_LOST,
			 "", 0, text);
}

/* libpq quotes the part of a URL that it rejects, which may be a password. This keeps only the
 * words before the quotation. */
static void hide_rejected_url(const char *dsn, PGconn *conn,
			      struct db_error *error)
{
	static const char plain[] =
		"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789 -_/";
	PQconninfoOption *parsed = PQconninfoParse(dsn, NULL);
	const char *text = PQerrorMessage(conn);
	size_t n = strspn(text, plain);

	n -= n > 0 && text[n - 1] == ' ';
	if (!parsed || bytes_has_prefix(bytes_of(text), BYTES("invalid ")))
		(void)snprintf(
			error->message, sizeof error->message,
			"libpq rejects the URL (%.*s); check its port and parameters, and %s",
			(int)n, text, URL_ESCAPE_ADVICE);
	PQconninfoFree(parsed);
}

/* A host that swallows everything is given up; the DSN may say otherwise. */
static PGconn *connect_to(const char *dsn, const char *target)
{
	static const char *const names[] = {
		"connect_timeout",      "keepalives_idle",
		"keepalives_interval",  "keepalives_count",
		"tcp_user_timeout",     "dbname",
		"target_session_attrs", NULL,
	};
	const char *const values[] = { "10",    "30", "10",   "3",
				       "30000", dsn,  target, NULL };

	return PQconnectdbParams(names, values, 1);
}

/* `target` overrides the DSN's target_session_attrs, unless it is NULL. */
static int open_session(struct db **out, const struct mem *mem, const char *dsn,
			const char *target, bool for_app,
			struct db_error *error)
{
	PGconn *conn = connect_to(dsn, target);
	struct db *db;
	int rc;

	if (!conn || PQstatus(conn) != CONNECTION_OK) {
		rc = connect_failed(conn, error);
		if (conn && error)
			hide_rejected_url(dsn, conn, error);
		PQfinish(conn);
		return rc;
	}
	if (PQsetClientEncoding(conn, "UTF8") != 0) {
		rc = connect_failed(conn, error);
		PQfinish(conn);
		return rc;
	}
	rc = db_of_pg(&db, mem, conn, error);
	if (rc != OK) {
		PQfinish(conn);
		return rc;
	}
	db->owned = true;
	rc = pg_session_set_up(pg_of(db), for_app);
	if (rc != OK) {
		if (error)
			*error = db->error;
		db_free(db);
		return rc;
	}
	*out = db;
	return OK;
}

static bool has_host_list(PGconn *conn)
{
	PQconninfoOption *options = PQconninfo(conn);
	bool several = false;

	for (const PQconninfoOption *o = options; o && o->keyword; o++)
		several |= o->val && strncmp(o->keyword, "host", 4) == 0 &&
			   strchr(o->val, ',');
	PQconninfoFree(options);
	return several;
}

int pg_open(struct db **out, const struct mem *mem, const char *dsn,
	    bool for_app, struct db_error *error)
{
	struct db *writable = NULL;
	int rc = open_session(out, mem, dsn, NULL, for_app, error);

	/* By default libpq takes the first host that responds. */
	if (rc == OK && has_host_list(db_pg(*out)) &&
	    db_check_writable(*out) != OK &&
	    open_session(&writable, mem, dsn, "read-write", for_app, NULL) ==
		    OK) {
		db_free(*out);
		*out = writable;
	}
	return rc;
}
