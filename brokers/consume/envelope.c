#include "base/json.h"
#include "base/utf8.h"
#include "brokers/consume/event.h"

#include <sodium.h>
#include <stdlib.h>

/* Encodes an event as the payload of a Treaty message, and decodes it. */

#define ENVELOPE "treaty_event"
#define BASE64   sodium_base64_VARIANT_ORIGINAL

/* ---- writing ---- */

static bool is_text(struct bytes b)
{
	return utf8_valid(b) && (b.len == 0 || !memchr(b.data, '\0', b.len));
}

void consume_put_base64(struct buf *out, struct bytes value)
{
	size_t size = sodium_base64_encoded_len(value.len, BASE64);
	char *text = mem_alloc(&mem_heap, size);

	if (!text) {
		out->error = E_NOMEM;
		return;
	}
	buf_put_text(out, sodium_bin2base64(text, size, value.data, value.len,
					    BASE64));
	mem_free(&mem_heap, text);
}

/* A string, or {"base64": …}. */
static void put_exact(struct json *j, const char *key, struct bytes value)
{
	struct buf text;

	if (is_text(value)) {
		json_text(j, key, value);
		return;
	}
	buf_init(&text, &mem_heap);
	consume_put_base64(&text, value);
	json_object(j, key);
	json_text(j, "base64", buf_bytes(&text));
	json_end(j);
	if (buf_error(&text) != OK)
		j->out->error = E_NOMEM;
	buf_fini(&text);
}

/* [name, value, name, value, …]. The value `true` stands for the payload. */
static void put_fields(struct json *j, const struct treaty_event *e)
{
	json_array(j, "fields");
	for (size_t i = 0; i < e->n_fields; i++) {
		const struct bytes value = e->fields[i].value;

		put_exact(j, NULL, e->fields[i].name);
		if (!value.data)
			json_null(j, NULL);
		else if (value.data == e->payload.data)
			json_bool(j, NULL, true);
		else
			put_exact(j, NULL, value);
	}
	json_end(j);
}

static void begin_envelope(struct json *j, struct buf *out,
			   const struct treaty_event *e, bool final)
{
	json_init(j, out);
	json_object(j, NULL);
	json_object(j, ENVELOPE);
	put_exact(j, "id", e->id);
	json_number(j, "attempts", e->attempt - 1);
	json_bool(j, "final", final);
	json_text(j, "error", bytes_of(e->error));
	json_text(j, "digest", bytes_of(e->digest));
}

void consume_event_wrap(struct buf *out, const struct treaty_event *e,
			bool final)
{
	struct json j;

	begin_envelope(&j, out, e, final);
	put_exact(&j, "xid", e->xid);
	put_exact(&j, "traceparent", e->traceparent);
	put_exact(&j, "headers", e->headers);
	put_exact(&j, "key", e->key);
	put_exact(&j, "payload", e->payload);
	put_exact(&j, "content_type", e->content_type);
	json_bool(&j, "tombstone", e->tombstone);
	put_fields(&j, e);
	json_end(&j);
	json_end(&j);
}

void consume_event_wrap_reference(struct buf *out, const struct treaty_event *e,
				  bool final)
{
	struct json j;

	begin_envelope(&j, out, e, final);
	put_exact(&j, "position", e->position);
	json_end(&j);
	json_end(&j);
}

void consume_event_message_key(const struct treaty_event *e, char out[129])
{
	uint8_t hash[32];

	if (e->key.len <= 128 && is_text(e->key)) {
		memcpy(out, e->key.data, e->key.len);
		out[e->key.len] = '\0';
		return;
	}
	(void)crypto_generichash(hash, sizeof hash, e->key.data, e->key.len,
				 NULL, 0);
	(void)sodium_bin2hex(out, 129, hash, sizeof hash);
}

/* ---- reading ---- */

static bool is_named(struct bytes key, const char *name)
{
	size_t len = strlen(name);

	return key.len == len + 2 && memcmp(key.data + 1, name, len) == 0;
}

