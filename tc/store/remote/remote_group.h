#ifndef TC_STORE_REMOTE_REMOTE_GROUP_H
#define TC_STORE_REMOTE_REMOTE_GROUP_H

/* Implements store_group.h on a database, and gives the store the same operations. */

#include "tc/store/remote/remote_kind.h"

#define STORE_REMOTE_FORMAT 1 /* of the tables */

/* E_INVALID, E_NOMEM; *error. */
MUST_CHECK int remote_group_open(struct store_group **out,
				 const struct mem *mem,
				 const struct store_place *place,
				 struct buf *error);

/* The position of the store's log. */
struct remote_state {
	uint64_t epoch, mark, batch;
};

/* Further columns of the row that remote_group_query() returns. */
enum remote_look {
	LOOK_LEADER = 6, /* text, as all but the next two */
	LOOK_AGENTS,
	LOOK_HTTP,
	LOOK_SESSION,
	LOOK_RELEASED,
	LOOK_NEXT,
	LOOK_COORDINATOR,
	LOOK_LEASE, /* a number */
};

/* As store_group_query() and store_group_take(). The caller clears *found. It has no row,
 * and the state is zero, if there are no tables yet. */
MUST_CHECK int remote_group_query(struct remote_link *l,
				  struct remote_state *state,
				  struct remote_result *found);
MUST_CHECK int remote_group_take(struct remote_link *l,
				 const struct remote_state *seen,
				 struct bytes node, struct remote_state *taken);

/* Reports that `who` saw `batch`, but the store ends at `has`. Returns E_CORRUPT. */
int remote_group_lost(struct remote_link *l, struct bytes who, uint64_t batch,
		      uint64_t has);

#endif
