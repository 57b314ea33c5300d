#include "rm-agent/session/seata/bridge_impl.h"

/* The server closes a connection that is idle for 15 s. */
#define PING_MS            5000
#define RECEIVE_TIMEOUT_MS 15000

/* The Seata client version whose protocol the bridge implements. */
#define CLIENT_VERSION BYTES("2.0.0")

bool bridge_server_is_registered(const struct bridge_server *s)
{
	return s->conns[BRIDGE_TM].registered && s->conns[BRIDGE_RM].registered;
}

/* The top bit is reserved for status polls. */
uint32_t bridge_next_frame_id(struct bridge *b)
{
	b->last_frame = (b->last_frame + 1) & INT32_MAX;
	return b->last_frame ? b->last_frame : ++b->last_frame;
}

void bridge_conn_send(struct bridge_conn *conn, enum seata_kind kind,
		      uint32_t id, struct bytes body, uint64_t now_ms)
{
	const struct seata_frame head = {
		.version = 1, .kind = kind, .codec = SEATA_CODEC, .id = id
	};
	size_t begin = seata_frame_begin(&conn->out, &head);

	buf_put(&conn->out, body);
	conn->broken = conn->broken || buf_error(&conn->out) != OK;
	if (!conn->broken)
		seata_frame_end(&conn->out, begin);
	conn->sent_ms = now_ms;
}

/* ---- registration ---- */

static int build_tm_registration(struct bridge *b, struct bridge_conn *conn,
				 struct seata_msg *m, struct buf *extra,
				 const char **why)
{
	int rc = b->config.put_credentials(b->config.ctx, conn->ip, extra, why);

	m->type = SEATA_JOIN_TM;
	m->extra = buf_bytes(extra);
	return rc;
}

static void report_rejection(struct bridge *b, int err, const char *why)
{
	for (size_t i = 0; i < b->config.servers; i++)
		if (bridge_server_is_registered(&b->servers[i]))
			return;
	(void)!bridge_enqueue(b, &(struct msg){ .type = MSG_BYE,
						.err = (uint64_t)-err,
						.text = bytes_of(why) });
}

static void send_registration(struct bridge *b, struct bridge_conn *conn,
			      enum bridge_role role, uint64_t now_ms)
{
	struct seata_msg m = { .type = SEATA_JOIN_RM,
			       .version = CLIENT_VERSION,
			       .application = bytes_of(b->application),
			       .group = BYTES(BRIDGE_GROUP) };
	struct buf extra, body;
	const char *why = "out of memory";
	int rc = OK;

	buf_init(&extra, b->mem);
	buf_init(&body, b->mem);
	if (role == BRIDGE_TM)
		rc = build_tm_registration(b, conn, &m, &extra, &why);
	else
		m.resources = buf_bytes(&b->resources);
	if (rc == OK)
		rc = seata_msg_put(&body, 1, &m);
	if (rc == OK) {
		conn->registration_id = bridge_next_frame_id(b);
		conn->sent_revision = b->resources_revision;
		bridge_conn_send(conn, SEATA_REQUEST, conn->registration_id,
				 buf_bytes(&body), now_ms);
	} else {
		conn->broken = true;
		report_rejection(b, rc, why);
	}
	buf_fini(&extra);
	buf_fini(&body);
}

void bridge_conns_register(struct bridge *b, uint64_t now_ms)
{
	for (size_t i = 0; i < b->config.servers; i++) {
		struct bridge_conn *tm = &b->servers[i].conns[BRIDGE_TM];
		struct bridge_conn *rm = &b->servers[i].conns[BRIDGE_RM];

		if (tm->registered && rm->open && !rm->broken &&
		    b->resources_revision > 0 &&
		    rm->sent_revision != b->resources_revision)
			send_registration(b, rm, BRIDGE_RM, now_ms);
	}
}

static void on_registration_reply(struct bridge *b, struct bridge_conn *conn,
				  const struct seata_msg *m, uint64_t now_ms)
{
	conn->registration_id = 0;
	if (!m->yes) {
		conn->broken = true;
		report_rejection(
			b, E_DENIED,
			"Seata's server does not let this application in; does "
			"it need a key (option key_file)?");
		return;
	}
	conn->registered = true;
	conn->acked_revision = conn->sent_revision;
	bridge_conns_register(b, now_ms);
	bridge_welcome(b);
}

/* ---- connections ---- */

/* A host name may now resolve to another server. Its address serves as its name until an
 * xid shows the real one. */
static void set_peer_address(struct bridge_server *s, const char *peer)
{
	if (strncmp(s->peer, peer, sizeof s->peer - 1) == 0)
		return;
	memset(s->peer, 0, sizeof s->peer);
	memcpy(s->peer, peer, strnlen(peer, sizeof s->peer - 1));
	memcpy(s->name, s->peer, sizeof s->name);
}

void bridge_open(struct bridge *b, size_t server, enum bridge_role role,
		 const char *name, const char *ip, uint64_t now_ms)
{
	struct bridge_server *s = &b->servers[server];
	struct bridge_conn *conn = &s->conns[role];

	REQUIRE(!conn->open);
	conn->open = true;
	conn->generation++;
	conn->received_ms = now_ms;
	memset(conn->ip, 0, sizeof conn->ip);
	memcpy(conn->ip, ip, strnlen(ip, sizeof conn->ip - 1));
	if (role == BRIDGE_TM) {
		set_peer_address(s, name);
		send_registration(b, conn, role, now_ms);
	} else {
		bridge_conns_register(b, now_ms);
	}
}

