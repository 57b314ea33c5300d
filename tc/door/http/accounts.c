#include "tc/door/http/accounts.h"

#include "base/log.h"
#include "tc/core/parts/document.h"
#include "tc/door/http/authorize.h"
#include "tc/door/http/body.h"
#include "tc/door/http/denied.h"
#include "tc/door/http/reply.h"
#include "tc/door/sessions.h"

/* {"whom":"alice","address":"192.0.2.7"} */
static struct bytes detail_of(struct http_call *call, struct bytes whom)
{
	struct buf text;
	struct json j;

	buf_init(&text, &call->arena->as_mem);
	json_init(&j, &text);
	json_object(&j, NULL);
	json_text(&j, "whom", whom);
	json_text(&j, "address", call->address);
	json_end(&j);
	return buf_error(&text) == OK ? buf_bytes(&text) : BYTES("{}");
}

struct audit account_audit(struct http_call *call, const char *action,
			   struct bytes whom, struct bytes reason)
{
	return (struct audit){ .actor = http_actor(call),
			       .action = bytes_of(action),
			       .reason = reason,
			       .detail = detail_of(call, whom) };
}

int account_note(const struct http_api *api, struct http_call *call,
		 const char *action, struct bytes whom, int err)
{
	struct audit audit =
		account_audit(call, action, whom, (struct bytes){ 0 });

	audit.err = err;
	return keep_audit(api->port, &audit);
}

int account_keep_user(const struct http_api *api, struct http_call *call,
		      uint64_t id, const struct user_record *r,
		      const char *action, struct bytes reason)
{
	struct audit audit = account_audit(call, action, r->name, reason);
	const struct book_entry *old =
		book_find(api->port->auth->book, BOOK_USER, id);
	struct buf body, detail;
	struct json j;

	if (old && strcmp(action, "user_set") == 0 &&
	    !secret_equal(old->user.password, r->password)) {
		buf_init(&detail, &call->arena->as_mem);
		json_reopen(&j, &detail, audit.detail);
		json_bool(&j, "password_reset", true);
		json_end(&j);
		if (buf_error(&detail) != OK)
			return E_NOMEM;
		audit.detail = buf_bytes(&detail);
	}
	buf_init(&body, &call->arena->as_mem);
	user_record_put(&body, r);
	if (buf_error(&body) != OK)
		return E_NOMEM;
	return keep_entry(api->port, BOOK_USER, id, buf_bytes(&body), &audit,
			  NULL);
}

enum http_verdict account_closed(struct http_answer *answer)
{
	http_problem(answer, PROBLEM_STORE,
		     "the store is not responding, or has failed and "
		     "treatyd is exiting; after it recovers, check "
		     "whether the change was applied");
	return HTTP_ANSWERED;
}

enum http_verdict account_refuse(struct http_answer *answer, int err,
				 const char *what)
{
	switch (err) {
	case E_NOMEM:
		return http_no_memory(answer);
	case E_CONFLICT:
		http_problem(answer, PROBLEM_EXISTS, "%s already exists", what);
		return HTTP_ANSWERED;
	case E_LIMIT:
		http_problem(
			answer, PROBLEM_LIMIT,
			"%s would exceed the limit; remove unused ones first",
			what);
		return HTTP_ANSWERED;
	case E_STATE:
		http_problem(
			answer, PROBLEM_WRONG_STATE,
			"%s is the last administrator; give another user the "
			"admin role first",
			what);
		return HTTP_ANSWERED;
	default:
		return account_closed(answer);
	}
}

const char *account_cookie(const struct http_api *api, struct http_call *call,
			   const char *name, const char *value,
			   const char *more)
{
	struct bytes path = api->base_path.len ? api->base_path : BYTES("/");
	const char *header;
	struct buf text;

	buf_init(&text, &call->arena->as_mem);
	buf_printf(&text, "%s=%s; Path=%.*s; HttpOnly; SameSite=Strict%s%s",
		   name, value, SHORT(path), call->secure ? "; Secure" : "",
		   more);
	header = buf_text(&text);
	return buf_error(&text) == OK ? header : NULL;
}

