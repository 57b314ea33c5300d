#include "tc/door/http/transaction.h"

#include "base/xid.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/value.h"

bool http_which(const struct http_api *api, struct http_call *call,
		struct http_answer *answer)
{
	struct bytes text = http_trim(call->vars[0]), coordinator;
	struct buf xid;

	if (http_number(text, INT64_MAX, &call->number) && call->number > 0) {
		coordinator = api->port->coordinator;
	} else if (xid_parse(text, &coordinator, &call->number) != OK) {
		http_problem(
			answer, PROBLEM_BAD_REQUEST,
			"\"%.*s\" is not an xid; an xid looks like "
			"%.*s:2718281828000000001, and the number alone is "
			"also accepted",
			SHORT(text), SHORT(api->port->coordinator));
		return false;
	}
	if (!bytes_equal(coordinator, api->port->coordinator)) {
		http_problem(
			answer, PROBLEM_NO_TRANSACTION,
			"transaction %.*s belongs to the coordinator %.*s, "
			"but this is %.*s; send the request to the owning "
			"coordinator",
			SHORT(text), SHORT(coordinator),
			SHORT(api->port->coordinator));
		return false;
	}
	buf_init(&xid, &call->arena->as_mem);
	xid_format(&xid, coordinator, call->number);
	call->xid = buf_bytes(&xid);
	answer->xid = call->xid;
	if (buf_error(&xid) == OK)
		return true;
	(void)http_no_memory(answer);
	return false;
}

bool http_about(const struct http_api *api, struct http_call *call,
		struct http_answer *answer, enum request_type type,
		struct request *request)
{
	*request = (struct request){ .type = type };
	if (!http_which(api, call, answer))
		return false;
	request->xid = call->xid;
	if (call->vars[1].len == 0)
		return true;
	if (!http_number(call->vars[1], UINT64_MAX, &request->branch) ||
	    request->branch == 0) {
		http_problem(answer, PROBLEM_BAD_REQUEST,
			     "\"%.*s\" is not a branch id; expected a number",
			     SHORT(call->vars[1]));
		return false;
	}
	return true;
}

static void no_branch(void *ctx, struct branch_view branch)
{
	(void)ctx;
	(void)branch;
}

int http_look(const struct http_api *api, const struct http_call *call,
	      struct gtx_view *gtx)
{
	const struct door_port *port = api->port;

	return core_show(port->core(port->ctx), call->number,
			 port->now_ms(port->ctx), gtx, no_branch, NULL);
}
