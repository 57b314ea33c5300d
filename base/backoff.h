#ifndef BASE_BACKOFF_H
#define BASE_BACKOFF_H

/* Exponential backoff, without jitter. Pure. */

#include <stdint.h>

/* The pause that follows `pause`: `min` if it was shorter than that, otherwise
 * twice as long, up to `max`. */
static inline uint64_t backoff_next(uint64_t pause, uint64_t min, uint64_t max)
{
	return pause < min ? min : pause > max / 2 ? max : 2 * pause;
}

/* Schedules reconnects to a broker, 100 ms to 2 s apart. Starts zeroed. */
struct backoff {
	uint64_t until_ms; /* the earliest time for the next attempt */
	uint64_t pause_ms; /* the last pause; 0 after a success */
};

static inline void backoff_fail(struct backoff *b, uint64_t now_ms)
{
	b->pause_ms = backoff_next(b->pause_ms, 100, 2000);
	b->until_ms = now_ms + b->pause_ms;
}

static inline void backoff_reset(struct backoff *b)
{
	b->pause_ms = 0;
}

#endif
