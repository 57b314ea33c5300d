#include "sqlparse/parser.h"

/*
 * RETURNING: which items are plain columns, and of which row.
 */

/* PostgreSQL 18: WITH (OLD AS a, NEW AS b) renames the two versions of the row. */
static bool version_names(struct parser *p, struct bytes *new_row)
{
	if (p->dialect != SQL_POSTGRES || !accept_word(p, W_WITH))
		return true;
	p->st->returns_versions = true;
	if (!expect_kind(p, T_LEFT))
		return false;
	do {
		bool is_new = is_text_at(p, 0, "new");
		struct sql_name name;

		if (!is_new && !is_text_at(p, 0, "old"))
			return parse_fail(p, "OLD or NEW");
		take_token(p);
		if (!expect_word(p, W_AS) || !name_expect(p, "an alias", &name))
			return false;
		if (is_new)
			*new_row = name.text;
		else if (bytes_equal(name.text, *new_row))
			*new_row = BYTES("");
	} while (accept_kind(p, T_COMMA));
	return expect_kind(p, T_RIGHT);
}

/* Describe the item that began at token `from` and was just read. */
static bool describe_item(struct parser *p, size_t from, struct bytes new_row,
			  struct sql_returned *out)
{
	const struct sql_table *t = &p->st->target;
	size_t end = p->pos, n = end - from;
	bool qualified, ok = true;

	p->pos = end - 1;
	out->star = is_op(p, "*");
	p->pos = from;
	qualified = n == 3 && is_name(p, 0) && token_ahead(p, 1)->kind == T_DOT;
	if (qualified) {
		ok = name_take(p, &out->qualifier);
		take_token(p);
	}
	if (ok && (qualified ? is_name(p, 0) : n == 1 && is_free_name(p, 0)))
		ok = name_take(p, &out->name);
	p->pos = end;
	out->of_target =
		n == 1 || (qualified &&
			   (sql_same_name(p->dialect, out->qualifier.text,
					  t->alias.text.len ? t->alias.text
							    : t->name.text) ||
			    (p->st->kind == SQL_INSERT &&
			     bytes_equal(out->qualifier.text, new_row))));
	return ok;
}

static bool names_version(const struct parser *p, size_t from, size_t to)
{
	static const char *const names[] = { "old", "new", "\"old\"",
					     "\"new\"" };

	for (size_t at = from; at + 1 < to; at++)
		for (size_t i = 0; i < ARRAY_LEN(names); i++)
			if (p->tokens[at + 1].kind == T_DOT &&
			    sql_same_name(SQL_MYSQL /* in any case */,
					  token_text(p, &p->tokens[at]),
					  bytes_of(names[i])))
				return true;
	return false;
}

bool returning_clause(struct parser *p)
{
	struct sql_statement *st = p->st;
	struct bytes new_row = BYTES("new");
	size_t first;

	if (!accept_word(p, W_RETURNING))
		return true;
	if (!version_names(p, &new_row))
		return false;
	first = p->pos;
	do {
		struct sql_returned *items = list_room(
			p, st->returned, st->n_returned, sizeof *items);
		struct sql_expr item;
		size_t from = p->pos;
		bool star;

		if (!items)
			return false;
		st->returned = items;
		star = accept_op(p, "*");
		if ((!star && !parse_expr(p, &item)) ||
		    !describe_item(p, from, new_row,
				   &items[st->n_returned++]) ||
		    (!star && !column_alias(p)))
			return false;
	} while (accept_kind(p, T_COMMA));
	st->returning = span_of(p, first, p->pos);
	if (p->dialect == SQL_POSTGRES && names_version(p, first, p->pos))
		st->returns_versions = true;
	return true;
}
