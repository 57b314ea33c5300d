#ifndef RM_AGENT_MSG_MESSAGE_H
#define RM_AGENT_MSG_MESSAGE_H

/*
 * A message of this program: a transaction object of kind MESSAGE.
 */

#include "rm-agent/agent.h"
#include "rm-agent/db/db.h"

#include <treaty/msg.h>

struct treaty_msg {
	struct treaty_tx *tx;
	struct treaty *t;
	char *producer;      /* its resource, or NULL */
	char *barrier_table; /* NULL: the default */
	bool answered_for;   /* it has a producer */
	size_t n;            /* times that something was added */
	bool doubtful;       /* an addition may be there or not */
	/* A local transaction may have committed its row: whoever fails with
	 * another one must not abort it. */
	bool tied;
	bool entered;         /* a local transaction has passed the barrier */
	bool computed;        /* a delivery was added after that */
	bool refused;         /* an addition hit a limit */
	bool keyed;           /* a delivery has a key and no delay */
	bool reserves_on_add; /* the caller runs the local transaction itself */
	uint64_t reservations; /* requested so far */
};

/* Its row in the barrier. */
struct treaty_barrier message_barrier(const struct treaty_msg *m);

/* OK if it is undecided and its deliveries are certain; else E_STATE. */
MUST_CHECK int message_check(const struct treaty_msg *m);
/* OK if its deliveries are certain and there is at least one; else E_STATE. */
MUST_CHECK int message_check_deliveries(const struct treaty_msg *m);

/* treaty_msg_reserve() for a message that has passed message_check(). */
MUST_CHECK int message_reserve(struct treaty_msg *m);

/* What the barrier's verdict means for the local transaction; OK: go on. */
MUST_CHECK int message_judge(struct treaty_msg *m, int rc,
			     enum treaty_barrier_verdict verdict);

#endif
