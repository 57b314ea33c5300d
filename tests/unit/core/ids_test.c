/*
 * Numbers over many lives of a coordinator, some of which its store has never
 * heard of.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/hash.h"
#include "base/xid.h"
#include "tc/core/parts/ids.h"
#include "tests/fakes/desk.h"

#include <stdio.h>

static uint64_t number_of(struct bytes xid)
{
	struct bytes coordinator;
	uint64_t number;

	assert_int_equal(xid_parse(xid, &coordinator, &number), OK);
	return number;
}

static int said_of(struct desk *d, enum request_type type, struct bytes xid)
{
	return desk_reply(d, desk_ask(d, (struct request){ .type = type,
							   .xid = xid }))
		->err;
}

/* One with a branch that is committed: money has moved. */
static struct bytes pay(struct desk *d)
{
	struct bytes xid = desk_begin(d);

	desk_register(d, xid, 1, MODE_AT, "R", "a");
	assert_int_equal(desk_reply(d, desk_ask_end(d, xid, true, 0))->err, OK);
	return xid;
}

static struct desk *open_desk(void)
{
	struct core_config config = desk_config();
	struct desk *d;

	config.id_block = 1000;
	config.first_id = 7000000001;
	d = desk_new(&config, true);
	return d;
}

static int start_again(struct desk *d)
{
	int rc;

	d->start.leap = hash_u64(d->start.leap, 1);
	rc = desk_crash(d);
	if (rc == OK)
		desk_peer(d, 1, "app", "i1", "R");
	return rc;
}

/* Ends without a branch. */
static struct bytes finish(struct desk *d, bool commit)
{
	struct bytes xid = desk_begin(d);

	assert_int_equal(desk_reply(d, desk_ask_end(d, xid, commit, 0))->err,
			 OK);
	return xid;
}

static void expire_tombstones(struct desk *d)
{
	desk_pass(d, d->config.tombstone_keep_ms + 1000);
	assert_int_equal(desk_count(d, ROW_TOMBSTONE), 0);
}

static void test_a_start_leaps_and_knows_what_it_leapt_over(void **state)
{
	struct desk *d = open_desk();
	struct bytes old, lost, fresh;
	uint64_t first, skipped;
	char text[64];

	(void)state;
	old = finish(d, true);
	lost = desk_begin(d); /* never stored */
	assert_int_equal(start_again(d), OK);
	core_numbers(d->core, &first, &skipped);
	fresh = finish(d, true);
	assert_true(number_of(fresh) == first);
	assert_true(skipped > 1000000 && first % 1000000 == 1);
	assert_true(number_of(lost) + skipped == first);
	expire_tombstones(d);
	for (int life = 0; life < 3; life++) {
		(void)snprintf(text, sizeof text, "tc:1:%llu",
			       (unsigned long long)(first - 5));
		assert_int_equal(said_of(d, RQ_STATUS, bytes_of(text)),
				 E_UNKNOWN);
		assert_false(core_gave(d->core, first - 5));
		assert_int_equal(said_of(d, RQ_STATUS, lost), E_UNKNOWN);
		assert_int_equal(said_of(d, RQ_STATUS, old), E_NOTFOUND);
		assert_int_equal(said_of(d, RQ_STATUS, fresh), E_NOTFOUND);
		assert_int_equal(start_again(d), OK);
	}
	desk_free(d);
}

/* Of a payment after the backup the store has never heard. That it is "not
 * found" would be taken for rolled back; and its number is not given again. */
