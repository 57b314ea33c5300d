/*
 * Steps that wait for an answer from outside: who may give it, which one counts,
 * what its absence means, and that nothing of it is lost over a restart.
 */

#include "tests/unit/saga/flow.h"

#define DAY_MS 86400000u

static const char *const order =
	"{\"name\":\"order\",\"steps\":["
	"{\"name\":\"take\",\"action\":\"stock\",\"compensation\":\"stock\"},"
	"{\"name\":\"approve\",\"wait_for_answer_ms\":86400000},"
	"{\"name\":\"pay\",\"action\":\"bank\",\"input\":\"$.[approve].limit\"}"
	"]}";

/* ---- the answer ---- */

static void test_an_answer_is_the_steps_output(void **state)
{
	(void)state;
	begin(order, "{}");
	called(SAGA_DONE, "1");
	assert_int_equal(turn()->n_calls, 0);
	assert_int_equal(turn()->status, SAGA_RUNNING);
	assert_int_equal(turn()->due_ms, 1000 + DAY_MS);
	assert_int_equal(turn()->waiting.n, 1);
	assert_true(bytes_equal(turn()->waiting.step, BYTES("approve")));
	assert_int_equal(turn()->waiting.until_ms, 1000 + DAY_MS);
	expect_path("\"is\":\"awaiting\",\"step\":\"approve\",\"until\":"
		    "\"1970-01-02T00:00:01.000Z\"");
	assert_int_equal(complete("approve", "{\"limit\": 70}"), OK);
	assert_int_equal(turn()->waiting.n, 0);
	assert_int_equal(turn()->n_calls, 1);
	assert_true(bytes_equal(turn()->calls[0].input, BYTES("70")));
	end();
}

static void test_the_first_answer_counts(void **state)
{
	(void)state;
	begin(order, "{}");
	expect_no(complete("pay", "1"), E_NOTFOUND, "no step \"pay\"");
	called(SAGA_DONE, "1");
	expect_no(complete("approve", "{"), E_INVALID, "not JSON");
	assert_int_equal(complete("approve", "{\"limit\":70}"), OK);
	assert_false(turn()->repeated);
	assert_int_equal(complete("approve", " {\"limit\": 70}"), OK);
	assert_true(turn()->repeated);
	assert_int_equal(turn()->n_calls, 0);
	expect_no(complete("approve", "{\"limit\":71}"), E_STATE,
		  "a different answer");
	expect_no(refuse_step("approve", "no"), E_STATE, "a different answer");
	end();
}

static void test_a_refusal_undoes_what_was_done(void **state)
{
	(void)state;
	begin(order, "{}");
	called(SAGA_DONE, "1");
	assert_int_equal(refuse_step("approve", "too_large"), OK);
	assert_int_equal(turn()->status, SAGA_COMPENSATING);
	assert_true(bytes_equal(turn()->error, BYTES("too_large")));
	assert_true(bytes_equal(turn()->message, BYTES("too much")));
	assert_int_equal(turn()->calls[0].of, 0);
	assert_int_equal(refuse_step("approve", "too_large"), OK);
	assert_true(turn()->repeated);
	expect_no(complete("approve", ""), E_STATE, "a different answer");
	end();
}

static void test_no_answer_in_time_is_a_refusal(void **state)
{
	(void)state;
	begin(order, "{}");
	called(SAGA_DONE, "1");
	f.now_ms = 1000 + DAY_MS;
	/* Too late, even if the clock has not told the saga yet. */
	expect_no(complete("approve", "1"), E_STATE, "has passed");
	assert_int_equal(happens(SAGA_EV_TIME), OK);
	assert_int_equal(turn()->status, SAGA_COMPENSATING);
	assert_true(bytes_equal(turn()->error, BYTES("timeout")));
	expect_no(complete("approve", "1"), E_STATE, "before its deadline");
	called(SAGA_DONE, "");
	assert_int_equal(turn()->status, SAGA_COMPENSATED);
	end();
}

