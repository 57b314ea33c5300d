#include "proxy/listener.h"

#include "base/net/dial.h"
#include "base/sidecar/address.h"
#include "proxy/database_url.h"

#include <errno.h>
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

static void remove_stale_socket(const char *path)
{
	struct stat st;

	if (lstat(path, &st) == 0 && S_ISSOCK(st.st_mode) &&
	    dial_path(path, &(struct dial_options){ 0 }, NULL) == ECONNREFUSED)
		(void)unlink(path);
}

int listener_open(struct listener *l, unsigned mode, struct buf *why)
{
	struct sockaddr_un path;
	struct addrinfo *found;
	const char *error;

	if (l->path) {
		REQUIRE(socket_unix_address(&path, l->path));
		remove_stale_socket(l->path);
		l->fd = socket_listen((struct sockaddr *)&path, sizeof path,
				      mode);
		error = l->fd < 0 ? strerror(errno) : NULL;
	} else if (!(error = socket_resolve(l->host, l->port, &found))) {
		/* "localhost" may resolve to ::1 first; more clients try IPv4. */
		const struct addrinfo *a = found;
		struct sockaddr_in bound = { 0 };
		socklen_t len = sizeof bound;

		REQUIRE(found);
		while (a && a->ai_family != AF_INET)
			a = a->ai_next;
		a = a ? a : found;
		l->remote = !socket_is_loopback(a->ai_addr);
		l->fd = socket_listen(a->ai_addr, a->ai_addrlen, mode);
		error = l->fd < 0 ? strerror(errno) : NULL;
		if (!error && a->ai_family == AF_INET && l->port == 0 &&
		    getsockname(l->fd, (struct sockaddr *)&bound, &len) == 0)
			l->port = ntohs(bound.sin_port);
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