static void test_what_came_after_the_backup_is_unknown(void **state)
{
	static const enum request_type all[] = { RQ_STATUS, RQ_COMMIT,
						 RQ_ROLLBACK, RQ_REGISTER };
	struct desk *d = open_desk(), *backup = open_desk();
	struct bytes before = pay(d), after, last = { 0 };

	(void)state;
	assert_int_equal(start_again(d), OK); /* stopped, copied, started */
	desk_put_back(backup, d);
	assert_int_equal(start_again(d), OK);
	after = pay(d);
	for (int restore = 0; restore < 5; restore++) {
		desk_put_back(d, backup);
		assert_int_equal(start_again(d), OK);
		for (size_t i = 0; i < ARRAY_LEN(all); i++) {
			assert_int_equal(said_of(d, all[i], after), E_UNKNOWN);
			if (last.len > 0)
				assert_int_equal(said_of(d, all[i], last),
						 E_UNKNOWN);
		}
		assert_int_equal(desk_status(d, before), GTX_ASYNC_COMMITTING);
		last = pay(d);
		assert_false(bytes_equal(last, after));
		assert_int_equal(start_again(d), OK); /* and still so */
		assert_int_equal(said_of(d, RQ_STATUS, after), E_UNKNOWN);
		assert_int_equal(desk_status(d, last), GTX_ASYNC_COMMITTING);
	}
	desk_free(backup);
	desk_free(d);
}

/* A copy of a running coordinator, as a snapshot of its disk: what it gives
 * afterwards comes out of a block that the copy has heard of. */
static void test_the_rest_of_the_block_is_unknown_in_a_copy(void **state)
{
	struct desk *d = open_desk(), *copy = open_desk();
	struct bytes before, empty, after;

	(void)state;
	assert_int_equal(start_again(d), OK);
	before = pay(d);
	desk_put_back(copy, d);
	empty = desk_begin(d);
	after = pay(d);
	desk_put_back(d, copy);
	assert_int_equal(start_again(d), OK);
	assert_int_equal(said_of(d, RQ_STATUS, after), E_UNKNOWN);
	assert_int_equal(said_of(d, RQ_STATUS, empty), E_UNKNOWN);
	assert_int_equal(desk_status(d, before), GTX_ASYNC_COMMITTING);
	assert_int_equal(start_again(d), OK);
	assert_int_equal(said_of(d, RQ_STATUS, after), E_UNKNOWN);
	desk_free(copy);
	desk_free(d);
}

/* Its number is below those of stored rows, and its first row came after the snapshot. */
static void test_what_began_before_a_snapshot_and_committed_after_is_unknown(
	void **state)
{
	(void)state;
	for (int expired = 0; expired < 2; expired++) {
		struct desk *d = open_desk(), *copy = open_desk();
		struct bytes before, slow;

		d->config.tombstones_max = expired ? 1 : 100;
		assert_int_equal(start_again(d), OK);
		before = finish(d, true);
		slow = desk_begin(d);
		for (int i = 0; i < 3; i++) {
			(void)pay(d);
			(void)finish(d, true);
		}
		desk_put_back(copy, d);
		desk_register(d, slow, 1, MODE_AT, "R", "z");
		assert_int_equal(said_of(d, RQ_COMMIT, slow), OK);
		desk_put_back(d, copy);
		assert_int_equal(start_again(d), OK);
		assert_int_equal(said_of(d, RQ_STATUS, slow), E_UNKNOWN);
		assert_int_equal(said_of(d, RQ_COMMIT, slow), E_UNKNOWN);
		assert_int_equal(said_of(d, RQ_ROLLBACK, slow), E_UNKNOWN);
		assert_int_equal(said_of(d, RQ_STATUS, before),
				 expired ? E_NOTFOUND : OK);
		desk_free(copy);
		desk_free(d);
	}
}

/* "Unknown" would tell the service that its branch may exist. */
static void test_the_first_branch_after_a_crash_is_just_refused(void **state)
{
	struct desk *d = open_desk();
	struct bytes xid = desk_begin(d);

	(void)state;
	assert_int_equal(start_again(d), OK);
	assert_int_equal(desk_reply(d, desk_ask_register(d, xid, 1, MODE_AT,
							 "R", "a", 0, 1))
				 ->err,
			 E_NOTFOUND);
	desk_free(d);
}

