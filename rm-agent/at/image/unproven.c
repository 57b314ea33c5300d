#include "rm-agent/at/image/unproven.h"

#include "rm-agent/at/image/side_read.h"
#include "rm-agent/db/catalog_judge.h"
#include "undo/quote.h"

/* SELECT what FROM the table WHERE it is a row of the image AND … */
static void put_select(struct work *w, struct buf *sql,
		       const struct image *rows, struct bytes what)
{
	const struct table *t = w->target->table;

	buf_put_text(sql, "SELECT ");
	buf_put(sql, what);
	buf_put_text(sql, " FROM ");
	quote_table(sql, t->dialect, t->schema, t->name);
	buf_put_text(sql, " WHERE (");
	image_sql_search(sql, rows, w->target, BYTES(""));
	buf_put_text(sql, ") AND ");
}

static int exec_validation_query(struct work *w, const struct buf *sql,
				 struct db_result *out)
{
	return work_query(w, sql, "reading rows by their constraints", out);
}

/* Whether the condition is `truth` for a row of the image; an empty one never is. */
static int find_row(struct work *w, const struct image *rows,
		    struct bytes condition, const char *truth, bool *found)
{
	struct db_result r = { 0 };
	struct buf sql;
	int rc;

	*found = false;
	if (condition.len == 0 || rows->n_rows == 0)
		return OK;
	buf_init(&sql, &w->arena->as_mem);
	put_select(w, &sql, rows, BYTES("1"));
	buf_put_char(&sql, '(');
	buf_put(&sql, condition);
	buf_printf(&sql, ") IS %s LIMIT 1", truth);
	/* As they are now, and not in a snapshot; they are locked already. */
	buf_put_text(&sql, w->at->server->current);
	rc = exec_validation_query(w, &sql, &r);
	*found = rc == OK && r.n_rows > 0;
	return rc;
}

static int find_breaking(struct work *w, struct bytes condition, bool *found)
{
	return find_row(w, &w->before, condition, "FALSE", found);
}

/* Triggers that set columns do so in the undo, too: an UPDATE, or an INSERT and
 * maybe an UPDATE behind it. A row that was replaced may need either. */
static int refuse_what_triggers_change(struct work *w, bool update)
{
	const struct catalog_table *cat = &w->target->cat;
	const struct table *t = cat->table;
	bool found = false;
	int rc = OK;

	if ((w->st->kind != SQL_DELETE && !cat->keyless) || cat->refills)
		rc = find_breaking(w, cat->kept_by_update, &found);
	if (rc == OK && !found && !update)
		rc = find_breaking(w, cat->kept_by_insert, &found);
	if (rc != OK || !found)
		return rc;
	return at_fail(
		w->at, E_UNSUPPORTED,
		"refused: a trigger of %.*s would give an affected row other values when it is written back; update such rows once outside global transactions",
		SPAN(t->name));
}

/* ---- the catalog's reasons that depend on the rows ---- */

static int refuse_for(struct work *w, const struct catalog_reason *r)
{
	return at_fail(w->at, E_UNSUPPORTED, "refused: %.*s; %.*s",
		       SPAN(r->what), SPAN(r->remedy));
}

static int refuse_before(struct work *w, const struct sql_assign *assigns,
			 size_t n)
{
	const struct catalog_table *cat = &w->target->cat;
	const struct table *t = cat->table;
	struct catalog_write write = { .events = ON_UPDATE_UNDONE };
	bool *assigned =
		arena_array(w->arena, t->n_columns + 1, sizeof *assigned);
	int rc = OK;

	if (!assigned)
		return at_no_memory(w->at);
	trust_flag_assigns(w, assigns, n, assigned, NULL);
	if (n > 0 && !assigned[t->n_columns])
		write.assigned = assigned;
	if (n == 0)
		write.events = w->st->kind == SQL_DELETE
				       ? ON_DELETE_UNDONE
				       : ON_DELETE_UNDONE | ON_UPDATE_UNDONE;
	for (size_t i = 0; rc == OK && i < cat->n_reasons; i++) {
		const struct catalog_reason *r = &cat->reasons[i];
		bool found = false;

		if (r->check == CATALOG_BEFORE && trust_needs_check(w, r) &&
		    catalog_reason_concerns(cat, r, &write))
			rc = find_row(w, &w->before, r->rows, "TRUE", &found);
		if (found)
			rc = refuse_for(w, r);
	}
	return rc;
}

/* Whether a row that is in both images differs in one of the columns. E_NOMEM. */
static int find_change(struct work *w, const struct record_item *item,
		       const bool *columns, bool *found)
{
	const struct table *t = w->target->table;
	const struct row **after =
		image_pair(&item->before, &item->after, w->arena);

	if (!after)
		return at_no_memory(w->at);
	for (size_t i = 0; !*found && i < item->before.n_rows; i++)
		for (size_t c = 0; after[i] && c < t->n_columns; c++)
			*found |= columns[c] &&
				  !value_equal(item->before.rows[i].values[c],
					       after[i]->values[c]);
	return OK;
}

