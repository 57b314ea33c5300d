#include "tc/host/group/lease.h"

#define NEVER UINT64_MAX

/* In parts of the lease, so that one setting is enough. */
#define LOOK_PART  10 /* 0.5 s of 5 s */
#define SIGN_PART  5
#define DOUBT_PART 2 /* two signs of life are missing */
#define GAP_PART   2 /* without a look: begin to count anew */
/* Between two sights of a leader that is gone. */
#define GONE_MS 100

/* clang-format off */
#define RULE(a, s) { LEASE_##a, LEASE_##s }
/* clang-format on */

/* What is not written here is forbidden; lease_test.c walks every pair. */
static const struct lease_rule rules[LEASE_STATES][LEASE_EVENTS] = {
	[LEASE_STANDBY][LEASE_EV_LIVES] = RULE(WAIT, STANDBY),
	[LEASE_STANDBY][LEASE_EV_FREE] = RULE(TAKE, TAKING),
	/* The answer to our question was lost, and it had been taken. */
	[LEASE_STANDBY][LEASE_EV_OURS] = RULE(LOAD, LOADING),
	[LEASE_STANDBY][LEASE_EV_BLIND] = RULE(WAIT, STANDBY),

	[LEASE_TAKING][LEASE_EV_TAKEN] = RULE(LOAD, LOADING),
	[LEASE_TAKING][LEASE_EV_BEATEN] = RULE(WAIT, STANDBY),
	[LEASE_TAKING][LEASE_EV_BLIND] = RULE(WAIT, STANDBY),

	[LEASE_LOADING][LEASE_EV_LOADED] = RULE(LEAD, LEADER),
	[LEASE_LOADING][LEASE_EV_LOST] = RULE(END, OVER),

	[LEASE_LEADER][LEASE_EV_LOST] = RULE(END, OVER),
	[LEASE_LEADER][LEASE_EV_GIVEN] = RULE(END, OVER),
};

struct lease_rule lease_rule(enum lease_state state, enum lease_event event)
{
	REQUIRE(state < LEASE_STATES && event < LEASE_EVENTS);
	return rules[state][event];
}

void lease_init(struct lease *l, uint64_t lease_ms, uint64_t now_ms)
{
	REQUIRE(lease_ms >= LOOK_PART);
	*l = (struct lease){ .lease_ms = lease_ms,
			     .patience_ms = lease_ms,
			     .since_ms = now_ms,
			     .looked_ms = now_ms,
			     .gone_ms = NEVER,
			     .confirmed_ms = NEVER };
}

enum lease_action lease_hear(struct lease *l, enum lease_event event)
{
	struct lease_rule rule = lease_rule(l->state, event);

	REQUIRE(rule.action != LEASE_FORBIDDEN);
	l->state = rule.next;
	if (event == LEASE_EV_BLIND)
		l->blind = true;
	return rule.action;
}

/* ---- a standby ---- */

uint64_t lease_look_at(const struct lease *l)
{
	return l->looked_ms +
	       (l->gone_ms != NEVER ? GONE_MS : l->lease_ms / LOOK_PART);
}

/* How long did it stand still before our eyes? Begun anew where it moved, and
 * where we did not look for a while. */
static void watch(struct lease *l, const struct lease_sight *s)
{
	bool moved = s->epoch != l->epoch || s->batch != l->batch;
	bool missed = s->asked_ms - l->looked_ms > l->lease_ms / GAP_PART;

	if (moved || missed || l->blind || s->replica_wait) {
		l->since_ms = s->now_ms;
		l->gone_ms = NEVER;
	}
	if (!s->gone)
		l->gone_ms = NEVER;
	else if (l->gone_ms == NEVER)
		l->gone_ms = s->now_ms;
	l->epoch = s->epoch;
	l->batch = s->batch;
	l->patience_ms = s->lease_ms > l->lease_ms ? s->lease_ms : l->lease_ms;
	l->looked_ms = s->now_ms;
	l->blind = false;
}

static enum lease_event judge(const struct lease *l,
			      const struct lease_sight *s)
{
	if (s->replica_wait)
		return LEASE_EV_LIVES;
	if (s->ours)
		return LEASE_EV_OURS;
	if (s->epoch == 0 || s->released)
		return LEASE_EV_FREE;
	if (l->gone_ms != NEVER && s->asked_ms >= l->gone_ms + GONE_MS)
		return LEASE_EV_FREE;
	return s->asked_ms >= l->since_ms + l->patience_ms ? LEASE_EV_FREE
							   : LEASE_EV_LIVES;
}

enum lease_action lease_saw(struct lease *l, const struct lease_sight *s)
{
	REQUIRE(s->asked_ms <= s->now_ms);
	watch(l, s);
	return lease_hear(l, judge(l, s));
}

void lease_blind(struct lease *l, uint64_t now_ms)
{
	(void)lease_hear(l, LEASE_EV_BLIND);
	l->looked_ms = now_ms;
}

bool lease_has_leader(const struct lease *l, uint64_t now_ms)
{
	if (l->state != LEASE_STANDBY || l->epoch == 0)
		return false;
	/* Who cannot look sends others to the last that it knew. */
	return l->blind || (l->gone_ms == NEVER &&
			    now_ms < l->since_ms + l->patience_ms / DOUBT_PART);
}

/* ---- the leader ---- */

void lease_sent(struct lease *l, uint64_t now_ms)
{
	l->sent_ms = now_ms;
}

void lease_confirmed(struct lease *l, uint64_t sent_ms)
{
	l->confirmed_ms = sent_ms;
}

uint64_t lease_sign_at(const struct lease *l)
{
	return l->sent_ms + l->lease_ms / SIGN_PART;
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
