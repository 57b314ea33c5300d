#ifndef RM_AGENT_DB_PG_CATALOG_PG_H
#define RM_AGENT_DB_PG_CATALOG_PG_H

/*
 * The parts of PostgreSQL's catalog reader. Each query takes the table's oid as
 * $1 and covers the table and all of its partitions. Functions return the codes
 * of db_exec().
 */

#include "rm-agent/db/catalog_build.h"

#define THE_TABLE "$1::pg_catalog.oid"

/* An array of the oids of the table and its partitions. */
#define THE_TREE                                                               \
	"(ARRAY(SELECT tree.relid::pg_catalog.oid"                             \
	" FROM pg_catalog.pg_partition_tree(" THE_TABLE                        \
	") tree) || " THE_TABLE ")"

/* A '0' or '1' for each column of the table, for build_flags(): whether
 * `condition` holds for the column pa of that name in `relation`. A partition
 * may number its columns differently. */
#define FLAGS(relation, condition)                                             \
	"(SELECT pg_catalog.string_agg(CASE WHEN " condition                   \
	" THEN '1' ELSE '0' END, '' ORDER BY ta.attnum)"                       \
	" FROM pg_catalog.pg_attribute ta JOIN pg_catalog.pg_attribute pa"     \
	" ON pa.attrelid = " relation " AND pa.attname = ta.attname"           \
	" WHERE ta.attrelid = " THE_TABLE                                      \
	" AND ta.attnum > 0 AND NOT ta.attisdropped)"

/* For FLAGS(): a stored expression reads the column, or the whole row. */
#define READS(tree)                                                            \
	tree "::pg_catalog.text ~ (':varattno (0|' || pa.attnum || ') ')"

#endif
