/* Reading a store's file that no coordinator has. */
#include "tc/store/sqlite/sqlite_reader.h"

#include "tc/core/parts/sentence.h"
#include "tc/core/parts/summary.h"

#include <sys/stat.h>

#define TICK_OPS     20000 /* of SQLite's machine */
#define PROBLEMS_MAX "100"

const char *store_table_name(enum row_table table)
{
	return table_names[table];
}

const char *store_reader_error(const struct store_reader *r)
{
	return store_error(&r->s.base);
}

const struct store_identity *store_reader_identity(const struct store_reader *r)
{
	return &r->s.base.identity;
}

int store_reader_format(const struct store_reader *r)
{
	return r->format;
}

/* ---- opening ---- */

static int open_db(struct store_sqlite *s)
{
	struct stat st;

	if (stat(s->path, &st) != 0)
		return store_refuse(&s->base, E_NOTFOUND,
				    "%s: there is no such file; name a data "
				    "directory or the treaty.db in it",
				    s->path);
	if (sqlite3_open_v2(s->path, &s->db,
			    SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX,
			    NULL) != SQLITE_OK)
		return sqlite_refuse(s, "opening it");
	(void)sqlite3_extended_result_codes(s->db, 1);
	sqlite_checkpoint_on_close(s, false); /* the WAL stays as it is */
	/* Exclusive: no other process may write, and none of SQLite's shared
	 * memory is needed beside the file. */
	if (sqlite_run(s, "PRAGMA locking_mode=EXCLUSIVE;"
			  "PRAGMA temp_store=MEMORY;"
			  "PRAGMA trusted_schema=OFF;"
			  "PRAGMA query_only=ON;") != SQLITE_OK)
		return sqlite_refuse(s, "opening it");
	return OK;
}

static int identify(struct store_reader *r)
{
	struct store_sqlite *s = &r->s;
	int64_t app = 0, version = 0;

	if (sqlite_number(s, "PRAGMA application_id", &app) ||
	    sqlite_number(s, "PRAGMA user_version", &version))
		return sqlite_refuse(s, "reading its header");
	if (app != STORE_APPLICATION_ID || version < 1)
		return store_refuse(&s->base, E_CORRUPT,
				    "%s: not a store of treatyd's "
				    "(application_id %lld)",
				    s->path, (long long)app);
	if (store_format_of(version) > STORE_SQLITE_VERSION)
		return store_refuse(&s->base, E_VERSION,
				    "%s: written by a newer treatyd (format "
				    "%lld, this one reads up to %d); use the "
				    "treaty that came with it",
				    s->path, (long long)version,
				    STORE_SQLITE_VERSION);
	r->format = (int)store_format_of(version);
	s->options.any_state = true;
	return sqlite_read_identity(s);
}

static int has_table(struct store_reader *r, const char *name, bool *has)
{
	struct buf sql;
	int64_t n = 0;
	int rc = SQLITE_NOMEM;

	buf_init(&sql, r->s.base.mem);
	buf_printf(&sql,
		   "SELECT count(*) FROM sqlite_master WHERE type = 'table' "
		   "AND name = '%s'",
		   name);
	if (buf_error(&sql) == OK)
		rc = sqlite_number(&r->s, buf_text(&sql), &n);
	buf_fini(&sql);
	*has = n == 1;
	return rc == SQLITE_OK ? OK : sqlite_refuse(&r->s, "reading it");
}

/* Columns and tables that the format has not are read as the values that an
 * upgrade would give them. */
static int find_tables(struct store_reader *r)
{
	int rc = OK;

	for (int t = 0; t < ROW_TABLES && rc == OK; t++)
		rc = has_table(r, table_names[t], &r->has[t]);
	if (rc == OK && sqlite_load_keys(&r->s) != SQLITE_OK)
		rc = sqlite_refuse(&r->s, "reading its keys");
	return rc == OK ? has_table(r, "audit", &r->has_audit) : rc;
}

