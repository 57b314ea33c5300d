#include "rm-agent/at/lookup/upserted.h"

#include "base/bytes.h"
#include "base/decimal.h"
#include "rm-agent/at/image/image_read.h"
#include "rm-agent/at/image/side_read.h"
#include "rm-agent/at/lookup/inserted.h"
#include "rm-agent/at/lookup/rerun.h"
#include "undo/quote.h"

static bool applies(const struct work *w)
{
	return w->at->dialect == DIALECT_MYSQL && w->tx;
}

/* The first number in the text. */
static uint64_t first_number(struct bytes text)
{
	while (text.len > 0 && !ascii_is_digit(text.data[0]))
		text = bytes_from(text, 1);
	return decimal_prefix(text);
}

/* ---- rows of other sessions ---- */

static bool may_include_other_rows(const struct work *w,
				   const struct upserted *u)
{
	const struct sql_statement *st = w->st;

	/* Outside a global transaction only the rows' keys are needed, new or not. */
	if (u->all_loose ||
	    !(w->at->read_committed || (u->peeked && w->tx != w->at->outside)))
		return false;
	/* A skipped row lowers the count, and only a query can make up for it. */
	if (u->ignores)
		return st->source == SQL_FROM_SELECT;
	/* For a single row, a count of 1 means that it was inserted. */
	return u->in->n_rows != 1 || st->n_upserts == 0 || st->returning.len ||
	       db_facts(w->at->db).found_rows;
}

static int check_new_rows(struct work *w, const struct upserted *u)
{
	struct bytes name = w->target->table->name;
	struct image fresh;
	size_t n;
	int rc;

	image_init(&fresh, w->arena, w->target->table);
	rc = image_read_merge(w->at, &fresh, &w->after);
	if (rc == OK)
		rc = image_read_move(w->at, &fresh, &w->before, NULL);
	n = fresh.n_rows;
	if (rc == OK && n > 0)
		rc = inserted_drop_others(w, &fresh);
	if (rc != OK && rc != E_NOMEM && u->peeked)
		return E_AGAIN; /* gap locks need no second connection */
	if (rc != OK || fresh.n_rows == n)
		return rc;
	return at_fail(
		w->at, E_AGAIN,
		"another session inserted a conflicting row into %.*s meanwhile; run the transaction again",
		SPAN(name));
}

/* ---- the rows of the query ---- */

static bool has_query(const struct work *w)
{
	return w->st->source == SQL_FROM_SELECT && w->st->n_reads > 0;
}

/* The number of the query's rows, and an order-independent hash of their unique keys. */
static void put_digest(const struct insert *in, struct buf *sql)
{
	const struct target *t = in->target;

	buf_put_text(
		sql,
		"SELECT CAST(CONCAT_WS(' ', COUNT(*), SUM(CAST(CONV(LEFT(SHA2(CONCAT_WS(',', ''");
	for (size_t u = 0; u < t->n_uniques; u++)
		for (size_t i = 0; i < t->uniques[u].n; i++) {
			size_t place = in->places[t->uniques[u].columns[i]];

			if (place != SIZE_MAX)
				buf_printf(
					sql,
					", IFNULL(HEX(CAST(treaty_s.c%zu AS BINARY)), '-')",
					place);
		}
	buf_put_text(
		sql,
		"), 256), 15), 16, 10) AS UNSIGNED))) AS BINARY) FROM treaty_s" MY_ALL_ROWS);
}

/* `latest`: in SET, InnoDB reads the latest rows of every table and locks them. LOCK IN
 * SHARE MODE would not reach subqueries, derived tables and the first parts of a UNION. */
static int read_digest(struct work *w, const struct insert *in, bool latest,
		       struct bytes *out)
{
	struct db_result r = { 0 };
	struct sql_binds binds;
	struct buf sql;
	int rc;

