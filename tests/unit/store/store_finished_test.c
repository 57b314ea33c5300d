/* Finished transactions share rows of the file: each is found with all that it was, whoever
 * its neighbours are, until it is its turn to go. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <sqlite3.h>
#include <unistd.h>

#include "base/hash.h"
#include "tc/store/sqlite/store_reader.h"
#include "tc/store/sqlite/store_sqlite.h"

#define FIRST 4081916520366000001u /* as numbers of a later life are */
#define N     4000
#define AGES  (N + 2000) /* the last one has ended by then */
#define BATCH 300
#define LONG  20000
#define PAGE  77
#define KEPT  3072 /* then three share a row */

struct one {
	uint64_t number;
	size_t ends;
	size_t detail; /* its length */
};

struct fixture {
	char dir[64], path[80];
	struct store *s;
	uint64_t epoch;
	struct one all[N];
	uint64_t last; /* in lists: all are below */
	size_t n;
};

static char long_text[LONG + 1];

static int set_up(void **state)
{
	struct fixture *f = calloc(1, sizeof *f);
	uint64_t random = 7, number = FIRST;

	memset(long_text, '"', LONG);
	memcpy(f->dir, "/tmp/treaty-finished-XXXXXX", 28);
	assert_non_null(mkdtemp(f->dir));
	(void)snprintf(f->path, sizeof f->path, "%s/treaty.db", f->dir);
	for (size_t i = 0; i < N; i++) {
		struct one *one = &f->all[i];

		one->number = number;
		number += 1 + random_next(&random) % 9;
		/* Some hang until thousands of others have come and gone. */
		one->ends =
			i + random_next(&random) % (i % 50 == 0 ? 2000 : 40);
		one->detail = i % 37 == 0 ? random_next(&random) % LONG : i % 3;
	}
	*state = f;
	return 0;
}

static int tear_down(void **state)
{
	static const char *const names[] = { "", "-wal", "-turns1", "-turns2",
					     "-turns3" };
	struct fixture *f = *state;
	char path[100];

	store_close(f->s);
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		(void)snprintf(path, sizeof path, "%s%s", f->path, names[i]);
		(void)unlink(path);
	}
	assert_int_equal(rmdir(f->dir), 0);
	free(f);
	return 0;
}

static int ignore(void *ctx, const struct row *row)
{
	(void)ctx;
	(void)row;
	return OK;
}

/* Each batch goes into the tables by itself. */
static void open_store(struct fixture *f, size_t archive_max,
		       size_t history_max)
{
	struct store_sqlite_options options;

	store_close(f->s);
	store_sqlite_defaults(&options);
	options.path = f->path;
	options.window_ms = 0;
	options.archive_max = archive_max;
	options.history_max = history_max;
	assert_int_equal(store_sqlite_new(&f->s, &mem_heap, &options), OK);
	assert_int_equal(store_load(f->s, ignore, NULL, &f->epoch), OK);
}

static struct effect line(const struct one *one, const char *text)
{
	struct effect fx = { .type = FX_HISTORY };

	fx.history = (struct history){ .gtx = one->number,
				       .wall_ms = 1,
				       .kind = HISTORY_NOTE,
				       .branch = one->number + 1,
				       .text = bytes_of(text) };
	return fx;
}

static struct effect ended(const struct one *one)
{
	struct effect fx = { .type = FX_ARCHIVE };

	fx.archive = (struct archive){ .gtx = one->number,
				       .status = GTX_COMMITTED,
				       .name = BYTES("\"ü\"\n"),
				       .ended_wall_ms = 1000 + one->ends,
				       .n_branches = (uint32_t)one->ends };
	fx.archive.detail =
		(struct bytes){ (const uint8_t *)long_text, one->detail };
	return fx;
}

/* All begin, end, and one in ten has something to say afterwards. */
static void live(struct fixture *f)
{
	struct effect fx[BATCH + 4];
	size_t n = 0;

	for (size_t now = 0; now < AGES; now++)
		for (size_t i = now < 2000 ? 0 : now - 2000; i < N && i <= now;
		     i++) {
			const struct one *one = &f->all[i];

			if (i == now)
				fx[n++] = line(one, "begun");
			if (one->ends == now) {
				fx[n++] = line(one, "ended");
				fx[n++] = ended(one);
			}
			if (one->ends + 1 == now && i % 10 == 0)
				fx[n++] = line(one, "late");
			if (n >= BATCH || (now == AGES - 1 && i == N - 1)) {
				assert_int_equal(store_apply(f->s, fx, n,
							     f->epoch, false),
						 OK);
				n = 0;
			}
		}
	assert_int_equal(n, 0);
}

/* ---- how it comes back ---- */

static bool see(void *ctx, const struct archive *a)
{
	struct fixture *f = ctx;
	const struct one *one = &f->all[N - 1 - f->n];

	assert_int_equal(a->gtx, one->number);
	assert_int_equal(a->n_branches, one->ends);
	assert_int_equal(a->detail.len, 0);
	f->last = a->gtx;
	f->n++;
	return true;
}

