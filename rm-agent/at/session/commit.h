#ifndef RM_AGENT_AT_SESSION_COMMIT_H
#define RM_AGENT_AT_SESSION_COMMIT_H

/*
 * Ends a local transaction as a branch of the global transaction.
 *
 * Rules
 * -----
 *  - local_finish() registers the branch with the keys of all images, writes
 *    the undo rows and commits, or it rolls back. Only on SQLite can the
 *    transaction stay open, sealed. A branch with only kept locks has no undo row.
 *  - Whoever waits for others at the commit of an explicit transaction holds
 *    rows meanwhile: EXPLICIT_WAIT_MS at most.
 */

#include "rm-agent/at/session/local.h"
#include "rm-agent/at/session/run.h"

#define EXPLICIT_WAIT_MS 200

/*
 * Register the branch, write the undo rows, commit. Rolls back on failure.
 * `run` NULL: commit by ourselves, else run it, the application's COMMIT.
 * conflict->holder is set if it was refused because of a lock.
 */
MUST_CHECK int local_finish(struct treaty_at *at, uint64_t wait_ms,
			    struct at_run *run,
			    struct agent_conflict *conflict);
/* The same for what a statement in autocommit has left open; see at_result.unfinished. */
MUST_CHECK int at_finish_own(struct treaty_at *at);
/* Only the first step of local_finish(). If *branch is set, the coordinator has it. */
MUST_CHECK int local_register(struct treaty_at *at, struct treaty_tx *tx,
			      uint64_t wait_ms, uint64_t *branch,
			      struct agent_conflict *conflict);
/* Only the last step, without undo rows. After E_UNKNOWN the transaction is forgotten; after
 * other failures the caller rolls it back. */
MUST_CHECK int local_commit(struct treaty_at *at, struct at_run *run);
/* E_UNKNOWN with its text: the COMMIT was not answered. */
MUST_CHECK int local_unknown(struct treaty_at *at);
/* The same as local_check(), but it keeps no keys and sets no error. False if that is unknown. */
bool local_rows_are_free(struct treaty_at *at, struct treaty_tx *tx);
/* Whether the rows of the images are free for `tx`, without taking them. On a
 * conflict the keys are kept and *conflict says who holds one. */
MUST_CHECK int local_check(struct treaty_at *at, struct treaty_tx *tx,
			   struct agent_conflict *conflict);
/* The same for any keys. */
MUST_CHECK int local_check_keys(struct treaty_at *at, struct treaty_tx *tx,
				const struct lock_keys *k,
				struct agent_conflict *conflict);
/* An empty set for the lock keys of rows. E_NOMEM. */
MUST_CHECK int local_lock_keys(const struct treaty_at *at, struct arena *arena,
			       struct lock_keys *k);
/* Keep copies of the keys for waiting after the rollback. E_NOMEM. */
MUST_CHECK int local_keep_keys(struct treaty_at *at, const struct lock_keys *k);
/* The same for the key that stands for all held keys of the database. */
MUST_CHECK int local_keep_whole_key(struct treaty_at *at);

#endif
