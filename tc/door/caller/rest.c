#include "tc/door/caller/rest.h"

#include "base/json.h"

struct filling {
	struct arena *arena;
	struct bytes input; /* an object, or what has no members */
	struct buf *why;
};

static int text_of(struct arena *arena, struct bytes quoted, struct bytes *out)
{
	struct buf b;

	buf_init(&b, &arena->as_mem);
	json_get_text(&b, quoted);
	(void)buf_text(&b); /* NUL behind it */
	*out = buf_bytes(&b);
	return buf_error(&b);
}

/* The last member of this name; no bytes if there is none. */
static int member(struct arena *arena, struct bytes object, struct bytes name,
		  struct bytes *out)
{
	struct json_walk w;
	struct bytes key, value, text;

	*out = (struct bytes){ 0 };
	if (object.len == 0 || json_type(object) != JSON_OBJECT)
		return OK;
	json_walk_init(&w, object);
	while (json_walk(&w, &key, &value)) {
		int rc = text_of(arena, key, &text);

		if (rc != OK)
			return rc;
		if (bytes_equal(text, name))
			*out = value;
	}
	return OK;
}

/* "order.id" of the input, as it is said. */
static int look_up(const struct filling *f, struct bytes name,
		   struct bytes *out)
{
	struct bytes at = f->input, rest = name;
	int rc = OK;

	while (rc == OK && rest.len > 0) {
		const uint8_t *dot = memchr(rest.data, '.', rest.len);
		size_t n = dot ? (size_t)(dot - rest.data) : rest.len;

		rc = member(f->arena, at, (struct bytes){ rest.data, n }, &at);
		rest.data += n + (dot != NULL);
		rest.len -= n + (dot != NULL);
	}
	if (rc == OK && at.len > 0 && json_type(at) == JSON_TEXT)
		rc = text_of(f->arena, at, &at);
	else if (at.len > 0 && json_type(at) != JSON_NUMBER &&
		 json_type(at) != JSON_BOOL)
		at.len = 0;
	*out = at;
	if (rc != OK || at.len > 0)
		return rc;
	buf_printf(f->why,
		   "the input has no string or number for the "
		   "placeholder {%.*s} in the URL or a header",
		   (int)name.len, (const char *)name.data);
	return E_INVALID;
}

static int expand_placeholders(const struct filling *f, struct bytes text,
			       bool escape, struct bytes *out)
{
	struct buf b;
	int rc = OK;

	buf_init(&b, &f->arena->as_mem);
	while (rc == OK && text.len > 0) {
		const uint8_t *open = memchr(text.data, '{', text.len);
		size_t n = open ? (size_t)(open - text.data) : text.len;
		struct bytes name = { 0 }, value;

		buf_put(&b, (struct bytes){ text.data, n });
		if (!open)
			break;
		name.data = open + 1;
		while (n + 1 + name.len < text.len &&
		       name.data[name.len] != '}')
			name.len++;
		rc = look_up(f, name, &value);
		if (rc == OK && escape)
			url_put_escaped(&b, value);
		else if (rc == OK)
			buf_put(&b, value);
		n += 1 + name.len;
		n += n < text.len; /* the } */
		text.data += n;
		text.len -= n;
	}
	*out = buf_bytes(&b);
	return rc == OK ? buf_error(&b) : rc;
}

static bool same_name(struct bytes a, struct bytes b)
{
	for (size_t i = 0; i < a.len && a.len == b.len; i++)
		if ((a.data[i] | 0x20) != (b.data[i] | 0x20))
			return false;
	return a.len == b.len;
}

static int read_headers(const struct filling *f, struct participant *p,
			struct bytes headers)
{
	struct json_walk w;
	struct bytes key, value;
	int rc = OK;

	json_walk_init(&w, headers);
	while (rc == OK && json_walk(&w, &key, &value)) {
		struct participant_header h;
		size_t i = 0;

		rc = text_of(f->arena, key, &h.name);
		if (rc == OK)
			rc = text_of(f->arena, value, &value);
		if (rc == OK)
			rc = expand_placeholders(f, value, false, &h.value);
		if (rc != OK)
			return rc;
		while (i < p->n_headers &&
		       !same_name(p->headers[i].name, h.name))
			i++;
		if (i == PARTICIPANT_HEADERS_MAX) {
			buf_put_text(f->why,
				     "a call may have at most 32 headers");
			return E_LIMIT;
		}
		p->headers[i] = h;
		p->n_headers += i == p->n_headers;
	}
	return rc;
}

int caller_rest_read(struct caller_rest *out, struct participant *p,
		     struct arena *arena, struct bytes http, struct bytes input,
		     struct buf *why)
{
	struct filling f = { arena, input, why };
	struct bytes method, path, headers, refused, receipt;
	struct caller_rest rest = { 0 };
	struct json_walk w;
	int rc;

	*out = rest;
	if (http.len == 0)
		return OK;
	/* The arguments of a machine's state: the first object has the names. */
	if (input.len > 0 && json_type(input) == JSON_ARRAY) {
		struct bytes key;

		json_walk_init(&w, input);
		while (json_walk(&w, &key, &f.input) &&
		       json_type(f.input) != JSON_OBJECT)
			;
	}
	rc = member(arena, http, BYTES("method"), &method);
	if (rc == OK)
		rc = member(arena, http, BYTES("path"), &path);
	if (rc == OK)
		rc = member(arena, http, BYTES("headers"), &headers);
	if (rc == OK)
		rc = member(arena, http, BYTES("refused"), &refused);
	if (rc == OK)
		rc = member(arena, http, BYTES("done"), &rest.done);
	if (rc == OK)
		rc = member(arena, http, BYTES("receipt"), &receipt);
	if (rc == OK && method.len > 0)
		rc = text_of(arena, method, &method);
	if (rc == OK && path.len > 0)
		rc = text_of(arena, path, &path);
	if (rc == OK)
		rc = expand_placeholders(&f, path, true, &rest.path);
	if (rc == OK && headers.len > 0)
		rc = read_headers(&f, p, headers);
	if (rc == OK && refused.len > 0) {
		p->refused = arena_bytes(arena, refused);
		rc = p->refused.data ? OK : E_NOMEM;
	}
	if (rc == OK && rest.done.len > 0) {
		rest.done = arena_bytes(arena, rest.done);
		rc = rest.done.data ? OK : E_NOMEM;
	}
	if (rc != OK)
		return rc;
	rest.pattern = path;
	rest.gives_no_receipt = bytes_equal(receipt, BYTES("false"));
	rest.method = method.len > 0 ? (const char *)method.data : NULL;
	*out = rest;
	return participant_check(p, why);
}
