#include "tc/door/http/server/serve.h"

#include "base/log.h"
#include "base/utf8.h"
#include "tc/door/budget.h"
#include "tc/door/http/accounts.h"
#include "tc/door/http/later.h"
#include "tc/door/http/server/capacity.h"
#include "tc/door/http/server/headers.h"
#include "tc/door/http/server/stream.h"

#include <sys/socket.h>

/* ---- connections ---- */

void http_conn_expect(struct http_door *d, struct conn *c)
{
	c->due_ms = http_now_ms(d) + d->request_ms;
	list_remove(&c->on);
	list_append(&d->conns, &c->on);
}

static void know_client(struct conn *c, struct MHD_Connection *connection)
{
	const union MHD_ConnectionInfo *info = MHD_get_connection_info(
		connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS);

	http_client_of(&c->client, info ? info->client_addr : NULL);
}

static void take_certs(struct http_door *d, struct conn *c,
		       struct MHD_Connection *connection)
{
	const union MHD_ConnectionInfo *info = MHD_get_connection_info(
		connection, MHD_CONNECTION_INFO_GNUTLS_SESSION);

	if (info && info->tls_session)
		c->certs = server_tls_begin(d->tls, info->tls_session);
}

/* One address may hold half of the connections without credentials. Those with
 * credentials do not count, because a load balancer has only one address. */
static bool has_enough(const struct http_door *d,
		       const struct http_client *client)
{
	size_t n = 0, half = (capacity_limit(d) + 1) / 2;

	if (d->n_strangers < half)
		return false;
	LIST_EACH(node, &d->strangers) {
		const struct conn *c =
			CONTAINER_OF(node, struct conn, stranger);

		n += strcmp(c->client.text, client->text) == 0;
	}
	return n >= half;
}

/* False if it was none. */
static bool remove_stranger(struct http_door *d, struct conn *c)
{
	if (list_empty(&c->stranger))
		return false;
	list_remove(&c->stranger);
	d->n_strangers--;
	return true;
}

static void note_rate_limited(struct http_door *d, struct bytes address,
			      const char *setting)
{
	d->stats.limited++;
	if (http_warning_is_due(d, &d->quiet_until_ms.limited))
		LOG_WARN(
			"an address exceeds its rate limit; raise the setting if many clients share it",
			LOG_B("client", address), LOG_S("setting", setting));
}

static void set_connections_now(struct http_door *d, size_t n)
{
	d->stats.connections_now = n;
	if (d->port->budget)
		d->port->budget->http_now = n;
}

/* A handshake is dear; a plain connection costs nothing until it asks, and
 * comes from this machine or a proxy. */
enum MHD_Result http_on_knock(void *ctx, const struct sockaddr *address,
			      socklen_t len)
{
	struct http_door *d = ctx;
	struct http_client client;
	uint64_t wait_ms;

	(void)len;
	if (!capacity_accepts(d)) {
		d->stats.refused++;
		return MHD_NO;
	}
	if (!d->tls || d->behind_proxy)
		return MHD_YES;
	http_client_of(&client, address);
	if (has_enough(d, &client)) {
		d->stats.refused++;
		if (http_warning_is_due(d, &d->quiet_until_ms.strangers))
			LOG_WARN(
				"an address holds half of http_connections_max without credentials; its further connections are refused",
				LOG_S("client", client.text),
				LOG_S("remedy", capacity_remedy(d)));
		return MHD_NO;
	}
	if (http_rate_take(d->rate, RATE_STRANGER, bytes_of(client.text),
			   http_now_ms(d), &wait_ms))
		return MHD_YES;
	note_rate_limited(d, bytes_of(client.text), "http_rate");
	return MHD_NO;
}

