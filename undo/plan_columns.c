#include "undo/plan.h"
#include "undo/repair/typed_value.h"

/*
 * Undoes an UPDATE column by column, for the tables of the setting undo_columns. The row's
 * images are rebased: each column that the branch left alone gets its present value. The
 * rest of the plan then compares and writes whole rows, as it does for any table.
 * A version is out of that comparison, too.
 */

void plan_offer_columns(struct plan *p, size_t table, bool listed)
{
	struct plan_table *t = &p->tables[table];

	t->columns_offered = true;
	t->by_columns = listed;
}

int plan_advance(struct plan *p, size_t table, size_t column,
		 plan_advance_fn *choose, void *ctx)
{
	struct plan_table *t = &p->tables[table];
	const size_t n = t->was->n_columns;
	struct column *columns = arena_array(p->arena, n, sizeof *columns);
	struct table *copy = arena_alloc(p->arena, sizeof *copy);

	if (!t->advances)
		t->advances = arena_array(p->arena, n, sizeof *t->advances);
	if (!columns || !copy || !t->advances)
		return E_NOMEM;
	memcpy(columns, t->was->columns, n * sizeof *columns);
	columns[column].stamped = columns[column].version = true;
	*copy = *t->was;
	copy->columns = columns;
	t->was = copy;
	t->advances[column] = (struct plan_advance){ choose, ctx };
	return OK;
}

const struct row *plan_advanced_row(struct plan *p, const struct subject *s,
				    const struct row *to)
{
	const struct plan_table *t = &p->tables[s->table];
	const size_t n = t->was->n_columns;
	/* The branch may have deleted the row after its UPDATE. */
	const struct row *after =
		s->last->after ? s->last->after : s->last->before;
	struct value *values;
	struct row *row;

	if (!t->advances || !s->first->before || !after)
		return to;
	values = arena_array(p->arena, n, sizeof *values);
	row = arena_alloc(p->arena, sizeof *row);
	if (!values || !row)
		return NULL;
	memcpy(values, to->values, n * sizeof *values);
	for (size_t c = 0; c < n; c++) {
		const struct plan_advance *a = &t->advances[c];
		const struct plan_version version = {
			s->first->before->values[c], after->values[c],
			(s->now ? s->now : after)->values[c]
		};

		if (a->choose && !(s->typed && s->typed[c]) &&
		    a->choose(a->ctx, &version, &values[c]) != OK)
			return NULL;
	}
	*row = (struct row){ values, to->lock_text };
	return row;
}

static bool is_branch_column(const struct subject *s, size_t column)
{
	for (const struct touch *k = s->first; k; k = k->next)
		if (!value_equal(k->before->values[column],
				 k->after->values[column]))
			return true;
	return false;
}

/* row_is() ignores these, and the triggers of the undo decide their values. */
static bool is_uncompared(const struct column *c)
{
	return c->generated || c->stamped;
}

bool plan_columns_match(const struct plan *p, const struct subject *s,
			const struct row *image)
{
	const struct plan_table *t = &p->tables[s->table];

	if (!t->columns_offered || t->unstable || s->stack || s->stray ||
	    !s->now || !plan_is_chain(t->was, s))
		return false;
	for (const struct touch *k = s->first; k; k = k->next)
		if (!k->before || !k->after)
			return false;
	for (size_t c = 0; c < t->was->n_columns; c++)
		if (!is_uncompared(&t->was->columns[c]) &&
		    is_branch_column(s, c) &&
		    !value_equal(s->now->values[c], image->values[c]))
			return false;
	return true;
}

/* NULL: out of memory. */
static const struct row *rebase_image(struct plan *p, const struct subject *s,
				      const struct row *image, const bool *kept)
{
	const size_t n = p->tables[s->table].was->n_columns;
	struct value *values = arena_array(p->arena, n, sizeof *values);
	struct row *row = arena_alloc(p->arena, sizeof *row);

	if (!values || !row)
		return NULL;
	for (size_t c = 0; c < n; c++)
		values[c] = (kept[c] ? s->now : image)->values[c];
	*row = (struct row){ values, image->lock_text };
	return row;
}

