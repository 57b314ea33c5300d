#ifndef UNDO_PG_ROW_H
#define UNDO_PG_ROW_H

/*
 * PostgreSQL's text form of a row, such as (1,"a ""b""",), in which capture stores
 * images and keys. An empty field without quotes is NULL.
 *
 * Pure.
 */

#include "base/arena.h"
#include "base/buf.h"
#include "undo/value.h"

/* *fields has *n values of type VALUE_TEXT or VALUE_NULL, in the arena. "()" is one NULL.
 * E_CORRUPT, E_NOMEM. */
MUST_CHECK int pg_row_parse(struct bytes text, struct arena *arena,
			    struct value **fields, size_t *n);
void pg_row_put(struct buf *out, const struct value *fields, size_t n);

#endif
