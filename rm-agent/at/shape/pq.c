#include "rm-agent/at/dispatch/no_xid.h"
#include "rm-agent/at/shape/pq_call.h"
#include "rm-agent/at/shape/pq_error.h"
#include "rm-agent/at/wrap.h"
#include "rm-agent/db/pg/pg_libpq.h"

#include "base/hash.h"
#include "base/os/library_call.h"
#include "rm-agent/at/text/intent.h"
#include "rm-agent/at/unprotected.h"

#include <treaty/pq.h>

#include <stdio.h>

/* ---- statements that were prepared here ---- */

struct prepared {
	struct map_node node;
	char *name;
	char *query;
	Oid *types;
	int n_types;
	uint64_t sure;   /* .doubts when the server was known to have it so */
	uint64_t serial; /* see at_run */
};

struct pq_shape {
	struct map prepared;
	uint64_t doubts; /* statements so far that may have changed a name */
};

static void prepared_free(struct prepared *p)
{
	mem_free(&mem_heap, p->name);
	mem_free(&mem_heap, p->query);
	mem_free(&mem_heap, p->types);
	mem_free(&mem_heap, p);
}

static void shape_free(struct treaty_at *at)
{
	struct pq_shape *s = at->shape;
	struct map_node *n = map_next(&s->prepared, NULL);

	while (n) {
		struct prepared *p = CONTAINER_OF(n, struct prepared, node);

		n = map_next(&s->prepared, n);
		map_remove(&s->prepared, &p->node);
		prepared_free(p);
	}
	map_fini(&s->prepared);
	mem_free(&mem_heap, s);
}

static struct pq_shape *shape_of(struct treaty_at *at)
{
	struct pq_shape *s = at->shape;

	if (s)
		return s;
	s = mem_alloc(&mem_heap, sizeof *s);
	if (!s || map_init(&s->prepared, &mem_heap) != OK) {
		mem_free(&mem_heap, s);
		return NULL;
	}
	at->shape = s;
	at->shape_free = shape_free;
	return s;
}

static struct prepared *prepared_find(struct treaty_at *at, const char *name)
{
	struct pq_shape *s = at->shape;
	struct map_node *n =
		s ? map_find(&s->prepared, hash_bytes(3, bytes_of(name)))
		  : NULL;

	for (; n; n = map_find_next(n)) {
		struct prepared *p = CONTAINER_OF(n, struct prepared, node);

		if (strcmp(p->name, name) == 0)
			return p;
	}
	return NULL;
}

static void prepared_forget(struct treaty_at *at, const char *name)
{
	struct pq_shape *s = at->shape;
	struct prepared *p = prepared_find(at, name);

	if (!p)
		return;
	map_remove(&s->prepared, &p->node);
	prepared_free(p);
}

/* At least as many as the query has parameters. */
static int count_dollars(const char *query)
{
	int n = 0;

	while (*query)
		n += *query++ == '$';
	return n;
}

static int prepared_keep(struct treaty_at *at, const char *name,
			 const char *query, int n, const Oid *types)
{
	struct pq_shape *s = shape_of(at);
	struct prepared *p = s ? mem_alloc(&mem_heap, sizeof *p) : NULL;

	if (!p)
		return E_NOMEM;
	p->name = mem_text(&mem_heap, bytes_of(name));
	p->query = mem_text(&mem_heap, bytes_of(query));
	p->n_types = types && n > 0 ? n + count_dollars(query) : 0;
	if (p->n_types)
		p->types = mem_array(&mem_heap, (size_t)p->n_types,
				     sizeof *p->types);
	if (!p->name || !p->query || (p->n_types && !p->types)) {
		prepared_free(p);
		return E_NOMEM;
	}
	if (p->n_types) /* the server finds the others, which are 0 */
		memcpy(p->types, types, (size_t)n * sizeof *types);
	p->sure = s->doubts;
	prepared_forget(at, name);
	map_insert(&s->prepared, &p->node, hash_bytes(3, bytes_of(name)));
	return OK;
}

