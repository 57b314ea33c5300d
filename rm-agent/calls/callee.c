/* The callee's end of a call: joins, and answers with a receipt, a mark or a conflict. */

#include <treaty/call.h>

#include "base/log.h"
#include "rm-agent/calls/header.h"
#include "rm-agent/calls/work_key.h"
#include "rm-agent/pending.h"
#include "rm-agent/tx.h"

static_assert(TREATY_HEADER_MAX ==
		      TOKEN_LEN + RECEIPT_KEYS_MAX * (1 + CALL_KEY_LEN),
	      "the longest header is a full receipt");

/* Whether a transaction or a caller relies on its work being its own. */
static bool has_stake(const struct treaty_tx *tx)
{
	return !tx->is_mark || (tx->scope && tx->scope->token[0]);
}

/*
 * Unbinds what earlier requests have left on the thread. They may still be running, and their
 * work would then count as that of `next`, so neither side may succeed. Their owners may still
 * hold the objects, so these are never released here. `next` is NULL if it could not start.
 */
static void displace_leftovers(struct treaty *t, struct treaty_tx *next)
{
	struct treaty_tx *left;

	while ((left = bound_object(t))) {
		const bool is_outside = left->is_mark && !left->scope;

		unbind_now(left);
		if (is_outside ||
		    !(has_stake(left) || (next && has_stake(next))))
			continue;
		LOG_WARN(
			"a request left its transaction bound to the thread, so neither it nor the next one gets a receipt. Call treaty_serve_end(), treaty_release() or treaty_unbind() on every path",
			LOG_S("xid", left->xid),
			LOG_S("route", left->scope ? left->scope->route : ""));
		if (scope_of(left))
			scope_lose(
				left->scope,
				"another request was started on its thread; call treaty_unbind() before the thread turns to another");
		else
			left->doomed = true;
		if (next && has_stake(next))
			scope_lose(
				next->scope,
				"an earlier request was still bound to its thread; end each request on every path, or treaty_unbind() it");
	}
}

/* Gives `tx` the request's xid, or makes it a mark. */
static int read_xid(struct treaty_tx *tx, enum treaty_route route,
		    treaty_header_get get, void *request)
{
	static const char *const names[] = { HEADER_XID, TREATY_XID_HEADER };
	struct scope *s = tx->scope;

	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		const char *xid = get(request, names[i]);

		if (!xid || !*xid)
			continue;
		s->caller_has_xid = true;
		if (route == TREATY_ROUTE_PUBLIC)
			break;
		if (tx->xid[0] && strcmp(tx->xid, xid) != 0)
			return agent_fail(E_INVALID,
					  "%s: its two xid headers differ",
					  s->route);
		if (tx_set_xid(tx, bytes_of(xid)) != OK)
			return agent_fail(
				E_INVALID,
				"%s: its header %s is no xid (host:port:number)",
				s->route, names[i]);
	}
	tx->is_mark = !tx->xid[0];
	if (tx->is_mark && route == TREATY_ROUTE_JOINS)
		return agent_fail(
			E_INVALID,
			"%s needs a global transaction, but the header " HEADER_XID
			" is missing",
			s->route);
	return OK;
}

static void read_token(struct treaty_tx *tx, const char *method,
		       treaty_header_get get, void *request)
{
	struct scope *s = tx->scope;
	const char *token = get(request, HEADER_CALL);

	if (!header_is_token(token))
		return;
	memcpy(s->token, token, sizeof s->token);
	s->key = header_random();
	/* A redirect has changed the method. */
	s->is_withheld = s->token[0] == 'w' && !header_method_may_write(method);
	s->is_read_only = tx->is_mark &&
			  header_is(get(request, HEADER_READ_ONLY), s->token);
	if (!tx->is_mark) {
		handle_lock(tx->t);
		list_append(&tx->t->requests, &s->node);
		handle_unlock(tx->t);
	}
}

/* Ends treaty_serve_start(), also if `get` throws. */
struct start {
	struct treaty *t;
	struct treaty_tx *tx;
	bool has_succeeded;
};

static void end_start(const struct start *start)
{
	displace_leftovers(start->t, start->has_succeeded ? start->tx : NULL);
	if (start->has_succeeded)
		bind_now(start->tx);
	else
		agent_tx_free(start->tx);
	handle_leave(start->t);
}

/* Inside the handle, which it leaves. */
static int start_request(struct treaty *t, enum treaty_route route,
			 const char *method, const char *path,
			 treaty_header_get get, void *request,
			 struct treaty_tx **out)
{
	struct start start ON_EXIT(end_start) = { t, tx_new(t), false };
	struct scope *s = start.tx ? scope_of(start.tx) : NULL;
	const char *const parts[] = { t->agent->application, " ", method, " ",
				      path };
	int rc;