static void conn_open(struct http_door *d, struct MHD_Connection *connection,
		      void **context)
{
	const union MHD_ConnectionInfo *info = MHD_get_connection_info(
		connection, MHD_CONNECTION_INFO_CONNECTION_FD);
	struct conn *c = mem_alloc(d->mem, sizeof *c);

	*context = c;
	d->stats.accepted++;
	set_connections_now(d, d->stats.connections_now + 1);
	if (!c) {
		(void)shutdown(info->connect_fd, SHUT_RDWR);
		return;
	}
	list_init(&c->on);
	c->fd = info->connect_fd;
	know_client(c, connection);
	list_init(&c->stranger);
	list_init(&c->evictable);
	if (d->tls && !d->behind_proxy) {
		list_append(&d->strangers, &c->stranger);
		d->n_strangers++;
	}
	if (d->tls)
		take_certs(d, c, connection);
	http_conn_expect(d, c);
	capacity_mark_idle(d, c);
	capacity_evict(d);
}

void http_on_connection(void *ctx, struct MHD_Connection *connection,
			void **context,
			enum MHD_ConnectionNotificationCode code)
{
	struct http_door *d = ctx;
	struct conn *c = *context;

	if (code == MHD_CONNECTION_NOTIFY_STARTED) {
		conn_open(d, connection, context);
		return;
	}
	d->stats.closed++;
	set_connections_now(d, d->stats.connections_now - 1);
	if (c) {
		list_remove(&c->on);
		list_remove(&c->evictable);
		(void)remove_stranger(d, c);
		d->n_evicted -= c->evicted;
		if (c->certs)
			server_tls_end(d->tls, c->certs);
	}
	mem_free(d->mem, c);
	*context = NULL;
}

static struct conn *conn_of(struct MHD_Connection *connection)
{
	const union MHD_ConnectionInfo *info = MHD_get_connection_info(
		connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT);

	return info ? info->socket_context : NULL;
}

/* ---- calls ---- */

#define SPARE_MAX 64   /* calls */
#define KEPT_MAX  8192 /* bytes of a buffer */

static struct call *call_new(struct http_door *d)
{
	struct list *spare = list_first(&d->spare);
	struct call *call;

	if (spare) {
		list_remove(spare);
		d->n_spare--;
		return CONTAINER_OF(spare, struct call, on);
	}
	call = mem_alloc(d->mem, sizeof *call);
	if (!call)
		return NULL;
	arena_init(&call->arena, d->mem, 0);
	buf_init(&call->body, d->mem);
	http_answer_init(&call->answer, d->mem);
	return call;
}

static void call_fini(struct call *call)
{
	struct http_door *d = call->door;

	buf_fini(&call->answer.body);
	buf_fini(&call->body);
	arena_fini(&call->arena);
	mem_free(d->mem, call);
}

static void empty(struct buf *b)
{
	buf_clear(b);
	if (b->cap > KEPT_MAX)
		buf_fini(b);
}

/* As new, but with its memory. */
static void call_keep(struct call *call)
{
	struct http_door *d = call->door;
	struct buf answer;

	empty(&call->body);
	empty(&call->answer.body);
	arena_reset(&call->arena);
	answer = call->answer.body;
	*call = (struct call){ .door = d,
			       .arena = call->arena,
			       .body = call->body };
	http_answer_init(&call->answer, d->mem);
	call->answer.body = answer;
	list_init(&call->on);
	list_append(d->spare.next, &call->on); /* in front, being warm */
	d->n_spare++;
}

void http_calls_fini(struct http_door *d)
{
	LIST_EACH(node, &d->spare) {
		list_remove(node);
		call_fini(CONTAINER_OF(node, struct call, on));
	}
}

void *http_on_target(void *ctx, const char *uri,
		     struct MHD_Connection *connection)
{
	struct http_door *d = ctx;
	struct call *call = call_new(d);

	if (!call)
		return NULL;
	list_init(&call->on);
	call->door = d;
	call->connection = connection;
	call->conn = conn_of(connection);
	if (call->conn) {
		call->conn->idle = false;
		list_remove(&call->conn->evictable);
	}
	call->http.arena = &call->arena;
	call->http.target = arena_bytes(&call->arena, bytes_of(uri));
	d->stats.messages_in++;
	return call;
}

