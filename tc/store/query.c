#include "tc/store/query.h"

/* ---- lists, newest first ---- */

struct candidate {
	uint64_t id;
	struct bytes at;
};

/* The newest pending entries that match a query, sorted, at most `max`. */
struct candidates {
	struct candidate *items;
	size_t n, max;
};

static bool matches(const struct store_query *q, const struct entry *e)
{
	return e->kind ==
		       (q->kind == QUERY_AUDITS ? ENTRY_AUDIT : ENTRY_STORY) &&
	       e->at.len > 0 && e->id < q->number;
}

static size_t count_matches(const struct store_query *q, const struct window *w)
{
	size_t n = 0;

	LIST_EACH(node, &w->entries)
		n += matches(q, CONTAINER_OF(node, struct entry, by_age));
	return n;
}

/* An insertion sort, which is cheap because entries are nearly in order. */
static void add_matches(struct candidates *list, const struct store_query *q,
			const struct window *w)
{
	for (const struct list *l = w->entries.prev; l != &w->entries;
	     l = l->prev) {
		const struct entry *e = CONTAINER_OF(l, struct entry, by_age);
		size_t i = list->n;

		if (!matches(q, e))
			continue;
		while (i > 0 && list->items[i - 1].id < e->id)
			i--;
		if (i == list->max || (i > 0 && list->items[i - 1].id == e->id))
			continue;
		if (list->n < list->max)
			list->n++;
		memmove(&list->items[i + 1], &list->items[i],
			(list->n - 1 - i) * sizeof *list->items);
		list->items[i] = (struct candidate){ e->id, e->at };
	}
}

static bool emit_item(const struct store_query *q, struct effect *fx)
{
	if (q->kind == QUERY_AUDITS)
		return q->each.audit(q->ctx, &fx->audit);
	/* A list leaves these out, as they may be long. */
	fx->archive.detail = fx->archive.unconfirmed = BYTES("");
	return q->each.archived(q->ctx, &fx->archive);
}

/* The caller frees .items. False: out of memory. */
static bool find_candidates(struct candidates *list,
			    const struct store_query *q,
			    const struct window *ahead,
			    const struct window *behind)
{
	size_t n = count_matches(q, ahead) + count_matches(q, behind);

	*list = (struct candidates){ .max = n < q->limit ? n : q->limit };
	list->items = mem_array(ahead->mem, list->max + 1, sizeof *list->items);
	if (!list->items)
		return false;
	add_matches(list, q, ahead);
	add_matches(list, q, behind);
	return true;
}

static int merge_list(const struct store_query *q, const struct window *ahead,
		      const struct window *behind, struct query_rows *rows)
{
	struct candidates list;
	bool has_row = true, used = true;
	uint64_t line, row_id = 0;
	struct effect row, fx;

	if (!find_candidates(&list, q, ahead, behind))
		return E_NOMEM;
	for (size_t left = q->limit, i = 0; left > 0; left--) {
		if (has_row && used &&
		    (has_row = rows->next(rows, &row, &line)))
			row_id = q->kind == QUERY_AUDITS ? row.audit.id
							 : row.archive.gtx;
		if (i < list.n && (!has_row || list.items[i].id >= row_id)) {
			used = list.items[i].id == row_id;
			fx = entry_effect(list.items[i++].at, &line);
		} else if (has_row) {
			used = true;
			fx = row;
		} else {
			break;
		}
		if (!emit_item(q, &fx))
			break;
	}
	mem_free(ahead->mem, list.items);
	return OK;
}

/* ---- one transaction ---- */

static int merge_one(const struct store_query *q, const struct window *ahead,
		     const struct window *behind, struct query_rows *rows)
{
	const struct entry *e = window_story(ahead, q->number);
	struct effect fx;
	uint64_t line;

	if (!e || e->at.len == 0)
		e = window_story(behind, q->number);
	if (e && e->at.len > 0)
		fx = entry_effect(e->at, &line);
	else if (!rows->next(rows, &fx, &line))
		return E_NOTFOUND;
	q->each.one(q->ctx, &fx.archive);
	return OK;
}

