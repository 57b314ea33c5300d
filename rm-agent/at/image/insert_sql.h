#ifndef RM_AGENT_AT_IMAGE_INSERT_SQL_H
#define RM_AGENT_AT_IMAGE_INSERT_SQL_H

/*
 * What an INSERT's text says about the rows it will make: which value goes to
 * which column, and the condition that finds the rows by them.
 *
 * Rules
 * -----
 *  - A value counts as known only if evaluating its text again gives the same:
 *    literals, parameters, and expressions without functions that are not
 *    known to be free of surprises.
 *
 * Pure.
 */

#include "rm-agent/at/image/image_sql.h"

struct insert {
	const struct sql_script *script;
	const struct sql_statement *st;
	const struct target *target;
	const struct value *params;
	size_t n_params;
	/* For each column of the table: the place in a row of values, or
	 * SIZE_MAX. */
	size_t *places;
	size_t n_rows;      /* of values; 0 for INSERT … SELECT */
	bool zero_is_value; /* MySQL: also for AUTO_INCREMENT */
	/* MySQL, where nothing else works: rows may be found in different ways, also by any
	 * of target.uniques, none of which is partial there. */
	bool any_way;
	/* Date functions count as known values; see lookup/key_clock.h. */
	bool knows_clock;
	/* MySQL: '1' for each row of values that an expression key finds. */
	struct bytes indexed;
	bool reads_before_late; /* MySQL: no row is locked before the statement */
	bool meets_rows;        /* it has a conflict clause */
};

/* A row of it may be one that is there, or be left out for that. */
bool insert_may_meet_rows(const struct sql_statement *st);

/* E_NOMEM; E_INVALID: a column that the table does not have; *what is it. */
MUST_CHECK int insert_init(struct insert *in, const struct image_source *s,
			   const struct value *params, size_t n_params,
			   struct arena *arena, struct bytes *what);

enum insert_given {
	GIVEN_VALUE,   /* by the text */
	GIVEN_DEFAULT, /* a default that is plain SQL */
	GIVEN_NULL,
	GIVEN_AUTO,    /* the database makes up a new one */
	GIVEN_UNKNOWN, /* cannot be known before it has run */
};

/* Where a column's value of a row comes from; *expr for GIVEN_VALUE. */
enum insert_given insert_given(const struct insert *in, size_t row,
			       size_t column, const struct sql_expr **expr);

/* Whether the column's value is known, also after PostgreSQL's triggers; and if so, append
 * it. A query has the row 0. As sql_copy(). */
bool insert_knows_stored(const struct insert *in, size_t row, size_t column);
MUST_CHECK int insert_put_stored(const struct insert *in, size_t row,
				 size_t column, struct sql_binds *b,
				 struct buf *out);
/* Whether the column's value in VALUES, or its default, depends on the clock alone. */
bool insert_reads_clock(const struct insert *in, size_t row, size_t column);

/* PostgreSQL's DO NOTHING: lookups take the query's nextval() for NULL, which meets no row. */
bool insert_skips_sequences(const struct sql_script *script,
			    const struct sql_statement *st);

/* The place of the AUTO_INCREMENT column, or n_columns. */
size_t insert_auto_column(const struct table *t);
/* MySQL: how many rows of values get an AUTO_INCREMENT number from the server. */
size_t insert_count_numbered(const struct insert *in);

/* Whether the text gives the key of every row, or the key is a number that the server gives
 * to every row. With .any_way: whether each row is numbered or has a known unique key. */
bool insert_is_determined(const struct insert *in);
/* Whether the text gives a unique key of this row, as insert_is_determined() wants it. */
bool insert_row_is_determined(const struct insert *in, size_t row);
/* Append the condition that finds such a row. As sql_copy(). */
MUST_CHECK int insert_put_key(const struct insert *in, size_t row,
			      struct sql_binds *b, struct buf *out);
/* MySQL: whether the server may round or truncate a key, so that this condition misses
 * the row. */
bool insert_may_convert_key(const struct insert *in);
/* MySQL: whether the server is certain to store this row's unique key as it is given. */
bool insert_stores_key_exactly(const struct insert *in, size_t row,
			       const struct unique *u);
/* The same for one column. *out is its value, as text. */
bool insert_exact_value(const struct insert *in, size_t row, size_t column,
			struct value *out);
