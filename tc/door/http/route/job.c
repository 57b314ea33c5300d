#include "tc/door/http/routes.h"

#include "base/credential.h"
#include "tc/door/http/accounts.h"
#include "tc/door/http/authorize.h"
#include "tc/door/http/bulk/bulk_job.h"
#include "tc/door/http/filter.h"
#include "tc/door/http/order.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"

#include <inttypes.h>
#include <stdlib.h>

/*
 * The API of bulk jobs (tc/door/http/bulk/bulk_job.h):
 *
 *   POST /api/v1/jobs?dry_run     {"action", "filter", "limit", "reason"}
 *   POST /api/v1/jobs/{}/start    {"reason"}
 *   POST /api/v1/jobs/{}/cancel   {"reason"}
 *   GET  /api/v1/jobs, /api/v1/jobs/{}, /api/v1/jobs/{}/results?outcome&after&limit
 */

#define FILTER_BYTES_MAX 16384
#define APPLICATIONS_MAX 50 /* in one preview */

static const struct field job_members[] = {
	FIELD(struct bulk_body, action, FIELD_TEXT, true, 20),
	FIELD(struct bulk_body, filter, FIELD_OBJECT, true, 0),
	FIELD(struct bulk_body, limit, FIELD_NUMBER, false, UINT32_MAX),
	FIELD(struct bulk_body, reason, FIELD_TEXT, false, REASON_MAX),
};

static const struct field reason_members[] = {
	FIELD(struct order, reason, FIELD_TEXT, false, REASON_MAX),
};

static const char *const state_names[] = {
	[BULK_COUNTING] = "counting",
	[BULK_RUNNING] = "running",
	[BULK_COMPLETED] = "completed",
	[BULK_CANCELLED] = "cancelled",
};

static const char *outcome_name(const struct bulk_job *job,
				enum bulk_outcome outcome)
{
	static const char *const names[BULK_OUTCOMES] = {
		[BULK_PENDING] = "pending",
		[BULK_DONE] = "done",
		[BULK_REFUSED] = "refused",
		[BULK_SKIPPED] = "skipped",
	};

	return outcome == BULK_PENDING && bulk_job_finished(job)
		       ? "cancelled"
		       : names[outcome];
}

/* What has become of a transaction since its job handled it. */
struct present_state {
	bool active;
	bool no_agent, prepared; /* of any of its branches */
	struct gtx_view gtx;     /* if .active */
};

static void note_branch_state(void *ctx, struct branch_view branch)
{
	struct present_state *state = ctx;

	state->no_agent |= branch.no_agent;
	state->prepared |= branch.prepared.is;
}

static struct present_state present_state_of(const struct door_port *port,
					     uint64_t number)
{
	struct present_state state = { .active = false };

	state.active = core_show(port->core(port->ctx), number,
				 port->now_ms(port->ctx), &state.gtx,
				 note_branch_state, &state) == OK;
	return state;
}

/* "now": counts the transactions to which the action was, or would be, applied. */
static void put_present_counts(struct json *j, const struct door_port *port,
			       const struct bulk_job *job,
			       struct bulk_items *items)
{
	uint64_t active = 0, hung = 0, no_agent = 0, prepared = 0;

	for (size_t c = 0; c < job->n_chunks; c++) {
		bulk_job_items(job, c, items);
		for (size_t i = 0; i < items->n; i++) {
			struct present_state state;

			if (items->item[i].outcome != BULK_DONE)
				continue;
			state = present_state_of(port, items->item[i].number);
			active += state.active;
			hung += state.active &&
				gtx_status_hung((int)state.gtx.status);
			no_agent += state.no_agent;
			prepared += state.prepared;
		}
	}
	json_object(j, "now");
	json_number(j, "active", active);
	json_number(j, "hung", hung);
	json_number(j, "no_agent", no_agent);
	json_number(j, "prepared", prepared);
	json_end(j);
}

