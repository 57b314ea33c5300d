/* The end of a real file, written through the page cache and past it in turns. */
#include "tc/store/journal/tail.h"

#include "base/hash.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

/* The usual way to a file, which counts. */
struct fixture {
	sqlite3_file base;
	char path[32];
	int fd, direct;
	unsigned writes, syncs;
	struct tail tail;
	struct buf put; /* since tail_begin() */
	uint64_t random;
};

static int file_write(sqlite3_file *file, const void *p, int n,
		      sqlite3_int64 at)
{
	struct fixture *f = CONTAINER_OF(file, struct fixture, base);

	f->writes++;
	return pwrite(f->fd, p, (size_t)n, at) == n ? SQLITE_OK
						    : SQLITE_IOERR_WRITE;
}

static int file_sync(sqlite3_file *file, int flags)
{
	struct fixture *f = CONTAINER_OF(file, struct fixture, base);

	(void)flags;
	f->syncs++;
	return fdatasync(f->fd) == 0 ? SQLITE_OK : SQLITE_IOERR_FSYNC;
}

static int file_size(sqlite3_file *file, sqlite3_int64 *size)
{
	struct stat st;

	assert_int_equal(
		fstat(CONTAINER_OF(file, struct fixture, base)->fd, &st), 0);
	*size = st.st_size;
	return SQLITE_OK;
}

static const sqlite3_io_methods methods = { .xWrite = file_write,
					    .xSync = file_sync,
					    .xFileSize = file_size };

static void begin(struct fixture *f, int direct)
{
	tail_begin(&f->tail, &f->base, direct);
	buf_clear(&f->put);
}

/* In the build's folder: /tmp is often in memory. On a file system without direct writes
 * another descriptor stands in for them. */
static int set_up(void **state)
{
	struct fixture *f = mem_alloc(&mem_heap, sizeof *f);
	struct statfs fs;

	*f = (struct fixture){ .base = { &methods },
			       .path = "tail-XXXXXX",
			       .random = 1 };
	f->fd = mkstemp(f->path);
	assert_int_equal(fstatfs(f->fd, &fs), 0);
	f->direct = tail_open_direct(f->path);
	assert_int_equal(f->direct >= 0,
			 sysconf(_SC_PAGESIZE) == 4096 &&
				 (fs.f_type == EXT4_SUPER_MAGIC ||
				  fs.f_type == XFS_SUPER_MAGIC));
	if (f->direct < 0)
		f->direct = open(f->path, O_WRONLY | O_DSYNC | O_CLOEXEC);
	buf_init(&f->put, &mem_heap);
	assert_int_equal(tail_init(&f->tail, &mem_heap), SQLITE_OK);
	begin(f, f->direct);
	*state = f;
	return 0;
}

static int tear_down(void **state)
{
	struct fixture *f = *state;

	tail_fini(&f->tail);
	buf_fini(&f->put);
	assert_int_equal(close(f->direct), 0);
	assert_int_equal(close(f->fd), 0);
	assert_int_equal(unlink(f->path), 0);
	mem_free(&mem_heap, f);
	return 0;
}

static void put(struct fixture *f, size_t n)
{
	size_t at = f->put.len;

	for (size_t i = 0; i < n; i++)
		buf_put_u8(&f->put, (uint8_t)(random_next(&f->random) | 1));
	assert_int_equal(
		tail_put(&f->tail, (struct bytes){ f->put.data + at, n }),
		SQLITE_OK);
}

/* Reading brings all of it into the page cache, as a backup would. */
static void assert_all_is_there(struct fixture *f)
{
	uint8_t *got = mem_alloc(&mem_heap, f->put.len);

	assert_int_equal(pread(f->fd, got, f->put.len, 0), f->put.len);
	assert_int_equal(memcmp(got, f->put.data, f->put.len), 0);
	mem_free(&mem_heap, got);
}

static void assert_all_is_on_the_disk(struct fixture *f)
{
	assert_int_equal(posix_fadvise(f->fd, 0, 0, POSIX_FADV_DONTNEED), 0);
	assert_all_is_there(f);
}

/* So that the file has room. */
static void put_much_and_sync(struct fixture *f)
{
	put(f, 100000);
	assert_int_equal(tail_sync(&f->tail), SQLITE_OK);
	f->writes = f->syncs = 0;
}

static void test_both_ways_in_any_order_leave_what_was_put(void **state)
{
	static const size_t most[] = { 1, 300, 300, 300, 5000, 5000, 140000 };
	struct fixture *f = *state;

	for (int step = 1; step <= 600; step++) {
		uint64_t choice = random_next(&f->random);
		size_t n = most[choice % ARRAY_LEN(most)];

		if (step % 100 == 0)
			begin(f, f->direct);
		put(f, 1 + (size_t)(random_next(&f->random) % n));
		if (choice % 4 == 0) {
			assert_int_equal(tail_write(&f->tail), SQLITE_OK);
			assert_all_is_there(f);
			continue;
		}
		assert_int_equal(tail_sync(&f->tail), SQLITE_OK);
		if (choice % 4 == 1)
			assert_all_is_on_the_disk(f);
		else if (choice % 4 == 2)
			assert_all_is_there(f);
	}
}

