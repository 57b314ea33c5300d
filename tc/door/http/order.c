#include "tc/door/http/order.h"

#include "tc/door/http/authorize.h"
#include "tc/door/http/query.h"
#include "tc/door/http/transaction.h"
#include "tc/door/http/value.h"

static const struct field order_members[] = {
	FIELD(struct order, reason, FIELD_TEXT, false, REASON_MAX),
	FIELD(struct order, revision, FIELD_TEXT, false, REVISION_MAX),
};

static bool read_revision(struct bytes text, uint64_t *revision)
{
	return http_number(text, UINT64_MAX, revision) && *revision > 0;
}

static const char *take(void *ctx, struct target_param p)
{
	return bytes_equal(p.name, BYTES("dry_run")) && http_flag(p.value, ctx)
		       ? NULL
		       : "only dry_run=1; nothing was done";
}

bool order_query(const struct http_call *call, struct http_answer *answer,
		 bool *dry_run)
{
	*dry_run = false;
	return query_read(call, answer, take, dry_run);
}

/* A service may decide about its own, but not as an operator. */
static bool refuse_service(struct http_call *call, struct http_answer *answer)
{
	struct bytes who = http_actor(call);

	http_problem(answer, PROBLEM_FORBIDDEN,
		     "%.*s may not do this: a reason, a revision or "
		     "dry_run makes the request an operator action; a "
		     "service uses \"why\"",
		     SHORT(who));
	return false;
}

bool order_take(struct http_call *call, struct http_answer *answer,
		const struct order *order, struct request *request)
{
	if (!auth_allows(&call->actor, ACTION_OPERATE))
		return refuse_service(call, answer);
	if (!order_query(call, answer, &request->dry_run))
		return false;
	if (order->reason.len == 0 && !request->dry_run)
		return body_refuse(call, answer, NULL, "reason",
				   "given: it is recorded in the audit log");
	return order_take_any(call, answer, order, request);
}

bool order_take_any(struct http_call *call, struct http_answer *answer,
		    const struct order *order, struct request *request)
{
	if (!order_query(call, answer, &request->dry_run))
		return false;
	if (order->revision.data &&
	    !read_revision(order->revision, &request->revision))
		return body_refuse(
			call, answer, NULL, "revision",
			"the transaction's \"revision\" as you last read it: "
			"a number in a string");
	request->actor = http_actor(call);
	request->reason = order->reason;
	return true;
}

enum http_verdict order_about(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      enum request_type type, struct request *request)
{
	struct order order = { .reason = { 0 } };
	bool dry_run;

	return http_about(api, call, answer, type, request) &&
			       order_query(call, answer, &dry_run) &&
			       body_read(call, answer, order_members,
					 ARRAY_LEN(order_members), &order) &&
			       order_take(call, answer, &order, request)
		       ? HTTP_ASKED
		       : HTTP_ANSWERED;
}
