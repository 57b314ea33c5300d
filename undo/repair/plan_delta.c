#include "base/json.h"
#include "undo/decimal.h"
#include "undo/json.h"
#include "undo/plan.h"

/*
 * Computes a dirty row's values with the branch's change reverted and later changes
 * kept. With 10000 before, 9940 after and 77 now, the branch subtracted 60, so the
 * result is 137.
 */

/* What the column shall be, or why there is no such thing. `text` is where a new
 * number stands. */
static const char *give_back(const struct column *c, enum dialect dialect,
			     const struct value states[3],
			     char text[DECIMAL_TEXT], struct value *out)
{
	struct value before = states[0], after = states[1], now = states[2];

	*out = before;
	if (value_equal(after, now))
		return NULL; /* nobody else wrote it */
	if (before.type == VALUE_NULL || after.type == VALUE_NULL ||
	    now.type == VALUE_NULL)
		return "is NULL";
	if ((now.type != VALUE_INT && now.type != VALUE_NUMBER) ||
	    before.type != now.type || after.type != now.type)
		return "is no whole or decimal number";
	if (!decimal_give_back(text, now.data, before.data, after.data))
		return "has no number that can be added to";
	if (!decimal_fits(c, dialect, text))
		return "would be out of its range";
	*out = (struct value){ now.type, bytes_of(text) };
	return NULL;
}

static bool is_changed(const struct table *t, const struct subject *s, size_t i)
{
	return !t->columns[i].generated &&
	       !value_equal(s->first->before->values[i],
			    s->last->after->values[i]);
}

static const char *of_column(const struct table *t, const struct subject *s,
			     size_t i, char text[DECIMAL_TEXT],
			     struct value *out)
{
	const struct value states[] = { s->first->before->values[i],
					s->last->after->values[i],
					s->now->values[i] };

	return give_back(&t->columns[i], t->dialect, states, text, out);
}

/* NULL: the branch changed the row, and nobody else between its own writes. */
static const char *wrong_row(const struct table *t, const struct subject *s)
{
	if (!s->first->before || !s->last->after || !s->now || s->stray)
		return "the row was not there all the time";
	if (!plan_is_chain(t, s))
		return "something else wrote the row inside of the branch";
	return NULL;
}

int plan_give_back(struct plan *p, const struct subject *s, const bool *given,
		   struct value *values)
{
	const struct table *t = p->tables[s->table].was;
	char text[DECIMAL_TEXT];
	struct value v;

	if (wrong_row(t, s))
		return E_INVALID;
	for (size_t i = 0; i < t->n_columns; i++) {
		if (!given[i] || table_is_key(t, i))
			continue;
		if (!is_changed(t, s, i) || of_column(t, s, i, text, &v))
			return E_INVALID;
		values[i] =
			(struct value){ v.type, arena_bytes(p->arena, v.data) };
		if (!values[i].data.data)
			return E_NOMEM;
	}
	return OK;
}

static void refuse_delta(struct buf *out, struct bytes column, const char *why)
{
	buf_put_text(out, ",\"back\":null,\"back_why\":\"");
	json_put_escaped(out, column);
	buf_printf(out, "%s%s\"", column.len ? " " : "", why);
}

/*
 * True if the column may hold an amount. That includes amounts without exact arithmetic
 * (floats, money, digits in a text column): keeping those unasked would lose the refund.
 */
static bool is_numeric(const struct table *t, const struct subject *s, size_t i)
{
	const struct value states[] = { s->first->before->values[i],
					s->last->after->values[i],
					s->now->values[i] };
	char text[DECIMAL_TEXT];

	if (t->columns[i].stamped)
		return false;
	for (size_t k = 0; k < ARRAY_LEN(states); k++)
		if (states[k].type == VALUE_INT ||
		    states[k].type == VALUE_NUMBER ||
		    states[k].type == VALUE_FLOAT)
			return true;
	return bytes_equal(t->columns[i].type, BYTES("money")) ||
	       decimal_give_back(text, states[2].data, states[0].data,
				 states[1].data);
}

static void put_reverted(struct buf *out, const struct table *t,
			 const struct subject *s, bool only_numeric)
{
	const char *between = "";
	char text[DECIMAL_TEXT];
	struct value v;

	buf_put_text(out, only_numeric ? ",\"back_numeric\":{" : ",\"back\":{");
	for (size_t i = 0; i < t->n_columns; i++) {
		bool computed;

		if (!is_changed(t, s, i))
			continue;
		computed = !of_column(t, s, i, text, &v);
		if (only_numeric ? !is_numeric(t, s, i) : !computed)
			continue;
		buf_put_text(out, between);
		json_put_string(out, t->columns[i].name);
		buf_put_char(out, ':');
		if (computed)
			json_put_value(out, t->columns[i].class, v);
		else
			buf_put_text(out, "false");
		between = ",";
	}
	buf_put_char(out, '}');
}

void plan_put_back(struct buf *out, const struct table *t,
		   const struct subject *s)
{
	const char *why = wrong_row(t, s);
	bool number_computed = false, number_failed = false,
	     other_computed = false;
	struct bytes culprit = BYTES("");
	char text[DECIMAL_TEXT];
	struct value v;

	if (why) {
		refuse_delta(out, culprit, why);
		return;
	}
	for (size_t i = 0; i < t->n_columns; i++) {
		const char *failure;
		bool numeric;

		if (!is_changed(t, s, i))
			continue;
		numeric = is_numeric(t, s, i);
		failure = of_column(t, s, i, text, &v);
		number_computed |= !failure && numeric;
		other_computed |= !failure && !numeric;
		if (failure && !number_failed && (numeric || !why)) {
			why = failure;
			culprit = t->columns[i].name;
			number_failed = numeric;
		}
	}
	/* Beside a reverted amount, a non-numeric column that both have written stays as it is. */
	if (number_computed && !number_failed)
		why = NULL;
	if (why)
		refuse_delta(out, culprit, why);
	else
		put_reverted(out, t, s, false);
	if (why || other_computed)
		put_reverted(out, t, s, true);
}
