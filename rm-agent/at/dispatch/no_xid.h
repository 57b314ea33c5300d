#ifndef RM_AGENT_AT_DISPATCH_NO_XID_H
#define RM_AGENT_AT_DISPATCH_NO_XID_H

/*
 * Applies unbound_rule() to the statements of a thread without a global transaction. It refuses
 * those that the rule forbids, and marks outside ones for a strict role of capture.
 *
 * Rules
 * -----
 *  - It goes by keywords (text/intent.h), so a read costs no round trip. A strict role also
 *    stops a write inside a function.
 *  - A local transaction that has called a barrier passes. That ends when a wrapped call ends the
 *    transaction, or finds none open. Under a global transaction, its writes are refused instead.
 *  - A proxy's sessions have no rule, because the gate decides for them.
 */

#include "rm-agent/at/session/run.h"

/* Whether the rule can refuse a statement now. One whose text is unknown must then not run. */
bool no_xid_restricts(struct treaty_at *at);
/* Whether the text must go through the engine, to be refused, checked or marked. It may ask the server
 * once in a connection's life. */
bool no_xid_needs_engine(struct treaty_at *at, struct bytes sql);
/* E_STATE, with the connection's error set, if the rule forbids the text. */
MUST_CHECK int no_xid_admit(struct treaty_at *at, struct bytes sql);
/* The text has run, or is about to run without the engine. */
void no_xid_follow(struct treaty_at *at, struct bytes sql);
/* Call it around a change of the local transaction that has no text. */
void no_xid_sync(struct treaty_at *at);

/* Whether the text writes or locks rows without an xid, or is behind a barrier, and only the
 * coordinator knows which rows are undecided. */
bool no_xid_respects_locks(struct treaty_at *at, struct bytes sql);
/* Whether the text is outside, and the session's strict role could refuse it. */
bool no_xid_needs_mark(struct treaty_at *at, struct bytes sql);
/* Runs one such statement as it is, with treaty.strict off until its local transaction ends. Codes
 * as at_run_statement(). */
MUST_CHECK int no_xid_run_marked(struct treaty_at *at, struct at_run *run);
/* Only the mark, for the open local transaction. */
MUST_CHECK int no_xid_mark(struct treaty_at *at);

#endif
