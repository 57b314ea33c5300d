#ifndef REDISCLIENT_NODES_H
#define REDISCLIENT_NODES_H

/*
 * The servers that a client knows, and which of them gets a request.
 *
 * A request goes to the *entry* node unless a MOVED has named the owner of its slot.
 * The entry is the configured server, the master that Sentinel names, or any node of
 * a cluster. A node that fails loses its slots, so the entry is asked for them again.
 * CLUSTER SLOTS only supplies further candidates for the entry: a single shard behind
 * a tunnel works although it announces an address that cannot be reached.
 */

#include "brokers/redis/client.h"

#define REDIS_NODES_MAX 1024
#define REDIS_PEERS_MAX 64

struct redis_node {
	struct redis_connection connection;
	struct redis_server server;
	uint64_t refresh_at_ms; /* of its clock and its peers */

	/* Of client.c; empty while the connection is closed. */
	struct list sent;     /* in the order of their replies */
	struct list answered; /* awaiting confirmation */
	bool unflushed;
	bool unconfirmed; /* `sent` has a request that needs confirmation */
	unsigned trailer; /* the client's own commands, which follow `sent` */
	uint64_t trailer_due_ms;
};

struct redis_nodes {
	struct redis_client_setup setup;
	struct redis_tls *tls;
	struct redis_sentinels *sentinels; /* NULL without Sentinel */
	struct redis_node *all[REDIS_NODES_MAX];
	size_t n;
	struct redis_node *entry;
	struct redis_node **owners; /* by slot; NULL until the first MOVED */
	bool cluster;
	struct redis_address peers[REDIS_PEERS_MAX];
	size_t n_peers;
	size_t next_candidate;
	uint64_t retry_at_ms;         /* of the search for an entry */
	char error[REDIS_ERROR_SIZE]; /* why the last call found no node */
};

/* `nodes` is zeroed. Call redis_nodes_fini() also after a failure. */
MUST_CHECK int redis_nodes_init(struct redis_nodes *nodes,
				const struct redis_client_setup *setup,
				struct buf *why);
void redis_nodes_fini(struct redis_nodes *nodes);

/* The connected node for a key (NULL: for any key). NULL: there is none now. */
struct redis_node *redis_nodes_route(struct redis_nodes *nodes,
				     const char *key);
/* Connects to the node that a MOVED or ASK from `from` names, and remembers a MOVED.
 * NULL: that node is not reachable now. */
struct redis_node *redis_nodes_follow(struct redis_nodes *nodes,
				      const struct redis_node *from,
				      const redisReply *redirection);
/* Forgets the slots of a node whose connection is closed. */
void redis_nodes_release(struct redis_nodes *nodes,
			 const struct redis_node *node);

/* Take the node's reply to TIME, and to CLUSTER SLOTS. */
void redis_node_read_clock(struct redis_node *node, const redisReply *r);
void redis_nodes_read_peers(struct redis_nodes *nodes,
			    const struct redis_node *node, const redisReply *r);

/* Passes an error to redis_client_setup.report. */
void redis_nodes_report(const struct redis_nodes *nodes, const char *error);

#define REDIS_REFRESH_MS 60000

#endif