/* Whether the column is MySQL's CHAR or VARCHAR. */
bool insert_is_mysql_string(const struct table *t, size_t column);
/* MySQL: a query that returns a row if the table lacks the value that `row`, or any row of
 * the statement's query, gives for this unique key, and a conversion may be the cause. */
MUST_CHECK int insert_put_unmatched(const struct insert *in, size_t row,
				    const struct unique *u, struct sql_binds *b,
				    struct buf *out);
/* MySQL: the maximum of an integer type. */
uint64_t insert_highest_of_type(struct bytes type);
/* Whether the server numbers this row. */
bool insert_is_numbered(const struct insert *in, size_t row);
/* Append " AND column = value" for each key column that the row gives as a literal or a
 * parameter. As sql_copy(). */
MUST_CHECK int insert_put_given_parts(const struct insert *in, size_t row,
				      struct sql_binds *b, struct buf *out);

/*
 * Whether every row that may be in the way of this INSERT can be looked up.
 * E_UNSUPPORTED: no; *why is a sentence. *loose: how many rows of the INSERT that
 * lookup will not find afterwards; for a query, 1 stands for all.
 */
MUST_CHECK int insert_check_conflicts(const struct insert *in, size_t *loose,
				      const char **why);
/* Whether the row, or the query as row 0, has a value for each column of the key. */
bool insert_gives_key(const struct insert *in, size_t row,
		      const struct unique *u);

enum insert_match {
	MATCH_GIVEN, /* the key's values as the statement gives them */
	MATCH_STORED, /* PostgreSQL: as triggers set them, and NULLS NOT DISTINCT */
	MATCH_DETERMINED, /* as given, but each row by one key only */
};

struct insert_lookup {
	const struct unique *key;
	enum insert_match match;
	bool locks;            /* on MySQL every lookup does */
	bool one_key_suffices; /* if it finds a row for each row of values */
	bool indexed_only; /* rows that a partial index leaves out are not needed */
};

/* Append the query for the rows in the way of a single row of values, by all keys and
 * matches at once. As sql_copy(). */
MUST_CHECK int insert_put_conflicts(const struct insert *in,
				    struct insert_lookup how,
				    struct sql_binds *b, struct buf *out);
/* Collects the rows for one query from *from..to, advances *from, and returns their number. */
size_t insert_next_batch(const struct insert *in,
			 const struct insert_lookup *how, size_t *from,
			 size_t to, size_t rows[KEY_LIST_MAX]);
/* Append that query. As sql_copy(). */
MUST_CHECK int insert_put_lookup(const struct insert *in,
				 const struct insert_lookup *how,
				 const size_t *rows, size_t n,
				 struct sql_binds *b, struct buf *out);

/* MySQL: whether all rows get a CONSTANT_DEFAULT. */
bool insert_omits_constant(const struct insert *in, size_t column);
/* MySQL: append a query for the key's values: side by side for such a batch, or a row for each
 * key of the statement's query. CHAR and VARCHAR come as the bytes of UTF-8, a TIMESTAMP as
 * seconds since 1970, and an omitted constant as 0. As sql_copy(). */
MUST_CHECK int insert_put_key_values(const struct insert *in,
				     const struct unique *u, const size_t *rows,
				     size_t n, struct sql_binds *b,
				     struct buf *out);

/* Append "WITH … treaty_s (c0, c1, …) AS (query lock) ", for INSERT … SELECT. */
MUST_CHECK int insert_put_with(const struct insert *in, const char *lock,
			       struct sql_binds *b, struct buf *out);
/* Append the value that treaty_s has for the column, as the column will store it. */
void insert_put_selected(const struct insert *in, size_t column,
			 struct buf *out);
/* Append the end of a lookup. `locks`: it precedes the statement. */
void insert_put_lookup_lock(const struct insert *in, bool locks,
			    struct buf *out);

/* Whether it is one of SQLite's names for the rowid, unless a column has it. */
bool insert_names_rowid(const struct table *t, struct bytes name);

/* Whether the row gives NULL to one of these columns that is NOT NULL, which the database refuses. */
bool insert_gives_null(const struct insert *in, size_t row,
		       const size_t *columns, size_t n);

#endif
