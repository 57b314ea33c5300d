#include "rm-agent/xa/server.h"

#include "base/conf/writable.h"
#include "rm-agent/db/pg/pg_libpq.h"

#include <stdlib.h>

/*
 * PostgreSQL. Judged by command tags: PREPARE TRANSACTION and COMMIT succeed
 * in a failed transaction and mean ROLLBACK.
 */

#define LIST_MAX 10000

/* Run one command; OK only with this tag ("": any). */
static int run(struct db *db, const char *sql, const char *tag)
{
	PGconn *conn = db_pg(db);
	PGresult *r = PQexec(conn, sql);
	ExecStatusType status = PQresultStatus(r);
	int rc = OK;

	if (status != PGRES_COMMAND_OK && status != PGRES_TUPLES_OK) {
		rc = db_native_error(db, r, true);
		if (db_error(db)->class == DB_LOST ||
		    PQstatus(conn) == CONNECTION_BAD)
			rc = E_UNKNOWN;
	} else if (tag[0] && strcmp(PQcmdStatus(r), tag) != 0) {
		rc = E_ROLLED_BACK;
	}
	PQclear(r);
	return rc;
}

static int run_on(struct db *db, const char *verb, const struct xa_gid *gid,
		  const char *tag)
{
	struct buf sql;
	int rc;

	buf_init(&sql, &mem_heap);
	buf_printf(&sql, "%s '", verb);
	xa_gid_put_text(&sql, gid);
	buf_put_char(&sql, '\'');
	rc = buf_error(&sql);
	if (rc == OK)
		rc = run(db, buf_text(&sql), tag);
	buf_fini(&sql);
	return rc;
}

/* A pooler makes up the pid in its handshake. */
static int session(struct db *db, uint64_t *out, uint32_t *detaching)
{
	const uint32_t pid = (uint32_t)PQbackendPID(db_pg(db));
	PGresult *r = PQexec(db_pg(db), "SELECT pg_catalog.pg_backend_pid()");
	const bool own = PQresultStatus(r) == PGRES_TUPLES_OK &&
			 PQntuples(r) == 1 &&
			 strtoull(PQgetvalue(r, 0, 0), NULL, 10) == pid;

	PQclear(r);
	*detaching = own ? pid : 0;
	*out = pid;
	return OK;
}

/* A backend that waits for a lock must notice that its client died: else it
 * goes on and prepares long after everybody gave it up. The setting treaty.xa
 * ends with this transaction, so mark() can tell it from a later one. */
static int begin(struct db *db, const struct xa_gid *gid, bool read_only)
{
	const bool checks = PQserverVersion(db_pg(db)) >= 140000;
	struct buf sql;
	int rc;

	(void)gid;
	buf_init(&sql, &mem_heap);
	buf_put_text(&sql, read_only ? "BEGIN READ ONLY" : "BEGIN");
	buf_put_text(&sql, "; SET LOCAL treaty.xa = 'open'");
	/* A strict role of capture would take the branch for code without a transaction. */
	buf_put_text(&sql, "; SET LOCAL treaty.strict = off");
	if (checks)
		buf_put_text(&sql, "; SET LOCAL client_connection_check_"
				   "interval = '2s'");
	rc = buf_error(&sql);
	if (rc == OK)
		rc = run(db, buf_text(&sql), "SET");
	buf_fini(&sql);
	return rc;
}

/* The query returns the transaction id or NULL, whether the branch is intact,
 * and when it began. */
static int read_mark(struct db *db, const char *sql, struct xa_mark *m,
		     bool *wrote)
{
	PGresult *r = PQexec(db_pg(db), sql);
	int rc = OK;

	if (PQresultStatus(r) != PGRES_TUPLES_OK) {
		rc = db_native_error(db, r, true);
	} else if (strcmp(PQgetvalue(r, 0, 1), "t") != 0) {
		rc = E_ROLLED_BACK;
	} else {
		*wrote = !PQgetisnull(r, 0, 0);
		m->began_us = strtoull(PQgetvalue(r, 0, 2), NULL, 10);
		memset(m->xact, 0, sizeof m->xact);
		memcpy(m->xact, PQgetvalue(r, 0, 0),
		       strnlen(PQgetvalue(r, 0, 0), sizeof m->xact - 1));
	}
	PQclear(r);
	return rc;
}

#define EPOCH_US(t) "(pg_catalog.date_part('epoch', " t ") * 1e6)::bigint"
#define BEGAN       EPOCH_US("pg_catalog.now()")
/* Crash recovery resets the statistics. */
#define LAST_CRASH EPOCH_US("pg_catalog.pg_stat_get_bgwriter_stat_reset_time()")
#define XACT       "pg_catalog.pg_current_xact_id_if_assigned()"
#define INTACT     "pg_catalog.current_setting('treaty.xa', true) = 'open'"