/* Whether the reason is to be checked on the rows that this statement writes. */
static bool is_checked_after(const struct work *w,
			     const struct catalog_reason *r)
{
	if (r->check != CATALOG_AFTER || w->target->cat.keyless ||
	    w->st->kind == SQL_DELETE || !trust_needs_check(w, r))
		return false;
	return w->st->kind == SQL_UPDATE ? r->fixed != NULL
					 : !r->fixed || w->st->n_upserts > 0;
}

bool unproven_checks_after(const struct work *w)
{
	for (size_t i = 0; i < w->target->cat.n_reasons; i++)
		if (is_checked_after(w, &w->target->cat.reasons[i]))
			return true;
	return false;
}

int unproven_refuse_after(struct work *w)
{
	const struct catalog_table *cat = &w->target->cat;
	struct record *record = &w->at->local.record;
	int rc = OK;

	for (size_t i = 0; rc == OK && i < cat->n_reasons; i++) {
		const struct catalog_reason *r = &cat->reasons[i];

		if (!is_checked_after(w, r))
			continue;
		for (size_t k = w->n_items; rc == OK && k < record->n_items;
		     k++) {
			const struct record_item *item = &record->items[k];
			bool found = false;

			if (!table_equal(record->tables[item->table],
					 cat->table))
				continue;
			if (r->fixed)
				rc = find_change(w, item, r->fixed, &found);
			else if (item->kind == ITEM_INSERT ||
				 item->kind == ITEM_MIXED)
				rc = find_row(w, &item->after, r->rows, "TRUE",
					      &found);
			if (found)
				rc = refuse_for(w, r);
		}
	}
	if (rc != OK)
		record_truncate(record, w->n_items);
	return rc;
}

/* ---- rows that refer to nothing ---- */

static bool is_written(const struct work *w, const struct catalog_link *l,
		       const struct sql_assign *assigns, size_t n)
{
	const struct table *t = w->target->table;

	for (size_t k = 0; k < l->n; k++)
		if (work_assigns(w, assigns, n, t->columns[l->ours[k]].name))
			return true;
	return n == 0;
}

/* The values of the foreign key, in rows where it leads nowhere. A plain read of
 * MariaDB may be too old to show what they refer to; one that locks is not. */
static void put_orphans(struct work *w, struct buf *sql,
			const struct catalog_link *l, bool lock,
			const char *end)
{
	const struct table *t = w->target->table;
	struct buf what, there, none;

	buf_init(&what, &w->arena->as_mem);
	buf_init(&there, &w->arena->as_mem);
	buf_init(&none, &w->arena->as_mem);
	for (size_t i = 0; i < l->n; i++) {
		struct buf ours;

		buf_init(&ours, &w->arena->as_mem);
		quote_name(&ours, t->dialect, t->name);
		buf_put_char(&ours, '.');
		quote_name(&ours, t->dialect, t->columns[l->ours[i]].name);
		buf_printf(&what, "%s%s", i ? ", " : "", buf_text(&ours));
		buf_printf(&none, "%s IS NOT NULL AND ", buf_text(&ours));
		buf_put_text(&there,
			     i ? " AND treaty_there." : "treaty_there.");
		quote_name(&there, t->dialect, l->theirs[i]);
		buf_printf(&there, " = %s", buf_text(&ours));
	}
	put_select(w, sql, &w->before, buf_bytes(&what));
	buf_printf(sql, "%sNOT EXISTS (SELECT 1 FROM ", buf_text(&none));
	quote_table(sql, t->dialect, l->schema, l->name);
	buf_printf(sql, " treaty_there WHERE %s%s)", buf_text(&there),
		   lock ? " LOCK IN SHARE MODE" : "");
	buf_put_text(sql, end);
	if (buf_error(&what) != OK || buf_error(&there) != OK ||
	    buf_error(&none) != OK)
		sql->error = E_NOMEM;
}

static bool has_values(const struct row *row, const struct table *t,
		       const struct catalog_link *l, const struct value *values)
{
	for (size_t i = 0; i < l->n; i++) {
		size_t c = table_find_column(t, l->theirs[i]);

		if (c == t->n_columns ||
		    !bytes_equal(row->values[c].data, values[i].data))
			return false;
	}
	return true;
}

/* Where a constraint is checked at the end, the row that was referred to may
 * have gone first; the undo brings it back, too. */
static bool is_ours(const struct work *w, const struct catalog_link *l,
		    const struct value *values)
{
	const struct record *r = &w->at->local.record;

	for (size_t i = 0; i < r->n_items; i++) {
		const struct record_item *item = &r->items[i];
		const struct table *t = r->tables[item->table];

		if (!bytes_equal(t->name, l->name) ||
		    !bytes_equal(t->schema, l->schema))
			continue;
		for (size_t k = 0; k < item->before.n_rows; k++)
			if (has_values(&item->before.rows[k], t, l, values))
				return true;
	}
	return false;
}

