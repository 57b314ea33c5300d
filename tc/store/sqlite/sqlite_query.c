/* Questions about what is finished and what was done. The windows have what no
 * table has yet; what is being written just now may be in both. */
#include "tc/store/newest.h"
#include "tc/store/sqlite/sqlite_impl.h"

/* To be ended by query_end(), unless it fails. */
static int query(struct store *base, const char *sql, uint64_t number,
		 uint64_t second, sqlite3_stmt **st)
{
	struct store_sqlite *s = CONTAINER_OF(base, struct store_sqlite, base);
	int rc = E_NOMEM;

	if (!s->epoch)
		return E_STATE;
	checkpointer_lock(&s->checkpointer);
	if (window_index(s->checkpointer.ahead) != OK ||
	    window_index(s->checkpointer.behind) != OK)
		rc = store_refuse(base, rc, "out of memory");
	else if (sqlite3_prepare_v2(s->db, sql, -1, st, NULL) != SQLITE_OK)
		rc = sqlite_refuse(s, "reading the archive");
	else
		rc = OK;
	if (rc != OK) {
		checkpointer_unlock(&s->checkpointer);
		return rc;
	}
	(void)sqlite3_bind_int64(*st, 1, (sqlite3_int64)number);
	if (second > 0)
		(void)sqlite3_bind_int64(*st, 2, (sqlite3_int64)second);
	return OK;
}

static int query_end(struct store *base, sqlite3_stmt *st)
{
	struct store_sqlite *s = CONTAINER_OF(base, struct store_sqlite, base);
	int rc = sqlite3_finalize(st) == SQLITE_OK
			 ? OK
			 : sqlite_refuse(s, "reading the archive");

	checkpointer_unlock(&s->checkpointer);
	return rc;
}

/* ---- what the windows have and what a table has, newest first ---- */

struct merged {
	struct newest list;
	/* The statement that has the others: may it have a row, and is the one
	 * that it stands on given? */
	sqlite3_stmt *st;
	bool there, given;
	/* Of the archive: it has them down to this number; 0: all. */
	struct store_sqlite *s;
	uint64_t low;
	int at_once;
};

/* Those with numbers below `before`, at most `limit`; to be freed. */
static int find_newest(struct store *base, sqlite3_stmt *st, int kind,
		       uint64_t before, size_t limit, struct merged *out)
{
	struct store_sqlite *s = CONTAINER_OF(base, struct store_sqlite, base);
	const struct window *const windows[] = { s->checkpointer.ahead,
						 s->checkpointer.behind };

	*out = (struct merged){
		.st = st, .there = true, .given = true, .s = s
	};
	return newest_find(&out->list, base->mem, windows, kind, before,
			   limit) == OK
		       ? OK
		       : store_refuse(base, E_NOMEM, "out of memory");
}

/* Rows of the archive overlap a little. So they are taken apart and sorted some at a time,
 * first few: most people look at the newest ones only. */
static void look_deeper(struct merged *m)
{
	sqlite3_stmt *st = m->s->statements[SQL_ARCHIVE_DEEPER];

	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)m->low);
	(void)sqlite3_bind_int(st, 2, m->at_once);
	(void)sqlite3_reset(m->st);
	(void)sqlite3_bind_int64(m->st, 2, (sqlite3_int64)m->low);
	m->low = sqlite3_step(st) == SQLITE_ROW
			 ? (uint64_t)sqlite3_column_int64(st, 0)
			 : 0;
	(void)sqlite3_bind_int64(m->st, 1, (sqlite3_int64)m->low);
	(void)sqlite3_reset(st);
	m->at_once = m->at_once < 64 ? 2 * m->at_once + 1 : m->at_once;
}

static bool step(struct merged *m)
{
	int rc = sqlite3_step(m->st);

	while (rc == SQLITE_DONE && m->low > 0) {
		look_deeper(m);
		rc = sqlite3_step(m->st);
	}
	return rc == SQLITE_ROW;
}

/* What comes next, of the list and of the statement, whose first column is the
 * number: *e, or the statement's row if that is NULL. */
static bool next_newest(struct merged *m, const struct entry **e)
{
	uint64_t id = 0;

	if (m->there && m->given)
		m->there = step(m);
	if (m->there)
		id = (uint64_t)sqlite3_column_int64(m->st, 0);
	*e = newest_next(&m->list, id);
	m->given = !*e || (*e)->id == id;
	return *e || m->there;
}

/* Without what may be long. */
static struct archive entry_archive(const struct entry *e)
{
	uint64_t line;
	struct archive a = entry_effect(e->at, &line).archive;

	a.detail = a.unconfirmed = BYTES("");
	return a;
}

