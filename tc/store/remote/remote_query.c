/* Questions about what is finished and what was done, on a session of their own.
 * The windows have what no table has yet; what is being written just now may be in
 * both. And what has just been written stays in the window until the inquiries that
 * asked the tables before that are over. */
#include "tc/store/newest.h"
#include "tc/store/remote/remote_impl.h"

#include "tc/store/batch.h"

static struct store_remote *self(struct store *s)
{
	return CONTAINER_OF(s, struct store_remote, base);
}

static const struct remote_sql *sql_of(struct store *s)
{
	return self(s)->place.kind->sql;
}

/* What somebody has asked, until it is over. */
struct store_inquiry {
	struct list queries;       /* struct remote_query */
	struct remote_query *last; /* that was asked */
	int side;                  /* see remote_checkpointer_pin() */
};

static struct store_inquiry *begin_inquiry(struct store_remote *s)
{
	struct store_inquiry *q = mem_alloc(s->base.mem, sizeof *q);

	if (!q)
		return NULL;
	list_init(&q->queries);
	q->side = remote_checkpointer_pin(&s->checkpointer);
	return q;
}

void remote_store_inquiry_end(struct store *base, struct store_inquiry *q)
{
	struct store_remote *s = self(base);

	LIST_EACH(node, &q->queries)
		remote_query_free(
			CONTAINER_OF(node, struct remote_query, link));
	remote_checkpointer_unpin(&s->checkpointer, q->side);
	mem_free(base->mem, q);
}

bool remote_store_inquiry_waits(struct store *base,
				const struct store_inquiry *q)
{
	(void)base;
	return q->last && !remote_query_wait(q->last, 0);
}

/* Asked now, or when this was done before. NULL: no memory. */
static struct remote_query *ask(struct store_remote *s,
				struct store_inquiry *in, const char *sql,
				const uint64_t numbers[], size_t n)
{
	LIST_EACH(node, &in->queries) {
		struct remote_query *q =
			CONTAINER_OF(node, struct remote_query, link);

		if (q->sql == sql &&
		    memcmp(q->numbers, numbers, n * sizeof *numbers) == 0)
			return q;
	}
	in->last = remote_reader_submit(&s->reader, "reading the archive", sql,
					numbers, n);
	if (in->last)
		list_append(&in->queries, &in->last->link);
	return in->last;
}

int remote_store_refuse_query(struct store_remote *s,
			      const struct remote_query *q)
{
	int rc = q->rc == E_CLOSED || q->rc == E_AGAIN ? E_IO : q->rc;

	return buf_error(&q->error) != OK
		       ? store_refuse(&s->base, E_NOMEM, "out of memory")
		       : store_refuse(&s->base, rc, "%.*s", (int)q->error.len,
				      (const char *)q->error.data);
}

static void end_own(struct store_remote *s)
{
	store_inquiry_end(&s->base, &s->own);
}

static int find(struct store *base, const char *sql, uint64_t number,
		size_t limit, const struct remote_result **found)
{
	const uint64_t numbers[] = { number, limit };
	struct store_remote *s = self(base);
	struct store_inquiry **in = base->inquiry ? base->inquiry : &s->own;
	struct remote_query *q = NULL;

	if (!s->epoch)
		return E_STATE;
	if (!*in)
		*in = begin_inquiry(s);
	if (*in)
		q = ask(s, *in, sql, numbers, limit > 0 ? 2 : 1);
	if (!q)
		return store_refuse(base, E_NOMEM, "out of memory");
	if (!remote_query_wait(q, base->inquiry ? 0 : s->place.timeout_ms)) {
		base->inquiry_again = base->inquiry && !base->inquiry_last;
		return base->inquiry_again
			       ? E_AGAIN
			       : store_refuse(base, E_TIMEOUT,
					      "%s: it does not answer just now",
					      s->place.name);
	}
	if (q->rc != OK)
		return remote_store_refuse_query(s, q);
	*found = &q->result;
	checkpointer_lock(&s->checkpointer.base);
	if (window_index(s->checkpointer.base.ahead) == OK &&
	    window_index(s->checkpointer.base.behind) == OK)
		return OK;
	checkpointer_unlock(&s->checkpointer.base);
	return store_refuse(base, E_NOMEM, "out of memory");
}