/* The newest, page by page; how many there are. */
static size_t list(struct fixture *f)
{
	size_t had;

	f->last = 0;
	f->n = 0;
	do {
		had = f->n;
		assert_int_equal(store_archived(f->s, f->last, PAGE, see, f),
				 OK);
	} while (f->n == had + PAGE);
	return f->n;
}

static void see_one(void *ctx, const struct archive *a)
{
	const struct one *one = ctx;

	assert_int_equal(a->gtx, one->number);
	assert_int_equal(a->status, GTX_COMMITTED);
	assert_int_equal(a->ended_wall_ms, 1000 + one->ends);
	assert_true(bytes_equal(a->name, BYTES("\"ü\"\n")));
	assert_int_equal(a->detail.len, one->detail);
	assert_memory_equal(a->detail.data, long_text, one->detail);
}

static void see_line(void *ctx, const struct history *h)
{
	buf_printf(ctx, "%.*s;", (int)h->text.len, (const char *)h->text.data);
}

static void check_all(struct fixture *f)
{
	struct buf lines;

	assert_int_equal(list(f), N);
	buf_init(&lines, &mem_heap);
	for (size_t i = 0; i < N; i++) {
		struct one *one = &f->all[i];

		assert_int_equal(
			store_archived_one(f->s, one->number, see_one, one),
			OK);
		buf_clear(&lines);
		assert_int_equal(
			store_history(f->s, one->number, see_line, &lines), OK);
		assert_string_equal(buf_text(&lines), i % 10 ? "begun;ended;"
							     : "begun;ended;"
							       "late;");
	}
	buf_fini(&lines);
	assert_int_equal(store_archived_one(f->s, FIRST - 1, see_one, NULL),
			 E_NOTFOUND);
}

static void test_each_is_found_with_all_that_it_was(void **state)
{
	struct fixture *f = *state;

	open_store(f, 100000, 1000000);
	live(f);
	check_all(f);
	open_store(f, 100000, 1000000);
	check_all(f);
}

/* ---- how they go ---- */

static int see_number(void *ctx, int n, char **values, char **names)
{
	assert_int_equal(n, 1);
	(void)names;
	*(long long *)ctx = strtoll(values[0], NULL, 10);
	return 0;
}

static long long number(struct fixture *f, const char *sql)
{
	long long out = -1;
	sqlite3 *db;

	store_close(f->s);
	f->s = NULL;
	assert_int_equal(sqlite3_open(f->path, &db), SQLITE_OK);
	assert_int_equal(sqlite3_exec(db, sql, see_number, &out, NULL),
			 SQLITE_OK);
	assert_int_equal(sqlite3_close(db), SQLITE_OK);
	return out;
}

/* Several to a row, and the limit holds: never more, and hardly less. */
static void test_who_ended_first_goes_first_with_all_lines(void **state)
{
	struct fixture *f = *state;

	open_store(f, KEPT, 1000000);
	live(f);
	assert_in_range(number(f, "SELECT count(*) FROM finished"), KEPT - 2,
			KEPT);
	assert_in_range(number(f, "SELECT count(*) FROM archive"), 1024, 2500);
	/* To the batch, which has fewer than a hundred ends. */
	assert_in_range(number(f, "SELECT min(branches) FROM finished"),
			N - KEPT - 200, N - KEPT + 200);
	assert_int_equal(number(f, "SELECT count(*) FROM story WHERE number "
				   "NOT IN (SELECT number FROM finished)"),
			 0);
}

/* So many more, all alike, in one batch. */
static void end_together(struct fixture *f, size_t n)
{
	struct effect *fx = calloc(n, sizeof *fx);

	for (size_t i = 0; i < n; i++)
		fx[i] = ended(&(struct one){ FIRST + f->n++, 1, 1000 });
	assert_int_equal(store_apply(f->s, fx, n, f->epoch, true), OK);
	free(fx);
}

/* A page that is left free was written for nothing. */
static void test_who_comes_gets_the_pages_of_who_goes(void **state)
{
	struct fixture *f = *state;

	open_store(f, KEPT, 1000000);
	for (int i = 0; i < 4; i++)
		end_together(f, KEPT / 2);
	assert_int_equal(number(f, "SELECT count(*) FROM finished"), KEPT);
	assert_in_range(number(f, "PRAGMA freelist_count"), 0,
			number(f, "PRAGMA page_count") / 100);
}

static void test_more_may_end_at_once_than_are_kept(void **state)
{
	struct fixture *f = *state;

	open_store(f, 100, 1000000);
	end_together(f, 60);
	end_together(f, 250);
	assert_int_equal(number(f, "SELECT count(*) FROM finished"), 100);
	assert_int_equal(number(f, "SELECT min(number) FROM finished"),
			 FIRST + 210);
}