/* Decodes in place, since the result is shorter than the input. */
static int decode_base64(struct bytes *text)
{
	uint8_t *data = (uint8_t *)(uintptr_t)text->data;

	if (sodium_base642bin(data, text->len, (const char *)text->data,
			      text->len, NULL, &text->len, NULL, BASE64) != 0)
		return E_INVALID;
	data[text->len] = '\0';
	return OK;
}

static int get_exact(struct treaty_event *e, struct bytes *out,
		     struct bytes value)
{
	bool is_base64 = json_type(value) == JSON_OBJECT;
	struct json_walk w;
	struct bytes key;
	struct buf b;
	int rc;

	json_walk_init(&w, value);
	if (is_base64 &&
	    (!json_walk(&w, &key, &value) || !is_named(key, "base64")))
		return E_INVALID;
	if (json_type(value) != JSON_TEXT)
		return E_INVALID;
	buf_init(&b, &mem_heap);
	json_get_text(&b, value);
	rc = buf_error(&b);
	if (rc == OK)
		rc = consume_event_set(e, out, buf_bytes(&b));
	buf_fini(&b);
	return rc == OK && is_base64 ? decode_base64(out) : rc;
}

static int get_fields(struct treaty_event *e, struct bytes array)
{
	struct bytes none, name, value;
	struct json_walk w;
	size_t n = 0;
	int rc;

	json_walk_init(&w, array);
	while (json_walk(&w, &none, &value))
		n++;
	rc = consume_event_reserve_fields(e, n / 2);
	json_walk_init(&w, array);
	while (rc == OK && json_walk(&w, &none, &name) &&
	       json_walk(&w, &none, &value)) {
		struct event_field *f = &e->fields[e->n_fields++];

		*f = (struct event_field){ 0 };
		rc = get_exact(e, &f->name, name);
		if (json_type(value) == JSON_BOOL)
			f->value = e->payload;
		else if (rc == OK && json_type(value) != JSON_NULL)
			rc = get_exact(e, &f->value, value);
	}
	return rc;
}

static int get_member(struct treaty_event *e, struct bytes key,
		      struct bytes value, bool *final)
{
	struct bytes error = { 0 }, digest = { 0 };
	const struct {
		const char *name;
		struct bytes *to;
	} texts[] = {
		{ "id", &e->id },
		{ "xid", &e->xid },
		{ "key", &e->key },
		{ "traceparent", &e->traceparent },
		{ "payload", &e->payload },
		{ "error", &error },
		{ "headers", &e->headers },
		{ "content_type", &e->content_type },
		{ "position", &e->position },
		{ "digest", &digest },
	};
	int rc = OK;

	if (is_named(key, "final"))
		*final = value.data[0] == 't';
	if (is_named(key, "tombstone"))
		e->tombstone = value.data[0] == 't';
	if (is_named(key, "fields"))
		rc = get_fields(e, value);
	if (is_named(key, "attempts")) /* a JSON delimiter ends the number */
		e->attempt = strtoull((const char *)value.data, NULL, 10);
	for (size_t i = 0; i < ARRAY_LEN(texts) && rc == OK; i++)
		if (is_named(key, texts[i].name))
			rc = get_exact(e, texts[i].to, value);
	if (digest.len == EVENT_DIGEST_LEN)
		memcpy(e->digest, digest.data, sizeof e->digest);
	if (error.data)
		treaty_event_error(e, (const char *)error.data);
	return rc;
}

int consume_event_unwrap(struct treaty_event *e, struct bytes payload,
			 bool *final)
{
	struct json_walk w;
	struct bytes key, value;
	int rc = OK;

	json_walk_init(&w, payload);
	if (json_type(payload) != JSON_OBJECT || !json_walk(&w, &key, &value) ||
	    !is_named(key, ENVELOPE) || json_type(value) != JSON_OBJECT)
		return E_INVALID;
	*final = false;
	json_walk_init(&w, value);
	while (rc == OK && json_walk(&w, &key, &value))
		rc = get_member(e, key, value, final);
	return rc;
}
