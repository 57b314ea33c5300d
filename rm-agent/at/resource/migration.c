#include "rm-agent/at/resource/migration.h"

#include "base/json.h"
#include "rm-agent/at/text/widening.h"

#include <ctype.h>

#define ADDED SIZE_MAX

struct table_migration {
	struct record *record;
	size_t table;
	const struct table *was, *now;
	const struct catalog_table *catalog;
	struct arena scratch;
	/* What the branch did to the table. */
	bool *updated; /* per column of .was */
	bool inserted, deleted;
	bool reinserts; /* the undo may insert rows */
	struct image **images;
	size_t n_images;
	/* The adapted columns, and the index of each in .was, or ADDED. */
	struct column *columns;
	size_t *sources;
	size_t n_columns;
	struct buf doubt;
};

static const struct column *column_named(const struct table *t,
					 struct bytes name)
{
	size_t i = table_find_column(t, name);

	REQUIRE(t->columns != NULL);
	return i < t->n_columns ? &t->columns[i] : NULL;
}

static bool has_same_type(const struct column *a, const struct column *b)
{
	return a->class == b->class && bytes_equal(a->type, b->type);
}

static bool has_same_columns(const struct table *was, const struct table *now)
{
	for (size_t i = 0; i < was->n_columns && i < now->n_columns; i++)
		if (!bytes_equal(was->columns[i].name, now->columns[i].name) ||
		    !has_same_type(&was->columns[i], &now->columns[i]))
			return false;
	return was->n_columns == now->n_columns;
}

static int summarize_items(struct table_migration *m)
{
	for (size_t i = 0; i < m->record->n_items; i++) {
		struct record_item *item = &m->record->items[i];
		const struct row **after;
		size_t paired = 0;

		if (item->table != m->table)
			continue;
		m->images[m->n_images++] = &item->before;
		m->images[m->n_images++] = &item->after;
		after = image_pair(&item->before, &item->after, &m->scratch);
		if (!after)
			return E_NOMEM;
		for (size_t r = 0; r < item->before.n_rows; r++) {
			paired += after[r] != NULL;
			for (size_t c = 0; after[r] && c < m->was->n_columns;
			     c++)
				m->updated[c] |= !value_equal(
					item->before.rows[r].values[c],
					after[r]->values[c]);
		}
		m->deleted |= paired < item->before.n_rows;
		m->reinserts |= m->deleted;
		m->inserted |= paired < item->after.n_rows;
	}
	return OK;
}

/* ---- dropped or renamed ---- */

/* Whether `name` is `stem` with a prefix or suffix, as in new_price and price2. */
static bool is_derived_name(struct bytes name, struct bytes stem)
{
	size_t extra = name.len - stem.len;

	if (name.len <= stem.len)
		return false;
	return (memcmp(name.data, stem.data, stem.len) == 0 &&
		!islower(name.data[stem.len])) ||
	       (memcmp(name.data + extra, stem.data, stem.len) == 0 &&
		name.data[extra - 1] == '_');
}

/* How many of the record's first n columns no longer exist by name. */
static size_t count_missing(const struct table_migration *m, size_t n)
{
	size_t missing = 0;

	for (size_t i = 0; i < n; i++)
		missing += !column_named(m->now, m->was->columns[i].name);
	return missing;
}

static bool have_equal_values(const struct table_migration *m, size_t a,
			      size_t b)
{
	for (size_t i = 0; i < m->n_images; i++)
		for (size_t r = 0; r < m->images[i]->n_rows; r++)
			if (!value_equal(m->images[i]->rows[r].values[a],
					 m->images[i]->rows[r].values[b]))
				return false;
	return true;
}

/*
 * A column that may now hold the values of the missing one, or NULL. That is any new
 * column, by a rename or a backfill. It is also one that was replaced, as by DROP price,
 * RENAME price_cents TO price. PostgreSQL's column numbers usually show that; elsewhere
 * only the order, the types and the names can.
 */
