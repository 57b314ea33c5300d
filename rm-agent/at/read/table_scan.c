#include "rm-agent/at/read/table_scan.h"

#include "base/wire/marks.h"
#include "rm-agent/at/session/row_marks.h"
#include "rm-agent/at/session/scan_keys.h"
#include "rm-agent/db/driver.h"

struct value table_scan_given_value(const struct work *w,
				    const struct equality *e)
{
	struct value v = { VALUE_BYTES, e->text };

	if (e->simple == SQL_PARAM) {
		const size_t place = w->st->params[e->param].number - 1;

		return w->run && place < w->run->n_params
			       ? w->run->params[place]
			       : (struct value){ 0 };
	}
	/* The statement's text has been converted as a whole. */
	if (e->simple != SQL_BYTES &&
	    (!e->is_binary || charset_from_utf8(&w->at->db->charset, w->arena,
						e->text, &v.data) != OK))
		return (struct value){ e->simple == SQL_NUMBER ? VALUE_NUMBER
							       : VALUE_TEXT,
				       e->text };
	return v;
}

/* The elements of a flat array's text, unless one has an escape or a blank. */
static bool split_array(struct bytes text, struct buf *items,
			struct equality item)
{
	if (text.len < 3 || text.data[0] != '{' ||
	    text.data[text.len - 1] != '}')
		return false;
	for (size_t from = 1, end; from < text.len; from = end + 1) {
		const size_t quotes = text.data[from] == '"';

		end = from + quotes;
		while (text.data[end] > ' ' &&
		       !strchr("{},\"\\", text.data[end]))
			end++;
		item.text = (struct bytes){ text.data + from + quotes,
					    end - from - quotes };
		if (quotes && text.data[end++] != '"')
			return false;
		if (text.data[end] != (end == text.len - 1 ? '}' : ','))
			return false;
		buf_put(items,
			(struct bytes){ (const uint8_t *)&item, sizeof item });
	}
	return true;
}

int table_scan_split_arrays(struct work *w, struct equalities *e)
{
	struct buf items;

	if (w->at->dialect != DIALECT_POSTGRES)
		return OK;
	buf_init(&items, &w->arena->as_mem);
	for (size_t i = 0; i < e->n; i++) {
		const struct equality *item = &e->items[i];
		const size_t len = items.len;

		if (!item->is_array)
			buf_put(&items, (struct bytes){ (const uint8_t *)item,
							sizeof *item });
		else if (!split_array(
				 table_scan_given_value(w, item).data, &items,
				 (struct equality){ .column = item->column,
						    .simple = SQL_STRING }))
			items.len = len;
	}
	e->items = (struct equality *)(void *)items.data;
	e->n = items.len / sizeof *e->items;
	return buf_error(&items) == OK ? OK : at_no_memory(w->at);
}

bool table_scan_keep_filter(struct scanned_table *t, struct column_filter f)
{
	const struct column *c = &t->table->columns[f.column];
	uint64_t mark;

	for (size_t i = 0; i < f.n; i++)
		if (!row_marks_value(t->table->dialect, c, 0, f.values[i],
				     &mark))
			return false;
	if (f.n > FILTER_VALUES_MAX || t->n_filters == FILTERS_MAX)
		return false;
	t->filters[t->n_filters++] = f;
	return true;
}

/* From the column's bounds, and from the least and greatest of the values that it must equal. */
static void keep_range(struct scanned_table *t, const struct work *w,
		       const struct equalities *e,
		       const struct column_filter *f)
{
	const struct column *c = &t->table->columns[f->column];
	struct column_range r = { f->column, INT64_MAX, INT64_MIN };
	bool are_known = f->n > 0;
	int64_t low, high;

	for (size_t i = 0; are_known && i < f->n; i++) {
		are_known = row_marks_ordinals(c, f->values[i], &low, &high);
		r.low = are_known && low < r.low ? low : r.low;
		r.high = are_known && high > r.high ? high : r.high;
	}
	if (!are_known)
		r = (struct column_range){ f->column, INT64_MIN, INT64_MAX };
	for (size_t i = 0; i < e->n_bounds; i++) {
		const struct column_bound *b = &e->bounds[i];

		if (!sql_same_name(w->script->dialect, b->value.column,
				   c->name) ||
		    !row_marks_ordinals(c, table_scan_given_value(w, &b->value),
					&low, &high))
			continue;
		r.low = b->is_low && low > r.low ? low : r.low;
		r.high = !b->is_low && high < r.high ? high : r.high;
	}
	if ((r.low > INT64_MIN || r.high < INT64_MAX) &&
	    t->n_ranges < FILTERS_MAX)
		t->ranges[t->n_ranges++] = r;
}

