#include "tc/door/http/find/tx_cursor.h"

#include "base/xid.h"
#include "tc/core/parts/summary.h"
#include "tc/door/http/archive.h"
#include "tc/door/http/view.h"

#include <stdlib.h>

/* ---- rows ---- */

static void close_tx_row(struct json *j, const char *matched)
{
	if (matched)
		json_text(j, "matched", bytes_of(matched));
	json_end(j);
}

static void put_active_row(struct json *j, const struct door_port *port,
			   const struct gtx_view *gtx, const char *matched)
{
	json_object(j, NULL);
	view_gtx(j, port->coordinator, gtx);
	close_tx_row(j, matched);
}

static void put_archived_row(struct json *j, const struct door_port *port,
			     const struct archive *gtx, const char *matched)
{
	json_object(j, NULL);
	view_archived(j, port->coordinator, gtx);
	close_tx_row(j, matched);
}

static bool is_excepted(const struct tx_cursor *c,
			const struct match_subject *s)
{
	for (size_t i = 0; i < c->n_except; i++)
		if (match_filter(&c->except[i], s))
			return true;
	return s->number == c->except_number;
}

/* Check buf_error() of c->room. */
static bool wants_archived(struct tx_cursor *c, const struct archive *gtx)
{
	struct match_subject subject = { .number = gtx->gtx };
	struct summary_reader reader;

	if (c->n_except > 0 && buf_error(&c->room) == OK)
		subject = summary_subject(gtx, &reader, &c->room);
	return !is_excepted(c, &subject);
}

/* ---- the copy of what is in memory ---- */

struct copied_row {
	uint64_t number;
	size_t at, len; /* in tx_cursor.text */
};

static size_t count_copies(const struct tx_cursor *c)
{
	return c->copies.len / sizeof(struct copied_row);
}

static const struct copied_row *copy_at(const struct tx_cursor *c, size_t i)
{
	return (const struct copied_row *)(const void *)c->copies.data + i;
}

/* The row's JSON is the text from `at` on. */
static void note_copy(struct tx_cursor *c, uint64_t number, size_t at)
{
	const struct copied_row row = { number, at, c->text.len - at };

	buf_put(&c->copies,
		(struct bytes){ (const uint8_t *)&row, sizeof row });
}

static bool copy_active(void *ctx, struct gtx_view gtx)
{
	struct tx_cursor *c = ctx;
	const struct match_subject subject = { .number = gtx.number,
					       .name = gtx.name,
					       .application = gtx.application,
					       .business_key = gtx.business_key,
					       .began_wall_ms =
						       gtx.began_wall_ms };
	size_t at = c->text.len;
	struct json j;

	if (is_excepted(c, &subject))
		return true;
	json_init(&j, &c->text);
	if (!c->filter.numbers_only)
		put_active_row(&j, c->port, &gtx, c->matched);
	note_copy(c, gtx.number, at);
	return buf_error(&c->copies) == OK &&
	       count_copies(c) <= c->filter.limit;
}

static void copy_unstored(void *ctx, const struct archive *ended)
{
	struct tx_cursor *c = ctx;
	size_t at = c->text.len;
	struct archive gtx;
	struct buf summary;
	struct json j;

	if (c->filter.after > 0 && ended->gtx >= c->filter.after)
		return;
	buf_init(&summary, c->text.mem);
	gtx = summary_whole(ended, &summary);
	if (buf_error(&summary) != OK) {
		c->text.error = E_NOMEM;
	} else if (buf_error(&c->room) == OK &&
		   summary_matches(&c->filter, &gtx, &c->room) &&
		   wants_archived(c, &gtx)) {
		json_init(&j, &c->text);
		put_archived_row(&j, c->port, &gtx, c->matched);
		note_copy(c, gtx.gtx, at);
	}
	buf_fini(&summary);
}

static int by_number_descending(const void *a, const void *b)
{
	const struct copied_row *x = a, *y = b;

	return (x->number < y->number) - (x->number > y->number);
}