/* Passwords, tokens, cookies. */
static void wipe(struct call *call)
{
	secret_wipe(call->answer.body.data, call->answer.body.len);
	secret_wipe(call->body.data, call->body.len);
	arena_wipe(&call->arena);
}

/* It waits for time no more; fine if it did not. */
static void has_waited(struct call *call)
{
	call->door->waits -= call->waits;
	call->waits = false;
}

static void call_free(struct call *call)
{
	struct http_door *d = call->door;

	list_remove(&call->on);
	http_later_forget(call);
	http_stream_end(call);
	has_waited(call);
	if (call->state == CALL_ASKED || call->state == CALL_ANSWERED ||
	    call->state == CALL_SENT)
		d->busy--;
	if (call->http.secret)
		wipe(call);
	if (d->n_spare < SPARE_MAX)
		call_keep(call);
	else
		call_fini(call);
}

void http_on_completed(void *ctx, struct MHD_Connection *connection,
		       void **context, enum MHD_RequestTerminationCode code)
{
	struct http_door *d = ctx;
	struct call *call = *context;

	(void)connection;
	(void)code;
	if (!call)
		return;
	if (call->conn) {
		call->conn->idle = true;
		capacity_mark_idle(d, call->conn);
		http_conn_expect(d, call->conn);
	}
	call_free(call);
	*context = NULL;
}

static struct MHD_Response *response_of(struct call *call)
{
	const struct http_answer *a = &call->answer;
	struct bytes body = buf_bytes(&a->body);

	if (a->stream)
		return http_stream_begin(call);
	if (a->file && a->status == 304)
		body = BYTES("");
	else if (a->file)
		body = a->gzip ? a->file->gzip : a->file->plain;
	/* It only reads what is persistent. */
	return MHD_create_response_from_buffer(body.len, (void *)body.data,
					       MHD_RESPMEM_PERSISTENT);
}

/* Hand the answer to the library. Its body stays ours, until on_completed. */
static enum MHD_Result send_answer(struct call *call)
{
	struct http_answer *a = &call->answer;
	struct MHD_Response *response;
	enum MHD_Result queued;

	if (buf_error(&a->body) != OK)
		return MHD_NO; /* not even room for a problem: hang up */
	response = response_of(call);
	if (!response)
		return MHD_NO;
	http_headers_add(response, a);
	if (capacity_closes_after(call))
		(void)MHD_add_response_header(
			response, MHD_HTTP_HEADER_CONNECTION, "close");
	queued = MHD_queue_response(call->connection, a->status, response);
	MHD_destroy_response(response);
	call->door->stats.messages_out++;
	return queued;
}

/* What operators do is told; services' own business is for debugging. */
static const char *action_name(const struct request *r)
{
	switch (r->type) {
	case RQ_COMMIT:
		return r->actor.len ? "operator commits" : NULL;
	case RQ_ROLLBACK:
		return r->actor.len ? "operator rolls back" : NULL;
	case RQ_STOP:
		return "operator stops a transaction";
	case RQ_RESUME:
		return "operator resumes a transaction";
	case RQ_GIVE_UP:
		return "operator gives up";
	case RQ_DELETE:
		return "operator deletes a transaction";
	case RQ_RELEASE:
		return "operator releases a lock";
	case RQ_RETRY:
		return "operator asks for a retry";
	case RQ_RESOLVE:
		return "operator resolves a branch";
	case RQ_SAGA_MOVE:
		return "operator moves a saga";
	case RQ_MACHINE_PUT:
		return "a state machine is put";
	case RQ_MACHINE_DROP:
		return "a state machine is dropped";
	case RQ_SUBSCRIBE:
		return "a subscriber of a topic is put";
	case RQ_UNSUBSCRIBE:
		return "a subscriber of a topic is dropped";
	default:
		return NULL;
	}
}

