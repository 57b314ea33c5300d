#include "tc/door/http/routes.h"

#include "base/credential.h"
#include "tc/door/auth.h"
#include "tc/door/http/accounts.h"
#include "tc/door/http/authorize.h"
#include "tc/door/http/body.h"
#include "tc/door/http/query.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/route/agent.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"
#include "tc/door/keeping.h"
#include "tc/door/keyless.h"

/*
 * Applications, and the keys by which their agents prove who they are.
 *
 *   GET    /api/v1/applications                    with keys, or connected
 *   GET    /api/v1/applications/{name}/keys        without their secrets
 *   POST   /api/v1/applications/{name}/keys        {"resources",
 *                                                   "own_transactions",
 *                                                   "refuse_unsigned",
 *                                                   "expires_in_ms","reason"}
 *   DELETE /api/v1/applications/{name}/keys/{id}   ?allow_unsigned=1&reason
 *
 * A secret is in one answer, that of its POST, and never again anywhere.
 */

#define KEY_ID_LEN 17 /* "k" and 16 hexadecimal digits */
#define RULES_MAX  32 /* resources of one key */

_Static_assert(RULES_MAX == APP_KEY_RULES_MAX, "rules of a key");

/* ---- applications ---- */

struct application {
	struct bytes name; /* borrowed from the book, or copied */
	size_t keys, agents;
};

struct roll {
	struct arena *arena;
	struct application *items;
	size_t n, limit;
	bool no_memory;
};

static struct application *roll_find(struct roll *r, struct bytes name)
{
	struct application *more;

	for (size_t i = 0; i < r->n; i++)
		if (bytes_equal(r->items[i].name, name))
			return &r->items[i];
	if (r->n == r->limit) {
		size_t limit = r->limit ? r->limit * 2 : 16;

		more = arena_array(r->arena, limit, sizeof *more);
		if (!more) {
			r->no_memory = true;
			return NULL;
		}
		if (r->n)
			memcpy(more, r->items, r->n * sizeof *more);
		r->items = more;
		r->limit = limit;
	}
	r->items[r->n] = (struct application){ .name = name };
	return &r->items[r->n++];
}

static bool roll_key(void *ctx, const struct book_entry *e)
{
	struct application *a = roll_find(ctx, e->key.application);

	if (a)
		a->keys++;
	return a != NULL;
}

static bool roll_peer(void *ctx, struct peer_view p)
{
	struct application *a = p.url ? NULL : roll_find(ctx, p.application);

	if (a)
		a->agents++;
	return p.url || a != NULL;
}

enum http_verdict http_application_list(const struct http_api *api,
					struct http_call *call,
					struct http_answer *answer,
					struct request *request)
{
	const struct door_port *port = api->port;
	struct roll roll = { .arena = call->arena };
	struct json j;

	(void)request;
	book_each(port->auth->book, BOOK_KEY, roll_key, &roll);
	for (size_t i = 0; port->keyless && i < port->keyless->n; i++)
		(void)roll_find(&roll, port->keyless->names[i]);
	core_peers(port->core(port->ctx), roll_peer, &roll);
	if (roll.no_memory)
		return http_no_memory(answer);
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_array(&j, "applications");
	for (size_t i = 0; i < roll.n; i++) {
		json_object(&j, NULL);
		json_text(&j, "application", roll.items[i].name);
		json_number(&j, "keys", roll.items[i].keys);
		json_number(&j, "agents", roll.items[i].agents);
		json_end(&j);
	}
	json_end(&j);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* ---- keys, as they are shown ---- */

/* The wildcard of "seata:shop:*" stands where a password would, and is not one. */
static void put_rule(struct json *j, struct bytes rule)
{
	const struct bytes prefix = { rule.data, rule.len - 1 };

	if (rule.data[prefix.len] == '*' && credential_starts(prefix, prefix))
		json_text(j, NULL, rule);
	else
		json_masked(j, NULL, rule);
}

/* The members that are no secret, inside of an open object. */
static void put_key(struct json *j, const struct app_key_record *k,
		    uint64_t wall_ms)
{
	json_text(j, "key_id", k->key_id);
	json_array(j, "resources");
	for (size_t i = 0; i < k->n_rules; i++)
		put_rule(j, k->rules[i]);
	json_end(j);
	json_bool(j, "own_transactions", k->own_only);
	json_bool(j, "backoffice", k->backoffice);
	json_text(j, "created_by", k->created_by);
	view_when(j, "created_at", k->created_wall_ms);
	view_when(j, "expires_at", k->expires_wall_ms);
	json_bool(j, "expired", app_key_over(k, wall_ms));
}

/* Those of the application that are connected with this key, or without one if the id is empty. */
static size_t count_agents(const struct agent_rows *agents,
			   struct bytes application, struct bytes key_id)
{
	size_t n = 0;

