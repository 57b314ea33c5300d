#include "tc/door/http/answer.h"

#include "base/credential.h"

static const struct {
	unsigned status;
	const char *code;
	const char *title;
} problems[PROBLEMS] = {
	[PROBLEM_BAD_REQUEST] = { 400, "bad_request", "Bad request" },
	[PROBLEM_BAD_QUERY] = { 400, "bad_query", "Invalid query parameter" },
	[PROBLEM_BAD_JSON] = { 400, "bad_json", "Invalid request body" },
	[PROBLEM_BAD_MACHINE] = { 400, "bad_machine", "Invalid state machine" },
	[PROBLEM_CROSS_SITE] = { 403, "cross_site",
				 "Cross-site request rejected" },
	[PROBLEM_TARGET_DENIED] = { 403, "target_not_allowed",
				    "Target not allowed" },
	[PROBLEM_NOT_FOUND] = { 404, "not_found", "Not found" },
	[PROBLEM_NO_TRANSACTION] = { 404, "transaction_not_found",
				     "Transaction not found" },
	[PROBLEM_NO_BRANCH] = { 404, "branch_not_found", "Branch not found" },
	[PROBLEM_NO_TOPIC] = { 404, "topic_not_found",
			       "Topic or subscriber not found" },
	[PROBLEM_NO_MACHINE] = { 404, "machine_not_found",
				 "State machine not found" },
	[PROBLEM_NO_TASK] = { 404, "task_not_found", "Task not found" },
	[PROBLEM_METHOD] = { 405, "method_not_allowed", "Method not allowed" },
	[PROBLEM_WRONG_STATE] = { 409, "wrong_state",
				  "Not allowed in the current state" },
	[PROBLEM_EXISTS] = { 409, "already_exists", "Already exists" },
	[PROBLEM_LOCKED] = { 409, "lock_conflict", "Lock conflict" },
	[PROBLEM_DEADLOCK] = { 409, "deadlock", "Deadlock detected" },
	[PROBLEM_LOCK_TIMEOUT] = { 409, "lock_timeout", "Lock wait timed out" },
	[PROBLEM_OTHER_LIFE] = { 410, "other_life",
				 "Unrecorded transaction from an earlier start" },
	[PROBLEM_LENGTH_REQUIRED] = { 411, "length_required",
				      "Length required" },
	[PROBLEM_TOO_LARGE] = { 413, "too_large", "Request body too large" },
	[PROBLEM_MEDIA_TYPE] = { 415, "unsupported_media_type",
				 "Unsupported media type" },
	[PROBLEM_WRONG_HOST] = { 421, "wrong_host", "Host not allowed" },
	[PROBLEM_KEY_REUSED] = { 422, "idempotency_key_reused",
				 "Idempotency key reused" },
	[PROBLEM_VALUE_REFUSED] = { 422, "value_refused", "Value refused" },
	[PROBLEM_INCOMPLETE] = { 422, "resolution_incomplete",
				 "Resolution is incomplete" },
	[PROBLEM_FIXED_LIMIT] = { 422, "limit_reached", "Limit reached" },
	[PROBLEM_LIMIT] = { 429, "limit_reached", "Limit reached" },
	[PROBLEM_TOO_MANY] = { 429, "too_many", "Too many requests" },
	[PROBLEM_INTERNAL] = { 500, "internal", "Internal error" },
	[PROBLEM_NO_MEMORY] = { 503, "no_memory", "Out of memory" },
	[PROBLEM_STORE] = { 503, "store_failed", "Store unavailable" },
	[PROBLEM_CLOSING] = { 503, "closing", "Service unavailable" },
	[PROBLEM_NO_LOCK] = { 404, "lock_not_found", "Lock not found" },
	[PROBLEM_CHANGED] = { 409, "changed", "Modified since last read" },
	[PROBLEM_NO_KEY] = { 404, "key_not_found", "Key not found" },
	[PROBLEM_OUTCOME_UNKNOWN] = { 504, "outcome_unknown",
				      "Outcome unknown" },
	[PROBLEM_UNAUTHENTICATED] = { 401, "unauthenticated",
				      "Authentication required" },
	[PROBLEM_NO_WEBHOOK] = { 409, "no_webhook", "Webhook not configured" },
	[PROBLEM_FORBIDDEN] = { 403, "forbidden", "Permission denied" },
	[PROBLEM_MUST_CHANGE] = { 403, "password_change_required",
				  "Password change required" },
	[PROBLEM_LOGIN_FAILED] = { 401, "login_failed", "Login failed" },
	[PROBLEM_NO_JOB] = { 404, "job_not_found", "Job not found" },
	[PROBLEM_OIDC_FAILED] = { 401, "oidc_failed", "Single sign-on failed" },
	[PROBLEM_OIDC_NO_ROLE] = { 403, "oidc_no_role", "No role in Treaty" },
	[PROBLEM_OIDC_UNAVAILABLE] = { 503, "oidc_unavailable",
				       "Identity provider unavailable" },
	[PROBLEM_NO_USER] = { 404, "user_not_found", "User not found" },
	[PROBLEM_NO_TOKEN] = { 404, "token_not_found", "Token not found" },
};

void http_answer_init(struct http_answer *a, const struct mem *mem)
{
	*a = (struct http_answer){ .status = 500 };
	buf_init(&a->body, mem);
}

struct json http_answer_json(struct http_answer *a, unsigned status)
{
	struct json j;

	buf_clear(&a->body);
	a->status = status;
	a->type = "application/json";
	a->allow = NULL;
	a->location = NULL;
	a->file = NULL;
	a->stream = NULL;
	a->retry_after_s = 0;
	a->etag = NULL;
	json_init(&j, &a->body);
	return j;
}

unsigned http_problem_status(enum http_problem problem)
{
	return problems[problem].status;
}

const char *http_problem_code(enum http_problem problem)
{
	return problems[problem].code;
}

static void put_problem(struct http_answer *a, enum http_problem problem,
			const char *parameter, const char *fmt, va_list args)
{
	struct json j = http_answer_json(a, problems[problem].status);
	const char *code = problems[problem].code;
	struct buf text;

	a->type = "application/problem+json";
	buf_init(&text, a->body.mem);
	json_object(&j, NULL);
	buf_printf(&text, "urn:treaty:problem:%s", code);
	json_text(&j, "type", buf_bytes(&text));
	json_text(&j, "title", bytes_of(problems[problem].title));
	json_number(&j, "status", a->status);
	json_text(&j, "code", bytes_of(code));
	buf_clear(&text);
	buf_vprintf(&text, fmt, args);
	json_masked(&j, "detail", buf_bytes(&text));
	if (parameter)
		json_text(&j, "parameter", bytes_of(parameter));
	if (a->xid.len)
		json_text(&j, "xid", a->xid);
	if (a->transaction_status)
		json_text(&j, "transaction_status",
			  bytes_of(a->transaction_status));
	if (a->revision)
		json_id(&j, "revision", a->revision);
	if (a->refused.len > 0)
		json_raw(&j, "refused", a->refused);
	json_end(&j);
	buf_fini(&text);
}

void http_problem(struct http_answer *a, enum http_problem problem,
		  const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	put_problem(a, problem, NULL, fmt, args);
	va_end(args);
}

void http_problem_at(struct http_answer *a, enum http_problem problem,
		     const char *parameter, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	put_problem(a, problem, parameter, fmt, args);
	va_end(args);
}
