#include "sqlparse/parser.h"

/*
 * SELECT, VALUES and TABLE, with WITH in front and set operations between.
 * The same code reads a whole statement and a sub-query; only the first has
 * somewhere to put its clauses.
 */

/* ---- WITH ---- */

static bool add_cte(struct parser *p, struct sql_name name)
{
	struct sql_name *items =
		list_room(p, p->ctes, p->n_ctes, sizeof *items);

	if (!items)
		return false;
	/* The array is a stack: what a sub-query left behind is replaced. */
	p->ctes = items;
	items[p->n_ctes++] = name;
	return true;
}

static enum sql_kind write_kind(enum word w)
{
	switch (w) {
	case W_INSERT:
		return SQL_INSERT;
	case W_UPDATE:
		return SQL_UPDATE;
	case W_DELETE:
		return SQL_DELETE;
	case W_MERGE:
		return SQL_MERGE;
	default:
		return SQL_UNKNOWN;
	}
}

/* The brackets of a WITH query; a write in them is noted and skipped. */
static bool cte_body(struct parser *p, bool own, struct sql_with *out)
{
	size_t verb = 1, from = p->pos;
	bool ok;

	if (!is_kind(p, T_LEFT))
		return parse_fail(p, "( behind AS");
	if (token_ahead(p, verb)->kind == T_WORD)
		out->write = write_kind(token_ahead(p, verb)->word);
	if (out->write != SQL_UNKNOWN)
		p->with_write = out->write;
	if (out->write == SQL_MERGE)
		parse_refuse(
			p,
			"MERGE is not protected inside WITH: run it as a separate statement");
	if (out->write != SQL_UNKNOWN && (!own || p->dialect != SQL_POSTGRES))
		parse_refuse(
			p,
			"a write nested in a query cannot be tracked: move it to the top-level WITH, or run it as a separate statement");
	ok = parse_group(p);
	out->body =
		span_of(p, from + 1, p->pos > from + 1 ? p->pos - 1 : p->pos);
	return ok;
}

static bool keep_with(struct parser *p, const struct sql_with *with)
{
	struct sql_statement *st = p->st;
	struct sql_with *items =
		list_room(p, st->withs, st->n_withs, sizeof *items);

	if (!items)
		return false;
	st->withs = items;
	items[st->n_withs++] = *with;
	return true;
}

/* a, b, c */
static bool skip_names(struct parser *p)
{
	struct sql_name name;

	do {
		if (!name_expect(p, "a column name", &name))
			return false;
	} while (accept_kind(p, T_COMMA));
	return true;
}

/* PostgreSQL: SEARCH DEPTH FIRST BY a SET b, CYCLE a SET b [TO x DEFAULT y] USING c */
static bool search_and_cycle(struct parser *p)
{
	struct sql_name name;
	struct sql_expr value;

	if (p->dialect != SQL_POSTGRES)
		return true;
	if (is_text_at(p, 0, "search") && is_word_at(p, 2, W_FIRST)) {
		p->pos += 3;
		if (!expect_word(p, W_BY) || !skip_names(p) ||
		    !expect_word(p, W_SET) ||
		    !name_expect(p, "a column name", &name))
			return false;
	}
	if (!is_text_at(p, 0, "cycle"))
		return true;
	take_token(p);
	if (!skip_names(p) || !expect_word(p, W_SET) ||
	    !name_expect(p, "a column name", &name))
		return false;
	if (accept_word(p, W_TO) &&
	    (!parse_expr(p, &value) || !expect_word(p, W_DEFAULT) ||
	     !parse_expr(p, &value)))
		return false;
	return expect_word(p, W_USING) &&
	       name_expect(p, "a column name", &name);
}

