#include "base/hash.h"
#include "undo/json.h"
#include "undo/plan.h"

#include <inttypes.h>

/* ---- verdicts ---- */

bool plan_is_chain(const struct table *t, const struct subject *s)
{
	if (s->interleaved)
		return false;
	for (const struct touch *k = s->first; k->next; k = k->next)
		if (!row_equal(t, k->after, k->next->before))
			return false;
	return true;
}

static const char *reason_of(const struct subject *s)
{
	if (!s->now)
		return "the row was deleted from outside since the branch "
		       "wrote it";
	if (!s->last->after)
		return "a row with this key was inserted from outside since "
		       "the branch deleted it";
	return "the row was changed from outside since the branch wrote it";
}

static void dirty(struct subject *s, const char *reason)
{
	s->verdict = VERDICT_DIRTY;
	s->reason = reason;
}

void plan_distrust_rowids(struct plan *p, size_t table)
{
	p->tables[table].unstable = true;
}

void plan_doubt_table(struct plan *p, size_t table, const char *reason)
{
	p->tables[table].doubt = reason;
}

static bool has_before_image(const struct plan *p, const struct subject *s)
{
	const struct plan_table *t = &p->tables[s->table];

	return row_is(t->was, s->now, s->first->before) ||
	       (t->by_columns && plan_columns_match(p, s, s->first->before));
}

static bool is_updated(const struct table *t, const struct subject *s)
{
	return s->first->before && s->last->after &&
	       !row_is(t, s->first->before, s->last->after);
}

/* For a row that differs from its after image. */
static void judge_changed(struct plan *p, struct subject *s)
{
	const struct plan_table *t = &p->tables[s->table];
	const bool other_columns = plan_columns_match(p, s, s->last->after);

	if (other_columns && t->by_columns) {
		p->no_memory |= plan_rebase(p, s) != OK;
		s->verdict = VERDICT_UNDO;
	} else if (other_columns) {
		dirty(s,
		      "the row was changed from outside since the branch wrote it, but only in other columns; "
		      "with the table in the setting undo_columns, the rollback would keep those and succeed");
	} else if (is_updated(t->was, s) && has_before_image(p, s)) {
		s->restored = true;
		dirty(s,
		      "a write from outside has brought the row back to its before image; "
		      "if that write was meant to undo the branch, retry, and otherwise resolve the row");
	} else {
		dirty(s, reason_of(s));
	}
}

static void judge(struct plan *p, struct subject *s)
{
	const struct plan_table *table = &p->tables[s->table];
	const struct table *t = table->was;
	const struct row *before = s->first->before, *after = s->last->after;

	if (s->stack)
		plan_judge_copy(s);
	else if (s->stray)
		dirty(s, "the key of the row was spelled otherwise from "
			 "outside since the branch wrote it");
	else if (row_is(t, s->now, after) && plan_is_chain(t, s))
		s->verdict = VERDICT_UNDO;
	else if (table->unstable && row_is(t, s->now, before) &&
		 !row_equal(t, before, after))
		dirty(s,
		      "the row was restored from outside, or VACUUM has given it another rowid");
	else if (row_is(t, s->now, before) && !is_updated(t, s))
		s->verdict = VERDICT_DONE;
	else if (row_is(t, s->now, after))
		dirty(s, "between two statements of the branch something that "
			 "its images did not see changed the row");
	else if (row_equal(t, before, after) && plan_is_chain(t, s))
		s->verdict = VERDICT_DONE;
	else
		judge_changed(p, s);
	if (table->doubt && s->verdict == VERDICT_UNDO)
		dirty(s, table->doubt);
}

void plan_take_verdict(struct plan *p, size_t table, const struct row *key,
		       const struct row *now, bool is_dirty, bool interleaved)
{
	struct subject *s = plan_find(p, table, key);

	REQUIRE(s);
	s->now = now;
	s->interleaved = interleaved;
	s->verdict = VERDICT_UNDO;
	if (is_dirty && row_equal(p->tables[table].was, now, s->last->after))
		dirty(s,
		      "a write from outside has referred to the row, taken one of its unique values, or changed it in between");
	else if (is_dirty)
		judge_changed(p, s);
	p->state = PLAN_READ;
}

/* Something is to be restored, and not only to be passed through. */
static bool any_to_restore(const struct plan *p)
{
	for (size_t i = 0; i < p->record->n_tables; i++) {
		for (size_t k = 0; k < p->tables[i].n; k++) {
			const struct subject *s = p->tables[i].subjects[k];

			if (s->verdict == VERDICT_DIRTY ||
			    s->verdict == VERDICT_REPAIR ||
			    (s->verdict == VERDICT_SET && !s->accepted))
				return true;
			if (s->verdict == VERDICT_UNDO &&
			    !row_equal(p->tables[i].was, s->first->before,
				       s->last->after))
				return true;
		}
	}
	return false;
}

