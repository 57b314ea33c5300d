#ifndef TC_DOOR_SEATA_SHARED_H
#define TC_DOOR_SEATA_SHARED_H

/*
 * Databases that both Seata clients and libtreaty agents write. Their rows use the lock
 * keys of base/common_key.h, so that the two kinds of service exclude each other.
 *
 * Rules
 * -----
 *  - The operator lists them in a setting of "JDBC-URL=RESOURCE" entries, because a URL
 *    does not determine the resource.
 *  - URL parameters only choose between entries for one database, because clients drop
 *    some when they register, and keep others (currentSchema).
 *  - An agent receives the list in its welcome message. A request without common keys
 *    is refused, because it would miss the Seata clients' locks.
 *
 * Pure.
 */

#include "base/arena.h"
#include "tc/core/core_request.h"

/* The URL's resource, borrowed from the setting. Empty if the database is not shared. */
struct bytes seata_shared_find(const char *setting, struct bytes url);
/* True if treatyd may start with the setting. Unusable entries that pass are ignored. */
bool seata_shared_check(const char *setting);
/* The position, from 1, of the next entry that is ignored or looks mistyped; 0 if none. */
size_t seata_shared_suspect(const char *setting, size_t after);
/* A resource whose URL an earlier entry gives to another; empty if there is none. */
struct bytes seata_shared_shadowed(const char *setting);
/* True if the database's collations may treat different letters as equal. */
bool seata_shared_folds(struct bytes url);

/* Lists the resources in the arena. NULL if there are none, or out of memory. */
const struct bytes *seata_shared_resources(const char *setting,
					   struct arena *arena, size_t *n);
/* True if an agent's request locks rows of a shared database without common keys. */
bool seata_shared_misses(const char *setting, const struct request *rq);

#endif
