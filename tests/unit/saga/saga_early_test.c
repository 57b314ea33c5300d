/*
 * Answers that overtake their step, and the compensation of steps that wait.
 */

#include "tests/unit/saga/flow.h"

#include <stdio.h>

static const char *const charging =
	"{\"name\":\"g\",\"steps\":[{\"name\":\"charge\","
	"\"action\":\"charge\",\"compensation\":\"uncharge\"},"
	"{\"name\":\"paid\",\"wait_for_answer_ms\":2000},"
	"{\"name\":\"ship\",\"action\":\"ship\","
	"\"compensation\":\"unship\",\"input\":\"$.[paid]\"}]}";
static const char *const opening =
	"{\"name\":\"g\",\"steps\":[{\"name\":\"take\","
	"\"action\":\"take\",\"compensation\":\"untake\"},"
	"{\"name\":\"pay\",\"action\":\"pay\","
	"\"compensation\":\"unpay\",\"wait_for_answer_ms\":5000,"
	"\"compensation_input\":\"$.[pay] ?: null\"},{\"name\":\"ship\","
	"\"action\":\"ship\",\"compensation\":\"unship\"}]}";

static void test_an_early_answer_is_kept_until_its_step_waits(void **state)
{
	(void)state;
	begin(charging, "{}");
	assert_int_equal(complete("paid", "7"), OK);
	assert_false(turn()->repeated);
	assert_int_equal(complete("paid", "7"), OK);
	assert_true(turn()->repeated);
	expect_no(complete("paid", "8"), E_STATE, "first answer stands");
	expect_no(complete("ship", "8"), E_NOTFOUND, "no step");
	answer_task(0, SAGA_DONE);
	expect_call("ship", "7");
	assert_int_equal(complete("paid", "7"), OK);
	assert_true(turn()->repeated);
	end();
}

static void test_an_early_completion_waits_for_the_action(void **state)
{
	(void)state;
	begin(opening, "{}");
	assert_int_equal(complete("pay", "1"), OK);
	answer_task(0, SAGA_DONE);
	expect_call("pay", NULL);
	called(SAGA_DONE, "");
	expect_call("ship", NULL);
	end();
}

static void test_an_early_refusal_replaces_the_action(void **state)
{
	(void)state;
	begin(opening, "{}");
	assert_int_equal(refuse_step("pay", "declined"), OK);
	answer_task(0, SAGA_DONE);
	expect_call("untake", NULL);
	expect_text(turn()->error, "declined");
	end();
}

static void test_an_unreached_step_that_was_completed_is_compensated(
	void **state)
{
	static const char *const graphs[] = {
		"{\"name\":\"g\",\"steps\":[{\"name\":\"take\","
		"\"action\":\"take\"},{\"name\":\"paid\","
		"\"wait_for_answer_ms\":5000,\"compensation\":\"refund\","
		"\"compensation_input\":\"$.[paid].id\"}]}",
		/* The waiting step's own input cannot be evaluated. */
		"{\"name\":\"g\",\"strict\":true,\"steps\":[{\"name\":\"take\","
		"\"action\":\"take\"},{\"name\":\"paid\",\"input\":\"$.[take]\","
		"\"wait_for_answer_ms\":5000,\"compensation\":\"refund\","
		"\"compensation_input\":\"$.[paid].id\"}]}",
		"{\"Name\":\"m\",\"StartState\":\"take\",\"States\":{"
		"\"take\":{\"Type\":\"ServiceTask\",\"ServiceName\":\"take\","
		"\"ServiceMethod\":\"m\",\"Next\":\"paid\"},"
		"\"paid\":{\"Type\":\"ServiceTask\",\"WaitForAnswerSeconds\":5,"
		"\"Output\":{\"id\":\"$.[id]\"},\"CompensateState\":\"refund\"},"
		"\"refund\":{\"Type\":\"ServiceTask\",\"ServiceName\":\"refund\","
		"\"ServiceMethod\":\"m\",\"Input\":[\"$.[id]\"]}}}",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(graphs); i++) {
		begin(graphs[i], "{}");
		assert_int_equal(complete("paid", "{\"id\":7}"), OK);
		answer_task(0, SAGA_REFUSED);
		expect_call("refund", i < 2 ? "7" : "[7]");
		called(SAGA_DONE, "");
		assert_int_equal(turn()->status, SAGA_COMPENSATED);
		end();
		begin(graphs[i], "{}");
		assert_int_equal(refuse_step("paid", "declined"), OK);
		answer_task(0, SAGA_REFUSED);
		assert_int_equal(turn()->status, SAGA_FAILED);
		end();
	}
}

