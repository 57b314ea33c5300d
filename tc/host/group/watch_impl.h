#ifndef TC_HOST_GROUP_WATCH_IMPL_H
#define TC_HOST_GROUP_WATCH_IMPL_H

/* Internals shared by watch.c (the election) and report.c (status and metrics). */

#include "base/buf.h"
#include "tc/host/group/probe.h"
#include "tc/host/group/roster.h"
#include "tc/host/group/watch.h"

#include <pthread.h>
#include <stdatomic.h>

#define NODE_ADDRESS_MAX 256

struct node_addresses {
	char node[NODE_ADDRESS_MAX];
	char agents[NODE_ADDRESS_MAX];
	char http[NODE_ADDRESS_MAX];
};

struct watch {
	const struct mem *mem;
	struct arena arena; /* holds the strings of the next two */
	struct group_node self;
	struct bytes coordinator;
	int fd;
	bool started;
	pthread_t thread;
	_Atomic int64_t clock_offset_ms; /* see watch_clock_offset_ms() */

	/* Owned by the election thread. */
	struct store_group *group;
	struct probe probe; /* where the leader listens */
	uint64_t roster_due_ms;
	uint64_t progress_ms; /* when the leader last made progress */
	uint64_t first_batch; /* the first one observed in this epoch */

	pthread_mutex_t lock;
	pthread_cond_t wake;
	/* Protected by the lock. */
	bool stop;
	bool poll_now; /* a client needs the leader's address */
	struct lease lease;
	uint64_t query_start_ms; /* 0: no query is running */
	uint64_t epoch;
	struct node_addresses leader;
	int err;          /* of the last poll */
	struct buf error; /* its message */
	struct roster rosters[2];
	int newest; /* the published roster; the thread fills the other */
	bool replication_known;
	enum group_copies replication;
	uint64_t replica_wait_ms; /* from the last poll; 0 if short */
	bool reports_wait; /* that wait also blocks the nodes' status rows */

	struct node_addresses returned; /* strings lent to the event loop */
};

/* How long the running query has taken if it is overdue, otherwise 0. Needs the lock. */
uint64_t election_query_delay_ms(const struct watch *w, uint64_t now_ms);

#endif
