#include "tc/door/http/server/listen.h"

#include <errno.h>
#include <unistd.h>

#include "base/decimal.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>

struct place {
	int family;
	struct in_addr v4;
	struct in6_addr v6;
	uint16_t port;
};

static bool parse_port(const char *text, uint16_t *port)
{
	uint64_t n;

	if (!decimal_read(bytes_of(text), UINT16_MAX, &n))
		return false;
	*port = (uint16_t)n;
	return true;
}

static bool parse_place(const char *address, struct place *p)
{
	char host[INET6_ADDRSTRLEN + 2];
	const char *colon = strrchr(address, ':');
	size_t len = colon ? (size_t)(colon - address) : 0;

	if (len == 0 || len >= sizeof host || !parse_port(colon + 1, &p->port))
		return false;
	memcpy(host, address, len);
	host[len] = '\0';
	if (strcmp(host, "localhost") == 0) {
		p->family = AF_INET;
		p->v4.s_addr = htonl(INADDR_LOOPBACK);
		return true;
	}
	if (host[0] == '[' && host[len - 1] == ']') {
		host[len - 1] = '\0';
		p->family = AF_INET6;
		return inet_pton(AF_INET6, host + 1, &p->v6) == 1;
	}
	p->family = AF_INET;
	return inet_pton(AF_INET, host, &p->v4) == 1;
}

static bool is_loopback(const struct place *p)
{
	if (p->family == AF_INET)
		return ntohl(p->v4.s_addr) >> 24 == 127;
	return memcmp(&p->v6, &in6addr_loopback, sizeof p->v6) == 0;
}

static int bind_place(int fd, const struct place *p)
{
	struct sockaddr_in v4 = { .sin_family = AF_INET,
				  .sin_port = htons(p->port),
				  .sin_addr = p->v4 };
	struct sockaddr_in6 v6 = { .sin6_family = AF_INET6,
				   .sin6_port = htons(p->port),
				   .sin6_addr = p->v6 };

	if (p->family == AF_INET)
		return bind(fd, (struct sockaddr *)&v4, sizeof v4);
	return bind(fd, (struct sockaddr *)&v6, sizeof v6);
}

static int open_socket(const struct place *p, int backlog)
{
	int fd = socket(p->family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC,
			0);
	int on = 1;

	if (fd < 0)
		return -1;
	if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
	    bind_place(fd, p) == 0 && listen(fd, backlog) == 0)
		return fd;
	on = errno;
	(void)close(fd);
	errno = on;
	return -1;
}

/* What the system made of port 0. */
static int bound_port(int fd, int family, uint16_t *port)
{
	struct sockaddr_in6 name;
	socklen_t len = sizeof name;

	if (getsockname(fd, (struct sockaddr *)&name, &len) < 0)
		return E_IO;
	if (family == AF_INET)
		*port = ntohs(((struct sockaddr_in *)(void *)&name)->sin_port);
	else
		*port = ntohs(name.sin6_port);
	return OK;
}

static int put_name(const struct place *p, char *name, size_t size)
{
	char host[INET6_ADDRSTRLEN];
	bool v6 = p->family == AF_INET6;
	const void *from = v6 ? (const void *)&p->v6 : (const void *)&p->v4;
	struct buf text;
	int rc = E_IO;

	buf_init(&text, &mem_heap);
	if (inet_ntop(p->family, from, host, sizeof host))
		buf_printf(&text, v6 ? "[%s]:%u" : "%s:%u", host, p->port);
	if (buf_error(&text) == OK && text.len > 0 && text.len < size) {
		memcpy(name, buf_text(&text), text.len + 1);
		rc = OK;
	}
	buf_fini(&text);
	return rc;
}

static int find_place(const char *address, struct place *p, struct buf *error)
{
	if (parse_place(address, p))
		return OK;
	buf_printf(error,
		   "\"%s\" is not a valid address for the HTTP "
		   "listener; use one such as 127.0.0.1:7091 or "
		   "[::1]:7091",
		   address);
	return E_INVALID;
}

int http_listen_check(const char *address, struct buf *error)
{
	struct place place;

	return find_place(address, &place, error);
}

int http_listen(const char *address, bool open, int backlog, int *fd,
		char *name, size_t name_size, struct buf *error)
{
	struct place place = { .family = AF_INET };
	int s, rc = find_place(address, &place, error);

	if (rc != OK)
		return rc;
	if (!open && !is_loopback(&place)) {
		buf_printf(
			error,
			"the HTTP listener refuses to listen on %s: other "
			"machines can reach it and nothing is encrypted; " HTTP_LISTEN_ADVICE,
			address);
		return E_DENIED;
	}
	s = open_socket(&place, backlog);
	if (s < 0 || bound_port(s, place.family, &place.port) != OK ||
	    put_name(&place, name, name_size) != OK) {
		buf_printf(error,
			   "the HTTP listener cannot listen on %s: %s; choose "
			   "another port or stop the program that uses it",
			   address, strerror(errno));
		if (s >= 0)
			(void)close(s);
		return E_IO;
	}
	*fd = s;
	return OK;
}