static int mark(struct db *db, const struct xa_gid *gid, struct xa_mark *m,
		bool *wrote)
{
	/* A read-only transaction gets an id by writing to temporary tables. */
	static const char if_writable[] =
		"SELECT CASE pg_catalog.current_setting('transaction_read_only') "
		"WHEN 'off' THEN " XACT " END, " INTACT ", " BEGAN;
	/* A write to a foreign table assigns no id, but COMMIT would publish it. */
	static const char if_foreign[] =
		"SELECT CASE WHEN NOT EXISTS (SELECT FROM pg_catalog.pg_foreign_table) "
		"THEN NULL WHEN EXISTS (SELECT FROM pg_catalog.pg_locks "
		"JOIN pg_catalog.pg_foreign_table ON ftrelid = relation "
		"WHERE pid = pg_catalog.pg_backend_pid() "
		"AND mode NOT IN ('AccessShareLock', 'RowShareLock')) "
		"THEN pg_catalog.pg_current_xact_id() END, true, " BEGAN;
	int rc = read_mark(db,
			   m->read_only ? if_writable
					: "SELECT " XACT ", " INTACT ", " BEGAN,
			   m, wrote);

	(void)gid;
	return rc == OK && !*wrote ? read_mark(db, if_foreign, m, wrote) : rc;
}

static int prepare(struct db *db, const struct xa_gid *gid)
{
	return run_on(db, "PREPARE TRANSACTION", gid, "PREPARE TRANSACTION");
}

static int commit(struct db *db, const struct xa_gid *gid)
{
	(void)gid;
	return run(db, "COMMIT", "COMMIT");
}

static int undo(struct db *db, const struct xa_gid *gid)
{
	(void)gid;
	if (PQtransactionStatus(db_pg(db)) == PQTRANS_IDLE ||
	    PQstatus(db_pg(db)) == CONNECTION_BAD)
		return OK;
	return run(db, "ROLLBACK", "ROLLBACK");
}

/* A branch that ran SET ROLE belongs to that role, and membership is not enough
 * to finish it. */
static int run_as_owner(struct db *db, const char *verb,
			const struct xa_gid *gid)
{
	struct buf sql;
	int rc, reset;

	buf_init(&sql, &mem_heap);
	buf_put_text(&sql, "SELECT pg_catalog.set_config('treaty.role', "
			   "pg_catalog.current_setting('role'), false); "
			   "SELECT pg_catalog.set_config('role', owner, false) "
			   "FROM pg_catalog.pg_prepared_xacts WHERE gid = '");
	xa_gid_put_text(&sql, gid);
	buf_put_char(&sql, '\'');
	rc = buf_error(&sql);
	if (rc == OK)
		rc = run(db, buf_text(&sql), "");
	buf_fini(&sql);
	if (rc != OK)
		return rc;
	rc = run_on(db, verb, gid, verb);
	reset = run(db,
		    "SELECT pg_catalog.set_config('role', "
		    "pg_catalog.current_setting('treaty.role'), false)",
		    "");
	return reset == OK ? rc : reset;
}

static int finish(struct db *db, const struct xa_gid *gid, bool yes,
		  enum xa_answer *answer)
{
	const char *verb = yes ? "COMMIT PREPARED" : "ROLLBACK PREPARED";
	int rc;

	if (db_state(db) != DB_IDLE)
		return E_STATE;
	rc = run_on(db, verb, gid, verb);
	/* Behind a pooler, other clients would inherit the role. */
	if (rc == E_DENIED && !pg_of(db)->pooled)
		rc = run_as_owner(db, verb, gid);
	if (rc == OK)
		*answer = XA_ANSWER_DONE;
	else if (rc != E_UNKNOWN &&
		 strcmp(db_error(db)->sqlstate, "42704") == 0)
		*answer = XA_ANSWER_NOTA;
	else
		return rc;
	return OK;
}

/* COMMIT PREPARED must be the first statement of its transaction, so the test has its own.
 * On a fenced server that test fails, and the pipeline skips the rest. */