static void test_who_undoes_the_saga_ends_the_wait(void **state)
{
	(void)state;
	begin(order, "{}");
	called(SAGA_DONE, "1");
	assert_int_equal(happens(SAGA_EV_COMPENSATE), OK);
	assert_int_equal(turn()->calls[0].of, 0);
	assert_int_equal(turn()->waiting.n, 0);
	expect_path("\"is\":\"dropped\"");
	expect_no(complete("approve", "1"), E_STATE, "is compensating");
	end();
}

/* ---- who is told ---- */

static const char *const told =
	"{\"name\":\"order\",\"steps\":[{\"name\":\"approve\","
	"\"action\":\"mail\",\"wait_for_answer_ms\":60000}]}";

static void test_a_service_takes_note_first(void **state)
{
	(void)state;
	begin(told, "{\"sum\":9}");
	assert_true(bytes_equal(turn()->calls[0].input, BYTES("{\"sum\":9}")));
	assert_int_equal(turn()->waiting.n, 1);
	called(SAGA_UNKNOWN, "");
	assert_int_equal(turn()->status, SAGA_RUNNING);
	assert_int_equal(turn()->due_ms, 2000);
	expect_path("\"error\":\"unknown\"");
	f.now_ms = 2000;
	assert_int_equal(happens(SAGA_EV_TIME), OK);
	assert_int_equal(turn()->calls[0].attempt, 2);
	called(SAGA_DONE, "{\"limit\":1}");
	assert_int_equal(turn()->status, SAGA_RUNNING);
	assert_int_equal(turn()->due_ms, 61000);
	assert_int_equal(happens(SAGA_EV_RESUME), OK);
	assert_int_equal(turn()->n_calls, 0);
	assert_int_equal(complete("approve", "2"), OK);
	assert_int_equal(turn()->status, SAGA_SUCCEEDED);
	assert_true(
		bytes_equal(turn()->data, BYTES("{\"sum\":9,\"approve\":2}")));
	end();
}

static void test_who_takes_no_note_does_not_decide(void **state)
{
	(void)state;
	begin(told, "{}");
	for (int i = 0; i < 50 && turn()->status == SAGA_RUNNING; i++) {
		if (turn()->n_calls > 0)
			called(SAGA_UNKNOWN, "");
		f.now_ms = turn()->due_ms;
		assert_true(f.now_ms <= 61000);
		assert_int_equal(happens(SAGA_EV_TIME), OK);
	}
	assert_int_equal(f.now_ms, 61000);
	/* It is a final step, and its action may have run. */
	assert_int_equal(turn()->status, SAGA_HUNG);
	assert_true(bytes_equal(turn()->error, BYTES("timeout")));
	end();
}

static void test_an_answer_may_come_before_the_note(void **state)
{
	(void)state;
	begin(told, "{}");
	assert_int_equal(happens(SAGA_EV_RESUME), OK);
	assert_int_equal(turn()->n_calls, 1); /* a crash left it unheard */
	assert_int_equal(refuse_step("approve", ""), OK);
	/* Nothing was done, whatever the service has heard. */
	assert_int_equal(turn()->status, SAGA_FAILED);
	end();
}

/* ---- machines ---- */

#define TASK "\"Type\":\"ServiceTask\","

static const char *const parcel =
	"{\"Name\":\"parcel\",\"StartState\":\"Approve\",\"States\":{"
	"\"Approve\":{" TASK "\"WaitForAnswerSeconds\":60,"
	"\"Output\":{\"by\":\"$.[who]\"},"
	"\"Status\":{\"[yes] == true\":\"SU\",\"[yes] == false\":\"FA\"}}}}";

static const char *const parcels =
	"{\"Name\":\"parcels\",\"StartState\":\"Each\",\"States\":{"
	"\"Each\":{\"Type\":\"SubStateMachine\",\"StateMachineName\":\"parcel\","
	"\"Loop\":{\"Parallel\":9,\"Collection\":\"[all]\"},"
	"\"Output\":{\"by\":\"$.[by]\"}}}}";

