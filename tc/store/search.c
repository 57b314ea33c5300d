#include "tc/store/search.h"

#include <stdlib.h>

/* Most pages are filled from the newest segments, so only this many are listed at first. */
#define FIRST_LISTING    32
#define SEGMENTS_AT_ONCE 64

struct table_search {
	struct search_tables *tables;
	const struct store_query *q;
	struct buf *out;
	size_t left; /* how many records the result still lacks */
	struct buf records, heads, room;
	struct segment_scan *scan;
	/* The highest `wanted` candidates so far, once keep_highest() has run. */
	uint64_t numbers[2 * SEARCH_PAGE];
	size_t n, wanted;
	struct bytes found[SEARCH_PAGE]; /* their records */
};

/* Appends the record to the result if it passes. */
static void offer_record(struct table_search *x, struct bytes record)
{
	uint64_t line;
	const struct effect fx = entry_effect(record, &line);

	if (x->left == 0 || !query_passes(x->q, &fx, &x->room))
		return;
	if (x->q->filter.numbers_only)
		batch_put(x->out,
			  &(struct effect){
				  .type = FX_ARCHIVE,
				  .archive = { .gtx = fx.archive.gtx } },
			  0);
	else
		buf_put(x->out, record);
	/* Only one transaction has a given branch. */
	x->left = x->q->filter.branch ? 0 : x->left - 1;
}

/* ---- candidates from the index ---- */

static int compare_descending(const void *a, const void *b)
{
	const uint64_t *x = a, *y = b;

	return (*x < *y) - (*x > *y);
}

/* Once there are enough, the scan skips every lower number. */
static void keep_highest(struct table_search *x)
{
	size_t n = 0;

	qsort(x->numbers, x->n, sizeof *x->numbers, compare_descending);
	for (size_t i = 0; i < x->n && n < x->wanted; i++)
		if (n == 0 || x->numbers[i] != x->numbers[n - 1])
			x->numbers[n++] = x->numbers[i];
	x->n = n;
	if (n == x->wanted)
		x->scan->probe.from = x->numbers[n - 1];
}

static void add_candidate(void *ctx, uint64_t gtx)
{
	struct table_search *x = ctx;

	x->numbers[x->n++] = gtx;
	if (x->n == ARRAY_LEN(x->numbers))
		keep_highest(x);
}

static int scan_one_segment(void *ctx, const struct segment *s)
{
	struct table_search *x = ctx;

	return segment_scan(x->scan, s, add_candidate, x);
}

/* Scans up to `limit` segments, highest first. *done: no other one has a higher candidate. */
static int scan_segments(struct table_search *x, size_t limit, bool *done)
{
	struct search_tables *t = x->tables;
	const struct segment_probe *probe = &x->scan->probe;
	const struct segment_head *heads;
	size_t at = 0, n_heads, step = 2;
	int rc;

	buf_clear(&x->heads);
	rc = t->list_segments(t, probe, limit, &x->heads);
	if (rc == OK)
		rc = buf_error(&x->heads);
	heads = (const void *)x->heads.data;
	n_heads = x->heads.len / sizeof *heads;
	while (rc == OK && at < n_heads && heads[at].high >= probe->from) {
		uint64_t ids[SEGMENTS_AT_ONCE];
		size_t n = 0;

		while (n < step && at < n_heads &&
		       heads[at].high >= probe->from)
			ids[n++] = heads[at++].id;
		rc = t->read_segments(t, probe, ids, n, scan_one_segment, x);
		keep_highest(x);
		if (step < SEGMENTS_AT_ONCE)
			step *= 2;
	}
	*done = at < n_heads || n_heads < limit;
	return rc;
}

/* The second listing starts from the top again. With a cursor it could miss the open segment,
 * whose highest number may grow in between. */
static int find_candidates_in(struct table_search *x, uint64_t from,
			      uint64_t before)
{
	bool done = false;
	int rc;

	x->n = 0;
	x->scan->probe.from = from;
	x->scan->probe.before = before;
	rc = scan_segments(x, FIRST_LISTING, &done);
	return rc != OK || done ? rc : scan_segments(x, INT64_MAX, &done);
}

static int offer_candidates(struct table_search *x)
{
	struct effect fx;
	struct reader r;
	uint64_t line;
	int rc;

	buf_clear(&x->records);
	rc = x->tables->read_archived(x->tables, x->numbers, x->n, &x->records);
	if (rc != OK || buf_error(&x->records) != OK)
		return rc != OK ? rc : E_NOMEM;
	memset(x->found, 0, x->n * sizeof *x->found);
	r = reader_of(buf_bytes(&x->records));
	for (const uint8_t *at = r.p; batch_next(&r, &fx, &line); at = r.p) {
		const uint64_t *number =
			bsearch(&fx.archive.gtx, x->numbers, x->n,
				sizeof *x->numbers, compare_descending);

		if (number)
			x->found[number - x->numbers] =
				(struct bytes){ at, (size_t)(r.p - at) };
	}
	for (size_t i = 0; i < x->n; i++)
		if (x->found[i].len > 0)
			offer_record(x, x->found[i]);
	return OK;
}

