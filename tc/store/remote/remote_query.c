/* The remote store's part in the queries of tc/store/query.h: runs the SQL on the reader,
 * keeps the results for an inquiry that is repeated, and decodes the rows. */
#include "tc/store/remote/remote_impl.h"

static struct store_remote *self(struct store *s)
{
	return CONTAINER_OF(s, struct store_remote, base);
}

/* The queries of one request, with their results; see store_inquire(). */
struct store_inquiry {
	struct list queries;          /* struct remote_query */
	struct list searches;         /* struct remote_search */
	const struct store_job *last; /* the newest of either */
	int side;                     /* see remote_checkpointer_pin() */
};

/* A query that takes several statements (tc/store/search.h). */
struct remote_search {
	struct store_job job;
	struct list link;
	struct store_remote *s;
	struct store_query q;
	struct arena texts; /* of its filter */
	int rc;
	struct buf records, error;
};

static void run_remote_search(struct store_job *job)
{
	struct remote_search *x = CONTAINER_OF(job, struct remote_search, job);

	x->rc = remote_search_tables(x->s, &x->q, &x->records, &x->error);
}

static void free_remote_search(struct store_job *job)
{
	struct remote_search *x = CONTAINER_OF(job, struct remote_search, job);

	arena_fini(&x->texts);
	buf_fini(&x->records);
	buf_fini(&x->error);
	mem_free(x->s->base.mem, x);
}

static struct store_inquiry *begin_inquiry(struct store_remote *s)
{
	struct store_inquiry *q = mem_alloc(s->base.mem, sizeof *q);

	if (!q)
		return NULL;
	list_init(&q->queries);
	list_init(&q->searches);
	q->side = remote_checkpointer_pin(&s->checkpointer);
	return q;
}

void remote_store_inquiry_end(struct store *base, struct store_inquiry *q)
{
	struct store_remote *s = self(base);

	LIST_EACH(node, &q->queries)
		remote_query_free(
			CONTAINER_OF(node, struct remote_query, link));
	LIST_EACH(node, &q->searches)
		store_worker_cancel(
			&s->reader.worker,
			&CONTAINER_OF(node, struct remote_search, link)->job,
			free_remote_search);
	remote_checkpointer_unpin(&s->checkpointer, q->side);
	mem_free(base->mem, q);
}

bool remote_store_inquiry_waits(struct store *base,
				const struct store_inquiry *q)
{
	return q->last &&
	       !store_worker_wait(&self(base)->reader.worker, q->last, 0);
}

/* Submits the query unless the inquiry has it already. NULL: out of memory. */
static struct remote_query *find_or_submit(struct store_remote *s,
					   struct store_inquiry *in,
					   const char *sql,
					   const uint64_t numbers[], size_t n)
{
	struct remote_query *q;

	LIST_EACH(node, &in->queries) {
		q = CONTAINER_OF(node, struct remote_query, link);
		if (q->sql == sql &&
		    memcmp(q->numbers, numbers, n * sizeof *numbers) == 0)
			return q;
	}
	q = remote_reader_submit(&s->reader, "reading the archive", sql,
				 numbers, n);
	if (!q)
		return NULL;
	list_append(&in->queries, &q->link);
	in->last = &q->job;
	return q;
}

/* The same for a search. */
static struct remote_search *find_or_submit_search(struct store_remote *s,
						   struct store_inquiry *in,
						   const struct store_query *q)
{
	const struct mem *mem = s->base.mem;
	struct remote_search *x;

	LIST_EACH(node, &in->searches) {
		x = CONTAINER_OF(node, struct remote_search, link);
		if (query_equal(&x->q, q))
			return x;
	}
	x = mem_alloc(mem, sizeof *x);
	if (!x)
		return NULL;
	*x = (struct remote_search){ .job.run = run_remote_search,
				     .s = s,
				     .q = *q };
	arena_init(&x->texts, mem, 0);
	buf_init(&x->records, mem);
	buf_init(&x->error, mem);
	if (query_keep_texts(&x->q, &x->texts) != OK) {
		free_remote_search(&x->job);
		return NULL;
	}
	list_init(&x->link);
	list_append(&in->searches, &x->link);
	in->last = &x->job;
	store_worker_submit(&s->reader.worker, &x->job);
	return x;
}

