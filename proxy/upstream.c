#include "proxy/upstream.h"

#include "base/os/clock.h"
#include "proxy/socket.h"
#include "proxy/stream.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <unistd.h>

/* Returns 0 and *out, or an errno. */
static int connect_address(const struct sockaddr *address, socklen_t len,
			   uint64_t deadline_ms, int *out)
{
	struct pollfd p = { .events = POLLOUT };
	socklen_t size = sizeof(int);
	int error;

	p.fd = socket(address->sa_family,
		      SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (p.fd < 0)
		return errno;
	for (;;) {
		error = connect(p.fd, address, len) == 0 ? 0 : errno;
		/* A Unix socket whose backlog is full cannot be polled for. */
		if (error != EAGAIN || clock_ms() >= deadline_ms)
			break;
		clock_sleep_ms(10);
	}
	if (error == EINPROGRESS) {
		if (poll_until(&p, 1, deadline_ms) != OK)
			error = ETIMEDOUT;
		else if (getsockopt(p.fd, SOL_SOCKET, SO_ERROR, &error,
				    &size) != 0)
			error = errno;
	}
	if (error != 0) {
		(void)close(p.fd);
		return error;
	}
	if (address->sa_family != AF_UNIX)
		socket_tune_tcp(p.fd);
	*out = p.fd;
	return 0;
}

int upstream_connect(const struct upstream_host *u, uint64_t deadline_ms,
		     int *fd, struct buf *why)
{
	const char *reason = NULL;
	struct sockaddr_un path;
	struct addrinfo *found;
	int error = ENAMETOOLONG;

	if (u->socket) {
		if (socket_unix_address(&path, u->socket))
			error = connect_address((struct sockaddr *)&path,
						sizeof path, deadline_ms, fd);
	} else if (!(reason = socket_resolve(u->address, u->port, &found))) {
		for (struct addrinfo *a = found; a && error != 0;
		     a = a->ai_next) {
			/* An address that drops packets leaves time for the next. */
			uint64_t now = clock_ms();
			uint64_t until = a->ai_next && deadline_ms > now
						 ? now + (deadline_ms - now) / 2
						 : deadline_ms;

			error = connect_address(a->ai_addr, a->ai_addrlen,
						until, fd);
		}
		freeaddrinfo(found);
	}
	if (error == 0)
		return OK;
	buf_printf(why, "treaty-proxy cannot connect to the database at %s: %s",
		   u->name, reason ? reason : strerror(error));
	return error == ETIMEDOUT ? E_TIMEOUT : E_IO;
}
