#include "tc/door/seata/impl.h"

#include "base/hash.h"
#include "base/json.h"
#include "base/log.h"
#include "base/xid.h"
#include "tc/core/core_view.h"
#include "tc/door/agents/limits.h"

/*
 * What the core was asked, and where its answers go.
 */

struct ask {
	struct map_node node;
	struct list of_client;
	uint64_t id; /* in the core */
	struct client *client;
	struct reply_slot place;
	struct seata_asked asked;
	bool holds_rows; /* .fail_fast is for such only */
};

/* ---- some answers in one frame ---- */

struct merged_reply {
	struct seata *door;
	struct seata_frame head;
	size_t n, n_open;
	bool silent; /* one of them cannot be given */
	struct bytes answers[];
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
	w->n = w->n_open = n;
	return w;
}

static void merged_reply_free(struct merged_reply *w)
{
	for (size_t i = 0; i < w->n; i++)
		mem_free(w->door->base.mem,
			 (void *)(uintptr_t)w->answers[i].data);
	mem_free(w->door->base.mem, w);
}

static void merged_reply_send(const struct merged_reply *w, struct client *c)
{
	struct buf *out = stream_out(c->conn.stream);
	size_t frame = seata_frame_begin(out, &w->head);
	size_t many = seata_many_begin(out, SEATA_MERGED_DONE, w->n);

	for (size_t i = 0; i < w->n; i++)
		buf_put(out, w->answers[i]);
	seata_many_end(out, many);
	seata_frame_end(out, frame);
	c->door->base.messages_out++;
}

/* One place is done with: the last one sends all, if somebody is there. */
static void merged_reply_release(struct merged_reply *w, struct client *c)
{
	if (--w->n_open > 0)
		return;
	if (c && !w->silent)
		merged_reply_send(w, c);
	merged_reply_free(w);
}

static void merged_reply_fill(struct merged_reply *w, struct client *c,
			      size_t index, const struct seata_msg *m)
{
	struct buf b;

	buf_init(&b, w->door->base.mem);
	if (m && seata_msg_put(&b, w->head.version, m) == OK) {
		w->answers[index] = buf_bytes(&b); /* the warp's now */
	} else {
		w->silent = true;
		buf_fini(&b);
	}
	merged_reply_release(w, c);
}

/* ---- answers ---- */

static void send_batch(struct client *c, const struct reply_slot *place,
		       const struct seata_msg *m)
{
	struct buf *out = stream_out(c->conn.stream);
	size_t frame = seata_frame_begin(out, &place->head);
	size_t many = seata_many_begin(out, SEATA_BATCH_DONE, 1);

	if (seata_msg_put(out, place->head.version, m) != OK)
		stream_close(c->conn.stream, "an answer could not be encoded",
			     false);
	buf_put_u32(out, place->id);
	seata_many_end(out, many);
	seata_frame_end(out, frame);
	c->door->base.messages_out++;
}

/* NULL: nothing true can be said. */
static void send_reply(struct client *c, const struct reply_slot *place,
		       const struct seata_msg *m)
{
	if (place->merged)
		merged_reply_fill(place->merged, c, place->index, m);
	else if (m && place->batch)
		send_batch(c, place, m);
	else if (m)
		client_send(c, &place->head, m);
}

void ask_refuse(struct client *c, const struct reply_slot *place, uint64_t type,
		const char *why)
{
	const struct seata_asked asked = { .type = type, .heed = c->heed };
	struct seata_msg m;
	bool said = seata_refusal(&m, &asked, bytes_of(why));

	send_reply(c, place, said ? &m : NULL);
}

/* ---- what is under way ---- */

static struct ask *ask_new(struct client *c, const struct reply_slot *place,
			   uint64_t type)
{
	struct seata *d = c->door;
	struct ask *a = mem_alloc(d->base.mem, sizeof *a);

	if (!a)
		return NULL;
	a->id = ++d->last_ask;
	a->client = c;
	a->place = *place;
	a->asked = (struct seata_asked){ .type = type, .heed = c->heed };
	list_init(&a->of_client);
	list_append(&c->asks, &a->of_client);
	map_insert(&d->asks, &a->node, hash_number(0, a->id));
	return a;
}

static void ask_free(struct ask *a)
{
	struct seata *d = a->client->door;

	list_remove(&a->of_client);
	map_remove(&d->asks, &a->node);
	mem_free(d->base.mem, a);
}

static struct ask *ask_find(const struct seata *d, uint64_t id)
{
	struct map_node *n = map_find(&d->asks, hash_number(0, id));

	for (; n; n = map_find_next(n)) {
		struct ask *a = CONTAINER_OF(n, struct ask, node);

		if (a->id == id)
			return a;
	}
	return NULL;
}

void asks_forget(struct client *c)
{
	LIST_EACH(node, &c->asks) {
		struct ask *a = CONTAINER_OF(node, struct ask, of_client);

		if (a->place.merged)
			merged_reply_release(a->place.merged, NULL);
		ask_free(a);
	}
}

/* ---- questions to the core ---- */

static void note_mode(void *ctx, struct branch_view b)
{
	bool *others = ctx;

	*others = *others || b.mode != MODE_AT;
}

static bool find_transaction(const struct seata *d, struct bytes xid,
			     struct gtx_view *g, bool *others)
{
	struct bytes coordinator;
	uint64_t number;

