#ifndef TC_STORE_REMOTE_STORE_GROUP_H
#define TC_STORE_REMOTE_STORE_GROUP_H

/*
 * Leader election for a cluster of coordinators that share a remote store: what a standby
 * watches, and how it takes over. Tests use tests/fakes/group_memory.h.
 *
 *   store_group_query(g, &view);           every half second, until view.batch has not
 *                                         changed for a lease
 *   store_group_take(g, view.epoch, view.batch, node, &epoch);
 *   store_load(), of a store that was created with that epoch
 *
 * Rules
 * -----
 *  - Each call blocks for up to the place's timeout, so never call it from the event
 *    loop. A handle is used by one thread at a time.
 *  - A handle has its own connection, which it opens on demand and reopens when lost.
 *  - Safety rests on epoch and batch number alone. Each write names its epoch and the
 *    previous batch, so nothing of an older epoch is written after a takeover. The lease
 *    only says when to try.
 *  - Every batch is a heartbeat of the leader. An idle leader writes empty ones, with
 *    store_begin() or store_apply() like any other.
 *  - Returned names and addresses are borrowed until the next call.
 *
 * Errors of every call; store_group_error() says why, and what to do:
 *
 * E_IO       the database is unreachable or refuses, so the leader is unknown
 * E_TIMEOUT  the same, for lack of a response
 * E_CORRUPT  the store has lost batches that this node saw (high_water.h), and must not be
 *            taken over
 * E_VERSION  a later version created the tables
 * E_INVALID  the URL leads to a pooler that shares sessions between its clients, the store
 *            is sealed or incomplete, or the place's guard refuses it
 * E_NOMEM
 */

#include "base/buf.h"
#include "tc/store/identity.h"
#include "tc/store/remote/high_water.h"

/* The location of a remote store. Everything but .seen is copied. */
struct store_place {
	const char *url;         /* postgresql://USER@HOST,HOST/DATABASE */
	const char *password;    /* NULL or "": none */
	uint64_t timeout_ms;     /* for connecting, and for each response */
	struct high_water *seen; /* this node's high-water mark, or NULL */
	/* An operator accepted the loss of the batches up to this one; 0: none. */
	uint64_t accepted;
	/* If set, each new connection reads its password from this file with read_secret(),
	 * on any thread. .password is the fallback while the file is unreadable. */
	const char *password_file;
	int (*read_secret)(struct buf *out, const char *path,
			   struct buf *error);
	struct store_guard *guard; /* borrowed; or NULL */
	bool any_state; /* for tools: also accept a sealed or incomplete store */
};

enum store_kind { STORE_SQLITE, STORE_REMOTE /* on a server */ };

/* The kind that the setting `store` names. E_INVALID, or E_UNSUPPORTED if this build
 * lacks it; *error has the text. */
MUST_CHECK int store_kind(const char *url, enum store_kind *kind,
			  struct buf *error);

struct store_group;

/* OK; E_INVALID: no such kind of URL; E_UNSUPPORTED: this treatyd was built
 * without it; E_NOMEM. *error. */
MUST_CHECK int store_group_open(struct store_group **out, const struct mem *mem,
				const struct store_place *place,
				struct buf *error);
/* Accepts NULL. */
void store_group_close(struct store_group *g);
/* The text of the last error. Never NULL, and never contains a password. */
const char *store_group_error(const struct store_group *g);

struct group_view {
	uint64_t epoch; /* 0: there has been no leader */
	uint64_t batch;
	struct bytes coordinator; /* the name in its xids; empty: none yet */
	struct bytes leader;      /* the node that took that epoch */
	struct bytes agents;      /* its advertised addresses; may be empty */
	struct bytes http;
	uint64_t lease_ms; /* the leader's setting; 0: unknown */
	/* The leader has a database session. If not, and its ports refuse connections,
	 * its process is gone, and a standby need not wait for the lease. */
	bool session;
	bool released;     /* the leader resigned: take over at once … */
	struct bytes next; /* … if this is empty or names this node */
	bool ours; /* store_group_take() on this handle took the epoch */

	/* For how long a commit on the store's tables has been waiting for a synchronous
	 * replica; 0: none is. No leader could write meanwhile. */
	uint64_t replica_wait_ms;
	bool put_node_waits; /* store_group_put_node() would then wait, too */
	/* The database's wall clock minus this machine's, give or take the error. */
	int64_t clock_offset_ms;
	int64_t clock_error_ms;
};

/* If the database has no tables yet, returns OK and a zeroed view. */
MUST_CHECK int store_group_query(struct store_group *g, struct group_view *out);

/*
 * Begins the next epoch, if epoch and batch are still as given. *taken is the value for
 * store_remote_options.epoch. Creates the tables if they are missing. If a half-sent batch
 * of the old leader locks the row for more than a second, ends that leader's session. It
 * spares a session that waits for a replica: ending that would publish an unreplicated commit.
 *
 * OK
 * E_CONFLICT  another node was quicker, or the leader is alive: query again
 * E_CORRUPT   a node has recorded in the store that it saw batches which are missing
 * E_IO, E_TIMEOUT  the outcome is unknown: query again, and read .ours
 */
MUST_CHECK int store_group_take(struct store_group *g, uint64_t epoch,
				uint64_t batch, struct bytes node,
				uint64_t *taken);

/* Resigns as leader. The store must be closed or write nothing more. With `next`, only
 * that node takes over at once, and the others after the lease. E_CONFLICT: the epoch is
 * over, or this handle did not take it (after a loss of batches, another node may hold an
 * epoch with the same number). */
MUST_CHECK int store_group_release(struct store_group *g, uint64_t epoch,
				   struct bytes next);

/* ---- nodes ---- */

struct group_node {
	struct bytes name;
	struct bytes agents; /* from the `advertise_…` settings */
	struct bytes http;
	struct bytes version;
	struct bytes state;  /* for display: "leader", "standby", … */
	uint64_t seen_batch; /* store_place.seen is stored if that is higher */
	uint64_t lease_ms;
	uint64_t silent_ms; /* since its last update, by the database's clock */
};

/* Inserts or updates the node; .silent_ms is ignored. Its stored .high_water_batch never falls,
 * because it may be the only record of lost batches. Deletes other nodes that have been
 * silent for a week, unless they saw batches that are missing. */
MUST_CHECK int store_group_put_node(struct store_group *g,
				    const struct group_node *node);
/* Lists the nodes by name. Each is borrowed for the call. */
MUST_CHECK int store_group_nodes(struct store_group *g,
				 void (*each)(void *ctx,
					      const struct group_node *),
				 void *ctx);
/* Removes a node for good. E_NOTFOUND. */
MUST_CHECK int store_group_drop_node(struct store_group *g, struct bytes name);

/* ---- replication ---- */

enum group_copies {
	COPIES_NONE,    /* no replica is connected */
	COPIES_LATER,   /* asynchronous: a replica may lack batches */
	COPIES_AT_ONCE, /* synchronous, to at least one replica */
};

/* As far as the database knows. It cannot see replication of its disk. */
MUST_CHECK int store_group_copies(struct store_group *g,
				  enum group_copies *out);

#endif
