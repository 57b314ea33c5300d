#include "rm-agent/calls/header.h"

#include "base/bytes.h"
#include "base/hex.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/random.h>

uint64_t header_random(void)
{
	uint64_t n;

	/* treaty_open() has drawn some, and after that such a short read cannot fail. */
	REQUIRE(getrandom(&n, sizeof n, 0) == sizeof n);
	return n;
}

bool header_method_may_write(const char *method)
{
	const struct bytes m = bytes_of(method);

	return !bytes_is_nocase(m, "GET") && !bytes_is_nocase(m, "HEAD") &&
	       !bytes_is_nocase(m, "OPTIONS");
}

bool header_is(const char *value, const char *expected)
{
	return value && expected[0] && strcmp(value, expected) == 0;
}

void header_new_token(char out[TOKEN_LEN + 1], bool may_write)
{
	(void)snprintf(out, TOKEN_LEN + 1, "%c%016" PRIx64,
		       may_write ? 'w' : 'r', header_random());
}

/* 16 hex digits in lower case. */
static bool read_number(const char *text, uint64_t *out)
{
	if (strspn(text, "0123456789abcdef") != 16)
		return false;
	*out = 0;
	for (size_t i = 0; i < 16; i++)
		*out = *out << 4 | (uint64_t)hex_digit(text[i]);
	return true;
}

bool header_is_token(const char *value)
{
	uint64_t ignored;

	return value && (value[0] == 'r' || value[0] == 'w') &&
	       read_number(value + 1, &ignored) && value[TOKEN_LEN] == '\0';
}

bool header_read_receipt(const char *value, const char *token,
			 uint64_t keys[RECEIPT_KEYS_MAX], size_t *n_keys)
{
	static const char prefix[] = " " CALL_KEY_PREFIX;
	size_t n = 0;

	if (!value || strncmp(value, token, TOKEN_LEN) != 0)
		return false;
	for (value += TOKEN_LEN; *value; value += 1 + CALL_KEY_LEN)
		if (n == RECEIPT_KEYS_MAX ||
		    strncmp(value, prefix, sizeof prefix - 1) != 0 ||
		    !read_number(value + sizeof prefix - 1, &keys[n++]))
			return false;
	*n_keys = n;
	return true;
}

void header_append_name(char *out, const char *text)
{
	size_t len = strlen(out);

	for (; *text && *text != '?' && *text != '#' && len < ROUTE_MAX; text++)
		out[len++] = (char)(*text >= ' ' && *text <= '~' ? *text : '?');
	out[len] = '\0';
}