struct application_count {
	struct bytes name;
	uint64_t matched, done;
};

static int by_most_matches(const void *a, const void *b)
{
	const struct application_count *x = a, *y = b;

	if (x->matched != y->matched)
		return x->matched < y->matched ? 1 : -1;
	return bytes_compare(x->name, y->name);
}

static void put_application_count(struct json *j,
				  const struct application_count *count)
{
	json_object(j, NULL);
	if (count->name.data)
		json_text(j, "application", count->name);
	else
		json_null(j, "application");
	json_number(j, "matched", count->matched);
	json_number(j, "done", count->done);
	json_end(j);
}

/* What a dry run has selected: "applications", and "by_digits". A job does not store the
 * applications, so a transaction that has completed since counts for none. */
static void put_selection(struct json *j, const struct door_port *port,
			  struct arena *arena, const struct bulk_job *job,
			  struct bulk_items *items)
{
	struct application_count counts[APPLICATIONS_MAX], rest = { .done = 0 };
	struct gtx_filter filter = filter_any();
	struct bulk_filter_error error;
	uint64_t by_digits = 0;
	size_t n = 0;

	if (bulk_filter_parse(&filter, arena, job->head.filter,
			      job->head.created_wall_ms, &error) == E_NOMEM)
		j->out->error = E_NOMEM;
	for (size_t c = 0; c < job->n_chunks; c++) {
		bulk_job_items(job, c, items);
		for (size_t i = 0; i < items->n; i++) {
			struct application_count *count = &rest;
			struct gtx_view gtx;

			if (core_show(port->core(port->ctx),
				      items->item[i].number,
				      port->now_ms(port->ctx), &gtx, NULL,
				      NULL) == OK) {
				size_t at = 0;

				while (at < n && !bytes_equal(counts[at].name,
							      gtx.application))
					at++;
				if (at == n && n < APPLICATIONS_MAX)
					counts[n++] = (struct
						       application_count){
						.name = gtx.application.len
								? gtx.application
								: BYTES("")
					};
				if (at < n)
					count = &counts[at];
				by_digits += bulk_by_digits_only(&filter, &gtx);
			}
			count->matched++;
			count->done += items->item[i].outcome == BULK_DONE;
		}
	}
	qsort(counts, n, sizeof *counts, by_most_matches);
	json_array(j, "applications");
	for (size_t i = 0; i < n; i++)
		put_application_count(j, &counts[i]);
	if (rest.matched > 0)
		put_application_count(j, &rest);
	json_end(j);
	json_number(j, "by_digits", by_digits);
}

static void put_job_members(struct json *j, const struct bulk_job *job)
{
	const struct bulk_head *head = &job->head;
	bool finished = bulk_job_finished(job);

	json_id(j, "id", head->id);
	json_text(j, "action", bytes_of(head->action->name));
	json_masked_raw(j, "filter", head->filter);
	if (head->limit > 0)
		json_number(j, "limit", head->limit);
	else
		json_null(j, "limit");
	json_bool(j, "dry_run", head->dry_run);
	json_text(j, "state", bytes_of(state_names[head->state]));
	json_bool(j, "finished", finished);
	json_text(j, "actor", head->actor);
	json_masked_or_null(j, "reason", head->reason);
	view_when(j, "created", head->created_wall_ms);
	view_when(j, "ended", head->ended_wall_ms);
	json_text_or_null(j, "cancelled_by", head->cancelled_by);
	json_number(j, "total",
		    head->state == BULK_COUNTING ? job->counted : head->total);
	json_number(j, "matched", bulk_job_matched(job));
	json_number(j, "done", job->count[BULK_DONE]);
	json_number(j, "refused", job->count[BULK_REFUSED]);
	json_number(j, "skipped", job->count[BULK_SKIPPED]);
	json_number(j, "pending", finished ? 0 : job->count[BULK_PENDING]);
	json_number(j, "cancelled", finished ? job->count[BULK_PENDING] : 0);
}

