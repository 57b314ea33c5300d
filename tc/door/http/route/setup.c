#include "tc/door/http/routes.h"

#include "tc/door/unlisted.h"

/*
 * GET /api/v1/setup: the settings that `treaty doctor` judges.
 */

static void put_target(void *json, struct bytes entry)
{
	json_text(json, NULL, entry);
}

enum http_verdict http_setup(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	const struct door_port *port = api->port;
	struct json j = http_answer_json(answer, 200);

	(void)request;
	json_object(&j, NULL);
	json_bool(&j, "agents_auth_required", api->agents_must_sign);
	json_bool(&j, "has_webhook", port->has_webhook);
	json_array(&j, "unmatched_receipt_targets");
	allow_list_unmatched_receipts(port->allow_list, put_target, &j);
	json_end(&j);
	json_array(&j, "targets_without_receipts");
	allow_list_without_receipts(port->allow_list, put_target, &j);
	json_end(&j);
	unlisted_put_json(&j, "unlisted_participants", port->unlisted,
			  port->allow_list, call->arena);
	json_end(&j);
	return HTTP_ANSWERED;
}
