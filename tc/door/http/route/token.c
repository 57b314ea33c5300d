#include "tc/door/http/routes.h"

#include "tc/core/parts/document.h"
#include "tc/door/http/accounts.h"
#include "tc/door/http/authorize.h"
#include "tc/door/http/body.h"
#include "tc/door/http/query.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"

/*
 * API tokens: of programs that use this door.
 *
 *   GET    /api/v1/tokens
 *   POST   /api/v1/tokens        {"label","scopes","expires_in_ms","reason"}
 *   POST   /api/v1/tokens/{id}   {"scopes","reason"}
 *   DELETE /api/v1/tokens/{id}?reason
 *
 * The token itself is answered once, when it is made.
 */

#define TOKEN_SCOPES_MAX 6

struct new_token {
	struct bytes label, scopes, reason;
	uint64_t expires_in_ms;
};

static const struct field members[] = {
	FIELD(struct new_token, label, FIELD_TEXT, true, API_TOKEN_LABEL_MAX),
	FIELD(struct new_token, scopes, FIELD_LIST, true, TOKEN_SCOPES_MAX),
	FIELD(struct new_token, expires_in_ms, FIELD_NUMBER, false, SPAN_MAX),
	FIELD(struct new_token, reason, FIELD_TEXT, false, REASON_MAX),
};

static void put_token(struct json *j, uint64_t id,
		      const struct api_token_record *r, uint64_t wall_ms)
{
	json_object(j, NULL);
	json_id(j, "id", id);
	json_text(j, "label", r->label);
	keep_put_scopes(j, r->scopes);
	json_text(j, "created_by", r->created_by);
	view_when(j, "created_at", r->created_wall_ms);
	view_when(j, "expires_at", r->expires_wall_ms);
	json_bool(j, "expired", api_token_over(r, wall_ms));
	view_when(j, "used_at", r->used_wall_ms);
}

struct token_list {
	struct json *json;
	uint64_t wall_ms;
};

static bool put_each(void *ctx, const struct book_entry *e)
{
	const struct token_list *list = ctx;

	put_token(list->json, e->id, &e->token, list->wall_ms);
	json_end(list->json);
	return true;
}

enum http_verdict http_token_list(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer,
				  struct request *request)
{
	struct json j = http_answer_json(answer, 200);
	struct token_list list = { &j, api->port->wall_ms(api->port->ctx) };

	(void)call;
	(void)request;
	json_object(&j, NULL);
	json_array(&j, "tokens");
	book_each(api->port->auth->book, BOOK_TOKEN, put_each, &list);
	json_end(&j);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* ---- a new one ---- */

static bool read_scopes(struct http_call *call, struct http_answer *answer,
			struct bytes list, unsigned *scopes)
{
	static const char want[] = "a list of one or more of " SCOPE_NAMES;
	size_t n = 0;
	struct bytes *items = body_items(call, answer, list, &n);

	if (!items)
		return false;
	for (size_t i = 0; i < n; i++) {
		struct buf text;
		unsigned scope;

		buf_init(&text, &call->arena->as_mem);
		if (json_type(items[i]) != JSON_TEXT)
			return body_refuse(call, answer, NULL, "scopes", want);
		json_get_text(&text, items[i]);
		if (scope_parse(buf_bytes(&text), &scope) != OK)
			return body_refuse(call, answer, NULL, "scopes", want);
		*scopes |= scope;
	}
	return true;
}

static bool label_good(struct http_call *call, struct http_answer *answer,
		       struct bytes label)
{
	const char *why;
	struct buf text;

	if (api_token_label_check(label, &why) == OK)
		return true;
	buf_init(&text, &call->arena->as_mem);
	buf_printf(&text, "the label %s", why);
	body_problem(call, answer, PROBLEM_BAD_JSON, NULL, "label",
		     buf_text(&text));
	return false;
}

static int keep_token(const struct http_api *api, struct http_call *call,
		      const struct api_token_record *r, struct bytes reason,
		      uint64_t *id)
{
	struct audit audit =
		account_audit(call, "token_create", r->label, reason);
	struct buf body;

	buf_init(&body, &call->arena->as_mem);
	api_token_record_put(&body, r);
	if (buf_error(&body) != OK)
		return E_NOMEM;
	return keep_entry(api->port, BOOK_TOKEN, 0, buf_bytes(&body), &audit,
			  id);
}

static enum http_verdict make(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct api_token_record *r, struct bytes reason)
{
	char text[API_TOKEN_LEN + 1];
	uint8_t hash[SECRET_LEN];
	uint64_t id = 0;
	struct json j;
	int rc;