/* What is in no table yet, in a transaction that nobody commits: the file stays
 * as it is, so nothing may leave memory for the WAL. A batch that is damaged is
 * a problem to be told, and then the tables are read as they are. */
static int repeat_turns(struct store_reader *r)
{
	struct store_sqlite *s = &r->s;
	int64_t journal = 0;
	int rc = sqlite_check_age(s, false);

	r->torn = rc == E_CORRUPT;
	if (rc != OK && !r->torn)
		return rc;
	if (r->format >= 8 && sqlite_number(s, "SELECT journal FROM fence",
					    &journal) != SQLITE_OK)
		return sqlite_refuse(s, "reading its last batches");
	if (journal == 0)
		return sqlite_run(s, "BEGIN") == SQLITE_OK
			       ? OK
			       : sqlite_refuse(s, "reading it");
	if (sqlite_run(s, "PRAGMA cache_spill=OFF; PRAGMA query_only=OFF;"
			  "BEGIN IMMEDIATE") != SQLITE_OK)
		return sqlite_refuse(s, "reading it");
	rc = sqlite_prepare(s);
	if (rc == OK)
		rc = sqlite_replay_journal(s);
	if (rc == OK && sqlite_pass_fence(s, s->last_batch, 0) != SQLITE_OK)
		rc = sqlite_refuse(s, "reading its last batches");
	sqlite_unprepare(s);
	r->torn |= rc == E_CORRUPT;
	if (rc == E_CORRUPT && sqlite_run(s, "ROLLBACK; BEGIN") == SQLITE_OK)
		rc = OK;
	if (rc == OK && sqlite_run(s, "PRAGMA query_only=ON") != SQLITE_OK)
		rc = sqlite_refuse(s, "reading it");
	return rc;
}

int store_reader_open(struct store_reader **out, const struct mem *mem,
		      const char *path, struct buf *error)
{
	struct store_reader *r = mem_alloc(mem, sizeof *r);
	int rc = E_NOMEM;

	if (r) {
		store_init(&r->s.base, NULL, mem);
		store_sqlite_defaults(&r->s.options);
		rc = sqlite_init(&r->s, path);
		if (rc == OK)
			rc = open_db(&r->s);
	}
	if (rc == OK)
		rc = identify(r);
	/* One transaction, so that all of it is of one moment. */
	if (rc == OK)
		rc = repeat_turns(r);
	if (rc == OK)
		rc = find_tables(r);
	if (rc == OK) {
		*out = r;
		return OK;
	}
	buf_put_text(error,
		     r && r->s.path ? store_reader_error(r) : "out of memory");
	store_reader_close(r);
	return rc;
}

void store_reader_close(struct store_reader *r)
{
	if (!r)
		return;
	(void)sqlite3_close(r->s.db);
	journal_close(r->s.journal);
	sqlite_fini(&r->s);
	store_fini(&r->s.base);
	mem_free(r->s.base.mem, r);
}

bool store_reader_has(const struct store_reader *r, enum row_table table)
{
	return r->has[table];
}

/* ---- size ---- */

static int count(struct store_reader *r, const char *what, const char *table,
		 uint64_t *out)
{
	struct buf sql;
	int64_t n = 0;
	int rc = SQLITE_NOMEM;

	buf_init(&sql, r->s.base.mem);
	buf_printf(&sql, "SELECT ifnull(%s, 0) FROM %s", what, table);
	if (buf_error(&sql) == OK)
		rc = sqlite_number(&r->s, buf_text(&sql), &n);
	buf_fini(&sql);
	*out = (uint64_t)n;
	return rc == SQLITE_OK ? OK : sqlite_refuse(&r->s, "counting rows");
}

/* Several share one. */
static int count_rows(struct store_reader *r, enum row_table table,
		      uint64_t *out)
{
	bool shared = r->format >= 8 && sqlite_shares_rows(table);

	return count(r, shared ? "sum(status)" : "count(*)", table_names[table],
		     out);
}

