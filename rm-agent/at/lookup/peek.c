#include "rm-agent/at/lookup/peek.h"

#include "base/bytes.h"
#include "rm-agent/at/image/image_read.h"
#include "rm-agent/at/image/side_read.h"
#include "rm-agent/at/lookup/inserted.h"
#include "rm-agent/at/lookup/rerun.h"
#include "undo/quote.h"

struct peek_key {
	const struct unique *unique;
	/* The table with this key as its primary key, so that image_sql_pin() searches by it. */
	struct table table;
	struct catalog_column *spellings; /* for the values in .given */
	struct image given;               /* of .table; only the key is set */
	struct image seen; /* of the target; only both keys are set */
};

/* ---- the values of the keys ---- */

static bool is_integer_text(struct bytes text)
{
	for (size_t i = 0; i < text.len; i++)
		if (!ascii_is_digit(text.data[i]) &&
		    (i > 0 || text.data[i] != '-' || text.len == 1))
			return false;
	return text.len > 0;
}

/* A conversion leaves '?' for a character that it has lost. */
static bool is_plain_ascii(struct bytes text)
{
	for (size_t i = 0; i < text.len; i++)
		if (text.data[i] >= 0x80 || text.data[i] == '?')
			return false;
	return true;
}

/* Gives a result of insert_put_key_values() its type as a literal. False if that literal might
 * find other rows than the statement's own expression. */
static bool adapt_key_value(const struct table *t, size_t column,
			    struct value *v)
{
	const struct column *c = &t->columns[column];
	const enum value_type type = v->type;
	const bool ascii = type == VALUE_TEXT && is_plain_ascii(v->data);

	if (c->class == VALUE_TIMESTAMPTZ) /* 0 stands for any invalid time */
		return v->data.len > 0 && v->data.data[0] != '0';
	if (type == VALUE_NULL)
		return true;
	v->type = c->class;
	if (insert_is_mysql_string(t, column))
		return c->charset.len == 0 || is_plain_ascii(v->data);
	switch (c->class) {
	case VALUE_INT:
		return (ascii || type == VALUE_INT || type == VALUE_NUMBER) &&
		       is_integer_text(v->data) &&
		       (v->data.len == 4 || !bytes_starts(c->type, "year"));
	case VALUE_BYTES:
		return ascii || type == VALUE_BYTES;
	case VALUE_TEXT:
	case VALUE_OTHER:
		return ascii;
	case VALUE_NUMBER:
	case VALUE_DATE:
	case VALUE_TIME:
	case VALUE_TIMESTAMP:
		return type == c->class;
	default:
		return false;
	}
}

/* `values` has n keys, one after another. A key with a NULL meets no row. */
static int add_given_keys(struct work *w, const struct insert *in,
			  struct peek *peek, struct peek_key *k,
			  const struct value *values, size_t n)
{
	struct value *row =
		arena_array(w->arena, k->table.n_columns, sizeof *row);

	if (!row)
		return at_no_memory(w->at);
	for (size_t r = 0; peek->enabled && r < n; r++) {
		bool whole = true;

		for (size_t i = 0; i < k->unique->n; i++) {
			const size_t c = k->unique->columns[i];

			row[c] = *values++;
			if (!insert_omits_constant(in, c))
				peek->enabled &=
					adapt_key_value(&k->table, c, &row[c]);
			whole &= row[c].type != VALUE_NULL;
		}
		if (whole && image_add(&k->given, row, NULL) != OK)
			return at_no_memory(w->at);
	}
	return OK;
}