	buf_init(&sql, &w->arena->as_mem);
	inserted_binds_init(w, &binds);
	buf_put_text(&sql, latest ? "SET @treaty_keys = (" : "");
	rc = insert_put_with(in, "", &binds, &sql);
	if (rc != OK)
		return at_fail(w->at, rc, "out of memory");
	put_digest(in, &sql);
	buf_put_text(&sql, latest ? ")" : "");
	rc = rerun_exec(w, &sql, &binds, NULL, 0, &r);
	if (rc == OK && latest) {
		buf_clear(&sql);
		buf_put_text(&sql, "SELECT @treaty_keys" MY_ALL_ROWS);
		rc = rerun_exec(w, &sql, NULL, NULL, 0, &r);
	}
	*out = rc == OK && r.n_rows == 1 ? db_value(&r, 0, 0).data : BYTES("");
	return rc;
}

/* Under REPEATABLE READ the statement has locked all that it read, so the latest rows are
 * those that it saw. Under READ COMMITTED upserted_prepare() has locked the rows that
 * existed, and a row that came and went since shows in the number of records, unless it
 * has displaced another row of the result. */
int upserted_check_source(struct work *w, const struct upserted *u)
{
	struct bytes name = w->target->table->name, latest = { 0 },
		     imaged = { 0 };
	int rc;

	if (!has_query(w))
		return OK;
	if (w->at->read_committed && w->st->non_monotonic && !u->ignores)
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: under READ COMMITTED, the server's count does not tell which rows of %.*s the statement wrote, and its query may give other rows at each run; use a connection that stays at REPEATABLE READ, or run the query first and insert its rows with VALUES",
			SPAN(name));
	rc = read_digest(w, u->in, true, &latest);
	if (rc == OK)
		rc = read_digest(w, u->in, false, &imaged);
	if (rc != OK ||
	    (bytes_equal(latest, imaged) &&
	     (!w->at->read_committed || (bytes_equal(latest, u->digest) &&
					 u->records <= first_number(latest)))))
		return rc;
	return at_fail(
		w->at, E_AGAIN,
		"the rows that the statement selects for %.*s changed meanwhile; run the transaction again",
		SPAN(name));
}

/* ---- an exhausted AUTO_INCREMENT column ---- */

/* The largest value of auto_increment_increment. */
#define INCREMENT_MAX 65535

static uint64_t highest_in_image(const struct image *img, size_t column)
{
	uint64_t highest = 0;

	for (size_t i = 0; i < img->n_rows; i++) {
		struct bytes text = img->rows[i].values[column].data;

		if (text.len > 0 && text.data[0] != '-' &&
		    first_number(text) > highest)
			highest = first_number(text);
	}
	return highest;
}

static bool generates_numbers(const struct insert *in, size_t column)
{
	return column < in->target->table->n_columns &&
	       (in->n_rows == 0 ? in->places[column] == SIZE_MAX
				: insert_count_numbered(in) > 0);
}

/* Raises *highest to the column's maximum. A row that the statement met by the last number is
 * in the after image, or the statement changed it, and then even an old snapshot shows it.
 * Another session sees it too, unless this transaction inserted it. */
static int read_highest(struct work *w, size_t c, unsigned long long *highest)
{
	const struct record *record = &w->at->local.record;
	const struct table *t = w->target->table;
	struct side_read read = { 0 };
	struct db_result r;
	struct buf sql;
	uint64_t n;
	int rc = OK;

	buf_init(&sql, &w->arena->as_mem);
	buf_put_text(&sql, "SELECT GREATEST(MAX(");
	quote_name(&sql, t->dialect, t->columns[c].name);
	buf_put_text(&sql, "), 0) FROM ");
	quote_table(&sql, t->dialect, t->schema, t->name);
	buf_put_text(&sql, MY_ALL_ROWS);
	if (buf_error(&sql) != OK)
		return at_no_memory(w->at);
	read.stmt.sql = buf_bytes(&sql);
	if (!BACKEND(w->at, prefers_locks, w->at) ||
	    side_read_run(w, &read, &r) != OK)
		rc = db_exec(w->at->db, &read.stmt, w->arena, &r);
	if (rc != OK)
		return at_fail_db(w->at, rc,
				  "reading the highest AUTO_INCREMENT value");
	n = first_number(db_value(&r, 0, 0).data);
	*highest = n > *highest ? n : *highest;
	for (size_t i = 0;
	     BACKEND(w->at, prefers_locks, w->at) && i < record->n_items; i++) {
		const struct image *after = &record->items[i].after;

		n = table_equal(after->table, t) ? highest_in_image(after, c)
						 : 0;
		*highest = n > *highest ? n : *highest;
	}
	return OK;
}