/* With OK the windows stay as they are until query_end(), and so does *found. */
static int query(struct store *base, const char *sql, uint64_t number,
		 size_t limit, const struct remote_result **found)
{
	static const struct remote_result none;
	int rc;

	*found = &none;
	rc = find(base, sql, number, limit, found);
	if (rc != OK)
		end_own(self(base));
	return rc;
}

static void query_end(struct store *base)
{
	checkpointer_unlock(&self(base)->checkpointer.base);
	end_own(self(base));
}

/* ---- what the windows have and what a table has, newest first ---- */

struct merged {
	struct newest list;
	const struct remote_result *table; /* its first column is the number */
	int row;                           /* the next one */
	struct buf whole;                  /* see read_long() */
};

static int find_newest(struct store *base, int kind, uint64_t before,
		       size_t limit, struct merged *out)
{
	struct store_remote *s = self(base);
	const struct window *const windows[] = { s->checkpointer.base.ahead,
						 s->checkpointer.base.behind };

	buf_init(&out->whole, base->mem);
	return newest_find(&out->list, base->mem, windows, kind, before,
			   limit) == OK
		       ? OK
		       : store_refuse(base, E_NOMEM, "out of memory");
}

/* The next one: *e, or the table's row *row if that is NULL. */
static bool next_newest(struct merged *m, const struct entry **e, int *row)
{
	bool there = m->row < m->table->n;
	uint64_t id = there ? remote_number(m->table, m->row, 0) : 0;

	*e = newest_next(&m->list, id);
	*row = m->row;
	if (there && (!*e || (*e)->id == id))
		while (m->row < m->table->n &&
		       remote_number(m->table, m->row, 0) == id)
			m->row++;
	return *e || there;
}

/* What was too long for the table, from its pieces in this column of the row and of
 * those behind it with the same number. False: it is in the row. */
static bool read_long(const struct remote_result *r, int row, int column,
		      struct buf *whole, struct effect *out)
{
	uint64_t id = remote_number(r, row, 0), line;
	struct reader from;

	buf_clear(whole);
	for (; row < r->n && remote_number(r, row, 0) == id; row++)
		buf_put(whole, remote_bytes(r, row, column));
	from = reader_of(buf_bytes(whole));
	return batch_next(&from, out, &line);
}

/* Returns `rc`, or that there was no memory for what was long. */
static int merge_end(struct store *base, struct merged *m, int rc)
{
	if (rc == OK && buf_error(&m->whole) != OK)
		rc = store_refuse(base, E_NOMEM, "out of memory");
	buf_fini(&m->whole);
	newest_free(&m->list, base->mem);
	return rc;
}

/* ---- finished transactions ---- */

/* `whole`: where it may stay. */
static struct archive read_archive(const struct remote_result *r, int row,
				   struct buf *whole)
{
	struct effect fx;

