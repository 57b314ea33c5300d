#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/lock_key.h"
#include "tests/fakes/desk.h"

/* Row locks and waiting for them, through the front door. */

static int setup(void **state)
{
	struct core_config config = desk_config();
	struct desk *d;

	config.waiters_max = 3;
	config.locks_max = 5;
	config.branches_per_gtx_max = 4;
	config.lock_keys_per_branch_max = 4;
	config.lock_wait_ms_max = 5000;
	d = desk_new(&config, true);
	desk_peer(d, 1, "app", "i1", "R");
	desk_peer(d, 2, "app", "i2", "R");
	*state = d;
	return 0;
}

static int teardown(void **state)
{
	desk_free(*state);
	return 0;
}

static uint64_t want(struct desk *d, struct bytes xid, const char *keys,
		     uint64_t wait_ms)
{
	return desk_ask_register(d, xid, 1, MODE_AT, "R", keys, wait_ms, 0);
}

static uint64_t look(struct desk *d, struct bytes xid, const char *key,
		     uint64_t wait_ms)
{
	struct bytes k = bytes_of(key);

	return desk_ask(d, (struct request){ .type = RQ_LOCK_CHECK,
					     .xid = xid,
					     .peer = 1,
					     .resource = BYTES("R"),
					     .lock_keys = &k,
					     .n_lock_keys = 1,
					     .wait_ms = wait_ms });
}

static int err_of(struct desk *d, uint64_t id)
{
	return desk_reply(d, id)->err;
}

static void test_a_conflict_names_the_holder(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	const struct reply *r;

	desk_register(d, t1, 1, MODE_AT, "R", "ab");
	desk_pass(d, 70);
	r = desk_reply(d, want(d, t2, "cb", 0));
	assert_int_equal(r->err, E_CONFLICT);
	assert_true(bytes_equal(r->holder, t1));
	assert_true(bytes_equal(r->key, BYTES("b")));
	assert_int_equal(r->holder_age_ms, 70);
	assert_true(r->text.len > 0);
	assert_int_equal(core_stats(d->core).locks_now, 2);
	assert_int_equal(err_of(d, look(d, t2, "a", 0)), E_CONFLICT);
	assert_int_equal(err_of(d, look(d, t2, "c", 0)), OK);
	assert_int_equal(core_stats(d->core).locks_now, 2);
}

static void test_who_waits_is_served_when_the_holder_commits(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	struct bytes t3 = desk_begin(d);
	uint64_t w2, w3, l3;

	desk_register(d, t1, 1, MODE_AT, "R", "a");
	w2 = want(d, t2, "a", 1000);
	w3 = want(d, t3, "a", 1000);
	l3 = look(d, t3, "a", 1000);
	assert_null(desk_find_reply(d, w2));
	desk_ask_end(d, t1, true, 0);
	assert_int_equal(err_of(d, w2), OK);
	assert_null(desk_find_reply(d, w3));
	desk_ask_end(d, t2, true, 0);
	assert_int_equal(err_of(d, w3), OK);
	assert_int_equal(err_of(d, l3), OK);
}

static void test_a_wait_ends_at_its_deadline(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t w;

	desk_register(d, t1, 1, MODE_AT, "R", "a");
	w = want(d, t2, "a", 300);
	desk_pass(d, 299);
	assert_null(desk_find_reply(d, w));
	desk_pass(d, 1);
	assert_int_equal(err_of(d, w), E_TIMEOUT);
	assert_true(bytes_equal(desk_reply(d, w)->holder, t1));
	assert_int_equal(core_stats(d->core).waiters_now, 0);
	w = want(d, t2, "a", 999999); /* cut to lock_wait_ms_max */
	desk_pass(d, 5000);
	assert_int_equal(err_of(d, w), E_TIMEOUT);
}

static void test_a_row_freed_at_the_deadline_is_granted(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t w;

	desk_register(d, t1, 1, MODE_AT, "R", "a");
	w = want(d, t2, "a", 300);
	desk_pass(d, 299);
	d->now_ms++; /* the commit is the first to be heard of this moment */
	desk_ask_end(d, t1, true, 0);
	assert_int_equal(err_of(d, w), OK);
}

