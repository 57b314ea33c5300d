#ifndef SQLPARSE_TRAITS_H
#define SQLPARSE_TRAITS_H

/*
 * Tells what happens if a part of a statement is evaluated twice: whether its value may
 * differ, and which side effects repeat. Only the text is examined, not the bodies of
 * views and functions.
 *
 * Pure.
 */

#include "sqlparse/sql.h"

enum sql_trait {
	/* MySQL's NOW() and its synonyms, which follow the variable `timestamp`. */
	SQL_READS_TIMESTAMP = 1 << 0,
	/* A MySQL variable, or LAST_INSERT_ID(). */
	SQL_READS_VARIABLE = 1 << 1,
	/* Depends on the time, on other sessions or on the previous statement. */
	SQL_VARIES = 1 << 2,
	SQL_RANDOM = 1 << 3,
	SQL_USES_SEQUENCE = 1 << 4,
	SQL_SETS_VARIABLE = 1 << 5,  /* @x := … */
	SQL_SETS_INSERT_ID = 1 << 6, /* LAST_INSERT_ID(x) */
	/* Has an effect that a rollback undoes. */
	SQL_WRITES = 1 << 7,
	/* Has an effect that outlasts a rollback: nextval(), a session's lock. */
	SQL_IRREVERSIBLE = 1 << 8,
	SQL_QUERIES = 1 << 9,           /* has a subquery */
	SQL_READS_LAST_VALUE = 1 << 10, /* currval(), lastval() */
};

/* The bits of enum sql_trait that the span has. */
unsigned sql_traits(const struct sql_script *script, struct sql_span span);

/* Whether the span calls a function of that name, in any schema and letter case. */
bool sql_calls(const struct sql_script *script, struct sql_span span,
	       const struct sql_call *call);

/* The next variable that *rest assigns, as written; *rest is advanced past it. Empty if
 * there is none. */
struct bytes sql_next_assigned(const struct sql_script *script,
			       struct sql_span *rest);

#endif
