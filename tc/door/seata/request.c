#include "tc/door/seata/impl.h"

#include "base/hash.h"
#include "base/json.h"
#include "base/log.h"
#include "base/xid.h"
#include "tc/core/core_view.h"
#include "tc/door/agents/limits.h"
#include "tc/door/seata/locks.h"

#include <stdio.h>

/* Tracks the clients' requests while the core handles them, and routes the replies. */

struct client_request {
	struct map_node node;
	struct list client_link;
	uint64_t id; /* in the core */
	struct client *client;
	struct reply_slot slot;
	struct seata_request_info info;
	bool holds_row_locks; /* a precondition of info.fail_fast */
};

/* ---- merged replies ---- */

struct merged_reply {
	struct seata *door;
	struct seata_frame head;
	size_t n, n_pending;
	bool suppressed; /* one reply is withheld, so the whole frame is */
	struct bytes replies[];
};

struct merged_reply *merged_reply_new(struct client *c,
				      const struct seata_frame *head, size_t n)
{
	struct seata *d = c->door;
	struct merged_reply *w =
		mem_alloc(d->base.mem, sizeof *w + n * sizeof(struct bytes));

	if (!w)
		return NULL;
	w->door = d;
	w->head = *head;
	w->n = w->n_pending = n;
	return w;
}

static void merged_reply_free(struct merged_reply *w)
{
	for (size_t i = 0; i < w->n; i++)
		mem_free(w->door->base.mem,
			 (void *)(uintptr_t)w->replies[i].data);
	mem_free(w->door->base.mem, w);
}

static void merged_reply_send(const struct merged_reply *w, struct client *c)
{
	struct buf *out = stream_out(c->conn.stream);
	size_t frame = seata_frame_begin(out, &w->head);
	size_t many = seata_many_begin(out, SEATA_MERGED_DONE, w->n);

	for (size_t i = 0; i < w->n; i++)
		buf_put(out, w->replies[i]);
	seata_many_end(out, many);
	seata_frame_end(out, frame);
	c->door->base.messages_out++;
}

/* Releases one slot. The last release sends the frame, unless `c` is NULL. */
static void merged_reply_release(struct merged_reply *w, struct client *c)
{
	if (--w->n_pending > 0)
		return;
	if (c && !w->suppressed)
		merged_reply_send(w, c);
	merged_reply_free(w);
}

static void merged_reply_fill(struct merged_reply *w, struct client *c,
			      size_t index, const struct seata_msg *m)
{
	struct buf b;

	buf_init(&b, w->door->base.mem);
	if (m && seata_msg_put(&b, w->head.version, m) == OK) {
		w->replies[index] = buf_bytes(&b); /* takes ownership */
	} else {
		w->suppressed = true;
		buf_fini(&b);
	}
	merged_reply_release(w, c);
}

/* ---- replies ---- */

static void send_batch(struct client *c, const struct reply_slot *slot,
		       const struct seata_msg *m)
{
	struct buf *out = stream_out(c->conn.stream);
	size_t frame = seata_frame_begin(out, &slot->head);
	size_t many = seata_many_begin(out, SEATA_BATCH_DONE, 1);

	if (seata_msg_put(out, slot->head.version, m) != OK)
		stream_close(c->conn.stream, "an answer could not be encoded",
			     false);
	buf_put_u32(out, slot->id);
	seata_many_end(out, many);
	seata_frame_end(out, frame);
	c->door->base.messages_out++;
}

/* A NULL message withholds the reply. */
static void send_reply(struct client *c, const struct reply_slot *slot,
		       const struct seata_msg *m)
{
	if (slot->merged)
		merged_reply_fill(slot->merged, c, slot->index, m);
	else if (m && slot->batch)
		send_batch(c, slot, m);
	else if (m)
		client_send(c, &slot->head, m);
}

void client_request_refuse(struct client *c, const struct reply_slot *slot,
			   uint64_t type, const char *why)
{
	const struct seata_request_info info = { .type = type,
						 .failure_signal =
							 c->failure_signal };
	struct seata_msg m;
	bool has_reply = seata_refusal(&m, &info, bytes_of(why));

	send_reply(c, slot, has_reply ? &m : NULL);
}

/* ---- pending requests ---- */