static const struct column *find_successor(const struct table_migration *m,
					   size_t missing)
{
	const struct column *gone = &m->was->columns[missing];
	const size_t n = m->was->n_columns, n_missing = count_missing(m, n);
	size_t previous = 0;

	for (size_t i = 0; i < m->now->n_columns; i++)
		if (!m->now->columns[i].generated &&
		    !column_named(m->was, m->now->columns[i].name))
			return &m->now->columns[i];
	for (size_t i = 0; i < m->now->n_columns; i++) {
		const struct column *c = &m->now->columns[i];
		size_t old = table_find_column(m->was, c->name);

		if (old == n)
			continue;
		if (m->catalog->n_dropped >= n_missing) {
			size_t gaps = m->catalog->columns[i].number - 1 - i;
			size_t expected = count_missing(m, old);
			size_t earlier = m->catalog->n_dropped - n_missing;

			if (gaps < expected || gaps > expected + earlier)
				return c;
			if (earlier == 0 && i + expected == old)
				continue;
		}
		if (have_equal_values(m, old, missing))
			continue;
		if (old < previous ||
		    (has_same_type(gone, c) &&
		     (!has_same_type(&m->was->columns[old], c) ||
		      is_derived_name(gone->name, c->name))))
			return c;
		previous = old;
	}
	return NULL;
}

/* The new column in the place of one whose name has moved to the end, as by RENAME price
 * TO price_old, ADD price; or NULL. Except on PostgreSQL, a column may also have been
 * added in front of the last one. */
static const struct column *find_displaced(const struct table_migration *m,
					   size_t i)
{
	const struct column *old = &m->was->columns[i], *c;
	const size_t n = m->was->n_columns;

	if (table_find_column(m->now, old->name) < n)
		return NULL;
	c = &m->now->columns[i];
	if (column_named(m->was, c->name) || !has_same_type(old, c))
		return NULL;
	if (m->was->dialect == DIALECT_POSTGRES ||
	    is_derived_name(c->name, old->name) ||
	    (i + 1 < n && bytes_equal(old[1].name, c[1].name)))
		return c;
	return NULL;
}

static int check_not_renamed(const struct table_migration *m, size_t column,
			     struct buf *why)
{
	const struct bytes name = m->was->columns[column].name;
	const struct column *successor = column_named(m->now, name)
						 ? find_displaced(m, column)
						 : find_successor(m, column);

	if (!successor)
		return OK;
	buf_put_text(why, "table ");
	table_put_name(why, m->was);
	buf_put_text(why, ": column ");
	buf_put(why, name);
	buf_put_text(why, " is gone, and may have been renamed or copied to ");
	buf_put(why, successor->name);
	buf_put_text(
		why,
		"; restore the column and retry, or undo the branch by hand from the undo record");
	return E_UNSUPPORTED;
}

/* Whether column i has a new name and its old type, and no column has left its place. */
static bool looks_renamed(const struct table_migration *m, size_t i)
{
	const struct table *was = m->was, *now = m->now;

	if (was->n_key == 0 || now->n_columns < was->n_columns ||
	    bytes_equal(was->columns[i].name, now->columns[i].name))
		return false;
	for (size_t k = 0; k < was->n_columns; k++) {
		const struct column *old = &was->columns[k],
				    *c = &now->columns[k];

		if (!bytes_equal(old->name, c->name) &&
		    (column_named(now, old->name) ||
		     column_named(was, c->name) || !has_same_type(old, c) ||
		     old->generated != c->generated))
			return false;
	}
	return true;
}

/* DROP and ADD can look like a rename. But PostgreSQL adds columns at the end, and never
 * reuses a dropped column's number. */
static bool is_proven_rename(const struct table_migration *m, size_t i)
{
	if (m->was->dialect != DIALECT_POSTGRES)
		return false;
	for (size_t k = i + 1; k < m->was->n_columns; k++)
		if (bytes_equal(m->was->columns[k].name,
				m->now->columns[k].name))
			return true;
	return m->catalog->columns[i].number == i + 1;
}

static void doubt_rename(struct table_migration *m, size_t i)
{
	buf_put_text(&m->doubt, m->doubt.len > 0 ? ", and column " : "column ");
	json_put_escaped(&m->doubt, m->was->columns[i].name);
	buf_put_text(&m->doubt, " is gone, and may have been renamed to ");
	json_put_escaped(&m->doubt, m->now->columns[i].name);
}

