#include "undo/plan.h"

/* Rows that were inserted into tables without a key. */

int plan_next_keyless(struct plan *p, size_t *at, struct statement *out,
		      struct keyless_row *row)
{
	const struct record *r = p->record;
	size_t left = *at;

	if (p->state != PLAN_CHECKED)
		return E_STATE;
	for (size_t i = r->n_items; i > 0; i--) {
		const struct record_item *item = &r->items[i - 1];
		const struct table *t = r->tables[item->table];

		if (t->n_key > 0)
			continue;
		if (left >= item->after.n_rows) {
			left -= item->after.n_rows;
			continue;
		}
		*row = (struct keyless_row){
			t, &item->after.rows[item->after.n_rows - 1 - left]
		};
		if (sql_delete_equal(&p->sql, t, row->row) != OK)
			return E_NOMEM;
		*out = (struct statement){ buf_bytes(&p->sql.text),
					   p->sql.params,
					   p->sql.n,
					   1,
					   1,
					   false };
		++*at;
		return OK;
	}
	return E_NOTFOUND;
}

void plan_put_missing(struct buf *out, const struct keyless_row *rows, size_t n)
{
	size_t shown = n < SHOWN_MAX ? n : SHOWN_MAX;

	buf_printf(out, "{\"dirty\":\"%zu\",\"rows\":[", n);
	for (size_t i = 0; i < shown; i++) {
		buf_put_text(out, i ? ",\n{" : "{");
		row_difference_members(out, rows[i].table, NULL, rows[i].row,
				       NULL);
		buf_put_text(
			out,
			",\"statement\":\"insert\",\"seen\":\"absent\",\"reason\":\"the row was changed or deleted from outside since the branch wrote it\"}");
	}
	buf_put_text(out, "]}");
}
