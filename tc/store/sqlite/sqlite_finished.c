/* Writes the archive of completed transactions. They arrive in the order in which they
 * ended, and are pruned in that order (sqlite_archive.c). */
#include "tc/store/sqlite/sqlite_impl.h"

#include "base/decimal.h"
#include "base/json.h"
#include "tc/core/parts/summary.h"

/*
 * Neighbours share a row of the table `archive`, so that one statement writes dozens of
 * them. The contents are JSON, which the views take apart:
 *
 *   id            ascending: the oldest row has the lowest
 *   first         the lowest number in the row; the others are less than ARCHIVE_SPAN above
 *   ended_ms      when the last of them ended
 *   n, lines      how many transactions, and how many history lines in all
 *   finished      {"NUMBER": [status, name, application, began_ms, ended_ms, branches,
 *                             kind, mark, summary, detail, unconfirmed], …}
 *   stories       {"NUMBER": [[line, wall_ms, kind, branch, task, attempt, says, code,
 *                              number, text], …], …}, with the codes of parts/sentence.h
 *   detail,       as plain text, if they are so long that the transaction has a row to
 *   unconfirmed   itself; otherwise empty
 */

#define SHARED_MAX  64
#define SHARED_SIZE 65536 /* bytes at which a row is full */
#define LONG        4096  /* bytes */

struct shared {
	struct store_sqlite *s;
	uint64_t first, from_ms, ended_ms;
	size_t n, lines;
	bool alone;
	struct json finished, stories;
	struct bytes detail, unconfirmed;
};

/* Keeps a small archive to its limit exactly, and a large one to a thousandth. */
static size_t shared_max(const struct store_sqlite *s)
{
	size_t max = s->options.archive_max / 1024;

	return max < SHARED_MAX ? max : SHARED_MAX;
}

static bool is_long(const struct archive *a)
{
	return a->detail.len + a->unconfirmed.len > LONG;
}

static bool has_room(const struct shared *row, const struct archive *a)
{
	const struct store_sqlite *s = row->s;
	uint64_t at_ms = a->ended_wall_ms;

	return row->n < shared_max(s) && !row->alone && !is_long(a) &&
	       s->finished.len + s->stories.len < SHARED_SIZE &&
	       a->gtx >= row->first && a->gtx < row->first + ARCHIVE_SPAN &&
	       at_ms < row->from_ms + ARCHIVE_SPAN_MS &&
	       row->from_ms < at_ms + ARCHIVE_SPAN_MS;
}

static void begin(struct shared *row, const struct archive *a)
{
	struct store_sqlite *s = row->s;

	*row = (struct shared){ .s = s,
				.first = a->gtx,
				.from_ms = a->ended_wall_ms,
				.alone = is_long(a) };
	buf_clear(&s->finished);
	buf_clear(&s->stories);
	json_init(&row->finished, &s->finished);
	json_init(&row->stories, &s->stories);
	json_object(&row->finished, NULL);
	json_object(&row->stories, NULL);
}

/* SQLite truncates a JSON string at its first NUL. So a NUL is written as an invalid
 * UTF-8 byte, which JSON shows as U+FFFD. */
static void put_text(struct json *j, struct bytes text)
{
	struct buf shown;

	if (text.len == 0 || !memchr(text.data, 0, text.len)) {
		json_text(j, NULL, text);
		return;
	}
	buf_init(&shown, j->out->mem);
	for (size_t i = 0; i < text.len; i++)
		buf_put_u8(&shown, text.data[i] ? text.data[i] : 0xff);
	json_text(j, NULL, buf_bytes(&shown));
	if (buf_error(&shown) != OK)
		j->out->error = E_NOMEM;
	buf_fini(&shown);
}

static void add_finished(struct shared *row, const struct archive *a,
			 const char *number)
{
	struct json *j = &row->finished;

	json_array(j, number);
	json_number(j, NULL, a->status);
	put_text(j, a->name);
	put_text(j, a->application);
	json_number(j, NULL, a->began_wall_ms);
	json_number(j, NULL, a->ended_wall_ms);
	json_number(j, NULL, a->n_branches);
	json_number(j, NULL, a->kind);
	json_number(j, NULL, a->mark);
	if (summary_is_short(a->summary))
		json_raw(j, NULL, a->summary);
	else
		json_text(j, NULL, a->summary);
	json_text(j, NULL, row->alone ? BYTES("") : a->detail);
	json_text(j, NULL, row->alone ? BYTES("") : a->unconfirmed);
	json_end(j);
	if (row->alone) {
		row->detail = a->detail;
		row->unconfirmed = a->unconfirmed;
	}
	if (a->ended_wall_ms > row->ended_ms)
		row->ended_ms = a->ended_wall_ms;
	row->n++;
}

