#ifndef TC_DOOR_HTTP_FIND_CSV_H
#define TC_DOOR_HTTP_FIND_CSV_H

/*
 * Writes the members of JSON objects as the cells of CSV (RFC 4180).
 *
 * A spreadsheet takes a cell for a formula, a number or a date by its content, quoted or
 * not. So a string that could be one gets an apostrophe in front. So does one that begins
 * with an apostrophe, so that a program can restore the exact text.
 *
 * A spreadsheet that splits at semicolons or tabs ignores our quotes, so a formula after
 * one of these, or after a line break, gets an apostrophe as well.
 *
 * Pure.
 */

#include "base/buf.h"

#define CSV_COLUMNS_MAX 20

struct csv_column {
	const char *member;
	bool trusted; /* treatyd makes its text, which needs no apostrophe */
};

/* Both put a comma behind each cell, and leave the row's last cell to the caller. */
void csv_put_heads(struct buf *out, const struct csv_column *columns, size_t n);
void csv_put_object(struct buf *out, const struct csv_column *columns, size_t n,
		    struct bytes object);

#endif