/* Lines before *next have been returned already. */
static void emit_line(const struct store_query *q, struct history *h,
		      uint64_t line, uint64_t *next)
{
	if (line < *next)
		return;
	/* A kind from a later version is shown as its text. */
	if (h->kind <= 0 || h->kind >= HISTORY_KINDS)
		h->kind = HISTORY_NOTE;
	*next = line + 1;
	q->each.line(q->ctx, h);
}

static void merge_history(const struct store_query *q,
			  const struct window *ahead,
			  const struct window *behind, struct query_rows *rows)
{
	const struct entry *pending[] = { window_story(behind, q->number),
					  window_story(ahead, q->number) };
	uint64_t line = 0, next = 0;
	struct effect fx;

	while (rows->next(rows, &fx, &line))
		emit_line(q, &fx.history, line, &next);
	for (size_t i = 0; i < ARRAY_LEN(pending); i++) {
		const struct line *l = pending[i] ? pending[i]->first : NULL;

		for (; l; l = l->next) {
			fx = entry_effect(l->at, &line);
			emit_line(q, &fx.history, line, &next);
		}
	}
}

int query_merge(const struct store_query *q, struct window *ahead,
		struct window *behind, struct query_rows *rows)
{
	if (window_index(ahead) != OK || window_index(behind) != OK)
		return E_NOMEM;
	if (q->kind == QUERY_ARCHIVED_ONE)
		return merge_one(q, ahead, behind, rows);
	if (q->kind != QUERY_HISTORY)
		return merge_list(q, ahead, behind, rows);
	merge_history(q, ahead, behind, rows);
	return OK;
}

int query_snapshot(const struct store_query *q, struct window *from,
		   struct window *to)
{
	struct batch *b = batch_new(to->mem, 0, 0, 0);
	struct candidates list = { 0 };
	const struct entry *e = NULL;
	bool ok = b && window_index(from) == OK;

	if (ok && q->limit > 0)
		ok = find_candidates(&list, q, from, to);
	else if (ok)
		e = window_story(from, q->number);
	for (size_t i = list.n; ok && i > 0; i--)
		buf_put(&b->bytes, list.items[i - 1].at);
	mem_free(to->mem, list.items);
	if (e && q->kind == QUERY_ARCHIVED_ONE)
		buf_put(&b->bytes, e->at);
	else if (e)
		for (const struct line *l = e->first; l; l = l->next)
			buf_put(&b->bytes, l->at);
	if (!ok || buf_error(&b->bytes) != OK) {
		batch_free(b);
		return E_NOMEM;
	}
	window_add(to, b);
	return OK;
}

/* ---- struct store_ops ---- */

static int run_list(struct store *s, struct store_query q)
{
	if (q.number == 0 || q.number > INT64_MAX)
		q.number = INT64_MAX;
	return q.limit > 0 ? s->ops->query(s, &q) : OK;
}

int query_archived(struct store *s, uint64_t before, size_t limit,
		   bool (*each)(void *ctx, const struct archive *), void *ctx)
{
	return run_list(s, (struct store_query){ QUERY_ARCHIVED,
						 before,
						 limit,
						 { .archived = each },
						 ctx });
}

int query_archived_one(struct store *s, uint64_t number,
		       void (*each)(void *ctx, const struct archive *),
		       void *ctx)
{
	const struct store_query q = {
		QUERY_ARCHIVED_ONE, number, 0, { .one = each }, ctx
	};

	return s->ops->query(s, &q);
}

int query_history(struct store *s, uint64_t number,
		  void (*each)(void *ctx, const struct history *), void *ctx)
{
	const struct store_query q = {
		QUERY_HISTORY, number, 0, { .line = each }, ctx
	};

	return s->ops->query(s, &q);
}

int query_audits(struct store *s, uint64_t before, size_t limit,
		 bool (*each)(void *ctx, const struct audit *), void *ctx)
{
	return run_list(
		s,
		(struct store_query){
			QUERY_AUDITS, before, limit, { .audit = each }, ctx });
}
