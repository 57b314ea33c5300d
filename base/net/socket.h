#ifndef BASE_NET_SOCKET_H
#define BASE_NET_SOCKET_H

/* Socket addresses, options and non-blocking I/O. dial.h makes connections. */

#include "base/base.h"

#include <netdb.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>

/* False if the path is too long. */
bool socket_unix_address(struct sockaddr_un *out, const char *path);
/* Returns NULL and *out, for freeaddrinfo(), or the resolver's error. */
const char *socket_resolve(const char *host, uint16_t port,
			   struct addrinfo **out);
/* The same for "host:port" or "[IPv6]:port". */
const char *socket_resolve_text(const char *address, struct addrinfo **out);
bool socket_is_loopback(const struct sockaddr *address);
/* No Nagle delay; keepalives find a dead peer within about two minutes. */
void socket_tune_tcp(int fd);

/* A non-blocking listening socket, or -1 and errno. `mode` is for a Unix socket. */
int socket_listen(const struct sockaddr *address, socklen_t len, unsigned mode);

/* OK with *n > 0, E_AGAIN, E_CLOSED or E_IO, like tls_recv() and tls_send(). */
MUST_CHECK int socket_recv(int fd, uint8_t *to, size_t room, size_t *n);
MUST_CHECK int socket_send(int fd, struct bytes data, size_t *n);
/* poll() until the deadline, by clock_ms() (0: none). OK, E_TIMEOUT or E_IO. */
MUST_CHECK int poll_until(struct pollfd *fds, size_t n, uint64_t deadline_ms);

#endif