static int check_numbers(struct work *w, const struct upserted *u)
{
	const struct table *t = w->target->table;
	size_t c = insert_auto_column(t);
	unsigned long long limit, highest;
	struct db_result r = { 0 };
	struct buf sql;
	int rc;

	if (u->ignores || !generates_numbers(u->in, c))
		return OK;
	limit = insert_highest_of_type(t->columns[c].type);
	highest = highest_in_image(&w->after, c);
	if (u->exact && !w->st->returning.len && highest < limit &&
	    limit - highest > INCREMENT_MAX)
		return OK;
	rc = read_highest(w, c, &highest);
	if (rc != OK || (highest < limit && limit - highest > INCREMENT_MAX))
		return rc;
	buf_init(&sql, &w->arena->as_mem);
	buf_printf(
		&sql,
		"SELECT 1 FROM DUAL WHERE %llu.0 + @@auto_increment_increment > %llu" MY_ALL_ROWS,
		highest, limit);
	rc = rerun_exec(w, &sql, NULL, NULL, 0, &r);
	if (rc != OK || r.n_rows == 0)
		return rc;
	return at_fail(
		w->at, E_UNSUPPORTED,
		"refused: the AUTO_INCREMENT column %.*s of %.*s has reached its highest value, so a new row may overwrite an existing one; give the column a larger type",
		SPAN(t->columns[c].name), SPAN(t->name));
}

/* ---- converted keys ---- */

/* Whether the count is that of one write for each row of the images. Otherwise the statement
 * repeats a key, or has written a row that they lack. */
static bool count_is_explained(const struct work *w, const struct upserted *u)
{
	const uint64_t records = u->in->n_rows ? u->in->n_rows : u->records;

	if (u->exact)
		return true;
	/* 0: there is no summary. */
	if (records == 0 || w->after.n_rows < records)
		return false;
	return w->st->kind == SQL_REPLACE || w->st->returning.len ||
	       (db_facts(w->at->db).found_rows &&
		w->done.affected <= records + u->changed);
}

/* Outside strict mode, a NOT NULL column stores 0 or '' in its place. */
static bool gives_invalid_null(const struct insert *in, size_t row,
			       const struct unique *key)
{
	return in->n_rows > 0 &&
	       insert_gives_null(in, row, key->columns, key->n);
}

/* *missing: the server may have converted the row's value of this key. */
static int find_key(struct work *w, const struct insert *in, size_t row,
		    const struct unique *key, bool *missing)
{
	struct db_result r = { 0 };
	struct sql_binds binds;
	struct buf sql;
	int rc;

	*missing = gives_invalid_null(in, row, key);
	/* The images have every row that an exact key can meet. */
	if (insert_stores_key_exactly(in, row, key) ||
	    !insert_gives_key(in, row, key))
		return OK;
	buf_init(&sql, &w->arena->as_mem);
	inserted_binds_init(w, &binds);
	rc = insert_put_unmatched(in, row, key, &binds, &sql);
	rc = rc == OK ? rerun_exec(w, &sql, &binds, NULL, 0, &r)
		      : at_fail(w->at, rc, "out of memory");
	*missing |= r.n_rows > 0;
	return rc;
}

static int refuse_missing(struct work *w)
{
	const struct bytes name = w->target->table->name;

	return at_fail(
		w->at, E_UNSUPPORTED,
		"refused: a row written to %.*s cannot be found by its unique keys; give each key exactly as its column stores it, or insert the rows one by one",
		SPAN(name));
}

static int check_keys(struct work *w, const struct insert *in)
{
	bool missing = false;
	int rc = OK;

	for (size_t row = 0; row == 0 || row < in->n_rows; row++)
		for (size_t i = 0;
		     rc == OK && !missing && i < w->target->n_uniques; i++)
			rc = find_key(w, in, row, &w->target->uniques[i],
				      &missing);
	return rc == OK && missing ? refuse_missing(w) : rc;
}