	if (read_long(r, row, 12, whole, &fx) && fx.type == FX_ARCHIVE)
		return fx.archive;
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

int remote_store_archived(struct store *base, uint64_t before, size_t limit,
			  bool (*each)(void *ctx, const struct archive *),
			  void *ctx)
{
	const struct remote_result *found;
	struct merged m = { .row = 0 };
	const struct entry *e;
	int rc, row;

	if (before == 0 || before > INT64_MAX)
		before = INT64_MAX;
	if (limit == 0)
		return OK;
	rc = query(base, sql_of(base)->archived, before, limit, &found);
	if (rc != OK)
		return rc;
	m.table = found;
	rc = find_newest(base, ENTRY_STORY, before, limit, &m);
	for (; rc == OK && limit > 0 && next_newest(&m, &e, &row); limit--) {
		uint64_t line;
		struct archive a = e ? entry_effect(e->at, &line).archive
				     : read_archive(found, row, &m.whole);

		a.detail = a.unconfirmed = BYTES(""); /* they may be long */
		if (buf_error(&m.whole) != OK || !each(ctx, &a))
			break;
	}
	rc = merge_end(base, &m, rc);
	query_end(base);
	return rc;
}

/* In a window, or NULL. */
static const struct entry *find_story(const struct store_remote *s,
				      uint64_t number)
{
	const struct entry *e =
		window_story(s->checkpointer.base.ahead, number);

	if (!e || e->at.len == 0)
		e = window_story(s->checkpointer.base.behind, number);
	return e && e->at.len > 0 ? e : NULL;
}

int remote_store_archived_one(struct store *base, uint64_t number,
			      void (*each)(void *ctx, const struct archive *),
			      void *ctx)
{
	const struct remote_result *found;
	const struct entry *e;
	struct archive a;
	struct buf whole;
	uint64_t line;
	int rc;

	rc = query(base, sql_of(base)->archived_one, number, 0, &found);
	if (rc != OK)
		return rc;
	buf_init(&whole, base->mem);
	e = find_story(self(base), number);
	if (e || found->n > 0) {
		a = e ? entry_effect(e->at, &line).archive
		      : read_archive(found, 0, &whole);
		if (buf_error(&whole) == OK)
			each(ctx, &a);
		else
			rc = store_refuse(base, E_NOMEM, "out of memory");
	} else {
		rc = E_NOTFOUND;
	}
	buf_fini(&whole);
	query_end(base);
	return rc;
}

/* ---- stories ---- */

struct telling {
	void (*each)(void *ctx, const struct history *);
	void *ctx;
	uint64_t next; /* lines before it are told */
};

static void tell_lines(struct telling *t, struct bytes lines)
{
	struct reader r = reader_of(lines);
	struct effect fx;
	uint64_t line;

	while (batch_next(&r, &fx, &line)) {
		if (fx.type != FX_HISTORY || line < t->next)
			continue;
		/* One that a later version wrote is still its text. */
		if (fx.history.kind <= 0 || fx.history.kind >= HISTORY_KINDS)
			fx.history.kind = HISTORY_NOTE;
		t->next = line + 1;
		t->each(t->ctx, &fx.history);
	}
}

/* Where a story of an archive's own row begins. Lines that came after the end are in
 * the other table. */
static uint64_t first_place(struct bytes story)
{
	struct reader r = reader_of(story);
	uint64_t line = 0;
	struct effect fx;

	return batch_next(&r, &fx, &line) ? line : UINT64_MAX;
}

static void tell_tables(struct telling *t, const struct remote_result *found)
{
	int n = found->n;
	struct bytes story = { NULL, 0 };
	uint64_t first;

	if (n > 0 && remote_number(found, n - 1, 0) == INT64_MAX)
		story = remote_bytes(found, --n, 1);
	first = first_place(story);
	for (int i = 0; i < n; i++) {
		if (remote_number(found, i, 0) > first) {
			tell_lines(t, story);
			first = UINT64_MAX;
		}
		tell_lines(t, remote_bytes(found, i, 1));
	}
	if (first != UINT64_MAX)
		tell_lines(t, story);
}

static void tell_window(struct telling *t, const struct window *w,
			uint64_t number)
{
	const struct entry *e = window_story(w, number);

	for (const struct line *l = e ? e->first : NULL; l; l = l->next)
		tell_lines(t, l->at);
}

int remote_store_history(struct store *base, uint64_t number,
			 void (*each)(void *ctx, const struct history *),
			 void *ctx)
{
	struct telling t = { .each = each, .ctx = ctx };
	const struct remote_result *found;
	int rc;

	rc = query(base, sql_of(base)->history, number, 0, &found);
	if (rc != OK)
		return rc;
	tell_tables(&t, found);
	tell_window(&t, self(base)->checkpointer.base.behind, number);
	tell_window(&t, self(base)->checkpointer.base.ahead, number);
	query_end(base);
	return OK;
}

/* ---- the audit log ---- */

static struct audit read_audit(const struct remote_result *r, int row,
			       struct buf *whole)
{
	struct effect fx;

	if (read_long(r, row, 9, whole, &fx) && fx.type == FX_AUDIT)
		return fx.audit;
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

int remote_store_audits(struct store *base, uint64_t before, size_t limit,
			bool (*each)(void *ctx, const struct audit *),
			void *ctx)
{
	const struct remote_result *found;
	struct merged m = { .row = 0 };
	const struct entry *e;
	int rc, row;

	if (before == 0 || before > INT64_MAX)
		before = INT64_MAX;
	if (limit == 0)
		return OK;
	rc = query(base, sql_of(base)->audits, before, limit, &found);
	if (rc != OK)
		return rc;
	m.table = found;
	rc = find_newest(base, ENTRY_AUDIT, before, limit, &m);
	for (; rc == OK && limit > 0 && next_newest(&m, &e, &row); limit--) {
		uint64_t line;
		struct audit a = e ? entry_effect(e->at, &line).audit
				   : read_audit(found, row, &m.whole);

		if (buf_error(&m.whole) != OK || !each(ctx, &a))
			break;
	}
	rc = merge_end(base, &m, rc);
	query_end(base);
	return rc;
}
