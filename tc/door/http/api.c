#include "tc/door/http/api.h"

#include "tc/door/http/authorize.h"
#include "tc/door/http/base_path.h"
#include "tc/door/http/denied.h"
#include "tc/door/http/query.h"
#include "tc/door/http/refer.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/routes.h"
#include "tc/door/http/server/files.h"
#include "tc/door/http/value.h"

#include <strings.h>

/* ---- routes ---- */

static bool is_method(const struct http_call *call, const char *method)
{
	return bytes_equal(call->method, bytes_of(method)) ||
	       (bytes_equal(call->method, BYTES("HEAD")) &&
		strcmp(method, "GET") == 0);
}

static bool is_path(struct http_call *call, const struct http_route *route)
{
	memset(call->vars, 0, sizeof call->vars);
	return target_matches(&call->parsed, route->pattern, call->vars,
			      ARRAY_LEN(call->vars));
}

/* The route of this path; of this method, if there is one. */
static const struct http_route *find_route(struct http_call *call)
{
	const struct http_route *found = NULL;

	for (size_t i = 0; i < http_n_routes; i++) {
		if (!is_path(call, &http_routes[i]))
			continue;
		found = &http_routes[i];
		if (is_method(call, found->method))
			break;
	}
	if (!found && http_file_path(&call->parsed))
		found = &http_file_route;
	return found;
}

/* ---- admission ---- */

static bool same_word(struct bytes b, const char *word)
{
	return b.len == strlen(word) &&
	       strncasecmp((const char *)b.data, word, b.len) == 0;
}

/* "name:port" without the port; "[::1]:80" keeps its brackets. */
static struct bytes host_name(struct bytes host)
{
	for (size_t i = host.len; i > 0; i--) {
		uint8_t c = host.data[i - 1];

		if (c == ':')
			return (struct bytes){ host.data, i - 1 };
		if (c < '0' || c > '9')
			break;
	}
	return host;
}

/*
 * Names that only ever mean this machine. A foreign name could have been made
 * to point at the loopback by whoever owns it, and a browser would then let
 * that page read our answers.
 */
static bool is_loopback_name(struct bytes name)
{
	return same_word(name, "localhost") || same_word(name, "127.0.0.1") ||
	       same_word(name, "[::1]");
}

static bool same_name(struct bytes a, struct bytes b)
{
	return a.len > 0 && a.len == b.len &&
	       strncasecmp((const char *)a.data, (const char *)b.data, a.len) ==
		       0;
}

/* Where we listen, unless that is everywhere; and what is configured. */
static bool is_our_name(const struct http_api *api, struct bytes host)
{
	struct bytes name = host_name(host), own = host_name(api->listen);
	struct bytes rest = api->names;

	if (is_loopback_name(name) ||
	    (same_name(name, own) && !same_word(own, "0.0.0.0") &&
	     !same_word(own, "[::]")))
		return true;
	while (rest.len > 0) {
		struct bytes word = { rest.data, 0 };

		while (word.len < rest.len && word.data[word.len] != ' ' &&
		       word.data[word.len] != '\t')
			word.len++;
		if (same_name(name, word))
			return true;
		word.len += word.len < rest.len; /* the blank */
		rest.data += word.len;
		rest.len -= word.len;
	}
	return false;
}

/* A POST that a page of another origin could have made. */
static bool is_cross_site(const struct http_call *call)
{
	struct bytes scheme = bytes_of(call->secure ? "https://" : "http://");
	struct bytes rest = call->origin;

	if (rest.len == 0)
		return false;
	if (rest.len <= scheme.len ||
	    memcmp(rest.data, scheme.data, scheme.len) != 0)
		return true;
	rest.data += scheme.len;
	rest.len -= scheme.len;
	return !bytes_equal(rest, call->host);
}

static bool is_json(struct bytes type)
{
	static const char json[] = "application/json";
	size_t len = sizeof json - 1;

	if (type.len < len ||
	    strncasecmp((const char *)type.data, json, len) != 0)
		return false;
	return type.len == len || type.data[len] == ';' ||
	       type.data[len] == ' ';
}

/* What changes something must not come from another page. */
static bool admit_origin(struct http_call *call, struct http_answer *answer)
{
	if (!is_cross_site(call))
		return true;
	http_problem(answer, PROBLEM_CROSS_SITE,
		     "cross-origin requests from %.*s are not allowed; "
		     "use the console or the treaty command",
		     SHORT(call->origin));
	return false;
}

