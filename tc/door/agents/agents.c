#include "tc/door/agents/impl.h"

#include "base/hash.h"
#include "base/log.h"
#include "tc/door/agents/wire.h"

#define FRAMING_MAX  32 /* hello, ipc type, length, id */
#define SILENT_BEATS 3  /* heartbeats until a peer counts as gone */

static struct agent *agent_find(const struct agents *d, uint64_t peer)
{
	struct map_node *n = map_find(&d->peers, hash_number(0, peer));

	for (; n; n = map_find_next(n)) {
		struct agent *a = CONTAINER_OF(n, struct agent, node);

		if (a->peer == peer)
			return a;
	}
	return NULL;
}

/* ---- coming and going ---- */

static uint64_t silence_ms(const struct agents *d)
{
	return d->config.heartbeat_ms * SILENT_BEATS;
}

static int on_opened(void *ctx, struct stream *s)
{
	struct agents *d = ctx;
	struct agent *a = mem_alloc(d->mem, sizeof *a);

	if (!a)
		return E_NOMEM;
	a->door = d;
	a->stream = s;
	a->peer = door_peer(DOOR_AGENTS, ++d->serial);
	a->heard_ms = agents_now(d);
	a->id.mem = d->mem;
	buf_init(&a->held, d->mem);
	a->held.limit = d->config.message_max;
	sp_init(&a->sp, stream_is_ipc(s) ? SP_IPC : SP_TCP, SP_REQ,
		d->config.message_max);
	map_insert(&d->peers, &a->node, hash_number(0, a->peer));
	stream_set_data(s, a);
	stream_set_due(s, a->heard_ms + d->config.hello_ms);
	sp_put_hello(stream_out(s), SP_REP);
	return OK;
}

static void on_due(void *ctx, struct stream *s)
{
	struct agent *a = stream_data(s);
	struct agents *d = ctx;
	uint64_t due = a->heard_ms + silence_ms(d);

	if (agent_hold_on(a))
		return;
	if (!a->up)
		agent_bye(a, E_TIMEOUT, "no hello came in time");
	else if (agents_now(d) >= due)
		agent_bye(a, E_TIMEOUT, "silent for three heartbeats");
	else
		stream_set_due(s, due);
}

static void on_closed(void *ctx, struct stream *s, const char *why)
{
	struct agent *a = stream_data(s);
	struct agents *d = ctx;
	struct event ev = { .type = EV_PEER_GONE, .peer = a->peer };

	map_remove(&d->peers, &a->node);
	if (a->up) {
		LOG_INFO("agent gone", LOG_U("peer", a->peer),
			 LOG_S("address", stream_address(s)),
			 LOG_S("reason", why));
		/* Without memory the core learns of it by time-outs. */
		if (d->port->event(d->port->ctx, &ev) != OK)
			LOG_WARN("out of memory: an agent's going could not "
				 "be noted; its commands will time out",
				 LOG_U("peer", a->peer));
	}
	agent_id_fini(&a->id);
	agent_release(a);
	mem_free(d->mem, a);
}

/* ---- the door ---- */

static bool process(void *self, uint64_t now_ms)
{
	return streams_process(((struct agents *)self)->streams, now_ms);
}

static uint64_t deadline(const void *self)
{
	return streams_deadline(((const struct agents *)self)->streams);
}

static void reply(void *self, const struct reply *r)
{
	struct agent *a = agent_find(self, r->peer);
	struct msg m = msg_of_reply(r);

	if (a && !stream_closing(a->stream))
		agent_send(a, &m);
}

static void command(void *self, const struct command *c)
{
	struct agent *a = agent_find(self, c->peer);
	char trace[TRACE_TEXT];
	struct msg m = msg_of_command(c, trace);

	if (a && !stream_closing(a->stream))
		agent_send(a, &m);
}

/* Keys may be gone since the last turn. */
static void look_at_keys(struct agents *d)
{
	const struct auth *auth = d->port->auth;

	if (!auth || d->book_changes == book_changes(auth->book))
		return;
	d->book_changes = book_changes(auth->book);
	for (struct map_node *n = map_next(&d->peers, NULL); n;
	     n = map_next(&d->peers, n)) {
		struct agent *a = CONTAINER_OF(n, struct agent, node);

		if (!agent_id_good(&a->id, auth, agents_wall(d)))
			agent_bye(a, E_DENIED, agents_key_is_gone);
	}
}

static void flush(void *self)
{
	struct agents *d = self;

	agents_look_who_leads(d);
	look_at_keys(d);
	streams_flush(d->streams);
}

static void drain(void *self)
{
	streams_stop(((struct agents *)self)->streams);
}

