#include "tc/door/http/routes.h"

#include "tc/door/http/order.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/view.h"

/*
 * The hold after a restore (tc/core/hold.h):
 *
 *   GET  /api/v1/hold
 *   POST /api/v1/hold/release   {"reason"}
 *
 * GET /api/v1/transactions?in_doubt=true lists what it holds.
 */

static struct json put_hold(const struct http_api *api,
			    struct http_answer *answer)
{
	struct hold_view hold = core_hold(api->port->core(api->port->ctx));
	struct json j = http_answer_json(answer, 200);

	json_object(&j, NULL);
	json_bool(&j, "held", hold.on);
	view_when(&j, "since", hold.since_wall_ms);
	view_when(&j, "backup_taken", hold.backup_wall_ms);
	view_when(&j, "last_released", hold.released_wall_ms);
	json_number(&j, "in_doubt", hold.in_doubt);
	return j;
}

enum http_verdict http_hold(const struct http_api *api, struct http_call *call,
			    struct http_answer *answer, struct request *request)
{
	struct json j = put_hold(api, answer);

	(void)call;
	(void)request;
	json_end(&j);
	return HTTP_ANSWERED;
}

static const struct field members[] = {
	FIELD(struct order, reason, FIELD_TEXT, false, REASON_MAX),
};

enum http_verdict http_hold_release(const struct http_api *api,
				    struct http_call *call,
				    struct http_answer *answer,
				    struct request *request)
{
	struct order order = { .reason = { 0 } };

	(void)api;
	*request = (struct request){ .type = RQ_END_HOLD };
	return body_read(call, answer, members, ARRAY_LEN(members), &order) &&
			       order_take(call, answer, &order, request)
		       ? HTTP_ASKED
		       : HTTP_ANSWERED;
}

enum http_verdict http_hold_released(const struct http_api *api,
				     struct http_call *call,
				     const struct reply *reply,
				     struct http_answer *answer,
				     struct request *request)
{
	struct json j;

	(void)request;
	if (reply->err != OK) {
		http_refuse(api, call, reply, answer);
		return HTTP_ANSWERED;
	}
	j = put_hold(api, answer);
	json_raw(&j, "change", reply->change);
	json_end(&j);
	return HTTP_ANSWERED;
}
