/* The caller's end of a call: sends the xid and a token, and judges the response. */

#include <treaty/call.h>

#include "base/log.h"
#include "rm-agent/calls/header.h"
#include "rm-agent/calls/no_receipts.h"
#include "rm-agent/calls/work_key.h"
#include "rm-agent/tx.h"
#include "rm-agent/unbound.h"

struct treaty_call {
	struct scope *scope;       /* a reference; NULL without one */
	char token[TOKEN_LEN + 1]; /* "": it demands no receipt */
	char name[ROUTE_MAX + 1];  /* "POST stock:8080/take" */
	bool may_write;
	bool has_xid;
	bool is_read_only; /* a participant's call, or its callee's */
	bool is_unread;    /* treaty_call_end() is reading its headers */
};

/* What the response's headers say. */
struct verdict {
	bool has_receipt, has_conflict, has_thrown, has_refused;
	size_t n_keys;
	uint64_t keys[RECEIPT_KEYS_MAX];
};

static int start_in_transaction(struct treaty_call *call, struct treaty_tx *tx,
				bool is_exempt)
{
	int rc = agent_tx_check(tx);

	if (rc == OK)
		rc = agent_tx_begin(tx);
	if (rc == OK && !scope_of(tx))
		rc = agent_fail(E_NOMEM, "%s: out of memory", call->name);
	/* No key will come back, so this request's own must stand for the callee's work. */
	if (rc == OK && is_exempt && call->may_write)
		rc = work_key_open(tx);
	call->has_xid = true;
	return rc;
}

static int prepare_call(struct treaty *t, struct treaty_call *call,
			const char *target)
{
	struct treaty_tx *tx = bound_object(t);
	bool is_exempt;
	int rc = no_receipts_find(t->agent->no_receipts, target, &is_exempt);

	if (rc != OK)
		return rc;
	if (tx && !tx->is_mark)
		rc = start_in_transaction(call, tx, is_exempt);
	else if (tx && unbound_is_in_call(t))
		call->is_read_only = tx->scope->is_read_only;
	else if (!tx && callback_inside())
		call->is_read_only = true;
	else if (!tx && call->may_write && !t->is_outside)
		rc = unbound_refuse(t, call->name);
	if (rc != OK)
		return rc;
	/* A public request asks too, so that its callees cannot write either. */
	if (!is_exempt &&
	    (call->has_xid || call->is_read_only || unbound_is_in_call(t)))
		header_new_token(call->token, call->may_write);
	if (tx && tx->scope) {
		call->scope = tx->scope;
		call->scope->references++;
		call->scope->open_calls += call->may_write && call->has_xid;
	}
	return OK;
}

static void end_unsent(struct treaty_call *const *call)
{
	if (*call)
		(void)treaty_call_end(*call, 0, NULL, NULL);
}

/* Ends the call if `put` throws. */
static void put_headers(struct treaty_call *call, treaty_header_put put,
			void *request)
{
	struct treaty_call *unsent ON_EXIT(end_unsent) = call;

	if (call->has_xid) {
		put(request, HEADER_XID, call->scope->tx->xid);
		put(request, TREATY_XID_HEADER, call->scope->tx->xid);
	}
	if (call->token[0])
		put(request, HEADER_CALL, call->token);
	if (call->token[0] && call->is_read_only)
		put(request, HEADER_READ_ONLY, call->token);
	unsent = NULL;
}

int treaty_call_start(struct treaty *t, const char *method, const char *target,
		      treaty_header_put put, void *request,
		      struct treaty_call **out)
{
	struct treaty_call *call;
	int rc;

	if (!method || !target || !put || !out)
		return agent_fail(E_INVALID,
				  "treaty_call_start: an argument is NULL");
	rc = handle_enter(t);
	if (rc != OK)
		return rc;
	call = mem_alloc(&mem_heap, sizeof *call);
	if (call) {
		header_append_name(call->name, method);
		header_append_name(call->name, " ");
		header_append_name(call->name, no_receipts_host(target));
		call->may_write = header_method_may_write(method);
		rc = prepare_call(t, call, target);
	}
	handle_leave(t);
	if (!call || rc != OK) {
		if (!call)
			rc = agent_fail(E_NOMEM, "a call: out of memory");
		scope_note_drop(bound_find(t), 0, treaty_last_error());
		mem_free(&mem_heap, call);
		return rc;
	}
	put_headers(call, put, request);
	*out = call;
	return OK;
}

static void read_verdict(struct verdict *v, const struct treaty_call *call,
			 treaty_header_get get, void *response)
{
	v->has_conflict =
		call->has_xid &&
		header_is(get(response, HEADER_CONFLICT), call->scope->tx->xid);
	if (!call->token[0])
		return;
	v->has_receipt = header_read_receipt(get(response, HEADER_RECEIPT),
					     call->token, v->keys, &v->n_keys);
	v->has_thrown = header_is(get(response, HEADER_THROWN), call->token);
	v->has_refused = header_is(get(response, HEADER_REFUSED), call->token);
}

