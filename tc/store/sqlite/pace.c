#include "tc/store/sqlite/pace.h"

#include "base/os/clock.h"

#define WORK_US     250
#define REST_FACTOR 2
#define REST_MAX_US 4000 /* pace_hurry() does not cut a sleep short */

void pace_begin(struct pace *p)
{
	p->rested_us = clock_us();
	atomic_store(&p->easy, true);
}

void pace_keep(struct pace *p)
{
	uint64_t work_us =
		atomic_load(&p->easy) ? clock_us() - p->rested_us : 0;
	uint64_t rest_us = work_us * REST_FACTOR;

	if (work_us < WORK_US)
		return;
	if (rest_us > REST_MAX_US)
		rest_us = REST_MAX_US;
	clock_sleep_us(rest_us);
	p->rested_us = clock_us();
}

void pace_hurry(struct pace *p)
{
	atomic_store(&p->easy, false);
}
