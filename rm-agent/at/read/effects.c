#include "rm-agent/at/read/effects.h"

#include "rm-agent/at/read/key_column.h"
#include "rm-agent/at/wrap.h"
#include "sqlparse/traits.h"

/* Both queries take a function's name, and return a row if a function of that name,
 * in any schema, may have a lasting effect. */
static const char pg_effects[] =
	"SELECT 1 FROM pg_catalog.pg_proc WHERE proname = $1 AND provolatile = 'v'"
	" AND NOT (pronamespace = 'pg_catalog'::pg_catalog.regnamespace AND proname ~"
	" '^(random.*|gen_random_uuid|uuidv[47]|clock_timestamp|timeofday|currval"
	"|lastval|pg_sleep.*|pg_(try_)?advisory_xact_lock.*)$')";

static const char mysql_effects[] =
	"SELECT 1 FROM information_schema.ROUTINES WHERE ROUTINE_NAME = ?"
	" AND ROUTINE_TYPE = 'FUNCTION' AND (SQL_DATA_ACCESS = 'MODIFIES SQL DATA'"
	" OR SQL_DATA_ACCESS = 'CONTAINS SQL' AND IS_DETERMINISTIC = 'NO') LIMIT 1";

int effects_outlast_rollback(struct work *w, bool *out)
{
	const bool pg = w->at->dialect == DIALECT_POSTGRES;

	*out = sql_traits(w->script, w->st->span) &
	       (SQL_IRREVERSIBLE | SQL_SETS_INSERT_ID);
	for (size_t i = 0; !*out && i < w->st->n_calls; i++) {
		const struct value name = { VALUE_TEXT,
					    w->st->calls[i].name.text };
		const struct db_stmt stmt = {
			.sql = bytes_of(pg ? pg_effects : mysql_effects),
			.params = &name,
			.n_params = 1,
		};
		struct db_result r;
		int rc = db_exec(w->at->db, &stmt, w->arena, &r);

		if (rc != OK)
			return at_fail_db(w->at, rc, "looking up a function");
		*out = r.n_rows > 0;
	}
	return OK;
}

static int copy_variables(struct work *w, bool back)
{
	const struct sql_statement *st = w->st;
	struct sql_span rest = st->span;
	struct db_stmt stmt = { 0 };
	struct db_result r;
	struct buf sql;
	int rc;

	if (st->n_into == 0 &&
	    !(sql_traits(w->script, rest) & SQL_SETS_VARIABLE))
		return OK;
	buf_init(&sql, &w->arena->as_mem);
	/* SELECT … INTO leaves it alone if there is no row. */
	buf_put_text(&sql, "SET @" KEY_COLUMN_NAME " = NULL");
	for (size_t i = 0;; i++) {
		struct bytes name =
			i < st->n_into ? sql_text(w->script, st->into[i])
				       : sql_next_assigned(w->script, &rest);

		if (name.len == 0)
			break;
		if (back)
			buf_printf(&sql, ", %.*s = @treaty_saved_%zu",
				   (int)name.len, (const char *)name.data, i);
		else
			buf_printf(&sql, ", @treaty_saved_%zu = %.*s", i,
				   (int)name.len, (const char *)name.data);
	}
	if (buf_error(&sql) != OK)
		return at_fail(w->at, E_NOMEM, "out of memory");
	stmt.sql = buf_bytes(&sql);
	rc = db_exec(w->at->db, &stmt, w->arena, &r);
	return rc == OK ? OK : at_fail_db(w->at, rc, "copying user variables");
}

int effects_save_variables(struct work *w)
{
	return copy_variables(w, false);
}

int effects_restore_variables(struct work *w)
{
	return copy_variables(w, true);
}