int table_scan_filter_by_constants(struct scanned_table *t, struct work *w,
				   const struct equalities *e)
{
	for (size_t c = 0; e->n + e->n_bounds > 0 && c < t->table->n_columns;
	     c++) {
		const bool is_covered =
			row_marks_cover(w->at->dialect, &t->table->columns[c]);
		const bool is_ordered = row_marks_are_ordered(
			w->at->dialect, &t->table->columns[c]);
		struct column_filter f = { .column = c };

		for (size_t i = 0; (is_covered || is_ordered) && i < e->n;
		     i++) {
			struct value v;

			if (e->items[i].is_partial ||
			    !sql_same_name(w->script->dialect,
					   e->items[i].column,
					   t->table->columns[c].name))
				continue;
			f.values = f.values ? f.values
					    : arena_array(w->arena, e->n,
							  sizeof *f.values);
			if (!f.values)
				return at_no_memory(w->at);
			v = table_scan_given_value(w, &e->items[i]);
			/* The server compares an integer literal exactly. */
			if (v.type == VALUE_NUMBER &&
			    e->items[i].simple == SQL_NUMBER)
				v.type = VALUE_INT;
			f.values[f.n++] = v;
		}
		if (!(is_covered && f.n > 0 && table_scan_keep_filter(t, f)) &&
		    is_ordered)
			keep_range(t, w, e, &f);
	}
	return OK;
}

/* Whether an update can leave the statement's answer alone. A generated column may depend on any. */
static bool ignores_columns(const struct scanned_table *t)
{
	bool ignores = false;

	for (size_t i = 0; t->mentions && i < t->table->n_columns; i++) {
		const struct column *c = &t->table->columns[i];

		if (!mentions_has(t->mentions, c->name))
			ignores |= !c->generated;
		else if (c->generated)
			return false;
	}
	return ignores;
}

/* The group for all changes that the statement can notice. */
static void put_changes(struct buf *groups, const struct scanned_table *t,
			uint64_t table)
{
	const struct column *columns = t->table->columns;
	size_t n = 1;

	for (size_t c = 0; c < t->table->n_columns; c++)
		n += mentions_has(t->mentions, columns[c].name);
	buf_put_u32(groups, (uint32_t)(n * sizeof table));
	buf_put_u64(groups, mark_about_table(table, MARK_ROWS));
	for (size_t c = 0; c < t->table->n_columns; c++)
		if (mentions_has(t->mentions, columns[c].name))
			buf_put_u64(groups, mark_of_change(mark_of_column(
						    table, columns[c].name)));
}

/* One scan for the branches whose changes meet all that narrows it, and one for those whose are
 * not known. */
int table_scan_add(struct lock_keys *keys, const struct scanned_table *t)
{
	const bool is_partial = ignores_columns(t);
	uint64_t unknown[SHAPE_BITS + 2 + FILTERS_MAX] = { 0 };
	struct table_marks table;
	struct buf groups;
	int rc;

	if (t->n_filters + t->n_ranges == 0 && !is_partial)
		return scan_keys_add_table(keys, t->table->schema,
					   t->table->name);
	rc = scan_keys_find_table(keys, t->table->schema, t->table->name,
				  &table);
	if (rc != OK)
		return rc;
	buf_init(&groups, &keys->arena->as_mem);
	for (size_t i = 0; i < t->n_filters; i++) {
		const struct column_filter *f = &t->filters[i];
		const struct column *c = &t->table->columns[f->column];
		const uint64_t column = mark_of_column(table.own, c->name);

		if (f->n == 0) /* the join has no row on its other side */
			return OK;
		buf_put_u32(&groups, (uint32_t)((f->n + 1) * sizeof column));
		buf_put_u64(&groups, column);
		for (size_t k = 0; k < f->n; k++) {
			uint64_t mark = column;

			(void)row_marks_value(t->table->dialect, c, column,
					      f->values[k], &mark);
			buf_put_u64(&groups, mark);
		}
	}
	if (is_partial) {
		put_changes(&groups, t, table.own);
	} else if (t->n_filters == 0) {
		buf_put_u32(&groups, sizeof table.own);
		buf_put_u64(&groups, table.own);
	}
	for (size_t i = 0; i < t->n_ranges; i++) {
		const struct column_range *r = &t->ranges[i];
		const uint64_t column = mark_of_column(
			table.own, t->table->columns[r->column].name);

		scan_put_range(&groups, mark_of_ordinal(column, r->low),
			       mark_of_ordinal(column, r->high));
		unknown[SHAPE_BITS + 2 + i] = column;
	}
	rc = scan_keys_add_groups(keys, &groups);
	if (rc != OK)
		return rc;
	row_marks_shape(table.own, t->table, true, unknown);
	unknown[SHAPE_BITS] = mark_about_table(table.own, MARK_UNDESCRIBED);
	unknown[SHAPE_BITS + 1] = table.seata;
	return scan_keys_add_any(keys, unknown, ARRAY_LEN(unknown));
}
