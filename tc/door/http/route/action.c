#include "tc/door/http/routes.h"

#include "base/decimal.h"
#include "tc/door/http/body.h"
#include "tc/door/http/order.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/transaction.h"
#include "tc/door/http/view.h"
#include "undo/repair/preview.h"

/*
 * What an operator does to a transaction.
 *
 *   POST …/retry                {"reason","revision"}
 *   POST …/branches/{}/retry    {"reason","revision"}
 *   POST …/resume               likewise, also of a branch
 *   POST …/branches/{}/resolve  {"resolution","values","rows","seen",
 *                                "reason","revision"}
 *
 * each also as …?dry_run=1.
 *
 * "rows" are what the operator saw of a dirty branch: the "table", "key" and
 * "seen" of each row of the difference. Then only these rows are resolved, each
 * only if it still looks the same; others stay dirty. A difference that does not
 * list all rows has a "seen" of its own, which guards all of them together.
 */

#define ROWS_MAX 1000

struct body {
	struct bytes reason, revision;
	struct bytes resolution;
	struct bytes values; /* JSON as it was sent */
	struct bytes rows;   /* the same: the rows that the operator saw */
	struct bytes seen;
};

static const struct field members[] = {
	FIELD(struct body, reason, FIELD_TEXT, false, REASON_MAX),
	FIELD(struct body, revision, FIELD_TEXT, false, REVISION_MAX),
	FIELD(struct body, resolution, FIELD_TEXT, true, 20),
	FIELD(struct body, values, FIELD_OBJECT, false, 0),
	FIELD(struct body, rows, FIELD_LIST, false, ROWS_MAX),
	FIELD(struct body, seen, FIELD_TEXT, false, 1000),
};

/* ---- the preview ---- */

struct preview_search {
	const struct request *request;
	struct json branches;
	struct branch_view found; /* .id 0: none */
};

static void collect_branch(void *ctx, struct branch_view b)
{
	struct preview_search *s = ctx;
	const struct request *rq = s->request;

	if (b.mode == MODE_AT &&
	    !bytes_has_prefix(b.resource, BYTES(SEATA_PREFIX)) &&
	    (rq->branch == b.id || rq->branch == 0) &&
	    (rq->type == RQ_RESOLVE || b.resolution != RESOLVE_NONE))
		s->found = b;
	b.detail = BYTES("");
	if (s->branches.out)
		view_branch(&s->branches, &b, "");
}

/*
 * Previews the resolution that the request gives, or the waiting one that it would apply. That
 * of a dry run is kept in call->preview. False: *answer refuses the resolution.
 */
static bool preview_resolution(const struct http_api *api,
			       struct http_call *call,
			       struct http_answer *answer,
			       const struct request *rq)
{
	const struct door_port *port = api->port;
	const struct core *core = port->core(port->ctx);
	const bool resolves = rq->type == RQ_RESOLVE;
	struct preview_search search = { .request = rq };
	struct preview preview;
	struct gtx_view gtx;
	struct buf branches, id;
	cJSON *list, *report;
	int rc;

	/* The core refuses an outdated revision, and says why there is no such branch. */
	if ((!resolves && !rq->dry_run) ||
	    core_show(core, call->number, port->now_ms(port->ctx), &gtx,
		      collect_branch, &search) != OK ||
	    search.found.id == 0 ||
	    (rq->revision && rq->revision != gtx.revision))
		return true;
	buf_init(&branches, &call->arena->as_mem);
	json_init(&search.branches, &branches);
	json_array(&search.branches, NULL);
	REQUIRE(core_show(core, call->number, port->now_ms(port->ctx), &gtx,
			  collect_branch, &search) == OK);
	json_end(&search.branches);
	buf_init(&id, &call->arena->as_mem);
	decimal_put(&id, search.found.id);
	list = cJSON_Parse(buf_text(&branches));
	report = cJSON_ParseWithLength((const char *)search.found.detail.data,
				       search.found.detail.len);
	if (!list || buf_error(&id) != OK ||
	    (!report && json_valid(search.found.detail)))
		rc = E_NOMEM;
	else
		rc = preview_make(
			&preview, call->arena,
			&(struct preview_input){
				.branches = list,
				.branch = buf_bytes(&id),
				.report = report,
				.resolution = resolves
						      ? rq->resolution
						      : search.found.resolution,
				.values = resolves ? rq->text
						   : search.found.values,
			});
	cJSON_Delete(list);
	cJSON_Delete(report);
	if (rc == E_NOMEM) {
		(void)http_no_memory(answer);
		return false;
	}
	if (rc == OK && rq->dry_run)
		call->preview = buf_bytes(&preview.document);
	if (rc == OK || !resolves)
		return true;
	answer->refused = buf_bytes(&preview.refused);
	http_problem(answer,
		     rc == E_INVALID ? PROBLEM_VALUE_REFUSED
		     : rc == E_STATE ? PROBLEM_INCOMPLETE
				     : PROBLEM_CHANGED,
		     "%s", buf_text(&preview.why));
	return false;
}

