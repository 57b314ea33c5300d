#include "base/os/clock.h"
#include "base/os/library_call.h"
#include "rm-agent/at/dispatch/no_xid.h"
#include "rm-agent/at/dispatch/outcome.h"
#include "rm-agent/at/shape/shape.h"
#include "rm-agent/at/unprotected.h"
#include "rm-agent/at/wrap.h"

#include <treaty/sqlite.h>

/*
 * The first step of a run goes through the engine, later ones straight to
 * SQLite. Text and parameters are asked of the statement itself, so it doesn't
 * matter who prepared and bound it. What SQLite does not know of a run is kept
 * here, by the statement's address, until the run is over.
 */

struct lite_run {
	struct registry_entry known;
	struct treaty_at *at;
	sqlite3_stmt *stmt;
	int stepped;     /* what the first step of the engine's run gave */
	int failed;      /* the last step's code, due at reset and finalize */
	bool unfinished; /* at_finish_own() is due at its end */
};

static struct registry known = { .lock = PTHREAD_RWLOCK_INITIALIZER };

static struct lite_run *find(const sqlite3_stmt *stmt)
{
	struct registry_entry *k = registry_find(&known, stmt);

	return k ? CONTAINER_OF(k, struct lite_run, known) : NULL;
}

static void forget(struct lite_run *r)
{
	if (!r)
		return;
	registry_forget(&known, &r->known);
	mem_free(&mem_heap, r);
}

/* NULL: no memory. */
static struct lite_run *remember(struct treaty_at *at, sqlite3_stmt *stmt)
{
	struct lite_run *r = mem_alloc(&mem_heap, sizeof *r);

	if (!r)
		return NULL;
	r->at = at;
	r->stmt = stmt;
	r->known.native = stmt;
	if (registry_keep(&known, &r->known) == OK)
		return r;
	mem_free(&mem_heap, r);
	return NULL;
}

/* ---- codes ---- */

static int code_of(int rc)
{
	switch (rc) {
	case OK:
		return SQLITE_OK;
	case E_CONFLICT:
	case E_TIMEOUT:
	case E_DEADLOCK:
		return SQLITE_BUSY;
	case E_UNSUPPORTED:
		return SQLITE_AUTH;
	case E_NOMEM:
		return SQLITE_NOMEM;
	case E_STATE:
	case E_CLOSED:
	case E_UNKNOWN:
		return SQLITE_ABORT;
	default:
		return SQLITE_ERROR;
	}
}

static void raise(sqlite3_context *ctx, int n, sqlite3_value **v)
{
	(void)n;
	sqlite3_result_error(ctx, (const char *)sqlite3_value_text(v[1]), -1);
	sqlite3_result_error_code(ctx, sqlite3_value_int(v[0]));
}

/* Have the connection say it, too: sqlite3_errcode() and sqlite3_errmsg() are
 * where programs look. SQLite lets them be set only by a function that fails;
 * nothing else comes of that. */
static void tell(sqlite3 *db, int code, const char *message)
{
	static const char sql[] = "SELECT treaty_raise(?1, ?2)";
	sqlite3_stmt *stmt = NULL;

	if (sqlite3_prepare_v2(db, sql, -1, &stmt, NULL) != SQLITE_OK) {
		(void)sqlite3_create_function(db, "treaty_raise", 2,
					      SQLITE_UTF8 | SQLITE_DIRECTONLY,
					      NULL, raise, NULL, NULL);
		(void)sqlite3_prepare_v2(db, sql, -1, &stmt, NULL);
	}
	(void)sqlite3_bind_int(stmt, 1, code);
	(void)sqlite3_bind_text(stmt, 2, message, -1, SQLITE_STATIC);
	(void)sqlite3_step(stmt);
	(void)sqlite3_finalize(stmt);
}

/* The error of the connection's last call as SQLite's code: its own, extended or
 * not as the application has it, or what comes nearest. */
static int fail(struct treaty_at *at, sqlite3 *db, int rc)
{
	const int native = at->error.shown.native;
	const int code = native ? native : code_of(rc);

	tell(db, code, at->error.shown.message);
	/* An authorizer that ignores the function or its SELECT leaves no error. */
	return sqlite3_errcode(db) == SQLITE_OK ? code & 0xff
						: sqlite3_errcode(db);
}

/* ---- while the agent writes ---- */