/* RFC 9112, 6.3: without either header a request has no body. */
static bool has_body(const struct http_call *call)
{
	return call->transfer_encoding.len > 0 ||
	       (call->content_length.len > 0 &&
		!bytes_equal(call->content_length, BYTES("0")));
}

static bool admit_type(struct http_call *call, struct http_answer *answer)
{
	if (!has_body(call) || is_json(call->content_type))
		return true;
	http_problem(answer, PROBLEM_MEDIA_TYPE,
		     "send the body with Content-Type: application/json");
	return false;
}

static bool admit_change(struct http_call *call, struct http_answer *answer)
{
	if (is_method(call, "GET"))
		return true;
	if (!admit_origin(call, answer))
		return false;
	return !is_method(call, "POST") || call->route->form ||
	       admit_type(call, answer);
}

void http_too_large(const struct http_api *api, struct http_answer *answer)
{
	http_problem(answer, PROBLEM_TOO_LARGE,
		     "the body may have at most %zu bytes", api->body_max);
}

static bool admit_body(const struct http_api *api, struct http_call *call,
		       struct http_answer *answer)
{
	uint64_t len = 0;

	if (call->ambiguous) {
		http_problem(answer, PROBLEM_BAD_REQUEST,
			     "Content-Length, Transfer-Encoding, Host or "
			     "Authorization is given twice, or the body has "
			     "both a length and an encoding");
		return false;
	}
	if (call->transfer_encoding.data &&
	    !same_word(call->transfer_encoding, "chunked")) {
		http_problem(answer, PROBLEM_LENGTH_REQUIRED,
			     "the only supported Transfer-Encoding is chunked; "
			     "use it, or send a Content-Length");
		return false;
	}
	if (call->content_length.len > 0 &&
	    (!http_number(call->content_length, SIZE_MAX, &len) ||
	     len > api->body_max)) {
		http_too_large(api, answer);
		return false;
	}
	return true;
}

static bool admit_target(const struct http_api *api, struct http_call *call,
			 struct http_answer *answer)
{
	struct bytes target =
		base_path_strip(call->arena, api->base_path, call->target);
	int rc = target.data ? target_parse(&call->parsed, call->arena, target)
			     : E_NOMEM;

	if (rc == OK) {
		call->route = find_route(call);
		if (call->route)
			return true;
		http_problem(
			answer, PROBLEM_NOT_FOUND,
			"no route for %.*s; /api/v1/openapi.json lists all "
			"routes",
			SHORT(call->target));
	} else if (rc == E_NOMEM) {
		(void)http_no_memory(answer);
	} else {
		http_problem(
			answer, PROBLEM_BAD_REQUEST,
			rc == E_LIMIT
				? "the path or the query has too many parts"
				: "the path or the query is not valid: it "
				  "must begin with / and be UTF-8 with "
				  "correct %%-escapes");
	}
	return false;
}

/* "GET, HEAD, POST": what this path knows. */
static const char *methods_here(struct http_call *call)
{
	struct buf text;

	buf_init(&text, &call->arena->as_mem);
	for (size_t i = 0; i < http_n_routes; i++) {
		const char *method = http_routes[i].method;

		if (is_path(call, &http_routes[i]))
			buf_printf(&text, "%s%s%s", text.len ? ", " : "",
				   method,
				   strcmp(method, "GET") == 0 ? ", HEAD" : "");
	}
	if (text.len == 0)
		buf_put_text(&text, "GET, HEAD"); /* the console's */
	return buf_text(&text);
}

static bool admit_method(struct http_call *call, struct http_answer *answer)
{
	const char *here;

	if (is_method(call, call->route->method))
		return true;
	here = methods_here(call);
	http_problem(answer, PROBLEM_METHOD, "%.*s is not allowed here; use %s",
		     SHORT(call->method), here);
	answer->allow = here;
	return false;
}

/* What nobody reads would be an order that was not given: "?dry_run=1" where
 * nothing can be tried. */
static bool admit_query(const struct http_call *call,
			struct http_answer *answer)
{
	return strchr(call->route->pattern, '?') ||
	       query_read(call, answer, query_take_none, NULL);
}

/* Half of the core's rows are there, and half of those who may ask. The console's
 * page shows people what is answered, and asks again. */
static bool admit_loading(const struct http_api *api,
			  const struct http_call *call,
			  struct http_answer *answer)
{
	if (api->port->state(api->port->ctx) != HOST_LOADING ||
	    call->route == &http_file_route ||
	    (call->route->here && call->route->action == ACTION_PROBE))
		return true;
	http_problem(answer, PROBLEM_CLOSING, HTTP_LOADING);
	answer->retry_after_s = 1;
	return false;
}

