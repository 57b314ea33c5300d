#ifndef WIRE_SEATA_DIGEST_H
#define WIRE_SEATA_DIGEST_H

/*
 * By what a client of Apache Seata proves that it has an application's key: an
 * HMAC-SHA256 over a text that names its group, its address and the time
 * (authVersion V4). Its secret key is the secret as the key file spells it.
 *
 * Rules
 * -----
 *  - Nothing in it answers a question of ours: who reads the line can say it
 *    again, as long as the time in it counts as now.
 *
 * Pure.
 */

#include "base/buf.h"

/* Append it, in base64. `text` was signed on the day of wall_ms, in UTC. Errors
 * stick in the buffer. */
void seata_digest_put(struct buf *out, struct bytes secret, struct bytes text,
		      uint64_t wall_ms);

#endif
