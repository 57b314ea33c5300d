#include "tc/store/pace.h"

#include <time.h>

#define WORK_US 250
#define REST_US 50

static uint64_t now_us(void)
{
	struct timespec ts;

	(void)clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * 1000000 + (uint64_t)ts.tv_nsec / 1000;
}

void pace_begin(struct pace *p)
{
	p->rest_due_us = now_us() + WORK_US;
	atomic_store(&p->easy, true);
}

void pace_keep(struct pace *p)
{
	const struct timespec rest = { .tv_nsec = REST_US * 1000L };

	if (!atomic_load(&p->easy) || now_us() < p->rest_due_us)
		return;
	(void)nanosleep(&rest, NULL);
	p->rest_due_us = now_us() + WORK_US;
}

void pace_hurry(struct pace *p)
{
	atomic_store(&p->easy, false);
}
