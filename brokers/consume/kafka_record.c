#include "brokers/consume/kafka_record.h"

#include "base/json.h"
#include "base/utf8.h"

#include <inttypes.h>

static struct bytes header_value(const struct treaty_event *e, const char *name)
{
	struct bytes value;

	value.data = (const uint8_t *)treaty_event_field(e, name, &value.len);
	return value;
}

static int set_fields(struct treaty_event *e, const rd_kafka_message_t *m)
{
	rd_kafka_headers_t *all;
	const void *value;
	const char *name;
	size_t len;
	int rc;

	if (rd_kafka_message_headers(m, &all) != RD_KAFKA_RESP_ERR_NO_ERROR)
		return OK;
	rc = consume_event_reserve_fields(e, rd_kafka_header_cnt(all));
	for (size_t i = 0;
	     rc == OK && rd_kafka_header_get_all(all, i, &name, &value, &len) ==
				 RD_KAFKA_RESP_ERR_NO_ERROR;
	     i++)
		rc = consume_event_add_field(
			e, bytes_of(name),
			(struct bytes){ value, value ? len : 0 });
	return rc;
}

static bool has_own_getter(struct bytes name)
{
	static const char *const names[] = { "treaty-xid", "treaty-id",
					     "traceparent", "content-type" };

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (bytes_equal(name, bytes_of(names[i])))
			return true;
	return false;
}

/* The JSON object of the headers that are text. */
static int set_headers(struct treaty_event *e)
{
	struct buf text;
	int rc;

	buf_init(&text, &mem_heap);
	buf_put_char(&text, '{');
	for (size_t i = 0; i < e->n_fields; i++) {
		const struct event_field *f = &e->fields[i];

		if (has_own_getter(f->name) || !utf8_valid(f->name) ||
		    !utf8_valid(f->value))
			continue;
		buf_put_text(&text, text.len > 1 ? "," : "");
		json_put_text(&text, f->name);
		buf_put_char(&text, ':');
		json_put_text(&text, f->value);
	}
	buf_put_char(&text, '}');
	rc = buf_error(&text);
	if (rc == OK)
		rc = consume_event_set(e, &e->headers, buf_bytes(&text));
	buf_fini(&text);
	return rc;
}

int kafka_record_read(struct treaty_event *e, const rd_kafka_message_t *m)
{
	struct buf position;
	int rc = set_fields(e, m);

	/* Includes the timestamp, because a recreated topic reuses offsets. */
	buf_init(&position, &mem_heap);
	buf_printf(&position, "%s/%" PRId32 "/%" PRId64 "@%" PRId64,
		   rd_kafka_topic_name(m->rkt), m->partition, m->offset,
		   rd_kafka_message_timestamp(m, NULL));
	if (rc == OK)
		rc = buf_error(&position);
	if (rc == OK)
		rc = consume_event_set(e, &e->position, buf_bytes(&position));
	buf_fini(&position);
	e->tombstone = !m->payload;
	if (rc == OK)
		rc = consume_event_identify(e, header_value(e, "treaty-xid"),
					    header_value(e, "treaty-id"),
					    e->position);
	if (rc == OK)
		rc = consume_event_set(e, &e->payload,
				       (struct bytes){ m->payload, m->len });
	if (rc == OK)
		rc = consume_event_set(e, &e->key,
				       (struct bytes){ m->key, m->key_len });
	if (rc == OK)
		rc = consume_event_set(e, &e->traceparent,
				       header_value(e, "traceparent"));
	if (rc == OK)
		rc = consume_event_set(e, &e->content_type,
				       header_value(e, "content-type"));
	return rc == OK ? set_headers(e) : rc;
}
