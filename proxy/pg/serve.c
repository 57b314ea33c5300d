/* The main loop of a PostgreSQL connection. */

#include "base/os/clock.h"
#include "proxy/pg/request.h"
#include "proxy/protocol.h"

#include <poll.h>
#include <stdio.h>

/* Above this, the client must read before the proxy answers more by itself. */
#define UNSENT_MAX ((size_t)1 << 20)
/* How long the client may pause within a message that is being discarded. */
#define DISCARD_PAUSE_MS 2000

/* Copies what has arrived of a CopyData, whose size is not limited. */
static enum pg_step copy_data(struct pg_connection *c)
{
	struct bytes part = stream_peek(&c->s->client);

	if (part.len > c->client_left)
		part.len = c->client_left;
	buf_put(&c->s->server.out, part);
	stream_skip(&c->s->client, part.len);
	c->client_left -= part.len;
	return c->client_left > 0 ? PG_STEP_INPUT : PG_STEP_DONE;
}

static bool belongs_to_copy(uint8_t type)
{
	return type == 'd' || type == 'c' || type == 'f' || type == 'H' ||
	       type == 'S';
}

/* Whether the request of this type (0: none has arrived) must wait for replies. */
static bool must_wait(struct pg_connection *c, uint8_t type)
{
	struct buf *out = &c->s->server.out;

	if (!c->resting)
		return false;
	if (c->tracker.copy_in) {
		if (type == 0 || belongs_to_copy(type))
			return false;
		/* The server waits for data, and would end the session at this. */
		pg_send_fatal(c, "08P01",
			      "unexpected message during COPY from stdin");
		return true;
	}
	if (!pg_has_memory(c, pg_tracker_rest(&c->tracker, out)) ||
	    !pg_at_rest(c))
		return true;
	c->resting = false;
	pg_release_error(c);
	if (c->owes_ready)
		pg_end_group(c);
	return false;
}

/* libpq reports no error from a connection that closes while it is still sending. */
static void discard_message(struct stream *client, size_t size)
{
	while (size > 0) {
		struct pollfd input = { .fd = client->fd, .events = POLLIN };
		size_t n = stream_peek(client).len;

		n = n < size ? n : size;
		stream_skip(client, n);
		size -= n;
		if (size > 0 && !stream_read(client) &&
		    (client->error != OK ||
		     poll_until(&input, 1, clock_ms() + DISCARD_PAUSE_MS) !=
			     OK))
			return;
	}
}

static void reject_size(struct pg_connection *c, enum pg_framing framing,
			size_t size)
{
	char message[160];

	(void)snprintf(
		message, sizeof message,
		"a message of %zu bytes is longer than message_max of treaty-proxy, which is %zu; raise that setting",
		size, c->s->message_max);
	session_count(c->s, COUNT_PROTOCOL_ERRORS);
	if (framing == PG_FRAME_BAD) {
		pg_send_fatal(c, "08P01", "invalid message length");
		return;
	}
	discard_message(&c->s->client, size);
	pg_send_fatal(c, "54000", message);
}

static enum pg_step take_request(struct pg_connection *c)
{
	struct session *s = c->s;
	enum pg_framing framing;
	struct pg_message m;

	if (c->client_left > 0)
		return copy_data(c);
	framing = pg_frame(stream_peek(&s->client), &m);
	if (must_wait(c, m.type))
		return PG_STEP_REST;
	if (framing == PG_FRAME_NO_HEADER)
		return PG_STEP_INPUT;
	if (m.type == 'd') {
		c->client_left = m.size;
		return PG_STEP_DONE;
	}
	if (framing == PG_FRAME_BAD || m.size > s->message_max) {
		if (c->tracker.copy_in || pg_at_rest(c))
			reject_size(c, framing, m.size);
		c->resting = true;
		return PG_STEP_DONE;
	}
	if (framing == PG_FRAME_PARTIAL)
		return PG_STEP_INPUT;
	session_await_cancels(s);
	switch (pg_handle_request(c, &m)) {
	case PG_STEP_INPUT:
		return PG_STEP_INPUT;
	case PG_STEP_REST:
		c->resting = c->intervened = true;
		break;
	case PG_STEP_DONE:
		break;
	}
	if (c->intervened && stream_unsent(&s->client) > UNSENT_MAX)
		c->closing |= stream_flush(&s->client) != OK;
	return PG_STEP_DONE;
}

static void serve_requests(struct pg_connection *c)
{
	struct session *s = c->s;

	while (!c->closing) {
		enum pg_step step = PG_STEP_DONE;
		unsigned sides = PUMP_SERVER;
		int rc;

		pg_copy_replies(c);
		while (step == PG_STEP_DONE && !c->closing)
			step = take_request(c);
		if (c->closing)
			return;
		/* The engine may have read more than its own replies. */
		if (pg_at_rest(c))
			pg_copy_replies(c);
		if (step == PG_STEP_INPUT)
			sides |= PUMP_CLIENT;
		if (pg_at_rest(c) && c->tracker.status == 'I' &&
		    !c->intervened && !c->held &&
		    stream_peek(&s->client).len == 0)
			sides |= PUMP_IDLE;
		rc = session_pump(s, sides);
		if (rc == E_AGAIN)
			pg_send_fatal(
				c, "57P01",
				"terminating connection because treaty-proxy is stopping");
		c->closing |= rc < 0;
	}
}

static void pg_serve(struct session *s)
{
	struct pg_connection c = { .s = s };

	if (pg_tracker_init(&c.tracker, &mem_heap) != OK)
		return;
	buf_init(&c.held_error, &mem_heap);
	if (pg_login(&c, NULL) &&
	    pg_has_memory(&c, session_open_gate(s, pg_open_db, &c)))
		serve_requests(&c);
	/* The server rolls back and frees statements when its connection closes. */
	c.closing = true;
	session_close_gate(s);
	pg_statement_release(c.held);
	buf_fini(&c.held_error);
	pg_tracker_fini(&c.tracker);
}

static void pg_turn_away(struct session *s, const char *message)
{
	struct pg_connection c = { .s = s };

	(void)pg_login(&c, message);
}

const struct protocol pg_protocol = { .serve = pg_serve,
				      .refuse = pg_turn_away };
