/* The local store's SQL for the search index (tc/store/segment.h) and for searches
 * (tc/store/search.h). */
#include "tc/store/sqlite/sqlite_impl.h"

/* archive_by_time also lets a start count the archive without reading it. */
#define CREATE_INDEX                                                                                      \
	"CREATE TABLE IF NOT EXISTS segment(id INTEGER PRIMARY KEY, stamp, indexed_from, "                \
	"low, high, began_from_ms, began_to_ms, ended_ms, bloom, facts, names, business_keys);"           \
	"CREATE INDEX IF NOT EXISTS segment_by_number ON segment(high, low, began_from_ms, began_to_ms);" \
	"CREATE INDEX IF NOT EXISTS segment_by_time ON segment(ended_ms);"                                \
	"CREATE INDEX IF NOT EXISTS archive_by_time ON archive(ended_ms, n, lines)"

/* The id of the last row that was added to the archive, by any version. */
#define STAMP  "(SELECT seq FROM sqlite_sequence WHERE name = 'archive')"
#define NEWEST " FROM segment ORDER BY id DESC LIMIT 1"

#define PUT_SEGMENT                                                            \
	"REPLACE INTO segment VALUES(?1, " STAMP                               \
	", ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)"

/* A row of the archive shows only the latest of its ends. */
#define EARLIEST_END "min(ended_ms) - 2 * " AS_TEXT(ARCHIVE_SPAN_MS)
#define PRUNE_SEGMENTS                                                         \
	"DELETE FROM segment WHERE ended_ms < (SELECT ifnull(" EARLIEST_END    \
	", 9223372036854775807) FROM archive)"

static void bind_numbers(sqlite3_stmt *st, const uint64_t *numbers, size_t n)
{
	for (size_t i = 0; i < n; i++)
		(void)sqlite3_bind_int64(st, (int)i + 1,
					 (sqlite3_int64)numbers[i]);
}

/* ---- writing ---- */

int sqlite_load_index(struct store_sqlite *s)
{
	int64_t id = 0, from = 0, current = 0, any = 0;
	int rc = sqlite_run(s, CREATE_INDEX);

	if (rc == SQLITE_OK)
		rc = sqlite_number(s, "SELECT id" NEWEST, &id);
	if (rc == SQLITE_OK)
		rc = sqlite_number(s, "SELECT indexed_from" NEWEST, &from);
	if (rc == SQLITE_OK)
		rc = sqlite_number(s, "SELECT stamp = " STAMP NEWEST, &current);
	if (rc == SQLITE_OK)
		rc = sqlite_number(s, "SELECT 1 FROM archive LIMIT 1", &any);
	if (rc != SQLITE_OK)
		return rc;
	archive_index_resume(&s->index, &(struct archive_index_state){
						.last_id = (uint64_t)id,
						.indexed_from = (uint64_t)from,
						.is_current = current,
						.archive_is_empty = !any });
	s->indexing = true;
	return SQLITE_OK;
}

static int put_segment(sqlite3_stmt *st, const struct segment *g,
		       uint64_t indexed_from)
{
	const uint64_t numbers[] = {
		g->id,          indexed_from, g->low, g->high, g->began_from_ms,
		g->began_to_ms, g->ended_ms
	};
	const struct bytes columns[] = { g->bloom, g->facts, g->names,
					 g->keys };
	int rc = SQLITE_OK;

	bind_numbers(st, numbers, ARRAY_LEN(numbers));
	for (size_t i = 0; i < ARRAY_LEN(columns) && rc == SQLITE_OK; i++)
		rc = sqlite3_bind_blob64(st, (int)(ARRAY_LEN(numbers) + i) + 1,
					 columns[i].data, columns[i].len,
					 SQLITE_STATIC);
	return rc == SQLITE_OK ? sqlite_run_bound(st) : rc;
}

static int put_segments(struct store_sqlite *s, uint64_t indexed_from)
{
	sqlite3_stmt *st = NULL;
	int rc = archive_index_flush(&s->index) == OK
			 ? sqlite3_prepare_v2(s->db, PUT_SEGMENT, -1, &st, NULL)
			 : SQLITE_NOMEM;

	LIST_EACH(node, &s->index.unwritten) {
		if (rc != SQLITE_OK)
			break;
		sqlite_breathe(s);
		rc = put_segment(st, CONTAINER_OF(node, struct segment, link),
				 indexed_from);
	}
	(void)sqlite3_finalize(st);
	archive_index_written(&s->index);
	if (rc == SQLITE_OK)
		atomic_store(&s->index.indexed_from, indexed_from);
	return rc;
}

int sqlite_put_index(struct store_sqlite *s)
{
	return put_segments(s, atomic_load(&s->index.indexed_from));
}

/* Indexes the next page below *from, and lowers that. */
static int backfill_page(struct store_sqlite *s, uint64_t *from,
			 struct buf *records)
{
	const struct store_query q = { .kind = QUERY_ARCHIVED,
				       .number = *from,
				       .limit = SEARCH_PAGE };
	struct effect fx;
	struct reader r;
	uint64_t line;
	size_t n = 0;
	int rc;