/* Sets the thread's error for a refusal, or a success without a receipt. */
static int explain(int code, const struct treaty_call *call, int status,
		   const struct verdict *v)
{
	if (v->has_refused && call->is_read_only)
		return agent_fail(
			code,
			"%s has refused a write: a participant may run again, and nothing would undo it; make the call in treaty_outside(), with an idempotency key",
			call->name);
	if (v->has_refused)
		return agent_fail(
			code,
			"%s was refused, because that route does not join; let it join, or make the call in treaty_outside() if undecided values do no harm",
			call->name);
	if (v->has_thrown)
		return agent_fail(
			code,
			"%s answered %d without a receipt: its handler has failed, and an error handler has answered",
			call->name, status);
	return agent_fail(
		code,
		"%s answered %d without a receipt: a gateway or a login check may have answered in the handler's place. If that service gives no receipts, list it in TREATY_NO_RECEIPTS",
		call->name, status);
}

static bool lacks_receipt(const struct treaty_call *call, int status,
			  const struct verdict *v)
{
	return call->token[0] && call->may_write && status >= 200 &&
	       status < 400 && !v->has_receipt;
}

static int judge_without_xid(const struct treaty_call *call, int status,
			     const struct verdict *v)
{
	static atomic_flag has_warned = ATOMIC_FLAG_INIT;
	const bool lacks = lacks_receipt(call, status, v);

	if (!lacks && !v->has_refused)
		return OK;
	if (call->is_read_only && !v->has_refused && !v->has_thrown) {
		if (!atomic_flag_test_and_set(&has_warned))
			LOG_WARN(
				"a participant's call got no receipt, so it may have written or done nothing",
				LOG_S("call", call->name));
		return OK;
	}
	(void)explain(E_DENIED, call, status, v);
	if (call->scope) {
		scope_lose(call->scope, treaty_last_error());
		call->scope->has_refused |=
			v->has_refused && call->scope->token[0];
	}
	return E_DENIED;
}

static int judge_in_transaction(const struct treaty_call *call, int status,
				const struct verdict *v)
{
	struct scope *s = call->scope;
	struct treaty_tx *tx = s->tx;
	bool cannot_commit;
	int rc;

	if (v->has_conflict) {
		/* A plain join has no end at which it could fail. */
		if (!tx->began && !s->is_request)
			(void)work_key_fail(tx, call->name);
		(void)agent_fail(E_CONFLICT, "%s met a lock conflict in %s",
				 call->name, tx->xid);
		scope_conflict(s, 0, treaty_last_error());
		return E_CONFLICT;
	}
	/* A fallback would hide a refused write, as it would a missing receipt. */
	if (lacks_receipt(call, status, v) ||
	    (v->has_refused && call->may_write)) {
		cannot_commit = tx->began || work_key_fail(tx, call->name);
		rc = explain(E_ROLLED_BACK, call, status, v);
		/* The application needs the decline's reason, which is in the body. */
		if (v->has_thrown && !v->has_refused && cannot_commit) {
			scope_decline(s, treaty_last_error());
			return OK;
		}
		scope_lose(s, treaty_last_error());
		return rc;
	}
	rc = v->has_receipt ? work_key_hold(tx, v->keys, v->n_keys) : OK;
	if (rc != OK)
		scope_lose(s, treaty_last_error());
	return rc == OK && v->has_refused ? explain(E_DENIED, call, status, v)
					  : rc;
}

static void free_call(struct treaty_call *const *ended)
{
	struct treaty_call *call = *ended;

	if (!call)
		return;
	if (call->is_unread && call->scope &&
	    (call->has_xid || call->token[0])) {
		scope_lose(
			call->scope,
			"an exception kept a call's receipt from being checked");
		if (call->has_xid && !call->scope->tx->began)
			(void)work_key_fail(call->scope->tx, call->name);
	}
	scope_release(call->scope);
	mem_free(&mem_heap, call);
}

int treaty_call_end(struct treaty_call *call, int status, treaty_header_get get,
		    void *response)
{
	struct treaty_call *const ended ON_EXIT(free_call) = call;
	struct verdict v = { 0 };
	int rc = OK;

	if (!call)
		return agent_fail(E_INVALID, "treaty_call_end: no call");
	if (call->has_xid) {
		call->scope->open_calls -= call->may_write;
		rc = call->scope->tx
			     ? agent_tx_check(call->scope->tx)
			     : agent_fail(
				       E_STATE,
				       "%s ended after its transaction was released",
				       call->name);
	}
	if (rc == OK) {
		call->is_unread = true;
		if (status != 0 && get)
			read_verdict(&v, call, get, response);
		call->is_unread = false;
		rc = call->has_xid ? judge_in_transaction(call, status, &v)
				   : judge_without_xid(call, status, &v);
	} else if (call->has_xid) {
		scope_lose(call->scope, treaty_last_error());
	}
	return rc;
}