static int refuse_job(struct store_remote *s, int rc, const struct buf *error)
{
	if (rc == E_CLOSED || rc == E_AGAIN)
		rc = E_IO;
	return buf_error(error) != OK
		       ? store_refuse(&s->base, E_NOMEM, "out of memory")
		       : store_refuse(&s->base, rc, "%.*s", (int)error->len,
				      (const char *)error->data);
}

int remote_store_refuse_query(struct store_remote *s,
			      const struct remote_query *q)
{
	return refuse_job(s, q->rc, &q->error);
}

/* ---- decoding ---- */

struct remote_rows {
	struct query_rows base;
	enum query_kind kind;
	const struct remote_result *result;
	int at, end;
	struct buf whole;    /* a long record, reassembled */
	struct reader lines; /* the rest of the history value being read */
	struct bytes
		story; /* the lines in the archive's row, until they are read */
};

/* Moves on to the next record. One that is too long for its row comes as several rows,
 * each with a piece in `column`. False: this one is not long, so decode its row. */
static bool read_long(struct remote_rows *r, int column, struct effect *fx)
{
	uint64_t id = remote_number(r->result, r->at, 0), line;
	struct reader from;

	buf_clear(&r->whole);
	while (r->at < r->end && remote_number(r->result, r->at, 0) == id)
		buf_put(&r->whole, remote_bytes(r->result, r->at++, column));
	from = reader_of(buf_bytes(&r->whole));
	return batch_next(&from, fx, &line);
}

static struct archive read_archive(const struct remote_result *r, int row)
{
	return (struct archive){
		.gtx = remote_number(r, row, 0),
		.status = (enum gtx_status)remote_number(r, row, 1),
		.kind = (enum gtx_kind)remote_number(r, row, 2),
		.mark = (enum end_mark)remote_number(r, row, 3),
		.n_branches = (uint32_t)remote_number(r, row, 4),
		.began_wall_ms = remote_number(r, row, 5),
		.ended_wall_ms = remote_number(r, row, 6),
		.name = remote_bytes(r, row, 7),
		.application = remote_bytes(r, row, 8),
		.summary = remote_bytes(r, row, 9),
		.detail = remote_bytes(r, row, 10),
		.unconfirmed = remote_bytes(r, row, 11),
	};
}

static struct audit read_audit(const struct remote_result *r, int row)
{
	return (struct audit){
		.id = remote_number(r, row, 0),
		.wall_ms = remote_number(r, row, 1),
		.branch = remote_number(r, row, 2),
		.err = (int)remote_number(r, row, 3),
		.actor = remote_bytes(r, row, 4),
		.action = remote_bytes(r, row, 5),
		.xid = remote_bytes(r, row, 6),
		.reason = remote_bytes(r, row, 7),
		.detail = remote_bytes(r, row, 8),
	};
}

static bool next_record(struct query_rows *base, struct effect *fx,
			uint64_t *line)
{
	struct remote_rows *r = CONTAINER_OF(base, struct remote_rows, base);
	int row = r->at;

	(void)line;
	if (row == r->end)
		return false;
	if (r->kind == QUERY_AUDITS) {
		if (!read_long(r, 9, fx) || fx->type != FX_AUDIT)
			fx->audit = read_audit(r->result, row);
	} else if (!read_long(r, 12, fx) || fx->type != FX_ARCHIVE) {
		fx->archive = read_archive(r->result, row);
	}
	return buf_error(&r->whole) == OK;
}

