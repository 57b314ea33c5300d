#include "base/net/socket.h"

#include "base/os/clock.h"

#include <errno.h>
#include <limits.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

bool socket_unix_address(struct sockaddr_un *out, const char *path)
{
	*out = (struct sockaddr_un){ .sun_family = AF_UNIX };
	if (strlen(path) >= sizeof out->sun_path)
		return false;
	memcpy(out->sun_path, path, strlen(path) + 1);
	return true;
}

static const char *resolve_service(const char *host, const char *service,
				   struct addrinfo **out)
{
	const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
	int rc = getaddrinfo(host, service, &hints, out);

	return rc == 0 ? NULL : gai_strerror(rc);
}

const char *socket_resolve(const char *host, uint16_t port,
			   struct addrinfo **out)
{
	char service[8];

	(void)snprintf(service, sizeof service, "%u", port);
	return resolve_service(host, service, out);
}

const char *socket_resolve_text(const char *address, struct addrinfo **out)
{
	const char *colon = strrchr(address, ':');
	char host[NI_MAXHOST];
	int bracket;

	if (!colon)
		return "the port is missing";
	bracket = address[0] == '[' && colon[-1] == ']';
	(void)snprintf(host, sizeof host, "%.*s",
		       (int)(colon - address) - 2 * bracket, address + bracket);
	return resolve_service(host, colon + 1, out);
}

bool socket_is_loopback(const struct sockaddr *address)
{
	const struct sockaddr_in *v4 = (const void *)address;
	const struct sockaddr_in6 *v6 = (const void *)address;

	if (address->sa_family == AF_INET)
		return ntohl(v4->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
	return IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr);
}

void socket_tune_tcp(int fd)
{
	static const struct {
		int level, name, value;
	} options[] = {
		{ IPPROTO_TCP, TCP_NODELAY, 1 },
		{ SOL_SOCKET, SO_KEEPALIVE, 1 },
		{ IPPROTO_TCP, TCP_KEEPIDLE, 60 },
		{ IPPROTO_TCP, TCP_KEEPINTVL, 10 },
		{ IPPROTO_TCP, TCP_KEEPCNT, 6 },
	};

	for (size_t i = 0; i < ARRAY_LEN(options); i++)
		(void)setsockopt(fd, options[i].level, options[i].name,
				 &options[i].value, sizeof options[i].value);
}

/* No client can connect before listen(), so the socket's mode is never too wide. */
int socket_listen(const struct sockaddr *address, socklen_t len, unsigned mode)
{
	const struct sockaddr_un *local = (const void *)address;
	int fd = socket(address->sa_family,
			SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	int on = 1, error;

	if (fd < 0 ||
	    (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
	     bind(fd, address, len) == 0 &&
	     (address->sa_family != AF_UNIX ||
	      chmod(local->sun_path, mode) == 0) &&
	     listen(fd, SOMAXCONN) == 0))
		return fd;
	error = errno;
	(void)close(fd);
	errno = error;
	return -1;
}

int poll_until(struct pollfd *fds, size_t n, uint64_t deadline_ms)
{
	for (;;) {
		int wait_ms = -1, ready;

		if (deadline_ms != 0) {
			uint64_t now = clock_ms();

			if (now >= deadline_ms)
				return E_TIMEOUT;
			wait_ms = deadline_ms - now < INT_MAX
					  ? (int)(deadline_ms - now)
					  : INT_MAX;
		}
		ready = poll(fds, n, wait_ms);
		if (ready > 0)
			return OK;
		if (ready < 0 && errno != EINTR)
			return E_IO;
	}
}

static int socket_result(ssize_t result, size_t *n)
{
	if (result > 0) {
		*n = (size_t)result;
		return OK;
	}
	if (result == 0 || errno == ECONNRESET || errno == EPIPE)
		return E_CLOSED;
	return errno == EAGAIN || errno == EINTR ? E_AGAIN : E_IO;
}

int socket_recv(int fd, uint8_t *to, size_t room, size_t *n)
{
	return socket_result(recv(fd, to, room, 0), n);
}

int socket_send(int fd, struct bytes data, size_t *n)
{
	return socket_result(send(fd, data.data, data.len, MSG_NOSIGNAL), n);
}
