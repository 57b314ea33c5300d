#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/auth/book.h"
#include "tc/cli/progress.h"
#include "tc/cli/say.h"
#include "tc/cli/store/open.h"
#include "tc/store/sqlite/store_sqlite.h"

/*
 * treaty store check: would a start take this file, and if not, why? Every page
 * and index, every row's checksum and their sum, and then the coordinator
 * itself, without any door: it is given all rows and asked to begin.
 */

#define SHOWN_MAX 100
#define BOOK_MAX  100000 /* of each kind */

struct check {
	struct offline o;
	struct progress bar;
	struct core *core;
	struct book *book; /* users, tokens, keys */
	struct json json;  /* of the problems, with --json */
	struct buf text;   /* of that */
	size_t problems;
	uint64_t seen;
	uint64_t *numbers; /* of the transactions, in order */
	size_t n_numbers;
	uint64_t n_total;
};

static void problem(struct check *x, const char *fmt, ...) PRINTF_LIKE(2, 3);

static void problem(struct check *x, const char *fmt, ...)
{
	struct cli *c = x->o.cli;
	struct buf text;
	va_list args;

	if (x->problems++ >= SHOWN_MAX)
		return;
	buf_init(&text, &c->arena.as_mem);
	va_start(args, fmt);
	buf_vprintf(&text, fmt, args);
	va_end(args);
	progress_end(&x->bar);
	if (c->json) {
		json_text(&x->json, NULL, buf_bytes(&text));
		return;
	}
	paint(c, PAINT_RED);
	buf_put_text(&c->out, "problem: ");
	paint(c, PAINT_PLAIN);
	put_safe(&c->out, buf_bytes(&text));
	buf_put_char(&c->out, '\n');
}

/* ---- pages ---- */

static void page_problem(void *ctx, const char *what)
{
	problem(ctx, "%s", what);
}

static bool tick(void *ctx)
{
	struct check *x = ctx;

	progress_at(&x->bar, ++x->seen);
	return true;
}

static int check_pages(struct check *x)
{
	const struct store_watch watch = { tick, x };
	int rc;

	x->seen = 0;
	progress_begin(&x->bar, x->o.cli, "checking pages", 0);
	rc = store_reader_pages(x->o.reader, &watch, page_problem, x);
	progress_end(&x->bar);
	return rc;
}

/* ---- rows ---- */

static bool is_number(const struct check *x, uint64_t number)
{
	size_t from = 0, to = x->n_numbers;

	while (from < to) {
		size_t at = from + (to - from) / 2;

		if (x->numbers[at] == number)
			return true;
		if (x->numbers[at] < number)
			from = at + 1;
		else
			to = at;
	}
	return false;
}

/* Whoever takes it at a start: the core, or the book of who may ask. */
static int take_row(struct check *x, const struct row *row)
{
	static const struct {
		enum row_table table;
		enum book_kind kind;
	} of_book[] = { { ROW_USER, BOOK_USER },
			{ ROW_TOKEN, BOOK_TOKEN },
			{ ROW_APP_KEY, BOOK_KEY } };
	struct event ev = { .type = EV_LOADED, .row = *row };
	struct effects out;

	for (size_t i = 0; i < ARRAY_LEN(of_book); i++) {
		if (row->table != of_book[i].table)
			continue;
		if (row->id == 0 || row->id > INT64_MAX)
			return E_CORRUPT;
		return book_put(x->book, of_book[i].kind, row->id, row->body);
	}
	return core_step(x->core, &ev, &out);
}

/* Contradictions that can be named; the core only says that there is one. */
static void check_place(struct check *x, const struct row *row)
{
	if (row->table == ROW_GTX && x->n_numbers < x->n_total)
		x->numbers[x->n_numbers++] = row->id;
	if ((row->table == ROW_BRANCH || row->table == ROW_SAGA) &&
	    !is_number(x, row->gtx))
		problem(x,
			"%s %llu belongs to transaction %llu, which has no row",
			store_table_name(row->table),
			(unsigned long long)row->id,
			(unsigned long long)row->gtx);
}

