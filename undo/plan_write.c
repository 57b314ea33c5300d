#include "undo/plan.h"

#include "undo/mysql_text.h"

/* Of those that run row by row in any case. */
#define UPDATES_MAX 1000

/* The order inside of an item. The last two correct what a trigger may have set
 * when a row was inserted or updated by the groups before. */
enum group {
	GROUP_DELETE,
	GROUP_UPDATE,
	GROUP_INSERT,
	GROUP_REFILL,
	GROUP_RESTAMP,
	GROUPS
};

/* What is to be done about one touch: bring the row from here to there. */
struct step {
	const struct row *from;
	const struct row *to;
	const bool *given; /* columns to insert; NULL: all */
	const struct subject *subject;
};

/* False if there is nothing to do. A row that gets a value of an operator is
 * written once, where its first touch would be undone. */
static bool step_of(const struct plan *p, const struct touch *t,
		    struct step *out)
{
	const struct subject *s = t->subject;

	/* What undoing the later touch left; in a sound record, t->after. */
	*out = (struct step){ t->next ? t->next->before : t->after, t->before,
			      NULL, s };
	if (s->verdict == VERDICT_SET && t == s->first)
		*out = (struct step){ s->now, s->target, s->given, s };
	else if (s->verdict != VERDICT_UNDO && s->verdict != VERDICT_REPAIR)
		return false;
	return !row_equal(p->tables[s->table].was, out->from, out->to);
}

static int group_of(const struct step *s)
{
	if (!s->to)
		return GROUP_DELETE;
	return s->from ? GROUP_UPDATE : GROUP_INSERT;
}

static bool is_refilled(const struct table *t)
{
	for (size_t i = 0; i < t->n_columns; i++)
		if (t->columns[i].overwritten)
			return true;
	return false;
}

/* Whether another program has set the time since the branch. The row is not dirty for
 * that, and the undo keeps the program's time. */
static bool is_foreign_time(const struct subject *s, size_t column)
{
	const struct row *left = s->last->after;

	return s->verdict == VERDICT_UNDO && s->now && left &&
	       !value_equal(s->now->values[column], left->values[column]);
}

static bool is_restamped(const struct table *t, const struct step *s)
{
	for (size_t i = 0; s->to && !s->given && i < t->n_columns; i++)
		if (t->columns[i].conditional ||
		    (s->from && sql_restamps(t, i, s->from, s->to) &&
		     !is_foreign_time(s->subject, i)))
			return true;
	return false;
}

/* The row that a restamp writes. NULL: out of memory. */
static const struct row *restamp_target(struct plan *p, const struct table *t,
					const struct step *s)
{
	struct value *values = NULL;

	for (size_t i = 0; i < t->n_columns; i++) {
		if (!t->columns[i].conditional ||
		    !is_foreign_time(s->subject, i))
			continue;
		if (!values) {
			values = arena_array(p->arena, t->n_columns,
					     sizeof *values);
			if (!values)
				return NULL;
			memcpy(values, s->to->values,
			       t->n_columns * sizeof *values);
		}
		values[i] = s->subject->now->values[i];
	}
	return values ? row_copy(p->arena, t, values) : s->to;
}

/* Values that an operator gave are written by his INSERT alone. */
static bool is_in_group(const struct plan *p, size_t item, int group,
			const struct step *s)
{
	const struct table *t = p->tables[p->items[item].table].was;

	if (t->n_key == 0)
		return group_of(s) == group;
	if (group == GROUP_RESTAMP)
		return is_restamped(t, s);
	if (group != GROUP_REFILL)
		return group_of(s) == group;
	return group_of(s) == GROUP_INSERT && !s->given && is_refilled(t);
}

/* The group that is being written. */
static int group_now(const struct plan *p)
{
	if (p->updates_first && p->group == GROUP_DELETE)
		return GROUP_UPDATE;
	if (p->updates_first && p->group == GROUP_UPDATE)
		return GROUP_DELETE;
	return p->group;
}

/* Go back to the next touch of this item and group that wants a write, from
 * place *at on; false if there is none. */
static bool next_step(const struct plan *p, size_t item, int group, size_t *at,
		      struct step *out)
{
	while (*at > 0) {
		const struct touch *t = p->items[item].list[*at - 1];

		if (step_of(p, t, out) && is_in_group(p, item, group, out))
			return true;
		--*at;
	}
	return false;
}

/* Move on to the next item or group that wants a write. */
static bool next_group(struct plan *p, struct step *out)
{
	while (p->item > 0) {
		if (next_step(p, p->item - 1, group_now(p), &p->touch, out))
			return true;
		if (++p->group == GROUPS) {
			p->group = GROUP_DELETE;
			p->item--;
		}
		if (p->item > 0)
			p->touch = p->items[p->item - 1].n;
	}
	return false;
}

static bool is_correction(const struct plan *p)
{
	return p->group == GROUP_REFILL || p->group == GROUP_RESTAMP;
}

static bool is_update(const struct plan *p)
{
	return group_now(p) == GROUP_UPDATE || is_correction(p);
}