/* SQL has PREPARE, DEALLOCATE and DISCARD for the same names. */
static void notice_names(struct treaty_at *at, const char *sql)
{
	static const char *const words[] = { "prepare", "deallocate",
					     "discard" };
	struct pq_shape *s = at->shape;

	for (size_t i = 0; s && i < ARRAY_LEN(words); i++)
		if (strcasestr(sql, words[i])) {
			s->doubts++;
			return;
		}
}

/* Does the name still mean what was prepared here? What the server does not
 * know at all, it refuses by itself. */
static int prepared_check(struct treaty_at *at, struct prepared *p)
{
	struct value name = { .type = VALUE_TEXT };
	struct db_stmt ask = {
		.sql = BYTES("SELECT statement, from_sql"
			     " FROM pg_catalog.pg_prepared_statements"
			     " WHERE name = $1"),
		.params = &name,
		.n_params = 1,
	};
	struct pq_shape *s = at->shape;
	struct db_result r;
	struct bytes query;
	int rc;

	if (p->sure == s->doubts || db_state(at->db) == DB_FAILED)
		return OK;
	rc = shape_text(at, VALUE_TEXT, bytes_of(p->name), &name);
	if (rc == OK)
		rc = shape_to_utf8(at, bytes_of(p->query), &query);
	if (rc != OK)
		return rc;
	rc = db_exec(at->db, &ask, &at->call_arena, &r);
	if (rc != OK)
		return at_fail_db(at, rc, "looking at a prepared statement");
	if (r.n_rows == 1 &&
	    (!bytes_equal(db_value(&r, 0, 0).data, query) ||
	     !bytes_equal(db_value(&r, 0, 1).data, BYTES("f"))))
		return at_fail(at, E_UNSUPPORTED,
			       "refused: \"%s\" was prepared anew by SQL; "
			       "prepare it by treaty_PQprepare()",
			       p->name);
	p->sure = s->doubts;
	return OK;
}

/* ---- one call ---- */

struct call {
	struct pq_call call;
	struct treaty_at *at;
	PGconn *conn;
	const char *command; /* SQL; NULL for a prepared statement */
	const char *name;    /* prepared statement */
	bool params;         /* by PQexecParams */
	int n;
	const Oid *types;
	const char *const *values;
	const int *lengths;
	const int *formats;
	int result_format;
	PGresult *result;
};

static PGresult *run_native(const struct call *c)
{
	if (c->name)
		return PQexecPrepared(c->conn, c->name, c->n, c->values,
				      c->lengths, c->formats, c->result_format);
	if (c->params)
		return PQexecParams(c->conn, c->command, c->n, c->types,
				    c->values, c->lengths, c->formats,
				    c->result_format);
	return PQexec(c->conn, c->command);
}

static bool failed(const PGresult *r)
{
	return !pg_libpq_succeeded(r);
}

/* `hidden` columns from `first` on as rows for the engine: all of them text. */
static int take_hidden(const PGresult *r, int first, size_t hidden,
		       struct arena *arena, struct db_result *out)
{
	size_t rows = (size_t)PQntuples(r);

	*out = (struct db_result){ .n_columns = hidden, .n_rows = rows };
	out->values =
		arena_array(arena, rows * hidden + 1, sizeof *out->values);
	if (!out->values)
		return E_NOMEM;
	for (size_t i = 0; i < rows * hidden; i++) {
		int row = (int)(i / hidden), column = first + (int)(i % hidden);
		struct bytes b = { (uint8_t *)PQgetvalue(r, row, column),
				   (size_t)PQgetlength(r, row, column) };

		out->values[i] =
			(struct value){ VALUE_TEXT, arena_bytes(arena, b) };
		if (!out->values[i].data.data)
			return E_NOMEM;
	}
	return OK;
}

