#include "tests/fakes/http_exchange.h"

#include <stdio.h>

/*
 * The same order for all that fit.
 */

#define BATCH "/api/v1/batch"

/* 10, 11 and 13 hang, 12 does not. */
static int setup(void **state)
{
	(void)state;
	world = (struct world){ .now_ms = 1000, .state = HOST_READY };
	for (size_t i = 0; i < 4; i++)
		world.gtx[i] = (struct gtx_view){
			.number = 10 + i,
			.status = i == 2 ? GTX_BEGIN : GTX_COMMIT_FAILED,
			.revision = 100 + i,
		};
	world.n_gtx = 4;
	return 0;
}

static void batch(const char *query, const char *body)
{
	static char path[100];

	(void)snprintf(path, sizeof path, "%s%s", BATCH, query);
	begin("POST", path, body);
}

/* What the core is asked now. */
static void expect_asked(uint64_t number, enum request_type type, bool dry_run)
{
	char xid[40];

	(void)snprintf(xid, sizeof xid, "10.0.0.1:8091:%d", (int)number);
	EXPECT_BYTES(x.request.xid, xid);
	EXPECT_BYTES(x.request.actor, "local");
	assert_int_equal(x.request.type, type);
	assert_int_equal(x.request.revision, 90 + number);
	assert_int_equal(x.request.dry_run, dry_run);
}

static void test_each_is_ordered_after_the_one_before(void **state)
{
	(void)state;
	batch("", "{\"action\":\"retry\",\"filter\":{\"hung\":true},"
		  "\"expect\":3,\"reason\":\"back\"}");
	assert_int_equal(run(), 0);
	expect_asked(10, RQ_RETRY, false);
	EXPECT_BYTES(x.request.reason, "back");
	assert_int_equal(tell((struct reply){ .type = RQ_RETRY,
					      .status = GTX_COMMIT_RETRYING }),
			 0);
	expect_asked(11, RQ_RETRY, false);
	assert_int_equal(tell((struct reply){ .type = RQ_RETRY,
					      .err = E_CONFLICT,
					      .status = GTX_BEGIN,
					      .revision = 7,
					      .text = BYTES("look again") }),
			 0);
	expect_asked(13, RQ_RETRY, false);
	EXPECT_TOLD(
		200,
		"{\"matched\":3,\"done\":1,\"refused\":2,\"more\":false,"
		"\"dry_run\":false,\"results\":["
		"{\"xid\":\"10.0.0.1:8091:10\",\"ok\":true,"
		"\"status\":\"CommitRetrying\"},"
		"{\"xid\":\"10.0.0.1:8091:11\",\"ok\":false,"
		"\"status\":\"Begin\",\"problem\":\"changed\","
		"\"detail\":\"look again\"},"
		"{\"xid\":\"10.0.0.1:8091:13\",\"ok\":false,\"status\":null,"
		"\"problem\":\"transaction_not_found\",\"detail\":",
		.type = RQ_RETRY, .err = E_NOTFOUND);
	end();
}

static void test_a_dry_run_orders_nothing_and_counts(void **state)
{
	(void)state;
	batch("?dry_run=1",
	      "{\"action\":\"give-up\",\"filter\":{},\"limit\":1}");
	assert_int_equal(run(), 0);
	expect_asked(10, RQ_GIVE_UP, true);
	EXPECT_TOLD(200,
		    "{\"matched\":4,\"done\":1,\"refused\":0,\"more\":true,"
		    "\"dry_run\":true,",
		    .type = RQ_GIVE_UP, .status = GTX_COMMIT_FAILED);
	end();
}

