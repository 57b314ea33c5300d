#include "base/decimal.h"

#include "base/bytes.h"

/* Two digits for one division. */
const char *decimal_text(char text[DECIMAL_SIZE], uint64_t n)
{
	static const char pairs[] =
		"00010203040506070809101112131415161718192021222324"
		"25262728293031323334353637383940414243444546474849"
		"50515253545556575859606162636465666768697071727374"
		"75767778798081828384858687888990919293949596979899";
	char *at = text + DECIMAL_SIZE - 1;

	*at = '\0';
	for (; n >= 10; n /= 100) {
		at -= 2;
		memcpy(at, pairs + n % 100 * 2, 2);
	}
	if (n > 0 || *at == '\0')
		*--at = (char)('0' + n);
	return at;
}

void decimal_put(struct buf *out, uint64_t n)
{
	char text[DECIMAL_SIZE];
	const char *digits = decimal_text(text, n);

	buf_put(out,
		(struct bytes){ (const uint8_t *)digits,
				(size_t)(text + sizeof text - 1 - digits) });
}

bool decimal_read(struct bytes text, uint64_t max, uint64_t *out)
{
	uint64_t n = 0;

	if (text.len == 0)
		return false;
	for (size_t i = 0; i < text.len; i++) {
		unsigned digit = (unsigned)text.data[i] - '0';

		if (digit > 9 || digit > max || n > (max - digit) / 10)
			return false;
		n = n * 10 + digit;
	}
	*out = n;
	return true;
}

uint64_t decimal_prefix(struct bytes text)
{
	uint64_t n = 0;

	for (size_t i = 0; i < text.len && ascii_is_digit(text.data[i]); i++)
		n = n * 10 + (uint64_t)(text.data[i] - '0');
	return n;
}

bool decimal_is_integer(struct bytes text)
{
	size_t first = text.len > 0 && text.data[0] == '-';

	for (size_t i = first; i < text.len; i++)
		if (!ascii_is_digit(text.data[i]))
			return false;
	return text.len > first && (text.data[first] != '0' || text.len == 1);
}