/* The result with n columns from `first` on. libpq copies the command's tag. */
static PGresult *copy_result_columns(const PGresult *r, int first, int n)
{
	PGresAttDesc *d = mem_array(&mem_heap, (size_t)n + 1, sizeof *d);
	PGresult *out = d ? PQcopyResult(r, 0) : NULL;
	bool ok = out != NULL;

	for (int i = 0; ok && i < n; i++)
		d[i] = (PGresAttDesc){ .name = PQfname(r, i + first),
				       .tableid = PQftable(r, i + first),
				       .columnid = PQftablecol(r, i + first),
				       .format = PQfformat(r, i + first),
				       .typid = PQftype(r, i + first),
				       .typlen = PQfsize(r, i + first),
				       .atttypmod = PQfmod(r, i + first) };
	ok = ok && PQsetResultAttrs(out, n, d);
	for (int row = 0; ok && row < PQntuples(r); row++)
		for (int i = 0; ok && i < n; i++) {
			bool null = PQgetisnull(r, row, i + first);

			ok = PQsetvalue(
				out, row, i,
				null ? NULL : PQgetvalue(r, row, i + first),
				null ? -1 : PQgetlength(r, row, i + first));
		}
	mem_free(&mem_heap, d);
	if (ok)
		return out;
	PQclear(out);
	return NULL;
}

/* The result of a statement that has no RETURNING of its own. libpq cannot set a
 * command tag, and PQcopyResult(), which copies one, always reports PGRES_TUPLES_OK. But
 * PQcmdStatus() returns the array inside the result, which has the same size in every
 * result; PQcopyResult() fills it with the same unbounded copy. */
static PGresult *without_rows(PGconn *conn, PGresult *r)
{
	PGresult *out = PQmakeEmptyPGresult(conn, PGRES_COMMAND_OK);
	const char *tag = PQcmdStatus(r);

	if (out)
		memcpy(PQcmdStatus(out), tag, strlen(tag) + 1);
	return out;
}

static int split(struct pq_call *call, size_t hidden, struct arena *arena,
		 struct db_result *out)
{
	struct call *c = CONTAINER_OF(call, struct call, call);
	PGresult *rest;
	int rc = take_hidden(c->result, 0, hidden, arena, out);

	if (rc != OK)
		return rc;
	rest = (int)hidden == PQnfields(c->result)
		       ? without_rows(c->conn, c->result)
		       : copy_result_columns(c->result, (int)hidden,
					     PQnfields(c->result) -
						     (int)hidden);
	if (!rest)
		return E_NOMEM;
	PQclear(c->result);
	c->result = rest;
	return OK;
}

static int take_rows(struct pq_call *call, struct arena *arena,
		     struct pg_reply *out)
{
	struct call *c = CONTAINER_OF(call, struct call, call);
	PGresult *rest = pg_libpq_copy_rows(c->result, arena, out)
				 ? without_rows(c->conn, c->result)
				 : NULL;

	if (!rest)
		return E_NOMEM;
	PQclear(c->result);
	c->result = rest;
	return OK;
}

static int result_format(const struct call *c)
{
	return c->call.engine_rows ? 1 : c->result_format;
}

static bool send_native(struct pg_own *own)
{
	const struct call *c = CONTAINER_OF(own, struct call, call.own);
	const char *text = c->call.text;
	const char *name = text ? own->kept : c->name;

	if (own->prepare && !PQsendPrepare(c->conn, name, text, c->n, c->types))
		return false;
	if (name)
		return PQsendQueryPrepared(c->conn, name, c->n, c->values,
					   c->lengths, c->formats,
					   result_format(c));
	return PQsendQueryParams(c->conn, text ? text : c->command, c->n,
				 c->types, c->values, c->lengths, c->formats,
				 result_format(c));
}

static int keep_result(struct call *c, PGresult *result)
{
	PQclear(c->result);
	c->result = result;
	c->call.run.result.native = failed(result);
	return failed(result) ? pg_libpq_fail(pg_of(c->at->db), result) : OK;
}

static int take_keys(struct pq_call *call, struct arena *arena,
		     struct at_done *out)
{
	struct call *c = CONTAINER_OF(call, struct call, call);
	const int n = PQnfields(c->result) - 1;
	PGresult *rest;
	char sql[80];

