#include "tc/host/busy_poll.h"

bool busy_poll_is_due(struct busy_poll *p)
{
	if (p->left == 0)
		return true;
	p->left--;
	return false;
}

void busy_poll_ended(struct busy_poll *p, bool found)
{
	if (found) {
		p->pause = p->pause * 7 / 8;
		return;
	}
	p->pause = 2 * p->pause + BUSY_POLL_PAUSE_MIN;
	if (p->pause > BUSY_POLL_PAUSE_MAX)
		p->pause = BUSY_POLL_PAUSE_MAX;
	p->left = p->pause;
}
