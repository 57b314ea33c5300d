#include "rm-agent/at/text/equalities.h"

#include "sqlparse/literal.h"

/* Ranges of tokens exclude their end. The parser has accepted the statement, so its brackets
 * match, and their depth is limited. */

void equalities_init(struct equalities *e, const struct sql_statement *st,
		     const struct sql_options *options, struct arena *arena)
{
	*e = (struct equalities){ .st = st,
				  .options = options,
				  .arena = arena };
	e->error = scan_init(&e->scan, options, st->script->text);
	e->scan.t = e->scan.all.items;
	if (e->error == OK)
		e->scan.n =
			tokens_find(&e->scan.all, st->span.at + st->span.len);
}

void equalities_fini(struct equalities *e)
{
	scan_fini(&e->scan);
}

static enum token_kind kind_at(const struct equalities *e, size_t i)
{
	return i < e->scan.n ? e->scan.t[i].kind : T_END;
}

static struct bytes text_at(const struct equalities *e, size_t i)
{
	return (struct bytes){ e->scan.sql.data + e->scan.t[i].at,
			       e->scan.t[i].len };
}

/* Behind a dot, a keyword is a name. */
static bool is_word_at(const struct equalities *e, size_t i, const char *list)
{
	return kind_at(e, i - 1) != T_DOT && scan_is(&e->scan, i, list);
}

/* The token behind this one, or behind the brackets that it opens. */
static size_t skip_group(const struct equalities *e, size_t i)
{
	size_t depth = 0;

	do {
		depth += kind_at(e, i) == T_LEFT;
		depth -= kind_at(e, i) == T_RIGHT && depth > 0;
	} while (++i < e->scan.n && depth > 0);
	return i;
}

/* The first of the words outside brackets and CASE, or `to`. */
static size_t find_outermost(const struct equalities *e, size_t from, size_t to,
			     const char *list)
{
	size_t cases = 0;

	for (size_t i = from; i < to; i = skip_group(e, i)) {
		if (cases == 0 && is_word_at(e, i, list))
			return i;
		cases += is_word_at(e, i, "CASE");
		cases -= cases > 0 && is_word_at(e, i, "END");
	}
	return to;
}

static bool is_bracketed(const struct equalities *e, size_t from, size_t to)
{
	return from < to && kind_at(e, from) == T_LEFT &&
	       skip_group(e, from) == to &&
	       !is_word_at(e, from + 1, "SELECT WITH VALUES TABLE");
}

static bool is_decoded(struct equalities *e, int rc)
{
	if (rc == E_NOMEM)
		e->error = rc;
	return rc == OK;
}

