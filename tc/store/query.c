#include "tc/store/query.h"

#include "base/xid.h"
#include "tc/core/parts/document.h"
#include "tc/core/parts/match.h"
#include "tc/core/parts/summary.h"

/* ---- filters ---- */

static bool is_actor(struct bytes actor, struct bytes wanted)
{
	size_t at = actor.len - wanted.len;

	return actor.len >= wanted.len &&
	       (at == 0 || actor.data[at - 1] == ' ' ||
		actor.data[at - 1] == ':') &&
	       match_equal((struct bytes){ actor.data + at, wanted.len },
			   wanted);
}

/* By its xid, the last digits of that, or its business key; a job by the key in its filter. */
static bool is_about(const struct audit *a, struct bytes wanted,
		     struct buf *room)
{
	struct bytes coordinator, key;
	uint64_t number;

	if (match_equal(a->xid, wanted) ||
	    (xid_parse(a->xid, &coordinator, &number) == OK &&
	     match_digits(number, wanted)))
		return true;
	if (!match_contains(a->detail, BYTES("\"business_key\"")))
		return false;
	key = json_member_of(a->xid.len > 0
				     ? a->detail
				     : json_member_of(a->detail, "filter"),
			     "business_key");
	if (json_type(key) != JSON_TEXT)
		return false;
	room->len = 0; /* an error stays */
	json_get_text(room, key);
	return match_ends(buf_bytes(room), wanted);
}

static bool concerns_transactions(const struct audit *a)
{
	return a->xid.len > 0 ||
	       bytes_has_prefix(a->detail, BYTES("{\"job\":")) ||
	       bytes_equal(a->action, BYTES("hold_release"));
}

static bool audit_passes(const struct audit_filter *f, const struct audit *a,
			 struct buf *room)
{
	return a->wall_ms >= f->since_wall_ms &&
	       (!f->transactions_only || concerns_transactions(a)) &&
	       (f->until_wall_ms == 0 || a->wall_ms < f->until_wall_ms) &&
	       (f->actor.len == 0 || is_actor(a->actor, f->actor)) &&
	       (f->action.len == 0 || match_equal(a->action, f->action)) &&
	       (f->xid.len == 0 || is_about(a, f->xid, room));
}

bool query_passes(const struct store_query *q, const struct effect *fx,
		  struct buf *room)
{
	return q->kind == QUERY_AUDITS
		       ? audit_passes(&q->audit_filter, &fx->audit, room)
		       : summary_matches(&q->filter, &fx->archive, room);
}

#define FILTER_TEXTS(q)                                                        \
	{ &(q)->filter.text,         &(q)->filter.name,                        \
	  &(q)->filter.application,  &(q)->filter.business_key,                \
	  &(q)->filter.key_end,      &(q)->filter.digits,                      \
	  &(q)->filter.resource,     &(q)->filter.resource_ids,                \
	  &(q)->filter.error,        &(q)->audit_filter.actor,                 \
	  &(q)->audit_filter.action, &(q)->audit_filter.xid }

bool query_equal(const struct store_query *a, const struct store_query *b)
{
	const struct bytes *const of_a[] = FILTER_TEXTS(a);
	const struct bytes *const of_b[] = FILTER_TEXTS(b);
	const struct gtx_filter *f = &a->filter, *g = &b->filter;

	for (size_t i = 0; i < ARRAY_LEN(of_a); i++)
		if (!bytes_equal(*of_a[i], *of_b[i]))
			return false;
	return a->kind == b->kind && a->number == b->number &&
	       a->limit == b->limit && a->is_search == b->is_search &&
	       f->status == g->status && f->or_timeout == g->or_timeout &&
	       f->kinds == g->kinds && f->modes == g->modes &&
	       f->verbatim == g->verbatim &&
	       f->exact_resource == g->exact_resource &&
	       f->branch == g->branch && f->numbers_only == g->numbers_only &&
	       f->age_ms_min == g->age_ms_min &&
	       f->age_ms_max == g->age_ms_max &&
	       f->since_wall_ms == g->since_wall_ms &&
	       f->until_wall_ms == g->until_wall_ms &&
	       a->audit_filter.transactions_only ==
		       b->audit_filter.transactions_only &&
	       a->audit_filter.since_wall_ms == b->audit_filter.since_wall_ms &&
	       a->audit_filter.until_wall_ms == b->audit_filter.until_wall_ms;
}

int query_keep_texts(struct store_query *q, struct arena *arena)
{
	struct bytes *const texts[] = FILTER_TEXTS(q);

	for (size_t i = 0; q->is_search && i < ARRAY_LEN(texts); i++) {
		*texts[i] = arena_bytes(arena, *texts[i]);
		if (!texts[i]->data)
			return E_NOMEM;
	}
	return OK;
}

/* ---- lists, newest first ---- */

struct candidate {
	uint64_t id;
	struct bytes at;
};

/* The newest pending entries that match a query, sorted, at most `max`. */
struct candidates {
	struct candidate *items;
	size_t n, max;
	struct buf room;
};

