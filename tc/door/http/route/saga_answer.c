#include "tc/door/http/routes.h"

#include "tc/door/http/order.h"
#include "tc/door/http/transaction.h"

/*
 * The answer to a step of a saga that waits for one. Anybody who may begin
 * transactions may give it: services, too. Who did stands in the audit log.
 *
 *   POST /api/v1/sagas/{}/complete  {"step" | "task", "result",
 *                                    "reason","revision"}
 *   POST /api/v1/sagas/{}/refuse    {"step" | "task", "error",
 *                                    "reason","revision"}
 */

#define ERROR_MAX 255

struct said {
	struct bytes step, result, error, reason, revision;
	uint64_t task;
};

static const struct field complete_members[] = {
	FIELD(struct said, step, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct said, task, FIELD_NUMBER, false, TASK_ALL - 1),
	FIELD(struct said, result, FIELD_ANY, false, 0),
	FIELD(struct said, reason, FIELD_TEXT, false, REASON_MAX),
	FIELD(struct said, revision, FIELD_TEXT, false, REVISION_MAX),
};

static const struct field refuse_members[] = {
	FIELD(struct said, step, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct said, task, FIELD_NUMBER, false, TASK_ALL - 1),
	FIELD(struct said, error, FIELD_TEXT, false, ERROR_MAX),
	FIELD(struct said, reason, FIELD_TEXT, false, REASON_MAX),
	FIELD(struct said, revision, FIELD_TEXT, false, REVISION_MAX),
};

static enum http_verdict take(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      const struct field *members, size_t n,
			      struct request *request)
{
	struct said s = { .task = TASK_ALL };
	struct order order;
	bool dry_run;

	if (!http_about(api, call, answer, RQ_SAGA_MOVE, request) ||
	    !order_query(call, answer, &dry_run) ||
	    !body_read(call, answer, members, n, &s))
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
	return HTTP_ASKED;
}

enum http_verdict http_saga_complete(const struct http_api *api,
				     struct http_call *call,
				     struct http_answer *answer,
				     struct request *request)
{
	enum http_verdict v = take(api, call, answer, complete_members,
				   ARRAY_LEN(complete_members), request);

	request->move = MOVE_COMPLETE;
	return v;
}

enum http_verdict http_saga_refuse(const struct http_api *api,
				   struct http_call *call,
				   struct http_answer *answer,
				   struct request *request)
{
	enum http_verdict v = take(api, call, answer, refuse_members,
				   ARRAY_LEN(refuse_members), request);

	request->move = MOVE_REFUSE;
	return v;
}
