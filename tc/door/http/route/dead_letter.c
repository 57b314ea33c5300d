#include "tc/door/http/routes.h"

#include "tc/door/http/query.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"

/*
 * Dead letters: deliveries that were refused, or given up after their last
 * attempt. They stay until somebody has them tried again.
 *
 *   GET  /api/v1/dead-letters?after&limit
 *   POST /api/v1/dead-letters/{xid}/{branch}/replay|give-up
 *                                                {"reason","revision"}
 *
 * A page ends with the transaction that fills it, so it may be a little longer
 * than asked for, and after so many transactions that were looked at.
 */

struct page {
	const struct http_api *api;
	struct json *json;
	struct gtx_view gtx; /* whose branches are looked at */
	uint64_t now_ms;
	uint64_t after;
	size_t limit, given, seen;
	uint64_t last;
	bool more;
	int rc;
};

static bool is_dead(const struct branch_view *b)
{
	return b->mode == MODE_MSG &&
	       (b->status == BRANCH_COMMIT_UNRETRYABLE ||
		(b->status == BRANCH_STOP_RETRY && !b->stopped));
}

static void each_branch(void *ctx, struct branch_view branch)
{
	struct page *page = ctx;
	struct bytes coordinator = page->api->port->coordinator;

	if (!is_dead(&branch))
		return;
	json_object(page->json, NULL);
	view_xid(page->json, "xid", coordinator, page->gtx.number);
	json_id(page->json, "branch", branch.id);
	json_text(page->json, "name", page->gtx.name);
	json_text(page->json, "application", page->gtx.application);
	json_text_or_null(page->json, "business_key", page->gtx.business_key);
	view_when(page->json, "began_at", page->gtx.began_wall_ms);
	view_letter(page->json, &branch);
	json_end(page->json);
	page->given++;
}

static bool each_gtx(void *ctx, struct gtx_view gtx)
{
	struct page *page = ctx;
	const struct door_port *port = page->api->port;
	struct gtx_view again;

	if (page->given >= page->limit || page->seen == QUERY_SCAN_MAX) {
		page->more = true;
		return false;
	}
	page->seen++;
	page->last = gtx.number;
	page->gtx = gtx;
	page->rc = core_show(port->core(port->ctx), gtx.number, page->now_ms,
			     &again, each_branch, page);
	return page->rc == OK;
}

static const char *take(void *ctx, struct target_param p)
{
	struct page *page = ctx;

	if (bytes_equal(p.name, BYTES("after")))
		return http_number(p.value, INT64_MAX, &page->after)
			       ? NULL
			       : QUERY_AFTER_WANTED;
	if (bytes_equal(p.name, BYTES("limit")))
		return query_limit(p.value, &page->limit) ? NULL
							  : QUERY_LIMIT_WANTED;
	return "after or limit";
}

enum http_verdict http_letters(const struct http_api *api,
			       struct http_call *call,
			       struct http_answer *answer,
			       struct request *request)
{
	const struct door_port *port = api->port;
	struct gtx_filter filter = { .kinds = 1u << KIND_PLAIN |
					      1u << KIND_MESSAGE,
				     .status = -1,
				     .limit = QUERY_SCAN_MAX + 1 };
	struct page page = { .api = api,
			     .now_ms = port->now_ms(port->ctx),
			     .limit = QUERY_LIMIT };
	struct json j;

	(void)request;
	if (!query_read(call, answer, take, &page))
		return HTTP_ANSWERED;
	filter.after = page.after;
	j = http_answer_json(answer, 200);
	page.json = &j;
	json_object(&j, NULL);
	json_array(&j, "dead_letters");
	(void)core_list(port->core(port->ctx), &filter, page.now_ms, each_gtx,
			&page);
	json_end(&j);
	if (page.more)
		json_id(&j, "next", page.last);
	else
		json_null(&j, "next");
	json_end(&j);
	return page.rc == OK ? HTTP_ANSWERED : http_no_memory(answer);
}

/* ---- replay ---- */

struct found {
	uint64_t id;
	bool dead;
};

static void look_at(void *ctx, struct branch_view branch)
{
	struct found *found = ctx;

	if (branch.id == found->id)
		found->dead = is_dead(&branch) || branch.given_up;
}

/* An order about a branch that is no dead letter is refused. */
static enum http_verdict only_dead(const struct http_api *api,
				   struct http_call *call,
				   struct http_answer *answer,
				   const struct request *request)
{
	const struct door_port *port = api->port;
	struct found found = { request->branch, false };
	struct gtx_view gtx;
	int rc = core_show(port->core(port->ctx), call->number,
			   port->now_ms(port->ctx), &gtx, look_at, &found);

	/* The core says why there is none, or that it has changed. */
	if (found.dead || rc != OK ||
	    (request->revision && request->revision != gtx.revision))
		return HTTP_ASKED;
	http_problem(answer, PROBLEM_NO_BRANCH,
		     "branch %.*s of transaction %.*s is not a dead "
		     "letter: it was delivered or force-completed, or is "
		     "still being retried",
		     SHORT(call->vars[1]), SHORT(call->xid));
	return HTTP_ANSWERED;
}

enum http_verdict http_letter_replay(const struct http_api *api,
				     struct http_call *call,
				     struct http_answer *answer,
				     struct request *request)
{
	enum http_verdict v = http_retry(api, call, answer, request);

	request->replay = true;
	return v == HTTP_ASKED ? only_dead(api, call, answer, request) : v;
}

enum http_verdict http_letter_forgo(const struct http_api *api,
				    struct http_call *call,
				    struct http_answer *answer,
				    struct request *request)
{
	enum http_verdict v = http_forgo(api, call, answer, request);

	return v == HTTP_ASKED ? only_dead(api, call, answer, request) : v;
}