/*
 * A row that the branch changed and changed back takes part in the undo, for
 * the sake of unique keys on the way, but only if there is a way to go.
 */
void plan_skip_detours(struct plan *p)
{
	if (any_to_restore(p))
		return;
	for (size_t i = 0; i < p->record->n_tables; i++)
		for (size_t k = 0; k < p->tables[i].n; k++)
			if (p->tables[i].subjects[k]->verdict == VERDICT_UNDO)
				p->tables[i].subjects[k]->verdict =
					VERDICT_DONE;
}

void plan_judge(struct plan *p)
{
	for (size_t i = 0; i < p->record->n_tables; i++)
		for (size_t k = 0; k < p->tables[i].n; k++)
			judge(p, p->tables[i].subjects[k]);
	plan_spread_dirt(p);
	plan_skip_detours(p);
}

bool plan_is_undone(const struct plan *p, const struct plan *undo)
{
	for (size_t i = 0; i < p->record->n_tables; i++)
		for (size_t k = 0; k < p->tables[i].n; k++) {
			const struct subject *s = p->tables[i].subjects[k];

			/* Other sessions may add copies at any time. */
			if ((s->stack && !s->first->before) ||
			    undo->tables[i].subjects[k]->verdict == VERDICT_SET)
				continue;
			if (s->verdict != VERDICT_DONE &&
			    !has_before_image(p, s))
				return false;
		}
	return true;
}

static bool has_time(const struct row *row, size_t column, struct value time)
{
	return row && value_equal(row->values[column], time);
}

bool plan_find_lost_time(const struct plan *p, const struct plan *undo,
			 const struct table **table, size_t *column)
{
	for (size_t i = 0; i < p->record->n_tables; i++) {
		const struct table *t = p->tables[i].was;

		for (size_t k = 0; k < p->tables[i].n; k++) {
			const struct subject *s = p->tables[i].subjects[k];
			const struct subject *was = undo->tables[i].subjects[k];

			for (size_t c = 0; s->now && c < t->n_columns; c++) {
				struct value time = s->now->values[c];

				if (!t->columns[c].conditional ||
				    has_time(s->first->before, c, time) ||
				    has_time(was->now, c, time))
					continue;
				*table = t;
				*column = c;
				return true;
			}
		}
	}
	return false;
}

/* ---- the difference ---- */

static const char *statement_name(enum item_kind kind)
{
	switch (kind) {
	case ITEM_INSERT:
		return "insert";
	case ITEM_UPDATE:
		return "update";
	case ITEM_DELETE:
		return "delete";
	case ITEM_MIXED:
		break;
	}
	return "mixed";
}

static void put_dirty(struct buf *out, const struct plan *p,
		      const struct subject *s, bool values)
{
	const struct table *t = p->tables[s->table].was;
	enum item_kind kind = p->record->items[s->last->item].kind;
	struct table shown = *t;

	if (!values)
		shown.n_columns = 0;
	buf_put_char(out, '{');
	row_difference_of_copy(out, &shown, s->stack ? plan_copy_id(p, s) : 0,
			       s->first->before, s->last->after, s->now);
	buf_printf(out, ",\"statement\":\"%s\",\"seen\":\"",
		   statement_name(kind));
	if (s->now)
		buf_printf(out, "%016" PRIx64, row_hash(t, s->now));
	else
		buf_put_text(out, "absent");
	buf_printf(out, "\",\"reason\":\"%s\"", s->reason);
	if (values)
		plan_put_back(out, t, s);
	else
		buf_put_text(
			out,
			",\"back\":null,\"back_why\":\"its values are too large to list\"");
	buf_put_char(out, '}');
}

/* Appends nothing unless the row fits into the buffer's limit. */
static bool list_row(struct buf *out, const struct plan *p,
		     const struct subject *s, bool first, bool values)
{
	enum { TAIL_MAX = 192 }; /* the members after "rows" */
	const size_t start = out->len;

	if (buf_error(out) != OK)
		return false;
	buf_put_text(out, first ? "" : ",\n");
	put_dirty(out, p, s, values);
	if (buf_error(out) != E_LIMIT &&
	    (out->limit == 0 || out->len + TAIL_MAX <= out->limit))
		return true;
	out->len = start;
	out->error = OK;
	return false;
}

static bool is_unresolved(const struct subject *s)
{
	return s->verdict == VERDICT_DIRTY;
}

