/* Packs transactions, branches and tombstones into blocks. There are many of them, most
 * are small, and they come and go in the order of their numbers. */
#include "tc/store/sqlite/sqlite_impl.h"

#include "base/decimal.h"
#include "base/json.h"
#include "tc/store/batch.h"

/*
 * Records with neighbouring numbers share one table row, a block. That saves most of a
 * checkpoint's statements, and most of the rows that a start reads.
 *
 *   id      the records' number / BLOCK
 *   status  how many records there are
 *   body    for each record, by number: changed_ms, then the record as batch_put() has it
 *   heads   for the views, which cannot decode the body (tombstones have none):
 *           {"NUMBER": [gtx, status, name, changed_ms], …}
 *
 * A checkpoint rewrites a changed block once, as a whole. It verifies the checksum first,
 * so that damage is not copied. A long record has a block to itself, whose id is its
 * negated number, so that it is not rewritten with its neighbours.
 */

/* Numbers per block; transactions and branches use at most half of them each. A larger
 * block would be costly to rewrite for one late change. */
#define BLOCK 64
#define LONG  4096 /* bytes */

bool sqlite_shares_rows(enum row_table table)
{
	return table == ROW_GTX || table == ROW_BRANCH ||
	       table == ROW_TOMBSTONE;
}

/* Decodes the next record of a block's body. */
static bool next_row(struct reader *r, struct row *row, uint64_t *changed_ms)
{
	struct effect fx = { .type = FX_DELETE };
	uint64_t line;

	if (reader_left(r) == 0)
		return false;
	*changed_ms = read_u64(r);
	if (!batch_next(r, &fx, &line) || fx.type != FX_PUT)
		r->failed = true;
	*row = fx.row;
	return !r->failed;
}

/* ---- writing one ---- */

static void put_heads(struct buf *out, const struct row *block)
{
	struct reader r = reader_of(block->body);
	char number[DECIMAL_SIZE];
	uint64_t changed_ms;
	struct row row;
	struct json j;

	buf_clear(out);
	if (block->table == ROW_TOMBSTONE)
		return;
	json_init(&j, out);
	json_object(&j, NULL);
	while (next_row(&r, &row, &changed_ms)) {
		json_array(&j, decimal_text(number, row.id));
		json_number(&j, NULL, row.gtx);
		json_number(&j, NULL, (uint64_t)row.status);
		json_text(&j, NULL, row.name);
		json_number(&j, NULL, changed_ms);
		json_end(&j);
	}
	json_end(&j);
}

/* The body is in s->block. */
static int write_block(struct store_sqlite *s, struct row *block)
{
	if (buf_error(&s->block) != OK)
		return SQLITE_NOMEM;
	block->body = buf_bytes(&s->block);
	put_heads(&s->heads, block);
	return buf_error(&s->heads) == OK
		       ? sqlite_put_row(s, block, 0, buf_bytes(&s->heads))
		       : SQLITE_NOMEM;
}

static void put(struct buf *out, uint64_t changed_ms, struct bytes row)
{
	buf_put_u64(out, changed_ms);
	buf_put(out, row);
}

/* Its own inverse. */
static uint64_t id_of_long(uint64_t number)
{
	return (uint64_t)-(int64_t)number;
}

static int write_long(struct store_sqlite *s, enum row_table table,
		      uint64_t number, uint64_t changed_ms, struct bytes row)
{
	struct row block = { .table = table,
			     .id = id_of_long(number),
			     .status = 1 };

	buf_clear(&s->block);
	put(&s->block, changed_ms, row);
	sqlite_note_row(s, &block);
	return write_block(s, &block);
}

/* ---- changing one ---- */

/* Does the record belong in a shared block? */
static bool is_shared(const struct entry *e)
{
	return !e->gone && e->at.len <= LONG;
}

static int change_long(struct store_sqlite *s, enum row_table table,
		       const struct change *changes, size_t n)
{
	int rc = SQLITE_OK;

	for (size_t i = 0; i < n && rc == SQLITE_OK; i++) {
		const struct entry *e = changes[i].entry;
		struct row row = { .table = table, .id = id_of_long(e->id) };

		if (!e->gone && e->at.len > LONG)
			rc = write_long(s, table, e->id, e->wall_ms, e->at);
		else if (e->id <= s->top_long[table])
			rc = sqlite_delete_row(s, &row);
	}
	return rc;
}

