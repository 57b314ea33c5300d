#include "tc/door/delivery.h"

#include "base/wire/payload.h"
#include "tc/core/parts/saga_target.h"
#include "tc/door/participant.h"

static int refuse_delivery(struct buf *why, const char *text)
{
	buf_put_text(why, text);
	return E_INVALID;
}

static int type_from_header(struct request *q, struct arena *arena,
			    struct payload *payload, struct buf *why)
{
	struct participant p;
	struct bytes type;
	struct buf data;
	int rc = participant_read_lenient(&p, arena, q->participant, why);

	if (rc != OK)
		return rc;
	type = participant_header(&p, "content-type");
	if (type.len == 0)
		return OK;
	if (q->type == RQ_SUBSCRIBE)
		return refuse_delivery(
			why, "a subscriber cannot have a Content-Type "
			     "header; each message has its own type");
	/* PAYLOAD_BYTES is only the default for bytes, so the header replaces it. */
	if (payload_is_typed(q->application_data) &&
	    !bytes_equal(payload->content_type, BYTES(PAYLOAD_BYTES)) &&
	    !bytes_equal(type, payload->content_type))
		return refuse_delivery(
			why, "the Content-Type header contradicts the "
			     "payload's content type; omit the header");
	if (payload_type_error(type)) {
		buf_printf(why, "the Content-Type header must be %s",
			   payload_type_error(type));
		return E_INVALID;
	}
	if (q->application_data.len == 0)
		payload->body = BYTES("{}");
	payload->content_type = type;
	buf_init(&data, &arena->as_mem);
	payload_put(&data, payload);
	q->application_data = buf_bytes(&data);
	return buf_error(&data);
}

bool delivery_is_for_saga(const struct request *q)
{
	return q->type == RQ_REGISTER && q->mode == MODE_MSG && !q->topic &&
	       is_saga_target(q->resource);
}

int delivery_saga_request(struct request *out, const struct request *q,
			  struct arena *arena, struct buf *why)
{
	struct saga_payload payload;
	int rc = saga_payload_read(&payload, arena, q->resource,
				   q->application_data, why);

	if (rc == OK)
		*out = payload.request;
	return rc;
}

int delivery_check(struct request *q, struct arena *arena, struct buf *why)
{
	struct payload payload;

	if (q->type != RQ_SUBSCRIBE &&
	    (q->type != RQ_REGISTER || q->mode != MODE_MSG))
		return OK;
	if (q->type == RQ_SUBSCRIBE && is_saga_target(q->resource))
		return refuse_delivery(
			why, "a topic cannot start or answer sagas; send the "
			     "delivery to this target itself");
	if (delivery_is_for_saga(q))
		return OK;
	if (!payload_read(&payload, q->application_data))
		return refuse_delivery(why, "the typed payload is malformed");
	if (payload.content_type.len == 0 && q->key.len == 0)
		return refuse_delivery(why, "a tombstone needs a key");
	if (payload.content_type.len == 0 && url_is_http(q->resource))
		return refuse_delivery(why,
				       "a tombstone cannot be sent to a URL");
	if (q->participant.len == 0 || url_is_http(q->resource))
		return OK;
	return type_from_header(q, arena, &payload, why);
}
