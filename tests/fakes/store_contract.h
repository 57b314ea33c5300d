#ifndef TESTS_FAKES_STORE_CONTRACT_H
#define TESTS_FAKES_STORE_CONTRACT_H

/*
 * The contract of tc/store/store.h as tests that each store has to pass. Their
 * fixture begins with a struct store_life:
 *
 *   STORE_CONTRACT(T)      a cmocka test for each, made by T(function)
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <poll.h>
#include <time.h>
#include <unistd.h>

#include "base/buf.h"
#include "tc/core/parts/record.h"
#include "tc/store/store.h"
#include "tests/fakes/sentences.h"
#include "tests/fakes/store_audit.h"
#include "tests/fakes/store_search.h"

/* As struct store_sqlite_options has them. */
struct store_limits {
	uint64_t window_ms;
	bool threaded;
	size_t archive_max;
	uint64_t archive_keep_ms;
	size_t history_max;
	size_t history_per_gtx_max;
	uint64_t history_keep_ms;
	size_t audit_max;
	uint64_t audit_keep_ms;
};

struct store_life {
	struct store *s;
	uint64_t epoch;
	struct buf seen; /* one line for each row that was loaded */
	struct store_limits limits;
	/* Close it, open it with these limits, and load. */
	int (*reopen)(struct store_life *l);
	/* Closes it, and runs SQL on its tables. Only for the tests of searches. */
	void (*edit)(struct store_life *l, const char *local,
		     const char *remote);
};

static inline int see(void *ctx, const struct row *row)
{
	struct buf *seen = ctx;

	buf_printf(seen, "%d/%llu/%llu:%.*s;", (int)row->table,
		   (unsigned long long)row->id, (unsigned long long)row->gtx,
		   (int)row->body.len, (const char *)row->body.data);
	return OK;
}

/* What is written by a thread comes a moment later. */
static inline void settle(struct store *s)
{
	while (store_fd(s) >= 0 && store_idle(s, 1))
		;
}

/* ---- what is put, and how it comes back ---- */

#define FILLED "0/1/0:meta;1/7/0:new;2/70/7:br;3/5/0:t;4/7/7:run;5/9/0:def;"

static inline struct effect put(enum row_table table, uint64_t id, uint64_t gtx,
				const char *body)
{
	struct effect fx = { .type = FX_PUT };

	fx.row = (struct row){ .table = table,
			       .id = id,
			       .gtx = gtx,
			       .status = 1,
			       .name = BYTES("a name"),
			       .body = bytes_of(body) };
	return fx;
}

static inline struct effect archive(uint64_t gtx, uint64_t ended)
{
	struct effect fx = { .type = FX_ARCHIVE };

	fx.archive = (struct archive){ .gtx = gtx,
				       .status = GTX_COMMITTED,
				       .name = BYTES("buy"),
				       .application = BYTES("order"),
				       .began_wall_ms = ended - 5,
				       .ended_wall_ms = ended,
				       .n_branches = 3,
				       .kind = KIND_SAGA,
				       .detail = BYTES("{}"),
				       .mark = END_GIVEN_UP,
				       .unconfirmed = BYTES("[{}]") };
	return fx;
}

static inline struct effect line(uint64_t gtx, uint64_t at, const char *text)
{
	struct effect fx = { .type = FX_HISTORY };

	fx.history = (struct history){ .gtx = gtx,
				       .wall_ms = at,
				       .kind = HISTORY_FAILED,
				       .branch = 70,
				       .task = 3,
				       .attempt = 2,
				       .text = bytes_of(text) };
	return fx;
}

static inline bool see_archived(void *ctx, const struct archive *a)
{
	assert_int_equal(a->kind, KIND_SAGA);
	assert_int_equal(a->mark, END_GIVEN_UP);
	buf_printf(ctx, "%llu:%.*s;", (unsigned long long)a->gtx,
		   (int)a->application.len, (const char *)a->application.data);
	return true;
}

static inline bool see_page(void *ctx, const struct archive *a)
{
	assert_int_equal(a->detail.len + a->unconfirmed.len, 0);
	return see_archived(ctx, a);
}

static inline void see_one(void *ctx, const struct archive *a)
{
	assert_true(bytes_equal(a->detail, BYTES("{}")));
	assert_true(bytes_equal(a->unconfirmed, BYTES("[{}]")));
	(void)see_archived(ctx, a);
}

static inline void see_line(void *ctx, const struct history *h)
{
	assert_int_equal(h->kind, HISTORY_FAILED);
	assert_int_equal(h->branch, 70);
	assert_int_equal(h->task, 3);
	assert_int_equal(h->attempt, 2);
	buf_printf(ctx, "%.*s;", (int)h->text.len, (const char *)h->text.data);
}

