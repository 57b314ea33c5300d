#include "tc/door/http/route/list.h"

#include "base/xid.h"
#include "tc/door/http/archive.h"
#include "tc/door/http/filter.h"
#include "tc/door/http/query.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/routes.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"

/*
 * GET /api/v1/transactions; messages and sagas are listed by the same
 * questions. Unfinished ones come from the core, oldest first unless asked
 * otherwise; finished ones from the archive, newest first. `next` is the cursor
 * for `after`, null on the last page: the number of a transaction, so who comes
 * and goes meanwhile moves nothing.
 *
 * Who pastes a whole xid as `text` means that transaction, wherever it is: then
 * the rest of the question does not count.
 *
 * A token that may not list can still look up its own sagas by business key.
 */

#define TOTAL_MAX 100000

struct question {
	struct gtx_filter filter;
	bool finished;
	bool oldest_first; /* was asked for, in words */
	bool any_kind;     /* the query may say which */
	bool total;
	uint64_t wall_ms;
};

struct page {
	struct json *json;
	struct bytes coordinator;
	const struct gtx_filter *filter;
	struct buf room;
	size_t given;
	size_t seen;
	uint64_t last; /* number of the last one that was looked at */
	bool more;
};

/* ---- the query ---- */

static bool parse_state(struct bytes text, bool *finished)
{
	*finished = bytes_equal(text, BYTES("finished"));
	return *finished || bytes_equal(text, BYTES("unfinished"));
}

/* Age and number are the same order: the oldest has the lowest number. */
static bool parse_sort(struct question *q, struct bytes text)
{
	q->filter.newest_first = bytes_equal(text, BYTES("-number"));
	q->oldest_first = bytes_equal(text, BYTES("number")) ||
			  bytes_equal(text, BYTES("age"));
	return q->filter.newest_first || q->oldest_first;
}

static const char *take(void *ctx, struct target_param p)
{
	struct question *q = ctx;
	bool known = true;
	const char *want;

	if (bytes_equal(p.name, BYTES("state")))
		return parse_state(p.value, &q->finished)
			       ? NULL
			       : "unfinished or finished";
	if (bytes_equal(p.name, BYTES("finished")))
		return http_flag(p.value, &q->finished) ? NULL
							: QUERY_FLAG_WANTED;
	if (bytes_equal(p.name, BYTES("sort")))
		return parse_sort(q, p.value) ? NULL : "number, age or -number";
	if (bytes_equal(p.name, BYTES("total")))
		return http_flag(p.value, &q->total) ? NULL : QUERY_FLAG_WANTED;
	if (bytes_equal(p.name, BYTES("after")))
		return http_number(p.value, INT64_MAX, &q->filter.after)
			       ? NULL
			       : QUERY_AFTER_WANTED;
	if (bytes_equal(p.name, BYTES("limit")))
		return query_limit(p.value, &q->filter.limit)
			       ? NULL
			       : QUERY_LIMIT_WANTED;
	if (bytes_equal(p.name, BYTES("kind")) && !q->any_kind)
		known = false;
	want = known ? filter_take(&q->filter, p, q->wall_ms, &known) : NULL;
	return known ? want
		     : "one of state, finished, sort, total, after, "
		       "limit, " FILTER_NAMES
		       " (kind only under /transactions)";
}

/* What finished transactions are not kept with cannot be asked for. */
static bool check_finished(const struct question *q, struct http_answer *answer)
{
	const char *wrong = filter_only_unfinished(&q->filter);

	if (!wrong && q->oldest_first)
		wrong = "sort";
	if (!wrong && q->total)
		wrong = "total";
	if (!wrong)
		return true;
	http_problem_at(answer, PROBLEM_BAD_QUERY, wrong,
			"%s does not apply to completed transactions; omit "
			"either it or state=finished",
			wrong);
	return false;
}

/* ---- the two sources ---- */

static bool each_unfinished(void *ctx, struct gtx_view gtx)
{
	struct page *page = ctx;

	if (page->given == page->filter->limit) {
		page->more = true;
		return false;
	}
	json_object(page->json, NULL);
	view_gtx(page->json, page->coordinator, &gtx);
	json_end(page->json);
	page->given++;
	page->last = gtx.number;
	return true;
}

static void list_unfinished(const struct http_api *api, struct page *page)
{
	const struct door_port *port = api->port;
	struct gtx_filter filter = *page->filter;

	filter.limit++; /* the one more says that there is a next page */
	(void)core_list(port->core(port->ctx), &filter, port->now_ms(port->ctx),
			each_unfinished, page);
}

static bool each_finished(void *ctx, const struct archive *gtx)
{
	struct page *page = ctx;

	if (page->given == page->filter->limit ||
	    page->seen == QUERY_SCAN_MAX) {
		page->more = true;
		return false;
	}
	page->seen++;
	page->last = gtx->gtx;
	if (!archive_fits(page->filter, gtx, &page->room))
		return true;
	json_object(page->json, NULL);
	view_archived(page->json, page->coordinator, gtx);
	json_end(page->json);
	page->given++;
	return true;
}

static int list_finished(const struct http_api *api, struct arena *arena,
			 struct page *page)
{
	/* The store reads all that it is asked for before the first is looked at. */
	size_t scan = filter_is_any(page->filter) ? page->filter->limit
						  : QUERY_SCAN_MAX;

	buf_init(&page->room, &arena->as_mem);
	return store_archived(api->port->store(api->port->ctx),
			      page->filter->after, scan + 1, each_finished,
			      page);
}

static bool means_one(const struct http_api *api, const struct question *q,
		      uint64_t *number)
{
	struct bytes coordinator;

	return xid_parse(q->filter.text, &coordinator, number) == OK &&
	       bytes_equal(coordinator, api->port->coordinator);
}

