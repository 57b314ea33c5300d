#ifndef TC_HOST_GROUP_WATCH_IMPL_H
#define TC_HOST_GROUP_WATCH_IMPL_H

/* watch.c has the thread and what the loop asks, report.c what people see. */

#include "base/buf.h"
#include "tc/host/group/probe.h"
#include "tc/host/group/roster.h"
#include "tc/host/group/watch.h"

#include <pthread.h>
#include <stdatomic.h>

#define WATCH_ADDRESS_MAX 256

struct watch_leader {
	char node[WATCH_ADDRESS_MAX];
	char agents[WATCH_ADDRESS_MAX];
	char http[WATCH_ADDRESS_MAX];
};

struct watch {
	const struct mem *mem;
	struct arena arena; /* of the texts of the next two */
	struct group_node self;
	struct bytes coordinator;
	int fd;
	pthread_t thread;
	bool started;
	_Atomic int64_t clock_offset_ms; /* see watch_clock_offset_ms() */

	/* the thread's */
	struct store_group *group;
	struct probe probe; /* where the leader listens */
	uint64_t list_at_ms;
	uint64_t moved_ms; /* when the leader was last seen to do something */
	uint64_t first_batch; /* that was seen of its epoch */

	pthread_mutex_t lock;
	pthread_cond_t wake;
	/* under the lock */
	bool stop;
	bool hurry; /* somebody wants to know who leads */
	struct lease lease;
	uint64_t
		asked_ms; /* the store is being asked since then; 0: it is not */
	uint64_t epoch;
	struct watch_leader leader;
	int err;          /* of the last look */
	struct buf error; /* its story */
	struct roster rosters[2];
	int newest; /* of them; the other is the thread's */
	bool copies_known;
	enum group_copies copies;
	uint64_t
		replica_wait_ms; /* as in the last view, if that is long; else 0 */
	bool reports_wait;       /* so nodes cannot update their rows either */

	struct watch_leader told; /* the loop's: what watch_lead() gave away */
};

/* For how long the store has kept us waiting, if that is too long; else 0. Locked. */
uint64_t watch_late_ms(const struct watch *w, uint64_t now_ms);

#endif