	for (size_t i = 0; i < agents->n; i++) {
		const struct agent_row *row = &agents->rows[i];

		n += !row->peer.url &&
		     bytes_equal(row->peer.application, application) &&
		     bytes_equal(row->agent.key_id, key_id);
	}
	return n;
}

static bool allows_unsigned(const struct http_api *api,
			    struct bytes application)
{
	return !api->agents_must_sign &&
	       keyless_admits(api->port->keyless, api->port->auth, application);
}

static size_t count_keys(const struct http_api *api)
{
	return book_count(api->port->auth->book, BOOK_KEY);
}

/* Whether the next key makes this program need one. Without any key, none has signed. */
static bool is_locked_out(const struct http_api *api,
			  const struct agent_row *row)
{
	return count_keys(api) == 0 && !row->peer.url &&
	       row->agent.key_id.len == 0;
}

static void put_locked_out(struct json *j, const struct http_api *api,
			   const struct agent_rows *agents)
{
	json_array(j, "first_key_refuses");
	for (size_t i = 0; i < agents->n; i++) {
		const struct agent_row *row = &agents->rows[i];

		if (!is_locked_out(api, row))
			continue;
		json_object(j, NULL);
		json_text(j, "application", row->peer.application);
		json_text(j, "instance", row->peer.instance);
		json_end(j);
	}
	json_end(j);
}

/* Whether revoking an application's only key admits programs without one, even unasked. */
static bool revoking_opens(const struct http_api *api)
{
	return !api->agents_must_sign && count_keys(api) == 1;
}

struct listing {
	struct json *json;
	struct bytes application;
	uint64_t wall_ms;
	struct agent_rows agents;
};

static bool list_key(void *ctx, const struct book_entry *e)
{
	struct listing *l = ctx;

	if (bytes_equal(e->key.application, l->application)) {
		json_object(l->json, NULL);
		put_key(l->json, &e->key, l->wall_ms);
		json_number(l->json, "agents",
			    count_agents(&l->agents, l->application,
					 e->key.key_id));
		json_end(l->json);
	}
	return true;
}

enum http_verdict http_key_list(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer,
				struct request *request)
{
	struct json j = http_answer_json(answer, 200);
	struct listing l = { .json = &j,
			     .application = call->vars[0],
			     .wall_ms = api->port->wall_ms(api->port->ctx) };

