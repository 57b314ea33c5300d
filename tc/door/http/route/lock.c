#include "tc/door/http/routes.h"

#include "base/bytes.h"
#include "base/credential.h"
#include "base/wire/wait_report.h"
#include "tc/door/http/body.h"
#include "tc/door/http/query.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/transaction.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"

/*
 * Who holds rows, and who waits for whom.
 *
 *   GET /api/v1/locks?resource&key&waited_for&after&limit
 *   GET /api/v1/waits
 *
 * A page of locks ends with the branch that fills it, so it may be longer than
 * asked for, and after so many locks that were looked at; `next` is
 * "TRANSACTION.BRANCH".
 */

#define EDGES_MAX 10000

struct question {
	struct lock_filter filter;
	struct bytes key; /* part of it, as it is shown */
	size_t limit;
};

struct page {
	struct json *json;
	struct bytes coordinator;
	const struct core *core;
	const struct question *question;
	struct buf text; /* the key at hand */
	struct buf folded,
		wanted;     /* that key and the filter's, by fold_key() */
	struct buf unnamed; /* .wanted without column names */
	size_t given, seen;
	uint64_t gtx, branch; /* looked at last */
	const struct door_port *port;
	struct gtx_view holder, waiter; /* of the last row */
	bool more;
};

/* "42.43" */
static bool parse_after(struct bytes text, struct lock_filter *f)
{
	const uint8_t *dot = memchr(text.data, '.', text.len);
	struct bytes gtx = text, branch;

	if (!dot)
		return false;
	gtx.len = (size_t)(dot - text.data);
	branch = (struct bytes){ dot + 1, text.len - gtx.len - 1 };
	return http_number(gtx, INT64_MAX, &f->after_gtx) &&
	       http_number(branch, UINT64_MAX, &f->after_branch);
}

static const char *take(void *ctx, struct target_param p)
{
	struct question *q = ctx;

	if (bytes_equal(p.name, BYTES("waited_for")))
		return http_flag(p.value, &q->filter.waited_for)
			       ? NULL
			       : QUERY_FLAG_WANTED;
	if (bytes_equal(p.name, BYTES("after")))
		return p.value.len > 0 && parse_after(p.value, &q->filter)
			       ? NULL
			       : QUERY_AFTER_WANTED;
	if (bytes_equal(p.name, BYTES("limit")))
		return query_limit(p.value, &q->limit) ? NULL
						       : QUERY_LIMIT_WANTED;
	if (bytes_equal(p.name, BYTES("resource")))
		q->filter.resource = http_trim(p.value);
	else if (bytes_equal(p.name, BYTES("key")))
		q->key = p.value;
	else
		return "one of resource, key, waited_for, after, limit";
	return NULL;
}

/* Consecutive rows often name the same transaction, so *view serves as a cache. */
static bool look_up(const struct page *page, uint64_t number,
		    struct gtx_view *view)
{
	const struct door_port *port = page->port;

	return view->number == number ||
	       core_show(page->core, number, port->now_ms(port->ctx), view,
			 NULL, NULL) == OK;
}

static void put_lock(struct page *page, const struct lock_view *lock)
{
	struct json *j = page->json;

	json_object(j, NULL);
	json_masked(j, "resource", lock->resource);
	view_database(j, core_database(page->core, lock->resource));
	json_text(j, "key", buf_bytes(&page->text));
	view_xid(j, "xid", page->coordinator, lock->gtx);
	json_id(j, "branch", lock->branch);
	json_text(j, "status", bytes_of(gtx_status_name((int)lock->status)));
	json_bool(j, "hung", gtx_status_hung((int)lock->status));
	json_number(j, "age_ms", lock->age_ms);
	json_number(j, "waiters", lock->n_waiters);
	json_bool(j, "shared", lock->shared);
	if (lock->captured)
		json_bool(j, "captured", true);
	if (look_up(page, lock->gtx, &page->holder)) {
		json_text(j, "name", page->holder.name);
		json_text_or_null(j, "business_key", page->holder.business_key);
	}
	json_end(j);
}

/* Keeps what a filter compares: no blanks, case, quotes or escapes. */
static void fold_key(struct buf *out, struct bytes text)
{
	buf_clear(out);
	for (size_t i = 0; i < text.len; i++)
		if (!strchr(" \t\r\n'\"\\", text.data[i]))
			buf_put_u8(out, ascii_lower(text.data[i]));
}

