#include "brokers/relay/event.h"

#include "base/buf.h"
#include "base/instant.h"
#include "base/json.h"

#include <sodium.h>
#include <strings.h>

#define N_DEFAULTS 6 /* attributes that the relay adds by itself */

/* Attributes that are ours to give, or no attributes of a sender's. */
static const char *const ours[] = { "id", "specversion", "datacontenttype",
				    "data", "data_base64" };

/* The name of the attribute in a header's name, or NULL. They are made of small
 * letters and digits. */
static const char *attribute(const char *header)
{
	const char *name = header + 3;

	if (strncmp(header, "ce-", 3) != 0 || !*name ||
	    name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789")])
		return NULL;
	return name;
}

static bool is_ours(const char *name)
{
	for (size_t i = 0; i < ARRAY_LEN(ours); i++)
		if (strcmp(name, ours[i]) == 0)
			return true;
	return false;
}

/* ---- headers ---- */

static const char *text_of(struct event *e, struct bytes json)
{
	struct buf text;

	buf_init(&text, &e->arena.as_mem);
	json_get_text(&text, json);
	return buf_error(&text) == OK ? arena_text(&e->arena, buf_bytes(&text))
				      : NULL;
}

const char *event_header(const struct event *e, const char *header)
{
	for (size_t i = 0; i < e->n_headers; i++)
		if (strcmp(e->headers[i].name, header) == 0)
			return e->headers[i].value;
	return NULL;
}

/* The first of a name counts. */
static void add_header(struct event *e, const char *name, const char *value)
{
	if (*value && !event_header(e, name))
		e->headers[e->n_headers++] =
			(struct event_header){ name, value };
}

static int add_headers(struct event *e, const struct treaty_delivery *d,
		       const char *traceparent)
{
	struct bytes json = bytes_of(treaty_delivery_headers(d)), key, value;
	struct json_walk w;
	size_t n = 3;

	json_walk_init(&w, json);
	while (json_walk(&w, &key, &value))
		n++;
	e->headers = arena_array(&e->arena, n, sizeof *e->headers);
	if (!e->headers)
		return E_NOMEM;
	add_header(e, "treaty-xid", treaty_delivery_xid(d));
	add_header(e, "treaty-id", treaty_delivery_key(d));
	add_header(e, "traceparent", traceparent);
	json_walk_init(&w, json);
	while (json_walk(&w, &key, &value)) {
		const char *name = text_of(e, key), *text = text_of(e, value);

		if (!name || !text)
			return E_NOMEM;
		/* The coordinator has made it the payload's content type. */
		if (strcasecmp(name, "content-type") != 0)
			add_header(e, name, text);
	}
	return OK;
}

/* ---- CloudEvents ---- */

/* Attributes go into the JSON object, or without one into headers. */
struct attributes {
	struct event *e;
	struct json *j;
	struct event_header *headers;
	size_t n_headers;
	int rc;
};

static const char *prefixed_text(struct attributes *a, const char *prefix,
				 const char *text, size_t len)
{
	struct buf both;

	buf_init(&both, &a->e->arena.as_mem);
	buf_printf(&both, "%s%.*s", prefix, (int)len, text);
	text = buf_text(&both);
	if (buf_error(&both) != OK)
		a->rc = E_NOMEM;
	return text;
}

static void put_attribute(struct attributes *a, const char *name,
			  const char *value)
{
	if (a->j)
		json_text(a->j, name, bytes_of(value));
	else
		a->headers[a->n_headers++] = (struct event_header){
			prefixed_text(a, "ce_", name, strlen(name)), value
		};
}

/* The default of an attribute, unless the sender gave one or it is empty. */
static void put_default(struct attributes *a, const char *header,
			const char *value)
{
	if (!event_header(a->e, header) && *value)
		put_attribute(a, header + 3, value);
}

/* Consumers compare payloads to find duplicates, so the order must not change. */
static int put_attributes(struct attributes *a, const struct treaty_delivery *d,
			  const char *topic, const char *traceparent)
{
	const char *xid = treaty_delivery_xid(d), *colon = strrchr(xid, ':');
	struct event *e = a->e;

	a->headers = arena_array(&e->arena, e->n_headers + N_DEFAULTS,
				 sizeof *a->headers);
	if (!a->headers)
		return E_NOMEM;
	put_attribute(a, "specversion", "1.0");
	put_attribute(a, "id", treaty_delivery_key(d));
	put_default(a, "ce-source",
		    prefixed_text(a, "//", xid,
				  colon ? (size_t)(colon - xid) : strlen(xid)));
	put_default(a, "ce-type", topic);
	put_default(a, "ce-partitionkey", e->key);
	put_default(a, "ce-traceparent", traceparent);
	for (size_t i = 0; i < e->n_headers; i++) {
		const struct event_header *h = &e->headers[i];
		const char *name = attribute(h->name);

		if (name && !is_ours(name)) {
			put_attribute(a, name, h->value);
			continue;
		}
		a->headers[a->n_headers++] = *h;
		if (strncasecmp(h->name, "ce-", 3) == 0 && !e->ignored)
			e->ignored = h->name;
	}
	e->headers = a->headers;
	e->n_headers = a->n_headers;
	return a->rc;
}

/* The media types that the JSON event format takes for JSON. */
static bool is_json(const struct event *e, struct bytes payload)
{
	size_t len = strcspn(e->content_type, "; ");
	const char *end = e->content_type + (len > 5 ? len - 5 : 0);

	return (strncasecmp(end, "/json", 5) == 0 ||
		strncasecmp(end, "+json", 5) == 0) &&
	       json_valid(payload);
}

static int put_data(struct json *j, struct event *e)
{
	const int variant = sodium_base64_VARIANT_ORIGINAL;
	const struct bytes data = { (const uint8_t *)e->payload,
				    e->payload_len };
	size_t size;
	char *text;

	json_text(j, "datacontenttype", bytes_of(e->content_type));
	if (is_json(e, data)) {
		json_raw(j, "data", data);
		return OK;
	}
	size = sodium_base64_encoded_len(data.len, variant);
	text = arena_alloc(&e->arena, size);
	if (!text)
		return E_NOMEM;
	(void)sodium_bin2base64(text, size, data.data, data.len, variant);
	json_text(j, "data_base64", bytes_of(text));
	return OK;
}

static int wrap(struct event *e, const struct treaty_delivery *d,
		const char *topic, const char *traceparent)
{
	const char *time = event_header(e, "ce-time");
	struct attributes a = { .e = e };
	struct buf text;
	struct json j;
	uint64_t ms;
	int rc;

	if (time && !instant_read(bytes_of(time), &ms))
		e->invalid =
			"the header ce-time must be an RFC 3339 time, such as 2026-01-02T03:04:05Z";
	if (e->tombstone)
		return put_attributes(&a, d, topic, traceparent);
	buf_init(&text, &e->arena.as_mem);
	json_init(&j, &text);
	json_object(&j, NULL);
	a.j = &j;
	rc = put_attributes(&a, d, topic, traceparent);
	if (rc == OK)
		rc = put_data(&j, e);
	json_end(&j);
	e->content_type = "application/cloudevents+json";
	e->payload = buf_text(&text);
	e->payload_len = text.len;
	return rc == OK ? buf_error(&text) : rc;
}

/* ---- both ---- */

int event_init(struct event *e, const struct treaty_delivery *d,
	       const char *topic, const char *traceparent)
{
	int rc;

	*e = (struct event){ .content_type = treaty_delivery_content_type(d),
			     .tombstone = treaty_delivery_is_tombstone(d),
			     .key = treaty_delivery_message_key(d) };
	e->payload = treaty_delivery_bytes(d, &e->payload_len);
	arena_init(&e->arena, &mem_heap, 1024);
	rc = add_headers(e, d, traceparent);
	if (rc == OK && topic)
		rc = wrap(e, d, topic, traceparent);
	if (rc != OK)
		event_fini(e);
	return rc;
}

void event_fini(struct event *e)
{
	arena_fini(&e->arena);
}
