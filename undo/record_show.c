#include "undo/record_show.h"
#include "undo/json.h"
#include "undo/whole_row.h"

static const char *const statements[] = { [ITEM_INSERT] = "INSERT",
					  [ITEM_UPDATE] = "UPDATE",
					  [ITEM_DELETE] = "DELETE",
					  [ITEM_MIXED] = "MERGE" };

static void put_state(struct buf *out, const char *name,
		      const struct column *column, const struct row *row,
		      size_t i)
{
	if (!row)
		return;
	buf_printf(out, ",\"%s\":", name);
	json_put_value(out, column->class, row->values[i]);
}

static void put_row(struct buf *out, const struct table *t, enum item_kind kind,
		    const struct row *before, const struct row *after)
{
	const char *between = "";
	struct buf name;

	buf_init(&name, out->mem);
	table_put_name(&name, t);
	buf_put_text(out, "{\"table\":");
	json_put_string(out, buf_bytes(&name));
	buf_fini(&name);
	buf_printf(out, ",\"statement\":\"%s\",\"key\":{", statements[kind]);
	for (size_t i = 0; i < t->n_key; i++) {
		const struct column *column = &t->columns[t->key[i]];

		buf_put_text(out, i ? "," : "");
		json_put_string(out, column->name);
		buf_put_char(out, ':');
		json_put_value(out, column->class,
			       row_key(t, before ? before : after, i));
	}
	buf_put_text(out, "},\"columns\":[");
	for (size_t i = 0; i < t->n_columns; i++) {
		if (before && after &&
		    value_equal(before->values[i], after->values[i]))
			continue;
		buf_put_text(out, between);
		buf_put_text(out, "{\"name\":");
		json_put_string(out, t->columns[i].name);
		put_state(out, "before", &t->columns[i], before, i);
		put_state(out, "after", &t->columns[i], after, i);
		buf_put_char(out, '}');
		between = ",";
	}
	buf_put_text(out, "]}");
}

/* Images of one statement have their rows in the same order, mostly. */
static const struct row *find_row_by_key(const struct image *img,
					 const struct row *row, size_t at)
{
	if (at < img->n_rows && row_same_key(img->table, &img->rows[at], row))
		return &img->rows[at];
	for (size_t i = 0; i < img->n_rows; i++)
		if (row_same_key(img->table, &img->rows[i], row))
			return &img->rows[i];
	return NULL;
}

/* Without a key: the copies that the item removed, and those that it added. */
static void put_copies(struct buf *out, const struct record *r,
		       const struct record_item *it, const char **between)
{
	struct row_counts counts;

	if (row_counts_init(&counts, r->arena, &it->before, &it->after) != OK)
		out->error = E_NOMEM;
	for (size_t i = 0; i < counts.n; i++) {
		const struct row_count *c = &counts.list[i];
		const bool added = c->after > c->before;

		for (size_t n = added ? c->after - c->before
				      : c->before - c->after;
		     n > 0; n--) {
			buf_put_text(out, *between);
			put_row(out, counts.table, it->kind,
				added ? NULL : c->row, added ? c->row : NULL);
			*between = ",";
		}
	}
}

void record_show(struct buf *out, const struct record *r)
{
	const char *between = "";

	buf_put_char(out, '[');
	for (size_t i = 0; i < r->n_items; i++) {
		const struct record_item *it = &r->items[i];
		const struct table *t = r->tables[it->table];
		const struct image *before = &it->before, *after = &it->after;

		if (t->n_key == 0) {
			put_copies(out, r, it, &between);
			continue;
		}
		for (size_t k = 0; k < before->n_rows; k++) {
			buf_put_text(out, between);
			put_row(out, t, it->kind, &before->rows[k],
				find_row_by_key(after, &before->rows[k], k));
			between = ",";
		}
		for (size_t k = 0; k < after->n_rows; k++) {
			if (find_row_by_key(before, &after->rows[k], k))
				continue;
			buf_put_text(out, between);
			put_row(out, t, it->kind, NULL, &after->rows[k]);
			between = ",";
		}
	}
	buf_put_char(out, ']');
}
