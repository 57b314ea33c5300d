#ifndef BROKERS_RELAY_DEDUP_H
#define BROKERS_RELAY_DEDUP_H

/*
 * Suppresses duplicates of deliveries that are in flight or were recently acknowledged.
 *
 * A treatyd that crashes may lose some answers, and then repeats those deliveries. Most
 * brokers would accept them twice.
 *
 * Rules
 * -----
 *  - The cache is bounded and in memory, so duplicates are rare but possible.
 *  - Ids are compared in full, so a hash collision cannot drop a message.
 *
 * Thread-safe, except for the reference count.
 */

#include "base/base.h"

#define DEDUP_MAX 4096

struct dedup;

struct dedup *dedup_new(void); /* one reference; NULL if out of memory */
/* Call these from one thread. The last release frees the cache; NULL is accepted. */
struct dedup *dedup_share(struct dedup *r);
void dedup_release(struct dedup *r);

enum dedup_state {
	DEDUP_NEW, /* now recorded as in flight; call dedup_end() */
	DEDUP_SENT,
	DEDUP_DONE,
};

enum dedup_state dedup_begin(struct dedup *r, const char *id);
/* Marks the delivery as acknowledged, or removes it so that it can be resent. */
void dedup_end(struct dedup *r, const char *id, bool done);

#endif
