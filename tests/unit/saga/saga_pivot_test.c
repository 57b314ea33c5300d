/*
 * Points of no return under cancels, deadlines and waits, and runs that release
 * 0.2.0 stored. tests/conformance/saga/pivot_*.json has the other failures.
 */

#include "tests/unit/saga/flow.h"

static const char *const shipping =
	"{\"name\":\"g\",\"deadline_ms\":2000,"
	"\"steps\":[{\"name\":\"pay\",\"action\":\"pay\","
	"\"compensation\":\"unpay\"},{\"name\":\"ship\","
	"\"action\":\"ship\"}]}";
static const char *const opening =
	"{\"name\":\"g\",\"steps\":[{\"name\":\"pay\","
	"\"action\":\"pay\",\"compensation\":\"unpay\","
	"\"wait_for_answer_ms\":5000,"
	"\"compensation_input\":\"$.[pay]\"}]}";
static const char *const reserving =
	"{\"Name\":\"m\",\"StartState\":\"Reserve\","
	"\"States\":{\"Reserve\":{\"Type\":\"ServiceTask\","
	"\"ServiceName\":\"reserve\",\"ServiceMethod\":\"m\","
	"\"Output\":{\"res\":\"$.[id]\"},"
	"\"CompensateState\":\"Release\",\"Next\":\"Pay\"},"
	"\"Pay\":{\"Type\":\"ServiceTask\",\"ServiceName\":\"pay\","
	"\"ServiceMethod\":\"m\"},"
	"\"Release\":{\"Type\":\"ServiceTask\","
	"\"ServiceName\":\"release\",\"ServiceMethod\":\"m\","
	"\"Input\":[\"$.[res]\"]}}}";

static int cancel(void)
{
	return step((struct saga_event){ .type = SAGA_EV_COMPENSATE,
					 .cancel = true });
}

/* The run's state is these bytes, written by the engine of 0.2.0. */
static void load(const char *json, const char *hex)
{
	static uint8_t bytes[512];
	size_t n = strlen(hex) / 2;

	assert_true(n <= sizeof bytes);
	for (size_t i = 0; i < n; i++) {
		const char pair[] = { hex[2 * i], hex[2 * i + 1], 0 };

		bytes[i] = (uint8_t)strtoul(pair, NULL, 16);
	}
	documents_edition = SAGA_EDITION_2;
	begin(json, "{}");
	documents_edition = SAGA_EDITIONS - 1;
	turn()->state = (struct bytes){ bytes, n };
	assert_int_equal(happens(SAGA_EV_RESUME), OK);
}

static void test_nobody_compensates_while_the_final_step_is_called(void **state)
{
	(void)state;
	begin(shipping, "{}");
	called(SAGA_DONE, "");
	expect_text(turn()->pivot, "ship");
	expect_no(cancel(), E_STATE, "point of no return: step \"ship\"");
	expect_no(happens(SAGA_EV_COMPENSATE), E_STATE, "only if it hangs");
	time_is(3000);
	assert_int_equal(turn()->status, SAGA_RUNNING);
	answer_task(1, SAGA_DONE);
	assert_int_equal(turn()->status, SAGA_SUCCEEDED);
	end();
}

static void test_the_final_step_is_not_called_after_a_cancel_or_the_deadline(
	void **state)
{
	(void)state;
	for (int late = 0; late < 2; late++) {
		begin(shipping, "{}");
		if (late)
			f.now_ms = 3000; /* the timer has not fired yet */
		else
			assert_int_equal(cancel(), OK);
		answer_task(0, SAGA_DONE);
		expect_call("unpay", NULL);
		end();
	}
}

static void test_the_deadline_applies_again_if_the_call_never_left(void **state)
{
	(void)state;
	begin(shipping, "{}");
	called(SAGA_DONE, "");
	f.now_ms = 2500;
	called(SAGA_UNSENT, "");
	assert_int_equal(turn()->due_ms, 3000);
	time_is(3000);
	expect_call("unpay", NULL);
	expect_text(turn()->error, "deadline");
	end();
}

