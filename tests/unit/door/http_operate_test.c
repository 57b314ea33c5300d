#include "tests/fakes/http_exchange.h"

#include <stdio.h>

/*
 * What is the same for all that operators order: the reason, the revision that
 * was seen, the dry run, what is answered.
 */

#define TX   "/api/v1/transactions/12"
#define SAGA "/api/v1/sagas/12"

static const struct order_case {
	const char *path;
	enum request_type type;
	uint64_t branch;
	const char *more; /* what else its body needs */
} orders[] = {
	{ TX "/retry", RQ_RETRY, 0, "" },
	{ TX "/commit", RQ_COMMIT, 0, "" },
	{ TX "/rollback", RQ_ROLLBACK, 0, "" },
	{ TX "/branches/7/retry", RQ_RETRY, 7, "" },
	{ TX "/branches/7/resolve", RQ_RESOLVE, 7,
	  "\"resolution\":\"use_undo\"," },
	{ "/api/v1/dead-letters/12/7/replay", RQ_RETRY, 7, "" },
	{ "/api/v1/dead-letters/12/7/give-up", RQ_GIVE_UP, 7, "" },
	{ TX "/stop", RQ_STOP, 0, "" },
	{ TX "/resume", RQ_RESUME, 0, "" },
	{ TX "/give-up", RQ_GIVE_UP, 0, "" },
	{ TX "/delete", RQ_DELETE, 0, "" },
	{ TX "/branches/7/stop", RQ_STOP, 7, "" },
	{ TX "/branches/7/resume", RQ_RESUME, 7, "" },
	{ TX "/branches/7/give-up", RQ_GIVE_UP, 7, "" },
	{ TX "/branches/7/release", RQ_RELEASE, 7, "\"key\":\"stock(1)\"," },
	{ SAGA "/forward", RQ_SAGA_MOVE, 0, "" },
	{ SAGA "/compensate", RQ_SAGA_MOVE, 0, "" },
	{ SAGA "/skip", RQ_SAGA_MOVE, 0, "\"task\":3," },
};

static struct buf keys[2];
static struct bytes held[2], released[1];

static struct bytes lock_key(size_t i, const char *resource, const char *value)
{
	buf_init(&keys[i], &mem_heap);
	lock_key_begin(&keys[i], bytes_of(resource), BYTES("stock"));
	lock_key_value(&keys[i], bytes_of(value));
	return buf_bytes(&keys[i]);
}

static int teardown(void **state)
{
	(void)state;
	buf_fini(&keys[0]);
	buf_fini(&keys[1]);
	return 0;
}

static int setup(void **state)
{
	(void)state;
	held[0] = lock_key(0, "db", "1");
	released[0] = lock_key(1, "db", "2");
	world = (struct world){ .now_ms = 1000, .state = HOST_READY };
	world.gtx[0] = (struct gtx_view){ .number = 12,
					  .status = GTX_COMMIT_FAILED,
					  .revision = 5 };
	world.n_gtx = 1;
	world.branches[0] = (struct branch_view){
		.id = 7,
		.mode = MODE_MSG,
		.status = BRANCH_COMMIT_UNRETRYABLE,
		.lock_keys = held,
		.n_lock_keys = 1,
		.released = released,
		.n_released = 1,
	};
	world.n_branches = 1;
	return 0;
}

/* The path with a query, the body with these members. */
static void order(const struct order_case *o, const char *query,
		  const char *members)
{
	static char path[128], body[256];

	(void)snprintf(path, sizeof path, "%s%s", o->path, query);
	(void)snprintf(body, sizeof body, "{%s%s}", o->more, members);
	begin("POST", path, body);
}

#define EACH_ORDER(o)                                                          \
	for (const struct order_case *o = orders;                              \
	     o < orders + ARRAY_LEN(orders); o++)

static void test_an_order_says_who_why_and_on_what(void **state)
{
	(void)state;
	EACH_ORDER(o)
	{
		order(o, "",
		      "\"reason\":\"b\\u0061ck\","
		      "\"revision\":\"18446744073709551615\"");
		if (run() != 0)
			fail_msg("%s: %s", o->path, buf_text(&x.answer.body));
		assert_int_equal(x.request.type, o->type);
		assert_int_equal(x.request.branch, o->branch);
		EXPECT_BYTES(x.request.xid, "10.0.0.1:8091:12");
		EXPECT_BYTES(x.request.reason, "back");
		EXPECT_BYTES(x.request.actor, "local");
		assert_true(x.request.revision == UINT64_MAX);
		assert_false(x.request.dry_run);
		assert_int_equal(x.request.wait_ms, 0);
		assert_int_equal(x.call.wait_ms, 0);
		end();
	}
}