static int check_row(void *ctx, const struct row *row, bool sound)
{
	struct check *x = ctx;
	int rc;

	progress_at(&x->bar, ++x->seen);
	check_place(x, row);
	if (!sound) {
		problem(x, "row %llu of table %s is damaged: checksum mismatch",
			(unsigned long long)row->id,
			store_table_name(row->table));
		return OK; /* what it says is of no use */
	}
	rc = take_row(x, row);
	if (rc == E_NOMEM)
		return rc;
	if (rc != OK)
		problem(x, "row %llu of table %s cannot be loaded: %s",
			(unsigned long long)row->id,
			store_table_name(row->table), err_name(rc));
	return OK;
}

static int check_rows(struct check *x)
{
	uint64_t total = 0;
	bool whole = false;
	int rc;

	for (int t = 0; t < ROW_TABLES; t++)
		total += x->o.size.rows[t];
	x->seen = 0;
	progress_begin(&x->bar, x->o.cli, "checking rows", total);
	rc = store_reader_rows(x->o.reader, check_row, x, &whole);
	progress_end(&x->bar);
	if (rc == OK && !whole)
		problem(x, "rows are missing or stale: the store's total "
			   "checksum does not match");
	return rc;
}

static int begin(struct check *x)
{
	struct event ev = { .type = EV_READY };
	size_t before = x->problems;
	struct effects out;
	int rc;

	if (before > 0)
		return OK; /* nothing more to learn from half of the rows */
	rc = core_step(x->core, &ev, &out);
	if (rc == E_NOMEM)
		return rc;
	if (rc != OK)
		problem(x,
			"the rows are inconsistent (%s): for example, a branch "
			"or saga without its transaction, a lock held twice, "
			"or a status that contradicts the branches",
			err_name(rc));
	return OK;
}

/* ---- what is kept for people ---- */

static int check_archive(void *ctx, const struct archive *a)
{
	struct check *x = ctx;

	if ((int)a->status < 0 || a->status >= GTX_STATUSES)
		problem(x,
			"completed transaction %llu has the invalid status %d",
			(unsigned long long)a->gtx, (int)a->status);
	if ((a->detail.len > 0 && !json_valid(a->detail)) ||
	    (a->summary.len > 0 && !json_valid(a->summary)))
		problem(x,
			"completed transaction %llu has a document that is not "
			"JSON",
			(unsigned long long)a->gtx);
	return OK;
}

static int check_key(void *ctx, const struct row *key, bool sound)
{
	if (!sound)
		problem(ctx,
			"the key of transaction %llu is damaged: checksum mismatch",
			(unsigned long long)key->id);
	return OK;
}

/* ---- the whole ---- */

static int set_up(struct check *x)
{
	struct core_config config;
	int rc;

	core_config_default(&config);
	config.coordinator = BYTES("check:0");
	config.seed = 1;
	x->n_total = x->o.size.rows[ROW_GTX];
	x->numbers = arena_array(&x->o.cli->arena, x->n_total + 1,
				 sizeof *x->numbers);
	if (!x->numbers)
		return E_NOMEM;
	rc = book_new(&x->book, &mem_heap, BOOK_MAX, config.seed);
	return rc == OK ? core_new(&x->core, &mem_heap, &config) : rc;
}

static int run_all(struct check *x)
{
	int rc = check_pages(x);

	/* SQLite would stumble over the same again. */
	if (rc == OK && x->problems == 0)
		rc = check_rows(x);
	if (rc == OK && x->problems == 0)
		rc = begin(x);
	if (rc == OK && x->problems == 0)
		rc = store_reader_archive(x->o.reader, check_archive, x);
	if (rc == OK && x->problems == 0)
		rc = store_reader_keys(x->o.reader, check_key, x);
	return rc;
}

