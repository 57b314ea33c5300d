#include "rm-agent/at/shape/pq_call.h"

#include "rm-agent/at/wrap.h"

#include <inttypes.h>

/* ---- parameters ---- */

bool pq_params_need_types(const struct pq_param *params, size_t n)
{
	for (size_t i = 0; i < n; i++)
		if (params[i].binary && params[i].data.data && !params[i].type)
			return true;
	return false;
}

static int decode_param(struct treaty_at *at, const struct pq_param *param,
			size_t number, struct value *out)
{
	if (!param->data.data)
		return OK;
	if (!param->binary)
		return shape_text(at, VALUE_TEXT, param->data, out);
	if (param->type == 0)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: parameter %zu is binary and has no type; give its type",
			number);
	if (pg_decode(pg_of(at->db), param->type, param->data, &at->call_arena,
		      out) != OK)
		return at_fail_db(at, E_INVALID, "reading a parameter");
	return OK;
}

/* The images need the types that the application gave. Where it gave none, the server
 * infers the same ones for the statement and for its images. */
static int bind_params(struct pq_call *call, const struct pq_param *params,
		       size_t n)
{
	struct treaty_at *at = call->at;
	struct value *values =
		arena_array(&at->call_arena, n + 1, sizeof *values);
	struct bytes *types =
		arena_array(&at->call_arena, n + 1, sizeof *types);
	uint32_t *oids = arena_array(&at->call_arena, n + 1, sizeof *oids);

	if (!values || !types || !oids)
		return at_fail(at, E_NOMEM, "out of memory for parameters");
	call->params = params;
	call->run.params = values;
	call->run.n_params = n;
	call->run.types = NULL;
	call->run.oids = oids;
	for (size_t i = 0; i < n; i++) {
		const char *name = pg_cast_name(params[i].type);
		int rc = decode_param(at, &params[i], i + 1, &values[i]);

		if (rc != OK)
			return rc;
		oids[i] = params[i].type;
		if (name)
			types[i] = bytes_of(name);
		if (params[i].type)
			call->run.types = types;
	}
	return OK;
}

/* ---- running ---- */

/* Runs the statement in one batch with those of the engine. */
static int run_in_batch(struct pq_call *call, struct at_ahead *a,
			struct arena *arena)
{
	int rc;

	call->own.place = a->n;
	memmove(&a->stmts[a->n], &a->stmts[a->n + 1],
		a->n_behind * sizeof *a->stmts);
	rc = pg_exec_with(call->at->db, &call->own, a->stmts,
			  a->n + a->n_behind, arena, a->results, &a->done);
	if (rc != OK && a->done == a->n && call->own.failed)
		return rc;
	memmove(&a->results[a->n + 1], &a->results[a->n],
		a->n_behind * sizeof *a->results);
	/* The application's statement has not failed, or not in the last attempt. */
	call->run.result.native = false;
	if (a->done >= a->n)
		a->done++;
	if (rc != OK)
		call->run.drop(&call->run);
	return rc;
}

/* The engine's text replaces a statement that the application prepared, and stays
 * prepared as well. The same text with other parameter types is another statement. */
static struct bytes kept_key(const struct pq_call *call, struct bytes text,
			     struct arena *arena)
{
	struct buf key;

	if (!call->run.keep || !call->run.request.same_text ||
	    call->at->unstable)
		return BYTES("");
	buf_init(&key, &arena->as_mem);
	buf_printf(&key, "serial %" PRIu64 " types",
		   call->run.serial ? *call->run.serial : 0);
	for (size_t i = 0; i < call->run.n_params; i++)
		buf_printf(&key, " %u", (unsigned)call->params[i].type);
	buf_put_char(&key, ':');
	buf_put(&key, text);
	return buf_error(&key) == OK ? buf_bytes(&key) : BYTES("");
}

static int take_engine_rows(struct pq_call *call, struct arena *arena,
			    struct db_result *out)
{
	struct pg_reply reply = { 0 };
	struct db *db = call->at->db;
	struct arena raw;
	int rc;

	arena_init(&raw, db->mem, 0);
	rc = call->rows(call, &raw, &reply) == OK
		     ? pg_decode_reply(pg_of(db), &reply, arena, out)
		     : driver_nomem(db);
	arena_fini(&raw);
	return rc;
}

static int run_for_engine(struct at_run *run, struct bytes text, bool rows,
			  struct arena *arena, struct at_done *out)
{
	struct pq_call *call = run->ctx;
	struct at_ahead none = { .n = 0 };
	int rc;

	run->drop(run);
	run->result.native = false;
	call->text = NULL;
	call->hidden = rows ? run->request.hidden : 0;
	call->engine_rows = rows && run->request.hidden == 0;
	call->own.key = kept_key(call, text, &call->at->call_arena);
	if (text.len) {
		rc = shape_from_utf8(call->at, text, &text);
		if (rc != OK)
			return rc;
		call->text = (const char *)text.data;
	}
	if (run->request.ahead || call->own.key.len > 0)
		rc = run_in_batch(
			call, run->request.ahead ? run->request.ahead : &none,
			arena);
	else
		rc = call->run_alone(call);
	if (rc != OK)
		return rc;
	out->affected = out->matched = pg_tag_rows(call->tag(call));
	if (run->request.key_column)
		return call->take_keys(call, arena, out);
	if (call->engine_rows)
		rc = take_engine_rows(call, arena, &out->rows);
	else if (rows)
		rc = call->split(call, call->hidden, arena, &out->rows);
	/* The rows are written, but have no image: they must never be committed. */
	if (rc != OK)
		db_abort(call->at->db);
	return rc;
}

int pq_call_run(struct pq_call *call, struct bytes sql,
		const struct pq_param *params, size_t n)
{
	struct at_run *run = &call->run;
	int rc = bind_params(call, params, n);

	run->shape.can_return = run->shape.says_rollback =
		run->shape.takes_ahead = true;
	run->shape.split = AT_SPLIT_TEXT;
	run->run = run_for_engine;
	run->ctx = call;
	pg_kept_make_room(pg_of(call->at->db));
	if (rc == OK)
		rc = shape_to_utf8(call->at, sql, &run->sql);
	if (rc == OK)
		rc = at_run_statement(call->at, run);
	/* The application may now end the transaction, or drop kept statements. */
	pg_of(call->at->db)->ours = false;
	return rc;
}