static bool one_cte(struct parser *p, bool recursive, bool own)
{
	struct sql_with with = { 0 };
	size_t from = p->pos;

	if (!name_expect(p, "a name behind WITH", &with.name) ||
	    (recursive && !add_cte(p, with.name)))
		return false;
	if (is_kind(p, T_LEFT) && !parse_group(p))
		return false;
	if (!expect_word(p, W_AS))
		return false;
	accept_word(p, W_NOT);
	accept_word(p, W_MATERIALIZED);
	if (!cte_body(p, own, &with) || !search_and_cycle(p))
		return false;
	with.span = span_of(p, from, p->pos);
	return (recursive || add_cte(p, with.name)) &&
	       (!own || keep_with(p, &with));
}

bool with_clause(struct parser *p, bool own)
{
	const size_t from = p->pos;
	bool recursive;

	take_token(p);
	recursive = accept_word(p, W_RECURSIVE) || p->dialect == SQL_SQLITE;
	p->other_with |= recursive || !own;
	do {
		if (!one_cte(p, recursive, own))
			return false;
		if (own)
			p->own_with = span_of(p, from, p->pos);
	} while (accept_kind(p, T_COMMA));
	/* Nobody asks for those that only read. */
	if (own && p->with_write == SQL_UNKNOWN)
		p->st->n_withs = 0;
	return true;
}

/* ---- SELECT ---- */

static const enum word mysql_modifiers[] = { W_ALL,
					     W_DISTINCT,
					     W_DISTINCTROW,
					     W_HIGH_PRIORITY,
					     W_STRAIGHT_JOIN,
					     W_SQL_SMALL_RESULT,
					     W_SQL_BIG_RESULT,
					     W_SQL_BUFFER_RESULT,
					     W_SQL_CACHE,
					     W_SQL_NO_CACHE,
					     W_SQL_CALC_FOUND_ROWS,
					     W_NONE };

/* ALL, DISTINCT [ON (...)], and MySQL's. */
static bool modifiers(struct parser *p, bool *one_table)
{
	if (p->dialect != SQL_MYSQL) {
		if (accept_word(p, W_ALL))
			return true;
		if (!accept_word(p, W_DISTINCT))
			return true;
		*one_table = false;
		return p->dialect != SQL_POSTGRES || !accept_word(p, W_ON) ||
		       parse_group(p);
	}
	while (is_kind(p, T_WORD) &&
	       is_one_of(peek_token(p)->word, mysql_modifiers)) {
		if (is_word(p, W_DISTINCT) || is_word(p, W_DISTINCTROW))
			*one_table = false;
		take_token(p);
	}
	return true;
}

bool column_alias(struct parser *p)
{
	struct sql_name alias = { 0 };

	if (p->dialect != SQL_POSTGRES &&
	    (is_kind(p, T_STRING) ||
	     (is_word(p, W_AS) && token_ahead(p, 1)->kind == T_STRING))) {
		accept_word(p, W_AS);
		take_token(p);
		return true;
	}
	/* PostgreSQL also takes a reserved word, where no clause can begin. */
	if (p->dialect == SQL_POSTGRES && is_kind(p, T_WORD) &&
	    !is_word(p, W_AS) &&
	    (token_ahead(p, 1)->kind == T_COMMA || is_word_at(p, 1, W_FROM)))
		return name_take(p, &alias);
	return alias_take(p, &alias);
}

/* *, t.*, a + 1 AS b: up to where no comma follows. */
static bool item_list(struct parser *p)
{
	struct sql_expr item;

	do {
		if (accept_op(p, "*"))
			continue;
		if (!parse_expr(p, &item) || !column_alias(p))
			return false;
	} while (accept_kind(p, T_COMMA));
	return true;
}

static size_t end_of_previous(const struct parser *p)
{
	return (size_t)p->tokens[p->pos - 1].at + p->tokens[p->pos - 1].len;
}

static bool add_into_variable(struct parser *p)
{
	struct sql_statement *st = p->st;
	struct sql_span *items =
		list_room(p, st->into, st->n_into, sizeof *items);

	if (!items)
		return false;
	st->into = items;
	items[st->n_into++] = span_of(p, p->pos - 1, p->pos);
	return true;
}

