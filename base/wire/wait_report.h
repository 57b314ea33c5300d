#ifndef WIRE_WAIT_REPORT_H
#define WIRE_WAIT_REPORT_H

/*
 * An agent's part of the wait-for graph, and the coordinator's verdicts on it
 * (tc/core/deadlock/deadlock.h).
 *
 * MSG_WAITS has the rows of one .resource in .application_data, and replaces the agent's last
 * report of it. .client_key names the database server, within which session ids are unique.
 * .count is the token of the last reply that arrived before the agent began to look. .existed
 * says that it can see and end waits. .input has the verdicts that it has not carried out.
 * The reply has a new token in .count, and verdicts in .detail. Its .existed says that the
 * agents see every database.
 *
 * MSG_VICTIM asks whether a verdict has caused the cancel that a statement of .xid has met.
 * The reply has an enum wait_reason in .count, the error's text in .detail, the awaited
 * transaction in .holder, and a row's name (row_name.h) in .key. A verdict is handed out once.
 *
 * Each row and verdict has its length in front, so a later release can append fields.
 *
 * Pure.
 */

#include "base/buf.h"

#define WAIT_ROWS_MAX      2000 /* in one report */
#define WAIT_TABLE_MAX     200
#define WAIT_REPORT_MS_MAX 2500 /* between two reports */

enum wait_state {
	WAIT_BLOCKED = 1, /* by the database's lock, which .blocker has */
	WAIT_AWAITS,      /* in capture's guard, until .holder has ended */
	WAIT_IDLE,        /* in its local transaction, between two statements */
	WAIT_AT_COORDINATOR, /* its statement waits there for a global lock */
};

enum wait_flag {
	WAIT_CAN_END = 1,      /* the agent can end this wait … */
	WAIT_IS_CONFLICT = 2,  /* … and its client then reports a conflict … */
	WAIT_CLAIMS = 4,       /* … after it has sent MSG_VICTIM */
	WAIT_REFUSES_SELF = 8, /* its client has RELIES_ON_DETECTOR */
	WAIT_UNDOES = 16,      /* phase two's session, which restores rows */
	/* WAIT_AT_COORDINATOR without a global transaction: .xid is only that of its lock check. */
	WAIT_IS_OUTSIDE = 32,
};

/* A session with several blockers has a row for each. */
struct wait_row {
	enum wait_state state;
	unsigned flags;
	uint64_t session;
	uint64_t statement;  /* differs after each start and end of one */
	uint64_t blocker;    /* a session; 0: unknown */
	uint64_t wait;       /* with .blocker: differs in a later wait */
	uint64_t for_ms;     /* since .statement has changed */
	struct bytes xid;    /* empty: it has none, or is another agent's */
	struct bytes holder; /* an xid */
	struct bytes table;  /* for display; may be empty */
};

enum wait_reason {
	WAIT_REASON_NONE,
	WAIT_DEADLOCK,
	WAIT_OWN_CALLER, /* for an idle local transaction of the same xid */
	WAIT_ENDED,      /* its global transaction is no longer open */
};

struct wait_verdict {
	enum wait_reason reason;
	uint64_t session, statement;
	struct bytes holder; /* with WAIT_DEADLOCK: the next xid of the cycle */
};

void wait_row_put(struct buf *out, const struct wait_row *row);
void wait_verdict_put(struct buf *out, const struct wait_verdict *verdict);
/* Read the next one, which borrows from the reader's bytes. False if it is malformed. */
bool wait_row_read(struct reader *r, struct wait_row *out);
bool wait_verdict_read(struct reader *r, struct wait_verdict *out);

/* Appends the error of the statement of `xid` whose wait has ended for that reason. */
void wait_reason_put_text(struct buf *out, enum wait_reason reason,
			  struct bytes xid, struct bytes holder);
/* Appends the name under which a deadlock's victim queues behind `holder`. All victims share
 * one row of this table: repeated together, those of one hot pair of rows would deadlock again. */
#define WAIT_VICTIMS_TABLE "deadlock"
void wait_victim_put_row(struct buf *out, struct bytes holder);

#endif