static void test_a_final_step_in_progress_is_polled_past_the_deadline(
	void **state)
{
	(void)state;
	begin(shipping, "{}");
	called(SAGA_DONE, "");
	for (int i = 0; i < 5; i++) {
		called(SAGA_IN_PROGRESS, "");
		time_is(turn()->due_ms);
		expect_call("ship", NULL);
	}
	assert_true(f.now_ms > 3000);
	called(SAGA_DONE, "");
	assert_int_equal(turn()->status, SAGA_SUCCEEDED);
	end();
}

static void test_only_an_operator_compensates_a_hung_run(void **state)
{
	(void)state;
	begin("{\"name\":\"g\",\"steps\":[{\"name\":\"pay\","
	      "\"action\":\"pay\",\"compensation\":\"unpay\"},"
	      "{\"name\":\"ship\",\"action\":\"ship\",\"retry\":false}]}",
	      "{}");
	called(SAGA_DONE, "");
	called(SAGA_UNKNOWN, "");
	assert_int_equal(turn()->status, SAGA_HUNG);
	assert_false(turn()->backward);
	expect_no(cancel(), E_STATE, "only an operator");
	assert_int_equal(happens(SAGA_EV_COMPENSATE), OK);
	expect_call("unpay", NULL);
	expect_text(turn()->message,
		    "step \"ship\" may have run and is not compensated");
	end();
}

static void test_the_task_limit_hangs_a_run_past_its_pivot(void **state)
{
	(void)state;
	begin("{\"name\":\"g\",\"steps\":[{\"name\":\"ship\","
	      "\"action\":\"ship\",\"point_of_no_return\":true},"
	      "{\"name\":\"bill\",\"action\":\"bill\","
	      "\"compensation\":\"unbill\"}]}",
	      "{}");
	f.limits.tasks_max = 1;
	called(SAGA_DONE, "");
	assert_int_equal(turn()->status, SAGA_HUNG);
	expect_text(turn()->error, "limit");
	assert_int_equal(happens(SAGA_EV_FORWARD), OK);
	expect_call("bill", NULL);
	end();
}

static void test_a_marked_wait_hangs_when_it_times_out(void **state)
{
	(void)state;
	begin("{\"name\":\"g\",\"steps\":[{\"name\":\"pay\","
	      "\"action\":\"pay\",\"compensation\":\"unpay\"},"
	      "{\"name\":\"ship\",\"action\":\"ship\","
	      "\"wait_for_answer_ms\":500,\"point_of_no_return\":true}]}",
	      "{}");
	called(SAGA_DONE, "");
	called(SAGA_DONE, "");
	time_is(1500);
	assert_int_equal(turn()->status, SAGA_HUNG);
	expect_no(happens(SAGA_EV_FORWARD), E_STATE, "skip it, or compensate");
	assert_int_equal(happens(SAGA_EV_SKIP), OK);
	assert_int_equal(turn()->status, SAGA_SUCCEEDED);
	end();
}

