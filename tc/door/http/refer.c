#include "tc/door/http/refer.h"

#include "tc/door/http/base_path.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/routes.h"

static void reply_retry_later(struct http_answer *answer, const char *why)
{
	http_problem(answer, PROBLEM_CLOSING, "%s; retry in a moment", why);
	answer->retry_after_s = 1;
}

/* The leader may advertise a URL that already has the base path. */
static struct bytes target_at_leader(const struct http_api *api,
				     struct http_call *call, const char *leader)
{
	size_t len = strlen(leader), n = api->base_path.len;

	if (n == 0 || len < n + strlen("http://a") ||
	    memcmp(leader + len - n, api->base_path.data, n) != 0)
		return call->target;
	return base_path_strip(call->arena, api->base_path, call->target);
}

bool http_refer(const struct http_api *api, struct http_call *call,
		struct http_answer *answer)
{
	struct door_lead lead = door_lead(api->port);
	struct bytes target;
	struct buf location;
	struct json j;

	if (call->route->here)
		return true;
	if (!lead.http) {
		reply_retry_later(
			answer,
			"this coordinator is a standby and does not know the "
			"leader yet");
		return false;
	}
	buf_init(&location, &call->arena->as_mem);
	target = target_at_leader(api, call, lead.http);
	buf_put_text(&location, lead.http);
	buf_put(&location, target);
	if (!target.data || buf_error(&location) != OK) {
		(void)http_no_memory(answer);
		return false;
	}
	j = http_answer_json(answer, 307);
	json_object(&j, NULL);
	json_text(&j, "leader", bytes_of(lead.http));
	json_end(&j);
	answer->location = buf_text(&location);
	return false;
}

void http_doubt(const struct http_api *api, const struct http_call *call,
		struct http_answer *answer)
{
	struct door_lead lead;

	if (!api->port->lead || call->route->here ||
	    call->route->action == ACTION_PROBE)
		return;
	lead = door_lead(api->port);
	if (!lead.ours || !lead.sure)
		reply_retry_later(
			answer,
			"this coordinator could not renew its leader lease "
			"in time, probably because the database is not "
			"responding; no data is lost");
}
