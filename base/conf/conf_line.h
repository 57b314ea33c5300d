#ifndef BASE_CONF_LINE_H
#define BASE_CONF_LINE_H

/*
 * A line of a configuration file as people and their editors write it.
 *
 *     data_dir = "/srv/the data"   # on the fast disk
 *
 * Rules
 * -----
 *  - Behind a value, '#' or ';' after a blank begins a comment.
 *  - Quotes around a value are no part of it, and keep what is between them.
 *    Typographic ones are quotes, too: a word processor made them.
 *  - A no-break space, or another blank of Unicode, is a blank; so is a
 *    byte-order mark.
 *
 * Pure.
 */

#include "base/buf.h"

/* Behind the blanks that it begins with. */
const char *conf_skip_blanks(const char *text);

/*
 * The value in the rest of a line. OK, or E_INVALID and *why: a quote that is
 * not closed, or more behind it. Errors of memory are the buffer's.
 */
MUST_CHECK int conf_value(struct buf *out, const char *text, const char **why);

#endif