static int count_finished(struct store_reader *r, struct store_size *out)
{
	uint64_t lines = 0;
	int rc = count(r, r->format < 8 ? "count(*)" : "sum(n)", "archive",
		       &out->archived);

	if (rc == OK)
		rc = count(r, "count(*)", "history", &out->history);
	if (rc == OK && r->format >= 8)
		rc = count(r, "sum(lines)", "archive", &lines);
	out->history += lines;
	return rc;
}

int store_reader_size(struct store_reader *r, struct store_size *out)
{
	int64_t pages = 0, unused = 0, size = 0, epoch = 0;
	int rc = OK;

	*out = (struct store_size){ .bytes = 0 };
	if (sqlite_number(&r->s, "PRAGMA page_count", &pages) ||
	    sqlite_number(&r->s, "PRAGMA freelist_count", &unused) ||
	    sqlite_number(&r->s, "PRAGMA page_size", &size) ||
	    sqlite_number(&r->s, "SELECT epoch FROM fence", &epoch))
		return sqlite_refuse(&r->s, "reading its header");
	out->bytes = (uint64_t)(pages * size);
	out->free = (uint64_t)(unused * size);
	out->epoch = (uint64_t)epoch;
	for (int t = 0; t < ROW_TABLES && rc == OK; t++)
		if (r->has[t])
			rc = count_rows(r, (enum row_table)t, &out->rows[t]);
	if (rc == OK)
		rc = count_finished(r, out);
	if (rc == OK && r->has_audit)
		rc = count(r, "count(*)", "audit", &out->audits);
	if (rc == OK && r->s.base.keys.first < r->s.base.keys.next)
		rc = count(r, "count(*)", "caller_key", &out->keys);
	return rc;
}

/* ---- pages ---- */

static int on_tick(void *ctx)
{
	const struct store_watch *watch = ctx;

	return !watch->tick(watch->ctx);
}

void sqlite_watch(struct store_sqlite *s, const struct store_watch *watch)
{
	union {
		const struct store_watch *in;
		void *out;
	} ctx = { .in = watch };

	sqlite3_progress_handler(s->db, TICK_OPS, watch ? on_tick : NULL,
				 ctx.out);
}

int sqlite_watched(struct store_sqlite *s, const char *doing)
{
	if (sqlite3_errcode(s->db) == SQLITE_INTERRUPT)
		return store_refuse(&s->base, E_CLOSED, "%s: stopped while %s",
				    s->path, doing);
	return sqlite_refuse(s, doing);
}

int store_reader_pages(struct store_reader *r, const struct store_watch *watch,
		       void (*problem)(void *ctx, const char *what), void *ctx)
{
	static const char doing[] = "checking its pages";
	sqlite3_stmt *st;
	int rc;

	if (sqlite3_prepare_v2(r->s.db,
			       "PRAGMA integrity_check(" PROBLEMS_MAX ")", -1,
			       &st, NULL) != SQLITE_OK)
		return sqlite_refuse(&r->s, doing);
	sqlite_watch(&r->s, watch);
	while ((rc = sqlite3_step(st)) == SQLITE_ROW) {
		const char *text = (const char *)sqlite3_column_text(st, 0);

		if (text && strcmp(text, "ok") != 0)
			problem(ctx, text);
	}
	rc = rc == SQLITE_DONE ? OK : sqlite_watched(&r->s, doing);
	(void)sqlite3_finalize(st);
	sqlite_watch(&r->s, NULL);
	return rc;
}

/* ---- rows ---- */

static uint64_t column_u64(sqlite3_stmt *st, int i)
{
	return (uint64_t)sqlite3_column_int64(st, i);
}

/* Prepare the SQL with `name` in place of its @. */
static int prepare(struct store_reader *r, const char *sql, const char *name,
		   sqlite3_stmt **st)
{
	struct buf text;
	int rc = SQLITE_NOMEM;

	buf_init(&text, r->s.base.mem);
	for (; *sql; sql++) {
		if (*sql == '@')
			buf_put_text(&text, name);
		else
			buf_put_char(&text, *sql);
	}
	if (buf_error(&text) == OK)
		rc = sqlite3_prepare_v2(r->s.db, buf_text(&text), -1, st, NULL);
	buf_fini(&text);
	return rc == SQLITE_OK ? OK : sqlite_refuse(&r->s, "reading its rows");
}

