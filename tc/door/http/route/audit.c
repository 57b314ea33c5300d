#include "tc/door/http/routes.h"

#include "tc/door/http/find/audit_page.h"
#include "tc/door/http/query.h"
#include "tc/door/http/value.h"

/*
 * GET /api/v1/audit: what people and programs that operate did, newest first. `next` is
 * the cursor for `before`; `log.since` says how far back the log reaches.
 */

struct audit_request {
	struct audit_filter filter;
	uint64_t wall_ms;
};

static const char *take_audit_param(void *ctx, struct target_param p)
{
	struct audit_request *r = ctx;
	const char *want;
	bool known;

	if (bytes_equal(p.name, BYTES("before")))
		return http_number(p.value, INT64_MAX, &r->filter.before)
			       ? NULL
			       : QUERY_AFTER_WANTED;
	if (bytes_equal(p.name, BYTES("limit")))
		return query_limit(p.value, &r->filter.limit)
			       ? NULL
			       : QUERY_LIMIT_WANTED;
	want = audit_page_take(&r->filter, p, r->wall_ms, &known);
	return known ? want : "one of " AUDIT_FILTER_NAMES ", before, limit";
}

enum http_verdict http_audit(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	struct audit_request r = { .filter.limit = QUERY_LIMIT,
				   .wall_ms = query_now(api, call) };
	uint64_t reach = 0;
	struct page_end end;
	struct json j;
	int rc;

	(void)request;
	r.filter.transactions_only =
		!auth_allows(&call->actor, ACTION_ADMINISTER);
	if (!query_read(call, answer, take_audit_param, &r))
		return HTTP_ANSWERED;
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_array(&j, "audit");
	rc = audit_page_read(api->port, &r.filter, &j, &end);
	if (rc == OK)
		rc = page_read_reach(api->port, PAGE_OF_AUDIT_LOG, &reach);
	if (rc != OK)
		return page_answered(api, answer, rc);
	json_end(&j);
	page_put_end(&j, &end, r.filter.limit);
	page_put_reach(&j, PAGE_OF_AUDIT_LOG, reach);
	json_end(&j);
	return HTTP_ANSWERED;
}
