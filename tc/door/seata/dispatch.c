#include "tc/door/seata/impl.h"

#include "base/log.h"
#include "tc/door/seata/decompress.h"

/* Decodes the frames of a client connection and dispatches their messages. */

/* ---- output ---- */

void client_send(struct client *c, const struct seata_frame *head,
		 const struct seata_msg *m)
{
	struct buf *out = stream_out(c->conn.stream);
	size_t begin = seata_frame_begin(out, head);
	int rc = seata_msg_put(out, head->version, m);

	seata_frame_end(out, begin);
	c->door->base.messages_out++;
	if (rc == OK || buf_error(out) != OK)
		return; /* a buffer error closes the stream anyway */
	stream_close(c->conn.stream, "a message could not be encoded", false);
}

static void send_pong(struct client *c, const struct seata_frame *f)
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

static struct reply_slot reply_slot_of(const struct seata_frame *f)
{
	struct reply_slot slot = { .head = *f };

	slot.head.kind = SEATA_ANSWER;
	slot.head.compressor = SEATA_PLAIN;
	slot.head.body = (struct bytes){ 0 };
	return slot;
}

static const char *decode_error_text(int err)
{
	return err == E_UNSUPPORTED
		       ? "a message that this coordinator does not know"
		       : "a message that ends too early, or has a text of more "
			 "than 65535 bytes";
}

/* Sends an error that the client can decode, even if the request's type is unknown. */
static void refuse_malformed(struct client *c, const struct reply_slot *slot,
			     uint64_t type, int err)
{
	const char *why = decode_error_text(err);

	c->door->base.malformed++;
	LOG_WARN("a Seata client's message cannot be read",
		 LOG_U("peer", c->conn.peer),
		 LOG_S("address", stream_address(c->conn.stream)),
		 LOG_U("type", type), LOG_S("error", why));
	client_request_refuse(
		c, slot, seata_answer_type(type) ? type : SEATA_STATUS, why);
}

/* ---- merged requests ---- */

static struct reply_slot merged_slot_of(struct client *c,
					const struct seata_frame *f,
					struct merged_reply *merged, size_t i,
					uint32_t id)
{
	struct reply_slot slot = reply_slot_of(f);

	(void)c;
	slot.merged = merged;
	slot.index = i;
	slot.id = id;
	slot.batch = merged == NULL;
	return slot;
}

/* Refuses every request of a malformed batch. */
static void refuse_merged(struct client *c, struct seata_merged *batch,
			  const struct seata_frame *f,
			  struct merged_reply *merged)
{
	uint64_t type = SEATA_REGISTER;
	struct seata_msg m;

	for (size_t i = 0; i < batch->n; i++) {
		struct reply_slot slot = merged_slot_of(c, f, merged, i, 0);

		if (seata_msg_take(&batch->messages, f->version, &m) == OK)
			type = m.type;
		refuse_malformed(c, &slot, type, E_INVALID);
	}
}

static void submit_merged(struct client *c, struct seata_merged *batch,
			  const struct seata_frame *f,
			  struct merged_reply *merged)
{
	struct seata_msg m;

	for (size_t i = 0; i < batch->n; i++) {
		uint32_t id = read_u32(&batch->ids);
		struct reply_slot slot = merged_slot_of(c, f, merged, i, id);
		int rc = seata_msg_take(&batch->messages, f->version, &m);

		REQUIRE(rc == OK); /* seata_merged_take() validated it */
		client_request_submit(c, &slot, &m);
	}
}

/* Clients since 1.5 accept individual replies, so no request has to wait for another
 * transaction's phase two. Branch requests never wait, and get a merged reply as from
 * Seata's server. */
static bool replies_individually(const struct client *c,
				 const struct seata_merged *batch)
{
	return c->is_tm && reader_left(&batch->ids) > 0;
}

static void on_merged(struct client *c, const struct seata_frame *f,
		      struct reader *r)
{
	struct reply_slot slot = reply_slot_of(f);
	struct seata_merged batch;
	struct merged_reply *merged = NULL;
	int rc = seata_merged_take(r, f->version, &batch);

	if (batch.n == 0) {
		refuse_malformed(c, &slot, SEATA_MERGED, E_INVALID);
		return;
	}
	if (rc != OK || !replies_individually(c, &batch)) {
		merged = merged_reply_new(c, &slot.head, batch.n);
		if (!merged) {
			client_disconnect(c,
					  "the coordinator is out of memory");
			return;
		}
	}
	if (rc == OK)
		submit_merged(c, &batch, f, merged);
	else
		refuse_merged(c, &batch, f, merged);
}

/* ---- input ---- */

static bool is_registration(uint64_t type)
{
	return type == SEATA_JOIN_TM || type == SEATA_JOIN_RM;
}

static void on_msg(struct client *c, const struct seata_frame *f,
		   const struct seata_msg *m)
{
	struct reply_slot slot = reply_slot_of(f);

	if (is_registration(m->type))
		client_register(c, f, m);
	else if (m->type == SEATA_BRANCH_COMMIT_DONE ||
		 m->type == SEATA_BRANCH_ROLLBACK_DONE)
		seata_command_on_reply(c, f, m);
	else if (f->kind != SEATA_ANSWER)
		client_request_submit(c, &slot, m);
}

static void on_body(struct client *c, const struct seata_frame *f,
		    struct bytes body)
{
	struct reply_slot slot = reply_slot_of(f);
	struct reader r = reader_of(body);
	struct seata_msg m;
	int rc = seata_msg_take(&r, f->version, &m);

	c->door->base.messages_in++;
	if (!c->conn.up && !is_registration(m.type))
		client_disconnect(c, "it did not register before it asked");
	else if (m.type == SEATA_MERGED)
		on_merged(c, f, &r);
	else if (rc == OK)
		on_msg(c, f, &m);
	else if (f->kind != SEATA_ANSWER)
		refuse_malformed(c, &slot, m.type, rc);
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

/* An error is fatal for the connection and sets *why. */
static int on_frame(struct client *c, const struct seata_frame *f,
		    const char **why)
{
	struct seata *d = c->door;
	int rc;

	c->conn.heard_ms = listener_now(&d->base);
	if (f->kind == SEATA_PING)
		send_pong(c, f);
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
	rc = seata_decompress(&d->body, f->compressor, f->body,
			      d->config.frame_max, why);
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
		bool aborted; /* the command times out, and is retried */

		rc = seata_frame_skip_aborted(in, &n);
		aborted = n > 0;
		d->base.malformed += aborted;
		if (rc == OK && !aborted)
			rc = seata_frame_take(in, d->config.frame_max, &n, &f,
					      &why);
		in.data += n;
		in.len -= n;
		*used += n;
		if (rc == OK && !aborted)
			rc = on_frame(c, &f, &why);
	}
	if (rc == OK || rc == E_AGAIN)
		return OK;
	d->base.malformed++;
	LOG_WARN("a client at the address for Seata's is turned away",
		 LOG_U("peer", c->conn.peer),
		 LOG_S("address", stream_address(s)), LOG_S("error", why));
	client_disconnect(c, why);
	return OK;
}
