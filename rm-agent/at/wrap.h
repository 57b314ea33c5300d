#ifndef RM_AGENT_AT_WRAP_H
#define RM_AGENT_AT_WRAP_H

/*
 * Wraps a connection, gives it its database's backend, and finds it again by the native one.
 */

#include "rm-agent/at/session/wrapped.h"

/* The wrapper of a native connection, or NULL. */
struct treaty_at *at_find(const void *native);
/* Says that the open local transaction of a native connection is behind the barrier of `gid`, or
 * with NULL that it is not. Unless `began_us` is 0, the barrier was its first statement, at that
 * time. It does nothing unless the connection is wrapped. */
void at_note_barrier(const void *native, const char *gid, uint64_t began_us);
/* Wrap `db` (taken over on OK). */
MUST_CHECK int at_wrap(const struct at_link *link, struct db *db,
		       const void *native,
		       const struct treaty_at_options *options, const char *dsn,
		       struct treaty_at **out);

/* Wrap a proxy's server session, in any state and without a query. `db` is taken
 * over, and `proxy` must outlive the wrapper. NULL: out of memory. */
struct treaty_at *at_wrap_proxied(const struct at_link *link, struct db *db,
				  const struct treaty_at_options *options,
				  const struct at_proxy *proxy);

#endif