static inline void fill(struct store *s, uint64_t epoch)
{
	struct effect fx[] = {
		put(ROW_META, 1, 0, "meta"),   put(ROW_GTX, 7, 0, "old"),
		put(ROW_GTX, 7, 0, "new"),     put(ROW_GTX, 8, 0, "gone"),
		put(ROW_BRANCH, 70, 7, "br"),  put(ROW_TOMBSTONE, 5, 0, "t"),
		put(ROW_SAGA, 7, 7, "run"),    put(ROW_MACHINE, 9, 0, "def"),
		{ .type = FX_DELETE },         { .type = FX_DELETE },
		{ .type = FX_REPLY },          archive(5, 1000),
		line(7, 10, "first"),          line(7, 20, "second"),
		line(8, 20, "another's line"),
	};

	fx[8].row = (struct row){ .table = ROW_GTX, .id = 8 };
	fx[9].row = (struct row){ .table = ROW_GTX, .id = 999 };
	assert_int_equal(store_apply(s, fx, ARRAY_LEN(fx), epoch, true), OK);
}

static inline void check_people_tables(struct store *s)
{
	struct buf seen;

	buf_init(&seen, &mem_heap);
	assert_int_equal(store_history(s, 7, see_line, &seen), OK);
	assert_string_equal(buf_text(&seen), "first;second;");
	buf_clear(&seen);
	assert_int_equal(store_archived_one(s, 5, see_one, &seen), OK);
	assert_string_equal(buf_text(&seen), "5:order;");
	assert_int_equal(store_archived_one(s, 6, see_one, &seen), E_NOTFOUND);
	buf_fini(&seen);
}

static inline struct effect audit(const char *actor, uint64_t at)
{
	struct effect fx = { .type = FX_AUDIT, .forced = true };

	fx.audit = (struct audit){ .wall_ms = at,
				   .actor = bytes_of(actor),
				   .action = BYTES("retry"),
				   .xid = BYTES("tc:1:7"),
				   .branch = 70,
				   .reason = BYTES("it's time"),
				   .detail = BYTES("{}"),
				   .err = E_STATE };
	return fx;
}

static inline bool see_audit(void *ctx, const struct audit *a)
{
	assert_true(bytes_equal(a->action, BYTES("retry")));
	assert_true(bytes_equal(a->xid, BYTES("tc:1:7")));
	assert_int_equal(a->branch, 70);
	assert_true(bytes_equal(a->reason, BYTES("it's time")));
	assert_true(bytes_equal(a->detail, BYTES("{}")));
	assert_int_equal(a->err, E_STATE);
	buf_printf(ctx, "%llu %.*s %llu;", (unsigned long long)a->id,
		   (int)a->actor.len, (const char *)a->actor.data,
		   (unsigned long long)a->wall_ms);
	return true;
}

static inline bool see_first_audit(void *ctx, const struct audit *a)
{
	(void)see_audit(ctx, a);
	return false;
}

static inline void assert_audits(struct store *s, uint64_t before, size_t limit,
				 const char *want)
{
	struct buf seen;

	buf_init(&seen, &mem_heap);
	assert_int_equal(store_audits(s, before, limit, see_audit, &seen), OK);
	assert_string_equal(buf_text(&seen), want);
	buf_fini(&seen);
}

static inline void check_audits(struct store *s, uint64_t epoch)
{
	struct effect fx[] = { audit("a", 10), audit("b", 20) };
	struct audit login = audit("c", 30).audit;
	struct buf seen;

	assert_audits(s, 0, 9, "");
	assert_int_equal(store_apply(s, fx, 2, epoch, true), OK);
	assert_int_equal(store_audit(s, &login, epoch), OK);
	assert_audits(s, 0, 9, "3 c 30;2 b 20;1 a 10;");
	assert_audits(s, 0, 2, "3 c 30;2 b 20;");
	assert_audits(s, 2, 2, "1 a 10;");
	assert_audits(s, 0, 0, "");
	buf_init(&seen, &mem_heap);
	assert_int_equal(store_audits(s, 0, 9, see_first_audit, &seen), OK);
	assert_string_equal(buf_text(&seen), "3 c 30;");
	buf_fini(&seen);
}

static inline void check_pages(struct store *s, uint64_t epoch)
{
	struct effect fx[] = { archive(3, 1), archive(9, 1), archive(6, 1) };
	struct buf seen;

	buf_init(&seen, &mem_heap);
	assert_int_equal(store_apply(s, fx, 3, epoch, false), OK);
	assert_int_equal(store_archived(s, 0, 3, see_page, &seen), OK);
	assert_string_equal(buf_text(&seen), "9:order;6:order;5:order;");
	buf_clear(&seen);
	assert_int_equal(store_archived(s, 6, 9, see_page, &seen), OK);
	assert_string_equal(buf_text(&seen), "5:order;3:order;");
	buf_fini(&seen);
}

static inline size_t n_archived(struct store *s)
{
	struct buf seen;
	size_t n = 0;

	buf_init(&seen, &mem_heap);
	assert_int_equal(store_archived(s, 0, 10000, see_page, &seen), OK);
	for (size_t i = 0; i < seen.len; i++)
		n += seen.data[i] == ';';
	buf_fini(&seen);
	return n;
}