	(void)request;
	if (agent_rows_read(&l.agents, api, call->arena) != OK)
		return http_no_memory(answer);
	json_object(&j, NULL);
	json_text(&j, "application", l.application);
	json_bool(&j, "keys_required", api->agents_must_sign);
	json_bool(&j, "unsigned_allowed", allows_unsigned(api, l.application));
	json_number(&j, "unsigned_agents",
		    count_agents(&l.agents, l.application, BYTES("")));
	put_locked_out(&j, api, &l.agents);
	json_bool(&j, "revoking_opens", revoking_opens(api));
	json_array(&j, "keys");
	book_each(api->port->auth->book, BOOK_KEY, list_key, &l);
	json_end(&j);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* ---- a new one ---- */

struct key_body {
	struct bytes resources, reason;
	bool backoffice;
	bool own_transactions, refuse_unsigned;
	uint64_t expires_in_ms;
};

static const struct field members[] = {
	FIELD(struct key_body, resources, FIELD_LIST, false, RULES_MAX),
	FIELD(struct key_body, own_transactions, FIELD_FLAG, false, 0),
	FIELD(struct key_body, refuse_unsigned, FIELD_FLAG, false, 0),
	FIELD(struct key_body, backoffice, FIELD_FLAG, false, 0),
	FIELD(struct key_body, expires_in_ms, FIELD_NUMBER, false, SPAN_MAX),
	FIELD(struct key_body, reason, FIELD_TEXT, false, REASON_MAX),
};

/* One of "resources": a text, as a rule. */
static bool take_rule(struct http_call *call, struct http_answer *answer,
		      struct app_key_record *key, struct bytes item, size_t i)
{
	const struct body_path list = { NULL, "resources", 0 };
	const struct body_path at = { &list, NULL, i };
	const char *why = "a string";
	struct buf text;
	bool good = item.len > 0 && item.data[0] == '"';

	buf_init(&text, &call->arena->as_mem);
	if (good)
		json_get_text(&text, item);
	if (buf_error(&text) != OK) {
		(void)http_no_memory(answer);
		return false;
	}
	good = good && app_key_rule_check(buf_bytes(&text), &why) == OK;
	if (!good)
		return body_refuse(
			call, answer, &at, NULL,
			"a resource name, or a prefix followed by *: 1 to "
			"255 bytes of UTF-8");
	key->rules[key->n_rules++] = buf_bytes(&text);
	return true;
}

static bool take_rules(struct http_call *call, struct http_answer *answer,
		       struct bytes list, struct app_key_record *key)
{
	struct bytes *items;
	size_t n = 0;

	if (list.len == 0)
		return true;
	items = body_items(call, answer, list, &n);
	if (!items)
		return false;
	for (size_t i = 0; i < n; i++)
		if (!take_rule(call, answer, key, items[i], i))
			return false;
	/* An empty list would allow everything, which nobody means by it. */
	if (n == 0)
		return body_refuse(
			call, answer, NULL, "resources",
			"a non-empty list, or omitted to allow all resources");
	return true;
}

static struct bytes draw_id(const struct entropy *entropy, struct buf *out)
{
	uint8_t raw[(KEY_ID_LEN - 1) / 2];

