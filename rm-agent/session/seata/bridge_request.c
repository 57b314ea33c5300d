#include "base/backoff.h"
#include "rm-agent/session/seata/bridge_impl.h"

#include "base/hash.h"

/*
 * Sends the session's requests to Seata servers, and retries them.
 *
 *   SENT     -> freed    on the final reply
 *   SENT     -> BACKOFF  on a lock conflict or a busy server
 *   SENT     -> IDLE     when the connection closes
 *   BACKOFF  -> SENT     when the retry is due
 *   IDLE     -> SENT     when the session resends the request
 *
 * In every state, a request is freed when the session stops waiting for it.
 */

#define PAUSE_MS        10 /* initial backoff */
#define PAUSE_MS_MAX    200
#define AVOID_SERVER_MS 1000
#define STATUS_POLL_BIT 0x80000000u /* in a frame id: see poll_status() */
#define FRAME_OVERHEAD  64          /* an upper bound for the frame header */

static void free_request(struct bridge *b, struct pending_request *rq)
{
	if (rq->state == PENDING_SENT)
		map_remove(&b->frames, &rq->by_frame);
	map_remove(&b->requests, &rq->by_id);
	heap_remove(&b->due, &rq->due);
	buf_fini(&rq->body);
	mem_free(b->mem, rq);
}

void bridge_requests_free(struct bridge *b)
{
	struct map_node *n;

	while (b->requests.buckets && (n = map_next(&b->requests, NULL)))
		free_request(b, CONTAINER_OF(n, struct pending_request, by_id));
}

static void park_request(struct bridge *b, struct pending_request *rq,
			 enum pending_state state, uint64_t due_ms)
{
	if (rq->state == PENDING_SENT)
		map_remove(&b->frames, &rq->by_frame);
	rq->state = state;
	heap_set(&b->due, &rq->due, due_ms);
}

static void await_resend(struct bridge *b, struct pending_request *rq)
{
	park_request(b, rq, PENDING_IDLE, rq->expires_ms);
}

/* If the reply cannot be queued, the request stays in doubt until the session resends
 * it. */
static void complete_request(struct bridge *b, struct pending_request *rq,
			     struct msg *reply)
{
	reply->type = MSG_REPLY;
	reply->id = rq->id;
	if (bridge_enqueue(b, reply) == OK) {
		free_request(b, rq);
		return;
	}
	rq->in_doubt = true;
	await_resend(b, rq);
}

static void fail_request(struct bridge *b, struct pending_request *rq, int err,
			 const char *text)
{
	complete_request(
		b, rq,
		&(struct msg){ .err = (uint64_t)-err, .text = bytes_of(text) });
}

static void fail_registration_in_doubt(struct bridge *b,
				       struct pending_request *rq)
{
	fail_request(b, rq, E_UNKNOWN,
		     "the connection to Seata's server broke before it "
		     "answered; the branch may be registered");
}

/* ---- sending ---- */

static bool server_is_available(const struct bridge *b, size_t i,
				uint64_t now_ms)
{
	const struct bridge_server *s = &b->servers[i];

	return bridge_server_is_registered(s) && !s->conns[BRIDGE_TM].broken &&
	       !s->conns[BRIDGE_RM].broken && s->avoid_until_ms <= now_ms;
}

static bool issued_xid(const struct bridge_server *s, struct bytes coordinator)
{
	return bytes_equal(coordinator, bytes_of(s->name));
}

/* Prefers the server that issued the xid. False if no server is available. */
static bool choose_server(const struct bridge *b, struct pending_request *rq,
			  uint64_t now_ms)
{
	struct bytes coordinator = { 0 };
	bool found = false;
	uint64_t number;

	rq->at_issuer = false;
	if (rq->xid[0] &&
	    xid_parse(bytes_of(rq->xid), &coordinator, &number) != OK)
		coordinator.len = 0;
	for (size_t i = 0; i < b->config.servers && !rq->at_issuer; i++) {
		if (!server_is_available(b, i, now_ms))
			continue;
		rq->at_issuer = issued_xid(&b->servers[i], coordinator);
		if (rq->at_issuer || !found)
			rq->server = i;
		found = true;
	}
	return found;
}

static void send_request(struct bridge *b, struct pending_request *rq,
			 uint64_t now_ms)
{
	struct bridge_conn *conn = &b->servers[rq->server].conns[rq->role];

	rq->frame = bridge_next_frame_id(b);
	bridge_conn_send(conn, SEATA_REQUEST, rq->frame, buf_bytes(&rq->body),
			 now_ms);
	rq->state = PENDING_SENT;
	map_insert(&b->frames, &rq->by_frame, rq->frame);
	heap_set(&b->due, &rq->due, rq->expires_ms);
}

