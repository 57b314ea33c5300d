#ifndef BASE_NET_DIAL_H
#define BASE_NET_DIAL_H

/*
 * Connects stream sockets. They are non-blocking and have no Nagle delay.
 *
 * These functions return 0 or an errno, because callers tell a refusal from a
 * timeout. They set *fd only if they leave a socket open.
 */

#include "base/net/socket.h"

struct dial_options {
	uint64_t timeout_ms; /* for each address; then ETIMEDOUT */
	const int
		*stop; /* ECANCELED once this descriptor is readable; or NULL */
	const struct sockaddr_storage *source; /* to bind to; or NULL */
	bool waits_for_backlog; /* of a Unix socket; otherwise EAGAIN if it is full */
};

/* With a NULL `fd` it only probes, and closes the connection. */
int dial_address(const struct sockaddr *to, socklen_t len,
		 const struct dial_options *o, int *fd);
int dial_path(const char *path, const struct dial_options *o, int *fd);
/* Tries IPv4 first: a name often has an IPv6 address that is not routed. */
int dial_any(const struct addrinfo *all, const struct dial_options *o, int *fd);

/* For event loops. After EINPROGRESS, poll *fd for output and call dial_result(). */
int dial_begin(const struct sockaddr *to, socklen_t len,
	       const struct sockaddr_storage *source, int *fd);
int dial_result(int fd);

#endif