/* ---- the adapted table ---- */

/* E_UNSUPPORTED unless every value of the column converts without loss. */
static int check_widened(struct table_migration *m, size_t column,
			 const struct column *to)
{
	struct value converted;
	int rc = OK;

	for (size_t i = 0; i < m->n_images; i++)
		for (size_t r = 0; rc == OK && r < m->images[i]->n_rows; r++) {
			arena_reset(&m->scratch);
			rc = widening_convert(
				m->was->dialect, &m->was->columns[column], to,
				m->images[i]->rows[r].values[column],
				&m->scratch, &converted);
		}
	return rc;
}

static int adapt_column(struct table_migration *m, size_t i, struct buf *why)
{
	struct column c = m->was->columns[i];
	const struct column *now = column_named(m->now, c.name);
	const bool needed = table_is_key(m->was, i) ||
			    (m->updated[i] && !c.generated && !c.stamped);

	if (looks_renamed(m, i) &&
	    (needed || m->reinserts || m->inserted || is_proven_rename(m, i))) {
		/* An inserted row's value is only compared, which is safe either way. */
		if ((needed || m->reinserts) && !is_proven_rename(m, i))
			doubt_rename(m, i);
		c.name = m->now->columns[i].name;
		m->sources[m->n_columns] = i;
		m->columns[m->n_columns++] = c;
		return OK;
	}
	/* A row without a key is identified by all its values. */
	if (!c.generated && (m->reinserts || m->was->n_key == 0) &&
	    check_not_renamed(m, i, why) != OK)
		return E_UNSUPPORTED;
	if (!now && !needed)
		return OK;
	/* SQLite changes a type by copying the table, which renumbers rowids. */
	if (now && !has_same_type(&c, now) && !m->was->columns[0].rowid) {
		int rc = check_widened(m, i, now);

		if (rc == E_NOMEM)
			return rc;
		if (rc == OK) {
			c.type = now->type;
			c.class = now->class;
		} else if (!needed && !m->reinserts && !m->inserted) {
			return OK;
		}
	}
	m->sources[m->n_columns] = i;
	m->columns[m->n_columns++] = c;
	return OK;
}

static int adapt_row(struct table_migration *m, const struct table *adapted,
		     struct row *row)
{
	struct value *values;
	const struct row *copy;
	int rc = OK;

	arena_reset(&m->scratch);
	values = arena_array(&m->scratch, m->n_columns, sizeof *values);
	if (!values)
		return E_NOMEM;
	for (size_t i = 0; rc == OK && i < m->n_columns; i++) {
		const struct column *c = &m->columns[i];
		size_t old = m->sources[i];

		if (old == ADDED) {
			size_t now = table_find_column(m->now, c->name);

			values[i] = m->catalog->columns[now].backfill;
		} else if (has_same_type(&m->was->columns[old], c)) {
			values[i] = row->values[old];
		} else {
			rc = widening_convert(
				adapted->dialect, &m->was->columns[old], c,
				row->values[old], &m->scratch, &values[i]);
		}
	}
	if (rc != OK)
		return rc;
	copy = row_copy(m->record->arena, adapted, values);
	if (!copy)
		return E_NOMEM;
	*row = *copy;
	return OK;
}

static int adapt_table(struct table_migration *m, bool *adapted,
		       struct buf *why)
{
	struct arena *arena = m->record->arena;
	struct table *t = arena_alloc(arena, sizeof *t);
	size_t *key = arena_array(arena, m->was->n_key + 1, sizeof *key);
	int rc = t && key ? summarize_items(m) : E_NOMEM;

