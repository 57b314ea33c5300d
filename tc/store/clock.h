#ifndef TC_STORE_CLOCK_H
#define TC_STORE_CLOCK_H

/* The clock by which the store times its syncs and its rests. */

#include <stdint.h>
#include <time.h>

static inline uint64_t now_us(void)
{
	struct timespec ts;

	(void)clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * 1000000 + (uint64_t)ts.tv_nsec / 1000;
}

#endif