/* Asks on a connection of phase two, which locks no parent and starts no snapshot here. The
 * server has checked the references that this transaction wrote. */
static bool committed_rows_have_parents(struct work *w,
					const struct catalog_link *l)
{
	struct side_read read = { .link = l };
	struct db_result r;
	struct buf sql;

	buf_init(&sql, &w->arena->as_mem);
	put_orphans(w, &sql, l, false, " LIMIT 1");
	read.stmt.sql = buf_bytes(&sql);
	return buf_error(&sql) == OK && w->at->resource &&
	       side_read_run(w, &read, &r) == OK && r.n_rows == 0;
}

static int refuse_orphans(struct work *w, const struct catalog_link *l)
{
	const struct table *t = w->target->table;
	bool pg = t->dialect == DIALECT_POSTGRES;
	/* A plain read would start the application's snapshot. */
	bool lock = BACKEND(w->at, prefers_locks, w->at);
	struct db_result r;
	struct buf sql;
	int rc;

	if (lock && committed_rows_have_parents(w, l))
		return OK;
	buf_init(&sql, &w->arena->as_mem);
	put_orphans(w, &sql, l, lock, w->at->server->all_current);
	rc = exec_validation_query(w, &sql, &r);
	if (rc == OK && r.n_rows > 0 && !lock &&
	    w->at->server->snapshot_reads) {
		buf_clear(&sql);
		put_orphans(w, &sql, l, true, w->at->server->all_current);
		rc = exec_validation_query(w, &sql, &r);
	}
	/* MariaDB lets a user write rows that refer to what it may not read. */
	if (rc != OK && !pg && db_error(w->at->db)->class == DB_PERMISSION) {
		at_error_clear(w->at);
		return OK;
	}
	for (size_t i = 0; rc == OK && i < r.n_rows; i++)
		if (!is_ours(w, l, &r.values[i * r.n_columns]))
			return at_fail(
				w->at, E_UNSUPPORTED,
				"refused: a row of %.*s refers to a row of %.*s that does not exist, and could not be written back; fix such rows outside global transactions%s",
				SPAN(t->name), SPAN(l->name),
				pg ? ""
				   : ", or switch foreign keys off before");
	return rc;
}

/* A GENERATED ALWAYS identity column that is set to DEFAULT, or NULL. No UPDATE can
 * write its old value back. */
static const struct column *find_redrawn_identity(
	const struct work *w, const struct sql_assign *assigns, size_t n)
{
	const struct table *t = w->target->table;

	for (size_t i = 0; w->tx && i < n; i++) {
		if (!(assigns[i].value.flags & SQL_HAS_DEFAULT))
			continue;
		for (size_t k = 0; k < assigns[i].n_columns; k++) {
			size_t c = table_find_column(
				t, assigns[i].columns[k].name.text);

			if (c < t->n_columns && t->columns[c].always_identity)
				return &t->columns[c];
		}
	}
	return NULL;
}

bool unproven_may_refuse(const struct work *w)
{
	const struct catalog_table *cat = &w->target->cat;
	bool may = cat->unproven.len || cat->kept_by_update.len ||
		   cat->kept_by_insert.len ||
		   find_redrawn_identity(w, w->st->assigns, w->st->n_assigns);

	for (size_t i = 0; !may && i < cat->n_links; i++)
		may = cat->links[i].unproven;
	for (size_t i = 0; !may && i < cat->n_reasons; i++)
		may = cat->reasons[i].check != CATALOG_ALWAYS;
	return may;
}

int unproven_refuse(struct work *w, const struct sql_assign *assigns, size_t n)
{
	const struct catalog_table *cat = &w->target->cat;
	const struct column *identity = find_redrawn_identity(w, assigns, n);
	bool broken;
	int rc;

	if (w->before.n_rows == 0)
		return OK;
	if (cat->keyless) /* the undo inserts whole rows */
		n = 0;
	else if (identity)
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: column %.*s is GENERATED ALWAYS AS IDENTITY, so its old value could not be written back; make it GENERATED BY DEFAULT",
			SPAN(identity->name));
	rc = find_breaking(w, cat->unproven, &broken);
	if (rc == OK && broken)
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: an affected row breaks a NOT VALID check of %.*s and could not be written back; fix such rows outside global transactions",
			SPAN(w->target->table->name));
	if (rc == OK)
		rc = refuse_what_triggers_change(w, n > 0);
	if (rc == OK && cat->n_reasons > 0)
		rc = refuse_before(w, assigns, n);
	for (size_t i = 0; rc == OK && i < cat->n_links; i++)
		if (cat->links[i].unproven && !w->at->local.record.unchecked &&
		    is_written(w, &cat->links[i], assigns, n))
			rc = refuse_orphans(w, &cat->links[i]);
	return rc;
}
