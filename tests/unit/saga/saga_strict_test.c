/*
 * Absent values, with and without "strict", and the checks of a strict graph.
 */

#include "tests/unit/saga/flow.h"

static void test_a_reference_needs_a_step_that_is_awaited(void **state)
{
	(void)state;
	expect_invalid(
		"{\"name\":\"g\",\"strict\":true,\"steps\":[{\"name\":\"a\","
		"\"action\":\"a\",\"compensation\":\"una\"},{\"name\":\"b\","
		"\"action\":\"b\",\"compensation\":\"unb\",\"after\":[],"
		"\"input\":\"$.[a].x ?: 0\"}]}",
		"$.steps[1]: this step reads the output of 'a'");
	expect_invalid(
		"{\"name\":\"g\",\"strict\":true,\"steps\":[{\"name\":\"a\","
		"\"action\":\"a\",\"compensation\":\"una\","
		"\"input\":\"$.[a]\"}]}",
		"output of 'a'");
	expect_invalid(
		"{\"name\":\"g\",\"strict\":true,\"steps\":[{\"name\":\"a\","
		"\"action\":\"a\",\"compensation\":\"una\","
		"\"compensation_input\":\"$.b\"},{\"name\":\"b\","
		"\"action\":\"b\",\"compensation\":\"unb\"}]}",
		"output of 'b'");
	saga_def_free(define(
		"{\"name\":\"g\",\"strict\":true,\"steps\":[{\"name\":\"c\","
		"\"action\":\"c\",\"compensation\":\"unc\",\"after\":[\"b\"],"
		"\"input\":\"$.[a]\"},{\"name\":\"b\",\"action\":\"b\","
		"\"compensation\":\"unb\",\"after\":[\"a\"]},{\"name\":\"a\","
		"\"action\":\"a\",\"compensation\":\"una\",\"after\":[],"
		"\"compensation_input\":\"$.[a].id ?: null\"}]}"));
}

#define UNDO_READS(members, expression)                                        \
	"{\"name\":\"g\",\"steps\":[{\"name\":\"a\"," members                  \
	",\"compensation\":\"una\",\"compensation_input\":\"$." expression     \
	"\"}]}"

static void test_a_compensation_needs_a_default_for_its_own_step(void **state)
{
	(void)state;
	expect_invalid(UNDO_READS("\"action\":\"a\"", "[a].id"),
		       "$.steps[0].compensation_input: 'a' has no output");
	expect_invalid(
		UNDO_READS("\"action\":\"a\",\"wait_for_answer_ms\":1", "[a]"),
		"give the reference a default");
	saga_def_free(define(UNDO_READS("\"action\":\"a\"", "[a].id ?: 0")));
	saga_def_free(define(
		UNDO_READS("\"action\":\"a\"", "[a] == null ? 0 : [a].id")));
	saga_def_free(define(UNDO_READS("\"wait_for_answer_ms\":1", "[a].id")));
}

static void test_references_are_checked_across_a_long_chain(void **state)
{
	(void)state;
	for (int read = 129; read <= 131; read += 2) {
		struct buf json;

		buf_init(&json, &mem_heap);
		buf_put_text(
			&json,
			"{\"name\":\"g\",\"strict\":true,\"steps\":[{\"name\":\"s0\",\"action\":\"a\"}");
		for (int i = 1; i < 200; i++)
			buf_printf(
				&json,
				",{\"name\":\"s%d\",\"action\":\"a\",\"input\":\"$.s%d\"}",
				i, i == 130 ? read : i / 2);
		buf_put_text(&json, "]}");
		if (read < 130)
			saga_def_free(define(buf_text(&json)));
		else
			expect_invalid(buf_text(&json), "$.steps[130]");
		buf_fini(&json);
	}
}

static void test_a_name_that_is_no_step_must_be_in_the_input(void **state)
{
	const struct saga_start start = { .now_ms = 1 };

	(void)state;
	begin("{\"name\":\"g\",\"strict\":true,\"steps\":[{\"name\":\"ship\","
	      "\"action\":\"ship\",\"compensation\":\"unship\"},"
	      "{\"name\":\"label\",\"action\":\"label\","
	      "\"compensation\":\"unlabel\",\"input\":\"$.[shpi].id\"}]}",
	      "{\"shpi\":1}");
	expect_no(saga_begin(f.def, &f.limits, &start, &f.turns[1]), E_INVALID,
		  "$.steps[1]: this step reads [shpi]");
	end();
}

