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
	SQL_NEW_UUID = 1 << 11,         /* PostgreSQL; with SQL_RANDOM */
};

/* The bits of enum sql_trait that the span has. */
unsigned sql_traits(const struct sql_script *script, struct sql_span span);

/* What a value depends on, beside constants and parameters. */
enum sql_input {
	/* The statement's time, or a PostgreSQL setting. */
	SQL_INPUT_CLOCK = 1 << 0,
	/* PostgreSQL: a new UUID, and nextval(), in no clause that chooses rows. */
	SQL_INPUT_UUID = 1 << 1,
	SQL_INPUT_SEQUENCE = 1 << 2,
	SQL_INPUT_ROWS = 1 << 3,     /* a column or a subquery */
	SQL_INPUT_CALL = 1 << 4,     /* a function that is not known here */
	SQL_INPUT_VOLATILE = 1 << 5, /* anything else, such as a variable */
};

/* The bits of enum sql_input for a value of an INSERT, or for its query. */
unsigned sql_inputs(const struct sql_script *script, struct sql_span span);

/* The span's first call of that function, with schema and arguments; len 0: none. */
struct sql_span sql_find_call(const struct sql_script *script,
			      struct sql_span span, const char *name);

/* Whether the span calls a function of that name, in any schema and letter case. */
bool sql_calls(const struct sql_script *script, struct sql_span span,
	       const struct sql_call *call);

/* The next variable that *rest assigns, as written; *rest is advanced past it. Empty if
 * there is none. */
struct bytes sql_next_assigned(const struct sql_script *script,
			       struct sql_span *rest);

#endif
