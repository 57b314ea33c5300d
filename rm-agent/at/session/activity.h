#ifndef RM_AGENT_AT_SESSION_ACTIVITY_H
#define RM_AGENT_AT_SESSION_ACTIVITY_H

/*
 * Tells the resource's watcher (resource/wait_watch.h) what a connection is doing, and turns the
 * error of a wait that the deadlock detector has cancelled into one that says why.
 */

#include "rm-agent/at/resource/wait_watch.h"
#include "rm-agent/at/session/run.h"

struct activity {
	struct watched_session watched;
	unsigned depth; /* of calls that are under way */
	bool passes;    /* a proxy has copied a text, and awaits its answer */
	/* Behind a pooler, as in struct session_state; 0 until activity_locate(). */
	uint64_t backend, began_us;
};

/* Around each call of the application; they may nest. `run` may be NULL. Returns `rc`, or the
 * code of the detector's verdict, after which an open local transaction has failed. */
void activity_begin(struct treaty_at *at);
int activity_end(struct treaty_at *at, struct at_run *run, int rc);

/* During a call: it runs in the database, or waits at the coordinator. Also call it when the
 * connection has got its resource or its xid. */
void activity_note(struct treaty_at *at, enum session_activity activity);
/* A statement without an xid waits at the coordinator under `probe_xid`; "": it has stopped. */
void activity_wait_outside(struct treaty_at *at, const char *probe_xid);
/* Before a local transaction locks a row. Behind a pooler for PostgreSQL, the first call asks which
 * backend it has got. */
MUST_CHECK int activity_locate(struct treaty_at *at);
/* Between calls: the local transaction may have ended, or goes on without an xid. */
void activity_forget(struct treaty_at *at);

/* A proxy copies a text that has an xid, and then has seen all answers. */
void activity_pass(struct treaty_at *at);
void activity_rest(struct treaty_at *at);

/* Under capture, after a cancel: asks the coordinator whether that was its verdict. If so, sets
 * the connection's error and returns its code; else OK. It does not use the connection. */
MUST_CHECK int activity_claim(struct treaty_at *at);

#endif
