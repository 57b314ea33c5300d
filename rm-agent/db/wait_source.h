#ifndef RM_AGENT_DB_WAIT_SOURCE_H
#define RM_AGENT_DB_WAIT_SOURCE_H

/*
 * What a kind of database server does for deadlock detection (at/resource/wait_watch.h):
 * it lists which session waits for which, and ends a wait. It knows no xid.
 *
 * A session's id is the server's own, as db_facts.session has it. Only the watcher's thread
 * calls these functions, on a connection of phase two, and with no transaction open.
 */

#include "rm-agent/db/db.h"

/* A timestamptz as the text of wait_edge.began_us. */
#define PG_MICROSECONDS(time)                                                  \
	"(EXTRACT(epoch FROM " time                                            \
	")::pg_catalog.numeric * 1000000)::pg_catalog.int8::pg_catalog.text"

struct wait_edge {
	uint64_t waiter;
	uint64_t holder; /* 0: no session, as with a prepared transaction */
	uint64_t wait;   /* stays the same during a wait, and differs in the
			    waiter's later transactions */
	uint64_t
		began_us; /* PostgreSQL: the start of that transaction; 0: not visible */
	bool may_cancel;    /* this login may end the waiter's statement */
	struct bytes table; /* for display; may be empty */
};

struct wait_source {
	/*
	 * All lock waits of the server, in the arena, as they are at some time during the call or
	 * up to `age_ms` before it.
	 * A waiter has an edge to each session that holds its lock. It has one to a session that
	 * is merely ahead in the queue only if no holder is in its way.
	 *
	 * E_DENIED: the login lacks a right. E_AGAIN: it has them, but no fresh view this time.
	 * Otherwise codes as db_exec().
	 */
	int (*list)(struct db *db, uint64_t age_ms, struct arena *arena,
		    struct wait_edge **out, size_t *n);
	/*
	 * Fails the waiter's statement with an error of the class DB_CANCELLED, and sets *done,
	 * unless it sees that the wait is over. The session's owner cannot return from its call
	 * meanwhile. Codes as db_exec().
	 */
	int (*cancel)(struct db *db, const struct wait_edge *edge, bool *done);
};

extern const struct wait_source pg_wait_source, my_wait_source;

/*
 * For the doctor: names the first thing that the login of `db` lacks to see and end the waits of
 * `user`, or with NULL its own. Otherwise "nothing", or "unknown" if a query fails.
 * An answer that begins with "nothing_but" depends on what only that user's own session can see.
 */
/* "direct_connection", "process", "performance_schema", "data_lock_waits", "connection_admin" or
 * "nothing_but_system_user" */
const char *my_wait_source_lacks(struct db *db, const char *user);
/* "system_user" if only a login with SYSTEM_USER may cancel the statements of `db`. */
const char *my_wait_source_needs(struct db *db);
/* "superuser", "pg_signal_backend" or, behind a pooler, "pg_read_all_stats" or "nothing_but_tracking" */
const char *pg_wait_source_lacks(struct db *db, const char *user);

#endif
