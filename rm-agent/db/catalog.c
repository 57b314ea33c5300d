#include "rm-agent/db/catalog_build.h"
#include "rm-agent/db/catalog_trigger.h"
#include "rm-agent/db/encoding.h"
#include "rm-agent/db/queue_words.h"
#include "rm-agent/db/value_rule.h"

#include <strings.h>

/* ---- what the readers share ---- */

int build_query(struct build *b, const char *sql, const struct bytes *params,
		size_t n, struct db_result *out)
{
	struct value *values = arena_array(b->arena, n + 1, sizeof(*values));
	struct db_stmt stmt = { .params = values, .n_params = n, .keep = true };
	struct buf text;
	int rc;

	if (!values)
		return E_NOMEM;
	for (size_t i = 0; i < n; i++)
		values[i] = (struct value){ VALUE_TEXT, params[i] };
	/* Not in the arena, which lives as long as the description is cached. */
	buf_init(&text, b->arena->mem);
	buf_put_text(&text, sql);
	if (db_dialect(b->db) == DIALECT_MYSQL)
		buf_put_text(&text, MY_ALL_ROWS);
	stmt.sql = buf_bytes(&text);
	rc = buf_error(&text) == OK
		     ? db_read_catalog(b->db, &stmt, b->arena, out)
		     : E_NOMEM;
	buf_fini(&text);
	return rc;
}

/* In a table that begins with a REAL column, RETURNING of SQLite 3.40 gives bare
 * whole numbers as reals, and so rounds them; an expression's stay whole. */
static struct bytes read_plainly(const struct build *b)
{
	return db_dialect(b->db) == DIALECT_SQLITE ? BYTES("+%C") : BYTES("%C");
}

int build_columns(struct build *b, size_t n)
{
	b->columns = arena_array(b->arena, n + 1, sizeof(*b->columns));
	b->spelled = arena_array(b->arena, n + 1, sizeof(*b->spelled));
	b->key = arena_array(b->arena, n + 1, sizeof(*b->key));
	if (!b->columns || !b->spelled || !b->key)
		return E_NOMEM;
	for (size_t i = 0; i < n; i++)
		b->spelled[i] =
			(struct catalog_column){ .read = read_plainly(b),
						 .param = BYTES("%P") };
	b->table->columns = b->columns;
	b->table->n_columns = n;
	b->table->key = b->key;
	b->out->columns = b->spelled;
	return OK;
}

void *build_grow(struct build *b, const void *items, size_t n, size_t size)
{
	void *list;

	/* The capacity is the next power of two. */
	if (n & (n - 1))
		return (void *)(uintptr_t)items;
	list = arena_array(b->arena, n ? 2 * n : 1, size);
	if (list && n > 0)
		memcpy(list, items, n * size);
	return list;
}

bool *build_no_flags(struct build *b)
{
	bool *flags =
		arena_array(b->arena, b->table->n_columns + 1, sizeof *flags);

	b->nomem = b->nomem || !flags;
	return flags;
}

size_t build_group_end(const struct db_result *r, size_t from)
{
	size_t to = from + 1;

	while (to < r->n_rows &&
	       bytes_equal(db_value(r, to, 0).data, db_value(r, from, 0).data))
		to++;
	return to;
}

void build_fold(struct build *b, size_t column, const char *lock)
{
	b->columns[column].folds = true;
	b->spelled[column].lock = bytes_of(lock);
}

static bool same_name(const struct build *b, struct bytes x, struct bytes y)
{
	/* Column names of PostgreSQL alone tell case apart. */
	if (db_dialect(b->db) == DIALECT_POSTGRES)
		return bytes_equal(x, y);
	return x.len == y.len && strncasecmp((const char *)x.data,
					     (const char *)y.data, x.len) == 0;
}

size_t build_find(const struct build *b, struct bytes name)
{
	size_t i = 0;

	while (i < b->table->n_columns &&
	       !same_name(b, b->columns[i].name, name))
		i++;
	return i;
}

int build_unique(struct build *b, const struct db_result *r, size_t from,
		 size_t to, size_t name)
{
	size_t n = b->out->n_uniques;
	struct catalog_unique *list =
		arena_array(b->arena, n + 1, sizeof *list);
	size_t *columns = arena_array(b->arena, to - from, sizeof *columns);

	if (!list || !columns)
		return E_NOMEM;
	for (size_t i = from; i < to; i++) {
		columns[i - from] = build_find(b, db_value(r, i, name).data);
		if (columns[i - from] == b->table->n_columns)
			return OK;
	}
	if (n > 0)
		memcpy(list, b->out->uniques, n * sizeof *list);
	list[n] = (struct catalog_unique){ columns, to - from };
	b->out->uniques = list;
	b->out->n_uniques = n + 1;
	return OK;
}

static bool is_among(const size_t *columns, size_t n, size_t column)
{
	for (size_t i = 0; i < n; i++)
		if (columns[i] == column)
			return true;
	return false;
}