static void test_the_error_names_the_absent_value(void **state)
{
	(void)state;
	begin("{\"name\":\"g\",\"strict\":true,\"steps\":[{\"name\":\"a\","
	      "\"action\":\"a\",\"compensation\":\"una\"},{\"name\":\"b\","
	      "\"action\":\"b\",\"compensation\":\"unb\","
	      "\"input\":\"$.[a].items[1].id\"}]}",
	      "{}");
	called(SAGA_DONE, "{\"items\":[0]}");
	expect_text(turn()->message,
		    "[a].items[1] is absent, and has no default (?:)");
	end();
}

static void test_without_strict_the_history_notes_it(void **state)
{
	(void)state;
	begin("{\"name\":\"g\",\"strict\":false,\"steps\":[{\"name\":\"a\",\"action\":\"a\","
	      "\"compensation\":\"una\"},{\"name\":\"b\",\"action\":\"b\","
	      "\"compensation\":\"unb\",\"input\":[\"$.[a].id\","
	      "\"$.[a].x ?: 1\",\"$.[y] != null\"]}]}",
	      "{}");
	called(SAGA_DONE, "{}");
	expect_call("b", "[null,1,false]");
	assert_int_equal(turn()->n_notes, 1);
	expect_text(turn()->notes[0].text,
		    "task 1 \"b\": [a].id is absent, and was read as null");
	end();
}

static void test_a_strict_status_still_judges_a_refusal(void **state)
{
	(void)state;
	begin("{\"Name\":\"m\",\"StartState\":\"A\","
	      "\"States\":{\"A\":{\"Type\":\"ServiceTask\","
	      "\"ServiceName\":\"a\",\"ServiceMethod\":\"m\","
	      "\"Status\":{\"[ok] == true\":\"SU\","
	      "\"$Exception{*}\":\"FA\"}}},\"Strict\":true}",
	      "{}");
	called(SAGA_REFUSED, "");
	assert_int_equal(turn()->status, SAGA_FAILED);
	end();
}

static void test_only_a_compensation_declares_what_is_done(void **state)
{
	(void)state;
	expect_invalid(
		"{\"name\":\"g\",\"steps\":[{\"name\":\"a\","
		"\"action\":\"http://h/\",\"compensation\":\"http://h/\","
		"\"http\":{\"done\":[404]}}]}",
		"only a compensation");
	expect_invalid(
		"{\"name\":\"g\",\"steps\":[{\"name\":\"a\","
		"\"action\":\"http://h/\",\"compensation\":\"http://h/\","
		"\"compensation_http\":{\"done\":[500]}}]}",
		"400 to 499");
	expect_invalid(
		"{\"name\":\"g\",\"steps\":[{\"name\":\"a\","
		"\"action\":\"http://h/\",\"compensation\":\"http://h/\","
		"\"compensation_http\":{\"done\":[404],\"refused\":[404]}}]}",
		"both done and refused");
	saga_def_free(define(
		"{\"Name\":\"m\",\"StartState\":\"A\","
		"\"States\":{\"A\":{\"Type\":\"ServiceTask\","
		"\"ServiceName\":\"a\",\"ServiceMethod\":\"m\","
		"\"CompensateState\":\"B\"},\"B\":{\"Type\":\"ServiceTask\","
		"\"ServiceName\":\"http://h\",\"ServiceMethod\":\"m\","
		"\"Http\":{\"done\":[404]}}}}"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_reference_needs_a_step_that_is_awaited),
		cmocka_unit_test(
			test_references_are_checked_across_a_long_chain),
		cmocka_unit_test(
			test_a_name_that_is_no_step_must_be_in_the_input),
		cmocka_unit_test(
			test_a_compensation_needs_a_default_for_its_own_step),
		cmocka_unit_test(test_the_error_names_the_absent_value),
		cmocka_unit_test(test_without_strict_the_history_notes_it),
		cmocka_unit_test(test_a_strict_status_still_judges_a_refusal),
		cmocka_unit_test(
			test_only_a_compensation_declares_what_is_done),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
