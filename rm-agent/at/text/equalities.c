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
	e->scan.sql = st->script->text;
	e->scan.all = *tokens_of_script(st->script);
	e->scan.t = e->scan.all.items;
	e->scan.n = tokens_find(&e->scan.all, st->span.at + st->span.len);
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

static const char *spelled(const struct equalities *e, const char *mysql,
			   const char *others)
{
	return e->st->script->dialect == SQL_MYSQL ? mysql : others;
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
		const enum token_kind kind = kind_at(e, i);

		depth += kind == T_LEFT || kind == T_OPEN;
		depth -= (kind == T_RIGHT || kind == T_CLOSE) && depth > 0;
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

/* PostgreSQL: narrows the range to the operand of a cast that keeps a key's value. */
static void skip_cast(const struct equalities *e, size_t *from, size_t *to)
{
	size_t first = *from, end = *to, sign, type;

	if (e->st->script->dialect != SQL_POSTGRES)
		return;
	if (is_word_at(e, first, "CAST") && is_bracketed(e, first + 1, end)) {
		first += 2;
		sign = find_outermost(e, first, --end, "AS");
	} else {
		sign = find_outermost(e, first, end, "::");
	}
	if (kind_at(e, end - 2) == T_OPEN && kind_at(e, end - 1) == T_CLOSE)
		end -= 2;
	type = sign + 1;
	if (is_word_at(e, type, "pg_catalog") && kind_at(e, type + 1) == T_DOT)
		type += 2;
	if (end == type + 1
		    ? scan_is(&e->scan, type,
			      "smallint int integer bigint int2 int4 int8 text varchar \"varchar\" uuid")
		    : end == type + 2 && is_word_at(e, type, "character") &&
			      is_word_at(e, type + 1, "varying")) {
		*from = first;
		*to = sign;
	}
}

static bool read_constant(struct equalities *e, size_t from, size_t to,
			  struct equality *out)
{
	enum token_kind kind;
	struct bytes text;
	struct buf number;
	bool prefixed;

	skip_cast(e, &from, &to);
	prefixed = to == from + 2;
	kind = kind_at(e, to - 1);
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
		return is_decoded(
			e, literal_string(e->arena, e->st->script->dialect,
					  e->options, text, &out->text));
	case T_BYTES:
		out->simple = SQL_BYTES;
		return is_decoded(e, literal_bytes(e->arena,
						   e->st->script->dialect, text,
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
	       is_decoded(e, literal_name(e->arena, e->st->script->dialect,
					  text_at(e, i), kind == T_NAME, out));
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
	       (to == from + 1 ? !e->needs_qualifier
			       : (read_name_at(e, to - 3, &qualifier) &&
				  sql_same_name(e->st->script->dialect,
						qualifier, e->table)));
}

/* ---- the other side of a join ---- */

static bool is_name_at(struct equalities *e, size_t i, struct bytes wanted)
{
	struct bytes name;

	return read_name_at(e, i, &name) &&
	       sql_same_name(e->st->script->dialect, name, wanted);
}

static struct bytes qualifier_of(const struct sql_table *t)
{
	return t->alias.text.len ? t->alias.text : t->name.text;
}

/* The one table that the query in the brackets at `left` reads, without a join or a set operation. */
static const struct sql_table *find_only_table(const struct equalities *e,
					       size_t left, size_t *from)
{
	const size_t right = skip_group(e, left) - 1;

	*from = find_outermost(e, left + 1, right, "FROM");
	if (!is_word_at(e, left + 1, "SELECT") || *from == right ||
	    find_outermost(e, left + 1, right, "UNION EXCEPT INTERSECT MINUS") <
		    right)
		return NULL;
	for (size_t i = 0; i < e->st->n_reads; i++) {
		const struct sql_table *t = &e->st->reads[i];
		const size_t behind =
			tokens_find(&e->scan.all, t->span.at + t->span.len);

		if (t->span.at == e->scan.t[*from + 1].at &&
		    (behind == right || is_word_at(e, behind, "WHERE")))
			return t;
	}
	return NULL;
}

/* Follows a result column of such a query to its table. An empty `name` means its only one. */
static bool find_selected_column(struct equalities *e, size_t left,
				 struct bytes name, struct column_join *j)
{
	size_t from, item = left + 2;

	j->other_table = find_only_table(e, left, &from);
	item += is_word_at(e, item, "DISTINCT");
	for (size_t end; j->other_table && item < from; item = end + 1) {
		size_t column = item;

		end = find_outermost(e, item, from, ",");
		if (kind_at(e, item + 1) == T_DOT &&
		    is_name_at(e, item, qualifier_of(j->other_table)))
			column += 2;
		j->other_column = name;
		if (name.len && end == column + 1 && is_word_at(e, column, "*"))
			return true;
		if (!read_name_at(e, column, &j->other_column) ||
		    (end != column + 1 &&
		     !(end == column + 3 && is_word_at(e, column + 1, "AS"))))
			continue;
		if (name.len ? is_name_at(e, end - 1, name) : end == from)
			return true;
	}
	return false;
}

/* Finds the only table or derived table that has the qualifier. */
static bool find_other_column(struct equalities *e, struct bytes qualifier,
			      struct bytes name, struct column_join *j)
{
	const struct sql_statement *st = e->st;
	const bool has_target =
		st->kind == SQL_UPDATE || st->kind == SQL_DELETE;
	size_t n = 0, derived = 0;

	for (size_t i = 0; i < st->n_reads + has_target; i++) {
		const struct sql_table *t =
			i < st->n_reads ? &st->reads[i] : &st->target;

		if (sql_same_name(e->st->script->dialect, qualifier,
				  qualifier_of(t))) {
			j->other_table = t;
			n++;
		}
	}
	for (size_t i = tokens_find(&e->scan.all, st->span.at); i < e->scan.n;
	     i++) {
		size_t alias;

		if (is_word_at(e, i, "WITH")) /* its queries may hide tables */
			return false;
		if (kind_at(e, i) != T_LEFT)
			continue;
		alias = skip_group(e, i);
		alias += is_word_at(e, alias, "AS");
		if (is_name_at(e, alias, qualifier)) {
			/* A list of columns renames them. */
			n += kind_at(e, alias + 1) == T_LEFT ? 2 : 1;
			derived = i;
		}
	}
	j->other_column = name;
	return n == 1 &&
	       (!derived || find_selected_column(e, derived, name, j));
}

/* The range is what the table's own column equals, or the list that it is in. */
static void add_join(struct equalities *e, struct bytes column, size_t from,
		     size_t to)
{
	struct column_join j = { .column = column };
	struct bytes qualifier, name;

	if (e->n_joins == COLUMN_JOINS_MAX)
		return;
	if (kind_at(e, from) == T_LEFT
		    ? skip_group(e, from) == to &&
			      find_selected_column(e, from, BYTES(""), &j)
		    : to == from + 3 && kind_at(e, from + 1) == T_DOT &&
			      read_name_at(e, from, &qualifier) &&
			      read_name_at(e, from + 2, &name) &&
			      find_other_column(e, qualifier, name, &j))
		e->joins[e->n_joins++] = j;
}

/* ---- conditions ---- */

/* A column and a value, or a row of each. False unless each pair is added to .items. */
static bool add_pair(struct equalities *e, size_t column, size_t column_end,
		     size_t value, size_t value_end, size_t row)
{
	struct equality found = { .row = row };
	bool is_whole = true;

	if (is_bracketed(e, column, column_end) &&
	    is_bracketed(e, value, value_end)) {
		for (row = value;
		     column < column_end - 1 && value < value_end - 1;) {
			const size_t c = find_outermost(e, column + 1,
							column_end - 1, ",");
			const size_t v = find_outermost(e, value + 1,
							value_end - 1, ",");

			is_whole &=
				add_pair(e, column + 1, c, value + 1, v, row);
			column = c;
			value = v;
		}
		return is_whole;
	}
	for (; is_bracketed(e, column, column_end); column_end--)
		column++;
	if (!read_own_column(e, column, column_end, &found.column) ||
	    !read_constant(e, value, value_end, &found))
		return false;
	e->items[e->n++] = found;
	return true;
}

static void add_list(struct equalities *e, size_t column, size_t column_end,
		     size_t from, size_t to)
{
	const size_t first = e->n;
	bool is_whole = true;

	for (size_t comma; from < to; from = comma + 1) {
		comma = find_outermost(e, from, to, ",");
		is_whole &= add_pair(e, column, column_end, from, comma, 0);
	}
	for (size_t i = first; i < e->n; i++)
		e->items[i].is_partial = !is_whole;
}

/* PostgreSQL: the operand of = ANY. */
static void add_array(struct equalities *e, size_t column, size_t column_end,
		      size_t from, size_t to)
{
	if (is_word_at(e, from, "ARRAY") && kind_at(e, from + 1) == T_OPEN &&
	    skip_group(e, from + 1) == to)
		add_list(e, column, column_end, from + 2, to - 1);
	else if (add_pair(e, column, column_end, from, to, 0))
		e->items[e->n - 1].is_array = true;
}

static bool read_bound(struct equalities *e, size_t column, size_t column_end,
		       size_t value, size_t value_end, struct column_bound *out)
{
	return read_own_column(e, column, column_end, &out->value.column) &&
	       read_constant(e, value, value_end, &out->value);
}

static void add_comparison(struct equalities *e, size_t from, size_t to)
{
	const size_t sign = find_outermost(e, from, to, "< <= > >=");
	struct column_bound b = { .is_low = is_word_at(e, sign, "> >=") };

	if (sign == to || e->n_bounds == COLUMN_BOUNDS_MAX)
		return;
	if (!read_bound(e, from, sign, sign + 1, to, &b)) {
		b.is_low = !b.is_low;
		if (!read_bound(e, sign + 1, to, from, sign, &b))
			return;
	}
	e->bounds[e->n_bounds++] = b;
}

/* Unless both ends are constants, an operator behind the second may negate the whole. */
static void add_between(struct equalities *e, size_t from, size_t between,
			size_t middle, size_t to)
{
	struct column_bound low = { .is_low = true }, high = { 0 };

	if (e->n_bounds + 2 <= COLUMN_BOUNDS_MAX &&
	    read_bound(e, from, between, between + 1, middle, &low) &&
	    read_bound(e, from, between, middle + 1, to, &high)) {
		e->bounds[e->n_bounds++] = low;
		e->bounds[e->n_bounds++] = high;
	}
}

static void add_conditions(struct equalities *e, size_t from, size_t to)
{
	if (find_outermost(e, from, to, spelled(e, "OR XOR ||", "OR")) < to)
		return;
	for (size_t end; from < to; from = end + 1) {
		struct bytes column;
		size_t sign;

		end = find_outermost(e, from, to, spelled(e, "AND &&", "AND"));
		sign = find_outermost(e, from, end, "BETWEEN");
		if (sign < end && end < to) {
			const size_t middle = end;

			end = find_outermost(e, middle + 1, to,
					     spelled(e, "AND &&", "AND"));
			add_between(e, from, sign, middle, end);
			continue;
		}
		sign = find_outermost(e, from, end,
				      spelled(e, "= <=> IN", "= == IN"));
		if (is_bracketed(e, from, end)) {
			add_conditions(e, from + 1, end - 1);
		} else if (is_word_at(e, sign + 1, "ANY") &&
			   is_word_at(e, sign, "=") &&
			   is_bracketed(e, sign + 2, end)) {
			add_array(e, from, sign, sign + 3, end - 1);
		} else if (sign < end && !is_word_at(e, sign, "IN")) {
			(void)add_pair(e, from, sign, sign + 1, end, 0);
			(void)add_pair(e, sign + 1, end, from, sign, 0);
			if (!is_word_at(e, sign, "="))
				continue;
			if (read_own_column(e, from, sign, &column))
				add_join(e, column, sign + 1, end);
			if (read_own_column(e, sign + 1, end, &column))
				add_join(e, column, from, sign);
		} else if (is_bracketed(e, sign + 1, end)) {
			add_list(e, from, sign, sign + 2, end - 1);
		} else if (kind_at(e, sign + 1) == T_LEFT && sign < end &&
			   read_own_column(e, from, sign, &column)) {
			add_join(e, column, sign + 1, end);
		} else {
			add_comparison(e, from, end);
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

/* The statement's .reads end before the list of new names. */
static bool renames_columns(const struct equalities *e,
			    const struct sql_table *table)
{
	return kind_at(e, tokens_find(&e->scan.all,
				      table->span.at + table->span.len)) ==
	       T_LEFT;
}

/* MySQL: if the token closes the brackets around a join, as in `a JOIN (b JOIN c ON …) ON …`, the
 * one that opens them; else 0. */
static size_t find_nested_join(const struct equalities *e, size_t right)
{
	size_t left = right, depth = 1;

	if (e->st->script->dialect != SQL_MYSQL || kind_at(e, right) != T_RIGHT)
		return 0;
	while (depth > 0 && left > 0) {
		depth += kind_at(e, --left) == T_RIGHT;
		depth -= kind_at(e, left) == T_LEFT;
	}
	return find_outermost(e, left + 1, right, "SELECT TABLE") == right
		       ? left
		       : 0;
}

void equalities_find(struct equalities *e, const struct sql_table *table)
{
	size_t where, end;

	e->n = e->n_joins = e->n_bounds = 0;
	if (e->error != OK)
		return;
	e->table = qualifier_of(table);
	where = tokens_find(&e->scan.all, table->span.at);
	do
		where = find_outermost(e, where + 1, e->scan.n,
				       spelled(e, "WHERE SELECT )",
					       "WHERE SELECT CONFLICT )"));
	while (find_nested_join(e, where));
	if (!is_word_at(e, where, "WHERE") || renames_columns(e, table))
		return;
	end = find_clause_end(e, where);
	/* Each value has a token of its own. */
	e->items = arena_array(e->arena, end - where, sizeof *e->items);
	if (e->items)
		add_conditions(e, where + 1, end);
	else
		e->error = E_NOMEM;
}

/* Adds the conditions of one ON. Returns their end. */
static size_t add_join_conditions(struct equalities *e, size_t on)
{
	size_t end = find_outermost(
		e, on + 1, e->scan.n,
		") , ON JOIN INNER CROSS NATURAL STRAIGHT_JOIN WHERE SET GROUP HAVING WINDOW ORDER LIMIT FOR LOCK INTO UNION EXCEPT INTERSECT");
	struct equality *items;

	if (is_word_at(e, end, "JOIN")) {
		end -= is_word_at(e, end - 1, "OUTER");
		end -= is_word_at(e, end - 1, "LEFT RIGHT FULL");
	}
	items = arena_array(e->arena, e->n + end - on, sizeof *items);
	if (!items) {
		e->error = E_NOMEM;
		return e->scan.n;
	}
	if (e->n > 0)
		memcpy(items, e->items, e->n * sizeof *items);
	e->items = items;
	add_conditions(e, on + 1, end);
	return end;
}

/* For the table or nested join from `start` to `i`. Returns the end of the joins that follow it. */
static size_t add_joins_behind(struct equalities *e, size_t start, size_t i)
{
	bool is_inner = false;

	/* A RIGHT JOIN keeps each of the table's rows, and a nested join may own the ON. */
	if (is_word_at(e, start - 1, "JOIN") && is_word_at(e, i, "ON") &&
	    !is_word_at(e, start - 2, "RIGHT FULL") &&
	    !is_word_at(e, start - 3, "RIGHT FULL"))
		i = add_join_conditions(e, i);
	/* Then the later inner joins of its FROM clause. */
	e->needs_qualifier = true;
	for (;; i++) {
		i = find_outermost(e, i, e->scan.n,
				   ") JOIN ON WHERE SELECT SET");
		if (!is_word_at(e, i, "JOIN ON"))
			return i;
		if (is_inner && is_word_at(e, i, "ON"))
			(void)add_join_conditions(e, i);
		is_inner = is_word_at(e, i, "JOIN") &&
			   !is_word_at(e, i - 1,
				       "LEFT RIGHT FULL OUTER NATURAL FOR") &&
			   !is_word_at(e, i - 2, "NATURAL");
	}
}

void equalities_add_joins(struct equalities *e, const struct sql_table *table)
{
	size_t end, left;

	if (e->error != OK || renames_columns(e, table))
		return;
	end = add_joins_behind(
		e, tokens_find(&e->scan.all, table->span.at),
		tokens_find(&e->scan.all, table->span.at + table->span.len));
	while ((left = find_nested_join(e, end)) > 0)
		end = add_joins_behind(e, left, end + 1);
	e->needs_qualifier = false;
}
