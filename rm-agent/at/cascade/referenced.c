#include "rm-agent/at/cascade/referenced.h"

#include "rm-agent/at/cascade/cascade.h"
#include "rm-agent/at/image/value_key.h"
#include "undo/lock_keys.h"
#include "undo/quote.h"

/* ---- columns that the table itself references, on MySQL ---- */

/*
 * InnoDB checks a foreign key at each row, and the undo updates rows from the last
 * of the before image to the first. It therefore fails if it takes a new value away
 * while a row still references it, or restores a reference before the old value.
 * A row that references its own changed value cannot be restored by one UPDATE.
 */

static bool is_self_referenced(const struct work *w, size_t column)
{
	const struct catalog_table *cat = &w->target->cat;
	const struct table *t = cat->table;

	for (size_t i = 0; t->dialect == DIALECT_MYSQL && i < cat->n_links;
	     i++) {
		const struct catalog_link *l = &cat->links[i];

		if (!l->refers || !bytes_equal(l->name, t->name) ||
		    !bytes_equal(l->schema, t->schema))
			continue;
		for (size_t k = 0; k < l->n; k++)
			if (work_find_column(w, l->theirs[k]) == column)
				return !table_is_key(t, column);
	}
	return false;
}

static bool has_self_reference(const struct work *w)
{
	for (size_t c = 0; c < w->target->table->n_columns; c++)
		if (is_self_referenced(w, c))
			return true;
	return false;
}

/* Values are compared by their lock keys, which follow the column's collation. */
struct changed_values {
	struct lock_keys keys;
	struct buf key;
};

/* With ROLE_OWNS, adds the values of `row` that differ in `other`, its other image.
 * With ROLE_REFERS, refuses the row if it references one of the added values. */
static int visit_row(struct work *w, struct changed_values *changed,
		     enum value_role role, const struct row *row,
		     const struct row *other)
{
	const struct target *t = w->target;
	int rc = OK;

	for (size_t i = 0; rc == OK && i < t->n_values; i++) {
		const struct value_key *key = &t->values[i];

		if (key->role != role || !value_key_differs(key, row, other))
			continue;
		rc = value_key_put(&changed->key, changed->keys.resource, t,
				   key, row);
		if (rc == E_NOTFOUND)
			rc = OK;
		else if (rc == OK && role == ROLE_OWNS)
			rc = lock_keys_add_key(&changed->keys,
					       buf_bytes(&changed->key), false);
		else if (rc == OK && lock_keys_has(&changed->keys,
						   buf_bytes(&changed->key)))
			rc = E_UNSUPPORTED;
	}
	return rc;
}

/* Checks the new values in the order of the undo, or the old ones in reverse. */
static int check_undo_order(struct work *w, const struct record_item *item,
			    const struct row **after, bool new_values)
{
	struct changed_values changed = { 0 };
	size_t n = item->before.n_rows;
	int rc = lock_keys_init(&changed.keys, w->arena,
				bytes_of(at_resource_id(w->at->resource)));

	buf_init(&changed.key, &w->arena->as_mem);
	for (size_t i = 0; rc == OK && i < n; i++) {
		const size_t place = new_values ? n - 1 - i : i;
		const struct row *was = &item->before.rows[place],
				 *now = after[place];
		const struct row *row = new_values ? now : was;
		const struct row *other = new_values ? was : now;

		if (now)
			rc = visit_row(w, &changed, ROLE_OWNS, row, other);
		if (now && rc == OK)
			rc = visit_row(w, &changed, ROLE_REFERS, row, other);
	}
	lock_keys_fini(&changed.keys);
	return rc;
}

static int check_self_references(struct work *w, const struct record_item *item)
{
	struct bytes name = w->target->table->name;
	const struct row **after =
		image_pair(&item->before, &item->after, w->arena);
	int rc = after ? value_keys_load(w->target) : E_NOMEM;
	if (rc == OK)
		rc = check_undo_order(w, item, after, true);
	if (rc == OK)
		rc = check_undo_order(w, item, after, false);
	if (rc == E_UNSUPPORTED)
		return at_fail(
			w->at, rc,
			"refused: the statement changes both a value of table %.*s and a reference to it in the same table, and the foreign key would block the rollback; change the value and the reference in separate statements",
			SPAN(name));
	return rc == OK ? OK : at_fail(w->at, rc, "out of memory");
}

