/* The local store's SQL for the queries of tc/store/query.h. */
#include "tc/store/sqlite/sqlite_impl.h"

#include "tc/core/parts/summary.h"

static const char *const texts[] = {
	/* From ?1 on and below ?2; see next_range(). */
	[QUERY_ARCHIVED] = FINISHED_BRIEF ARCHIVE_ROWS_IN_RANGE
	"AND gtx >= ?1 AND gtx < ?2 ORDER BY gtx DESC",
	[QUERY_ARCHIVED_ONE] =
		FINISHED_WHOLE " WHERE " ARCHIVE_ROWS_OF("?1") " AND gtx = ?1",
	[QUERY_HISTORY] = STORY_LINES_OF "ORDER BY line",
	[QUERY_AUDITS] = "SELECT " AUDIT_COLUMNS
			 " FROM audit WHERE id < ?1 ORDER BY id DESC LIMIT ?2",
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

struct audit sqlite_column_audit(sqlite3_stmt *st)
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
		fx->audit = sqlite_column_audit(r->st);
	} else {
		fx->archive = sqlite_column_archive(r->st);
	}
	return true;
}

/* Returns SQLite's code. The caller finalizes r->st. */
static int open_rows(struct sqlite_rows *r, struct store_sqlite *s,
		     const struct store_query *q)
{
	int rc;

	REQUIRE(q->kind < ARRAY_LEN(texts));
	*r = (struct sqlite_rows){ .base = { next_row }, .s = s, .q = q };
	rc = sqlite3_prepare_v2(s->db, texts[q->kind], -1, &r->st, NULL);
	if (rc != SQLITE_OK)
		return rc;
	if (q->kind == QUERY_ARCHIVED)
		r->low = q->number; /* the first range is empty */
	(void)sqlite3_bind_int64(r->st, 1, (sqlite3_int64)q->number);
	if (q->limit > 0)
		(void)sqlite3_bind_int64(
			r->st, 2, (sqlite3_int64)(r->low ? r->low : q->limit));
	return SQLITE_OK;
}

int sqlite_list_records(struct store_sqlite *s, const struct store_query *q,
			struct buf *out)
{
	struct effect fx = { .type = FX_ARCHIVE };
	struct sqlite_rows r;
	int rc = open_rows(&r, s, q);
	uint64_t line;

	if (rc != SQLITE_OK)
		return rc;
	for (size_t n = 0; n < q->limit && next_row(&r.base, &fx, &line); n++)
		batch_put(out, &fx, 0);
	return sqlite3_finalize(r.st);
}

static bool is_prefetched(const struct store_sqlite *s,
			  const struct store_query *q)
{
	return (q->kind == QUERY_HISTORY || q->kind == QUERY_ARCHIVED_ONE) &&
	       q->number >= s->prefetched_from &&
	       q->number < s->prefetched_before;
}

static int put_prefetched(const struct store_sqlite *s,
			  const struct store_query *q, struct buf *out)
{
	const struct entry *e = window_story(&s->prefetched, q->number);

	if (e && q->kind == QUERY_ARCHIVED_ONE)
		buf_put(out, e->at);
	else if (e)
		for (const struct line *l = e->first; l; l = l->next)
			buf_put(out, l->at);
	return buf_error(out);
}

/* For a query whose rows are collected first. */
static int merge_records(struct store_sqlite *s, const struct store_query *q,
			 struct window *ahead, struct window *behind, int *code)
{
	struct search_rows rows;
	struct buf records;
	int rc;

	buf_init(&records, s->base.mem);
	*code = SQLITE_OK;
	rc = q->is_search ? sqlite_search_tables(s, q, &records, code)
			  : put_prefetched(s, q, &records);
	rows = search_rows_of(buf_bytes(&records));
	if (rc == OK)
		rc = query_merge(q, ahead, behind, &rows.base);
	buf_fini(&records);
	return rc;
}

/* With the lock. As query_merge() and search_run(), or E_IO with SQLite's code in *code. */
static int run_locked(struct store_sqlite *s, const struct store_query *q,
		      struct window *ahead, struct window *behind, int *code)
{
	struct sqlite_rows r;
	int rc;

	if (q->is_search || is_prefetched(s, q))
		return merge_records(s, q, ahead, behind, code);
	*code = open_rows(&r, s, q);
	if (*code != SQLITE_OK)
		return E_IO;
	rc = query_merge(q, ahead, behind, &r.base);
	*code = sqlite3_finalize(r.st);
	return *code == SQLITE_OK ? rc : E_IO;
}

