#include "sqlparse/parser.h"

/*
 * Functions that the database must be asked about: every name in front of a
 * bracket that is neither a word of the language nor a usual function.
 */

/* Whether a call of the application's own may begin with this token's name. */
static bool may_be_own(const struct parser *p, size_t at, bool qualified)
{
	const struct token *t = &p->tokens[at];
	struct bytes text = token_text(p, t);

	if (t->kind == T_NAME || qualified)
		return true;
	if (t->kind != T_WORD || word_reserved(t->word, p->dialect))
		return false;
	return function_flags(p->dialect, text) & SQL_HAS_CALL;
}

static bool is_known(const struct sql_statement *st, const struct sql_call *c)
{
	for (size_t i = 0; i < st->n_calls; i++)
		if (bytes_equal(st->calls[i].name.text, c->name.text) &&
		    bytes_equal(st->calls[i].schema.text, c->schema.text))
			return true;
	return false;
}

/* The call whose last name is the token `at`. */
static bool add_call(struct parser *p, size_t from, size_t at)
{
	bool qualified = at >= from + 2 && p->tokens[at - 1].kind == T_DOT;
	struct sql_statement *st = p->st;
	struct sql_call call = { 0 }, *items;

	if (!may_be_own(p, at, qualified))
		return true;
	p->pos = qualified ? at - 2 : at;
	if (qualified && is_name(p, 0)) {
		if (!name_take(p, &call.schema))
			return false;
		take_token(p); /* the dot */
	}
	p->pos = at;
	if (!name_take(p, &call.name))
		return false;
	if (call.name.span.at == st->target.name.span.at ||
	    (st->prepared.text.len &&
	     call.name.span.at == st->prepared.span.at) ||
	    is_known(st, &call))
		return true;
	items = list_room(p, st->calls, st->n_calls, sizeof *items);
	if (!items)
		return false;
	st->calls = items;
	items[st->n_calls++] = call;
	return true;
}

/* MySQL: whether the name at `at` and its bracket are those of a WITH query or of a
 * derived table. PostgreSQL's functions can stand in both places. */
static bool has_column_list(const struct parser *p, size_t at, size_t to)
{
	const struct token *t = p->tokens;
	size_t end = at + 2;

	if (p->dialect != SQL_MYSQL)
		return false;
	while (end < to && (t[end].kind == T_NAME || t[end].kind == T_WORD ||
			    t[end].kind == T_COMMA))
		end++;
	if (end == to || t[end].kind != T_RIGHT)
		return false;
	return (at > 0 && t[at - 1].kind == T_RIGHT) ||
	       (end + 2 < to && t[end + 1].kind == T_WORD &&
		t[end + 1].word == W_AS && t[end + 2].kind == T_LEFT);
}

bool find_calls(struct parser *p, size_t from, size_t to)
{
	for (size_t at = from; at + 1 < to; at++) {
		enum token_kind kind = p->tokens[at].kind;

		if ((kind == T_WORD || kind == T_NAME) &&
		    p->tokens[at + 1].kind == T_LEFT &&
		    !has_column_list(p, at, to) && !add_call(p, from, at))
			return false;
	}
	return true;
}
