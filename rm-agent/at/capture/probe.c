#include "rm-agent/at/capture/probe.h"

#include "base/bytes.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/session/wrapped.h"
#include "rm-agent/at/text/glance.h"

#define BYTEA_OID  17
#define PARAMS_MAX 65534 /* beside the text */

static bool has_plan(struct bytes text)
{
	static const char *const verbs[] = { "SELECT", "WITH",    "VALUES",
					     "TABLE",  "UPDATE",  "DELETE",
					     "MERGE",  "DECLARE", "EXECUTE",
					     NULL };

	text = glance_skip(DIALECT_POSTGRES, text);
	return glance_starts(text, verbs) ||
	       (bytes_starts_nocase(text, "INSERT") &&
		(glance_contains(text, "SELECT") ||
		 glance_contains(text, "TABLE")));
}

/* A CALL or a DO, in whose text capture finds the tables, or a NOTIFY, which it refuses. */
static bool runs_code(struct bytes text)
{
	static const char *const verbs[] = { "CALL", "DO", "NOTIFY", NULL };

	return glance_starts(glance_skip(DIALECT_POSTGRES, text), verbs);
}

bool probe_is_needed(struct bytes text)
{
	text = glance_skip(DIALECT_POSTGRES, text);
	return has_plan(text) || runs_code(text) ||
	       bytes_starts_nocase(text, "CREATE") ||
	       (bytes_starts_nocase(text, "COPY") &&
		glance_mentions(text, BYTES("TO")));
}

/* `query` is a result of plan_query(), or empty. */
static struct bytes explain_sql(struct treaty_at *at, struct bytes text,
				struct bytes query)
{
	struct buf sql;

	if (query.len > 0)
		return query;
	buf_init(&sql, &at->call_arena.as_mem);
	buf_put_text(&sql, "EXPLAIN (VERBOSE, FORMAT JSON) ");
	buf_put(&sql, text);
	return buf_error(&sql) == OK ? buf_bytes(&sql) : BYTES("");
}

static struct bytes plan_in(const struct db_result *r)
{
	return r->n_rows == 1 ? db_value(r, 0, 0).data : BYTES("");
}

/* The shapes send a changed text by the extended protocol, which runs no second statement. */
static int explain(struct treaty_at *at, struct at_run *run, struct bytes sql,
		   struct bytes *plan)
{
	struct at_done done = { 0 };
	int rc;

	if (sql.len == 0)
		return at_fail(at, E_NOMEM, "out of memory");
	run->keep = false;
	rc = run->run(run, sql, true, &at->call_arena, &done);
	if (rc != OK)
		return at_fail_db(at, rc, "running the statement");
	*plan = plan_in(&done.rows);
	run->drop(run);
	return OK;
}

static bool is_true(const struct db_result *r)
{
	return bytes_equal(db_value(r, 0, 0).data, BYTES("true"));
}

static bool is_digit(uint8_t c)
{
	return c >= '0' && c <= '9';
}

/* Whether the text may have a string or a number. It errs towards yes. */
static bool has_literal(struct bytes text)
{
	bool in_word = false;

	for (size_t i = 0; i < text.len; i++) {
		const uint8_t c = text.data[i];
		const bool is_last = i + 1 == text.len;

		if (c == '\'' || (is_digit(c) && !in_word) ||
		    (c == '$' && !is_last && !is_digit(text.data[i + 1])))
			return true;
		in_word = is_digit(c) || c == '$' || c == '_' ||
			  ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
	}
	return false;
}

void probe_put_types(struct buf *out, const struct at_run *run)
{
	buf_put_char(out, '{');
	for (size_t i = 0; i < run->n_params; i++) {
		const uint32_t oid = run->oids ? run->oids[i] : 0;
		const bool is_bytes = run->params[i].type == VALUE_BYTES;

		buf_printf(out, "%s%u", i > 0 ? "," : "",
			   is_bytes && oid == 0 ? BYTEA_OID : oid);
	}
	buf_put_char(out, '}');
}

bool probe_put_values(struct buf *sql, const struct at_run *run,
		      struct value *params)
{
	buf_put_text(sql, "ARRAY[");
	for (size_t i = 0; i < run->n_params; i++) {
		const uint32_t oid = run->oids ? run->oids[i] : 0;
		const bool is_bytes = run->params[i].type == VALUE_BYTES;

		if (is_bytes && oid != 0 && oid != BYTEA_OID)
			return false;
		params[i] = run->params[i];
		buf_printf(sql, "%s$%zu%s::pg_catalog.text", i > 0 ? ", " : "",
			   i + 2, is_bytes ? "::pg_catalog.bytea" : "");
	}
	buf_put_text(sql, "]::pg_catalog.text[]");
	return true;
}

/*
 * Sends both steps for a text with literals, whose EXPLAIN would leave them in pg_stat_statements.
 * *done: it has; otherwise the EXPLAIN must follow, or *query in its place if only the server can
 * render a value. Codes as db_exec().
 */