static void the_archived(void *ctx, const struct archive *gtx)
{
	struct page *page = ctx;

	json_object(page->json, NULL);
	view_archived(page->json, page->coordinator, gtx);
	json_end(page->json);
	page->given++;
}

static void no_branch(void *ctx, struct branch_view branch)
{
	(void)ctx;
	(void)branch;
}

/* At most one. */
static int list_one(const struct http_api *api, struct page *page,
		    uint64_t number)
{
	const struct door_port *port = api->port;
	const struct core *core = port->core(port->ctx);
	enum gtx_status status;
	struct gtx_view gtx;
	int rc = core_show(core, number, port->now_ms(port->ctx), &gtx,
			   no_branch, NULL);

	if (rc == OK) {
		(void)each_unfinished(page, gtx);
		return OK;
	}
	rc = store_archived_one(port->store(port->ctx), number, the_archived,
				page);
	if (rc != E_NOTFOUND || core_outcome(core, number, &status) != OK)
		return rc == E_NOTFOUND ? OK : rc;
	json_object(page->json, NULL);
	view_outcome(page->json, page->coordinator, number, status,
		     core_end_mark(core, number));
	json_end(page->json);
	page->given++;
	return OK;
}

static void put_total(const struct http_api *api, const struct question *q,
		      struct json *j)
{
	const struct door_port *port = api->port;
	struct gtx_filter filter = q->filter;

	filter.limit = TOTAL_MAX;
	json_number(j, "total",
		    core_count(port->core(port->ctx), &filter,
			       port->now_ms(port->ctx)));
}

/* ---- a service's own sagas ---- */

struct own_list {
	const struct http_api *api;
	struct page *page;
	struct saga_search search;
	bool finished;
	int rc;
};

static const char *take_own(void *ctx, struct target_param p)
{
	struct own_list *own = ctx;

	if (bytes_equal(p.name, BYTES("business_key")))
		own->search.business_key = p.value;
	else if (bytes_equal(p.name, BYTES("name")))
		own->search.machine = p.value;
	else if (bytes_equal(p.name, BYTES("state")))
		return parse_state(p.value, &own->finished)
			       ? NULL
			       : "unfinished or finished";
	else if (bytes_equal(p.name, BYTES("finished")))
		return http_flag(p.value, &own->finished) ? NULL
							  : QUERY_FLAG_WANTED;
	else
		return "one of business_key, name, state and finished, for a "
		       "token that may not list all sagas";
	return NULL;
}

static void each_own(void *ctx, uint64_t number, bool finished)
{
	struct own_list *own = ctx;

	if (own->rc == OK && finished == own->finished)
		own->rc = list_one(own->api, own->page, number);
}

enum http_verdict http_list_own_sagas(const struct http_api *api,
				      struct http_call *call,
				      struct http_answer *answer)
{
	const struct gtx_filter all = { .limit = SIZE_MAX };
	struct page page = { .coordinator = api->port->coordinator,
			     .filter = &all };
	struct own_list own = {
		.api = api,
		.page = &page,
		.search = { .own_only = true, .owner = call->actor.name },
	};
	bool understood = query_read(call, answer, take_own, &own);
	struct json j;

	if (own.search.business_key.len == 0) {
		http_problem(
			answer, PROBLEM_FORBIDDEN,
			"this token may only look up its own sagas, with "
			"?business_key=…; listing all of them requires the "
			"scope read");
		return HTTP_ANSWERED;
	}
	if (!understood)
		return HTTP_ANSWERED;
	j = http_answer_json(answer, 200);
	page.json = &j;
	json_object(&j, NULL);
	json_array(&j, "transactions");
	core_sagas_by_key(api->port->core(api->port->ctx), &own.search,
			  each_own, &own);
	json_end(&j);
	json_null(&j, "next");
	json_end(&j);
	if (own.rc == E_NOMEM)
		return http_no_memory(answer);
	if (own.rc != OK)
		http_store_problem(api, answer, own.rc);
	return HTTP_ANSWERED;
}

/* ---- all ---- */

enum http_verdict http_list_kinds(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer, unsigned kinds)
{
	struct question q = { .filter = filter_any(), .any_kind = kinds == 0 };
	struct page page = { .coordinator = api->port->coordinator,
			     .filter = &q.filter };
	uint64_t number;
	struct json j;
	int rc = OK;

	q.wall_ms = api->port->wall_ms(api->port->ctx);
	q.filter.kinds = kinds;
	q.filter.limit = QUERY_LIMIT;
	if (!query_read(call, answer, take, &q) ||
	    (q.finished && !check_finished(&q, answer)))
		return HTTP_ANSWERED;
	j = http_answer_json(answer, 200);
	page.json = &j;
	json_object(&j, NULL);
	json_array(&j, "transactions");
	if (means_one(api, &q, &number))
		rc = list_one(api, &page, number);
	else if (q.finished)
		rc = list_finished(api, call->arena, &page);
	else
		list_unfinished(api, &page);
	json_end(&j);
	if (page.more)
		json_id(&j, "next", page.last);
	else
		json_null(&j, "next");
	if (q.total && means_one(api, &q, &number))
		json_number(&j, "total", page.given);
	else if (q.total)
		put_total(api, &q, &j);
	json_end(&j);
	if (rc == E_NOMEM)
		return http_no_memory(answer);
	if (rc != OK)
		http_store_problem(api, answer, rc);
	return HTTP_ANSWERED;
}

enum http_verdict http_list(const struct http_api *api, struct http_call *call,
			    struct http_answer *answer, struct request *request)
{
	(void)request;
	return http_list_kinds(api, call, answer, 0);
}