static struct client_request *request_new(struct client *c,
					  const struct reply_slot *slot,
					  uint64_t type)
{
	struct seata *d = c->door;
	struct client_request *pending =
		mem_alloc(d->base.mem, sizeof *pending);

	if (!pending)
		return NULL;
	pending->id = ++d->last_request_id;
	pending->client = c;
	pending->slot = *slot;
	pending->info = (struct seata_request_info){
		.type = type, .failure_signal = c->failure_signal
	};
	list_init(&pending->client_link);
	list_append(&c->requests, &pending->client_link);
	map_insert(&d->requests, &pending->node, hash_number(0, pending->id));
	return pending;
}

static void request_free(struct client_request *pending)
{
	struct seata *d = pending->client->door;

	list_remove(&pending->client_link);
	map_remove(&d->requests, &pending->node);
	mem_free(d->base.mem, pending);
}

static struct client_request *request_find(const struct seata *d, uint64_t id)
{
	struct map_node *n = map_find(&d->requests, hash_number(0, id));

	for (; n; n = map_find_next(n)) {
		struct client_request *pending =
			CONTAINER_OF(n, struct client_request, node);

		if (pending->id == id)
			return pending;
	}
	return NULL;
}

void client_requests_drop(struct client *c)
{
	LIST_EACH(node, &c->requests) {
		struct client_request *pending =
			CONTAINER_OF(node, struct client_request, client_link);

		if (pending->slot.merged)
			merged_reply_release(pending->slot.merged, NULL);
		request_free(pending);
	}
}

/* ---- requests to the core ---- */

static void note_mode(void *ctx, struct branch_view b)
{
	bool *has_non_at = ctx;

	*has_non_at = *has_non_at || b.mode != MODE_AT;
}

static bool find_transaction(const struct seata *d, struct bytes xid,
			     struct gtx_view *g, bool *has_non_at)
{
	struct bytes coordinator;
	uint64_t number;

	*has_non_at = false;
	if (xid_parse(xid, &coordinator, &number) != OK)
		return false;
	return core_show(d->base.port->core(d->base.port->ctx), number,
			 listener_now(&d->base), g, note_mode,
			 has_non_at) == OK;
}

/*
 * After the reply, a service expects its rows to be restored and its own commit or
 * rollback methods to have run. An AT-only commit just deletes undo records, so it does
 * not wait.
 */
static uint64_t phase_two_wait_ms(const struct seata *d,
				  const struct request *rq)
{
	struct gtx_view g;
	bool has_non_at;

	if (rq->type == RQ_ROLLBACK)
		return d->config.end_wait_ms;
	if (rq->type != RQ_COMMIT ||
	    !find_transaction(d, rq->xid, &g, &has_non_at) || !has_non_at)
		return 0;
	return d->config.end_wait_ms;
}

static bool is_rolling_back(const struct seata *d, struct bytes xid)
{
	struct gtx_view g;
	bool has_non_at;

	if (!find_transaction(d, xid, &g, &has_non_at))
		return false;
	return g.status != GTX_BEGIN && g.status != GTX_COMMITTING &&
	       g.status != GTX_COMMIT_RETRYING;
}

static bool is_nested_saga_step(const struct seata *d,
				const struct seata_msg *m)
{
	struct gtx_view g;
	bool has_non_at;

	return m->type == SEATA_REGISTER && m->mode == MODE_SAGA &&
	       find_transaction(d, m->xid, &g, &has_non_at) && !g.by_engine;
}

/* With {"autoCommit":false}, the client keeps its database row locks while it retries. */
static bool holds_row_locks(const struct seata_msg *m)
{
	struct bytes key, value;
	struct json_walk w;

	if (m->type != SEATA_REGISTER || m->mode != MODE_AT ||
	    !json_valid(m->application_data))
		return false;
	json_walk_init(&w, m->application_data);
	while (json_walk(&w, &key, &value))
		if (bytes_equal(key, BYTES("\"autoCommit\"")))
			return bytes_equal(value, BYTES("false"));
	return false;
}

static const char *refusal_text(int err, const char *why)
{
	if (err == E_NOMEM)
		return "the coordinator is out of memory; ask again later";
	return why;
}

/* A commit or rollback gets no reply on E_NOMEM, because the transaction may already be
 * decided. */
static void refuse_with_error(struct client *c, const struct reply_slot *slot,
			      uint64_t type, int err, const char *why)
{
	if (err == E_NOMEM && (type == SEATA_COMMIT || type == SEATA_ROLLBACK))
		send_reply(c, slot, NULL);
	else
		client_request_refuse(c, slot, type, refusal_text(err, why));
}

