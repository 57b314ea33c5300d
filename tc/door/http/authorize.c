#include "tc/door/http/authorize.h"

#include "tc/door/http/reply.h"
#include "tc/door/http/routes.h"
#include "tc/door/keeping.h"
#include "tc/door/sessions.h"

#include <strings.h>

static const struct bytes none = { 0 };

/* What stands behind "Bearer "; no bytes if it is another scheme. */
static struct bytes bearer(struct bytes header)
{
	static const char scheme[] = "Bearer ";
	size_t n = sizeof scheme - 1;

	if (header.len <= n ||
	    strncasecmp((const char *)header.data, scheme, n) != 0)
		return none;
	return (struct bytes){ header.data + n, header.len - n };
}

static bool changes_something(const struct http_call *call)
{
	return !bytes_equal(call->method, BYTES("GET")) &&
	       !bytes_equal(call->method, BYTES("HEAD"));
}

/* ---- names ---- */

static const char *kind_of(const struct actor *who)
{
	switch (who->kind) {
	case ACTOR_USER:
		return "user ";
	case ACTOR_TOKEN:
		return "token ";
	case ACTOR_AGENT:
		return "agent ";
	default:
		return "";
	}
}

struct bytes http_actor(const struct http_call *call)
{
	struct buf text;

	if (call->actor.kind == ACTOR_NOBODY)
		return BYTES("nobody");
	buf_init(&text, &call->arena->as_mem);
	buf_put_text(&text, kind_of(&call->actor));
	buf_put(&text, call->actor.name);
	/* Never empty: who has no name would not be audited. */
	return buf_error(&text) == OK ? buf_bytes(&text)
				      : BYTES("somebody (no memory)");
}

struct bytes http_person(const struct http_call *call)
{
	return call->actor.kind != ACTOR_LOCAL &&
			       auth_allows(&call->actor, ACTION_OPERATE)
		       ? http_actor(call)
		       : none;
}

/* ---- owners ---- */

enum reach http_reach(const struct http_call *call)
{
	const struct actor *who = &call->actor;

	if (auth_allows(who, ACTION_OPERATE) || who->scopes & SCOPE_BACKOFFICE)
		return REACH_ALL;
	return REACH_OWN;
}

enum reach http_read_reach(const struct http_call *call)
{
	return auth_allows(&call->actor, ACTION_READ) ? REACH_ALL
						      : http_reach(call);
}

/* ---- refusals ---- */

static bool unauthenticated(struct http_answer *answer, const char *why)
{
	http_problem(answer, PROBLEM_UNAUTHENTICATED,
		     "%s; send an API token (Authorization: Bearer tty_...), "
		     "log in, or use the token in the file `token` of the "
		     "data directory",
		     why);
	return false;
}

/* "viewer, operator or admin", of what could do it. */
static void put_or(struct buf *out, size_t *n, const char *name)
{
	buf_printf(out, "%s%s", *n > 0 ? " or " : "", name);
	++*n;
}

static const char *roles_for(struct arena *arena, enum auth_action action)
{
	struct buf text;
	size_t n = 0;

	buf_init(&text, &arena->as_mem);
	for (int r = ROLE_VIEWER; r < ROLES; r++) {
		struct actor who = { .kind = ACTOR_USER, .role = (enum role)r };

		if (auth_allows(&who, action))
			put_or(&text, &n, role_name(r));
	}
	return buf_text(&text);
}

static const char *scopes_for(struct arena *arena, enum auth_action action)
{
	struct buf text;
	size_t n = 0;

	buf_init(&text, &arena->as_mem);
	for (unsigned s = 1; s <= SCOPES_ALL; s <<= 1) {
		struct actor who = { .kind = ACTOR_TOKEN, .scopes = s };

		if (auth_allows(&who, action))
			put_or(&text, &n, scope_name(s));
	}
	return n > 0 ? buf_text(&text) : NULL;
}

static bool forbid(struct http_call *call, struct http_answer *answer,
		   enum auth_action action)
{
	struct bytes who = http_actor(call);
	const char *scopes = scopes_for(call->arena, action);

	if (scopes)
		http_problem(
			answer, PROBLEM_FORBIDDEN,
			"%.*s may not do this (action \"%s\"); it requires "
			"the role %s, or a token with the scope %s",
			SHORT(who), auth_action_name((int)action),
			roles_for(call->arena, action), scopes);
	else
		http_problem(
			answer, PROBLEM_FORBIDDEN,
			"%.*s may not do this (action \"%s\"); it requires a "
			"login session",
			SHORT(who), auth_action_name((int)action));
	return false;
}