static const char *const looping =
	"{\"Name\":\"m\",\"StartState\":\"pay\","
	"\"States\":{\"pay\":{\"Type\":\"ServiceTask\","
	"\"ServiceName\":\"pay\",\"ServiceMethod\":\"m\","
	"\"CompensateState\":\"unpay\",\"Next\":\"ship\"},"
	"\"unpay\":{\"Type\":\"ServiceTask\","
	"\"ServiceName\":\"unpay\",\"ServiceMethod\":\"m\"},"
	"\"ship\":{\"Type\":\"ServiceTask\",\"ServiceName\":\"ship\","
	"\"ServiceMethod\":\"m\",\"WaitForAnswerSeconds\":5,"
	"\"Loop\":{\"Collection\":\"[l]\"},"
	"\"CompensateState\":\"unship\"},"
	"\"unship\":{\"Type\":\"ServiceTask\","
	"\"ServiceName\":\"unship\",\"ServiceMethod\":\"m\"}}}";
static const char *const final_part =
	"{\"Name\":\"part\",\"StartState\":\"w\","
	"\"States\":{\"w\":{\"Type\":\"ServiceTask\","
	"\"ServiceName\":\"w\",\"ServiceMethod\":\"m\","
	"\"WaitForAnswerSeconds\":5}}}";

/* Completes `name` while the first step is called, and then cancels the run. */
static void complete_and_cancel(const char *json, const char *name)
{
	begin(json, "{\"l\":[0,0]}");
	assert_int_equal(complete(name, "1"), OK);
	assert_int_equal(happens(SAGA_EV_COMPENSATE), OK);
	answer_task(0, SAGA_DONE);
}

static void test_a_completion_that_cannot_be_compensated_hangs_the_run(
	void **state)
{
	const char *const containing =
		"{\"Name\":\"m\",\"StartState\":\"pay\","
		"\"States\":{\"pay\":{\"Type\":\"ServiceTask\","
		"\"ServiceName\":\"pay\",\"ServiceMethod\":\"m\","
		"\"CompensateState\":\"unpay\",\"Next\":\"ship\"},"
		"\"unpay\":{\"Type\":\"ServiceTask\","
		"\"ServiceName\":\"unpay\",\"ServiceMethod\":\"m\"},"
		"\"ship\":{\"Type\":\"SubStateMachine\","
		"\"StateMachineName\":\"part\"}}}";
	const struct {
		const char *json, *part, *step, *why;
	} cases[] = {
		{ looping, final_part, "ship[1]", "never ran in its loop" },
		{ containing,
		  "{\"Name\":\"part\",\"StartState\":\"w\","
		  "\"States\":{\"w\":{\"Type\":\"ServiceTask\","
		  "\"ServiceName\":\"w\",\"ServiceMethod\":\"m\","
		  "\"WaitForAnswerSeconds\":5,\"CompensateState\":\"u\"},"
		  "\"u\":{\"Type\":\"ServiceTask\",\"ServiceName\":\"u\","
		  "\"ServiceMethod\":\"m\"}}}",
		  "ship/w", "never ran in its loop" },
		{ containing, final_part, "ship/w", "point of no return" },
		{ "{\"name\":\"g\",\"deadline_ms\":200,"
		  "\"steps\":[{\"name\":\"pay\",\"action\":\"pay\","
		  "\"compensation\":\"unpay\"},{\"name\":\"ship\","
		  "\"action\":\"ship\",\"wait_for_answer_ms\":500}]}",
		  final_part, "ship", "point of no return" },
		{ "{\"name\":\"g\",\"deadline_ms\":200,"
		  "\"steps\":[{\"name\":\"pay\",\"action\":\"pay\","
		  "\"compensation\":\"unpay\"},{\"name\":\"ship\","
		  "\"point_of_no_return\":true,\"wait_for_answer_ms\":500}]}",
		  final_part, "ship", "point of no return" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		struct saga_def *part = define(cases[i].part);

		found = part;
		complete_and_cancel(cases[i].json, cases[i].step);
		assert_int_equal(happens(SAGA_EV_RESUME), OK);
		assert_int_equal(turn()->status, SAGA_HUNG);
		assert_int_equal(turn()->n_calls, 0);
		expect_text(turn()->hindrance, "early_answer");
		assert_non_null(strstr((const char *)turn()->message.data,
				       cases[i].why));
		expect_no(happens(SAGA_EV_FORWARD), E_STATE, cases[i].step);
		expect_no(happens(SAGA_EV_COMPENSATE), E_STATE, "then skip");
		assert_int_equal(happens(SAGA_EV_SKIP), OK);
		expect_call("unpay", NULL);
		called(SAGA_DONE, "");
		assert_int_equal(turn()->status, SAGA_COMPENSATED);
		assert_int_equal(complete(cases[i].step, "1"), OK);
		assert_true(turn()->repeated);
		end();
		found = NULL;
		saga_def_free(part);
	}
}

static void test_a_completion_without_an_effect_does_not_hang_the_run(
	void **state)
{
	static const char *const cases[][2] = {
		{ "{\"name\":\"g\",\"deadline_ms\":200,"
		  "\"steps\":[{\"name\":\"pay\",\"action\":\"pay\","
		  "\"compensation\":\"unpay\"},{\"name\":\"ship\","
		  "\"wait_for_answer_ms\":500}]}",
		  "ship" },
		{ "{\"name\":\"g\",\"deadline_ms\":200,"
		  "\"steps\":[{\"name\":\"pay\",\"action\":\"pay\","
		  "\"compensation\":\"unpay\"},{\"name\":\"ship\","
		  "\"action\":\"ship\",\"point_of_no_return\":false,"
		  "\"wait_for_answer_ms\":500}]}",
		  "ship" },
		/* The sub-machine's last state is not the last of the run. */
		{ "{\"Name\":\"m\",\"StartState\":\"pay\","
		  "\"States\":{\"pay\":{\"Type\":\"ServiceTask\","
		  "\"ServiceName\":\"pay\",\"ServiceMethod\":\"m\","
		  "\"CompensateState\":\"unpay\",\"Next\":\"ship\"},"
		  "\"unpay\":{\"Type\":\"ServiceTask\","
		  "\"ServiceName\":\"unpay\",\"ServiceMethod\":\"m\"},"
		  "\"ship\":{\"Type\":\"SubStateMachine\","
		  "\"StateMachineName\":\"part\",\"Next\":\"bill\"},"
		  "\"bill\":{\"Type\":\"ServiceTask\",\"ServiceName\":\"bill\","
		  "\"ServiceMethod\":\"m\"}}}",
		  "ship/w" },
	};
	struct saga_def *part = define(final_part);

	(void)state;
	found = part;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		complete_and_cancel(cases[i][0], cases[i][1]);
		expect_call("unpay", NULL);
		called(SAGA_DONE, "");
		assert_int_equal(turn()->status, SAGA_COMPENSATED);
		end();
	}
	found = NULL;
	saga_def_free(part);
}

