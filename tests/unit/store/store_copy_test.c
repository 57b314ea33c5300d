/* Copying a store into an empty one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "tc/store/copy.h"
#include "tc/store/sqlite/store_sqlite.h"
#include "tests/fakes/store_contract.h"

struct fixture {
	char dir[32];
	struct store *from, *to;
	struct store_copied copied;
	struct buf error, seen;
	uint64_t epoch;
	int ticks; /* until it is enough; 0: never */
};

static struct store *open_store(struct fixture *f, const char *name)
{
	struct store_sqlite_options options;
	struct store *s;
	char path[64];

	store_sqlite_defaults(&options);
	(void)snprintf(path, sizeof path, "%s/%s", f->dir, name);
	options.path = path;
	assert_int_equal(store_sqlite_new(&s, &mem_heap, &options), OK);
	return s;
}

/* What every store keeps, and more than a page of each kind. */
static int set_up(void **state)
{
	struct fixture *f = mem_alloc(&mem_heap, sizeof *f);
	struct store *s;

	memcpy(f->dir, "/tmp/treaty-copy-XXXXXX", 24);
	assert_non_null(mkdtemp(f->dir));
	buf_init(&f->error, &mem_heap);
	buf_init(&f->seen, &mem_heap);
	s = open_store(f, "old.db");
	assert_int_equal(store_load(s, see, &f->seen, &f->epoch), OK);
	fill(s, f->epoch);
	for (uint64_t i = 100; i < 1300; i++) {
		struct effect fx[] = { line(i, i, "a"), archive(i, i),
				       audit("x", i) };

		assert_int_equal(store_apply(s, fx, 3, f->epoch, false), OK);
	}
	store_close(s);
	f->from = open_store(f, "old.db");
	f->to = open_store(f, "new.db");
	*state = f;
	return 0;
}

static int tear_down(void **state)
{
	struct fixture *f = *state;
	char line[64];

	store_close(f->from);
	store_close(f->to);
	(void)snprintf(line, sizeof line, "rm -r %s", f->dir);
	assert_int_equal(system(line), 0);
	buf_fini(&f->error);
	buf_fini(&f->seen);
	mem_free(&mem_heap, f);
	return 0;
}

static bool tick(void *ctx, const struct store_copied *copied)
{
	struct fixture *f = ctx;

	(void)copied;
	return --f->ticks != 0;
}

static int copy(struct fixture *f)
{
	return store_copy(f->from, f->to, &mem_heap, tick, f, &f->copied,
			  &f->error);
}

static void test_a_copy_has_everything(void **state)
{
	struct fixture *f = *state;

	assert_int_equal(copy(f), OK);
	assert_int_equal(f->copied.rows, 6);
	assert_int_equal(f->copied.archived, 1201);
	assert_int_equal(f->copied.history, 1202);
	assert_int_equal(f->copied.audits, 1200);
	store_close(f->to);
	f->to = open_store(f, "new.db");
	assert_int_equal(store_load(f->to, see, &f->seen, &f->epoch), OK);
	assert_string_equal(buf_text(&f->seen), FILLED);
	check_people_tables(f->to);
	assert_int_equal(n_archived(f->to), 1201);
	assert_audits(f->to, 0, 2, "1200 x 1299;1199 x 1298;");
	assert_audits(f->to, 3, 9, "2 x 101;1 x 100;");
}

static void test_what_is_there_is_not_mixed_with_it(void **state)
{
	struct fixture *f = *state;

	store_close(f->to);
	f->to = open_store(f, "new.db");
	assert_int_equal(store_load(f->to, see, &f->seen, &f->epoch), OK);
	fill(f->to, f->epoch);
	store_close(f->to);
	f->to = open_store(f, "new.db");
	assert_int_equal(copy(f), E_STATE);
	assert_non_null(strstr(buf_text(&f->error), "not empty"));
}

/* Numbers come last, and without them no coordinator starts. */
static void test_a_copy_that_was_stopped_has_no_numbers(void **state)
{
	struct fixture *f = *state;

	f->ticks = 3;
	assert_int_equal(copy(f), E_CLOSED);
	assert_string_equal(buf_text(&f->error), "stopped");
	store_close(f->to);
	f->to = open_store(f, "new.db");
	assert_int_equal(store_load(f->to, see, &f->seen, &f->epoch), OK);
	assert_null(strstr(buf_text(&f->seen), "0/1/0:meta;"));
	assert_non_null(strstr(buf_text(&f->seen), "1/7/0:new;"));
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_a_copy_has_everything),
		T(test_what_is_there_is_not_mixed_with_it),
		T(test_a_copy_that_was_stopped_has_no_numbers),
	};

	return cmocka_run_group_tests_name("store_copy", tests, NULL, NULL);
}
