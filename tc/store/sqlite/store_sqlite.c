#include "tc/store/sqlite/sqlite_impl.h"

static struct store_sqlite *self(struct store *s)
{
	return CONTAINER_OF(s, struct store_sqlite, base);
}

/* ---- statements ---- */

static int prepare(struct store_sqlite *s, int which, const char *fmt,
		   const char *table)
{
	struct buf sql;
	int rc = SQLITE_NOMEM;

	buf_init(&sql, s->base.mem);
	while (*fmt) {
		if (*fmt == '@')
			buf_put_text(&sql, table);
		else
			buf_put_char(&sql, *fmt);
		fmt++;
	}
	if (buf_error(&sql) == OK)
		rc = sqlite3_prepare_v3(s->db, buf_text(&sql), -1,
					SQLITE_PREPARE_PERSISTENT,
					&s->statements[which], NULL);
	buf_fini(&sql);
	return rc;
}

/* They are looked at one by one, and most often there is none. */
#define DROP_LINES                                                             \
	"DELETE FROM history WHERE gtx >= ?2 AND gtx < ?2 + " AS_TEXT(         \
		ARCHIVE_SPAN) " AND +gtx IN (SELECT CAST(key AS INTEGER) "     \
			      "FROM archive, json_each(finished) "             \
			      "WHERE archive.id = ?1)"

static const struct {
	int which;
	bool each_table;
	const char *sql; /* @: the table's name */
} texts[] = {
	{ SQL_BEGIN, false, "BEGIN IMMEDIATE" },
	{ SQL_COMMIT, false, "COMMIT" },
	{ SQL_ROLLBACK, false, "ROLLBACK" },
	{ SQL_FENCE, false,
	  "UPDATE fence SET digest = ?2, turn = ?3, journal = ?4, sound = ?5 "
	  "WHERE epoch = ?1" },
	{ SQL_BLOCK, true,
	  "SELECT status, checksum, body FROM @ WHERE id = ?1" },
	{ SQL_ROWS, true,
	  "SELECT id, gtx, status, name, checksum, body FROM @ WHERE id >= 0 "
	  "ORDER BY id" },
	{ SQL_ALONE, true,
	  "SELECT id, gtx, status, name, checksum, body FROM @ WHERE id < 0 "
	  "ORDER BY id DESC" },
	{ SQL_CHECKSUM, true, "SELECT checksum FROM @ WHERE id = ?1" },
	{ SQL_PUT, true,
	  "REPLACE INTO @(id, gtx, status, name, changed_ms, checksum, body, "
	  "heads) VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)" },
	{ SQL_DELETE, true, "DELETE FROM @ WHERE id = ?1" },
	{ SQL_ARCHIVE, false,
	  "INSERT INTO archive(first, ended_ms, n, lines, finished, stories, "
	  "detail, unconfirmed) VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)" },
	{ SQL_HISTORY, false,
	  "REPLACE INTO history(gtx, " HISTORY_COLUMNS
	  ") VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)" },
	{ SQL_AUDIT, false,
	  "INSERT INTO audit(wall_ms, actor, action, xid, branch, reason, "
	  "detail, err, id) VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)" },
	{ SQL_HISTORY_COUNT, false,
	  "SELECT count(*) FROM history WHERE gtx = ?1" },
	{ SQL_HISTORY_TRIM, false,
	  "DELETE FROM history WHERE gtx = ?1 AND line IN (SELECT line FROM "
	  "history WHERE gtx = ?1 ORDER BY kind NOT IN (?3, ?4, ?5), line "
	  "LIMIT max(0, (SELECT count(*) FROM history WHERE gtx = ?1) - ?2))" },
	{ SQL_ARCHIVE_DEEPER, false,
	  "SELECT first FROM archive WHERE first < ?1 ORDER BY first DESC "
	  "LIMIT 1 OFFSET ?2" },
	{ SQL_OLDEST_ARCHIVED, false,
	  "SELECT id, ended_ms, n, lines, first FROM archive WHERE id >= ?1 "
	  "AND +ended_ms <= ?2 ORDER BY id LIMIT 1" },
	{ SQL_OLDEST_AUDIT, false,
	  "SELECT id, wall_ms, 1, 0, 0 FROM audit WHERE id >= ?1 "
	  "AND wall_ms <= ?2 ORDER BY id LIMIT 1" },
	{ SQL_DROP_ARCHIVED, false, "DELETE FROM archive WHERE id = ?1" },
	{ SQL_DROP_AUDIT, false, "DELETE FROM audit WHERE id = ?1" },
	{ SQL_DROP_STORIES, false,
	  "UPDATE archive SET lines = 0, stories = '{}' "
	  "WHERE id = ?1 AND lines > 0" },
	{ SQL_DROP_LINES, false, DROP_LINES },
};

