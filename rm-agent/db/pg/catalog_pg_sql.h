#ifndef RM_AGENT_DB_PG_CATALOG_PG_SQL_H
#define RM_AGENT_DB_PG_CATALOG_PG_SQL_H

/* Pieces of SQL that queries of PostgreSQL's catalog share. */

#include "base/base.h"

/* clang-format off */

#define PG_FIRST_USER_OID "16384"

/* $1 schema or "", $2 name: as the session's search_path finds it. */
#define PG_TABLE_OID \
	"pg_catalog.to_regclass(CASE WHEN $1 = '' THEN ''" \
	" ELSE pg_catalog.quote_ident($1) || '.' END" \
	" || pg_catalog.quote_ident($2))"

/* Volatile functions of these extensions make up values and write nothing. */
#define PG_HARMLESS_EXTENSIONS "'uuid-ossp', 'pgcrypto', 'pg_uuidv7'"

/* Those of the database itself that leave something behind. Sequences count
 * on, as they do after any rollback. */
#define PG_WRITING_BUILTINS \
	"'setval', 'pg_notify', 'pg_logical_emit_message', 'lo_creat'," \
	" 'lo_create', 'lo_from_bytea', 'lo_import', 'lo_put', 'lo_truncate'," \
	" 'lo_truncate64', 'lo_unlink', 'lowrite', 'pg_restore_relation_stats'," \
	" 'pg_restore_attribute_stats', 'pg_clear_relation_stats'," \
	" 'pg_clear_attribute_stats'"

/* Whether the row `p` of pg_proc may write, or may be altered so that it does. */
#define PG_IS_SUSPECT(p) \
	"CASE WHEN " p ".pronamespace = 'pg_catalog'::pg_catalog.regnamespace" \
	" THEN " p ".proname IN (" PG_WRITING_BUILTINS ")" \
	" ELSE NOT EXISTS (SELECT FROM pg_catalog.pg_depend xd" \
	" JOIN pg_catalog.pg_extension xe ON xe.oid = xd.refobjid" \
	" WHERE xd.classid = 'pg_catalog.pg_proc'::pg_catalog.regclass" \
	" AND xd.objid = " p ".oid AND xd.deptype = 'e' AND (" p ".provolatile <> 'v'" \
	" OR xe.extname IN (" PG_HARMLESS_EXTENSIONS "))) END"

/* An array of the oids behind a label in a stored expression (pg_node_tree).
 * pg_depend would not do: it omits the server's own functions. */
#define PG_OIDS_IN(tree, label) \
	"ARRAY(SELECT DISTINCT xm[1]::pg_catalog.oid FROM pg_catalog.regexp_matches(" \
	tree "::pg_catalog.text, ':" label " ([1-9][0-9]*)', 'g') xm)"

/* The functions that it calls and the relations that it reads, as oids separated
 * by commas. */
#define PG_CALLS(tree) \
	"pg_catalog.array_to_string(" PG_OIDS_IN(tree, "(?:op)?funcid") ", ',')"
#define PG_READS(tree) \
	"pg_catalog.array_to_string(" PG_OIDS_IN(tree, "relid") ", ',')"

/* clang-format on */

#endif