	for (size_t i = 0; rc == OK && i < m->was->n_columns; i++)
		rc = adapt_column(m, i, why);
	if (rc != OK)
		return rc;
	for (size_t i = 0; m->deleted && i < m->now->n_columns; i++)
		if (m->catalog->columns[i].backfill.type != VALUE_NULL &&
		    !column_named(m->was, m->now->columns[i].name) &&
		    !(i < m->was->n_columns && looks_renamed(m, i))) {
			m->sources[m->n_columns] = ADDED;
			m->columns[m->n_columns++] = m->now->columns[i];
		}
	*t = *m->was;
	t->columns = m->columns;
	t->n_columns = m->n_columns;
	t->key = key;
	if (t->n_columns == 0 || has_same_columns(m->was, t))
		return OK;
	for (size_t i = 0; i < t->n_key; i++)
		for (size_t c = 0; c < t->n_columns; c++)
			if (m->sources[c] == m->was->key[i])
				key[i] = c;
	for (size_t i = 0; i < m->n_images; i++) {
		m->images[i]->table = t;
		for (size_t r = 0; rc == OK && r < m->images[i]->n_rows; r++)
			rc = adapt_row(m, t, &m->images[i]->rows[r]);
	}
	m->record->tables[m->table] = t;
	*adapted = true;
	return rc;
}

/* Rows without a key are undone by DELETE and INSERT. That would reset a new column of an
 * updated row, and set off a new foreign key. */
static int check_keyless(const struct table_migration *m, struct buf *why)
{
	bool updated = false, lossy = false;

	for (size_t i = 0; i < m->record->n_items; i++)
		updated |= m->record->items[i].table == m->table &&
			   m->record->items[i].kind == ITEM_UPDATE;
	for (size_t i = 0; updated && i < m->now->n_columns; i++)
		lossy |= !m->now->columns[i].generated &&
			 !column_named(m->was, m->now->columns[i].name);
	for (size_t i = 0; i < m->catalog->n_links; i++)
		lossy |= !m->catalog->links[i].refers;
	if (!lossy)
		return OK;
	buf_put_text(why, "table ");
	table_put_name(why, m->was);
	buf_put_text(
		why,
		" had no key when the branch wrote it, and has a new column or is referenced now; restore the table and retry, or undo the branch by hand from the undo record");
	return E_UNSUPPORTED;
}

int migration_adapt(struct record *record, size_t table,
		    const struct catalog_table *now, bool repairs,
		    bool *adapted, const char **doubt, struct buf *why)
{
	struct table_migration m = { .record = record,
				     .table = table,
				     .was = record->tables[table],
				     .now = now->table,
				     .catalog = now,
				     .reinserts = repairs };
	const size_t n = m.was->n_columns + m.now->n_columns;
	struct arena *arena = record->arena;
	int rc;

	if (m.was->n_key == 0 && check_keyless(&m, why) != OK)
		return E_UNSUPPORTED;
	if (m.was->dialect != m.now->dialect || has_same_columns(m.was, m.now))
		return OK;
	/* MySQL omits the columns that this user may not read. */
	for (size_t i = 0; i < now->n_reasons; i++)
		if (now->reasons[i].code == CATALOG_WHY_UNREADABLE)
			return OK;
	m.updated = arena_array(arena, n, sizeof *m.updated);
	m.columns = arena_array(arena, n, sizeof *m.columns);
	m.sources = arena_array(arena, n, sizeof *m.sources);
	m.images =
		arena_array(arena, 2 * record->n_items, sizeof(struct image *));
	if (!m.updated || !m.columns || !m.sources || !m.images)
		return E_NOMEM;
	arena_init(&m.scratch, arena->mem, 0);
	buf_init(&m.doubt, &arena->as_mem);
	rc = adapt_table(&m, adapted, why);
	arena_fini(&m.scratch);
	if (rc != OK || m.doubt.len == 0)
		return rc == OK ? buf_error(&m.doubt) : rc;
	buf_put_text(&m.doubt, "; if so, restore the before image");
	*doubt = buf_text(&m.doubt);
	return buf_error(&m.doubt);
}

void migration_prune_tables(struct record *record)
{
	size_t kept = 0;

	for (size_t t = 0; t < record->n_tables; t++) {
		bool used = false;

		for (size_t i = 0; i < record->n_items; i++)
			if (record->items[i].table == t) {
				record->items[i].table = kept;
				used = true;
			}
		if (used)
			record->tables[kept++] = record->tables[t];
	}
	record->n_tables = kept;
}