static bool must_change(const struct book_entry *user,
			const struct http_call *call,
			struct http_answer *answer)
{
	if (!user || !user->user.must_change ||
	    call->route->action == ACTION_OWN ||
	    call->route->action == ACTION_PROBE)
		return false;
	http_problem(answer, PROBLEM_MUST_CHANGE,
		     "%.*s has a temporary password; change it first "
		     "(POST /api/v1/me/password, or treaty login)",
		     SHORT(user->user.name));
	return true;
}

/* ---- finding out ---- */

/* Roughly when a token was used last; one that cannot be kept is no reason to
 * refuse. True: the entry is another one now. */
static bool note_use(const struct door_port *port, const struct book_entry *e)
{
	uint64_t now = port->wall_ms(port->ctx);
	struct api_token_record r;
	struct buf body;
	int rc;

	if (!e || !api_token_used_is_news(&e->token, now))
		return false;
	r = e->token;
	r.used_wall_ms = now;
	buf_init(&body, &mem_heap);
	api_token_record_put(&body, &r);
	rc = buf_error(&body);
	if (rc == OK)
		rc = keep_entry(port, BOOK_TOKEN, e->id, buf_bytes(&body), NULL,
				NULL);
	buf_fini(&body);
	return rc == OK;
}

static bool by_token(const struct http_api *api, struct http_call *call,
		     struct http_answer *answer)
{
	const struct door_port *port = api->port;
	struct bytes token = bearer(call->authorization);
	const struct book_entry *e = NULL;
	uint64_t now = port->wall_ms(port->ctx);
	int rc = E_DENIED;

	if (token.len > 0)
		rc = auth_bearer(port->auth, token, now, &call->actor, &e);
	if (rc == OK && note_use(port, e)) /* borrow from the new one */
		rc = auth_bearer(port->auth, token, now, &call->actor, NULL);
	if (rc == OK)
		return true;
	return unauthenticated(answer,
			       "the token is invalid, expired or revoked");
}

static bool by_cookie(const struct http_api *api, struct http_call *call,
		      struct http_answer *answer)
{
	const struct door_port *port = api->port;
	const struct book_entry *user = NULL;
	int rc = auth_session(port->auth, call->cookie, port->now_ms(port->ctx),
			      &call->actor, &user);

	sessions_store(port);
	if (rc != OK)
		return unauthenticated(answer, "the session has ended");
	if (changes_something(call) &&
	    !login_csrf_good(call->cookie, call->csrf)) {
		http_problem(
			answer, PROBLEM_CROSS_SITE,
			"the X-Treaty-CSRF header does not match the "
			"session; GET /api/v1/me returns the correct value");
		return false;
	}
	return !must_change(user, call, answer);
}

/* The book's entry may be gone before the answer is there. */
static bool keep_name(struct http_call *call, struct http_answer *answer)
{
	call->actor.name = arena_bytes(call->arena, call->actor.name);
	if (call->actor.name.data)
		return true;
	(void)http_no_memory(answer);
	return false;
}

bool http_who(const struct http_api *api, struct http_call *call,
	      struct http_answer *answer)
{
	call->actor = (struct actor){ .kind = ACTOR_NOBODY };
	if (auth_allows(&call->actor, call->route->action))
		return true; /* for everybody: nobody is asked who it is */
	if (!api->port->auth)
		return unauthenticated(answer,
				       "authentication is not available");
	if (call->authorization.len > 0) {
		if (!by_token(api, call, answer))
			return false;
	} else if (call->cookie.len > 0) {
		if (!by_cookie(api, call, answer))
			return false;
	} else {
		return unauthenticated(answer,
				       "the request has no credentials");
	}
	if (!auth_allows(&call->actor, call->route->action))
		return forbid(call, answer, call->route->action);
	return keep_name(call, answer);
}

bool http_may_still(const struct http_api *api, struct http_call *call)
{
	const struct door_port *port = api->port;
	struct bytes token = bearer(call->authorization);
	int rc;

	if (token.len > 0)
		rc = auth_bearer(port->auth, token, port->wall_ms(port->ctx),
				 &call->actor, NULL);
	else
		rc = auth_session_look(port->auth, call->cookie,
				       port->now_ms(port->ctx), &call->actor);
	return rc == OK && auth_allows(&call->actor, call->route->action);
}