static void print_size(struct check *x)
{
	const struct store_size *s = &x->o.size;
	struct buf *out = &x->o.cli->out;

	buf_printf(out,
		   "format %d%s, opened %llu times, %llu KiB, %llu KiB free\n",
		   store_reader_format(x->o.reader),
		   store_reader_format(x->o.reader) < STORE_SQLITE_VERSION
			   ? " (upgraded at the next start)"
			   : "",
		   (unsigned long long)s->epoch,
		   (unsigned long long)s->bytes / 1024,
		   (unsigned long long)s->free / 1024);
	for (int t = 0; t < ROW_TABLES; t++)
		if (store_reader_has(x->o.reader, (enum row_table)t))
			buf_printf(out, "  %-10s %10llu\n",
				   store_table_name((enum row_table)t),
				   (unsigned long long)s->rows[t]);
	buf_printf(out, "  %-10s %10llu\n  %-10s %10llu\n  %-10s %10llu\n",
		   "archive", (unsigned long long)s->archived, "history",
		   (unsigned long long)s->history, "audit",
		   (unsigned long long)s->audits);
	buf_printf(out, "  %-10s %10llu\n", "caller_key",
		   (unsigned long long)s->keys);
}

static void print_verdict(struct check *x)
{
	const struct store_identity *identity =
		store_reader_identity(x->o.reader);
	struct cli *c = x->o.cli;
	struct buf closed;

	buf_init(&closed, &c->arena.as_mem);
	if (store_identity_check(identity, buf_text(&x->o.path), &closed) != OK)
		buf_printf(&c->out, "%s\n", buf_text(&closed));
	if (x->problems > SHOWN_MAX)
		buf_printf(&c->out, "and %zu more problems\n",
			   x->problems - SHOWN_MAX);
	paint(c, x->problems > 0 ? PAINT_RED : PAINT_BOLD);
	buf_printf(&c->out,
		   x->problems > 0
			   ? "%s has problems; keep a copy of its directory, "
			     "then restore a backup"
		   : closed.len > 0
			   ? "%s is consistent"
			   : "%s is consistent: treatyd can start with it",
		   buf_text(&x->o.path));
	paint(c, PAINT_PLAIN);
	buf_put_char(&c->out, '\n');
}

static void print_json(struct check *x)
{
	const struct store_size *s = &x->o.size;
	struct json j;

	json_init(&j, &x->o.cli->out);
	json_object(&j, NULL);
	json_text(&j, "file", buf_bytes(&x->o.path));
	json_bool(&j, "sound", x->problems == 0);
	json_number(&j, "format", (uint64_t)store_reader_format(x->o.reader));
	json_id(&j, "epoch", s->epoch);
	json_number(&j, "bytes", s->bytes);
	json_number(&j, "bytes_unused", s->free);
	json_object(&j, "rows");
	for (int t = 0; t < ROW_TABLES; t++)
		json_number(&j, store_table_name((enum row_table)t),
			    s->rows[t]);
	json_number(&j, "archive", s->archived);
	json_number(&j, "history", s->history);
	json_number(&j, "audit", s->audits);
	json_number(&j, "caller_key", s->keys);
	json_end(&j);
	json_number(&j, "problem_count", x->problems);
	json_raw(&j, "problems", buf_bytes(&x->text));
	json_end(&j);
	buf_put_char(&x->o.cli->out, '\n');
}

static int check(struct check *x)
{
	int rc = set_up(x);

	json_init(&x->json, &x->text);
	json_array(&x->json, NULL);
	if (rc == OK)
		rc = run_all(x);
	json_end(&x->json);
	core_free(x->core);
	book_free(x->book);
	progress_end(&x->bar);
	if (rc == E_NOMEM) {
		complain("out of memory; the store was not checked");
		return EXIT_FAILED;
	}
	if (rc != OK)
		return offline_complain(&x->o, rc);
	if (x->o.cli->json) {
		print_json(x);
	} else {
		print_size(x);
		print_verdict(x);
	}
	return x->problems > 0 ? EXIT_FAILED : EXIT_OK;
}

int command_store_check(struct cli *c, const struct args *a)
{
	struct check x = { .problems = 0 };
	int rc;

	buf_init(&x.text, &c->arena.as_mem);
	rc = offline_open(&x.o, c, a->n_words ? a->words[0] : NULL,
			  args_text(a, "data-dir"), false);
	if (rc == EXIT_OK)
		rc = check(&x);
	offline_close(&x.o);
	return rc;
}
