#include "tc/door/http/server/headers.h"

#include "base/decimal.h"
#include "tc/door/http/server/files.h"

#include <strings.h>

/* ---- in ---- */

/* The first of a name counts, but of those behind a proxy the last one: the
 * proxy may have put its line behind one of the client's. */
struct headers {
	struct http_call *http;
	size_t lengths, encodings, hosts, authorizations;
	struct bytes forwarded_for, forwarded_proto;
};

static const struct known {
	struct bytes name;
	size_t at;    /* in http_call */
	size_t count; /* in headers; 0: none */
} known[] = {
#define COUNTED(name, member, number)                                          \
	{ { (const uint8_t *)(name), sizeof(name) - 1 },                       \
	  offsetof(struct http_call, member),                                  \
	  number }
#define KNOWN(name, member) COUNTED(name, member, 0)
#define NUMBER(member)      offsetof(struct headers, member)
	COUNTED(MHD_HTTP_HEADER_HOST, host, NUMBER(hosts)),
	COUNTED(MHD_HTTP_HEADER_CONTENT_LENGTH, content_length,
		NUMBER(lengths)),
	COUNTED(MHD_HTTP_HEADER_TRANSFER_ENCODING, transfer_encoding,
		NUMBER(encodings)),
	COUNTED(MHD_HTTP_HEADER_AUTHORIZATION, authorization,
		NUMBER(authorizations)),
	KNOWN("Origin", origin),
	KNOWN(MHD_HTTP_HEADER_CONTENT_TYPE, content_type),
	KNOWN("Idempotency-Key", idempotency_key),
	KNOWN("traceparent", traceparent),
	KNOWN(MHD_HTTP_HEADER_ACCEPT_ENCODING, accept_encoding),
	KNOWN(MHD_HTTP_HEADER_IF_NONE_MATCH, if_none_match),
	KNOWN("X-Treaty-CSRF", csrf),
};

static bool is_named(struct bytes name, struct bytes want)
{
	return name.len == want.len &&
	       strncasecmp((const char *)name.data, (const char *)want.data,
			   name.len) == 0;
}

static void keep(struct headers *h, const struct known *k, struct bytes value)
{
	struct bytes *to = (struct bytes *)(void *)((char *)h->http + k->at);

	if (!to->data)
		*to = value;
	if (k->count > 0)
		++*(size_t *)(void *)((char *)h + k->count);
}

static enum MHD_Result see_header(void *ctx, enum MHD_ValueKind kind,
				  const char *key, size_t key_len,
				  const char *text, size_t text_len)
{
	struct bytes name = { (const uint8_t *)key, key_len };
	struct bytes value = { (const uint8_t *)text, text_len };
	struct headers *h = ctx;

	(void)kind;
	for (size_t i = 0; i < ARRAY_LEN(known); i++) {
		if (is_named(name, known[i].name)) {
			keep(h, &known[i], value);
			return MHD_YES;
		}
	}
	if (is_named(name, BYTES("X-Forwarded-For")))
		h->forwarded_for = value;
	if (is_named(name, BYTES("X-Forwarded-Proto")))
		h->forwarded_proto = value;
	return MHD_YES;
}

/* What our own proxy says about who asks it. */
static void read_forwarded(struct call *call, const struct headers *h)
{
	struct http_call *http = &call->http;

	if (http_client_forwarded(&call->forwarded, h->forwarded_for))
		http->address = bytes_of(call->forwarded.text);
	if (bytes_equal(h->forwarded_proto, BYTES("https")))
		http->secure = true;
}

void http_headers_read(struct call *call, const char *method)
{
	struct http_call *http = &call->http;
	struct headers h = { .http = http };

	http->method = bytes_of(method);
	http->address = call->conn ? bytes_of(call->conn->client.text)
				   : BYTES("unknown");
	http->secure = call->door->tls != NULL;
	(void)MHD_get_connection_values_n(call->connection, MHD_HEADER_KIND,
					  see_header, &h);
	http->ambiguous = h.lengths + h.encodings > 1 || h.hosts > 1 ||
			  h.authorizations > 1;
	if (call->door->behind_proxy)
		read_forwarded(call, &h);
	http->cookie = bytes_of(MHD_lookup_connection_value(
		call->connection, MHD_COOKIE_KIND, HTTP_SESSION_COOKIE));
	http->oidc_cookie = bytes_of(MHD_lookup_connection_value(
		call->connection, MHD_COOKIE_KIND, HTTP_OIDC_COOKIE));
}

/* ---- out ---- */

static void add_file_headers(struct MHD_Response *response,
			     const struct http_answer *a)
{
	const char *headers[HTTP_FILE_HEADERS];
	size_t n = http_file_headers(a, headers, ARRAY_LEN(headers));

	for (size_t i = 0; i < n; i += 2)
		(void)MHD_add_response_header(response, headers[i],
					      headers[i + 1]);
}

static void add_api_headers(struct MHD_Response *response,
			    const struct http_answer *a)
{
	static const char *const fixed[][2] = {
		{ "X-Content-Type-Options", "nosniff" },
		{ "Content-Security-Policy",
		  "default-src 'none'; frame-ancestors 'none'" },
		{ "Cross-Origin-Resource-Policy", "same-origin" },
	};

	for (size_t i = 0; i < ARRAY_LEN(fixed); i++)
		(void)MHD_add_response_header(response, fixed[i][0],
					      fixed[i][1]);
	(void)MHD_add_response_header(response, MHD_HTTP_HEADER_CACHE_CONTROL,
				      a->etag ? "no-cache" : "no-store");
	if (a->etag)
		(void)MHD_add_response_header(response, MHD_HTTP_HEADER_ETAG,
					      a->etag);
}

static void add_number(struct MHD_Response *response, const char *name,
		       uint64_t number)
{
	char text[DECIMAL_SIZE];

	(void)MHD_add_response_header(response, name,
				      decimal_text(text, number));
}

void http_headers_add(struct MHD_Response *response,
		      const struct http_answer *a)
{
	if (a->file)
		add_file_headers(response, a);
	else
		add_api_headers(response, a);
	(void)MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE,
				      a->type);
	if (a->status == 401)
		(void)MHD_add_response_header(response,
					      MHD_HTTP_HEADER_WWW_AUTHENTICATE,
					      "Bearer realm=\"treaty\"");
	if (a->set_cookie)
		(void)MHD_add_response_header(
			response, MHD_HTTP_HEADER_SET_COOKIE, a->set_cookie);
	if (a->drop_cookie)
		(void)MHD_add_response_header(
			response, MHD_HTTP_HEADER_SET_COOKIE, a->drop_cookie);
	if (a->location)
		(void)MHD_add_response_header(
			response, MHD_HTTP_HEADER_LOCATION, a->location);
	if (a->retry_after_s > 0)
		add_number(response, MHD_HTTP_HEADER_RETRY_AFTER,
			   a->retry_after_s);
	if (a->allow)
		(void)MHD_add_response_header(response, MHD_HTTP_HEADER_ALLOW,
					      a->allow);
}