	buf_clear(records);
	rc = sqlite_list_records(s, &q, records);
	if (rc == SQLITE_OK && buf_error(records) != OK)
		rc = SQLITE_NOMEM;
	r = reader_of(buf_bytes(records));
	for (; rc == SQLITE_OK && batch_next(&r, &fx, &line); n++) {
		*from = fx.archive.gtx;
		if (archive_index_add(&s->index, &fx.archive) != OK)
			rc = SQLITE_NOMEM;
	}
	if (n < SEARCH_PAGE)
		*from = 0;
	return rc;
}

int sqlite_maintain_index(struct store_sqlite *s, bool *more)
{
	uint64_t from = atomic_load(&s->index.indexed_from);
	int rc = sqlite_run(s, PRUNE_SEGMENTS);
	struct buf records;

	if (rc != SQLITE_OK || from == 0)
		return rc;
	buf_init(&records, s->base.mem);
	for (size_t n = 0; n < SEGMENT_BACKFILL && from > 0 && rc == SQLITE_OK;
	     n += SEARCH_PAGE) {
		rc = backfill_page(s, &from, &records);
		sqlite_breathe(s);
	}
	buf_fini(&records);
	*more = *more || from > 0;
	return rc == SQLITE_OK ? put_segments(s, from) : rc;
}

/* ---- struct search_tables ---- */

struct sqlite_tables {
	struct search_tables base;
	struct store_sqlite *s;
	int code; /* SQLite's */
};

static struct sqlite_tables *tables_of(struct search_tables *t)
{
	return CONTAINER_OF(t, struct sqlite_tables, base);
}

/* NULL on an error, which finish_statement() then returns. */
static sqlite3_stmt *begin_statement(struct search_tables *base,
				     const char *sql, const uint64_t *numbers,
				     size_t n)
{
	struct sqlite_tables *t = tables_of(base);
	sqlite3_stmt *st = NULL;

	t->code = sqlite3_prepare_v2(t->s->db, sql, -1, &st, NULL);
	if (st)
		bind_numbers(st, numbers, n);
	return st;
}

static int finish_statement(struct search_tables *base, sqlite3_stmt *st)
{
	struct sqlite_tables *t = tables_of(base);
	int code = sqlite3_finalize(st);

	if (t->code == SQLITE_OK)
		t->code = code;
	return t->code == SQLITE_OK ? OK : E_IO;
}

static bool next_result(struct search_tables *t, sqlite3_stmt *st)
{
	return tables_of(t)->code == SQLITE_OK &&
	       sqlite3_step(st) == SQLITE_ROW;
}

static int list_segments(struct search_tables *t,
			 const struct segment_probe *probe, size_t limit,
			 struct buf *out)
{
	const uint64_t numbers[] = { probe->from, probe->before,
				     probe->since_ms, probe->until_ms };
	sqlite3_stmt *st = begin_statement(
		t,
		"SELECT id, high, bloom FROM segment WHERE high >= ?1 AND low < ?2 "
		"AND began_to_ms >= ?3 AND began_from_ms < ?4 ORDER BY high DESC",
		numbers, ARRAY_LEN(numbers));

	while (limit > 0 && next_result(t, st)) {
		const struct segment_head head = {
			(uint64_t)sqlite3_column_int64(st, 0),
			(uint64_t)sqlite3_column_int64(st, 1)
		};

		if (!segment_bloom_passes(sqlite_text(st, 2), probe))
			continue;
		buf_put(out,
			(struct bytes){ (const uint8_t *)&head, sizeof head });
		limit--;
	}
	return finish_statement(t, st);
}

static int read_segments(struct search_tables *t,
			 const struct segment_probe *probe, const uint64_t *ids,
			 size_t n,
			 int (*each)(void *ctx, const struct segment *),
			 void *ctx)
{
	const uint64_t needs[] = { probe->needs_names, probe->needs_keys };
	sqlite3_stmt *st = begin_statement(
		t,
		"SELECT facts, CASE WHEN ?1 THEN names END, "
		"CASE WHEN ?2 THEN business_keys END FROM segment WHERE id = ?3",
		needs, ARRAY_LEN(needs));
	int rc = OK;

	for (size_t i = 0; i < n && rc == OK && tables_of(t)->code == SQLITE_OK;
	     i++) {
		(void)sqlite3_bind_int64(st, 3, (sqlite3_int64)ids[i]);
		if (next_result(t, st))
			rc = each(ctx, &(struct segment){
					       .facts = sqlite_text(st, 0),
					       .names = sqlite_text(st, 1),
					       .keys = sqlite_text(st, 2) });
		tables_of(t)->code = sqlite3_reset(st);
	}
	return finish_statement(t, st) == OK ? rc : E_IO;
}

/* ?3 has a byte for each number from ?1 down to ?2, which is 1 for those that are wanted. They
 * are most likely in the rows that begin just below them, so the caller can stop early. */
