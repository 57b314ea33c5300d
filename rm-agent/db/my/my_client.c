#include "base/hash.h"
#include "base/os/library_call.h"
#include "rm-agent/db/my/my.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/socket.h>

/* The transport of a MYSQL handle: MariaDB Connector/C or libmysqlclient. */

/* A row or table that somebody holds must not hold a worker for long, and no server
 * detects a deadlock that spans two databases. */
static const char common_settings[] =
	"SET SESSION autocommit = 1,"
	" innodb_lock_wait_timeout = 2, lock_wait_timeout = 2";

/* Exact reads and writes, whatever is set server-wide: an instant is UTC, a value that
 * does not fit is an error, and what was stored before (zero dates, an id of 0) is
 * accepted; all rows are read. */
static const char *const settings[] = {
	"SET SESSION time_zone = '+00:00',"
	" sql_mode = 'STRICT_ALL_TABLES,ALLOW_INVALID_DATES,"
	"NO_AUTO_VALUE_ON_ZERO,NO_ENGINE_SUBSTITUTION',"
	" sql_select_limit = 18446744073709551615,"
	" max_join_size = 18446744073709551615, sql_big_selects = 1,"
	" sql_safe_updates = 0, sql_auto_is_null = 0, completion_type = 0"
	"/*M!100101 , max_statement_time = 0 */"
	"/*!50708 , max_execution_time = 0 */",
	"SET SESSION TRANSACTION READ WRITE",
};

/* ---- rows of prepared statements ---- */

/* One column being fetched: fixed-size values land in .fixed; others are
 * fetched again when their length is known. */
struct slot {
	union my_fixed fixed;
	unsigned long len;
	my_bool null;
	my_bool error;
	bool is_fixed;
};

static void bind_slot(const MYSQL_FIELD *f, struct slot *s, MYSQL_BIND *b)
{
	b->buffer = &s->fixed;
	b->buffer_length = sizeof(s->fixed);
	b->length = &s->len;
	b->is_null = &s->null;
	b->error = &s->error;
	s->is_fixed = true;
	switch (my_value_type(f)) {
	case VALUE_INT:
		b->buffer_type = MYSQL_TYPE_LONGLONG;
		b->is_unsigned = (f->flags & UNSIGNED_FLAG) != 0;
		break;
	case VALUE_FLOAT:
		b->buffer_type = f->type == MYSQL_TYPE_FLOAT
					 ? MYSQL_TYPE_FLOAT
					 : MYSQL_TYPE_DOUBLE;
		break;
	case VALUE_DATE:
		b->buffer_type = MYSQL_TYPE_DATE;
		break;
	case VALUE_TIME:
		b->buffer_type = MYSQL_TYPE_TIME;
		break;
	case VALUE_TIMESTAMP:
		b->buffer_type = MYSQL_TYPE_DATETIME;
		break;
	default:
		b->buffer_type = MYSQL_TYPE_BLOB;
		b->buffer_length = 0;
		s->is_fixed = false;
	}
}

static int stmt_fail(struct my_db *m, MYSQL_STMT *stmt)
{
	return my_fail(m, mysql_stmt_errno(stmt), mysql_stmt_sqlstate(stmt),
		       mysql_stmt_error(stmt));
}

/* A value whose length is known only now. */
static int fetch_long(struct my_db *m, MYSQL_STMT *stmt, const MYSQL_FIELD *f,
		      unsigned column, struct slot *s, struct arena *arena,
		      struct value *out)
{
	uint8_t *room = arena_alloc(arena, s->len + 1);
	MYSQL_BIND b = { .buffer_type = MYSQL_TYPE_BLOB,
			 .buffer = room,
			 .buffer_length = s->len,
			 .length = &s->len,
			 .is_null = &s->null,
			 .error = &s->error };

	if (!room)
		return driver_nomem(&m->db);
	if (s->len > 0 && mysql_stmt_fetch_column(stmt, &b, column, 0))
		return stmt_fail(m, stmt);
	return my_string_value(m, f, (struct bytes){ room, s->len }, arena,
			       out);
}