/* ---- columns that an ON UPDATE action watches ---- */

/* The foreign key that watches a column outside the key, or NULL. */
static const struct catalog_link *watcher_of(const struct work *w,
					     size_t column)
{
	const struct catalog_table *cat = &w->target->cat;

	for (size_t i = 0; i < cat->n_links; i++) {
		const struct catalog_link *l = &cat->links[i];

		for (size_t k = 0; !l->refers && l->on_update && k < l->n; k++)
			if (l->ours[k] == column &&
			    !table_is_key(cat->table, column))
				return l;
	}
	return NULL;
}

static bool is_watched(const struct work *w, size_t column)
{
	return watcher_of(w, column) || is_self_referenced(w, column);
}

static bool assigns_watched(const struct work *w,
			    const struct sql_assign *assigns, size_t n)
{
	for (size_t i = 0; i < n; i++)
		for (size_t k = 0; k < assigns[i].n_columns; k++) {
			struct bytes name = assigns[i].columns[k].name.text;

			if (is_watched(w, work_find_column(w, name)))
				return true;
		}
	return false;
}

bool referenced_may_change(const struct work *w)
{
	const struct catalog_table *cat = &w->target->cat;
	const struct sql_statement *st = w->st;
	bool updates = st->kind == SQL_UPDATE || st->n_upserts > 0;

	for (size_t c = 0; updates && c < cat->table->n_columns; c++)
		if ((cat->table->columns[c].generated ||
		     cat->columns[c].set_by_update) &&
		    is_watched(w, c))
			return true;
	/* A replaced row is undone by an UPDATE, too. */
	if (st->kind == SQL_REPLACE && has_self_reference(w))
		return true;
	for (size_t i = 0; i < st->n_upserts; i++)
		if (assigns_watched(w, st->upserts[i].assigns,
				    st->upserts[i].n_assigns))
			return true;
	return st->kind == SQL_UPDATE &&
	       assigns_watched(w, st->assigns, st->n_assigns);
}

static int check_column(struct work *w, const struct record_item *item,
			size_t column, const struct catalog_link *l)
{
	const struct table *t = w->target->table;
	const struct row **after =
		image_pair(&item->before, &item->after, w->arena);
	int rc = after ? OK : at_no_memory(w->at);

	for (size_t i = 0; rc == OK && i < item->before.n_rows; i++) {
		const struct row *was = &item->before.rows[i], *now = after[i];

		if (now &&
		    !value_equal(was->values[column], now->values[column]))
			rc = at_fail(
				w->at, E_UNSUPPORTED,
				"refused: the statement changes column %.*s, which table %.*s references with an ON UPDATE action; insert a row with the new value, move the referencing rows to it, and delete the old one",
				SPAN(t->columns[column].name), SPAN(l->name));
	}
	return rc;
}

int referenced_check(struct work *w, size_t first)
{
	const struct record *r = &w->at->local.record;
	int rc = OK;

	if (w->target->cat.n_links == 0)
		return OK;
	if (has_self_reference(w) && at_checks_foreign_keys(w->at))
		for (size_t i = first; rc == OK && i < r->n_items; i++)
			rc = check_self_references(w, &r->items[i]);
	if (rc != OK)
		return rc;
	for (size_t c = 0; rc == OK && c < w->target->table->n_columns; c++) {
		const struct catalog_link *l = watcher_of(w, c);

		for (size_t i = first; rc == OK && l && i < r->n_items; i++)
			rc = check_column(w, &r->items[i], c, l);
	}
	if (rc != E_UNSUPPORTED)
		return rc;
	if (!at_checks_foreign_keys(w->at))
		at_error_clear(w->at);
	else if (cascade_is_waived(w))
		cascade_waive(w);
	else
		return rc;
	return OK;
}

/* ---- values that a REPLACE moves ---- */

