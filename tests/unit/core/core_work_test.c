/* A commit covers all announced work, or it rolls back. */

#include "tc/core/decide.h"
#include "tests/fakes/desk.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static struct desk *d;
static struct bytes xid;

static int report_work(uint64_t key, enum branch_status status)
{
	const struct request rq = { .type = RQ_WORK,
				    .xid = xid,
				    .client_key = key,
				    .resource = BYTES("orders"),
				    .report = status };

	return desk_reply(d, desk_ask(d, rq))->err;
}

/* One branch, and the open work 1. */
static int setup(void **state)
{
	struct core_config config = desk_config();

	(void)state;
	d = desk_new(&config, true);
	desk_peer(d, 1, "shop", "one", "wallet");
	xid = desk_begin(d);
	(void)desk_register(d, xid, 1, MODE_AT, "wallet", "a");
	return report_work(1, BRANCH_REGISTERED);
}

static int teardown(void **state)
{
	(void)state;
	desk_free(d);
	return 0;
}

static uint64_t ask_commit(void)
{
	return desk_ask_end(d, xid, true, 0);
}

static void assert_rolled_back(uint64_t commit, const char *why)
{
	const struct reply *r = desk_reply(d, commit);

	assert_int_equal(r->err, E_STATE);
	assert_int_equal(r->status, GTX_ROLLBACKING);
	assert_non_null(memmem(r->text.data, r->text.len, why, strlen(why)));
}

static void test_a_commit_waits_for_all_work_without_an_fsync(void **state)
{
	const uint64_t forced = d->forced_steps;
	const uint64_t commit = ask_commit(), repeated = ask_commit();

	(void)state;
	assert_int_equal(report_work(2, BRANCH_REGISTERED), OK);
	assert_int_equal(report_work(2, BRANCH_REGISTERED), OK);
	assert_int_equal(report_work(1, BRANCH_PHASE_ONE_DONE), OK);
	assert_int_equal(d->forced_steps, forced);
	(void)desk_register(d, xid, 1, MODE_AT, "wallet", "b");
	desk_pass(d, OPEN_WORK_WAIT_MS - 1);
	assert_null(desk_find_reply(d, commit));
	assert_int_equal(report_work(2, BRANCH_PHASE_ONE_DONE), OK);
	assert_int_equal(desk_reply(d, commit)->status, GTX_ASYNC_COMMITTING);
	assert_int_equal(desk_reply(d, repeated)->err, OK);
	assert_int_equal(report_work(3, BRANCH_REGISTERED), E_STATE);
}

static void test_open_work_survives_a_restart_and_then_times_out(void **state)
{
	uint64_t commit;

	(void)state;
	(void)ask_commit();
	assert_int_equal(desk_crash(d), OK);
	commit = ask_commit();
	desk_pass(d, OPEN_WORK_WAIT_MS);
	assert_rolled_back(commit, "on orders had not finished");
	assert_true(desk_said(d, "on orders had not finished"));
}

static void test_the_end_of_work_is_acknowledged_when_durable(void **state)
{
	const struct request done = { .type = RQ_WORK,
				      .xid = xid,
				      .client_key = 1,
				      .report = BRANCH_PHASE_ONE_DONE };
	uint64_t repeated;

	(void)state;
	d->auto_store = false;
	assert_null(desk_find_reply(d, desk_ask(d, done)));
	assert_int_equal(desk_crash(d), OK);
	repeated = desk_ask(d, done);
	desk_store(d);
	assert_int_equal(desk_reply(d, repeated)->err, OK);
	d->auto_store = true;
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(desk_reply(d, ask_commit())->err, OK);
}

static void test_work_withdrawn_before_the_commit_does_not_count(void **state)
{
	(void)state;
	assert_int_equal(report_work(1, BRANCH_RDONLY), OK);
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(desk_reply(d, ask_commit())->err, OK);
}

static void test_work_withdrawn_during_the_wait_rolls_back(void **state)
{
	const uint64_t commit = ask_commit();

	(void)state;
	assert_int_equal(report_work(1, BRANCH_RDONLY), OK);
	assert_rolled_back(commit, "while the commit waited");
}

