#include "base/instant.h"
#include "base/json.h"
#include "undo/json.h"
#include "undo/plan.h"

/*
 * Adds to a report of dirty rows what a preview needs (undo/repair/preview.h): when the rows were read,
 * the rows that the undo restores whatever the operator chooses, and the columns' types.
 */

#define RESTORED_MAX         20
#define RESTORED_COLUMNS_MAX 8
#define RESTORED_VALUE_MAX   200 /* bytes */
#define ADDITION_MAX         ((size_t)64 * 1024)

/* Copies of a row without a key are restored in the same way. */
static bool is_restored(const struct plan *p, const struct subject *s)
{
	return s->verdict == VERDICT_UNDO &&
	       !row_equal(p->tables[s->table].was, s->first->before,
			  s->last->after);
}

static void put_table_name(struct buf *out, const struct table *t)
{
	buf_put_char(out, '"');
	json_put_escaped(out, t->schema);
	buf_put_text(out, t->schema.len > 0 ? "." : "");
	json_put_escaped(out, t->name);
	buf_put_char(out, '"');
}

static void put_restored_row(struct buf *out, const struct table *t,
			     const struct subject *s)
{
	const struct row *to = s->first->before, *from = s->last->after;
	size_t n = 0;

	buf_put_text(out, "{\"table\":");
	put_table_name(out, t);
	buf_put_text(out, ",\"key\":{");
	row_put_key(out, t, s->key);
	buf_printf(out, "},\"action\":\"%s\",\"columns\":[",
		   !to     ? "delete"
		   : !from ? "insert"
			   : "update");
	for (size_t i = 0;
	     to && from && i < t->n_columns && n < RESTORED_COLUMNS_MAX; i++) {
		const struct column *c = &t->columns[i];

		if (c->generated || c->stamped ||
		    value_equal(from->values[i], to->values[i]) ||
		    from->values[i].data.len > RESTORED_VALUE_MAX ||
		    to->values[i].data.len > RESTORED_VALUE_MAX)
			continue;
		buf_put_text(out, n++ ? ",{\"name\":" : "{\"name\":");
		json_put_string(out, c->name);
		buf_put_text(out, ",\"now\":");
		json_put_value(out, c->class, from->values[i]);
		buf_put_text(out, ",\"new\":");
		json_put_value(out, c->class, to->values[i]);
		buf_put_char(out, '}');
	}
	buf_put_text(out, "]}");
}

static void put_restored(struct buf *out, const struct plan *p, size_t max)
{
	size_t n = 0;

	buf_put_text(out, ",\"restored\":{\"rows\":[");
	for (size_t i = 0; i < p->record->n_tables; i++)
		for (size_t k = 0; k < p->tables[i].n; k++) {
			const struct subject *s = p->tables[i].subjects[k];

			if (!is_restored(p, s) || n++ >= max)
				continue;
			buf_put_text(out, n > 1 ? "," : "");
			put_restored_row(out, p->tables[i].was, s);
		}
	buf_printf(out, "],\"count\":\"%zu\"}", n);
}

static bool has_dirty_row(const struct plan_table *t)
{
	for (size_t k = 0; k < t->n; k++)
		if (plan_is_listed(t->subjects[k]))
			return true;
	return false;
}

static void put_tables(struct buf *out, const struct plan *p)
{
	size_t n = 0;

	buf_put_text(out, ",\"tables\":{");
	for (size_t i = 0; i < p->record->n_tables; i++) {
		const struct table *t = p->tables[i].was;

		if (!has_dirty_row(&p->tables[i]))
			continue;
		buf_put_text(out, n++ ? "," : "");
		put_table_name(out, t);
		for (size_t k = 0; k < t->n_columns; k++) {
			const struct column *c = &t->columns[k];

			buf_put_text(out, k ? "," : ":{");
			json_put_string(out, c->name);
			buf_put_text(out, ":{\"type\":");
			json_put_string(out, c->type);
			buf_printf(out, ",\"nullable\":%s%s}",
				   c->nullable ? "true" : "false",
				   c->generated ? ",\"generated\":true" : "");
		}
		buf_put_char(out, '}');
	}
	buf_put_char(out, '}');
}

/* Appends `more` to the report's object, and returns true, if it fits. */
static bool extend_report(struct buf *report, const struct buf *more)
{
	if (buf_error(more) == E_NOMEM)
		report->error = E_NOMEM;
	if (buf_error(more) != OK ||
	    (report->limit > 0 && report->len + more->len >= report->limit))
		return false;
	report->len--;
	buf_put(report, buf_bytes(more));
	buf_put_char(report, '}');
	return true;
}

int plan_complete_report(const struct plan *p, struct buf *report,
			 uint64_t wall_ms)
{
	static const char *const dialects[] = { [DIALECT_POSTGRES] =
							"postgresql",
						[DIALECT_MYSQL] = "mysql",
						[DIALECT_SQLITE] = "sqlite" };
	struct buf more;

	if (report->len == 0 || buf_error(report) != OK)
		return buf_error(report);
	buf_init(&more, &p->arena->as_mem);
	more.limit = ADDITION_MAX;
	/* plan_check() leaves room for the shorter form. */
	for (int full = 1; full >= 0; full--) {
		buf_clear(&more);
		buf_printf(&more, ",\"dialect\":\"%s\"",
			   dialects[p->record->tables[0]->dialect]);
		if (wall_ms > 0) {
			buf_put_text(&more, ",\"read_at\":\"");
			instant_put(&more, wall_ms);
			buf_put_char(&more, '"');
		}
		put_restored(&more, p, full ? RESTORED_MAX : 0);
		if (full)
			put_tables(&more, p);
		if (extend_report(report, &more))
			break;
	}
	return buf_error(report);
}
