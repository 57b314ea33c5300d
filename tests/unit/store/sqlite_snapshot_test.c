/* Copies of a local store that a thread keeps writing, checkpointing and rotating. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "tc/store/sqlite/sqlite_snapshot.h"
#include "tc/store/sqlite/store_sqlite.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#define ROWS   500
#define COPIES 20

static char folder[64], source[96], copy[96];
static struct store *store;
static uint64_t epoch;
static _Atomic uint64_t acknowledged;
static atomic_bool over;

static struct store *open_store(const char *path, bool threaded)
{
	struct store_sqlite_options options;
	struct store *s;

	store_sqlite_defaults(&options);
	options.path = path;
	options.threaded = threaded;
	options.window_ms = threaded ? 100 : 0;
	options.wal_pages_max = 4;
	assert_int_equal(store_sqlite_new(&s, &mem_heap, &options), OK);
	return s;
}

/* Batch n puts n into row n modulo ROWS. */
static void write_batch(void)
{
	const uint64_t n = acknowledged + 1;
	uint8_t body[1000] = { 0 };
	const struct effect put = { .type = FX_PUT,
				    .row = { .table = ROW_MACHINE,
					     .id = 1 + n % ROWS,
					     .gtx = n,
					     .body = { body, sizeof body } } };

	REQUIRE(store_apply(store, &put, 1, epoch, true) == OK);
	acknowledged = n;
}

static void *write_on(void *unused)
{
	while (!over)
		write_batch();
	return unused;
}

struct found {
	uint64_t rows, lowest, highest;
};

static int note_row(void *ctx, const struct row *row)
{
	struct found *f = ctx;

	if (f->rows++ == 0 || row->gtx < f->lowest)
		f->lowest = row->gtx;
	if (row->gtx > f->highest)
		f->highest = row->gtx;
	return OK;
}

static void start(bool threaded)
{
	struct found none = { 0 };

	store = open_store(source, threaded);
	assert_int_equal(store_load(store, note_row, &none, &epoch), OK);
	write_batch();
}

static int set_up(void **state)
{
	(void)state;
	(void)snprintf(folder, sizeof folder, "/tmp/treaty-snapshot-XXXXXX");
	assert_non_null(mkdtemp(folder));
	(void)snprintf(source, sizeof source, "%s/treaty.db", folder);
	(void)snprintf(copy, sizeof copy, "%s/copy.db", folder);
	acknowledged = 0;
	over = false;
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	store_close(store);
	sqlite_remove_files(source);
	sqlite_remove_files(copy);
	return rmdir(folder);
}

/* False: the copy failed or does not load, which the caller may repeat. One that loads is the
 * state after some batch, and no older than the call. */
static bool take_copy(void)
{
	const uint64_t before = acknowledged;
	struct found f = { 0 };
	struct buf error;
	struct store *s;
	uint64_t ignored;
	int rc;

	buf_init(&error, &mem_heap);
	rc = sqlite_snapshot(source, copy, &error);
	buf_fini(&error);
	if (rc == E_AGAIN)
		return false;
	assert_int_equal(rc, OK);
	s = open_store(copy, false);
	rc = store_load(s, note_row, &f, &ignored);
	store_close(s);
	if (rc == E_CORRUPT)
		return false;
	assert_int_equal(rc, OK);
	assert_true(f.highest >= before);
	assert_int_equal(f.rows, f.highest < ROWS ? f.highest : ROWS);
	assert_int_equal(f.highest - f.lowest + 1, f.rows);
	assert_true(sqlite_is_one_file(copy));
	return true;
}

static void test_a_busy_store_is_copied_as_of_one_batch(void **state)
{
	pthread_t writer;
	int good = 0;

	(void)state;
	start(true);
	assert_int_equal(pthread_create(&writer, NULL, write_on, NULL), 0);
	for (int i = 0; i < COPIES; i++)
		good += take_copy();
	over = true;
	assert_int_equal(pthread_join(writer, NULL), 0);
	assert_true(good >= COPIES / 2);
}

static void test_a_stopped_store_is_copied(void **state)
{
	(void)state;
	start(false);
	assert_true(take_copy());
	write_batch();
	store_close(store);
	store = NULL;
	assert_true(take_copy());
}

/* The checkpoint sequence number in the WAL's header. */
static uint32_t wal_round(void)
{
	char path[128];
	uint32_t number;
	int fd;

	(void)snprintf(path, sizeof path, "%s-wal", source);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	assert_int_equal(pread(fd, &number, sizeof number, 12), sizeof number);
	assert_int_equal(close(fd), 0);
	return number;
}

static void test_the_wal_does_not_start_over_during_a_copy(void **state)
{
	int lock = open(folder, O_RDONLY | O_CLOEXEC);
	uint32_t round;

	(void)state;
	start(false);
	assert_int_equal(flock(lock, LOCK_SH), 0);
	write_batch();
	round = wal_round();
	for (int i = 0; i < 10; i++)
		write_batch();
	assert_int_equal(wal_round(), round);
	assert_int_equal(close(lock), 0);
	for (int i = 0; i < 10; i++)
		write_batch();
	assert_int_not_equal(wal_round(), round);
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_a_busy_store_is_copied_as_of_one_batch),
		T(test_a_stopped_store_is_copied),
		T(test_the_wal_does_not_start_over_during_a_copy),
	};
#undef T

	return cmocka_run_group_tests(tests, NULL, NULL);
}
