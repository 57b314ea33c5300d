#include "tc/door/http/recipient.h"

#include "base/wire/payload.h"
#include "tc/core/parts/saga_target.h"
#include "tc/door/delivery.h"
#include "tc/door/http/machine_urls.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/value.h"
#include "tc/door/participant.h"

#include <sodium.h>

/* ---- URLs ---- */

static bool check_url(const struct http_api *api, struct http_call *call,
		      struct http_answer *answer, const struct body_path *at,
		      const struct recipient_url *place)
{
	const char *why;
	struct url url;
	struct buf text;

	if (place->url.len == 0)
		return true;
	buf_init(&text, &call->arena->as_mem);
	if (url_parse(&url, place->url, &why) != OK) {
		buf_printf(&text, "a valid URL: %s", why);
		return body_refuse(call, answer, at, place->name,
				   buf_text(&text));
	}
	if (allow_list_url(api->port->allow_list, &url, &text) == OK)
		return true;
	if (buf_error(&text) != OK)
		(void)http_no_memory(answer);
	else
		body_problem(call, answer, PROBLEM_TARGET_DENIED, at,
			     place->name, buf_text(&text));
	return false;
}

static bool bad_participant(struct http_call *call, struct http_answer *answer,
			    const struct body_path *at, const char *name,
			    struct buf *why, int rc)
{
	struct buf text;

	if (rc == E_NOMEM || buf_error(why) != OK) {
		(void)http_no_memory(answer);
		return false;
	}
	buf_init(&text, &call->arena->as_mem);
	buf_printf(&text, "valid for an HTTP call: %s", buf_text(why));
	return body_refuse(call, answer, at, name, buf_text(&text));
}

static bool read_headers(struct http_call *call, struct http_answer *answer,
			 const struct body_path *at, struct bytes headers,
			 bool lenient, struct participant *p)
{
	struct buf document, why;
	struct json j;
	int rc;

	*p = (struct participant){ .n_headers = 0 };
	if (headers.len == 0)
		return true;
	buf_init(&why, &call->arena->as_mem);
	buf_init(&document, &call->arena->as_mem);
	json_init(&j, &document);
	json_object(&j, NULL);
	json_raw(&j, "headers", headers);
	json_end(&j);
	rc = buf_error(&document);
	if (rc == OK && lenient)
		rc = participant_read_lenient(p, call->arena,
					      buf_bytes(&document), &why);
	else if (rc == OK)
		rc = participant_read(p, call->arena, buf_bytes(&document),
				      &why);
	if (lenient && (rc == E_INVALID || rc == E_LIMIT)) {
		body_problem(call, answer, PROBLEM_BAD_JSON, at, "headers",
			     buf_text(&why));
		return false;
	}
	return rc == OK ||
	       bad_participant(call, answer, at, "headers", &why, rc);
}

bool recipient_urls(const struct http_api *api, struct http_call *call,
		    struct http_answer *answer, const struct body_path *at,
		    const struct recipient *to, struct bytes *resource,
		    struct bytes *participant)
{
	struct buf origin, document, why;
	struct participant p;
	int rc;

	if (!check_url(api, call, answer, at, &to->commit) ||
	    !check_url(api, call, answer, at, &to->rollback) ||
	    !check_url(api, call, answer, at, &to->check) ||
	    !read_headers(call, answer, at, to->headers, false, &p))
		return false;
	p.commit = to->commit.url;
	p.rollback = to->rollback.url;
	p.check = to->check.url;
	p.refused = to->refused;
	buf_init(&why, &call->arena->as_mem);
	rc = participant_check(&p, &why);
	if (rc != OK)
		return bad_participant(call, answer, at, NULL, &why, rc);
	buf_init(&origin, &call->arena->as_mem);
	buf_init(&document, &call->arena->as_mem);
	rc = participant_origin(&origin, &p);
	REQUIRE(rc == OK || rc == E_NOTFOUND);
	participant_put(&document, &p);
	*resource = buf_bytes(&origin);
	*participant = buf_bytes(&document);
	if (buf_error(&origin) == OK && buf_error(&document) == OK)
		return true;
	(void)http_no_memory(answer);
	return false;
}

static bool begins_with_msg(struct bytes name)
{
	const size_t len = sizeof CONSUMER_PREFIX - 1;

	return name.len > len && memcmp(name.data, CONSUMER_PREFIX, len) == 0;
}

/* What is neither a URL to call nor a name. The name of a consumer or a producer
 * may read like a URL, "msg:redis://cache/orders", but not like an HTTP one. */
static bool is_strange(struct bytes name)
{
	static const char *const prefixes[] = { CONSUMER_PREFIX,
						PRODUCER_PREFIX };

	for (size_t i = 0; i < ARRAY_LEN(prefixes); i++) {
		const size_t len = strlen(prefixes[i]);

		if (name.len > len && memcmp(name.data, prefixes[i], len) == 0)
			return url_is_http((struct bytes){ name.data + len,
							   name.len - len });
	}
	return memmem(name.data, name.len, "://", 3) != NULL;
}

