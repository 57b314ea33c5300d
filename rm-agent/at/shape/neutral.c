#include "base/bytes.h"
#include "base/decimal.h"
#include "base/myclient/myclient.h"
#include "base/os/library_call.h"
#include "rm-agent/at/dispatch/engine.h"
#include "rm-agent/at/dispatch/no_xid.h"
#include "rm-agent/at/dispatch/outcome.h"
#include "rm-agent/at/wrap.h"
#include "rm-agent/db/driver.h"

/*
 * treaty_at_exec(): the shape of a call that the library runs itself.
 */

struct treaty_result {
	struct arena arena;
	struct db_result rows;
	uint64_t affected;
	uint64_t insert_id;
};

/* ---- values in ---- */

static int convert(struct arena *arena, const struct treaty_value *in,
		   struct value *out)
{
	struct buf b;

	if ((unsigned)in->type >= VALUE_TYPES)
		return E_INVALID;
	*out = (struct value){ (enum value_type)in->type,
			       { in->data, in->len } };
	if (in->type == TREATY_NULL)
		out->data = BYTES("");
	if (in->type != TREATY_INT || in->data)
		return OK;
	buf_init(&b, &arena->as_mem);
	buf_printf(&b, "%lld", (long long)in->number);
	out->data = buf_bytes(&b);
	return buf_error(&b);
}

static int convert_all(struct treaty_at *at, struct arena *arena,
		       const struct treaty_value *in, size_t n,
		       struct value **out)
{
	struct value *v = arena_array(arena, n + 1, sizeof *v);
	int rc = v ? OK : E_NOMEM;

	for (size_t i = 0; rc == OK && i < n; i++) {
		rc = convert(arena, &in[i], &v[i]);
		if (rc == E_INVALID)
			return at_fail(at, rc, "parameter %zu has no type",
				       i + 1);
	}
	if (rc != OK)
		return at_fail(at, rc, "out of memory for parameters");
	*out = v;
	return OK;
}

/* ---- running ---- */

/* The application's part of a result whose first columns are the engine's. */
static int show_rest(struct treaty_result *result, const struct db_result *got,
		     size_t hidden)
{
	struct db_result *rest = &result->rows;
	size_t n = got->n_columns - hidden;

	*rest = *got;
	rest->columns = got->columns + hidden;
	rest->n_columns = n;
	rest->values = arena_array(&result->arena, got->n_rows * n + 1,
				   sizeof *rest->values);
	if (!rest->values)
		return E_NOMEM;
	for (size_t i = 0; i < got->n_rows; i++)
		memcpy(&rest->values[i * n],
		       &got->values[i * got->n_columns + hidden],
		       n * sizeof *rest->values);
	return OK;
}

static int take_key_column(struct treaty_at *at, struct db_result *rows,
			   struct arena *arena, struct at_done *out)
{
	const size_t n = rows->n_columns - 1;

	if (driver_result(&out->rows, arena, 1, rows->n_rows) != OK)
		return driver_nomem(at->db);
	for (size_t i = 0; i < rows->n_rows; i++) {
		out->rows.values[i] = db_value(rows, i, n);
		memmove(&rows->values[i * n], &rows->values[i * (n + 1)],
			n * sizeof *rows->values);
	}
	out->n_shown = rows->n_columns = n;
	if (n == 0) /* as db_exec() reports a result without columns */
		rows->n_rows = 0;
	return OK;
}

/* PostgreSQL gives no rows by what was prepared for a table that has other columns
 * now. In a transaction that cannot be mended. */
static bool may_break(struct treaty_at *at, const struct at_run *r)
{
	return r->request.plain && at->dialect == DIALECT_POSTGRES &&
	       db_state(at->db) != DB_IDLE;
}

/* Behind what the engine wants to know first. */
static int exec_behind(struct treaty_at *at, struct at_ahead *a,
		       const struct db_stmt *stmt, struct arena *arena,
		       struct db_result *got)
{
	int rc;

	a->stmts[a->n] = *stmt;
	rc = db_exec_all(at->db, a->stmts, a->n + 1 + a->n_behind, arena,
			 a->results, &a->done);
	if (rc == OK)
		*got = a->results[a->n];
	return rc;
}

/* In front of what the engine wants to know next. */
static int exec_before(struct treaty_at *at, struct at_behind *b,
		       const struct db_stmt *stmt, struct arena *arena,
		       struct db_result *got)
{
	struct db_stmt stmts[2] = { *stmt, b->stmt };
	struct db_result results[2];
	size_t done;
	int rc = db_exec_reads(at->db, stmts, 2, arena, results, &done);

	if (done == 0)
		return rc;
	b->ran = true;
	b->rc = rc;
	b->result = results[1];
	*got = results[0];
	return OK;
}

