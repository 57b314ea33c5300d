/* Cancelling a delayed message: "cancelled" and "delivered" exclude each other. */

#include "base/hash.h"
#include "tests/fakes/desk.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define DELAY_MS 10000

static int setup(void **state)
{
	struct core_config config = desk_config();

	*state = desk_new(&config, true);
	return 0;
}

static int teardown(void **state)
{
	desk_free(*state);
	return 0;
}

static const struct reply *send_request(struct desk *d, struct request rq)
{
	return desk_reply(d, desk_ask(d, rq));
}

static const struct reply *begin(struct desk *d, const char *key)
{
	return send_request(d,
			    (struct request){ .type = RQ_BEGIN,
					      .kind = KIND_MESSAGE,
					      .name = BYTES("reminder"),
					      .business_key = bytes_of(key) });
}

static uint64_t add(struct desk *d, struct bytes xid, uint64_t after_ms,
		    const char *key)
{
	const struct reply *r = send_request(
		d, (struct request){ .type = RQ_REGISTER,
				     .xid = xid,
				     .mode = MODE_MSG,
				     .resource = BYTES("http://mail:80"),
				     .deliver_after_ms = after_ms,
				     .key = bytes_of(key) });

	assert_int_equal(r->err, OK);
	return r->branch;
}

static void submit(struct desk *d, struct bytes xid)
{
	assert_int_equal(desk_reply(d, desk_ask_end(d, xid, true, 0))->err, OK);
}

static struct request cancel(struct bytes xid)
{
	return (struct request){ .type = RQ_CANCEL,
				 .xid = xid,
				 .text = BYTES("paid") };
}

static void test_a_cancel_is_answered_when_it_is_durable(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d, "order-7")->xid;
	uint64_t first, again;

	(void)add(d, xid, DELAY_MS, "");
	(void)add(d, xid, DELAY_MS + 1, "k");
	submit(d, xid);
	desk_pass(d, DELAY_MS - 1);
	d->auto_store = false;
	first = desk_ask(d, cancel(xid));
	again = desk_ask(d, cancel(xid));
	desk_pass(d, DELAY_MS);
	assert_null(desk_find_reply(d, first));
	assert_null(desk_find_reply(d, again));
	d->auto_store = true;
	desk_store(d);
	assert_int_equal(desk_reply(d, first)->err, OK);
	assert_int_equal(desk_reply(d, again)->status, GTX_ROLLBACKED);
	assert_true(
		desk_said(d, "cancelled before any delivery was due: paid"));
	assert_int_equal(desk_crash(d), OK);
	desk_pass(d, DELAY_MS);
	assert_int_equal(d->n_commands, 0);
	assert_int_equal(send_request(d, cancel(xid))->err, OK);
	/* A late repeat of the send does not bring it back. */
	assert_true(begin(d, "order-7")->existed);
	assert_int_equal(desk_reply(d, desk_ask_end(d, xid, true, 0))->err,
			 E_STATE);
}

static void test_one_delivery_that_left_makes_it_too_late(void **state)
{
	struct desk *d = *state;
	struct bytes xid = begin(d, "")->xid;
	uint64_t now = add(d, xid, 0, ""), later = add(d, xid, DELAY_MS, "");

	submit(d, xid);
	assert_int_equal(send_request(d, cancel(xid))->err, E_STATE);
	desk_done(d, desk_command(d, now), BRANCH_COMMITTED, "");
	desk_store(d);
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(send_request(d, cancel(xid))->err, E_STATE);
	desk_pass(d, DELAY_MS);
	desk_done(d, desk_command(d, later), BRANCH_COMMITTED, "");
	assert_int_equal(send_request(d, cancel(xid))->err, E_STATE);
}

static void test_only_messages_are_cancelled_and_a_prepared_one_is_aborted(
	void **state)
{
	struct desk *d = *state;
	struct bytes plain = desk_begin(d), xid = begin(d, "")->xid;

	(void)add(d, plain, DELAY_MS, "");
	submit(d, plain);
	assert_int_equal(send_request(d, cancel(plain))->err, E_NOTFOUND);
	(void)add(d, xid, 0, "");
	assert_int_equal(send_request(d, cancel(xid))->err, OK);
	assert_int_equal(desk_status(d, xid), GTX_ROLLBACKED);
	assert_int_equal(d->n_commands, 0);
}

/* Crashes, a slow store, a wall clock that jumps, and an operator who sends a
 * delivery early. The oracle is whether a command ever left. */
