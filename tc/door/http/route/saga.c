#include "tc/door/http/routes.h"

#include "base/xid.h"
#include "tc/door/http/body.h"
#include "tc/door/http/content.h"
#include "tc/door/http/machine_urls.h"
#include "tc/door/http/order.h"
#include "tc/door/http/recipient.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/route/list.h"
#include "tc/door/http/route/show.h"
#include "tc/door/http/transaction.h"
#include "tc/door/http/view.h"

/*
 * Runs of sagas.
 *
 *   POST /api/v1/sagas             {"machine","version" | "definition",
 *                                   "business_key","input","deadline_ms",
 *                                   "headers","refused","receipt","application",
 *                                   "wait_ms"}
 *   GET  /api/v1/sagas             as transactions are listed
 *   GET  /api/v1/sagas/{}          with "run": data, path, calls
 *   POST /api/v1/sagas/{}/forward|compensate|skip
 *                                  {"reason","revision"}, and
 *                                  forward: "task","input"; skip: "task","result"
 */

/* ---- start ---- */

struct start {
	struct bytes machine, version, definition;
	struct bytes business_key, input, headers, refused, application;
	uint64_t deadline_ms, wait_ms;
	bool gives_no_receipt;
};

static const struct field start_members[] = {
	FIELD(struct start, machine, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct start, version, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct start, definition, FIELD_OBJECT, false, 0),
	FIELD(struct start, business_key, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct start, input, FIELD_OBJECT, false, 0),
	FIELD(struct start, headers, FIELD_OBJECT, false, 0),
	FIELD(struct start, refused, FIELD_LIST, false, 32),
	RECEIPT_FIELD(struct start, gives_no_receipt),
	FIELD(struct start, application, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct start, deadline_ms, FIELD_NUMBER, false, SPAN_MAX),
	FIELD(struct start, wait_ms, FIELD_NUMBER, false, WAIT_MAX),
};

static bool check_start(const struct http_api *api, struct http_call *call,
			struct http_answer *answer, const struct start *s)
{
	struct body_path definition = { NULL, "definition", 0 };

	if ((s->machine.len > 0) == (s->definition.len > 0))
		return body_refuse(
			call, answer, NULL, "machine",
			"given, or else \"definition\", but not both");
	if (s->version.len > 0 && s->machine.len == 0)
		return body_refuse(call, answer, NULL, "version",
				   "omitted: it applies only with \"machine\"");
	return s->definition.len == 0 ||
	       services_allowed(api, call, answer, &definition, s->definition);
}

enum http_verdict http_saga_start(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer,
				  struct request *request)
{
	struct start s = { .machine = { 0 } };
	struct recipient to = { .headers = { 0 } };
	struct bytes none;
	uint64_t content;

	if (!body_read(call, answer, start_members, ARRAY_LEN(start_members),
		       &s) ||
	    !check_start(api, call, answer, &s) ||
	    !http_content(call, answer, &content))
		return HTTP_ANSWERED;
	*request = (struct request){
		.type = RQ_SAGA_START,
		.name = s.machine,
		.version = s.version,
		.text = s.definition,
		.application = s.application,
		.business_key = s.business_key,
		.request_key = call->idempotency_key,
		.traceparent = call->traceparent,
		.content = content,
		.input = s.input,
		.gives_no_receipt = s.gives_no_receipt,
		.timeout_ms = s.deadline_ms,
		.wait_ms = s.wait_ms,
	};
	call->wait_ms = s.wait_ms;
	to.headers = s.headers;
	to.refused = s.refused;
	if (s.headers.len + s.refused.len > 0 &&
	    !recipient_urls(api, call, answer, NULL, &to, &none,
			    &request->participant))
		return HTTP_ANSWERED;
	return HTTP_ASKED;
}

/* What is wrong with a definition is told with its place in it, "$.steps[1]".
 * Nothing else that is told begins so. */
static bool is_definition(const struct reply *reply)
{
	return reply->err == E_INVALID && reply->text.len > 0 &&
	       reply->text.data[0] == '$';
}

enum http_verdict http_saga_started(const struct http_api *api,
				    struct http_call *call,
				    const struct reply *reply,
				    struct http_answer *answer,
				    struct request *request)
{
	const struct door_port *port = api->port;
	struct bytes coordinator;
	uint64_t number;
	struct json j;
	int rc = E_NOTFOUND;

	(void)request;
	if (is_definition(reply)) {
		http_problem(answer, PROBLEM_BAD_MACHINE, "%.*s",
			     (int)reply->text.len,
			     (const char *)reply->text.data);
		return HTTP_ANSWERED;
	}
	if (reply->err != OK) {
		http_refuse_as(call, reply, answer, PROBLEM_NO_MACHINE);
		return HTTP_ANSWERED;
	}
	j = http_put_where(answer, reply->existed ? 200 : 201, reply,
			   reply->xid);
	json_bool(&j, "existed", reply->existed);
	/* The core answers about a finished run only when its archive record is stored. */
	if (reply->existed && reply->detail.len == 0 &&
	    gtx_status_finished((int)reply->status) &&
	    xid_parse(reply->xid, &coordinator, &number) == OK)
		rc = store_archived_one(port->store(port->ctx), number,
					http_put_archived_run, &j);
	if (rc == E_NOTFOUND)
		http_put_run(&j, reply->detail);
	json_end(&j);
	if (rc == E_NOMEM)
		return http_no_memory(answer);
	if (rc != OK && rc != E_NOTFOUND)
		http_store_problem(api, answer, rc);
	return HTTP_ANSWERED;
}

