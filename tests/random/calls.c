#include "tests/random/calls.h"

#include "base/myclient/myclient.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>
#include <treaty/sqlite.h>

#include <stdio.h>
#include <stdlib.h>

static void fail(struct answer *out, const char *sqlstate, int native,
		 const char *message)
{
	out->rc = E_INVALID;
	(void)snprintf(out->sqlstate, sizeof out->sqlstate, "%s",
		       sqlstate ? sqlstate : "");
	out->native = native;
	buf_put_text(&out->said, message);
}

/* ---- PostgreSQL ---- */

static void take_pg(const struct call *call, PGresult *r, struct answer *out)
{
	ExecStatusType status = PQresultStatus(r);

	if (status != PGRES_COMMAND_OK && status != PGRES_TUPLES_OK &&
	    status != PGRES_EMPTY_QUERY) {
		fail(out, PQresultErrorField(r, PG_DIAG_SQLSTATE), 0,
		     PQresultErrorMessage(r));
	} else {
		out->affected = strtoull(PQcmdTuples(r), NULL, 10);
		buf_printf(&out->rows, "%s\n", PQcmdStatus(r));
		for (int c = 0; call->exact && c < PQnfields(r); c++)
			buf_printf(&out->rows, "column %s\n", PQfname(r, c));
		for (int i = 0; i < PQntuples(r); i++) {
			for (int c = 0; c < PQnfields(r); c++)
				put_datum(&out->rows, (int)PQftype(r, c),
					  PQgetisnull(r, i, c)
						  ? (struct bytes){ 0 }
						  : bytes_of(PQgetvalue(r, i,
									c)));
			buf_put_char(&out->rows, '\n');
		}
	}
	PQclear(r);
}

/* If `r` starts a COPY FROM STDIN, sends the row and returns the COPY's own result. */
static PGresult *feed_copy(const struct call *c, PGconn *conn, PGresult *r)
{
	if (PQresultStatus(r) != PGRES_COPY_IN || !c->copy_row)
		return r;
	PQclear(r);
	REQUIRE(PQputCopyData(conn, c->copy_row, (int)strlen(c->copy_row)) ==
		1);
	REQUIRE(PQputCopyEnd(conn, NULL) == 1);
	r = PQgetResult(conn);
	REQUIRE(!PQgetResult(conn));
	return r;
}

static void text_pg(const struct call *c, PGconn *conn, const char *sql,
		    struct answer *out)
{
	PGresult *r;

	if (c->treaty) {
		take_pg(c, treaty_PQexec(conn, sql), out);
		return;
	}
	if (!PQsendQuery(conn, sql))
		fail(out, NULL, 0, PQerrorMessage(conn));
	while ((r = PQgetResult(conn))) {
		r = feed_copy(c, conn, r);
		/* libpq would give this result for ever. */
		REQUIRE(PQresultStatus(r) != PGRES_COPY_IN &&
			PQresultStatus(r) != PGRES_COPY_OUT);
		take_pg(c, r, out);
	}
}

static void call_pg(const struct call *c, PGconn *conn, const struct bound *b,
		    struct answer *out)
{
	const char *values[BOUND_MAX];
	int lengths[BOUND_MAX], formats[BOUND_MAX], n = (int)b->n;
	PGresult *r;

	for (int i = 0; i < n; i++) {
		const struct value *v = &b->params[i];

		values[i] = v->type == VALUE_NULL ? NULL
						  : (const char *)v->data.data;
		lengths[i] = (int)v->data.len;
		formats[i] = v->type == VALUE_BYTES;
	}
	if (!c->prepared && n == 0) {
		text_pg(c, conn, b->sql, out);
		return;
	}
	if (!c->prepared) {
		take_pg(c,
			(c->treaty ? treaty_PQexecParams
				   : PQexecParams)(conn, b->sql, n, NULL,
						   values, lengths, formats, 0),
			out);
		return;
	}
	r = (c->treaty ? treaty_PQprepare : PQprepare)(conn, "", b->sql, n,
						       NULL);
	if (PQresultStatus(r) != PGRES_COMMAND_OK) {
		out->unprepared = true;
		take_pg(c, r, out);
		return;
	}
	PQclear(r);
	r = (c->treaty ? treaty_PQexecPrepared : PQexecPrepared)(
		conn, "", n, values, lengths, formats, 0);
	take_pg(c, feed_copy(c, conn, r), out);
}

/* ---- MariaDB ---- */

static void put_row_my(const char *const *row, const unsigned long *len,
		       unsigned n, struct buf *out)
{
	for (unsigned c = 0; c < n; c++)
		put_datum(out, 0,
			  (struct bytes){ (const uint8_t *)row[c], len[c] });
	buf_put_char(out, '\n');
}

static void put_columns_my(const struct call *c, MYSQL_RES *r, struct buf *out)
{
	for (unsigned i = 0; c->exact && r && i < mysql_num_fields(r); i++)
		buf_printf(out, "column %s\n",
			   mysql_fetch_field_direct(r, i)->name);
}

