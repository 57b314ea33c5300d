#ifndef RM_AGENT_AT_READ_NAMED_ROWS_H
#define RM_AGENT_AT_READ_NAMED_ROWS_H

/*
 * The tables that a statement reads, the rows that it names there by a key, and the lock keys that
 * their writers take. A row need not exist. Only MySQL uses other keys than the primary one.
 * Failures set the connection's error.
 */

#include "rm-agent/at/image/work.h"
#include "rm-agent/at/text/equalities.h"

#define KEY_PARTS_MAX 32 /* MariaDB's limit; MySQL's is 16 */

/* A key of work.target, and the values that the statement gives it. */
struct named_key {
	size_t index; /* 0: the primary key; else 1 + its place in cat.uniques */
	const size_t *columns;
	size_t n_columns;
	struct buf values; /* of struct value, row after row */
	size_t n_rows;
	const struct value_key *
		foreign; /* if set, the columns are this foreign key's, and .index is 0 */
};

/* ---- the tables ---- */

/* A work for the catalog's queries, which leaves the statement's own target alone. */
struct work named_rows_work(const struct work *statement);
/* The statement's .reads, and behind them its target if a condition chooses the written rows. */
size_t named_rows_count_tables(const struct sql_statement *st);
/* Whether a subquery locks the table with SKIP LOCKED, as a job queue's write does. */
bool named_rows_are_skipped(const struct sql_statement *st,
			    const struct sql_table *table);
bool named_rows_has_reason(const struct target *target, enum catalog_code code);

/* PostgreSQL answers no query in a failed transaction, or during a COPY. On SQLite a query would
 * replace the statement's error. Then a table must be in the cache. */
bool named_rows_may_query(const struct work *w);
/* Leaves work.target NULL if no global transaction can hold a row of the table. */
MUST_CHECK int named_rows_load_target(struct work *w,
				      const struct sql_table *table);
/* Sets *is_read if the statement reads a table in a database that is served; else leaves it alone.
 * It may read the catalog. */
MUST_CHECK int named_rows_detect(struct treaty_at *at,
				 const struct sql_statement *st, bool *is_read);

/* ---- their rows ---- */

void named_key_init(struct named_key *k, const struct work *w, size_t index);
void named_key_add_row(struct named_key *k, const struct value *row);
const struct value *named_key_row(const struct named_key *k, size_t i);
struct value named_key_value(const struct work *w, const struct equality *e);
/* Loads the table, and finds its first key that the conditions give in full; else .n_rows is 0. */
MUST_CHECK int named_key_find(struct work *w, struct equalities *e,
			      const struct sql_table *table,
			      struct named_key *k);

/* False if the values are their own lock texts: integers of a primary key, and strings of one that
 * PostgreSQL or SQLite compares by its bytes. */
bool named_key_needs_lookup(const struct table *t, const struct named_key *k);
/* Adds the key of a row, or of a unique value, as writers take it. */
MUST_CHECK int named_key_add_lock(struct work *w, const struct named_key *k,
				  const struct value *texts,
				  struct lock_keys *keys);

/* The rows of an INSERT's VALUES; 1 for a statement with assignments. */
size_t named_rows_count_written(const struct sql_statement *st);
/* The expression that an UPDATE, or an INSERT's i-th row, gives the column; empty if none. */
struct sql_span named_rows_written_span(const struct work *w, size_t i,
					size_t column);

#endif