	api_token_make(text, hash, api->port->auth->entropy);
	r->hash = (struct bytes){ hash, sizeof hash };
	rc = keep_token(api, call, r, reason, &id);
	if (rc != OK) {
		secret_wipe(text, sizeof text);
		return account_refuse(answer, rc, "this token");
	}
	j = http_answer_json(answer, 201);
	put_token(&j, id, r, r->created_wall_ms);
	json_text(&j, "token", bytes_of(text));
	json_end(&j);
	secret_wipe(text, sizeof text);
	return HTTP_ANSWERED;
}

enum http_verdict http_token_add(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer,
				 struct request *request)
{
	struct new_token n = { .label = { 0 } };
	struct api_token_record r = { .scopes = 0 };

	(void)request;
	call->secret = true;
	if (!body_read(call, answer, members, ARRAY_LEN(members), &n) ||
	    !label_good(call, answer, n.label) ||
	    !read_scopes(call, answer, n.scopes, &r.scopes))
		return HTTP_ANSWERED;
	r.label = n.label;
	r.created_by = http_actor(call);
	r.created_wall_ms = api->port->wall_ms(api->port->ctx);
	if (n.expires_in_ms > 0)
		r.expires_wall_ms = r.created_wall_ms + n.expires_in_ms;
	return make(api, call, answer, &r, n.reason);
}

/* ---- one that is there ---- */

/* The token that the path names. NULL: it is answered. */
static const struct book_entry *find_token(const struct http_api *api,
					   struct http_call *call,
					   struct http_answer *answer)
{
	const struct book_entry *e = NULL;
	uint64_t id;

	if (http_number(call->vars[0], INT64_MAX, &id))
		e = book_find(api->port->auth->book, BOOK_TOKEN, id);
	if (!e)
		http_problem(answer, PROBLEM_NO_TOKEN,
			     "there is no token %.*s; GET /api/v1/tokens lists "
			     "them",
			     SHORT(call->vars[0]));
	return e;
}

static const struct field set_members[] = {
	FIELD(struct new_token, scopes, FIELD_LIST, true, TOKEN_SCOPES_MAX),
	FIELD(struct new_token, reason, FIELD_TEXT, false, REASON_MAX),
};

enum http_verdict http_token_set(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer,
				 struct request *request)
{
	struct new_token n = { .label = { 0 } };
	const struct book_entry *e = find_token(api, call, answer);
	struct api_token_record r;
	struct audit audit;
	struct buf body;
	struct json j;
	uint64_t id;
	int rc;

	(void)request;
	if (!e)
		return HTTP_ANSWERED;
	id = e->id;
	r = e->token;
	r.scopes = 0;
	r.predates_owners = false;
	if (!body_read(call, answer, set_members, ARRAY_LEN(set_members), &n) ||
	    !read_scopes(call, answer, n.scopes, &r.scopes))
		return HTTP_ANSWERED;
	audit = account_audit(call, "token_set", r.label, n.reason);
	buf_init(&body, &call->arena->as_mem);
	api_token_record_put(&body, &r);
	rc = buf_error(&body);
	if (rc == OK)
		rc = keep_entry(api->port, BOOK_TOKEN, id, buf_bytes(&body),
				&audit, NULL);
	if (rc != OK)
		return account_refuse(answer, rc, "this token");
	e = book_find(api->port->auth->book, BOOK_TOKEN, id);
	REQUIRE(e);
	j = http_answer_json(answer, 200);
	put_token(&j, id, &e->token, api->port->wall_ms(api->port->ctx));
	json_end(&j);
	return HTTP_ANSWERED;
}

enum http_verdict http_token_drop(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer,
				  struct request *request)
{
	const struct book_entry *e;
	struct bytes label, reason = { 0 };
	struct audit audit;
	struct json j;
	uint64_t id;
	int rc;

	(void)request;
	if (!query_read(call, answer, account_take_reason, &reason))
		return HTTP_ANSWERED;
	e = find_token(api, call, answer);
	if (!e)
		return HTTP_ANSWERED;
	id = e->id;
	label = arena_bytes(call->arena, e->token.label);
	audit = account_audit(call, "token_revoke", label, reason);
	rc = keep_drop(api->port, BOOK_TOKEN, id, &audit);
	if (rc != OK)
		return account_refuse(answer, rc, "this token");
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_id(&j, "id", id);
	json_text(&j, "label", label);
	json_end(&j);
	return HTTP_ANSWERED;
}
