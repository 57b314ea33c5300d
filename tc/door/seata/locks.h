#ifndef TC_DOOR_SEATA_LOCKS_H
#define TC_DOOR_SEATA_LOCKS_H

/*
 * Parses a client's lock string, "table:key,key;table:key", into lock keys
 * (base/lock_key.h).
 *
 * Rules
 * -----
 *  - Two branches that touch the same row always share a lock key. An ambiguous string
 *    is locked under every reading.
 *  - A composite key arrives joined by '_' and is one value, so (a_b, c) and (a, b_c)
 *    take the same lock.
 *  - Clients do not escape ';' or ':' in a key. The parser cuts a key at its first ';'
 *    and treats anything that looks like a table name as one. It also locks the
 *    following keys in the preceding tables.
 *  - The exception is a numeric key after a table with only numeric keys: that column is
 *    assumed to be numeric, so it contains no ';'.
 *  - Table names are case-insensitive.
 *  - Java clients before 2.6.0 send a binary key as its array's identity hash, such as
 *    "[B@49612baf", which differs at each read. So such a key locks its table, and other
 *    keys share that lock.
 *
 * Pure.
 */

#include "base/arena.h"

enum seata_key_style {
	SEATA_OWN,           /* only Seata clients write the database */
	SEATA_COMMON,        /* agents write it too: see base/common_key.h */
	SEATA_COMMON_FOLDED, /* likewise, and collations may equate letters */
};

struct seata_keys {
	struct bytes *keys; /* may contain duplicates */
	size_t n;
	size_t n_shared; /* the last n_shared keys are shared locks */
};

/*
 * Allocates the keys in the arena, each prefixed with `resource`. E_INVALID: the string
 * names no table. E_LIMIT: more than `max` keys or 256 tables. E_NOMEM.
 */
MUST_CHECK int seata_locks(struct arena *arena, struct bytes resource,
			   enum seata_key_style style, struct bytes text,
			   size_t max, struct seata_keys *out);

/* The table of the first of these lock keys that is hashed, borrowed; empty if none is. */
struct bytes seata_hashed_table(const struct bytes *keys, size_t n);
/* Likewise for a binary key as any Java client sends it. Their rollbacks fail there. */
struct bytes seata_binary_table(const struct bytes *keys, size_t n);

#endif
