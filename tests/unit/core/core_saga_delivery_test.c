/* Deliveries that start a saga or answer its step: they take effect once, and only
 * with the commit, wherever the coordinator crashes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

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
	undone = block_with(
		"sagas:refuse",
		"{\"business_key\":\"7\",\"step\":\"approve\",\"error\":\"no\"}");
	kept = block_with(COMPLETE, APPROVAL);
	end(undone, false);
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
	start.starter = BYTES("shop");
	assert_int_equal(send_request(start)->err, OK);
	assert_int_equal(desk_crash(d), OK);
	end(start.xid, true);
	answer.xid = desk_begin(d);
	answer.own_only = true;
	answer.starter = BYTES("stranger");
	assert_true(saga_has(send_request(answer)->text, "no saga of yours"));
	answer.starter = BYTES("shop");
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
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
