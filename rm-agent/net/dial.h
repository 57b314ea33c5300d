#ifndef RM_AGENT_NET_DIAL_H
#define RM_AGENT_NET_DIAL_H

/*
 * A TCP connection to a host by name, made within seconds or given up.
 */

#include "base/base.h"

#define DIAL_NAME_MAX 72 /* "[address]:port" */

struct dialed {
	int fd;                   /* does not block */
	char peer[DIAL_NAME_MAX]; /* address:port */
	char own[DIAL_NAME_MAX];  /* address */
};

struct addrinfo;

/* E_IO: *why. E_CLOSED: `stop` became readable. */
MUST_CHECK int dial(const char *host, const char *port, int stop,
		    struct dialed *out, const char **why);

/* The two halves of dial(), with its codes. *all is for freeaddrinfo(). */
MUST_CHECK int dial_resolve(const char *host, const char *port,
			    struct addrinfo **all, const char **why);
MUST_CHECK int dial_any(const struct addrinfo *all, int stop,
			struct dialed *out, const char **why);

#endif