static bool commit_unless_fenced(struct db *db, const struct xa_gid *gid,
				 const struct xa_mark *m, bool *proven)
{
	struct db_stmt stmts[4] = {
		{ .sql = BYTES("BEGIN"), .keep = true },
		{ .sql = BYTES("SELECT 1 / (" WRITABLE_PG
			       " = 0)::int AS writable"),
		  .keep = true },
		{ .sql = BYTES("COMMIT"), .keep = true },
	};
	struct db_result results[4];
	struct arena arena;
	struct buf sql;
	size_t done = 0;

	(void)m;
	arena_init(&arena, &mem_heap, 0);
	buf_init(&sql, &arena.as_mem);
	buf_put_text(&sql, "COMMIT PREPARED '");
	xa_gid_put_text(&sql, gid);
	buf_put_char(&sql, '\'');
	stmts[3].sql = buf_bytes(&sql);
	*proven = buf_error(&sql) == OK &&
		  db_exec_all(db, stmts, ARRAY_LEN(stmts), &arena, results,
			      &done) == OK &&
		  strcmp(results[3].tag, "COMMIT PREPARED") == 0;
	arena_fini(&arena);
	return *proven;
}

static int listed_if(struct db *db, const struct xa_gid *gid,
		     const char *condition, bool *out)
{
	const char *n[1];
	struct arena arena;
	struct buf sql;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&sql, &arena.as_mem);
	buf_put_text(&sql, "SELECT count(*)::text FROM "
			   "pg_catalog.pg_prepared_xacts WHERE database = "
			   "current_database() AND gid = '");
	xa_gid_put_text(&sql, gid);
	buf_printf(&sql, "' AND %s", condition);
	rc = buf_error(&sql);
	if (rc == OK)
		rc = xa_row(db, buf_text(&sql), &arena, n, 1);
	if (rc == OK)
		*out = strcmp(n[0], "0") != 0;
	arena_fini(&arena);
	return rc;
}

static int listed(struct db *db, const struct xa_gid *gid, bool *out)
{
	return listed_if(db, gid, "true", out);
}

static int predates_start(struct db *db, const struct xa_gid *gid, bool *yes)
{
	return listed_if(db, gid,
			 "prepared < pg_catalog.pg_postmaster_start_time()",
			 yes);
}

static int trace(struct db *db, const struct xa_gid *gid,
		 const struct xa_mark *m, enum xa_trace *out)
{
	const char *status[1];
	struct arena arena;
	struct buf sql;
	int rc;

	(void)gid;
	*out = XA_TRACE_NONE;
	if (!m->xact[0])
		return OK;
	arena_init(&arena, &mem_heap, 0);
	buf_init(&sql, &arena.as_mem);
	/* An id from after a restore from a backup is an error: no trace. */
	buf_printf(&sql,
		   "SELECT CASE WHEN '%s'::xid8 < pg_catalog.pg_snapshot_xmax("
		   "pg_catalog.pg_current_snapshot()) THEN "
		   "pg_catalog.pg_xact_status('%s'::xid8) END",
		   m->xact, m->xact);
	rc = buf_error(&sql);
	if (rc == OK)
		rc = xa_row(db, buf_text(&sql), &arena, status, 1);
	if (rc == OK && strcmp(status[0], "committed") == 0)
		*out = XA_TRACE_COMMITTED;
	else if (rc == OK && strcmp(status[0], "aborted") == 0)
		*out = XA_TRACE_ABORTED;
	else if (rc == OK && strcmp(status[0], "in progress") == 0)
		*out = XA_TRACE_OPEN;
	if (*out == XA_TRACE_COMMITTED && m->began_us) {
		const char *crash_us[1];

		rc = xa_row(db, "SELECT " LAST_CRASH "::text", &arena, crash_us,
			    1);
		if (rc == OK && strtoull(crash_us[0], NULL, 10) >= m->began_us)
			*out = XA_TRACE_AMBIGUOUS;
	}
	arena_fini(&arena);
	return rc;
}

static int session_gone(struct db *db, uint64_t id, bool *gone)
{
	(void)db;
	(void)id;
	*gone = true; /* a prepared transaction belongs to no session */
	return OK;
}

static int evict(struct db *db, uint64_t id)
{
	(void)db;
	(void)id;
	return OK;
}

/* Only the role that prepared a branch, or a superuser, may finish it. A member becomes that
 * role, but not behind a pooler, which would hand the session on. */
static int take_role(struct db *db, const char *gid, struct arena *arena,
		     struct buf *obstacle)
{
	const bool pooled = db_facts(db).pooled;
	const char *v[2];
	struct buf sql;
	int rc;

