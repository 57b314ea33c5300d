#ifndef RM_AGENT_AT_RESOURCE_WAIT_WATCH_H
#define RM_AGENT_AT_RESOURCE_WAIT_WATCH_H

/*
 * A resource's thread for deadlock detection. It reports the lock waits of sessions with an xid
 * (base/wire/wait_report.h), and carries out the coordinator's verdicts.
 *
 * The server says which session waits for which (wait_source.h). Under capture it also has each
 * session's xid and state. Otherwise only a session's owner knows those, so each process reports
 * its own sessions, and the coordinator joins the reports.
 *
 * Rules
 * -----
 *  - Without capture, it queries the server only while an own statement has run for 200 ms,
 *    and every five seconds to check its rights.
 *  - It looks at multiples of 250 ms of the wall clock. InnoDB renews its view only after a pause
 *    of all readers, so the agents must read together.
 *  - It cancels only the statement that it has reported, and only on the server that it has asked.
 *  - A pooler may lend a backend anew before its owner has seen the end of the transaction. So such
 *    a session's waits count only while the server shows the same start of the transaction.
 */

#include "base/list.h"
#include "base/wire/wait_report.h"
#include "base/xid.h"

#include <pthread.h>
#include <stdatomic.h>

struct at_resource;

enum session_activity {
	SESSION_UNSEEN, /* in no global transaction, or bypassing the engine */
	SESSION_RUNNING,
	SESSION_IDLE,
	SESSION_AT_COORDINATOR,
	SESSION_WAITS_OUTSIDE, /* likewise, with the xid of its lock check */
	SESSION_UNDOING,       /* phase two's */
};

/* What a session's owner tells the watcher. */
struct session_state {
	enum session_activity activity;
	uint64_t
		id; /* db_facts.session, or the backend that a pooler has lent */
	uint64_t began_us; /* with a lent one, wait_edge.began_us; else 0 */
	uint64_t instance; /* instance_cached() */
	char xid[XID_LEN_MAX + 1];
};

/* The owner's thread may read .resource and .state without the lock. */
struct watched_session {
	struct at_resource *resource; /* NULL: it is on no list */
	struct list node;
	pthread_mutex_t lock; /* guards what follows; held during a cancel */
	struct session_state state;
	uint64_t statement, since_ms;
	enum wait_reason reason; /* why the watcher has cancelled it */
	char holder[XID_LEN_MAX + 1];
};

struct wait_watch {
	pthread_mutex_t lock; /* guards .sessions; taken before a session's */
	struct list sessions;
	_Atomic uint64_t covers_until_ms; /* wait_watch_covers() */
	bool has_thread;
	pthread_t thread;
};

void watched_session_init(struct watched_session *s);
void watched_session_fini(struct watched_session *s);
/* Moves it to a resource, or to none. The caller keeps that resource alive. */
void watched_session_move(struct watched_session *s, struct at_resource *r);
void watched_session_set(struct watched_session *s,
			 const struct session_state *state);
/* Waits for a cancel that is under way, and returns its reason once. */
enum wait_reason watched_session_take_reason(struct watched_session *s,
					     char holder[XID_LEN_MAX + 1]);

/* Whether the detector sees who blocks whom in every database, and gets this resource's own sessions. */
bool wait_watch_covers(const struct at_resource *r);

/* The thread's function; `resource` is its struct at_resource. It returns once that stops. */
void *wait_watch_run(void *resource);

#endif
