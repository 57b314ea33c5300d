#ifndef TC_STORE_CLOCK_H
#define TC_STORE_CLOCK_H

/* The store's clocks: monotonic for durations and timeouts, wall time for stored
 * timestamps. */

#include <stdint.h>
#include <time.h>

static inline uint64_t read_clock_us(clockid_t id)
{
	struct timespec ts;

	(void)clock_gettime(id, &ts);
	return (uint64_t)ts.tv_sec * 1000000 + (uint64_t)ts.tv_nsec / 1000;
}

static inline uint64_t now_us(void)
{
	return read_clock_us(CLOCK_MONOTONIC);
}

static inline uint64_t now_ms(void)
{
	return now_us() / 1000;
}

static inline uint64_t wall_now_ms(void)
{
	return read_clock_us(CLOCK_REALTIME) / 1000;
}

#endif