static int copy_row(struct my_db *m, MYSQL_STMT *stmt, const MYSQL_FIELD *f,
		    struct slot *slots, struct arena *arena,
		    struct db_result *out, size_t row)
{
	for (unsigned c = 0; c < out->n_columns; c++) {
		struct value *v = &out->values[row * out->n_columns + c];
		struct slot *s = &slots[c];
		int rc;

		if (s->null)
			continue;
		rc = s->is_fixed ? my_fixed_value(m, &f[c], &s->fixed, arena, v)
				 : fetch_long(m, stmt, &f[c], c, s, arena, v);
		if (rc != OK)
			return rc;
	}
	return OK;
}

static int fetch_rows(struct my_db *m, MYSQL_STMT *stmt, const MYSQL_FIELD *f,
		      unsigned columns, struct arena *arena,
		      struct db_result *out)
{
	struct slot *slots = arena_array(arena, columns, sizeof(*slots));
	MYSQL_BIND *binds = arena_array(arena, columns, sizeof(*binds));
	int rc = slots && binds ? OK : driver_nomem(&m->db);

	for (unsigned c = 0; c < columns && rc == OK; c++)
		bind_slot(&f[c], &slots[c], &binds[c]);
	if (rc == OK &&
	    (mysql_stmt_bind_result(stmt, binds) || myclient_stmt_store(stmt)))
		return stmt_fail(m, stmt);
	if (rc == OK && driver_result(out, arena, columns,
				      (size_t)mysql_stmt_num_rows(stmt)) != OK)
		rc = driver_nomem(&m->db);
	if (rc == OK)
		rc = my_describe_columns(m, f, arena, out);
	for (size_t row = 0; rc == OK && row < out->n_rows; row++) {
		int got = mysql_stmt_fetch(stmt);

		if (got != 0 && got != MYSQL_DATA_TRUNCATED)
			return stmt_fail(m, stmt);
		rc = copy_row(m, stmt, f, slots, arena, out, row);
	}
	return rc;
}

static int fetch(struct my_db *m, MYSQL_STMT *stmt, struct arena *arena,
		 struct db_result *out)
{
	MYSQL_RES *meta = mysql_stmt_result_metadata(stmt);
	int rc = OK;

	/* With rows the client goes on telling an older one. */
	out->last_insert_id = meta ? 0 : mysql_stmt_insert_id(stmt);
	if (meta)
		rc = fetch_rows(m, stmt, mysql_fetch_fields(meta),
				mysql_num_fields(meta), arena, out);
	/* The packet that ends the rows has their warnings. */
	out->warnings = mysql_warning_count(m->conn);
	out->affected = meta ? out->n_rows : mysql_stmt_affected_rows(stmt);
	out->matched =
		meta ? out->affected
		     : my_matched_rows(mysql_info(m->conn), out->affected);
	out->changed = my_changed_rows(mysql_info(m->conn), out->affected);
	if (meta)
		mysql_free_result(meta);
	(void)mysql_stmt_free_result(stmt);
	myclient_unbind_result(stmt);
	/* CALL: further rows follow, and then a status or an error. */
	while (mysql_more_results(m->conn)) {
		if (mysql_stmt_next_result(stmt) != 0 ||
		    (mysql_stmt_field_count(stmt) > 0 &&
		     myclient_stmt_store(stmt)))
			return rc == OK ? stmt_fail(m, stmt) : rc;
		(void)mysql_stmt_free_result(stmt);
	}
	return rc;
}

/* ---- replies to text ---- */

static int conn_fail(struct my_db *m)
{
	return my_fail(m, mysql_errno(m->conn), mysql_sqlstate(m->conn),
		       mysql_error(m->conn));
}

static int copy_text_rows(struct my_db *m, MYSQL_RES *rows, struct arena *arena,
			  struct db_result *out)
{
	struct value *v;