	out->n_shown = (size_t)n;
	if (take_hidden(c->result, n, 1, arena, &out->rows) != OK)
		return driver_nomem(c->at->db);
	if (n == 0) { /* libpq cannot build rows without columns */
		(void)snprintf(sql, sizeof sql,
			       "SELECT FROM pg_catalog.generate_series(1, %d)",
			       PQntuples(c->result));
		return keep_result(c, PQexec(c->conn, sql));
	}
	rest = copy_result_columns(c->result, 0, n);
	return rest ? keep_result(c, rest) : driver_nomem(c->at->db);
}

static int receive_native(struct pg_own *own)
{
	struct call *c = CONTAINER_OF(own, struct call, call.own);
	int rc = keep_result(c, pg_libpq_next(c->conn));

	if (rc != OK || !own->prepare)
		return rc;
	own->prepared = true;
	return keep_result(c, pg_libpq_next(c->conn));
}

static int run_alone(struct pq_call *call)
{
	struct call *c = CONTAINER_OF(call, struct call, call);

	if (!call->text)
		return keep_result(c, run_native(c));
	return keep_result(c, PQexecParams(c->conn, call->text, c->n, c->types,
					   c->values, c->lengths, c->formats,
					   result_format(c)));
}

static const char *command_tag(struct pq_call *call)
{
	return PQcmdStatus(CONTAINER_OF(call, struct call, call)->result);
}

/* Discards the unread results of an asynchronous call, as PQexec() does. */
static void discard_results(PGconn *conn)
{
	bool more = PQpipelineStatus(conn) == PQ_PIPELINE_OFF;

	while (more && PQtransactionStatus(conn) == PQTRANS_ACTIVE) {
		PGresult *r = PQgetResult(conn);
		const ExecStatusType status = PQresultStatus(r);
		char *row;

		while (status == PGRES_COPY_OUT &&
		       PQgetCopyData(conn, &row, 0) > 0)
			PQfreemem(row);
		if (status == PGRES_COPY_IN)
			more = PQputCopyEnd(conn,
					    "COPY terminated by new PQexec") >
			       0;
		else
			more = r && status != PGRES_COPY_BOTH;
		PQclear(r);
	}
}

static void drop(struct at_run *run)
{
	struct call *c = CONTAINER_OF(run, struct call, call.run);

	if (PQresultStatus(c->result) == PGRES_COPY_OUT)
		discard_results(c->conn);
	PQclear(c->result);
	c->result = NULL;
}

/* An error of the server about the application's text. */
static int fail_of(struct call *c, PGresult *r)
{
	const char *text = PQresultErrorField(r, PG_DIAG_MESSAGE_PRIMARY);
	int rc = db_native_error(c->at->db, r, false);

	rc = shape_fail_native(c->at, rc,
			       PQresultErrorField(r, PG_DIAG_SQLSTATE), 0,
			       text ? text : PQresultErrorMessage(r));
	PQclear(r);
	return rc;
}

/* The types that the server infers where the application gave none. */
static int infer_types(struct call *c)
{
	Oid *types =
		arena_array(&c->at->call_arena, (size_t)c->n, sizeof *types);
	PGresult *r;

	if (!types)
		return at_fail(c->at, E_NOMEM, "out of memory for parameters");
	if (!c->name) {
		pg_of(c->at->db)->took_unnamed = true;
		r = PQprepare(c->conn, "", c->command, c->n, c->types);
		if (failed(r))
			return fail_of(c, r);
		PQclear(r);
	}
	r = PQdescribePrepared(c->conn, c->name ? c->name : "");
	if (failed(r))
		return fail_of(c, r);
	for (int i = 0; i < c->n; i++)
		types[i] = PQparamtype(r, i);
	PQclear(r);
	c->types = types;
	return OK;
}

