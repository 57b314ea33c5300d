#include "rm-agent/at/image/undeclared.h"

#include "base/bytes.h"
#include "base/conf/table_list.h"
#include "rm-agent/at/image/work.h"
#include "undo/decimal.h"

static struct declarations declarations_of(const struct work *w)
{
	const struct at_link *link = &w->at->link;

	return (struct declarations){ link->safe_tables, link->version_columns,
				      link->data_columns };
}

static int refuse_undeclared(struct work *w, struct buf *why,
			     struct buf *remedy)
{
	if (buf_error(why) != OK || buf_error(remedy) != OK)
		return at_no_memory(w->at);
	return at_fail(w->at, E_UNSUPPORTED, "refused: %s; %s", buf_text(why),
		       buf_text(remedy));
}

/* ---- queues ---- */

bool undeclared_queue(const struct catalog_table *t,
		      const struct declarations *d, struct buf *why,
		      struct buf *remedy)
{
	const struct bytes name = t->table->name;

	if (!t->queue_sign || t->temporary ||
	    table_list_has(d->safe_tables, t->table->schema, name, BYTES("")))
		return false;
	buf_printf(
		why,
		"%.*s is an outbox or a job table by %s, so its readers would act on an insert that may be rolled back",
		SPAN(name), t->queue_sign);
	buf_printf(
		remedy,
		"send a message whose consumer inserts the row, or if no reader acts before the decision, add %.*s to the setting safe_tables",
		SPAN(name));
	return true;
}

int undeclared_refuse_insert(struct work *w)
{
	const struct declarations d = declarations_of(w);
	struct buf why, remedy;

	if (!w->tx || !w->target->cat.queue_sign ||
	    (w->st->kind != SQL_INSERT && w->st->kind != SQL_REPLACE))
		return OK;
	buf_init(&why, &w->arena->as_mem);
	buf_init(&remedy, &w->arena->as_mem);
	return undeclared_queue(&w->target->cat, &d, &why, &remedy)
		       ? refuse_undeclared(w, &why, &remedy)
		       : OK;
}

/* ---- versions ---- */

static bool lacks_declaration(const struct catalog_table *t, size_t column,
			      const struct declarations *d)
{
	const struct bytes schema = t->table->schema, table = t->table->name;
	const struct bytes name = t->table->columns[column].name;

	return !t->temporary && catalog_is_bare_version(t, column) &&
	       !table_list_has(d->version_columns, schema, table, name) &&
	       !table_list_has(d->data_columns, schema, table, name);
}

bool undeclared_version(const struct catalog_table *t, size_t column,
			const struct declarations *d, struct buf *why,
			struct buf *remedy)
{
	const struct bytes table = t->table->name;
	const struct bytes name = t->table->columns[column].name;

	if (!lacks_declaration(t, column, d))
		return false;
	buf_printf(
		why,
		"a rollback cannot tell whether a write that adds 1 to %.*s.%.*s counts an optimistic lock or changes data",
		SPAN(table), SPAN(name));
	buf_printf(
		remedy,
		"add %.*s.%.*s to the setting version_columns, so that a rollback advances it, or to data_columns, so that a rollback restores it",
		SPAN(table), SPAN(name));
	return true;
}

bool undeclared_checks_images(const struct work *w)
{
	const struct catalog_table *t = &w->target->cat;
	const struct declarations d = declarations_of(w);

	for (size_t c = 0; t->has_bare_version && c < t->table->n_columns; c++)
		if (lacks_declaration(t, c, &d))
			return true;
	return false;
}

static bool has_added_one(struct value before, struct value after)
{
	char excess[DECIMAL_TEXT];

	/* -1 + after - before */
	return before.type != VALUE_NULL && after.type != VALUE_NULL &&
	       decimal_give_back(excess, BYTES("-1"), after.data,
				 before.data) &&
	       !excess[strspn(excess, "-0.")];
}

int undeclared_refuse_count(struct work *w)
{
	const struct catalog_table *t = &w->target->cat;
	const struct declarations d = declarations_of(w);
	struct record *record = &w->at->local.record;
	struct buf why, remedy;

	if (!w->tx || !undeclared_checks_images(w))
		return OK;
	buf_init(&why, &w->arena->as_mem);
	buf_init(&remedy, &w->arena->as_mem);
	for (size_t i = w->n_items; i < record->n_items; i++) {
		const struct record_item *item = &record->items[i];
		const struct row **after;

		if (!table_equal(record->tables[item->table], t->table))
			continue; /* a cascade's child */
		after = image_pair(&item->before, &item->after, w->arena);
		if (!after)
			return at_no_memory(w->at);
		for (size_t c = 0; c < t->table->n_columns; c++) {
			if (!lacks_declaration(t, c, &d))
				continue;
			for (size_t r = 0; r < item->before.n_rows; r++)
				if (after[r] &&
				    has_added_one(
					    item->before.rows[r].values[c],
					    after[r]->values[c]) &&
				    undeclared_version(t, c, &d, &why,
						       &remedy)) {
					record_truncate(record, w->n_items);
					return refuse_undeclared(w, &why,
								 &remedy);
				}
		}
	}
	return OK;
}
