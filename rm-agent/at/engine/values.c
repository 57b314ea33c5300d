#include "rm-agent/at/engine/values.h"

#include "rm-agent/at/engine/image_sql.h"
#include "rm-agent/at/wrap.h"
#include "undo/quote.h"

/* ---- the constraints of a table ---- */

/* Names differ by case only in PostgreSQL, and in MySQL those of tables. */
static struct bytes folded(struct arena *arena, struct bytes name, bool fold)
{
	struct bytes copy = arena_bytes(arena, name);
	uint8_t *p = (uint8_t *)(uintptr_t)copy.data;

	for (size_t i = 0; p && fold && i < copy.len; i++)
		if (p[i] >= 'A' && p[i] <= 'Z')
			p[i] |= 0x20;
	return copy;
}

static int compare(struct bytes a, struct bytes b)
{
	size_t n = a.len < b.len ? a.len : b.len;
	int c = n ? memcmp(a.data, b.data, n) : 0;

	return c ? c : (a.len > b.len) - (a.len < b.len);
}

/* Add one; `names` are those of the columns there. */
static int add_key(struct target *t, struct bytes schema, struct bytes table,
		   const struct bytes *names, const size_t *columns, size_t n,
		   bool refers)
{
	enum dialect dialect = t->table->dialect;
	struct table there = { .schema = schema, .name = table };
	struct bytes *sorted = arena_array(&t->arena, n, sizeof *sorted);
	size_t *here = arena_array(&t->arena, n, sizeof *here);
	struct buf name;

	buf_init(&name, &t->arena.as_mem);
	table_put_name(&name, &there);
	if (!sorted || !here || buf_error(&name) != OK)
		return E_NOMEM;
	for (size_t i = 0; i < n; i++) {
		struct bytes b = folded(&t->arena, names[i],
					dialect != DIALECT_POSTGRES);
		size_t at = i;

		if (!b.data)
			return E_NOMEM;
		for (; at > 0 && compare(sorted[at - 1], b) > 0; at--) {
			sorted[at] = sorted[at - 1];
			here[at] = here[at - 1];
		}
		sorted[at] = b;
		here[at] = columns[i];
	}
	t->values[t->n_values] =
		(struct value_key){ folded(&t->arena, buf_bytes(&name),
					   dialect == DIALECT_SQLITE),
				    sorted, here, n, refers };
	return t->values[t->n_values++].table.data ? OK : E_NOMEM;
}

/* Values of the table itself. */
static int add_own(struct target *t, const size_t *columns, size_t n)
{
	struct bytes *names = arena_array(&t->arena, n, sizeof *names);

	if (!names)
		return E_NOMEM;
	for (size_t i = 0; i < n; i++)
		names[i] = t->table->columns[columns[i]].name;
	return add_key(t, t->table->schema, t->table->name, names, columns, n,
		       false);
}

static int describe(struct target *t)
{
	const struct catalog_table *c = &t->cat;
	int rc = OK;

	if (t->values)
		return OK;
	t->n_values = 0;
	t->values = arena_array(&t->arena, c->n_uniques + c->n_links + 1,
				sizeof *t->values);
	if (!t->values)
		return E_NOMEM;
	if (c->unseen)
		rc = add_own(t, t->table->key, t->table->n_key);
	for (size_t i = 0; rc == OK && i < c->n_uniques; i++)
		rc = add_own(t, c->uniques[i].columns, c->uniques[i].n);
	for (size_t i = 0; rc == OK && i < c->n_links; i++) {
		const struct catalog_link *l = &c->links[i];

		rc = l->refers ? add_key(t, l->schema, l->name, l->theirs,
					 l->ours, l->n, true)
			       : add_own(t, l->ours, l->n);
	}
	if (rc != OK)
		t->values = NULL;
	return rc;
}

/* ---- the values of rows ---- */

/* The lock text of a column; .data NULL: the value itself serves. */
static struct bytes text_of(const struct target *t, const struct row *row,
			    size_t column)
{
	if (!row->lock_text)
		return (struct bytes){ 0 };
	for (size_t i = 0; i < t->table->n_key; i++)
		if (t->table->key[i] == column &&
		    t->table->columns[column].folds)
			return row->lock_text[i];
	for (size_t i = 0; i < t->n_more; i++)
		if (t->more[i] == column)
			return row->lock_text[t->table->n_key + i];
	return (struct bytes){ 0 };
}

