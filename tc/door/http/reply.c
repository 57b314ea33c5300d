#include "tc/door/http/reply.h"

#include "base/credential.h"
#include "tc/door/http/transaction.h"
#include "tc/door/http/view.h"

/*
 * The core's replies as answers, and its errors as problems.
 */

enum http_verdict http_no_memory(struct http_answer *answer)
{
	http_problem(answer, PROBLEM_NO_MEMORY,
		     "out of memory; nothing was done, try again");
	return HTTP_ANSWERED;
}

void http_store_problem(const struct http_api *api, struct http_answer *answer,
			int err)
{
	http_problem(answer, PROBLEM_STORE,
		     "the store could not be read (%s): %s", err_name(err),
		     store_error(api->port->store(api->port->ctx)));
}

/* ---- errors ---- */

/* Somebody else has it; it is there with other contents; or it is not what the
 * operator saw. */
static enum http_problem conflict_of(enum request_type type)
{
	switch (type) {
	case RQ_REGISTER:
	case RQ_LOCK_CHECK:
		return PROBLEM_LOCKED;
	case RQ_BEGIN:
	case RQ_SAGA_START:
		return PROBLEM_KEY_REUSED;
	case RQ_COMMIT:
	case RQ_ROLLBACK:
	case RQ_CANCEL:
	case RQ_RETRY:
	case RQ_RESOLVE:
	case RQ_SAGA_MOVE:
	case RQ_STOP:
	case RQ_RESUME:
	case RQ_GIVE_UP:
	case RQ_DELETE:
	case RQ_RELEASE:
		return PROBLEM_CHANGED;
	default:
		return PROBLEM_EXISTS;
	}
}

enum http_problem http_problem_of(const struct reply *reply,
				  enum http_problem not_found)
{
	switch (reply->err) {
	case E_NOTFOUND:
		return not_found;
	case E_STATE:
		return PROBLEM_WRONG_STATE;
	case E_CONFLICT:
		return conflict_of(reply->type);
	case E_DEADLOCK:
		return PROBLEM_DEADLOCK;
	case E_LIMIT:
		return reply->is_fixed_limit ? PROBLEM_FIXED_LIMIT
					     : PROBLEM_LIMIT;
	case E_INVALID:
		return PROBLEM_BAD_REQUEST;
	case E_DENIED:
		return PROBLEM_FORBIDDEN;
	case E_CLOSED:
		return PROBLEM_CLOSING;
	case E_NOMEM:
		return PROBLEM_NO_MEMORY;
	case E_TIMEOUT:
		return reply->type == RQ_REGISTER ||
				       reply->type == RQ_LOCK_CHECK
			       ? PROBLEM_LOCK_TIMEOUT
			       : PROBLEM_OUTCOME_UNKNOWN;
	case E_UNKNOWN: /* this store may not have heard of it */
		return PROBLEM_OTHER_LIFE;
	default:
		return PROBLEM_INTERNAL;
	}
}

void http_refuse_as(struct http_call *call, const struct reply *reply,
		    struct http_answer *answer, enum http_problem not_found)
{
	enum http_problem problem = http_problem_of(reply, not_found);

	if ((reply->err == E_STATE || problem == PROBLEM_CHANGED) &&
	    call->xid.len > 0)
		answer->transaction_status =
			gtx_status_name((int)reply->status);
	if (problem == PROBLEM_CHANGED)
		answer->revision = reply->revision;
	if (reply->err == E_NOMEM)
		(void)http_no_memory(answer);
	else if (reply->text.len > 0)
		http_problem(answer, problem, "%.*s", (int)reply->text.len,
			     (const char *)reply->text.data);
	else if (reply->err == E_NOTFOUND && call->xid.len > 0)
		http_problem(answer, problem,
			     "transaction %.*s is not active, or has no such "
			     "branch",
			     SHORT(call->xid));
	else if (call->xid.len > 0)
		http_problem(
			answer, problem, "transaction %.*s is %s: refused (%s)",
			SHORT(call->xid), gtx_status_name((int)reply->status),
			err_name(reply->err));
	else
		http_problem(answer, problem, "refused (%s)",
			     err_name(reply->err));
}

/* What was not found: the branch, if its transaction is there. */
static enum http_problem missing(const struct http_api *api,
				 const struct http_call *call)
{
	struct gtx_view gtx;

	if (call->vars[1].len > 0 && http_look(api, call, &gtx) == OK)
		return PROBLEM_NO_BRANCH;
	return PROBLEM_NO_TRANSACTION;
}

void http_refuse(const struct http_api *api, struct http_call *call,
		 const struct reply *reply, struct http_answer *answer)
{
	http_refuse_as(call, reply, answer, missing(api, call));
}

/* ---- what went well ---- */

struct json http_put_where(struct http_answer *answer, unsigned status,
			   const struct reply *reply, struct bytes xid)
{
	struct json j = http_answer_json(answer, status);

	json_object(&j, NULL);
	json_text(&j, "xid", xid);
	json_text(&j, "status", bytes_of(gtx_status_name((int)reply->status)));
	json_number(&j, "status_code", (uint64_t)reply->status);
	json_bool(&j, "finished", gtx_status_finished((int)reply->status));
	json_bool(&j, "hung", gtx_status_hung((int)reply->status));
	if (reply->mark != END_CONFIRMED)
		json_text(&j, "ended",
			  bytes_of(end_mark_name((int)reply->mark)));
	return j;
}

/* What an operator's order did, or would do. */
static void put_change(struct json *j, const struct reply *reply)
{
	if (reply->revision)
		json_id(j, "revision", reply->revision);
	else
		json_null(j, "revision");
	json_masked_raw(j, "change", reply->change);
}

enum http_verdict http_replied(const struct http_api *api,
			       struct http_call *call,
			       const struct reply *reply,
			       struct http_answer *answer,
			       struct request *request)
{
	struct json j;

	(void)request;
	if (reply->err != OK) {
		http_refuse(api, call, reply, answer);
		return HTTP_ANSWERED;
	}
	j = http_put_where(answer, 200, reply, call->xid);
	if (reply->change.len > 0)
		put_change(&j, reply);
	if (call->preview.len > 0)
		json_raw(&j, "preview", call->preview);
	json_end(&j);
	return HTTP_ANSWERED;
}