/* For whoever consumes it. */
static bool headers_only(struct http_call *call, struct http_answer *answer,
			 const struct body_path *at, struct bytes headers,
			 struct bytes *participant)
{
	struct participant p;
	struct buf document;

	if (!read_headers(call, answer, at, headers, true, &p))
		return false;
	if (p.n_headers == 0)
		return true;
	buf_init(&document, &call->arena->as_mem);
	participant_put(&document, &p);
	*participant = buf_bytes(&document);
	return buf_error(&document) == OK || !http_no_memory(answer);
}

bool recipient_any(const struct http_api *api, struct http_call *call,
		   struct http_answer *answer, const struct body_path *at,
		   struct recipient *to, struct recipient_url *place,
		   struct bytes name, struct bytes *resource,
		   struct bytes *participant)
{
	if (url_is_http(name)) {
		place->url = name;
		return recipient_urls(api, call, answer, at, to, resource,
				      participant);
	}
	if (to->headers.len > 0 && !begins_with_msg(name))
		return body_refuse(
			call, answer, at, "headers",
			"omitted: headers apply only to URLs and message "
			"consumers");
	if (to->refused.len > 0)
		return body_refuse(
			call, answer, at, "refused",
			"omitted: it applies only to HTTP participants");
	if (is_strange(name))
		return body_refuse(call, answer, at, place->name,
				   "an http or https URL, or a resource name");
	*resource = name;
	return headers_only(call, answer, at, to->headers, participant);
}

/* ---- deliveries ---- */

#define SCHEDULE_MAX 100 /* attempts */

const struct field delivery_members[] = {
	FIELD(struct delivery, to, FIELD_TEXT, false, URL_LEN_MAX),
	FIELD(struct delivery, topic, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct delivery, key, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct delivery, data, FIELD_ANY, false, 0),
	FIELD(struct delivery, data_base64, FIELD_TEXT, false, BASE64_LEN_MAX),
	FIELD(struct delivery, content_type, FIELD_TEXT, false, 255),
	FIELD(struct delivery, tombstone, FIELD_FLAG, false, 0),
	FIELD(struct delivery, headers, FIELD_OBJECT, false, 0),
	FIELD(struct delivery, refused, FIELD_LIST, false, 32),
	RECEIPT_FIELD(struct delivery, gives_no_receipt),
	FIELD(struct delivery, deliver_after_ms, FIELD_NUMBER, false, SPAN_MAX),
	FIELD(struct delivery, timeout_ms, FIELD_NUMBER, false, SPAN_MAX),
	FIELD(struct delivery, schedule_ms, FIELD_LIST, false, SCHEDULE_MAX),
};
const size_t delivery_n_members = ARRAY_LEN(delivery_members);

static bool read_schedule(struct http_call *call, struct http_answer *answer,
			  const struct body_path *at, struct bytes list,
			  struct request *request)
{
	struct bytes *items;
	uint64_t *spans;
	size_t n;

	if (list.len == 0)
		return true;
	items = body_items(call, answer, list, &n);
	spans = items ? arena_array(call->arena, n + 1, sizeof *spans) : NULL;
	if (!spans) {
		(void)http_no_memory(answer);
		return false;
	}
	for (size_t i = 0; i < n; i++)
		if (!http_json_integer(items[i], SPAN_MAX, &spans[i]))
			return body_refuse(
				call, answer, at, "schedule_ms",
				"a list of integers: the delay in milliseconds "
				"before each retry");
	request->schedule_ms = spans;
	request->n_schedule = n;
	return true;
}

static bool read_base64(struct http_call *call, struct http_answer *answer,
			const struct body_path *at, struct bytes text,
			struct bytes *out)
{
	uint8_t *bytes = arena_alloc(call->arena, text.len + 1);

	if (!bytes) {
		(void)http_no_memory(answer);
		return false;
	}
	out->data = bytes;
	return sodium_base642bin(bytes, text.len, (const char *)text.data,
				 text.len, NULL, &out->len, NULL,
				 sodium_base64_VARIANT_ORIGINAL) == 0 ||
	       body_refuse(call, answer, at, "data_base64",
			   "standard base64, with padding");
}

static bool read_payload(struct http_call *call, struct http_answer *answer,
			 const struct body_path *at, const struct delivery *d,
			 struct bytes *data)
{
	struct payload p = { d->content_type, d->data };
	bool coded = d->data_base64.data != NULL;
	bool typed = d->content_type.data != NULL;
	struct buf out;

