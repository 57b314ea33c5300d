#ifndef BASE_LOCK_KEY_H
#define BASE_LOCK_KEY_H

/*
 * A lock key names one row (resource, table, primary-key values) or one value of
 * a constraint: resource, table, names of the constrained columns, their values.
 * The second kind stands for "a row with this value exists": a foreign key
 * relies on it, a unique constraint allows it once.
 *
 * Every part is length-prefixed (u32, big-endian), so no value can be mistaken
 * for a separator; a NULL value has length 0xffffffff. Two rows have the same
 * key exactly when the bytes are equal; making equal values equal bytes (case-
 * insensitive collations, 1 and 1.0) is the business of who writes the values.
 * The columns of a constraint stand behind the table's name, a NUL before each;
 * no name has one, so no key is of both kinds.
 *
 * Pure.
 */

#include "base/buf.h"

/* Start a key; then one lock_key_value() for each primary-key column in the
 * order of the key. */
void lock_key_begin(struct buf *out, struct bytes resource, struct bytes table);
/* Or start one of a constraint; then one value for each column. Two constraints
 * over the same columns mean the same key, so everybody names them in the same
 * order: that of their bytes. n > 0. */
void lock_key_begin_constraint(struct buf *out, struct bytes resource,
			       struct bytes table, const struct bytes columns[],
			       size_t n);
void lock_key_value(struct buf *out, struct bytes value);
void lock_key_null(struct buf *out);

/* The key that stands for all held keys of a resource. Only a lock check may name it,
 * and only alone. Its table is empty, and its one value is NULL. */
void lock_key_put_whole(struct buf *out, struct bytes resource);
bool lock_key_is_whole(struct bytes key);

/* The parts of a key, borrowed from it. E_INVALID if it is not a key. */
MUST_CHECK int lock_key_parse(struct bytes key, struct bytes *resource,
			      struct bytes *table, struct bytes *values);

/* False if it is of a constraint. What is no key as above counts as a row: who
 * makes keys of its own locks rows with them. */
bool lock_key_is_row(struct bytes key);

/* A transaction's branches under capture hold one key of this table (wire/capture.h). */
#define LOCK_KEY_CAPTURE_TABLE "treaty_at.change"
bool lock_key_is_capture(struct bytes key);

/* For people: `table(1, 'x')`, of a constraint `table(id = 1)`; bytes that are not printable ASCII or UTF-8
 * come as \xNN. A key that cannot be parsed comes as hexadecimal, and capture's as
 * `(other rows)`. */
void lock_key_print(struct buf *out, struct bytes key);

#endif