static void take_my(const struct call *c, MYSQL *conn, struct answer *out)
{
	MYSQL_RES *r = (c->treaty ? treaty_mysql_store_result
				  : mysql_store_result)(conn);
	MYSQL_ROW row;

	if (!r && mysql_errno(conn)) { /* behind the first rows */
		fail(out, mysql_sqlstate(conn), (int)mysql_errno(conn),
		     mysql_error(conn));
		return;
	}
	out->affected = c->treaty ? treaty_mysql_affected_rows(conn)
				  : mysql_affected_rows(conn);
	if (!r)
		buf_printf(
			&out->rows, "insert id %llu\n",
			(unsigned long long)(c->treaty
						     ? treaty_mysql_insert_id(
							       conn)
						     : mysql_insert_id(conn)));
	put_columns_my(c, r, &out->rows);
	while (r && (row = mysql_fetch_row(r)))
		put_row_my((const char *const *)row, mysql_fetch_lengths(r),
			   mysql_num_fields(r), &out->rows);
	mysql_free_result(r);
}

static void text_my(const struct call *c, MYSQL *conn, const char *sql,
		    struct answer *out)
{
	int rc = (c->treaty ? treaty_mysql_query : mysql_query)(conn, sql) != 0;

	while (rc == 0) {
		take_my(c, conn, out);
		rc = c->treaty || out->rc != OK ? -1 : mysql_next_result(conn);
	}
	if (rc > 0)
		fail(out, mysql_sqlstate(conn), (int)mysql_errno(conn),
		     mysql_error(conn));
}

/* All columns as text; the longest value of each is known. */
static void fetch_my(MYSQL_STMT *stmt, MYSQL_RES *meta, struct buf *out)
{
	unsigned n = mysql_num_fields(meta);
	MYSQL_BIND *to = calloc(n, sizeof *to);
	unsigned long *len = calloc(n, sizeof *len);
	const char **row = calloc(n, sizeof *row);
	my_bool *null = calloc(n, sizeof *null);

	REQUIRE(to && len && row && null);
	for (unsigned c = 0; c < n; c++) {
		size_t room = mysql_fetch_field_direct(meta, c)->max_length + 1;

		to[c].buffer_type = MYSQL_TYPE_STRING;
		/* Numbers and times come in binary: their text is short. */
		to[c].buffer_length = room + 64;
		to[c].buffer = calloc(1, room + 64);
		to[c].length = &len[c];
		to[c].is_null = &null[c];
		REQUIRE(to[c].buffer);
	}
	REQUIRE(!mysql_stmt_bind_result(stmt, to));
	while (mysql_stmt_fetch(stmt) == 0) {
		for (unsigned c = 0; c < n; c++) {
			row[c] = null[c] ? NULL : to[c].buffer;
			if (null[c])
				len[c] = 0;
		}
		put_row_my(row, len, n, out);
	}
	for (unsigned c = 0; c < n; c++)
		free(to[c].buffer);
	free(to);
	free(len);
	free(row);
	free(null);
}

union binary_number {
	uint64_t whole;
	double real;
};

/* As drivers send numbers: in binary, with their types. */
static void bind_number_my(MYSQL_BIND *to, const struct value *v,
			   union binary_number *room)
{
	const char *text = (const char *)v->data.data;

	if (v->type == VALUE_NUMBER) {
		to->buffer_type = MYSQL_TYPE_NEWDECIMAL;
	} else if (v->type == VALUE_FLOAT) {
		room->real = strtod(text, NULL);
		to->buffer_type = MYSQL_TYPE_DOUBLE;
		to->buffer = room;
	} else if (v->type == VALUE_INT) {
		room->whole = strtoull(text, NULL, 10);
		to->buffer_type = MYSQL_TYPE_LONGLONG;
		to->is_unsigned = text[0] != '-';
		to->buffer = room;
	}
}

static bool execute_my(const struct call *c, MYSQL_STMT *stmt,
		       const struct bound *b, struct answer *out)
{
	MYSQL_BIND from[BOUND_MAX] = { 0 };
	union binary_number numbers[BOUND_MAX];

	out->unprepared =
		(c->treaty ? treaty_mysql_stmt_prepare : mysql_stmt_prepare)(
			stmt, b->sql, strlen(b->sql)) != 0;
	if (out->unprepared)
		return false;
	for (size_t i = 0; i < b->n; i++) {
		const struct value *v = &b->params[i];

		from[i].buffer_type = v->type == VALUE_NULL ? MYSQL_TYPE_NULL
				      : v->type == VALUE_BYTES
					      ? MYSQL_TYPE_BLOB
					      : MYSQL_TYPE_STRING;
		from[i].buffer = (void *)(uintptr_t)v->data.data;
		from[i].buffer_length = v->data.len;
		if (c->exact)
			bind_number_my(&from[i], v, &numbers[i]);
	}
	if (b->n && (c->treaty ? treaty_mysql_stmt_bind_param
			       : mysql_stmt_bind_param)(stmt, from))
		return false;
	return (c->treaty ? treaty_mysql_stmt_execute
			  : mysql_stmt_execute)(stmt) == 0 &&
	       (c->treaty ? treaty_mysql_stmt_store_result
			  : mysql_stmt_store_result)(stmt) == 0;
}