static void put_job(struct json *j, const struct bulk_job *job)
{
	json_object(j, NULL);
	put_job_members(j, job);
	json_end(j);
}

/* Answers with the job, or with the error of a change to it. */
static enum http_verdict answer_job(const struct http_api *api,
				    struct http_call *call,
				    struct http_answer *answer, int rc,
				    unsigned status, const struct bulk_job *job)
{
	struct bulk_items *items = NULL;
	struct json j;

	/* Clients poll a running job, and the present counts walk all its transactions. */
	if (rc == OK && bulk_job_finished(job))
		items = arena_alloc(call->arena, sizeof *items);
	if (rc == E_NOMEM)
		return http_no_memory(answer);
	if (rc == E_LIMIT) {
		http_problem(answer, PROBLEM_LIMIT,
			     "%d jobs are unfinished; wait for one to end, or "
			     "cancel one",
			     BULK_ACTIVE_MAX);
		return HTTP_ANSWERED;
	}
	if (rc != OK)
		return account_closed(answer);
	j = http_answer_json(answer, status);
	json_object(&j, NULL);
	put_job_members(&j, job);
	if (items)
		put_present_counts(&j, api->port, job, items);
	if (items && job->head.dry_run)
		put_selection(&j, api->port, call->arena, job, items);
	json_end(&j);
	return HTTP_ANSWERED;
}

static bool has_jobs(const struct http_api *api, struct http_answer *answer)
{
	if (!api->port->jobs)
		http_problem(answer, PROBLEM_NOT_FOUND,
			     "this coordinator has no jobs");
	return api->port->jobs != NULL;
}

/* The job that the path names. NULL: *answer has the problem. */
static struct bulk_job *find_job(const struct http_api *api,
				 const struct http_call *call,
				 struct http_answer *answer)
{
	struct bulk_job *job = NULL;
	uint64_t id;

	if (!has_jobs(api, answer))
		return NULL;
	if (http_number(call->vars[0], UINT64_MAX, &id))
		job = bulk_jobs_find(api->port->jobs, id);
	if (!job)
		http_problem(answer, PROBLEM_NO_JOB,
			     "there is no job %.*s; it may have expired, which "
			     "a dry run does after an hour",
			     SHORT(call->vars[0]));
	return job;
}

/* ---- changing ---- */

/* A body that is valid JSON can still be a mistake. */
static bool check_new_job(struct http_call *call, struct http_answer *answer,
			  const struct bulk_body *body,
			  const struct gtx_filter *filter, bool dry_run)
{
	if (body->limit == 0)
		return body_refuse(call, answer, NULL, "limit",
				   "at least 1, or omitted to select all");
	if (body->filter.len > FILTER_BYTES_MAX)
		return body_refuse(call, answer, NULL, "filter",
				   "at most 16384 bytes");
	if (filter_is_any(filter) && !dry_run)
		return body_refuse(call, answer, NULL, "filter",
				   "restrictive; to act on every transaction, "
				   "make a dry run and start it");
	return true;
}

enum http_verdict http_job_create(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer,
				  struct request *request)
{
	struct bulk_body body = { .limit = UINT64_MAX };
	struct bulk_head head = { .id = 0 };
	struct bulk_job *job = NULL;
	struct gtx_filter filter;
	int rc;

	if (!has_jobs(api, answer) ||
	    !order_query(call, answer, &head.dry_run) ||
	    !body_read(call, answer, job_members, ARRAY_LEN(job_members),
		       &body))
		return HTTP_ANSWERED;
	body.previews = head.dry_run;
	head.action =
		bulk_body_take(api, call, answer, &body, &filter, request);
	if (!head.action ||
	    !check_new_job(call, answer, &body, &filter, request->dry_run))
		return HTTP_ANSWERED;
	head.filter = body.filter;
	head.limit = body.limit == UINT64_MAX ? 0 : body.limit;
	head.actor = request->actor;
	head.reason = request->reason;
	rc = bulk_job_create(api->port->jobs, &head, &job);
	return answer_job(api, call, answer, rc, 202, job);
}

