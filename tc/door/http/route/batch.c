#include "tc/door/http/routes.h"

#include "base/credential.h"
#include "base/xid.h"
#include "tc/door/http/body.h"
#include "tc/door/http/bulk/action.h"
#include "tc/door/http/filter.h"
#include "tc/door/http/order.h"
#include "tc/door/http/reply.h"

/*
 * POST /api/v1/batch {"action","filter","limit","expect","reason"}: one action on up to
 * 1,000 matching transactions, with their results in the response. `expect` is the count
 * of a dry run; if another number matches now, nothing is done.
 *
 * The actions run one after another as ordinary requests, so each has its own audit
 * entry. Unlike a job's single entry, that is part of this route's released contract.
 */

#define BATCH_LIMIT 100
#define BATCH_MAX   1000
#define EACH_MS     100 /* added to the request's timeout, per transaction */
#define EXPECT_MAX  UINT32_MAX

static const struct field members[] = {
	FIELD(struct bulk_body, action, FIELD_TEXT, true, 20),
	FIELD(struct bulk_body, filter, FIELD_OBJECT, true, 0),
	FIELD(struct bulk_body, limit, FIELD_NUMBER, false, BATCH_MAX),
	FIELD(struct bulk_body, expect, FIELD_NUMBER, false, EXPECT_MAX),
	FIELD(struct bulk_body, reason, FIELD_TEXT, false, REASON_MAX),
};

/* In the call's arena. */
struct batch {
	struct request order;
	struct bulk_item *items;
	size_t n, room, next;
	size_t matched, done, refused;
	bool closing; /* the remaining actions are not started */
	struct buf text;
	struct json results;
};

/* What was not looked at before must be small, or meant. */
static bool check_filter(struct http_call *call, struct http_answer *answer,
			 const struct bulk_body *body,
			 const struct gtx_filter *f, bool dry_run)
{
	if (body->limit == 0)
		return body_refuse(call, answer, NULL, "limit",
				   "an integer from 1 to 1000");
	if (filter_is_any(f) && !dry_run && body->expect == UINT64_MAX)
		return body_refuse(
			call, answer, NULL, "expect",
			"given when the filter matches every transaction: "
			"use \"matched\" from a dry run");
	return true;
}

static bool each_gtx(void *ctx, struct gtx_view gtx)
{
	struct batch *b = ctx;

	REQUIRE(b->n < b->room);
	b->items[b->n++] = (struct bulk_item){ .number = gtx.number,
					       .revision = gtx.revision };
	return true;
}

static bool collect(const struct http_api *api, struct http_call *call,
		    struct http_answer *answer, struct batch *b,
		    struct gtx_filter *filter, const struct bulk_body *body)
{
	const struct door_port *port = api->port;
	const struct core *core = port->core(port->ctx);
	uint64_t now_ms = port->now_ms(port->ctx);

	b->matched = core_count(core, filter, now_ms);
	if (body->expect != UINT64_MAX && body->expect != b->matched) {
		http_problem(
			answer, PROBLEM_CHANGED,
			"the filter matches %zu transactions now, not %llu; "
			"nothing was done: count again with dry_run=1",
			b->matched, (unsigned long long)body->expect);
		return false;
	}
	filter->limit = (size_t)body->limit;
	b->room = b->matched < filter->limit ? b->matched : filter->limit;
	b->items = arena_array(call->arena, b->room + 1, sizeof *b->items);
	if (!b->items) {
		(void)http_no_memory(answer);
		return false;
	}
	filter->limit = b->room;
	if (b->room > 0)
		(void)core_list(core, filter, now_ms, each_gtx, b);
	return true;
}

static enum http_verdict end_batch(struct batch *b, struct http_answer *answer)
{
	struct json j = http_answer_json(answer, 200);