static void test_an_end_at_any_border_is_written(void **state)
{
	static const size_t borders[] = { 4096, 65536, 131072 };
	struct fixture *f = *state;

	for (size_t i = 0; i < 3 * ARRAY_LEN(borders); i++) {
		begin(f, f->direct);
		put(f, borders[i / 3] + i % 3 - 1);
		for (int more = 0; more < 3; more++) {
			assert_int_equal(tail_sync(&f->tail), SQLITE_OK);
			assert_all_is_on_the_disk(f);
			put(f, 1);
		}
	}
}

static void test_only_a_sync_with_nothing_cached_goes_direct(void **state)
{
	struct fixture *f = *state;

	put_much_and_sync(f);
	for (int i = 0; i < 20; i++) {
		put(f, 500);
		assert_int_equal(tail_sync(&f->tail), SQLITE_OK);
	}
	assert_int_equal(f->writes, 0);
	/* Each of them was its own sync. */
	assert_int_equal(fcntl(f->direct, F_GETFL) & O_DSYNC, O_DSYNC);
	assert_int_equal(f->syncs, 0);

	put(f, 10);
	assert_int_equal(tail_write(&f->tail), SQLITE_OK);
	put(f, 10);
	assert_int_equal(tail_sync(&f->tail), SQLITE_OK);
	assert_int_equal(f->syncs, 1);

	put(f, 10);
	assert_int_equal(tail_sync(&f->tail), SQLITE_OK);
	assert_int_equal(f->writes, 2);
	assert_all_is_on_the_disk(f);
}

/* A direct write makes only itself durable. */
static void test_whatever_went_through_the_cache_is_synced(void **state)
{
	struct fixture *f = *state;
	unsigned direct = 0;

	/* Also what was in the file before. */
	put_much_and_sync(f);
	begin(f, f->direct);
	put(f, 10);
	assert_int_equal(tail_sync(&f->tail), SQLITE_OK);
	assert_int_equal(f->syncs, 1);

	for (int step = 1; step <= 400; step++) {
		f->writes = f->syncs = 0;
		put(f, step % 50 == 0 ? 70000 : 3000);
		if (step % 7 == 0)
			assert_int_equal(tail_write(&f->tail), SQLITE_OK);
		if (step % 90 == 0)
			assert_int_equal(tail_amend(&f->tail, BYTES("head")),
					 SQLITE_OK);
		assert_int_equal(tail_sync(&f->tail), SQLITE_OK);
		assert_int_equal(f->syncs, f->writes > 0);
		direct += f->writes == 0;
	}
	assert_true(direct > 200);
}

/* A sync that is asked again may say yes for what the first one has lost. */
static void test_a_direct_write_that_may_have_synced_fails_for_good(
	void **state)
{
	struct fixture *f = *state;
	int full = open("/dev/full", O_WRONLY | O_CLOEXEC), broken[2];

	assert_true(full >= 0);
	assert_int_equal(pipe2(broken, O_CLOEXEC), 0);
	for (int i = 0; i < 2; i++) {
		begin(f, i ? broken[1] : full);
		put_much_and_sync(f);
		put(f, 500);
		assert_int_equal(tail_sync(&f->tail),
				 i ? SQLITE_IOERR_FSYNC : SQLITE_FULL);
		assert_int_equal(f->writes + f->syncs, 0);
	}
	assert_int_equal(close(full) | close(broken[0]) | close(broken[1]), 0);
}

static void test_a_direct_write_that_is_refused_is_made_the_usual_way(
	void **state)
{
	struct fixture *f = *state;
	int refuses = open(f->path, O_RDONLY | O_CLOEXEC);

	assert_true(refuses >= 0);
	begin(f, refuses);
	put_much_and_sync(f);
	put(f, 500);
	assert_int_equal(tail_sync(&f->tail), SQLITE_OK);
	assert_int_equal(f->writes, 1);
	assert_int_equal(f->syncs, 1);
	assert_all_is_on_the_disk(f);

	/* If that fails as well, there is no sync that could hide it. */
	begin(f, refuses);
	put_much_and_sync(f);
	assert_int_equal(dup2(refuses, f->fd), f->fd);
	put(f, 500);
	assert_int_equal(tail_sync(&f->tail), SQLITE_IOERR_WRITE);
	assert_int_equal(f->syncs, 0);
	assert_int_equal(close(refuses), 0);
}

static void test_what_was_amended_stays(void **state)
{
	static const size_t lengths[] = { 10, 10000 };
	struct fixture *f = *state;

	for (size_t i = 0; i < ARRAY_LEN(lengths); i++) {
		begin(f, f->direct);
		put(f, lengths[i]);
		assert_int_equal(tail_sync(&f->tail), SQLITE_OK);
		assert_int_equal(tail_amend(&f->tail, BYTES("head")),
				 SQLITE_OK);
		memcpy(f->put.data, "head", 4);
		assert_all_is_there(f);
		put(f, 10);
		assert_int_equal(tail_sync(&f->tail), SQLITE_OK);
		assert_all_is_on_the_disk(f);
	}
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_both_ways_in_any_order_leave_what_was_put),
		TEST(test_an_end_at_any_border_is_written),
		TEST(test_only_a_sync_with_nothing_cached_goes_direct),
		TEST(test_whatever_went_through_the_cache_is_synced),
		TEST(test_a_direct_write_that_may_have_synced_fails_for_good),
		TEST(test_a_direct_write_that_is_refused_is_made_the_usual_way),
		TEST(test_what_was_amended_stays),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