static int end(struct store_reader *r, sqlite3_stmt *st, int rc, int step)
{
	if (rc == OK && step != SQLITE_DONE)
		rc = sqlite_refuse(&r->s, "reading its rows");
	(void)sqlite3_finalize(st);
	return rc;
}

#define ROWS "SELECT id, gtx, status, name, checksum, body FROM @ "

static int read_table(struct store_reader *r, struct walk *w)
{
	int rc;

	w->shared = r->format >= 8 && sqlite_shares_rows(w->table);
	w->rows = w->alone = NULL;
	rc = prepare(r,
		     w->shared ? ROWS "WHERE id >= 0 ORDER BY id"
			       : ROWS "ORDER BY id",
		     table_names[w->table], &w->rows);
	if (rc == OK && w->shared)
		rc = prepare(r, ROWS "WHERE id < 0 ORDER BY id DESC",
			     table_names[w->table], &w->alone);
	if (rc == OK)
		rc = sqlite_walk(w);
	(void)sqlite3_finalize(w->rows);
	(void)sqlite3_finalize(w->alone);
	return rc;
}

int store_reader_rows(struct store_reader *r,
		      int (*each)(void *ctx, const struct row *row, bool sound),
		      void *ctx, bool *whole)
{
	struct walk w = { .s = &r->s,
			  .checksum =
				  r->format < 8 ? row_checksum_7 : row_checksum,
			  .each = each,
			  .ctx = ctx };
	int64_t want = 0;
	int rc = OK;

	for (int t = 0; t < ROW_TABLES && rc == OK; t++) {
		w.table = (enum row_table)t;
		if (r->has[t])
			rc = read_table(r, &w);
	}
	if (rc != OK)
		return rc;
	if (sqlite_number(&r->s, "SELECT digest FROM fence", &want) !=
	    SQLITE_OK)
		return sqlite_refuse(&r->s, "reading the fence row");
	*whole = (uint64_t)want == w.digest && !r->torn;
	return OK;
}

int store_reader_keys(struct store_reader *r, store_key_fn *each, void *ctx)
{
	uint64_t after = 0, before;
	int rc;

	do {
		before = after;
		rc = sqlite_key_page(&r->s.base, &after, each, ctx);
	} while (rc == OK && after > before);
	sqlite_unprepare(&r->s);
	return rc;
}

/* ---- what is kept for people ---- */

/* The lowest number from ?1 on that may have a record. */
#define NEXT_RANGE                                                                                      \
	"SELECT max(?1, min(n)) FROM (SELECT min(first) AS n FROM archive WHERE first > ?1 - " AS_TEXT( \
		ARCHIVE_SPAN) " UNION ALL SELECT min(gtx) FROM history WHERE gtx >= ?1)"

/* sqlite3_step(). In format 8 the statement sorts one range of numbers at a time, in memory.
 * *from is where the next range may begin; at first 0. */
static int step_by_range(struct store_reader *r, sqlite3_stmt *st,
			 int64_t *from)
{
	int step;

	while ((step = sqlite3_step(st)) == SQLITE_DONE && r->format >= 8 &&
	       *from < INT64_MAX) {
		sqlite3_stmt *next;

		step = sqlite3_prepare_v2(r->s.db, NEXT_RANGE, -1, &next, NULL);
		if (step != SQLITE_OK)
			return step;
		(void)sqlite3_reset(st);
		(void)sqlite3_bind_int64(next, 1, *from);
		*from = sqlite3_step(next) == SQLITE_ROW &&
					sqlite3_column_type(next, 0) !=
						SQLITE_NULL
				? sqlite3_column_int64(next, 0)
				: INT64_MAX;
		(void)sqlite3_bind_int64(st, 1, *from);
		*from = *from < INT64_MAX - RANGE_MAX ? *from + RANGE_MAX
						      : INT64_MAX;
		(void)sqlite3_bind_int64(st, 2, *from);
		step = sqlite3_finalize(next);
		if (step != SQLITE_OK)
			return step;
	}
	return step;
}