static void log_action(const struct call *call, const struct request *r)
{
	const char *name = action_name(r);

	if (!name) {
		LOG_DEBUG("a service asks", LOG_I("type", r->type),
			  LOG_B("xid", r->xid), LOG_U("request", call->id));
		return;
	}
	LOG_INFO(name, LOG_B("xid", r->xid), LOG_U("branch", r->branch),
		 LOG_B("name", r->name), LOG_I("resolution", r->resolution),
		 LOG_B("actor", r->actor), LOG_B("reason", r->reason),
		 LOG_I("dry_run", r->dry_run), LOG_U("request", call->id));
}

static void log_answer(const struct call *call, const struct reply *reply)
{
	if (action_name(&call->request))
		LOG_INFO("operator is answered", LOG_B("xid", call->http.xid),
			 LOG_U("request", call->id),
			 LOG_U("http", call->answer.status),
			 LOG_S("status", gtx_status_name((int)reply->status)));
	else
		LOG_DEBUG("a service is answered", LOG_U("request", call->id),
			  LOG_U("http", call->answer.status),
			  LOG_I("err", reply->err));
}

static bool only_looks(const struct call *call)
{
	return bytes_equal(call->http.method, BYTES("GET")) ||
	       bytes_equal(call->http.method, BYTES("HEAD"));
}

void http_call_give_up(struct call *call)
{
	struct http_answer *a = &call->answer;

	has_waited(call);
	if (call->reads) {
		http_problem(a, PROBLEM_CLOSING,
			     "the coordinator is shutting down; retry after it "
			     "restarts");
		return;
	}
	if (call->rests_on == 0) {
		http_give_up(&call->http, a);
		return;
	}
	if (call->http.secret)
		secret_wipe(a->body.data, a->body.len);
	a->set_cookie = NULL;
	if (only_looks(call))
		(void)account_closed(a);
	else
		http_problem(a, PROBLEM_OUTCOME_UNKNOWN,
			     "the store has not confirmed the change in time; "
			     "check whether it was applied before you retry");
}

bool http_call_replied(struct call *call, const struct reply *reply)
{
	struct http_door *d = call->door;
	uint64_t kept = door_kept(d->port).all;
	enum http_verdict verdict;

	list_remove(&call->on);
	http_later_read(call);
	verdict = http_reply(&d->api, &call->http, reply, &call->answer,
			     &call->request);
	if (!http_later_has_read(call, verdict))
		return false;
	if (verdict == HTTP_ASKED) {
		list_append(&d->steps, &call->on);
		return false;
	}
	log_answer(call, reply);
	return http_later_may_leave(call, kept);
}

void http_call_ask(struct call *call)
{
	struct http_door *d = call->door;
	struct event event = { .type = EV_REQUEST, .request = call->request };
	struct reply reply = { .type = call->request.type, .err = E_NOMEM };

	call->id = ++d->ids;
	event.request.id = call->id;
	log_action(call, &call->request);
	list_remove(&call->on);
	if (d->port->event(d->port->ctx, &event) == OK)
		http_later_wait(call);
	else if (http_call_replied(call, &reply))
		call->state = CALL_ANSWERED;
}

/* Have call->http.hash worked on. True: the answer is there already. */
static bool submit_hash(struct call *call)
{
	struct http_door *d = call->door;
	struct passwords *p = d->port->passwords;
	struct http_hash *h = &call->http.hash;
	int rc = E_AGAIN;

	call->id = ++d->ids;
	list_remove(&call->on);
	if (p)
		rc = p->submit(p->ctx, call->id, h->check, h->password,
			       h->hash);
	secret_wipe((void *)(uintptr_t)h->password.data, h->password.len);
	if (rc == OK) {
		http_later_wait(call);
		return false;
	}
	(void)http_hashed(&d->api, &call->http, rc == E_AGAIN ? rc : E_NOMEM,
			  (struct bytes){ 0 }, &call->answer);
	return true;
}

