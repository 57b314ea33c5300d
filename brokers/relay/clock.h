#ifndef RELAY_CLOCK_H
#define RELAY_CLOCK_H

/*
 * Time, for whoever talks to a broker: a clock, and growing pauses between
 * attempts to reach it.
 */

#include "base/base.h"

#include <time.h>

/* Monotonic, in milliseconds. */
static inline uint64_t clock_ms(void)
{
	struct timespec ts;

	(void)clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * 1000 + (uint64_t)ts.tv_nsec / 1000000;
}

#define BACK_OFF_MS_MIN 100
#define BACK_OFF_MS_MAX 2000

/* All zero at first. */
struct back_off {
	uint64_t until_ms; /* no attempt before that */
	uint64_t pause_ms; /* the last one; 0: it was reached since */
};

/* It was not reached. */
static inline void back_off_more(struct back_off *b)
{
	uint64_t next = b->pause_ms ? b->pause_ms * 2 : BACK_OFF_MS_MIN;

	b->pause_ms = next < BACK_OFF_MS_MAX ? next : BACK_OFF_MS_MAX;
	b->until_ms = clock_ms() + b->pause_ms;
}

static inline void back_off_end(struct back_off *b)
{
	b->pause_ms = 0;
}

#endif
