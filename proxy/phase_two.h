#ifndef PROXY_PHASE_TWO_H
#define PROXY_PHASE_TWO_H

/*
 * Starts phase two for the proxy's databases. The agent then commits and undoes
 * their branches, whichever process made them, also the XA branches of a program that
 * has gone. Until a database is served, no
 * statement runs in an xid there.
 */

#include "proxy/proxy.h"

/* E_INVALID with *why if two databases are configured with one resource id. */
MUST_CHECK int phase_two_check_resources(const struct proxy *p,
					 struct buf *why);

/* Tries each database once. Returns the first error, with *why. */
MUST_CHECK int phase_two_serve(struct proxy *p, struct buf *why);

/* Starts a thread that retries the databases that failed, until all are served or
 * the proxy stops. E_NOMEM. */
MUST_CHECK int phase_two_keep_trying(struct proxy *p);
/* Waits for that thread, once the proxy is stopping. */
void phase_two_join_retries(struct proxy *p);

#endif
