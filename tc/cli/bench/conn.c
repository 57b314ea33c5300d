#include "tc/cli/bench/conn.h"

#include "tc/cli/say.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <unistd.h>

#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>

#define SEND_TIMEOUT_S 10
#define FRAME_MAX      (64u << 20)
#define BACKLOG        1024

static const uint8_t our_hello[] = { 0, 'S', 'P', 0, 0, 48, 0, 0 };
static const uint8_t their_hello[] = { 0, 'S', 'P', 0, 0, 49, 0, 0 };

void conn_init(struct conn *c)
{
	*c = (struct conn){ .fd = -1 };
	buf_init(&c->in, &mem_heap);
	buf_init(&c->out, &mem_heap);
	arena_init(&c->arena, &mem_heap, 0);
}

void conn_fini(struct conn *c)
{
	if (c->fd >= 0)
		(void)close(c->fd);
	c->fd = -1;
	buf_fini(&c->in);
	buf_fini(&c->out);
	arena_fini(&c->arena);
}

/* ---- connecting ---- */

static int open_ipc(const char *path)
{
	struct sockaddr_un sun = { .sun_family = AF_UNIX };
	int fd, error;

	if (strlen(path) >= sizeof sun.sun_path) {
		errno = ENAMETOOLONG;
		return -1;
	}
	memcpy(sun.sun_path, path, strlen(path) + 1);
	fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0 ||
	    connect(fd, (struct sockaddr *)(void *)&sun, sizeof sun) == 0)
		return fd;
	error = errno;
	(void)close(fd);
	errno = error;
	return -1;
}

/* Connects or binds a socket. */
typedef int use_fn(int fd, const struct sockaddr *address, socklen_t len);

static int use_to_listen(int fd, const struct sockaddr *address, socklen_t len)
{
	int on = 1;

	(void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
	return bind(fd, address, len) == 0 ? listen(fd, BACKLOG) : -1;
}

/* "host:port", the host in brackets if it has colons. -1: errno. */
static int open_tcp(const char *text, use_fn *use)
{
	struct addrinfo want = { .ai_socktype = SOCK_STREAM }, *found, *a;
	const char *colon = strrchr(text, ':');
	size_t n = colon ? (size_t)(colon - text) : 0;
	bool bare = n > 2 && text[0] == '[' && text[n - 1] == ']';
	int fd = -1, error = EHOSTUNREACH;
	char host[256];

	if (n == 0 || n >= sizeof host || colon[1] == '\0') {
		errno = EINVAL;
		return -1;
	}
	copy_text(host, sizeof host,
		  (struct bytes){ (const uint8_t *)text + bare,
				  bare ? n - 2 : n });
	if (getaddrinfo(host, colon + 1, &want, &found) != 0) {
		errno = error;
		return -1;
	}
	for (a = found; a && fd < 0; a = a->ai_next) {
		fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
		if (fd < 0 || use(fd, a->ai_addr, a->ai_addrlen) == 0)
			continue;
		error = errno;
		(void)close(fd);
		fd = -1;
	}
	freeaddrinfo(found);
	errno = error;
	return fd;
}

int conn_listen(const char *address)
{
	return open_tcp(address, use_to_listen);
}

int conn_open(struct conn *c, const char *address)
{
	const struct timeval timeout = { .tv_sec = SEND_TIMEOUT_S };
	int on = 1;

	c->ipc = strncmp(address, "ipc://", 6) == 0;
	if (c->ipc)
		c->fd = open_ipc(address + 6);
	else if (strncmp(address, "tcp://", 6) == 0)
		c->fd = open_tcp(address + 6, connect);
	else
		return E_INVALID;
	if (c->fd < 0)
		return errno == EINVAL ? E_INVALID : E_IO;
	if (!c->ipc)
		(void)setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &on,
				 sizeof on);
	(void)setsockopt(c->fd, SOL_SOCKET, SO_SNDTIMEO, &timeout,
			 sizeof timeout);
	return OK;
}

/* ---- output ---- */

void conn_put_handshake(struct conn *c)
{
	buf_put(&c->out, (struct bytes){ our_hello, sizeof our_hello });
}

