#include "tc/door/http/routes.h"

#include "tc/door/http/accounts.h"
#include "tc/door/http/body.h"
#include "tc/door/http/query.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/view.h"
#include "tc/door/sessions.h"

/*
 * Users: people who may log in.
 *
 *   GET    /api/v1/users
 *   POST   /api/v1/users           {"name","role","password","reason"}
 *   POST   /api/v1/users/{name}    {"role","disabled","reset_password","reason"}
 *   DELETE /api/v1/users/{name}?reason
 *
 * Without a password, and by reset_password, a one-time password is made and
 * answered once; it must be changed at the first login.
 */

struct new_user {
	struct bytes name, role, password, reason;
};

static const struct field new_members[] = {
	FIELD(struct new_user, name, FIELD_TEXT, true, USER_NAME_MAX),
	FIELD(struct new_user, role, FIELD_TEXT, true, 16),
	FIELD(struct new_user, password, FIELD_TEXT, false, PASSWORD_MAX),
	FIELD(struct new_user, reason, FIELD_TEXT, false, REASON_MAX),
};

struct user_change {
	struct bytes role, reason;
	bool disabled, reset_password;
};

static const struct field change_members[] = {
	FIELD(struct user_change, role, FIELD_TEXT, false, 16),
	FIELD(struct user_change, disabled, FIELD_FLAG, false, 0),
	FIELD(struct user_change, reset_password, FIELD_FLAG, false, 0),
	FIELD(struct user_change, reason, FIELD_TEXT, false, REASON_MAX),
};

/* What is kept while a password is hashed. */
struct work {
	uint64_t id; /* 0: a new one */
	struct user_record record;
	struct user_record was; /* what the change was made from */
	struct bytes reason;
	char one_time[ONE_TIME_LEN + 1]; /* or "" */
};

/* ---- what is said about one ---- */

static void put_user(struct json *j, const char *key,
		     const struct user_record *r)
{
	json_object(j, key);
	json_text(j, "name", r->name);
	json_text(j, "role", bytes_of(role_name((int)r->role)));
	json_bool(j, "disabled", r->disabled);
	json_bool(j, "must_change", r->must_change);
	view_when(j, "created_at", r->created_wall_ms);
	view_when(j, "password_changed_at", r->changed_wall_ms);
}

static bool put_each(void *ctx, const struct book_entry *e)
{
	put_user(ctx, NULL, &e->user);
	json_end(ctx);
	return true;
}

enum http_verdict http_user_list(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer,
				 struct request *request)
{
	struct json j = http_answer_json(answer, 200);

	(void)call;
	(void)request;
	json_object(&j, NULL);
	json_array(&j, "users");
	book_each(api->port->auth->book, BOOK_USER, put_each, &j);
	json_end(&j);
	json_end(&j);
	return HTTP_ANSWERED;
}

static enum http_verdict answer_user(const struct http_api *api,
				     const struct work *w,
				     struct http_answer *answer,
				     unsigned status)
{
	const struct book_entry *e =
		book_user(api->port->auth->book, w->record.name);
	struct json j = http_answer_json(answer, status);

	REQUIRE(e);
	put_user(&j, NULL, &e->user);
	if (w->one_time[0] != '\0')
		json_text(&j, "one_time_password", bytes_of(w->one_time));
	json_end(&j);
	return HTTP_ANSWERED;
}

static bool read_role(struct http_call *call, struct http_answer *answer,
		      struct bytes text, enum role *role)
{
	if (role_parse(text, role) == OK)
		return true;
	return body_refuse(call, answer, NULL, "role",
			   "viewer, operator or admin");
}

static const struct book_entry *find(const struct http_api *api,
				     struct http_call *call,
				     struct http_answer *answer)
{
	const struct book_entry *e =
		book_user(api->port->auth->book, call->vars[0]);

	if (!e)
		http_problem(answer, PROBLEM_NO_USER,
			     "there is no user %.*s; GET /api/v1/users lists "
			     "them",
			     SHORT(call->vars[0]));
	return e;
}

/* ---- hashing ---- */

/* Somebody may have disabled a user, or given it another role, while its new
 * password was hashed: that must not be undone by the record of before. */
static bool is_as_it_was(const struct work *w, const struct book_entry *now)
{
	return now && now->user.role == w->was.role &&
	       now->user.disabled == w->was.disabled &&
	       secret_equal(now->user.password, w->was.password);
}

static enum http_verdict hashed(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer, int err,
				struct bytes hash)
{
	struct work *w = call->work;
	const struct book_entry *now =
		w->id ? book_find(api->port->auth->book, BOOK_USER, w->id)
		      : NULL;
	int rc;

	if (err != OK)
		return http_no_memory(answer);
	if (w->id && !is_as_it_was(w, now)) {
		http_problem(answer, PROBLEM_CHANGED,
			     "the user was changed or removed in the meantime; "
			     "nothing was done");
		return HTTP_ANSWERED;
	}
	w->record.password = hash;
	rc = account_keep_user(api, call, w->id, &w->record,
			       w->id ? "user_set" : "user_add", w->reason);
	if (rc != OK)
		return account_refuse(answer, rc, "this user");
	if (w->id)
		(void)sessions_end(api->port, w->record.name,
				   (struct bytes){ 0 });
	return answer_user(api, w, answer, w->id ? 200 : 201);
}