	if (driver_result(out, arena, mysql_num_fields(rows),
			  (size_t)mysql_num_rows(rows)) != OK)
		return driver_nomem(&m->db);
	v = out->values;
	for (MYSQL_ROW row; (row = mysql_fetch_row(rows)) != NULL;) {
		const unsigned long *len = mysql_fetch_lengths(rows);

		for (size_t c = 0; c < out->n_columns; c++, v++) {
			if (!row[c])
				continue;
			v->type = VALUE_TEXT;
			v->data = arena_bytes(
				arena,
				(struct bytes){ (uint8_t *)row[c], len[c] });
			if (!v->data.data)
				return driver_nomem(&m->db);
		}
	}
	return OK;
}

static int fetch_text(struct my_db *m, struct arena *arena,
		      struct db_result *out)
{
	MYSQL_RES *rows = mysql_store_result(m->conn);
	int rc = !rows && mysql_field_count(m->conn) ? conn_fail(m) : OK;

	if (rc == OK && out) {
		*out = (struct db_result){
			.affected = mysql_affected_rows(m->conn),
			.last_insert_id = rows ? 0 : mysql_insert_id(m->conn),
			.warnings = mysql_warning_count(m->conn)
		};
		out->matched =
			my_matched_rows(mysql_info(m->conn), out->affected);
		out->changed =
			my_changed_rows(mysql_info(m->conn), out->affected);
		if (rows)
			rc = copy_text_rows(m, rows, arena, out);
	}
	mysql_free_result(rows);
	while (mysql_more_results(m->conn) && mysql_next_result(m->conn) == 0)
		mysql_free_result(mysql_store_result(m->conn));
	/* A CALL or a batch can fail after its first result. */
	return rc == OK && mysql_errno(m->conn) != 0 ? conn_fail(m) : rc;
}

/* ---- the transport ---- */

static enum db_state client_state(struct my_db *m)
{
	if (myclient_socket(m->conn) < 0)
		return DB_GONE;
	return m->conn->status != MYSQL_STATUS_READY ||
			       mysql_more_results(m->conn)
		       ? DB_BUSY
		       : DB_IDLE;
}

static struct my_session_facts client_session(struct my_db *m)
{
	return (struct my_session_facts){
		.status = m->conn->server_status,
		.found_rows = m->conn->client_flag & CLIENT_FOUND_ROWS,
		.database = m->conn->db ? m->conn->db : "",
		.info = mysql_info(m->conn),
		.connection_id = (uint32_t)m->conn->thread_id,
	};
}

static int client_prepare(struct my_db *m, struct bytes text, void **out)
{
	MYSQL_STMT *stmt = mysql_stmt_init(m->conn);
	int rc;

	if (!stmt)
		return driver_nomem(&m->db);
	if (mysql_stmt_prepare(stmt, (const char *)text.data, text.len)) {
		rc = stmt_fail(m, stmt);
		(void)mysql_stmt_close(stmt);
		return rc;
	}
	*out = stmt;
	return OK;
}

static struct my_handle_facts client_describe(void *handle)
{
	MYSQL_STMT *stmt = handle;

	return (struct my_handle_facts){
		.valid = stmt->mysql != NULL,
		.n_params = mysql_stmt_param_count(stmt),
		.n_columns = mysql_stmt_field_count(stmt),
	};
}

/* Sends a message that has no answer; harmless on a lost or reset connection,
 * and before pending results it is only queued. */
static void client_close_handle(struct my_db *m, void *handle)
{
	(void)m;
	(void)mysql_stmt_close(handle);
}

static bool client_pipeline(struct my_db *m, bool on)
{
	const int cork = on;

	if (!m->db.mariadb || m->conn->net.compress ||
	    !myclient_defer_replies(m->conn, on))
		return false;
	m->deferring = on;
	/* The library writes each command by itself. Corked, they leave in one segment
	 * and wake the server once. A Unix socket has no such option. */
	(void)setsockopt(myclient_socket(m->conn), IPPROTO_TCP, TCP_CORK, &cork,
			 sizeof cork);
	return true;
}