static void test_the_youngest_of_a_cycle_is_refused(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t w1, w2;

	desk_register(d, t1, 1, MODE_AT, "R", "a");
	desk_register(d, t2, 1, MODE_AT, "R", "b");
	w2 = want(d, t2, "a", 1000);
	w1 = want(d, t1, "b", 1000); /* the older one closes it */
	assert_int_equal(err_of(d, w2), E_DEADLOCK);
	assert_true(bytes_equal(desk_reply(d, w2)->holder, t1));
	assert_null(desk_find_reply(d, w1));
	desk_ask_end(d, t2, true, 0);
	assert_int_equal(err_of(d, w1), OK);
	assert_int_equal(core_stats(d->core).deadlocks, 1);
}

/* A look over two keys stands in nobody's way, so a key that it wants can
 * still be taken; and that may close a cycle. */
static void look_into_a_cycle(struct desk *d, bool through_the_queue)
{
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	struct bytes t3 = desk_begin(d), t4 = desk_begin(d);
	struct bytes two[] = { BYTES("c"), BYTES("k") };
	uint64_t waits, looks, takes;

	desk_register(d, t1, 1, MODE_AT, "R", "a");
	desk_register(d, t3, 1, MODE_AT, "R", "k");
	if (through_the_queue)
		desk_register(d, t4, 1, MODE_AT, "R", "c");
	looks = desk_ask(d, (struct request){ .type = RQ_LOCK_CHECK,
					      .xid = t1,
					      .lock_keys = two,
					      .n_lock_keys = 2,
					      .wait_ms = 1000 });
	waits = want(d, t2, "a", 1000);
	assert_null(desk_find_reply(d, waits));
	takes = want(d, t2, "c", 1000);
	if (through_the_queue) {
		assert_null(desk_find_reply(d, waits));
		desk_ask_end(d, t4, true, 0);
	}
	assert_int_equal(err_of(d, takes), OK);
	assert_int_equal(err_of(d, waits), E_DEADLOCK);
	desk_ask_end(d, t2, true, 0);
	desk_ask_end(d, t3, true, 0);
	assert_int_equal(err_of(d, looks), OK);
	desk_ask_end(d, t1, true, 0);
}

static void test_taking_a_key_may_close_a_cycle(void **state)
{
	look_into_a_cycle(*state, false);
	look_into_a_cycle(*state, true);
}

static void test_a_rollback_refuses_who_waits_for_it(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t b = desk_register(d, t1, 1, MODE_AT, "R", "a");
	uint64_t w = want(d, t2, "a", 1000);

	desk_ask_end(d, t1, false, 0);
	assert_int_equal(err_of(d, w), E_CONFLICT);
	/* Nor may anybody begin to wait now. */
	assert_int_equal(err_of(d, want(d, t2, "a", 1000)), E_CONFLICT);
	desk_done(d, desk_command(d, b), BRANCH_ROLLBACKED, NULL);
	assert_int_equal(err_of(d, want(d, t2, "a", 1000)), OK);
}

static void test_a_waiter_leaves_with_its_transaction(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	struct bytes t3 = desk_begin(d);
	uint64_t w2, w3;

	desk_register(d, t1, 1, MODE_AT, "R", "a");
	desk_register(d, t2, 1, MODE_AT, "R", "x");
	w2 = want(d, t2, "ab", 1000);
	w3 = want(d, t3, "b", 1000); /* behind t2 on a free key */
	assert_null(desk_find_reply(d, w3));
	desk_ask_end(d, t2, false, 0);
	assert_int_equal(err_of(d, w2), E_STATE);
	assert_int_equal(desk_reply(d, w2)->status, GTX_ROLLBACKING);
	assert_int_equal(err_of(d, w3), OK);
}

/* Who has given its share of a key back stands in the queue like any other. */
static void test_giving_a_key_back_may_close_a_cycle(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	struct bytes t3 = desk_begin(d);
	uint64_t b = desk_register(d, t1, 1, MODE_AT, "R", "K"), w1, w2;

	desk_register(d, t3, 1, MODE_AT, "R", "K");
	desk_register(d, t1, 1, MODE_AT, "R", "m");
	w2 = want(d, t2, "km", 5000);
	w1 = want(d, t1, "k", 5000); /* for t3, which shares it, too */
	assert_null(desk_find_reply(d, w1));
	assert_null(desk_find_reply(d, w2));
	desk_ask(d, (struct request){ .type = RQ_REPORT,
				      .xid = t1,
				      .branch = b,
				      .report = BRANCH_PHASE_ONE_FAILED });
	assert_int_equal(err_of(d, w2), E_DEADLOCK);
	assert_null(desk_find_reply(d, w1));
	desk_ask_end(d, t3, true, 0);
	assert_int_equal(err_of(d, w1), OK);
}

