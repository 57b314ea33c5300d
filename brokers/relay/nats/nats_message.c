#include "brokers/relay/nats/nats_message.h"

#include "base/json.h"

#include <strings.h>

const char *nats_message_bad_header(const struct event *e)
{
	for (size_t i = 0; i < e->n_headers; i++) {
		const char *name = e->headers[i].name;

		if (strncasecmp(name, "Nats-", 5) == 0 || !*name)
			return name;
		for (const char *c = name; *c; c++)
			if (*c <= ' ' || *c == ':' || *c == 127)
				return name;
	}
	return NULL;
}

natsStatus nats_message_make(natsMsg **out, const struct inflight *p,
			     const char *reply)
{
	const struct event *e = &p->event;
	natsStatus s = natsMsg_Create(out, p->target->topic, reply, e->payload,
				      (int)e->payload_len);

	for (size_t i = 0; i < e->n_headers && s == NATS_OK; i++)
		s = natsMsgHeader_Set(*out, e->headers[i].name,
				      e->headers[i].value);
	/* After the sender's, so that these count. */
	if (s == NATS_OK && *e->key)
		s = natsMsgHeader_Set(*out, "key", e->key);
	if (s == NATS_OK)
		s = natsMsgHeader_Set(*out, "Content-Type", e->content_type);
	if (s == NATS_OK)
		s = natsMsgHeader_Set(*out, "Nats-Msg-Id",
				      treaty_delivery_key(p->delivery));
	return s;
}

/* {"code":400,"err_code":10054,"description":"…"} */
static enum treaty_msg_answer read_error(struct bytes error, struct buf *why)
{
	struct json_walk w;
	struct bytes key, value;
	bool final = false;

	json_walk_init(&w, error);
	while (json_walk(&w, &key, &value)) {
		if (bytes_equal(key, BYTES("\"description\"")) &&
		    json_type(value) == JSON_TEXT)
			json_get_text(why, value);
		/* Larger than the stream allows, whole or in its headers. */
		if (bytes_equal(key, BYTES("\"err_code\"")))
			final = bytes_equal(value, BYTES("10054")) ||
				bytes_equal(value, BYTES("10097"));
	}
	return final ? TREATY_MSG_REFUSED : TREATY_MSG_RETRY;
}

/* {"stream":"ORDERS","seq":7}, or {"error":{…},"stream":"ORDERS","seq":0} */
enum treaty_msg_answer nats_message_judge(natsMsg *m, struct buf *why)
{
	struct bytes text = { (uint8_t *)(uintptr_t)natsMsg_GetData(m),
			      (size_t)natsMsg_GetDataLength(m) };
	bool stream = false, seq = false;
	struct bytes key, value;
	struct json_walk w;

	if (natsMsg_IsNoResponders(m)) {
		buf_put_text(
			why,
			"no JetStream stream has this subject: make one that has, or wait until it is up");
		return TREATY_MSG_RETRY;
	}
	json_walk_init(&w, json_valid(text) ? text : BYTES("{}"));
	while (json_walk(&w, &key, &value)) {
		if (bytes_equal(key, BYTES("\"error\"")))
			return read_error(value, why);
		stream |= bytes_equal(key, BYTES("\"stream\""));
		seq |= bytes_equal(key, BYTES("\"seq\""));
	}
	if (stream && seq)
		return TREATY_MSG_DONE;
	buf_put_text(
		why,
		"who answered is no JetStream stream: somebody else listens to this subject, and no stream has it");
	return TREATY_MSG_RETRY;
}
