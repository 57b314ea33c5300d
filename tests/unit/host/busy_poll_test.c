/* When the loop polls before it sleeps: as long as that pays, and hardly ever if not. */
#include "tc/host/busy_poll.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define WAITS 100000u

/* Of so many waits, how many have a poll. Work comes in time for it but in each
 * `late_every`-th wait; 0: always. */
static unsigned polls(struct busy_poll *p, unsigned waits, unsigned late_every)
{
	unsigned n = 0;

	for (unsigned i = 1; i <= waits; i++) {
		if (!busy_poll_is_due(p))
			continue;
		busy_poll_ended(p, late_every == 0 || i % late_every != 0);
		n++;
	}
	return n;
}

static void test_a_quick_client_always_finds_it_awake(void **state)
{
	struct busy_poll p = { 0 };

	(void)state;
	assert_int_equal(polls(&p, WAITS, 0), WAITS);
}

static void test_a_rare_miss_costs_few_polls(void **state)
{
	struct busy_poll p = { 0 };

	(void)state;
	assert_in_range(polls(&p, WAITS, 100), WAITS * 9 / 10, WAITS);
}

static void test_slow_clients_cost_a_poll_in_a_thousand_waits(void **state)
{
	struct busy_poll p = { 0 };

	(void)state;
	assert_in_range(polls(&p, WAITS, 1), WAITS / 1100, WAITS / 900);
}

static void test_it_comes_back_when_clients_become_quick(void **state)
{
	struct busy_poll p = { 0 };

	(void)state;
	(void)polls(&p, WAITS, 1);
	assert_true(polls(&p, BUSY_POLL_PAUSE_MAX + 100, 0) >= 100);
	assert_in_range(polls(&p, WAITS, 100), WAITS * 9 / 10, WAITS);
}

/* As with a service that has work of its own between some of its requests. */
static void test_it_gives_up_if_only_some_polls_pay(void **state)
{
	(void)state;
	for (unsigned late_every = 2; late_every <= 4; late_every++) {
		struct busy_poll p = { 0 };

		assert_in_range(polls(&p, WAITS, late_every), 1, WAITS / 200);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_quick_client_always_finds_it_awake),
		cmocka_unit_test(test_a_rare_miss_costs_few_polls),
		cmocka_unit_test(
			test_slow_clients_cost_a_poll_in_a_thousand_waits),
		cmocka_unit_test(test_it_comes_back_when_clients_become_quick),
		cmocka_unit_test(test_it_gives_up_if_only_some_polls_pay),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