/* What it is told of the decision rests on the decision's row, also if that has
 * ended everything. */
static void test_a_waiter_hears_no_decision_before_the_disk(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t b, w;

	desk_register(d, t1, 1, MODE_AT, "R", "a");
	b = desk_register(d, t2, 1, MODE_AT, "R", "x");
	desk_ask(d, (struct request){ .type = RQ_REPORT,
				      .xid = t2,
				      .branch = b,
				      .report = BRANCH_RDONLY });
	w = want(d, t2, "a", 1000);
	d->auto_store = false;
	desk_ask_end(d, t2, true, 0);
	assert_null(desk_find_reply(d, w));
	desk_store(d);
	assert_int_equal(err_of(d, w), E_STATE);
	assert_int_equal(desk_reply(d, w)->status, GTX_COMMITTED);
}

static void test_a_waiter_leaves_with_its_peer(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t w;

	desk_register(d, t1, 2, MODE_AT, "R", "a");
	w = want(d, t2, "a", 1000);
	desk_gone(d, 1);
	assert_int_equal(core_stats(d->core).waiters_now, 0);
	desk_ask_end(d, t1, true, 0);
	assert_null(desk_find_reply(d, w));
}

static void test_a_repeated_request_keeps_its_place(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	struct bytes t3 = desk_begin(d);
	uint64_t first, again, late, behind;

	desk_register(d, t1, 2, MODE_AT, "R", "a");
	first = desk_ask_register(d, t2, 1, MODE_AT, "R", "a", 1000, 77);
	behind = desk_ask_register(d, t3, 2, MODE_AT, "R", "a", 1000, 0);
	desk_peer(d, 3, "app", "i1", "R"); /* it reconnects */
	again = desk_ask_register(d, t2, 3, MODE_AT, "R", "a", 1000, 77);
	desk_gone(d, 1);
	assert_int_equal(core_stats(d->core).waiters_now, 2);
	desk_ask_end(d, t1, true, 0);
	assert_null(desk_find_reply(d, first));
	assert_null(desk_find_reply(d, behind));
	assert_int_equal(err_of(d, again), OK);
	assert_int_equal(desk_reply(d, again)->peer, 3);
	late = desk_ask_register(d, t2, 3, MODE_AT, "R", "a", 1000, 77);
	assert_int_equal(desk_reply(d, late)->branch,
			 desk_reply(d, again)->branch);
}

/* As when the first one does not wait any more. */
static void test_a_number_of_another_branch_is_refused_while_that_waits(
	void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t first, other;

	desk_register(d, t1, 2, MODE_AT, "R", "a");
	first = desk_ask_register(d, t2, 1, MODE_AT, "R", "a", 1000, 77);
	other = desk_ask_register(d, t2, 1, MODE_AT, "S", "b", 1000, 77);
	assert_int_equal(err_of(d, other), E_INVALID);
	desk_ask_end(d, t1, true, 0);
	assert_int_equal(err_of(d, first), OK);
}

static void test_the_bytes_of_lock_keys_are_limited(void **state)
{
	static const char *const refused[] = { "d", "a" }; /* free; must wait */
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t waiter;

	d->config.lock_bytes_max = 3;
	assert_int_equal(core_reconfigure(d->core, &d->config), OK);
	desk_register(d, t1, 1, MODE_AT, "R", "ab");
	waiter = want(d, t2, "b", 1000);
	for (size_t i = 0; i < ARRAY_LEN(refused); i++) {
		const struct reply *r =
			desk_reply(d, want(d, t2, refused[i], 1000));

		assert_int_equal(r->err, E_LIMIT);
		assert_non_null(
			strstr((const char *)r->text.data, "lock_bytes_max"));
	}
	/* The waiter was within the limit, and a commit makes room. */
	desk_ask_end(d, t1, true, 0);
	assert_int_equal(err_of(d, waiter), OK);
	assert_int_equal(err_of(d, want(d, t2, "d", 0)), OK);
}

