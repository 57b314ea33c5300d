#include "rm-agent/agent.h"
#include "tests/fakes/asserts.h"
#include "tests/fakes/coordinator.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <unistd.h>

#include <cmocka.h>

#include <treaty/msg.h>

/* Deliveries that are answered when the callback has returned, or by another
 * thread before it has. */

#define OPEN_MAX 8

struct rig {
	struct fake_coordinator fake;
	struct treaty *t;
	uint64_t id; /* of the last command */

	enum treaty_msg_answer returned; /* by the callback */
	enum treaty_msg_answer at_once;  /* LATER: not answered within it */
	bool takes;                      /* it calls treaty_delivery_later() */
	atomic_int code;                 /* … and got this */
	struct treaty_delivery *open[OPEN_MAX];
	atomic_int calls;
};

static void *answer_done(void *d)
{
	REQUIRE(treaty_delivery_answer(d, TREATY_MSG_DONE) == TREATY_OK);
	return NULL;
}

static enum treaty_msg_answer on_message(void *ctx, struct treaty_delivery *d)
{
	enum treaty_msg_answer returned;
	struct rig *r = ctx;
	pthread_t other;
	int n = atomic_load(&r->calls);

	assert_true(n < OPEN_MAX);
	r->open[n] = d;
	if (r->takes)
		atomic_store(&r->code, treaty_delivery_later(d));
	if (r->at_once == TREATY_MSG_DONE) {
		assert_int_equal(pthread_create(&other, NULL, answer_done, d),
				 0);
		assert_int_equal(pthread_join(other, NULL), 0);
		/* It is still there, as this runs. */
		assert_string_equal(treaty_delivery_payload(d), "[1]");
	}
	returned = r->returned; /* the test may change it once this counts */
	atomic_fetch_add(&r->calls, 1);
	return returned;
}

static void rig_start(struct rig *r, uint32_t later_max, uint32_t close_wait_ms)
{
	const struct treaty_msg_consumer c = { .size = sizeof c,
					       .on_message = on_message };
	struct treaty_options o;

	*r = (struct rig){ .takes = true,
			   .returned = TREATY_MSG_LATER,
			   .at_once = TREATY_MSG_LATER };
	fake_start(&r->fake);
	treaty_options_init(&o, sizeof o);
	o.address = r->fake.address;
	o.application = "relay";
	o.threads = 1;
	o.later_max = later_max;
	o.close_wait_ms = close_wait_ms;
	assert_int_equal(treaty_open(&r->t, &o), TREATY_OK);
	assert_true(fake_wait(&r->fake, MSG_HELLO, 1));
	assert_int_equal(treaty_msg_consumer_add(r->t, "points", &c, r),
			 TREATY_OK);
	assert_true(fake_wait(&r->fake, MSG_HELLO, 2));
}

static void rig_stop(struct rig *r)
{
	assert_int_equal(treaty_close(r->t), TREATY_OK);
	fake_stop(&r->fake);
}

/* The coordinator delivers, and waits that long for the answer. */
static void deliver(struct rig *r, uint64_t branch, uint64_t timeout_ms)
{
	fake_command(&r->fake, (struct msg){ .id = ++r->id,
					     .xid = BYTES("fake:1:9"),
					     .branch = branch,
					     .command = COMMAND_COMMIT,
					     .mode = MODE_MSG,
					     .resource = BYTES("msg:points"),
					     .application_data = BYTES("[1]"),
					     .timeout_ms = timeout_ms,
					     .attempt = 1 });
}

static void wait_calls(struct rig *r, int n)
{
	for (int i = 0; i < PATIENCE_MS && atomic_load(&r->calls) < n; i++)
		usleep(1000);
	assert_int_equal(atomic_load(&r->calls), n);
}

static void want_answers(struct rig *r, unsigned n)
{
	assert_true(fake_wait(&r->fake, MSG_BRANCH_DONE, n));
	assert_int_equal(fake_seen(&r->fake, MSG_BRANCH_DONE), n);
}

static void test_open_deliveries_hold_no_worker(void **state)
{
	struct rig r;

	(void)state;
	rig_start(&r, 10, 5000);
	for (uint64_t branch = 1; branch <= 3; branch++)
		deliver(&r, branch, 20000);
	wait_calls(&r, 3); /* by one worker */
	want_answers(&r, 0);
	assert_int_equal(treaty_delivery_id(r.open[1]), 2);
	assert_string_equal(treaty_delivery_consumer(r.open[1]), "points");
	assert_string_equal(treaty_delivery_key(r.open[1]),
			    "fake:1:9/2/action");
	assert_int_equal(treaty_delivery_answer(r.open[1], TREATY_MSG_DONE),
			 TREATY_OK);
	want_answers(&r, 1);
	assert_int_equal(r.fake.done_id, 2);
	assert_int_equal(r.fake.done_status, BRANCH_COMMITTED);

	treaty_delivery_error(r.open[0], "the broker is down");
	assert_int_equal(treaty_delivery_answer(r.open[0], TREATY_MSG_LATER),
			 TREATY_E_INVALID);
	assert_int_equal(treaty_delivery_answer(r.open[0], TREATY_MSG_RETRY),
			 TREATY_OK);
	want_answers(&r, 2);
	assert_int_equal(r.fake.done_id, 1);
	assert_int_equal(r.fake.done_status, BRANCH_COMMIT_RETRYABLE);
	assert_false(r.fake.done_in_progress);
	assert_string_equal(r.fake.done_text, "msg:points: the broker is down");

	assert_int_equal(
		treaty_delivery_answer(r.open[2], TREATY_MSG_IN_PROGRESS),
		TREATY_OK);
	want_answers(&r, 3);
	assert_true(r.fake.done_in_progress);
	rig_stop(&r);
}