	secret_fill(entropy, raw, sizeof raw);
	buf_put_char(out, 'k');
	for (size_t i = 0; i < sizeof raw; i++)
		buf_printf(out, "%02x", raw[i]);
	return buf_bytes(out);
}

/* For the audit log. `unsigned_now` says what the action changes for agents without a key; or NULL. */
static struct bytes detail_of(struct http_call *call,
			      const struct app_key_record *k,
			      const char *unsigned_now)
{
	struct buf *b = arena_alloc(call->arena, sizeof *b);
	struct json j;

	if (!b)
		return (struct bytes){ 0 };
	buf_init(b, &call->arena->as_mem);
	json_init(&j, b);
	json_object(&j, NULL);
	json_text(&j, "application", k->application);
	json_text(&j, "key_id", k->key_id);
	json_text(&j, "address", call->address);
	if (unsigned_now)
		json_text(&j, "unsigned", bytes_of(unsigned_now));
	json_end(&j);
	return buf_error(b) == OK ? buf_bytes(b) : (struct bytes){ 0 };
}

static enum http_verdict refuse(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer, int err)
{
	(void)api;
	switch (err) {
	case E_LIMIT:
		http_problem(answer, PROBLEM_WRONG_STATE,
			     "%.*s has reached the limit of %d keys per "
			     "application (or the total key limit is reached): "
			     "revoke an unused key first",
			     SHORT(call->vars[0]), APP_KEYS_PER_APP_MAX);
		break;
	case E_CORRUPT:
		http_problem(answer, PROBLEM_BAD_REQUEST,
			     "the name of an application is 1 to %d bytes of "
			     "UTF-8 without control characters",
			     APP_KEY_NAME_MAX);
		break;
	case E_NOTFOUND:
		http_problem(answer, PROBLEM_NO_KEY,
			     "%.*s has no key %.*s; GET …/keys lists them",
			     SHORT(call->vars[0]), SHORT(call->vars[1]));
		break;
	case E_CLOSED:
		return account_closed(answer);
	default:
		return http_no_memory(answer);
	}
	return HTTP_ANSWERED;
}

static int keep_key(const struct http_api *api, struct http_call *call,
		    const struct app_key_record *key, struct bytes reason,
		    bool first)
{
	const struct audit audit = {
		.actor = http_actor(call),
		.action = BYTES("key_create"),
		.reason = reason,
		.detail = detail_of(call, key, first ? "refused" : NULL)
	};
	struct buf row;
	int rc;

	buf_init(&row, &call->arena->as_mem);
	app_key_record_put(&row, key);
	rc = buf_error(&row);
	if (rc == OK)
		rc = keep_entry(api->port, BOOK_KEY, 0, buf_bytes(&row), &audit,
				NULL);
	if (rc == OK)
		keyless_note_key(api->port, key->application, false);
	if (row.len)
		secret_wipe(row.data, row.len);
	return rc;
}

static void answer_key(struct http_answer *answer,
		       const struct app_key_record *key, bool first)
{
	char text[SECRET_TEXT_LEN + 1];
	struct json j = http_answer_json(answer, 201);

	secret_text(text, key->secret.data);
	json_object(&j, NULL);
	json_text(&j, "application", key->application);
	put_key(&j, key, key->created_wall_ms);
	if (first)
		json_text(&j, "unsigned", BYTES("refused"));
	json_text(&j, "secret", bytes_of(text));
	json_end(&j);
	secret_wipe(text, sizeof text);
}

/* Answers, and returns true, if the first key would lock out connected programs. */
static bool needs_confirmation(const struct http_api *api,
			       struct http_call *call,
			       struct http_answer *answer)
{
	const struct agent_row *example = NULL;
	struct agent_rows agents;
	size_t n = 0;

	if (agent_rows_read(&agents, api, call->arena) != OK) {
		(void)http_no_memory(answer);
		return true;
	}
	for (size_t i = 0; i < agents.n; i++)
		if (is_locked_out(api, &agents.rows[i]) && n++ == 0)
			example = &agents.rows[i];
	if (example)
		http_problem(
			answer, PROBLEM_WRONG_STATE,
			"after the first key, every program needs one; connected without a key: %zu, such as %.*s (GET …/keys lists them). "
			"Confirm with refuse_unsigned (treaty key create --yes)",
			n, SHORT(example->peer.application));
	return example != NULL;
}

enum http_verdict http_key_create(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer,
				  struct request *request)
{
	const struct door_port *port = api->port;
	struct key_body body = { .reason = { 0 } };
	struct app_key_record key = { .application = call->vars[0] };
	const bool first = allows_unsigned(api, key.application);
	uint8_t secret[SECRET_LEN];
	struct buf id;
	int rc;