static void test_every_action_has_its_order(void **state)
{
	static const struct {
		const char *name;
		enum request_type type;
	} actions[] = {
		{ "retry", RQ_RETRY },       { "stop", RQ_STOP },
		{ "resume", RQ_RESUME },     { "commit", RQ_COMMIT },
		{ "rollback", RQ_ROLLBACK }, { "give-up", RQ_GIVE_UP },
		{ "delete", RQ_DELETE },
	};
	char body[100];

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(actions); i++) {
		(void)snprintf(body, sizeof body,
			       "{\"action\":\"%s\",\"filter\":"
			       "{\"hung\":\"1\"},\"reason\":\"r\"}",
			       actions[i].name);
		batch("", body);
		assert_int_equal(run(), 0);
		expect_asked(10, actions[i].type, false);
		end();
	}
}

static void test_others_than_expected_are_left_alone(void **state)
{
	static const char *const expects[] = { "0", "2", "4", "4294967295" };
	char body[200];

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(expects); i++) {
		(void)snprintf(body, sizeof body,
			       "{\"action\":\"retry\",\"filter\":"
			       "{\"hung\":true},\"expect\":%s,"
			       "\"reason\":\"r\"}",
			       expects[i]);
		expect_post(BATCH, body, 409,
			    "the filter matches 3 transactions now");
	}
	assert_int_equal(world.events, 0);
}

static void test_nobody_fits(void **state)
{
	(void)state;
	world.n_gtx = 0;
	expect_post(BATCH,
		    "{\"action\":\"retry\",\"filter\":{},\"expect\":0,"
		    "\"reason\":\"r\"}",
		    200,
		    "{\"matched\":0,\"done\":0,\"refused\":0,\"more\":false,"
		    "\"dry_run\":false,\"results\":[]}");
}

static void test_the_filter_is_that_of_the_list(void **state)
{
	(void)state;
	batch("?dry_run=1",
	      "{\"action\":\"stop\",\"limit\":1000,\"filter\":{"
	      "\"status\":\"CommitFailed\",\"kind\":\"plain\",\"mode\":\"AT\","
	      "\"hung\":true,\"stopped\":\"1\",\"application\":\"a\","
	      "\"name\":\" n\",\"text\":\"t\",\"resource\":\"r\","
	      "\"age_ms_min\":5,\"age_ms_max\":\"9\"}}");
	assert_int_equal(run(), 0);
	assert_int_equal(world.filter.status, GTX_COMMIT_FAILED);
	assert_int_equal(world.filter.kinds, 1u << KIND_PLAIN);
	assert_int_equal(world.filter.modes, 1u << MODE_AT);
	assert_true(world.filter.hung && world.filter.stopped);
	EXPECT_BYTES(world.filter.application, "a");
	EXPECT_BYTES(world.filter.name, " n");
	assert_true(world.filter.verbatim);
	EXPECT_BYTES(world.filter.text, "t");
	EXPECT_BYTES(world.filter.resource, "r");
	assert_int_equal(world.filter.age_ms_min, 5);
	assert_int_equal(world.filter.age_ms_max, 9);
	assert_int_equal(world.filter.limit, 3);
	end();
}

