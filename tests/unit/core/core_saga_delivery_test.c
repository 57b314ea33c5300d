/* Deliveries that start a saga or answer its step: they take effect once, and only
 * with the commit, wherever the coordinator crashes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "tests/fakes/saga_desk.h"

#define ORDER                                                                  \
	"{\"name\":\"order\",\"steps\":["                                      \
	"{\"name\":\"approve\",\"wait_for_answer_ms\":30000},"                 \
	"{\"name\":\"plane\",\"action\":\"fly\",\"input\":\"$.[approve]\"}]}"
#define START    "sagas:start"
#define COMPLETE "sagas:complete"
#define ORDER_7  "{\"machine\":\"order\",\"business_key\":\"7\"}"
#define APPROVAL "{\"business_key\":\"7\",\"step\":\"approve\",\"result\":20}"
#define REFUSE   "sagas:refuse"
#define DENIAL "{\"business_key\":\"7\",\"step\":\"approve\",\"error\":\"no\"}"
#define ORDER_7_WITH(input)                                                    \
	"{\"machine\":\"order\",\"business_key\":\"7\",\"input\":" input "}"

static struct desk *d;

static int set_up(void **state)
{
	struct core_config config = desk_config();

	(void)state;
	config.recall = true;
	d = saga_desk_new(&config);
	saga_agents();
	saga_put(ORDER);
	saga_put(TRIP);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	desk_free(d);
	return 0;
}

static struct request delivery(struct bytes xid, const char *target,
			       const char *payload)
{
	return (struct request){ .type = RQ_REGISTER,
				 .mode = MODE_MSG,
				 .xid = xid,
				 .resource = bytes_of(target),
				 .application_data = bytes_of(payload) };
}

static const struct reply *send_request(struct request rq)
{
	return desk_reply(d, desk_ask(d, rq));
}

/* An undecided transaction with this delivery. */
static struct bytes block_with(const char *target, const char *payload)
{
	struct bytes xid = desk_begin(d);

	assert_int_equal(send_request(delivery(xid, target, payload))->err, OK);
	return xid;
}

static void end(struct bytes xid, bool commit)
{
	assert_int_equal(desk_reply(d, desk_ask_end(d, xid, commit, 0))->err,
			 OK);
}

static size_t stored_runs(void)
{
	return desk_count(d, ROW_SAGA);
}

static void test_only_a_commit_starts_the_saga(void **state)
{
	struct bytes undone = block_with(START, "{\"machine\":\"trip\"}");
	struct bytes kept = block_with(START, "{\"machine\":\"trip\"}");

	(void)state;
	end(undone, false);
	assert_int_equal(stored_runs(), 0);
	assert_int_equal(d->n_commands, 0);
	end(kept, true);
	assert_int_equal(stored_runs(), 1);
	assert_int_equal(d->n_commands, 1);
	saga_called("book");
	assert_int_equal(desk_status(d, kept), GTX_COMMITTED);
}

static void test_a_crash_after_any_write_starts_one_saga(void **state)
{
	(void)state;
	for (size_t writes = 1; writes <= 3; writes++) {
		struct bytes xid = block_with(START, "{\"machine\":\"trip\"}");

		d->auto_store = false;
		(void)desk_ask_end(d, xid, true, 0);
		for (size_t i = 0; i < writes; i++)
			desk_store(d);
		assert_int_equal(desk_crash(d), OK);
		d->auto_store = true;
		saga_agents();
		desk_store(d);
		assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
		assert_int_equal(stored_runs(), writes);
	}
}

static void test_only_a_commit_gives_the_answer(void **state)
{
	struct bytes undone, kept;

	(void)state;
	(void)saga_start("order", "7");
	undone = block_with(REFUSE, DENIAL);
	end(undone, false);
	kept = block_with(COMPLETE, APPROVAL);
	assert_int_equal(d->n_commands + d->n_audits, 0);
	end(kept, true);
	assert_true(
		bytes_equal(saga_called("fly")->application_data, BYTES("20")));
	assert_int_equal(d->n_audits, 1);
	assert_true(saga_has(d->audits[0].actor, (const char *)kept.data));
	assert_int_equal(desk_status(d, kept), GTX_COMMITTED);
}

