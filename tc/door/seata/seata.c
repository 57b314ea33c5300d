#include "tc/door/seata/impl.h"

#include "base/log.h"
#include "tc/door/seata/shared.h"

#define HEARTBEAT_MS   5000             /* idle time after which clients ping */
#define FIRST_PURGE_MS UINT64_C(180000) /* gives clients time to reconnect */

/* ---- connections ---- */

struct client *client_find(const struct seata *d, uint64_t peer)
{
	return (struct client *)listener_find(&d->base, peer);
}

void client_disconnect(struct client *c, const char *why)
{
	if (!stream_closing(c->conn.stream))
		connection_close(&c->conn, &c->door->base, why);
}

/* Seata's protocol has no goodbye message. */
static void on_bye(struct connection *c, int err, const char *why)
{
	(void)err;
	client_disconnect((struct client *)c, why);
}

static int on_opened(void *ctx, struct stream *s)
{
	struct seata *d = ctx;
	struct client *c = mem_alloc(d->base.mem, sizeof *c);

	if (!c)
		return E_NOMEM;
	c->door = d;
	connection_init(&c->conn, &d->base, s);
	c->version = 1;
	resources_init(c);
	list_init(&c->requests);
	return OK;
}

/* A client that never pings has its heartbeat switched off, and may be idle for any
 * time. TCP keepalive finds out when its host is gone. */
static void on_due(void *ctx, struct stream *s)
{
	struct client *c = stream_data(s);

	if (c->conn.up && !c->has_pinged && !stream_closing(s))
		stream_set_due(s, UINT64_MAX);
	else
		connection_due(ctx, s);
}

static void on_closed(void *ctx, struct stream *s, const char *why)
{
	struct client *c = stream_data(s);
	struct seata *d = ctx;

	client_requests_drop(c);
	if (c->conn.up)
		LOG_INFO("Seata client gone", LOG_U("peer", c->conn.peer),
			 LOG_S("address", stream_address(s)),
			 LOG_S("reason", why));
	if (!connection_fini(&c->conn, &d->base))
		LOG_WARN("out of memory: a client's going could not be "
			 "noted; its commands will time out",
			 LOG_U("peer", c->conn.peer));
	if (c->conn.up)
		resources_changed(d);
	resources_fini(c);
	mem_free(d->base.mem, c->application);
	mem_free(d->base.mem, c->instance);
	mem_free(d->base.mem, c->saga);
	mem_free(d->base.mem, c);
}

/* ---- the listener ---- */

static bool process_events(void *self, uint64_t now_ms)
{
	struct seata *d = self;
	bool more = streams_process(d->base.streams, now_ms);

	seata_purge_undo_logs(d);
	resources_assume(d);
	return more;
}

static uint64_t next_deadline(const void *self)
{
	const struct seata *d = self;
	uint64_t due = streams_deadline(d->base.streams);

	if (d->assume_due_ms < due)
		due = d->assume_due_ms;
	return due < d->purge_due_ms ? due : d->purge_due_ms;
}

static void on_core_reply(void *self, const struct reply *r)
{
	client_request_on_reply(self, r);
}

static void on_core_command(void *self, const struct command *c)
{
	seata_command_send(self, c);
}

static void seata_close(void *self)
{
	struct seata *d = self;

	listener_fini(&d->base);
	if (d->commands_by_age.next)
		seata_commands_free(d);
	map_fini(&d->requests);
	map_fini(&d->commands);
	buf_fini(&d->body);
	mem_free(d->base.mem, d);
}

static const struct listener_protocol protocol = {
	.number = DOOR_SEATA,
	.name = "seata",
	.version_prefix = "Seata ",
	.no_hello = "it did not register in time",
	.key_gone = "the application's key was revoked or has expired",
	.bye = on_bye,
};

static int seata_new(struct seata **out, const struct mem *mem,
		     const struct seata_config *config,
		     const struct door_port *port)
{
	struct seata *d = mem_alloc(mem, sizeof *d);
	const struct stream_options options = {
		.connections_max = config->connections_max,
		.budget = port->budget,
		.input_max = config->frame_max,
		.output_max = config->output_max,
	};
	const struct stream_user user = { d, on_opened, client_on_input, on_due,
					  on_closed };
	int rc;

	if (!d)
		return E_NOMEM;
	d->config = *config;
	if (d->config.heartbeat_ms < HEARTBEAT_MS)
		d->config.heartbeat_ms = HEARTBEAT_MS;
	d->base = (struct listener){ .protocol = &protocol,
				     .mem = mem,
				     .port = port,
				     .hello_ms = config->hello_ms,
				     .heartbeat_ms = d->config.heartbeat_ms };
	d->purge_due_ms = listener_now(&d->base) + FIRST_PURGE_MS;
	d->assume_due_ms = UINT64_MAX;
	list_init(&d->commands_by_age);
	buf_init(&d->body, mem);
	rc = listener_init(&d->base, &options, &user);
	if (rc == OK)
		rc = map_init(&d->requests, mem);
	if (rc == OK)
		rc = map_init(&d->commands, mem);
	if (rc == OK)
		*out = d;
	else
		seata_close(d);
	return rc;
}

void seata_config_default(struct seata_config *config)
{
	*config = (struct seata_config){
		.connections_max = 10000,
		.frame_max = 8 << 20,
		.output_max = 16 << 20,
		.heartbeat_ms = HEARTBEAT_MS,
		.hello_ms = 5000,
		.end_wait_ms = 15000,
	};
}

static int check_address(const struct seata_config *config, struct buf *error)
{
	if (config->auth_required || config->allow_unauthenticated ||
	    !stream_address_is_open(config->address))
		return OK;
	buf_clear(error);
	buf_printf(error,
		   "refusing to listen on %s for Seata's clients: other "
		   "machines can reach it, and nobody need prove who he is; "
		   "set agents_auth = required, listen on 127.0.0.1, or set "
		   "allow_unauthenticated = yes where the network itself keeps "
		   "strangers out",
		   config->address);
	return E_DENIED;
}

int seata_open(struct door *out, const struct mem *mem,
	       const struct seata_config *config, const struct door_port *port,
	       struct buf *error)
{
	const struct bytes shadowed = seata_shared_shadowed(config->databases);
	struct seata *d;
	int rc = seata_new(&d, mem, config, port);

	if (rc != OK) {
		buf_clear(error);
		buf_put_text(error, "out of memory");
		return rc;
	}
	rc = check_address(config, error);
	if (rc == OK)
		rc = streams_listen(d->base.streams, config->address,
				    &d->base.address, error);
	if (rc != OK) {
		seata_close(d);
		return rc;
	}
	if (shadowed.len > 0)
		LOG_WARN(
			"seata_databases gives a URL two resources, and the second shares no row locks; remove the wrong entry",
			LOG_B("resource", shadowed));
	/* Logs the position only: a URL's parameters may contain a password. */
	for (size_t n = 0;
	     (n = seata_shared_suspect(config->databases, n)) > 0;)
		LOG_WARN(
			"a seata_databases entry looks incomplete or mistyped, and may share no row locks; write a PostgreSQL, MySQL or MariaDB JDBC URL, '=', and the resource that treaty agent show prints",
			LOG_U("entry", n));
	*out = listener_door(&d->base);
	out->process = process_events;
	out->deadline = next_deadline;
	out->reply = on_core_reply;
	out->command = on_core_command;
	out->close = seata_close;
	return OK;
}