/* Returns the offset of the length field, for end_body(). */
static size_t put_frame_header(struct conn *c, uint64_t id)
{
	if (c->ipc)
		buf_put_u8(&c->out, 1);
	buf_put_u32(&c->out, 0);
	buf_put_u32(&c->out, 0);
	buf_put_u32(&c->out, 0x80000000u | (uint32_t)id);
	return c->out.len - 8;
}

static void end_body(struct conn *c, size_t at)
{
	if (buf_error(&c->out) == OK)
		buf_set_u32(&c->out, at, (uint32_t)(c->out.len - at - 4));
}

void conn_put(struct conn *c, const struct msg *m)
{
	size_t at = put_frame_header(c, m->id);
	int rc = msg_encode(&c->out, m);

	if (rc != OK)
		c->out.error = rc;
	end_body(c, at);
}

void conn_put_body(struct conn *c, uint64_t id, struct bytes body)
{
	size_t at = put_frame_header(c, id);

	buf_put(&c->out, body);
	end_body(c, at);
}

int conn_flush(struct conn *c)
{
	struct bytes rest = buf_bytes(&c->out);
	int rc = buf_error(&c->out);

	while (rc == OK && rest.len > 0) {
		ssize_t n = send(c->fd, rest.data, rest.len, MSG_NOSIGNAL);

		if (n < 0 && errno != EINTR)
			rc = E_CLOSED;
		rest.data += n > 0 ? n : 0;
		rest.len -= n > 0 ? (size_t)n : 0;
	}
	buf_clear(&c->out);
	return rc;
}

/* ---- input ---- */

static void discard_consumed(struct conn *c)
{
	size_t left = c->in.len - c->consumed;

	if (c->consumed > 0 && left > 0)
		memmove(c->in.data, c->in.data + c->consumed, left);
	c->in.len = left;
	c->consumed = 0;
}

int conn_fill(struct conn *c)
{
	uint8_t block[65536];
	ssize_t n;

	discard_consumed(c);
	do {
		n = recv(c->fd, block, sizeof block, MSG_DONTWAIT);
		if (n > 0)
			buf_put(&c->in, (struct bytes){ block, (size_t)n });
	} while (n == (ssize_t)sizeof block);
	if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR))
		return E_CLOSED;
	return buf_error(&c->in);
}

struct bytes conn_unread(const struct conn *c)
{
	struct reader r = reader_of(buf_bytes(&c->in));

	(void)read_raw(&r, c->consumed);
	return read_raw(&r, reader_left(&r));
}

/* Consumes the peer's 8-byte SP protocol header. */
static int read_handshake(struct conn *c, struct reader *r)
{
	struct bytes hello;

	if (reader_left(r) < sizeof their_hello)
		return E_AGAIN;
	hello = read_raw(r, sizeof their_hello);
	if (memcmp(hello.data, their_hello, sizeof their_hello) != 0)
		return E_CORRUPT;
	c->consumed += sizeof their_hello;
	c->handshake_done = true;
	return OK;
}

int conn_next(struct conn *c, struct msg *out)
{
	struct reader r = reader_of(buf_bytes(&c->in));
	struct bytes body;
	uint64_t len;
	int rc;

	(void)read_raw(&r, c->consumed);
	rc = c->handshake_done ? OK : read_handshake(c, &r);
	if (rc != OK)
		return rc;
	if (c->ipc)
		(void)read_u8(&r);
	len = read_u64(&r);
	if (r.failed)
		return E_AGAIN;
	if (len < 4 || len > FRAME_MAX)
		return E_CORRUPT;
	if (reader_left(&r) < len)
		return E_AGAIN;
	(void)read_u32(&r);
	body = read_raw(&r, (size_t)len - 4);
	c->consumed = c->in.len - reader_left(&r);
	arena_reset(&c->arena);
	return msg_decode(out, &c->arena.as_mem, body);
}

int conn_wait(int epoll, struct epoll_event *events, int n, uint64_t wait_us)
{
	struct timespec wait = { (time_t)(wait_us / 1000000),
				 (long)(wait_us % 1000000) * 1000 };
	int found = epoll_pwait2(epoll, events, n, &wait, NULL);

	return found >= 0 || errno != ENOSYS
		       ? found
		       : epoll_wait(epoll, events, n, (int)(wait_us / 1000));
}