/* A report names the row t(1,2) as t(a=1,b=2). */
static void drop_column_names(struct buf *out, struct bytes folded)
{
	size_t value_at = 0; /* in `out`, while a name may still follow */

	for (size_t i = 0; i < folded.len; i++) {
		const uint8_t c = folded.data[i];

		if (c == '=' && value_at > 0) {
			out->len = value_at;
			value_at = 0;
			continue;
		}
		buf_put_u8(out, c);
		if (c == ',' || (c == '(' && !memchr(folded.data, '(', i)))
			value_at = out->len;
	}
}

static bool each_lock(void *ctx, struct lock_view lock)
{
	struct page *page = ctx;
	bool next = lock.gtx != page->gtx || lock.branch != page->branch;

	if (next && (page->given >= page->question->limit ||
		     page->seen >= QUERY_SCAN_MAX)) {
		page->more = true;
		return false;
	}
	page->seen++;
	page->gtx = lock.gtx;
	page->branch = lock.branch;
	buf_clear(&page->text);
	view_lock_key(&page->text, lock.key);
	if (page->wanted.len > 0)
		fold_key(&page->folded, buf_bytes(&page->text));
	if (buf_error(&page->text) != OK || buf_error(&page->folded) != OK ||
	    buf_error(&page->wanted) != OK || buf_error(&page->unnamed) != OK)
		page->json->out->error = E_NOMEM;
	if (!query_contains(buf_bytes(&page->folded),
			    buf_bytes(&page->wanted)) &&
	    !query_contains(buf_bytes(&page->folded),
			    buf_bytes(&page->unnamed)))
		return true;
	put_lock(page, &lock);
	page->given++;
	return true;
}

static void put_next(struct page *page, struct arena *arena)
{
	struct buf next;

	buf_init(&next, &arena->as_mem);
	buf_printf(&next, "%llu.%llu", (unsigned long long)page->gtx,
		   (unsigned long long)page->branch);
	if (page->more)
		json_text(page->json, "next", buf_bytes(&next));
	else
		json_null(page->json, "next");
	if (buf_error(&next) != OK)
		page->json->out->error = E_NOMEM;
}

