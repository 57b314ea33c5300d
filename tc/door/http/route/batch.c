#include "tc/door/http/routes.h"

#include "base/credential.h"
#include "base/xid.h"
#include "tc/door/http/body.h"
#include "tc/door/http/filter.h"
#include "tc/door/http/order.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"

/*
 * POST /api/v1/batch {"action","filter","limit","expect","reason"}: the same
 * order for all unfinished transactions that fit.
 *
 * Who fits is settled at the beginning, with the revision that each has then;
 * one that changes before its turn is refused, not guessed at. Then they are
 * ordered one after another, each with its own entry in the audit log, so that
 * no batch holds up the loop; what is done stays done whatever becomes of the
 * rest. `expect` is how many a dry run found: if others fit now, nothing is
 * done.
 */

#define BATCH_LIMIT   100
#define BATCH_MAX     1000
#define MEMBERS_MAX   20
#define EACH_MS       100 /* of patience, besides that for one request */
#define EXPECT_MAX    UINT32_MAX
#define ACTIONS_NAMED "retry, stop, resume, commit, rollback, give-up or delete"

static const struct {
	const char *name;
	enum request_type type;
} actions[] = {
	{ "retry", RQ_RETRY },       { "stop", RQ_STOP },
	{ "resume", RQ_RESUME },     { "commit", RQ_COMMIT },
	{ "rollback", RQ_ROLLBACK }, { "give-up", RQ_GIVE_UP },
	{ "delete", RQ_DELETE },
};

struct body {
	struct bytes action, filter, reason;
	uint64_t limit, expect;
};

static const struct field members[] = {
	FIELD(struct body, action, FIELD_TEXT, true, 20),
	FIELD(struct body, filter, FIELD_OBJECT, true, 0),
	FIELD(struct body, limit, FIELD_NUMBER, false, BATCH_MAX),
	FIELD(struct body, expect, FIELD_NUMBER, false, EXPECT_MAX),
	FIELD(struct body, reason, FIELD_TEXT, false, REASON_MAX),
};

struct item {
	uint64_t number, revision;
};

/* In the call's arena. */
struct batch {
	struct request order; /* all of it but whom it is about */
	struct item *items;
	size_t n, room, next;
	size_t matched, done, refused;
	bool closing; /* the rest was not asked */
	struct buf text;
	struct json results;
};

/* ---- the body ---- */

static bool parse_action(struct http_call *call, struct http_answer *answer,
			 struct bytes name, enum request_type *type)
{
	for (size_t i = 0; i < ARRAY_LEN(actions); i++) {
		*type = actions[i].type;
		if (bytes_equal(name, bytes_of(actions[i].name)))
			return true;
	}
	return body_refuse(call, answer, NULL, "action", ACTIONS_NAMED);
}

/* A text, number or flag, as a query has it. OK, E_INVALID or E_NOMEM. */
static int member_text(struct arena *arena, struct bytes value,
		       struct bytes *out)
{
	struct buf text;
	uint64_t whole;

	*out = value;
	buf_init(&text, &arena->as_mem);
	if (http_json_integer(value, UINT64_MAX, &whole)) {
		buf_printf(&text, "%llu", (unsigned long long)whole);
		*out = buf_bytes(&text);
		return buf_error(&text);
	}
	if (json_type(value) == JSON_NUMBER || json_type(value) == JSON_BOOL)
		return OK;
	if (json_type(value) != JSON_TEXT || !json_text_whole(value))
		return E_INVALID;
	json_get_text(&text, value);
	*out = buf_bytes(&text);
	return buf_error(&text);
}

static bool refuse_member(struct http_call *call, struct http_answer *answer,
			  struct bytes name, const char *want)
{
	struct body_path filter = { NULL, "filter", 0 };
	struct buf text;

	buf_init(&text, &call->arena->as_mem);
	buf_printf(&text, "%.*s", SHORT(name));
	return body_refuse(call, answer, &filter, buf_text(&text), want);
}

static bool was_there(const struct bytes *names, size_t n, struct bytes name)
{
	for (size_t i = 0; i < n; i++)
		if (bytes_equal(names[i], name))
			return true;
	return false;
}

/* One member of the filter. */
static bool parse_member(struct http_call *call, struct http_answer *answer,
			 struct target_param *p, struct bytes value,
			 uint64_t wall_ms, struct gtx_filter *f)
{
	const char *want = "a string, a number or a boolean";
	int rc = member_text(call->arena, value, &p->value);
	bool known;

	if (rc == E_NOMEM) {
		(void)http_no_memory(answer);
		return false;
	}
	if (rc == OK)
		want = filter_take(f, *p, wall_ms, &known);
	return !want || refuse_member(call, answer, p->name, want);
}

static bool parse_filter(struct http_call *call, struct http_answer *answer,
			 struct bytes object, uint64_t wall_ms,
			 struct gtx_filter *f)
{
	struct bytes key, value, names[MEMBERS_MAX];
	struct json_walk walk;
	size_t n = 0;

	json_walk_init(&walk, object);
	while (json_walk(&walk, &key, &value)) {
		struct target_param p;
		int rc = member_text(call->arena, key, &p.name);

		if (rc == E_NOMEM) {
			(void)http_no_memory(answer);
			return false;
		}
		if (rc != OK || n == MEMBERS_MAX || was_there(names, n, p.name))
			return refuse_member(call, answer, p.name,
					     "a known filter, given only once");
		names[n++] = p.name;
		if (json_type(value) == JSON_NULL)
			continue;
		if (!parse_member(call, answer, &p, value, wall_ms, f))
			return false;
	}
	return true;
}

/* What was not looked at before must be small, or meant. */
static bool check_filter(struct http_call *call, struct http_answer *answer,
			 const struct body *body, const struct gtx_filter *f,
			 bool dry_run)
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

/* ---- who fits ---- */

static bool each_gtx(void *ctx, struct gtx_view gtx)
{
	struct batch *b = ctx;

	REQUIRE(b->n < b->room);
	b->items[b->n++] = (struct item){ gtx.number, gtx.revision };
	return true;
}

static bool collect(const struct http_api *api, struct http_call *call,
		    struct http_answer *answer, struct batch *b,
		    struct gtx_filter *filter, const struct body *body)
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

/* ---- one after another ---- */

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
	struct body body = { .limit = BATCH_LIMIT, .expect = UINT64_MAX };
	struct gtx_filter filter = filter_any();
	struct batch *b = arena_alloc(call->arena, sizeof *b);
	struct order order;
	bool dry_run;

	if (!b)
		return http_no_memory(answer);
	*b = (struct batch){ .n = 0 };
	/* An action on seata:order:create must not reach seata:order:refund. */
	filter.exact_resource = true;
	filter.verbatim = true;
	if (!order_query(call, answer, &dry_run) ||
	    !body_read(call, answer, members, ARRAY_LEN(members), &body) ||
	    !parse_action(call, answer, body.action, &b->order.type) ||
	    !parse_filter(call, answer, body.filter,
			  api->port->wall_ms(api->port->ctx), &filter) ||
	    !check_filter(call, answer, &body, &filter, dry_run))
		return HTTP_ANSWERED;
	order = (struct order){ .reason = body.reason };
	if (!order_take(call, answer, &order, &b->order) ||
	    !collect(api, call, answer, b, &filter, &body))
		return HTTP_ANSWERED;
	buf_init(&b->text, &call->arena->as_mem);
	json_init(&b->results, &b->text);
	json_array(&b->results, NULL);
	call->work = b;
	call->wait_ms = b->n * EACH_MS;
	return ask_next(api, call, answer, request);
}