bool into_clause(struct parser *p)
{
	struct sql_table table = { 0 };

	if (!accept_word(p, W_INTO))
		return true;
	if (p->dialect == SQL_SQLITE)
		return parse_fail(p, "no INTO");
	if (p->dialect == SQL_POSTGRES) {
		p->into = INTO_TABLE;
		while (accept_word(p, W_TEMP) || accept_word(p, W_TEMPORARY) ||
		       accept_word(p, W_UNLOGGED) || accept_word(p, W_TABLE))
			;
		return table_name(p, &table);
	}
	if (is_word(p, W_OUTFILE) || is_word(p, W_DUMPFILE)) {
		p->into = INTO_FILE;
		return skip_rest(p);
	}
	p->into = INTO_VARIABLE;
	do {
		if (!accept_kind(p, T_VARIABLE))
			return parse_fail(p, "a variable, OUTFILE or DUMPFILE "
					     "behind INTO");
		if (!add_into_variable(p))
			return false;
	} while (accept_kind(p, T_COMMA));
	p->st->into_end = end_of_previous(p);
	return true;
}

bool where_clause(struct parser *p, struct sql_statement *out)
{
	size_t from;

	if (!accept_word(p, W_WHERE))
		return true;
	if (is_word(p, W_CURRENT) && is_word_at(p, 1, W_OF)) {
		parse_refuse(
			p,
			"WHERE CURRENT OF does not tell Treaty which row changes: select the row by its primary key");
		p->pos += 2;
	}
	from = p->pos;
	if (!parse_expr(p, &out->where))
		return false;
	return out != p->st || find_equals(p, from, p->pos);
}

/* GROUP BY, HAVING, WINDOW */
static bool grouping(struct parser *p, bool *one_table)
{
	struct sql_expr list;
	size_t from = p->pos;

	if (accept_words(p, W_GROUP, W_BY)) {
		if (!accept_word(p, W_ALL))
			accept_word(p, W_DISTINCT);
		if (!parse_expr_list(p, &list))
			return false;
		accept_words(p, W_WITH, W_ROLLUP);
	}
	if (accept_word(p, W_HAVING) && !parse_expr(p, &list))
		return false;
	if (is_word(p, W_WINDOW)) {
		do {
			take_token(p);
			if (!is_name(p, 0) || !is_word_at(p, 1, W_AS))
				return parse_fail(p, "a window");
			p->pos += 2;
			if (!parse_group(p))
				return false;
		} while (is_kind(p, T_COMMA));
	}
	if (p->pos > from)
		*one_table = false;
	return true;
}

static bool select_core(struct parser *p, struct sql_statement *out)
{
	struct refs refs = { 0 };
	bool one_table = true;
	size_t from;

	take_token(p);
	if (!modifiers(p, &one_table))
		return false;
	from = p->pos;
	if (!(p->dialect == SQL_POSTGRES &&
	      (is_word(p, W_FROM) || is_word(p, W_INTO) ||
	       is_word(p, W_WHERE))) &&
	    !item_list(p))
		return false;
	out->select_list = span_of(p, from, p->pos);
	out->list_end = end_of_previous(p);
	one_table &= !(p->flags & SQL_HAS_AGGREGATE);
	if (!into_clause(p))
		return false;
	if (accept_word(p, W_FROM) && !from_list(p, &refs, &out->from))
		return false;
	if (!where_clause(p, out) || !grouping(p, &one_table))
		return false;
	out->locked = refs.tables;
	out->n_locked = refs.n;
	out->grouped = !one_table;
	if (one_table && refs.n == 1 && !refs.joined) {
		out->one_table = true;
		out->target = refs.tables[0];
	}
	return true;
}

/* ---- VALUES ---- */

