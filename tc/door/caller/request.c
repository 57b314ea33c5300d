#include "tc/door/caller/request.h"

#include "base/decimal.h"
#include "base/wire/payload.h"
#include "tc/door/caller/rest.h"

#include <strings.h>

/* ---- names: "tcc" and "confirm", and so on, as participants know them ---- */

static const char *trans_type(const struct command *c)
{
	if (c->type == COMMAND_CHECK)
		return "msg";
	if (c->type == COMMAND_CALL)
		return "saga";
	switch (c->mode) {
	case MODE_TCC:
		return "tcc";
	case MODE_SAGA:
	case MODE_SAGA_ANNOTATION:
		return "saga";
	case MODE_MSG:
		return "msg";
	case MODE_XA:
		return "xa";
	case MODE_AT:
		break;
	}
	return "at";
}

static const char *branch_op(enum branch_mode mode, bool commit)
{
	switch (mode) {
	case MODE_TCC:
		return commit ? "confirm" : "cancel";
	case MODE_SAGA:
	case MODE_SAGA_ANNOTATION:
	case MODE_MSG:
		return commit ? "action" : "compensate";
	case MODE_AT:
	case MODE_XA:
		break;
	}
	return commit ? "commit" : "rollback";
}

static const char *op(const struct command *c)
{
	switch (c->type) {
	case COMMAND_CHECK:
		return "msg";
	case COMMAND_CALL:
		return c->compensation ? "compensate" : "action";
	case COMMAND_COMMIT:
	case COMMAND_ROLLBACK:
		break;
	}
	return branch_op(c->mode, c->type == COMMAND_COMMIT);
}

/* ---- the URL ---- */

static int refuse(struct buf *why, const char *text)
{
	buf_put_text(why, text);
	return E_INVALID;
}

/* "http://a/x?y" and "m" to "http://a/x/m?y". */
static void put_service(struct buf *out, struct bytes service,
			struct bytes method)
{
	const uint8_t *query =
		service.len ? memchr(service.data, '?', service.len) : NULL;
	size_t n = query ? (size_t)(query - service.data) : service.len;

	buf_put(out, (struct bytes){ service.data, n });
	if (method.len > 0) {
		if (n > 0 && service.data[n - 1] != '/' &&
		    method.data[0] != '/')
			buf_put_char(out, '/');
		buf_put(out, method);
	}
	if (n < service.len)
		buf_put(out,
			(struct bytes){ service.data + n, service.len - n });
}

static int put_base(struct buf *out, const struct command *c,
		    const struct participant *p, struct bytes path,
		    struct buf *why)
{
	struct buf service;

	switch (c->type) {
	case COMMAND_COMMIT:
		buf_put(out, p->commit);
		break;
	case COMMAND_ROLLBACK:
		buf_put(out, p->rollback);
		break;
	case COMMAND_CHECK:
		buf_put(out, p->check);
		break;
	case COMMAND_CALL:
		buf_init(&service, out->mem);
		put_service(&service, c->service, c->method);
		put_service(out, buf_bytes(&service), path);
		if (buf_error(&service) != OK)
			return E_NOMEM;
		break;
	}
	if (out->len == 0 && buf_error(out) == OK)
		return refuse(why,
			      "the participant has no URL registered for this "
			      "operation");
	return buf_error(out);
}

/* The branch's id in decimal; without memory the buffer says so. */
static struct bytes branch_id(struct arena *arena, const struct command *c,
			      struct buf *text)
{
	buf_init(text, &arena->as_mem);
	decimal_put(text, c->branch);
	return buf_bytes(text);
}

static int put_params(struct buf *out, struct arena *arena,
		      const struct command *c)
{
	struct buf id;

	url_put_param(out, "gid", c->xid);
	url_put_param(out, "trans_type", bytes_of(trans_type(c)));
	url_put_param(out, "branch_id", branch_id(arena, c, &id));
	url_put_param(out, "op", bytes_of(op(c)));
	return buf_error(&id);
}

/* A URL without a path has the path "/". */
static int split_url(struct caller_request *rq, struct arena *arena)
{
	size_t n =
		rq->target.tls ? sizeof "https://" - 1 : sizeof "http://" - 1;
	struct buf path;

	n += strcspn(rq->url + n, "/?");
	rq->place = arena_text(arena,
			       (struct bytes){ (const uint8_t *)rq->url, n });
	rq->path = rq->url + n;
	if (!rq->place || rq->url[n] == '/')
		return rq->place ? OK : E_NOMEM;
	buf_init(&path, &arena->as_mem);
	buf_put_char(&path, '/');
	buf_put_text(&path, rq->url + n);
	rq->path = buf_text(&path);
	return buf_error(&path);
}

static int make_url(struct caller_request *rq, struct arena *arena,
		    const struct command *c, const struct participant *p,
		    struct bytes path, struct buf *why)
{
	struct buf url, base;
	const char *wrong;
	struct url parsed;
	int rc;

	buf_init(&base, &arena->as_mem);
	rc = put_base(&base, c, p, path, why);
	if (rc != OK)
		return rc;
	/* What comes with the parameters is longer than a URL may be. */
	if (url_parse(&parsed, buf_bytes(&base), &wrong) != OK) {
		buf_printf(why, "the participant's URL is not allowed: %s",
			   wrong);
		return E_INVALID;
	}
	buf_init(&url, &arena->as_mem);
	buf_put(&url, buf_bytes(&base));
	rc = put_params(&url, arena, c);
	rq->target = parsed;
	rq->url = buf_text(&url);
	if (rc == OK)
		rc = buf_error(&url);
	return rc == OK ? split_url(rq, arena) : rc;
}

