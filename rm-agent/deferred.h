#ifndef RM_AGENT_DEFERRED_H
#define RM_AGENT_DEFERRED_H

/*
 * A begin that waits to travel with the first register.
 *
 * Rules
 * -----
 *  - A random key stands for the xid until an answer brings that. However often and by
 *    whichever message it is sent, it begins one transaction.
 *  - Nobody can commit a transaction whose xid nobody has heard. So its rollback need not
 *    be waited for; it only frees row locks before the time-out does.
 *  - Not locked, but inside the handle.
 */

#include "rm-agent/handle.h"

struct deferred;

/* A copy of the BEGIN, freed by mem_free(). NULL: it must be sent now. */
struct deferred *deferred_new(struct treaty *t, const struct msg *begin);
/* Put it into a BEGIN or REGISTER that is about to be sent, and borrows from it. */
void deferred_put(struct deferred *d, struct msg *m);
void deferred_roll_back(const struct deferred *d, struct treaty *t,
			struct bytes reason);

#endif