	if (!method || !path || !get || !out ||
	    (unsigned)route > TREATY_ROUTE_PUBLIC)
		return agent_fail(
			E_INVALID,
			"treaty_serve_start: an argument is NULL, or `route` is unknown");
	if (!s)
		return agent_fail(E_NOMEM, "a request: out of memory");
	for (size_t i = 0; i < ARRAY_LEN(parts); i++)
		header_append_name(s->route, parts[i]);
	s->is_request = s->watches = true;
	rc = read_xid(start.tx, route, get, request);
	if (rc != OK)
		return rc;
	read_token(start.tx, method, get, request);
	start.has_succeeded = true;
	*out = start.tx;
	return OK;
}

int treaty_serve_start(struct treaty *t, enum treaty_route route,
		       const char *method, const char *path,
		       treaty_header_get get, void *request,
		       struct treaty_tx **out)
{
	const int rc = handle_enter(t);

	return rc == OK ? start_request(t, route, method, path, get, request,
					out)
			: rc;
}

/* Why the request must not report success, or NULL. */
static const char *find_failure(struct treaty_tx *tx)
{
	struct scope *s = tx->scope;
	bool has_helpers;

	handle_lock(tx->t);
	list_remove(&s->node);
	has_helpers = s->has_helpers;
	handle_unlock(tx->t);
	if (has_helpers && work_key_open(tx) != OK)
		scope_lose(s, treaty_last_error());
	if (tx->open > 0)
		scope_lose(s, "an XA branch had not ended");
	if (tx->doomed && !s->has_conflict)
		scope_lose(s, "an XA branch could not be prepared");
	return scope_objection(tx);
}

/* Then the transaction cannot commit, and the caller may see the handler's own status. */
static bool passes_decline_on(const struct treaty_tx *tx)
{
	const struct scope *s = tx->scope;

	return s->token[0] && s->has_decline && !s->has_lost &&
	       !s->has_conflict && !s->has_dropped && s->open_calls == 0 &&
	       !pending_objection(tx->pending);
}

static bool earns_receipt(const struct scope *s, int status)
{
	/* A login check inside the handler looks like a redirect without work. */
	if (status >= 301 && status <= 303 && !s->has_attempted &&
	    s->n_keys == 0)
		return false;
	return s->token[0] && !s->is_withheld && status >= 200 && status < 500;
}

static void put_receipt(const struct scope *s, treaty_header_put put,
			void *response)
{
	char receipt[TREATY_HEADER_MAX + 1];
	char *end = receipt + TOKEN_LEN;

	REQUIRE(s->n_keys < RECEIPT_KEYS_MAX);
	memcpy(receipt, s->token, sizeof s->token);
	for (size_t i = s->key_is_open ? 0 : 1; i <= s->n_keys; i++) {
		*end++ = ' ';
		work_key_print(end, i == 0 ? s->key : s->keys[i - 1]);
		end += CALL_KEY_LEN;
	}
	put(response, HEADER_RECEIPT, receipt);
}

static void free_request(struct treaty_tx *const *tx)
{
	agent_tx_free(*tx);
}

int treaty_serve_end(struct treaty_tx *tx, int status, treaty_header_put put,
		     void *response)
{
	struct treaty_tx *ended ON_EXIT(free_request) = NULL;
	const char *why;
	struct scope *s;

	if (!tx || !tx->scope || !tx->scope->is_request || !put) {
		(void)agent_fail(
			E_INVALID,
			"treaty_serve_end: it needs `put`, and the object from treaty_serve_start()");
		return status < 400 ? 500 : status;
	}
	if (handle_check_fork(tx->t) != OK || bound_elsewhere(tx) != OK)
		return 500;
	unbind_above(tx);
	ended = tx;
	s = tx->scope;
	why = find_failure(tx);
	if (!why && earns_receipt(s, status))
		put_receipt(s, put, response);
	else if (s->has_refused)
		put(response, HEADER_REFUSED, s->token);
	else if ((s->has_conflict ||
		  (s->was_busy && (status == 423 || status >= 500))) &&
		 !tx->is_mark)
		put(response, HEADER_CONFLICT, tx->xid);
	else if (passes_decline_on(tx))
		put(response, HEADER_THROWN, s->token);
	/* After a refusal, even an error must not leave: a login may have lost its failure count. */
	if (why &&
	    (s->has_refused || (status < 400 && !passes_decline_on(tx)))) {
		(void)agent_fail(E_STATE, "%s failed, because %s", s->route,
				 why);
		LOG_ERROR("a request's success became a 500",
			  LOG_S("xid", tx->xid), LOG_S("route", s->route),
			  LOG_S("because", why));
		status = 500;
	}
	return status;
}
