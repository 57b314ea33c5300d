#include "brokers/relay/rocket/rocket_socket.h"

#include "base/bytes.h"
#include "base/net/dial.h"
#include "base/os/clock.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

static bool set_socket_error(struct rocket_socket *s, const char *why)
{
	(void)snprintf(s->error, sizeof s->error, "%s", why);
	return false;
}

void rocket_socket_init(struct rocket_socket *s)
{
	*s = (struct rocket_socket){ .fd = -1 };
	buf_init(&s->in, &mem_heap);
	buf_init(&s->out, &mem_heap);
}

bool rocket_socket_open(struct rocket_socket *s, const struct address *to)
{
	const struct addrinfo *pick;
	struct addrinfo *all;
	const char *why = socket_resolve(to->host, (uint16_t)to->port, &all);
	int error;

	if (why)
		return set_socket_error(s, why);
	pick = all;
	for (unsigned i = 0; i < s->failures % 64; i++)
		pick = pick->ai_next ? pick->ai_next : all;
	s->opened_ms = clock_ms();
	error = dial_begin(pick->ai_addr, pick->ai_addrlen, NULL, &s->fd);
	freeaddrinfo(all);
	if (error == 0 || error == EINPROGRESS)
		return true;
	s->failures++;
	return set_socket_error(s, strerror(error));
}

void rocket_socket_close(struct rocket_socket *s)
{
	const struct linger reset = { .l_onoff = 1 };

	if (s->fd >= 0) {
		(void)setsockopt(s->fd, SOL_SOCKET, SO_LINGER, &reset,
				 sizeof reset);
		(void)close(s->fd);
		s->failures += !s->connected;
	}
	s->fd = -1;
	s->connected = false;
	s->written = 0;
	buf_fini(&s->in);
	buf_fini(&s->out);
	buf_init(&s->in, &mem_heap);
	buf_init(&s->out, &mem_heap);
}

struct pollfd rocket_socket_poll(const struct rocket_socket *s)
{
	return (struct pollfd){ .fd = s->fd,
				.events = !s->connected || s->out.len > 0
						  ? POLLIN | POLLOUT
						  : POLLIN };
}

bool rocket_socket_flush(struct rocket_socket *s)
{
	if (buf_error(&s->out) != OK)
		return set_socket_error(s, "out of memory");
	while (s->connected && s->written < s->out.len) {
		ssize_t n = send(s->fd, s->out.data + s->written,
				 s->out.len - s->written, MSG_NOSIGNAL);

		if (n < 0)
			return errno == EAGAIN || errno == EINTR ||
			       set_socket_error(s, strerror(errno));
		s->written += (size_t)n;
	}
	if (s->written == s->out.len) {
		buf_clear(&s->out);
		s->written = 0;
	}
	return true;
}

static bool receive(struct rocket_socket *s,
		    void (*on_reply)(void *ctx, const struct rocket_frame *f),
		    void *ctx)
{
	uint8_t chunk[32768];
	ssize_t n = recv(s->fd, chunk, sizeof chunk, 0);
	struct rocket_frame f;
	size_t used = 0;
	int rc;

	if (n < 0)
		return errno == EAGAIN || errno == EINTR ||
		       set_socket_error(s, strerror(errno));
	if (n == 0)
		return set_socket_error(s, "the server closed the connection");
	buf_put(&s->in, (struct bytes){ chunk, (size_t)n });
	rc = buf_error(&s->in);
	while (rc == OK) {
		rc = rocket_read_frame(
			&f, &mem_heap,
			(struct bytes){ s->in.data + used, s->in.len - used });
		if (rc != OK)
			break;
		used += f.size;
		if (f.is_reply)
			on_reply(ctx, &f);
	}
	if (rc != E_AGAIN)
		return set_socket_error(
			s,
			rc == E_NOMEM
				? "out of memory"
				: "the server does not speak RocketMQ's remoting protocol; check the port");
	buf_drop_front(&s->in, used);
	return true;
}

bool rocket_socket_serve(struct rocket_socket *s, short revents,
			 void (*on_reply)(void *ctx,
					  const struct rocket_frame *f),
			 void *ctx)
{
	if (revents == 0)
		return true;
	if (!s->connected) {
		int error = dial_result(s->fd);

		if (error != 0)
			return set_socket_error(s, strerror(error));
		s->connected = true;
	}
	return (revents == POLLOUT || receive(s, on_reply, ctx)) &&
	       rocket_socket_flush(s);
}