static void test_an_element_that_ran_is_compensated_with_its_completion(
	void **state)
{
	(void)state;
	begin(looping, "{\"l\":[0]}");
	assert_int_equal(complete("ship[0]", "1"), OK);
	answer_task(0, SAGA_DONE);
	called(SAGA_UNKNOWN, "");
	assert_int_equal(happens(SAGA_EV_COMPENSATE), OK);
	expect_call("unship", NULL);
	called(SAGA_DONE, "");
	called(SAGA_DONE, "");
	assert_int_equal(turn()->status, SAGA_COMPENSATED);
	assert_int_equal(complete("ship[0]", "1"), OK);
	assert_true(turn()->repeated);
	end();
}

static void test_a_trigger_does_not_leave_a_completion_behind(void **state)
{
	(void)state;
	for (int cancel = 0; cancel < 2; cancel++) {
		begin("{\"Name\":\"m\",\"StartState\":\"pay\","
		      "\"States\":{\"pay\":{\"Type\":\"ServiceTask\","
		      "\"ServiceName\":\"pay\",\"ServiceMethod\":\"m\","
		      "\"CompensateState\":\"unpay\",\"Next\":\"ship\","
		      "\"Retry\":[{\"MaxAttempts\":0}],"
		      "\"Catch\":[{\"Exceptions\":[\"*\"],\"Next\":\"undo\"}]},"
		      "\"unpay\":{\"Type\":\"ServiceTask\","
		      "\"ServiceName\":\"unpay\",\"ServiceMethod\":\"m\"},"
		      "\"undo\":{\"Type\":\"CompensationTrigger\","
		      "\"Next\":\"end\"},\"end\":{\"Type\":\"Succeed\"},"
		      "\"ship\":{\"Type\":\"ServiceTask\",\"ServiceName\":\"ship\","
		      "\"ServiceMethod\":\"m\",\"WaitForAnswerSeconds\":5,"
		      "\"CompensateState\":\"unship\"},"
		      "\"unship\":{\"Type\":\"ServiceTask\","
		      "\"ServiceName\":\"unship\",\"ServiceMethod\":\"m\"}}}",
		      "{}");
		assert_int_equal(complete("ship", "1"), OK);
		answer_task(0, SAGA_UNKNOWN);
		expect_call("unpay", NULL);
		if (cancel)
			assert_int_equal(happens(SAGA_EV_COMPENSATE), OK);
		answer_task(2, SAGA_DONE);
		expect_call("unship", NULL);
		called(SAGA_DONE, "");
		assert_int_equal(turn()->status, SAGA_COMPENSATED);
		end();
	}
}

