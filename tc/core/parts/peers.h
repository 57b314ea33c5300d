#ifndef TC_CORE_PARTS_PEERS_H
#define TC_CORE_PARTS_PEERS_H

/*
 * Who can run phase two of what: peers, the resources they have, and the
 * queues in which commands wait for a free place at a peer.
 *
 * Rules
 * -----
 *  - A lane is a queue of what may go to the same peers: one resource, one
 *    application, AT or not. What cannot be sent now waits in its lane, or in
 *    the queue of the very instance that registered it.
 *  - A peer takes in_flight_max commands at once. One that let a command time
 *    out is suspect until it answers, be it late, or comes anew: what waited
 *    for it alone goes back to the lanes, and of these it gets one at a time,
 *    and only what nobody healthy has a place for, which would wait anyway.
 *    So a black hole holds up nobody, and is asked again if need be.
 *  - A peer that reports a problem is doubted for each of its resources, until a command
 *    of that resource succeeds there or it comes anew. It gets nothing that a sound peer
 *    serves: one that is not doubted, not suspect, and whose last such command succeeded.
 *    If all of an application's own peers are doubted, others serve its AT lanes.
 *    A peer is also doubted for a resource whose server it reports as read-only.
 *  - A resource that is an origin ("http://…") is nobody's to offer, or an agent
 *    could take other services' calls. While there are lanes of it, it has a
 *    peer of its own, made up (peer_is_url), that takes what is in them, whatever
 *    their application is. So has each target of saga_target.h.
 *  - A lane without an application and with .at is for whoever has the
 *    resource.
 *  - A peer that stands in also takes the XA branches of its databases, but only
 *    while no peer of their own application has the XA resource. It does not offer
 *    that resource, so no view and no deadlock check sees it.
 *  - An agent that has gone is remembered with its resources, for people. It takes
 *    nothing. Of more than PEERS_GONE_MAX the oldest is forgotten, but last of all
 *    the last agent of a resource.
 *  - Each call costs what is near it: the resources of one peer, the peers of
 *    one resource; never all that waits.
 *
 * What waits is a list node of the caller's. Pure. One owner at a time.
 */

#include "base/list.h"
#include "base/map.h"
#include "tc/core/core.h"
#include "tc/core/parts/health.h"
#include "tc/core/parts/match.h"

#define PEERS_GONE_MAX 100
#define PEERS_GONE_MS  (UINT64_C(24) * 3600 * 1000) /* how long one is shown */

/* Of core_resources(): scratch that each call makes anew. */
struct tally {
	uint64_t last; /* transaction that was counted */
	size_t n_waiting, n_late;
	uint64_t late_ms, gtx;
	struct bytes error; /* borrowed */
};

struct resource {
	struct map_node by_name;
	struct bytes name; /* owned */
	size_t refs;       /* links and lanes */
	size_t n_doubted;  /* of its links */
	struct list links;
	struct list lanes;
	struct peer *called; /* an origin's own peer, else NULL */
	struct peer
		*last_agent; /* it has gone, and no other has come; or NULL */
	struct tally tally;  /* scratch of the caller */
	char database[SQL_SUMMARY_NAME_MAX + 1]; /* for display only */
};

struct lane {
	struct list of_resource;
	struct resource *resource;
	struct bytes application; /* owned */
	bool at;
	size_t refs;
	size_t n_own; /* peers of this application that have the resource */
	struct list waiting;
};

struct peer {
	struct map_node by_id;
	struct map_node by_instance;
	uint64_t id;
	struct bytes application; /* owned */
	struct bytes instance;    /* owned */
	struct list links;
	struct list queue;  /* waits for this peer */
	struct list flight; /* sent, not answered */
	size_t n_in_flight;
	bool suspect;
	struct health health;
	uint64_t gone_wall_ms;
	struct list of_gone;
	struct list ready;   /* on peers.ready: may have work and a place */
	struct list waiters; /* of the caller: lock requests of this peer */
	struct list wait_reports; /* likewise; deadlock.h */
};