/* The agent deletes undo rows by a connection of its own, and is soon done. A program
 * that was alone with its file may never have set a busy timeout. */
#define SOON_MS 2000

static bool is_soon_free(int code, uint64_t since_ms)
{
	if ((code & 0xff) != SQLITE_BUSY || clock_ms() - since_ms >= SOON_MS)
		return false;
	clock_sleep_ms(5);
	return true;
}

/* Whoever has begun a transaction may be what the other one waits for. */
static int step(sqlite3_stmt *stmt)
{
	bool alone = sqlite3_get_autocommit(sqlite3_db_handle(stmt)) &&
		     !sqlite3_stmt_busy(stmt);
	uint64_t since_ms = clock_ms();
	int code = sqlite3_step(stmt);

	while (alone && is_soon_free(code, since_ms)) {
		(void)sqlite3_reset(stmt);
		code = sqlite3_step(stmt);
	}
	return code;
}

/* ---- preparing and binding ---- */

int treaty_sqlite3_prepare_v2(sqlite3 *db, const char *sql, int nbyte,
			      sqlite3_stmt **stmt, const char **tail)
{
	struct treaty_at *at = at_find(db);
	uint64_t since_ms = clock_ms();
	int code;

	do /* it reads the schema */
		code = sqlite3_prepare_v2(db, sql, nbyte, stmt, tail);
	while (at && is_soon_free(code, since_ms));
	if (at)
		at_error_clear(at);
	/* The address may be that of one that was finalized past Treaty. */
	if (at && code == SQLITE_OK && *stmt)
		forget(find(*stmt));
	return code;
}

int treaty_sqlite3_bind_null(sqlite3_stmt *stmt, int i)
{
	return sqlite3_bind_null(stmt, i);
}

int treaty_sqlite3_bind_int64(sqlite3_stmt *stmt, int i, sqlite3_int64 v)
{
	return sqlite3_bind_int64(stmt, i, v);
}

int treaty_sqlite3_bind_int(sqlite3_stmt *stmt, int i, int v)
{
	return sqlite3_bind_int(stmt, i, v);
}

int treaty_sqlite3_bind_double(sqlite3_stmt *stmt, int i, double v)
{
	return sqlite3_bind_double(stmt, i, v);
}

int treaty_sqlite3_bind_text(sqlite3_stmt *stmt, int i, const char *text,
			     int len, void (*destroy)(void *))
{
	return sqlite3_bind_text(stmt, i, text, len, destroy);
}

int treaty_sqlite3_bind_blob(sqlite3_stmt *stmt, int i, const void *data,
			     int len, void (*destroy)(void *))
{
	return sqlite3_bind_blob(stmt, i, data, len, destroy);
}

int treaty_sqlite3_clear_bindings(sqlite3_stmt *stmt)
{
	return sqlite3_clear_bindings(stmt);
}

/* ---- what is bound ---- */

static int read_value(struct treaty_at *at, sqlite3_stmt *row,
		      struct value *out)
{
	enum value_type type = VALUE_TEXT;
	struct bytes data;

	*out = (struct value){ 0 };
	switch (sqlite3_column_type(row, 0)) {
	case SQLITE_NULL:
		return OK;
	case SQLITE_INTEGER:
		return shape_int(at, sqlite3_column_int64(row, 0), false, out);
	case SQLITE_FLOAT:
		return shape_double(at, sqlite3_column_double(row, 0), out);
	case SQLITE_BLOB:
		type = VALUE_BYTES;
		data.data = sqlite3_column_blob(row, 0);
		break;
	default:
		data.data = sqlite3_column_text(row, 0);
	}
	data.len = (size_t)sqlite3_column_bytes(row, 0);
	data = arena_bytes(&at->call_arena, data);
	if (!data.data)
		return at_fail(at, E_NOMEM, "out of memory for parameters");
	*out = (struct value){ type, data };
	return OK;
}

/* A statement that gives its n parameters, row by row. */
static int prepare_reader(struct treaty_at *at, sqlite3 *db, size_t n,
			  sqlite3_stmt **out)
{
	struct buf sql;
	int code = SQLITE_NOMEM;

	buf_init(&sql, &at->call_arena.as_mem);
	buf_put_text(&sql, "VALUES (?1)");
	for (size_t i = 2; i <= n; i++)
		buf_printf(&sql, ",(?%zu)", i);
	if (buf_error(&sql) == OK)
		code = sqlite3_prepare_v2(db, buf_text(&sql), -1, out, NULL);
	if (code == SQLITE_OK)
		return OK;
	return at_fail(at, code == SQLITE_NOMEM ? E_NOMEM : E_IO,
		       "reading the parameters: %s", sqlite3_errstr(code));
}