static bool idle(const void *self)
{
	return streams_idle(((const struct agents *)self)->streams);
}

static struct door_stats stats(const void *self)
{
	const struct agents *d = self;
	struct streams_stats s = streams_stats(d->streams);

	return (struct door_stats){ .accepted = s.accepted,
				    .refused = s.refused,
				    .closed = s.closed,
				    .messages_in = d->messages_in,
				    .messages_out = d->messages_out,
				    .malformed = d->malformed,
				    .connections_now = s.connections_now };
}

static void each_agent(const void *self, agent_each_fn *each, void *each_ctx)
{
	const struct agents *d = self;

	for (struct map_node *n = map_next(&d->peers, NULL); n;
	     n = map_next(&d->peers, n)) {
		const struct agent *a = CONTAINER_OF(n, struct agent, node);
		struct agent_view v = {
			.peer = a->peer,
			.address = stream_address(a->stream),
			.version = bytes_of(a->version),
			.connected_ms = a->up_ms,
			.heard_ms = a->heard_ms,
		};

		if (a->id.is_signed)
			v.key_id = bytes_of(a->id.key_id);
		if (a->up && !each(each_ctx, &v))
			return;
	}
}

static void close_door(void *self)
{
	struct agents *d = self;

	streams_free(d->streams);
	map_fini(&d->peers);
	arena_fini(&d->arena);
	buf_fini(&d->address);
	mem_free(d->mem, d);
}

static int check_address(const struct agents_config *config,
			 const char *address, struct buf *error)
{
	if (config->auth_required || config->allow_unauthenticated ||
	    !stream_address_is_open(address))
		return OK;
	buf_clear(error);
	buf_printf(error,
		   "refusing to listen on %s: other machines can reach it and "
		   "agents need not prove who they are; set agents_auth = "
		   "required and give each application a key (treaty key "
		   "create), or listen on 127.0.0.1, ::1 or ipc://; "
		   "allow_unauthenticated = yes is for networks that keep "
		   "strangers out by themselves",
		   address);
	return E_DENIED;
}

static int listen_all(struct agents *d, struct buf *error)
{
	struct buf bound;
	int rc = OK;

	buf_init(&bound, d->mem);
	for (size_t i = 0; i < d->config.n_addresses && rc == OK; i++) {
		const char *address = d->config.addresses[i];

		rc = check_address(&d->config, address, error);
		if (rc == OK)
			rc = streams_listen(d->streams, address, &bound, error);
		if (i > 0)
			buf_put_char(&d->address, ' ');
		buf_put(&d->address, buf_bytes(&bound));
	}
	buf_fini(&bound);
	return rc == OK ? buf_error(&d->address) : rc;
}

static int make(struct agents **out, const struct mem *mem,
		const struct agents_config *config,
		const struct door_port *port)
{
	struct agents *d = mem_alloc(mem, sizeof *d);
	struct stream_options options = {
		.connections_max = config->connections_max,
		.input_max = config->message_max + FRAMING_MAX,
		.output_max = config->output_max,
	};
	struct stream_user user = { d, on_opened, agent_on_input, on_due,
				    on_closed };
	int rc;

	if (!d)
		return E_NOMEM;
	d->mem = mem;
	d->port = port;
	d->config = *config;
	arena_init(&d->arena, mem, 0);
	buf_init(&d->address, mem);
	rc = map_init(&d->peers, mem);
	if (rc == OK)
		rc = streams_new(&d->streams, mem, &options, &user);
	if (rc == OK)
		*out = d;
	else
		close_door(d);
	return rc;
}

void agents_config_default(struct agents_config *config)
{
	*config = (struct agents_config){
		.connections_max = 10000,
		.message_max = 4 << 20,
		.output_max = 16 << 20,
		.heartbeat_ms = 5000,
		.hello_ms = 5000,
	};
}

int agents_open(struct door *out, const struct mem *mem,
		const struct agents_config *config,
		const struct door_port *port, struct buf *error)
{
	struct agents *d;
	int rc = make(&d, mem, config, port);

	if (rc != OK) {
		buf_clear(error);
		buf_put_text(error, "out of memory");
		return rc;
	}
	rc = listen_all(d, error);
	if (rc != OK) {
		close_door(d);
		return rc;
	}
	*out = (struct door){ .self = d,
			      .number = DOOR_AGENTS,
			      .name = "agents",
			      .address = buf_text(&d->address),
			      .fd = streams_fd(d->streams),
			      .process = process,
			      .deadline = deadline,
			      .reply = reply,
			      .command = command,
			      .flush = flush,
			      .drain = drain,
			      .idle = idle,
			      .stats = stats,
			      .agents = each_agent,
			      .close = close_door };
	return OK;
}
