#ifndef TC_STORE_LOOKUP_H
#define TC_STORE_LOOKUP_H

/*
 * Runs store_lookup_begin() for both stores: finds outcomes and keys on the reader's thread.
 *
 * A record moves from the window `ahead` to the window `behind` and on to the tables, and is
 * in the next place before it leaves the last. A lookup searches them in the same order, so
 * it may find a record twice but never misses one. It pins nothing, and the event loop takes
 * no lock for it.
 */

#include "tc/store/checkpointer.h"
#include "tc/store/store.h"

struct store_lookup {
	struct store_job job;
	struct store_worker *reader;
	struct checkpointer *checkpointer;
	/* The back end's part, on the reader and without the lock: passes the matching
	 * rows to the two functions below. An error has its text in .error. */
	int (*read_tables)(struct store_lookup *l);

	uint64_t gtx[STORE_LOOKUP_MAX], keys[2 * STORE_LOOKUP_MAX];
	size_t n_gtx, n_keys;
	struct buf error;
	/* private */
	int rc;
	struct buf found;   /* batch records */
	struct buf effects; /* the same, decoded */
};

void lookup_init(struct store_lookup *l, const struct mem *mem,
		 struct store_worker *reader, struct checkpointer *checkpointer,
		 int (*read_tables)(struct store_lookup *l));
/* After the reader has stopped. Accepts a zeroed one. */
void lookup_fini(struct store_lookup *l);

void lookup_found_outcome(struct store_lookup *l, uint64_t gtx, uint64_t status,
			  uint64_t mark, struct bytes summary);
/* E_CORRUPT: the checksum is wrong. */
MUST_CHECK int lookup_found_key(struct store_lookup *l, const struct row *key,
				uint64_t checksum);

#endif
