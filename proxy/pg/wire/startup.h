#ifndef PROXY_PG_WIRE_STARTUP_H
#define PROXY_PG_WIRE_STARTUP_H

/*
 * The packets with which a PostgreSQL connection starts. They have a length and a
 * code, but no type byte.
 *
 * Pure.
 */

#include "base/buf.h"

/* The server's own limits. */
#define PG_STARTUP_MIN 8
#define PG_STARTUP_MAX 10004

#define PG_CODE_CANCEL 80877102
#define PG_CODE_SSL    80877103
#define PG_CODE_GSS    80877104

struct pg_startup {
	bool replication;
	bool has_xid;
	struct bytes user, database; /* borrowed from the packet */
};

/*
 * Appends a StartupMessage to `out`, without the setting treaty_xid, whose value goes
 * to `xid`. The setting may be a parameter, or an option in the parameter `options`:
 * -c treaty_xid=XID, -ctreaty_xid=XID or --treaty-xid=XID. A packet without it is
 * copied as it is. False if the packet is malformed.
 */
bool pg_startup_rewrite(struct bytes packet, struct buf *out, struct buf *xid,
			struct pg_startup *found);

/* Appends a valid StartupMessage to `out`, with `defaults` before its own options. */
void pg_startup_add_options(struct bytes packet, const char *defaults,
			    struct buf *out);

/* Appends an Authentication message. If it offers SASL mechanisms, those with
 * channel binding are left out. */
void pg_put_without_channel_binding(struct buf *out, struct bytes body);

#endif
