#include "base/hash.h"
#include "undo/plan.h"

/*
 * The order in which the updated rows of one item are undone, where rows hand
 * unique values on to each other: pos = pos + 1.
 *
 * MySQL and SQLite check a unique index at each row, so the statement itself
 * found an order in which no value was there twice; its reverse does for the
 * undo. So there is no circle, and a row may go when nobody has its old value
 * any more. Should there be a circle all the same (a row that its statement
 * wrote twice), its rows keep their places and the database decides.
 */

/* An updated row to restore. */
struct row_restore {
	struct touch *touch;
	size_t waits_for; /* rows that still hold one of its old values */
	bool gone;
};

/* A unique value that a row needs back. */
struct wanted_value {
	struct map_node node;
	const struct unique_key *unique;
	struct row_restore *restore;
};

struct order {
	struct arena *arena;
	const struct unique_key *uniques;
	size_t n_uniques;
	struct map wanted;
	struct row_restore *restores;
	size_t n;
	struct row_restore **ready; /* in restore order */
	size_t n_ready;
	bool cycle;
};

/* Texts that may be equal for a collation have one hash. */
static uint64_t hash_values(uint64_t h, const struct row *row,
			    const size_t *columns, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		struct bytes b = plan_trimmed(row->values[columns[i]].data);

		for (size_t k = 0; k < b.len; k++)
			h = (h ^ plan_fold(b.data[k])) * 0x100000001b3u;
		h = hash_u64(h, b.len);
	}
	return h;
}

static uint64_t hash_of(const struct unique_key *u, const struct row *row)
{
	return hash_values((uint64_t)(uintptr_t)u, row, u->columns, u->n);
}

static bool has_null(const struct unique_key *u, const struct row *row)
{
	for (size_t i = 0; i < u->n; i++)
		if (row->values[u->columns[i]].type == VALUE_NULL)
			return true;
	return false;
}

static bool same_value(const struct unique_key *u, const struct row *a,
		       const struct row *b)
{
	for (size_t i = 0; i < u->n; i++)
		if (!plan_looks_alike(a->values[u->columns[i]].data,
				      b->values[u->columns[i]].data))
			return false;
	return true;
}

/* Another row that had the value which this one has now, or NULL. */
static struct row_restore *find_waiting_restore(
	const struct order *o, const struct unique_key *u,
	const struct row_restore *restore)
{
	const struct row *now = restore->touch->after;
	struct map_node *n =
		has_null(u, now) ? NULL : map_find(&o->wanted, hash_of(u, now));

	for (; n; n = map_find_next(n)) {
		const struct wanted_value *w =
			CONTAINER_OF(n, struct wanted_value, node);

		if (w->unique == u && w->restore != restore &&
		    same_value(u, w->restore->touch->before, now))
			return w->restore;
	}
	return NULL;
}

static int index_wanted_values(struct order *o)
{
	for (size_t i = 0; i < o->n; i++) {
		const struct row *was = o->restores[i].touch->before;

		for (size_t k = 0; k < o->n_uniques; k++) {
			const struct unique_key *u = &o->uniques[k];
			struct wanted_value *w;

			if (has_null(u, was))
				continue;
			w = arena_alloc(o->arena, sizeof *w);
			if (!w)
				return E_NOMEM;
			w->unique = u;
			w->restore = &o->restores[i];
			map_insert(&o->wanted, &w->node, hash_of(u, was));
		}
	}
	return OK;
}

static void schedule_restore(struct order *o, struct row_restore *restore)
{
	restore->gone = true;
	o->ready[o->n_ready++] = restore;
}

static void put_in_order(struct order *o)
{
	for (size_t i = 0; i < o->n; i++)
		for (size_t k = 0; k < o->n_uniques; k++) {
			struct row_restore *w = find_waiting_restore(
				o, &o->uniques[k], &o->restores[i]);

			if (w)
				w->waits_for++;
		}
	for (size_t i = o->n; i > 0; i--)
		if (o->restores[i - 1].waits_for == 0)
			schedule_restore(o, &o->restores[i - 1]);
	for (size_t i = 0; i < o->n_ready; i++)
		for (size_t k = 0; k < o->n_uniques; k++) {
			struct row_restore *w = find_waiting_restore(
				o, &o->uniques[k], o->ready[i]);

			if (w && --w->waits_for == 0 && !w->gone)
				schedule_restore(o, w);
		}
	o->cycle = o->n_ready < o->n;
	for (size_t i = o->n; i > 0; i--)
		if (!o->restores[i - 1].gone)
			schedule_restore(o, &o->restores[i - 1]);
}

