#include "tc/cli/turn.h"

#include <poll.h>
#include <time.h>

void turn_init(struct cli *turn, const struct cli *c)
{
	*turn = *c;
	arena_init(&turn->arena, &cli_mem, 0);
	buf_init(&turn->out, &cli_mem);
}

int turn_end(struct cli *turn)
{
	int rc = cli_flush(turn);

	arena_reset(&turn->arena);
	return rc;
}

void turn_fini(struct cli *turn)
{
	buf_fini(&turn->out);
	arena_fini(&turn->arena);
}

void pause_ms(uint64_t ms)
{
	(void)poll(NULL, 0, (int)ms);
}

void put_clock(struct buf *out)
{
	struct timespec ts;
	unsigned s;

	(void)clock_gettime(CLOCK_REALTIME, &ts);
	s = (unsigned)((uint64_t)ts.tv_sec % 86400);
	buf_printf(out, "%02u:%02u:%02uZ", s / 3600, s / 60 % 60, s % 60);
}