static void test_an_order_without_a_reason_is_not_given(void **state)
{
	static const char *const none[] = {
		"\"revision\":\"5\"",
		"\"revision\":\"5\",\"reason\":\"\"",
		"\"revision\":\"5\",\"reason\":null",
	};

	(void)state;
	EACH_ORDER(o)
	{
		for (size_t i = 0; i < ARRAY_LEN(none); i++) {
			order(o, "", none[i]);
			if (run() != 400)
				fail_msg("%s %s", o->path, none[i]);
			EXPECT_SAYS("\"parameter\":\"reason\"");
			EXPECT_SAYS("audit log");
			end();
		}
	}
}

static void test_a_dry_run_needs_no_reason(void **state)
{
	static const char *const yes[] = { "?dry_run=1", "?dry_run=true" };
	static const char *const no[] = { "?dry_run=0", "?dry_run=false" };

	(void)state;
	EACH_ORDER(o)
	{
		for (size_t i = 0; i < 2; i++) {
			order(o, yes[i], "\"revision\":\"5\"");
			assert_int_equal(run(), 0);
			assert_true(x.request.dry_run);
			assert_int_equal(x.request.revision, 5);
			assert_true(x.request.actor.len > 0);
			end();
			order(o, no[i], "\"reason\":\"r\"");
			assert_int_equal(run(), 0);
			assert_false(x.request.dry_run);
			end();
		}
	}
}

/* What was meant to be tried must not be done. */
static void test_a_misspelt_dry_run_does_nothing(void **state)
{
	static const char *const bad[] = {
		"?dry-run=1", "?dryrun=1",  "?dry_run",
		"?dry_run=2", "?dry_run=t", "?dry_run=1&x=1",
	};

	(void)state;
	EACH_ORDER(o)
	{
		for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
			order(o, bad[i], "\"reason\":\"r\"");
			if (run() != 400)
				fail_msg("%s%s", o->path, bad[i]);
			EXPECT_SAYS("\"code\":\"bad_query\"");
			end();
		}
	}
}

static void test_a_revision_is_a_number_as_a_text(void **state)
{
	static const char *const bad[] = {
		"\"revision\":5",      "\"revision\":\"\"",
		"\"revision\":\"0\"",  "\"revision\":\"x\"",
		"\"revision\":\"-1\"", "\"revision\":\"18446744073709551616\"",
		"\"revision\":\"5 \"",
	};

	(void)state;
	EACH_ORDER(o)
	{
		for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
			char members[100];

			(void)snprintf(members, sizeof members,
				       "\"reason\":\"r\",%s", bad[i]);
			order(o, "", members);
			if (run() != 400)
				fail_msg("%s %s", o->path, bad[i]);
			EXPECT_SAYS("\"parameter\":\"revision\"");
			end();
		}
	}
}

static void test_what_was_done_is_answered(void **state)
{
	(void)state;
	EACH_ORDER(o)
	{
		order(o, "", "\"reason\":\"r\"");
		assert_int_equal(run(), 0);
		EXPECT_TOLD(200,
			    "\"hung\":false,\"revision\":\"18\","
			    "\"change\":{\"changes\":[\"a\"]}}",
			    .type = o->type, .status = GTX_COMMIT_RETRYING,
			    .revision = 18,
			    .change = BYTES("{\"changes\":[\"a\"]}"));
		/* It is not there any more. */
		EXPECT_TOLD(200, "\"revision\":null,\"change\":{}}",
			    .type = o->type, .status = GTX_COMMITTED,
			    .change = BYTES("{}"));
		end();
	}
}

