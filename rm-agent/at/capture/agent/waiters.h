#ifndef RM_AGENT_AT_CAPTURE_AGENT_WAITERS_H
#define RM_AGENT_AT_CAPTURE_AGENT_WAITERS_H

/*
 * Reports the waiters and drains of a database under capture to the coordinator
 * (base/wire/waiters.h), and notices when phase two queues behind them in a pooler.
 *
 * While no writer waits, a poll reads three sequences and the settings, and every third one
 * sends a message.
 */

#include "base/base.h"

/* Only the keeper's thread uses it. */
struct capture_waiters {
	uint64_t reported_ms;
	uint64_t busy_ms; /* when a poll last found new waits or waiters */
	uint64_t waits, conflicts, mark; /* as last read */
	bool has_waiters, has_drain;
};

struct at_resource;

/* Polls the database. Codes as db_exec(); sets treaty_last_error(). */
MUST_CHECK int capture_report_waiters(struct at_resource *r);

#endif
