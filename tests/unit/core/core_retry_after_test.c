/* A participant's Retry-After postpones the retry of every kind of call. */

#include "tests/fakes/saga_desk.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#define ORIGIN   "http://shop:80"
#define AFTER_MS 120000

static int setup(void **state)
{
	struct core_config config = desk_config();

	config.retry_ms_first = 100;
	config.retry_ms_max = 400;
	*state = saga_desk_new(&config);
	return 0;
}

static int teardown(void **state)
{
	desk_free(*state);
	return 0;
}

static struct bytes send_request(struct desk *d, struct request rq)
{
	const struct reply *r = desk_reply(d, desk_ask(d, rq));

	assert_int_equal(r->err, OK);
	return r->xid;
}

/* Fails the last command, and checks that the next one leaves after `pause_ms`. */
static void expect_pause(struct desk *d, bool in_progress,
			 uint64_t retry_after_ms, uint64_t pause_ms)
{
	size_t n = d->n_commands;
	const struct command *last = &d->commands[n - 1];
	struct event e = { .type = EV_BRANCH_DONE };

	assert_true(n > 0);
	e.done = (struct branch_done){
		.peer = last->peer,
		.command = last->id,
		.type = last->type,
		.xid = last->xid,
		.branch = last->branch,
		.status = last->type == COMMAND_ROLLBACK
				  ? BRANCH_ROLLBACK_RETRYABLE
				  : BRANCH_COMMIT_RETRYABLE,
		.in_progress = in_progress,
		.retry_after_ms = retry_after_ms,
	};
	assert_int_equal(desk_step(d, e), OK);
	desk_pass(d, pause_ms - 1);
	assert_int_equal(d->n_commands, n);
	desk_pass(d, 1);
	assert_int_equal(d->n_commands, n + 1);
}

static void expect_honoured(struct desk *d, enum command_type type)
{
	assert_true(d->n_commands > 0);
	assert_int_equal(d->commands[d->n_commands - 1].type, type);
	expect_pause(d, false, AFTER_MS, AFTER_MS);
	expect_pause(d, true, AFTER_MS, AFTER_MS);
}

static struct bytes with_tcc_branch(struct desk *d)
{
	struct bytes xid = desk_begin(d);

	(void)desk_register(d, xid, 0, MODE_TCC, ORIGIN, "");
	return xid;
}

static struct bytes with_delivery(struct desk *d, const uint64_t *schedule_ms,
				  size_t n)
{
	struct bytes xid =
		send_request(d, (struct request){ .type = RQ_BEGIN,
						  .kind = KIND_MESSAGE,
						  .check = BYTES(ORIGIN),
						  .timeout_ms = 1000 });

	return send_request(d, (struct request){ .type = RQ_REGISTER,
						 .xid = xid,
						 .mode = MODE_MSG,
						 .resource = BYTES(ORIGIN),
						 .schedule_ms = schedule_ms,
						 .n_schedule = n });
}

static void test_a_confirm_waits(void **state)
{
	(void)desk_ask_end(*state, with_tcc_branch(*state), true, 0);
	expect_honoured(*state, COMMAND_COMMIT);
}

static void test_a_cancel_waits(void **state)
{
	(void)desk_ask_end(*state, with_tcc_branch(*state), false, 0);
	expect_honoured(*state, COMMAND_ROLLBACK);
}

static void test_a_check_back_waits(void **state)
{
	(void)with_delivery(*state, NULL, 0);
	desk_pass(*state, 1000);
	expect_honoured(*state, COMMAND_CHECK);
}

static void test_a_delivery_waits_for_the_later_of_it_and_its_schedule(
	void **state)
{
	static const uint64_t schedule_ms[] = { 5000, 5000, 5000 };

	(void)desk_ask_end(*state, with_delivery(*state, schedule_ms, 3), true,
			   0);
	expect_honoured(*state, COMMAND_COMMIT);
	expect_pause(*state, false, 1000, 5000);
}

static void start_saga(struct desk *d, const char *more)
{
	char definition[400];

	(void)snprintf(
		definition, sizeof definition,
		"{\"name\":\"g\",\"steps\":[{\"name\":\"a\",\"action\":\"" ORIGIN
		"/a\","
		"\"compensation\":\"" ORIGIN "/undo\"%s},"
		"{\"name\":\"b\",\"action\":\"" ORIGIN "/b\"}]}",
		more);
	(void)send_request(d, (struct request){ .type = RQ_SAGA_START,
						.text = bytes_of(definition) });
}

static void test_a_step_and_its_compensation_wait(void **state)
{
	start_saga(*state, "");
	expect_honoured(*state, COMMAND_CALL);
	saga_done(ORIGIN "/a", "{}");
	saga_refused(ORIGIN "/b", "no");
	assert_true(saga_called(ORIGIN "/undo")->compensation);
	expect_honoured(*state, COMMAND_CALL);
}

static void test_the_action_of_a_waiting_step_waits(void **state)
{
	start_saga(*state, ",\"wait_for_answer_ms\":86400000");
	expect_pause(*state, false, AFTER_MS, AFTER_MS);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		T(test_a_confirm_waits),
		T(test_a_cancel_waits),
		T(test_a_step_and_its_compensation_wait),
		T(test_the_action_of_a_waiting_step_waits),
		T(test_a_check_back_waits),
		T(test_a_delivery_waits_for_the_later_of_it_and_its_schedule),
	};

	return cmocka_run_group_tests_name("core retry-after", tests, NULL,
					   NULL);
}
