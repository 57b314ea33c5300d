#ifndef TC_DOOR_SEATA_CLIENT_VERSION_H
#define TC_DOOR_SEATA_CLIENT_VERSION_H

/*
 * What clients make of an answer depends on who wrote them, and when.
 *
 * Pure.
 */

#include "base/wire/seata/msg.h"

/* By what a client knows that it could not commit. */
enum seata_heed {
	SEATA_HEEDS_STATUS, /* Java's since 1.7 */
	/* Java's since 1.4: by an answer to something else, after some attempts */
	SEATA_HEEDS_TYPE,
	/* Go's, PHP's, Python's, and older ones: by no answer at all */
	SEATA_HEEDS_SILENCE,
};

/* Of a registration. */
enum seata_heed seata_heed_of(const struct seata_msg *join);
/* Is the release at least that one? */
bool seata_is_since(struct bytes release, uint64_t major, uint64_t minor);

#endif