static bool one_row(struct parser *p, struct sql_row *row)
{
	size_t from = p->pos;

	if (p->dialect == SQL_MYSQL)
		accept_word(p, W_ROW);
	if (!expect_kind(p, T_LEFT))
		return false;
	while (!is_kind(p, T_RIGHT)) {
		struct sql_expr *items =
			list_room(p, row->values, row->n_values, sizeof *items);

		if (!items)
			return false;
		row->values = items;
		if (!parse_expr(p, &items[row->n_values++]))
			return false;
		if (!accept_kind(p, T_COMMA))
			break;
		if (is_kind(p, T_RIGHT))
			return parse_fail(p, "an expression");
	}
	if (!expect_kind(p, T_RIGHT))
		return false;
	row->span = span_of(p, from, p->pos);
	return true;
}

bool value_rows(struct parser *p, struct sql_statement *out)
{
	do {
		struct sql_row *rows =
			list_room(p, out->rows, out->n_rows, sizeof *rows);

		if (!rows)
			return false;
		out->rows = rows;
		if (!one_row(p, &rows[out->n_rows++]))
			return false;
	} while (accept_kind(p, T_COMMA));
	return true;
}

/* ---- all of it ---- */

static bool query_here(struct parser *p, struct sql_statement *out);

static bool core(struct parser *p, struct sql_statement *out)
{
	struct sql_table table = { 0 };

	if (is_word(p, W_SELECT))
		return select_core(p, out);
	if (accept_word(p, W_VALUES))
		return value_rows(p, out);
	if (p->dialect != SQL_SQLITE && accept_word(p, W_TABLE)) {
		out->table_word = span_of(p, p->pos - 1, p->pos);
		if (!table_ref(p, false, &table))
			return false;
		if (!is_cte(p, &table)) {
			out->target = table;
			out->one_table = true;
			out->locked = &out->target;
			out->n_locked = 1;
		}
		return true;
	}
	if (!is_kind(p, T_LEFT) || p->dialect == SQL_SQLITE)
		return parse_fail(p, "SELECT");
	if (!nest_enter(p))
		return false;
	take_token(p);
	out->parenthesized = true;
	if (!query_here(p, out))
		return false;
	nest_leave(p);
	return expect_kind(p, T_RIGHT);
}

static bool set_operation(struct parser *p)
{
	if (!accept_word(p, W_UNION) && !accept_word(p, W_INTERSECT) &&
	    !accept_word(p, W_EXCEPT) &&
	    !(p->dialect == SQL_MYSQL && accept_word(p, W_MINUS)))
		return false;
	if (!accept_word(p, W_ALL))
		accept_word(p, W_DISTINCT);
	return true;
}

/* No clause of one side speaks for a whole set operation. */
static void forget_clauses(struct sql_statement *out)
{
	out->one_table = false;
	out->n_locked = 0;
	out->target = (struct sql_table){ 0 };
	out->from = out->where = (struct sql_expr){ 0 };
	out->select_list = (struct sql_span){ 0, 0 };
	out->n_equals = out->n_unequals = 0;
	out->equals_all = false;
}

/* `out` is not NULL. */
static bool query_here(struct parser *p, struct sql_statement *out)
{
	size_t n_ctes = p->n_ctes;

	if (is_word(p, W_WITH) && !with_clause(p, false))
		return false;
	if (!core(p, out))
		return false;
	while (set_operation(p)) {
		if (!core(p, out))
			return false;
		forget_clauses(out);
	}
	if (!tail_clauses(p, out, true))
		return false;
	p->n_ctes = n_ctes;
	return true;
}

/* Whether FOR UPDATE OF names the table; without OF it means every one. */
static bool is_locked(const struct parser *p, const struct sql_statement *st,
		      const struct sql_table *t)
{
	struct bytes name = t->alias.text.len ? t->alias.text : t->name.text;

	for (size_t i = 0; i < st->n_locks; i++) {
		if (st->locks[i].n_of == 0)
			return true;
		for (size_t k = 0; k < st->locks[i].n_of; k++)
			if (sql_same_name(p->dialect, st->locks[i].of[k].text,
					  name))
				return true;
	}
	return false;
}

