#include "tc/door/seata/impl.h"

#include "base/hash.h"
#include "base/log.h"

#include <stdio.h>

#define LINGER_MS      2000 /* for the last answer to leave */
#define BEAT_MS        5000 /* that clients are silent before they ping */
#define SILENT_BEATS   3
#define FIRST_CLEAN_MS UINT64_C(180000) /* until clients are here again */

/* ---- coming and going ---- */

struct client *client_find(const struct seata *d, uint64_t peer)
{
	struct map_node *n = map_find(&d->clients, hash_number(0, peer));

	for (; n; n = map_find_next(n)) {
		struct client *c = CONTAINER_OF(n, struct client, node);

		if (c->peer == peer)
			return c;
	}
	return NULL;
}

void client_bye(struct client *c, const char *why)
{
	if (stream_closing(c->stream))
		return;
	stream_set_due(c->stream, seata_now(c->door) + LINGER_MS);
	stream_close(c->stream, why, true);
}

static int on_opened(void *ctx, struct stream *s)
{
	struct seata *d = ctx;
	struct client *c = mem_alloc(d->mem, sizeof *c);

	if (!c)
		return E_NOMEM;
	c->door = d;
	c->stream = s;
	c->peer = door_peer(DOOR_SEATA, ++d->serial);
	c->version = 1;
	c->heard_ms = seata_now(d);
	c->id.mem = d->mem;
	buf_init(&c->resources, d->mem);
	list_init(&c->asks);
	map_insert(&d->clients, &c->node, hash_number(0, c->peer));
	stream_set_data(s, c);
	stream_set_due(s, c->heard_ms + d->config.hello_ms);
	return OK;
}

static void on_due(void *ctx, struct stream *s)
{
	struct client *c = stream_data(s);
	struct seata *d = ctx;
	uint64_t due = c->heard_ms + d->config.heartbeat_ms * SILENT_BEATS;

	if (!c->up)
		client_bye(c, "it did not register in time");
	else if (seata_now(d) >= due)
		client_bye(c, "silent for three heartbeats");
	else
		stream_set_due(s, due);
}

static void on_closed(void *ctx, struct stream *s, const char *why)
{
	struct client *c = stream_data(s);
	struct seata *d = ctx;
	struct event ev = { .type = EV_PEER_GONE, .peer = c->peer };

	map_remove(&d->clients, &c->node);
	asks_forget(c);
	if (c->up) {
		LOG_INFO("Seata client gone", LOG_U("peer", c->peer),
			 LOG_S("address", stream_address(s)),
			 LOG_S("reason", why));
		/* Without memory the core learns of it by time-outs. */
		if (d->port->event(d->port->ctx, &ev) != OK)
			LOG_WARN("out of memory: a client's going could not be "
				 "noted; its commands will time out",
				 LOG_U("peer", c->peer));
	}
	agent_id_fini(&c->id);
	buf_fini(&c->resources);
	mem_free(d->mem, c->application);
	mem_free(d->mem, c->instance);
	mem_free(d->mem, c->saga);
	mem_free(d->mem, c);
}

/* ---- the door ---- */

static bool process(void *self, uint64_t now_ms)
{
	struct seata *d = self;
	bool more = streams_process(d->streams, now_ms);

	call_clean(d);
	return more;
}

static uint64_t deadline(const void *self)
{
	const struct seata *d = self;
	uint64_t due = streams_deadline(d->streams);

	return due < d->clean_due_ms ? due : d->clean_due_ms;
}

static void reply(void *self, const struct reply *r)
{
	ask_reply(self, r);
}

static void command(void *self, const struct command *c)
{
	call_command(self, c);
}

static void flush(void *self)
{
	struct seata *d = self;

	clients_look_at_keys(d);
	streams_flush(d->streams);
}

static void drain(void *self)
{
	streams_stop(((struct seata *)self)->streams);
}

static bool idle(const void *self)
{
	return streams_idle(((const struct seata *)self)->streams);
}

static struct door_stats stats(const void *self)
{
	const struct seata *d = self;
	struct streams_stats s = streams_stats(d->streams);

	return (struct door_stats){ .accepted = s.accepted,
				    .refused = s.refused,
				    .closed = s.closed,
				    .messages_in = d->messages_in,
				    .messages_out = d->messages_out,
				    .malformed = d->malformed,
				    .connections_now = s.connections_now };
}

static void each_client(const void *self, agent_each_fn *each, void *each_ctx)
{
	const struct seata *d = self;

	for (struct map_node *n = map_next(&d->clients, NULL); n;
	     n = map_next(&d->clients, n)) {
		const struct client *c = CONTAINER_OF(n, struct client, node);
		char version[VERSION_MAX + 8];
		struct agent_view v = { .peer = c->peer,
					.address = stream_address(c->stream),
					.connected_ms = c->up_ms,
					.heard_ms = c->heard_ms };

		(void)snprintf(version, sizeof version, "Seata %s", c->release);
		v.version = bytes_of(version);
		if (c->id.is_signed)
			v.key_id = bytes_of(c->id.key_id);
		if (c->up && !each(each_ctx, &v))
			return;
	}
}

static void close_door(void *self)
{
	struct seata *d = self;

	streams_free(d->streams);
	if (d->called.next)
		calls_forget(d);
	map_fini(&d->clients);
	map_fini(&d->asks);
	map_fini(&d->calls);
	arena_fini(&d->arena);
	buf_fini(&d->body);
	buf_fini(&d->address);
	mem_free(d->mem, d);
}

static int make(struct seata **out, const struct mem *mem,
		const struct seata_config *config, const struct door_port *port)
{
	struct seata *d = mem_alloc(mem, sizeof *d);
	const struct stream_options options = {
		.connections_max = config->connections_max,
		.input_max = config->frame_max,
		.output_max = config->output_max,
	};
	const struct stream_user user = { d, on_opened, client_on_input, on_due,
					  on_closed };
	int rc;

	if (!d)
		return E_NOMEM;
	d->mem = mem;
	d->port = port;
	d->config = *config;
	if (d->config.heartbeat_ms < BEAT_MS)
		d->config.heartbeat_ms = BEAT_MS;
	d->opened_ms = seata_now(d);
	d->clean_due_ms = d->opened_ms + FIRST_CLEAN_MS;
	list_init(&d->called);
	arena_init(&d->arena, mem, 0);
	buf_init(&d->body, mem);
	buf_init(&d->address, mem);
	rc = map_init(&d->clients, mem);
	if (rc == OK)
		rc = map_init(&d->asks, mem);
	if (rc == OK)
		rc = map_init(&d->calls, mem);
	if (rc == OK)
		rc = streams_new(&d->streams, mem, &options, &user);
	if (rc == OK)
		*out = d;
	else
		close_door(d);
	return rc;
}

void seata_config_default(struct seata_config *config)
{
	*config = (struct seata_config){
		.connections_max = 10000,
		.frame_max = 8 << 20,
		.output_max = 16 << 20,
		.heartbeat_ms = BEAT_MS,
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
	struct seata *d;
	int rc = make(&d, mem, config, port);

	if (rc != OK) {
		buf_clear(error);
		buf_put_text(error, "out of memory");
		return rc;
	}
	rc = check_address(config, error);
	if (rc == OK)
		rc = streams_listen(d->streams, config->address, &d->address,
				    error);
	if (rc != OK) {
		close_door(d);
		return rc;
	}
	*out = (struct door){ .self = d,
			      .number = DOOR_SEATA,
			      .name = "seata",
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
			      .agents = each_client,
			      .close = close_door };
	return OK;
}
