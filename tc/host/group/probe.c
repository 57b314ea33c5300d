#include "tc/host/group/probe.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <sys/un.h>
#include <unistd.h>

#define RESOLVE_RETRY_MS 60000

static void set_path(struct probe *p, const char *path)
{
	struct sockaddr_un *un = (struct sockaddr_un *)(void *)&p->to;
	size_t n = strlen(path);

	if (n == 0 || n >= sizeof un->sun_path)
		return;
	un->sun_family = AF_UNIX;
	memcpy(un->sun_path, path, n + 1);
	p->len = sizeof *un;
}

/* Modifies `host`. */
static void set_host(struct probe *p, char *host)
{
	const struct addrinfo hints = { .ai_flags = AI_NUMERICSERV,
					.ai_socktype = SOCK_STREAM };
	char *colon = strrchr(host, ':');
	struct addrinfo *found;

	if (!colon)
		return;
	*colon = '\0';
	if (host[0] == '[' && colon[-1] == ']') {
		colon[-1] = '\0';
		host++;
	}
	if (getaddrinfo(host, colon + 1, &hints, &found) != 0)
		return;
	if (found->ai_addrlen <= sizeof p->to) {
		memcpy(&p->to, found->ai_addr, found->ai_addrlen);
		p->len = found->ai_addrlen;
	}
	freeaddrinfo(found);
}

void probe_set(struct probe *p, struct bytes address, uint64_t now_ms)
{
	char text[sizeof p->address] = "";

	if (address.len >= sizeof text ||
	    (bytes_equal(bytes_of(p->address), address) &&
	     (p->len > 0 || now_ms < p->resolve_due_ms)))
		return;
	*p = (struct probe){ .resolve_due_ms = now_ms + RESOLVE_RETRY_MS };
	if (address.len == 0)
		return;
	memcpy(p->address, address.data, address.len);
	memcpy(text, p->address, sizeof text);
	if (strncmp(text, "ipc://", 6) == 0)
		set_path(p, text + 6);
	else if (strncmp(text, "tcp://", 6) == 0 ||
		 strncmp(text, "tls://", 6) == 0)
		set_host(p, text + 6);
}

bool probe_refused(const struct probe *p, int timeout_ms)
{
	int fd, err = 0;
	socklen_t len = sizeof err;

	if (p->len == 0)
		return false;
	fd = socket(p->to.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC,
		    0);
	if (fd < 0)
		return false;
	if (connect(fd, (const struct sockaddr *)&p->to, p->len) != 0)
		err = errno;
	if (err == EINPROGRESS) {
		struct pollfd wait = { .fd = fd, .events = POLLOUT };

		err = 0;
		if (poll(&wait, 1, timeout_ms) == 1)
			(void)getsockopt(fd, SOL_SOCKET, SO_ERROR, &err, &len);
	}
	(void)close(fd);
	/* A clean shutdown removes the socket file. */
	return err == ECONNREFUSED || err == ENOENT;
}
