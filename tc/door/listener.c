#include "tc/door/listener.h"

#include "base/hash.h"

#include <stdio.h>

#define LINGER_MS    2000 /* for the last message to leave */
#define SILENT_BEATS 3    /* heartbeats until a peer counts as gone */

void connection_init(struct connection *c, struct listener *l, struct stream *s)
{
	c->stream = s;
	c->peer = door_peer(l->protocol->number, ++l->serial);
	c->heard_ms = listener_now(l);
	c->id.mem = l->mem;
	map_insert(&l->connections, &c->node, hash_number(0, c->peer));
	stream_set_data(s, c);
	stream_set_due(s, c->heard_ms + l->hello_ms);
}

void connection_set_version(struct connection *c, const struct listener *l,
			    struct bytes version)
{
	size_t len = version.len < VERSION_MAX ? version.len : VERSION_MAX - 1;

	if (len > 0)
		memcpy(c->version, version.data, len);
	c->version[len] = '\0';
	(void)snprintf(c->shown_version, sizeof c->shown_version, "%s%s",
		       l->protocol->version_prefix, c->version);
}

void connection_due(void *listener, struct stream *s)
{
	const struct listener *l = listener;
	struct connection *c = stream_data(s);
	uint64_t due = c->heard_ms + l->heartbeat_ms * SILENT_BEATS;

	if (!c->up)
		l->protocol->bye(c, E_TIMEOUT, l->protocol->no_hello);
	else if (listener_now(l) >= due)
		l->protocol->bye(c, E_TIMEOUT, "silent for three heartbeats");
	else
		stream_set_due(s, due);
}

void connection_close(struct connection *c, const struct listener *l,
		      const char *why)
{
	stream_set_due(c->stream, listener_now(l) + LINGER_MS);
	stream_close(c->stream, why, true);
}

bool connection_fini(struct connection *c, struct listener *l)
{
	struct event gone = { .type = EV_PEER_GONE, .peer = c->peer };

	map_remove(&l->connections, &c->node);
	agent_id_fini(&c->id);
	return !c->up || l->port->event(l->port->ctx, &gone) == OK;
}

struct connection *listener_find(const struct listener *l, uint64_t peer)
{
	struct map_node *n = map_find(&l->connections, hash_number(0, peer));

	for (; n; n = map_find_next(n)) {
		struct connection *c = CONTAINER_OF(n, struct connection, node);

		if (c->peer == peer)
			return c;
	}
	return NULL;
}

void listener_flush(void *self)
{
	struct listener *l = self;
	const struct auth *auth = l->port->auth;

	if (auth && l->book_changes != book_changes(auth->book)) {
		l->book_changes = book_changes(auth->book);
		for (struct map_node *n = map_next(&l->connections, NULL); n;
		     n = map_next(&l->connections, n)) {
			struct connection *c =
				CONTAINER_OF(n, struct connection, node);

			if (!agent_id_good(&c->id, auth, listener_wall(l)))
				l->protocol->bye(c, E_DENIED,
						 l->protocol->key_gone);
		}
	}
	streams_flush(l->streams);
}

static bool listener_process(void *self, uint64_t now_ms)
{
	return streams_process(((struct listener *)self)->streams, now_ms);
}

static uint64_t listener_deadline(const void *self)
{
	return streams_deadline(((const struct listener *)self)->streams);
}

static void listener_drain(void *self)
{
	streams_stop(((struct listener *)self)->streams);
}

static bool listener_idle(const void *self)
{
	return streams_idle(((const struct listener *)self)->streams);
}

static struct door_stats listener_stats(const void *self)
{
	const struct listener *l = self;
	struct streams_stats s = streams_stats(l->streams);

	return (struct door_stats){ .accepted = s.accepted,
				    .refused = s.refused,
				    .closed = s.closed,
				    .messages_in = l->messages_in,
				    .messages_out = l->messages_out,
				    .malformed = l->malformed,
				    .connections_now = s.connections_now };
}

static void listener_agents(const void *self, agent_each_fn *each, void *ctx)
{
	const struct listener *l = self;

	for (struct map_node *n = map_next(&l->connections, NULL); n;
	     n = map_next(&l->connections, n)) {
		const struct connection *c =
			CONTAINER_OF(n, struct connection, node);
		struct agent_view v = { .peer = c->peer,
					.address = stream_address(c->stream),
					.version = bytes_of(c->shown_version),
					.problem = bytes_of(c->problem),
					.application = bytes_of(c->application),
					.problem_wall_ms = c->problem_wall_ms,
					.connected_ms = c->up_ms,
					.heard_ms = c->heard_ms };

		if (c->id.is_signed)
			v.key_id = bytes_of(c->id.key_id);
		if (c->up && !each(ctx, &v))
			return;
	}
}

struct door listener_door(struct listener *l)
{
	return (struct door){ .self = l,
			      .number = l->protocol->number,
			      .name = l->protocol->name,
			      .address = buf_text(&l->address),
			      .fd = streams_fd(l->streams),
			      .process = listener_process,
			      .deadline = listener_deadline,
			      .flush = listener_flush,
			      .drain = listener_drain,
			      .idle = listener_idle,
			      .stats = listener_stats,
			      .agents = listener_agents };
}

int listener_init(struct listener *l, const struct stream_options *options,
		  const struct stream_user *user)
{
	int rc;

	arena_init(&l->arena, l->mem, 0);
	buf_init(&l->address, l->mem);
	rc = map_init(&l->connections, l->mem);
	return rc == OK ? streams_new(&l->streams, l->mem, options, user) : rc;
}

void listener_fini(struct listener *l)
{
	streams_free(l->streams);
	map_fini(&l->connections);
	arena_fini(&l->arena);
	buf_fini(&l->address);
}
