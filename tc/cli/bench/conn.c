#include "tc/cli/bench/conn.h"

#include "base/bytes.h"
#include "base/net/dial.h"
#include "tc/cli/memory.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/time_types.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <sys/epoll.h>
#include <sys/time.h>

#define SEND_TIMEOUT_S 10
#define FRAME_MAX      (64u << 20)
#define CONNECT_MS     127000 /* the default of Linux */

void conn_init(struct conn *c)
{
	*c = (struct conn){ .fd = -1 };
	buf_init(&c->in, &cli_mem);
	buf_init(&c->out, &cli_mem);
	arena_init(&c->arena, &cli_mem, 0);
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

/* Returns 0 or an errno. */
static int resolve_address(const char *address, struct addrinfo **all)
{
	const char *colon = strrchr(address, ':');

	if (!colon || colon == address || colon[1] == '\0')
		return EINVAL;
	return socket_resolve_text(address, all) ? EHOSTUNREACH : 0;
}

int conn_listen(const char *address)
{
	struct addrinfo *all = NULL;
	int fd = -1, error = resolve_address(address, &all);

	for (const struct addrinfo *a = all; a && fd < 0; a = a->ai_next) {
		fd = socket_listen(a->ai_addr, a->ai_addrlen, 0);
		error = errno;
	}
	if (all)
		freeaddrinfo(all);
	errno = error;
	return fd;
}

int conn_open(struct conn *c, const char *address)
{
	const struct timeval timeout = { .tv_sec = SEND_TIMEOUT_S };
	const struct dial_options o = { .timeout_ms = CONNECT_MS,
					.waits_for_backlog = true };
	const bool ipc = strncmp(address, "ipc://", 6) == 0;
	struct addrinfo *all;
	int error = EINVAL;

	if (ipc) {
		error = dial_path(address + 6, &o, &c->fd);
	} else if (strncmp(address, "tcp://", 6) == 0 &&
		   (error = resolve_address(address + 6, &all)) == 0) {
		error = dial_any(all, &o, &c->fd);
		freeaddrinfo(all);
	}
	errno = error;
	if (error != 0)
		return error == EINVAL ? E_INVALID : E_IO;
	sp_init(&c->sp, ipc ? SP_IPC : SP_TCP, SP_REP, FRAME_MAX);
	(void)fcntl(c->fd, F_SETFL, 0); /* writes block */
	(void)setsockopt(c->fd, SOL_SOCKET, SO_SNDTIMEO, &timeout,
			 sizeof timeout);
	return OK;
}

/* ---- output ---- */

void conn_put_handshake(struct conn *c)
{
	sp_put_hello(&c->out, SP_REQ);
}

void conn_put(struct conn *c, const struct msg *m)
{
	size_t at = sp_put_begin(&c->out, c->sp.transport, m->id);
	int rc = msg_encode(&c->out, m);

	if (rc != OK)
		c->out.error = rc;
	sp_put_end(&c->out, at);
}

void conn_put_body(struct conn *c, uint64_t id, struct bytes body)
{
	size_t at = sp_put_begin(&c->out, c->sp.transport, id);

	buf_put(&c->out, body);
	sp_put_end(&c->out, at);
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

int conn_fill(struct conn *c)
{
	uint8_t block[65536];
	ssize_t n;

	buf_drop_front(&c->in, c->consumed);
	c->consumed = 0;
	do {
		n = recv(c->fd, block, sizeof block, MSG_DONTWAIT);
		if (n > 0)
			buf_put(&c->in, (struct bytes){ block, (size_t)n });
	} while (n == (ssize_t)sizeof block);
	if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR))
		return E_CLOSED;
	return OK;
}

struct bytes conn_unread(const struct conn *c)
{
	struct reader r = reader_of(buf_bytes(&c->in));

	(void)read_raw(&r, c->consumed);
	return read_raw(&r, reader_left(&r));
}

int conn_next(struct conn *c, struct msg *out)
{
	struct bytes body;
	const char *why;
	size_t used;
	int rc = sp_take(&c->sp, conn_unread(c), &used, &body, &why);

	c->consumed += used;
	if (rc != OK)
		return rc == E_AGAIN ? rc : E_CORRUPT;
	arena_reset(&c->arena);
	return msg_decode(out, &c->arena.as_mem, body);
}

int conn_wait(int epoll, struct epoll_event *events, int n, uint64_t wait_us)
{
	struct __kernel_timespec wait = { (int64_t)(wait_us / 1000000),
					  (int64_t)(wait_us % 1000000) * 1000 };
	/* glibc has a wrapper only from 2.35 on. */
	int found = (int)syscall(SYS_epoll_pwait2, epoll, events, n, &wait,
				 NULL, 0UL);

	return found >= 0 || errno != ENOSYS
		       ? found
		       : epoll_wait(epoll, events, n, (int)(wait_us / 1000));
}