static void test_a_block_may_answer_the_saga_that_it_starts(void **state)
{
	struct bytes xid = block_with(START, ORDER_7);

	(void)state;
	assert_int_equal(
		send_request(delivery(desk_begin(d), COMPLETE, APPROVAL))->err,
		E_INVALID);
	assert_int_equal(send_request(delivery(xid, COMPLETE, APPROVAL))->err,
			 OK);
	end(xid, true);
	desk_pass(d, d->config.retry_ms_first);
	saga_called("fly");
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
}

static void test_a_refusal_comes_before_the_commit(void **state)
{
	static const char *const cases[][3] = {
		{ START, "[]", "a JSON object" },
		{ START, "{}", "needs the name of a machine" },
		{ START, "{\"machine\":\"ordr\"}", "no machine ordr" },
		{ START, "{\"machine\":7}", "\"machine\" must be a string" },
		{ START, "{\"machine\":\"order\",\"wait_ms\":1}", "wait_ms" },
		{ START, "{\"machine\":\"order\",\"deadline_ms\":-1}",
		  "deadline_ms" },
		{ START, "{\"definition\":{\"name\":\"x\",\"steps\":[]}}",
		  "$.steps" },
		{ START,
		  "{\"machine\":\"order\",\"business_key\":\"7\",\"input\":{\"n\":2}}",
		  "different input" },
		{ COMPLETE, "{\"step\":\"approve\"}", "identify the saga" },
		{ COMPLETE, "{\"business_key\":\"7\"}", "either \"step\"" },
		{ COMPLETE, "{\"business_key\":\"8\",\"step\":\"approve\"}",
		  "no saga has this business key" },
		{ COMPLETE, "{\"business_key\":\"7\",\"step\":\"aprove\"}",
		  "aprove" },
		{ COMPLETE, "{\"xid\":\"7\",\"step\":\"approve\"}", "xid" },
	};
	struct bytes xid = desk_begin(d);
	struct request tcc = delivery(xid, START, ORDER_7);

	(void)state;
	(void)saga_start("order", "7");
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		const struct reply *r =
			send_request(delivery(xid, cases[i][0], cases[i][1]));

		assert_int_equal(r->err, E_INVALID);
		if (!saga_has(r->text, cases[i][2]))
			fail_msg("%s: %s", cases[i][1], r->text.data);
	}
	tcc.mode = MODE_TCC;
	assert_int_equal(send_request(tcc)->err, E_INVALID);
	assert_int_equal(desk_count(d, ROW_BRANCH), 0);
	assert_int_equal(desk_status(d, xid), GTX_BEGIN);
}

static void test_an_answer_that_became_late_is_a_dead_letter(void **state)
{
	struct bytes saga = saga_start("order", "7");
	struct bytes xid = block_with(COMPLETE, APPROVAL);

	(void)state;
	desk_pass(d, 30000);
	assert_int_equal(desk_status(d, saga), GTX_ROLLBACKED);
	end(xid, true);
	assert_int_equal(desk_status(d, xid), GTX_COMMIT_FAILED);
	assert_int_equal(core_stats(d->core).dead_letters, 1);
	assert_int_equal(d->n_commands, 0);
}

static void test_a_start_waits_for_room(void **state)
{
	struct bytes xid = block_with(START, ORDER_7), other = desk_begin(d);
	struct core_config tight = d->config;

	(void)state;
	tight.gtx_max = 2;
	assert_int_equal(core_reconfigure(d->core, &tight), OK);
	end(xid, true);
	assert_int_equal(desk_status(d, xid), GTX_COMMIT_RETRYING);
	end(other, false);
	desk_pass(d, d->config.retry_ms_first);
	assert_int_equal(desk_status(d, xid), GTX_COMMITTED);
	assert_int_equal(stored_runs(), 1);
}

