/* Transactions, branches and tombstones share rows of the file: what comes and goes among
 * them must not touch their neighbours. */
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

#define FIRST  4081916520366000001u /* as numbers of a later life are */
#define N      3000
#define ROUNDS 40
#define BATCH  60
#define LONG   9000 /* bytes, the longest */

struct fixture {
	char dir[64], path[80];
	struct store *s;
	uint64_t epoch;
	uint64_t random;
	uint32_t put[N];  /* what its body says; 0: it is not there */
	uint32_t seen[N]; /* the same, as loaded */
	uint64_t last[3]; /* of each table */
	size_t n_seen, n_damaged;
};

static enum row_table table_of(size_t at)
{
	static const enum row_table tables[] = { ROW_GTX, ROW_BRANCH,
						 ROW_TOMBSTONE };

	return tables[at % 3];
}

static int set_up(void **state)
{
	struct fixture *f = calloc(1, sizeof *f);

	memcpy(f->dir, "/tmp/treaty-block-XXXXXX", 25);
	assert_non_null(mkdtemp(f->dir));
	(void)snprintf(f->path, sizeof f->path, "%s/treaty.db", f->dir);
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

static void see_nothing(struct fixture *f)
{
	memset(f->seen, 0, sizeof f->seen);
	memset(f->last, 0, sizeof f->last);
	f->n_seen = 0;
}

static int see(void *ctx, const struct row *row)
{
	struct fixture *f = ctx;

	assert_in_range(row->id, FIRST, FIRST + N - 1);
	assert_int_equal(row->table, table_of(row->id - FIRST));
	/* Who is older is forgotten first, so a start has to give them by age. */
	assert_true(row->id > f->last[(row->id - FIRST) % 3]);
	f->last[(row->id - FIRST) % 3] = row->id;
	assert_int_equal(row->gtx, row->id);
	assert_int_equal(row->status, 9);
	assert_true(row->body.len >= sizeof *f->seen);
	assert_int_equal(f->seen[row->id - FIRST], 0);
	memcpy(&f->seen[row->id - FIRST], row->body.data, sizeof *f->seen);
	f->n_seen++;
	return OK;
}

static int see_read(void *ctx, const struct row *row, bool sound)
{
	struct fixture *f = ctx;

	f->n_damaged += !sound;
	return see(ctx, row);
}

static int open_store(struct fixture *f, uint64_t window_ms)
{
	struct store_sqlite_options options;

	store_sqlite_defaults(&options);
	options.path = f->path;
	options.window_ms = window_ms;
	see_nothing(f);
	assert_int_equal(store_sqlite_new(&f->s, &mem_heap, &options), OK);
	return store_load(f->s, see, f, &f->epoch);
}

static void close_store(struct fixture *f)
{
	store_close(f->s);
	f->s = NULL;
}

/* Some come, among them some that are there, and some go, also some that are not. */
static void change(struct fixture *f, size_t around)
{
	static uint8_t bodies[BATCH][LONG];
	struct effect fx[BATCH];

	for (size_t i = 0; i < BATCH; i++) {
		size_t at = (around + random_next(&f->random) % 900) % N;
		uint32_t text = (uint32_t)random_next(&f->random) | 1;
		bool gone = random_next(&f->random) % 3 == 0;

		memcpy(bodies[i], &text, sizeof text);
		fx[i] = (struct effect){ .type = gone ? FX_DELETE : FX_PUT };
		fx[i].row = (struct row){ .table = table_of(at),
					  .id = FIRST + at,
					  .gtx = FIRST + at,
					  .status = 9 };
		/* Some are long now and short later. */
		fx[i].row.body = (struct bytes){
			bodies[i], 4 + text % (text % 8 == 1 ? LONG - 4 : 290)
		};
		f->put[at] = gone ? 0 : text;
	}
	assert_int_equal(store_apply(f->s, fx, BATCH, f->epoch, true), OK);
}

static size_t there(const struct fixture *f)
{
	size_t n = 0;

	for (size_t i = 0; i < N; i++)
		n += f->put[i] != 0;
	return n;
}

static void read_again(struct fixture *f, bool compact)
{
	struct store_reader *r;
	struct store_size size;
	struct buf error;
	bool whole;

	buf_init(&error, &mem_heap);
	see_nothing(f);
	assert_int_equal(store_reader_open(&r, &mem_heap, f->path, &error), OK);
	assert_int_equal(store_reader_rows(r, see_read, f, &whole), OK);
	assert_int_equal(store_reader_size(r, &size), OK);
	assert_int_equal(size.rows[ROW_GTX] + size.rows[ROW_BRANCH] +
				 size.rows[ROW_TOMBSTONE],
			 there(f));
	assert_true(whole);
	if (compact)
		assert_int_equal(
			store_reader_compact(r, NULL, &size.bytes, &size.free),
			OK);
	store_reader_close(r);
	buf_fini(&error);
}

static void test_each_is_what_was_put_last(void **state)
{
	struct fixture *f = *state;

	for (size_t round = 0; round < ROUNDS; round++) {
		assert_int_equal(open_store(f, round % 2 ? 0 : 2000), OK);
		assert_int_equal(f->n_seen, there(f));
		assert_memory_equal(f->seen, f->put, sizeof f->put);
		for (size_t i = 0; i < 5; i++)
			change(f, round * 70);
		close_store(f);
		read_again(f, round % 4 == 0);
		assert_memory_equal(f->seen, f->put, sizeof f->put);
	}
	assert_in_range(there(f), 500, N);
	assert_int_equal(f->n_damaged, 0);
}

static void sql(struct fixture *f, const char *text)
{
	sqlite3 *db;

	assert_int_equal(sqlite3_open(f->path, &db), SQLITE_OK);
	assert_int_equal(sqlite3_exec(db, text, NULL, NULL, NULL), SQLITE_OK);
	assert_int_equal(sqlite3_close(db), SQLITE_OK);
}

static void test_they_leave_nothing_behind(void **state)
{
	struct fixture *f = *state;
	struct effect fx[N];

	for (size_t i = 0; i < N; i++) {
		fx[i] = (struct effect){ .type = FX_PUT };
		fx[i].row =
			(struct row){ .table = table_of(i), .id = FIRST + i };
	}
	assert_int_equal(open_store(f, 0), OK);
	assert_int_equal(store_apply(f->s, fx, N, f->epoch, true), OK);
	for (size_t i = 0; i < N; i++)
		fx[i].type = FX_DELETE;
	assert_int_equal(store_apply(f->s, fx, N, f->epoch, true), OK);
	close_store(f);
	/* Fails if one is there. */
	sql(f, "CREATE TABLE none(n CHECK(n = 0));"
	       "INSERT INTO none SELECT count(*) FROM tombstone;"
	       "INSERT INTO none SELECT count(*) FROM branch;"
	       "INSERT INTO none SELECT count(*) FROM gtx;"
	       "DROP TABLE none");
	assert_int_equal(open_store(f, 0), OK);
	assert_int_equal(f->n_seen, 0);
}

static void test_a_damaged_row_stops_the_start(void **state)
{
	struct fixture *f = *state;

	assert_int_equal(open_store(f, 0), OK);
	change(f, 0);
	close_store(f);
	sql(f, "UPDATE tombstone SET body = body || x'01'");
	assert_int_equal(open_store(f, 0), E_CORRUPT);
	assert_non_null(strstr(store_error(f->s), "of table tombstone is"));
}

/* By the id that sqlite3 shows. */
static void test_a_damaged_row_that_stands_alone_is_named(void **state)
{
	static const uint8_t body[LONG];
	struct effect fx = { .type = FX_PUT };
	struct fixture *f = *state;

	fx.row = (struct row){ .table = ROW_GTX,
			       .id = 42,
			       .body = { body, sizeof body } };
	assert_int_equal(open_store(f, 0), OK);
	assert_int_equal(store_apply(f->s, &fx, 1, f->epoch, true), OK);
	close_store(f);
	sql(f, "UPDATE gtx SET status = 2");
	assert_int_equal(open_store(f, 0), E_CORRUPT);
	assert_non_null(strstr(store_error(f->s), "row -42 of table gtx is"));
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_each_is_what_was_put_last),
		T(test_they_leave_nothing_behind),
		T(test_a_damaged_row_stops_the_start),
		T(test_a_damaged_row_that_stands_alone_is_named),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
