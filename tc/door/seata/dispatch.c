#include "tc/door/seata/impl.h"

#include "base/log.h"
#include "tc/door/seata/unpack.h"

/*
 * What is said on the connection of a client: frames, what is in them, and who
 * answers it.
 */

/* ---- out ---- */

void client_send(struct client *c, const struct seata_frame *head,
		 const struct seata_msg *m)
{
	struct buf *out = stream_out(c->conn.stream);
	size_t begin = seata_frame_begin(out, head);
	int rc = seata_msg_put(out, head->version, m);

	seata_frame_end(out, begin);
	c->door->base.messages_out++;
	if (rc == OK || buf_error(out) != OK)
		return; /* the stream closes by itself when its buffer broke */
	stream_close(c->conn.stream, "a message could not be encoded", false);
}

static void pong(struct client *c, const struct seata_frame *f)
{
	struct buf *out = stream_out(c->conn.stream);
	struct seata_frame head = *f;

	if (!c->has_pinged && c->conn.up) /* starts the heartbeat timeout */
		connection_due(c->door, c->conn.stream);
	c->has_pinged = true;
	head.kind = SEATA_PONG;
	head.compressor = SEATA_PLAIN;
	seata_frame_end(out, seata_frame_begin(out, &head));
}

/* ---- requests ---- */

static struct reply_slot place_of(const struct seata_frame *f)
{
	struct reply_slot place = { .head = *f };

	place.head.kind = SEATA_ANSWER;
	place.head.compressor = SEATA_PLAIN;
	place.head.body = (struct bytes){ 0 };
	return place;
}

static const char *why_damaged(int err)
{
	return err == E_UNSUPPORTED
		       ? "a message that this coordinator does not know"
		       : "a message that ends too early, or has a text of more "
			 "than 65535 bytes";
}

/* What waits for an answer gets one that it can read, if not the one it waits
 * for. */
static void refuse_damaged(struct client *c, const struct reply_slot *place,
			   uint64_t type, int err)
{
	const char *why = why_damaged(err);

	c->door->base.malformed++;
	LOG_WARN("a Seata client's message cannot be read",
		 LOG_U("peer", c->conn.peer),
		 LOG_S("address", stream_address(c->conn.stream)),
		 LOG_U("type", type), LOG_S("error", why));
	ask_refuse(c, place, seata_answer_type(type) ? type : SEATA_STATUS,
		   why);
}

/* ---- merged requests ---- */

static struct reply_slot place_among(struct client *c,
				     const struct seata_frame *f,
				     struct merged_reply *merged, size_t i,
				     uint32_t id)
{
	struct reply_slot place = place_of(f);

	(void)c;
	place.merged = merged;
	place.index = i;
	place.id = id;
	place.batch = merged == NULL;
	return place;
}

/* Nothing of it is done. */
static void refuse_merged(struct client *c, struct seata_merged *all,
			  const struct seata_frame *f,
			  struct merged_reply *merged)
{
	uint64_t type = SEATA_REGISTER;
	struct seata_msg m;

	for (size_t i = 0; i < all->n; i++) {
		struct reply_slot place = place_among(c, f, merged, i, 0);

		if (seata_msg_take(&all->messages, f->version, &m) == OK)
			type = m.type;
		refuse_damaged(c, &place, type, E_INVALID);
	}
}

static void ask_merged(struct client *c, struct seata_merged *all,
		       const struct seata_frame *f, struct merged_reply *merged)
{
	struct seata_msg m;

	for (size_t i = 0; i < all->n; i++) {
		uint32_t id = read_u32(&all->ids);
		struct reply_slot place = place_among(c, f, merged, i, id);
		int rc = seata_msg_take(&all->messages, f->version, &m);

		REQUIRE(rc == OK); /* all of it was looked through */
		ask_core(c, &place, &m);
	}
}

/* Clients since 1.5 understand answers one by one, so that no request waits for
 * the end of another transaction. For branches, which wait for nothing, it is as
 * their own coordinator does it. */
static bool one_by_one(const struct client *c, const struct seata_merged *all)
{
	return c->ends && reader_left(&all->ids) > 0;
}

static void on_merged(struct client *c, const struct seata_frame *f,
		      struct reader *r)
{
	struct reply_slot place = place_of(f);
	struct seata_merged all;
	struct merged_reply *merged = NULL;
	int rc = seata_merged_take(r, f->version, &all);