static void test_limits_of_locks_say_which(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	struct bytes t3 = desk_begin(d);
	const struct reply *r;

	r = desk_reply(d, want(d, t1, "abcde", 0));
	assert_int_equal(r->err, E_LIMIT);
	assert_non_null(strstr((const char *)r->text.data, "lock_keys_max"));
	desk_register(d, t1, 1, MODE_AT, "R", "abcd");
	r = desk_reply(d, want(d, t2, "ef", 0));
	assert_int_equal(r->err, E_LIMIT);
	assert_non_null(strstr((const char *)r->text.data, "locks_max"));
	for (int i = 0; i < 3; i++)
		want(d, t2, "a", 1000);
	r = desk_reply(d, want(d, t3, "a", 1000));
	assert_int_equal(r->err, E_LIMIT);
	assert_non_null(strstr((const char *)r->text.data, "lock_waiters_max"));
	for (int i = 0; i < 3; i++)
		desk_register(d, t1, 1, MODE_TCC, "R", "");
	r = desk_reply(d, want(d, t1, "", 0));
	assert_int_equal(r->err, E_LIMIT);
	assert_non_null(strstr((const char *)r->text.data, "branches_max"));
}

static void test_a_limit_is_looked_at_again_when_the_wait_ends(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	struct bytes t3 = desk_begin(d);
	uint64_t w;

	desk_register(d, t1, 1, MODE_AT, "R", "a");
	w = want(d, t2, "axyz", 1000);
	desk_register(d, t3, 1, MODE_AT, "R", "bcd");
	desk_ask_end(d, t1, true, 0);
	assert_int_equal(err_of(d, w), E_LIMIT);
}

static void test_a_failed_branch_gives_its_locks_back(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t b1 = desk_register(d, t1, 1, MODE_AT, "R", "ab");
	uint64_t w;

	desk_register(d, t1, 1, MODE_AT, "R", "b"); /* also relies on b */
	w = want(d, t2, "a", 1000);
	desk_ask(d, (struct request){ .type = RQ_REPORT,
				      .xid = t1,
				      .branch = b1,
				      .report = BRANCH_PHASE_ONE_FAILED });
	assert_int_equal(err_of(d, w), OK);
	assert_int_equal(err_of(d, want(d, t2, "b", 0)), E_CONFLICT);
}

static void test_a_look_after_a_commit_waits_for_the_disk(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t l;

	desk_register(d, t1, 1, MODE_AT, "R", "a");
	d->auto_store = false;
	desk_ask_end(d, t1, true, 0);
	l = look(d, t2, "a", 0);
	assert_null(desk_find_reply(d, l));
	desk_store(d);
	assert_int_equal(err_of(d, l), OK);
}

static void test_a_look_that_waited_waits_for_the_disk_too(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t l;

	desk_register(d, t1, 1, MODE_AT, "R", "a");
	l = look(d, t2, "a", 1000);
	d->auto_store = false;
	desk_ask_end(d, t1, true, 0);
	assert_int_equal(core_stats(d->core).waiters_now, 0);
	assert_null(desk_find_reply(d, l));
	desk_store(d);
	assert_int_equal(err_of(d, l), OK);
}

static void test_locks_are_there_again_after_a_restart(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	struct bytes t3 = desk_begin(d);

	desk_register(d, t1, 1, MODE_AT, "R", "a");
	desk_register(d, t2, 1, MODE_AT, "R", "b");
	desk_register(d, t3, 1, MODE_AT, "R", "c");
	desk_ask_end(d, t2, true, 0);
	desk_ask_end(d, t3, false, 0);
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(core_stats(d->core).locks_now, 2);
	desk_peer(d, 9, "app", "i1", "R");
	assert_int_equal(err_of(d, want(d, t1, "b", 0)), OK);
	assert_int_equal(err_of(d, want(d, t1, "c", 1000)), E_CONFLICT);
}

/* ---- shared ---- */

static void test_who_shares_a_key_does_not_wait_for_the_others(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	struct bytes t3 = desk_begin(d), t4 = desk_begin(d);
	uint64_t alone, late;

	desk_register(d, t1, 1, MODE_AT, "R", "aP");
	desk_register(d, t2, 1, MODE_AT, "R", "bP");
	alone = want(d, t3, "p", 1000);
	late = want(d, t4, "P", 1000);
	desk_register(d, t1, 1, MODE_AT, "R", "cP"); /* it has it already */
	desk_ask_end(d, t1, true, 0);
	assert_null(desk_find_reply(d, alone));
	desk_ask_end(d, t2, true, 0);
	assert_int_equal(err_of(d, alone), OK);
	assert_null(desk_find_reply(d, late));
	desk_ask_end(d, t3, true, 0);
	assert_int_equal(err_of(d, late), OK);
}

