#include "proxy/my/connection.h"

#include "base/log.h"

/* Reads and writes single messages on both sides. */

#define ER_NET_PACKET_TOO_LARGE 1153

int myproxy_check(struct myproxy *c, int rc)
{
	if (c->broken == OK)
		c->broken = rc;
	return rc;
}

int myproxy_protocol_error(struct myproxy *c, const char *why)
{
	session_count(c->s, COUNT_PROTOCOL_ERRORS);
	LOG_WARN("closing a MySQL connection that cannot be followed",
		 LOG_U("connection", c->s->id), LOG_S("reason", why));
	return myproxy_check(c, E_INVALID);
}

/* ---- from the server ---- */

int myproxy_await_server(struct myproxy *c, size_t n, bool watch_client)
{
	while (c->broken == OK && stream_peek(&c->s->server).len < n) {
		/* A client that has sent its next command must wait. */
		bool watch =
			watch_client && stream_peek(&c->s->client).len == 0;
		int rc = session_pump(c->s,
				      PUMP_SERVER | (watch ? PUMP_CLIENT : 0u));

		if (rc < 0)
			(void)myproxy_check(c, rc);
	}
	return c->broken;
}

static int read_server_packet(struct myproxy *c, struct bytes *payload)
{
	struct stream *server = &c->s->server;
	int rc = c->broken ? c->broken : stream_need(server, MYWIRE_HEADER);
	const uint8_t *packet;

	if (rc != OK)
		return rc;
	payload->len = mywire_length(stream_peek(server).data);
	rc = stream_need(server, MYWIRE_HEADER + payload->len);
	if (rc != OK)
		return rc;
	packet = stream_peek(server).data;
	REQUIRE(packet);
	payload->data = packet + MYWIRE_HEADER;
	c->server_seq = (uint8_t)(packet[3] + 1);
	stream_skip(server, MYWIRE_HEADER + payload->len);
	return OK;
}

int myproxy_read_server(struct myproxy *c, struct bytes *message)
{
	int rc = read_server_packet(c, message);

	if (rc != OK || message->len < MYWIRE_PAYLOAD_MAX)
		return myproxy_check(c, rc);
	buf_clear(&c->joined);
	c->joined.limit = c->s->message_max;
	buf_put(&c->joined, *message);
	while (rc == OK && message->len == MYWIRE_PAYLOAD_MAX) {
		rc = read_server_packet(c, message);
		if (rc == OK) {
			buf_put(&c->joined, *message);
			rc = buf_error(&c->joined);
		}
	}
	*message = buf_bytes(&c->joined);
	return myproxy_check(c, rc);
}

int myproxy_read_part(struct myproxy *c, struct mywire_reply *reply,
		      struct bytes *message, enum mywire_part *part)
{
	struct bytes database;
	int rc = myproxy_read_server(c, message);

	if (rc != OK)
		return rc;
	*part = mywire_reply_next(reply, *message);
	if (*part == MYWIRE_PART_BAD)
		return myproxy_protocol_error(
			c, "the server sent an unexpected packet");
	if (*part == MYWIRE_PART_ERROR) {
		c->status_unsure = true;
		myproxy_note_toggle(c, *message, NULL);
	}
	if (*part == MYWIRE_PART_OK) {
		c->status = reply->ok.status;
		if (c->toggle.is_held)
			c->status |= MYWIRE_AUTOCOMMIT;
		c->status_unsure = false;
		myproxy_note_toggle(c, *message, &reply->ok);
		if (mywire_ok_database(&reply->ok, &database))
			myproxy_set_database(c, database);
	}
	return OK;
}

/* ---- from the client ---- */

static int await_client(struct myproxy *c, size_t n, bool idle)
{
	struct session *s = c->s;

	while (stream_peek(&s->client).len < n) {
		struct bytes unasked = stream_peek(&s->server);
		int rc;

		/* A server speaks unasked only to say why it is closing. */
		if (unasked.len > 0) {
			buf_put(&s->client.out, unasked);
			return E_CLOSED;
		}
		rc = session_pump(s, PUMP_CLIENT | PUMP_SERVER |
					     (idle ? PUMP_IDLE : 0u));
		if (rc < 0)
			return rc;
	}
	return OK;
}

/* Appends one packet to .request. After that has failed, the rest is dropped. */
static int read_client_packet(struct myproxy *c, bool idle, size_t *length)
{
	struct stream *client = &c->s->client;
	int rc = await_client(c, MYWIRE_HEADER, idle);

	if (rc != OK)
		return rc;
	*length = mywire_length(stream_peek(client).data);
	if (stream_peek(client).data[3] != c->client_seq++)
		return myproxy_protocol_error(
			c, "the client's packets are out of order");
	stream_skip(client, MYWIRE_HEADER);
	for (size_t left = *length; left > 0;) {
		struct bytes piece;

		rc = await_client(c, 1, false);
		if (rc != OK)
			return rc;
		piece = stream_peek(client);
		piece.len = piece.len < left ? piece.len : left;
		buf_put(&c->request, piece);
		stream_skip(client, piece.len);
		left -= piece.len;
	}
	return OK;
}

