#include "base/net/dial.h"

#include "base/os/clock.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <unistd.h>

int dial_begin(const struct sockaddr *to, socklen_t len,
	       const struct sockaddr_storage *source, int *fd)
{
	int s = socket(to->sa_family,
		       SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	int on = 1, error = 0;

	if (s < 0)
		return errno;
	if (to->sa_family != AF_UNIX)
		(void)setsockopt(s, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
	if ((source &&
	     bind(s, (const struct sockaddr *)source, sizeof *source) != 0) ||
	    connect(s, to, len) != 0)
		error = errno;
	if (error == 0 || error == EINPROGRESS)
		*fd = s;
	else
		(void)close(s);
	return error;
}

int dial_result(int fd)
{
	int error = 0;
	socklen_t len = sizeof error;

	return getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) == 0 ? error
								       : errno;
}

int dial_address(const struct sockaddr *to, socklen_t len,
		 const struct dial_options *o, int *fd)
{
	const uint64_t deadline_ms = clock_ms() + o->timeout_ms;
	struct pollfd p[] = { { .fd = -1, .events = POLLOUT },
			      { .fd = o->stop ? *o->stop : -1,
				.events = POLLIN } };
	int error;

	/* A Unix socket whose backlog is full cannot be polled for. */
	while ((error = dial_begin(to, len, o->source, &p[0].fd)) == EAGAIN &&
	       o->waits_for_backlog && clock_ms() < deadline_ms)
		clock_sleep_ms(10);
	if (error == EINPROGRESS &&
	    poll_until(p, ARRAY_LEN(p), deadline_ms) != OK)
		error = ETIMEDOUT;
	else if (error == EINPROGRESS)
		error = p[1].revents ? ECANCELED : dial_result(p[0].fd);
	if (error == 0 && fd)
		*fd = p[0].fd;
	else if (p[0].fd >= 0)
		(void)close(p[0].fd);
	return error;
}

int dial_path(const char *path, const struct dial_options *o, int *fd)
{
	struct sockaddr_un to;

	if (!socket_unix_address(&to, path))
		return ENAMETOOLONG;
	return dial_address((struct sockaddr *)&to, sizeof to, o, fd);
}

int dial_any(const struct addrinfo *all, const struct dial_options *o, int *fd)
{
	int error = EHOSTUNREACH;

	for (int ipv4 = 1; ipv4 >= 0; ipv4--)
		for (const struct addrinfo *a = all;
		     a && error != 0 && error != ECANCELED; a = a->ai_next)
			if ((a->ai_family == AF_INET) == ipv4)
				error = dial_address(a->ai_addr, a->ai_addrlen,
						     o, fd);
	return error;
}
