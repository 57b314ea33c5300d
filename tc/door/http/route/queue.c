#include "tc/door/http/routes.h"

#include "base/lock_key.h"
#include "base/wire/row_name.h"
#include "base/xid.h"
#include "tc/door/http/body.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/transaction.h"

/*
 * The queue for hot rows (tc/core/queue.h):
 *
 *   POST /api/v1/transactions/{xid}/queue   {"rows", "previous", "wait_ms"}
 */

#define QUEUE_ROWS_MAX 16
/* No row's name has a space in its table. */
#define HOLDERS_TABLE "rows of"

struct queue_body {
	struct bytes rows, previous;
	uint64_t wait_ms;
};

static const struct field queue_members[] = {
	FIELD(struct queue_body, rows, FIELD_LIST, true, QUEUE_ROWS_MAX),
	FIELD(struct queue_body, previous, FIELD_TEXT, false, XID_LEN_MAX),
	FIELD(struct queue_body, wait_ms, FIELD_NUMBER, false, WAIT_MAX),
};

/* Empty if there is no memory. */
static struct bytes queue_key(struct arena *arena, struct bytes table,
			      struct bytes value)
{
	struct buf key;

	buf_init(&key, &arena->as_mem);
	lock_key_begin(&key, BYTES(QUEUE_RESOURCE), table);
	lock_key_value(&key, value);
	return buf_error(&key) == OK ? buf_bytes(&key) : BYTES("");
}

static bool read_row_name(struct arena *arena, struct bytes item,
			  struct row_name *name)
{
	struct buf text;

	if (json_type(item) != JSON_TEXT || !json_text_whole(item))
		return false;
	buf_init(&text, &arena->as_mem);
	json_get_text(&text, item);
	return row_name_parse(name, buf_bytes(&text));
}

enum http_verdict http_queue(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	struct queue_body body = { .wait_ms = 0 };
	struct bytes *items, *keys, coordinator;
	struct row_name name = { .holder = { 0 } };
	size_t n_rows = 0, n_keys;
	uint64_t holder;

	if (!http_about(api, call, answer, RQ_LOCK_CHECK, request) ||
	    !body_read(call, answer, queue_members, ARRAY_LEN(queue_members),
		       &body) ||
	    !(items = body_items(call, answer, body.rows, &n_rows)))
		return HTTP_ANSWERED;
	keys = arena_array(call->arena, n_rows + 2, sizeof *keys);
	if (!keys)
		return http_no_memory(answer);
	for (n_keys = 0; n_keys < n_rows &&
			 read_row_name(call->arena, items[n_keys], &name);
	     n_keys++)
		keys[n_rows - 1 - n_keys] =
			queue_key(call->arena, name.table, name.id);
	if (n_keys < n_rows ||
	    xid_parse(name.holder, &coordinator, &holder) != OK) {
		(void)body_refuse(
			call, answer, NULL, "rows",
			"a list of the names that lock conflicts gave their rows, with at least one");
		return HTTP_ANSWERED;
	}
	if (body.previous.len > 0)
		keys[n_keys++] = queue_key(call->arena, BYTES(HOLDERS_TABLE),
					   body.previous);
	keys[n_keys++] =
		queue_key(call->arena, BYTES(HOLDERS_TABLE), name.holder);
	for (size_t i = 0; i < n_keys; i++)
		if (keys[i].len == 0)
			return http_no_memory(answer);

	request->resource = BYTES(QUEUE_RESOURCE);
	request->lock_keys = keys;
	request->n_lock_keys = n_keys;
	request->n_shared_keys = 1;
	request->wait_ms = call->wait_ms = body.wait_ms;
	request->queue = (struct queue_request){
		.attempts = (uint32_t)n_rows,
		.waiting_max = api->queued_max,
		.holder = bytes_equal(coordinator, api->port->coordinator)
				  ? holder
				  : 0,
	};
	return HTTP_ASKED;
}