static void test_a_completed_wait_that_hangs_is_compensated(void **state)
{
	(void)state;
	begin("{\"Name\":\"m\",\"StartState\":\"take\","
	      "\"RecoverStrategy\":\"Forward\",\"Strict\":true,\"States\":{"
	      "\"take\":{\"Type\":\"ServiceTask\",\"ServiceName\":\"take\","
	      "\"ServiceMethod\":\"m\",\"Next\":\"paid\"},"
	      "\"paid\":{\"Type\":\"ServiceTask\",\"WaitForAnswerSeconds\":5,"
	      "\"Output\":{\"id\":\"$.[id]\"},\"CompensateState\":\"refund\"},"
	      "\"refund\":{\"Type\":\"ServiceTask\",\"ServiceName\":\"refund\","
	      "\"ServiceMethod\":\"m\"}}}",
	      "{}");
	assert_int_equal(complete("paid", "{}"), OK);
	answer_task(0, SAGA_DONE);
	assert_int_equal(turn()->status, SAGA_HUNG);
	assert_int_equal(happens(SAGA_EV_COMPENSATE), OK);
	expect_call("refund", NULL);
	end();
}

static void test_a_compensating_run_keeps_no_answer(void **state)
{
	(void)state;
	begin(charging, "{}");
	assert_int_equal(happens(SAGA_EV_COMPENSATE), OK);
	expect_no(complete("paid", "7"), E_STATE, "is compensating");
	end();
}

static void test_elements_and_sub_machines_are_named_by_their_way(void **state)
{
	struct saga_def *part = define(
		"{\"Name\":\"part\",\"StartState\":\"Approve\","
		"\"States\":{\"Approve\":{\"Type\":\"ServiceTask\","
		"\"WaitForAnswerSeconds\":5,\"Output\":{\"by\":\"$.#root\"}}}}");

	(void)state;
	found = part;
	begin("{\"Name\":\"m\",\"StartState\":\"Take\","
	      "\"States\":{\"Take\":{\"Type\":\"ServiceTask\","
	      "\"ServiceName\":\"take\",\"ServiceMethod\":\"m\","
	      "\"Next\":\"Parcels\"},"
	      "\"Parcels\":{\"Type\":\"SubStateMachine\","
	      "\"StateMachineName\":\"part\","
	      "\"Loop\":{\"Collection\":\"[l]\"},"
	      "\"Output\":{\"by\":\"$.[by]\"}}}}",
	      "{\"l\":[0,0]}");
	expect_no(complete("Approve", "1"), E_STATE, "specify its path");
	expect_no(complete("Parcels[01]/Approve", "1"), E_NOTFOUND, "no step");
	assert_int_equal(complete("Parcels[1]/Approve", "2"), OK);
	assert_int_equal(complete("Parcels[0]/Approve", "1"), OK);
	answer_task(0, SAGA_DONE);
	assert_int_equal(turn()->status, SAGA_SUCCEEDED);
	expect_text(turn()->data, "{\"l\":[0,0],\"by\":[1,2]}");
	end();
	found = NULL;
	saga_def_free(part);
}

static void test_early_answers_are_bounded_in_number_and_size(void **state)
{
	char name[32];

	(void)state;
	begin("{\"Name\":\"m\",\"StartState\":\"Take\","
	      "\"States\":{\"Take\":{\"Type\":\"ServiceTask\","
	      "\"ServiceName\":\"take\",\"ServiceMethod\":\"m\","
	      "\"Next\":\"Ok\"},\"Ok\":{\"Type\":\"ServiceTask\","
	      "\"WaitForAnswerSeconds\":5,"
	      "\"Loop\":{\"Collection\":\"[l]\"}}}}",
	      "{}");
	f.limits.data_max = 16;
	assert_int_equal(complete("Ok[0]", "1234567890"), OK);
	expect_no(complete("Ok[1]", "1234567890"), E_LIMIT, "too many");
	for (int i = 1; i <= 256; i++) {
		(void)snprintf(name, sizeof name, "Ok[%d]", i);
		assert_int_equal(complete(name, ""), i < 256 ? OK : E_LIMIT);
	}
	end();
}

