#include "tc/door/http/routes.h"

#include "base/lock_key.h"
#include "tc/door/http/body.h"
#include "tc/door/http/order.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/transaction.h"

/*
 * What an operator does when nothing else helps.
 *
 *   POST …/stop, …/give-up                 of a transaction or a branch
 *   POST …/delete                          of a transaction
 *   POST …/branches/{}/release  {"key"}    a lock key as it is shown
 *
 * Each is an order: {"reason","revision"}, ?dry_run=1.
 */

enum http_verdict http_stop(const struct http_api *api, struct http_call *call,
			    struct http_answer *answer, struct request *request)
{
	return order_about(api, call, answer, RQ_STOP, request);
}

enum http_verdict http_forgo(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	return order_about(api, call, answer, RQ_GIVE_UP, request);
}

enum http_verdict http_delete(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request)
{
	return order_about(api, call, answer, RQ_DELETE, request);
}

/* ---- release ---- */

struct release {
	struct bytes key, reason, revision;
};

static const struct field release_members[] = {
	FIELD(struct release, key, FIELD_TEXT, true, 10000),
	FIELD(struct release, reason, FIELD_TEXT, false, REASON_MAX),
	FIELD(struct release, revision, FIELD_TEXT, false, REVISION_MAX),
};

/* The key of a branch that is shown so. */
struct wanted {
	uint64_t branch;
	struct bytes text;
	struct buf shown;
	struct bytes found;
	bool branch_there;
	bool twice; /* two keys look the same */
	bool failed;
};

static void look_among(struct wanted *w, const struct bytes *keys, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		buf_clear(&w->shown);
		lock_key_print(&w->shown, keys[i]);
		w->failed |= buf_error(&w->shown) != OK;
		if (!bytes_equal(buf_bytes(&w->shown), w->text))
			continue;
		w->twice |= w->found.len > 0 && !bytes_equal(w->found, keys[i]);
		w->found = keys[i];
	}
}

/* Those that were released, too: the same order again is no mistake. */
static void look_at(void *ctx, struct branch_view branch)
{
	struct wanted *w = ctx;

	if (branch.id != w->branch)
		return;
	w->branch_there = true;
	look_among(w, branch.lock_keys, branch.n_lock_keys);
	look_among(w, branch.released, branch.n_released);
}

/* *key is what the core wants, in the call's arena. Of what is not there any
 * more the text stands for it: the core knows what became of it. */
static bool find_key(const struct http_api *api, struct http_call *call,
		     struct http_answer *answer, uint64_t branch,
		     struct bytes *key)
{
	const struct door_port *port = api->port;
	struct wanted w = { .branch = branch, .text = *key };
	struct gtx_view gtx;
	int rc;

	buf_init(&w.shown, &call->arena->as_mem);
	rc = core_show(port->core(port->ctx), call->number,
		       port->now_ms(port->ctx), &gtx, look_at, &w);
	if (w.failed) {
		(void)http_no_memory(answer);
		return false;
	}
	if (w.twice)
		return body_refuse(
			call, answer, NULL, "key",
			"unambiguous: several lock keys of the branch are "
			"displayed as this text");
	if (rc == OK && w.branch_there && w.found.len == 0) {
		http_problem(
			answer, PROBLEM_NO_LOCK,
			"branch %.*s of transaction %.*s has no lock %.*s; "
			"see the branch's \"lock_keys\"",
			SHORT(call->vars[1]), SHORT(call->xid), SHORT(*key));
		return false;
	}
	if (w.found.len > 0)
		*key = w.found;
	return true;
}

static bool put_key(struct http_call *call, struct http_answer *answer,
		    struct bytes key, struct request *request)
{
	struct bytes *keys = arena_array(call->arena, 1, sizeof *keys);

	if (keys) {
		*keys = arena_bytes(call->arena, key);
		request->lock_keys = keys;
		request->n_lock_keys = 1;
		if (keys->data)
			return true;
	}
	(void)http_no_memory(answer);
	return false;
}

enum http_verdict http_release(const struct http_api *api,
			       struct http_call *call,
			       struct http_answer *answer,
			       struct request *request)
{
	struct release r = { .key = { 0 } };
	struct order order;
	bool dry_run;

	if (!http_about(api, call, answer, RQ_RELEASE, request) ||
	    !order_query(call, answer, &dry_run) ||
	    !body_read(call, answer, release_members,
		       ARRAY_LEN(release_members), &r))
		return HTTP_ANSWERED;
	order = (struct order){ r.reason, r.revision };
	if (!order_take(call, answer, &order, request) ||
	    !find_key(api, call, answer, request->branch, &r.key) ||
	    !put_key(call, answer, r.key, request))
		return HTTP_ANSWERED;
	return HTTP_ASKED;
}
