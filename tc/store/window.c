#include "tc/store/window.h"

#include "base/hash.h"

#define CHUNK 65536

static uint64_t key_of(int table, uint64_t id)
{
	return hash_number((uint64_t)table, id);
}

int window_init(struct window *w, const struct mem *mem)
{
	*w = (struct window){ .mem = mem };
	list_init(&w->batches);
	list_init(&w->entries);
	w->indexed = &w->batches;
	arena_init(&w->arena, mem, CHUNK);
	return map_init(&w->by_key, mem);
}

static void drop_batches(struct window *w)
{
	LIST_EACH(node, &w->batches)
		batch_free(CONTAINER_OF(node, struct batch, link));
}

void window_fini(struct window *w)
{
	if (!w->mem)
		return;
	drop_batches(w);
	arena_fini(&w->arena);
	map_fini(&w->by_key);
	*w = (struct window){ 0 };
}

void window_clear(struct window *w)
{
	drop_batches(w);
	map_clear(&w->by_key);
	arena_reset(&w->arena);
	list_init(&w->batches);
	list_init(&w->entries);
	w->indexed = &w->batches;
	w->indexed_to = NULL;
	w->size = w->n_keys = 0;
	w->since_ms = 0;
}

void window_add(struct window *w, struct batch *f)
{
	list_append(&w->batches, &f->link);
	w->size += f->bytes.len;
	w->last_batch = f->number;
	if (w->since_ms == 0)
		w->since_ms = f->wall_ms;
}

/* ---- entries ---- */

struct effect entry_effect(struct bytes at, uint64_t *line)
{
	struct reader r = reader_of(at);
	struct effect fx;

	REQUIRE(batch_next(&r, &fx, line));
	return fx;
}

static struct entry *find_entry(const struct window *w, int table, uint64_t id)
{
	struct map_node *n = map_find(&w->by_key, key_of(table, id));

	for (; n; n = map_find_next(n)) {
		struct entry *e = CONTAINER_OF(n, struct entry, by_key);

		if (e->id == id && e->kind != ENTRY_KEY &&
		    (e->kind == ENTRY_STORY ? ROW_TABLES : e->table) ==
			    (unsigned int)table)
			return e;
	}
	return NULL;
}

struct entry *window_story(const struct window *w, uint64_t gtx)
{
	return find_entry(w, ROW_TABLES, gtx);
}

struct entry *window_row(const struct window *w, enum row_table table,
			 uint64_t id)
{
	return find_entry(w, (int)table, id);
}

const struct entry *window_key(const struct window *w, uint64_t hash,
			       const struct entry *after)
{
	struct map_node *n = after ? map_find_next(&after->by_key)
				   : map_find(&w->by_key, hash >> 1);

	for (; n; n = map_find_next(n)) {
		const struct entry *e = CONTAINER_OF(n, struct entry, by_key);

		if (e->kind == ENTRY_KEY && e->id == hash)
			return e;
	}
	return NULL;
}

/* Finds or creates the entry. NULL: out of memory. */
static struct entry *entry_of(struct window *w, int table, uint64_t id)
{
	struct entry *e = find_entry(w, table, id);

	if (e)
		return e;
	e = arena_alloc(&w->arena, sizeof *e);
	if (!e)
		return NULL;
	e->kind = table == ROW_TABLES ? ENTRY_STORY : ENTRY_ROW;
	e->table = table == ROW_TABLES ? ROW_META : (enum row_table)table;
	e->id = id;
	list_init(&e->by_age);
	list_append(&w->entries, &e->by_age);
	map_insert(&w->by_key, &e->by_key, key_of(table, id));
	return e;
}

static struct entry *add_line(struct window *w, uint64_t gtx, struct bytes at)
{
	struct entry *e = entry_of(w, ROW_TABLES, gtx);
	struct line *l = e ? arena_alloc(&w->arena, sizeof *l) : NULL;

	if (!l)
		return NULL;
	l->at = at;
	if (e->last)
		e->last->next = l;
	else
		e->first = l;
	e->last = l;
	e->n_lines++;
	return e;
}