/* The given password, or a new one-time password. */
static enum http_verdict hash(struct http_call *call, struct work *w,
			      struct bytes password, const struct http_api *api)
{
	struct bytes copy;

	if (password.len > 0)
		return account_hash(call, password, hashed);
	user_one_time_password(w->one_time, api->port->auth->entropy);
	w->record.must_change = true;
	copy = arena_bytes(call->arena, bytes_of(w->one_time));
	return account_hash(call, copy, hashed); /* the copy is wiped */
}

/* ---- a new one ---- */

static bool name_good(struct http_call *call, struct http_answer *answer,
		      struct bytes name)
{
	const char *why;
	struct buf text;

	if (user_name_check(name, &why) == OK)
		return true;
	buf_init(&text, &call->arena->as_mem);
	buf_printf(&text, "the name %s", why);
	body_problem(call, answer, PROBLEM_BAD_JSON, NULL, "name",
		     buf_text(&text));
	return false;
}

enum http_verdict http_user_add(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer,
				struct request *request)
{
	struct work *w = arena_alloc(call->arena, sizeof *w);
	struct new_user n = { .name = { 0 } };
	const struct door_port *port = api->port;

	(void)request;
	call->secret = true;
	if (!w)
		return http_no_memory(answer);
	if (!body_read(call, answer, new_members, ARRAY_LEN(new_members), &n) ||
	    !name_good(call, answer, n.name) ||
	    !read_role(call, answer, n.role, &w->record.role) ||
	    (n.password.len > 0 &&
	     !account_password_good(call, answer, "password", n.name,
				    n.password)))
		return HTTP_ANSWERED;
	if (book_user(port->auth->book, n.name))
		return account_refuse(answer, E_CONFLICT, "this user");
	w->record.name = n.name;
	w->reason = n.reason;
	w->record.created_wall_ms = port->wall_ms(port->ctx);
	w->record.changed_wall_ms = w->record.created_wall_ms;
	call->work = w;
	return hash(call, w, n.password, api);
}

/* ---- another role, another state ---- */

/* What is not given stays as it is. */
static bool take_change(struct http_call *call, struct http_answer *answer,
			struct user_change *c, struct user_record *r)
{
	c->disabled = r->disabled;
	if (!body_read(call, answer, change_members, ARRAY_LEN(change_members),
		       c))
		return false;
	r->disabled = c->disabled;
	return c->role.len == 0 || read_role(call, answer, c->role, &r->role);
}

static enum http_verdict set_now(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer, struct work *w)
{
	int rc = account_keep_user(api, call, w->id, &w->record, "user_set",
				   w->reason);

	if (rc != OK)
		return account_refuse(answer, rc, "this user");
	if (w->record.disabled)
		(void)sessions_end(api->port, w->record.name,
				   (struct bytes){ 0 });
	return answer_user(api, w, answer, 200);
}

/* The record outlives the entry, which may be put anew meanwhile. */
static bool copy_record(struct http_call *call, struct work *w,
			const struct book_entry *e)
{
	w->id = e->id;
	w->record = e->user;
	w->record.name = arena_bytes(call->arena, e->user.name);
	w->record.password = arena_bytes(call->arena, e->user.password);
	w->was = w->record;
	return w->record.name.data && w->record.password.data;
}

enum http_verdict http_user_set(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer,
				struct request *request)
{
	struct work *w = arena_alloc(call->arena, sizeof *w);
	struct user_change c = { .reason = { 0 } };
	const struct book_entry *e = find(api, call, answer);

	(void)request;
	call->secret = true;
	if (!e)
		return HTTP_ANSWERED;
	if (!w || !copy_record(call, w, e))
		return http_no_memory(answer);
	if (!take_change(call, answer, &c, &w->record))
		return HTTP_ANSWERED;
	w->reason = c.reason;
	call->work = w;
	if (!c.reset_password)
		return set_now(api, call, answer, w);
	w->record.changed_wall_ms = api->port->wall_ms(api->port->ctx);
	return hash(call, w, (struct bytes){ 0 }, api);
}

/* An OIDC user has no entry, only sessions. */
enum http_verdict http_user_drop(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer,
				 struct request *request)
{
	const struct bytes name = call->vars[0], none = { 0 };
	struct audit audit = account_audit(call, "user_remove", name, none);
	const struct book_entry *e;
	struct json j;
	int rc;

	(void)request;
	if (!query_read(call, answer, account_take_reason, &audit.reason))
		return HTTP_ANSWERED;
	if (bytes_has_prefix(name, BYTES(OIDC_USER_PREFIX))) {
		if (sessions_end(api->port, name, none) == 0) {
			http_problem(answer, PROBLEM_NO_USER,
				     "%.*s has no session; the audit log shows "
				     "the names of OIDC users",
				     SHORT(name));
			return HTTP_ANSWERED;
		}
		rc = keep_audit(api->port, &audit);
	} else {
		e = find(api, call, answer);
		if (!e)
			return HTTP_ANSWERED;
		rc = keep_drop(api->port, BOOK_USER, e->id, &audit);
		if (rc == OK)
			(void)sessions_end(api->port, name, none);
	}
	if (rc != OK)
		return account_refuse(answer, rc, "this user");
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_text(&j, "name", call->vars[0]);
	json_end(&j);
	return HTTP_ANSWERED;
}