static inline void assert_stories(struct store_life *f, uint64_t last,
				  const char *want)
{
	struct buf seen;

	buf_init(&seen, &mem_heap);
	for (uint64_t n = 1; n <= last; n++)
		assert_int_equal(store_history(f->s, n, see_line, &seen), OK);
	assert_string_equal(buf_text(&seen), want);
	buf_fini(&seen);
}

static inline void see_text(void *ctx, const struct history *h)
{
	buf_printf(ctx, "%.*s;", (int)h->text.len, (const char *)h->text.data);
}

static inline void test_a_store_gives_back_what_it_was_given(void **state)
{
	struct store_life *f = *state;
	uint64_t first;

	assert_int_equal(f->reopen(f), OK);
	assert_string_equal(buf_text(&f->seen), "");
	first = f->epoch;
	fill(f->s, f->epoch);
	check_people_tables(f->s);
	assert_int_equal(f->reopen(f), OK);
	assert_int_equal(f->epoch, first + 1);
	assert_string_equal(buf_text(&f->seen), FILLED);
	check_people_tables(f->s);
	check_pages(f->s, f->epoch);
	check_audits(f->s, f->epoch);
	assert_int_equal(f->reopen(f), OK);
	assert_audits(f->s, 0, 9, "3 c 30;2 b 20;1 a 10;");
}

static inline void test_an_epoch_that_is_over_is_refused_for_good(void **state)
{
	struct store_life *f = *state;
	struct effect fx = put(ROW_GTX, 1, 0, "x");

	assert_int_equal(f->reopen(f), OK);
	assert_int_equal(store_apply(f->s, &fx, 1, f->epoch - 1, true),
			 E_STATE);
	assert_int_equal(store_apply(f->s, &fx, 1, f->epoch, true), E_STATE);
	assert_non_null(strstr(store_error(f->s), "took over"));
	assert_int_equal(f->reopen(f), OK);
	assert_string_equal(buf_text(&f->seen), "");
}

static inline void test_the_archive_is_bounded_by_count_and_age(void **state)
{
	struct store_life *f = *state;
	uint64_t wall = 1000000;

	f->limits.archive_max = 600;
	f->limits.archive_keep_ms = 1000;
	assert_int_equal(f->reopen(f), OK);
	for (uint64_t i = 1; i <= 1000; i++) {
		struct effect fx = archive(i, i <= 900 ? wall : wall + 5000);

		assert_int_equal(store_apply(f->s, &fx, 1, f->epoch, false),
				 OK);
	}
	while (store_idle(f->s, wall))
		;
	assert_int_equal(n_archived(f->s), 600);
	while (store_idle(f->s, wall + 2000))
		;
	assert_int_equal(n_archived(f->s), 100);
	assert_int_equal(f->reopen(f), OK);
	assert_int_equal(n_archived(f->s), 100);
}

/* What was dropped gives its number to nobody. */
static inline void check_numbers_go_on(struct store_life *f)
{
	struct effect fx = audit("y", 1);

	assert_int_equal(store_apply(f->s, &fx, 1, f->epoch, true), OK);
	assert_audits(f->s, 0, 9, "6 y 1;");
}

static inline void test_the_audit_log_is_bounded_by_count_and_age(void **state)
{
	struct store_life *f = *state;
	uint64_t wall = 1000000;

	f->limits.audit_max = 3;
	f->limits.audit_keep_ms = 1000;
	assert_int_equal(f->reopen(f), OK);
	for (uint64_t i = 1; i <= 5; i++) {
		struct effect fx = audit("x", i <= 4 ? wall : wall + 5000);

		assert_int_equal(store_apply(f->s, &fx, 1, f->epoch, false),
				 OK);
	}
	while (store_idle(f->s, wall))
		;
	assert_audits(f->s, 0, 9, "5 x 1005000;4 x 1000000;3 x 1000000;");
	while (store_idle(f->s, wall + 2000))
		;
	assert_audits(f->s, 0, 9, "5 x 1005000;");
	while (store_idle(f->s, wall + 20000))
		;
	assert_audits(f->s, 0, 9, "");
	assert_int_equal(f->reopen(f), OK);
	check_numbers_go_on(f);
}

static inline void test_a_story_keeps_its_newest_lines(void **state)
{
	struct store_life *f = *state;
	static const char *const texts[] = { "a", "b", "c", "d", "e" };
	struct buf seen;

	f->limits.history_per_gtx_max = 3;
	assert_int_equal(f->reopen(f), OK);
	for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
		struct effect fx = line(7, i, texts[i]);

		assert_int_equal(store_apply(f->s, &fx, 1, f->epoch, false),
				 OK);
		if (i == 3)
			assert_int_equal(f->reopen(f), OK);
	}
	while (store_idle(f->s, 1)) /* the latest are counted when it's quiet */
		;
	buf_init(&seen, &mem_heap);
	assert_int_equal(store_history(f->s, 7, see_line, &seen), OK);
	assert_string_equal(buf_text(&seen), "c;d;e;");
	buf_fini(&seen);
}

