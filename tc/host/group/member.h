#ifndef TC_HOST_GROUP_MEMBER_H
#define TC_HOST_GROUP_MEMBER_H

/*
 * This treatyd's membership in the cluster that shares its store: it advertises the
 * node's addresses, joins the election and steps down.
 *
 * With a local store there is no election, and the calls have no effect.
 */

#include "tc/host/config.h"
#include "tc/host/group/watch.h"
#include "tc/host/loop.h"
#include "tc/host/source.h"

struct member {
	struct watch *watch; /* NULL with a local store */
	struct buf node, agents, http;
	struct buf next; /* the successor's address */
};

/* Sets the node's name, even outside a cluster. E_NOMEM. */
MUST_CHECK int member_init(struct member *m, const struct mem *mem,
			   const struct config *config);
/* Call this after the event loop is freed. */
void member_close(struct member *m);

/* Joins the election once the listeners are open. `coordinator` is the name in xids.
 * `agents` ("tcp://… …") and `http` ("host:port" or "") are the bound addresses. E_IO,
 * E_NOMEM or E_INVALID, with *error. */
MUST_CHECK int member_join(struct member *m, const struct source *source,
			   const struct config *config, const char *coordinator,
			   const char *agents, const char *http,
			   struct loop *loop, struct buf *error);
/* The epoch with which to open the store; 0 for a local store. */
uint64_t member_epoch(struct member *m);
/* Starts leading, after the store has been loaded. */
void member_lead(struct member *m);
/* Steps down after the event loop or the load ended with `rc`. True if the node can
 * become a standby again: another node leads or will lead, or the store failed with E_IO
 * during the load or a transfer. */
bool member_part(struct member *m, struct loop *loop, int rc);
/* Records a clean shutdown after member_part(), so that other nodes need no timeout. */
void member_leave(struct member *m);

#endif