static void test_stories_go_before_who_they_are_about(void **state)
{
	struct fixture *f = *state;

	open_store(f, 100000, 1000);
	live(f);
	assert_int_equal(number(f, "SELECT count(*) FROM finished"), N);
	assert_in_range(number(f, "SELECT count(*) FROM story"), 700, 1000);
	open_store(f, 100000, 1000);
	assert_int_equal(list(f), N);
}

/* What the tables know of it is what counting says. */
static void test_a_reader_counts_them_one_by_one(void **state)
{
	struct fixture *f = *state;
	struct store_reader *r;
	struct store_size size;
	struct buf error;

	open_store(f, 100000, 1000000);
	live(f);
	assert_int_equal(number(f, "SELECT count(*) FROM story"),
			 2 * N + N / 10);
	buf_init(&error, &mem_heap);
	assert_int_equal(store_reader_open(&r, &mem_heap, f->path, &error), OK);
	assert_int_equal(store_reader_size(r, &size), OK);
	assert_int_equal(size.archived, N);
	assert_int_equal(size.history, 2 * N + N / 10);
	store_reader_close(r);
	buf_fini(&error);
}

/* Nor does what an operator did then. */
static void test_who_ended_in_the_future_keeps_nobody(void **state)
{
	struct fixture *f = *state;
	struct effect fx[] = { ended(&f->all[0]),
			       ended(&f->all[1]),
			       { .type = FX_AUDIT },
			       { .type = FX_AUDIT } };

	fx[0].archive.ended_wall_ms = fx[2].audit.wall_ms = 9000000000000;
	fx[3].audit.wall_ms = 1;
	open_store(f, 100, 100);
	assert_int_equal(store_apply(f->s, fx, ARRAY_LEN(fx), f->epoch, true),
			 OK);
	while (store_idle(f->s, 1800000000000))
		;
	assert_int_equal(number(f, "SELECT count(*) FROM finished"), 1);
	assert_int_equal(number(f, "SELECT count(*) FROM audit"), 1);
}

/* Who came first tells no story when there is no room for all, whatever his clock said. */
static void test_stories_from_the_future_go_in_their_turn(void **state)
{
	struct fixture *f = *state;
	struct effect fx[] = { line(&f->all[0], "a"), line(&f->all[0], "b"),
			       ended(&f->all[0]),     line(&f->all[1], "a"),
			       ended(&f->all[1]),     line(&f->all[2], "a"),
			       line(&f->all[2], "b"), ended(&f->all[2]) };

	fx[2].archive.ended_wall_ms = 9000000000000;
	fx[7].archive.ended_wall_ms = 1799999999000;
	open_store(f, 100, 3);
	assert_int_equal(store_apply(f->s, fx, 5, f->epoch, true), OK);
	while (store_idle(f->s, 1800000000000))
		;
	assert_int_equal(store_apply(f->s, &fx[5], 3, f->epoch, true), OK);
	assert_int_equal(number(f, "SELECT min(number) FROM story"),
			 f->all[2].number);
}

static void see_text(void *ctx, const struct archive *a)
{
	buf_printf(ctx, "%.*s;%.*s;", (int)a->name.len,
		   (const char *)a->name.data, (int)a->application.len,
		   (const char *)a->application.data);
}

/* Whatever a participant calls itself, nothing of it is cut off. */
static void test_text_that_is_none_is_kept_as_far_as_it_can_be_shown(
	void **state)
{
	static const char nul[] = { 'n', 0, 'u', 'l' };
	struct fixture *f = *state;
	struct effect fx[2] = { line(&f->all[0], ""), ended(&f->all[0]) };
	struct buf seen;

	fx[0].history.text = fx[1].archive.name =
		(struct bytes){ (const uint8_t *)nul, 4 };
	fx[1].archive.application = BYTES("no\xffutf");
	open_store(f, 100000, 1000000);
	assert_int_equal(store_apply(f->s, fx, 2, f->epoch, true), OK);
	open_store(f, 100000, 1000000);
	buf_init(&seen, &mem_heap);
	assert_int_equal(store_archived_one(f->s, FIRST, see_text, &seen), OK);
	assert_int_equal(store_history(f->s, FIRST, see_line, &seen), OK);
	assert_string_equal(buf_text(&seen),
			    "n\uFFFDul;no\uFFFDutf;n\uFFFDul;");
	buf_fini(&seen);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_each_is_found_with_all_that_it_was),
		T(test_who_ended_first_goes_first_with_all_lines),
		T(test_who_comes_gets_the_pages_of_who_goes),
		T(test_more_may_end_at_once_than_are_kept),
		T(test_stories_go_before_who_they_are_about),
		T(test_a_reader_counts_them_one_by_one),
		T(test_who_ended_in_the_future_keeps_nobody),
		T(test_stories_from_the_future_go_in_their_turn),
		T(test_text_that_is_none_is_kept_as_far_as_it_can_be_shown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