static size_t find_param(const struct sql_statement *st, size_t at)
{
	size_t low = 0, high = st->n_params;

	while (low < high) {
		const size_t middle = (low + high) / 2;

		if (st->params[middle].span.at < at)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static bool read_constant(struct equalities *e, size_t from, size_t to,
			  struct equality *out)
{
	const bool prefixed = to == from + 2;
	const enum token_kind kind = kind_at(e, to - 1);
	struct bytes text;
	struct buf number;

	if (is_bracketed(e, from, to))
		return read_constant(e, from + 1, to - 1, out);
	if (to != from + 1 && !prefixed)
		return false;
	text = text_at(e, to - 1);
	if (kind == T_NUMBER && (!prefixed || is_word_at(e, from, "- +"))) {
		buf_init(&number, &e->arena->as_mem);
		buf_put_text(&number, is_word_at(e, from, "-") ? "-" : "");
		buf_put(&number, text);
		out->simple = SQL_NUMBER;
		out->text = buf_bytes(&number);
		return is_decoded(e, buf_error(&number));
	}
	if (prefixed &&
	    !is_word_at(
		    e, from,
		    "_binary _utf8mb4 _utf8mb3 _utf8 _ascii DATE TIME TIMESTAMP"))
		return false;
	out->is_binary = is_word_at(e, from, "_binary");
	switch (kind) {
	case T_STRING:
		out->simple = SQL_STRING;
		return is_decoded(e,
				  literal_string(e->arena, SQL_MYSQL,
						 e->options, text, &out->text));
	case T_BYTES:
		out->simple = SQL_BYTES;
		return is_decoded(e, literal_bytes(e->arena, SQL_MYSQL, text,
						   &out->text));
	case T_PARAM:
		out->simple = SQL_PARAM;
		out->param = find_param(e->st, e->scan.t[to - 1].at);
		return true;
	default:
		out->simple = SQL_NUMBER;
		out->text = bytes_of(is_word_at(e, from, "TRUE") ? "1" : "0");
		return is_word_at(e, from, "TRUE FALSE");
	}
}

bool equalities_read_value(struct equalities *e, struct sql_span span,
			   struct equality *out)
{
	return e->error == OK &&
	       read_constant(e, tokens_find(&e->scan.all, span.at),
			     tokens_find(&e->scan.all, span.at + span.len),
			     out);
}

static bool read_name_at(struct equalities *e, size_t i, struct bytes *out)
{
	const enum token_kind kind = kind_at(e, i);

	return (kind == T_WORD || kind == T_NAME) &&
	       is_decoded(e, literal_name(e->arena, SQL_MYSQL, text_at(e, i),
					  kind == T_NAME, out));
}

/* Whether the range is a column that may belong to the table. */
static bool read_own_column(struct equalities *e, size_t from, size_t to,
			    struct bytes *out)
{
	struct bytes qualifier;

	if (to <= from || (to - from) % 2 == 0)
		return false;
	for (size_t i = from + 1; i < to; i += 2)
		if (kind_at(e, i) != T_DOT)
			return false;
	return read_name_at(e, to - 1, out) &&
	       (to == from + 1 ||
		(read_name_at(e, to - 3, &qualifier) &&
		 sql_same_name(SQL_MYSQL, qualifier, e->table)));
}

/* A column and a value, or a row of each. */
static void add_pair(struct equalities *e, size_t column, size_t column_end,
		     size_t value, size_t value_end, size_t row)
{
	struct equality found = { .row = row };

	if (is_bracketed(e, column, column_end) &&
	    is_bracketed(e, value, value_end)) {
		for (row = value;
		     column < column_end - 1 && value < value_end - 1;) {
			const size_t c = find_outermost(e, column + 1,
							column_end - 1, ",");
			const size_t v = find_outermost(e, value + 1,
							value_end - 1, ",");

			add_pair(e, column + 1, c, value + 1, v, row);
			column = c;
			value = v;
		}
		return;
	}
	for (; is_bracketed(e, column, column_end); column_end--)
		column++;
	if (read_own_column(e, column, column_end, &found.column) &&
	    read_constant(e, value, value_end, &found))
		e->items[e->n++] = found;
}

static void add_conditions(struct equalities *e, size_t from, size_t to)
{
	if (find_outermost(e, from, to, "OR XOR ||") < to)
		return;
	for (size_t end; from < to; from = end + 1) {
		size_t sign;

		end = find_outermost(e, from, to, "AND &&");
		sign = find_outermost(e, from, end, "= <=> IN");
		if (is_bracketed(e, from, end)) {
			add_conditions(e, from + 1, end - 1);
		} else if (sign < end && !is_word_at(e, sign, "IN")) {
			add_pair(e, from, sign, sign + 1, end, 0);
			add_pair(e, sign + 1, end, from, sign, 0);
		} else if (is_bracketed(e, sign + 1, end)) {
			for (size_t v = sign + 2, comma; v < end - 1;
			     v = comma + 1) {
				comma = find_outermost(e, v, end - 1, ",");
				add_pair(e, from, sign, v, comma, 0);
			}
		}
	}
}

/* Where the WHERE clause ends. MySQL does not reserve OFFSET and RETURNING, so in an operand's
 * position such a word is a column. */
static size_t find_clause_end(const struct equalities *e, size_t where)
{
	size_t end = where;

	do
		end = find_outermost(
			e, end + 1, e->scan.n,
			") GROUP HAVING WINDOW ORDER LIMIT OFFSET FETCH FOR LOCK INTO UNION EXCEPT INTERSECT ON RETURNING");
	while (kind_at(e, end) == T_WORD &&
	       (kind_at(e, end - 1) == T_OP ||
		is_word_at(
			e, end - 1,
			"WHERE AND OR XOR NOT BETWEEN LIKE RLIKE REGEXP DIV MOD BINARY INTERVAL")));
	return end;
}

void equalities_find(struct equalities *e, const struct sql_table *table)
{
	size_t where, end;

	e->n = 0;
	if (e->error != OK)
		return;
	e->table = table->alias.text.len ? table->alias.text : table->name.text;
	where = find_outermost(e, tokens_find(&e->scan.all, table->span.at),
			       e->scan.n, "WHERE SELECT )");
	if (!is_word_at(e, where, "WHERE"))
		return;
	end = find_clause_end(e, where);
	/* Each value has a token of its own. */
	e->items = arena_array(e->arena, end - where, sizeof *e->items);
	if (e->items)
		add_conditions(e, where + 1, end);
	else
		e->error = E_NOMEM;
}