/* Enforces the limits of the application's key. */
static int check_limits(const struct client *c, struct request *rq,
			const char **why)
{
	const struct app_key_record *key = client_key(c);
	const struct door_port *port = c->door->base.port;
	struct buf text;
	int rc;

	rq->reach = agents_limits_reach(key);
	if (!key)
		return OK;
	buf_init(&text, &c->door->base.arena.as_mem);
	rc = agents_limits_request(key, port->core(port->ctx), rq, &text);
	*why = buf_text(&text);
	return rc;
}

/* Warns once for each table. */
static void note_hashed_keys(struct client *c, const struct request *rq)
{
	const struct bytes table =
		seata_hashed_table(rq->lock_keys, rq->n_lock_keys);
	struct seata *d = c->door;
	uint64_t id;

	if (table.len == 0)
		return;
	id = hash_bytes(hash_bytes(0, rq->resource), table);
	for (size_t i = 0; i < d->n_hashed_tables; i++)
		if (d->hashed_tables[i] == id)
			return;
	if (d->n_hashed_tables == HASHED_TABLES_MAX)
		return;
	d->hashed_tables[d->n_hashed_tables++] = id;
	LOG_WARN(
		"a Seata client's lock key is a Java object's hash",
		LOG_B("xid", rq->xid), LOG_S("application", c->application),
		LOG_B("resource", rq->resource), LOG_B("table", table),
		LOG_S("effect",
		      "the whole table is locked, and the client's rollbacks there fail; change the primary key's type"));
}

void client_request_submit(struct client *c, const struct reply_slot *slot,
			   const struct seata_msg *m)
{
	struct seata *d = c->door;
	const size_t *max = d->config.lock_keys_max;
	const struct seata_rules rules = { max ? *max : SIZE_MAX,
					   d->config.databases,
					   bytes_of(c->saga) };
	struct event ev = { .type = EV_REQUEST };
	const char *why = "";
	struct client_request *pending = NULL;
	int rc = seata_request_of(&ev.request, m, &rules, &d->base.arena, &why);

	if (rc == OK && is_nested_saga_step(d, m)) {
		rc = E_INVALID;
		why = "a saga of Seata's engine in another global transaction, "
		      "with which it would not be undone: start it outside of it";
	}
	if (rc == OK)
		rc = check_limits(c, &ev.request, &why);
	if (rc == OK)
		pending = request_new(c, slot, m->type);
	if (pending) {
		/* A step of a saga gets no command. */
		if (m->type == SEATA_REGISTER && m->mode != MODE_SAGA)
			resources_note_branch(c, m->resource);
		note_hashed_keys(c, &ev.request);
		ev.request.peer = c->conn.peer;
		ev.request.id = pending->id;
		ev.request.wait_ms = phase_two_wait_ms(d, &ev.request);
		ev.request.skip_retries = true;
		pending->info.saves_context =
			ev.request.type == RQ_REPORT &&
			ev.request.report == BRANCH_REGISTERED &&
			m->application_data.len > 0;
		pending->info.waited = ev.request.wait_ms > 0;
		/* Clients before 1.5 cannot decode the fail-fast code. */
		pending->holds_row_locks =
			holds_row_locks(m) &&
			seata_version_at_least(bytes_of(c->conn.version), 1, 5);
		rc = d->base.port->event(d->base.port->ctx, &ev);
		if (rc == OK)
			return;
		request_free(pending);
	}
	refuse_with_error(c, slot, m->type, rc == OK ? E_NOMEM : rc, why);
}

void client_request_on_reply(struct seata *d, const struct reply *r)
{
	struct client_request *pending = request_find(d, r->id);
	struct reply_slot slot;
	struct client *c;
	struct seata_msg m;
	bool has_reply;

	if (!pending)
		return; /* the connection has closed */
	if (pending->holds_row_locks && r->err == E_CONFLICT)
		pending->info.fail_fast = is_rolling_back(d, r->holder);
	has_reply = seata_msg_of_reply(&m, &pending->info, r);
	if (!has_reply)
		LOG_WARN("a client is not answered, or it would take this for "
			 "done; it will ask again, and then report a failure",
			 LOG_B("xid", r->xid),
			 LOG_S("error", err_name(r->err)));
	slot = pending->slot;
	c = pending->client;
	request_free(pending);
	send_reply(c, &slot, has_reply ? &m : NULL);
}