	*others = false;
	if (xid_parse(xid, &coordinator, &number) != OK)
		return false;
	return core_show(d->base.port->core(d->base.port->ctx), number,
			 listener_now(&d->base), g, note_mode, others) == OK;
}

/*
 * A service relies on what it finds when the end of its transaction is answered:
 * the old rows, and what its own commit and rollback methods do. That an undo
 * record is deleted nobody waits for.
 */
static uint64_t wait_of(const struct seata *d, const struct request *rq)
{
	struct gtx_view g;
	bool others;

	if (rq->type == RQ_ROLLBACK)
		return d->config.end_wait_ms;
	if (rq->type != RQ_COMMIT ||
	    !find_transaction(d, rq->xid, &g, &others) || !others)
		return 0;
	return d->config.end_wait_ms;
}

static bool rolls_back(const struct seata *d, struct bytes xid)
{
	struct gtx_view g;
	bool others;

	if (!find_transaction(d, xid, &g, &others))
		return false;
	return g.status != GTX_BEGIN && g.status != GTX_COMMITTING &&
	       g.status != GTX_COMMIT_RETRYING;
}

static bool is_stray_step(const struct seata *d, const struct seata_msg *m)
{
	struct gtx_view g;
	bool others;

	return m->type == SEATA_REGISTER && m->mode == MODE_SAGA &&
	       find_transaction(d, m->xid, &g, &others) && !g.by_engine;
}

/* {"autoCommit":false}: the client keeps its rows locked while it asks again. */
static bool holds_rows(const struct seata_msg *m)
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

static const char *why_refused(int err, const char *why)
{
	if (err == E_NOMEM)
		return "the coordinator is out of memory; ask again later";
	return why;
}

/* Whether it was decided is not known to who ends a transaction and is told that
 * there is no memory. */
static void refuse(struct client *c, const struct reply_slot *place,
		   uint64_t type, int err, const char *why)
{
	if (err == E_NOMEM && (type == SEATA_COMMIT || type == SEATA_ROLLBACK))
		send_reply(c, place, NULL);
	else
		ask_refuse(c, place, type, why_refused(err, why));
}

/* What the application's key allows. */
static int check_limits(const struct client *c, struct request *rq,
			const char **why)
{
	const struct app_key_record *key = client_key(c);
	const struct door_port *port = c->door->base.port;
	struct buf text;
	int rc;

	if (!key)
		return OK;
	buf_init(&text, &c->door->base.arena.as_mem);
	rc = agents_limits_request(key, port->core(port->ctx), rq, &text);
	*why = buf_text(&text);
	return rc;
}

void ask_core(struct client *c, const struct reply_slot *place,
	      const struct seata_msg *m)
{
	struct seata *d = c->door;
	const size_t *max = d->config.lock_keys_max;
	const struct seata_rules rules = { max ? *max : SIZE_MAX,
					   d->config.databases,
					   bytes_of(c->saga) };
	struct event ev = { .type = EV_REQUEST };
	const char *why = "";
	struct ask *a = NULL;
	int rc = seata_request_of(&ev.request, m, &rules, &d->base.arena, &why);

	if (rc == OK && is_stray_step(d, m)) {
		rc = E_INVALID;
		why = "a saga of Seata's engine in another global transaction, "
		      "with which it would not be undone: start it outside of it";
	}
	if (rc == OK)
		rc = check_limits(c, &ev.request, &why);
	if (rc == OK)
		a = ask_new(c, place, m->type);
	if (a) {
		/* A step of a saga gets no command. */
		if (m->type == SEATA_REGISTER && m->mode != MODE_SAGA)
			resources_note_branch(c, m->resource);
		ev.request.peer = c->conn.peer;
		ev.request.id = a->id;
		ev.request.wait_ms = wait_of(d, &ev.request);
		ev.request.skip_retries = true;
		a->asked.saves_context =
			ev.request.type == RQ_REPORT &&
			ev.request.report == BRANCH_REGISTERED &&
			m->application_data.len > 0;
		a->asked.waited = ev.request.wait_ms > 0;
		/* Clients before 1.5 cannot read that code. */
		a->holds_rows = holds_rows(m) &&
				seata_is_since(bytes_of(c->conn.version), 1, 5);
		rc = d->base.port->event(d->base.port->ctx, &ev);
		if (rc == OK)
			return;
		ask_free(a);
	}
	refuse(c, place, m->type, rc == OK ? E_NOMEM : rc, why);
}

void ask_reply(struct seata *d, const struct reply *r)
{
	struct ask *a = ask_find(d, r->id);
	struct reply_slot place;
	struct client *c;
	struct seata_msg m;
	bool said;

	if (!a)
		return; /* its connection is gone */
	if (a->holds_rows && r->err == E_CONFLICT)
		a->asked.fail_fast = rolls_back(d, r->holder);
	said = seata_msg_of_reply(&m, &a->asked, r);
	if (!said)
		LOG_WARN("a client is not answered, or it would take this for "
			 "done; it will ask again, and then report a failure",
			 LOG_B("xid", r->xid),
			 LOG_S("error", err_name(r->err)));
	place = a->place;
	c = a->client;
	ask_free(a);
	send_reply(c, &place, said ? &m : NULL);
}
