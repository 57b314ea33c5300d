/* The local store's SQL for the queries of tc/store/query.h. */
#include "tc/store/sqlite/sqlite_impl.h"

#define SPAN  AS_TEXT(ARCHIVE_SPAN)
#define BRIEF FINISHED_COLUMNS("''", "''")

static const char *const texts[] = {
	/* From ?1 on and below ?2; see next_range(). */
	[QUERY_ARCHIVED] = "SELECT " BRIEF " FROM archive, json_each(finished) "
			   "WHERE first > ?1 - " SPAN " AND first < ?2 "
			   "AND gtx >= ?1 AND gtx < ?2 ORDER BY gtx DESC",
	[QUERY_ARCHIVED_ONE] =
		FINISHED_WHOLE " WHERE " ARCHIVE_ROWS_OF("?1") " AND gtx = ?1",
	[QUERY_HISTORY] = STORY_LINES_OF "ORDER BY line",
	[QUERY_AUDITS] =
		"SELECT id, wall_ms, actor, action, xid, branch, reason, "
		"detail, err FROM audit WHERE id < ?1 ORDER BY id DESC "
		"LIMIT ?2",
};

struct sqlite_rows {
	struct query_rows base;
	struct store_sqlite *s;
	const struct store_query *q;
	sqlite3_stmt *st;
	/* QUERY_ARCHIVED: the statement covers the numbers down to `low`; 0: all. */
	uint64_t low;
	int skip; /* rows of the archive that the next range spans, less one */
};

/* The number ranges of the archive's rows overlap, so their contents have to be sorted.
 * That is done for a growing range at a time: most queries want only the newest. */
static void next_range(struct sqlite_rows *r)
{
	sqlite3_stmt *st = r->s->statements[SQL_ARCHIVE_DEEPER];

	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)r->low);
	(void)sqlite3_bind_int(st, 2, r->skip);
	(void)sqlite3_reset(r->st);
	(void)sqlite3_bind_int64(r->st, 2, (sqlite3_int64)r->low);
	r->low = sqlite3_step(st) == SQLITE_ROW
			 ? (uint64_t)sqlite3_column_int64(st, 0)
			 : 0;
	(void)sqlite3_bind_int64(r->st, 1, (sqlite3_int64)r->low);
	(void)sqlite3_reset(st);
	r->skip = r->skip < 64 ? 2 * r->skip + 1 : r->skip;
}

static struct audit column_audit(sqlite3_stmt *st)
{
	return (struct audit){
		.id = (uint64_t)sqlite3_column_int64(st, 0),
		.wall_ms = (uint64_t)sqlite3_column_int64(st, 1),
		.actor = sqlite_text(st, 2),
		.action = sqlite_text(st, 3),
		.xid = sqlite_text(st, 4),
		.branch = (uint64_t)sqlite3_column_int64(st, 5),
		.reason = sqlite_text(st, 6),
		.detail = sqlite_text(st, 7),
		.err = sqlite3_column_int(st, 8),
	};
}

static bool next_row(struct query_rows *base, struct effect *fx, uint64_t *line)
{
	struct sqlite_rows *r = CONTAINER_OF(base, struct sqlite_rows, base);
	int rc;

	while ((rc = sqlite3_step(r->st)) == SQLITE_DONE && r->low > 0)
		next_range(r);
	if (rc != SQLITE_ROW)
		return false;
	if (r->q->kind == QUERY_HISTORY) {
		fx->history = sqlite_column_line(r->st, 0);
		fx->history.gtx = r->q->number;
		*line = (uint64_t)sqlite3_column_int64(r->st, 0);
	} else if (r->q->kind == QUERY_AUDITS) {
		fx->audit = column_audit(r->st);
	} else {
		fx->archive = sqlite_column_archive(r->st);
	}
	return true;
}

static int query_locked(struct store_sqlite *s, const struct store_query *q)
{
	struct sqlite_rows r = { .base = { next_row }, .s = s, .q = q };
	int rc;

	if (sqlite3_prepare_v2(s->db, texts[q->kind], -1, &r.st, NULL) !=
	    SQLITE_OK)
		return sqlite_refuse(s, "reading the archive");
	if (q->kind == QUERY_ARCHIVED)
		r.low = q->number; /* the first range is empty */
	(void)sqlite3_bind_int64(r.st, 1, (sqlite3_int64)q->number);
	if (q->limit > 0)
		(void)sqlite3_bind_int64(
			r.st, 2, (sqlite3_int64)(r.low ? r.low : q->limit));
	rc = query_merge(&s->base, q, &s->checkpointer, &r.base);
	if (sqlite3_finalize(r.st) == SQLITE_OK)
		return rc;
	rc = sqlite_refuse(s, "reading the archive");
	return q->limit > 0 ? E_IO : rc;
}

int sqlite_query(struct store *base, const struct store_query *q)
{
	struct store_sqlite *s = CONTAINER_OF(base, struct store_sqlite, base);
	int rc;

	if (!s->epoch)
		return E_STATE;
	checkpointer_lock(&s->checkpointer);
	rc = query_locked(s, q);
	checkpointer_unlock(&s->checkpointer);
	return rc;
}