static void test_of_two_who_share_one_may_take_it_alone(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	uint64_t w1, w2;

	desk_register(d, t1, 1, MODE_AT, "R", "P");
	desk_register(d, t2, 1, MODE_AT, "R", "P");
	w1 = want(d, t1, "p", 1000);
	w2 = want(d, t2, "p", 1000);
	assert_int_equal(err_of(d, w2), E_DEADLOCK);
	assert_null(desk_find_reply(d, w1));
	desk_ask_end(d, t2, true, 0);
	assert_int_equal(err_of(d, w1), OK);
}

static void test_a_rollback_refuses_only_who_wants_it_alone(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	struct bytes t3 = desk_begin(d), t4 = desk_begin(d);
	const struct reply *r;
	uint64_t alone, late;

	desk_register(d, t1, 1, MODE_AT, "R", "P");
	desk_register(d, t2, 1, MODE_AT, "R", "P");
	alone = want(d, t3, "p", 1000);
	late = want(d, t4, "P", 1000);
	desk_ask_end(d, t2, false, 0);
	r = desk_reply(d, alone);
	assert_int_equal(r->err, E_CONFLICT);
	assert_true(bytes_equal(r->holder, t2));
	assert_int_equal(err_of(d, late), OK);
	assert_int_equal(err_of(d, want(d, t3, "p", 1000)), E_CONFLICT);
}

static void test_shared_keys_are_shared_again_after_a_restart(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d), t3;
	const struct reply *r;

	desk_register(d, t1, 1, MODE_AT, "R", "aP");
	desk_register(d, t2, 1, MODE_AT, "R", "bP");
	desk_ask_end(d, t2, false, 0);
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(core_stats(d->core).locks_now, 4);
	desk_peer(d, 9, "app", "i1", "R");
	t3 = desk_begin(d);
	assert_int_equal(err_of(d, want(d, t3, "P", 0)), OK);
	/* Who rolls back is told first: it is not waited for. */
	r = desk_reply(d, want(d, t3, "p", 1000));
	assert_int_equal(r->err, E_CONFLICT);
	assert_true(bytes_equal(r->holder, t2));
}

static void test_one_who_shares_a_key_may_lose_it(void **state)
{
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), t2 = desk_begin(d);
	struct request rq = { .type = RQ_STOP,
			      .xid = t1,
			      .lock_keys = &BYTES("p"),
			      .n_lock_keys = 1,
			      .actor = BYTES("user eve"),
			      .reason = BYTES("why not") };

	desk_register(d, t1, 1, MODE_AT, "R", "aPQ");
	desk_register(d, t2, 1, MODE_AT, "R", "P");
	desk_ask_end(d, t1, false, 0);
	assert_int_equal(err_of(d, desk_ask(d, rq)), OK);
	rq.type = RQ_RELEASE;
	assert_int_equal(err_of(d, desk_ask(d, rq)), OK);
	assert_true(desk_said(d, "shared lock 70 released"));
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(core_stats(d->core).locks_now, 3);
	desk_peer(d, 9, "app", "i1", "R");
	assert_int_equal(err_of(d, want(d, t2, "p", 0)), OK);
	assert_int_equal(err_of(d, want(d, t2, "q", 0)), E_CONFLICT);
	assert_int_equal(err_of(d, want(d, t2, "Q", 0)), OK);
}

static void test_keys_of_constraints_have_a_limit_of_their_own(void **state)
{
	const struct bytes id = BYTES("id");
	struct desk *d = *state;
	struct bytes t1 = desk_begin(d), keys[4 * 16 + 16];
	struct buf b[ARRAY_LEN(keys)];
	struct request rq = { .type = RQ_REGISTER,
			      .xid = t1,
			      .peer = 1,
			      .resource = BYTES("R"),
			      .lock_keys = keys,
			      .n_lock_keys = ARRAY_LEN(keys),
			      .n_shared_keys = 3 };
	const struct reply *r;

	for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
		buf_init(&b[i], &mem_heap);
		lock_key_begin_constraint(&b[i], rq.resource, BYTES("cust"),
					  &id, 1);
		lock_key_value(&b[i], (struct bytes){ (uint8_t *)&i, 1 });
		keys[i] = buf_bytes(&b[i]);
	}
	r = desk_reply(d, desk_ask(d, rq));
	assert_int_equal(r->err, E_LIMIT);
	assert_non_null(
		strstr((const char *)r->text.data, "16 times lock_keys_max"));
	rq.n_lock_keys--;
	assert_int_equal(err_of(d, desk_ask(d, rq)), OK);
	for (size_t i = 0; i < ARRAY_LEN(keys); i++)
		buf_fini(&b[i]);
}

