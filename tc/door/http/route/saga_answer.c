#include "tc/door/http/routes.h"

#include "base/xid.h"
#include "tc/door/http/authorize.h"
#include "tc/door/http/order.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/transaction.h"

/*
 * The answer to a step of a saga that waits for one. The saga's owner, a
 * back office or an operator may give it. Who did stands in the audit log.
 *
 *   POST /api/v1/sagas/{}/complete  {"step" | "task", "result",
 *                                    "reason","revision"}
 *   POST /api/v1/sagas/{}/refuse    {"step" | "task", "error",
 *                                    "reason","revision"}
 *   POST /api/v1/sagas/complete, refuse
 *                                   the same with "business_key" and "machine"
 */

#define ERROR_MAX   255
#define KEY_MEMBERS 2 /* the last ones; only without an xid */

struct step_answer {
	struct bytes step, result, error, reason, revision;
	struct bytes business_key, machine;
	uint64_t task;
};

static const struct field complete_members[] = {
	FIELD(struct step_answer, step, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct step_answer, task, FIELD_NUMBER, false, TASK_ALL - 1),
	FIELD(struct step_answer, result, FIELD_ANY, false, 0),
	FIELD(struct step_answer, reason, FIELD_TEXT, false, REASON_MAX),
	FIELD(struct step_answer, revision, FIELD_TEXT, false, REVISION_MAX),
	FIELD(struct step_answer, business_key, FIELD_TEXT, true, TEXT_MAX),
	FIELD(struct step_answer, machine, FIELD_TEXT, false, TEXT_MAX),
};

static const struct field refuse_members[] = {
	FIELD(struct step_answer, step, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct step_answer, task, FIELD_NUMBER, false, TASK_ALL - 1),
	FIELD(struct step_answer, error, FIELD_TEXT, false, ERROR_MAX),
	FIELD(struct step_answer, reason, FIELD_TEXT, false, REASON_MAX),
	FIELD(struct step_answer, revision, FIELD_TEXT, false, REVISION_MAX),
	FIELD(struct step_answer, business_key, FIELD_TEXT, true, TEXT_MAX),
	FIELD(struct step_answer, machine, FIELD_TEXT, false, TEXT_MAX),
};

/* As http_which(), for the saga with that key. */
static bool find_by_key(const struct http_api *api, struct http_call *call,
			struct http_answer *answer, const struct step_answer *s,
			struct request *request)
{
	const struct saga_search search = {
		.business_key = s->business_key,
		.machine = s->machine,
		.own_only = http_reach(call) != REACH_ALL,
		.owner = call->actor.name,
		.answer = request,
	};
	const char *why;
	uint64_t number;
	struct buf xid;
	int rc = core_saga_by_key(api->port->core(api->port->ctx), &search,
				  &number, &why);

	if (rc != OK) {
		http_problem(answer,
			     rc == E_NOTFOUND ? PROBLEM_NO_TRANSACTION
					      : PROBLEM_WRONG_STATE,
			     "business key \"%.*s\": %s",
			     SHORT(s->business_key), why);
		return false;
	}
	if (s->machine.len == 0)
		request->business_key = search.business_key;
	buf_init(&xid, &call->arena->as_mem);
	xid_format(&xid, api->port->coordinator, number);
	if (buf_error(&xid) != OK) {
		(void)http_no_memory(answer);
		return false;
	}
	call->vars[0] = buf_bytes(&xid);
	return http_which(api, call, answer);
}

static enum http_verdict parse_step_answer(const struct http_api *api,
					   struct http_call *call,
					   struct http_answer *answer,
					   enum saga_move move,
					   const struct field *members,
					   size_t n, struct request *request)
{
	struct step_answer s = { .task = TASK_ALL };
	bool by_key = call->vars[0].len == 0, dry_run;
	struct order order;

	*request = (struct request){ .type = RQ_SAGA_MOVE, .move = move };
	if ((!by_key && !http_which(api, call, answer)) ||
	    !order_query(call, answer, &dry_run) ||
	    !body_read(call, answer, members, by_key ? n : n - KEY_MEMBERS, &s))
		return HTTP_ANSWERED;
	if ((s.step.len > 0) == (s.task != TASK_ALL)) {
		(void)body_refuse(call, answer, NULL, "step",
				  "given, or else \"task\", but not both");
		return HTTP_ANSWERED;
	}
	order = (struct order){ s.reason, s.revision };
	if (!order_take_any(call, answer, &order, request))
		return HTTP_ANSWERED;
	request->name = s.step;
	request->task = (uint32_t)s.task;
	request->input = s.result;
	request->text = s.error;
	if (by_key && !find_by_key(api, call, answer, &s, request))
		return HTTP_ANSWERED;
	request->xid = call->xid;
	return HTTP_ASKED;
}

enum http_verdict http_saga_complete(const struct http_api *api,
				     struct http_call *call,
				     struct http_answer *answer,
				     struct request *request)
{
	return parse_step_answer(api, call, answer, MOVE_COMPLETE,
				 complete_members, ARRAY_LEN(complete_members),
				 request);
}

enum http_verdict http_saga_refuse(const struct http_api *api,
				   struct http_call *call,
				   struct http_answer *answer,
				   struct request *request)
{
	return parse_step_answer(api, call, answer, MOVE_REFUSE, refuse_members,
				 ARRAY_LEN(refuse_members), request);
}