static void test_a_refusal_or_cancel_compensates_the_action(void **state)
{
	(void)state;
	for (int cancel = 0; cancel < 2; cancel++) {
		begin(opening, "{}");
		called(SAGA_DONE, "");
		called(SAGA_DONE, "{\"id\":4}");
		assert_int_equal(cancel ? happens(SAGA_EV_COMPENSATE)
					: refuse_step("pay", "no"),
				 OK);
		expect_call("unpay", "{\"id\":4}");
		called(SAGA_DONE, "");
		expect_call("untake", NULL);
		end();
	}
}

static void test_a_compensation_does_not_overtake_the_action(void **state)
{
	(void)state;
	for (int cancel = 0; cancel < 2; cancel++) {
		begin(opening, "{}");
		called(SAGA_DONE, "");
		assert_int_equal(cancel ? happens(SAGA_EV_COMPENSATE)
					: refuse_step("pay", "no"),
				 OK);
		assert_int_equal(turn()->n_calls, 0);
		expect_no(complete("pay", "1"), E_STATE, "answer");
		answer_task(1, SAGA_DONE);
		expect_call("unpay", NULL);
		end();
	}
}

static void test_an_action_that_never_left_is_not_compensated(void **state)
{
	(void)state;
	begin(opening, "{}");
	called(SAGA_DONE, "");
	called(SAGA_UNSENT, "");
	time_is(6000);
	expect_call("untake", NULL);
	end();
}

static void test_a_compensation_sees_the_response_and_the_answer(void **state)
{
	(void)state;
	begin(opening, "{}");
	called(SAGA_DONE, "");
	called(SAGA_DONE, "{\"id\":4,\"is\":\"open\"}");
	assert_int_equal(complete("pay", "{\"is\":\"paid\"}"), OK);
	called(SAGA_REFUSED, "");
	expect_call("unpay", "{\"id\":4,\"is\":\"paid\"}");
	end();
}

static void test_a_default_does_not_hide_the_response(void **state)
{
	(void)state;
	begin("{\"Name\":\"m\",\"Strict\":true,\"StartState\":\"A\",\"Stat"
	      "es\":{\"A\":{\"Type\":\"ServiceTask\",\"ServiceName\":\"op"
	      "en\",\"ServiceMethod\":\"m\",\"WaitForAnswerSeconds\":5"
	      ",\"Output\":{\"id\":\"$.[id] ?: 'none'\"},\"CompensateS"
	      "tate\":\"V\",\"Next\":\"F\"},\"F\":{\"Type\":\"Fail\"},\"V\":{\""
	      "Type\":\"ServiceTask\",\"ServiceName\":\"void\",\"Servic"
	      "eMethod\":\"m\",\"Input\":[\"$.[id]\"]}}}",
	      "{}");
	called(SAGA_DONE, "{\"id\":\"r0\"}");
	assert_int_equal(complete("A", "{\"paid\":true}"), OK);
	expect_call("void", "[\"r0\"]");
	end();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_an_early_answer_is_kept_until_its_step_waits),
		cmocka_unit_test(test_an_early_completion_waits_for_the_action),
		cmocka_unit_test(test_an_early_refusal_replaces_the_action),
		cmocka_unit_test(
			test_an_unreached_step_that_was_completed_is_compensated),
		cmocka_unit_test(
			test_a_completed_wait_that_hangs_is_compensated),
		cmocka_unit_test(
			test_a_completion_that_cannot_be_compensated_hangs_the_run),
		cmocka_unit_test(
			test_a_completion_without_an_effect_does_not_hang_the_run),
		cmocka_unit_test(
			test_an_element_that_ran_is_compensated_with_its_completion),
		cmocka_unit_test(
			test_a_trigger_does_not_leave_a_completion_behind),
		cmocka_unit_test(test_a_compensating_run_keeps_no_answer),
		cmocka_unit_test(
			test_elements_and_sub_machines_are_named_by_their_way),
		cmocka_unit_test(
			test_early_answers_are_bounded_in_number_and_size),
		cmocka_unit_test(
			test_a_refusal_or_cancel_compensates_the_action),
		cmocka_unit_test(
			test_a_compensation_does_not_overtake_the_action),
		cmocka_unit_test(
			test_an_action_that_never_left_is_not_compensated),
		cmocka_unit_test(
			test_a_compensation_sees_the_response_and_the_answer),
		cmocka_unit_test(test_a_default_does_not_hide_the_response),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