static void test_a_delivery_has_the_rights_of_its_sender(void **state)
{
	struct request start = delivery(desk_begin(d), START, ORDER_7);
	struct request answer = delivery(desk_begin(d), COMPLETE, APPROVAL);

	(void)state;
	start.caller = BYTES("shop");
	assert_int_equal(send_request(start)->err, OK);
	assert_int_equal(desk_crash(d), OK);
	end(start.xid, true);
	answer.xid = desk_begin(d);
	answer.reach = REACH_OWN;
	answer.caller = BYTES("stranger");
	assert_true(saga_has(send_request(answer)->text, "no saga of yours"));
	answer.caller = BYTES("shop");
	assert_int_equal(send_request(answer)->err, OK);
}

static void test_no_agent_can_take_these_deliveries(void **state)
{
	(void)state;
	desk_peer(d, 9, "stranger", "i", START);
	end(block_with(START, ORDER_7), true);
	assert_int_equal(d->n_commands, 0);
	assert_int_equal(stored_runs(), 1);
}

/* ---- rivals ---- */

static void assert_held(struct request rq, int err, struct bytes holder)
{
	const struct reply *r = send_request(rq);

	assert_int_equal(r->err, err);
	assert_true(saga_has(r->text, (const char *)holder.data));
	assert_true(saga_has(r->text, "retry when it has completed"));
}

static struct request direct_answer(struct bytes saga, const char *step,
				    const char *result)
{
	return (struct request){ .type = RQ_SAGA_MOVE,
				 .move = MOVE_COMPLETE,
				 .xid = saga,
				 .task = TASK_ALL,
				 .name = bytes_of(step),
				 .input = bytes_of(result) };
}

static void test_an_open_answer_holds_its_step_across_a_restart(void **state)
{
	struct bytes saga = saga_start("order", "7");
	struct bytes holder = block_with(COMPLETE, APPROVAL), rival;
	char by_task[200];

	(void)state;
	(void)snprintf(by_task, sizeof by_task,
		       "{\"xid\":\"%s\",\"task\":0,\"result\":21}",
		       (const char *)saga.data);
	for (int restarts = 0; restarts < 2; restarts++) {
		rival = desk_begin(d);
		assert_held(delivery(rival, REFUSE, DENIAL), E_CONFLICT,
			    holder);
		assert_held(delivery(rival, COMPLETE, by_task), E_CONFLICT,
			    holder);
		assert_held(direct_answer(saga, "approve", "21"), E_STATE,
			    holder);
		assert_int_equal(desk_crash(d), OK);
		saga_agents();
	}
	end(holder, false);
	holder = block_with(COMPLETE, by_task);
	assert_held(delivery(desk_begin(d), COMPLETE, APPROVAL), E_CONFLICT,
		    holder);
	end(holder, true);
	assert_true(
		bytes_equal(saga_called("fly")->application_data, BYTES("21")));
}

static void test_equal_answers_all_commit(void **state)
{
	struct bytes saga = saga_start("order", "7");
	struct bytes first = block_with(COMPLETE, APPROVAL);
	struct bytes second = block_with(COMPLETE, APPROVAL);

	(void)state;
	assert_int_equal(
		send_request(direct_answer(saga, "approve", " 20"))->err, OK);
	end(second, true);
	end(first, true);
	assert_int_equal(desk_status(d, first), GTX_COMMITTED);
	assert_int_equal(desk_status(d, second), GTX_COMMITTED);
	assert_int_equal(d->n_commands, 1);
}

static void test_an_answer_holds_no_other_step_or_saga(void **state)
{
	struct bytes saga, holder;

	(void)state;
	saga_put(
		"{\"name\":\"twice\",\"steps\":["
		"{\"name\":\"approve\",\"wait_for_answer_ms\":30000},"
		"{\"name\":\"approve_again\",\"wait_for_answer_ms\":30000},"
		"{\"name\":\"plane\",\"action\":\"fly\",\"input\":\"$.[approve_again]\"}]}");
	saga = saga_start("twice", "7");
	holder = block_with(
		COMPLETE,
		"{\"machine\":\"twice\",\"business_key\":\"7\",\"step\":\"approve\"}");
	assert_int_equal(
		send_request(direct_answer(saga, "approve_again", "2"))->err,
		OK);
	assert_int_equal(d->n_commands, 0);
	assert_int_equal(send_request(direct_answer(saga_start("order", "7"),
						    "approve", "3"))
				 ->err,
			 OK);
	end(holder, true);
	assert_int_equal(desk_status(d, holder), GTX_COMMITTED);
	assert_true(
		bytes_equal(saga_called("fly")->application_data, BYTES("2")));
}

