#include "tc/door/http/routes.h"

#include "base/wire/receipt.h"
#include "tc/door/http/authorize.h"
#include "tc/door/http/body.h"
#include "tc/door/http/content.h"
#include "tc/door/http/order.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/route/capture.h"
#include "tc/door/http/transaction.h"

/*
 * A transaction from beginning to decision.
 *
 *   POST /api/v1/transactions        {"name","application","business_key",
 *                                     "timeout_ms","ordered"}, Idempotency-Key
 *   POST …/{}/branches/{}/report     {"status","data"}
 *   POST …/{}/work                   {"key","status","resource"}
 *   POST …/{}/commit                 {"wait_ms","why","receipts"}
 *   POST …/{}/rollback               {"wait_ms","why"}
 *
 * The last two are an operator's if they have a reason, a revision, or
 * "?dry_run=1"; such a decision is not waited for.
 */

/* ---- begin ---- */

struct begin_body {
	struct bytes name, application, business_key;
	uint64_t timeout_ms;
	bool ordered;
};

static const struct field begin_members[] = {
	FIELD(struct begin_body, name, FIELD_TEXT, true, TEXT_MAX),
	FIELD(struct begin_body, application, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct begin_body, business_key, FIELD_TEXT, false, TEXT_MAX),
	FIELD(struct begin_body, timeout_ms, FIELD_NUMBER, false, SPAN_MAX),
	FIELD(struct begin_body, ordered, FIELD_FLAG, false, 0),
};

enum http_verdict http_begin(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	struct begin_body body = { .ordered = false };

	(void)api;
	if (!body_read(call, answer, begin_members, ARRAY_LEN(begin_members),
		       &body))
		return HTTP_ANSWERED;
	*request = (struct request){ .type = RQ_BEGIN,
				     .kind = KIND_PLAIN,
				     .name = body.name,
				     .application = body.application,
				     .label = body.business_key,
				     .timeout_ms = body.timeout_ms,
				     .ordered = body.ordered,
				     .business_key = call->idempotency_key,
				     .traceparent = call->traceparent };
	/* It only tells one key from the same with another content. */
	return request->business_key.len == 0 ||
			       http_content(call, answer, &request->content)
		       ? HTTP_ASKED
		       : HTTP_ANSWERED;
}

enum http_verdict http_begun(const struct http_api *api, struct http_call *call,
			     const struct reply *reply,
			     struct http_answer *answer,
			     struct request *request)
{
	struct json j;

	if (reply->err != OK)
		return http_replied(api, call, reply, answer, request);
	j = http_put_where(answer, reply->existed ? 200 : 201, reply,
			   reply->xid);
	if (call->idempotency_key.len > 0)
		json_bool(&j, "existed", reply->existed);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* ---- report ---- */

struct report {
	struct bytes status;
	struct bytes data;
};

static const struct field report_members[] = {
	FIELD(struct report, status, FIELD_TEXT, true, 100),
	FIELD(struct report, data, FIELD_ANY, false, 0),
};

static bool report_status(struct bytes text, enum branch_status *status)
{
	static const enum branch_status known[] = { BRANCH_PHASE_ONE_DONE,
						    BRANCH_PHASE_ONE_FAILED,
						    BRANCH_RDONLY };

	for (size_t i = 0; i < ARRAY_LEN(known); i++) {
		*status = known[i];
		if (bytes_equal(text,
				bytes_of(branch_status_name((int)known[i]))))
			return true;
	}
	return false;
}

enum http_verdict http_report(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request)
{
	struct report report = { .status = { 0 } };

	if (!http_about(api, call, answer, RQ_REPORT, request) ||
	    !body_read(call, answer, report_members, ARRAY_LEN(report_members),
		       &report))
		return HTTP_ANSWERED;
	if (!report_status(report.status, &request->report)) {
		(void)body_refuse(call, answer, NULL, "status",
				  "\"PhaseOne_Done\", \"PhaseOne_Failed\" or "
				  "\"PhaseOne_RDONLY\"");
		return HTTP_ANSWERED;
	}
	/* Committed local transactions would lose their phase two. Only an agent knows of its own. */
	if (capture_is_at_branch(api, call, request->branch)) {
		http_problem(
			answer, PROBLEM_BAD_REQUEST,
			"an AT branch takes no report over HTTP; after a failed local transaction, roll the global one back or go on");
		return HTTP_ANSWERED;
	}
	request->application_data = report.data;
	request->person = http_person(call);
	return HTTP_ASKED;
}

/* ---- open work (tc/core/decide.h) ---- */

/* Only the form of its key tells a call from a local transaction. */
static bool is_call_key(struct bytes key)
{
	return key.len == CALL_KEY_LEN &&
	       memcmp(key.data, CALL_KEY_PREFIX, sizeof CALL_KEY_PREFIX - 1) ==
		       0;
}

static bool read_receipts(struct http_call *call, struct http_answer *answer,
			  struct bytes list, struct request *request)
{
	struct bytes none, value;
	struct json_walk walk;
	struct buf keys, key;