static void test_what_changed_meanwhile_is_told(void **state)
{
	(void)state;
	EACH_ORDER(o)
	{
		order(o, "", "\"reason\":\"r\",\"revision\":\"4\"");
		assert_int_equal(run(), 0);
		EXPECT_TOLD(409,
			    "\"code\":\"changed\",\"detail\":\"look again\","
			    "\"xid\":\"10.0.0.1:8091:12\","
			    "\"transaction_status\":\"CommitFailed\","
			    "\"revision\":\"5\"}",
			    .type = o->type, .err = E_CONFLICT,
			    .status = GTX_COMMIT_FAILED, .revision = 5,
			    .text = BYTES("look again"));
		end();
	}
}

static void test_what_the_core_refuses_is_told(void **state)
{
	static const struct {
		int err;
		unsigned status;
		const char *code;
	} refusals[] = {
		{ E_STATE, 409, "\"code\":\"wrong_state\"" },
		{ E_NOTFOUND, 404, "_not_found\"" },
		{ E_UNKNOWN, 410, "\"code\":\"other_life\"" },
		{ E_INVALID, 400, "\"code\":\"bad_request\"" },
		{ E_LIMIT, 429, "\"code\":\"limit_reached\"" },
		{ E_CLOSED, 503, "\"code\":\"closing\"" },
		{ E_NOMEM, 503, "\"code\":\"no_memory\"" },
	};

	(void)state;
	EACH_ORDER(o)
	{
		for (size_t i = 0; i < ARRAY_LEN(refusals); i++) {
			order(o, "", "\"reason\":\"r\"");
			assert_int_equal(run(), 0);
			EXPECT_TOLD(refusals[i].status, refusals[i].code,
				    .type = o->type, .err = refusals[i].err,
				    .status = GTX_COMMIT_FAILED, .revision = 5);
			assert_false(says("\"revision\""));
			end();
		}
	}
}

static void expect_released(const char *path, const char *key,
			    struct bytes want)
{
	char body[100];

	(void)snprintf(body, sizeof body, "{\"reason\":\"r\",\"key\":\"%s\"}",
		       key);
	ask_core("POST", path, body, RQ_RELEASE);
	assert_int_equal(x.request.n_lock_keys, 1);
	assert_true(bytes_equal(x.request.lock_keys[0], want));
	end();
}

static void test_a_lock_is_released_by_the_key_that_is_shown(void **state)
{
	static const char path[] = TX "/branches/7/release";

	(void)state;
	expect_released(path, "stock(1)", held[0]);
	expect_released(path, "stock(2)", released[0]); /* once more */
	/* What became of these, the core knows. */
	expect_released(TX "/branches/8/release", "stock(1)",
			BYTES("stock(1)"));
	expect_released("/api/v1/transactions/99/branches/7/release",
			"stock(1)", BYTES("stock(1)"));
	expect_post(path, "{\"reason\":\"r\",\"key\":\"stock(11)\"}", 404,
		    "\"code\":\"lock_not_found\"");
	expect_post(path, "{\"reason\":\"r\"}", 400, "\"parameter\":\"key\"");
	expect_post(path, "{\"reason\":\"r\",\"key\":\"\"}", 400,
		    "\"parameter\":\"key\"");
}

/* Two rows that look the same: which one is meant is not guessed. */
static void test_a_key_that_is_not_clear_is_not_released(void **state)
{
	(void)state;
	buf_fini(&keys[1]);
	released[0] = lock_key(1, "other", "1");
	expect_post(TX "/branches/7/release",
		    "{\"reason\":\"r\",\"key\":\"stock(1)\"}", 400,
		    "unambiguous");
}

/* What an operator stopped is no dead letter. */
static void test_only_dead_letters_are_given_up_there(void **state)
{
	static const char path[] = "/api/v1/dead-letters/12/7/give-up";
	static const char why[] = "{\"reason\":\"r\"}";

	(void)state;
	world.branches[0].status = BRANCH_STOP_RETRY;
	ask_core("POST", path, why, RQ_GIVE_UP);
	end();
	world.branches[0].stopped = true;
	expect_post(path, why, 404, "is not a dead letter");
	world.branches[0].given_up = true;
	ask_core("POST", path, why, RQ_GIVE_UP);
	end();
}