static void test_a_row_with_keys_in_two_resources_counts_once(void **state)
{
	struct desk *d = *state;
	struct bytes keys[2 * 4 + 1];
	struct buf b[ARRAY_LEN(keys)];
	struct request rq = { .type = RQ_LOCK_CHECK,
			      .xid = desk_begin(d),
			      .peer = 1,
			      .resource = BYTES("R"),
			      .lock_keys = keys,
			      .n_lock_keys = ARRAY_LEN(keys) };

	for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
		uint8_t row = (uint8_t)(i / 2);

		buf_init(&b[i], &mem_heap);
		lock_key_begin(&b[i], i % 2 ? rq.resource : BYTES("S"),
			       BYTES("pen"));
		lock_key_value(&b[i], (struct bytes){ &row, 1 });
		keys[i] = buf_bytes(&b[i]);
	}
	assert_int_equal(err_of(d, desk_ask(d, rq)), E_LIMIT);
	rq.n_lock_keys--;
	assert_int_equal(err_of(d, desk_ask(d, rq)), OK);
	for (size_t i = 0; i < ARRAY_LEN(keys); i++)
		buf_fini(&b[i]);
}

static void expect_last_undo(struct desk *d, struct bytes xid, const char *key,
			     uint64_t age_ms, bool precedes_begin)
{
	const struct bytes k = bytes_of(key);
	const struct request rq = { .type = RQ_LOCK_CHECK,
				    .xid = xid,
				    .lock_keys = &k,
				    .n_lock_keys = 1,
				    .n_shared_keys = 1 };
	const struct reply *r = desk_reply(d, desk_ask(d, rq));

	assert_int_equal(r->err, OK);
	assert_int_equal(r->undo_age_us, 1 + 1000 * age_ms);
	assert_int_equal(r->undo_precedes_begin, precedes_begin);
}

static void test_a_reader_learns_when_its_key_was_undone(void **state)
{
	struct desk *d = *state;
	const struct bytes undone = desk_begin(d), kept = desk_begin(d);
	const uint64_t branch = desk_register(d, undone, 1, MODE_AT, "R", "a");
	struct bytes reader;

	desk_register(d, kept, 1, MODE_AT, "R", "b");
	desk_pass(d, 10);
	reader = desk_begin(d);
	desk_ask_end(d, kept, true, 0);
	desk_ask_end(d, undone, false, 0);
	desk_pass(d, 5);
	desk_done(d, desk_command(d, branch), BRANCH_ROLLBACKED, NULL);
	desk_pass(d, 2);
	expect_last_undo(d, reader, "a", 2, false);
	expect_last_undo(d, reader, "b", 17, true);
	expect_last_undo(d, desk_begin(d), "a", 2, true);
	expect_last_undo(d, BYTES(""), "a", 2, false);
	assert_int_equal(desk_reply(d, look(d, reader, "a", 0))->undo_age_us,
			 0);
}

static void test_only_a_check_passes_the_transaction_that_it_is_outside_of(
	void **state)
{
	struct desk *d = *state;
	const struct bytes own = desk_begin(d), other = desk_begin(d);
	const struct bytes keys[] = { BYTES("a"), BYTES("b") };
	struct request rq = { .type = RQ_LOCK_CHECK,
			      .peer = 1,
			      .resource = BYTES("R"),
			      .lock_keys = keys,
			      .n_lock_keys = 1,
			      .outside_of = own };
	uint64_t waiting;

	desk_register(d, own, 1, MODE_AT, "R", "a");
	desk_register(d, other, 1, MODE_AT, "R", "b");
	assert_int_equal(err_of(d, desk_ask(d, rq)), OK);
	rq.n_lock_keys = 2;
	assert_true(bytes_equal(desk_reply(d, desk_ask(d, rq))->holder, other));
	rq.xid = desk_begin(d);
	rq.wait_ms = 1000;
	waiting = desk_ask(d, rq);
	desk_ask_end(d, other, true, 0);
	assert_int_equal(err_of(d, waiting), OK);
	rq.wait_ms = 0;
	rq.type = RQ_REGISTER;
	assert_int_equal(err_of(d, desk_ask(d, rq)), E_CONFLICT);
}

