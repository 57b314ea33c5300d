#include "rm-agent/db/function.h"

#include "rm-agent/db/pg/catalog_pg_sql.h"

#define OF_THE_SYSTEM "n.nspname = 'pg_catalog'"

/* $1: the function. $2, if it is there: the schema. */
#define ABOUT_PG(schema)                                                       \
	"SELECT pg_catalog.count(*) FROM pg_catalog.pg_proc p"                 \
	" JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace"            \
	" WHERE p.proname = $1::pg_catalog.text::pg_catalog.name"              \
	" AND n.nspname = " schema " AND CASE WHEN " OF_THE_SYSTEM             \
	" THEN p.proname IN (" PG_WRITING_BUILTINS ")"                         \
	" ELSE p.provolatile = 'v' AND NOT EXISTS (SELECT"                     \
	" FROM pg_catalog.pg_depend d JOIN pg_catalog.pg_extension e"          \
	" ON e.oid = d.refobjid WHERE d.objid = p.oid AND d.deptype = 'e'"     \
	" AND d.classid = 'pg_catalog.pg_proc'::pg_catalog.regclass"           \
	" AND e.extname IN (" PG_HARMLESS_EXTENSIONS ")) END"

#define ABOUT_MY(schema)                                                       \
	"SELECT COUNT(*) FROM information_schema.ROUTINES"                     \
	" WHERE ROUTINE_TYPE = 'FUNCTION' AND ROUTINE_NAME = ?"                \
	" AND ROUTINE_SCHEMA = " schema                                        \
	" AND SQL_DATA_ACCESS IN ('CONTAINS SQL', 'MODIFIES SQL DATA')" MY_ALL_ROWS

static const char *question(enum dialect dialect, bool with_schema)
{
	if (dialect == DIALECT_POSTGRES)
		return with_schema ? ABOUT_PG("$2::pg_catalog.text::pg_catalog"
					      ".name")
				   : ABOUT_PG("ANY(pg_catalog.current_schemas("
					      "true))");
	return with_schema ? ABOUT_MY("?") : ABOUT_MY("DATABASE()");
}

int function_may_write(struct db *db, struct bytes schema, struct bytes name,
		       struct arena *arena, bool *may)
{
	struct value params[] = { { VALUE_TEXT, name },
				  { VALUE_TEXT, schema } };
	struct db_stmt stmt = { .params = params,
				.n_params = schema.len ? 2 : 1,
				.keep = true };
	struct db_result r;
	int rc;

	*may = false;
	if (db_dialect(db) == DIALECT_SQLITE)
		return OK;
	stmt.sql = bytes_of(question(db_dialect(db), schema.len > 0));
	rc = db_exec(db, &stmt, arena, &r);
	if (rc == OK)
		*may = !bytes_equal(db_value(&r, 0, 0).data, BYTES("0"));
	return rc;
}
