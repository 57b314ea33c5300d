#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tc/host/group/lease.h"

#define LEASE 5000

/* A standby that looks when it is due; the store answers 2 ms later. */
struct watcher {
	struct lease l;
	uint64_t now;
	struct lease_poll next; /* what the store will say */
};

static void watcher_init(struct watcher *w)
{
	*w = (struct watcher){ .now = 100000,
			       .next = { .epoch = 7, .batch = 40 } };
	lease_init(&w->l, LEASE, w->now);
}

static enum lease_action poll_store(struct watcher *w)
{
	if (w->now < lease_next_poll_ms(&w->l))
		w->now = lease_next_poll_ms(&w->l);
	w->next.query_start_ms = w->now;
	w->next.now_ms = w->now += 2;
	return lease_on_poll(&w->l, &w->next);
}

/* Until it takes over; how long that was. */
static uint64_t until_take(struct watcher *w)
{
	uint64_t from = w->now;

	while (poll_store(w) == LEASE_WAIT)
		assert_true(w->now < from + 100000);
	assert_int_equal(w->l.state, LEASE_TAKING);
	return w->now - from;
}

static void test_a_leader_that_stands_still_is_followed(void **state)
{
	struct watcher w;

	(void)state;
	watcher_init(&w);
	for (unsigned i = 0; i < 50; i++, w.next.batch += i % 2)
		assert_int_equal(poll_store(&w), LEASE_WAIT);
	assert_true(lease_has_leader(&w.l, w.now));
	assert_in_range(until_take(&w), LEASE - 10, LEASE + 510);
	assert_false(lease_has_leader(&w.l, w.now));
	assert_int_equal(lease_on_event(&w.l, LEASE_EV_TAKEN), LEASE_LOAD);
	assert_int_equal(lease_on_event(&w.l, LEASE_EV_LOADED), LEASE_LEAD);
}

/* A new lease comes to one node after the other. */
static void test_a_leader_with_a_longer_lease_has_it(void **state)
{
	struct watcher w;

	(void)state;
	watcher_init(&w);
	w.next.lease_ms = UINT64_C(3) * LEASE;
	(void)poll_store(&w);
	assert_in_range(until_take(&w), 3 * LEASE - 10, 3 * LEASE + 510);
	watcher_init(&w);
	w.next.lease_ms = LEASE / 5;
	(void)poll_store(&w);
	assert_in_range(until_take(&w), LEASE - 10, LEASE + 510);
}

static void test_where_nobody_leads_it_takes_over_at_once(void **state)
{
	struct watcher w;

	(void)state;
	watcher_init(&w);
	w.next.epoch = w.next.batch = 0;
	assert_int_equal(poll_store(&w), LEASE_TAKE);
	watcher_init(&w);
	(void)poll_store(&w);
	w.next.released = true;
	w.next.batch++;
	assert_int_equal(poll_store(&w), LEASE_TAKE);
}

static void test_a_leader_that_is_gone_must_be_seen_so_twice(void **state)
{
	struct watcher w;

	(void)state;
	watcher_init(&w);
	(void)poll_store(&w);
	w.next.gone = true;
	assert_int_equal(poll_store(&w), LEASE_WAIT);
	assert_false(lease_has_leader(&w.l, w.now));
	w.next.gone = false; /* it had only lost its session */
	assert_int_equal(poll_store(&w), LEASE_WAIT);
	w.next.gone = true;
	assert_int_equal(poll_store(&w), LEASE_WAIT);
	assert_in_range(until_take(&w), 100, 110);
}

/* The database was away for everybody, so the leader could not write either. */
static void test_what_was_not_seen_does_not_count(void **state)
{
	struct watcher w;

	(void)state;
	watcher_init(&w);
	(void)poll_store(&w);
	for (int i = 0; i < 30; i++, w.now += 1000)
		lease_on_poll_failure(&w.l, w.now);
	/* Perhaps only we cannot see it: others are sent where it was. */
	assert_true(lease_has_leader(&w.l, w.now));
	assert_in_range(until_take(&w), LEASE, LEASE + 510);
}

/* No node could write meanwhile, and a takeover would only wait as well. */
static void test_a_wait_for_the_replica_does_not_count(void **state)
{
	struct watcher w;

	(void)state;
	watcher_init(&w);
	w.next.replica_wait = true;
	for (int i = 0; i < 100; i++) {
		w.next.gone = w.next.released = i >= 50;
		assert_int_equal(poll_store(&w), LEASE_WAIT);
	}
	w.next.gone = w.next.released = w.next.replica_wait = false;
	assert_in_range(until_take(&w), LEASE, LEASE + 510);
}

/* The machine slept, perhaps the leader's with it. */
static void test_after_a_pause_of_its_own_it_counts_anew(void **state)
{
	struct watcher w;

	(void)state;
	watcher_init(&w);
	(void)poll_store(&w);
	w.now += 60000;
	assert_in_range(until_take(&w), LEASE, LEASE + 510);
}