/* An XA branch may be prepared late, and only the tombstone can then roll it back. */
static void test_traffic_does_not_evict_a_rollback_in_a_gap(void **state)
{
	struct desk *d = open_desk();
	struct bytes before, across;

	(void)state;
	d->config.tombstones_max = 3;
	assert_int_equal(start_again(d), OK);
	(void)desk_begin(d); /* holds the watermark back */
	before = finish(d, false);
	across = desk_begin(d);
	desk_register(d, across, 1, MODE_SAGA, "R", "");
	assert_int_equal(start_again(d), OK);
	assert_int_equal(said_of(d, RQ_ROLLBACK, across), OK);
	desk_done(d, &d->commands[d->n_commands - 1], BRANCH_ROLLBACKED, NULL);
	for (int i = 0; i < 20; i++)
		(void)finish(d, i % 2);
	assert_int_equal(desk_status(d, before), GTX_ROLLBACKED);
	assert_int_equal(desk_status(d, across), GTX_ROLLBACKED);
	expire_tombstones(d);
	desk_free(d);
}

static void test_a_crash_loop_costs_no_outcome_of_a_long_run(void **state)
{
	struct desk *d = open_desk();
	struct bytes old = { 0 };

	(void)state;
	assert_int_equal(start_again(d), OK);
	(void)finish(d, true);
	assert_int_equal(start_again(d), OK);
	for (int i = 0; i < 200; i++)
		old = finish(d, true);
	for (int i = 0; i < 2 * IDS_GAPS_MAX; i++) {
		assert_int_equal(start_again(d), OK);
		(void)finish(d, true);
	}
	expire_tombstones(d);
	assert_int_equal(said_of(d, RQ_STATUS, old), E_NOTFOUND);
	desk_free(d);
}

/* Version 0.2.0 writes gaps and no watermark. */
static void test_lives_without_a_watermark_are_one_gap(void **state)
{
	struct ids ids;

	(void)state;
	ids_init(&ids, 10, 100, 10);
	assert_true(ids_add_gap(&ids, (struct id_gap){ 20, 30 }));
	assert_true(ids_add_gap(&ids, (struct id_gap){ 40, 50 }));
	ids_start(&ids, 35, 0);
	assert_true(ids_gave(&ids, 19) && ids_gave(&ids, 34));
	for (uint64_t number = 35; number < 100; number++)
		assert_false(ids_gave(&ids, number));
	assert_true(ids_in_tail(&ids, 50) && !ids_in_tail(&ids, 49));
}

static void count_orphaned(void *ctx, struct orphaned_view v)
{
	assert_true(bytes_equal(v.resource, BYTES("db")));
	*(uint64_t *)ctx += v.branch;
}

static void report_prepared(struct desk *d, struct bytes xid, uint64_t branch)
{
	(void)desk_ask(d, (struct request){ .type = RQ_STATUS,
					    .xid = xid,
					    .mode = MODE_XA,
					    .branch = branch,
					    .resource = BYTES("db"),
					    .timeout_ms = 1000 });
}

static void test_orphaned_branches_are_listed_while_they_are_reported(
	void **state)
{
	struct desk *d = open_desk();
	struct bytes ended = finish(d, false), lost;
	uint64_t sum = 0;

	(void)state;
	expire_tombstones(d);
	lost = desk_begin(d);
	assert_int_equal(start_again(d), OK);
	report_prepared(d, ended, 100); /* presumed abort */
	assert_int_equal(said_of(d, RQ_STATUS, lost),
			 E_UNKNOWN); /* only a question */
	assert_int_equal(core_orphaned(d->core, d->now_ms, NULL, NULL), 0);
	report_prepared(d, lost, 1);
	report_prepared(d, lost, 2);
	desk_pass(d, 900);
	report_prepared(d, lost, 2);
	assert_int_equal(core_orphaned(d->core, d->now_ms, NULL, NULL), 2);
	assert_int_equal(
		core_orphaned(d->core, d->now_ms + 100, count_orphaned, &sum),
		1);
	assert_int_equal(sum, 2);
	for (uint64_t branch = 3; branch < 1200; branch++)
		report_prepared(d, lost, branch);
	assert_int_equal(core_orphaned(d->core, d->now_ms, NULL, NULL), 1000);
	desk_pass(d, 1000);
	report_prepared(d, lost, 1199);
	assert_int_equal(core_orphaned(d->core, d->now_ms, NULL, NULL), 1);
	desk_free(d);
}