enum http_verdict http_job_start(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer,
				 struct request *request)
{
	struct order order = { .reason = { 0 } };
	struct bulk_job *job = find_job(api, call, answer);
	int rc = OK;

	if (!job ||
	    !body_read(call, answer, reason_members, ARRAY_LEN(reason_members),
		       &order) ||
	    !order_take(call, answer, &order, request))
		return HTTP_ANSWERED;
	if (job->head.dry_run && job->head.state != BULK_COMPLETED) {
		http_problem(answer, PROBLEM_WRONG_STATE,
			     "dry run %" PRIu64 " is %s; only a completed one "
			     "can be started",
			     job->head.id, state_names[job->head.state]);
		return HTTP_ANSWERED;
	}
	if (job->head.dry_run)
		rc = bulk_job_start(api->port->jobs, job, request->actor,
				    request->reason);
	return answer_job(api, call, answer, rc, 202, job);
}

enum http_verdict http_job_cancel(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer,
				  struct request *request)
{
	struct order order = { .reason = { 0 } };
	struct bulk_job *job = find_job(api, call, answer);
	int rc = OK;

	(void)request;
	if (!job || !body_read(call, answer, reason_members,
			       ARRAY_LEN(reason_members), &order))
		return HTTP_ANSWERED;
	if (!bulk_job_finished(job))
		rc = bulk_job_cancel(api->port->jobs, job, http_actor(call),
				     order.reason);
	return answer_job(api, call, answer, rc, 200, job);
}

/* ---- reading ---- */

enum http_verdict http_job_show(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer,
				struct request *request)
{
	const struct bulk_job *job = find_job(api, call, answer);

	(void)request;
	return job ? answer_job(api, call, answer, OK, 200, job)
		   : HTTP_ANSWERED;
}

enum http_verdict http_job_list(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer,
				struct request *request)
{
	struct list *all;
	struct json j;

	(void)call;
	(void)request;
	if (!has_jobs(api, answer))
		return HTTP_ANSWERED;
	all = &api->port->jobs->all;
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_array(&j, "jobs");
	for (struct list *node = all->prev; node != all; node = node->prev) {
		const struct bulk_job *job =
			CONTAINER_OF(node, struct bulk_job, node);

		if (!job->head.dry_run)
			put_job(&j, job);
	}
	json_end(&j);
	json_end(&j);
	return HTTP_ANSWERED;
}

struct results_query {
	struct bytes outcome; /* empty: any */
	uint64_t after;
	size_t limit;
};

static const char *take_results_param(void *ctx, struct target_param p)
{
	static const char *const outcomes[] = { "done", "refused", "skipped",
						"pending", "cancelled" };
	struct results_query *q = ctx;

	if (bytes_equal(p.name, BYTES("after")))
		return http_number(p.value, INT64_MAX, &q->after)
			       ? NULL
			       : QUERY_AFTER_WANTED;
	if (bytes_equal(p.name, BYTES("limit")))
		return query_limit(p.value, &q->limit) ? NULL
						       : QUERY_LIMIT_WANTED;
	if (!bytes_equal(p.name, BYTES("outcome")))
		return "one of outcome, after, limit";
	q->outcome = p.value;
	for (size_t i = 0; i < ARRAY_LEN(outcomes); i++)
		if (bytes_equal(p.value, bytes_of(outcomes[i])))
			return NULL;
	return "done, refused, skipped, pending or cancelled";
}

