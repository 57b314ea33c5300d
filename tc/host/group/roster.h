#ifndef TC_HOST_GROUP_ROSTER_H
#define TC_HOST_GROUP_ROSTER_H

/* A snapshot of the cluster's node list from the store. Not thread-safe. */

#include "base/arena.h"
#include "tc/store/remote/store_group.h"

struct roster {
	struct arena arena;
	struct group_node *nodes;
	size_t n, cap;
	int err;          /* OK, or why the list is incomplete */
	uint64_t read_ms; /* on the caller's clock */
};

void roster_init(struct roster *r, const struct mem *mem);
void roster_fini(struct roster *r);
/* Reloads the list. On an error of store_group_nodes() it is left empty. */
MUST_CHECK int roster_read(struct roster *r, struct store_group *g,
			   uint64_t now_ms);
/* The time since the node's last report in this snapshot. */
uint64_t roster_silent_ms(const struct roster *r, const struct group_node *n,
			  uint64_t now_ms);
/* NULL if no node has that name. */
const struct group_node *roster_find(const struct roster *r, struct bytes name);

#endif