/* A row that meets two rows by two keys leaves one of them unchanged in the images. In the
 * count, that one can stand in for a written row that the images lack. */
static bool may_hide_write(const struct work *w, const struct upserted *u)
{
	if (u->exact || w->st->kind == SQL_REPLACE ||
	    w->before.n_rows <= u->changed)
		return false;
	for (size_t row = 0; row == 0 || row < u->in->n_rows; row++) {
		size_t given = 0;

		for (size_t i = 0; i < w->target->n_uniques; i++)
			given += insert_gives_key(u->in, row,
						  &w->target->uniques[i]);
		if (given > 1)
			return true;
	}
	return false;
}

/* An update counts 2, but 1 with RETURNING, and a row that IGNORE skips makes up for it. */
static bool count_shows_updates(const struct work *w, const struct upserted *u)
{
	return w->st->n_upserts == 0 ||
	       (!w->st->returning.len &&
		(u->in->n_rows == 1 ||
		 w->st->on_conflict != SQL_CONFLICT_IGNORE));
}

/* One key is enough to find an inserted row. */
static int check_any_key(struct work *w, const struct insert *in, size_t row)
{
	const struct unique *keys = w->target->uniques;
	bool missing = false;

	for (size_t i = 0; i < w->target->n_uniques; i++)
		if (insert_stores_key_exactly(in, row, &keys[i]))
			return OK;
	for (size_t i = 0; i < w->target->n_uniques; i++) {
		int rc;

		if (!insert_gives_key(in, row, &keys[i]) &&
		    !gives_invalid_null(in, row, &keys[i]))
			continue;
		rc = find_key(w, in, row, &keys[i], &missing);
		if (rc != OK || !missing)
			return rc;
	}
	return missing ? refuse_missing(w) : OK;
}

/* ---- the three steps ---- */

int upserted_prepare(struct work *w, struct upserted *u)
{
	if (!applies(w) || !w->at->read_committed || u->ignores)
		return OK;
	/* Without RETURNING, the count shows a deleted row that has no image. */
	if (w->st->kind == SQL_REPLACE && w->st->returning.len &&
	    w->target->n_uniques > 1)
		return at_fail(
			w->at, E_UNSUPPORTED,
			"refused: under READ COMMITTED, REPLACE with RETURNING could delete another session's new row by a second unique key, unnoticed; leave RETURNING out, or use a connection that stays at REPEATABLE READ");
	return has_query(w) ? read_digest(w, u->in, true, &u->digest) : OK;
}

/* The summary is "Records: 3  Duplicates: 1  Warnings: 0", in the session's language. With
 * RETURNING there is none, and the count is that of the records. */
void upserted_note_records(struct work *w, struct upserted *u)
{
	const char *summary;

	if (!applies(w))
		return;
	summary = db_facts(w->at->db).info;
	if (w->st->returning.len)
		u->records = w->done.affected;
	else if (summary)
		u->records = first_number(bytes_of(summary));
}

int upserted_verify(struct work *w, const struct upserted *u)
{
	int rc;

	if (!applies(w))
		return OK;
	rc = check_numbers(w, u);
	if (rc == OK && may_include_other_rows(w, u))
		rc = check_new_rows(w, u);
	/* Neither image would have another session's row whose key the statement has changed. */
	if (rc == OK && u->peeked && u->moves_keys && !count_is_explained(w, u))
		return E_AGAIN;
	/* If the count is exact, the statement wrote no row beside those in the images. */
	if (rc == OK && !u->exact)
		rc = upserted_check_source(w, u);
	if (rc == OK &&
	    (!count_is_explained(w, u) ||
	     (u->update_may_look_new && !count_shows_updates(w, u))))
		return check_keys(w, u->in);
	if (rc != OK || !may_hide_write(w, u))
		return rc;
	if (!count_shows_updates(w, u))
		return check_keys(w, u->in);
	if (u->in->n_rows != 1)
		for (size_t row = 0;
		     rc == OK && (row == 0 || row < u->in->n_rows); row++)
			rc = check_any_key(w, u->in, row);
	return rc;
}