static void test_the_answer_may_be_faster_than_the_callback(void **state)
{
	struct rig r;

	(void)state;
	rig_start(&r, 10, 5000);
	r.at_once = TREATY_MSG_DONE;
	deliver(&r, 1, 20000);
	wait_calls(&r, 1);
	want_answers(&r, 1);
	assert_int_equal(r.fake.done_status, BRANCH_COMMITTED);
	/* It is answered already, so this says nothing more. */
	r.returned = TREATY_MSG_RETRY;
	deliver(&r, 2, 20000);
	wait_calls(&r, 2);
	r.at_once = TREATY_MSG_LATER;
	r.returned = TREATY_MSG_REFUSED;
	deliver(&r, 3, 20000);
	want_answers(&r, 3);
	assert_int_equal(r.fake.done_id, 3);
	assert_int_equal(r.fake.done_status, BRANCH_COMMIT_UNRETRYABLE);
	rig_stop(&r);
}

static void test_only_so_many_are_open_at_once(void **state)
{
	struct rig r;

	(void)state;
	rig_start(&r, 1, 5000);
	deliver(&r, 1, 20000);
	wait_calls(&r, 1);
	assert_int_equal(atomic_load(&r.code), TREATY_OK);
	r.returned = TREATY_MSG_IN_PROGRESS;
	deliver(&r, 2, 20000);
	want_answers(&r, 1);
	assert_int_equal(atomic_load(&r.code), TREATY_E_LIMIT);
	assert_true(r.fake.done_in_progress);
	assert_int_equal(treaty_delivery_answer(r.open[0], TREATY_MSG_DONE),
			 TREATY_OK);
	want_answers(&r, 2);
	/* What was taken and is answered at once after all counts no more. */
	deliver(&r, 3, 20000);
	want_answers(&r, 3);
	assert_int_equal(atomic_load(&r.code), TREATY_OK);
	deliver(&r, 4, 20000);
	want_answers(&r, 4);
	assert_int_equal(atomic_load(&r.code), TREATY_OK);
	/* Whoever says "later" must have asked. */
	r.takes = false;
	r.returned = TREATY_MSG_LATER;
	deliver(&r, 5, 20000);
	want_answers(&r, 5);
	assert_int_equal(r.fake.done_status, BRANCH_COMMIT_RETRYABLE);
	assert_false(r.fake.done_in_progress);
	assert_non_null(strstr(r.fake.done_text, "without treaty_delivery_"));
	rig_stop(&r);
}

static void test_what_nobody_answers_is_asked_again(void **state)
{
	struct rig r;

	(void)state;
	rig_start(&r, 10, 5000);
	/* A lost connection: the same question in its time has one answer. */
	deliver(&r, 1, 20000);
	wait_calls(&r, 1);
	deliver(&r, 1, 20000);
	deliver(&r, 2, 1);
	wait_calls(&r, 2);
	assert_int_equal(treaty_delivery_id(r.open[1]), 2);
	assert_int_equal(treaty_delivery_answer(r.open[0], TREATY_MSG_DONE),
			 TREATY_OK);
	want_answers(&r, 1);
	assert_int_equal(r.fake.done_id, 2);
	/* Its time is over, so the callback is asked anew. */
	usleep(5000);
	deliver(&r, 2, 20000);
	wait_calls(&r, 3);
	assert_int_equal(treaty_delivery_id(r.open[2]), 2);
	assert_int_equal(treaty_delivery_answer(r.open[2], TREATY_MSG_RETRY),
			 TREATY_OK);
	want_answers(&r, 2);
	assert_int_equal(r.fake.done_id, 4);
	/* And the first one may still say that it is done. */
	assert_int_equal(treaty_delivery_answer(r.open[1], TREATY_MSG_DONE),
			 TREATY_OK);
	want_answers(&r, 3);
	assert_int_equal(r.fake.done_id, 3);
	assert_int_equal(r.fake.done_status, BRANCH_COMMITTED);
	rig_stop(&r);
}

static void *answer_soon(void *d)
{
	usleep(50000);
	return answer_done(d);
}

static void test_closing_waits_for_answers_and_then_gives_up(void **state)
{
	pthread_t other;
	struct rig r;

	(void)state;
	rig_start(&r, 10, PATIENCE_MS);
	deliver(&r, 1, 20000);
	wait_calls(&r, 1);
	assert_int_equal(pthread_create(&other, NULL, answer_soon, r.open[0]),
			 0);
	assert_int_equal(treaty_close(r.t), TREATY_OK);
	assert_int_equal(pthread_join(other, NULL), 0);
	want_answers(&r, 1);
	fake_stop(&r.fake);

	rig_start(&r, 10, 20);
	deliver(&r, 1, 20000);
	wait_calls(&r, 1);
	assert_int_equal(treaty_close(r.t), TREATY_OK);
	assert_string_equal(treaty_delivery_payload(r.open[0]), "[1]");
	assert_int_equal(treaty_delivery_answer(r.open[0], TREATY_MSG_DONE),
			 TREATY_E_CLOSED);
	want_answers(&r, 0);
	fake_stop(&r.fake);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_open_deliveries_hold_no_worker),
		cmocka_unit_test(
			test_the_answer_may_be_faster_than_the_callback),
		cmocka_unit_test(test_only_so_many_are_open_at_once),
		cmocka_unit_test(test_what_nobody_answers_is_asked_again),
		cmocka_unit_test(
			test_closing_waits_for_answers_and_then_gives_up),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