/* However often it is started, the list stays short, and what is unfinished
 * stays sound. */
static void test_a_thousand_starts_keep_what_is_open(void **state)
{
	struct desk *d = open_desk();
	struct bytes open = desk_begin(d);
	uint64_t last = 0;
	struct bytes second;

	(void)state;
	desk_register(d, open, 1, MODE_AT, "R", "a");
	assert_int_equal(start_again(d), OK);
	second = desk_begin(d);
	for (int i = 0; i < 1000; i++) {
		uint64_t number;

		assert_int_equal(start_again(d), OK);
		number = number_of(desk_begin(d));
		assert_true(number > last);
		last = number;
	}
	assert_int_equal(desk_count(d, ROW_META), 3);
	assert_int_equal(desk_status(d, open), GTX_BEGIN);
	assert_int_equal(said_of(d, RQ_STATUS, second), E_UNKNOWN);
	desk_free(d);
}

static void test_gaps_that_contradict_each_other_are_refused(void **state)
{
	struct ids ids;

	(void)state;
	ids_init(&ids, 10, 100, 10);
	assert_false(ids_add_gap(&ids, (struct id_gap){ 9, 20 }));
	assert_false(ids_add_gap(&ids, (struct id_gap){ 20, 20 }));
	assert_false(ids_add_gap(&ids, (struct id_gap){ 20, 101 }));
	assert_true(ids_add_gap(&ids, (struct id_gap){ 20, 30 }));
	assert_false(ids_add_gap(&ids, (struct id_gap){ 29, 40 }));
	assert_true(ids_add_gap(&ids, (struct id_gap){ 40, 50 }));
	assert_true(ids_gave(&ids, 10) && ids_gave(&ids, 19));
	assert_true(!ids_gave(&ids, 20) && !ids_gave(&ids, 29));
	assert_true(ids_gave(&ids, 30) && !ids_gave(&ids, 100));
}

/* Even at the end of all numbers none comes twice. */
static void test_numbers_do_not_run_out(void **state)
{
	uint64_t leap = 1;
	struct ids ids;

	(void)state;
	ids_init(&ids, 1, 100000, 100000);
	for (int i = 0; i < 1000000; i++) {
		uint64_t end = ids.end;

		leap = hash_u64(leap, 2);
		ids_init(&ids, 1, end, 100000);
		ids_start(&ids, end, leap);
		assert_true(ids.next >= end && ids.end < INT64_MAX);
		ids_ask(&ids, ids.end + 100000);
		ids_stored(&ids);
	}
	assert_true(INT64_MAX - ids.end > UINT64_C(1) << 40);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_start_leaps_and_knows_what_it_leapt_over),
		cmocka_unit_test(test_what_came_after_the_backup_is_unknown),
		cmocka_unit_test(
			test_the_rest_of_the_block_is_unknown_in_a_copy),
		cmocka_unit_test(
			test_what_began_before_a_snapshot_and_committed_after_is_unknown),
		cmocka_unit_test(
			test_the_first_branch_after_a_crash_is_just_refused),
		cmocka_unit_test(
			test_traffic_does_not_evict_a_rollback_in_a_gap),
		cmocka_unit_test(
			test_a_crash_loop_costs_no_outcome_of_a_long_run),
		cmocka_unit_test(test_lives_without_a_watermark_are_one_gap),
		cmocka_unit_test(
			test_orphaned_branches_are_listed_while_they_are_reported),
		cmocka_unit_test(test_a_thousand_starts_keep_what_is_open),
		cmocka_unit_test(
			test_gaps_that_contradict_each_other_are_refused),
		cmocka_unit_test(test_numbers_do_not_run_out),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
