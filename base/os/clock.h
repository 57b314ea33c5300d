#ifndef BASE_OS_CLOCK_H
#define BASE_OS_CLOCK_H

/*
 * Clocks, sleeps and timed waits. Durations and deadlines use the monotonic clock,
 * which a change of the date does not move; only timestamps use the wall clock.
 */

#include "base/base.h"

#include <pthread.h>
#include <time.h>

static inline uint64_t clock_read_us(clockid_t id)
{
	struct timespec t;

	(void)clock_gettime(id, &t);
	return (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
}

static inline uint64_t clock_us(void)
{
	return clock_read_us(CLOCK_MONOTONIC);
}

static inline uint64_t clock_ms(void)
{
	return clock_us() / 1000;
}

static inline uint64_t clock_wall_ms(void)
{
	return clock_read_us(CLOCK_REALTIME) / 1000;
}

static inline struct timespec clock_timespec_us(uint64_t us)
{
	return (struct timespec){ (time_t)(us / 1000000),
				  (long)(us % 1000000) * 1000 };
}

static inline struct timespec clock_timespec_ms(uint64_t ms)
{
	return (struct timespec){ (time_t)(ms / 1000),
				  (long)(ms % 1000) * 1000000 };
}

/* Both return false if a signal ended the sleep early. */
static inline bool clock_sleep_us(uint64_t us)
{
	const struct timespec t = clock_timespec_us(us);

	return nanosleep(&t, NULL) == 0;
}

static inline bool clock_sleep_ms(uint64_t ms)
{
	return clock_sleep_us(ms * 1000);
}

/* Initializes a condition variable whose timed waits use the monotonic clock. */
static inline void clock_cond_init(pthread_cond_t *cond)
{
	pthread_condattr_t attr;

	REQUIRE(pthread_condattr_init(&attr) == 0);
	REQUIRE(pthread_condattr_setclock(&attr, CLOCK_MONOTONIC) == 0);
	REQUIRE(pthread_cond_init(cond, &attr) == 0);
	(void)pthread_condattr_destroy(&attr);
}

/* A deadline for such a wait. */
static inline struct timespec clock_after_ms(uint64_t ms)
{
	return clock_timespec_us(clock_us() + ms * 1000);
}

#endif
