#include "proxy/stream.h"

#include "base/bytes.h"
#include "base/net/link.h"

#include <unistd.h>

/* The input buffer starts small, and grows to BULK while reads fill it. */
#define INPUT_MIN ((size_t)4096)
#define BULK      ((size_t)65536)

void stream_init(struct stream *s, int fd, size_t limit)
{
	*s = (struct stream){ .fd = fd, .limit = limit, .why = "no error" };
	buf_init(&s->out, &mem_heap);
}

void stream_fini(struct stream *s)
{
	tls_link_free(s->tls);
	if (s->fd >= 0)
		(void)close(s->fd);
	mem_free(&mem_heap, s->in);
	buf_fini(&s->out);
	stream_init(s, -1, s->limit);
}

int stream_fail(struct stream *s, int error)
{
	if (s->error != OK)
		return s->error;
	s->error = error;
	s->why = error == E_CLOSED    ? "the peer closed the connection"
		 : error == E_TIMEOUT ? "the peer did not respond in time"
		 : error == E_LIMIT   ? "a message is longer than message_max"
		 : error == E_NOMEM   ? "out of memory"
				      : "the connection failed";
	return error;
}

void stream_trim(struct stream *s)
{
	if (s->in_at == s->in_end) {
		mem_free(&mem_heap, s->in);
		s->in = NULL;
		s->in_at = s->in_end = s->in_cap = 0;
		s->in_was_full = false;
	}
	if (s->out.len == 0 && buf_error(&s->out) == OK) {
		buf_fini(&s->out);
		buf_init(&s->out, &mem_heap);
	}
}

/* ---- without blocking ---- */

/* Leaves at least a quarter of the buffer free, so that copying stays linear. The
 * buffer grows with the bytes that arrive, never with a length that a peer claims. */
static int make_input_room(struct stream *s)
{
	size_t held = s->in_end - s->in_at, cap = s->in_cap;
	uint8_t *to = s->in;

	if (held == 0)
		s->in_at = s->in_end = 0;
	if (cap == 0)
		cap = INPUT_MIN;
	else if (held > cap - cap / 4 || (s->in_was_full && cap < BULK))
		cap *= 2;
	else if (cap - s->in_end >= cap / 4)
		return OK;
	if (cap != s->in_cap)
		to = mem_alloc(&mem_heap, cap);
	if (!to)
		return E_NOMEM;
	if (held > 0)
		memmove(to, s->in + s->in_at, held);
	if (to != s->in)
		mem_free(&mem_heap, s->in);
	s->in = to;
	s->in_cap = cap;
	s->in_at = 0;
	s->in_end = held;
	return OK;
}

bool stream_supply(struct stream *s, struct bytes data)
{
	REQUIRE(s->in_at == s->in_end && data.len <= INPUT_MIN);
	if (s->error != OK || make_input_room(s) != OK)
		return false;
	memcpy(s->in + s->in_end, data.data, data.len);
	s->in_end += data.len;
	return true;
}

static bool input_is_full(const struct stream *s)
{
	return s->in_end - s->in_at >= s->limit;
}

bool stream_read(struct stream *s)
{
	size_t n = 0, room;
	int rc;

	if (s->error != OK)
		return false;
	rc = input_is_full(s) ? E_LIMIT : make_input_room(s);
	room = s->in_cap - s->in_end;
	if (rc == OK && s->tls)
		rc = tls_recv(s->tls, s->in + s->in_end, room, &n);
	else if (rc == OK)
		rc = socket_recv(s->fd, s->in + s->in_end, room, &n);
	if (rc != OK && rc != E_AGAIN)
		(void)stream_fail(s, rc);
	s->in_end += n;
	s->in_was_full = n > 0 && n == room;
	s->fresh |= n > 0;
	return n > 0;
}

