#include "rm-agent/at/image/values.h"

#include "rm-agent/at/image/value_key.h"

static int keep(struct local *l, struct value_lock lock)
{
	lock.key = arena_bytes(&l->arena, lock.key);
	lock.schema = arena_bytes(&l->arena, lock.schema);
	if (!lock.key.data || !lock.schema.data)
		return E_NOMEM;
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
	l->values[l->n_values++] = lock;
	return OK;
}

/* ---- constraints over columns ---- */

/* Most UPDATEs change no column of a constraint, and keep the order of rows. */
static bool is_untouched(const struct value_key *key,
			 const struct record_item *it)
{
	if (it->before.n_rows != it->after.n_rows)
		return false;
	for (size_t i = 0; i < it->before.n_rows; i++) {
		const struct row *a = &it->before.rows[i],
				 *b = &it->after.rows[i];

		for (size_t k = 0; k < key->n_all; k++)
			if (!value_equal(a->values[key->parts[k].column],
					 b->values[key->parts[k].column]))
				return false;
		if (!row_same_key(it->before.table, a, b))
			return false;
	}
	return true;
}

static void put_exactly(struct buf *out, struct value v)
{
	buf_put_u8(out, (uint8_t)v.type);
	buf_put_bytes(out, v.type == VALUE_NULL ? BYTES("") : v.data);
}

/* The row's key, and everything that the constraint sees of it. Lock keys cannot
 * tell whether that has changed, because different values may share one. */
static int put_state(struct buf *out, const struct table *t,
		     const struct value_key *key, const struct row *row)
{
	buf_clear(out);
	for (size_t i = 0; i < t->n_key; i++)
		put_exactly(out, row_key(t, row, i));
	for (size_t i = 0; i < key->n_all; i++)
		put_exactly(out, row->values[key->parts[i].column]);
	return buf_error(out);
}

/* Lock the values of the rows that `img` has and `other` has not, or not so. */
static int note_rows(struct work *w, const struct value_key *key,
		     const struct image *img, const struct image *other,
		     struct value_lock lock)
{
	struct bytes resource = bytes_of(at_resource_id(w->at->resource));
	const struct table *t = w->target->table;
	struct lock_keys states = { 0 };
	struct arena scratch;
	struct buf one, label;
	int rc;

	if (img->n_rows == 0)
		return OK;
	arena_init(&scratch, w->at->mem, 0);
	buf_init(&one, w->at->mem);
	buf_init(&label, &scratch.as_mem);
	rc = lock_keys_init(&states, &scratch, resource);
	for (size_t i = 0; rc == OK && i < other->n_rows; i++) {
		rc = put_state(&one, t, key, &other->rows[i]);
		if (rc == OK)
			rc = lock_keys_add_key(&states, buf_bytes(&one), false);
	}
	for (size_t i = 0; rc == OK && i < img->n_rows; i++) {
		rc = put_state(&one, t, key, &img->rows[i]);
		if (rc != OK || lock_keys_has(&states, buf_bytes(&one)))
			continue;
		rc = value_key_put(&one, resource, w->target, key,
				   &img->rows[i]);
		lock.key = buf_bytes(&one);
		if (rc == OK)
			rc = value_key_put_label(&label, resource, w->target,
						 key, &img->rows[i]);
		if (rc == OK)
			rc = key_labels_note(&w->at->local.labels, lock.key,
					     buf_bytes(&label));
		if (rc == OK)
			rc = keep(&w->at->local, lock);
		else if (rc == E_NOTFOUND)
			rc = OK;
	}
	lock_keys_fini(&states);
	buf_fini(&one);
	arena_fini(&scratch);
	return rc;
}

static int note(struct work *w, size_t item, const struct value_key *key)
{
	const struct record_item *it = &w->at->local.record.items[item];
	struct value_lock freed = { .schema = key->schema, .item = item };
	struct value_lock taken = freed;
	int rc;

	if (is_untouched(key, it))
		return OK;
	freed.shared = key->role == ROLE_REFERS;
	taken.shared = key->role != ROLE_OWNS;
	rc = note_rows(w, key, &it->before, &it->after, freed);
	return rc == OK ? note_rows(w, key, &it->after, &it->before, taken)
			: rc;
}

