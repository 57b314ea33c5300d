#include "tc/host/group/lease.h"

#define NEVER UINT64_MAX

/* Intervals are fractions of the lease, so that one setting controls them all. */
#define POLL_DIVISOR      10 /* 0.5 s of 5 s */
#define HEARTBEAT_DIVISOR 5
#define SUSPECT_DIVISOR   2 /* two heartbeats are missing */
#define POLL_GAP_DIVISOR  2 /* a longer gap between polls restarts the timer */
/* A leader must be found dead by two polls this far apart. */
#define CONFIRM_DEAD_MS 100

/* clang-format off */
#define RULE(a, poll) { LEASE_##a, LEASE_##poll }
/* clang-format on */

/* Transitions not listed are forbidden; lease_test.c walks every pair. */
static const struct lease_rule rules[LEASE_STATES][LEASE_EVENTS] = {
	[LEASE_STANDBY][LEASE_EV_HELD] = RULE(WAIT, STANDBY),
	[LEASE_STANDBY][LEASE_EV_FREE] = RULE(TAKE, TAKING),
	/* The takeover succeeded, but its reply was lost. */
	[LEASE_STANDBY][LEASE_EV_OURS] = RULE(LOAD, LOADING),
	[LEASE_STANDBY][LEASE_EV_POLL_FAILED] = RULE(WAIT, STANDBY),

	[LEASE_TAKING][LEASE_EV_TAKEN] = RULE(LOAD, LOADING),
	[LEASE_TAKING][LEASE_EV_RACE_LOST] = RULE(WAIT, STANDBY),
	[LEASE_TAKING][LEASE_EV_POLL_FAILED] = RULE(WAIT, STANDBY),

	[LEASE_LOADING][LEASE_EV_LOADED] = RULE(LEAD, LEADER),
	[LEASE_LOADING][LEASE_EV_LOST] = RULE(END, OVER),

	[LEASE_LEADER][LEASE_EV_LOST] = RULE(END, OVER),
	[LEASE_LEADER][LEASE_EV_RELEASED] = RULE(END, OVER),
};

struct lease_rule lease_rule(enum lease_state state, enum lease_event event)
{
	REQUIRE(state < LEASE_STATES && event < LEASE_EVENTS);
	return rules[state][event];
}

void lease_init(struct lease *l, uint64_t lease_ms, uint64_t now_ms)
{
	REQUIRE(lease_ms >= POLL_DIVISOR);
	*l = (struct lease){ .lease_ms = lease_ms,
			     .timeout_ms = lease_ms,
			     .stalled_since_ms = now_ms,
			     .polled_ms = now_ms,
			     .gone_ms = NEVER,
			     .confirmed_ms = NEVER };
}

enum lease_action lease_on_event(struct lease *l, enum lease_event event)
{
	struct lease_rule rule = lease_rule(l->state, event);

	REQUIRE(rule.action != LEASE_FORBIDDEN);
	l->state = rule.next;
	if (event == LEASE_EV_POLL_FAILED)
		l->poll_failed = true;
	return rule.action;
}

/* ---- a standby ---- */

uint64_t lease_next_poll_ms(const struct lease *l)
{
	return l->polled_ms + (l->gone_ms != NEVER
				       ? CONFIRM_DEAD_MS
				       : l->lease_ms / POLL_DIVISOR);
}

/* Measures how long the leader has stalled. Progress or a gap in the polls restarts the
 * timer. */
static void track_progress(struct lease *l, const struct lease_poll *poll)
{
	bool progressed = poll->epoch != l->epoch || poll->batch != l->batch;
	bool missed = poll->query_start_ms - l->polled_ms >
		      l->lease_ms / POLL_GAP_DIVISOR;

	if (progressed || missed || l->poll_failed || poll->replica_wait) {
		l->stalled_since_ms = poll->now_ms;
		l->gone_ms = NEVER;
	}
	if (!poll->gone)
		l->gone_ms = NEVER;
	else if (l->gone_ms == NEVER)
		l->gone_ms = poll->now_ms;
	l->epoch = poll->epoch;
	l->batch = poll->batch;
	l->timeout_ms =
		poll->lease_ms > l->lease_ms ? poll->lease_ms : l->lease_ms;
	l->polled_ms = poll->now_ms;
	l->poll_failed = false;
}

static enum lease_event classify_poll(const struct lease *l,
				      const struct lease_poll *poll)
{
	if (poll->replica_wait)
		return LEASE_EV_HELD;
	if (poll->ours)
		return LEASE_EV_OURS;
	if (poll->epoch == 0 || poll->released)
		return LEASE_EV_FREE;
	if (l->gone_ms != NEVER &&
	    poll->query_start_ms >= l->gone_ms + CONFIRM_DEAD_MS)
		return LEASE_EV_FREE;
	return poll->query_start_ms >= l->stalled_since_ms + l->timeout_ms
		       ? LEASE_EV_FREE
		       : LEASE_EV_HELD;
}

enum lease_action lease_on_poll(struct lease *l, const struct lease_poll *poll)
{
	REQUIRE(poll->query_start_ms <= poll->now_ms);
	track_progress(l, poll);
	if (!poll->ours)
		l->is_failover = poll->epoch != 0 && !poll->released;
	return lease_on_event(l, classify_poll(l, poll));
}

void lease_on_poll_failure(struct lease *l, uint64_t now_ms)
{
	(void)lease_on_event(l, LEASE_EV_POLL_FAILED);
	l->polled_ms = now_ms;
}

bool lease_has_leader(const struct lease *l, uint64_t now_ms)
{
	if (l->state != LEASE_STANDBY || l->epoch == 0)
		return false;
	/* A node that cannot poll redirects to the last known leader. */
	return l->poll_failed ||
	       (l->gone_ms == NEVER &&
		now_ms < l->stalled_since_ms + l->timeout_ms / SUSPECT_DIVISOR);
}

/* ---- the leader ---- */

void lease_sent(struct lease *l, uint64_t now_ms)
{
	l->sent_ms = now_ms;
}

void lease_confirmed(struct lease *l, uint64_t sent_ms)
{
	if (l->confirmed_ms == NEVER)
		l->leads_since_ms = sent_ms;
	l->confirmed_ms = sent_ms;
}

uint64_t lease_next_heartbeat_ms(const struct lease *l)
{
	return l->sent_ms + l->lease_ms / HEARTBEAT_DIVISOR;
}

bool lease_holds(const struct lease *l, uint64_t now_ms)
{
	return l->state == LEASE_LEADER && l->confirmed_ms != NEVER &&
	       now_ms < l->confirmed_ms + l->lease_ms * 3 / 5;
}

bool lease_is_stale(const struct lease *l, uint64_t now_ms)
{
	return l->state == LEASE_LEADER && l->confirmed_ms != NEVER &&
	       now_ms >= l->confirmed_ms + l->lease_ms;
}