/* Gives a result of run_locked() its error text. */
static int report_query(struct store_sqlite *s, const struct store_query *q,
			int rc, int code)
{
	if (rc == OK || rc == E_NOTFOUND)
		return rc;
	checkpointer_lock(&s->checkpointer);
	if (rc == E_NOMEM)
		(void)store_refuse(&s->base, rc, "out of memory");
	else if (search_error_text(rc))
		(void)store_refuse(&s->base, rc, "%s: %s `segment`", s->path,
				   search_error_text(rc));
	else
		rc = sqlite_refuse_code(s, code, "reading the archive");
	checkpointer_unlock(&s->checkpointer);
	return q->limit > 0 && rc != E_NOMEM ? E_IO : rc;
}

/* ---- many transactions at once, because each query parses their neighbours too ---- */

/* Returns SQLite's code. */
static int put_range(struct store_sqlite *s, enum effect_type type,
		     uint64_t from, uint64_t before, struct buf *out)
{
	sqlite3_stmt *st = NULL;
	int rc = sqlite3_prepare_v2(s->db,
				    type == FX_ARCHIVE ? FINISHED_IN_RANGE
						       : LINES_IN_RANGE
					    " ORDER BY 1, 2",
				    -1, &st, NULL);

	if (rc != SQLITE_OK)
		return rc;
	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)from);
	(void)sqlite3_bind_int64(st, 2, (sqlite3_int64)before);
	while (sqlite3_step(st) == SQLITE_ROW) {
		struct effect fx = { .type = type };
		uint64_t line = 0;

		if (type == FX_ARCHIVE) {
			fx.archive = sqlite_column_archive(st);
		} else {
			fx.history = sqlite_column_line(st, 1);
			fx.history.gtx = (uint64_t)sqlite3_column_int64(st, 0);
			line = (uint64_t)sqlite3_column_int64(st, 1);
		}
		batch_put(out, &fx, line);
	}
	return sqlite3_finalize(st);
}

/* The source of a copy does not change, so the records never go stale. If this fails, each
 * query reads the tables itself, and reports the error. */
int sqlite_prefetch(struct store *base, const uint64_t *numbers, size_t n)
{
	struct store_sqlite *s = CONTAINER_OF(base, struct store_sqlite, base);
	uint64_t from = INT64_MAX, last = 0;
	struct batch *b;
	bool ok;

	for (size_t i = 0; i < n; i++) {
		from = numbers[i] < from ? numbers[i] : from;
		last = numbers[i] > last ? numbers[i] : last;
	}
	s->prefetched_before = 0;
	window_fini(&s->prefetched);
	if (last >= INT64_MAX || last - from >= RANGE_MAX ||
	    window_init(&s->prefetched, base->mem) != OK)
		return OK;
	b = batch_new(base->mem, 0, 0, 0);
	if (!b)
		return OK;
	checkpointer_lock(&s->checkpointer);
	ok = put_range(s, FX_HISTORY, from, last + 1, &b->bytes) == SQLITE_OK &&
	     put_range(s, FX_ARCHIVE, from, last + 1, &b->bytes) == SQLITE_OK;
	checkpointer_unlock(&s->checkpointer);
	window_add(&s->prefetched, b);
	if (ok && buf_error(&b->bytes) == OK &&
	    window_index(&s->prefetched) == OK) {
		s->prefetched_from = from;
		s->prefetched_before = last + 1;
	}
	return OK;
}

/* ---- inquiries: the same on the reader ---- */

/* One query of an inquiry; the store_inquiry itself is its newest one. The reader cannot
 * read `ahead`, so it gets a snapshot. It encodes the result for the loop to replay. */
struct sqlite_search {
	struct store_job job;
	struct sqlite_search *older;
	struct store_sqlite *s;
	struct store_query q;
	struct arena texts; /* of its filter */
	struct window ahead;
	struct buf result; /* batch records */
	struct buf words;
	int rc, code;
};

static bool keep_archived(void *ctx, const struct archive *gtx)
{
	struct sqlite_search *x = ctx;
	/* The wording is most of what the loop would do with a record. */
	const struct effect fx = { .type = FX_ARCHIVE,
				   .archive = summary_whole(gtx, &x->words) };

	if (buf_error(&x->words) != OK)
		x->result.error = E_NOMEM;
	batch_put(&x->result, &fx, 0);
	return buf_error(&x->result) == OK;
}

static void keep_one(void *ctx, const struct archive *gtx)
{
	(void)keep_archived(ctx, gtx);
}

static void keep_line(void *ctx, const struct history *line)
{
	batch_put(&((struct sqlite_search *)ctx)->result,
		  &(struct effect){ .type = FX_HISTORY, .history = *line }, 0);
}

static bool keep_audit(void *ctx, const struct audit *audit)
{
	batch_put(&((struct sqlite_search *)ctx)->result,
		  &(struct effect){ .type = FX_AUDIT, .audit = *audit }, 0);
	return true;
}

static void keep_oldest(void *ctx, const struct effect *fx)
{
	batch_put(&((struct sqlite_search *)ctx)->result, fx, 0);
}