/* SQLite gives away what is bound to a statement only to another statement:
 * lend it to one that shows it. */
static int read_params(struct treaty_at *at, sqlite3_stmt *stmt,
		       struct at_run *run)
{
	size_t n = (size_t)sqlite3_bind_parameter_count(stmt);
	struct value *v = arena_array(&at->call_arena, n + 1, sizeof *v);
	sqlite3_stmt *reader = NULL;
	int rc;

	if (!v)
		return at_fail(at, E_NOMEM, "out of memory for parameters");
	run->params = v;
	run->n_params = n;
	if (n == 0)
		return OK;
	rc = prepare_reader(at, sqlite3_db_handle(stmt), n, &reader);
	if (rc != OK)
		return rc;
	if (sqlite3_transfer_bindings(stmt, reader) != SQLITE_OK)
		rc = at_fail(at, E_IO, "the parameters cannot be read");
	for (size_t i = 0; rc == OK && i < n; i++) {
		if (sqlite3_step(reader) == SQLITE_ROW)
			rc = read_value(at, reader, &v[i]);
		else
			rc = at_fail(at, E_IO, "reading parameter %zu: %s",
				     i + 1,
				     sqlite3_errmsg(sqlite3_db_handle(stmt)));
	}
	(void)sqlite3_reset(reader);
	(void)sqlite3_transfer_bindings(reader, stmt);
	(void)sqlite3_finalize(reader);
	return rc;
}

/* ---- stepping ---- */

/* Rows that the engine wants come from a statement of its own. */
static int run_for_engine(struct at_run *run, struct bytes text,
			  struct arena *arena, struct at_done *out)
{
	struct lite_run *s = run->ctx;
	const int rc = shape_run_for_engine(s->at, run, text, arena, out);

	run->result.native = rc != OK && db_error(s->at->db)->native;
	s->stepped = SQLITE_DONE;
	return rc;
}

static int run(struct at_run *run, struct bytes text, bool rows,
	       struct arena *arena, struct at_done *out)
{
	struct lite_run *s = run->ctx;
	sqlite3 *db = sqlite3_db_handle(s->stmt);
	bool was_in_tx = !sqlite3_get_autocommit(db);
	int rc;

	if (rows || text.len) {
		rc = run_for_engine(run, text, arena, out);
	} else {
		s->stepped = step(s->stmt);
		rc = OK;
		if (s->stepped != SQLITE_DONE && s->stepped != SQLITE_ROW) {
			run->result.native = true;
			rc = db_native_error(s->at->db, NULL, was_in_tx);
		}
		run->result.unfinished = s->stepped == SQLITE_ROW &&
					 !sqlite3_stmt_readonly(s->stmt);
		out->affected = out->matched = (uint64_t)sqlite3_changes64(db);
	}
	if (rc != OK)
		return rc;
	/* Counted with the last row; and one that only reads counts nothing. */
	if (run->result.unfinished)
		s->at->changes = -1;
	else if (!sqlite3_stmt_readonly(s->stmt))
		s->at->changes = (int)out->affected;
	/* A COMMIT comes after the undo record, and would see its rowid. */
	if (!sqlite3_stmt_readonly(s->stmt))
		s->at->rowid = sqlite3_last_insert_rowid(db);
	return rc;
}

static void drop(struct at_run *run)
{
	struct lite_run *s = run->ctx;

	(void)sqlite3_reset(s->stmt);
}

/* What the application would find, had Treaty written nothing of its own. */
static void put_back(struct treaty_at *at, sqlite3 *db)
{
	if (at->rowid)
		sqlite3_set_last_insert_rowid(db, at->rowid);
}

static int finish(struct lite_run *s)
{
	struct treaty_at *at = s->at;
	sqlite3 *db = sqlite3_db_handle(s->stmt);
	int rc;

	if (!s->unfinished)
		return SQLITE_OK;
	s->unfinished = false;
	at->changes = sqlite3_changes(db);
	rc = outcome_of_commit(at, at_finish_own);
	put_back(at, db);
	return rc == OK ? SQLITE_OK : fail(at, db, rc);
}