static int evaluate_key_batch(struct work *w, const struct insert *in,
			      struct peek *peek, struct peek_key *k,
			      const size_t *rows, size_t n)
{
	const struct unique *u = k->unique;
	struct value *values = arena_array(w->arena, n * u->n, sizeof *values);
	struct db_result r = { 0 };
	struct sql_binds binds;
	struct buf sql;
	bool known = true;
	int rc;

	if (!values)
		return at_no_memory(w->at);
	for (size_t i = 0; i < n * u->n; i++) {
		const size_t row = rows[i / u->n], c = u->columns[i % u->n];

		known &= insert_exact_value(in, row, c, &values[i]);
		peek->enabled &= insert_omits_constant(in, c) ||
				 insert_knows_stored(in, row, c);
	}
	if (known || !peek->enabled)
		return add_given_keys(w, in, peek, k, values, n);
	buf_init(&sql, &w->arena->as_mem);
	inserted_binds_init(w, &binds);
	if (insert_put_key_values(in, u, rows, n, &binds, &sql) != OK)
		return at_no_memory(w->at);
	buf_printf(&sql, " LIMIT %llu FOR UPDATE", w->at->opt.rows_max + 1ULL);
	rc = rerun_exec(w, &sql, &binds, NULL, 0, &r);
	peek->enabled = r.n_rows <= w->at->opt.rows_max;
	return rc == OK ? add_given_keys(w, in, peek, k, r.values, r.n_rows * n)
			: rc;
}

static int evaluate_key(struct work *w, const struct insert *in,
			struct peek *peek, size_t place)
{
	const struct target *t = w->target;
	const struct insert_lookup how = { .key = &t->uniques[place] };
	const size_t to = in->n_rows > 0 ? in->n_rows : 1;
	struct peek_key *k = &peek->keys[place];
	size_t rows[KEY_LIST_MAX];
	int rc = OK;

	k->unique = how.key;
	k->table = *t->table;
	k->table.key = how.key->columns;
	k->table.n_key = how.key->n;
	image_init(&k->given, w->arena, &k->table);
	k->spellings = arena_array(w->arena, t->table->n_columns,
				   sizeof *k->spellings);
	if (!k->spellings)
		return at_no_memory(w->at);
	for (size_t i = 0; i < how.key->n; i++) {
		const size_t c = how.key->columns[i];

		if (insert_omits_constant(in, c))
			k->spellings[c].param = t->defaults[c];
		else if (t->table->columns[c].class == VALUE_TIMESTAMPTZ)
			k->spellings[c].param = BYTES("FROM_UNIXTIME(%P)");
		else
			k->spellings[c].param = t->cat.columns[c].param;
	}
	for (size_t from = 0; rc == OK && peek->enabled && from < to;) {
		const size_t n = insert_next_batch(in, &how, &from, to, rows);

		if (n > 0)
			rc = evaluate_key_batch(w, in, peek, k, rows, n);
	}
	return rc;
}

/* ---- the two reads ---- */

/* Appends the end of a query for a batch of the rows from *from on, and advances that. */
static void put_key_search(const struct work *w, const struct peek_key *k,
			   const struct image *rows, size_t *from,
			   struct buf *sql)
{
	const struct table *t = &k->table;
	struct target view = *w->target;
	struct image batch = *rows;

	view.table = batch.table = t;
	if (rows == &k->given)
		view.cat.columns = k->spellings;
	batch.rows += *from;
	batch.n_rows -= *from;
	if (batch.n_rows > image_sql_batch(t))
		batch.n_rows = image_sql_batch(t);
	*from += batch.n_rows;
	quote_table(sql, t->dialect, t->schema, t->name);
	if (k->unique->index.len > 0) {
		buf_put_text(sql, " FORCE INDEX (");
		quote_name(sql, t->dialect, k->unique->index);
		buf_put_char(sql, ')');
	}
	buf_put_text(sql, " WHERE ");
	image_sql_pin(sql, &batch, &view, BYTES(""));
	quote_index_order(sql, t, t->key, t->n_key);
}

/* A shared lock on the definition would deadlock with DDL when the statement upgrades it. */
static int lock_definition(struct work *w)
{
	const struct table *t = w->target->table;
	struct db_stmt stmt = { .keep = true };
	struct db_result none;
	struct buf sql;
	int rc;

	buf_init(&sql, &w->arena->as_mem);
	buf_put_text(&sql, "SELECT 1 FROM ");
	quote_table(&sql, t->dialect, t->schema, t->name);
	buf_put_text(&sql, " LIMIT 0 FOR UPDATE");
	rc = inserted_bind(w, &sql, NULL, &stmt);
	if (rc == OK)
		rc = local_begun(w->at);
	if (rc != OK)
		return rc;
	return at_db_code(w->at, db_exec(w->at->db, &stmt, w->arena, &none),
			  "reading the rows' image");
}

