#include "tc/door/http/routes.h"

#include "base/log.h"
#include "tc/door/http/accounts.h"
#include "tc/door/http/body.h"
#include "tc/door/http/reply.h"

/*
 * Login through an OpenID Connect provider, by the authorization code flow.
 *
 *   GET  /api/v1/login/methods
 *   POST /api/v1/login/oidc            returns the provider's login page
 *   POST /api/v1/login/oidc/callback   {"code","state","iss"}
 *
 * The provider redirects the browser to a page of the console, which posts the parameters to
 * the callback. That request is same-site, so every cookie can be SameSite=Strict.
 */

#define FLOW_COOKIE_AGE "; Max-Age=900"
#define CODE_MAX        8192

struct oidc_callback {
	struct bytes code, state, iss;
};

static const struct field callback_members[] = {
	FIELD(struct oidc_callback, code, FIELD_TEXT, true, CODE_MAX),
	FIELD(struct oidc_callback, state, FIELD_TEXT, true, TEXT_MAX),
	FIELD(struct oidc_callback, iss, FIELD_TEXT, false, TEXT_MAX),
};

enum http_verdict http_login_methods(const struct http_api *api,
				     struct http_call *call,
				     struct http_answer *answer,
				     struct request *request)
{
	struct json j = http_answer_json(answer, 200);

	(void)call;
	(void)request;
	json_object(&j, NULL);
	json_bool(&j, "oidc", api->oidc != NULL);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* False: *answer says why there is no request. */
static bool prepare_request(const struct http_api *api, struct http_call *call,
			    struct http_answer *answer)
{
	call->secret = true;
	if (!api->oidc) {
		http_problem(answer, PROBLEM_OIDC_UNAVAILABLE,
			     "single sign-on is not configured; set "
			     "oidc_issuer, or log in as a local user");
		return false;
	}
	call->oidc = arena_alloc(call->arena, sizeof *call->oidc);
	if (!call->oidc)
		(void)http_no_memory(answer);
	return call->oidc != NULL;
}

static bool derive_flow(struct oidc_request *r, struct bytes cookie)
{
	return secret_derive_text(r->state, cookie, DERIVED_STATE) == OK &&
	       secret_derive_text(r->nonce, cookie, DERIVED_NONCE) == OK &&
	       secret_derive_text(r->verifier, cookie, DERIVED_VERIFIER) == OK;
}

enum http_verdict http_oidc_begin(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer,
				  struct request *request)
{
	char *cookie = arena_alloc(call->arena, SECRET_TEXT_LEN + 1);

	(void)request;
	if (!cookie)
		return http_no_memory(answer);
	if (!body_read(call, answer, NULL, 0, NULL) ||
	    !prepare_request(api, call, answer))
		return HTTP_ANSWERED;
	secret_draw_text(cookie, api->port->auth->entropy);
	REQUIRE(derive_flow(call->oidc, bytes_of(cookie)));
	call->work = cookie;
	return HTTP_OIDC;
}

enum http_verdict http_oidc_callback(const struct http_api *api,
				     struct http_call *call,
				     struct http_answer *answer,
				     struct request *request)
{
	struct oidc_callback c = { .code = { 0 } };

	(void)request;
	if (!body_read(call, answer, callback_members,
		       ARRAY_LEN(callback_members), &c) ||
	    !prepare_request(api, call, answer))
		return HTTP_ANSWERED;
	if (!derive_flow(call->oidc, call->oidc_cookie) ||
	    !secret_equal(bytes_of(call->oidc->state), c.state)) {
		http_problem(answer, PROBLEM_OIDC_FAILED,
			     "this login has expired, or it began in another "
			     "browser or at another address; start it again");
		return HTTP_ANSWERED;
	}
	call->oidc->code = c.code;
	call->oidc->issuer = c.iss;
	return HTTP_OIDC;
}

static void answer_login_page(const struct http_api *api,
			      struct http_call *call, struct bytes url,
			      struct http_answer *answer)
{
	struct json j = http_answer_json(answer, 200);

	json_object(&j, NULL);
	json_text(&j, "url", url);
	json_end(&j);
	answer->set_cookie = account_cookie(api, call, HTTP_OIDC_COOKIE,
					    call->work, FLOW_COOKIE_AGE);
	if (!answer->set_cookie)
		(void)http_no_memory(answer);
}

static void refuse_roleless(const struct oidc_result *result,
			    struct http_answer *answer)
{
	if (result->groups == 0)
		http_problem(answer, PROBLEM_OIDC_NO_ROLE,
			     "the identity provider named no group of %.*s; "
			     "ask an administrator to add you to one, or to "
			     "check oidc_scopes and oidc_groups_claim",
			     SHORT(result->user));
	else
		http_problem(answer, PROBLEM_OIDC_NO_ROLE,
			     "%.*s is in no group that has a role in Treaty; "
			     "ask an administrator to add you to one of "
			     "oidc_viewer_groups, oidc_operator_groups or "
			     "oidc_admin_groups",
			     SHORT(result->user));
}

static void finish_login(const struct http_api *api, struct http_call *call,
			 const struct oidc_result *result,
			 struct http_answer *answer)
{
	struct buf reason;

	/* A user's name can change at the provider; the subject cannot. */
	buf_init(&reason, &call->arena->as_mem);
	buf_printf(&reason, "OIDC subject %.*s, role %s",
		   (int)result->subject.len, (const char *)result->subject.data,
		   role_name((int)result->role));
	if (buf_error(&reason) != OK) {
		(void)http_no_memory(answer);
	} else if (result->role == ROLE_NONE) {
		account_note_failed_login(api, call, result->user,
					  buf_bytes(&reason));
		refuse_roleless(result, answer);
	} else {
		call->actor = (struct actor){ .kind = ACTOR_USER,
					      .role = result->role,
					      .name = result->user };
		account_log_in(api, call, answer, buf_bytes(&reason));
		call->actor.name = (struct bytes){ 0 }; /* it was borrowed */
	}
}

void http_oidc_done(const struct http_api *api, struct http_call *call,
		    const struct oidc_result *result,
		    struct http_answer *answer)
{
	switch (result->err) {
	case OK:
		break;
	case E_NOMEM:
		(void)http_no_memory(answer);
		return;
	case E_AGAIN:
		http_problem(answer, PROBLEM_TOO_MANY,
			     "too many logins are waiting for the identity "
			     "provider; try again");
		answer->retry_after_s = 2;
		return;
	default:
		LOG_WARN("single sign-on failed", LOG_B("error", result->error),
			 LOG_B("address", call->address));
		http_problem(answer,
			     result->err == E_DENIED ? PROBLEM_OIDC_FAILED
						     : PROBLEM_OIDC_UNAVAILABLE,
			     "%.*s", (int)result->error.len,
			     (const char *)result->error.data);
		return;
	}
	if (call->oidc->code.len == 0) {
		answer_login_page(api, call, result->url, answer);
		return;
	}
	finish_login(api, call, result, answer);
	answer->drop_cookie =
		account_cookie(api, call, HTTP_OIDC_COOKIE, "", "; Max-Age=0");
}

void http_oidc_give_up(const struct http_call *call, struct http_answer *answer)
{
	(void)call;
	http_problem(
		answer, PROBLEM_OIDC_UNAVAILABLE,
		"the identity provider did not respond in time; try again");
}