/* Queries whether a slow commit or rollback has been decided. */
static void poll_status(struct bridge *b, const struct pending_request *rq,
			uint64_t now_ms)
{
	const struct seata_msg m = { .type = SEATA_STATUS,
				     .xid = bytes_of(rq->xid) };
	struct bridge_conn *conn = &b->servers[rq->server].conns[BRIDGE_TM];
	struct buf encoded;

	buf_init(&encoded, b->mem);
	if (seata_msg_put(&encoded, 1, &m) == OK)
		bridge_conn_send(conn, SEATA_REQUEST,
				 rq->frame | STATUS_POLL_BIT,
				 buf_bytes(&encoded), now_ms);
	buf_fini(&encoded);
}

/* ---- requests from the session ---- */

static int resubmit_request(struct bridge *b, struct pending_request *rq,
			    uint64_t now_ms)
{
	if (rq->state == PENDING_SENT &&
	    (rq->type == MSG_COMMIT || rq->type == MSG_ROLLBACK))
		poll_status(b, rq, now_ms);
	if (rq->state != PENDING_IDLE)
		return OK;
	if (rq->type == MSG_REGISTER && rq->in_doubt) {
		fail_registration_in_doubt(b, rq);
		return OK;
	}
	if (!choose_server(b, rq, now_ms))
		return E_AGAIN;
	send_request(b, rq, now_ms);
	return OK;
}

static int encode_body(struct bridge *b, struct pending_request *rq,
		       const struct msg *m, const char **why)
{
	struct seata_msg encoded;
	struct buf lock_keys;
	int rc;

	buf_init(&lock_keys, b->mem);
	rc = seata_encode_request(m, &lock_keys, &encoded, why);
	if (rc == OK) {
		rq->role = m->type == MSG_REGISTER || m->type == MSG_REPORT ||
					   m->type == MSG_LOCK_CHECK
				   ? BRIDGE_RM
				   : BRIDGE_TM;
		rc = seata_msg_put(&rq->body, 1, &encoded);
		if (rc == OK &&
		    rq->body.len + FRAME_OVERHEAD > b->config.message_max)
			rc = E_LIMIT;
		if (rc == E_LIMIT)
			*why = "this is more than one message may have "
			       "(option message_max); change fewer rows at "
			       "once";
	}
	buf_fini(&lock_keys);
	return rc;
}

/* The caller inserts the request into b->requests. */
static struct pending_request *new_request(struct bridge *b,
					   const struct msg *m, uint64_t now_ms)
{
	struct pending_request *rq = mem_alloc(b->mem, sizeof *rq);

	if (!rq)
		return NULL;
	buf_init(&rq->body, b->mem);
	rq->state = PENDING_IDLE;
	rq->type = m->type;
	rq->id = m->id;
	rq->wait_ms = m->wait_ms;
	rq->lock_deadline_ms = now_ms + rq->wait_ms;
	rq->expires_ms = rq->lock_deadline_ms + b->config.reply_timeout_ms;
	rq->pause_ms = PAUSE_MS;
	if (m->xid.len <= XID_LEN_MAX && m->xid.len > 0)
		memcpy(rq->xid, m->xid.data, m->xid.len);
	return rq;
}

/* Answers a request that was not sent. E_NOTFOUND means success: see translate.h. */
static int reply_locally(struct bridge *b, const struct msg *m, int rc,
			 const char *why)
{
	return bridge_enqueue(
		b, &(struct msg){ .type = MSG_REPLY,
				  .id = m->id,
				  .err = rc == E_NOTFOUND ? 0 : (uint64_t)-rc,
				  .text = bytes_of(why) });
}

static int submit_new_request(struct bridge *b, const struct msg *m,
			      uint64_t now_ms)
{
	const char *why = "";
	struct pending_request *rq;
	int rc;

	if (heap_reserve(&b->due, b->requests.count + 1) != OK)
		return E_NOMEM;
	rq = new_request(b, m, now_ms);
	if (!rq)
		return E_NOMEM;
	rc = encode_body(b, rq, m, &why);
	if (rc == OK && !choose_server(b, rq, now_ms))
		rc = E_AGAIN;
	if (rc != OK) {
		buf_fini(&rq->body);
		mem_free(b->mem, rq);
		return rc == E_NOMEM || rc == E_AGAIN
			       ? rc
			       : reply_locally(b, m, rc, why);
	}
	map_insert(&b->requests, &rq->by_id, rq->id);
	send_request(b, rq, now_ms);
	return OK;
}

int bridge_request_submit(struct bridge *b, const struct msg *m,
			  uint64_t now_ms)
{
	struct map_node *n = map_find(&b->requests, m->id);

	return n ? resubmit_request(
			   b, CONTAINER_OF(n, struct pending_request, by_id),
			   now_ms)
		 : submit_new_request(b, m, now_ms);
}