	json_end(&b->results);
	json_object(&j, NULL);
	json_number(&j, "matched", b->matched);
	json_number(&j, "done", b->done);
	json_number(&j, "refused", b->refused);
	json_bool(&j, "more", b->done + b->refused < b->matched);
	json_bool(&j, "dry_run", b->order.dry_run);
	json_raw(&j, "results", buf_bytes(&b->text));
	json_end(&j);
	if (buf_error(&b->text) != OK)
		answer->body.error = E_NOMEM;
	return HTTP_ANSWERED;
}

static struct bytes xid_of(const struct http_api *api, struct http_call *call,
			   uint64_t number)
{
	struct buf xid;

	buf_init(&xid, &call->arena->as_mem);
	xid_format(&xid, api->port->coordinator, number);
	return buf_error(&xid) == OK ? buf_bytes(&xid) : (struct bytes){ 0 };
}

static enum http_verdict ask_next(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer,
				  struct request *request)
{
	struct batch *b = call->work;

	if (b->next == b->n || b->closing)
		return end_batch(b, answer);
	*request = b->order;
	request->xid = xid_of(api, call, b->items[b->next].number);
	request->revision = b->items[b->next].revision;
	call->xid = request->xid;
	if (request->xid.len > 0)
		return HTTP_ASKED;
	/* No memory for a name: what was done is told all the same. */
	b->closing = true;
	return end_batch(b, answer);
}

static void put_result(struct batch *b, struct bytes xid,
		       const struct reply *reply)
{
	struct json *j = &b->results;
	bool known = reply->err == OK || reply->err == E_STATE ||
		     reply->err == E_CONFLICT;
	enum http_problem problem;

	json_object(j, NULL);
	json_text(j, "xid", xid);
	json_bool(j, "ok", reply->err == OK);
	if (known)
		json_text(j, "status",
			  bytes_of(gtx_status_name((int)reply->status)));
	else
		json_null(j, "status");
	if (reply->err != OK) {
		problem = http_problem_of(reply, PROBLEM_NO_TRANSACTION);
		json_text(j, "problem", bytes_of(http_problem_code(problem)));
		json_masked(j, "detail",
			    reply->text.len > 0
				    ? reply->text
				    : bytes_of(err_name(reply->err)));
	}
	json_end(j);
}

enum http_verdict http_batched(const struct http_api *api,
			       struct http_call *call,
			       const struct reply *reply,
			       struct http_answer *answer,
			       struct request *request)
{
	struct batch *b = call->work;

	REQUIRE(b && b->next < b->n);
	b->next++;
	b->done += reply->err == OK;
	b->refused += reply->err != OK;
	b->closing = reply->err == E_CLOSED;
	put_result(b, call->xid, reply);
	return ask_next(api, call, answer, request);
}

void http_batch_give_up(const struct http_call *call,
			struct http_answer *answer)
{
	const struct batch *b = call->work;

	REQUIRE(b);
	http_problem(answer, PROBLEM_OUTCOME_UNKNOWN,
		     "the batch timed out: %zu done, %zu refused, outcome "
		     "unknown for %.*s, %zu not started; the audit log "
		     "lists the completed actions",
		     b->done, b->refused, SHORT(call->xid),
		     b->n - b->next - (b->next < b->n));
}

enum http_verdict http_batch(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	struct bulk_body body = { .limit = BATCH_LIMIT,
				  .expect = UINT64_MAX,
				  .verbatim = true };
	struct batch *b = arena_alloc(call->arena, sizeof *b);
	struct gtx_filter filter;

	if (!b)
		return http_no_memory(answer);
	*b = (struct batch){ .n = 0 };
	if (!order_query(call, answer, &b->order.dry_run) ||
	    !body_read(call, answer, members, ARRAY_LEN(members), &body) ||
	    !bulk_body_take(api, call, answer, &body, &filter, &b->order) ||
	    !check_filter(call, answer, &body, &filter, b->order.dry_run) ||
	    !collect(api, call, answer, b, &filter, &body))
		return HTTP_ANSWERED;
	buf_init(&b->text, &call->arena->as_mem);
	json_init(&b->results, &b->text);
	json_array(&b->results, NULL);
	call->work = b;
	call->wait_ms = b->n * EACH_MS;
	return ask_next(api, call, answer, request);
}