static inline void test_attempts_go_first_from_a_long_story(void **state)
{
	struct store_life *f = *state;
	static const struct {
		enum history_kind kind;
		const char *text;
	} lines[] = {
		{ HISTORY_REGISTERED, "registered" },
		{ HISTORY_DECIDED, "decided" },
		{ HISTORY_FAILED, "1" },
		{ HISTORY_BUSY, "2" },
		{ HISTORY_FAILED, "3" },
		{ HISTORY_OPERATOR, "retried" },
		{ HISTORY_FAILED, "4" },
		{ HISTORY_DONE, "done" },
	};
	struct buf seen;

	f->limits.history_per_gtx_max = 5;
	assert_int_equal(f->reopen(f), OK);
	for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
		struct effect fx = line(7, i, lines[i].text);

		fx.history.kind = lines[i].kind;
		assert_int_equal(store_apply(f->s, &fx, 1, f->epoch, false),
				 OK);
	}
	while (store_idle(f->s, 1))
		;
	buf_init(&seen, &mem_heap);
	assert_int_equal(store_history(f->s, 7, see_text, &seen), OK);
	assert_string_equal(buf_text(&seen),
			    "registered;decided;retried;4;done;");
	buf_fini(&seen);
}

static inline void test_old_stories_go_but_those_of_the_unfinished_stay(
	void **state)
{
	struct store_life *f = *state;
	struct effect fx[] = {
		put(ROW_GTX, 1, 0, "unfinished"), line(1, 5, "old, unfinished"),
		line(2, 5, "old, finished"),      archive(2, 5),
		line(3, 9000, "new, finished"),   archive(3, 9000),
	};

	f->limits.history_keep_ms = 1000;
	f->limits.archive_keep_ms = 5000;
	assert_int_equal(f->reopen(f), OK);
	assert_int_equal(store_apply(f->s, fx, 6, f->epoch, true), OK);
	while (store_idle(f->s, 4500))
		;
	assert_stories(f, 3, "old, unfinished;new, finished;");
	assert_int_equal(n_archived(f->s), 2);
	assert_int_equal(f->reopen(f), OK);
	while (store_idle(f->s, 9500))
		;
	assert_stories(f, 3, "old, unfinished;new, finished;");
	assert_int_equal(n_archived(f->s), 1);
}

static inline void test_who_finished_last_is_forgotten_last(void **state)
{
	struct store_life *f = *state;

	f->limits.archive_max = 3;
	f->limits.window_ms = 0;
	assert_int_equal(f->reopen(f), OK);
	for (uint64_t i = 2; i <= 9; i++) {
		/* The oldest one hung until the others had finished. */
		uint64_t gtx = i < 9 ? i : 1;
		struct effect fx[] = { line(gtx, i, i < 9 ? "x" : "at last"),
				       archive(gtx, 1000 + i) };

		assert_int_equal(store_apply(f->s, fx, 2, f->epoch, false), OK);
	}
	settle(f->s);
	assert_int_equal(n_archived(f->s), 3);
	assert_stories(f, 8, "at last;x;x;"); /* it, 7 and 8 */
}

/* store_idle() may not come for days. */
static inline void test_a_store_that_is_never_idle_keeps_to_its_limits(
	void **state)
{
	struct store_life *f = *state;

	f->limits.archive_max = 20;
	f->limits.history_max = 30;
	f->limits.audit_max = 5;
	f->limits.window_ms = 0;
	assert_int_equal(f->reopen(f), OK);
	for (uint64_t i = 1; i <= 100; i++) {
		struct effect fx[] = { line(i, i, "a"), line(i, i, "b"),
				       archive(i, 1000 + i), audit("x", i) };

		assert_int_equal(store_apply(f->s, fx, 4, f->epoch, false), OK);
		if (i % 40 == 0)
			assert_int_equal(f->reopen(f), OK);
	}
	settle(f->s);
	assert_int_equal(n_archived(f->s), 20);
	assert_stories(f, 85, "");
	assert_stories(f, 87, "a;b;a;b;"); /* 15 of them */
	assert_audits(f->s, 0, 9, "100 x 100;99 x 99;98 x 98;97 x 97;96 x 96;");
}

/* However many finish at once. */
static inline void test_one_large_batch_keeps_to_the_limits(void **state)
{
	struct store_life *f = *state;
	static struct effect fx[6000];

	f->limits.archive_max = 20;
	f->limits.window_ms = 0;
	assert_int_equal(f->reopen(f), OK);
	for (size_t i = 0; i < ARRAY_LEN(fx); i++)
		fx[i] = archive(i + 1, i + 1);
	assert_int_equal(store_apply(f->s, fx, ARRAY_LEN(fx), f->epoch, false),
			 OK);
	settle(f->s);
	assert_int_equal(n_archived(f->s), 20);
}

/* Somebody else waits for the disk. Until then the store answers, and is not
 * given more. */