int sqlite_prepare(struct store_sqlite *s)
{
	for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
		int n = texts[i].each_table ? ROW_TABLES : 1;

		for (int t = 0; t < n; t++)
			if (prepare(s, texts[i].which + t, texts[i].sql,
				    table_names[t]) != SQLITE_OK)
				return sqlite_refuse(s, "preparing statements");
	}
	return OK;
}

/* ---- rows ---- */

int sqlite_pass_fence(struct store_sqlite *s, uint64_t turn, uint64_t key)
{
	sqlite3_stmt *st = s->statements[SQL_FENCE];

	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)s->epoch);
	(void)sqlite3_bind_int64(st, 2, (sqlite3_int64)s->digest);
	(void)sqlite3_bind_int64(st, 3, (sqlite3_int64)turn);
	(void)sqlite3_bind_int64(st, 4, (sqlite3_int64)key);
	(void)sqlite3_bind_int(st, 5, atomic_load(&s->checker.sound));
	s->checkpointed = turn;
	return sqlite_run_bound(st);
}

struct row sqlite_column_row(sqlite3_stmt *st, enum row_table table)
{
	return (struct row){
		.table = table,
		.id = (uint64_t)sqlite3_column_int64(st, 0),
		.gtx = (uint64_t)sqlite3_column_int64(st, 1),
		.status = sqlite3_column_int(st, 2),
		.name = sqlite_text(st, 3),
		.body = sqlite_text(st, 5),
	};
}

/* The checksum of the row that is there now; 0 if there is none. */
static int old_checksum(struct store_sqlite *s, const struct row *row,
			uint64_t *sum)
{
	sqlite3_stmt *st = s->statements[SQL_CHECKSUM + (int)row->table];
	int rc;

	*sum = 0;
	if ((int64_t)row->id > s->top[row->table])
		return SQLITE_OK;
	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)row->id);
	rc = sqlite3_step(st);
	*sum = rc == SQLITE_ROW ? (uint64_t)sqlite3_column_int64(st, 0) : 0;
	(void)sqlite3_reset(st);
	return rc == SQLITE_ROW || rc == SQLITE_DONE ? SQLITE_OK : rc;
}

int sqlite_put_row(struct store_sqlite *s, const struct row *row,
		   uint64_t changed_ms, struct bytes heads)
{
	sqlite3_stmt *st = s->statements[SQL_PUT + (int)row->table];
	uint64_t sum = row_checksum(row), old;
	int rc = old_checksum(s, row, &old);

	if (rc != SQLITE_OK)
		return rc;
	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)row->id);
	(void)sqlite3_bind_int64(st, 2, (sqlite3_int64)row->gtx);
	(void)sqlite3_bind_int(st, 3, row->status);
	rc = sqlite_bind_text(st, 4, row->name);
	(void)sqlite3_bind_int64(st, 5, (sqlite3_int64)changed_ms);
	(void)sqlite3_bind_int64(st, 6, (sqlite3_int64)sum);
	if (rc == SQLITE_OK)
		rc = sqlite3_bind_blob64(
			st, 7, row->body.data ? row->body.data : (void *)"",
			row->body.len, SQLITE_STATIC);
	if (rc == SQLITE_OK)
		rc = sqlite_bind_text(st, 8, heads);
	if (rc == SQLITE_OK)
		rc = sqlite_run_bound(st);
	s->digest += sum - old;
	sqlite_note_row(s, row);
	return rc;
}

int sqlite_delete_row(struct store_sqlite *s, const struct row *row)
{
	sqlite3_stmt *st = s->statements[SQL_DELETE + (int)row->table];
	uint64_t old;
	int rc;

	if ((int64_t)row->id > s->top[row->table])
		return SQLITE_OK; /* it never came here */
	rc = old_checksum(s, row, &old);
	if (rc != SQLITE_OK)
		return rc;
	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)row->id);
	s->digest -= old;
	return sqlite_run_bound(st);
}

/* ---- life ---- */

/* Whoever reads the file now finds everything in its tables, and no journal is
 * needed. If that fails the next load does it. */