int plan_rebase(struct plan *p, struct subject *s)
{
	const struct plan_table *t = &p->tables[s->table];
	bool *kept = arena_array(p->arena, t->was->n_columns, sizeof *kept);

	if (!kept)
		return E_NOMEM;
	for (size_t c = 0; c < t->was->n_columns; c++)
		kept[c] = !is_uncompared(&t->was->columns[c]) &&
			  !is_branch_column(s, c);
	for (struct touch *k = s->first; k; k = k->next) {
		const struct row *before = rebase_image(p, s, k->before, kept);
		const struct row *after = rebase_image(p, s, k->after, kept);

		if (!before || !after)
			return E_NOMEM;
		k->before = before;
		k->after = after;
	}
	s->rebased = true;
	return OK;
}

bool plan_is_rebased(const struct plan *p, size_t table, const struct row *key)
{
	const struct subject *s = plan_find(p, table, key);

	return s && s->rebased;
}

static void put_rows(struct buf *out, const struct plan *p, size_t table,
		     size_t n, const char *before, const char *behind)
{
	if (n == 0)
		return;
	buf_printf(out, "%s%s%zu row%s of ", out->len > 0 ? "; " : "", before,
		   n, n == 1 ? "" : "s");
	table_put_name(out, p->tables[table].was);
	buf_put_text(out, behind);
}

static bool is_number(struct value v)
{
	return v.type == VALUE_INT || v.type == VALUE_NUMBER ||
	       v.type == VALUE_FLOAT;
}

/* "wrote shop.wallet (id = 1): balance 77 -> 137, note". A text may be a secret. */
static void put_written_row(struct buf *out, const struct table *t,
			    const struct subject *s, const struct row *target)
{
	const char *between = ": ";

	buf_printf(out, "%s%s ", out->len > 0 ? "; " : "",
		   !target  ? "deleted"
		   : s->now ? "wrote"
			    : "inserted");
	table_put_name(out, t);
	for (size_t i = 0; i < t->n_key; i++) {
		buf_put_text(out, i ? ", " : " (");
		buf_put(out, t->columns[t->key[i]].name);
		buf_put_text(out, " = ");
		typed_put_excerpt(out, row_key(t, s->key, i));
	}
	buf_put_text(out, t->n_key > 0 ? ")" : "");
	for (size_t i = 0; target && i < t->n_columns; i++) {
		const struct value v = target->values[i];
		const struct value old =
			s->now ? s->now->values[i] : (struct value){ 0 };

		if ((s->given && !s->given[i]) || table_is_key(t, i) ||
		    t->columns[i].stamped || t->columns[i].generated ||
		    (s->now && value_equal(old, v)))
			continue;
		buf_put_text(out, between);
		buf_put(out, t->columns[i].name);
		between = ", ";
		if (!is_number(v) && !is_number(old))
			continue;
		buf_put_char(out, ' ');
		if (s->now) {
			typed_put_excerpt(out, old);
			buf_put_text(out, " -> ");
		}
		typed_put_excerpt(out, v);
	}
}

static void put_written(const struct plan *p, struct buf *out)
{
	enum { ROWS_MAX = 8 };
	size_t n = 0;

	for (size_t i = 0; i < p->record->n_tables; i++)
		for (size_t k = 0; k < p->tables[i].n; k++) {
			const struct subject *s = p->tables[i].subjects[k];
			const struct row *target;

			if (s->verdict == VERDICT_REPAIR)
				target = s->first->before;
			else if (s->verdict == VERDICT_SET && s->given)
				target = s->target;
			else
				continue;
			if (!row_equal(p->tables[i].was, s->now, target) &&
			    n++ < ROWS_MAX)
				put_written_row(out, p->tables[i].was, s,
						target);
		}
	if (n > ROWS_MAX)
		buf_printf(out, "; wrote %zu more rows", n - ROWS_MAX);
}

void plan_put_notes(const struct plan *p, struct buf *out)
{
	for (size_t i = 0; i < p->record->n_tables; i++) {
		size_t rebased = 0, accepted = 0, recomputed = 0;

		for (size_t k = 0; k < p->tables[i].n; k++) {
			const struct subject *s = p->tables[i].subjects[k];

			rebased += s->rebased;
			accepted += s->accepted;
			recomputed += s->recomputed;
		}
		put_rows(
			out, p, i, rebased,
			"undo_columns kept outside changes to other columns in ",
			"");
		put_rows(out, p, i, accepted, "the retry accepted ",
			 " as restored by hand");
		put_rows(out, p, i, recomputed,
			 "the new values were computed again for ",
			 ", changed since the report");
	}
	put_written(p, out);
}