static void test_a_final_wait_hangs_once_its_action_may_have_run(void **state)
{
	static const char *const definitions[] = {
		"{\"name\":\"g\",\"deadline_ms\":200,"
		"\"steps\":[{\"name\":\"pay\",\"action\":\"pay\","
		"\"compensation\":\"unpay\"},{\"name\":\"ship\","
		"\"action\":\"ship\",\"wait_for_answer_ms\":500}]}",
		"{\"Name\":\"m\",\"StartState\":\"pay\","
		"\"States\":{\"pay\":{\"Type\":\"ServiceTask\","
		"\"ServiceName\":\"pay\",\"ServiceMethod\":\"m\","
		"\"CompensateState\":\"unpay\",\"Next\":\"ship\"},"
		"\"unpay\":{\"Type\":\"ServiceTask\","
		"\"ServiceName\":\"unpay\",\"ServiceMethod\":\"m\"},"
		"\"ship\":{\"Type\":\"ServiceTask\",\"ServiceName\":\"ship\","
		"\"ServiceMethod\":\"m\",\"WaitForAnswerSeconds\":0.5}}}",
	};

	(void)state;
	for (size_t i = 0; i < 2 * ARRAY_LEN(definitions); i++) {
		begin(definitions[i / 2], "{}");
		called(SAGA_DONE, "");
		called(i % 2 ? SAGA_UNKNOWN : SAGA_DONE, "");
		time_is(1300); /* past the graph's deadline */
		expect_no(cancel(), E_STATE, "refuse that step");
		time_is(1500);
		assert_int_equal(turn()->status, SAGA_HUNG);
		assert_int_equal(turn()->n_calls, 0);
		expect_text(turn()->pivot, "ship");
		expect_no(cancel(), E_STATE, "only an operator");
		expect_no(complete("ship", "1"), E_STATE, "an operator must");
		assert_int_equal(happens(SAGA_EV_SKIP), OK);
		assert_int_equal(turn()->status, SAGA_SUCCEEDED);
		end();
	}
}

static void test_a_harmless_final_wait_is_compensated_at_its_timeout(
	void **state)
{
	static const struct {
		const char *json;
		enum saga_answer action; /* SAGA_ANSWERS: it has none */
	} cases[] = {
		{ "{\"name\":\"g\",\"steps\":[{\"name\":\"pay\","
		  "\"action\":\"pay\",\"compensation\":\"unpay\"},"
		  "{\"name\":\"ship\",\"action\":\"ship\","
		  "\"point_of_no_return\":false,\"wait_for_answer_ms\":500}]}",
		  SAGA_DONE },
		{ "{\"name\":\"g\",\"steps\":[{\"name\":\"pay\","
		  "\"action\":\"pay\",\"compensation\":\"unpay\"},"
		  "{\"name\":\"ship\",\"action\":\"ship\","
		  "\"wait_for_answer_ms\":500}]}",
		  SAGA_UNSENT },
		{ "{\"name\":\"g\",\"steps\":[{\"name\":\"pay\","
		  "\"action\":\"pay\",\"compensation\":\"unpay\"},"
		  "{\"name\":\"ship\",\"wait_for_answer_ms\":500}]}",
		  SAGA_ANSWERS },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		begin(cases[i].json, "{}");
		called(SAGA_DONE, "");
		if (cases[i].action != SAGA_ANSWERS)
			called(cases[i].action, "");
		time_is(1500);
		expect_call("unpay", NULL);
		expect_text(turn()->error, "timeout");
		end();
	}
}

static void test_a_refusal_takes_back_a_waiting_pivot(void **state)
{
	(void)state;
	begin("{\"name\":\"g\",\"steps\":[{\"name\":\"pay\","
	      "\"action\":\"pay\",\"compensation\":\"unpay\"},"
	      "{\"name\":\"ship\",\"action\":\"ship\","
	      "\"wait_for_answer_ms\":500}]}",
	      "{}");
	called(SAGA_DONE, "");
	called(SAGA_DONE, "");
	expect_no(cancel(), E_STATE, "refuse that step");
	assert_int_equal(refuse_step("ship", "lost"), OK);
	expect_call("unpay", NULL);
	end();
}

static void test_a_pivot_has_no_compensation(void **state)
{
	(void)state;
	expect_invalid(
		"{\"name\":\"g\",\"steps\":[{\"name\":\"a\",\"action\":\"a\","
		"\"compensation\":\"una\",\"point_of_no_return\":true}]}",
		"$.steps[0].point_of_no_return: a point of no return is never");
}

