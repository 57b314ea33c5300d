#include "rm-agent/db/catalog_build.h"

/* Lists the application's tables, for catalog_list(). */

static const char tables_pg[] =
	"SELECT n.nspname, c.relname FROM pg_catalog.pg_class c"
	" JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
	" WHERE c.relkind IN ('r', 'p', 'f') AND NOT c.relispartition"
	" AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'"
	" AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend d"
	" WHERE d.classid = 'pg_catalog.pg_class'::pg_catalog.regclass"
	" AND d.objid = c.oid AND d.deptype = 'e') ORDER BY 1, 2";

static const char tables_my[] =
	"SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES"
	" WHERE TABLE_TYPE NOT IN ('VIEW', 'SYSTEM VIEW', 'SEQUENCE', 'TEMPORARY')"
	" AND IF(DATABASE() IS NULL, TABLE_SCHEMA NOT IN ('mysql', 'sys',"
	" 'performance_schema'), TABLE_SCHEMA = DATABASE()) ORDER BY 1, 2";

static const char tables_lite[] =
	"SELECT schema, name FROM pragma_table_list WHERE schema = 'main'"
	" AND type IN ('table', 'virtual') AND substr(name, 1, 7) <> 'sqlite_'"
	" ORDER BY name";

int catalog_list(struct db *db, struct arena *arena,
		 const struct catalog_name **out, size_t *n)
{
	struct build b = { .db = db, .arena = arena };
	enum dialect dialect = db_dialect(db);
	struct catalog_name *names;
	struct db_result r;
	int rc = build_query(&b,
			     dialect == DIALECT_POSTGRES ? tables_pg
			     : dialect == DIALECT_MYSQL  ? tables_my
							 : tables_lite,
			     NULL, 0, &r);

	if (rc != OK)
		return rc;
	names = arena_array(arena, r.n_rows + 1, sizeof *names);
	if (!names)
		return E_NOMEM;
	for (size_t i = 0; i < r.n_rows; i++)
		names[i] = (struct catalog_name){ db_value(&r, i, 0).data,
						  db_value(&r, i, 1).data };
	*out = names;
	*n = r.n_rows;
	return OK;
}