static inline void test_a_batch_may_be_synced_meanwhile(void **state)
{
	struct store_life *f = *state;
	struct effect fx[] = { put(ROW_GTX, 7, 0, "a"), { 0 } };
	struct pollfd disk = { .events = POLLIN };
	struct buf seen;
	uint64_t syncs;

	buf_init(&seen, &mem_heap);
	f->limits.threaded = true;
	for (int i = 0; i < 100; i++) {
		assert_int_equal(f->reopen(f), OK);
		disk.fd = store_fd(f->s);
		syncs = store_stats(f->s).syncs;
		assert_int_equal(poll(&disk, 1, 0), 0);
		fx[1] = archive((uint64_t)i + 1, 1000);
		assert_int_equal(store_begin(f->s, fx, 2, f->epoch), OK);
		assert_int_equal(store_archived_one(f->s, (uint64_t)i + 1,
						    see_one, &seen),
				 OK);
		if (i % 3 == 0)
			assert_int_equal(poll(&disk, 1, 60000), 1);
		if (i % 3 == 1)
			continue; /* closed in the middle of it */
		assert_int_equal(store_end(f->s), OK);
		assert_int_equal(poll(&disk, 1, 0), 0);
		assert_int_equal(store_stats(f->s).syncs, syncs + 1);
		assert_int_equal(store_stats(f->s).batches_durable, 1);
	}
	assert_int_equal(f->reopen(f), OK);
	assert_string_equal(buf_text(&f->seen), "1/7/0:a;");
	buf_fini(&seen);
}

/* The tables are written by a thread of their own: reading, and closing, in the
 * middle of that. */
static inline void test_a_thread_and_its_callers_do_not_wait_for_each_other(
	void **state)
{
	struct store_life *f = *state;
	static struct effect fx[2000];
	uint64_t next = 1;

	f->limits.threaded = true;
	for (int round = 0; round < 20; round++) {
		assert_int_equal(f->reopen(f), OK);
		for (size_t i = 0; i < ARRAY_LEN(fx); i += 2, next++) {
			fx[i] = line(next, next, "a");
			fx[i + 1] = archive(next, next);
		}
		assert_int_equal(
			store_apply(f->s, fx, ARRAY_LEN(fx), f->epoch, false),
			OK);
		assert_true(store_idle(f->s, 1)); /* it has begun */
		(void)usleep(500 * (useconds_t)round);
		if (round % 2 == 0)
			continue; /* close it in the middle of that */
		assert_int_equal(n_archived(f->s),
				 next > 10000 ? 10000 : next - 1);
		assert_stories(f, 3, "a;a;a;");
	}
	while (store_idle(f->s, 1))
		;
	assert_int_equal(store_idle(f->s, 1), false);
}

static inline void assert_story(struct store *s, uint64_t gtx, const char *want)
{
	struct buf seen;

	buf_init(&seen, &mem_heap);
	assert_int_equal(store_history(s, gtx, see_text, &seen), OK);
	assert_string_equal(buf_text(&seen), want);
	buf_fini(&seen);
}

/* Of one that runs and one that has ended. */
static inline void put_samples(struct store *s, uint64_t epoch)
{
	struct effect fx[2 * ARRAY_LEN(sentence_samples) + 1] = { 0 };
	size_t n = 0;

	for (size_t i = 0; i < ARRAY_LEN(sentence_samples); i++) {
		fx[n].type = fx[n + 1].type = FX_HISTORY;
		fx[n].history = sentence_sample_line(&sentence_samples[i]);
		fx[n + 1].history = fx[n].history;
		fx[n].history.gtx = 41;
		fx[n + 1].history.gtx = 42;
		n += 2;
	}
	fx[n++] = archive(42, 1000);
	assert_int_equal(store_apply(s, fx, n, epoch, true), OK);
}

static inline void check_samples(struct store *s)
{
	struct buf want;

	buf_init(&want, &mem_heap);
	for (size_t i = 0; i < ARRAY_LEN(sentence_samples); i++)
		buf_printf(&want, "%s;", sentence_samples[i].words);
	assert_story(s, 41, buf_text(&want));
	assert_story(s, 42, buf_text(&want));
	buf_fini(&want);
}

/* From the journal as from the tables. */
static inline void test_lines_come_back_as_words(void **state)
{
	struct store_life *f = *state;

	assert_int_equal(f->reopen(f), OK);
	put_samples(f->s, f->epoch);
	check_samples(f->s);
	while (store_idle(f->s, 1))
		;
	check_samples(f->s);
	assert_int_equal(f->reopen(f), OK);
	check_samples(f->s);
}

/* Wherever the lines before it and those of the end are kept. */
static inline void test_a_late_line_stands_last(void **state)
{
	struct store_life *f = *state;
	struct effect early[] = { line(7, 1, "a") };
	struct effect end[] = { line(7, 2, "b"), line(7, 3, "c"),
				archive(7, 3) };
	struct effect late[] = { line(7, 4, "d") };

	assert_int_equal(f->reopen(f), OK);
	assert_int_equal(store_apply(f->s, early, 1, f->epoch, true), OK);
	while (store_idle(f->s, 1))
		;
	assert_int_equal(store_apply(f->s, end, 3, f->epoch, true), OK);
	assert_story(f->s, 7, "a;b;c;");
	while (store_idle(f->s, 2))
		;
	assert_int_equal(store_apply(f->s, late, 1, f->epoch, true), OK);
	assert_story(f->s, 7, "a;b;c;d;");
	while (store_idle(f->s, 3))
		;
	assert_story(f->s, 7, "a;b;c;d;");
	assert_int_equal(f->reopen(f), OK);
	assert_story(f->s, 7, "a;b;c;d;");
}

