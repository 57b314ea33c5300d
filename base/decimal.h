#ifndef BASE_DECIMAL_H
#define BASE_DECIMAL_H

/*
 * Numbers in decimal digits. Ids and counts are most of what an answer consists
 * of, and printf() is slow at them.
 *
 * Pure.
 */

#include "base/buf.h"

#define DECIMAL_SIZE 21 /* of the longest, with its NUL */

/* Its digits, with a NUL, at the end of `text`; where they begin. */
const char *decimal_text(char text[DECIMAL_SIZE], uint64_t n);
/* Append them. */
void decimal_put(struct buf *out, uint64_t n);

/* False unless the text is one or more digits whose value is at most `max`. */
bool decimal_read(struct bytes text, uint64_t max, uint64_t *out);
/* The value of the leading digits, modulo 2^64; 0 if there are none. */
uint64_t decimal_prefix(struct bytes text);
/* Is it an integer as a database prints it: no plus sign, leading zero or -0? */
bool decimal_is_integer(struct bytes text);

#endif
