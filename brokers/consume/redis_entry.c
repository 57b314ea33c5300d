#include "brokers/consume/redis_entry.h"

#include "base/json.h"
#include "base/utf8.h"

#include <hiredis/hiredis.h>

static struct bytes text_of(const redisReply *r)
{
	return (struct bytes){ (const uint8_t *)r->str, r->len };
}

/* The first field of that name; .data is NULL if there is none. */
static struct bytes field_value(const struct treaty_event *e, const char *name)
{
	for (size_t i = 0; i < e->n_fields; i++)
		if (bytes_equal(e->fields[i].name, bytes_of(name)))
			return e->fields[i].value;
	return (struct bytes){ 0 };
}

/* An entry without the field "payload": a JSON object of all its fields. */
static int set_payload_of_fields(struct treaty_event *e)
{
	struct buf b;
	int rc;

	buf_init(&b, &mem_heap);
	buf_put_char(&b, '{');
	for (size_t i = 0; i < e->n_fields; i++) {
		const struct event_field *f = &e->fields[i];

		buf_put_text(&b, i > 0 ? "," : "");
		if (utf8_valid(f->name)) {
			json_put_text(&b, f->name);
		} else {
			buf_put_text(&b, "\"base64:");
			consume_put_base64(&b, f->name);
			buf_put_char(&b, '"');
		}
		buf_put_char(&b, ':');
		if (utf8_valid(f->value)) {
			json_put_text(&b, f->value);
		} else {
			buf_put_text(&b, "{\"base64\":\"");
			consume_put_base64(&b, f->value);
			buf_put_text(&b, "\"}");
		}
	}
	buf_put_char(&b, '}');
	rc = buf_error(&b);
	if (rc == OK)
		rc = consume_event_set(e, &e->payload, buf_bytes(&b));
	buf_fini(&b);
	return rc;
}

/* Fields beside the payload that the relay does not write are content, too. */
static bool is_content_field(struct bytes name)
{
	static const char *const relay_fields[] = {
		"xid",         "id",           "key",    "headers",
		"traceparent", "content-type", "payload"
	};

	for (size_t i = 0; i < ARRAY_LEN(relay_fields); i++)
		if (bytes_equal(name, bytes_of(relay_fields[i])))
			return false;
	return true;
}

int redis_entry_read(struct treaty_event *e, const char *stream,
		     const char *entry, const redisReply *fields)
{
	struct bytes headers, type;
	struct buf position;
	int rc = consume_event_reserve_fields(e, fields->elements / 2);

	for (size_t i = 0; i + 1 < fields->elements && rc == OK; i += 2)
		rc = consume_event_add_field(e, text_of(fields->element[i]),
					     text_of(fields->element[i + 1]));
	buf_init(&position, &mem_heap);
	buf_printf(&position, "%s/%s", stream, entry);
	if (rc == OK)
		rc = buf_error(&position);
	if (rc == OK)
		rc = consume_event_identify(e, field_value(e, "xid"),
					    field_value(e, "id"),
					    buf_bytes(&position));
	if (rc == OK)
		rc = consume_event_set(e, &e->position, buf_bytes(&position));
	buf_fini(&position);
	if (rc == OK)
		rc = consume_event_set(e, &e->key, field_value(e, "key"));
	if (rc == OK)
		rc = consume_event_set(e, &e->traceparent,
				       field_value(e, "traceparent"));
	if (rc != OK)
		return rc;
	headers = field_value(e, "headers");
	if (json_valid(headers) && json_type(headers) == JSON_OBJECT)
		e->headers = headers;
	type = field_value(e, "content-type");
	if (!field_value(e, "payload").data) {
		e->content_type = BYTES("application/json");
		return set_payload_of_fields(e);
	}
	e->payload = field_value(e, "payload");
	if (type.data)
		e->content_type = type;
	else if (e->xid.len > 0) /* the relay omits this one */
		e->content_type = BYTES("application/json");
	consume_event_digest(e, is_content_field);
	return OK;
}
