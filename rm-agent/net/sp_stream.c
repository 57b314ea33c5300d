#include "rm-agent/net/sp_stream.h"

#include "base/bytes.h"
#include "base/net/socket.h"

#include <unistd.h>

#define READ_SIZE  65536
#define QUEUED_MAX 65536 /* behind so many unsent bytes, no message is queued */
#define KEPT_MAX                                                               \
	((size_t)4 * READ_SIZE) /* a larger buffer is freed once empty */

static void reset_buffer(struct buf *b)
{
	if (b->cap > KEPT_MAX) {
		buf_fini(b);
		buf_init(b, &mem_heap);
	}
	buf_clear(b);
}

void sp_stream_init(struct sp_stream *s, size_t message_max)
{
	*s = (struct sp_stream){ .fd = -1 };
	sp_init(&s->sp, SP_TCP, SP_REP, message_max);
	buf_init(&s->in, &mem_heap);
	buf_init(&s->out, &mem_heap);
}

void sp_stream_fini(struct sp_stream *s)
{
	sp_stream_close(s);
	buf_fini(&s->in);
	buf_fini(&s->out);
}

void sp_stream_open(struct sp_stream *s, int fd, const struct tls_client *tls,
		    enum sp_transport transport)
{
	REQUIRE(s->fd < 0);
	s->fd = fd;
	s->tls = *tls;
	if (tls->link)
		buf_put(&s->in, buf_bytes(&tls->first));
	sp_init(&s->sp, transport, SP_REP, s->sp.body_max);
	sp_put_hello(&s->out, SP_REQ);
	if (buf_error(&s->out) != OK || buf_error(&s->in) != OK)
		(void)shutdown(fd, SHUT_RDWR);
}

void sp_stream_close(struct sp_stream *s)
{
	tls_client_end(&s->tls);
	if (s->fd >= 0)
		(void)close(s->fd);
	s->fd = -1;
	/* The memory stays: the last message may still be borrowed. */
	buf_clear(&s->in);
	reset_buffer(&s->out);
	s->taken = s->sent = 0;
}

bool sp_stream_ready(const struct sp_stream *s)
{
	return s->fd >= 0 && s->sp.greeted;
}

int sp_stream_read(struct sp_stream *s)
{
	size_t left = s->in.len - s->taken;
	uint8_t *room;
	size_t n = 0;
	int rc;

	if (left == 0)
		reset_buffer(&s->in);
	else
		buf_drop_front(&s->in, s->taken);
	s->taken = 0;
	room = buf_room(&s->in, READ_SIZE);
	if (!room)
		return E_NOMEM;
	rc = s->tls.link ? tls_recv(s->tls.link, room, READ_SIZE, &n)
			 : socket_recv(s->fd, room, READ_SIZE, &n);
	s->in.len = left + n;
	return rc == OK || rc == E_AGAIN ? OK : E_CLOSED;
}

int sp_stream_take(struct sp_stream *s, struct bytes *body, const char **why)
{
	size_t used;
	int rc;

	if (s->taken == s->in.len)
		return E_AGAIN;
	rc = sp_take(
		&s->sp,
		(struct bytes){ s->in.data + s->taken, s->in.len - s->taken },
		&used, body, why);
	s->taken += used;
	return rc;
}

int sp_stream_put(struct sp_stream *s, struct bytes body)
{
	size_t before, begin;

	if (s->out.len >= QUEUED_MAX)
		sp_stream_flush(s);
	if (!sp_stream_ready(s) || s->out.len >= QUEUED_MAX)
		return E_AGAIN;
	before = s->out.len;
	begin = sp_put_begin(&s->out, s->sp.transport, ++s->sp_id);
	buf_put(&s->out, body);
	sp_put_end(&s->out, begin);
	if (buf_error(&s->out) == OK)
		return OK;
	s->out.len = before;
	s->out.error = OK;
	return E_AGAIN;
}

static int send_unsent(struct sp_stream *s)
{
	const struct bytes rest = { s->out.data + s->sent,
				    s->out.len - s->sent };
	size_t n = 0;
	int rc = s->tls.link ? tls_send(s->tls.link, rest, &n)
			     : socket_send(s->fd, rest, &n);

	s->sent += n;
	return rc;
}

void sp_stream_flush(struct sp_stream *s)
{
	int rc;

	if (!sp_stream_has_unsent(s))
		return;
	do /* TLS sends one record at a time */
		rc = send_unsent(s);
	while (rc == OK && sp_stream_has_unsent(s));
	if (rc != OK && rc != E_AGAIN) {
		/* The stream has a gap from here on; make sure that it ends. */
		(void)shutdown(s->fd, SHUT_RDWR);
		s->sent = s->out.len;
	}
	if (!sp_stream_has_unsent(s)) {
		reset_buffer(&s->out);
		s->sent = 0;
	}
}

bool sp_stream_has_unsent(const struct sp_stream *s)
{
	return s->sent < s->out.len;
}
