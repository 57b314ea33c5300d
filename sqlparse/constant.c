#include "sqlparse/parser.h"

#include <strings.h>

/*
 * Finds constants whose value depends on when, or under which settings, the server
 * parses them. The parser does not know a string's type, so it errs towards yes.
 */

/* PostgreSQL: dates, intervals and money need a digit or one of the special words;
 * arrays, ranges, XML and escapes need punctuation. */
static bool is_plain_text(struct bytes text)
{
	static const char *const special[] = { "now", "today", "tomorrow",
					       "yesterday" };

	for (size_t i = 0; i < text.len; i++) {
		const char *rest = (const char *)text.data + i;
		const uint8_t lower = text.data[i] | 0x20;

		if ((lower < 'a' || lower > 'z') && !strchr("' _-%", *rest))
			return false;
		for (size_t k = 0; k < ARRAY_LEN(special); k++) {
			size_t len = strlen(special[k]);

			if (*special[k] == (char)lower && len <= text.len - i &&
			    strncasecmp(rest, special[k], len) == 0)
				return false;
		}
	}
	return true;
}

/* MySQL converts a timestamp that ends in +hh:mm or -hh:mm to the session's time zone. */
static bool has_zone_offset(struct bytes text)
{
	for (size_t i = 0; i + 3 < text.len; i++)
		if ((text.data[i] == '+' || text.data[i] == '-') &&
		    text.data[i + 3] == ':')
			return true;
	return false;
}

static bool is_equals_sign(const struct sql_script *s, const struct token *t)
{
	return t->kind == T_OP && t->len == 1 && s->text.data[t->at] == '=';
}

bool constant_is_unstable(const struct sql_script *s,
			  const struct token *tokens, size_t n, size_t i)
{
	const struct token *t = &tokens[i];
	const struct bytes text = { s->text.data + t->at, t->len };

	if (s->dialect != SQL_POSTGRES)
		return s->dialect == SQL_MYSQL && t->kind == T_STRING &&
		       has_zone_offset(text);
	if (t->kind == T_STRING)
		return !is_plain_text(text);
	/* transform_null_equals */
	return t->kind == T_WORD && t->word == W_NULL &&
	       ((i > 0 && is_equals_sign(s, t - 1)) ||
		(i + 1 < n && is_equals_sign(s, t + 1)));
}
