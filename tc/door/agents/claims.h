#ifndef TC_DOOR_AGENTS_CLAIMS_H
#define TC_DOOR_AGENTS_CLAIMS_H

/*
 * Finds two live database servers with one resource id. Agents repeat their claims
 * every MSG_CLAIM_EVERY_MS, so nothing is stored. The server that has held the id
 * longest keeps it. See rm-agent/identity/README.md.
 */

#include "base/arena.h"
#include "base/list.h"
#include "base/map.h"
#include "tc/core/core.h"
#include "wire/msg.h"

#define CLAIM_EXPIRY_MS 10000

struct claims {
	const struct mem *mem;
	struct map by_resource; /* made for the first claim */
	struct list by_age;
};

void claims_init(struct claims *c, const struct mem *mem);
void claims_fini(struct claims *c);

/*
 * Takes a MSG_CLAIM. On the first two errors, *rival is the other server's address.
 *
 * E_CONFLICT  another server has held the id since before this one, and beside it
 * E_STATE     another held it seconds ago, and this one does not succeed it
 * E_LIMIT, E_NOMEM
 */
MUST_CHECK int claims_put(struct claims *c, const struct msg *m,
			  uint64_t now_ms, struct bytes *rival);

/* Notes in a second table that the claim's native id stands for its resource. */
void claims_put_alias(struct claims *aliases, const struct msg *m,
		      uint64_t now_ms);
/* Gives a request under a native id the same lock keys under the stored id, so that
 * an older agent meets the locks from before a failover. E_NOMEM. */
MUST_CHECK int claims_add_keys(struct claims *aliases, struct request *rq,
			       uint64_t now_ms, struct arena *arena);

#endif
