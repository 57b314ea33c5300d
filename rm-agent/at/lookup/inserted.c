#include "rm-agent/at/lookup/inserted.h"

#include "base/decimal.h"
#include "rm-agent/at/image/image_read.h"
#include "rm-agent/at/image/lift.h"
#include "rm-agent/at/image/side_read.h"
#include "rm-agent/at/lookup/key_lookup.h"
#include "undo/quote.h"

#include <sqlite3.h>
#include <stdlib.h>

void inserted_binds_init(struct work *w, struct sql_binds *binds)
{
	sql_binds_init(binds, &w->arena->as_mem, 1);
	binds->types = w->run->types;
	binds->n_types = w->run->types ? w->run->n_params : 0;
}

void inserted_put_span(const struct work *w, struct buf *sql,
		       struct sql_binds *binds, const char *before,
		       struct sql_span span)
{
	int rc = OK;

	buf_put_text(sql, before);
	if (span.len)
		rc = sql_copy(w->script, w->st, span, binds, sql);
	if (rc != OK)
		sql->error = rc;
}

void inserted_put_select(struct work *w, struct buf *sql)
{
	const struct table *t = w->target->table;

	image_sql_select(sql, w->target);
	quote_table(sql, t->dialect, t->schema, t->name);
	buf_put_text(sql, " WHERE ");
}

static int bind_to(struct work *w, const struct buf *sql,
		   const struct sql_binds *binds, const struct value *given,
		   size_t n, struct db_stmt *out)
{
	struct value *params = NULL;
	int rc = buf_error(sql);

	if (rc == OK && binds)
		rc = image_sql_values(binds, given, n, w->arena, &params);
	if (rc != OK)
		return at_fail(w->at, rc, "no image of the inserted rows: %s",
			       err_name(rc));
	out->sql = buf_bytes(sql);
	out->params = params;
	out->n_params = binds ? binds->n : 0;
	return OK;
}

int inserted_bind(struct work *w, const struct buf *sql,
		  const struct sql_binds *binds, struct db_stmt *out)
{
	return bind_to(w, sql, binds, w->run->params, w->run->n_params, out);
}

int inserted_query(struct work *w, const struct buf *sql,
		   const struct sql_binds *binds, struct image *img)
{
	struct db_stmt stmt = { .as = w->target->as,
				.n_as = w->target->n_select };
	int rc = inserted_bind(w, sql, binds, &stmt);

	return rc == OK ? image_read(w->at, &stmt, w->target, img) : rc;
}

/* The i-th number that the statement generated. After RETURNING, MariaDB's client library
 * still reports the insert id of an older statement; the session knows the right one. */
static void put_number(struct work *w, size_t i, struct buf *sql)
{
	if (w->done.insert_id && !w->st->returning.len)
		buf_printf(sql, "%llu", (unsigned long long)w->done.insert_id);
	else
		buf_put_text(sql, "LAST_INSERT_ID()");
	buf_printf(sql, " + %zu * @@auto_increment_increment", i);
}

int inserted_read_numbered(struct work *w, const struct insert *in, bool all,
			   struct image *img)
{
	const struct table *t = w->target->table;
	const size_t counter = insert_auto_column(t);
	/* A lookup by a part of the key would lock the gap in which others insert. */
	const bool whole_keys = all && t->n_key > 1;
	const size_t batch = whole_keys ? KEY_CHAIN_MAX : KEY_LIST_MAX;
	size_t row = 0, number = 0;
	struct buf sql;
	int rc = OK;

	buf_init(&sql, &w->arena->as_mem);
	while (rc == OK && row < in->n_rows) {
		struct sql_binds binds;
		size_t n = 0;

		buf_clear(&sql);
		inserted_binds_init(w, &binds);
		image_sql_select(&sql, w->target);
		quote_table(&sql, t->dialect, t->schema, t->name);
		if (t->n_key > 0 && t->key[0] == counter)
			image_sql_force_key(&sql, w->target);
		for (; rc == OK && row < in->n_rows && n < batch; row++) {
			if (!insert_is_numbered(in, row))
				continue;
			if (n == 0 || whole_keys) {
				buf_put_text(&sql, n ? " OR " : " WHERE ");
				quote_name(&sql, t->dialect,
					   t->columns[counter].name);
			}
			buf_put_text(&sql, whole_keys ? " = "
					   : n        ? ", "
						      : " IN (");
			put_number(w, number + n++, &sql);
			if (whole_keys)
				rc = insert_put_given_parts(in, row, &binds,
							    &sql);
		}
		if (rc != OK)
			return at_fail(w->at, rc, "out of memory");
		buf_printf(&sql, "%s" MY_ALL_ROWS " FOR UPDATE",
			   whole_keys ? "" : ")");
		number += n;
		if (n > 0)
			rc = inserted_query(w, &sql, &binds, img);
	}
	return rc;
}

static int read_in_batches(struct work *w, const struct insert *in,
			   struct image *img)
{
	const struct insert_lookup how = { .match = MATCH_DETERMINED };
	size_t row = 0;
	int rc = OK;

	while (row < in->n_rows && insert_row_is_determined(in, row))
		row++;
	if (row < in->n_rows)
		rc = inserted_read_numbered(w, in, true, img);
	if (rc == OK)
		rc = key_lookup_read(w, in, how, img);
	return rc == OK ? image_read_check_size(w->at, img) : rc;
}