	buf_init(&sql, &arena->as_mem);
	buf_printf(
		&sql,
		"SELECT coalesce((SELECT pg_catalog.quote_ident(owner) FROM pg_catalog.pg_prepared_xacts"
		" WHERE gid = '%s' AND owner <> current_user AND NOT rolsuper), ''), pg_catalog.quote_ident(rolname)"
		" FROM pg_catalog.pg_roles WHERE rolname = current_user",
		gid);
	rc = buf_error(&sql);
	if (rc == OK)
		rc = xa_row(db, buf_text(&sql), arena, v, 2);
	if (rc != OK || !v[0][0])
		return rc;
	if (pooled) {
		buf_printf(
			obstacle,
			XA_STAND_IN_FAILS
			"behind a pooler it must log in as %s or a superuser",
			v[0]);
		return OK;
	}
	buf_clear(&sql);
	buf_printf(&sql, "SET ROLE %s", v[0]);
	rc = buf_error(&sql);
	if (rc == OK)
		rc = db_command(db, buf_text(&sql));
	if (rc != E_DENIED)
		return rc;
	buf_printf(obstacle,
		   XA_STAND_IN_FAILS
		   "it needs the program's role: GRANT %s TO %s",
		   v[0], v[1]);
	return OK;
}

/* A backend that began after the prepare only has the same pid. Without a prepared branch, an
 * idle one has none to prepare. Another role's backend shows neither time. */
static int stand_in(struct db *db, const struct xa_gid *gid,
		    struct buf *obstacle)
{
	const size_t len = obstacle->len;
	struct buf text, sql;
	struct arena arena;
	const char *n[1] = { "0" };
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&text, &arena.as_mem);
	buf_init(&sql, &arena.as_mem);
	xa_gid_put_text(&text, gid);
	buf_printf(
		&sql,
		"SELECT count(*)::text FROM pg_catalog.pg_stat_activity a"
		" LEFT JOIN pg_catalog.pg_prepared_xacts p ON p.gid = '%s'"
		" WHERE a.pid = %llu AND a.pid <> pg_catalog.pg_backend_pid() AND a.datname = current_database()"
		" AND coalesce(a.backend_start <= p.prepared, a.backend_start IS NULL OR a.xact_start IS NOT NULL)",
		buf_text(&text), (unsigned long long)gid->session);
	rc = buf_error(&text) == OK ? buf_error(&sql) : E_NOMEM;
	if (rc == OK)
		rc = take_role(db, buf_text(&text), &arena, obstacle);
	if (rc == OK && obstacle->len == len)
		rc = xa_row(db, buf_text(&sql), &arena, n, 1);
	if (rc == OK && strcmp(n[0], "0") != 0)
		buf_printf(obstacle, XA_SESSION_LIVES "%llu",
			   (unsigned long long)gid->session);
	arena_fini(&arena);
	return rc;
}

static int list(struct db *db, struct arena *arena, struct xa_gid **out,
		size_t *n)
{
	struct db_stmt stmt = { 0 };
	struct db_result r;
	struct buf sql;
	int rc;

	buf_init(&sql, &arena->as_mem);
	buf_printf(&sql,
		   "SELECT gid FROM pg_catalog.pg_prepared_xacts WHERE "
		   "database = current_database() AND starts_with(gid, '%d_') "
		   "ORDER BY prepared LIMIT %d",
		   XA_FORMAT, LIST_MAX);
	rc = buf_error(&sql);
	stmt.sql = buf_bytes(&sql);
	if (rc == OK)
		rc = db_exec(db, &stmt, arena, &r);
	if (rc != OK)
		return rc;
	*n = 0;
	*out = arena_array(arena, r.n_rows + 1, sizeof **out);
	if (!*out)
		return E_NOMEM;
	for (size_t i = 0; i < r.n_rows; i++)
		*n += xa_gid_of_text(&(*out)[*n], db_value(&r, i, 0).data) ==
		      OK;
	return OK;
}

static int purge(struct db *db, const struct xa_mark *m, uint32_t days,
		 size_t *n)
{
	(void)db;
	(void)m;
	(void)days;
	*n = 0;
	return OK;
}

/* It only ever runs short commands; the client must not wait for ever. */
static int set_up(struct db *db)
{
	int rc;

	/* What is SET behind a pooler, others inherit. */
	if (pg_of(db)->pooled)
		return OK;
	rc = run(db, "SET statement_timeout = '30s'", "SET");
	if (rc == OK)
		rc = run(db, "SET tcp_user_timeout = '30s'", "SET");
	return rc;
}

const struct xa_server xa_pg = {
	.session = session,
	.begin = begin,
	.mark = mark,
	.prepare = prepare,
	.commit = commit,
	.undo = undo,
	.finish = finish,
	.commit_unless_fenced = commit_unless_fenced,
	.predates_start = predates_start,
	.listed = listed,
	.trace = trace,
	.session_gone = session_gone,
	.evict = evict,
	.stand_in = stand_in,
	.list = list,
	.purge = purge,
	.set_up = set_up,
};
