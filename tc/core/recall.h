#ifndef TC_CORE_RECALL_H
#define TC_CORE_RECALL_H

/*
 * Answers from the store when memory has no record: the outcome of a completed transaction
 * from the archive, and a caller's key from the key table. core.h has the host's side.
 *
 * A request that needs such a record waits while the host looks it up. Then it is handled
 * again from the start, and recall_tomb() and recall_key() also see what was found.
 *
 * Rules
 * -----
 *  - A tombstone leaves memory only when its archive record and its key rows are durable
 *    (TOMBS_LEAVING). So a record is always in memory or in the store, and an answer from
 *    the store needs no fsync.
 *  - Memory is searched again after the lookup. So of two requests with one new key, the
 *    second finds the first. If that key has left memory meanwhile, the lookup is repeated.
 *  - A lookup that fails, takes too long or finds no room is refused with E_CLOSED, which
 *    means "ask again". It never counts as "not found".
 *  - A key that a caller chose stays for tombstone_keep. While the key table is full, a new
 *    one is refused.
 *  - A key for a resend (request_key.h) is never refused, and gets a row only while the table
 *    is less than half full. Version 0.9.0 stored up to keys_max such keys. Rows leave in order
 *    and cannot be counted by kind, so while the table may have any, it is full only at twice
 *    keys_max.
 *
 * Pure.
 */

#include "tc/core/model.h"

/* The two keys that a request can have. */
enum recall_slot { RECALL_REQUEST_KEY, RECALL_BUSINESS_KEY };

/* Calls `handle`, or lets the request wait if its xid has to be looked up first, or if
 * `handle` returns the E_AGAIN of recall_key(). OK or E_NOMEM. */
MUST_CHECK int recall_around(struct core *c, const struct request *rq,
			     int (*handle)(struct core *,
					   const struct request *));

/* The tombstone in memory, or one made of what was found, valid until the next call. NULL:
 * there is none. */
struct tomb *recall_tomb(struct core *c, uint64_t number);
/* The summary of the archive record that was found; empty if there is none. */
struct bytes recall_summary(const struct core *c, uint64_t number);
/* As recall_tomb(), for a key of this request; *out NULL: it is new. E_AGAIN: it has to be looked
 * up, so return that to recall_around() without any change. */
MUST_CHECK int recall_key(struct core *c, const struct request *rq,
			  enum recall_slot slot, struct bytes name,
			  struct bytes key, const struct saga_key **out);
/* Yields tomb.answers of each run with this business key that waited for an answer and
 * whose tombstone has left memory. OK, or E_AGAIN as above. */
MUST_CHECK int recall_answers(struct core *c, struct bytes key,
			      void (*each)(void *ctx, struct bytes answers),
			      void *ctx);

/* Whether this BEGIN or SAGA_START, whose keys are new, must be refused with KEYS_FULL. */
bool recall_refuses_keys(const struct core *c, const struct request *rq);
#define KEYS_FULL                                                              \
	"the store has keys_max keys, and forgets none before tombstone_keep; nothing was begun, so raise keys_max"

MUST_CHECK int handle_recalled(struct core *c, const struct recalled *answer);
/* Refuses a request whose lookup takes too long. */
MUST_CHECK int unit_recall(struct core *c);
uint64_t recall_due(const struct core *c);
/* Drops the waiting requests of a peer, or all of them. */
void recalls_of_peer(struct core *c, uint64_t peer);
void recalls_fini(struct core *c);

/* Evicts a tombstone beyond the limits, or removes one whose eviction is durable. */
MUST_CHECK int unit_tombs(struct core *c);

#endif