static void test_an_order_that_is_not_clear_is_not_given(void **state)
{
	static const char *const bad[][2] = {
		{ "{}", "action" },
		{ "{\"action\":\"retry\",\"reason\":\"r\"}", "filter" },
		{ "{\"action\":\"resolve\",\"filter\":{},\"expect\":3,"
		  "\"reason\":\"r\"}",
		  "action" },
		{ "{\"action\":\"retry\",\"filter\":{\"hung\":true}}",
		  "reason" },
		{ "{\"action\":\"retry\",\"filter\":{},\"reason\":\"r\"}",
		  "expect" },
		{ "{\"action\":\"retry\",\"filter\":{\"name\":null,"
		  "\"hung\":false,\"age_ms_min\":0},"
		  "\"reason\":\"r\"}",
		  "expect" },
		{ "{\"action\":\"retry\",\"filter\":[],\"reason\":\"r\"}",
		  "filter" },
		{ "{\"action\":\"retry\",\"filter\":{\"limit\":5},"
		  "\"reason\":\"r\"}",
		  "filter.limit" },
		{ "{\"action\":\"retry\",\"filter\":{\"hang\":true},"
		  "\"reason\":\"r\"}",
		  "filter.hang" },
		{ "{\"action\":\"retry\",\"filter\":{\"hung\":\"yes\"},"
		  "\"reason\":\"r\"}",
		  "filter.hung" },
		{ "{\"action\":\"retry\",\"filter\":{\"name\":{}},"
		  "\"reason\":\"r\"}",
		  "filter.name" },
		{ "{\"action\":\"retry\",\"filter\":{\"name\":\"a\","
		  "\"name\":\"b\"},\"reason\":\"r\"}",
		  "filter.name" },
		{ "{\"action\":\"retry\",\"filter\":{\"name\":null,"
		  "\"name\":\"b\"},\"reason\":\"r\"}",
		  "filter.name" },
		{ "{\"action\":\"retry\",\"filter\":{\"hung\":true},"
		  "\"limit\":0,\"reason\":\"r\"}",
		  "limit" },
		{ "{\"action\":\"retry\",\"filter\":{\"hung\":true},"
		  "\"limit\":1001,\"reason\":\"r\"}",
		  "limit" },
	};
	char parameter[60];

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
		(void)snprintf(parameter, sizeof parameter,
			       "\"parameter\":\"%s\"", bad[i][1]);
		expect_post(BATCH, bad[i][0], 400, parameter);
	}
	expect_post(BATCH "?dryrun=1",
		    "{\"action\":\"retry\",\"filter\":{\"hung\":true},"
		    "\"reason\":\"r\"}",
		    400, "\"code\":\"bad_query\"");
}

/* The coordinator stops: the rest is not begun, and not counted. */
static void test_an_end_in_the_midst_is_told(void **state)
{
	(void)state;
	batch("", "{\"action\":\"retry\",\"filter\":{\"hung\":true},"
		  "\"reason\":\"r\"}");
	assert_int_equal(run(), 0);
	assert_int_equal(tell((struct reply){ .type = RQ_RETRY }), 0);
	EXPECT_TOLD(200,
		    "{\"matched\":3,\"done\":1,\"refused\":1,\"more\":true,",
		    .type = RQ_RETRY, .err = E_CLOSED);
	EXPECT_SAYS("\"problem\":\"closing\"");
	end();
}

static void test_what_is_not_known_in_time_is_told(void **state)
{
	(void)state;
	batch("", "{\"action\":\"retry\",\"filter\":{\"hung\":true},"
		  "\"reason\":\"r\"}");
	assert_int_equal(run(), 0);
	assert_int_equal(x.call.wait_ms, 300);
	assert_int_equal(tell((struct reply){ .type = RQ_RETRY }), 0);
	http_give_up(&x.call, &x.answer);
	assert_int_equal(x.answer.status, 504);
	EXPECT_SAYS("1 done, 0 refused, outcome unknown for 10.0.0.1:8091:11, "
		    "1 not started");
	end();
}

static void test_out_of_memory_is_said(void **state)
{
	(void)state;
	sweep_call("POST", BATCH "?dry_run=1",
		   "{\"action\":\"retry\",\"filter\":{\"hung\":true,"
		   "\"name\":null},\"reason\":\"r\"}",
		   0);
}

#define TEST(f) cmocka_unit_test_setup(f, setup)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_each_is_ordered_after_the_one_before),
		TEST(test_a_dry_run_orders_nothing_and_counts),
		TEST(test_every_action_has_its_order),
		TEST(test_others_than_expected_are_left_alone),
		TEST(test_nobody_fits),
		TEST(test_the_filter_is_that_of_the_list),
		TEST(test_an_order_that_is_not_clear_is_not_given),
		TEST(test_an_end_in_the_midst_is_told),
		TEST(test_what_is_not_known_in_time_is_told),
		TEST(test_out_of_memory_is_said),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
