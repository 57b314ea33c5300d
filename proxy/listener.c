#include "proxy/listener.h"

#include "base/sidecar/address.h"
#include "proxy/database_url.h"
#include "proxy/socket.h"

#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define SOCKET_FLAGS (SOCK_NONBLOCK | SOCK_CLOEXEC)

int listener_parse(struct listener *out, struct arena *arena, const char *url,
		   struct buf *why)
{
	struct sockaddr_un path;
	struct address address;
	const char *rest;
	struct buf text;

	*out = (struct listener){ .url = url, .fd = -1 };
	rest = database_url_scheme(url, &out->dialect);
	if (rest && *rest == '/') {
		out->path = rest;
		if (socket_unix_address(&path, rest))
			return OK;
		buf_printf(why,
			   "listen: the path %s is too long for a Unix socket",
			   rest);
		return E_INVALID;
	}
	buf_init(&text, &arena->as_mem);
	if (rest && !strchr(rest, ','))
		buf_printf(&text, "%s%s", *rest == ':' ? "127.0.0.1" : "",
			   rest);
	rest = buf_text(&text);
	if (!address_read(&address, &rest)) {
		buf_put_text(
			why,
			"listen must be postgresql://HOST:PORT, mysql://HOST:PORT, "
			"postgresql:///PATH or mysql:///PATH, without a user or a database");
		return E_INVALID;
	}
	out->host = arena_text(arena, bytes_of(address.host));
	out->port = (uint16_t)address.port;
	return out->host ? OK : E_NOMEM;
}

static void remove_stale_socket(const struct sockaddr_un *address)
{
	struct stat st;
	int fd;

	if (lstat(address->sun_path, &st) != 0 || !S_ISSOCK(st.st_mode))
		return;
	fd = socket(AF_UNIX, SOCK_STREAM | SOCKET_FLAGS, 0);
	if (fd < 0)
		return;
	if (connect(fd, (const struct sockaddr *)address, sizeof *address) !=
		    0 &&
	    errno == ECONNREFUSED)
		(void)unlink(address->sun_path);
	(void)close(fd);
}

/* Returns the error, or NULL. Nobody can connect before listen(), so the socket's
 * mode is never too wide. */
static const char *bind_and_listen(struct listener *l,
				   const struct sockaddr *address,
				   socklen_t len, unsigned mode)
{
	int on = 1,
	    fd = socket(address->sa_family, SOCK_STREAM | SOCKET_FLAGS, 0);
	const char *error;

	if (fd >= 0 &&
	    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
	    bind(fd, address, len) == 0 &&
	    (!l->path || chmod(l->path, mode) == 0) &&
	    listen(fd, SOMAXCONN) == 0) {
		struct sockaddr_in bound = { 0 };

		len = sizeof bound;
		if (address->sa_family == AF_INET && l->port == 0 &&
		    getsockname(fd, (struct sockaddr *)&bound, &len) == 0)
			l->port = ntohs(bound.sin_port);
		l->fd = fd;
		return NULL;
	}
	error = strerror(errno);
	if (fd >= 0)
		(void)close(fd);
	return error;
}

int listener_open(struct listener *l, unsigned mode, struct buf *why)
{
	struct sockaddr_un path;
	struct addrinfo *found;
	const char *error;

	if (l->path) {
		REQUIRE(socket_unix_address(&path, l->path));
		remove_stale_socket(&path);
		error = bind_and_listen(l, (struct sockaddr *)&path,
					sizeof path, mode);
	} else if (!(error = socket_resolve(l->host, l->port, &found))) {
		/* "localhost" may resolve to ::1 first; more clients try IPv4. */
		const struct addrinfo *a = found;

		while (a && a->ai_family != AF_INET)
			a = a->ai_next;
		a = a ? a : found;
		l->remote = !socket_is_loopback(a->ai_addr);
		error = bind_and_listen(l, a->ai_addr, a->ai_addrlen, mode);
		freeaddrinfo(found);
	}
	if (!error)
		return OK;
	buf_printf(why, "cannot listen on %s: %s", l->url, error);
	return E_IO;
}

void listener_close(struct listener *l)
{
	if (l->fd < 0)
		return;
	if (l->path)
		(void)unlink(l->path);
	(void)close(l->fd);
	l->fd = -1;
}

int listener_accept(const struct listener *l, char *peer, size_t peer_size)
{
	struct sockaddr_storage from;
	socklen_t len = sizeof from;
	int fd = accept4(l->fd, (struct sockaddr *)&from, &len, SOCKET_FLAGS);
	char host[INET6_ADDRSTRLEN], port[8];

	if (fd < 0)
		return -1;
	(void)snprintf(peer, peer_size, "local");
	if (l->path)
		return fd;
	socket_tune_tcp(fd);
	if (getnameinfo((struct sockaddr *)&from, len, host, sizeof host, port,
			sizeof port, NI_NUMERICHOST | NI_NUMERICSERV) == 0)
		(void)snprintf(peer, peer_size, "%s:%s", host, port);
	return fd;
}