static int run(struct at_run *r, struct bytes text, bool rows,
	       struct arena *arena, struct at_done *out)
{
	struct treaty_at *at = ((struct treaty_at **)r->ctx)[0];
	struct treaty_result *result = ((struct treaty_result **)r->ctx)[1];
	struct db_stmt stmt = { .sql = text.len ? text : r->sql,
				.params = r->params,
				.n_params = r->n_params,
				.keep = r->keep && at_text_recurs(at) &&
					!at->stale_plans && !may_break(at, r),
				.even_failed = r->request.even_failed };
	struct db_result got;
	int rc;

	if (rows) {
		stmt.as = r->request.as;
		stmt.n_as = r->request.n_as;
	}
	if (r->request.ahead)
		rc = exec_behind(at, r->request.ahead, &stmt,
				 r->request.plain ? &result->arena : arena,
				 &got);
	else if (r->request.behind)
		rc = exec_before(at, r->request.behind, &stmt, arena, &got);
	else
		rc = db_exec(at->db, &stmt,
			     rows && !r->request.hidden ? arena
							: &result->arena,
			     &got);
	if (rc != OK)
		return rc;
	out->affected = got.affected;
	out->matched = got.matched;
	out->changed = got.changed;
	out->insert_id = got.last_insert_id;
	out->warnings = got.warnings;
	for (size_t i = 0; at->watch.own.renamed && i < got.n_columns; i++) {
		struct bytes *name = &got.columns[i].name;

		name->len = previous_restore_name((char *)(uintptr_t)name->data,
						  name->len);
	}
	result->affected = got.affected;
	result->insert_id = got.last_insert_id;
	result->rows = (struct db_result){ 0 };
	if (rows)
		out->rows = got;
	else if (r->request.plain ||
		 (!r->request.ahead && !r->request.behind)) /* else no rows */
		result->rows = got;
	if (r->request.key_column)
		return take_key_column(at, &result->rows, arena, out);
	return rows && r->request.hidden
		       ? show_rest(result, &got, r->request.hidden)
		       : OK;
}

static void drop(struct at_run *r)
{
	struct treaty_result *result = ((struct treaty_result **)r->ctx)[1];

	arena_reset(&result->arena);
	result->rows = (struct db_result){ 0 };
}

static bool has_returning(struct db *db)
{
	if (db_dialect(db) != DIALECT_MYSQL)
		return true;
	return db_is_mariadb(db) &&
	       myclient_server_version(db_mysql(db)) >= 100500;
}

/* A semicolon with something behind it; it may turn out to be in a string. */
static bool may_be_several(struct bytes sql)
{
	const char *end = memchr(sql.data, ';', sql.len);

	return end && end[1 + strspn(end + 1, "; \t\r\n")];
}

static int exec(struct treaty_at *at, struct bytes sql, struct value *params,
		size_t n, struct treaty_result *result)
{
	void *ctx[2] = { at, result };
	struct at_run r = { .sql = sql,
			    .params = params,
			    .n_params = n,
			    .shape.can_return = has_returning(at->db),
			    .shape.takes_ahead =
				    db_dialect(at->db) == DIALECT_POSTGRES,
			    .shape.takes_behind = db_is_mariadb(at->db),
			    .shape.split = AT_SPLIT_TYPED,
			    .shape.several = n == 0,
			    .shape.one_by_one = true,
			    .shape.binds_params = true,
			    .run = run,
			    .drop = drop,
			    .ctx = ctx };
	struct at_done done;
	int rc;

	if (at_check_fork(at) != OK)
		return E_STATE;
	/* In a failed transaction the engine lets ROLLBACK through. */
	if (db_state(at->db) == DB_FAILED || at_needs_text(at, sql) ||
	    (n == 0 && may_be_several(sql))) {
		r.keep = true;
		rc = at_run_statement(at, &r);
		if (r.result.insert_id)
			result->insert_id = r.result.insert_id;
		return rc;
	}
	at_error_clear(at);
	at_passed_by(at, sql);
	at->watch.own.paused = true;
	rc = run(&r, BYTES(""), false, &result->arena, &done);
	at->watch.own.paused = false;
	return rc == OK ? OK : at_fail_db(at, rc, "running the statement");
}

int treaty_at_exec(struct treaty_at *at, const char *sql,
		   const struct treaty_value *params, size_t n,
		   struct treaty_result **out)
{
	LIBRARY_CALL;
	struct treaty_result *result;
	struct value *values = NULL;
	int rc;

	if (!at || !sql || (n && !params))
		return agent_fail(E_INVALID, "an argument is NULL");
	result = mem_alloc(at->mem, sizeof *result);
	if (!result)
		return at_fail(at, E_NOMEM, "out of memory");
	arena_init(&result->arena, at->mem, 0);
	rc = convert_all(at, &at->call_arena, params, n, &values);
	if (rc == OK)
		rc = exec(at, bytes_of(sql), values, n, result);
	arena_reset(&at->call_arena);
	if (rc == OK && out)
		*out = result;
	else
		treaty_result_free(result);
	return rc;
}