	if (all.n == 0) {
		refuse_damaged(c, &place, SEATA_MERGED, E_INVALID);
		return;
	}
	if (rc != OK || !one_by_one(c, &all)) {
		merged = merged_reply_new(c, &place.head, all.n);
		if (!merged) {
			client_bye(c, "the coordinator is out of memory");
			return;
		}
	}
	if (rc == OK)
		ask_merged(c, &all, f, merged);
	else
		refuse_merged(c, &all, f, merged);
}

/* ---- in ---- */

static bool is_join(uint64_t type)
{
	return type == SEATA_JOIN_TM || type == SEATA_JOIN_RM;
}

static void on_msg(struct client *c, const struct seata_frame *f,
		   const struct seata_msg *m)
{
	struct reply_slot place = place_of(f);

	if (is_join(m->type))
		client_join(c, f, m);
	else if (m->type == SEATA_BRANCH_COMMIT_DONE ||
		 m->type == SEATA_BRANCH_ROLLBACK_DONE)
		call_answered(c, f, m);
	else if (f->kind != SEATA_ANSWER)
		ask_core(c, &place, m);
}

static void on_body(struct client *c, const struct seata_frame *f,
		    struct bytes body)
{
	struct reply_slot place = place_of(f);
	struct reader r = reader_of(body);
	struct seata_msg m;
	int rc = seata_msg_take(&r, f->version, &m);

	c->door->base.messages_in++;
	if (!c->conn.up && !is_join(m.type))
		client_bye(c, "it did not register before it asked");
	else if (m.type == SEATA_MERGED)
		on_merged(c, f, &r);
	else if (rc == OK)
		on_msg(c, f, &m);
	else if (f->kind != SEATA_ANSWER)
		refuse_damaged(c, &place, m.type, rc);
}

static const char *check_codec(uint8_t codec)
{
	switch (codec) {
	case SEATA_CODEC:
		return NULL;
	case 2:
		return "this client sends protobuf: set "
		       "transport.serialization = seata in its configuration";
	case 4:
		return "this client sends Kryo's format: set "
		       "transport.serialization = seata in its configuration";
	case 8:
		return "this client sends FST's format: set "
		       "transport.serialization = seata in its configuration";
	case 22:
		return "this client sends Hessian's format: set "
		       "transport.serialization = seata in its configuration";
	case 50:
		return "this client sends Jackson's format: set "
		       "transport.serialization = seata in its configuration";
	default:
		return "this client sends in a codec that is not known here: "
		       "set transport.serialization = seata in its "
		       "configuration";
	}
}

/* OK, or the connection cannot go on, and *why says it. */
static int on_frame(struct client *c, const struct seata_frame *f,
		    const char **why)
{
	struct seata *d = c->door;
	int rc;

	c->conn.heard_ms = listener_now(&d->base);
	if (f->kind == SEATA_PING)
		pong(c, f);
	if (f->kind == SEATA_PING || f->kind == SEATA_PONG)
		return OK;
	*why = check_codec(f->codec);
	if (*why)
		return E_UNSUPPORTED;
	arena_reset(&d->base.arena);
	if (f->compressor == SEATA_PLAIN) {
		on_body(c, f, f->body);
		return OK;
	}
	buf_clear(&d->body);
	rc = seata_unpack(&d->body, f->compressor, f->body, d->config.frame_max,
			  why);
	if (rc == OK)
		on_body(c, f, buf_bytes(&d->body));
	else if (rc == E_NOMEM)
		*why = "the coordinator is out of memory";
	return rc;
}

int client_on_input(void *ctx, struct stream *s, struct bytes in, size_t *used)
{
	struct client *c = stream_data(s);
	struct seata *d = ctx;
	const char *why = "";
	int rc = OK;

	while (rc == OK && !stream_closing(s)) {
		struct seata_frame f;
		size_t n;

		rc = seata_frame_take(in, d->config.frame_max, &n, &f, &why);
		in.data += n;
		in.len -= n;
		*used += n;
		if (rc == OK)
			rc = on_frame(c, &f, &why);
	}
	if (rc == OK || rc == E_AGAIN)
		return OK;
	d->base.malformed++;
	LOG_WARN("a client at the address for Seata's is turned away",
		 LOG_U("peer", c->conn.peer),
		 LOG_S("address", stream_address(s)), LOG_S("error", why));
	client_bye(c, why);
	return OK;
}
