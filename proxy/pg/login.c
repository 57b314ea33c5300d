#include "proxy/pg/connection.h"
#include "proxy/pg/wire/startup.h"

#include "base/log.h"
#include "proxy/proxy.h"

#define TLS_HANDSHAKE 0x16  /* the first byte of a TLS connection */
#define AUTH_MAX      65540 /* the server's limit for a client's message */

/* After a successful stream_need(). */
static uint8_t peek_first_byte(const struct stream *s)
{
	const struct bytes in = stream_peek(s);

	REQUIRE(in.data && in.len > 0);
	return in.data[0];
}

/* ---- towards the server ---- */

static int start_server_tls(struct session *s, struct buf *why)
{
	uint8_t answer;

	buf_put_u32(&s->server.out, PG_STARTUP_MIN);
	buf_put_u32(&s->server.out, PG_CODE_SSL);
	if (stream_need(&s->server, 1) != OK) {
		buf_printf(why, "%s: %s", s->host->name, s->server.why);
		return E_IO;
	}
	answer = peek_first_byte(&s->server);
	stream_skip(&s->server, 1);
	if (answer == 'S')
		return stream_start_tls(&s->server, s->host->tls, why);
	if (answer == 'N' && s->host->tls_mode == UPSTREAM_TLS_PREFER)
		return OK;
	buf_printf(why, "the server %s did not accept TLS", s->host->name);
	return E_DENIED;
}

static int connect_server(struct session *s, struct buf *why)
{
	int rc = session_connect(s, why);

	if (rc != OK || s->host->tls_mode == UPSTREAM_TLS_OFF)
		return rc;
	rc = start_server_tls(s, why);
	if (rc != OK)
		LOG_WARN("TLS to the database failed",
			 LOG_U("connection", s->id),
			 LOG_S("error", buf_text(why)));
	return rc;
}

/* The key is the server's own. The client waits for the connection to close, and
 * then relies on the signal having been sent. */
static void forward_cancel(struct session *s, struct bytes packet)
{
	const uint64_t ticket = at_gate_cancel_ticket();
	const struct bytes key = { packet.data + PG_STARTUP_MIN,
				   packet.len - PG_STARTUP_MIN };
	struct buf why;

	session_announce_cancel(s, key);
	buf_init(&why, &mem_heap);
	if (connect_server(s, &why) == OK) {
		buf_put(&s->server.out, packet);
		while (stream_need(&s->server, 1) == OK)
			stream_skip(&s->server, stream_peek(&s->server).len);
	}
	session_cancel(s, key, ticket);
	buf_fini(&why);
}

/* ---- from the client ---- */

static bool start_client_tls(struct session *s)
{
	struct buf why;
	int rc;

	buf_init(&why, &mem_heap);
	rc = stream_start_tls(&s->client, s->client_tls, &why);
	if (rc != OK)
		LOG_DEBUG("TLS from a client failed",
			  LOG_U("connection", s->id),
			  LOG_S("error", buf_text(&why)));
	buf_fini(&why);
	return rc == OK;
}

static bool reject_packet(struct pg_connection *c, const char *message)
{
	session_count(c->s, COUNT_PROTOCOL_ERRORS);
	pg_send_fatal(c, "08P01", message);
	return false;
}

/* Answers requests for encryption, each at most once, and waits for the packet that
 * follows them. That one stays in the input. */
static bool await_startup(struct pg_connection *c, struct bytes *packet,
			  uint32_t *code)
{
	struct session *s = c->s;
	bool asked_tls = false, asked_gss = false;

	if (stream_need(&s->client, 1) != OK)
		return false;
	if (peek_first_byte(&s->client) == TLS_HANDSHAKE &&
	    !(s->client_tls && start_client_tls(s)))
		return false;
	while (stream_need(&s->client, PG_STARTUP_MIN) == OK) {
		struct reader r = reader_of(stream_peek(&s->client));
		uint32_t len = read_u32(&r);
		bool *asked, accepts;

		*code = read_u32(&r);
		if (len < PG_STARTUP_MIN || len > PG_STARTUP_MAX)
			return reject_packet(
				c, "invalid length of startup packet");
		if (stream_need(&s->client, len) != OK)
			return false;
		*packet = (struct bytes){ stream_peek(&s->client).data, len };
		if (*code != PG_CODE_SSL && *code != PG_CODE_GSS)
			return true;
		asked = *code == PG_CODE_SSL ? &asked_tls : &asked_gss;
		if (*asked || stream_is_tls(&s->client))
			return reject_packet(c,
					     "encryption was requested twice");
		*asked = true;
		stream_skip(&s->client, len);
		if (stream_peek(&s->client).len > 0)
			return reject_packet(
				c,
				"received unencrypted data after a request for encryption");
		accepts = *code == PG_CODE_SSL && s->client_tls;
		buf_put_u8(&s->client.out, accepts ? 'S' : 'N');
		if (accepts && !start_client_tls(s))
			return false;
	}
	return false;
}