static void add_story(struct shared *row, const struct entry *e,
		      const char *number)
{
	struct json *j = &row->stories;

	json_array(j, number);
	for (const struct line *l = e->first; l; l = l->next) {
		uint64_t line = 0;
		struct effect fx = entry_effect(l->at, &line);
		const struct history *h = &fx.history;
		const uint64_t numbers[] = { line,      h->wall_ms, h->kind,
					     h->branch, h->task,    h->attempt,
					     h->says,   h->code,    h->number };

		json_array(j, NULL);
		json_numbers(j, numbers, ARRAY_LEN(numbers));
		put_text(j, h->text);
		json_end(j);
	}
	json_end(j);
	row->lines += e->n_lines;
}

/* SQLite's code. */
static int end(struct shared *row)
{
	struct store_sqlite *s = row->s;
	sqlite3_stmt *st = s->statements[SQL_ARCHIVE];
	int rc;

	if (row->n == 0)
		return SQLITE_OK;
	json_end(&row->finished);
	json_end(&row->stories);
	if (buf_error(&s->finished) != OK || buf_error(&s->stories) != OK)
		return SQLITE_NOMEM;
	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)row->first);
	(void)sqlite3_bind_int64(st, 2, (sqlite3_int64)row->ended_ms);
	(void)sqlite3_bind_int64(st, 3, (sqlite3_int64)row->n);
	(void)sqlite3_bind_int64(st, 4, (sqlite3_int64)row->lines);
	rc = sqlite_bind_text(st, 5, buf_bytes(&s->finished));
	if (rc == SQLITE_OK)
		rc = sqlite_bind_text(st, 6, buf_bytes(&s->stories));
	if (rc == SQLITE_OK)
		rc = sqlite_bind_text(st, 7, row->detail);
	if (rc == SQLITE_OK)
		rc = sqlite_bind_text(st, 8, row->unconfirmed);
	if (rc == SQLITE_OK)
		rc = sqlite_run_bound(st);
	s->n_archive += row->n;
	s->n_history += row->lines;
	row->n = 0;
	return rc;
}

/* `lines` is the entry with the history, or NULL. Returns an SQLite code. */
static int add(struct shared *row, const struct archive *a,
	       const struct entry *lines)
{
	char text[DECIMAL_SIZE];
	const char *number = decimal_text(text, a->gtx);
	int rc = SQLITE_OK;

	if (row->n > 0 && !has_room(row, a)) {
		rc = end(row);
		sqlite_breathe(row->s);
	}
	if (rc != SQLITE_OK)
		return rc;
	if (row->n == 0)
		begin(row, a);
	add_finished(row, a, number);
	if (lines)
		add_story(row, lines, number);
	return SQLITE_OK;
}

bool sqlite_has_short_story(const struct store_sqlite *s, const struct entry *e)
{
	return e->at.len > 0 && e->n_lines <= s->options.history_per_gtx_max;
}

int sqlite_put_finished(struct store_sqlite *s, const struct change *changes,
			size_t n)
{
	struct shared row = { .s = s };
	int rc = sqlite_prune_for(s, n);

	for (size_t i = 0; i < n && rc == SQLITE_OK; i++) {
		const struct entry *e = changes[i].entry;
		uint64_t line;
		struct effect fx = entry_effect(e->at, &line);

		rc = add(&row, &fx.archive,
			 sqlite_has_short_story(s, e) ? e : NULL);
		if (rc == SQLITE_OK && s->indexing &&
		    archive_index_add(&s->index, &fx.archive) != OK)
			rc = SQLITE_NOMEM;
	}
	if (rc == SQLITE_OK)
		rc = end(&row);
	return rc == SQLITE_OK && s->indexing ? sqlite_put_index(s) : rc;
}

/* ---- reading ---- */

struct archive sqlite_column_archive(sqlite3_stmt *st)
{
	return (struct archive){
		.gtx = (uint64_t)sqlite3_column_int64(st, 0),
		.status = (enum gtx_status)sqlite3_column_int(st, 1),
		.name = sqlite_text(st, 2),
		.application = sqlite_text(st, 3),
		.began_wall_ms = (uint64_t)sqlite3_column_int64(st, 4),
		.ended_wall_ms = (uint64_t)sqlite3_column_int64(st, 5),
		.n_branches = (uint32_t)sqlite3_column_int64(st, 6),
		.kind = (enum gtx_kind)sqlite3_column_int(st, 7),
		.mark = (enum end_mark)sqlite3_column_int(st, 8),
		.summary = sqlite_text(st, 9),
		.detail = sqlite_text(st, 10),
		.unconfirmed = sqlite_text(st, 11),
	};
}

/* ---- upgrade from formats 1 to 7, which had a row for each ---- */

int sqlite_renew_finished(struct store_sqlite *s, sqlite3_stmt *old)
{
	struct shared row = { .s = s };
	int rc = SQLITE_OK, step = SQLITE_DONE;

	while (rc == SQLITE_OK && (step = sqlite3_step(old)) == SQLITE_ROW) {
		struct archive a = sqlite_column_archive(old);

		rc = add(&row, &a, NULL);
		if (rc == SQLITE_OK && row.alone)
			rc = end(&row); /* it borrows from `old` */
	}
	if (rc == SQLITE_OK && step != SQLITE_DONE)
		rc = step;
	return rc == SQLITE_OK ? end(&row) : rc;
}
