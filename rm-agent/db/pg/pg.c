#include "rm-agent/db/pg/pg.h"

static enum db_state pg_state(struct db *db)
{
	PGconn *conn = pg_of(db)->conn;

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

static int pg_refresh(struct db *db)
{
	PGconn *conn = pg_of(db)->conn;
	const char *client = PQparameterStatus(conn, "client_encoding");
	const char *server = PQparameterStatus(conn, "server_encoding");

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
	PGresult *r = PQexecParams(p->conn, sql, 0, NULL, NULL, NULL, NULL, 0);
	ExecStatusType status = PQresultStatus(r);
	int rc = OK;

	p->took_unnamed = true;
	p->ours = false;
	if (status != PGRES_COMMAND_OK && status != PGRES_TUPLES_OK &&
	    status != PGRES_EMPTY_QUERY)
		rc = pg_fail(p, r);
	PQclear(r);
	return rc;
}

/*
 * In a transaction that is still there COMMIT has not run. An error of the server
 * means that it rolled back, but not one that ends the connection: that may come
 * after the commit record was written. With no error of the server its answer is
 * lost, or there was no memory for it.
 */
static bool pg_unclear(struct db *db)
{
	enum db_state state = pg_state(db);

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
	PGresult *r =
		PQexecParams(p->conn, "COMMIT", 0, NULL, NULL, NULL, NULL, 0);
	int rc;

	p->took_unnamed = true;
	p->ours = false;
	if (PQresultStatus(r) != PGRES_COMMAND_OK) {
		rc = pg_fail(p, r);
		if (pg_unclear(db))
			rc = db->error.err = E_UNKNOWN;
	} else if (strcmp(PQcmdStatus(r), "COMMIT") == 0) {
		rc = OK;
	} else {
		rc = driver_fail(db, E_STATE, DB_ABORTED, "25P02", 0,
				 "the transaction had failed before; COMMIT "
				 "rolled it back");
	}
	PQclear(r);
	return rc;
}

/* ---- statements ---- */

/*
 * Behind a pooler a statement by itself gets whatever session is free, with the
 * settings of others: on a connection of our own it runs in a transaction, which
 * begins with ours.
 */
static bool needs_transaction(const struct pg_db *p)
{
	return p->db.owned && p->pooled &&
	       PQtransactionStatus(p->conn) == PQTRANS_IDLE;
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
	if (PQtransactionStatus(p->conn) != PQTRANS_IDLE)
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
	p->took_unnamed = true;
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
	p->took_unnamed = true;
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
	PGresult *r = PQexecParams(p->conn,
				   "SELECT s.system_identifier::text,"
				   " pg_catalog.current_database()::text"
				   " FROM pg_catalog.pg_control_system() s",
				   0, NULL, NULL, NULL, NULL, 0);
	int rc = OK;

	p->took_unnamed = true;
	if (PQresultStatus(r) != PGRES_TUPLES_OK)
		rc = pg_fail(p, r);
	else
		buf_printf(out, "postgresql:%s/%s", PQgetvalue(r, 0, 0),
			   PQgetvalue(r, 0, 1));
	PQclear(r);
	return rc;
}

static int pg_native(struct db *db, const void *result, bool was_in_tx)
{
	(void)was_in_tx;
	return pg_fail(pg_of(db), result);
}

static void pg_close(struct db *db)
{
	struct pg_db *p = pg_of(db);

	pg_kept_close(p);
	if (db->owned)
		PQfinish(p->conn);
	pg_types_clear(p);
	buf_fini(&p->error_fields);
	driver_fini(db);
	mem_free(db->mem, p);
}

static const struct driver pg_driver = {
	.dialect = DIALECT_POSTGRES,
	.exec = checked_exec,
	.exec_all = checked_exec_all,
	.command = pg_command,
	.commit = pg_commit,
	.state = pg_state,
	.identity = pg_identity,
	.refresh = pg_refresh,
	.native = pg_native,
	.unclear = pg_unclear,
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

int db_of_pg(struct db **out, const struct mem *mem, struct pg_conn *conn,
	     struct db_error *error)
{
	struct pg_db *p;
	int rc = pg_new(&p, mem);

	if (rc != OK)
		return error_set(error, rc, DB_OTHER, "", 0, "out of memory");
	p->conn = conn;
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

struct pg_conn *db_pg(const struct db *db)
{
	return db->driver == &pg_driver
		       ? CONTAINER_OF(db, struct pg_db, db)->conn
		       : NULL;
}

/* libpq tells why by words only, before there is a session. */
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

/* A host that swallows everything is given up; the DSN may say otherwise. */
static PGconn *connect_to(const char *dsn)
{
	static const char *const names[] = {
		"connect_timeout",
		"keepalives_idle",
		"keepalives_interval",
		"keepalives_count",
		"tcp_user_timeout",
		"dbname",
		NULL,
	};
	const char *const values[] = {
		"10", "30", "10", "3", "30000", dsn, NULL
	};

	return PQconnectdbParams(names, values, 1);
}

int pg_open(struct db **out, const struct mem *mem, const char *dsn,
	    struct db_error *error)
{
	PGconn *conn = connect_to(dsn);
	struct db *db;
	int rc;

	if (!conn || PQstatus(conn) != CONNECTION_OK) {
		rc = connect_failed(conn, error);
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
	rc = pg_session_set_up(pg_of(db));
	if (rc != OK) {
		if (error)
			*error = db->error;
		db_free(db);
		return rc;
	}
	*out = db;
	return OK;
}