static bool pending_passes(const struct store_query *q, const struct entry *e,
			   struct buf *room)
{
	uint64_t line;
	const struct effect fx = entry_effect(e->at, &line);

	return query_passes(q, &fx, room);
}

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
		if (i == list->max ||
		    (i > 0 && list->items[i - 1].id == e->id) ||
		    (q->is_search && !pending_passes(q, e, &list->room)))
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
	buf_init(&list->room, ahead->mem);
	add_matches(list, q, ahead);
	add_matches(list, q, behind);
	if (buf_error(&list->room) != OK) {
		mem_free(ahead->mem, list->items);
		list->items = NULL;
	}
	buf_fini(&list->room);
	return list->items != NULL;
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

/* ---- the oldest records ---- */

/* The record of that kind with the earliest time; empty if the window has none. */
static struct bytes oldest_record(const struct window *w, unsigned kind)
{
	uint64_t oldest_ms = UINT64_MAX, line;
	struct bytes oldest = { 0 };

	LIST_EACH(node, &w->entries) {
		const struct entry *e =
			CONTAINER_OF(node, struct entry, by_age);
		struct effect fx;
		uint64_t ms;

		if (e->kind != kind || e->at.len == 0)
			continue;
		fx = entry_effect(e->at, &line);
		ms = kind == ENTRY_AUDIT ? fx.audit.wall_ms
					 : fx.archive.ended_wall_ms;
		if (ms < oldest_ms) {
			oldest_ms = ms;
			oldest = e->at;
		}
	}
	return oldest;
}

static void merge_oldest(const struct store_query *q,
			 const struct window *ahead,
			 const struct window *behind, struct query_rows *rows)
{
	const struct bytes pending[] = { oldest_record(ahead, ENTRY_STORY),
					 oldest_record(ahead, ENTRY_AUDIT),
					 oldest_record(behind, ENTRY_STORY),
					 oldest_record(behind, ENTRY_AUDIT) };
	struct effect fx;
	uint64_t line;

	while (rows->next(rows, &fx, &line))
		q->each.oldest(q->ctx, &fx);
	for (size_t i = 0; i < ARRAY_LEN(pending); i++) {
		if (pending[i].len == 0)
			continue;
		fx = entry_effect(pending[i], &line);
		q->each.oldest(q->ctx, &fx);
	}
}

/* ---- any query ---- */

int query_merge(const struct store_query *q, struct window *ahead,
		struct window *behind, struct query_rows *rows)
{
	if (window_index(ahead) != OK || window_index(behind) != OK)
		return E_NOMEM;
	if (q->kind == QUERY_ARCHIVED_ONE)
		return merge_one(q, ahead, behind, rows);
	if (q->kind == QUERY_HISTORY)
		merge_history(q, ahead, behind, rows);
	else if (q->kind == QUERY_REACH)
		merge_oldest(q, ahead, behind, rows);
	else
		return merge_list(q, ahead, behind, rows);
	return OK;
}

int query_snapshot(const struct store_query *q, struct window *from,
		   struct window *to)
{
	struct batch *b = batch_new(to->mem, 0, 0, 0);
	struct candidates list = { 0 };
	const struct entry *e = NULL;
	bool ok = b && window_index(from) == OK;

	if (ok && q->limit > 0) {
		ok = find_candidates(&list, q, from, to);
	} else if (ok && q->kind == QUERY_REACH) {
		buf_put(&b->bytes, oldest_record(from, ENTRY_STORY));
		buf_put(&b->bytes, oldest_record(from, ENTRY_AUDIT));
	} else if (ok) {
		e = window_story(from, q->number);
	}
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

int query_run_list(struct store *s, struct store_query q)
{
	if (q.number == 0 || q.number > INT64_MAX)
		q.number = INT64_MAX;
	return q.limit > 0 ? s->ops->query(s, &q) : OK;
}

int query_archived(struct store *s, uint64_t before, size_t limit,
		   bool (*each)(void *ctx, const struct archive *), void *ctx)
{
	return query_run_list(s, (struct store_query){ .kind = QUERY_ARCHIVED,
						       .number = before,
						       .limit = limit,
						       .each.archived = each,
						       .ctx = ctx });
}

int query_archived_one(struct store *s, uint64_t number,
		       void (*each)(void *ctx, const struct archive *),
		       void *ctx)
{
	const struct store_query q = { .kind = QUERY_ARCHIVED_ONE,
				       .number = number,
				       .each.one = each,
				       .ctx = ctx };

	return s->ops->query(s, &q);
}

int query_history(struct store *s, uint64_t number,
		  void (*each)(void *ctx, const struct history *), void *ctx)
{
	const struct store_query q = { .kind = QUERY_HISTORY,
				       .number = number,
				       .each.line = each,
				       .ctx = ctx };

	return s->ops->query(s, &q);
}

int query_audits(struct store *s, uint64_t before, size_t limit,
		 bool (*each)(void *ctx, const struct audit *), void *ctx)
{
	return query_run_list(s, (struct store_query){ .kind = QUERY_AUDITS,
						       .number = before,
						       .limit = limit,
						       .each.audit = each,
						       .ctx = ctx });
}
