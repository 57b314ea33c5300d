#include "tc/door/http/routes.h"

#include "base/credential.h"
#include "tc/door/http/query.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"
#include "tc/door/keyless.h"
#include "tc/door/unlisted.h"

/*
 * GET /healthz, /readyz, /metrics, /api/v1/stats, /api/v1/trend,
 * /api/v1/incidents, /api/v1/unfinished: is it up, and what does it do?
 */

enum http_verdict http_health(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request)
{
	struct json j = http_answer_json(answer, 200);

	(void)api;
	(void)call;
	(void)request;
	json_object(&j, NULL);
	json_text(&j, "status", BYTES("ok"));
	json_end(&j);
	return HTTP_ANSWERED;
}

/* Other parameters are ignored, since some probers add their own. */
static const char *take_standby_flag(void *ctx, struct target_param p)
{
	if (!bytes_equal(p.name, BYTES("standby")) || http_flag(p.value, ctx))
		return NULL;
	return QUERY_FLAG_WANTED;
}

enum http_verdict http_ready(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	enum host_state state = api->port->state(api->port->ctx);
	struct door_lead lead = door_lead(api->port);
	bool standby_counts = false;

	if (!query_read(call, answer, take_standby_flag, &standby_counts))
		return HTTP_ANSWERED;
	/* Also of a standby that is taking over. */
	if (state == HOST_LOADING) {
		http_problem(answer, PROBLEM_CLOSING, HTTP_LOADING);
		return HTTP_ANSWERED;
	}
	/* A standby that knows the leader has read the store, and can redirect. */
	if (standby_counts && !lead.ours) {
		if (lead.http)
			return http_health(api, call, answer, request);
		http_problem(
			answer, PROBLEM_CLOSING,
			"this coordinator is a standby and does not know the leader yet");
		return HTTP_ANSWERED;
	}
	if (!lead.ours || !lead.sure) {
		http_problem(
			answer, PROBLEM_CLOSING,
			lead.ours
				? "this coordinator could not renew its leader lease "
				  "in time"
				: "this coordinator is a standby; another node is the "
				  "leader");
		return HTTP_ANSWERED;
	}
	if (state == HOST_DRAINING) {
		http_problem(answer, PROBLEM_CLOSING,
			     "the coordinator is shutting down; send new "
			     "transactions to another node, or wait for the "
			     "restart");
		return HTTP_ANSWERED;
	}
	return http_health(api, call, answer, request);
}

struct drain_list {
	struct json *j;
	const struct core *core;
	size_t n;
};

static void put_drain(void *ctx, const struct drain_view *v)
{
	struct drain_list *list = ctx;

	if (list->n++ == 0)
		json_array(list->j, "drains");
	json_object(list->j, NULL);
	json_masked(list->j, "resource", v->resource);
	view_database(list->j, core_database(list->core, v->resource));
	json_number(list->j, "age_ms", v->age_ms);
	if (v->role.len > 0) {
		json_text(list->j, "role", v->role);
		json_number(list->j, "pid", v->pid);
		json_text(list->j, "process", v->process);
	}
	json_end(list->j);
}

enum http_verdict http_stats(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	const struct door_port *port = api->port;
	struct core_stats core = core_stats(port->core(port->ctx));
	struct store_stats store = store_stats(port->store(port->ctx));
	struct door_stats caller = port->door_stats(port->ctx, DOOR_CALLER);
	struct json j = http_answer_json(answer, 200);
	struct drain_list drains = { &j, port->core(port->ctx), 0 };

	(void)call;
	(void)request;
	json_object(&j, NULL);
	json_text(&j, "version", bytes_of(api->version));
	json_text(&j, "coordinator", port->coordinator);
	json_text(&j, "state", bytes_of(view_state(port->state(port->ctx))));
	json_number(&j, "uptime_ms", port->now_ms(port->ctx) - api->began_ms);
	view_core_stats(&j, "core", &core);
	view_store_stats(&j, "store", &store);
	view_caller_stats(&j, "caller", &caller);
	json_bool(&j, "held", core_hold(port->core(port->ctx)).on);
	json_bool(&j, "group", port->group != NULL);
	core_drains(drains.core, port->now_ms(port->ctx), put_drain, &drains);
	if (drains.n > 0)
		json_end(&j);
	if (port->registry)
		port->registry(port->ctx, &j);
	json_end(&j);
	return HTTP_ANSWERED;
}

enum http_verdict http_metrics(const struct http_api *api,
			       struct http_call *call,
			       struct http_answer *answer,
			       struct request *request)
{
	(void)call;
	(void)request;
	buf_clear(&answer->body);
	answer->status = 200;
	answer->type = "text/plain; version=0.0.4; charset=utf-8";
	api->port->metrics(api->port->ctx, &answer->body);
	return HTTP_ANSWERED;
}

enum http_verdict http_trend(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	struct json j = http_answer_json(answer, 200);

	(void)call;
	(void)request;
	api->port->trend(api->port->ctx, j.out);
	return HTTP_ANSWERED;
}

enum http_verdict http_incidents(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer,
				 struct request *request)
{
	struct json j = http_answer_json(answer, 200);

	(void)call;
	(void)request;
	api->port->incidents(api->port->ctx, j.out);
	return HTTP_ANSWERED;
}

struct orphaned_list {
	struct json *j;
	const struct door_port *port;
};

static void put_orphaned(void *ctx, struct orphaned_view v)
{
	const struct orphaned_list *list = ctx;
	uint64_t wall_ms = list->port->wall_ms(list->port->ctx);

	json_object(list->j, NULL);
	if (v.captured.len > 0) {
		json_text(list->j, "xid", v.captured);
		json_text(list->j, "branch", BYTES("0"));
	} else {
		view_xid(list->j, "xid", list->port->coordinator, v.gtx);
		json_id(list->j, "branch", v.branch);
	}
	json_text(list->j, "mode", v.captured.len ? BYTES("AT") : BYTES("XA"));
	json_masked(list->j, "resource", v.resource);
	if (v.reason)
		json_text(list->j, "reason", bytes_of(v.reason));
	json_number(list->j, "age_ms",
		    wall_ms > v.since_wall_ms ? wall_ms - v.since_wall_ms : 0);
	json_end(list->j);
}

enum http_verdict http_unfinished(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer,
				  struct request *request)
{
	const struct door_port *port = api->port;
	struct json j = http_answer_json(answer, 200);
	struct orphaned_list list = { &j, port };
	struct core_census census;

	(void)call;
	(void)request;
	core_census(port->core(port->ctx), port->wall_ms(port->ctx), &census);
	json_object(&j, NULL);
	view_census(&j, &census);
	json_array(&j, "orphaned_branches");
	(void)core_orphaned(port->core(port->ctx), port->now_ms(port->ctx),
			    put_orphaned, &list);
	json_end(&j);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* ---- GET /api/v1/setup: the settings that `treaty doctor` judges ---- */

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
	keyless_put_json(&j, port);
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