#define SPAN  AS_TEXT(ARCHIVE_SPAN)
#define BRIEF FINISHED_COLUMNS("''", "''")
/* From ?1 on and below ?2. */
#define FINISHED_BETWEEN                                                       \
	"SELECT " BRIEF " FROM archive, json_each(finished) "                  \
	"WHERE first > ?1 - " SPAN " AND first < ?2 "                          \
	"AND gtx >= ?1 AND gtx < ?2 ORDER BY gtx DESC"

int sqlite_archived(struct store *s, uint64_t before, size_t limit,
		    bool (*each)(void *ctx, const struct archive *), void *ctx)
{
	const struct entry *e;
	struct merged list;
	sqlite3_stmt *st;
	bool more = true;
	int rc;

	if (before == 0 || before > INT64_MAX)
		before = INT64_MAX;
	if (limit == 0)
		return OK;
	rc = query(s, FINISHED_BETWEEN, before, before, &st); /* nobody yet */
	if (rc != OK)
		return rc;
	rc = find_newest(s, st, ENTRY_STORY, before, limit, &list);
	list.low = before;
	for (; rc == OK && more && limit > 0 && next_newest(&list, &e);
	     limit--) {
		struct archive a =
			e ? entry_archive(e) : sqlite_column_archive(st);

		more = each(ctx, &a);
	}
	newest_free(&list.list, s->mem);
	return query_end(s, st) == OK ? rc : E_IO;
}

/* In a window, or NULL. */
static const struct entry *find_story(const struct store_sqlite *s,
				      uint64_t number)
{
	const struct entry *e = window_story(s->checkpointer.ahead, number);

	if (!e || e->at.len == 0)
		e = window_story(s->checkpointer.behind, number);
	return e && e->at.len > 0 ? e : NULL;
}

int sqlite_archived_one(struct store *s, uint64_t number,
			void (*each)(void *ctx, const struct archive *),
			void *ctx)
{
	const struct entry *e;
	struct archive a;
	sqlite3_stmt *st;
	uint64_t line;
	bool found;
	int rc = query(s,
		       FINISHED_WHOLE
		       " WHERE " ARCHIVE_ROWS_OF("?1") " AND gtx = ?1",
		       number, 0, &st);

	if (rc != OK)
		return rc;
	e = find_story(CONTAINER_OF(s, struct store_sqlite, base), number);
	found = e || sqlite3_step(st) == SQLITE_ROW;
	if (found) {
		a = e ? entry_effect(e->at, &line).archive
		      : sqlite_column_archive(st);
		each(ctx, &a);
	}
	rc = query_end(s, st);
	return rc == OK && !found ? E_NOTFOUND : rc;
}

/* Those that the tables do not have. */
static void each_line(const struct window *w, uint64_t number, uint64_t from,
		      void (*each)(void *ctx, const struct history *),
		      void *ctx)
{
	const struct entry *e = window_story(w, number);

	for (const struct line *l = e ? e->first : NULL; l; l = l->next) {
		uint64_t line = 0;
		struct effect fx = entry_effect(l->at, &line);

		if (line >= from)
			each(ctx, &fx.history);
	}
}

int sqlite_history(struct store *base, uint64_t number,
		   void (*each)(void *ctx, const struct history *), void *ctx)
{
	const struct store_sqlite *s =
		CONTAINER_OF(base, struct store_sqlite, base);
	uint64_t next = 0;
	sqlite3_stmt *st;
	int rc = query(base, STORY_LINES_OF "ORDER BY line", number, 0, &st);

	if (rc != OK)
		return rc;
	while (sqlite3_step(st) == SQLITE_ROW) {
		struct history h = sqlite_column_line(st, 0);

		h.gtx = number;
		next = (uint64_t)sqlite3_column_int64(st, 0) + 1;
		each(ctx, &h);
	}
	each_line(s->checkpointer.behind, number, next, each, ctx);
	each_line(s->checkpointer.ahead, number, next, each, ctx);
	return query_end(base, st);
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

int sqlite_audits(struct store *s, uint64_t before, size_t limit,
		  bool (*each)(void *ctx, const struct audit *), void *ctx)
{
	const struct entry *e;
	struct merged list;
	sqlite3_stmt *st;
	bool more = true;
	int rc;

	if (before == 0 || before > INT64_MAX)
		before = INT64_MAX;
	if (limit == 0)
		return OK;
	rc = query(s,
		   "SELECT id, wall_ms, actor, action, xid, branch, reason, "
		   "detail, err FROM audit WHERE id < ?1 ORDER BY id DESC "
		   "LIMIT ?2",
		   before, limit, &st);
	if (rc != OK)
		return rc;
	rc = find_newest(s, st, ENTRY_AUDIT, before, limit, &list);
	for (; rc == OK && more && limit > 0 && next_newest(&list, &e);
	     limit--) {
		uint64_t line;
		struct audit a =
			e ? entry_effect(e->at, &line).audit : column_audit(st);

		more = each(ctx, &a);
	}
	newest_free(&list.list, s->mem);
	return query_end(s, st) == OK ? rc : E_IO;
}