/* The store is slow: what it says may be as old as the question. */
static void test_a_late_answer_counts_from_its_question(void **state)
{
	struct lease l;
	struct lease_poll s = { .epoch = 7, .batch = 40 };

	(void)state;
	lease_init(&l, LEASE, 1000);
	for (s.query_start_ms = 1000; s.query_start_ms < 7000;
	     s.query_start_ms += 1000) {
		s.now_ms = s.query_start_ms + 999;
		assert_int_equal(lease_on_poll(&l, &s), LEASE_WAIT);
	}
	s.now_ms = s.query_start_ms;
	assert_int_equal(lease_on_poll(&l, &s), LEASE_TAKE);
}

static void test_a_lost_answer_to_a_takeover_is_found_out(void **state)
{
	struct watcher w;

	(void)state;
	watcher_init(&w);
	(void)until_take(&w);
	assert_int_equal(lease_on_event(&w.l, LEASE_EV_POLL_FAILED),
			 LEASE_WAIT);
	w.next.epoch++;
	w.next.ours = true;
	assert_int_equal(poll_store(&w), LEASE_LOAD);

	watcher_init(&w);
	(void)until_take(&w);
	assert_int_equal(lease_on_event(&w.l, LEASE_EV_POLL_FAILED),
			 LEASE_WAIT);
	w.next.epoch++; /* another one's */
	assert_int_equal(poll_store(&w), LEASE_WAIT);
	assert_true(lease_has_leader(&w.l, w.now));
}

static void lead(struct lease *l, uint64_t now)
{
	const struct lease_poll s = { .query_start_ms = now, .now_ms = now };

	lease_init(l, LEASE, now);
	assert_int_equal(lease_on_poll(l, &s), LEASE_TAKE);
	(void)lease_on_event(l, LEASE_EV_TAKEN);
	(void)lease_on_event(l, LEASE_EV_LOADED);
}

static void test_a_leader_answers_from_memory_for_three_seconds(void **state)
{
	struct lease l;

	(void)state;
	lead(&l, 1000);
	assert_false(lease_holds(&l, 1000)); /* no turn yet */
	lease_sent(&l, 1100);
	assert_int_equal(lease_next_heartbeat_ms(&l), 2100);
	assert_false(lease_holds(&l, 1200));
	lease_sent(&l, 1900);
	lease_confirmed(&l, 1100); /* long ago, but it tells of 1100 only */
	assert_true(lease_holds(&l, 4099));
	assert_false(lease_holds(&l, 4100));
	assert_false(lease_is_stale(&l, 6099));
	assert_true(lease_is_stale(&l, 6100));
	lease_confirmed(&l, 1900);
	assert_true(lease_holds(&l, 4100));
	assert_int_equal(lease_on_event(&l, LEASE_EV_LOST), LEASE_END);
	assert_false(lease_holds(&l, 4100));
}

/* Whoever follows the leader does so when that has been silent for longer. */
static void test_nobody_leads_while_another_answers_from_memory(void **state)
{
	(void)state;
	for (uint64_t phase = 0; phase < 600; phase += 7) {
		struct watcher w;
		struct lease leader;

		watcher_init(&w);
		lead(&leader, w.now);
		w.now += phase;
		(void)poll_store(&w);
		lease_sent(&leader, w.now); /* its last turn, seen at once */
		lease_confirmed(&leader, w.now);
		w.next.batch++;
		(void)until_take(&w);
		assert_false(lease_holds(&leader, w.now - 1900));
	}
}

static void test_every_pair_is_as_written(void **state)
{
	/* F forbidden, W wait, T take, O load, L lead, E end */
	static const char *const table[LEASE_STATES] = {
		[LEASE_STANDBY] = "WTOWFFFFF", [LEASE_TAKING] = "FFFWOWFFF",
		[LEASE_LOADING] = "FFFFFFLEF", [LEASE_LEADER] = "FFFFFFFEE",
		[LEASE_OVER] = "FFFFFFFFF",
	};
	static const char letters[] = "FWTOLE";

	(void)state;
	for (int s = 0; s < LEASE_STATES; s++)
		for (int e = 0; e < LEASE_EVENTS; e++) {
			struct lease_rule r = lease_rule((enum lease_state)s,
							 (enum lease_event)e);

			assert_int_equal(letters[r.action], table[s][e]);
			/* Nobody gets to lead past a load of its own epoch. */
			assert_true((r.next == LEASE_LEADER) ==
				    (r.action == LEASE_LEAD));
			assert_true((r.next == LEASE_LOADING) ==
				    (r.action == LEASE_LOAD));
		}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_leader_that_stands_still_is_followed),
		cmocka_unit_test(test_a_leader_with_a_longer_lease_has_it),
		cmocka_unit_test(test_where_nobody_leads_it_takes_over_at_once),
		cmocka_unit_test(
			test_a_leader_that_is_gone_must_be_seen_so_twice),
		cmocka_unit_test(test_what_was_not_seen_does_not_count),
		cmocka_unit_test(test_a_wait_for_the_replica_does_not_count),
		cmocka_unit_test(test_after_a_pause_of_its_own_it_counts_anew),
		cmocka_unit_test(test_a_late_answer_counts_from_its_question),
		cmocka_unit_test(test_a_lost_answer_to_a_takeover_is_found_out),
		cmocka_unit_test(
			test_a_leader_answers_from_memory_for_three_seconds),
		cmocka_unit_test(
			test_nobody_leads_while_another_answers_from_memory),
		cmocka_unit_test(test_every_pair_is_as_written),
	};

	return cmocka_run_group_tests_name("lease", tests, NULL, NULL);
}