bool http_call_hashed(struct call *call, int err, struct bytes hash)
{
	uint64_t kept = door_kept(call->door->port).all;

	list_remove(&call->on);
	if (http_hashed(&call->door->api, &call->http, err, hash,
			&call->answer) == HTTP_HASHING)
		return submit_hash(call);
	return http_later_may_leave(call, kept);
}

bool http_call_oidc_done(struct call *call, const struct oidc_result *result)
{
	uint64_t kept = door_kept(call->door->port).all;

	list_remove(&call->on);
	http_oidc_done(&call->door->api, &call->http, result, &call->answer);
	return http_later_may_leave(call, kept);
}

/* True: the answer is there already. */
static bool submit_oidc(struct call *call)
{
	struct oidc_provider *provider = call->door->api.oidc;
	struct oidc_result refused = { .err = OK };

	call->id = ++call->door->ids;
	list_remove(&call->on);
	refused.err =
		provider->submit(provider->ctx, call->id, call->http.oidc);
	if (refused.err != OK)
		return http_call_oidc_done(call, &refused);
	http_later_wait(call);
	return false;
}

/* Nothing is asked; the answer comes when the time is over. */
static void just_wait(struct call *call)
{
	struct http_door *d = call->door;

	call->id = ++d->ids;
	call->due_ms -= d->reply_ms;
	call->waits = true;
	d->waits++;
	list_remove(&call->on);
	http_later_wait(call);
}

/* Step the core, have a password worked on, or wait. True: the answer is there
 * already. */
static bool ask(struct call *call, enum http_verdict verdict)
{
	if (verdict == HTTP_HASHING)
		return submit_hash(call);
	if (verdict == HTTP_OIDC)
		return submit_oidc(call);
	if (verdict == HTTP_WAITING)
		just_wait(call);
	else
		http_call_ask(call);
	return call->state == CALL_ANSWERED;
}

/* The library asks for the answer, and it is not there. */
static enum MHD_Result sleep_on(struct call *call)
{
	if (call->turn == call->door->turn)
		return MHD_YES;
	call->suspended = true;
	MHD_suspend_connection(call->connection);
	return MHD_YES;
}

/* True: the answer may leave. */
static bool handle(struct call *call)
{
	struct http_door *d = call->door;
	uint64_t kept = door_kept(d->port).all;
	enum http_verdict verdict;

	http_later_read(call);
	verdict = http_handle(&d->api, &call->http, &call->answer,
			      &call->request);
	if (!http_later_has_read(call, verdict))
		return false;
	call->due_ms = http_now_ms(d) + d->reply_ms + call->http.wait_ms;
	return verdict == HTTP_ANSWERED ? http_later_may_leave(call, kept)
					: ask(call, verdict);
}

bool http_call_read(struct call *call)
{
	list_remove(&call->on);
	call->late = call->due_ms <= http_now_ms(call->door);
	return handle(call);
}

bool http_call_start(struct call *call)
{
	list_remove(&call->on);
	call->http.body = utf8_skip_mark(buf_bytes(&call->body));
	call->door->busy++;
	call->state = CALL_ASKED;
	call->turn = call->door->turn;
	return handle(call);
}

/* The request is complete. */
static enum MHD_Result serve(struct call *call)
{
	struct http_door *d = call->door;

	if (!capacity_has_room(call)) {
		if (capacity_defers(call))
			return MHD_YES;
		capacity_refuse(call);
		return send_answer(call);
	}
	if (http_call_start(call)) {
		call->state = CALL_SENT;
		if (call->conn)
			http_conn_expect(d, call->conn);
		return send_answer(call);
	}
	if (call->conn)
		list_remove(&call->conn->on);
	return MHD_YES;
}