#define WANTED_FINISHED                                                        \
	FINISHED_BRIEF " WHERE first > ?2 - " AS_TEXT(                         \
		ARCHIVE_SPAN) " AND first <= ?1 "                              \
			      "AND gtx BETWEEN ?2 AND ?1 AND substr(?3, ?1 - gtx + 1, 1) = x'01' ORDER BY first DESC"
#define NEARBY 128 /* numbers this close are read by one statement */

static int read_archived(struct search_tables *t, const uint64_t *numbers,
			 size_t n, struct buf *out)
{
	sqlite3_stmt *st = begin_statement(t, WANTED_FINISHED, NULL, 0);
	int *code = &tables_of(t)->code;

	for (size_t at = 0, end; at < n && *code == SQLITE_OK; at = end) {
		uint8_t wanted[4096] = { 1 };
		size_t left = 1;

		for (end = at + 1;
		     end < n && numbers[end - 1] - numbers[end] < NEARBY &&
		     numbers[at] - numbers[end] < sizeof wanted;
		     end++, left++)
			wanted[numbers[at] - numbers[end]] = 1;
		bind_numbers(st, (uint64_t[]){ numbers[at], numbers[end - 1] },
			     2);
		*code = sqlite3_bind_blob(
			st, 3, wanted,
			(int)(numbers[at] - numbers[end - 1]) + 1,
			SQLITE_TRANSIENT);
		while (left > 0 && next_result(t, st)) {
			const struct effect fx = {
				.type = FX_ARCHIVE,
				.archive = sqlite_column_archive(st)
			};

			batch_put(out, &fx, 0);
			left -= wanted[numbers[at] - fx.archive.gtx];
			wanted[numbers[at] - fx.archive.gtx] = 0;
		}
		if (*code == SQLITE_OK)
			*code = sqlite3_reset(st);
	}
	return finish_statement(t, st);
}

static int page_archived(struct search_tables *base, uint64_t before,
			 size_t limit, struct buf *out)
{
	const struct store_query q = { .kind = QUERY_ARCHIVED,
				       .number = before,
				       .limit = limit };
	struct sqlite_tables *t = tables_of(base);

	t->code = sqlite_list_records(t->s, &q, out);
	return t->code == SQLITE_OK ? OK : E_IO;
}

#define FILTERED_AUDITS                                                        \
	"SELECT " AUDIT_COLUMNS                                                \
	" FROM audit WHERE id < ?1 AND wall_ms >= ?3 AND wall_ms < ?4 "        \
	"AND (?5 = '' OR substr(actor, -length(?5)) = ?5 COLLATE NOCASE) "     \
	"AND (?6 = '' OR action = ?6 COLLATE NOCASE) "                         \
	"ORDER BY id DESC LIMIT ?2"

static int page_audits(struct search_tables *t, const struct audit_filter *f,
		       struct buf *out)
{
	const uint64_t numbers[] = { f->before, f->limit, f->since_wall_ms,
				     f->until_wall_ms };
	const struct bytes texts[] = { f->actor, f->action };
	sqlite3_stmt *st = begin_statement(t, FILTERED_AUDITS, numbers,
					   ARRAY_LEN(numbers));
	int *code = &tables_of(t)->code;

	for (size_t i = 0; i < ARRAY_LEN(texts) && *code == SQLITE_OK; i++)
		*code = sqlite_bind_text(st, (int)(ARRAY_LEN(numbers) + i) + 1,
					 texts[i]);
	while (next_result(t, st))
		batch_put(out,
			  &(struct effect){ .type = FX_AUDIT,
					    .audit = sqlite_column_audit(st) },
			  0);
	return finish_statement(t, st);
}

#define REACH                                                                                \
	"SELECT (SELECT min(json_extract(value, '$[4]')) FROM archive, json_each(finished) " \
	"WHERE archive.id = (SELECT id FROM archive ORDER BY ended_ms LIMIT 1)), "           \
	"(SELECT wall_ms FROM audit ORDER BY id LIMIT 1)"

static int read_reach(struct search_tables *t, struct store_reach *out)
{
	sqlite3_stmt *st = begin_statement(t, REACH, NULL, 0);

	if (next_result(t, st)) {
		out->archive_wall_ms = (uint64_t)sqlite3_column_int64(st, 0);
		out->audit_wall_ms = (uint64_t)sqlite3_column_int64(st, 1);
	}
	return finish_statement(t, st);
}

int sqlite_search_tables(struct store_sqlite *s, const struct store_query *q,
			 struct buf *out, int *code)
{
	struct sqlite_tables t = { .base = { .list_segments = list_segments,
					     .read_segments = read_segments,
					     .read_archived = read_archived,
					     .page_archived = page_archived,
					     .page_audits = page_audits,
					     .reach = read_reach,
					     .index = &s->index },
				   .s = s };
	int rc = search_run(&t.base, q, out);

	*code = t.code;
	return rc;
}