static void test_a_stored_run_gets_its_pivot(void **state)
{
	(void)state;
	load(shipping,
	     "0299bfe36926e0271d0000000000000bb8000000010000000000ffffffff0000"
	     "000000000000ffffffffffffffff0000000000000000010000000000000000ff"
	     "ffffff00000000ffffffffffffffff0500000000010000000000000001000000"
	     "0000000000000000000000000000000000000000000000000000000000000000"
	     "00020000000000000007000000037061790000000131010000000000000001ff"
	     "ffffff00000000ffffffffffffffff0100000000010000000000000000000000"
	     "0000007918000000000000000000000008000000000000000000000000000000"
	     "00b7713be499c5b396");
	expect_call("ship", NULL);
	assert_int_equal(turn()->state.data[0],
			 3); /* 0.2.0 refuses that version */
	time_is(3000);
	answer_task(1, SAGA_DONE);
	assert_int_equal(turn()->status, SAGA_SUCCEEDED);
	end();
}

static void test_a_stored_final_step_between_calls_is_a_pivot(void **state)
{
	static const char *const runs[] = {
		/* Its outcome was unknown. */
		"0299bfe36926e0271d0000000000000bb8000000010000000000ffffffff0000"
		"000000000000ffffffffffffffff0000000000000000010000000000000000ff"
		"ffffff00000000ffffffffffffffff0500000000010000000000000001000000"
		"0000000000000000000000000000000000000000000000000000000000000000"
		"0002000000000000000a00000003706179000000046e756c6c01000000000000"
		"0001ffffffff00000000ffffffffffffffff0010000000010000000100000000"
		"00000000000007d000000000000000000000000b000000000000000000000007"
		"756e6b6e6f776e0000000088cfcbd3b61fda0d",
		/* It was in progress. */
		"0299bfe36926e0271d0000000000000bb8000000010000000000ffffffff0000"
		"000000000000ffffffffffffffff0000000000000000010000000000000000ff"
		"ffffff00000000ffffffffffffffff0500000000010000000000000001000000"
		"0000000000000000000000000000000000000000000000000000000000000000"
		"0002000000000000000a00000003706179000000046e756c6c01000000000000"
		"0001ffffffff00000000ffffffffffffffff0002000000010000000000000001"
		"00000000000007d00000000000000bb80000000b000000000000000000000000"
		"00000000bf5d4817a1507009",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(runs); i++) {
		load(shipping, runs[i]);
		expect_no(cancel(), E_STATE, "point of no return");
		time_is(3000);
		expect_call("ship", NULL);
		called(SAGA_DONE, "");
		assert_int_equal(turn()->status, SAGA_SUCCEEDED);
		end();
	}
}

static void test_a_stored_final_step_that_is_done_is_a_pivot(void **state)
{
	(void)state;
	load("{\"name\":\"g\",\"steps\":[{\"name\":\"ship\",\"action\":\"ship\"},"
	     "{\"name\":\"pay\",\"action\":\"pay\",\"compensation\":\"unpay\","
	     "\"after\":[]}]}",
	     "02f12f6e6b73d33b290000000000000000000000010000000000ffffffff0000"
	     "000000000000ffffffffffffffff0000000000000000010000000000000000ff"
	     "ffffff00000000ffffffffffffffff0500000000010000000000000001000000"
	     "0000000000000000000000000000000000000000000000000000000000000000"
	     "00010000000000000001ffffffff00000000ffffffffffffffff010000000001"
	     "0000000000000000000000000000791800000000000000000000000100000000"
	     "00000000000000000000000002000000000000000b0000000473686970000000"
	     "046e756c6c444ff8be06b9af24");
	called(SAGA_REFUSED, "");
	assert_int_equal(turn()->status, SAGA_HUNG);
	end();
}