/* E_NOTFOUND: there is a NULL in it, so the constraint says nothing. */
static int put_key(struct buf *out, struct bytes resource,
		   const struct target *t, const struct value_key *key,
		   const struct row *row)
{
	int rc = OK;

	buf_clear(out);
	for (size_t i = 0; i < key->n; i++)
		if (row->values[key->columns[i]].type == VALUE_NULL)
			return E_NOTFOUND;
	lock_key_begin_constraint(out, resource, key->table, key->names,
				  key->n);
	for (size_t i = 0; rc == OK && i < key->n; i++) {
		size_t c = key->columns[i];
		struct bytes text = text_of(t, row, c);

		if (text.data)
			lock_key_value(out, text);
		else if (t->cat.columns[c].lock.len > 0)
			rc = E_UNSUPPORTED;
		else
			rc = lock_keys_put_value(out, row->values[c]);
	}
	return rc == OK ? buf_error(out) : rc;
}

static bool same_values(const struct value_key *key, const struct row *a,
			const struct row *b)
{
	for (size_t i = 0; i < key->n; i++)
		if (!value_equal(a->values[key->columns[i]],
				 b->values[key->columns[i]]))
			return false;
	return true;
}

/* The values in rows of `img`, but for rows that `other` has in the same place
 * with the same value: most UPDATEs change none. */
static int list(struct lock_keys *k, const struct target *t,
		const struct value_key *key, const struct image *img,
		const struct image *other)
{
	struct buf one;
	int rc = OK;

	buf_init(&one, k->arena->mem);
	for (size_t i = 0; rc == OK && i < img->n_rows; i++) {
		const struct row *row = &img->rows[i];

		if (i < other->n_rows &&
		    row_same_key(t->table, row, &other->rows[i]) &&
		    same_values(key, row, &other->rows[i]))
			continue;
		rc = put_key(&one, k->resource, t, key, row);
		if (rc == OK)
			rc = lock_keys_add_key(k, buf_bytes(&one), false);
		else if (rc == E_NOTFOUND)
			rc = OK;
	}
	buf_fini(&one);
	return rc;
}

static int keep(struct local *l, struct bytes key, size_t item, bool shared)
{
	if (l->n_values == l->cap_values) {
		size_t cap = l->cap_values ? 2 * l->cap_values : 16;
		struct value_lock *p = arena_array(&l->arena, cap, sizeof *p);

		if (!p)
			return E_NOMEM;
		if (l->n_values)
			memcpy(p, l->values, l->n_values * sizeof *p);
		l->values = p;
		l->cap_values = cap;
	}
	l->values[l->n_values++] = (struct value_lock){ key, item, shared };
	return OK;
}

/* What is only in one of the images. */
static int note(struct work *w, size_t item, const struct value_key *key)
{
	const struct record_item *it = &w->at->local.record.items[item];
	struct bytes resource = bytes_of(at_resource_id(w->at->resource));
	struct local *l = &w->at->local;
	struct lock_keys was = { 0 }, now = { 0 };
	int rc = lock_keys_init(&was, &l->arena, resource);

	if (rc == OK)
		rc = lock_keys_init(&now, &l->arena, resource);
	if (rc == OK)
		rc = list(&was, w->target, key, &it->before, &it->after);
	if (rc == OK)
		rc = list(&now, w->target, key, &it->after, &it->before);
	for (size_t i = 0; rc == OK && i < was.n; i++)
		if (!lock_keys_has(&now, was.keys[i]))
			rc = keep(l, was.keys[i], item, key->refers);
	for (size_t i = 0; rc == OK && i < now.n; i++)
		if (!lock_keys_has(&was, now.keys[i]))
			rc = keep(l, now.keys[i], item, key->refers);
	lock_keys_fini(&was);
	lock_keys_fini(&now);
	return rc;
}

/* ---- unique indexes over expressions ---- */

/* A column for each index, a row for each row of the image. */
static int read_derived(struct work *w, const struct image *img,
			struct db_result *out)
{
	const struct catalog_table *c = &w->target->cat;
	const struct table *t = w->target->table;
	struct db_stmt stmt = { 0 };
	struct buf sql;
	int rc;

