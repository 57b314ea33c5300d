#ifndef UNDO_MYSQL_TEXT_H
#define UNDO_MYSQL_TEXT_H

/*
 * Exact images of the text, ENUM and SET columns of MariaDB and MySQL.
 *
 * An image holds text as UTF-8, which does not identify every stored value:
 * cp1251 has no character for 0x98, cp932 has two codes for some characters,
 * and an ENUM's error value reads like an empty member. The image query checks
 * each value on the server. If the text would not restore it, the query appends
 * the byte 0xFF, which UTF-8 never uses, and a literal that does:
 *
 *   _cp1251 X'D098'   the stored bytes
 *   0                 the index of an ENUM, or the bits of a SET
 *
 * Statements use that literal in place of a parameter. A record that holds one
 * has the rule "stored_text" (undo/record.h). Pure.
 */

#include "undo/image.h"

#define MYSQL_TEXT_MARK 0xff

/* Appends SQL that reads column `c` in that form, as bytes. `name` is SQL for the
 * column. Without c->charset, it reads the UTF-8 text alone. */
void mysql_text_put_read(struct buf *out, const struct column *c,
			 const char *name);

/* Whether a column's values need the check; see column.charset. */
bool mysql_text_needs_check(struct bytes type, struct bytes charset);
/* Whether the name can stand in SQL as that of a character set. */
bool mysql_text_is_charset(struct bytes name);

/* The value's literal, which is safe to paste into SQL; empty if it has none. */
struct bytes mysql_text_literal(struct value v);
/* The value without its literal. */
struct value mysql_text_plain(struct value v);
/* Whether the server could not return the literal, because it exceeds
 * max_allowed_packet. */
bool mysql_text_is_too_long(const struct column *c, struct value v);

/* Whether any value of the row, which may be NULL, has a literal. */
bool mysql_text_in_row(const struct table *t, const struct row *row);
/* Whether any key of a MariaDB or MySQL image has one. */
bool mysql_text_in_keys(const struct image *img);

#endif