/* Applies the changes to the body `old`. False: that is malformed. */
static bool merge(struct buf *out, struct bytes old,
		  const struct change *changes, size_t n_changes, int *n)
{
	const struct change *c = changes, *end = changes + n_changes;
	struct reader r = reader_of(old);
	const uint8_t *from = r.p;
	uint64_t changed_ms;
	struct row row;

	for (;; from = r.p) {
		bool there = next_row(&r, &row, &changed_ms);

		for (; c < end && (!there || c->id < row.id); c++)
			if (is_shared(c->entry)) {
				put(out, c->entry->wall_ms, c->entry->at);
				++*n;
			}
		if (!there)
			return reader_done(&r);
		if (c < end && c->id == row.id)
			continue; /* the change takes its place */
		buf_put(out, (struct bytes){ from, (size_t)(r.p - from) });
		++*n;
	}
}

/* The block is borrowed until the statement is reset. SQLITE_DONE: there is none. */
static int read_block(struct store_sqlite *s, struct row *block)
{
	sqlite3_stmt *st = s->statements[SQL_BLOCK + (int)block->table];
	int rc;

	if ((int64_t)block->id > s->top[block->table])
		return SQLITE_DONE;
	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)block->id);
	rc = sqlite3_step(st);
	if (rc != SQLITE_ROW)
		return rc;
	block->status = sqlite3_column_int(st, 0);
	block->body = sqlite_text(st, 2);
	return (uint64_t)sqlite3_column_int64(st, 1) == row_checksum(block)
		       ? rc
		       : SQLITE_CORRUPT;
}

static int change_block(struct store_sqlite *s, enum row_table table,
			const struct change *changes, size_t n_changes)
{
	struct row block = { .table = table, .id = changes->id / BLOCK };
	int rc = read_block(s, &block), n = 0;
	bool there = rc == SQLITE_ROW;

	buf_clear(&s->block);
	if ((there || rc == SQLITE_DONE) &&
	    !merge(&s->block, block.body, changes, n_changes, &n))
		rc = SQLITE_CORRUPT;
	(void)sqlite3_reset(s->statements[SQL_BLOCK + (int)table]);
	if (rc != SQLITE_ROW && rc != SQLITE_DONE)
		return rc;
	block.status = n;
	if (n > 0)
		return write_block(s, &block);
	return there ? sqlite_delete_row(s, &block) : SQLITE_OK;
}

void sqlite_note_row(struct store_sqlite *s, const struct row *row)
{
	int64_t id = (int64_t)row->id;

	if (id > s->top[row->table])
		s->top[row->table] = id;
	if (id < 0 && id_of_long(row->id) > s->top_long[row->table])
		s->top_long[row->table] = id_of_long(row->id);
}

bool sqlite_may_have(const struct store_sqlite *s, enum row_table table,
		     uint64_t number)
{
	return (int64_t)(number / BLOCK) <= s->top[table] ||
	       number <= s->top_long[table];
}

int sqlite_put_blocks(struct store_sqlite *s, enum row_table table,
		      const struct change *changes, size_t n)
{
	int rc = SQLITE_OK;

	for (size_t at = 0, next; at < n && rc == SQLITE_OK; at = next) {
		uint64_t id = changes[at].id / BLOCK;

		for (next = at + 1; next < n && changes[next].id / BLOCK == id;)
			next++;
		rc = change_long(s, table, &changes[at], next - at);
		if (rc == SQLITE_OK)
			rc = change_block(s, table, &changes[at], next - at);
		sqlite_breathe(s);
	}
	return rc;
}

/* ---- reading a table ---- */

/* A cursor over table rows, and over the records in each. */
struct stream {
	sqlite3_stmt *st;
	struct row file, row;
	struct reader left; /* of file.body */
	bool there, sound;
};

