#include "tests/live/support/live.h"

#include <treaty/saga.h>

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/hash.h"

/*
 * Steps that wait for an answer, while treatyd is killed at any moment around it:
 * what was acknowledged is the answer for good, and no other is taken after it.
 */

enum { ROUNDS = 12 };

static const char *const document =
	"{\"name\":\"asked\",\"steps\":["
	"{\"name\":\"first\",\"wait_for_answer_ms\":600000},"
	"{\"name\":\"second\",\"wait_for_answer_ms\":600000}]}";

static bool is_unclear(int rc)
{
	return rc == TREATY_E_UNKNOWN || rc == TREATY_E_TIMEOUT ||
	       rc == TREATY_E_CLOSED;
}

/* Again and again, until treatyd says something. */
static int complete(struct treaty *t, const char *xid, const char *step,
		    const char *result)
{
	int rc;

	while (is_unclear(
		rc = treaty_saga_complete(t, xid, step, 0, result, "the test")))
		live_nap(5);
	return rc;
}

struct clerk {
	struct treaty *t;
	const char *xid;
};

static void *answer_all(void *ctx)
{
	static const char *const steps[] = { "first", "second" };
	const struct clerk *c = ctx;

	for (size_t i = 0; i < 2; i++) {
		REQUIRE(complete(c->t, c->xid, steps[i], "{\"by\":1}") ==
			TREATY_OK);
		REQUIRE(complete(c->t, c->xid, steps[i], "{\"by\":2}") ==
			TREATY_E_STATE);
	}
	return NULL;
}

/* treatyd dies with the thread that started it: so this one does. */
static void one_round(struct treatyd *d, struct treaty *t, uint64_t after_ms)
{
	const struct treaty_saga_options o = { .size = sizeof o,
					       .document = document };
	struct treaty_saga_run run;
	struct clerk clerk = { t, run.xid };
	pthread_t thread;

	assert_int_equal(treaty_saga_start(t, &o, &run), TREATY_OK);
	assert_int_equal(pthread_create(&thread, NULL, answer_all, &clerk), 0);
	live_nap(after_ms);
	treatyd_kill(d);
	assert_true(treatyd_start(d, NULL));
	assert_int_equal(pthread_join(thread, NULL), 0);
	assert_int_equal(complete(t, run.xid, "first", "{\"by\":1}"),
			 TREATY_OK);
	assert_int_equal(live_settled(t, run.xid), TREATY_STATUS_COMMITTED);
}

static void test_an_acknowledged_answer_survives_a_kill(void **state)
{
	uint64_t luck = live_seed(1);
	struct treatyd d = { 0 };
	struct treaty *t;

	(void)state;
	assert_true(treatyd_start(&d, NULL));
	t = live_open(d.agents, "desk", 0);
	for (int i = 0; i < ROUNDS; i++)
		one_round(&d, t, random_next(&luck) % 30);
	treaty_close(t);
	treatyd_remove(&d);
}

/* A block that starts the saga `asked`, and completes its first step. */
static int start_in_block(struct treaty *t, const char *result, bool commit)
{
	const struct treaty_saga_options o = { .size = sizeof o,
					       .document = document,
					       .business_key = "7",
					       .input = "{\"sum\":30}",
					       .headers =
						       "{\"X-Shop\":\"a\"}" };
	const struct treaty_saga_waiting first = { .size = sizeof first,
						   .name = "first",
						   .business_key = "7" };
	struct treaty_tx *tx;

	assert_int_equal(treaty_begin(t, "block", 0, &tx), TREATY_OK);
	assert_int_equal(treaty_saga_start_on_commit(t, &o), TREATY_OK);
	assert_int_equal(
		treaty_saga_complete_on_commit(t, &first, result, NULL),
		TREATY_OK);
	return live_end(t, tx, commit);
}

static void test_a_saga_starts_and_is_answered_with_the_commit(void **state)
{
	const struct treaty_saga_options unknown = { .size = sizeof unknown,
						     .machine = "nobody" };
	char xid[TREATY_XID_MAX + 1], *shown;
	const struct treaty_saga_waiting second = { .size = sizeof second,
						    .name = "second",
						    .xid = xid };
	struct treatyd d = { 0 };
	struct treaty_tx *tx;
	struct treaty *t;

	(void)state;
	assert_true(treatyd_start(&d, NULL));
	t = live_open(d.agents, "desk", 0);
	assert_int_equal(start_in_block(t, "\"undone\"", false),
			 TREATY_STATUS_ROLLBACKED);
	assert_int_equal(treaty_saga_find(t, NULL, "7", xid),
			 TREATY_E_NOTFOUND);
	assert_int_equal(start_in_block(t, "\"kept\"", true),
			 TREATY_STATUS_COMMITTED);
	assert_int_equal(treaty_saga_find(t, NULL, "7", xid), TREATY_OK);
	assert_int_equal(treaty_saga_show(t, xid, &shown), TREATY_OK);
	assert_non_null(strstr(shown, "\"first\":\"kept\""));
	treaty_saga_free(shown);

	assert_int_equal(treaty_begin(t, "block", 0, &tx), TREATY_OK);
	assert_int_equal(treaty_saga_start_on_commit(t, &unknown),
			 TREATY_E_INVALID);
	assert_non_null(strstr(treaty_last_error(), "no machine nobody"));
	assert_int_equal(treaty_saga_refuse_on_commit(t, &second, "No", "why"),
			 TREATY_OK);
	assert_int_equal(live_end(t, tx, true), TREATY_STATUS_COMMITTED);
	assert_int_equal(live_settled(t, xid), TREATY_STATUS_ROLLBACKED);
	treaty_close(t);
	treatyd_remove(&d);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_an_acknowledged_answer_survives_a_kill),
		cmocka_unit_test(
			test_a_saga_starts_and_is_answered_with_the_commit),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
