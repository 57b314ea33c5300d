#include "sqlparse/parser.h"

/*
 * PostgreSQL's MERGE.
 */

static bool update_action(struct parser *p)
{
	struct sql_statement *st = p->st;
	struct sql_upsert *items =
		list_room(p, st->upserts, st->n_upserts, sizeof *items);
	size_t from = p->pos;

	if (!items)
		return false;
	st->upserts = items;
	items += st->n_upserts++;
	items->action = SQL_CONFLICT_UPDATE;
	if (!expect_word(p, W_UPDATE) || !expect_word(p, W_SET) ||
	    !assign_list(p, &items->assigns, &items->n_assigns))
		return false;
	items->span = span_of(p, from, p->pos);
	return true;
}

static bool insert_action(struct parser *p)
{
	if (!expect_word(p, W_INSERT) ||
	    (is_kind(p, T_LEFT) && !parse_group(p)))
		return false;
	if (accept_word(p, W_OVERRIDING)) {
		if (!accept_word(p, W_SYSTEM) && !accept_word(p, W_USER))
			return parse_fail(p,
					  "SYSTEM or USER behind OVERRIDING");
		if (!expect_word(p, W_VALUE))
			return false;
	}
	return accept_words(p, W_DEFAULT, W_VALUES) ||
	       (expect_word(p, W_VALUES) && parse_group(p));
}

static bool add_by_source(struct parser *p, struct sql_expr condition)
{
	struct sql_merge *m = &p->st->merge;
	struct sql_expr *items =
		list_room(p, m->by_source, m->n_by_source, sizeof *items);

	if (!items)
		return false;
	m->by_source = items;
	items[m->n_by_source++] = condition;
	return true;
}

/* [NOT] MATCHED [BY SOURCE | BY TARGET] [AND condition] THEN action */
static bool when_clause(struct parser *p)
{
	bool inserts = accept_word(p, W_NOT), by_source = false;
	struct sql_expr condition = { 0 };

	if (!expect_word(p, W_MATCHED))
		return false;
	if (inserts && accept_word(p, W_BY)) {
		by_source = is_text_at(p, 0, "source");
		if (!by_source && !is_text_at(p, 0, "target"))
			return parse_fail(p, "SOURCE or TARGET");
		take_token(p);
		inserts = !by_source;
	}
	if ((accept_word(p, W_AND) && !parse_expr(p, &condition)) ||
	    !expect_word(p, W_THEN))
		return false;
	if (accept_words(p, W_DO, W_NOTHING))
		return true;
	if (inserts)
		return insert_action(p);
	if (by_source && !add_by_source(p, condition))
		return false;
	if (!accept_word(p, W_DELETE))
		return update_action(p);
	p->st->merge.deletes = true;
	return true;
}

bool merge_statement(struct parser *p)
{
	struct sql_statement *st = p->st;
	size_t from = p->pos;
	struct refs refs;

	st->kind = SQL_MERGE;
	take_token(p);
	if (!expect_word(p, W_INTO))
		return false;
	st->verb = span_of(p, from, p->pos);
	if (!table_ref(p, true, &st->target) || !expect_word(p, W_USING) ||
	    !from_list(p, &refs, &st->from) || !expect_word(p, W_ON) ||
	    !parse_expr(p, &st->merge.on))
		return false;
	do {
		if (!expect_word(p, W_WHEN) || !when_clause(p))
			return false;
	} while (is_word(p, W_WHEN));
	if (is_cte(p, &st->target))
		parse_refuse(
			p,
			"the table has the name of a WITH query: rename the query");
	if (p->with_write != SQL_UNKNOWN)
		parse_refuse(
			p,
			"MERGE is combined with a write in WITH: use separate statements");
	return returning_clause(p);
}
