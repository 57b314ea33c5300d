#include "rm-agent/session/seata/bridge_impl.h"

/* The server closes a line that says nothing for 15 s. */
#define PING_MS   5000
#define SILENT_MS 15000

/* What we say that we are: the protocol as clients of that version speak it. */
#define VERSION BYTES("2.0.0")

bool server_is_in(const struct server *s)
{
	return s->lines[BRIDGE_TM].in && s->lines[BRIDGE_RM].in;
}

/* The top bit is of a second question about the same request. */
uint32_t line_number(struct bridge *b)
{
	b->last_frame = (b->last_frame + 1) & INT32_MAX;
	return b->last_frame ? b->last_frame : ++b->last_frame;
}

void line_put(struct line *l, enum seata_kind kind, uint32_t id,
	      struct bytes words, uint64_t now_ms)
{
	const struct seata_frame head = {
		.version = 1, .kind = kind, .codec = SEATA_CODEC, .id = id
	};
	size_t begin = seata_frame_begin(&l->out, &head);

	buf_put(&l->out, words);
	l->broken = l->broken || buf_error(&l->out) != OK;
	if (!l->broken)
		seata_frame_end(&l->out, begin);
	l->said_ms = now_ms;
}

/* ---- registration ---- */

static int introduce(struct bridge *b, struct line *l, struct seata_msg *m,
		     struct buf *extra, const char **why)
{
	int rc = b->config.introduce(b->config.ctx, l->ip, extra, why);

	m->type = SEATA_JOIN_TM;
	m->extra = buf_bytes(extra);
	return rc;
}

static void refused(struct bridge *b, int err, const char *why)
{
	for (size_t i = 0; i < b->config.servers; i++)
		if (server_is_in(&b->servers[i]))
			return;
	(void)!bridge_say(b, &(struct msg){ .type = MSG_BYE,
					    .err = (uint64_t)-err,
					    .text = bytes_of(why) });
}

static void join(struct bridge *b, struct line *l, enum bridge_role role,
		 uint64_t now_ms)
{
	struct seata_msg m = { .type = SEATA_JOIN_RM,
			       .version = VERSION,
			       .application = bytes_of(b->application),
			       .group = BYTES(BRIDGE_GROUP) };
	struct buf extra, words;
	const char *why = "out of memory";
	int rc = OK;

	buf_init(&extra, b->mem);
	buf_init(&words, b->mem);
	if (role == BRIDGE_TM)
		rc = introduce(b, l, &m, &extra, &why);
	else
		m.resources = buf_bytes(&b->resources);
	if (rc == OK)
		rc = seata_msg_put(&words, 1, &m);
	if (rc == OK) {
		l->join = line_number(b);
		l->said_rows = b->rows;
		line_put(l, SEATA_REQUEST, l->join, buf_bytes(&words), now_ms);
	} else {
		l->broken = true;
		refused(b, rc, why);
	}
	buf_fini(&extra);
	buf_fini(&words);
}

void lines_join(struct bridge *b, uint64_t now_ms)
{
	for (size_t i = 0; i < b->config.servers; i++) {
		struct line *tm = &b->servers[i].lines[BRIDGE_TM];
		struct line *rm = &b->servers[i].lines[BRIDGE_RM];

		if (tm->in && rm->open && !rm->broken && b->rows > 0 &&
		    rm->said_rows != b->rows)
			join(b, rm, BRIDGE_RM, now_ms);
	}
}

static void joined(struct bridge *b, struct line *l, const struct seata_msg *m,
		   uint64_t now_ms)
{
	l->join = 0;
	if (!m->yes) {
		l->broken = true;
		refused(b, E_DENIED,
			"Seata's server does not let this application in; does "
			"it need a key (option key_file)?");
		return;
	}
	l->in = true;
	l->known_rows = l->said_rows;
	lines_join(b, now_ms);
	bridge_welcome(b);
}

/* ---- connections ---- */

/* Behind a host's name there may be another one now. Until it has shown by an xid
 * how it calls itself, it is called by its address. */
static void meet(struct server *s, const char *peer)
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
	struct server *s = &b->servers[server];
	struct line *l = &s->lines[role];

	REQUIRE(!l->open);
	l->open = true;
	l->opened++;
	l->heard_ms = now_ms;
	memset(l->ip, 0, sizeof l->ip);
	memcpy(l->ip, ip, strnlen(ip, sizeof l->ip - 1));
	if (role == BRIDGE_TM) {
		meet(s, name);
		join(b, l, role, now_ms);
	} else {
		lines_join(b, now_ms);
	}
}