/* Whether one statement updates several rows: it gives values as typed as a
 * parameter is, and finds the rows by the index. */
static bool is_joint(const struct plan *p, const struct table *t, size_t rows)
{
	return is_update(p) && t->dialect == DIALECT_POSTGRES && rows > 1;
}

static size_t batch_max(const struct plan *p, const struct table *t,
			size_t rows)
{
	size_t each = group_now(p) == GROUP_DELETE ? t->n_key : t->n_columns;
	size_t most;

	/* Without a key, each DELETE may scan the table. */
	if (each == 0)
		return rows > 1 ? SIZE_MAX : 1;
	most = group_now(p) == GROUP_DELETE ? sql_keys_max(t)
					    : SQL_PARAMS_MAX / each;
	/* The statement's text depends on the row's typed scalars. */
	if (is_update(p) && p->record->json_types)
		return 1;
	if (is_update(p) && !is_joint(p, t, rows))
		rows = UPDATES_MAX;
	if (rows == 0)
		return 1;
	if (rows > most)
		rows = most > 0 ? most : 1;
	return rows;
}

/* Bytes that the statement will carry for this row, or somewhat more. */
static size_t weight(const struct table *t, const struct step *s)
{
	const struct row *row = s->to ? s->to : s->from;
	bool update = s->from && s->to;
	size_t n = 0;

	for (size_t i = 0; i < t->n_columns; i++)
		if (!update ||
		    !value_equal(s->from->values[i], s->to->values[i]))
			n += row->values[i].data.len;
	return n;
}

/* Whether the statement's text may hold values of this row, so that no other can share it. */
static bool has_own_text(const struct plan *p, const struct table *t,
			 const struct step *s)
{
	if (t->n_key == 0)
		return !s->to && plan_keeps_copies(s->subject);
	return is_update(p) &&
	       (mysql_text_in_row(t, s->from) || mysql_text_in_row(t, s->to));
}

/* Collect the rows of one statement into p->rows; *at ends behind them. Returns their
 * number, or 0 if memory ran out. */
static size_t collect(struct plan *p, size_t max, size_t *at,
		      struct step *first)
{
	const struct table *t = p->tables[p->items[p->item - 1].table].was;
	struct step step;
	size_t n = 0, bytes = 0;

	while (n < max && bytes < BATCH_BYTES &&
	       next_step(p, p->item - 1, group_now(p), at, n ? &step : first)) {
		const struct step *s = n ? &step : first;

		if (n > 0 &&
		    (s->given || first->given || has_own_text(p, t, s) ||
		     has_own_text(p, t, first)))
			break;
		bytes += weight(t, s);
		p->from[n] = is_correction(p) && !s->from ? s->to : s->from;
		if (p->group == GROUP_RESTAMP)
			p->rows[n] = restamp_target(p, t, s);
		else
			p->rows[n] = s->to ? s->to : s->from;
		if (p->rows[n] && s->from && s->to)
			p->rows[n] =
				plan_advanced_row(p, s->subject, p->rows[n]);
		if (!p->rows[n++])
			return 0;
		--*at;
	}
	return n;
}

static int make(struct plan *p, const struct plan_table *t,
		const struct step *first, size_t n, bool joint)
{
	p->sql.force_primary = t->primary;
	p->sql.restamp = p->group == GROUP_RESTAMP;
	switch (group_now(p)) {
	case GROUP_DELETE:
		if (t->was->n_key == 0 && n == 1)
			return sql_delete_equal(&p->sql, t->was, p->rows[0]);
		return sql_delete(&p->sql, t->was, p->rows, n);
	case GROUP_UPDATE:
	case GROUP_REFILL:
	case GROUP_RESTAMP:
		return (joint ? sql_update_all : sql_update)(
			&p->sql, t->was, p->from, p->rows, n);
	default:
		return sql_insert(&p->sql, t->was, p->rows, n, first->given,
				  t->overriding);
	}
}

void plan_update_first(struct plan *p)
{
	p->updates_first = true;
}

int plan_next_write(struct plan *p, size_t rows, struct statement *out)
{
	const struct plan_table *t;
	size_t at, max, n, times;
	struct step first;
	bool joint;

	if (p->state != PLAN_CHECKED)
		return E_STATE;
	if (!next_group(p, &first))
		return E_NOTFOUND;
	t = &p->tables[p->items[p->item - 1].table];
	max = batch_max(p, t->was, rows);
	if (max > p->touch)
		max = p->touch;
	if (!plan_reserve_rows(p, max))
		return E_NOMEM;
	at = p->touch;
	n = collect(p, max, &at, &first);
	joint = n > 1 && is_joint(p, t->was, rows);
	if (n == 0 || make(p, t, &first, n, joint) != OK)
		return E_NOMEM;
	p->touch = at;
	times = is_update(p) && !joint ? n : 1;
	*out = (struct statement){
		buf_bytes(&p->sql.text),
		p->sql.params,
		p->sql.n / times,
		n,
		times,
		is_correction(p),
		t->was->n_key == 0 && !first.to,
		first.given && (first.subject->typed || !first.from) ? t->was
								     : NULL
	};
	return OK;
}
