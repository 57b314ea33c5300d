#include "base/hash.h"
#include "undo/plan.h"
#include "undo/whole_row.h"

/*
 * The rows of tables without a key (undo/whole_row.h), as subjects of a plan.
 *
 * The copies of a row form a stack, whose height is 0 before the branch. Adding a copy
 * pushes one, and removing a copy pops one; each position is a subject. An UPDATE does
 * both, so it is undone by a DELETE and an INSERT.
 */

struct row_stack {
	struct map_node node;
	size_t table;
	const struct row *row;
	int64_t height; /* after the branch */
	/* The branch saw all copies and locked them. There were .base at height 0. */
	bool counted;
	int64_t base;
	size_t n_items, n_subjects;
	size_t read; /* the number of the read that counts the copies; 0: none yet */
	int64_t found; /* by that read */
};

static struct row_stack *find_stack(const struct plan *p, size_t table,
				    const struct row *row)
{
	const struct table *t = p->tables[table].was;
	struct map_node *n = map_find(&p->stacks, row_hash(t, row));

	for (; n; n = map_find_next(n)) {
		struct row_stack *k = CONTAINER_OF(n, struct row_stack, node);

		if (k->table == table && row_equal(t, k->row, row))
			return k;
	}
	return NULL;
}

static uint64_t copy_id(const struct plan *p, const struct row_stack *k,
			int64_t position)
{
	return hash_u64(row_hash(p->tables[k->table].was, k->row),
			(uint64_t)position);
}

uint64_t plan_copy_id(const struct plan *p, const struct subject *s)
{
	return copy_id(p, s->stack, s->position);
}

/* `k` NULL: of any stack. */
static struct subject *find_copy(const struct plan *p, size_t table,
				 const struct row_stack *k, uint64_t id)
{
	for (struct map_node *n = map_find(&p->subjects, id); n;
	     n = map_find_next(n)) {
		struct subject *s = CONTAINER_OF(n, struct subject, node);

		if (s->table == table && (!k || s->stack == k))
			return s;
	}
	return NULL;
}

struct subject *plan_find_copy(const struct plan *p, size_t table, uint64_t id)
{
	return find_copy(p, table, NULL, id);
}

static int push_or_pop(struct plan *p, size_t item, struct row_stack *k,
		       bool push)
{
	const int64_t position = push ? k->height++ : --k->height;
	const uint64_t id = copy_id(p, k, position);
	struct subject *s = find_copy(p, k->table, k, id);
	struct touch *touch;

	if (!s) {
		s = arena_alloc(p->arena, sizeof *s);
		if (!s)
			return E_NOMEM;
		*s = (struct subject){ .table = k->table,
				       .key = k->row,
				       .stack = k,
				       .position = position };
		map_insert(&p->subjects, &s->node, id);
		p->tables[k->table].n++;
		k->n_subjects++;
	}
	touch = plan_add_touch(p, s, item);
	if (!touch)
		return E_NOMEM;
	*(push ? &touch->after : &touch->before) = k->row;
	return OK;
}

int plan_add_copies(struct plan *p, size_t item)
{
	const struct record_item *it = &p->record->items[item];
	struct row_counts counts;
	int rc = row_counts_init(&counts, p->arena, &it->before, &it->after);

	if (rc == OK && !p->stacks.buckets)
		rc = map_init(&p->stacks, &p->arena->as_mem);
	for (size_t i = 0; rc == OK && i < counts.n; i++) {
		const struct row_count *c = &counts.list[i];
		struct row_stack *k = find_stack(p, it->table, c->row);
		int64_t height;

		if (!k) {
			k = arena_alloc(p->arena, sizeof *k);
			if (!k)
				return E_NOMEM;
			*k = (struct row_stack){ .table = it->table,
						 .row = c->row };
			map_insert(&p->stacks, &k->node,
				   row_hash(counts.table, c->row));
		}
		if (c->before > 0) {
			k->counted = true;
			k->base = (int64_t)c->before - k->height;
		}
		k->n_items++;
		height = k->height + (int64_t)c->after - (int64_t)c->before;
		while (rc == OK && k->height != height)
			rc = push_or_pop(p, item, k, k->height < height);
	}
	return rc;
}

/* ---- reading ---- */

int plan_select_copies(struct plan *p, const struct plan_table *t, size_t *n)
{
	const struct row_stack *k = NULL;
	size_t n_rows = 0, bytes = 0;

	if (!plan_reserve_rows(p, t->n))
		return E_NOMEM;
	for (*n = 0; t->read + *n < t->n; ++*n) {
		struct row_stack *next = t->subjects[t->read + *n]->stack;

		if (next->read > 0)
			continue;
		if (bytes >= BATCH_BYTES)
			break;
		next->read = t->read + 1;
		k = next;
		p->rows[n_rows++] = k->row;
		for (size_t c = 0; c < t->was->n_columns; c++)
			bytes += k->row->values[c].data.len + 1;
	}
	/* A log may have millions of copies of an inserted row. */
	if (n_rows == 1 && !k->counted)
		return sql_select_equal(&p->sql, t->was, k->row,
					k->n_subjects + 1);
	return sql_select(&p->sql, t->was, p->rows, n_rows);
}

void plan_count_copy(struct plan *p, const struct row *row)
{
	struct row_stack *k = find_stack(p, p->table, row);

	if (k && k->read == p->tables[p->table].read + 1)
		k->found++;
}

/* ---- judging ---- */

void plan_judge_copy(struct subject *s)
{
	s->now = s->position < s->stack->found - s->stack->base ? s->key : NULL;
	if (s->now == s->last->after) {
		s->verdict = VERDICT_UNDO;
	} else if (s->first->before == s->last->after) {
		s->verdict = VERDICT_DONE;
	} else {
		s->verdict = VERDICT_DIRTY;
		s->reason =
			s->now ? "an equal row was inserted from outside since the branch removed it; if the table needs both, insert the second by hand"
			       : "the row was changed or deleted from outside since the branch wrote it";
	}
}

void plan_spread_dirt(struct plan *p)
{
	for (bool again = p->record->whole_rows; again;) {
		again = false;
		for (size_t i = p->record->n_items; i-- > 0;) {
			const struct touches *item = &p->items[i];
			bool dirty = false;

			if (p->tables[item->table].was->n_key > 0 ||
			    p->record->items[i].kind != ITEM_UPDATE)
				continue;
			for (size_t k = 0; k < item->n; k++)
				dirty |= item->list[k]->subject->verdict !=
					 VERDICT_UNDO;
			for (size_t k = 0; dirty && k < item->n; k++) {
				struct subject *s = item->list[k]->subject;

				if (s->verdict == VERDICT_DIRTY)
					continue;
				again = true;
				s->verdict = VERDICT_DIRTY;
				s->reason =
					"a row of the same UPDATE was changed from outside, and without a key the old and new rows cannot be paired";
			}
		}
	}
}

struct subject *plan_oldest_copy(const struct plan *p, size_t table,
				 const struct row *row)
{
	const struct row_stack *k = find_stack(p, table, row);

	if (!k || k->found > k->base + k->height)
		return NULL;
	return find_copy(p, table, k, copy_id(p, k, -k->base));
}

bool plan_keeps_copies(const struct subject *s)
{
	const struct row_stack *k = s->stack;

	return k->base > 0 || k->found > k->height ||
	       (k->n_items > 1 && k->n_subjects > 1);
}