/* Rows of treaty_history may come before the lines in the archive's row, or after. */
static bool story_is_next(const struct remote_rows *r)
{
	struct reader from = reader_of(r->story);
	struct effect fx;
	uint64_t first = 0;

	return batch_next(&from, &fx, &first) &&
	       (r->at == r->end || remote_number(r->result, r->at, 0) > first);
}

static bool next_line(struct query_rows *base, struct effect *fx,
		      uint64_t *line)
{
	struct remote_rows *r = CONTAINER_OF(base, struct remote_rows, base);

	for (;;) {
		while (batch_next(&r->lines, fx, line))
			if (fx->type == FX_HISTORY)
				return true;
		if (story_is_next(r)) {
			r->lines = reader_of(r->story);
			r->story = BYTES("");
		} else if (r->at < r->end) {
			r->lines =
				reader_of(remote_bytes(r->result, r->at++, 1));
		} else {
			return false;
		}
	}
}

void remote_put_records(struct buf *out, enum query_kind kind,
			const struct remote_result *result)
{
	struct remote_rows r = { .kind = kind,
				 .result = result,
				 .end = result->n };
	struct effect fx;
	uint64_t line;

	buf_init(&r.whole, out->mem);
	while (next_record(&r.base, &fx, &line)) {
		fx.type = kind == QUERY_AUDITS ? FX_AUDIT : FX_ARCHIVE;
		if (kind == QUERY_ARCHIVED)
			fx.archive.detail = fx.archive.unconfirmed = BYTES("");
		batch_put(out, &fx, 0);
	}
	if (buf_error(&r.whole) != OK)
		out->error = E_NOMEM;
	buf_fini(&r.whole);
}

/* ---- a query ---- */

static int merge_rows(struct store_remote *s, const struct store_query *q,
		      struct query_rows *rows)
{
	struct checkpointer *c = &s->checkpointer.base;
	int rc;

	checkpointer_lock(c);
	rc = query_merge(q, c->ahead, c->behind, rows);
	checkpointer_unlock(c);
	return rc == E_NOMEM ? store_refuse(&s->base, rc, "out of memory") : rc;
}

static int merge_result(struct store_remote *s, const struct store_query *q,
			const struct remote_result *result)
{
	struct remote_rows r = { .base = { next_record },
				 .kind = q->kind,
				 .result = result,
				 .end = result->n,
				 .lines = reader_of(BYTES("")),
				 .story = BYTES("") };
	int rc;

	if (q->kind == QUERY_HISTORY) {
		r.base.next = next_line;
		if (r.end > 0 &&
		    remote_number(result, r.end - 1, 0) == INT64_MAX)
			r.story = remote_bytes(result, --r.end, 1);
	}
	buf_init(&r.whole, s->base.mem);
	rc = merge_rows(s, q, &r.base);
	if (buf_error(&r.whole) != OK)
		rc = store_refuse(&s->base, E_NOMEM, "out of memory");
	buf_fini(&r.whole);
	return rc;
}

/* OK if the job is complete, or completes while a caller without an inquiry waits. */
static int await_job(struct store_remote *s, const struct store_job *job)
{
	struct store *base = &s->base;

	if (store_worker_wait(&s->reader.worker, job,
			      base->inquiry ? 0 : s->place.timeout_ms))
		return OK;
	base->inquiry_again = base->inquiry && !base->inquiry_last;
	return base->inquiry_again
		       ? E_AGAIN
		       : store_refuse(base, E_TIMEOUT,
				      "%s: the query timed out", s->place.name);
}

static int search_within(struct store_remote *s, struct store_inquiry *in,
			 const struct store_query *q)
{
	struct remote_search *x = find_or_submit_search(s, in, q);
	struct search_rows rows;
	int rc = x ? await_job(s, &x->job)
		   : store_refuse(&s->base, E_NOMEM, "out of memory");

	if (!x || rc != OK)
		return rc;
	if (x->rc != OK)
		return refuse_job(s, x->rc, &x->error);
	rows = search_rows_of(buf_bytes(&x->records));
	return merge_rows(s, q, &rows.base);
}