/* ---- look ---- */

enum http_verdict http_saga_list(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer,
				 struct request *request)
{
	(void)request;
	if (!auth_allows(&call->actor, ACTION_READ))
		return http_list_own_sagas(api, call, answer);
	return http_list_kinds(api, call, answer, 1u << KIND_SAGA);
}

/* Of an unfinished one the core tells the run; of a finished one, the archive
 * does: http_show_kind(). A run's end is stored lazily, so the core is asked about a
 * tombstone too: its reply waits until the archive has the run. */
enum http_verdict http_saga_show(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer,
				 struct request *request)
{
	const struct door_port *port = api->port;
	enum gtx_status outcome;
	struct gtx_view gtx;

	if (!http_about(api, call, answer, RQ_SAGA_SHOW, request))
		return HTTP_ANSWERED;
	if (http_look(api, call, &gtx) == OK
		    ? gtx.kind == KIND_SAGA
		    : core_outcome(port->core(port->ctx), call->number,
				   &outcome) == OK)
		return HTTP_ASKED;
	return http_show_kind(api, call, answer, KIND_SAGA, NULL);
}

enum http_verdict http_saga_shown(const struct http_api *api,
				  struct http_call *call,
				  const struct reply *reply,
				  struct http_answer *answer,
				  struct request *request)
{
	struct gtx_view gtx;

	/* The run has ended while the reply waited. */
	if (reply->err == OK && http_look(api, call, &gtx) != OK)
		return http_saga_show(api, call, answer, request);
	if (reply->err == OK)
		return http_show_kind(api, call, answer, KIND_SAGA,
				      &reply->detail);
	if (reply->err == E_NOTFOUND || reply->err == E_STATE)
		return http_show_kind(api, call, answer, KIND_SAGA, NULL);
	return http_replied(api, call, reply, answer, request);
}

/* ---- move ---- */

struct move {
	uint64_t task;
	struct bytes reason, revision, input, result;
};

static const struct field forward_members[] = {
	FIELD(struct move, reason, FIELD_TEXT, false, REASON_MAX),
	FIELD(struct move, revision, FIELD_TEXT, false, REVISION_MAX),
	FIELD(struct move, task, FIELD_NUMBER, false, TASK_ALL - 1),
	FIELD(struct move, input, FIELD_ANY, false, 0),
};

static const struct field skip_members[] = {
	FIELD(struct move, reason, FIELD_TEXT, false, REASON_MAX),
	FIELD(struct move, revision, FIELD_TEXT, false, REVISION_MAX),
	FIELD(struct move, task, FIELD_NUMBER, false, TASK_ALL - 1),
	FIELD(struct move, result, FIELD_ANY, false, 0),
};

static enum http_verdict move(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request, enum saga_move way)
{
	const struct field *members =
		way == MOVE_SKIP ? skip_members : forward_members;
	struct move m = { .task = TASK_ALL };
	struct order order;
	bool dry_run;

	if (!http_about(api, call, answer, RQ_SAGA_MOVE, request) ||
	    !order_query(call, answer, &dry_run) ||
	    !body_read(call, answer, members, way == MOVE_COMPENSATE ? 2 : 4,
		       &m))
		return HTTP_ANSWERED;
	if (way == MOVE_FORWARD && (m.task == TASK_ALL) != (m.input.len == 0)) {
		(void)body_refuse(
			call, answer, NULL, m.input.len ? "task" : "input",
			"given: \"task\" and \"input\" are required together");
		return HTTP_ANSWERED;
	}
	order = (struct order){ m.reason, m.revision };
	if (!order_take(call, answer, &order, request))
		return HTTP_ANSWERED;
	request->move = way;
	request->task = (uint32_t)m.task;
	request->input = way == MOVE_SKIP ? m.result : m.input;
	return HTTP_ASKED;
}

enum http_verdict http_saga_forward(const struct http_api *api,
				    struct http_call *call,
				    struct http_answer *answer,
				    struct request *request)
{
	return move(api, call, answer, request, MOVE_FORWARD);
}

enum http_verdict http_saga_compensate(const struct http_api *api,
				       struct http_call *call,
				       struct http_answer *answer,
				       struct request *request)
{
	return move(api, call, answer, request, MOVE_COMPENSATE);
}

enum http_verdict http_saga_skip(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer,
				 struct request *request)
{
	return move(api, call, answer, request, MOVE_SKIP);
}

enum http_verdict http_saga_moved(const struct http_api *api,
				  struct http_call *call,
				  const struct reply *reply,
				  struct http_answer *answer,
				  struct request *request)
{
	struct gtx_view gtx;

	if (reply->err != E_NOTFOUND || http_look(api, call, &gtx) != OK)
		return http_replied(api, call, reply, answer, request);
	http_refuse_as(call, reply, answer, PROBLEM_NO_TASK);
	return HTTP_ANSWERED;
}
