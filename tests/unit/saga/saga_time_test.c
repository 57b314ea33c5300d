/*
 * Sleeps, waits and deadlines of any length, and the times that end a sleep.
 */

#include "base/instant.h"
#include "tests/unit/saga/flow.h"

#define YEAR_MS (UINT64_C(366) * 86400000)

static void test_a_sleep_of_a_year_outlasts_restarts(void **state)
{
	(void)state;
	begin("{\"name\":\"g\",\"steps\":[{\"name\":\"rest\","
	      "\"sleep_ms\":31622400000},{\"name\":\"renew\","
	      "\"action\":\"renew\",\"compensation\":\"unrenew\"}]}",
	      "{}");
	f.now_ms = YEAR_MS / 2;
	assert_int_equal(happens(SAGA_EV_RESUME), OK);
	assert_int_equal(happens(SAGA_EV_FORWARD), E_STATE);
	assert_int_equal(turn()->due_ms, 1000 + YEAR_MS);
	assert_int_equal(turn()->sleeping.n, 1);
	expect_path(
		"\"is\":\"sleeping\",\"step\":\"rest\",\"until\":\"1971-01-02T00:00:01.000Z\"");
	time_is(999 + YEAR_MS);
	assert_int_equal(turn()->n_calls, 0);
	time_is(1000 + YEAR_MS);
	expect_call("renew", NULL);
	end();
}

static void test_a_wait_and_a_deadline_last_years(void **state)
{
	(void)state;
	begin("{\"name\":\"g\",\"deadline_ms\":63244800000,"
	      "\"steps\":[{\"name\":\"back\","
	      "\"wait_for_answer_ms\":31622400000},{\"name\":\"rest\","
	      "\"sleep_until\":\"$.[due]\"}]}",
	      "{\"due\":\"2030-01-01T00:00:00Z\"}");
	f.now_ms = YEAR_MS;
	assert_int_equal(happens(SAGA_EV_RESUME), OK);
	assert_int_equal(turn()->due_ms, 1000 + YEAR_MS);
	assert_int_equal(complete("back", ""), OK);
	assert_int_equal(turn()->sleeping.until_ms, 1893456000000);
	assert_int_equal(turn()->due_ms, 1000 + 2 * YEAR_MS);
	end();
}

static void test_an_operator_ends_a_sleep(void **state)
{
	(void)state;
	begin("{\"name\":\"g\",\"steps\":[{\"name\":\"rest\","
	      "\"sleep_ms\":9000},{\"name\":\"renew\",\"action\":\"renew\","
	      "\"compensation\":\"unrenew\"}]}",
	      "{}");
	assert_int_equal(
		step((struct saga_event){ .type = SAGA_EV_SKIP, .task = 0 }),
		OK);
	expect_call("renew", NULL);
	end();
}

static void test_a_wrong_sleep_is_refused(void **state)
{
	(void)state;
	expect_invalid(
		"{\"name\":\"g\",\"steps\":[{\"name\":\"a\",\"sleep_ms\":-1}]}",
		"duration");
	expect_invalid("{\"name\":\"g\",\"steps\":[{\"name\":\"a\","
		       "\"sleep_until\":\"tomorrow\"}]}",
		       "RFC 3339");
	expect_invalid(
		"{\"name\":\"g\",\"steps\":[{\"name\":\"a\",\"sleep_ms\":1,"
		"\"sleep_until\":\"$.t\"}]}",
		"either");
	expect_invalid(
		"{\"name\":\"g\",\"steps\":[{\"name\":\"a\",\"sleep_ms\":1,"
		"\"action\":\"a\"}]}",
		"not known");
	begin("{\"name\":\"g\",\"steps\":[{\"name\":\"a\","
	      "\"sleep_ms\":\"$.[ms]\"}]}",
	      "{\"ms\":\"1\"}");
	assert_int_equal(turn()->status, SAGA_FAILED);
	expect_text(turn()->error, "expression");
	end();
}

static void test_times_are_read_as_rfc_3339_says(void **state)
{
	/* The numbers are those of Python's datetime. */
	static const struct {
		const char *text;
		uint64_t ms;
	} good[] = {
		{ "2028-02-29T23:59:59.25+05:30", 1835461799250 },
		{ "2100-03-01t00:00:00z", 4107542400000 },
		{ "2030-12-31 08:00:00-08:00", 1924963200000 },
		{ "2030-01-01T00:00:00.0001Z", 1893456000001 },
	};
	static const char *const bad[] = { "",
					   "2030-01-01",
					   "2030-01-01T00:00:00",
					   "2100-02-29T00:00:00Z",
					   "2030-00-01T00:00:00Z",
					   "2030-01-01T24:00:00Z",
					   "2030-01-01T00:00:00.Z",
					   "2030-01-01T00:00:00Z " };
	uint64_t ms;

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(good); i++) {
		assert_true(instant_read(bytes_of(good[i].text), &ms));
		assert_int_equal(ms, good[i].ms);
	}
	for (size_t i = 0; i < ARRAY_LEN(bad); i++)
		assert_false(instant_read(bytes_of(bad[i]), &ms));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_sleep_of_a_year_outlasts_restarts),
		cmocka_unit_test(test_a_wait_and_a_deadline_last_years),
		cmocka_unit_test(test_an_operator_ends_a_sleep),
		cmocka_unit_test(test_a_wrong_sleep_is_refused),
		cmocka_unit_test(test_times_are_read_as_rfc_3339_says),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
