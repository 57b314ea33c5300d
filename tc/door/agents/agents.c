#include "tc/door/agents/impl.h"

#include "base/log.h"
#include "tc/door/agents/wire.h"

#define FRAMING_MAX 32 /* hello, ipc type, length, id */

/* ---- coming and going ---- */

static int on_opened(void *ctx, struct stream *s)
{
	struct agents *d = ctx;
	struct agent *a = mem_alloc(d->base.mem, sizeof *a);

	if (!a)
		return E_NOMEM;
	a->door = d;
	connection_init(&a->conn, &d->base, s);
	buf_init(&a->held, d->base.mem);
	a->held.limit = d->config.message_max;
	sp_init(&a->sp, stream_is_ipc(s) ? SP_IPC : SP_TCP, SP_REQ,
		d->config.message_max);
	sp_put_hello(stream_out(s), SP_REP);
	return OK;
}

static void on_due(void *ctx, struct stream *s)
{
	if (!agent_hold_on(stream_data(s)))
		connection_due(ctx, s);
}

static void on_bye(struct connection *c, int err, const char *why)
{
	agent_bye((struct agent *)c, err, why);
}

static void on_closed(void *ctx, struct stream *s, const char *why)
{
	struct agent *a = stream_data(s);
	struct agents *d = ctx;

	if (a->conn.up)
		LOG_INFO("agent gone", LOG_U("peer", a->conn.peer),
			 LOG_S("address", stream_address(s)),
			 LOG_S("reason", why));
	if (!connection_fini(&a->conn, &d->base))
		LOG_WARN("out of memory: an agent's going could not "
			 "be noted; its commands will time out",
			 LOG_U("peer", a->conn.peer));
	agent_release(a);
	mem_free(d->base.mem, a);
}

/* ---- the door ---- */

static void reply(void *self, const struct reply *r)
{
	struct agent *a = (struct agent *)listener_find(self, r->peer);
	struct msg m = msg_of_reply(r);

	if (a && !stream_closing(a->conn.stream))
		agent_send(a, &m);
}

/* A typed payload for an agent that states no level, which would take it for JSON. */
struct withheld {
	struct list link;
	struct branch_done done;
};

/* The core cannot be told from within command(), so flush() does it. Without
 * memory the command times out instead. */
static void withhold(struct agents *d, const struct command *c)
{
	struct withheld *w = mem_alloc(d->base.mem, sizeof *w + c->xid.len);

	if (!w)
		return;
	memcpy(w + 1, c->xid.data, c->xid.len);
	w->done = (struct branch_done){
		.peer = c->peer,
		.command = c->id,
		.type = c->type,
		.xid = { (const uint8_t *)(w + 1), c->xid.len },
		.branch = c->branch,
		.status = BRANCH_COMMIT_RETRYABLE,
		.error = BYTES(
			"not delivered: the payload is not plain JSON, and the consumer's hello does not declare that it reads other types; see docs/reference/protocol.md"),
	};
	list_init(&w->link);
	list_append(&d->withheld, &w->link);
}

static void end_withheld(struct agents *d, bool report)
{
	LIST_EACH(node, &d->withheld) {
		struct withheld *w = CONTAINER_OF(node, struct withheld, link);
		struct event ev = { .type = EV_BRANCH_DONE, .done = w->done };

		if (report && door_lead(d->base.port).ours)
			(void)d->base.port->event(d->base.port->ctx, &ev);
		list_remove(node);
		mem_free(d->base.mem, w);
	}
}

static void command(void *self, const struct command *c)
{
	struct agent *a = (struct agent *)listener_find(self, c->peer);
	char trace[TRACE_TEXT];
	struct msg m = msg_of_command(c, trace);

	if (!a || stream_closing(a->conn.stream))
		return;
	if (a->level == LEVEL_UNSTATED && msg_has_typed_payload(&m))
		withhold(self, c);
	else
		agent_send(a, &m);
}

static void flush(void *self)
{
	agents_look_who_leads(self);
	end_withheld(self, true);
	listener_flush(self);
}

static void close_door(void *self)
{
	struct agents *d = self;

	end_withheld(d, false);
	listener_fini(&d->base);
	claims_fini(&d->claims);
	server_tls_free(d->tls);
	mem_free(d->base.mem, d);
}

static int reload_certificates(void *self, struct buf *error)
{
	struct agents *d = self;

	return d->tls ? server_tls_reload(d->tls, error) : OK;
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

	if (*d->config.tls.cert)
		rc = server_tls_new(&d->tls, d->base.mem, &d->config.tls,
				    error);
	streams_use_tls(d->base.streams, d->tls);
	buf_init(&bound, d->base.mem);
	for (size_t i = 0; i < d->config.n_addresses && rc == OK; i++) {
		const char *address = d->config.addresses[i];

		rc = check_address(&d->config, address, error);
		if (rc == OK)
			rc = streams_listen(d->base.streams, address, &bound,
					    error);
		if (i > 0)
			buf_put_char(&d->base.address, ' ');
		buf_put(&d->base.address, buf_bytes(&bound));
	}
	buf_fini(&bound);
	return rc == OK ? buf_error(&d->base.address) : rc;
}

static const struct listener_protocol protocol = {
	.number = DOOR_AGENTS,
	.name = "agents",
	.version_prefix = "",
	.no_hello = "no hello came in time",
	.key_gone = agents_key_is_gone,
	.bye = on_bye,
};

static int make(struct agents **out, const struct mem *mem,
		const struct agents_config *config,
		const struct door_port *port)
{
	struct agents *d = mem_alloc(mem, sizeof *d);
	struct stream_options options = {
		.connections_max = config->connections_max,
		.budget = port->budget,
		.input_max = config->message_max + FRAMING_MAX,
		.output_max = config->output_max,
	};
	struct stream_user user = { d, on_opened, agent_on_input, on_due,
				    on_closed };
	int rc;

	if (!d)
		return E_NOMEM;
	d->config = *config;
	list_init(&d->withheld);
	claims_init(&d->claims, mem);
	d->base = (struct listener){ .protocol = &protocol,
				     .mem = mem,
				     .port = port,
				     .hello_ms = config->hello_ms,
				     .heartbeat_ms = d->config.heartbeat_ms };
	rc = listener_init(&d->base, &options, &user);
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
		.tls = { "agents", "", "", "", true, false },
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
	*out = listener_door(&d->base);
	out->reply = reply;
	out->command = command;
	out->flush = flush;
	out->reload = reload_certificates;
	out->close = close_door;
	return OK;
}
