#ifndef TC_DOOR_LISTENER_H
#define TC_DOOR_LISTENER_H

/*
 * The common part of a door whose clients stay connected and act as the core's
 * peers: peer numbers, hello and heartbeat timeouts, revoked keys, statistics.
 *
 * A door starts its own struct with a struct listener, and its per-client struct
 * with a struct connection, so a pointer to one is a pointer to the other. The
 * door adds the wire protocol: framing, the hello, replies and commands.
 */

#include "base/arena.h"
#include "base/map.h"
#include "tc/door/auth.h"
#include "tc/door/door.h"
#include "tc/door/stream.h"

#define VERSION_MAX 32
#define PROBLEM_MAX 501

struct connection {
	struct map_node node;
	struct stream *stream;
	uint64_t peer;
	bool up;            /* its hello was accepted: the core knows it */
	uint64_t up_ms;     /* since when */
	uint64_t heard_ms;  /* of its last message; the door sets this */
	struct agent_id id; /* the key that let it in */
	char version[VERSION_MAX]; /* of its library, as far as it fits */
	/* With the prefix. An agent_view borrows it beyond the callback. */
	char shown_version[2 * VERSION_MAX];
	char problem[PROBLEM_MAX]; /* as its last hello reported; "": none */
	uint64_t problem_wall_ms;  /* since when it reports any */
	char application[256];     /* set with the problem */
};

struct listener_protocol {
	enum door_number number;
	const char *name;
	const char *version_prefix; /* shown in front of connection.version */
	const char *no_hello, *key_gone; /* reasons for .bye */
	/* Tells the client why, if the protocol can, and calls connection_close(). */
	void (*bye)(struct connection *c, int err, const char *why);
};

struct listener {
	/* The door sets these before listener_init(). */
	const struct listener_protocol *protocol;
	const struct mem *mem;
	const struct door_port *port;
	uint64_t hello_ms, heartbeat_ms;

	struct streams *streams;
	struct map connections; /* by peer number */
	struct arena arena;     /* of the message at hand */
	struct buf address;     /* where it listens */
	uint64_t serial;
	uint64_t messages_in, messages_out,
		malformed;     /* the door counts these */
	uint64_t book_changes; /* at the last check of the keys */
};

/* OK, E_NOMEM or E_IO; listener_fini() is due in any case. */
MUST_CHECK int listener_init(struct listener *l,
			     const struct stream_options *options,
			     const struct stream_user *user);
/* Closes all connections, which calls stream_user.closed for each. */
void listener_fini(struct listener *l);
/* The door for the loop, complete but for .reply, .command and .close. */
struct door listener_door(struct listener *l);
/* The default .flush: disconnects clients whose key is revoked or has expired,
 * then writes. */
void listener_flush(void *self);
struct connection *listener_find(const struct listener *l, uint64_t peer);

static inline uint64_t listener_now(const struct listener *l)
{
	return l->port->now_ms(l->port->ctx);
}

/* Only where there are keys. */
static inline uint64_t listener_wall(const struct listener *l)
{
	return l->port->auth ? l->port->wall_ms(l->port->ctx) : 0;
}

/* For stream_user.opened; *c must be zeroed. Starts the hello timeout. */
void connection_init(struct connection *c, struct listener *l,
		     struct stream *s);
void connection_set_version(struct connection *c, const struct listener *l,
			    struct bytes version);
/* A stream_user.due: disconnects a client that sent no hello in time, or nothing
 * for three heartbeats. */
void connection_due(void *listener, struct stream *s);
/* Closes it once its output has left, or after two seconds. */
void connection_close(struct connection *c, const struct listener *l,
		      const char *why);
/* For stream_user.closed. Tells the core that the peer is gone, if it was up.
 * False: there was no memory for that, and its commands will time out. */
bool connection_fini(struct connection *c, struct listener *l);

#endif