void stream_write(struct stream *s)
{
	int rc = s->error != OK ? s->error : buf_error(&s->out);

	while (rc == OK && stream_unsent(s) > 0) {
		struct bytes rest = { s->out.data + s->out_at,
				      stream_unsent(s) };
		size_t n = 0;

		rc = s->tls ? tls_send(s->tls, rest, &n)
			    : socket_send(s->fd, rest, &n);
		s->out_at += n;
	}
	if (rc == E_AGAIN) {
		if (s->out_at >= stream_unsent(s)) {
			buf_drop_front(&s->out, s->out_at);
			s->out_at = 0;
		}
		return;
	}
	if (rc != OK) {
		/* A server that closes has often sent an error first. */
		while (rc == E_CLOSED && !input_is_full(s) && stream_read(s))
			continue;
		(void)stream_fail(s, rc);
	}
	buf_clear(&s->out);
	s->out_at = 0;
}

bool stream_has_hidden_input(const struct stream *s)
{
	return s->tls && s->error == OK && tls_pending(s->tls);
}

bool stream_peer_gone(const struct stream *s)
{
	struct pollfd p = { .fd = s->fd, .events = POLLRDHUP };

	return s->error != OK || poll(&p, 1, 0) > 0;
}

/* ---- blocking ---- */

/* Waits for the socket once, and reads if it is readable. */
static void await_socket(struct stream *s, bool wants_input)
{
	struct pollfd p = { .fd = s->fd };
	int rc;

	if (wants_input && stream_has_hidden_input(s)) {
		(void)stream_read(s);
		return;
	}
	p.events = (short)((wants_input ? POLLIN : 0) |
			   (stream_unsent(s) > 0 ? POLLOUT : 0));
	rc = s->fd < 0 ? E_CLOSED : poll_until(&p, 1, s->deadline_ms);
	if (rc != OK)
		(void)stream_fail(s, rc);
	else if (wants_input && (p.revents & ~POLLOUT))
		(void)stream_read(s);
}

int stream_need(struct stream *s, size_t n)
{
	/* The stream stays usable, so that the protocol can send its error. */
	if (n > s->limit)
		return E_LIMIT;
	while (s->in_end - s->in_at < n) {
		if (s->error != OK)
			return s->error;
		stream_write(s);
		if (s->error == OK)
			await_socket(s, true);
	}
	return OK;
}

int stream_flush(struct stream *s)
{
	for (stream_write(s); stream_unsent(s) > 0; stream_write(s))
		await_socket(s, !input_is_full(s));
	return s->error;
}

int stream_move(struct stream *from, struct stream *to, size_t n)
{
	while (n > 0) {
		int rc =
			to && stream_unsent(to) >= BULK ? stream_flush(to) : OK;
		struct bytes part;

		if (rc == OK)
			rc = stream_need(from, 1);
		if (rc != OK)
			return rc;
		part = stream_peek(from);
		part.len = part.len < n ? part.len : n;
		if (to)
			buf_put(&to->out, part);
		stream_skip(from, part.len);
		n -= part.len;
	}
	return to ? buf_error(&to->out) : OK;
}

int stream_start_tls(struct stream *s, const struct tls_config *config,
		     struct buf *why)
{
	struct pollfd p = { .fd = s->fd };
	size_t why_len = why->len;
	int rc = stream_flush(s);

	REQUIRE(!s->tls);
	if (rc == OK && stream_peek(s).len > 0 &&
	    !tls_config_is_listener(config)) {
		buf_put_text(
			why,
			"the server sent unencrypted data before the TLS handshake");
		rc = E_DENIED;
	}
	if (rc == OK) {
		s->tls = tls_link_new(config, s->fd, stream_peek(s));
		rc = s->tls ? E_AGAIN : E_NOMEM;
	}
	s->in_at = s->in_end;
	while (rc == E_AGAIN) {
		rc = tls_handshake(s->tls, &p.events, why);
		if (rc == E_AGAIN && poll_until(&p, 1, s->deadline_ms) != OK)
			rc = E_TIMEOUT;
	}
	if (rc == OK)
		return OK;
	(void)stream_fail(s, rc);
	if (why->len == why_len)
		buf_printf(why, "the TLS handshake failed: %s", s->why);
	return rc;
}
