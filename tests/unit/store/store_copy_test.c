/* Copying a store into an empty one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "tc/store/copy.h"
#include "tc/store/sqlite/store_sqlite.h"
#include "tc/store/store_impl.h"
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
	options.any_state = true;
	assert_int_equal(store_sqlite_new(&s, &mem_heap, &options), OK);
	return s;
}

/* What every store keeps, and `n` more entries of each kind. */
static int set_up_with(void **state, uint64_t n)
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
	for (uint64_t i = 100; i < 100 + n; i++) {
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

/* More than a page. */
static int set_up(void **state)
{
	return set_up_with(state, 1200);
}

static int set_up_small(void **state)
{
	return set_up_with(state, 0);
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

/* ---- moves ---- */

static void reopen(struct fixture *f)
{
	store_close(f->from);
	store_close(f->to);
	f->from = open_store(f, "old.db");
	f->to = open_store(f, "new.db");
	buf_clear(&f->error);
}

/* Loads the store as treatyd does. */
static bool runs(struct fixture *f, const char *name)
{
	struct store_sqlite_options options;
	struct store *s;
	char path[64];
	int rc;

	reopen(f);
	store_sqlite_defaults(&options);
	(void)snprintf(path, sizeof path, "%s/%s", f->dir, name);
	options.path = path;
	assert_int_equal(store_sqlite_new(&s, &mem_heap, &options), OK);
	buf_clear(&f->seen);
	rc = store_load(s, see, &f->seen, &f->epoch);
	store_close(s);
	if (rc == OK) /* pending rows come last */
		assert_int_equal(f->seen.len, strlen(FILLED));
	else
		assert_int_equal(rc, E_INVALID);
	return rc == OK;
}

static int move(struct fixture *f)
{
	return store_move(f->from, f->to,
			  "pg://db/x?sslpassword=y&schema=z&a=b", &mem_heap,
			  NULL, NULL, &f->copied, &f->error);
}

static struct store_ops crashing_ops;
static const struct store_ops *real_ops;
static int relabels_left;

/* The crash comes just after the write, whose result the caller never learns. */
static int relabel_and_crash(struct store *s,
			     const struct store_identity *identity)
{
	int rc = real_ops->relabel(s, identity);

	return --relabels_left == 0 ? E_IO : rc;
}

static void crash_after(struct fixture *f, int relabels)
{
	real_ops = f->from->ops;
	crashing_ops = *real_ops;
	crashing_ops.relabel = relabel_and_crash;
	f->from->ops = f->to->ops = &crashing_ops;
	relabels_left = relabels;
}

static void test_a_move_seals_its_source_and_a_copy_does_not(void **state)
{
	struct fixture *f = *state;
	const struct store_identity *old, *new;

	assert_int_equal(copy(f), OK);
	assert_true(runs(f, "old.db"));
	store_close(f->to);
	f->to = open_store(f, "moved.db");
	assert_int_equal(move(f), OK);
	old = store_identity(f->from);
	new = store_identity(f->to);
	assert_true(old->id != 0 && new->id == old->id);
	assert_true(new->generation > old->generation);
	assert_string_equal(old->moved_to, "pg://db/x?schema=z");
	assert_false(runs(f, "old.db"));
	assert_true(runs(f, "moved.db"));

	store_close(f->to);
	f->to = open_store(f, "second.db");
	assert_int_equal(move(f), E_STATE);
	assert_non_null(strstr(buf_text(&f->error), "moved it to pg://db/x"));
}

static void test_no_crash_of_a_move_leaves_two_stores_or_none(void **state)
{
	/* The target is marked, then has everything; the source is sealed; the target is
	 * active. */
	static const bool old_runs[] = { true, true, false, false };
	static const bool new_runs[] = { false, false, false, true };

	for (int i = 0; i < 4; i++) {
		struct fixture *f = *state;

		crash_after(f, i + 1);
		assert_int_equal(move(f), E_IO);
		assert_int_equal(runs(f, "old.db"), old_runs[i]);
		assert_int_equal(runs(f, "new.db"), new_runs[i]);
		assert_int_equal(move(f), i == 2 ? OK : E_STATE);
		assert_int_equal(runs(f, "old.db"), old_runs[i]);
		assert_int_equal(runs(f, "new.db"), !old_runs[i]);
		assert_int_equal(tear_down(state), 0);
		assert_int_equal(set_up_small(state), 0);
	}
}

static void test_unsealing_disables_the_copy_first(void **state)
{
	struct fixture *f = *state;

	assert_int_equal(move(f), OK);
	reopen(f);
	crash_after(f, 1);
	assert_int_equal(store_unseal(f->from, f->to, &f->error), E_IO);
	assert_false(runs(f, "old.db"));
	assert_false(runs(f, "new.db"));
	assert_int_equal(store_unseal(f->from, f->to, &f->error), OK);
	assert_true(runs(f, "old.db"));
	assert_int_equal(move(f), E_STATE);
	assert_false(runs(f, "new.db"));
}

static void test_a_used_or_foreign_copy_unseals_nothing(void **state)
{
	struct fixture *f = *state;
	const struct effect fx = put(ROW_META, 1, 0, "more numbers");

	assert_int_equal(move(f), OK);
	assert_int_equal(store_apply(f->to, &fx, 1, 1, true), OK);
	reopen(f);
	assert_int_equal(store_unseal(f->from, f->to, &f->error), E_STATE);
	assert_non_null(strstr(buf_text(&f->error), "has run on the copy"));
	reopen(f);
	store_close(f->to);
	f->to = open_store(f, "foreign.db");
	assert_int_equal(store_unseal(f->from, f->to, &f->error), E_STATE);
	assert_non_null(strstr(buf_text(&f->error), "is not the copy"));
	assert_false(runs(f, "old.db"));
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
#define SMALL(name)                                                            \
	cmocka_unit_test_setup_teardown(name, set_up_small, tear_down)
	const struct CMUnitTest tests[] = {
		T(test_a_copy_has_everything),
		T(test_what_is_there_is_not_mixed_with_it),
		T(test_a_copy_that_was_stopped_has_no_numbers),
		SMALL(test_a_move_seals_its_source_and_a_copy_does_not),
		SMALL(test_no_crash_of_a_move_leaves_two_stores_or_none),
		SMALL(test_unsealing_disables_the_copy_first),
		SMALL(test_a_used_or_foreign_copy_unseals_nothing),
	};

	return cmocka_run_group_tests_name("store_copy", tests, NULL, NULL);
}