	(void)request;
	call->secret = true;
	if (!body_read(call, answer, members, ARRAY_LEN(members), &body) ||
	    !take_rules(call, answer, body.resources, &key) ||
	    (!body.refuse_unsigned && needs_confirmation(api, call, answer)))
		return HTTP_ANSWERED;
	buf_init(&id, &call->arena->as_mem);
	key.key_id = draw_id(port->auth->entropy, &id);
	key.own_only = body.own_transactions;
	key.backoffice = body.backoffice;
	if (key.own_only && key.backoffice) {
		(void)body_refuse(
			call, answer, NULL, "backoffice",
			"omitted with \"own_transactions\", which it contradicts");
		return HTTP_ANSWERED;
	}
	key.created_by = http_actor(call);
	key.created_wall_ms = port->wall_ms(port->ctx);
	if (body.expires_in_ms)
		key.expires_wall_ms = key.created_wall_ms + body.expires_in_ms;
	if (buf_error(&id) != OK)
		return http_no_memory(answer);
	secret_fill(port->auth->entropy, secret, sizeof secret);
	key.secret = (struct bytes){ secret, sizeof secret };
	/* First the answer: a secret that cannot be told would be lost. */
	answer_key(answer, &key, first);
	rc = buf_error(&answer->body);
	if (rc == OK)
		rc = keep_key(api, call, &key, body.reason, first);
	secret_wipe(secret, sizeof secret);
	return rc == OK ? HTTP_ANSWERED : refuse(api, call, answer, rc);
}

/* ---- one less ---- */

struct revocation {
	bool allow_unsigned;
	struct bytes reason;
};

static const char *take_revocation(void *ctx, struct target_param p)
{
	struct revocation *r = ctx;

	if (bytes_equal(p.name, BYTES("reason")))
		return account_take_reason(&r->reason, p);
	if (!bytes_equal(p.name, BYTES("allow_unsigned")))
		return "only allow_unsigned=1 and reason";
	return http_flag(p.value, &r->allow_unsigned) ? NULL
						      : QUERY_FLAG_WANTED;
}

struct others {
	const struct book_entry *than;
	bool found;
};

static bool is_another(void *ctx, const struct book_entry *e)
{
	struct others *o = ctx;

	o->found = e != o->than &&
		   bytes_equal(e->key.application, o->than->key.application);
	return !o->found;
}

static bool is_only_key(const struct http_api *api, const struct book_entry *e)
{
	struct others o = { .than = e };

	book_each(api->port->auth->book, BOOK_KEY, is_another, &o);
	return !o.found;
}

/* An application without a key is whoever says so. Who revokes one that was
 * stolen does not mean to let the thief in without. */
static enum http_verdict keep_closed(struct http_call *call,
				     struct http_answer *answer)
{
	http_problem(answer, PROBLEM_WRONG_STATE,
		     "%.*s is the last key of %.*s; without it any agent "
		     "can connect as %.*s (agents_auth is optional): "
		     "create another key first, or confirm with "
		     "allow_unsigned=1 (treaty key revoke "
		     "--allow-unsigned)",
		     SHORT(call->vars[1]), SHORT(call->vars[0]),
		     SHORT(call->vars[0]));
	return HTTP_ANSWERED;
}

enum http_verdict http_key_drop(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer,
				struct request *request)
{
	const struct door_port *port = api->port;
	const struct book_entry *e =
		book_key(port->auth->book, call->vars[0], call->vars[1]);
	struct audit audit = { .actor = http_actor(call),
			       .action = BYTES("key_revoke") };
	const bool is_only = e && is_only_key(api, e);
	struct revocation asked = { .allow_unsigned = false };
	struct json j;
	int rc = E_NOTFOUND;
	bool opens;

	(void)request;
	if (!query_read(call, answer, take_revocation, &asked))
		return HTTP_ANSWERED;
	if (is_only && revoking_opens(api) && !asked.allow_unsigned)
		return keep_closed(call, answer);
	opens = is_only && asked.allow_unsigned && !api->agents_must_sign;
	if (e) {
		audit.reason = asked.reason;
		audit.detail =
			detail_of(call, &e->key, opens ? "allowed" : NULL);
		rc = keep_drop(port, BOOK_KEY, e->id, &audit);
	}
	if (rc != OK)
		return refuse(api, call, answer, rc);
	keyless_note_key(port, call->vars[0], opens);
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_text(&j, "application", call->vars[0]);
	json_text(&j, "key_id", call->vars[1]);
	if (opens)
		json_text(&j, "unsigned", BYTES("allowed"));
	json_end(&j);
	return HTTP_ANSWERED;
}
