#ifndef TC_STORE_SQLITE_PACE_H
#define TC_STORE_SQLITE_PACE_H

/*
 * Throttles the checkpointer to a third of a CPU or of the disk, so that it does not delay
 * the event loop.
 *
 * A computing thread keeps its CPU until the kernel's next tick or longer: 4 to 10 ms. If
 * the loop needs that CPU, every request waits as long, and a transaction makes several.
 * A short sleep lets the loop in, and the thread wakes up on a free CPU if there is one.
 * A lower priority would not do: an unprivileged process cannot raise it again when the
 * work becomes urgent.
 *
 * Each sleep is twice as long as the work before it, including waits for the disk. With a
 * larger share, requests pile up at half load for as long as the checkpoint lasts.
 *
 * Rules
 * -----
 *  - The worker calls pace_keep() as often as it likes; most calls only read the clock.
 *  - pace_hurry() ends the throttling until the next pace_begin(). Call it before waiting
 *    for the work.
 *  - A zeroed pace never sleeps.
 */

#include <stdatomic.h>
#include <stdint.h>

struct pace {
	atomic_bool easy;
	uint64_t rested_us; /* when the last sleep ended */
};

/* Before the work is handed to its thread. */
void pace_begin(struct pace *p);
/* By that thread. */
void pace_keep(struct pace *p);
/* By any thread. */
void pace_hurry(struct pace *p);

#endif