	if (request->type != RQ_COMMIT)
		return body_refuse(call, answer, NULL, "receipts",
				   "omitted: only a commit presents them");
	buf_init(&keys, &call->arena->as_mem);
	json_walk_init(&walk, list);
	while (json_walk(&walk, &none, &value)) {
		buf_init(&key, &call->arena->as_mem);
		if (json_type(value) == JSON_TEXT)
			json_get_text(&key, value);
		buf_put_u64(&keys, work_key_hash(buf_bytes(&key)));
		if (buf_error(&key) != OK || buf_error(&keys) != OK) {
			(void)http_no_memory(answer);
			return false;
		}
		if (!is_call_key(buf_bytes(&key)))
			return body_refuse(
				call, answer, NULL, "receipts",
				"a list of the keys in TX-Receipt headers, such as \"tx-call.0123456789abcdef\"");
	}
	request->receipts = buf_bytes(&keys);
	return true;
}

struct work_body {
	struct bytes key, status, resource;
};

static const struct field work_members[] = {
	FIELD(struct work_body, key, FIELD_TEXT, true, 100),
	FIELD(struct work_body, status, FIELD_TEXT, true, 100),
	FIELD(struct work_body, resource, FIELD_TEXT, false, TEXT_MAX),
};

enum http_verdict http_work(const struct http_api *api, struct http_call *call,
			    struct http_answer *answer, struct request *request)
{
	static const struct {
		const char *name;
		enum branch_status status;
	} statuses[] = { { "open", BRANCH_REGISTERED },
			 { "committed", BRANCH_PHASE_ONE_DONE },
			 { "rolled_back", BRANCH_RDONLY },
			 { "failed", BRANCH_PHASE_ONE_FAILED } };
	struct work_body body = { .resource = BYTES("a database") };

	if (!http_about(api, call, answer, RQ_WORK, request) ||
	    !body_read(call, answer, work_members, ARRAY_LEN(work_members),
		       &body))
		return HTTP_ANSWERED;
	request->mode = MODE_AT;
	request->sent_once = true;
	request->resource = body.resource;
	request->client_key = work_key_hash(body.key);
	request->needs_receipt = is_call_key(body.key);
	for (size_t i = 0; i < ARRAY_LEN(statuses); i++) {
		request->report = statuses[i].status;
		if (bytes_equal(body.status, bytes_of(statuses[i].name)))
			return HTTP_ASKED;
	}
	(void)body_refuse(
		call, answer, NULL, "status",
		"\"open\", \"committed\", \"rolled_back\" or \"failed\"");
	return HTTP_ANSWERED;
}

/* ---- decide ---- */

struct decision {
	uint64_t wait_ms;
	struct bytes why, reason, revision, receipts;
};

static const struct field decision_members[] = {
	FIELD(struct decision, wait_ms, FIELD_NUMBER, false, WAIT_MAX),
	FIELD(struct decision, why, FIELD_TEXT, false, REASON_MAX),
	FIELD(struct decision, reason, FIELD_TEXT, false, REASON_MAX),
	FIELD(struct decision, revision, FIELD_TEXT, false, REVISION_MAX),
	FIELD(struct decision, receipts, FIELD_LIST, false, COMMIT_KEYS_MAX),
};

/* By force, whoever began it. */
static enum http_verdict order_decision(struct http_call *call,
					struct http_answer *answer,
					const struct decision *d,
					struct request *request)
{
	struct order order = { d->reason, d->revision };

	if (d->wait_ms > 0) {
		(void)body_refuse(
			call, answer, NULL, "wait_ms",
			"omitted: an operator action (a request with a "
			"reason) does not wait");
		return HTTP_ANSWERED;
	}
	if (d->why.len > 0) {
		(void)body_refuse(
			call, answer, NULL, "why",
			"omitted: it is for services; an operator action has "
			"a \"reason\"");
		return HTTP_ANSWERED;
	}
	return order_take(call, answer, &order, request) ? HTTP_ASKED
							 : HTTP_ANSWERED;
}

static enum http_verdict decide(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer,
				struct request *request, enum request_type type)
{
	struct decision d = { .wait_ms = 0 };
	bool dry_run;

	if (!http_about(api, call, answer, type, request) ||
	    !order_query(call, answer, &dry_run) ||
	    !body_read(call, answer, decision_members,
		       ARRAY_LEN(decision_members), &d) ||
	    (d.receipts.len > 0 &&
	     !read_receipts(call, answer, d.receipts, request)))
		return HTTP_ANSWERED;
	if (dry_run || d.reason.len > 0 || d.revision.data)
		return order_decision(call, answer, &d, request);
	request->wait_ms = call->wait_ms = d.wait_ms;
	request->text = d.why;
	request->person = http_person(call);
	return HTTP_ASKED;
}

enum http_verdict http_commit(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request)
{
	return decide(api, call, answer, request, RQ_COMMIT);
}

enum http_verdict http_rollback(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer,
				struct request *request)
{
	return decide(api, call, answer, request, RQ_ROLLBACK);
}
