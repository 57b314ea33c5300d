#include "base/utf8.h"

static inline bool follows(uint8_t c)
{
	return (c & 0xc0) == 0x80;
}

/* Length of the well-formed character at p, of `left` > 0 bytes; or 0. */
static inline size_t length(const uint8_t *p, size_t left)
{
	uint8_t c = p[0];

	if (c < 0x80)
		return 1;
	if (c < 0xc2 || c > 0xf4 || left < 2 || !follows(p[1]))
		return 0;
	if (c < 0xe0)
		return 2;
	if (left < 3 || !follows(p[2]))
		return 0;
	if (c < 0xf0) /* neither overlong nor a surrogate */
		return (c == 0xe0 && p[1] < 0xa0) || (c == 0xed && p[1] >= 0xa0)
			       ? 0
			       : 3;
	if (left < 4 || !follows(p[3]))
		return 0;
	return (c == 0xf0 && p[1] < 0x90) || (c == 0xf4 && p[1] >= 0x90) ? 0
									 : 4;
}

size_t utf8_decode(struct bytes b, uint32_t *code)
{
	size_t n = b.len > 0 ? length(b.data, b.len) : 0;

	if (n == 0)
		return 0;
	*code = n == 1 ? b.data[0] : b.data[0] & 0x7fu >> n;
	for (size_t i = 1; i < n; i++)
		*code = *code << 6 | (b.data[i] & 0x3fu);
	return n;
}

size_t utf8_beyond_ascii(struct bytes b)
{
	size_t at = 0, n = 1;

	for (; n > 0 && at < b.len && b.data[at] >= 0x80; at += n)
		n = length(b.data + at, b.len - at);
	return at;
}

/* Whether one of eight bytes is this one; x has no byte of 0x80 or more. */
static uint64_t has(uint64_t x, uint8_t c)
{
	uint64_t v = x ^ c * 0x0101010101010101u;

	return (v - 0x0101010101010101u) & ~v;
}

size_t utf8_plain(struct bytes b)
{
	size_t n = 0;

	for (; b.len - n >= 8; n += 8) {
		uint64_t x, odd;

		memcpy(&x, b.data + n, sizeof x);
		odd = x | ((x - 0x2020202020202020u) & ~x) | has(x, '"') |
		      has(x, '\\') | has(x, 0x7f);
		if (odd & 0x8080808080808080u)
			break;
	}
	while (n < b.len && b.data[n] >= 0x20 && b.data[n] < 0x7f &&
	       b.data[n] != '"' && b.data[n] != '\\')
		n++;
	return n;
}

bool utf8_valid(struct bytes b)
{
	while (b.len > 0) {
		uint64_t eight;
		size_t n;

		/* Mostly it is ASCII. */
		if (b.len >= sizeof eight) {
			memcpy(&eight, b.data, sizeof eight);
			if (!(eight & 0x8080808080808080u)) {
				b.data += sizeof eight;
				b.len -= sizeof eight;
				continue;
			}
		}
		n = length(b.data, b.len);
		if (n == 0)
			return false;
		b.data += n;
		b.len -= n;
	}
	return true;
}

bool utf8_is_ascii(struct bytes b)
{
	for (size_t i = 0; i < b.len; i++)
		if (b.data[i] >= 0x80)
			return false;
	return true;
}

struct bytes utf8_skip_mark(struct bytes b)
{
	if (b.len < 3 || memcmp(b.data, "\xef\xbb\xbf", 3) != 0)
		return b;
	return (struct bytes){ b.data + 3, b.len - 3 };
}

bool utf8_has_utf16_mark(struct bytes b)
{
	return b.len >= 2 && (memcmp(b.data, "\xff\xfe", 2) == 0 ||
			      memcmp(b.data, "\xfe\xff", 2) == 0);
}
