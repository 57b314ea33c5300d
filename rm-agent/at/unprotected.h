#ifndef RM_AGENT_AT_UNPROTECTED_H
#define RM_AGENT_AT_UNPROTECTED_H

/*
 * Catches the writes of a global transaction that would bypass the engine: a prefixed call on a
 * connection that is not wrapped, and a native call on a wrapped MySQL connection.
 *
 * Rules
 * -----
 *  - It goes by keywords (text/intent.h), so a read costs no round trip.
 *  - Such a write fails the thread's transaction for good, and is refused if the client
 *    library allows that.
 *  - A connection with an open XA branch passes.
 */

#include "rm-agent/at/session/wrapped.h"

#define UNPROTECTED_SQLSTATE "25000"

/* Whether a write on this unwrapped connection would be refused now. */
bool unprotected_is_checked(const void *native);
/* Refuses a write on it. Returns the sentence, which is borrowed until the thread's next call. */
const char *unprotected_refuse(const void *native, enum dialect dialect);
/* Both for a text: the sentence, or NULL if it may run. */
const char *unprotected_check(const void *native, enum dialect dialect,
			      struct bytes sql);
/* The sentence if the thread's last check has refused this connection, else NULL. */
const char *unprotected_error(const void *native);

/* Watches a MySQL connection's native calls. E_UNSUPPORTED with a text if its client library
 * cannot show them. */
MUST_CHECK int unprotected_watch(struct treaty_at *at);

#endif
