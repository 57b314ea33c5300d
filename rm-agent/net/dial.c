#include "rm-agent/net/dial.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#define CONNECT_MS 3000

static int refuse(int err, const char **why, const char *text)
{
	*why = text;
	return err;
}

static int wait_connected(int fd, int stop, const char **why)
{
	struct pollfd p[] = { { .fd = fd, .events = POLLOUT },
			      { .fd = stop, .events = POLLIN } };
	socklen_t len = sizeof(int);
	int error = 0, n;

	do
		n = poll(p, ARRAY_LEN(p), CONNECT_MS);
	while (n < 0 && errno == EINTR);
	if (p[1].revents)
		return E_CLOSED;
	if (n <= 0)
		return refuse(E_IO, why, "no answer");
	if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0)
		error = errno;
	return error ? refuse(E_IO, why, strerror(error)) : OK;
}

static int connect_to(const struct addrinfo *a, int stop, int *out,
		      const char **why)
{
	const int on = 1;
	int fd = socket(a->ai_family,
			a->ai_socktype | SOCK_NONBLOCK | SOCK_CLOEXEC,
			a->ai_protocol);
	int rc = OK;

	if (fd < 0)
		return refuse(E_IO, why, strerror(errno));
	if (connect(fd, a->ai_addr, a->ai_addrlen) != 0)
		rc = errno == EINPROGRESS ? wait_connected(fd, stop, why)
					  : refuse(E_IO, why, strerror(errno));
	if (rc != OK) {
		(void)close(fd);
		return rc;
	}
	(void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
	*out = fd;
	return OK;
}

static void put_name(const struct sockaddr_storage *a, socklen_t len,
		     bool with_port, char out[DIAL_NAME_MAX])
{
	char host[DIAL_NAME_MAX - 8] = "", port[6] = "";

	(void)getnameinfo((const struct sockaddr *)a, len, host, sizeof host,
			  port, sizeof port, NI_NUMERICHOST | NI_NUMERICSERV);
	(void)snprintf(out, DIAL_NAME_MAX, "%s%s%s", host, with_port ? ":" : "",
		       with_port ? port : "");
}

static void name_both(struct dialed *d)
{
	struct sockaddr_storage a = { 0 };
	socklen_t len = sizeof a;

	if (getpeername(d->fd, (struct sockaddr *)&a, &len) == 0)
		put_name(&a, len, true, d->peer);
	len = sizeof a;
	if (getsockname(d->fd, (struct sockaddr *)&a, &len) == 0)
		put_name(&a, len, false, d->own);
}

int dial_resolve(const char *host, const char *port, struct addrinfo **all,
		 const char **why)
{
	const struct addrinfo hints = { .ai_family = AF_UNSPEC,
					.ai_socktype = SOCK_STREAM };
	int rc = getaddrinfo(host, port, &hints, all);

	return rc == 0 ? OK : refuse(E_IO, why, gai_strerror(rc));
}

/* IPv4 goes first: a name often has an IPv6 address that is not routed. */
int dial_any(const struct addrinfo *all, int stop, struct dialed *out,
	     const char **why)
{
	int rc = E_IO;

	*out = (struct dialed){ .fd = -1 };
	for (int ipv4 = 1; ipv4 >= 0; ipv4--)
		for (const struct addrinfo *a = all; a && rc == E_IO;
		     a = a->ai_next)
			if ((a->ai_family == AF_INET) == ipv4)
				rc = connect_to(a, stop, &out->fd, why);
	return rc;
}

int dial(const char *host, const char *port, int stop, struct dialed *out,
	 const char **why)
{
	struct addrinfo *all;
	int rc = dial_resolve(host, port, &all, why);

	if (rc != OK)
		return rc;
	rc = dial_any(all, stop, out, why);
	freeaddrinfo(all);
	if (rc == OK)
		name_both(out);
	return rc;
}