/* ---- replies from servers ---- */

static void schedule_retry(struct bridge *b, struct pending_request *rq,
			   uint64_t now_ms)
{
	uint64_t at = now_ms + rq->pause_ms;

	rq->pause_ms = backoff_next(rq->pause_ms, 0, PAUSE_MS_MAX);
	park_request(b, rq, PENDING_BACKOFF, at);
}

static void on_lock_conflict(struct bridge *b, struct pending_request *rq,
			     struct msg *reply, uint64_t now_ms)
{
	if (now_ms < rq->lock_deadline_ms) {
		schedule_retry(b, rq, now_ms);
		return;
	}
	if (rq->wait_ms > 0)
		reply->err = (uint64_t)-E_TIMEOUT;
	complete_request(b, rq, reply);
}

static void on_unknown_xid(struct bridge *b, struct pending_request *rq)
{
	bool is_decision = rq->type == MSG_COMMIT || rq->type == MSG_ROLLBACK;

	if (is_decision && !rq->at_issuer)
		await_resend(b, rq); /* only the issuer is sure to have it */
	else if (rq->type == MSG_COMMIT && rq->in_doubt)
		fail_request(b, rq, E_UNKNOWN,
			     "the connection to Seata's server broke while it "
			     "committed, and now it knows nothing of the "
			     "transaction any more: the data tell");
	else
		fail_request(b, rq, E_NOTFOUND,
			     "Seata's server knows no such transaction: it has "
			     "ended, or was never there");
}

/* Records the "ip:port" with which the server's xids start. */
static void learn_xid_prefix(struct bridge_server *s, struct bytes xid)
{
	struct bytes name;
	uint64_t number;

	if (xid_parse(xid, &name, &number) != OK)
		return;
	memset(s->name, 0, sizeof s->name);
	memcpy(s->name, name.data, name.len);
}

static void handle_reply(struct bridge *b, struct pending_request *rq,
			 const struct seata_msg *m, uint64_t now_ms)
{
	struct msg reply;

	switch (seata_decode_reply(rq->type, m, &reply)) {
	case SEATA_REPLY_FINAL:
		if (m->type == SEATA_BEGIN_DONE && m->ok)
			learn_xid_prefix(&b->servers[rq->server], m->xid);
		complete_request(b, rq, &reply);
		break;
	case SEATA_REPLY_LOCKED:
		on_lock_conflict(b, rq, &reply, now_ms);
		break;
	case SEATA_REPLY_RETRY:
		if (m->code == SEATA_CODE_NOT_LEADER)
			b->servers[rq->server].avoid_until_ms =
				now_ms + AVOID_SERVER_MS;
		schedule_retry(b, rq, now_ms);
		break;
	case SEATA_REPLY_UNKNOWN_XID:
		on_unknown_xid(b, rq);
		break;
	}
}

void bridge_request_on_reply(struct bridge *b, size_t server, uint32_t frame,
			     const struct seata_msg *m, uint64_t now_ms)
{
	struct map_node *n = map_find(&b->frames, frame & ~STATUS_POLL_BIT);
	struct pending_request *rq =
		n ? CONTAINER_OF(n, struct pending_request, by_frame) : NULL;
	struct msg reply;

	if (!rq || rq->server != server)
		return;
	if (!(frame & STATUS_POLL_BIT))
		handle_reply(b, rq, m, now_ms);
	else if (seata_decode_reply(rq->type, m, &reply) == SEATA_REPLY_FINAL)
		complete_request(
			b, rq,
			&reply); /* decided; the server finishes phase two */
}

/* ---- disconnects and timers ---- */

void bridge_requests_on_close(struct bridge *b, size_t server,
			      enum bridge_role role)
{
	struct map_node *n = map_next(&b->requests, NULL);

	while (n) {
		struct pending_request *rq =
			CONTAINER_OF(n, struct pending_request, by_id);

		n = map_next(&b->requests, n);
		if (rq->state != PENDING_SENT || rq->server != server ||
		    rq->role != role)
			continue;
		rq->in_doubt = true;
		if (rq->type == MSG_REGISTER)
			fail_registration_in_doubt(b, rq);
		else
			await_resend(b, rq);
	}
}

void bridge_requests_run_timers(struct bridge *b, uint64_t now_ms)
{
	struct heap_node *first;

	while ((first = heap_first(&b->due)) && first->due <= now_ms) {
		struct pending_request *rq =
			CONTAINER_OF(first, struct pending_request, due);

		if (rq->state != PENDING_BACKOFF || rq->expires_ms <= now_ms)
			free_request(b, rq);
		else if (choose_server(b, rq, now_ms))
			send_request(b, rq, now_ms);
		else
			schedule_retry(b, rq, now_ms);
	}
}
