#ifndef RM_AGENT_AT_SESSION_ROW_MARKS_H
#define RM_AGENT_AT_SESSION_ROW_MARKS_H

/*
 * The marks (base/wire/marks.h) of the rows that a branch has changed, and of the values that
 * a reader compares a column with. Two values that the server may take for equal get the same
 * mark, or one of them gets none.
 */

#include "undo/lock_keys.h"
#include "undo/record.h"

#define SHAPE_BITS 16

/* DDL may add, rename or convert a column under an undecided branch, which then lacks its marks.
 * So a branch has a mark for each bit of a hash of the columns. With `are_others`, this gives those
 * for the opposite bits, of which a branch with any other hash has one. */
void row_marks_shape(uint64_t table, const struct table *t, bool are_others,
		     uint64_t out[SHAPE_BITS]);

/* Whether writers mark the column's values: integers, strings, byte strings and UUIDs. */
bool row_marks_cover(enum dialect dialect, const struct column *c);
/* `column` is from mark_of_column(). False if the value has no mark. */
bool row_marks_value(enum dialect dialect, const struct column *c,
		     uint64_t column, struct value v, uint64_t *out);

/* Whether writers mark the rank of the column's values: MySQL's integers, decimals, dates and
 * DATETIME. A TIMESTAMP's rank would depend on the session's zone. */
bool row_marks_are_ordered(enum dialect dialect, const struct column *c);
/* For such a column: a row that is not below `v` has an ordinal of at least *low, and one that is not
 * above it has at most *high. False if that is not known. */
bool row_marks_ordinals(const struct column *c, struct value v, int64_t *low,
			int64_t *high);

/* Appends the marks of all images, or none if there are too many. `k` is from local_lock_keys(). */
void row_marks_put(struct buf *out, const struct lock_keys *k,
		   const struct record *r);

#endif
