/* Questions about what is finished and what was done, on a session of their own.
 * The windows have what no table has yet; what is being written just now may be in
 * both. And what has just been written stays in the window until the inquiries that
 * asked the tables before that are over. */
#include "tc/store/newest.h"
#include "tc/store/remote/remote_impl.h"

#include "tc/store/batch.h"

static struct store_far *self(struct store *s)
{
	return CONTAINER_OF(s, struct store_far, base);
}

static const struct far_sql *sql_of(struct store *s)
{
	return self(s)->place.kind->sql;
}

/* What somebody has asked, until it is over. */
struct store_inquiry {
	struct list questions;     /* struct far_question */
	struct far_question *last; /* that was asked */
	int side;                  /* see farmover_hold() */
};

static struct store_inquiry *begin_inquiry(struct store_far *s)
{
	struct store_inquiry *q = mem_alloc(s->base.mem, sizeof *q);

	if (!q)
		return NULL;
	list_init(&q->questions);
	q->side = farmover_hold(&s->mover);
	return q;
}

void farstore_inquiry_end(struct store *base, struct store_inquiry *q)
{
	struct store_far *s = self(base);

	LIST_EACH(node, &q->questions)
		farasker_forget(
			&s->asker,
			CONTAINER_OF(node, struct far_question, behind));
	farmover_release(&s->mover, q->side);
	mem_free(base->mem, q);
}

bool farstore_inquiry_waits(struct store *base, const struct store_inquiry *q)
{
	return q->last && !farasker_answered(&self(base)->asker, q->last);
}

/* Asked now, or when this was done before. NULL: no memory. */
static struct far_question *ask(struct store_far *s, struct store_inquiry *in,
				const char *sql, const uint64_t numbers[],
				size_t n)
{
	LIST_EACH(node, &in->questions) {
		struct far_question *q =
			CONTAINER_OF(node, struct far_question, behind);

		if (q->sql == sql &&
		    memcmp(q->numbers, numbers, n * sizeof *numbers) == 0)
			return q;
	}
	in->last =
		farasker_ask(&s->asker, "reading the archive", sql, numbers, n);
	if (in->last)
		list_append(&in->questions, &in->last->behind);
	return in->last;
}

int farstore_refuse_answer(struct store_far *s, const struct far_question *q)
{
	int rc = q->rc == E_CLOSED || q->rc == E_AGAIN ? E_IO : q->rc;

	return buf_error(&q->error) != OK
		       ? store_refuse(&s->base, E_NOMEM, "out of memory")
		       : store_refuse(&s->base, rc, "%.*s", (int)q->error.len,
				      (const char *)q->error.data);
}

static void end_own(struct store_far *s)
{
	store_inquiry_end(&s->base, &s->own);
}

static int find(struct store *base, const char *sql, uint64_t number,
		size_t limit, const struct far_result **found)
{
	const uint64_t numbers[] = { number, limit };
	struct store_far *s = self(base);
	struct store_inquiry **in = base->inquiry ? base->inquiry : &s->own;
	struct far_question *q = NULL;

	if (!s->epoch)
		return E_STATE;
	if (!*in)
		*in = begin_inquiry(s);
	if (*in)
		q = ask(s, *in, sql, numbers, limit > 0 ? 2 : 1);
	if (!q)
		return store_refuse(base, E_NOMEM, "out of memory");
	if (!farasker_await(&s->asker, q,
			    base->inquiry ? 0 : s->place.timeout_ms)) {
		base->inquiry_again = base->inquiry && !base->inquiry_last;
		return base->inquiry_again
			       ? E_AGAIN
			       : store_refuse(base, E_TIMEOUT,
					      "%s: it does not answer just now",
					      s->place.name);
	}
	if (q->rc != OK)
		return farstore_refuse_answer(s, q);
	*found = &q->result;
	(void)pthread_mutex_lock(&s->mover.lock);
	if (window_look(s->mover.ahead) == OK &&
	    window_look(s->mover.behind) == OK)
		return OK;
	(void)pthread_mutex_unlock(&s->mover.lock);
	return store_refuse(base, E_NOMEM, "out of memory");
}

/* With OK the windows stay as they are until query_end(), and so does *found. */
static int query(struct store *base, const char *sql, uint64_t number,
		 size_t limit, const struct far_result **found)
{
	static const struct far_result none;
	int rc;

	*found = &none;
	rc = find(base, sql, number, limit, found);
	if (rc != OK)
		end_own(self(base));
	return rc;
}

static void query_end(struct store *base)
{
	(void)pthread_mutex_unlock(&self(base)->mover.lock);
	end_own(self(base));
}

/* ---- what the windows have and what a table has, newest first ---- */

struct merged {
	struct newest list;
	const struct far_result *table; /* its first column is the number */
	int row;                        /* the next one */
	struct buf whole;               /* see read_long() */
};

static int find_newest(struct store *base, int kind, uint64_t before,
		       size_t limit, struct merged *out)
{
	struct store_far *s = self(base);
	const struct window *const windows[] = { s->mover.ahead,
						 s->mover.behind };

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
	uint64_t id = there ? far_number(m->table, m->row, 0) : 0;

	*e = newest_next(&m->list, id);
	*row = m->row;
	if (there && (!*e || (*e)->id == id))
		while (m->row < m->table->n &&
		       far_number(m->table, m->row, 0) == id)
			m->row++;
	return *e || there;
}

/* What was too long for the table, from its pieces in this column of the row and of
 * those behind it with the same number. False: it is in the row. */
