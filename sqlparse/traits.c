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
