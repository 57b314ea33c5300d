#ifndef TC_CORE_DEADLOCK_DEADLOCK_H
#define TC_CORE_DEADLOCK_DEADLOCK_H

/*
 * The detector of deadlocks that lead through the databases' own locks. Agents report their
 * sessions (base/wire/wait_report.h), and each report is answered with the waits that must end.
 * database_waits.h declares what the generic core calls.
 *
 * The wait-for graph
 * ------------------
 *   a blocked session    waits for the session that has its lock
 *   an idle session      waits for its global transaction, once it has been idle for a second
 *   a transaction        waits for each of its sessions that waits
 *   a global lock's waiter, here or in capture's guard, waits for the holder's transaction
 *   a waiter outside global transactions also waits for every undo that is blocked
 *
 * A running session waits for nothing, because its locks may end at any time. A cycle of sessions
 * alone is left to the database.
 *
 * Rules
 * -----
 *  - All edges of a cycle must have existed at one instant. Reports are numbered as they arrive.
 *    An edge has existed from the report that first listed it, up to the report whose token the
 *    agent had before it last looked. Only edges that span one recent number count, so a late,
 *    repeated or lost report can delay a verdict, and cannot cause one.
 *  - The victim is a waiter outside global transactions, if there is one. So such a waiter gives
 *    way as soon as its row locks block its holder or any undo, directly or through others.
 *  - Otherwise it is a wait whose client reports a conflict, if there is one. Among those, a wait
 *    for a global lock goes first. Then it is of the transaction that has queued for the fewest
 *    attempts, so that a repeated one does not starve, and then of the youngest.
 *  - A session that waits for an idle one of its own transaction is no cycle, because parallel
 *    calls do that. Its wait ends after three idle seconds, and only if its client asks for that.
 *  - A wait also ends if its transaction is no longer open.
 *  - Nothing is stored. After a failover the agents' next reports rebuild the graph.
 */

#include "base/wire/wait_report.h"
#include "tc/core/model.h"

struct reported_wait {
	struct wait_row row; /* borrows from wait_report.bytes */
	uint64_t id;         /* a hash of all that must stay the same */
	uint64_t since;      /* the number of the first report that listed it */
	/* The numbers of the row's two xids; 0 for none, or for another coordinator's xid. */
	uint64_t gtx, holder;
};

/* The last report of one agent for one resource. */
struct wait_report {
	struct list of_peer;
	struct list node;      /* on detector.reports while it has rows */
	struct bytes resource; /* owned, as the next two */
	struct bytes bytes;
	struct reported_wait *waits;
	size_t n_waits;
	uint64_t server;
	bool sees; /* the agent has the rights to see and end waits */
	uint64_t number, arrived_ms, token;
	/* The agent looked after the report of this number had arrived; 0: unknown. */
	uint64_t after, after_ms;
};

/* Whether it is recent enough to be shown. */
static inline bool wait_report_is_valid(const struct wait_report *r,
					uint64_t now_ms)
{
	return now_ms - r->arrived_ms <= 2 * (uint64_t)WAIT_REPORT_MS_MAX;
}

#endif
