/* A journal's file grows ahead of its frames, by zeros: seldom, and at nobody's cost. And
 * its marks tell damage from a torn end. */
#include "tc/store/journal/journal.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <sqlite3.h>

#include "tests/fakes/fault_vfs.h"

#define KEY  77
#define BODY 1000 /* bytes */

static struct store_stats stats;

static struct journal *open_on(struct fault_vfs *v, bool make)
{
	struct journal *j = NULL;
	struct list none;

	list_init(&none);
	assert_int_equal(journal_open(&j, &mem_heap, fault_vfs_name(v), "db",
				      make, &stats),
			 SQLITE_OK);
	if (make)
		assert_int_equal(journal_renew(j, KEY, &none), SQLITE_OK);
	return j;
}

/* True: it is durable. */
static bool write_batch(struct journal *j, uint64_t number)
{
	struct batch *f = batch_new(&mem_heap, number, 1, BODY);
	bool durable;

	assert_non_null(f);
	for (size_t i = 0; i < BODY; i++)
		buf_put_u8(&f->bytes, (uint8_t)(number | 1));
	durable = journal_append(j, f) == SQLITE_OK &&
		  journal_sync(j) == SQLITE_OK &&
		  journal_put_marker(j, number) == SQLITE_OK;
	batch_free(f);
	return durable;
}

static int check_batch(void *ctx, struct batch *f)
{
	(void)ctx;
	assert_int_equal(batch_body(f).len, BODY);
	assert_int_equal(batch_body(f).data[BODY - 1],
			 (uint8_t)(f->number | 1));
	batch_free(f);
	return SQLITE_OK;
}

/* The last turn that a start finds, if the tables have those up to `last`. */
static uint64_t last_batch(struct fault_vfs *v, uint64_t last)
{
	struct journal *j = open_on(v, false);

	assert_int_equal(journal_read(j, KEY, &last, check_batch, NULL),
			 SQLITE_OK);
	journal_close(j);
	return last;
}

static void test_few_syncs_find_a_file_that_has_grown(void **state)
{
	static const char *const files[] = { "db-turns1", "db-turns2",
					     "db-turns3" };
	const size_t batches = 1000; /* in each */
	struct fault_vfs *v = fault_vfs_new();
	struct journal *j = open_on(v, true);
	uint64_t number = 0;

	(void)state;
	for (size_t round = 0; round <= ARRAY_LEN(files); round++) {
		const char *file = files[round % ARRAY_LEN(files)];
		size_t grown = 0;

		for (size_t i = 0; i < batches; i++) {
			size_t before = fault_vfs_size(v, file);

			assert_true(write_batch(j, ++number));
			grown += fault_vfs_size(v, file) != before;
		}
		assert_in_range(grown, 0, round < ARRAY_LEN(files) ? 20 : 0);
		assert_in_range(fault_vfs_size(v, file), batches * BODY,
				batches * BODY * 3 / 2);
		assert_int_equal(journal_switch(j), SQLITE_OK);
	}
	journal_close(j);
	assert_int_equal(last_batch(v, 2 * batches), number);
	fault_vfs_free(v);
}

/* False: there is no n-th step. */
static bool break_at(long n, bool disk_full, enum fault_loss loss)
{
	const uint64_t batches = 40;
	struct fault_vfs *v = fault_vfs_new();
	struct journal *j = open_on(v, true);
	uint64_t safe = 0, random = (uint64_t)n;

	if (disk_full)
		fault_vfs_fail(v, n, SQLITE_FULL);
	else
		fault_vfs_cut(v, n);
	while (safe < batches && write_batch(j, safe + 1))
		safe++;
	journal_close(j);
	fault_vfs_restart(v, loss, &random);
	assert_in_range(last_batch(v, 0), safe, safe + 1);
	fault_vfs_free(v);
	return safe < batches;
}

