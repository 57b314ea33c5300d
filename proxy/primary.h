#ifndef PROXY_PRIMARY_H
#define PROXY_PRIMARY_H

/*
 * Opens the proxy's own database connections, and chooses the primary of a URL with
 * several hosts. Clients and phase two share that choice.
 *
 *  - The proxy keeps its host until that is unreachable or a replica. A former primary
 *    that returns writable therefore gets no connection, and neither a wrong password
 *    nor a connection limit causes a switch.
 *  - A switch ends all connections to the former host.
 *  - The only host of a URL is used whatever its role is. Phase two makes its own check.
 */

#include "proxy/upstream.h"

#include <stdatomic.h>

struct proxy;

/* Of one upstream; changes under the proxy's lock. */
struct primary_choice {
	size_t host;       /* an index */
	bool chosen;       /* that host has been the primary */
	bool confirmed;    /* and clients may go there without a check */
	bool demoted;      /* it was read-only or a replica when last asked */
	atomic_uint epoch; /* counts the switches */
};

/* Gives each database its url.dsn, an alias for db_open(). E_NOMEM. */
MUST_CHECK int primary_init(struct proxy *p);

/* Connects a client to the primary, *host. Otherwise as upstream_connect(). */
MUST_CHECK int primary_connect(struct proxy *p, const struct upstream *u,
			       uint64_t deadline_ms,
			       const struct upstream_host **host, int *fd,
			       struct buf *why);

/* The host that is in use. The caller holds the proxy's lock. */
const struct upstream_host *primary_host(const struct proxy *p,
					 const struct upstream *u);

#endif