/* "now", unless the transaction's outcome has left memory. */
static void put_present_state(struct json *j, const struct door_port *port,
			      uint64_t number)
{
	const struct present_state state = present_state_of(port, number);
	enum gtx_status status = state.gtx.status;

	if (!state.active &&
	    core_outcome(port->core(port->ctx), number, &status) != OK)
		return;
	json_object(j, "now");
	json_text(j, "status", bytes_of(gtx_status_name((int)status)));
	json_bool(j, "finished", !state.active);
	json_bool(j, "hung", state.active && gtx_status_hung((int)status));
	json_bool(j, "no_agent", state.no_agent);
	json_masked_or_null(j, "last_error", state.gtx.last_error);
	json_end(j);
}

static void put_job_result(struct json *j, const struct door_port *port,
			   const struct bulk_job *job,
			   const struct bulk_item *item)
{
	const enum request_type type = job->head.action->type;
	const char *status = NULL, *problem = NULL;

	if (item->has_status)
		status = gtx_status_name((int)item->status);
	if (item->outcome == BULK_REFUSED)
		problem = bulk_problem_code(type, item);
	json_object(j, NULL);
	view_xid(j, "xid", port->coordinator, item->number);
	json_text(j, "name", item->name);
	if (item->business_key.len > 0)
		json_text(j, "business_key", item->business_key);
	json_text(j, "outcome", bytes_of(outcome_name(job, item->outcome)));
	json_text_or_null(j, "status", bytes_of(status));
	json_text_or_null(j, "problem", bytes_of(problem));
	json_masked_or_null(j, "detail", item->detail);
	if (item->outcome == BULK_DONE && !job->head.dry_run &&
	    (type == RQ_GIVE_UP || type == RQ_DELETE))
		json_text(j, "ended",
			  type == RQ_DELETE ? BYTES("deleted")
					    : BYTES("given_up"));
	put_present_state(j, port, item->number);
	json_end(j);
}

/* Writes one page. Returns the cursor of the next one, or 0. */
static uint64_t put_job_results(struct json *j, const struct door_port *port,
				const struct bulk_job *job,
				const struct results_query *q,
				struct bulk_items *items)
{
	bool wanted[BULK_OUTCOMES];
	uint64_t last = 0;
	size_t given = 0;

	for (int o = 0; o < BULK_OUTCOMES; o++) {
		const char *name = outcome_name(job, (enum bulk_outcome)o);

		wanted[o] = q->outcome.len == 0 ||
			    bytes_equal(q->outcome, bytes_of(name));
	}
	for (size_t c = 0; c < job->n_chunks; c++) {
		bool has_wanted = false;

		for (int o = 0; o < BULK_OUTCOMES; o++)
			has_wanted |= wanted[o] && job->chunks[c].count[o] > 0;
		if (!has_wanted || job->chunks[c].last <= q->after)
			continue;
		bulk_job_items(job, c, items);
		for (size_t i = 0; i < items->n; i++) {
			const struct bulk_item *item = &items->item[i];

			if (item->number <= q->after || !wanted[item->outcome])
				continue;
			if (given++ == q->limit)
				return last;
			put_job_result(j, port, job, item);
			last = item->number;
		}
	}
	return 0;
}

enum http_verdict http_job_results(const struct http_api *api,
				   struct http_call *call,
				   struct http_answer *answer,
				   struct request *request)
{
	struct results_query q = { .limit = QUERY_LIMIT };
	const struct bulk_job *job = find_job(api, call, answer);
	struct bulk_items *items;
	struct json j;
	uint64_t next;

	(void)request;
	if (!job || !query_read(call, answer, take_results_param, &q))
		return HTTP_ANSWERED;
	items = arena_alloc(call->arena, sizeof *items);
	if (!items)
		return http_no_memory(answer);
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_array(&j, "results");
	next = put_job_results(&j, api->port, job, &q, items);
	json_end(&j);
	if (next > 0)
		json_id(&j, "next", next);
	else
		json_null(&j, "next");
	json_end(&j);
	return HTTP_ANSWERED;
}
