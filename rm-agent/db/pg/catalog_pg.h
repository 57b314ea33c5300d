#ifndef RM_AGENT_DB_PG_CATALOG_PG_H
#define RM_AGENT_DB_PG_CATALOG_PG_H

/*
 * The parts of PostgreSQL's catalog reader. Each query takes the table's oid as
 * $1 and covers the table and all of its partitions. Functions return the codes
 * of db_exec().
 */

#include "rm-agent/db/catalog_build.h"
#include "rm-agent/db/function_search.h"
#include "rm-agent/db/pg/catalog_pg_sql.h"

#define THE_TABLE "$1::pg_catalog.oid"

/* An array of the oids of a table and its partitions. */
#define TREE_OF(table)                                                         \
	"(ARRAY(SELECT tree.relid::pg_catalog.oid"                             \
	" FROM pg_catalog.pg_partition_tree(" table ") tree) || " table ")"
#define THE_TREE TREE_OF(THE_TABLE)

/* What the description depends on that is not part of the table, and so may
 * change without it. */
struct pg_outside {
	struct function_search search; /* its functions and relations */
	struct buf versions;     /* of the functions; see search.versions */
	struct buf domains;      /* oids, each behind a comma */
	struct bytes partitions; /* oids, separated by commas */
	bool user_types;         /* a column's type is not built in */
};

/* Triggers, rules, and the functions that defaults, checks, indexes, policies and
 * domains call. */
MUST_CHECK int pg_judge_code(struct build *b, struct bytes oid,
			     struct pg_outside *outside);

/* Refuses whatever the catalog says that this reader does not know. */
MUST_CHECK int pg_judge_unknown(struct build *b, struct bytes oid);

/* Runs the part of the probe that every table has, before anything is read. */
MUST_CHECK int pg_begin_probe(struct build *b, struct bytes schema,
			      struct bytes name);

/* Completes .probe_sql and .probe, and sets .glance_sql. */
MUST_CHECK int pg_make_probe(struct build *b, struct bytes schema,
			     struct bytes name,
			     const struct pg_outside *outside);

/* A string constant, whatever standard_conforming_strings says. */
void pg_put_literal(struct buf *out, struct bytes text);

#endif