static enum http_verdict order_with_preview(const struct http_api *api,
					    struct http_call *call,
					    struct http_answer *answer,
					    enum request_type type,
					    struct request *request)
{
	return order_about(api, call, answer, type, request) == HTTP_ASKED &&
			       preview_resolution(api, call, answer, request)
		       ? HTTP_ASKED
		       : HTTP_ANSWERED;
}

enum http_verdict http_retry(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	return order_with_preview(api, call, answer, RQ_RETRY, request);
}

enum http_verdict http_resume(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request)
{
	return order_with_preview(api, call, answer, RQ_RESUME, request);
}

/* ---- resolve ---- */

static enum resolution resolution_of(struct bytes text)
{
	for (enum resolution r = RESOLVE_USE_UNDO; r <= RESOLVE_VALUES; r++)
		if (bytes_equal(text, bytes_of(view_resolution(r))))
			return r;
	return RESOLVE_NONE;
}

static bool check_resolve(struct http_call *call, struct http_answer *answer,
			  const struct body *body)
{
	enum resolution resolution = resolution_of(body->resolution);

	if (resolution == RESOLVE_NONE)
		return body_refuse(call, answer, NULL, "resolution",
				   "\"use_undo\", \"keep_current\" or "
				   "\"values\"");
	if ((body->values.len > 0) != (resolution == RESOLVE_VALUES))
		return body_refuse(
			call, answer, NULL, "values",
			"given if, and only if, the resolution is \"values\"");
	if (body->rows.len > 0 && resolution == RESOLVE_VALUES)
		return body_refuse(
			call, answer, NULL, "rows",
			"omitted: with the resolution \"values\", put the "
			"rows inside \"values\"");
	if (body->seen.len > 0 && (body->rows.len > 0 || body->values.len > 0))
		return body_refuse(call, answer, NULL, "seen",
				   "omitted with \"rows\" or \"values\"");
	return true;
}

/* ---- the rows that were seen, as the agent wants them told ---- */

struct seen_row {
	struct bytes table, key, seen;
};

static const struct field row_members[] = {
	FIELD(struct seen_row, table, FIELD_TEXT, true, 1000),
	FIELD(struct seen_row, key, FIELD_OBJECT, true, 0),
	FIELD(struct seen_row, seen, FIELD_TEXT, true, 1000),
};

static struct bytes choice_of(const struct body *body)
{
	return resolution_of(body->resolution) == RESOLVE_USE_UNDO
		       ? BYTES("undo")
		       : BYTES("keep");
}

static bool set_values(struct http_answer *answer, struct body *body,
		       const struct buf *text)
{
	body->values = buf_bytes(text);
	if (buf_error(text) == OK)
		return true;
	(void)http_no_memory(answer);
	return false;
}

static bool put_seen(struct http_call *call, struct http_answer *answer,
		     struct body *body)
{
	struct buf text;
	struct json j;

	buf_init(&text, &call->arena->as_mem);
	json_init(&j, &text);
	json_object(&j, NULL);
	json_text(&j, "choice", choice_of(body));
	json_text(&j, "seen", body->seen);
	json_end(&j);
	return set_values(answer, body, &text);
}

/* Only these rows, each only if it still looks the same: see
 * undo/compensate.h. */
static bool put_rows(struct http_call *call, struct http_answer *answer,
		     struct body *body)
{
	struct body_path rows = { NULL, "rows", 0 };
	size_t n;
	struct bytes *items = body_items(call, answer, body->rows, &n);
	struct buf text;
	struct json j;

	if (!items)
		return false;
	buf_init(&text, &call->arena->as_mem);
	json_init(&j, &text);
	json_object(&j, NULL);
	json_array(&j, "rows");
	for (size_t i = 0; i < n; i++) {
		struct body_path at = { &rows, NULL, i };
		struct seen_row row = { .table = { 0 } };

		if (!body_read_at(call, answer, &at, items[i], row_members,
				  ARRAY_LEN(row_members), &row))
			return false;
		json_object(&j, NULL);
		json_text(&j, "table", row.table);
		json_raw(&j, "key", row.key);
		json_text(&j, "choice", choice_of(body));
		json_text(&j, "seen", row.seen);
		json_end(&j);
	}
	json_end(&j);
	json_end(&j);
	return set_values(answer, body, &text);
}

enum http_verdict http_resolve(const struct http_api *api,
			       struct http_call *call,
			       struct http_answer *answer,
			       struct request *request)
{
	struct body body = { .reason = { 0 } };
	struct order order;
	bool dry_run;

	if (!http_about(api, call, answer, RQ_RESOLVE, request) ||
	    !order_query(call, answer, &dry_run) ||
	    !body_read(call, answer, members, ARRAY_LEN(members), &body) ||
	    !check_resolve(call, answer, &body) ||
	    (body.seen.len > 0 && !put_seen(call, answer, &body)) ||
	    (body.rows.len > 0 && !put_rows(call, answer, &body)))
		return HTTP_ANSWERED;
	order = (struct order){ body.reason, body.revision };
	if (!order_take(call, answer, &order, request))
		return HTTP_ANSWERED;
	request->resolution = resolution_of(body.resolution);
	request->text = body.values;
	return preview_resolution(api, call, answer, request) ? HTTP_ASKED
							      : HTTP_ANSWERED;
}