/* The rows of w->after that did not have their values of the link's columns in w->before. */
static int find_new_owners(struct work *w, const struct catalog_link *l,
			   struct image *out)
{
	const struct row **before = image_pair(&w->after, &w->before, w->arena);
	int rc = before ? OK : at_no_memory(w->at);

	image_init(out, w->arena, w->target->table);
	for (size_t i = 0; rc == OK && i < w->after.n_rows; i++) {
		const struct row *now = &w->after.rows[i], *was = before[i];
		bool kept = was != NULL;

		for (size_t k = 0; kept && k < l->n; k++)
			kept = value_equal(was->values[l->ours[k]],
					   now->values[l->ours[k]]);
		if (!kept && image_add(out, now->values, now->lock_text) != OK)
			rc = at_no_memory(w->at);
	}
	return rc;
}

/* Finds a child of one of the rows. A child that the statement wrote itself is undone
 * together with its parent. */
static void put_children(struct buf *sql, const struct work *w,
			 const struct catalog_link *l, const struct image *rows)
{
	const struct table *t = w->target->table;

	buf_put_text(sql, "SELECT 1 FROM ");
	quote_table(sql, t->dialect, t->schema, t->name);
	buf_put_text(sql, " treaty_p, ");
	quote_table(sql, t->dialect, l->schema, l->name);
	buf_put_text(sql, " treaty_c WHERE (");
	image_sql_pin(sql, rows, w->target, BYTES("treaty_p"));
	buf_put_char(sql, ')');
	for (size_t i = 0; i < l->n; i++) {
		/* SQLite compares with the collation of the left operand. */
		buf_put_text(sql, " AND treaty_p.");
		quote_name(sql, t->dialect, t->columns[l->ours[i]].name);
		buf_put_text(sql, " = treaty_c.");
		quote_name(sql, t->dialect, l->theirs[i]);
	}
	if (bytes_equal(l->name, t->name) &&
	    bytes_equal(l->schema, t->schema)) {
		buf_put_text(sql, " AND NOT (");
		image_sql_pin(sql, &w->after, w->target, BYTES("treaty_c"));
		buf_put_char(sql, ')');
	}
	buf_put_text(sql, " LIMIT 1");
	buf_put_text(sql, w->at->server->current_shared);
}

static int check_link(struct work *w, const struct catalog_link *l)
{
	struct bytes name = w->target->table->name;
	struct db_result r = { 0 };
	struct image rows;
	struct buf sql;
	int rc = find_new_owners(w, l, &rows);

	if (rc != OK || rows.n_rows == 0)
		return rc;
	buf_init(&sql, &w->arena->as_mem);
	put_children(&sql, w, l, &rows);
	rc = work_query(w, &sql,
			"reading the rows that reference a replaced row", &r);
	if (rc != OK || r.n_rows == 0)
		return rc;
	return at_fail(
		w->at, E_UNSUPPORTED,
		"refused: REPLACE moves a value that table %.*s references to another row of %.*s, and the foreign key would block the rollback; use %s",
		SPAN(l->name), SPAN(name), w->at->server->upsert_clause);
}

static bool references_key(const struct table *t, const struct catalog_link *l)
{
	for (size_t i = 0; i < l->n; i++)
		if (!table_is_key(t, l->ours[i]))
			return false;
	return l->n == t->n_key;
}

int referenced_check_replace(struct work *w, bool key_is_gone)
{
	const bool sqlite = w->at->dialect == DIALECT_SQLITE;
	const bool may_move = sqlite ? key_is_gone
				     : w->at->dialect == DIALECT_MYSQL &&
					       !db_is_mariadb(w->at->db);
	const struct catalog_table *cat = &w->target->cat;
	int rc = OK;

	if (!may_move || w->before.n_rows == 0 ||
	    !at_checks_foreign_keys(w->at))
		return OK;
	for (size_t i = 0; rc == OK && i < cat->n_links; i++)
		if (!cat->links[i].refers &&
		    (sqlite || !references_key(cat->table, &cat->links[i])))
			rc = check_link(w, &cat->links[i]);
	return rc;
}
