#ifndef RM_AGENT_SESSION_SEATA_LOCK_KEYS_H
#define RM_AGENT_SESSION_SEATA_LOCK_KEYS_H

/*
 * Row locks as Seata's clients write them, "table:key,key;table:key", so that
 * services of both kinds exclude each other on a Seata server.
 *
 * Rules
 * -----
 *  - The resource is the JDBC URL that the others register; it says how they name
 *    tables: in PostgreSQL without "public.", in MariaDB and MySQL without the
 *    database.
 *  - Values of a key of several columns are joined by '_'.
 *  - The server splits the text at ',' and ';', which nobody can mark. Of a key
 *    with a ';' it knows what stands before the first one, and forgets all that
 *    follows; so only that part is written, here and there the same lock.
 *  - What is not a row (a unique value, a row referred to) is left out: the others
 *    do not lock it, and there are no shared locks.
 *
 * Pure.
 */

#include "base/buf.h"

/*
 * Append the rows among keys[0..n), which are of base/lock_key.h. E_INVALID: not
 * such a key. E_UNSUPPORTED: the server would lock nothing for it, for the key is
 * empty or blank. Errors of the buffer.
 */
MUST_CHECK int rows_put(struct buf *out, const struct bytes *keys, size_t n);

#endif
