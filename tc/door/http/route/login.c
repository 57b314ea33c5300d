#include "tc/door/http/routes.h"

#include "base/log.h"
#include "tc/door/http/accounts.h"
#include "tc/door/http/body.h"
#include "tc/door/http/reply.h"
#include "tc/door/sessions.h"

/*
 * Logging in and out, and one's own account.
 *
 *   POST /api/v1/login         {"user","password"}
 *   POST /api/v1/logout
 *   GET  /api/v1/me
 *   POST /api/v1/me/password   {"old","new"}
 *
 * A password is checked on another thread; the request waits for that as others
 * wait for the core. Whether the name or the password was wrong is not told,
 * and takes the same time.
 */

struct credentials {
	struct bytes user, password;
};

static const struct field login_members[] = {
	FIELD(struct credentials, user, FIELD_TEXT, true, USER_NAME_MAX),
	FIELD(struct credentials, password, FIELD_TEXT, true, PASSWORD_MAX),
};

struct change {
	struct bytes old, new;
};

static const struct field password_members[] = {
	FIELD(struct change, old, FIELD_TEXT, true, PASSWORD_MAX),
	FIELD(struct change, new, FIELD_TEXT, true, PASSWORD_MAX),
};

/* What a route keeps while a password is worked on. */
struct work {
	struct credentials c; /* .password: wiped when it was handed on */
	uint64_t user;        /* its id; 0: there is none */
	struct bytes hash;    /* what it is compared with */
	struct bytes new;     /* password */
};

/* ---- waiting times ---- */

/* False: it was tried too often, *answer says how long to wait. */
static bool may_try(const struct http_api *api, struct http_call *call,
		    struct http_answer *answer, struct bytes user)
{
	const struct door_port *port = api->port;
	uint64_t wait_ms = 0;

	if (throttle_begin(port->auth->throttle, user, call->address,
			   port->now_ms(port->ctx), &wait_ms) == OK)
		return true;
	http_problem(answer, PROBLEM_TOO_MANY,
		     "too many login attempts for this user or from this "
		     "address; try again in %llu s",
		     (unsigned long long)(wait_ms / 1000 + 1));
	answer->retry_after_s = wait_ms / 1000 + 1;
	return false;
}

/* ---- logging in ---- */

static enum http_verdict refuse_login(const struct http_api *api,
				      struct http_call *call,
				      struct http_answer *answer,
				      const struct work *w)
{
	const struct book_entry *user =
		book_find(api->port->auth->book, BOOK_USER, w->user);

	/* A name that is not known may be a password in the wrong place. */
	account_note_failed_login(api, call,
				  user ? user->user.name : BYTES("(unknown)"),
				  (struct bytes){ 0 });
	http_problem(answer, PROBLEM_LOGIN_FAILED,
		     "the name or the password is wrong, or the user is "
		     "disabled");
	return HTTP_ANSWERED;
}

/* The cost of hashes was changed: keep it as it is made now. What cannot be
 * kept stays as it was, and is good. */
static void renew(const struct http_api *api, struct http_call *call,
		  const struct book_entry *user, struct bytes hash)
{
	struct user_record r = user->user;

	if (hash.len == 0)
		return;
	r.password = hash;
	if (account_keep_user(api, call, user->id, &r, "password_rehash",
			      (struct bytes){ 0 }) != OK)
		LOG_WARN("a password's hash could not be renewed",
			 LOG_B("user", r.name));
}

static enum http_verdict logged_in(const struct http_api *api,
				   struct http_call *call,
				   struct http_answer *answer, int err,
				   struct bytes hash)
{
	const struct door_port *port = api->port;
	const struct work *w = call->work;
	const struct book_entry *user =
		book_find(port->auth->book, BOOK_USER, w->user);

	if (err == E_NOMEM)
		return http_no_memory(answer);
	if (err != OK || !user || user->user.disabled ||
	    !secret_equal(user->user.password, w->hash))
		return refuse_login(api, call, answer, w);
	throttle_succeeded(port->auth->throttle, w->c.user, call->address);
	call->actor = (struct actor){ .kind = ACTOR_USER,
				      .role = user->user.role,
				      .name = w->c.user };
	account_log_in(api, call, answer, (struct bytes){ 0 });
	if (answer->status == 200)
		renew(api, call, user, hash);
	return HTTP_ANSWERED;
}

enum http_verdict http_login(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	struct work *w = arena_alloc(call->arena, sizeof *w);
	const struct book_entry *user;

	(void)request;
	call->secret = true;
	if (!w)
		return http_no_memory(answer);
	if (!body_read(call, answer, login_members, ARRAY_LEN(login_members),
		       &w->c))
		return HTTP_ANSWERED;
	if (!api->port->auth || !api->port->passwords)
		return account_closed(answer);
	if (!may_try(api, call, answer, w->c.user))
		return HTTP_ANSWERED;
	user = book_user(api->port->auth->book, w->c.user);
	w->user = user ? user->id : 0;
	w->hash = user ? arena_bytes(call->arena, user->user.password)
		       : (struct bytes){ 0 };
	if (user && !w->hash.data)
		return http_no_memory(answer);
	call->work = w;
	return account_check(call, w->c.password, w->hash, logged_in);
}

/* ---- logging out ---- */