static void prepared_my(const struct call *c, MYSQL *conn,
			const struct bound *b, struct answer *out)
{
	MYSQL_STMT *stmt = mysql_stmt_init(conn);
	MYSQL_RES *meta;
	my_bool yes = 1;

	REQUIRE(stmt);
	(void)mysql_stmt_attr_set(stmt, STMT_ATTR_UPDATE_MAX_LENGTH, &yes);
	if (execute_my(c, stmt, b, out)) {
		out->affected = mysql_stmt_affected_rows(stmt);
		meta = mysql_stmt_result_metadata(stmt);
		put_columns_my(c, meta, &out->rows);
		if (meta)
			fetch_my(stmt, meta, &out->rows);
		else
			buf_printf(
				&out->rows, "insert id %llu\n",
				(unsigned long long)mysql_stmt_insert_id(stmt));
		mysql_free_result(meta);
	} else {
		fail(out, mysql_stmt_sqlstate(stmt),
		     (int)mysql_stmt_errno(stmt), mysql_stmt_error(stmt));
	}
	(void)(c->treaty ? treaty_mysql_stmt_close : mysql_stmt_close)(stmt);
}

/* ---- SQLite ---- */

static void bind_lite(sqlite3_stmt *stmt, int i, const struct value *v)
{
	const char *text = (const char *)v->data.data;
	int n = (int)v->data.len;

	if (v->type == VALUE_NULL)
		(void)sqlite3_bind_null(stmt, i);
	else if (v->type == VALUE_INT)
		(void)sqlite3_bind_int64(stmt, i, strtoll(text, NULL, 10));
	else if (v->type == VALUE_NUMBER || v->type == VALUE_FLOAT)
		(void)sqlite3_bind_double(stmt, i, strtod(text, NULL));
	else if (v->type == VALUE_BYTES)
		(void)sqlite3_bind_blob(stmt, i, text, n, SQLITE_TRANSIENT);
	else
		(void)sqlite3_bind_text(stmt, i, text, n, SQLITE_TRANSIENT);
}

static void put_row_lite(sqlite3_stmt *stmt, struct buf *out)
{
	for (int c = 0; c < sqlite3_column_count(stmt); c++) {
		const uint8_t *v = sqlite3_column_blob(stmt, c);
		int type = sqlite3_column_type(stmt, c);

		if (!v && type != SQLITE_NULL)
			v = (const uint8_t *)"";
		put_datum(out, type,
			  (struct bytes){
				  v, (size_t)sqlite3_column_bytes(stmt, c) });
	}
	buf_put_char(out, '\n');
}

static void call_lite(const struct call *c, sqlite3 *conn,
		      const struct bound *b, struct answer *out)
{
	sqlite3_stmt *stmt = NULL;
	int rc = (c->treaty ? treaty_sqlite3_prepare_v2 : sqlite3_prepare_v2)(
		conn, b->sql, -1, &stmt, NULL);
	bool reads;

	for (size_t i = 0; i < b->n && stmt; i++)
		bind_lite(stmt, (int)i + 1, &b->params[i]);
	while (rc == SQLITE_OK || rc == SQLITE_ROW) {
		rc = (c->treaty ? treaty_sqlite3_step : sqlite3_step)(stmt);
		if (rc == SQLITE_ROW)
			put_row_lite(stmt, &out->rows);
	}
	if (rc != SQLITE_DONE) {
		buf_clear(&out->rows);
		fail(out, "", sqlite3_extended_errcode(conn),
		     sqlite3_errmsg(conn));
	}
	reads = stmt && sqlite3_stmt_readonly(stmt);
	rc = (c->treaty ? treaty_sqlite3_finalize : sqlite3_finalize)(stmt);
	if (out->rc == OK && rc != SQLITE_OK)
		fail(out, "", sqlite3_extended_errcode(conn),
		     sqlite3_errmsg(conn));
	if (out->rc == OK && !reads)
		out->affected = (uint64_t)(c->treaty ? treaty_sqlite3_changes
						     : sqlite3_changes)(conn);
}

/* MySQL, unlike MariaDB, prepares none of these. */
static bool can_prepare_my(MYSQL *conn, const char *sql)
{
	return myclient_is_mariadb(conn) ||
	       !(strcmp(sql, "BEGIN") == 0 || strstr(sql, "SAVEPOINT"));
}

void call_native(const struct call *c, void *native, const struct bound *b,
		 struct answer *out)
{
	if (c->dialect == DIALECT_POSTGRES)
		call_pg(c, native, b, out);
	else if (c->dialect == DIALECT_SQLITE)
		call_lite(c, native, b, out);
	else if ((c->prepared && can_prepare_my(native, b->sql)) || b->n)
		prepared_my(c, native, b, out);
	else
		text_my(c, native, b->sql, out);
	if (out->rc == OK && !c->exact)
		sort_lines(&out->rows);
}