/* ---- results ---- */

size_t treaty_result_rows(const struct treaty_result *r)
{
	return r ? r->rows.n_rows : 0;
}

size_t treaty_result_columns(const struct treaty_result *r)
{
	return r ? r->rows.n_columns : 0;
}

/* Results are the caller's; only the arena in them grows. */
static const char *text_in(const struct treaty_result *r, struct bytes b)
{
	struct treaty_result *mine = (struct treaty_result *)(uintptr_t)r;

	return arena_text(&mine->arena, b);
}

const char *treaty_result_name(const struct treaty_result *r, size_t column)
{
	if (!r || column >= r->rows.n_columns)
		return NULL;
	return text_in(r, r->rows.columns[column].name);
}

static int64_t to_number(struct value v)
{
	bool minus = v.data.len && v.data.data[0] == '-';
	uint64_t n, limit = (uint64_t)INT64_MAX + minus;

	/* PostgreSQL and MySQL make a sum of integers an exact number. */
	if (v.type != VALUE_INT && v.type != VALUE_NUMBER)
		return 0;
	if (!decimal_read(bytes_from(v.data, minus), limit, &n))
		return 0;
	return minus ? (int64_t)(0 - n) : (int64_t)n;
}

static struct value value_at(const struct treaty_result *r, size_t row,
			     size_t column)
{
	if (!r || row >= r->rows.n_rows || column >= r->rows.n_columns)
		return (struct value){ 0 };
	return db_value(&r->rows, row, column);
}

struct treaty_value treaty_result_value(const struct treaty_result *r,
					size_t row, size_t column)
{
	struct value v = value_at(r, row, column);
	struct treaty_value out = { .type = (enum treaty_type)v.type,
				    .len = v.data.len,
				    .number = to_number(v) };

	if (v.type != VALUE_NULL)
		out.data = text_in(r, v.data);
	return out;
}

int64_t treaty_result_int(const struct treaty_result *r, size_t row,
			  size_t column)
{
	return to_number(value_at(r, row, column));
}

const char *treaty_result_text(const struct treaty_result *r, size_t row,
			       size_t column)
{
	struct value v = value_at(r, row, column);

	return v.type == VALUE_NULL ? NULL : text_in(r, v.data);
}

uint64_t treaty_result_affected(const struct treaty_result *r)
{
	return r ? r->affected : 0;
}

uint64_t treaty_result_insert_id(const struct treaty_result *r)
{
	return r ? r->insert_id : 0;
}

void treaty_result_free(struct treaty_result *r)
{
	if (!r)
		return;
	arena_fini(&r->arena);
	mem_free(&mem_heap, r);
}

/* ---- local transactions ---- */

static int run_control(struct treaty_at *at, int (*call)(struct treaty_at *at))
{
	LIBRARY_CALL;
	int rc;

	if (!at)
		return agent_fail(E_INVALID, "at is NULL");
	if (at_check_fork(at) != OK)
		return E_STATE;
	no_xid_sync(at);
	rc = call(at);
	no_xid_sync(at);
	return rc;
}

int treaty_at_begin(struct treaty_at *at)
{
	return run_control(at, at_begin);
}

static int commit_watched(struct treaty_at *at)
{
	return outcome_of_commit(at, at_commit);
}

int treaty_at_commit(struct treaty_at *at)
{
	return run_control(at, commit_watched);
}

int treaty_at_rollback(struct treaty_at *at)
{
	return run_control(at, at_rollback);
}

static bool is_name(const char *name)
{
	size_t n = 0;

	for (; name && name[n]; n++)
		if (!((name[n] >= 'a' && name[n] <= 'z') ||
		      (name[n] >= 'A' && name[n] <= 'Z') || name[n] == '_' ||
		      (n && name[n] >= '0' && name[n] <= '9')))
			return false;
	return n > 0 && n < 64;
}

static int savepoint(struct treaty_at *at, const char *name, const char *verb)
{
	struct buf sql;
	int rc;

	if (!at || !is_name(name))
		return agent_fail(E_INVALID, "not the name of a savepoint");
	buf_init(&sql, &mem_heap);
	buf_printf(&sql, "%s %s", verb, name);
	rc = buf_error(&sql);
	if (rc == OK)
		rc = treaty_at_exec(at, buf_text(&sql), NULL, 0, NULL);
	buf_fini(&sql);
	return rc;
}

int treaty_at_savepoint(struct treaty_at *at, const char *name)
{
	return savepoint(at, name, "SAVEPOINT");
}

int treaty_at_rollback_to(struct treaty_at *at, const char *name)
{
	return savepoint(at, name, "ROLLBACK TO SAVEPOINT");
}

int treaty_at_release(struct treaty_at *at, const char *name)
{
	return savepoint(at, name, "RELEASE SAVEPOINT");
}