static int next_of_file(struct walk *w, struct stream *in)
{
	int step = in->st ? sqlite3_step(in->st) : SQLITE_DONE;
	uint64_t sum;

	in->there = step == SQLITE_ROW;
	if (!in->there)
		return step == SQLITE_DONE
			       ? OK
			       : sqlite_refuse(w->s, "reading the rows");
	in->file = sqlite_column_row(in->st, w->table);
	in->left = reader_of(in->file.body);
	sum = (uint64_t)sqlite3_column_int64(in->st, 4);
	in->sound = sum == w->checksum(&in->file);
	w->digest += sum;
	sqlite_note_row(w->s, &in->file);
	return in->sound || !w->strict ? OK
				       : sqlite_row_damaged(w->s, &in->file);
}

/* At the end, in->there is false. */
static int next(struct walk *w, struct stream *in)
{
	uint64_t changed_ms;
	int rc = OK;

	while (!next_row(&in->left, &in->row, &changed_ms)) {
		if (in->left.failed) { /* the rest of the block is malformed */
			in->row = in->file;
			in->sound = false;
			in->left = reader_of(BYTES(""));
			return w->strict ? sqlite_row_damaged(w->s, &in->file)
					 : OK;
		}
		rc = next_of_file(w, in);
		if (rc != OK || !in->there)
			break;
		if (!w->shared) {
			in->row = in->file;
			in->left = reader_of(BYTES(""));
			break;
		}
	}
	return rc;
}

int sqlite_walk(struct walk *w)
{
	struct stream rows = { .st = w->rows, .left = reader_of(BYTES("")) };
	struct stream alone = { .st = w->alone, .left = reader_of(BYTES("")) };
	int rc = next(w, &rows);

	if (rc == OK)
		rc = next(w, &alone);
	while (rc == OK && (rows.there || alone.there)) {
		struct stream *first =
			!rows.there || (alone.there &&
					alone.row.id < rows.row.id)
				? &alone
				: &rows;

		rc = w->each(w->ctx, &first->row, first->sound);
		if (rc == OK)
			rc = next(w, first);
	}
	return rc;
}

/* ---- upgrade from formats 1 to 7, which had a row for each record ---- */

static int renew_block(struct store_sqlite *s, struct row *block,
		       struct buf *body)
{
	int rc = SQLITE_OK;

	if (block->status > 0) {
		buf_clear(&s->block);
		buf_put(&s->block, buf_bytes(body));
		rc = buf_error(body) == OK ? write_block(s, block)
					   : SQLITE_NOMEM;
	}
	buf_clear(body);
	block->status = 0;
	return rc;
}

int sqlite_renew_blocks(struct store_sqlite *s, enum row_table table,
			sqlite3_stmt *old, struct renewal *r)
{
	struct row block = { .table = table };
	uint64_t digest = s->digest;
	int rc = SQLITE_OK, step;
	struct buf body, one;

	buf_init(&body, s->base.mem);
	buf_init(&one, s->base.mem);
	while (rc == SQLITE_OK && (step = sqlite3_step(old)) == SQLITE_ROW) {
		struct effect fx = { .type = FX_PUT,
				     .row = sqlite_column_row(old, table) };
		uint64_t changed_ms = (uint64_t)sqlite3_column_int64(old, 6);

		rc = sqlite_renew_row(r, &fx.row,
				      (uint64_t)sqlite3_column_int64(old, 4));
		if (rc == SQLITE_OK && fx.row.id / BLOCK != block.id)
			rc = renew_block(s, &block, &body);
		block.id = fx.row.id / BLOCK;
		buf_clear(&one);
		batch_put(&one, &fx, 0);
		if (rc == SQLITE_OK && buf_error(&one) != OK)
			rc = SQLITE_NOMEM;
		if (rc == SQLITE_OK && one.len > LONG) {
			rc = write_long(s, table, fx.row.id, changed_ms,
					buf_bytes(&one));
		} else {
			block.status++;
			put(&body, changed_ms, buf_bytes(&one));
		}
	}
	if (rc == SQLITE_OK && step != SQLITE_DONE)
		rc = step;
	if (rc == SQLITE_OK)
		rc = renew_block(s, &block, &body);
	r->sum += s->digest - digest;
	buf_fini(&body);
	buf_fini(&one);
	return rc;
}
