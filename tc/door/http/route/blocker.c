#include "tc/door/http/routes.h"

#include "base/credential.h"
#include "base/xid.h"
#include "tc/core/inspect/core_causes.h"
#include "tc/door/http/query.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"

#include <stdlib.h>

/*
 * GET /api/v1/blockers?xid&limit: lock holders, by how many others they block.
 */

struct blocker_query {
	struct bytes coordinator;
	uint64_t only; /* 0: all */
	size_t limit;
};

static const char *take_blocker_param(void *ctx, struct target_param p)
{
	struct blocker_query *q = ctx;
	struct bytes coordinator;

	if (bytes_equal(p.name, BYTES("limit")))
		return query_limit(p.value, &q->limit) ? NULL
						       : QUERY_LIMIT_WANTED;
	if (!bytes_equal(p.name, BYTES("xid")))
		return "one of xid, limit";
	if (http_number(p.value, INT64_MAX, &q->only) && q->only > 0)
		return NULL;
	return xid_parse(p.value, &coordinator, &q->only) == OK &&
			       bytes_equal(coordinator, q->coordinator)
		       ? NULL
		       : "an xid of this coordinator, or its number";
}

static void collect_blocker(void *list, const struct blocker_view *v)
{
	buf_put(list, (struct bytes){ (const uint8_t *)v, sizeof *v });
}

static int compare_blockers(const void *pa, const void *pb)
{
	const struct blocker_view *a = pa, *b = pb;

	if (a->n_blocked != b->n_blocked)
		return a->n_blocked > b->n_blocked ? -1 : 1;
	return (a->gtx > b->gtx) - (a->gtx < b->gtx);
}

static void put_blocker(struct json *j, const struct door_port *port,
			const struct blocker_view *v, struct buf *key)
{
	struct gtx_view gtx;
	int rc = core_show(port->core(port->ctx), v->gtx,
			   port->now_ms(port->ctx), &gtx, NULL, NULL);

	REQUIRE(rc == OK);
	buf_clear(key);
	if (v->key.len > 0)
		view_lock_key(key, v->key);
	if (buf_error(key) != OK)
		j->out->error = E_NOMEM;
	json_object(j, NULL);
	view_xid(j, "xid", port->coordinator, v->gtx);
	json_text(j, "name", gtx.name);
	json_text(j, "application", gtx.application);
	json_text_or_null(j, "business_key", gtx.business_key);
	json_text(j, "status", bytes_of(gtx_status_name((int)gtx.status)));
	json_bool(j, "hung", gtx_status_hung((int)gtx.status));
	json_number(j, "age_ms", gtx.age_ms);
	json_number(j, "locks", gtx.n_locks);
	json_number(j, "blocked", v->n_blocked);
	json_number(j, "waiting", v->n_waiting);
	json_number(j, "blocking_ms", v->blocking_ms);
	json_number(j, "last_blocked_ms", v->last_blocked_ms);
	json_masked_or_null(j, "resource", v->resource);
	view_database(j, core_database(port->core(port->ctx), v->resource));
	json_text_or_null(j, "key", buf_bytes(key));
	json_id(j, "revision", gtx.revision);
	json_text_or_null(j, "action",
			  bytes_of(gtx.status == GTX_BEGIN ? "rollback" : ""));
	json_end(j);
}

enum http_verdict http_blockers(const struct http_api *api,
				struct http_call *call,
				struct http_answer *answer,
				struct request *request)
{
	const struct door_port *port = api->port;
	const struct mem *mem = &call->arena->as_mem;
	struct blocker_query q = { .coordinator = port->coordinator,
				   .limit = QUERY_LIMIT };
	struct blocker_view *blockers;
	struct buf list, key;
	struct json j;
	size_t n;

	(void)request;
	if (!query_read(call, answer, take_blocker_param, &q))
		return HTTP_ANSWERED;
	buf_init(&list, mem);
	buf_init(&key, mem);
	if (core_blockers(port->core(port->ctx), q.only,
			  port->now_ms(port->ctx), mem, collect_blocker,
			  &list) != OK ||
	    buf_error(&list) != OK)
		return http_no_memory(answer);
	blockers = (void *)list.data;
	n = list.len / sizeof *blockers;
	if (n > 0)
		qsort(blockers, n, sizeof *blockers, compare_blockers);
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_array(&j, "blockers");
	for (size_t i = 0; i < n && i < q.limit; i++)
		put_blocker(&j, port, &blockers[i], &key);
	json_end(&j);
	json_number(&j, "total", n);
	if (q.only == 0) {
		view_unwatched(&j, port->core(port->ctx));
		view_prepared_holders(&j, port);
		json_number(&j, "orphaned",
			    core_orphaned(port->core(port->ctx),
					  port->now_ms(port->ctx), NULL, NULL));
	}
	json_end(&j);
	return HTTP_ANSWERED;
}
