#include "sqlparse/traits.h"

#include "sqlparse/parser.h"

/* The token list ends with T_END or T_BAD, so each token of a span has a successor. */
static const struct token *first_token(const struct sql_script *s,
				       struct sql_span span)
{
	return &s->tokens->cut.items[tokens_find(&s->tokens->cut, span.at)];
}

static bool in_span(const struct token *t, struct sql_span span)
{
	return t->kind != T_END && t->kind != T_BAD &&
	       t->at < span.at + span.len;
}

static struct bytes unquoted(const struct sql_script *s, const struct token *t)
{
	size_t quote = t->kind == T_NAME && t->len >= 2;

	return (struct bytes){ s->text.data + t->at + quote,
			       t->len - 2 * quote };
}

static bool spells(const struct sql_script *s, const struct token *t,
		   struct bytes text)
{
	return sql_same_name(SQL_SQLITE, unquoted(s, t), text);
}

static bool is_assigned(const struct sql_script *s, const struct token *t)
{
	return t->kind == T_VARIABLE && t[1].kind == T_OP &&
	       spells(s, &t[1], BYTES(":="));
}

static unsigned name_traits(const struct sql_script *s, const struct token *t)
{
	struct bytes name = unquoted(s, t);

	if (t->kind == T_WORD && (t->word == W_SELECT || t->word == W_TABLE))
		return SQL_QUERIES;
	if (t[1].kind == T_LEFT) {
		unsigned traits = function_traits(s->dialect, name);

		return t[2].kind == T_RIGHT
			       ? traits & ~(unsigned)SQL_SETS_INSERT_ID
			       : traits;
	}
	if (t->kind != T_WORD)
		return 0;
	if (t->word == W_TABLESAMPLE && s->dialect == SQL_POSTGRES)
		return SQL_RANDOM;
	if (t->word == W_SKIP && t[1].word == W_LOCKED)
		return SQL_VARIES;
	/* MariaDB: NEXT VALUE FOR s, PREVIOUS VALUE FOR s */
	if (t[1].word == W_VALUE && t[2].word == W_FOR) {
		if (spells(s, t, BYTES("next")))
			return function_traits(s->dialect, BYTES("nextval"));
		if (spells(s, t, BYTES("previous")))
			return function_traits(s->dialect, BYTES("lastval"));
	}
	return bare_word_flags(s->dialect, name) & SQL_HAS_VOLATILE
		       ? function_traits(s->dialect, name)
		       : 0;
}

unsigned sql_traits(const struct sql_script *s, struct sql_span span)
{
	unsigned traits = 0;

	for (const struct token *t = first_token(s, span); in_span(t, span);
	     t++) {
		if (t->kind == T_WORD || t->kind == T_NAME)
			traits |= name_traits(s, t);
		else if (t->kind == T_VARIABLE)
			traits |= is_assigned(s, t) ? SQL_SETS_VARIABLE
						    : SQL_READS_VARIABLE;
	}
	return traits;
}

bool sql_calls(const struct sql_script *s, struct sql_span span,
	       const struct sql_call *call)
{
	struct bytes name = unquoted(s, first_token(s, call->name.span));

	for (const struct token *t = first_token(s, span); in_span(t, span);
	     t++)
		if (t[1].kind == T_LEFT && spells(s, t, name))
			return true;
	return false;
}

struct bytes sql_next_assigned(const struct sql_script *s,
			       struct sql_span *rest)
{
	for (const struct token *t = first_token(s, *rest); in_span(t, *rest);
	     t++) {
		if (!is_assigned(s, t))
			continue;
		rest->len -= t[1].at - rest->at;
		rest->at = t[1].at;
		return unquoted(s, t);
	}
	return BYTES("");
}

/* ---- constants that depend on the time or settings of their parsing ---- */

/* PostgreSQL: dates, intervals and money need a digit or one of the special words;
 * arrays, ranges, XML and escapes need punctuation. The parser does not know a
 * string's type, so it must assume any of them. */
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
			    sql_same_name(SQL_SQLITE,
					  (struct bytes){ text.data + i, len },
					  bytes_of(special[k])))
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