/* Commits one branch for each key, and lets 2 ms pass. */
static void commit_branches(struct desk *d, const char *const keys[])
{
	const struct bytes xid = desk_begin(d);

	for (; *keys; keys++)
		desk_register(d, xid, 1, MODE_AT, "R", *keys);
	desk_pass(d, 10);
	desk_ask_end(d, xid, true, 0);
	desk_pass(d, 2);
}

static void test_a_key_of_two_branches_counts_as_undone(void **state)
{
	struct desk *d = *state;
	struct bytes reader;

	desk_pass(d, 1);
	reader = desk_begin(d);
	commit_branches(d, (const char *[]){ "a", "a", NULL });
	expect_last_undo(d, reader, "a", 2, false);
	expect_last_undo(d, desk_begin(d), "a", 2, true);
}

static void test_only_a_reader_of_two_branches_meets_their_commit(void **state)
{
	static const char *const keys[] = { "a", "b", "c", NULL };
	struct desk *d = *state;
	struct bytes readers[3], early, before;

	desk_pass(d, 1);
	for (size_t i = 0; i < 3; i++)
		readers[i] = desk_begin(d);
	early = desk_begin(d);
	expect_last_undo(d, early, "c", 1, true);
	before = desk_begin(d);
	expect_last_undo(d, before, "a", 1, true);
	commit_branches(d, keys);
	expect_last_undo(d, early, "a", 2, false);
	expect_last_undo(d, before, "c", 13, true);
	for (size_t i = 0; i < 3; i++) {
		expect_last_undo(d, readers[i], keys[i], 13, true);
		expect_last_undo(d, readers[i], keys[i], 13, true);
		expect_last_undo(d, readers[i], keys[(i + 1) % 3], 2, false);
		expect_last_undo(d, readers[i], "z", 13, true);
	}
}

static void test_a_reader_of_very_many_keys_misses_no_commit(void **state)
{
	struct desk *d = *state;
	struct bytes reader;

	desk_pass(d, 1);
	reader = desk_begin(d);
	for (int i = 0; i < 1100; i++)
		expect_last_undo(d, reader, "z", 1, true);
	expect_last_undo(d, reader, "b", 1, true);
	commit_branches(d, (const char *[]){ "a", "b", NULL });
	expect_last_undo(d, reader, "a", 2, false);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		T(test_a_conflict_names_the_holder),
		T(test_a_reader_learns_when_its_key_was_undone),
		T(test_a_key_of_two_branches_counts_as_undone),
		T(test_only_a_reader_of_two_branches_meets_their_commit),
		T(test_a_reader_of_very_many_keys_misses_no_commit),
		T(test_who_waits_is_served_when_the_holder_commits),
		T(test_a_wait_ends_at_its_deadline),
		T(test_a_row_freed_at_the_deadline_is_granted),
		T(test_the_youngest_of_a_cycle_is_refused),
		T(test_taking_a_key_may_close_a_cycle),
		T(test_a_rollback_refuses_who_waits_for_it),
		T(test_a_waiter_leaves_with_its_transaction),
		T(test_giving_a_key_back_may_close_a_cycle),
		T(test_a_waiter_hears_no_decision_before_the_disk),
		T(test_a_waiter_leaves_with_its_peer),
		T(test_a_repeated_request_keeps_its_place),
		T(test_a_number_of_another_branch_is_refused_while_that_waits),
		T(test_limits_of_locks_say_which),
		T(test_a_row_with_keys_in_two_resources_counts_once),
		T(test_the_bytes_of_lock_keys_are_limited),
		T(test_a_limit_is_looked_at_again_when_the_wait_ends),
		T(test_a_failed_branch_gives_its_locks_back),
		T(test_only_a_check_passes_the_transaction_that_it_is_outside_of),
		T(test_a_look_after_a_commit_waits_for_the_disk),
		T(test_a_look_that_waited_waits_for_the_disk_too),
		T(test_locks_are_there_again_after_a_restart),
		T(test_who_shares_a_key_does_not_wait_for_the_others),
		T(test_of_two_who_share_one_may_take_it_alone),
		T(test_a_rollback_refuses_only_who_wants_it_alone),
		T(test_shared_keys_are_shared_again_after_a_restart),
		T(test_one_who_shares_a_key_may_lose_it),
		T(test_keys_of_constraints_have_a_limit_of_their_own),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