bool http_admit(const struct http_api *api, struct http_call *call,
		struct http_answer *answer)
{
	/* The body first: whatever else is wrong, a long one is not read. */
	if (!admit_body(api, call, answer) || !admit_target(api, call, answer))
		return false;
	if (!call->route->any_host && !is_our_name(api, call->host)) {
		http_problem(
			answer, PROBLEM_WRONG_HOST,
			"the Host header \"%.*s\" is not accepted; use "
			"127.0.0.1, [::1], localhost, the listen address or "
			"a name in http_names",
			SHORT(call->host));
		return false;
	}
	if (!admit_loading(api, call, answer))
		return false;
	if (!door_lead(api->port).ours)
		return admit_method(call, answer) &&
		       http_refer(api, call, answer);
	if (admit_method(call, answer) && http_who(api, call, answer) &&
	    admit_change(call, answer) && admit_query(call, answer))
		return true;
	denied_note(api, call, answer);
	return false;
}

/* ---- serving ---- */

/* `kept` is how much there was before it was served. */
static enum http_verdict checked(const struct http_api *api, uint64_t kept,
				 enum http_verdict verdict,
				 struct http_answer *answer)
{
	if (verdict != HTTP_ANSWERED || buf_error(&answer->body) == OK)
		return verdict;
	if (door_kept(api->port).all == kept)
		return http_no_memory(answer);
	http_problem(answer, PROBLEM_OUTCOME_UNKNOWN,
		     "the request was applied, but treatyd ran out of "
		     "memory for the response; check the current state");
	return HTTP_ANSWERED;
}

/* Every request for the core passes here, so that no route can forget who asks. */
static void name_caller(const struct http_call *call, struct request *request)
{
	request->caller = call->actor.name;
	request->reach = request->type == RQ_SAGA_SHOW ? http_read_reach(call)
						       : http_reach(call);
}

enum http_verdict http_handle(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request)
{
	uint64_t kept = door_kept(api->port).all;
	enum http_verdict verdict;

	REQUIRE(call->route);
	verdict =
		checked(api, kept,
			call->route->serve(api, call, answer, request), answer);
	/* What changed something waits for the store, which is proof enough. */
	if (verdict == HTTP_ANSWERED && door_kept(api->port).all == kept)
		http_doubt(api, call, answer);
	if (verdict == HTTP_ANSWERED)
		denied_note(api, call, answer);
	if (verdict == HTTP_ASKED)
		name_caller(call, request);
	return verdict;
}

enum http_verdict http_reply(const struct http_api *api, struct http_call *call,
			     const struct reply *reply,
			     struct http_answer *answer,
			     struct request *request)
{
	http_reply_fn *said =
		call->route->reply ? call->route->reply : http_replied;
	enum http_verdict verdict = said(api, call, reply, answer, request);

	if (verdict == HTTP_ANSWERED && buf_error(&answer->body) != OK)
		http_problem(answer, PROBLEM_OUTCOME_UNKNOWN,
			     "the request was accepted, but treatyd ran out of "
			     "memory for the response; check the transaction");
	if (verdict == HTTP_ANSWERED)
		denied_note(api, call, answer);
	if (verdict == HTTP_ASKED)
		name_caller(call, request);
	return verdict;
}

enum http_verdict http_hashed(const struct http_api *api,
			      struct http_call *call, int err,
			      struct bytes hash, struct http_answer *answer)
{
	uint64_t kept = door_kept(api->port).all;

	if (err == E_AGAIN) {
		http_problem(
			answer, PROBLEM_TOO_MANY,
			"too many password checks are in progress; try again");
		answer->retry_after_s = 2;
		return HTTP_ANSWERED;
	}
	return checked(api, kept, call->hash.then(api, call, answer, err, hash),
		       answer);
}

void http_give_up(const struct http_call *call, struct http_answer *answer)
{
	answer->xid = call->xid;
	if (call->route && call->route->give_up)
		call->route->give_up(call, answer);
	else if (call->xid.len > 0)
		http_problem(
			answer, PROBLEM_OUTCOME_UNKNOWN,
			"the coordinator accepted the request for %.*s but "
			"has not confirmed it in time; check the transaction "
			"before you retry",
			SHORT(call->xid));
	else
		http_problem(answer, PROBLEM_OUTCOME_UNKNOWN,
			     "the coordinator accepted the request but has not "
			     "confirmed it in time; if it began a transaction, "
			     "the transaction list shows it");
}