static void list_params(const struct call *c, struct pq_param *out)
{
	for (int i = 0; i < c->n; i++) {
		const char *v = c->values ? c->values[i] : NULL;

		out[i].binary = c->formats && c->formats[i] == 1;
		out[i].type = c->types ? c->types[i] : 0;
		out[i].data.data = (const uint8_t *)v;
		if (v && !out[i].binary)
			out[i].data.len = strlen(v);
		else if (v && c->lengths)
			out[i].data.len = (size_t)c->lengths[i];
	}
}

static int protect(struct call *c, struct prepared *p, const char *sql)
{
	const size_t n = c->n > 0 ? (size_t)c->n : 0;
	struct pq_param *params =
		arena_array(&c->at->call_arena, n + 1, sizeof *params);
	int rc = OK;

	if (!params)
		return at_fail(c->at, E_NOMEM, "out of memory");
	c->call = (struct pq_call){
		.run = { .shape.several = !c->params && !c->name,
			 .keep = c->name != NULL,
			 .serial = p && c->name ? &p->serial : NULL,
			 .drop = drop },
		.at = c->at,
		.own = { .send = send_native, .receive = receive_native },
		.run_alone = run_alone,
		.tag = command_tag,
		.split = split,
		.take_keys = take_keys,
		.rows = take_rows,
	};
	list_params(c, params);
	if (pq_params_need_types(params, n)) {
		rc = infer_types(c);
		list_params(c, params);
	}
	if (rc == OK)
		rc = pq_call_run(&c->call, bytes_of(sql), params, n);
	/* libpq's text of the failure, before anybody overwrites it. */
	if (rc != OK && c->call.run.result.native && rc != E_UNKNOWN)
		return shape_fail_native(
			c->at, rc,
			PQresultErrorField(c->result, PG_DIAG_SQLSTATE), 0,
			PQresultErrorMessage(c->result));
	if (rc != OK)
		drop(&c->call.run);
	return rc;
}

/* The error of the connection's last call, where programs look for it. With any
 * error PostgreSQL's transaction has failed, and who says COMMIT all the same
 * relies on that; so it fails here, too. */
static PGresult *error_result(struct treaty_at *at)
{
	PGresult *r = pq_error(shape_sqlstate(at), at->error.shown.message,
			       buf_bytes(&at->error.fields));

	if (at_check_fork(at) == OK)
		local_fail_on_server(at);
	if (db_state(at->db) == DB_FAILED)
		local_recover(at); /* the database knows by itself */
	return r;
}

static PGresult *exec(struct call *c, struct prepared *p, const char *sql)
{
	LIBRARY_CALL;
	int rc = OK;

	if (!at_needs_text(c->at, bytes_of(sql ? sql : ""))) {
		at_error_clear(c->at);
		at_passed_by(c->at, bytes_of(sql ? sql : ""));
		return run_native(c);
	}
	at_error_clear(c->at);
	if (at_check_fork(c->at) != OK)
		return error_result(c->at);
	discard_results(c->conn);
	if (p)
		rc = prepared_check(c->at, p);
	if (rc == OK)
		rc = protect(c, p, sql);
	arena_reset(&c->at->call_arena);
	if (rc != OK && !c->result)
		c->result = error_result(c->at);
	return c->result;
}

/* ---- a connection that is not wrapped ---- */

/* Only the server has a statement's text, and not that of the unnamed one. */
static bool may_write(PGconn *conn, const char *name)
{
	PGresult *r;
	bool writes;

	if (!*name)
		return true;
	r = PQexecParams(
		conn,
		"SELECT statement FROM pg_catalog.pg_prepared_statements WHERE name = $1",
		1, NULL, &name, NULL, NULL, 0);
	/* Whatever has failed this query fails the statement too, with a better error. */
	writes = failed(r) ? PQtransactionStatus(conn) == PQTRANS_IDLE
			   : PQntuples(r) != 1 ||
				     intent_of(DIALECT_POSTGRES,
					       bytes_of(PQgetvalue(r, 0, 0)),
					       INTENT_WRITES);
	PQclear(r);
	return writes;
}