static int copy_from_memory(struct tx_cursor *c)
{
	const struct door_port *port = c->port;
	struct gtx_filter filter = c->filter;

	buf_clear(&c->copies);
	buf_clear(&c->text);
	filter.newest_first = true;
	filter.limit = SIZE_MAX;
	(void)core_list(port->core(port->ctx), &filter, port->now_ms(port->ctx),
			copy_active, c);
	if (c->finished && port->unstored)
		port->unstored(port->ctx, copy_unstored, c);
	if (buf_error(&c->copies) != OK || buf_error(&c->text) != OK ||
	    buf_error(&c->room) != OK) {
		buf_clear(&c->copies);
		return E_NOMEM;
	}
	if (count_copies(c) > 1)
		qsort(c->copies.data, count_copies(c),
		      sizeof(struct copied_row), by_number_descending);
	/* One row more than a page tells whether there is a next page. */
	c->copied_all = count_copies(c) <= c->filter.limit;
	if (!c->copied_all)
		c->copies.len =
			(c->filter.limit + 1) * sizeof(struct copied_row);
	return OK;
}

/* ---- merging ---- */

struct tx_merge {
	struct tx_cursor *cursor;
	struct json *json;
	size_t limit;
	size_t archived;     /* rows that the store gave */
	size_t copy;         /* the next one */
	struct page_end end; /* .next: the last number that was dealt with */
};

/* False, with .more set: the page is full. */
static bool take_place(struct tx_merge *m, uint64_t number)
{
	m->end.more = m->end.rows == m->limit;
	if (m->end.more)
		return false;
	m->end.rows++;
	m->end.next = number;
	return true;
}

/* Gives the copies from `lowest` up. False: the page ends here. */
static bool give_copies(struct tx_merge *m, uint64_t lowest)
{
	const struct tx_cursor *c = m->cursor;

	for (; m->copy < count_copies(c); m->copy++) {
		const struct copied_row *row = copy_at(c, m->copy);

		if (row->number < lowest)
			return true;
		if (!take_place(m, row->number))
			return false;
		json_raw(m->json, NULL,
			 (struct bytes){ c->text.data + row->at, row->len });
	}
	/* Memory may have rows between the last copy and the store's next one. */
	m->end.more = !c->copied_all;
	return !m->end.more;
}

static bool merge_archived(void *ctx, const struct archive *gtx)
{
	struct tx_merge *m = ctx;
	struct tx_cursor *c = m->cursor;

	m->archived++;
	if (!give_copies(m, gtx->gtx + 1))
		return false;
	if (wants_archived(c, gtx)) {
		if (!take_place(m, gtx->gtx))
			return false;
		put_archived_row(m->json, c->port, gtx, c->matched);
	}
	/* The archive's row is the later state. */
	if (m->copy < count_copies(c) &&
	    copy_at(c, m->copy)->number == gtx->gtx)
		m->copy++;
	m->end.next = gtx->gtx;
	return true;
}

void tx_cursor_init(struct tx_cursor *c, const struct mem *mem)
{
	buf_init(&c->copies, mem);
	buf_init(&c->text, mem);
	buf_init(&c->room, mem);
	buf_init(&c->resource_ids, mem);
	c->copied_all = !c->unfinished;
}

void tx_cursor_fini(struct tx_cursor *c)
{
	buf_fini(&c->copies);
	buf_fini(&c->text);
	buf_fini(&c->room);
	buf_fini(&c->resource_ids);
}

/* A branch need not have named its database, or it may have used another host name. This is
 * done once, because the store must get the same query each time. */
static int resolve_database(struct tx_cursor *c)
{
	if (c->filter.resource.len == 0 || c->filter.resource_ids.data)
		return OK;
	buf_clear(&c->resource_ids);
	core_resources_named(c->port->core(c->port->ctx), &c->filter,
			     &c->resource_ids);
	if (buf_error(&c->resource_ids) != OK)
		return E_NOMEM;
	c->filter.resource_ids =
		c->resource_ids.len ? buf_bytes(&c->resource_ids) : BYTES("");
	return OK;
}