static int query_within(struct store_remote *s, struct store_inquiry **in,
			const struct store_query *q)
{
	const struct remote_sql *sql = s->place.kind->sql;
	const char *const texts[] = { [QUERY_ARCHIVED] = sql->archived,
				      [QUERY_ARCHIVED_ONE] = sql->archived_one,
				      [QUERY_HISTORY] = sql->history,
				      [QUERY_AUDITS] = sql->audits };
	const uint64_t numbers[] = { q->number, q->limit };
	struct remote_query *run = NULL;
	int rc;

	if (!*in)
		*in = begin_inquiry(s);
	if (*in && q->is_search)
		return search_within(s, *in, q);
	if (*in)
		run = find_or_submit(s, *in, texts[q->kind], numbers,
				     q->limit > 0 ? 2 : 1);
	if (!run)
		return store_refuse(&s->base, E_NOMEM, "out of memory");
	rc = await_job(s, &run->job);
	if (rc != OK)
		return rc;
	return run->rc == OK ? merge_result(s, q, &run->result)
			     : remote_store_refuse_query(s, run);
}

/* ---- many queries in one round trip, to keep a snapshot short ---- */

struct remote_prefetch {
	size_t n;
	uint64_t numbers[STORE_PREFETCH_MAX];
	struct remote_args args[STORE_PREFETCH_MAX];
	/* For each number: its history, and its archive row. */
	struct remote_statement statements[2 * STORE_PREFETCH_MAX];
};

void remote_prefetch_free(struct store_remote *s)
{
	if (s->prefetch)
		remote_statements_clear(s->prefetch->statements,
					2 * s->prefetch->n);
	mem_free(s->base.mem, s->prefetch);
	s->prefetch = NULL;
}

/* A snapshot's results never go stale, and its reader is idle between two calls. */
int remote_store_prefetch(struct store *base, const uint64_t *numbers, size_t n)
{
	struct store_remote *s = self(base);
	const struct remote_sql *sql = s->place.kind->sql;
	struct remote_prefetch *p;
	int rc;

	if (!s->options.snapshot)
		return OK;
	REQUIRE(n <= STORE_PREFETCH_MAX);
	remote_prefetch_free(s);
	p = s->prefetch = mem_alloc(base->mem, sizeof *p);
	if (!p)
		return store_refuse(base, E_NOMEM, "out of memory");
	for (size_t i = 0; i < n; i++) {
		p->numbers[i] = numbers[i];
		remote_args_number(&p->args[i], numbers[i]);
		p->statements[2 * i] =
			(struct remote_statement){ .sql = sql->history,
						   .args = &p->args[i] };
		p->statements[2 * i + 1] =
			(struct remote_statement){ .sql = sql->archived_one,
						   .args = &p->args[i] };
	}
	rc = remote_link_run(&s->reader.link, "reading the archive",
			     p->statements, 2 * n);
	if (rc != OK)
		return remote_store_refuse(s, &s->reader.link, rc);
	p->n = n;
	return OK;
}

static const struct remote_result *prefetched(const struct remote_prefetch *p,
					      const struct store_query *q)
{
	if (!p || (q->kind != QUERY_HISTORY && q->kind != QUERY_ARCHIVED_ONE))
		return NULL;
	for (size_t i = 0; i < p->n; i++)
		if (p->numbers[i] == q->number)
			return &p->statements[2 * i +
					      (q->kind == QUERY_ARCHIVED_ONE)]
					.result;
	return NULL;
}

/* A caller without an inquiry blocks, within one that lasts for this call. */
int remote_store_query(struct store *base, const struct store_query *q)
{
	const struct remote_result *known = prefetched(self(base)->prefetch, q);
	struct store_inquiry *own = NULL;
	int rc;

	if (!self(base)->epoch)
		return E_STATE;
	if (known)
		return merge_result(self(base), q, known);
	rc = query_within(self(base), base->inquiry ? base->inquiry : &own, q);
	store_inquiry_end(base, &own);
	return rc;
}
