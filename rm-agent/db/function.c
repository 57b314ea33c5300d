#include "rm-agent/db/function.h"

#include "rm-agent/db/function_search.h"
#include "rm-agent/db/pg/catalog_pg_sql.h"
#include "sqlparse/sql.h"

/* clang-format off */

#define BUILT_IN "n.nspname = 'pg_catalog'"

/* The row may have been replaced since the transaction's snapshot; pg_get_functiondef()
 * reads the current one. */
#define IS_VOLATILE \
	"CASE WHEN p.xmax = '0' OR p.prokind <> 'f' THEN p.provolatile = 'v'" \
	" ELSE pg_catalog.pg_get_functiondef(p.oid) !~ ' LANGUAGE [^ ]+ (IMMUTABLE|STABLE)' END"

/* $1: the function. $2, if it is there: the schema. Gives the oids of those that may write,
 * .overloads_builtin, .may_set, .locks and whether one may read tables. */
#define ABOUT_PG(schema) \
	"SELECT pg_catalog.string_agg(p.oid::pg_catalog.text, ',') FILTER (WHERE" \
	" CASE WHEN " BUILT_IN " THEN p.proname IN (" PG_WRITING_BUILTINS ")" \
	" ELSE " IS_VOLATILE " AND NOT EXISTS (SELECT" \
	" FROM pg_catalog.pg_depend d JOIN pg_catalog.pg_extension e" \
	" ON e.oid = d.refobjid WHERE d.objid = p.oid AND d.deptype = 'e'" \
	" AND d.classid = 'pg_catalog.pg_proc'::pg_catalog.regclass" \
	" AND e.extname IN (" PG_HARMLESS_EXTENSIONS ")) END)," \
	" pg_catalog.bool_or(" BUILT_IN "), pg_catalog.bool_or(CASE WHEN " BUILT_IN \
	" THEN p.proname = 'set_config' ELSE p.probin IS NULL END)," \
	" pg_catalog.bool_or(p.prosrc ~* 'pg_(try_)?advisory_(xact_)?lock')," \
	" pg_catalog.bool_or(NOT " BUILT_IN " AND p.probin IS NULL AND p.provolatile <> 'i')" \
	" FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace" \
	" WHERE p.proname = $1::pg_catalog.text::pg_catalog.name AND n.nspname = " schema

/* Gives the schema of one that may write, and .stored. */
#define ABOUT_MY(schema) \
	"SELECT MIN(CASE WHEN SQL_DATA_ACCESS IN ('CONTAINS SQL', 'MODIFIES SQL DATA')" \
	" THEN ROUTINE_SCHEMA END), COUNT(*) > 0 FROM information_schema.ROUTINES" \
	" WHERE ROUTINE_TYPE = 'FUNCTION' AND ROUTINE_NAME = ?" \
	" AND ROUTINE_SCHEMA = " schema MY_ALL_ROWS

/* clang-format on */

static const char *function_query_sql(enum dialect dialect, bool with_schema)
{
	if (dialect == DIALECT_POSTGRES)
		return with_schema ? ABOUT_PG("$2::pg_catalog.text::pg_catalog"
					      ".name")
				   : ABOUT_PG("ANY(pg_catalog.current_schemas("
					      "true))");
	return with_schema ? ABOUT_MY("?") : ABOUT_MY("DATABASE()");
}

int function_look_up(struct db *db, const struct sql_call *call,
		     struct arena *arena, struct function_facts *out)
{
	const bool pg = db_dialect(db) == DIALECT_POSTGRES;
	const bool qualified = call->schema.text.len > 0;
	struct value params[] = { { VALUE_TEXT, call->name.text },
				  { VALUE_TEXT, call->schema.text } };
	struct db_stmt stmt = { .params = params,
				.n_params = qualified ? 2 : 1,
				.keep = true };
	struct function_search s = { .db = db, .arena = arena };
	struct bytes suspects;
	struct db_result r;
	int rc;

	*out = (struct function_facts){ 0 };
	if (db_dialect(db) == DIALECT_SQLITE)
		return OK;
	stmt.sql = bytes_of(function_query_sql(db_dialect(db), qualified));
	rc = db_read_catalog(db, &stmt, arena, &r);
	if (rc != OK)
		return rc;
	suspects = db_value(&r, 0, 0).data;
	out->may_write = suspects.len > 0;
	out->stored = !pg && bytes_equal(db_value(&r, 0, 1).data, BYTES("1"));
	out->overloads_builtin =
		pg && bytes_equal(db_value(&r, 0, 1).data, BYTES("t"));
	out->may_set = pg && bytes_equal(db_value(&r, 0, 2).data, BYTES("t"));
	if (pg && bytes_equal(db_value(&r, 0, 4).data, BYTES("t")))
		out->reads = FUNCTION_READS_UNKNOWN;
	if (out->stored)
		rc = function_search_reads(&s, call, &out->reads);
	out->locks =
		pg ? bytes_equal(db_value(&r, 0, 3).data, BYTES("t")) : s.locks;
	if (rc != OK || !out->may_write || !call->common)
		return rc;
	buf_init(&s.functions, &arena->as_mem);
	buf_init(&s.relations, &arena->as_mem);
	rc = pg ? function_search_oids(&s, suspects, BYTES(""))
		: function_search_stored(&s, suspects, call);
	out->may_write = s.found != FUNCTION_NONE;
	return rc;
}

int function_needs_overload(struct db *db, const struct sql_statement *st,
			    const struct sql_call *call, struct arena *arena,
			    bool *needs)
{
	static const char savepoint[] = "treaty_overload";
	const bool in_tx = db_state(db) == DB_IN_TX;
	struct db_stmt stmt = { .sql = BYTES("SELECT 1") };
	struct db_result r;
	struct buf sql;
	int rc;

	buf_init(&sql, &arena->as_mem);
	sql_put_builtin_calls(&sql, st, call);
	stmt.parse_first = buf_bytes(&sql);
	rc = buf_error(&sql);
	if (rc == OK && in_tx)
		rc = db_savepoint(db, savepoint);
	if (rc != OK)
		return rc;
	rc = db_exec(db, &stmt, arena, &r);
	if (rc != OK && rc != E_INVALID)
		return rc;
	/* Any other mistake is for the statement itself to report. */
	*needs = rc != OK && strcmp(db_error(db)->sqlstate, "42883") == 0;
	if (!in_tx)
		return OK;
	if (rc != OK)
		rc = db_rollback_to(db, savepoint);
	return rc == OK ? db_release(db, savepoint) : rc;
}