static bool race(uint64_t seed)
{
	struct core_config config = desk_config();
	struct desk *d = desk_new(&config, true);
	struct bytes xid = begin(d, "")->xid;
	uint64_t branch = add(d, xid, DELAY_MS, seed % 2 ? "k" : "");
	struct request retry = { .type = RQ_RETRY,
				 .xid = xid,
				 .branch = branch };
	bool cancelled;

	submit(d, xid);
	d->auto_store = false;
	for (int i = 0; i < 10; i++) {
		uint64_t what = random_next(&seed) % 16;

		if (what < 6) {
			desk_pass(d, DELAY_MS / 2);
		} else if (what < 10) {
			desk_store(d);
		} else if (what < 13) {
			d->wall_skew_ms -=
				(int64_t)(random_next(&seed) % DELAY_MS);
			assert_int_equal(desk_crash(d), OK);
		} else {
			(void)desk_ask(d, what == 13 ? retry : cancel(xid));
		}
	}
	d->auto_store = true;
	desk_store(d);
	cancelled = send_request(d, cancel(xid))->err == OK;
	desk_pass(d, DELAY_MS);
	assert_int_equal(d->n_commands == 0, cancelled);
	for (size_t i = 0; i < d->n_replies; i++)
		if (d->replies[i].type == RQ_CANCEL && d->replies[i].err == OK)
			assert_true(cancelled);
	desk_free(d);
	return cancelled;
}

static void test_a_message_is_either_cancelled_or_delivered(void **state)
{
	int cancelled = 0;

	(void)state;
	for (uint64_t seed = 1; seed <= 300; seed++)
		cancelled += race(seed);
	assert_in_range(cancelled, 30, 270);
}

/* A crash clears the desk, so this comes first. True: a cancel was acknowledged. */
static bool note_outputs(const struct desk *d, uint64_t first, bool sent[3])
{
	for (size_t i = 0; i < d->n_commands; i++)
		sent[d->commands[i].branch - first] = true;
	for (size_t i = 0; i < d->n_replies; i++)
		if (d->replies[i].type == RQ_CANCEL && d->replies[i].err == OK)
			return true;
	return false;
}

/* An order, its deadline and what follows that, under crashes and a slow store. The
 * oracle is which commands ever left. */
static bool race_for_the_rest(uint64_t seed)
{
	struct core_config config = desk_config();
	struct desk *d = desk_new(&config, true);
	bool ordered = seed % 4 != 0, sent[3] = { false }, promised = false,
	     cancelled;
	const struct request start = { .type = RQ_BEGIN,
				       .kind = KIND_MESSAGE,
				       .name = BYTES("sale"),
				       .ordered = ordered };
	struct bytes xid = send_request(d, start)->xid;
	struct request rest = cancel(xid);
	uint64_t first = add(d, xid, 0, "");
	size_t answered = 0;

	(void)add(d, xid, DELAY_MS, "");
	(void)add(d, xid, 0, "");
	rest.remaining = true;
	assert_int_equal(send_request(d, rest)->err, E_STATE);
	d->auto_store = false;
	(void)desk_ask_end(d, xid, true, 0);
	if (seed % 7 == 0)
		(void)desk_ask(d, rest);
	desk_store(d);
	for (int i = 0; i < 12; i++) {
		uint64_t what = random_next(&seed) % 16;

		if (what < 4) {
			desk_pass(d, DELAY_MS / 2);
		} else if (what < 8) {
			desk_store(d);
		} else if (what < 10) {
			promised |= note_outputs(d, first, sent);
			answered = 0;
			d->wall_skew_ms -=
				(int64_t)(random_next(&seed) % DELAY_MS);
			assert_int_equal(desk_crash(d), OK);
		} else if (what < 12) {
			(void)desk_ask(d, rest);
		} else if (answered < d->n_commands) {
			desk_done(d, &d->commands[answered++], BRANCH_COMMITTED,
				  "");
		}
	}
	d->auto_store = true;
	desk_store(d);
	cancelled = send_request(d, rest)->err == OK;
	desk_pass(d, DELAY_MS);
	while (answered < d->n_commands)
		desk_done(d, &d->commands[answered++], BRANCH_COMMITTED, "");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
	promised |= note_outputs(d, first, sent);
	assert_int_equal(promised, cancelled);
	assert_true(sent[0]);
	assert_int_equal(sent[1], !cancelled);
	assert_int_equal(sent[2], !cancelled || !ordered);
	desk_store(d);
	assert_int_equal(desk_crash(d), OK);
	assert_int_equal(send_request(d, rest)->err, cancelled ? OK : E_STATE);
	desk_free(d);
	return cancelled;
}

static void test_the_rest_is_either_cancelled_or_delivered(void **state)
{
	int cancelled = 0;

	(void)state;
	for (uint64_t seed = 1; seed <= 300; seed++)
		cancelled += race_for_the_rest(seed);
	assert_in_range(cancelled, 30, 270);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		T(test_a_cancel_is_answered_when_it_is_durable),
		T(test_one_delivery_that_left_makes_it_too_late),
		T(test_only_messages_are_cancelled_and_a_prepared_one_is_aborted),
		cmocka_unit_test(
			test_the_rest_is_either_cancelled_or_delivered),
		cmocka_unit_test(
			test_a_message_is_either_cancelled_or_delivered),
	};

	return cmocka_run_group_tests_name("core cancel", tests, NULL, NULL);
}
