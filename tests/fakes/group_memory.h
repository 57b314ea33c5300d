#ifndef TESTS_FAKES_GROUP_MEMORY_H
#define TESTS_FAKES_GROUP_MEMORY_H

/*
 * A group in memory, for tests of whoever watches one: several nodes open the
 * same `struct group_memory`, each from its own thread if it likes.
 *
 *   struct group_memory m;
 *   group_memory_init(&m);
 *   group_memory_open(&g, &mem_heap, &m);     for each node
 *   group_memory_batch(&m);                    the leader wrote a turn
 *   group_memory_fail(&m, E_IO);              the database is away …
 *   group_memory_fail(&m, OK);                … and back
 *   m.commit_ms = 300;                        it is slow to write, from the start on
 */

#include "tc/store/remote/store_group.h"

#include <pthread.h>

#define GROUP_MEMORY_NODES 8

/* Names and addresses longer than that end the test. */
struct group_memory_node {
	char name[64], agents[128], http[128], version[32], state[32];
	uint64_t seen_batch, lease_ms;
};

struct group_memory {
	pthread_mutex_t lock;
	uint64_t epoch, batch;
	char leader[64], next[64];
	const void *taken_by; /* the store_group that took the epoch */
	bool session, released;
	enum group_copies copies;
	int err;              /* what every call says; OK: it works */
	unsigned commit_ms;   /* for a node to be put */
	char coordinator[64]; /* whose name is in its xids */
	struct group_memory_node nodes[GROUP_MEMORY_NODES];
	size_t n_nodes;
};

void group_memory_init(struct group_memory *m);
void group_memory_fini(struct group_memory *m);
MUST_CHECK int group_memory_open(struct store_group **out,
				 const struct mem *mem, struct group_memory *m);

/* One more turn of the present leader. */
void group_memory_batch(struct group_memory *m);
/* Whether the leader's session with the database is there. */
void group_memory_session(struct group_memory *m, bool there);
void group_memory_fail(struct group_memory *m, int err);

#endif