static void test_one_of_several_is_named_by_its_way(void **state)
{
	struct saga_def *inner = define(parcel);

	(void)state;
	found = inner;
	begin(parcels, "{\"all\":[1,2]}");
	assert_int_equal(turn()->waiting.n, 2);
	expect_path("\"step\":\"Each[1]/Approve\"");
	expect_no(complete("Approve", "{\"yes\":true}"), E_STATE,
		  "more than once");
	assert_int_equal(
		complete("Each[1]/Approve", "{\"yes\":true,\"who\":\"Ann\"}"),
		OK);
	assert_int_equal(
		complete("Each[1]/Approve", "{\"yes\":true,\"who\":\"Ann\"}"),
		OK);
	assert_true(turn()->repeated);
	assert_int_equal(turn()->waiting.n, 1);
	assert_int_equal(
		step((struct saga_event){ .type = SAGA_EV_OUTSIDE,
					  .task = turn()->waiting.task,
					  .output = BYTES("{\"yes\":true}") }),
		OK);
	assert_int_equal(turn()->status, SAGA_SUCCEEDED);
	assert_true(bytes_equal(
		turn()->data, BYTES("{\"all\":[1,2],\"by\":[null,\"Ann\"]}")));
	end();
	found = NULL;
	saga_def_free(inner);
}

static void test_a_status_may_make_an_answer_a_no(void **state)
{
	(void)state;
	begin(parcel, "{}");
	assert_int_equal(complete("Approve", "{\"yes\":false}"), OK);
	assert_int_equal(turn()->status, SAGA_FAILED);
	end();
}

static void test_a_result_that_does_not_fit_is_not_taken(void **state)
{
	(void)state;
	begin("{\"Name\":\"m\",\"StartState\":\"A\",\"States\":{\"A\":{" TASK
	      "\"WaitForAnswerSeconds\":1,\"Output\":{\"n\":\"$.[n] * 2\"}}}}",
	      "{}");
	expect_no(complete("A", "{\"n\":\"x\"}"), E_INVALID, "expression");
	assert_int_equal(turn()->waiting.n, 1);
	assert_int_equal(complete("A", "{\"n\":4}"), OK);
	assert_true(bytes_equal(turn()->data, BYTES("{\"n\":8}")));
	end();
}

static void test_recovery_forward_hangs_where_somebody_said_no(void **state)
{
	(void)state;
	begin("{\"name\":\"g\",\"recovery\":\"forward\",\"steps\":[{\"name\":"
	      "\"a\",\"wait_for_answer_ms\":5}]}",
	      "{}");
	assert_int_equal(refuse_step("a", "no"), OK);
	assert_int_equal(turn()->status, SAGA_HUNG);
	assert_int_equal(refuse_step("a", "no"), OK);
	assert_true(turn()->repeated);
	/* Who has answered is not asked again. */
	assert_int_equal(happens(SAGA_EV_FORWARD), E_STATE);
	assert_int_equal(happens(SAGA_EV_SKIP), OK);
	assert_int_equal(turn()->status, SAGA_SUCCEEDED);
	end();
}

/* ---- what an operator gives ---- */

static void test_an_operator_gives_a_result_or_another_input(void **state)
{
	struct saga_event e = { .type = SAGA_EV_FORWARD,
				.task = 0,
				.input = BYTES("{\"n\": 2}") };

	(void)state;
	begin("{\"name\":\"g\",\"recovery\":\"forward\",\"retry\":{"
	      "\"attempts\":1},\"steps\":[{\"name\":\"a\",\"action\":\"x\"},"
	      "{\"name\":\"b\",\"action\":\"y\",\"input\":\"$.[a]\"}]}",
	      "{}");
	assert_int_equal(step(e), E_STATE); /* it has not failed */
	called(SAGA_REFUSED, "");
	e.task = SAGA_NO_TASK;
	expect_no(step(e), E_INVALID, "specify the task");
	e.task = 0;
	e.input = BYTES("{");
	expect_no(step(e), E_INVALID, "not JSON");
	e.input = BYTES("{\"n\": 2}");
	assert_int_equal(step(e), OK);
	assert_true(bytes_equal(turn()->calls[0].input, BYTES("{\"n\":2}")));
	called(SAGA_REFUSED, "");
	e = (struct saga_event){ .type = SAGA_EV_SKIP,
				 .task = SAGA_NO_TASK,
				 .output = BYTES("[7]") };
	assert_int_equal(step(e), OK);
	assert_true(bytes_equal(turn()->calls[0].input, BYTES("[7]")));
	end();
}

