#include "tc/door/http/value.h"

#include "base/decimal.h"

static bool append_digit(uint64_t *n, uint64_t digit, uint64_t max)
{
	if (digit > max || *n > (max - digit) / 10)
		return false;
	*n = *n * 10 + digit;
	return true;
}

bool http_number(struct bytes text, uint64_t max, uint64_t *number)
{
	return decimal_is_integer(text) && decimal_read(text, max, number);
}

/* What stands behind the "e" of a JSON number; it saturates far beyond the length of
 * any body. */
static int64_t exponent_of(struct bytes text)
{
	int64_t n = 0;

	for (size_t i = 0; i < text.len && n < INT64_MAX / 100; i++)
		if (text.data[i] >= '0')
			n = n * 10 + (text.data[i] - '0');
	return text.data[0] == '-' ? -n : n;
}

bool http_json_integer(struct bytes value, uint64_t max, uint64_t *number)
{
	size_t end = 0;
	int64_t whole = 0; /* digits in front of the point */
	bool point = false;
	uint64_t n = 0;

	if (value.len == 0 || value.data[0] < '0' || value.data[0] > '9')
		return false;
	for (; end < value.len && (value.data[end] | 0x20) != 'e'; end++) {
		point = point || value.data[end] == '.';
		whole += !point;
	}
	if (end < value.len)
		whole += exponent_of((struct bytes){ value.data + end + 1,
						     value.len - end - 1 });
	for (size_t i = 0; i < end; i++) {
		uint64_t digit = (uint64_t)value.data[i] - '0';

		if (value.data[i] == '.')
			continue;
		if (whole-- > 0 ? !append_digit(&n, digit, max) : digit != 0)
			return false;
	}
	for (; whole > 0 && n > 0; whole--)
		if (!append_digit(&n, 0, max))
			return false;
	*number = n;
	return true;
}

bool http_flag(struct bytes text, bool *flag)
{
	*flag = bytes_equal(text, BYTES("true")) ||
		bytes_equal(text, BYTES("1"));
	return *flag || bytes_equal(text, BYTES("false")) ||
	       bytes_equal(text, BYTES("0"));
}

/* How many bytes of a blank the text begins, or ends, with. */
static size_t blank_at(struct bytes text, bool end)
{
	static const struct bytes blanks[] = {
		{ (const uint8_t *)" ", 1 },
		{ (const uint8_t *)"\t", 1 },
		{ (const uint8_t *)"\r", 1 },
		{ (const uint8_t *)"\n", 1 },
		{ (const uint8_t *)"\xc2\xa0", 2 },     /* no-break */
		{ (const uint8_t *)"\xe2\x80\x8b", 3 }, /* zero width */
		{ (const uint8_t *)"\xe3\x80\x80", 3 }, /* ideographic */
		{ (const uint8_t *)"\xef\xbb\xbf", 3 }, /* byte-order mark */
	};

	for (size_t i = 0; i < ARRAY_LEN(blanks); i++) {
		size_t n = blanks[i].len;

		if (text.len >= n &&
		    memcmp(text.data + (end ? text.len - n : 0), blanks[i].data,
			   n) == 0)
			return n;
	}
	return 0;
}

struct bytes http_trim(struct bytes text)
{
	size_t n;

	while ((n = blank_at(text, false)) > 0) {
		text.data += n;
		text.len -= n;
	}
	while ((n = blank_at(text, true)) > 0)
		text.len -= n;
	return text;
}