/* ---- all of them ---- */

/* ---- lookups and callers' keys ---- */

/* Evicts transaction n, whose key has the hash 2n + 1 unless `hash` says otherwise. */
static inline int evict_key(struct store *s, uint64_t epoch, uint64_t n,
			    uint64_t hash, uint64_t ended_ms, bool durable)
{
	struct effect fx[] = { { .type = FX_PUT }, { .type = FX_DELETE } };
	struct buf body;
	int rc;

	buf_init(&body, &mem_heap);
	record_put_tombstone(&body, &(struct tombstone_record){
					    .status = GTX_COMMITTED,
					    .ended_wall_ms = ended_ms,
					    .business_key = BYTES("order") });
	fx[0].row = row_of_key(n, hash ? hash : 2 * n + 1, buf_bytes(&body));
	fx[1].row = (struct row){ .table = ROW_TOMBSTONE, .id = n };
	rc = store_apply(s, fx, 2, epoch, durable);
	buf_fini(&body);
	return rc;
}

#define LOOKUP_SUMMARY BYTES("[[[1,0,5,\"shop\"]]]") /* of transaction 7 */

/* For the transactions 1 to 31: bit n if the key of n is found, bit 32 + n for its outcome. */
static inline uint64_t look_up_all(struct store *s)
{
	struct recall questions[31];
	struct recalled answer;
	struct bytes error;
	uint64_t bits = 0;

	for (uint64_t n = 1; n <= ARRAY_LEN(questions); n++) {
		questions[n - 1] = (struct recall){ .gtx = n };
		questions[n - 1].keys[n % 2] = 2 * n + 1;
	}
	store_lookup_begin(s, questions, ARRAY_LEN(questions));
	if (store_lookup_end(s, &answer, &error) != OK)
		fail_msg("%.*s", (int)error.len, (const char *)error.data);
	for (size_t i = 0; i < answer.n_found; i++) {
		const struct effect *fx = &answer.found[i];

		if (fx->type == FX_PUT) {
			assert_true(row_is_key(&fx->row) && fx->row.id < 32);
			bits |= UINT64_C(1) << fx->row.id;
			continue;
		}
		assert_int_equal(fx->archive.status, GTX_COMMITTED);
		assert_int_equal(fx->archive.mark, END_GIVEN_UP);
		assert_true(fx->archive.summary.len == 0 ||
			    bytes_equal(fx->archive.summary, LOOKUP_SUMMARY));
		assert_int_equal(fx->archive.summary.len > 0,
				 fx->archive.gtx == 7);
		bits |= UINT64_C(1) << (32 + fx->archive.gtx);
	}
	return bits;
}

static inline void checkpoint_at(struct store *s, uint64_t wall_ms)
{
	while (store_idle(s, wall_ms))
		(void)usleep(200);
}

/* In the pending batches, while they are written, in the tables, and after a start. */
static inline void test_a_lookup_finds_a_record_wherever_it_is(void **state)
{
	struct store_life *l = *state;
	uint64_t want = 0;

	l->limits.threaded = true;
	assert_int_equal(l->reopen(l), OK);
	assert_false(store_has_keys(l->s));
	assert_int_equal(look_up_all(l->s), 0);
	for (uint64_t n = 1; n < 30; n++) {
		struct effect ended[] = { put(ROW_TOMBSTONE, n, n, "t"),
					  archive(n, 10) };

		if (n == 7)
			ended[1].archive.summary = LOOKUP_SUMMARY;
		assert_int_equal(store_apply(l->s, ended, 2, l->epoch, false),
				 OK);
		/* Two keys may have one hash. */
		assert_int_equal(
			evict_key(l->s, l->epoch, n, n == 9 ? 3 : 0, 10, true),
			OK);
		want |= (UINT64_C(1) << 32 | 1) << n;
		do
			assert_int_equal(look_up_all(l->s), want);
		while (n % 5 == 0 && store_idle(l->s, 1));
	}
	for (int i = 0; i < 2; i++) {
		assert_int_equal(l->reopen(l), OK);
		assert_string_equal(buf_text(&l->seen), "");
		assert_true(store_has_keys(l->s));
		assert_int_equal(look_up_all(l->s), want);
		checkpoint_at(l->s, 1);
		assert_int_equal(store_stats(l->s).keys, 29);
	}
}

