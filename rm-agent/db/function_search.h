#ifndef RM_AGENT_DB_FUNCTION_SEARCH_H
#define RM_AGENT_DB_FUNCTION_SEARCH_H

/*
 * Finds a function that may write among those that the database calls by itself:
 * for a view, a row security policy, a default, a check or an index.
 *
 * A function that its declaration does not clear (see function.h) is harmless if
 * its body is SQL or PL/pgSQL without a statement that writes, and the same holds
 * for the functions and views that the body names.
 */

#include "base/buf.h"
#include "rm-agent/db/function.h"

enum function_found {
	FUNCTION_NONE,
	FUNCTION_WRITER, /* .schema and .name are those of a function … */
	FUNCTION_UNSEEN, /* … or of a view whose definition this user cannot read */
};

struct function_search {
	struct db *db;
	struct arena *arena;
	/* May be NULL. A function for which it returns true is skipped. */
	bool (*trusts)(const void *ctx, struct bytes schema, struct bytes name);
	const void *ctx;

	enum function_found found;
	struct bytes schema, name;
	/* Of the functions that a view calls; on PostgreSQL also of a view or policy itself. */
	enum function_reads reads;
	bool locks;               /* MySQL: see function_facts */
	bool calls_stored;        /* MySQL: a view calls a stored function */
	struct bytes view_schema; /* MySQL: of the view that was asked about */
	/* PostgreSQL: the oids that the result depends on, each behind a comma.
	 * They add up over all searches; the caller initialises both. */
	struct buf functions, relations;
	/* May be NULL. Gets ",oid:xmin" for each function, as of when it was read. */
	struct buf *versions;
};

/* What a query of this table or view calls. `schema` may be empty; a name that
 * does not exist calls nothing. Codes as db_exec(). */
MUST_CHECK int function_search_relation(struct function_search *s,
					struct bytes schema, struct bytes name);

/* PostgreSQL: the same from oids, separated by commas. Codes as db_exec(). */
MUST_CHECK int function_search_oids(struct function_search *s,
				    struct bytes functions,
				    struct bytes relations);

struct sql_call;

/* MySQL: the same for a call of a stored function in that schema. Codes as db_exec(). */
MUST_CHECK int function_search_stored(struct function_search *s,
				      struct bytes schema,
				      const struct sql_call *call);

/* MySQL: raises *reads to that of a stored function and its callees. Codes as db_exec(). */
MUST_CHECK int function_search_reads(struct function_search *s,
				     const struct sql_call *call,
				     enum function_reads *reads);

#endif
