#include "sqlparse/parser.h"

/* Recognises the statements with which pg_dump and mysqldump surround their rows. */

/* SELECT pg_catalog.setval('name', 5, true) */
static void note_setval(struct parser *p)
{
	const size_t number = is_text_at(p, 7, "-") ? 8 : 7;

	if (!is_text_at(p, 1, "pg_catalog") || !is_text_at(p, 2, ".") ||
	    !is_text_at(p, 3, "setval") || !is_text_at(p, 4, "(") ||
	    token_ahead(p, 5)->kind != T_STRING || !is_text_at(p, 6, ",") ||
	    token_ahead(p, number)->kind != T_NUMBER ||
	    !is_text_at(p, number + 1, ",") ||
	    !(is_text_at(p, number + 2, "true") ||
	      is_text_at(p, number + 2, "false")) ||
	    !is_text_at(p, number + 3, ")") ||
	    token_ahead(p, number + 4)->kind != T_END)
		return;
	p->st->dump = SQL_DUMP_SETVAL;
	p->st->setval = sql_text(p->script,
				 span_of(p, p->pos + 4, p->pos + number + 4));
}

/* ALTER TABLE name DISABLE KEYS, or ENABLE KEYS */
static bool note_keys(struct parser *p)
{
	const size_t from = p->pos;

	if (!is_word_at(p, 1, W_TABLE) || !is_name(p, 2) ||
	    !(is_text_at(p, 3, "disable") || is_text_at(p, 3, "enable")) ||
	    !is_text_at(p, 4, "keys") || token_ahead(p, 5)->kind != T_END)
		return true;
	p->pos += 2;
	if (!name_take(p, &p->st->target.name))
		return false;
	p->pos = from;
	p->st->dump = SQL_DUMP_KEYS;
	return true;
}

bool note_dump_statement(struct parser *p)
{
	if (p->dialect == SQL_POSTGRES && is_word(p, W_SELECT))
		note_setval(p);
	if (p->dialect != SQL_MYSQL)
		return true;
	if (is_word(p, W_UNLOCK) &&
	    (is_text_at(p, 1, "tables") || is_word_at(p, 1, W_TABLE)))
		p->st->dump = SQL_DUMP_UNLOCK;
	return !is_word(p, W_ALTER) || note_keys(p);
}