static inline void test_keys_leave_by_age(void **state)
{
	const uint64_t day = 86400000, now = (uint64_t)time(NULL) * 1000;
	struct store_life *l = *state;
	struct store_stats stats;

	assert_int_equal(l->reopen(l), OK);
	store_keep_keys(l->s, day);
	for (uint64_t n = 1; n <= 7; n++) { /* one a minute */
		assert_int_equal(evict_key(l->s, l->epoch, n, 0,
					   now - (10 - n) * 60000, true),
				 OK);
		checkpoint_at(l->s, now);
	}
	stats = store_stats(l->s);
	assert_int_equal(look_up_all(l->s), 0xfe);
	assert_int_equal(stats.keys, 7);
	assert_int_equal(stats.oldest_key_ms, now - 9 * UINT64_C(60000));

	assert_int_equal(l->reopen(l), OK);
	store_keep_keys(l->s, day);
	checkpoint_at(l->s, now + day - 4 * UINT64_C(60000));
	assert_int_equal(look_up_all(l->s), 0xc0);
	checkpoint_at(l->s, now + day);
	assert_int_equal(look_up_all(l->s), 0);
	stats = store_stats(l->s);
	assert_int_equal(stats.keys, 0);

	assert_int_equal(l->reopen(l), OK);
	assert_false(store_has_keys(l->s));
	assert_int_equal(evict_key(l->s, l->epoch, 8, 0, now, true), OK);
	checkpoint_at(l->s, now);
	assert_int_equal(look_up_all(l->s), 0x100);
}

/* Asks within an inquiry until nothing waits. */
static inline void inquire_about_7(struct store *s, struct buf *seen)
{
	struct store_inquiry *mine = NULL;
	int rc;

	do {
		while (store_inquiry_waits(s, mine))
			(void)usleep(100);
		buf_clear(seen);
		store_inquire(s, &mine, false);
		rc = store_archived(s, 9, 3, see_page, seen);
		if (rc == OK)
			rc = store_history(s, 7, see_text, seen);
	} while (store_inquired(s));
	assert_int_equal(rc, OK);
	store_inquiry_end(s, &mine);
}

/* The reader's result is that of the same queries by a caller that waits. */
static inline void test_an_inquiry_sees_each_record_once(void **state)
{
	struct store_life *l = *state;
	struct store_inquiry *abandoned = NULL;
	struct buf want;

	l->limits.threaded = true;
	assert_int_equal(l->reopen(l), OK);
	assert_true(store_answers_fd(l->s) >= 0);
	buf_init(&want, &mem_heap);
	for (uint64_t n = 1; n <= 10; n++) {
		const struct effect fx[] = { line(7, n, n % 2 ? "odd" : "even"),
					     archive(n, 10) };

		assert_int_equal(store_apply(l->s, fx, 2, l->epoch, true), OK);
		buf_clear(&want);
		assert_int_equal(store_archived(l->s, 9, 3, see_page, &want),
				 OK);
		assert_int_equal(store_history(l->s, 7, see_text, &want), OK);
		do {
			inquire_about_7(l->s, &l->seen);
			assert_string_equal(buf_text(&l->seen),
					    buf_text(&want));
		} while (n % 3 == 0 && store_idle(l->s, 1));
	}
	assert_non_null(strstr(buf_text(&want), "8:order;7:order;6:order;"));
	store_inquire(l->s, &abandoned, false);
	(void)!store_archived(l->s, 0, 9, see_page, &want);
	(void)store_inquired(l->s);
	store_inquiry_end(l->s, &abandoned);
	buf_fini(&want);
}

/* ---- searches ---- */

static inline struct search_oracle *begin_searches(struct store_life *l,
						   uint64_t seed)
{
	static struct search_oracle o;

	memset(&o, 0, sizeof o);
	o.random = seed;
	l->limits.threaded = true;
	assert_int_equal(l->reopen(l), OK);
	return &o;
}

/* The time is late enough for the chores to be due, and too early to prune by age. */
static inline void checkpoint_all(struct store *s)
{
	while (store_idle(s, 2000))
		(void)poll(NULL, 0, 1);
}

/* In pending batches, during a checkpoint, in the tables, and after a restart. */
static inline void test_a_search_finds_what_brute_force_finds(void **state)
{
	struct store_life *l = *state;
	struct search_oracle *o = begin_searches(l, 1);
	struct store_reach reach;

	assert_int_equal(store_reach(l->s, &reach), OK);
	assert_int_equal(reach.archive_wall_ms + reach.audit_wall_ms, 0);
	for (int round = 0; round < 6; round++) {
		oracle_archive(o, l->s, l->epoch, round % 2 ? 1300 : 200);
		oracle_check(o, l->s, 6);
		(void)store_idle(l->s, 1);
		oracle_check(o, l->s, 6);
		checkpoint_all(l->s);
		if (round == 2)
			assert_int_equal(l->reopen(l), OK);
	}
	oracle_check(o, l->s, 100);
}

static inline void test_a_search_finds_nothing_that_was_pruned(void **state)
{
	struct store_life *l = *state;
	struct search_oracle *o;

	l->limits.archive_max = 1500;
	o = begin_searches(l, 2);
	for (int round = 0; round < 5; round++) {
		oracle_archive(o, l->s, l->epoch, 900);
		checkpoint_all(l->s);
	}
	assert_int_equal(oracle_note_pruned(o, l->s), 1500);
	oracle_check(o, l->s, 40);
}

