#include "base/hex.h"

void hex_put(struct buf *out, struct bytes b)
{
	static const char digits[] = "0123456789abcdef";
	uint8_t some[512];

	for (size_t i = 0; i < b.len;) {
		size_t n = 0;

		for (; i < b.len && n < sizeof some; i++) {
			some[n++] = (uint8_t)digits[b.data[i] >> 4];
			some[n++] = (uint8_t)digits[b.data[i] & 15];
		}
		buf_put(out, (struct bytes){ some, n });
	}
}

int hex_digit(int c)
{
	if (c >= '0' && c <= '9')
		return c - '0';
	if (c >= 'a' && c <= 'f')
		return c - 'a' + 10;
	return c >= 'A' && c <= 'F' ? c - 'A' + 10 : -1;
}