static void put_startup(struct session *s, struct bytes packet,
			const struct pg_startup *found)
{
	const struct database_url *url = proxy_command_url(
		s->proxy, s->upstream, found->user,
		found->database.len ? found->database : found->user);

	if (url && url->options)
		pg_startup_add_options(packet, url->options, &s->server.out);
	else
		buf_put(&s->server.out, packet);
}

/* Takes the xid out of the StartupMessage, connects, and sends the rest. */
static bool send_startup(struct pg_connection *c, struct bytes packet)
{
	struct session *s = c->s;
	struct buf rewritten, xid, why;
	struct pg_startup found;

	buf_init(&rewritten, &mem_heap);
	buf_init(&xid, &mem_heap);
	buf_init(&why, &mem_heap);
	if (!pg_startup_rewrite(packet, &rewritten, &xid, &found))
		(void)reject_packet(c, "invalid startup packet layout");
	else if (!pg_has_memory(c, buf_error(&rewritten)) ||
		 !pg_has_memory(c, buf_error(&xid)))
		c->closing = true;
	else if (found.has_xid &&
		 xid_state_set(&s->xid, buf_bytes(&xid), false, &why) != OK)
		pg_send_fatal(c, XID_SQLSTATE, buf_text(&why));
	else if (found.replication &&
		 (xid_state_current(&s->xid) || !xid_state_may_write(&s->xid) ||
		  session_scope(s).respect_locks))
		pg_send_fatal(
			c, "0A000",
			"refused: a replication connection cannot take part in a global transaction; connect it to the database directly");
	else if (connect_server(s, &why) != OK)
		pg_send_fatal(c, "08006", buf_text(&why));
	else
		put_startup(s, buf_bytes(&rewritten), &found);
	c->replication = found.replication;
	session_set_name(s->user, found.user);
	session_set_name(s->database,
			 found.database.len ? found.database : found.user);
	buf_fini(&rewritten);
	buf_fini(&xid);
	buf_fini(&why);
	return !c->closing;
}

/* ---- authentication ---- */

/* Copies the server's messages; true at ReadyForQuery. */
static bool copy_login_replies(struct pg_connection *c)
{
	struct session *s = c->s;
	enum pg_framing framing;
	struct pg_message m;

	while ((framing = pg_frame(stream_peek(&s->server), &m)) ==
	       PG_FRAME_WHOLE) {
		/* libpq rejects an offer of channel binding without TLS. */
		if (m.type == 'R' && !stream_is_tls(&s->client))
			pg_put_without_channel_binding(&s->client.out, m.body);
		else
			buf_put(&s->client.out, pg_message_bytes(&m));
		pg_note_report(c, &m);
		stream_skip(&s->server, m.size);
		if (m.type == 'Z')
			return true;
		c->closing |= m.type == 'E';
	}
	if (framing == PG_FRAME_BAD)
		pg_send_fatal(
			c, "08P01",
			"the database server does not speak PostgreSQL's protocol");
	return false;
}

/* Copies the client's answers. False if another request is next, which waits until
 * the login is complete. */
static bool copy_login_answers(struct pg_connection *c)
{
	struct session *s = c->s;

	for (;;) {
		struct pg_message m;
		enum pg_framing framing = pg_frame(stream_peek(&s->client), &m);

		if (framing == PG_FRAME_NO_HEADER)
			return true;
		if (framing == PG_FRAME_BAD ||
		    (m.type == 'p' && m.size > AUTH_MAX))
			return reject_packet(c, "invalid message length");
		c->closing |= m.type == 'X';
		if (m.type != 'p' || framing == PG_FRAME_PARTIAL)
			return m.type == 'p';
		buf_put(&s->server.out, pg_message_bytes(&m));
		stream_skip(&s->client, m.size);
	}
}

bool pg_login(struct pg_connection *c, const char *refusal)
{
	struct session *s = c->s;
	struct bytes packet = { 0 };
	uint32_t code = 0;

	if (!await_startup(c, &packet, &code))
		return false;
	if (code == PG_CODE_CANCEL) {
		forward_cancel(s, packet);
		/* With input left, TLS would end without the close_notify that libpq wants. */
		stream_skip(&s->client, packet.len);
		return false;
	}
	if (refusal)
		pg_send_fatal(c, "53300", refusal);
	else if (code >> 16 != 3)
		pg_send_fatal(
			c, "0A000",
			"unsupported frontend protocol: treaty-proxy supports version 3");
	else if (s->client_tls_required && !stream_is_tls(&s->client))
		pg_send_fatal(
			c, "28000",
			"treaty-proxy requires TLS; connect with sslmode=require or stricter");
	if (c->closing || !send_startup(c, packet))
		return false;
	stream_skip(&s->client, packet.len);
	while (!copy_login_replies(c)) {
		unsigned sides = copy_login_answers(c)
					 ? PUMP_CLIENT | PUMP_SERVER
					 : PUMP_SERVER;

		if (c->closing || session_pump(s, sides) < 0)
			return false;
	}
	session_logged_in(s);
	return !c->closing;
}