/* The updated rows of an item change places in its list; the rest stays. */
static int order_item(struct order *o, struct touches *item)
{
	size_t at = 0;

	o->restores = arena_array(o->arena, item->n, sizeof *o->restores);
	o->ready = arena_array(o->arena, item->n, sizeof(struct row_restore *));
	if (!o->restores || !o->ready ||
	    map_init(&o->wanted, &o->arena->as_mem) != OK)
		return E_NOMEM;
	o->n = o->n_ready = 0;
	for (size_t i = 0; i < item->n; i++)
		if (item->list[i]->before && item->list[i]->after)
			o->restores[o->n++].touch = item->list[i];
	if (index_wanted_values(o) != OK)
		return E_NOMEM;
	put_in_order(o);
	/* The list is walked from its end. */
	for (size_t i = 0; i < item->n; i++)
		if (item->list[i]->before && item->list[i]->after)
			item->list[i] = o->ready[o->n - 1 - at++]->touch;
	return OK;
}

int plan_find_cycle(const struct image *before, const struct image *after,
		    const struct unique_key *uniques, size_t n,
		    struct arena *arena, bool *cycle)
{
	struct order o = { .arena = arena, .uniques = uniques, .n_uniques = n };
	const struct row **old = image_pair(after, before, arena);
	struct touch *rows = arena_array(arena, after->n_rows, sizeof *rows);
	struct touches item = { .n = after->n_rows };
	int rc;

	item.list = arena_array(arena, item.n, sizeof(struct touch *));
	if (!old || !rows || !item.list)
		return E_NOMEM;
	for (size_t i = 0; i < item.n; i++) {
		rows[i].before = old[i];
		rows[i].after = &after->rows[i];
		item.list[i] = &rows[i];
	}
	rc = order_item(&o, &item);
	*cycle = o.cycle;
	return rc;
}

int plan_order(struct plan *p, size_t table, const struct unique_key *uniques,
	       size_t n)
{
	struct order o = { .arena = p->arena,
			   .uniques = uniques,
			   .n_uniques = n };
	int rc = OK;

	for (size_t i = 0; rc == OK && n > 0 && i < p->record->n_items; i++)
		if (p->items[i].table == table)
			rc = order_item(&o, &p->items[i]);
	return rc;
}

/*
 * Deleted rows that refer to each other: MySQL checks a foreign key at each row, so
 * the one that is referred to is inserted first. In a circle the rows keep their
 * places, and the database decides.
 */

struct orphan {
	struct map_node node; /* by the columns that are referred to */
	struct touch *touch;
	bool seen;
};

struct self_references {
	const struct self_reference *ref;
	struct map parents;
	struct orphan *list, **stack, **ready;
	size_t n, depth, n_ready;
};

/* The deleted row that this one refers to, if it has no place yet. */
static struct orphan *parent_of(const struct self_references *f,
				const struct orphan *o)
{
	const struct self_reference *ref = f->ref;
	const struct row *row = o->touch->before;
	struct map_node *n =
		map_find(&f->parents, hash_values(1, row, ref->from, ref->n));

	for (; n; n = map_find_next(n)) {
		struct orphan *p = CONTAINER_OF(n, struct orphan, node);
		bool same = !p->seen;

		for (size_t i = 0; same && i < ref->n; i++)
			same = plan_looks_alike(
				row->values[ref->from[i]].data,
				p->touch->before->values[ref->to[i]].data);
		if (same)
			return p;
	}
	return NULL;
}

static void schedule_parents_first(struct self_references *f, struct orphan *o)
{
	while (o) {
		o->seen = true;
		f->stack[f->depth++] = o;
		o = parent_of(f, o);
	}
	while (f->depth > 0)
		f->ready[f->n_ready++] = f->stack[--f->depth];
}

static int parents_first(struct plan *p, struct touches *item,
			 const struct self_reference *ref)
{
	struct self_references f = { .ref = ref };
	size_t at = 0;

	f.list = arena_array(p->arena, item->n + 1, sizeof *f.list);
	f.stack = arena_array(p->arena, item->n + 1, sizeof(struct orphan *));
	f.ready = arena_array(p->arena, item->n + 1, sizeof(struct orphan *));
	if (!f.list || !f.stack || !f.ready ||
	    map_init(&f.parents, &p->arena->as_mem) != OK)
		return E_NOMEM;
	for (size_t i = 0; i < item->n; i++) {
		struct touch *t = item->list[i];

		if (!t->before || t->after)
			continue;
		f.list[f.n] = (struct orphan){ .touch = t };
		map_insert(&f.parents, &f.list[f.n++].node,
			   hash_values(1, t->before, ref->to, ref->n));
	}
	/* The list is walked from its end. */
	for (size_t i = f.n; i > 0; i--)
		if (!f.list[i - 1].seen)
			schedule_parents_first(&f, &f.list[i - 1]);
	for (size_t i = 0; i < item->n; i++)
		if (item->list[i]->before && !item->list[i]->after)
			item->list[i] = f.ready[f.n - 1 - at++]->touch;
	return OK;
}

int plan_parents_first(struct plan *p, size_t table,
		       const struct self_reference *ref)
{
	int rc = OK;

	for (size_t i = 0; rc == OK && i < p->record->n_items; i++)
		if (p->items[i].table == table)
			rc = parents_first(p, &p->items[i], ref);
	return rc;
}
