#ifndef BASE_UTF8_H
#define BASE_UTF8_H

/*
 * UTF-8 as RFC 3629 has it: no overlong form, no surrogate, nothing above
 * U+10FFFF.
 *
 * Pure.
 */

#include "base/base.h"

/* Length of the character at the beginning of b (1 to 4), and which one it is;
 * 0 if b is empty or does not begin with a well-formed one. */
size_t utf8_decode(struct bytes b, uint32_t *code);

/* Without the byte-order mark that some editors put in front. */
struct bytes utf8_skip_mark(struct bytes b);

/* Whether b begins with UTF-16's byte-order mark, as a file that Windows PowerShell
 * has written does. */
bool utf8_has_utf16_mark(struct bytes b);
#define UTF8_NOT_UTF16 "is UTF-16; save it as UTF-8"

/* How many bytes at the beginning of b are well-formed characters other than
 * those of ASCII. */
size_t utf8_beyond_ascii(struct bytes b);

/* How many bytes at the beginning of b are printable ASCII other than quotes and
 * backslashes: what a string of JSON has as it is. */
size_t utf8_plain(struct bytes b);

/* Every byte belongs to a well-formed character. */
bool utf8_valid(struct bytes b);
/* Every byte is below 0x80, so it means the same in every supported encoding. */
bool utf8_is_ascii(struct bytes b);

#endif
