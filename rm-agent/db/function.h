#ifndef RM_AGENT_DB_FUNCTION_H
#define RM_AGENT_DB_FUNCTION_H

/*
 * What the database knows about a function that a statement calls: may it
 * write rows that no image sees?
 *
 *  - PostgreSQL: those of the database itself write nothing, but for a list.
 *    Of the others a volatile one may; who declares a function STABLE or
 *    IMMUTABLE says that it does not, though it can call one that does.
 *  - MySQL: a stored function may unless it is declared NO SQL or READS SQL
 *    DATA.
 *  - SQLite has functions of the program only; they cannot write by SQL.
 */

#include "rm-agent/db/db.h"

struct sql_call;
struct sql_statement;

/* How a stored function reads tables. Of several, the highest counts. On PostgreSQL it is nothing
 * or unknown. */
enum function_reads {
	FUNCTION_READS_NOTHING,
	FUNCTION_READS_AS_CALLER, /* by subqueries, which lock unless a SELECT calls it */
	FUNCTION_READS_UNKNOWN,
	FUNCTION_READS_SNAPSHOT, /* by a SELECT statement or a cursor */
};

/* About all functions that a call's name may mean. */
struct function_facts {
	enum function_reads reads;
	bool may_write;
	bool locks; /* it takes an advisory lock, or on MySQL has a locking read or GET_LOCK() */
	bool stored;            /* MySQL: it is a stored function */
	bool overloads_builtin; /* PostgreSQL: one of them is built in */
	bool may_set; /* PostgreSQL: one may change the session's settings */
};

/* A name that is no function's writes nothing. A function with a common name, which is
 * mostly a stand-in for that of another database, is also cleared by its body; see
 * function_search.h. Codes as db_exec(). */
MUST_CHECK int function_look_up(struct db *db, const struct sql_call *call,
				struct arena *arena,
				struct function_facts *out);

/* PostgreSQL: whether the server finds no built-in function for the arguments of the call.
 * Nothing runs, and the transaction stays usable. Codes as db_exec(). */
MUST_CHECK int function_needs_overload(struct db *db,
				       const struct sql_statement *st,
				       const struct sql_call *call,
				       struct arena *arena, bool *needs);

#endif
