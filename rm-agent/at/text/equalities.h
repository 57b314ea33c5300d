#ifndef RM_AGENT_AT_TEXT_EQUALITIES_H
#define RM_AGENT_AT_TEXT_EQUALITIES_H

/*
 * Finds the values with which a statement compares a table's columns: by =, <=>, IN or = ANY,
 * also as rows, under AND in the WHERE of the table's own query. Unlike sql_statement.equals,
 * it covers subqueries, and literals with an introducer. It also finds the bounds that <, >, <=,
 * >= and BETWEEN set there.
 *
 * Pure.
 */

#include "base/arena.h"
#include "rm-agent/at/text/scan.h"

struct equality {
	struct bytes column;
	enum sql_simple
		simple; /* SQL_NUMBER, SQL_STRING, SQL_BYTES or SQL_PARAM */
	struct bytes text;
	size_t param;
	bool is_binary; /* SQL_STRING behind _binary */
	/* The first token of its (a, b) row of values, or 0. Only values of one row go together. */
	size_t row;
	bool is_array;   /* PostgreSQL: it is an array of the values */
	bool is_partial; /* its IN list also has a value that is no constant */
};

/* The column equals one of another of the statement's tables. */
struct column_join {
	struct bytes column, other_column;
	const struct sql_table *other_table;
};

/* The column is not below the value, or not above it. */
struct column_bound {
	struct equality value;
	bool is_low;
};

#define COLUMN_JOINS_MAX  4
#define COLUMN_BOUNDS_MAX 8

struct equalities {
	const struct sql_statement *st;
	const struct sql_options *options;
	struct arena *arena;
	struct scan scan;     /* it borrows the script's tokens */
	struct bytes table;   /* as the statement calls it */
	bool needs_qualifier; /* an unqualified column may be another table's */
	struct equality *items;
	size_t n;
	struct column_join joins[COLUMN_JOINS_MAX];
	size_t n_joins;
	struct column_bound bounds[COLUMN_BOUNDS_MAX];
	size_t n_bounds;
	int error; /* OK or E_NOMEM, after any call */
};

/* Results live in the arena. */
void equalities_init(struct equalities *e, const struct sql_statement *st,
		     const struct sql_options *options, struct arena *arena);
/* Replaces .items, .joins and .bounds by those of one of the statement's tables, in the order of the text. */
void equalities_find(struct equalities *e, const struct sql_table *table);
/* After that, adds those in the ON of each JOIN whose result needs no other row of the table. */
void equalities_add_joins(struct equalities *e, const struct sql_table *table);
/* Whether the span is one constant other than NULL, or one parameter. */
bool equalities_read_value(struct equalities *e, struct sql_span span,
			   struct equality *out);

#endif
