#ifndef RELAY_RECENT_H
#define RELAY_RECENT_H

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

#define RECENT_MAX 4096

struct recent;

struct recent *recent_new(void); /* with one user; NULL: no memory */
/* These two by one thread. The last user frees it; NULL is fine. */
struct recent *recent_share(struct recent *r);
void recent_leave(struct recent *r);

enum recent_is {
	RECENT_NEW, /* it is noted as being sent now: recent_end() */
	RECENT_SENT,
	RECENT_DONE,
};

enum recent_is recent_begin(struct recent *r, const char *id);
/* Acknowledged, or to be sent anew. */
void recent_end(struct recent *r, const char *id, bool done);

#endif