void bridge_closed(struct bridge *b, size_t server, enum bridge_role role)
{
	struct bridge_conn *conn = &b->servers[server].conns[role];
	bool was_registered = bridge_server_is_registered(&b->servers[server]);

	buf_clear(&conn->out);
	conn->open = conn->broken = conn->registered = false;
	conn->registration_id = 0;
	conn->sent_revision = conn->acked_revision = 0;
	conn->sent = 0;
	bridge_requests_on_close(b, server, role);
	/* If this fails, the session notices by its timeout. */
	if (was_registered)
		(void)!bridge_enqueue(
			b, &(struct msg){ .type = MSG_HELLO_WANTED });
}

struct bytes bridge_out(const struct bridge *b, size_t server,
			enum bridge_role role)
{
	const struct bridge_conn *conn = &b->servers[server].conns[role];
	struct bytes out = buf_bytes(&conn->out);

	if (conn->sent > 0) {
		out.data += conn->sent;
		out.len -= conn->sent;
	}
	return out;
}

void bridge_sent(struct bridge *b, size_t server, enum bridge_role role,
		 size_t n)
{
	struct bridge_conn *conn = &b->servers[server].conns[role];

	conn->sent += n;
	REQUIRE(conn->sent <= conn->out.len);
	if (conn->sent == conn->out.len) {
		buf_clear(&conn->out);
		conn->sent = 0;
	}
}

bool bridge_is_broken(const struct bridge *b, size_t server,
		      enum bridge_role role)
{
	return b->servers[server].conns[role].broken;
}

/* ---- input ---- */

static int reject_frame(int err, const char **why, const char *text)
{
	*why = text;
	return err;
}

static int receive_message(struct bridge *b, size_t server,
			   enum bridge_role role, const struct seata_frame *f,
			   uint64_t now_ms, const char **why)
{
	struct bridge_conn *conn = &b->servers[server].conns[role];
	struct reader r = reader_of(f->body);
	struct seata_msg m;

	if (f->codec != SEATA_CODEC || f->compressor != 0)
		return reject_frame(
			E_UNSUPPORTED, why,
			"Seata's server must have transport.serialization "
			"= seata and transport.compressor = none");
	if (seata_msg_take(&r, f->version, &m) != OK)
		return f->kind == SEATA_ANSWER
			       ? reject_frame(E_INVALID, why,
					      "an answer that cannot be read")
			       : OK; /* a newer server's request */
	if (f->kind != SEATA_ANSWER)
		bridge_on_command(b, server, f->id, &m, now_ms);
	else if (conn->registration_id && f->id == conn->registration_id)
		on_registration_reply(b, conn, &m, now_ms);
	else
		bridge_request_on_reply(b, server, f->id, &m, now_ms);
	return OK;
}

int bridge_receive(struct bridge *b, size_t server, enum bridge_role role,
		   struct bytes in, size_t *used, uint64_t now_ms,
		   const char **why)
{
	struct bridge_conn *conn = &b->servers[server].conns[role];
	struct seata_frame f;
	size_t n;
	int rc = OK;

	*used = 0;
	conn->received_ms = now_ms;
	while (rc == OK && *used < in.len) {
		struct bytes rest = { in.data + *used, in.len - *used };

		rc = seata_frame_take(rest, b->config.message_max, &n, &f, why);
		if (rc != OK)
			break;
		*used += n;
		if (f.kind == SEATA_PING)
			bridge_conn_send(conn, SEATA_PONG, f.id,
					 (struct bytes){ 0 }, now_ms);
		else if (f.kind != SEATA_PONG)
			rc = receive_message(b, server, role, &f, now_ms, why);
	}
	return rc == E_AGAIN ? OK : rc;
}

/* ---- heartbeats ---- */

void bridge_conns_run_timers(struct bridge *b, uint64_t now_ms)
{
	for (size_t i = 0; i < b->config.servers * BRIDGE_ROLES; i++) {
		struct bridge_conn *conn = &b->servers[i / 2].conns[i % 2];

		if (!conn->open || conn->broken)
			continue;
		if (conn->received_ms + RECEIVE_TIMEOUT_MS <= now_ms)
			conn->broken = true;
		else if (conn->registered && conn->sent_ms + PING_MS <= now_ms)
			bridge_conn_send(conn, SEATA_PING,
					 bridge_next_frame_id(b),
					 (struct bytes){ 0 }, now_ms);
	}
}

uint64_t bridge_conns_deadline(const struct bridge *b)
{
	uint64_t at = UINT64_MAX;

	for (size_t i = 0; i < b->config.servers * BRIDGE_ROLES; i++) {
		const struct bridge_conn *conn =
			&b->servers[i / 2].conns[i % 2];

		if (!conn->open || conn->broken)
			continue;
		if (conn->received_ms + RECEIVE_TIMEOUT_MS < at)
			at = conn->received_ms + RECEIVE_TIMEOUT_MS;
		if (conn->registered && conn->sent_ms + PING_MS < at)
			at = conn->sent_ms + PING_MS;
	}
	return at;
}
