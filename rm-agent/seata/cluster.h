#ifndef RM_AGENT_SEATA_CLUSTER_H
#define RM_AGENT_SEATA_CLUSTER_H

/*
 * Connections to the servers of an Apache Seata cluster, for the transport: it
 * sends and receives messages of ours, session/seata/bridge.h translates them.
 *
 * Rules
 * -----
 *  - A thread for each server connects, reads, and looks names up, which may take
 *    long; so one that is down holds up no other. Whoever sends writes to the
 *    socket himself.
 *  - All may be called by any thread at any time.
 */

#include "base/base.h"
#include "rm-agent/key.h"

struct cluster;

struct cluster_options {
	const char *addresses; /* seata://host:port,host:port */
	const char *application;
	struct key *key; /* NULL: it signs nothing; must outlive the cluster */
	size_t message_max;
	uint64_t patience_ms; /* bridge_config.reply_timeout_ms */
};

bool cluster_is_meant(const char *addresses);

/* E_INVALID: the addresses; E_IO, E_NOMEM. *why is a sentence (static). */
MUST_CHECK int cluster_open(struct cluster **out,
			    const struct cluster_options *options,
			    const char **why);
void cluster_close(struct cluster *c); /* NULL is fine */

/* E_AGAIN: no server can be asked now. */
MUST_CHECK int cluster_send(struct cluster *c, struct bytes body);
/* E_AGAIN: nothing is there. The body is borrowed until the next call. */
MUST_CHECK int cluster_receive(struct cluster *c, struct bytes *body);
/* Readable while something is there. */
int cluster_fd(const struct cluster *c);

#endif
