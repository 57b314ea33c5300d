#ifndef BASE_SHELL_H
#define BASE_SHELL_H

/*
 * Quotes text for the commands that Treaty prints for an operator to run.
 *
 * Pure.
 */

#include "base/buf.h"

/* Appends the text as one word of a POSIX shell, in single quotes. */
void shell_put_quoted(struct buf *out, struct bytes text);
/* The same, but a word that needs no quotes gets none. */
void shell_put_word(struct buf *out, struct bytes text);

#endif
