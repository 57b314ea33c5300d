#ifndef RM_AGENT_SESSION_SEATA_LOCK_KEYS_H
#define RM_AGENT_SESSION_SEATA_LOCK_KEYS_H

/*
 * Formats row locks as Seata's clients do, "table:key,key;table:key", so that agents and
 * Seata clients exclude each other on a Seata server.
 *
 * Rules
 * -----
 *  - The resource is the JDBC URL that the Seata clients register. It determines the
 *    table names: without "public." on PostgreSQL, without the database on MariaDB and
 *    MySQL.
 *  - The values of a composite key are joined by '_'.
 *  - The server splits the string at ',' and ';' and has no escaping. It ignores
 *    everything after a ';' inside a key, so the key is cut there, which yields the same
 *    lock.
 *  - Locks on unique values and referenced rows are omitted. Seata clients do not take
 *    them, and the server has no shared locks.
 *
 * Pure.
 */

#include "base/buf.h"

/*
 * Appends the row locks among `keys` (base/lock_key.h). E_INVALID: a malformed key.
 * E_UNSUPPORTED: an empty or blank key, which the server would not lock. Also returns
 * the buffer's error.
 */
MUST_CHECK int seata_format_lock_keys(struct buf *out, const struct bytes *keys,
				      size_t n);

#endif
