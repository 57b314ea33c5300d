#ifndef TC_DOOR_DOOR_H
#define TC_DOOR_DOOR_H

/*
 * What a door and the loop (tc/host/loop.h) know of each other. A door turns
 * what arrives from outside into events, and effects into what leaves.
 *
 * One turn of the loop
 * --------------------
 *   1. process() of each door whose fd is readable or whose deadline came; it
 *      hands in events with port->event().
 *   2. The rows of all these steps are stored, as one batch.
 *   3. reply() and command() for each effect that is addressed to the door.
 *   4. flush() of each door.
 *
 * Rules
 * -----
 *  - Everything runs on the loop's thread and none of it may block.
 *  - reply() and command() are never called from within port->event() or
 *    process(). What they hand over is borrowed for the call.
 *  - A reply or command for a peer that is gone is dropped silently.
 *  - The core and the store may be asked from process(), reply(), command()
 *    and flush(); answers are borrowed until the next port->event().
 *  - The upper 8 bits of a peer's number name its door (door_peer); requests
 *    of the http door have peer 0. The lower ones never repeat in a process.
 */

#include "base/buf.h"
#include "base/json.h"
#include "tc/auth/auth.h"
#include "tc/core/core.h"
#include "tc/door/allow_list.h"
#include "tc/store/store.h"

enum door_number { DOOR_HTTP, DOOR_AGENTS, DOOR_SEATA, DOOR_CALLER, DOORS };

enum host_state {
	HOST_LOADING, /* rows are read back; only who asks how it is gets an answer */
	HOST_READY,
	HOST_DRAINING, /* finishing what is under way, then exit */
	HOST_STANDBY,  /* another coordinator of the group has the store */
};

/* Who leads the group of coordinators that this one belongs to. */
struct door_lead {
	bool ours;
	bool sure; /* … and nobody else can lead just now */
	/* … but somebody else probably does: the store has not answered for so
	 * long that agents shall look elsewhere. */
	bool stale;
	/* Else the leader's, as it wants to be reached. NULL: it is not known,
	 * or may be gone, and who asks shall wait a moment. */
	const char *agents; /* tcp://host:port */
	const char *http;   /* http://host:port */
	uint64_t epoch;     /* raised by each takeover; 0: there is no group */
};

struct door_stats {
	uint64_t accepted, refused, closed;
	uint64_t messages_in, messages_out;
	uint64_t malformed;
	uint64_t limited; /* asked too much */
	size_t streams_now;
	size_t connections_now;
	/* Of HTTP only; see http/server/capacity.h. */
	size_t connections_max;
	uint64_t evicted, overloaded;
};

/* What the agents' door knows of one that said hello. Borrowed. */
struct agent_view {
	uint64_t peer;
	const char *address;
	struct bytes version; /* of its library; empty: it did not say */
	struct bytes key_id;  /* with which it proved who it is; or empty */
	uint64_t connected_ms, heard_ms; /* on the clock of now_ms */
	struct bytes problem;     /* that it reports about itself; or empty */
	uint64_t problem_wall_ms; /* since when */
	struct bytes application; /* if it reports one; may be cut */
};

/* Returns false to end the walk. */
typedef bool agent_each_fn(void *ctx, const struct agent_view *agent);

/*
 * Who checks and hashes passwords aside, since that takes a tenth of a second.
 * Each job that was taken is told once by .done, on the loop's thread and not
 * from within submit(); .done NULL: it is dropped.
 */
struct passwords {
	void *ctx;
	/* `hash` is what to check against, no bytes for a user that does not
	 * exist. OK, E_AGAIN: too many wait. E_INVALID: too long. */
	int (*submit)(void *ctx, uint64_t id, bool check, struct bytes password,
		      struct bytes hash);

	/* The door's that uses it. `hash` is the new one; of a good check, one
	 * that is to be kept in place of the old one, or no bytes. E_DENIED:
	 * wrong. E_NOMEM. E_CORRUPT: what to check against is no hash. */
	void *door;
	void (*done)(void *door, uint64_t id, int err, struct bytes hash);
};

/* Changes that somebody waits for: how many were kept, and how many of them are
 * durable. */
struct door_kept {
	uint64_t all, durable;
};

struct bulk_jobs;

/* What the loop gives to a door. Lives as long as the door. */
struct door_port {
	void *ctx;

	/* Step the core; from process() and flush(). .now_ms and .wall_ms are filled in here. Begins are
	 * answered with E_CLOSED while draining, without the core.
	 * OK, E_NOMEM, or E_LIMIT (EV_PEER_UP: too many): nothing changed,
	 * refuse what was asked. */
	int (*event)(void *ctx, struct event *event);

	/* Steps the core with an operator's request about an active transaction, as
	 * request.in_bulk describes. *reply is borrowed until the next call. With
	 * E_NOMEM or E_CLOSED nothing was done. */
	int (*apply)(void *ctx, const struct request *request,
		     struct reply *reply);
	struct bulk_jobs *jobs; /* tc/door/http/bulk/bulk_job.h; NULL: none */
	struct connection_budget *budget; /* budget.h; NULL: unlimited */

