#include "sqlparse/parser.h"

/*
 * Parts of a statement, fit for another statement.
 */

void sql_binds_init(struct sql_binds *b, const struct mem *mem, size_t first)
{
	REQUIRE(first >= 1);
	*b = (struct sql_binds){ .mem = mem, .first = first };
}

void sql_binds_fini(struct sql_binds *b)
{
	mem_free(b->mem, b->numbers);
	*b = (struct sql_binds){ .mem = b->mem, .first = b->first };
}

static int add(struct sql_binds *b, size_t number)
{
	size_t cap = b->cap ? b->cap * 2 : 8;
	size_t *numbers;

	if (b->n == b->cap) {
		numbers = mem_array(b->mem, cap, sizeof *numbers);
		if (!numbers)
			return E_NOMEM;
		if (b->n)
			memcpy(numbers, b->numbers, b->n * sizeof *numbers);
		mem_free(b->mem, b->numbers);
		b->numbers = numbers;
		b->cap = cap;
	}
	b->numbers[b->n++] = number;
	if (number > b->highest)
		b->highest = number;
	return OK;
}

/* Which value of the copy takes the original's `number`-th; it may be new. */
static int rebind(struct sql_binds *b, enum sql_dialect dialect, size_t number,
		  size_t *out)
{
	size_t i = number > b->highest ? b->n : 0;
	int rc;

	if (dialect == SQL_MYSQL)
		return add(b, number);
	while (i < b->n && b->numbers[i] != number)
		i++;
	if (i == b->n) {
		rc = add(b, number);
		if (rc != OK)
			return rc;
	}
	*out = b->first + i;
	return OK;
}

static const struct sql_param *param_at(const struct sql_statement *st,
					size_t at)
{
	size_t low = 0, high = st->n_params;

	while (low < high) {
		size_t middle = low + (high - low) / 2;

		if (st->params[middle].span.at < at)
			low = middle + 1;
		else
			high = middle;
	}
	REQUIRE(low < st->n_params && st->params[low].span.at == at);
	return &st->params[low];
}

static bool is_literal(const struct token *t)
{
	return t->kind == T_NUMBER || t->kind == T_STRING || t->kind == T_BYTES;
}

/* The number of the parameter that stands for this literal, or 0. */
static size_t lifted_number(const struct sql_binds *b, const struct token *t)
{
	for (size_t i = 0; is_literal(t) && i < b->n_lifted; i++)
		if (b->lifted[i].at == t->at)
			return b->first_lifted + i;
	return 0;
}

static int copy_param(const struct sql_script *s, size_t was,
		      struct sql_binds *binds, struct buf *out)
{
	const size_t known = binds->n;
	size_t number = 0;
	struct bytes type = { 0 };
	int rc = rebind(binds, s->dialect, was, &number);

	if (rc != OK)
		return rc;
	if (was > 0 && was <= binds->n_types)
		type = binds->types[was - 1];
	if (s->dialect == SQL_MYSQL && type.data)
		buf_printf(out, "CAST(? AS %.*s)", (int)type.len,
			   (const char *)type.data);
	/* SQLite needs quadratic time for numbered parameters; "?" takes the next number. */
	else if (s->dialect == SQL_MYSQL ||
		 (s->dialect == SQL_SQLITE && known >= 100 && binds->n > known))
		buf_put_char(out, '?');
	else if (type.data)
		buf_printf(out, "($%zu::%.*s)", number, (int)type.len,
			   (const char *)type.data);
	else
		buf_printf(out, "%c%zu", s->dialect == SQL_POSTGRES ? '$' : '?',
			   number);
	return OK;
}

/* Whatever stood between two tokens becomes one space. */
static void copy_gap(struct buf *out, const struct token *before,
		     const struct token *t)
{
	if (before && before->at + before->len < t->at)
		buf_put_char(out, ' ');
}

int sql_copy(const struct sql_script *s, const struct sql_statement *st,
	     struct sql_span span, struct sql_binds *binds, struct buf *out)
{
	const struct tokens *cut = &s->tokens->cut;
	const struct token *before = NULL;
	size_t end = span.at + span.len;

	REQUIRE(span.at <= s->text.len && span.len <= s->text.len - span.at);
	for (size_t i = tokens_find(cut, span.at);
	     i < cut->n && cut->items[i].at < end; i++) {
		const struct token *t = &cut->items[i];
		struct sql_span whole = { t->at, t->len };
		size_t lifted = lifted_number(binds, t);
		int rc = OK;

		REQUIRE(t->at + t->len <= end);
		copy_gap(out, before, t);
		if (t->kind == T_PARAM) {
			rc = copy_param(s, param_at(st, t->at)->number, binds,
					out);
		} else if (lifted) {
			/* A word may touch a string, but not a parameter. */
			buf_put_char(out, ' ');
			rc = copy_param(s, lifted, binds, out);
			buf_put_char(out, ' ');
		} else {
			buf_put(out, sql_text(s, whole));
			binds->unstable |=
				s->unstable &&
				constant_is_unstable(s, cut->items, cut->n, i);
		}
		if (rc != OK)
			return rc;
		before = t;
	}
	return buf_error(out);
}

size_t sql_count_literals(const struct sql_script *s, struct sql_span span)
{
	const struct tokens *cut = &s->tokens->cut;
	size_t n = 0;

	for (size_t i = tokens_find(cut, span.at);
	     i < cut->n && cut->items[i].at < span.at + span.len; i++)
		n += is_literal(&cut->items[i]);
	return n;
}
