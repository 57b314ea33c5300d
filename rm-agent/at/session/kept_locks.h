#ifndef RM_AGENT_AT_SESSION_KEPT_LOCKS_H
#define RM_AGENT_AT_SESSION_KEPT_LOCKS_H

/*
 * Kept locks: the rows of a local transaction's locking reads, which its branch holds until
 * the decision. They are ordinary lock keys, so every coordinator and agent can end them.
 *
 *               checks, with the database's lock   holds
 *   FOR SHARE   row and update key, both shared    row key, shared
 *   FOR UPDATE  row key, exclusively               row key, shared; update key, exclusively
 *
 * A write takes the row key exclusively. A plain read checks it shared, and so passes.
 * The update key is a constraint's key of the same values, with the column "for update".
 *
 * FOR UPDATE, unlike FOR NO KEY UPDATE, also checks and holds the row's referenced values
 * exclusively. A writer of a child takes those shared (image/values.h), so each waits for the other.
 */

#include "rm-agent/at/session/local.h"
#include "sqlparse/sql.h"

/* Whether the locking reads of `tx`, which may be NULL, keep their locks. */
bool kept_locks_apply(const struct treaty_at *at, const struct treaty_tx *tx);

/* Whether the registration of a branch without changes has failed because its global
 * transaction is decided. The database's locks have then lasted long enough. */
static inline bool kept_locks_are_needless(int rc)
{
	return rc == E_STATE || rc == E_NOTFOUND;
}

/* Whether the text calls MySQL's GET_LOCK(); see mysql/named_lock.h. */
bool kept_locks_are_named(const struct sql_script *script);

/* .data is NULL without memory. Empty if `row_key` is no row's own key. */
struct bytes kept_locks_update_key(struct arena *arena, struct bytes row_key);

/* Notes the keys of locked rows, after local_enter(). E_NOMEM. */
MUST_CHECK int kept_locks_note(struct treaty_at *at, const struct bytes *keys,
			       size_t n, enum kept_kind kind);

/* Adds the noted keys to a branch's, except those of rows that it has written. E_NOMEM. */
MUST_CHECK int kept_locks_add_keys(struct treaty_at *at, struct lock_keys *k);

#define KEPT_LOCKS_POLL_MS 5

/* Whether nothing but kept locks stands in the way of these keys. A rollback refuses
 * their waiters too, although it needs no such row. */
bool kept_locks_only_block(struct treaty_at *at, struct treaty_tx *tx,
			   const struct bytes *keys, size_t n, size_t n_shared);

/* The global transaction that waits for the present statement, which runs outside it: in its
 * outside block, or else behind its barrier. "" if none is known. */
const char *kept_locks_outside_of(const struct treaty_at *at);

#endif