static int name_target(struct caller_request *rq, struct arena *arena)
{
	struct buf origin, display;

	buf_init(&origin, &arena->as_mem);
	url_put_origin(&origin, &rq->target);
	rq->origin = buf_bytes(&origin);
	buf_init(&display, &arena->as_mem);
	buf_put_text(&display, rq->method);
	buf_put_char(&display, ' ');
	buf_put(&display, rq->origin);
	buf_put(&display, rq->target.path);
	rq->display = buf_bytes(&display);
	return buf_error(&origin) == OK ? buf_error(&display) : E_NOMEM;
}

static int name_route(struct caller_request *rq, struct arena *arena,
		      const struct command *c, const struct caller_rest *rest)
{
	struct buf route;

	rq->route = rq->display;
	if (bytes_equal(rest->pattern, rest->path))
		return OK;
	buf_init(&route, &arena->as_mem);
	buf_printf(&route, "%s ", rq->method);
	put_service(&route, c->service, c->method);
	buf_put(&route, rest->pattern);
	rq->route = buf_bytes(&route);
	return buf_error(&route);
}

/* ---- headers ---- */

static int add_header(struct caller_request *rq, struct buf *line)
{
	REQUIRE(rq->n_headers < CALLER_HEADERS_MAX);
	rq->headers[rq->n_headers++] = buf_text(line);
	return buf_error(line);
}

static int add_named(struct caller_request *rq, struct arena *arena,
		     struct bytes name, struct bytes value)
{
	struct buf line;

	buf_init(&line, &arena->as_mem);
	buf_put(&line, name);
	buf_put_text(&line, ": ");
	buf_put(&line, value);
	return add_header(rq, &line);
}

static int add_key(struct caller_request *rq, struct arena *arena,
		   const struct command *c)
{
	struct buf key, id;

	buf_init(&key, &arena->as_mem);
	buf_put(&key, c->xid);
	buf_put_char(&key, '/');
	buf_put(&key, branch_id(arena, c, &id));
	buf_put_char(&key, '/');
	buf_put_text(&key, op(c));
	if (buf_error(&id) != OK || buf_error(&key) != OK)
		return E_NOMEM;
	return add_named(rq, arena, BYTES("Idempotency-Key"), buf_bytes(&key));
}

static int add_trace(struct caller_request *rq, struct arena *arena,
		     const struct command *c)
{
	char text[TRACE_TEXT];

	return add_named(rq, arena, BYTES("traceparent"),
			 trace_format(&c->trace, text));
}

static bool has_traceparent(const struct participant *p)
{
	for (size_t i = 0; i < p->n_headers; i++)
		if (p->headers[i].name.len == 11 &&
		    strncasecmp((const char *)p->headers[i].name.data,
				"traceparent", 11) == 0)
			return true;
	return false;
}

static int make_body(struct caller_request *rq, struct arena *arena,
		     const struct command *c, struct bytes *type,
		     struct buf *why)
{
	struct payload payload = { BYTES(PAYLOAD_JSON), c->application_data };

	if (c->type == COMMAND_COMMIT && c->mode == MODE_MSG &&
	    !payload_read(&payload, c->application_data))
		return refuse(why, "the typed payload is malformed");
	if (payload.content_type.len == 0)
		return refuse(why, "a tombstone cannot be sent to a URL");
	*type = payload.content_type;
	rq->body = arena_bytes(arena, payload.body);
	return rq->body.data ? OK : E_NOMEM;
}

static int make_headers(struct caller_request *rq, struct arena *arena,
			const struct command *c, const struct participant *p,
			struct bytes type)
{
	int rc = add_named(rq, arena, BYTES("TX_XID"), c->xid);

	if (rc == OK)
		rc = add_key(rq, arena, c);
	/* A header that was registered is the participant's own business. */
	if (rc == OK && !trace_is_none(&c->trace) && !has_traceparent(p))
		rc = add_trace(rq, arena, c);
	if (rc == OK && type.len > 0)
		rc = add_named(rq, arena, BYTES("Content-Type"), type);
	for (size_t i = 0; i < p->n_headers && rc == OK; i++)
		rc = add_named(rq, arena, p->headers[i].name,
			       p->headers[i].value);
	return rc;
}

int caller_request_make(struct caller_request *out, struct arena *arena,
			const struct command *c, struct buf *why)
{
	struct caller_request rq = { .get = c->type == COMMAND_CHECK };
	struct caller_rest rest = { 0 };
	struct bytes type = { 0 };
	struct participant p = { .n_headers = 0 };
	int rc = participant_stored(&p, arena, c->participant, why);

	if (rc == OK && c->type == COMMAND_CALL)
		rc = caller_rest_read(&rest, &p, arena, c->http,
				      c->application_data, why);
	rq.method = rest.method ? rest.method : rq.get ? "GET" : "POST";
	rq.get = strcmp(rq.method, "GET") == 0 ||
		 strcmp(rq.method, "DELETE") == 0;
	rq.delivery = c->type == COMMAND_COMMIT && c->mode == MODE_MSG;
	rq.refused = p.refused;
	rq.done = rest.done;
	rq.needs_receipt = c->needs_receipt && !rest.gives_no_receipt;

	if (rc == E_LIMIT)
		rc = E_INVALID;
	if (rc == OK)
		rc = make_url(&rq, arena, c, &p, rest.path, why);
	if (rc == OK)
		rc = name_target(&rq, arena);
	if (rc == OK)
		rc = name_route(&rq, arena, c, &rest);
	if (rc == OK && !rq.get && c->application_data.len > 0)
		rc = make_body(&rq, arena, c, &type, why);
	if (rc == OK)
		rc = make_headers(&rq, arena, c, &p, type);
	if (rc == OK)
		*out = rq;
	return rc;
}
