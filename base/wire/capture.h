#ifndef WIRE_CAPTURE_H
#define WIRE_CAPTURE_H

/*
 * What marks an AT branch under capture (capture/README.md). Agents and the HTTP API both
 * register such branches, and any agent of the database ends them.
 *
 * Pure.
 */

#include "base/lock_key.h"

/* The application data is this, the installation's id, and `"}`. */
#define CAPTURE_DATA_PREFIX "{\"capture\":\""

/* The participant document is this, the stamp of rm-agent/identity, and `"}}`. */
#define STAMP_PREFIX "{\"headers\":{\"Instance\":\""

/* Appends the one exclusive key of a transaction's branches in a database. Whoever waits for it
 * may name the row that it wants as a second, shared key, which is then shown instead. */
static inline void capture_put_key(struct buf *out, struct bytes resource,
				   struct bytes xid)
{
	const struct bytes column = BYTES("xid");

	lock_key_begin_constraint(out, resource, BYTES(LOCK_KEY_CAPTURE_TABLE),
				  &column, 1);
	lock_key_value(out, xid);
}

#endif