bool build_is_constrained(const struct build *b, size_t column)
{
	const struct catalog_table *t = b->out;

	for (size_t i = 0; i < t->n_uniques; i++)
		if (is_among(t->uniques[i].columns, t->uniques[i].n, column))
			return true;
	for (size_t i = 0; i < t->n_links; i++)
		if (is_among(t->links[i].ours, t->links[i].n, column))
			return true;
	return false;
}

/* What the key has is there already: by its columns, not by its name. */
static void drop_key(struct build *b)
{
	struct catalog_unique *list =
		(struct catalog_unique *)(uintptr_t)b->out->uniques;
	size_t n = 0;

	for (size_t i = 0; i < b->out->n_uniques; i++) {
		bool same = list[i].n == b->table->n_key;

		for (size_t k = 0; same && k < list[i].n; k++)
			same = table_is_key(b->table, list[i].columns[k]);
		if (!same)
			list[n++] = list[i];
	}
	b->out->n_uniques = n;
}

bool value_is(struct value v, const char *text)
{
	return bytes_equal(v.data, bytes_of(text));
}

bool value_starts(struct value v, const char *with)
{
	struct bytes w = bytes_of(with);

	return v.data.len >= w.len && memcmp(v.data.data, w.data, w.len) == 0;
}

bool value_contains(struct value v, const char *word)
{
	struct bytes w = bytes_of(word);

	return v.data.len >= w.len &&
	       memmem(v.data.data, v.data.len, w.data, w.len) != NULL;
}

uint64_t value_number(struct value v)
{
	uint64_t n = 0;

	for (size_t i = 0; i < v.data.len; i++) {
		if (v.data.data[i] < '0' || v.data.data[i] > '9')
			return 0;
		n = n * 10 + (v.data.data[i] - '0');
	}
	return n;
}

/* ---- catalog.h ---- */

static int probe(struct db *db, struct bytes sql, struct arena *arena,
		 struct bytes *out)
{
	struct db_stmt stmt = { .sql = sql, .keep = true };
	struct db_result r;
	int rc = db_read_catalog(db, &stmt, arena, &r);

	if (rc != OK)
		return rc;
	*out = r.n_rows == 1 ? db_value(&r, 0, 0).data : (struct bytes){ 0 };
	return OK;
}

/* MySQL lets foreign keys refer to columns that are no key. */
static bool is_referred_to(const struct build *b)
{
	for (size_t i = 0; i < b->out->n_links; i++)
		if (!b->out->links[i].refers)
			return true;
	return b->out->unseen;
}

/* Whether a unique index or a foreign key has the column. */
static bool is_constrained(const struct catalog_table *t, size_t column)
{
	for (size_t i = 0; i < t->n_uniques; i++)
		for (size_t k = 0; k < t->uniques[i].n; k++)
			if (t->uniques[i].columns[k] == column)
				return true;
	for (size_t i = 0; i < t->n_links; i++)
		for (size_t k = 0; k < t->links[i].n; k++)
			if (t->links[i].ours[k] == column)
				return true;
	return table_is_key(t->table, column);
}

/* Without regard to case and underscores. No spelling is longer than "lockversion". */
static bool is_spelled(struct bytes name, const char *spelling)
{
	char word[sizeof "lockversion" + 1] = "";

	for (size_t i = 0, n = 0; i < name.len && n + 1 < sizeof word; i++)
		if (name.data[i] != '_')
			word[n++] = (char)name.data[i];
	return !strcasecmp(word, spelling);
}

/* The name that frameworks give the counter of optimistic locking. */
static bool names_counter(struct bytes name)
{
	return is_spelled(name, "lockversion") ||
	       is_spelled(name, "rowversion") || is_spelled(name, "optlock");
}

bool catalog_is_bare_version(const struct catalog_table *t, size_t column)
{
	const struct column *c = &t->table->columns[column];

	return (is_spelled(c->name, "version") ||
		is_spelled(c->name, "versionid")) &&
	       (c->class == VALUE_INT || c->class == VALUE_NUMBER) &&
	       t->table->n_key > 0 && !c->generated && !c->stamped &&
	       !is_constrained(t, column);
}

/* The versions that need no declaration: such counters, and MySQL's ON UPDATE CURRENT_TIMESTAMP.
 * A trigger that sets or tests one takes the mark away again. */
static void mark_versions(struct build *b)
{
	for (size_t i = 0; b->table->n_key > 0 && i < b->table->n_columns;
	     i++) {
		struct column *c = &b->columns[i];

		c->version = (c->class == VALUE_INT || c->class == VALUE_NUMBER
				      ? names_counter(c->name)
				      : b->table->dialect == DIALECT_MYSQL &&
						b->spelled[i].set_by_update) &&
			     !c->generated && !c->stamped &&
			     !is_constrained(b->out, i);
	}
}