enum http_verdict http_locks(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	const struct door_port *port = api->port;
	struct question q = { .filter = { .limit = SIZE_MAX },
			      .limit = QUERY_LIMIT };
	struct page page = { .core = port->core(port->ctx),
			     .coordinator = port->coordinator,
			     .question = &q,
			     .port = port };
	const size_t orphaned =
		core_orphaned(page.core, port->now_ms(port->ctx), NULL, NULL);
	struct json j;

	(void)request;
	if (!query_read(call, answer, take, &q))
		return HTTP_ANSWERED;
	j = http_answer_json(answer, 200);
	page.json = &j;
	buf_init(&page.text, &call->arena->as_mem);
	buf_init(&page.folded, &call->arena->as_mem);
	buf_init(&page.wanted, &call->arena->as_mem);
	buf_init(&page.unnamed, &call->arena->as_mem);
	fold_key(&page.wanted, q.key);
	drop_column_names(&page.unnamed, buf_bytes(&page.wanted));
	json_object(&j, NULL);
	json_array(&j, "locks");
	(void)core_locks(port->core(port->ctx), &q.filter,
			 port->now_ms(port->ctx), each_lock, &page);
	json_end(&j);
	put_next(&page, call->arena);
	if (orphaned > 0)
		json_number(&j, "orphaned", orphaned);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* ---- waits ---- */

static struct bytes key_or_name(const struct gtx_view *gtx)
{
	return gtx->business_key.len > 0 ? gtx->business_key : gtx->name;
}

static bool each_wait(void *ctx, struct wait_view wait)
{
	struct page *page = ctx;
	struct json *j = page->json;

	if (page->given == EDGES_MAX) {
		page->more = true;
		return false;
	}
	page->given++;
	buf_clear(&page->text);
	view_lock_key(&page->text, wait.key);
	if (buf_error(&page->text) != OK)
		j->out->error = E_NOMEM;
	json_object(j, NULL);
	view_xid(j, "waiter", page->coordinator, wait.waiter);
	view_xid(j, "holder", page->coordinator, wait.holder);
	json_bool(j, "held", wait.held);
	json_bool(j, "takes", wait.takes);
	json_masked(j, "resource", wait.resource);
	view_database(j, core_database(page->core, wait.resource));
	json_text(j, "key", buf_bytes(&page->text));
	json_number(j, "waited_ms", wait.waited_ms);
	json_number(j, "left_ms", wait.left_ms);
	json_bool(j, "shared", wait.shared);
	json_number(j, "holders", wait.n_holders);
	if (look_up(page, wait.waiter, &page->waiter))
		json_text(j, "waiter_label", key_or_name(&page->waiter));
	if (look_up(page, wait.holder, &page->holder))
		json_text(j, "holder_label", key_or_name(&page->holder));
	json_end(j);
	return true;
}

static bool each_session(void *ctx, const struct database_wait_view *wait)
{
	struct page *page = ctx;
	struct json *j = page->json;

	if (page->given == EDGES_MAX) {
		page->more = true;
		return false;
	}
	page->given++;
	json_object(j, NULL);
	json_number(j, "pid", wait->pid);
	json_text(j, "user", wait->user);
	json_text(j, "application", wait->application);
	json_bool(j, "global", wait->global);
	json_text(j, "holder", wait->holder_xid);
	if (wait->holder != 0 && look_up(page, wait->holder, &page->holder))
		json_text(j, "holder_label", key_or_name(&page->holder));
	json_masked(j, "resource", wait->resource);
	view_database(j, core_database(page->core, wait->resource));
	json_text(j, "table", wait->table);
	if (wait->key.len > 0) {
		buf_clear(&page->text);
		view_lock_key(&page->text, wait->key);
		if (buf_error(&page->text) != OK)
			j->out->error = E_NOMEM;
		json_text(j, "key", buf_bytes(&page->text));
	}
	json_number(j, "waited_ms", wait->waited_ms);
	json_end(j);
	return true;
}

static bool each_blocked(void *ctx, const struct blocked_view *wait)
{
	struct page *page = ctx;
	struct json *j = page->json;

	if (page->given == EDGES_MAX) {
		page->more = true;
		return false;
	}
	page->given++;
	json_object(j, NULL);
	view_xid(j, "waiter", page->coordinator, wait->waiter);
	if (look_up(page, wait->waiter, &page->waiter))
		json_text(j, "waiter_label", key_or_name(&page->waiter));
	if (wait->holder != 0)
		view_xid(j, "holder", page->coordinator, wait->holder);
	if (wait->holder != 0 && look_up(page, wait->holder, &page->holder))
		json_text(j, "holder_label", key_or_name(&page->holder));
	json_number(j, "session", wait->session);
	json_number(j, "holder_session", wait->blocker);
	json_bool(j, "holder_idle", wait->holder_is_idle);
	json_masked(j, "resource", wait->resource);
	view_database(j, core_database(page->core, wait->resource));
	json_text(j, "table", wait->table);
	json_number(j, "waited_ms", wait->waited_ms);
	json_end(j);
	return true;
}

enum http_verdict http_waits(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	const struct door_port *port = api->port;
	struct page page = { .core = port->core(port->ctx),
			     .coordinator = port->coordinator,
			     .port = port };
	struct json j;

	(void)request;
	j = http_answer_json(answer, 200);
	page.json = &j;
	buf_init(&page.text, &call->arena->as_mem);
	json_object(&j, NULL);
	json_array(&j, "edges");
	core_waits(port->core(port->ctx), port->now_ms(port->ctx), each_wait,
		   &page);
	json_end(&j);
	json_array(&j, "sessions");
	core_database_waits(page.core, port->now_ms(port->ctx), each_session,
			    &page);
	json_end(&j);
	json_array(&j, "blocked");
	core_blocked(page.core, port->now_ms(port->ctx), each_blocked, &page);
	json_end(&j);
	view_unwatched(&j, page.core);
	view_prepared_holders(&j, api->port);
	json_bool(&j, "more", page.more);
	json_end(&j);
	return HTTP_ANSWERED;
}

/* ---- the victim of a deadlock ---- */

enum http_verdict http_victim(const struct http_api *api,
			      struct http_call *call,
			      struct http_answer *answer,
			      struct request *request)
{
	return http_about(api, call, answer, RQ_VICTIM, request) &&
			       body_read(call, answer, NULL, 0, NULL)
		       ? HTTP_ASKED
		       : HTTP_ANSWERED;
}

enum http_verdict http_victim_said(const struct http_api *api,
				   struct http_call *call,
				   const struct reply *reply,
				   struct http_answer *answer,
				   struct request *request)
{
	static const char *const reasons[] = { [WAIT_DEADLOCK] = "deadlock",
					       [WAIT_OWN_CALLER] = "own_caller",
					       [WAIT_ENDED] = "ended" };
	struct json j;

	(void)request;
	if (reply->err != OK) {
		http_refuse(api, call, reply, answer);
		return HTTP_ANSWERED;
	}
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_text(&j, "xid", call->xid);
	json_text(&j, "status", bytes_of(gtx_status_name((int)reply->status)));
	if (reply->count != WAIT_REASON_NONE) {
		json_text(&j, "reason", bytes_of(reasons[reply->count]));
		json_text(&j, "message", reply->detail);
	}
	if (reply->key.len > 0)
		json_text(&j, "row", reply->key);
	json_end(&j);
	return HTTP_ANSWERED;
}
