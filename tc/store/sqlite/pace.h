#ifndef TC_STORE_SQLITE_PACE_H
#define TC_STORE_SQLITE_PACE_H

/*
 * Work for which nobody waits, done in short stretches.
 *
 * A thread that computes keeps its processor until the kernel's next tick or longer: 4 to
 * 10 ms. If the loop wants the same processor, every request waits that long, and a
 * transaction has several. A thread that rests for a moment lets the loop in, and wakes up
 * on a free processor if there is one. A lower priority would not do: a process without
 * privileges cannot take it back when the work becomes urgent.
 *
 * A rest is twice as long as the work before it, a wait for the disk included. So the work
 * takes a third of a processor or of the disk. With more, what is left is too little for
 * half load, and requests pile up for as long as the work lasts.
 *
 * Rules
 * -----
 *  - Who works calls pace_keep() as often as it likes; most calls cost a look at the
 *    clock.
 *  - After pace_hurry() there is no rest until the next pace_begin(). So who comes to wait
 *    for the work says so first.
 *  - A zeroed one never rests.
 */

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct pace {
	atomic_bool easy;
	uint64_t rested_us; /* when the last rest ended */
};

/* Before the work is handed to its thread. */
void pace_begin(struct pace *p);
/* By that thread. */
void pace_keep(struct pace *p);
/* By any thread. */
void pace_hurry(struct pace *p);

#endif