/* Version 0.2.0 has no index, and leaves one as it is while it adds to the archive. */
static inline void test_a_search_finds_what_the_index_lacks(void **state)
{
	struct store_life *l = *state;
	struct search_oracle *o = begin_searches(l, 3);

	for (int round = 0; round < 2; round++) {
		checkpoint_all(l->s);
		if (round == 1)
			l->edit(l, "CREATE TABLE kept AS SELECT * FROM segment",
				"CREATE TABLE kept AS SELECT * FROM treaty_segment");
		assert_int_equal(l->reopen(l), OK);
		oracle_archive(o, l->s, l->epoch, 1200);
		checkpoint_all(l->s);
		if (round == 0)
			l->edit(l, "DROP TABLE segment",
				"DROP TABLE treaty_segment");
		else
			l->edit(l,
				"DELETE FROM segment; INSERT INTO segment SELECT * FROM kept",
				"DELETE FROM treaty_segment; INSERT INTO treaty_segment SELECT * FROM kept");
		assert_int_equal(l->reopen(l), OK);
		oracle_check(o, l->s, 10);
		oracle_archive(o, l->s, l->epoch, 100);
		checkpoint_all(l->s);
		oracle_check(o, l->s, 15);
	}
}

static inline bool count_found(void *ctx, const struct archive *a)
{
	(void)a;
	++*(size_t *)ctx;
	return true;
}

static inline size_t n_found(struct store *s, struct gtx_filter filter)
{
	size_t n = 0;

	filter.status = -1;
	filter.limit = SIZE_MAX;
	if (store_search(s, &filter, count_found, &n) != OK)
		fail_msg("%s", store_error(s));
	return n;
}

/* These fill more segments than a search lists at first, and than one checkpoint indexes. */
static inline void test_a_search_reaches_the_oldest_of_many_segments(
	void **state)
{
	struct store_life *l = *state;
	static struct effect fx[12000];
	static char long_name[20000];
	struct gtx_filter slow = { .age_ms_min = 6, .limit = 5, .status = -1 };
	size_t n = 0;

	(void)begin_searches(l, 0);
	memset(long_name, 'x', sizeof long_name - 1);
	for (size_t i = 0; i < ARRAY_LEN(fx); i++) {
		fx[i] = archive(i + 1, 1000 + i);
		fx[i].archive.summary = BYTES(
			"[null,\"a key so long that few of them fill a segment of the index\"]");
	}
	fx[0].archive.began_wall_ms = 1;
	fx[7000].archive.name = bytes_of(long_name);
	assert_int_equal(store_apply(l->s, fx, ARRAY_LEN(fx), l->epoch, true),
			 OK);
	for (int round = 0; round < 2; round++) {
		checkpoint_all(l->s);
		assert_int_equal(n_found(l->s, slow), 1);
		assert_int_equal(
			n_found(l->s,
				(struct gtx_filter){ .text = BYTES("XxX") }),
			1);
		assert_int_equal(
			n_found(l->s,
				(struct gtx_filter){ .text = BYTES("few") }),
			ARRAY_LEN(fx));
		if (round == 0)
			l->edit(l, "DELETE FROM segment",
				"DELETE FROM treaty_segment");
		assert_int_equal(l->reopen(l), OK);
	}
	/* The restart kept the index, and damage to that is no empty result. */
	l->edit(l, "UPDATE segment SET facts = substr(facts, 1, 3)",
		"UPDATE treaty_segment SET facts = substr(facts, 1, 3)");
	assert_int_equal(l->reopen(l), OK);
	assert_int_not_equal(store_search(l->s, &slow, count_found, &n), OK);
	assert_non_null(
		strstr(store_error(l->s), "the search index is damaged"));
}

#define STORE_CONTRACT(T)                                                      \
	T(test_a_store_gives_back_what_it_was_given),                          \
		T(test_an_epoch_that_is_over_is_refused_for_good),             \
		T(test_the_archive_is_bounded_by_count_and_age),               \
		T(test_the_audit_log_is_bounded_by_count_and_age),             \
		T(test_a_story_keeps_its_newest_lines),                        \
		T(test_attempts_go_first_from_a_long_story),                   \
		T(test_old_stories_go_but_those_of_the_unfinished_stay),       \
		T(test_who_finished_last_is_forgotten_last),                   \
		T(test_lines_come_back_as_words),                              \
		T(test_a_late_line_stands_last),                               \
		T(test_a_store_that_is_never_idle_keeps_to_its_limits),        \
		T(test_one_large_batch_keeps_to_the_limits),                   \
		T(test_a_lookup_finds_a_record_wherever_it_is),                \
		T(test_keys_leave_by_age),                                     \
		T(test_a_search_finds_what_brute_force_finds),                 \
		T(test_a_search_finds_nothing_that_was_pruned),                \
		T(test_a_search_finds_what_the_index_lacks),                   \
		T(test_a_search_reaches_the_oldest_of_many_segments),          \
		T(test_an_inquiry_sees_each_record_once),                      \
		T(test_a_batch_may_be_synced_meanwhile),                       \
		T(test_a_thread_and_its_callers_do_not_wait_for_each_other)

#endif
