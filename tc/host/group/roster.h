#ifndef TC_HOST_GROUP_ROSTER_H
#define TC_HOST_GROUP_ROSTER_H

/* The nodes of a group, as the store had them last. One thread at a time. */

#include "base/arena.h"
#include "tc/store/remote/store_group.h"

struct roster {
	struct arena arena;
	struct group_node *nodes;
	size_t n, cap;
	int err;          /* OK, or what kept it from being whole */
	uint64_t read_ms; /* when; on the reader's clock */
};

void roster_init(struct roster *r, const struct mem *mem);
void roster_fini(struct roster *r);
/* Read all of them anew. Errors of store_group_nodes(); then it is empty. */
MUST_CHECK int roster_read(struct roster *r, struct store_group *g,
			   uint64_t now_ms);
/* Since when one of them has said nothing, as far as we can know. */
uint64_t roster_silent_ms(const struct roster *r, const struct group_node *n,
			  uint64_t now_ms);
/* NULL: none has that name. */
const struct group_node *roster_find(const struct roster *r, struct bytes name);

#endif
