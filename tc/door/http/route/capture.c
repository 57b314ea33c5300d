#include "tc/door/http/route/capture.h"

#include "base/hash.h"
#include "base/url.h"
#include "base/wire/capture.h"
#include "base/wire/sql_summary.h"
#include "tc/door/http/body.h"
#include "tc/door/http/reply.h"

#define CHANGES_MAX     10000
#define KEY_COLUMNS_MAX 32 /* of an index in PostgreSQL */
#define STAMP_LEN_MAX   118
/* Just after the install, a branch of the parser may still have one of the keys. */
#define PARSER_WAIT_MS 200

struct capture_body {
	struct bytes installation, instance, database, user, application;
	struct bytes changes;
};

static const struct field capture_members[] = {
	FIELD(struct capture_body, installation, FIELD_TEXT, true, 39),
	FIELD(struct capture_body, instance, FIELD_TEXT, true, STAMP_LEN_MAX),
	FIELD(struct capture_body, database, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct capture_body, user, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct capture_body, application, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct capture_body, changes, FIELD_LIST, false, CHANGES_MAX),
};

/* Some rows, or with .key one. */
struct capture_change {
	struct bytes schema, table, verb, key;
	uint64_t rows;
};

static const struct field change_members[] = {
	FIELD(struct capture_change, schema, FIELD_TEXT, true, TEXT_MAX),
	FIELD(struct capture_change, table, FIELD_TEXT, true, TEXT_MAX),
	FIELD(struct capture_change, verb, FIELD_TEXT, false, 20),
	FIELD(struct capture_change, key, FIELD_LIST, false, KEY_COLUMNS_MAX),
	FIELD(struct capture_change, rows, FIELD_NUMBER, false, UINT32_MAX),
};

static bool consists_of(struct bytes text, const char *allowed)
{
	for (size_t i = 0; i < text.len; i++)
		if (!strchr(allowed, text.data[i]))
			return false;
	return true;
}

/* False if a value is no string. Running out of memory shows in buf_error(). */
static bool put_row_key(struct buf *out, struct bytes resource,
			const struct capture_change *c)
{
	struct bytes none, value;
	struct json_walk walk;
	struct buf text;

	buf_init(&text, out->mem);
	buf_put(&text, c->schema);
	buf_put_char(&text, '.');
	buf_put(&text, c->table);
	lock_key_begin(out, resource, buf_bytes(&text));
	json_walk_init(&walk, c->key);
	while (buf_error(&text) == OK && json_walk(&walk, &none, &value)) {
		if (json_type(value) != JSON_TEXT || !json_text_whole(value))
			return false;
		buf_clear(&text);
		json_get_text(&text, value);
		lock_key_value(out, buf_bytes(&text));
	}
	if (buf_error(&text) != OK)
		out->error = E_NOMEM;
	return true;
}

/* Fills in the summary's lines, and the keys: the transaction's own, then the shared rows. */
static bool read_changes(struct http_call *call, struct http_answer *answer,
			 struct bytes list, struct sql_summary *summary,
			 struct request *request)
{
	const struct body_path capture = { NULL, "capture", 0 };
	const struct body_path changes = { &capture, "changes", 0 };
	struct bytes *items = NULL, *keys;
	size_t n = 0, n_keys = 1;
	struct buf key;

	if (list.len > 0 && !(items = body_items(call, answer, list, &n)))
		return false;
	keys = arena_array(call->arena, n + 1, sizeof *keys);
	buf_init(&key, &call->arena->as_mem);
	capture_put_key(&key, request->resource, call->xid);
	if (keys)
		keys[0] = buf_bytes(&key);
	for (size_t i = 0; keys && buf_error(&key) == OK && i < n; i++) {
		const struct body_path at = { &changes, NULL, i };
		struct capture_change c = { .rows = 0 };

		if (!body_read_at(call, answer, &at, items[i], change_members,
				  ARRAY_LEN(change_members), &c))
			return false;
		if (c.verb.len > 0)
			sql_summary_add_rows(
				summary,
				(struct sql_summary_line){ .verb = c.verb,
							   .schema = c.schema,
							   .table = c.table,
							   .rows = c.rows });
		if (c.key.len == 0)
			continue;
		buf_init(&key, &call->arena->as_mem);
		if (!put_row_key(&key, request->resource, &c))
			return body_refuse(call, answer, &at, "key",
					   "a list of strings");
		keys[n_keys++] = buf_bytes(&key);
	}
	if (!keys || buf_error(&key) != OK) {
		(void)http_no_memory(answer);
		return false;
	}
	request->lock_keys = keys;
	request->n_lock_keys = n_keys;
	request->n_shared_keys = n_keys - 1;
	return true;
}

