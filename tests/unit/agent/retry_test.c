#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "rm-agent/agent.h"
#include "rm-agent/unbound.h"
#include "tests/fakes/coordinator.h"

#include <treaty/call.h>
#include <treaty/msg.h>

/* treaty_retry() and served requests, with the answers that a real coordinator rarely gives. */

#define TOKEN "w0123456789abcdef"

static struct fake_coordinator fake;
static struct treaty *t;
static struct buf logged;

/* The statuses of the next rollbacks; the last one stays. */
static const int *_Atomic rollbacks;
static _Atomic bool commit_is_silent;
static int results[4], n_runs;
static unsigned rollbacks_before_run[4];

static enum fake_verdict answer(void *ctx, const struct msg *m,
				struct msg *reply)
{
	(void)ctx;
	if (m->type == MSG_COMMIT && commit_is_silent)
		return FAKE_SILENCE;
	if (m->type != MSG_ROLLBACK || !rollbacks)
		return FAKE_DEFAULT;
	reply->status = (uint64_t)rollbacks[0];
	if (rollbacks[1] != 0)
		rollbacks = &rollbacks[1];
	return FAKE_REPLY;
}

static void keep_log(void *ctx, const char *line, size_t len)
{
	(void)ctx;
	buf_put(&logged, (struct bytes){ (const uint8_t *)line, len });
}

static int setup(void **state)
{
	struct treaty_options o;

	(void)state;
	fake = (struct fake_coordinator){ .answer = answer };
	rollbacks = NULL;
	commit_is_silent = false;
	n_runs = 0;
	memset(results, 0, sizeof results);
	buf_init(&logged, &mem_heap);
	treaty_set_log(keep_log, NULL, TREATY_LOG_WARN);
	fake_start(&fake);
	treaty_options_init(&o, sizeof o);
	o.address = fake.address;
	o.application = "shop";
	o.close_wait_ms = 100;
	return treaty_open_strict(&t, &o);
}

static int teardown(void **state)
{
	(void)state;
	(void)treaty_close(t);
	fake_stop(&fake);
	treaty_set_log(NULL, NULL, TREATY_LOG_WARN);
	buf_fini(&logged);
	return 0;
}

static int scripted(struct treaty_tx *tx, void *ctx)
{
	(void)ctx;
	assert_ptr_equal(treaty_current(t), tx);
	rollbacks_before_run[n_runs] = fake_seen(&fake, MSG_ROLLBACK);
	return results[n_runs++];
}

static int retry(unsigned attempts, uint32_t timeout_ms,
		 int (*work)(struct treaty_tx *tx, void *ctx))
{
	const struct treaty_begin_options o = { .size = sizeof o,
						.name = "pay",
						.timeout_ms = timeout_ms };
	const int rc = treaty_retry(t, &o, attempts, work, NULL);

	assert_null(treaty_current(t));
	return rc;
}

/* A message is a list of names and values. */
static const char *get(void *message, const char *name)
{
	for (const char **p = message; *p; p += 2)
		if (strcmp(*p, name) == 0)
			return p[1];
	return NULL;
}

/* Keeps the last header. */
static void put(void *message, const char *name, const char *value)
{
	(void)name;
	memcpy(message, value, strlen(value) + 1);
}

static void test_an_attempt_starts_after_the_undo(void **state)
{
	static const int statuses[] = { GTX_ROLLBACKING, GTX_ROLLBACK_RETRYING,
					GTX_ROLLBACKED, 0 };

	(void)state;
	rollbacks = statuses;
	results[0] = E_CONFLICT;
	results[1] = E_DEADLOCK;
	assert_int_equal(retry(0, 0, scripted), OK);
	assert_int_equal(n_runs, 3);
	assert_int_equal(rollbacks_before_run[1], 3);
	assert_int_equal(fake_seen(&fake, MSG_BEGIN), 3);
	assert_int_equal(fake_seen(&fake, MSG_COMMIT), 1);
}

static void test_an_undo_that_does_not_end_stops_it(void **state)
{
	static const int statuses[][2] = { { GTX_ROLLBACK_FAILED },
					   { GTX_ROLLBACK_RETRYING },
					   { GTX_COMMITTED } };

	(void)state;
	results[0] = E_CONFLICT;
	for (size_t i = 0; i < ARRAY_LEN(statuses); i++) {
		n_runs = 0;
		rollbacks = statuses[i];
		assert_int_equal(retry(0, 100, scripted), E_DIRTY);
		assert_non_null(strstr(treaty_last_error(), "treaty tx show"));
		assert_int_equal(n_runs, 1);
	}
}

