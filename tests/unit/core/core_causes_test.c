#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tc/core/inspect/core_causes.h"
#include "tests/fakes/desk.h"

/* The causes of stuck transactions, and lock holders that block others. */

#define LATE_MS 121000 /* just beyond the default of late_after */

static int setup(void **state)
{
	struct core_config config = desk_config();

	*state = desk_new(&config, true);
	desk_peer(*state, 1, "app", "i1", "R");
	return 0;
}

static int teardown(void **state)
{
	desk_free(*state);
	return 0;
}

struct found_causes {
	struct cause_view all[8];
	size_t n;
};

static void keep_cause(void *ctx, const struct cause_view *v)
{
	struct found_causes *found = ctx;

	assert_true(found->n < ARRAY_LEN(found->all));
	found->all[found->n++] = *v;
}

/* One transaction at a time, to exercise the cursor. */
static struct found_causes find_causes(const struct desk *d)
{
	struct found_causes found = { .n = 0 };
	uint64_t after = 0;

	do
		after = core_causes(d->core, after, 1, d->now_ms, keep_cause,
				    &found);
	while (after != 0);
	return found;
}

static size_t count_selected(const struct desk *d, uint64_t id)
{
	const struct gtx_filter f = { .status = -1,
				      .incident = id,
				      .limit = SIZE_MAX };

	return core_count(d->core, &f, d->now_ms);
}

static uint64_t decide_with_branch(struct desk *d, enum branch_mode mode,
				   const char *resource, bool commit)
{
	struct bytes xid = desk_begin(d);
	uint64_t branch = desk_register(d, xid, 1, mode, resource, "");

	assert_int_equal(desk_reply(d, desk_ask_end(d, xid, commit, 0))->err,
			 OK);
	return branch;
}

static void test_a_wait_is_young_until_late_after(void **state)
{
	struct desk *d = *state;
	struct found_causes found;

	(void)desk_begin(d);
	(void)decide_with_branch(d, MODE_TCC, "R", true);
	desk_gone(d, 1);
	found = find_causes(d);
	assert_int_equal(found.n, 1);
	assert_true(found.all[0].young && found.all[0].no_agent);
	desk_pass(d, LATE_MS);
	found = find_causes(d);
	assert_int_equal(found.n, 1);
	assert_int_equal(found.all[0].kind, CAUSE_WAITING);
	assert_true(!found.all[0].young && found.all[0].late);
}

static void test_hung_branches_are_told_apart_by_their_remedy(void **state)
{
	static const struct {
		enum branch_mode mode;
		enum cause_kind kind;
		const char *detail;
	} cases[] = {
		{ MODE_AT, CAUSE_DIRTY_ROWS, "{\"rows\":[]}" },
		{ MODE_AT, CAUSE_FAILED, "" },
		{ MODE_XA, CAUSE_HEURISTIC, "" },
		{ MODE_TCC, CAUSE_FAILED, "" },
	};
	struct desk *d = *state;
	struct found_causes found;

	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		const struct command *c = desk_command(
			d, decide_with_branch(d, cases[i].mode, "R", false));
		const struct event no = {
			.type = EV_BRANCH_DONE,
			.done = { .peer = c->peer,
				  .command = c->id,
				  .type = c->type,
				  .xid = c->xid,
				  .branch = c->branch,
				  .status = BRANCH_ROLLBACK_UNRETRYABLE,
				  .error = BYTES("no"),
				  .detail = bytes_of(cases[i].detail) }
		};

		assert_int_equal(desk_step(d, no), OK);
	}
	assert_int_equal(desk_crash(d), OK);
	found = find_causes(d);
	assert_int_equal(found.n, ARRAY_LEN(cases));
	for (size_t i = 0; i < found.n; i++) {
		assert_int_equal(found.all[i].kind, cases[i].kind);
		assert_int_equal(count_selected(d, found.all[i].id),
				 cases[i].kind == CAUSE_FAILED ? 2 : 1);
	}
}

