#include "tests/fakes/asserts.h"
#include "tests/live/support/child.h"
#include "tests/live/support/live.h"

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>

#include <cmocka.h>

#include <treaty/msg.h>

/*
 * A consumer that answers later, with a real treatyd: one dies with all that it
 * has taken and not answered, and the next one gets it.
 */

#define MESSAGES 100

/* ---- the consumer, a process of its own ---- */

static void *answer(void *d)
{
	live_nap(5);
	REQUIRE(treaty_delivery_answer(d, TREATY_MSG_DONE) == TREATY_OK);
	return NULL;
}

static enum treaty_msg_answer on_message(void *ctx, struct treaty_delivery *d)
{
	const char *mode = ctx;
	pthread_t other;

	REQUIRE(treaty_delivery_later(d) == TREATY_OK);
	if (strcmp(mode, "answer") == 0) {
		REQUIRE(pthread_create(&other, NULL, answer, d) == 0);
		REQUIRE(pthread_detach(other) == 0);
	}
	child_tell("taken");
	return TREATY_MSG_LATER;
}

[[noreturn]] static void serve(char *mode, const char *address)
{
	const struct treaty_msg_consumer c = { .size = sizeof c,
					       .on_message = on_message };
	struct treaty *t = live_open(address, "points", 1);

	REQUIRE(treaty_msg_consumer_add(t, "points", &c, mode) == TREATY_OK);
	for (;;)
		(void)pause();
}

/* ---- the test ---- */

static void test_what_a_dead_consumer_held_comes_to_the_next(void **state)
{
	static char xids[MESSAGES][TREATY_XID_MAX + 1];
	const struct treaty_msg_delivery d = { .size = sizeof d,
					       .to = "points" };
	struct treatyd daemon = { 0 };
	struct child c;
	struct treaty *t;

	(void)state;
	/* It is the death that brings them back, and no time-out. */
	assert_true(treatyd_start(&daemon, "--command-timeout=1h", NULL));
	t = live_open(daemon.agents, "shop", 1);
	c = child_spawn("hold", daemon.agents);
	for (int i = 0; i < MESSAGES; i++)
		assert_int_equal(treaty_msg_publish(t, "sold", &d, xids[i]),
				 TREATY_OK);
	/* One worker has taken as many as the coordinator gives at once. */
	while (c.told < 64)
		child_hear(&c, 10, false);
	child_kill(&c);
	assert_int_equal(c.told, 64);

	c = child_spawn("answer", daemon.agents);
	for (int i = 0; i < MESSAGES; i++)
		assert_int_equal(live_settled(t, xids[i]),
				 TREATY_STATUS_COMMITTED);
	assert_true(live_quiet(&daemon));
	child_kill(&c);
	assert_int_equal(c.told, MESSAGES);
	assert_int_equal(treaty_close(t), TREATY_OK);
	treatyd_remove(&daemon);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_what_a_dead_consumer_held_comes_to_the_next),
	};

	if (child_is(argc, argv))
		serve(argv[1], argv[2]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