struct branch_search {
	uint64_t id;
	bool is_at; /* the branch .id */
	uint64_t
		n_others; /* whose rollback must keep its place among captured ones */
};

static void note_branch(void *ctx, struct branch_view b)
{
	struct branch_search *s = ctx;
	const bool captured = b.mode == MODE_AT &&
			      bytes_has_prefix(b.application_data,
					       BYTES(CAPTURE_DATA_PREFIX));

	s->is_at |= b.mode == MODE_AT && b.id == s->id;
	s->n_others += !captured && b.mode != MODE_MSG;
}

static struct branch_search search_branches(const struct http_api *api,
					    const struct http_call *call,
					    uint64_t id)
{
	const struct door_port *port = api->port;
	struct branch_search s = { .id = id };
	struct gtx_view gtx;

	/* The core refuses the request for a transaction that it does not have. */
	(void)!core_show(port->core(port->ctx), call->number,
			 port->now_ms(port->ctx), &gtx, note_branch, &s);
	return s;
}

bool capture_is_at_branch(const struct http_api *api,
			  const struct http_call *call, uint64_t branch)
{
	return search_branches(api, call, branch).is_at;
}

/*
 * Phase two ends all of a transaction's rows in a database, so a registration that names no
 * rows is a repeat of the last such one for that server. It still asks, because the core
 * refuses it after the decision. After a branch of another kind it is new: that one's cancel
 * handler may need a row that is written now, so the undo must come first.
 */
static uint64_t shared_client_key(const struct http_api *api,
				  const struct http_call *call,
				  struct bytes resource,
				  const struct capture_body *b)
{
	const uint8_t *dot = memchr(b->instance.data, '.', b->instance.len);
	const struct bytes server = { b->instance.data,
				      dot ? (size_t)(dot - b->instance.data)
					  : b->instance.len };
	uint64_t key = search_branches(api, call, 0).n_others;

	key = hash_bytes(hash_bytes(key, resource), b->installation);
	return hash_bytes(key, server) | 1;
}

bool capture_request(const struct http_api *api, struct http_call *call,
		     struct http_answer *answer, struct bytes resource,
		     struct bytes object, struct request *request)
{
	const struct body_path at = { NULL, "capture", 0 };
	struct capture_body b = { .changes = { 0 } };
	struct sql_summary summary;
	struct buf data, stamp, sql;

	if (object.len == 0 || resource.len == 0 || url_is_http(resource))
		return body_refuse(
			call, answer, NULL, object.len ? "resource" : "capture",
			"as treaty_at.join() returns it: send that result as the body of an AT branch");
	if (!body_read_at(call, answer, &at, object, capture_members,
			  ARRAY_LEN(capture_members), &b))
		return false;
	if (!consists_of(b.installation, "0123456789abcdef-"))
		return body_refuse(call, answer, &at, "installation", "a UUID");
	if (!consists_of(b.instance, "0123456789abcdef."))
		return body_refuse(call, answer, &at, "instance",
				   "hexadecimal numbers with dots");
	*request = (struct request){ .type = RQ_REGISTER,
				     .mode = MODE_AT,
				     .resource = resource,
				     .wait_ms = PARSER_WAIT_MS };
	summary = (struct sql_summary){ .database = b.database,
					.user = b.user,
					.application = b.application };
	if (!read_changes(call, answer, b.changes, &summary, request))
		return false;

	buf_init(&data, &call->arena->as_mem);
	buf_printf(&data, CAPTURE_DATA_PREFIX "%.*s\"}",
		   (int)b.installation.len, (const char *)b.installation.data);
	buf_init(&stamp, &call->arena->as_mem);
	buf_printf(&stamp, STAMP_PREFIX "%.*s\"}}", (int)b.instance.len,
		   (const char *)b.instance.data);
	buf_init(&sql, &call->arena->as_mem);
	sql_summary_put(&sql, &summary);
	if (buf_error(&data) != OK || buf_error(&stamp) != OK ||
	    buf_error(&sql) != OK) {
		(void)http_no_memory(answer);
		return false;
	}
	request->application_data = buf_bytes(&data);
	request->participant = buf_bytes(&stamp);
	request->sql = buf_bytes(&sql);
	if (b.changes.len == 0)
		request->client_key =
			shared_client_key(api, call, resource, &b);
	call->wait_ms = request->wait_ms;
	return true;
}