int tx_cursor_read(struct tx_cursor *c, size_t limit, struct json *j,
		   struct page_end *end)
{
	struct tx_merge m = { .cursor = c,
			      .json = j,
			      .limit = limit,
			      .end.next = c->filter.after };
	int rc = resolve_database(c);
	struct gtx_filter one_more = c->filter;

	if (rc != OK)
		return rc;
	while (m.copy < count_copies(c) && c->filter.after > 0 &&
	       copy_at(c, m.copy)->number >= c->filter.after)
		m.copy++;
	if (m.copy == count_copies(c) && !c->copied_all) {
		m.copy = 0;
		rc = copy_from_memory(c);
	}
	one_more.limit++;
	if (rc == OK && c->finished)
		rc = store_search(c->port->store(c->port->ctx), &one_more,
				  merge_archived, &m);
	if (rc == OK)
		rc = buf_error(&c->room);
	if (rc != OK)
		return rc;
	/* If rows were left out, the store may have more although the page is not full. */
	if (m.archived == one_more.limit)
		m.end.more = true;
	else if (!m.end.more)
		(void)give_copies(&m, 0);
	*end = m.end;
	return OK;
}

/* ---- counting ---- */

struct tx_count {
	const struct tx_cursor *cursor;
	size_t n;
};

static bool count_archived(void *ctx, const struct archive *gtx)
{
	struct tx_count *count = ctx;
	const struct tx_cursor *c = count->cursor;
	const struct copied_row row = { .number = gtx->gtx };

	count->n += count_copies(c) == 0 ||
		    !bsearch(&row, c->copies.data, count_copies(c), sizeof row,
			     by_number_descending);
	return true;
}

int tx_cursor_count(struct tx_cursor *c, size_t *count)
{
	struct tx_count sum = { .cursor = c };
	int rc = resolve_database(c);

	if (rc == OK && !c->copied_all)
		rc = copy_from_memory(c);
	sum.n = count_copies(c);
	if (rc == OK && sum.n < c->filter.limit)
		rc = store_search(c->port->store(c->port->ctx), &c->filter,
				  count_archived, &sum);
	if (rc == OK)
		*count = sum.n < c->filter.limit ? sum.n : c->filter.limit;
	return rc;
}

/* ---- one transaction ---- */

struct single_row {
	const struct door_port *port;
	struct json *json;
	const char *matched;
};

static void put_single_archived(void *ctx, const struct archive *gtx)
{
	const struct single_row *row = ctx;

	put_archived_row(row->json, row->port, gtx, row->matched);
}

int tx_row_by_number(const struct door_port *port, uint64_t number,
		     const char *matched, struct json *j, size_t *rows)
{
	const struct core *core = port->core(port->ctx);
	struct single_row row = { port, j, matched };
	enum gtx_status status;
	struct gtx_view gtx;
	int rc = core_show(core, number, port->now_ms(port->ctx), &gtx, NULL,
			   NULL);

	if (rc == OK)
		put_active_row(j, port, &gtx, matched);
	else
		rc = store_archived_one(port->store(port->ctx), number,
					put_single_archived, &row);
	if (rc == E_NOTFOUND && core_outcome(core, number, &status) == OK) {
		json_object(j, NULL);
		view_outcome(j, port->coordinator, number, status,
			     core_end_mark(core, number));
		close_tx_row(j, matched);
		rc = OK;
	}
	*rows += rc == OK;
	return rc == E_NOTFOUND ? OK : rc;
}

bool tx_number_of_xid(const struct door_port *port, struct bytes text,
		      uint64_t *number)
{
	struct bytes coordinator;

	return xid_parse(text, &coordinator, number) == OK &&
	       match_equal(coordinator, port->coordinator);
}
