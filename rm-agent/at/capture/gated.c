#include "rm-agent/at/capture/gated.h"

#include "base/bytes.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/capture/probe.h"
#include "rm-agent/at/session/wrapped.h"

#define TEXT_MAX 16384

/* *out stays empty if capture cannot compile the text for now. */
static int compile_gate(struct treaty_at *at, struct bytes text,
			struct bytes oids, struct gated *out)
{
	const struct value params[] = { { VALUE_TEXT, text },
					{ VALUE_TEXT, oids } };
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT coalesce(c ->> 'gate', c ->> 'read_gate'),"
			" CASE WHEN c ->> 'plain' = 'false' AND c ->> 'gate' IS NOT NULL THEN (c - 'gate')::pg_catalog.text END"
			" FROM CAST(treaty_at.compile_text($1, $2::pg_catalog.text::pg_catalog.oid[]) AS pg_catalog.jsonb) c"
			" WHERE c IS NOT NULL"),
		.params = params,
		.n_params = ARRAY_LEN(params),
	};
	struct db_result r;
	const int rc = db_exec(at->db, &stmt, &at->call_arena, &r);

	if (rc != OK)
		return at_fail_db(at, rc, "planning the statement");
	if (r.n_rows == 1) {
		out->gate.text = db_value(&r, 0, 0).data;
		out->gate.compiled = db_value(&r, 0, 1).data;
		gate_cache_put(capture_gates(at->resource), out->key,
			       &out->gate);
	}
	return OK;
}

/* False if the values cannot be passed as texts. */
static bool prepare_after_gate(struct treaty_at *at, const struct at_run *run,
			       struct gated *g)
{
	struct value *params =
		arena_array(&at->call_arena, run->n_params + 1, sizeof *params);
	struct buf sql;

	buf_init(&sql, &at->call_arena.as_mem);
	buf_put_text(&sql, "SELECT treaty_at.after_gate($1, ");
	if (!params || !probe_put_values(&sql, run, &params[1]))
		return false;
	buf_put_char(&sql, ')');
	params[0] = (struct value){ VALUE_TEXT, g->gate.compiled };
	g->check = (struct db_stmt){ .sql = buf_bytes(&sql),
				     .params = params,
				     .n_params = run->n_params + 1 };
	return buf_error(&sql) == OK;
}

int gated_find(struct treaty_at *at, struct at_run *run, struct bytes text,
	       struct gated *out)
{
	const char *surroundings = at->local.capture.surroundings;
	struct buf oids, key;
	int rc = OK;

	*out = (struct gated){ 0 };
	/* A text with literals rarely comes again. The comments before `text` would be lost, and
	 * may be hints for the planner. */
	if (!surroundings[0] || text.len > TEXT_MAX ||
	    (run->n_params == 0 && !at->repeated) || at->unstable ||
	    memmem(run->sql.data, run->sql.len, "/*+", 3))
		return OK;
	buf_init(&oids, &at->call_arena.as_mem);
	buf_init(&key, &at->call_arena.as_mem);
	probe_put_types(&oids, run);
	buf_put_text(&key, surroundings);
	buf_put_u8(&key, 0);
	buf_put(&key, buf_bytes(&oids));
	buf_put(&key, text);
	if (buf_error(&oids) != OK || buf_error(&key) != OK)
		return at_no_memory(at);
	out->key = buf_bytes(&key);
	if (gate_cache_use(capture_gates(at->resource), out->key,
			   &at->call_arena, &out->gate))
		rc = compile_gate(at, text, buf_bytes(&oids), out);
	if (out->gate.text.len == 0)
		return rc;

	if (gated_is_read(out))
		out->check.sql =
			BYTES("SELECT treaty_at.was_shut()::pg_catalog.text");
	else if (!prepare_after_gate(at, run, out))
		out->gate = (struct capture_gate){ 0 };
	/* Some drivers prepare a statement for each execution. */
	out->keep = run->serial && *run->serial > 0;
	if (run->serial && !out->keep)
		*run->serial = ++at->last_serial;
	out->check.keep = out->keep || !local_is_open(at);
	return OK;
}

bool gated_has_run(struct treaty_at *at, const struct gated *g,
		   const struct db_result *answer)
{
	const struct bytes word =
		answer ? db_value(answer, 0, 0).data : BYTES("clear");
	const bool is_stale = bytes_equal(word, BYTES("stale"));
	const bool has_run = is_stale || bytes_equal(word, BYTES("clear")) ||
			     bytes_equal(word, BYTES("false"));

	gate_cache_note(capture_gates(at->resource), g->key,
			is_stale  ? GATE_STALE
			: has_run ? GATE_PASSED
				  : GATE_SHUT);
	return has_run;
}