/* The statement's own failure, in SQLite's words. If it ran itself, they go back
 * to the connection when it is reset; else the engine's statement had them. */
static int own_failure(struct lite_run *s, int rc)
{
	const struct db_error *e = db_error(s->at->db);
	sqlite3 *db = sqlite3_db_handle(s->stmt);

	(void)sqlite3_reset(s->stmt);
	if (s->stepped == SQLITE_DONE) {
		rc = shape_fail_native(s->at, rc, NULL, e->native, e->message);
		return fail(s->at, db, rc);
	}
	(void)shape_fail_native(s->at, rc, NULL, sqlite3_extended_errcode(db),
				sqlite3_errmsg(db));
	return s->stepped;
}

static int first_step(struct lite_run *s)
{
	struct treaty_at *at = s->at;
	sqlite3 *db = sqlite3_db_handle(s->stmt);
	const char *text = sqlite3_sql(s->stmt);
	struct at_run r = { .sql = bytes_of(text ? text : ""),
			    .shape.can_return = true,
			    /* Rows can come from the program's handle only. */
			    .shape.fixed_text =
				    sqlite3_column_count(s->stmt) > 0,
			    .run = run,
			    .drop = drop,
			    .ctx = s };
	int rc;

	at->rowid = 0;
	rc = text ? read_params(at, s->stmt, &r)
		  : at_fail(at, E_UNSUPPORTED,
			    "refused: the statement has no text; prepare it by sqlite3_prepare_v2()");
	if (rc == OK)
		rc = at_check_fork(at);
	if (rc == OK)
		rc = at_run_statement(at, &r);
	arena_reset(&at->call_arena);
	put_back(at, db);
	s->unfinished = rc == OK && r.result.unfinished &&
			at->local.state == LOCAL_OWN_UNFINISHED;
	if (rc == OK)
		return s->stepped;
	if (r.result.native && rc != E_UNKNOWN)
		return own_failure(s, rc);
	if (r.result.native) /* Treaty's sentence says more */
		at->error.shown.native = db_error(at->db)->native;
	(void)sqlite3_reset(s->stmt);
	return fail(at, db, rc);
}

static int next_step(struct lite_run *s, sqlite3_stmt *stmt)
{
	int code = sqlite3_step(stmt);
	int end = s && code == SQLITE_DONE ? finish(s) : SQLITE_OK;

	/* A write failed between its rows: end the transaction that Treaty began for it. */
	if (s && s->unfinished && code != SQLITE_ROW) {
		(void)sqlite3_reset(stmt);
		s->unfinished = false;
		local_abandon(s->at);
		tell(sqlite3_db_handle(stmt), code, sqlite3_errstr(code));
	}
	return end == SQLITE_OK ? code : end;
}

static bool needs_engine(struct treaty_at *at, const char *text)
{
	return text ? at_needs_text(at, bytes_of(text))
		    : at_concerned(at) || no_xid_restricts(at);
}

static int step_unwrapped(sqlite3_stmt *stmt)
{
	const char *text =
		stmt && !sqlite3_stmt_busy(stmt) ? sqlite3_sql(stmt) : NULL;
	sqlite3 *db = sqlite3_db_handle(stmt);
	const char *refusal =
		text ? unprotected_check(db, DIALECT_SQLITE, bytes_of(text))
		     : NULL;

	if (!refusal)
		return sqlite3_step(stmt);
	tell(db, SQLITE_ABORT, refusal);
	return SQLITE_ABORT;
}

int treaty_sqlite3_step(sqlite3_stmt *stmt)
{
	LIBRARY_CALL;
	struct treaty_at *at = stmt ? at_find(sqlite3_db_handle(stmt)) : NULL;
	struct lite_run *s = at ? find(stmt) : NULL;
	int code;

	if (!at)
		return step_unwrapped(stmt);
	at_error_clear(at);
	if (sqlite3_stmt_busy(stmt)) {
		code = next_step(s, stmt);
	} else if (!needs_engine(at, sqlite3_sql(stmt))) {
		const char *text = sqlite3_sql(stmt);

		at_passed_by(at, bytes_of(text ? text : ""));
		at->changes = -1;
		forget(s);
		return step(stmt);
	} else {
		if (!s)
			s = remember(at, stmt);
		if (!s)
			return SQLITE_NOMEM;
		code = first_step(s);
	}
	if (!s)
		return code;
	s->failed = code == SQLITE_ROW || code == SQLITE_DONE ? 0 : code;
	if (!s->failed && !s->unfinished)
		forget(s);
	return code;
}

