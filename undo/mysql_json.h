#ifndef UNDO_MYSQL_JSON_H
#define UNDO_MYSQL_JSON_H

/*
 * Exact images of MySQL's JSON columns.
 *
 * MySQL stores a document in a binary form whose scalars keep their SQL types:
 * DECIMAL, DATE, BLOB and others. The document's text loses those types, and
 * parsing it again turns the decimal 19.90 into the double 19.9. No client can
 * read or write the binary form. An image therefore holds the text and, if the
 * text alone would not restore it, a list of the scalars that need more:
 *
 *   {"price": 19.90}
 *   -- types: {"$.\"price\"": ["DECIMAL", 19.90]}
 *
 * A record with such a list has the rule "json_types" (undo/record.h).
 * MariaDB's JSON is plain text and never gets here. Pure.
 */

#include "undo/record.h"

/* SQL that reads a column in that form, as UTF-8 bytes. "%C" stands for the
 * column, as in the catalog's .read. */
extern const char mysql_json_read[];
/* The same with this column in the place of "%C". `alias` may be NULL. */
void mysql_json_put_read(struct buf *out, const char *alias,
			 struct bytes column);

bool mysql_json_is(const struct table *t, size_t column);
/* Whether any value of the image has a list of types. */
bool mysql_json_has_types(const struct image *img);

/* Appends SQL for the exact value. It has one placeholder, whose parameter is
 * returned. */
struct value mysql_json_put_value(struct buf *out, struct value v);

/*
 * Checks the items of the record from `first` on. E_UNSUPPORTED: undoing them
 * would have to write a scalar that no SQL can produce; *why says which.
 */
MUST_CHECK int mysql_json_check(const struct record *r, size_t first,
				struct buf *why);

#endif
