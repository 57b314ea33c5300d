#ifndef BASE_BYTES_H
#define BASE_BYTES_H

/* Slices and compares bytes. Case is that of ASCII, in every locale. Pure. */

#include "base/buf.h"

static inline bool ascii_is_digit(uint8_t c)
{
	return c >= '0' && c <= '9';
}

static inline uint8_t ascii_lower(uint8_t c)
{
	return c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
}

/* The rest from offset `at`, which is at most b.len. */
static inline struct bytes bytes_from(struct bytes b, size_t at)
{
	return (struct bytes){ b.data + at, b.len - at };
}

static inline bool bytes_starts(struct bytes b, const char *prefix)
{
	return bytes_has_prefix(b, bytes_of(prefix));
}

static inline bool bytes_starts_nocase(struct bytes b, const char *prefix)
{
	for (size_t i = 0; prefix[i]; i++)
		if (i == b.len ||
		    ascii_lower(b.data[i]) != ascii_lower((uint8_t)prefix[i]))
			return false;
	return true;
}

static inline bool bytes_is_nocase(struct bytes b, const char *text)
{
	return b.len == strlen(text) && bytes_starts_nocase(b, text);
}

/* Removes the first n bytes, at most b->len. */
static inline void buf_drop_front(struct buf *b, size_t n)
{
	if (n > 0)
		memmove(b->data, b->data + n, b->len - n);
	b->len -= n;
}

#endif