static void test_failed_work_rolls_back_at_once(void **state)
{
	(void)state;
	assert_int_equal(report_work(2, BRANCH_REGISTERED), OK);
	assert_int_equal(report_work(1, BRANCH_PHASE_ONE_FAILED), OK);
	assert_rolled_back(ask_commit(), "lost its connection");
}

static void test_a_rollback_ends_the_wait(void **state)
{
	const uint64_t commit = ask_commit();

	(void)state;
	assert_int_equal(desk_reply(d, desk_ask_end(d, xid, false, 0))->err,
			 OK);
	assert_rolled_back(commit, "opposite decision");
}

static void test_an_operators_commit_is_refused(void **state)
{
	const struct request rq = { .type = RQ_COMMIT,
				    .xid = xid,
				    .actor = BYTES("ann"),
				    .reason = BYTES("stuck") };

	(void)state;
	assert_int_equal(desk_reply(d, desk_ask(d, rq))->err, E_STATE);
	assert_int_equal(desk_status(d, xid), GTX_BEGIN);
}

static void report_call(uint64_t key, enum branch_status status)
{
	const struct request rq = { .type = RQ_WORK,
				    .xid = xid,
				    .client_key = key,
				    .resource = BYTES("wallet PUT /pay"),
				    .report = status,
				    .sent_once = true,
				    .needs_receipt = true };

	assert_int_equal(desk_reply(d, desk_ask(d, rq))->err, OK);
}

static uint64_t present(uint64_t one, uint64_t other)
{
	struct buf keys;
	uint64_t commit;

	buf_init(&keys, &mem_heap);
	buf_put_u64(&keys, one);
	buf_put_u64(&keys, other);
	commit = desk_ask(d, (struct request){ .type = RQ_COMMIT,
					       .xid = xid,
					       .receipts = buf_bytes(&keys) });
	buf_fini(&keys);
	return commit;
}

static void test_a_waiting_commit_keeps_its_receipts(void **state)
{
	uint64_t commit;

	(void)state;
	report_call(5, BRANCH_REGISTERED);
	report_call(6, BRANCH_REGISTERED);
	report_call(6, BRANCH_RDONLY);
	commit = present(9, 5);
	assert_null(desk_find_reply(d, commit));
	assert_int_equal(report_work(1, BRANCH_PHASE_ONE_DONE), OK);
	assert_int_equal(desk_reply(d, commit)->status, GTX_ASYNC_COMMITTING);
}

static void test_a_missing_receipt_rolls_back_after_a_restart(void **state)
{
	(void)state;
	report_call(5, BRANCH_REGISTERED);
	report_call(6, BRANCH_REGISTERED);
	assert_int_equal(desk_crash(d), OK);
	assert_rolled_back(present(5, 5),
			   "a call to wallet PUT /pay left work");
	assert_true(desk_said(d, "wallet PUT /pay"));
}

static void test_a_receipt_does_not_cover_a_failure(void **state)
{
	(void)state;
	report_call(5, BRANCH_PHASE_ONE_FAILED);
	assert_rolled_back(present(5, 6), "wallet PUT /pay lost work");
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		T(test_a_commit_waits_for_all_work_without_an_fsync),
		T(test_open_work_survives_a_restart_and_then_times_out),
		T(test_the_end_of_work_is_acknowledged_when_durable),
		T(test_work_withdrawn_before_the_commit_does_not_count),
		T(test_work_withdrawn_during_the_wait_rolls_back),
		T(test_failed_work_rolls_back_at_once),
		T(test_a_rollback_ends_the_wait),
		T(test_an_operators_commit_is_refused),
		T(test_a_waiting_commit_keeps_its_receipts),
		T(test_a_missing_receipt_rolls_back_after_a_restart),
		T(test_a_receipt_does_not_cover_a_failure),
	};

	return cmocka_run_group_tests_name("core work", tests, NULL, NULL);
}