static void open_session(const struct http_api *api, struct http_call *call,
			 struct http_answer *answer)
{
	const struct door_port *port = api->port;
	const struct actor *who = &call->actor;
	const struct book_entry *local = book_user(port->auth->book, who->name);
	char cookie[SECRET_TEXT_LEN + 1], csrf[SECRET_TEXT_LEN + 1] = "";
	struct json j;
	int rc = login_open(port->auth->logins, who->name,
			    local ? ROLE_NONE : who->role,
			    port->now_ms(port->ctx), cookie);

	sessions_store(port);
	if (rc == E_LIMIT) {
		http_problem(answer, PROBLEM_LIMIT,
			     "too many login sessions; try again later");
		return;
	}
	if (rc == OK)
		answer->set_cookie = account_cookie(
			api, call, HTTP_SESSION_COOKIE, cookie, "");
	if (!answer->set_cookie) {
		(void)http_no_memory(answer);
		return;
	}
	REQUIRE(login_csrf(bytes_of(cookie), csrf) == OK);
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_text(&j, "user", who->name);
	json_text(&j, "role", bytes_of(role_name((int)who->role)));
	json_text(&j, "csrf", bytes_of(csrf));
	json_bool(&j, "must_change", local && local->user.must_change);
	json_end(&j);
	secret_wipe(cookie, sizeof cookie);
}

void account_log_in(const struct http_api *api, struct http_call *call,
		    struct http_answer *answer, struct bytes reason)
{
	struct audit audit =
		account_audit(call, "login", call->actor.name, reason);

	if (keep_audit(api->port, &audit) != OK) {
		(void)account_closed(answer);
		return;
	}
	LOG_INFO("login", LOG_B("user", call->actor.name),
		 LOG_B("address", call->address));
	open_session(api, call, answer);
}

void account_note_failed_login(const struct http_api *api,
			       struct http_call *call, struct bytes name,
			       struct bytes reason)
{
	LOG_WARN("login failed", LOG_B("user", name),
		 LOG_B("address", call->address));
	denied_enter(api->port, REFUSAL_LOGIN,
		     account_audit(call, "login_failed", name, reason));
}

const char *account_take_reason(void *ctx, struct target_param p)
{
	if (!bytes_equal(p.name, BYTES("reason")))
		return "only reason";
	*(struct bytes *)ctx = p.value;
	return p.value.len <= REASON_MAX ? NULL : "at most 1000 bytes";
}

bool account_is_person(const struct http_call *call, struct http_answer *answer)
{
	if (call->actor.kind == ACTOR_USER)
		return true;
	http_problem(answer, PROBLEM_FORBIDDEN,
		     "this operation requires a login session; a token "
		     "has no session or password");
	return false;
}

bool account_password_good(struct http_call *call, struct http_answer *answer,
			   const char *member, struct bytes user,
			   struct bytes password)
{
	const char *why;
	struct buf text;

	if (user_password_check(user, password, &why) == OK)
		return true;
	buf_init(&text, &call->arena->as_mem);
	buf_printf(&text, "the password %s", why);
	body_problem(call, answer, PROBLEM_BAD_JSON, NULL, member,
		     buf_text(&text));
	return false;
}

enum http_verdict account_check(struct http_call *call, struct bytes password,
				struct bytes hash, http_hashed_fn *then)
{
	call->hash = (struct http_hash){
		.check = true, .password = password, .hash = hash, .then = then
	};
	return HTTP_HASHING;
}

enum http_verdict account_hash(struct http_call *call, struct bytes password,
			       http_hashed_fn *then)
{
	call->hash = (struct http_hash){ .password = password, .then = then };
	return HTTP_HASHING;
}