static int search_index(struct table_search *x, uint64_t from, uint64_t before)
{
	int rc = OK;

	x->wanted = x->left;
	while (rc == OK && x->left > 0 && before > from) {
		if (x->wanted > SEARCH_PAGE)
			x->wanted = SEARCH_PAGE;
		rc = find_candidates_in(x, from, before);
		if (rc == OK && x->n > 0)
			rc = offer_candidates(x);
		before = x->n == x->wanted ? x->numbers[x->n - 1] : from;
		x->wanted *= 4; /* some failed, so more may */
	}
	return rc;
}

/* ---- without an index ---- */

static int search_pages(struct table_search *x, uint64_t before)
{
	struct search_tables *t = x->tables;
	struct audit_filter audits = x->q->audit_filter;
	size_t n = SIZE_MAX, limit = 0, total = 0;
	int rc = OK;

	if (audits.until_wall_ms == 0 || audits.until_wall_ms > INT64_MAX)
		audits.until_wall_ms = INT64_MAX;
	if (audits.since_wall_ms > INT64_MAX)
		audits.since_wall_ms = INT64_MAX;
	while (rc == OK && x->left > 0 && n >= limit) {
		struct effect fx;
		struct reader r;
		uint64_t line;

		if (x->q->kind == QUERY_ARCHIVED &&
		    total > SEARCH_UNINDEXED_MAX)
			return E_LIMIT;
		limit = limit == 0 && x->left < SEARCH_PAGE ? x->left
							    : SEARCH_PAGE;
		total += limit;
		audits.before = before;
		audits.limit = limit;
		buf_clear(&x->records);
		rc = x->q->kind == QUERY_AUDITS
			     ? t->page_audits(t, &audits, &x->records)
			     : t->page_archived(t, before, limit, &x->records);
		if (rc == OK)
			rc = buf_error(&x->records);
		r = reader_of(buf_bytes(&x->records));
		n = 0;
		for (const uint8_t *at = r.p;
		     rc == OK && batch_next(&r, &fx, &line); at = r.p, n++) {
			before = fx.type == FX_AUDIT ? fx.audit.id
						     : fx.archive.gtx;
			offer_record(x,
				     (struct bytes){ at, (size_t)(r.p - at) });
		}
	}
	return rc;
}

/* ---- a query ---- */

static int search_archive(struct table_search *x, struct arena *arena)
{
	/* It only falls, and only after the segments are stored. */
	uint64_t from = atomic_load(&x->tables->index->indexed_from);
	uint64_t before = x->q->number;
	int rc;

	/* Branches and transactions draw their numbers from one sequence. */
	if (x->q->filter.branch && x->q->filter.branch < before)
		before = x->q->filter.branch;
	x->scan = segment_scan_new(arena, &x->q->filter);
	if (!x->scan)
		return E_NOMEM;
	rc = search_index(x, from, before);
	return rc == OK && from > 0
		       ? search_pages(x, before < from ? before : from)
		       : rc;
}

static int search_reach(struct search_tables *t, struct buf *out)
{
	struct effect ended = { .type = FX_ARCHIVE },
		      audit = { .type = FX_AUDIT };
	struct store_reach reach = { 0 };
	int rc = t->reach(t, &reach);

	ended.archive =
		(struct archive){ .ended_wall_ms = reach.archive_wall_ms };
	audit.audit = (struct audit){ .wall_ms = reach.audit_wall_ms };
	batch_put(out, &ended, 0);
	batch_put(out, &audit, 0);
	return rc == OK ? buf_error(out) : rc;
}

int search_run(struct search_tables *t, const struct store_query *q,
	       struct buf *out)
{
	struct table_search *x;
	struct arena arena;
	int rc;

	if (q->kind == QUERY_REACH)
		return search_reach(t, out);
	x = mem_alloc(out->mem, sizeof *x);
	if (!x)
		return E_NOMEM;
	x->tables = t;
	x->q = q;
	x->out = out;
	x->left = q->limit;
	arena_init(&arena, out->mem, 0);
	buf_init(&x->records, out->mem);
	buf_init(&x->heads, out->mem);
	buf_init(&x->room, out->mem);
	rc = q->kind == QUERY_AUDITS ? search_pages(x, q->number)
				     : search_archive(x, &arena);
	if (rc == OK && (buf_error(&x->room) != OK || buf_error(out) != OK))
		rc = E_NOMEM;
	buf_fini(&x->records);
	buf_fini(&x->heads);
	buf_fini(&x->room);
	arena_fini(&arena);
	mem_free(out->mem, x);
	return rc;
}

const char *search_error_text(int rc)
{
	if (rc == E_LIMIT)
		return "older transactions cannot be searched yet; try again in a few minutes, when treatyd has filled the table";
	return rc == E_CORRUPT
		       ? "the search index is damaged; a start rebuilds it, so stop treatyd and drop the table"
		       : NULL;
}

static bool next_found(struct query_rows *base, struct effect *fx,
		       uint64_t *line)
{
	return batch_next(
		&CONTAINER_OF(base, struct search_rows, base)->records, fx,
		line);
}

struct search_rows search_rows_of(struct bytes records)
{
	return (struct search_rows){ { next_found }, reader_of(records) };
}