static void settle(struct store_sqlite *s)
{
	if (sqlite_run_bound(s->statements[SQL_BEGIN]) == SQLITE_OK &&
	    sqlite_put_window(s, s->checkpointer.ahead) == SQLITE_OK &&
	    sqlite_pass_fence(s, s->last_batch, 0) == SQLITE_OK &&
	    sqlite_run_bound(s->statements[SQL_COMMIT]) == SQLITE_OK) {
		journal_remove(s->journal);
		s->journal = NULL;
	}
}

void sqlite_unprepare(struct store_sqlite *s)
{
	for (int i = 0; i < SQL_STATEMENTS; i++) {
		(void)sqlite3_finalize(s->statements[i]);
		s->statements[i] = NULL;
	}
}

static void close_store(struct store *base)
{
	struct store_sqlite *s = self(base);

	if (s->syncing)
		(void)sqlite_end(base);
	store_worker_stop(&s->log_writer);
	store_worker_stop(&s->reader);
	lookup_fini(&s->lookup);
	checker_stop(s);
	sqlite_checkpointer_wait(s);
	if (s->epoch && sqlite_judge(s) == OK)
		settle(s);
	journal_close(s->journal);
	sqlite_unprepare(s);
	(void)sqlite3_close(s->db);
	sqlite_fini(s);
	sqlite_vfs_free(s->vfs);
	store_fini(base);
	mem_free(base->mem, s);
}

static const struct store_ops ops = {
	.load = sqlite_load,
	.apply = sqlite_apply,
	.begin = sqlite_begin,
	.end = sqlite_end,
	.idle = sqlite_idle,
	.archived = query_archived,
	.archived_one = query_archived_one,
	.history = query_history,
	.audits = query_audits,
	.query = sqlite_query,
	.prefetch = sqlite_prefetch,
	.key_page = sqlite_key_page,
	.inquiry_waits = sqlite_inquiry_waits,
	.inquiry_end = sqlite_inquiry_end,
	.relabel = sqlite_relabel,
	.close = close_store,
};

int sqlite_init(struct store_sqlite *s, const char *path)
{
	archive_index_init(&s->index, s->base.mem);
	buf_init(&s->block, s->base.mem);
	buf_init(&s->heads, s->base.mem);
	buf_init(&s->finished, s->base.mem);
	buf_init(&s->stories, s->base.mem);
	s->path = mem_text(s->base.mem, bytes_of(path));
	return checkpointer_init(&s->checkpointer, s->base.mem,
				 s->options.window_ms,
				 sqlite_write_window) == OK &&
			       s->path
		       ? OK
		       : E_NOMEM;
}

void sqlite_fini(struct store_sqlite *s)
{
	checkpointer_fini(&s->checkpointer);
	archive_index_fini(&s->index);
	window_fini(&s->prefetched);
	buf_fini(&s->block);
	buf_fini(&s->heads);
	buf_fini(&s->finished);
	buf_fini(&s->stories);
	mem_free(s->base.mem, s->path);
}

void store_sqlite_defaults(struct store_sqlite_options *options)
{
	*options = (struct store_sqlite_options){
		.wal_pages_max = 2048, /* 8 MiB */
		.wal_pages_idle = 1024,
		.window_ms = 2000,
		.row_max = 900u << 20,  /* SQLite takes 1,000,000,000 in all */
		.archive_max = 3000000, /* eight hours at 100 a second */
		.archive_keep_ms = 7ull * 24 * 3600 * 1000,
		.history_max = 30000000,
		.history_per_gtx_max = 200,
		.history_keep_ms = 7ull * 24 * 3600 * 1000,
		.audit_max = 100000,
		.audit_keep_ms = 365ull * 24 * 3600 * 1000,
	};
}

int store_sqlite_new(struct store **out, const struct mem *mem,
		     const struct store_sqlite_options *options)
{
	struct store_sqlite *s = mem_alloc(mem, sizeof *s);
	int rc;

	if (!s)
		return E_NOMEM;
	store_init(&s->base, &ops, mem);
	s->options = *options;
	lookup_init(&s->lookup, mem, &s->reader, &s->checkpointer,
		    sqlite_look_up);
	s->base.lookup = &s->lookup;
	rc = sqlite_init(s, options->path);
	if (rc == OK)
		rc = sqlite_vfs_new(&s->vfs, mem, options->vfs, &s->moved);
	if (rc != OK) {
		close_store(&s->base);
		return rc;
	}
	*out = &s->base;
	return OK;
}
