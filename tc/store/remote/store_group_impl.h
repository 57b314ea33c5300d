#ifndef TC_STORE_REMOTE_STORE_GROUP_IMPL_H
#define TC_STORE_REMOTE_STORE_GROUP_IMPL_H

/* The interface behind store_group.h. An implementation embeds struct store_group as its
 * first member. */

#include "tc/store/remote/store_group.h"

struct store_group_ops {
	int (*query_view)(struct store_group *g, struct group_view *out);
	int (*take)(struct store_group *g, uint64_t epoch, uint64_t batch,
		    struct bytes node, uint64_t *taken);
	int (*release)(struct store_group *g, uint64_t epoch,
		       struct bytes next);
	int (*put_node)(struct store_group *g, const struct group_node *node);
	int (*nodes)(struct store_group *g,
		     void (*each)(void *ctx, const struct group_node *),
		     void *ctx);
	int (*drop_node)(struct store_group *g, struct bytes name);
	int (*copies)(struct store_group *g, enum group_copies *out);
	void (*close)(struct store_group *g);
};

struct store_group {
	const struct store_group_ops *ops;
	const struct mem *mem;
	struct buf error;
};

#endif
