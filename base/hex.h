#ifndef BASE_HEX_H
#define BASE_HEX_H

/*
 * Bytes as hexadecimal digits.
 *
 * Pure.
 */

#include "base/buf.h"

/* Two lower-case digits for each byte. */
void hex_put(struct buf *out, struct bytes b);
/* The value of a digit in either case, or -1. */
int hex_digit(int c);

#endif
