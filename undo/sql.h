#ifndef UNDO_SQL_H
#define UNDO_SQL_H

/*
 * The four statements that undo makes: SELECT, DELETE, INSERT and UPDATE of
 * rows by key, with typed parameters.
 *
 * Rules
 * -----
 *  - Each call starts a new text; the text, the parameters and the struct
 *    statement made of them are borrowed until the next one.
 *  - Values are never part of the text, except the typed scalars of MySQL's JSON
 *    and the literals of undo/mysql_text.h and undo/whole_row.h.
 */

#include "undo/image.h"

struct referrer; /* undo/compensate.h */

struct sql {
	struct buf text;
	struct arena *arena;
	const char *alias; /* in front of the table's columns; NULL: none */
	struct value *params;
	size_t n;
	size_t cap;
	bool force_primary; /* MySQL: several keys are searched by that index */
	bool no_memory;
	bool json_types; /* the record's rule: read JSON with its types */
	bool restamp; /* an UPDATE writes only the columns of sql_restamps() */
};

/* How many parameters the most modest of the databases admits. */
#define SQL_PARAMS_MAX 30000

/* The most keys for one WHERE clause. */
size_t sql_keys_max(const struct table *t);

/* Its memory is the arena's; there is nothing to give back. */
void sql_init(struct sql *s, struct arena *arena);

/* All of these: OK or E_NOMEM, and n >= 1. */
MUST_CHECK int sql_select(struct sql *s, const struct table *t,
			  const struct row *const *keys, size_t n);
/* The rows that refer to these by a foreign key: the key of the row referred to,
 * then that of the other if its table is known (`from`, else NULL). */
MUST_CHECK int sql_referring(struct sql *s, const struct table *t,
			     const struct row *const *keys, size_t n,
			     const struct referrer *r,
			     const struct table *from);
MUST_CHECK int sql_delete(struct sql *s, const struct table *t,
			  const struct row *const *keys, size_t n);
/* Locks up to `limit` rows that are equal in every column. */
MUST_CHECK int sql_select_equal(struct sql *s, const struct table *t,
				const struct row *row, size_t limit);
/* One row that is equal in every column. */
MUST_CHECK int sql_delete_equal(struct sql *s, const struct table *t,
				const struct row *row);
/* given says which columns to write, NULL for all; what is generated never
 * is. `overriding`: there is an identity column that is GENERATED ALWAYS. */
MUST_CHECK int sql_insert(struct sql *s, const struct table *t,
			  const struct row *const *rows, size_t n,
			  const bool *given, bool overriding);
/*
 * Whether a trigger's time is written once more after the UPDATE that turns `from`
 * back into `to`. A trigger that sets paid_at when the state becomes 'paid' does not
 * fire at a refund, but does at its undo. The second UPDATE changes no state, and
 * skips rows whose times are right.
 */
bool sql_restamps(const struct table *t, size_t column, const struct row *from,
		  const struct row *to);
/*
 * One UPDATE of one row, and parameters to run it for each of n rows: from[i]
 * becomes to[i]. Written are the columns in which any of them differ; at least
 * one does. Where from[i] is to[i], it has just been inserted, and written are
 * the columns that a trigger may have given another value.
 */
MUST_CHECK int sql_update(struct sql *s, const struct table *t,
			  const struct row *const *from,
			  const struct row *const *to, size_t n);
/* PostgreSQL: the same as one statement for all, in no order. */
MUST_CHECK int sql_update_all(struct sql *s, const struct table *t,
			      const struct row *const *from,
			      const struct row *const *to, size_t n);

#endif