static int client_send(struct my_db *m, void *handle, MYSQL_BIND *params)
{
	LIBRARY_CALL;

	if (mysql_stmt_param_count(handle) > 0 &&
	    mysql_stmt_bind_param(handle, params))
		return stmt_fail(m, handle);
	if (mysql_stmt_execute(handle))
		return stmt_fail(m, handle);
	m->unread += m->deferring;
	return OK;
}

static int client_send_text(struct my_db *m, struct bytes text)
{
	LIBRARY_CALL;

	if (mysql_real_query(m->conn, (const char *)text.data,
			     (unsigned long)text.len))
		return conn_fail(m);
	m->unread += m->deferring;
	return OK;
}

static int client_receive(struct my_db *m, void *handle, struct arena *arena,
			  struct db_result *out)
{
	MYSQL_STMT *stmt = handle;
	bool unread = m->unread > 0;
	int rc = OK;

	m->unread -= unread;
	if (!stmt)
		return unread && mysql_read_query_result(m->conn)
			       ? conn_fail(m)
			       : fetch_text(m, arena, out);
	if (!stmt->mysql)
		return driver_fail(&m->db, E_CLOSED, DB_LOST, "", 0,
				   "the connection was lost");
	if (unread && myclient_read_reply(stmt))
		rc = stmt_fail(m, stmt);
	else if (out)
		rc = fetch(m, stmt, arena, out);
	if ((rc != OK || !out) && stmt->mysql)
		(void)mysql_stmt_free_result(stmt);
	return rc;
}

static void client_close(struct my_db *m)
{
	/* Closing a statement would discard the application's pending rows. */
	if (m->role_witness && (m->db.owned || !m->role_witness->mysql ||
				client_state(m) != DB_BUSY))
		(void)mysql_stmt_close(m->role_witness);
	if (m->db.owned)
		mysql_close(m->conn);
}

static const struct my_transport client_transport = {
	.state = client_state,
	.session = client_session,
	.prepare = client_prepare,
	.describe = client_describe,
	.close_handle = client_close_handle,
	.pipeline = client_pipeline,
	.send = client_send,
	.send_text = client_send_text,
	.receive = client_receive,
	.last_error = conn_fail,
	.close = client_close,
};

/* ---- connections ---- */

int db_of_mysql(struct db **out, const struct mem *mem, struct st_mysql *conn,
		struct db_error *error)
{
	struct my_db *m;
	int rc = myclient_check_handle(conn);

	if (rc == E_CLOSED)
		return error_set(error, rc, DB_LOST, "", 0,
				 "the MYSQL handle is not connected");
	if (rc != OK)
		return error_set(
			error, rc, DB_OTHER, "", 0,
			"the MYSQL handle comes from " MYCLIENT_OTHER
			", but this libtreaty was built with " MYCLIENT_NAME
			"; build both with the same library (see docs/reference/c.md)");
	if (myclient_reconnects(conn))
		return error_set(error, E_UNSUPPORTED, DB_OTHER, "", 0,
				 "MYSQL_OPT_RECONNECT is on: a lost "
				 "transaction would go unnoticed; turn it off");
	m = my_new(mem, &client_transport, myclient_is_mariadb(conn),
		   myclient_server_version(conn));
	if (!m)
		return error_set(error, E_NOMEM, DB_OTHER, "", 0,
				 "out of memory");
	m->conn = conn;
	*out = &m->db;
	return OK;
}

struct st_mysql *db_mysql(const struct db *db)
{
	return db_dialect(db) == DIALECT_MYSQL
		       ? CONTAINER_OF(db, struct my_db, db)->conn
		       : NULL;
}

int db_activate_role(struct db *db)
{
	MYSQL *conn = db_mysql(db);
	struct my_db *m;
	uint64_t user;
	bool has_role;
	int rc;

	if (!conn)
		return OK;
	m = my_of(db);
	user = hash_bytes(0, bytes_of(conn->user)) | 1;
	if ((user == m->role_user &&
	     (!m->role_witness || m->role_witness->mysql)) ||
	    client_state(m) != DB_IDLE)
		return OK;
	rc = my_activate_role(m, &has_role);
	if (rc != OK)
		return rc;
	if (m->role_witness)
		(void)mysql_stmt_close(m->role_witness);
	m->role_witness = has_role ? mysql_stmt_init(conn) : NULL;
	if (has_role && !m->role_witness)
		return driver_nomem(db);
	m->role_user = user;
	return OK;
}

