#ifndef RM_AGENT_AT_SESSION_SCAN_KEYS_H
#define RM_AGENT_AT_SESSION_SCAN_KEYS_H

/*
 * Adds scans (base/wire/marks.h) to the keys of a lock check, for any database. The check then waits for
 * the branches that meet them, and tells when the last such one was undone.
 *
 * `keys` is from local_lock_keys(). The functions return OK or E_NOMEM.
 */

#include "undo/lock_keys.h"

/* The marks of the branches that have changed a table. */
struct table_marks {
	uint64_t own; /* through Treaty's agents */
	uint64_t
		seata; /* on Seata's client; 0 unless the database is in seata_databases */
};

/* `schema` and `name` are as in struct table. */
MUST_CHECK int scan_keys_find_table(const struct lock_keys *keys,
				    struct bytes schema, struct bytes name,
				    struct table_marks *out);

/* A scan that meets each branch with one of the marks, of which those that are 0 are left out. */
MUST_CHECK int scan_keys_add_any(struct lock_keys *keys, const uint64_t *marks,
				 size_t n);
/* A scan that meets each branch of the table. */
MUST_CHECK int scan_keys_add_table(struct lock_keys *keys, struct bytes schema,
				   struct bytes name);
/* A scan that meets each branch of the server. */
MUST_CHECK int scan_keys_add_server(struct lock_keys *keys);
/* `groups` is as for scan_key_put(), and may have failed. */
MUST_CHECK int scan_keys_add_groups(struct lock_keys *keys,
				    const struct buf *groups);

#endif