int myproxy_read_client(struct myproxy *c, size_t max, bool idle)
{
	size_t length = 0;
	int rc;

	buf_clear(&c->request);
	c->request.limit = max;
	do {
		rc = read_client_packet(c, idle, &length);
		idle = false;
	} while (rc == OK && length == MYWIRE_PAYLOAD_MAX);
	if (rc != OK)
		return rc == E_AGAIN ? rc : myproxy_check(c, rc);
	if (buf_error(&c->request) != E_LIMIT)
		return myproxy_check(c, buf_error(&c->request));
	/* Not every command has a reply, so the connection ends, as on a server. */
	myproxy_error(
		c, ER_NET_PACKET_TOO_LARGE, "08S01",
		"treaty-proxy: got a packet bigger than %zu bytes; see the setting message_max",
		max);
	myproxy_finish(c);
	return myproxy_protocol_error(c, "the client's message is too long");
}

/* ---- sending ---- */

void myproxy_to_client(struct myproxy *c, struct bytes message)
{
	mywire_put_message(&c->s->client.out, &c->client_seq, message);
	(void)myproxy_check(c, buf_error(&c->s->client.out));
}

void myproxy_to_server(struct myproxy *c, struct bytes message)
{
	if (c->broken != OK || myproxy_spares_command(c, message))
		return;
	c->server_seq = 0;
	mywire_put_message(&c->s->server.out, &c->server_seq, message);
	(void)myproxy_check(c, buf_error(&c->s->server.out));
}

void myproxy_send_own(struct myproxy *c)
{
	c->previous.values[PREVIOUS_ROW_COUNT].overwritten = true;
	(void)myproxy_check(c, buf_error(&c->scratch));
	myproxy_to_server(c, buf_bytes(&c->scratch));
}

void myproxy_send_own_query(struct myproxy *c, struct bytes sql)
{
	buf_clear(&c->scratch);
	mywire_put_query_head(&c->scratch, c->capabilities);
	buf_put(&c->scratch, sql);
	myproxy_send_own(c);
}

void myproxy_send_own_statement_command(struct myproxy *c, uint8_t command,
					uint32_t id)
{
	buf_clear(&c->scratch);
	buf_put_u8(&c->scratch, command);
	mywire_put_int(&c->scratch, id, 4);
	myproxy_send_own(c);
}

/* ---- the end of a reply ---- */

void myproxy_ok(struct myproxy *c)
{
	const struct mywire_ok ok = { .status = myproxy_status(c) };

	buf_clear(&c->last);
	mywire_put_ok(&c->last, &ok);
}

void myproxy_update_ok(struct myproxy *c, uint64_t insert_id, bool more)
{
	const unsigned replaced = MYWIRE_IN_TRANSACTION | MYWIRE_AUTOCOMMIT |
				  MYWIRE_IN_READ_ONLY | MYWIRE_MORE_RESULTS;
	struct mywire_ok ok;
	struct buf old;

	if (!mywire_read_ok(buf_bytes(&c->last), &ok))
		ok = (struct mywire_ok){ 0 };
	ok.status = (uint16_t)((ok.status & ~replaced) | myproxy_status(c) |
			       (more ? MYWIRE_MORE_RESULTS : 0u));
	if (insert_id)
		ok.insert_id = insert_id;
	buf_clear(&c->scratch);
	mywire_put_ok(&c->scratch, &ok);
	old = c->last;
	c->last = c->scratch;
	c->scratch = old;
}

void myproxy_error(struct myproxy *c, unsigned number, const char *sqlstate,
		   const char *format, ...)
{
	struct mywire_error error = { .number = (uint16_t)number };
	va_list args;

	memcpy(error.sqlstate, sqlstate, strnlen(sqlstate, 5));
	buf_clear(&c->last);
	mywire_put_error(&c->last, &error);
	va_start(args, format);
	buf_vprintf(&c->last, format, args);
	va_end(args);
	mywire_diagnostics_begin(&c->diagnostics);
	if (mywire_read_error(buf_bytes(&c->last), &error))
		mywire_diagnostics_add_error(&c->diagnostics, &error);
	previous_note_error(&c->previous);
	c->previous.copied = true;
}

void myproxy_finish(struct myproxy *c)
{
	if (myproxy_check(c, buf_error(&c->last)) == OK && c->last.len > 0 &&
	    !c->mid_row)
		myproxy_to_client(c, buf_bytes(&c->last));
}

bool myproxy_last_is_error(const struct myproxy *c)
{
	return c->last.len > 0 && c->last.data[0] == MYWIRE_ERROR;
}

int64_t myproxy_last_row_count(const struct myproxy *c)
{
	struct mywire_ok ok;

	return mywire_read_ok(buf_bytes(&c->last), &ok) && ok.first == MYWIRE_OK
		       ? (int64_t)ok.affected
		       : -1;
}
