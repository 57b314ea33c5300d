/* A crash at each write and sync while the archive is pruned: who is to be kept is there
 * with its whole story, and who is gone has left no line. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tc/store/sqlite/store_sqlite.h"
#include "tests/fakes/fault_vfs.h"

/* Transactions are numbered from 1, and each ends at the ms of its number. */
#define BATCHES UINT64_C(5)
#define EACH    UINT64_C(4) /* end in a batch */
#define KEPT    UINT64_C(6)
#define LINES   2    /* of a story: one a batch before the end, one with it */
#define DETAIL  3000 /* bytes */

enum limit { BY_COUNT, BY_AGE, BY_LINES };

struct world {
	enum limit limit;
	struct fault_vfs *disk;
	struct store *s;
	uint64_t epoch;
	uint64_t safe, tried;    /* the last that was promised, and handed in */
	uint64_t newest, oldest; /* as listed; 0: nobody */
};

static int ignore(void *ctx, const struct row *row)
{
	(void)ctx;
	(void)row;
	return OK;
}

static void start(struct world *w)
{
	struct store_sqlite_options o;

	store_sqlite_defaults(&o);
	o.path = "treaty.db";
	o.vfs = fault_vfs_name(w->disk);
	o.wal_pages_idle = 12;
	o.window_ms = 3600000;
	/* A small one: in a large one neighbours share a row, and go together. */
	o.archive_max = w->limit == BY_COUNT ? KEPT : 1000;
	if (w->limit == BY_AGE)
		o.archive_keep_ms = KEPT - 1;
	if (w->limit == BY_LINES)
		o.history_max = KEPT * LINES + EACH; /* these have begun */
	assert_int_equal(store_sqlite_new(&w->s, &mem_heap, &o), OK);
	assert_int_equal(store_load(w->s, ignore, NULL, &w->epoch), OK);
}

static struct bytes detail_of(uint64_t number, uint8_t *room)
{
	memset(room, 'a' + (int)number, DETAIL);
	return (struct bytes){ room, DETAIL };
}

static struct effect line(uint64_t number)
{
	return (struct effect){ .type = FX_HISTORY,
				.history = { .gtx = number,
					     .text = BYTES("a line") } };
}

/* The next ones end, and as many begin. */
static int batch(struct world *w)
{
	uint8_t rooms[EACH][DETAIL];
	struct effect fx[4 * EACH];
	size_t n = 0;
	int rc;

	for (size_t i = 0; i < EACH; i++) {
		uint64_t number = ++w->tried;

		if (number <= EACH)
			fx[n++] = line(number);
		fx[n++] = line(number);
		fx[n++] = line(number + EACH);
		fx[n++] = (struct effect){
			.type = FX_ARCHIVE,
			.archive = { .gtx = number,
				     .status = GTX_COMMITTED,
				     .ended_wall_ms = number,
				     .detail = detail_of(number, rooms[i]) },
		};
	}
	rc = store_apply(w->s, fx, n, w->epoch, true);
	if (rc != OK)
		return rc;
	w->safe = w->tried;
	while (store_idle(w->s, w->safe))
		continue;
	return store_fault(w->s);
}

/* ---- what is there ---- */

static bool see_next(void *ctx, const struct archive *a)
{
	struct world *w = ctx;

	if (w->newest == 0)
		w->newest = a->gtx;
	else
		assert_int_equal(a->gtx, w->oldest - 1);
	w->oldest = a->gtx;
	return true;
}

static void see_whole(void *ctx, const struct archive *a)
{
	uint8_t room[DETAIL];

	(void)ctx;
	assert_true(bytes_equal(a->detail, detail_of(a->gtx, room)));
}

static void count_line(void *ctx, const struct history *h)
{
	assert_true(bytes_equal(h->text, BYTES("a line")));
	(*(size_t *)ctx)++;
}

/* How many have their story. */
static uint64_t check_archive(struct world *w)
{
	uint64_t stories = 0;

	w->newest = w->oldest = 0;
	assert_int_equal(store_archived(w->s, 0, 1000, see_next, w), OK);
	assert_true(w->newest == w->safe || w->newest == w->tried);
	for (uint64_t number = 1; number <= w->newest; number++) {
		bool there = number >= w->oldest;
		size_t lines = 0;

		assert_int_equal(
			store_archived_one(w->s, number, see_whole, NULL),
			there ? OK : E_NOTFOUND);
		assert_int_equal(
			store_history(w->s, number, count_line, &lines), OK);
		if (w->limit == BY_LINES)
			assert_true(there);
		else
			assert_int_equal(lines > 0, there);
		if (lines > 0 || number + KEPT > w->newest)
			assert_int_equal(lines, LINES);
		stories += lines > 0;
	}
	return stories;
}

/* False: all was done before the n-th operation. */
static bool crash_at(enum limit limit, enum fault_loss loss, long n)
{
	struct world w = { .limit = limit, .disk = fault_vfs_new() };
	uint64_t random = (uint64_t)n + 1;
	int rc = OK;

	start(&w);
	fault_vfs_cut(w.disk, n);
	while (rc == OK && w.tried < BATCHES * EACH)
		rc = batch(&w);
	store_close(w.s);
	fault_vfs_restart(w.disk, loss, &random);

	start(&w);
	(void)check_archive(&w);
	w.tried = w.newest;
	for (int i = 0; i < 2; i++) /* and the limit holds again */
		assert_int_equal(batch(&w), OK);
	assert_int_equal(check_archive(&w), KEPT);
	store_close(w.s);
	fault_vfs_free(w.disk);
	return rc != OK;
}

static void crash_everywhere(enum limit limit)
{
	static const enum fault_loss losses[] = { FAULT_LOSE_NOTHING,
						  FAULT_LOSE_ALL,
						  FAULT_LOSE_SOME };

	for (size_t i = 0; i < ARRAY_LEN(losses); i++) {
		long n = FAULT_FIRST;

		while (crash_at(limit, losses[i], n))
			n += FAULT_STRIDE;
		assert_true(n > 100); /* the tables were written, too */
	}
}

static void test_a_crash_while_the_oldest_make_room(void **state)
{
	(void)state;
	crash_everywhere(BY_COUNT);
}

static void test_a_crash_while_those_too_old_go(void **state)
{
	(void)state;
	crash_everywhere(BY_AGE);
}

static void test_a_crash_while_stories_go(void **state)
{
	(void)state;
	crash_everywhere(BY_LINES);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_crash_while_the_oldest_make_room),
		cmocka_unit_test(test_a_crash_while_those_too_old_go),
		cmocka_unit_test(test_a_crash_while_stories_go),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