/* ---- unique indexes over expressions ---- */

/* A column for each index, a row for each row of the image. */
static int read_derived(struct work *w, const struct image *img,
			struct db_result *out)
{
	const struct catalog_table *c = &w->target->cat;
	struct buf sql;

	buf_init(&sql, &w->arena->as_mem);
	for (size_t i = 0; i < c->n_derived; i++) {
		buf_put_text(&sql, i ? ", " : "SELECT ");
		buf_put(&sql, c->derived[i].sql);
	}
	image_sql_from(&sql, w->target);
	image_sql_search(&sql, img, w->target, BYTES(""));
	buf_put_text(&sql, w->at->server->all_current);
	return work_query(w, &sql, "reading the values of unique indexes", out);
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

/* Add the lock keys of a result of read_derived(), which may be NULL. */
static int list_derived(struct work *w, const struct db_result *r,
			struct lock_keys *k)
{
	const struct catalog_table *c = &w->target->cat;
	struct buf table, key;
	int rc = OK;

	buf_init(&table, &k->arena->as_mem);
	buf_init(&key, &k->arena->as_mem);
	table_put_name(&table, w->target->table);
	for (size_t i = 0; rc == OK && r && i < r->n_rows * c->n_derived; i++) {
		size_t index = i % c->n_derived;
		struct value v = db_value(r, i / c->n_derived, index);

		if (v.type == VALUE_NULL)
			continue;
		buf_clear(&key);
		lock_key_begin_constraint(&key, k->resource, buf_bytes(&table),
					  &c->derived[index].name, 1);
		lock_key_value(&key, v.data);
		rc = buf_error(&key);
		if (rc == OK)
			rc = lock_keys_add_key(k, buf_bytes(&key), false);
	}
	return rc == OK ? buf_error(&table) : rc;
}

/* Lock the values that only one of the two results has. */
static int keep_derived(struct work *w, size_t item,
			const struct db_result *now)
{
	struct bytes resource = bytes_of(at_resource_id(w->at->resource));
	struct value_lock lock = { .schema = w->target->table->schema,
				   .item = item };
	struct lock_keys k[2] = { 0 };
	struct arena scratch;
	int rc = OK;

	arena_init(&scratch, w->at->mem, 0);
	for (size_t side = 0; rc == OK && side < 2; side++) {
		rc = lock_keys_init(&k[side], &scratch, resource);
		if (rc == OK)
			rc = list_derived(w, side ? now : w->derived, &k[side]);
	}
	for (size_t side = 0; side < 2; side++)
		for (size_t i = 0; rc == OK && i < k[side].n; i++) {
			lock.key = k[side].keys[i];
			if (!lock_keys_has(&k[1 - side], lock.key))
				rc = keep(&w->at->local, lock);
		}
	lock_keys_fini(&k[0]);
	lock_keys_fini(&k[1]);
	arena_fini(&scratch);
	return rc == OK ? OK
			: at_fail(w->at, rc, "out of memory for lock keys");
}

int values_note(struct work *w, size_t first)
{
	const struct record *r = &w->at->local.record;
	struct db_result now = { 0 };
	int rc = value_keys_load(w->target);

	for (size_t i = first; rc == OK && i < r->n_items; i++)
		for (size_t k = 0; rc == OK && k < w->target->n_values; k++) {
			const struct value_key *key = &w->target->values[k];

			/* Nobody checks it, nobody relies on it. */
			if (key->role != ROLE_REFERS || !r->unchecked)
				rc = note(w, i, key);
		}
	if (rc == E_UNSUPPORTED)
		return at_fail(
			w->at, rc,
			"refused: the database returned no lock key for a column that a constraint uses");
	if (rc != OK)
		return at_fail(w->at, rc, "out of memory for lock keys");
	if (w->target->cat.n_derived == 0 || first == r->n_items)
		return OK;
	/* The statement has added one item at most. */
	if (r->items[first].after.n_rows > 0)
		rc = read_derived(w, &r->items[first].after, &now);
	return rc == OK ? keep_derived(w, first, &now) : rc;
}