	*data = d->data;
	if (!coded && !typed && !d->tombstone)
		return true;
	if (d->tombstone && (coded || typed || d->data.len > 0))
		return body_refuse(
			call, answer, at, "tombstone",
			"omitted if there is data or a content type");
	if (coded && d->data.len > 0)
		return body_refuse(call, answer, at, "data_base64",
				   "omitted if \"data\" is given");
	if (typed && payload_type_error(d->content_type))
		return body_refuse(call, answer, at, "content_type",
				   payload_type_error(d->content_type));
	if (coded && !read_base64(call, answer, at, d->data_base64, &p.body))
		return false;
	if (coded && !typed)
		p.content_type = BYTES(PAYLOAD_BYTES);
	if (typed && !coded && d->data.len == 0)
		p.body = BYTES("{}");
	buf_init(&out, &call->arena->as_mem);
	payload_put(&out, &p);
	*data = buf_bytes(&out);
	if (buf_error(&out) != OK)
		(void)http_no_memory(answer);
	return buf_error(&out) == OK;
}

/* The delivery gets the checks and the rights of a direct start or answer. Its headers
 * are for the calls of the saga that it starts. */
static bool read_saga_target(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     const struct body_path *at,
			     const struct delivery *d, struct request *request)
{
	const struct recipient to = { .headers = d->headers,
				      .refused = d->refused };
	const struct body_path data = { at, "data", 0 };
	const struct body_path definition = { &data, "definition", 0 };
	struct saga_payload payload;
	struct bytes no_origin;
	struct buf why;
	int rc;

	if (d->data_base64.data || d->content_type.data || d->tombstone)
		return body_refuse(call, answer, at, "data",
				   "the only payload of a delivery to a saga");
	request->resource = d->to;
	if (d->headers.len + d->refused.len > 0 &&
	    !recipient_urls(api, call, answer, at, &to, &no_origin,
			    &request->participant))
		return false;
	buf_init(&why, &call->arena->as_mem);
	rc = saga_payload_read(&payload, call->arena, d->to, d->data, &why);
	if (rc == E_NOMEM) {
		(void)http_no_memory(answer);
		return false;
	}
	/* The core refuses a malformed payload. */
	return rc != OK || payload.request.type != RQ_SAGA_START ||
	       payload.request.text.len == 0 ||
	       services_allowed(api, call, answer, &definition,
				payload.request.text);
}

static bool read_target(const struct http_api *api, struct http_call *call,
			struct http_answer *answer, const struct body_path *at,
			const struct delivery *d, struct request *request)
{
	struct recipient to = { .commit = { .name = "to" },
				.headers = d->headers,
				.refused = d->refused };

	if ((d->to.len > 0) == (d->topic.len > 0))
		return body_refuse(call, answer, at, "to",
				   "given, or else \"topic\", but not both");
	if (d->to.len > 0 && !url_is_http(d->to) && !begins_with_msg(d->to) &&
	    !is_saga_target(d->to))
		return body_refuse(
			call, answer, at, "to",
			"a URL, or \"msg:NAME\" for an agent's consumer, or \"sagas:start\", \"sagas:complete\" or \"sagas:refuse\"");
	if (!read_schedule(call, answer, at, d->schedule_ms, request))
		return false;
	if (is_saga_target(d->to))
		return read_saga_target(api, call, answer, at, d, request);
	if (d->to.len > 0)
		return recipient_any(api, call, answer, at, &to, &to.commit,
				     d->to, &request->resource,
				     &request->participant);
	if (d->headers.len + d->refused.len > 0)
		return body_refuse(
			call, answer, at,
			d->headers.len ? "headers" : "refused",
			"omitted: for a topic, set it on each subscriber");
	if (d->gives_no_receipt)
		return body_refuse(
			call, answer, at, "receipt",
			"omitted: for a topic, set it on each subscriber");
	request->topic = true;
	request->resource = d->topic;
	return true;
}

bool delivery_is_valid(struct http_call *call, struct http_answer *answer,
		       const struct body_path *at, struct request *request)
{
	struct buf why;
	int rc;

	buf_init(&why, &call->arena->as_mem);
	rc = delivery_check(request, call->arena, &why);
	if (rc == E_NOMEM)
		(void)http_no_memory(answer);
	else if (rc != OK)
		body_problem(call, answer, PROBLEM_BAD_JSON, at, NULL,
			     buf_text(&why));
	return rc == OK;
}

bool delivery_request(const struct http_api *api, struct http_call *call,
		      struct http_answer *answer, const struct body_path *at,
		      const struct delivery *d, struct request *request)
{
	*request = (struct request){
		.type = RQ_REGISTER,
		.mode = MODE_MSG,
		.deliver_after_ms = d->deliver_after_ms,
		.key = d->key,
		.gives_no_receipt = d->gives_no_receipt,
		.call_timeout_ms = d->timeout_ms,
	};
	return read_target(api, call, answer, at, d, request) &&
	       read_payload(call, answer, at, d, &request->application_data) &&
	       delivery_is_valid(call, answer, at, request);
}