void bridge_closed(struct bridge *b, size_t server, enum bridge_role role)
{
	struct line *l = &b->servers[server].lines[role];
	bool was_in = server_is_in(&b->servers[server]);

	buf_clear(&l->out);
	l->open = l->broken = l->in = false;
	l->join = 0;
	l->said_rows = l->known_rows = 0;
	l->sent = 0;
	asked_lost(b, server, role);
	/* Else the session learns it when its patience is over. */
	if (was_in)
		(void)!bridge_say(b, &(struct msg){ .type = MSG_HELLO_WANTED });
}

struct bytes bridge_out(const struct bridge *b, size_t server,
			enum bridge_role role)
{
	const struct line *l = &b->servers[server].lines[role];
	struct bytes out = buf_bytes(&l->out);

	if (l->sent > 0) {
		out.data += l->sent;
		out.len -= l->sent;
	}
	return out;
}

void bridge_sent(struct bridge *b, size_t server, enum bridge_role role,
		 size_t n)
{
	struct line *l = &b->servers[server].lines[role];

	l->sent += n;
	REQUIRE(l->sent <= l->out.len);
	if (l->sent == l->out.len) {
		buf_clear(&l->out);
		l->sent = 0;
	}
}

bool bridge_is_broken(const struct bridge *b, size_t server,
		      enum bridge_role role)
{
	return b->servers[server].lines[role].broken;
}

/* ---- hearing ---- */

static int refuse(int err, const char **why, const char *text)
{
	*why = text;
	return err;
}

static int hear_words(struct bridge *b, size_t server, enum bridge_role role,
		      const struct seata_frame *f, uint64_t now_ms,
		      const char **why)
{
	struct line *l = &b->servers[server].lines[role];
	struct reader r = reader_of(f->body);
	struct seata_msg m;

	if (f->codec != SEATA_CODEC || f->compressor != 0)
		return refuse(
			E_UNSUPPORTED, why,
			"Seata's server must have transport.serialization "
			"= seata and transport.compressor = none");
	if (seata_msg_take(&r, f->version, &m) != OK)
		return f->kind == SEATA_ANSWER
			       ? refuse(E_INVALID, why,
					"an answer that cannot be read")
			       : OK; /* of a newer server */
	if (f->kind != SEATA_ANSWER)
		bridge_told(b, server, f->id, &m, now_ms);
	else if (l->join && f->id == l->join)
		joined(b, l, &m, now_ms);
	else
		asked_answered(b, server, f->id, &m, now_ms);
	return OK;
}

int bridge_hear(struct bridge *b, size_t server, enum bridge_role role,
		struct bytes in, size_t *used, uint64_t now_ms,
		const char **why)
{
	struct line *l = &b->servers[server].lines[role];
	struct seata_frame f;
	size_t n;
	int rc = OK;

	*used = 0;
	l->heard_ms = now_ms;
	while (rc == OK && *used < in.len) {
		struct bytes rest = { in.data + *used, in.len - *used };

		rc = seata_frame_take(rest, b->config.message_max, &n, &f, why);
		if (rc != OK)
			break;
		*used += n;
		if (f.kind == SEATA_PING)
			line_put(l, SEATA_PONG, f.id, (struct bytes){ 0 },
				 now_ms);
		else if (f.kind != SEATA_PONG)
			rc = hear_words(b, server, role, &f, now_ms, why);
	}
	return rc == E_AGAIN ? OK : rc;
}

/* ---- silence ---- */

void lines_time(struct bridge *b, uint64_t now_ms)
{
	for (size_t i = 0; i < b->config.servers * BRIDGE_ROLES; i++) {
		struct line *l = &b->servers[i / 2].lines[i % 2];

		if (!l->open || l->broken)
			continue;
		if (l->heard_ms + SILENT_MS <= now_ms)
			l->broken = true;
		else if (l->in && l->said_ms + PING_MS <= now_ms)
			line_put(l, SEATA_PING, line_number(b),
				 (struct bytes){ 0 }, now_ms);
	}
}

uint64_t lines_deadline(const struct bridge *b)
{
	uint64_t at = UINT64_MAX;

	for (size_t i = 0; i < b->config.servers * BRIDGE_ROLES; i++) {
		const struct line *l = &b->servers[i / 2].lines[i % 2];

		if (!l->open || l->broken)
			continue;
		if (l->heard_ms + SILENT_MS < at)
			at = l->heard_ms + SILENT_MS;
		if (l->in && l->said_ms + PING_MS < at)
			at = l->said_ms + PING_MS;
	}
	return at;
}
