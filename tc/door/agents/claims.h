#ifndef TC_DOOR_AGENTS_CLAIMS_H
#define TC_DOOR_AGENTS_CLAIMS_H

/*
 * Finds two live database servers with one resource id. Agents repeat their claims
 * every MSG_CLAIM_EVERY_MS, so nothing is stored. The server that has held the id
 * longest keeps it. See rm-agent/identity/README.md.
 */

#include "base/list.h"
#include "base/map.h"
#include "base/wire/msg.h"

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

#endif