/* The locking subquery that is this table of the outermost SELECT, or NULL. */
static struct sql_statement *find_derived_locker(const struct parser *p,
						 const struct sql_statement *st,
						 const struct sql_table *t)
{
	if (st != p->st || p->with_write != SQL_UNKNOWN)
		return NULL;
	for (size_t i = 0; i < st->n_lockers; i++)
		if (st->lockers[i].bracket_at == t->span.at)
			return &st->lockers[i];
	return NULL;
}

/* Whether the statement's clause locks no more of the derived table than its own does. */
static bool repeats_lock(const struct parser *p, const struct sql_statement *st,
			 const struct sql_statement *derived)
{
	const struct sql_lock *outer = st->locks, *own = derived->locks;

	return st->n_locks == 1 && derived->n_locks == 1 &&
	       derived->n_locked > 0 && !p->other_with &&
	       (own->n_of == 0 || derived->one_table) &&
	       own->strength >= outer->strength && own->wait == outer->wait;
}

/* Leave the locked ones of the tables behind FROM; none if a sub-query is one
 * of them, where rows of other tables are locked. PostgreSQL's FOR UPDATE does
 * not reach into WITH. A clause that only repeats those of derived tables is dropped. */
void find_locked(const struct parser *p, struct sql_statement *st)
{
	bool repeats = false;
	size_t n = 0;

	for (size_t i = 0; i < st->n_locked; i++) {
		const struct sql_table *t = &st->locked[i];
		struct sql_statement *locker = find_derived_locker(p, st, t);

		if (locker &&
		    (st->n_locks == 0 ||
		     (is_locked(p, st, t) && repeats_lock(p, st, locker)))) {
			locker->derived = repeats = true;
			continue;
		}
		if (!is_locked(p, st, t) ||
		    (p->dialect == SQL_POSTGRES && is_cte(p, t)))
			continue;
		if (t->name.text.len == 0 || is_cte(p, t)) {
			st->n_locked = 0;
			return;
		}
		st->locked[n++] = *t;
	}
	st->n_locked = n;
	if (n == 0 && repeats)
		st->n_locks = 0;
}

/* `from` is the subquery's first token. */
static bool add_locker(struct parser *p, struct sql_statement *query,
		       size_t from)
{
	struct sql_statement *st = p->st;
	struct sql_statement *items =
		list_room(p, st->lockers, st->n_lockers, sizeof *items);

	if (!items)
		return false;
	find_locked(p, query);
	query->span = span_of(p, from, p->pos);
	query->with = p->own_with;
	query->in_exists = from >= 2 && p->tokens[from - 2].word == W_EXISTS;
	if (from >= 2 && p->tokens[from - 1].kind == T_LEFT &&
	    p->tokens[from - 2].word != W_LATERAL)
		query->bracket_at = p->tokens[from - 1].at;
	st->lockers = items;
	items[st->n_lockers++] = *query;
	return true;
}

bool parse_query(struct parser *p, struct sql_statement *out)
{
	const size_t from = p->pos;
	unsigned outer = p->flags;
	bool ok;

	if (!nest_enter(p))
		return false;
	p->flags = 0;
	if (!out)
		out = arena_alloc(p->arena, sizeof *out);
	ok = out ? query_here(p, out) : out_of_memory(p);
	if (ok && out != p->st && out->n_locks > 0)
		ok = add_locker(p, out, from);
	if (p->flags & SQL_HAS_AGGREGATE)
		p->st->non_monotonic = true;
	/* What counts rows in there counts none out here. */
	p->flags = outer | (p->flags & ~(unsigned)SQL_HAS_AGGREGATE);
	nest_leave(p);
	return ok;
}