/* An incomplete resolution writes nothing, and the next one replaces it. The difference
 * therefore lists the rows that it covered, too. */
bool plan_is_listed(const struct subject *s)
{
	return is_unresolved(s) ||
	       (s->reason &&
		(s->verdict == VERDICT_REPAIR || s->verdict == VERDICT_SET));
}

static size_t count_rows(const struct plan *p,
			 bool (*matches)(const struct subject *))
{
	size_t n = 0;

	for (size_t i = 0; i < p->record->n_tables; i++)
		for (size_t k = 0; k < p->tables[i].n; k++)
			n += matches(p->tables[i].subjects[k]);
	return n;
}

static uint64_t state_hash(const struct plan *p, const struct subject *s)
{
	const struct table *t = p->tables[s->table].was;

	return s->now ? row_hash(t, s->now) : row_key_hash(t, s->key);
}

uint64_t plan_dirty_fingerprint(const struct plan *p)
{
	uint64_t hash = 0;

	for (size_t i = 0; i < p->record->n_tables; i++) {
		hash = hash_u64(hash, i);
		for (size_t k = 0; k < p->tables[i].n; k++) {
			const struct subject *s = p->tables[i].subjects[k];

			if (plan_is_listed(s))
				hash = hash_u64(hash_u64(hash, k),
						state_hash(p, s));
		}
	}
	return hash;
}

static void put_difference(struct buf *out, const struct plan *p, size_t dirty)
{
	uint64_t unlisted = 0;
	size_t shown = 0;
	bool full = false;

	buf_printf(out, "{\"dirty\":\"%zu\",\"rows\":[", dirty);
	for (size_t i = 0; i < p->record->n_tables; i++) {
		for (size_t k = 0; k < p->tables[i].n; k++) {
			const struct subject *s = p->tables[i].subjects[k];

			if (!plan_is_listed(s))
				continue;
			full = full || shown == SHOWN_MAX ||
			       !list_row(out, p, s, shown == 0, true);
			/* The console offers no resolution without a row. */
			if (!full ||
			    (shown == 0 && list_row(out, p, s, true, false)))
				shown++;
			else
				unlisted = hash_u64(unlisted, state_hash(p, s));
		}
	}
	buf_put_char(out, ']');
	if (dirty > shown)
		buf_printf(out,
			   ",\"unlisted\":\"%016" PRIx64
			   "\",\"seen\":\"%016" PRIx64 "\"",
			   unlisted, plan_dirty_fingerprint(p));
	buf_put_char(out, '}');
}

int plan_put_difference(const struct plan *p, struct buf *out)
{
	const size_t n = count_rows(p, plan_is_listed);

	if (n > 0)
		put_difference(out, p, n);
	return buf_error(out);
}

/* ---- repairs ---- */

static bool add_repair(struct plan *p, struct touches *list, struct subject *s)
{
	struct touch *t = arena_alloc(p->arena, sizeof *t);

	if (!t)
		return false;
	t->subject = s;
	t->before = s->last->after;
	t->after = s->now;
	t->repair = true;
	list->list[list->n++] = t;
	return true;
}

/*
 * Rows that an operator wants undone whatever they are now are put back to
 * what the branch left, table by table, as if by items behind the last one.
 * From there all goes its usual way.
 */
static bool add_repairs(struct plan *p)
{
	for (size_t i = 0; i < p->record->n_tables; i++) {
		struct plan_table *t = &p->tables[i];
		struct touches *list = &p->items[p->record->n_items + i];

		list->table = i;
		list->n = 0;
		list->list = arena_array(p->arena, t->n, sizeof *list->list);
		if (!list->list)
			return false;
		for (size_t k = 0; k < t->n; k++)
			if (t->subjects[k]->verdict == VERDICT_REPAIR &&
			    !add_repair(p, list, t->subjects[k]))
				return false;
	}
	return true;
}

static int begin_writing(struct plan *p)
{
	if (!add_repairs(p))
		return E_NOMEM;
	p->item = plan_items(p);
	p->touch = p->item > 0 ? p->items[p->item - 1].n : 0;
	p->state = PLAN_CHECKED;
	return OK;
}

int plan_check(struct plan *p, struct buf *difference)
{
	size_t n;

	if (p->state != PLAN_READ)
		return E_STATE;
	if (p->no_memory)
		return E_NOMEM;
	n = count_rows(p, is_unresolved);
	if (n == 0)
		return begin_writing(p);
	if (difference && plan_put_difference(p, difference) != OK)
		return buf_error(difference);
	return E_DIRTY;
}