/* The end of a run, by reset or finalize: the code of its last step, or of the
 * commit that was due. */
static int end_run(sqlite3_stmt *stmt)
{
	LIBRARY_CALL;
	struct lite_run *s = stmt ? find(stmt) : NULL;
	int code = s ? s->failed : SQLITE_OK;
	int native = sqlite3_reset(stmt);

	if (s && code == SQLITE_OK)
		code = finish(s);
	forget(s);
	return code == SQLITE_OK ? native : code;
}

int treaty_sqlite3_reset(sqlite3_stmt *stmt)
{
	return end_run(stmt);
}

int treaty_sqlite3_finalize(sqlite3_stmt *stmt)
{
	int code = end_run(stmt);

	(void)sqlite3_finalize(stmt);
	return code;
}

/* ---- the rest ---- */

static void free_cells(char **const *cells)
{
	mem_free(&mem_heap, *cells);
}

static int give_row(sqlite3_stmt *stmt,
		    int (*callback)(void *, int, char **, char **), void *ctx)
{
	int n = sqlite3_column_count(stmt);
	char **const cells ON_EXIT(free_cells) =
		mem_array(&mem_heap, 2 * (size_t)n + 1, sizeof *cells);

	if (!cells)
		return SQLITE_NOMEM;
	for (int i = 0; i < n; i++) {
		cells[i] = (char *)(uintptr_t)sqlite3_column_text(stmt, i);
		cells[n + i] = (char *)(uintptr_t)sqlite3_column_name(stmt, i);
	}
	return callback && callback(ctx, n, cells, cells + n) ? SQLITE_ABORT
							      : SQLITE_OK;
}

static void finalize_unwound(sqlite3_stmt *const *stmt)
{
	if (*stmt)
		(void)treaty_sqlite3_finalize(*stmt);
}

static int exec_one(sqlite3_stmt *stmt,
		    int (*callback)(void *, int, char **, char **), void *ctx)
{
	sqlite3_stmt *running ON_EXIT(finalize_unwound) = stmt;
	int code, end;

	while ((code = treaty_sqlite3_step(stmt)) == SQLITE_ROW) {
		code = give_row(stmt, callback, ctx);
		if (code != SQLITE_OK)
			break;
	}
	running = NULL;
	end = treaty_sqlite3_finalize(stmt);
	if (code == SQLITE_DONE)
		code = end;
	return code;
}

int treaty_sqlite3_exec(sqlite3 *db, const char *sql,
			int (*callback)(void *, int, char **, char **),
			void *ctx, char **errmsg)
{
	int code = SQLITE_OK;

	if (!at_find(db) && !unprotected_is_checked(db))
		return sqlite3_exec(db, sql, callback, ctx, errmsg);
	if (errmsg)
		*errmsg = NULL;
	while (code == SQLITE_OK && sql && *sql) {
		sqlite3_stmt *stmt = NULL;

		code = treaty_sqlite3_prepare_v2(db, sql, -1, &stmt, &sql);
		if (code == SQLITE_OK && stmt)
			code = exec_one(stmt, callback, ctx);
	}
	if (code != SQLITE_OK && errmsg)
		*errmsg = sqlite3_mprintf("%s", treaty_sqlite3_errmsg(db));
	return code;
}

int treaty_sqlite3_changes(sqlite3 *db)
{
	struct treaty_at *at = at_find(db);

	return at && at->changes >= 0 ? at->changes : sqlite3_changes(db);
}

const char *treaty_sqlite3_errmsg(sqlite3 *db)
{
	struct treaty_at *at = at_find(db);

	if (at && at->error.shown.code != OK)
		return at->error.shown.message;
	return !at && unprotected_error(db) ? unprotected_error(db)
					    : sqlite3_errmsg(db);
}

int treaty_sqlite3_close(sqlite3 *db)
{
	treaty_at_unwrap(at_find(db));
	return sqlite3_close(db);
}
