#include "tc/door/http/accounts.h"

#include "tc/door/http/authorize.h"
#include "tc/door/http/body.h"
#include "tc/door/http/reply.h"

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
	struct buf body;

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