static void test_an_open_start_holds_its_key_until_it_is_delivered(void **state)
{
	struct bytes holder =
		block_with(START, ORDER_7_WITH("{\"a\":1,\"b\":2}"));
	struct bytes equal =
		block_with(START, ORDER_7_WITH("{\"b\":2,\"a\":1}"));
	struct request direct = { .type = RQ_SAGA_START,
				  .name = BYTES("order"),
				  .business_key = BYTES("7") };

	(void)state;
	end(equal, false);
	assert_int_equal(desk_crash(d), OK);
	assert_held(delivery(desk_begin(d), START, ORDER_7), E_CONFLICT,
		    holder);
	assert_held(direct, E_CONFLICT, holder);
	(void)saga_start("trip", "7");
	(void)saga_start("order", "8");
	d->auto_store = false;
	(void)desk_ask_end(d, holder, true, 0);
	assert_held(direct, E_CONFLICT, holder);
	d->auto_store = true;
	for (int writes = 0; writes < 3; writes++)
		desk_store(d);
	assert_int_equal(desk_status(d, holder), GTX_COMMITTED);
	assert_true(send_request(direct)->existed);
}

static void test_an_inline_start_holds_the_key_of_its_name(void **state)
{
	struct bytes holder = block_with(
		START, "{\"business_key\":\"7\",\"definition\":" ORDER "}");

	(void)state;
	assert_held(delivery(desk_begin(d), START, ORDER_7_WITH("{\"a\":1}")),
		    E_CONFLICT, holder);
	(void)block_with(START,
			 "{\"business_key\":\"7\",\"definition\":" TRIP "}");
}

/* No retry of the transaction could succeed, so it is no conflict. */
static void test_a_transaction_cannot_contradict_itself(void **state)
{
	struct bytes xid = block_with(START, ORDER_7);
	const struct reply *r =
		send_request(delivery(xid, START, ORDER_7_WITH("{\"a\":1}")));

	(void)state;
	assert_int_equal(r->err, E_INVALID);
	assert_true(saga_has(r->text, "send only one"));
	assert_int_equal(send_request(delivery(xid, COMPLETE, APPROVAL))->err,
			 OK);
	r = send_request(delivery(xid, REFUSE, DENIAL));
	assert_int_equal(r->err, E_INVALID);
	assert_true(saga_has(r->text, "send only one"));
}

static void test_a_repeated_start_excuses_no_late_answer(void **state)
{
	struct bytes saga = saga_start("order", "7");
	struct bytes xid = block_with(START, ORDER_7);

	(void)state;
	assert_int_equal(
		send_request(direct_answer(saga, "approve", "21"))->err, OK);
	assert_true(
		saga_has(send_request(delivery(xid, COMPLETE, APPROVAL))->text,
			 "the first answer stands"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		TEST(test_only_a_commit_starts_the_saga),
		TEST(test_a_crash_after_any_write_starts_one_saga),
		TEST(test_only_a_commit_gives_the_answer),
		TEST(test_a_block_may_answer_the_saga_that_it_starts),
		TEST(test_a_refusal_comes_before_the_commit),
		TEST(test_an_answer_that_became_late_is_a_dead_letter),
		TEST(test_a_start_waits_for_room),
		TEST(test_a_delivery_has_the_rights_of_its_sender),
		TEST(test_no_agent_can_take_these_deliveries),
		TEST(test_an_open_answer_holds_its_step_across_a_restart),
		TEST(test_equal_answers_all_commit),
		TEST(test_an_answer_holds_no_other_step_or_saga),
		TEST(test_an_open_start_holds_its_key_until_it_is_delivered),
		TEST(test_an_inline_start_holds_the_key_of_its_name),
		TEST(test_a_transaction_cannot_contradict_itself),
		TEST(test_a_repeated_start_excuses_no_late_answer),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
