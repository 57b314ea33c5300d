#ifndef PROXY_SOCKET_H
#define PROXY_SOCKET_H

/*
 * Socket addresses and options, for listeners and upstreams alike.
 */

#include "base/base.h"

#include <sys/socket.h>
#include <sys/un.h>

struct addrinfo;

/* False if the path is too long. */
bool socket_unix_address(struct sockaddr_un *out, const char *path);
/* Returns NULL and *out, for freeaddrinfo(), or the resolver's error. */
const char *socket_resolve(const char *host, uint16_t port,
			   struct addrinfo **out);
bool socket_is_loopback(const struct sockaddr *address);
/* No Nagle delay; keepalives find a dead peer within about two minutes. */
void socket_tune_tcp(int fd);

#endif
