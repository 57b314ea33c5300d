#ifndef TC_STORE_CHECKPOINTER_H
#define TC_STORE_CHECKPOINTER_H

/*
 * Owns the batches that are in the log but not yet in the tables, and the worker that
 * writes them there. Both stores use it; each supplies the function that runs its SQL.
 *
 * Rules
 * -----
 *  - There are two windows. `ahead` receives new batches and belongs to the caller's
 *    thread. `behind` is being written. A hand-over swaps them.
 *  - The lock protects `behind`: hold it to index, read or clear that window.
 *  - A checkpoint that returns an error is final. The checkpointer then stays busy, so
 *    that the unwritten window is never replaced.
 *  - Unless the worker is started, a checkpoint runs inside the hand-over (for tests).
 */

#include "tc/store/window.h"
#include "tc/store/worker.h"

#include <stdatomic.h>

struct checkpointer {
	struct window *ahead, *behind;
	struct store_worker worker;
	/* For the running checkpoint: also prune by age as of this time; 0: by count only. */
	uint64_t prune_wall_ms;
	bool prune_more; /* set by a checkpoint that left something to prune */
	atomic_int waiting; /* threads that wait for the lock */
	atomic_bool
		is_retrying; /* the running checkpoint has failed, and repeats itself */
	/* private */
	struct window windows[2];
	uint64_t window_ms, chores_ms;
	int (*checkpoint)(struct checkpointer *c);
	struct store_job job;
	struct window *_Atomic writing;
	bool failed;
	pthread_mutex_t lock;
	pthread_cond_t unlocked;
};

/* `checkpoint` writes `behind` to the tables, clears it and prunes. It is called on the
 * worker, without the lock. E_NOMEM; call checkpointer_fini() in either case. */
MUST_CHECK int checkpointer_init(struct checkpointer *c, const struct mem *mem,
				 uint64_t window_ms,
				 int (*checkpoint)(struct checkpointer *c));
/* Waits for a running checkpoint. Accepts a zeroed checkpointer. */
void checkpointer_fini(struct checkpointer *c);

/* ---- scheduling, by the caller's thread ---- */

bool checkpointer_busy(struct checkpointer *c);
/* Waits until the last checkpoint has returned. */
void checkpointer_wait(struct checkpointer *c);
/* Under load: is `ahead` old or large enough to be written? */
bool checkpointer_is_due(const struct checkpointer *c);
/* When idle and not busy: is there anything to write or prune? True obliges the caller
 * to hand over. */
bool checkpointer_claim_chores(struct checkpointer *c, uint64_t wall_ms);
/* Swaps the windows and begins a checkpoint. It must not be busy. */
void checkpointer_hand_over(struct checkpointer *c, uint64_t prune_wall_ms);

/* ---- the lock ---- */

void checkpointer_lock(struct checkpointer *c);
void checkpointer_unlock(struct checkpointer *c);
/* For another worker, with the lock: `behind`, or NULL if no checkpoint is running. That
 * worker must not read the member itself, which a hand-over changes without the lock. */
struct window *checkpointer_writing(struct checkpointer *c);
/* For the checkpoint, with the lock: gives it up until another thread has had it. May
 * return early, so call it in a loop. */
void checkpointer_yield(struct checkpointer *c);

#endif
