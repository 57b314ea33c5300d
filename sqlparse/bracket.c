#include "sqlparse/parser.h"

/*
 * What stands in brackets and between CASE and END: tokens of no importance,
 * but for sub-queries, calls and names.
 */

void note_name(struct parser *p, const struct token *t)
{
	struct bytes name = token_text(p, t);
	bool qualified = t > p->tokens && t[-1].kind == T_DOT;

	if (t->kind == T_NAME && name.len >= 2)
		name = (struct bytes){ name.data + 1, name.len - 2 };
	if (is_kind(p, T_LEFT) && t->kind == T_WORD && !qualified &&
	    is_deterministic(p, name))
		return;
	if (is_kind(p, T_LEFT))
		p->flags |= function_flags(p->dialect, name);
	else if (t->kind == T_NAME)
		p->flags |= SQL_HAS_COLUMN;
	else if (t->word == W_DEFAULT)
		p->flags |= SQL_HAS_DEFAULT;
	else
		p->flags |= bare_word_flags(p->dialect, name);
}

bool is_literal_prefix(const struct parser *p, const struct token *t)
{
	return p->dialect == SQL_MYSQL && t->kind == T_WORD &&
	       (is_kind(p, T_STRING) || is_kind(p, T_BYTES)) &&
	       (t->word == W_DATE || t->word == W_TIME ||
		t->word == W_TIMESTAMP || token_text(p, t).data[0] == '_');
}

/* MySQL: the word, which was passed, is a constant or a part of a cast. */
static bool is_no_name(const struct parser *p, const struct token *t)
{
	static const enum word words[] = { W_TRUE, W_FALSE, W_NULL,
					   W_AS,   W_USING, W_NONE };

	return p->dialect == SQL_MYSQL && t->kind == T_WORD &&
	       (is_one_of(t->word, words) || is_literal_prefix(p, t) ||
		(!is_kind(p, T_LEFT) &&
		 (t[-1].word == W_AS || t[-1].word == W_USING)));
}

/* CASE ... END; CASE was not passed yet. */
bool case_expr(struct parser *p)
{
	if (!nest_enter(p))
		return false;
	take_token(p);
	while (!accept_word(p, W_END)) {
		if (!parse_loose(p))
			return false;
	}
	nest_leave(p);
	return true;
}

bool brackets(struct parser *p)
{
	if (!nest_enter(p))
		return false;
	take_token(p);
	while (!accept_kind(p, T_CLOSE)) {
		if (!parse_loose(p))
			return false;
	}
	nest_leave(p);
	return true;
}

bool parse_loose(struct parser *p)
{
	const struct token *t = peek_token(p);

	switch (t->kind) {
	case T_END:
	case T_RIGHT:
	case T_CLOSE:
	case T_SEMICOLON:
		return parse_fail(p, "the closing bracket or END");
	case T_LEFT:
		return parse_group(p);
	case T_OPEN:
		return brackets(p);
	case T_DOT:
		take_token(p);
		if (!is_name(p, 0))
			return true;
		t = take_token(p);
		if (is_kind(p, T_LEFT))
			note_name(p, t);
		return true;
	case T_WORD:
		if (t->word == W_CASE)
			return case_expr(p);
		if (t->word == W_SELECT)
			return parse_query(p, NULL);
		break;
	case T_VARIABLE:
		p->flags |= SQL_HAS_VARIABLE;
		break;
	case T_OP:
		if (p->dialect == SQL_MYSQL && is_op(p, ":="))
			p->flags |= SQL_HAS_VOLATILE;
		break;
	default:
		break;
	}
	take_token(p);
	if ((t->kind == T_WORD || t->kind == T_NAME) && !is_no_name(p, t))
		note_name(p, t);
	return true;
}

bool at_query(const struct parser *p, size_t at)
{
	const struct token *t = token_ahead(p, at);

	if (t->kind != T_WORD)
		return false;
	/* MySQL's VALUES(a) is a function. */
	return t->word == W_SELECT || t->word == W_WITH ||
	       (t->word == W_VALUES && p->dialect != SQL_MYSQL) ||
	       (t->word == W_TABLE && p->dialect != SQL_SQLITE);
}

bool parse_group(struct parser *p)
{
	if (!nest_enter(p) || !expect_kind(p, T_LEFT))
		return false;
	if (at_query(p, 0)) {
		p->flags |= SQL_HAS_SUBQUERY;
		if (!parse_query(p, NULL))
			return false;
		/* JSON_ARRAY(SELECT … FORMAT JSON RETURNING type); FORMAT may
		 * have been taken for an alias. */
		if (!is_kind(p, T_RIGHT) &&
		    !(p->dialect == SQL_POSTGRES &&
		      (is_word(p, W_FORMAT) || is_word(p, W_JSON) ||
		       is_word(p, W_RETURNING))))
			return parse_fail(p, "the end of the sub-query");
	}
	while (!accept_kind(p, T_RIGHT)) {
		if (!parse_loose(p))
			return false;
	}
	nest_leave(p);
	return true;
}