static void test_its_code_says_whether_it_may_have_committed(void **state)
{
	static const int cases[][2] = { { 402, 402 },
					{ E_DENIED, E_DENIED },
					{ E_DEADLOCK, E_CONFLICT },
					{ E_UNKNOWN, E_ROLLED_BACK },
					{ E_DIRTY, E_ROLLED_BACK } };

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		n_runs = 0;
		results[0] = cases[i][0];
		assert_int_equal(retry(1, 0, scripted), cases[i][1]);
	}
	assert_int_equal(fake_seen(&fake, MSG_COMMIT), 0);
}

static void test_an_unanswered_commit_is_repeated_and_not_the_work(void **state)
{
	struct treaty_options o;
	int status;

	(void)state;
	assert_int_equal(treaty_close(t), OK);
	treaty_options_init(&o, sizeof o);
	o.address = fake.address;
	o.application = "shop";
	o.request_timeout_ms = 1000;
	assert_int_equal(treaty_open_strict(&t, &o), OK);
	commit_is_silent = true;
	assert_int_equal(retry(0, 0, scripted), E_UNKNOWN);
	assert_int_equal(treaty_status(t, "fake:1:1", &status), OK);
	assert_int_equal(n_runs, 1);
	assert_true(fake_seen(&fake, MSG_COMMIT) >= 3);
	assert_int_equal(fake_seen(&fake, MSG_ROLLBACK), 0);
}

static int misuses(struct treaty_tx *tx, void *ctx)
{
	struct treaty_tx *outside;

	(void)ctx;
	assert_int_equal(treaty_release(tx), E_STATE);
	assert_int_equal(treaty_msg_cancel(t, "fake:1:9", NULL), E_STATE);
	assert_int_equal(fake_seen(&fake, MSG_CANCEL), 0);
	assert_int_equal(treaty_outside(t, &outside), OK);
	assert_null(treaty_current(t));
	assert_null(treaty_xid(outside));
	assert_int_equal(unbound_rule(t), UNBOUND_OUTSIDE);
	assert_int_equal(treaty_commit(outside), E_STATE);
	assert_int_equal(treaty_msg_cancel(t, "fake:1:9", NULL), OK);
	assert_int_equal(treaty_release(outside), OK);
	assert_ptr_equal(treaty_current(t), tx);
	return OK;
}

static void test_only_outside_work_escapes_an_attempt(void **state)
{
	(void)state;
	assert_int_equal(retry(1, 0, misuses), E_ROLLED_BACK);
	assert_non_null(strstr(treaty_last_error(), "cancelling a message"));
	assert_int_equal(unbound_rule(t), UNBOUND_NO_WRITES);
}

static int swallows_an_inner_failure(struct treaty_tx *tx, void *ctx)
{
	const struct treaty_begin_options o = { .size = sizeof o };
	const int expected = results[n_runs];

	(void)tx, (void)ctx;
	assert_int_equal(treaty_retry(t, &o, 0, scripted, NULL), expected);
	return OK;
}

static void test_an_inner_retry_joins_and_fails_the_outer_one(void **state)
{
	(void)state;
	results[0] = E_CONFLICT;
	results[1] = 402;
	assert_int_equal(retry(0, 0, swallows_an_inner_failure), E_ROLLED_BACK);
	assert_int_equal(fake_seen(&fake, MSG_BEGIN), 2);
	assert_int_equal(fake_seen(&fake, MSG_COMMIT), 0);
	assert_int_equal(retry(0, 0, swallows_an_inner_failure), OK);
}

static void test_a_request_unbinds_what_the_last_one_left(void **state)
{
	const char *joining[] = { "TX_XID", "fake:1:7", NULL };
	const char *plain[] = { NULL };
	struct treaty_tx *left, *outside, *tx;
	char header[TREATY_HEADER_MAX + 1] = "";

	(void)state;
	assert_int_equal(treaty_serve_start(t, TREATY_ROUTE_JOINS, "PUT",
					    "/pay?card=secret", get,
					    (void *)joining, &left),
			 OK);
	assert_int_equal(treaty_outside(t, &outside), OK);
	assert_int_equal(treaty_serve_start(t, TREATY_ROUTE_MAY_JOIN, "PUT",
					    "/top-up", get, (void *)plain, &tx),
			 OK);
	assert_null(treaty_current(t));
	assert_int_equal(unbound_rule(t), UNBOUND_NO_WRITES);
	assert_non_null(strstr(buf_text(&logged),
			       "xid=fake:1:7 route=\"shop PUT /pay\""));
	assert_int_equal(treaty_serve_end(tx, 200, put, header), 200);
	assert_string_equal(header, "");
	assert_null(treaty_unbind(t));
	/* They are still their owner's. */
	assert_string_equal(treaty_xid(left), "fake:1:7");
	assert_int_equal(treaty_release(left), OK);
	assert_int_equal(treaty_release(outside), OK);
}