enum http_verdict http_logout(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request)
{
	struct json j;

	(void)request;
	if (!account_is_person(call, answer) ||
	    !body_read(call, answer, NULL, 0, NULL))
		return HTTP_ANSWERED;
	login_close(api->port->auth->logins, call->cookie);
	sessions_store(api->port);
	if (account_note(api, call, "logout", call->actor.name, OK) != OK)
		return account_closed(answer);
	answer->set_cookie = account_cookie(api, call, HTTP_SESSION_COOKIE, "",
					    "; Max-Age=0");
	if (!answer->set_cookie)
		return http_no_memory(answer);
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_text(&j, "user", call->actor.name);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* ---- oneself ---- */

static void put_may(struct json *j, const struct actor *who)
{
	json_array(j, "may");
	for (int a = ACTION_READ; a < ACTIONS; a++)
		if (auth_allows(who, (enum auth_action)a))
			json_text(j, NULL, bytes_of(auth_action_name(a)));
	json_end(j);
}

static void put_person(struct json *j, const struct http_api *api,
		       const struct http_call *call)
{
	const struct book_entry *user =
		book_user(api->port->auth->book, call->actor.name);
	char csrf[SECRET_TEXT_LEN + 1];

	json_text(j, "kind", BYTES("user"));
	json_text(j, "name", call->actor.name);
	json_text(j, "role", bytes_of(role_name((int)call->actor.role)));
	if (login_csrf(call->cookie, csrf) == OK)
		json_text(j, "csrf", bytes_of(csrf));
	json_bool(j, "must_change", user && user->user.must_change);
	json_bool(j, "oidc", !user);
}

enum http_verdict http_me(const struct http_api *api, struct http_call *call,
			  struct http_answer *answer, struct request *request)
{
	bool person = call->actor.kind == ACTOR_USER;
	struct json j = http_answer_json(answer, 200);

	(void)request;
	call->secret = true;
	json_object(&j, NULL);
	if (person) {
		put_person(&j, api, call);
	} else {
		json_text(&j, "kind", BYTES("token"));
		json_text(&j, "name", call->actor.name);
		keep_put_scopes(&j, call->actor.scopes);
	}
	put_may(&j, &call->actor);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* ---- another password ---- */

static enum http_verdict changed(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer, int err,
				 struct bytes hash)
{
	const struct door_port *port = api->port;
	const struct work *w = call->work;
	const struct book_entry *user =
		book_find(port->auth->book, BOOK_USER, w->user);
	struct user_record r;
	struct json j;
	int rc;

	if (err != OK || !user)
		return http_no_memory(answer);
	if (!secret_equal(user->user.password, w->hash)) {
		http_problem(
			answer, PROBLEM_CHANGED,
			"the password was changed by another request in the "
			"meantime");
		return HTTP_ANSWERED;
	}
	r = user->user;
	r.password = hash;
	r.must_change = false;
	r.changed_wall_ms = port->wall_ms(port->ctx);
	rc = account_keep_user(api, call, user->id, &r, "password_change",
			       (struct bytes){ 0 });
	if (rc != OK)
		return account_refuse(answer, rc, "this user");
	(void)sessions_end(port, call->actor.name, call->cookie);
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_text(&j, "user", call->actor.name);
	json_end(&j);
	return HTTP_ANSWERED;
}

static enum http_verdict old_checked(const struct http_api *api,
				     struct http_call *call,
				     struct http_answer *answer, int err,
				     struct bytes hash)
{
	struct work *w = call->work;

	(void)hash;
	if (err == E_NOMEM)
		return http_no_memory(answer);
	if (err != OK) {
		http_problem(answer, PROBLEM_LOGIN_FAILED,
			     "the old password is wrong");
		return HTTP_ANSWERED;
	}
	throttle_succeeded(api->port->auth->throttle, call->actor.name,
			   call->address);
	return account_hash(call, w->new, changed);
}

enum http_verdict http_password(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer,
				struct request *request)
{
	struct work *w = arena_alloc(call->arena, sizeof *w);
	const struct book_entry *user;
	struct change c = { .old = { 0 } };

	(void)request;
	call->secret = true;
	if (!w)
		return http_no_memory(answer);
	if (!account_is_person(call, answer) ||
	    !body_read(call, answer, password_members,
		       ARRAY_LEN(password_members), &c) ||
	    !account_password_good(call, answer, "new", call->actor.name,
				   c.new))
		return HTTP_ANSWERED;
	if (bytes_equal(c.old, c.new)) {
		body_problem(call, answer, PROBLEM_BAD_JSON, NULL, "new",
			     "must differ from the old password");
		return HTTP_ANSWERED;
	}
	user = book_user(api->port->auth->book, call->actor.name);
	if (!user) {
		http_problem(answer, PROBLEM_FORBIDDEN,
			     "%.*s is no local user; change the password at "
			     "the identity provider",
			     SHORT(call->actor.name));
		return HTTP_ANSWERED;
	}
	if (!may_try(api, call, answer, call->actor.name))
		return HTTP_ANSWERED;
	w->user = user->id;
	w->new = c.new;
	w->hash = arena_bytes(call->arena, user->user.password);
	if (!w->hash.data)
		return http_no_memory(answer);
	call->work = w;
	return account_check(call, c.old, w->hash, old_checked);
}