static int connect_to(MYSQL *conn, const struct mysql_url *d, bool for_app,
		      struct db_error *error)
{
	unsigned int no = 0, connect_s = 10, silent_s = 60;
	const char *unsupported = myclient_set_tls(conn, d);
	char why[120];

	(void)mysql_options(conn, MYSQL_OPT_CONNECT_TIMEOUT, &connect_s);
	if (!for_app) /* whose statements may take any time */
		(void)mysql_options(conn, MYSQL_OPT_READ_TIMEOUT, &silent_s);
	(void)mysql_options(conn, MYSQL_OPT_WRITE_TIMEOUT, &silent_s);
	(void)mysql_options(conn, MYSQL_SET_CHARSET_NAME, "utf8mb4");
	(void)mysql_options(conn, MYSQL_OPT_LOCAL_INFILE, &no);
	if (unsupported) {
		(void)snprintf(why, sizeof why,
			       MYCLIENT_NAME
			       " does not support the DSN's parameter %s",
			       unsupported);
		return error_set(error, E_UNSUPPORTED, DB_OTHER, "", 0, why);
	}
	if (!mysql_real_connect(conn, d->hosts[0].name, d->user, d->password,
				d->database, d->hosts[0].port, d->socket,
				for_app ? 0 : CLIENT_FOUND_ROWS))
		return my_connect_failed(conn, error);
	/* The client library may connect without TLS and call that a success. */
	if (d->wants_tls && !mysql_get_ssl_cipher(conn))
		return error_set(
			error, E_IO, DB_OTHER, "", 0,
			"the server offers no TLS, which the DSN asks for");
	return OK;
}

static int set_up_session(MYSQL *conn, bool for_app, struct db_error *error)
{
	/* A server ignores the handshake's collation if it does not know it, as
	 * older MariaDB servers do not know libmysqlclient's. */
	if (mysql_query(conn, "SET NAMES utf8mb4") ||
	    mysql_query(conn, common_settings))
		return my_connect_failed(conn, error);
	for (size_t i = 0; !for_app && i < ARRAY_LEN(settings); i++)
		if (mysql_query(conn, settings[i]))
			return my_connect_failed(conn, error);
	return OK;
}

int my_open(struct db **out, const struct mem *mem, const char *dsn,
	    bool for_app, struct db_error *error)
{
	struct arena arena;
	struct mysql_url d;
	struct db *db = NULL;
	MYSQL *conn;
	int rc;

	arena_init(&arena, mem, 1024);
	rc = mysql_url_parse(&d, &arena, dsn, MYSQL_URL_AGENT, NULL);
	if (rc != OK) {
		arena_fini(&arena);
		return error_set(
			error, rc, DB_OTHER, "", 0,
			"expected mysql://user:password@host:port/database?socket=/path&ssl_ca=/path");
	}
	for (;;) {
		conn = myclient_new();
		rc = conn ? connect_to(conn, &d, for_app, error)
			  : error_set(error, E_NOMEM, DB_OTHER, "", 0,
				      "out of memory");
		if (!conn || !myclient_missed_tls(conn, &d, 0))
			break;
		mysql_close(conn);
		d.wants_tls = true;
	}
	arena_fini(&arena);
	if (rc == OK)
		rc = set_up_session(conn, for_app, error);
	if (rc == OK)
		rc = db_of_mysql(&db, mem, conn, error);
	if (!db) {
		if (conn)
			mysql_close(conn);
		return rc;
	}
	db->owned = true;
	rc = db_activate_role(db);
	if (rc == OK) {
		*out = db;
		return OK;
	}
	if (error)
		*error = db->error;
	db_free(db);
	return rc == E_CLOSED ? E_IO : rc;
}