static bool read_long(const struct far_result *r, int row, int column,
		      struct buf *whole, struct effect *out)
{
	uint64_t id = far_number(r, row, 0), place;
	struct reader from;

	buf_clear(whole);
	for (; row < r->n && far_number(r, row, 0) == id; row++)
		buf_put(whole, far_bytes(r, row, column));
	from = reader_of(buf_bytes(whole));
	return turn_next(&from, out, &place);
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
static struct archive read_archive(const struct far_result *r, int row,
				   struct buf *whole)
{
	struct effect fx;

	if (read_long(r, row, 12, whole, &fx) && fx.type == FX_ARCHIVE)
		return fx.archive;
	return (struct archive){
		.gtx = far_number(r, row, 0),
		.status = (enum gtx_status)far_number(r, row, 1),
		.kind = (enum gtx_kind)far_number(r, row, 2),
		.mark = (enum end_mark)far_number(r, row, 3),
		.n_branches = (uint32_t)far_number(r, row, 4),
		.began_wall_ms = far_number(r, row, 5),
		.ended_wall_ms = far_number(r, row, 6),
		.name = far_bytes(r, row, 7),
		.application = far_bytes(r, row, 8),
		.summary = far_bytes(r, row, 9),
		.detail = far_bytes(r, row, 10),
		.unconfirmed = far_bytes(r, row, 11),
	};
}

int farstore_archived(struct store *base, uint64_t before, size_t limit,
		      bool (*each)(void *ctx, const struct archive *),
		      void *ctx)
{
	const struct far_result *found;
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
		uint64_t place;
		struct archive a = e ? entry_effect(e->at, &place).archive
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
static const struct entry *find_story(const struct store_far *s,
				      uint64_t number)
{
	const struct entry *e = window_story(s->mover.ahead, number);

	if (!e || e->at.len == 0)
		e = window_story(s->mover.behind, number);
	return e && e->at.len > 0 ? e : NULL;
}

int farstore_archived_one(struct store *base, uint64_t number,
			  void (*each)(void *ctx, const struct archive *),
			  void *ctx)
{
	const struct far_result *found;
	const struct entry *e;
	struct archive a;
	struct buf whole;
	uint64_t place;
	int rc;

	rc = query(base, sql_of(base)->archived_one, number, 0, &found);
	if (rc != OK)
		return rc;
	buf_init(&whole, base->mem);
	e = find_story(self(base), number);
	if (e || found->n > 0) {
		a = e ? entry_effect(e->at, &place).archive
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
	uint64_t place;

	while (turn_next(&r, &fx, &place)) {
		if (fx.type != FX_HISTORY || place < t->next)
			continue;
		/* One that a later version wrote is still its text. */
		if (fx.history.kind <= 0 || fx.history.kind >= HISTORY_KINDS)
			fx.history.kind = HISTORY_NOTE;
		t->next = place + 1;
		t->each(t->ctx, &fx.history);
	}
}

/* Where a story of an archive's own row begins. Lines that came after the end are in
 * the other table. */
static uint64_t first_place(struct bytes story)
{
	struct reader r = reader_of(story);
	uint64_t place = 0;
	struct effect fx;

	return turn_next(&r, &fx, &place) ? place : UINT64_MAX;
}

static void tell_tables(struct telling *t, const struct far_result *found)
{
	int n = found->n;
	struct bytes story = { NULL, 0 };
	uint64_t first;

	if (n > 0 && far_number(found, n - 1, 0) == INT64_MAX)
		story = far_bytes(found, --n, 1);
	first = first_place(story);
	for (int i = 0; i < n; i++) {
		if (far_number(found, i, 0) > first) {
			tell_lines(t, story);
			first = UINT64_MAX;
		}
		tell_lines(t, far_bytes(found, i, 1));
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

int farstore_history(struct store *base, uint64_t number,
		     void (*each)(void *ctx, const struct history *), void *ctx)
{
	struct telling t = { .each = each, .ctx = ctx };
	const struct far_result *found;
	int rc;

	rc = query(base, sql_of(base)->history, number, 0, &found);
	if (rc != OK)
		return rc;
	tell_tables(&t, found);
	tell_window(&t, self(base)->mover.behind, number);
	tell_window(&t, self(base)->mover.ahead, number);
	query_end(base);
	return OK;
}

/* ---- the audit log ---- */

static struct audit read_audit(const struct far_result *r, int row,
			       struct buf *whole)
{
	struct effect fx;

	if (read_long(r, row, 9, whole, &fx) && fx.type == FX_AUDIT)
		return fx.audit;
	return (struct audit){
		.id = far_number(r, row, 0),
		.wall_ms = far_number(r, row, 1),
		.branch = far_number(r, row, 2),
		.err = (int)far_number(r, row, 3),
		.actor = far_bytes(r, row, 4),
		.action = far_bytes(r, row, 5),
		.xid = far_bytes(r, row, 6),
		.reason = far_bytes(r, row, 7),
		.detail = far_bytes(r, row, 8),
	};
}

int farstore_audits(struct store *base, uint64_t before, size_t limit,
		    bool (*each)(void *ctx, const struct audit *), void *ctx)
{
	const struct far_result *found;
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
		uint64_t place;
		struct audit a = e ? entry_effect(e->at, &place).audit
				   : read_audit(found, row, &m.whole);

		if (buf_error(&m.whole) != OK || !each(ctx, &a))
			break;
	}
	rc = merge_end(base, &m, rc);
	query_end(base);
	return rc;
}