/* ---- after the end ---- */

static int was(const char *answers, size_t len, uint32_t task, const char *name,
	       const char *output)
{
	struct saga_event e = { .type = SAGA_EV_OUTSIDE,
				.task = task,
				.step = bytes_of(name),
				.output = bytes_of(output) };

	return saga_was_answered(
		(struct bytes){ (const uint8_t *)answers, len }, &mem_heap, &e);
}

static void test_an_answer_is_known_after_the_end(void **state)
{
	struct buf b;

	(void)state;
	buf_init(&b, &mem_heap);
	begin("{\"name\":\"g\",\"steps\":[{\"name\":\"a\","
	      "\"wait_for_answer_ms\":5}]}",
	      "{}");
	assert_int_equal(complete("a", "[1, 2]"), OK);
	assert_int_equal(turn()->status, SAGA_SUCCEEDED);
	assert_int_equal(saga_answers(f.def, turn()->state, &mem_heap, &b), OK);
	assert_int_equal(b.len, 16);
	assert_int_equal(was(buf_text(&b), b.len, SAGA_NO_TASK, "a", "[1,2]"),
			 OK);
	assert_int_equal(was(buf_text(&b), b.len, 0, "", "[1,2]"), OK);
	assert_int_equal(was(buf_text(&b), b.len, 1, "", "[1,2]"), E_NOTFOUND);
	assert_int_equal(was(buf_text(&b), b.len, SAGA_NO_TASK, "a", "[2]"),
			 E_NOTFOUND);
	assert_int_equal(was(buf_text(&b), b.len, 0, "", "["), E_INVALID);
	buf_fini(&b);
	end();
}

/* ---- definitions ---- */

static void refused(const char *json, const char *part)
{
	struct saga_def *def = NULL;
	struct buf why;

	buf_init(&why, &mem_heap);
	assert_int_equal(
		saga_def_new(&def, &mem_heap, bytes_of(json), NULL, &why),
		E_INVALID);
	if (!strstr(buf_text(&why), part))
		fail_msg("%s", buf_text(&why));
	buf_fini(&why);
}

static void test_definitions_are_checked(void **state)
{
	(void)state;
	refused("{\"name\":\"g\",\"steps\":[{\"name\":\"a\"}]}",
		"$.steps[0].action: this key is missing");
	refused("{\"name\":\"g\",\"steps\":[{\"name\":\"a\","
		"\"wait_for_answer_ms\":0}]}",
		"$.steps[0].wait_for_answer_ms: it must wait");
	refused("{\"Name\":\"m\",\"StartState\":\"A\",\"States\":{\"A\":{" TASK
		"\"WaitForAnswerSeconds\":1,\"ServiceName\":\"s\"}}}",
		"$.States.A.ServiceMethod: this key is missing");
	refused("{\"Name\":\"m\",\"StartState\":\"A\",\"States\":{\"A\":{" TASK
		"\"WaitForAnswerSeconds\":1,\"CompensateState\":\"B\"},"
		"\"B\":{" TASK "\"WaitForAnswerSeconds\":1}}}",
		"a compensation cannot wait for an answer");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_an_answer_is_the_steps_output),
		cmocka_unit_test(test_the_first_answer_counts),
		cmocka_unit_test(test_a_refusal_undoes_what_was_done),
		cmocka_unit_test(test_no_answer_in_time_is_a_refusal),
		cmocka_unit_test(test_who_undoes_the_saga_ends_the_wait),
		cmocka_unit_test(test_a_service_takes_note_first),
		cmocka_unit_test(test_who_takes_no_note_does_not_decide),
		cmocka_unit_test(test_an_answer_may_come_before_the_note),
		cmocka_unit_test(test_one_of_several_is_named_by_its_way),
		cmocka_unit_test(test_a_status_may_make_an_answer_a_no),
		cmocka_unit_test(test_a_result_that_does_not_fit_is_not_taken),
		cmocka_unit_test(
			test_recovery_forward_hangs_where_somebody_said_no),
		cmocka_unit_test(
			test_an_operator_gives_a_result_or_another_input),
		cmocka_unit_test(test_an_answer_is_known_after_the_end),
		cmocka_unit_test(test_definitions_are_checked),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
