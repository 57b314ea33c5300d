#include "rm-agent/at/shape/shape.h"

#include "rm-agent/at/wrap.h"
#include "rm-agent/db/driver.h"

int shape_to_utf8(struct treaty_at *at, struct bytes text, struct bytes *out)
{
	int rc = db_to_utf8(at->db, &at->call_arena, text, out);

	if (rc == OK)
		return OK;
	if (rc != E_INVALID && rc != E_NOMEM)
		return at_fail_db(at, rc, "reading the statement");
	return at_fail(at, rc,
		       rc == E_INVALID ? "the statement's text is not in the "
					 "session's character set"
				       : "out of memory");
}

int shape_from_utf8(struct treaty_at *at, struct bytes text, struct bytes *out)
{
	int rc =
		charset_from_utf8(&at->db->charset, &at->call_arena, text, out);

	if (rc == OK) {
		*out = arena_bytes(&at->call_arena, *out);
		rc = out->data ? OK : E_NOMEM;
	}
	return rc;
}

int shape_text(struct treaty_at *at, enum value_type type, struct bytes text,
	       struct value *out)
{
	struct bytes utf8;
	int rc = shape_to_utf8(at, text, &utf8);

	if (rc == OK)
		*out = (struct value){ type, utf8 };
	return rc;
}

static int put(struct treaty_at *at, enum value_type type, struct buf *b,
	       struct value *out)
{
	if (buf_error(b) != OK)
		return at_fail(at, E_NOMEM, "out of memory for parameters");
	*out = (struct value){ type, buf_bytes(b) };
	return OK;
}

int shape_double(struct treaty_at *at, double d, struct value *out)
{
	struct buf b;

	buf_init(&b, &at->call_arena.as_mem);
	put_double(&b, d);
	return put(at, VALUE_FLOAT, &b, out);
}

int shape_int(struct treaty_at *at, int64_t i, bool is_unsigned,
	      struct value *out)
{
	struct buf b;

	buf_init(&b, &at->call_arena.as_mem);
	if (is_unsigned)
		buf_printf(&b, "%llu", (unsigned long long)i);
	else
		buf_printf(&b, "%lld", (long long)i);
	return put(at, VALUE_INT, &b, out);
}

int shape_run_for_engine(struct treaty_at *at, const struct at_run *run,
			 struct bytes text, struct arena *arena,
			 struct at_done *out)
{
	const struct db_stmt stmt = { .sql = text,
				      .params = run->params,
				      .n_params = run->n_params,
				      .as = run->request.as,
				      .n_as = run->request.n_as };
	struct db_result r;
	const int rc = db_exec(at->db, &stmt, arena, &r);

	if (rc != OK)
		return rc;
	out->rows = r;
	out->affected = out->matched = r.affected;
	out->insert_id = r.last_insert_id;
	out->warnings = r.warnings;
	return OK;
}

int shape_fail_native(struct treaty_at *at, int code, const char *sqlstate,
		      int native, const char *message)
{
	struct at_error *e = &at->error;

	(void)at_fail(at, code, "%s", message);
	if (sqlstate)
		memcpy(e->sqlstate, sqlstate,
		       strnlen(sqlstate, sizeof(e->sqlstate) - 1) + 1);
	e->sqlstate[sizeof(e->sqlstate) - 1] = '\0';
	e->shown.native = native;
	return code;
}

const char *shape_sqlstate(struct treaty_at *at)
{
	const struct at_error *e = &at->error;

	if (e->sqlstate[0])
		return e->sqlstate;
	if (e->class == DB_ABORTED)
		return "25P02"; /* in_failed_sql_transaction */
	switch (e->shown.code) {
	case E_CONFLICT:
	case E_DEADLOCK:
	case E_AGAIN:
		return "40001"; /* serialization_failure: try again */
	case E_TIMEOUT:
		return e->holder[0] ? "40001" : "58000";
	case E_UNSUPPORTED:
		return "0A000"; /* feature_not_supported */
	case E_UNKNOWN:
		return "08007"; /* transaction_resolution_unknown */
	case E_STATE:
	case E_NOTFOUND:
		return "25000"; /* invalid_transaction_state */
	case E_DENIED:
		return "42501"; /* insufficient_privilege */
	case E_INVALID:
		return "22023"; /* invalid_parameter_value */
	case E_LIMIT:
		return "54000"; /* program_limit_exceeded */
	case E_NOMEM:
		return "53200"; /* out_of_memory */
	case E_CLOSED:
		if (db_state(at->db) == DB_GONE)
			return "08006"; /* connection_failure */
		return "58000";
	default:
		return "58000"; /* system_error: outside of the database */
	}
}