static void test_requests_that_share_a_thread_get_no_receipts(void **state)
{
	const char *requests[][5] = {
		{ "TX-XID", "fake:1:7", "TX-Call", TOKEN },
		{ "TX-XID", "fake:1:8", "TX-Call", TOKEN },
		{ "TX-XID", "fake:1:9", "TX-Call", TOKEN },
	};
	char header[TREATY_HEADER_MAX + 1] = "";
	struct treaty_tx *tx[3];

	(void)state;
	for (size_t i = 0; i < 2; i++)
		assert_int_equal(
			treaty_serve_start(t, TREATY_ROUTE_JOINS, "PUT", "/pay",
					   get, (void *)requests[i], &tx[i]),
			OK);
	for (size_t i = 0; i < 2; i++) {
		assert_int_equal(treaty_serve_end(tx[i], 200, put, header),
				 500);
		assert_non_null(strstr(treaty_last_error(), "treaty_unbind()"));
		assert_string_equal(header, "");
	}
	/* With treaty_unbind() both get theirs. */
	for (size_t i = 1; i < 3; i++) {
		assert_int_equal(
			treaty_serve_start(t, TREATY_ROUTE_JOINS, "PUT", "/pay",
					   get, (void *)requests[i], &tx[i]),
			OK);
		assert_ptr_equal(treaty_unbind(t), tx[i]);
	}
	for (size_t i = 1; i < 3; i++) {
		header[0] = '\0';
		assert_int_equal(treaty_serve_end(tx[i], 200, put, header),
				 200);
		assert_non_null(strstr(header, TOKEN));
	}
}

static void test_a_request_with_a_bad_xid_is_refused(void **state)
{
	const char *requests[][5] = {
		{ NULL },
		{ "TX-XID", "not-begun" },
		{ "TX-XID", "fake:1:7", "TX_XID", "fake:1:8" },
	};
	struct treaty_tx *tx;

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(requests); i++)
		assert_int_equal(treaty_serve_start(t, TREATY_ROUTE_JOINS,
						    "PUT", "/pay", get,
						    (void *)requests[i], &tx),
				 E_INVALID);
	assert_null(treaty_unbind(t));
}

static void test_a_call_that_has_not_ended_stops_the_commit(void **state)
{
	char header[TREATY_HEADER_MAX + 1];
	struct treaty_call *call;
	struct treaty_tx *tx;

	(void)state;
	assert_int_equal(treaty_call_start(t, "POST", "http://me:secret@w/pay",
					   put, header, &call),
			 E_STATE);
	assert_non_null(strstr(treaty_last_error(), "POST w/pay"));
	assert_int_equal(treaty_begin(t, "pay", 0, &tx), OK);
	assert_int_equal(treaty_call_start(t, "POST", "http://w/pay", put,
					   header, &call),
			 OK);
	assert_int_equal(treaty_commit(tx), E_ROLLED_BACK);
	assert_int_equal(treaty_release(tx), OK);
	assert_int_equal(treaty_call_end(call, 0, NULL, NULL), E_STATE);
	assert_int_equal(fake_seen(&fake, MSG_COMMIT), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_an_attempt_starts_after_the_undo),
		TEST(test_an_undo_that_does_not_end_stops_it),
		TEST(test_its_code_says_whether_it_may_have_committed),
		TEST(test_an_unanswered_commit_is_repeated_and_not_the_work),
		TEST(test_only_outside_work_escapes_an_attempt),
		TEST(test_an_inner_retry_joins_and_fails_the_outer_one),
		TEST(test_a_request_unbinds_what_the_last_one_left),
		TEST(test_requests_that_share_a_thread_get_no_receipts),
		TEST(test_a_request_with_a_bad_xid_is_refused),
		TEST(test_a_call_that_has_not_ended_stops_the_commit),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
