#ifndef BROKERS_RELAY_DEDUP_H
#define BROKERS_RELAY_DEDUP_H

/*
 * Deliveries that are on their way to a cluster, or were acknowledged lately.
 *
 * A treatyd that dies has not written down every answer, and asks for those
 * deliveries again. Most brokers would take them a second time; the relay that
 * sent them still knows.
 *
 * Rules
 * -----
 *  - The oldest are forgotten, and all with the process: this makes duplicates
 *    rare, not impossible.
 *  - An id is compared whole, so that no message can be taken for another.
 *
 * Thread-safe, but for who uses it.
 */

#include "base/base.h"

#define DEDUP_MAX 4096

struct dedup;

struct dedup *dedup_new(void); /* with one user; NULL: no memory */
/* These two by one thread. The last user frees it; NULL is fine. */
struct dedup *dedup_share(struct dedup *r);
void dedup_release(struct dedup *r);

enum dedup_state {
	DEDUP_NEW, /* it is noted as being sent now: dedup_end() */
	DEDUP_SENT,
	DEDUP_DONE,
};

enum dedup_state dedup_begin(struct dedup *r, const char *id);
/* Acknowledged, or to be sent anew. */
void dedup_end(struct dedup *r, const char *id, bool done);

#endif