static int run_peek(struct work *w, struct peek *peek, struct bytes sql,
		    struct db_result *out)
{
	struct side_read read = {
		.stmt = { .sql = sql,
			  .as = w->target->as,
			  .n_as = w->target->table->n_columns },
		.uncommitted = true,
	};
	const bool holds_table =
		w->ran || description_is_locked(w) || side_read_is_blocked(w);
	int rc = side_read_run(w, &read, out);

	/* Sessions that queue behind DDL all go on at once, and would deadlock on their gaps. */
	if (rc == E_AGAIN && !holds_table) {
		rc = lock_definition(w);
		if (rc != OK)
			return rc;
		read.insists = true;
		rc = side_read_run(w, &read, out);
	}
	peek->enabled = rc == OK;
	return OK;
}

static int peek_at_key(struct work *w, struct peek *peek, struct peek_key *k)
{
	const struct target *t = w->target;
	const size_t width = t->table->n_columns;
	struct buf sql;

	buf_init(&sql, &w->arena->as_mem);
	image_init(&k->seen, w->arena, t->table);
	for (size_t from = 0; peek->enabled && from < k->given.n_rows;) {
		struct db_result r;
		int rc;

		buf_clear(&sql);
		for (size_t c = 0; c < width; c++) {
			buf_put_text(&sql, c ? ", " : "SELECT ");
			if (table_is_key(t->table, c) ||
			    table_is_key(&k->table, c))
				image_sql_column(&sql, t, c,
						 t->cat.columns[c].read,
						 BYTES(""));
			else
				buf_put_text(&sql, "NULL");
		}
		buf_put_text(&sql, " FROM ");
		put_key_search(w, k, &k->given, &from, &sql);
		if (buf_error(&sql) != OK)
			return at_no_memory(w->at);
		rc = run_peek(w, peek, buf_bytes(&sql), &r);
		if (rc != OK)
			return rc;
		for (size_t i = 0; peek->enabled && i < r.n_rows; i++)
			if (image_add(&k->seen, &r.values[i * width], NULL) !=
			    OK)
				return at_no_memory(w->at);
	}
	return OK;
}

static int lock_seen_rows(struct work *w, const struct insert *in,
			  const struct peek_key *by, struct image *seen,
			  struct image *img)
{
	struct image locked;
	struct buf sql;
	int rc = image_read_move(w->at, seen, img, NULL);

	buf_init(&sql, &w->arena->as_mem);
	image_init(&locked, w->arena, w->target->table);
	for (size_t from = 0; rc == OK && from < seen->n_rows;) {
		buf_clear(&sql);
		image_sql_select(&sql, w->target);
		put_key_search(w, by, seen, &from, &sql);
		insert_put_lookup_lock(in, !w->ran, &sql);
		rc = inserted_query(w, &sql, NULL, &locked);
	}
	return rc == OK ? image_read_merge(w->at, img, &locked) : rc;
}

int peek_read(struct work *w, const struct insert *in, struct peek *peek,
	      struct image *img)
{
	const size_t n = w->target->n_uniques;
	size_t seen = 0;
	int rc = OK;

	if (!peek->keys) {
		peek->keys = arena_array(w->arena, n, sizeof *peek->keys);
		if (!peek->keys)
			return at_no_memory(w->at);
		for (size_t i = 0; rc == OK && peek->enabled && i < n; i++)
			rc = evaluate_key(w, in, peek, i);
	}
	/* Backwards, so that a row which appears meanwhile is locked by its first key too. */
	for (size_t i = n; rc == OK && peek->enabled && i-- > 0;) {
		rc = peek_at_key(w, peek, &peek->keys[i]);
		seen += peek->keys[i].seen.n_rows;
	}
	peek->may_mislead |= peek->enabled;
	if (rc == OK && !w->ran && seen == 0)
		rc = lock_definition(w);
	/* Before the statement, the locks follow its own order: the index entry, then the row.
	 * After it the primary key is used, because MariaDB locks the gap before any other entry. */
	for (size_t i = 0; rc == OK && peek->enabled && i < n; i++)
		rc = lock_seen_rows(w, in, &peek->keys[w->ran ? 0 : i],
				    &peek->keys[i].seen, img);
	return rc == OK ? image_read_check_size(w->at, img) : rc;
}
