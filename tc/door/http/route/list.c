#include "tc/door/http/route/list.h"

#include "tc/door/http/authorize.h"
#include "tc/door/http/filter.h"
#include "tc/door/http/find/tx_cursor.h"
#include "tc/door/http/query.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/routes.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"

/*
 * GET /api/v1/transactions; messages and sagas are listed by the same
 * questions. Unfinished ones come from the core, oldest first unless asked
 * otherwise; finished ones from the archive, newest first, as are all of them. `next` is the cursor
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
	bool unfinished, finished;
	bool oldest_first; /* was asked for, in words */
	bool any_kind;     /* the query may say which */
	bool total;
	uint64_t wall_ms;
};

struct page {
	struct json *json;
	struct bytes coordinator;
	const struct gtx_filter *filter;
	struct page_end end;
	size_t total;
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
		return filter_state(p.value, &q->unfinished, &q->finished)
			       ? NULL
			       : FILTER_STATE_WANTED;
	if (bytes_equal(p.name, BYTES("finished"))) {
		if (!http_flag(p.value, &q->finished))
			return QUERY_FLAG_WANTED;
		q->unfinished = !q->finished;
		return NULL;
	}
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
	if (wrong)
		filter_refuse_finished(answer, wrong);
	return !wrong;
}

/* ---- the two sources ---- */

static bool each_unfinished(void *ctx, struct gtx_view gtx)
{
	struct page *page = ctx;

	if (page->end.rows == page->filter->limit) {
		page->end.more = true;
		return false;
	}
	json_object(page->json, NULL);
	view_gtx(page->json, page->coordinator, &gtx);
	json_end(page->json);
	page->end.rows++;
	page->end.next = gtx.number;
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

/* These outlive the call, because the route runs again for each answer of the store. */
struct list_cursors {
	struct tx_cursor rows, total;
};

static int list_with_finished(const struct http_api *api,
			      struct http_call *call, const struct question *q,
			      struct page *page)
{
	struct list_cursors *c = call->work;
	int rc;

	if (!c) {
		c = call->work = arena_alloc(call->arena, sizeof *c);
		if (!c)
			return E_NOMEM;
		c->rows = (struct tx_cursor){ .port = api->port,
					      .filter = q->filter,
					      .unfinished = q->unfinished,
					      .finished = true };
		c->total = c->rows;
		c->total.filter.after = 0;
		c->total.filter.limit = TOTAL_MAX;
		c->total.filter.numbers_only = true;
		tx_cursor_init(&c->rows, &call->arena->as_mem);
		tx_cursor_init(&c->total, &call->arena->as_mem);
	}
	rc = tx_cursor_read(&c->rows, q->filter.limit, page->json, &page->end);
	return rc == OK && q->total ? tx_cursor_count(&c->total, &page->total)
				    : rc;
}

static size_t count_unfinished(const struct http_api *api,
			       const struct question *q)
{
	const struct door_port *port = api->port;
	struct gtx_filter filter = q->filter;

	filter.limit = TOTAL_MAX;
	return core_count(port->core(port->ctx), &filter,
			  port->now_ms(port->ctx));
}

/* ---- a service's own sagas ---- */

struct own_list {
	const struct http_api *api;
	struct json *json;
	size_t rows;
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
		own->rc = tx_row_by_number(own->api->port, number, NULL,
					   own->json, &own->rows);
}

enum http_verdict http_list_own_sagas(const struct http_api *api,
				      struct http_call *call,
				      struct http_answer *answer)
{
	struct own_list own = {
		.api = api,
		.search = { .own_only = http_reach(call) != REACH_ALL,
			    .owner = call->actor.name },
	};
	bool understood = query_read(call, answer, take_own, &own);
	struct json j;

	if (own.search.business_key.len == 0) {
		http_problem(
			answer, PROBLEM_FORBIDDEN,
			"this token may only look up sagas with "
			"?business_key=…; listing all of them requires the "
			"scope read");
		return HTTP_ANSWERED;
	}
	if (!understood)
		return HTTP_ANSWERED;
	j = http_answer_json(answer, 200);
	own.json = &j;
	json_object(&j, NULL);
	json_array(&j, "transactions");
	core_sagas_by_key(api->port->core(api->port->ctx), &own.search,
			  each_own, &own);
	json_end(&j);
	page_put_end(&j, &(struct page_end){ .rows = own.rows }, own.rows);
	json_end(&j);
	return page_answered(api, answer, own.rc);
}

/* ---- all ---- */

static bool names_business_key(const struct http_call *call)
{
	for (size_t i = 0; i < call->parsed.n_params; i++)
		if (bytes_equal(call->parsed.params[i].name,
				BYTES("business_key")))
			return call->parsed.params[i].value.len > 0;
	return false;
}

enum http_verdict http_list_kinds(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer, unsigned kinds)
{
	struct question q = { .filter = filter_any(),
			      .unfinished = true,
			      .any_kind = kinds == 0,
			      .wall_ms = query_now(api, call) };
	struct page page = { .coordinator = api->port->coordinator,
			     .filter = &q.filter };
	uint64_t reach = 0;
	uint64_t number;
	struct json j;
	bool is_xid;
	int rc = OK;

	q.filter.kinds = kinds;
	q.filter.limit = QUERY_LIMIT;
	/* Programs look up a saga or a message by its key, and "abc" is not "ABC" to them. */
	q.filter.verbatim = kinds != 0 && names_business_key(call);
	if (!query_read(call, answer, take, &q) ||
	    (q.finished && !check_finished(&q, answer)))
		return HTTP_ANSWERED;
	is_xid = tx_number_of_xid(api->port, q.filter.text, &number);
	j = http_answer_json(answer, 200);
	page.json = &j;
	json_object(&j, NULL);
	json_array(&j, "transactions");
	if (is_xid)
		rc = tx_row_by_number(api->port, number, NULL, &j,
				      &page.end.rows);
	else if (q.finished)
		rc = list_with_finished(api, call, &q, &page);
	else
		list_unfinished(api, &page);
	if (rc == OK && q.finished)
		rc = page_read_reach(api->port, PAGE_OF_ARCHIVE, &reach);
	json_end(&j);
	page_put_end(&j, &page.end, q.filter.limit);
	if (q.finished)
		page_put_reach(&j, PAGE_OF_ARCHIVE, reach);
	if (q.total && is_xid)
		page.total = page.end.rows;
	else if (q.total && !q.finished)
		page.total = count_unfinished(api, &q);
	if (q.total)
		json_number(&j, "total", page.total);
	if (page.total == TOTAL_MAX)
		json_bool(&j, "total_capped", true);
	json_end(&j);
	return page_answered(api, answer, rc);
}

enum http_verdict http_list(const struct http_api *api, struct http_call *call,
			    struct http_answer *answer, struct request *request)
{
	(void)request;
	return http_list_kinds(api, call, answer, 0);
}