static void run_search(struct store_job *job)
{
	struct sqlite_search *x = CONTAINER_OF(job, struct sqlite_search, job);
	struct checkpointer *c = &x->s->checkpointer;
	struct store_query q = x->q;
	struct window *behind;

	q.ctx = x;
	if (q.kind == QUERY_ARCHIVED)
		q.each.archived = keep_archived;
	else if (q.kind == QUERY_ARCHIVED_ONE)
		q.each.one = keep_one;
	else if (q.kind == QUERY_HISTORY)
		q.each.line = keep_line;
	else if (q.kind == QUERY_REACH)
		q.each.oldest = keep_oldest;
	else
		q.each.audit = keep_audit;
	checkpointer_lock(c);
	behind = checkpointer_writing(c);
	/* A record that is in both windows is returned once. */
	x->rc = run_locked(x->s, &q, &x->ahead, behind ? behind : &x->ahead,
			   &x->code);
	checkpointer_unlock(c);
	if (buf_error(&x->result) != OK)
		x->rc = E_NOMEM;
}

static void free_search(struct store_job *job)
{
	struct sqlite_search *x = CONTAINER_OF(job, struct sqlite_search, job);

	window_fini(&x->ahead);
	arena_fini(&x->texts);
	buf_fini(&x->result);
	buf_fini(&x->words);
	mem_free(x->s->base.mem, x);
}

/* Submits the query unless the inquiry has it already. NULL: out of memory. */
static struct sqlite_search *find_search(struct store_sqlite *s,
					 const struct store_query *q)
{
	struct sqlite_search *newest = (void *)*s->base.inquiry, *x;
	const struct mem *mem = s->base.mem;

	for (x = newest; x; x = x->older)
		if (query_equal(&x->q, q))
			return x;
	x = mem_alloc(mem, sizeof *x);
	if (!x)
		return NULL;
	*x = (struct sqlite_search){
		.job.run = run_search, .older = newest, .s = s, .q = *q
	};
	buf_init(&x->result, mem);
	buf_init(&x->words, mem);
	arena_init(&x->texts, mem, 0);
	if (query_keep_texts(&x->q, &x->texts) != OK ||
	    window_init(&x->ahead, mem) != OK ||
	    query_snapshot(q, s->checkpointer.ahead, &x->ahead) != OK) {
		free_search(&x->job);
		return NULL;
	}
	*s->base.inquiry = (void *)x;
	store_worker_submit(&s->reader, &x->job);
	return x;
}

static void replay_result(const struct store_query *q, struct bytes result)
{
	struct reader r = reader_of(result);
	struct effect fx;
	bool more = true;
	uint64_t line;

	while (more && batch_next(&r, &fx, &line))
		if (q->kind == QUERY_ARCHIVED)
			more = q->each.archived(q->ctx, &fx.archive);
		else if (q->kind == QUERY_ARCHIVED_ONE)
			q->each.one(q->ctx, &fx.archive);
		else if (q->kind == QUERY_HISTORY)
			q->each.line(q->ctx, &fx.history);
		else if (q->kind == QUERY_REACH)
			q->each.oldest(q->ctx, &fx);
		else
			more = q->each.audit(q->ctx, &fx.audit);
}

static int query_on_reader(struct store_sqlite *s, const struct store_query *q)
{
	struct sqlite_search *x = find_search(s, q);

	if (!x)
		return report_query(s, q, E_NOMEM, SQLITE_OK);
	if (!store_worker_wait(&s->reader, &x->job, 0)) {
		s->base.inquiry_again = !s->base.inquiry_last;
		return s->base.inquiry_again
			       ? E_AGAIN
			       : store_refuse(&s->base, E_TIMEOUT,
					      "%s: the query timed out",
					      s->path);
	}
	if (x->rc == OK)
		replay_result(q, buf_bytes(&x->result));
	return report_query(s, q, x->rc, x->code);
}

bool sqlite_inquiry_waits(struct store *base, const struct store_inquiry *q)
{
	const struct sqlite_search *newest = (const void *)q;

	(void)base;
	return !store_worker_wait(&newest->s->reader, &newest->job, 0);
}

void sqlite_inquiry_end(struct store *base, struct store_inquiry *q)
{
	(void)base;
	for (struct sqlite_search *x = (void *)q, *older; x; x = older) {
		older = x->older;
		store_worker_cancel(&x->s->reader, &x->job, free_search);
	}
}

int sqlite_query(struct store *base, const struct store_query *q)
{
	struct store_sqlite *s = CONTAINER_OF(base, struct store_sqlite, base);
	struct checkpointer *c = &s->checkpointer;
	int rc, code;

	if (!s->epoch)
		return E_STATE;
	if (base->inquiry)
		return query_on_reader(s, q);
	checkpointer_lock(c);
	rc = run_locked(s, q, c->ahead, c->behind, &code);
	checkpointer_unlock(c);
	return report_query(s, q, rc, code);
}