struct peers {
	const struct mem *mem;
	uint64_t seed;
	uint64_t cause_salt; /* hides resource names in ids: core_causes.h */
	size_t peers_max;
	size_t in_flight_max;
	size_t n_agents;      /* peers but for those of origins */
	uint64_t last_called; /* number of the last peer made up */
	struct map by_id;
	struct map by_instance;
	struct map resources;
	struct lane *recent; /* asked for last; mostly the next one, too */
	struct list ready;
	struct list gone; /* newest last */
	size_t n_gone;
};

MUST_CHECK int peers_init(struct peers *ps, const struct mem *mem,
			  uint64_t seed);
void peers_fini(struct peers *ps); /* every lane must have been put back */

/* How many agents there may be, and how much each takes at once. */
void peers_limit(struct peers *ps, size_t peers_max, size_t in_flight_max);

/* What a peer can do, in no order; ends when `each` returns false. */
void peer_resources(const struct peer *p,
		    bool (*each)(void *ctx, struct bytes name), void *ctx);
bool peer_is_read_only(const struct peer *p, struct bytes resource);

struct peer *peers_find(const struct peers *ps, uint64_t id);
/* Whether a peer offers the resource, or a lane needs it. */
bool peers_know(const struct peers *ps, struct bytes resource);

/* Keeps the first field of an SQL summary (wire/sql_summary.h), if there is one. */
void resource_note_database(struct resource *r, struct bytes sql);
/* For people: its database's host and name if they are known, else its id. */
struct bytes resource_label(const struct resource *r);
/* Whether the filter's .resource is its id or that name. */
bool resource_matches(const struct gtx_filter *f, const struct resource *r);
/* That field; empty if it or the resource is unknown. */
struct bytes peers_database(const struct peers *ps, struct bytes resource);

/* A peer came, or has other resources now; URLs among them are passed over.
 * OK, E_NOMEM, E_LIMIT: peers_max. */
MUST_CHECK int peers_up(struct peers *ps, const struct peer_up *up,
			struct peer **out);
/* Its queue, flight and waiters must be empty. */
void peers_gone(struct peers *ps, struct peer *p);
/* The same for an agent that people should still see. Allocates nothing. */
void peers_left(struct peers *ps, struct peer *p, uint64_t wall_ms);
/* Whether it left recently enough to be shown. `p` may be NULL. */
bool peer_left_lately(const struct peer *p, uint64_t wall_ms);

/* The lane for this; lane_put() gives it back. OK or E_NOMEM. */
MUST_CHECK int lane_get(struct lane **out, struct peers *ps,
			struct bytes resource, struct bytes application,
			bool at);
void lane_put(struct peers *ps, struct lane *lane); /* NULL is fine */
/* One more that holds it, and puts it back. */
void lane_hold(struct lane *lane);

/* May this peer say what became of something in the lane, though it is not
 * asked at present? It is of the application, or has the resource and the lane
 * is for whoever has it. */
bool lane_known_to(const struct lane *lane, const struct peer *p);

/* Is there anybody who takes what is in it? */
bool lane_served(const struct lane *lane);
/* Whether its commands wait for an agent to connect. A URL needs none. */
bool lane_lacks_agent(const struct lane *lane);

/* Let it wait for a place: at the healthy peer that is this instance, else in
 * the lane. The node must be on no list. */
void peers_queue(struct peers *ps, struct lane *lane, struct bytes instance,
		 struct list *node);

/* What can be sent now and to whom; it stays first in its queue until
 * peers_sent(). NULL if there's nothing. */
struct list *peers_next(struct peers *ps, struct peer **to);
void peers_sent(struct peer *p, struct list *node);
/* Answered, lost or not wanted any more: a place is free again. */
void peers_back(struct peers *ps, struct peer *p, struct list *node);

/* It has answered a command of that resource. */
void peers_note_answer(struct peers *ps, struct peer *p,
		       const struct resource *r, bool failed);

void peers_suspect(struct peer *p);
void peers_trust(struct peers *ps, struct peer *p);

/* Invariants; for tests and the simulator. */
void peers_check(const struct peers *ps);

#endif