static void test_what_nobody_confirmed_says_so(void **state)
{
	(void)state;
	world.n_gtx = 0;
	world.archived[0] = (struct archive){
		.gtx = 12,
		.status = GTX_COMMITTED,
		.began_wall_ms = 1000,
		.ended_wall_ms = 2000,
		.mark = END_GIVEN_UP,
		.unconfirmed = BYTES("[{\"branch\":\"7\"}]"),
	};
	world.n_archived = 1;
	expect_get(TX, 200,
		   "\"ended\":\"given_up\",\"unconfirmed\":"
		   "[{\"branch\":\"7\"}],\"branches\":[]");
	expect_get(TX, 200,
		   "{\"at_ms\":2000,\"kind\":\"ended\",\"branch\":null,"
		   "\"task\":null,\"attempt\":null,\"text\":\"Committed\"}]}");
	world.n_archived = 0;
	world.tombstone = 12;
	world.mark = END_DELETED;
	expect_get(TX, 200, "\"ended\":\"deleted\",\"unconfirmed\":null,");
	ask_core("POST", TX "/commit", "", RQ_COMMIT);
	EXPECT_TOLD(200, "\"hung\":false,\"ended\":\"given_up\"}",
		    .status = GTX_COMMITTED, .mark = END_GIVEN_UP);
	end();
}

/* A service decides about its own: as before there were operators. */
static void test_a_service_is_no_operator(void **state)
{
	static const struct order_case decisions[] = {
		{ TX "/commit", RQ_COMMIT, 0, "" },
		{ TX "/rollback", RQ_ROLLBACK, 0, "" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(decisions); i++) {
		order(&decisions[i], "", "\"wait_ms\":500");
		assert_int_equal(run(), 0);
		assert_int_equal(x.request.actor.len, 0);
		assert_int_equal(x.request.wait_ms, 500);
		EXPECT_TOLD(200, "\"hung\":false}", .status = GTX_COMMITTED);
		end();
		order(&decisions[i], "", "\"wait_ms\":500,\"reason\":\"r\"");
		assert_int_equal(run(), 400);
		EXPECT_SAYS("\"parameter\":\"wait_ms\"");
		end();
		order(&decisions[i], "?x=1", "");
		assert_int_equal(run(), 400);
		EXPECT_SAYS("\"code\":\"bad_query\"");
		end();
	}
}

/* Its route lets it in: it may decide about its own. */
static void test_a_service_gives_no_orders(void **state)
{
	static const char *const bodies[] = { "{\"reason\":\"r\"}",
					      "{\"revision\":\"5\"}" };

	(void)state;
	for (size_t i = 0; i < 3; i++) {
		begin("POST",
		      i == 2 ? TX "/rollback?dry_run=1" : TX "/rollback",
		      i == 2 ? "{}" : bodies[i]);
		assert_true(http_admit(&x.api, &x.call, &x.answer));
		x.call.actor = (struct actor){ .kind = ACTOR_TOKEN,
					       .scopes = SCOPE_SERVICE,
					       .name = BYTES("shop") };
		assert_int_equal(
			http_handle(&x.api, &x.call, &x.answer, &x.request),
			HTTP_ANSWERED);
		assert_int_equal(x.answer.status, 403);
		EXPECT_SAYS("token shop may not do this");
		EXPECT_SAYS("a service uses \\\"why\\\"");
		end();
	}
}

static void test_orders_end_well_without_memory(void **state)
{
	char path[128], body[256];

	(void)state;
	EACH_ORDER(o)
	{
		(void)snprintf(path, sizeof path, "%s?dry_run=0", o->path);
		(void)snprintf(body, sizeof body,
			       "{%s\"reason\":\"r\",\"revision\":\"5\"}",
			       o->more);
		sweep_call("POST", path, body, 0);
	}
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_an_order_says_who_why_and_on_what),
		TEST(test_an_order_without_a_reason_is_not_given),
		TEST(test_a_dry_run_needs_no_reason),
		TEST(test_a_misspelt_dry_run_does_nothing),
		TEST(test_a_revision_is_a_number_as_a_text),
		TEST(test_what_was_done_is_answered),
		TEST(test_what_changed_meanwhile_is_told),
		TEST(test_what_the_core_refuses_is_told),
		TEST(test_a_lock_is_released_by_the_key_that_is_shown),
		TEST(test_a_key_that_is_not_clear_is_not_released),
		TEST(test_only_dead_letters_are_given_up_there),
		TEST(test_what_nobody_confirmed_says_so),
		TEST(test_a_service_is_no_operator),
		TEST(test_a_service_gives_no_orders),
		TEST(test_orders_end_well_without_memory),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
