#ifndef TC_DOOR_SEATA_CLIENT_VERSION_H
#define TC_DOOR_SEATA_CLIENT_VERSION_H

/*
 * Detects how a Seata client interprets replies, which depends on its language and
 * version.
 *
 * Pure.
 */

#include "base/wire/seata/msg.h"

/* The kind of reply that makes a client report a failed commit. */
enum seata_failure_signal {
	SEATA_SIGNAL_STATUS, /* Java 1.7 and later: the status */
	/* Java 1.4 to 1.6: a reply of another type, after some retries. */
	SEATA_SIGNAL_WRONG_TYPE,
	/* Go, PHP, Python and older Java clients: only a timeout. */
	SEATA_SIGNAL_NO_REPLY,
};

/* Classifies a client by its registration message. */
enum seata_failure_signal seata_failure_signal_of(
	const struct seata_msg *registration);
/* Compares a version such as "1.7.0" with major.minor. */
bool seata_version_at_least(struct bytes version, uint64_t major,
			    uint64_t minor);

#endif