/* A body that is not worth reading to its end, or whose end is not known. */
static bool too_much(const struct call *call)
{
	return http_problem_status(PROBLEM_TOO_LARGE) == call->answer.status ||
	       http_problem_status(PROBLEM_LENGTH_REQUIRED) ==
		       call->answer.status ||
	       call->http.ambiguous;
}

/* Who has said who it is has a right to the connection, too. */
static void settle_handshake(struct http_door *d, struct conn *c)
{
	if (!c || !remove_stranger(d, c))
		return;
	http_rate_give_back(d->rate, RATE_STRANGER, bytes_of(c->client.text));
}

/* Counted whether it was admitted or not. */
static bool within_rate(struct call *call)
{
	struct http_door *d = call->door;
	bool known = call->http.actor.kind != ACTOR_NOBODY;
	const char *setting = known ? "http_rate_known" : "http_rate";
	uint64_t wait_ms = 0;

	if (known)
		settle_handshake(d, call->conn);
	if (http_rate_take(d->rate, known ? RATE_KNOWN : RATE_STRANGER,
			   call->http.address, http_now_ms(d), &wait_ms))
		return true;
	note_rate_limited(d, call->http.address, setting);
	http_problem(&call->answer, PROBLEM_TOO_MANY,
		     "too many requests from %.*s; retry in %llu ms (%s)",
		     SHORT(call->http.address), (unsigned long long)wait_ms,
		     setting);
	call->answer.retry_after_s = wait_ms / 1000 + 1;
	return false;
}

/* The headers are there. Answering now makes the library close the connection;
 * otherwise the body is read first, so that the client surely gets to see the
 * answer and may go on. */
static enum MHD_Result admit(struct call *call, const char *method)
{
	struct http_door *d = call->door;
	bool fine;

	call->state = CALL_ADMITTED;
	if (!call->http.target.data)
		return MHD_NO;
	http_headers_read(call, method);
	fine = http_admit(&d->api, &call->http, &call->answer);
	d->stats.malformed += !fine && !call->answer.location;
	if (within_rate(call) && fine)
		return MHD_YES;
	call->state = CALL_REFUSED;
	return too_much(call) ? send_answer(call) : MHD_YES;
}

/* The library cannot answer in the middle of a body. So a refused one is read and
 * dropped up to this multiple of body_max; then the connection is closed. */
#define DRAIN_FACTOR 8

static enum MHD_Result take_body(struct call *call, const char *data,
				 size_t *len)
{
	const struct http_api *api = &call->door->api;
	struct bytes part = { (const uint8_t *)data, *len };

	call->received += part.len;
	if (call->state == CALL_ADMITTED && call->received > api->body_max) {
		http_too_large(api, &call->answer);
		call->door->stats.malformed++;
		call->state = CALL_REFUSED;
	}
	if (call->state == CALL_REFUSED) {
		*len = 0;
		return call->received / DRAIN_FACTOR <= api->body_max ? MHD_YES
								      : MHD_NO;
	}
	if (call->state != CALL_ADMITTED)
		return MHD_NO;
	buf_put(&call->body, part);
	*len = 0;
	return buf_error(&call->body) == OK ? MHD_YES : MHD_NO;
}

enum MHD_Result http_on_request(void *ctx, struct MHD_Connection *connection,
				const char *url, const char *method,
				const char *version, const char *data,
				size_t *len, void **context)
{
	struct call *call = *context;

	(void)ctx;
	(void)connection;
	(void)url;
	(void)version;
	if (!call)
		return MHD_NO;
	if (call->state == CALL_NEW)
		return admit(call, method);
	if (*len > 0)
		return take_body(call, data, len);
	switch (call->state) {
	case CALL_ADMITTED:
		return serve(call);
	case CALL_REFUSED:
		return send_answer(call);
	case CALL_ANSWERED:
		call->state = CALL_SENT;
		return send_answer(call);
	case CALL_ASKED:
		return sleep_on(call);
	case CALL_NEW:
	case CALL_SENT:
		break;
	}
	return MHD_YES;
}