	/* Monotonic, and milliseconds since 1970; of this turn. */
	uint64_t (*now_ms)(void *ctx);
	uint64_t (*wall_ms)(void *ctx);

	enum host_state (*state)(void *ctx);
	/* NULL: there is no group, and we lead. */
	struct door_lead (*lead)(void *ctx);
	const struct core *(*core)(void *ctx);
	struct store *(*store)(void *ctx);
	/* The transactions that have ended and are not in the store yet, with short
	 * summaries. NULL: there never are any. */
	void (*unstored)(void *ctx,
			 void (*each)(void *each_ctx, const struct archive *),
			 void *each_ctx);
	/* Of another door; nothing but zeros if it is not open. */
	struct door_stats (*door_stats)(void *ctx, enum door_number door);
	/* Where another door listens, tcp://host:port; NULL: it is not open. */
	const char *(*door_address)(void *ctx, enum door_number door);
	/* Every agent that is connected; in no order. */
	void (*agents)(void *ctx, agent_each_fn *each, void *each_ctx);
	/* Everything that is measured, as Prometheus reads it. */
	void (*metrics)(void *ctx, struct buf *out);
	/* How the last hour went, as JSON. */
	void (*trend)(void *ctx, struct buf *out);
	/* Open and recently resolved incidents, as JSON. */
	void (*incidents)(void *ctx, struct buf *out);
	/* Adds the member "registry" to an open object, if a registry is set. May be NULL. */
	void (*registry)(void *ctx, struct json *j);
	/* The group of coordinators as JSON; all three NULL: there is none. */
	void (*group)(void *ctx, struct buf *out);
	/* Each other node's address for HTTP, "" if it has none; in no order. */
	void (*nodes)(void *ctx, void (*each)(void *each_ctx, const char *http),
		      void *each_ctx);
	/* Let that node lead, soon after this turn. E_NOTFOUND: there is none of
	 * that name; E_STATE: it is silent, or leads. E_CLOSED: nobody can be
	 * told, because the store does not answer. */
	int (*move)(void *ctx, struct bytes node);
	struct bytes coordinator; /* "host:port" in front of every xid */
	/*
	 * Rows that are not the core's (ROW_USER, ROW_TOKEN, ROW_APP_KEY) and
	 * what the audit log says of it: FX_PUT, FX_DELETE and FX_AUDIT, which
	 * go into the next batch, all or none. From process(), hashed() and
	 * flush(). tc/door/keeping.h is the kind way to it.
	 * OK: if one of them was .forced, door_kept() counts it now, and who
	 * asked for it may be answered as soon as it is durable.
	 * E_CLOSED: the process ends; what was asked may or may not be there
	 * after the next start.
	 */
	int (*keep)(void *ctx, const struct effect *effects, size_t n);
	/* NULL: what was kept is durable. */
	struct door_kept (*kept)(void *ctx);
	/* Who may ask for what. NULL: nobody for anything. */
	struct auth *auth;
	/* NULL: nobody can log in. */
	struct passwords *passwords;
	/* Which URLs may be called; SIGHUP puts another one here. NULL: none. */
	const struct allow_list *allow_list;
	struct unlisted *unlisted; /* unlisted.h; may be NULL */
	struct keyless *keyless;   /* keyless.h; may be NULL */
	bool has_webhook;
};

/* What a door is to the loop. `self` is the door's own. */
struct door {
	void *self;
	enum door_number number;
	const char *name;
	const char *address; /* where it listens, for people and DIR/address */
	int fd;              /* readable when process() has something to do */

	/* Read what is there, time out what is late; bounded work. True: more
	 * is waiting, call again without waiting for the fd. */
	bool (*process)(void *self, uint64_t now_ms);
	/* When process() wants to be called even if nothing arrives;
	 * UINT64_MAX: never. */
	uint64_t (*deadline)(const void *self);
	void (*reply)(void *self, const struct reply *reply);
	void (*command)(void *self, const struct command *command);
	/* Write as much as the sockets take. */
	void (*flush)(void *self);
	/* Accept nobody new. */
	void (*drain)(void *self);
	/* Nothing is left to write. */
	bool (*idle)(const void *self);
	struct door_stats (*stats)(const void *self);
	/* NULL: it has no agents. */
	void (*agents)(const void *self, agent_each_fn *each, void *each_ctx);
	/* Read its files again, if it has any (NULL: never). When that is not
	 * OK *error says why, and what was read before stays. */
	int (*reload)(void *self, struct buf *error);
	void (*close)(void *self);
};

struct door_lead door_lead(const struct door_port *port);
struct door_kept door_kept(const struct door_port *port);

uint64_t door_peer(enum door_number door, uint64_t serial);
/* DOOR_CALLER for peers that are URLs; DOORS or more for nobody's. */
enum door_number door_of_peer(uint64_t peer);

#endif