/* The one row whose key is the insert id, by a query that stays prepared. */
static int read_by_insert_id(struct work *w, struct image *img)
{
	char digits[DECIMAL_SIZE];
	const struct value id = {
		VALUE_INT, bytes_of(decimal_text(digits, w->done.insert_id))
	};
	struct db_stmt stmt = { .params = &id, .n_params = 1, .keep = true };
	struct buf sql;

	buf_init(&sql, &w->arena->as_mem);
	image_sql_by_key(&sql, w->target, 1);
	if (buf_error(&sql) != OK)
		return at_no_memory(w->at);
	stmt.sql = buf_bytes(&sql);
	return image_read(w->at, &stmt, w->target, img);
}

int inserted_read(struct work *w, const struct insert *in, struct image *img)
{
	const struct table *t = w->target->table;
	struct db_stmt stmt = { 0 };
	struct lift lift;
	struct buf sql;
	int rc;

	if (in->n_rows == 1 && insert_is_numbered(in, 0) && t->n_key == 1 &&
	    t->key[0] == insert_auto_column(t) && w->done.insert_id &&
	    !w->st->returning.len)
		return read_by_insert_id(w, img);
	if (in->n_rows > 1 || !insert_row_is_determined(in, 0))
		return read_in_batches(w, in, img);
	buf_init(&sql, &w->arena->as_mem);
	lift_inserted_key(&lift, w, in);
	inserted_put_select(w, &sql);
	rc = insert_put_key(in, 0, &lift.binds, &sql);
	buf_put_text(&sql, w->at->server->all_current);
	if (rc != OK)
		sql.error = rc;
	stmt.keep = lift_may_keep(&lift, w);
	rc = bind_to(w, &sql, &lift.binds, lift.params, lift.n_params, &stmt);
	return rc == OK ? image_read(w->at, &stmt, w->target, img) : rc;
}

/* SQLite numbers the rows of one INSERT without a gap, and this connection holds the
 * write lock. */
int inserted_read_rowids(struct work *w, const struct insert *in,
			 struct image *img)
{
	long long last = sqlite3_last_insert_rowid(db_sqlite(w->at->db));
	uint64_t n = w->run->result.unfinished ? in->n_rows : w->done.affected;
	struct buf sql;

	if (n == 0)
		return OK;
	buf_init(&sql, &w->arena->as_mem);
	inserted_put_select(w, &sql);
	buf_printf(&sql, "_rowid_ BETWEEN %lld AND %lld",
		   last - (long long)n + 1, last);
	return inserted_query(w, &sql, NULL, img);
}

int inserted_last_rowid(struct work *w, int64_t *out)
{
	const struct table *t = w->target->table;
	struct db_result r;
	struct buf sql;
	int rc;

	buf_init(&sql, &w->arena->as_mem);
	buf_put_text(&sql, "SELECT coalesce(max(_rowid_), 0) FROM ");
	quote_table(&sql, t->dialect, t->schema, t->name);
	rc = work_query(w, &sql, "reading the highest rowid", &r);
	if (rc != OK)
		return rc;
	buf_clear(&sql);
	buf_put(&sql, db_value(&r, 0, 0).data);
	if (buf_error(&sql) != OK)
		return at_no_memory(w->at);
	*out = strtoll(buf_text(&sql), NULL, 10);
	if (*out < INT64_MAX)
		return OK;
	return at_fail(
		w->at, E_UNSUPPORTED,
		"refused: %.*s has reached the highest rowid, so its new rows cannot be found; give their keys",
		SPAN(t->name));
}

int inserted_read_above(struct work *w, int64_t rowid, struct image *img)
{
	struct buf sql;

	buf_init(&sql, &w->arena->as_mem);
	inserted_put_select(w, &sql);
	buf_printf(&sql, "_rowid_ > %lld", (long long)rowid);
	return inserted_query(w, &sql, NULL, img);
}

/* ---- whose rows they are ---- */

static int read_committed(struct work *w, const struct image *of,
			  struct image *img)
{
	struct side_read read = {
		.stmt = { .as = w->target->as, .n_as = w->target->n_select },
		.insists = true,
	};
	struct db_result r;
	struct buf sql;
	int rc;

	if (of->n_rows == 0)
		return OK;
	buf_init(&sql, &w->arena->as_mem);
	inserted_put_select(w, &sql);
	image_sql_pin(&sql, of, w->target, BYTES(""));
	buf_put_text(&sql, MY_ALL_ROWS);
	if (buf_error(&sql) != OK)
		return at_no_memory(w->at);
	read.stmt.sql = buf_bytes(&sql);
	rc = side_read_run(w, &read, &r);
	if (rc == E_AGAIN)
		return at_fail(
			w->at, rc,
			"the rows inserted into %.*s cannot be checked while DDL waits for that table; run the transaction again",
			SPAN(of->table->name));
	if (rc != OK)
		return at_fail(
			w->at, rc,
			"checking the rows inserted into %.*s on phase two's connection: %s",
			SPAN(of->table->name), read.error.message);
	return image_read_result(w->at, w->target, &r, img);
}

/* The others are the committed rows, with this transaction's earlier writes applied. */
int inserted_drop_others(struct work *w, struct image *img)
{
	const struct record *record = &w->at->local.record;
	const struct table *t = w->target->table;
	struct image others, unwritten;
	int rc;

	image_init(&others, w->arena, t);
	image_init(&unwritten, w->arena, t);
	rc = image_read_merge(w->at, &unwritten, img);
	/* The last write of a row tells whether it was there. */
	for (size_t i = record->n_items; rc == OK && i-- > 0;) {
		const struct record_item *item = &record->items[i];

		if (!table_equal(item->after.table, t))
			continue;
		rc = image_read_move(w->at, &unwritten, &item->after, &others);
		if (rc == OK)
			rc = image_read_move(w->at, &unwritten, &item->before,
					     NULL);
	}
	if (rc == OK)
		rc = read_committed(w, &unwritten, &others);
	return rc == OK ? image_read_move(w->at, img, &others, NULL) : rc;
}