	buf_init(&sql, &w->arena->as_mem);
	for (size_t i = 0; i < c->n_derived; i++) {
		buf_put_text(&sql, i ? ", " : "SELECT ");
		buf_put(&sql, c->derived[i].sql);
	}
	buf_put_text(&sql, " FROM ");
	quote_table(&sql, t->dialect, t->schema, t->name);
	buf_put_text(&sql, " WHERE ");
	image_sql_pin(&sql, img, w->target, BYTES(""));
	if (t->dialect == DIALECT_MYSQL)
		buf_put_text(&sql, MY_ALL_ROWS " FOR UPDATE");
	if (buf_error(&sql) != OK)
		return at_fail(w->at, E_NOMEM, "out of memory for lock keys");
	stmt.sql = buf_bytes(&sql);
	rc = db_exec(w->at->db, &stmt, w->arena, out);
	return rc == OK ? OK
			: at_fail_db(w->at, rc,
				     "reading the values of unique indexes");
}

int values_read_before(struct work *w)
{
	struct db_result *r;

	w->derived = NULL;
	if (w->target->cat.n_derived == 0 || w->before.n_rows == 0)
		return OK;
	r = arena_alloc(w->arena, sizeof *r);
	if (!r)
		return at_fail(w->at, E_NOMEM, "out of memory for lock keys");
	w->derived = r;
	return read_derived(w, &w->before, r);
}

static bool has_text(const struct db_result *r, size_t column,
		     struct bytes text)
{
	for (size_t i = 0; r && i < r->n_rows; i++)
		if (db_value(r, i, column).type != VALUE_NULL &&
		    bytes_equal(db_value(r, i, column).data, text))
			return true;
	return false;
}

/* What only one of the results has. */
static int keep_derived(struct work *w, size_t item, const struct db_result *r,
			const struct db_result *other)
{
	const struct catalog_table *c = &w->target->cat;
	struct local *l = &w->at->local;
	struct buf table, key;
	int rc = OK;

	buf_init(&table, &l->arena.as_mem);
	table_put_name(&table, w->target->table);
	for (size_t i = 0; rc == OK && r && i < r->n_rows * c->n_derived; i++) {
		size_t k = i % c->n_derived;
		struct value v = db_value(r, i / c->n_derived, k);

		if (v.type == VALUE_NULL || has_text(other, k, v.data))
			continue;
		buf_init(&key, &l->arena.as_mem);
		lock_key_begin_constraint(
			&key, bytes_of(at_resource_id(w->at->resource)),
			buf_bytes(&table), &c->derived[k].name, 1);
		lock_key_value(&key, v.data);
		rc = buf_error(&key);
		if (rc == OK)
			rc = keep(l, buf_bytes(&key), item, false);
	}
	if (rc == OK)
		rc = buf_error(&table);
	return rc == OK ? OK
			: at_fail(w->at, rc, "out of memory for lock keys");
}

/* The statement has added one item at most. */
static int note_derived(struct work *w, size_t first)
{
	const struct record *r = &w->at->local.record;
	struct db_result now = { 0 };
	int rc = OK;

	/* Without a key nothing is ever freed but by an undo. */
	if (w->target->cat.n_derived == 0 || w->target->cat.keyless ||
	    first == r->n_items)
		return OK;
	if (r->items[first].after.n_rows > 0)
		rc = read_derived(w, &r->items[first].after, &now);
	if (rc == OK)
		rc = keep_derived(w, first, w->derived, &now);
	return rc == OK ? keep_derived(w, first, &now, w->derived) : rc;
}

int values_note(struct work *w, size_t first)
{
	const struct record *r = &w->at->local.record;
	int rc = describe(w->target);

	for (size_t i = first; rc == OK && i < r->n_items; i++)
		for (size_t k = 0; rc == OK && k < w->target->n_values; k++) {
			const struct value_key *key = &w->target->values[k];

			/* Nobody checks it, nobody relies on it. */
			if (!key->refers || !r->unchecked)
				rc = note(w, i, key);
		}
	if (rc == E_UNSUPPORTED)
		return at_fail(
			w->at, rc,
			"refused: the database returned no lock key for a column that a constraint uses");
	if (rc != OK)
		return at_fail(w->at, rc, "out of memory for lock keys");
	return note_derived(w, first);
}
