#include "rm-agent/db/pg/catalog_pg.h"

/*
 * The allow-list for PostgreSQL's catalog: the values that Treaty understands, as
 * of version 18. Everything else is refused.
 *
 * A newer server may also add a column for a new feature. A table is taken to use
 * such a feature if a new flag or letter has another value for it than for
 * pg_class, which is as plain as a table can be.
 */

/* clang-format off */

#define PG_CLASS "'pg_catalog.pg_class'::pg_catalog.regclass"

/* `rows` and `plain` are conditions on x, a row of the catalog. */
#define NEW_FLAGS(catalog, kind, name, rows, plain, known) \
	"SELECT '" kind "', " name "::pg_catalog.text, f.attname::pg_catalog.text," \
	" pg_catalog.to_jsonb(x) ->> f.attname FROM pg_catalog.pg_attribute f" \
	" CROSS JOIN LATERAL (SELECT * FROM pg_catalog." catalog " x" \
	" WHERE f.attnum > 0 AND " rows " OFFSET 0) x" \
	" WHERE f.attrelid = 'pg_catalog." catalog "'::pg_catalog.regclass" \
	" AND f.atttypid IN (16, 18) AND f.attname <> ALL ('{" known "}')" \
	" AND pg_catalog.to_jsonb(x) -> f.attname IS DISTINCT FROM" \
	" (SELECT pg_catalog.to_jsonb(x) -> f.attname FROM pg_catalog." catalog " x" \
	" WHERE " plain ")"

#define NEW_LETTER(catalog, kind, name, rows, column, known) \
	"SELECT '" kind "', " name "::pg_catalog.text, '" column "'," \
	" x." column "::pg_catalog.text FROM pg_catalog." catalog " x WHERE " rows \
	" AND x." column " <> ALL ('{" known "}')"

#define RELATIONS   "x.oid = ANY " THE_TREE
#define COLUMNS     "x.attrelid = " THE_TABLE " AND x.attnum > 0 AND NOT x.attisdropped"
#define CONSTRAINTS "x.conrelid = ANY " THE_TREE
#define INDEXES     "x.indrelid = ANY " THE_TREE

/* The kind of object, its name, the property and its value. Indexes that enforce
 * nothing may be of any kind. */
static const char new_values[] =
	NEW_LETTER("pg_class", "table", "x.relname", RELATIONS, "relpersistence", "p,u,t")
	" UNION ALL "
	NEW_LETTER("pg_attribute", "column", "x.attname", COLUMNS, "attgenerated", "\"\",s,v")
	" UNION ALL "
	NEW_LETTER("pg_attribute", "column", "x.attname", COLUMNS, "attidentity", "\"\",a,d")
	" UNION ALL "
	NEW_LETTER("pg_constraint", "constraint", "x.conname", CONSTRAINTS, "contype", "c,f,n,p,t,u,x")
	" UNION ALL "
	NEW_LETTER("pg_constraint", "constraint", "x.conname", CONSTRAINTS, "confmatchtype", "\" \",f,s")
	" UNION ALL SELECT 'table', x.relname, 'access method', m.amname"
	" FROM pg_catalog.pg_class x JOIN pg_catalog.pg_am m ON m.oid = x.relam"
	" WHERE " RELATIONS " AND m.amhandler <> 'pg_catalog.heap_tableam_handler'::pg_catalog.regproc"
	" UNION ALL SELECT 'unique index', c.relname, 'access method', m.amname"
	" FROM pg_catalog.pg_index x JOIN pg_catalog.pg_class c ON c.oid = x.indexrelid"
	" JOIN pg_catalog.pg_am m ON m.oid = c.relam"
	" WHERE " INDEXES " AND x.indisunique AND NOT x.indisexclusion AND m.amname <> 'btree'";

static const char new_flags[] =
	NEW_FLAGS("pg_class", "table", "x.relname", RELATIONS, "x.oid = " PG_CLASS,
		  "relhasindex,relisshared,relpersistence,relkind,relhasrules,"
		  "relhastriggers,relhassubclass,relrowsecurity,relforcerowsecurity,"
		  "relispopulated,relreplident,relispartition")
	" UNION ALL "
	NEW_FLAGS("pg_attribute", "column", "x.attname", COLUMNS,
		  "x.attrelid = " PG_CLASS " AND x.attname = 'relname'",
		  "attbyval,attalign,attstorage,attcompression,attnotnull,atthasdef,"
		  "atthasmissing,attidentity,attgenerated,attisdropped,attislocal")
	" UNION ALL "
	NEW_FLAGS("pg_constraint", "constraint", "x.conname", CONSTRAINTS,
		  "x.conrelid = " PG_CLASS " AND x.contype = 'p'",
		  "contype,condeferrable,condeferred,conenforced,convalidated,confupdtype,"
		  "confdeltype,confmatchtype,conislocal,connoinherit,conperiod")
	" UNION ALL "
	NEW_FLAGS("pg_index", "index", "x.indexrelid::pg_catalog.regclass", INDEXES,
		  "x.indrelid = " PG_CLASS " AND x.indisprimary",
		  "indisunique,indnullsnotdistinct,indisprimary,indisexclusion,indimmediate,"
		  "indisclustered,indisvalid,indcheckxmin,indisready,indislive,indisreplident");

/* clang-format on */

static int judge_rows(struct build *b, const char *sql, struct bytes oid)
{
	struct db_result r;
	int rc = build_query(b, sql, &oid, 1, &r);

	for (size_t i = 0; rc == OK && i < r.n_rows; i++)
		build_reason(
			b, CATALOG_WHY_UNKNOWN, ON_WRITE,
			"%.*s %.*s has %.*s '%.*s', which Treaty does not know",
			TEXT(db_value(&r, i, 0)), TEXT(db_value(&r, i, 1)),
			TEXT(db_value(&r, i, 2)), TEXT(db_value(&r, i, 3)));
	return rc;
}

int pg_judge_unknown(struct build *b, struct bytes oid)
{
	int rc = judge_rows(b, new_values, oid);

	return rc == OK ? judge_rows(b, new_flags, oid) : rc;
}
