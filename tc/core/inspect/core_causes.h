#ifndef TC_CORE_INSPECT_CORE_CAUSES_H
#define TC_CORE_INSPECT_CORE_CAUSES_H

/*
 * Why transactions are stuck, and which of them block others. These are views
 * like those of core_view.h: results are borrowed until the next step.
 *
 * Rules
 * -----
 *  - Every transaction that is overdue, hung, paused or in doubt has at least one
 *    cause. One with several branches may have several.
 *  - A cause's id depends only on its kind, its subject and the salt, so it is the
 *    same after a restart. gtx_filter.incident selects by it.
 *  - The subject is the whole resource name, because names that differ only in their
 *    masked part are different resources. The salt is secret, so that an id cannot
 *    confirm a guess at a password.
 */

#include "tc/core/core_view.h"

/* The numbers are stored: append only. The subject is the resource unless noted. */
enum cause_kind {
	CAUSE_WAITING, /* phase two, a saga's step or a check-back */
	CAUSE_DEAD_LETTERS,
	CAUSE_DIRTY_ROWS,
	CAUSE_HEURISTIC,
	CAUSE_FAILED, /* refused for good, or out of attempts */
	CAUSE_STUCK_SAGAS,
	CAUSE_PAUSED,   /* subject: the operator and the reason */
	CAUSE_IN_DOUBT, /* no subject */
	CAUSE_BLOCKING, /* subject: the name of the lock holder */
	CAUSE_BACKLOG,  /* subject: a target whose backlog is high */
	CAUSE_ORPHANED, /* of branches without a transaction: core_orphaned() */
	CAUSE_FAILING_AGENTS, /* they report a problem; subject: the application */
	CAUSE_HASHED_KEYS,    /* only in incidents that 0.9.0 has stored */
	CAUSE_DRAIN,          /* it has paused a database: core_drains() */
	CAUSE_KEY_TABLE,      /* it nears keys_max: core_key_table() */
	CAUSE_KINDS,
};

static inline bool cause_counts_transactions(enum cause_kind kind)
{
	return kind != CAUSE_ORPHANED && kind != CAUSE_FAILING_AGENTS &&
	       kind != CAUSE_HASHED_KEYS && kind != CAUSE_DRAIN &&
	       kind != CAUSE_KEY_TABLE;
}

/* One transaction under one cause. */
struct cause_view {
	uint64_t id; /* never 0 */
	enum cause_kind kind;
	struct bytes resource;  /* or empty */
	struct bytes error;     /* or empty */
	uint64_t since_wall_ms; /* 0: not known */
	/* It waits for the resource, but not yet for longer than late_after_ms. */
	bool young;
	bool late;     /* it is decided and overdue (gtx_view.late_ms) */
	bool no_agent; /* no agent is connected for the resource */
	bool captured; /* its rows there stay locked until phase two */
	bool prepared; /* it has a prepared XA branch there, and no agent */
	uint64_t gtx;
	enum gtx_kind gtx_kind;
	struct bytes name;
};

typedef void cause_each_fn(void *ctx, const struct cause_view *cause);

/* Sets the salt of the ids. */
void core_salt_causes(struct core *c, uint64_t salt);
uint64_t core_cause_id(const struct core *c, enum cause_kind kind,
		       struct bytes subject);

/* The setting late_after, which may be reloaded. */
uint64_t core_late_after_ms(const struct core *c);

/* The causes of at most `limit` transactions whose number is above `after`, oldest
 * first. A cause comes once for each branch that has it. Returns the `after` with
 * which to continue, or 0 at the end. */
uint64_t core_causes(const struct core *c, uint64_t after, size_t limit,
		     uint64_t now_ms, cause_each_fn *each, void *ctx);

/* A lock holder that blocks other transactions, or has done so. The counts start
 * anew with the coordinator. */
struct blocker_view {
	uint64_t gtx;
	size_t n_blocked; /* transactions that waited for it or were refused */
	size_t n_waiting; /* of them, those that wait now */
	uint64_t blocking_ms;     /* since the first of them */
	uint64_t last_blocked_ms; /* since the latest; 0 while any waits */
	/* Its contended lock with the longest queue; empty if it released that. For
	 * waiters in a database there is only the resource. */
	struct bytes resource, key;
};

/* All of them, oldest first, or only transaction `only` if that is not 0. `mem` is
 * for scratch memory. OK or E_NOMEM. */
MUST_CHECK int core_blockers(const struct core *c, uint64_t only,
			     uint64_t now_ms, const struct mem *mem,
			     void (*each)(void *ctx,
					  const struct blocker_view *),
			     void *ctx);

#endif