static PGresult *exec_unwrapped(const struct call *c)
{
	const char *refusal = NULL;

	if (c->command)
		refusal = unprotected_check(c->conn, DIALECT_POSTGRES,
					    bytes_of(c->command));
	else if (c->name && unprotected_is_checked(c->conn) &&
		 may_write(c->conn, c->name))
		refusal = unprotected_refuse(c->conn, DIALECT_POSTGRES);
	return refusal ? pq_error(UNPROTECTED_SQLSTATE, refusal, BYTES(""))
		       : run_native(c);
}

/* ---- the public calls ---- */

PGresult *treaty_PQexec(PGconn *conn, const char *command)
{
	struct call c = { .at = at_find(conn),
			  .conn = conn,
			  .command = command };

	if (!c.at || !command)
		return exec_unwrapped(&c);
	prepared_forget(c.at, "");
	notice_names(c.at, command);
	return exec(&c, NULL, command);
}

PGresult *treaty_PQexecParams(PGconn *conn, const char *command, int nParams,
			      const Oid *paramTypes,
			      const char *const *paramValues,
			      const int *paramLengths, const int *paramFormats,
			      int resultFormat)
{
	struct call c = { .at = at_find(conn),
			  .conn = conn,
			  .command = command,
			  .params = true,
			  .n = nParams,
			  .types = paramTypes,
			  .values = paramValues,
			  .lengths = paramLengths,
			  .formats = paramFormats,
			  .result_format = resultFormat };

	if (!c.at || !command)
		return exec_unwrapped(&c);
	prepared_forget(c.at, "");
	notice_names(c.at, command);
	return exec(&c, NULL, command);
}

PGresult *treaty_PQprepare(PGconn *conn, const char *stmtName,
			   const char *query, int nParams,
			   const Oid *paramTypes)
{
	struct treaty_at *at = at_find(conn);
	PGresult *r = PQprepare(conn, stmtName, query, nParams, paramTypes);

	if (!at || !stmtName || !query || failed(r))
		return r;
	if (!*stmtName)
		pg_of(at->db)->took_unnamed = false;
	at_error_clear(at);
	if (prepared_keep(at, stmtName, query, nParams, paramTypes) == OK)
		return r;
	PQclear(r);
	(void)at_fail(at, E_NOMEM, "out of memory");
	return error_result(at);
}

PGresult *treaty_PQexecPrepared(PGconn *conn, const char *stmtName, int nParams,
				const char *const *paramValues,
				const int *paramLengths,
				const int *paramFormats, int resultFormat)
{
	struct call c = { .at = at_find(conn),
			  .conn = conn,
			  .name = stmtName,
			  .n = nParams,
			  .values = paramValues,
			  .lengths = paramLengths,
			  .formats = paramFormats,
			  .result_format = resultFormat };
	struct prepared *p;

	if (!c.at || !stmtName)
		return exec_unwrapped(&c);
	p = prepared_find(c.at, stmtName);
	if (p && !*stmtName) {
		/* The server may have ours under this name by now. */
		c.name = NULL;
		c.params = true;
		c.command = p->query;
	}
	if (!p && (at_concerned(c.at) || no_xid_restricts(c.at) ||
		   (!*stmtName && pg_of(c.at->db)->took_unnamed))) {
		(void)at_fail(c.at, E_UNSUPPORTED,
			      "refused: the statement \"%s\" was not prepared "
			      "by treaty_PQprepare()",
			      stmtName);
		return error_result(c.at);
	}
	if (p && p->n_types >= nParams)
		c.types = p->types;
	return exec(&c, p, p ? p->query : NULL);
}

/* As libpq's, not const; programs in C++ take it so. */
char *treaty_PQerrorMessage(const PGconn *conn)
{
	struct treaty_at *at = at_find(conn);

	if (at && at->error.shown.code != OK)
		return (char *)(uintptr_t)at->error.shown.message;
	if (!at && unprotected_error(conn))
		return (char *)(uintptr_t)unprotected_error(conn);
	return PQerrorMessage(conn);
}

void treaty_PQfinish(PGconn *conn)
{
	treaty_at_unwrap(at_find(conn));
	PQfinish(conn);
}
