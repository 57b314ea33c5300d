#ifndef TC_AUTH_AUDIT_LIMIT_H
#define TC_AUTH_AUDIT_LIMIT_H

/*
 * Limits the audit entries for refusals, which could otherwise push everything else out of
 * the log, and counts those that it omits.
 *
 * Each pair of action and actor gets AUDIT_LIMIT_ENTRIES per period. The first period lasts a
 * minute. While the refusals go on, each is twice as long as the last, up to an hour. So a
 * misconfigured poller costs about 260 entries a day, and hides no other actor.
 *
 * Pure. All zero is the empty state.
 */

#include "base/base.h"

#define AUDIT_LIMIT_ENTRIES 10
#define AUDIT_LIMIT_ACTORS                                                     \
	16 /* further ones share one period for each action */
#define AUDIT_LIMIT_OTHERS "others"

enum audit_refusal { REFUSAL_DENIED, REFUSAL_LOGIN, REFUSAL_KINDS };

struct audit_period {
	enum audit_refusal kind;
	char actor[320];
	uint64_t end_ms, length_ms; /* 0: the slot is free */
	uint64_t entered, omitted;
	uint64_t omitted_wall_ms; /* of the first omitted refusal */
};

struct audit_limit {
	struct audit_period periods[AUDIT_LIMIT_ACTORS + REFUSAL_KINDS];
	uint64_t due_ms; /* the earliest end of a period; 0: there is none */
};

/* The period that a refusal falls into. The caller counts it there, as entered or omitted. */
struct audit_period *audit_limit_period(struct audit_limit *l,
					enum audit_refusal kind,
					struct bytes actor, uint64_t now_ms);

/* Ends the periods that are over, or `all`. `report` gets each that has omitted refusals;
 * if it returns false, they are carried into the next period. */
void audit_limit_expire(struct audit_limit *l, uint64_t now_ms, bool all,
			bool (*report)(void *ctx, const struct audit_period *),
			void *ctx);

#endif