static void test_a_stored_run_that_has_turned_back_goes_on(void **state)
{
	(void)state;
	load(shipping,
	     "0299bfe36926e0271d0000000000000bb8000000010000000000ffffffff0000"
	     "000001000000ffffffffffffffff00000008646561646c696e65000000177468"
	     "65207361676127732074696d65206973206f766572010000000000000000ffff"
	     "ffff00000000ffffffffffffffff050000000001000000000000000100000000"
	     "0000000000000000000000000000000000000000000000000000000000000000"
	     "020000000000000007000000037061790000000131010000000000000001ffff"
	     "ffff00000000ffffffffffffffff010000000001000000000000000000000000"
	     "0000791800000000000000000000000800000000000000000000000000000000"
	     "3c16278e86adfc65");
	assert_int_equal(turn()->status, SAGA_COMPENSATING);
	assert_int_equal(turn()->state.data[0], 2);
	called(SAGA_REFUSED, "");
	expect_call("unpay", NULL);
	called(SAGA_DONE, "");
	assert_int_equal(turn()->status, SAGA_COMPENSATED);
	end();
}

static void test_a_stored_waiting_step_is_compensated(void **state)
{
	(void)state;
	load(opening,
	     "02ca3a08bc7d66f0550000000000000000000000000000000000ffffffff0000"
	     "000000000000ffffffffffffffff0000000000000000010000000000000000ff"
	     "ffffff00000000ffffffffffffffff0002000000010000000000000000000000"
	     "0000001770000000000000177000000001000000000000000000000000000000"
	     "005390d9d5c573f433");
	time_is(6000);
	expect_call("unpay", "null"); /* 0.2.0 did not keep the response */
	end();
}

static void test_a_stored_task_is_compensated_with_the_present_data(
	void **state)
{
	(void)state;
	load(reserving,
	     "027196ae1f6d27ec5b0000000000000000000000010000000000ffffffffffff"
	     "ffff00000000ffffffffffffffff0000000000000000010000000000000000ff"
	     "ffffff00000000ffffffffffffffff0500000000010000000000000001000000"
	     "0000000000000000000000000000000000000000025b5d000000000000000000"
	     "00000002000000000000000a0000000372657300000004227231220100000000"
	     "00000001ffffffff00000000ffffffffffffffff010000000001000000000000"
	     "00000000000000007918000000000000000000000000000000025b5d00000000"
	     "0000000000000000b9286ccecff8bd3d");
	answer_task(1, SAGA_REFUSED);
	assert_int_equal(happens(SAGA_EV_COMPENSATE), OK);
	expect_call("release", "[\"r1\"]");
	end();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_nobody_compensates_while_the_final_step_is_called),
		cmocka_unit_test(
			test_the_final_step_is_not_called_after_a_cancel_or_the_deadline),
		cmocka_unit_test(
			test_the_deadline_applies_again_if_the_call_never_left),
		cmocka_unit_test(
			test_a_final_step_in_progress_is_polled_past_the_deadline),
		cmocka_unit_test(test_only_an_operator_compensates_a_hung_run),
		cmocka_unit_test(
			test_the_task_limit_hangs_a_run_past_its_pivot),
		cmocka_unit_test(test_a_marked_wait_hangs_when_it_times_out),
		cmocka_unit_test(
			test_a_final_wait_hangs_once_its_action_may_have_run),
		cmocka_unit_test(
			test_a_harmless_final_wait_is_compensated_at_its_timeout),
		cmocka_unit_test(test_a_refusal_takes_back_a_waiting_pivot),
		cmocka_unit_test(test_a_pivot_has_no_compensation),
		cmocka_unit_test(test_a_stored_run_gets_its_pivot),
		cmocka_unit_test(
			test_a_stored_final_step_between_calls_is_a_pivot),
		cmocka_unit_test(
			test_a_stored_final_step_that_is_done_is_a_pivot),
		cmocka_unit_test(
			test_a_stored_run_that_has_turned_back_goes_on),
		cmocka_unit_test(test_a_stored_waiting_step_is_compensated),
		cmocka_unit_test(
			test_a_stored_task_is_compensated_with_the_present_data),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
