#include "tc/door/http/routes.h"

#include "base/credential.h"
#include "base/log.h"
#include "base/xid.h"
#include "tc/door/http/body.h"
#include "tc/door/http/bulk/action.h"
#include "tc/door/http/filter.h"
#include "tc/door/http/order.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/view.h"

/*
 * POST /api/v1/batch {"action","filter","limit","expect","reason"}: one action on up to
 * 1,000 matching transactions, with their results in the response. `expect` is the count
 * of a dry run; if another number matches now, nothing is done.
 *
 * The actions and their one audit entry go into the same batch of the store, and the
 * response waits for that.
 */

#define BATCH_LIMIT 100
#define BATCH_MAX   1000
#define EXPECT_MAX  UINT32_MAX

static const struct field members[] = {
	FIELD(struct bulk_body, action, FIELD_TEXT, true, 20),
	FIELD(struct bulk_body, filter, FIELD_OBJECT, true, 0),
	FIELD(struct bulk_body, limit, FIELD_NUMBER, false, BATCH_MAX),
	FIELD(struct bulk_body, expect, FIELD_NUMBER, false, EXPECT_MAX),
	FIELD(struct bulk_body, reason, FIELD_TEXT, false, REASON_MAX),
};

struct batch {
	const struct bulk_action *action;
	struct request order;
	struct bulk_item *items; /* in the call's arena */
	size_t n, room;
	size_t matched, done, refused;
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

/* If the coordinator is stopping, the rest is not begun and gets no result. */
static void apply_batch(const struct door_port *port, struct arena *arena,
			struct batch *b)
{
	int rc = OK;

	for (size_t i = 0; i < b->n && rc != E_CLOSED; i++) {
		struct bulk_item *item = &b->items[i];

		rc = bulk_apply(port, arena, &b->order, item);
		if (rc != OK) {
			item->outcome = BULK_REFUSED;
			item->err = rc;
		}
		b->done += item->outcome != BULK_REFUSED;
		b->refused += item->outcome == BULK_REFUSED;
	}
}

/* OK or E_CLOSED. Without memory the entry has no detail. */
static int audit_batch(const struct door_port *port, struct arena *arena,
		       const struct batch *b, struct bytes filter)
{
	struct effect fx = { .type = FX_AUDIT, .forced = true };
	struct buf detail, sentence, xid;
	struct json j;

	buf_init(&xid, &arena->as_mem);
	if (b->n == 1)
		xid_format(&xid, port->coordinator, b->items[0].number);
	buf_init(&sentence, &arena->as_mem);
	buf_printf(&sentence, "batch: %zu done, %zu refused", b->done,
		   b->refused);
	buf_init(&detail, &arena->as_mem);
	json_init(&j, &detail);
	json_object(&j, NULL);
	json_raw(&j, "filter", filter);
	json_number(&j, "matched", b->matched);
	json_number(&j, "done", b->done);
	json_number(&j, "refused", b->refused);
	json_array(&j, "changes");
	json_text(&j, NULL, bytes_of(buf_text(&sentence)));
	json_end(&j);
	json_end(&j);
	fx.audit = (struct audit){
		.wall_ms = port->wall_ms(port->ctx),
		.actor = b->order.actor,
		.action = bytes_of(b->action->audit_name),
		.xid = bytes_of(buf_text(&xid)),
		.reason = b->order.reason,
		.detail = bytes_of(buf_text(&detail)),
		.err = b->done > 0 ? OK : b->items[0].err,
	};
	LOG_INFO("batch applied", LOG_S("action", b->action->name),
		 LOG_U("done", b->done), LOG_U("refused", b->refused),
		 LOG_B("actor", b->order.actor),
		 LOG_B("reason", b->order.reason));
	return port->keep(port->ctx, &fx, 1);
}

static void put_result(struct json *j, struct bytes coordinator,
		       const struct batch *b, const struct bulk_item *item)
{
	json_object(j, NULL);
	view_xid(j, "xid", coordinator, item->number);
	json_bool(j, "ok", item->outcome != BULK_REFUSED);
	if (item->has_status)
		json_text(j, "status",
			  bytes_of(gtx_status_name((int)item->status)));
	else
		json_null(j, "status");
	if (item->outcome == BULK_REFUSED) {
		json_text(j, "problem",
			  bytes_of(bulk_problem_code(b->order.type, item)));
		json_masked(j, "detail",
			    item->detail.len > 0
				    ? item->detail
				    : bytes_of(err_name(item->err)));
	}
	json_end(j);
}

enum http_verdict http_batch(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	struct bulk_body body = { .limit = BATCH_LIMIT,
				  .expect = UINT64_MAX,
				  .verbatim = true };
	struct batch b = { .n = 0 };
	struct gtx_filter filter;
	struct json j;

	(void)request;
	if (!order_query(call, answer, &b.order.dry_run) ||
	    !body_read(call, answer, members, ARRAY_LEN(members), &body))
		return HTTP_ANSWERED;
	b.action = bulk_body_take(api, call, answer, &body, &filter, &b.order);
	if (!b.action ||
	    !check_filter(call, answer, &body, &filter, b.order.dry_run) ||
	    !collect(api, call, answer, &b, &filter, &body))
		return HTTP_ANSWERED;
	apply_batch(api->port, call->arena, &b);
	if (b.n > 0 && !b.order.dry_run &&
	    audit_batch(api->port, call->arena, &b, body.filter) != OK) {
		http_problem(answer, PROBLEM_OUTCOME_UNKNOWN,
			     "the coordinator stopped during the batch; the "
			     "audit log shows whether it was applied");
		return HTTP_ANSWERED;
	}
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_number(&j, "matched", b.matched);
	json_number(&j, "done", b.done);
	json_number(&j, "refused", b.refused);
	json_bool(&j, "more", b.done + b.refused < b.matched);
	json_bool(&j, "dry_run", b.order.dry_run);
	json_array(&j, "results");
	for (size_t i = 0; i < b.done + b.refused; i++)
		put_result(&j, api->port->coordinator, &b, &b.items[i]);
	json_end(&j);
	json_end(&j);
	return HTTP_ANSWERED;
}