static void test_names_that_look_alike_when_masked_stay_apart(void **state)
{
	struct desk *d = *state;
	struct found_causes found;

	(void)decide_with_branch(d, MODE_TCC, "db://u:one@host", true);
	(void)decide_with_branch(d, MODE_TCC, "db://u:two@host", true);
	core_salt_causes(d->core, 1);
	found = find_causes(d);
	assert_int_equal(found.n, 2);
	assert_int_equal(count_selected(d, found.all[0].id), 1);
	core_salt_causes(d->core, 2);
	assert_int_equal(count_selected(d, found.all[0].id), 0);
}

static void test_a_hold_puts_undecided_transactions_in_doubt(void **state)
{
	struct desk *d = *state;
	struct found_causes found;

	(void)desk_register(d, desk_begin(d), 1, MODE_AT, "R", "a");
	d->start.hold_wall_ms = 1;
	assert_int_equal(desk_crash(d), OK);
	found = find_causes(d);
	assert_int_equal(found.n, 1);
	assert_int_equal(found.all[0].kind, CAUSE_IN_DOUBT);
}

/* ---- lock holders ---- */

static void keep_blocker(void *ctx, const struct blocker_view *v)
{
	struct blocker_view *only = ctx;

	assert_int_equal(only->gtx, 0);
	*only = *v;
}

static struct blocker_view the_blocker(const struct desk *d)
{
	struct blocker_view only = { .gtx = 0 };

	assert_int_equal(core_blockers(d->core, 0, d->now_ms, &mem_heap,
				       keep_blocker, &only),
			 OK);
	return only;
}

static void ask_for_keys(struct desk *d, struct bytes xid, const char *keys,
			 uint64_t wait_ms)
{
	(void)desk_ask_register(d, xid, 1, MODE_AT, "R", keys, wait_ms, 0);
}

static void test_a_holder_counts_each_blocked_transaction_once(void **state)
{
	struct desk *d = *state;
	struct bytes polling = desk_begin(d);
	struct blocker_view v;

	ask_for_keys(d, desk_begin(d), "abc", 0);
	assert_int_equal(the_blocker(d).gtx, 0);
	for (int i = 0; i < 3; i++)
		ask_for_keys(d, polling, "a", 0);
	desk_pass(d, 100);
	ask_for_keys(d, desk_begin(d), "bc", 1000);
	ask_for_keys(d, desk_begin(d), "c", 1000);
	v = the_blocker(d);
	assert_int_equal(v.n_blocked, 3);
	assert_int_equal(v.n_waiting, 2);
	assert_int_equal(v.blocking_ms, 100);
	assert_true(bytes_equal(v.key, BYTES("c")));
	desk_pass(d, 1500); /* both time out */
	v = the_blocker(d);
	assert_int_equal(v.n_blocked, 3);
	assert_int_equal(v.n_waiting, 0);
	assert_int_equal(v.last_blocked_ms, 500);
}

static void test_the_next_holder_inherits_the_queue(void **state)
{
	struct desk *d = *state;
	struct bytes first = desk_begin(d);
	struct blocker_view before, after;

	ask_for_keys(d, first, "a", 0);
	for (int i = 0; i < 3; i++)
		ask_for_keys(d, desk_begin(d), "a", 1000);
	before = the_blocker(d);
	desk_pass(d, 100);
	(void)desk_ask_end(d, first, true, 0);
	after = the_blocker(d);
	assert_true(after.gtx > before.gtx);
	assert_int_equal(after.n_blocked, 2);
	assert_int_equal(after.n_waiting, 2);
	assert_int_equal(after.blocking_ms, 0);
}

#define DESK_TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		DESK_TEST(test_a_wait_is_young_until_late_after),
		DESK_TEST(test_hung_branches_are_told_apart_by_their_remedy),
		DESK_TEST(test_names_that_look_alike_when_masked_stay_apart),
		DESK_TEST(test_a_hold_puts_undecided_transactions_in_doubt),
		DESK_TEST(test_a_holder_counts_each_blocked_transaction_once),
		DESK_TEST(test_the_next_holder_inherits_the_queue),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