/* An entry that no later record replaces. */
static struct entry *add_entry(struct window *w, uint64_t id)
{
	struct entry *e = arena_alloc(&w->arena, sizeof *e);

	if (!e)
		return NULL;
	e->id = id;
	list_init(&e->by_age);
	list_append(&w->entries, &e->by_age);
	return e;
}

static struct entry *add_audit(struct window *w, const struct audit *a)
{
	struct entry *e = add_entry(w, a->id);

	if (e)
		e->kind = ENTRY_AUDIT;
	return e;
}

static struct entry *add_key(struct window *w, const struct row *key)
{
	struct entry *e = add_entry(w, key->gtx);

	if (!e)
		return NULL;
	e->kind = ENTRY_KEY;
	e->ordinal = w->n_keys++;
	map_insert(&w->by_key, &e->by_key,
		   key->gtx >> 1); /* it is always odd */
	return e;
}

static int take_in(struct window *w, const struct effect *fx, struct bytes at,
		   uint64_t wall_ms)
{
	struct entry *e = NULL;

	switch (fx->type) {
	case FX_PUT:
	case FX_DELETE:
		e = row_is_key(&fx->row)
			    ? add_key(w, &fx->row)
			    : entry_of(w, (int)fx->row.table, fx->row.id);
		break;
	case FX_HISTORY:
		return add_line(w, fx->history.gtx, at) ? OK : E_NOMEM;
	case FX_ARCHIVE:
		e = entry_of(w, ROW_TABLES, fx->archive.gtx);
		break;
	case FX_AUDIT:
		e = add_audit(w, &fx->audit);
		break;
	case FX_REPLY:
	case FX_COMMAND:
		return OK;
	}
	if (!e)
		return E_NOMEM;
	e->at = at;
	e->wall_ms = wall_ms;
	e->gone = fx->type == FX_DELETE;
	return OK;
}

/* After E_NOMEM the next call resumes at the same record. */
static int index_batch(struct window *w, const struct batch *f)
{
	struct reader r = reader_of(batch_body(f));
	struct effect fx;
	uint64_t line = 0;

	if (w->indexed_to)
		r.p = w->indexed_to;
	w->indexed_to = r.p;
	while (batch_next(&r, &fx, &line)) {
		struct bytes at = { w->indexed_to,
				    (size_t)(r.p - w->indexed_to) };

		if (take_in(w, &fx, at, f->wall_ms) != OK)
			return E_NOMEM;
		w->indexed_to = r.p;
	}
	w->indexed_to = NULL;
	return reader_done(&r) ? OK : E_CORRUPT;
}

int window_index_one(struct window *w)
{
	struct list *next = w->indexed->next;
	int rc;

	if (next == &w->batches)
		return OK;
	rc = index_batch(w, CONTAINER_OF(next, struct batch, link));
	if (rc != OK)
		return rc;
	w->indexed = next;
	return E_AGAIN;
}

int window_index(struct window *w)
{
	int rc = E_AGAIN;

	while (rc == E_AGAIN)
		rc = window_index_one(w);
	return rc;
}

/* ---- recovery ---- */

int window_each_row(const struct window *w,
		    int (*each)(void *ctx, const struct row *row), void *ctx)
{
	int rc = OK;

	LIST_EACH(node, &w->entries) {
		const struct entry *e =
			CONTAINER_OF(node, struct entry, by_age);
		struct effect fx;
		uint64_t line;

		if (rc != OK || e->kind != ENTRY_ROW || e->gone)
			continue;
		fx = entry_effect(e->at, &line);
		rc = each(ctx, &fx.row);
	}
	return rc;
}

uint64_t window_last_audit(const struct window *w, uint64_t at_least)
{
	LIST_EACH(node, &w->entries) {
		const struct entry *e =
			CONTAINER_OF(node, struct entry, by_age);

		if (e->kind == ENTRY_AUDIT && e->id > at_least)
			at_least = e->id;
	}
	return at_least;
}