/* What a format has not is left empty. */
static const char *archive_of(const struct store_reader *r)
{
#define ARCHIVE_OF(more)                                                       \
	"SELECT gtx, status, name, application, began_ms, ended_ms, "          \
	"branches, " more " FROM archive"
	return r->format < 2   ? ARCHIVE_OF("0, 0, '', '', ''")
	       : r->format < 6 ? ARCHIVE_OF("kind, 0, '', detail, ''")
	       : r->format < 7
		       ? ARCHIVE_OF("kind, mark, '', detail, unconfirmed")
	       : r->format < 8
		       ? ARCHIVE_OF("kind, mark, summary, detail, unconfirmed")
		       : FINISHED_IN_RANGE;
}

int store_reader_archive(struct store_reader *r,
			 int (*each)(void *ctx, const struct archive *),
			 void *ctx)
{
	int rc, step = SQLITE_DONE;
	sqlite3_stmt *st;
	struct buf words;
	int64_t from = 0;

	rc = prepare(r, "@ ORDER BY gtx", archive_of(r), &st);
	if (rc != OK)
		return rc;
	buf_init(&words, r->s.base.mem);
	while (rc == OK && (step = step_by_range(r, st, &from)) == SQLITE_ROW) {
		struct archive a = sqlite_column_archive(st);

		a = summary_whole(&a, &words);
		rc = buf_error(&words) == OK ? each(ctx, &a)
					     : store_refuse(&r->s.base, E_NOMEM,
							    "out of memory");
	}
	buf_fini(&words);
	return end(r, st, rc, step);
}

/* What a format has not is left empty: it has only words. */
static const char *lines_of(const struct store_reader *r)
{
	return r->format < 3   ? "line, wall_ms, 0, 0, 0, 0, 0, 0, 0, text "
				 "FROM history"
	       : r->format < 8 ? "line, wall_ms, kind, branch, task, attempt, "
				 "0, 0, 0, text FROM history"
			       : HISTORY_COLUMNS "FROM (" LINES_IN_RANGE ")";
}

int store_reader_history(struct store_reader *r,
			 int (*each)(void *ctx, const struct history *),
			 void *ctx)
{
	int rc, step = SQLITE_DONE;
	sqlite3_stmt *st;
	struct buf room;
	int64_t from = 0;

	rc = prepare(r, "SELECT gtx, @ ORDER BY gtx, line", lines_of(r), &st);
	if (rc != OK)
		return rc;
	buf_init(&room, r->s.base.mem);
	while (rc == OK && (step = step_by_range(r, st, &from)) == SQLITE_ROW) {
		struct history line = sqlite_column_line(st, 1), whole;

		line.gtx = column_u64(st, 0);
		whole = sentence_whole(&line, &room);
		rc = buf_error(&room) == OK ? each(ctx, &whole)
					    : store_refuse(&r->s.base, E_NOMEM,
							   "out of memory");
	}
	buf_fini(&room);
	return end(r, st, rc, step);
}

int store_reader_audits(struct store_reader *r,
			int (*each)(void *ctx, const struct audit *), void *ctx)
{
	int rc, step = SQLITE_DONE;
	sqlite3_stmt *st;

	if (!r->has_audit)
		return OK;
	rc = prepare(r, "SELECT " AUDIT_COLUMNS " FROM @ ORDER BY id", "audit",
		     &st);
	if (rc != OK)
		return rc;
	while (rc == OK && (step = sqlite3_step(st)) == SQLITE_ROW) {
		struct audit a = sqlite_column_audit(st);

		rc = each(ctx, &a);
	}
	return end(r, st, rc, step);
}