static int before_statement(struct treaty_at *at, const struct at_run *run,
			    struct bytes text, struct db_result *out,
			    bool *done, struct bytes *query)
{
	const size_t n = run->n_params;
	struct db_stmt stmt = { .n_params = n + 1 };
	struct value *params;
	struct buf sql;
	bool is_rendered;
	int rc;

	*done = false;
	*query = BYTES("");
	if (!has_plan(text) || !has_literal(text) || n > PARAMS_MAX)
		return OK;
	params = arena_array(&at->call_arena, n + 1, sizeof *params);
	if (!params)
		return OK;
	params[0] = (struct value){ VALUE_TEXT, text };
	buf_init(&sql, &at->call_arena.as_mem);
	buf_put_text(&sql, "SELECT treaty_at.before_statement($1, ");
	is_rendered = probe_put_values(&sql, run, &params[1]);
	if (!is_rendered) {
		buf_clear(&sql);
		buf_put_text(&sql, "SELECT treaty_at.plan_query($1");
		stmt.n_params = 1;
	}
	buf_put_text(&sql, ", '");
	probe_put_types(&sql, run);
	buf_put_text(&sql, "')::pg_catalog.text");
	if (buf_error(&sql) != OK)
		return OK;
	stmt.sql = buf_bytes(&sql);
	stmt.params = params;
	rc = db_exec(at->db, &stmt, &at->call_arena, out);
	if (rc != OK || db_value(out, 0, 0).type == VALUE_NULL)
		return rc;
	*done = is_rendered;
	if (!is_rendered)
		*query = db_value(out, 0, 0).data;
	return OK;
}

#define BEFORE_CODE                                                            \
	"treaty_at.before_read(pg_catalog.json_build_array(pg_catalog.json_build_object('Call', $1::pg_catalog.text))::pg_catalog.text)"

/* `plan` is empty if the text has none. Capture then finds its routines in the text. Codes as
 * db_exec(). */
static int before_read(struct treaty_at *at, struct bytes text,
		       struct bytes plan, struct db_result *out)
{
	const struct value param = { VALUE_TEXT, plan.len > 0 ? plan : text };
	struct db_stmt wait = { .params = &param, .n_params = 1 };

	if (plan.len > 0)
		wait.sql = BYTES(
			"SELECT treaty_at.before_read($1)::pg_catalog.text");
	else if (runs_code(text))
		wait.sql = BYTES("SELECT " BEFORE_CODE "::pg_catalog.text");
	else
		wait.sql = BYTES(
			"SELECT (treaty_at.before_read(NULL) OR due)::pg_catalog.text"
			" FROM " BEFORE_CODE " due");
	return db_exec(at->db, &wait, &at->call_arena, out);
}

int probe_before(struct treaty_at *at, struct at_run *run, struct bytes text,
		 bool *due)
{
	struct bytes plan = BYTES(""), query;
	struct db_result r;
	bool done;
	int rc = before_statement(at, run, text, &r, &done, &query);

	if (rc == OK && !done) {
		rc = has_plan(text)
			     ? explain(at, run, explain_sql(at, text, query),
				       &plan)
			     : OK;
		if (rc != OK)
			return rc;
		rc = before_read(at, text, plan, &r);
	}
	if (rc != OK)
		return at_fail_db(at, rc, "waiting for undecided rows");
	*due = is_true(&r);
	return OK;
}

int probe_again(struct treaty_at *at, const struct at_run *run,
		struct bytes text)
{
	struct db_stmt stmt = { .params = run->params,
				.n_params = run->n_params };
	struct db_result r = { 0 };
	struct bytes query;
	bool done;
	int rc;

	if (!probe_is_needed(text))
		return OK;
	rc = before_statement(at, run, text, &r, &done, &query);
	if (rc != OK || done)
		return rc;
	stmt.sql = explain_sql(at, text, query);
	r = (struct db_result){ 0 };
	rc = has_plan(text) ? db_exec(at->db, &stmt, &at->call_arena, &r) : OK;
	return rc == OK ? before_read(at, text, plan_in(&r), &r) : rc;
}

int probe_note_unplanned(struct treaty_at *at)
{
	struct db_result r;
	const int rc = capture_query(
		at->db, "SELECT treaty_at.note_locking(NULL, true)", NULL,
		&at->call_arena, &r);

	return at_db_code(at, rc, "joining");
}

int probe_refuse_copy(struct treaty_at *at, const char *why)
{
	struct db_result r;
	int rc = capture_query(at->db,
			       "SELECT treaty_at.reads_wait()::pg_catalog.text",
			       NULL, &at->call_arena, &r);

	if (rc != OK)
		return at_fail_db(at, rc, "joining");
	if (!is_true(&r))
		return OK;
	return at_fail(
		at, E_UNSUPPORTED,
		"refused: %s, or run it after SET LOCAL treaty.reads = 'undecided'",
		why);
}
