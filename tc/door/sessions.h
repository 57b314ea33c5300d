#ifndef TC_DOOR_SESSIONS_H
#define TC_DOOR_SESSIONS_H

/*
 * Stores login sessions (tc/auth/login.h), so that they survive a restart and a failover.
 * Each session is a meta row, which version 0.2.0 skips.
 *
 * Rules
 * -----
 *  - The rows are written asynchronously. A login, a logout and a change of a user each
 *    have an audit entry in the same batch, and their response waits for that.
 *  - A row has the epoch of the leader that wrote it, and each new leader rewrites it. A
 *    row from before the previous epoch is discarded: the leader in between may have been
 *    a 0.2.0, which changes passwords and removes users without deleting these rows.
 *  - The session of an OIDC user is discarded if the OIDC settings have changed.
 */

#include "tc/door/door.h"

/* Restores the session in this row, unless it must be discarded. E_NOTFOUND: it is another kind of row. E_NOMEM. */
MUST_CHECK int sessions_load(const struct door_port *port,
			     const struct row *row);

/* Call after the last row, with the epoch of this start. */
void sessions_loaded(const struct door_port *port, uint64_t epoch);

/* Adds the changes of the session table to the next batch. Call it after each change,
 * before the event loop continues. */
void sessions_store(const struct door_port *port);

/* Ends the sessions of a user, except the one with this cookie, and stores that. Returns
 * how many. */
size_t sessions_end(const struct door_port *port, struct bytes user,
		    struct bytes but_cookie);

#endif