static void test_nothing_durable_is_lost_while_a_file_grows(void **state)
{
	(void)state;
	for (int loss = FAULT_LOSE_NOTHING; loss <= FAULT_LOSE_SOME; loss++) {
		for (int disk_full = 0; disk_full < 2; disk_full++) {
			long n = 0;

			while (break_at(n, disk_full, (enum fault_loss)loss))
				n++;
			assert_true(n > 80); /* more than frames and marks */
		}
	}
}

/* ---- marks ---- */

#define STAMP 24 /* bytes of a file's head, and of a mark */

static struct fault_vfs *ended_after(uint64_t batches, enum fault_loss loss)
{
	struct fault_vfs *v = fault_vfs_new();
	struct journal *j = open_on(v, true);
	uint64_t random = 1;

	for (uint64_t number = 1; number <= batches; number++)
		assert_true(write_batch(j, number));
	journal_close(j);
	fault_vfs_restart(v, loss, &random);
	return v;
}

static void assert_damage_is_told(struct fault_vfs *v, uint64_t number)
{
	size_t at = (size_t)number * (STAMP + BATCH_HEADER + BODY) - 1;
	uint64_t last = 0;
	struct journal *j;

	assert_int_equal(fault_vfs_flip(v, "db-turns1", at), OK);
	j = open_on(v, false);
	assert_int_equal(journal_read(j, KEY, &last, check_batch, NULL),
			 SQLITE_CORRUPT);
	assert_int_equal(last, number - 1);
	journal_close(j);
	fault_vfs_free(v);
}

static void test_damage_to_any_turn_is_told_after_a_kill(void **state)
{
	(void)state;
	for (uint64_t number = 1; number <= 6; number++)
		assert_damage_is_told(ended_after(6, FAULT_LOSE_NOTHING),
				      number);
}

static void test_damage_before_the_last_turn_is_told_without_power(void **state)
{
	(void)state;
	for (uint64_t number = 1; number < 6; number++)
		assert_damage_is_told(ended_after(6, FAULT_LOSE_ALL), number);
}

static int keep_batch(void *ctx, struct batch *f)
{
	list_append(ctx, &f->link);
	return SQLITE_OK;
}

/* The tables never heard of the new key. */
static void test_a_start_that_was_broken_off_keeps_the_mark(void **state)
{
	struct fault_vfs *v = ended_after(3, FAULT_LOSE_NOTHING);
	struct journal *j = open_on(v, false);
	struct list batches;
	uint64_t last = 0;

	(void)state;
	list_init(&batches);
	assert_int_equal(journal_read(j, KEY, &last, keep_batch, &batches),
			 SQLITE_OK);
	assert_int_equal(journal_renew(j, KEY + 2, &batches), SQLITE_OK);
	journal_close(j);
	LIST_EACH(node, &batches)
		batch_free(CONTAINER_OF(node, struct batch, link));
	assert_damage_is_told(v, 3);
}

static void test_the_epoch_outlasts_each_round_and_start(void **state)
{
	struct fault_vfs *v = fault_vfs_new();
	struct journal *j = open_on(v, true);
	uint64_t epoch;

	(void)state;
	assert_int_equal(journal_forget(j, 5), SQLITE_OK);
	for (uint64_t number = 1; number <= 8; number++) {
		if (number == 2) {
			journal_close(j);
			j = open_on(v, true);
		}
		assert_true(write_batch(j, number));
		assert_int_equal(journal_epoch(&mem_heap, fault_vfs_name(v),
					       "db", &epoch),
				 SQLITE_OK);
		assert_int_equal(epoch, 5);
		assert_int_equal(journal_switch(j), SQLITE_OK);
	}
	journal_close(j);
	fault_vfs_free(v);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_few_syncs_find_a_file_that_has_grown),
		cmocka_unit_test(
			test_nothing_durable_is_lost_while_a_file_grows),
		cmocka_unit_test(test_damage_to_any_turn_is_told_after_a_kill),
		cmocka_unit_test(
			test_damage_before_the_last_turn_is_told_without_power),
		cmocka_unit_test(
			test_a_start_that_was_broken_off_keeps_the_mark),
		cmocka_unit_test(test_the_epoch_outlasts_each_round_and_start),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
