#ifndef TESTS_SIM_WORLD_LEDGER_H
#define TESTS_SIM_WORLD_LEDGER_H

/*
 * The model service's ledger, which is the oracle. It knows only the calls and
 * answers that went over the network, never the coordinator's state.
 *
 * An action makes a reservation, once per idempotency key, and returns its id. A
 * compensation releases the reservation that its input names. If it names none, the
 * service looks it up by the key, but only if the coordinator may never have learned
 * the id. Either way it fences the key against a late action.
 *
 * The completion of a waiting step is an effect too, once it is acknowledged. A refusal
 * means that the outside world has taken back an action that has no compensation.
 */

#include "tests/sim/world/plan.h"

#define LEDGER_MAX 2048

struct ledger_entry {
	uint64_t key; /* the call's branch id */
	const struct plan_step *step;
	char instance[PLAN_INSTANCE_MAX + 1];
	bool reserved, released, fenced;
	bool completed; /* no call, but an acknowledged completion at `instance` */
	uint32_t refused; /* attempts up to this one stay refused */
	bool id_known;    /* the coordinator received the id in time ... */
	uint64_t id_seq;  /* ... and forgets it if a crash loses this batch */
};

struct ledger {
	struct ledger_entry entries[LEDGER_MAX]; /* the id is the index */
	size_t n;
};

/* Finds or adds the entry of this key. */
struct ledger_entry *ledger_of_key(struct ledger *l, uint64_t key);
/* Makes the reservation, unless the key has one. False: it is fenced. */
bool ledger_reserve(struct ledger_entry *e, const struct plan_step *step,
		    const char *instance);
/* `id` is negative if the compensation's input names none. */
void ledger_release(struct ledger *l, struct ledger_entry *e, long id);
/* Records that the outside world has sent "complete" for a waiting step. */
void ledger_approve(struct ledger *l, const char *instance);
bool ledger_is_approved(const struct ledger *l, const char *instance);
/* The same for "refuse". */
void ledger_decline(struct ledger *l, const char *instance);
/* Records that the coordinator has acknowledged a completion that was sent by name. */
void ledger_complete(struct ledger *l, const struct plan_step *step,
		     const char *instance);
/* Is there such a completion that a rollback would have to undo? */
bool ledger_has_completion(const struct ledger *l);

/* Is every effect of the saga there exactly once, and no other? */
bool ledger_is_complete(const struct ledger *l, const struct plan *p);
/* Is the ledger as before the saga, harmless effects aside? */
bool ledger_is_clean(const struct ledger *l);

#endif