static int finish(struct build *b)
{
	struct buf why;
	int rc;

	b->out->table = b->table;
	drop_key(b);
	if (b->table->n_columns == 0 && !build_is_refused(b))
		build_reason(b, CATALOG_WHY_NO_KEY, ON_ALL,
			     "the table has no columns, and so no key");
	if (build_is_refused(b))
		return build_verdicts(b);
	buf_init(&why, &b->arena->as_mem);
	rc = table_check(b->table, &why);
	if (rc != OK) {
		/* The sentence ends with the same remedy as the reason. */
		const char *text = buf_text(&why),
			   *remedy = strstr(text, "; add one");
		unsigned events;

		b->out->keyless = rc == E_UNSUPPORTED && !is_referred_to(b) &&
				  !b->out->partitioned;
		events = b->out->keyless ? ON_LOCK : ON_ALL;
		if (b->deferrable_key)
			build_remedy(
				b,
				build_reason(
					b, CATALOG_WHY_NO_KEY, events,
					"the primary key of table %.*s is DEFERRABLE, so it may not identify a row during a transaction",
					SPAN(b->table->name)),
				"make it NOT DEFERRABLE, or add an immediate unique key over NOT NULL columns");
		else
			build_reason(b, CATALOG_WHY_NO_KEY, events, "%.*s",
				     (int)(remedy ? (size_t)(remedy - text)
						  : why.len),
				     text);
	}
	mark_versions(b);
	rc = build_triggers(b);
	b->out->queue_sign = b->shape_only ? NULL : queue_words_sign(b->table);
	for (size_t c = 0; c < b->table->n_columns; c++)
		b->out->has_bare_version |= catalog_is_bare_version(b->out, c);
	for (size_t c = 0;
	     rc == OK && b->out->keyless && c < b->table->n_columns; c++)
		if (b->columns[c].overwritten ||
		    (b->columns[c].stamped && build_is_set_at_insert(b, c)))
			build_reason(
				b, CATALOG_WHY_NO_KEY, ON_DELETE_UNDONE,
				"table %.*s has no key, and a trigger would overwrite column %.*s of a restored row",
				SPAN(b->table->name), SPAN(b->columns[c].name));
	return rc == OK ? build_verdicts(b) : rc;
}

int build_probe_first(struct build *b)
{
	return b->shape_only ? OK
			     : probe(b->db, b->out->probe_sql, b->arena,
				     &b->out->probe);
}

static int load(struct db *db, struct bytes schema, struct bytes name,
		bool shape_only, struct arena *arena, struct catalog_table *out)
{
	struct catalog_table result = { 0 };
	struct build b = { .db = db,
			   .arena = arena,
			   .out = &result,
			   .shape_only = shape_only };
	int rc = build_lock_table(&b, schema, name);

	if (rc != OK)
		return rc;
	b.table = arena_alloc(arena, sizeof(*b.table));
	if (!b.table || build_columns(&b, 0) != OK)
		return E_NOMEM;
	b.table->dialect = db_dialect(db);
	switch (b.table->dialect) {
	case DIALECT_POSTGRES:
		rc = catalog_load_pg(&b, schema, name);
		break;
	case DIALECT_MYSQL:
		rc = catalog_load_my(&b, schema, name);
		break;
	case DIALECT_SQLITE:
		rc = catalog_load_lite(&b, schema, name);
		break;
	}
	if (rc == OK)
		rc = finish(&b);
	if (rc == OK && !shape_only)
		rc = value_rules_load(&b);
	if (rc == OK && !shape_only)
		rc = encoding_load(&b);
	if (rc == OK)
		*out = result;
	return rc;
}

int catalog_load(struct db *db, struct bytes schema, struct bytes name,
		 struct arena *arena, struct catalog_table *out)
{
	return load(db, schema, name, false, arena, out);
}

int catalog_load_shape(struct db *db, struct bytes schema, struct bytes name,
		       struct arena *arena, struct catalog_table *out)
{
	return load(db, schema, name, true, arena, out);
}

int catalog_adopt(struct db *db, const struct catalog_table *t)
{
	return db_dialect(db) == DIALECT_POSTGRES ? catalog_adopt_pg(db, t)
						  : OK;
}

int catalog_unchanged(struct db *db, const struct catalog_table *t,
		      struct arena *arena, bool *same)
{
	struct bytes now;
	/* A write runs .check_sql too, and planning it costs more than running it. */
	int rc = probe(db, t->check_sql.len ? t->check_sql : t->probe_sql,
		       arena, &now);

	if (rc == OK)
		*same = bytes_equal(now, t->probe);
	return rc;
}

void catalog_put_sql(struct buf *out, struct bytes spelling,
		     struct bytes column, struct bytes param)
{
	for (size_t i = 0; i < spelling.len; i++) {
		uint8_t c = spelling.data[i];
		uint8_t next = i + 1 < spelling.len ? spelling.data[i + 1] : 0;

		if (c == '%' && (next == 'C' || next == 'P')) {
			buf_put(out, next == 'C' ? column : param);
			i++;
		} else {
			buf_put_u8(out, c);
		}
	}
}
