#include "tc/store/pace.h"

#include "tc/store/clock.h"

#define WORK_US 250
#define REST_US 50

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
